//! A short list of brokers, such as the replicas of a partition.
//!
//! Each partition has five, and each change of a topic copies all its partitions. So a list takes 16 bytes, and no
//! allocation for up to three brokers. `smallvec` would take 24 bytes at least.

use coreline_formats::ids::BrokerId;
use std::ops::{Deref, DerefMut};
use std::{fmt, slice};

/// So many brokers need no allocation.
const FEW: usize = 3;

/// A list of brokers. It is used like a slice.
#[derive(Clone)]
pub struct BrokerList(Ids);

#[derive(Clone)]
enum Ids {
    Few {
        len: u8,
        ids: [BrokerId; FEW],
    },
    /// The outer box keeps the list small.
    Many(Box<Box<[BrokerId]>>),
}

const _: () = assert!(size_of::<BrokerList>() == 16);

impl BrokerList {
    /// Adds a broker at the end.
    pub fn push(&mut self, broker: BrokerId) {
        *self = self.iter().copied().chain([broker]).collect();
    }

    /// Removes the brokers for which `keep` returns false.
    pub fn retain(&mut self, keep: impl FnMut(&BrokerId) -> bool) {
        *self = self.iter().copied().filter(keep).collect();
    }

    /// Removes all brokers.
    pub fn clear(&mut self) {
        *self = Self::default();
    }
}

impl Default for BrokerList {
    fn default() -> Self {
        Self::from_iter([])
    }
}

impl FromIterator<BrokerId> for BrokerList {
    fn from_iter<T: IntoIterator<Item = BrokerId>>(brokers: T) -> Self {
        let (mut brokers, mut ids, mut len) = (brokers.into_iter(), [BrokerId(0); FEW], 0);
        while let Some(broker) = brokers.next() {
            let Some(place) = ids.get_mut(usize::from(len)) else {
                return Self(Ids::Many(Box::new(ids.into_iter().chain([broker]).chain(brokers).collect())));
            };
            *place = broker;
            len += 1;
        }
        Self(Ids::Few { len, ids })
    }
}

impl From<Vec<BrokerId>> for BrokerList {
    fn from(brokers: Vec<BrokerId>) -> Self {
        Self::from_iter(brokers)
    }
}

impl<const N: usize> From<[BrokerId; N]> for BrokerList {
    fn from(brokers: [BrokerId; N]) -> Self {
        Self::from_iter(brokers)
    }
}

impl Deref for BrokerList {
    type Target = [BrokerId];

    #[inline]
    fn deref(&self) -> &[BrokerId] {
        match &self.0 {
            Ids::Few { len, ids } => &ids[..usize::from(*len)],
            Ids::Many(ids) => ids,
        }
    }
}

impl DerefMut for BrokerList {
    fn deref_mut(&mut self) -> &mut [BrokerId] {
        match &mut self.0 {
            Ids::Few { len, ids } => &mut ids[..usize::from(*len)],
            Ids::Many(ids) => ids,
        }
    }
}

impl AsRef<[BrokerId]> for BrokerList {
    fn as_ref(&self) -> &[BrokerId] {
        self
    }
}

impl<'a> IntoIterator for &'a BrokerList {
    type Item = &'a BrokerId;
    type IntoIter = slice::Iter<'a, BrokerId>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<T: AsRef<[BrokerId]>> PartialEq<T> for BrokerList {
    fn eq(&self, other: &T) -> bool {
        **self == *other.as_ref()
    }
}

impl Eq for BrokerList {}

impl fmt::Debug for BrokerList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_does_what_a_vector_does_with_few_and_with_many() {
        let (mut list, mut model) = (BrokerList::default(), Vec::new());
        for broker in (0..2 * FEW as i32).map(BrokerId) {
            list.push(broker);
            model.push(broker);
            list.reverse();
            model.reverse();
            assert_eq!(list[..], model[..]);
        }
        while let Some(first) = model.first().copied() {
            assert_ne!(list, BrokerList::default());
            list.retain(|broker| *broker != first);
            model.remove(0);
            assert_eq!(list[..], model[..]);
        }
        assert_eq!(list, BrokerList::default());
    }
}
