//! Empties the [trash](coreline_cluster::controller::trash). One broker purges the topics that have expired, and each broker
//! those that take space on a disk of its own that is nearly full. It also moves them off its cordoned disks, because the tools
//! that empty a disk reassign only topics that clients see.

use crate::disks::usage;
use coreline_cluster::controller::commands::{PurgeReason, TrashEntry, stored_trash_ms};
use coreline_cluster::controller::object_store::may_have_objects;
use coreline_cluster::controller::{Command, CommandError, Outcome, TopicImage};
use coreline_cluster::settings::{cluster_values, dynamic_values};
use coreline_cluster::singleton_tasks::runner;
use coreline_config::keys::TOPIC_TRASH_MIN_FREE_PERCENT;
use coreline_config::topic_protection_and_trash::trash_ms;
use coreline_formats::cold::Order;
use coreline_formats::ids::PartitionId;
use coreline_io::Monotonic;
use coreline_jobs::{Job, Kind, Obstacle, Rounds};
use coreline_monitoring::metrics::{Family, Value};
use coreline_node::Shard;
use coreline_node::disks::space::DiskSpace;
use coreline_node::feature::Feature;
use coreline_node::metrics::{ShardReport, Steps};
use coreline_node::net::request_memory::RequestMemory;
use futures_util::future::{LocalBoxFuture, join};
use std::cell::Cell;
use std::cmp::Reverse;
use std::rc::Rc;
use std::time::Duration;

/// The time between two rounds.
const INTERVAL: Duration = Duration::from_secs(5);
/// Files are removed in the background, so a disk needs some time to show what a purge has freed.
const REMOVED_WITHIN: Duration = Duration::from_secs(30);
/// A machine may boot with a wrong clock, which time synchronization corrects within this time.
const CLOCK_SETTLES_MS: i64 = 15 * 60_000;
/// A topic with fewer bytes on a disk is not purged for their sake.
const WORTH_BYTES_MIN: u64 = 64 << 10;
/// The most topics in one command.
const BATCH_MAX: usize = 1024;
const TIMEOUT_MS: i32 = 30_000;

/// A topic in the trash, as one disk sees it.
struct Candidate {
    entry: TrashEntry,
    bytes: u64,
    is_tiered: bool,
}

const fn is_worth_purging(bytes: u64, is_tiered: bool, missing_bytes: u64) -> bool {
    bytes >= WORTH_BYTES_MIN && (!is_tiered || bytes >= missing_bytes / 10)
}

fn min_free_percent(shard: &Shard) -> u64 {
    shard.config.effective(cluster_values(&shard.image()), TOPIC_TRASH_MIN_FREE_PERCENT).unsigned_abs()
}

/// Returns the number and the name of each disk that is nearly full, and the bytes that it lacks.
async fn nearly_full(shard: &Shard) -> Vec<(u16, String, u64)> {
    let (percent, disks) = (min_free_percent(shard), usage::disks(shard).await);
    let missing = |space: DiskSpace| (space.size_bytes / 100 * percent).saturating_sub(space.free_bytes);
    disks.into_iter().map(|(disk, name, space)| (disk, name, missing(space))).filter(|(.., bytes)| *bytes > 0).collect()
}

async fn bytes_on(shard: &Shard, topic: &TopicImage, disk: u16) -> u64 {
    let is_on_disk = |id| shard.store.several().is_none_or(|own| own.disks.disk_of(id) == Some(disk));
    usage::replicas(shard, topic, is_on_disk).await.iter().map(|(_, bytes)| bytes).sum()
}

/// Says why a topic would not stay in the trash if it were deleted now. `None` if it would, or would not go there at all.
pub(crate) async fn lacks_room(shard: &Shard, topic: &TopicImage) -> Option<String> {
    let image = shard.image();
    let default_ms = shard.config.trash_ms(dynamic_values(&image, shard.node_id())).max(stored_trash_ms(&image));
    if topic.internal || trash_ms(&topic.configs).unwrap_or(default_ms) <= 0 {
        return None;
    }
    for (disk, name, missing_bytes) in nearly_full(shard).await {
        if is_worth_purging(bytes_on(shard, topic, disk).await, may_have_objects(topic), missing_bytes) {
            return Some(format!(
                "{} would be purged from the trash at once, because {name} on broker {} has less free space than \
                 {TOPIC_TRASH_MIN_FREE_PERCENT}={}",
                topic.name,
                shard.node_id(),
                min_free_percent(shard)
            ));
        }
    }
    None
}

