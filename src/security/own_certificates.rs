//! Loads the certificates of a key store, checks them against their keys, and chooses one for each peer.

use crate::certificate_checks::readable;
use crate::key_store::{Identity, place, read_keys, with_public_key};
use crate::settings::TlsSettings;
use crate::tls_config::StoreFiles;
use coreline_formats::{Error, failure};
use rustls::client::{ResolvesClientCert, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{InconsistentKeys, SignatureScheme};
use std::sync::Arc;
use x509_parser::asn1_rs::Tag;
use x509_parser::public_key::PublicKey;

/// The own certificates, with their keys.
#[derive(Debug)]
pub(crate) struct OwnCertificates(pub(crate) Vec<Arc<CertifiedKey>>);

/// Reads the own certificates; `None` if the settings have no key store.
pub(crate) fn own_certificates(
    settings: &TlsSettings,
    files: &StoreFiles,
    provider: &CryptoProvider,
) -> Result<Option<OwnCertificates>, Error> {
    let Some(store) = &settings.key_store else { return Ok(None) };
    let (mut usable, mut first_error) = (Vec::new(), None);
    for identity in read_keys(store, files.key_store.as_deref())? {
        match certified(identity, provider) {
            Ok(own) => usable.push(Arc::new(own)),
            Err(why) => first_error = first_error.or(Some(why)),
        }
    }
    // As in Java, a key that TLS cannot use does no harm beside one that it can.
    match first_error.filter(|_| usable.is_empty()) {
        Some(why) => Err(failure!("{}{why}", place(store, "ssl.keystore"))),
        None => Ok(Some(OwnCertificates(usable))),
    }
}

/// Loads a key, and checks that the first certificate is its own.
pub(crate) fn certified(Identity { key, chain }: Identity, provider: &CryptoProvider) -> Result<CertifiedKey, Error> {
    let completed = with_public_key(&key, &chain[0]);
    let mut keys = [Some(key), completed].into_iter().flatten();
    let key = keys.find_map(|key| provider.key_provider.load_private_key(key).ok()).ok_or_else(|| {
        let expected =
            "expected an RSA key of 2048, 3072 or 4096 bits, an ECDSA key on P-256 or P-384, or an Ed25519 key";
        failure!("{expected}; the certificate {}", describe_key(&chain[0]))
    })?;
    let own = readable(&chain[0]).der().clone().into_owned();
    match CertifiedKey::new(vec![own], Arc::clone(&key)).keys_match() {
        Err(rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) => {
            Err("expected the certificate of the key before those of the CAs".into())
        }
        // Clients may accept a certificate that the library cannot read.
        _ => Ok(CertifiedKey::new(chain, key)),
    }
}

/// Completes the sentence "the certificate …" with the type of its key.
fn describe_key(certificate: &CertificateDer<'_>) -> String {
    let Ok((_, parsed)) = x509_parser::parse_x509_certificate(certificate) else { return "is corrupt".to_owned() };
    let algorithm = &parsed.public_key().algorithm;
    let curve = algorithm.parameters.as_ref().filter(|parameters| parameters.tag() == Tag::Oid);
    let curve = curve.and_then(|curve| curve.as_oid().ok());
    let id = curve.as_ref().unwrap_or(&algorithm.algorithm).to_id_string();
    let kind = match (id.as_str(), parsed.public_key().parsed()) {
        (_, Ok(PublicKey::RSA(key))) => {
            format!("RSA with {} bits", key.modulus.iter().skip_while(|byte| **byte == 0).count() * 8)
        }
        ("1.2.840.10040.4.1", _) => "DSA".to_owned(),
        ("1.2.840.113549.1.1.10", _) => "RSASSA-PSS".to_owned(),
        ("1.3.101.113", _) => "Ed448".to_owned(),
        ("1.3.132.0.35", _) => "ECDSA on P-521".to_owned(),
        _ => format!("the algorithm or curve {id}"),
    };
    format!("is for {kind}")
}

impl OwnCertificates {
    /// Chooses a certificate whose algorithm the peer has; of several, one for the name that it asks for.
    pub(crate) fn choose(&self, name: Option<&str>, schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let usable: Vec<_> = self.0.iter().filter(|own| own.key.choose_scheme(schemes).is_some()).collect();
        let name = name.filter(|_| usable.len() > 1).and_then(|name| ServerName::try_from(name).ok());
        let is_named = |own: &&&Arc<CertifiedKey>| {
            let certificate = own.cert.first().and_then(|certificate| ParsedCertificate::try_from(certificate).ok());
            certificate.zip(name.as_ref()).is_some_and(|(own, name)| verify_server_name(&own, name).is_ok())
        };
        usable.iter().find(is_named).or(usable.first()).copied().cloned()
    }
}

impl ResolvesServerCert for OwnCertificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.choose(hello.server_name(), hello.signature_schemes())
    }
}

impl ResolvesClientCert for OwnCertificates {
    fn resolve(&self, _authorities: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.choose(None, schemes)
    }

    fn has_certs(&self) -> bool {
        true
    }
}
