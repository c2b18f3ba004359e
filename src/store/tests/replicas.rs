//! Tests of logs that have other replicas: who may append, what consumers see, how a follower follows.

use super::harness::*;
use super::txn::marker;
use crate::partition::Phase;
use crate::*;
use bytes::Bytes;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use coreline_formats::log::batch;
use coreline_formats::log::log_config::LogConfig;
use coreline_io::TaskGroup;
use coreline_io::sim::{CrashKind, DiskOp, SimNode, SimWorld};
use futures_util::FutureExt;
use futures_util::future::{Either, select};
use std::cell::RefCell;
use std::path::PathBuf;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

pub(super) const ALL: AppendOrigin = AppendOrigin { acks: Acks::All, now_ms: NOW };

/// The end of a follower's log, and the leader epoch of its last record.
pub(super) type End = (Offset, LeaderEpoch);

/// Returns the spec of partition 0 with this part among its replicas.
pub(super) fn replica(role: Role, epoch: i32, config: LogConfig) -> PartitionSpec {
    PartitionSpec { role, ..spec(0, epoch, config) }
}

pub(super) async fn open_as(node: &SimNode, fatals: &Fatals, role: Role, epoch: i32) -> Store {
    let store = LogStore::open(node.runtime(), dying_options(0, fatals)).await.expect("the store opens");
    store.assign(replica(role, epoch, small_config()));
    store.assignments_complete();
    store
}

/// Does what two brokers do to replicate: the follower tells its end, and takes what the leader has after it. Returns
/// its new end, and whether anything has changed.
pub(super) async fn fetch(leader: &Store, follower: &Store, epoch: i32, end: End) -> Result<(End, bool), ErrorCode> {
    let epoch = LeaderEpoch(epoch);
    match leader.log(id(0)).find_divergence(epoch, end, false).await {
        Ok(None) => {
            if let Some(snapshot) =
                follower.log(id(0)).lacks_producers().then(|| leader.log(id(0)).producers_before(end.0)).flatten()
            {
                follower.log(id(0)).take_over_producers(epoch, end.0, snapshot).await.map_err(|error| error.code)?;
                return Ok((follower.log(id(0)).committed_end().await.map_err(|error| error.code)?, true));
            }
            leader.log(id(0)).set_high_watermark(epoch, end.0);
        }
        Ok(Some(diverged)) => {
            let end = follower.log(id(0)).truncate_to(epoch, diverged).await.map_err(|error| error.code)?;
            return Ok((end, true));
        }
        Err(ReadError { code: ErrorCode::OffsetOutOfRange, offsets: Some(ends), .. }) => {
            follower.log(id(0)).follow_log_start(epoch, ends.log_start).await.map_err(|error| error.code)?;
            return Ok((follower.log(id(0)).committed_end().await.map_err(|error| error.code)?, true));
        }
        Err(error) => return Err(error.code),
    }
    let (isolation, current_leader_epoch) = (Isolation::Replica, Some(epoch));
    let asked = ReadRequest { isolation, current_leader_epoch, ..request(end.0.0, 20_000) };
    let read = leader.log(id(0)).read_local(asked).await.map_err(|error| error.code)?;
    let records = Bytes::from(read.records.concat());
    let has_records = !records.is_empty();
    let end = match has_records {
        true => follower.append_fetched(id(0), epoch, records).await.map_err(|error| error.code)?,
        false => end,
    };
    follower.log(id(0)).set_high_watermark(epoch, read.high_watermark);
    if follower.log(id(0)).local_end_offsets().is_some_and(|ends| ends.log_start < read.log_start_offset) {
        follower.log(id(0)).follow_log_start(epoch, read.log_start_offset).await.map_err(|error| error.code)?;
    }
    Ok((end, has_records))
}

/// Replicates until the follower has everything, and both know it.
pub(super) async fn catch_up(leader: &Store, follower: &Store, epoch: i32) {
    let mut end = follower.log(id(0)).committed_end().await.expect("it loads");
    loop {
        let (next, has_changed) = fetch(leader, follower, epoch, end).await.expect("replicated");
        if !has_changed {
            return;
        }
        end = next;
    }
}

/// Returns the bytes of all committed batches from `from` on.
pub(super) async fn bytes_of(store: &Store, from: i64) -> Vec<u8> {
    let (mut bytes, mut next) = (Vec::new(), from);
    loop {
        let asked = ReadRequest { isolation: Isolation::Replica, ..request(next, 50_000) };
        let records = store.log(id(0)).read_local(asked).await.expect("readable").records.concat();
        let Some(last) = batch::batches(&records).map(|found| found.expect("whole batches").0).last() else {
            return bytes;
        };
        next = last.next_offset().0;
        bytes.extend_from_slice(&records);
    }
}

/// Returns log start, high watermark and committed end.
pub(super) fn ends(store: &Store) -> (i64, i64, i64) {
    let ends = store.log(id(0)).local_end_offsets().expect("loaded");
    (ends.log_start.0, ends.high_watermark.0, ends.committed.0)
}

