//! Lets fetches wait for records without polling. A watch fires when the high watermark of a partition moves or, for
//! `read_committed` consumers, the last stable offset.
//!
//! ```text
//! shard A: a fetch of partitions on A and B finds too few records
//!          adds a watch on A, and sends Watch{id, partitions, end offsets that it has seen} to B
//! shard B: as soon as an end offset is beyond the one seen: sends WatchFired{id} to A and removes the watch
//! shard A: reads the partitions of B again; when the fetch has waited long enough, sends Unwatch{id}
//! ```
//!
//! A watch fires once. A WatchFired whose fetch has ended is ignored. Watches also fire when a partition gets a new
//! leader epoch, because another broker may lead it, and when it is deleted.

use crate::Shard;
use crate::cores::messages::{Event, WatchedPartition};
use coreline_cluster::controller::{ClusterImage, TopicImage};
use coreline_formats::id_map::IdMap;
use coreline_formats::ids::{BrokerId, Offset, PartitionId};
use coreline_io::sync::Notify;
use coreline_io::{Runtime, TaskGroup};
use coreline_shards::ShardId;
use coreline_store::{EndOffsets, Isolation};
use futures_util::future::{Either, select};
use smallvec::SmallVec;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// End offsets beyond any that a fetch has seen: every watch on the partition fires.
const BEYOND_ALL: EndOffsets = EndOffsets {
    log_start: Offset(0),
    last_stable: Offset(i64::MAX),
    high_watermark: Offset(i64::MAX),
    committed: Offset(i64::MAX),
    log_end: Offset(i64::MAX),
};

/// The most partitions of a watch, which is added and removed in one step. A larger fetch has several.
const WATCHED_MAX: usize = 1024;

/// Identifies a watch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct WatchKey {
    /// The shard whose fetch waits.
    shard: ShardId,
    /// The id that this shard has given.
    id: u64,
}

/// One watch on a partition.
struct Watch {
    key: WatchKey,
    /// The end offset that the fetch has seen, for its isolation level.
    seen_end: Offset,
    isolation: Isolation,
}

/// The watches on the partitions of one shard, and the waiting fetches of this shard.
pub struct Watches {
    here: ShardId,
    next_id: Cell<u64>,
    /// Holds exactly the partitions of the watches in `watched`. Most have one watch, which then takes no allocation.
    by_partition: RefCell<IdMap<SmallVec<Watch, 1>>>,
    watched: RefCell<BTreeMap<WatchKey, Vec<PartitionId>>>,
    /// Ordered, so that a stop ends the waits in the same order each time: simulations must be reproducible.
    waiting: RefCell<BTreeMap<u64, Rc<Waiter>>>,
    /// Sends an event without waiting.
    post: Box<dyn Fn(ShardId, Event)>,
    /// Returns the current end offsets of a partition if it is loaded, and [`BEYOND_ALL`] if it is not on this shard.
    ends: Box<dyn Fn(PartitionId) -> Option<EndOffsets>>,
}

impl std::fmt::Debug for Watches {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let watched = self.watched.borrow().len();
        let waiting = self.waiting.borrow().len();
        f.debug_struct("Watches").field("watched", &watched).field("waiting", &waiting).finish_non_exhaustive()
    }
}

#[derive(Debug, Default)]
struct Waiter {
    /// The shards whose watches have fired.
    fired: RefCell<BTreeSet<ShardId>>,
    is_woken: Cell<bool>,
    notify: Notify,
}

impl Waiter {
    fn wake(&self) {
        self.is_woken.set(true);
        self.notify.notify_all();
    }
}

impl Watches {
    /// Creates the watches of `shard`, and subscribes to its high watermarks.
    pub(super) fn new(shard: &Rc<Shard>) -> Rc<Self> {
        let runtime = shard.runtime.clone();
        let mesh = shard.mesh.clone();
        let store = Rc::clone(&shard.store);
        let post = move |to: ShardId, event: Event| {
            let mesh = mesh.clone();
            let _detached = runtime.spawn(TaskGroup::Requests, "watch-event", async move {
                // The mesh is closed when the node stops. No fetch waits then.
                let _ = mesh.post(to, event).await;
            });
        };
        let ends = move |id: PartitionId| match store.log(id).end_offsets() {
            // The partition has moved to another shard or was deleted: the fetch must look it up again.
            None if !store.log(id).is_here() => Some(BEYOND_ALL),
            ends => ends,
        };
        let watches = Rc::new(Self::with(shard.id, Box::new(post), Box::new(ends)));
        let subscriber = Rc::downgrade(&watches);
        shard.store.on_high_watermark(Rc::new(move |id, ends| {
            if let Some(watches) = subscriber.upgrade() {
                watches.moved(id, &ends);
            }
        }));
        let follower = Rc::clone(&watches).follow_leaders(Rc::clone(shard));
        drop(shard.runtime.spawn(TaskGroup::Requests, "watch-leaders", follower));
        watches
    }

