//! Plans are carried out by the controller's own commands, in a cluster whose replicas catch up at once.

mod commands;
mod departures;
mod plans;
mod properties;
mod rack_rules;
mod repairs;

use super::{Goal, Loads, Plan, Schedule, Tolerance, plan};
use coreline_cluster::controller::broker_sessions::DiskState;
use coreline_cluster::controller::commands::{BalanceCommand, Election, IsrChange, Move, NewTopic};
use coreline_cluster::controller::elections::{ElectionSettings, displaced};
use coreline_cluster::controller::records::{ConfigResource, MetadataRecord};
use coreline_cluster::controller::required_levels::REQUIRED;
use coreline_cluster::controller::{ClusterImage, Command, Context, Member, Outcome, PartitionImage, evaluate};
use coreline_cluster::stalls::Standing;
use coreline_formats::ids::{BrokerId, PartitionId, mix};
use coreline_formats::protocol::replica_loads::{DiskRow, ReplicaLoadsResponse, ReplicaRow};
use std::collections::{BTreeMap, BTreeSet};

const MIB: i64 = 1 << 20;
const GIB: i64 = 1 << 30;

#[derive(Clone, Debug, Default)]
struct Cluster {
    image: ClusterImage,
    /// The bytes of each partition, and the bytes per second into it.
    sizes: BTreeMap<PartitionId, (i64, i64)>,
    /// The sizes of each broker's disks.
    disks: BTreeMap<BrokerId, Vec<i64>>,
    /// The replicas that are not on the first disk of their broker.
    on_disk: BTreeMap<(BrokerId, PartitionId), i16>,
    random: u64,
}

fn goal(tolerance: Option<Tolerance>) -> Goal {
    Goal { relieves_disks: true, disk_percent: 80, tolerance, ..Goal::default() }
}

fn balance() -> Goal {
    goal(Some(Tolerance::TARGET))
}

fn copied_bytes(plan: &Plan) -> i64 {
    plan.moves.iter().map(|planned| planned.bytes * planned.receivers().count() as i64).sum()
}

impl Cluster {
    /// Creates a cluster with a broker for each letter, which names its rack. The ids begin at 1.
    fn new(racks: &str) -> Self {
        let mut cluster = Self::default();
        REQUIRED.into_iter().for_each(|(name, level)| cluster.image.features.set(name, level));
        cluster.add_brokers(racks);
        cluster
    }

    /// Creates a cluster with 12 partitions of 3 replicas.
    fn filled(racks: &str) -> Self {
        let mut cluster = Self::new(racks);
        cluster.create(12, 3, |_| (GIB, 0));
        cluster
    }

    /// Registers another process of a broker, which has its old directory.
    fn register(&mut self, broker: i32) -> Outcome {
        let id = BrokerId(broker);
        let rack = self.image.brokers.get(&id).and_then(|known| known.rack.clone());
        let (host, served, member) = ("host".to_owned(), self.image.last_epoch_of(id), Some(Member::default()));
        self.run(&Command::RegisterBroker { id, host, port: 1, rack, served, member })
    }

    /// Gives all topics a setting.
    fn configure(&mut self, name: &str, value: &str) {
        for id in self.image.topics().map(|topic| topic.id).collect::<Vec<_>>() {
            let (resource, name, value) = (ConfigResource::Topic(id), name.to_owned(), Some(value.to_owned()));
            self.image.apply(&MetadataRecord::ConfigChanged { resource, name, value });
        }
    }

    fn add_brokers(&mut self, racks: &str) {
        for rack in racks.chars() {
            let id = BrokerId(self.disks.len() as i32 + 1);
            self.disks.insert(id, vec![100_000 * GIB]);
            let (host, rack, member) = ("host".to_owned(), Some(rack.to_string()), Some(Member::default()));
            self.run(&Command::RegisterBroker { id, host, port: 1, rack, served: None, member });
            self.set_active(id.0, true);
        }
    }

    fn set_active(&mut self, broker: i32, serves: bool) {
        let (id, disk) = (BrokerId(broker), DiskState::HasRoom);
        self.run(&Command::Heartbeat { id, epoch: self.image.brokers[&id].epoch, serves, disk });
    }

    fn run(&mut self, command: &Command) -> Outcome {
        let mut random = || {
            self.random += 1;
            mix(self.random)
        };
        let mut context = Context {
            num_partitions: 1,
            replication_factor: 1,
            delete_topics: true,
            now_ms: 0,
            policies: &Default::default(),
            elections: ElectionSettings { min_in_sync: 2, ..ElectionSettings::default() },
            random: &mut random,
            is_alive: &|_| false,
            is_running: &|_| false,
            may_have_ended: &|_| false,
            may_serve_soon: &|_, _| false,
            salvaged_end: &|_, _| None,
            disk_of: &|_| DiskState::HasRoom,
            standing_of: &|_| Standing::Healthy,
            comparison: None,
        };
        let (records, outcome) = evaluate(&self.image, command, &mut context);
        records.iter().for_each(|record| self.image.apply(record));
        outcome
    }

    /// Returns the decisions of a command, or the message of its refusal.
    fn command(&mut self, command: BalanceCommand) -> Result<Vec<String>, String> {
        match self.run(&Command::Balance { command, at_ms: 0, validate_only: false }) {
            Outcome::Decisions(decided) => decided.map_err(|error| error.message),
            other => panic!("expected decisions, got {other:?}"),
        }
    }

