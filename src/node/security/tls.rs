//! TLS: who may connect, and with which certificates.
//!
//! | file | job |
//! | --- | --- |
//! | `certificate_files` | reads certificates and keys, and notices new ones |
//! | `key_store_change_check` | checks stores before they become dynamic settings, and afterwards |
//! | `node_certificates` | refuses a certificate that other nodes would reject |
//! | `expiry_watch` | knows when the certificates expire |
//! | `handshake` | completes handshakes on helper threads |
//! | `session` | what TLS knows of a connection, without I/O: encrypted bytes go in and plain text comes out |
//! | `negotiation` | lets rustls agree with the peer on keys |
//! | `established_session` | what follows the handshake: text, new keys, alerts and tickets |
//! | `records` | encrypts and decrypts single records |
//! | `send_buffers` | the memory of encrypted bytes |
//! | `stream` | reads and writes for a session |
//! | `fuzz` | what a stranger may send |

mod certificate_files;
mod established_session;
mod expiry_watch;
mod fuzz;
mod handshake;
mod key_store_change_check;
mod negotiation;
mod node_certificates;
mod records;
mod send_buffers;
mod session;
mod stream;
#[cfg(test)]
mod tests;

pub(super) use certificate_files::read_files;
pub use expiry_watch::{ExpiryWatch, MirrorExpiryWatch, expiry_warnings};
pub use fuzz::{fuzz_client_hello, fuzz_tls_records, fuzz_tls_server};
pub(super) use handshake::HandshakePlaces;
pub use key_store_change_check::{StoreState, check_stores};
pub use node_certificates::check_node_certificates;
pub use session::TlsSession;
pub use stream::TlsStream;

use super::limited_log::LimitedLog;
use certificate_files::CertificateFiles;
use coreline_formats::{Error, failure};
use coreline_io::{IoError, IoResult, Monotonic, Runtime, Socket, Stream};
use coreline_security::Principal;
use coreline_security::distinguished_name::subject;
use coreline_security::principal_mapping::PrincipalMapping;
use coreline_security::settings::TlsSettings;
use coreline_security::tls_config::{
    StoreFiles, client_config, has_expired, key_store_warnings, server_config, unknown_cipher_suites,
};
use coreline_security::tls_errors::{in_words, of_client};
use coreline_shards::Blocking;
use handshake::HandshakeError;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ServerConfig};
use std::io::{self, ErrorKind};
use std::sync::Arc;

/// Returns the error of a connection that cannot be encrypted.
pub(super) fn refused(why: &str) -> IoError {
    IoError::new("TLS handshake", io::Error::new(ErrorKind::ConnectionAborted, why.to_owned()))
}

/// Names the protocol versions and cipher suites in the settings that are not used.
fn warn_of_ignored_settings(settings: &TlsSettings) {
    if !settings.obsolete_versions.is_empty() {
        tracing::warn!("ssl.enabled.protocols: ignoring insecure versions: {}", settings.obsolete_versions.join(", "));
    }
    let unknown = unknown_cipher_suites(settings);
    if !unknown.is_empty() {
        tracing::warn!("ssl.cipher.suites: ignoring unknown or insecure cipher suites: {}", unknown.join(", "));
    }
}

/// Returns the configuration of a listener, and logs what is wrong with its key store but does not prevent its use.
fn listener_config(settings: &TlsSettings, files: &StoreFiles) -> Result<Arc<ServerConfig>, Error> {
    let config = server_config(settings, files)?;
    if let Some(now) = config.time_provider.current_time() {
        key_store_warnings(settings, files, now).iter().for_each(|warning| tracing::warn!("{warning}"));
    }
    Ok(config)
}

/// The certificate of a listener, and whom it trusts.
#[derive(Debug)]
pub(crate) struct TlsServer {
    files: CertificateFiles<ServerConfig>,
    mapping: PrincipalMapping,
    failures: LimitedLog,
    expiring: LimitedLog,
    /// Limits how many clients are in the middle of a handshake. Those of one listener cannot keep other brokers out, who
    /// come to another one.
    places: HandshakePlaces,
}

impl TlsServer {
    /// Reads the files that the settings name.
    ///
    /// # Errors
    /// Says what is wrong with a file, and what to do.
    pub(crate) async fn load(settings: &TlsSettings, helpers: &Blocking) -> Result<Self, Error> {
        let mapping = PrincipalMapping::parse(&settings.mapping_rules).map_err(|error| error.to_string())?;
        warn_of_ignored_settings(settings);
        let files = CertificateFiles::load(settings, listener_config, helpers).await?;
        Ok(Self {
            files,
            mapping,
            failures: LimitedLog::of("TLS handshake failed"),
            expiring: LimitedLog::of("renew the certificate of a client"),
            places: HandshakePlaces::default(),
        })
    }

    /// Returns true while no further handshake may begin.
    pub(super) fn has_no_place(&self) -> bool {
        self.places.are_taken()
    }