/// Returns as few topics as free the missing bytes: the largest first. Most records of a tiered topic take no space on the disk,
/// so it comes last, and only if it frees at least 10 % of what is missing.
fn choose(mut candidates: Vec<Candidate>, missing_bytes: u64) -> Vec<TrashEntry> {
    candidates.retain(|topic| is_worth_purging(topic.bytes, topic.is_tiered, missing_bytes));
    candidates.order_by_key(|topic| (topic.is_tiered, Reverse(topic.bytes)));
    let mut freed_bytes = 0;
    let needed = candidates.into_iter().take(BATCH_MAX).take_while(|topic| {
        freed_bytes += topic.bytes;
        freed_bytes - topic.bytes < missing_bytes
    });
    needed.map(|topic| topic.entry).collect()
}

/// Only the first shard of a broker does anything.
struct Trash {
    shard: Rc<Shard>,
    expired: Cell<u64>,
    evicted: Cell<u64>,
}

pub(super) fn plug(shard: &Rc<Shard>) -> Rc<dyn Feature> {
    Rc::new(Trash { shard: Rc::clone(shard), expired: Cell::new(0), evicted: Cell::new(0) })
}

impl Feature for Trash {
    fn begin_serving(self: Rc<Self>, _: &RequestMemory) {
        if self.shard.id.0 == 0 {
            Rc::clone(&self.shard).spawn_until_shutdown("empty the trash", async move {
                join(self.run(), self.report_offline()).await;
            });
        }
    }

    fn report<'a>(&'a self, report: &'a mut ShardReport, _: &'a Steps<'a>) -> LocalBoxFuture<'a, ()> {
        if self.shard.id.0 == 0 {
            report.samples.whole(Family::TrashTopics, self.shard.image().trash_len() as u64);
            for (reason, count) in [("expired", &self.expired), ("disk_space", &self.evicted)] {
                report.samples.put(Family::TrashPurges, &[("reason", reason)], Value::Whole(count.get()));
            }
        }
        Box::pin(std::future::ready(()))
    }
}

impl Trash {
    async fn run(&self) {
        let job = self.shard.jobs.track(Kind::Retention, "the trash");
        let mut rounds = Rounds::every(&self.shard.runtime, INTERVAL);
        let began = self.shard.runtime.now();
        let mut settled_at = began;
        loop {
            while self.shard.image().trash_len() == 0 {
                job.idle();
                self.shard.controller.changed().await;
            }
            let round = async {
                let expired = self.expire(&job, began).await;
                if self.shard.runtime.now() >= settled_at && self.make_room(&job).await? {
                    settled_at = self.shard.runtime.now().plus(REMOVED_WITHIN);
                }
                self.leave_cordoned_disks().await;
                expired
            };
            let failure = Box::pin(round).await.err();
            let cause =
                failure.map(|error| format!("topics cannot be purged: {}", error.message.trim_end_matches('.')));
            rounds.report(&job, cause.map(|cause| Obstacle::passing(cause, "check the controller quorum")));
            rounds.pause().await;
        }
    }

    /// Reports offline partitions in the trash. No client sees them, but they hold up backups and transactions.
    async fn report_offline(&self) {
        let job = self.shard.jobs.track(Kind::Repair, "the trash");
        loop {
            let (image, mut offline) = (self.shard.image(), Vec::new());
            if image.trash_len() > 0 && runner(&image) == Some(self.shard.node_id()) {
                for (topic, trashed) in image.trash() {
                    if topic.partitions.iter().any(|partition| image.leader_of(partition).is_none()) {
                        offline.push(&trashed.name);
                    }
                    self.shard.runtime.yield_if_due().await;
                }
            }
            job.report(offline.first().map(|name| {
                let cause = format!("deleted topics have offline partitions: {} in all, such as {name}", offline.len());
                Obstacle::lasting(cause, format!("start their brokers, or run `coreline topic purge {name}`"))
            }));
            if self.shard.image().index == image.index {
                // An old image must not stay in memory during the wait.
                drop(image);
                self.shard.controller.changed().await;
            }
        }
    }

    /// Purges the topics that have expired. Until the clock has settled, only the time since this broker `began` proves that.
    async fn expire(&self, job: &Job, began: Monotonic) -> Result<(), CommandError> {
        loop {
            let (image, now_ms) = (self.shard.image(), self.shard.runtime.wall_ms());
            let uptime_ms = i64::try_from(self.shard.runtime.now().since(began).as_millis()).unwrap_or(i64::MAX);
            let due = image.trash().take_while(|(_, trashed)| trashed.until_ms <= now_ms);
            let due = due.filter(|(_, trashed)| {
                uptime_ms >= trashed.until_ms.saturating_sub(trashed.at_ms).min(CLOCK_SETTLES_MS)
            });
            let due: Vec<TrashEntry> = due.take(BATCH_MAX).map(TrashEntry::of).collect();
            if due.is_empty() || runner(&image) != Some(self.shard.node_id()) {
                return Ok(());
            }
            let is_last = due.len() < BATCH_MAX;
            self.purge(job, due, PurgeReason::Expired, &self.expired).await?;
            if is_last {
                return Ok(());
            }
        }
    }

