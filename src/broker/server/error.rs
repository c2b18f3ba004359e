//! Why a node does not start, or cannot go on, and what to do.

use crate::open_listeners::Refused;
use coreline_config::BrokerConfig;
use coreline_controller::ControllerError;
use coreline_formats::Error;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_io::{IoError, IoErrorKind};
use coreline_node::exit_codes::ExitReason;
use coreline_store::StoreError;

/// Why a node did not start or cannot go on. The process ends with the exit code of the reason.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct ServerError {
    /// The exit code.
    pub reason: ExitReason,
    /// What happened, and what to do.
    pub message: String,
}

impl From<Refused> for ServerError {
    fn from((reason, message): Refused) -> Self {
        Self { reason, message }
    }
}

impl ServerError {
    pub(super) fn new(reason: ExitReason, message: impl Into<String>) -> Self {
        Self { reason, message: message.into() }
    }

    /// Returns the error for settings with which the node must not run.
    pub(super) fn configuration(why: Error) -> Self {
        Self::new(ExitReason::Configuration, why.into_message())
    }
}

pub(super) fn controller_error(config: &BrokerConfig, error: &ControllerError) -> ServerError {
    match error {
        ControllerError::Foreign(what) => ServerError::new(
            ExitReason::DataDirectory,
            format!("{what}; start with that node.id, or choose another directory with --override log.dirs=DIR"),
        ),
        ControllerError::NotOurs(what) => ServerError::new(ExitReason::DataDirectory, what.as_str()),
        ControllerError::Io(error) => data_dir_error(config, error),
        ControllerError::Damaged(_) => ServerError::new(ExitReason::Damaged, error.to_string()),
    }
}

/// The controller has refused `what` a startup needs. It returns a storage error only for a full disk.
pub(super) fn command_error(what: &str, error: &CommandError) -> ServerError {
    let is_full = error.code == ErrorCode::KafkaStorageError;
    ServerError::new(if is_full { ExitReason::DataDirectory } else { ExitReason::Damaged }, format!("{what}: {error}"))
}

pub(super) fn store_error(error: &StoreError) -> ServerError {
    if error.is_full() {
        let message = format!("the disk is full: {error}. Nothing is lost: free some space, then restart");
        return ServerError::new(ExitReason::DataDirectory, message);
    }
    ServerError::new(ExitReason::Damaged, format!("the log cannot be opened: {error}"))
}

pub(super) fn data_dir_error(config: &BrokerConfig, error: &IoError) -> ServerError {
    let dir = config.data_dir.display();
    match error.kind {
        IoErrorKind::Locked => ServerError::new(
            ExitReason::Locked,
            format!(
                "data directory {dir} is in use by another process; stop it, or choose another directory with --override log.dirs=DIR"
            ),
        ),
        IoErrorKind::PermissionDenied => ServerError::new(
            ExitReason::DataDirectory,
            format!(
                "data directory {dir} is not writable by this user; change its owner, or choose another for a new node \
                 with --override log.dirs=DIR"
            ),
        ),
        IoErrorKind::StorageFull => ServerError::new(
            ExitReason::DataDirectory,
            format!("the disk of data directory {dir} is full: free some space, then restart ({error})"),
        ),
        _ => ServerError::new(ExitReason::DataDirectory, format!("data directory {dir}: {error}")),
    }
}
