//! Gathers the state of a cluster, for `coreline status` and the console: do all controllers and brokers answer, are all
//! partitions available and their replicas in sync, which groups lag, and how full are the disks. [`crate::findings`] decides
//! what that means.

use super::advice::{self, Advice, can_replicate};
use super::differing_defaults::DifferingDefaults;
use super::groups::{Groups, Listed, TopicPartition};
use super::leaders::Leaders;
use super::missing_replicas::MissingReplicas;
use super::partition_survey::{Connections, Ends, Survey, Topics};
use super::quorum::Quorum;
use super::reassignments::Reassignments;
use super::removed_brokers::RemovedBrokers;
use super::topic_partitions::{PARTITIONS_MAX, describe_topics};
use super::{Admin, error_reason};
use crate::each_node::{NodeClient, describe_health};
use crate::group_lag::{self, GroupLags, Lag};
use crate::unread_record_warnings::retention_warnings;
use coreline_config::Endpoint;
use coreline_connection::{Client, ConnectOptions, Node};
use coreline_formats::cold::Order;
use coreline_formats::protocol::describe_health::{ProblemRow, SLOW_DISK, STUCK, WARNING};
use coreline_formats::{Error, failure};
use kafka_protocol::messages::{DescribeClusterResponse, DescribeQuorumRequest};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// How long a fenced broker may take for each step of a connection. Most are down, and their machines may not respond at all.
const FENCED_TIMEOUT: Duration = Duration::from_secs(1);
/// At most this many fenced brokers are contacted.
const FENCED_ASKED_MAX: usize = 5;

/// Is called regularly with the progress of the work. An error ends it.
pub type Tell<'a> = &'a mut dyn FnMut(fmt::Arguments<'_>) -> Result<(), Error>;

/// A directory of a broker for data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Directory {
    pub path: String,
    /// Free and total bytes of its file system; `None` from brokers that do not report them.
    pub bytes: Option<(i64, i64)>,
    /// True if its disk has failed or is missing.
    pub is_offline: bool,
}

/// The reason why a broker is not healthy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Problem {
    /// It is unreachable or fenced, fails one of its health checks, or cannot use one of its directories.
    Fault(String),
    /// It has no rack, although other brokers do.
    NoRack,
    /// Its settings for security or backups differ from those of other brokers.
    DifferingSettings(String),
}

impl Problem {
    /// Returns what is wrong, and the next step.
    pub(crate) fn message(&self) -> &str {
        match self {
            Self::Fault(message) | Self::DifferingSettings(message) => message,
            Self::NoRack => {
                "it has no broker.rack, although other brokers do, so its replicas count for no rack. Set \
                 broker.rack in its configuration file, and restart it"
            }
        }
    }
}

/// A broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Broker {
    pub id: i32,
    pub address: String,
    pub rack: Option<String>,
    /// `None` for brokers that are not Coreline's.
    pub version: Option<String>,
    /// How the broker reads and writes files; `None` for brokers that are not Coreline's.
    pub io_backend: Option<String>,
    pub directories: Vec<Directory>,
    /// Its worst problem.
    pub problem: Option<Problem>,
    /// True if the controller has fenced the broker, so that clients are not sent to it.
    pub is_fenced: bool,
    /// True if its process accepts connections and responds.
    pub responds: bool,
    /// Its background work that does not advance.
    pub stuck: Vec<StuckJob>,
    /// The kind and the message of each thing that the operator should know, although the broker works.
    pub warnings: Vec<(String, String)>,
}

/// Background work that does not advance. The last one of a kind may stand for many.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StuckJob {
    /// As the label `kind` of the metric `coreline_stuck_jobs`.
    pub kind: String,
    /// What is stuck, the cause and the next step.
    pub message: String,
}

/// A partition that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unavailable {
    pub partition: TopicPartition,
    pub why: String,
    pub advice: Advice,
}

/// A group with records after its committed offsets.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LaggingGroup {
    pub name: String,
    pub state: String,
    /// The number of these records.
    pub lag: i64,
    /// What its coordinator has measured in all its topics; `None` from Kafka.
    pub lateness: Option<Lag>,
}

