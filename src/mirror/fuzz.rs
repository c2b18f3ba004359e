//! The fuzz target for what a source sends. An input is the low byte of the key of an API, a version, and then a response.

use super::copied_acls_and_quotas::Copies;
use super::copied_topic_settings::Settings;
use super::next_offset_and_batches::{Cursor, LocalEnd, check_witness};
use super::source_response_parsing::{Cluster, read_acls, read_quotas};
use super::verify::checked_headers;
use bytes::{BufMut, Bytes, BytesMut};
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::batch::BatchBuilder;
use coreline_formats::protocol::client_frame::decode_answer;
use coreline_formats::protocol::mirror::{Appended, DescribeMirrorRequest, DescribeMirrorResponse, Origin};
use coreline_formats::protocol::source_versions::{SourceVersions, check_response, usable_versions};
use kafka_protocol::messages as m;
use kafka_protocol::protocol::{Encodable, HeaderVersion, Request};

fn decode<Q: Request>(input: &[u8]) -> Option<Q::Response> {
    let ([_, version], response) = input.split_first_chunk().filter(|([key, _], _)| *key == Q::KEY as u8)?;
    let version = Some(i16::from(*version)).filter(|v| usable_versions(Q::KEY).is_some_and(|all| all.contains(v)))?;
    check_response(Q::KEY, version, response).ok()?;
    decode_answer(&mut Bytes::copy_from_slice(response), version).ok()
}

/// Decodes a response, and uses it as a mirror does. Returns true if it could be decoded.
pub(super) fn uses(input: &[u8]) -> bool {
    let decoded = [
        decode::<m::FetchRequest>(input)
            .map(|response| response.responses.iter().flat_map(|t| &t.partitions).for_each(copy)),
        decode::<m::MetadataRequest>(input).map(|response| drop(Cluster::of(&response))),
        decode::<m::DescribeConfigsRequest>(input)
            .map(|response| response.results.iter().for_each(|r| drop(Settings::of(&r.configs)))),
        decode::<m::DescribeAclsRequest>(input).map(|response| drop(read_acls(&response))),
        decode::<m::DescribeClientQuotasRequest>(input).map(|response| drop(read_quotas(&response))),
        decode::<m::ApiVersionsRequest>(input).map(|response| drop(SourceVersions::of(&response))),
        decode::<m::SaslAuthenticateRequest>(input).map(drop),
        decode::<m::DescribeGroupsRequest>(input).map(drop),
        decode::<m::ConsumerGroupDescribeRequest>(input).map(drop),
        decode::<m::ShareGroupDescribeRequest>(input).map(drop),
        decode::<m::DescribeProducersRequest>(input).map(drop),
        decode::<m::ListTransactionsRequest>(input).map(drop),
        decode::<m::DescribeTransactionsRequest>(input).map(drop),
        decode::<m::StreamsGroupDescribeRequest>(input).map(drop),
        decode::<m::ListOffsetsRequest>(input).map(drop),
        decode::<m::ListGroupsRequest>(input).map(drop),
        decode::<m::OffsetFetchRequest>(input).map(drop),
        decode::<m::DescribeLogDirsRequest>(input).map(drop),
        decode::<m::SaslHandshakeRequest>(input).map(drop),
        decode::<m::DescribeUserScramCredentialsRequest>(input).map(drop),
        decode::<m::DescribeShareGroupOffsetsRequest>(input).map(drop),
        decode::<DescribeMirrorRequest>(input).map(|response| drop(Copies::decode(&response.details_json.0))),
    ];
    decoded.iter().any(Option::is_some)
}

/// Accepts any bytes.
///
/// # Panics
/// If a mirror would append batches that the log cannot take.
pub fn source_response(input: &[u8]) {
    uses(input);
}

fn copy(data: &m::fetch_response::PartitionData) {
    let (records, source) = (data.records.as_deref().unwrap_or_default(), data.log_start_offset..data.high_watermark);
    drop(checked_headers(records));
    let cursor = Cursor::new(LocalEnd::default(), source, LeaderEpoch(0), false, true);
    let Ok(accepted) = cursor.and_then(|mut cursor| cursor.accept(records, data.high_watermark, 0)) else { return };
    let mut end = 0;
    for (header, bytes) in accepted.batches {
        assert!(
            header.base_offset.0 >= end && header.last_offset().0 - end < i64::from(i32::MAX),
            "{header:?} after {end}"
        );
        assert_eq!(checked_headers(&bytes).ok(), Some(vec![header]));
        drop(check_witness(&header, records));
        end = header.next_offset().0;
    }
}