pub(super) async fn append(store: &Store, numbers: impl IntoIterator<Item = u64>) {
    for number in numbers {
        let records = with_producer(&[number], 100, Some((7, 0, number as i32)));
        store.append(id(0), records, LOCAL).await.expect("committed here");
    }
}

pub(super) fn crash_all(nodes: &[&SimNode]) {
    for node in nodes {
        node.crash();
        node.restart();
    }
}

#[test]
fn only_a_leader_takes_appends() {
    let (world, node) = world(1);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Follower, 1).await;
        let refused = ErrorCode::NotLeaderOrFollower;
        for when in ["queued during the load", "loaded"] {
            let error = store.append(id(0), batch_of(&[0], 10), LOCAL).await.expect_err("it follows");
            assert_eq!(error.code, refused, "{when}");
        }
        let markers = store.write_txn_markers(vec![marker(0, (1, 0), 1, true)], NOW).await;
        assert_eq!(markers[0].as_ref().map_err(|error| error.code), Err(refused));
        let producer =
            TxnProducer { producer_id: ProducerId(1), producer_epoch: ProducerEpoch(0), base_sequence: 0, v2: false };
        assert_eq!(store.log(id(0)).txn_state(producer, NOW).await.map_err(|error| error.code), Err(refused));
        assert_eq!(store.log(id(0)).delete_local_records(Offset(0)).await.map_err(|error| error.code), Err(refused));
        store.assign(replica(Role::Leader, 2, small_config()));
        append(&store, 0..2).await;
        assert_eq!(ends(&store), (0, 0, 2));
    });
}

#[test]
fn acks_all_waits_for_the_other_replicas() {
    let (world, node) = world(2);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 1).await;
        let told = Rc::new(RefCell::new(Vec::new()));
        let hook = Rc::clone(&told);
        store.on_commit(Rc::new(move |_, end| hook.borrow_mut().push(end.0)));
        append(&store, [0]).await;
        let all = || {
            store.log(id(0)).append(Append::batch(with_producer(&[1], 100, Some((7, 0, 1))), ALL, TxnAppend::default()))
        };
        let mut waiting = [Box::pin(all()), Box::pin(all())];
        append(&store, [2]).await;
        assert!(waiting.iter_mut().all(|append| append.now_or_never().is_none()), "also a duplicate waits");
        for epoch in [0, 2] {
            store.log(id(0)).set_high_watermark(LeaderEpoch(epoch), Offset(3));
            assert_eq!(ends(&store), (0, 0, 3), "leader epoch {epoch}");
        }
        store.log(id(0)).set_high_watermark(LeaderEpoch(1), Offset(2));
        for append in waiting {
            let (appended, times) = append.await.expect("replicated");
            assert_eq!(appended.base_offset.0, 1);
            assert!(times.replicated >= times.done && times.replicated.nanos > 0, "{times:?}");
        }
        store.log(id(0)).set_high_watermark(LeaderEpoch(1), Offset(9));
        store.log(id(0)).set_high_watermark(LeaderEpoch(1), Offset(1));
        assert_eq!(ends(&store), (0, 3, 3), "neither beyond the end nor back");
        assert_eq!((told.borrow().first(), told.borrow().last()), (Some(&0), Some(&3)));

        let refused = store.append(id(0), batch_of(&[3], 10), ALL);
        let kept = store.append(id(0), batch_of(&[4], 10), LOCAL);
        store.assign(replica(Role::Follower, 2, small_config()));
        assert_eq!(refused.await.expect_err("another broker leads").code, ErrorCode::NotLeaderOrFollower);
        // It is written, but the next leader will not have it: an acknowledgement would lose it.
        assert_eq!(kept.await.expect_err("also with acks=1").code, ErrorCode::NotLeaderOrFollower);
        assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(5), LeaderEpoch(1))));
        assert_eq!(ends(&store), (0, 3, 5));
        store.assign(replica(Role::Alone, 3, small_config()));
        assert_eq!(ends(&store), (0, 5, 5));
    });
}

#[test]
fn the_memory_of_a_batch_counts_until_it_is_committed_here() {
    let (world, node) = world(11);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 1).await;
        let memory = Rc::new(());
        let append = |number| {
            let records = batch_of(&[number], 100);
            store.log(id(0)).append(Append::batch(records, ALL, TxnAppend::default()).holding(Some(memory.clone())))
        };
        let mut waiting = Box::pin(append(0));
        assert_eq!(Rc::strong_count(&memory), 2, "the log is not loaded");
        store.log(id(0)).committed_end().await.expect("loads");
        assert_eq!((waiting.as_mut().now_or_never().is_none(), Rc::strong_count(&memory)), (true, 1));
        store.log(id(0)).set_high_watermark(LeaderEpoch(1), Offset(1));
        waiting.await.expect("replicated");
        store.assign(replica(Role::Follower, 2, small_config()));
        append(1).await.expect_err("another broker leads");
        assert_eq!(Rc::strong_count(&memory), 1);
    });
}

