//! The settings `ssl.…`.

use super::{AllowedPaths, Find, SettingError, items};
use crate::secret::Secret;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Whether clients must have a certificate (`ssl.client.auth`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// They are not asked for one.
    #[default]
    None,
    /// They may have one.
    Requested,
    /// They must have one.
    Required,
}

/// A version of TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TlsVersion {
    /// TLS 1.2.
    V1_2,
    /// TLS 1.3.
    V1_3,
}

/// The format of keys and certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreFormat {
    /// Text; a file may have the key and the certificates.
    Pem,
    /// PKCS#12, which `keytool` writes since Java 9.
    Pkcs12,
    /// Java's older formats, JKS and JCEKS. Files with this type may be PKCS#12, as Java accepts it.
    Jks,
}

/// Where keys and certificates are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreSource {
    /// In a file, which may be replaced while the node runs.
    File(PathBuf),
    /// In the settings themselves, in PEM.
    Settings {
        /// `ssl.keystore.key`.
        key: Option<Secret>,
        /// `ssl.keystore.certificate.chain` or `ssl.truststore.certificates`.
        certificates: String,
    },
}

/// A key store or a trust store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Store {
    /// The format.
    pub format: StoreFormat,
    /// Where it is.
    pub source: StoreSource,
    /// The password of the file.
    pub password: Option<Secret>,
    /// The password of the key in it, if that has another one.
    pub key_password: Option<Secret>,
}

/// Both stores of a listener, as in [`TlsSettings`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stores {
    /// The own certificate and its key.
    pub key_store: Option<Store>,
    /// Whom to trust.
    pub trust_store: Option<Store>,
}

/// The stores that dynamic settings have put in place of those of the file, and the number of changes so far. Clones share
/// them, so they reach whatever was made from the same settings, on any thread.
#[derive(Clone, Debug, Default)]
pub struct DynamicStores(Arc<Mutex<(u64, Option<Stores>)>>);

impl DynamicStores {
    fn lock(&self) -> MutexGuard<'_, (u64, Option<Stores>)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces the stores; `None` goes back to those of the file.
    pub fn set(&self, stores: Option<Stores>) {
        let mut state = self.lock();
        if state.1 != stores {
            *state = (state.0 + 1, stores);
        }
    }

    /// Has the same stores read again.
    pub fn reload(&self) {
        self.lock().0 += 1;
    }

    /// Returns how often the stores have changed.
    pub fn changes(&self) -> u64 {
        self.lock().0
    }
}

/// Settings are compared as the file has them.
impl PartialEq for DynamicStores {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for DynamicStores {}

/// How connections are encrypted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsSettings {
    /// The own certificate and its key. A client may have none.
    pub key_store: Option<Store>,
    /// Whom to trust; `None` for the authorities that the system trusts.
    pub trust_store: Option<Store>,
    /// Whether clients must have a certificate.
    pub client_auth: ClientAuth,
    /// The allowed versions, sorted.
    pub versions: Vec<TlsVersion>,
    /// The versions in `ssl.enabled.protocols` that are ignored because they are insecure.
    pub obsolete_versions: Vec<String>,
    /// `ssl.cipher.suites`, by their names in Java, the preferred one first; empty for all that are safe.
    pub cipher_suites: Vec<String>,
    /// Whether a client checks that the server's certificate is for the host that it has connected to.
    pub checks_host: bool,
    /// `ssl.principal.mapping.rules`.
    pub mapping_rules: String,
    /// Where the files of both stores must be; `None` for anywhere.
    pub allowed_paths: Option<AllowedPaths>,
    /// What replaces both stores while the node runs: see [`Self::current`].
    pub dynamic: DynamicStores,
}

impl TlsSettings {
    /// Reads the settings.
    ///
    /// # Errors
    /// The first one that cannot be used.
    pub fn read(find: Find<'_>) -> Result<Self, SettingError> {
        let text = |key: &str| find(key).filter(|text| !text.trim().is_empty());
        let client_auth = match text("ssl.client.auth").map(|text| text.trim().to_lowercase()).as_deref() {
            None | Some("none") => ClientAuth::None,
            Some("requested") => ClientAuth::Requested,
            Some("required") => ClientAuth::Required,
            Some(_) => return Err(SettingError::new("ssl.client.auth", "expected none, requested or required")),
        };
        let (versions, obsolete_versions) = read_versions(text("ssl.enabled.protocols"))?;
        Ok(Self {
            key_store: read_store(&text, "ssl.keystore", "ssl.keystore.certificate.chain")?,
            trust_store: read_store(&text, "ssl.truststore", "ssl.truststore.certificates")?,
            client_auth,
            versions,
            obsolete_versions,
            cipher_suites: items(&text("ssl.cipher.suites").unwrap_or_default()).map(str::to_owned).collect(),
            // As in Kafka, an empty text turns the check off.
            checks_host: find("ssl.endpoint.identification.algorithm").is_none_or(|text| !text.trim().is_empty()),
            mapping_rules: text("ssl.principal.mapping.rules").unwrap_or_else(|| "DEFAULT".to_owned()),
            allowed_paths: None,
            dynamic: DynamicStores::default(),
        })
    }

