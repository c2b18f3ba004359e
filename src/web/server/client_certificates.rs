//! The users whom the certificates of clients name (mTLS), by the same rules as on a Kafka listener.

use crate::now;
use crate::tasks;
use coreline_client::now_ms;
use coreline_formats::{Error, failure};
use coreline_node::security::audit;
use coreline_node::security::limited_log::LimitedLog;
use coreline_security::distinguished_name::subject;
use coreline_security::principal_mapping::PrincipalMapping;
use coreline_security::settings::{ClientAuth, TlsSettings};
use coreline_security::tls_config::has_expired;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::time::sleep;

#[derive(Debug)]
pub(super) struct ClientCertificates {
    mapping: PrincipalMapping,
    failures: LimitedLog,
}

impl ClientCertificates {
    /// Returns `None` if the listener asks for no certificates.
    pub(super) fn of(settings: &TlsSettings) -> Result<Option<Self>, Error> {
        if settings.client_auth == ClientAuth::None {
            return Ok(None);
        }
        let mapping = PrincipalMapping::parse(&settings.mapping_rules).map_err(|error| error.to_string())?;
        Ok(Some(Self { mapping, failures: LimitedLog::of("TLS handshake with an HTTP client failed") }))
    }

    /// Returns the user of a certificate that the handshake has accepted.
    pub(super) fn user_of(&self, certificate: &[u8]) -> Result<Arc<str>, Error> {
        // A resumed session has the certificate of its first handshake, which is not checked again.
        if has_expired(certificate, now_ms().unsigned_abs() / 1000) {
            return Err("the client's certificate has expired since its first connection".into());
        }
        let subject = subject(certificate).ok_or("the subject of the client's certificate cannot be read")?;
        let name = self.mapping.name(&subject).map(Arc::from);
        name.ok_or_else(|| failure!("no rule of ssl.principal.mapping.rules applies to {subject}"))
    }

    pub(super) fn log_failure(&self, peer: SocketAddr, why: &str) {
        audit::http::login_failed(peer, "TLS", None, why);
        if let Some(rest) = self.failures.note(now(), peer, why) {
            let failures = self.failures.clone();
            tasks::spawn_local(async move {
                sleep(rest).await;
                failures.log_others(now());
            });
        }
    }
}
