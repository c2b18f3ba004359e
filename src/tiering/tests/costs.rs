//! What backups cost tiered storage.

use super::{BATCH_BYTES, Broker, RECORDS, SECOND, Single, partition, small_options};
use crate::{Options, TierError, Tiers};
use std::rc::Rc;

/// Returns a partition whose every fourth batch closes a segment, and whose retention keeps 10 batches.
fn active(copy_bytes_per_second: u64) -> Single {
    let options = Options { object_bytes: *BATCH_BYTES as usize, copy_bytes_per_second, ..small_options() };
    let first = Single::new(1, [], options);
    let broker = Broker::new(1, 4, 10 * *BATCH_BYTES);
    let broker =
        Rc::new(Broker { identity: Rc::clone(&first.broker.identity), ..Rc::into_inner(broker).expect("it is new") });
    let (runtime, store) = (first.tiers.rt.clone(), Rc::new(first.store.clone()));
    let tiers = Tiers::new(runtime, store, "one", broker.clone(), first.jobs.clone(), options);
    Single { broker, tiers, ..first }
}

/// Uploads one new batch before each pass.
fn upload(single: &Single, times: u64) {
    single.world.block_on(async {
        for _ in 0..times {
            single.broker.append(0);
            let led = single.tiers.led(partition(0)).expect("it leads");
            single.tiers.upload_some(&led, single.broker.end(), || {}).await.expect("the store works");
            single.tiers.rt.sleep(SECOND).await;
            single.tiers.pass().await;
        }
    });
}

#[test]
fn a_backup_learns_what_is_uploaded_without_a_request() {
    let single = active(u64::MAX);
    upload(&single, 2);
    (0..9).for_each(|time| single.broker.append(time));
    let before = single.bucket.borrow().requests;
    let manifest = single.world.block_on(single.tiers.uploaded(partition(0))).expect("it leads");
    assert_eq!((manifest.end, single.bucket.borrow().requests), (2 * RECORDS, before));
}

#[test]
fn backups_keep_to_the_quota_but_do_not_wait_for_tiered_uploads() {
    let single = active(1000);
    let (tiers, rt) = (&single.tiers, &single.tiers.rt);
    single.world.block_on(async {
        let began = rt.now();
        let _ = tiers.copy_pace.book(began.since_start(), 60_000);
        tiers.admit_upload(2000).await;
        tiers.admit_upload(2000).await;
        assert_eq!(rt.now().since(began).as_secs(), 2);
        assert_eq!(tiers.copy_pace.book(began.since_start(), 0).begins_in.as_secs(), 64);
    });
}

#[test]
fn backups_wait_for_tiered_uploads_while_a_disk_is_nearly_full() {
    let single = active(1000);
    let (tiers, rt) = (&single.tiers, &single.tiers.rt);
    single.broker.is_short_of_space.set(true);
    single.world.block_on(async {
        let began = rt.now();
        let _ = tiers.copy_pace.book(began.since_start(), 60_000);
        tiers.admit_upload(2000).await;
        assert_eq!(rt.now().since(began).as_secs(), 60);
    });
}

#[test]
fn a_leader_that_may_have_been_replaced_acknowledges_no_deletion() {
    let single = active(u64::MAX);
    upload(&single, 2);
    let delete = || single.world.block_on(single.tiers.delete_records(partition(0), 1));
    single.broker.is_in_doubt.set(true);
    assert!(matches!(delete(), Err(TierError::NotLeader)));
    single.broker.is_in_doubt.set(false);
    assert_eq!(delete().expect("it leads"), 1);
}

#[test]
fn a_leader_that_may_have_been_replaced_lets_nothing_expire() {
    let single = active(u64::MAX);
    single.broker.is_in_doubt.set(true);
    upload(&single, 20);
    assert_eq!((single.read_all().expect("it reads").0, single.broker.start()), (0, 0));
    single.broker.is_in_doubt.set(false);
    upload(&single, 1);
    assert_eq!(single.read_all().expect("it reads").0, single.broker.end() - 10 * RECORDS);
}
