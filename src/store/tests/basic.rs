//! Tests of single behaviours, each in its own simulated world.

use super::harness::*;
use crate::*;
use bytes::BytesMut;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::batch;
use coreline_formats::log::log_config::{Durability, LogConfig, TimestampType};
use coreline_io::sim::{CrashKind, SimNode, SimOptions, SimWorld};
use futures_util::FutureExt;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

#[test]
fn append_ack_read() {
    let (world, node) = world(1);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, 2, 0).await;
        for n in 0..2 {
            store.log(id(n)).load_local_offsets().await.expect("loads");
        }
        let first = store.append(id(0), batch_of(&[1, 2, 3], 100), LOCAL);
        let second = store.append(id(0), batch_of(&[4], 100), LOCAL);
        let other = store.append(id(1), batch_of(&[5], 100), LOCAL);
        assert_eq!(second.await.expect("acked").base_offset, Offset(3), "in the order of calls");
        assert_eq!(first.await.expect("acked").base_offset, Offset(0));
        assert_eq!(other.await.expect("acked").base_offset, Offset(0));
        assert_eq!(store.stats().groups, 1, "one group commit for what came together");
        assert_eq!(read_all(&store, id(0), 0, 1000).await, [(0, 1), (1, 2), (2, 3), (3, 4)]);
        assert_eq!(read_all(&store, id(1), 0, 1000).await, [(0, 5)]);
        let error = store.log(id(0)).read_local(request(5, 100)).await.expect_err("past the end");
        assert_eq!(error.code, ErrorCode::OffsetOutOfRange);
        assert_eq!(error.offsets.map(|e| e.high_watermark), Some(Offset(4)));
    });
}

/// Fails if only a look at the metrics drops the counts.
#[test]
fn a_deleted_topic_leaves_no_counts() {
    let (world, node) = world(3);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 2, 0).await;
        for partition in [id(0), id(1)] {
            store.append(partition, batch_of(&[1], 100), LOCAL).await.expect("acked");
        }
        store.topics_deleted([id(0).topic]);
        let counted = store.intake(|_| true, &async || {}).await;
        assert_eq!(counted.iter().map(|(topic, _)| *topic).collect::<Vec<_>>(), [id(1).topic]);
    });
}

#[test]
fn what_was_acked_is_there_after_a_crash() {
    let (world, node) = world(2);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        for n in 0..50 {
            store.append(id(0), batch_of(&[n], 1000), LOCAL).await.expect("acked");
        }
    });
    node.crash();
    node.restart();
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        let expected: Vec<(i64, u64)> = (0..50).map(|n| (n as i64, n)).collect();
        assert_eq!(read_all(&store, id(0), 0, 5000).await, expected);
        store.shutdown().await.expect("a clean end");
    });
    node.crash();
    node.restart();
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        assert_eq!(store.append(id(0), batch_of(&[50], 10), LOCAL).await.expect("acked").base_offset, Offset(50));
        assert_eq!(read_all(&store, id(0), 40, 100).await.len(), 11);
    });
    assert!(fatals.borrow().is_empty());
}

async fn loaded(node: &SimNode, fatals: &Fatals) -> Store {
    let store = open(node, fatals, 1, 5).await;
    store.log(id(0)).load_local_offsets().await.expect("loads");
    store
}

#[test]
fn a_bad_batch_is_refused() {
    let (world, node) = world(4);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = loaded(&node, &fatals).await;
        let good = batch_of(&[1], 10);
        let mut damaged = good.clone();
        damaged[70] ^= 1;
        let table = [
            (damaged, ErrorCode::CorruptMessage),
            (BytesMut::from(&good[..20]), ErrorCode::CorruptMessage),
            (BytesMut::new(), ErrorCode::CorruptMessage),
            (BytesMut::from(&[&good[..], &good].concat()[..]), ErrorCode::InvalidRecord),
            (batch_of(&[3], 70_000), ErrorCode::MessageTooLarge),
            (with_producer(&[4], 10, Some((1, 0, -1))), ErrorCode::InvalidRecord),
        ];
        for (records, code) in table {
            let error = store.append(id(0), records, LOCAL).await.expect_err("refused");
            assert_eq!(error.code, code, "{error}");
        }
        assert_eq!(store.append(id(0), good, LOCAL).await.expect("it is good").base_offset, Offset(0));
        assert_eq!(read_all(&store, id(0), 0, 100).await, [(0, 1)]);
        let unknown = store.append(id(9), batch_of(&[1], 10), LOCAL).await.expect_err("unknown");
        assert_eq!(unknown.code, ErrorCode::UnknownTopicOrPartition);
    });
}

