//! Makes the configurations of rustls from settings and the bytes of key stores. Whoever calls this reads the files: a
//! node again and again, to notice new certificates, and a command line tool once.

pub use crate::key_store::read_authorities;
pub use crate::tls_warnings::{has_expired, is_only_for_servers, key_store_warnings, unknown_cipher_suites};

use super::certificate_checks::{ClientVerifier, ServerVerifier, Trust};
use super::key_store::{place, read_trusted};
use super::settings::{ClientAuth, TlsSettings, TlsVersion};
use crate::own_certificates::own_certificates;
use coreline_formats::cold::Order;
use coreline_formats::{Error, failure};
use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::Ticketer;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, RootCertStore, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion};
use std::sync::Arc;

/// Where Linux distributions have the authorities that the system trusts: Debian, Red Hat, Alpine and SUSE. The first
/// file that exists counts.
pub const SYSTEM_AUTHORITIES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/cert.pem",
    "/etc/ssl/ca-bundle.pem",
];

/// What the files of [`TlsSettings`] hold; `None` for a store that is in the settings themselves, or missing. Without a
/// trust store, `trust_store` has the authorities of the system, in PEM: see [`SYSTEM_AUTHORITIES`].
#[derive(Clone, Default)]
pub struct StoreFiles {
    /// The file of the key store.
    pub key_store: Option<Vec<u8>>,
    /// The file of the trust store.
    pub trust_store: Option<Vec<u8>>,
}

impl std::fmt::Debug for StoreFiles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("StoreFiles (hidden)")
    }
}

/// Returns the configuration of a listener.
///
/// # Errors
/// A store is damaged, has another format or password, or no key. The message names the setting, and has no secret.
pub fn server_config(settings: &TlsSettings, files: &StoreFiles) -> Result<Arc<ServerConfig>, Error> {
    let provider = provider(settings)?;
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider));
    let builder = builder.with_protocol_versions(&versions(settings)).map_err(wrong_versions)?;
    let builder = match settings.client_auth {
        ClientAuth::None => builder.with_no_client_auth(),
        wanted => {
            let verifier = ClientVerifier::new(trust(settings, files)?, wanted == ClientAuth::Required);
            builder.with_client_cert_verifier(Arc::new(verifier))
        }
    };
    let own = own_certificates(settings, files, &provider)?;
    let own = own.ok_or_else(|| "ssl.keystore.location: expected the file with the node's certificate".to_owned())?;
    let mut config = builder.with_cert_resolver(Arc::new(own));
    // A client that comes back skips most of the handshake. The keys of tickets change every six hours, and with each
    // new configuration: who is not trusted any more gets no further with an old ticket.
    config.ticketer = Ticketer::new().map_err(|error| format!("failed to generate session ticket keys: {error}"))?;
    // As in Kafka, the order in the setting counts. Without the setting the client chooses: it knows which cipher suite
    // its processor is fast at.
    config.ignore_client_order = !settings.cipher_suites.is_empty();
    // The broker encrypts and decrypts records itself: the library would copy each of them several times.
    config.enable_secret_extraction = true;
    Ok(Arc::new(config))
}

/// Returns the configuration of a client: a node that connects to another one, or a command line tool.
///
/// # Errors
/// As [`server_config`].
pub fn client_config(settings: &TlsSettings, files: &StoreFiles) -> Result<Arc<ClientConfig>, Error> {
    let provider = provider(settings)?;
    let verifier = ServerVerifier { trust: trust(settings, files)?, checks_host: settings.checks_host };
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider));
    let builder = builder.with_protocol_versions(&versions(settings)).map_err(wrong_versions)?;
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match own_certificates(settings, files, &provider)? {
        Some(own) => builder.with_client_cert_resolver(Arc::new(own)),
        None => builder.with_no_client_auth(),
    };
    // These connections are few and last long. Both sides show their certificates each time, and hear what is wrong with
    // them: behind a ticket, an expired one is found too late for an answer.
    config.resumption = Resumption::disabled();
    // As for a listener.
    config.enable_secret_extraction = true;
    Ok(Arc::new(config))
}

/// Returns Java's name of a cipher suite, which is the registered one.
pub(crate) fn java_name(suite: &SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}

