//! `kafka-console-producer`: sends lines of standard input to a topic.

use super::{TIMEOUT, ToolResult, already_printed};
use crate::client_config::{ClientConfig, Part, read_settings};
use crate::line_sender::{send_lines, split_once};
use crate::produce::{acks, codec};
use crate::text_input::LoneCr;
use bytes::Bytes;
use clap::Parser;
use coreline_client::now_ms;
use coreline_client::record_sender::{BUFFER_BYTES, SendOptions, Sender};
use coreline_connection::{ConnectOptions, NewRecord};
use coreline_formats::{Error, failure};
use std::collections::BTreeMap;
use std::io::{IsTerminal, Write};
use std::path::PathBuf;
use std::time::Duration;

const BATCH_BYTES: usize = 16 << 10;
const RETRIES: u32 = 3;
const RETRY_BACKOFF_MS: u64 = 100;
const LINGER_MS: u64 = 1000;
/// The default of Kafka's `delivery.timeout.ms`.
const DELIVERY_TIMEOUT_MS: u64 = 120_000;
const READER_PROPERTIES: [&str; 8] = [
    "headers.delimiter",
    "headers.key.separator",
    "headers.separator",
    "ignore.error",
    "key.separator",
    "null.marker",
    "parse.headers",
    "parse.key",
];

/// Send each line of standard input to a topic.
#[derive(Debug, Parser)]
#[command(name = "kafka-console-producer", version)]
pub(super) struct Args {
    /// The brokers to connect to, separated by commas.
    #[arg(long, alias = "broker-list", env = "CORELINE_BOOTSTRAP_SERVER", value_name = "HOST:PORT")]
    bootstrap_server: String,
    /// The topic. The broker creates a missing topic if auto.create.topics.enable is set.
    #[arg(long)]
    topic: String,
    /// Send each line in a request of its own, and wait for the acknowledgement.
    #[arg(long)]
    sync: bool,
    /// Compression of batches: none, gzip, snappy, lz4 or zstd; gzip without a value.
    #[arg(long, num_args = 0..=1, default_missing_value = "gzip", value_name = "CODEC")]
    compression_codec: Option<String>,
    /// Size in bytes at which a batch is sent; 16384 by default.
    #[arg(long, visible_alias = "max-partition-memory-bytes", value_name = "BYTES")]
    batch_size: Option<usize>,
    /// The memory for buffering unacknowledged records; 33554432 by default. Reading blocks while the buffer is full.
    #[arg(long, value_name = "BYTES")]
    max_memory_bytes: Option<usize>,
    /// Number of retries after a retriable error; 3 by default.
    #[arg(long, value_name = "N")]
    message_send_max_retries: Option<u32>,
    /// Backoff before a batch is retried; 100 by default.
    #[arg(long, value_name = "MS")]
    retry_backoff_ms: Option<u64>,
    /// Acknowledgements to wait for: 0, 1 or all (-1); all by default.
    #[arg(long, allow_hyphen_values = true, value_name = "ACKS")]
    request_required_acks: Option<String>,
    /// Timeout of requests.
    #[arg(long, value_name = "MS")]
    request_timeout_ms: Option<u64>,
    /// The maximum time that a record waits for its batch to fill (linger.ms); 1000 by default.
    #[arg(long, value_name = "MS")]
    timeout: Option<u64>,
    /// Kafka's class name of the line reader: LineMessageReader.
    #[arg(long, value_name = "CLASS", default_value = "org.apache.kafka.tools.LineMessageReader")]
    line_reader: String,
    /// Settings of the input, as name=value: parse.key, key.separator, parse.headers, headers.delimiter, headers.separator,
    /// headers.key.separator, ignore.error, null.marker. May be repeated.
    #[arg(long, visible_alias = "property", value_name = "NAME=VALUE")]
    reader_property: Vec<String>,
    /// A properties file with settings of the input. --reader-property takes precedence.
    #[arg(long, value_name = "FILE")]
    reader_config: Option<PathBuf>,
    /// Settings of the producer, as name=value: acks, batch.size, buffer.memory, client.id, compression.type,
    /// delivery.timeout.ms, enable.idempotence, linger.ms, request.timeout.ms, retries, retry.backoff.ms. May be
    /// repeated.
    #[arg(long, visible_alias = "producer-property", value_name = "NAME=VALUE")]
    command_property: Vec<String>,
    /// A properties file with settings of the producer. --command-property takes precedence.
    #[arg(long, visible_alias = "producer.config", env = "CORELINE_COMMAND_CONFIG", value_name = "FILE")]
    command_config: Option<PathBuf>,
    #[command(flatten)]
    unused: UnusedArgs,
}

