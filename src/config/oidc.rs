//! `coreline.http.oidc.…`: the identity provider through which users log in to the console, by OpenID Connect.

use super::{AUTHORIZER_KEY, BrokerConfig, keys};
use coreline_security::Secret;
use coreline_security::settings::{Find, HttpProxy, SettingError, TlsSettings};
use std::net::IpAddr;
use std::time::Duration;

const PREFIX: &str = "coreline.http.oidc.";
pub(super) const ISSUER: &str = keys::HTTP_OIDC_ISSUER.name;
pub(super) const PROXY_URL: &str = keys::OAUTHBEARER_PROXY_URL.name;
/// The path at which the console receives the provider's response.
const CALLBACK: &str = "/console/login/callback";

/// The identity provider through which users log in to the console.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OidcSettings {
    /// The provider's name for itself, which is also the beginning of the address of its metadata.
    pub issuer: String,
    /// The console's name at the provider.
    pub client_id: String,
    /// `None` for a public client.
    pub client_secret: Option<Secret>,
    /// Where the provider sends browsers back to. It ends with `/console/login/callback`.
    pub redirect_url: String,
    /// The scopes, separated by spaces. The first is `openid`.
    pub scope: String,
    /// The claim with the user's name.
    pub user_claim: String,
    /// What precedes that name in the user's principal.
    pub user_prefix: String,
    /// How long a session lasts.
    pub session: Duration,
    /// Whom to trust for the provider's certificate.
    pub tls: TlsSettings,
    /// `None` for a direct connection.
    pub proxy: Option<HttpProxy>,
}

/// Returns the host and port of an `http://` or `https://` URL that has no user, query or fragment.
fn authority(url: &str) -> Option<&str> {
    let rest = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://"))?;
    let is_plain = url.bytes().all(|byte| byte.is_ascii_graphic() && !b"?#\\".contains(&byte));
    rest.split('/').next().filter(|authority| is_plain && !authority.is_empty() && !authority.contains('@'))
}

/// Returns true if a URL leads to another machine without TLS.
fn is_unprotected(url: &str) -> bool {
    let authority = authority(url).unwrap_or_default();
    let host = authority.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')).map_or(authority, |(host, _)| host);
    let is_loopback = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    url.starts_with("http://") && !is_loopback && host != "localhost"
}

impl OidcSettings {
    /// Reads the settings; `None` if there is no issuer. `find` also returns the defaults.
    pub(super) fn read(find: Find<'_>, names_authorizer: bool) -> Result<Option<Self>, SettingError> {
        let trimmed = |key: &str| find(key).map(|text| text.trim().to_owned()).filter(|text| !text.is_empty());
        let text = |name: &str| trimmed(&format!("{PREFIX}{name}"));
        let wrong = |name: &str, expected: &str| SettingError {
            key: format!("{PREFIX}{name}"),
            expected: format!("expected {expected}"),
        };
        let Some(issuer) = text("issuer") else { return Ok(None) };
        if authority(&issuer).is_none() || issuer.contains("/.well-known/") {
            return Err(wrong(
                "issuer",
                "https://HOST or https://HOST/PATH, without /.well-known/openid-configuration",
            ));
        }
        let client_id = text("client.id").ok_or_else(|| wrong("client.id", "the console's ID at the provider"))?;
        let redirect_url = text("redirect.url").filter(|url| url.strip_suffix(CALLBACK).and_then(authority).is_some());
        let expected = format!("the address by which browsers reach this node, such as https://HOST:PORT{CALLBACK}");
        let redirect_url = redirect_url.ok_or_else(|| wrong("redirect.url", &expected))?;
        let scopes = text("scopes").unwrap_or_default();
        let scopes = scopes.split([',', ' ']).filter(|scope| !["", "openid"].contains(scope));
        let session_ms = text("session.ms").and_then(|text| text.parse().ok());
        let tls = TlsSettings::read(&|key| match key {
            "ssl.truststore.location" => text(key),
            "ssl.truststore.type" => Some("PEM".to_owned()),
            _ => None,
        })?;
        let proxy = trimmed(PROXY_URL).map(|url| {
            let expected = "expected http://HOST:PORT or http://USER:PASSWORD@HOST:PORT".to_owned();
            HttpProxy::parse(&url).ok_or_else(|| SettingError { key: PROXY_URL.to_owned(), expected })
        });
        let settings = Self {
            issuer,
            client_id,
            client_secret: text("client.secret").map(Secret::new),
            redirect_url,
            scope: Vec::from_iter(["openid"].into_iter().chain(scopes)).join(" "),
            user_claim: text("user.claim").ok_or_else(|| wrong("user.claim", "the name of a claim"))?,
            user_prefix: text("user.prefix").unwrap_or_default(),
            session: Duration::from_millis(session_ms.ok_or_else(|| wrong("session.ms", "a number"))?),
            tls,
            proxy: proxy.transpose()?,
        };
        if !names_authorizer {
            let expected = format!(
                "expected an authorizer, because every account of {ISSUER} would be an administrator. If that is meant, \
                 write the key with an empty value"
            );
            return Err(SettingError { key: AUTHORIZER_KEY.to_owned(), expected });
        }
        Ok(Some(settings))
    }
}

