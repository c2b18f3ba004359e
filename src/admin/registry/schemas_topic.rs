//! The topics with all schemas at their brokers: finds them, makes them with the first schema, and appends to them.
//!
//! Changes go to `_schemas` until a broker refuses one because a mirror copies that topic. The writer then creates the local log,
//! which takes all changes for as long as it exists. So there is no moment at which writers must agree that a promotion has happened.

use super::change::{Appended, Epoch, Topic, change};
use super::progress::{Place, Position, Writers};
use super::replica::Replica;
use super::{UserRequest, blocking, refuse, stopping};
use coreline_client::leaders::Leaders;
use coreline_client::topic_changes::{Mode, create_topics};
use coreline_client::transactions::Transactions;
use coreline_client::{ClusterAccess, Trouble, error_reason, now_ms, settings, str_bytes};
use coreline_cluster::controller::features::{FORMAT_VERSION, REPLICATION_VERSION};
use coreline_connection::{
    Cause, Client, Compression, NewRecord, OffsetSpec, ProduceOptions, ProduceRefusal, ProducerSequence,
};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::log::schema_ids::{LOCAL_TOPIC, TOPIC};
use coreline_registry::rest::RestAnswer;
use coreline_registry::{Decision, Log, RestError, TopicRecord};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{ApiVersionsResponse, DescribeConfigsRequest};
use ring::rand::{SecureRandom, SystemRandom};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// All writers of all nodes have this transactional id.
const TRANSACTIONAL_ID: &str = "coreline-schemas";
/// The limit for transactions, which the coordinator wants to know. There are none.
const NO_TRANSACTION: Duration = Duration::from_secs(10);
/// The most replicas of the topic.
const REPLICAS_MAX: usize = 3;
/// `max.message.bytes` of the topic. Schemas of other registries may be larger than new ones.
const MESSAGE_BYTES_MAX: &str = "8388608";
const POLICY: &str = "cleanup.policy";

/// Returns the name of the topic that has a log.
pub(super) const fn name_of(log: Log) -> &'static str {
    match log {
        Log::Main => TOPIC,
        Log::Local => LOCAL_TOPIC,
    }
}

/// Returns the ids of the topics, with the offsets 0.
pub(super) fn find_topics(leaders: &mut Leaders) -> Result<Position, String> {
    // Kafka and older releases do not authorize the local log as `_schemas`, so any user might have created it there.
    let names: &[&str] = if reads_local_log(&leaders.features()?) { &[TOPIC, LOCAL_TOPIC] } else { &[TOPIC] };
    let cluster = leaders.refresh(Some(names))?;
    let find = |name: &str| {
        let Some(topic) = cluster.topics.get(name) else { return Ok(None) };
        match (ErrorCode::from_code(topic.error_code), topic.leaders.len()) {
            (Some(ErrorCode::UnknownTopicOrPartition), _) => Ok(None),
            (Some(ErrorCode::None), 1) => Ok(Some(topic.id)),
            (Some(ErrorCode::None), count) => Err(format!("{name} has {count} partitions, expected 1")),
            _ => Err(format!("{name}: {}", error_reason(topic.error_code, None))),
        }
    };
    Ok(Position { main: Place { topic: find(TOPIC)?, next: 0 }, local: Place { topic: find(LOCAL_TOPIC)?, next: 0 } })
}

/// Returns where the topics end now.
pub(super) fn end_of_topics(leaders: &mut Leaders) -> Result<Position, String> {
    let mut end = find_topics(leaders)?;
    for log in [Log::Local, Log::Main] {
        if end.of(log).topic.is_some() {
            end.of(log).next = look_up(leaders, log, OffsetSpec::Latest)?;
        }
    }
    Ok(end)
}

/// Looks up an offset of a topic.
pub(super) fn look_up(leaders: &mut Leaders, log: Log, spec: OffsetSpec) -> Result<i64, String> {
    let name = name_of(log);
    let found = leaders.offsets(&[(name.to_owned(), 0)], spec, true).all()?;
    found.into_values().next().ok_or_else(|| format!("the ListOffsets response does not have {name}-0"))
}

