//! Groups with records that cannot be decoded.

use super::harness::*;
use crate::groups::config::GroupsConfig;
use crate::groups::records::{Key, offset_commit_key};
use crate::groups::share::records::ShareKey;
use crate::groups::*;
use crate::unreadable::Discard;
use bytes::Bytes;

/// Loads the world's log, with unreadable records of these keys after its first `at` records.
fn load(world: &mut World, at: usize, keys: &[Bytes]) {
    world.coordinator = Coordinator::new(GroupsConfig::default(), 2);
    let bad: Vec<Record> =
        keys.iter().map(|key| Record { key: key.clone(), value: Some(Bytes::from_static(b"\0")) }).collect();
    for record in world.log[..at].iter().chain(&bad).chain(&world.log[at..]) {
        let _ = world.coordinator.replay(&record.key, record.value.as_deref(), 0);
    }
    world.coordinator.loaded(world.now, &SomeTopics, &mut Effects::default());
}

fn failed(world: &World) -> Vec<Option<&str>> {
    world.coordinator.unreadable().by_owner().into_keys().map(Option::as_deref).collect()
}

fn discard(world: &mut World, owner: Option<&str>, validate_only: bool) -> Vec<String> {
    match world.other(0, Request::Discard(Discard { owner: owner.map(Into::into), validate_only })) {
        Response::Discard(described) => described,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_group_is_left_alone_until_its_unreadable_record_is_discarded() {
    let mut world = World::new();
    assert_eq!(world.commit(8, commit("", -1, &[("t", 0, 70), ("t", 1, 80)])), [0, 0]);
    // The second key is too short to name a group, and the third is of an unknown type.
    let keys = [offset_commit_key(GROUP, "t", 0), Bytes::from_static(b"\0\x01\0"), Bytes::from_static(b"\0\x63")];
    let at = world.log.len();
    load(&mut world, at, &keys);
    assert_eq!(failed(&world), [None, Some(GROUP)]);
    world.pass(GroupsConfig::default().offsets_retention_ms + 3_600_000);
    let described = discard(&mut world, Some(GROUP), true);
    assert!(described.len() == 1 && described[0].starts_with("the offset in t-0: "), "{described:?}");
    assert_eq!(world.log.len(), at, "neither the retention nor the dry run has written anything");
    assert_eq!(discard(&mut world, Some(GROUP), false), described);
    assert_eq!((failed(&world), discard(&mut World::new(), None, false)), (vec![None], Vec::new()));
    assert_eq!(world.offsets(), [("t".to_owned(), 1, 80)]);
    assert_eq!(discard(&mut world, None, false).len(), 1);
    load(&mut world, at, &keys);
    assert!(failed(&world).is_empty());
    assert_eq!(world.offsets(), [("t".to_owned(), 1, 80)]);
}

#[test]
fn a_share_group_survives_the_loss_of_its_own_record() {
    let mut world = World::new();
    let find = |create| Request::FindShareGroup { group: GROUP.into(), create };
    world.other(0, find(true));
    let at = world.log.len();
    load(&mut world, at, &[Key::Share { group: GROUP.into(), key: ShareKey::Metadata }.encode()]);
    assert_eq!(discard(&mut world, Some(GROUP), false).len(), 1);
    assert!(matches!(world.other(0, find(false)), Response::FindShareGroup(Ok(_))));
}

#[test]
fn an_unreadable_batch_is_reported_until_it_is_discarded() {
    let (mut world, offset) = (World::new(), coreline_formats::ids::Offset(7));
    world.coordinator.note_unreadable_batch(offset, "why");
    assert_eq!(failed(&world), [None]);
    assert_eq!(discard(&mut world, None, false), ["the batch at offset 7: why"]);
    let mut later = Coordinator::new(GroupsConfig::default(), 2);
    later.note_unreadable_batch(offset, "why");
    for record in &world.log {
        later.replay(&record.key, record.value.as_deref(), 0).expect("a tombstone");
    }
    assert_eq!(later.unreadable().count(), 0);
}
