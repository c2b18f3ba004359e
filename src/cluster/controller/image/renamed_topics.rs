//! Finds topics that are in the [trash](crate::controller::trash) or have been there, and applies the record that renames them.

use super::{ClusterImage, PartitionImage, TopicChange, TopicImage, collision_key};
use crate::controller::records::MetadataRecord;
use crate::controller::trash::{Naming, Trashed};
use crate::controller::unclean_election_history;
use coreline_formats::cow_map::CowMap;
use coreline_formats::ids::{PartitionIndex, TopicId};
use coreline_formats::protocol::topic_name::id_of_hidden;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Indexes of the topics whose [`Naming`] is not that of a new topic. They are empty in a cluster that has not used the trash.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RenamedTopics {
    /// Only the topics whose directory differs from their name.
    by_directory: CowMap<Arc<str>, TopicId>,
    by_former_name: CowMap<Arc<str>, Arc<BTreeSet<TopicId>>>,
    /// The topics in the trash, by the time at which they expire.
    by_expiry: CowMap<(i64, TopicId), ()>,
}

impl RenamedTopics {
    fn add(&mut self, topic: &TopicImage) {
        if topic.directory != topic.name {
            self.by_directory.insert(Arc::clone(&topic.directory), topic.id);
        }
        for (name, _) in &topic.former_names {
            let mut ids = self.by_former_name.remove(name).unwrap_or_default();
            Arc::make_mut(&mut ids).insert(topic.id);
            self.by_former_name.insert(Arc::clone(name), ids);
        }
        if let Some(trashed) = &topic.trashed {
            self.by_expiry.insert((trashed.until_ms, topic.id), ());
        }
    }

    fn remove(&mut self, topic: &TopicImage) {
        if topic.directory != topic.name {
            self.by_directory.remove(&topic.directory);
        }
        for (name, _) in &topic.former_names {
            let mut ids = self.by_former_name.remove(name).unwrap_or_default();
            Arc::make_mut(&mut ids).remove(&topic.id);
            if !ids.is_empty() {
                self.by_former_name.insert(Arc::clone(name), ids);
            }
        }
        if let Some(trashed) = &topic.trashed {
            self.by_expiry.remove(&(trashed.until_ms, topic.id));
        }
    }
}

impl TopicImage {
    /// Returns true if the topic is in the trash. Clients must not see it then.
    pub const fn is_trashed(&self) -> bool {
        self.trashed.is_some()
    }

    pub(in crate::controller) fn naming(&self) -> Naming {
        let Self { id, name, directory, trashed, former_names, .. } = self;
        let (name, directory) = (Arc::clone(name), Arc::clone(directory));
        Naming { id: *id, name, directory, trashed: trashed.clone(), former_names: former_names.clone() }
    }

    /// Returns the record that a snapshot needs besides the topic's creation.
    pub(in crate::controller) fn naming_record(&self) -> Option<MetadataRecord> {
        let is_as_created = self.directory == self.name && self.former_names.is_empty() && !self.is_trashed();
        (!is_as_created).then(|| MetadataRecord::TopicRenamed(Box::new(self.naming())))
    }
}

