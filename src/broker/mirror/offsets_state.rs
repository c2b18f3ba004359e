//! What a broker remembers about the group offsets that it copies.

use coreline_io::sync::Semaphore;
use coreline_pure::ids::PartitionId;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// A group of either cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Group {
    pub(super) id: Arc<str>,
    /// A share group has start offsets in place of committed offsets.
    pub(super) is_share: bool,
}

impl Group {
    pub(super) fn of(listed: &ListedGroup) -> Self {
        Self { id: listed.group_id.as_str().into(), is_share: listed.protocol_type.as_str() == "share" }
    }
}

/// An offset for each partition.
pub(super) type Offsets = BTreeMap<PartitionId, i64>;

/// What the last shard keeps between passes.
pub(super) struct OffsetsState {
    /// Held during a pass, so that an older one cannot overwrite what a promotion has copied.
    pub(super) turn: Rc<Semaphore>,
    /// The offsets of each group at the source, as last seen.
    pub(super) seen: RefCell<BTreeMap<Group, Offsets>>,
    /// Names the groups of the source that this cluster owns, as of the last pass.
    pub(super) note: RefCell<Option<String>>,
}

impl OffsetsState {
    pub(super) fn new() -> Self {
        Self { turn: Semaphore::new(1), seen: RefCell::default(), note: RefCell::default() }
    }
}
