//! Why the metadata cannot be opened.

use coreline_io::IoError;

/// Why the metadata cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum ControllerError {
    /// An error of the disk.
    #[error(transparent)]
    Io(#[from] IoError),
    /// The files are damaged.
    #[error("{0}")]
    Damaged(String),
    /// The data directory belongs to another node.
    #[error("{0}")]
    Foreign(String),
    /// The data directory belongs to another program, or does not fit the settings. The text says what to do.
    #[error("{0}")]
    NotOurs(String),
}

/// Adds to a problem what to do about it, if this version does not fit those of the other nodes.
pub(super) fn with_advice(problem: &str) -> String {
    let problem = problem.trim_end_matches('.');
    format!("{problem}. Run the same version of Coreline as the other nodes")
}
