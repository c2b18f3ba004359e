//! Simulated clusters in a seeded loop. Messages are lost, delayed and reordered, disks lag, and nodes restart with the
//! contents of their disks. In some clusters the voters change, and other nodes follow. Checked all the time: a term
//! has one leader, the logs match, and what any node has applied is a prefix of the same sequence.

use super::*;
use crate::controller::raft_log::{decode_snapshot, encode_group, encode_snapshot, replay};
use crate::controller::raft_wire::{decode_message, encode_message};
use coreline_io::sim::run_seeds;
use std::collections::BTreeMap;

/// Our own random number generator, so that a seed gives the same run with any version of any crate.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        mix(self.0)
    }

    fn below(&mut self, n: u64) -> u64 {
        self.next() % n
    }

    fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }
}

/// A simulated disk: a crash loses the groups that were not flushed, from a random one on.
#[derive(Clone, Default)]
struct Disk {
    snapshot: Option<Bytes>,
    log: Vec<u8>,
    sequence: u64,
}

impl Disk {
    fn write(&mut self, persist: &Persist) {
        if let Some(snapshot) = &persist.snapshot {
            *self = Self { snapshot: Some(encode_snapshot(snapshot)), ..Self::default() };
        }
        self.sequence += 1;
        self.log.extend_from_slice(&encode_group(self.sequence, &persist.entries, Some(&persist.hard_state)));
    }

    fn compact(&mut self, snapshot: &SnapshotFile, entries: &[Entry], hard_state: &HardState) {
        self.snapshot = Some(encode_snapshot(snapshot));
        (self.log, self.sequence) = (encode_group(1, entries, Some(hard_state)).to_vec(), 1);
    }

    fn read(&self) -> Durable {
        let snapshot = self.snapshot.clone().map(|s| decode_snapshot(s).expect("whole"));
        Durable { snapshot, log: replay(&self.log.clone().into()).expect("ours") }
    }
}

struct Voter {
    node: RaftNode,
    disk: Disk,
    /// Writes that are not on disk yet, in order.
    writing: VecDeque<Persist>,
    /// All applied proposals, including those from snapshots.
    state: Vec<(u64, Bytes)>,
    /// A snapshot that is being encoded, while the node goes on.
    begun: Option<SnapshotFile>,
}

fn encode_state(state: &[(u64, Bytes)]) -> Bytes {
    let mut b = Vec::new();
    for (index, data) in state {
        b.extend_from_slice(&index.to_be_bytes());
        b.extend_from_slice(&(data.len() as u64).to_be_bytes());
        b.extend_from_slice(data);
    }
    b.into()
}

fn decode_state(bytes: &Bytes) -> Vec<(u64, Bytes)> {
    let (mut state, mut at) = (Vec::new(), 0);
    let number = |at: usize| u64::from_be_bytes(bytes[at..at + 8].try_into().expect("8 bytes"));
    while at < bytes.len() {
        let length = number(at + 8) as usize;
        state.push((number(at), bytes.slice(at + 16..at + 16 + length)));
        at += 16 + length;
    }
    state
}

struct Cluster {
    random: Random,
    seed: u64,
    /// All nodes, by id from 1 on. The first ones are the first voters.
    voters: Vec<Voter>,
    first_voters: u64,
    /// Encoded messages in transit, under a random key: they are delivered in any order.
    network: BTreeMap<u64, Bytes>,
    loss_percent: u64,
    /// A voter that no message reaches.
    unreachable: Option<u64>,
    /// Committed entries by index, recorded when the first voter applies them. Raft's own empty
    /// entries are here, but not in the states of the voters.
    committed: BTreeMap<u64, (u64, Bytes)>,
    /// Proposals that their leader reported as committed.
    acknowledged: Vec<(u64, Bytes)>,
    waiting: Vec<(u64, Proposed, Bytes)>,
    leaders: BTreeMap<u64, u64>,
    /// Number of proposals.
    proposals: u64,
    restores: u64,
    /// Numbers of leaders that said whether they still led.
    confirmed: Vec<u64>,
}

impl Cluster {
    /// Creates a cluster with this number of voters, and of nodes that know nothing yet.
    fn new(seed: u64, first_voters: u64, others: u64) -> Self {
        let mut random = Random(seed);
        let loss_percent = random.below(25);
        let mut cluster = Self {
            random,
            seed,
            voters: Vec::new(),
            first_voters,
            network: BTreeMap::new(),
            loss_percent,
            unreachable: None,
            committed: BTreeMap::new(),
            acknowledged: Vec::new(),
            waiting: Vec::new(),
            leaders: BTreeMap::new(),
            proposals: 0,
            restores: 0,
            confirmed: Vec::new(),
        };
        cluster.voters = (1..=first_voters + others).map(|id| cluster.start(id, Disk::default())).collect();
        cluster
    }

