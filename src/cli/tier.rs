//! `coreline tier`: shows, verifies and hands over what tiered storage and the backup have in the object store. It uses the store
//! directly, with the settings of a broker, so it also works while the cluster is down.

mod accept_loss;
mod backup;
mod ownership;
mod set_aside;

use crate::config::node_settings::NodeSettings;
use crate::log::data_dir::properties_of_any;
use crate::table::{joined, table};
use backup::BackupReport;
use coreline_backup::Archive;
use coreline_client::in_words::{bytes, counted, not_found, printable};
use coreline_cluster::controller::object_store::production_of;
use coreline_config::tiering::URL;
use coreline_config::{BrokerConfig, Override};
use coreline_formats::cold::Order;
use coreline_formats::ids::PartitionId;
use coreline_formats::{Error, failure};
use coreline_io::objects::ObjectStore;
use coreline_tiering::{Bucket, Manifest, Owner, TierError, Verified, rehearsal, verify};
use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::json;
use std::process::ExitCode;
use std::rc::Rc;

const PARTITIONS_AT_ONCE: usize = 16;

#[derive(Debug, clap::Args)]
pub(crate) struct TierArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Print the offsets and sizes that the object store has of each partition, and the age of the backup.
    Status(StoreArgs),
    /// Download all objects and check their checksums. The exit code is 1 if any is missing or corrupt.
    Verify(StoreArgs),
    /// List or print the records that an unclean election or a restore has set aside.
    SetAside(set_aside::SetAsideArgs),
    /// Give the object store to an incarnation of the cluster, for example back to production after a restore.
    ///
    /// The present owner can then no longer upload, delete or take backups. Stop it first.
    TakeOver(ownership::TakeOverArgs),
    /// Let the cluster delete the objects of a topic that it does not know, such as one that is newer than its backup.
    Discard(ownership::DiscardArgs),
    /// Give up the offsets of a topic whose objects are missing, so that consumers skip them.
    AcceptLoss(accept_loss::AcceptLossArgs),
}

/// Where the settings of the object store come from.
#[derive(Debug, clap::Args)]
pub(crate) struct StoreSettings {
    #[command(flatten)]
    node: NodeSettings,
}

impl StoreSettings {
    pub(crate) fn config(&self) -> Result<BrokerConfig, Error> {
        self.config_with(&[])
    }

    pub(crate) fn config_with(&self, overrides: &[Override]) -> Result<BrokerConfig, Error> {
        self.node.load_with(overrides)?.config.map_err(|errors| joined(errors, "; ").into())
    }

    /// Returns the settings of a node that a restore fills. A rehearsal must never take a volume that is meant for production.
    pub(crate) fn config_of_new_node(&self, is_rehearsal: bool) -> Result<BrokerConfig, Error> {
        let loaded = if is_rehearsal { self.node.load_as_given() } else { self.node.load() }?;
        loaded.misplaced.map_or(Ok(()), Err)?;
        loaded.of_volumes.iter().for_each(|warning| tracing::warn!("{warning}"));
        loaded.config.map_err(|errors| joined(errors, "; ").into())
    }

    /// Opens the store. With the settings of a node of a rehearsal, no command can change it.
    pub(crate) fn store(config: &BrokerConfig) -> Result<Rc<dyn ObjectStore>, Error> {
        let store = Rc::new(coreline_buckets::open(config)?.ok_or_else(|| {
            failure!("{URL} is not set: pass a broker's configuration file with --config, or use --override")
        })?);
        let mut found =
            config.log_dirs().iter().chain([&config.data_dir]).filter_map(|path| properties_of_any(path).ok()?);
        let is_rehearsal = found.any(|found| production_of(&found.cluster_id).is_some());
        Ok(if is_rehearsal { rehearsal::read_only(store) } else { store })
    }

    pub(crate) async fn open(config: &BrokerConfig) -> Result<(Bucket, Archive), Error> {
        Self::contents(Self::store(config)?).await
    }

    pub(crate) async fn contents(store: Rc<dyn ObjectStore>) -> Result<(Bucket, Archive), Error> {
        let bucket = Bucket::of_owner(store.clone()).await.map_err(|error| error.to_string())?;
        Ok((bucket.ok_or("no cluster has used this object store")?, Archive::new(store)))
    }
}

pub(crate) fn block_on<T>(work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    runtime.map_err(|error| error.to_string())?.block_on(Box::pin(work))
}

