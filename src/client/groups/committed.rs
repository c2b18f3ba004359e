//! The committed offsets of groups, from brokers of any version.

use coreline_connection::{Client, ClientResult};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{GroupId, OffsetFetchRequest};

/// Asks a coordinator for all committed offsets of these groups. Brokers of Kafka before 3.0 tell those of one group at
/// a time, in another form.
pub(super) fn committed_offsets(
    client: &mut Client,
    groups: &[GroupId],
) -> ClientResult<Vec<OffsetFetchResponseGroup>> {
    if client.version_of::<OffsetFetchRequest>()? >= 8 {
        let wanted = groups.iter().map(|group| {
            OffsetFetchRequestGroup::default().with_group_id(group.clone()).with_member_epoch(-1).with_topics(None)
        });
        return Ok(client.call(&OffsetFetchRequest::default().with_groups(wanted.collect()))?.groups);
    }
    let one = |group: &GroupId| -> ClientResult<OffsetFetchResponseGroup> {
        let found = client.call(&OffsetFetchRequest::default().with_group_id(group.clone()).with_topics(None))?;
        let topics = found.topics.into_iter().map(in_new_form).collect();
        let of_group = OffsetFetchResponseGroup::default().with_group_id(group.clone());
        Ok(of_group.with_error_code(found.error_code).with_topics(topics))
    };
    groups.iter().map(one).collect()
}

fn in_new_form(topic: OffsetFetchResponseTopic) -> OffsetFetchResponseTopics {
    let partition = |p: OffsetFetchResponsePartition| {
        OffsetFetchResponsePartitions::default()
            .with_partition_index(p.partition_index)
            .with_committed_offset(p.committed_offset)
            .with_committed_leader_epoch(p.committed_leader_epoch)
            .with_metadata(p.metadata)
            .with_error_code(p.error_code)
    };
    let partitions = topic.partitions.into_iter().map(partition).collect();
    OffsetFetchResponseTopics::default().with_name(topic.name).with_partitions(partitions)
}

#[cfg(test)]
mod tests {
    use crate::groups::{Committed, Groups};
    use crate::old_kafka::old_kafka;
    use std::collections::BTreeMap;

    #[test]
    fn a_broker_of_kafka_2_tells_the_offsets_of_a_group() {
        let mut groups = Groups::connect("old:9092", old_kafka()).expect("it answers");
        let found = groups.offsets("g").expect("the group has offsets");
        let committed = Committed { offset: 5, leader_epoch: Some(2), metadata: "m".to_owned() };
        assert_eq!(found, BTreeMap::from([(("t".to_owned(), 1), committed)]));
    }
}
