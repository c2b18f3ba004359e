//! Tests `recovery_max`, the target for a start after a crash: it limits the length of the journal, unless the
//! partitions alone take longer.

use super::harness::*;
use crate::*;
use coreline_formats::log::log_config::{Durability, LogConfig};
use coreline_io::BLOCK;
use coreline_io::sim::{DiskOp, SimNode};
use futures_util::future::{join_all, select};
use std::pin::pin;
use std::time::Duration;

const FILES: usize = 8;
const FILE_BYTES: u64 = 128 << 10;

/// Appends until the journal's ring has been used several times. Each append takes one block of the journal. Returns
/// the largest number of journal bytes that a start would have had to read.
fn longest_journal(recovery_max: Duration) -> u64 {
    let (world, node) = world(41);
    let mut longest = 0;
    world.block_on(async {
        let mut options = dying_options(0, &Fatals::default());
        (options.journal_files, options.journal_file_bytes) = (FILES, FILE_BYTES);
        // High limits: neither the unflushed bytes of a partition nor those of all partitions start a flush.
        (options.flush_bytes, options.unflushed_bytes_max) = (1 << 20, 16 << 20);
        options.recovery_max = recovery_max;
        let store = LogStore::open(node.runtime(), options).await.expect("opens");
        for n in 0..2 {
            store.assign(spec(n, 0, small_config()));
        }
        store.assignments_complete();
        for n in 0..900 {
            store.append(id(n as u32 % 2), batch_of(&[n], 100), LOCAL).await.expect("acked");
            node.runtime().sleep(Duration::from_millis(1)).await;
            longest = longest.max(store.storage.journal.remains().journal_bytes);
        }
        for n in 0..2 {
            let found = read_all(&store, id(n), 0, 100_000).await;
            assert_eq!(found, (0..450).map(|i| (i, i as u64 * 2 + u64::from(n))).collect::<Vec<_>>());
        }
    });
    longest
}

#[test]
fn the_journal_is_as_long_as_a_start_may_take() {
    // The estimate for a start: 60 ms for the process, 0.4 ms for 256 KiB of journal, 0.03 ms for each of two
    // partitions.
    let short = longest_journal(Duration::from_micros(60_460));
    let long = longest_journal(Duration::from_secs(1));
    assert!(short <= 256 * 1024 + 2 * FILE_BYTES, "{short} bytes");
    assert!(long > FILE_BYTES * (FILES as u64 - 3), "{long} bytes");
}

/// Of so many, the estimate looks only at some.
#[test]
fn the_estimate_counts_thousands_of_partitions_nearly_right() {
    let (world, node) = world(1);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 5000, 1).await;
        (0..1000).for_each(|n| store.common.partitions.get(id(n)).expect("assigned").has_checkpoint.set(true));
        let remains = store.storage.journal.remains();
        assert!(remains.unknown.abs_diff(4000) < 5 && remains.known + remains.unknown == 5000, "{remains:?}");
    });
}

const MANY: u32 = 600;
/// The journal's ring has three files of this size.
const SMALL_FILE_BYTES: u64 = 96 << 10;

async fn open_many(node: &SimNode, recovery_max: Duration) -> Store {
    let (journal_file_bytes, shared_sync_partitions) = (SMALL_FILE_BYTES, usize::MAX);
    let options = dying_options(0, &Fatals::default());
    let options = StoreOptions { recovery_max, journal_file_bytes, shared_sync_partitions, ..options };
    let store = LogStore::open(node.runtime(), options).await.expect("opens");
    (0..=MANY).for_each(|n| store.assign(spec(n, 0, small_config())));
    store.assignments_complete();
    store
}

fn journal_files(node: &SimNode) -> u64 {
    paths(node).iter().filter(|path| path.ends_with(".journal")).count() as u64
}

/// Gives each of many partitions a record, then appends to one more until these have left the journal, or its ring has
/// `files_max` files. Returns the number of these appends.
async fn append_behind_many(node: &SimNode, store: &Store, files_max: u64) -> u64 {
    let first = (1..=MANY).map(|n| store.append(id(n), batch_of(&[n.into()], 8), LOCAL));
    assert!(join_all(first).await.iter().all(Result::is_ok));
    let mut count = 0;
    while store.storage.journal.live_after(Some(id(0))).is_some() && journal_files(node) < files_max {
        store.append(id(0), batch_of(&[count], 8), LOCAL).await.expect("acked");
        count += 1;
    }
    count
}

/// The flush of a million partitions takes minutes. Producers must not wait that long.
#[test]
fn the_journal_grows_while_many_partitions_are_flushed() {
    let (world, node) = world(2);
    world.block_on(async {
        let store = open_many(&node, Duration::ZERO).await;
        let count = append_behind_many(&node, &store, u64::MAX).await;
        let most = 3 + u64::from(MANY) * BLOCK as u64 / SMALL_FILE_BYTES;
        assert!((4..=most).contains(&journal_files(&node)), "{} files, {count} appends", journal_files(&node));
        for number in 0..u64::from(MANY) {
            store.append(id(0), batch_of(&[number], 8), LOCAL).await.expect("acked");
        }
        assert_eq!(journal_files(&node), 3, "the files go again");
    });
}

#[test]
fn a_journal_that_has_grown_is_read_after_a_crash() {
    let (world, node) = world(3);
    let count = world.block_on(async { append_behind_many(&node, &open_many(&node, Duration::ZERO).await, 5).await });
    assert_eq!(journal_files(&node), 5);
    node.crash();
    node.restart();
    world.block_on(async {
        let store = open_many(&node, Duration::ZERO).await;
        assert_eq!(read_all(&store, id(0), 0, 100_000).await, (0..count).map(|n| (n as i64, n)).collect::<Vec<_>>());
        for n in 1..=MANY {
            assert_eq!(read_all(&store, id(n), 0, 100_000).await, [(0, n.into())]);
        }
    });
}

/// Otherwise a disk that is too slow would fill up with journal.
#[test]
fn the_journal_does_not_grow_while_flushes_stand_still() {
    let (world, node) = world(4);
    world.block_on(async {
        let store = open_many(&node, Duration::ZERO).await;
        node.disk_faults(|f| f.stuck(DiskOp::Write, ".log"));
        let a_minute = node.runtime().sleep(Duration::from_secs(60));
        select(pin!(append_behind_many(&node, &store, 4)), pin!(a_minute)).await;
        assert_eq!((journal_files(&node), store.storage.journal.needs_free_file()), (3, true));
    });
}

#[test]
fn the_journal_does_not_grow_if_a_start_would_take_too_long_then() {
    // The estimate for a start: 60 ms for the process, and 0.17 ms for each partition without a state.
    let without_journal = 60_000 + 170 * u64::from(MANY + 1);
    for (micros, grows) in [(without_journal + 100, false), (without_journal + 10_000, true)] {
        let (world, node) = world(5);
        world.block_on(async {
            let store = open_many(&node, Duration::from_micros(micros)).await;
            for n in 0..=MANY {
                store.assign(spec(n, 0, LogConfig { durability: Durability::Written, ..small_config() }));
                store.append(id(n), batch_of(&[0], 8), LOCAL).await.expect("acked");
                flush(&store, id(n)).await;
            }
            append_behind_many(&node, &store, 4).await;
            assert_eq!(journal_files(&node) > 3, grows, "a start may take {micros} µs");
        });
    }
}
