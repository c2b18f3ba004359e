//! Describes TLS errors in sentences: whose certificate is wrong, what is wrong with it, and which setting to check.

use rustls::{AlertDescription, CertificateError, Error, PeerIncompatible};
use std::{fmt, io};

/// The TLS error of an established connection. Unlike the library's, it prints as a sentence.
#[derive(Debug, thiserror::Error)]
#[error("{}", between_peers(.0, "the peer"))]
pub struct ConnectionError(pub Error);

/// Describes an error for the side that has connected: a node, or a command.
pub fn in_words(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(error) => format!("the server's certificate {}", certificate_problem(error)),
        Error::AlertReceived(AlertDescription::CertificateRequired | AlertDescription::NoCertificate) => {
            "the server asks for a certificate: see ssl.keystore.location".to_owned()
        }
        Error::AlertReceived(alert) if is_about_certificate(*alert) => format!(
            "the server does not accept the certificate in ssl.keystore.location (TLS alert: {}): it may have expired, \
             or its CA may be missing from the server's ssl.truststore.location; the server's log has the reason",
            spelled(alert)
        ),
        Error::InvalidMessage(_) | Error::InappropriateMessage { .. } => {
            "the server's response is not valid TLS: see security.protocol".to_owned()
        }
        other => between_peers(other, "the server"),
    }
}

/// Describes why the handshake of a client has failed, for the log of the listener.
pub fn of_client(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(error) => {
            format!("the client's certificate is not accepted: it {}", certificate_problem(error))
        }
        Error::NoCertificatesPresented => "the client has no certificate, and ssl.client.auth is required".to_owned(),
        Error::AlertReceived(alert) if is_about_certificate(*alert) => format!(
            "the client has refused this node's certificate (TLS alert: {}): check that the client trusts its CA, and \
             connects by a host name that the certificate has",
            spelled(alert)
        ),
        other => between_peers(other, "the client"),
    }
}

/// Returns the TLS error that has caused an I/O error; `None` if there is none.
pub fn cause(error: &io::Error) -> Option<&Error> {
    let inner = error.get_ref()?;
    inner.downcast_ref().or_else(|| inner.downcast_ref().map(|ConnectionError(error)| error))
}

/// Describes the TLS error that has caused an I/O error, as [`in_words`] does; `None` if there is none.
pub fn cause_in_words(error: &io::Error) -> Option<String> {
    cause(error).map(in_words)
}

/// Returns true if the peer sends this alert because a certificate is missing or not acceptable.
pub const fn is_about_certificate(alert: AlertDescription) -> bool {
    matches!(
        alert,
        AlertDescription::CertificateRequired
            | AlertDescription::UnknownCA
            | AlertDescription::BadCertificate
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::CertificateRevoked
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown
            | AlertDescription::AccessDenied
    )
}

/// Describes the errors that mean the same to both sides.
fn between_peers(error: &Error, peer: &str) -> String {
    let settings = "see ssl.enabled.protocols and ssl.cipher.suites";
    match error {
        Error::InvalidCertificate(error) => format!("the certificate of {peer} {}", certificate_problem(error)),
        Error::NoCertificatesPresented => format!("{peer} has no certificate"),
        Error::PeerIncompatible(PeerIncompatible::NoSignatureSchemesInCommon) => {
            format!("{peer} supports no signature algorithm for the key in ssl.keystore.location")
        }
        Error::PeerIncompatible(why) => {
            format!("client and server have no TLS version or cipher suite in common ({}): {settings}", spelled(why))
        }
        Error::AlertReceived(
            alert @ (AlertDescription::ProtocolVersion
            | AlertDescription::HandshakeFailure
            | AlertDescription::InsufficientSecurity),
        ) => format!(
            "{peer} has refused the handshake (TLS alert: {}), usually because client and server have no TLS version \
             or cipher suite in common: {settings}",
            spelled(alert)
        ),
        Error::AlertReceived(alert) => format!("{peer} has ended the connection (TLS alert: {})", spelled(alert)),
        Error::InvalidMessage(why) => format!("{peer} has sent a malformed TLS message ({})", spelled(why)),
        Error::PeerMisbehaved(why) => format!("{peer} has violated the TLS protocol ({})", spelled(why)),
        Error::InappropriateMessage { .. } | Error::InappropriateHandshakeMessage { .. } => {
            format!("{peer} has sent a TLS message out of order")
        }
        Error::PeerSentOversizedRecord => format!("{peer} has sent a TLS record that is too large"),
        Error::DecryptError => format!("cannot decrypt a record from {peer}: it was corrupted in transit"),
        Error::EncryptError => {
            "the connection has reached the record limit of its TLS 1.2 key and must be reopened; TLS 1.3 has no limit"
                .to_owned()
        }
        Error::General(why) => why.clone(),
        other => format!("the TLS connection has failed ({})", spelled(other)),
    }
}

