//! Tests of compacted partitions with transactions. Readers of committed records must see the last committed record of
//! each key, whatever was aborted before or after it, also after compactions and restarts.

use super::compaction::{of_one_key, ten_batches_a_segment};
use super::harness::*;
use super::replicas::{bytes_of, catch_up, replica, two_nodes};
use super::txn::{marker, produce_v};
use crate::*;
use bytes::BytesMut;
use coreline_formats::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use coreline_formats::log::batch::{self, BatchBuilder};
use coreline_formats::log::log_config::{LogConfig, Ratio};
use coreline_formats::log::txn_marker::read_marker;
use coreline_io::sim::{CrashKind, DiskOp, SimNode, SimRng, run_seeds};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Key → offset and number of its last record.
type View = BTreeMap<u8, (i64, u64)>;

fn keyed(records: &[(u8, u64)], size: usize, producer: Option<(i64, i16, i32)>) -> BytesMut {
    let mut builder = BatchBuilder::default();
    if let Some((id, epoch, sequence)) = producer {
        builder = builder.attributes(0x10).producer(ProducerId(id), ProducerEpoch(epoch), sequence);
    }
    for (key, number) in records {
        let mut value = number.to_be_bytes().to_vec();
        value.resize(size.max(8), *key);
        builder.push(NOW, Some(&[*key]), Some(&value));
    }
    BytesMut::from(&builder.build(Offset(0), LeaderEpoch(-1))[..])
}

async fn opened(node: &SimNode, fatals: &Fatals, epoch: i32, delete_retention_ms: i64) -> Store {
    let config = LogConfig {
        compacted: true,
        segment_bytes: 4_000,
        max_message_bytes: 3_000,
        min_cleanable_dirty_ratio: Ratio::new(0.0),
        delete_retention_ms,
        ..small_config()
    };
    let cleaner = CleanerOptions { backoff: Duration::from_millis(1), ..CleanerOptions::default() };
    let options = StoreOptions { cleaner, ..dying_options(0, fatals) };
    let store = LogStore::open(node.runtime(), options).await.expect("the store opens");
    store.assign(spec(0, epoch, config));
    store.assignments_complete();
    store
}

/// Reads the log from `from` on. Returns the last record of each key, as a reader of committed records sees it, and the
/// numbers of all records, aborted ones included.
async fn view(store: &Store, from: i64, max_bytes: usize) -> (View, BTreeSet<u64>) {
    let (mut view, mut all) = (View::new(), BTreeSet::new());
    let mut aborted = BTreeSet::new();
    let mut next = from;
    loop {
        let asked = ReadRequest { isolation: Isolation::ReadCommitted, ..request(next, max_bytes) };
        let result = store.log(id(0)).read_local(asked).await.expect("a read");
        if result.records.is_empty() {
            return (view, all);
        }
        let mut waiting: Vec<_> = result.aborted.iter().map(|a| (a.first_offset.0, a.producer_id)).collect();
        waiting.sort_unstable();
        aborted.clear();
        let bytes = result.records.concat();
        for found in batch::batches(&bytes) {
            let (header, range) = found.expect("whole batches");
            let bytes = &bytes[range];
            while waiting.first().is_some_and(|(first, _)| *first <= header.last_offset().0) {
                aborted.insert(waiting.remove(0).1);
            }
            next = header.next_offset().0;
            if header.is_control() {
                if read_marker(&header, bytes).is_some_and(|m| !m.commit) {
                    aborted.remove(&header.producer_id);
                }
                continue;
            }
            let visible = !header.is_transactional() || !aborted.contains(&header.producer_id);
            for record in batch::records(&header, bytes).map(|r| r.expect("a record")) {
                let (key, value) = (record.key.expect("a key")[0], record.value.expect("a value"));
                let number = u64::from_be_bytes(value[..8].try_into().expect("8 bytes"));
                all.insert(number);
                if visible && record.offset.0 >= from {
                    view.insert(key, (record.offset.0, number));
                }
            }
        }
    }
}

#[derive(Default)]
struct Producer {
    epoch: i16,
    sequence: i32,
    /// Key, offset and number of the records in the open transaction.
    open: Vec<(u8, i64, u64)>,
}

struct Workload {
    rng: SimRng,
    producers: BTreeMap<i64, Producer>,
    number: u64,
    committed: BTreeMap<i64, (u8, u64)>,
    aborted: BTreeSet<u64>,
}

