//! The APIs that change something outside the metadata. Changes of the metadata need nothing here: the broker records each
//! command that a request submits.

use crate::changes::{Changes, listed};
use crate::event::{Action, Verb};
use coreline_formats::protocol::close_connections::{CloseConnectionsRequest, CloseConnectionsResponse};
use coreline_formats::protocol::compact_topic::{CompactTopicRequest, CompactTopicResponse};
use coreline_formats::protocol::discard_unreadable::{DiscardUnreadableRequest, DiscardUnreadableResponse};
use coreline_formats::protocol::move_partition::{MovePartitionRequest, MovePartitionResponse};
use coreline_formats::protocol::share::redrive::{RedriveRequest, RedriveResponse, Verdict};
use kafka_protocol::messages::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsResponse, DeleteGroupsRequest, DeleteGroupsResponse, DeleteRecordsRequest,
    DeleteRecordsResponse, DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse, GroupId,
    OffsetDeleteRequest, OffsetDeleteResponse, WriteTxnMarkersResponse,
};
use kafka_protocol::protocol::Request;

pub(crate) const OFFSETS_RESET: Action = Action::new(Verb::Update, "group", "offsets reset");
const OFFSETS_DELETED: Action = Action::new(Verb::Delete, "group", "offsets deleted");

/// A request whose changes can be read from its response.
pub trait Audited: Request {
    /// What the response does not repeat.
    type Asked;

    /// Returns that; `None` if the request changes nothing.
    fn asked(&self) -> Option<Self::Asked>;

    /// Adds the changes.
    fn add_changes(asked: Self::Asked, response: &Self::Response, changes: &mut Changes);
}

impl Audited for DeleteRecordsRequest {
    type Asked = ();

    fn asked(&self) -> Option<()> {
        Some(())
    }

    fn add_changes((): (), response: &DeleteRecordsResponse, changes: &mut Changes) {
        let action = Action::new(Verb::Delete, "topic", "records deleted");
        for (topic, found) in response.topics.iter().flat_map(|t| t.partitions.iter().map(move |p| (&t.name, p))) {
            let (index, code) = (found.partition_index, found.error_code);
            match found.low_watermark {
                ..0 => changes.add_result(action, topic, code, format_args!("partition {index}")),
                start => {
                    changes.add_result(action, topic, code, format_args!("partition {index} before offset {start}"))
                }
            }
        }
    }
}

impl Audited for DeleteGroupsRequest {
    type Asked = ();

    fn asked(&self) -> Option<()> {
        Some(())
    }

    fn add_changes((): (), response: &DeleteGroupsResponse, changes: &mut Changes) {
        let action = Action::new(Verb::Delete, "group", "group deleted");
        response.results.iter().for_each(|result| changes.add_result(action, &result.group_id, result.error_code, ""));
    }
}

impl Audited for OffsetDeleteRequest {
    type Asked = GroupId;

    fn asked(&self) -> Option<GroupId> {
        Some(self.group_id.clone())
    }

    fn add_changes(group: GroupId, response: &OffsetDeleteResponse, changes: &mut Changes) {
        if response.error_code != 0 {
            return changes.add_result(OFFSETS_DELETED, &group, response.error_code, "");
        }
        for (topic, found) in response.topics.iter().flat_map(|t| t.partitions.iter().map(move |p| (&t.name, p))) {
            let (topic, index) = (topic.as_str(), found.partition_index);
            changes.add_result(OFFSETS_DELETED, &group, found.error_code, format_args!("{topic}-{index}"));
        }
    }
}

impl Audited for AlterShareGroupOffsetsRequest {
    /// The group, and its new offsets.
    type Asked = (GroupId, String);

    fn asked(&self) -> Option<Self::Asked> {
        let partitions = self.topics.iter().flat_map(|t| t.partitions.iter().map(move |p| (t.topic_name.as_str(), p)));
        let offsets = partitions.map(|(topic, p)| format!("{topic}-{} to {}", p.partition_index, p.start_offset));
        Some((self.group_id.clone(), listed(offsets)))
    }

    fn add_changes((group, offsets): Self::Asked, response: &AlterShareGroupOffsetsResponse, changes: &mut Changes) {
        let codes = response.responses.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code);
        changes.add_result(OFFSETS_RESET, &group, overall(response.error_code, codes), offsets);
    }
}

impl Audited for DeleteShareGroupOffsetsRequest {
    type Asked = GroupId;

    fn asked(&self) -> Option<GroupId> {
        Some(self.group_id.clone())
    }

    fn add_changes(group: GroupId, response: &DeleteShareGroupOffsetsResponse, changes: &mut Changes) {
        if response.error_code != 0 {
            return changes.add_result(OFFSETS_DELETED, &group, response.error_code, "");
        }
        for topic in &response.responses {
            changes.add_result(OFFSETS_DELETED, &group, topic.error_code, topic.topic_name.as_str());
        }
    }
}

impl Audited for RedriveRequest {
    /// The group and the partition.
    type Asked = (String, String);

    fn asked(&self) -> Option<Self::Asked> {
        (!self.validate_only).then(|| (self.group.clone(), format!("{}-{}", self.topic, self.partition)))
    }