#[test]
fn an_unknown_producer_may_still_send_its_first_batch() {
    let (world, node) = world(5);
    world.block_on(async {
        let store = loaded(&node, &Fatals::default()).await;
        let send = async |producer, sequence| {
            let appended = store.append(id(0), with_producer(&[1], 10, Some((producer, 0, sequence))), LOCAL).await;
            appended.map(|appended| appended.base_offset.0).map_err(|error| error.code)
        };
        let again = Err(ErrorCode::NotLeaderOrFollower);
        for (producer, first) in [(8, 0), (9, 2)] {
            let answers = [send(producer, 1).await, send(producer, 0).await, send(producer, 1).await];
            assert_eq!(answers, [again, Ok(first), Ok(first + 1)], "another broker has refused batch 0");
        }
        let answers = [send(7, 30).await, send(7, 31).await, send(7, 30).await, send(7, 31).await];
        assert_eq!(answers, [again, again, Ok(4), Ok(5)], "the state of this producer has expired");
    });
}

#[test]
fn a_duplicate_of_a_batch_under_way_is_answered_when_that_is_durable() {
    let (world, node) = world(5);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = loaded(&node, &fatals).await;
        let first = store.append(id(0), with_producer(&[1, 2], 10, Some((9, 0, 0))), LOCAL);
        let mut again = std::pin::pin!(store.append(id(0), with_producer(&[1, 2], 10, Some((9, 0, 0))), LOCAL));
        assert!((&mut again).now_or_never().is_none(), "not before it is durable");
        assert_eq!(first.await.expect("acked").base_offset, Offset(0));
        assert_eq!(again.await.expect("acked").base_offset, Offset(0));
        for expected in [ErrorCode::NotLeaderOrFollower, ErrorCode::OutOfOrderSequenceNumber] {
            let gap = store.append(id(0), with_producer(&[4], 10, Some((9, 0, 3))), LOCAL).await.expect_err("a gap");
            assert_eq!(gap.code, expected);
        }
        store.append(id(0), with_producer(&[5], 10, Some((9, 1, 0))), LOCAL).await.expect("a new epoch");
        let old = store.append(id(0), with_producer(&[6], 10, Some((9, 0, 2))), LOCAL).await.expect_err("fenced");
        assert_eq!(old.code, ErrorCode::InvalidProducerEpoch);
        let producers = store.log(id(0)).producers().await.expect("loaded");
        assert_eq!(producers.iter().map(|p| (p.producer_epoch.0, p.last_sequence)).collect::<Vec<_>>(), [(1, 0)]);
        assert_eq!(read_all(&store, id(0), 0, 100).await.len(), 3);
    });
}

#[test]
fn watchers_are_told_once_a_group() {
    let (world, node) = world(6);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = loaded(&node, &fatals).await;
        let seen = Rc::new(RefCell::new(Vec::new()));
        let told = seen.clone();
        store.on_high_watermark(Rc::new(move |id, ends| told.borrow_mut().push((id, ends.high_watermark.0))));
        let answers: Vec<_> = (0..5).map(|n| store.append(id(0), batch_of(&[n], 10), LOCAL)).collect();
        for answer in answers {
            answer.await.expect("acked");
        }
        assert_eq!(*seen.borrow(), [(id(0), 5)]);
    });
}

