//! Offsets that a log should have, and for which the leader knows no object, although nobody has given them up.
//!
//! The manifest gets an entry for them whose object does not exist. So readers of every release fail there as they do at any
//! missing object, until the offsets expire or an operator [accepts the loss](crate::Bucket::skip_missing). Offsets without
//! an entry are skipped.
//!
//! ```text
//! objects    #1: 0..100                    #3: 200..300
//! rebuilt    #1: 0..100   lost: 100..200   #3: 200..300     a read of offset 100 fails
//! accepted   #1: 0..100                    #3: 200..300     it returns offset 200
//! ```

use crate::TierError;
use crate::manifest::{Entry, Manifest, Name, Walk};
use crate::shard::{Led, Tiers};
use coreline_formats::ids::PartitionId;
use coreline_jobs::Kind;

/// The largest timestamp of lost records. No search by time passes them, and each page above them inherits it.
const ANY_TIME: i64 = i64::MAX;

impl Name {
    /// Returns true if it stands for lost offsets. No upload has the sequence number 0, because the claim comes first.
    pub(crate) const fn is_lost(&self) -> bool {
        self.sequence == 0 && self.random == 0 && !self.is_page
    }
}

impl Manifest {
    /// Continues the log with lost offsets up to `end`, unless it reaches that far. Retention counts from `newest_ms`.
    pub(crate) fn lose_until(&mut self, end: i64, newest_ms: i64) {
        if self.end < end {
            let name = Name { base: self.end, ..Name::default() };
            // Release 0.5.0 asks the store for the index, and an empty range is no valid request.
            self.entries.push(Entry {
                name,
                end,
                max_timestamp: ANY_TIME,
                newest_ms,
                index_len: 1,
                ..Entry::default()
            });
            self.end = end;
        }
    }

    /// Sets all records aside if some are before `local_start`, and takes the offsets up to there for lost.
    pub(crate) fn lose_all_before(&mut self, local_start: i64, newest_ms: i64) {
        if self.has_records() && self.start < local_start {
            self.cut_at(self.start);
            self.lose_until(local_start, newest_ms);
        }
    }
}

impl Tiers {
    /// Returns the first entry of lost offsets after the log start. It downloads only the pages that may have one.
    pub(crate) async fn first_lost(&self, id: PartitionId, manifest: &Manifest) -> Result<Option<Entry>, TierError> {
        let mut walk = Walk::after(&manifest.entries, manifest.start);
        while let Some(entry) = walk.next_entry() {
            if entry.name.is_lost() {
                return Ok(Some(entry));
            }
            if entry.name.is_page && entry.max_timestamp == ANY_TIME {
                walk.descend(self.entries_of(id, &entry).await?);
            }
        }
        Ok(None)
    }

    /// Reports a partition for as long as it has lost offsets. Its uploads and retention go on.
    pub(crate) async fn report_lost(&self, led: &Led) -> Result<(), TierError> {
        let is_reported = led.loss_job.borrow().is_some();
        if is_reported {
            // The operator's remedies change the stored manifest, which an idle leader does not read otherwise.
            self.reload(led).await?;
        }
        let manifest = led.manifest.borrow().clone().unwrap_or_default();
        let Some(lost) = self.first_lost(led.id, &manifest).await? else {
            led.loss_job.take();
            return Ok(());
        };
        let leadership = self.leadership(led)?;
        let (first, last) = (lost.name.base.max(manifest.start), lost.end - 1);
        let mut job = led.loss_job.borrow_mut();
        job.get_or_insert_with(|| self.jobs.track(Kind::Tiering, leadership.partition_name(led.id))).blocked(
            format_args!("no object is known for the offsets {first} to {last}, so consumers stop there"),
            format_args!(
                "if you had deleted these records, delete them again. If the store has their objects, or you can put them \
                 back, delete the manifest to have it rebuilt. To go on without them, run `coreline tier accept-loss \
                 --config server.properties --topic {}`",
                leadership.topic
            ),
        );
        Ok(())
    }
}