/// What is known of a cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct Status {
    pub cluster_id: String,
    /// The controllers, or the reason why nobody answers for them; `None` from brokers that do not know their quorum.
    pub controllers: Option<Result<Quorum, Error>>,
    pub brokers: Vec<Broker>,
    pub topics: usize,
    pub partitions: usize,
    pub unavailable: Vec<Unavailable>,
    /// The replicas of the other partitions that are not in sync.
    pub missing: MissingReplicas,
    /// The number of partitions whose new replicas are catching up in a reassignment. That is no problem.
    pub reassigning: usize,
    /// The topics that have a partition with a single replica, although the cluster has several brokers. That may be intended.
    pub single_replica: Vec<String>,
    /// The number of all groups, and those that lag; the reason if they are unknown.
    pub groups: Result<(usize, Vec<LaggingGroup>), Error>,
    /// Where retention is about to overtake a group, or has done so lately; the worst first.
    pub overtaken: Vec<Lag>,
    /// The settings of the cluster in which brokers differ. A serious difference is also the problem of a broker.
    pub settings: DifferingDefaults,
    /// True if the replicas of a partition are in fewer racks than `min.insync.racks`. [`Status::gather`] does not ask, because
    /// that surveys all partitions, and `coreline status` needs the whole response: see [`Status::ask_about_racks`].
    pub has_too_few_racks: bool,
}

impl Status {
    /// Returns the quorum, if a controller has described it.
    pub fn quorum(&self) -> Option<&Quorum> {
        self.controllers.as_ref()?.as_ref().ok()
    }

    /// Returns what a broker has said about itself; `None` if it is unknown, or the user may not see it.
    pub fn broker(&self, id: i32) -> Option<&Broker> {
        self.brokers.iter().find(|broker| broker.id == id)
    }

    /// Sets [`Self::has_too_few_racks`] by asking a broker. It stays false if none tells.
    pub fn ask_about_racks(&mut self, options: &ConnectOptions) {
        let able = self.brokers.iter().filter(|broker| broker.version.is_some() && !broker.is_fenced);
        // The metadata of a broker with a problem may be old.
        let Some(broker) = able.min_by_key(|broker| broker.problem.is_some()) else { return };
        let mut node = NodeClient::new(broker.id, broker.address.clone(), options.clone());
        let response = node.ask(|admin| admin.describe_racks(0));
        self.has_too_few_racks = response.is_ok_and(|racks| racks.in_too_few_racks.count > 0);
    }

