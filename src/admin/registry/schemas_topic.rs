//! The topic with all schemas at its brokers: finds it, makes it with the first schema, and appends to it.

use super::change::{Appended, Epoch, Topic};
use super::progress::{Position, Writers};
use super::replica::Replica;
use super::{UserRequest, blocking, refuse, stopping};
use coreline_client::leaders::Leaders;
use coreline_client::topic_changes::{Mode, create_topics};
use coreline_client::transactions::Transactions;
use coreline_client::{ClusterAccess, Trouble, error_reason, now_ms, settings, str_bytes};
use coreline_cluster::controller::features::REPLICATION_VERSION;
use coreline_connection::{
    Cause, Client, Compression, NewRecord, OffsetSpec, ProduceOptions, ProduceRefusal, ProducerSequence,
};
use coreline_formats::error_code::ErrorCode;
use coreline_registry::access::TOPIC;
use coreline_registry::{Decision, RestError, TopicRecord};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse, DescribeConfigsRequest};
use ring::rand::{SecureRandom, SystemRandom};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use uuid::Uuid;

/// All writers of all nodes have this transactional id.
const TRANSACTIONAL_ID: &str = "coreline-schemas";
/// The limit for transactions, which the coordinator wants to know. There are none.
const NO_TRANSACTION: Duration = Duration::from_secs(10);
/// The most replicas of the topic.
const REPLICAS_MAX: usize = 3;
/// `max.message.bytes` of the topic. Schemas of other registries may be larger than new ones.
const MESSAGE_BYTES_MAX: &str = "8388608";
const POLICY: &str = "cleanup.policy";

/// Returns the id of the topic; `None` if there is none.
pub(super) fn find_topic(leaders: &mut Leaders) -> Result<Option<Uuid>, String> {
    let cluster = leaders.refresh(Some(&[TOPIC]))?;
    let Some(topic) = cluster.topics.get(TOPIC) else { return Ok(None) };
    match (ErrorCode::from_code(topic.error_code), topic.leaders.len()) {
        (Some(ErrorCode::UnknownTopicOrPartition), _) => Ok(None),
        (Some(ErrorCode::None), 1) => Ok(Some(topic.id)),
        (Some(ErrorCode::None), count) => Err(format!("{TOPIC} has {count} partitions, expected 1")),
        _ => Err(format!("{TOPIC}: {}", error_reason(topic.error_code, None))),
    }
}

/// Returns where the topic ends now.
pub(super) fn end_of_topic(leaders: &mut Leaders) -> Result<Position, String> {
    let Some(topic) = find_topic(leaders)? else { return Ok(Position::default()) };
    Ok(Position { topic: Some(topic), next: look_up(leaders, OffsetSpec::Latest)? })
}

/// Looks up an offset of the topic.
pub(super) fn look_up(leaders: &mut Leaders, spec: OffsetSpec) -> Result<i64, String> {
    let found = leaders.offsets(&[(TOPIC.to_owned(), 0)], spec, true).all()?;
    found.into_values().next().ok_or_else(|| format!("the ListOffsets response does not have {TOPIC}-0"))
}

/// Makes the topic. Another node may be faster.
fn create_topic(access: &ClusterAccess, brokers: usize) -> Result<(), String> {
    let replicas = i16::try_from(brokers.clamp(1, REPLICAS_MAX)).unwrap_or(1);
    let settings = [(POLICY, "compact"), ("max.message.bytes", MESSAGE_BYTES_MAX)].into_iter();
    let client = &mut Client::connect(&access.servers, &access.options)?;
    let made = create_topics(client, &[TOPIC.to_owned()], (1, replicas), settings, Mode::Apply)?.pop();
    let made = made.ok_or("the CreateTopics response does not have the topic")?;
    let is_there = [ErrorCode::None, ErrorCode::TopicAlreadyExists].iter().any(|code| code.code() == made.error_code);
    if is_there {
        return Ok(());
    }
    Err(format!("{TOPIC}: {}", error_reason(made.error_code, made.error_message.as_deref())))
}

