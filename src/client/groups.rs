//! Lists, describes and changes groups and their offsets, for `coreline group`, Kafka's tools and the console.

mod committed;
pub mod dead_letters;
mod descriptions;
mod many;
mod named;
pub mod redrive;
mod rows;
pub mod share;
pub mod share_reader;

pub use coreline_connection::group_id;
pub use many::Lags;
pub use named::{named_partitions, topic_arg};
pub use rows::{Line, Row, lines, rows};

use super::coordinators::{CoordinatorClients, Silent};
use super::each_node::NodeClient;
use super::group_lag::{self, Lag};
use super::{Admin, check_code, grouped, str_bytes, topic_name};
use committed::committed_offsets;
use coreline_connection::{
    Client, ClientResult, Cluster, Commit, ConnectOptions, CoordinatorKind, OffsetSpec, commit_errors, commit_request,
};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::usage::{self, UsageRequest};
use coreline_formats::{Error, failure};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_protocol::messages::{
    DeleteGroupsRequest, ListGroupsRequest, ListGroupsResponse, OffsetCommitResponse, OffsetDeleteRequest,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Partitions or topics that one request names. More would keep a core of the broker busy for long.
pub(crate) const PARTITIONS_MAX: usize = 200;

/// The name of a topic, and the index of one of its partitions.
pub type TopicPartition = (String, i32);

/// A group, as ListGroups returns it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    pub group: String,
    pub protocol: String,
    /// `Classic`, `Consumer`, …
    pub kind: String,
    pub state: String,
}

impl Listed {
    /// True for a group of consumers. Others use the coordinators for work of their own, as Kafka Connect does. A group
    /// that only has committed offsets has no protocol.
    pub fn is_of_consumers(&self) -> bool {
        self.kind == "Consumer" || ["", "consumer"].contains(&self.protocol.as_str())
    }
}

/// A member of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    pub id: String,
    pub instance: Option<String>,
    pub client_id: String,
    pub host: String,
    /// The member epoch; not in classic groups.
    pub epoch: Option<i32>,
    /// The topics that it subscribes to by name, or that its topology reads. A classic group tells them only while it is stable.
    pub subscription: BTreeSet<Arc<str>>,
    pub assignment: BTreeMap<String, Vec<i32>>,
    /// The target assignment; only in consumer groups and Streams groups.
    pub target: Option<BTreeMap<String, Vec<i32>>>,
}

/// A group, as its coordinator describes it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Description {
    pub group: String,
    pub kind: String,
    pub state: String,
    pub assignor: String,
    /// Group epoch and assignment epoch; not in classic groups.
    pub epochs: Option<(i32, i32)>,
    pub members: Vec<Member>,
    /// `host:port` and node id.
    pub coordinator: (String, i32),
}

/// A committed offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    pub offset: i64,
    pub leader_epoch: Option<i32>,
    pub metadata: String,
}

/// Requests about groups.
pub struct Groups {
    cluster: CoordinatorClients,
}

/// Capitalises a name: returns `Classic` for `classic`. Kafka's tools print names in this form, but brokers send them
/// in lower case.
pub fn capitalised(name: &str) -> String {
    let (first, rest) = name.split_at(name.chars().next().map_or(0, char::len_utf8));
    first.to_uppercase() + rest
}

fn listed(group: &ListedGroup) -> Listed {
    Listed {
        group: group.group_id.0.to_string(),
        protocol: group.protocol_type.to_string(),
        kind: capitalised(group.group_type.as_str()),
        state: group.group_state.to_string(),
    }
}

impl Admin<'_> {
    /// Lists the groups that this broker coordinates.
    pub fn list_groups(&mut self) -> ClientResult<ListGroupsResponse> {
        self.client.call(&ListGroupsRequest::default())
    }
}

impl Groups {
    /// Connects to the cluster: see [`CoordinatorClients::connect`].
    pub fn connect(servers: &str, options: impl Into<ConnectOptions>) -> Result<Self, Error> {
        Ok(Self { cluster: CoordinatorClients::connect(servers, CoordinatorKind::Group, options)? })
    }

    /// Makes requests to coordinators return a transient error at once, instead of repeating them.
    pub(crate) fn do_not_repeat(&mut self) {
        self.cluster.do_not_repeat();
    }

    /// Sends a request to the coordinator of `group`: see [`CoordinatorClients::call_coordinator`].
    pub fn call_coordinator<T>(
        &mut self,
        group: &str,
        call: impl FnMut(&mut Client) -> ClientResult<T>,
        code: impl Fn(&T) -> i16,
    ) -> Result<T, Error> {
        self.cluster.call_coordinator(group, call, code)
    }