#[test]
fn consumers_see_what_all_replicas_have() {
    for flushed in [false, true] {
        let (world, node) = world(3);
        let fatals = Fatals::default();
        world.block_on(async {
            let store = open_as(&node, &fatals, Role::Leader, 1).await;
            append(&store, 0..4).await;
            if flushed {
                flush(&store, id(0)).await;
            }
            store.log(id(0)).set_high_watermark(LeaderEpoch(1), Offset(2));
            assert_eq!(
                decode(&store.log(id(0)).read_local(request(0, 10_000)).await.expect("a read")),
                [(0, 0), (1, 1)]
            );
            for offset in 2..=4 {
                let read = store.log(id(0)).read_local(request(offset, 10_000)).await.expect("it is in the log");
                assert!(read.records.is_empty(), "at {offset}");
            }
            let beyond = store.log(id(0)).read_local(request(5, 10_000)).await.expect_err("after the end");
            assert_eq!(beyond.code, ErrorCode::OffsetOutOfRange);
            let follower = ReadRequest { isolation: Isolation::Replica, ..request(2, 10_000) };
            assert_eq!(decode(&store.log(id(0)).read_local(follower).await.expect("a read")), [(2, 2), (3, 3)]);

            let find = async |query| {
                let found = store.log(id(0)).list_local_offset(query, None, Offset(0)).await;
                found.map(|found| found.map(|found| found.offset.0)).map_err(|error| error.code)
            };
            let latest = OffsetQuery::Latest(Isolation::ReadUncommitted);
            assert_eq!(find(latest).await, Ok(Some(2)));
            assert_eq!(find(OffsetQuery::MaxTimestamp).await, Ok(Some(1)), "flushed: {flushed}");
            assert_eq!(find(OffsetQuery::Timestamp(NOW + 3)).await, Ok(None));
            // The new leader does not know whether the last leader has shown more.
            store.assign(replica(Role::Leader, 2, small_config()));
            assert_eq!(find(latest).await, Err(ErrorCode::OffsetNotAvailable));
            assert_eq!(find(OffsetQuery::Timestamp(NOW + 3)).await, Err(ErrorCode::OffsetNotAvailable));
            assert_eq!(find(OffsetQuery::Timestamp(NOW + 1)).await, Ok(Some(1)));
            for to in [-1, 4] {
                let deleted = store.log(id(0)).delete_local_records(Offset(to)).await;
                assert_eq!(deleted.map_err(|error| error.code), Err(ErrorCode::OffsetNotAvailable));
            }
            assert_eq!(find(OffsetQuery::Earliest).await, Ok(Some(0)));
            let read = store.log(id(0)).read_local(request(0, 10_000)).await.expect("a read");
            assert_eq!(decode(&read), [(0, 0), (1, 1)]);
            assert_eq!(read.end_bounds.map(|bounds| (bounds.high_watermark.0, bounds.last_stable.0)), Some((4, 4)));
            store.log(id(0)).set_high_watermark(LeaderEpoch(2), Offset(4));
            assert_eq!(store.log(id(0)).end_bounds(), None);
            assert_eq!(find(latest).await, Ok(Some(4)));
        });
    }
}

#[test]
fn a_search_by_time_skips_nothing_while_the_high_watermark_advances() {
    let (world, node) = world(3);
    world.block_on(async {
        let store = open_as(&node, &Fatals::default(), Role::Leader, 1).await;
        store.assign(replica(Role::Leader, 1, LogConfig { index_interval_bytes: 1 << 20, ..small_config() }));
        for number in 0..60 {
            store.append(id(0), batch_of(&[number], 4000), LOCAL).await.expect("acked");
        }
        flush(&store, id(0)).await;
        store.log(id(0)).set_high_watermark(LeaderEpoch(1), Offset(20));
        // Offset 21 is in the first of 3 segments. This loads its index, and not that of the second one.
        store.log(id(0)).list_local_offset(OffsetQuery::Timestamp(NOW), None, Offset(0)).await.expect("it reads");
        node.disk_faults(|faults| faults.slow(DiskOp::Read, ".timeindex", Duration::from_secs(1)));
        let mut search = pin!(store.log(id(0)).list_local_offset(OffsetQuery::Timestamp(NOW + 21), None, Offset(0)));
        let meanwhile = pin!(node.runtime().sleep(Duration::from_millis(500)));
        assert!(matches!(select(search.as_mut(), meanwhile).await, Either::Right(_)), "it loads the second index");
        store.log(id(0)).set_high_watermark(LeaderEpoch(1), Offset(40));
        assert_eq!(search.await.expect("it reads").map(|found| found.offset), Some(Offset(21)));
    });
}

