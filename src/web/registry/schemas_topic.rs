//! The topics with all schemas at their brokers: finds them, makes them with the first schema, and appends to them.
//!
//! Changes go to `_schemas` until a broker refuses one by a policy. The writer then asks for a local log, which the controller
//! creates only if a mirror is the reason. A promotion after which the source stays in use creates it, too. It takes all changes
//! for as long as it exists, so there is no moment at which writers must agree that a promotion has happened.
//!
//! A cluster that has lost its local log gets it back from a mirror. That copy is read-only, so the writer creates a successor.

use super::change::{Appended, Epoch, Topic, change, not_stored};
use super::progress::{Place, Position, Writers};
use super::replica::Replica;
use super::{UserRequest, blocking, refuse, stopping};
use coreline_client::leaders::{Leaders, trouble};
use coreline_client::settings::{Extra, Kind};
use coreline_client::topic_changes::Mode;
use coreline_client::topic_partitions::names_with_prefix;
use coreline_client::transactions::Transactions;
use coreline_client::{Admin, ClusterAccess, error_reason, now_ms, str_bytes};
use coreline_cluster::controller::features::FORMAT_VERSION;
use coreline_config::keys;
use coreline_connection::{
    Cause, Compression, NewRecord, OffsetSpec, ProduceOptions, ProduceRefusal, ProducerSequence,
};
use coreline_formats::cold::Order;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::log::local_schema_logs::{self, LocalLog};
use coreline_formats::log::schema_ids::{SubjectMove, TOPIC};
use coreline_formats::{Error, failure};
use coreline_registry::rest::RestAnswer;
use coreline_registry::{Decision, Log, RestError, TopicRecord};
use kafka_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_protocol::messages::{ApiVersionsResponse, OffsetForLeaderEpochRequest, TopicName};
use ring::rand::{SecureRandom, SystemRandom};
use std::sync::atomic::{AtomicBool, Ordering};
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
const POLICY: &str = keys::topic::CLEANUP_POLICY.name;

/// Returns the topics, with the offsets 0.
pub(super) fn find_topics(leaders: &mut Leaders) -> Result<Position, Error> {
    // Kafka does not authorize local logs as `_schemas`, so any user might have created one there.
    let mut names = if reads_local_log(&leaders.features()?) {
        names_with_prefix(leaders, local_schema_logs::PREFIX)?
    } else {
        Vec::new()
    };
    names.retain(|name| local_schema_logs::is_local_log(name));
    names.push(TOPIC.to_owned());
    let cluster = leaders.refresh(Some(&names.iter().map(String::as_str).collect::<Vec<_>>()))?;
    let mut found = Vec::new();
    for (name, topic) in &cluster.topics {
        match ErrorCode::from_code(topic.error_code) {
            Some(ErrorCode::UnknownTopicOrPartition) => {}
            Some(ErrorCode::None) => found.push((name.clone(), (topic.id, topic.leaders.len()))),
            _ => return Err(failure!("{name}: {}", error_reason(topic.error_code, None))),
        }
    }
    Ok(in_order(cluster.id.as_deref().unwrap_or_default(), found))
}

/// Gives each topic its log.
fn in_order(cluster_id: &str, topics: Vec<(String, (Uuid, usize))>) -> Position {
    let mut logs: Vec<LocalLog> = topics.iter().filter_map(|(name, _)| LocalLog::parse(name)).collect();
    logs.order_by(|a, b| b.cmp(a));
    let own = logs.iter().find(|log| log.is_of(cluster_id)).cloned();
    let log_of = |name: &str| match LocalLog::parse(name) {
        None => Log::Main,
        log if log == own => Log::Local,
        Some(log) => Log::Foreign(logs.partition_point(|other| *other > log)),
    };
    let mut places: Vec<Place> = topics
        .into_iter()
        .map(|(name, topic)| Place { log: log_of(&name), name, topic, next: 0, last_batch: None })
        .collect();
    places.order_by_key(|place| place.log);
    Position { places, own: own.or_else(|| (!logs.is_empty()).then(|| LocalLog::new(cluster_id, &logs))) }
}

/// Returns where the topics end now.
pub(super) fn end_of_topics(leaders: &mut Leaders, mut found: Position) -> Result<Position, Error> {
    found.check()?;
    for place in &mut found.places {
        place.next = look_up(leaders, &place.name, OffsetSpec::Latest)?;
    }
    Ok(found)
}

/// Looks up an offset of a topic.
pub(super) fn look_up(leaders: &mut Leaders, name: &str, spec: OffsetSpec) -> Result<i64, Error> {
    let found = leaders.offsets(&[(name.to_owned(), 0)], spec, true).all()?;
    found.into_values().next().ok_or_else(|| failure!("the ListOffsets response does not have {name}-0"))
}

