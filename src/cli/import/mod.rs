//! `coreline import`: copies the topics of a stopped Kafka into a new data directory. A node that starts on it goes on
//! where Kafka was: with the same offsets, committed offsets, producers, transactions, settings, users and ACLs.
//!
//! ```text
//! Kafka's directory                                           the new one
//!   orders-0, __consumer_offsets-0, …   checked, copied ────▶   orders-0, __consumer_offsets-0, …
//!   __cluster_metadata-0                translated ─────────▶   __cluster_metadata-0
//!   meta.properties                     ids ────────────────▶   meta.properties: last, it makes the directory usable
//! ```
//! The files have the same format in both programs, so nothing is written anew, and Kafka's protocol, which cannot set
//! offsets, is not needed. Nor is a running broker: a cluster grows out of the new node, which is its first one.
//!
//! | module | job |
//! | --- | --- |
//! | `kafka_directory` | reads what is in a data directory of Kafka |
//! | `metadata_log`, `kafka_metadata` | read Kafka's metadata log, and apply its records |
//! | `imported_topics` | decides which topics there are, and where each partition comes from |
//! | `copy` | copies a partition |
//! | `share_progress` | translates the state of share groups |
//! | `broker_settings` | takes over the settings in Kafka's configuration file |
//! | `new_metadata` | makes the metadata of the node |
//! | `new_directory` | begins and finishes the new directory |

mod broker_settings;
mod copy;
mod imported_topics;
mod kafka_directory;
mod kafka_metadata;
mod metadata_log;
mod new_directory;
mod new_metadata;
mod share_progress;
#[cfg(test)]
mod tests;

use crate::dry_run::DryRun;
use crate::log::data_dir::{METADATA, random_bytes};
use crate::parallel::in_parallel;
use broker_settings::BrokerSettings;
use copy::Job;
use coreline_client::in_words::counted;
use coreline_client::now_ms;
use coreline_client::users::random_salt;
use coreline_cluster::controller::MetadataRecord;
use coreline_cluster::controller::meta_properties::{MetaProperties, new_id};
use coreline_cluster::controller::security::SecurityChange;
use coreline_config::{BrokerConfig, keys};
use coreline_formats::cold::Gather;
use coreline_formats::ids::{BrokerId, TopicId};
use coreline_formats::{Error, failure};
use coreline_security::Secret;
use imported_topics::Plan;
use kafka_directory::{KafkaDirectory, keep_kafka_out};
use kafka_metadata::KafkaMetadata;
pub(crate) use new_directory::NewDirectory;
use new_metadata::{Owner, TopicSetting, check_topics, new_metadata, settings_of_topic};
use serde_json::json;
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::{fs, io};
use uuid::Builder;

/// Migrate from Kafka: copy the topics of a stopped Kafka cluster into a new data directory.
///
/// Offsets, groups, settings, users and ACLs are included. Kafka's directories are not modified. If the command is
/// interrupted, run it again to resume.
#[derive(Debug, clap::Args)]
pub(crate) struct ImportArgs {
    /// Kafka's data directories: all of log.dirs and metadata.log.dir. If no single broker has all partitions, specify
    /// those of several brokers.
    #[arg(required = true, value_name = "DIR")]
    directories: Vec<PathBuf>,
    /// The new data directory. Repeat it for a node with several disks: the partitions of Kafka's first log directory go to
    /// the first one, which also gets the metadata, those of the second to the second, and so on in rotation.
    #[arg(long, value_name = "DIR", required = true)]
    to: Vec<PathBuf>,
    /// The node.id of the new node. By default that of the first directory.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    node_id: Option<i32>,
    /// Kafka's server.properties. Its settings for the whole cluster, such as the retention, are stored in the new one.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// A setting of a topic or, without TOPIC, of all topics; may be repeated. It takes precedence over Kafka's.
    /// Required if no directory has a KRaft metadata log, as with ZooKeeper clusters.
    #[arg(long = "topic-config", value_name = "[TOPIC:]KEY=VALUE", value_parser = TopicSetting::parse)]
    topic_settings: Vec<TopicSetting>,
    /// Continue without records that are corrupt or missing. Without this flag, the command lists them and fails.
    #[arg(long)]
    accept_loss: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    dry_run: DryRun,
}

