//! Lets each broker that does not take the backups notice that they have stopped.
//!
//! The driver reports its own failures, but a broker whose file lacks the settings has no driver, and reports nothing. A driver
//! writes the head at least once in each interval, also while it fails, so a head that stays the same proves that there is none.

use crate::archive::Archive;
use crate::driver::Cluster;
use crate::format::Head;
use coreline_cluster::singleton_tasks::runner;
use coreline_formats::Error;
use coreline_io::Runtime;
use coreline_jobs::{Job, PATIENCE};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

/// The head is read once in each interval, within these limits.
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Reads the head unless [`Cluster::drives`]. One shard of each broker has one while backups are enabled.
pub struct Watcher {
    rt: Runtime,
    archive: Archive,
    cluster: Rc<dyn Cluster>,
    interval: Duration,
    /// The time of the last complete backup, or 0 if there is none; `None` before the first attempt to read it.
    latest_ms: Cell<Option<i64>>,
    job: Job,
}

impl std::fmt::Debug for Watcher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Watcher").field("latest_ms", &self.latest_ms).finish_non_exhaustive()
    }
}

impl Watcher {
    /// Creates a watcher of backups at this `interval`, without a request.
    pub fn new(rt: Runtime, archive: Archive, cluster: Rc<dyn Cluster>, interval: Duration, job: Job) -> Self {
        let job = job.with_patience(2 * interval + PATIENCE);
        Self { rt, archive, cluster, interval, latest_ms: Cell::new(None), job }
    }

    /// Returns the age of the last complete backup that it has seen, as [`Driver::age`](crate::Driver::age) does.
    pub fn age(&self) -> Option<Duration> {
        let age_ms = self.rt.wall_ms().saturating_sub(self.latest_ms.get()?).max(0);
        Some(Duration::from_millis(age_ms.unsigned_abs()))
    }

    /// Watches until the future is dropped.
    pub async fn run(&self) {
        let mut written_ms = None;
        loop {
            self.rt.sleep(self.interval.clamp(PAUSE_MIN, PAUSE_MAX)).await;
            if self.cluster.drives() {
                self.latest_ms.take();
                self.job.idle();
                continue;
            }
            self.job.working();
            self.latest_ms.update(|known| known.or(Some(0)));
            match self.head().await {
                Ok(head) => {
                    self.latest_ms.set(Some(head.latest.map_or(0, |latest| latest.time_ms)));
                    if written_ms.replace(head.written_ms) != Some(head.written_ms) {
                        self.job.advanced();
                    } else {
                        self.note_silence();
                    }
                }
                Err(why) => self.job.waits_for(
                    format_args!("the backups cannot be read: {why}"),
                    "check that this broker can reach the object store",
                ),
            }
        }
    }

    async fn head(&self) -> Result<Head, Error> {
        // The backups of a restored cluster that has taken the store over are not those of this one.
        self.cluster.check_store().await?;
        Ok(self.archive.head().await?.map(|(head, _)| head).unwrap_or_default())
    }

    fn note_silence(&self) {
        let broker = runner(&self.cluster.image()).map_or_else(|| "no broker".to_owned(), |id| format!("broker {id}"));
        self.job.waits_for(
            format_args!("backups have stopped: {broker} should take them, and does not write to the object store"),
            "check its log, and that it has the same object store and backup settings as this broker",
        );
    }
}
