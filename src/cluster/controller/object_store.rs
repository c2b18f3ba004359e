//! What the metadata hold about the object store of tiered storage and backups: which store is the cluster's, and whose
//! objects may be deleted.

use super::encoding::{DecodeError, Decoder};
use super::image::{ClusterImage, TopicImage};
use super::records::MetadataRecord;
use bytes::{BufMut, BytesMut};
use coreline_config::tiering::{generation, is_enabled};
use coreline_formats::ids::TopicId;
use std::collections::VecDeque;
use std::sync::Arc;

/// How many deletions are remembered. The objects of an older one are kept and reported, if they are still there.
const DELETED_MAX: usize = 32_768;

/// Locations from this number on were chosen by an operator, and grow with time. Lower ones are random.
pub const CHOSEN_LOCATIONS: u64 = 1 << 63;

/// Returns true if a location that a broker has found takes the place of the recorded one.
pub fn replaces_location(found: u64, recorded: Option<u64>) -> bool {
    recorded.is_none_or(|recorded| found >= CHOSEN_LOCATIONS && found > recorded)
}

/// Returns the number of the restore that an index of the metadata log descends from. Each restore adds 2^32 to the index.
pub const fn restore_of(metadata_index: u64) -> u32 {
    (metadata_index >> 32) as u32
}

/// Returns the id of production, if `cluster_id` is that of a rehearsal: a restored cluster that only reads production's store.
pub fn production_of(cluster_id: &str) -> Option<&str> {
    let (number, production) = cluster_id.strip_prefix("rehearsal-")?.split_once("-of-")?;
    (number.len() == 8 && number.bytes().all(|byte| byte.is_ascii_hexdigit())).then_some(production)
}

/// See the [module](self).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectStoreImage {
    /// A random number other than 0, which tells this cluster from one that was formatted with the same id. It never changes,
    /// and a restored cluster inherits it.
    pub lineage: Option<u64>,
    /// The number, other than 0, that marks the cluster's store. A broker that finds another one or none sees another store.
    pub location: Option<u64>,
    /// The deleted topics that may have objects, oldest first.
    deleted: Arc<VecDeque<TopicId>>,
}

/// A change of the [`ObjectStoreImage`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectStoreChange {
    /// The cluster has a lineage, and perhaps a store.
    Identified {
        /// See [`ObjectStoreImage::lineage`].
        lineage: u64,
        /// See [`ObjectStoreImage::location`].
        location: Option<u64>,
    },
    /// The objects of a deleted topic are to be deleted.
    Discarded(TopicId),
}

impl ObjectStoreImage {
    /// Returns true if the cluster has decided to delete the objects of a topic.
    pub fn is_discarded(&self, topic: TopicId) -> bool {
        self.deleted.contains(&topic)
    }

    pub(super) fn apply(&mut self, change: &ObjectStoreChange) {
        match *change {
            ObjectStoreChange::Identified { lineage, location } => {
                (self.lineage, self.location) = (Some(lineage), location);
            }
            ObjectStoreChange::Discarded(topic) => {
                let deleted = Arc::make_mut(&mut self.deleted);
                if deleted.len() == DELETED_MAX {
                    deleted.pop_front();
                }
                deleted.push_back(topic);
            }
        }
    }

    pub(super) fn to_changes(&self) -> impl Iterator<Item = ObjectStoreChange> {
        let identified = self.lineage.map(|lineage| ObjectStoreChange::Identified { lineage, location: self.location });
        identified.into_iter().chain(self.deleted.iter().copied().map(ObjectStoreChange::Discarded))
    }
}

impl ObjectStoreChange {
    pub(super) const KINDS: [u8; 2] = [40, 41];

    pub(super) const fn kind(&self) -> u8 {
        match self {
            Self::Identified { .. } => Self::KINDS[0],
            Self::Discarded(_) => Self::KINDS[1],
        }
    }