#[test]
fn offsets_by_time_and_epoch() {
    let (world, node) = world(7);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = loaded(&node, &fatals).await;
        for n in 0..60 {
            store.append(id(0), batch_of(&[n * 10, n * 10 + 5], 3000), LOCAL).await.expect("acked");
        }
        store.assign(spec(0, 7, small_config()));
        store.append(id(0), batch_of(&[600], 10), LOCAL).await.expect("acked");
        let ask = async |query| store.log(id(0)).list_local_offset(query, None, Offset(0)).await.expect("loaded");
        // Record `number` has the timestamp NOW + `number`. Batch n holds the records 10n and 10n + 5.
        for (time, offset) in [(0, 0), (3, 1), (5, 1), (6, 2), (10, 2), (111, 23), (595, 119), (600, 120)] {
            let found = ask(OffsetQuery::Timestamp(NOW + time)).await.expect("a record");
            assert_eq!((found.offset, time), (Offset(offset), time));
            assert!(found.timestamp >= NOW + time);
        }
        assert_eq!(ask(OffsetQuery::Timestamp(NOW + 601)).await, None);
        for (query, start, expected) in
            [(OffsetQuery::Timestamp(0), 77, Some(77)), (OffsetQuery::MaxTimestamp, 121, None)]
        {
            let found = store.log(id(0)).list_local_offset(query, None, Offset(start)).await.expect("loaded");
            assert_eq!(found.map(|found| found.offset.0), expected);
        }
        let max = ask(OffsetQuery::MaxTimestamp).await.expect("a record");
        assert_eq!((max.offset, max.timestamp), (Offset(120), NOW + 600));
        assert_eq!(ask(OffsetQuery::Earliest).await.map(|f| (f.offset.0, f.leader_epoch.0)), Some((0, 5)));
        let latest = OffsetQuery::Latest(Isolation::ReadCommitted);
        assert_eq!(ask(latest).await.map(|f| (f.offset.0, f.leader_epoch.0)), Some((121, 7)));
        for (epoch, end) in [(4, 0), (5, 120), (6, 120), (7, 121), (8, -1)] {
            let found = store.log(id(0)).local_epoch_end(LeaderEpoch(epoch), None).await.expect("loaded");
            assert_eq!((epoch, found.end_offset.0), (epoch, end));
        }
        for (epoch, code) in [(6, ErrorCode::FencedLeaderEpoch), (8, ErrorCode::UnknownLeaderEpoch)] {
            let asked = ReadRequest { current_leader_epoch: Some(LeaderEpoch(epoch)), ..request(0, 10) };
            assert_eq!(store.log(id(0)).read_local(asked).await.expect_err("another epoch").code, code);
        }
        assert!(store.log(id(0)).delete_local_records(Offset(100)).await.is_ok());
        assert_eq!(ask(OffsetQuery::Timestamp(NOW)).await.map(|f| f.offset.0), Some(100));
        assert_eq!(ask(OffsetQuery::Earliest).await.map(|f| f.offset.0), Some(100));
        assert_eq!(
            store.log(id(0)).read_local(request(99, 10)).await.expect_err("deleted").code,
            ErrorCode::OffsetOutOfRange
        );
        assert_eq!(read_all(&store, id(0), 100, 10_000).await.len(), 21);
        // Without records, the log begins in the epoch of the next one.
        store.assign(spec(0, 9, small_config()));
        assert!(store.log(id(0)).delete_local_records(Offset(121)).await.is_ok());
        assert_eq!(ask(OffsetQuery::Earliest).await.map(|f| (f.offset.0, f.leader_epoch.0)), Some((121, 9)));
    });
}

