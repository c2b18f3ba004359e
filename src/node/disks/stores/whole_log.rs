//! Reads, offsets and deletions of whole logs, including the part of a tiered log that is only in the object store.
//!
//! A store knows only the local part, and calls its start the log start. No reader may take that for the start of the whole
//! log, or it would skip records. So these methods never report it, except for reads with [`Isolation::Replica`], which are
//! for replication. Where the start of a tiered log is not known, as on followers, they report a lower bound or a retriable error.

use super::Stores;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_formats::log::retention::Policy;
use coreline_io::{Monotonic, Runtime};
use coreline_store::{
    AbortedTransaction, DiskWaits, EndOffsets, EpochEnd, HighWatermarkHook, Isolation, LogStore, LogsById, OffsetFound,
    OffsetQuery, PartitionLog, PartitionSpec, ReadError, ReadRequest, ReadResult, Role,
};
use coreline_tiering::{Manifest, TierError, Tiers};
use futures_util::FutureExt;
use futures_util::future::{Either, select};
use std::cell::{Cell, OnceCell};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// How long a request waits for the object store before it gets a retriable error. The downloads continue.
const REMOTE_WITHIN: Duration = Duration::from_secs(5);
/// How long a fetch without any records waits for downloads. It is short, because the fetch holds a mesh credit and delays its
/// other partitions. The client then gets an empty response, and asks again.
const FETCH_WITHIN: Duration = Duration::from_millis(100);

/// How many logs a scrape looks at without a pause.
const LOGS_IN_A_STEP: usize = 32;

/// The tiered storage of a shard.
#[derive(Default)]
pub(super) struct Tiering {
    /// True once any partition was tiered. Until then, a request pays one comparison.
    is_used: Cell<bool>,
    /// Set at startup; `None` if the node has no object store.
    tiers: OnceCell<Option<(Rc<Tiers>, Runtime)>>,
}

impl Tiering {
    /// Notes that a partition is about to get settings with tiered storage.
    pub(super) fn begins(&self) {
        if !self.is_used.replace(true) && self.tiers.get().is_some_and(Option::is_none) {
            tracing::error!(
                "a topic is tiered, but this broker has no coreline.remote.storage.url: as a leader, it neither uploads nor \
                 deletes the topic's records, and cannot serve those in the object store"
            );
        }
    }

    #[inline]
    fn spec(&self, store: &LogStore, id: PartitionId) -> Option<PartitionSpec> {
        if self.is_used.get() { store.tiered_spec(id) } else { None }
    }

    /// Returns the manifest of a tiered log if it is known without a request.
    fn manifest(&self, spec: &PartitionSpec, local_start: Offset) -> Option<Rc<Manifest>> {
        let (tiers, _) = self.tiers.get()?.as_ref()?;
        tiers.known_manifest(spec.id, (spec.leader_epoch, &spec.config), local_start.0)
    }

    fn start(&self, spec: &PartitionSpec, local_start: Offset) -> Option<Offset> {
        self.manifest(spec, local_start).map(|manifest| Offset(manifest.start))
    }

    #[inline]
    fn whole(&self, store: &LogStore, id: PartitionId, ends: EndOffsets) -> EndOffsets {
        let Some(spec) = self.spec(store, id) else { return ends };
        EndOffsets { log_start: self.start(&spec, ends.log_start).unwrap_or(Offset(0)).min(ends.last_stable), ..ends }
    }

