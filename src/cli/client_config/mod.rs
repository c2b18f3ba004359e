//! Settings of Kafka's clients, as commands and Kafka's tools take them from property files and flags.
//!
//! A tool uses the settings that mean something here, refuses others that would change its result, and names the rest in a
//! warning. It refuses those of TLS and SASL if nothing says whether to use them: ignoring them would send
//! unprotected what the user wants to protect.

mod default_servers;
mod librdkafka;
mod refused_client_settings;

pub(crate) use default_servers::{servers_of_file, with_servers_of_file};
pub(crate) use refused_client_settings::Part;

use crate::config::load::ThisProcess;
use crate::table::joined;
use crate::tls_and_sasl_options::read_security;
use coreline_config::replace_variables_of_client;
use coreline_connection::{ConnectOptions, Security};
use coreline_formats::cold::Gather;
use coreline_formats::{Error, failure};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

/// The setting with user and password. One of a mechanism ends with this name, too.
const JAAS: &str = "sasl.jaas.config";
/// The default of Kafka's `socket.connection.setup.timeout.ms`. After it, the next broker is tried.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The settings that begin with it say where the values of variables are.
const PROVIDERS: &str = "config.providers";

/// Returns the settings of connections that a properties file has. `otherwise` has the values of those that are
/// missing.
pub(crate) fn options_of_file(file: Option<&Path>, otherwise: ConnectOptions) -> Result<ConnectOptions, Error> {
    let mut config = ClientConfig::read(file, &[])?;
    let options = config.connection(otherwise)?;
    config.finish(Part::Admin)?;
    Ok(options)
}

/// Returns the settings of TLS and SASL in a file, for a broker to use. Warns of all others.
pub(crate) fn security_of_file(file: Option<&Path>) -> Result<BTreeMap<String, String>, Error> {
    let mut config = ClientConfig::read(file, &[])?;
    check_protocol(&config.0)?;
    config.refuse_rest(Part::Admin)?;
    let security = config.0.extract_if(.., |key, _| key == "security.protocol" || is_of_security(key)).gather();
    config.finish(Part::Admin)?;
    Ok(security)
}

/// The settings that no part of a tool has taken yet. Some are passwords.
#[derive(Default)]
pub(crate) struct ClientConfig(BTreeMap<String, String>);

impl fmt::Debug for ClientConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl ClientConfig {
    /// Reads a properties file and `key=value` flags, which take precedence over the file. As in Kafka's clients, blanks
    /// around a value do not count, and passwords may be variables such as `${file:/run/secrets/kafka:password}`.
    pub(crate) fn read(file: Option<&Path>, flags: &[String]) -> Result<Self, Error> {
        let mut settings = file.map(read_properties).transpose()?.unwrap_or_default();
        for flag in flags {
            settings.extend(split_flag(flag)?);
        }
        let replaced = replace_variables_of_client(&mut settings, &ThisProcess, is_of_security);
        replaced.map_err(|errors| joined(errors, "\n"))?;
        settings.retain(|key, _| !key.starts_with(PROVIDERS));
        settings.values_mut().for_each(|value| *value = value.trim().to_owned());
        librdkafka::translate(&mut settings)?;
        Ok(Self(settings))
    }

    /// Returns a setting, and leaves it for others.
    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    /// Takes a setting.
    pub(crate) fn take(&mut self, key: &str) -> Option<String> {
        self.0.remove(key)
    }

    /// Takes a setting that is a number.
    pub(crate) fn take_number<T: FromStr>(&mut self, key: &str) -> Result<Option<T>, Error> {
        let parse = |text: String| {
            text.trim()
                .parse()
                .map_err(|_| failure!("Invalid value {text} for configuration {key}: expected a number in its range"))
        };
        self.take(key).map(parse).transpose()
    }

    /// Takes a setting that is `true` or `false`.
    pub(crate) fn take_bool(&mut self, key: &str) -> Result<Option<bool>, Error> {
        let parse = |text: String| match text.trim().to_lowercase().as_str() {
            "true" => Ok(true),
            "false" => Ok(false),
            _ => Err(failure!("Invalid value {text} for configuration {key}: expected true or false")),
        };
        self.take(key).map(parse).transpose()
    }