impl Workload {
    async fn step(&mut self, store: &Store) {
        let records: Vec<(u8, u64)> =
            (0..1 + self.rng.below(3)).map(|i| (self.rng.below(9) as u8, self.number + i)).collect();
        self.number += records.len() as u64;
        let size = 8 + self.rng.below(300) as usize;
        let id_of = self.rng.below(4) as i64;
        if id_of == 3 {
            let appended = store.append(id(0), keyed(&records, size, None), LOCAL).await.expect("appended");
            let base = appended.base_offset.0;
            self.committed.extend(records.iter().enumerate().map(|(i, r)| (base + i as i64, *r)));
            return;
        }
        let producer = self.producers.entry(id_of).or_default();
        if !producer.open.is_empty() && self.rng.one_in(2) {
            let commit = self.rng.one_in(2);
            self.end(store, id_of, commit).await;
            return;
        }
        let batch = keyed(&records, size, Some((id_of, producer.epoch, producer.sequence)));
        producer.sequence += records.len() as i32;
        let base = produce_v(store, id(0), batch, false).await.expect("appended").base_offset.0;
        producer.open.extend(records.iter().enumerate().map(|(i, r)| (r.0, base + i as i64, r.1)));
    }

    async fn end(&mut self, store: &Store, id_of: i64, commit: bool) {
        let producer = self.producers.get_mut(&id_of).expect("a producer");
        let written = store.write_txn_markers(vec![marker(0, (id_of, producer.epoch), 1, commit)], NOW).await;
        assert!(written[0].is_ok(), "{written:?}");
        for (key, offset, number) in producer.open.drain(..) {
            if commit {
                self.committed.insert(offset, (key, number));
            } else {
                self.aborted.insert(number);
            }
        }
    }

    fn expected(&self) -> View {
        self.committed.iter().map(|(offset, (key, number))| (*key, (*offset, *number))).collect()
    }
}

/// Runs one seed. Returns the number of compactions, and the number of aborted records that they removed.
fn run(seed: u64) -> (u64, usize) {
    let (world, node) = world(seed);
    let rng = world.rng();
    let fatals = Fatals::default();
    let delete_retention_ms = [0, 2, 1_000_000][rng.index(3)];
    let mut work = Workload {
        rng: rng.fork(),
        producers: BTreeMap::new(),
        number: 0,
        committed: BTreeMap::new(),
        aborted: BTreeSet::new(),
    };
    let (mut cleanings, mut removed) = (0, 0);
    for epoch in 0..3 {
        let clock = world.handle();
        world.block_on(async {
            let store = opened(&node, &fatals, epoch, delete_retention_ms).await;
            for _ in 0..150 {
                work.step(&store).await;
                if rng.one_in(10) {
                    clock.sleep(Duration::from_millis(rng.below(5))).await;
                }
            }
            for id_of in 0..3 {
                work.producers.entry(id_of).or_default();
                work.end(&store, id_of, rng.one_in(2)).await;
            }
            clock.sleep(Duration::from_millis(50)).await;
            for _ in 0..3 {
                let (found, all) = view(&store, 0, 1 + rng.below(4_000) as usize).await;
                assert_eq!(found, work.expected());
                removed = work.aborted.iter().filter(|number| !all.contains(number)).count();
            }
            cleanings += store.stats().compactions;
            if rng.one_in(2) {
                store.shutdown().await.expect("closes");
            }
        });
        node.crash_by(if rng.one_in(2) { CrashKind::PowerLoss } else { CrashKind::Kill });
        node.restart();
        world.block_on(async {
            let store = opened(&node, &fatals, epoch, delete_retention_ms).await;
            let (found, _) = view(&store, 0, 1 + rng.below(4_000) as usize).await;
            assert_eq!(found, work.expected(), "after a restart");
        });
        restart(&node);
    }
    assert!(fatals.borrow().is_empty(), "{fatals:?}");
    (cleanings, removed)
}

#[test]
fn of_each_key_the_last_committed_record_stays() {
    let done = run_seeds(12, run);
    let (cleanings, removed) = done.iter().fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
    assert!(done.len() < 50 || (cleanings > 50 && removed > 500), "{cleanings} cleanings, {removed} removed");
}

/// Commits an offset in a transaction of its own, as a group's coordinator does: its batches have no sequence.
async fn commit_offset(store: &Store, number: u64) {
    let producer =
        TxnProducer { producer_id: ProducerId(8), producer_epoch: ProducerEpoch(0), base_sequence: -1, v2: false };
    let Ok(TxnState::Unverified(guard)) = store.log(id(0)).txn_state(producer, NOW).await else { panic!("not ended") };
    let txn = TxnAppend { guard: Some(guard), by_coordinator: true };
    let commit = keyed(&[(1, number)], 300, Some((8, 0, -1)));
    store.append_transactional(id(0), commit, LOCAL, txn).await.expect("appended");
    let ended = store.write_txn_markers(vec![marker(0, (8, 0), 1, true)], NOW).await;
    assert!(ended[0].is_ok(), "{ended:?}");
}