    fn add_changes((group, partition): Self::Asked, response: &RedriveResponse, changes: &mut Changes) {
        let action = Action::new(Verb::Update, "group", "dead letters redriven");
        let count = response.verdicts.iter().filter(|verdict| **verdict == Verdict::Redriven as i8).count();
        changes.add_result(action, &group, response.error_code, format_args!("{count} of {partition}"));
    }
}

impl Audited for CompactTopicRequest {
    type Asked = String;

    fn asked(&self) -> Option<String> {
        self.begin.then(|| self.topic.clone())
    }

    fn add_changes(topic: String, response: &CompactTopicResponse, changes: &mut Changes) {
        let codes = response.partitions.iter().map(|partition| partition.error_code);
        let action = Action::new(Verb::Update, "topic", "compaction started");
        changes.add_result(action, &topic, overall(response.error_code, codes), "");
    }
}

impl Audited for DiscardUnreadableRequest {
    type Asked = Self;

    fn asked(&self) -> Option<Self> {
        (!self.validate_only).then(|| self.clone())
    }

    fn add_changes(asked: Self, response: &DiscardUnreadableResponse, changes: &mut Changes) {
        let kind = if asked.of_transactions { "transactional id" } else { "group" };
        let (action, id) =
            (Action::new(Verb::Delete, kind, "unreadable records discarded"), asked.id.unwrap_or_default());
        changes.add_result(action, &id, response.error_code, format_args!("{} records", response.records.len()));
    }
}

impl Audited for CloseConnectionsRequest {
    type Asked = String;

    fn asked(&self) -> Option<String> {
        (!self.validate_only).then(|| self.principal.clone())
    }

    fn add_changes(principal: String, response: &CloseConnectionsResponse, changes: &mut Changes) {
        let action = Action::new(Verb::Update, "user", "connections closed");
        changes.add_result(action, &principal, response.error_code, format_args!("{} closed", response.connections));
    }
}

impl Audited for MovePartitionRequest {
    type Asked = Self;

    fn asked(&self) -> Option<Self> {
        (self.to_core >= 0).then(|| self.clone())
    }

    fn add_changes(Self { topic, partition, to_core }: Self, response: &MovePartitionResponse, changes: &mut Changes) {
        let (action, topic) = (Action::new(Verb::Update, "topic", "partition moved"), topic.unwrap_or_default());
        changes.add_result(
            action,
            &topic,
            response.error_code,
            format_args!("partition {partition} to core {to_core}"),
        );
    }
}

impl Audited for AlterReplicaLogDirsRequest {
    /// The directory, if the request names only one.
    type Asked = Option<String>;

    fn asked(&self) -> Option<Self::Asked> {
        Some(self.dirs.first().filter(|_| self.dirs.len() == 1).map(|dir| listed([dir.path.as_str()])))
    }

    fn add_changes(dir: Self::Asked, response: &AlterReplicaLogDirsResponse, changes: &mut Changes) {
        let action = Action::new(Verb::Update, "topic", "replica moved");
        let dir = dir.as_deref().unwrap_or("another log directory");
        for (topic, found) in response.results.iter().flat_map(|t| t.partitions.iter().map(move |p| (&t.topic_name, p)))
        {
            let index = found.partition_index;
            changes.add_result(action, topic, found.error_code, format_args!("partition {index} to {dir}"));
        }
    }
}

/// Adds the transactions that a tool has ended with WriteTxnMarkers.
pub fn record_markers(response: &WriteTxnMarkersResponse, changes: &mut Changes) {
    let action = Action::new(Verb::Update, "topic", "transaction ended");
    for (producer, topic) in response.markers.iter().flat_map(|m| m.topics.iter().map(move |t| (m.producer_id.0, t))) {
        for found in &topic.partitions {
            let (index, code) = (found.partition_index, found.error_code);
            changes.add_result(action, &topic.name, code, format_args!("producer {producer} in partition {index}"));
        }
    }
}

/// Returns the error code of a whole request: none if any of its items has succeeded.
pub(crate) fn overall(of_request: i16, of_items: impl Iterator<Item = i16>) -> i16 {
    if of_request == 0 { of_items.min_by_key(|code| *code != 0).unwrap_or(0) } else { of_request }
}

#[cfg(test)]
mod tests {
    use coreline_formats::protocol::Api;
    use std::collections::BTreeSet;

    /// `src/testing/system/security/cases/every_change_is_audited.py` sends each API that the file lists as `change` to a cluster, and
    /// looks for its event.
    #[test]
    fn each_api_is_listed_with_what_it_records() {
        let rows = include_str!("testdata/apis.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        let listed: BTreeSet<&str> = rows.flat_map(|row| row.split_once(": ").expect(row).1.split(' ')).collect();
        let served: BTreeSet<&str> = Api::all().iter().map(|api| api.key.name()).collect();
        let differing: Vec<_> = listed.symmetric_difference(&served).collect();
        assert!(differing.is_empty(), "correct src/audit/testdata/apis.txt for {differing:?}");
    }
}
