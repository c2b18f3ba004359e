//! The handle of a log on a shard with several disks: which store it calls, and when it stops waiting for a disk.

use super::harness::*;
use crate::*;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::PartitionId;
use std::cell::Cell;
use std::rc::Rc;

/// One disk, whose store the test takes away from reads or from appends.
struct Disk {
    store: Store,
    alarm: Rc<Alarm>,
    has_log: Cell<bool>,
    takes_appends: Cell<bool>,
}

impl Disk {
    fn new(store: Store) -> Self {
        Self { store, alarm: Rc::new(Alarm::new("d".into())), has_log: Cell::new(true), takes_appends: Cell::new(true) }
    }
}

impl Routes for Disk {
    fn store_of(&self, _: PartitionId) -> Option<Routed<'_>> {
        self.has_log.get().then_some((&self.store, Some(&self.alarm)))
    }

    fn store_for_appends(&self, _: PartitionId) -> Option<Routed<'_>> {
        self.takes_appends.get().then_some((&self.store, Some(&self.alarm)))
    }

    fn refusal(&self, _: PartitionId) -> ReadError {
        ReadError::new(ErrorCode::NotLeaderOrFollower, "elsewhere")
    }
}

fn one(number: u64) -> Append {
    Append::batch(batch_of(&[number], 100), LOCAL, TxnAppend::default())
}

#[test]
fn each_call_finds_its_store_anew_and_appends_have_their_own() {
    let (world, node) = world(1);
    with_store(&world, &node, async |store| {
        let disk = Disk::new(store);
        let log = PartitionLog::routed(&disk, id(0));
        disk.has_log.set(false);
        log.append(one(0)).await.expect("appended");
        assert_eq!((log.appended_end(), log.local_end_offsets()), (Some(1), None));
        assert_eq!(log.size().await.map_err(|error| error.code), Err(ErrorCode::NotLeaderOrFollower));

        disk.has_log.set(true);
        disk.takes_appends.set(false);
        assert_eq!(log.append(one(1)).await.expect_err("refused").code, ErrorCode::NotLeaderOrFollower);
        assert_eq!(decode(&log.read_local(request(0, usize::MAX)).await.expect("readable")), [(0, 0)]);
    });
}

#[test]
fn a_disk_that_hangs_frees_the_request_of_a_client_and_keeps_a_coordinator_waiting() {
    let (world, node) = world(1);
    with_store(&world, &node, async |store| {
        let (disk, memory) = (Disk::new(store), Rc::new(()));
        let log = PartitionLog::routed(&disk, id(0));
        log.append(one(0)).await.expect("appended");
        let client = log.append(one(1).holding(Some(memory.clone())));
        let coordinator = log.append(one(2).until_offline());
        disk.alarm.set(Some(Trouble::Hung));
        assert_eq!(Rc::strong_count(&memory), 2);
        assert_eq!(client.await.expect_err("it gives up").code, ErrorCode::KafkaStorageError);
        assert_eq!(Rc::strong_count(&memory), 1);

        let late = log.append(one(3).until_offline());
        assert_eq!(late.await.expect_err("appends do not pile up").code, ErrorCode::KafkaStorageError);
        assert_eq!(coordinator.await.expect("it waits").0.base_offset.0, 2);
        assert_eq!(log.appended_end(), Some(3));
    });
}