/// All batches have the same size, so the number is exact also for those that are not in memory any more.
#[test]
fn the_size_of_what_a_follower_lacks_is_known() {
    const RECORDS: i64 = 300;
    let (world, node) = world(5);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 1).await;
        for number in 0..RECORDS {
            let records = with_producer(&[number as u64], 2000, None);
            store.append(id(0), records, LOCAL).await.expect("committed here");
        }
        let check = |when: &str, size: u64| {
            for offset in 0..=RECORDS + 1 {
                let expected = size / RECORDS as u64 * (RECORDS - offset).max(0) as u64;
                assert_eq!(store.log(id(0)).bytes_from(Offset(offset)), expected, "{when}: from offset {offset} on");
            }
        };
        let size = store.log(id(0)).size().await.expect("loaded");
        assert!(size > 6 * small_config().segment_bytes, "it has several segments");
        check("written", size);
        flush(&store, id(0)).await;
        check("flushed", size);
        assert_eq!(store.log(id(1)).bytes_from(Offset(0)), 0, "not assigned");
    });
}

#[test]
fn logs_part_where_their_leader_epochs_do() {
    let (world, node) = world(4);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 1).await;
        append(&store, 0..5).await;
        store.assign(replica(Role::Leader, 4, small_config()));
        append(&store, 5..8).await;
        let compare = async |end, epoch, may_lead| {
            let end = (Offset(end), LeaderEpoch(epoch));
            let parted = store.log(id(0)).find_divergence(LeaderEpoch(4), end, may_lead).await;
            parted.map(|found| found.map(|found| (found.epoch.0, found.end.0))).map_err(|error| error.code)
        };
        let part = async |end, epoch| compare(end, epoch, false).await;
        for (end, epoch, expected) in [
            (0, -1, None),
            (3, 1, None),
            (5, 1, None),
            (8, 4, None),
            (6, 1, Some((1, 5))),
            (6, 2, Some((1, 5))),
            (9, 4, Some((4, 8))),
            (9, 5, Some((4, 8))),
            (3, 0, Some((0, 0))),
            (5, -1, Some((-1, 0))),
            (9, -1, Some((-1, 0))),
        ] {
            assert_eq!(part(end, epoch).await, Ok(expected), "a log that ends at {end} in epoch {epoch}");
        }
        assert_eq!(compare(5, -1, true).await, Ok(None), "what an in-sync replica lacks was deleted");
        store.log(id(0)).set_high_watermark(LeaderEpoch(4), Offset(8));
        store.log(id(0)).delete_local_records(Offset(6)).await.expect("deleted");
        // Nothing is known any more of the epochs before the log start.
        assert_eq!(part(5, 1).await, Err(ErrorCode::OffsetOutOfRange));
        for (end, epoch, expected) in
            [(6, 1, Some((1, 5))), (7, 1, Some((1, 5))), (6, 4, None), (7, 4, None), (6, -1, None)]
        {
            assert_eq!(part(end, epoch).await, Ok(expected), "a log that ends at {end} in epoch {epoch}");
        }
        for (end, expected) in [(6, None), (7, Some((1, 6)))] {
            assert_eq!(compare(end, 1, true).await, Ok(expected), "an in-sync replica has the right records before it");
        }
        let old = store.log(id(0)).find_divergence(LeaderEpoch(3), (Offset(7), LeaderEpoch(4)), false).await;
        assert_eq!(old.expect_err("an older leader").code, ErrorCode::FencedLeaderEpoch);
    });
}

pub(super) fn two_nodes(seed: u64) -> (SimWorld, SimNode, SimNode) {
    let (world, first) = world(seed);
    let second = world.node("b");
    (world, first, second)
}

#[test]
fn a_follower_begins_where_its_leader_does() {
    for cached in [false, true] {
        let (world, one, two) = two_nodes(6);
        let (three, fatals) = (world.node("c"), Fatals::default());
        world.block_on(async {
            let leader = open_as(&one, &fatals, Role::Leader, 1).await;
            let follower = open_as(&two, &fatals, Role::Follower, 1).await;
            append(&leader, 0..2).await;
            if cached {
                catch_up(&leader, &follower, 1).await;
            }
            leader.append(id(0), batch_of(&[2], 100), LOCAL).await.expect("committed here");
            leader.append(id(0), batch_of(&[3, 4, 5], 100), LOCAL).await.expect("committed here");
            leader.append(id(0), batch_of(&[6], 100), LOCAL).await.expect("committed here");
            // The other replicas that are in sync have it.
            leader.log(id(0)).set_high_watermark(LeaderEpoch(1), Offset(7));
            assert_eq!(leader.log(id(0)).delete_local_records(Offset(4)).await, Ok(Offset(4)));
            catch_up(&leader, &follower, 1).await;
            assert_eq!(ends(&follower), (4, 7, 7));
            assert_eq!(
                bytes_of(&leader, 4).await,
                bytes_of(&follower, 4).await,
                "the whole batch that holds the start"
            );
            assert_eq!(leader.log(id(0)).delete_local_records(Offset(-1)).await, Ok(Offset(7)));
            catch_up(&leader, &follower, 1).await;
            assert_eq!(ends(&follower), (7, 7, 7));
            append(&leader, 2..4).await;
            catch_up(&leader, &follower, 1).await;
            follower.shutdown().await.expect("closes");
        });
        crash_all(&[&one, &two]);
        world.block_on(async {
            let follower = open_as(&two, &fatals, Role::Follower, 2).await;
            assert_eq!(follower.log(id(0)).load_local_offsets().await.expect("loads").log_start, Offset(7));
            // Elected although it lacks nearly all.
            let leader = open_as(&three, &fatals, Role::Leader, 2).await;
            append(&leader, 0..2).await;
            catch_up(&leader, &follower, 2).await;
            assert_eq!(ends(&follower), (0, 2, 2));
        });
        crash_all(&[&two]);
        world.block_on(async {
            let follower = open_as(&two, &fatals, Role::Follower, 2).await;
            let end = follower.log(id(0)).committed_end().await;
            assert_eq!(end, Ok((Offset(2), LeaderEpoch(2))), "nobody misses the old segments");
        });
        assert!(fatals.borrow().is_empty());
    }
}

