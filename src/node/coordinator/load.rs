//! Loads a coordinator: reads its partition in chunks and replays each record. Requests of other coordinators are served in
//! between.
//!
//! A broker that begins to lead a partition has everything that was acknowledged there, but its high watermark lags. So
//! the load waits until the high watermark has passed what was in the log at that moment:
//!
//! ```text
//! group g read up to 70      group g read up to 75      the last leader has acknowledged both
//!                      ▲                          ▲
//!                      high watermark             the load reads up to here, once all in-sync replicas have it
//! ```
//!
//! To stop at the high watermark would set the group back. To answer earlier would tell of records that may still be
//! lost.

use super::Coordinators;
use super::backlog::Input;
use super::kind::{Kind, Replayed};
use super::partition_coordinator::Hosted;
use bytes::{Bytes, BytesMut};
use coreline_coordinators::coordinator::Effects;
use coreline_formats::ids::Offset;
use coreline_formats::log::compression::DECOMPRESSED_BYTES_MAX;
use coreline_formats::log::{batch, txn_marker};
use coreline_formats::{Error, failure};
use coreline_jobs::Kind as JobKind;
use coreline_security::time_quota::TimeQuota;
use coreline_store::{Isolation, ReadRequest};
use futures_util::future::select;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// How long to wait before a failed load is tried again.
const RETRY: Duration = Duration::from_secs(1);
/// A batch of this size is replayed on a helper thread: it may assign 30,000 partitions.
const LONG_BYTES: usize = 128 << 10;

impl<K: Kind> Coordinators<K> {
    /// Loads a coordinator, and tries again until that succeeds.
    pub(super) async fn load(self: Rc<Self>, hosted: Rc<Hosted<K>>) {
        let runtime = &self.shard.runtime;
        let jobs = &self.shard.jobs;
        let job = jobs.track(JobKind::Coordinator, format!("{} partition {}", K::NAME, hosted.id.index.0));
        while !hosted.is_closed() && !self.stopped.get() {
            let loaded = match self.is_replicated(&hosted).await {
                Ok(()) => {
                    let _permit = self.loads.acquire(1).await;
                    self.replay(&hosted).await
                }
                Err(error) => Err(error),
            };
            match loaded {
                Ok((mut machine, records)) => {
                    let now = self.now();
                    let mut effects = Effects::default();
                    self.kind.loaded(&mut machine, now, &mut effects);
                    hosted.failed.report::<K>(jobs, hosted.id.index, K::unreadable(&machine));
                    if records > 0 {
                        tracing::info!(index = hosted.id.index.0, records, "{} coordinator loaded", K::NAME);
                    }
                    if let Some((result, kept)) = hosted.activate(machine, now.wall_ms, effects) {
                        self.apply(&hosted, result);
                        kept.into_iter().for_each(|event| self.step(&hosted, Input::Notice(event)));
                    }
                    return;
                }
                Err(error) if hosted.is_closed() => {
                    tracing::debug!("a load ended, because the partition has left this core: {error}")
                }
                // The store lets go of a partition before its coordinator is closed, and keeps it if the move fails.
                Err(_) if !self.shard.store.log(hosted.id).is_here() => runtime.sleep(RETRY).await,
                Err(error) => {
                    let cause = format_args!("it cannot be loaded: {error}");
                    job.waits_for(cause, "check the disk and the log of this broker, and run `coreline log scrub`");
                    tracing::error!(
                        index = hosted.id.index.0,
                        "failed to load the {} coordinator; will retry: {error}",
                        K::NAME
                    );
                    runtime.sleep(RETRY).await;
                }
            }
        }
    }

    /// Waits until all in-sync replicas have what is in the log now, or the partition leaves this shard.
    async fn is_replicated(&self, hosted: &Hosted<K>) -> Result<(), Error> {
        let store = &self.shard.store;
        // Without other replicas, only what is being written is not committed yet: nothing if the log is not loaded.
        if !hosted.has_replicas.get() && store.log(hosted.id).end_offsets().is_none() {
            return Ok(());
        }
        let end = store.log(hosted.id).load_end_offsets().await.map_err(|e| e.to_string())?.log_end;
        self.waiting_loads.set(self.waiting_loads.get() + 1);
        loop {
            let moved = hosted.moved.notified();
            let ends = store.log(hosted.id).end_offsets().filter(|_| !hosted.is_closed());
            // The log may have become shorter: a full disk takes back what was not committed.
            if ends.is_none_or(|ends| ends.high_watermark >= end.min(ends.log_end)) {
                break;
            }
            // No high watermark moves when a full disk shortens the log.
            select(pin!(moved), pin!(self.shard.runtime.sleep(RETRY))).await;
        }
        self.waiting_loads.set(self.waiting_loads.get() - 1);
        Ok(())
    }