    fn start(&self, id: u64, disk: Disk) -> Voter {
        let is_first = id <= self.first_voters;
        let first_voters = if is_first { (1..=self.first_voters).collect() } else { Vec::new() };
        let options = RaftOptions { id, first_voters, seed: self.seed };
        let durable = disk.read();
        let state = durable.snapshot.as_ref().map(|s| decode_state(&s.records)).unwrap_or_default();
        let node = RaftNode::new(options, durable).expect("its own disk");
        Voter { node, disk, writing: VecDeque::new(), state, begun: None }
    }

    fn input(&mut self, at: usize, input: Input) {
        let mut effects = Vec::new();
        self.voters[at].node.step(input, &mut effects);
        self.carry_out(at, effects);
    }

    fn carry_out(&mut self, at: usize, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Send(message) => {
                    let unreachable = [Some(message.to), Some(message.from)].contains(&self.unreachable)
                        && self.unreachable.is_some();
                    let lost = unreachable || self.random.chance(self.loss_percent);
                    if lost {
                        // Without this report, a leader waits forever for the end of the transfer.
                        if message.has_snapshot() {
                            self.input(at, Input::SnapshotSent { to: message.to, arrived: false });
                        }
                        continue;
                    }
                    let key = self.random.next() >> self.random.below(20);
                    self.network.insert(key, encode_message(&message));
                }
                Effect::Persist(persist) => self.voters[at].writing.push_back(persist),
                Effect::Restore(snapshot) => {
                    self.restores += 1;
                    self.voters[at].state = decode_state(&snapshot.records);
                    self.check_prefix(at);
                }
                Effect::Apply { index, term, data, .. } => self.applied(at, index, term, data),
                Effect::StillLeads(number) => self.confirmed.push(number),
                Effect::Contradiction(problem) | Effect::Diverged(problem) => {
                    panic!("seed {}: node {}: {problem}", self.seed, at + 1)
                }
            }
        }
        self.check_leaders();
    }

    fn applied(&mut self, at: usize, index: u64, term: u64, data: Bytes) {
        let known = self.committed.entry(index).or_insert_with(|| (term, data.clone()));
        assert_eq!(*known, (term, data.clone()), "seed {}: two entries were committed at index {index}", self.seed);
        let voter = &mut self.voters[at];
        if !data.is_empty() {
            voter.state.push((index, data.clone()));
        }
        let id = at as u64 + 1;
        let here = |(proposer, p, _): &(u64, Proposed, Bytes)| *proposer == id && p.index == index;
        if let Some(i) = self.waiting.iter().position(here) {
            let (_, proposed, proposal) = self.waiting.remove(i);
            if proposed.term == term {
                assert_eq!(proposal, data, "seed {}: a proposal was committed as another", self.seed);
                self.acknowledged.push((index, data));
            }
        }
    }

    /// Checks that a voter has applied exactly the committed entries, from the first one on, without gaps.
    fn check_prefix(&self, at: usize) {
        let state = &self.voters[at].state;
        let own = self.committed.iter().filter(|(_, (_, data))| !data.is_empty());
        for (mine, (index, (_, data))) in state.iter().zip(own) {
            assert_eq!((mine.0, &mine.1), (*index, data), "seed {}: voter {} applied other entries", self.seed, at + 1);
        }
    }

    fn check_leaders(&mut self) {
        for (i, voter) in self.voters.iter().enumerate() {
            if voter.node.leads() {
                let id = i as u64 + 1;
                let leader = *self.leaders.entry(voter.node.term()).or_insert(id);
                assert_eq!(leader, id, "seed {}: two leaders in term {}", self.seed, voter.node.term());
                let is_ahead = voter.node.raw.raft.prs().iter().all(|(to, p)| *to == id || p.next_idx > p.matched);
                assert!(is_ahead, "seed {}: {id} sends entries that a voter has acknowledged", self.seed);
            }
        }
    }

    /// Checks that two logs that have an entry with the same index and term are equal up to that entry.
    fn check_logs(&self) {
        for pair in self.voters.windows(2) {
            let [a, b] = [&pair[0].node, &pair[1].node].map(|n| &n.raw.store().entries);
            let by_index: BTreeMap<u64, &Entry> = b.iter().map(|e| (e.index, e)).collect();
            let mut same = false;
            for entry in a.iter().rev() {
                let Some(other) = by_index.get(&entry.index) else { continue };
                same |= entry.term == other.term;
                assert!(!same || entry == *other, "seed {}: logs differ at index {}", self.seed, entry.index);
            }
        }
    }

    fn take_step(&mut self) {
        let size = self.voters.len() as u64;
        let at = self.random.below(size) as usize;
        let steps = if size > self.first_voters { 112 } else { 100 };
        match self.random.below(steps) {
            0..=19 => self.input(at, Input::Tick),
            20..=59 => {
                if let Some((_, bytes)) = self.network.pop_first() {
                    self.deliver(bytes);
                }
            }
            60..=84 => self.write_one(at),
            85..=94 => self.propose(at),
            95 => self.crash(at),
            96 if self.voters[at].begun.is_none() && self.random.chance(50) => self.begin_snapshot(at),
            96 => self.compact(at),
            97 => self.unreachable = self.random.chance(40).then(|| self.random.below(size) + 1),
            98 => {
                let peer = self.random.below(size) + 1;
                if peer != at as u64 + 1 {
                    self.input(at, Input::Unreachable(peer));
                }
            }
            99 => self.check_logs(),
            100..=103 => self.change_voters(at),
            _ => self.ask_leader(at),
        }
    }

    fn deliver(&mut self, bytes: Bytes) {
        let message = decode_message(bytes).expect("ours");
        let (to, from, snapshot) = (message.to as usize - 1, message.from as usize - 1, message.has_snapshot());
        self.input(to, Input::Receive(message));
        if snapshot {
            self.input(from, Input::SnapshotSent { to: to as u64 + 1, arrived: true });
        }
    }

    fn write_one(&mut self, at: usize) {
        let voter = &mut self.voters[at];
        if let Some(persist) = voter.writing.pop_front() {
            voter.disk.write(&persist);
            self.input(at, Input::Persisted(persist.number));
        }
    }

    /// Lets a leader change the voters.
    fn begin_change(&mut self, leader: usize, add: Vec<u64>, remove: Vec<u64>) {
        let mut effects = Vec::new();
        let change = VoterChange { add, remove };
        let proposed = self.voters[leader].node.propose_voters(&change, &Bytes::from_static(b"x"), &mut effects);
        assert!(proposed.is_ok(), "{proposed:?}");
        self.carry_out(leader, effects);
    }

    /// Lets a leader add, remove and replace voters in one step. New ones know who votes, as those do that have caught
    /// up.
    fn change_voters(&mut self, at: usize) {
        let mut change = VoterChange::default();
        for id in 1..=self.voters.len() as u64 {
            let is_ready = id <= self.first_voters || self.voters[id as usize - 1].disk.snapshot.is_some();
            if !self.random.chance(30) {
                continue;
            }
            if self.voters[at].node.voters().contains(&id) {
                change.remove.push(id);
            } else if is_ready {
                change.add.push(id);
            }
        }
        if change == VoterChange::default() {
            return;
        }
        self.proposals += 1;
        let records = Bytes::from(format!("{CHANGE} {}", self.proposals));
        let mut effects = Vec::new();
        if let Ok(proposed) = self.voters[at].node.propose_voters(&change, &records, &mut effects) {
            self.waiting.push((at as u64 + 1, proposed, records));
        }
        self.carry_out(at, effects);
    }

    /// Lets a node that is no voter, or has no leader, ask one for what it lacks. The leader may have been replaced.
    fn ask_leader(&mut self, at: usize) {
        let (node, id) = (&self.voters[at].node, at as u64 + 1);
        let (asks, next) = (!node.is_voter() || node.leader().is_none(), node.committed() + 1);
        let leaders: Vec<usize> = (0..self.voters.len()).filter(|i| *i != at && self.voters[*i].node.leads()).collect();
        if !asks || leaders.is_empty() {
            return;
        }
        let leader = leaders[self.random.below(leaders.len() as u64) as usize];
        if [Some(id), Some(leader as u64 + 1)].contains(&self.unreachable) {
            return;
        }
        if !self.voters[leader].node.has_snapshot() {
            self.compact(leader);
        }
        if let Some(message) = self.voters[leader].node.message_for_observer(id, next) {
            let message = decode_message(encode_message(&message)).expect("ours");
            self.input(at, Input::Follow(message));
        }
    }

    fn propose(&mut self, at: usize) {
        self.proposals += 1;
        let data = Bytes::from(format!("proposal {}", self.proposals));
        let mut effects = Vec::new();
        let proposed = self.voters[at].node.propose(data.clone(), &Bytes::new(), &mut effects);
        if let Ok(proposed) = proposed {
            self.waiting.push((at as u64 + 1, proposed, data));
        }
        self.carry_out(at, effects);
    }

    /// Restarts a voter. Of the writes in progress, a random number reached the disk.
    fn crash(&mut self, at: usize) {
        let id = at as u64 + 1;
        let mut disk = self.voters[at].disk.clone();
        let mut writing = std::mem::take(&mut self.voters[at].writing);
        let landed = self.random.below(writing.len() as u64 + 1) as usize;
        for persist in writing.drain(..landed) {
            disk.write(&persist);
        }
        if let Some(torn) = writing.pop_front().filter(|p| p.snapshot.is_none()) {
            let group = encode_group(disk.sequence + 1, &torn.entries, Some(&torn.hard_state));
            let keep = self.random.below(group.len() as u64) as usize;
            let whole = disk.log.len();
            disk.log.extend_from_slice(&group[..keep]);
            let found = disk.read().log;
            let end = found.end as usize;
            // A group that lacks only padding is intact.
            assert!(end == whole || keep > group.len() - 4096, "seed {}: half a group was read", self.seed);
            disk.log.resize(end, 0);
            disk.sequence = found.next_sequence - 1;
        }
        self.waiting.retain(|(proposer, ..)| *proposer != id);
        self.voters[at] = self.start(id, disk);
        self.check_prefix(at);
    }

    fn begin_snapshot(&mut self, at: usize) {
        let voter = &mut self.voters[at];
        // Not while the voters change.
        let begun = voter.node.begin_snapshot().filter(|begun| begun.index > 0);
        voter.begun = begun.map(|begun| SnapshotFile { records: encode_state(&voter.state), ..begun });
    }

    fn compact(&mut self, at: usize) {
        if self.voters[at].begun.is_none() {
            self.begin_snapshot(at);
        }
        let voter = &mut self.voters[at];
        if let Some(snapshot) = voter.begun.take_if(|_| voter.writing.is_empty())
            && let Some((entries, hard_state)) = voter.node.compact(snapshot.clone())
        {
            voter.disk.compact(&snapshot, &entries, &hard_state);
        }
    }

    /// Lets disks and network do their work until nothing is left. No time passes.
    fn finish_work(&mut self) {
        while !self.network.is_empty() || self.voters.iter().any(|voter| !voter.writing.is_empty()) {
            for at in 0..self.voters.len() {
                while !self.voters[at].writing.is_empty() {
                    self.write_one(at);
                }
            }
            // Messages that are sent meanwhile wait for the next round.
            std::mem::take(&mut self.network).into_values().for_each(|bytes| self.deliver(bytes));
        }
    }

    /// Lets time pass until a leader may decide. Returns its place and the number of ticks.
    fn elect(&mut self) -> (usize, usize) {
        for ticks in 0..100 {
            self.finish_work();
            if let Some(leader) = (0..self.voters.len()).find(|at| self.voters[*at].node.may_decide()) {
                return (leader, ticks);
            }
            (0..self.voters.len()).for_each(|at| self.input(at, Input::Tick));
        }
        panic!("seed {}: there is no leader", self.seed);
    }

    /// Ends all faults. Checks that all nodes then agree, and that no acknowledged proposal is lost.
    fn settle(&mut self) {
        (self.loss_percent, self.unreachable) = (0, None);
        for round in 0..400 {
            for at in 0..self.voters.len() {
                self.input(at, Input::Tick);
                while !self.voters[at].writing.is_empty() {
                    self.write_one(at);
                }
                self.ask_leader(at);
            }
            std::mem::take(&mut self.network).into_values().for_each(|bytes| self.deliver(bytes));
            if round == 200 {
                let leader = (0..self.voters.len()).find(|i| self.voters[*i].node.leads());
                self.propose(leader.unwrap_or_else(|| panic!("seed {}: there is no leader", self.seed)));
            }
        }
        self.check_logs();
        for at in 0..self.voters.len() {
            self.check_prefix(at);
            assert_eq!(self.voters[at].state, self.voters[0].state, "seed {}: node {} lags", self.seed, at + 1);
            assert_eq!(self.members(at), self.members(0), "seed {}: nodes know other voters", self.seed);
        }
        for acknowledged in &self.acknowledged {
            let there = self.voters[0].state.contains(acknowledged);
            assert!(there, "seed {}: acknowledged and lost: {acknowledged:?}", self.seed);
        }
    }

    /// Returns the voters as a node knows them.
    fn members(&self, at: usize) -> Vec<u64> {
        let mut voters = self.voters[at].node.voters().to_vec();
        voters.sort_unstable();
        voters
    }
}

