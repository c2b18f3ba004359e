//! A seeded simulation of Streams groups. Members join, leave, revoke late or never, pause and die; requests and responses
//! are lost; topics grow; the number of standby replicas changes; the coordinator crashes and loses unconfirmed records.
//!
//! After every step, no task runs as active on two members of the group, or twice in one process. When the faults end, all
//! tasks run, evenly divided, with their standby replicas.

use super::membership_bed::*;
use crate::groups::config::{GroupConfig, StreamsSettings};
use crate::groups::{Event, Topics};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::mix;
use coreline_formats::protocol::streams_group::HeartbeatRequest;
use coreline_io::sim::run_seeds;
use std::collections::BTreeSet;
use std::sync::Arc;

const SEEDS: u64 = 24;

/// A stream thread. Like Kafka's, it reports its tasks only when they have changed or a heartbeat has failed.
#[derive(Default)]
struct Thread {
    id: String,
    process: String,
    instance: Option<Arc<str>>,
    epoch: i32,
    running: Owned,
    /// The assignment that it has not applied yet.
    pending: Option<Owned>,
    must_report: bool,
    /// It sends heartbeats, but applies no assignment.
    is_hung: bool,
    paused_until_ms: i64,
}

struct Simulation {
    seed: u64,
    draws: u64,
    bed: Bed,
    threads: Vec<Thread>,
    standbys: usize,
}

impl Simulation {
    fn below(&mut self, bound: usize) -> usize {
        self.draws += 1;
        (mix(mix(self.seed) ^ self.draws) % bound as u64) as usize
    }

    fn resize(&mut self, partitions: i32) {
        for name in ["in", "re", "log"] {
            self.bed.topics.set(name, partitions);
        }
    }

    fn configure(&mut self) {
        let num_standby_replicas = self.standbys as i32;
        let streams = Some(StreamsSettings { num_standby_replicas, ..self.bed.config.streams.clone() });
        let configs = [(GROUP.into(), GroupConfig { streams, ..GroupConfig::default() })];
        self.bed.step(Event::Configured(Arc::new(configs.into())));
    }

    fn start_thread(&mut self, instance: Option<Arc<str>>) {
        let (process, id) = (self.below(4).to_string(), self.draws.to_string());
        let instance = instance.or_else(|| (self.below(3) == 0).then(|| id.as_str().into()));
        self.threads.push(Thread { id, process, instance, ..Thread::default() });
    }

    fn request(thread: &Thread) -> HeartbeatRequest {
        let request = match thread.epoch {
            0 => join(&thread.id, &thread.process),
            epoch if thread.must_report => reporting(heartbeat(&thread.id, epoch), &thread.running),
            epoch => heartbeat(&thread.id, epoch),
        };
        HeartbeatRequest { instance_id: thread.instance.clone(), ..request }
    }

    fn beat(&mut self, at: usize) {
        let (seed, thread) = (self.seed, &mut self.threads[at]);
        if thread.paused_until_ms > self.bed.now.monotonic_ms {
            return;
        }
        let response = self.bed.beat(Self::request(thread));
        if response.error_code == 0 {
            (thread.epoch, thread.must_report) = (response.member_epoch, false);
            thread.pending = assigned(&response).or(thread.pending.take());
        } else {
            // Lost responses must not get a member fenced.
            let expected = [ErrorCode::UnknownMemberId, ErrorCode::UnreleasedInstanceId].map(ErrorCode::code);
            assert!(expected.contains(&response.error_code), "seed {seed}: {response:?}");
            (thread.epoch, thread.running, thread.pending) = (0, Owned::default(), None);
        }
        // New tasks start at once; only revoking takes time.
        if let Some(pending) = &thread.pending {
            thread.running[1].retain(|task| !pending[0].contains(task));
            let added = [0, 1].map(|role| &pending[role] - &thread.running[role]);
            thread.must_report |= added.iter().any(|tasks| !tasks.is_empty());
            thread.running.iter_mut().zip(added).for_each(|(running, added)| running.extend(added));
        }
    }

    fn revoke(&mut self, at: usize) {
        let thread = &mut self.threads[at];
        if let Some(pending) = thread.pending.take_if(|_| !thread.is_hung) {
            thread.must_report |= pending != thread.running;
            thread.running = pending;
        }
    }