/// Returns the settings without which a topic would lose a part of the registry.
const fn required_settings(log: Log) -> &'static [(&'static str, &'static str)] {
    match log {
        Log::Main => &[(POLICY, "compact")],
        // Its tombstones hide records of `_schemas`.
        Log::Local => &[(POLICY, "compact"), ("delete.retention.ms", "9223372036854775807")],
    }
}

/// Returns true if a broker has refused a topic or its records because a mirror copies it. A restore has the same error code.
fn is_refused_for_mirror(code: i16, message: &str) -> bool {
    code == ErrorCode::PolicyViolation.code() && message.contains("is read-only, because mirror")
}

/// Why a change was not made.
pub(super) enum NotMade {
    /// A mirror copies `_schemas`, so the change belongs in the local log.
    Mirrored,
    Refused(RestError),
}

impl From<RestError> for NotMade {
    fn from(error: RestError) -> Self {
        Self::Refused(error)
    }
}

impl From<String> for NotMade {
    fn from(why: String) -> Self {
        Self::Refused(not_stored(why))
    }
}

/// Makes a topic. Another node may be faster.
fn create_topic(access: &ClusterAccess, log: Log, brokers: usize) -> Result<(), NotMade> {
    let (name, replicas) = (name_of(log), i16::try_from(brokers.clamp(1, REPLICAS_MAX)).unwrap_or(1));
    let settings = required_settings(log).iter().copied().chain([("max.message.bytes", MESSAGE_BYTES_MAX)]);
    let client = &mut Client::connect(&access.servers, &access.options).map_err(not_stored)?;
    let made = create_topics(client, &[name.to_owned()], (1, replicas), settings, Mode::Apply)?.pop();
    let made = made.ok_or_else(|| not_stored("the CreateTopics response does not have the topic"))?;
    let is_there = [ErrorCode::None, ErrorCode::TopicAlreadyExists].iter().any(|code| code.code() == made.error_code);
    if is_there {
        return Ok(());
    }
    if is_refused_for_mirror(made.error_code, made.error_message.as_deref().unwrap_or_default()) {
        return Err(NotMade::Mirrored);
    }
    Err(format!("{name}: {}", error_reason(made.error_code, made.error_message.as_deref())).into())
}

/// Checks that a topic keeps its records: one that others have made may forget them after a week.
fn check_settings(access: &ClusterAccess, log: Log) -> Result<(), String> {
    let (name, required) = (name_of(log), required_settings(log));
    let resource = DescribeConfigsResource::default()
        .with_resource_type(settings::TOPIC)
        .with_resource_name(str_bytes(name))
        .with_configuration_keys(Some(required.iter().map(|(key, _)| str_bytes(key)).collect()));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = Client::connect(&access.servers, &access.options)?.call(&request)?;
    // Who may not read settings may still write.
    for (key, wanted) in required {
        let config = response.results.iter().flat_map(|result| &result.configs).find(|it| it.name.as_str() == *key);
        if let Some(other) = config.and_then(|config| config.value.as_deref()).filter(|value| value != wanted) {
            return Err(format!(
                "{name} has {key}={other} and would lose schemas; set it first: \
                 coreline topic alter {name} --config {key}={wanted}"
            ));
        }
    }
    Ok(())
}

/// Returns true if the cluster may still have nodes of release 0.2.0, or be rolled back to it. That release supports no level of
/// the feature. Single nodes and other brokers do not list it.
fn admits_old_nodes(versions: &ApiVersionsResponse) -> bool {
    versions.supported_features.iter().any(|feature| feature.name.as_str() == REPLICATION_VERSION)
        && !versions.finalized_features.iter().any(|feature| feature.name.as_str() == REPLICATION_VERSION)
}

/// Returns true if all nodes read the local log. Features at level 0 are not listed.
fn reads_local_log(versions: &ApiVersionsResponse) -> bool {
    versions.finalized_features.iter().any(|feature| feature.name.as_str() == FORMAT_VERSION)
}

