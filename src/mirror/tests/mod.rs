mod applications;
mod metadata;
mod records;
mod rights;
mod schemas;
mod states;
mod versions;

use super::fetch_session::{FetchSession, Key, Position};
use super::reversal::{Next, next_step};
use super::{fuzz, promotion_conditions, source_security_settings};
use coreline_cluster::controller::mirrors::{Rewind, SetAside, SourceAccess};
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::mirror::{PartitionRow, PartitionStatus, TopicRow};
use coreline_formats::protocol::source_versions::check_response;
use coreline_security::Secret;
use proptest::prelude::*;
use std::collections::BTreeMap;

#[test]
fn the_schemas_of_responses_cover_exactly_what_the_codec_writes() {
    for seed in fuzz::seeds() {
        let (key, version, response) = (i16::from(seed[0]), i16::from(seed[1]), &seed[2..]);
        assert!(fuzz::uses(&seed), "API {key}, version {version}");
        let is_refused = check_response(key, version, &response[..response.len() - 1]).is_err();
        assert!(is_refused, "API {key}, version {version}");
    }
}

/// The codec would reserve memory for each of these counts.
#[test]
fn a_false_count_anywhere_in_a_response_is_harmless() {
    for seed in fuzz::seeds() {
        for (at, count) in
            (6..seed.len()).flat_map(|at| [(at, &[0x7f, 0xff, 0xff, 0xff][..]), (at, &[0xff, 0xff, 0xff, 0xff, 7])])
        {
            let mut input = seed.clone();
            input.splice(at..(at + count.len()).min(seed.len()), count.iter().copied());
            fuzz::source_response(&input);
        }
    }
}

proptest! {
    /// The model is the source's cache, which applies each request to what it has.
    #[test]
    fn a_fetch_session_keeps_the_source_up_to_date(
        rounds in prop::collection::vec((prop::collection::btree_map((0..3u8, 0..3i32), 0..3i64, 0..9), 0..5u8), 1..20),
    ) {
        let (mut session, mut cached, mut epoch) = (FetchSession::default(), BTreeMap::<Key, i64>::new(), 0);
        for (wanted, event) in rounds {
            let wanted: BTreeMap<Key, i64> = wanted.into_iter().map(|((t, p), at)| ((t.to_string().into(), p), at)).collect();
            let positions = wanted.iter().map(|(key, offset)| (key.clone(), Position { offset: *offset, leader_epoch: 1 }));
            let request = session.request(positions.collect(), 1000);
            prop_assert_eq!((request.session_id, request.session_epoch), (if epoch == 0 { 0 } else { 7 }, epoch));
            if epoch == 0 {
                cached.clear();
            }
            for (topic, partition) in request.topics.iter().flat_map(|t| t.partitions.iter().map(move |p| (t, p))) {
                let before = cached.insert((topic.topic.as_str().into(), partition.partition), partition.fetch_offset);
                prop_assert_ne!(before, Some(partition.fetch_offset), "an unchanged partition is sent");
            }
            for topic in &request.forgotten_topics_data {
                cached.retain(|(name, index), _| **name != **topic.topic || !topic.partitions.contains(index));
            }
            prop_assert_eq!(&cached, &wanted);
            match event {
                0 => session.reset(),
                _ => session.responded(if event == 1 { 0 } else { 7 }, wanted.into_keys().next()),
            }
            epoch = if event < 2 { 0 } else { epoch + 1 };
        }
    }
}

#[test]
fn without_a_session_each_partition_comes_first_in_turn() {
    let wanted: BTreeMap<Key, Position> =
        (0..3).map(|index| (("t".into(), index), Position { offset: 0, leader_epoch: 0 })).collect();
    let mut session = FetchSession::default();
    let firsts = [(); 4].map(|()| {
        let first = session.request(wanted.clone(), 1).topics[0].partitions[0].partition;
        session.responded(0, Some(("t".into(), first)));
        first
    });
    assert_eq!(firsts, [0, 1, 2, 0]);
}

