//! Reads key stores and trust stores. As in Java, the content determines the format, and not `ssl.keystore.type`.
//!
//! | file | job |
//! | --- | --- |
//! | `pem`, `pkcs12`, `jks` | one format each |
//! | `encryption` | decrypts with a password, and verifies integrity |
//! | `ber` | reads ASN.1 |

mod ber;
mod encryption;
mod jks;
mod pem;
mod pkcs12;
#[cfg(test)]
mod tests;

use super::secret::Secret;
use super::settings::{Store, StoreSource};
use coreline_formats::cold::Order;
use coreline_formats::{Error, failure};
use pkcs8::der::asn1::{AnyRef, BitStringRef};
use pkcs8::der::{Decode, Encode, Tag, TagNumber};
use pkcs8::{ObjectIdentifier, PrivateKeyInfoRef};
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivateSec1KeyDer};
use std::borrow::Cow;

/// The tag of an ASN.1 sequence, which is the first byte of PKCS#12.
const SEQUENCE: u8 = 0x30;
/// What keys for ECDSA are called in PKCS#8.
const EC_KEY: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.2.1");

/// A key and its certificate, which is followed by those of the intermediate CAs.
pub(super) struct Identity {
    pub(super) key: PrivateKeyDer<'static>,
    pub(super) chain: Vec<CertificateDer<'static>>,
}

/// Why a file or a key cannot be read. The cases are kept apart so that a right password is never reported as wrong.
#[derive(Debug, PartialEq, Eq)]
enum Unreadable {
    Corrupt,
    WrongPassword,
    /// Names what is not supported.
    Unsupported(String),
}

/// A private key in DER.
enum StoredKey {
    Plain(Vec<u8>),
    /// An EncryptedPrivateKeyInfo.
    Encrypted(Vec<u8>),
}

struct KeyEntry {
    alias: String,
    key: StoredKey,
    chain: Vec<CertificateDer<'static>>,
}

/// The entries of a PKCS#12 or JKS file. Keys stay encrypted: a trust store does not need them.
#[derive(Default)]
struct Entries {
    keys: Vec<KeyEntry>,
    trusted: Vec<CertificateDer<'static>>,
}

/// What a store holds.
enum Content {
    Pem(String),
    Entries(Entries),
}

/// Reads all keys of a key store, in the order of their aliases. `file` has the content of its file.
///
/// # Errors
/// Names the setting and the file, and says what to do. No message has a secret.
pub(super) fn read_keys(store: &Store, file: Option<&[u8]>) -> Result<Vec<Identity>, Error> {
    let prefix = "ssl.keystore";
    let in_store = |why: Error| failure!("{}{why}", place(store, prefix));
    let mut found = match Content::read(store, file, prefix)? {
        Content::Pem(text) => vec![pem::key_entry(&text).map_err(in_store)?],
        Content::Entries(entries) => entries.keys,
    };
    if found.is_empty() || found.iter().any(|entry| entry.chain.is_empty()) {
        return Err(in_store("expected a private key and its certificate".into()));
    }
    found.order_by(|one, other| one.alias.cmp(&other.alias));
    let identity = |entry: KeyEntry| Ok(Identity { key: entry.key.open(store).map_err(in_store)?, chain: entry.chain });
    found.into_iter().map(identity).collect()
}

/// Reads the certificates of a trust store. `file` has the content of its file.
///
/// # Errors
/// As [`read_keys`].
pub(super) fn read_trusted(store: &Store, file: Option<&[u8]>) -> Result<Vec<CertificateDer<'static>>, Error> {
    let prefix = "ssl.truststore";
    let found = match Content::read(store, file, prefix)? {
        Content::Pem(text) => {
            let found: Result<Vec<_>, Error> = pem::certificates(&text).collect();
            found.map_err(|why| failure!("{}{why}", place(store, prefix)))?
        }
        // Java trusts the certificate of a key, too.
        Content::Entries(Entries { keys, trusted }) => {
            keys.into_iter().filter_map(|entry| entry.chain.into_iter().next()).chain(trusted).collect()
        }
    };
    let expected = || failure!("{}expected at least one certificate", place(store, prefix));
    if found.is_empty() { Err(expected()) } else { Ok(found) }
}

/// Returns the certificates of a PEM text; none if one cannot be decoded.
pub(super) fn certificates_of(text: &str) -> Vec<CertificateDer<'static>> {
    pem::certificates(text).collect::<Result<_, _>>().unwrap_or_default()
}

/// Reads a PEM file with many CAs, such as those of the system. Some may be too odd for the library, and are left out.
pub fn read_authorities(file: &[u8]) -> RootCertStore {
    let text = pem::text_of(file);
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(pem::certificates(&text).flatten());
    roots
}

/// Returns the setting of a store and its file, to begin a message with.
pub(super) fn place(store: &Store, prefix: &str) -> String {
    match &store.source {
        StoreSource::File(path) => format!("{prefix}.location: {}: ", path.display()),
        StoreSource::Settings { .. } if prefix == "ssl.keystore" => "ssl.keystore.certificate.chain: ".to_owned(),
        StoreSource::Settings { .. } => "ssl.truststore.certificates: ".to_owned(),
    }
}

