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
            stored: Arc::default(),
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

proptest! {
    #[test]
    fn assignments_are_complete_even_and_sticky_with_replicas_apart(
        rounds in prop::collection::vec(
            (prop::collection::vec(1..9_usize, 1..4), 0..3_usize, prop::collection::btree_map(0..12_usize, 0..5_usize, 1..9)),
            1..4,
        ),
        tagged: bool,
    ) {
        let mut targets = BTreeMap::new();
        for (counts, standbys, threads) in rounds {
            let threads: Vec<Thread> = threads.into_iter().collect();
            targets = assign(&counts, standbys, &threads, &targets, tagged);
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
            let again = assign(&counts, standbys, &threads, &targets, tagged);
            prop_assert!(again.iter().all(|(member, roles)| roles.active == targets[member].active));
        }
    }
}
