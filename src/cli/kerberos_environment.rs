//! The Kerberos library looks for keys and tickets where the environment says, and nowhere else. So what `keyTab` and
//! `ticketCache` in `sasl.jaas.config` name must be there, too: a login with another key would surprise everybody.

use coreline_config::BrokerConfig;
use coreline_formats::cold::Gather;
use coreline_formats::{Error, failure};
use coreline_security::settings::{ClientLogin, KerberosService, KerberosVariable};
use std::collections::BTreeSet;
use std::path::PathBuf;

/// Checks the environment of a node.
///
/// # Errors
/// Names the variables that are missing or different.
#[cfg(feature = "uring")]
pub(super) fn check_node(config: &BrokerConfig) -> Result<(), Error> {
    check(of_node(config), of_process)
}

/// Checks the environment of a client.
///
/// # Errors
/// Names the variables that are missing or different.
pub(super) fn check_client(login: &ClientLogin) -> Result<(), Error> {
    check(of_client(login), of_process)
}

/// Returns the files in which the library finds keys and tickets of a node.
pub(super) fn files_of_node(config: &BrokerConfig) -> BTreeSet<PathBuf> {
    of_node(config).iter().map(|(_, name)| PathBuf::from(path(name))).gather()
}

fn of_process(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

fn of_client(login: &ClientLogin) -> Vec<KerberosVariable> {
    login.kerberos.as_ref().map_or_else(Vec::new, |kerberos| kerberos.environment())
}

fn of_node(config: &BrokerConfig) -> Vec<KerberosVariable> {
    let listeners = config.listeners.iter().chain(&config.quorum.listener);
    let services = listeners.filter_map(|listener| listener.security.sasl.as_ref()?.kerberos.as_ref());
    let logins = [&config.to_brokers, &config.to_controllers].into_iter().filter_map(|to| to.login.as_ref());
    services.flat_map(KerberosService::environment).chain(logins.flat_map(of_client)).collect()
}

/// Returns the path in the library's name of a file, which may begin with a type.
fn path(name: &str) -> &str {
    name.strip_prefix("FILE:").unwrap_or(name)
}

fn check(wanted: Vec<KerberosVariable>, find: impl Fn(&str) -> Option<String>) -> Result<(), Error> {
    let is_missing = |(name, value): &KerberosVariable| find(name).is_none_or(|found| path(&found) != path(value));
    let missing = wanted.into_iter().filter(is_missing).map(|(name, value)| format!("{name}={value}"));
    let missing: Vec<String> = missing.gather::<BTreeSet<String>>().into_iter().collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(failure!(
        "sasl.jaas.config: the Kerberos library reads keyTab and ticketCache only from the environment, which holds \
         one of each: set {}, in the shell or with Environment= in the systemd unit",
        missing.join(" ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_security::settings::{ClientSecurity, KerberosLogin, ListenerSecurity};
    use coreline_security::{Mechanism, Secret, SecurityProtocol};
    use std::sync::Arc;

    /// Returns the settings of a node that logs in at others, and of its only listener.
    fn node(keytab: &str, own_keytab: &str) -> BrokerConfig {
        let find = |key: &str| (key == "sasl.enabled.mechanisms").then(|| "PLAIN".to_owned());
        let mut security = ListenerSecurity::read(SecurityProtocol::SaslPlaintext, &find).expect("valid settings");
        let (principal, rules) = ("kafka/h@R".to_owned(), "DEFAULT".to_owned());
        let service = KerberosService { principal, keytab: Some(keytab.to_owned()), rules };
        security.sasl.as_mut().expect("SASL").kerberos = Some(service);
        let (keytab, service) = (Some(own_keytab.to_owned()), "kafka".to_owned());
        let kerberos = Some(Arc::new(KerberosLogin { principal: None, keytab, tickets: None, service }));
        let (mechanism, user, password) = (Mechanism::Gssapi, String::new(), Secret::default());
        let login = ClientLogin { mechanism, user, password, by_token: false, tokens: None, kerberos };
        let mut config = BrokerConfig::default();
        config.listeners[0].security = security;
        config.to_brokers = ClientSecurity { tls: None, login: Some(login) };
        config.to_controllers = config.to_brokers.clone();
        config
    }

    #[test]
    fn the_environment_must_name_the_same_files() {
        assert_eq!(check(of_node(&BrokerConfig::default()), |_| None), Ok(()), "nothing uses Kerberos");
        let files = BTreeSet::from(["/k", "/other"].map(PathBuf::from));
        assert_eq!(files_of_node(&node("FILE:/k", "/other")), files);
        let (of_listener, own) = (("KRB5_KTNAME", "/k"), ("KRB5_CLIENT_KTNAME", "FILE:/k"));
        type Environment<'a> = &'a [(&'a str, &'a str)];
        let table: [(BrokerConfig, Environment<'_>, Option<&str>); 4] = [
            (node("/k", "/k"), &[of_listener, own], None),
            (node("FILE:/k", "/k"), &[of_listener, own], None),
            (node("/k", "/k"), &[], Some("set KRB5_CLIENT_KTNAME=/k KRB5_KTNAME=/k, in")),
            (node("/k", "/other"), &[of_listener, own], Some("set KRB5_CLIENT_KTNAME=/other, in")),
        ];
        for (config, environment, expected) in table {
            let find =
                |name: &str| environment.iter().find(|(known, _)| *known == name).map(|(_, file)| (*file).to_owned());
            let checked = check(of_node(&config), find);
            match expected {
                None => assert_eq!(checked, Ok(()), "{environment:?}"),
                Some(line) => {
                    assert!(checked.as_ref().is_err_and(|error| error.message().contains(line)), "{checked:?}")
                }
            }
        }
    }
}
