//! `coreline restore`: builds the data directories of one node from the backup in the object store.
//!
//! ```text
//! 1. survey      reads the backup, and prints the plan. Without --execute, that is all
//! 2. head        the first node stores the plan, which fences the backups of the old cluster; the others join it
//! 3. manifests   are taken back to the cut, which fences the old leaders
//! 4. download    writes the replicas of this node; a repeated run skips those that are complete
//! 5. metadata    last, because it lets the node start
//! ```
//! A `rehearsal` leaves out the steps 2 and 3, which write to the store. `one_topic` restores a topic into a running cluster.

mod backup_selection;
mod download;
mod file_settings;
mod one_topic;
mod patient_store;
mod progress;
mod rehearsal;
mod restore_preview;
mod retention_after_restore;
mod tiered;

use crate::CommonArgs;
use crate::dry_run::DryRun;
use crate::import::NewDirectory;
use crate::log::data_dir::{properties_of_any, random_bytes};
use crate::refusal_wording::refusal;
use crate::terminal::note;
use crate::tier::StoreSettings;
pub(crate) use backup_selection::{Choice, NO_BACKUP, Selection, expired_before, parse_point, when};
use coreline_backup::{Archive, Backup, Head, Nodes, Plan, backed_up_broker_settings, incarnation_index, trash};
use coreline_client::in_words::printable;
use coreline_client::now_ms;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::object_store::production_of;
use coreline_config::{BrokerConfig, NamedController};
use coreline_formats::cold::Gather;
use coreline_formats::ids::BrokerId;
use coreline_formats::{Error, failure};
use coreline_io::objects::Version;
use coreline_tiering::rehearsal::read_only;
use coreline_tiering::{Bucket, Incarnation, Origin, TierError};
use futures_util::{StreamExt, TryStreamExt, stream};
pub(crate) use patient_store::Patient;
use restore_preview::Survey;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;
pub(crate) use tiered::check_tiered;

const REQUESTS_AT_ONCE: usize = 16;
const WOULD_LOSE: &str = "the restore would lose records, as the plan shows";

