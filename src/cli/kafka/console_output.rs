//! What `kafka-console-consumer` and `kafka-console-share-consumer` have in common: the group, and the printing of records.

use super::message_formatter::Formatter;
use super::{ToolResult, print};
use crate::client_config::{ClientConfig, read_settings};
use crate::record_printer::{Limits, Source, Stop, print_records};
use crate::terminal::note;
use coreline_client::fetched_records::{Fetched, Record};
use coreline_formats::{Error, failure};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How many records are printed, and how.
#[derive(Debug, clap::Args)]
pub(super) struct Output {
    /// Stop after this number of records; -1 means no limit.
    #[arg(long, allow_hyphen_values = true)]
    pub(super) max_messages: Option<i64>,
    /// Stop if no record arrives for this time; -1 means no timeout.
    #[arg(long, allow_hyphen_values = true)]
    timeout_ms: Option<i64>,
    /// Kafka's class name of the formatter: DefaultMessageFormatter, LoggingMessageFormatter, NoOpMessageFormatter to
    /// print nothing; for the internal topics, OffsetsMessageFormatter, GroupMetadataMessageFormatter or
    /// TransactionLogMessageFormatter.
    #[arg(long, value_name = "CLASS", default_value = "org.apache.kafka.tools.consumer.DefaultMessageFormatter")]
    formatter: String,
    /// Settings of the output, as name=value: print.timestamp, print.partition, print.offset, print.delivery,
    /// print.epoch, print.headers, print.key, print.value, key.separator, line.separator, headers.separator,
    /// null.literal, key.deserializer, value.deserializer, headers.deserializer. May be repeated.
    #[arg(long, visible_alias = "property", value_name = "NAME=VALUE")]
    formatter_property: Vec<String>,
    /// A properties file with settings of the output. --formatter-property takes precedence.
    #[arg(long, value_name = "FILE")]
    formatter_config: Option<PathBuf>,
    /// Kafka's class name of the deserializer for keys.
    #[arg(long, value_name = "CLASS")]
    key_deserializer: Option<String>,
    /// Kafka's class name of the deserializer for values.
    #[arg(long, value_name = "CLASS")]
    value_deserializer: Option<String>,
    /// Print shutdown_complete at the end, for Kafka's system tests.
    #[arg(long)]
    enable_systest_events: bool,
}

impl Output {
    pub(super) fn formatter(&self) -> Result<Formatter, Error> {
        let file = self.formatter_config.as_deref();
        let mut properties = read_settings(file, "--formatter-property", &self.formatter_property)?;
        let flags = [("key.deserializer", &self.key_deserializer), ("value.deserializer", &self.value_deserializer)];
        properties.extend(flags.into_iter().filter_map(|(name, class)| Some((name.to_owned(), class.clone()?))));
        Formatter::new(&self.formatter, &properties)
    }

    /// Opens a source, and prints its records until a limit is reached or a signal arrives. `on_invalid` decides whether to
    /// go on after a record that the formatter cannot process.
    pub(super) fn consume(
        &self,
        open: impl FnOnce() -> Result<Source, Error>,
        mut on_invalid: impl FnMut(&Fetched, &Record, io::Error) -> io::Result<()>,
    ) -> ToolResult {
        let (formatter, stop, mut count) = (self.formatter()?, Stop::on_signals_and_closed_output()?, 0);
        let limits = Limits {
            records: self.max_messages.and_then(|max| u64::try_from(max).ok()),
            idle: self.timeout_ms.and_then(|ms| u64::try_from(ms).ok()).map(Duration::from_millis),
            ..Limits::default()
        };
        let mut write = |out: &mut dyn Write, part: &Fetched, record: &Record| match formatter.write(out, part, record)
        {
            Err(error) if error.kind() == ErrorKind::InvalidData => on_invalid(part, record, error),
            done => done,
        };
        let done = open().and_then(|mut source| print_records(&mut source, limits, &stop, &mut write, &mut count));
        note(format_args!("Processed a total of {count} messages"));
        if self.enable_systest_events {
            print("shutdown_complete\n");
        }
        done
    }
}

/// Returns the group. The flag, a property and the file may all name it, but must agree.
pub(super) fn named_group(
    flag: Option<&String>,
    file: Option<&Path>,
    properties: &[String],
) -> Result<Option<String>, Error> {
    let of_file = ClientConfig::read(file, &[])?.take("group.id");
    let of_property = ClientConfig::read(None, properties)?.take("group.id");
    let mut given: Vec<String> = [flag.cloned(), of_file, of_property].into_iter().flatten().collect();
    given.sort();
    given.dedup();
    if given.len() > 1 {
        return Err(failure!(
            "The group ids provided in different places (directly using '--group', via '--command-property', or via \
             '--command-config') do not match. Detected group ids: '{}'",
            given.join("', '")
        ));
    }
    Ok(given.pop())
}