impl BrokerConfig {
    /// Returns the identity provider of the console, if it has one.
    pub fn oidc(&self) -> Option<&OidcSettings> {
        self.http_listener.as_ref()?.oidc.as_deref()
    }

    /// Tells if single sign-on lets more people in than it seems to, or if its settings have no effect.
    pub(super) fn oidc_notice(&self) -> Option<String> {
        let Some(oidc) = self.oidc() else {
            let (key, _) = self.texts().iter().find(|(key, text)| key.starts_with(PREFIX) && !text.is_empty())?;
            return Some(format!("{key} has no effect unless coreline.http.listener and {ISSUER} are set"));
        };
        let in_plain_text = [("issuer", &oidc.issuer), ("redirect.url", &oidc.redirect_url)].map(|(name, url)| {
            is_unprotected(url)
                .then(|| format!("an attacker on the network could take over logins: use https in {PREFIX}{name}"))
        });
        let all = Vec::from_iter(in_plain_text.into_iter().flatten());
        (!all.is_empty()).then(|| all.join("; "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::map;
    use coreline_formats::{Error, failure};

    const VALID: [(&str, &str); 5] = [
        (AUTHORIZER_KEY, ""),
        ("coreline.http.listener", "127.0.0.1:0"),
        (ISSUER, "https://login.example.org/"),
        ("coreline.http.oidc.client.id", "console"),
        ("coreline.http.oidc.redirect.url", "http://[::1]:8081/kafka/console/login/callback"),
    ];

    fn with(key: &str, value: &str) -> Result<BrokerConfig, Error> {
        let settings = map(&[&VALID[..], &[(key, value)]].concat());
        BrokerConfig::from_settings(settings).map_err(|errors| failure!("{}", errors[0]))
    }

    #[test]
    fn a_provider_makes_users_log_in_under_names_of_their_own() {
        let config = with("coreline.http.oidc.client.secret", "hunter2").expect("valid");
        let oidc = config.oidc().expect("it has an issuer");
        assert_eq!([&oidc.user_prefix, &oidc.user_claim, &oidc.scope], ["oidc:", "sub", "openid profile email"]);
        assert!(oidc.client_secret.is_some() && !format!("{oidc:?}").contains("hunter2"));
        assert!(config.http_listener.is_some_and(|http| http.needs_login));
        let shared = with("coreline.http.oidc.user.prefix", "").expect("valid");
        assert_eq!(shared.oidc().map(|oidc| oidc.user_prefix.as_str()), Some(""));
        assert_eq!(with(PROXY_URL, "http://proxy:1").expect("valid").unused.len(), 0);
    }

    #[test]
    fn a_setting_that_cannot_work_is_named() {
        for (name, value) in [
            ("issuer", "login.example.org"),
            ("issuer", "https://me:secret@login.example.org"),
            ("issuer", "https://login.example.org/.well-known/openid-configuration"),
            ("client.id", ""),
            ("redirect.url", "https://kafka.example.org/"),
            ("redirect.url", "https://console/login/callback"),
            ("user.claim", ""),
        ] {
            let key = format!("{PREFIX}{name}");
            let error = with(&key, value).expect_err(value);
            assert!(error.message().starts_with(&format!("{key}: expected")), "{error}");
        }
    }

    #[test]
    fn weak_and_useless_settings_get_a_notice() {
        let notice = |key, value| with(key, value).expect("valid").oidc_notice().unwrap_or_default();
        assert_eq!(notice("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"), "");
        assert_eq!(notice(ISSUER, "http://localhost:1"), "");
        assert!(notice(ISSUER, "http://login.example.org").ends_with("use https in coreline.http.oidc.issuer"));
        assert!(notice(ISSUER, "").contains("has no effect"));
    }

    #[test]
    fn all_accounts_are_administrators_only_if_the_file_says_so() {
        let errors = BrokerConfig::from_settings(map(&VALID[1..])).expect_err("it names no authorizer");
        assert!(errors[0].to_string().starts_with(AUTHORIZER_KEY), "{errors:?}");
    }
}