/// Flags that tune the Java client and have no meaning here.
#[derive(Debug, clap::Args)]
struct UnusedArgs {
    /// No effect: metadata is requested when it is needed.
    #[arg(long, value_name = "MS", hide = true)]
    metadata_expiry_ms: Option<u64>,
    /// No effect: reading waits until there is memory.
    #[arg(long, value_name = "MS", hide = true)]
    max_block_ms: Option<u64>,
    /// No effect: the kernel chooses the size.
    #[arg(long, value_name = "BYTES", hide = true)]
    socket_buffer_size: Option<u64>,
}

impl UnusedArgs {
    fn warn(&self) {
        let flags = [
            ("--metadata-expiry-ms", self.metadata_expiry_ms),
            ("--max-block-ms", self.max_block_ms),
            ("--socket-buffer-size", self.socket_buffer_size),
        ];
        for (flag, _) in flags.iter().filter(|(_, value)| value.is_some()) {
            tracing::warn!("{flag} has no effect here");
        }
    }
}

pub(super) fn run(args: &Args) -> ToolResult {
    if args.line_reader.rsplit('.').next() != Some("LineMessageReader") {
        return Err(failure!("line reader {} is not supported: expected LineMessageReader", args.line_reader));
    }
    let settings = read_settings(args.reader_config.as_deref(), "--reader-property", &args.reader_property)?;
    let lines = LineReader::new(&settings)?;
    let (options, linger) = options(args)?;
    args.unused.warn();
    let mut sender = Sender::open(&args.bootstrap_server, options)?;
    let is_terminal = std::io::stdin().is_terminal();
    let prompt = || {
        if is_terminal {
            let mut out = std::io::stdout();
            let _ = out.write_all(b">").and_then(|()| out.flush());
        }
    };
    let parse = |number, line: &[u8]| Ok(Some((None, lines.record(number, line)?)));
    send_lines(&mut sender, linger, LoneCr::EndsLine, parse, prompt)?;
    // Each refused record has its own message.
    if sender.refused > 0 { Err(already_printed()) } else { Ok(()) }
}

/// Returns the settings of the sender, and how long a record waits for its batch to fill. As in Kafka's tool, a flag
/// takes precedence over a property, and a property over the flag's default.
fn options(args: &Args) -> Result<(SendOptions, Duration), Error> {
    let mut config = ClientConfig::read(args.command_config.as_deref(), &args.command_property)?;
    let client_id = "console-producer".to_owned();
    let mut connection = config.connection(ConnectOptions { client_id, ..TIMEOUT.into() })?;
    if let Some(ms) = args.request_timeout_ms {
        connection.response_timeout = Duration::from_millis(ms.max(1));
    }
    let (of_acks, of_codec) = (config.take("acks"), config.take("compression.type"));
    let (batch, retries) = (config.take_number("batch.size")?, config.take_number("retries")?);
    let buffer = config.take_number("buffer.memory")?;
    let (backoff, linger) = (config.take_number("retry.backoff.ms")?, config.take_number("linger.ms")?);
    let delivery_ms = config.take_number("delivery.timeout.ms")?.unwrap_or(DELIVERY_TIMEOUT_MS);
    let acks = acks(args.request_required_acks.as_ref().or(of_acks.as_ref()).map_or("-1", String::as_str))?;
    let codec = codec(args.compression_codec.as_ref().or(of_codec.as_ref()).map_or("none", String::as_str))?;
    let retries = args.message_send_max_retries.or(retries).unwrap_or(RETRIES);
    let backoff_ms = args.retry_backoff_ms.or(backoff).unwrap_or(RETRY_BACKOFF_MS);
    let options = SendOptions {
        topic: args.topic.clone(),
        partition: None,
        compression: codec,
        acks,
        // As in Kafka's producer, which needs retries to be idempotent.
        is_idempotent: config.take_idempotence(acks)?.unwrap_or(retries > 0),
        batch_bytes: args.batch_size.or(batch).unwrap_or(BATCH_BYTES),
        buffer_bytes: args.max_memory_bytes.or(buffer).unwrap_or(BUFFER_BYTES),
        retries,
        retry_backoff: Duration::from_millis(backoff_ms),
        delivery_timeout: Duration::from_millis(delivery_ms),
        skip_refused: true,
        connection,
    };
    config.finish(Part::Producer)?;
    let linger = Duration::from_millis(args.timeout.or(linger).unwrap_or(LINGER_MS));
    Ok((options, if args.sync { Duration::ZERO } else { linger }))
}

