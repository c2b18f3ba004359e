//! Finds what is wrong with TLS settings that work nevertheless, such as expired certificates and unknown cipher
//! suites.

use crate::certificate_checks::Trust;
use crate::key_store::{Identity, place, read_keys};
use crate::own_certificates::certified;
use crate::settings::TlsSettings;
use crate::tls_config::{StoreFiles, default_provider, java_name, trust};
use crate::tls_errors::certificate_problem;
use rustls::pki_types::UnixTime;
use rustls::{Error, RootCertStore};

/// Returns warnings about the key store of a listener that starts nevertheless: keys that are ignored, and certificates
/// that other nodes and the commands will reject even if they trust the issuer.
pub fn key_store_warnings(settings: &TlsSettings, files: &StoreFiles, now: UnixTime) -> Vec<String> {
    use rustls::CertificateError::{InvalidPurpose, UnknownIssuer};
    let Some(store) = &settings.key_store else { return Vec::new() };
    let (provider, trust) = (default_provider(), trust_if_any(settings, files));
    let warning = |identity: Identity| {
        let own = match certified(identity, &provider) {
            Ok(own) => own,
            Err(why) => return Some(format!("ignoring one of the keys: {why}")),
        };
        match trust.verify(&own.cert[0], &own.cert[1..], webpki::KeyUsage::server_auth(), None, now) {
            // Peers may have another trust store, and the certificate may be meant for connections to others.
            Err(Error::InvalidCertificate(why)) if !matches!(why, UnknownIssuer | InvalidPurpose) => {
                Some(format!("other nodes and commands will reject the certificate: it {}", certificate_problem(&why)))
            }
            _ => None,
        }
    };
    let found = read_keys(store, files.key_store.as_deref()).unwrap_or_default();
    found.into_iter().filter_map(warning).map(|why| format!("{}{why}", place(store, "ssl.keystore"))).collect()
}

/// The issuer is needed to judge a signature, but a listener need not have a trust store.
fn trust_if_any(settings: &TlsSettings, files: &StoreFiles) -> Trust {
    trust(settings, files).unwrap_or_else(|_| Trust {
        roots: RootCertStore::empty(),
        configured: Vec::new(),
        algorithms: default_provider().signature_verification_algorithms,
    })
}

/// Returns true if a key store has certificates, and the extended key usage of each rules out its use by a client.
pub fn is_only_for_servers(settings: &TlsSettings, files: &StoreFiles, now: UnixTime) -> bool {
    let found = settings.key_store.as_ref().and_then(|store| read_keys(store, files.key_store.as_deref()).ok());
    let trust = trust_if_any(settings, files);
    let is_rejected = |Identity { chain, .. }: &Identity| {
        let verdict = trust.verify(&chain[0], &chain[1..], webpki::KeyUsage::client_auth(), None, now);
        matches!(verdict, Err(Error::InvalidCertificate(rustls::CertificateError::InvalidPurpose)))
    };
    found.is_some_and(|all| all.iter().all(is_rejected))
}

/// Returns the items of `ssl.cipher.suites` that are not used, because they are unknown or not safe.
pub fn unknown_cipher_suites(settings: &TlsSettings) -> Vec<&str> {
    let known = default_provider().cipher_suites;
    let is_known = |name: &str| known.iter().any(|suite| java_name(suite) == name);
    settings.cipher_suites.iter().map(String::as_str).filter(|name| !is_known(name)).collect()
}

/// Returns true if a certificate in DER has expired. `now` is the time since 1970, in seconds.
pub fn has_expired(certificate: &[u8], now: u64) -> bool {
    let parsed = x509_parser::parse_x509_certificate(certificate);
    parsed.is_ok_and(|(_, parsed)| parsed.validity().not_after.timestamp() < i64::try_from(now).unwrap_or(i64::MAX))
}
