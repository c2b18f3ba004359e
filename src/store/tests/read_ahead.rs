//! Tests of how much readers of old records take from the device, from memory, and from the commits beside them.

use super::harness::*;
use super::reading::numbers;
use crate::*;
use coreline_formats::log::log_config::LogConfig;
use coreline_io::sim::{DiskOp, SimNode};
use futures_util::FutureExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::Duration;

const BATCH_BYTES: u64 = 50_000;
const MIB: u64 = 1 << 20;
const DEVICE_TIME: Duration = Duration::from_millis(50);

/// A store whose logs are loaded, and only on the disk.
struct Backlog {
    node: SimNode,
    store: Store,
    /// The machine's free memory.
    spare: Arc<AtomicI64>,
}

impl Backlog {
    /// Reads at most `batches` from `offset` on, checks them, and advances the offset.
    async fn read(&self, log: u32, offset: &mut u64, batches: u64) {
        let asked = request(*offset as i64, (batches * (BATCH_BYTES + 100)) as usize);
        for number in numbers(self.store.log(id(log)).read_local(asked).await) {
            assert_eq!(number, *offset);
            *offset += 1;
        }
    }

    /// Returns how many batches the device has delivered.
    fn device_batches(&self) -> u64 {
        self.store.stats().device_read_bytes / batch_of(&[0], BATCH_BYTES as usize).len() as u64
    }

    fn memory(&self) -> u64 {
        self.store.stats().cache_bytes
    }

    async fn waits_of(&self, log: u32, asked: ReadRequest) -> DiskWaits {
        let waits = DiskWaits::default();
        assert!(!numbers(self.store.log(id(log)).read_local_timed(asked, &waits).await).is_empty());
        waits
    }
}

fn with_backlog(logs: u32, batches: u64, memory: u64, test: impl AsyncFnOnce(Backlog)) {
    let ((world, node), spare) = (world(batches), Arc::new(AtomicI64::new(i64::MAX)));
    world.block_on(async {
        let open = async || {
            let spare = Arc::clone(&spare);
            let options = StoreOptions {
                cache_bytes_grown: memory as usize,
                spare_memory: Some(Arc::new(move || spare.load(Relaxed))),
                ..dying_options(0, &Fatals::default())
            };
            let store = LogStore::open(node.runtime(), options).await.expect("the store opens");
            for log in 0..logs {
                store.assign(spec(log, 0, LogConfig { segment_bytes: 7 << 20, ..small_config() }));
                store.log(id(log)).load_local_offsets().await.expect("loads");
            }
            store
        };
        let store = open().await;
        for (log, number) in (0..logs).flat_map(|log| (0..batches).map(move |number| (log, number))) {
            store.append(id(log), batch_of(&[number], BATCH_BYTES as usize), LOCAL).await.expect("acked");
        }
        store.shutdown().await.expect("closes");
        restart(&node);
        test(Backlog { store: open().await, node: node.clone(), spare: Arc::clone(&spare) }).await;
    });
}

#[test]
fn a_reader_of_many_logs_takes_each_byte_once_whatever_the_memory() {
    for memory in [MIB, 64 * MIB] {
        with_backlog(12, 24, memory, async |backlog| {
            let mut offsets = [0; 12];
            while offsets != [24; 12] {
                for (log, offset) in (0..).zip(&mut offsets) {
                    backlog.read(log, offset, 3).await;
                    assert!(backlog.memory() <= memory * 5 / 4, "{} of {memory} bytes", backlog.memory());
                }
            }
            assert!(backlog.device_batches() <= 12 * 25, "{} with {memory} bytes", backlog.device_batches());
        });
    }
}

#[test]
fn memory_is_used_only_while_another_reader_follows_and_the_machine_has_it() {
    with_backlog(1, 1000, 256 * MIB, async |backlog| {
        let (mut ahead, mut behind) = (0, 0);
        while ahead < 1000 {
            backlog.read(0, &mut ahead, 20).await;
            assert!(backlog.memory() <= 30 * MIB, "a single reader has {} bytes", backlog.memory());
        }
        assert_eq!(backlog.device_batches(), 1000);
        until(&backlog.node, || backlog.memory() == 0).await;

        for is_short in [false, true] {
            let before = backlog.device_batches();
            (ahead, behind) = (0, behind % 1000);
            backlog.read(0, &mut behind, 1).await;
            while ahead < 1000 {
                backlog.read(0, &mut ahead, 20).await;
            }
            if is_short {
                backlog.spare.store(-(1 << 30), Relaxed);
                backlog.node.runtime().sleep(Duration::from_millis(1100)).await;
                assert!(backlog.memory() < MIB, "{} bytes", backlog.memory());
            }
            while behind < 1000 {
                backlog.read(0, &mut behind, 20).await;
            }
            assert_eq!(backlog.device_batches() - before > 1000, is_short);
        }
    });
}