impl ImportArgs {
    /// Returns the value of `log.dirs` for the new node.
    fn log_dirs(&self) -> String {
        self.to.iter().map(|to| to.to_string_lossy()).collect::<Vec<_>>().join(",")
    }
}

/// Runs the command, and returns what to print.
///
/// # Errors
/// Returns a message for the user if Kafka runs, if something is lost that the user has not accepted, or if a directory
/// cannot be read or written.
pub(crate) fn run(args: &ImportArgs) -> Result<String, Error> {
    let _locks: Vec<_> = args.directories.iter().map(|path| keep_kafka_out(path)).collect::<Result<_, _>>()?;
    let directories: Vec<KafkaDirectory> =
        args.directories.iter().map(|path| KafkaDirectory::read(path)).collect::<Result<_, _>>()?;
    args.to.iter().try_for_each(|to| check_apart(to, &args.directories))?;
    if args.to.len() > 1 {
        let checked = BrokerConfig::from_settings([("log.dirs".to_owned(), args.log_dirs())]);
        checked.map_err(|errors| failure!("--to: {}", errors[0]))?;
    }
    let kafka = newest_metadata(&args.directories)?;
    if kafka.is_none() && directories.iter().all(|found| found.partitions.is_empty()) {
        return Err("none of the directories contains a topic: specify all directories in Kafka's log.dirs".into());
    }
    if kafka.is_none() && args.topic_settings.is_empty() {
        return Err(failure!(
            "none of the directories contains Kafka's metadata log, {METADATA}, so the topic settings are unknown, \
             and the node would delete records that are older than 7 days. Also specify the directory in \
             metadata.log.dir. ZooKeeper clusters have none: pass the settings that matter, such as --topic-config \
             retention.ms=-1 and --topic-config TOPIC:cleanup.policy=compact"
        ));
    }
    let cluster_id = cluster_id(&directories)?;
    let new_topic_id = || TopicId(Builder::from_random_bytes(random_bytes()).into_uuid());
    let is_compacted = |topic: &str| {
        let settings = settings_of_topic(topic, kafka.as_ref(), &args.topic_settings);
        settings.get(keys::topic::CLEANUP_POLICY.name).is_some_and(|policy| policy.contains("compact"))
    };
    let mut plan = Plan::new(&directories, kafka.as_ref(), is_compacted, new_topic_id);
    check_topics(&args.topic_settings, &plan)?;
    check_accepted(args, &plan.losses, &directories)?;
    let node_id = args.node_id.or_else(|| directories.iter().find_map(|found| found.node)).unwrap_or(1);
    let settings = BrokerSettings::read(args, &plan, kafka.as_ref(), now_ms())?;
    plan.notes.extend(settings.left_out.clone());
    if args.dry_run.is_on {
        return preview(args, (&plan, kafka.as_ref()), &directories, (node_id, cluster_id), settings);
    }
    let new = NewDirectory::begin(&args.to[0], cluster_id)?;
    let others = args.to[1..].iter().map(|to| NewDirectory::begin_other(to, &new.cluster_id, &new.cluster_id));
    let others: Vec<NewDirectory> = others.collect::<Result<_, _>>()?;
    let owner = Owner { cluster_id: &new.cluster_id, node: BrokerId(node_id) };
    let mut notes = std::mem::take(&mut plan.notes);
    let mut records = new_metadata(owner, &plan, kafka.as_ref(), &args.topic_settings, &mut notes);
    records.extend(settings.records());
    if kafka.as_ref().is_some_and(|kafka| !kafka.security.scram.is_empty()) {
        // It comes with the first user of any cluster.
        let secret = SecurityChange::UnknownUsersSecret(Secret::new(random_salt()?));
        records.push(MetadataRecord::Security(secret));
    }
    let jobs = jobs(&plan, &directories, &args.to);
    let (bytes, mut damaged) = copy_all(&jobs, args.accept_loss)?;
    check_accepted(args, &damaged, &directories)?;
    damaged.extend(share_progress::carry_over(&plan, &jobs)?);
    check_accepted(args, &damaged, &directories)?;
    let properties = MetaProperties {
        node_id,
        cluster_id: new.cluster_id.clone(),
        directory_id: Some(new_id(random_bytes)),
        broker_epoch: None,
        voter_id: None,
        is_one_of_several: args.to.len() > 1,
    };
    let kept: BTreeSet<&Path> = jobs.iter().map(|job| job.to.as_path()).gather();
    for (other, path) in others.iter().zip(&args.to[1..]) {
        let finished = other.keep_only(&kept).and_then(|()| other.finish_other(node_id, &new.cluster_id));
        finished.map_err(|e| failure!("{}: {e}", path.display()))?;
    }
    let finished = new.keep_only(&kept).and_then(|()| new.finish(&records, settings.inherited_file(), &properties));
    finished.map_err(|e| failure!("{}: {e}", args.to[0].display()))?;
    let lost = plan.losses.iter().chain(&damaged).cloned().collect();
    Ok(Report { topics: plan.topics.len(), partitions: jobs.len(), bytes, lost, notes, settings }.text(
        args,
        node_id,
        &new.cluster_id,
    ))
}

