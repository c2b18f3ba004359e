//! Key stores and certificates as Kafka's users have them. The files are described in
//! `src/security/key_store/testdata/make.sh`.

use super::{AUTHORIZER, Client, start};
use crate::directory;
use crate::harness::{Cluster, NODES, eventually, free_port};
use std::fs;

const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/security/key_store/testdata");

/// Returns the settings of a node or a client with JKS files. Its certificate is X.509 version 1, and names `localhost`
/// only in its common name.
fn with_jks() -> String {
    format!(
        "ssl.keystore.location={FILES}/node.jks\nssl.keystore.password=hunter2\nssl.key.password=hunter3\n\
         ssl.truststore.location={FILES}/trust.jks\nssl.truststore.password=hunter2\n"
    )
}

/// Watches `AdaptedCertificate` (`security/adapted_certificate.rs`): without it, these nodes never trust each other.
#[test]
fn three_nodes_replicate_with_version_1_certificates_in_jks_files() {
    let cluster = Cluster::configure();
    // Controllers are reached by their addresses, which the certificate does not have.
    let stores = format!("{}ssl.endpoint.identification.algorithm=\n", with_jks());
    for node in NODES {
        cluster.edit(node, |settings| {
            let settings = settings.replace("CONTROLLER:PLAINTEXT", "CONTROLLER:SSL,NODES:SSL");
            let settings =
                settings.replace(",CONTROLLER://", &format!(",NODES://127.0.0.1:{},CONTROLLER://", free_port()));
            let more = "inter.broker.listener.name=NODES\nssl.client.auth=required\nmin.insync.replicas=3";
            format!("{settings}{stores}{more}\n")
        });
    }
    cluster.format_new(&NODES);
    let nodes = cluster.start_all();
    let create = ["topic", "create", "t", "--if-not-exists", "--partitions", "1", "--replication-factor", "3"];
    eventually("no topic with three replicas", || nodes[0].run(&create, "").status.success().then_some(()));
    nodes[1].ok(&["produce", "t"], "a\n");
    assert_eq!(nodes[2].ok(&["consume", "t", "-n", "1"], ""), "a\n");
}

/// Watches `read_keys` (`security/key_store.rs`), and the handshake signatures of both TLS versions.
#[test]
fn a_node_serves_with_the_key_stores_that_kafka_reads() {
    let dir = directory();
    let read = |name: &str| fs::read_to_string(format!("{FILES}/{name}")).expect("a file of the repository");
    let pem = |key: &str| {
        let (file, node) = (dir.path().join(key), read("node.pem"));
        let certificate = &node[node.find("-----BEGIN CERTIFICATE").expect("the key comes first")..];
        fs::write(&file, read(key) + certificate).expect("written");
        format!("ssl.keystore.type=PEM\nssl.keystore.location={}\nssl.key.password=hunter2", file.display())
    };
    let pkcs12 =
        format!("ssl.keystore.type=PKCS12\nssl.keystore.location={FILES}/sha512.p12\nssl.keystore.password=hunter2");
    for (store, versions) in
        [(pem("key-sha1-3des.pem"), "TLSv1.3"), (pem("key-md5-des.pem"), "TLSv1.2,TLSv1.1,TLSv1"), (pkcs12, "TLSv1.3")]
    {
        let port = free_port();
        let settings = format!(
            "{store}\nssl.enabled.protocols={versions}\nssl.truststore.location={FILES}/trust.jks\n\
             listeners=SSL://127.0.0.1:{port}\nadvertised.listeners=SSL://localhost:{port}\nssl.client.auth=required\n\
             {AUTHORIZER}\nsuper.users=User:CN=localhost\ncoreline.cores=1"
        );
        let mut node = start(dir.path(), &[], &settings.lines().collect::<Vec<_>>());
        let client = Client::new(dir.path(), "client", &format!("security.protocol=SSL\n{}", with_jks()));
        node.address = format!("127.0.0.1:{port}");
        let said = client.fails(&node, &["topic", "list"]);
        assert!(said.contains("and not for 127.0.0.1"), "{said}");
        node.address = format!("localhost:{port}");
        client.ok(&node, &["topic", "create", "t", "--if-not-exists"]);
        assert_eq!(node.log().contains("ignoring insecure versions: TLSv1.1, TLSv1"), versions.contains("1.1"));
        node.stop();
    }
}
