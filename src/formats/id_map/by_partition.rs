//! An ordered map by partition, for up to millions of them.
//!
//! Partitions of a topic that follow each other share a page, and a B-tree finds the pages. Unlike a hash map, it never
//! sorts all entries in again when it grows, stores no key for each entry, and keeps neighbours together in memory:
//! requests and starts go through the partitions of a topic in order. And a task can [walk] through it with pauses.

use crate::ids::{PartitionId, PartitionIndex, TopicId};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{fmt, iter, mem};
use uuid::Uuid;

/// The number of slots of a page: one for each bit of [`Page::taken`].
const SLOTS: i32 = u64::BITS.cast_signed();

/// A map by partition. It iterates in the order of the ids.
pub struct IdMap<V> {
    /// None is empty.
    pages: Vec<Page<V>>,
    /// Where each page is.
    tree: BTreeMap<PageKey, usize>,
    /// Where the page was that was used last. The next use is often for the same one, and saves the search in the tree.
    recent: AtomicUsize,
    len: usize,
}

/// The id of a page's first slot. Numbers are compared faster than the bytes of a [`TopicId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct PageKey {
    topic: (u64, u64),
    first: i32,
}

/// The place of a partition in its page: a number with one bit set.
#[derive(Clone, Copy, Debug)]
struct Slot(u64);

#[derive(Clone, Debug)]
struct Page<V> {
    key: PageKey,
    /// The slots that have a value.
    taken: u64,
    /// Their values, without gaps.
    values: Vec<V>,
}

#[inline]
fn place_of(id: PartitionId) -> (PageKey, Slot) {
    let within = id.index.0.rem_euclid(SLOTS);
    (PageKey { topic: id.topic.0.as_u64_pair(), first: id.index.0 - within }, Slot(1 << within))
}

impl PageKey {
    /// Returns the ids of some slots of the page, in order.
    fn ids(self, slots: u64) -> impl Iterator<Item = PartitionId> {
        let topic = TopicId(Uuid::from_u64_pair(self.topic.0, self.topic.1));
        let rests = iter::successors(Some(slots), |rest| Some(rest & rest.wrapping_sub(1)));
        let indexes = rests.take_while(|rest| *rest != 0).map(move |rest| self.first + rest.trailing_zeros() as i32);
        indexes.map(move |index| PartitionId { topic, index: PartitionIndex(index) })
    }
}

impl<V> Page<V> {
    /// Returns where the value of a slot is, or as an error, where it belongs.
    #[inline]
    fn find(&self, slot: Slot) -> Result<usize, usize> {
        let at = (self.taken & (slot.0 - 1)).count_ones() as usize;
        if self.taken & slot.0 == 0 { Err(at) } else { Ok(at) }
    }

    fn remove(&mut self, slot: Slot) -> Option<V> {
        let at = self.find(slot).ok()?;
        self.taken &= !slot.0;
        Some(self.values.remove(at))
    }
}

impl<V> IdMap<V> {
    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns true if there is no entry.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns where a page is.
    #[inline]
    fn find_page(&self, key: PageKey) -> Option<usize> {
        let recent = self.recent.load(Ordering::Relaxed);
        if self.pages.get(recent).is_some_and(|page| page.key == key) {
            return Some(recent);
        }
        let at = *self.tree.get(&key)?;
        self.recent.store(at, Ordering::Relaxed);
        Some(at)
    }

    fn add_page(&mut self, key: PageKey) -> usize {
        let at = self.pages.len();
        // Many topics have only one partition on a shard. A vector would begin with room for four.
        self.pages.push(Page { key, taken: 0, values: Vec::with_capacity(1) });
        self.tree.insert(key, at);
        at
    }

    /// Removes a page if it is empty. The last one takes its place.
    fn drop_if_empty(&mut self, at: usize) {
        if self.pages[at].taken == 0 {
            self.tree.remove(&self.pages.swap_remove(at).key);
            self.tree.extend(self.pages.get(at).map(|moved| (moved.key, at)));
        }
    }

    fn pages_in_order(&self) -> impl Iterator<Item = &Page<V>> {
        self.tree.values().map(|at| &self.pages[*at])
    }