/// Returns what the import would do. Corrupt batches are only found while they are copied.
fn preview(
    args: &ImportArgs,
    (plan, kafka): (&Plan, Option<&KafkaMetadata>),
    directories: &[KafkaDirectory],
    (node, cluster_id): (i32, Option<String>),
    settings: BrokerSettings,
) -> Result<String, Error> {
    let cluster_id = NewDirectory::check(&args.to[0], cluster_id)?;
    // An interrupted import may have written to the other directories.
    if NewDirectory::check_empty(&args.to[0]).is_ok() {
        args.to[1..].iter().try_for_each(|to| NewDirectory::check_empty(to))?;
    }
    let (mut notes, jobs) = (plan.notes.clone(), jobs(plan, directories, &args.to));
    new_metadata(
        Owner { cluster_id: &cluster_id, node: BrokerId(node) },
        plan,
        kafka,
        &args.topic_settings,
        &mut notes,
    );
    let files = jobs.iter().flat_map(|job| fs::read_dir(&job.files.path).into_iter().flatten().flatten());
    let segments = files.filter(|file| file.path().extension().is_some_and(|extension| extension == "log"));
    let bytes = segments.filter_map(|file| Some(file.metadata().ok()?.len())).sum();
    let report =
        Report { topics: plan.topics.len(), partitions: jobs.len(), bytes, lost: plan.losses.clone(), notes, settings };
    Ok(report.text(args, node, &cluster_id))
}

/// Refuses a new directory that is within one of Kafka.
fn check_apart(to: &Path, directories: &[PathBuf]) -> Result<(), Error> {
    let failed = |path: &Path, e: io::Error| failure!("{}: {e}", path.display());
    let to = std::path::absolute(to).map_err(|e| failed(to, e))?;
    // The directory may not exist yet.
    let real = to.ancestors().find_map(|path| fs::canonicalize(path).ok()).unwrap_or_else(|| to.clone());
    for directory in directories {
        if real.starts_with(fs::canonicalize(directory).map_err(|e| failed(directory, e))?) {
            return Err(failure!(
                "--to {}: the path is inside Kafka's directory {}",
                to.display(),
                directory.display()
            ));
        }
    }
    Ok(())
}

/// Returns the newest of the metadata logs in the directories; `None` if there is none.
fn newest_metadata(directories: &[PathBuf]) -> Result<Option<KafkaMetadata>, Error> {
    let mut newest: Option<(i64, KafkaMetadata)> = None;
    for directory in directories {
        if let Some(found) = metadata_log::read(&directory.join(METADATA))?
            && newest.as_ref().is_none_or(|(end, _)| found.0 > *end)
        {
            newest = Some(found);
        }
    }
    Ok(newest.map(|(_, metadata)| metadata))
}

/// Returns the id of the cluster to which all directories belong; `None` if none of them tells it.
fn cluster_id(directories: &[KafkaDirectory]) -> Result<Option<String>, Error> {
    let mut known = directories.iter().filter_map(|found| Some((found, found.cluster_id.as_ref()?)));
    let Some((first, id)) = known.next() else { return Ok(None) };
    match known.find(|(_, other)| *other != id) {
        None => Ok(Some(id.clone())),
        Some((other, _)) => Err(failure!(
            "{} and {} belong to different clusters: import each into a separate directory",
            first.path.display(),
            other.path.display()
        )),
    }
}