    /// Returns these settings with other stores, or unchanged for `None`.
    #[must_use]
    pub fn with_stores(&self, stores: Option<Stores>) -> Self {
        stores.map_or_else(
            || self.clone(),
            |Stores { key_store, trust_store }| Self { key_store, trust_store, ..self.clone() },
        )
    }

    /// Returns the number of [changes](DynamicStores::changes), and these settings with the stores after them.
    pub fn current(&self) -> (u64, Self) {
        let (changes, stores) = self.dynamic.lock().clone();
        (changes, self.with_stores(stores))
    }
}

/// Returns the versions to use, and the obsolete ones. Many guides list those, and Java ignores them, too.
fn read_versions(text: Option<String>) -> Result<(Vec<TlsVersion>, Vec<String>), SettingError> {
    let Some(text) = text else { return Ok((vec![TlsVersion::V1_2, TlsVersion::V1_3], Vec::new())) };
    let wrong =
        || SettingError::new("ssl.enabled.protocols", "expected TLSv1.2, TLSv1.3 or both: other versions are insecure");
    let (mut versions, mut obsolete) = (Vec::new(), Vec::new());
    for name in items(&text) {
        match name {
            "TLSv1.2" => versions.push(TlsVersion::V1_2),
            "TLSv1.3" => versions.push(TlsVersion::V1_3),
            "TLSv1.1" | "TLSv1" | "SSLv3" | "SSLv2Hello" => obsolete.push(name.to_owned()),
            _ => return Err(wrong()),
        }
    }
    versions.sort_unstable();
    versions.dedup();
    if versions.is_empty() { Err(wrong()) } else { Ok((versions, obsolete)) }
}

/// Reads the store whose keys begin with `prefix`; `None` if there is none. `inline` is the key for certificates in the
/// settings themselves.
fn read_store(
    text: &dyn Fn(&str) -> Option<String>,
    prefix: &str,
    inline: &str,
) -> Result<Option<Store>, SettingError> {
    let key = |name: &str| format!("{prefix}.{name}");
    let secret = |name: &str| text(name).map(Secret::new);
    let format = match text(&key("type")).map(|format| format.trim().to_uppercase()).as_deref() {
        None | Some("JKS" | "JCEKS") => StoreFormat::Jks,
        Some("PKCS12") => StoreFormat::Pkcs12,
        Some("PEM") => StoreFormat::Pem,
        Some(_) => return Err(SettingError::new(&key("type"), "expected JKS, JCEKS, PKCS12 or PEM")),
    };
    let source = match (text(&key("location")), text(inline)) {
        (Some(_), Some(_)) => {
            let expected = format!("only one of {} and {inline} may be set", key("location"));
            return Err(SettingError::new(&key("location"), expected));
        }
        (Some(file), None) => StoreSource::File(PathBuf::from(file)),
        (None, Some(certificates)) => StoreSource::Settings { key: secret(&key("key")), certificates },
        (None, None) => return Ok(None),
    };
    if format != StoreFormat::Pem && matches!(source, StoreSource::Settings { .. }) {
        return Err(SettingError::new(&key("type"), format!("expected PEM, because {inline} is set")));
    }
    let key_password = secret("ssl.key.password").filter(|_| prefix == "ssl.keystore");
    Ok(Some(Store { format, source, password: secret(&key("password")), key_password }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stores_are_files_or_text() {
        let read = |pairs: &[(&str, &str)]| {
            let find = |key: &str| pairs.iter().find(|(known, _)| *known == key).map(|(_, value)| (*value).to_owned());
            TlsSettings::read(&find)
        };
        let file = read(&[
            ("ssl.keystore.location", "/k"),
            ("ssl.keystore.password", "a"),
            ("ssl.key.password", "b"),
            ("ssl.endpoint.identification.algorithm", ""),
            ("ssl.enabled.protocols", "TLSv1.3,TLSv1.2,TLSv1.1,TLSv1.3"),
            ("ssl.client.auth", "REQUIRED"),
        ])
        .expect("valid");
        assert!(file.obsolete_versions == ["TLSv1.1"] && file.client_auth == ClientAuth::Required);
        let store = file.key_store.expect("there");
        assert_eq!((store.format, &store.source), (StoreFormat::Jks, &StoreSource::File(PathBuf::from("/k"))));
        assert_eq!((store.password, store.key_password), (Some(Secret::new("a")), Some(Secret::new("b"))));
        assert!(file.trust_store.is_none() && !file.checks_host && file.versions.len() == 2);
        let inline = [("ssl.truststore.type", "pem"), ("ssl.truststore.certificates", "-----BEGIN")];
        let found = read(&inline).expect("valid");
        assert!(found.trust_store.is_some_and(|store| store.format == StoreFormat::Pem) && found.checks_host);
        for wrong in [&inline[1..], &[inline[0], inline[1], ("ssl.truststore.location", "/t")]] {
            assert!(read(wrong).is_err(), "{wrong:?}");
        }
    }
}
