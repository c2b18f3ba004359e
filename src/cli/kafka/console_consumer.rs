//! `kafka-console-consumer`: prints the records of topics, either as a member of a group or without one.

use super::ToolResult;
use super::console_output::{Output, named_group};
use super::consumer_config::ConsumerConfig;
use crate::client_config::ClientConfig;
use crate::record_printer::Source;
use clap::Parser;
use coreline_client::leaders::Leaders;
use coreline_client::record_reader::{IsolationLevel, Reader, Start};
use coreline_connection::OffsetSpec;
use coreline_formats::{Error, failure};
use std::path::PathBuf;

/// Print the records of a topic.
#[derive(Debug, Parser)]
#[command(name = "kafka-console-consumer", version)]
pub(super) struct Args {
    /// The brokers to connect to, separated by commas.
    #[arg(long, env = "CORELINE_BOOTSTRAP_SERVER", value_name = "HOST:PORT")]
    bootstrap_server: String,
    /// The topic. The broker creates a missing topic if auto.create.topics.enable is set.
    #[arg(long, required_unless_present = "include")]
    topic: Option<String>,
    /// Read all topics whose names match this regular expression, also those that are created later.
    #[arg(long, alias = "whitelist", value_name = "REGEX", conflicts_with_all = ["topic", "partition", "offset"])]
    include: Option<String>,
    /// Read only this partition.
    #[arg(long)]
    partition: Option<i32>,
    /// Where to start: earliest, latest, or an offset.
    #[arg(long, requires = "partition", conflicts_with = "from_beginning")]
    offset: Option<String>,
    /// Consume as a member of this consumer group: share the partitions with its other members, and start at the
    /// committed offsets.
    #[arg(long, conflicts_with_all = ["partition", "offset"])]
    group: Option<String>,
    /// Start with the earliest record instead of the latest. With --group, this applies to partitions without a
    /// committed offset.
    #[arg(long)]
    from_beginning: bool,
    /// The isolation level; by default read_uncommitted.
    #[arg(long, value_enum)]
    isolation_level: Option<IsolationLevel>,
    #[command(flatten)]
    output: Output,
    /// Skip records that the formatter or a deserializer cannot process, instead of stopping.
    #[arg(long)]
    skip_message_on_error: bool,
    /// Settings of the consumer, as name=value: auto.commit.interval.ms, auto.offset.reset, client.id,
    /// enable.auto.commit, group.id, isolation.level, max.partition.fetch.bytes, request.timeout.ms,
    /// session.timeout.ms. May be repeated.
    #[arg(long, visible_alias = "consumer-property", value_name = "NAME=VALUE")]
    command_property: Vec<String>,
    /// A properties file with settings of the consumer. --command-property takes precedence.
    #[arg(long, visible_alias = "consumer.config", env = "CORELINE_COMMAND_CONFIG", value_name = "FILE")]
    command_config: Option<PathBuf>,
}

pub(super) fn run(args: &Args) -> ToolResult {
    let group = group(args)?;
    let config = consumer_config(args)?;
    let start = start(args, config.otherwise)?;
    let open = || match &group {
        Some(group) => join(args, &config, group),
        None => read_partitions(args, &config, start),
    };
    args.output.consume(open, |_, _, error| {
        if !args.skip_message_on_error {
            return Err(error);
        }
        tracing::error!("Error processing message, skipping this message: {error}");
        Ok(())
    })
}

fn group(args: &Args) -> Result<Option<String>, Error> {
    let group = named_group(args.group.as_ref(), args.command_config.as_deref(), &args.command_property)?;
    if group.is_some() && args.partition.is_some() {
        return Err("Options group and partition cannot be specified together.".into());
    }
    Ok(group)
}

/// Returns the settings of the consumer. A flag takes precedence over a property, and a property over the flag's
/// default.
fn consumer_config(args: &Args) -> Result<ConsumerConfig, Error> {
    let config = ClientConfig::read(args.command_config.as_deref(), &args.command_property)?;
    let reset = config.get("auto.offset.reset").unwrap_or("earliest");
    if args.from_beginning && reset != "earliest" {
        return Err(failure!(
            "Can't simultaneously specify --from-beginning and 'auto.offset.reset={reset}', please remove one option"
        ));
    }
    let otherwise = if args.from_beginning { OffsetSpec::Earliest } else { OffsetSpec::Latest };
    let mut config = ConsumerConfig::new(config, "console-consumer", otherwise)?;
    config.isolation_level = args.isolation_level.unwrap_or(config.isolation_level);
    Ok(config)
}

fn start(args: &Args, otherwise: OffsetSpec) -> Result<Start, Error> {
    let Some(text) = &args.offset else { return Ok(Start::Spec(otherwise)) };
    match text.to_lowercase().as_str() {
        "earliest" => Ok(Start::Spec(OffsetSpec::Earliest)),
        "latest" => Ok(Start::Spec(OffsetSpec::Latest)),
        _ => text.parse().ok().filter(|offset| *offset >= 0).map(Start::Offset).ok_or_else(|| {
            failure!(
                "The provided offset value '{text}' is incorrect. Valid values are 'earliest', 'latest', or a \
                 non-negative long."
            )
        }),
    }
}

