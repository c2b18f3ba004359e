//! The client's side of ShareFetch, for the command line and the console.

use super::fetch::{Acknowledgement, FetchLimits, ShareRequest};
use crate::ids::PartitionId;
use crate::protocol::codec::text;
use kafka_protocol::messages::ShareFetchRequest;
use kafka_protocol::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic};

impl ShareRequest {
    /// Returns the request as a ShareFetch message of [`super::FETCH_VERSION`]. Partitions without valid acknowledgements get none.
    pub fn to_fetch(&self) -> ShareFetchRequest {
        let FetchLimits { max_wait_ms, min_bytes, max_bytes, max_records, acquire_mode } =
            self.fetch.unwrap_or_default();
        let partitions: Vec<_> = self.partitions.iter().collect();
        let topics = partitions.chunk_by(|(a, _), (b, _)| a.topic == b.topic).map(|all| {
            let partitions =
                all.iter().map(|(id, acknowledged)| partition(**id, acknowledged.as_deref().unwrap_or_default()));
            FetchTopic::default().with_topic_id(all[0].0.topic.0).with_partitions(partitions.collect())
        });
        let forgotten = self.forgotten.chunk_by(|a, b| a.topic == b.topic).map(|all| {
            let indexes = all.iter().map(|id| id.index.0).collect();
            ForgottenTopic::default().with_topic_id(all[0].topic.0).with_partitions(indexes)
        });
        ShareFetchRequest::default()
            .with_group_id(self.group.as_deref().map(|group| text(group).into()))
            .with_member_id(self.member.as_deref().map(text))
            .with_share_session_epoch(self.epoch)
            .with_max_wait_ms(max_wait_ms)
            .with_min_bytes(min_bytes)
            .with_max_bytes(max_bytes)
            .with_max_records(max_records)
            .with_batch_size(max_records)
            .with_share_acquire_mode(acquire_mode)
            .with_is_renew_ack(self.renews)
            .with_topics(topics.collect())
            .with_forgotten_topics_data(forgotten.collect())
    }
}

fn partition(id: PartitionId, acknowledged: &[Acknowledgement]) -> FetchPartition {
    let batches = acknowledged.iter().map(|each| {
        let batch = AcknowledgementBatch::default().with_first_offset(each.first).with_last_offset(each.last);
        batch.with_acknowledge_types(vec![each.kind as i8])
    });
    FetchPartition::default().with_partition_index(id.index.0).with_acknowledgement_batches(batches.collect())
}

#[cfg(test)]
mod tests {
    use super::super::{AcknowledgeType, FETCH_VERSION, parse};
    use super::*;
    use crate::ids::{PartitionIndex, TopicId};
    use crate::protocol::{Api, ApiKey, RequestHeader, frame};
    use kafka_protocol::protocol::Encodable;
    use proptest::prelude::*;
    use uuid::Uuid;

    fn header(key: ApiKey, api_version: i16) -> frame::Request {
        let header = RequestHeader { api_key: key as i16, api_version, correlation_id: 1, client_id: None };
        frame::Request { api: Api::of(key), header, fallback: false }
    }

    proptest! {
        #[test]
        fn the_broker_reads_the_fetch_that_the_client_writes(
            group: Option<String>,
            numbers: [i32; 5],
            partitions in prop::collection::vec((0..3_u128, 0..4_i32, 0..1_i64 << 50, 0..9_i64), 0..8),
        ) {
            let [epoch, max_wait_ms, min_bytes, max_bytes, max_records] = numbers;
            let fetch = Some(FetchLimits { max_wait_ms, min_bytes, max_bytes, max_records, acquire_mode: 1 });
            let mut request = ShareRequest { group, member: Some("m".into()), epoch, fetch, ..ShareRequest::default() };
            for (topic, index, first, length) in partitions {
                let id = PartitionId { topic: TopicId(Uuid::from_u128(topic)), index: PartitionIndex(index) };
                request.partitions.insert(id, Some(vec![Acknowledgement { first, last: first + length, kind: AcknowledgeType::Reject }]));
                request.forgotten.push(id);
            }
            let mut body = bytes::BytesMut::new();
            request.to_fetch().encode(&mut body, FETCH_VERSION).expect("it encodes");
            prop_assert_eq!(parse(&header(ApiKey::ShareFetch, FETCH_VERSION), &body), Ok(request));
        }
    }
}
