//! The log and the host of a node. Like the `tracing` subscriber, they exist once per process, so the binary installs
//! them globally. A simulation, which runs many nodes in one process, installs nothing.

use super::redact::without_url_credentials;
use bytes::Bytes;
use coreline_config::BrokerConfig;
use coreline_formats::{Error, failure};
use coreline_io::{Blocking, give_way};
use std::sync::OnceLock;

/// Kafka's names of the log levels.
pub const LOG_LEVELS: [&str; 7] = ["DEBUG", "ERROR", "FATAL", "INFO", "OFF", "TRACE", "WARN"];
/// The logger whose level applies where no other one does.
pub const ROOT_LOGGER: &str = "root";

/// A logger and its new level, one of [`LOG_LEVELS`]. `None` undoes earlier changes of that logger.
pub type LevelChange = (&'static str, Option<&'static str>);

/// What the binary knows about the process that runs a node.
pub trait Process: Send + Sync {
    /// Returns each logger with its effective level.
    fn log_levels(&self) -> Vec<(&'static str, &'static str)>;

    /// Changes the levels of loggers that [`Process::log_levels`] lists.
    ///
    /// # Errors
    /// The log cannot be reconfigured.
    fn set_log_levels(&self, changes: &[LevelChange]) -> Result<(), Error>;

    /// Returns the recent log lines and facts about the host, as names and texts of files. It runs on a helper thread.
    fn files(&self, config: &BrokerConfig) -> Vec<(String, String)>;
}

static PROCESS: OnceLock<&'static dyn Process> = OnceLock::new();

/// Installs the process. Only the first call has an effect.
pub fn install_process(process: &'static dyn Process) {
    PROCESS.get_or_init(|| process);
}

pub(crate) fn process() -> Option<&'static dyn Process> {
    PROCESS.get().copied()
}

/// Reads the files of the process. They have a thread of their own, started on first use, because a hung disk must not
/// occupy the helper threads that clients wait for.
pub(crate) async fn process_files(config: &BrokerConfig) -> Result<Vec<(String, Bytes)>, Error> {
    static THREAD: OnceLock<Blocking> = OnceLock::new();
    let process = process().ok_or("the program that embeds this node does not provide them")?;
    let thread = match THREAD.get() {
        Some(thread) => thread,
        None => {
            let started = Blocking::named("coreline-diag", 1).map_err(|cause| failure!("no thread: {cause}"))?;
            THREAD.get_or_init(|| started)
        }
    };
    let config = config.clone();
    let read = move || {
        give_way();
        let redacted = |(name, text): (String, String)| (name, Bytes::from(without_url_credentials(&text)));
        process.files(&config).into_iter().map(redacted).collect()
    };
    thread.run(read).await.map_err(|failed| failure!("{failed}"))
}