    pub(super) fn encode(&self, b: &mut BytesMut) {
        match self {
            Self::Identified { lineage, location } => {
                b.put_u64(*lineage);
                b.put_u64(location.unwrap_or(0));
            }
            Self::Discarded(topic) => b.put_slice(topic.0.as_bytes()),
        }
    }

    pub(super) fn decode(kind: u8, d: &mut Decoder) -> Result<Self, DecodeError> {
        Ok(if kind == Self::KINDS[0] {
            Self::Identified { lineage: d.u64()?, location: Some(d.u64()?).filter(|location| *location != 0) }
        } else {
            Self::Discarded(TopicId(d.uuid()?))
        })
    }
}

/// Returns true if a topic is tiered, or has been.
pub fn may_have_objects(topic: &TopicImage) -> bool {
    is_enabled(&topic.configs) || generation(&topic.configs) > 0
}

/// Returns the record that goes with the deletion of a topic.
pub(super) fn discard(topic: &TopicImage) -> Option<MetadataRecord> {
    may_have_objects(topic).then_some(MetadataRecord::ObjectStore(ObjectStoreChange::Discarded(topic.id)))
}

/// Returns the record that gives the cluster a lineage unless it has one, and notes a location that a broker has `found`.
pub(super) fn identify(
    image: &ClusterImage,
    found: Option<u64>,
    random: impl FnOnce() -> u64,
) -> Option<MetadataRecord> {
    let known = &image.object_store;
    let found = found.filter(|found| *found != 0 && replaces_location(*found, known.location));
    (known.lineage.is_none() || found.is_some()).then(|| {
        let lineage = known.lineage.unwrap_or_else(|| random().max(1));
        MetadataRecord::ObjectStore(ObjectStoreChange::Identified { lineage, location: found.or(known.location) })
    })
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::controller::ConfigResource;
    use coreline_config::tiering::ENABLE;
    use proptest::prelude::*;
    use uuid::Uuid;

    pub(in super::super) fn change() -> impl Strategy<Value = ObjectStoreChange> {
        prop_oneof![
            (any::<u64>(), prop::option::of(1..u64::MAX))
                .prop_map(|(lineage, location)| ObjectStoreChange::Identified { lineage, location }),
            any::<u128>().prop_map(|n| ObjectStoreChange::Discarded(id(n))),
        ]
    }

    fn id(n: u128) -> TopicId {
        TopicId(Uuid::from_u128(n))
    }

    #[test]
    fn the_first_location_stays_until_an_operator_chooses_another() {
        let (mut image, chosen) = (ClusterImage::default(), CHOSEN_LOCATIONS + 5);
        let steps =
            [(None, None), (Some(3), Some(3)), (Some(4), Some(3)), (Some(chosen), Some(chosen)), (None, Some(chosen))];
        for (random, (found, expected)) in (7..).zip(steps.into_iter().chain([(Some(chosen - 1), Some(chosen))])) {
            identify(&image, found, || random).into_iter().for_each(|record| image.apply(&record));
            assert_eq!((image.object_store.lineage, image.object_store.location), (Some(7), expected));
        }
        assert_eq!(ClusterImage::from_records(0, &image.to_records()), image);
    }

    #[test]
    fn only_deletions_of_tiered_topics_are_recorded() {
        for is_tiered in [true, false] {
            let mut image = ClusterImage::default();
            image.apply(&MetadataRecord::TopicCreated { id: id(1), name: "t".to_owned() });
            let (resource, value) = (ConfigResource::Topic(id(1)), Some(is_tiered.to_string()));
            image.apply(&MetadataRecord::ConfigChanged { resource, name: ENABLE.to_owned(), value });
            assert_eq!(discard(image.topic("t").expect("created")).is_some(), is_tiered);
        }
    }

    #[test]
    fn the_oldest_deletions_are_forgotten() {
        let mut image = ObjectStoreImage::default();
        (0..=DELETED_MAX as u128).for_each(|n| image.apply(&ObjectStoreChange::Discarded(id(n))));
        assert_eq!([0, 1, DELETED_MAX as u128].map(|n| image.is_discarded(id(n))), [false, true, true]);
    }
}