    /// Creates a topic. `size` returns the bytes and the write rate of a partition.
    fn create(&mut self, partitions: i32, factor: i16, size: impl Fn(usize) -> (i64, i64)) {
        let name = format!("t{}", self.image.topic_count());
        let topic = NewTopic { name: name.clone(), partitions, replication_factor: factor, ..NewTopic::default() };
        let outcome = self.run(&Command::CreateTopics { topics: vec![topic], validate_only: false });
        let topic = self.image.topic(&name).unwrap_or_else(|| panic!("{outcome:?}"));
        self.sizes.extend((0..topic.partitions.len()).map(|index| (topic.partition_id(index), size(index))));
    }

    fn partitions(&self) -> impl Iterator<Item = (PartitionId, &PartitionImage)> {
        self.image.topics().flat_map(|t| t.partitions.iter().enumerate().map(|(index, p)| (t.partition_id(index), p)))
    }

    fn loads(&self) -> Loads {
        let disk = |size: &i64| DiskRow { free_bytes: *size, size_bytes: *size, accepts_replicas: true };
        let empty =
            |sizes: &[i64]| ReplicaLoadsResponse { disks: sizes.iter().map(disk).collect(), ..Default::default() };
        let active = self.disks.iter().filter(|(id, _)| self.image.is_active(**id));
        let mut loads: Loads = active.map(|(id, sizes)| (*id, empty(sizes))).collect();
        for (id, partition) in self.partitions() {
            let (bytes, rate) = self.sizes[&id];
            for broker in &partition.isr {
                let Some(load) = loads.get_mut(broker) else { continue };
                let disk = self.on_disk.get(&(*broker, id)).copied().unwrap_or(0);
                let (topic, index, bytes_in) = (id.topic.0, id.index.0, rate * i64::from(*broker == partition.leader));
                load.replicas.push(ReplicaRow {
                    topic,
                    index,
                    disk,
                    future_disk: -1,
                    bytes,
                    bytes_in,
                    ..Default::default()
                });
                load.disks[disk as usize].free_bytes -= bytes;
            }
        }
        loads
    }

    fn plan(&self, goal: &Goal) -> Plan {
        plan(&self.image, &self.loads(), goal)
    }

    /// Returns the sum for each active broker, over its replicas.
    fn each(&self, amount: impl Fn(BrokerId, PartitionId, &PartitionImage) -> i64) -> Vec<i64> {
        let of = |broker| self.partitions().filter(|(_, p)| p.is_on(broker)).map(|(id, p)| amount(broker, id, p)).sum();
        self.disks.keys().copied().filter(|id| self.image.is_active(*id)).map(of).collect()
    }

    fn counts(&self) -> Vec<i64> {
        self.each(|_, _, _| 1)
    }

    fn bytes(&self) -> Vec<i64> {
        self.each(|_, id, _| self.sizes[&id].0)
    }

    fn leaders(&self) -> Vec<i64> {
        self.each(|broker, _, partition| i64::from(partition.leader == broker))
    }

    fn racks_of(&self, brokers: impl IntoIterator<Item = BrokerId>) -> usize {
        brokers.into_iter().filter_map(|id| Some(&self.image.brokers.get(&id)?.rack)).collect::<BTreeSet<_>>().len()
    }

    /// Lets all replicas on active brokers join the ISR.
    fn catch_up(&mut self) {
        let mut by_leader: BTreeMap<BrokerId, Vec<IsrChange>> = BTreeMap::new();
        for (partition, known) in self.partitions().filter(|(_, p)| self.image.leader_of(p).is_some()) {
            let active = known.replicas.iter().filter(|id| self.image.is_active(**id));
            let isr: Vec<_> = active.map(|id| (*id, self.image.brokers[id].epoch)).collect();
            let (leader_epoch, partition_epoch) = (known.leader_epoch, known.partition_epoch);
            if isr.len() > known.isr.len() {
                by_leader.entry(known.leader).or_default().push(IsrChange {
                    partition,
                    leader_epoch,
                    partition_epoch,
                    isr,
                });
            }
        }
        for (leader, changes) in by_leader {
            self.run(&Command::AlterIsr { leader, epoch: self.image.brokers[&leader].epoch, changes });
        }
    }

    fn start(&mut self, moves: Vec<Move>) -> usize {
        self.command(BalanceCommand::Move(moves)).expect("moves are never refused as a whole").len()
    }

    /// Carries a plan out as the balancer does, and checks that no partition ever has fewer in-sync replicas than before.
    fn carry_out(&mut self, plan: &Plan) {
        let in_sync = |cluster: &Self| cluster.partitions().map(|(_, p)| p.isr.len()).collect::<Vec<_>>();
        let (before, mut schedule, mut started) = (in_sync(self), Schedule::new(plan.moves.clone()), 0);
        self.command(BalanceCommand::Start(None)).expect("a run may always start");
        while let moves = schedule.next(&self.image)
            && !moves.is_empty()
        {
            started += self.start(moves);
            assert!(in_sync(self).iter().zip(&before).all(|(now, before)| now >= before));
            self.catch_up();
            assert!(in_sync(self).iter().zip(&before).all(|(now, before)| now >= before));
        }
        assert_eq!(started, plan.moves.len(), "the controller accepts every move");
        self.on_disk.extend(plan.disk_moves.iter().map(|next| ((next.broker, next.partition), next.disk)));
        let partitions = displaced(&self.image, &|_| DiskState::HasRoom, usize::MAX);
        self.run(&Command::ElectLeaders { election: Election::Preferred, partitions });
        self.command(BalanceCommand::Finish).expect("a run may always end");
    }

    /// Plans, and carries the plan out.
    fn reach(&mut self, goal: &Goal) -> Plan {
        let plan = self.plan(goal);
        self.carry_out(&plan);
        plan
    }
}
