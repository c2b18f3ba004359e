//! Properties of the task assignor.

use super::assignor::{Assignor, Candidate};
use super::tasks::{Roles, Tasks};
use super::topology::{Configured, TaskRange};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A member's number, and that of its process. A process is in the zone of its number modulo 3.
type Thread = (usize, usize);

/// Subtopologies with even numbers are stateful.
fn assign(
    counts: &[usize],
    standbys: usize,
    threads: &[Thread],
    before: &BTreeMap<usize, Roles>,
    tagged: bool,
) -> BTreeMap<usize, Roles> {
    assign_with_state(counts, standbys, threads, before, (tagged, false), |_| Tasks::default())
}

/// `stored` returns what all members of a process report.
fn assign_with_state(
    counts: &[usize],
    standbys: usize,
    threads: &[Thread],
    before: &BTreeMap<usize, Roles>,
    (tagged, is_starting): (bool, bool),
    stored: impl Fn(usize) -> Tasks<i64>,
) -> BTreeMap<usize, Roles> {
    let range = |(at, count): (usize, &usize)| TaskRange {
        subtopology: at.to_string().into(),
        count: *count,
        is_stateful: at % 2 == 0,
    };
    let topology = Configured { tasks: counts.iter().enumerate().map(range).collect(), ..Configured::default() };
    let mut assignor = Assignor::new(Arc::new(topology), standbys);
    for (member, process) in threads {
        assignor.add(Candidate {
            id: member.to_string().into(),
            process: process.to_string().into(),
            tags: tagged.then(|| Some((process % 3).to_string().into())).into_iter().collect(),
            previous: Arc::new(before.get(member).cloned().unwrap_or_default()),
            stored: Arc::new(stored(*process)),
            brought: is_starting.then(|| Arc::new(stored(*process))),
        });
    }
    while assignor.work().is_some() {}
    std::iter::from_fn(|| assignor.take_result()).map(|(id, roles)| (id.parse().expect("a number"), roles)).collect()
}

#[test]
fn a_new_member_takes_tasks_of_each_subtopology_and_moves_no_others() {
    let before = assign(&[12, 12], 0, &[(0, 0), (1, 1)], &BTreeMap::new(), false);
    let after = assign(&[12, 12], 0, &[(0, 0), (1, 1), (2, 2)], &before, false);
    assert!(before.iter().all(|(member, roles)| after[member].active.minus(&roles.active).is_empty()));
    assert!(after.values().all(|roles| roles.active.len() == 8 && roles.active.parts().count() == 2), "{after:?}");
}

#[test]
fn the_tasks_of_a_lost_member_go_to_their_standbys() {
    let threads: Vec<Thread> = (0..4).map(|member| (member, member)).collect();
    let before = assign(&[4], 1, &threads, &BTreeMap::new(), false);
    for lost in 0..4 {
        let others: Vec<Thread> = threads.iter().copied().filter(|(member, _)| *member != lost).collect();
        for (member, roles) in assign(&[4], 1, &others, &before, false) {
            assert_eq!(roles.active.minus(&before[&member].active).minus(&before[&member].standby), Tasks::default());
        }
    }
}

/// Returns the state directory of one of 4 processes: 16 of 64 tasks, and older state of all others if `with_old` is set.
fn directory(process: usize, with_old: bool) -> Tasks<i64> {
    let tasks = (0..64).map(|task| (task, if task as usize / 16 == process { 1000 } else { 10 }));
    Tasks::from_parts([("0".into(), tasks.filter(|(_, offset)| with_old || *offset == 1000).collect())])
}

fn assert_at_home(targets: &BTreeMap<usize, Roles>) {
    for (member, roles) in targets {
        let strays = roles.active.minus(&directory(member % 4, false));
        assert_eq!((roles.active.len(), strays), (2, Tasks::default()), "member {member}");
    }
}

