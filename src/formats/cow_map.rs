//! A copy-on-write ordered map, for many versions at a time: a clone copies one pointer, a change copies one leaf.
//!
//! It is a tree of two levels: a root that lists the leaves, and leaves with at most `LEAF_MAX` sorted entries. A
//! change copies the root (pointers) and one leaf. A comparison of two versions skips every leaf that both share.
//!
//! We do not use `imbl::OrdMap`, because its `diff`, which we would need to find changed topics, missed changes in
//! versions 6.0.0 to 7.0.1 (<https://github.com/jneem/imbl/issues/161>).

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

type Leaf<K, V> = Vec<(K, V)>;

/// A copy-on-write ordered map; see the [module](self). A leaf with more than `LEAF_MAX` entries is split in two. Small leaves
/// suit a map that gets many scattered changes at once.
///
/// Invariant: no leaf is empty; keys ascend within each leaf and from leaf to leaf.
pub struct CowMap<K, V, const LEAF_MAX: usize = 128> {
    leaves: Arc<Vec<Arc<Leaf<K, V>>>>,
    len: usize,
}

/// An entry that differs between two versions of a map; `None` where the key is missing.
#[derive(Debug, PartialEq, Eq)]
pub struct Changed<'a, V> {
    /// `None` if the key is new.
    pub before: Option<&'a V>,
    /// `None` if the key was removed.
    pub after: Option<&'a V>,
}

impl<K, V, const LEAF_MAX: usize> Clone for CowMap<K, V, LEAF_MAX> {
    fn clone(&self) -> Self {
        Self { leaves: self.leaves.clone(), len: self.len }
    }
}

impl<K, V, const LEAF_MAX: usize> Default for CowMap<K, V, LEAF_MAX> {
    fn default() -> Self {
        Self { leaves: Arc::default(), len: 0 }
    }
}

impl<K: fmt::Debug, V: fmt::Debug, const LEAF_MAX: usize> fmt::Debug for CowMap<K, V, LEAF_MAX> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.leaves.iter().flat_map(|p| p.iter()).map(|(k, v)| (k, v))).finish()
    }
}

/// Compares the contents; how they are split into leaves does not matter.
impl<K: Ord + Clone, V: Clone + PartialEq, const LEAF_MAX: usize> PartialEq for CowMap<K, V, LEAF_MAX> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

impl<K: Ord + Clone, V: Clone + Eq, const LEAF_MAX: usize> Eq for CowMap<K, V, LEAF_MAX> {}

impl<K: Ord + Clone, V: Clone, const LEAF_MAX: usize> CowMap<K, V, LEAF_MAX> {
    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns true if the map has no entries.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the index of the leaf that holds `key`, or that would hold it.
    fn leaf_of<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        self.leaves.partition_point(|p| p[0].0.borrow() <= key).saturating_sub(1)
    }

    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(usize, usize)>
    where
        K: Borrow<Q>,
    {
        let leaf = self.leaf_of(key);
        let at = self.leaves.get(leaf)?.binary_search_by(|(k, _)| k.borrow().cmp(key)).ok()?;
        Some((leaf, at))
    }

    /// Returns the value of a key.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.find(key).map(|(leaf, at)| &self.leaves[leaf][at].1)
    }

    /// Returns true if the map has the key.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.find(key).is_some()
    }

    /// Returns the value of `key`, so that the caller can change it. Clones of the map keep the old value.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let (leaf, at) = self.find(key)?;
        Some(&mut Arc::make_mut(&mut Arc::make_mut(&mut self.leaves)[leaf])[at].1)
    }

    /// Calls `change` with every value, in the order of the keys. Clones of the map keep the old values.
    pub fn for_each_mut(&mut self, mut change: impl FnMut(&mut V)) {
        for leaf in Arc::make_mut(&mut self.leaves) {
            Arc::make_mut(leaf).iter_mut().for_each(|(_, value)| change(value));
        }
    }

    /// Inserts an entry and returns the previous value of `key`.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let index = self.leaf_of(&key);
        let leaves = Arc::make_mut(&mut self.leaves);
        if leaves.is_empty() {
            leaves.push(Arc::default());
        }
        let leaf = Arc::make_mut(&mut leaves[index]);
        let at = match leaf.binary_search_by(|(k, _)| k.cmp(&key)) {
            Ok(at) => return Some(std::mem::replace(&mut leaf[at].1, value)),
            Err(at) => at,
        };
        leaf.insert(at, (key, value));
        self.len += 1;
        if leaf.len() > LEAF_MAX {
            let upper = leaf.split_off(LEAF_MAX / 2);
            leaves.insert(index + 1, Arc::new(upper));
        }
        None
    }

    /// Removes a key, and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let (index, at) = self.find(key)?;
        let leaves = Arc::make_mut(&mut self.leaves);
        let (_, value) = Arc::make_mut(&mut leaves[index]).remove(at);
        if leaves[index].is_empty() {
            leaves.remove(index);
        }
        self.len -= 1;
        Some(value)
    }

    /// Iterates in the order of the keys.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.leaves.iter().flat_map(|leaf| leaf.iter()).map(|(k, v)| (k, v))
    }

    /// Returns the keys in their order.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    /// Returns the entries that differ between `before` and `after`, in the order of the keys. `same` compares two
    /// values.
    pub fn changes<'a>(before: &'a Self, after: &'a Self, same: impl Fn(&V, &V) -> bool) -> Vec<Changed<'a, V>> {
        let mut changes = Vec::new();
        let (mut old, mut new) = (Cursor::new(before), Cursor::new(after));
        loop {
            if old.shares_leaf(&new) {
                old.next_leaf();
                new.next_leaf();
                continue;
            }
            match (old.entry(), new.entry()) {
                (None, None) => return changes,
                (Some((k, b)), Some((l, a))) if k == l => {
                    if !same(b, a) {
                        changes.push(Changed { before: Some(b), after: Some(a) });
                    }
                    old.next();
                    new.next();
                }
                (Some((k, b)), other) if other.is_none_or(|(l, _)| k < l) => {
                    changes.push(Changed { before: Some(b), after: None });
                    old.next();
                }
                (_, Some((_, a))) => {
                    changes.push(Changed { before: None, after: Some(a) });
                    new.next();
                }
                (Some(_), None) => unreachable!("the previous arm handles entries that only the old map has"),
            }
        }
    }
}