    /// Asks the cluster, beginning with the first of `servers` that answers. `known` is from one image of the metadata. With
    /// `None`, a broker is asked, which keeps one of its cores busy for long if there are thousands of topics. Without `sees_nodes`, the
    /// user may not describe the cluster: brokers and controllers are not asked about themselves. Nobody is asked about groups
    /// for which `sees_group` is false.
    pub fn gather(
        servers: &str,
        options: &ConnectOptions,
        known: Option<(Topics, Reassignments)>,
        sees_nodes: bool,
        sees_group: impl Fn(&str) -> bool,
        tell: Tell<'_>,
    ) -> Result<Self, Error> {
        let mut client = Client::connect(servers, options)?;
        let described = Admin::new(&mut client).describe_brokers()?;
        let knows_quorum = sees_nodes && client.version_of::<DescribeQuorumRequest>().is_ok();
        let controllers = knows_quorum.then(|| Quorum::describe_patiently(&mut client));
        let mut leaders = Leaders::connect(servers, options)?;
        let cluster = leaders.refresh(known.is_some().then_some(&[]))?.clone();
        let (topics, reassignments) = known.map_or((cluster.topics, None), |(topics, moves)| (topics, Some(moves)));
        let mut connections = Connections { leaders: &mut leaders, admin: sees_nodes.then_some(&mut client) };
        let Survey { topics, ends, missing, reassigning } =
            Survey::take(&mut connections, topics, reassignments, tell)?;
        let mut brokers: Vec<Broker> = Vec::new();
        if sees_nodes {
            let quorum = controllers.as_ref().and_then(|quorum| quorum.as_ref().ok());
            brokers.extend(fenced_brokers(&described, quorum, |address| responds(address, options)));
            // While all brokers are fenced, the metadata name them all the same.
            let active = cluster.nodes.iter().filter(|node| !brokers.iter().any(|fenced| fenced.id == node.id));
            brokers.extend(active.map(|node| broker(node, options, &missing)).collect::<Vec<_>>());
            brokers.order_by_key(|broker| broker.id);
            add_racks(&mut brokers, &described);
        }
        let settings = DifferingDefaults::gather(&brokers, options);
        for broker in brokers.iter_mut().filter(|broker| broker.problem.is_none()) {
            broker.problem = settings.problem_of(broker.id).map(Problem::DifferingSettings);
        }
        // Only Coreline's brokers tell their version. Those that do not respond have taken their time already.
        let may_tell =
            |node: &&Node| !sees_nodes || brokers.iter().any(|known| known.id == node.id && known.version.is_some());
        let node = |node: &Node| NodeClient::new(node.id, node.address.clone(), options.clone());
        let (measured, _) =
            group_lag::of_all_groups(&mut Vec::from_iter(cluster.nodes.iter().filter(may_tell).map(node)), &[]);
        let groups = lagging_groups((servers, options), (&ends, &measured), sees_group, tell);
        let mut overtaken: Vec<Lag> =
            measured.into_values().flatten().filter(|lag| !retention_warnings(lag).is_empty()).collect();
        overtaken.order_by(|a, b| b.expired.cmp(&a.expired).then(b.retention_used.total_cmp(&a.retention_used)));
        let eligible = eligible_replicas(&mut client, &topics);
        let is_any_missing = ends.values().any(Result::is_err);
        let removed = if is_any_missing { RemovedBrokers::ask(&mut client) } else { RemovedBrokers::default() };
        let is_active = |id: i32| described.brokers.iter().any(|broker| broker.broker_id.0 == id && !broker.is_fenced);
        let unavailable = ends.iter().filter_map(|(at, end)| {
            let (error, topic) = (end.as_ref().err()?.to_string(), topics.get(&at.0)?);
            let replicas = usize::try_from(at.1).ok().and_then(|index| topic.replicas.get(index));
            let (why, advice) = match replicas.and_then(|replicas| removed.explain(replicas)) {
                Some(why) => (why, Advice { text: String::new(), names_election: true }),
                None => (error, advice::for_offline(at, topic, eligible.get(at).map(Vec::as_slice), is_active)),
            };
            Some(Unavailable { partition: at.clone(), why, advice })
        });
        let has_several =
            can_replicate(described.brokers.iter().map(|broker| (broker.broker_id.0, broker.host.as_str())));
        let single = topics.iter().filter(|(_, topic)| has_several && topic.replicas.iter().any(|all| all.len() == 1));
        Ok(Self {
            cluster_id: described.cluster_id.to_string(),
            controllers,
            brokers,
            topics: topics.len(),
            partitions: ends.len(),
            unavailable: unavailable.collect(),
            missing,
            reassigning,
            single_replica: single.map(|(name, _)| name.clone()).collect(),
            groups,
            overtaken,
            settings,
            has_too_few_racks: false,
        })
    }
}

/// Gives the brokers their racks. One that has none, while others have, has a problem.
fn add_racks(brokers: &mut [Broker], described: &DescribeClusterResponse) {
    let has_racks = described.brokers.iter().any(|known| known.rack.is_some());
    for broker in brokers {
        let Some(known) = described.brokers.iter().find(|known| known.broker_id.0 == broker.id) else { continue };
        broker.rack = known.rack.as_ref().map(ToString::to_string);
        if has_racks && broker.rack.is_none() {
            broker.problem.get_or_insert(Problem::NoRack);
        }
    }
}

