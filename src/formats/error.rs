//! The error of everything that fails with a sentence for a user, from a parser or a broker's response up to `main`. Callers
//! decide by its kind and code. Its message is only for people: it may be another broker's, and may quote a client.

use crate::error_code::ErrorCode;
use std::fmt;

/// Why something has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    kind: ErrorKind,
    code: Option<i16>,
    message: String,
}

/// What a caller can do about an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// Another attempt may succeed soon: a broker restarts, or a partition or group has another leader or coordinator.
    Transient,
    /// A broker has responded with an error code, after which the request is not repeated.
    Refused,
    /// The broker does not have the API, or no version of it that will do, so the request was not sent.
    Unsupported,
    /// The command line is wrong.
    Usage,
    /// Any other reason.
    Other,
}

/// Returns an [`Error`] of the kind `Other`. It takes the arguments of `format!`.
#[macro_export]
macro_rules! failure {
    ($($arguments:tt)*) => {
        $crate::error::Error::formatted(format_args!($($arguments)*))
    };
}

impl Error {
    /// Creates an error without a code.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, code: None, message: message.into() }
    }

    /// Creates an error of the kind `Transient`.
    pub fn transient(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Transient, message)
    }

    /// Creates an error of the kind `Refused`, with the code of a response.
    pub fn refused(code: i16, message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Refused, message).with_code(code)
    }

    /// Creates an error of the kind `Usage`.
    pub fn usage(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Usage, message)
    }

    /// Does the work of [`failure!`], so that its thousand callers stay small.
    #[cold]
    pub fn formatted(message: fmt::Arguments<'_>) -> Self {
        Self::new(ErrorKind::Other, fmt::format(message))
    }

    /// Adds the code of the response that caused the error.
    #[must_use]
    pub const fn with_code(mut self, code: i16) -> Self {
        self.code = Some(code);
        self
    }

    /// Puts `what` and a colon before the message. The kind and the code stay.
    #[must_use]
    pub fn about(self, what: impl fmt::Display) -> Self {
        self.reworded(|why| format!("{what}: {why}"))
    }

    /// Replaces the message by one that is made from it. The kind and the code stay.
    #[must_use]
    pub fn reworded(self, reword: impl FnOnce(&str) -> String) -> Self {
        Self { message: reword(&self.message), ..self }
    }

    /// Returns the kind.
    pub const fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Returns true if another attempt may succeed soon.
    pub fn is_transient(&self) -> bool {
        self.kind == ErrorKind::Transient
    }

    /// Returns the code of the response that caused the error. It may be one that this release does not know.
    pub const fn code(&self) -> Option<i16> {
        self.code
    }

    /// Returns true if a response with this code caused the error.
    pub fn has_code(&self, code: ErrorCode) -> bool {
        self.code == Some(code.code())
    }

    /// Returns the message.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// Returns the message, for a response or a report that carries only text.
    pub fn into_message(self) -> String {
        self.message
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.message.fmt(f)
    }
}

impl std::error::Error for Error {}

impl From<String> for Error {
    fn from(message: String) -> Self {
        Self::new(ErrorKind::Other, message)
    }
}

impl From<&str> for Error {
    fn from(message: &str) -> Self {
        Self::new(ErrorKind::Other, message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn context_keeps_the_kind_and_the_code() {
        let error = Error::refused(ErrorCode::NotController.code(), "try another").about("orders");
        assert_eq!(error.to_string(), "orders: try another");
        assert_eq!(error.kind(), ErrorKind::Refused);
        assert!(error.has_code(ErrorCode::NotController) && !error.has_code(ErrorCode::NotCoordinator));
        assert!(Error::transient("restarting").about("broker 1").is_transient());
        assert_eq!(failure!("{} is missing", "a key"), Error::new(ErrorKind::Other, "a key is missing"));
    }
}