/// Kafka's line reader: `[headers<TAB>][key<TAB>]value`.
#[derive(Debug)]
struct LineReader {
    parse_key: bool,
    parse_headers: bool,
    ignore_error: bool,
    key_separator: String,
    headers_delimiter: String,
    headers_separator: String,
    headers_key_separator: String,
    null_marker: Option<String>,
}

impl LineReader {
    fn new(given: &BTreeMap<String, String>) -> Result<Self, Error> {
        if let Some(name) = given.keys().find(|name| !READER_PROPERTIES.contains(&name.as_str())) {
            let known = READER_PROPERTIES.join(", ");
            return Err(failure!("--reader-property: {name} is not supported; expected one of: {known}"));
        }
        let flag = |name: &str| given.get(name).is_some_and(|v| v.trim().eq_ignore_ascii_case("true"));
        let text = |name: &str, default: &str| given.get(name).map_or(default, String::as_str).to_owned();
        let lines = Self {
            parse_key: flag("parse.key"),
            parse_headers: flag("parse.headers"),
            ignore_error: flag("ignore.error"),
            key_separator: text("key.separator", "\t"),
            headers_delimiter: text("headers.delimiter", "\t"),
            headers_separator: text("headers.separator", ","),
            headers_key_separator: text("headers.key.separator", ":"),
            null_marker: given.get("null.marker").cloned(),
        };
        let is_null = |text: &String| lines.null_marker.as_ref() == Some(text);
        let pairs = [
            ("headers.delimiter", "headers.separator", lines.headers_delimiter == lines.headers_separator),
            ("headers.delimiter", "headers.key.separator", lines.headers_delimiter == lines.headers_key_separator),
            ("headers.separator", "headers.key.separator", lines.headers_separator == lines.headers_key_separator),
            ("null.marker", "key.separator", is_null(&lines.key_separator)),
            ("null.marker", "headers.separator", is_null(&lines.headers_separator)),
            ("null.marker", "headers.delimiter", is_null(&lines.headers_delimiter)),
            ("null.marker", "headers.key.separator", is_null(&lines.headers_key_separator)),
        ];
        match pairs.iter().find(|(_, _, same)| *same) {
            Some((a, b, _)) => Err(failure!("{a} and {b} may not be equal")),
            None => Ok(lines),
        }
    }

    fn bytes(&self, part: &[u8]) -> Option<Bytes> {
        let null = self.null_marker.as_ref().is_some_and(|marker| marker.as_bytes() == part);
        (!null).then(|| Bytes::copy_from_slice(part))
    }