/// Begins the records of changes of the voters.
const CHANGE: &str = "change";

fn run(seed: u64, (first_voters, others): (u64, u64), steps: usize) -> Cluster {
    let mut cluster = Cluster::new(seed, first_voters, others);
    for _ in 0..steps {
        cluster.take_step();
    }
    cluster.settle();
    cluster
}

/// The number of seeds for a plain `cargo test`.
const SEEDS: u64 = 30;
/// From this number of seeds on, a test checks that its runs have tested something.
const MANY: usize = 100;

#[test]
fn three_and_five_voters_agree_despite_faults() {
    let (mut acknowledged, mut restores, mut terms) = (0, 0, 0);
    let runs = run_seeds(SEEDS, |seed| {
        let cluster = run(seed, (if seed % 3 == 0 { 5 } else { 3 }, 0), 3000);
        acknowledged += cluster.acknowledged.len();
        restores += cluster.restores;
        terms += cluster.leaders.len();
    });
    // Proposals were committed, leaders changed, snapshots were sent.
    let enough = acknowledged > 1_200 && restores > 25 && terms > 150;
    assert!(runs.len() < MANY || enough, "{acknowledged} {restores} {terms}");
}

#[test]
fn changes_of_the_voters_lose_nothing() {
    let (mut acknowledged, mut changes, mut sizes) = (0, 0, BTreeMap::new());
    let runs = run_seeds(SEEDS, |seed| {
        // A cluster that grows from a single node, or begins with three.
        let cluster = run(seed, if seed % 2 == 0 { (1, 4) } else { (3, 2) }, 4000);
        acknowledged += cluster.acknowledged.len();
        let is_change = |(_, data): &&(u64, Bytes)| data.starts_with(CHANGE.as_bytes());
        changes += cluster.acknowledged.iter().filter(is_change).count();
        *sizes.entry(cluster.members(0).len()).or_insert(0) += 1;
    });
    let enough = acknowledged > 500 && changes > 50 && sizes.len() > 2;
    assert!(runs.len() < MANY || enough, "{acknowledged} {changes} {sizes:?}");
}

