//! The choices of a seed that runs a cluster: which servers vote, which serve clients, how their directories are
//! formatted, how many replicas partitions have, what happens to them.

use crate::records::Codec;
use crate::scenario::{Bias, Fault, Scenario, fault, faults, pick};
use crate::topics::ServerNumber;
use crate::transactions::LONG_MS;
use crate::world::PORT;
use coreline_cluster::controller::features::{FORMAT_VERSION, FeatureLevels};
use coreline_cluster::controller::format::{NewDirectory, NewFile};
use coreline_cluster::controller::meta_properties::new_id;
use coreline_cluster::controller::voters::{Voter, Voters, voter_id};
use coreline_formats::ids::BrokerId;
use coreline_io::sim::SimRng;
use std::net::Ipv4Addr;
use std::time::Duration;
use uuid::Uuid;

/// Where servers listen for each other.
pub(crate) const CONTROLLER_PORT: u16 = 9093;
/// A stall threshold that no fault reaches: sessions and `replica.lag.time.max.ms` alone decide.
const NO_STALL_MS: u64 = 600_000;

/// `process.roles`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Both,
    Broker,
    Controller,
}

impl Role {
    pub(crate) fn is_broker(self) -> bool {
        self != Self::Controller
    }

    pub(crate) fn is_controller(self) -> bool {
        self != Self::Broker
    }
}

/// How the cluster begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Beginning {
    /// `controller.quorum.voters` names the first voters, which find each other.
    Named,
    /// The directories of the first voters were formatted with `--initial-controllers`. The settings have
    /// `controller.quorum.bootstrap.servers`.
    Formatted,
    /// The first server is a cluster of its own, until its settings name others.
    Grown,
}

/// A server of the cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ServerPlan {
    pub(crate) role: Role,
    /// The number of cores at the first start.
    pub(crate) shards: usize,
    /// The id of its first data directory.
    pub(crate) directory: Uuid,
}

/// How partitions are replicated.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Replication {
    /// The number of replicas of each partition.
    pub(crate) factor: i16,
    /// `min.insync.replicas`.
    pub(crate) min_in_sync: i16,
    /// `replica.lag.time.max.ms`.
    pub(crate) lag_ms: u64,
    /// `replica.fetch.wait.max.ms`.
    pub(crate) wait_ms: u64,
    /// `replica.fetch.response.max.bytes`, and `replica.fetch.max.bytes` for each partition.
    fetch_bytes: u64,
}

impl Replication {
    fn new(rng: &SimRng, brokers: usize) -> Self {
        Self {
            factor: brokers.min(3) as i16,
            // With two of three, the loss of one disk loses nothing.
            min_in_sync: pick(rng, &[1, 2, 2]),
            lag_ms: pick(rng, &[1000, 3000, 10_000]),
            wait_ms: pick(rng, &[20, 100, 500]),
            fetch_bytes: pick(rng, &[1, 5000, 1 << 20]),
        }
    }

    /// Returns true if a follower needs a round trip for each batch, so that it catches up no faster than producers write.
    pub(crate) const fn fetches_single_batches(self) -> bool {
        self.fetch_bytes == 1
    }

    fn settings(self) -> Vec<(&'static str, String)> {
        vec![
            ("default.replication.factor", self.factor.to_string()),
            ("min.insync.replicas", self.min_in_sync.to_string()),
            ("replica.lag.time.max.ms", self.lag_ms.to_string()),
            ("replica.fetch.wait.max.ms", self.wait_ms.to_string()),
            ("replica.fetch.response.max.bytes", (self.fetch_bytes * 2).to_string()),
            ("replica.fetch.max.bytes", self.fetch_bytes.to_string()),
        ]
    }
}

/// Returns the settings with which all topics have one replica.
fn without_replicas() -> Vec<(&'static str, String)> {
    ["default.replication.factor", "offsets.topic.replication.factor", "transaction.state.log.replication.factor"]
        .map(|key| (key, "1".into()))
        .into()
}