/// Every start begins a new epoch. A consumer that knows one without records must not be told that its position was
/// truncated.
#[test]
fn epochs_without_records_end_where_the_next_records_begin() {
    let (world, node) = world(7);
    let fatals = Fatals::default();
    let ends = async |store: &Store, asked: std::ops::RangeInclusive<i32>| {
        let mut ends = Vec::new();
        for epoch in asked {
            let found = store.log(id(0)).local_epoch_end(LeaderEpoch(epoch), None).await.expect("loaded");
            ends.push((found.leader_epoch.0, found.end_offset.0));
        }
        ends
    };
    for (epoch, expected) in [(3, vec![(2, 0), (3, 2)]), (4, vec![(3, 2), (4, 2)]), (6, vec![(3, 2), (3, 2), (6, 2)])] {
        world.block_on(async {
            let store = open(&node, &fatals, 1, epoch).await;
            if epoch == 3 {
                store.append(id(0), batch_of(&[1, 2], 10), LOCAL).await.expect("acked");
            }
            let first = epoch + 1 - expected.len() as i32;
            assert_eq!(ends(&store, first..=epoch).await, expected, "at epoch {epoch}");
            assert_eq!(ends(&store, epoch + 1..=epoch + 1).await, [(-1, -1)], "an epoch of tomorrow");
            if epoch == 6 {
                store.append(id(0), batch_of(&[3], 10), LOCAL).await.expect("acked");
                assert_eq!(ends(&store, 4..=6).await, [(3, 2), (3, 2), (6, 3)]);
            }
        });
        node.crash();
        node.restart();
    }
}

#[test]
fn times_before_a_start_within_a_batch_are_not_found() {
    let (world, node) = world(8);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = loaded(&node, &fatals).await;
        store.append(id(0), batch_of(&[10, 500, 20], 10), LOCAL).await.expect("acked");
        store.append(id(0), batch_of(&[40], 10), LOCAL).await.expect("acked");
        store.log(id(0)).delete_local_records(Offset(2)).await.expect("moved");
        let ask = async |query| {
            let found = store.log(id(0)).list_local_offset(query, None, Offset(0)).await.expect("loaded");
            found.map(|f| (f.offset.0, f.timestamp - NOW))
        };
        assert_eq!(ask(OffsetQuery::Timestamp(NOW + 5)).await, Some((2, 20)));
        assert_eq!(ask(OffsetQuery::Timestamp(NOW + 30)).await, Some((3, 40)));
        assert_eq!(ask(OffsetQuery::Timestamp(NOW + 50)).await, None);
        assert_eq!(ask(OffsetQuery::MaxTimestamp).await, Some((3, 40)));
        store.log(id(0)).delete_local_records(Offset(4)).await.expect("moved");
        assert_eq!(ask(OffsetQuery::MaxTimestamp).await, None);
    });
}

#[test]
fn log_append_time_is_stamped_and_the_batch_stays_valid() {
    let (world, node) = world(8);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = loaded(&node, &fatals).await;
        let config = LogConfig { message_timestamp_type: TimestampType::LogAppendTime, ..small_config() };
        store.reconfigure(id(0), Arc::new(config));
        let origin = AppendOrigin { now_ms: NOW + 999, ..LOCAL };
        let appended = store.append(id(0), batch_of(&[1], 10), origin).await.expect("acked");
        assert_eq!(appended.log_append_time_ms, NOW + 999);
        assert_eq!(read_all(&store, id(0), 0, 100).await, [(0, 1)]);
        let found =
            store.log(id(0)).list_local_offset(OffsetQuery::Timestamp(NOW + 5), None, Offset(0)).await.expect("loaded");
        assert_eq!(found.map(|f| f.timestamp), Some(NOW + 999));
    });
}

#[test]
fn segments_roll_by_record_time() {
    let (world, node) = world(9);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = loaded(&node, &fatals).await;
        store.reconfigure(id(0), Arc::new(LogConfig { segment_ms: 100, ..small_config() }));
        for n in [0, 50, 150, 151, 300] {
            store.append(id(0), batch_of(&[n], 10), LOCAL).await.expect("acked");
        }
        store.shutdown().await.expect("closes");
    });
    let logs = node.files().into_iter().filter(|(p, _)| p.to_string_lossy().ends_with(".log"));
    let names: Vec<_> = logs.map(|(p, _)| p.file_name().map(|n| n.to_string_lossy().into_owned())).collect();
    assert_eq!(names.into_iter().flatten().collect::<Vec<_>>(), [0, 2, 4].map(|base| format!("{base:020}.log")));
}

