//! Bytes that are never shown.

use serde::{Deserialize, Serialize};
use std::fmt;
use subtle::ConstantTimeEq;

/// A password, a key, or anything else that no log, error, metric or answer may hold. How long a comparison takes does
/// not tell how much of two secrets is equal.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Secret(Vec<u8>);

impl Secret {
    /// Hides bytes.
    pub fn new(bytes: impl Into<Vec<u8>>) -> Self {
        Self(bytes.into())
    }

    /// Returns the bytes, for the few places that compute with them.
    pub fn expose(&self) -> &[u8] {
        &self.0
    }

    /// Returns true if other bytes are the same.
    pub fn is(&self, bytes: &[u8]) -> bool {
        self.0.ct_eq(bytes).into()
    }
}

impl PartialEq for Secret {
    fn eq(&self, other: &Self) -> bool {
        self.is(&other.0)
    }
}

impl Eq for Secret {}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_compared_and_not_shown() {
        let secret = Secret::new("hunter2");
        assert_eq!(secret, Secret::new(*b"hunter2"));
        assert!(secret.is(b"hunter2") && !secret.is(b"hunter") && !secret.is(b"hunter3") && !secret.is(b""));
        assert_eq!(format!("{:?} {:?}", secret, Some(&secret)), "(hidden) Some((hidden))");
    }
}
