//! A source for mirrors that is not Coreline: one broker with one partition, whose offsets a test chooses, and which can be told
//! to misbehave.

use crate::groups::text;
use crate::small_cluster::TOPIC;
use crate::world::PORT;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use coreline_formats::log::batch::{BatchBuilder, TRANSACTIONAL};
use coreline_io::sim::{SimNode, SimRng};
use coreline_io::{ListenOptions, Runtime, Stream, TaskGroup};
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult};
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{
    ApiKey, ApiVersionsResponse, DescribeConfigsResponse, FetchRequest, FetchResponse, ListOffsetsRequest,
    ListOffsetsResponse, MetadataResponse, RequestHeader, TopicName,
};
use kafka_protocol::protocol::{Decodable, Encodable};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

/// The size of each record's value.
pub(crate) const VALUE_BYTES: usize = 10_000;

/// The highest version of each API that the source has.
pub(crate) type Versions = &'static [(ApiKey, i16)];
pub(crate) const NEW: Versions =
    &[(ApiKey::Fetch, 17), (ApiKey::ListOffsets, 9), (ApiKey::Metadata, 12), (ApiKey::DescribeConfigs, 4)];
pub(crate) const OLDEST: Versions = &[(ApiKey::Fetch, 6), (ApiKey::ListOffsets, 2), (ApiKey::Metadata, 5)];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Conduct {
    Honest,
    /// Reads requests, and never responds.
    Hung,
    /// Sends the response to a fetch at one byte a second.
    Trickling,
    /// Closes each connection at its next request.
    Down,
    /// Responds to a fetch with 20 MB of valid batches, whatever it was asked for.
    Oversize,
    /// Sends responses that cannot be decoded.
    Malformed,
    /// Sends batches with a wrong checksum.
    Corrupt,
    /// Its last record is in an open transaction.
    InTransaction,
    /// Sends the records of a transaction, and never its marker.
    WithoutMarker,
    /// Responds to a fetch as Kafka does above a quota: with no partitions, and a throttle time.
    Throttling,
    /// Responds to a fetch with `NOT_LEADER_OR_FOLLOWER`, although its metadata name it as the leader.
    NotLeader,
    /// Responds to a fetch with `UNSUPPORTED_COMPRESSION_TYPE`, as Kafka 2.1 does for zstd below Fetch 10.
    RefusesZstd,
    /// Sends 10,000 bytes a second.
    Slow,
}

pub(crate) struct FakeSource {
    runtime: Runtime,
    rng: SimRng,
    pub(crate) address: SocketAddr,
    pub(crate) conduct: Cell<Conduct>,
    /// A change closes each connection at its next request, as a restart would.
    pub(crate) versions: Cell<Versions>,
    /// The byte of which all values consist. With another one, the topic seems to have been created again.
    pub(crate) filling: Cell<u8>,
    /// The offset of each batch, ascending. Each has one record.
    pub(crate) offsets: RefCell<Vec<i64>>,
    /// The topic's settings.
    pub(crate) settings: RefCell<Vec<(&'static str, &'static str)>>,
}

impl FakeSource {
    pub(crate) fn start(machine: &SimNode, rng: SimRng) -> Rc<Self> {
        let (runtime, address) = (machine.runtime(), SocketAddr::new(machine.ip(), PORT));
        let (conduct, offsets, settings) = (Cell::new(Conduct::Honest), RefCell::default(), RefCell::default());
        let (versions, filling) = (Cell::new(NEW), Cell::new(7));
        let source =
            Rc::new(Self { runtime: runtime.clone(), rng, address, conduct, versions, filling, offsets, settings });
        let this = Rc::clone(&source);
        drop(runtime.spawn(TaskGroup::Requests, "fake source", async move {
            let listener = this.runtime.listen(address, ListenOptions::default()).await.expect("the port is free");
            while let Ok(stream) = listener.accept().await {
                drop(this.runtime.spawn(TaskGroup::Requests, "fake connection", Rc::clone(&this).serve(stream)));
            }
        }));
        source
    }

    async fn serve(self: Rc<Self>, stream: impl Stream) {
        let (mut received, versions) = (BytesMut::new(), self.versions.get());
        loop {
            while received.len() < 4 || received.len() < 4 + (&received[..]).get_u32() as usize {
                received.reserve(4096);
                if !stream.read(&mut received).await.is_ok_and(|bytes| bytes > 0) {
                    return;
                }
            }
            if self.versions.get() != versions {
                return;
            }
            let size = received.get_u32() as usize;
            let is_fetch = (&received[..]).get_i16() == ApiKey::Fetch as i16;
            let mut response = self.respond(received.split_to(size).freeze()).await;
            let step = if self.conduct.get() == Conduct::Slow { 10_000 } else { 1 };
            while matches!(self.conduct.get(), Conduct::Trickling | Conduct::Slow) && is_fetch && response.len() > step
            {
                self.runtime.sleep(Duration::from_secs(1)).await;
                if stream.write_all(&mut VecDeque::from([response.split_to(step)])).await.is_err() {
                    return;
                }
            }
            if self.conduct.get() == Conduct::Down {
                return;
            }
            if self.conduct.get() != Conduct::Hung && stream.write_all(&mut VecDeque::from([response])).await.is_err() {
                return;
            }
        }
    }

