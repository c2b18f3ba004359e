//! The flusher tasks: they take rounds of partitions from the [queue](crate::flush_queue), load them if necessary, and have
//! them [written](crate::segments).

use crate::common::Common;
use crate::flush_queue::queue::Limit;
use crate::lifecycle::RETRY_AFTER;
use crate::partition::{Partition, Phase};
use crate::recovery::Loader;
use crate::storage::Storage;
use crate::types::Role;
use coreline_io::{IoError, IoErrorKind};
use futures_util::future::{Either, select};
use futures_util::{StreamExt, stream};
use std::io;
use std::pin::pin;
use std::rc::Rc;

/// Number of flusher tasks, and so the maximum of rounds under way.
pub(crate) const FLUSH_WORKERS: usize = 4;

/// Maximum number of partitions of a round that are loaded at the same time.
const LOADS_IN_FLIGHT: usize = 16;

/// A partition that could not be flushed, and why.
pub(crate) type FailedFlush = (Rc<Partition>, Rc<IoError>);

/// Runs the background flushes of a shard.
pub(crate) struct Flusher {
    common: Rc<Common>,
    storage: Rc<Storage>,
    loader: Rc<Loader>,
}

impl Flusher {
    pub(crate) fn new(common: &Rc<Common>, storage: &Rc<Storage>, loader: &Rc<Loader>) -> Rc<Self> {
        Rc::new(Self { common: Rc::clone(common), storage: Rc::clone(storage), loader: Rc::clone(loader) })
    }

    /// Runs one flusher task. Returns when the store has stopped.
    pub(crate) async fn run(self: Rc<Self>) {
        while self.common.lifecycle.is_running() {
            let woken = self.storage.flush_queue.wakeup().notified();
            let hurry = self.storage.flush_queue.is_urgent();
            let round = self.storage.flush_queue.begin_round(hurry);
            if round.is_empty() {
                woken.await;
                continue;
            }

            let begun = self.common.rt.now();
            let failed = self.flush_round(round).await;
            self.storage.flush_queue.end_round();
            if let Some((_, error)) = failed.iter().find(|(_, error)| error.kind == IoErrorKind::StorageFull) {
                self.common.lifecycle.space_ran_out("segment", error);
            }
            self.common.lifecycle.progressed();
            if !failed.is_empty() {
                self.common.rt.sleep(RETRY_AFTER).await;
                failed.iter().for_each(|(partition, _)| self.storage.flush_queue.push(partition));
            } else if !hurry {
                self.storage.flush_queue.pause(self.common.rt.now().since(begun)).await;
            }
        }
    }

    /// Flushes each partition of `due` as [`Loader::flush_partition`] does. Returns those that failed.
    pub(crate) async fn flush_round(self: &Rc<Self>, due: Vec<Rc<Partition>>) -> Vec<FailedFlush> {
        let loads = stream::iter(due).map(|partition| async move {
            let loaded = partition.is_ready()
                || self.unless_set_aside(&partition, self.loader.load(&partition)).await == Some(Ok(()));
            (partition, loaded)
        });
        let loaded: Vec<_> = loads.buffered(LOADS_IN_FLIGHT).collect().await;
        let (mut taken, mut alone, mut held) = (Vec::new(), Vec::new(), Vec::new());
        for (partition, loaded) in loaded {
            // Do not wait for a partition's segments while holding those of another: two rounds could deadlock.
            match partition.with(|log| log.take_segments()) {
                Some(true) => taken.push(partition),
                // Do not wait for a truncation at all: it may wait for space in the journal, and the next flushes,
                // which free space, for the end of this round.
                Some(false) if is_being_cut(&partition) => held.push(partition),
                Some(false) => alone.push(partition),
                None if loaded || partition.is_gone() => {}
                None => alone.push(partition),
            }
        }
        let results = self.storage.segments.flush_locked(&taken).await;
        for partition in &taken {
            partition.with(|log| log.assert_invariants());
            self.storage.locks.unlock(partition);
        }
        let mut failed: Vec<FailedFlush> =
            taken.into_iter().zip(results).filter_map(|(p, r)| Some((p, r.err()?))).collect();
        for partition in alone {
            let flushed = match self.unless_set_aside(&partition, self.loader.load_to_flush(&partition)).await {
                Some(Ok(true)) => self.storage.segments.write_out(&partition, Limit::Committed, true).await,
                Some(Ok(false)) | None => Ok(()),
                Some(Err(error)) => Err(error),
            };
            if let Err(error) = flushed {
                failed.push((partition, Rc::new(error)));
            }
        }
        let is_held = || IoError::new("flush", io::Error::other("the partition is being truncated"));
        failed.extend(held.into_iter().map(|partition| (partition, Rc::new(is_held()))));
        failed
    }

    /// Awaits the load of a partition for a flush round. Returns `None` once its files are being set aside instead. That needs
    /// the journal, whose writer may be waiting for the round.
    async fn unless_set_aside<T>(&self, partition: &Partition, load: impl Future<Output = T>) -> Option<T> {
        let is_loading = || partition.with_phase(|phase| matches!(phase, Phase::Loading(_)));
        let set_aside = async {
            while !(self.storage.damage.is_given_up(partition.id)
                && self.common.turns.has_turn(partition.id)
                && is_loading())
            {
                partition.changed.notified().await;
            }
        };
        match select(pin!(load), pin!(set_aside)).await {
            Either::Left((loaded, _)) => Some(loaded),
            Either::Right(_) => None,
        }
    }
}

/// Returns true if the log of a replica is held to be truncated or emptied.
fn is_being_cut(partition: &Partition) -> bool {
    partition.spec.borrow().role != Role::Alone && partition.with(|log| log.is_held()) == Some(true)
}