/// The leader of 2 voters removes itself and has the longer log. The other one misses the commit, and is a term ahead.
#[test]
fn the_last_voter_learns_that_it_needs_no_other_vote() {
    let mut cluster = Cluster::new(1, 2, 0);
    cluster.loss_percent = 0;
    let (leader, _) = cluster.elect();
    let other = 1 - leader;
    let (from, to) = (leader as u64 + 1, other as u64 + 1);
    cluster.begin_change(leader, Vec::new(), vec![from]);
    std::mem::take(&mut cluster.network).into_values().for_each(|bytes| cluster.deliver(bytes));
    cluster.write_one(other);
    // Only the acknowledgement of the change is under way.
    cluster.unreachable = Some(to);
    cluster.propose(leader);
    cluster.finish_work();
    let term = cluster.voters[other].node.term();
    let campaign = Message { msg_type: MessageType::MsgTimeoutNow, from, to, term, ..Message::default() };
    cluster.input(other, Input::Receive(campaign));
    cluster.finish_work();
    assert_eq!((cluster.members(leader), cluster.members(other)), (vec![to], vec![1, 2]));
    assert!(cluster.voters[other].node.term() > cluster.voters[leader].node.term());
    cluster.unreachable = None;
    assert_eq!(cluster.elect().0, other);
}

