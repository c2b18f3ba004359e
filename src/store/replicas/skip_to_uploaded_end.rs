//! Lets the tiered log of a leader continue after the records that the object store has, when it has lost them.
//!
//! ```text
//! object store   [ 0 ‥ 300 )
//! leader         [ 0 ‥ 120 )     → [ 300 )     elected uncleanly, and has taken no append since
//! ```

use crate::partition::{Log, Partition, Phase};
use crate::recovery::journal_contents::Recovered;
use crate::replicas::Replicas;
use crate::retention::tiered::check_leads;
use crate::types::{ReadError, read_failed};
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_formats::log::journal::Entry;
use coreline_io::TaskGroup;
use std::ops::Range;
use std::rc::Rc;

impl Replicas {
    /// See [`crate::PartitionLog::skip_uploaded`].
    pub(crate) async fn skip_uploaded(
        self: &Rc<Self>,
        id: PartitionId,
        epoch: LeaderEpoch,
        skipped: Range<Offset>,
    ) -> Result<bool, ReadError> {
        assert!(skipped.start < skipped.end, "the log moves forward");
        let (this, partition) = (Rc::clone(self), self.loader.loaded(id).await?);
        // It must not end halfway, as in `truncate_to`.
        let skipping = async move {
            let _turn = this.common.turns.turn(id).await;
            this.loader.load(&partition).await?;
            // That writes a snapshot of the producers. An older one could have a transaction open whose marker is deleted now.
            let has_producers = partition.with(|log| !log.producers.states().is_empty()) == Some(true);
            if has_producers
                && !this.storage.segments.roll_at(&partition, skipped.start.0).await.map_err(read_failed)?
            {
                return check_leads(&partition, epoch).map(|()| false);
            }
            this.truncation.change_files(&partition, async || this.skip_held(&partition, epoch, skipped).await).await
        };
        self.common.rt.spawn(TaskGroup::Replication, "skip uploaded records", skipping).await
    }

    async fn skip_held(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        epoch: LeaderEpoch,
        Range { start: end, end: start }: Range<Offset>,
    ) -> Result<bool, ReadError> {
        let _guard = self.storage.files.invalidate(partition).await.map_err(read_failed)?;
        check_leads(partition, epoch)?;
        // The marker of an open transaction may be among the skipped records.
        let is_stable = |log: &Log| log.ends().last_stable == end && log.producers.states().first_unstable().is_none();
        if partition.with(|log| log.end() == end.0 && is_stable(log)) != Some(true) {
            return Ok(false);
        }
        // From here on, appends wait for the load, and get offsets after the skipped ones.
        self.truncation.unload(partition, end.0);
        partition.with_phase(|phase| *phase = Phase::Loading(Vec::new()));
        let journaled = self.commits.journal_entry(Entry::LogStart { partition: partition.id, start }).await;
        if journaled.is_ok() {
            // A load empties a log that ends before its start.
            self.contents.put(partition.id, Recovered { log_start: Some(start.0), ..Recovered::default() });
        }
        self.loader.spawn_load(Rc::clone(partition));
        journaled.map(|()| true).map_err(|code| ReadError::new(code, "the new start of the log could not be journaled"))
    }
}