    /// Purges topics from each disk that is nearly full. Returns true if there were any.
    async fn make_room(&self, job: &Job) -> Result<bool, CommandError> {
        let (percent, mut has_purged) = (min_free_percent(&self.shard), false);
        for (disk, name, missing_bytes) in nearly_full(&self.shard).await {
            let topics = choose(self.candidates_on(disk).await, missing_bytes);
            let count = topics.len();
            if count > 0 {
                let reason = PurgeReason::DiskSpace(format!("{name} on broker {}", self.shard.node_id()));
                self.purge(job, topics, reason, &self.evicted).await?;
                tracing::warn!(
                    topics = count,
                    missing_bytes,
                    "purged topics from the trash before they expired, because {name} has less free space than \
                     {TOPIC_TRASH_MIN_FREE_PERCENT}={percent}"
                );
                has_purged = true;
            }
        }
        Ok(has_purged)
    }

    /// Moves the replicas in the trash from cordoned disks to those with the most space, unless that would cause a purge there.
    async fn leave_cordoned_disks(&self) {
        let Some(disks) = self.shard.store.several().map(|own| &own.disks) else { return };
        let (image, now) = (self.shard.image(), self.shard.runtime.now());
        let (cordoned, others): (Vec<_>, Vec<_>) = disks.online().partition(|(_, dir)| dir.is_cordoned());
        let is_trashed = |id: PartitionId| image.topic_by_id(id.topic).is_some_and(|topic| topic.is_trashed());
        let is_on_cordoned = |id| disks.disk_of(id).is_some_and(|disk| disks.dir(disk).is_cordoned());
        // The free space does not show yet what earlier moves will take.
        if cordoned.is_empty() || disks.moves().iter().any(|(id, _)| is_trashed(*id) && is_on_cordoned(*id)) {
            return;
        }
        let percent = min_free_percent(&self.shard);
        let spare = others.into_iter().filter(|(_, dir)| dir.trouble(now).is_none()).filter_map(|(disk, dir)| {
            let DiskSpace { free_bytes, size_bytes } = dir.space()?;
            Some((free_bytes.checked_sub(size_bytes / 100 * percent)?, disk))
        });
        let mut spare: Vec<(u64, u16)> = spare.collect();
        for (topic, _) in image.trash() {
            for (id, bytes) in usage::replicas(&self.shard, topic, is_on_cordoned).await {
                if let Some((spare_bytes, to)) = spare.iter_mut().max().filter(|(spare_bytes, _)| *spare_bytes > bytes)
                {
                    *spare_bytes -= bytes;
                    disks.request_move(id, *to);
                }
            }
        }
    }

    /// Returns the topics in the trash with the space that they take on a disk of this broker.
    async fn candidates_on(&self, disk: u16) -> Vec<Candidate> {
        let (image, mut found) = (self.shard.image(), Vec::new());
        for (topic, trashed) in image.trash() {
            let bytes = bytes_on(&self.shard, topic, disk).await;
            found.push(Candidate {
                entry: TrashEntry::of((topic, trashed)),
                bytes,
                is_tiered: may_have_objects(topic),
            });
        }
        found
    }

    async fn purge(
        &self,
        job: &Job,
        topics: Vec<TrashEntry>,
        reason: PurgeReason,
        counter: &Cell<u64>,
    ) -> Result<(), CommandError> {
        job.working();
        let command = Command::PurgeTopics { topics, reason };
        match self.shard.controller.submit_within(&self.shard.runtime, command, TIMEOUT_MS).await? {
            Outcome::Decisions(purged) => counter.set(counter.get() + purged?.len() as u64),
            other => unreachable!("expected decisions, got {other:?}"),
        }
        job.advanced();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_topics_that_free_space_are_purged_for_it() {
        const MIB: u64 = 1 << 20;
        let topics = [(12_000, false), (MIB, false), (20 * MIB, false), (2 * MIB, true), (50 * MIB, true)];
        let table: [(u64, &[i64]); 4] =
            [(MIB, &[2]), (21 * MIB, &[2, 1]), (100 * MIB, &[2, 1, 4]), (900 * MIB, &[2, 1])];
        for (missing_bytes, expected) in table {
            let candidates = (0..).zip(topics).map(|(at_ms, (bytes, is_tiered))| Candidate {
                entry: TrashEntry { id: Default::default(), at_ms },
                bytes,
                is_tiered,
            });
            let chosen = choose(candidates.collect(), missing_bytes);
            assert_eq!(chosen.iter().map(|entry| entry.at_ms).collect::<Vec<_>>(), expected);
        }
    }
}