/// Returns the settings with which servers and clients log in by PLAIN, each with its name as password, and again after
/// some seconds. `node` and `admin` may do everything.
fn with_users() -> Vec<(&'static str, String)> {
    let users = ["node", "admin", "alice"].map(|user| format!(" user_{user}=\"{user}\"")).concat();
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule";
    let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let login = format!("{module} required username=\"node\" password=\"node\"{users};");
    vec![
        ("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT".to_owned()),
        ("sasl.enabled.mechanisms", "PLAIN".to_owned()),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN".to_owned()),
        ("sasl.mechanism.controller.protocol", "PLAIN".to_owned()),
        ("connections.max.reauth.ms", "5000".to_owned()),
        ("listener.name.plaintext.plain.sasl.jaas.config", login.clone()),
        ("listener.name.controller.plain.sasl.jaas.config", login),
        ("authorizer.class.name", authorizer.to_owned()),
        ("super.users", "User:node;User:admin".to_owned()),
    ]
}

/// The servers of a cluster, and the settings that they share.
#[derive(Clone, Debug)]
pub(crate) struct ClusterPlan {
    pub(crate) id: String,
    pub(crate) beginning: Beginning,
    pub(crate) servers: Vec<ServerPlan>,
    /// `broker.session.timeout.ms`: clients are not sent to a broker that was silent for so long.
    pub(crate) session_ms: u64,
    /// `coreline.stall.threshold.ms`.
    pub(crate) stall_ms: u64,
    /// `None` if all partitions have one replica.
    pub(crate) replication: Option<Replication>,
    /// The only server whose disk may be lost: others have its records, and a majority of the votes.
    pub(crate) frail: Option<ServerNumber>,
    /// Everybody logs in, and ACLs say what clients may do.
    pub(crate) has_users: bool,
    /// `coreline.cluster.balance=on`.
    pub(crate) has_balancer: bool,
    /// [`Beginning::Formatted`] stores level 0 of `coreline.format.version`, so that the nodes must raise it.
    pub(crate) has_old_format: bool,
}

impl ClusterPlan {
    fn new(rng: &SimRng) -> Self {
        let count = pick(rng, &[1, 2, 3, 3, 3, 4, 5]);
        let voters = match count {
            1 => 1,
            2 => pick(rng, &[1, 2]),
            5 => pick(rng, &[3, 3, 5]),
            _ => 3,
        };
        // Its disk can be emptied: it has no records of partitions, which have one replica at first.
        let only_votes = (voters >= 3 && rng.one_in(2)).then_some(voters - 1);
        let server = |number| {
            let role = if only_votes == Some(number) {
                Role::Controller
            } else if number < voters {
                Role::Both
            } else {
                Role::Broker
            };
            let shards = if role.is_broker() { pick(rng, &[1, 1, 2, 3]) } else { 1 };
            ServerPlan { role, shards, directory: random_id(rng) }
        };
        let servers = (0..count).map(server).collect();
        let beginning = pick(rng, &[Beginning::Named, Beginning::Named, Beginning::Formatted, Beginning::Grown]);
        Self {
            id: new_id(|| random_id(rng).into_bytes()),
            beginning: if count >= 3 { beginning } else { Beginning::Named },
            servers,
            session_ms: pick(rng, &[1000, 3000, 9000]),
            stall_ms: pick(rng, &[50, 250, 250, NO_STALL_MS]),
            replication: None,
            frail: only_votes,
            has_users: false,
            has_balancer: false,
            has_old_format: false,
        }
    }

    /// Three controllers that are brokers, too, with one core each, and with three replicas of each partition.
    pub(crate) fn of_three(rng: &SimRng) -> Self {
        let server = |_| ServerPlan { role: Role::Both, shards: 1, directory: random_id(rng) };
        let replication = Replication { factor: 3, min_in_sync: 2, lag_ms: 3000, wait_ms: 500, fetch_bytes: 1 << 20 };
        Self {
            id: new_id(|| random_id(rng).into_bytes()),
            beginning: Beginning::Named,
            servers: (0..3).map(server).collect(),
            session_ms: 3000,
            stall_ms: NO_STALL_MS,
            replication: Some(replication),
            frail: Some(2),
            has_users: false,
            has_balancer: false,
            has_old_format: false,
        }
    }

    /// Three brokers, and a fourth server as the only controller: elections go on whichever brokers fail. A follower is late
    /// long before the session of a broker ends.
    pub(crate) fn of_three_with_a_controller(rng: &SimRng) -> Self {
        let three = Self::of_three(rng);
        let server = |role| ServerPlan { role, shards: 1, directory: random_id(rng) };
        Self {
            servers: [Role::Broker, Role::Broker, Role::Broker, Role::Controller].map(server).into(),
            session_ms: 9000,
            replication: three.replication.map(|replication| Replication { lag_ms: 1000, ..replication }),
            ..three
        }
    }

