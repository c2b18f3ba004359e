//! Calls that concern all stores of a shard: metrics, corrupt replicas and shutdown.

use super::assignment::patiently;
use super::{Layout, Stores};
use coreline_cluster::controller::core_balancing::PartitionLoad;
use coreline_cluster::stalls::write_times::WriteTimes;
use coreline_formats::ids::{Offset, PartitionId, TopicId};
use coreline_formats::protocol::compact_topic::JournalErasure;
use coreline_pacing::fair_share::disk_window::DeviceModel;
use coreline_store::{LogStore, Patience, ReadError, StoreError, StoreStats, Survey, TopicIntake};
use futures_util::future::{FutureExt, LocalBoxFuture, join_all, select_all};
use std::rc::Rc;
use std::time::Duration;

impl Stores {
    /// See [`LogStore::schemas`]. All stores have the same.
    pub fn schemas(&self) -> coreline_formats::log::schema_ids::KnownSchemas {
        self.all().next().map(|(store, _)| store.schemas()).unwrap_or_default()
    }

    /// See [`LogStore::forget_low_watermark`]. A store that the partition has left may have it, too.
    pub(crate) fn forget_low_watermark(&self, id: PartitionId) {
        self.all().for_each(|(store, _)| store.forget_low_watermark(id));
    }

    /// See [`LogStore::journal_erasure`], and with `begin` [`LogStore::erase_journal`].
    pub(crate) fn erase_journals(&self, begin: bool) -> JournalErasure {
        self.all().filter(|_| begin).for_each(|(store, _)| store.erase_journal());
        self.all().map(|(store, _)| store.journal_erasure()).max().unwrap_or(JournalErasure::Failing)
    }

    /// See [`LogStore::low_watermarks`].
    #[doc(hidden)] // For the tests of other crates.
    pub fn low_watermarks(&self) -> usize {
        self.all().map(|(store, _)| store.low_watermarks()).sum()
    }

    /// See [`LogStore::damaged`].
    pub fn damaged(&self) -> Vec<PartitionId> {
        self.all().flat_map(|(store, _)| store.damaged()).collect()
    }

