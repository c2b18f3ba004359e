//! Certificates for a test, and clients that use them.

use super::wire::connect;
use coreline_security::certificate_authority::Authority;
use coreline_security::settings::TlsSettings;
use coreline_security::tls_config::{StoreFiles, client_config};
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};
use std::fs;
use std::net::TcpStream;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

const DAY: Duration = Duration::from_secs(86_400);

/// Returns a time that has begun and not ended.
pub(super) fn valid() -> Range<SystemTime> {
    let now = SystemTime::now();
    now - DAY..now + DAY
}

/// Returns a time that is over.
pub(super) fn over() -> Range<SystemTime> {
    let now = SystemTime::now();
    now - 2 * DAY..now - DAY
}

pub(super) fn authority(name: &str) -> Authority {
    Authority::create(name, valid()).expect("an authority").0
}

/// Returns a certificate with its key.
pub(super) fn issue(by: &Authority, name: &str, valid: Range<SystemTime>) -> String {
    by.issue(name, vec!["127.0.0.1".to_owned(), "localhost".to_owned()], valid).expect("a certificate")
}

/// Replaces a file as renewals do it: nobody reads half of it.
pub(super) fn replace(file: &Path, text: &str) {
    let new = file.with_extension("new");
    fs::write(&new, text).expect("written");
    fs::rename(new, file).expect("in its place");
}

/// Writes the files of a node. Returns the settings that name them, and the file with its certificate.
pub(super) fn settings_of_node(dir: &Path, by: &Authority) -> (Vec<String>, PathBuf) {
    let (own, trusted) = (dir.join("node.pem"), dir.join("ca.pem"));
    replace(&own, &issue(by, "node", valid()));
    replace(&trusted, by.certificate());
    let settings = [
        "coreline.cores=1".to_owned(),
        "ssl.keystore.type=PEM".to_owned(),
        format!("ssl.keystore.location={}", own.display()),
        "ssl.truststore.type=PEM".to_owned(),
        format!("ssl.truststore.location={}", trusted.display()),
    ];
    (settings.to_vec(), own)
}

pub(super) type TlsClient = StreamOwned<ClientConnection, TcpStream>;

/// Connects as a client that trusts an authority, with a certificate of its own or without. The handshake takes place
/// with the first request.
pub(super) fn connect_tls(address: &str, trusted: &Authority, own: Option<&str>) -> TlsClient {
    let find = |key: &str| match key {
        "ssl.truststore.type" | "ssl.keystore.type" => Some("PEM".to_owned()),
        "ssl.truststore.certificates" => Some(trusted.certificate().to_owned()),
        "ssl.keystore.certificate.chain" => own.map(str::to_owned),
        _ => None,
    };
    let settings = TlsSettings::read(&find).expect("valid settings");
    let config = client_config(&settings, &StoreFiles::default()).expect("valid certificates");
    let name = ServerName::try_from("127.0.0.1").expect("an address");
    StreamOwned::new(ClientConnection::new(config, name).expect("a client"), connect(address))
}
