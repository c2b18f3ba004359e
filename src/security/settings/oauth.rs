//! The settings of OAUTHBEARER: `sasl.oauthbearer.…`, `sasl.login.…`, and the options of Kafka's login module in
//! `sasl.jaas.config`.

use super::sasl::{JAAS, jaas, key_of};
use super::{Find, SettingError, TlsSettings, items};
use crate::oauth::claims::{SignedRules, UnsecuredRules};
use crate::oauth::key_refresh::RefreshTimes;
use crate::oauth::message::is_extension;
use crate::oauth::token_request::ClientCredentials;
use crate::oauth::unsecured_login::{self, UnsecuredLogin};
use crate::protocol::Mechanism;
use crate::secret::Secret;
use coreline_formats::cold::Gather;
use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

const KEYS_URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";
const PROXY_URL: &str = "coreline.oauthbearer.proxy.url";
/// How often tokens with unknown keys can make a node ask the identity provider.
const HURRY_AFTER: Duration = Duration::from_secs(10);
/// The classes that Kafka's users choose have names in this package, or below it.
const PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer.";
/// The options of Kafka's validator for tokens without a signature begin with it.
const UNSECURED: &str = "unsecuredValidator";

/// Where a key set or a token is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    /// `file:/path`.
    File(PathBuf),
    /// `https://host/path`, or the same with `http`.
    Url(String),
}

impl Address {
    /// Parses an address; `None` if it has another form.
    fn parse(text: &str) -> Option<Self> {
        if let Some(path) = text.strip_prefix("file:") {
            // As in Java, a host between two slashes and the path has no meaning.
            let path = path.strip_prefix("//").map_or(Some(path), |rest| Some(&rest[rest.find('/')?..]))?;
            return path.starts_with('/').then(|| Self::File(PathBuf::from(path)));
        }
        let (scheme, rest) = text.split_once("://")?;
        let host = rest.split(['/', '?', '#']).next()?;
        let is_known = ["http", "https"].contains(&scheme.to_lowercase().as_str());
        // A password in it would get into the log.
        let is_host = !host.is_empty() && !host.contains('@');
        (is_known && is_host && text.bytes().all(|byte| byte.is_ascii_graphic())).then(|| Self::Url(text.to_owned()))
    }

    /// Returns true if somebody on the way could read or change what is there.
    pub fn is_unprotected(&self) -> bool {
        matches!(self, Self::Url(url) if url.get(..5).is_some_and(|scheme| scheme.eq_ignore_ascii_case("http:")))
    }
}

/// Leaves out what follows a question mark, which may be secret.
impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => path.display().fmt(f),
            Self::Url(url) => f.write_str(url.split('?').next().unwrap_or_default()),
        }
    }
}

/// `coreline.oauthbearer.proxy.url`: the HTTP proxy through which an identity provider is reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpProxy {
    /// The whole URL, which may have a user and a password.
    pub url: Secret,
    /// `HOST:PORT`, for messages.
    pub address: String,
}

impl HttpProxy {
    /// Parses `http://[USER:PASSWORD@]HOST:PORT`, where the scheme is optional; `None` if the text has another form.
    pub fn parse(text: &str) -> Option<Self> {
        let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
        let authority = rest.strip_suffix('/').unwrap_or(rest);
        let address = authority.rsplit('@').next()?;
        let (host, port) = address.rsplit_once(':')?;
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~%!$&'()*+,;=:@[]".contains(&byte);
        let is_valid = scheme.eq_ignore_ascii_case("http") && !host.is_empty() && port.parse::<u16>().is_ok();
        (is_valid && authority.bytes().all(is_allowed))
            .then(|| Self { url: Secret::new(format!("http://{authority}")), address: address.to_owned() })
    }
}

/// Where the keys of an identity provider are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeySource {
    /// `sasl.oauthbearer.jwks.endpoint.url`.
    pub address: Address,
    /// When to fetch them again.
    pub times: RefreshTimes,
    /// Whom to trust: the options `ssl.…` of the login module.
    pub tls: TlsSettings,
    /// `None` for a direct connection.
    pub proxy: Option<HttpProxy>,
}

