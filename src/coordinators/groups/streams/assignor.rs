//! The sticky task assignor. It works in steps of bounded cost, so that a large group does not hold its core.
//!
//! - The numbers of active tasks of two members differ by at most 1. Within that, a task stays where it was active, or else
//!   goes to its standby, or to the process with its newest state, or else to the member with the fewest tasks.
//! - State is on the disk of a process, so all its members count as having it. A member with too many tasks first gives up those
//!   whose state is in a process that has too few, such as one that has restarted.
//! - While an application starts, its first processes run the tasks of those that are still to come. So before all else, a task
//!   goes to its *home*: the process that had its newest state when it joined.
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

/// The offset that Kafka Streams reports for a task that is running, and so has the newest state.
const RUNNING: i64 = -2;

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
    /// The tasks for which it has reported local state, with the sums of their changelog offsets.
    pub(super) stored: Arc<Tasks<i64>>,
    /// What it reported when it joined, while the application starts.
    pub(super) brought: Option<Arc<Tasks<i64>>>,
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

/// The members that share a state directory.
#[derive(Clone, Debug, Default)]
struct Process {
    /// Load and number of each member.
    by_load: BTreeSet<(usize, u32)>,
    /// The number of active tasks that its members had before.
    was_active: usize,
}

/// A process that has the state of a task.
#[derive(Clone, Copy, Debug)]
struct Holder {
    process: u32,
    /// Larger for newer state.
    offset: i64,
}

/// For each task, the processes with its newest state, the newest first.
#[derive(Clone, Debug, Default)]
struct Holders {
    width: usize,
    places: Vec<Holder>,
}

impl Holders {
    fn new(tasks: usize, width: usize) -> Self {
        Self { width, places: vec![Holder { process: NOBODY, offset: i64::MIN }; tasks * width] }
    }

    fn processes(&self, task: usize) -> impl Iterator<Item = usize> {
        let row = self.places[task * self.width..][..self.width].iter();
        row.filter(|holder| holder.process != NOBODY).map(|holder| holder.process as usize)
    }

    /// Enters a process, or raises its offset. If the row is full, the oldest state is forgotten.
    fn add(&mut self, task: usize, holder: Holder) {
        let row = &mut self.places[task * self.width..][..self.width];
        let at = row.iter().position(|known| known.process == holder.process).unwrap_or(self.width - 1);
        if holder.offset > row[at].offset {
            row[at] = holder;
            row[..=at].sort_by_key(|known| std::cmp::Reverse(known.offset));
        }
    }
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
    KeepAtHome,
    ReturnHome,
    KeepUnwanted,
    KeepActive,
    PromoteStandby,
    ReturnToNewestState,
    ReturnToAnyState,
    PlaceActive,
    KeepStandbys,
    PlaceStandbys,
    Collect,
}