fn seed<Q: Request>(response: &Q::Response) -> Vec<Vec<u8>> {
    let in_version = |version: i16| {
        let mut input = BytesMut::from(&[Q::KEY as u8, version as u8][..]);
        input.put_bytes(0, 4 + Q::Response::header_version(version) as usize);
        response.encode(&mut input, version).expect("its fields exist in this version");
        input.into()
    };
    usable_versions(Q::KEY).expect("it is sent to sources").map(in_version).collect()
}

fn one<T: Default>(fill: impl FnOnce(T) -> T) -> Vec<T> {
    vec![fill(T::default())]
}

fn plain<T: Default>() -> Vec<T> {
    vec![T::default()]
}

fn streams_groups() -> Vec<m::streams_group_describe_response::DescribedGroup> {
    use m::streams_group_describe_response::{Assignment, DescribedGroup, Member, Subtopology, TopicInfo, Topology};
    let topics = || one(|t: TopicInfo| t.with_topic_configs(plain()));
    let subtopologies = one(|s: Subtopology| {
        let s = s.with_source_topics(plain()).with_repartition_sink_topics(plain());
        s.with_state_changelog_topics(topics()).with_repartition_source_topics(topics())
    });
    let tasks =
        || Assignment::default().with_active_tasks(plain()).with_standby_tasks(plain()).with_warmup_tasks(plain());
    let members = one(|member: Member| {
        let member = member.with_user_endpoint(Some(Default::default())).with_client_tags(plain());
        let member = member.with_task_offsets(plain()).with_task_end_offsets(plain());
        member.with_assignment(tasks()).with_target_assignment(tasks())
    });
    let topology = Topology::default().with_subtopologies(Some(subtopologies));
    vec![DescribedGroup::default().with_topology(Some(topology)).with_members(members)]
}

