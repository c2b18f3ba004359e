//! The trash, as the metadata hold it.
//!
//! A topic in the trash is an ordinary topic under a name that no client can use. It keeps its id, replicas, leaders and settings,
//! so replication, repairs, decommissioning, tiering and backups need not know about the trash.
//!
//! Committed offsets move to the hidden name and back. Each has its topic's id, so a coordinator that has missed a
//! change catches up when it loads.
//!
//! Directories are never renamed, so no broker has anything to do on its disks, and none can miss a step. Instead, a new topic
//! gets other directories if those with its name are taken:
//!
//! ```text
//! command                  topic A                    topic B
//!                          name         directory     name     directory
//! create orders            orders       orders-0
//! delete orders            orders~<A>   orders-0
//! create orders            orders~<A>   orders-0      orders   orders.<B>-0
//! undelete orders as old   old          orders-0      orders   orders.<B>-0
//! ```
//!
//! With `--replace`, the last step instead renames B to `orders~<B>` and A to `orders`, in one batch of records.

use super::encoding::{DecodeError, Decoder, put_string};
use bytes::{BufMut, BytesMut};
use coreline_formats::ids::TopicId;
use std::sync::Arc;

/// The deletion that has put a topic into the trash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trashed {
    /// The name that the topic had.
    pub name: Arc<str>,
    /// When it was deleted, in milliseconds since the Unix epoch.
    pub at_ms: i64,
    /// When it expires.
    pub until_ms: i64,
    /// True if a partition has had an unclean election since.
    pub has_lost_records: bool,
    /// True if it was the read-only copy of a mirror, which has forgotten it.
    pub was_mirrored: bool,
}

/// A name under which a topic was deleted, with the last time of that. Transactions that began earlier know it by this name.
pub type FormerName = (Arc<str>, i64);

/// All names of a topic. The fields are those of [`TopicImage`](super::TopicImage).
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "see the topic's")]
pub struct Naming {
    pub id: TopicId,
    pub name: Arc<str>,
    pub directory: Arc<str>,
    pub trashed: Option<Trashed>,
    pub former_names: Vec<FormerName>,
}

impl Naming {
    pub(super) const KIND: u8 = 50;

    pub(super) fn encode(&self, b: &mut BytesMut) {
        b.put_slice(self.id.0.as_bytes());
        put_string(b, &self.name);
        put_string(b, &self.directory);
        b.put_u8(self.trashed.is_some().into());
        if let Some(trashed) = &self.trashed {
            put_string(b, &trashed.name);
            b.put_i64(trashed.at_ms);
            b.put_i64(trashed.until_ms);
            b.put_u8(trashed.has_lost_records.into());
            b.put_u8(trashed.was_mirrored.into());
        }
        b.put_u32(u32::try_from(self.former_names.len()).expect("former names are few"));
        for (name, at_ms) in &self.former_names {
            put_string(b, name);
            b.put_i64(*at_ms);
        }
    }

    pub(super) fn decode(d: &mut Decoder) -> Result<Self, DecodeError> {
        let (id, name, directory) = (TopicId(d.uuid()?), d.string()?.into(), d.string()?.into());
        let trashed = if d.boolean()? {
            let (name, at_ms, until_ms) = (d.string()?.into(), d.i64()?, d.i64()?);
            Some(Trashed { name, at_ms, until_ms, has_lost_records: d.boolean()?, was_mirrored: d.boolean()? })
        } else {
            None
        };
        let former_names = (0..d.count(12)?).map(|_| Ok((d.string()?.into(), d.i64()?))).collect::<Result<_, _>>()?;
        Ok(Self { id, name, directory, trashed, former_names })
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use proptest::prelude::*;
    use uuid::Uuid;

    pub(in super::super) fn naming() -> impl Strategy<Value = Naming> {
        let name = || "[a-z~]{0,9}".prop_map(Arc::<str>::from);
        let trashed = (name(), any::<(i64, i64, bool, bool)>()).prop_map(
            |(name, (at_ms, until_ms, has_lost_records, was_mirrored))| Trashed {
                name,
                at_ms,
                until_ms,
                has_lost_records,
                was_mirrored,
            },
        );
        let former_names = prop::collection::vec((name(), any::<i64>()), 0..3);
        (any::<u128>(), name(), name(), prop::option::of(trashed), former_names).prop_map(
            |(id, name, directory, trashed, former_names)| Naming {
                id: TopicId(Uuid::from_u128(id)),
                name,
                directory,
                trashed,
                former_names,
            },
        )
    }
}
