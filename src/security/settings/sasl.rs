//! The settings `sasl.…`.

use super::kerberos::{KerberosLogin, KerberosService};
use super::oauth::{TokenCheck, TokenLogin};
use super::{Find, SettingError, items};
use crate::jaas::JaasEntry;
use crate::keyring::Keyring;
use crate::protocol::Mechanism;
use crate::secret::Secret;
use crate::wrong_passwords::INTERVAL_KEY;
use coreline_formats::cold::Gather;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub(super) const JAAS: &str = "sasl.jaas.config";
const REAUTH: &str = "connections.max.reauth.ms";
/// In `sasl.jaas.config`, the options with this prefix are the users of PLAIN.
const USER_PREFIX: &str = "user_";

/// How clients of a listener authenticate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SaslSettings {
    /// `sasl.enabled.mechanisms`.
    pub mechanisms: Vec<Mechanism>,
    /// The users of PLAIN and their passwords.
    pub plain_users: BTreeMap<String, Secret>,
    /// How the tokens of OAUTHBEARER are checked; `None` if that is not enabled.
    pub access_tokens: Option<TokenCheck>,
    /// How the tickets of GSSAPI are checked; `None` if that is not enabled.
    pub kerberos: Option<KerberosService>,
    /// `sasl.server.max.receive.size`: the largest request before the client has authenticated.
    pub receive_bytes_max: usize,
    /// `connections.max.reauth.ms`, for each mechanism whose clients must authenticate again.
    reauth_within: Vec<(Mechanism, Duration)>,
    /// `connection.failed.authentication.delay.ms`.
    pub failure_delay: Duration,
    /// The interval of [wrong passwords](crate::wrong_passwords); 0 for no limit.
    pub failure_interval: Duration,
    /// The keys that decrypt the credentials of SCRAM.
    pub credential_keys: Keyring,
    /// `delegation.token.secret.key`; `None` if there are no delegation tokens.
    pub token_key: Option<Secret>,
}

impl SaslSettings {
    /// Reads the settings of a listener. `find` also knows those of a mechanism, `plain.sasl.jaas.config` for example.
    ///
    /// # Errors
    /// The first one that cannot be used.
    pub fn read(find: Find<'_>) -> Result<Self, SettingError> {
        let enabled = find("sasl.enabled.mechanisms").unwrap_or_default();
        let mechanisms = items(&enabled).map(|name| mechanism("sasl.enabled.mechanisms", name));
        let mechanisms = mechanisms.collect::<Result<Vec<_>, _>>()?;
        if mechanisms.is_empty() {
            return Err(SettingError::new("sasl.enabled.mechanisms", "expected at least one mechanism"));
        }
        let plain_users = if mechanisms.contains(&Mechanism::Plain) {
            let entry = jaas(find, Mechanism::Plain)?.map(|entry| entry.options).unwrap_or_default();
            let users = entry.into_iter();
            users.filter_map(|(name, password)| Some((name.strip_prefix(USER_PREFIX)?.to_owned(), password))).gather()
        } else {
            BTreeMap::new()
        };
        let access_tokens = mechanisms.contains(&Mechanism::Oauthbearer).then(|| TokenCheck::read(find)).transpose()?;
        let kerberos = mechanisms.contains(&Mechanism::Gssapi).then(|| KerberosService::read(find)).transpose()?;
        let number = |key: &str| find(key).and_then(|text| text.trim().parse::<u64>().ok());
        let reauth_within = |mechanism: &Mechanism| {
            let own = number(&key_of(*mechanism, REAUTH));
            let ms = own.or_else(|| number(REAUTH)).filter(|ms| *ms > 0)?;
            Some((*mechanism, Duration::from_millis(ms)))
        };
        let receive_bytes_max = number("sasl.server.max.receive.size").unwrap_or(524_288);
        let failure_delay = number("connection.failed.authentication.delay.ms").unwrap_or(100);
        Ok(Self {
            reauth_within: mechanisms.iter().filter_map(reauth_within).collect(),
            mechanisms,
            plain_users,
            access_tokens,
            kerberos,
            receive_bytes_max: usize::try_from(receive_bytes_max).unwrap_or(usize::MAX),
            failure_delay: Duration::from_millis(failure_delay),
            failure_interval: Duration::from_millis(number(INTERVAL_KEY).unwrap_or(0)),
            credential_keys: Keyring::read(find)?,
            token_key: find("delegation.token.secret.key").filter(|key| !key.is_empty()).map(Secret::new),
        })
    }

    /// Returns after which time clients of a mechanism must authenticate again; `None` for never.
    pub fn reauth_within(&self, mechanism: Mechanism) -> Option<Duration> {
        self.reauth_within.iter().find(|(known, _)| *known == mechanism).map(|(_, within)| *within)
    }
}