/// Returns the cryptography with all cipher suites that are safe.
#[expect(deprecated, reason = "the other one, AWS-LC, takes minutes to build; it adds post-quantum key exchange")]
pub(super) fn default_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// Returns the cryptography, with the cipher suites that the settings allow, in their order.
fn provider(settings: &TlsSettings) -> Result<Arc<CryptoProvider>, Error> {
    let mut provider = default_provider();
    if !settings.cipher_suites.is_empty() {
        let all: Vec<String> = provider.cipher_suites.iter().map(java_name).collect();
        let place = |suite: &SupportedCipherSuite| {
            let name = java_name(suite);
            settings.cipher_suites.iter().position(|allowed| *allowed == name)
        };
        provider.cipher_suites.retain(|suite| place(suite).is_some());
        provider.cipher_suites.order_by_key(place);
        if provider.cipher_suites.is_empty() {
            return Err(failure!("ssl.cipher.suites: expected some of {}", all.join(", ")));
        }
    }
    Ok(Arc::new(provider))
}

fn versions(settings: &TlsSettings) -> Vec<&'static SupportedProtocolVersion> {
    let version = |version: &TlsVersion| match version {
        TlsVersion::V1_2 => &TLS12,
        TlsVersion::V1_3 => &TLS13,
    };
    settings.versions.iter().map(version).collect()
}

/// Returns the error of versions that none of the cipher suites is for.
fn wrong_versions(_: rustls::Error) -> Error {
    let expected = "expected a cipher suite for one of the versions in ssl.enabled.protocols";
    failure!("ssl.cipher.suites: {expected}")
}