    /// Runs `work` on the leader until `until`, or for [`REMOTE_WITHIN`]. Returns `None` if it takes longer.
    async fn remote<T>(
        &self,
        spec: &PartitionSpec,
        until: Option<Monotonic>,
        work: impl AsyncFnOnce(&Rc<Tiers>) -> Result<T, TierError>,
    ) -> Result<Option<T>, ReadError> {
        let failed = |error: TierError| match error {
            TierError::NotLeader => ReadError::new(ErrorCode::NotLeaderOrFollower, error.to_string()),
            _ => ReadError::new(ErrorCode::KafkaStorageError, error.to_string()),
        };
        if spec.role == Role::Follower {
            return Err(ReadError::new(ErrorCode::NotLeaderOrFollower, "only the leader reads from the object store"));
        }
        let Some(Some((tiers, runtime))) = self.tiers.get() else {
            return Err(ReadError::new(ErrorCode::KafkaStorageError, "this broker has no object store"));
        };
        let time = until.map_or(REMOTE_WITHIN, |until| until.since(runtime.now()));
        if time.is_zero() {
            return work(tiers).now_or_never().transpose().map_err(failed);
        }
        match select(pin!(work(tiers)), pin!(runtime.sleep(time))).await {
            Either::Left((Err(error), rest)) if until.is_some() && error != TierError::NotLeader => {
                // A consumer repeats a failed fetch at once.
                rest.await;
                Err(failed(error))
            }
            Either::Left((result, _)) => result.map(Some).map_err(failed),
            Either::Right(_) => Ok(None),
        }
    }
}

fn too_slow(code: ErrorCode) -> ReadError {
    ReadError::new(code, format!("the object store has not responded within {} s", REMOTE_WITHIN.as_secs()))
}

/// The one way to the log of a partition. It has the methods of the local part, on whichever disk that is, and those here.
#[derive(Clone, Copy)]
pub struct WholeLog<'a> {
    pub(super) id: PartitionId,
    pub(super) local: PartitionLog<'a>,
    pub(super) tiering: &'a Tiering,
}

impl std::fmt::Debug for WholeLog<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.local.fmt(f)
    }
}

impl<'a> std::ops::Deref for WholeLog<'a> {
    type Target = PartitionLog<'a>;

    #[inline]
    fn deref(&self) -> &Self::Target {
        &self.local
    }
}

