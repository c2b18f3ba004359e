//! The requests that a store bills.

use super::{BATCH_BYTES, Broker, RECORDS, SECOND, Single, partition, small_options};
use crate::shard::Orphans;
use crate::{Options, Tiers};
use coreline_io::Clock;
use coreline_io::objects::ObjectFaults;
use futures_util::future::join;
use std::rc::Rc;

/// Each backup uploads one batch, every fourth closes a segment, and retention keeps 10.
#[test]
fn a_backup_costs_an_active_partition_two_writes_and_its_expired_objects_are_deleted() {
    const BACKUPS: u64 = 300;
    let options = Options { object_bytes: 100 * *BATCH_BYTES as usize, page_entries: 256, ..small_options() };
    let first = Single::new(1, [], options);
    let broker = Broker::new(1, 4, 10 * *BATCH_BYTES);
    let broker =
        Rc::new(Broker { identity: Rc::clone(&first.broker.identity), ..Rc::into_inner(broker).expect("it is new") });
    let (runtime, store) = (first.tiers.rt.clone(), Rc::new(first.store.clone()));
    let tiers = Tiers::new(runtime.clone(), store, "one", broker.clone(), first.jobs.clone(), options);
    let single = Single { broker, tiers, ..first };
    let pass = async || {
        runtime.sleep(SECOND).await;
        single.tiers.pass().await;
        single.tiers.clean_up().await;
    };
    let back_up = |times| {
        single.world.block_on(async {
            for _ in 0..times {
                single.broker.append(0);
                single.tiers.upload_to(partition(0), single.broker.end()).await.expect("the store works");
                pass().await;
                pass().await;
            }
        });
    };
    back_up(20);
    let before = single.stats();
    back_up(BACKUPS);
    let after = single.stats();
    assert_eq!(after.writes.count - before.writes.count, 2 * BACKUPS);
    // 5 sweeps. Subfolders are small in tests, so each lists several.
    assert!(after.reads.count - before.reads.count <= BACKUPS / 5, "{before:?}, then {after:?}");
    assert!(single.data_keys().len() <= 10 + 62, "expired objects wait for 120 intervals at most");
    assert_eq!(single.broker.start(), single.broker.end(), "local records are deleted with the backups");
    assert_eq!(single.read_all().expect("it reads").0, single.broker.end() - 10 * RECORDS);

    single.world.block_on(async {
        for _ in 0..15 {
            pass().await;
        }
    });
    assert_eq!(single.data_keys().len(), 10, "without further backups, they do not wait");

    // A sweep that becomes due during an upload is not forgotten.
    back_up(1);
    single.store.faults.set(ObjectFaults { delay: SECOND, ..ObjectFaults::default() });
    single.broker.append(0);
    let led = single.tiers.led(partition(0)).expect("it leads");
    let meanwhile = async {
        runtime.sleep(SECOND / 2).await;
        led.sweep_expired();
    };
    single
        .world
        .block_on(join(single.tiers.upload_to(partition(0), single.broker.end()), meanwhile))
        .0
        .expect("it uploads");
    assert_eq!(led.orphans.get(), Orphans::Expired);
}
