//! The handle through which all requests reach the log of a partition, on a node with one disk or with several.

use super::disk_failure_alarm::{Alarm, Patience};
use crate::LogStore;
use crate::types::ReadError;
use coreline_formats::ids::PartitionId;
use std::pin::pin;
use std::rc::Rc;

/// The store of a partition, and the alarm of its disk if that is one of several.
pub type Routed<'a> = (&'a Rc<LogStore>, Option<&'a Rc<Alarm>>);

/// Knows which of the stores of a shard with several disks has each partition.
pub trait Routes {
    /// Returns the store of a partition, unless its disk is offline.
    fn store_of(&self, id: PartitionId) -> Option<Routed<'_>>;

    /// As [`Self::store_of`], for appends: at the end of a move between disks, they change stores first.
    fn store_for_appends(&self, id: PartitionId) -> Option<Routed<'_>>;

    /// Returns the error for a partition without a store.
    fn refusal(&self, id: PartitionId) -> ReadError;
}

/// The log of one partition, as far as it is on the disks of this node.
///
/// The handle costs no lookup and no allocation. Each call finds the store anew, so a handle stays valid while its partition
/// moves to another disk. If there is no store, because the disk is offline, a call that can fail does so, and any other
/// does nothing and returns `None`, `false` or 0.
///
/// Methods with `local` in their names know nothing of the records that only the object store has: for them, a tiered log
/// starts with its local part. A client that was told that start would skip records.
#[derive(Clone, Copy)]
pub struct PartitionLog<'a> {
    pub(super) id: PartitionId,
    place: Place<'a>,
}

#[derive(Clone, Copy)]
enum Place<'a> {
    Store(&'a Rc<LogStore>),
    Routed(&'a dyn Routes),
}

impl std::fmt::Debug for PartitionLog<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("PartitionLog").field(&self.id).finish()
    }
}

impl LogStore {
    /// Returns the log of a partition in this store.
    #[inline]
    pub const fn log(self: &Rc<Self>, id: PartitionId) -> PartitionLog<'_> {
        PartitionLog { id, place: Place::Store(self) }
    }
}

impl<'a> PartitionLog<'a> {
    /// Returns the log of a partition in whichever store `routes` has it.
    #[inline]
    pub const fn routed(routes: &'a dyn Routes, id: PartitionId) -> Self {
        Self { id, place: Place::Routed(routes) }
    }

    /// See [`Routes::store_of`].
    #[inline]
    pub fn store(self) -> Option<Routed<'a>> {
        match self.place {
            Place::Store(store) => Some((store, None)),
            Place::Routed(routes) => routes.store_of(self.id),
        }
    }

    #[inline]
    pub(super) fn store_for_appends(self) -> Option<Routed<'a>> {
        match self.place {
            Place::Store(store) => Some((store, None)),
            Place::Routed(routes) => routes.store_for_appends(self.id),
        }
    }

    /// Returns the error for a log without a [store](Self::store).
    ///
    /// # Panics
    /// If the log is that of one store, which answers for all partitions.
    pub fn refusal(self) -> ReadError {
        let Place::Routed(routes) = self.place else { panic!("the only store answers for all partitions") };
        routes.refusal(self.id)
    }

    /// Returns the store that takes appends.
    ///
    /// # Errors
    /// There is none, or its disk hangs: appends must not pile up behind that write.
    #[inline]
    pub fn accepting(self) -> Result<Routed<'a>, ReadError> {
        let (store, alarm) = self.store_for_appends().ok_or_else(|| self.refusal())?;
        alarm.map_or(Ok(()), |alarm| alarm.check(Patience::UntilHung))?;
        Ok((store, alarm))
    }

    /// Calls the store of the partition, if it has one.
    #[inline]
    pub(super) fn with<T: Default>(self, call: impl FnOnce(&LogStore, PartitionId) -> T) -> T {
        self.store().map_or_else(T::default, |(store, _)| call(store, self.id))
    }

    /// Calls the store that takes the appends of the partition, if it has one.
    #[inline]
    pub(super) fn with_tail<T: Default>(self, call: impl FnOnce(&LogStore, PartitionId) -> T) -> T {
        self.store_for_appends().map_or_else(T::default, |(store, _)| call(store, self.id))
    }

    /// Waits for work of the partition's store, with this patience for its disk.
    pub(super) async fn wait<T, F: Future<Output = Result<T, ReadError>>>(
        self,
        patience: Patience,
        work: impl FnOnce(&'a LogStore, PartitionId) -> F,
    ) -> Result<T, ReadError> {
        let (store, alarm) = self.store().ok_or_else(|| self.refusal())?;
        let work = pin!(work(store, self.id));
        match alarm {
            None => work.await,
            Some(alarm) => alarm.watch(patience, work).await?,
        }
    }
}
