//! The commands for users, ACLs and quotas, the permissions that the tools for operators need, and the secrets that a
//! debug bundle must not have.

use super::{Client, PLAIN_MODULE, SCRAM_MODULE, start, with_users};
use crate::features::tool;
use crate::on_call::bundle;
use crate::{Node, directory, start_command};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use std::fs;
use std::path::Path;

fn by_scram(dir: &Path, user: &str, password: &str) -> Client {
    let login = format!("{SCRAM_MODULE} username=\"{user}\" password=\"{password}\";");
    let settings =
        format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config={login}\n");
    Client::new(dir, &format!("{user}-{password}"), &settings)
}

fn password_file(dir: &Path, password: &str) -> String {
    let file = dir.join("password");
    fs::write(&file, format!("{password}\r\n")).expect("written");
    file.display().to_string()
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[test]
fn users_and_acls_take_effect() {
    let dir = directory();
    let node = start(dir.path(), &with_users(), &[]);
    let admin = Client::of(dir.path(), "admin");
    let json =
        |line: &str| serde_json::from_str::<Value>(&admin.ok(&node, &words(&format!("{line} --json")))).expect("JSON");
    let with_password = |line: &str, password| {
        admin.run(&node, &[&words(line)[..], &["--password-file", &password_file(dir.path(), password)]].concat())
    };
    let topics_of = |password| by_scram(dir.path(), "carol", password).ok(&node, &["topic", "list"]);
    let is_refused =
        |password| by_scram(dir.path(), "carol", password).fails(&node, &["topic", "list"]).contains("check username");
    admin.ok(&node, &words("topic create orders-eu other"));

    assert!(with_password("user create carol --iterations 5000", "first").status.success());
    assert!(!with_password("user create carol", "second").status.success(), "it must not replace the password");
    assert!(!with_password("user set-password dave", "second").status.success());
    assert!(admin.fails(&node, &words("user create dave")).contains("standard input: expected a password"));
    assert_eq!(topics_of("first"), "");
    assert!(with_password("user set-password carol", "second").status.success() && is_refused("first"));
    let credentials = ["SCRAM-SHA-256", "SCRAM-SHA-512"].map(|name| json!({ "mechanism": name, "iterations": 5000 }));
    assert_eq!(json("user list"), json!([{ "name": "carol", "credentials": credentials }]));

    let producer = "--allow-principal User:carol --producer --topic orders --resource-pattern-type prefixed";
    let added = json(&format!("acl add {producer}"));
    admin.ok(&node, &words("acl add --deny-principal User:bob --operation Read --group g --deny-host 10.0.0.1"));
    assert_eq!((topics_of("second").as_str(), added.as_array().map(Vec::len)), ("orders-eu\n", Some(3)));
    assert_eq!(json("acl list --principal User:carol"), added);
    assert_eq!(json("acl list --topic orders-eu --resource-pattern-type match"), added);
    let listed = "PRINCIPAL  HOST      PERMISSION  OPERATION  RESOURCE  PATTERN  NAME\n\
                  User:bob   10.0.0.1  DENY        READ       GROUP     LITERAL  g\n";
    assert_eq!(admin.ok(&node, &words("acl list --group g")), listed);
    assert!(admin.fails(&node, &words("acl remove --group g")).contains("--all"));
    let missing = admin.fails(&node, &words("acl remove --group g --deny-principal User:bob"));
    assert!(missing.contains("ACL \"User:bob * DENY ALL GROUP LITERAL g\" does not exist"), "{missing}");
    assert!(Client::of(dir.path(), "alice").fails(&node, &words("acl list")).contains("CLUSTER_AUTHORIZATION_FAILED"));
    assert_eq!((json(&format!("acl remove {producer}")), topics_of("second").as_str()), (added, ""));
    assert_eq!((&json("acl remove --group g --all")[0]["host"], json("acl list")), (&json!("10.0.0.1"), json!([])));

    assert_eq!(json("user delete carol --mechanism scram-sha-512")["mechanisms"], json!(["SCRAM-SHA-512"]));
    assert_eq!(admin.ok(&node, &words("user delete carol")), "Deleted user carol for SCRAM-SHA-256.\n");
    assert!(is_refused("second") && admin.fails(&node, &words("user delete carol")).contains("does not exist"));
    node.stop();
}

#[test]
fn quotas_are_those_of_kafka_configs() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=1"]);
    node.ok(&words("quota set --user alice --default-client-id producer_byte_rate=1KiB request_percentage=12.5"), "");
    node.ok(&words("quota set --user alice consumer_byte_rate=2MB"), "");
    node.ok(&words("quota set --ip 10.0.0.1 connection_creation_rate=5"), "");
    let describe = format!("--bootstrap-server {} --describe --user alice --client-defaults", node.address);
    let (_, said) = tool(dir.path(), "kafka-configs", &words(&describe));
    assert!(
        said.contains("'alice', the default client-id are producer_byte_rate=1024.0, request_percentage=12.5"),
        "{said}"
    );
    let listed = "USER   CLIENT ID  IP        QUOTA                       VALUE\n\
                  -      -          10.0.0.1  connection_creation_rate        5\n\
                  alice  (default)  -         producer_byte_rate           1024\n\
                  alice  (default)  -         request_percentage           12.5\n\
                  alice  -          -         consumer_byte_rate        2000000\n";
    assert_eq!(node.ok(&words("quota list"), ""), listed);
    for (wrong, expected) in [
        ("quota set producer_byte_rate=1", "name the entity"),
        ("quota set --ip 10.0.0.1 producer_byte_rate=1", "producer_byte_rate"),
        ("quota delete --user alice producer_byte_rate", "quota \"producer_byte_rate\" does not exist"),
        ("quota delete --default-user", "quota entity \"(default)\" does not exist"),
    ] {
        assert!(node.fails(&words(wrong), "").contains(expected), "{wrong}");
    }
    node.ok(&words("quota delete --user alice"), "");
    node.ok(&words("quota delete --user alice --default-client-id request_percentage"), "");
    let left =
        json!([{ "entity": { "user": "alice", "client_id": null }, "quotas": { "producer_byte_rate": 1024.0 } }]);
    assert_eq!(node.json(&words("quota list --user alice --json")), left);
    node.stop();
}

