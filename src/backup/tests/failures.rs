//! What backups do if a part of the cluster cannot be copied.

use super::model::{INTERVAL, World, id};
use crate::attempt::Outcome;
use crate::consistent_cut::Mode;
use crate::format::PACKS_FROM;
use crate::{Archive, Backup, Head, Latest, Nodes};
use bytes::Bytes;
use coreline_cluster::controller::{MetadataRecord, PartitionImage};
use coreline_formats::ids::{BrokerId, LeaderEpoch, PartitionId};
use coreline_formats::log::batch::BatchBuilder;
use coreline_formats::protocol::topic_name::STATE_TOPIC;
use coreline_io::TaskGroup;
use coreline_io::objects::{Condition, ObjectError, ObjectStore, Response, Version};
use coreline_io::sim::{SimObjects, SimOptions, SimWorld};
use coreline_jobs::PATIENCE;
use futures_util::future::join;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::future::ready;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

pub(super) fn simulate(test: impl AsyncFnOnce(&Rc<World>)) {
    let simulator = SimWorld::new(1, SimOptions::default());
    let world = World::new(&simulator.node("all").runtime());
    simulator.block_on(test(&world));
}

impl World {
    /// Appends 10 records to each of `plain-0` and `lossy-0` on broker 0, and `table-0` on broker 2.
    pub(super) fn produce(&self) {
        for topic in ["plain", "lossy", "table"].repeat(10) {
            self.append(id(topic, 0), |offset, epoch| BatchBuilder::default().push(0, None, None).build(offset, epoch));
        }
    }

    fn take_offline(&self, id: PartitionId) {
        let before = self.partition(id);
        let offline =
            PartitionImage { leader: BrokerId(-1), leader_epoch: LeaderEpoch(before.leader_epoch.0 + 1), ..before };
        self.apply(&MetadataRecord::PartitionsChanged { topic: id.topic, partitions: vec![(id.index, offline)] });
    }

    pub(super) async fn head(&self) -> Head {
        self.archive().head().await.expect("intact").expect("a head").0
    }

    /// Reads a backup, and checks that all its chunks exist.
    async fn whole(&self, backup: Option<Latest>) -> Backup {
        let backup =
            self.archive().backup(backup.expect("a backup").index).await.expect("no faults").expect("an index");
        let names = self.archive().names().await.expect("no faults");
        assert!(backup.chunks().all(|(_, chunk)| names.contains(&chunk.name)), "a chunk is missing");
        backup
    }

    fn problem(&self) -> String {
        self.jobs.stuck().into_iter().map(|stuck| stuck.cause).collect()
    }
}

fn ends(backup: &Backup) -> [i64; 3] {
    ["plain", "lossy", "table"].map(|topic| backup.chains[&id(topic, 0)].end)
}

#[test]
fn an_offline_partition_is_named_and_holds_up_no_other() {
    for (offline, expected) in [("plain", [10, 20, 20]), (STATE_TOPIC, [20, 20, 20])] {
        simulate(async |world| {
            let driver = Rc::new(world.driver(0));
            let running = Rc::clone(&driver);
            drop(world.rt.spawn(TaskGroup::Background, "driver", async move { running.run().await }));
            world.produce();
            world.rt.sleep(2 * SECOND).await;
            assert_eq!(world.problem(), "");

            world.take_offline(id(offline, 0));
            world.rt.sleep(SECOND).await;
            world.produce();
            world.rt.sleep(10 * SECOND).await;
            let head = world.head().await;
            assert_eq!(ends(&world.whole(head.latest).await), [10, 10, 10]);
            assert_eq!(ends(&world.whole(head.additions.partial).await), expected);
            assert!(world.rt.wall_ms() - head.additions.partial.expect("checked").time_ms < 2000);
            assert!(driver.age() > Some(10 * SECOND), "the age is that of the complete backup");
            assert!(world.problem().contains(&format!("{offline}-0")), "{}", world.problem());

            world.elect(id(offline, 0));
            world.rt.sleep(3 * SECOND).await;
            let head = world.head().await;
            assert_eq!((ends(&world.whole(head.latest).await), head.additions.partial), ([20, 20, 20], None));
            assert!(world.problem().is_empty() && driver.age() < Some(3 * INTERVAL));
        });
    }
}

