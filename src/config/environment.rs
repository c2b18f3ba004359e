//! Makes settings of environment variables, as the container images of Apache Kafka and Confluent do.
//!
//! ```text
//! KAFKA_NUM_PARTITIONS=3             num.partitions=3; `_` stands for a dot, `__` for an underscore, `___` for a hyphen
//! KAFKA_SSL_KEY_CREDENTIALS=secret   ssl.key.password, which is in the file /etc/kafka/secrets/secret
//! KAFKA_HEAP_OPTS=-Xmx1g             no setting
//! ```

use super::config_providers::VariableSource;
use super::explain::{Origin, Setting};
use super::keys;
use super::properties::parse_properties;
use super::unknown_key_checks::is_setting;
use coreline_formats::text::decode;
use coreline_formats::{Error, failure};
use std::collections::BTreeMap;
use std::path::Path;

const PREFIX: &str = "KAFKA_";
const LISTENERS: &str = keys::LISTENERS.name;
const ADVERTISED: &str = keys::ADVERTISED_LISTENERS.name;

/// Where the images expect certificates and passwords.
const SECRETS: &str = "/etc/kafka/secrets";
/// Variables with the name of a file there, by their keys, and the key that gets its path.
const PATHS: [(&str, &str); 2] =
    [("ssl.keystore.filename", "ssl.keystore.location"), ("ssl.truststore.filename", "ssl.truststore.location")];
/// The same for files with a password, and the key that gets the password.
const PASSWORDS: [(&str, &str); 3] = [
    ("ssl.keystore.credentials", "ssl.keystore.password"),
    ("ssl.key.credentials", "ssl.key.password"),
    ("ssl.truststore.credentials", "ssl.truststore.password"),
];

/// Returns the key that an environment variable stands for, such as `node.id` for `KAFKA_NODE_ID`, whether there is such a
/// setting or not; `None` for the variables of other programs.
pub fn key_of_variable(name: &str) -> Option<String> {
    let rest = name.strip_prefix(PREFIX).filter(|rest| !rest.is_empty())?;
    Some(rest.to_lowercase().replace('_', ".").replace("...", "-").replace("..", "_"))
}

/// Adds the settings that environment variables make to those of a file, over which they take precedence. Returns the
/// names of the variables that begin as settings do and are none.
///
/// # Errors
/// A variable that cannot be read, or that names a file that is not there.
pub fn add_variables(
    settings: &mut Vec<Setting>,
    variables: &[(String, String)],
    source: &dyn VariableSource,
) -> Result<Vec<String>, Error> {
    let mut made: BTreeMap<String, String> = BTreeMap::new();
    let (mut of_secrets, mut others) = (Vec::new(), Vec::new());
    for (name, value) in variables {
        let Some(key) = key_of_variable(name) else { continue };
        if let Some(setting) = of_secret(&key, value, source).map_err(|problem| problem.about(name))? {
            of_secrets.push(setting);
        } else if is_setting(&key) {
            // The images write such a line into a file, so escapes in the value count.
            let lines = parse_properties(&format!("{key}={value}")).map_err(|e| failure!("{name}: {}", e.what))?;
            made.extend(lines.into_iter().map(|line| (line.key, line.value)));
        } else {
            others.push(name.clone());
        }
    }
    // In the images, they take precedence over variables with the path or the password itself.
    made.extend(of_secrets);
    // An empty list of addresses counts as none there.
    made.retain(|key, value| !value.is_empty() || ![LISTENERS, ADVERTISED].contains(&key.as_str()));
    match_listeners(settings, &mut made);
    settings.retain(|setting| !made.contains_key(&setting.key));
    settings.extend(made.into_iter().map(|(key, value)| Setting { key, value, origin: Origin::Variable }));
    others.sort();
    Ok(others)
}

/// Returns the setting that a variable makes of a file in [`SECRETS`]; `None` if the variable has another meaning.
fn of_secret(key: &str, file: &str, source: &dyn VariableSource) -> Result<Option<(String, String)>, Error> {
    if file.is_empty() {
        return Ok(None);
    }
    let target =
        |table: &[(&str, &str)]| table.iter().find(|(known, _)| *known == key).map(|(_, key)| (*key).to_owned());
    let path = format!("{SECRETS}/{file}");
    if let Some(key) = target(&PATHS) {
        return Ok(Some((key, path)));
    }
    let Some(key) = target(&PASSWORDS) else { return Ok(None) };
    let bytes = source.file(Path::new(&path))?.ok_or_else(|| failure!("there is no file {path}"))?;
    let password = decode(&bytes).map_err(|error| failure!("{path}: {error}"))?;
    Ok(Some((key, password.trim_end_matches(['\r', '\n']).to_owned())))
}