fn check_reads_local_log(versions: &ApiVersionsResponse) -> Result<(), RestError> {
    if reads_local_log(versions) {
        return Ok(());
    }
    let why = format!(
        "a mirror copies {TOPIC}, and changing schemas meanwhile requires {FORMAT_VERSION} 1: upgrade all nodes and run \
         `coreline feature upgrade {FORMAT_VERSION}=1`, or make the change at the source"
    );
    Err(RestError::new(42205, why))
}

/// Refuses a change on the mirror of a cluster that has a local log itself.
pub(super) fn both_mirrored() -> RestError {
    let why = format!(
        "a mirror copies {LOCAL_TOPIC}, so the schemas are read-only: make the change at the source, or promote that topic \
         once the source registers no more schemas"
    );
    RestError::new(42205, why)
}

/// Checks that all nodes will understand a change that uses a newer feature of the registry.
fn check_upgraded(access: &ClusterAccess, feature: &str) -> Result<(), RestError> {
    let mut leaders = Leaders::connect(&access.servers, &access.options).map_err(not_stored)?;
    if !admits_old_nodes(&leaders.features().map_err(not_stored)?) {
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
    /// Connects, and makes the topic of the `wanted` log if it is missing. Returns what must be read before a decision, too.
    fn open(access: &ClusterAccess, wanted: Log) -> Result<(Self, Position), NotMade> {
        let mut leaders = Leaders::connect(&access.servers, &access.options)?;
        let mut found = find_topics(&mut leaders)?;
        let log = if found.written() == Log::Local { Log::Local } else { wanted };
        if found.of(log).topic.is_none() {
            if log == Log::Local {
                check_reads_local_log(&leaders.features().map_err(not_stored)?)?;
            }
            create_topic(access, log, leaders.cluster().nodes.len())?;
            leaders.wait_for(name_of(log))?;
        }
        check_settings(access, log)?;
        // A new version is checked against those that were mirrored, too.
        let mut topics = if log == Log::Local { end_of_topics(&mut leaders)? } else { find_topics(&mut leaders)? };
        if topics.of(log).topic.is_none() {
            return Err(format!("{} was just deleted", name_of(log)).into());
        }
        let coordinator = Transactions::connect(&access.servers, &access.options).map_err(not_stored)?;
        Ok((Self { coordinator, leaders }, topics))
    }

    fn produce(
        &mut self,
        topic: &str,
        records: &[NewRecord],
        sequence: ProducerSequence,
    ) -> Result<Result<i64, ProduceRefusal>, Trouble> {
        let options = ProduceOptions { compression: Compression::None, acks: -1, sequence: Some(sequence) };
        // The leader may be another one than before.
        self.leaders.refresh(Some(&[topic]))?;
        let leader = self.leaders.of(topic, 0)?;
        self.leaders.call(leader, |client| client.produce(topic, 0, records, options))
    }
}

/// Reads what a broker has answered to a batch.
fn appended(topic: &str, produced: Result<Result<i64, ProduceRefusal>, Trouble>) -> Appended {
    let refusal = match produced {
        Ok(Ok(offset)) => return Appended::At(offset),
        Ok(Err(refusal)) => refusal,
        Err(Trouble::Passing(why)) => return Appended::Unknown(why),
        Err(Trouble::Refused(_, why) | Trouble::Lasting(why)) => return Appended::Refused(why),
    };
    let why = format!("{topic}: {}", error_reason(refusal.code, Some(&refusal.message)));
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
    /// The topics, and how far they must be read.
    topics: Position,
    is_mirrored: AtomicBool,
    began: Instant,
}

impl Brokers {
    /// Makes a change in the `wanted` log, or in the local one if that exists. Makes the topic if it is missing.
    pub(super) async fn change(
        replica: &Arc<Replica>,
        request: &Arc<UserRequest>,
        wanted: Log,
    ) -> Result<RestAnswer, NotMade> {
        let brokers = Self::open(replica, Arc::clone(request), wanted).await?;
        let changed = change(&brokers).await;
        changed.map_err(|error| if brokers.is_mirrored.into_inner() { NotMade::Mirrored } else { error.into() })
    }

    async fn open(replica: &Arc<Replica>, request: Arc<UserRequest>, wanted: Log) -> Result<Self, NotMade> {
        let (for_thread, asked) = (Arc::clone(replica), Arc::clone(&request));
        let opened = blocking(move || {
            if let Some(feature) = asked.request.newer_feature() {
                check_upgraded(&for_thread.access, feature)?;
            }
            let opened = Clients::open(&for_thread.access, wanted);
            // If the topic is new, this finds it.
            for_thread.begin();
            opened
        });
        let (clients, topics) = opened.await??;
        let clients = Arc::new(Mutex::new(clients));
        Ok(Self {
            replica: Arc::clone(replica),
            request,
            clients,
            topics,
            is_mirrored: AtomicBool::new(false),
            began: Instant::now(),
        })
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
        let topic = name_of(self.topics.written());
        let produced = self.with_clients(move |clients| clients.produce(topic, &records, sequence)).await;
        if matches!(&produced, Ok(Ok(Err(refusal))) if is_refused_for_mirror(refusal.code, &refusal.message)) {
            self.is_mirrored.store(true, Ordering::Relaxed);
        }
        produced.map_or_else(|_| Appended::Unknown(stopping().message), |produced| appended(topic, produced))
    }

    async fn is_applied(&self, next: i64, longest: Duration) -> bool {
        let mut goal = self.topics;
        goal.of(self.topics.written()).next = next;
        let reached = self.replica.progress.when(Some(goal));
        tokio::time::timeout(longest, reached.recv_async()).await.is_ok_and(|reached| reached.is_ok())
    }

    fn writers(&self) -> Writers {
        self.replica.progress.writers()
    }

    async fn decide(&self) -> Result<Decision, RestError> {
        let (replica, request) = (Arc::clone(&self.replica), Arc::clone(&self.request));
        let is_local = self.topics.written() == Log::Local;
        let decided = blocking(move || {
            let registry = replica.state();
            (registry.has_local_log() == is_local).then(|| request.decide(&registry))
        });
        let changed = || RestError::unavailable(format!("{LOCAL_TOPIC} was just created or deleted: try again"));
        let decided = decided.await?.ok_or_else(changed)?;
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
    fn only_a_mirror_leads_to_the_local_log() {
        use coreline_cluster::controller::mirrors::read_only_message;
        let code = ErrorCode::PolicyViolation.code();
        assert!(is_refused_for_mirror(code, &read_only_message(TOPIC, "old")));
        assert!(!is_refused_for_mirror(code, "Topic _schemas is not completely restored."));
        let refused = check_reads_local_log(&ApiVersionsResponse::default()).expect_err("the level is 0");
        assert!(refused.status == 422 && refused.message.contains("coreline feature upgrade"), "{refused:?}");
    }

    #[test]
    fn what_a_broker_answers_decides_what_follows() {
        let refused = |code: ErrorCode| {
            let refusal = ProduceRefusal { code: code.code(), ..ProduceRefusal::default() };
            appended(TOPIC, Ok(Err(refusal)))
        };
        assert_eq!(appended(TOPIC, Ok(Ok(7))), Appended::At(7));
        for code in [ErrorCode::InvalidProducerEpoch, ErrorCode::ProducerFenced, ErrorCode::OutOfOrderSequenceNumber] {
            assert_eq!(refused(code), Appended::ShutOut, "{code:?}");
        }
        assert!(matches!(refused(ErrorCode::NotLeaderOrFollower), Appended::Unknown(_)));
        assert!(matches!(appended(TOPIC, Err(Trouble::Passing(String::new()))), Appended::Unknown(_)));
        let Appended::Refused(why) = refused(ErrorCode::MessageTooLarge) else { panic!("it is too large for good") };
        assert!(why.starts_with("_schemas: MESSAGE_TOO_LARGE") && why.contains("max.message.bytes"), "{why}");
    }
}
