//! Nothing that a node or a tool prints has a secret of the settings, or a password that somebody has tried.

use super::certificates::{authority, issue, valid};
use super::wire::{Wire, text as text_of};
use super::{AUTHORIZER, PLAIN_MODULE, SCRAM_MODULE};
use crate::features::tool;
use crate::metrics::{ANY_PORT, ask, endpoint};
use crate::{Node, coreline, directory, refused, start_command, text};
use coreline_config::reference_markdown;
use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use std::path::Path;
use std::process::{Command, Stdio};

/// All secrets of the tests contain it.
const MARK: &str = "hunter2";
/// `DescribeConfigsRequest`: a broker.
const BROKER: i8 = 4;

/// Returns the keys whose values are secret, by the table that the reference of settings is made of.
fn secret_keys() -> Vec<String> {
    let reference = reference_markdown();
    let cells = reference.lines().map(|line| line.split('|').map(str::trim).collect::<Vec<_>>());
    let keys = cells.filter(|cells| cells.get(2) == Some(&"password"));
    let keys: Vec<String> = keys.map(|cells| cells[1].trim_matches('`').to_owned()).collect();
    assert!(keys.len() >= 8 && keys.contains(&"sasl.jaas.config".to_owned()), "{keys:?}");
    keys
}

/// Runs a command, and checks that what it prints has no secret. Returns that.
fn silent(command: &mut Command) -> String {
    let output = command.stdin(Stdio::null()).output().expect("the binary runs");
    let said = text(&output.stdout) + &text(&output.stderr);
    assert!(!said.contains(MARK), "{:?} tells a secret:\n{said}", command.get_program());
    said
}

/// Writes the settings of a client that logs in by PLAIN.
fn client(dir: &Path, password: &str) -> std::path::PathBuf {
    let file = dir.join("client.properties");
    let login = format!("{PLAIN_MODULE} username=\"admin\" password=\"{password}\";");
    let settings = format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={login}\n");
    std::fs::write(&file, settings).expect("written");
    file
}

/// Watches `Secret` (`security/secret.rs`), `Kind::Password` (`config/key_definition.rs`), and every message that could
/// have a value.
#[test]
fn a_node_tells_no_secret() {
    let dir = directory();
    let jaas = format!("sasl.jaas.config={PLAIN_MODULE} username=\"me\" password=\"{MARK}-1\";");
    let own = "listener.name.sasl_plaintext";
    let users = format!("{own}.plain.sasl.jaas.config={PLAIN_MODULE} user_admin=\"{MARK}-2\";");
    let own = format!("{own}.scram-sha-256.sasl.jaas.config={SCRAM_MODULE} username=\"me\" password=\"{MARK}-3\";");
    let overrides = [
        "listeners=SASL_PLAINTEXT://127.0.0.1:0",
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256",
        "connection.failed.authentication.delay.ms=0",
        &jaas,
        &users,
        &own,
        &format!("delegation.token.secret.key={MARK}-4"),
        AUTHORIZER,
        "super.users=User:admin",
        "coreline.cores=1",
        ANY_PORT,
    ];
    let mut command = start_command(dir.path(), &overrides);
    // The log has everything.
    command.env("CORELINE_LOG", "trace");
    let node = Node::spawn(dir.path(), command);

    let tool_of = |password: &str, name: &str, arguments: &[&str]| {
        let settings = client(dir.path(), password);
        let server = ["--bootstrap-server", &node.address, "--command-config", settings.to_str().expect("text")];
        let (code, said) = tool(dir.path(), name, &[&server[..], arguments].concat());
        assert!(!said.contains(MARK), "{name} {arguments:?} tells a secret:\n{said}");
        (code, said)
    };
    let right = format!("{MARK}-2");
    assert_eq!(tool_of(&right, "kafka-topics", &["--create", "--topic", "t"]).0, Some(0));
    assert_ne!(tool_of(&format!("{MARK}-wrong"), "kafka-topics", &["--list"]).0, Some(0));
    let (code, described) =
        tool_of(&right, "kafka-configs", &["--describe", "--all", "--entity-type", "brokers", "--entity-name", "1"]);
    assert!(code == Some(0) && described.contains("sasl.jaas.config"), "{described}");
    let add = ["--alter", "--entity-type", "users", "--entity-name", "carol", "--add-config"];
    let credential = format!("SCRAM-SHA-256=[iterations=4096,password={MARK}-5]");
    let (code, said) = tool_of(&right, "kafka-configs", &[&add[..], &[&credential]].concat());
    assert_eq!(code, Some(0), "{said}");

    let mut admin = Wire::of(&node.address, "admin", &right);
    let broker = DescribeConfigsResource::default().with_resource_type(BROKER).with_resource_name(text_of("1"));
    let all = DescribeConfigsRequest::default().with_resources(vec![broker.with_configuration_keys(None)]);
    let answer =
        admin.ask(4, &all.with_include_synonyms(true).with_include_documentation(true)).expect("the node answers");
    let jaas = answer.results[0].configs.iter().find(|config| config.name.as_str() == "sasl.jaas.config");
    assert!(jaas.is_some_and(|config| config.is_sensitive && config.value.is_none()), "{jaas:?}");
    assert!(!format!("{answer:?}").contains(MARK), "{answer:?}");

    let metrics = ask(endpoint(&node), b"GET /metrics HTTP/1.1\r\nHost: node\r\n\r\n");
    assert!(metrics.contains("200 OK") && !metrics.contains(MARK), "{metrics}");
    let log = node.log();
    assert!(log.contains("TRACE") || log.contains("DEBUG"), "the log has everything");
    assert!(!log.contains(MARK), "the log has a secret:\n{log}");
    node.stop();
}