#[test]
fn a_promotion_waits_for_the_ends_the_comparison_and_open_transactions() {
    let topic = |state: PartitionStatus, end, last_stable| {
        let partition = PartitionRow { state, end, last_stable, source_end: 9, ..PartitionRow::default() };
        TopicRow { name: "t".to_owned(), partitions: vec![partition], ..TopicRow::default() }
    };
    assert_eq!(promotion_conditions::obstacle(&topic(PartitionStatus::Fetching, 9, 9), &[9]), None);
    let table: [(_, &[i64], _); 5] = [
        (topic(PartitionStatus::Fetching, 9, 9), &[9, 0], "2 partitions at the source"),
        (topic(PartitionStatus::Fetching, 9, 9), &[10], "at 10 at the source"),
        (topic(PartitionStatus::Fetching, 9, 9), &[8], "at 8 at the source"),
        (topic(PartitionStatus::Connecting, 9, 9), &[9], "t-0 is connecting"),
        (topic(PartitionStatus::Fetching, 9, 4), &[9], "open transaction at offset 4"),
    ];
    for (topic, ends, expected) in table {
        assert!(promotion_conditions::obstacle(&topic, ends).is_some_and(|why| why.contains(expected)), "{expected}");
    }
    let expected =
        "t-0: mirrored up to offset 6; at least 3 offsets are missing; open transactions from offset 4 on are aborted";
    assert_eq!(promotion_conditions::losses(&topic(PartitionStatus::Fetching, 6, 4)), [expected]);
}

#[test]
fn wrong_settings_of_a_source_are_named_without_their_values() {
    let read = |bootstrap: &str, security: &[(&str, &str)]| {
        let security = security.iter().map(|(key, value)| ((*key).to_owned(), Secret::new(*value))).collect();
        source_security_settings::read(&SourceAccess { bootstrap: bootstrap.to_owned(), security })
    };
    assert_eq!(read("a:1, [::1]:2", &[]).expect("valid").0.len(), 2);
    let sasl = |mechanism, last| [("security.protocol", "SASL_PLAINTEXT"), ("sasl.mechanism", mechanism), last];
    let table: [(_, &[_], _); 6] = [
        ("", &[], "HOST:PORT"),
        ("a:1,b", &[], "found 'b'"),
        ("a:1", &[("sasl.jaas.config", "hunter2")], "security.protocol"),
        ("a:1", &[("security.protocol", "hunter2")], "security.protocol"),
        ("a:1", &sasl("PLAIN", ("sasl.jaas.config", "hunter2")), "sasl.jaas.config"),
        (
            "a:1",
            &sasl("OAUTHBEARER", ("sasl.oauthbearer.token.endpoint.url", "file:/hunter2")),
            "does not read tokens from files",
        ),
    ];
    for (bootstrap, security, expected) in table {
        let why = read(bootstrap, security).expect_err(expected).into_message();
        assert!(why.contains(expected) && !why.contains("hunter2"), "{why}");
    }
}

#[test]
fn a_leader_truncates_only_what_it_has_set_aside_itself() {
    // The broker and the end of a copy, the log end of broker 1, and whether the topic is compacted. The common end is 100.
    let table = [
        (None, 100, false, Next::Finish),
        (None, 100, true, Next::Finish),
        (None, 130, false, Next::SetAside(100)),
        (Some((2, 130)), 130, false, Next::SetAside(100)),
        (Some((1, 120)), 130, false, Next::SetAside(100)),
        (Some((1, 130)), 130, false, Next::Truncate(100)),
        (Some((1, 130)), 100, false, Next::Finish),
        (None, 130, true, Next::SetAside(0)),
        (Some((1, 130)), 60, true, Next::Truncate(0)),
    ];
    for (copy, log_end, is_compacted, expected) in table {
        let copies =
            copy.map(|(broker, end)| SetAside { broker: BrokerId(broker), directory: String::new(), start: 0, end });
        let rewind = Rewind { common_end: 100, copies: Vec::from_iter(copies), is_done: false };
        assert_eq!(
            next_step(&rewind, BrokerId(1), log_end, is_compacted),
            expected,
            "{copy:?} {log_end} {is_compacted}"
        );
    }
}
