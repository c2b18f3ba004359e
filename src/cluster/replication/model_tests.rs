//! Runs a partition with three replicas beside a model of its controller, with messages in any order: whoever may lead
//! next has all records below any high watermark, and in the end everything is in sync again.
//!
//! The controller follows KIP-966 with `min.insync.replicas=2`, or with `min.insync.racks=2`: then every record below a
//! high watermark is in 2 racks. Nodes learn late of changes, so that there may be
//! several leaders at a time; processes die, and one node may lose its disk.

use super::leading::{IsrRules, Leading};
use crate::controller::commands::IsrChange;
use crate::controller::elections::ElectionSettings;
use crate::controller::{BrokerList, InSyncRule, PartitionImage, RackSettings};
use crate::stalls::Standing;
use coreline_formats::ids::{BrokerId, LeaderEpoch, PartitionId};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const NODES: usize = 3;
const RACKS: [&str; NODES] = ["a", "b", "a"];
/// The only node whose disk may be lost: two others always have what was acknowledged.
const FRAIL: usize = 2;
const LAG_MAX: Duration = Duration::from_secs(1);

/// The leader epoch of the record at each offset. An epoch has one leader, so logs with the same epochs are the same.
type Log = Vec<i32>;

/// What happens next. Nodes are counted from 0.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// A node that believes to lead commits records.
    Append(usize, usize),
    /// A follower tells its position.
    Fetch(usize),
    /// A message arrives. Each comes by a connection of its own, so any may be the next one.
    Deliver(usize),
    /// A message is lost together with its connection.
    Lose(usize),
    /// A node gets the newest metadata. Its log may be loaded only later.
    Learn(usize, bool),
    /// Time passes, and a leader looks whether other replicas are in sync.
    Look(usize, u64),
    /// A leader waits no longer for the controller's answer.
    GiveUp(usize),
    /// The controller has not heard of a node for too long.
    Fence(usize),
    /// A node has a new process.
    Restart(usize),
    /// Leaders take this node for stalled from now on, and no other one.
    Stall(Option<usize>),
    /// A node comes back with an empty disk.
    LoseDisk,
}

fn step() -> impl Strategy<Value = Step> {
    let node = || 0..NODES;
    let pause = prop::sample::select(vec![0, 10, 10, 250, 1100]);
    prop_oneof![
        10 => (node(), 1..4_usize).prop_map(|(node, count)| Step::Append(node, count)),
        28 => node().prop_map(Step::Fetch),
        40 => any::<usize>().prop_map(Step::Deliver),
        1 => any::<usize>().prop_map(Step::Lose),
        8 => (node(), any::<bool>()).prop_map(|(node, is_loaded)| Step::Learn(node, is_loaded)),
        8 => (node(), pause).prop_map(|(node, ms)| Step::Look(node, ms)),
        2 => node().prop_map(Step::GiveUp),
        1 => node().prop_map(Step::Fence),
        1 => node().prop_map(Step::Restart),
        2 => prop::option::of(node()).prop_map(Step::Stall),
        1 => Just(Step::LoseDisk),
    ]
}

enum Message {
    /// A follower tells a leader what it has.
    Position { to: usize, leader_epoch: LeaderEpoch, from: usize, process: i64, log: Log },
    /// The log of a follower from now on, or `None` if the other node does not lead in this epoch.
    Records { to: usize, leader_epoch: LeaderEpoch, process: i64, log: Option<Log> },
    /// A leader asks the controller for other in-sync replicas.
    Change(usize, IsrChange),
    /// The controller's answer.
    Changed { to: usize, leader_epoch: LeaderEpoch, is_made: bool },
}

struct Leads {
    leading: Leading,
    /// The end of its log, or -1 if the log is not loaded.
    end: i64,
    /// It waits for the controller's answer.
    asks: bool,
    /// Nothing has happened since its last look, which has found the partition at rest.
    rests: bool,
}

#[derive(Default)]
struct Node {
    log: Log,
    high_watermark: i64,
    /// The epoch of its registration.
    process: i64,
    /// The partition as the node knows it, and the registrations of brokers that are not fenced.
    partition: PartitionImage,
    active: BTreeMap<BrokerId, i64>,
    leads: Option<Leads>,
    /// It waits for its leader's answer.
    fetches: bool,
}

impl Node {
    /// Ends the wait for a fetch. Returns false for one of an earlier epoch or process: the current one is still under way then.
    fn end_fetch(&mut self, leader_epoch: LeaderEpoch, process: i64) -> bool {
        let is_current = self.partition.leader_epoch == leader_epoch && self.process == process;
        self.fetches &= !is_current;
        is_current
    }
}

fn id(node: usize) -> BrokerId {
    BrokerId(i32::try_from(node).expect("small"))
}

