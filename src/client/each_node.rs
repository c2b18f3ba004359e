//! Asks several nodes at the same time, with requests that Kafka does not know, and the previous release may not.

use super::in_words::unknown_broker;
use super::{Admin, ClusterAccess};
use coreline_connection::{Client, ClientError, ClientResult, ConnectOptions, host_port};
use coreline_formats::cold::Order;
use coreline_formats::protocol::describe_health::{ProblemRow, WARNING};
use coreline_formats::{Error, failure};
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::protocol::Request;
use std::io::ErrorKind;
use std::thread;

/// A node, and the connection to it, which is opened when it is needed.
#[derive(Debug)]
pub struct NodeClient {
    pub id: i32,
    pub address: String,
    /// True for a broker to which clients are not sent. It may be down.
    pub is_fenced: bool,
    options: ConnectOptions,
    client: Option<Client>,
}

impl NodeClient {
    pub fn new(id: i32, address: String, options: ConnectOptions) -> Self {
        Self { id, address, is_fenced: false, options, client: None }
    }

    /// Returns the connection, for requests of Kafka's protocol.
    pub fn client(&mut self) -> Result<&mut Client, Error> {
        let client = self.client.take().map_or_else(|| Client::connect(&self.address, &self.options), Ok)?;
        Ok(self.client.insert(client))
    }

    /// As [`Self::ask`], for a request that the caller has built.
    pub(crate) fn call<Q: Request>(&mut self, request: &Q) -> Result<Q::Response, Error> {
        self.ask(|admin| admin.client.call_version(request, 0))
    }

    /// Sends a request of Coreline's own. After an error, the next call connects again.
    pub fn ask<T>(&mut self, request: impl FnOnce(&mut Admin<'_>) -> ClientResult<T>) -> Result<T, Error> {
        let is_new = self.client.is_none();
        let result = request(&mut Admin::new(self.client()?));
        result.map_err(|error| {
            self.client = None;
            let ClientError::Io { cause, .. } = error else { return Error::from(error) };
            let is_closed = matches!(cause.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset);
            if is_new && is_closed {
                return self.explain_closed();
            }
            failure!("no response from {}: {cause}", self.address)
        })
    }

    /// Returns the broker's warnings of one kind.
    pub fn warnings(&self, kind: &str) -> Vec<String> {
        let rows = describe_health(&self.address, &self.options).into_iter();
        rows.filter(|row| row.cause.strip_prefix(WARNING) == Some(kind)).map(|row| row.message).collect()
    }

    /// Explains why a node has closed a new connection: that is how Kafka's protocol refuses an unknown API.
    fn explain_closed(&self) -> Error {
        let described = Client::connect(&self.address, &self.options)
            .and_then(|mut client| Admin::new(&mut client).describe_node());
        let address = &self.address;
        match described {
            Ok(node) => {
                failure!(
                    "{address} runs a build of Coreline {} that does not support this request: upgrade it",
                    node.version
                )
            }
            Err(_) => failure!(
                "{address} closed the connection: it is not a Coreline node, or its version does not support this request"
            ),
        }
    }
}

/// Returns the brokers of a cluster in the order of their ids, including the fenced ones; only those in `only` unless that
/// is empty.
pub fn brokers(access: &ClusterAccess, only: &[i32]) -> Result<Vec<NodeClient>, Error> {
    let all = Admin::new(&mut access.connect()?).describe_brokers()?.brokers;
    let node = |broker: &DescribeClusterBroker| NodeClient {
        is_fenced: broker.is_fenced,
        ..NodeClient::new(broker.broker_id.0, host_port(&broker.host, broker.port), access.options.clone())
    };
    let mut nodes: Vec<NodeClient> = all.iter().filter(|broker| !is_core(broker, &all)).map(node).collect();
    nodes.order_by_key(|node| node.id);
    if let Some(unknown) = only.iter().find(|id| nodes.iter().all(|node| node.id != **id)) {
        return Err(unknown_broker(*unknown, nodes.iter().map(|node| node.id)).into());
    }
    nodes.retain(|node| only.is_empty() || only.contains(&node.id));
    Ok(nodes)
}

/// Returns true for a further core of a node that shows its cores as brokers (`coreline.core.port`): core n has the id
/// and the port of core 0, plus 1000 n and plus n.
fn is_core(broker: &DescribeClusterBroker, all: &[DescribeClusterBroker]) -> bool {
    let (core, node) = (broker.broker_id.0 / 1000, broker.broker_id.0 % 1000);
    core > 0
        && all
            .iter()
            .any(|first| first.broker_id.0 == node && first.host == broker.host && first.port + core == broker.port)
}

/// Calls `work` for all nodes at once, so that one that does not respond delays no other. The results are in the order
/// of the nodes.
pub fn on_each<T: Send>(
    nodes: &mut [NodeClient],
    work: impl Fn(&mut NodeClient) -> Result<T, Error> + Sync,
) -> Vec<Result<T, Error>> {
    let work = &work;
    thread::scope(|scope| {
        let started = nodes.iter_mut().map(|node| thread::Builder::new().spawn_scoped(scope, move || work(node)));
        let joined = started.collect::<Vec<_>>().into_iter().map(|thread| match thread {
            Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            Err(cause) => Err(failure!("failed to start a thread: {cause}")),
        });
        joined.collect()
    })
}

pub(crate) fn describe_health(address: &str, options: &ConnectOptions) -> Vec<ProblemRow> {
    // On a connection of its own, because Kafka closes it.
    Client::connect(address, options).and_then(|mut it| Admin::new(&mut it).describe_health(true)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::str_bytes;
    use coreline_connection::read_frame;
    use coreline_formats::protocol::describe_node::DescribeNodeRequest;
    use std::io::Write;
    use std::net::TcpListener;
    use std::time::Duration;

    #[test]
    fn cores_that_appear_as_brokers_are_one_node() {
        let broker = |(id, host, port): (i32, &str, i32)| {
            DescribeClusterBroker::default().with_broker_id(id.into()).with_host(str_bytes(host)).with_port(port)
        };
        let all =
            [(1, "a", 9100), (1001, "a", 9101), (2001, "a", 9102), (3001, "b", 9103), (1002, "a", 9101)].map(broker);
        assert_eq!(all.each_ref().map(|broker| is_core(broker, &all)), [false, true, true, false, false]);
    }

    #[test]
    fn an_older_broker_is_named_with_its_version() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("bound").to_string();
        // It knows ApiVersions and DescribeNode, and closes the connection at anything else.
        let broker = thread::spawn(move || {
            for mut stream in listener.incoming().take(2).flatten() {
                while let Ok(request) = read_frame(&mut stream) {
                    let body: &[u8] = match i16::from_be_bytes([request[0], request[1]]) {
                        18 => &[0, 0, 1, 0, 0, 0, 0, 0],
                        DescribeNodeRequest::KEY => b"\0\x050.2.0\0\0\0\0\0\0",
                        _ => break,
                    };
                    let size = (4 + body.len() as u32).to_be_bytes();
                    stream.write_all(&[&size, &request[4..8], body].concat()).expect("sent");
                }
            }
        });
        let mut node = NodeClient::new(1, address, Duration::from_secs(60).into());
        let why = node.ask(|admin| admin.describe_traffic(false)).expect_err("it is not supported");
        assert!(why.message().ends_with("Coreline 0.2.0 that does not support this request: upgrade it"), "{why}");
        broker.join().expect("no panic");
    }
}
