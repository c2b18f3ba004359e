//! Tests of the memory for flushed batches: how it follows the machine's free memory, and how it is freed.

use super::harness::*;
use crate::cache::flushed_batches::CACHE_SMALL;
use crate::*;
use bytes::Bytes;
use coreline_formats::ids::Offset;
use coreline_io::sim::SimNode;
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

const CACHE_MAX: usize = 1 << 20;
/// The size of 40 batches of 10,000 bytes, without their headers.
const FILLED: u64 = 400_000;

thread_local! {
    /// Slices of batches in memory. Each is the only user of its buffer once the store has freed the batch.
    static SLICES: RefCell<Vec<Bytes>> = const { RefCell::new(Vec::new()) };
    /// The number of batches that were free each time the store gave memory back.
    static FREE_BATCHES: RefCell<Vec<usize>> = const { RefCell::new(Vec::new()) };
    /// How often the store asked for the spare memory.
    static QUESTIONS: Cell<usize> = const { Cell::new(0) };
}

fn note_free_batches() {
    let free = SLICES.with_borrow(|slices| slices.iter().filter(|slice| slice.is_unique()).count());
    FREE_BATCHES.with_borrow_mut(|all| all.push(free));
}

/// Opens a store with one partition. `spare` is the number of bytes by which its cache may grow.
async fn open_with(node: &SimNode, cache_bytes_max: usize, spare: &Arc<AtomicI64>) -> Store {
    let spare = spare.clone();
    let options = StoreOptions {
        cache_bytes_max,
        spare_memory: Some(Arc::new(move || {
            QUESTIONS.set(QUESTIONS.get() + 1);
            spare.load(Ordering::Relaxed)
        })),
        give_back_memory: Some(note_free_batches),
        ..dying_options(0, &Fatals::default())
    };
    let store = LogStore::open(node.runtime(), options).await.expect("the store opens");
    store.assign(spec(0, 0, small_config()));
    store.assignments_complete();
    FREE_BATCHES.take();
    store
}

/// Appends 40 batches of 10,000 bytes and flushes them.
async fn fill(store: &Store) {
    for n in 0..40 {
        store.append(id(0), batch_of(&[n], 10_000), LOCAL).await.expect("acked");
    }
    flush(store, id(0)).await;
}

#[test]
fn the_cache_follows_the_free_memory() {
    let (world, node) = world(1);
    let spare = Arc::new(AtomicI64::new(CACHE_MAX as i64));
    world.block_on(async {
        let store = open_with(&node, CACHE_MAX, &spare).await;
        let cached = || store.stats().cache_bytes;
        // An answer takes effect before the next question.
        let until_asked = async |times: usize| {
            let before = QUESTIONS.get();
            until(&node, || QUESTIONS.get() >= before + times).await;
        };
        fill(&store).await;
        assert!(cached() > FILLED, "{} bytes", cached());
        until_asked(2).await;
        assert!(cached() > FILLED && FREE_BATCHES.take().is_empty(), "it stays while there is memory");
        // Memory is short.
        spare.store(-1, Ordering::Relaxed);
        until(&node, || cached() <= CACHE_SMALL as u64).await;
        until_asked(1).await;
        let steps = FREE_BATCHES.take().len();
        assert!(steps > 5, "memory was given back in {steps} steps");
        fill(&store).await;
        until_asked(2).await;
        assert!(cached() <= CACHE_SMALL as u64, "memory is short still: {} bytes", cached());
        spare.store(CACHE_MAX as i64, Ordering::Relaxed);
        until_asked(1).await;
        fill(&store).await;
        assert!(cached() > FILLED, "memory is back: {} bytes", cached());
        assert_eq!(read_all(&store, id(0), 0, 50_000).await.len(), 120);
    });
}

/// A cache of the default size needs no questions, even if one large batch takes the place of many small ones. It also
/// gives nothing back: the next batches need the memory.
#[test]
fn a_small_cache_keeps_its_limit_and_its_memory() {
    let (world, node) = world(4);
    world.block_on(async {
        let store = open_with(&node, CACHE_SMALL, &Arc::default()).await;
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        let small = [1_500; 40];
        for size in small.into_iter().chain([50_000]).chain(small) {
            store.append(id(0), batch_of(&[0], size), LOCAL).await.expect("acked");
            store.loader.flush_partition(&partition).await.expect("flushed");
            let cached = store.stats().cache_bytes;
            assert!(cached <= CACHE_SMALL as u64, "{cached} bytes after a batch of {size}");
        }
        assert!(store.stats().cache_bytes > CACHE_SMALL as u64 / 2, "the partition has much to free");
        assert!(store.delete(id(0)).await.is_ok());
        node.runtime().sleep(Duration::from_secs(1)).await;
        assert_eq!((QUESTIONS.get(), FREE_BATCHES.take()), (0, Vec::new()));
    });
}

/// To free many buffers at once would hold the core.
#[test]
fn a_partition_that_goes_leaves_memory_in_steps() {
    for way in ["deleted", "moved", "truncated"] {
        let (world, node) = world(2);
        let spare = Arc::new(AtomicI64::new(CACHE_MAX as i64));
        world.block_on(async {
            let store = open_with(&node, CACHE_MAX, &spare).await;
            fill(&store).await;
            let read = store.log(id(0)).read_local(request(0, CACHE_MAX)).await.expect("readable");
            assert_eq!((read.records.len(), store.stats().cold_bytes), (40, 0), "all of it is in memory");
            SLICES.set(read.records);
            let done = match way {
                "deleted" => store.delete(id(0)).await.is_ok(),
                "moved" => store.hand_over(store.withdraw(id(0)).expect("it is here")).await.is_ok(),
                _ => store.log(id(0)).truncate(Offset(20)).await.is_ok(),
            };
            assert!(done, "{way}");
            until(&node, || FREE_BATCHES.with_borrow(|steps| steps.last() == Some(&40))).await;
            assert_eq!(FREE_BATCHES.take(), [8, 16, 24, 32, 40], "{way}");
        });
    }
}

/// A direct write flushes batches before they are committed. Until then they must stay in memory, but no longer.
#[test]
fn what_bypasses_the_journal_leaves_memory_when_it_is_committed() {
    let (world, node) = world(3);
    world.block_on(async {
        let store = open_with(&node, 0, &Arc::default()).await;
        store.log(id(0)).load_local_offsets().await.expect("loads");
        // Together they are enough for a write to the segment without the journal.
        let appends: Vec<_> = (0..3).map(|n| store.append(id(0), batch_of(&[n], 10_000), LOCAL)).collect();
        for append in appends {
            append.await.expect("acked");
        }
        assert_eq!(store.stats().direct_writes, 1);
        let resident = store.common.partitions.get_active(id(0)).expect("assigned").with(|log| log.resident_batches());
        assert_eq!((resident, store.stats().cache_bytes), (Some(0), 0));
        assert_eq!(read_all(&store, id(0), 0, 50_000).await, [(0, 0), (1, 1), (2, 2)]);
    });
}