#[test]
fn a_cluster_without_a_backup_says_so() {
    simulate(async |world| {
        world.take_offline(id("plain", 0));
        let driver = world.driver(0);
        drop(world.rt.spawn(TaskGroup::Background, "driver", async move { driver.run().await }));
        world.rt.sleep(5 * SECOND).await;
        assert_eq!(world.problem(), "no complete backup is known: plain-0 cannot be copied: it has no leader");
        world.elect(id("plain", 0));
        world.rt.sleep(2 * SECOND).await;
        assert!(world.problem().is_empty() && !world.whole(world.head().await.latest).await.is_partial());
    });
}

/// Starts a driver whose first backup takes 100 s: a chunk has 20 batches.
fn begin_long_backup(world: &Rc<World>) {
    for _ in 0..1000 {
        world.append(id("lossy", 0), |offset, epoch| {
            BatchBuilder::default().push(0, None, Some(&[0; 400])).build(offset, epoch)
        });
    }
    world.upload_delay.set(2 * SECOND);
    let driver = world.driver(0);
    drop(world.rt.spawn(TaskGroup::Background, "driver", async move { driver.run().await }));
}

/// Checks that nothing is stuck until the first backup is complete, and that this takes longer than a job may stand still.
async fn completes_without_problem(world: &World) {
    for seconds in 0..600 {
        world.rt.sleep(SECOND).await;
        assert_eq!(world.problem(), "", "after {seconds} s");
        if world.head().await.latest.is_some() {
            return assert!(seconds > PATIENCE.as_secs(), "it took only {seconds} s");
        }
    }
    panic!("the backup does not complete");
}

#[test]
fn a_first_backup_that_advances_is_not_stuck() {
    simulate(async |world| {
        begin_long_backup(world);
        completes_without_problem(world).await;
    });
}

#[test]
fn a_first_backup_that_advances_after_failures_is_not_stuck() {
    simulate(async |world| {
        world.take_offline(id("lossy", 0));
        begin_long_backup(world);
        world.rt.sleep(SECOND * 7 / 10).await;
        assert_eq!(world.problem(), "", "a brief failure is normal");
        world.rt.sleep(10 * SECOND).await;
        assert_eq!(world.problem(), "no complete backup is known: lossy-0 cannot be copied: it has no leader");
        world.elect(id("lossy", 0));
        world.rt.sleep(10 * SECOND).await;
        completes_without_problem(world).await;
    });
}

#[test]
fn a_first_backup_that_hangs_is_stuck() {
    simulate(async |world| {
        begin_long_backup(world);
        world.rt.sleep(20 * SECOND).await;
        world.upload_delay.set(10 * PATIENCE);
        world.rt.sleep(PATIENCE + 10 * SECOND).await;
        assert_eq!(world.problem(), "its current step has not finished");
    });
}

#[test]
fn a_first_backup_that_copies_everything_again_and_again_is_stuck() {
    simulate(async |world| {
        let elsewhere = Archive::new(Rc::new(SimObjects::new(world.rt.clone(), &Rc::default())));
        Rc::get_mut(&mut world.workers.borrow_mut()[0]).expect("not in use").archive = elsewhere;
        begin_long_backup(world);
        world.rt.sleep(1000 * SECOND).await;
        for _ in 0..30 {
            assert!(world.problem().contains("a chunk is missing"), "{}", world.problem());
            world.rt.sleep(10 * SECOND).await;
        }
    });
}

