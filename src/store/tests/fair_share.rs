//! Tests of light clients beside heavy ones. Times are those of the simulation.

use super::harness::*;
use crate::*;
use coreline_formats::log::log_config::LogConfig;
use coreline_io::sim::{DiskFaults, DiskOp, SimNode, SimOptions, SimWorld};
use futures_util::future::{join, join_all};
use futures_util::{FutureExt, poll};
use std::pin::pin;
use std::time::Duration;

const PARTITIONS: u32 = 40;
const LIGHT: u32 = 0;
const SYNC: Duration = Duration::from_millis(1);
const WINDOW: usize = 64 << 10;

/// Runs `work` on a store whose partitions have segments, and whose syncs take 1 ms.
fn on_steady_disk(tune: impl FnOnce(&mut StoreOptions), work: impl AsyncFnOnce(&SimNode, &Store)) {
    let write = Duration::from_micros(1);
    let (disk_write, disk_sync, timer_slack) = (write..=write, SYNC..=SYNC, Duration::ZERO);
    let options = SimOptions { disk_write, disk_sync, disk_slow_one_in: 0, timer_slack, ..SimOptions::default() };
    let world = SimWorld::new(1, options);
    let (node, fatals) = (world.node("a"), Fatals::default());
    world.block_on(async {
        let mut options = StoreOptions::new(SimNode::DATA_DIR, 0, small_options(0, &fatals).fatal);
        (options.journal_file_bytes, options.group_bytes_max, options.direct_bytes_min) = (1 << 20, 32 << 10, 16 << 10);
        options.window_bytes_max = WINDOW;
        tune(&mut options);
        let store = LogStore::open(node.runtime(), options).await.expect("the store opens");
        let config = LogConfig { segment_bytes: 1 << 30, ..small_config() };
        (0..PARTITIONS).for_each(|n| store.assign(spec(n, 1, config.clone())));
        store.assignments_complete();
        for n in 0..PARTITIONS {
            store.append(id(n), batch_of(&[0], 20 << 10), LOCAL).await.expect("acked");
        }
        work(&node, &store).await;
    });
}

/// Appends a record of a light client. Returns how many syncs it has waited for.
async fn light_append(node: &SimNode, store: &Store) -> f64 {
    let began = node.runtime().now();
    store.log(id(LIGHT)).favour(began);
    store.append(id(LIGHT), batch_of(&[1], 100), LOCAL).await.expect("acked");
    node.runtime().now().since(began).div_duration_f64(SYNC)
}

/// Appends `batches` batches of `bytes` to each other partition. The future waits for all, and checks their offsets.
fn heavy_appends(store: &Store, batches: i64, bytes: usize) -> impl Future<Output = ()> {
    let ids = (1..PARTITIONS).flat_map(|n| (0..batches).map(move |_| id(n)));
    let append = |id| (store.log(id).appended_end().expect("loaded"), store.append(id, batch_of(&[2], bytes), LOCAL));
    let (expected, appends): (Vec<_>, Vec<_>) = ids.map(append).unzip();
    join_all(appends).map(move |all| assert!(all.into_iter().map(|a| a.expect("acked").base_offset.0).eq(expected)))
}

#[test]
fn a_light_append_overtakes_the_backlog_of_the_journal() {
    on_steady_disk(
        |_| {},
        async |node, store| {
            light_append(node, store).await;
            let mut heavy = pin!(heavy_appends(store, 1, 7 << 10));
            let syncs = light_append(node, store).await;
            assert!(syncs < 2.5 && poll!(&mut heavy).is_pending(), "{syncs} syncs");
            heavy.await;
        },
    );
}

#[test]
fn a_transfer_waits_a_moment_only_for_the_commit_of_a_light_client() {
    on_steady_disk(
        |_| {},
        async |node, store| {
            let rt = node.runtime();
            let micros_waited = async || {
                let began = rt.now();
                store.log(id(1)).yield_to_light_clients().await;
                rt.now().since(began).as_micros()
            };
            let after = async |micros| {
                rt.sleep(Duration::from_micros(micros)).await;
                micros_waited().await
            };
            let (_, waited) = join(store.append(id(2), batch_of(&[1], 100), LOCAL), after(100)).await;
            assert_eq!(waited, 0, "there is no light client");
            let (_, waited) = join(light_append(node, store), after(100)).await;
            assert!((500..600).contains(&waited), "{waited} µs of a long commit");
            assert_eq!(after(100_000).await, 0, "there is no commit");
            let (syncs, waited) = join(light_append(node, store), after(800)).await;
            let rest = ((syncs * 1000.0) as u128 - 800).min(500);
            assert!(waited.abs_diff(rest) < 100, "{waited} µs of the last {rest} of a commit");
        },
    );
}

#[test]
fn direct_writes_stay_within_the_window_only_beside_a_light_client() {
    on_steady_disk(
        |_| {},
        async |node, store| {
            let backlog = ((PARTITIONS - 1) * 8 * (8 << 10)) as usize;
            let syncs_of_backlog = async || {
                let began = node.runtime().now();
                heavy_appends(store, 8, 8 << 10).await;
                node.runtime().now().since(began).div_duration_f64(SYNC) as usize
            };
            assert!(syncs_of_backlog().await < 5);
            light_append(node, store).await;
            // Writes have whole batches, and the window is sometimes halved. The last batches of a partition use the journal.
            let syncs = syncs_of_backlog().await;
            assert!((backlog / WINDOW * 3 / 4..backlog / WINDOW * 3).contains(&syncs), "{syncs} syncs");
            node.runtime().sleep(Duration::from_secs(12)).await;
            assert!(syncs_of_backlog().await < 10, "the light client has left");
        },
    );
}

#[test]
fn heavy_clients_wait_for_slow_flushes_and_light_ones_do_not() {
    on_steady_disk(
        |options| options.unflushed_bytes_max = 512 << 10,
        async |node, store| {
            light_append(node, store).await;
            node.disk_faults(|faults| faults.slow(DiskOp::Write, ".log", Duration::from_secs(2)));
            heavy_appends(store, 1, 7 << 10).await;
            let mut heavy = pin!(heavy_appends(store, 1, 7 << 10));
            for _ in 0..50 {
                let syncs = light_append(node, store).await;
                assert!(syncs < 5.0, "{syncs} syncs");
            }
            assert!(poll!(&mut heavy).is_pending());
            node.disk_faults(DiskFaults::clear);
            heavy.await;
        },
    );
}

#[test]
fn a_preallocated_journal_is_not_filled_again_and_survives_a_crash() {
    let world = SimWorld::new(1, SimOptions::default());
    let (node, fatals) = (world.node("a"), Fatals::default());
    world.block_on(async {
        let open = async || {
            let store = LogStore::open(node.runtime(), small_options(0, &fatals)).await.expect("the store opens");
            store.assign(spec(0, 1, small_config()));
            store.assignments_complete();
            store.preallocate_journal();
            store
        };
        let store = open().await;
        store.append(id(0), batch_of(&[0], 10), LOCAL).await.expect("acked");
        node.runtime().sleep(Duration::from_secs(2)).await;
        let sizes = || node.files().into_iter().filter(|(path, _)| path.to_string_lossy().ends_with(".journal"));
        assert_eq!(sizes().map(|(_, size)| size).collect::<Vec<_>>(), [128 << 10; 3]);
        store.append(id(0), batch_of(&[1], 10), LOCAL).await.expect("acked");
        node.crash();
        node.restart();
        let store = open().await;
        assert_eq!(store.append(id(0), batch_of(&[2], 10), LOCAL).await.expect("acked").base_offset.0, 2);
    });
}