/// A group that commits its offsets in transactions keeps one producer epoch for months. Its markers must go nevertheless,
/// or the log of the offsets grows with every commit.
#[test]
fn markers_of_committed_offsets_go() {
    let (world, node) = world(1);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = opened(&node, &fatals, 0, 0).await;
        // The first compaction removes what was committed again, the second gives the markers a horizon, the third
        // removes them.
        for round in 0..3 {
            for number in 0..10 {
                commit_offset(&store, 10 * round + number).await;
            }
            store.log(id(0)).compact_now().await.expect("begun");
            while store.log(id(0)).compaction_state().await.expect("a state").pending {
                world.handle().sleep(Duration::from_millis(1)).await;
            }
        }
        let bytes = bytes_of(&store, 0).await;
        let batches = batch::batches(&bytes).map(|found| found.expect("whole batches"));
        let markers: Vec<_> = batches.filter(|(header, _)| header.is_control()).collect();
        assert!(markers.len() < 25, "{} of 30 markers are left", markers.len());
        let whole = markers.iter().filter(|(header, range)| read_marker(header, &bytes[range.clone()]).is_some());
        assert_eq!(whole.count(), markers.len(), "some are left without their record");
    });
}

/// The leader tells its cleaner that a transaction has ended. The followers only see its marker.
#[test]
fn a_follower_compacts_what_an_open_transaction_held_back() {
    let (world, one, two) = two_nodes(2);
    let fatals = Fatals::default();
    world.block_on(async {
        let open = async |node: &SimNode, role: Role| {
            open_cleaning(node, &fatals, [replica(role, 1, ten_batches_a_segment())]).await
        };
        let (leader, follower) = (open(&one, Role::Leader).await, open(&two, Role::Follower).await);
        produce_v(&leader, id(0), keyed(&[(1, 0)], 700, Some((7, 0, 0))), false).await.expect("appended");
        for later_ms in 1..25 {
            leader.append(id(0), of_one_key(later_ms), LOCAL).await.expect("committed here");
        }
        catch_up(&leader, &follower, 1).await;
        flush(&follower, id(0)).await;
        // The cleaner looks at the segments, and at nothing else afterwards.
        world.handle().sleep(Duration::from_secs(10)).await;
        assert_eq!(follower.log(id(0)).compacted_end(), Some(Offset(0)));
        let ended = leader.write_txn_markers(vec![marker(0, (7, 0), 1, true)], NOW);
        until(&one, || leader.log(id(0)).local_end_offsets().is_some_and(|ends| ends.committed == Offset(26))).await;
        catch_up(&leader, &follower, 1).await;
        assert!(ended.await[0].is_ok());
        until(&two, || follower.log(id(0)).compacted_end() == Some(Offset(20))).await;
    });
    assert!(fatals.borrow().is_empty());
}

/// While the cleaner assesses the second partition, a consumer finds that the first one has lost the index of its aborted
/// transactions, and a full disk has no room for another. That passes, so the partition is not set aside. To see it fail, let
/// `begin` not look for such an index.
#[test]
fn an_index_that_cannot_be_rebuilt_now_only_delays_a_compaction() {
    let (world, node) = world(3);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, 0, 0).await;
        for n in 0..2 {
            store.assign(spec(n, 0, LogConfig { compacted: false, ..ten_batches_a_segment() }));
        }
        produce_v(&store, id(0), keyed(&[(1, 0)], 700, Some((7, 0, 0))), false).await.expect("appended");
        let ended = store.write_txn_markers(vec![marker(0, (7, 0), 1, false)], NOW).await;
        assert!(ended[0].is_ok(), "{ended:?}");
        for n in 0..2 {
            for later_ms in 0..25 {
                store.append(id(n), of_one_key(later_ms), LOCAL).await.expect("acked");
            }
        }
        store.shutdown().await.expect("closes");
    });
    restart(&node);
    world.block_on(async {
        let first_segment = |n: u32, kind: &str| format!("{}/topic{n}-0/{:020}.{kind}", SimNode::DATA_DIR, 0);
        node.disk_faults(|f| f.stuck(DiskOp::Read, &first_segment(1, "timeindex")));
        let only_old = LogConfig { min_compaction_lag_ms: 3_600_000, ..ten_batches_a_segment() };
        let store = open_cleaning(&node, &fatals, [spec(0, 1, ten_batches_a_segment()), spec(1, 1, only_old)]).await;
        until_hit(&node).await;
        assert!(node.remove_path(first_segment(0, "txnindex")));
        node.disk_faults(|f| f.no_room(DiskOp::Write, "topic0-0"));
        let read = ReadRequest { isolation: Isolation::ReadCommitted, ..request(0, 50_000) };
        store.log(id(0)).read_local(read).await.expect_err("nobody knows what was aborted");
        node.disk_faults(|f| f.clear());
        let is_compacted = || store.log(id(0)).compacted_end().is_some_and(|end| end.0 > 0);
        until(&node, || is_compacted() || store.stats().uncleanable_partitions > 0).await;
        assert!(is_compacted());
    });
    assert!(fatals.borrow().is_empty());
}