    /// Brokers with default timeouts, of which the first three are controllers, too.
    pub(crate) fn of_many(rng: &SimRng, brokers: usize, shards: usize) -> Self {
        let role = |number| if number < 3 { Role::Both } else { Role::Broker };
        let servers = (0..brokers).map(|number| ServerPlan { role: role(number), shards, directory: random_id(rng) });
        Self { servers: servers.collect(), ..Self::of_three(rng).with_default_timeouts() }
    }

    /// Gives each broker two cores, and sets all timeouts to their defaults.
    pub(crate) fn with_default_timeouts(mut self) -> Self {
        self.servers.iter_mut().filter(|server| server.role.is_broker()).for_each(|server| server.shards = 2);
        let replication = self.replication.map(|replication| Replication { lag_ms: 30_000, ..replication });
        Self { session_ms: 9000, stall_ms: 250, replication, ..self }
    }

    /// Sets `replica.fetch.max.bytes`.
    pub(crate) fn with_fetch_bytes(self, fetch_bytes: u64) -> Self {
        Self { replication: self.replication.map(|replication| Replication { fetch_bytes, ..replication }), ..self }
    }

    /// Gives partitions several replicas, if there are several brokers.
    fn replicate(&mut self, rng: &SimRng) {
        let brokers = self.servers.iter().filter(|server| server.role.is_broker()).count();
        let replication = Replication::new(rng, brokers);
        if brokers < 2 {
            return;
        }
        self.replication = Some(replication);
        let last = self.servers.len() - 1;
        let others_can_vote = !self.servers[last].role.is_controller() || self.voters().count() >= 3;
        if self.frail.is_none() && replication.min_in_sync > 1 && others_can_vote {
            self.frail = Some(last);
        }
    }

    pub(crate) fn voters(&self) -> impl Iterator<Item = (ServerNumber, &ServerPlan)> {
        self.servers.iter().enumerate().filter(|(_, server)| server.role.is_controller())
    }

    /// Returns the settings of a server, as a user writes them.
    pub(crate) fn settings(&self, server: ServerNumber) -> Vec<(&'static str, String)> {
        let (role, host) = (self.servers[server].role, host(server));
        let (roles, listeners) = match role {
            Role::Both => {
                ("broker,controller", format!("PLAINTEXT://{host}:{PORT},CONTROLLER://{host}:{CONTROLLER_PORT}"))
            }
            Role::Broker => ("broker", format!("PLAINTEXT://{host}:{PORT}")),
            Role::Controller => ("controller", format!("CONTROLLER://{host}:{CONTROLLER_PORT}")),
        };
        let join = |voter: fn(ServerNumber) -> String| {
            self.voters().map(|(number, _)| voter(number)).collect::<Vec<_>>().join(",")
        };
        let mut settings = vec![
            ("node.id", node_id(server).to_string()),
            ("process.roles", roles.to_owned()),
            ("listeners", listeners),
            ("controller.listener.names", "CONTROLLER".to_owned()),
            ("broker.session.timeout.ms", self.session_ms.to_string()),
            ("broker.heartbeat.interval.ms", (self.session_ms / 4).to_string()),
            ("coreline.stall.threshold.ms", self.stall_ms.to_string()),
        ];
        if self.beginning == Beginning::Formatted {
            let address = |voter| format!("{}:{CONTROLLER_PORT}", self::host(voter));
            settings.push(("controller.quorum.bootstrap.servers", join(address)));
            if role.is_controller() {
                settings.push(("controller.quorum.auto.join.enable", "true".to_owned()));
            }
        } else {
            let voter = |voter| format!("{}@{}:{CONTROLLER_PORT}", node_id(voter), self::host(voter));
            settings.push(("controller.quorum.voters", join(voter)));
        }
        settings.extend(self.replication.map_or_else(without_replicas, Replication::settings));
        if self.has_balancer {
            settings.extend(crate::balancer::settings());
        }
        if self.has_users {
            settings.extend(with_users());
        }
        settings
    }

