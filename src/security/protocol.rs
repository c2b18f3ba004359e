//! Kafka's security protocols and SASL mechanisms, by their names.

use super::coded::coded;
use serde::{Deserialize, Serialize};

/// How clients of a listener connect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SecurityProtocol {
    /// Neither encrypted nor authenticated.
    #[default]
    Plaintext,
    /// TLS; a certificate may authenticate the client.
    Ssl,
    /// SASL without encryption.
    SaslPlaintext,
    /// SASL inside of TLS.
    SaslSsl,
}

impl SecurityProtocol {
    /// All protocols.
    pub const ALL: [Self; 4] = [Self::Plaintext, Self::Ssl, Self::SaslPlaintext, Self::SaslSsl];

    /// Returns Kafka's name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Ssl => "SSL",
            Self::SaslPlaintext => "SASL_PLAINTEXT",
            Self::SaslSsl => "SASL_SSL",
        }
    }

    /// Returns the protocol with this name, in capital or small letters.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|protocol| protocol.name().eq_ignore_ascii_case(name.trim()))
    }

    /// Returns true if connections are encrypted.
    pub const fn uses_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    /// Returns true if clients authenticate with SASL.
    pub(crate) const fn uses_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }
}

coded! {
    /// A hash function of SCRAM.
    ScramHash {
        /// SCRAM-SHA-256.
        Sha256 = 1, "SCRAM-SHA-256";
        /// SCRAM-SHA-512.
        Sha512 = 2, "SCRAM-SHA-512";
    }
}

/// A SASL mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    /// The client sends its password.
    Plain,
    /// The client proves that it knows its password, and the server that it knows the client's.
    Scram(ScramHash),
    /// The client sends an access token that an identity provider has issued.
    Oauthbearer,
    /// Kerberos proves who the client is, and who the server.
    Gssapi,
}

impl Mechanism {
    /// All mechanisms.
    pub const ALL: [Self; 5] =
        [Self::Plain, Self::Scram(ScramHash::Sha256), Self::Scram(ScramHash::Sha512), Self::Oauthbearer, Self::Gssapi];
    /// The mechanisms whose clients have a name and a password.
    pub(crate) const WITH_PASSWORDS: [Self; 3] = [Self::ALL[0], Self::ALL[1], Self::ALL[2]];

    /// Returns the registered name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(hash) => hash.name(),
            Self::Oauthbearer => "OAUTHBEARER",
            Self::Gssapi => "GSSAPI",
        }
    }

    /// Returns the mechanism with this name.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_lead_back() {
        for protocol in SecurityProtocol::ALL {
            assert_eq!(SecurityProtocol::parse(&protocol.name().to_lowercase()), Some(protocol));
        }
        for mechanism in Mechanism::ALL {
            assert_eq!(Mechanism::parse(mechanism.name()), Some(mechanism));
        }
        assert_eq!((SecurityProtocol::parse("TLS"), Mechanism::parse("scram-sha-256")), (None, None));
        assert!([0, 3].iter().all(|code| ScramHash::from_code(*code).is_none()));
        assert_eq!(ScramHash::from_code(ScramHash::Sha512.code()), Some(ScramHash::Sha512));
    }
}