#[test]
fn after_a_restart_tasks_return_to_the_process_with_their_newest_state() {
    let threads: Vec<Thread> = (0..32).map(|member| (member, member % 4)).collect();
    for (standbys, with_old) in [(0, false), (0, true), (1, false), (1, true)] {
        let stored = |process| directory(process, with_old);
        assert_at_home(&assign_with_state(&[64], standbys, &threads, &BTreeMap::new(), (false, false), stored));
    }
}

#[test]
fn a_process_that_comes_back_gets_the_tasks_whose_state_it_has() {
    let threads: Vec<Thread> = (0..32).map(|member| (member, member % 4)).collect();
    let stored = |process| directory(process, false);
    let mut targets = assign_with_state(&[64], 0, &threads, &BTreeMap::new(), (false, false), stored);
    for restarted in 0..4 {
        let others: Vec<Thread> = threads.iter().copied().filter(|(_, process)| *process != restarted).collect();
        let meanwhile = assign_with_state(&[64], 0, &others, &targets, (false, false), stored);
        targets = assign_with_state(&[64], 0, &threads, &meanwhile, (false, false), stored);
        assert_at_home(&targets);
    }
}

#[test]
fn after_a_staggered_start_all_tasks_are_at_home() {
    let threads: Vec<Thread> = (0..4).flat_map(|process| (0..8).map(move |at| (4 * at + process, process))).collect();
    for (standbys, with_old, together) in [(0, false, 8), (0, false, 1), (0, true, 8), (1, false, 8), (1, true, 1)] {
        let (stored, mut targets) = (|process| directory(process, with_old), BTreeMap::new());
        for joined in (together..=threads.len()).step_by(together) {
            targets = assign_with_state(&[64], standbys, &threads[..joined], &targets, (false, true), stored);
        }
        assert_at_home(&targets);
    }
}

proptest! {
    #[test]
    fn assignments_are_complete_even_and_sticky_with_replicas_apart(
        rounds in prop::collection::vec(
            (prop::collection::vec(1..9_usize, 1..4), 0..3_usize, prop::collection::btree_map(0..12_usize, 0..5_usize, 1..9)),
            1..4,
        ),
        tagged: bool,
        is_starting: bool,
        stored in prop::collection::vec(prop::collection::vec((0..9_i32, -3..4_i64), 0..9), 5),
    ) {
        let stored = |process: usize| Tasks::from_parts([("0".into(), stored[process].clone())]);
        let mut targets = BTreeMap::new();
        for (counts, standbys, threads) in rounds {
            let threads: Vec<Thread> = threads.into_iter().collect();
            targets = assign_with_state(&counts, standbys, &threads, &targets, (tagged, is_starting), stored);
            let distinct = |values: &mut dyn Iterator<Item = usize>| values.collect::<BTreeSet<_>>().len();
            let (processes, zones) = (distinct(&mut threads.iter().map(|t| t.1)), distinct(&mut threads.iter().map(|t| t.1 % 3)));
            for (at, partition) in counts.iter().enumerate().flat_map(|(at, count)| (0..*count as i32).map(move |p| (at, p))) {
                let has = |tasks: &Tasks| tasks.get(&at.to_string(), partition).is_some();
                prop_assert_eq!(targets.values().filter(|roles| has(&roles.active)).count(), 1);
                let holders = || threads.iter().filter(|(m, _)| has(&targets[m].active) != has(&targets[m].standby));
                let replicas = if at % 2 == 0 { processes.min(1 + standbys) } else { 1 };
                prop_assert_eq!((holders().count(), distinct(&mut holders().map(|t| t.1))), (replicas, replicas));
                prop_assert!(!tagged || distinct(&mut holders().map(|t| t.1 % 3)) == replicas.min(zones));
            }
            let sizes = || targets.values().map(|roles| roles.active.len());
            prop_assert!(sizes().max() <= sizes().min().map(|min| min + 1));
            prop_assert_eq!(sizes().sum::<usize>(), counts.iter().sum::<usize>());
            let again = assign_with_state(&counts, standbys, &threads, &targets, (tagged, false), stored);
            prop_assert!(again.iter().all(|(member, roles)| roles.active == targets[member].active));
        }
    }
}
