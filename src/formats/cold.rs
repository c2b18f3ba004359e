//! Sorting and collecting that compile to little code, for everything but the path of a record.
//!
//! The standard library compiles a whole sort of about 6 KB for each call of `sort_by`, and another for each iterator that is
//! collected into a `BTreeMap` or `BTreeSet`. Hundreds of these calls would be a tenth of the build.

use std::cmp::Ordering;

/// Collects by inserting. Use it instead of `collect` for a `BTreeMap` or `BTreeSet`.
pub trait Gather: Iterator + Sized {
    /// Returns a collection of the items. Of equal keys, the last one's value stays.
    fn gather<C: Default + Extend<Self::Item>>(self) -> C {
        let mut collection = C::default();
        collection.extend(self);
        collection
    }

    /// Returns a collection of the items, or the first error.
    fn try_gather<C: Default + Extend<T>, T, E>(self) -> Result<C, E>
    where
        Self: Iterator<Item = Result<T, E>>,
    {
        let mut collection = C::default();
        for item in self {
            collection.extend([item?]);
        }
        Ok(collection)
    }
}

impl<I: Iterator> Gather for I {}

/// Stable sorts that share one compiled algorithm. They allocate an index for each item.
pub trait Order<T> {
    /// Sorts as `sort_by` does.
    fn order_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// Sorts as `sort_by_key` does.
    fn order_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.order_by(|a, b| key(a).cmp(&key(b)));
    }

    /// Sorts as `sort` does.
    fn order(&mut self)
    where
        T: Ord,
    {
        self.order_by(T::cmp);
    }
}

impl<T> Order<T> for [T] {
    fn order_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let swaps = sorting_swaps(self.len(), &mut |a, b| compare(&self[a], &self[b]));
        for (position, other) in swaps.into_iter().enumerate() {
            self.swap(position, other);
        }
    }
}

/// Returns for each position in turn the one to swap it with, so that `count` items end up sorted.
fn sorting_swaps(count: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    let mut sources: Vec<usize> = (0..count).collect();
    sources.sort_by(|a, b| compare(*a, *b));
    for position in 0..count {
        // An earlier swap may have moved the item, and a later one may have moved it on.
        let mut source = sources[position];
        while source < position {
            source = sources[source];
        }
        sources[position] = source;
    }
    sources
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::{BTreeMap, BTreeSet};

    proptest! {
        #[test]
        fn the_results_are_those_of_the_standard_library(pairs: Vec<(u8, u32)>) {
            let mut ordered = pairs.clone();
            ordered.order_by_key(|(key, _)| key % 8);
            let mut sorted = pairs.clone();
            sorted.sort_by_key(|(key, _)| key % 8);
            prop_assert_eq!(ordered, sorted);
            let gathered: BTreeMap<u8, u32> = pairs.iter().copied().gather();
            prop_assert_eq!(gathered, pairs.into_iter().collect::<BTreeMap<_, _>>());
        }
    }

    #[test]
    fn the_first_error_ends_the_gathering() {
        let gathered = |items: [Result<u8, char>; 3]| -> Result<BTreeSet<u8>, char> { items.into_iter().try_gather() };
        assert_eq!(gathered([Ok(2), Ok(1), Ok(2)]), Ok(BTreeSet::from([1, 2])));
        assert_eq!(gathered([Ok(2), Err('a'), Err('b')]), Err('a'));
    }
}
