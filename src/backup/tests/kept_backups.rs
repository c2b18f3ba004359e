//! Earlier backups stay whole for their time, at a bounded cost, and no longer.

use super::failures::simulate;
use super::model::{World, id};
use crate::attempt::Outcome;
use crate::consistent_cut::Mode;
use crate::{Driver, Head, Latest, Name, Nodes, trash};
use coreline_cluster::controller::trash::{Naming, Trashed};
use coreline_cluster::controller::{ConfigResource, MetadataRecord};
use coreline_config::tiering::ENABLE;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

pub(super) const MINUTE: Duration = Duration::from_secs(60);

impl World {
    pub(super) async fn back_up_for(&self, driver: &Driver, minutes: u32) {
        for _ in 0..minutes {
            self.rt.sleep(MINUTE).await;
            assert_eq!(driver.back_up(Mode::Strict).await, Ok(Outcome::Complete));
        }
    }

    pub(super) async fn change_head(&self, change: impl FnOnce(&mut Head)) {
        let (mut head, version) = self.archive().head().await.expect("intact").expect("a head");
        change(&mut head);
        self.archive().put_head(&head, Some(version)).await.expect("no faults").expect("no other writer");
    }

    /// Checks that the store has all that the points need. Returns how many other objects it has.
    async fn surplus(&self) -> usize {
        let (kept, mut needed) = (self.head().await.additions.kept, BTreeSet::<Name>::new());
        for point in &kept.points {
            let backup = self.archive().backup(point.index).await.expect("no faults").expect("an index");
            let chunks = backup.chunks().filter(|(id, _)| !kept.is_purged(id.topic, point.index));
            needed.extend(chunks.map(|(_, chunk)| chunk.name).chain([point.index]));
        }
        let names = self.archive().names().await.expect("no faults");
        assert_eq!(needed.difference(&names).next(), None, "a kept backup has lost an object");
        names.len() - needed.len()
    }
}

#[test]
fn the_first_backup_after_an_outage_deletes_no_point() {
    simulate(async |world| {
        world.keep.set(20 * MINUTE);
        let driver = world.driver(0);
        let oldest = async || world.head().await.additions.kept.points[0].index;
        world.back_up_for(&driver, 5).await;
        let first = oldest().await;
        world.rt.sleep(60 * MINUTE).await;
        world.back_up_for(&driver, 1).await;
        assert_eq!(oldest().await, first);
        world.back_up_for(&driver, 20).await;
        assert!(oldest().await > first);
    });
}

#[test]
fn points_stay_whole_and_a_backup_makes_few_requests_however_many_are_kept() {
    simulate(async |world| {
        world.keep.set(120 * MINUTE);
        let driver = world.driver(0);
        for minute in 0..170 {
            world.produce();
            world.log(id("plain", 0), |log| log.start = log.end - 10);
            world.log(id("lossy", 0), |log| log.start = (log.end - 700).max(0));
            let (names, before) = (world.bucket.borrow().objects.len(), world.bucket.borrow().requests);
            world.back_up_for(&driver, 1).await;
            // Each deletion is of an object that was written once.
            let requests = world.bucket.borrow().requests - before;
            let deletions = names.saturating_sub(world.bucket.borrow().objects.len()) as u64;
            assert!(minute < 2 || requests - deletions <= 20, "{requests} requests after {minute} minutes");
        }
        let points = world.head().await.additions.kept.points;
        let oldest = Duration::from_millis((world.rt.wall_ms() - points[0].time_ms).unsigned_abs());
        assert!((50..90).contains(&points.len()) && (120 * MINUTE..130 * MINUTE).contains(&oldest), "{points:?}");
        world.back_up_for(&driver, 200).await;
        // Only the indexes are left of the backups that were thinned out.
        let oldest = world.head().await.additions.kept.points[0].index;
        let names = world.archive().names().await.expect("no faults");
        assert_eq!(names.iter().find(|name| name.is_marked_as_index()), Some(&oldest));
        assert!(world.surplus().await < 130);
    });
}

#[test]
fn a_deleted_topic_stays_in_the_points_until_it_is_purged() {
    simulate(async |world| {
        world.keep.set(100 * MINUTE);
        let (driver, plain) = (world.driver(0), id("plain", 0));
        world.produce();
        world.back_up_for(&driver, 2).await;
        let backup = world.archive().backup(world.head().await.latest.expect("a backup").index).await;
        let chunk = backup.expect("no faults").expect("an index").chains[&plain].chunks[0];
        world.apply(&MetadataRecord::TopicDeleted { id: plain.topic });
        world.back_up_for(&driver, 3).await;
        assert!(world.archive().chunk(&chunk).await.expect("no faults").is_ok());
        world.change_head(|head| head.additions.kept.purge(plain.topic)).await;
        world.back_up_for(&driver, 1).await;
        assert!(world.archive().chunk(&chunk).await.expect("no faults").is_err());
        assert_eq!(world.surplus().await, 0);
    });
}