#[test]
fn chunks_that_a_broker_writes_to_another_store_do_not_make_a_backup() {
    simulate(async |world| {
        let driver = world.driver(0);
        world.produce();
        assert_eq!(driver.back_up(Mode::Strict).await, Ok(Outcome::Complete));
        let (good, mut astray) = (world.head().await.latest, world.new_worker(2));
        let elsewhere = Archive::new(Rc::new(SimObjects::new(world.rt.clone(), &Rc::default())));
        Rc::get_mut(&mut astray).expect("new").archive = elsewhere;
        world.workers.borrow_mut()[2] = astray;
        world.produce();
        assert!(
            driver
                .back_up(Mode::Strict)
                .await
                .is_err_and(|why| why.to_string().starts_with("table-0 cannot be copied"))
        );
        assert!(matches!(driver.back_up(Mode::Lenient).await, Ok(Outcome::Partial(_))));
        let head = world.head().await;
        assert_eq!((head.latest, ends(&world.whole(good).await)), (good, [10, 10, 10]));
        assert_eq!(ends(&world.whole(head.additions.partial).await), [20, 20, 10]);
    });
}

#[test]
fn records_that_are_deleted_during_a_backup_do_not_stop_it() {
    for (next_start, start, purged) in [(5, 0, None), (15, 15, Some(15)), (25, 20, Some(20))] {
        simulate(async |world| {
            let (driver, plain) = (world.driver(0), id("plain", 0));
            world.produce();
            assert_eq!(driver.back_up(Mode::Strict).await, Ok(Outcome::Complete));
            world.produce();
            world.log(plain, |log| log.next_start = Some(next_start));
            assert_eq!(driver.back_up(Mode::Strict).await, Ok(Outcome::Complete));
            let backup = world.whole(world.head().await.latest).await;
            assert_eq!((backup.chains[&plain].start, ends(&backup)), (start, [20, 20, 20]));
            assert_eq!(backup.details.expect("level 1").purged.get(&plain).copied(), purged);
        });
    }
}

#[test]
fn a_replaced_backup_stays_whole_for_the_delay() {
    simulate(async |world| {
        world.delete_delay.set(60 * SECOND);
        let (driver, archive) = (world.driver(0), world.archive());
        let back_up = async || {
            assert_eq!(driver.back_up(Mode::Strict).await, Ok(Outcome::Complete));
            world.head().await.latest
        };
        world.produce();
        let first = back_up().await;
        world.log(id("table", 0), |log| log.start = log.end);
        for _ in 0..2 {
            back_up().await;
            world.whole(first).await;
            world.rt.sleep(35 * SECOND).await;
        }
        back_up().await;
        let names = archive.names().await.expect("no faults");
        let (indexes, chunks): (Vec<_>, Vec<_>) = names.into_iter().partition(|name| name.is_marked_as_index());
        assert_eq!(
            (indexes.iter().map(|index| index.attempt - PACKS_FROM).collect(), chunks.len()),
            (vec![2, 3, 4], 1)
        );
    });
}

#[test]
fn a_partial_backup_takes_nothing_from_an_incarnation_that_has_lost_the_store() {
    simulate(async |world| {
        world.produce();
        assert_eq!(world.driver(0).back_up(Mode::Strict).await, Ok(Outcome::Complete));
        let (head, version) = world.archive().head().await.expect("intact").expect("a head");
        let other = Head { metadata_index: 1 << 32, deleted: vec![id("table", 0).topic], ..head };
        world.archive().put_head(&other, Some(version)).await.expect("no faults");
        world.superseded.set(Some(other.metadata_index));
        world.take_offline(id("plain", 0));
        let driver = world.driver(0);
        assert!(matches!(driver.back_up(Mode::Lenient).await, Ok(Outcome::Partial(_))));
        let head = world.head().await;
        assert_eq!((ends(&world.whole(head.additions.partial).await), head.deleted), ([0, 10, 10], Vec::new()));
        assert_eq!(driver.latest_ms.get(), None);
        world.whole(head.latest).await;
    });
}

#[test]
fn a_long_backup_looks_neither_like_a_dead_cluster_nor_like_a_backup() {
    simulate(async |world| {
        let driver = world.driver(0);
        assert_eq!(driver.back_up(Mode::Strict).await, Ok(Outcome::Complete));
        let first = world.head().await.latest;
        world.produce();
        world.upload_delay.set(20 * INTERVAL);
        let watch = async {
            let mut times = BTreeSet::new();
            for _ in 0..60 {
                world.rt.sleep(INTERVAL / 4).await;
                let head = world.head().await;
                assert!(head.obstacle(world.rt.wall_ms()).is_some(), "the cluster counts as dead");
                assert_eq!(head.latest, first);
                times.insert(head.written_ms);
            }
            assert!(times.len() <= 16, "{} writes in 15 intervals", times.len());
            assert!(driver.age() >= Some(15 * INTERVAL));
        };
        assert_eq!(join(driver.back_up(Mode::Strict), watch).await.0, Ok(Outcome::Complete));
        assert_eq!(ends(&world.whole(world.head().await.latest).await), [10, 10, 10]);
    });
}

