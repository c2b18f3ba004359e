//! Limits the files that settings may name, if those come from a client and not from the node's own file.
//!
//! The names are checked when the settings are read, without a look at any file. Whoever opens a file checks it again with its
//! symbolic links resolved.

use super::{ClientSecurity, SettingError, StoreSource, TlsSettings, TokenSource};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

/// Files, and directories with all that is below them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AllowedPaths {
    /// The setting of the node that lists them.
    pub key: &'static str,
    /// Absolute paths.
    pub paths: Vec<PathBuf>,
    /// False if trust stores may be anywhere. Unlike a key, they let nobody act as the node.
    pub limits_trust_stores: bool,
}

impl AllowedPaths {
    /// Checks the name of a file that the setting `key` has.
    ///
    /// # Errors
    /// It is not below an allowed path, or it has `..`.
    pub fn check(&self, key: &str, file: &Path) -> Result<(), SettingError> {
        let is_inside = self.paths.iter().any(|allowed| file.starts_with(allowed));
        if is_inside && file.components().all(|part| part != Component::ParentDir) {
            Ok(())
        } else {
            Err(self.refusal(key))
        }
    }

    /// Returns the one error for all files that are refused, so that it tells nothing about them.
    pub fn refusal(&self, key: &str) -> SettingError {
        SettingError::new(key, format!("expected a readable file that {} of this broker allows", self.key))
    }

    fn limit_tls(&self, tls: &mut TlsSettings, prefix: &str) -> Result<(), SettingError> {
        let trust_store = tls.trust_store.as_ref().filter(|_| self.limits_trust_stores);
        for (key, store) in
            [("ssl.keystore.location", tls.key_store.as_ref()), ("ssl.truststore.location", trust_store)]
        {
            if let Some(StoreSource::File(file)) = store.map(|store| &store.source) {
                self.check(&format!("{prefix}{key}"), file)?;
            }
        }
        tls.allowed_paths = Some(self.clone());
        Ok(())
    }

    /// Checks all files that the settings of a client name, and makes the limit part of those settings.
    ///
    /// # Errors
    /// Names the first setting whose file is not allowed.
    pub fn limit(&self, security: &mut ClientSecurity) -> Result<(), SettingError> {
        if let Some(tls) = &mut security.tls {
            self.limit_tls(tls, "")?;
        }
        let Some(login) = &mut security.login else { return Ok(()) };
        match login.tokens.as_mut().map(|tokens| &mut Arc::make_mut(tokens).source) {
            Some(TokenSource::Endpoint(endpoint)) => {
                self.limit_tls(&mut endpoint.tls, "sasl.jaas.config: the option ")?
            }
            Some(TokenSource::File(_)) => return Err(self.refusal("sasl.oauthbearer.token.endpoint.url")),
            Some(TokenSource::Unsecured(_)) | None => {}
        }
        let Some(kerberos) = &login.kerberos else { return Ok(()) };
        let (key, files) = ("sasl.jaas.config: the option keyTab or ticketCache", kerberos.environment());
        if files.is_empty() {
            // The library would use the keytab or the tickets of the node.
            return Err(self.refusal(key));
        }
        files.iter().try_for_each(|(_, file)| self.check(key, Path::new(file.trim_start_matches("FILE:"))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::{ClientLogin, KerberosLogin};
    use crate::{Mechanism, Secret, SecurityProtocol};

    fn allowed() -> AllowedPaths {
        AllowedPaths {
            key: "limit",
            paths: vec!["/etc/mirror".into(), "/etc/ca.pem".into()],
            limits_trust_stores: true,
        }
    }

    #[test]
    fn a_name_must_stay_below_an_allowed_path() {
        let passes = |file: &str| allowed().check("key", Path::new(file)).is_ok();
        assert_eq!(["/etc/mirror/a", "/etc//mirror/./b/a", "/etc/ca.pem"].map(passes), [true; 3]);
        let refused = ["/etc/mirror2/a", "/etc/mirror/../a", "etc/mirror/a", "/etc/ca.pem2", "/etc", ""];
        assert_eq!(refused.map(passes), [false; 6]);
    }

    #[test]
    fn the_stores_of_a_token_endpoint_are_limited_too() {
        let limited = |key_store: &str, option: &str| {
            let jaas = format!("M required clientId=a clientSecret=b ssl.truststore.location=\"{option}\";");
            let find = |key: &str| match key {
                "ssl.keystore.location" => Some(key_store.to_owned()),
                "sasl.mechanism" => Some("OAUTHBEARER".to_owned()),
                "sasl.oauthbearer.token.endpoint.url" => Some("https://provider/token".to_owned()),
                "sasl.jaas.config" => Some(jaas.clone()),
                _ => None,
            };
            let mut security = ClientSecurity::read(SecurityProtocol::SaslSsl, "sasl.mechanism", &find).expect("valid");
            allowed().limit(&mut security).map(|()| security).map_err(|error| error.key)
        };
        assert_eq!(limited("/node.pem", "/etc/ca.pem"), Err("ssl.keystore.location".to_owned()));
        assert_eq!(
            limited("/etc/ca.pem", "/node.pem"),
            Err("sasl.jaas.config: the option ssl.truststore.location".to_owned())
        );
        let security = limited("/etc/mirror/a", "/etc/ca.pem").expect("both are allowed");
        let tokens = security.login.and_then(|login| login.tokens).expect("OAUTHBEARER");
        let TokenSource::Endpoint(endpoint) = &tokens.source else { panic!("expected an endpoint, found {tokens:?}") };
        assert_eq!(endpoint.tls.allowed_paths, Some(allowed()));
        assert_eq!(security.tls.expect("TLS").allowed_paths, Some(allowed()));
    }

    #[test]
    fn kerberos_needs_a_keytab_or_tickets_that_are_named_and_allowed() {
        let passes = |keytab: Option<&str>, tickets: Option<&str>| {
            let (keytab, tickets) = (keytab.map(str::to_owned), tickets.map(str::to_owned));
            let kerberos = Some(Arc::new(KerberosLogin { principal: None, keytab, tickets, service: String::new() }));
            let (mechanism, user, password) = (Mechanism::Gssapi, String::new(), Secret::default());
            let login = ClientLogin { mechanism, user, password, by_token: false, tokens: None, kerberos };
            allowed().limit(&mut ClientSecurity { tls: None, login: Some(login) }).is_ok()
        };
        assert!(passes(Some("/etc/mirror/k"), None) && passes(None, Some("FILE:/etc/mirror/t")));
        assert!(!passes(None, None) && !passes(Some("/k"), None) && !passes(Some("/etc/mirror/k"), Some("/t")));
    }
}
