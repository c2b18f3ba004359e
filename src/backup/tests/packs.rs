//! Chunks that share packs: their merges, exports, and how deleted records leave them.

use super::failures::simulate;
use super::kept_backups::MINUTE;
use super::model::{World, id};
use crate::{Archive, Backup, Chunk, Head, Inquiry, Name};
use coreline_cluster::controller::{ConfigResource, MetadataRecord};
use coreline_config::tiering::ENABLE;
use coreline_formats::ids::PartitionId;
use coreline_formats::log::batch::BatchBuilder;
use coreline_io::TaskGroup;
use coreline_io::sim::SimObjects;
use futures_util::TryStreamExt;
use std::rc::Rc;

/// Returns the first object of a backup that is missing or corrupt.
pub(super) async fn problem_of(archive: &Archive, index: Name) -> Option<String> {
    let chunks = match archive.backup(index).await.expect("no faults") {
        Ok(backup) => Vec::from_iter(backup.chunks().map(|(_, chunk)| *chunk)),
        Err(why) => return Some(why.into_message()),
    };
    archive.problems_of(&chunks).await.expect("no faults").into_iter().flatten().next()
}

impl World {
    pub(super) fn write(&self, id: PartitionId, value: &[u8]) {
        self.append(id, |offset, epoch| BatchBuilder::default().push(0, None, Some(value)).build(offset, epoch));
    }

    fn stores(&self, value: &[u8]) -> bool {
        self.bucket.borrow().objects.values().any(|(bytes, _)| bytes.windows(value.len()).any(|part| part == value))
    }

    pub(super) async fn last_backup(&self) -> Backup {
        let index = self.head().await.latest.expect("a backup").index;
        self.archive().backup(index).await.expect("no faults").expect("an index")
    }

    /// Checks that the chunks of a partition in the last backup are its log from this offset on.
    pub(super) async fn check_chunks(&self, id: PartitionId, from: i64) {
        let (backup, archive) = (self.last_backup().await, self.archive());
        let reads: Vec<_> = archive.chunks(&backup.chains[&id].chunks).try_collect().await.expect("no faults");
        let stored = Vec::from_iter(reads.into_iter().flat_map(|read| read.expect("intact")));
        let local = self.log(id, |log| {
            let wanted = log.batches.iter().filter(|(header, _)| header.base_offset.0 >= from);
            Vec::from_iter(wanted.flat_map(|(_, bytes)| bytes.clone()))
        });
        assert!(stored == local, "{id} has {} bytes, and its chunks {}", local.len(), stored.len());
    }
}

#[test]
fn a_backup_that_is_thinned_out_stays_whole_for_its_keep_time() {
    simulate(async |world| {
        world.keep.set(100 * MINUTE);
        let (driver, mut all) = (world.driver(0), Vec::new());
        for _ in 0..150 {
            world.produce();
            world.log(id("plain", 0), |log| log.start = log.end - 10);
            world.back_up_for(&driver, 1).await;
            all.push(world.head().await.latest.expect("a backup"));
        }
        let (kept, now_ms) = (world.head().await.additions.kept, world.rt.wall_ms());
        assert!(all[60..].iter().filter(|backup| !kept.contains(backup.index)).count() > 20);
        for backup in all {
            let (minutes, problem) =
                ((now_ms - backup.time_ms) / 60_000, problem_of(&world.archive(), backup.index).await);
            assert!(problem.is_none() || minutes >= 100, "after {minutes} minutes: {problem:?}");
            assert!(problem.is_some() || minutes < 120, "it is still there after {minutes} minutes");
        }
    });
}

#[test]
fn purged_records_leave_the_packs_that_others_need() {
    for (is_of_topic, keep) in [(true, 1000 * MINUTE), (false, 1000 * MINUTE), (false, Default::default())] {
        simulate(async |world| {
            world.keep.set(keep);
            let (driver, secret, other) = (world.driver(0), id("plain", 0), id("lossy", 0));
            for _ in 0..140 {
                world.write(secret, b"secret");
                world.write(other, b"public");
                world.back_up_for(&driver, 1).await;
            }
            if is_of_topic {
                world.apply(&MetadataRecord::TopicDeleted { id: secret.topic });
            }
            world.log(secret, |log| log.start = log.end);
            world.back_up_for(&driver, 2).await;
            assert!(world.stores(b"secret"));
            let purge = |head: &mut Head| {
                let kept = &mut head.additions.kept;
                if is_of_topic {
                    kept.purge(secret.topic)
                } else {
                    drop(kept.points.drain(..kept.points.len().saturating_sub(1)))
                }
                head.note_purge(is_of_topic);
            };
            world.change_head(purge).await;
            world.back_up_for(&driver, 2).await;
            assert!(!world.stores(b"secret"));
            world.check_chunks(other, 0).await;
            for point in world.head().await.additions.kept.points {
                let backup = world.archive().backup(point.index).await.expect("no faults").expect("an index");
                let problems = world.archive().problems_of(&backup.chains[&other].chunks).await.expect("no faults");
                assert_eq!(problems.into_iter().flatten().next(), None);
            }
        });
    }
}