/// Returns true if a topic no longer has records that were applied, as after an unclean election. Other records may have their
/// offsets by now, so only the leader epochs tell.
pub(super) fn is_truncated(leaders: &mut Leaders, applied: &Position) -> Result<bool, Error> {
    for place in &applied.places {
        let Some((epoch, next)) = place.last_batch else { continue };
        let topic = OffsetForLeaderTopic::default()
            .with_topic(TopicName(str_bytes(&place.name)))
            .with_partitions(vec![OffsetForLeaderPartition::default().with_leader_epoch(epoch)]);
        let request = OffsetForLeaderEpochRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
        let leader = leaders.of(&place.name, 0)?;
        for found in leaders.call(leader, |client| client.call(&request))?.topics.iter().flat_map(|it| &it.partitions) {
            if found.error_code != 0 {
                return Err(trouble(&place.name, found.error_code));
            }
            if (0..next).contains(&found.end_offset) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Returns the settings without which a topic would lose a part of the registry.
fn required_settings(name: &str) -> &'static [(&'static str, &'static str)] {
    if name == TOPIC { &[(POLICY, "compact")] } else { &local_schema_logs::SETTINGS }
}

/// Why a change was not made.
enum NotMade {
    /// By a policy. If that is a mirror's, the change belongs in the local log.
    Forbidden(RestError),
    Refused(RestError),
}

impl From<RestError> for NotMade {
    fn from(error: RestError) -> Self {
        Self::Refused(error)
    }
}

impl From<Error> for NotMade {
    fn from(why: Error) -> Self {
        Self::Refused(not_stored(why))
    }
}

/// Makes a topic. Another node may be faster.
fn create_topic(access: &ClusterAccess, name: &str, brokers: usize) -> Result<(), NotMade> {
    let replicas = i16::try_from(brokers.clamp(1, REPLICAS_MAX)).unwrap_or(1);
    let settings =
        required_settings(name).iter().copied().chain([(keys::topic::MAX_MESSAGE_BYTES.name, MESSAGE_BYTES_MAX)]);
    let client = &mut access.connect().map_err(not_stored)?;
    let made = Admin::new(client).create_equal_topics(&[name.to_owned()], (1, replicas), settings, Mode::Apply)?.pop();
    let made = made.ok_or_else(|| not_stored("the CreateTopics response does not have the topic"))?;
    let is_there = [ErrorCode::None, ErrorCode::TopicAlreadyExists].iter().any(|code| code.code() == made.error_code);
    if is_there {
        return Ok(());
    }
    let error = not_stored(format!("{name}: {}", error_reason(made.error_code, made.error_message.as_deref())));
    Err(if made.error_code == ErrorCode::PolicyViolation.code() { NotMade::Forbidden(error) } else { error.into() })
}

/// Makes a local log that overrides the present one of this cluster. The controller allows that only if a mirror copies that one.
/// Returns false if there is none.
fn create_successor(access: &ClusterAccess) -> Result<bool, NotMade> {
    let mut leaders = Leaders::connect(&access.servers, &access.options)?;
    let mut topics = find_topics(&mut leaders)?;
    if topics.of(Log::Local).is_none() {
        return Ok(false);
    }
    let known: Vec<LocalLog> = topics.places.iter().filter_map(|place| LocalLog::parse(&place.name)).collect();
    let name = LocalLog::new(leaders.cluster().id.as_deref().unwrap_or_default(), &known).to_string();
    match create_topic(access, &name, leaders.cluster().nodes.len()) {
        Ok(()) => drop(leaders.wait_for(&name)?),
        // Another node was faster.
        Err(NotMade::Forbidden(_)) => {}
        Err(refused) => return Err(refused),
    }
    Ok(true)
}

/// Checks that a topic keeps its records: one that others have made may forget them after a week.
fn check_settings(access: &ClusterAccess, name: &str) -> Result<(), Error> {
    let required = required_settings(name);
    let keys: Vec<&str> = required.iter().map(|(key, _)| *key).collect();
    let mut client = access.connect()?;
    let results = Admin::new(&mut client).describe_configs(Kind::Topic, &[name], Some(&keys), Extra::Nothing)?;
    // Who may not read settings may still write.
    for (key, wanted) in required {
        let config = results.iter().flat_map(|result| &result.configs).find(|it| it.name.as_str() == *key);
        if let Some(other) = config.and_then(|config| config.value.as_deref()).filter(|value| value != wanted) {
            return Err(failure!(
                "{name} has {key}={other} and would lose schemas; set it first: \
                 coreline topic alter {name} --config {key}={wanted}"
            ));
        }
    }
    Ok(())
}

/// Returns true if the brokers have local logs. Those of Kafka do not list the feature.
fn reads_local_log(versions: &ApiVersionsResponse) -> bool {
    versions.finalized_features.iter().any(|feature| feature.name.as_str() == FORMAT_VERSION)
}

fn topics_changed() -> RestError {
    RestError::unavailable("a topic of the registry was just created or deleted: try again")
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
        let mut topics = find_topics(&mut leaders)?;
        let log = topics.written().min(wanted);
        if topics.of(log).is_none() {
            let mut name = TOPIC.to_owned();
            if log == Log::Local {
                if !reads_local_log(&leaders.features().map_err(not_stored)?) {
                    return Err(NotMade::Forbidden(not_stored("the brokers have no local logs")));
                }
                let first = || LocalLog::new(leaders.cluster().id.as_deref().unwrap_or_default(), &[]);
                name = topics.own.unwrap_or_else(first).to_string();
            }
            create_topic(access, &name, leaders.cluster().nodes.len())?;
            leaders.wait_for(&name)?;
            topics = find_topics(&mut leaders)?;
        }
        topics.check()?;
        let written = topics.written();
        let place = topics.of(written).filter(|_| written == log);
        check_settings(access, &place.ok_or_else(topics_changed)?.name)?;
        if log == Log::Local {
            // A new version is checked against those that were mirrored, too.
            topics = end_of_topics(&mut leaders, topics)?;
        }
        let coordinator = Transactions::connect(&access.servers, &access.options).map_err(not_stored)?;
        Ok((Self { coordinator, leaders }, topics))
    }

    fn produce(
        &mut self,
        topic: &str,
        records: &[NewRecord],
        sequence: ProducerSequence,
    ) -> Result<Result<i64, ProduceRefusal>, Error> {
        let options = ProduceOptions { compression: Compression::None, acks: -1, sequence: Some(sequence) };
        // The leader may be another one than before.
        self.leaders.refresh(Some(&[topic]))?;
        let leader = self.leaders.of(topic, 0)?;
        self.leaders.call(leader, |client| client.produce(topic, 0, records, options))
    }
}

/// Reads what a broker has answered to a batch.
fn appended(topic: &str, produced: Result<Result<i64, ProduceRefusal>, Error>) -> Appended {
    let refusal = match produced {
        Ok(Ok(offset)) => return Appended::At(offset),
        Ok(Err(refusal)) => refusal,
        Err(why) if why.is_transient() => return Appended::Unknown(why.into_message()),
        Err(why) => return Appended::Refused(why.into_message()),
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

/// What is to be changed.
#[derive(Clone)]
pub(super) enum Wanted {
    Request(Arc<UserRequest>),
    Move(SubjectMove),
}

/// Records a move in this cluster's local log. Call it on a thread of its own.
pub(super) fn move_subjects(replica: &Arc<Replica>, moving: SubjectMove) -> Result<(), Error> {
    let runtime = crate::runtime().map_err(|error| error.to_string())?;
    match runtime.block_on(Brokers::change_in_local_log(replica, &Wanted::Move(moving))) {
        Ok(_) => Ok(()),
        Err(NotMade::Forbidden(error) | NotMade::Refused(error)) => Err(error.message.into()),
    }
}

/// The topic, for one change.
pub(super) struct Brokers {
    replica: Arc<Replica>,
    wanted: Wanted,
    clients: Arc<Mutex<Clients>>,
    /// The topics, and how far they must be read.
    topics: Position,
    /// The index of the one that takes the change.
    written: usize,
    is_forbidden: AtomicBool,
    began: Instant,
}

impl Brokers {
    /// Makes a change. Makes its topic if that is missing.
    pub(super) async fn change(replica: &Arc<Replica>, wanted: &Wanted) -> Result<RestAnswer, RestError> {
        let first = match Self::change_in(replica, wanted, Log::Main).await {
            Ok(answer) => return Ok(answer),
            Err(NotMade::Refused(error)) => return Err(error),
            Err(NotMade::Forbidden(error)) => error,
        };
        Self::change_in_local_log(replica, wanted).await.map_err(|not_made| match not_made {
            NotMade::Refused(error) => error,
            NotMade::Forbidden(_) => first,
        })
    }

    async fn change_in_local_log(replica: &Arc<Replica>, wanted: &Wanted) -> Result<RestAnswer, NotMade> {
        let (changed, access) = (Self::change_in(replica, wanted, Log::Local).await, replica.access.clone());
        if matches!(changed, Err(NotMade::Forbidden(_))) && blocking(move || create_successor(&access)).await?? {
            return Self::change_in(replica, wanted, Log::Local).await;
        }
        changed
    }

    /// Makes a change in a log, or in the local one if there are local logs.
    async fn change_in(replica: &Arc<Replica>, wanted: &Wanted, log: Log) -> Result<RestAnswer, NotMade> {
        let brokers = Self::open(replica, wanted.clone(), log).await?;
        let changed = change(&brokers).await;
        changed
            .map_err(|error| if brokers.is_forbidden.into_inner() { NotMade::Forbidden(error) } else { error.into() })
    }

    async fn open(replica: &Arc<Replica>, wanted: Wanted, log: Log) -> Result<Self, NotMade> {
        let for_thread = Arc::clone(replica);
        let opened = blocking(move || {
            let opened = Clients::open(&for_thread.access, log);
            // If the topic is new, this finds it.
            for_thread.begin();
            opened
        });
        let (clients, topics) = opened.await??;
        Ok(Self {
            replica: Arc::clone(replica),
            wanted,
            clients: Arc::new(Mutex::new(clients)),
            written: topics.places.iter().position(|place| place.log == topics.written()).expect("it was opened"),
            topics,
            is_forbidden: AtomicBool::new(false),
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

    async fn begin(&self) -> Result<Epoch, Error> {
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
        let topic = &self.topics.places[self.written].name;
        let name = topic.clone();
        let produced = self.with_clients(move |clients| clients.produce(&name, &records, sequence)).await;
        if matches!(&produced, Ok(Ok(Err(refusal))) if refusal.code == ErrorCode::PolicyViolation.code()) {
            self.is_forbidden.store(true, Ordering::Relaxed);
        }
        produced.map_or_else(|_| Appended::Unknown(stopping().message), |produced| appended(topic, produced))
    }

    async fn is_applied(&self, next: i64, longest: Duration) -> bool {
        let mut goal = self.topics.clone();
        goal.places[self.written].next = next;
        let reached = self.replica.progress.when(Some(goal));
        if !tokio::time::timeout(longest, reached.recv_async()).await.is_ok_and(|reached| reached.is_ok()) {
            return false;
        }
        // This node may have got that far with records that are lost.
        let applied = self.replica.progress.position().unwrap_or_default();
        let is_intact = move |Clients { leaders, .. }: &mut Clients| {
            // An append has left the metadata of only its own topic.
            let names: Vec<&str> = applied.places.iter().map(|place| place.name.as_str()).collect();
            leaders.refresh(Some(&names)).is_ok() && is_truncated(leaders, &applied) == Ok(false)
        };
        self.with_clients(is_intact).await.unwrap_or(false)
    }

    fn writers(&self) -> Writers {
        self.replica.progress.writers()
    }

    async fn decide(&self) -> Result<Decision, RestError> {
        let is_local = self.topics.written() == Log::Local;
        if !is_local {
            // A promotion may have created the local log, and then made `_schemas` writable, since this change began.
            let found = self
                .with_clients(|clients| find_topics(&mut clients.leaders))
                .await?
                .map_err(|why| RestError::unavailable(why.into_message()))?;
            if found.written() == Log::Local {
                self.is_forbidden.store(true, Ordering::Relaxed);
                return Err(topics_changed());
            }
        }
        let (replica, wanted) = (Arc::clone(&self.replica), self.wanted.clone());
        let decide = move || match (replica.state(), &wanted) {
            (registry, _) if registry.has_local_log() != is_local => Err(topics_changed()),
            (registry, Wanted::Move(SubjectMove::Keep(topics))) => Ok(registry.keep_subjects(topics)),
            (registry, Wanted::Move(SubjectMove::Release(topics))) => Ok(registry.release_subjects(topics)),
            (registry, Wanted::Request(request)) => {
                request.decide(&registry).map_err(|denied| refuse(&request.user, &denied))
            }
        };
        blocking(decide).await?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_own_log_comes_first_and_then_the_newest() {
        let names = [TOPIC, "__schemas_local_1_900_a", "__schemas_local_2_500_b", "__schemas_local_3_200_c"];
        let order = |id| in_order(id, names.map(|name| (name.to_owned(), (Uuid::nil(), 1))).into());
        assert_eq!(
            order("b").places.iter().map(|place| &place.name).collect::<Vec<_>>(),
            [2, 3, 1, 0].map(|at| names[at])
        );
        let mut standby = order("d");
        assert!(standby.written() == Log::Local && standby.of(Log::Local).is_none());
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
        assert!(matches!(appended(TOPIC, Err(Error::transient(""))), Appended::Unknown(_)));
        let Appended::Refused(why) = refused(ErrorCode::MessageTooLarge) else { panic!("it is too large for good") };
        assert!(why.starts_with("_schemas: MESSAGE_TOO_LARGE") && why.contains("max.message.bytes"), "{why}");
    }
}