/// How a client authenticates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientLogin {
    /// The mechanism.
    pub mechanism: Mechanism,
    /// The user, or the id of a delegation token. Empty if it is not known here: access tokens say whose they are, and
    /// so may Kerberos tickets.
    pub user: String,
    /// The password, the delegation token's HMAC, or an access token. That is empty until somebody has got one.
    pub password: Secret,
    /// Whether this is a delegation token.
    pub by_token: bool,
    /// Where access tokens come from. Present for OAUTHBEARER.
    pub tokens: Option<Arc<TokenLogin>>,
    /// Where Kerberos tickets come from. Present for GSSAPI.
    pub kerberos: Option<Arc<KerberosLogin>>,
}

impl ClientLogin {
    /// Reads the settings of a client. `mechanism_key` is the setting that names the mechanism.
    ///
    /// # Errors
    /// The first one that cannot be used.
    pub fn read(mechanism_key: &str, find: Find<'_>) -> Result<Self, SettingError> {
        let mechanism = mechanism(mechanism_key, find(mechanism_key).unwrap_or_default().trim())?;
        let (user, password) = (String::new(), Secret::default());
        let without = Self { mechanism, user, password, by_token: false, tokens: None, kerberos: None };
        if mechanism == Mechanism::Oauthbearer {
            return Ok(Self { tokens: Some(Arc::new(TokenLogin::read(find)?)), ..without });
        }
        if mechanism == Mechanism::Gssapi {
            let kerberos = KerberosLogin::read(mechanism_key, find)?;
            return Ok(Self { user: kerberos.user(), kerberos: Some(Arc::new(kerberos)), ..without });
        }
        let entry = jaas(find, mechanism)?;
        let missing = || SettingError::new(JAAS, "expected a login module with username and password");
        let entry = entry.ok_or_else(missing)?;
        let user = entry.text("username").ok_or_else(missing)?.to_owned();
        let password = entry.options.get("password").cloned().ok_or_else(missing)?;
        let by_token = entry.text("tokenauth").is_some_and(|text| text.eq_ignore_ascii_case("true"));
        Ok(Self { user, password, by_token, ..without })
    }
}

/// Returns the mechanism with this name.
fn mechanism(key: &str, name: &str) -> Result<Mechanism, SettingError> {
    let is_built_in = |mechanism: &Mechanism| *mechanism != Mechanism::Gssapi || cfg!(feature = "gssapi");
    let why = match Mechanism::parse(name) {
        Some(mechanism) if is_built_in(&mechanism) => return Ok(mechanism),
        Some(_) => "GSSAPI (Kerberos) needs one of Coreline's packages, or a build with --features gssapi",
        None => "the mechanism is not known",
    };
    let others: Vec<&str> = Mechanism::ALL.into_iter().filter(is_built_in).map(Mechanism::name).collect();
    Err(SettingError::new(key, format!("{why}: expected some of {}", others.join(", "))))
}

/// Returns the name of a setting for one mechanism, such as `plain.sasl.jaas.config`.
pub(super) fn key_of(mechanism: Mechanism, key: &str) -> String {
    format!("{}.{key}", mechanism.name().to_lowercase())
}

/// Reads `sasl.jaas.config` of a mechanism, or the one for all.
pub(super) fn jaas(find: Find<'_>, mechanism: Mechanism) -> Result<Option<JaasEntry>, SettingError> {
    let own = key_of(mechanism, JAAS);
    let (key, text) = match find(&own) {
        Some(text) => (own, text),
        None => (JAAS.to_owned(), find(JAAS).unwrap_or_default()),
    };
    if text.trim().is_empty() {
        return Ok(None);
    }
    JaasEntry::parse(&text).map(Some).map_err(|error| SettingError::new(&key, error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mechanism_may_have_a_time_of_its_own() {
        let read = |text: &str| {
            let pairs: Vec<(&str, &str)> = text.split(' ').filter_map(|pair| pair.split_once('=')).collect();
            let find = |key: &str| pairs.iter().find(|(known, _)| *known == key).map(|(_, value)| (*value).to_owned());
            SaslSettings::read(&find).expect("valid")
        };
        let sasl = read("sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256 connections.max.reauth.ms=5000");
        let seconds = |sasl: &SaslSettings| {
            Mechanism::ALL.map(|mechanism| sasl.reauth_within(mechanism).map(|within| within.as_secs()))
        };
        assert_eq!(seconds(&sasl), [Some(5), Some(5), None, None, None]);
        let sasl = read(
            "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256 connections.max.reauth.ms=5000 \
             plain.connections.max.reauth.ms=0 scram-sha-256.connections.max.reauth.ms=7000 \
             delegation.token.secret.key=k",
        );
        assert_eq!((seconds(&sasl), sasl.token_key), ([None, Some(7), None, None, None], Some(Secret::new("k"))));
        assert_eq!(read("sasl.enabled.mechanisms=PLAIN delegation.token.secret.key=").token_key, None);
    }
}
