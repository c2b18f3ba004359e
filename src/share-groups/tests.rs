//! Tests of the state machine with real batches, and a comparison with a model that keeps one entry for each offset.

use super::batch_acquisition::{Batches, Delivery, Read};
use super::dead_letter_records::{self, Origin, Target};
use super::offset_reuse_detection::Lineage;
use super::record_delivery_state::{Allowance, SENT_WITHIN_MS, SharePartition};
use super::snapshot::{Cause, Snapshot, UNFINISHED_MAX, Unfinished};
use bytes::Bytes;
use coreline_config::BrokerConfig;
use coreline_config::share_keys::ShareSettings;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex, ProducerEpoch, ProducerId};
use coreline_formats::log::batch::{self, BatchBuilder, Compression, TRANSACTIONAL};
use coreline_formats::protocol::share::AcknowledgeType::{self, Accept, Reject, Release, Renew};
use coreline_formats::protocol::share::redrive::{Letter, Position, Verdict};
use coreline_formats::protocol::share::{Acknowledgement, Acquired};
use coreline_node::net::share_session::{PARTITIONS_MAX, SessionKey, ShareSession};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

const LOCK_MS: i64 = 30_000;
const CONTROL: i16 = 0x20;

static DEFAULTS: LazyLock<ShareSettings> =
    LazyLock::new(|| ShareSettings::resolve(&BrokerConfig::default(), &BTreeMap::new()));

fn partition(change: impl FnOnce(&mut ShareSettings)) -> SharePartition {
    let mut settings = DEFAULTS.clone();
    change(&mut settings);
    SharePartition::restore(&Snapshot::at(0), 0, Arc::new(settings))
}

/// Acquires up to `records` records of one batch, for a response that is not sent yet.
fn acquire(
    partition: &mut SharePartition,
    now_ms: i64,
    member: &str,
    batch: (i64, i64),
    records: i64,
) -> Vec<Acquired> {
    let (mut allowance, mut acquired) = (Allowance { records, is_exact: true, is_empty: true }, Vec::new());
    partition.acquire(now_ms, &member.into(), batch, &mut allowance, &mut acquired);
    acquired
}

/// Acquires and sends records. Returns the first offset, last offset and delivery count of each range.
fn take(
    partition: &mut SharePartition,
    now_ms: i64,
    member: &str,
    batch: (i64, i64),
    records: i64,
) -> Vec<(i64, i64, i16)> {
    let acquired = acquire(partition, now_ms, member, batch, records);
    partition.sent(now_ms, member, &acquired);
    acquired.iter().map(|range| (range.first, range.last, range.deliveries)).collect()
}

fn ack(
    partition: &mut SharePartition,
    now_ms: i64,
    member: &str,
    (first, last): (i64, i64),
    kind: AcknowledgeType,
) -> bool {
    let result = partition.acknowledge(now_ms, member, &[Acknowledgement { first, last, kind }]);
    result.map_err(|error| assert_eq!(error.code, ErrorCode::InvalidRecordState)).is_ok()
}

#[test]
fn locks_are_divided_among_slow_consumers_only() {
    // The time for 500 records, the backlog, and the share of one of 200 consumers.
    for (held_ms, backlog, share) in
        [(50, 1_000_000, 1000), (500, 1_000_000, 100), (20_000, 1_000_000, 10), (50, 600, 3)]
    {
        let p = &mut partition(|_| {});
        assert_eq!(p.fair_share(1_000_000, 199), 10, "nothing is known about the consumers yet");
        take(p, 0, "a", (0, 499), 500);
        assert!(ack(p, held_ms, "a", (0, 499), Accept));
        assert_eq!(p.fair_share(500 + backlog, 199), share, "{held_ms} ms, {backlog} records");
    }
}