const PASSES: [Pass; 12] = [
    Pass::Remember,
    Pass::KeepAtHome,
    Pass::ReturnHome,
    Pass::KeepUnwanted,
    Pass::KeepActive,
    Pass::PromoteStandby,
    Pass::ReturnToNewestState,
    Pass::ReturnToAnyState,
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
    processes: Vec<Process>,
    process_numbers: BTreeMap<Arc<str>, usize>,
    zones: Vec<Zone>,
    zone_numbers: BTreeMap<Vec<Option<Arc<str>>>, usize>,
    /// For each task a row with its previous active owner, then its previous standby replicas.
    previous: Table,
    holders: Holders,
    /// The home of each task, if any member has brought state.
    homes: Option<Holders>,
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

/// Calls `each` with the number and the value of those tasks that the topology has. Returns the cost.
fn visit<T: Copy>(topology: &Configured, firsts: &[usize], tasks: &Tasks<T>, mut each: impl FnMut(usize, T)) -> usize {
    let mut cost = 0;
    for (subtopology, tasks) in tasks.parts() {
        cost += 1 + tasks.len() / ENTRIES_PER_UNIT;
        let Ok(at) = topology.tasks.binary_search_by(|range| range.subtopology.cmp(subtopology)) else { continue };
        for (partition, value) in tasks {
            if let Some(partition) = usize::try_from(*partition).ok().filter(|index| *index < topology.tasks[at].count)
            {
                each(firsts[at] + partition, *value);
            }
        }
    }
    cost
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
            processes: Vec::new(),
            process_numbers: BTreeMap::new(),
            zones: Vec::new(),
            zone_numbers: BTreeMap::new(),
            previous: Table::default(),
            holders: Holders::default(),
            homes: None,
            replicas: Table::default(),
            extras: 0,
            load_max: 0,
            stride: (tasks * 618 / 1000..).find(is_coprime).unwrap_or(1),
            pass: 0,
            position: 0,
        }
    }

    pub(super) fn add(&mut self, candidate: Candidate) {
        let process = *self.process_numbers.entry(candidate.process.clone()).or_insert(self.processes.len());
        if process == self.processes.len() {
            self.processes.push(Process::default());
        }
        let rank = self.processes[process].by_load.len();
        self.processes[process].by_load.insert((0, self.members.len() as u32));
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
        let end = match pass {
            Pass::Remember => self.members.len(),
            Pass::KeepAtHome | Pass::ReturnHome if self.homes.is_none() => 0,
            _ => self.tasks,
        };
        if at == end {
            (self.pass, self.position) = (self.pass + 1, 0);
            return Some(0);
        }
        self.position += 1;
        let scattered = || (at as u64 * self.stride as u64 % self.tasks as u64) as usize;
        Some(match pass {
            Pass::Remember => self.remember(at) + self.remember_home(at),
            Pass::KeepAtHome if self.home(scattered()).is_none_or(|home| Some(home) != self.owner(scattered())) => 1,
            Pass::ReturnHome => self.return_home(scattered()),
            Pass::KeepUnwanted if self.is_wanted_elsewhere(scattered()) => 1,
            Pass::KeepAtHome | Pass::KeepUnwanted | Pass::KeepActive => self.keep_active(scattered(), 0..1),
            Pass::PromoteStandby => self.keep_active(scattered(), 1..self.previous.width),
            Pass::ReturnToNewestState => self.return_to_state(scattered(), 1),
            Pass::ReturnToAnyState => self.return_to_state(scattered(), self.holders.width),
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
        self.previous = Table::new(self.tasks, 2 + self.standbys);
        self.holders = Holders::new(self.tasks, 3 + self.standbys);
        self.extras = self.tasks % self.members.len();
        let stateful: usize = self.topology.tasks.iter().filter(|range| range.is_stateful).map(|r| r.count).sum();
        self.load_max = (self.tasks + stateful * self.standbys).div_ceil(self.members.len());
    }

    /// Enters the previous tasks of a member into the table.
    fn remember(&mut self, member: usize) -> usize {
        if member == 0 {
            self.prepare();
        }
        let Member { candidate: Candidate { previous, stored, .. }, process, .. } = &self.members[member];
        let holder = |offset| Holder { process: *process as u32, offset };
        let (topology, firsts, mut cost) = (&*self.topology, &self.firsts[..], 1);
        for (tasks, column) in [(&previous.active, 0), (&previous.standby, 1)] {
            cost += visit(topology, firsts, tasks, |task, ()| {
                self.previous.add(task, column, member as u32);
                self.holders.add(task, holder(i64::MAX - column as i64));
                self.processes[*process].was_active += usize::from(column == 0);
            });
        }
        cost + visit(topology, firsts, stored, |task, offset| {
            self.holders.add(task, holder(if offset == RUNNING { i64::MAX } else { offset.max(0) }));
        })
    }

    /// Enters the state that a member has brought. Of processes with equally new state, the one that runs the task is its home.
    fn remember_home(&mut self, member: usize) -> usize {
        let Member { candidate: Candidate { previous, brought, .. }, process, .. } = &self.members[member];
        let Some(brought) = brought.as_deref().filter(|brought| !brought.is_empty()) else { return 0 };
        let homes = self.homes.get_or_insert_with(|| Holders::new(self.tasks, 1));
        let mut cost = 0;
        for (tasks, bonus) in [(brought, 0), (&brought.and(&previous.active), 1)] {
            cost += visit(&self.topology, &self.firsts, tasks, |task, offset| {
                // The process may have got a running task only during this start.
                if offset != RUNNING {
                    homes.add(task, Holder { process: *process as u32, offset: offset.saturating_mul(2) | bonus });
                }
            });
        }
        cost
    }

    fn home(&self, task: usize) -> Option<usize> {
        self.homes.as_ref()?.processes(task).next()
    }

    /// Returns the process in which a task was active.
    fn owner(&self, task: usize) -> Option<usize> {
        self.members.get(self.previous.row(task)[0] as usize).map(|member| member.process)
    }

    /// Offers a task to the member with the fewest tasks in its home.
    fn return_home(&mut self, task: usize) -> usize {
        if let Some(&(_, member)) = self.home(task).and_then(|home| self.processes[home].by_load.first()) {
            self.offer(task, member);
        }
        1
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
        let of_process = &mut self.processes[member.process].by_load;
        of_process.remove(&(member.load, number));
        member.load += 1;
        by_load.insert((member.load, member.rank, number));
        of_process.insert((member.load, number));
    }

    /// True if a process that has had less than its part of the active tasks has the state of this one, and does not run it.
    fn is_wanted_elsewhere(&self, task: usize) -> bool {
        let owner = self.owner(task);
        let has_room =
            |process: &Process| process.was_active < process.by_load.len() * (self.tasks / self.members.len());
        self.holders.processes(task).any(|process| Some(process) != owner && has_room(&self.processes[process]))
    }

    /// Makes a task active on a member, if it is not active yet and the member has room.
    fn offer(&mut self, task: usize, member: u32) {
        let (load, quota) = (self.members[member as usize].load, self.tasks / self.members.len());
        if self.replicas.row(task)[0] == NOBODY && (load < quota || (load == quota && self.extras > 0)) {
            self.extras -= usize::from(load == quota);
            self.give(task, member);
        }
    }

    /// Offers a task to the members in these columns of its previous row.
    fn keep_active(&mut self, task: usize, columns: std::ops::Range<usize>) -> usize {
        let known = self.previous.row(task)[columns].iter().filter(|member| **member != NOBODY);
        if let Some((_, member)) = known.map(|member| (self.members[*member as usize].load, *member)).min() {
            self.offer(task, member);
        }
        1
    }

    /// Returns the member with the fewest tasks in the process that has the `nth` newest state of a task.
    fn at_state(&self, task: usize, nth: usize) -> Option<u32> {
        Some(self.processes[self.holders.processes(task).nth(nth)?].by_load.first()?.1)
    }

    /// Offers a task to this many of the processes that have its state.
    fn return_to_state(&mut self, task: usize, processes: usize) -> usize {
        for nth in 0..processes {
            let Some(member) = self.at_state(task, nth) else { break };
            self.offer(task, member);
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
        for column in 0..self.previous.width + self.holders.width {
            let number = match column.checked_sub(self.previous.width) {
                None => self.previous.row(task)[column],
                Some(nth) => self.at_state(task, nth).unwrap_or(NOBODY),
            };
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