/// Returns true if a broker responds at an address, without waiting long.
fn responds(address: &str, options: &ConnectOptions) -> bool {
    let options =
        ConnectOptions { connect_timeout: FENCED_TIMEOUT, response_timeout: FENCED_TIMEOUT, ..options.clone() };
    Client::connect(address, options).is_ok()
}

/// Returns the brokers to which clients are not sent, each with the cause, as far as it shows from outside, and the next step.
fn fenced_brokers(
    described: &DescribeClusterResponse,
    quorum: Option<&Quorum>,
    responds: impl Fn(&str) -> bool,
) -> Vec<Broker> {
    let fenced = described.brokers.iter().filter(|broker| broker.is_fenced).enumerate().map(|(number, fenced)| {
        let (id, host) = (fenced.broker_id.0, fenced.host.to_string());
        let port = u16::try_from(fenced.port).unwrap_or_default();
        let address = Endpoint { host, port }.to_string();
        let responds = number < FENCED_ASKED_MAX && responds(&address);
        let reaches_controller = quorum.map(|quorum| {
            quorum.voters.iter().chain(&quorum.observers).any(|node| node.id == id && !quorum.is_silent(node))
        });
        let why = match (responds, reaches_controller) {
            (false, _) => format!(
                "fenced: it is stopped, starting or unreachable. Start it, or check its log; if it is permanently \
                 lost: coreline broker decommission {id}"
            ),
            (true, Some(false)) => {
                "fenced, although its process responds: the active controller receives no heartbeats from it. Check \
                 its log, the network to the controller listeners, and its disk"
                    .to_owned()
            }
            (true, _) => {
                "fenced, although its process responds: it is shutting down, its disk or a core is stalled, or its \
                heartbeats are late. Check its log and its GET /health/serving, and restart it if this persists"
                    .to_owned()
            }
        };
        Broker { id, address, problem: Some(Problem::Fault(why)), is_fenced: true, responds, ..Broker::default() }
    });
    fenced.collect()
}

/// Returns the worst that the health checks of a broker find, with the next step, and its stuck jobs. A slow disk counts only
/// as the reason for replicas that are not in sync: under heavy load, all disks are slow.
fn own_problems(node: &Node, options: &ConnectOptions, missing: &MissingReplicas) -> Broker {
    let mut found = Broker { id: node.id, address: node.address.clone(), ..Broker::default() };
    for ProblemRow { cause, message } in describe_health(&node.address, options) {
        if let Some(kind) = cause.strip_prefix(STUCK) {
            found.stuck.push(StuckJob { kind: kind.to_owned(), message });
        } else if let Some(kind) = cause.strip_prefix(WARNING) {
            found.warnings.push((kind.to_owned(), message));
        } else if cause != SLOW_DISK || missing.values().any(|late| late.contains(&node.id)) {
            found.problem.get_or_insert(Problem::Fault(message));
        }
    }
    found
}

/// Asks a broker for its version, its directories and its problems.
fn broker(node: &Node, options: &ConnectOptions, missing: &MissingReplicas) -> Broker {
    let found = Broker { id: node.id, address: node.address.clone(), ..Broker::default() };
    let mut client = match Client::connect(&node.address, options) {
        Ok(client) => client,
        Err(error) => return Broker { problem: Some(Problem::Fault(error.to_string())), ..found },
    };
    let mut found = own_problems(node, options, missing);
    let own_problem = found.problem.take();
    let directories = Admin::new(&mut client).describe_log_dirs(Some(Vec::new()));
    // The last request, because brokers that are not Coreline's close the connection.
    let described = Admin::new(&mut client).describe_node().ok();
    let (version, io_backend) = described.map(|answer| (answer.version, answer.io_backend)).unzip();
    let found = Broker { version, io_backend, responds: true, ..found };
    match directories {
        Err(error) => Broker { problem: own_problem.or(Some(Problem::Fault(error.to_string()))), ..found },
        Ok(answer) => {
            let failed = answer.results.iter().find(|directory| directory.error_code != 0);
            let problem = failed.map(|d| format!("{}: {}", d.log_dir.as_str(), error_reason(d.error_code, None)));
            let directories = answer.results.iter().map(|d| Directory {
                path: d.log_dir.to_string(),
                bytes: (d.total_bytes > 0).then_some((d.usable_bytes, d.total_bytes)),
                is_offline: d.error_code != 0,
            });
            Broker { directories: directories.collect(), problem: own_problem.or(problem.map(Problem::Fault)), ..found }
        }
    }
}