#[test]
fn deleted_records_leave_the_store_with_their_pack_although_its_other_partitions_are_idle() {
    simulate(async |world| {
        let (mut driver, secret, other) = (world.driver(0), id("plain", 0), id("lossy", 0));
        driver.schedule.interval = 10 * MINUTE;
        world.write(secret, b"secret");
        world.write(other, b"public");
        world.back_up_for(&driver, 1).await;
        world.log(secret, |log| log.start = log.end);
        world.back_up_for(&driver, 1).await;
        assert!(world.stores(b"secret"));
        world.back_up_for(&driver, 12 * 6).await;
        assert!(!world.stores(b"secret"));
        world.check_chunks(other, 0).await;
        assert!(world.last_backup().await.chunks().all(|(_, chunk)| !chunk.name.is_pack()));
    });
}

#[test]
fn a_merge_keeps_what_the_log_has_lost_and_replaces_what_the_store_has_lost() {
    for is_corrupt in [false, true] {
        simulate(async |world| {
            let (driver, table) = (world.driver(0), id("table", 0));
            for value in ["tombstone", "last"] {
                world.write(table, value.as_bytes());
                world.back_up_for(&driver, 1).await;
            }
            world.log(table, |log| (_, log.removed_end) = (log.batches.remove(0), 1));
            for (bytes, _) in world.bucket.borrow_mut().objects.values_mut().filter(|_| is_corrupt) {
                if bytes.ends_with(b"last\0") {
                    *bytes = vec![0; bytes.len()].into();
                }
            }
            world.back_up_for(&driver, 32).await;
            assert_eq!(world.last_backup().await.chains[&table].chunks.len(), 1);
            assert_eq!(problem_of(&world.archive(), world.head().await.latest.expect("a backup").index).await, None);
            assert_eq!((world.stores(b"tombstone"), world.stores(b"last")), (!is_corrupt, true));
        });
    }
}

#[test]
fn the_chain_of_a_tiered_partition_begins_where_tiered_storage_ends() {
    simulate(async |world| {
        let (driver, plain) = (world.driver(0), id("plain", 0));
        world.produce();
        world.back_up_for(&driver, 1).await;
        let first = world.last_backup().await.chains[&plain].chunks[0];
        let (resource, value) = (ConfigResource::Topic(plain.topic), Some("true".to_owned()));
        world.apply(&MetadataRecord::ConfigChanged { resource, name: ENABLE.to_owned(), value });
        world.produce();
        for tiered_end in [0, 10, 20] {
            world.log(plain, |log| log.tiered_end = Some(tiered_end));
            world.back_up_for(&driver, 1).await;
            world.check_chunks(plain, tiered_end).await;
            let backup = world.last_backup().await;
            let chain = &backup.chains[&plain];
            assert_eq!((chain.tiered_offsets(), chain.chunks.contains(&first)), (0..tiered_end, tiered_end == 0));
            assert_eq!(
                backup.stable_in_chunks(plain).map(|(offsets, _)| offsets),
                (tiered_end < 20).then_some(tiered_end..20)
            );
        }
    });
}

#[test]
fn an_export_of_a_pack_has_only_the_chunks_that_were_asked_for() {
    simulate(async |world| {
        world.produce();
        world.back_up_for(&world.driver(0), 1).await;
        let backup = world.last_backup().await;
        let chunks: [Chunk; 2] = ["plain", "lossy"].map(|topic| backup.chains[&id(topic, 0)].chunks[0]);
        assert_eq!(chunks[0].name, chunks[1].name);
        let to = Archive::new(Rc::new(SimObjects::new(world.rt.clone(), &Rc::default())));
        for (chunk, expected) in chunks.iter().zip([[true, false], [true, true]]) {
            assert_eq!(world.archive().copy_chunks(&to, std::slice::from_ref(chunk)).await, Ok(Ok(())));
            let problems = to.problems_of(&chunks).await.expect("no faults");
            assert_eq!(Vec::from_iter(problems.iter().map(Option::is_none)), expected);
        }
    });
}

#[test]
fn an_operator_gets_one_backup_at_once_however_often_it_asks() {
    simulate(async |world| {
        let mut driver = world.driver(0);
        driver.schedule.interval = 60 * MINUTE;
        let driver = Rc::new(driver);
        let running = Rc::clone(&driver);
        drop(world.rt.spawn(TaskGroup::Background, "driver", async move { running.run().await }));
        world.rt.sleep(MINUTE).await;
        let before = driver.inquire(Inquiry::Describe);
        for _ in 0..10 {
            driver.inquire(Inquiry::Take { since_ms: before.now_ms });
            world.rt.sleep(MINUTE / 60).await;
        }
        let (old, new) =
            (before.latest.expect("a backup"), driver.inquire(Inquiry::Describe).latest.expect("a backup"));
        assert!(old.time_ms < before.now_ms && before.now_ms <= new.time_ms);
        assert_eq!((new.index.attempt, Some(new)), (old.index.attempt + 1, world.head().await.latest));
    });
}

#[test]
fn a_renewal_uploads_one_topic_anew_once() {
    simulate(async |world| {
        let (driver, plain) = (world.driver(0), id("plain", 0));
        world.write(plain, b"a value");
        world.back_up_for(&driver, 1).await;
        let renew = Inquiry::Renew { since_ms: driver.inquire(Inquiry::Describe).now_ms, topic: plain.topic };
        assert_eq!(driver.inquire(renew).latest, None);
        world.back_up_for(&driver, 1).await;
        let attempt = driver.inquire(renew).latest.expect("a backup").index.attempt;
        world.back_up_for(&driver, 1).await;
        for (id, chain) in world.last_backup().await.chains {
            assert_eq!(chain.begun_in == attempt, id.topic == plain.topic, "{id}: {chain:?}");
        }
        world.check_chunks(plain, 0).await;
    });
}