impl WholeLog<'_> {
    /// Returns the manifest of a tiered partition that this shard leads, if it is in memory.
    pub fn known_manifest(self) -> Option<Rc<Manifest>> {
        self.tiering.manifest(&self.tiered_spec()?, self.local.local_end_offsets()?.log_start)
    }

    /// Returns the spec of a partition if it is tiered.
    #[inline]
    pub fn tiered_spec(self) -> Option<PartitionSpec> {
        if self.tiering.is_used.get() { self.local.store()?.0.tiered_spec(self.id) } else { None }
    }

    /// See [`PartitionLog::local_end_offsets`]. The log start offset of a tiered log is 0 while it is not known.
    #[inline]
    pub fn end_offsets(self) -> Option<EndOffsets> {
        let (store, _) = self.local.store()?;
        Some(self.tiering.whole(store, self.id, store.log(self.id).local_end_offsets()?))
    }

    /// As [`Self::end_offsets`], but loads the partition if necessary.
    ///
    /// # Errors
    /// As [`PartitionLog::load_local_offsets`]; `KAFKA_STORAGE_ERROR` if the partition's disk is offline.
    pub async fn load_end_offsets(self) -> Result<EndOffsets, ReadError> {
        let ends = self.ask_local(|| self.local.load_local_offsets()).await.0?;
        Ok(self.tiering.whole(self.local.store().ok_or_else(|| self.local.refusal())?.0, self.id, ends))
    }

    /// See [`PartitionLog::read_local`]. The log start offset of a tiered log is -1 while it is not known.
    ///
    /// # Errors
    /// As there; `KAFKA_STORAGE_ERROR` if the partition's disk is offline, or the object store fails or is slow.
    pub fn read(self, request: ReadRequest) -> impl Future<Output = Result<ReadResult, ReadError>> {
        self.read_until(request, None)
    }

    /// As [`Self::read`]. If records are not downloaded by `until`, the result is empty and marked as behind.
    pub async fn read_until(self, request: ReadRequest, until: Option<Monotonic>) -> Result<ReadResult, ReadError> {
        match self.read_now(&request) {
            Some(result) => Ok(result),
            // In a box: otherwise the future of each read would have space for it.
            None => Box::pin(self.read_timed(request, until, &DiskWaits::default())).await,
        }
    }

    /// Returns what [`Self::read`] would return, if that needs neither the disk nor tiered storage.
    #[inline]
    pub(crate) fn read_now(self, request: &ReadRequest) -> Option<ReadResult> {
        let is_local = request.isolation == Isolation::Replica || self.tiered_spec().is_none();
        if is_local { self.local.read_local_now(request) } else { None }
    }

    /// As [`Self::read_until`], and adds to `waits`.
    pub(crate) async fn read_timed(
        self,
        request: ReadRequest,
        until: Option<Monotonic>,
        waits: &DiskWaits,
    ) -> Result<ReadResult, ReadError> {
        let (local, spec) = match self.local.read_local_now(&request) {
            Some(result) => (Ok(result), self.tiered_spec()),
            None => Box::pin(self.ask_local(move || self.local.read_local_timed(request, waits))).await,
        };
        match spec.filter(|_| request.isolation != Isolation::Replica) {
            None => local,
            Some(spec) => Box::pin(self.read_tiered(spec, request, local, until)).await,
        }
    }

    /// Asks the local part, and also returns the spec if the partition is tiered. Asks again if the partition has left its store
    /// meanwhile: without a spec, the answer would pass for that of the whole log.
    async fn ask_local<F: Future>(self, ask: impl Fn() -> F) -> (F::Output, Option<PartitionSpec>) {
        loop {
            let was_tiered = self.tiered_spec().is_some();
            let answer = ask().await;
            match self.tiered_spec() {
                None if was_tiered => {}
                spec => return (answer, spec),
            }
        }
    }

    /// See [`Tiering::remote`]. Tiered storage takes a partition whose store has gone for one that another broker leads. The
    /// client gets the error of a local read instead, which tells an offline disk from a move or a deletion.
    async fn remote<T>(
        self,
        spec: &PartitionSpec,
        until: Option<Monotonic>,
        work: impl AsyncFnOnce(&Rc<Tiers>) -> Result<T, TierError>,
    ) -> Result<Option<T>, ReadError> {
        let result = self.tiering.remote(spec, until, work).await;
        result.map_err(|error| if self.local.store().is_some() { error } else { self.local.refusal() })
    }

    /// Completes what the local part of a tiered log has returned.
    async fn read_tiered(
        self,
        spec: PartitionSpec,
        request: ReadRequest,
        local: Result<ReadResult, ReadError>,
        until: Option<Monotonic>,
    ) -> Result<ReadResult, ReadError> {
        let id = spec.id;
        let offset = request.offset;
        let deleted = |start: Offset| {
            let message = format!("offset {offset} is before the log start offset {start}");
            Err(ReadError { offsets: self.end_offsets(), ..ReadError::new(ErrorCode::OffsetOutOfRange, message) })
        };
        let ends = match local {
            Ok(result) => {
                let start = self.tiering.start(&spec, result.log_start_offset).unwrap_or(Offset(-1));
                return if offset < start {
                    deleted(start)
                } else {
                    Ok(ReadResult { log_start_offset: start, ..result })
                };
            }
            Err(error) => {
                let ends = match error.offsets {
                    None if error.code == ErrorCode::OffsetOutOfRange => Some(self.local.load_local_offsets().await?),
                    known => known,
                };
                match ends.filter(|ends| error.code == ErrorCode::OffsetOutOfRange && offset < ends.log_start) {
                    Some(ends) => ends,
                    None => return Err(ReadError { offsets: self.end_offsets(), ..error }),
                }
            }
        };
        let download = async |tiers: &Rc<Tiers>| {
            let manifest = tiers.manifest(id, ends.log_start.0).await?;
            if offset.0 < manifest.start {
                return Ok((manifest.start, None));
            }
            // After a crash, the high watermark can be behind what was uploaded, until the followers have fetched.
            let range = (offset.0, ends.readable(request.isolation).0);
            Ok((
                manifest.start,
                tiers.read_within(id, &manifest, range, (request.max_bytes, request.at_least_one)).await?,
            ))
        };
        let empty = ReadResult {
            high_watermark: ends.high_watermark,
            last_stable_offset: ends.last_stable,
            end_bounds: self.local.end_bounds(),
            log_start_offset: self.tiering.start(&spec, ends.log_start).unwrap_or(Offset(-1)),
            // No follower has these records.
            followers_begin: Offset(i64::MAX),
            behind: true,
            ..ReadResult::default()
        };
        match self.remote(&spec, until, download).await? {
            None if until.is_some() => Ok(empty),
            None => Err(too_slow(ErrorCode::KafkaStorageError)),
            Some((start, _)) if offset.0 < start => deleted(Offset(start)),
            Some((start, Some(batches))) => {
                let aborted = batches.aborted.into_iter().filter(|_| request.isolation == Isolation::ReadCommitted);
                Ok(ReadResult {
                    log_start_offset: Offset(start),
                    end: Offset(batches.end),
                    aborted: aborted
                        .map(|(producer_id, first_offset)| AbortedTransaction { producer_id, first_offset })
                        .collect(),
                    available: batches.records.len(),
                    records: Vec::from_iter(Some(batches.records).filter(|records| !records.is_empty())),
                    ..empty
                })
            }
            // A gap, left by unclean elections. If the local start moves meanwhile, the reader tries again.
            Some((start, None)) => {
                match self.local.read_local(ReadRequest { offset: ends.log_start, ..request }).await {
                    Ok(result) => Ok(ReadResult {
                        log_start_offset: Offset(start),
                        followers_begin: empty.followers_begin,
                        ..result
                    }),
                    Err(error) => Err(ReadError::new(ErrorCode::KafkaStorageError, error.message)),
                }
            }
        }
    }

    /// Begins to load a partition, or to download the records at `offset`, so that the partitions of a fetch do so together.
    #[inline]
    pub(crate) fn start_read(self, offset: Offset) {
        self.local.start_load();
        let Some(Some((tiers, _))) = self.tiering.tiers.get() else { return };
        let Some(ends) = self.tiered_spec().and(self.local.local_end_offsets()).filter(|ends| offset < ends.log_start)
        else {
            return;
        };
        let download = async {
            let manifest =
                tiers.manifest(self.id, ends.log_start.0).await.ok().filter(|known| offset.0 >= known.start)?;
            tiers.read(self.id, &manifest, offset.0, (0, false)).await.ok()
        };
        download.now_or_never();
    }

    /// See [`PartitionLog::list_local_offset`].
    ///
    /// # Errors
    /// As there; `OFFSET_NOT_AVAILABLE` if the object store is slow, `KAFKA_STORAGE_ERROR` if it or the disk fails.
    pub async fn list_offset(
        self,
        query: OffsetQuery,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<Option<OffsetFound>, ReadError> {
        let mut from = Offset(0);
        loop {
            let (local, spec) =
                self.ask_local(|| self.local.list_local_offset(query, current_leader_epoch, from)).await;
            let local = local?;
            let Some(spec) = spec.filter(|_| !matches!(query, OffsetQuery::Latest(_) | OffsetQuery::EarliestLocal))
            else {
                return Ok(local);
            };
            match Box::pin(self.list_tiered(spec, query, local)).await? {
                // The local part still has records that the manifest has deleted.
                (Some(found), Some(start)) if found.offset < start => from = start,
                (found, _) => return Ok(found),
            }
        }
    }

    /// The local part was searched first. What it has deleted since is in the object store, so no record is missed. After a
    /// search by time, also returns the start of the whole log.
    async fn list_tiered(
        self,
        spec: PartitionSpec,
        query: OffsetQuery,
        local: Option<OffsetFound>,
    ) -> Result<(Option<OffsetFound>, Option<Offset>), ReadError> {
        let id = spec.id;
        let local_start = self.local.load_local_offsets().await?.log_start.0;
        let at = |manifest: &Manifest, offset: i64| {
            let known = manifest.epochs.epoch_of(Offset(offset)).or(local.map(|found| found.leader_epoch));
            OffsetFound { offset: Offset(offset), timestamp: -1, leader_epoch: known.unwrap_or(spec.leader_epoch) }
        };
        let mut searched_from = None;
        let search = async |tiers: &Rc<Tiers>| {
            let manifest = tiers.manifest(id, local_start).await?;
            let remote = match query {
                OffsetQuery::Earliest => return Ok(Some(at(&manifest, manifest.start))),
                OffsetQuery::LatestTiered => {
                    return Ok(manifest.has_records().then(|| at(&manifest, manifest.end - 1)));
                }
                OffsetQuery::EarliestPendingUpload => return Ok(Some(at(&manifest, manifest.end))),
                OffsetQuery::Timestamp(time) => tiers.first_at_or_after(id, &manifest, time, local_start).await?,
                OffsetQuery::MaxTimestamp => {
                    let local = local.map(|found| found.timestamp);
                    tiers.first_with_max_timestamp(id, &manifest, local, local_start).await?
                }
                OffsetQuery::Latest(_) | OffsetQuery::EarliestLocal => return Ok(local),
            };
            searched_from = Some(Offset(manifest.start));
            Ok(remote
                .map(|(offset, timestamp, leader_epoch)| OffsetFound { offset, timestamp, leader_epoch })
                .or(local))
        };
        let found = self.remote(&spec, None, search).await?.ok_or_else(|| too_slow(ErrorCode::OffsetNotAvailable))?;
        if let Some(found) = found.filter(|_| searched_from.is_some())
            && found.offset >= self.local.load_local_offsets().await?.high_watermark
        {
            return Err(ReadError::new(ErrorCode::NotLeaderOrFollower, "another leader has uploaded later records"));
        }
        Ok((found, searched_from))
    }

    /// See [`PartitionLog::local_epoch_end`].
    ///
    /// # Errors
    /// As [`Self::read`].
    pub async fn offset_for_leader_epoch(
        self,
        epoch: LeaderEpoch,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<EpochEnd, ReadError> {
        let (local, spec) = self.ask_local(|| self.local.local_epoch_end(epoch, current_leader_epoch)).await;
        let local = local?;
        let Some(spec) = spec.filter(|spec| epoch < spec.leader_epoch) else { return Ok(local) };
        let local_start = self.local.load_local_offsets().await?.log_start;
        if !(Offset(0)..=local_start).contains(&local.end_offset) {
            return Ok(local);
        }
        // The epoch has ended before the local part.
        let find = async |tiers: &Rc<Tiers>| {
            let manifest = tiers.manifest(self.id, local_start.0).await?;
            Ok(manifest.epochs.end_offset_for(epoch, spec.leader_epoch, local.end_offset))
        };
        let found =
            Box::pin(self.remote(&spec, None, find)).await?.ok_or_else(|| too_slow(ErrorCode::KafkaStorageError))?;
        Ok(found.map_or(local, |(leader_epoch, end_offset)| EpochEnd { leader_epoch, end_offset }))
    }

    /// See [`PartitionLog::local_expired_before`].
    ///
    /// # Errors
    /// As [`Self::delete_records`].
    pub async fn expired_before(self, policy: Policy) -> Result<Offset, ReadError> {
        let (local, spec) = self.ask_local(|| self.local.local_expired_before(policy)).await;
        let Some(spec) = spec else { return local };
        let find = async |tiers: &Rc<Tiers>| tiers.expired_before(self.id, policy).await;
        let found = Box::pin(self.remote(&spec, None, find)).await?;
        found.map(Offset).ok_or_else(|| too_slow(ErrorCode::RequestTimedOut))
    }

    /// See [`PartitionLog::delete_local_records`].
    ///
    /// # Errors
    /// As there; `REQUEST_TIMED_OUT` if the object store is slow, `KAFKA_STORAGE_ERROR` if it or the disk fails.
    pub async fn delete_records(self, to: Offset) -> Result<Offset, ReadError> {
        let Some(spec) = self.tiered_spec() else { return self.local.delete_local_records(to).await };
        let mut high_watermark = self.local.load_local_offsets().await?.high_watermark;
        if to.0 == -1 || to > high_watermark {
            // This fails while a new leader does not know its high watermark.
            let latest = OffsetQuery::Latest(Isolation::ReadUncommitted);
            let found = self.local.list_local_offset(latest, None, Offset(0)).await?;
            high_watermark = found.map_or(high_watermark, |found| found.offset);
        }
        let to = if to.0 == -1 { high_watermark } else { to };
        if spec.role != Role::Follower && !(Offset(0)..=high_watermark).contains(&to) {
            return Err(ReadError::new(
                ErrorCode::OffsetOutOfRange,
                format!("offset {to} is not in 0..={high_watermark}"),
            ));
        }
        let delete = async |tiers: &Rc<Tiers>| tiers.delete_records(self.id, to.0).await;
        Box::pin(self.remote(&spec, None, delete))
            .await?
            .map(Offset)
            .ok_or_else(|| too_slow(ErrorCode::RequestTimedOut))
    }
}

impl Stores {
    /// Sets the tiered storage of the shard, once.
    pub fn use_tiers(&self, tiers: Option<Rc<Tiers>>, runtime: &Runtime) {
        assert!(self.1.tiers.set(tiers.map(|tiers| (tiers, runtime.clone()))).is_ok(), "a shard starts once");
    }

    /// Returns the tiered storage of the shard, if the node has an object store.
    pub fn tiers(&self) -> Option<Rc<Tiers>> {
        self.1.tiers.get()?.as_ref().map(|(tiers, _)| Rc::clone(tiers))
    }

    /// Returns the log start offset of each tiered one of these partitions, as [`WholeLog::end_offsets`] does, with its position.
    #[inline]
    pub(crate) fn tiered_starts(&self, ids: impl Iterator<Item = PartitionId>) -> Vec<(usize, Offset)> {
        if !self.1.is_used.get() {
            return Vec::new();
        }
        let tiered = ids.enumerate().filter(|(_, id)| self.log(*id).tiered_spec().is_some());
        tiered.map(|(at, id)| (at, self.log(id).end_offsets().map_or(Offset(0), |ends| ends.log_start))).collect()
    }

    /// See [`LogStore::on_high_watermark`]. The hook gets offsets as from [`WholeLog::end_offsets`].
    pub fn on_high_watermark(&self, hook: HighWatermarkHook) {
        let tiering = Rc::clone(&self.1);
        self.set_up(move |store| {
            let tiering = Rc::clone(&tiering);
            let hook = Rc::clone(&hook);
            let own = Rc::downgrade(store);
            store.on_high_watermark(Rc::new(move |id, ends| {
                let store = if tiering.is_used.get() { own.upgrade() } else { None };
                hook(id, store.map_or(ends, |store| tiering.whole(&store, id, ends)));
            }));
        });
    }

    /// Returns the time until which a fetch that begins now waits for downloads.
    #[inline]
    pub fn fetch_deadline(&self) -> Monotonic {
        let tiers = self.1.tiers.get().and_then(Option::as_ref);
        tiers.map_or_else(Monotonic::default, |(_, runtime)| runtime.now().plus(FETCH_WITHIN))
    }

    /// Replaces the local starts of tiered logs by those of [`WholeLog::end_offsets`].
    pub async fn report_whole_logs(&self, logs: &mut LogsById, pause: &impl AsyncFn()) {
        let mut last = None;
        let mut count = 0_usize;
        while let Some(id) = logs.after(last).filter(|_| self.1.is_used.get()) {
            if let Some((log, ends)) = logs.get_mut(&id).zip(self.log(id).end_offsets()) {
                log.log_start = log.log_start.min(ends.log_start.0.unsigned_abs());
            }
            last = Some(id);
            count += 1;
            if count.is_multiple_of(LOGS_IN_A_STEP) {
                pause().await;
            }
        }
    }
}
