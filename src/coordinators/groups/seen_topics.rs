//! The cluster's topics as the client of a request sees them.

use super::{Topic, Topics};
use coreline_formats::ids::TopicId;
use coreline_security::authorizer::ClientRights;
use std::sync::Arc;

/// Hides the topics that a client may not describe from its regular expressions. Names that clients send were checked
/// before the request came here.
pub(super) struct SeenTopics<'a> {
    pub(super) topics: &'a dyn Topics,
    pub(super) rights: &'a ClientRights,
}

impl Topics for SeenTopics<'_> {
    fn by_name(&self, name: &str) -> Option<Topic> {
        self.topics.by_name(name)
    }

    fn id_of(&self, name: &str) -> Option<TopicId> {
        self.topics.id_of(name)
    }

    fn shape_of(&self, name: &str) -> Option<(TopicId, i32)> {
        self.topics.shape_of(name)
    }

    fn by_id(&self, id: TopicId) -> Option<Topic> {
        self.topics.by_id(id)
    }

    fn renamed(&self, id: TopicId) -> Option<Arc<str>> {
        self.topics.renamed(id)
    }

    fn has_renamed(&self) -> bool {
        self.topics.has_renamed()
    }

    fn has_mirror(&self, id: TopicId) -> bool {
        self.topics.has_mirror(id)
    }

    fn awaits_positions(&self, id: TopicId) -> bool {
        self.topics.awaits_positions(id)
    }

    fn names(&self) -> Vec<Arc<str>> {
        self.topics.names()
    }

    fn partition_count(&self) -> usize {
        self.topics.partition_count()
    }

    fn rights(&self) -> Option<&ClientRights> {
        Some(self.rights)
    }

    fn epoch(&self) -> u64 {
        self.topics.epoch()
    }

    fn names_version(&self) -> u64 {
        self.topics.names_version().wrapping_add(self.rights.version())
    }
}
