//! The requests that a store bills.

use super::{BATCH_BYTES, Broker, RECORDS, SECOND, Single, partition, small_options};
use crate::shard::Orphans;
use crate::{Options, Tiers};
use coreline_cluster::backup_holds::Holds;
use coreline_io::Clock;
use coreline_io::objects::ObjectFaults;
use futures_util::future::join;
use std::rc::Rc;

const BACKUPS: u64 = 300;

/// Returns a partition whose every fourth batch closes a segment, and whose retention keeps 10 batches.
fn active(keeps_backups: bool) -> Single {
    let options =
        Options { object_bytes: 100 * *BATCH_BYTES as usize, page_entries: 256, keeps_backups, ..small_options() };
    let first = Single::new(1, [], options);
    let broker = Broker::new(1, 4, 10 * *BATCH_BYTES);
    let broker =
        Rc::new(Broker { identity: Rc::clone(&first.broker.identity), ..Rc::into_inner(broker).expect("it is new") });
    let (runtime, store) = (first.tiers.rt.clone(), Rc::new(first.store.clone()));
    let tiers = Tiers::new(runtime, store, "one", broker.clone(), first.jobs.clone(), options);
    Single { broker, tiers, ..first }
}

async fn pass(single: &Single) {
    single.tiers.rt.sleep(SECOND).await;
    single.tiers.pass().await;
    single.tiers.clean_up().await;
}

/// Takes backups of one new batch each. After each, the kept backups need the last `held` batches, if that is given.
fn back_up(single: &Single, times: u64, held: Option<i64>) {
    single.world.block_on(async {
        for _ in 0..times {
            single.broker.append(0);
            single.tiers.upload_to(partition(0), single.broker.end()).await.expect("the store works");
            if let Some(batches) = held {
                let starts = vec![(partition(0), (single.broker.end() - batches * RECORDS).max(0))];
                single.tiers.hold(Holds { starts, all_after: Some(1), ..Holds::default() });
            }
            pass(single).await;
            pass(single).await;
        }
    });
}

#[test]
fn records_that_are_held_for_kept_backups_cost_no_further_write() {
    let single = active(true);
    back_up(&single, 60, Some(40));
    let before = single.stats();
    back_up(&single, BACKUPS, Some(40));
    let after = single.stats();
    assert_eq!(after.writes.count - before.writes.count, 2 * BACKUPS);
    assert!(after.reads.count - before.reads.count <= BACKUPS / 3, "{before:?}, then {after:?}");
    assert!((40..=40 + 62).contains(&single.data_keys().len()), "{} objects", single.data_keys().len());
    assert_eq!(single.read_all().expect("it reads").0, single.broker.end() - 10 * RECORDS);
}

#[test]
fn a_backup_costs_an_active_partition_two_writes_and_its_expired_objects_are_deleted() {
    let single = active(false);
    back_up(&single, 20, None);
    let before = single.stats();
    back_up(&single, BACKUPS, None);
    let after = single.stats();
    assert_eq!(after.writes.count - before.writes.count, 2 * BACKUPS);
    // 5 sweeps. Subfolders are small in tests, so each lists several.
    assert!(after.reads.count - before.reads.count <= BACKUPS / 5, "{before:?}, then {after:?}");
    assert!(single.data_keys().len() <= 10 + 62, "expired objects wait for 120 intervals at most");
    assert_eq!(single.broker.start(), single.broker.end(), "local records are deleted with the backups");
    assert_eq!(single.read_all().expect("it reads").0, single.broker.end() - 10 * RECORDS);

    single.world.block_on(async {
        for _ in 0..15 {
            pass(&single).await;
        }
    });
    assert_eq!(single.data_keys().len(), 10, "without further backups, they do not wait");

    // A sweep that becomes due during an upload is not forgotten.
    back_up(&single, 1, None);
    single.store.faults.set(ObjectFaults { delay: SECOND, ..ObjectFaults::default() });
    single.broker.append(0);
    let led = single.tiers.led(partition(0)).expect("it leads");
    let meanwhile = async {
        single.tiers.rt.sleep(SECOND / 2).await;
        led.sweep_expired();
    };
    single
        .world
        .block_on(join(single.tiers.upload_to(partition(0), single.broker.end()), meanwhile))
        .0
        .expect("it uploads");
    assert_eq!(led.orphans.get(), Orphans::Expired);
}

#[test]
fn a_leader_that_may_have_been_replaced_lets_nothing_expire() {
    let single = active(false);
    single.broker.is_in_doubt.set(true);
    back_up(&single, 20, None);
    assert_eq!((single.read_all().expect("it reads").0, single.broker.start()), (0, 0));
    single.broker.is_in_doubt.set(false);
    back_up(&single, 1, None);
    assert_eq!(single.read_all().expect("it reads").0, single.broker.end() - 10 * RECORDS);
}
