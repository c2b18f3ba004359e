//! Lists, describes and aborts transactions, for `coreline transaction`, `kafka-transactions` and the console.

use super::coordinators::{CoordinatorClients, Silent};
use super::groups::TopicPartition;
use super::{check_code, error_name, grouped, str_bytes, topic_name};
use coreline_connection::{Cluster, ConnectOptions, CoordinatorKind, retry};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::{Error, failure};
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::describe_producers_response::ProducerState;
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::{
    DescribeProducersRequest, DescribeTransactionsRequest, DescribeTransactionsResponse, InitProducerIdRequest,
    ListTransactionsRequest, TransactionalId, WriteTxnMarkersRequest,
};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::{Duration, Instant};

/// Transactional ids or partitions that one request names. More would keep a core of the broker busy for long.
const NAMED_MAX: usize = 100;

/// A transactional id, as ListTransactions returns it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    pub id: String,
    pub coordinator: i32,
    pub producer_id: i64,
    pub state: String,
}

/// A filter for transactional ids. The default selects all.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    pub states: Vec<String>,
    pub producer_ids: Vec<i64>,
    /// Selects only ids whose transaction has been open for longer than this.
    pub longer_than_ms: Option<i64>,
    /// Selects only ids that match this regular expression.
    pub pattern: Option<String>,
}

/// A transactional id, as its coordinator describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    pub id: String,
    pub coordinator: i32,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub state: String,
    pub timeout_ms: i32,
    pub started_ms: Option<i64>,
    pub partitions: BTreeSet<TopicPartition>,
}

/// A producer in the state of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Producer {
    pub id: i64,
    pub epoch: i32,
    pub coordinator_epoch: i32,
    pub last_sequence: i32,
    pub last_timestamp: i64,
    /// The first offset of the producer's open transaction, if it has one.
    pub open_since: Option<i64>,
}

/// An open transaction to abort in one partition, without its coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Abort {
    pub partition: TopicPartition,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub coordinator_epoch: i32,
}

impl fmt::Display for Abort {
    /// Formats the transaction as Kafka's tools print it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (topic, index) = &self.partition;
        let Self { producer_id, producer_epoch, coordinator_epoch, .. } = self;
        write!(
            f,
            "AbortTransactionSpec(topicPartition={topic}-{index}, producerId={producer_id}, producerEpoch={producer_epoch}, coordinatorEpoch={coordinator_epoch})"
        )
    }
}

/// An open transaction in a partition.
pub type Open = (TopicPartition, Producer);

/// Returns the open transactions that no coordinator will end: no transactional id has the producer, or its transaction does not
/// include the partition.
pub(crate) fn without_coordinator(open: Vec<Open>, known: &BTreeMap<i64, Description>) -> Vec<Open> {
    let ends = |(partition, producer): &Open| known.get(&producer.id).is_some_and(|t| t.partitions.contains(partition));
    open.into_iter().filter(|one| !ends(one)).collect()
}

/// Returns a refusal whose message is Kafka's name of the code.
fn refused_by_name(code: i16) -> Error {
    Error::refused(code, error_name(code))
}

fn describe_request<'a>(ids: impl IntoIterator<Item = &'a str>) -> DescribeTransactionsRequest {
    let ids = ids.into_iter().map(|id| TransactionalId(str_bytes(id)));
    DescribeTransactionsRequest::default().with_transactional_ids(ids.collect())
}

fn description(coordinator: i32, state: &TransactionState) -> Description {
    let topics = state.topics.iter();
    Description {
        id: state.transactional_id.0.to_string(),
        coordinator,
        producer_id: state.producer_id.0,
        producer_epoch: state.producer_epoch,
        state: state.transaction_state.to_string(),
        timeout_ms: state.transaction_timeout_ms,
        started_ms: (state.transaction_start_time_ms >= 0).then_some(state.transaction_start_time_ms),
        partitions: topics.flat_map(|t| t.partitions.iter().map(|p| (t.topic.0.to_string(), *p))).gather(),
    }
}