    /// Returns the files of a server's first directory, as `kafka-storage format` writes them.
    pub(crate) fn first_directory(&self, server: ServerNumber) -> Vec<NewFile> {
        let ServerPlan { role, directory, .. } = self.servers[server];
        let new = NewDirectory { node: BrokerId(node_id(server)), cluster_id: self.id.clone(), directory };
        if self.beginning != Beginning::Formatted || !role.is_controller() {
            return new.joining();
        }
        let voter = |(number, server): (ServerNumber, &ServerPlan)| {
            let (id, directory) = (voter_id(server.directory), server.directory);
            let (host, port) = (host(number).to_string(), CONTROLLER_PORT);
            (id, Voter { id, node: BrokerId(node_id(number)), directory, host, port })
        };
        let mut levels = FeatureLevels::default();
        if self.has_old_format {
            levels = FeatureLevels::newest();
            levels.set(FORMAT_VERSION, 0);
        }
        new.first_voter(&self.voters().map(voter).collect::<Voters>(), &levels)
    }
}

/// Returns the files of the directory of a server that joins a cluster later, or comes back with an empty disk.
pub(crate) fn later_directory(server: ServerNumber, cluster_id: &str, rng: &SimRng) -> Vec<NewFile> {
    let (node, cluster_id) = (BrokerId(node_id(server)), cluster_id.to_owned());
    NewDirectory { node, cluster_id, directory: random_id(rng) }.joining()
}

fn random_id(rng: &SimRng) -> Uuid {
    uuid::Builder::from_random_bytes(Uuid::from_u64_pair(rng.next_u64(), rng.next_u64()).into_bytes()).into_uuid()
}

/// Returns the `node.id` of a server.
pub(crate) fn node_id(server: ServerNumber) -> i32 {
    server as i32 + 1
}

/// Returns the address of a server's machine.
fn host(server: ServerNumber) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, server as u8 + 1)
}

impl Scenario {
    /// Makes the scenario that of a cluster. Runs last longer than those of a single server, because elections and
    /// sessions take seconds: so there are fewer clients, and they are slower.
    pub(crate) fn in_cluster(mut self, rng: &SimRng, bias: Option<Bias>) -> Self {
        let plan = ClusterPlan::new(rng);
        self.net_delay_us_max = pick(rng, &[1000, 3000, 5000]);
        self.cleaner.backoff_ms = pick(rng, &[20, 50, 200]);
        self.cleaner.retention_check_ms = pick(rng, &[50, 200]);
        self.topics.truncate(3);
        for topic in &mut self.topics {
            topic.change_ms_max = pick(rng, &[400, 2000]);
        }
        self.producers.truncate(2);
        for producer in &mut self.producers {
            producer.pause_ms_max = pick(rng, &[20, 50, 100]);
            producer.record_bytes_max = producer.record_bytes_max.min(2000);
            // It is slow in the debug build, so `features` chooses it for few seeds.
            producer.codec = Codec::None;
        }
        self.consumers = self.consumers.min(1);
        self.group_members = self.group_members.min(2);
        self.transactions.producers = self.transactions.producers.min(2);
        self.transactions.pause_ms_max = pick(rng, &[20, 50]);
        if self.transactions.timeout_ms < LONG_MS {
            self.transactions.timeout_ms = 500;
        }
        self.half_sent = self.half_sent.min(1);
        self.moves_us_max = self.moves_us_max.map(|_| pick(rng, &[50_000, 200_000]));
        self.faults = match bias {
            None | Some(Bias::None) => {
                (0..1 + rng.below(4)).map(|_| fault_of_cluster(rng, &plan, self.written)).collect()
            }
            Some(bias) => faults(rng, bias, self.written),
        };
        if plan.beginning == Beginning::Grown {
            self.faults.insert(0, (Duration::from_millis(rng.below(500)), Fault::Grow));
        }
        self.cluster = Some(plan);
        self
    }

    /// Gives the partitions of a cluster several replicas. If the disk of a broker can be lost then, that is often one
    /// of the faults.
    pub(crate) fn with_replicas(mut self, rng: &SimRng) -> Self {
        let Some(plan) = &mut self.cluster else { return self };
        let could_lose_a_disk = plan.frail.is_some();
        plan.replicate(rng);
        if plan.frail.is_some() && !could_lose_a_disk && rng.one_in(2) {
            let after = Duration::from_millis(500 + rng.below(3000));
            self.faults.push((after, Fault::EmptyDisk));
        }
        self
    }

    /// Returns how partitions are replicated, if they have several replicas.
    pub(crate) fn replication(&self) -> Option<Replication> {
        self.cluster.as_ref()?.replication
    }
}

