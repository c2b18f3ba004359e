//! `coreline topic`: creates, lists, describes, alters, deletes and undeletes topics, and deletes their oldest records.

pub(crate) mod deny_acls_on_undelete;
mod guards;
mod replication_factor;
mod trash;
mod usage;

use super::CommonArgs;
use super::terminal::note;
use crate::dry_run::{DryRun, check_writable};
use crate::table::{joined, lines};
use crate::units::setting;
use coreline_client::advice::{FOR_SINGLE_REPLICA, can_replicate};
use coreline_client::groups::{Groups, TopicPartition};
use coreline_client::in_words::{not_found, not_hosted, printable};
use coreline_client::leaders::Leaders;
use coreline_client::reassignments::Reassignments;
use coreline_client::settings::{Kind, is_set_on_entity, key_and_value};
use coreline_client::topic_changes::{END, Mode, check, delete_records, refusal};
use coreline_client::topic_partitions::{PARTITIONS_MAX, describe_topics};
use coreline_client::topic_use::Use;
use coreline_client::{Admin, repeated};
use coreline_config::topic_protection_and_trash::{is_protected, protected_message};
use coreline_connection::{Client, OffsetSpec};
use coreline_desired_state::state::is_transient;
use coreline_formats::Error;
use coreline_formats::cold::{Gather, Order};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::TopicId;
use coreline_formats::log::partition_metadata::encode_id;
use coreline_formats::log::schema_ids::is_registry_topic;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use kafka_protocol::messages::{BrokerId, DescribeTopicPartitionsRequest, MetadataResponse};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Create, list, describe, alter and delete topics.
#[derive(Debug, clap::Args)]
pub(crate) struct TopicArgs {
    #[command(flatten)]
    common: CommonArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Create topics.
    Create {
        /// The names of the topics.
        #[arg(required = true)]
        names: Vec<String>,
        /// Number of partitions of each topic; by default the broker's num.partitions.
        #[arg(long)]
        partitions: Option<i32>,
        /// Number of replicas of each partition; by default the broker's default.replication.factor.
        #[arg(long)]
        replication_factor: Option<i16>,
        /// A setting of the new topics, such as retention.ms=7d or segment.bytes=1GiB; may be repeated.
        #[arg(long, value_name = "KEY=VALUE")]
        config: Vec<String>,
        /// Take the number of partitions, the replication factor and the settings from this topic, unless flags give them.
        #[arg(long, value_name = "TOPIC")]
        like: Option<String>,
        /// Succeed if a topic already exists.
        #[arg(long)]
        if_not_exists: bool,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Print the names of all topics.
    List {
        /// Only topics that nobody has written to, read or polled for this time, such as 30d. Those that have not been watched for
        /// that long are named as unknown, on standard error.
        #[arg(long, value_name = "DURATION", value_parser = crate::units::parse_age)]
        unused: Option<i64>,
    },
    /// Print partitions, leaders, replicas and settings of topics, their size, who uses them, and when they were last used.
    Describe {
        /// The names of the topics; by default all.
        names: Vec<String>,
    },
    /// Add partitions to a topic, or change its replication factor or settings.
    Alter {
        /// The name of the topic.
        name: String,
        /// The new number of partitions.
        #[arg(long)]
        partitions: Option<i32>,
        /// The new replication factor. The partitions are reassigned in the background: `describe` shows the progress.
        #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
        replication_factor: Option<u16>,
        /// A setting to change, such as retention.ms=7d or segment.bytes=1GiB; may be repeated.
        #[arg(long, value_name = "KEY=VALUE")]
        config: Vec<String>,
        /// A setting to reset to its default; may be repeated.
        #[arg(long, value_name = "KEY")]
        delete_config: Vec<String>,
        /// Change the settings even if that deletes records.
        #[arg(long)]
        accept_loss: bool,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Delete the oldest records of a topic, but not the topic.
    DeleteRecords {
        /// The name of the topic.
        name: String,
        /// The first offset to keep, or "end" to delete all records.
        #[arg(long, value_name = "OFFSET", value_parser = parse_before)]
        before: i64,
        /// A partition; may be repeated. By default all partitions.
        #[arg(long = "partition", value_name = "N")]
        partitions: Vec<i32>,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Delete topics and their records. With coreline.topic.trash.ms, they go to the trash first.
    Delete {
        /// The names of the topics.
        #[arg(required = true)]
        names: Vec<String>,
        /// Succeed if a topic does not exist.
        #[arg(long)]
        if_exists: bool,
        /// Also delete internal topics, such as __consumer_offsets with the offsets of all groups.
        #[arg(long)]
        force: bool,
        /// Delete although a disk is too full to keep the topics in the trash.
        #[arg(long)]
        accept_loss: bool,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Print the deleted topics that can still be undeleted.
    Trash,
    /// Bring deleted topics back from the trash, with their records, settings and committed offsets.
    Undelete(trash::UndeleteArgs),
    /// Delete topics in the trash permanently.
    Purge(trash::PurgeArgs),
}

/// Runs the command. Returns its output.
///
/// # Errors
/// Returns a message for the user if an argument is invalid, or if the broker cannot be reached or returns an error.
pub(crate) fn run(args: &TopicArgs) -> Result<String, Error> {
    let access = args.common.access(TIMEOUT)?;
    let mut client = access.connect()?;
    match &args.action {
        Action::Create { names, partitions, replication_factor, config, like, if_not_exists, dry_run } => {
            let (shape, inherited) =
                like.as_ref().map_or(Ok(((-1, -1), Vec::new())), |like| model(&mut client, like, config))?;
            let shape = (partitions.unwrap_or(shape.0), replication_factor.unwrap_or(shape.1));
            let config = [inherited, config.clone()].concat();
            let found = create(&mut client, names, shape, &config, *if_not_exists, dry_run.mode())?;
            Ok(changes(
                &found,
                ("create", "created"),
                |name| format!("{name} already exists"),
                *dry_run,
                args.common.json,
            ))
        }
        Action::List { unused } => list(&mut client, &args.common, *unused),
        Action::Describe { names } => describe(&mut client, names, &args.common),
        Action::Alter { name, partitions, replication_factor, config, delete_config, accept_loss, dry_run } => {
            let settings = new_settings(config, delete_config)?;
            guards::check_loss(&mut client, &access, (name, &settings), *accept_loss)?;
            alter(&mut client, name, (*partitions, *replication_factor), &settings, *dry_run)?;
            Ok(changes(&[(name.clone(), true)], ("alter", "altered"), str::to_owned, *dry_run, args.common.json))
        }
        Action::DeleteRecords { name, before, partitions, dry_run } => {
            let (servers, options) = (&access.servers, access.options.clone());
            let starts = if dry_run.is_on {
                let starts = starts_after_deletion(&mut Groups::connect(servers, options)?, name, *before, partitions)?;
                check_deletable(client, name)?;
                starts
            } else {
                // The response has no message, so the reason for a refusal is looked up.
                delete_records(&mut Leaders::connect(servers, options)?, name, *before, partitions).map_err(|why| {
                    let is_policy = why.has_code(ErrorCode::PolicyViolation);
                    let reason = is_policy.then(|| check_unprotected(&mut client, name).err()).flatten();
                    reason.unwrap_or(why)
                })?
            };
            Ok(log_starts(name, &starts, *dry_run, args.common.json))
        }
        Action::Trash => trash::list(&mut client, args.common.json),
        Action::Undelete(undelete) => trash::undelete(&mut client, &access, undelete, args.common.json),
        Action::Purge(purge) => trash::purge(&mut client, purge, args.common.json),
        Action::Delete { names, if_exists, force, accept_loss, dry_run } => {
            if !force {
                guards::check_not_internal(names)?;
            }
            if !accept_loss {
                guards::check_room_in_trash(&access, names)?;
            }
            let found = delete(&mut client, names, *if_exists, *dry_run)?;
            if dry_run.is_on {
                return Ok(deletion_preview(&args.common, &found, *dry_run));
            }
            Ok(changes(&found, ("delete", "deleted"), |name| not_found("topic", name), *dry_run, args.common.json))
        }
    }
}

/// Parses an offset, or `end`, which DeleteRecords encodes as -1.
fn parse_before(text: &str) -> Result<i64, Error> {
    match text.parse::<i64>() {
        Ok(offset) if offset >= 0 => Ok(offset),
        _ if text == "end" => Ok(END),
        _ => Err("expected an offset or \"end\"".into()),
    }
}

/// The names of topics, each with true if it was changed.
pub(super) type Changes = Vec<(String, bool)>;

/// Formats the result of a command that changes topics. `otherwise` says why nothing was to do.
fn changes(
    found: &[(String, bool)],
    (verb, done): (&str, &str),
    otherwise: fn(&str) -> String,
    dry_run: DryRun,
    as_json: bool,
) -> String {
    let planned = format!("would {verb}");
    let text = lines(found.iter().map(|(name, is_done)| {
        if *is_done { format!("{} {name}", dry_run.words(done, &planned)) } else { otherwise(name) }
    }));
    let rows = found.iter().map(|(name, is_done)| json!({ "name": name, done: is_done }));
    crate::json_or_text(as_json, rows.collect(), text)
}

/// Formats the result of the dry run of a deletion, and says who would notice it.
fn deletion_preview(common: &CommonArgs, found: &Changes, dry_run: DryRun) -> String {
    let names: Vec<String> = found.iter().filter(|(_, exists)| *exists).map(|(name, _)| name.clone()).collect();
    let uses = usage::gather(common, &names).topics;
    if common.json {
        let row = |(name, exists): &(String, bool)| json!({ "name": name, "deleted": exists, "use": uses.get(name).map(Use::to_json) });
        return format!("{}\n", found.iter().map(row).collect::<Value>());
    }
    uses.iter().for_each(|(name, used)| usage::note_users(name, used));
    changes(found, ("delete", "deleted"), |name| not_found("topic", name), dry_run, false)
}

const TOPIC_ALREADY_EXISTS: i16 = 36;
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;

/// Creates topics with these numbers of partitions and replicas; -1 stands for the default.
pub(super) fn create(
    client: &mut Client,
    names: &[String],
    (partitions, replicas): (i32, i16),
    config: &[String],
    if_not_exists: bool,
    mode: Mode,
) -> Result<Changes, Error> {
    let settings = config.iter().map(|one| setting(one)).collect::<Result<Vec<_>, _>>()?;
    let created = Admin::new(client).create_equal_topics(
        names,
        (partitions, replicas),
        settings.iter().map(|(key, value)| (*key, value.as_str())),
        mode,
    )?;
    if replicas == -1 {
        warn_of_single_replicas(client, &created);
    }
    let (mut changes, mut failed) = (Changes::new(), Vec::new());
    for topic in &created {
        match topic.error_code {
            0 => changes.push((topic.name.to_string(), true)),
            TOPIC_ALREADY_EXISTS if if_not_exists => changes.push((topic.name.to_string(), false)),
            code => failed.push(refusal(topic.name.as_str(), code, topic.error_message.as_ref())),
        }
    }
    let done = changes.iter().filter(|(_, is_created)| *is_created).map(|(name, _)| name);
    DryRun { is_on: mode == Mode::ValidateOnly }.check_changes(("created", "would create"), done, &failed)?;
    Ok(changes)
}

/// Returns the numbers of partitions and replicas of a topic, and those of its settings that `config` does not replace.
fn model(client: &mut Client, name: &String, config: &[String]) -> Result<((i32, i16), Vec<String>), Error> {
    let found = metadata(client, std::slice::from_ref(name))?;
    let partitions: Vec<_> = found.topics.iter().flat_map(|topic| &topic.partitions).collect();
    // A partition that is being reassigned has more replicas.
    let replicas = partitions.iter().map(|partition| partition.replica_nodes.len()).min();
    let shape =
        (partitions.len().try_into().unwrap_or(-1), replicas.and_then(|count| count.try_into().ok()).unwrap_or(-1));
    let is_replaced = |key: &str| config.iter().any(|one| one.split('=').next() == Some(key));
    let own = own_settings(client, name)?.into_iter().filter(|(key, _)| !is_transient(key) && !is_replaced(key));
    Ok((shape, own.map(|(key, value)| format!("{key}={value}")).collect()))
}

/// Warns of new topics that got one replica by default, although the cluster could hold more.
fn warn_of_single_replicas(client: &mut Client, created: &[CreatableTopicResult]) {
    let single = created.iter().filter(|topic| topic.error_code == 0 && topic.replication_factor == 1);
    let names: Vec<&str> = single.map(|topic| topic.name.as_str()).collect();
    if names.is_empty() {
        return;
    }
    // The topics exist, so the command has succeeded even if this request fails.
    let Ok(brokers) = Admin::new(client).list_brokers() else { return };
    if can_replicate(brokers.iter().map(|broker| (broker.node_id.0, broker.host.as_str()))) {
        let verb = if names.len() == 1 { "has" } else { "have" };
        note(format_args!("WARNING: {} {verb} a single replica. {FOR_SINGLE_REPLICA}", names.join(", ")));
    }
}

fn metadata(client: &mut Client, names: &[String]) -> Result<MetadataResponse, Error> {
    let mut response = Admin::new(client).describe_metadata((!names.is_empty()).then_some(names))?;
    response.topics.order_by(|a, b| a.name.cmp(&b.name));
    response.topics.iter().try_for_each(|t| check(name_of(t), t.error_code, None))?;
    Ok(response)
}

fn name_of(topic: &MetadataResponseTopic) -> &str {
    topic.name.as_ref().map_or("", |name| name.as_str())
}

fn list(client: &mut Client, common: &CommonArgs, unused_ms: Option<i64>) -> Result<String, Error> {
    let topics = metadata(client, &[])?.topics;
    let row = |t: &MetadataResponseTopic| {
        json!({ "name": name_of(t), "id": encode_id(TopicId(t.topic_id)), "partitions": t.partitions.len(),
            "internal": t.is_internal })
    };
    if let Some(period_ms) = unused_ms {
        let topics = topics.iter().filter(|topic| !topic.is_internal && !is_registry_topic(name_of(topic)));
        return usage::unused(common, topics.map(|topic| (name_of(topic).to_owned(), row(topic))).collect(), period_ms);
    }
    Ok(if common.json {
        format!("{}\n", Value::from_iter(topics.iter().map(row)))
    } else {
        lines(topics.iter().map(name_of))
    })
}

/// Returns the settings that were set on this topic, and not inherited.
fn own_settings(client: &mut Client, name: &str) -> Result<BTreeMap<String, String>, Error> {
    let found = Admin::new(client).describe_resource(Kind::Topic, name)?;
    check(name, found.error_code, found.error_message.as_ref())?;
    let own = found.configs.iter().filter(|one| is_set_on_entity(Kind::Topic, name, one.config_source));
    Ok(own.map(key_and_value).gather())
}

/// What the Metadata API does not return about partitions.
#[derive(Debug, Default)]
struct Details {
    /// The eligible leader replicas of partitions that have some.
    eligible: BTreeMap<TopicPartition, Vec<i32>>,
    going_on: Reassignments,
}

impl Details {
    /// Asks a broker. Older versions of Kafka know less.
    fn ask(client: &mut Client, names: &[String]) -> Result<Self, Error> {
        let mut details = Self { going_on: Admin::new(client).visible_reassignments()?, ..Self::default() };
        if client.version_of::<DescribeTopicPartitionsRequest>().is_ok() {
            for topic in describe_topics(client, names, PARTITIONS_MAX)? {
                let name = topic.name.map(|name| name.0.to_string()).unwrap_or_default();
                for partition in topic.partitions {
                    let eligible = ids(&partition.eligible_leader_replicas.unwrap_or_default());
                    if !eligible.is_empty() {
                        details.eligible.insert((name.clone(), partition.partition_index), eligible);
                    }
                }
            }
        }
        Ok(details)
    }

    /// Returns the lists of brokers of a partition, by their names. Those that are usually empty are left out then.
    fn brokers(&self, name: &str, partition: &MetadataResponsePartition) -> Vec<(&'static str, Vec<i32>)> {
        let at = (name.to_owned(), partition.partition_index);
        let mut lists = vec![("replicas", ids(&partition.replica_nodes)), ("isr", ids(&partition.isr_nodes))];
        lists.extend(self.eligible.get(&at).map(|eligible| ("eligible", eligible.clone())));
        if let Some(moving) = self.going_on.get(&at) {
            lists.extend([("adding", moving.adding.clone()), ("removing", moving.removing.clone())]);
        }
        lists
    }
}

fn ids(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|broker| broker.0).collect()
}

fn describe(client: &mut Client, names: &[String], common: &CommonArgs) -> Result<String, Error> {
    let (response, as_json) = (metadata(client, names)?, common.json);
    let uses =
        usage::gather(common, &Vec::from_iter(response.topics.iter().map(|topic| name_of(topic).to_owned()))).topics;
    let details = Details::ask(client, names)?;
    let mut out = String::new();
    let mut rows = Vec::new();
    for t in &response.topics {
        let (name, id) = (name_of(t), encode_id(TopicId(t.topic_id)));
        let settings = own_settings(client, name)?;
        let mut partitions: Vec<_> = t.partitions.iter().collect();
        partitions.order_by_key(|p| p.partition_index);
        if as_json {
            let one = |p: &&MetadataResponsePartition| {
                let mut row =
                    json!({ "partition": p.partition_index, "leader": p.leader_id.0, "leaderEpoch": p.leader_epoch });
                details.brokers(name, p).into_iter().for_each(|(list, brokers)| row[list] = brokers.into());
                row
            };
            let parts: Vec<_> = partitions.iter().map(one).collect();

            rows.push(json!({ "name": name, "id": id, "partitions": parts, "configs": settings,
                    "use": uses.get(name).map(Use::to_json) }));
            continue;
        }
        let configs = printable(&joined(settings.iter().map(|(k, v)| format!("{k}={v}")), ","));
        let _ = writeln!(out, "{name}  id {id}  partitions {}  {configs}", partitions.len());
        for p in partitions {
            let lists = details.brokers(name, p).into_iter();
            let lists: String = lists.map(|(list, brokers)| format!("  {list} {brokers:?}")).collect();
            let _ =
                writeln!(out, "  {:>5}  leader {}  epoch {}{lists}", p.partition_index, p.leader_id.0, p.leader_epoch);
        }
        out.extend(uses.get(name).map(usage::text));
    }
    Ok(crate::json_or_text(as_json, Value::Array(rows), out))
}

/// A key with its new value; `None` resets the setting.
type NewSetting<'a> = (&'a str, Option<String>);

fn new_settings<'a>(config: &'a [String], delete_config: &'a [String]) -> Result<Vec<NewSetting<'a>>, Error> {
    let changed = config.iter().map(|one| setting(one).map(|(key, value)| (key, Some(value))));
    changed.chain(delete_config.iter().map(|key| Ok((key.as_str(), None)))).collect()
}

fn alter(
    client: &mut Client,
    name: &str,
    (partitions, replicas): (Option<i32>, Option<u16>),
    changes: &[NewSetting<'_>],
    dry_run: DryRun,
) -> Result<(), Error> {
    if partitions.is_none() && replicas.is_none() && changes.is_empty() {
        return Err("expected --partitions, --replication-factor, --config or --delete-config".into());
    }
    if !changes.is_empty()
        && let Some(wrong) = Admin::new(client).change_settings(
            Kind::Topic,
            name,
            changes.iter().map(|(key, value)| (*key, value.as_deref())),
            dry_run.mode(),
        )?
    {
        return Err(refusal(name, wrong.error_code, wrong.error_message.as_ref()).into());
    }
    if let Some(count) = partitions {
        Admin::new(client).add_partitions(name, count, dry_run.mode())?;
    }
    replicas.map_or(Ok(()), |factor| change_replication_factor(client, name, factor, dry_run))
}

/// Starts the reassignments that give each partition of a topic this number of replicas.
pub(super) fn change_replication_factor(
    client: &mut Client,
    name: &str,
    factor: u16,
    dry_run: DryRun,
) -> Result<(), Error> {
    let found = metadata(client, &[name.to_owned()])?;
    replication_factor::change(client, name, &found, factor.into(), dry_run)
}

/// Formats the log start offsets of partitions.
fn log_starts(name: &str, starts: &BTreeMap<i32, i64>, dry_run: DryRun, as_json: bool) -> String {
    let verb = dry_run.words("starts", "would start");
    let text = starts.iter().map(|(index, start)| format!("{name}-{index} {verb} at offset {start}\n"));
    let rows = starts.iter().map(|(index, start)| json!({ "partition": index, "low_watermark": start }));
    crate::json_or_text(as_json, rows.collect(), text.collect())
}

/// Refuses a topic that is known to be protected. A deletion needs no permission to read the settings.
fn check_unprotected(client: &mut Client, name: &str) -> Result<(), Error> {
    if own_settings(client, name).is_ok_and(|own| is_protected(&own)) {
        return Err(refusal(name, ErrorCode::PolicyViolation.code(), Some(&protected_message(name).into())).into());
    }
    Ok(())
}

/// Refuses a topic whose records the broker would not delete.
fn check_deletable(mut client: Client, name: &str) -> Result<(), Error> {
    check_unprotected(&mut client, name)?;
    match Admin::new(&mut client).cleanup_policy(name) {
        Ok(policy) if policy.contains("compact") && !policy.contains("delete") => {
            return check(name, ErrorCode::PolicyViolation.code(), Some(&"its cleanup.policy is only compact".into()));
        }
        Ok(_) => {}
        // The deletion needs no permission to read the settings.
        Err(why) => note(format_args!("Not checked: the cleanup.policy of {name}: {why}")),
    }
    check_writable(client, name)
}

/// Returns where the logs would start if the records before an offset were deleted.
fn starts_after_deletion(
    cluster: &mut Groups,
    name: &str,
    before: i64,
    partitions: &[i32],
) -> Result<BTreeMap<i32, i64>, Error> {
    let all = 0..cluster.partitions(name)?.ok_or_else(|| not_hosted("topic", name))?;
    let indexes = if partitions.is_empty() { all.clone().collect() } else { partitions.to_vec() };
    let partitions: Vec<TopicPartition> = indexes.into_iter().map(|index| (name.to_owned(), index)).collect();
    let starts = cluster.log_offsets(&partitions, OffsetSpec::Earliest)?;
    let ends = cluster.log_offsets(&partitions, OffsetSpec::Latest)?;
    let start = |at: &TopicPartition| {
        let shown = format!("{name}-{}", at.1);
        match starts.get(at).zip(ends.get(at)) {
            None if !all.contains(&at.1) => Err(not_hosted("partition", shown).into()),
            None => Err(refusal(&shown, ErrorCode::LeaderNotAvailable.code(), None).into()),
            Some((_, end)) if before > *end => Err(refusal(&shown, ErrorCode::OffsetOutOfRange.code(), None).into()),
            Some((start, end)) => Ok((at.1, if before == END { *end } else { before.max(*start) })),
        }
    };
    partitions.iter().map(start).try_gather()
}

fn delete(client: &mut Client, names: &[String], if_exists: bool, dry_run: DryRun) -> Result<Changes, Error> {
    if let Some(name) = repeated(names.iter().cloned()).first().filter(|_| dry_run.is_on) {
        return Err(refusal(name, ErrorCode::InvalidRequest.code(), Some(&"Duplicate topic name.".into())).into());
    }
    let results: Vec<_> = if dry_run.is_on {
        let found = Admin::new(client).describe_metadata(Some(names))?.topics;
        names.iter().try_for_each(|name| check_unprotected(client, name))?;
        found.into_iter().map(|topic| (topic.name, topic.error_code, None)).collect()
    } else {
        let results = Admin::new(client).delete_topics(names)?;
        let deleted = results.iter().filter(|topic| topic.error_code == 0).map(|topic| TopicId(topic.topic_id));
        trash::note_kept(client, &deleted.gather());
        results.into_iter().map(|topic| (topic.name, topic.error_code, topic.error_message)).collect()
    };
    let (mut changes, mut failed) = (Changes::new(), Vec::new());
    for (name, code, message) in results {
        let name = name.unwrap_or_default().to_string();
        match code {
            0 => changes.push((name, true)),
            UNKNOWN_TOPIC_OR_PARTITION if if_exists => changes.push((name, false)),
            code => failed.push(refusal(&name, code, message.as_ref())),
        }
    }
    dry_run.check_deletions(changes.iter().filter(|(_, is_deleted)| *is_deleted).map(|(name, _)| name), &failed)?;
    Ok(changes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_client::reassignments::Reassignment;

    #[test]
    fn changes_are_text_or_json() {
        let found = [("a".to_owned(), true), ("b".to_owned(), false)];
        let changes = |as_json| {
            changes(&found, ("create", "created"), |name| format!("{name} already exists"), DryRun::default(), as_json)
        };
        assert_eq!(changes(false), "created a\nb already exists\n");
        let expected = "[{\"created\":true,\"name\":\"a\"},{\"created\":false,\"name\":\"b\"}]\n";
        assert_eq!(changes(true), expected);
    }

    #[test]
    fn lists_of_brokers_that_are_usually_empty_are_left_out() {
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect();
        let partition = MetadataResponsePartition::default().with_partition_index(1);
        let partition = partition.with_replica_nodes(ids(&[3, 1, 2])).with_isr_nodes(ids(&[1]));
        let mut details = Details::default();
        let usual = [("replicas", vec![3, 1, 2]), ("isr", vec![1])];
        assert_eq!(details.brokers("t", &partition), usual);
        let at = ("t".to_owned(), 1);
        details.eligible.insert(at.clone(), vec![2]);
        let moving = Reassignment { replicas: vec![3, 1, 2], adding: vec![3], removing: vec![] };
        details.going_on.insert(at, moving);
        let more = [("eligible", vec![2]), ("adding", vec![3]), ("removing", vec![])];
        assert_eq!(details.brokers("t", &partition), [usual.to_vec(), more.to_vec()].concat());
        assert_eq!(details.brokers("u", &partition).len(), 2);
    }
}