#[test]
fn a_move_to_the_trash_is_a_deletion_and_a_restore_keeps_the_time_that_was_left() {
    simulate(async |world| {
        world.keep.set(100 * MINUTE);
        let (driver, topic) = (world.driver(0), id("plain", 0).topic);
        world.produce();
        world.back_up_for(&driver, 1).await;
        let old = world.image.borrow().clone();
        let trashed =
            Trashed { name: "plain".into(), at_ms: 5, until_ms: 9, has_lost_records: false, was_mirrored: false };
        let (name, directory, former_names) = ("plain~1".into(), "plain".into(), vec![("plain".into(), 5)]);
        let naming = Naming { id: topic, name, directory, trashed: Some(trashed), former_names };
        world.apply(&MetadataRecord::TopicRenamed(Box::new(naming)));
        assert!(driver.known.borrow().has_deletions(&world.image.borrow()), "it must not wait for the interval");

        // The head has the deletion even if the attempt gets no further.
        let mut head = world.driver(0).claim().await.expect("no faults");
        head.begin_restore(&old, Nodes::default(), 0, 0);
        for (age_ms, until_ms) in [(100, 109), (-100, 9), (i64::MAX, i64::MAX)] {
            let mut new = (*old).clone();
            trash::restore(&mut new, &head.additions.trashed_before_restore, age_ms).expect("valid");
            let found = Vec::from_iter(new.trash().map(|(topic, trashed)| (topic.id, trashed.until_ms)));
            assert_eq!(found, [(topic, until_ms)]);
        }

        world.back_up_for(&driver, 1).await;
        world.back_up_for(&world.driver(0), 1).await;
        let additions = world.head().await.additions;
        assert_eq!(Vec::from_iter(additions.kept.points.iter().map(|p| p.precedes_deletion)), [true, false, false]);
        assert!(additions.trashed.is_empty() && !driver.known.borrow().has_deletions(&world.image.borrow()));
    });
}

#[test]
fn a_cluster_that_is_restored_to_an_earlier_point_keeps_the_later_ones_whatever_its_setting() {
    simulate(async |world| {
        world.keep.set(20 * MINUTE);
        let driver = world.driver(0);
        for _ in 0..5 {
            world.produce();
            world.back_up_for(&driver, 1).await;
        }
        let points = world.head().await.additions.kept.points;
        let restore = |head: &mut Head| {
            let index = head.begin_restore(&world.image.borrow(), Nodes::default(), 0, 0).metadata_index;
            Arc::make_mut(&mut world.image.borrow_mut()).index = index;
            head.latest = Some(Latest { index: points[1].index, time_ms: points[1].time_ms });
        };
        world.change_head(restore).await;
        world.keep.take();
        let driver = world.driver(0);
        world.back_up_for(&driver, 10).await;
        assert_eq!(world.head().await.additions.kept.points, points);
        assert!(world.surplus().await > 0 && world.holds.borrow().has_set_aside);
        world.back_up_for(&driver, 11).await;
        assert!(world.head().await.additions.kept.points.is_empty() && !world.holds.borrow().has_set_aside);
    });
}

#[test]
fn tiered_records_are_held_until_the_last_point_with_them_expires() {
    simulate(async |world| {
        world.keep.set(10 * MINUTE);
        let (driver, plain) = (world.driver(0), id("plain", 0));
        let (resource, value) = (ConfigResource::Topic(plain.topic), Some("true".to_owned()));
        world.apply(&MetadataRecord::ConfigChanged { resource, name: ENABLE.to_owned(), value });
        world.produce();
        world.back_up_for(&driver, 1).await;
        // The partition is idle from here on.
        world.log(plain, |log| log.start = 4);
        world.back_up_for(&driver, 9).await;
        assert_eq!(world.holds.take().starts, [(plain, 0)]);
        let driver = world.driver(0);
        world.back_up_for(&driver, 1).await;
        assert_eq!(world.holds.borrow().all_after, None, "a new driver must read all points before it tells anything");
        world.back_up_for(&driver, 9).await;
        assert_eq!(world.holds.borrow().starts, [(plain, 4)]);
        world.apply(&MetadataRecord::TopicDeleted { id: plain.topic });
        world.back_up_for(&driver, 10).await;
        assert_eq!(world.holds.borrow().starts, [(plain, 4)]);
        world.back_up_for(&driver, 6).await;
        assert_eq!(world.holds.borrow().starts, []);
    });
}