fn text(password: Option<&Secret>) -> Option<Cow<'_, str>> {
    password.map(|password| String::from_utf8_lossy(password.expose()))
}

impl Content {
    fn read(store: &Store, file: Option<&[u8]>, prefix: &str) -> Result<Self, Error> {
        let path = match &store.source {
            StoreSource::Settings { key, certificates } => {
                let key = key.as_ref().map(Secret::expose).unwrap_or_default();
                return Ok(Self::Pem(pem::text_of(&[key, b"\n", certificates.as_bytes()].concat())));
            }
            StoreSource::File(path) => path.display(),
        };
        let place = place(store, prefix);
        let bytes = file.ok_or_else(|| failure!("{place}the file was not read"))?;
        let password = text(store.password.as_ref());
        let entries = match bytes {
            _ if jks::MAGIC.iter().any(|magic| bytes.starts_with(magic)) => jks::read(bytes, password.as_deref()),
            // The tag is also the digit 0, with which text may begin. The length that follows it is no ASCII.
            [SEQUENCE, 0x80..=0x84, ..] => pkcs12::read(bytes, password.as_deref()),
            _ => return Ok(Self::Pem(pem::text_of(bytes))),
        };
        entries.map(Self::Entries).map_err(|why| match why {
            Unreadable::WrongPassword if password.is_none() => {
                failure!("{prefix}.password: expected the password of {path}, which is encrypted")
            }
            Unreadable::WrongPassword => failure!(
                "{prefix}.password: expected the password of {path}: the integrity check failed, so either the \
                 password is wrong or the file is corrupt"
            ),
            Unreadable::Corrupt if x509_parser::parse_x509_certificate(bytes).is_ok() => failure!(
                "{place}expected PEM, PKCS#12 or JKS, found a certificate in DER. Convert it: openssl x509 -inform DER \
                 -in {path} -out {path}.pem"
            ),
            Unreadable::Corrupt => failure!("{place}expected PEM, PKCS#12 or JKS: the file is truncated or corrupt"),
            Unreadable::Unsupported(what) => failure!(
                "{place}the file uses {what}, which is not supported. Convert it: keytool -importkeystore \
                 -srckeystore {path} -destkeystore {path}.p12 -deststoretype PKCS12"
            ),
        })
    }
}

impl StoredKey {
    /// Returns the key. As in Kafka, its password is that of the store unless `ssl.key.password` is set.
    fn open(self, store: &Store) -> Result<PrivateKeyDer<'static>, Error> {
        let password = text(store.key_password.as_ref().or(store.password.as_ref())).unwrap_or_default();
        let plain = match self {
            Self::Plain(der) => Ok(der),
            Self::Encrypted(der) => encryption::decrypt_key(&der, &password),
        };
        let plain = plain.map_err(|why| match why {
            Unreadable::WrongPassword if store.key_password.is_some() => {
                "failed to decrypt the key: ssl.key.password is not its password, or the key is corrupt".to_owned()
            }
            Unreadable::WrongPassword => "the key is encrypted: expected its password in ssl.key.password".to_owned(),
            Unreadable::Corrupt => "the encrypted key is truncated or corrupt".to_owned(),
            Unreadable::Unsupported(what) => format!(
                "the key uses {what}, which is not supported. Encrypt it with AES: openssl pkcs8 -topk8 -provider \
                 legacy -provider default -in OLD -out NEW for PEM, keytool -importkeystore for other formats"
            ),
        })?;
        PrivateKeyDer::try_from(plain).map_err(|_| "expected a private key in PKCS#8".into())
    }
}

/// Returns a private key for ECDSA with the public key of its certificate: `keytool` and others leave that out, and the library
/// needs it. `None` if the key is for another algorithm.
pub(super) fn with_public_key(
    key: &PrivateKeyDer<'_>,
    certificate: &CertificateDer<'_>,
) -> Option<PrivateKeyDer<'static>> {
    let sec1 = match key {
        PrivateKeyDer::Sec1(key) => key.secret_sec1_der(),
        _ => {
            let info = PrivateKeyInfoRef::try_from(key.secret_der()).ok().filter(|key| key.algorithm.oid == EC_KEY)?;
            info.private_key.as_bytes()
        }
    };
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let public = BitStringRef::from_bytes(&certificate.public_key().subject_public_key.data).ok()?.to_der().ok()?;
    // The last element of the sequence (RFC 5915).
    let tag = Tag::ContextSpecific { constructed: true, number: TagNumber(1) };
    let public = AnyRef::new(tag, &public).ok()?.to_der().ok()?;
    let elements = [AnyRef::from_der(sec1).ok()?.value(), &public].concat();
    let sequence = AnyRef::new(Tag::Sequence, &elements).ok()?.to_der().ok()?;
    Some(PrivateSec1KeyDer::from(sequence).into())
}