    /// Lists the groups of the cluster in the given states and of the given types, ordered by name. An empty filter
    /// selects all groups.
    pub fn list(&mut self, states: &[String], kinds: &[String]) -> Result<Vec<Listed>, Error> {
        self.list_of_brokers(states, kinds, None)
    }

    /// Lists the groups of the brokers that answer soon, and notes the others in `silent`.
    pub fn list_answering(&mut self, silent: &mut Silent) -> Result<Vec<Listed>, Error> {
        self.list_of_brokers(&[], &[], Some(silent))
    }

    fn list_of_brokers(
        &mut self,
        states: &[String],
        kinds: &[String],
        silent: Option<&mut Silent>,
    ) -> Result<Vec<Listed>, Error> {
        let request = ListGroupsRequest::default()
            .with_states_filter(states.iter().map(|s| str_bytes(s)).collect())
            .with_types_filter(kinds.iter().map(|s| str_bytes(s)).collect());
        let mut found = BTreeMap::new();
        for (node, address, response) in self.cluster.call_all(&request, |a| a.error_code, silent)? {
            for group in response.groups.iter().map(listed) {
                self.cluster.remember(&group.group, (address.clone(), node));
                found.insert(group.group.clone(), group);
            }
        }
        Ok(found.into_values().collect())
    }

    /// Returns a group as its coordinator lists it, because other brokers may be gone; `None` if there is none that the
    /// client may describe.
    pub fn find(&mut self, group: &str) -> Result<Option<Listed>, Error> {
        let found =
            self.cluster.call_coordinator(group, |client| Admin::new(client).list_groups(), |a| a.error_code)?;
        check_code(found.error_code, None)?;
        Ok(found.groups.iter().find(|g| g.group_id.0.as_str() == group).map(listed))
    }

    /// Returns all committed offsets of a group.
    pub fn offsets(&mut self, group: &str) -> Result<BTreeMap<TopicPartition, Committed>, Error> {
        let wanted = [group_id(group)];
        let code = |groups: &Vec<OffsetFetchResponseGroup>| groups.first().map_or(0, |g| g.error_code);
        let groups = self.cluster.call_coordinator(group, |client| committed_offsets(client, &wanted), code)?;
        let found = the_group(groups, "OffsetFetch")?;
        check_code(found.error_code, None)?;
        let mut offsets = BTreeMap::new();
        for topic in &found.topics {
            for p in topic.partitions.iter().filter(|p| p.committed_offset >= 0) {
                let committed = Committed {
                    offset: p.committed_offset,
                    leader_epoch: (p.committed_leader_epoch >= 0).then_some(p.committed_leader_epoch),
                    metadata: p.metadata.as_ref().map(ToString::to_string).unwrap_or_default(),
                };
                offsets.insert((topic.name.0.to_string(), p.partition_index), committed);
            }
        }
        Ok(offsets)
    }

    /// Has the coordinator measure how late a group is in each topic and partition. Returns nothing if it does not tell.
    pub fn lateness(&mut self, group: &str) -> Vec<Lag> {
        let Ok((address, id)) = self.cluster.coordinator(group) else { return Vec::new() };
        // On a connection of its own, because Kafka closes it.
        let mut node = NodeClient::new(id, address, self.cluster.connections.options.clone());
        let request =
            UsageRequest { operation: usage::GROUP, group: Some(group.to_owned()), ..UsageRequest::default() };
        group_lag::ask(&mut node, &request).unwrap_or_default().lags
    }

    /// Commits offsets for a group that has no members.
    pub fn commit(&mut self, group: &str, offsets: &BTreeMap<TopicPartition, i64>) -> Result<(), Error> {
        let commits = offsets.iter().map(|((topic, index), next)| (&**topic, *index, Commit::at(*next)));
        let (code, response) = self.send_commits(group, commits)?;
        let (failed, all) = (Vec::from_iter(commit_errors(&response)), offsets.len());
        check_code(code, None).map_err(|why| match failed[..] {
            [(topic, index, _), ..] if failed.len() < all => why.about(format_args!(
                "{} of {all} offsets were committed, but not that of {topic}-{index}",
                all - failed.len()
            )),
            _ => why,
        })
    }

