//! The address and the security settings of a source.

use coreline_cluster::controller::mirrors::SourceAccess;
use coreline_config::{BrokerConfig, Endpoint};
use coreline_formats::{Error, failure};
use coreline_security::SecurityProtocol;
use coreline_security::keyring::{KeyId, Keyring, Place};
use coreline_security::settings::{ClientSecurity, TlsSettings, TokenSource};

/// The most bytes in all security settings of a link, which every node keeps in memory.
const SECURITY_BYTES_MAX: usize = 256 << 10;

/// Returns the stored settings of a source in plain form.
///
/// # Errors
/// Names a setting that cannot be decrypted, and says what to do.
pub(crate) fn decrypt(stored: &SourceAccess, keys: &Keyring) -> Result<SourceAccess, Error> {
    let mut access = stored.clone();
    for (key, value) in &mut access.security {
        if KeyId::of(value.expose()) == Some(KeyId::LEFT_OUT) {
            return Err("the backup has left out the credentials of the source, because they were not encrypted; set them again \
                        with --from and --source-config".into());
        }
        let plain = keys.decrypt(&Place::of_mirror(&stored.bootstrap, key), value.expose());
        *value = plain.map_err(|error| format!("{key} of the source: {error}"))?;
    }
    Ok(access)
}

/// Returns the TLS settings with which this node connects to a source; `None` without TLS, or if it cannot use the settings.
pub fn tls_of_source(config: &BrokerConfig, stored: &SourceAccess) -> Option<TlsSettings> {
    let (_, mut security) = read(&decrypt(stored, &config.credential_keys).ok()?).ok()?;
    if let Some(allowed) = config.mirror_paths() {
        allowed.limit(&mut security).ok()?;
    }
    security.tls
}

/// Reads the bootstrap servers and the security settings.
///
/// # Errors
/// Says what is wrong, without any value of a security setting.
pub(crate) fn read(access: &SourceAccess) -> Result<(Vec<Endpoint>, ClientSecurity), Error> {
    let endpoint = |text: &str| {
        let parsed = Endpoint::parse(text.trim()).filter(|endpoint| !endpoint.host.is_empty() && endpoint.port > 0);
        parsed.ok_or_else(|| format!("expected HOST:PORT as the address of the source, found '{text}'"))
    };
    let endpoints = access.bootstrap.split(',').map(endpoint).collect::<Result<_, _>>()?;
    if access.security.iter().map(|(key, value)| key.len() + value.expose().len()).sum::<usize>() > SECURITY_BYTES_MAX {
        return Err(failure!("the security settings of a source may have at most {} KiB", SECURITY_BYTES_MAX >> 10));
    }
    let find = |key: &str| match access.security.get(key) {
        Some(value) => Some(String::from_utf8_lossy(value.expose()).into_owned()),
        // The default of Kafka's clients.
        None => (key == "sasl.mechanism").then(|| "GSSAPI".to_owned()),
    };
    let protocol = match find("security.protocol") {
        None if access.security.is_empty() => Some(SecurityProtocol::Plaintext),
        text => text.and_then(|text| SecurityProtocol::parse(&text)),
    };
    let names = || SecurityProtocol::ALL.map(SecurityProtocol::name).join(", ");
    let protocol = protocol.ok_or_else(|| format!("security.protocol of the source: expected one of {}", names()))?;
    let security = ClientSecurity::read(protocol, "sasl.mechanism", &find).map_err(|error| error.to_string())?;
    let tokens = security.login.as_ref().and_then(|login| login.tokens.as_ref());
    if tokens.is_some_and(|tokens| matches!(tokens.source, TokenSource::File(_))) {
        // Otherwise a client could make the brokers send one of their files to an address of its choice.
        return Err(
            "sasl.oauthbearer.token.endpoint.url: a mirror does not read tokens from files; use an https URL".into()
        );
    }
    Ok((endpoints, security))
}