    /// Fires the watches on partitions whose leader epoch has ended. A node that stops serves clients until others lead.
    async fn follow_leaders(self: Rc<Self>, shard: Rc<Shard>) {
        let mut seen = shard.image();
        loop {
            shard.controller.changed().await;
            let image = shard.image();
            if !self.by_partition.borrow().is_empty() {
                ended_leader_epochs(&seen, &image, shard.node_id(), self.here)
                    .for_each(|id| self.moved(id, &BEYOND_ALL));
            }
            seen = image;
        }
    }

    fn with(
        here: ShardId,
        post: Box<dyn Fn(ShardId, Event)>,
        ends: Box<dyn Fn(PartitionId) -> Option<EndOffsets>>,
    ) -> Self {
        Self {
            here,
            next_id: Cell::new(0),
            by_partition: RefCell::default(),
            watched: RefCell::default(),
            waiting: RefCell::default(),
            post,
            ends,
        }
    }

    /// Waits until one of `partitions` has a new end offset, or for `wait`. Returns the shards with new end offsets; none if
    /// the time is over, or after [`Self::end_waits`].
    pub(super) async fn wait(
        self: &Rc<Self>,
        runtime: &Runtime,
        partitions: &BTreeMap<ShardId, Vec<WatchedPartition>>,
        wait: Duration,
    ) -> BTreeSet<ShardId> {
        let waiter = Rc::new(Waiter::default());
        let parts = partitions.values().map(|seen| seen.len().div_ceil(WATCHED_MAX)).max().unwrap_or(0);
        let first = self.watch(&waiter, partitions, 0, parts <= 1);
        let mut further = Vec::new();
        for part in (1..parts).take_while(|_| !waiter.is_woken.get()) {
            runtime.yield_if_due().await;
            further.push(self.watch(&waiter, partitions, part, false));
        }
        if !waiter.is_woken.get() {
            let fired = pin!(waiter.notify.notified());
            if let Either::Left(_) = select(fired, pin!(runtime.sleep(wait))).await {
                // Other partitions of the same group commit may follow.
                runtime.yield_now().await;
            }
        }
        drop(first);
        for guard in further {
            runtime.yield_if_due().await;
            drop(guard);
        }
        waiter.fired.take()
    }