#[test]
fn one_slow_record_stops_nobody() {
    let p = &mut partition(|_| {});
    assert_eq!(take(p, 0, "slow", (0, 0), 1), [(0, 0, 1)]);
    for first in (1..1_000_000).step_by(500) {
        assert_eq!(take(p, 0, "fast", (first, first + 499), 500), [(first, first + 499, 1)]);
        assert!(ack(p, 0, "fast", (first, first + 499), Accept));
    }
    assert_eq!((p.start(), p.ranges(), p.lag(1_000_001)), (0, 1, 1));
    assert!(p.snapshot().encode().len() < 20);
    assert!(ack(p, 0, "slow", (0, 0), Accept));
    assert_eq!(p.snapshot(), Snapshot::at(1_000_001));
}

#[test]
fn unfinished_records_are_limited() {
    let p = &mut partition(|settings| settings.record_locks = 100);
    assert_eq!(take(p, 0, "a", (0, 149), 500), [(0, 149, 1)], "the rest of the batch, too");
    assert_eq!((take(p, 0, "b", (150, 159), 500), p.acquirable(1000)), (vec![], 0));
    assert!(ack(p, 0, "a", (10, 69), Accept));
    assert_eq!(p.acquirable(1000), 10);
    let huge = take(p, 0, "b", (150, 1 << 30), i64::MAX);
    assert_eq!((huge[0].0, p.unfinished()), (150, UNFINISHED_MAX));
}

#[test]
fn acknowledgements_are_applied_together_or_not_at_all() {
    let p = &mut partition(|_| {});
    take(p, 0, "a", (0, 9), 5);
    take(p, 0, "b", (0, 9), 5);
    let all = [(0, 2), (4, 5)].map(|(first, last)| Acknowledgement { first, last, kind: Accept });
    assert!(p.acknowledge(0, "a", &all).is_err());
    assert_eq!(p.unfinished(), 10);
    assert!(!ack(p, 0, "b", (9, 10), Accept), "offset 10 was never delivered");
    assert!(ack(p, 0, "a", (0, 4), Accept));
    assert!(ack(p, 0, "b", (0, 6), Accept), "offsets before the start are ignored");
}

#[test]
fn renewal_extends_a_lock_unless_it_is_disabled() {
    let p = &mut partition(|_| {});
    take(p, 0, "a", (0, 1), 2);
    assert!(ack(p, 1000, "a", (1, 1), Renew));
    assert!(!p.expire(LOCK_MS - 1) && p.expire(LOCK_MS));
    assert_eq!((take(p, LOCK_MS, "b", (0, 1), 2), p.next_deadline()), (vec![(0, 0, 2)], Some(LOCK_MS + 1000)));
    assert!(!ack(p, LOCK_MS, "a", (0, 0), Accept), "too late");
    p.settings = Arc::new(ShareSettings { may_renew: false, ..DEFAULTS.clone() });
    assert!(!ack(p, LOCK_MS, "a", (1, 1), Renew));
}

#[test]
fn the_backoff_doubles_up_to_its_limit() {
    let p = &mut partition(|settings| (settings.backoff_first_ms, settings.backoff_max_ms) = (100, 350));
    let mut now_ms = 0;
    for (deliveries, delay_ms) in (1..).zip([100, 200, 350, 350]) {
        assert_eq!(take(p, now_ms, "a", (0, 0), 1), [(0, 0, deliveries)]);
        assert!(ack(p, now_ms, "a", (0, 0), Release));
        now_ms += delay_ms;
        assert!(!p.expire(now_ms - 1) && take(p, now_ms, "a", (0, 0), 1).is_empty());
        assert!(p.expire(now_ms));
    }
}

#[test]
fn a_record_that_crashes_consumers_takes_no_other_with_it() {
    let p = &mut partition(|settings| settings.dead_letter_topic = Some("dlq.t".into()));
    while p.acquirable(100) > 0 {
        for (first, last, _) in take(p, 0, "a", (0, 99), 100) {
            if (first..=last).contains(&37) {
                assert!(p.release("a"));
            } else {
                ack(p, 0, "a", (first, last), Accept);
            }
        }
    }
    let dead = Unfinished { first: 37, last: 37, deliveries: 5, dead: Some(Cause::DeliveryLimit) };
    assert_eq!(p.snapshot(), Snapshot { unfinished: vec![dead], ..Snapshot::at(100) });
    assert_eq!((p.outcomes.dropped, p.dropped.len()), (0, 0));
}

