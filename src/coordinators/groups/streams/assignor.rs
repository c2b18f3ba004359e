//! The sticky task assignor. It works in steps of bounded cost, so that a large group does not hold its core.
//!
//! - The numbers of active tasks of two members differ by at most 1. Within that, a task stays where it was active, or else
//!   goes to a member that has its state, or else to the member with the fewest tasks.
//! - The replicas of a task are in different processes. Standby tasks go first to the processes whose rack-aware tags differ
//!   most from those of the other replicas, then stay where the state is, then go to the member with the fewest tasks.
//!
//! Tasks and members are numbered, and all tables are flat. A unit of work is about one lookup in a tree.

use super::tasks::{Roles, Tasks};
use super::topology::Configured;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The name in StreamsGroupDescribe.
pub(super) const NAME: &str = "sticky";

/// An empty place in a table of members.
const NOBODY: u32 = u32::MAX;

/// So many entries of a flat table count as one unit of work.
pub(super) const ENTRIES_PER_UNIT: usize = 8;

/// A member, as the assignor needs it.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    pub(super) id: Arc<str>,
    pub(super) process: Arc<str>,
    /// Its values of the rack-aware tags, in the order of the setting.
    pub(super) tags: Vec<Option<Arc<str>>>,
    /// Its previous target assignment.
    pub(super) previous: Arc<Roles>,
    /// The tasks for which it has reported local state.
    pub(super) stored: Arc<Tasks>,
}

#[derive(Clone, Debug)]
struct Member {
    candidate: Candidate,
    process: usize,
    /// Its position among the members of its process. Ties go to the lowest, which spreads tasks over processes.
    rank: usize,
    zone: usize,
    /// The number of its tasks so far.
    load: usize,
    result: Roles,
}

/// The members with the same values of the rack-aware tags.
#[derive(Clone, Debug)]
struct Zone {
    tags: Vec<Option<Arc<str>>>,
    /// Load, rank and number of each member.
    by_load: BTreeSet<(usize, usize, u32)>,
}

/// The passes, in order. The first is over members, the others are over tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pass {
    Remember,
    KeepActive,
    PromoteStandby,
    PlaceActive,
    KeepStandbys,
    PlaceStandbys,
    Collect,
}

const PASSES: [Pass; 7] = [
    Pass::Remember,
    Pass::KeepActive,
    Pass::PromoteStandby,
    Pass::PlaceActive,
    Pass::KeepStandbys,
    Pass::PlaceStandbys,
    Pass::Collect,
];

/// An assignment in progress: first [`add`](Self::add) all members, then [`work`](Self::work) until it is complete.
#[derive(Clone, Debug)]
pub(super) struct Assignor {
    topology: Arc<Configured>,
    /// The number of the first task of each subtopology.
    firsts: Vec<usize>,
    tasks: usize,
    standbys: usize,
    members: Vec<Member>,
    /// The number of each process, and how many members it has.
    processes: BTreeMap<Arc<str>, (usize, usize)>,
    zones: Vec<Zone>,
    zone_numbers: BTreeMap<Vec<Option<Arc<str>>>, usize>,
    /// For each task a row with its previous active owner, then other members that have its state.
    previous: Table,
    /// For each task a row with its active owner, then its standby replicas.
    replicas: Table,
    /// How many members may still get one active task more than the others.
    extras: usize,
    /// The load up to which a member keeps standby tasks.
    load_max: usize,
    /// The distance between tasks that are visited in turn to keep them. It is coprime to their number and about 62 % of it,
    /// so a member that has too many keeps some of each subtopology.
    stride: usize,
    pass: usize,
    position: usize,
}

/// Rows of members.
#[derive(Clone, Debug, Default)]
struct Table {
    width: usize,
    places: Vec<u32>,
}

impl Table {
    fn new(rows: usize, width: usize) -> Self {
        Self { width, places: vec![NOBODY; rows * width] }
    }

    fn row(&self, task: usize) -> &[u32] {
        &self.places[task * self.width..][..self.width]
    }

    fn members(&self, task: usize) -> impl Iterator<Item = u32> {
        self.row(task).iter().copied().filter(|member| *member != NOBODY)
    }

    /// Puts a member into the first empty place of a row from the column `from` on, if there is one.
    fn add(&mut self, task: usize, from: usize, member: u32) {
        let row = &mut self.places[task * self.width..][..self.width];
        if !row.contains(&member)
            && let Some(place) = row[from..].iter_mut().find(|place| **place == NOBODY)
        {
            *place = member;
        }
    }
}