/// Reads the trust store.
pub(crate) fn trust(settings: &TlsSettings, files: &StoreFiles) -> Result<Trust, Error> {
    let algorithms = default_provider().signature_verification_algorithms;
    let Some(store) = &settings.trust_store else {
        let roots = read_authorities(files.trust_store.as_deref().unwrap_or_default());
        if roots.is_empty() {
            let expected = "expected a file, because this system has no CA certificates of its own";
            return Err(failure!("ssl.truststore.location: {expected}"));
        }
        return Ok(Trust { roots, configured: Vec::new(), algorithms });
    };
    let configured = read_trusted(store, files.trust_store.as_deref())?;
    let mut roots = RootCertStore::empty();
    for (index, certificate) in configured.iter().enumerate() {
        roots.add(certificate.clone()).map_err(|_| {
            let (place, number, count) = (place(store, "ssl.truststore"), index + 1, configured.len());
            format!("{place}certificate {number} of {count} is not valid X.509: remove or replace it")
        })?;
    }
    Ok(Trust { roots, configured, algorithms })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certificate_authority::Authority;
    use crate::own_certificates::OwnCertificates;
    use p12_keystore::{Certificate, KeyStore, KeyStoreEntry, PrivateKey, PrivateKeyChain};
    use pkcs8::pkcs5::pbes2::Parameters;
    use rcgen::{CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ED25519};
    use rustls::SignatureScheme;
    use rustls::pki_types::PrivateKeyDer;
    use rustls::pki_types::pem::PemObject;
    use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
    use rustls::sign::CertifiedKey;
    use rustls::{ClientConnection, Connection, ServerConnection};
    use std::ops::Range;
    use std::time::{Duration, SystemTime};

    /// The password of everything here.
    const PASSWORD: &str = "hunter2";

    /// Settings.
    type Pairs<'a> = &'a [(&'a str, &'a str)];

    fn always() -> Range<SystemTime> {
        SystemTime::UNIX_EPOCH..SystemTime::UNIX_EPOCH + Duration::from_secs(1 << 32)
    }

    fn settings(pairs: Pairs<'_>) -> TlsSettings {
        let find = |key: &str| pairs.iter().find(|(known, _)| *known == key).map(|(_, value)| (*value).to_owned());
        TlsSettings::read(&find).expect("valid settings")
    }

    /// Reads a file as the key store of a listener. The type stays Kafka's default.
    fn listener(file: &[u8], more: Pairs<'_>) -> Result<Arc<ServerConfig>, Error> {
        let settings = settings(&[&[("ssl.keystore.location", "/keys")][..], more].concat());
        let files = StoreFiles { key_store: Some(file.to_vec()), trust_store: None };
        server_config(&settings, &files)
    }

    /// A key with its certificate, in all formats.
    struct Stores {
        pem: String,
        encrypted_pem: String,
        pkcs12: Vec<u8>,
    }

    fn stores() -> Stores {
        let (authority, _) = Authority::create("authority", always()).expect("an authority");
        let pem = authority.issue("node", vec!["node".to_owned()], always()).expect("a certificate");
        let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).expect("a key");
        let certificate = CertificateDer::from_pem_slice(pem.as_bytes()).expect("a certificate");

        let info = pkcs8::PrivateKeyInfoRef::try_from(key.secret_der()).expect("PKCS#8");
        let parameters = Parameters::generate_pbkdf2_sha256_aes256cbc(10, &[1; 16], [2; 16]).expect("valid");
        let encrypted = info.encrypt_with_params(parameters, PASSWORD).expect("encrypted");
        let encrypted = encrypted.to_pem("ENCRYPTED PRIVATE KEY", pkcs8::LineEnding::LF).expect("a text");
        let (_, certificate_pem) = pem.split_once("-----END PRIVATE KEY-----\n").expect("the key comes first");

        let certificate = Certificate::from_der(&certificate).expect("a certificate");
        let chain =
            PrivateKeyChain::new(b"1".to_vec(), PrivateKey::from_der(key.secret_der()).expect("PKCS#8"), [certificate]);
        let mut store = KeyStore::new();
        store.add_entry("node", KeyStoreEntry::PrivateKeyChain(chain));
        let pkcs12 = store.writer(PASSWORD).encryption_iterations(10).mac_iterations(10).write().expect("written");
        Stores { encrypted_pem: format!("{}{certificate_pem}", *encrypted), pem, pkcs12 }
    }

    #[test]
    fn key_stores_are_read_in_every_format() {
        let Stores { pem, encrypted_pem, pkcs12 } = stores();
        let utf16: Vec<u8> = [0xff, 0xfe].into_iter().chain(pem.encode_utf16().flat_map(u16::to_le_bytes)).collect();
        let key_password = [("ssl.key.password", PASSWORD)];
        let password = [("ssl.keystore.password", PASSWORD)];
        let table: [(&str, Vec<u8>, Pairs<'_>); 8] = [
            ("PEM", pem.clone().into(), &[]),
            ("Windows", format!("\u{feff}{}", pem.replace('\n', "\r\n")).into(), &[]),
            ("UTF-16", utf16, &[]),
            ("one line", pem.replace('\n', " ").into(), &[]),
            ("encrypted", encrypted_pem.clone().into(), &key_password),
            ("encrypted, with the other password", encrypted_pem.into(), &password),
            ("PKCS#12", pkcs12.clone(), &password),
            ("PKCS#12, with both passwords", pkcs12, &[password[0], key_password[0]]),
        ];
        for (name, file, more) in table {
            assert!(listener(&file, more).is_ok(), "{name}: {:?}", listener(&file, more));
        }
    }

    /// `testdata/by-keytool.p12` has three keys: for P-256, P-384 and RSA.
    #[test]
    fn a_key_store_of_java_may_have_several_keys() {
        let settings = settings(&[("ssl.keystore.location", "/keys"), ("ssl.keystore.password", PASSWORD)]);
        let files = StoreFiles { key_store: Some(include_bytes!("testdata/by-keytool.p12").into()), trust_store: None };
        let own = own_certificates(&settings, &files, &default_provider()).expect("valid").expect("a key store");
        let schemes = [
            SignatureScheme::ECDSA_NISTP256_SHA256,
            SignatureScheme::ECDSA_NISTP384_SHA384,
            SignatureScheme::RSA_PSS_SHA256,
        ];
        assert_eq!((own.0.len(), schemes.map(|scheme| own.choose(None, &[scheme]).is_some())), (3, [true; 3]));
    }

    #[test]
    fn a_key_may_be_in_the_settings_themselves() {
        let Stores { pem, encrypted_pem, .. } = stores();
        for (text, password) in [(pem, ""), (encrypted_pem, PASSWORD)] {
            let (key, chain) = text.split_at(text.find("-----BEGIN CERTIFICATE").expect("the key comes first"));
            let pairs = [
                ("ssl.keystore.type", "PEM"),
                ("ssl.keystore.key", key),
                ("ssl.keystore.certificate.chain", chain),
                ("ssl.key.password", password),
            ];
            let config = server_config(&settings(&pairs), &StoreFiles::default());
            assert!(config.is_ok(), "{config:?}");
        }
    }

    #[test]
    fn trust_stores_are_read_in_every_format() {
        let Stores { pem, pkcs12, .. } = stores();
        let table: [(Vec<u8>, Pairs<'_>); 2] = [(pem.into(), &[]), (pkcs12, &[("ssl.truststore.password", PASSWORD)])];
        for (file, more) in table {
            let settings = settings(&[&[("ssl.truststore.location", "/trust")][..], more].concat());
            let files = StoreFiles { key_store: None, trust_store: Some(file) };
            let found = trust(&settings, &files).expect("a certificate");
            assert_eq!((found.roots.len(), found.configured.len()), (1, 1));
        }
        assert!(client_config(&settings(&[]), &StoreFiles::default()).is_err(), "the system has no authorities");
    }

    #[test]
    fn useless_key_stores_are_named_and_no_secret_is() {
        let (Stores { pem, encrypted_pem, pkcs12 }, other) = (stores(), stores());
        let (key, certificate) = pem.split_once("-----BEGIN CERTIFICATE").expect("both");
        let (_, foreign) = other.pem.split_once("-----END PRIVATE KEY-----\n").expect("both");
        let wrong = [("ssl.keystore.password", "wrong-one")];
        let java = [0xfe, 0xed, 0xfe, 0xed, 0, 0, 0, 2];
        let table: [(&[u8], Pairs<'_>, &str); 11] = [
            (b"", &[], "ssl.keystore.location: /keys: expected a private key"),
            (key.as_bytes(), &[], "expected a private key and its certificate"),
            (certificate.as_bytes(), &[], "expected a private key"),
            (&[pem.as_bytes(), pem.as_bytes()].concat(), &[], "expected one private key"),
            (&[key.as_bytes(), foreign.as_bytes()].concat(), &[], "expected the certificate of the key"),
            (b"-----BEGIN PRIVATE KEY-----\n!\n-----END PRIVATE KEY-----\n", &[], "expected Base64"),
            (encrypted_pem.as_bytes(), &[], "expected its password in ssl.key.password"),
            (encrypted_pem.as_bytes(), &wrong, "expected its password in ssl.key.password"),
            (&pkcs12, &wrong, "ssl.keystore.password: expected the password of /keys"),
            (&pkcs12[..100], &wrong, "the file is truncated or corrupt"),
            (&java, &wrong, "the file is truncated or corrupt"),
        ];
        for (file, more, expected) in table {
            let error = listener(file, more).expect_err(expected);
            assert!(error.message().contains(expected), "{expected}: {error}");
            assert!(!error.message().contains(PASSWORD) && !error.message().contains("wrong-one"), "{error}");
        }
        let two = [("ssl.keystore.password", PASSWORD), ("ssl.key.password", "wrong-one")];
        assert!(
            listener(&pkcs12, &two)
                .is_err_and(|error| error.message().contains("ssl.key.password is not its password"))
        );
    }

    #[test]
    fn keys_that_tls_cannot_use_are_named() {
        let error = listener(include_bytes!("key_store/testdata/p521.pem"), &[]).expect_err("P-521");
        assert!(error.message().ends_with("the certificate is for ECDSA on P-521"), "{error}");
        let pem = stores().pem;
        let (key, _) = pem.split_once("-----BEGIN CERTIFICATE").expect("both");
        let (_, version_1) = include_str!("key_store/testdata/node.pem").split_once("END PRIVATE KEY").expect("both");
        let error = listener(format!("{key}{version_1}").as_bytes(), &[]).expect_err("another key");
        assert!(error.message().contains("expected the certificate of the key"), "{error}");
    }

    #[test]
    fn a_key_without_its_public_point_loads_and_a_certificate_may_be_only_for_servers() {
        let file = include_bytes!("key_store/testdata/sec1-server-only.pem");
        let pairs = [("ssl.keystore.location", "/keys")];
        assert!(listener(file, &pairs).is_ok());
        let now = UnixTime::since_unix_epoch(Duration::from_secs(130 * 365 * 86_400));
        for (file, expected) in [(&file[..], true), (include_bytes!("key_store/testdata/node.pem"), false)] {
            let files = StoreFiles { key_store: Some(file.into()), trust_store: None };
            assert_eq!(is_only_for_servers(&settings(&pairs), &files, now), expected);
        }
    }

    /// `node.jks` has a DSA key beside the usable one.
    #[test]
    fn a_listener_starts_with_warnings_about_its_key_store() {
        let file = include_bytes!("key_store/testdata/node.jks");
        let pairs = [("ssl.keystore.location", "/keys"), ("ssl.key.password", "hunter3")];
        assert!(listener(file, &pairs).is_ok());
        let files = StoreFiles { key_store: Some(file.into()), trust_store: None };
        let in_year = |year: u64| {
            let now = UnixTime::since_unix_epoch(Duration::from_secs((year - 1970) * 365 * 86_400));
            key_store_warnings(&settings(&pairs), &files, now)
        };
        let [ignored] = &in_year(2100)[..] else { panic!("{:?}", in_year(2100)) };
        assert!(ignored.contains("/keys: ignoring one of the keys") && ignored.ends_with("is for DSA"), "{ignored}");
        assert!(in_year(2300)[1].contains("will reject the certificate: it has expired"), "{:?}", in_year(2300));
    }

    #[test]
    fn cipher_suites_have_the_names_of_java() {
        let suites = |names: &str, versions: &str| {
            let pairs = [("ssl.cipher.suites", names), ("ssl.enabled.protocols", versions)];
            (listener(stores().pem.as_bytes(), &pairs), unknown_cipher_suites(&settings(&pairs)).join(","))
        };
        let (config, unknown) =
            suites("TLS_AES_256_GCM_SHA384,TLS_RSA_WITH_AES_128_CBC_SHA,TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "");
        assert_eq!(config.expect("two are known").crypto_provider().cipher_suites.len(), 2);
        assert_eq!(unknown, "TLS_RSA_WITH_AES_128_CBC_SHA");
        let (config, _) = suites("TLS_RSA_WITH_AES_128_CBC_SHA", "");
        assert!(config.is_err_and(|error| error.message().contains("expected some of TLS_AES_256_GCM_SHA384, ")));
        let (config, _) = suites("TLS_AES_256_GCM_SHA384", "TLSv1.2");
        assert!(config.is_err_and(|error| error.message().contains("ssl.enabled.protocols")));
    }

    /// Gives one side what the other has for it.
    fn pass(from: &mut Connection, to: &mut Connection) {
        let mut sent = Vec::new();
        while from.wants_write() {
            from.write_tls(&mut sent).expect("memory takes everything");
        }
        let mut rest = &sent[..];
        while !rest.is_empty() {
            to.read_tls(&mut rest).expect("both sides read on");
            to.process_new_packets().expect("both sides agree");
        }
    }

    #[test]
    fn the_listener_orders_the_cipher_suites_if_its_setting_does() {
        let pem = stores().pem;
        let agreed = |of_listener: &str, of_client: &str| {
            let server = listener(pem.as_bytes(), &[("ssl.cipher.suites", of_listener)]).expect("known names");
            let client = settings(&[("ssl.truststore.location", "/trust"), ("ssl.cipher.suites", of_client)]);
            let files = StoreFiles { key_store: None, trust_store: Some(pem.clone().into()) };
            let client = client_config(&client, &files).expect("known names");
            let name = ServerName::try_from("node").expect("a name");
            let mut client = Connection::from(ClientConnection::new(client, name).expect("a client"));
            let mut server = Connection::from(ServerConnection::new(server).expect("a server"));
            while client.is_handshaking() || server.is_handshaking() {
                pass(&mut client, &mut server);
                pass(&mut server, &mut client);
            }
            java_name(&server.negotiated_cipher_suite().expect("the handshake is complete"))
        };
        let [short, long, other] = ["TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"];
        let (short_first, long_first) = (format!("{short},{long}"), format!("{long},{short}"));
        assert_eq!(agreed(&short_first, &long_first), short);
        assert_eq!(agreed(&long_first, &short_first), long);
        assert_eq!(agreed(&format!("{other},{long}"), &short_first), long, "the client does not have the first one");
        assert_eq!(agreed("", &short_first), short, "the client chooses");
    }

    #[test]
    fn of_several_certificates_the_client_gets_one_that_it_can_use() {
        let provider = default_provider();
        let own = |name: &str, key: KeyPair| {
            let certificate = CertificateParams::new(vec![name.to_owned()]).and_then(|params| params.self_signed(&key));
            let chain = vec![certificate.expect("a certificate").der().clone()];
            let key = PrivateKeyDer::try_from(key.serialize_der()).expect("PKCS#8");
            Arc::new(CertifiedKey::from_der(chain, key, &provider).expect("they belong together"))
        };
        let generate = || KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).expect("a key");
        let ed25519 = KeyPair::generate_for(&PKCS_ED25519).expect("a key");
        let all = OwnCertificates(vec![own("a", generate()), own("b", generate()), own("c", ed25519)]);
        let [ecdsa, eddsa] = [SignatureScheme::ECDSA_NISTP256_SHA256, SignatureScheme::ED25519];
        let table = [
            (None, vec![ecdsa, eddsa], Some(0)),
            (Some("b"), vec![ecdsa], Some(1)),
            (Some("c"), vec![ecdsa, eddsa], Some(2)),
            (Some("c"), vec![ecdsa], Some(0)),
            (Some("other"), vec![eddsa], Some(2)),
            (None, vec![SignatureScheme::RSA_PSS_SHA256], None),
        ];
        for (name, schemes, expected) in table {
            let chosen = all.choose(name, &schemes);
            let place = chosen.and_then(|chosen| all.0.iter().position(|own| Arc::ptr_eq(own, &chosen)));
            assert_eq!(place, expected, "{name:?} {schemes:?}");
        }
    }
}