#[test]
fn a_delivery_counts_only_if_it_was_sent() {
    let p = &mut partition(|settings| settings.delivery_limit = 2);
    for _ in 0..3 {
        acquire(p, 0, "gone", (0, 1), 2);
        assert!(p.release("gone"));
        let held_back = acquire(p, 0, "throttled", (0, 1), 2);
        p.recall("throttled", &held_back);
        acquire(p, 0, "deaf", (0, 1), 2);
        assert!(!p.expire(LOCK_MS) && p.expire(LOCK_MS + SENT_WITHIN_MS));
    }
    let acquired = acquire(p, 0, "a", (0, 1), 2);
    assert_eq!(acquired, [Acquired { first: 0, last: 1, deliveries: 1 }]);
    p.sent(5000, "a", &acquired);
    p.recall("a", &acquired);
    assert_eq!(p.next_deadline(), Some(5000 + LOCK_MS), "the lock begins with the response");
}

#[test]
fn the_locks_of_a_muted_member_are_extended() {
    let p = &mut partition(|_| {});
    take(p, 0, "muted", (0, 1), 1);
    take(p, 0, "other", (0, 1), 1);
    p.postpone("muted", 70_000);
    assert!(p.expire(LOCK_MS + 69_999));
    assert!(ack(p, 0, "muted", (0, 0), Accept) && !ack(p, 0, "other", (1, 1), Accept));
}

#[test]
fn records_that_are_dropped_at_the_limit_are_counted_and_named() {
    let p = &mut partition(|settings| settings.delivery_limit = 2);
    take(p, 0, "a", (0, 9), 10);
    assert!(p.release("a"));
    take(p, 0, "a", (0, 9), 10);
    assert!(ack(p, 0, "a", (2, 3), Release) && ack(p, 0, "a", (0, 1), Reject) && ack(p, 0, "a", (4, 8), Accept));
    assert!(p.expire(LOCK_MS));
    assert_eq!((p.outcomes.dropped, &p.dropped[..], p.start()), (3, &[(2, 3), (9, 9)][..], 10));
}

fn built(base: i64, records: usize, builder: BatchBuilder) -> Vec<u8> {
    let mut builder = builder;
    for number in 0..records {
        builder.push_with_headers(5, Some(b"key"), Some(format!("v{number}").as_bytes()), &[(b"own", Some(b"header"))]);
    }
    builder.build(Offset(base), LeaderEpoch(0))
}

fn in_pieces(bytes: &[u8], size: usize) -> Batches {
    Batches::new(bytes.chunks(size).map(Bytes::copy_from_slice).collect())
}

#[test]
fn markers_aborted_records_and_gaps_are_not_delivered() {
    let of = |producer, attributes| {
        BatchBuilder::default().producer(ProducerId(producer), ProducerEpoch(0), 0).attributes(attributes)
    };
    let batches = [
        built(2, 2, of(7, TRANSACTIONAL)),
        built(4, 2, of(8, TRANSACTIONAL)),
        built(6, 1, of(7, TRANSACTIONAL | CONTROL)),
        built(7, 2, of(7, TRANSACTIONAL)),
        built(20, 3, BatchBuilder::default()),
    ];
    for size in [1, 50, 1000] {
        let (p, mut delivery) = (&mut partition(|_| {}), Delivery::default());
        let read = Read { from: 0, batches: in_pieces(&batches.concat(), size), aborted: vec![(ProducerId(7), 2)] };
        let allowance = &mut Allowance { records: 5, is_exact: true, is_empty: true };
        let added = delivery.add(p, (0, &"a".into()), read, allowance, 100).expect("valid");
        let acquired: Vec<_> = delivery.acquired.iter().map(|range| (range.first, range.last)).collect();
        assert_eq!((acquired, added.has_skipped), (vec![(4, 5), (7, 8), (20, 20)], true));
        assert_eq!(delivery.records.concat(), [&batches[1][..], &batches[3], &batches[4]].concat());
        assert_eq!((p.start(), p.lag(23)), (4, 7));
    }
}