impl Assignor {
    /// Begins an assignment with this number of standby replicas for each stateful task.
    pub(super) fn new(topology: Arc<Configured>, standbys: usize) -> Self {
        let mut tasks = 0;
        let firsts = topology.tasks.iter().map(|range| {
            tasks += range.count;
            tasks - range.count
        });
        let firsts = firsts.collect();
        let is_coprime = |stride: &usize| {
            let (mut a, mut b) = (*stride, tasks);
            while b > 0 {
                (a, b) = (b, a % b);
            }
            a == 1
        };
        Self {
            topology,
            firsts,
            tasks,
            standbys,
            members: Vec::new(),
            processes: BTreeMap::new(),
            zones: Vec::new(),
            zone_numbers: BTreeMap::new(),
            previous: Table::default(),
            replicas: Table::default(),
            extras: 0,
            load_max: 0,
            stride: (tasks * 618 / 1000..).find(is_coprime).unwrap_or(1),
            pass: 0,
            position: 0,
        }
    }

    pub(super) fn add(&mut self, candidate: Candidate) {
        let next = self.processes.len();
        let (process, size) = self.processes.entry(candidate.process.clone()).or_insert((next, 0));
        let (process, rank) = (*process, *size);
        *size += 1;
        let zone = *self.zone_numbers.entry(candidate.tags.clone()).or_insert(self.zones.len());
        if zone == self.zones.len() {
            self.zones.push(Zone { tags: candidate.tags.clone(), by_load: BTreeSet::new() });
        }
        self.zones[zone].by_load.insert((0, rank, self.members.len() as u32));
        self.members.push(Member { candidate, process, rank, zone, load: 0, result: Roles::default() });
    }

    /// The id of the member that was added last.
    pub(super) fn last_member(&self) -> Option<&Arc<str>> {
        self.members.last().map(|member| &member.candidate.id)
    }

    /// Does the next piece of work, and returns its cost in units; `None` if the assignment is complete.
    pub(super) fn work(&mut self) -> Option<usize> {
        let pass = *PASSES.get(self.pass).filter(|_| !self.members.is_empty())?;
        let at = self.position;
        if at == if pass == Pass::Remember { self.members.len() } else { self.tasks } {
            (self.pass, self.position) = (self.pass + 1, 0);
            return Some(0);
        }
        self.position += 1;
        let scattered = || (at as u64 * self.stride as u64 % self.tasks as u64) as usize;
        Some(match pass {
            Pass::Remember => self.remember(at),
            Pass::KeepActive => self.keep_active(scattered(), 0..1),
            Pass::PromoteStandby => self.keep_active(scattered(), 1..self.previous.width),
            Pass::PlaceActive => self.place(at, 1),
            Pass::KeepStandbys => self.keep_standbys(scattered()),
            Pass::PlaceStandbys => self.place(at, self.replicas_of(at)),
            Pass::Collect => self.collect(at),
        })
    }

    /// Removes a member from a complete assignment, and returns its id and its tasks.
    pub(super) fn take_result(&mut self) -> Option<(Arc<str>, Roles)> {
        self.members.pop().map(|member| (member.candidate.id, member.result))
    }

    fn prepare(&mut self) {
        self.standbys = self.standbys.min(self.processes.len() - 1);
        self.replicas = Table::new(self.tasks, 1 + self.standbys);
        self.previous = Table::new(self.tasks, 3 + self.standbys);
        self.extras = self.tasks % self.members.len();
        let stateful: usize = self.topology.tasks.iter().filter(|range| range.is_stateful).map(|r| r.count).sum();
        self.load_max = (self.tasks + stateful * self.standbys).div_ceil(self.members.len());
    }

    /// Enters the previous tasks of a member into the table.
    fn remember(&mut self, member: usize) -> usize {
        if member == 0 {
            self.prepare();
        }
        let Candidate { previous, stored, .. } = &self.members[member].candidate;
        let mut cost = 1;
        for (tasks, column) in [(&previous.active, 0), (&previous.standby, 1), (&**stored, 1 + self.standbys)] {
            for (subtopology, tasks) in tasks.parts() {
                cost += 1 + tasks.len() / ENTRIES_PER_UNIT;
                let ranges = &self.topology.tasks;
                let Ok(at) = ranges.binary_search_by(|range| range.subtopology.cmp(subtopology)) else { continue };
                let partitions = tasks.iter().filter_map(|(partition, ())| usize::try_from(*partition).ok());
                for partition in partitions.filter(|partition| *partition < ranges[at].count) {
                    self.previous.add(self.firsts[at] + partition, column, member as u32);
                }
            }
        }
        cost
    }

