//! Errors of the client.

use super::socket::is_distrust;
use coreline_formats::{Error, ErrorKind};
use kafka_protocol::messages::ApiKey;
use std::io;

/// The reason why a call failed. An error code inside a response is not an error of the client: the caller reads it.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The connection cannot be opened.
    #[error("cannot connect to {address}: {cause}; check the address, and that the broker is running")]
    Connect {
        /// The broker's address, as the caller gave it.
        address: String,
        /// The error of the operating system.
        cause: io::Error,
    },
    /// Client and broker do not trust each other.
    #[error("cannot connect to {address}: {why}")]
    Security {
        /// The broker's address.
        address: String,
        /// What one of them does not accept, and which setting to look at.
        why: String,
    },
    /// The connection broke, or the response did not come in time.
    #[error("no response from {address} to {api:?}: {cause}")]
    Io {
        /// The broker's address.
        address: String,
        /// The request's API.
        api: ApiKey,
        /// The error of the operating system.
        cause: io::Error,
    },
    /// Broker and client have no version of the API in common.
    #[error("{address} {}", supported(*api, *theirs, *ours))]
    Version {
        /// The broker's address.
        address: String,
        /// The request's API.
        api: ApiKey,
        /// Lowest and highest version that the broker supports; none if the broker does not know the API.
        theirs: Option<(i16, i16)>,
        /// Lowest and highest version that this client supports.
        ours: (i16, i16),
    },
    /// The request cannot be encoded in the chosen version.
    #[error("cannot encode the {api:?} request: {what}")]
    Encode {
        /// The request's API.
        api: ApiKey,
        /// The error of the encoder.
        what: String,
    },
    /// The response violates the protocol.
    #[error("cannot decode the {api:?} response from {address}: {what}")]
    Malformed {
        /// The broker's address.
        address: String,
        /// The request's API.
        api: ApiKey,
        /// A description of the violation.
        what: String,
    },
}

impl ClientError {
    /// True if the connection cannot be opened, broke, or did not answer in time: the same request may succeed later,
    /// on a new connection.
    pub fn is_disconnect(&self) -> bool {
        match self {
            Self::Connect { .. } => true,
            Self::Io { cause, .. } => !is_distrust(cause),
            _ => false,
        }
    }
}

impl From<ClientError> for Error {
    fn from(error: ClientError) -> Self {
        let kind = match &error {
            ClientError::Version { .. } => ErrorKind::Unsupported,
            _ if error.is_disconnect() => ErrorKind::Transient,
            _ => ErrorKind::Other,
        };
        Self::new(kind, error.to_string())
    }
}

/// Result of a call.
pub type ClientResult<T> = Result<T, ClientError>;

fn supported(api: ApiKey, theirs: Option<(i16, i16)>, ours: (i16, i16)) -> String {
    match theirs {
        Some((min, max)) => format!(
            "supports {api:?} in versions {min} to {max}, this client supports versions {} to {}",
            ours.0, ours.1
        ),
        // Most often, somebody has mixed up the two ports of a node.
        None => format!("does not support {api:?}; if this is a controller listener, connect to a broker listener"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_error_says_what_the_broker_supports() {
        let text = |theirs| {
            let (address, api) = ("b:1".to_owned(), ApiKey::Fetch);
            ClientError::Version { address, api, theirs, ours: (4, 17) }.to_string()
        };
        assert_eq!(text(Some((0, 3))), "b:1 supports Fetch in versions 0 to 3, this client supports versions 4 to 17");
        let expected = "b:1 does not support Fetch; if this is a controller listener, connect to a broker listener";
        assert_eq!(text(None), expected);
    }

    #[test]
    fn only_a_disconnect_is_transient() {
        let address = || "b:1".to_owned();
        let api = ApiKey::Fetch;
        for (error, kind) in [
            (ClientError::Connect { address: address(), cause: io::ErrorKind::TimedOut.into() }, ErrorKind::Transient),
            (ClientError::Version { address: address(), api, theirs: None, ours: (4, 17) }, ErrorKind::Unsupported),
            (ClientError::Security { address: address(), why: "wrong password".to_owned() }, ErrorKind::Other),
        ] {
            let expected = Error::new(kind, error.to_string());
            assert_eq!(Error::from(error), expected);
        }
    }
}