#[test]
fn a_stop_without_time_leaves_the_rest_to_the_journal() {
    let (mut some, mut all) = (false, false);
    for (seed, ms) in (30..).zip([0, 1, 3, 10, 30, 100, 1000]) {
        let (world, node) = world(seed);
        let fatals = Fatals::default();
        world.block_on(async {
            let store = open(&node, &fatals, 40, 0).await;
            for n in 0..40 {
                for number in 0..3 {
                    store.append(id(n), batch_of(&[number], 1000), LOCAL).await.expect("acked");
                }
            }
            store.shutdown_within(Duration::from_millis(ms)).await.expect("stops");
        });
        let flushed = node.files().iter().filter(|(p, _)| p.to_string_lossy().ends_with(".snapshot")).count();
        let clean = node.file_contents("/data/journal/shard-0000/clean").is_some();
        (some, all) = (some || (1..40).contains(&flushed), all || clean);
        assert!(ms > 0 || flushed == 0, "no time, no flush: {flushed}");
        assert!(!clean || flushed == 40, "a clean end with {flushed} of 40 flushed, after {ms} ms");
        node.crash();
        node.restart();
        world.block_on(async {
            let store = open(&node, &fatals, 40, 0).await;
            for n in 0..40 {
                assert_eq!(
                    read_all(&store, id(n), 0, 10_000).await,
                    [(0, 0), (1, 1), (2, 2)],
                    "{ms} ms, partition {n}"
                );
            }
        });
        assert!(fatals.borrow().is_empty());
    }
    assert!(some && all, "the times must part some partitions from others, and be enough for all: {some} {all}");
}

#[test]
fn a_stop_takes_no_longer_than_it_may() {
    const PARTITIONS: u32 = 600;
    const TIME: Duration = Duration::from_millis(1200);
    let millis = |from, to| Duration::from_millis(from)..=Duration::from_millis(to);
    let slow = SimOptions { disk_sync: millis(10, 40), disk_meta: millis(1, 4), ..SimOptions::default() };
    let slack = slow.timer_slack;
    let world = SimWorld::new(31, slow);
    let (node, fatals) = (world.node("a"), Fatals::default());
    let took = world.block_on(async {
        let store = open(&node, &fatals, PARTITIONS, 0).await;
        let appends = (0..PARTITIONS).map(|n| store.append(id(n), batch_of(&[n.into()], 8), LOCAL));
        for appended in futures_util::future::join_all(appends).await {
            appended.expect("acked");
        }
        let began = node.runtime().now();
        store.shutdown_within(TIME).await.expect("stops");
        node.runtime().now().since(began)
    });
    assert!(took <= TIME + slack, "{took:?}");
    node.crash();
    node.restart();
    world.block_on(async {
        let store = open(&node, &fatals, PARTITIONS, 0).await;
        for n in 0..PARTITIONS {
            assert_eq!(read_all(&store, id(n), 0, 10_000).await, [(0, n.into())], "partition {n}");
        }
    });
    assert!(fatals.borrow().is_empty());
}

#[test]
fn what_loads_settle_at_the_same_time_is_durable() {
    const PARTITIONS: u32 = 8;
    let (world, node) = world(32);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, PARTITIONS, 0).await;
        for n in 0..PARTITIONS {
            store.append(id(n), batch_of(&[n.into()], 1000), LOCAL).await.expect("acked");
        }
        // Flush after all appends: a later group commit would record these flushes in the journal, and loads would not
        // write the segments again.
        for n in 0..PARTITIONS {
            flush(&store, id(n)).await;
        }
    });
    for crash in [CrashKind::Kill, CrashKind::PowerLoss] {
        node.crash_by(crash);
        remove_states(&node);
        node.restart();
        world.block_on(async {
            let store = open(&node, &fatals, PARTITIONS, 0).await;
            let reads = (0..PARTITIONS).map(|n| read_all(&store, id(n), 0, 10_000));
            for (n, read) in (0..).zip(futures_util::future::join_all(reads).await) {
                assert_eq!(read, [(0, n)], "partition {n}");
            }
        });
    }
    assert!(fatals.borrow().is_empty(), "{fatals:?}");
}