fn node_of(id: BrokerId) -> usize {
    usize::try_from(id.0).expect("not negative")
}

fn end_of(log: &[i32]) -> i64 {
    i64::try_from(log.len()).expect("short")
}

/// Returns the beginning that two logs have in common.
fn common(one: &[i32], other: &[i32]) -> Log {
    one.iter().zip(other).take_while(|(a, b)| a == b).map(|(a, _)| *a).collect()
}

#[derive(Default)]
struct Cluster {
    now: Duration,
    nodes: [Node; NODES],
    /// The partition as the controller knows it, and the registrations of brokers that are not fenced.
    partition: PartitionImage,
    active: BTreeMap<BrokerId, i64>,
    registrations: i64,
    messages: Vec<Message>,
    /// All records that were below a high watermark.
    committed: Log,
    has_lost_a_disk: bool,
    settings: ElectionSettings,
    stalled: Option<usize>,
}

impl Cluster {
    fn new(min_in_sync: usize, racks: RackSettings) -> Self {
        let settings = ElectionSettings { min_in_sync, racks, ..ElectionSettings::default() };
        let mut cluster = Self { settings, ..Self::default() };
        let all: Vec<BrokerId> = (0..NODES).map(id).collect();
        cluster.partition =
            PartitionImage { replicas: all.clone().into(), isr: all.into(), ..PartitionImage::default() };
        (0..NODES).for_each(|node| cluster.restart(node));
        cluster
    }

    fn carry_out(&mut self, step: Step) {
        match step {
            Step::Append(node, count) => self.append(node, count),
            Step::Fetch(node) => self.fetch(node),
            Step::Deliver(which) if !self.messages.is_empty() => {
                let message = self.messages.remove(which % self.messages.len());
                self.deliver(message);
            }
            Step::Lose(which) if !self.messages.is_empty() => match self.messages.remove(which % self.messages.len()) {
                Message::Position { from: node, leader_epoch, process, .. }
                | Message::Records { to: node, leader_epoch, process, .. } => {
                    self.nodes[node].end_fetch(leader_epoch, process);
                }
                Message::Change(..) | Message::Changed { .. } => {}
            },
            Step::Deliver(_) | Step::Lose(_) => {}
            Step::Learn(node, is_loaded) => self.learn(node, is_loaded),
            Step::Look(node, ms) => {
                self.now += Duration::from_millis(ms);
                self.look(node);
            }
            Step::GiveUp(node) => self.give_up(node),
            Step::Fence(node) => self.fence(node),
            Step::Restart(node) => self.restart(node),
            Step::Stall(node) => {
                self.stalled = node;
                self.nodes.iter_mut().flat_map(|node| &mut node.leads).for_each(|leads| leads.rests = false);
            }
            Step::LoseDisk => self.lose_disk(),
        }
        self.check();
    }

    /// Whoever may lead next has all records that were below a high watermark.
    fn check(&self) {
        for may_lead in self.partition.isr.iter().chain(&self.partition.eligible) {
            let log = &self.nodes[node_of(*may_lead)].log;
            assert!(log.starts_with(&self.committed), "{may_lead} lacks records: {log:?} of {:?}", self.committed);
        }
        let has_all = |node: &usize| self.nodes[*node].log.starts_with(&self.committed);
        let racks: BTreeSet<&str> = (0..NODES).filter(has_all).map(|node| RACKS[node]).collect();
        assert!(racks.len() >= self.settings.racks.min || self.has_lost_a_disk, "the records are only in {racks:?}");
    }

    fn rule(&self) -> InSyncRule {
        InSyncRule::new(self.settings, &self.partition, |id| Some(RACKS[node_of(id)]))
    }

    // ---- nodes ----

    fn learn(&mut self, node: usize, is_loaded: bool) {
        let (now, rule) = (self.now, self.rule());
        let this = &mut self.nodes[node];
        let before = std::mem::replace(&mut this.partition, self.partition.clone());
        this.active.clone_from(&self.active);
        if before.leader_epoch != this.partition.leader_epoch {
            this.fetches = false;
        }
        if this.partition.leader != id(node) {
            this.leads = None;
            return;
        }
        match &mut this.leads {
            Some(leads) if leads.leading.epoch() == this.partition.leader_epoch => {
                leads.leading.update(&this.partition, rule, now);
                leads.rests = false;
            }
            leads => {
                let end = if is_loaded { end_of(&this.log) } else { -1 };
                let leading = Leading::new(PartitionId::default(), &this.partition, rule, end, now);
                *leads = Some(Leads { leading, end, asks: false, rests: false });
            }
        }
        self.move_high_watermark(node);
    }

