//! The negotiation of versions, and what stands in for the fields that old versions lack.

use crate::fuzz;
use crate::next_offset_and_batches::check_witness;
use crate::source_response_parsing::{Leader, cluster_id_of};
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::batch::{self, BatchBuilder};
use coreline_formats::protocol::Api;
use coreline_formats::protocol::source_versions::{SourceVersions, usable_versions};
use kafka_protocol::messages::ApiVersionsResponse;
use kafka_protocol::messages::api_versions_response::ApiVersion;
use proptest::prelude::*;
use proptest::sample::Index;

#[test]
fn each_version_that_can_be_chosen_has_a_seed() {
    let seeds = fuzz::seeds();
    for key in Api::all().iter().map(|api| api.key as i16) {
        for version in usable_versions(key).into_iter().flatten() {
            assert!(seeds.iter().any(|seed| seed[..2] == [key as u8, version as u8]), "API {key}, version {version}");
        }
    }
}

proptest! {
    #[test]
    fn the_highest_common_version_is_chosen(offered in prop::collection::btree_map(0..95i16, (-1..14i16, -1..14i16), 0..90)) {
        let offer = |(key, (min, max)): (&i16, &(i16, i16))| {
            ApiVersion::default().with_api_key(*key).with_min_version(*min).with_max_version(*max)
        };
        let response = ApiVersionsResponse::default().with_api_keys(offered.iter().map(offer).collect());
        let versions = SourceVersions::of(&response).expect("it has no error");
        for (key, usable) in (0..95).filter_map(|key| Some((key, usable_versions(key)?))) {
            let common = offered.get(&key).map(|(min, max)| (*min.max(usable.start()), *max.min(usable.end())));
            let expected = common.and_then(|(lowest, highest)| (lowest <= highest).then_some(highest));
            prop_assert_eq!(versions.choose(key).ok(), expected, "API {}", key);
        }
    }

    /// A changed version makes it the response to another request.
    #[test]
    fn a_changed_response_of_any_version_is_harmless(changes in prop::collection::vec((any::<Index>(), any::<u8>()), 1..4)) {
        for mut input in fuzz::seeds() {
            for (at, byte) in &changes {
                *at.get_mut(&mut input[1..]) = *byte;
            }
            fuzz::source_response(&input);
        }
    }
}

#[test]
fn only_another_batch_at_the_same_offset_contradicts_a_witness() {
    let batch_of = |base: i64, records: i64, value: &[u8]| {
        let mut builder = BatchBuilder::default();
        (0..records).for_each(|_| _ = builder.push(1, None, Some(value)));
        builder.build(Offset(base), LeaderEpoch(0))
    };
    let witness = batch::parse_header(&batch_of(10, 2, b"a")).expect("a batch");
    let mut corrupt = batch_of(10, 2, b"b");
    *corrupt.last_mut().expect("it has records") ^= 1;
    let table = [
        (batch_of(10, 2, b"a"), true),
        (batch_of(10, 2, b"b"), false),
        (batch_of(11, 5, b"a"), false),
        (batch_of(12, 1, b"compacted"), true),
        (corrupt, true),
        (Vec::new(), true),
    ];
    for (row, (records, passes)) in table.iter().enumerate() {
        assert_eq!(check_witness(&witness, records).is_ok(), *passes, "row {row}");
    }
}

#[test]
fn without_epochs_any_other_leader_is_a_new_one() {
    let leader = |(broker, epoch)| Leader { broker, epoch };
    let table = [((2, 4), (1, 5), false), ((1, 6), (1, 5), true), ((2, -1), (1, -1), true), ((1, -1), (1, -1), false)];
    for (listed, known, expected) in table {
        assert_eq!(leader(listed).succeeds(leader(known)), expected, "{listed:?} after {known:?}");
    }
}

#[test]
fn a_source_without_an_id_keeps_its_name_and_is_taken_for_no_other_cluster() {
    let known = cluster_id_of("", "", "a:1");
    assert_ne!(cluster_id_of("", "", "b:1"), known);
    assert_eq!(cluster_id_of("", &known, "moved:1"), known);
    assert_ne!(cluster_id_of("", "real", "a:1"), "real");
    assert_eq!(cluster_id_of("real", &known, "a:1"), "real");
}
