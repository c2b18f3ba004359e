//! The error of code that Kafka's tools share with our commands.

/// Why a command has failed. Some of Kafka's tools print these two kinds differently.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// A message that is printed as it is, for example about wrong flags.
    Plain(String),
    /// Anything else. It is printed after the tool's words for an error.
    Error(String),
}

impl<E: Into<String>> From<E> for Failure {
    fn from(why: E) -> Self {
        Self::Error(why.into())
    }
}
