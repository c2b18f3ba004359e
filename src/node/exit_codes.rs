//! How the process ends when it cannot go on: one documented exit code per reason (`src/docs/troubleshooting.md`).

pub use coreline_formats::log::salvage_command::salvage_command;
use coreline_shards::standard_error;
use coreline_store::{FatalReason, StoreError};

/// Why the process ended, by its exit code. 0 is a clean stop; a panic aborts (SIGABRT).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum ExitReason {
    /// A setting or a command-line option is wrong or unknown.
    Configuration = 2,
    /// The data directory is missing, full, not writable, or belongs to another node or program.
    DataDirectory = 10,
    /// Another process uses the data directory.
    Locked = 11,
    /// The address is in use or cannot be bound.
    Listen = 12,
    /// This host cannot run the broker: no more threads, or no io_uring although a setting asks for it.
    Host = 13,
    /// Data on the disk cannot be read: damaged metadata, or a newer format. Or the cluster needs another version.
    Damaged = 14,
    /// A shard failed while serving.
    Shard = 15,
    /// The cluster does not accept this broker any more: it was removed, or another process has its node id.
    Fenced = 16,
    /// A write or a flush of the journal failed. Records acknowledged before are durable; no more can become durable.
    JournalFailed = 20,
    /// A write or a flush of a segment failed.
    SegmentFailed = 21,
    /// A directory or a small file could not be made durable.
    DirectoryFailed = 22,
    /// A write or a flush of the metadata log failed.
    MetadataFailed = 23,
}

impl ExitReason {
    /// Returns the process's exit code.
    pub const fn code(self) -> u8 {
        self as u8
    }

    /// Returns the reason for a full disk if that has caused `error`: it is neither corrupt nor failing.
    pub(crate) fn unless_full(self, error: &StoreError) -> Self {
        if error.is_full() { Self::DataDirectory } else { self }
    }

    /// Returns the section of the manual that says what to do.
    pub const fn manual_section(self) -> &'static str {
        match self {
            Self::Host => "platforms.md#system-requirements",
            Self::JournalFailed | Self::SegmentFailed | Self::DirectoryFailed | Self::MetadataFailed => {
                "troubleshooting.md#the-disk-is-failing"
            }
            Self::Configuration
            | Self::DataDirectory
            | Self::Locked
            | Self::Listen
            | Self::Damaged
            | Self::Shard
            | Self::Fenced => "troubleshooting.md#exit-codes",
        }
    }
}

impl From<FatalReason> for ExitReason {
    fn from(reason: FatalReason) -> Self {
        match reason {
            FatalReason::JournalWrite | FatalReason::JournalSync => Self::JournalFailed,
            FatalReason::SegmentWrite | FatalReason::SegmentSync => Self::SegmentFailed,
            FatalReason::Directory => Self::DirectoryFailed,
        }
    }
}

/// Ends the node: the process in a server, the simulated node in a simulation. The function must not return.
pub type FatalHandler = std::sync::Arc<dyn Fn(ExitReason, &str) + Send + Sync>;

/// Logs the reason and ends the process at once: no destructor may write data whose durability is in doubt.
pub fn end_process(reason: ExitReason, message: &str) {
    let exit_code = reason.code();
    let manual = reason.manual_section();
    standard_error::finish_at_once(|| {
        tracing::error!(exit_code, manual, "stopping: {message}");
        standard_error::write(format!("coreline: {message} (exit code {exit_code}; manual: {manual})\n").as_bytes());
    });
    std::process::exit(i32::from(exit_code));
}