    /// Replays all records of the log. Returns the state machine and the number of records.
    async fn replay(&self, hosted: &Hosted<K>) -> Result<(K::Machine, u64), Error> {
        let store = &self.shard.store;
        let id = hosted.id;
        let mut machine = self.kind.machine(self.shard.runtime.next_u64(), hosted.leader_epoch);
        let ends = store.log(id).load_end_offsets().await.map_err(|e| e.to_string())?;
        // In the same moment: later events are about what is behind these ends.
        hosted.begin_replay();
        let mut next = ends.log_start;
        let end = ends.high_watermark;
        let mut records = 0;
        let max_bytes = K::load_bytes(&self.shard.config);
        while next < end && !hosted.is_closed() {
            let request = ReadRequest {
                offset: next,
                max_bytes,
                at_least_one: true,
                isolation: Isolation::ReadUncommitted,
                current_leader_epoch: None,
            };
            let read = store.log(id).read(request).await.map_err(|e| e.to_string())?;
            let mut rest = concat(read.records);
            let before = next;
            while !rest.is_empty() {
                let size = batch::parse_header(&rest).map_err(|e| e.to_string())?.size_in_bytes();
                let bytes = rest.split_to(size.min(rest.len()));
                let replay = move || (replay_batch::<K>(&mut machine, &bytes, &mut next), machine, next);
                let count;
                (count, machine, next) = if size < LONG_BYTES {
                    replay()
                } else {
                    self.shard.coordinator_work.run(&self.shard.runtime, TimeQuota::default(), replay).await
                };
                records += count?;
                self.shard.runtime.yield_if_due().await;
            }
            if next == before {
                return Err(failure!("the log ends at offset {next}, expected {end}"));
            }
        }
        Ok((machine, records))
    }
}

/// Concatenates the pieces of a read: a batch may span several of them.
fn concat(mut pieces: Vec<Bytes>) -> Bytes {
    if pieces.len() == 1 {
        return pieces.swap_remove(0);
    }
    let mut all = BytesMut::with_capacity(pieces.iter().map(Bytes::len).sum());
    pieces.iter().for_each(|piece| all.extend_from_slice(piece));
    all.freeze()
}

/// Replays the records of the first batch in `bytes` from offset `next` on, and moves `next` behind the batch. Returns the
/// number of records.
fn replay_batch<K: Kind>(machine: &mut K::Machine, bytes: &[u8], next: &mut Offset) -> Result<u64, Error> {
    let text = |error: batch::BatchError| error.to_string();
    let header = batch::parse_header(bytes).map_err(text)?;
    batch::check_crc(&header, bytes).map_err(text)?;
    let from = std::mem::replace(next, header.next_offset());
    if let Some(marker) = txn_marker::read_marker(&header, bytes) {
        let ended = Replayed::Marker { producer_id: header.producer_id, commit: marker.commit };
        K::replay(machine, ended);
    }
    if header.is_control() {
        return Ok(0);
    }
    let producer_id = header.is_transactional().then_some(header.producer_id);
    let mut count = 0;
    let read = batch::for_each_record(&header, bytes, DECOMPRESSED_BYTES_MAX, |record| {
        let Some(key) = record.key.filter(|_| record.offset >= from) else { return };
        count += 1;
        let replayed = Replayed::Record { key, value: record.value, producer_id, written_ms: record.timestamp };
        K::replay(machine, replayed);
    });
    // Its checksum is right, so no repair helps.
    if let Err(error) = read {
        K::replay(machine, Replayed::UnreadableBatch { offset: header.base_offset, why: &text(error) });
    }
    Ok(count)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordinator::groups::GroupKind;
    use coreline_coordinators::groups::Coordinator;
    use coreline_coordinators::groups::config::GroupsConfig;
    use coreline_formats::ids::LeaderEpoch;

    #[test]
    fn a_batch_with_unreadable_records_is_reported_and_fails_no_load() {
        let mut bytes = batch::BatchBuilder::default().push(0, None, None).build(Offset(7), LeaderEpoch(0));
        // The record claims 63 bytes.
        bytes[61] = 126;
        let checksum = crc32c::crc32c(&bytes[21..]).to_be_bytes();
        bytes[17..21].copy_from_slice(&checksum);
        let (mut machine, mut next) = (Coordinator::new(GroupsConfig::default(), 0), Offset(7));
        assert_eq!(replay_batch::<GroupKind>(&mut machine, &bytes, &mut next), Ok(0));
        assert_eq!((machine.unreadable().count(), next), (1, Offset(8)));
    }
}