    /// See [`LogStore::damage_found`]. It also ends when the shard may have another store.
    pub(crate) fn damage_found(&self) -> LocalBoxFuture<'_, ()> {
        let found = self.all().map(|(store, _)| store.damage_found());
        select_all(found.chain(self.several().map(|shard| shard.changed.notified()))).map(drop).boxed_local()
    }

    /// See [`LogStore::set_damaged_aside`].
    ///
    /// # Errors
    /// As there.
    pub(crate) async fn set_damaged_aside(
        &self,
        id: PartitionId,
        is_in_sync: impl Fn(&str, i32) -> bool + 'static,
    ) -> Result<(), ReadError> {
        let Some((store, alarm)) = self.of(id) else { return Ok(()) };
        patiently(alarm, Patience::UntilOffline, store.set_damaged_aside(id, is_in_sync)).await.unwrap_or(Ok(()))
    }

    /// See [`LogStore::look_into_failed_read`].
    pub(crate) async fn look_into_failed_read(
        &self,
        can_spare: impl Fn(PartitionId) -> bool,
        is_in_sync: impl Fn(&str, i32) -> bool,
    ) -> bool {
        let mut has_more = false;
        for (store, alarm) in self.all() {
            let looking = store.look_into_failed_read(&can_spare, &is_in_sync);
            has_more |= patiently(alarm, Patience::UntilOffline, looking).await == Some(true);
        }
        has_more
    }

    /// See [`LogStore::find_stuck_reader`].
    pub(crate) async fn find_stuck_reader(&self, can_lead: impl Fn(PartitionId) -> bool) -> Option<PartitionId> {
        for (store, alarm) in self.all() {
            if let Some(Some(id)) = patiently(alarm, Patience::UntilOffline, store.find_stuck_reader(&can_lead)).await {
                return Some(id);
            }
        }
        None
    }

    /// See [`LogStore::survey`]. Replicas on disks that are offline count as partitions that failed to load. `leads` tells
    /// whether this broker leads one of them.
    pub async fn survey(
        &self,
        late_before_ms: i64,
        known: impl Fn(TopicId) -> bool,
        leads: impl Fn(PartitionId) -> bool,
        pause: &impl AsyncFn(),
    ) -> Survey {
        let shard = match &self.0 {
            Layout::One(store) => return store.survey(late_before_ms, known, pause).await,
            Layout::Several(shard) => shard,
        };
        let mut all = Survey::default();
        for (disk, slot) in (0..).zip(&shard.slots) {
            match (slot.store.get(), shard.disks.dir(disk).is_online()) {
                (Some(store), true) => all.merge(store.survey(late_before_ms, &known, pause).await),
                // Counters must not decrease.
                (Some(store), false) => {
                    let intake = store.intake(&known, pause).await;
                    all.merge(Survey { stats: store.stats(), intake, ..Survey::default() });
                }
                (None, _) => {}
            }
        }
        for (id, _) in shard.offline() {
            all.partitions += 1;
            all.failed += 1;
            all.failed_leaders += u64::from(leads(id));
            shard.rt.yield_if_due().await;
        }
        all
    }

    /// See [`LogStore::intake`].
    pub async fn intake(&self, known: impl Fn(TopicId) -> bool, pause: &impl AsyncFn()) -> Vec<(TopicId, TopicIntake)> {
        let mut all = Vec::new();
        for (store, _) in self.all() {
            all = TopicIntake::merge(all, store.intake(&known, pause).await);
        }
        all
    }

    /// See [`LogStore::partition_count`].
    pub(crate) fn partition_count(&self) -> usize {
        self.all().map(|(store, _)| store.partition_count()).sum()
    }

    /// See [`LogStore::take_activity`].
    pub fn take_activity(&self) -> Vec<(PartitionId, PartitionLoad)> {
        self.all().flat_map(|(store, _)| store.take_activity()).collect()
    }

    /// See [`LogStore::stats`].
    pub fn stats(&self) -> StoreStats {
        self.all().map(|(store, _)| store.stats()).fold(StoreStats::default(), StoreStats::plus)
    }

    /// Returns the times of the writes by which the whole node is judged; `None` if each disk is judged by itself.
    pub fn write_times(&self) -> Option<&WriteTimes> {
        if let Layout::One(store) = &self.0 { Some(store.write_times()) } else { None }
    }

    /// Returns true if some disk of the shard [is full](LogStore::disk_is_full).
    pub fn disk_is_full(&self) -> bool {
        self.all().any(|(store, _)| store.disk_is_full())
    }

    /// See [`LogStore::has_run_out_of_space`].
    pub(crate) fn has_run_out_of_space(&self) -> bool {
        self.all().any(|(store, _)| store.has_run_out_of_space())
    }

    /// Returns true if a disk has less free space than its reserve.
    pub fn is_below_reserve(&self) -> bool {
        self.all().any(|(store, _)| store.disk().is_below_reserve())
    }

    /// See [`LogStore::producer_count`].
    pub fn producer_count(&self) -> u64 {
        self.all().map(|(store, _)| store.producer_count() as u64).sum()
    }

    /// See [`LogStore::oldest_transactions`].
    pub async fn oldest_transactions(&self) -> Vec<(PartitionId, Offset)> {
        join_all(self.all().map(|(store, _)| store.oldest_transactions())).await.concat()
    }

    /// Returns the model of the node's disk; of several, that of the one whose writes take longest.
    pub(crate) fn disk_model(&self) -> DeviceModel {
        match &self.0 {
            Layout::One(store) => store.disk().model(),
            Layout::Several(shard) => {
                let models = shard.disks.online().map(|(_, dir)| dir.model.model());
                models.max_by_key(|model| model.write_time).unwrap_or_default()
            }
        }
    }

    /// Returns true if light clients have written to one of the node's disks lately, or to a leader that it follows.
    pub(crate) fn has_light_clients(&self, now: coreline_io::Monotonic) -> bool {
        match &self.0 {
            Layout::One(store) => store.disk().window(now).is_some(),
            Layout::Several(shard) => shard.disks.online().any(|(_, dir)| dir.model.window(now).is_some()),
        }
    }

    /// See [`LogStore::shutdown_within`]. A disk that is offline does not make the shutdown fail.
    ///
    /// # Errors
    /// As there.
    pub async fn shutdown_within(&self, time: Duration) -> Result<(), StoreError> {
        self.several().into_iter().for_each(|shard| shard.is_closed.set(true));
        let close = async |(store, alarm): (&Rc<LogStore>, _)| {
            patiently(alarm, Patience::UntilOffline, store.shutdown_within(time)).await.unwrap_or(Ok(()))
        };
        join_all(self.all().map(close)).await.into_iter().collect()
    }
}
