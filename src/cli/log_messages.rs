//! Log messages go to standard error, as text or as JSON. Environment variables decide, because messages may come
//! before the configuration is read. Clients of a node can change its levels later, and read its newest messages.

mod levels;
mod recent_lines;

use coreline_broker::diagnostics::{LevelChange, Process, install_process};
use coreline_client::in_words::printable;
use coreline_config::BrokerConfig;
use coreline_formats::Error;
use levels::Levels;
use recent_lines::{RecentLines, Tee};
use std::ffi::OsStr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{fmt, io};
use tracing::field::{Field, Visit};
use tracing_subscriber::field::{RecordFields, VisitOutput};
use tracing_subscriber::fmt::format::{DefaultVisitor, FormatFields, Writer};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Registry, reload};

/// Filters messages, in the syntax of `tracing`: `info`, `coreline=debug`, …
const FILTER: &str = "CORELINE_LOG";
const FILTER_DEFAULT: &str = "info";
/// `text` or `json`.
const FORMAT: &str = "CORELINE_LOG_FORMAT";

static RECENT: RecentLines = RecentLines::new();

/// The log and the host of this process, for the node that it may run.
struct ThisProcess {
    levels: Mutex<Levels>,
    filter: reload::Handle<EnvFilter, Registry>,
}

impl ThisProcess {
    fn levels(&self) -> MutexGuard<'_, Levels> {
        self.levels.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Process for ThisProcess {
    fn log_levels(&self) -> Vec<(&'static str, &'static str)> {
        self.levels().effective()
    }

    fn set_log_levels(&self, changes: &[LevelChange]) -> Result<(), Error> {
        let mut levels = self.levels();
        let changed = levels.clone().with(changes);
        let filter = EnvFilter::try_new(changed.filter()).map_err(|error| error.to_string())?;
        self.filter.reload(filter).map_err(|error| error.to_string())?;
        *levels = changed;
        Ok(())
    }

    fn files(&self, config: &BrokerConfig) -> Vec<(String, String)> {
        let levels = self.log_levels().iter().map(|(logger, level)| format!("{logger}={level}\n")).collect();
        let log = [("log.txt".to_owned(), RECENT.text()), ("log-levels.properties".to_owned(), levels)];
        log.into_iter().chain(super::host_facts::files(config)).collect()
    }
}

/// Formats the message and the fields of an event as `tracing` does, but always as one printable line. They may quote what
/// a client has named, and `tracing` lets line ends through.
struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'w>, fields: R) -> fmt::Result {
        let mut visitor = DefaultVisitor::new(writer, true);
        fields.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            visitor.record_debug(field, &format_args!("{}", printable(&format!("{value:?}"))));
        });
        visitor.finish()
    }
}

/// Escapes the control characters that JSON allows. `tracing` writes each message with one call.
struct EscapedJson(Tee);

impl io::Write for EscapedJson {
    fn write(&mut self, message: &[u8]) -> io::Result<usize> {
        let escaped = super::terminal::without_controls(&String::from_utf8_lossy(message), false);
        self.0.write_all(escaped.as_bytes()).map(|()| message.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Sends log messages to standard error.
pub(super) fn to_stderr() {
    let (filter, wrong_filter) = filter(std::env::var_os(FILTER).as_deref());
    let (json, wrong_format) = is_json(std::env::var_os(FORMAT).as_deref());
    let levels = Mutex::new(Levels::new(filter.to_string()));
    let (filter, handle) = reload::Layer::new(filter);
    let filtered = tracing_subscriber::registry().with(filter);
    // By default, a message that cannot be written makes `tracing` report that on standard error, which would panic.
    let log = tracing_subscriber::fmt::layer().with_writer(|| Tee(&RECENT)).log_internal_errors(false);
    if json {
        let log = log.with_writer(|| EscapedJson(Tee(&RECENT)));
        filtered.with(log.json().flatten_event(true).with_current_span(false).with_span_list(false)).init();
    } else {
        filtered.with(log.fmt_fields(EscapedFields).with_ansi(super::terminal::has_colours(&std::io::stderr()))).init();
    }
    install_process(Box::leak(Box::new(ThisProcess { levels, filter: handle })));
    for problem in [wrong_filter, wrong_format].into_iter().flatten() {
        tracing::warn!("{problem}");
    }
}

/// Returns the filter that is set, or the default and what is wrong with the setting.
fn filter(set: Option<&OsStr>) -> (EnvFilter, Option<String>) {
    let default = || EnvFilter::new(FILTER_DEFAULT);
    let Some(set) = set else { return (default(), None) };
    match EnvFilter::try_new(set.to_string_lossy()) {
        Ok(filter) => (filter, None),
        Err(error) => {
            let expected =
                format!("expected a log level or per-module levels, such as info or coreline=debug: {error}");
            (default(), Some(format!("ignoring {FILTER}={set:?} and using {FILTER_DEFAULT}: {expected}")))
        }
    }
}

/// Returns whether messages are written as JSON, and what is wrong with the setting.
fn is_json(set: Option<&OsStr>) -> (bool, Option<String>) {
    match set.map(OsStr::to_string_lossy).as_deref() {
        None | Some("" | "text") => (false, None),
        Some("json") => (true, None),
        Some(other) => (false, Some(format!("ignoring {FORMAT}={other:?} and using text: expected text or json"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_one_printable_line() {
        let (file, name) = (tempfile::NamedTempFile::new().expect("a file"), "a\x1b[2J\nb");
        let log =
            tracing_subscriber::fmt().fmt_fields(EscapedFields).with_ansi(false).without_time().with_target(false);
        let log = log.with_writer(Mutex::new(file.reopen().expect("the file"))).finish();
        tracing::subscriber::with_default(log, || tracing::warn!(quoted = name, plain = %name, count = 1, "of {name}"));
        let expected = r#" WARN of a\u{1b}[2J\nb quoted="a\u{1b}[2J\nb" plain=a\u{1b}[2J\nb count=1"#;
        assert_eq!(std::fs::read_to_string(file.path()).expect("the log"), format!("{expected}\n"));
    }

    #[test]
    fn wrong_settings_are_named() {
        let (used, problem) = filter(Some(OsStr::new("coreline=loud")));
        assert_eq!(used.to_string(), FILTER_DEFAULT);
        assert!(problem.is_some_and(|problem| problem.contains("CORELINE_LOG=\"coreline=loud\"")));
        assert!(filter(Some(OsStr::new("coreline=debug"))).1.is_none() && filter(None).1.is_none());
        let table =
            [(None, false, true), (Some("text"), false, true), (Some("json"), true, true), (Some("xml"), false, false)];
        for (set, json, right) in table {
            let (found, problem) = is_json(set.map(OsStr::new));
            assert_eq!((found, problem.is_none()), (json, right), "{set:?}");
        }
    }
}