/// Makes listeners and the addresses that clients are told fit together, where variables give only one of the two.
///
/// Without `KAFKA_LISTENERS`, the node listens on the ports in `KAFKA_ADVERTISED_LISTENERS`, as in the images. Without the
/// latter, addresses in the file do not count if they belong to listeners there.
fn match_listeners(file: &mut Vec<Setting>, made: &mut BTreeMap<String, String>) {
    match (made.contains_key(LISTENERS), made.get(ADVERTISED).cloned()) {
        (false, Some(advertised)) => {
            made.insert(LISTENERS.to_owned(), on_all_interfaces(&advertised));
        }
        (true, None) if file.iter().any(|setting| setting.key == LISTENERS) => {
            file.retain(|setting| setting.key != ADVERTISED);
        }
        _ => {}
    }
}

/// Replaces the hosts in a list such as `INSIDE://kafka:19092,OUTSIDE://localhost:9092`. What has another form stays, and
/// is refused as a listener.
fn on_all_interfaces(addresses: &str) -> String {
    let listener = |address: &str| {
        let (name, place) = address.split_once("://")?;
        let (_, port) = place.rsplit_once(':')?;
        Some(format!("{name}://0.0.0.0:{port}"))
    };
    let all = addresses.split(',').map(|address| listener(address).unwrap_or_else(|| address.to_owned()));
    all.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BrokerConfig;
    use proptest::prelude::*;

    /// The lines of a file, variables, and the settings that both make.
    type Row<'a> = (&'a str, &'a [(&'a str, &'a str)], &'a [&'a str]);

    struct Secrets;

    impl VariableSource for Secrets {
        fn environment(&self, _name: &str) -> Option<String> {
            None
        }

        fn file(&self, path: &Path) -> Result<Option<Vec<u8>>, Error> {
            let files: [(&str, &[u8]); 6] = [
                ("word", b"pass word\n"),
                ("windows", b"\xef\xbb\xbf\xc3\xa4 \r\n"),
                ("utf-16", b"\xff\xfe\xe4\0 \0\r\0\n\0"),
                ("no-line-end", b"\xc3\xa4 "),
                ("latin-1", b"\xe4 \n"),
                ("no-mark", b"a\0\n\0"),
            ];
            let found = files.into_iter().find(|(name, _)| path == Path::new("/etc/kafka/secrets").join(name));
            Ok(found.map(|(_, bytes)| bytes.to_vec()))
        }
    }

    /// Adds variables to the lines of a file. Returns all settings, and the variables that are none.
    fn added(file: &str, variables: &[(&str, &str)]) -> Result<(Vec<String>, Vec<String>), Error> {
        let lines = parse_properties(file).expect("properties").into_iter();
        let mut settings: Vec<Setting> =
            lines.map(|line| Setting { key: line.key, value: line.value, origin: Origin::File(line.line) }).collect();
        let variables: Vec<(String, String)> =
            variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let others = add_variables(&mut settings, &variables, &Secrets)?;
        Ok((settings.into_iter().map(|setting| format!("{}={}", setting.key, setting.value)).collect(), others))
    }

    #[test]
    fn names_become_keys() {
        for (name, key) in [
            ("KAFKA_NUM_PARTITIONS", Some("num.partitions")),
            ("KAFKA_ABC__DEF", Some("abc_def")),
            ("KAFKA_LISTENER_NAME_A___B_SSL_CLIENT_AUTH", Some("listener.name.a-b.ssl.client.auth")),
            ("KAFKA_", None),
            ("CLUSTER_ID", None),
            ("MY_KAFKA_NODE_ID", None),
        ] {
            assert_eq!(key_of_variable(name).as_deref(), key, "{name}");
        }
    }

    #[test]
    fn variables_take_precedence_over_the_file() {
        let default = "log.dir=/d\nlisteners=A://:9092\nadvertised.listeners=A://localhost:9092\n";
        let table: [Row<'_>; 9] = [
            ("a=1\nnum.partitions=2", &[("KAFKA_NUM_PARTITIONS", "3"), ("PATH", "/")], &["a=1", "num.partitions=3"]),
            ("", &[("KAFKA_BROKER_RACK", "a\\tb\\\\")], &["broker.rack=a\tb\\"]),
            ("", &[("KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM", "")], &["ssl.endpoint.identification.algorithm="]),
            (
                default,
                &[("KAFKA_ADVERTISED_LISTENERS", "IN://kafka:19092,OUT://[::1]:9092"), ("KAFKA_LISTENERS", "")],
                &[
                    "log.dir=/d",
                    "advertised.listeners=IN://kafka:19092,OUT://[::1]:9092",
                    "listeners=IN://0.0.0.0:19092,OUT://0.0.0.0:9092",
                ],
            ),
            (default, &[("KAFKA_LISTENERS", "C://:9093")], &["log.dir=/d", "listeners=C://:9093"]),
            (
                "advertised.listeners=A://localhost:9092",
                &[("KAFKA_LISTENERS", "A://:9092")],
                &["advertised.listeners=A://localhost:9092", "listeners=A://:9092"],
            ),
            ("", &[("KAFKA_ADVERTISED_LISTENERS", "kafka")], &["advertised.listeners=kafka", "listeners=kafka"]),
            (
                "",
                &[("KAFKA_SSL_KEYSTORE_FILENAME", "k.p12"), ("KAFKA_SSL_KEYSTORE_LOCATION", "/other")],
                &["ssl.keystore.location=/etc/kafka/secrets/k.p12"],
            ),
            ("", &[("KAFKA_SSL_KEY_CREDENTIALS", "word")], &["ssl.key.password=pass word"]),
        ];
        for (file, variables, expected) in table {
            let (settings, others) = added(file, variables).expect("readable");
            assert_eq!(
                (settings, others),
                (expected.iter().map(|s| (*s).to_owned()).collect(), vec![]),
                "{variables:?}"
            );
        }
        let missing = added("", &[("KAFKA_SSL_KEY_CREDENTIALS", "gone")]).expect_err("there is no such file");
        assert_eq!(missing.message(), "KAFKA_SSL_KEY_CREDENTIALS: there is no file /etc/kafka/secrets/gone");
        let escape = added("", &[("KAFKA_BROKER_RACK", "\\u00")]).expect_err("half an escape");
        assert!(
            escape.message().starts_with("KAFKA_BROKER_RACK: ") && escape.message().contains("four hexadecimal digits"),
            "{escape}"
        );
    }

    #[test]
    fn a_password_file_gives_its_password_or_the_cause() {
        let read = |file: &str| added("", &[("KAFKA_SSL_KEY_CREDENTIALS", file)]);
        for file in ["windows", "utf-16", "no-line-end"] {
            assert_eq!(read(file).expect(file).0, ["ssl.key.password=ä "], "{file}");
        }
        for (file, cause) in [("latin-1", "is not valid UTF-8"), ("no-mark", "has a NUL character")] {
            let error = read(file).expect_err(file);
            let expected = format!("KAFKA_SSL_KEY_CREDENTIALS: /etc/kafka/secrets/{file}: line 1: the text {cause}");
            assert!(error.message().starts_with(&expected), "{error}");
        }
    }

    #[test]
    fn variables_of_launchers_and_of_other_programs_are_no_settings() {
        let names = [
            "KAFKA_OPTS",
            "KAFKA_HEAP_OPTS",
            "KAFKA_HOME",
            "KAFKA_JVM_PERFORMANCE_OPTS",
            "KAFKA_LOG4J_ROOT_LOGLEVEL",
            // Kubernetes describes a service with the name kafka by such variables.
            "KAFKA_SERVICE_HOST",
            "KAFKA_PORT_9092_TCP_ADDR",
            "KAFKA_NUM_PARTITION",
        ];
        let (settings, others) = added("", &names.map(|name| (name, "x"))).expect("readable");
        let mut sorted = names.to_vec();
        sorted.sort_unstable();
        assert_eq!((settings, others), (vec![], sorted.into_iter().map(str::to_owned).collect()));
    }

    /// The variables are those from which the image of Kafka makes the file.
    #[test]
    fn a_container_of_kafka_has_the_same_settings_here() {
        let file = include_str!("testdata/server-properties/apache-image.properties");
        let lines = parse_properties(file).expect("properties");
        let names: Vec<String> =
            lines.iter().map(|line| format!("{PREFIX}{}", line.key.to_uppercase().replace('.', "_"))).collect();
        let variables: Vec<(&str, &str)> =
            names.iter().zip(&lines).map(|(name, line)| (name.as_str(), line.value.as_str())).collect();
        let default = include_str!("../packaging/image/server.properties");
        let (settings, others) = added(default, &variables).expect("readable");
        assert_eq!(others, [""; 0]);
        let pairs = settings.iter().filter_map(|setting| setting.split_once('='));
        let config = BrokerConfig::from_settings(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())));
        let config = config.expect("valid");
        assert_eq!(config.data_dir, Path::new("/tmp/kraft-combined-logs"));
        assert_eq!(config.listeners.len(), 2);
        assert!(!config.quorum.needs_others());
    }

    proptest! {
        #[test]
        fn keys_survive_as_names(key in "[a-z0-9]{1,6}([._-][a-z0-9]{1,6}){0,5}") {
            let name = key.replace('_', "__").replace('-', "___").replace('.', "_").to_uppercase();
            prop_assert_eq!(key_of_variable(&format!("{PREFIX}{name}")), Some(key));
        }

        #[test]
        fn arbitrary_variables_do_not_panic(name in "KAFKA_.{0,20}", value in ".{0,40}") {
            let value = value.as_str();
            let _ = added("listeners=A://:1", &[(name.as_str(), value), ("KAFKA_ADVERTISED_LISTENERS", value)]);
        }
    }
}