#[test]
fn a_seed_repeats_the_run() {
    let trace = |seed| {
        let cluster = run(seed, (3, 2), 2000);
        (cluster.committed, cluster.leaders, cluster.random.0)
    };
    assert_eq!(trace(7), trace(7));
    assert_ne!(trace(7), trace(8));
}

/// Returns a cluster of three voters without faults, and its leader.
fn three_voters(seed: u64) -> (Cluster, usize) {
    let mut cluster = Cluster::new(seed, 3, 0);
    cluster.loss_percent = 0;
    let (leader, _) = cluster.elect();
    (cluster, leader)
}

#[test]
fn a_leader_that_is_removed_needs_no_timeout_to_be_replaced() {
    for seed in 0..10 {
        let (mut cluster, leader) = three_voters(seed);
        cluster.begin_change(leader, Vec::new(), vec![leader as u64 + 1]);
        let (successor, ticks) = cluster.elect();
        assert!(successor != leader && ticks == 0, "seed {seed}: after {ticks} ticks {successor} follows {leader}");
        assert!(!cluster.voters[leader].node.is_voter());
    }
}

#[test]
fn voters_that_know_that_the_leader_is_gone_do_not_wait_for_the_timeout() {
    for seed in 0..10 {
        let (mut cluster, leader) = three_voters(seed);
        cluster.unreachable = Some(leader as u64 + 1);
        let others: Vec<usize> = (0..3).filter(|at| *at != leader).collect();
        // One is mistaken: the other still hears the leader, and ignores it.
        cluster.input(others[0], Input::LeaderGone(leader as u64 + 1));
        for _ in 0..3 {
            others.iter().for_each(|at| cluster.input(*at, Input::Tick));
            cluster.finish_work();
        }
        assert!(others.iter().all(|at| !cluster.voters[*at].node.leads()), "seed {seed}");
        others.iter().for_each(|at| cluster.input(*at, Input::LeaderGone(leader as u64 + 1)));
        // The one that was mistaken has begun to wait for the whole timeout.
        for _ in 0..3 {
            others.iter().for_each(|at| cluster.input(*at, Input::Tick));
            cluster.finish_work();
        }
        assert!(others.iter().any(|at| cluster.voters[*at].node.leads()), "seed {seed}: nobody leads");
    }
}