    /// Watches the part with this number of each shard's partitions.
    fn watch(
        &self,
        waiter: &Rc<Waiter>,
        partitions: &BTreeMap<ShardId, Vec<WatchedPartition>>,
        part: usize,
        is_only: bool,
    ) -> WatchGuard<'_> {
        let id = self.next_id.get();
        self.next_id.set(id + 1);
        self.waiting.borrow_mut().insert(id, Rc::clone(waiter));
        let mut guard = WatchGuard { watches: self, id, shards: Vec::with_capacity(partitions.len()), is_only };
        for (to, all) in partitions {
            let Some(seen) = all.chunks(WATCHED_MAX).nth(part) else { continue };
            guard.shards.push(*to);
            if *to == self.here {
                self.add(WatchKey { shard: self.here, id }, seen);
            } else {
                (self.post)(*to, Event::Watch { id, partitions: seen.to_vec() });
            }
        }
        guard
    }

    /// Ends all waits of this shard as if their time were over.
    pub(crate) fn end_waits(&self) {
        let waiting: Vec<_> = self.waiting.borrow().values().cloned().collect();
        waiting.iter().for_each(|waiter| waiter.wake());
    }

    /// Adds a watch of another shard.
    pub(crate) fn on_watch(&self, from: ShardId, id: u64, partitions: &[WatchedPartition]) {
        self.add(WatchKey { shard: from, id }, partitions);
    }

    /// Removes a watch of another shard.
    pub(crate) fn on_unwatch(&self, from: ShardId, id: u64) {
        self.remove(WatchKey { shard: from, id });
    }

    /// Wakes the fetch whose watch on shard `from` has fired.
    pub(crate) fn on_fired(&self, from: ShardId, id: u64) {
        let waiter = self.waiting.borrow().get(&id).cloned();
        if let Some(waiter) = waiter {
            waiter.fired.borrow_mut().insert(from);
            waiter.wake();
        }
    }

    /// Returns how many fetches of this shard wait.
    #[doc(hidden)] // For the tests of other crates.
    pub fn waiting(&self) -> usize {
        self.waiting.borrow().len()
    }

    fn add(&self, key: WatchKey, partitions: &[WatchedPartition]) {
        assert!(partitions.len() <= WATCHED_MAX, "a larger fetch has several watches");
        let is_new = |watched: &WatchedPartition| {
            (self.ends)(watched.id).is_some_and(|ends| ends.readable(watched.isolation) > watched.seen_end)
        };
        if partitions.iter().any(is_new) {
            self.fire(key);
            return;
        }
        let mut by_partition = self.by_partition.borrow_mut();
        for &WatchedPartition { id, seen_end, isolation } in partitions {
            by_partition.get_or_default(id).push(Watch { key, seen_end, isolation });
        }
        let before = self.watched.borrow_mut().insert(key, partitions.iter().map(|watched| watched.id).collect());
        assert!(before.is_none(), "the id of a watch is used once");
    }

    fn moved(&self, id: PartitionId, ends: &EndOffsets) {
        let mut due = SmallVec::<WatchKey, 1>::new();
        if let Some(watches) = self.by_partition.borrow_mut().get_mut(&id) {
            // All at once: thousands of fetches may wait here, and `remove` looks at each watch that is left.
            watches.retain(|watch| {
                let is_due = ends.readable(watch.isolation) > watch.seen_end;
                due.extend(is_due.then_some(watch.key));
                !is_due
            });
        }
        for key in due {
            self.remove(key);
            self.fire(key);
        }
    }

    /// Fires the watches on a partition that has left this shard.
    pub(super) fn partition_left(&self, id: PartitionId) {
        self.moved(id, &BEYOND_ALL);
    }

    fn remove(&self, key: WatchKey) {
        let Some(partitions) = self.watched.borrow_mut().remove(&key) else { return };
        let mut by_partition = self.by_partition.borrow_mut();
        for id in partitions {
            // A watch may name a partition twice: then the entry is already removed.
            let Some(watches) = by_partition.get_mut(&id) else { continue };
            watches.retain(|watch| watch.key != key);
            if watches.is_empty() {
                by_partition.remove(&id);
            }
        }
    }

    fn fire(&self, key: WatchKey) {
        if key.shard == self.here {
            self.on_fired(self.here, key.id);
        } else {
            (self.post)(key.shard, Event::WatchFired { id: key.id });
        }
    }
}

/// Returns the partitions of one core that have another leader epoch, and those that were deleted.
fn ended_leader_epochs<'a>(
    before: &'a ClusterImage,
    after: &'a ClusterImage,
    node: BrokerId,
    core: ShardId,
) -> impl Iterator<Item = PartitionId> + 'a {
    let cores = after.shards_of(node);
    let topics = after.changed_topics(before).into_iter().filter_map(|(before, after)| Some((before?, after)));
    topics.flat_map(move |(before, after)| {
        // Another topic may have its name.
        let after = after.filter(|after| after.id == before.id);
        let epoch = |topic: Option<&TopicImage>, id: &PartitionId| Some(topic?.partition(id.index.0)?.leader_epoch);
        // A replica may have come to this core, and got a watch, between the two images.
        let here =
            [Some(before), after].into_iter().flatten().flat_map(move |topic| topic.partitions_on(node, core.0, cores));
        let has_ended =
            move |id: &PartitionId| epoch(Some(before), id).is_some_and(|known| epoch(after, id) != Some(known));
        here.map(|(id, _)| id).filter(has_ended)
    })
}

/// Removes the watches of a fetch, also if the fetch is dropped while it waits.
struct WatchGuard<'a> {
    watches: &'a Watches,
    id: u64,
    shards: Vec<ShardId>,
    /// The fetch has no other watch, so a shard that has fired needs no Unwatch.
    is_only: bool,
}