/// Restore a cluster or one topic from a backup in the object store.
///
/// Run it on each new node, with that node's configuration, and then start the nodes. Without --execute, it only prints
/// the plan. If the command is interrupted, run it again to resume.
#[derive(Debug, clap::Args)]
pub(crate) struct RestoreArgs {
    #[command(flatten)]
    settings: StoreSettings,
    /// The brokers of the new cluster, each with its rack if it has one. By default all controllers.
    #[arg(long, value_name = "ID[:RACK],...", value_delimiter = ',', value_parser = parse_broker)]
    brokers: Vec<(BrokerId, Option<String>)>,
    /// The controllers of the new cluster. By default those in controller.quorum.voters.
    #[arg(long, value_name = "ID@HOST:PORT,...", value_delimiter = ',', value_parser = parse_controller)]
    controllers: Vec<NamedController>,
    #[command(flatten)]
    selection: Selection,
    /// Build a cluster that serves the backup, and only reads the object store. Production keeps running.
    #[arg(long)]
    rehearse: bool,
    /// Restore only this topic, into the running cluster at --bootstrap-server. Run the command once, on any machine.
    #[arg(long, value_name = "NAME", requires = "new_name", conflicts_with_all = ["rehearse", "brokers", "controllers"])]
    topic: Option<String>,
    /// The name of the new topic, which must not exist.
    #[arg(long = "as", value_name = "NAME", requires = "topic")]
    new_name: Option<String>,
    /// A setting in which the new topic differs from the old one, such as retention.ms=-1; may be repeated.
    #[arg(long, value_name = "KEY=VALUE", requires = "topic")]
    set: Vec<String>,
    /// Do not restore the positions of consumer groups and share groups in the topic.
    #[arg(long, requires = "topic")]
    no_groups: bool,
    /// Carry out the plan. Without --rehearse or --topic, the old cluster can then no longer use the object store.
    #[arg(long)]
    execute: bool,
    /// Begin even if the old cluster may still be running, a restore to other nodes has begun, or a rehearsal has an address of production.
    /// With --topic: even if the new name lacks denials of the old one, a running group subscribes to it, or a group refuses its position.
    #[arg(long)]
    force: bool,
    /// Continue without records that are corrupt or missing. Transactions may then be restored in part. Also
    /// continue if retention deletes restored records at once.
    #[arg(long)]
    accept_loss: bool,
    /// Set retention.ms=-1 for the topics that would lose more than 10 % of their time span at once, because the backup is old.
    #[arg(long, conflicts_with = "topic")]
    keep_expired: bool,
    /// Do nothing if this node is formatted or restored already. For a command that runs before each start, as in a container.
    #[arg(long, conflicts_with = "topic")]
    ignore_formatted: bool,
    #[command(flatten)]
    common: CommonArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

fn parse_broker(text: &str) -> Result<(BrokerId, Option<String>), Error> {
    let (id, rack) = text.split_once(':').map_or((text, None), |(id, rack)| (id, Some(rack.trim().to_owned())));
    let id = id.trim().parse().ok().filter(|id| *id >= 0).ok_or("expected a node id, such as 1 or 1:rack-a")?;
    Ok((BrokerId(id), rack))
}

fn parse_controller(text: &str) -> Result<NamedController, Error> {
    NamedController::parse(text.trim()).ok_or_else(|| "expected ID@HOST:PORT".into())
}

impl RestoreArgs {
    /// Returns the nodes of the new cluster, and checks that they agree with the settings of this one.
    fn nodes(&self, config: &BrokerConfig) -> Result<Nodes, Error> {
        let (me, quorum) = (BrokerId(config.node_id), &config.quorum);
        if !quorum.needs_others() && self.controllers.is_empty() && self.brokers.iter().all(|(id, _)| *id == me) {
            return Ok(Nodes { brokers: [(me, None)].into(), ..Nodes::default() });
        }
        if quorum.is_alone() {
            return Err("the configuration is that of a single node: add a controller listener, or omit --brokers \
                        and --controllers"
                .into());
        }
        let named = if self.controllers.is_empty() { &quorum.voters } else { &self.controllers };
        let controllers: BTreeMap<_, _> =
            named.iter().map(|named| (BrokerId(named.node), (named.address.host.clone(), named.address.port))).gather();
        if controllers.is_empty() {
            return Err("controller.quorum.voters is not set: list the controllers with --controllers".into());
        }
        let mut brokers: BTreeMap<_, _> = self.brokers.iter().cloned().gather();
        if brokers.is_empty() {
            brokers = controllers.keys().map(|id| (*id, None)).gather();
        }
        if brokers.contains_key(&me) != quorum.is_broker {
            let (is, verb) = if quorum.is_broker { ("is", "must") } else { ("is not", "must not") };
            return Err(failure!(
                "node {me} {is} a broker, so --brokers {verb} list it. Use the same list on all nodes"
            ));
        }
        if controllers.contains_key(&me) && !quorum.is_controller || !controllers.contains_key(&me) && !quorum.is_broker
        {
            return Err(failure!("the list of controllers contradicts the process.roles of node {me}"));
        }
        Ok(Nodes { brokers, controllers })
    }
}

/// Chooses a backup that is only read. It keeps what was deleted after it, unless that was purged from the backups.
async fn choose_unchanged(archive: &Archive, head: &Head, selection: &Selection) -> Result<(Choice, Backup), Error> {
    let (mut choice, backup) = Choice::make(archive, head, selection).await?;
    // An export has no objects of the topics that it has left out.
    if !head.additions.is_export {
        choice.deleted = head.additions.kept.purged_of(choice.latest.index).collect();
    }
    choice.is_point_in_time = head.additions.kept.holds(choice.latest.index, &backup);
    Ok((choice, backup))
}

/// A restore, as far as the object store and the command line define it.
struct Restore {
    node: BrokerId,
    /// The head with the plan; it is stored unless `replaces` is set, or this is a rehearsal.
    head: Head,
    replaces: Option<Version>,
    /// Why a new restore or a rehearsal needs `--force`.
    obstacle: Option<String>,
    plan: Plan,
    backup: Backup,
    choice: Choice,
    old: ClusterImage,
    new: ClusterImage,
}

impl Restore {
    async fn read(
        (archive, bucket): (&Archive, &Bucket),
        nodes: &Nodes,
        config: &BrokerConfig,
        RestoreArgs { selection, keep_expired, .. }: &RestoreArgs,
    ) -> Result<Self, Error> {
        let node = BrokerId(config.node_id);
        let (mut head, version) = archive.head().await?.ok_or(NO_BACKUP)?;
        let (mut choice, backup) = Choice::make(archive, &head, selection).await?;
        let old = backup.image()?;
        let is_same = head.latest == Some(choice.latest) && head.additions.is_point_in_time == choice.is_point_in_time;
        let joined = head.plan_to_join(nodes, node).filter(|_| is_same);
        let (plan, replaces, obstacle) = match joined {
            Some(plan) => (plan.clone(), None, None),
            None => {
                // Only the last backup tells of the cluster that runs now, whichever one is chosen.
                let last = match head.latest.filter(|last| last.index != choice.latest.index) {
                    Some(last) => archive.backup(last.index).await?.and_then(|backup| backup.image()).ok(),
                    None => None,
                };
                if head.awaits(last.as_ref().unwrap_or(&old), node, now_ms()) {
                    return Err(failure!(
                        "the restored cluster is running without node {node}, and has replaced the backup that it was \
                         restored from. Do not restore this node: run `coreline storage format` with the cluster id {}, \
                         and start it. It copies its replicas from the other nodes",
                        printable(&old.cluster_id)
                    ));
                }
                // Unlike a rehearsal, this discards the partial backup.
                if let Some(partial) = head.additions.partial.filter(|_| !selection.is_given()) {
                    choice.losses.push(format!(
                        "the newer records in the partial backup. Choose it with --backup {}, or the complete one with --backup {}",
                        partial.index, choice.latest.index
                    ));
                }
                let (obstacle, random) = (head.obstacle(now_ms()), u128::from_be_bytes(random_bytes()) as u64);
                // A restore that the store was taken back from has used a number, too.
                let last_restore = bucket.last_restore_index().await.map_err(|error| error.to_string())?;
                head.metadata_index = head.metadata_index.max(last_restore);
                head.deleted.clone_from(&choice.deleted);
                if choice.is_point_in_time {
                    head.additions.trashed.clear();
                }
                let plan = head.begin_restore(&old, nodes.clone(), now_ms(), random).clone();
                (head.latest, head.additions.is_point_in_time) = (Some(choice.latest), choice.is_point_in_time);
                if let Some(details) = &backup.details {
                    head.additions.kept_defaults =
                        backed_up_broker_settings::to_store(&details.defaults, config, &old, nodes.brokers.len());
                }
                (plan, Some(version), obstacle)
            }
        };
        let mut new = plan.image(&old)?;
        backed_up_broker_settings::keep(&mut new, &head.additions.kept_defaults);
        // The head has both times, so all nodes get the same age.
        let age_ms = plan.time_ms.saturating_sub(choice.latest.time_ms);
        trash::restore(&mut new, &head.additions.trashed_before_restore, age_ms)?;
        if *keep_expired && replaces.is_some() {
            head.additions.unexpiring = retention_after_restore::endangered(&new, config, age_ms);
        }
        retention_after_restore::lift(&mut new, &head.additions.unexpiring);
        Ok(Self { node, head, replaces, obstacle, plan, backup, choice, old, new })
    }