    async fn respond(&self, mut request: Bytes) -> Bytes {
        let (key, version) =
            (ApiKey::try_from((&request[..]).get_i16()).expect("a known API"), (&request[2..]).get_i16());
        let header = RequestHeader::decode(&mut request, key.request_header_version(version)).expect("a header");
        let (mut frame, name) = (BytesMut::zeroed(4), TopicName(text(TOPIC)));
        frame.put_i32(header.correlation_id);
        frame.put_bytes(0, key.response_header_version(version) as usize);
        let body = frame.len();
        let offsets = self.offsets.borrow().clone();
        let (start, end) = (offsets[0], offsets[offsets.len() - 1] + 1);
        let versions = self.versions.get();
        let is_offered = key == ApiKey::ApiVersions || versions.iter().any(|(api, max)| *api == key && version <= *max);
        assert!(is_offered, "the mirror has sent {key:?} in version {version} to a source with {versions:?}");
        let encoded = match key {
            ApiKey::ApiVersions => {
                let offer =
                    |(api, max): &(ApiKey, i16)| ApiVersion::default().with_api_key(*api as i16).with_max_version(*max);
                ApiVersionsResponse::default()
                    .with_api_keys(versions.iter().map(offer).collect())
                    .encode(&mut frame, version)
            }
            ApiKey::Metadata => {
                let broker = MetadataResponseBroker::default()
                    .with_host(text(&self.address.ip().to_string()))
                    .with_port(PORT.into());
                let partition = MetadataResponsePartition::default().with_replica_nodes(vec![0.into(); 3]);
                let topic = MetadataResponseTopic::default().with_name(Some(name)).with_partitions(vec![partition]);
                let response =
                    MetadataResponse::default().with_cluster_id(Some(text("fake"))).with_brokers(vec![broker]);
                response.with_topics(vec![topic]).encode(&mut frame, version)
            }
            ApiKey::DescribeConfigs => {
                let config = |(key, value): &(&str, &str)| {
                    DescribeConfigsResourceResult::default().with_name(text(key)).with_value(Some(text(value)))
                };
                let result = DescribeConfigsResult::default().with_resource_name(name.0);
                let result = result.with_configs(self.settings.borrow().iter().map(config).collect());
                DescribeConfigsResponse::default().with_results(vec![result]).encode(&mut frame, version)
            }
            ApiKey::ListOffsets => {
                let timestamp =
                    ListOffsetsRequest::decode(&mut request, version).expect("valid").topics[0].partitions[0].timestamp;
                let partition =
                    ListOffsetsPartitionResponse::default().with_offset(if timestamp == -2 { start } else { end });
                let topic = ListOffsetsTopicResponse::default().with_name(name).with_partitions(vec![partition]);
                ListOffsetsResponse::default().with_topics(vec![topic]).encode(&mut frame, version)
            }
            ApiKey::Fetch if self.conduct.get() == Conduct::Throttling => {
                FetchResponse::default().with_throttle_time_ms(300).encode(&mut frame, version)
            }
            ApiKey::Fetch => {
                let (conduct, request) =
                    (self.conduct.get(), FetchRequest::decode(&mut request, version).expect("valid"));
                let open = usize::from(conduct == Conduct::InTransaction);
                let records = self.read(&request, &offsets[..offsets.len() - open]).await;
                let data = PartitionData::default()
                    .with_error_code(match conduct {
                        Conduct::NotLeader => ErrorCode::NotLeaderOrFollower.code(),
                        Conduct::RefusesZstd => ErrorCode::UnsupportedCompressionType.code(),
                        _ => 0,
                    })
                    .with_log_start_offset(start)
                    .with_last_stable_offset(end - open as i64)
                    .with_high_watermark(end);
                let topic = FetchableTopicResponse::default()
                    .with_topic(name)
                    .with_partitions(vec![data.with_records(Some(records))]);
                FetchResponse::default().with_responses(vec![topic]).encode(&mut frame, version)
            }
            other => panic!("a mirror without groups, ACLs and quotas has sent {other:?}"),
        };
        encoded.expect("its fields exist in this version");
        let is_malformed = self.conduct.get() == Conduct::Malformed;
        if is_malformed {
            // Whatever count comes next is huge, and its elements are missing.
            frame.truncate(body + self.rng.index((frame.len() - body).min(12)));
            frame.put_slice(&[0x7f, 0xff, 0xff, 0xff]);
        }
        let size = if is_malformed && self.rng.one_in(4) { 1 << 29 } else { frame.len() as u32 - 4 };
        frame[..4].copy_from_slice(&size.to_be_bytes());
        frame.freeze()
    }

    async fn read(&self, request: &FetchRequest, offsets: &[i64]) -> Bytes {
        let from = request.topics[0].partitions[0].fetch_offset;
        let batch = |offset: &i64| {
            let mut builder = BatchBuilder::default();
            if self.conduct.get() == Conduct::WithoutMarker {
                builder = builder.attributes(TRANSACTIONAL).producer(ProducerId(1 << 30), ProducerEpoch(0), 0);
            }
            builder
                .push(1, Some(b"key"), Some(&[self.filling.get(); VALUE_BYTES]))
                .build(Offset(*offset), LeaderEpoch(0))
        };
        let bytes_max = (request.max_bytes as usize).max(batch(&0).len());
        let mut records: Vec<u8> =
            offsets.iter().filter(|offset| **offset >= from).flat_map(batch).take(bytes_max).collect();
        if self.conduct.get() == Conduct::Oversize {
            records = records.repeat(20_100_000usize.checked_div(records.len()).unwrap_or(0));
        }
        match records.get_mut(100) {
            None => self.runtime.sleep(Duration::from_millis(request.max_wait_ms as u64)).await,
            Some(byte) if self.conduct.get() == Conduct::Corrupt => *byte ^= 1,
            Some(_) => {}
        }
        records.into()
    }
}