#[test]
fn a_replay_leaves_the_newest_records_in_memory() {
    with_backlog(2, 100, MIB, async |backlog| {
        backlog.store.append(id(1), batch_of(&[100], 1000), LOCAL).await.expect("acked");
        flush(&backlog.store, id(1)).await;
        let mut offset = 0;
        while offset < 100 {
            backlog.read(0, &mut offset, 5).await;
        }
        assert!(backlog.waits_of(1, request(100, 2000)).await.device.get().is_zero());
        assert!(!backlog.waits_of(0, request(0, 51_000)).await.device.get().is_zero(), "the replay did not fit");
    });
}

#[test]
fn a_reader_that_continues_does_not_wait_also_beside_9_others() {
    with_backlog(1, 200, 64 * MIB, async |backlog| {
        for step in 0..20 {
            for reader in 0..10 {
                let waits = backlog.waits_of(0, request(reader * 20 + step, 51_000)).await;
                assert!(step < 2 || waits.device.get().is_zero(), "reader {reader} waits in step {step}");
            }
            backlog.node.runtime().sleep(Duration::from_millis(100)).await;
            assert!(backlog.store.reader.is_idle());
        }
        assert_eq!(backlog.device_batches(), 200);
    });
}

#[test]
fn a_seek_reads_little_and_a_repeated_read_is_no_second_reader() {
    with_backlog(1, 800, 256 * MIB, async |backlog| {
        backlog.read(0, &mut 700, 1).await;
        backlog.read(0, &mut 750, 5).await;
        assert!(backlog.device_batches() <= 9, "{} batches", backlog.device_batches());
        let mut offset = 0;
        backlog.read(0, &mut offset, 20).await;
        backlog.read(0, &mut offset.clone(), 20).await;
        while offset < 800 {
            backlog.read(0, &mut offset, 20).await;
            backlog.node.runtime().sleep(Duration::from_millis(50)).await;
        }
        assert!(backlog.memory() <= 32 * MIB, "{} bytes", backlog.memory());
    });
}

#[test]
fn prepared_reads_overlap() {
    with_backlog(4, 2, 64 * MIB, async |backlog| {
        backlog.node.disk_faults(|f| f.slow(DiskOp::Read, ".log", DEVICE_TIME));
        let (asked, mut waited) = (request(0, 51_000), Duration::ZERO);
        (0..4).for_each(|log| assert_eq!(backlog.store.log(id(log)).prepare_read(asked), Some(51_000)));
        for log in 0..4 {
            waited += backlog.waits_of(log, asked).await.device.get();
        }
        assert!((DEVICE_TIME / 2..2 * DEVICE_TIME).contains(&waited), "{waited:?}");
    });
}

#[test]
fn reads_take_turns_beside_commits_but_do_not_wait_for_one() {
    with_backlog(3, 100, 64 * MIB, async |backlog| {
        backlog.read(2, &mut 0, 1).await;
        backlog.node.disk_faults(|f| f.slow(DiskOp::Read, ".log", DEVICE_TIME));
        assert!(backlog.waits_of(0, request(0, 3 << 20)).await.budget.get() < DEVICE_TIME / 2);
        backlog.store.append(id(2), batch_of(&[100], 10), LOCAL).await.expect("acked");
        backlog.node.disk_faults(|f| f.slow(DiskOp::Write, ".journal", Duration::from_secs(5)));
        let mut stuck = Box::pin(backlog.store.append(id(2), batch_of(&[101], 10), LOCAL));
        assert!(stuck.as_mut().now_or_never().is_none());
        let (first, second) = (backlog.waits_of(1, request(0, 1 << 20)), backlog.waits_of(2, request(50, 1 << 20)));
        let (first, second) = futures_util::join!(first, second);
        assert!(first.budget.get() + second.budget.get() > DEVICE_TIME / 2, "{first:?} and {second:?}");
        assert!(stuck.now_or_never().is_none());
    });
}

/// Their checksums are checked. Most of these batches lie in two pieces.
#[test]
fn followers_get_old_records() {
    with_backlog(1, 12, 0, async |backlog| {
        let asked = ReadRequest { isolation: Isolation::Replica, ..request(0, 1 << 20) };
        assert_eq!(numbers(backlog.store.log(id(0)).read_local(asked).await), (0..12).collect::<Vec<u64>>());
        assert_eq!(backlog.device_batches(), 12);
    });
}