fn producer(state: &ProducerState) -> Producer {
    Producer {
        id: state.producer_id.0,
        epoch: state.producer_epoch,
        coordinator_epoch: state.coordinator_epoch,
        last_sequence: state.last_sequence,
        last_timestamp: state.last_timestamp,
        open_since: (state.current_txn_start_offset >= 0).then_some(state.current_txn_start_offset),
    }
}

/// Returns the leader and the replicas of each partition. Internal topics count: transactions also write the offsets of
/// groups.
fn replicas(cluster: Cluster) -> Result<BTreeMap<TopicPartition, (i32, Vec<i32>)>, Error> {
    let mut found = BTreeMap::new();
    for (name, t) in cluster.topics {
        check_code(t.error_code, None)?;
        let partitions = (0..).zip(t.leaders.into_iter().zip(t.replicas));
        found.extend(partitions.map(|(index, placed)| ((name.clone(), index), placed)));
    }
    Ok(found)
}

/// Separates the partitions that have a leader from the others, and counts these.
fn with_leader(found: BTreeMap<TopicPartition, (i32, Vec<i32>)>) -> (Vec<TopicPartition>, usize) {
    let count = found.len();
    let led = found.into_iter().filter(|(_, (leader, _))| *leader >= 0);
    let led: Vec<TopicPartition> = led.map(|(partition, _)| partition).collect();
    let others = count - led.len();
    (led, others)
}

/// Requests about transactions.
pub struct Transactions {
    cluster: CoordinatorClients,
    timeout: Duration,
}

impl Transactions {
    /// Connects to the cluster: see [`CoordinatorClients::connect`].
    pub fn connect(servers: &str, options: impl Into<ConnectOptions>) -> Result<Self, Error> {
        let options = options.into();
        let timeout = options.response_timeout;
        Ok(Self { cluster: CoordinatorClients::connect(servers, CoordinatorKind::Transaction, options)?, timeout })
    }

    /// Lists the transactional ids of all coordinators, in alphabetical order.
    pub fn list(&mut self, filter: &Filter) -> Result<Vec<Listed>, Error> {
        self.list_of_brokers(filter, None)
    }

    /// Lists the transactional ids of the brokers that answer soon, and notes the others in `silent`.
    pub fn list_answering(&mut self, silent: &mut Silent) -> Result<Vec<Listed>, Error> {
        self.list_of_brokers(&Filter::default(), Some(silent))
    }

    fn list_of_brokers(&mut self, filter: &Filter, silent: Option<&mut Silent>) -> Result<Vec<Listed>, Error> {
        let mut request = ListTransactionsRequest::default()
            .with_state_filters(filter.states.iter().map(|s| str_bytes(s)).collect())
            .with_producer_id_filters(filter.producer_ids.iter().map(|id| (*id).into()).collect());
        if let Some(longer) = filter.longer_than_ms {
            request = request.with_duration_filter(longer);
        }
        if let Some(pattern) = &filter.pattern {
            request = request.with_transactional_id_pattern(Some(str_bytes(pattern)));
        }
        let mut found = BTreeMap::new();
        for (coordinator, _, response) in self.cluster.call_all(&request, |a| a.error_code, silent)? {
            if let Some(unknown) = response.unknown_state_filters.first() {
                return Err(failure!("unknown transaction state {unknown}"));
            }
            for state in &response.transaction_states {
                let listed = Listed {
                    id: state.transactional_id.0.to_string(),
                    coordinator,
                    producer_id: state.producer_id.0,
                    state: state.transaction_state.to_string(),
                };
                // If the coordinator moves meanwhile, both brokers list the id. The later answer is the newer one.
                found.insert(listed.id.clone(), listed);
            }
        }
        Ok(found.into_values().collect())
    }

