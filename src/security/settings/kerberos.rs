//! Accounts at a Kerberos server: the options of Java's `Krb5LoginModule` in `sasl.jaas.config`.
//!
//! ```text
//! com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab="/etc/kafka.keytab"
//!     principal="kafka/one.example.org@EXAMPLE.ORG" serviceName="kafka";
//! ```

use super::sasl::{JAAS, jaas};
use super::{Find, SettingError};
use crate::jaas::JaasEntry;
use crate::kerberos_rules::KerberosRules;
use crate::protocol::Mechanism;

const RULES: &str = "sasl.kerberos.principal.to.local.rules";
const SERVICE_NAME: &str = "sasl.kerberos.service.name";

/// A variable of the environment in which the Kerberos library looks for a file, and the value that it must have.
pub type KerberosVariable = (&'static str, String);

/// How a listener accepts clients that log in by Kerberos.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KerberosService {
    /// `principal`: whose tickets clients must have, such as `kafka/one.example.org@EXAMPLE.ORG`.
    pub principal: String,
    /// `keyTab`, the file with its key; `None` for that of the system.
    pub keytab: Option<String>,
    /// `sasl.kerberos.principal.to.local.rules`.
    pub rules: String,
}

/// How a client logs in by Kerberos.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KerberosLogin {
    /// `principal`; `None` for whoever has the tickets.
    pub principal: Option<String>,
    /// `keyTab`, the file with its key, if `useKeyTab` is set; `None` for that of the system.
    pub keytab: Option<String>,
    /// `ticketCache`, if `useTicketCache` is set; `None` for the place where `kinit` leaves tickets.
    pub tickets: Option<String>,
    /// `serviceName` or `sasl.kerberos.service.name`: the first part of the principals of brokers.
    pub service: String,
}

/// Returns true if an option is set.
fn is_on(entry: &JaasEntry, option: &str) -> bool {
    entry.text(option).is_some_and(|text| text.eq_ignore_ascii_case("true"))
}

fn text(entry: &JaasEntry, option: &str) -> Option<String> {
    entry.text(option).map(str::to_owned)
}

impl KerberosService {
    /// Reads the settings of a listener.
    ///
    /// # Errors
    /// The key of the listener is missing, or a rule for names cannot be used.
    pub(super) fn read(find: Find<'_>) -> Result<Self, SettingError> {
        let entry = jaas(find, Mechanism::Gssapi)?.filter(|entry| is_on(entry, "useKeyTab"));
        let principal = entry.as_ref().and_then(|entry| text(entry, "principal"));
        let (Some(entry), Some(principal)) = (entry, principal) else {
            let expected = "GSSAPI (Kerberos) needs Krb5LoginModule required useKeyTab=true keyTab=\"FILE\" \
                            principal=\"kafka/HOST@REALM\";";
            return Err(SettingError::new(JAAS, expected));
        };
        let rules = find(RULES).unwrap_or_else(|| "DEFAULT".to_owned());
        // The default realm is known only where the library is asked.
        KerberosRules::parse(&rules, "")?;
        Ok(Self { principal, keytab: text(&entry, "keyTab"), rules })
    }

    /// Returns where the library must look for the key.
    pub fn environment(&self) -> Vec<KerberosVariable> {
        self.keytab.iter().map(|file| ("KRB5_KTNAME", file.clone())).collect()
    }
}

impl KerberosLogin {
    /// Reads the settings of a client. `mechanism_key` is the setting that names the mechanism.
    ///
    /// # Errors
    /// There is nothing to log in with, or nothing says how the brokers are called.
    pub(super) fn read(mechanism_key: &str, find: Find<'_>) -> Result<Self, SettingError> {
        let entry = jaas(find, Mechanism::Gssapi)?;
        // A keytab may have the keys of several principals.
        let has_key = |entry: &JaasEntry| is_on(entry, "useKeyTab") && entry.text("principal").is_some();
        let entry = entry.filter(|entry| has_key(entry) || is_on(entry, "useTicketCache"));
        let entry = entry.ok_or_else(|| {
            let expected = "GSSAPI (Kerberos) needs Krb5LoginModule in sasl.jaas.config, with useKeyTab=true and \
                            principal, or with useTicketCache=true";
            SettingError::new(mechanism_key, expected)
        })?;
        let service = match (text(&entry, "serviceName"), find(SERVICE_NAME).filter(|name| !name.is_empty())) {
            (Some(one), Some(other)) if one != other => {
                return Err(SettingError::new(SERVICE_NAME, "expected the same as serviceName in sasl.jaas.config"));
            }
            (Some(name), _) | (None, Some(name)) => name,
            (None, None) => {
                let expected = "expected the Kerberos service name of the brokers, such as kafka";
                return Err(SettingError::new(SERVICE_NAME, expected));
            }
        };
        let tickets = text(&entry, "ticketCache").filter(|_| is_on(&entry, "useTicketCache"));
        let keytab = text(&entry, "keyTab").filter(|_| is_on(&entry, "useKeyTab"));
        Ok(Self { principal: text(&entry, "principal"), keytab, tickets, service })
    }