    fn is_rehearsal(&self) -> bool {
        production_of(&self.new.cluster_id).is_some()
    }

    /// Notes in the head that this node is complete, and checks that no other restore has replaced this one.
    async fn note_finished(&self, archive: &Archive) -> Result<(), Error> {
        loop {
            let (mut head, version) = archive.head().await?.ok_or("the backup has disappeared")?;
            let plan = head.restore.as_mut().filter(|plan| plan.metadata_index == self.plan.metadata_index);
            let replaced = "another restore has begun, or the restored cluster has replaced the backup. Empty the \
                            data directories. To join a running cluster, use `coreline storage format`";
            plan.ok_or(replaced)?.finished.insert(self.node);
            if archive.put_head(&head, Some(version)).await?.is_some() {
                return Ok(());
            }
        }
    }
}

pub(crate) fn run(args: &RestoreArgs) -> Result<String, Error> {
    crate::tier::block_on(restore(args)).map(|()| String::new())
}

async fn restore(args: &RestoreArgs) -> Result<(), Error> {
    let config =
        if args.topic.is_some() { args.settings.config() } else { args.settings.config_of_new_node(args.rehearse) }?;
    if args.ignore_formatted && properties_of_any(&config.data_dir)?.is_some() {
        note(format_args!("{} is already formatted, so nothing is restored.", config.data_dir.display()));
        return Ok(());
    }
    let store = Rc::new(Patient(StoreSettings::store(&config)?));
    let store = if args.rehearse || args.topic.is_some() { read_only(store) } else { store };
    if let Some(names) = args.topic.as_deref().zip(args.new_name.as_deref()) {
        let (bucket, archive) = StoreSettings::contents(store).await?;
        return one_topic::run(args, names, (&bucket, &archive)).await;
    }
    let nodes = args.nodes(&config)?;
    let (bucket, archive) = StoreSettings::contents(store).await?;
    let steps = Steps { args, config, nodes, bucket, archive };
    if args.rehearse { steps.rehearse().await } else { steps.restore().await }
}

/// What the steps of a restore and of a rehearsal work with.
struct Steps<'a> {
    args: &'a RestoreArgs,
    config: BrokerConfig,
    nodes: Nodes,
    bucket: Bucket,
    archive: Archive,
}