fn fault_of_cluster(rng: &SimRng, plan: &ClusterPlan, written: bool) -> (Duration, Fault) {
    let power = !written && rng.one_in(2);
    let found = match rng.below(27) {
        0..=2 => Fault::Crash { power, again: rng.below(2) as u32, slow: rng.one_in(4) },
        3 => Fault::Restart,
        4 => Fault::CrashWhileStopping { power },
        5 | 6 => Fault::CrashOfAll { power },
        7..=10 => Fault::Partition { one_way: rng.one_in(3) },
        11 => Fault::SlowNetwork,
        12..=14 => Fault::Pause,
        15 => Fault::ClockSpeed,
        16 | 17 if plan.frail.is_some() => Fault::EmptyDisk,
        20 | 21 => Fault::HungDisk,
        22 | 23 => Fault::VerySlowDisk,
        24 => Fault::StoppedCore,
        25 => Fault::NoInodes,
        26 => Fault::ForgottenConnections,
        _ => return fault(rng, written),
    };
    (Duration::from_millis(5 + rng.below(1500)), found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn plans_are_of_all_kinds_and_can_work() {
        let (mut sizes, mut beginnings, mut voters) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for seed in 0..500 {
            let plan = ClusterPlan::new(&SimRng::new(seed));
            assert!(plan.servers[0].role == Role::Both, "seed {seed}: it may begin as a single server");
            let emptied = plan.servers.iter().filter(|server| server.role == Role::Controller).count();
            assert!(emptied == 0 || plan.voters().count() >= 3, "seed {seed}: the others must have a majority");
            sizes.insert(plan.servers.len());
            beginnings.insert(format!("{:?}", plan.beginning));
            voters.insert((plan.voters().count(), emptied));
            for server in 0..plan.servers.len() {
                let files = plan.first_directory(server);
                assert!(files.last().is_some_and(|(path, _)| path == "meta.properties"), "seed {seed}: {files:?}");
            }
        }
        assert_eq!(sizes, BTreeSet::from([1, 2, 3, 4, 5]));
        assert_eq!(beginnings.len(), 3);
        assert_eq!(voters, BTreeSet::from([(1, 0), (2, 0), (3, 0), (3, 1), (5, 0), (5, 1)]));
    }

    #[test]
    fn a_disk_is_lost_only_where_others_have_its_records_and_a_majority() {
        let (mut brokers, mut factors) = (0, BTreeSet::new());
        for seed in 0..500 {
            let rng = SimRng::new(seed);
            let mut plan = ClusterPlan::new(&rng);
            plan.replicate(&rng);
            factors.insert(plan.replication.map_or(1, |replication| replication.factor));
            let Some(frail) = plan.frail else { continue };
            let others = plan.voters().filter(|(voter, _)| *voter != frail).count();
            assert!(2 * others > plan.voters().count(), "seed {seed}: {plan:?}");
            if plan.servers[frail].role.is_broker() {
                let replication = plan.replication.expect("it has records");
                assert!(replication.min_in_sync > 1 && replication.factor > 1, "seed {seed}: {plan:?}");
                brokers += 1;
            }
        }
        assert!(brokers > 50, "only {brokers} of 500 seeds can lose the disk of a broker");
        assert_eq!(factors, BTreeSet::from([1, 2, 3]));
    }

    #[test]
    fn settings_are_those_that_a_user_writes() {
        let mut plan = ClusterPlan::new(&SimRng::new(1));
        let server = |role| ServerPlan { role, shards: 1, directory: Uuid::nil() };
        plan.servers = vec![server(Role::Both), server(Role::Controller), server(Role::Broker)];
        plan.beginning = Beginning::Named;
        let text = |plan: &ClusterPlan, server| {
            let settings = plan.settings(server).into_iter();
            settings.map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join("\n")
        };
        let first = text(&plan, 0);
        for line in [
            "node.id=1\nprocess.roles=broker,controller",
            "listeners=PLAINTEXT://10.0.0.1:9092,CONTROLLER://10.0.0.1:9093",
            "controller.quorum.voters=1@10.0.0.1:9093,2@10.0.0.2:9093",
        ] {
            assert!(first.contains(line), "{line} is not in\n{first}");
        }
        plan.beginning = Beginning::Formatted;
        let (second, third) = (text(&plan, 1), text(&plan, 2));
        assert!(second.contains("listeners=CONTROLLER://10.0.0.2:9093") && second.contains("auto.join.enable=true"));
        assert!(third.contains("bootstrap.servers=10.0.0.1:9093,10.0.0.2:9093") && !third.contains("auto.join"));
    }
}