    fn move_high_watermark(&mut self, node: usize) {
        let this = &mut self.nodes[node];
        let Some(leads) = &this.leads else { return };
        let Some(to) = leads.leading.high_watermark(leads.end) else { return };
        // A follower with an empty disk may tell its position before the leader knows that it is not in sync any more.
        assert!(to >= this.high_watermark || self.has_lost_a_disk, "it goes from {} to {to}", this.high_watermark);
        this.high_watermark = to.max(this.high_watermark);
        let below = &this.log[..usize::try_from(this.high_watermark).expect("an offset")];
        let known = below.len().min(self.committed.len());
        assert_eq!(below[..known], self.committed[..known], "two records at one offset");
        if below.len() > known {
            self.committed = below.to_vec();
        }
    }

    fn append(&mut self, node: usize, count: usize) {
        let this = &mut self.nodes[node];
        let Some(leads) = &mut this.leads else { return };
        this.log.extend(std::iter::repeat_n(leads.leading.epoch().0, count));
        (leads.end, leads.rests) = (end_of(&this.log), false);
        self.move_high_watermark(node);
    }

    fn fetch(&mut self, from: usize) {
        let this = &mut self.nodes[from];
        let leader = this.partition.leader;
        if this.fetches || leader == id(from) || !this.active.contains_key(&leader) {
            return;
        }
        this.fetches = true;
        let (leader_epoch, process, log) = (this.partition.leader_epoch, this.process, this.log.clone());
        self.messages.push(Message::Position { to: node_of(leader), leader_epoch, from, process, log });
    }

    fn look(&mut self, node: usize) {
        let Node { leads: Some(leads), active, high_watermark, .. } = &mut self.nodes[node] else { return };
        if leads.asks || leads.end < 0 {
            return;
        }
        let active_epoch = |id: BrokerId| active.get(&id).copied();
        let standing_of =
            |other| if self.stalled.map(id) == Some(other) { Standing::Stalled } else { Standing::Healthy };
        let rules = IsrRules { lag_max: LAG_MAX, active_epoch: &active_epoch, standing_of: &standing_of };
        let change = leads.leading.due_change(leads.end, *high_watermark, self.now, rules);
        assert!(!leads.rests || change.is_none(), "the look was needed: {change:?}");
        leads.rests = leads.leading.is_at_rest();
        if let Some(change) = change {
            leads.asks = true;
            self.messages.push(Message::Change(node, change));
        }
    }

    fn give_up(&mut self, node: usize) {
        if let Some(leads) = &mut self.nodes[node].leads {
            leads.asks = false;
        }
    }

    fn deliver(&mut self, message: Message) {
        match message {
            Message::Position { to, leader_epoch, from, process, log } => {
                let log = self.followed(to, leader_epoch, (from, process), &log);
                self.messages.push(Message::Records { to: from, leader_epoch, process, log });
            }
            Message::Records { to, leader_epoch, process, log } => {
                let this = &mut self.nodes[to];
                if this.end_fetch(leader_epoch, process)
                    && let Some(log) = log
                {
                    this.log = log;
                }
            }
            Message::Change(leader, change) => {
                let (leader_epoch, is_made) = (change.leader_epoch, self.alter(id(leader), &change));
                self.messages.push(Message::Changed { to: leader, leader_epoch, is_made });
            }
            Message::Changed { to, leader_epoch, is_made } => {
                let leads = self.nodes[to].leads.as_mut().filter(|leads| leads.leading.epoch() == leader_epoch);
                let Some(leads) = leads else { return };
                if !std::mem::take(&mut leads.asks) {
                    return;
                }
                if is_made {
                    // The answer comes after the metadata.
                    self.learn(to, true);
                } else {
                    leads.leading.refused();
                    self.move_high_watermark(to);
                }
            }
        }
    }

    /// A leader gets the position of a follower. Returns what the follower's log must be.
    fn followed(&mut self, leader: usize, epoch: LeaderEpoch, follower: (usize, i64), log: &[i32]) -> Option<Log> {
        let this = &mut self.nodes[leader];
        let leads = this.leads.as_mut().filter(|leads| leads.leading.epoch() == epoch)?;
        (leads.end, leads.rests) = (end_of(&this.log), false);
        let same = common(&this.log, log);
        if same.len() < log.len() {
            return Some(same);
        }
        assert!(leads.leading.followed((id(follower.0), follower.1), end_of(log), leads.end, self.now));
        let some_more = this.log.iter().take(log.len() + 3).copied().collect();
        self.move_high_watermark(leader);
        Some(some_more)
    }

    // ---- the controller ----

    fn alter(&mut self, leader: BrokerId, change: &IsrChange) -> bool {
        let now = &self.partition;
        let is_current = (now.leader, now.leader_epoch, now.partition_epoch)
            == (leader, change.leader_epoch, change.partition_epoch);
        let may_be_in_sync = |(id, epoch): &(BrokerId, i64)| {
            let active = self.active.get(id);
            active == Some(epoch) || (active.is_some() && *epoch == -1 && now.isr.contains(id))
        };
        let is_made = is_current && change.isr.iter().all(may_be_in_sync);
        if is_made {
            self.change(leader, change.isr.iter().map(|(id, _)| *id).collect(), None);
        }
        is_made
    }