impl ClusterImage {
    /// Returns the topics that are not in the trash, ordered by name.
    pub fn visible_topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topics().filter(|topic| !topic.is_trashed())
    }

    /// Returns the topic with an id that a client has sent. It is not in the trash.
    pub fn visible_topic_by_id(&self, id: TopicId) -> Option<&Arc<TopicImage>> {
        self.topic_by_id(id).filter(|topic| !topic.is_trashed())
    }

    /// As [`Self::topic`], for the names that brokers use: a hidden name finds its topic, even if that has left the trash.
    pub fn topic_or_trashed(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.topic(name).or_else(|| self.topic_by_id(id_of_hidden(name)?))
    }

    /// Returns the topic with this [directory](TopicImage::directory).
    pub fn topic_in_directory(&self, directory: &str) -> Option<&Arc<TopicImage>> {
        match self.renamed.by_directory.get(directory) {
            Some(id) => self.topic_by_id(*id),
            None => self.topics.get(directory).filter(|topic| topic.directory == topic.name),
        }
    }

    /// Returns the topics in the trash, in the order in which they expire.
    pub fn trash(&self) -> impl Iterator<Item = (&TopicImage, &Trashed)> {
        self.renamed.by_expiry.keys().map(|(_, id)| {
            let topic = self.topic_by_id(*id).expect("the index has only topics that exist");
            (&**topic, topic.trashed.as_ref().expect("the index has only topics in the trash"))
        })
    }

    /// Returns the number of topics in the trash.
    pub fn trash_len(&self) -> usize {
        self.renamed.by_expiry.len()
    }

    /// Returns true if any topic is in the trash, or has been there.
    pub fn has_former_names(&self) -> bool {
        !self.renamed.by_former_name.is_empty()
    }

    /// Returns the topics that were deleted under this name and still exist, each with the time of that deletion.
    pub fn formerly_named<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (&'a TopicImage, i64)> {
        self.renamed.by_former_name.get(name).into_iter().flat_map(|ids| ids.iter()).filter_map(move |id| {
            let topic = self.topic_by_id(*id)?;
            Some((&**topic, topic.former_names.iter().find(|(former, _)| **former == *name)?.1))
        })
    }

    /// Takes changes by name, and pairs each renamed topic with its own earlier state.
    pub(super) fn paired_by_id<'a>(&'a self, old: &'a Self, by_name: Vec<TopicChange<'a>>) -> Vec<TopicChange<'a>> {
        if !(self.has_former_names() || old.has_former_names()) {
            return by_name;
        }
        let pairs = by_name.into_iter().flat_map(|(before, after)| {
            let deleted = before.filter(|before| self.topic_by_id(before.id).is_none());
            match after.and_then(|after| old.topic_by_id(after.id)) {
                Some(earlier) => [(deleted, None), (Some(&**earlier), after)],
                None => [(deleted, after), (None, None)],
            }
        });
        pairs.filter(|(before, after)| before.is_some() || after.is_some()).collect()
    }

    /// Removes a topic from all indexes by name.
    pub(super) fn take_topic(&mut self, id: TopicId) -> Option<Arc<TopicImage>> {
        let name = self.names.remove(&id)?;
        if let Some(key) = collision_key(&name) {
            self.collisions.remove(&key);
        }
        let topic = self.topics.remove(&name).expect("names and topics hold the same topics");
        self.renamed.remove(&topic);
        Some(topic)
    }

    /// Adds a topic to all indexes by name.
    pub(super) fn put_topic(&mut self, topic: Arc<TopicImage>) {
        self.names.insert(topic.id, Arc::clone(&topic.name));
        if let Some(key) = collision_key(&topic.name) {
            self.collisions.insert(key, Arc::clone(&topic.name));
        }
        self.renamed.add(&topic);
        self.topics.insert(Arc::clone(&topic.name), topic);
    }

    pub(super) fn rename_topic(&mut self, naming: &Naming) {
        let Naming { id, name, directory, trashed, former_names } = naming.clone();
        if self.topics.get(&name).is_some_and(|other| other.id != id) {
            return;
        }
        let Some(topic) = self.take_topic(id) else { return };
        if trashed.is_some() {
            self.mirrors.forget_topic(id);
        }
        self.put_topic(Arc::new(TopicImage { name, directory, trashed, former_names, ..Arc::unwrap_or_clone(topic) }));
    }

    /// Notes an unclean election in a topic in the trash, before the change is applied. No client would notice the loss.
    pub(super) fn note_losses(&mut self, id: TopicId, changed: &[(PartitionIndex, PartitionImage)]) {
        let Some(topic) = self.topic_by_id(id).filter(|topic| topic.is_trashed()) else { return };
        let are_recorded = unclean_election_history::are_recorded(self);
        let is_unclean = |(index, after): &(PartitionIndex, PartitionImage)| {
            topic.partition(index.0).is_some_and(|before| match are_recorded {
                true => after.unclean_epoch > before.unclean_epoch,
                false => {
                    after.is_on(after.leader) && after.leader != before.leader && !before.is_candidate(after.leader)
                }
            })
        };
        if changed.iter().any(is_unclean) {
            self.update_topic(id, |topic| topic.trashed.iter_mut().for_each(|trashed| trashed.has_lost_records = true));
        }
    }
}
