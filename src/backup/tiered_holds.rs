//! Tells all shards which tiered records the kept backups need.
//!
//! That is the lowest log start of each partition in any of them. Each new backup is added from memory. Once the oldest point has
//! gone, the others are read again, a few with each backup. Until that ends, the earlier result holds too much, which is safe.

use crate::consistent_cut::{Mode, Participants};
use crate::driver::Driver;
use crate::error::BackupError;
use crate::format::{Chain, Name};
use crate::messages::Step;
use crate::thinning_and_expiry::Kept;
use crate::transaction_hold::HOLD_MAX;
use coreline_cluster::backup_holds::Holds;
use coreline_formats::ids::{PartitionId, TopicId};
use std::collections::BTreeMap;

/// How many indexes are read after one backup.
const READS_MAX: usize = 4;

/// The log starts in the points up to an attempt.
#[derive(Default)]
struct Scan {
    /// The oldest point and the purged topics when it began.
    basis: (Option<Name>, BTreeMap<TopicId, u64>),
    through: u64,
    starts: BTreeMap<PartitionId, i64>,
}

impl Scan {
    fn add(&mut self, kept: &Kept, index: Name, chains: &BTreeMap<PartitionId, Chain>) {
        for (id, chain) in chains.iter().filter(|(id, _)| !kept.is_purged(id.topic, index)) {
            if let Some(tiered) = chain.tiered {
                let start = self.starts.entry(*id).or_insert(tiered.start);
                *start = tiered.start.min(*start);
            }
        }
    }
}

/// The last scan that has ended, and the one that is under way.
#[derive(Default)]
pub(crate) struct Scans {
    ended: Option<Scan>,
    next: Option<Scan>,
}

impl Driver {
    /// Continues a scan. Returns true if it has all points.
    async fn scan(&self, scan: &mut Scan, kept: &Kept, reads: &mut usize) -> Result<bool, BackupError> {
        let through = scan.through;
        for point in kept.points.iter().filter(|point| point.index.attempt > through && point.has_tiered) {
            if self.known.borrow().has_chains_of(point.index) {
                scan.add(kept, point.index, &self.known.borrow().published);
            } else if *reads == READS_MAX {
                return Ok(false);
            } else {
                *reads += 1;
                // A backup without a readable index cannot be restored.
                if let Ok(backup) = self.archive.backup(point.index).await? {
                    scan.add(kept, point.index, &backup.chains);
                }
            }
            scan.through = point.index.attempt;
            self.rt.yield_if_due().await;
        }
        Ok(true)
    }

    /// Returns the log starts of all points, if they are known.
    async fn starts(&self, scans: &mut Scans, kept: &Kept) -> Result<Option<Vec<(PartitionId, i64)>>, BackupError> {
        let (basis, mut reads) = ((kept.points.first().map(|first| first.index), kept.purged.clone()), 0);
        let mut is_known = false;
        if let Some(ended) = &mut scans.ended {
            is_known = self.scan(ended, kept, &mut reads).await?;
        }
        if scans.next.is_some() || scans.ended.as_ref().is_none_or(|ended| ended.basis != basis) {
            let next = scans.next.get_or_insert_with(|| Scan { basis, ..Scan::default() });
            if self.scan(next, kept, &mut reads).await? {
                (scans.ended, is_known) = (scans.next.take(), true);
            }
        }
        let ended = scans.ended.as_ref().filter(|_| is_known);
        Ok(ended.map(|ended| ended.starts.iter().map(|(id, start)| (*id, *start)).collect()))
    }

    /// Tells the shards what the points need.
    pub(crate) async fn hold_tiered(&self, attempt: u64, kept: &Kept) -> Result<(), BackupError> {
        let mut scans = self.scans.take();
        let starts = self.starts(&mut scans, kept).await;
        self.scans.replace(scans);
        let (Some(starts), index) = (starts?, self.cluster.image().index) else { return Ok(()) };
        let newest = kept.points.last().filter(|last| last.is_of(index)).map_or(0, |last| last.metadata_index);
        let all_after = (!self.schedule.keep.is_zero()).then_some(newest);
        let has_set_aside = kept.points.iter().any(|point| !point.is_of(index));
        let oldest_index = kept.points.iter().map(|point| point.metadata_index).min().or(all_after.map(|_| index));
        let holds = Holds { starts, all_after, has_set_aside, oldest_index };
        // A shard that misses this holds too much until the next backup.
        let _ = Participants::new(&*self.cluster, attempt, Mode::Lenient).ask(Step::Keep(holds), HOLD_MAX).await;
        Ok(())
    }
}
