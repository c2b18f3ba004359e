//! Share groups: what becomes of locks when a partition gets another leader epoch.

use super::harness::*;
use super::replicas::{NODES, partitions, start_with_group, to_first, write};
use coreline_pure::controller::MetadataRecord;
use coreline_pure::controller::features::SHARE_VERSION;
use coreline_pure::error_code::ErrorCode;
use coreline_pure::ids::{PartitionId, PartitionIndex};
use coreline_pure::protocol::codec::text;
use coreline_pure::protocol::share::client::FetchRequest;
use coreline_pure::protocol::share::{AcknowledgeType, Acknowledgement, FetchLimits, ShareRequest};
use kafka_protocol::messages as m;

/// Acknowledges offset 0, or else fetches. Returns the error of the acknowledgement, and the number of acquired ranges.
async fn send(
    client: &mut Client,
    (member, epoch): (&str, i32),
    id: PartitionId,
    kind: Option<AcknowledgeType>,
) -> (i16, usize) {
    let limits = FetchLimits {
        max_wait_ms: 1000,
        max_bytes: 1 << 20,
        max_records: i32::from(kind.is_none()),
        ..FetchLimits::default()
    };
    let acks = kind.map(|kind| Acknowledgement { first: 0, last: 0, kind }).into_iter().collect();
    let (group, member, partitions) = (Some("queue".to_owned()), Some(member.to_owned()), [(id, Some(acks))].into());
    let request = ShareRequest { group, member, epoch, fetch: Some(limits), partitions, ..ShareRequest::default() };
    let response = FetchRequest::read(client.ask(2, &FetchRequest::new(&request)).await).expect("decodes");
    let found = &response.responses[0].partitions[0];
    assert_eq!(found.error_code, 0, "{found:?}");
    (found.acknowledge_error_code, found.acquired_records.len())
}

#[test]
fn a_lock_survives_a_new_epoch_of_the_same_leader_only() {
    for (leaders, expected) in [(&[1][..], (0, ErrorCode::None)), (&[2, 1], (1, ErrorCode::InvalidRecordState))] {
        let nodes = Node::start_cluster(1, NODES as usize, &[]);
        nodes[0].world.block_on(async {
            let holder = &mut start_with_group(&nodes).await.remove(0);
            Node::decide(&nodes, &[MetadataRecord::FeatureLevelChanged { name: SHARE_VERSION.to_owned(), level: 1 }]);
            let (id, rival) =
                (nodes[0].image().topic("t").expect("exists").partition_id(0), &mut nodes[0].connect().await);
            let start = m::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic::default();
            let start = start.with_topic_name(m::TopicName(text("t"))).with_partitions(vec![Default::default()]);
            let create = m::AlterShareGroupOffsetsRequest::default().with_group_id(m::GroupId(text("queue")));
            assert_eq!(holder.ask(0, &create.with_topics(vec![start])).await.error_code, 0);
            assert_eq!(write(holder, &to_first(-1, 10_000, "job")).await, [0]);
            assert_eq!(send(holder, ("holder", 0), id, None).await, (0, 1));
            for (epoch, leader) in (1..).zip(leaders) {
                let partitions = (0..).map(PartitionIndex).zip(partitions(*leader, epoch)).collect();
                Node::decide(&nodes, &[MetadataRecord::PartitionsChanged { topic: id.topic, partitions }]);
            }
            let (_, delivered) = send(rival, ("rival", 0), id, None).await;
            let (code, _) = send(holder, ("holder", 1), id, Some(AcknowledgeType::Accept)).await;
            assert_eq!((delivered, ErrorCode::from(code)), expected, "leaders {leaders:?}");
        });
    }
}