/// Returns the eligible leader replicas of partitions whose ISR is empty. A partition is missing if they are unknown.
fn eligible_replicas(client: &mut Client, topics: &Topics) -> BTreeMap<TopicPartition, Vec<i32>> {
    // After a power loss, every topic may be affected, and the brokers are busy enough.
    const TOPICS_MAX: usize = 100;
    let affected = topics.iter().filter(|(_, topic)| topic.in_sync.iter().any(Vec::is_empty));
    let names: Vec<String> = affected.map(|(name, _)| name.clone()).take(TOPICS_MAX).collect();
    let mut found = BTreeMap::new();
    // An empty list would ask for all topics.
    if names.is_empty() {
        return found;
    }
    for topic in describe_topics(client, &names, PARTITIONS_MAX).unwrap_or_default() {
        let Some(name) = topic.name else { continue };
        // A partition that has had an election in the meantime says nothing about the state before it.
        for partition in topic.partitions.into_iter().filter(|partition| partition.isr_nodes.is_empty()) {
            if let Some(eligible) = partition.eligible_leader_replicas {
                found.insert((name.to_string(), partition.partition_index), eligible.iter().map(|id| id.0).collect());
            }
        }
    }
    found
}

/// Returns the number of groups, and those with unread records, the latest first. Where a coordinator has not `measured` a group, its
/// offsets are compared with the `ends`.
fn lagging_groups(
    (servers, options): (&str, &ConnectOptions),
    (ends, measured): (&Ends, &GroupLags),
    is_seen: impl Fn(&str) -> bool,
    tell: Tell<'_>,
) -> Result<(usize, Vec<LaggingGroup>), Error> {
    let mut groups = Groups::connect(servers, options)?;
    // Whoever watches the cluster must hear of the rest in time.
    groups.do_not_repeat();
    let mut all = groups.list(&[], &[])?;
    // Whoever may describe the cluster gets the names of all groups.
    all.retain(|listed| is_seen(&listed.group));
    let known = ends.iter().filter_map(|(partition, end)| Some((partition, *end.as_ref().ok()?)));
    let mut tell = |asked: usize| tell(format_args!("groups checked: {asked} of {}", all.len()));
    let others: Vec<Listed> = all.iter().filter(|listed| !measured.contains_key(&listed.group)).cloned().collect();
    let lags = groups.lags_behind(known, &others, &mut tell)?;
    let mut lagging = Vec::new();
    for Listed { group, state, .. } in &all {
        if let Some(total) = measured.get(group).map(|lags| group_lag::total(lags)).filter(|total| total.records > 0) {
            lagging.push(LaggingGroup {
                name: group.clone(),
                state: state.clone(),
                lag: total.records,
                lateness: Some(total),
            });
        }
    }
    // Share groups have no committed offsets.
    for Listed { group, state, .. } in others.iter().filter(|group| group.kind != "Share") {
        let topics = lags.get(group).ok_or_else(|| {
            failure!(
                "{}: failed to fetch the committed offsets from the coordinator",
                crate::in_words::printable(group)
            )
        })?;
        let lag: i64 = topics.values().sum();
        if lag > 0 {
            lagging.push(LaggingGroup { name: group.clone(), state: state.clone(), lag, lateness: None });
        }
    }
    let seconds = |group: &LaggingGroup| group.lateness.as_ref().map_or(0, |lag| lag.age_ms / 1000);
    lagging.order_by(|a, b| (seconds(b), b.lag).cmp(&(seconds(a), a.lag)).then_with(|| a.name.cmp(&b.name)));
    Ok((all.len(), lagging))
}