    /// Returns the value of a partition.
    pub fn get(&self, id: &PartitionId) -> Option<&V> {
        let (key, slot) = place_of(*id);
        let page = &self.pages[self.find_page(key)?];
        page.values.get(page.find(slot).ok()?)
    }

    /// Returns the value of a partition, so that the caller can change it.
    pub fn get_mut(&mut self, id: &PartitionId) -> Option<&mut V> {
        let (key, slot) = place_of(*id);
        let page = self.find_page(key).map(|at| &mut self.pages[at])?;
        page.find(slot).ok().map(|at| &mut page.values[at])
    }

    /// Returns true if a partition has a value.
    pub fn contains_key(&self, id: &PartitionId) -> bool {
        self.get(id).is_some()
    }

    /// Returns the value of a partition. If it has none, `make` makes one.
    pub fn get_or_insert_with(&mut self, id: PartitionId, make: impl FnOnce() -> V) -> &mut V {
        let (key, slot) = place_of(id);
        let page = self.find_page(key).unwrap_or_else(|| self.add_page(key));
        let page = &mut self.pages[page];
        let at = page.find(slot).unwrap_or_else(|at| {
            page.values.insert(at, make());
            page.taken |= slot.0;
            self.len += 1;
            at
        });
        &mut page.values[at]
    }

    /// Returns the value of a partition. If it has none, it gets the default.
    pub fn get_or_default(&mut self, id: PartitionId) -> &mut V
    where
        V: Default,
    {
        self.get_or_insert_with(id, V::default)
    }

    /// Sets the value of a partition.
    pub fn insert(&mut self, id: PartitionId, value: V) {
        let mut unused = Some(value);
        let place = self.get_or_insert_with(id, || unused.take().expect("called once"));
        if let Some(value) = unused {
            *place = value;
        }
    }

    /// Removes the value of a partition, and returns it.
    pub fn remove(&mut self, id: &PartitionId) -> Option<V> {
        let (key, slot) = place_of(*id);
        let page = self.find_page(key)?;
        let value = self.pages[page].remove(slot)?;
        self.drop_if_empty(page);
        self.len -= 1;
        Some(value)
    }

    /// Removes the entries for which `keep` returns false. It is not called in the order of the ids.
    pub fn retain(&mut self, mut keep: impl FnMut(PartitionId, &mut V) -> bool) {
        // Backwards, so that a page that is moved has had its turn.
        for at in (0..self.pages.len()).rev() {
            let Page { key, taken, values } = &mut self.pages[at];
            let mut ids = key.ids(*taken);
            values.retain_mut(|value| {
                let id = ids.next().expect("each value has a slot");
                let stays = keep(id, value);
                if !stays {
                    *taken &= !place_of(id).1.0;
                    self.len -= 1;
                }
                stays
            });
            self.drop_if_empty(at);
        }
    }

    /// Returns the first partition after `last`, which need not be in the map. After `None` comes the first of all.
    pub fn after(&self, last: Option<PartitionId>) -> Option<PartitionId> {
        let Some((from, slot)) = last.map(place_of) else { return self.keys().next() };
        let later = self.find_page(from).map_or(0, |at| self.pages[at].taken & !(slot.0 | (slot.0 - 1)));
        from.ids(later).next().or_else(|| {
            let (key, at) = self.tree.range((Bound::Excluded(from), Bound::Unbounded)).next()?;
            key.ids(self.pages[*at].taken).next()
        })
    }

    /// Returns the partitions.
    pub fn keys(&self) -> impl Iterator<Item = PartitionId> {
        self.pages_in_order().flat_map(|page| page.key.ids(page.taken))
    }

    /// Returns the values.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.pages_in_order().flat_map(|page| &page.values)
    }

    /// Returns the partitions with their values.
    pub fn entries(&self) -> impl Iterator<Item = (PartitionId, &V)> {
        self.pages_in_order().flat_map(|page| page.key.ids(page.taken).zip(&page.values))
    }

    /// Returns the partitions with their values, and frees each page when it is done.
    pub fn into_entries(self) -> impl Iterator<Item = (PartitionId, V)> {
        let Self { mut pages, tree, .. } = self;
        tree.into_iter().flat_map(move |(key, at)| key.ids(pages[at].taken).zip(mem::take(&mut pages[at].values)))
    }
}