#[test]
fn a_clean_end_leaves_exact_files_and_a_short_start() {
    let (world, node) = world(10);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = loaded(&node, &fatals).await;
        for n in 0..30 {
            store.append(id(0), with_producer(&[n], 1000, Some((9, 0, n as i32))), LOCAL).await.expect("acked");
        }
        store.shutdown().await.expect("closes");
        let late = store.append(id(0), batch_of(&[1], 10), LOCAL).await.expect_err("closed");
        assert_eq!(late.code, ErrorCode::KafkaStorageError);
    });
    let log = node.file_contents("/data/topic0-0/00000000000000000000.log").expect("flushed");
    let mut end = 0;
    for item in batch::batches(&log) {
        end = item.expect("nothing but batches").1.end;
    }
    assert_eq!(end, log.len(), "no padding is left");
    assert!(node.file_contents("/data/topic0-0/00000000000000000030.snapshot").is_some());
    assert_eq!(node.file_contents("/data/topic0-0/leader-epoch-checkpoint").expect("written"), b"0\n1\n5 0\n");
    node.crash();
    node.restart();
    world.block_on(async {
        let store = open(&node, &fatals, 1, 5).await;
        let again = store.append(id(0), with_producer(&[26], 1000, Some((9, 0, 26))), LOCAL).await;
        assert_eq!(again.expect("one of the last five").base_offset, Offset(26));
        assert_eq!(store.stats().unflushed_bytes, 0, "nothing came from the journal");
    });
}

/// As in Kafka. Some clients give up when they are told a few times that a partition does not exist.
#[test]
fn clients_of_a_partition_that_has_moved_away_are_sent_to_other_brokers() {
    let (world, node) = world(11);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 1, 0).await;
        let read = async || store.log(id(0)).read_local(request(0, 100)).await.map(drop).map_err(|error| error.code);
        store.log(id(0)).moves_away();
        store.delete(id(0)).await.expect("deleted");
        assert_eq!(read().await, Err(ErrorCode::NotLeaderOrFollower));
        let refused = store.append(id(0), batch_of(&[1], 10), LOCAL).await.expect_err("other brokers have it");
        assert_eq!(refused.code, ErrorCode::NotLeaderOrFollower);
        node.runtime().sleep(Duration::from_secs(1800)).await;
        assert_eq!(read().await, Err(ErrorCode::UnknownTopicOrPartition), "nobody looks for it here any more");
        store.log(id(0)).moves_away();
        store.assign(spec(0, 1, small_config()));
        assert_eq!(read().await, Ok(()), "it has come back");
        store.log(id(0)).moves_away();
        store.delete(id(0)).await.expect("deleted");
        store.topics_deleted([id(0).topic]);
        assert_eq!(read().await, Err(ErrorCode::UnknownTopicOrPartition));
    });
}

#[test]
fn a_request_that_has_waited_through_a_failed_move_is_not_told_that_the_partition_is_unknown() {
    let (world, node) = world(11);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 0, 0).await;
        store.hold_arrival(spec(0, 0, small_config()));
        let mut waiting = std::pin::pin!(store.log(id(0)).load_local_offsets());
        assert!(waiting.as_mut().now_or_never().is_none());
        store.hold_arrival(store.cancel_arrival(id(0)).expect("it is held"));
        assert_eq!(waiting.await.map(drop).map_err(|error| error.code), Err(ErrorCode::NotLeaderOrFollower));
    });
}

