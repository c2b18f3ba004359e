//! Empties the [trash](coreline_cluster::controller::trash). One broker purges the topics that have expired, and each broker
//! those that take space on a disk of its own that is nearly full.

use super::feature_trait::Feature;
use super::host::ShardHost;
use crate::Shard;
use crate::disks::absolute;
use crate::disks::space::{DiskSpace, disk_space};
use crate::metrics::{ShardReport, Steps};
use crate::net::request_memory::RequestMemory;
use coreline_cluster::controller::commands::{PurgeReason, TrashEntry};
use coreline_cluster::controller::{Command, CommandError, Outcome};
use coreline_cluster::singleton_tasks::runner;
use coreline_config::deletion::MIN_FREE_PERCENT;
use coreline_io::{Runtime, TaskGroup};
use coreline_jobs::{Job, Kind};
use coreline_monitoring::metrics::{Family, Value};
use futures_util::future::{LocalBoxFuture, select};
use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// The time between two rounds. Files are removed in the background, so a disk needs a moment to show what a purge has freed.
const INTERVAL: Duration = Duration::from_secs(5);
/// The most topics in one command.
const BATCH_MAX: usize = 1024;
const TIMEOUT_MS: i32 = 30_000;

/// Only the first shard of a broker does anything.
struct Trash<R: Runtime> {
    shard: Rc<Shard<R>>,
    expired: Cell<u64>,
    evicted: Cell<u64>,
}

pub(super) fn plug<R: Runtime>(host: &Rc<ShardHost<R>>) -> Rc<dyn Feature<R>> {
    Rc::new(Trash { shard: Rc::clone(&host.shard), expired: Cell::new(0), evicted: Cell::new(0) })
}

impl<R: Runtime> Feature<R> for Trash<R> {
    fn begin_serving(self: Rc<Self>, _: &RequestMemory) {
        if self.shard.id.0 == 0 {
            drop(self.shard.runtime.clone().spawn(TaskGroup::Background, "empty the trash", async move {
                select(pin!(self.shard.shutdown.requested()), pin!(self.run())).await;
            }));
        }
    }

    fn report<'a>(&'a self, report: &'a mut ShardReport, _: &'a Steps<'a, R>) -> LocalBoxFuture<'a, ()> {
        if self.shard.id.0 == 0 {
            report.samples.whole(Family::TrashTopics, self.shard.image().trash_len() as u64);
            for (reason, count) in [("expired", &self.expired), ("disk_space", &self.evicted)] {
                report.samples.put(Family::TrashPurges, &[("reason", reason)], Value::Whole(count.get()));
            }
        }
        Box::pin(std::future::ready(()))
    }
}

impl<R: Runtime> Trash<R> {
    async fn run(&self) {
        let job = self.shard.jobs.track(Kind::Retention, "the trash");
        // It doubles while a disk stays nearly full: one topic may be enough, or a thousand too few.
        let mut batch = 1;
        loop {
            while self.shard.image().trash_len() == 0 {
                job.idle();
                batch = 1;
                self.shard.controller.changed().await;
            }
            let round = async { self.expire(&job).await.and(self.make_room(&job, batch).await) };
            match Box::pin(round).await {
                Ok(has_purged) => {
                    job.idle();
                    batch = if has_purged { (2 * batch).min(BATCH_MAX) } else { 1 };
                }
                Err(error) => job.waits_for(
                    format_args!("topics cannot be purged: {}", error.message.trim_end_matches('.')),
                    "check the controller quorum",
                ),
            }
            self.shard.runtime.sleep(INTERVAL).await;
        }
    }

    async fn expire(&self, job: &Job) -> Result<(), CommandError> {
        loop {
            let (image, now_ms) = (self.shard.image(), self.shard.runtime.wall_ms());
            let due = image.trash().take_while(|(_, trashed)| trashed.until_ms <= now_ms);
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

    /// Purges up to `batch` topics for each disk that is nearly full. Returns true if there were any.
    async fn make_room(&self, job: &Job, batch: usize) -> Result<bool, CommandError> {
        let (percent, mut has_purged) = (self.shard.config.integer(MIN_FREE_PERCENT).unsigned_abs(), false);
        for (disk, name, DiskSpace { free_bytes, size_bytes }) in self.disks().await {
            if free_bytes >= size_bytes / 100 * percent {
                continue;
            }
            let mut topics = self.oldest_on(disk).await;
            topics.truncate(batch);
            let count = topics.len();
            if count > 0 {
                let reason = PurgeReason::DiskSpace(format!("{name} on broker {}", self.shard.node_id()));
                self.purge(job, topics, reason, &self.evicted).await?;
                tracing::warn!(
                    topics = count,
                    free_bytes,
                    "purged topics from the trash before they expired, because {name} has less free space than \
                     {MIN_FREE_PERCENT}={percent}"
                );
                has_purged = true;
            }
        }
        Ok(has_purged)
    }

    /// Returns the number, the name and the space of each log directory whose space is known.
    async fn disks(&self) -> Vec<(u16, String, DiskSpace)> {
        if let Some(own) = self.shard.store.several() {
            return own.disks.online().filter_map(|(disk, dir)| Some((disk, dir.name.clone(), dir.space()?))).collect();
        }
        let directory = &self.shard.config.data_dir;
        Vec::from_iter(disk_space(&self.shard.runtime, directory).await.map(|space| (0, absolute(directory), space)))
    }

    /// Returns the topics in the trash that have a replica on a disk of this broker, in the order of their deletion.
    async fn oldest_on(&self, disk: u16) -> Vec<TrashEntry> {
        let (image, me, mut found) = (self.shard.image(), self.shard.node_id(), Vec::new());
        let is_on_disk = |id| self.shard.store.several().is_none_or(|own| own.disks.disk_of(id) == Some(disk));
        for (topic, trashed) in image.trash() {
            let mut partitions = topic.partitions.iter().enumerate();
            if partitions.any(|(index, partition)| partition.is_on(me) && is_on_disk(topic.partition_id(index))) {
                found.push(TrashEntry::of((topic, trashed)));
            }
            self.shard.runtime.yield_if_due().await;
        }
        found.sort_by_key(|entry| entry.at_ms);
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