/// Refuses to go on if something is lost that the user has not accepted.
fn check_accepted(args: &ImportArgs, losses: &[String], directories: &[KafkaDirectory]) -> Result<(), Error> {
    if args.accept_loss || losses.is_empty() {
        return Ok(());
    }
    let mut text = String::from("some records would be lost:\n");
    for loss in losses {
        let _ = writeln!(text, "  {loss}");
    }
    for directory in directories.iter().filter(|directory| !directory.is_clean) {
        let shown = directory.path.display();
        let _ = writeln!(
            text,
            "Kafka was not shut down cleanly on {shown}: start it, shut it down with SIGTERM, and retry."
        );
    }
    text += "To continue without them, add --accept-loss: a corrupt partition is then truncated before the first corrupt \
         batch";
    Err(text.into())
}

fn jobs<'a>(plan: &'a Plan, from: &[KafkaDirectory], to: &[PathBuf]) -> Vec<Job<'a>> {
    // A directory that has only Kafka's metadata takes no turn.
    let from: Vec<&Path> = from.iter().filter(|from| !from.partitions.is_empty()).map(|from| &*from.path).collect();
    let mut jobs = Vec::new();
    for topic in &plan.topics {
        for (index, partition) in (0..).zip(&topic.partitions) {
            if let Some(files) = &partition.files {
                let source = from.iter().position(|from| files.path.parent() == Some(from)).unwrap_or(0);
                let to = to[source % to.len()].join(format!("{}-{index}", topic.name));
                jobs.push(Job { topic: &topic.name, index, id: topic.id, files, to });
            }
        }
    }
    jobs
}

/// Copies all partitions, several at a time. Returns the bytes of their segments, and what is damaged.
fn copy_all(jobs: &[Job<'_>], accepts_loss: bool) -> Result<(u64, Vec<String>), Error> {
    let (begun, done) = (AtomicUsize::new(0), AtomicU64::new(0));
    let progress = || {
        let (bytes, partition) = (done.load(Ordering::Relaxed), begun.load(Ordering::Relaxed));
        format!("{} MiB, partition {partition} of {}", bytes >> 20, jobs.len())
    };
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    // After an error, a full disk for example, the others would fail, too.
    let damaged = in_parallel(threads, jobs.len(), progress, |at| {
        begun.fetch_add(1, Ordering::Relaxed);
        let Job { files, to, .. } = &jobs[at];
        let copied = copy::copy(&jobs[at], accepts_loss, &done);
        copied.map_err(|e| failure!("copying {} to {}: {e}", files.path.display(), to.display()))
    })?;
    Ok((done.into_inner(), damaged.into_iter().flatten().collect()))
}

/// What the command has done.
struct Report {
    topics: usize,
    partitions: usize,
    bytes: u64,
    /// What the user has accepted.
    lost: Vec<String>,
    /// What else was left out.
    notes: Vec<String>,
    settings: BrokerSettings,
}

impl Report {
    fn text(&self, args: &ImportArgs, node: i32, cluster: &str) -> String {
        let Self { topics, partitions, bytes, lost, notes, settings } = self;
        let (to, imported) = (args.log_dirs(), args.dry_run.words("imported", "would import"));
        if args.json {
            let report = json!({
                "directory": args.to[0], "directories": args.to, "node_id": node, "cluster_id": cluster, "topics": topics,
                "partitions": partitions, "bytes": bytes, "lost": lost, "left_out": notes,
                "stored_settings": settings.stored, "inherited_settings": settings.inherited,
            });
            return format!("{report}\n");
        }
        let (topics, partitions) = (counted(topics, "topic"), counted(partitions, "partition"));
        let mut text = format!("{imported} {topics} with {partitions} and {} MiB into {to}\n", bytes >> 20);
        for loss in lost {
            let _ = writeln!(text, "lost: {loss}");
        }
        for note in notes {
            let _ = writeln!(text, "not imported: {note}");
        }
        text += &settings.text();
        let _ = writeln!(
            text,
            "to start node {node} with Kafka's settings: coreline start --config server.properties --override \
             log.dirs={to}"
        );
        text
    }
}