#[test]
fn a_follower_deletes_what_its_leader_has_deleted_although_its_disk_is_full() {
    let (world, node) = world(17);
    let fatals = Fatals::default();
    let config = LogConfig { segment_bytes: 10_000, ..small_config() };
    let segments = || node.files().iter().filter(|(path, _)| path.extension().is_some_and(|end| end == "log")).count();
    world.block_on(async {
        let store = LogStore::open(node.runtime(), dying_options(0, &fatals)).await.expect("the store opens");
        store.assign(replica(Role::Follower, 1, config));
        store.assignments_complete();
        assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(0), LeaderEpoch(-1))));
        for number in 0..9 {
            let mut records = batch_of(&[number], 4_000);
            batch::assign(&mut records, Offset(number as i64), LeaderEpoch(1), None);
            store.append_fetched(id(0), LeaderEpoch(1), records.freeze()).await.expect("committed");
            if number == 7 {
                flush(&store, id(0)).await;
            }
        }
        let before = segments();
        node.disk_faults(|f| f.no_room(DiskOp::Write, ".log"));
        assert_eq!(store.log(id(0)).follow_log_start(LeaderEpoch(1), Offset(9)).await, Ok(()));
        assert_eq!(ends(&store), (9, 9, 9));
        assert!(segments() < before, "{:?}", node.files());
    });
    assert!(fatals.borrow().is_empty());
}

/// To see it fail, let `empty_log` require a flush.
#[test]
fn a_follower_drops_its_whole_log_although_its_disk_is_full() {
    let (world, node) = world(18);
    let fatals = Fatals::default();
    let epoch = LeaderEpoch(1);
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Follower, 1).await;
        assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(0), LeaderEpoch(-1))));
        for number in 0..9 {
            let mut records = batch_of(&[number], 4_000);
            batch::assign(&mut records, Offset(number as i64), epoch, None);
            store.append_fetched(id(0), epoch, records.freeze()).await.expect("committed");
            if number == 7 {
                flush(&store, id(0)).await;
            }
        }
        node.disk_faults(|f| f.no_room(DiskOp::Write, ".log"));
        let truncate = |end| store.log(id(0)).truncate_to(epoch, Diverged { epoch, end: Offset(end) });
        assert_eq!(truncate(5).await.map_err(|error| error.code), Err(ErrorCode::KafkaStorageError));
        assert_eq!(truncate(-1).await, Ok((Offset(0), LeaderEpoch(-1))));
        until(&node, || !paths(&node).iter().any(|path| path.ends_with(".log"))).await;
    });
    crash_all(&[&node]);
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Follower, 1).await;
        assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(0), LeaderEpoch(-1))));
    });
    assert!(fatals.borrow().is_empty());
}

/// Only the truncation leaves the segment without records, and only the segment's removal makes room to journal the truncation.
#[test]
fn a_follower_frees_its_disk_while_its_truncation_waits_for_space() {
    for seed in 0..8 {
        let (world, node) = world(seed);
        let fatals = Fatals::default();
        let (epoch, crashes) = (LeaderEpoch(1), seed % 2 == 0);
        let diverged = Diverged { epoch, end: Offset(8) };
        let append = async |store: &Store, offset: i64, epoch| {
            let mut records = batch_of(&[offset as u64], 1_000);
            batch::assign(&mut records, Offset(offset), epoch, None);
            store.append_fetched(id(0), epoch, records.freeze()).await.expect("committed");
        };
        world.block_on(async {
            let store = open_as(&node, &fatals, Role::Follower, 1).await;
            assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(0), LeaderEpoch(-1))));
            for offset in 0..9 {
                append(&store, offset, epoch).await;
                if offset == 5 {
                    flush(&store, id(0)).await;
                }
            }
            node.disk_faults(|f| f.no_room(DiskOp::Write, ".log"));
            assert_eq!(store.log(id(0)).follow_log_start(epoch, Offset(8)).await, Ok(()));
            node.disk_faults(|f| f.no_room(DiskOp::Write, ".journal"));
            let log = store.log(id(0));
            let mut truncated = pin!(log.truncate_to(epoch, diverged));
            let has_segment = || paths(&node).iter().any(|path| path.ends_with(".log"));
            assert!(has_segment());
            let freed = async {
                for _ in 0..60 {
                    node.runtime().sleep(Duration::from_secs(1)).await;
                }
                assert!(!has_segment(), "{:?}", node.files());
            };
            assert!(matches!(select(truncated.as_mut(), pin!(freed)).await, Either::Right(_)), "the journal is full");
            node.disk_faults(|f| f.clear());
            if !crashes {
                assert_eq!(truncated.await.map(|end| end.0), Ok(Offset(8)));
            }
        });
        crash_all(&[&node]);
        world.block_on(async {
            let store = open_as(&node, &fatals, Role::Follower, 1).await;
            let end = store.log(id(0)).committed_end().await.expect("it loads").0;
            assert_eq!((ends(&store).0, end), (8, Offset(8 + i64::from(crashes))), "seed {seed}");
            assert_eq!(store.log(id(0)).truncate_to(epoch, diverged).await.map(|end| end.0), Ok(Offset(8)));
            append(&store, 8, epoch).await;
            flush(&store, id(0)).await;
            assert_eq!(ends(&store), (8, 8, 9));
        });
        assert!(fatals.borrow().is_empty());
    }
}

