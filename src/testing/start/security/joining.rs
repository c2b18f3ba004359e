//! Nodes that want to join a cluster that does not know them.

use super::wire::{Wire, new_topic, request, text};
use super::{AUTHORIZER, Client, PLAIN_MODULE, password};
use crate::Node;
use crate::harness::{Cluster, eventually};
use coreline_cluster::controller::Command as Change;
use coreline_cluster::controller::node_messages::{self, NodeRequest, NodeResponse, Ticket};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::forward::ForwardRequest;
use coreline_formats::protocol::node_call::NodeCallRequest;
use coreline_formats::protocol::replica_fetch::ReplicaFetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{BrokerId, FetchRequest, TopicName};

/// Writes the files of a controller that is a broker, too, and of a broker that joins it. All listeners require a login.
fn secured() -> Cluster {
    let cluster = Cluster::with_roles(&[1, 2], &[1]);
    for node in [1, 2] {
        cluster.edit(node, |settings| {
            format!(
                "{}security.inter.broker.protocol=SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\n\
                 sasl.mechanism.inter.broker.protocol=PLAIN\nsasl.mechanism.controller.protocol=PLAIN\n\
                 {AUTHORIZER}\nsuper.users=User:node;User:admin\nconnection.failed.authentication.delay.ms=0\n",
                settings.replace("PLAINTEXT", "SASL_PLAINTEXT")
            )
        });
        log_in_as(&cluster, node, "node", &password("node"));
    }
    cluster
}

/// Sets the user as which a node logs in to others.
fn log_in_as(cluster: &Cluster, node: i32, user: &str, password_of_user: &str) {
    let users = ["node", "admin", "alice"].map(|user| format!("user_{user}=\"{}\"", password(user))).join(" ");
    let login = format!("{PLAIN_MODULE} username=\"{user}\" password=\"{password_of_user}\" {users};");
    cluster.edit(node, |settings| {
        let others: Vec<&str> = settings.lines().filter(|line| !line.contains(".jaas.config=")).collect();
        format!(
            "{}\nlistener.name.sasl_plaintext.plain.sasl.jaas.config={login}\n\
             listener.name.controller.plain.sasl.jaas.config={login}\n",
            others.join("\n")
        )
    });
}

fn brokers(admin: &Client, node: &Node) -> usize {
    // Its exit code says whether everything works, which is another question.
    let status = admin.run(node, &["status", "--json"]).stdout;
    let status: serde_json::Value = serde_json::from_slice(&status).expect("JSON");
    status["brokers"].as_array().expect("a list").len()
}

/// Watches the gate of the controller listener, to which `server::open_metadata` gives `Node::controller_security`, and the
/// question for ClusterAction in `ControllerService::handle_node_call`.
#[test]
fn a_node_joins_only_with_the_right_login_and_the_right_to_take_part() {
    let cluster = secured();
    cluster.format_new(&[1, 2]);
    let node = cluster.start(1);
    let admin = Client::of(cluster.dir.path(), "admin");

    log_in_as(&cluster, 2, "node", "guessed");
    drop(Node::stuck(&cluster.home(2), cluster.command(2), "sasl.jaas.config"));
    // A user that may log in, and not do what brokers do.
    log_in_as(&cluster, 2, "alice", &password("alice"));
    drop(Node::stuck(&cluster.home(2), cluster.command(2), "is not authorized to join the cluster"));
    assert_eq!(brokers(&admin, &node), 1, "{}", node.log());

    log_in_as(&cluster, 2, "node", &password("node"));
    let joined = cluster.start(2);
    eventually("the second broker is not listed", || (brokers(&admin, &node) == 2).then_some(()));
    admin.ok(&joined, &["topic", "create", "t"]);
    joined.stop();
    node.stop();
}

/// Watches the same question in `ControllerService::handle_node_call`, `handlers/replica_fetch.rs` and
/// `handlers/forward.rs`: their bodies name a broker or a user, which proves nothing.
#[test]
fn a_client_cannot_pass_for_a_broker() {
    let cluster = secured();
    let cluster_id = cluster.format_new(&[1]);
    let node = cluster.start(1);
    let submit = NodeRequest::Submit {
        cluster_id,
        command: Change::CreateTopics {
            topics: vec![coreline_cluster::controller::NewTopic::default()],
            validate_only: false,
        },
        ticket: Ticket { id: 1, term: 1 },
        defaults: Default::default(),
    };
    let call = NodeCallRequest { message: node_messages::encode(&submit, &[]) };
    let controller = cluster.controller(1);
    assert_eq!(Wire::open(&controller).ask(0, &call), None, "without a login");
    let answer = Wire::of(&controller, "alice", &password("alice")).ask(0, &call).expect("she has logged in");
    let (answer, _) = node_messages::decode::<NodeResponse>(answer.message).expect("a message");
    let NodeResponse::Refused(refused) = &answer else { panic!("expected a refusal, got {answer:?}") };
    assert_eq!(refused.code, ErrorCode::ClusterAuthorizationFailed, "{refused:?}");

    let mut alice = Wire::of(&node.address, "alice", &password("alice"));
    let fetch = ReplicaFetchRequest { replica: 1, replica_epoch: 1, ..ReplicaFetchRequest::default() };
    let answer = alice.ask(0, &fetch).expect("she has logged in");
    assert_eq!(answer.error_code, ErrorCode::ClusterAuthorizationFailed.code());
    // Brokers pass on what users have sent. Others cannot ask in the name of somebody else.
    let stolen = request(7, &new_topic("stolen"));
    let principal = Some("User:admin".to_owned());
    let forward =
        ForwardRequest { principal, address: "127.0.0.1:1".to_owned(), request: stolen, ..ForwardRequest::default() };
    let answer = alice.ask(0, &forward).expect("she has logged in");
    let refused = ErrorCode::ClusterAuthorizationFailed.code();
    assert_eq!((answer.error_code, answer.response.len()), (refused, 0), "{answer:?}");
    // Calls of nodes are for the listener of controllers only, whoever sends them.
    assert_eq!(Wire::of(&node.address, "node", &password("node")).ask(0, &call), None);
    let admin = Client::of(cluster.dir.path(), "admin");
    assert_eq!(admin.ok(&node, &["topic", "list"]), "");
    let mut admin = Wire::of(&node.address, "admin", &password("admin"));
    assert!(admin.ask(7, &new_topic("t")).is_some_and(|made| made.topics[0].error_code == 0));
    // Kafka's followers read with Fetch, and may read everything.
    let partition = FetchPartition::default().with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default().with_topic(TopicName(text("t"))).with_partitions(vec![partition]);
    let fetch = FetchRequest::default().with_replica_id(BrokerId(1)).with_max_bytes(1 << 20).with_topics(vec![topic]);
    let answer = alice.ask(11, &fetch).expect("she has logged in");
    let found = &answer.responses[0].partitions[0];
    assert_eq!(found.error_code, ErrorCode::TopicAuthorizationFailed.code(), "{found:?}");
    node.stop();
}