#[test]
fn a_long_backup_leaves_the_head_of_a_forced_restore_alone() {
    simulate(async |world| {
        let driver = world.driver(0);
        world.produce();
        world.upload_delay.set(20 * INTERVAL);
        let restore = async {
            world.rt.sleep(INTERVAL * 5 / 2).await;
            let (mut head, version) = world.archive().head().await.expect("intact").expect("a head");
            head.begin_restore(&world.image.borrow(), Nodes::default(), 0, 0);
            world.archive().put_head(&head, Some(version)).await.expect("no faults").expect("no other writer");
            head
        };
        let (outcome, fenced) = join(driver.back_up(Mode::Strict), restore).await;
        assert!(outcome.is_err_and(|why| why.to_string().contains("a restore has changed the backup")));
        assert_eq!(world.head().await, fenced);
    });
}

/// A store that lists the folder `backup/64` until that is deleted, although it has no object.
struct WithEmptyFolder(Rc<dyn ObjectStore>, Cell<bool>);

impl ObjectStore for WithEmptyFolder {
    fn get(&self, key: &str, range: Option<Range<u64>>) -> Response<Option<(Bytes, Version)>> {
        self.0.get(key, range)
    }

    fn put(&self, key: &str, parts: Vec<Bytes>, condition: Condition) -> Response<Version> {
        self.0.put(key, parts, condition)
    }

    fn list(&self, folder: &str) -> Response<Vec<String>> {
        let (listed, empty) = (self.0.list(folder), (folder == "backup" && self.1.get()).then(|| "64".to_owned()));
        Box::pin(async move { listed.await.map(|names| names.into_iter().chain(empty).collect::<Vec<String>>()) })
    }

    fn delete(&self, key: &str) -> Response<()> {
        self.1.set(self.1.get() && key != "backup/64");
        self.0.delete(key)
    }
}

#[test]
fn an_empty_folder_is_removed() {
    simulate(async |world| {
        let store = Rc::new(WithEmptyFolder(Rc::new(world.store.clone()), Cell::new(true)));
        let mut driver = world.driver(0);
        driver.archive = Archive::new(store.clone());
        world.back_up_for(&driver, 4).await;
        assert!(!store.1.get());
    });
}

/// A store that fails each read. An attempt begins with one.
struct Failing(ObjectError);

impl ObjectStore for Failing {
    fn get(&self, _: &str, _: Option<Range<u64>>) -> Response<Option<(Bytes, Version)>> {
        Box::pin(ready(Err(self.0.clone())))
    }

    fn put(&self, _: &str, _: Vec<Bytes>, _: Condition) -> Response<Version> {
        unreachable!("the head was not read")
    }

    fn list(&self, _: &str) -> Response<Vec<String>> {
        unreachable!("the head was not read")
    }

    fn delete(&self, _: &str) -> Response<()> {
        unreachable!("the head was not read")
    }
}

#[test]
fn a_refusal_of_the_store_is_reported_at_once_and_an_outage_is_not() {
    let (refusal, outage) = (ObjectError::Refused("403".to_owned()), ObjectError::Unavailable("503".to_owned()));
    for (error, problem) in [(refusal, "object store: 403"), (outage, "")] {
        simulate(async |world| {
            let mut driver = world.driver(0);
            assert_eq!(driver.back_up(Mode::Strict).await, Ok(Outcome::Complete));
            driver.archive = Archive::new(Rc::new(Failing(error)));
            drop(world.rt.spawn(TaskGroup::Background, "driver", async move { driver.run().await }));
            world.rt.sleep(5 * SECOND).await;
            assert_eq!(world.problem(), problem);
        });
    }
}