/// The follower has older batches in its journal, or none. The log start is at the end, at a batch, or inside one.
#[test]
fn a_follower_that_begins_anew_keeps_the_producers_of_its_leader() {
    for seed in 0..24 {
        let (has_older, is_flushed, start) = (seed % 2 == 0, seed / 2 % 2 == 0, [2, 3, 4][seed as usize / 4 % 3]);
        let (world, one, two) = two_nodes(seed);
        let fatals = Fatals::default();
        let batches = [(7, 0, &[0][..]), (7, 1, &[1]), (8, 0, &[2, 3])];
        let batch = |(producer, sequence, numbers): (i64, i32, &[u64])| {
            with_producer(numbers, 100, Some((producer, 0, sequence)))
        };
        world.block_on(async {
            let leader = open_as(&one, &fatals, Role::Leader, 1).await;
            let follower = open_as(&two, &fatals, Role::Follower, 1).await;
            for (at, next) in batches.into_iter().enumerate() {
                leader.append(id(0), batch(next), LOCAL).await.expect("committed here");
                if at == 0 && has_older {
                    catch_up(&leader, &follower, 1).await;
                }
            }
            leader.log(id(0)).set_high_watermark(LeaderEpoch(1), Offset(4));
            leader.log(id(0)).delete_local_records(Offset(start)).await.expect("deleted");
            catch_up(&leader, &follower, 1).await;
            if is_flushed {
                follower.shutdown().await.expect("closes");
            }
        });
        crash_all(&[&two]);
        if is_flushed && start < 4 {
            // The stop has written a newer snapshot. Without it, the load goes on from that of the leader.
            let newest = two.files().into_iter().find(|(path, _)| path.to_string_lossy().ends_with("04.snapshot"));
            assert!(two.remove_path(newest.expect("a snapshot at the end").0));
        }
        world.block_on(async {
            let store = open_as(&two, &fatals, Role::Follower, 1).await;
            store.log(id(0)).committed_end().await.expect("it loads");
            store.assign(replica(Role::Leader, 2, small_config()));
            for next in batches {
                let appended = store.append(id(0), batch(next), LOCAL).await.expect("a duplicate");
                assert_eq!(appended.base_offset.0, next.2[0] as i64, "seed {seed}");
            }
        });
        assert!(fatals.borrow().is_empty());
    }
}

