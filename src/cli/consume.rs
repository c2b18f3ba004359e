//! `coreline consume`: prints the records of a topic, without a group or as a member of one.

use super::json_records::{text_or_hex, write_line};
use super::tls_and_sasl_options::ConfigArgs;
use crate::client_config::Part;
use crate::dry_run::has_groups;
use crate::record_printer::{Limits, Source, Stop, print_records};
use crate::terminal::note;
use crate::units::parse_age;
use clap::ValueEnum;
use coreline_client::fetched_records::{Fetched, Record};
use coreline_client::group_member::{GroupMember, RESPONSE_TIMEOUT};
use coreline_client::group_reader::{COMMIT_INTERVAL, GroupOptions, GroupReader, SESSION_TIMEOUT_MS};
use coreline_client::groups::share::SHARE;
use coreline_client::groups::share_reader::ShareReader;
use coreline_client::groups::{Groups, TopicPartition};
use coreline_client::in_words::parse_time;
use coreline_client::leaders::{Leaders, Topics};
use coreline_client::offset_reset::{Offsets, committed};
use coreline_client::record_reader::{IsolationLevel, PARTITION_BYTES, ReadOptions, Reader, Start};
use coreline_client::{ClusterAccess, now_ms};
use coreline_connection::{ConnectOptions, OffsetSpec};
use coreline_formats::log::schema_ids::KnownSchemas;
use coreline_formats::protocol::share::AcknowledgeType;
use coreline_formats::{Error, failure};
use coreline_registry::wire::{Identifier, header_name, identify, with_prefix};
use coreline_web::registry::SharedRegistry;
use serde_json::Value;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::io::Write;
use std::time::Duration;

const TIMEOUT: Duration = RESPONSE_TIMEOUT;
/// How long `--exit` waits for a broker that does not answer.
const OUTAGE: Duration = Duration::from_secs(120);

/// How to print a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum OutputFormat {
    /// The value.
    Value,
    /// Key, tab, value.
    KeyValue,
    /// A JSON object; bytes that are not UTF-8 become {"hex": "…"}.
    Json,
}

/// Print the records of a topic.
#[derive(Debug, clap::Args)]
pub(crate) struct ConsumeArgs {
    /// The topic.
    pub topic: String,
    /// The broker to connect to.
    #[arg(long, env = "CORELINE_BOOTSTRAP_SERVER", default_value = "127.0.0.1:9092", value_name = "HOST:PORT")]
    pub bootstrap_server: String,
    #[command(flatten)]
    config: ConfigArgs,
    /// A partition to read; may be repeated. By default all partitions.
    #[arg(long, short)]
    pub partition: Vec<i32>,
    /// Consume as a member of this consumer group: share the partitions with its other members, start at the committed
    /// offsets, and commit the offsets of printed records.
    #[arg(long, short, conflicts_with = "partition")]
    pub group: Option<String>,
    /// Consume as a member of this share group: share the records with its other members, and accept those that are printed.
    /// --offset applies if the group is new to the topic: beginning, end or @TIME. The group's settings decide the isolation
    /// level.
    #[arg(long, value_name = "GROUP", conflicts_with_all = ["partition", "group", "isolation_level"])]
    pub share: Option<String>,
    /// Read without a group, although --command-config has a group.id.
    #[arg(long, conflicts_with_all = ["group", "share"])]
    pub no_group: bool,
    /// Where to start: beginning, end, an offset, -N for the last N offsets of each partition, or @TIME, such as
    /// "@2026-01-31 12:00" in UTC, or in milliseconds since the epoch. With --group, this is for partitions without a
    /// committed offset: beginning, end or @TIME. By default as auto.offset.reset in --command-config says, or at the beginning.
    #[arg(long, short, allow_hyphen_values = true)]
    pub offset: Option<String>,
    /// Stop after this number of records.
    #[arg(long, short = 'n')]
    pub max_messages: Option<u64>,
    /// Exit at the end of the partitions instead of waiting for more records.
    #[arg(long, short)]
    pub exit: bool,
    /// The isolation level. With read_uncommitted, records of transactions that are not known to be committed are printed too,
    /// and marked as aborted or undecided. By default isolation.level in --command-config, or read_committed.
    #[arg(long, value_enum)]
    pub isolation_level: Option<IsolationLevel>,
    /// How to print each record, on a line of its own.
    #[arg(long, value_enum, default_value = "value")]
    pub format: OutputFormat,
    /// Short for --format json.
    #[arg(long, conflicts_with = "format")]
    pub json: bool,
    /// Also print headers. JSON output always includes them.
    #[arg(long)]
    pub headers: bool,
    /// Decode keys and values that name a registered schema, in their prefix or in a header, and print them as JSON. Others
    /// are printed unchanged.
    #[arg(long)]
    pub decode: bool,
    /// With --group or --share, print the records from the group's offsets on, but do not join it, and commit or accept nothing.
    #[arg(long)]
    pub dry_run: bool,
}