    /// Describes a transactional id; `None` if its coordinator does not know it.
    pub fn describe(&mut self, id: &str) -> Result<Option<Description>, Error> {
        let (_, coordinator) = self.cluster.coordinator(id)?;
        let request = describe_request([id]);
        let code = |r: &DescribeTransactionsResponse| r.transaction_states.first().map_or(0, |t| t.error_code);
        let response = self.cluster.call_coordinator(id, |client| client.call(&request), code)?;
        let none = "the DescribeTransactions response does not have the transactional id";
        let found = response.transaction_states.first().ok_or(none)?;
        match found.error_code {
            0 => Ok(Some(description(coordinator, found))),
            code if code == ErrorCode::TransactionalIdNotFound.code() => Ok(None),
            code => Err(refused_by_name(code)),
        }
    }

    /// Describes listed transactional ids, with one request for many of them. Those that are gone are missing.
    pub fn describe_listed(&mut self, listed: &[Listed]) -> Result<BTreeMap<String, Description>, Error> {
        let (brokers, mut found) = (self.cluster.brokers()?, BTreeMap::new());
        for (coordinator, ids) in grouped(listed.iter().map(|one| (one.coordinator, one.id.as_str()))) {
            let address = brokers.get(&coordinator).ok_or_else(|| failure!("there is no broker {coordinator}"))?;
            for some in ids.chunks(NAMED_MAX) {
                let response =
                    self.cluster.connections.client_at(address)?.call(&describe_request(some.iter().copied()))?;
                for state in &response.transaction_states {
                    let id = state.transactional_id.0.to_string();
                    let described = match state.error_code {
                        0 => Some(description(coordinator, state)),
                        // The coordinator has moved or is loading: this waits for it. Or the id is gone.
                        _ => self.describe(&id)?,
                    };
                    found.extend(described.map(|described| (id, described)));
                }
            }
        }
        Ok(found)
    }

    /// Aborts the open transaction of a transactional id in all partitions, and fences its producer.
    pub fn abort_and_fence(&mut self, id: &str) -> Result<(), Error> {
        self.init_producer(id, self.timeout).map(drop)
    }