#[test]
fn a_leader_knows_whether_it_still_leads() {
    let (mut cluster, leader) = three_voters(1);
    cluster.input(leader, Input::Confirm(7));
    assert!(cluster.confirmed.is_empty(), "the others were not asked yet");
    cluster.finish_work();
    assert_eq!(cluster.confirmed, [7]);
    cluster.unreachable = Some(leader as u64 + 1);
    cluster.input(leader, Input::Confirm(8));
    cluster.finish_work();
    assert!(cluster.voters[leader].node.leads(), "it does not know yet that nobody follows");
    assert_eq!(cluster.confirmed, [7]);
}

/// The first voters are those of a node's configuration. They may be long gone.
#[test]
fn a_snapshot_names_the_voters_of_its_time() {
    let (mut cluster, leader) = three_voters(1);
    let removed = (leader as u64 + 1) % 3 + 1;
    cluster.begin_change(leader, Vec::new(), vec![removed]);
    cluster.finish_work();
    cluster.compact(leader);
    let restarted = cluster.start(leader as u64 + 1, cluster.voters[leader].disk.clone()).node;
    assert!(restarted.has_snapshot());
    assert!(restarted.voters().len() == 2 && !restarted.voters().contains(&removed), "{:?}", restarted.voters());
}

/// Otherwise it would wait for the vote of a node that is gone.
#[test]
fn the_last_voter_decides_alone_after_a_restart() {
    let mut cluster = Cluster::new(1, 2, 0);
    cluster.loss_percent = 0;
    let (leader, _) = cluster.elect();
    cluster.begin_change(leader, Vec::new(), vec![2 - leader as u64]);
    cluster.finish_work();
    assert!(!cluster.voters[leader].node.is_changing_voters());
    let mut restarted = cluster.start(leader as u64 + 1, cluster.voters[leader].disk.clone()).node;
    // It applies what it knows to be committed.
    restarted.step(Input::Persisted(0), &mut Vec::new());
    assert!(restarted.is_sole_voter(), "{:?}", restarted.voters());
}

#[test]
fn a_voter_that_has_lost_entries_does_not_go_on() {
    let (mut cluster, leader) = three_voters(1);
    let id = (leader as u64 + 1) % 3 + 1;
    cluster.propose(leader);
    cluster.finish_work();
    let mut emptied = cluster.start(id, Disk::default()).node;
    // The leader knows what this voter had, and tells it in each heartbeat.
    let node = &cluster.voters[leader].node;
    let heartbeat = Message {
        msg_type: MessageType::MsgHeartbeat,
        to: id,
        from: leader as u64 + 1,
        term: node.term(),
        commit: node.committed(),
        ..Message::default()
    };
    let mut effects = Vec::new();
    emptied.step(Input::Receive(heartbeat), &mut effects);
    let [Effect::Contradiction(problem)] = &effects[..] else { panic!("{effects:?}") };
    assert!(problem.to_string().contains("the last entry is 0"), "{problem}");
}