/// How a listener checks the access tokens of its clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TokenCheck {
    /// An identity provider has signed them.
    Signed {
        /// The provider's keys.
        source: Box<KeySource>,
        /// What the tokens must say.
        rules: SignedRules,
    },
    /// Whatever a client says is believed.
    Unsecured(UnsecuredRules),
}

impl TokenCheck {
    /// Reads the settings of a listener.
    ///
    /// # Errors
    /// The first one that cannot be used, or is missing.
    pub(super) fn read(find: Find<'_>) -> Result<Self, SettingError> {
        let settings = Settings::read(find)?;
        let classes = ["OAuthBearerValidatorCallbackHandler", "OAuthBearerUnsecuredValidatorCallbackHandler"];
        let class = settings.class("sasl.server.callback.handler.class", &classes)?;
        settings.class("sasl.oauthbearer.jwt.validator.class", &["BrokerJwtValidator", "DefaultJwtValidator"])?;
        let is_unsecured = class.map_or_else(|| settings.asks_for(UNSECURED, KEYS_URL), |class| class == classes[1]);
        if is_unsecured {
            return settings.unsecured_rules().map(Self::Unsecured);
        }
        let address = settings.address(KEYS_URL, "of the identity provider's keys")?;
        let ms = |key: &str, default| -> Result<Duration, SettingError> {
            Ok(Duration::from_millis(settings.number(&format!("sasl.oauthbearer.jwks.endpoint.{key}"), default)?))
        };
        let of_server = RefreshTimes {
            every: ms("refresh.ms", 3_600_000)?,
            retry_after: ms("retry.backoff.ms", 100)?,
            retry_after_max: ms("retry.backoff.max.ms", 10_000)?,
            hurry_after: HURRY_AFTER,
        };
        let times = if matches!(address, Address::File(_)) { RefreshTimes::OF_FILES } else { of_server };
        let text = |key: &str| settings.text(&format!("sasl.oauthbearer.{key}"));
        let skew = settings.number("sasl.oauthbearer.clock.skew.seconds", 30)?;
        let rules = SignedRules {
            audiences: items(&text("expected.audience").unwrap_or_default()).map(str::to_owned).collect(),
            any_audience: settings.allows_any("audience")?,
            issuer: text("expected.issuer"),
            user_claim: text("sub.claim.name").unwrap_or_else(|| "sub".to_owned()),
            scope_claim: text("scope.claim.name").unwrap_or_else(|| "scope".to_owned()),
            clock_skew_ms: i64::try_from(skew.saturating_mul(1000)).unwrap_or(i64::MAX),
        };
        let source = KeySource { address, times, tls: settings.tls()?, proxy: settings.proxy()? };
        // A provider may sign the tokens of all its tenants with the same keys.
        if rules.issuer.is_none() && !settings.allows_any("issuer")? {
            let expected = "expected the issuer of the access tokens. To accept every issuer that uses these keys, set \
                            sasl.oauthbearer.allow.unverified.issuer=true";
            return Err(SettingError::new("sasl.oauthbearer.expected.issuer", expected));
        }
        Ok(Self::Signed { source: Box::new(source), rules })
    }
}

/// How a client gets the access tokens with which it logs in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenLogin {
    /// Where they come from.
    pub source: TokenSource,
    /// What the client sends beside its token, by name: the options `extension_…` of the login module.
    pub extensions: BTreeMap<String, String>,
}

/// Where access tokens come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TokenSource {
    /// A file has one. Somebody else replaces it in time.
    File(PathBuf),
    /// An identity provider issues them.
    Endpoint(Box<TokenEndpoint>),
    /// The client makes them itself.
    Unsecured(UnsecuredLogin),
}

/// An identity provider that issues access tokens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenEndpoint {
    /// `sasl.oauthbearer.token.endpoint.url`.
    pub url: String,
    /// How the client proves who it is.
    pub credentials: ClientCredentials,
    /// `sasl.login.connect.timeout.ms`.
    pub connect_within: Duration,
    /// `sasl.login.read.timeout.ms`.
    pub answer_within: Duration,
    /// Whom to trust: the options `ssl.…` of the login module.
    pub tls: TlsSettings,
    /// `None` for a direct connection.
    pub proxy: Option<HttpProxy>,
}