impl Steps<'_> {
    async fn restore(&self) -> Result<(), Error> {
        let Self { args, config, nodes, bucket, archive } = self;
        let read = async || Restore::read((archive, bucket), nodes, config, args).await;
        let mut restore = read().await?;
        let Some(survey) = self.preview(&restore, "").await? else { return Ok(()) };
        // A mistake on this node must not fence a cluster.
        while let Some(version) = restore.replaces.take() {
            self.paths().try_for_each(|path| NewDirectory::check_empty(path))?;
            if let Some(obstacle) = restore.obstacle.as_ref().filter(|_| !args.force) {
                return Err(failure!("{obstacle}. Make sure that it is stopped, and then wait, or add --force"));
            }
            if !args.dry_run.is_on && archive.put_head(&restore.head, Some(version)).await?.is_none() {
                // Usually, another node has just stored the same plan.
                restore = read().await?;
            }
        }
        let Some(directories) = self.begin_directories(&restore)? else { return Ok(()) };
        take_store(&restore, &survey, bucket, args.accept_loss).await.map_err(|error| error.to_string())?;
        self.download(&restore).await?;
        restore.note_finished(archive).await?;
        self.finish_directories(&restore, &directories)
    }

    async fn rehearse(&self) -> Result<(), Error> {
        let Self { args, config, nodes, archive, .. } = self;
        let (head, _) = archive.head().await?.ok_or(NO_BACKUP)?;
        let restore = rehearsal::plan(
            choose_unchanged(archive, &head, &args.selection).await?,
            nodes,
            config,
            args.keep_expired,
        )?;
        // The backups of production go on, so each run could choose another one.
        let same_backup = format!("--backup {} ", restore.choice.latest.index);
        let Some(_) = self.preview(&restore, &same_backup).await? else { return Ok(()) };
        if !args.selection.is_given() && nodes.ids().len() > 1 {
            return Err(failure!(
                "all nodes of a rehearsal must restore the same backup: add {same_backup}on each of them"
            ));
        }
        if let Some(obstacle) = restore.obstacle.as_ref().filter(|_| !args.force) {
            return Err(failure!(
                "{obstacle}. Give the rehearsal addresses of its own, or add --force if it is in another network"
            ));
        }
        let Some(directories) = self.begin_directories(&restore)? else { return Ok(()) };
        self.download(&restore).await?;
        self.finish_directories(&restore, &directories)
    }

    /// Returns the directories of this node, that of the metadata first.
    fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        [&self.config.data_dir].into_iter().chain(self.config.other_dirs())
    }

    /// Prints the plan. Returns its survey, or `None` if nothing else is to be done. `flags` are those that carrying it out needs.
    async fn preview(&self, restore: &Restore, flags: &str) -> Result<Option<Survey>, Error> {
        let Self { args, config, bucket, archive, .. } = self;
        let wanted_id = std::env::var("CLUSTER_ID").unwrap_or_default();
        if args.ignore_formatted && !["", restore.new.cluster_id.as_str()].contains(&wanted_id.trim()) {
            return Err(failure!(
                "CLUSTER_ID is {}, but the restored cluster has the id {}, so this node could not start. Set CLUSTER_ID, \
                 or clusterId in the Helm chart, to that id",
                printable(&wanted_id),
                printable(&restore.new.cluster_id)
            ));
        }
        file_settings::inherit(restore, config);
        let survey = Survey::take(restore, config, bucket, archive).await?;
        // A restore goes on even if its plan cannot be printed.
        let _ = crate::finish(Ok((if args.common.json { survey.json(restore) } else { survey.text(restore) }, true)));
        if !args.execute {
            if !args.dry_run.is_on {
                note(format_args!(
                    "\nNothing was changed. To restore, repeat the command with {flags}--execute on each node."
                ));
            }
            return Ok(None);
        }
        let found = properties_of_any(&config.data_dir).ok().flatten();
        if restore.replaces.is_none() && found.is_some_and(|found| restore.plan.has_written(restore.node, &found)) {
            note(format_args!("\nNode {} is already restored.", restore.node));
            return Ok(None);
        }
        file_settings::open_to_everybody(restore, config).map_or(Ok(()), Err)?;
        if let Some(why) = survey.expiry.as_ref().filter(|_| !args.accept_loss) {
            return Err(refusal(why, &["--accept-loss"]).into());
        }
        if survey.losses.is_empty() || args.accept_loss {
            Ok(Some(survey))
        } else {
            Err(refusal(WOULD_LOSE, &["--accept-loss"]).into())
        }
    }

    /// Begins or resumes writing the directories. A dry run only checks them, and gets `None`.
    fn begin_directories(&self, Restore { node, plan, new, .. }: &Restore) -> Result<Option<Vec<NewDirectory>>, Error> {
        // Files of another restore must not be taken for this one's.
        let marker = format!("{}-restore-{}", new.cluster_id, plan.directory(*node).simple());
        let paths = self.paths().enumerate();
        if self.args.dry_run.is_on {
            for (_, path) in
                paths.filter(|(at, path)| *at == 0 || !NewDirectory::is_finished_other(path, &new.cluster_id))
            {
                NewDirectory::check(path, Some(marker.clone()))?;
            }
            return Ok(None);
        }
        let begin = |(at, path): (usize, &PathBuf)| match at {
            0 => NewDirectory::begin(path, Some(marker.clone())),
            _ => NewDirectory::begin_other(path, &marker, &new.cluster_id),
        };
        paths.map(begin).collect::<Result<_, _>>().map(Some)
    }

    async fn download(&self, restore: &Restore) -> Result<(), Error> {
        let lost = download::replicas(restore, &self.archive, self.config.log_dirs(), self.args.accept_loss).await?;
        lost.iter().for_each(|loss| note(format_args!("lost: {}", printable(loss))));
        Ok(())
    }

    /// Writes the metadata, which lets the node start.
    fn finish_directories(
        &self,
        Restore { node, plan, new, .. }: &Restore,
        directories: &[NewDirectory],
    ) -> Result<(), Error> {
        let (mut files, mut properties) = plan.node_files(new, *node);
        files.extend(file_settings::inherited_file(&self.config));
        properties.is_one_of_several = directories.len() > 1;
        for (directory, path) in directories.iter().zip(self.paths()).skip(1) {
            directory.finish_other(node.0, &properties.cluster_id).map_err(|e| failure!("{}: {e}", path.display()))?;
        }
        directories[0]
            .finish_with(&files, &properties)
            .map_err(|e| failure!("{}: {e}", self.config.data_dir.display()))?;
        note(format_args!("Node {node} is restored. Start it with `coreline start`."));
        Ok(())
    }
}

