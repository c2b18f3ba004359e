//! What the coordinator reports for metrics and for the log.

use super::harness::*;
use crate::groups::{CommittedOffsets, GroupSurvey, Rebalance};
use std::sync::Arc;

/// Visits all groups. Also returns the number of steps.
fn survey(world: &World) -> (GroupSurvey, usize) {
    let (mut found, mut last, mut steps) = (GroupSurvey::default(), None::<Arc<str>>, 0);
    loop {
        last = world.coordinator.survey(last.as_deref(), &mut found);
        steps += 1;
        if last.is_none() {
            return (found, steps);
        }
    }
}

#[test]
fn every_group_is_counted_once_in_short_steps() {
    let mut world = World::new();
    world.stable(vec![join(""), join("")]);
    world.add_groups(1000);
    let (found, steps) = survey(&world);
    assert!(steps >= 4, "{steps} steps");
    assert_eq!((found.groups, found.members, found.offsets), (1001, 2, 1000));
    assert_eq!(found.states.into_iter().collect::<Vec<_>>(), [("Empty", 1000), ("Stable", 1)]);
    let offsets = |n: usize| CommittedOffsets {
        group: Arc::from(format!("g{n:04}")),
        topic: Arc::from("t"),
        offsets: vec![(3, n as i64)],
    };
    assert_eq!(found.committed, (0..1000).map(offsets).collect::<Vec<_>>());
}

#[test]
fn a_new_generation_is_reported_with_the_client_that_asked_for_it() {
    let mut world = World::new();
    let (members, generation) = world.stable(vec![join("")]);
    let [first] = &world.rebalances[..] else { panic!("{:?}", world.rebalances) };
    assert_eq!((&*first.group, first.generation, first.members), (GROUP, generation, 1));
    let id = |rebalance: &Rebalance| rebalance.client.as_ref().map(|(id, _)| id.to_string());
    assert_eq!(id(first).as_deref(), Some("client"), "the initial delay ended by itself, and the client is new");
    // The only member joins again with one more protocol: this ends the next join phase at once.
    world.join(&join(&members[0]).protocols(&["range", "sticky"]));
    let last = world.rebalances.last().expect("another rebalance");
    assert_eq!((last.generation, id(last).as_deref()), (generation + 1, Some("client")));
}