/// What a flag decides, or else the client settings.
#[derive(Debug)]
struct Settings {
    connection: ConnectOptions,
    start: Start,
    isolation_level: IsolationLevel,
    /// The time between two commits of a group; `None` commits nothing.
    commit_interval: Option<Duration>,
}

impl Settings {
    fn read(args: &ConsumeArgs) -> Result<Self, Error> {
        let mut config = args.config.read()?;
        let is_decided = args.group.is_some() || args.share.is_some() || args.no_group || !args.partition.is_empty();
        // Joining it would take records away from the application whose file this may be.
        if let Some(group) = config.take("group.id").filter(|group| !group.is_empty() && !is_decided) {
            return Err(failure!(
                "the client settings have group.id={group}: add --group {group} to consume and commit as its member, or \
                 --no-group"
            ));
        }
        let start = match (&args.offset, config.take("auto.offset.reset")) {
            (Some(flag), _) => parse_start(flag)?,
            (None, Some(reset)) => Start::Spec(offset_reset(&reset)?),
            (None, None) => Start::Spec(OffsetSpec::Earliest),
        };
        let (mut level, mut commits) = (None, true);
        // The settings of a share group decide these, so they are left to be refused.
        if args.share.is_none() {
            level = config.take("isolation.level").map(|text| isolation_level(&text)).transpose()?;
            commits = config.take_bool("enable.auto.commit")?.unwrap_or(true);
        }
        // The command reads one topic, which must exist.
        config.take("allow.auto.create.topics");
        config.take("exclude.internal.topics");
        let connection = config.connection(TIMEOUT.into())?;
        config.finish(Part::Consumer)?;
        let isolation_level = args.isolation_level.or(level).unwrap_or(IsolationLevel::ReadCommitted);
        Ok(Self { connection, start, isolation_level, commit_interval: commits.then_some(COMMIT_INTERVAL) })
    }
}

/// Decodes keys and values, if the user wants that.
#[derive(Debug, Default)]
struct Decoder {
    registry: Option<SharedRegistry>,
    /// The schemas by which something could not be decoded. Each is reported once.
    reported: BTreeSet<Identifier>,
}

impl Decoder {
    fn open(args: &ConsumeArgs, access: ClusterAccess) -> Result<Self, Error> {
        if !args.decode {
            return Ok(Self::default());
        }
        let registry = SharedRegistry::new(access, KnownSchemas::default());
        registry.catch_up()?;
        Ok(Self { registry: Some(registry.for_topic(&args.topic)), reported: BTreeSet::new() })
    }

    /// Returns what the key or the value of a record says; `None` if no schema can tell.
    fn decode(&mut self, record: &Record, is_key: bool) -> Option<Value> {
        let (registry, bytes) = (self.registry.as_ref()?, part_of(record, is_key)?);
        let headers = record.headers.iter().filter(|(name, _)| name == header_name(is_key));
        let header = headers.rev().find_map(|(_, value)| value.as_deref());
        let prefixed = with_prefix(header, bytes);
        let (schema, _) = identify(&prefixed)?;
        let why = match registry.decode(&prefixed) {
            Some(decoded) if header.is_none() && decoded.is_coincidence(bytes) => return None,
            Some(decoded) => match decoded.value {
                Ok(value) => return Some(value),
                Err(why) => why,
            },
            None => header.map(|_| failure!("it is not registered"))?,
        };
        if self.reported.insert(schema) {
            tracing::warn!("failed to decode some keys or values: {schema}: {why}");
        }
        None
    }

    fn json(&mut self, record: &Record, is_key: bool) -> Value {
        self.decode(record, is_key).unwrap_or_else(|| text_or_hex(part_of(record, is_key)))
    }

    fn text<'a>(&mut self, record: &'a Record, is_key: bool) -> Cow<'a, [u8]> {
        let decoded = self.decode(record, is_key).map(|value| Cow::Owned(value.to_string().into_bytes()));
        decoded.unwrap_or(Cow::Borrowed(part_of(record, is_key).unwrap_or_default()))
    }
}

fn part_of(record: &Record, is_key: bool) -> Option<&[u8]> {
    if is_key { record.key.as_deref() } else { record.value.as_deref() }
}

