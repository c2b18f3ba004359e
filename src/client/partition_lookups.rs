//! Looks up offsets and sizes of partitions at their leaders, by the metadata of the last refresh.

use super::groups::{PARTITIONS_MAX, TopicPartition};
use super::leaders::{Leaders, trouble};
use super::{Admin, grouped};
use coreline_config::tiering::REMOTE_SIZE_TAG;
use coreline_connection::{Client, ClientResult, OffsetSpec};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use std::collections::BTreeMap;

/// What leaders have told of partitions.
#[derive(Debug)]
pub struct Lookup<T> {
    /// The value of each partition, or why it has none. One that a response has left out is missing.
    pub partitions: BTreeMap<TopicPartition, Result<T, Error>>,
    /// The first failure of a whole request.
    pub unanswered: Option<Error>,
}

impl<T> Lookup<T> {
    /// Returns the values, unless a partition has an error.
    pub fn all(self) -> Result<BTreeMap<TopicPartition, T>, Error> {
        self.partitions.into_iter().map(|(at, value)| Ok((at, value?))).try_gather()
    }

    /// Returns the values of the partitions that have no error.
    pub fn known(self) -> BTreeMap<TopicPartition, T> {
        self.partitions.into_iter().filter_map(|(at, value)| Some((at, value.ok()?))).gather()
    }
}

/// The bytes of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Size {
    pub local: u64,
    /// In the object store; `None` if the log is not tiered, or its leader has not read the manifest yet.
    pub remote: Option<u64>,
}

/// The value or Kafka's error code of each partition in a response.
type Response<T> = ClientResult<BTreeMap<TopicPartition, Result<T, i16>>>;

impl Leaders {
    /// Looks up an offset of each partition; -1 if no record has the timestamp or a later one.
    pub fn offsets(&mut self, partitions: &[TopicPartition], spec: OffsetSpec, is_read_committed: bool) -> Lookup<i64> {
        self.look_up(partitions, |client, topics| {
            client.read_committed(is_read_committed);
            client.list_offsets_of(topics, spec)
        })
    }

    /// Looks up the size of each partition's log at its leader.
    pub fn sizes(&mut self, partitions: &[TopicPartition]) -> Lookup<Size> {
        self.look_up(partitions, |client, topics| {
            let topics = topics.iter().map(|(name, indexes)| (*name, indexes.clone())).collect();
            let response = Admin::new(client).describe_log_dirs(Some(topics))?;
            let mut found = BTreeMap::new();
            for topic in response.results.iter().flat_map(|directory| &directory.topics) {
                // A replica that is moving to another disk is listed on both.
                for one in topic.partitions.iter().filter(|partition| !partition.is_future_key) {
                    let remote = one.unknown_tagged_fields.get(&REMOTE_SIZE_TAG).and_then(|field| field.first_chunk());
                    let local = u64::try_from(one.partition_size).unwrap_or(0);
                    let size = Size { local, remote: remote.copied().map(u64::from_be_bytes) };
                    found.entry((topic.name.to_string(), one.partition_index)).or_insert(Ok(size));
                }
            }
            Ok(found)
        })
    }

