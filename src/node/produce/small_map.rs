//! An ordered map for few entries. Most Produce requests have one target, for which a `BTreeMap` costs an allocation and much code.

use smallvec::SmallVec;

/// The entries are sorted by their keys. The methods are those of `BTreeMap`.
pub(crate) struct SmallMap<K, V>(SmallVec<(K, V), 1>);

impl<K, V> Default for SmallMap<K, V> {
    fn default() -> Self {
        Self(SmallVec::new())
    }
}

impl<K: Ord, V: Default> SmallMap<K, V> {
    pub(super) fn get_or_default(&mut self, key: K) -> &mut V {
        let at = self.0.binary_search_by(|(known, _)| known.cmp(&key)).unwrap_or_else(|at| {
            self.0.insert(at, (key, V::default()));
            at
        });
        &mut self.0[at].1
    }

    pub(super) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.0.iter_mut().find(|(known, _)| known == key).map(|(_, value)| value)
    }

    pub(super) fn retain(&mut self, stays: impl Fn(&K, &V) -> bool) {
        self.0.retain(|(key, value)| stays(key, value));
    }

    pub(super) fn iter(&self) -> std::slice::Iter<'_, (K, V)> {
        self.0.iter()
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }
}

impl<K, V> IntoIterator for SmallMap<K, V> {
    type Item = (K, V);
    type IntoIter = smallvec::IntoIter<(K, V), 1>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}