    /// Completes the handshake of a client, once it has begun and there is a place for it. Returns the principal of its
    /// certificate, if it has one.
    ///
    /// # Errors
    /// The handshake has failed or takes too long. The kind is `PermissionDenied` unless the client has hung up.
    pub(crate) async fn accept(
        &self,
        runtime: &Runtime,
        helpers: &Blocking,
        stream: Socket,
    ) -> IoResult<(TlsStream<Socket>, Option<Principal>)> {
        let peer = stream.peer_addr();
        let log_and_refuse = |why: Error| {
            self.failures.log(runtime, peer, why.message());
            IoError::new("TLS handshake", io::Error::new(ErrorKind::PermissionDenied, why.into_message()))
        };
        let failed = |error: HandshakeError| match error {
            // Clients hang up all the time, load balancers for example: that is not worth a line.
            HandshakeError::Closed | HandshakeError::Io(_) => refused(&error.to_string()),
            error => log_and_refuse(why_client_failed(&error).into()),
        };
        // Before it takes a place: silent clients keep nobody out.
        handshake::wait_for_client(runtime, &stream).await.map_err(failed)?;
        let _place = self.places.take(runtime).await;
        let config = self.files.current(runtime.now(), helpers).await.map_err(log_and_refuse)?;
        let now = config.time_provider.current_time().map_or(0, |now| now.as_secs());
        let session = TlsSession::server(config).map_err(|error| refused(&error.to_string()))?;
        let stream = handshake::complete(runtime, helpers, stream, session).await.map_err(failed)?;
        let principal = self.principal(&stream, now).map_err(log_and_refuse)?;
        let warning = stream.peer_certificate(|der| expiry_watch::client_warning(der, now.cast_signed()));
        if let Some(warning) = warning.flatten() {
            self.expiring.log(runtime, peer, &warning);
        }
        Ok((stream, principal))
    }

    /// Returns the principal of a client's certificate; `None` if it has shown none. `now` is the time since 1970, in
    /// seconds.
    fn principal<S: Stream>(&self, stream: &TlsStream<S>, now: u64) -> Result<Option<Principal>, Error> {
        // The library checks a certificate only once: a client that comes back with a ticket does not show it again, and
        // gets new tickets each time.
        if stream.peer_certificate(|certificate| has_expired(certificate, now)) == Some(true) {
            return Err("the client's certificate has expired since its first connection".into());
        }
        let Some(subject) = stream.peer_certificate(subject) else { return Ok(None) };
        let subject = subject.ok_or("the subject of the client's certificate cannot be read")?;
        let name = self.mapping.name(&subject);
        name.map(|name| Some(Principal::user(name)))
            .ok_or_else(|| failure!("no rule of ssl.principal.mapping.rules applies to {subject}"))
    }
}

/// The certificate of the HTTP side of a node, whose connections are encrypted by a library. It is renewed like those of
/// other listeners.
#[derive(Debug)]
pub struct HttpCertificate(CertificateFiles<ServerConfig>);

impl HttpCertificate {
    /// Reads the files that the settings name.
    ///
    /// # Errors
    /// Says what is wrong with a file, and what to do.
    pub async fn load(settings: &TlsSettings, helpers: &Blocking) -> Result<Self, Error> {
        warn_of_ignored_settings(settings);
        CertificateFiles::load(settings, listener_config, helpers).await.map(Self)
    }

    /// Returns the newest configuration.
    ///
    /// # Errors
    /// The trust store of the settings cannot be loaded.
    pub async fn current(&self, now: Monotonic, helpers: &Blocking) -> Result<Arc<ServerConfig>, Error> {
        self.0.current(now, helpers).await
    }
}

/// Says why the handshake of a client has failed, and what may help.
fn why_client_failed(error: &HandshakeError) -> String {
    match error {
        HandshakeError::PlainText => {
            "the client sent plain text to a TLS listener: it needs security.protocol=SSL or SASL_SSL".to_owned()
        }
        HandshakeError::Tls(error) => of_client(error),
        other => other.to_string(),
    }
}

/// What a node needs for encrypted connections to others.
#[derive(Debug)]
pub struct TlsClient {
    files: CertificateFiles<ClientConfig>,
    checks_host: bool,
}

impl TlsClient {
    /// Reads the files that the settings name.
    ///
    /// # Errors
    /// As [`TlsServer::load`].
    pub async fn load(settings: &TlsSettings, helpers: &Blocking) -> Result<Self, Error> {
        warn_of_ignored_settings(settings);
        let files = CertificateFiles::load(settings, client_config, helpers).await?;
        Ok(Self { files, checks_host: settings.checks_host })
    }

    /// Completes the handshake with the node at `host`.
    ///
    /// # Errors
    /// The handshake has failed, or the certificate is not for that host.
    pub async fn connect(
        &self,
        runtime: &Runtime,
        helpers: &Blocking,
        stream: Socket,
        host: &str,
    ) -> IoResult<TlsStream<Socket>> {
        let name = match ServerName::try_from(host.to_owned()) {
            Ok(name) => name,
            // The name is needed for nothing else.
            Err(_) if !self.checks_host => ServerName::from(stream.peer_addr().ip()),
            Err(_) => return Err(refused(&format!("{host:?} is neither a host name nor an address"))),
        };
        let config = self.files.current(runtime.now(), helpers).await.map_err(|why| refused(why.message()))?;
        let session = TlsSession::client(config, name).map_err(|error| refused(&error.to_string()))?;
        let connected = handshake::complete(runtime, helpers, stream, session).await;
        connected.map_err(|error| refused(&why_server_failed(&error)))
    }
}

/// Says why the handshake with another node has failed, and what may help.
fn why_server_failed(error: &HandshakeError) -> String {
    match error {
        HandshakeError::Closed => "it closed the connection: check that its listener uses TLS".to_owned(),
        HandshakeError::PlainText => "it sent plain text: its listener does not use TLS".to_owned(),
        HandshakeError::Tls(error) => in_words(error),
        other => other.to_string(),
    }
}