fn parse_start(text: &str) -> Result<Start, Error> {
    let wrong =
        || failure!("--offset {text}: expected beginning, end, a number, -N, or a time such as \"@2026-01-31 12:00\"");
    match text {
        "beginning" | "earliest" => return Ok(Start::Spec(OffsetSpec::Earliest)),
        "end" | "latest" => return Ok(Start::Spec(OffsetSpec::Latest)),
        _ => {}
    }
    if let Some(time) = text.strip_prefix('@') {
        return parse_time(time).filter(|ms| *ms >= 0).map(|ms| Start::Spec(OffsetSpec::At(ms))).ok_or_else(wrong);
    }
    let number: i64 = text.parse().map_err(|_| wrong())?;
    Ok(if number < 0 { Start::Last(number.saturating_neg()) } else { Start::Offset(number) })
}

/// Runs the command, which prints the records itself: the returned text is empty.
///
/// # Errors
/// Returns a message for the user if an argument is invalid, if the topic does not exist, if the broker cannot be
/// reached or returns an error, or if standard output cannot be written.
pub(crate) fn run(args: &ConsumeArgs) -> Result<String, Error> {
    let Settings { connection, start, isolation_level, commit_interval } = Settings::read(args)?;
    let access = ClusterAccess { servers: args.bootstrap_server.clone(), options: connection.clone() };
    let mut decoder = Decoder::open(args, access.clone())?;
    let mut leaders = Leaders::connect(&args.bootstrap_server, &connection)?;
    let topics = Topics::Named(vec![args.topic.clone()]);
    let partitions = leaders.partitions(&topics)?;
    let partitions = chosen(args, partitions)?;
    let stops_at_open = args.exit && isolation_level == IsolationLevel::ReadCommitted && args.share.is_none();
    let read = partitions.clone();
    let options = ReadOptions {
        isolation_level,
        // An offset that the user names must exist. Otherwise, reading goes on with the oldest record that is left.
        reset: if matches!(start, Start::Offset(_)) { None } else { Some(OffsetSpec::Earliest) },
        partition_bytes: PARTITION_BYTES,
    };
    let (mut source, stop) = match args.group.as_ref().or(args.share.as_ref()) {
        Some(group) => {
            let Start::Spec(otherwise) = start else {
                let flag = if args.share.is_some() { "--share" } else { "--group" };
                let offset = args.offset.as_deref().unwrap_or_default();
                return Err(failure!("--offset {offset}: with {flag}, expected beginning, end or @TIME"));
            };
            let mut groups = Groups::connect(&args.bootstrap_server, connection)?;
            let source = if args.dry_run {
                let mut reader = Reader::new(leaders, options).with_marks();
                reader.resume(partitions, offsets_of(&mut groups, group, args.share.is_some())?, otherwise)?;
                reader.follow(topics);
                Source::Partitions(Box::new(reader))
            } else if args.share.is_some() {
                let reader = ShareReader::new(groups, leaders, (group, &args.topic), otherwise)?;
                Source::Share(Box::new(reader), Box::new(|_| AcknowledgeType::Accept))
            } else {
                let (member, reader) =
                    (GroupMember::new(groups, group, SESSION_TIMEOUT_MS), Reader::new(leaders, options).with_marks());
                let options = GroupOptions { otherwise, commit_interval };
                Source::Group(Box::new(GroupReader::new(member, reader, topics, options)))
            };
            (source, Stop::on_signals_and_closed_output()?)
        }
        None => {
            let mut reader = Reader::new(leaders, options).with_marks();
            reader.assign(partitions, start);
            if args.partition.is_empty() {
                reader.follow(topics);
            }
            (Source::Partitions(Box::new(reader)), Stop::on_closed_output())
        }
    };
    let limits = Limits {
        records: args.max_messages,
        at_end: args.exit,
        outage: args.exit.then_some(OUTAGE),
        ..Limits::default()
    };
    let mut write = |out: &mut dyn Write, part: &Fetched, record: &Record| {
        write_record(out, args, &mut decoder, part.partition, record)
    };
    let mut count = 0;
    print_records(&mut source, limits, &stop, &mut write, &mut count)?;
    if stops_at_open && !stop.is_asked() && Some(count) != args.max_messages {
        note_open_transaction(&access, &read);
    }
    Ok(String::new())
}

/// Says if an open transaction has ended reading early, because the output would look complete.
fn note_open_transaction(access: &ClusterAccess, partitions: &[TopicPartition]) {
    let Ok(mut leaders) = Leaders::connect(&access.servers, &access.options) else { return };
    if partitions.first().is_none_or(|(topic, _)| leaders.refresh(Some(&[topic])).is_err()) {
        return;
    }
    // In this order, so that new records do not look like a transaction.
    let ends = leaders.offsets(partitions, OffsetSpec::Latest, false).known();
    let stable_ends = leaders.offsets(partitions, OffsetSpec::Latest, true).known();
    if let Some(((_, index), offset)) = stable_ends.iter().find(|(at, stable)| ends.get(*at) > Some(*stable)) {
        note(format_args!(
            "Partition {index} has an open transaction at offset {offset}, so later records are not printed. To see them, add \
             --isolation-level read_uncommitted."
        ));
    }
}

