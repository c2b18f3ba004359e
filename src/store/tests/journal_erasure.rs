//! Tests the overwriting of the journal's old bytes. [`super::simulation`] also does it among crashes and disk faults.

use super::harness::*;
use coreline_formats::protocol::compact_topic::JournalErasure;
use coreline_io::TaskGroup;
use coreline_io::sim::{CrashKind, DiskOp, SimNode, run_seeds};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

const SECRET: &[u8] = b"1 Example Street";

fn journal_has_secret(node: &SimNode) -> bool {
    let journals = paths(node).into_iter().filter(|path| path.ends_with(".journal"));
    journals.filter_map(|path| node.file_contents(path)).any(|bytes| bytes.windows(SECRET.len()).any(|at| at == SECRET))
}

/// Appends the secret to partition 1. A file has space for 32 of these frames.
async fn write_secrets(store: &Store, count: u64) {
    for _ in 0..count {
        store.append(id(1), one_record(NOW, None, SECRET), LOCAL).await.expect("acked");
    }
}

async fn erase(node: &SimNode, store: &Store) {
    store.erase_journal();
    until(node, || store.journal_erasure() == JournalErasure::Done).await;
}

/// The power fails at a random step of an erasure, beside appends. The next process then erases to the end.
#[test]
fn an_erasure_loses_no_record_and_leaves_no_old_byte_whenever_the_power_fails() {
    run_seeds(40, |seed| {
        let (world, node) = world(seed);
        let (rng, acked) = (world.rng(), Rc::new(Cell::new(0)));
        let secrets = 1 + rng.below(120);
        with_store(&world, &node, async |store| {
            write_secrets(&store, secrets).await;
            store.erase_journal();
            let (rt, acked, pause) = (node.runtime(), Rc::clone(&acked), Duration::from_micros(rng.below(20_000)));
            drop(node.runtime().spawn(TaskGroup::Requests, "client", async move {
                loop {
                    store.append(id(0), batch_of(&[acked.get()], 100), LOCAL).await.expect("acked");
                    acked.set(acked.get() + 1);
                    rt.sleep(pause).await;
                }
            }));
            world.handle().sleep(Duration::from_micros(rng.below(150_000))).await;
        });
        for is_erased in [false, true] {
            node.crash_by(CrashKind::PowerLoss);
            node.restart();
            assert!(!(is_erased && journal_has_secret(&node)), "the zeros are durable");
            with_store(&world, &node, async |store| {
                if !is_erased {
                    erase(&node, &store).await;
                }
                let ends = store.log(id(1)).load_local_offsets().await.expect("loads");
                assert_eq!(ends.log_end.0, secrets as i64);
                assert!(read_all(&store, id(0), 0, 1 << 20).await.len() as u64 >= acked.get());
            });
        }
    });
}

#[test]
fn appends_do_not_wait_for_the_flushes_of_an_erasure() {
    let (world, node) = world(1);
    with_store(&world, &node, async |store| {
        write_secrets(&store, 1).await;
        node.disk_faults(|f| f.slow(DiskOp::Write, ".log", Duration::from_secs(30)));
        store.erase_journal();
        until_hit(&node).await;
        let began = world.handle().now();
        for n in 0..10 {
            store.append(id(0), batch_of(&[n], 100), LOCAL).await.expect("acked");
        }
        assert!(world.handle().now().since(began) < Duration::from_secs(1));
        assert_eq!((store.journal_erasure(), journal_has_secret(&node)), (JournalErasure::Pending, true));
    });
}

#[test]
fn the_records_of_a_deleted_partition_leave_the_journal() {
    for end in ["running", "shutdown", "crash"] {
        let (world, node) = world(2);
        let wait = async || world.handle().sleep(Duration::from_secs(150)).await;
        with_store(&world, &node, async |store| {
            store.erase_journal_after_deletions();
            store.append(id(0), batch_of(&[0], 100), LOCAL).await.expect("acked");
            write_secrets(&store, 40).await;
            store.delete(id(1)).await.expect("deleted");
            match end {
                "running" => wait().await,
                "shutdown" => store.shutdown().await.expect("closed"),
                _ => {}
            }
        });
        // The second process has removed the clean mark, and the third finds a journal without any lap.
        for is_last in [false, true] {
            node.crash_by(CrashKind::PowerLoss);
            node.restart();
            assert_eq!(journal_has_secret(&node), end == "crash" && !is_last, "{end}");
            world.block_on(async {
                let store = open(&node, &Fatals::default(), 1, 0).await;
                store.erase_journal_after_deletions();
                assert_eq!(read_all(&store, id(0), 0, 1 << 20).await, [(0, 0)], "{end}");
                if end == "crash" {
                    wait().await;
                }
            });
        }
    }
}

#[test]
fn the_records_of_a_moved_partition_leave_the_journal_when_its_topic_is_deleted() {
    let (world, node) = world(3);
    with_store(&world, &node, async |store| {
        store.erase_journal_after_deletions();
        write_secrets(&store, 1).await;
        store.hand_over(store.withdraw(id(1)).expect("it is here")).await.expect("handed over");
        for is_erased in [false, true] {
            world.handle().sleep(Duration::from_secs(150)).await;
            assert_eq!(journal_has_secret(&node), !is_erased);
            store.topics_deleted([id(1).topic]);
        }
    });
}

#[test]
fn the_only_file_of_a_journal_is_erased_although_no_lap_is_needed() {
    let (world, node) = world(1);
    with_store(&world, &node, async |store| {
        write_secrets(&store, 1).await;
        flush(&store, id(1)).await;
        assert_eq!(paths(&node).iter().filter(|path| path.ends_with(".journal")).count(), 1);
        store.erase_journal();
        world.handle().sleep(Duration::from_secs(5)).await;
        assert_eq!((store.journal_erasure(), journal_has_secret(&node)), (JournalErasure::Done, false));
    });
}