/// Messages overtake each other when a connection is replaced.
#[test]
fn a_late_rejection_does_not_make_a_leader_send_what_a_voter_has() {
    // The rejected entry is the last one that the voter has acknowledged since, or the one after it.
    for ahead in [0, 1] {
        let (mut cluster, leader) = three_voters(1);
        let id = (leader as u64 + 1) % 3 + 1;
        (0..5).for_each(|_| cluster.propose(leader));
        cluster.finish_work();
        cluster.propose(leader);
        let node = &mut cluster.voters[leader].node;
        node.step(Input::Unreachable(id), &mut Vec::new());
        let progress = node.raw.raft.mut_prs().get_mut(id).expect("a voter");
        let matched = progress.matched;
        progress.next_idx += ahead;
        let late = Message {
            msg_type: MessageType::MsgAppendResponse,
            to: leader as u64 + 1,
            from: id,
            term: node.term(),
            index: matched + ahead,
            reject: true,
            reject_hint: 2,
            log_term: node.term(),
            ..Message::default()
        };
        node.step(Input::Receive(late), &mut Vec::new());
        assert_eq!(node.raw.raft.prs().get(id).map(|progress| progress.next_idx), Some(matched + 1), "{ahead}");
    }
}

/// It has led a cluster of its own, for example, with a directory from a backup.
#[test]
fn a_voter_with_other_committed_entries_does_not_go_on() {
    let (mut cluster, leader) = three_voters(1);
    cluster.propose(leader);
    cluster.finish_work();
    let (id, from) = ((leader as u64 + 1) % 3 + 1, leader as u64 + 1);
    let node = &mut cluster.voters[id as usize - 1].node;
    let (term, index) = (node.term() + 1, node.committed());
    assert!(index > 0);
    let append = |log_term| Message {
        msg_type: MessageType::MsgAppend,
        to: id,
        from,
        term,
        index,
        log_term,
        ..Message::default()
    };
    let mut effects = Vec::new();
    node.step(Input::Receive(append(term)), &mut effects);
    let [Effect::Diverged(problem)] = &effects[..] else { panic!("{effects:?}") };
    assert!(problem.to_string().contains("differs in the cluster"), "{problem}");
    effects.clear();
    node.step(Input::Receive(append(term - 1)), &mut effects);
    assert!(!effects.iter().any(|effect| matches!(effect, Effect::Diverged(_))), "{effects:?}");
}

#[test]
fn a_voter_asks_for_no_votes_before_its_snapshot_is_on_the_disk() {
    let (mut cluster, leader) = three_voters(1);
    cluster.propose(leader);
    cluster.finish_work();
    cluster.compact(leader);
    let id = (leader as u64 + 1) % 3 + 1;
    let snapshot = cluster.voters[leader].node.message_for_observer(id, 1).expect("it has a snapshot");
    let mut emptied = cluster.start(id, Disk::default()).node;
    let mut effects = Vec::new();
    emptied.step(Input::Receive(snapshot), &mut effects);
    let Some(Effect::Persist(persist)) = effects.pop() else { panic!("nothing to write") };
    emptied.step(Input::Campaign, &mut effects);
    assert!(effects.is_empty(), "{effects:?}");
    emptied.step(Input::Persisted(persist.number), &mut effects);
    emptied.step(Input::Campaign, &mut effects);
    let asks = |effect: &Effect| matches!(effect, Effect::Send(m) if m.msg_type == MessageType::MsgRequestPreVote);
    assert!(effects.iter().any(asks), "{effects:?}");
}

#[test]
fn a_voter_with_a_full_disk_holds_a_limited_number_of_answers() {
    let (mut cluster, leader) = three_voters(1);
    let at = (leader + 1) % 3;
    let node = &mut cluster.voters[at].node;
    let heartbeat = Message {
        msg_type: MessageType::MsgHeartbeat,
        to: at as u64 + 1,
        from: leader as u64 + 1,
        // The new term must be written before anything is answered.
        term: node.term() + 1,
        ..Message::default()
    };
    let mut effects = Vec::new();
    (0..3 * HELD_MAX).for_each(|_| node.step(Input::Receive(heartbeat.clone()), &mut effects));
    let [Effect::Persist(persist)] = &effects[..] else { panic!("{effects:?}") };
    assert!(node.held.len() <= HELD_MAX + 1, "{} answers wait", node.held.len());
    let number = persist.number;
    node.step(Input::Persisted(number), &mut effects);
    effects.clear();
    node.step(Input::Receive(heartbeat), &mut effects);
    assert!(matches!(&effects[..], [Effect::Send(_)]), "{effects:?}");
}

