//! `coreline produce`: sends each line of standard input to a topic.

use super::CommonArgs;
use super::dry_run::check_writable;
use super::json_records::parse_line;
use super::line_sender::{LINE_BYTES_MAX, Parsed, send_lines, split_once};
use super::text_input::{Lines, LoneCr};
use crate::client_config::Part;
use bytes::Bytes;
use clap::ValueEnum;
use coreline_client::in_words::{counted, not_hosted};
use coreline_client::record_sender::{BUFFER_BYTES, SendOptions, Sender};
use coreline_client::{Admin, now_ms};
use coreline_connection::{Client, Compression, NewRecord};
use coreline_formats::protocol::topic_name;
use coreline_formats::text::decode;
use coreline_formats::{Error, failure};
use serde_json::json;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);
/// A batch is sent when it has this size.
const BATCH_BYTES: usize = 256 << 10;
/// The longest time that a record waits for its batch to fill.
const LINGER: Duration = Duration::from_millis(50);
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// Enough for the election of a new leader.
const RETRIES: u32 = 100;

/// How to read a record from a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum InputFormat {
    /// The line is the value (or key and value, with --key-separator).
    Text,
    /// A JSON object, as `coreline consume --json` prints it: {"key": …, "value": …, "headers": {…}, "partition": N,
    /// "timestamp": MS}. A null value is a tombstone. {"hex": "…"} represents binary data. An offset is ignored.
    Json,
}

/// How to compress batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Codec {
    /// No compression.
    None,
    /// gzip.
    Gzip,
    /// Snappy.
    Snappy,
    /// LZ4.
    Lz4,
    /// Zstandard.
    Zstd,
}

impl From<Codec> for Compression {
    fn from(codec: Codec) -> Self {
        match codec {
            Codec::None => Self::None,
            Codec::Gzip => Self::Gzip,
            Codec::Snappy => Self::Snappy,
            Codec::Lz4 => Self::Lz4,
            Codec::Zstd => Self::Zstd,
        }
    }
}

/// Send each line of standard input to a topic.
///
/// If each line is just a value, a blank line is a record with an empty value. Otherwise, blank lines are skipped.
#[derive(Debug, clap::Args)]
pub(crate) struct ProduceArgs {
    /// The topic. The broker creates a missing topic if auto.create.topics.enable is set.
    pub topic: String,
    #[command(flatten)]
    common: CommonArgs,
    /// Send all records to this partition. By default, records are partitioned by key, as in Kafka's clients; records
    /// without a key are distributed round-robin.
    #[arg(long, short)]
    pub partition: Option<i32>,
    /// The text between key and value on each line.
    #[arg(long, short, value_name = "TEXT")]
    pub key_separator: Option<String>,
    /// A header to add to every record; may be repeated.
    #[arg(long, short = 'H', value_name = "NAME=VALUE")]
    pub header: Vec<String>,
    /// How to read each line.
    #[arg(long, value_enum, default_value = "text")]
    pub format: InputFormat,
    /// How to compress batches. By default as compression.type in --command-config says, or not at all.
    #[arg(long, short = 'z', value_enum)]
    pub compression: Option<Codec>,
    /// Acknowledgements to wait for. By default those of acks in --command-config, or all.
    #[arg(long, value_parser = ["0", "1", "all", "-1"], allow_hyphen_values = true)]
    pub acks: Option<String>,
    /// How long to retry while the broker does not respond, in seconds.
    #[arg(long, default_value_t = 120, value_name = "SECONDS")]
    pub timeout: u64,
    /// Check the input and look up the topic, but send nothing.
    #[arg(long)]
    pub dry_run: bool,
}