#[test]
fn the_fair_share_and_batch_optimized_end_with_whole_batches() {
    let batches: Vec<u8> = (0..4).flat_map(|number| built(number * 10, 10, BatchBuilder::default())).collect();
    for (records, is_exact, fair_share, expected) in [(15, false, 100, 20), (15, true, 100, 15), (100, true, 11, 20)] {
        let (read, mut delivery) =
            (Read { from: 0, batches: in_pieces(&batches, 999), aborted: Vec::new() }, Delivery::default());
        let allowance = &mut Allowance { records, is_exact, is_empty: true };
        delivery.add(&mut partition(|_| {}), (0, &"a".into()), read, allowance, fair_share).expect("valid");
        assert_eq!((delivery.count(), delivery.bytes), (expected, batches.len() / 2));
    }
}

#[test]
fn the_memory_limit_divides_a_batch_and_holds_back_only_new_records() {
    let mut later = BatchBuilder::default();
    later.push(5, None, Some(b"v"));
    let batches = [built(0, 10, BatchBuilder::default()), later.build(Offset(10), LeaderEpoch(3))].concat();
    let (p, mut delivery) = (&mut partition(|_| {}), Delivery::default());
    p.unfinished_max = 4;
    let read = Read { from: 0, batches: in_pieces(&batches, 999), aborted: Vec::new() };
    let allowance = &mut Allowance { records: 500, is_exact: false, is_empty: true };
    delivery.add(p, (0, &"a".into()), read, allowance, 500).expect("valid");
    assert_eq!((delivery.count(), p.end(), p.lineage().newest()), (4, 4, Some(LeaderEpoch(0))));
    p.unfinished_max = 1;
    assert!(ack(p, 0, "a", (1, 1), Release) && ack(p, 0, "a", (2, 2), Accept));
    assert_eq!(take(p, 0, "b", (0, 9), 500), [(1, 1, 2)]);
}

#[test]
fn dead_letters_keep_headers_and_fit_their_topic() {
    let mut lineage = Lineage::default();
    lineage.note(LeaderEpoch(7), Offset(10));
    let origin = Origin { group: "g".into(), topic: "t".into(), partition: 3, ids: "c:i".into(), lineage };
    let original = built(10, 3, BatchBuilder::default().compression(Compression::Zstd));
    let dead =
        [(9, 9), (11, 14)].map(|(first, last)| Unfinished { first, last, deliveries: 2, dead: Some(Cause::Rejected) });
    let target = |bytes_max| Target { bytes_max, needs_keys: false };
    let letters = dead_letter_records::build(&origin, &dead, in_pieces(&original, 7), target(10_000), 99);
    assert_eq!(letters.offsets, [9, 11, 12], "those behind the read wait for the next batch");
    let (header, mut found) = (batch::parse_header(&letters.batch).expect("valid"), Vec::new());
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    for record in batch::records(&header, &letters.batch).map(|record| record.expect("valid")) {
        let headers = record.header_fields().expect("valid").into_iter();
        let headers: Vec<_> =
            headers.map(|(name, value)| format!("{}={}", text(name), text(value.expect("set")))).collect();
        found.push((record.value.map(text), headers.join(" ").replace("__dlq.errors.", "")));
    }
    let context = |offset, epoch| {
        let cause = "delivery.count=2 message=Offset rejected by client.";
        format!("topic=t partition=3 offset={offset} group=g {cause} coreline.identity=c:i:{epoch}")
    };
    assert_eq!(found[..2], [(None, context(9, -1)), (Some("v1".into()), format!("own=header {}", context(11, 7)))]);
    let small = dead_letter_records::build(&origin, &dead[1..], in_pieces(&original, 7), target(500), 99);
    assert!(small.offsets == [11] && small.batch.len() <= 500);
    let compacted = Target { needs_keys: true, ..target(10_000) };
    let keyed = dead_letter_records::build(&origin, &dead, in_pieces(&original, 7), compacted, 99).batch;
    let bare = dead_letter_records::build(&origin, &dead, in_pieces(&[], 7), compacted, 99).batch;
    let header = batch::parse_header(&bare).expect("valid");
    let values: Vec<_> = batch::records(&header, &bare).map(|letter| letter.expect("valid").value.map(text)).collect();
    assert!(!values.is_empty() && values.iter().all(|value| value.as_deref() == Some("")), "tombstones: {values:?}");
    let header = batch::parse_header(&keyed).expect("valid");
    let keys: Vec<_> = batch::records(&header, &keyed).map(|record| record.expect("valid").key.map(text)).collect();
    assert_eq!(keys, ["g:t:3:9", "key", "key"].map(|key| Some(key.to_owned())));
}