#[derive(Debug, clap::Args)]
struct StoreArgs {
    #[command(flatten)]
    settings: StoreSettings,
    /// Only the partitions of this topic.
    #[arg(long)]
    topic: Option<String>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// What was found in the object store.
#[derive(Default)]
struct Report {
    cluster_id: String,
    owner: Option<Owner>,
    partitions: Vec<(PartitionId, Manifest, Option<Verified>)>,
    backup: Option<BackupReport>,
    problems: Vec<String>,
}

pub(crate) fn run(args: &TierArgs) -> ExitCode {
    let done = match &args.action {
        Action::Status(store) => return print_report(store, false),
        Action::Verify(store) => return print_report(store, true),
        Action::SetAside(args) => block_on(set_aside::run(args)),
        Action::TakeOver(args) => block_on(ownership::take_over(args)),
        Action::Discard(args) => block_on(ownership::discard(args)),
        Action::AcceptLoss(args) => block_on(accept_loss::run(args)),
    };
    crate::finish(done.map(|text| (text, true)))
}

fn print_report(store: &StoreArgs, verifies: bool) -> ExitCode {
    let report = block_on(inspect(store, verifies));
    crate::finish_with_problems(
        report.map(|report| (if store.json { report.json() } else { report.text() }, report.problems)),
    )
}

async fn inspect(args: &StoreArgs, verifies: bool) -> Result<Report, Error> {
    let (bucket, archive) = StoreSettings::open(&args.settings.config()?).await?;
    let failed = |error: TierError| failure!("{error}");
    let look = async |id| {
        let manifest = match bucket.manifest(id).await {
            Ok(Some((manifest, _))) if args.topic.as_ref().is_none_or(|topic| *topic == manifest.topic) => manifest,
            Ok(Some(_)) => return Ok(Ok(None)),
            // The cleanup of a deleted topic may have ended since the listing, and some stores list empty folders.
            Ok(None) if !bucket.has_objects(id).await? => return Ok(Ok(None)),
            Ok(None) => return Ok(Err(format!("the folder of partition {id} has no manifest"))),
            Err(TierError::Corrupt(problem)) => return Ok(Err(problem)),
            Err(error) => return Err(error),
        };
        let verified = if verifies { Some(verify(&bucket, id, &manifest).await?) } else { None };
        Ok(Ok(Some((id, manifest, verified))))
    };
    let ids = bucket.partitions().await.map_err(failed)?;
    let found: Vec<_> = stream::iter(ids).map(look).buffered(PARTITIONS_AT_ONCE).try_collect().await.map_err(failed)?;
    let mut report = Report { cluster_id: bucket.cluster_id().to_owned(), ..Report::default() };
    match bucket.owner().await {
        Ok(owner) => report.owner = owner.map(|(owner, _)| owner),
        Err(TierError::Corrupt(problem)) => report.problems.push(problem),
        Err(error) => return Err(failed(error)),
    }
    for found in found {
        match found {
            Ok(partition) => report.partitions.extend(partition),
            Err(problem) => report.problems.push(problem),
        }
    }
    report.partitions.order_by(|(a, of_a, _), (b, of_b, _)| (&of_a.topic, a).cmp(&(&of_b.topic, b)));
    let verified = report.partitions.iter().filter_map(|(.., verified)| verified.as_ref());
    report.problems.extend(verified.flat_map(|verified| verified.problems.clone()));
    report.backup = BackupReport::read(&bucket, &archive, args.topic.as_deref(), verifies).await?;
    report.problems.extend(report.backup.iter().flat_map(|backup| backup.problems.clone()));
    let is_in_backup = report.backup.as_ref().is_some_and(|backup| backup.partitions > 0);
    match &args.topic {
        Some(topic) if !is_in_backup && report.partitions.is_empty() && report.problems.is_empty() => {
            Err(failure!("{} in the object store", not_found("topic", topic)))
        }
        _ => Ok(report),
    }
}

fn state(manifest: &Manifest) -> &'static str {
    if manifest.closed_ms.is_some() { "deleted" } else { "tiered" }
}

impl Report {
    fn text(&self) -> String {
        let row = |(id, manifest, _): &(PartitionId, Manifest, _)| {
            let offsets =
                [manifest.start, manifest.local_start.max(manifest.start), manifest.end].map(|n| n.to_string());
            let sizes = [manifest.bytes(), manifest.set_aside_bytes()].map(bytes);
            [&[manifest.topic.clone(), state(manifest).to_owned(), id.index.to_string()][..], &offsets, &sizes].concat()
        };
        let headings = ["topic", "state", "partition", "log start", "local start", "tiered end", "size", "set aside"];
        let rows: Vec<_> = self.partitions.iter().map(row).collect();
        let mut text = format!("Cluster {}\n", printable(&self.cluster_id));
        if let Some(Owner { incarnation, previous, .. }) = self.owner {
            let previous =
                previous.map_or_else(String::new, |previous| format!(", which took it over from {previous}"));
            text += &format!("The store belongs to incarnation {incarnation}{previous}\n");
        }
        text += &format!("\n{}", table(&headings, 2.., &rows));
        let verified: Vec<_> = self.partitions.iter().filter_map(|(.., verified)| verified.as_ref()).collect();
        if !verified.is_empty() {
            let sum = |field: fn(&Verified) -> u64| verified.iter().map(|verified| field(verified)).sum::<u64>();
            let (objects, orphans) =
                (counted(sum(|v| v.objects), "intact object"), counted(sum(|v| v.orphans), "orphan"));
            text += &format!(
                "\n{objects} ({}), {orphans}, {}\n",
                bytes(sum(|v| v.bytes)),
                counted(self.problems.len(), "problem")
            );
        }
        text + "\n" + &self.backup.as_ref().map_or_else(|| "Backup: none\n".to_owned(), BackupReport::text)
    }

    fn json(&self) -> String {
        let partition = |(id, manifest, verified): &(PartitionId, Manifest, Option<Verified>)| {
            json!({
                "topic": manifest.topic,
                "topic_id": id.topic.to_string(),
                "partition": id.index.0,
                "state": state(manifest),
                "leader_epoch": manifest.leader_epoch.0,
                "log_start_offset": manifest.start,
                "local_start_offset": manifest.local_start.max(manifest.start),
                "tiered_end_offset": manifest.end,
                "bytes": manifest.bytes(),
                "set_aside_bytes": manifest.set_aside_bytes(),
                "verified": verified.as_ref().map(|v| json!({"objects": v.objects, "bytes": v.bytes, "orphans": v.orphans})),
            })
        };
        let partitions: Vec<_> = self.partitions.iter().map(partition).collect();
        let (cluster_id, backup) = (&self.cluster_id, self.backup.as_ref().map(BackupReport::json));
        let report = json!({
            "cluster_id": cluster_id, "partitions": partitions, "backup": backup, "problems": self.problems,
            "incarnation": self.owner.map(|owner| owner.incarnation.to_string()),
            "previous_incarnation": self.owner.and_then(|owner| owner.previous).map(|previous| previous.to_string()),
        });
        format!("{report:#}\n")
    }
}
