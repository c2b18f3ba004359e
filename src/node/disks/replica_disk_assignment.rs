//! Gives the replicas of a shard their stores, and takes them away again.
//!
//! ```text
//! assigned ─▶ parked ─▶ a disk is chosen ─▶ the shard has a store on it ─▶ the placement is durable ─▶ routed
//! ```

use super::shard_disks::{Parked, ShardDisks};
use coreline_cluster::disks::placement_file::Placement;
use coreline_formats::cold::Gather;
use coreline_formats::ids::PartitionId;
use coreline_io::{TaskGroup, within};
use coreline_store::{PartitionSpec, Patience, StoreError};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// How long new metadata waits for the placement of its replicas. If the metadata directory hangs, the other partitions must
/// still learn of their new leaders.
const PLACED_WITHIN: Duration = Duration::from_secs(1);

impl ShardDisks {
    /// See [`coreline_store::LogStore::assign`].
    pub(super) fn assign(&self, spec: PartitionSpec) {
        let id = spec.id;
        if let Some(switch) = self.switch.get().filter(|switch| switch.id == id) {
            let has_it = |disk| self.slot(disk).store.get().filter(|store| store.spec(id).is_some());
            return [switch.from, switch.to]
                .into_iter()
                .filter_map(has_it)
                .for_each(|store| store.assign(spec.clone()));
        }
        if let Some(parked) = self.parked.borrow_mut().get_mut(&id) {
            parked.spec = spec;
            return;
        }
        let recorded = || self.disks.disk_of(id).filter(|disk| self.live(*disk).is_some());
        match self.route(id).or_else(recorded) {
            Some(disk) => {
                self.anew.borrow_mut().remove(&id);
                self.routes.borrow_mut().insert(id, disk);
                self.slot(disk).store.get().expect("a route leads to a store").assign(spec);
            }
            None => {
                self.serials.set(self.serials.get() + 1);
                self.parked.borrow_mut().insert(id, Parked { spec, serial: self.serials.get() });
                self.unplaced.borrow_mut().insert(id);
            }
        }
    }

    /// Has an [offline](Self::offline) replica begin empty on another disk.
    pub(crate) fn make_again(&self, id: PartitionId) {
        if self.parked.borrow().contains_key(&id) {
            self.anew.borrow_mut().insert(id);
            self.unplaced.borrow_mut().insert(id);
        }
    }

    /// Gives the parked partitions their stores, as far as that is possible now.
    pub async fn place(self: &Rc<Self>) {
        let last = self.serials.get();
        // The watch of the shard may have taken the new ones, and still be at work on them.
        if self.unplaced.borrow().is_empty() && self.awaited.get() == last {
            return;
        }
        let this = Rc::clone(self);
        let placing = self.rt.spawn(TaskGroup::Requests, "place replicas", async move { this.place_all().await });
        within(&self.rt, PLACED_WITHIN, placing).await;
        self.awaited.set(self.awaited.get().max(last));
    }

    pub(super) async fn place_all(self: &Rc<Self>) {
        let _turn = self.placing.acquire(1).await;
        let mut chosen = Vec::new();
        let mut ready = BTreeMap::new();
        for id in self.unplaced.take() {
            let parked = self.parked.borrow().get(&id).map(|parked| (Self::name_of(&parked.spec), parked.serial));
            let Some((name, serial)) = parked.filter(|_| !self.is_closed.get()) else { continue };
            let disk = match self.disks.disk_of(id).filter(|_| !self.anew.borrow().contains(&id)) {
                Some(disk) if !self.disks.dir(disk).is_online() => continue,
                Some(disk) => Some(disk),
                None => self.disks.choose(id, &name, &self.homes, self.rt.now()).inspect(|disk| {
                    chosen.push((id, Placement { disk: *disk, number: self.disks.placements.next_number() }));
                }),
            };
            ready.insert(id, (disk, serial));
            self.rt.yield_if_due().await;
        }
        for disk in ready.values().filter_map(|(disk, _)| *disk).gather::<BTreeSet<u16>>() {
            self.store_on(disk).await;
        }
        // It may have been deleted meanwhile, and even assigned again.
        let is_same = |id: PartitionId| self.parked.borrow().get(&id).is_some_and(|now| now.serial == ready[&id].1);
        let possible: Vec<_> =
            chosen.iter().copied().filter(|(id, to)| is_same(*id) && self.live(to.disk).is_some()).collect();
        if !possible.is_empty() {
            self.disks.record(&self.rt, &possible, is_same).await;
        }
        chosen.iter().for_each(|(_, placement)| self.disks.uncount(placement.disk));
        for (id, (disk, _)) in &ready {
            let store = disk.filter(|disk| self.disks.disk_of(*id) == Some(*disk)).and_then(|disk| self.live(disk));
            if let Some(store) = store.filter(|_| is_same(*id) && self.anew.borrow().contains(id)) {
                // What an earlier replica has left is rare, so this seldom waits for the disk.
                store.begins_anew(*id).await;
            }
            match (store, disk) {
                _ if !is_same(*id) => {}
                (Some(store), Some(disk)) => {
                    let parked = self.parked.borrow_mut().remove(id).expect("it is the same");
                    self.anew.borrow_mut().remove(id);
                    self.reroute(*id, *disk);
                    store.assign(parked.spec);
                }
                // The watch of the shard tries again.
                _ => drop(self.unplaced.borrow_mut().insert(*id)),
            }
            self.rt.yield_if_due().await;
        }
    }

    /// See [`coreline_store::LogStore::delete`]. Does not wait for a disk that hangs. The directory stays on one that is
    /// offline.
    pub(super) async fn delete(self: &Rc<Self>, id: PartitionId) -> Result<(), StoreError> {
        self.anew.borrow_mut().remove(&id);
        self.parked.borrow_mut().remove(&id);
        self.disks.forget(id);
        let Some(disk) = self.routes.borrow_mut().remove(&id) else { return Ok(()) };
        if self.switch.get().is_some_and(|switch| switch.id == id) {
            // The move knows which store has the files, and deletes them.
            self.switch.set(None);
            return Ok(());
        }
        let Some(store) = self.live(disk).cloned() else { return Ok(()) };
        let busy = store.spec(id).map(|spec| self.disks.reserve_name(&Self::name_of(&spec), disk));
        let deleting = self.rt.spawn(TaskGroup::Requests, "delete a partition", async move {
            let _busy = busy;
            store.delete(id).await
        });
        self.slot(disk).alarm.watch(Patience::UntilHung, pin!(deleting)).await.unwrap_or(Ok(()))
    }
}