/// Gives the store to the restored cluster, with the tiered records of the backup.
async fn take_store(restore: &Restore, survey: &Survey, bucket: &Bucket, accepts_loss: bool) -> Result<(), TierError> {
    if let Some(previous) = bucket.take_for_restore(Incarnation::of(&restore.new), now_ms()).await?.previous {
        note(format_args!(
            "\nTo give the object store back, run `coreline tier take-over` with `--incarnation {previous}`."
        ));
    }
    rewind_manifests(restore, bucket, accepts_loss).await?;
    for id in &survey.lacking_objects {
        bucket.skip_missing(*id).await?;
    }
    Ok(())
}

/// Each node does this for all partitions, so that no old leader writes once any new node runs.
async fn rewind_manifests(restore: &Restore, bucket: &Bucket, accepts_loss: bool) -> Result<(), TierError> {
    let Plan { epoch, metadata_index, .. } = restore.plan;
    let backup_index = incarnation_index(&restore.old);
    let tiered = restore.backup.chains.iter().filter(|(_, chain)| chain.tiered.is_some());
    let rewinds = stream::iter(tiered).map(async |(id, chain)| {
        let (start, origin) = (restore.choice.revived_start(chain), Origin::new(backup_index, &restore.old, id.topic));
        let rewind = async {
            if let Some(restored) = restore.backup.stable_in_chunks(*id) {
                bucket.note_restored(*id, origin, restored, metadata_index).await?;
            }
            bucket.rewind(*id, (origin, chain.start), start, epoch, metadata_index).await
        };
        match rewind.await {
            Err(TierError::Corrupt(_)) if accepts_loss => Ok(()),
            result => result,
        }
    });
    rewinds.buffer_unordered(REQUESTS_AT_ONCE).try_collect::<()>().await?;
    let was_tiered = |id| restore.backup.chains.get(&id).is_some_and(|chain| chain.tiered.is_some());
    bucket.rewind_untiered((&restore.new, metadata_index), was_tiered).await
}