/// Completes the sentence "the certificate …".
pub(super) fn certificate_problem(error: &CertificateError) -> String {
    let problem = match error {
        CertificateError::UnknownIssuer => {
            "was issued by a CA that is not trusted: add the CA to ssl.truststore.location, and intermediate CAs to the \
             owner's key store"
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "has expired: renew it in its owner's ssl.keystore.location, or correct the clock of this machine"
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "is not valid yet: check the clocks of this machine and of the CA"
        }
        CertificateError::NotValidForName => "is for another host: see ssl.endpoint.identification.algorithm",
        CertificateError::NotValidForNameContext { expected, presented } => {
            let names: Vec<&str> = presented.iter().map(|name| plain(name)).collect();
            let names = if names.is_empty() { "no host".to_owned() } else { names.join(", ") };
            return format!(
                "is for {names}, and not for {}: connect by a name that it has, add a subject alternative name, or \
                 see ssl.endpoint.identification.algorithm",
                expected.to_str()
            );
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "does not allow this use: its extended key usage needs serverAuth for a server, clientAuth for a client, \
             and both for a node of a cluster"
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "uses an unsupported key or signature algorithm: reissue it with RSA and SHA-256, SHA-384 or SHA-512, with \
             ECDSA on P-256 or P-384 and SHA-256 or SHA-384, or with Ed25519"
        }
        CertificateError::BadSignature => "does not match the handshake's signature, or has an RSA key below 2048 bits",
        CertificateError::BadEncoding => "is not valid X.509: reissue it",
        CertificateError::Other(other) => return other.0.downcast_ref().map_or("is invalid".to_owned(), chain_problem),
        other => return format!("is invalid ({})", spelled(other)),
    };
    problem.to_owned()
}

/// As [`certificate_problem`], for the errors that rustls has no name for.
fn chain_problem(error: &webpki::Error) -> String {
    let problem = match error {
        webpki::Error::UnsupportedCertVersion => {
            "has an untrusted issuer that is not X.509 version 3: add that CA to ssl.truststore.location, or reissue it"
        }
        webpki::Error::EndEntityUsedAsCa => "was issued by a certificate that is not a CA: the issuer needs CA:TRUE",
        webpki::Error::PathLenConstraintViolated => "has more intermediate CAs than the path length of a CA allows",
        webpki::Error::NameConstraintViolation => "has a name that the name constraints of its CA do not allow",
        webpki::Error::UnsupportedCriticalExtension => {
            "has an unsupported critical extension: reissue it without marking that extension as critical"
        }
        other => return format!("is invalid ({})", spelled(other)),
    };
    problem.to_owned()
}

/// Spells out the name of a library's error, for those that are too many and too rare for a sentence each: `UnknownCA`
/// becomes "unknown ca", which is also OpenSSL's name for that alert.
fn spelled(error: &impl fmt::Debug) -> String {
    let (mut words, mut last) = (String::new(), 'A');
    for c in format!("{error:?}").chars().take_while(char::is_ascii_alphanumeric) {
        if c.is_ascii_uppercase() && !last.is_ascii_uppercase() {
            words.push(' ');
        }
        words.push(c.to_ascii_lowercase());
        last = c;
    }
    words
}

/// Returns the host in a name such as `DnsName("kafka-1")`, as rustls writes it.
fn plain(name: &str) -> &str {
    let inner = name.split_once('(').map_or(name, |(_, inner)| inner.trim_end_matches(')'));
    inner.trim_matches('"')
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::pki_types::ServerName;
    use rustls::{InvalidMessage, OtherError, PeerMisbehaved};
    use std::sync::Arc;

    #[test]
    fn each_error_names_a_setting() {
        let for_others = CertificateError::NotValidForNameContext {
            expected: ServerName::try_from("kafka-1").expect("a name"),
            presented: vec!["DnsName(\"a\")".to_owned(), "IpAddress(10.0.0.1)".to_owned()],
        };
        let table = [
            (Error::InvalidCertificate(CertificateError::UnknownIssuer), "ssl.truststore.location"),
            (Error::InvalidCertificate(CertificateError::Expired), "ssl.keystore.location"),
            (Error::InvalidCertificate(for_others), "is for a, 10.0.0.1, and not for kafka-1: "),
            (Error::AlertReceived(AlertDescription::CertificateRequired), "asks for a certificate: see ssl.keystore"),
            (Error::AlertReceived(AlertDescription::UnknownCA), "does not accept the certificate in ssl.keystore"),
            (Error::AlertReceived(AlertDescription::ProtocolVersion), "ssl.enabled.protocols"),
            (Error::PeerIncompatible(PeerIncompatible::NoCipherSuitesInCommon), "ssl.cipher.suites"),
            (Error::InvalidMessage(InvalidMessage::InvalidContentType), "security.protocol"),
        ];
        for (error, expected) in table {
            let words = in_words(&error);
            assert!(words.contains(expected), "{error:?}: {words}");
            assert_eq!(cause_in_words(&io::Error::other(error)), Some(words));
        }
        assert_eq!(cause_in_words(&io::Error::other("slow")), None);
    }

    #[test]
    fn no_description_has_an_identifier_of_the_library() {
        let other = |error: webpki::Error| CertificateError::Other(OtherError(Arc::new(error))).into();
        let alerts = (0..=u8::MAX).map(|code| Error::AlertReceived(code.into()));
        let errors = alerts.chain([
            other(webpki::Error::UnsupportedCertVersion),
            other(webpki::Error::MaximumPathDepthExceeded),
            CertificateError::BadEncoding.into(),
            CertificateError::UnhandledCriticalExtension.into(),
            PeerMisbehaved::TooManyEmptyFragments.into(),
            PeerIncompatible::Tls12NotOffered.into(),
            InvalidMessage::MissingData("ClientHello").into(),
            Error::NoApplicationProtocol,
        ]);
        let identifier = regex::Regex::new(r"[a-z][A-Z]|\w\(|[{}]").expect("a pattern");
        for error in errors {
            for words in [in_words(&error), of_client(&error), ConnectionError(error.clone()).to_string()] {
                assert!(!identifier.is_match(&words), "{words}");
            }
        }
        assert!(in_words(&Error::AlertReceived(AlertDescription::UnknownCA)).contains("(TLS alert: unknown ca)"));
    }
}