#[test]
fn a_deleted_partition_stays_deleted() {
    let (world, node) = world(11);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, 2, 0).await;
        store.append(id(0), batch_of(&[1], 30_000), LOCAL).await.expect("acked");
        store.append(id(0), batch_of(&[2], 10), LOCAL).await.expect("acked");
        let under_way = store.append(id(0), batch_of(&[3], 10), LOCAL);
        store.delete(id(0)).await.expect("deleted");
        let _ = under_way.await;
        let error = store.append(id(0), batch_of(&[4], 10), LOCAL).await.expect_err("gone");
        assert_eq!(error.code, ErrorCode::UnknownTopicOrPartition);
        store.append(id(1), batch_of(&[5], 10), LOCAL).await.expect("the others go on");
    });
    node.crash();
    node.restart();
    world.block_on(async {
        let store = open(&node, &fatals, 2, 0).await;
        assert_eq!(store.log(id(0)).load_local_offsets().await.expect("a new one").log_end, Offset(0));
        assert_eq!(read_all(&store, id(1), 0, 100).await, [(0, 5)]);
    });
}

#[test]
fn truncation_cuts_whole_batches_and_survives_crashes() {
    for seed in 0..30 {
        let (world, node) = world(seed);
        let fatals = Fatals::default();
        let mut expected: Vec<(i64, u64)> = (0..90).map(|n| (n as i64, n)).collect();
        world.block_on(async {
            let store = loaded(&node, &fatals).await;
            for n in (0..90).step_by(3) {
                store
                    .append(id(0), with_producer(&[n, n + 1, n + 2], 2000, Some((9, 0, n as i32))), LOCAL)
                    .await
                    .expect("acked");
            }
            let to = world.rng().below(95) as i64;
            let ends = store.log(id(0)).truncate(Offset(to)).await.expect("cut");
            let end = (to / 3 * 3).min(90);
            let end = if to >= 90 { 90 } else { end };
            assert_eq!((ends.log_end.0, ends.high_watermark.0), (end, end), "cut at {to}");
            expected.truncate(end as usize);
            assert_eq!(read_all(&store, id(0), 0, 9000).await, expected);
            // Truncation also rolls back the producer state: its sequence numbers continue at the new end.
            let next = store.append(id(0), with_producer(&[1000], 10, Some((9, 0, end as i32))), LOCAL).await;
            assert_eq!(next.expect("in sequence").base_offset, Offset(end));
            expected.push((end, 1000));
        });
        node.crash();
        node.restart();
        world.block_on(async {
            let store = loaded(&node, &fatals).await;
            assert_eq!(read_all(&store, id(0), 0, 9000).await, expected, "seed {seed}");
        });
        assert!(fatals.borrow().is_empty());
    }
}

#[test]
fn written_durability_counts_what_is_at_risk() {
    let (world, node) = world(12);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = loaded(&node, &fatals).await;
        let written = LogConfig { durability: Durability::Written, flush_ms: 50, ..small_config() };
        store.reconfigure(id(0), Arc::new(written));
        store.append(id(0), batch_of(&[1], 100), LOCAL).await.expect("acked");
        assert!(store.stats().not_durable_bytes > 0);
        node.runtime().sleep(Duration::from_millis(60)).await;
        assert_eq!(store.stats().not_durable_bytes, 0, "flush.ms");
        store.append(id(0), batch_of(&[2], 30_000), LOCAL).await.expect("acked, straight to the segment");
        assert!(store.stats().not_durable_bytes > 30_000);
        store.append(id(0), batch_of(&[3], 10), LOCAL).await.expect("acked");
        node.runtime().sleep(Duration::from_millis(60)).await;
        assert_eq!(store.stats().not_durable_bytes, 0, "flush.ms of a segment");
        assert!(store.stats().direct_writes >= 2, "the journal must not get ahead of the segment");
        assert_eq!(read_all(&store, id(0), 0, 100).await.len(), 3);
    });
}

