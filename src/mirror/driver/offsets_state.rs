//! What a broker remembers about the group offsets that it copies.

use coreline_cluster::controller::ClusterImage;
use coreline_formats::ids::{PartitionId, TopicId};
use coreline_io::sync::Semaphore;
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
    /// One is held while a group is copied, so that an older pass cannot overwrite what a promotion has copied. A promotion
    /// does not wait for the other groups of that pass.
    turns: RefCell<BTreeMap<Arc<str>, Rc<Semaphore>>>,
    /// The offsets of each group at the source, as last seen.
    pub(super) seen: RefCell<BTreeMap<Group, Offsets>>,
    /// When each topic in `seen` began to be mirrored.
    since_ms: RefCell<BTreeMap<TopicId, i64>>,
    /// Names the groups of the source that this cluster owns, as of the last pass.
    pub(super) note: RefCell<Option<String>>,
}

impl OffsetsState {
    pub(super) fn new() -> Self {
        Self {
            turns: RefCell::default(),
            seen: RefCell::default(),
            since_ms: RefCell::default(),
            note: RefCell::default(),
        }
    }

    /// Runs `copy` while no other pass copies this group.
    pub(super) async fn in_turn<T>(&self, group: &Group, copy: impl Future<Output = T>) -> T {
        let turn = {
            let mut turns = self.turns.borrow_mut();
            turns.retain(|_, turn| Rc::strong_count(turn) > 1);
            Rc::clone(turns.entry(Arc::clone(&group.id)).or_insert_with(|| Semaphore::new(1)))
        };
        let _permit = turn.acquire(1).await;
        copy.await
    }

    /// Forgets the offsets in topics that were promoted and reversed since the last pass. They were this cluster's own meanwhile.
    pub(super) fn forget_reversed(&self, image: &ClusterImage) {
        let since = |id| Some((id, image.mirrors.topic(id)?.since_ms));
        let before = self.since_ms.replace(image.topics().filter_map(|topic| since(topic.id)).collect());
        let now = self.since_ms.borrow();
        for offsets in self.seen.borrow_mut().values_mut() {
            offsets.retain(|id, _| before.get(&id.topic).is_none_or(|before| now.get(&id.topic) == Some(before)));
        }
    }
}