    fn subtopology_of(&self, task: usize) -> usize {
        self.firsts.partition_point(|first| *first <= task) - 1
    }

    fn replicas_of(&self, task: usize) -> usize {
        if self.topology.tasks[self.subtopology_of(task)].is_stateful { 1 + self.standbys } else { 1 }
    }

    fn give(&mut self, task: usize, number: u32) {
        self.replicas.add(task, 0, number);
        let member = &mut self.members[number as usize];
        let by_load = &mut self.zones[member.zone].by_load;
        by_load.remove(&(member.load, member.rank, number));
        member.load += 1;
        by_load.insert((member.load, member.rank, number));
    }

    /// Makes a task active on a member in these columns of its previous row, if one has room.
    fn keep_active(&mut self, task: usize, columns: std::ops::Range<usize>) -> usize {
        let quota = self.tasks / self.members.len();
        let known = self.previous.row(task)[columns].iter().filter(|member| **member != NOBODY);
        if self.replicas.row(task)[0] == NOBODY
            && let Some((load, member)) = known.map(|member| (self.members[*member as usize].load, *member)).min()
            && (load < quota || (load == quota && self.extras > 0))
        {
            self.extras -= usize::from(load == quota);
            self.give(task, member);
        }
        1
    }

    /// True if the process of a member has a replica of the task.
    fn is_in_process(&self, task: usize, member: u32) -> bool {
        let process = |member: u32| self.members[member as usize].process;
        self.replicas.members(task).any(|replica| process(replica) == process(member))
    }

    /// Counts the values of tags that a zone has in common with the replicas of a task. A missing tag may have any value.
    fn overlap(&self, task: usize, zone: &Zone) -> usize {
        let replicas = self.replicas.members(task).map(|member| &self.members[member as usize].candidate.tags);
        let pairs = replicas.flat_map(|tags| tags.iter().zip(&zone.tags));
        pairs.filter(|(theirs, own)| own.is_none() || theirs == own).count()
    }

    /// Returns the best member for a further replica of a task, with its overlap, and adds the work to `cost`.
    fn best(&self, task: usize, cost: &mut usize) -> Option<(usize, u32)> {
        let mut visited = 0;
        let firsts = self.zones.iter().filter_map(|zone| {
            let mut members = zone.by_load.iter().inspect(|_| visited += 1);
            Some((self.overlap(task, zone), *members.find(|(.., member)| !self.is_in_process(task, *member))?))
        });
        let best = firsts.min().map(|(overlap, (.., member))| (overlap, member));
        *cost += self.zones.len() + visited / ENTRIES_PER_UNIT;
        best
    }

    fn keep_standbys(&mut self, task: usize) -> usize {
        let (wanted, mut cost) = (self.replicas_of(task), 1);
        for column in 0..self.previous.width {
            let number = self.previous.row(task)[column];
            let Some(member) = self.members.get(number as usize) else { continue };
            if self.replicas.members(task).count() == wanted
                || member.load >= self.load_max
                || self.is_in_process(task, number)
            {
                continue;
            }
            let overlap = self.overlap(task, &self.zones[member.zone]);
            if overlap == 0 || self.best(task, &mut cost).is_some_and(|(least, _)| overlap <= least) {
                self.give(task, number);
                cost += 1;
            }
        }
        cost
    }

    /// Adds replicas to a task until it has `wanted`.
    fn place(&mut self, task: usize, wanted: usize) -> usize {
        let mut cost = 1;
        for _ in self.replicas.members(task).count()..wanted {
            let (_, member) = self.best(task, &mut cost).expect("there are as many processes as replicas");
            self.give(task, member);
        }
        cost
    }

    fn collect(&mut self, task: usize) -> usize {
        let at = self.subtopology_of(task);
        let (subtopology, partition) = (&self.topology.tasks[at].subtopology, (task - self.firsts[at]) as i32);
        for (column, member) in self.replicas.members(task).enumerate() {
            let result = &mut self.members[member as usize].result;
            (if column == 0 { &mut result.active } else { &mut result.standby }).push(subtopology, partition, ());
        }
        self.replicas.width
    }
}
