//! Refuses a certificate with which this node could serve clients, but never connect to the other nodes.

use super::certificate_files::read_quietly;
use coreline_config::BrokerConfig;
use coreline_formats::{Error, failure};
use coreline_security::settings::ClientAuth;
use coreline_security::tls_config::is_only_for_servers;
use rustls::pki_types::UnixTime;
use std::time::Duration;

/// Checks the certificates for connections to other nodes by mTLS. This node's settings stand for theirs. It reads files: call it
/// on a helper thread. Those that it cannot read are left to whoever loads them.
///
/// # Errors
/// The extended key usage of a certificate lacks `clientAuth`.
pub fn check_node_certificates(config: &BrokerConfig, now_ms: i64) -> Result<(), Error> {
    let now = UnixTime::since_unix_epoch(Duration::from_millis(now_ms.unsigned_abs()));
    let all = [("controllers", &config.to_controllers), ("brokers", &config.to_brokers)];
    for (others, security) in all.into_iter().filter(|(_, to)| config.quorum.needs_others() && to.login.is_none()) {
        let Some(tls) = security.tls.as_ref().filter(|tls| tls.client_auth != ClientAuth::None) else { continue };
        let (_, settings) = tls.current();
        if read_quietly(&settings).is_ok_and(|files| is_only_for_servers(&settings, &files, now)) {
            return Err(failure!(
                "ssl.keystore.location: this node connects to the {others} by mTLS, but the extended key usage of its \
                 certificate lacks clientAuth, so they would reject it. Issue a certificate with serverAuth and clientAuth"
            ));
        }
    }
    Ok(())
}