    /// Changes leader and in-sync replicas. Who leaves these while they are too few stays eligible, unless its disk is
    /// `lost`.
    fn change(&mut self, leader: BrokerId, isr: Vec<BrokerId>, lost: Option<BrokerId>) {
        let before = self.partition.clone();
        let left = before.isr.iter().chain(&before.eligible).filter(|id| !isr.contains(id) && Some(**id) != lost);
        self.partition.eligible =
            if self.rule().is_enough(&isr) { BrokerList::default() } else { left.copied().collect() };
        self.partition.leader_epoch.0 += i32::from(leader != before.leader);
        self.partition.partition_epoch += 1;
        (self.partition.leader, self.partition.isr) = (leader, isr.into());
    }

    /// Gives the partition another leader if it has none.
    fn elect(&mut self) {
        if self.active.contains_key(&self.partition.leader) {
            return;
        }
        let active = |ids: &[BrokerId]| -> Vec<BrokerId> {
            ids.iter().filter(|id| self.active.contains_key(*id)).copied().collect()
        };
        let (in_sync, eligible) = (active(&self.partition.isr), active(&self.partition.eligible));
        if let Some(next) = in_sync.first().copied() {
            self.change(next, in_sync, None);
        } else if let Some(next) = eligible.first().copied() {
            self.change(next, vec![next], None);
        }
    }

    fn fence(&mut self, node: usize) {
        let rest: Vec<BrokerId> = self.partition.isr.iter().filter(|other| **other != id(node)).copied().collect();
        let is_follower = self.partition.isr.contains(&id(node)) && self.partition.leader != id(node);
        if self.active.remove(&id(node)).is_some() && is_follower && !rest.is_empty() {
            self.change(self.partition.leader, rest, None);
        }
        self.elect();
    }

    /// A new process of a node registers, and has the metadata with its registration before it does anything.
    fn restart(&mut self, node: usize) {
        self.registrations += 1;
        self.active.insert(id(node), self.registrations);
        if self.partition.leader == id(node) {
            self.partition.leader_epoch.0 += 1;
            self.partition.partition_epoch += 1;
        }
        self.elect();
        let this = &mut self.nodes[node];
        (this.process, this.leads, this.fetches) = (self.registrations, None, false);
        self.learn(node, false);
    }

    fn lose_disk(&mut self) {
        let lost = id(FRAIL);
        let without = |ids: &[BrokerId]| ids.iter().filter(|id| **id != lost).copied().collect::<Vec<BrokerId>>();
        let PartitionImage { leader, isr, eligible, .. } = self.partition.clone();
        let (mut rest, others) = (without(&isr), without(&eligible));
        if isr.contains(&lost) || eligible.contains(&lost) {
            if rest.is_empty() {
                rest.push(*others.first().expect("somebody else has everything"));
            }
            let next = if leader == lost { rest[0] } else { leader };
            self.change(next, rest, Some(lost));
        }
        self.has_lost_a_disk = true;
        (self.nodes[FRAIL].log, self.nodes[FRAIL].high_watermark) = (Log::new(), 0);
        self.restart(FRAIL);
    }

    /// Nothing fails any more: all replicas must be in sync soon, and have everything.
    fn settle(&mut self) {
        self.carry_out(Step::Stall(None));
        for node in 0..NODES {
            if !self.active.contains_key(&id(node)) {
                self.restart(node);
            }
            self.give_up(node);
        }
        for _ in 0..60 {
            self.now += Duration::from_millis(300);
            for node in 0..NODES {
                self.learn(node, true);
                self.fetch(node);
                self.look(node);
            }
            while !self.messages.is_empty() {
                self.carry_out(Step::Deliver(0));
            }
        }
        let leader = &self.nodes[node_of(self.partition.leader)];
        assert_eq!(self.partition.isr.len(), NODES, "some replicas do not get in sync: {:?}", self.partition);
        assert_eq!(leader.high_watermark, end_of(&leader.log), "the high watermark stands still");
        assert!(self.nodes.iter().all(|node| node.log == leader.log));
    }
}

proptest! {
    #[test]
    fn every_possible_leader_has_what_was_acknowledged(
        (min_in_sync, min) in prop::sample::select(vec![(2, 1), (1, 2), (2, 2)]),
        keeps in any::<bool>(),
        steps in prop::collection::vec(step(), 0..300),
    ) {
        let mut cluster = Cluster::new(min_in_sync, RackSettings { min, cap: None, keeps });
        steps.into_iter().for_each(|step| cluster.carry_out(step));
        cluster.settle();
    }
}
