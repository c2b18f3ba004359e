//! Why a backup cannot be taken or read.

use coreline_formats::Error;
use coreline_io::objects::ObjectError;

/// Why a backup cannot be taken or read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BackupError {
    /// A request to the object store failed. Its error tells a permanent refusal from an outage.
    #[error("object store: {0}")]
    Store(#[from] ObjectError),
    /// Any other cause, in words for the operator. Brokers send these to each other as text.
    #[error("{0}")]
    Other(String),
}

impl From<String> for BackupError {
    fn from(why: String) -> Self {
        Self::Other(why)
    }
}

impl From<Error> for BackupError {
    fn from(error: Error) -> Self {
        Self::Other(error.into_message())
    }
}

impl From<BackupError> for Error {
    fn from(error: BackupError) -> Self {
        error.to_string().into()
    }
}