    /// Sends each leader requests about its partitions, which `request` gets by topic.
    fn look_up<T>(
        &mut self,
        partitions: &[TopicPartition],
        request: impl Fn(&mut Client, &BTreeMap<&str, Vec<i32>>) -> Response<T>,
    ) -> Lookup<T> {
        let (mut found, mut led) = (Lookup { partitions: BTreeMap::new(), unanswered: None }, Vec::new());
        for at in partitions {
            match self.of(&at.0, at.1) {
                Ok(leader) => led.push((leader, at)),
                Err(error) => drop(found.partitions.insert(at.clone(), Err(error))),
            }
        }
        for (leader, led) in grouped(led) {
            for (number, some) in led.chunks(PARTITIONS_MAX).enumerate() {
                let topics = grouped(some.iter().map(|(topic, index)| (topic.as_str(), *index)));
                match self.call(leader, |client| request(client, &topics)) {
                    Ok(response) => found.partitions.extend(response.into_iter().map(|(at, value)| {
                        let value = value.map_err(|code| trouble(&format!("{}-{}", at.0, at.1), code));
                        (at, value)
                    })),
                    // A broker that does not respond would not do so for its other partitions, either.
                    Err(error) => {
                        let rest = &led[number * PARTITIONS_MAX..];
                        found.partitions.extend(rest.iter().map(|at| ((*at).clone(), Err(error.clone()))));
                        found.unanswered.get_or_insert(error);
                        break;
                    }
                }
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::old_kafka::answer;
    use crate::topic_name;
    use bytes::Bytes;
    use coreline_connection::{Cluster, ConnectOptions, Node, Route, Topic};
    use coreline_formats::ErrorKind;
    use coreline_formats::error_code::ErrorCode;
    use kafka_protocol::messages::api_versions_response::ApiVersion;
    use kafka_protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
    use kafka_protocol::messages::{ApiKey, ApiVersionsResponse, ListOffsetsResponse};
    use std::io;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    /// Broker 1 has an offset of partition 0, and refuses partition 1. The attempts to reach broker 2 are counted.
    #[derive(Debug, Default)]
    struct OneDown(AtomicUsize);

    impl Route for OneDown {
        fn ask(&self, address: &str, request: &[u8], _within: Duration) -> io::Result<Bytes> {
            if address == "b2:1" {
                self.0.fetch_add(1, Ordering::Relaxed);
                return Err(io::ErrorKind::TimedOut.into());
            }
            if i16::from_be_bytes([request[4], request[5]]) == ApiKey::ApiVersions as i16 {
                let known = ApiVersion::default().with_api_key(ApiKey::ListOffsets as i16).with_max_version(7);
                return Ok(answer(request, &ApiVersionsResponse::default().with_api_keys(vec![known])));
            }
            let first = ListOffsetsPartitionResponse::default().with_offset(5);
            let second =
                first.clone().with_partition_index(1).with_error_code(ErrorCode::TopicAuthorizationFailed.code());
            let topic =
                ListOffsetsTopicResponse::default().with_name(topic_name("t")).with_partitions(vec![first, second]);
            Ok(answer(request, &ListOffsetsResponse::default().with_topics(vec![topic])))
        }
    }

    #[test]
    fn each_partition_has_its_offset_or_its_own_trouble() {
        let brokers = Arc::new(OneDown::default());
        let options = ConnectOptions { route: Some(brokers.clone()), ..Duration::from_secs(60).into() };
        let mut leaders = Leaders::connect("b1:1", options).expect("it answers");
        let topic = Topic { leaders: [vec![1, 1, -1], vec![2; PARTITIONS_MAX + 1]].concat(), ..Topic::default() };
        let all: Vec<TopicPartition> = (0..).zip(&topic.leaders).map(|(index, _)| ("t".to_owned(), index)).collect();
        let nodes = [1, 2].map(|id| Node { id, address: format!("b{id}:1") }).into();
        leaders.cluster = Cluster { id: None, nodes, topics: BTreeMap::from([("t".to_owned(), topic)]) };

        let found = leaders.offsets(&all[..3], OffsetSpec::Latest, false);
        let each: Vec<_> = found.partitions.values().collect();
        let [Ok(5), Err(refused), Err(without_leader)] = each[..] else { panic!("{each:?}") };
        assert_eq!((refused.kind(), refused.code()), (ErrorKind::Refused, Some(29)));
        assert!(without_leader.is_transient(), "{without_leader:?}");
        assert!(found.unanswered.is_none() && found.all().is_err());

        let found = leaders.offsets(&all, OffsetSpec::Latest, false);
        assert!(found.unanswered.as_ref().is_some_and(Error::is_transient));
        assert_eq!((found.partitions.len(), brokers.0.load(Ordering::Relaxed)), (all.len(), 1));
        assert_eq!(found.known(), BTreeMap::from([(all[0].clone(), 5)]));
    }
}