/// Runs the command. Returns its output.
///
/// # Errors
/// Returns a message for the user if an argument or a line of the input is invalid, or if the broker cannot be reached
/// or returns an error.
pub(crate) fn run(args: &ProduceArgs) -> Result<String, Error> {
    let headers = args.header.iter().map(|h| header(h)).collect::<Result<Vec<_>, _>>()?;
    if args.key_separator.as_deref() == Some("") {
        return Err("--key-separator: expected at least one character".into());
    }
    let options = options(args)?;
    if args.dry_run {
        return preview(args, Client::connect(&args.common.bootstrap_server, options.connection)?);
    }
    let mut sender = Sender::open(&args.common.bootstrap_server, options)?;
    let parse = |_, line: &[u8]| {
        let parsed = parse(args, line)?;
        Ok(parsed.map(|(partition, mut record)| {
            record.headers.splice(0..0, headers.iter().cloned());
            (partition, record)
        }))
    };
    send_lines(&mut sender, LINGER, LoneCr::EndsLineWithoutLf, parse, || {})?;
    // Plural even for 1 record: scripts written against released versions match this line.
    let text = format!("{} records sent to {}\n", sender.sent, args.topic);
    Ok(crate::json_or_text(args.common.json, json!({ "topic": args.topic, "records": sender.sent }), text))
}

/// Checks each line of the input, and counts the records.
fn preview(args: &ProduceArgs, mut client: Client) -> Result<String, Error> {
    let topic = &args.topic;
    let partitions = client.metadata(None)?.topics.get(topic).map(|found| found.leaders.len());
    topic_name::check(topic).map_err(|why| failure!("{topic}: {why}"))?;
    // A producer needs no permission to read the settings.
    let needs_keys = partitions.is_some()
        && Admin::new(&mut client).cleanup_policy(topic).is_ok_and(|policy| policy.contains("compact"));
    check_writable(client, topic)?;
    let mut lines = Lines::new(std::io::stdin().lock(), LINE_BYTES_MAX, LoneCr::EndsLineWithoutLf);
    let (mut number, mut records) = (0_u64, 0_u64);
    while let Some(line) = lines.next().map_err(|cause| failure!("standard input: {cause}"))? {
        number += 1;
        let failed = |why: Error| why.about(format_args!("line {number} of standard input"));
        let Some((index, record)) = parse(args, &line).map_err(failed)? else { continue };
        if needs_keys && record.key.is_none() {
            return Err(failed(failure!("{topic} is compacted, so each record needs a key")));
        }
        if let (Some(index), Some(count)) = (index.or(args.partition), partitions)
            && !usize::try_from(index).is_ok_and(|index| index < count)
        {
            return Err(failed(not_hosted("partition", format_args!("{topic}-{index}")).into()));
        }
        records += 1;
    }
    let missing = if partitions.is_none() { ", which the broker would have to create" } else { "" };
    let text = format!("would send {} to {topic}{missing}\n", counted(records, "record"));
    Ok(crate::json_or_text(args.common.json, json!({ "topic": topic, "records": records }), text))
}

/// A flag takes precedence over the client settings, and those over the flag's default.
fn options(args: &ProduceArgs) -> Result<SendOptions, Error> {
    let mut config = args.common.config.read()?;
    let (of_acks, of_codec) = (config.take("acks"), config.take("compression.type"));
    let acks = acks(args.acks.as_deref().or(of_acks.as_deref()).unwrap_or("all"))?;
    let options = SendOptions {
        topic: args.topic.clone(),
        partition: args.partition,
        compression: match args.compression {
            Some(flag) => flag.into(),
            None => codec(of_codec.as_deref().unwrap_or("none"))?,
        },
        acks,
        is_idempotent: config.take_idempotence(acks)?.unwrap_or(true),
        batch_bytes: BATCH_BYTES,
        buffer_bytes: BUFFER_BYTES,
        retries: RETRIES,
        retry_backoff: RETRY_BACKOFF,
        delivery_timeout: Duration::from_secs(args.timeout),
        skip_refused: false,
        connection: config.connection(TIMEOUT.into())?,
    };
    config.finish(Part::Producer).map(|()| options)
}

fn header(text: &str) -> Result<(String, Option<Bytes>), Error> {
    let (name, value) = text.split_once('=').ok_or_else(|| failure!("--header {text}: expected NAME=VALUE"))?;
    Ok((name.to_owned(), Some(value.to_owned().into())))
}