/// If most disks are full, nobody leads, and the others ask again every second.
#[test]
fn a_voter_with_a_full_disk_answers_a_limited_number_of_candidates() {
    let mut cluster = Cluster::new(1, 3, 0);
    let node = &mut cluster.voters[0].node;
    let ask = |msg_type, term| Message { msg_type, to: 1, from: 2, term, ..Message::default() };
    let mut effects = Vec::new();
    // The vote must be written before anything else is answered.
    node.step(Input::Receive(ask(MessageType::MsgRequestVote, 1)), &mut effects);
    let again = ask(MessageType::MsgRequestPreVote, 2);
    (0..3 * HELD_MAX).for_each(|_| node.step(Input::Receive(again.clone()), &mut effects));
    assert!(matches!(&effects[..], [Effect::Persist(_)]), "{effects:?}");
    assert!(node.held.len() <= HELD_MAX + 1, "{} answers wait", node.held.len());
}

/// A single node takes in two others, and its process ends before it has told them. As in a real node, only voters count
/// ticks.
#[test]
fn a_node_that_does_not_know_of_its_vote_yet_can_be_asked_for_it() {
    let mut cluster = Cluster::new(1, 1, 2);
    cluster.loss_percent = 0;
    assert_eq!(cluster.elect().0, 0);
    // They follow, and know who leads.
    (1..3).for_each(|at| cluster.ask_leader(at));
    cluster.finish_work();
    assert!((1..3).all(|at| cluster.voters[at].node.leader() == Some(1)));
    cluster.begin_change(0, vec![2, 3], Vec::new());
    while !cluster.voters[0].writing.is_empty() {
        cluster.write_one(0);
    }
    cluster.network.clear();
    cluster.crash(0);
    for _ in 0..4 * ELECTION_TICKS {
        cluster.input(0, Input::Tick);
        cluster.finish_work();
    }
    assert!(cluster.voters[0].node.leads(), "nobody votes for {:?}", cluster.voters[0].node);
    assert!((1..3).all(|at| cluster.voters[at].node.is_voter()));
}

#[test]
fn a_node_without_a_vote_does_not_ask_for_votes() {
    let mut cluster = Cluster::new(1, 3, 1);
    cluster.input(3, Input::Campaign);
    assert!(cluster.network.is_empty() && !cluster.voters[3].node.leads());
}

#[test]
fn a_quorum_of_one_leads_at_once_and_applies_its_log() {
    let options = RaftOptions { id: 1, first_voters: vec![1], seed: 0 };
    let mut node = RaftNode::new(options.clone(), Durable::default()).expect("nothing there");
    let mut effects = Vec::new();
    let nothing = Bytes::new();
    assert_eq!(node.propose(Bytes::from_static(b"early"), &nothing, &mut effects), Err(NotLeader { leader: None }));
    node.step(Input::Campaign, &mut effects);
    assert!(node.leads());
    let context = Bytes::from_static(b"why");
    let proposed = node.propose(Bytes::from_static(b"x"), &context, &mut effects).expect("leads");
    let mut disk = Disk::default();
    let (mut applied, mut numbers) = (Vec::new(), Vec::new());
    for effect in effects.drain(..) {
        match effect {
            Effect::Persist(persist) => {
                disk.write(&persist);
                numbers.push(persist.number);
            }
            other => panic!("expected only writes before the data is on disk: {other:?}"),
        }
    }
    for number in numbers {
        node.step(Input::Persisted(number), &mut effects);
    }
    for effect in effects.drain(..) {
        if let Effect::Apply { index, term, context, data } = effect {
            applied.push((index, term, context, data));
        }
    }
    assert_eq!(applied.last(), Some(&(proposed.index, proposed.term, context, Bytes::from_static(b"x"))));
    let mut node = RaftNode::new(options, disk.read()).expect("its own disk");
    node.step(Input::Campaign, &mut effects);
    assert!(node.leads());
}

#[test]
fn an_inconsistent_disk_is_refused() {
    let options = RaftOptions { id: 1, first_voters: vec![1], seed: 0 };
    let entry = |index| Entry { index, term: 1, ..Entry::default() };
    let durable = |entries: Vec<Entry>, commit| Durable {
        log: Replayed {
            entries,
            hard_state: Some(HardState { term: 1, commit, ..HardState::default() }),
            ..Replayed::default()
        },
        ..Durable::default()
    };
    for (durable, word) in [
        (durable(vec![entry(2)], 0), "expected 1"),
        (durable(vec![entry(1), entry(3)], 0), "followed by"),
        (durable(vec![entry(1)], 5), "committed"),
    ] {
        let error = RaftNode::new(options.clone(), durable).expect_err("contradiction").to_string();
        assert!(error.contains(word), "{error}");
    }
}
