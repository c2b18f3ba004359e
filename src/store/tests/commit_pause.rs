//! Tests of group commits that wait for more appends. Times are those of the simulation.

use super::harness::*;
use crate::*;
use coreline_io::sim::{SimNode, SimOptions, SimWorld};
use futures_util::future::join_all;
use std::time::Duration;

const APPENDS: u64 = 200;
const SYNC: Duration = Duration::from_micros(230);

/// Runs `work` on a store with one partition, whose commits take 250 µs.
fn on_steady_disk<T>(commit_pause_max: Duration, work: impl AsyncFnOnce(&SimNode, &Store) -> T) -> T {
    let write = Duration::from_micros(20);
    let (disk_write, disk_sync, timer_slack) = (write..=write, SYNC..=SYNC, Duration::ZERO);
    let options = SimOptions { disk_write, disk_sync, disk_slow_one_in: 0, timer_slack, ..SimOptions::default() };
    let world = SimWorld::new(1, options);
    let (node, fatals) = (world.node("a"), Fatals::default());
    world.block_on(async {
        let options = StoreOptions { commit_pause_max, journal_file_bytes: 4 << 20, ..small_options(0, &fatals) };
        let store = LogStore::open(node.runtime(), options).await.expect("the store opens");
        store.assign(spec(0, 1, small_config()));
        store.assignments_complete();
        store.append(id(0), batch_of(&[0], 10), LOCAL).await.expect("acked");
        work(&node, &store).await
    })
}

/// Appends 5,000 times a second without waiting for answers. Returns the number of group commits.
async fn append_densely(node: &SimNode, store: &Store) -> u64 {
    let (before, mut answers) = (store.stats().groups, Vec::new());
    for number in 1..=APPENDS {
        answers.push(store.append(id(0), batch_of(&[number], 10), LOCAL));
        node.runtime().sleep(Duration::from_micros(200)).await;
    }
    let offsets = join_all(answers).await.into_iter().map(|answer| answer.expect("acked").base_offset.0);
    assert!(offsets.eq(1..=APPENDS as i64));
    store.stats().groups - before
}

#[test]
fn dense_appends_share_commits_unless_pauses_are_off() {
    let groups = |pause_max| on_steady_disk(pause_max, append_densely);
    let (with, without) = (groups(Duration::from_millis(1)), groups(Duration::ZERO));
    assert!(with <= APPENDS / 4 && without > APPENDS / 2, "{with} groups with pauses, {without} without");
}

#[test]
fn a_pause_ends_when_its_group_is_full() {
    on_steady_disk(Duration::from_millis(1), async |node, store| {
        append_densely(node, store).await;
        let small = store.log(id(0)).append(Append::batch(batch_of(&[0], 10), LOCAL, TxnAppend::default()));
        node.runtime().sleep(Duration::from_micros(100)).await;
        let filled = node.runtime().now();
        let rest = (0..4).map(|_| store.append(id(0), batch_of(&[0], 10), LOCAL));
        join_all(rest).await;
        assert_eq!(small.await.expect("acked").1.began, filled);
    });
}