impl TokenLogin {
    /// Reads the settings of a client.
    ///
    /// # Errors
    /// As [`TokenCheck::read`].
    pub(super) fn read(find: Find<'_>) -> Result<Self, SettingError> {
        let settings = Settings::read(find)?;
        let classes = ["OAuthBearerLoginCallbackHandler", "OAuthBearerUnsecuredLoginCallbackHandler"];
        let class = settings.class("sasl.login.callback.handler.class", &classes)?;
        let retrievers = ["DefaultJwtRetriever", "ClientCredentialsJwtRetriever", "FileJwtRetriever"];
        settings.class("sasl.oauthbearer.jwt.retriever.class", &retrievers)?;
        let asks = || settings.asks_for(unsecured_login::OPTIONS, TOKEN_URL);
        if class.map_or_else(asks, |class| class == classes[1]) {
            let login =
                UnsecuredLogin::read(&settings.options).map_err(|why| SettingError::new(JAAS, why.into_message()))?;
            let extensions = settings.extensions(&format!("{}Extension_", unsecured_login::OPTIONS))?;
            return Ok(Self { source: TokenSource::Unsecured(login), extensions });
        }
        let source = match settings.address(TOKEN_URL, "at which the identity provider issues tokens")? {
            Address::File(path) => TokenSource::File(path),
            Address::Url(url) => TokenSource::Endpoint(Box::new(settings.endpoint(url)?)),
        };
        Ok(Self { source, extensions: settings.extensions("extension_")? })
    }
}

/// Finds the settings of OAUTHBEARER. Those of the mechanism, `oauthbearer.sasl.…`, take precedence.
struct Settings<'a> {
    find: Find<'a>,
    /// The options of the login module.
    options: BTreeMap<String, Secret>,
}

impl<'a> Settings<'a> {
    fn read(find: Find<'a>) -> Result<Self, SettingError> {
        let options = jaas(find, Mechanism::Oauthbearer)?.map(|entry| entry.options).unwrap_or_default();
        Ok(Self { find, options })
    }

    /// Returns the text of a setting; `None` if it is missing or empty.
    fn text(&self, key: &str) -> Option<String> {
        let found = (self.find)(&key_of(Mechanism::Oauthbearer, key)).or_else(|| (self.find)(key));
        found.map(|text| text.trim().to_owned()).filter(|text| !text.is_empty())
    }

    /// Returns an option of the login module; `None` if it is missing or empty.
    fn option(&self, name: &str) -> Option<String> {
        let text = std::str::from_utf8(self.options.get(name)?.expose()).ok()?.trim();
        (!text.is_empty()).then(|| text.to_owned())
    }

    /// Returns true if the login module has options with this prefix, and the setting `instead` is missing.
    fn asks_for(&self, prefix: &str, instead: &str) -> bool {
        self.options.keys().any(|option| option.starts_with(prefix)) && self.text(instead).is_none()
    }

    fn number(&self, key: &str, default: u64) -> Result<u64, SettingError> {
        let number = self.text(key).map_or(Ok(default), |text| text.parse());
        number.map_err(|_| SettingError::new(key, "expected a number"))
    }

    /// Returns true if no value of a claim is expected, and a setting allows any. An explicit `false` needs a value.
    fn allows_any(&self, claim: &str) -> Result<bool, SettingError> {
        let [expected, allow] = ["expected", "allow.unverified"].map(|kind| format!("sasl.oauthbearer.{kind}.{claim}"));
        match self.text(&allow).filter(|_| self.text(&expected).is_none()) {
            None => Ok(false),
            Some(text) if text.eq_ignore_ascii_case("true") => Ok(true),
            Some(_) => Err(SettingError::new(&expected, format!("expected a value, because {allow} is false"))),
        }
    }