/// Files are missing, or cannot be read, perhaps not even the one with the topic's id. Half of the runs lose power while
/// these are set aside. The next process finds the damage again, or an empty log.
#[test]
fn a_follower_with_damaged_files_begins_anew() {
    for seed in 0..30 {
        let (world, one, two) = two_nodes(seed);
        let (fatals, rng) = (Fatals::default(), world.rng());
        let config = LogConfig { segment_bytes: 10_000, ..small_config() };
        let open = async |node: &SimNode, role: Role| {
            let store = LogStore::open(node.runtime(), dying_options(0, &fatals)).await.expect("the store opens");
            store.assign(replica(role, 1, config.clone()));
            store.assignments_complete();
            store
        };
        let leader = world.block_on(async {
            let (leader, follower) = (open(&one, Role::Leader).await, open(&two, Role::Follower).await);
            for number in 0..10 {
                leader.append(id(0), batch_of(&[number], 4_000), LOCAL).await.expect("committed here");
            }
            catch_up(&leader, &follower, 1).await;
            follower.shutdown().await.expect("closes");
            leader
        });
        crash_all(&[&two]);
        let files = two.files().into_iter().map(|(path, _)| path);
        let mut logs: Vec<PathBuf> = files.filter(|path| path.extension().is_some_and(|end| end == "log")).collect();
        logs.sort();
        let directory = logs[0].parent().expect("a directory").to_path_buf();
        assert!(logs.len() > 2);
        match seed % 6 {
            0 | 3 => assert!(two.remove_path(&logs[1])),
            1 | 4 => assert!(two.remove_path(&directory)),
            2 => two.disk_faults(|f| f.fail_every(DiskOp::Read, ".log")),
            _ => two.disk_faults(|f| f.fail_every(DiskOp::Read, &format!("{}/", directory.display()))),
        }

        let mut follower = world.block_on(open(&two, Role::Follower));
        if rng.one_in(2) {
            world.block_on(follower.log(id(0)).committed_end()).expect_err("damaged");
            follower.log(id(0)).give_up_damaged(true);
            let store = follower.clone();
            drop(two.runtime().spawn(TaskGroup::Background, "set aside", async move {
                let _ = store.set_damaged_aside(id(0), |_, _| false).await;
            }));
            world.run_for(Duration::from_micros(rng.below(3_000)));
            crash_all(&[&two]);
            follower = world.block_on(open(&two, Role::Follower));
        }
        world.block_on(async {
            while follower.log(id(0)).committed_end().await.is_err() {
                assert_eq!(follower.damaged(), [id(0)], "seed {seed}");
                follower.log(id(0)).give_up_damaged(true);
                follower.log(id(0)).committed_end().await.expect_err("nothing loads it meanwhile");
                follower.set_damaged_aside(id(0), |_, _| false).await.expect("set aside");
                assert!(follower.damaged().is_empty());
            }
            two.disk_faults(|f| f.clear());
            catch_up(&leader, &follower, 1).await;
            assert_eq!(bytes_of(&leader, 0).await, bytes_of(&follower, 0).await, "seed {seed}");
        });
        assert!(fatals.borrow().is_empty());
    }
}

/// The journal may have to wait for that flush, while the files wait for the journal.
#[test]
fn a_flush_does_not_wait_for_files_that_are_being_set_aside() {
    let (world, node) = world(13);
    let fatals = Fatals::default();
    with_damaged_log_start(&world, &node, &fatals);
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Follower, 2).await;
        store.log(id(0)).committed_end().await.expect_err("damaged");
        store.log(id(0)).give_up_damaged(true);
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        let mut setting_aside = pin!(store.set_damaged_aside(id(0), |_, _| false));
        while !partition.with_phase(|phase| matches!(phase, Phase::Loading(_))) {
            assert_eq!(setting_aside.as_mut().now_or_never(), None);
            node.runtime().yield_now().await;
        }
        assert!(store.flusher.flush_round(vec![partition]).now_or_never().is_some(), "the flush waits");
        setting_aside.await.expect("set aside");
    });
}

/// Leaves the files of a log whose start is after its end. Returns the file with the start.
fn with_damaged_log_start(world: &SimWorld, node: &SimNode, fatals: &Fatals) -> PathBuf {
    let log_start = PathBuf::from(SimNode::DATA_DIR).join("topic0-0").join("log-start-offset-checkpoint");
    world.block_on(async {
        let store = open_as(node, fatals, Role::Leader, 1).await;
        append(&store, 0..3).await;
        store.shutdown().await.expect("closes");
    });
    crash_all(&[node]);
    node.put_file(&log_start, b"0\n1\ntopic0 0 50\n");
    log_start
}

#[test]
fn a_log_that_leads_keeps_its_damaged_files() {
    let (world, node) = world(12);
    let fatals = Fatals::default();
    let log_start = with_damaged_log_start(&world, &node, &fatals);
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 2).await;
        store.log(id(0)).load_local_offsets().await.expect_err("it ends before its start");
        store.log(id(0)).give_up_damaged(true);
        let refused = store.set_damaged_aside(id(0), |_, _| false).await.expect_err("it leads");
        assert_eq!(refused.code, ErrorCode::NotLeaderOrFollower);
        assert!(node.file_contents(&log_start).is_some());
        // No other replica can take over, so somebody puts the file back.
        assert!(node.remove_path(&log_start));
        store.log(id(0)).load_local_offsets().await.expect_err("the others were told that this log is lost");
        store.log(id(0)).give_up_damaged(false);
        assert_eq!(store.log(id(0)).load_local_offsets().await.expect("whole again").log_end, Offset(3));
        assert!(store.damaged().is_empty());
    });
}

/// Returns a batch as the log of a leader has it.
pub(super) fn stored(base: i64, numbers: &[u64], epoch: i32) -> Vec<u8> {
    let mut records = batch_of(numbers, 100);
    batch::assign(&mut records, Offset(base), LeaderEpoch(epoch), None);
    records.to_vec()
}