/// Sample values for tests.
#[doc(hidden)] // For the tests of other crates.
pub mod samples {
    use super::*;
    use crate::quorum::samples::three;

    /// Returns the status of a cluster that works: one broker, and two controllers.
    pub fn healthy() -> Status {
        let directory = Directory { path: "/data".into(), bytes: Some((3 << 30, 4 << 30)), is_offline: false };
        let broker = Broker {
            id: 1,
            address: "b:1".into(),
            rack: None,
            version: Some("1.2".into()),
            io_backend: Some("io_uring".into()),
            directories: vec![directory],
            problem: None,
            is_fenced: false,
            responds: true,
            stuck: Vec::new(),
            warnings: Vec::new(),
        };
        let groups = Ok((5, Vec::new()));
        let (cluster_id, mut quorum) = ("id".to_owned(), three());
        quorum.voters.truncate(2);
        let (controllers, brokers, unavailable) = (Some(Ok(quorum)), vec![broker], Vec::new());
        let (topics, partitions, missing, single_replica) = (2, 12, MissingReplicas::new(), Vec::new());
        let reassigning = 0;
        Status {
            cluster_id,
            controllers,
            brokers,
            topics,
            partitions,
            unavailable,
            missing,
            reassigning,
            single_replica,
            groups,
            overtaken: Vec::new(),
            settings: DifferingDefaults::default(),
            has_too_few_racks: false,
        }
    }

    /// Returns a partition that is not available for the reason `WHY`.
    pub fn unavailable(topic: &str, index: i32) -> Unavailable {
        let advice = Advice { text: "DO THIS".to_owned(), names_election: false };
        Unavailable { partition: (topic.to_owned(), index), why: "WHY".to_owned(), advice }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::old_kafka::old_kafka;
    use crate::quorum::samples::three;
    use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;

    #[test]
    fn the_status_does_not_wait_for_coordinators_that_load() {
        let found =
            lagging_groups(("old:9092", &old_kafka()), (&Ends::new(), &GroupLags::new()), |_| true, &mut |_| Ok(()));
        assert_eq!(found, Err(Error::refused(14, "COORDINATOR_LOAD_IN_PROGRESS")));
    }

    #[test]
    fn a_broker_without_a_rack_is_a_problem_if_another_has_one() {
        for (racks, expected) in [([None, None], [false; 2]), ([Some("a"), None], [false, true])] {
            let known = |(id, rack): (i32, Option<&str>)| {
                DescribeClusterBroker::default().with_broker_id(id.into()).with_rack(rack.map(crate::str_bytes))
            };
            let mut brokers = [1, 2].map(|id| Broker { id, ..Broker::default() });
            add_racks(
                &mut brokers,
                &DescribeClusterResponse::default().with_brokers((1..).zip(racks).map(known).collect()),
            );
            assert_eq!(brokers.each_ref().map(|broker| broker.rack.as_deref()), racks);
            assert_eq!(brokers.map(|broker| broker.problem.is_some()), expected);
        }
    }

    #[test]
    fn a_fenced_broker_is_a_problem() {
        let broker = |id: i32, is_fenced| {
            DescribeClusterBroker::default().with_broker_id(id.into()).with_port(9092).with_is_fenced(is_fenced)
        };
        // Controller 2 follows the leader, and 3 is silent.
        for (id, responds, expected) in [
            (2, false, "coreline broker decommission 2"),
            (2, true, "although its process responds: it is shutting down, its disk or a core is stalled"),
            (3, true, "although its process responds: the active controller receives no heartbeats from it"),
        ] {
            let described = DescribeClusterResponse::default().with_brokers(vec![broker(1, false), broker(id, true)]);
            let fenced = fenced_brokers(&described, Some(&three()), |_| responds);
            assert_eq!(fenced.iter().map(|broker| (broker.id, broker.responds)).collect::<Vec<_>>(), [(id, responds)]);
            assert!(fenced[0].problem.as_ref().is_some_and(|why| why.message().contains(expected)), "{fenced:?}");
        }
    }
}