    /// Takes the settings of connections. `otherwise` has the values of those that are missing.
    pub(crate) fn connection(&mut self, otherwise: ConnectOptions) -> Result<ConnectOptions, Error> {
        let (api, request) = (self.take_number("default.api.timeout.ms")?, self.take_number("request.timeout.ms")?);
        let connect = self.take_number("socket.connection.setup.timeout.ms")?;
        // A timeout of 0 would wait for ever.
        let time = |ms: Option<u64>, otherwise| ms.map_or(otherwise, |ms| Duration::from_millis(ms.max(1)));
        Ok(ConnectOptions {
            client_id: self.take("client.id").unwrap_or(otherwise.client_id),
            connect_timeout: time(connect, otherwise.connect_timeout.min(CONNECT_TIMEOUT)),
            response_timeout: time(request.or(api), otherwise.response_timeout),
            security: self.security()?,
            route: otherwise.route,
        })
    }

    /// Takes the settings of TLS and SASL that mean something here.
    fn security(&mut self) -> Result<Security, Error> {
        check_protocol(&self.0)?;
        let asked = RefCell::new(BTreeSet::new());
        let security = read_security(&|key| {
            asked.borrow_mut().insert(key.to_owned());
            self.0.get(key).cloned()
        })?;
        self.0.retain(|key, _| !asked.borrow().contains(key));
        Ok(security)
    }

    /// Drops the settings of TLS and SASL: they are not those of a client.
    pub(crate) fn forget_security(&mut self) {
        self.0.retain(|key, _| !is_of_security(key));
    }

    /// Takes `enable.idempotence` of a producer that waits for these acknowledgements.
    pub(crate) fn take_idempotence(&mut self, acks: i16) -> Result<Option<bool>, Error> {
        match self.take_bool("enable.idempotence")? {
            Some(true) if acks != -1 => {
                Err(failure!("enable.idempotence=true needs acks=all, got acks={acks}: change one of them"))
            }
            found => Ok(found),
        }
    }

    /// Refuses the settings that nothing has taken, if they would change the result of a command. Drops those that it meets.
    fn refuse_rest(&mut self, part: Part) -> Result<(), Error> {
        for (key, value) in std::mem::take(&mut self.0) {
            if !refused_client_settings::is_met(part, &key, &value)? {
                self.0.insert(key, value);
            }
        }
        Ok(())
    }

    /// Does that, and names the other settings that nothing has taken, like Kafka's clients.
    pub(crate) fn finish(mut self, part: Part) -> Result<(), Error> {
        self.refuse_rest(part)?;
        // The flag --bootstrap-server takes precedence, as in Kafka.
        self.0.remove("bootstrap.servers");
        if !self.0.is_empty() {
            let keys: Vec<String> = self.0.into_keys().collect();
            tracing::warn!("These configurations '[{}]' were supplied but are not used yet.", keys.join(", "));
        }
        Ok(())
    }
}

/// Reads a file in the format of Java's `Properties`. If a key is set twice, the last value counts.
pub(crate) fn read_properties(path: &Path) -> Result<BTreeMap<String, String>, Error> {
    let file = std::fs::read(path).map_err(|e| failure!("{}: {e}", path.display()))?;
    let found = coreline_config::read_properties(&file).map_err(|e| failure!("{}: {e}", path.display()))?;
    Ok(found.into_iter().map(|property| (property.key, property.value)).gather())
}

/// Reads a properties file and the settings `name=value` of a repeated flag, which take precedence over the file. Each
/// flag has one setting: a comma may be a separator's value.
pub(crate) fn read_settings(
    file: Option<&Path>,
    flag: &str,
    settings: &[String],
) -> Result<BTreeMap<String, String>, Error> {
    let mut found = file.map(read_properties).transpose()?.unwrap_or_default();
    for setting in settings {
        let (name, value) = setting.split_once('=').ok_or_else(|| failure!("{flag} {setting}: expected name=value"))?;
        found.insert(name.to_owned(), value.to_owned());
    }
    Ok(found)
}