#[test]
fn gaps_of_a_compacted_log_survive_crashes() {
    for (flushed, kind) in [(false, CrashKind::Kill), (false, CrashKind::PowerLoss), (true, CrashKind::PowerLoss)] {
        let (world, node) = world(7);
        let fatals = Fatals::default();
        let records = [stored(3, &[3, 4], 1), stored(9, &[9], 1), stored(20, &[20, 21], 2)].concat();
        world.block_on(async {
            let store = open_as(&node, &fatals, Role::Follower, 2).await;
            assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(0), LeaderEpoch(-1))));
            for _ in 0..2 {
                let appended = store.append_fetched(id(0), LeaderEpoch(2), records.clone().into()).await;
                assert_eq!(appended, Ok((Offset(22), LeaderEpoch(2))), "twice is as good as once");
            }
            if flushed {
                flush(&store, id(0)).await;
            }
        });
        node.crash_by(kind);
        node.restart();
        world.block_on(async {
            let store = open_as(&node, &fatals, Role::Follower, 3).await;
            assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(22), LeaderEpoch(2))));
            assert_eq!(bytes_of(&store, 0).await, records, "{flushed} {kind:?}");
            let in_gap = bytes_of(&store, 5).await;
            assert_eq!(batch::parse_header(&in_gap).expect("a batch").base_offset, Offset(9));
            let ends = store.log(id(0)).truncate(Offset(15)).await.expect("cut in a gap");
            assert_eq!(ends.log_end, Offset(10));
        });
        assert!(fatals.borrow().is_empty());
    }
}

#[test]
fn wrong_batches_of_a_leader_are_refused() {
    let (world, node) = world(8);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Follower, 2).await;
        let append = async |epoch, records: Vec<u8>| {
            let appended = store.append_fetched(id(0), LeaderEpoch(epoch), records.into()).await;
            appended.map(|(end, _)| end.0).map_err(|error| error.code)
        };
        let first = stored(0, &[0, 1], 2);
        assert_eq!(append(2, first.clone()).await, Err(ErrorCode::OffsetOutOfRange), "nobody has asked for the end");
        store.log(id(0)).committed_end().await.expect("loads");
        assert_eq!(append(2, first.clone()).await, Ok(2));
        let mut damaged = stored(2, &[2], 2);
        *damaged.last_mut().expect("bytes") ^= 1;
        for (epoch, records, code) in [
            (1, stored(2, &[2], 1), ErrorCode::FencedLeaderEpoch),
            (2, damaged, ErrorCode::CorruptMessage),
            (2, stored(2, &[2], 2)[..70].to_vec(), ErrorCode::CorruptMessage),
            (2, stored(2, &[2], 1), ErrorCode::CorruptMessage),
            (2, stored(1, &[1, 2], 2), ErrorCode::OffsetOutOfRange),
            (2, [stored(2, &[2, 3], 2), stored(3, &[3], 2)].concat(), ErrorCode::CorruptMessage),
        ] {
            assert_eq!(append(epoch, records).await, Err(code));
            assert_eq!(
                store.log(id(0)).local_end_offsets().expect("loaded").log_end,
                Offset(2),
                "nothing of it is there"
            );
        }
        assert_eq!(append(2, stored(2, &[2], 2)).await, Ok(3));
    });
}

#[test]
fn a_start_shows_what_the_last_checkpoint_says() {
    let (world, node) = world(9);
    let fatals = Fatals::default();
    let open_at = async |role, epoch| {
        let store = open_as(&node, &fatals, role, epoch).await;
        store.log(id(0)).load_local_offsets().await.expect("loads");
        store
    };
    world.block_on(async {
        let store = open_at(Role::Leader, 1).await;
        append(&store, 0..4).await;
        store.log(id(0)).set_high_watermark(LeaderEpoch(1), Offset(2));
        node.runtime().sleep(Duration::from_secs(6)).await;
        store.log(id(0)).set_high_watermark(LeaderEpoch(1), Offset(3));
    });
    crash_all(&[&node]);
    world.block_on(async {
        let store = open_at(Role::Follower, 2).await;
        assert_eq!(ends(&store), (0, 2, 4));
        store.log(id(0)).set_high_watermark(LeaderEpoch(2), Offset(3));
        store.shutdown().await.expect("closes");
    });
    crash_all(&[&node]);
    world.block_on(async {
        assert_eq!(ends(&open_at(Role::Leader, 3).await), (0, 3, 4));
    });
    crash_all(&[&node]);
    let checkpoints: Vec<_> =
        node.files().into_iter().map(|f| f.0).filter(|p| p.to_string_lossy().contains("high-")).collect();
    assert_eq!(checkpoints.len(), 1);
    node.remove_path(&checkpoints[0]);
    world.block_on(async {
        assert_eq!(ends(&open_at(Role::Leader, 4).await), (0, 0, 4), "the others may have nothing");
    });
    crash_all(&[&node]);
    world.block_on(async {
        assert_eq!(ends(&open_at(Role::Alone, 5).await), (0, 4, 4));
    });
}

#[test]
fn a_partition_that_gets_replicas_while_it_moves_has_them_when_it_comes_back() {
    let (world, node) = world(10);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Alone, 1).await;
        append(&store, [0]).await;
        let withdrawn = store.withdraw(id(0)).expect("it is here");
        store.hand_over(withdrawn).await.expect("handed over");
        store.assign(replica(Role::Leader, 1, small_config()));
        assert!(store.log(id(0)).take_back());
        append(&store, [1]).await;
        assert_eq!(ends(&store), (0, 0, 2), "the others decide how far the high watermark is");
    });
}