    /// The coordinator crashes during a heartbeat. The log keeps only some parts of its records.
    fn crash(&mut self, at: usize) {
        let confirmed = self.bed.log.len();
        self.bed.beat(Self::request(&self.threads[at]));
        let (written, before) = (self.bed.log.len(), self.bed.describe());
        let (kept, compact) = (confirmed + self.below(written - confirmed + 1), self.below(2) == 0);
        self.bed.log.truncate(kept);
        self.bed.reload(compact);
        self.configure();
        assert!(kept < written || self.bed.describe() == before, "seed {}: the replayed state differs", self.seed);
        self.threads.iter_mut().for_each(|thread| thread.must_report = true);
    }

    fn fault(&mut self, at: usize) {
        match self.below(10) {
            0 => self.crash(at),
            1 | 2 => {
                self.bed.beat(Self::request(&self.threads[at]));
                self.threads[at].must_report = true;
            }
            3 if self.threads.len() < 8 => self.start_thread(None),
            4 => {
                let thread = self.threads.swap_remove(at);
                let epoch = if thread.instance.is_some() { -2 } else { -1 };
                self.bed
                    .beat(HeartbeatRequest { instance_id: thread.instance.clone(), ..heartbeat(&thread.id, epoch) });
                self.start_thread(thread.instance);
            }
            5 if self.threads.len() > 1 => drop(self.threads.swap_remove(at)),
            6 => self.threads[at].is_hung ^= true,
            7 => self.threads[at].paused_until_ms = self.bed.now.monotonic_ms + self.below(60_000) as i64,
            8 => {
                self.standbys = self.below(3);
                self.configure();
            }
            _ => self.resize(self.partitions() + 1),
        }
    }

    fn partitions(&self) -> i32 {
        self.bed.topics.by_name("in").expect("it exists").partitions
    }

    /// A thread that the coordinator has removed may not know it yet. Its commits are refused.
    fn check_owners(&mut self) {
        let (seed, group) = (self.seed, self.bed.describe());
        let is_member = |thread: &&Thread| group.members.iter().any(|member| *member.member_id == thread.id);
        let (mut active, mut in_process) = (BTreeSet::new(), BTreeSet::new());
        for thread in self.threads.iter().filter(is_member) {
            for task in &thread.running[0] {
                assert!(active.insert(task), "seed {seed}: {task:?} is active twice");
            }
            for task in thread.running.iter().flatten() {
                assert!(in_process.insert((&thread.process, task)), "seed {seed}: {task:?} is twice in a process");
            }
        }
    }

    fn run(&mut self) {
        for _ in 0..300 {
            let (at, ms) = (self.below(self.threads.len()), self.below(400));
            match self.below(10) {
                0..=4 => self.beat(at),
                5 | 6 => self.revoke(at),
                7 => self.fault(at),
                8 => self.bed.pass(1),
                _ => self.bed.pass(10 * ms as i64),
            }
            self.check_owners();
        }
        for _ in 0..30 {
            for at in 0..self.threads.len() {
                (self.threads[at].is_hung, self.threads[at].paused_until_ms) = (false, 0);
                self.beat(at);
                self.revoke(at);
            }
            self.check_owners();
            self.bed.pass(2500);
        }
        let (seed, partitions) = (self.seed, self.partitions() as usize);
        let processes = self.threads.iter().map(|thread| &thread.process).collect::<BTreeSet<_>>().len();
        let counts = |role: usize| self.threads.iter().map(move |thread| thread.running[role].len());
        let expected = (2 * partitions, partitions * self.standbys.min(processes - 1));
        assert_eq!((counts(0).sum(), counts(1).sum()), expected, "seed {seed}");
        assert!(counts(0).max() <= counts(0).min().map(|min| min + 1), "seed {seed}");
        assert_eq!(&*self.bed.describe().group_state, "Stable", "seed {seed}");
    }
}

#[test]
fn no_task_has_two_active_owners_or_two_replicas_in_a_process() {
    run_seeds(SEEDS, |seed| {
        let bed = Bed::new(|config| config.streams.assignment_interval_ms = (seed % 2 * 1000) as i32);
        let mut simulation = Simulation { seed, draws: 0, bed, threads: Vec::new(), standbys: 1 };
        // With so many tasks, an assignment takes several steps.
        simulation.resize(if seed % 6 == 0 { 150 } else { 3 });
        simulation.configure();
        (0..3).for_each(|_| simulation.start_thread(None));
        simulation.run();
    });
}