    /// Does the same, and returns the id and the epoch of the next producer, whose transactions may take `longest`.
    pub fn init_producer(&mut self, id: &str, longest: Duration) -> Result<(i64, i16), Error> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(TransactionalId(str_bytes(id))))
            .with_transaction_timeout_ms(i32::try_from(longest.as_millis()).unwrap_or(i32::MAX))
            .with_producer_id((-1).into())
            .with_producer_epoch(-1);
        let concurrent = ErrorCode::ConcurrentTransactions.code();
        let deadline = Instant::now() + self.timeout;
        let attempt = || self.cluster.call_coordinator(id, |client| client.call(&request), |a| a.error_code);
        let response = retry(deadline, Duration::from_millis(20), attempt, |response| {
            response.as_ref().is_ok_and(|response| response.error_code == concurrent)
        })?;
        check_code(response.error_code, None).map(|()| (response.producer_id.0, response.producer_epoch))
    }

    /// Returns the leader and the replicas of each partition of some topics; of all if `topics` is `None`.
    fn replicas(&mut self, topics: Option<&[&str]>) -> Result<BTreeMap<TopicPartition, (i32, Vec<i32>)>, Error> {
        replicas(self.cluster.metadata(topics)?)
    }

    /// Returns the partitions of a topic that have a replica on `broker`. `None` means all topics, or any broker.
    pub fn partitions(&mut self, topic: Option<&str>, broker: Option<i32>) -> Result<Vec<TopicPartition>, Error> {
        let mut found = self.replicas(topic.as_ref().map(std::slice::from_ref))?;
        found.retain(|_, (_, replicas)| broker.is_none_or(|b| replicas.contains(&b)));
        Ok(found.into_keys().collect())
    }

    /// Returns the partitions of a topic that have a leader, and the number of the others, whose producers nobody knows
    /// now. `None` means all topics.
    pub fn partitions_with_leader(&mut self, topic: Option<&str>) -> Result<(Vec<TopicPartition>, usize), Error> {
        Ok(with_leader(self.replicas(topic.as_ref().map(std::slice::from_ref))?))
    }

    /// Returns the address of a partition's leader.
    fn leader_address(&mut self, partition: &TopicPartition) -> Result<String, Error> {
        let unknown = || refused_by_name(ErrorCode::UnknownTopicOrPartition.code());
        let (node, _) = self.replicas(Some(&[&partition.0]))?.remove(partition).ok_or_else(unknown)?;
        self.cluster.brokers()?.remove(&node).ok_or_else(|| failure!("there is no broker {node}"))
    }

    /// Returns the producers of a partition, as the replica on `broker` knows them, or the leader if `broker` is `None`.
    pub fn producers(&mut self, partition: &TopicPartition, broker: Option<i32>) -> Result<Vec<Producer>, Error> {
        let found = self.producers_of_all(std::slice::from_ref(partition), broker)?.into_iter().next();
        found
            .map(|(_, producers)| producers)
            .ok_or_else(|| "the partition is missing from the DescribeProducers response".into())
    }

    /// Does the same for many partitions, with one request to each broker for many of them.
    fn producers_of_all(
        &mut self,
        partitions: &[TopicPartition],
        broker: Option<i32>,
    ) -> Result<Vec<(TopicPartition, Vec<Producer>)>, Error> {
        let mut by_node: BTreeMap<i32, Vec<&TopicPartition>> = BTreeMap::new();
        match broker {
            Some(broker) => drop(by_node.insert(broker, partitions.iter().collect())),
            None => {
                let topics: BTreeSet<&str> = partitions.iter().map(|(topic, _)| topic.as_str()).gather();
                let leaders = self.replicas(Some(&topics.into_iter().collect::<Vec<_>>()))?;
                for partition in partitions {
                    let unknown = || refused_by_name(ErrorCode::UnknownTopicOrPartition.code());
                    let (leader, _) = leaders.get(partition).ok_or_else(unknown)?;
                    by_node.entry(*leader).or_default().push(partition);
                }
            }
        }
        let (brokers, mut found) = (self.cluster.brokers()?, Vec::new());
        for (node, partitions) in by_node {
            let address = brokers.get(&node).ok_or_else(|| failure!("there is no broker {node}"))?;
            for some in partitions.chunks(NAMED_MAX) {
                found.extend(self.ask_for_producers(address, some)?);
            }
        }
        Ok(found)
    }

    fn ask_for_producers(
        &mut self,
        address: &str,
        partitions: &[&TopicPartition],
    ) -> Result<Vec<(TopicPartition, Vec<Producer>)>, Error> {
        let topics = grouped(partitions.iter().map(|(topic, index)| (topic.as_str(), *index)));
        let topics = topics.into_iter().map(|(topic, indexes)| {
            TopicRequest::default().with_name(topic_name(topic)).with_partition_indexes(indexes)
        });
        let request = DescribeProducersRequest::default().with_topics(topics.collect());
        let response = self.cluster.connections.client_at(address)?.call(&request)?;
        let mut found = Vec::new();
        for topic in &response.topics {
            for partition in &topic.partitions {
                check_code(partition.error_code, partition.error_message.as_ref())?;
                let at = (topic.name.0.to_string(), partition.partition_index);
                found.push((at, partition.active_producers.iter().map(producer).collect()));
            }
        }
        Ok(found)
    }

    /// Finds the open transaction of a partition that begins at `offset`.
    pub fn open_at(&mut self, partition: &TopicPartition, offset: i64) -> Result<Option<Abort>, Error> {
        let found = self.producers(partition, None)?.into_iter().find(|p| p.open_since == Some(offset));
        Ok(found.map(|p| Abort {
            partition: partition.clone(),
            producer_id: p.id,
            producer_epoch: i16::try_from(p.epoch).unwrap_or(i16::MAX),
            coordinator_epoch: p.coordinator_epoch.max(0),
        }))
    }

    /// Writes the control batch that aborts a transaction in its partition.
    pub fn abort(&mut self, abort: &Abort) -> Result<(), Error> {
        let address = self.leader_address(&abort.partition)?;
        let (topic, index) = &abort.partition;
        let topic = WritableTxnMarkerTopic::default().with_name(topic_name(topic)).with_partition_indexes(vec![*index]);
        let marker = WritableTxnMarker::default()
            .with_producer_id(abort.producer_id.into())
            .with_producer_epoch(abort.producer_epoch)
            .with_coordinator_epoch(abort.coordinator_epoch)
            .with_transaction_result(false)
            .with_topics(vec![topic]);
        let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
        let response = self.cluster.connections.client_at(&address)?.call(&request)?;
        let code = response.markers.iter().flat_map(|m| &m.topics).flat_map(|t| &t.partitions).map(|p| p.error_code);
        match code.max() {
            Some(0) => Ok(()),
            Some(code) => Err(refused_by_name(code)),
            None => Err("the WriteTxnMarkers response does not have the partition".into()),
        }
    }

    /// Finds the open transactions that no coordinator will end, and whose last record is older than `age_ms`.
    pub fn find_hanging(
        &mut self,
        partitions: Vec<TopicPartition>,
        broker: Option<i32>,
        (now_ms, age_ms): (i64, i64),
    ) -> Result<Vec<Open>, Error> {
        let mut open = Vec::new();
        for (partition, producers) in self.producers_of_all(&partitions, broker)? {
            let producers = producers.into_iter();
            let old = producers.filter(|p| p.open_since.is_some() && now_ms.saturating_sub(p.last_timestamp) > age_ms);
            open.extend(old.map(|p| (partition.clone(), p)));
        }
        if open.is_empty() {
            return Ok(open);
        }
        let producer_ids = open.iter().map(|(_, p)| p.id).gather::<BTreeSet<_>>().into_iter().collect();
        let listed = self.list(&Filter { producer_ids, ..Filter::default() })?;
        let mut described = self.describe_listed(&listed)?;
        let known = listed.iter().filter_map(|one| Some((one.producer_id, described.remove(&one.id)?)));
        Ok(without_coordinator(open, &known.gather()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_connection::Topic;

    /// A transaction that hangs there keeps the offsets of its group back.
    #[test]
    fn a_search_in_all_topics_includes_the_offsets_of_groups() {
        let topic = |internal| Topic { internal, leaders: vec![1], replicas: vec![vec![1, 2]], ..Topic::default() };
        let topics =
            [("t", false), ("__consumer_offsets", true)].map(|(name, internal)| (name.to_owned(), topic(internal)));
        let found = replicas(Cluster { topics: topics.into(), ..Cluster::default() }).expect("no error");
        let expected = ["__consumer_offsets", "t"].map(|name| ((name.to_owned(), 0), (1, vec![1, 2])));
        assert_eq!(found, BTreeMap::from(expected));
    }

    #[test]
    fn partitions_without_a_leader_are_only_counted() {
        let at = |index| ("t".to_owned(), index);
        let found = [(at(0), (-1, vec![3])), (at(1), (0, vec![0, 3])), (at(2), (2, vec![2]))];
        assert_eq!(with_leader(found.into()), (vec![at(1), at(2)], 1));
    }

    #[test]
    fn a_transaction_hangs_when_no_coordinator_will_end_it_there() {
        let partition = |i| ("t".to_owned(), i);
        let producer = |id| Producer {
            id,
            epoch: 0,
            coordinator_epoch: -1,
            last_sequence: 0,
            last_timestamp: 0,
            open_since: Some(7),
        };
        let known = Description {
            id: "x".to_owned(),
            coordinator: 1,
            producer_id: 1,
            producer_epoch: 0,
            state: "Ongoing".to_owned(),
            timeout_ms: 1,
            started_ms: None,
            partitions: BTreeSet::from([partition(0)]),
        };
        let open = vec![(partition(0), producer(1)), (partition(1), producer(1)), (partition(0), producer(2))];
        let expected = open[1..].to_vec();
        assert_eq!(without_coordinator(open, &BTreeMap::from([(1, known)])), expected);
    }
}
