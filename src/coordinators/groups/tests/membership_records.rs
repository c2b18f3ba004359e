//! The records of share groups and Streams groups are Kafka's, and no damage to them causes a panic.

use super::membership_bed::Bed;
use crate::groups::records::Key;
use crate::groups::records_consumer::ConsumerGroupTargetAssignmentMemberValue;
use crate::groups::share::records::*;
use crate::groups::{Effects, Request};
use crate::unreadable::Discard;
use proptest::prelude::*;

/// Keys and values that Kafka has written.
fn table() -> Vec<[Vec<u8>; 2]> {
    let bytes = |hex: &str| {
        (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hex")).collect()
    };
    let rows = include_str!("../testdata/membership_records.txt").lines().skip(1);
    rows.map(|row| row.split_once(' ').map(|(key, value)| [bytes(key), bytes(value)]).expect("two columns")).collect()
}

#[test]
fn kafkas_records_are_written_back_byte_for_byte() {
    let mut compared = 0;
    for [key_bytes, value] in table() {
        let key = Key::decode(&key_bytes).expect("a valid key").expect("a known type");
        assert_eq!(key.encode(), key_bytes);
        let written = match &key {
            // Coreline does not store the time of an assignment, and initializes no topics in a step of their own.
            _ if key.name().ends_with("TargetAssignmentMetadata") && value.len() > 7 => continue,
            Key::Share { key: ShareKey::StatePartitionMetadata, .. } => {
                let decoded = ShareGroupStatePartitionMetadataValue::decode(&value).expect("a valid value");
                assert_eq!(ShareGroupStatePartitionMetadataValue::decode(&decoded.encode()), Ok(decoded));
                continue;
            }
            Key::Streams { key, .. } => key.reencode(&value),
            Key::Share { key: ShareKey::Metadata, .. } => ShareGroupMetadataValue::decode(&value).map(|v| v.encode()),
            Key::Share { key: ShareKey::MemberMetadata(_), .. } => {
                ShareGroupMemberMetadataValue::decode(&value).map(|v| v.encode())
            }
            Key::Share { key: ShareKey::TargetAssignmentMember(_), .. } => {
                ConsumerGroupTargetAssignmentMemberValue::decode(&value).map(|v| v.encode())
            }
            Key::Share { key: ShareKey::CurrentMemberAssignment(_), .. } => {
                ShareGroupCurrentMemberAssignmentValue::decode(&value).map(|v| v.encode())
            }
            _ => continue,
        };
        assert_eq!(written, Ok(value.into()), "{key:?}");
        compared += 1;
    }
    assert_eq!(compared, 17);
}

proptest! {
    #[test]
    fn damaged_records_do_not_panic(row: prop::sample::Index, at: prop::sample::Index, damage: [u8; 4], bytes in 1..5_usize) {
        let (mut table, mut bed) = (table(), Bed::new(|_| {}));
        let value = &mut row.get_mut(&mut table)[1];
        let at = at.index(value.len());
        value[at..].iter_mut().zip(&damage[..bytes]).for_each(|(byte, damaged)| *byte = *damaged);
        for [key, value] in &table {
            let _ = bed.coordinator.replay(key, Some(value), 0);
        }
        bed.coordinator.loaded(bed.now, &bed.topics, &mut Effects::default());
        prop_assert_eq!(bed.coordinator.groups.len() + bed.coordinator.failed.len(), 2);
        for id in Vec::from_iter(bed.coordinator.failed.keys().cloned()) {
            bed.ask(0, Request::Discard(Discard { owner: Some(id), validate_only: false }));
        }
        bed.ask(1, Request::StreamsGroupDescribe("mp-app".into()));
        bed.pass(60_000);
        prop_assert!(bed.coordinator.failed.is_empty() && bed.coordinator.groups.values().all(|slot| slot.group.is_empty()));
    }
}