/// Makes a record of a line; `None` for a blank line where a record needs more than a value.
fn parse(args: &ProduceArgs, line: &[u8]) -> Result<Option<Parsed>, Error> {
    let is_blank = line.trim_ascii().is_empty();
    let (key, value) = match (args.format, &args.key_separator) {
        (InputFormat::Json, _) if is_blank => return Ok(None),
        (InputFormat::Json, _) => {
            let text = decode(line).map_err(|error| error.flaw.to_string())?;
            return parse_line(&text).map(Some);
        }
        (InputFormat::Text, None) => (None, line),
        (InputFormat::Text, Some(separator)) => match split_once(line, separator.as_bytes()) {
            Some((key, value)) => (Some(Bytes::copy_from_slice(key)), value),
            None if is_blank => return Ok(None),
            None => return Err(failure!("expected the key separator {separator:?}")),
        },
    };
    let value = Some(Bytes::copy_from_slice(value));
    Ok(Some((None, NewRecord { key, value, headers: Vec::new(), timestamp_ms: now_ms() })))
}

/// Returns the codec with this name in Kafka's settings.
pub(crate) fn codec(name: &str) -> Result<Compression, Error> {
    let unknown = |_| failure!("Unknown compression name: {name}; expected one of: none, gzip, snappy, lz4, zstd");
    Codec::from_str(name, false).map(Compression::from).map_err(unknown)
}

/// Returns the value of Produce requests for a value of Kafka's setting `acks`.
pub(crate) fn acks(text: &str) -> Result<i16, Error> {
    match text {
        "all" | "-1" => Ok(-1),
        "0" => Ok(0),
        "1" => Ok(1),
        other => Err(failure!("Invalid value {other} for configuration acks: String must be one of: all, -1, 0, 1")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        args: ProduceArgs,
    }

    fn parsed(flags: &str, line: &[u8]) -> Result<Option<Parsed>, Error> {
        let words = ["produce", "t"].into_iter().chain(flags.split_whitespace());
        parse(&Command::try_parse_from(words).expect("valid").args, line)
    }

    #[test]
    fn blank_lines_are_records_only_as_values() {
        let value = |flags: &str, line: &[u8]| parsed(flags, line).expect("valid").map(|(_, record)| record.value);
        assert_eq!(value("", b""), Some(Some(Bytes::new())));
        assert_eq!(value("-k :", b""), None);
        assert_eq!(value("-k :", b"  "), None);
        assert_eq!(value("-k :", b":"), Some(Some(Bytes::new())));
        assert_eq!(value("--format json", b" \t"), None);
        assert!(parsed("-k :", b"no key").expect_err("no separator").message().contains("\":\""));
    }

    #[test]
    fn client_settings_are_honoured_or_refused() {
        let with = |settings: &str, flags: &[&str]| {
            let file = tempfile::NamedTempFile::new().expect("a file");
            std::fs::write(file.path(), settings).expect("written");
            let words =
                [&["produce", "t", "--command-config", file.path().to_str().expect("text")][..], flags].concat();
            options(&Command::try_parse_from(words).expect("valid").args).map(|found| (found.acks, found.compression))
        };
        assert_eq!(with("group.id=g", &[]), Ok((-1, Compression::None)));
        assert_eq!(with("acks=1\ncompression.codec=lz4", &[]), Ok((1, Compression::Lz4)));
        assert_eq!(with("acks=1\ncompression.type=lz4", &["--acks", "0", "-z", "gzip"]), Ok((0, Compression::Gzip)));
        for refused in ["transactional.id=pay", "partitioner.ignore.keys=true", "enable.idempotence=true"] {
            assert!(with(refused, &["--acks", "1"]).is_err_and(|why| why.message().starts_with(refused)), "{refused}");
        }
    }

    #[test]
    fn only_json_must_be_text() {
        let line = b"{\"value\":\"\xe4\"}";
        assert_eq!(parsed("--format json", line), Err("the text is not valid UTF-8: save it as UTF-8".into()));
        let (_, record) = parsed("", line).expect("valid").expect("a record");
        assert_eq!(record.value.as_deref(), Some(&line[..]));
    }
}