    /// Sends one commit for a group that has no members. Returns the first error code of the response, and the response.
    pub fn send_commits<'a>(
        &mut self,
        group: &str,
        commits: impl IntoIterator<Item = (&'a str, i32, Commit<'a>)>,
    ) -> Result<(i16, OffsetCommitResponse), Error> {
        let request = commit_request(group, commits);
        let first = |response: &OffsetCommitResponse| commit_errors(response).next().map_or(0, |(_, _, code)| code);
        let response = self.cluster.call_coordinator(group, |client| client.call(&request), first)?;
        Ok((first(&response), response))
    }

    /// Deletes a group and its offsets. The inner error is Kafka's error code.
    pub fn delete(&mut self, group: &str) -> Result<Result<(), i16>, Error> {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![group_id(group)]);
        let call = |client: &mut Client| {
            let response = client.call(&request)?;
            Ok(response.results.first().map_or(ErrorCode::UnknownServerError.code(), |r| r.error_code))
        };
        let code = self.cluster.call_coordinator(group, call, |code: &i16| *code)?;
        Ok(if code == 0 { Ok(()) } else { Err(code) })
    }

    /// Deletes the committed offsets of some partitions. Returns Kafka's error code for the group, and one for each partition.
    pub fn delete_offsets(
        &mut self,
        group: &str,
        partitions: &[TopicPartition],
    ) -> Result<(i16, BTreeMap<TopicPartition, i16>), Error> {
        let partition = |index: &i32| OffsetDeleteRequestPartition::default().with_partition_index(*index);
        let topics = grouped(partitions.iter().map(|(topic, index)| (topic.as_str(), partition(index))));
        let topic = |(name, partitions): (&str, Vec<OffsetDeleteRequestPartition>)| {
            OffsetDeleteRequestTopic::default().with_name(topic_name(name)).with_partitions(partitions)
        };
        let request = OffsetDeleteRequest::default()
            .with_group_id(group_id(group))
            .with_topics(topics.into_iter().map(topic).collect());
        let response = self.cluster.call_coordinator(group, |client| client.call(&request), |a| a.error_code)?;
        let codes = response
            .topics
            .iter()
            .flat_map(|t| t.partitions.iter().map(|p| ((t.name.0.to_string(), p.partition_index), p.error_code)));
        Ok((response.error_code, codes.gather()))
    }

    /// Returns the number of partitions of a topic; `None` if the topic does not exist.
    pub fn partitions(&mut self, topic: &str) -> Result<Option<i32>, Error> {
        let cluster = self.cluster.metadata(Some(&[topic]))?;
        let found = cluster.topics.get(topic).filter(|t| t.error_code == 0);
        Ok(found.map(|t| i32::try_from(t.leaders.len()).unwrap_or(i32::MAX)))
    }

    /// Looks up an offset of each partition. The result leaves out partitions without a leader, and those that return an error.
    pub fn log_offsets(
        &mut self,
        partitions: &[TopicPartition],
        spec: OffsetSpec,
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        self.look_up(partitions, spec, false)
    }

    /// Returns the last stable offset of each partition: the first record of an open transaction, or the end. Consumers
    /// with `read_committed` wait there. Leaves out the same partitions as [`Groups::log_offsets`].
    pub fn last_stable_offsets(
        &mut self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        self.look_up(partitions, OffsetSpec::Latest, true)
    }

    fn look_up(
        &mut self,
        partitions: &[TopicPartition],
        spec: OffsetSpec,
        read_committed: bool,
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        let topics: BTreeSet<&str> = partitions.iter().map(|(topic, _)| topic.as_str()).gather();
        let (topics, mut cluster) = (topics.into_iter().collect::<Vec<_>>(), Cluster::default());
        for some in topics.chunks(PARTITIONS_MAX) {
            let found = self.cluster.metadata(Some(some))?;
            cluster.nodes = found.nodes;
            cluster.topics.extend(found.topics);
        }
        self.cluster.connections.cluster = cluster;
        let mut found = self.cluster.connections.offsets(partitions, spec, read_committed);
        found.unanswered.take().map_or_else(|| Ok(found.known()), Err)
    }
}

/// Returns the only group of a response.
fn the_group<T>(groups: Vec<T>, api: &str) -> Result<T, Error> {
    groups.into_iter().next().ok_or_else(|| failure!("the {api} response does not have the group"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::old_kafka::old_kafka;

    #[test]
    fn groups_are_listed_when_their_coordinators_have_loaded() {
        let mut groups = Groups::connect("old:9092", old_kafka()).expect("it answers");
        let found = groups.list(&[], &[]).expect("the coordinators load");
        let found: Vec<(&str, bool)> = found.iter().map(|g| (g.group.as_str(), g.is_of_consumers())).collect();
        assert_eq!(found, [("g", true), ("without-members", true), ("workers", false)]);
    }
}