    /// Returns the address in a setting. `what` says what is there.
    fn address(&self, key: &str, what: &str) -> Result<Address, SettingError> {
        let address = self.text(key).and_then(|text| Address::parse(&text));
        let expected = || format!("expected the address {what}, as https://HOST/PATH or file:/PATH");
        address.ok_or_else(|| SettingError::new(key, expected()))
    }

    /// Returns which of these classes a setting names; `None` if it is missing.
    fn class<'k>(&self, key: &str, known: &[&'k str]) -> Result<Option<&'k str>, SettingError> {
        let Some(class) = self.text(key) else { return Ok(None) };
        // Older versions of Kafka have some of them in other packages.
        let name = class.strip_prefix(PACKAGE).and_then(|name| name.rsplit('.').next());
        let found = known.iter().find(|known| Some(**known) == name);
        let expected = || format!("expected {PACKAGE}{}: other classes cannot be loaded", known.join(" or …"));
        found.map(|known| Some(*known)).ok_or_else(|| SettingError::new(key, expected()))
    }

    /// Returns the settings of connections to the identity provider. As in Kafka, they are not those of the listener.
    fn tls(&self) -> Result<TlsSettings, SettingError> {
        let find = |key: &str| Some(String::from_utf8_lossy(self.options.get(key)?.expose()).into_owned());
        let wrong = |error: SettingError| SettingError::new(JAAS, format!("the option {error}"));
        TlsSettings::read(&find).map_err(wrong)
    }

    fn proxy(&self) -> Result<Option<HttpProxy>, SettingError> {
        let expected =
            "expected http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, with special characters percent-encoded";
        let parse = |text: String| HttpProxy::parse(&text).ok_or_else(|| SettingError::new(PROXY_URL, expected));
        self.text(PROXY_URL).map(parse).transpose()
    }

    fn unsecured_rules(&self) -> Result<UnsecuredRules, SettingError> {
        let option = |name: &str| self.option(&format!("{UNSECURED}{name}"));
        let wrong = |name: &str, expected: &str| SettingError::new(JAAS, format!("{UNSECURED}{name}: {expected}"));
        let scopes: Vec<String> =
            option("RequiredScope").unwrap_or_default().split_whitespace().map(str::to_owned).collect();
        // They are told to clients in JSON.
        let is_scope = |scope: &String| scope.bytes().all(|byte| byte.is_ascii_graphic() && !b"\"\\".contains(&byte));
        if !scopes.iter().all(is_scope) {
            return Err(wrong(
                "RequiredScope",
                "expected printable ASCII characters other than quotes and backslashes",
            ));
        }
        let skew = option("AllowableClockSkewMs").map_or(Ok(0), |text| text.parse::<u32>());
        let skew = skew.map_err(|_| wrong("AllowableClockSkewMs", "expected a non-negative number"))?;
        Ok(UnsecuredRules {
            user_claim: option("PrincipalClaimName").unwrap_or_else(|| "sub".to_owned()),
            scope_claim: option("ScopeClaimName").unwrap_or_else(|| "scope".to_owned()),
            scopes,
            clock_skew_ms: i64::from(skew),
        })
    }

    fn endpoint(&self, url: String) -> Result<TokenEndpoint, SettingError> {
        let needed = |key: &str, option: &str| {
            let found = self.text(key).or_else(|| self.option(option));
            found.ok_or_else(|| {
                SettingError::new(key, "expected the client credentials registered with the identity provider")
            })
        };
        let credentials = ClientCredentials {
            id: needed("sasl.oauthbearer.client.credentials.client.id", "clientId")?,
            secret: Secret::new(needed("sasl.oauthbearer.client.credentials.client.secret", "clientSecret")?),
            scope: self.text("sasl.oauthbearer.scope").or_else(|| self.option("scope")),
            encodes: self
                .text("sasl.oauthbearer.header.urlencode")
                .is_some_and(|text| text.eq_ignore_ascii_case("true")),
        };
        let within = |key: &str| self.number(key, 10_000).map(|ms| Duration::from_millis(ms.max(1)));
        let connect_within = within("sasl.login.connect.timeout.ms")?;
        let answer_within = within("sasl.login.read.timeout.ms")?;
        Ok(TokenEndpoint { url, credentials, connect_within, answer_within, tls: self.tls()?, proxy: self.proxy()? })
    }

    /// Returns the options with this prefix, without it.
    fn extensions(&self, prefix: &str) -> Result<BTreeMap<String, String>, SettingError> {
        let named = self.options.iter().filter_map(|(option, value)| Some((option.strip_prefix(prefix)?, value)));
        let extension = |(name, value): (&str, &Secret)| {
            let value = String::from_utf8_lossy(value.expose()).into_owned();
            let expected = || format!("{prefix}{name}: expected a name of letters, but not auth, and a value in ASCII");
            let is_valid = is_extension(name, &value);
            if is_valid { Ok((name.to_owned(), value)) } else { Err(SettingError::new(JAAS, expected())) }
        };
        named.map(extension).try_gather()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";

    const ISSUER: (&str, &str) = ("sasl.oauthbearer.expected.issuer", "https://h");

    /// Returns what finds settings, which have an issuer unless they say otherwise. The last one is the options of the login module.
    fn settings(pairs: &[(&str, &str)], options: &str) -> impl Fn(&str) -> Option<String> {
        let jaas = format!("{MODULE} {options};");
        move |key| match key {
            JAAS => Some(jaas.clone()),
            _ => pairs.iter().chain([&ISSUER]).find(|(known, _)| *known == key).map(|(_, value)| (*value).to_owned()),
        }
    }

    #[test]
    fn a_proxy_is_shown_without_its_password() {
        for (text, expected) in [
            ("http://proxy:3128/", Some("proxy:3128")),
            ("proxy:3128", Some("proxy:3128")),
            ("HTTP://me:hunter2@[::1]:80", Some("[::1]:80")),
            ("http://me:hunter2", None),
            ("http://me:hunter2/x@proxy:80", None),
            ("https://proxy:3128", None),
            ("socks5://proxy:1080", None),
            ("http://proxy", None),
        ] {
            let pairs = [(KEYS_URL, "https://h/keys"), (PROXY_URL, text)];
            let read = TokenCheck::read(&settings(&pairs, ""));
            assert!(!format!("{read:?}").contains("hunter2"), "{read:?}");
            match read {
                Ok(TokenCheck::Signed { source, .. }) => {
                    assert!(
                        expected.is_some() && source.proxy.map(|proxy| proxy.address).as_deref() == expected,
                        "{text}"
                    );
                }
                other => assert!(expected.is_none() && other.is_err_and(|error| error.key == PROXY_URL), "{text}"),
            }
        }
    }

    #[test]
    fn addresses_are_files_or_servers() {
        let file = |path: &str| Some(Address::File(PathBuf::from(path)));
        let url = |text: &str| Some(Address::Url(text.to_owned()));
        let table = [
            ("file:/a/b", file("/a/b")),
            ("file:///a/b", file("/a/b")),
            ("file://host/a", file("/a")),
            ("https://h:8/a?b=c", url("https://h:8/a?b=c")),
            ("HTTP://[::1]", url("HTTP://[::1]")),
            ("file:a", None),
            ("file://a", None),
            ("/a/b", None),
            ("ftp://h/", None),
            ("https:///a", None),
            ("https://user:password@h/", None),
            ("https://h/a b", None),
            ("", None),
        ];
        for (text, expected) in table {
            assert_eq!(Address::parse(text), expected, "{text}");
        }
        let shown = Address::parse("https://h/a?key=secret").map(|address| address.to_string());
        assert_eq!(shown.as_deref(), Some("https://h/a"));
        let unprotected = ["http://h", "HTTP://h", "https://h", "file:/http:"].map(Address::parse);
        assert_eq!(unprotected.map(|address| address.is_some_and(|a| a.is_unprotected())), [true, true, false, false]);
    }

    #[test]
    fn the_defaults_are_those_of_kafka() {
        let pairs = [(KEYS_URL, "https://h/keys")];
        let Ok(TokenCheck::Signed { source, rules }) = TokenCheck::read(&settings(&pairs, "")) else {
            panic!("the keys are known")
        };
        let times = source.times;
        let all = [times.every, times.retry_after, times.retry_after_max].map(|time| time.as_millis());
        assert_eq!((all, rules.clock_skew_ms), ([3_600_000, 100, 10_000], 30_000));
        let claims = (rules.user_claim.as_str(), rules.scope_claim.as_str());
        assert_eq!((claims, rules.audiences.len(), rules.issuer.as_deref()), (("sub", "scope"), 0, Some(ISSUER.1)));
    }

    #[test]
    fn settings_of_the_mechanism_take_precedence() {
        let pairs = [
            (KEYS_URL, "https://h/keys"),
            ("oauthbearer.sasl.oauthbearer.jwks.endpoint.url", " file:/keys "),
            ("sasl.oauthbearer.expected.audience", "a, b"),
            ("sasl.oauthbearer.jwt.validator.class", "org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator"),
        ];
        let read = TokenCheck::read(&settings(&pairs, "ssl.truststore.type=PEM ssl.truststore.location=\"/ca\""));
        let Ok(TokenCheck::Signed { source, rules }) = read else { panic!("the keys are known") };
        assert_eq!((source.address, rules.audiences), (Address::File("/keys".into()), vec!["a".into(), "b".into()]));
        assert_eq!(source.times, RefreshTimes::OF_FILES);
        assert!(source.tls.trust_store.is_some());
    }

    #[test]
    fn claims_stay_unverified_only_where_that_is_allowed() {
        let any_audience = |more: &[(&str, &str)]| {
            let pairs = [&[(KEYS_URL, "https://h/keys")], more].concat();
            let read = TokenCheck::read(&settings(&pairs, "")).map_err(|error| error.to_string())?;
            Ok::<_, String>(matches!(read, TokenCheck::Signed { rules, .. } if rules.any_audience))
        };
        let (audience, issuer) =
            ("sasl.oauthbearer.allow.unverified.audience", "sasl.oauthbearer.allow.unverified.issuer");
        assert_eq!(any_audience(&[]), Ok(false));
        let no_issuer = (ISSUER.0, "");
        assert!(any_audience(&[no_issuer]).is_err_and(|why| why.starts_with(ISSUER.0)));
        assert_eq!(any_audience(&[(audience, "true"), (issuer, "true"), no_issuer]), Ok(true));
        for allow in ["true", "false"] {
            assert_eq!(any_audience(&[(audience, allow), ("sasl.oauthbearer.expected.audience", "a")]), Ok(false));
        }
        for key in [audience, issuer] {
            assert!(any_audience(&[(key, "false"), no_issuer]).expect_err(key).contains(key));
        }
    }

    #[test]
    fn unsecured_tokens_are_believed_only_if_somebody_asks_for_it() {
        let options = "unsecuredValidatorRequiredScope=\"a b\" unsecuredValidatorAllowableClockSkewMs=7";
        let Ok(TokenCheck::Unsecured(rules)) = TokenCheck::read(&settings(&[], options)) else { panic!("unsecured") };
        assert_eq!((rules.user_claim.as_str(), rules.scopes.len(), rules.clock_skew_ms), ("sub", 2, 7));
        let class = |name: &str| format!("{PACKAGE}{name}");
        let unsecured = class("internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler");
        let secured = class("OAuthBearerValidatorCallbackHandler");
        let (key, url) = ("sasl.server.callback.handler.class", (KEYS_URL, "file:/keys"));
        let is_unsecured = |pairs: &[(&str, &str)], options: &str| {
            TokenCheck::read(&settings(pairs, options)).map(|check| matches!(check, TokenCheck::Unsecured(_)))
        };
        assert_eq!(is_unsecured(&[(key, unsecured.as_str()), url], ""), Ok(true));
        assert_eq!(is_unsecured(&[(key, secured.as_str()), url], options), Ok(false));
        assert_eq!(is_unsecured(&[url], options), Ok(false), "keys that are there are used");
        let of_clients = class("ClientJwtValidator");
        let validator = ("sasl.oauthbearer.jwt.validator.class", of_clients.as_str());
        for (pairs, options, expected) in [
            (&[][..], "", KEYS_URL),
            (&[(key, secured.as_str())][..], options, KEYS_URL),
            (&[(KEYS_URL, "keys.json")][..], "", KEYS_URL),
            (&[(key, "com.acme.Validator"), url][..], "", key),
            (&[validator, url][..], "", validator.0),
            (&[][..], "unsecuredValidatorRequiredScope=\"a\\\"\"", "sasl.jaas.config: unsecuredValidatorRequiredScope"),
            (&[][..], "unsecuredValidatorAllowableClockSkewMs=-1", "sasl.jaas.config: unsecuredValidatorAllowable"),
            (&[url][..], "ssl.truststore.type=BKS", "sasl.jaas.config: the option ssl.truststore.type"),
        ] {
            let error = is_unsecured(pairs, options).expect_err(expected).to_string();
            assert!(error.starts_with(expected), "{error}");
        }
    }

    #[test]
    fn clients_have_a_source_of_tokens() {
        let read = |pairs: &[(&str, &str)], options: &str| TokenLogin::read(&settings(pairs, options));
        let url = (TOKEN_URL, "https://h/token");
        let by_options = read(&[url], "clientId=a clientSecret=b scope=c extension_trace=7").expect("valid");
        let TokenSource::Endpoint(endpoint) = &by_options.source else { panic!("{by_options:?}") };
        let ClientCredentials { id, secret, scope, encodes } = &endpoint.credentials;
        assert_eq!((id.as_str(), secret.is(b"b"), scope.as_deref(), encodes), ("a", true, Some("c"), &false));
        assert_eq!(
            (endpoint.connect_within, endpoint.answer_within),
            (Duration::from_secs(10), Duration::from_secs(10))
        );
        assert_eq!(by_options.extensions, BTreeMap::from([("trace".to_owned(), "7".to_owned())]));

        let client = "sasl.oauthbearer.client.credentials.client";
        let (id, secret) = (format!("{client}.id"), format!("{client}.secret"));
        let keys =
            [url, (id.as_str(), "x"), (secret.as_str(), "hunter2"), ("sasl.oauthbearer.header.urlencode", "TRUE")];
        let by_keys = read(&keys, "clientId=a clientSecret=b").expect("valid");
        assert!(!format!("{by_keys:?}").contains("hunter2"));
        let TokenSource::Endpoint(endpoint) = by_keys.source else { panic!("an endpoint") };
        let ClientCredentials { id: used, secret: used_secret, scope, encodes } = endpoint.credentials;
        assert_eq!((used.as_str(), used_secret.is(b"hunter2"), scope, encodes), ("x", true, None, true));

        let file = read(&[(TOKEN_URL, "file:/token")], "").expect("valid");
        assert_eq!(file.source, TokenSource::File("/token".into()));
        let own = read(&[], "unsecuredLoginStringClaim_sub=a unsecuredLoginExtension_x=y").expect("valid");
        assert!(matches!(own.source, TokenSource::Unsecured(_)) && own.extensions["x"] == "y", "{own:?}");
        for (pairs, options, expected) in [
            (&[][..], "", TOKEN_URL),
            (&[url][..], "clientSecret=b", id.as_str()),
            (&[url][..], "clientId=a", secret.as_str()),
            (&[url][..], "clientId=a clientSecret=b extension_auth=x", "sasl.jaas.config: extension_auth"),
            (&[][..], "unsecuredLoginStringClaim_name=a", "sasl.jaas.config: expected the client's name"),
            (
                &[url, ("sasl.login.read.timeout.ms", "soon")][..],
                "clientId=a clientSecret=b",
                "sasl.login.read.timeout.ms",
            ),
            (&[("sasl.login.callback.handler.class", "x.Y")][..], "", "sasl.login.callback.handler.class"),
        ] {
            let error = read(pairs, options).expect_err(expected).to_string();
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