#[test]
fn a_redriven_record_begins_again_within_the_lock_limit() {
    let mut p = partition(|settings| (settings.dead_letter_topic, settings.record_locks) = (Some("dlq".into()), 2));
    let letter = |at, offset| {
        let position = Position { epoch: 0, offset: at };
        Letter { position, from: position, offset, epoch: -1 }
    };
    let redrive = |p: &mut SharePartition, at, offset| p.redrive(PartitionId::default(), &letter(at, offset));
    take(&mut p, 0, "a", (0, 4), 5);
    p.acknowledge(0, "a", &[Acknowledgement { first: 0, last: 4, kind: Reject }]).expect("they are held");
    assert_eq!(redrive(&mut p, 0, 1), Verdict::Later, "its letter is being written");
    p.archive(0, 4);
    let verdicts = [(0, 1), (1, 1), (2, 3), (3, 4), (4, 5)].map(|(at, offset)| redrive(&mut p, at, offset));
    assert_eq!(
        verdicts,
        [Verdict::Redriven, Verdict::Unfinished, Verdict::Redriven, Verdict::Full, Verdict::Unfinished]
    );
    let stored = Snapshot::decode(&p.snapshot().encode()).expect("it decodes");
    let mut p = SharePartition::restore(&stored, 5, Arc::clone(&p.settings));
    let is_redriven = [2, 3].map(|at| p.redriven.contains(PartitionId::default(), letter(at, 0).position));
    assert_eq!((is_redriven, p.start(), p.lag(5)), ([true, false], 1, 2));
    assert_eq!(take(&mut p, 0, "b", (0, 4), 5), [(1, 1, 1), (3, 3, 1)]);
}

#[test]
fn sessions_check_epochs_and_their_size() {
    let id = |index| PartitionId { index: PartitionIndex(index), ..PartitionId::default() };
    let mut session = ShareSession::new(SessionKey { group: "g".into(), member: "m".into(), id: 1 });
    let mut advance = |epoch, added: std::ops::Range<i32>, forgotten: &[PartitionId]| {
        session.advance(epoch, added.map(id), forgotten).map(|()| session.partitions.len()).map_err(|error| error.code)
    };
    assert_eq!(advance(0, 0..3, &[]), Ok(3));
    assert_eq!(advance(2, 0..0, &[]), Err(ErrorCode::InvalidShareSessionEpoch));
    assert_eq!(advance(1, 0..PARTITIONS_MAX as i32 + 1, &[]), Err(ErrorCode::InvalidRequest));
    assert_eq!(advance(1, 2..4, &[id(0), id(9)]), Ok(3));
}