    /// Returns the name that brokers have for this client, unless their rules make another one of the principal. It is
    /// empty if only the tickets say who the client is.
    pub(super) fn user(&self) -> String {
        let principal = self.principal.as_deref().unwrap_or_default();
        principal.split(['/', '@']).next().unwrap_or_default().to_owned()
    }

    /// Returns where the library must look for the key and for tickets.
    pub fn environment(&self) -> Vec<KerberosVariable> {
        let keytab = self.keytab.iter().map(|file| ("KRB5_CLIENT_KTNAME", file.clone()));
        keytab.chain(self.tickets.iter().map(|place| ("KRB5CCNAME", place.clone()))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns what finds these settings. `module` are the options of the login module.
    fn settings<'a>(module: &'a str, more: &'a [(&str, &str)]) -> impl Fn(&str) -> Option<String> + 'a {
        move |key| match more.iter().find(|(known, _)| *known == key) {
            Some((_, value)) => Some((*value).to_owned()),
            None => (key == JAAS).then(|| format!("com.sun.security.auth.module.Krb5LoginModule required {module};")),
        }
    }

    #[test]
    fn a_listener_needs_a_key() {
        let module = "useKeyTab=true storeKey=true keyTab=\"/k\" principal=\"kafka/h@R\"";
        let service = KerberosService::read(&settings(module, &[(RULES, "RULE:[2:$1]")])).expect("valid");
        assert_eq!((service.principal.as_str(), service.rules.as_str()), ("kafka/h@R", "RULE:[2:$1]"));
        assert_eq!(service.environment(), [("KRB5_KTNAME", "/k".to_owned())]);
        let of_system = KerberosService::read(&settings("useKeyTab=true principal=p", &[])).expect("valid");
        assert_eq!((of_system.rules.as_str(), of_system.environment()), ("DEFAULT", Vec::new()));
        for wrong in ["principal=p", "useKeyTab=false principal=p", "useKeyTab=true", "useTicketCache=true principal=p"]
        {
            let error = KerberosService::read(&settings(wrong, &[])).expect_err(wrong).to_string();
            assert!(error.starts_with("sasl.jaas.config: GSSAPI (Kerberos) needs Krb5LoginModule"), "{wrong}: {error}");
        }
        let error = KerberosService::read(&settings(module, &[(RULES, "default")])).expect_err("no rule");
        assert_eq!(error.key, RULES);
    }

    #[test]
    fn a_client_has_a_key_or_tickets() {
        let read = |module: &str, more: &[(&str, &str)]| KerberosLogin::read("sasl.mechanism", &settings(module, more));
        let service = [(SERVICE_NAME, "kafka")];
        let (keytab, tickets) = (("KRB5_CLIENT_KTNAME", "/k".to_owned()), ("KRB5CCNAME", "/t".to_owned()));
        let table = [
            ("useKeyTab=true keyTab=\"/k\" principal=\"a/h@R\"", vec![keytab.clone()], "a"),
            ("useKeyTab=true principal=\"a@R\" ticketCache=\"/t\"", Vec::new(), "a"),
            ("useTicketCache=true keyTab=\"/k\"", Vec::new(), ""),
            ("useTicketCache=true ticketCache=\"/t\"", vec![tickets.clone()], ""),
            (
                "useTicketCache=true ticketCache=\"/t\" useKeyTab=true keyTab=\"/k\" principal=a",
                vec![keytab, tickets],
                "a",
            ),
        ];
        for (module, environment, user) in table {
            let login = read(module, &service).expect(module);
            assert_eq!((login.environment(), login.user().as_str()), (environment, user), "{module}");
            assert_eq!(login.service, "kafka");
        }
        assert!(read("useTicketCache=true serviceName=kafka", &service).is_ok(), "both are the same");
        for (module, more, expected) in [
            ("principal=a", &service[..], "sasl.mechanism: GSSAPI (Kerberos) needs Krb5LoginModule in"),
            ("useKeyTab=true", &service[..], "sasl.mechanism: GSSAPI (Kerberos) needs Krb5LoginModule in"),
            ("useTicketCache=true", &service[..0], "sasl.kerberos.service.name: expected the Kerberos service name"),
            ("useTicketCache=true serviceName=k", &service[..], "sasl.kerberos.service.name: expected the same"),
        ] {
            let error = read(module, more).expect_err(expected).to_string();
            assert!(error.starts_with(expected), "{module}: {error}");
        }
    }
}
