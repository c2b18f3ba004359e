//! Which partitions a shard has: assignment, settings, deletion, and moves between cores.

use super::{Layout, Stores};
use crate::exit_codes::ExitReason;
use coreline_config::{BrokerConfig, DynamicValues};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, PartitionId, TopicId};
use coreline_formats::log::log_config::LogConfig;
use coreline_store::{Alarm, CleanerOptions, Handed, LogStore, PartitionSpec, Patience, Routed, StoreError, Withdrawn};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Waits for work on a disk; `None` if the caller gives up.
pub(super) async fn patiently<T>(
    alarm: Option<&Rc<Alarm>>,
    patience: Patience,
    work: impl Future<Output = T>,
) -> Option<T> {
    let mut work = Box::pin(work);
    match alarm {
        None => Some(work.await),
        Some(alarm) => alarm.watch(patience, work.as_mut()).await.ok(),
    }
}

impl Stores {
    /// See [`LogStore::assign`]. With several disks, a new replica has no store before [`Self::place`].
    pub fn assign(&self, spec: PartitionSpec) {
        spec.config.tiering.inspect(|_| self.1.begins());
        match &self.0 {
            Layout::One(store) => store.assign(spec),
            Layout::Several(shard) => shard.assign(spec),
        }
    }

    /// Gives the replicas that were assigned their disks.
    pub async fn place(&self) {
        if let Some(shard) = self.several() {
            shard.place().await;
        }
    }

    /// Changes a spec wherever it is: during a move two stores have it, and none has that of a parked partition.
    fn change(&self, id: PartitionId, stored: impl Fn(&LogStore), parked: impl FnOnce(&mut PartitionSpec)) {
        let Some(shard) = self.several() else { return self.all().for_each(|(store, _)| stored(store)) };
        let switched = shard.switch.get().filter(|switch| switch.id == id).map(|switch| [switch.from, switch.to]);
        let disks = switched.into_iter().flatten().chain(shard.route(id).filter(|_| switched.is_none()));
        disks.filter_map(|disk| shard.live(disk)).for_each(|store| stored(store));
        if let Some(found) = shard.parked.borrow_mut().get_mut(&id) {
            parked(&mut found.spec);
        }
    }

    /// See [`LogStore::reconfigure`].
    pub fn reconfigure(&self, id: PartitionId, config: Arc<LogConfig>) {
        config.tiering.inspect(|_| self.1.begins());
        self.change(id, |store| store.reconfigure(id, Arc::clone(&config)), |spec| spec.config = Arc::clone(&config));
    }

    /// See [`LogStore::set_all_in_sync`].
    pub(crate) fn set_all_in_sync(&self, id: PartitionId, all_in_sync: bool) {
        self.change(id, |store| store.set_all_in_sync(id, all_in_sync), |spec| spec.all_in_sync = all_in_sync);
    }

    /// See [`LogStore::returns_from_trash`].
    pub(crate) fn returns_from_trash(&self, id: PartitionId, epoch: LeaderEpoch) {
        self.change(id, |store| store.returns_from_trash(id, epoch), |_| {});
    }

    /// See [`LogStore::begins_anew`].
    pub async fn begins_anew(&self, id: PartitionId) {
        match (self.of(id), self.several()) {
            (Some((store, _)), _) => store.begins_anew(id).await,
            (None, Some(shard)) if shard.route(id).is_none() => drop(shard.anew.borrow_mut().insert(id)),
            (None, _) => {}
        }
    }

    /// See [`LogStore::continues_first_copy`]. Call this after [`Self::assign`], which finds the replica's store.
    pub(crate) fn continues_first_copy(&self, id: PartitionId) {
        if let Some((store, _)) = self.of(id) {
            store.continues_first_copy(id);
        }
    }

    /// See [`LogStore::keep_directory`]. During a move between disks, two stores have the partition.
    pub(crate) fn keep_directory(&self, id: PartitionId) {
        self.all().for_each(|(store, _)| store.keep_directory(id));
    }

    /// See [`LogStore::delete`].
    ///
    /// # Errors
    /// As there.
    pub async fn delete(&self, id: PartitionId) -> Result<(), StoreError> {
        match &self.0 {
            Layout::One(store) => store.delete(id).await,
            Layout::Several(shard) => shard.delete(id).await,
        }
    }

    /// See [`LogStore::topics_deleted`].
    pub(crate) fn topics_deleted(&self, topics: &[TopicId]) {
        self.all().for_each(|(store, _)| store.topics_deleted(topics.iter().copied()));
        if let Some(shard) = self.several().filter(|shard| !topics.is_empty() && shard.disks.has_moves()) {
            let topics: std::collections::BTreeSet<TopicId> = topics.iter().copied().gather();
            shard.disks.keep_moves(|id| !topics.contains(&id.topic));
        }
    }

    /// Tells the stores at startup which partitions this node has: see [`LogStore::keep_unknown`] and
    /// [`LogStore::partitions_known`]. `is_named` takes a topic's name and an index.
    pub fn announce(
        &self,
        is_here: impl Fn(PartitionId) -> bool,
        is_named: impl Fn(&str, i32) -> Option<PartitionId> + 'static,
    ) {
        self.all().for_each(|(store, _)| store.keep_unknown(&is_here));
        match &self.0 {
            Layout::One(store) => store.partitions_known(move |topic, index| is_named(topic, index).is_some()),
            Layout::Several(shard) => {
                let is_named = Rc::new(is_named);
                for (disk, store) in shard.stores() {
                    let is_named = Rc::clone(&is_named);
                    let disks = Arc::clone(&shard.disks);
                    store.partitions_known(move |topic, at| {
                        is_named(topic, at).and_then(|id| disks.disk_of(id)) == Some(disk)
                    });
                }
            }
        }
    }