/// A position in a map.
struct Cursor<'a, K, V> {
    leaves: &'a [Arc<Leaf<K, V>>],
    at: usize,
}

impl<'a, K, V> Cursor<'a, K, V> {
    fn new<const LEAF_MAX: usize>(map: &'a CowMap<K, V, LEAF_MAX>) -> Self {
        Self { leaves: &map.leaves, at: 0 }
    }

    fn entry(&self) -> Option<(&'a K, &'a V)> {
        self.leaves.first().map(|leaf| (&leaf[self.at].0, &leaf[self.at].1))
    }

    fn next(&mut self) {
        self.at += 1;
        if self.at == self.leaves[0].len() {
            self.next_leaf();
        }
    }

    fn next_leaf(&mut self) {
        (self.leaves, self.at) = (&self.leaves[1..], 0);
    }

    /// Returns true if both cursors are at the start of a leaf that both maps share.
    fn shares_leaf(&self, other: &Self) -> bool {
        let both = self.leaves.first().zip(other.leaves.first());
        self.at == 0 && other.at == 0 && both.is_some_and(|(a, b)| Arc::ptr_eq(a, b))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    #[derive(Clone, Debug)]
    enum Op {
        Insert(u16, u32),
        Change(u16, u32),
        Remove(u16),
        /// Adds one to the values that are divisible by this number.
        ChangeAll(u32),
        /// Keeps this version, to compare it with the last one.
        Keep,
    }

    fn op() -> impl Strategy<Value = Op> {
        let key = || 0..700_u16;
        prop_oneof![
            6 => (key(), any::<u32>()).prop_map(|(k, v)| Op::Insert(k, v)),
            1 => (key(), any::<u32>()).prop_map(|(k, v)| Op::Change(k, v)),
            3 => key().prop_map(Op::Remove),
            1 => (2..9_u32).prop_map(Op::ChangeAll),
            1 => Just(Op::Keep),
        ]
    }

    const LEAF_MAX: usize = 16;

    fn check(map: &CowMap<u16, u32, LEAF_MAX>, model: &BTreeMap<u16, u32>) {
        assert!(map.iter().eq(model.iter()));
        assert_eq!(map.len(), model.len());
        assert!(map.leaves.iter().all(|p| !p.is_empty() && p.len() <= LEAF_MAX));
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]
        #[test]
        fn it_behaves_like_a_map_and_older_versions_do_not_change(ops in prop::collection::vec(op(), 0..1500)) {
            let (mut map, mut model) = (CowMap::default(), BTreeMap::new());
            let mut kept = Vec::new();
            for op in ops {
                match op {
                    Op::Insert(k, v) => prop_assert_eq!(map.insert(k, v), model.insert(k, v)),
                    Op::Change(k, v) => {
                        prop_assert_eq!(map.get_mut(&k).map(|x| *x = v), model.get_mut(&k).map(|x| *x = v));
                    }
                    Op::Remove(k) => prop_assert_eq!(map.remove(&k), model.remove(&k)),
                    Op::ChangeAll(n) => {
                        let add = |value: &mut u32| *value = value.wrapping_add(u32::from(value.is_multiple_of(n)));
                        map.for_each_mut(add);
                        model.values_mut().for_each(add);
                    }
                    Op::Keep => kept.push((map.clone(), model.clone())),
                }
            }
            check(&map, &model);
            for k in 0..700 {
                prop_assert_eq!(map.get(&k), model.get(&k));
                prop_assert_eq!(map.contains_key(&k), model.contains_key(&k));
            }
            for (old, old_model) in &kept {
                check(old, old_model);
                let found = CowMap::changes(old, &map, |a, b| a == b);
                let keys: std::collections::BTreeSet<_> = old_model.keys().chain(model.keys()).collect();
                let expected: Vec<_> = keys
                    .into_iter()
                    .map(|k| Changed { before: old_model.get(k), after: model.get(k) })
                    .filter(|c| c.before != c.after)
                    .collect();
                prop_assert_eq!(found, expected);
                prop_assert_eq!(old == &map, old_model == &model);
            }
        }
    }

    #[test]
    fn comparing_skips_shared_leaves() {
        let mut old: CowMap<_, _, LEAF_MAX> = CowMap::default();
        for k in 0..10_000 {
            old.insert(k, k);
        }
        let mut new = old.clone();
        new.insert(5000, 7);
        let compared = std::cell::Cell::new(0);
        let same = |a: &i32, b: &i32| {
            compared.set(compared.get() + 1);
            a == b
        };
        assert_eq!(CowMap::changes(&old, &new, same), [Changed { before: Some(&5000), after: Some(&7) }]);
        assert!(compared.get() <= LEAF_MAX, "{} entries", compared.get());
    }
}