    /// Splits at the first `separator`. Without a separator, returns an error; or all bytes as the rest if
    /// `ignore.error` is set.
    fn part<'a>(
        &self,
        rest: &'a [u8],
        separator: &str,
        missing: impl Fn() -> Error,
    ) -> Result<(Option<&'a [u8]>, &'a [u8]), Error> {
        match split_once(rest, separator.as_bytes()) {
            Some((part, rest)) => Ok((Some(part), rest)),
            None if self.ignore_error => Ok((None, rest)),
            None => Err(missing()),
        }
    }

    fn record(&self, number: u64, line: &[u8]) -> Result<NewRecord, Error> {
        let shown = || String::from_utf8_lossy(line).into_owned();
        let (mut headers, mut key, mut rest) = (Vec::new(), None, line);
        if self.parse_headers {
            let missing = || failure!("No headers delimiter found on line number {number}: '{}'", shown());
            let part;
            (part, rest) = self.part(rest, &self.headers_delimiter, missing)?;
            let part = part.and_then(|part| self.bytes(part));
            headers = self.headers(number, &part.unwrap_or_default())?;
        }
        if self.parse_key {
            let missing = || failure!("No key separator found on line number {number}: '{}'", shown());
            let part;
            (part, rest) = self.part(rest, &self.key_separator, missing)?;
            key = part.and_then(|part| self.bytes(part));
        }
        Ok(NewRecord { key, value: self.bytes(rest), headers, timestamp_ms: now_ms() })
    }

    fn headers(&self, number: u64, text: &[u8]) -> Result<Vec<(String, Option<Bytes>)>, Error> {
        let text = String::from_utf8_lossy(text);
        let mut found = Vec::new();
        for pair in text.split(self.headers_separator.as_str()).filter(|pair| !pair.is_empty()) {
            match pair.split_once(self.headers_key_separator.as_str()) {
                Some((name, _)) if self.null_marker.as_deref() == Some(name) => {
                    return Err(failure!(
                        "Header keys should not be equal to the null marker '{name}' as they can't be null"
                    ));
                }
                Some((name, value)) => found.push((name.to_owned(), self.bytes(value.as_bytes()))),
                None if self.ignore_error => found.push((pair.to_owned(), None)),
                None => return Err(failure!("No header key separator found in pair '{pair}' on line number {number}")),
            }
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_connection::Compression;

    fn reader(settings: &[&str]) -> LineReader {
        new_reader(settings).expect("valid")
    }

    fn new_reader(settings: &[&str]) -> Result<LineReader, Error> {
        let pairs = settings.iter().map(|setting| setting.split_once('=').expect("name=value"));
        LineReader::new(&pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    #[test]
    fn lines_are_split_into_headers_key_and_value() {
        let lines = reader(&["parse.key=true", "parse.headers=true", "null.marker=NULL"]);
        let record = lines.record(1, b"a:1,b:NULL\tk\tNULL").expect("valid");
        assert_eq!(record.headers, [("a".to_owned(), Some("1".into())), ("b".to_owned(), None)]);
        assert_eq!((record.key.as_deref(), record.value), (Some(&b"k"[..]), None));
        let error = lines.record(7, b"a:1").expect_err("no delimiter");
        assert_eq!(error.message(), "No headers delimiter found on line number 7: 'a:1'");
    }

    #[test]
    fn a_line_without_a_key_is_an_error_unless_ignored() {
        let error = reader(&["parse.key=true"]).record(1, b"nokey").expect_err("no separator");
        assert_eq!(error.message(), "No key separator found on line number 1: 'nokey'");
        let record = reader(&["parse.key=true", "ignore.error=true"]).record(1, b"nokey").expect("ignored");
        assert_eq!((record.key, record.value.as_deref()), (None, Some(&b"nokey"[..])));
    }

    #[test]
    fn separators_may_be_commas_and_must_differ() {
        let record = reader(&["parse.key=true", "key.separator=,"]).record(1, b"k,v").expect("valid");
        assert_eq!(record.key.as_deref(), Some(&b"k"[..]));
        assert!(new_reader(&["headers.separator=:"]).is_err());
        let error = new_reader(&["key.separator=|", "null.marker=|"]).expect_err("the same");
        assert_eq!(error.message(), "null.marker and key.separator may not be equal");
        assert!(new_reader(&["parse.keys=true"]).expect_err("unknown").message().contains("parse.keys"));
    }

    fn found(line: &str) -> (SendOptions, Duration) {
        let line = format!("p --bootstrap-server b:1 --topic t {line}");
        options(&Args::try_parse_from(line.split_whitespace()).expect("valid")).expect("valid")
    }

    #[test]
    fn flags_take_precedence_over_properties_and_these_over_defaults() {
        let (options, linger) = found("");
        assert_eq!((options.acks, options.retries, options.batch_bytes), (-1, 3, 16384));
        assert_eq!((linger.as_millis(), options.is_idempotent), (1000, true));
        let properties = "--command-property acks=1,compression.type=lz4 --producer-property linger.ms=5";
        let (options, linger) = found(properties);
        assert_eq!((options.acks, options.compression, linger.as_millis()), (1, Compression::Lz4, 5));
        assert_eq!(found("--command-property buffer.memory=8").0.buffer_bytes, 8);
        let flags = "--request-required-acks 0 --compression-codec --timeout 7 --max-partition-memory-bytes 9 \
                     --max-memory-bytes 10";
        let (options, linger) = found(&format!("{properties} {flags}"));
        assert_eq!((options.acks, options.compression, options.batch_bytes), (0, Compression::Gzip, 9));
        assert_eq!(options.buffer_bytes, 10);
        assert_eq!(linger.as_millis(), 7);
        assert_eq!(found(&format!("{flags} --sync")).1, Duration::ZERO, "no record waits for others");
        assert!(!found("--message-send-max-retries 0").0.is_idempotent);
    }
}