/// Splits `key=value`, or a list such as `acks=1,linger.ms=5`. A comma that no other key follows is part of the value,
/// and so is everything up to the semicolon of `sasl.jaas.config`, whose passwords may look like keys.
fn split_flag(flag: &str) -> Result<Vec<(String, String)>, Error> {
    let is_key = |text: &str| !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    let mut found: Vec<(String, String)> = Vec::new();
    let is_open = |(key, value): &(String, String)| key.ends_with(JAAS) && !value.trim_end().ends_with(';');
    for part in flag.split(',') {
        let pair = part.split_once('=').filter(|(key, _)| is_key(key.trim()));
        if let Some((key, value)) = pair.filter(|_| !found.last().is_some_and(is_open)) {
            found.push((key.trim().to_owned(), value.to_owned()));
        } else if let Some((_, value)) = found.last_mut() {
            *value = format!("{value},{part}");
        } else {
            // The rest may be a password.
            let word = part.split(|c: char| c.is_whitespace() || c == '=').next().unwrap_or_default();
            return Err(failure!("{word:?}: expected key=value"));
        }
    }
    Ok(found)
}

fn is_of_security(key: &str) -> bool {
    ["ssl.", "sasl.", "coreline.oauthbearer."].iter().any(|prefix| key.starts_with(prefix))
}