/// Checks that the topic keeps its records: one that others have made may forget them after a week.
fn check_policy(access: &ClusterAccess) -> Result<(), String> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(settings::TOPIC)
        .with_resource_name(str_bytes(TOPIC))
        .with_configuration_keys(Some(vec![str_bytes(POLICY)]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = Client::connect(&access.servers, &access.options)?.call(&request)?;
    // Who may not read settings may still write.
    let policy =
        response.results.iter().flat_map(|result| &result.configs).find(|config| config.name.as_str() == POLICY);
    match policy.and_then(|policy| policy.value.as_ref()).map(|value| value.as_str()) {
        None | Some("compact") => Ok(()),
        Some(other) => Err(format!(
            "{TOPIC} has {POLICY}={other} and would lose schemas; set it first: \
             coreline topic alter {TOPIC} --config {POLICY}=compact"
        )),
    }
}

/// Returns true if the cluster may still have nodes of release 0.2.0, or be rolled back to it. That release supports no level of
/// the feature. Single nodes and other brokers do not list it.
fn admits_old_nodes(versions: &ApiVersionsResponse) -> bool {
    versions.supported_features.iter().any(|feature| feature.name.as_str() == REPLICATION_VERSION)
        && !versions.finalized_features.iter().any(|feature| feature.name.as_str() == REPLICATION_VERSION)
}

/// Checks that all nodes will understand a change that uses a newer feature of the registry.
fn check_upgraded(access: &ClusterAccess, feature: &str) -> Result<(), RestError> {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(str_bytes("coreline"))
        .with_client_software_version(str_bytes(env!("CARGO_PKG_VERSION")));
    let versions = Client::connect(&access.servers, &access.options).and_then(|mut client| client.call(&request));
    if !admits_old_nodes(&versions.map_err(not_stored)?) {
        return Ok(());
    }
    let why = format!(
        "nodes of release 0.2.0 would ignore {feature}: upgrade all nodes, and then raise the feature \
         {REPLICATION_VERSION} to 1 or higher with kafka-features upgrade"
    );
    Err(RestError::new(42205, why))
}

fn not_stored(why: impl std::fmt::Display) -> RestError {
    RestError::new(50001, format!("the change cannot be stored: {why}"))
}

/// The connections of one change.
struct Clients {
    coordinator: Transactions,
    leaders: Leaders,
}

impl Clients {
    /// Connects, and makes the topic if it is missing. Returns its id, too.
    fn open(access: &ClusterAccess) -> Result<(Self, Uuid), String> {
        let mut leaders = Leaders::connect(&access.servers, &access.options)?;
        if find_topic(&mut leaders)?.is_none() {
            create_topic(access, leaders.cluster().nodes.len())?;
            leaders.wait_for(TOPIC)?;
        }
        check_policy(access)?;
        let topic = find_topic(&mut leaders)?.ok_or_else(|| format!("{TOPIC} was just deleted"))?;
        let coordinator = Transactions::connect(&access.servers, &access.options)?;
        Ok((Self { coordinator, leaders }, topic))
    }

    fn produce(
        &mut self,
        records: &[NewRecord],
        sequence: ProducerSequence,
    ) -> Result<Result<i64, ProduceRefusal>, Trouble> {
        let options = ProduceOptions { compression: Compression::None, acks: -1, sequence: Some(sequence) };
        // The leader may be another one than before.
        self.leaders.refresh(Some(&[TOPIC]))?;
        let leader = self.leaders.of(TOPIC, 0)?;
        self.leaders.call(leader, |client| client.produce(TOPIC, 0, records, options))
    }
}

/// Reads what a broker has answered to a batch.
fn appended(produced: Result<Result<i64, ProduceRefusal>, Trouble>) -> Appended {
    let refusal = match produced {
        Ok(Ok(offset)) => return Appended::At(offset),
        Ok(Err(refusal)) => refusal,
        Err(Trouble::Passing(why)) => return Appended::Unknown(why),
        Err(Trouble::Refused(_, why) | Trouble::Lasting(why)) => return Appended::Refused(why),
    };
    let why = format!("{TOPIC}: {}", error_reason(refusal.code, Some(&refusal.message)));
    match (ErrorCode::from(refusal.code), Cause::of(refusal.code)) {
        // A leader that has lost the first batch of the epoch does not know its place any more.
        (ErrorCode::ProducerFenced | ErrorCode::DuplicateSequenceNumber, _) | (_, Cause::Producer) => Appended::ShutOut,
        (_, cause) if cause.may_pass() => Appended::Unknown(why),
        (ErrorCode::MessageTooLarge, _) => Appended::Refused(format!("{why}; raise max.message.bytes of the topic")),
        _ => Appended::Refused(why),
    }
}

/// The topic, for one change.
pub(super) struct Brokers {
    replica: Arc<Replica>,
    request: Arc<UserRequest>,
    clients: Arc<Mutex<Clients>>,
    topic: Uuid,
    began: Instant,
}

impl Brokers {
    /// Connects to the brokers for a change. Makes the topic if it is missing.
    pub(super) async fn open(replica: &Arc<Replica>, request: Arc<UserRequest>) -> Result<Self, RestError> {
        let (for_thread, asked) = (Arc::clone(replica), Arc::clone(&request));
        let opened = blocking(move || {
            if let Some(feature) = asked.request.newer_feature() {
                check_upgraded(&for_thread.access, feature)?;
            }
            let opened = Clients::open(&for_thread.access).map_err(not_stored);
            // If the topic is new, this finds it.
            for_thread.begin();
            opened
        });
        let (clients, topic) = opened.await??;
        let clients = Arc::new(Mutex::new(clients));
        Ok(Self { replica: Arc::clone(replica), request, clients, topic, began: Instant::now() })
    }

    /// Runs work that waits for a broker.
    async fn with_clients<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Clients) -> T + Send + 'static,
    ) -> Result<T, RestError> {
        let clients = Arc::clone(&self.clients);
        blocking(move || work(&mut clients.lock().unwrap_or_else(PoisonError::into_inner))).await
    }
}

