//! The messages survive a round trip, and no damage to them causes a panic. `membership_probe.py` checks them against Kafka's
//! own schemas.

use super::*;
use crate::protocol::frame::RequestHeader;
use crate::protocol::{Api, ApiKey};
use kafka_protocol::messages::StreamsGroupDescribeResponse;
use kafka_protocol::protocol::{Decodable, Encodable};
use proptest::prelude::*;
use std::sync::Arc;

fn request(key: ApiKey, api_version: i16) -> Request {
    let header = RequestHeader { api_key: key as i16, api_version, correlation_id: 9, client_id: None };
    Request { api: Api::of(key), header, fallback: false }
}

fn names() -> impl Strategy<Value = Vec<Arc<str>>> {
    prop::collection::vec("[a-zé]{0,140}".prop_map(Arc::from), 0..3)
}

prop_compose! {
    fn heartbeat()(names in names(), numbers: Vec<i32>, port: u16, has: [bool; 4]) -> HeartbeatRequest {
        let name = names.first().cloned().unwrap_or_default();
        let topic_configs = vec![KeyValue { key: name.clone(), value: "v".into() }];
        let subtopology = Subtopology {
            source_topics: names,
            state_changelog_topics: vec![TopicInfo { name: name.clone(), topic_configs, ..TopicInfo::default() }],
            copartition_groups: vec![CopartitionGroup { source_topics: vec![port as i16], ..CopartitionGroup::default() }],
            ..Subtopology::default()
        };
        HeartbeatRequest {
            rack_id: has[0].then(|| name.clone()),
            topology: has[1].then(|| Topology { epoch: 1, subtopologies: vec![subtopology] }),
            standby_tasks: has[2].then(|| vec![TaskIds { subtopology_id: name.clone(), partitions: numbers }]),
            user_endpoint: has[3].then_some(Endpoint { host: name, port }),
            shutdown_application: has[0],
            ..HeartbeatRequest::default()
        }
    }
}

#[test]
fn a_structure_that_the_size_check_skips_is_not_decoded() {
    for presence in 0..=u8::MAX {
        let mut bytes = BytesMut::new();
        Some(Endpoint { host: "h".into(), port: 1 }).put(&mut bytes);
        bytes[0] = presence;
        let found: Option<Endpoint> = Field::get(&mut Reader::new(&bytes), "endpoint").expect("valid");
        assert_eq!(found.is_some(), presence == 1, "{presence}");
    }
}

proptest! {
    #[test]
    fn heartbeats_are_decoded_or_refused(sent in heartbeat(), at: prop::sample::Index, byte: u8) {
        let (request, mut body) = (request(ApiKey::StreamsGroupHeartbeat, 1), BytesMut::new());
        sent.put(&mut body);
        prop_assert_eq!(parse_heartbeat(&request, &body), Ok(sent));
        let at = at.index(body.len());
        prop_assert!(parse_heartbeat(&request, &body[..at]).is_err());
        body[at] = byte;
        drop(parse_heartbeat(&request, &body));
    }

    #[test]
    fn the_codec_reads_descriptions(group_ids in names(), version in 0..2_i16) {
        let group = |id: &Arc<str>| DescribedGroup {
            group_id: id.clone(),
            topology: Some(DescribedTopology { epoch: 1, subtopologies: Some(vec![DescribedSubtopology::default()]) }),
            members: vec![DescribedMember { process_id: id.clone(), ..DescribedMember::default() }],
            ..DescribedGroup::default()
        };
        let (response, mut body) = (DescribeResponse { groups: group_ids.iter().map(group).collect() }, BytesMut::new());
        response.put_with(&mut body, version, &[]);
        let read = StreamsGroupDescribeResponse::decode(&mut body.clone().freeze(), version).expect("it decodes");
        let process_ids: Vec<Arc<str>> = read.groups.iter().map(|group| group.members[0].process_id.as_str().into()).collect();
        prop_assert_eq!(process_ids, group_ids);
        let mut again = BytesMut::new();
        read.encode(&mut again, version).expect("it encodes");
        prop_assert_eq!(again, body);
    }
}