impl Drop for WatchGuard<'_> {
    fn drop(&mut self) {
        let waiter = self.watches.waiting.borrow_mut().remove(&self.id);
        for shard in &self.shards {
            if *shard == self.watches.here {
                self.watches.remove(WatchKey { shard: *shard, id: self.id });
            } else if !self.is_only || waiter.as_ref().is_none_or(|w| !w.fired.borrow().contains(shard)) {
                (self.watches.post)(*shard, Event::Unwatch { id: self.id });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_cluster::controller::{MetadataRecord, PartitionImage};
    use coreline_formats::ids::{LeaderEpoch, PartitionIndex, TopicId};
    use coreline_io::sim::{SimOptions, SimWorld};
    use std::collections::BTreeSet;
    use uuid::Uuid;

    fn partition(index: i32) -> PartitionId {
        PartitionId { topic: TopicId::default(), index: PartitionIndex(index) }
    }

    #[test]
    fn partitions_whose_leader_epoch_has_ended_are_found() {
        let (topic, other) = (TopicId(Uuid::from_u128(1)), TopicId(Uuid::from_u128(2)));
        let (mut before, node) = (ClusterImage::default(), BrokerId(1));
        let here = PartitionImage { replicas: [node].into_iter().collect(), ..PartitionImage::default() };
        for (id, name) in [(topic, "t"), (other, "u")] {
            before.apply(&MetadataRecord::TopicCreated { id, name: name.into() });
            let (first, partitions) = (PartitionIndex(0), vec![here.clone(); 3]);
            before.apply(&MetadataRecord::PartitionsCreated { topic: id, first, partitions });
        }
        let mut after = before.clone();
        let changed = |index, leader_epoch, partition_epoch| {
            let leader_epoch = LeaderEpoch(leader_epoch);
            (PartitionIndex(index), PartitionImage { leader_epoch, partition_epoch, ..here.clone() })
        };
        // Partition 0 has other in-sync replicas, partition 2 another leader.
        after.apply(&MetadataRecord::PartitionsChanged { topic, partitions: vec![changed(0, 0, 1), changed(2, 1, 1)] });
        let created = TopicId(Uuid::from_u128(3));
        after.apply(&MetadataRecord::TopicCreated { id: created, name: "v".into() });
        after.apply(&MetadataRecord::TopicDeleted { id: other });
        let id = |topic, index| PartitionId { topic, index: PartitionIndex(index) };
        let found = |after: &_, node| BTreeSet::from_iter(ended_leader_epochs(&before, after, node, ShardId(0)));
        assert_eq!(found(&after, node), [id(topic, 2), id(other, 0), id(other, 1), id(other, 2)].into());
        assert_eq!(found(&after, BrokerId(2)).len(), 0, "it has no replica");
        after.apply(&MetadataRecord::TopicCreated { id: TopicId(Uuid::from_u128(4)), name: "u".into() });
        assert_eq!(found(&after, node).len(), 4, "another topic has the name");
    }

    type Sent = Rc<RefCell<Vec<(ShardId, String)>>>;

    const ALL: Isolation = Isolation::ReadUncommitted;

    fn seen(index: i32, end: i64, isolation: Isolation) -> WatchedPartition {
        WatchedPartition { id: partition(index), seen_end: Offset(end), isolation }
    }

    fn ends(high_watermark: i64, last_stable: i64) -> EndOffsets {
        let (high_watermark, last_stable) = (Offset(high_watermark), Offset(last_stable));
        EndOffsets { high_watermark, last_stable, ..EndOffsets::default() }
    }

    /// Watches on a shard whose partitions all have high watermark 10 and last stable offset 8.
    fn watches() -> (Rc<Watches>, Sent) {
        let sent = Sent::default();
        let log = Rc::clone(&sent);
        let post = move |to, event| log.borrow_mut().push((to, format!("{event:?}")));
        (Rc::new(Watches::with(ShardId(0), Box::new(post), Box::new(|_| Some(ends(10, 8))))), sent)
    }

    fn assert_empty(watches: &Watches) {
        assert!(watches.by_partition.borrow().is_empty());
        assert!(watches.watched.borrow().is_empty());
        assert!(watches.waiting.borrow().is_empty());
    }

    #[test]
    fn a_watch_from_another_shard_fires_once() {
        let (watches, sent) = watches();
        let other = ShardId(3);
        watches.on_watch(other, 7, &[seen(1, 10, ALL), seen(2, 12, ALL)]);
        watches.moved(partition(2), &ends(11, 8));
        assert!(sent.borrow().is_empty());
        watches.moved(partition(1), &ends(11, 8));
        watches.moved(partition(1), &ends(12, 8));
        watches.moved(partition(2), &ends(20, 8));
        assert_eq!(*sent.borrow(), [(other, "WatchFired { id: 7 }".to_owned())]);
        // The high watermark has moved before the watch arrives.
        watches.on_watch(other, 8, &[seen(1, 9, ALL)]);
        assert_eq!(sent.borrow().len(), 2);
        watches.on_watch(other, 9, &[seen(1, 10, ALL), seen(1, 10, ALL)]);
        watches.on_unwatch(other, 9);
        watches.moved(partition(1), &ends(11, 8));
        watches.on_fired(other, 99);
        assert_eq!(sent.borrow().len(), 2);
        // For `read_committed` only the last stable offset counts.
        watches.on_watch(other, 10, &[seen(1, 8, Isolation::ReadCommitted)]);
        watches.moved(partition(1), &ends(12, 8));
        assert_eq!(sent.borrow().len(), 2);
        watches.moved(partition(1), &ends(13, 13));
        assert_eq!(sent.borrow().len(), 3);
        assert_empty(&watches);
    }

    #[test]
    fn a_large_fetch_has_several_watches_and_leaves_none() {
        let world = SimWorld::new(1, SimOptions::default());
        let (runtime, (watches, sent)) = (world.node("a").runtime(), watches());
        let many: Vec<WatchedPartition> = (0..=2 * WATCHED_MAX as i32).map(|index| seen(index, 10, ALL)).collect();
        let wanted = BTreeMap::from([(ShardId(0), many.clone()), (ShardId(1), many)]);
        let firing = async {
            runtime.sleep(Duration::from_millis(100)).await;
            assert_eq!(watches.watched.borrow().len(), 3);
            watches.moved(partition(2 * WATCHED_MAX as i32), &ends(11, 8));
            watches.on_fired(ShardId(1), 0);
        };
        let waiting = watches.wait(&runtime, &wanted, Duration::from_secs(1));
        let (fired, ()) = world.block_on(futures_util::future::join(waiting, firing));
        assert_eq!(fired, BTreeSet::from([ShardId(0), ShardId(1)]));
        assert_eq!(sent.borrow().iter().filter(|(_, event)| event.starts_with("Unwatch")).count(), 3);
        assert_empty(&watches);
    }

    #[test]
    fn a_fetch_waits_for_all_shards_until_its_time_is_over() {
        let world = SimWorld::new(1, SimOptions::default());
        let runtime = world.node("a").runtime();
        let (watches, sent) = watches();
        let wanted = BTreeMap::from([(ShardId(0), vec![seen(0, 10, ALL)]), (ShardId(1), vec![seen(1, 4, ALL)])]);
        world.block_on(async {
            let start = runtime.now();
            let second = Duration::from_secs(1);
            assert!(watches.wait(&runtime, &wanted, second).await.is_empty());
            assert!(runtime.now().since(start) >= second);
            assert_eq!(sent.borrow().len(), 2, "{:?}", sent.borrow());
            assert_empty(&watches);
            for (local, from) in [(true, ShardId(0)), (false, ShardId(1))] {
                let (rt, w) = (runtime.clone(), Rc::clone(&watches));
                let firing = runtime.spawn(TaskGroup::Requests, "fire", async move {
                    while w.waiting() == 0 {
                        rt.sleep(Duration::from_millis(1)).await;
                    }
                    if local {
                        w.moved(partition(0), &ends(11, 8))
                    } else {
                        w.on_fired(ShardId(1), w.next_id.get() - 1)
                    }
                });
                let start = runtime.now();
                assert_eq!(watches.wait(&runtime, &wanted, second).await, BTreeSet::from([from]));
                assert!(runtime.now().since(start) < second);
                firing.await;
                assert_empty(&watches);
            }
            let last = sent.borrow().last().cloned();
            assert!(
                last.is_some_and(|(to, event)| to == ShardId(1) && event.starts_with("Watch")),
                "no Unwatch after a watch has fired"
            );
        });
    }
}