/// Goes through maps that may change between two steps. `after` is their [`IdMap::after`], and borrows them only for
/// that call. Each partition that they have all the time comes once; others may come or not.
pub fn walk(after: impl Fn(Option<PartitionId>) -> Option<PartitionId>) -> impl Iterator<Item = PartitionId> {
    let mut last = None;
    iter::from_fn(move || after(last).inspect(|id| last = Some(*id)))
}

impl<V> Default for IdMap<V> {
    fn default() -> Self {
        Self { pages: Vec::new(), tree: BTreeMap::new(), recent: AtomicUsize::new(0), len: 0 }
    }
}

impl<V: Clone> Clone for IdMap<V> {
    fn clone(&self) -> Self {
        Self { pages: self.pages.clone(), tree: self.tree.clone(), recent: AtomicUsize::new(0), len: self.len }
    }
}

impl<V> FromIterator<(PartitionId, V)> for IdMap<V> {
    fn from_iter<T: IntoIterator<Item = (PartitionId, V)>>(entries: T) -> Self {
        let mut map = Self::default();
        entries.into_iter().for_each(|(id, value)| map.insert(id, value));
        map
    }
}

impl<V: fmt::Debug> fmt::Debug for IdMap<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.entries()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::cell::RefCell;

    fn id(topic: u128, index: i32) -> PartitionId {
        PartitionId { topic: TopicId(Uuid::from_u128(topic)), index: PartitionIndex(index) }
    }

    /// Ids at the ends of pages and of the range of indexes. A damaged file may name any of them.
    fn ids() -> impl Strategy<Value = PartitionId> {
        let topics = prop::sample::select(vec![0, 1, 1 << 64, u128::MAX]);
        let indexes = prop_oneof![-3..4, 61..67, i32::MIN..i32::MIN + 2, i32::MAX - 1..=i32::MAX];
        (topics, indexes).prop_map(|(topic, index)| id(topic, index))
    }

    proptest! {
        #[test]
        fn it_does_what_an_ordered_map_does(steps in prop::collection::vec((0..8u8, ids(), 0..100u32), 0..200)) {
            let (mut map, mut model) = (IdMap::default(), BTreeMap::new());
            for (kind, id, value) in steps {
                match kind {
                    0..3 => {
                        map.insert(id, value);
                        model.insert(id, value);
                    }
                    3 => {
                        *map.get_or_default(id) += value;
                        *model.entry(id).or_default() += value;
                    }
                    4 => prop_assert_eq!(map.get_mut(&id), model.get_mut(&id)),
                    5 | 6 => prop_assert_eq!(map.remove(&id), model.remove(&id)),
                    _ => {
                        map.retain(|other, kept| other != id && *kept % 10 != value % 10);
                        model.retain(|other, kept| *other != id && *kept % 10 != value % 10);
                    }
                }
                prop_assert_eq!((map.len(), map.get(&id)), (model.len(), model.get(&id)));
                prop_assert_eq!(map.after(Some(id)), model.keys().copied().find(|other| *other > id));
                prop_assert!(map.pages.iter().all(|page| page.taken != 0) && map.tree.len() == map.pages.len());
            }
            prop_assert!(map.keys().eq(model.keys().copied()) && map.values().eq(model.values()));
            prop_assert!(walk(|last| map.after(last)).eq(model.keys().copied()));
            prop_assert!(map.entries().eq(model.iter().map(|(id, value)| (*id, value))));
            prop_assert!(map.into_entries().eq(model));
        }
    }

    #[test]
    fn a_walk_goes_on_while_the_map_changes() {
        let map = RefCell::new((0..200).step_by(2).map(|index| (id(1, index), ())).collect::<IdMap<()>>());
        let mut seen = Vec::new();
        for found in walk(|last| map.borrow().after(last)) {
            seen.push(found.index.0);
            let mut map = map.borrow_mut();
            map.remove(&found);
            map.remove(&id(1, found.index.0 + 2));
            map.insert(id(0, found.index.0), ());
        }
        assert_eq!(seen, (0..200).step_by(4).collect::<Vec<_>>());
    }
}
