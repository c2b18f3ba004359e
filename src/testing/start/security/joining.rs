//! Nodes that want to join a cluster that does not know them.

use super::wire::{Wire, new_topic, request, text};
use super::{AUTHORIZER, Client, PLAIN_MODULE, password};
use crate::cluster::{eventually, free_port};
use crate::features::tool;
use crate::{Node, SMALL_JOURNAL, coreline, directory};
use coreline::controller::Command as Change;
use coreline::controller::node_messages::{self, NodeRequest, NodeResponse, Ticket};
use coreline::error_code::ErrorCode;
use coreline::protocol::forward::ForwardRequest;
use coreline::protocol::node_call::NodeCallRequest;
use coreline::protocol::replica_fetch::ReplicaFetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{BrokerId, FetchRequest, TopicName};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// The files of a controller that is a broker, too, and of a broker that joins it.
struct Cluster {
    controller: u16,
    dir: PathBuf,
    id: String,
}

impl Cluster {
    fn new(dir: &Path) -> Self {
        let (code, id) = tool(dir, "kafka-storage", &["random-uuid"]);
        assert_eq!(code, Some(0), "{id}");
        Self { controller: free_port(), dir: dir.to_owned(), id: id.trim().to_owned() }
    }

    fn home(&self, node: u16) -> PathBuf {
        self.dir.join(format!("node-{node}"))
    }

    /// Writes the settings of a node that logs in to others as this user. Returns their file.
    fn configure(&self, node: u16, (user, password_of_user): (&str, &str)) -> PathBuf {
        let (home, controller) = (self.home(node), self.controller);
        let (roles, own) = match node {
            1 => ("broker,controller", format!(",CONTROLLER://127.0.0.1:{controller}")),
            _ => ("broker", String::new()),
        };
        let users = ["node", "admin", "alice"].map(|user| format!("user_{user}=\"{}\"", password(user))).join(" ");
        let login = format!("{PLAIN_MODULE} username=\"{user}\" password=\"{password_of_user}\" {users};");
        let settings = format!(
            "process.roles={roles}\nnode.id={node}\nlog.dirs={}\n\
             listeners=SASL_PLAINTEXT://127.0.0.1:{}{own}\n\
             controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@127.0.0.1:{controller}\n\
             listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT\n\
             security.inter.broker.protocol=SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\n\
             sasl.mechanism.inter.broker.protocol=PLAIN\nsasl.mechanism.controller.protocol=PLAIN\n\
             listener.name.sasl_plaintext.plain.sasl.jaas.config={login}\n\
             listener.name.controller.plain.sasl.jaas.config={login}\n{AUTHORIZER}\nsuper.users=User:node;User:admin\n\
             connection.failed.authentication.delay.ms=0\ncoreline.cores=1\n{SMALL_JOURNAL}\n",
            home.join("data").display(),
            free_port()
        );
        fs::create_dir_all(&home).expect("a directory for the node");
        let file = home.join("server.properties");
        fs::write(&file, settings).expect("written");
        file
    }

    fn format(&self, file: &Path) {
        let file = file.to_str().expect("text");
        let (code, said) = tool(&self.dir, "kafka-storage", &["format", "-t", &self.id, "-c", file]);
        assert_eq!(code, Some(0), "{said}");
    }
}

fn start(file: &Path) -> Command {
    let mut command = coreline();
    command.arg("start").arg("--config").arg(file).stdin(Stdio::null());
    command
}

/// A node that does not get ready. Dropping it ends the process.
struct Waiting {
    child: Child,
    log: PathBuf,
}

impl Waiting {
    fn start(file: &Path) -> Self {
        let log = file.with_file_name("refused");
        let (stderr, stdout) =
            (fs::File::create(&log).expect("a file"), fs::File::create(file.with_file_name("ready")));
        let child = start(file).stdout(stdout.expect("a file")).stderr(stderr).spawn().expect("the binary runs");
        Self { child, log }
    }

    /// Waits until the log of the node says why it cannot join.
    fn says(&self, why: &str) {
        let said = || fs::read_to_string(&self.log).is_ok_and(|log| log.contains(why));
        eventually(&format!("the log of the refused node has no {why:?}"), || said().then_some(()));
        let ready = fs::read(self.log.with_file_name("ready")).expect("its output");
        assert!(ready.is_empty(), "it is ready: {}", String::from_utf8_lossy(&ready));
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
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
    let dir = directory();
    let cluster = Cluster::new(dir.path());
    let first = cluster.configure(1, ("node", &password("node")));
    cluster.format(&first);
    let node = Node::spawn(&cluster.home(1), start(&first));
    let admin = Client::of(dir.path(), "admin");

    let second = cluster.configure(2, ("node", "guessed"));
    cluster.format(&second);
    Waiting::start(&second).says("sasl.jaas.config");
    // A user that may log in, and not do what brokers do.
    Waiting::start(&cluster.configure(2, ("alice", &password("alice")))).says("is not authorized to join the cluster");
    assert_eq!(brokers(&admin, &node), 1, "{}", node.log());

    let joined = Node::spawn(&cluster.home(2), start(&cluster.configure(2, ("node", &password("node")))));
    eventually("the second broker is not listed", || (brokers(&admin, &node) == 2).then_some(()));
    admin.ok(&joined, &["topic", "create", "t"]);
    joined.stop();
    node.stop();
}

/// Watches the same question in `ControllerService::handle_node_call`, `handlers/replica_fetch.rs` and
/// `handlers/forward.rs`: their bodies name a broker or a user, which proves nothing.
#[test]
fn a_client_cannot_pass_for_a_broker() {
    let dir = directory();
    let cluster = Cluster::new(dir.path());
    let file = cluster.configure(1, ("node", &password("node")));
    cluster.format(&file);
    let node = Node::spawn(&cluster.home(1), start(&file));
    let submit = NodeRequest::Submit {
        cluster_id: cluster.id.clone(),
        command: Change::CreateTopics { topics: vec![coreline::controller::NewTopic::default()], validate_only: false },
        ticket: Ticket { id: 1, term: 1 },
    };
    let call = NodeCallRequest { message: node_messages::encode(&submit, &[]) };
    let controller = format!("127.0.0.1:{}", cluster.controller);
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
    let forward = ForwardRequest { principal, address: "127.0.0.1:1".to_owned(), request: stolen };
    let answer = alice.ask(0, &forward).expect("she has logged in");
    let refused = ErrorCode::ClusterAuthorizationFailed.code();
    assert_eq!((answer.error_code, answer.response.len()), (refused, 0), "{answer:?}");
    // Calls of nodes are for the listener of controllers only, whoever sends them.
    assert_eq!(Wire::of(&node.address, "node", &password("node")).ask(0, &call), None);
    let admin = Client::of(dir.path(), "admin");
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
