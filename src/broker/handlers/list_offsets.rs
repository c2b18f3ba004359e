//! ListOffsets: finds the first offset, the last offset, the offset of a timestamp, or the offset of the largest timestamp.

use coreline_formats::error_code::ErrorCode;
use coreline_node::Shard;
use coreline_node::cores::messages::{OffsetLookup, PartitionReply, PartitionRequest};
use coreline_node::cores::partition_requests::{scatter, stopping};
use coreline_node::cores::pauses::Pauses;
use coreline_node::cores::resolve::{
    Find, by_name, check_complete, enter_named, known_epoch, led_partition, replica_of,
};
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use coreline_store::{Isolation, OffsetFound, OffsetQuery};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use kafka_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use std::collections::{HashMap, HashSet};

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// The replica id of tools that compare replicas. Any replica answers them, up to the end of its log.
const DEBUGGING: i32 = -2;
/// The first version whose clients know `OFFSET_NOT_AVAILABLE` (KIP-207).
const NOT_AVAILABLE: i16 = 5;

/// Returns the query that a timestamp stands for.
fn query(version: i16, timestamp: i64, isolation: Isolation) -> Result<OffsetQuery, ErrorCode> {
    match timestamp {
        LATEST => Ok(OffsetQuery::Latest(isolation)),
        // Replicas are compared by what they have themselves.
        EARLIEST if isolation == Isolation::Replica => Ok(OffsetQuery::EarliestLocal),
        EARLIEST => Ok(OffsetQuery::Earliest),
        MAX_TIMESTAMP if version >= 7 => Ok(OffsetQuery::MaxTimestamp),
        EARLIEST_LOCAL if version >= 8 => Ok(OffsetQuery::EarliestLocal),
        LATEST_TIERED if version >= 9 => Ok(OffsetQuery::LatestTiered),
        EARLIEST_PENDING_UPLOAD if version >= 11 => Ok(OffsetQuery::EarliestPendingUpload),
        time if time >= 0 => Ok(OffsetQuery::Timestamp(time)),
        _ => Err(ErrorCode::UnsupportedVersion),
    }
}

type Found = Result<Option<OffsetFound>, ErrorCode>;

pub(super) async fn handle(
    shard: &Shard,
    context: &RequestContext,
    request: ListOffsetsRequest,
) -> ListOffsetsResponse {
    let version = context.request.header.api_version;
    let compares = request.replica_id.0 == DEBUGGING;
    let find: Find = if compares { replica_of } else { led_partition };
    let isolation = match request.isolation_level {
        _ if compares => Isolation::Replica,
        1 => Isolation::ReadCommitted,
        _ => Isolation::ReadUncommitted,
    };
    let check = |topic: &ListOffsetsTopic| context.rights.check(Operation::Describe, Resource::Topic(&topic.name));
    let pauses = Pauses::new(&shard.runtime);
    let allowed: Vec<Result<(), ErrorCode>> = pauses.collect(request.topics.iter().map(check)).await;
    let count = request.topics.iter().map(|topic| 1 + topic.partitions.len()).sum();
    let (repeated, request) = shard.off_core_if_many(count, move || (repeated(&request.topics), request)).await;
    let named = |topic: &str, index: i32| {
        let mut topics = request.topics.iter().filter(|t| t.name.as_str() == topic);
        topics.any(|t| t.partitions.iter().any(|p| p.partition_index == index))
    };
    let _permit = enter_named(shard, named).await;
    let image = shard.image();
    let mut found: Vec<Found> = Vec::with_capacity(repeated.len());
    let (mut places, mut lookups) = (Vec::new(), Vec::new());
    for (topic, allowed) in request.topics.iter().zip(allowed) {
        for partition in &topic.partitions {
            pauses.step().await;
            let place = found.len();
            found.push(allowed.map(|()| None));
            if allowed.is_err() {
                continue;
            }
            if repeated[place] {
                found[place] = Err(ErrorCode::InvalidRequest);
                continue;
            }
            let current_leader_epoch = known_epoch(partition.current_leader_epoch);
            // Consumers name a leader epoch. Tools do not, and must not take a restore for an outage.
            let target = current_leader_epoch
                .map_or(Ok(()), |_| check_complete(&image, &topic.name))
                .and_then(|()| by_name(shard, &image, &topic.name, partition.partition_index, find))
                .and_then(|resolved| Ok((resolved, query(version, partition.timestamp, isolation)?)));
            match target {
                Ok((resolved, query)) => {
                    places.push(place);
                    lookups.push((
                        resolved.shard,
                        OffsetLookup { id: resolved.id, query, current_leader_epoch, isolation },
                    ));
                }
                Err(error) => found[place] = Err(error),
            }
        }
    }
    for (shard, _) in &lookups {
        context.session.borrow_mut().touched.add(*shard, 1);
    }
    let unwrap = |reply| match reply {
        PartitionReply::Offsets(offsets) => offsets,
        other => unreachable!("expected offsets, got {other:?}"),
    };
    let gives_way = context.session.borrow().gives_way;
    let wrap = |lookups| PartitionRequest::FindOffsets { lookups, gives_way };
    let answers = scatter(shard, lookups, wrap, unwrap, || Err(stopping())).await;
    for (place, answer) in places.into_iter().zip(answers) {
        found[place] = answer.map_err(|error| match error.code {
            ErrorCode::OffsetNotAvailable if version < NOT_AVAILABLE => ErrorCode::LeaderNotAvailable,
            code => code,
        });
        pauses.step().await;
    }
    shard.off_core_if_many(count, move || respond(version, request.topics, found)).await
}

/// Returns for each partition of a request whether the request names it more than once.
fn repeated(topics: &[ListOffsetsTopic]) -> Vec<bool> {
    let (mut seen, mut places) = (HashSet::new(), HashMap::new());
    // A name can be long, so the place where it first appears stands for it.
    let firsts = Vec::from_iter(topics.iter().enumerate().map(|(at, t)| *places.entry(&t.name).or_insert(at)));
    let names = topics.iter().zip(&firsts).flat_map(|(t, at)| t.partitions.iter().map(|p| (*at, p.partition_index)));
    let repeated: HashSet<(usize, i32)> = names.clone().filter(|name| !seen.insert(*name)).collect();
    names.map(|name| repeated.contains(&name)).collect()
}

fn respond(version: i16, topics: Vec<ListOffsetsTopic>, found: Vec<Found>) -> ListOffsetsResponse {
    let mut found = found.into_iter();
    let mut partition = |asked: &ListOffsetsPartition| {
        let found = found.next().expect("an answer for each partition");
        let response = ListOffsetsPartitionResponse::default().with_partition_index(asked.partition_index);
        match found {
            Ok(Some(found)) => {
                let response = response.with_timestamp(found.timestamp).with_offset(found.offset.0);
                if version >= 4 { response.with_leader_epoch(found.leader_epoch.0) } else { response }
            }
            Ok(None) => response,
            Err(error) => response.with_error_code(error.code()),
        }
    };
    let topics = topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(&mut partition).collect();
        ListOffsetsTopicResponse::default().with_name(topic.name).with_partitions(partitions)
    });
    ListOffsetsResponse::default().with_topics(topics.collect())
}