/// Returns the offsets at which a group would go on, without joining it.
fn offsets_of(groups: &mut Groups, group: &str, is_share: bool) -> Result<Offsets, Error> {
    if group.is_empty() {
        return Err("the group id is empty (INVALID_GROUP_ID)".into());
    }
    if !has_groups(groups)? {
        return Ok(Offsets::new());
    }
    match groups.find(group)? {
        Some(found) if (found.kind == SHARE) != is_share => Err(failure!(
            "group {} has the type {}: use {}",
            coreline_client::in_words::printable(group),
            found.kind,
            if is_share { "--group" } else { "--share" }
        )),
        _ => committed(groups, group),
    }
}

/// Returns the partitions that `--partition` names, or all.
fn chosen(args: &ConsumeArgs, all: Vec<TopicPartition>) -> Result<Vec<TopicPartition>, Error> {
    if args.partition.is_empty() {
        return Ok(all);
    }
    let one = |partition: &i32| {
        let found = all.iter().find(|(_, index)| index == partition).cloned();
        found.ok_or_else(|| failure!("partition {partition}: {} has partitions 0 to {}", args.topic, all.len() - 1))
    };
    args.partition.iter().map(one).collect()
}

fn write_record(
    out: &mut dyn Write,
    args: &ConsumeArgs,
    decoder: &mut Decoder,
    partition: i32,
    record: &Record,
) -> std::io::Result<()> {
    if args.json || args.format == OutputFormat::Json {
        let (key, value) = (decoder.json(record, true), decoder.json(record, false));
        return write_line(out, partition, record, (key, value));
    }
    if let Some(mark) = record.transaction {
        write!(out, "[{mark}]\t")?;
    }
    if args.headers {
        for (name, value) in &record.headers {
            let value = value.as_deref().unwrap_or_default();
            write!(out, "{name}={}\t", String::from_utf8_lossy(value))?;
        }
    }
    if args.format == OutputFormat::KeyValue {
        out.write_all(&decoder.text(record, true))?;
        out.write_all(b"\t")?;
    }
    out.write_all(&decoder.text(record, false))?;
    out.write_all(b"\n")
}

/// Reads a value of `isolation.level`.
pub(crate) fn isolation_level(text: &str) -> Result<IsolationLevel, Error> {
    let expected = "expected read_committed or read_uncommitted";
    IsolationLevel::from_str(text.trim(), true)
        .map_err(|_| failure!("Invalid value {text} for configuration isolation.level: {expected}"))
}

/// Reads a value of `auto.offset.reset`, as Java or librdkafka spell it.
pub(crate) fn offset_reset(text: &str) -> Result<OffsetSpec, Error> {
    match text.trim().split_once(':').unwrap_or((text.trim(), "")) {
        ("earliest" | "smallest" | "beginning", "") => Ok(OffsetSpec::Earliest),
        ("latest" | "largest" | "end", "") => Ok(OffsetSpec::Latest),
        ("by_duration", duration) => {
            let ago = parse_age(duration).map_err(|why| why.about(format_args!("auto.offset.reset: {duration}")))?;
            Ok(OffsetSpec::At((now_ms() - ago).max(0)))
        }
        _ => Err(failure!(
            "Invalid value {text} for configuration auto.offset.reset: expected earliest, latest or by_duration:PERIOD"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_offsets_are_parsed() {
        assert_eq!(parse_start("beginning"), Ok(Start::Spec(OffsetSpec::Earliest)));
        assert_eq!(parse_start("17"), Ok(Start::Offset(17)));
        assert_eq!(parse_start("-3"), Ok(Start::Last(3)));
        assert_eq!(parse_start("@1700000000000"), Ok(Start::Spec(OffsetSpec::At(1_700_000_000_000))));
        assert_eq!(parse_start("@2023-11-14 22:13:20"), parse_start("@1700000000000"));
        assert!(parse_start("@x").is_err() && parse_start("@-1").is_err());
        for wrong in ["soon", "@yesterday"] {
            let error = parse_start(wrong).expect_err("neither a number nor a time");
            let example = error.message().split('"').nth(1).expect("an example");
            assert!(error.message().contains(wrong) && parse_start(example).is_ok(), "{error}");
        }
    }
}