/// Returns a valid input for each version of each API, with one element in each array.
pub fn seeds() -> Vec<Vec<u8>> {
    use m::consumer_group_describe_response::{Assignment, DescribedGroup, Member, TopicPartitions};
    use m::describe_acls_response::DescribeAclsResource;
    use m::describe_client_quotas_response::EntryData;
    use m::describe_configs_response::{DescribeConfigsResourceResult as Config, DescribeConfigsResult};
    use m::describe_groups_response::DescribedGroup as ClassicGroup;
    use m::describe_log_dirs_response::{DescribeLogDirsResult, DescribeLogDirsTopic};
    use m::describe_producers_response::{PartitionResponse, TopicResponse};
    use m::describe_share_group_offsets_response::{
        DescribeShareGroupOffsetsResponseGroup as ShareGroup, DescribeShareGroupOffsetsResponseTopic as ShareTopic,
    };
    use m::describe_transactions_response::{TopicData, TransactionState};
    use m::describe_user_scram_credentials_response::DescribeUserScramCredentialsResult as ScramUser;
    use m::fetch_response::{FetchableTopicResponse, PartitionData};
    use m::list_offsets_response::ListOffsetsTopicResponse;
    use m::metadata_response::MetadataResponseTopic;
    use m::offset_fetch_response::OffsetFetchResponseTopic;
    use m::share_group_describe_response as share;
    let batch = BatchBuilder::default().push(1, None, Some(b"value")).build(Offset(7), LeaderEpoch(3));
    let fetched = one(|p: PartitionData| {
        p.with_log_start_offset(7)
            .with_high_watermark(8)
            .with_aborted_transactions(Some(plain()))
            .with_records(Some(batch.into()))
    });
    let configs = one(|config: Config| {
        config.with_name("retention.ms".into()).with_value(Some("1".into())).with_synonyms(plain())
    });
    let logs = one(|topic: DescribeLogDirsTopic| topic.with_partitions(plain()));
    let assigned = Assignment::default().with_topic_partitions(one(|t: TopicPartitions| t.with_partitions(plain())));
    let consumers = one(|member: Member| {
        member.with_subscribed_topic_names(plain()).with_assignment(assigned.clone()).with_target_assignment(assigned)
    });
    let shared = one(|t: share::TopicPartitions| t.with_partitions(plain()));
    let workers = one(|member: share::Member| {
        member
            .with_subscribed_topic_names(plain())
            .with_assignment(share::Assignment::default().with_topic_partitions(shared))
    });
    let producers = one(|partition: PartitionResponse| partition.with_active_producers(plain()));
    let written = one(|topic: TopicData| topic.with_partitions(plain()));
    [
        seed::<m::ApiVersionsRequest>(&m::ApiVersionsResponse::default().with_api_keys(plain())),
        seed::<m::SaslAuthenticateRequest>(&m::SaslAuthenticateResponse::default()),
        seed::<m::DescribeGroupsRequest>(
            &m::DescribeGroupsResponse::default().with_groups(one(|g: ClassicGroup| g.with_members(plain()))),
        ),
        seed::<m::ConsumerGroupDescribeRequest>(
            &m::ConsumerGroupDescribeResponse::default()
                .with_groups(one(|g: DescribedGroup| g.with_members(consumers))),
        ),
        seed::<m::ShareGroupDescribeRequest>(
            &m::ShareGroupDescribeResponse::default()
                .with_groups(one(|g: share::DescribedGroup| g.with_members(workers))),
        ),
        seed::<m::DescribeProducersRequest>(
            &m::DescribeProducersResponse::default().with_topics(one(|t: TopicResponse| t.with_partitions(producers))),
        ),
        seed::<m::ListTransactionsRequest>(
            &m::ListTransactionsResponse::default()
                .with_unknown_state_filters(plain())
                .with_transaction_states(plain()),
        ),
        seed::<m::DescribeTransactionsRequest>(
            &m::DescribeTransactionsResponse::default()
                .with_transaction_states(one(|state: TransactionState| state.with_topics(written))),
        ),
        seed::<m::StreamsGroupDescribeRequest>(
            &m::StreamsGroupDescribeResponse::default().with_groups(streams_groups()),
        ),
        seed::<m::FetchRequest>(
            &m::FetchResponse::default().with_responses(one(|t: FetchableTopicResponse| t.with_partitions(fetched))),
        ),
        seed::<m::MetadataRequest>(
            &m::MetadataResponse::default()
                .with_brokers(plain())
                .with_topics(one(|t: MetadataResponseTopic| t.with_partitions(plain()))),
        ),
        seed::<m::DescribeConfigsRequest>(
            &m::DescribeConfigsResponse::default()
                .with_results(one(|r: DescribeConfigsResult| r.with_configs(configs))),
        ),
        seed::<m::DescribeAclsRequest>(
            &m::DescribeAclsResponse::default().with_resources(one(|r: DescribeAclsResource| r.with_acls(plain()))),
        ),
        seed::<m::DescribeClientQuotasRequest>(
            &m::DescribeClientQuotasResponse::default()
                .with_entries(Some(one(|e: EntryData| e.with_entity(plain()).with_values(plain())))),
        ),
        seed::<m::ListOffsetsRequest>(
            &m::ListOffsetsResponse::default()
                .with_topics(one(|t: ListOffsetsTopicResponse| t.with_partitions(plain()))),
        ),
        seed::<m::ListGroupsRequest>(&m::ListGroupsResponse::default().with_groups(plain())),
        seed::<m::OffsetFetchRequest>(
            &m::OffsetFetchResponse::default()
                .with_topics(one(|t: OffsetFetchResponseTopic| t.with_partitions(plain()))),
        ),
        seed::<m::DescribeLogDirsRequest>(
            &m::DescribeLogDirsResponse::default().with_results(one(|r: DescribeLogDirsResult| r.with_topics(logs))),
        ),
        seed::<m::SaslHandshakeRequest>(&m::SaslHandshakeResponse::default().with_mechanisms(plain())),
        seed::<m::DescribeUserScramCredentialsRequest>(
            &m::DescribeUserScramCredentialsResponse::default()
                .with_results(one(|user: ScramUser| user.with_credential_infos(plain()))),
        ),
        seed::<m::DescribeShareGroupOffsetsRequest>(&m::DescribeShareGroupOffsetsResponse::default().with_groups(one(
            |group: ShareGroup| group.with_topics(one(|topic: ShareTopic| topic.with_partitions(plain()))),
        ))),
        seed::<DescribeMirrorRequest>(&DescribeMirrorResponse {
            details_json: Appended(Copies::default().encode()),
            origins: one(|origin| Origin { ends: plain(), ..origin }),
            ..DescribeMirrorResponse::default()
        }),
    ]
    .concat()
}