/// Refuses settings of TLS and SASL without `security.protocol`, which says whether to use them.
fn check_protocol(settings: &BTreeMap<String, String>) -> Result<(), Error> {
    let keys: Vec<&str> = settings.keys().map(String::as_str).filter(|key| is_of_security(key)).collect();
    if keys.is_empty() || settings.get("security.protocol").is_some_and(|protocol| !protocol.trim().is_empty()) {
        return Ok(());
    }
    Err(failure!(
        "{}: set security.protocol, too: SSL, SASL_SSL or SASL_PLAINTEXT to use these settings, PLAINTEXT to connect \
         without them",
        keys.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(text: &str) -> Result<ClientConfig, Error> {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), text).expect("written");
        ClientConfig::read(Some(file.path()), &[])
    }

    #[test]
    fn files_are_read_like_javas_properties() {
        let text = "\u{feff}# a comment \\\r\na = 1\r\nb:two \\\r\n  words\r\na=3\r\n! c=4\r\n\r\nempty\r\n";
        let settings = config(text).expect("valid").0;
        let pairs: Vec<(&str, &str)> = settings.iter().map(|(k, v)| (k.as_str(), v.as_str())).collect();
        assert_eq!(pairs, [("a", "3"), ("b", "two words"), ("empty", "")]);
        assert!(config(text).expect("valid").take("a").is_some_and(|a| a == "3"), "a mark is no part of the text");
        assert!(config("a=1\nb=\\uzzzz").is_err_and(|e| e.message().contains("line 2: ")));
        assert!(
            ClientConfig::read(Some(Path::new("/no/such/file")), &[])
                .is_err_and(|e| e.message().contains("/no/such/file"))
        );
    }

    #[test]
    fn flags_take_precedence_and_may_be_lists() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), "acks=0\nclient.id=file\nbootstrap.servers=elsewhere:1\n").expect("written");
        let flags = ["acks=1,linger.ms=5".to_owned(), "interceptors=a,b,c".to_owned(), "empty=".to_owned()];
        let mut config = ClientConfig::read(Some(file.path()), &flags).expect("valid");
        assert_eq!(config.take("interceptors").as_deref(), Some("a,b,c"));
        assert_eq!(config.take_number::<i16>("acks"), Ok(Some(1)));
        assert_eq!(config.take_number::<u32>("linger.ms"), Ok(Some(5)));
        assert_eq!(config.take("empty").as_deref(), Some(""));
        let options = config.connection(Duration::from_secs(7).into()).expect("valid");
        assert_eq!((options.client_id.as_str(), options.response_timeout), ("file", Duration::from_secs(7)));
        assert_eq!(config.take("bootstrap.servers").as_deref(), Some("elsewhere:1"));
        assert!(config.0.is_empty(), "{config:?}");
        for wrong in ["acks", "=1", ""] {
            assert!(ClientConfig::read(None, &[wrong.to_owned()]).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn passwords_may_be_in_another_file_and_before_blanks() {
        let other = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(other.path(), "password=hunter2\n").expect("written");
        let class = "org.apache.kafka.common.config.provider.FileConfigProvider";
        let providers = format!("config.providers=f\nconfig.providers.f.class={class}\n");
        let variable = format!("ssl.key.password=${{f:{}:password}}", other.path().display());
        let mut found = config(&format!("{providers}{variable}\nssl.keystore.type=PEM \r\n")).expect("readable");
        let taken = ["ssl.key.password", "ssl.keystore.type"].map(|key| found.take(key));
        assert_eq!(taken.each_ref().map(Option::as_deref), [Some("hunter2"), Some("PEM")]);
        assert!(found.0.is_empty(), "{found:?}");
        let missing = config(&format!("{providers}ssl.key.password=${{f:/no/such:password}}"));
        assert!(missing.is_err_and(|error| error.message().starts_with("ssl.key.password: ")));
    }

    #[test]
    fn timeouts_are_numbers() {
        let mut set = config("request.timeout.ms=1500\nsocket.connection.setup.timeout.ms=0").expect("valid");
        let options = set.connection(Duration::from_secs(60).into()).expect("valid");
        assert_eq!(options.response_timeout, Duration::from_millis(1500));
        assert_eq!(options.connect_timeout, Duration::from_millis(1));
        // A machine that is switched off must not keep a command from asking the next one.
        let options = config("").expect("valid").connection(Duration::from_secs(60).into()).expect("valid");
        assert_eq!((options.connect_timeout, options.response_timeout), (CONNECT_TIMEOUT, Duration::from_secs(60)));
        let mut set = config("request.timeout.ms=soon").expect("valid");
        let error = set.connection(Duration::from_secs(60).into()).expect_err("no number");
        assert!(error.message().contains("soon") && error.message().contains("request.timeout.ms"), "{error}");
    }

    #[test]
    fn settings_of_security_need_a_protocol() {
        let options = |text: &str| {
            let mut config = config(text).expect("a file");
            let options = config.connection(Duration::from_secs(60).into())?;
            let rest: Vec<String> = config.0.into_keys().collect();
            Ok::<_, Error>((options.security.login.is_some(), rest.join(" ")))
        };
        let jaas = "sasl.jaas.config=M required username=\"a\" password=\"hunter2\";";
        let plain = format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.login.class=x\n{jaas}");
        assert_eq!(options(&plain), Ok((true, "sasl.login.class".to_owned())), "the rest is named in a warning");
        let unused = "security.protocol = plaintext\nssl.truststore.location=/a";
        assert_eq!(options(unused), Ok((false, "ssl.truststore.location".to_owned())));
        for (text, expected) in [
            ("sasl.mechanism=PLAIN\nssl.protocol=x\nretries=1", "sasl.mechanism, ssl.protocol: set security.protocol"),
            (jaas, "sasl.jaas.config: set security.protocol"),
            ("security.protocol=SASL_SSL", "sasl.mechanism: GSSAPI"),
        ] {
            let error = options(text).expect_err(expected);
            assert!(error.message().starts_with(expected) && !error.message().contains("hunter2"), "{text}: {error}");
        }
        let debug = format!("{:?}", config(&plain).expect("a file"));
        assert!(debug.contains("sasl.jaas.config") && !debug.contains("hunter2"), "{debug}");
    }

    #[test]
    fn passwords_in_flags_may_look_like_settings() {
        let jaas = "M required username=\"a\" password=\"b,c=d\";";
        let found = split_flag(&format!("sasl.jaas.config={jaas},acks=1")).expect("valid");
        let pair = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        assert_eq!(found, [pair("sasl.jaas.config", jaas), pair("acks", "1")]);
        let error = split_flag("sasl.jaas.config M password:hunter2").expect_err("no value");
        assert_eq!(error.message(), "\"sasl.jaas.config\": expected key=value");
    }
}