/// The state of one offset in the model: its deliveries, and its holder with the end of the lock. Finished ones are absent.
type Model = BTreeMap<i64, (i16, Option<(&'static str, i64)>)>;

fn end_deliveries(model: &mut Model, select: impl Fn(i64, &str, i64) -> bool) {
    model.retain(|offset, (deliveries, holder)| {
        holder.take_if(|(member, until_ms)| select(*offset, member, *until_ms)).is_none()
            || *deliveries < DEFAULTS.delivery_limit
    });
}

proptest! {
    #[test]
    fn the_ranges_behave_like_single_offsets(steps in prop::collection::vec((0..13_u8, 0..3_usize, 0..60_i64, 0..8_i64), 1..200)) {
        const END: i64 = 60;
        let (p, mut now_ms) = (&mut partition(|_| {}), 0);
        let mut model: Model = (0..END).map(|offset| (offset, (0, None))).collect();
        for (action, member, at, length) in steps {
            let member = ["a", "b", "c"][member];
            // Mostly a record that the member holds.
            let holds = |model: &Model, offset| model.get(&offset).is_some_and(|(_, holder)| holder.is_some_and(|(m, _)| m == member));
            let first = (at..END).find(|offset| holds(&model, *offset)).unwrap_or(at);
            let last = first + length / 3;
            match action {
                0..=3 => {
                    let acquired = take(p, now_ms, member, (0, END - 1), length + 1);
                    prop_assert_eq!(acquired.is_empty(), model.values().all(|(_, holder)| holder.is_some()));
                    for (offset, count) in acquired.into_iter().flat_map(|(first, last, count)| (first..=last).map(move |at| (at, count))) {
                        let before = model.insert(offset, (count, Some((member, now_ms + LOCK_MS))));
                        prop_assert_eq!(before, Some((count - 1, None)));
                    }
                }
                4..=7 => {
                    let (kind, first) = ([Accept, Release, Reject, Renew][usize::from(action - 4)], first.max(p.start()));
                    let is_valid = (first..=last).all(|offset| holds(&model, offset));
                    prop_assert_eq!(first > last || ack(p, now_ms, member, (first, last), kind), is_valid);
                    for offset in (first..=last).filter(|_| is_valid) {
                        match kind {
                            Release => end_deliveries(&mut model, |at, _, _| at == offset),
                            Renew => model.get_mut(&offset).expect("held").1 = Some((member, now_ms + LOCK_MS)),
                            _ => drop(model.remove(&offset)),
                        }
                    }
                }
                8 => {
                    p.release(member);
                    end_deliveries(&mut model, |_, holder, _| holder == member);
                }
                9 => {
                    now_ms += at * 500;
                    p.expire(now_ms);
                    end_deliveries(&mut model, |_, _, until_ms| until_ms <= now_ms);
                }
                10 => {
                    p.skip(0, at / 6);
                    model.retain(|offset, (_, holder)| *offset > at / 6 || holder.is_some());
                }
                11 => {
                    // A response that is never sent changes nothing.
                    let unsent = acquire(p, now_ms, "gone", (0, END - 1), length + 1);
                    if at % 2 == 0 {
                        p.recall("gone", &unsent);
                    } else {
                        p.release("gone");
                    }
                }
                _ => {
                    let stored = Snapshot::decode(&p.snapshot().encode()).expect("decodes");
                    *p = SharePartition::restore(&stored, END, Arc::clone(&p.settings));
                    model.values_mut().for_each(|(deliveries, holder)| *deliveries -= i16::from(holder.take().is_some()));
                }
            }
            let expected = (model.keys().next().copied().unwrap_or(END), model.len() as i64);
            prop_assert_eq!((p.start(), p.lag(END)), expected);
            prop_assert_eq!((p.snapshot().start(), p.snapshot().lag(END)), expected);
        }
    }
}

#[test]
fn unfinished_records_before_the_log_start_are_counted_as_dropped_once() {
    let unfinished = vec![Unfinished { first: 2, last: 5, deliveries: 1, dead: None }];
    let snapshot = Snapshot { unfinished, ..Snapshot::at(10) };
    let mut partition = SharePartition::restore(&snapshot, 10, Arc::new(DEFAULTS.clone()));
    assert_eq!([0, 2, 4, 4, 10, 110, 110].map(|log_start| partition.drop_before(log_start)), [0, 0, 2, 0, 2, 100, 0]);
    assert_eq!((partition.outcomes.dropped, partition.start()), (104, 110));
}