fn join(args: &Args, config: &ConsumerConfig, group: &str) -> Result<Source, Error> {
    let mut leaders = Leaders::connect(&args.bootstrap_server, &config.connection)?;
    let topics = config.topics(&mut leaders, args.topic.as_deref(), args.include.as_deref())?;
    config.join(&args.bootstrap_server, leaders, topics, group).map(|reader| Source::Group(Box::new(reader)))
}

/// Reads all partitions of the topics, or one partition, without a group.
fn read_partitions(args: &Args, config: &ConsumerConfig, start: Start) -> Result<Source, Error> {
    let mut leaders = Leaders::connect(&args.bootstrap_server, &config.connection)?;
    if let (Some(topic), Some(partition)) = (&args.topic, args.partition) {
        let count = leaders.wait_for(topic)?;
        if !(0..count).contains(&partition) {
            return Err(failure!("partition {partition}: {topic} has partitions 0 to {}", count - 1));
        }
        let mut reader = Reader::new(leaders, config.read_options());
        reader.assign(vec![(topic.clone(), partition)], start);
        return Ok(Source::Partitions(Box::new(reader)));
    }
    let topics = config.topics(&mut leaders, args.topic.as_deref(), args.include.as_deref())?;
    let partitions = match leaders.partitions(&topics) {
        Err(why) if why.is_transient() => {
            tracing::warn!("{why}; waiting for the topic");
            Vec::new()
        }
        found => found?,
    };
    let mut reader = Reader::new(leaders, config.read_options());
    reader.assign(partitions, start);
    reader.follow(topics);
    Ok(Source::Partitions(Box::new(reader)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn try_args(line: &str) -> Result<Args, clap::Error> {
        let line = format!("c --bootstrap-server b:1 {line}");
        Args::try_parse_from(line.split_whitespace())
    }

    fn args(line: &str) -> Args {
        try_args(&format!("--topic t {line}")).expect("valid")
    }

    #[test]
    fn flags_choose_the_start_offset() {
        let start = |line: &str| {
            let args = args(line);
            start(&args, consumer_config(&args)?.otherwise)
        };
        assert_eq!(start(""), Ok(Start::Spec(OffsetSpec::Latest)));
        assert_eq!(start("--from-beginning"), Ok(Start::Spec(OffsetSpec::Earliest)));
        assert_eq!(start("--consumer-property auto.offset.reset=earliest"), Ok(Start::Spec(OffsetSpec::Earliest)));
        assert_eq!(start("--partition 0 --offset Earliest"), Ok(Start::Spec(OffsetSpec::Earliest)));
        assert_eq!(start("--partition 0 --offset 12"), Ok(Start::Offset(12)));
        assert!(start("--partition 0 --offset soon").is_err());
        let error = start("--from-beginning --command-property auto.offset.reset=latest").expect_err("both");
        assert!(error.message().contains("'auto.offset.reset=latest'"), "{error}");
    }

    #[test]
    fn flags_take_precedence_over_properties() {
        let level = |line: &str| consumer_config(&args(line)).expect("valid").isolation_level;
        let property = "--command-property isolation.level=read_committed";
        assert_eq!(level(""), IsolationLevel::ReadUncommitted);
        assert_eq!(level(property), IsolationLevel::ReadCommitted);
        assert_eq!(level(&format!("{property} --isolation-level read_uncommitted")), IsolationLevel::ReadUncommitted);
        assert!(try_args("--topic t --isolation-level committed").is_err());
    }

    #[test]
    fn the_places_that_name_the_group_must_agree() {
        assert_eq!(group(&args("")), Ok(None));
        assert_eq!(group(&args("--group g --command-property group.id=g")), Ok(Some("g".to_owned())));
        let error = group(&args("--group g --command-property group.id=h")).expect_err("two groups");
        assert!(error.message().ends_with("Detected group ids: 'g', 'h'"), "{error}");
        assert!(group(&args("--partition 0 --command-property group.id=h")).is_err());
    }

    #[test]
    fn a_topic_or_a_pattern_is_needed() {
        assert!(try_args("").is_err() && try_args("--topic t --include t.*").is_err());
        assert!(try_args("--include t.*").is_ok() && try_args("--include t.* --partition 0").is_err());
        assert!(try_args("--include t.* --offset 5").is_err(), "an offset belongs to a partition");
        // Kafka's scripts write -1 for no limit.
        assert_eq!(args("--max-messages -1 --timeout-ms -1").output.max_messages, Some(-1));
    }

    #[test]
    fn flags_and_files_set_the_formatter() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), "print.key=true\nkey.separator=:\n").expect("written");
        let file = file.path().display();
        let set =
            args(&format!("--formatter-config {file} --property key.separator=,")).output.formatter().expect("valid");
        let shown = format!("{set:?}");
        assert!(shown.contains("key: true") && shown.contains("key_separator: \",\""), "{shown}");
        let error =
            args("--value-deserializer Avro --property value.deserializer=StringDeserializer").output.formatter();
        assert!(error.expect_err("the flag counts").message().contains("Avro"));
    }
}
