//! Finds the topics and groups around an application: at the source, or without it, in this cluster.

use super::Mirrors;
use super::source_client::Source;
use super::source_error::check;
use super::source_groups::SourceGroups;
use crate::source_response_parsing::Cluster;
use crate::what_moves_together::{GroupFacts, Surroundings};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::protocol::mirror::{Action, AlterMirrorRequest};
use futures_util::stream::{self, StreamExt};
use std::collections::BTreeSet;
use std::rc::Rc;

/// How many groups are read at the same time.
const GROUPS_AT_ONCE: usize = 32;

/// The groups whose offsets to read.
#[derive(Clone, Copy)]
pub(super) struct Wanted<'a> {
    /// Those of the application. Their offsets must not be in an open transaction.
    pub(super) named: &'a BTreeSet<String>,
    /// Whether to read those of the others, too.
    pub(super) others: bool,
}

/// A topic in which a group has offsets: one message in the response to `ListGroups`.
#[derive(Debug, PartialEq, Eq)]
struct GroupTopic<'a> {
    group: &'a str,
    topic: &'a str,
}

impl<'a> GroupTopic<'a> {
    /// The topic comes first, because no topic has a blank in its name.
    fn to_wire(&self) -> String {
        format!("{} {}", self.topic, self.group)
    }

    fn from_wire(line: &'a str) -> Option<Self> {
        line.split_once(' ').map(|(topic, group)| Self { group, topic })
    }
}

impl Source {
    /// Returns the surroundings, and the list of groups from which they come.
    pub(super) async fn survey(
        &self,
        cluster: &Cluster,
        wanted: Wanted<'_>,
    ) -> Result<(Surroundings, SourceGroups), Error> {
        let groups = self.groups(true).await?;
        let facts = stream::iter(&groups.listed).map(async |(group, (broker, has_members))| {
            let (is_named, mut facts) = (wanted.named.contains(&*group.id), GroupFacts::default());
            facts.has_members = *has_members;
            if is_named || wanted.others {
                match self.offsets_of(group, &[*broker], is_named).await {
                    Ok((offsets, _)) => {
                        // A share group also reads the topics in which it has no start offset yet.
                        for found in offsets.iter().filter(|_| group.is_share) {
                            facts.offsets.entry(found.topic.to_string()).or_default();
                        }
                        for found in offsets.iter().filter(|found| found.offset >= 0 || found.error_code != 0) {
                            facts.offsets.entry(found.topic.to_string()).or_default().insert(found.index, found.offset);
                            let failure = check("to tell its offsets", found.error_code).err();
                            facts.failure = failure.or(facts.failure);
                        }
                    }
                    Err(why) => facts.failure = Some(why),
                }
            }
            (group.id.to_string(), facts)
        });
        let topics = cluster.topics.keys().cloned().gather();
        let around =
            Surroundings { topics, groups: facts.buffered(GROUPS_AT_ONCE).collect().await, ..Default::default() };
        match &groups.failure {
            Some(why) if wanted.named.iter().any(|id| !around.groups.contains_key(id)) => Err(why.clone()),
            _ => Ok((around, groups)),
        }
    }
}

impl Mirrors {
    /// Returns a [`GroupTopic`] for each topic in which a group of this broker has offsets.
    pub(super) async fn list_group_topics(&self) -> Result<Vec<String>, Error> {
        let (image, mut lines) = (self.shard.image(), Vec::new());
        for group in self.local_groups().await? {
            let offsets = self.read_local(&group).await?.offsets;
            let topics: BTreeSet<&str> =
                offsets.keys().filter_map(|id| Some(&*image.topic_by_id(id.topic)?.name)).gather();
            lines.extend(topics.into_iter().map(|topic| GroupTopic { group: &group.id, topic }.to_wire()));
        }
        Ok(lines)
    }

    /// Returns what the copies in this cluster tell about the source. Unless that `is_gone`, each group may have members there.
    pub(super) async fn survey_copies(self: &Rc<Self>, name: &str, is_gone: bool) -> Result<Surroundings, Error> {
        let request =
            AlterMirrorRequest { action: Action::ListGroups as i8, name: name.to_owned(), ..Default::default() };
        let lines = self.commit_on_all_brokers(&request).await?;
        let topics = self.shard.image().visible_topics().map(|topic| topic.name.to_string()).gather();
        let mut around = Surroundings { topics, ..Surroundings::default() };
        for GroupTopic { group, topic } in lines.iter().map(String::as_str).filter_map(GroupTopic::from_wire) {
            let facts = around.groups.entry(group.to_owned()).or_default();
            facts.offsets.entry(topic.to_owned()).or_default();
            facts.has_members = !is_gone;
        }
        Ok(around)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_with_blanks_in_its_id_keeps_its_topic_between_brokers() {
        let sent = GroupTopic { group: "night shift", topic: "orders" };
        assert_eq!(sent.to_wire(), "orders night shift");
        assert_eq!(GroupTopic::from_wire("orders night shift"), Some(sent));
    }
}