impl Topic for Brokers {
    // With the header of the batch, a topic with default settings takes it: other registries have made such ones.
    const BATCH_BYTES: usize = 1_040_000;

    fn now(&self) -> Duration {
        self.began.elapsed()
    }

    async fn sleep(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }

    async fn pause(&self, longest: Duration) {
        let mut part = [u8::MAX];
        // Without random numbers, it is the longest.
        let _ = SystemRandom::new().fill(&mut part);
        self.sleep(longest * u32::from(part[0]) / u32::from(u8::MAX)).await;
    }

    async fn begin(&self) -> Result<Epoch, String> {
        let begun =
            self.with_clients(|clients| clients.coordinator.init_producer(TRANSACTIONAL_ID, NO_TRANSACTION)).await;
        let (producer, number) = begun.map_err(|error| error.message)??;
        Ok(Epoch { producer, number })
    }

    async fn append(&self, records: &[TopicRecord], epoch: Epoch, sequence: i32) -> Appended {
        let new = |record: &TopicRecord| NewRecord {
            key: Some(record.key.clone().into()),
            value: record.value.clone().map(Into::into),
            headers: Vec::new(),
            timestamp_ms: now_ms(),
        };
        let records: Vec<NewRecord> = records.iter().map(new).collect();
        let Epoch { producer: producer_id, number: producer_epoch } = epoch;
        let sequence = ProducerSequence { producer_id, producer_epoch, first: sequence };
        let produced = self.with_clients(move |clients| clients.produce(&records, sequence)).await;
        produced.map_or_else(|_| Appended::Unknown(stopping().message), appended)
    }

    async fn is_applied(&self, next: i64, longest: Duration) -> bool {
        let reached = self.replica.progress.when(Some(Position { topic: Some(self.topic), next }));
        tokio::time::timeout(longest, reached.recv_async()).await.is_ok_and(|reached| reached.is_ok())
    }

    fn writers(&self) -> Writers {
        self.replica.progress.writers()
    }

    async fn decide(&self) -> Result<Decision, RestError> {
        let (replica, request) = (Arc::clone(&self.replica), Arc::clone(&self.request));
        let decided = blocking(move || request.decide(&replica.state())).await?;
        decided.map_err(|denied| refuse(&self.request.user, &denied))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_cluster_without_the_feature_level_admits_old_nodes() {
        use kafka_protocol::messages::api_versions_response::{FinalizedFeatureKey, SupportedFeatureKey};
        let name = str_bytes(REPLICATION_VERSION);
        let single = ApiVersionsResponse::default();
        let upgrading =
            single.clone().with_supported_features(vec![SupportedFeatureKey::default().with_name(name.clone())]);
        let upgraded = upgrading.clone().with_finalized_features(vec![FinalizedFeatureKey::default().with_name(name)]);
        assert_eq!([&single, &upgrading, &upgraded].map(admits_old_nodes), [false, true, false]);
    }

    #[test]
    fn what_a_broker_answers_decides_what_follows() {
        let refused = |code: ErrorCode| {
            let refusal = ProduceRefusal { code: code.code(), ..ProduceRefusal::default() };
            appended(Ok(Err(refusal)))
        };
        assert_eq!(appended(Ok(Ok(7))), Appended::At(7));
        for code in [ErrorCode::InvalidProducerEpoch, ErrorCode::ProducerFenced, ErrorCode::OutOfOrderSequenceNumber] {
            assert_eq!(refused(code), Appended::ShutOut, "{code:?}");
        }
        assert!(matches!(refused(ErrorCode::NotLeaderOrFollower), Appended::Unknown(_)));
        assert!(matches!(appended(Err(Trouble::Passing(String::new()))), Appended::Unknown(_)));
        let Appended::Refused(why) = refused(ErrorCode::MessageTooLarge) else { panic!("it is too large for good") };
        assert!(why.starts_with("_schemas: MESSAGE_TOO_LARGE") && why.contains("max.message.bytes"), "{why}");
    }
}