/// Each flush syncs what is unsynced. Without a sync of the journal, the next append must not add the partition again.
#[test]
fn a_partition_is_listed_once_however_often_it_is_flushed() {
    let (world, node) = world(15);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = loaded(&node, &fatals).await;
        let written = LogConfig { durability: Durability::Written, ..small_config() };
        store.reconfigure(id(0), Arc::new(written));
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        for number in 0..5 {
            store.append(id(0), batch_of(&[number], 100), LOCAL).await.expect("acked");
            store.loader.flush_partition(&partition).await.expect("flushed");
        }
        assert_eq!(store.commits.unsynced_partitions(), 1);
    });
}

/// A large batch goes directly to the segment. The journal may have nothing to sync then, or is synced for others.
#[test]
fn flush_ms_holds_for_large_batches() {
    for others_append in [false, true] {
        let (world, node) = world(14);
        let fatals = Fatals::default();
        world.block_on(async {
            let store = open(&node, &fatals, 2, 0).await;
            let written = LogConfig { durability: Durability::Written, flush_ms: 50, ..small_config() };
            store.reconfigure(id(0), Arc::new(written));
            store.append(id(0), batch_of(&[1], 30_000), LOCAL).await.expect("acked");
            assert!(store.stats().not_durable_bytes > 30_000);
            if others_append {
                store.append(id(1), batch_of(&[2], 10), LOCAL).await.expect("acked, and synced");
            }
            node.runtime().sleep(Duration::from_millis(100)).await;
            assert_eq!(store.stats().not_durable_bytes, 0, "others append: {others_append}");
        });
    }
}

/// The setting changes while a large batch waits for its sync.
#[test]
fn a_shorter_flush_ms_holds_for_large_batches_that_wait() {
    let (world, node) = world(16);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        let written = |flush_ms| Arc::new(LogConfig { durability: Durability::Written, flush_ms, ..small_config() });
        store.reconfigure(id(0), written(3_600_000));
        store.append(id(0), batch_of(&[1], 30_000), LOCAL).await.expect("acked");
        node.runtime().sleep(Duration::from_millis(100)).await;
        assert!(store.stats().not_durable_bytes > 30_000);
        store.reconfigure(id(0), written(50));
        // Without regard to the setting, it is synced after 30 s.
        node.runtime().sleep(Duration::from_secs(2)).await;
        assert_eq!(store.stats().not_durable_bytes, 0);
    });
}

#[test]
fn the_journal_is_a_ring_of_recycled_files() {
    let (world, node) = world(13);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, 3, 0).await;
        for n in 0..600 {
            store.append(id(n as u32 % 3), batch_of(&[n], 2000), LOCAL).await.expect("acked");
        }
        let stats = store.stats();
        assert!(stats.journal_bytes > 4 * 3 * (128 << 10), "it went round: {stats:?}");
        assert!(stats.open_files <= 3);
        assert!(stats.cache_bytes <= 32 << 10);
        for n in 0..3 {
            assert_eq!(read_all(&store, id(n), 0, 30_000).await.len(), 200);
        }
    });
    let files: Vec<_> = node.files().into_iter().filter(|(p, _)| p.to_string_lossy().ends_with(".journal")).collect();
    assert!(files.len() <= 3 && files.iter().all(|(_, len)| *len <= 128 << 10), "{files:?}");
    assert!(fatals.borrow().is_empty());
}

#[test]
fn an_idle_partition_is_small() {
    let sizes = [size_of::<partition::Partition>(), size_of::<partition::Log>(), size_of::<partition::Segment>()];
    let index = size_of::<crate::partition::index_builder::IndexBuilder>();
    assert!(sizes.iter().sum::<usize>() + index < 1200, "{sizes:?} {index}");
}

#[test]
fn a_request_that_outlives_the_log_of_a_partition_is_sent_to_its_leader() {
    let (world, node) = world(1);
    with_store(&world, &node, async |store| {
        // Not loaded, as while a follower begins its log again.
        let partition = store.common.partitions.get(id(0)).expect("assigned");
        let code = store.common.partitions.with_log(&partition, |_, _| ()).map_err(|error| error.code);
        assert_eq!(code, Err(ErrorCode::NotLeaderOrFollower));
    });
}