/// Watches `SettingError` (`security/settings/mod.rs`) and `explain` (`config/explain.rs`): a wrong value is often a
/// secret in the wrong place.
#[test]
fn errors_about_settings_tell_no_secret() {
    let dir = directory();
    let file = dir.path().join("server.properties");
    let check = |settings: &str| {
        std::fs::write(&file, settings).expect("written");
        let said = ["check", "show"].map(|action| silent(coreline().args(["config", action]).arg(&file)));
        said.concat() + &silent(coreline().args(["config", "show", "--json"]).arg(&file))
    };
    // Without a listener that uses them, all are accepted: for all listeners, for one, and for a mechanism.
    for key in secret_keys() {
        for prefix in ["", "listener.name.plaintext.", "listener.name.other.plain."] {
            let said = check(&format!("{prefix}{key}={MARK}\n"));
            assert!(said.contains(&key) || !prefix.is_empty(), "{prefix}{key} is not named:\n{said}");
        }
    }
    // With one that does, a wrong value is refused.
    let identity = issue(&authority("own"), "node", valid());
    let key = identity.lines().nth(1).expect("a key in PEM");
    // The content of a file tells its format, not ssl.keystore.type: with the one in PEM, a node would start.
    let location = |name: &str, content: &[u8]| {
        let store = dir.path().join(name);
        std::fs::write(&store, content).expect("written");
        format!("ssl.keystore.location={}", store.display())
    };
    let pem = location("pem", format!("{MARK}\n{identity}").as_bytes());
    let pkcs12 = location("pkcs12", &[&b"\x30\x82\x01\x00"[..], MARK.as_bytes()].concat());
    let java = location("java", &[&b"\xfe\xed\xfe\xed"[..], MARK.as_bytes()].concat());
    let tls = "listeners=SSL://127.0.0.1:0\nssl.keystore.type";
    let sasl = "listeners=SASL_PLAINTEXT://127.0.0.1:0\nsasl.enabled.mechanisms=PLAIN\nsasl.jaas.config";
    let trusts = "ssl.client.auth=required\nssl.truststore.type=PEM\nssl.truststore.certificates";
    for settings in [
        format!("{sasl}={MARK}"),
        format!("{sasl}={PLAIN_MODULE} user_admin=\"{MARK}"),
        format!("{sasl}={PLAIN_MODULE} user_admin={MARK} {MARK};"),
        format!("{tls}=PEM\nssl.keystore.certificate.chain={MARK}\nssl.keystore.key={MARK}"),
        format!("{tls}=PKCS12\n{pkcs12}\nssl.keystore.password={MARK}"),
        format!("{tls}=JKS\n{java}\nssl.keystore.password={MARK}\nssl.key.password={MARK}"),
        format!("{tls}=PEM\n{pem}\n{trusts}={MARK}"),
    ] {
        let data = format!("log.dirs={}", dir.path().join("data").display());
        assert!(!check(&settings).contains(key), "{settings}");
        let mut start = crate::start_from(&file);
        start.args(["--override", &data]);
        let (code, said) = refused(start);
        assert_eq!(code, Some(2), "{said}");
        assert!(!said.contains(MARK) && !said.contains(key), "a secret is told:\n{said}");
        assert!(said.contains("ssl.") || said.contains("sasl."), "the setting is not named:\n{said}");
    }
}