    /// Ends the assignment of partitions at startup. Each store [disowns](LogStore::disown) what its journal has of partitions
    /// that are on this node, and in another store.
    ///
    /// # Errors
    /// As [`LogStore::disown`]. One of several disks goes offline instead.
    pub async fn complete_assignments(&self, is_here: impl Fn(&PartitionId) -> bool) -> Result<(), StoreError> {
        let shard = match &self.0 {
            Layout::One(store) => return store.disown(store.assignments_complete().into_iter().filter(is_here)).await,
            Layout::Several(shard) => shard,
        };
        let others: Vec<_> = shard.stores().map(|(disk, store)| (disk, store, store.assignments_complete())).collect();
        for (disk, store, others) in others {
            let disowning = store.disown(others.into_iter().filter(&is_here));
            if let Some(Err(error)) = patiently(Some(&shard.slot(disk).alarm), Patience::UntilOffline, disowning).await
            {
                shard.fail_for(disk, ExitReason::DirectoryFailed.unless_full(&error), &error.to_string());
            }
        }
        shard.place().await;
        Ok(())
    }

    /// See [`LogStore::unassigned_with_records`].
    pub fn unassigned_with_records(&self) -> Vec<PartitionId> {
        self.all().flat_map(|(store, _)| store.unassigned_with_records()).collect()
    }

    /// See [`LogStore::remove_kept_aside`].
    pub(crate) async fn remove_kept_aside(&self, is_known: impl Fn(PartitionId) -> bool) {
        for (store, alarm) in self.all() {
            patiently(alarm, Patience::UntilOffline, store.remove_kept_aside(&is_known)).await;
        }
    }

    /// See [`LogStore::configure_cleaner`].
    pub(crate) fn configure_cleaner(&self, options: CleanerOptions) {
        self.all().for_each(|(store, _)| store.configure_cleaner(options.clone()));
        if let Some(shard) = self.several() {
            shard.cleaner.replace(Some(options.clone()));
        }
    }

    /// Takes over the settings about log directories.
    pub(crate) fn configure_disks(&self, config: &BrokerConfig, dynamic: DynamicValues<'_>) {
        let Some(shard) = self.several() else { return };
        shard.disks.move_rate.set_rate(shard.rt.now().since_start(), config.move_rate(dynamic));
        for (_, dir) in shard.disks.configured() {
            dir.is_cordoned.store(config.is_cordoned(dynamic, &dir.path), Relaxed);
        }
    }

    /// See [`LogStore::withdraw`]. Also returns `None` at the end of a move between disks.
    pub(crate) fn withdraw(&self, id: PartitionId) -> Option<Withdrawn> {
        let is_switching = self.several().and_then(|shard| shard.switch.get()).is_some_and(|switch| switch.id == id);
        self.of(id).filter(|_| !is_switching)?.0.withdraw(id)
    }

    /// Not by its route: a deletion removes that, and then waits until the store has the partition back or has handed it over.
    fn holder_of(&self, withdrawn: &Withdrawn) -> Option<Routed<'_>> {
        self.of(withdrawn.id()).or_else(|| self.all().find(|(store, _)| store.spec(withdrawn.id()).is_some()))
    }

    /// See [`LogStore::put_back`].
    pub(crate) fn put_back(&self, withdrawn: Withdrawn) {
        self.holder_of(&withdrawn).into_iter().zip([withdrawn]).for_each(|((store, _), it)| store.put_back(it));
    }

    /// See [`LogStore::is_handed_over`].
    pub(crate) async fn is_handed_over(&self, id: PartitionId) -> bool {
        let is_switching = self.several().and_then(|shard| shard.switch.get()).is_some_and(|switch| switch.id == id);
        let Some((store, alarm)) = self.of(id).filter(|_| !is_switching) else { return false };
        patiently(alarm, Patience::UntilOffline, store.is_handed_over(id)).await == Some(true)
    }

    /// See [`LogStore::hand_over`].
    ///
    /// # Errors
    /// As there.
    pub async fn hand_over(&self, withdrawn: Withdrawn) -> Result<Handed, StoreError> {
        let (store, alarm) = self.holder_of(&withdrawn).ok_or(StoreError::Refused(ErrorCode::KafkaStorageError))?;
        patiently(alarm, Patience::UntilOffline, store.hand_over(withdrawn)).await.unwrap_or(Err(StoreError::Stopped))
    }

    /// See [`LogStore::expect`]. The partition stays on its disk. If this shard cannot open a store there yet, the partition
    /// is loaded later, without that state.
    pub async fn expect(&self, id: PartitionId, handed: Handed) {
        match &self.0 {
            Layout::One(store) => store.expect(id, handed),
            Layout::Several(shard) => {
                let Some(disk) = shard.disks.disk_of(id) else { return };
                if let Some(store) = shard.store_on(disk).await {
                    store.expect(id, handed);
                    shard.routes.borrow_mut().insert(id, disk);
                }
            }
        }
    }

    /// See [`LogStore::move_is_over`].
    pub(crate) fn move_is_over(&self, id: PartitionId) {
        let Some(shard) = self.several() else { return self.all().for_each(|(store, _)| store.move_is_over(id)) };
        let is_switching = shard.switch.get().is_some_and(|switch| switch.id == id);
        if let Some(store) = shard.route(id).filter(|_| !is_switching).and_then(|disk| shard.slot(disk).store.get()) {
            store.move_is_over(id);
            if store.spec(id).is_none() {
                store.log(id).moves_away();
                shard.routes.borrow_mut().remove(&id);
            }
        }
    }
}