/// Watches the checks at the beginning of `describe_traffic.rs`, `self_test.rs` and `describe_diagnostics.rs` in
/// `broker/handlers`, and `check_change` for log levels.
#[test]
fn the_tools_need_permissions_on_the_cluster() {
    let dir = directory();
    let node = start(dir.path(), &with_users(), &[]);
    let (admin, alice) = (Client::of(dir.path(), "admin"), Client::of(dir.path(), "alice"));
    let allow = |operation: &str| {
        admin.ok(&node, &words(&format!("acl add --cluster --allow-principal User:alice --operation {operation}")))
    };
    let is_refused = |line: &str| alice.fails(&node, &words(line)).contains("CLUSTER_AUTHORIZATION_FAILED");
    assert!(["top", "log-level"].into_iter().all(is_refused));
    allow("Describe");
    allow("DescribeConfigs");
    assert!(alice.ok(&node, &words("top --by user")).contains("\nUser:alice "));
    assert!(["self-test --force", "log-level trace"].into_iter().all(is_refused));
    assert!(alice.ok(&node, &["log-level"]).contains(" INFO\n") && !node.log().contains("running a self-test"));
    let (said, files) = bundle(dir.path(), |arguments| alice.ok(&node, arguments));
    assert!(
        said["missing"].to_string().contains("CLUSTER_AUTHORIZATION_FAILED") && !files.contains_key("node-1/log.txt")
    );
    allow("Alter");
    alice.ok(&node, &words("self-test --force --seconds 1"));
    node.stop();
}

/// Watches `broker/diagnostics` and the list of files in `cli/host_facts.rs`.
#[test]
fn a_bundle_has_no_secret_and_no_record() {
    const MARK: &str = "hunter2";
    let dir = directory();
    let mut settings = with_users();
    settings.extend([
        "coreline.cores=2".to_owned(),
        format!("sasl.jaas.config={PLAIN_MODULE} username=\"me\" password=\"{MARK}-jaas\";"),
        format!("delegation.token.secret.key={MARK}-key"),
        format!("ssl.key.password={MARK}-ssl"),
        format!("listener.name.sasl_plaintext.ssl.keystore.password={MARK}-of-listener"),
        format!("coreline.oauthbearer.proxy.url=http://me:{MARK}-proxy@127.0.0.1:1"),
        format!("sasl.oauthbearer.jwks.endpoint.url=https://127.0.0.1:1/keys?token={MARK}-url"),
    ]);
    let mut command = start_command(dir.path(), &settings.iter().map(String::as_str).collect::<Vec<_>>());
    command.env("CORELINE_LOG", "trace").env("SOME_TOKEN", format!("{MARK}-environment"));
    let node = Node::spawn(dir.path(), command);
    let admin = Client::of(dir.path(), "admin");
    let password = format!("{MARK}-scram");
    admin.ok(&node, &["user", "create", "carol", "--password-file", &password_file(dir.path(), &password)]);
    by_scram(dir.path(), "carol", &password).ok(&node, &["topic", "list"]);
    Client::by_plain(dir.path(), "bob", &format!("{MARK}-wrong")).fails(&node, &["topic", "list"]);
    // A client id gets into the log as it is.
    let with_url = fs::read_to_string(&admin.0).expect("text") + &format!("client.id=https://me:{MARK}-id@host\n");
    let admin_with_url = Client::new(dir.path(), "with-url", &with_url);
    admin_with_url.ok(&node, &words("topic create orders --config cleanup.policy=compact"));
    let produce = ["produce", "orders", "--key-separator", ":", "-H", &format!("h={MARK}-header")];
    node.ok(
        &[&produce[..], &["--command-config", admin.0.to_str().expect("text")]].concat(),
        &format!("{MARK}-key:{MARK}-value\n"),
    );
    admin.ok(&node, &words("log compact orders"));
    assert!(
        admin.ok(&node, &words("consume orders --exit")).contains(MARK) && node.log().contains(&format!("{MARK}-id"))
    );

    let (said, files) = bundle(dir.path(), |arguments| admin.ok(&node, arguments));
    assert_eq!(said["complete"], true, "{said}");
    // The secrets of `with_users` end with this, and the second one is the login of the command itself.
    let marks = [MARK, "-secret", &BASE64_STANDARD.encode("\0admin\0admin-secret"), &BASE64_STANDARD.encode(MARK)[..8]];
    for (name, file) in &files {
        let found = file.lines().find(|line| marks.iter().any(|mark| line.contains(mark)));
        assert_eq!(found, None, "in {name}");
    }
    for line in ["ssl.key.password=[hidden]", "sasl_plaintext.ssl.keystore.password=[hidden]", "1/keys?[hidden]"] {
        assert!(files["node-1/settings.properties"].contains(line), "{line}");
    }
    assert!(files["node-1/log.txt"].contains("https://[hidden]@host"));
    node.stop();
}
