//! The schema registry of a node: the rules of `src/registry`, connected to the topic `_schemas` and to HTTP. All nodes
//! read the topic, and each may write to it.
//!
//! | file | job |
//! | --- | --- |
//! | `replica` | reads the topic, and has all schemas in memory |
//! | `progress` | how far the topic is read |
//! | `change` | the steps by which a node changes schemas, safely beside others |
//! | `change_log` | logs and audits them |
//! | `schemas_topic` | makes the topic, or the local log beside a mirrored one, and takes those steps |
//! | `parse_memory_limit` | the memory for schemas that requests parse |
//! | `encoding` | encodes a key or value that a user of the console has typed |
//! | `old_clients` | removes fields from responses for clients that would fail on them |

mod change;
mod change_log;
mod encoding;
mod old_clients;
mod parse_memory_limit;
mod progress;
mod replica;
mod schemas_topic;

use super::User;
use super::answer::{Answer, Refusal};
use super::request::{Asked, Head};
use super::server::Site;
use crate::tasks;
use coreline_client::ClusterAccess;
use coreline_config::PAGE_RECORD_BYTES;
use coreline_formats::log::schema_ids::KnownSchemas;
use coreline_formats::{Error, failure};
use coreline_registry::formats::Parsed;
use coreline_registry::required_rights::{self, About, Access, Denied};
use coreline_registry::rest::{RestAnswer, RestMethod, RestRequest};
use coreline_registry::wire::{self, Identifier};
use coreline_registry::{Decision, Registry, RestError, SchemaId, SchemaKey};
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use futures_util::future::LocalBoxFuture;
use hyper::{Method, StatusCode};
use parse_memory_limit::ParsingMemory;
use replica::Replica;
use schemas_topic::{Brokers, Wanted};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

pub(crate) use encoding::has_write_rules;

/// The type of all answers of the REST interface.
const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// How long a request waits for the first reading of the topic.
const READ_WITHIN: Duration = Duration::from_secs(5);
/// How long a change waits for others of this node.
const CHANGE_WITHIN: Duration = Duration::from_secs(20);
/// How long a registration tries again to read the newest schemas, which outlasts most changes of their leader.
const CURRENT_WITHIN: Duration = Duration::from_secs(if cfg!(test) { 1 } else { 10 });
const REFRESH_AGAIN: Duration = Duration::from_millis(200);
/// Requests that are decided at a time. Large schemas take a thread for seconds.
pub(super) const DECISIONS_MAX: usize = 8;
/// The largest key or value that is decoded for a page.
const SHOWN_BYTES_MAX: usize = 1 << 20;

/// A key or value of a record that begins with the id of its schema.
#[derive(Clone, Debug, PartialEq)]
pub struct Decoded {
    /// The schema.
    pub schema: SchemaId,
    /// What the bytes behind the id say; otherwise why the schema cannot tell.
    pub value: Result<Value, Error>,
    /// For a page, the JSON text of the value with its fields in the order of the schema.
    pub in_order: Option<String>,
}

impl Decoded {
    /// Returns true if the bytes could not be decoded, and probably only happen to begin like a prefix: they may be a number,
    /// or begin with 5 zeros.
    pub fn is_coincidence(&self, bytes: &[u8]) -> bool {
        self.value.is_err() && (self.schema.0 <= 0 || wire::ambiguous_integer(bytes).is_some())
    }
}

/// See the [module](self). Clones share everything.
#[derive(Clone, Debug)]
pub struct SharedRegistry {
    replica: Arc<Replica>,
    /// Changes of one node wait for each other: they would only shut each other out.
    changes: Arc<Semaphore>,
    decisions: Arc<Semaphore>,
    memory: ParsingMemory,
    /// See [`Self::for_topic`].
    topic: Option<Arc<str>>,
    /// See [`Self::without_changes`].
    is_dry_run: bool,
}

fn in_words(user: &User, access: Access, topic: &str) -> String {
    format!("{} needs an ACL that allows {} on TOPIC {topic}", user.name(), operation(access).name())
}

/// Refuses the user's request. The log has a line for it.
fn refuse(user: &User, Denied { access, topic, .. }: &Denied) -> RestError {
    user.log_refused(operation(*access), Resource::Topic(topic));
    RestError::new(40301, in_words(user, *access, topic))
}

/// A decision, or the right without which there is none.
type Decided = Result<Decision, Denied>;

/// A request, with the user who has sent it.
struct UserRequest {
    user: User,
    request: RestRequest,
}

impl UserRequest {
    /// This may parse schemas: call it on a thread that may block.
    fn decide(&self, registry: &Registry) -> Decided {
        registry.decide_for(&self.request, &|wanted, topic| may(&self.user, wanted, topic))
    }
}

/// Returns true if the newest schemas may lead to another decision: something is unknown here, or a schema or a change is
/// refused. Another node may have registered what a schema refers to, or changed a level or a mode, a moment ago.
fn may_be_newer(decided: &Decided) -> bool {
    match decided {
        Ok(Decision::Answer(RestAnswer { status, body })) => {
            [404, 409, 422].contains(status) || body["is_compatible"] == false
        }
        Ok(Decision::Write { .. }) => false,
        Err(denied) => denied.depends_on_schemas,
    }
}

/// Returns true if a producer learns under which id it may write. Another node may just have deleted that schema for ever.
fn returns_known_id(request: &RestRequest, decided: &Decided) -> bool {
    let is_about_subject = || request.qualified().path.first().is_some_and(|first| first == "subjects");
    matches!(decided, Ok(Decision::Answer(RestAnswer { status: 200, .. })))
        && request.method == RestMethod::Post
        && is_about_subject()
}

fn stopping() -> RestError {
    RestError::unavailable("the node is shutting down")
}

/// Runs work that takes its time, on a thread for that.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, RestError> {
    tasks::spawn_blocking(work).await.map_err(|_| stopping())
}

impl SharedRegistry {
    /// Creates the registry of a cluster. `access` is for its own requests, and `known` gets the ids of all schemas. It does not
    /// connect before somebody needs a schema.
    pub fn new(access: ClusterAccess, known: KnownSchemas) -> Self {
        let [changes, decisions] = [1, DECISIONS_MAX].map(|count| Arc::new(Semaphore::new(count)));
        Self {
            replica: Replica::new(access, known),
            changes,
            decisions,
            memory: ParsingMemory::new(None),
            topic: None,
            is_dry_run: false,
        }
    }

    /// Limits the memory for parsed schemas, if the node has a plan.
    pub(super) fn within(self, large_schema_bytes: Option<usize>) -> Self {
        large_schema_bytes.inspect(|bytes| self.replica.budget.set_limit(*bytes));
        Self { memory: ParsingMemory::new(large_schema_bytes), ..self }
    }

    /// Returns the memory for parsed schemas.
    pub(super) fn budget(&self) -> coreline_registry::Budget {
        self.replica.budget.clone()
    }

    /// Returns the same registry for decoding the records of a topic: its subjects tell in which context an id was assigned.
    #[must_use]
    pub fn for_topic(&self, topic: &str) -> Self {
        Self { topic: Some(topic.into()), ..self.clone() }
    }

    /// Returns the same registry for a dry run: it answers a change as if it had made it, and writes nothing.
    #[must_use]
    pub fn without_changes(&self) -> Self {
        Self { is_dry_run: true, ..self.clone() }
    }

    /// Answers a request of the REST interface, if `user` may do what it asks for.
    pub async fn ask(&self, user: &User, request: RestRequest) -> RestAnswer {
        self.answer(Arc::new(UserRequest { user: user.clone(), request })).await.unwrap_or_else(RestAnswer::from)
    }

    async fn answer(&self, request: Arc<UserRequest>) -> Result<RestAnswer, RestError> {
        self.wait_until_read().await?;
        let position = self.replica.progress.position();
        let mut decided = self.decide(&request).await?;
        let must_be_current = returns_known_id(&request.request, &decided);
        if must_be_current || may_be_newer(&decided) {
            let is_current =
                if must_be_current { self.refresh_patiently().await } else { self.replica.refresh().await };
            // A comparison of large schemas takes seconds.
            if self.replica.progress.position() != position {
                decided = self.decide(&request).await?;
            }
            // A consumer gives up on a record whose schema is missing, but retries while the registry is unavailable.
            let is_missing = matches!(
                decided,
                Ok(Decision::Answer(RestAnswer { status: 404, .. })) | Err(Denied { depends_on_schemas: true, .. })
            );
            if (is_missing || must_be_current) && !is_current {
                return Err(RestError::unavailable("this node cannot read the newest schemas: try again shortly"));
            }
        }
        match decided.map_err(|denied| refuse(&request.user, &denied))? {
            Decision::Answer(answer) => Ok(answer),
            Decision::Write { answer, .. } if self.is_dry_run => Ok(answer),
            Decision::Write { .. } => self.change(request).await,
        }
    }

    /// Returns false if the newest schemas cannot be read within [`CURRENT_WITHIN`].
    async fn refresh_patiently(&self) -> bool {
        let refreshed = async {
            while !self.replica.refresh().await {
                tokio::time::sleep(REFRESH_AGAIN).await;
            }
        };
        timeout(CURRENT_WITHIN, refreshed).await.is_ok()
    }

    /// Waits until the topic was read once.
    async fn wait_until_read(&self) -> Result<(), RestError> {
        self.replica.begin();
        let read = self.replica.progress.when(None);
        match timeout(READ_WITHIN, read.recv_async()).await {
            Ok(Ok(())) => Ok(()),
            _ => Err(RestError::unavailable(self.replica.progress.why_not_yet())),
        }
    }

    /// Decides if `user` may do what a request asks for. This may parse schemas, and while others do, even the rights may have
    /// to wait: metrics and health checks are served on the calling thread.
    async fn decide(&self, request: &Arc<UserRequest>) -> Result<Decided, RestError> {
        let memory = self.memory.reserve(request.request.body.len()).await?;
        let place = Arc::clone(&self.decisions).acquire_owned().await.map_err(|_| stopping())?;
        let (replica, request) = (Arc::clone(&self.replica), Arc::clone(request));
        blocking(move || {
            let _places = (place, memory);
            request.decide(&replica.state())
        })
        .await
    }

    /// Makes the change that a request asks for.
    async fn change(&self, request: Arc<UserRequest>) -> Result<RestAnswer, RestError> {
        let Ok(Ok(_place)) = timeout(CHANGE_WITHIN, self.changes.acquire()).await else {
            return Err(RestError::unavailable("too many concurrent schema changes: try again shortly"));
        };
        // The change decides again, on the newest schemas.
        let _memory = self.memory.reserve(request.request.body.len()).await?;
        let attempt = change_log::Attempt::begin(&request.user, &request.request);
        let answer = Brokers::change(&self.replica, &Wanted::Request(Arc::clone(&request))).await;
        let answer = answer.unwrap_or_else(RestAnswer::from);
        attempt.end(&answer);
        Ok(answer)
    }

    /// Reads everything that is in the topic now. It waits for brokers: call it on a thread that may block.
    ///
    /// # Errors
    /// The topic cannot be read.
    pub fn catch_up(&self) -> Result<(), Error> {
        loop {
            let has_read = self.replica.progress.position().is_some();
            let caught_up = self.replica.catch_up();
            // The first reading may take longer than requests wait: there are schemas of up to a gigabyte.
            if caught_up.is_ok() || has_read || self.replica.progress.has_trouble() {
                return caught_up;
            }
        }
    }

    /// Decodes a record's key or value, if it begins with the id of a schema, or with the GUID of a registered one. For a schema
    /// that a header names, see [`wire::with_prefix`]. This may parse the schema, or wait for a newer one: call it on a thread
    /// that may block.
    pub fn decode(&self, bytes: &[u8]) -> Option<Decoded> {
        self.decode_if(bytes, |schema, data| Ok((schema.decode(data)?, None)), |_, _| Ok(()))
    }

    /// Does the same for a page, if its user may read the schema: whoever writes records can put any id into them.
    pub(crate) fn decode_for(&self, user: &User, bytes: &[u8]) -> Option<Decoded> {
        let decode = |schema: &Parsed, data: &[u8]| -> Result<_, Error> {
            let value = schema.decode_within(data, PAGE_RECORD_BYTES)?;
            let in_order = schema.text_in_order(data, &value);
            Ok((value, Some(in_order)))
        };
        self.decode_if(bytes, decode, |key, data| {
            if !self.replica.state().may_read(key, &|wanted, topic| may(user, wanted, topic)) {
                return Err(in_words(user, Access::Read, required_rights::TOPIC).into());
            }
            if data.len() > SHOWN_BYTES_MAX {
                let most = SHOWN_BYTES_MAX >> 20;
                return Err(failure!(
                    "the console decodes at most {most} MiB; use coreline consume --decode for larger records"
                ));
            }
            Ok(())
        })
    }

    fn decode_if(
        &self,
        bytes: &[u8],
        decode: impl FnOnce(&Parsed, &[u8]) -> Result<(Value, Option<String>), Error>,
        check: impl Fn(&SchemaKey, &[u8]) -> Result<(), Error>,
    ) -> Option<Decoded> {
        let (named, data) = wire::identify(bytes)?;
        let keys = self.look_up(named);
        let Some(key) = keys.iter().find(|key| check(key, data).is_ok()).or(keys.first()) else {
            // Many binary values begin with the byte 1.
            let Identifier::Id(id) = named else { return None };
            let has_read = self.replica.progress.position().is_some();
            let why = if has_read { format!("Schema {id} not found") } else { self.replica.progress.why_not_yet() };
            return Some(Decoded { schema: SchemaId(id), value: Err(why.into()), in_order: None });
        };
        // The lock is free again before the data are decoded.
        let parsed = check(key, data)
            .and_then(|()| self.replica.state().parsed_by_key(key).map_err(|error| error.message.into()));
        Some(match parsed.and_then(|parsed| decode(&parsed, data)) {
            Ok((value, in_order)) => Decoded { schema: key.id, value: Ok(value), in_order },
            Err(why) => Decoded { schema: key.id, value: Err(why), in_order: None },
        })
    }

    fn look_up(&self, named: Identifier) -> Vec<SchemaKey> {
        let known = || self.replica.state().identified(named, self.topic.as_deref());
        Some(known()).filter(|keys| !keys.is_empty()).unwrap_or_else(|| {
            self.replica.look_for_unknown();
            known()
        })
    }

    /// Serves the REST interface.
    pub(super) async fn serve(&self, asked: &Asked) -> Answer {
        let method = match asked.head.method {
            Method::GET | Method::HEAD => RestMethod::Get,
            Method::POST => RestMethod::Post,
            Method::PUT => RestMethod::Put,
            Method::DELETE => RestMethod::Delete,
            _ => return answer(RestError::new(405, "expected GET, POST, PUT or DELETE")),
        };
        let (path, query) = (asked.head.path.clone(), asked.query().pairs().to_vec());
        let answered = self.ask(&asked.user, RestRequest { method, path, query, body: asked.body.clone() }).await;
        answer(old_clients::adapt(&asked.head, answered))
    }
}

const fn operation(wanted: Access) -> Operation {
    match wanted {
        Access::Read => Operation::Read,
        Access::Write => Operation::Write,
        Access::Delete => Operation::Delete,
        Access::Configure => Operation::AlterConfigs,
    }
}

fn may(user: &User, wanted: Access, topic: &str) -> bool {
    may_on_name(user, operation(wanted), topic)
}

fn may_on_name(user: &User, operation: Operation, name: &str) -> bool {
    if name.starts_with(required_rights::SUBJECT_PREFIX) {
        user.may_within(required_rights::SUBJECT_PREFIX, operation, Resource::Topic(name))
    } else {
        user.may(operation, Resource::Topic(name))
    }
}

/// Returns true if the ACLs of a subject, or of its topic, allow a user an operation.
pub(crate) fn may_on_subject(user: &User, operation: Operation, subject: &str) -> bool {
    may_on_name(user, operation, &About::acl_name(subject))
}

fn answer(answer: impl Into<RestAnswer>) -> Answer {
    let RestAnswer { status, body } = answer.into();
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    match body {
        Value::Null => Answer::new(status, CONTENT_TYPE, Vec::new()),
        Value::String(schema) => Answer::new(status, CONTENT_TYPE, schema),
        body => Answer::json(status, CONTENT_TYPE, &body),
    }
}

/// Shows a refusal as clients of the REST interface expect it.
pub(super) fn refused(refusal: &Refusal) -> Answer {
    let status = refusal.status.as_u16();
    refusal.with_login(answer(RestError { status, code: i32::from(status), message: refusal.why.clone() }))
}

/// A server that has only the REST interface. Whoever reaches it may do everything.
pub struct RegistrySite {
    /// The schemas that it serves.
    pub registry: SharedRegistry,
    /// The host in the address of its listener. Browsers may use no other domain name.
    pub host: String,
}

impl Site for RegistrySite {
    fn user<'a>(&'a self, head: &'a Head) -> LocalBoxFuture<'a, Result<User, Refusal>> {
        Box::pin(async move {
            let Some(name) = head.foreign_name(|name| name.eq_ignore_ascii_case(&self.host)) else {
                return Ok(User::anybody(head.peer));
            };
            let why = format!(
                "{name} is not a known host name of this registry: use its IP address, or the name in --listener"
            );
            Err(Refusal::new(StatusCode::MISDIRECTED_REQUEST, why))
        })
    }

    fn answer<'a>(&'a self, asked: &'a Asked) -> LocalBoxFuture<'a, Result<Answer, Refusal>> {
        Box::pin(async move { Ok(self.registry.serve(asked).await) })
    }

    fn refused(&self, _path: &[String], refusal: Refusal) -> Answer {
        refused(&refusal)
    }
}

#[cfg(test)]
mod tests {
    use super::parse_memory_limit::SMALL_BODY_BYTES_MAX;
    use super::progress::{Position, Writers};
    use super::*;
    use bytes::Bytes;
    use coreline_connection::{ConnectOptions, Route};
    use flume::{Receiver, RecvTimeoutError, Sender, bounded, unbounded};
    use futures_util::FutureExt;
    use futures_util::future::join;
    use serde_json::json;
    use std::io::{Error, ErrorKind};
    use std::net::SocketAddr;
    use std::pin::pin;
    use tokio::runtime::Builder;

    /// A way to brokers that do not answer.
    #[derive(Debug)]
    struct Nowhere;

    impl Route for Nowhere {
        fn ask(&self, _address: &str, _request: &[u8], _within: Duration) -> Result<Bytes, Error> {
            Err(ErrorKind::TimedOut.into())
        }
    }

    /// A way to brokers that answer nobody before the test has ended.
    #[derive(Debug)]
    struct Silent {
        asked: Sender<()>,
        end: Receiver<()>,
    }

    impl Route for Silent {
        fn ask(&self, _address: &str, _request: &[u8], _within: Duration) -> Result<Bytes, Error> {
            // The test may not listen any more.
            let _ = self.asked.send(());
            // Only a test that fails waits for so long.
            let ended = self.end.recv_timeout(Duration::from_secs(10));
            assert_eq!(ended, Err(RecvTimeoutError::Disconnected), "the test cannot end");
            Err(ErrorKind::TimedOut.into())
        }
    }

    fn registry_by(route: Arc<dyn Route>) -> SharedRegistry {
        let options = ConnectOptions { route: Some(route), ..Duration::from_secs(1).into() };
        SharedRegistry::new(ClusterAccess { servers: "nowhere".to_owned(), options }, KnownSchemas::default())
    }

    /// Returns a registry that has read the topic. It has a schema for `secrets`.
    fn registry(route: Arc<dyn Route>) -> SharedRegistry {
        let registry = registry_by(route);
        let key = br#"{"keytype":"SCHEMA","subject":"secrets-value","version":1,"magic":1}"#;
        let applied = registry.replica.state_mut().apply(Some(key), Some(br#"{"id":1,"schema":"\"string\""}"#));
        applied.expect("a schema");
        registry.replica.progress.advance(Position::default(), Writers::default());
        registry
    }

    /// Returns the request for a schema.
    fn schema(id: &str) -> RestRequest {
        let path = ["schemas", "ids", id].map(str::to_owned).into();
        RestRequest { method: RestMethod::Get, path, query: Vec::new(), body: Bytes::new() }
    }

    /// Returns somebody who may do everything, and somebody who may do nothing.
    fn users() -> [User; 2] {
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        [User::anybody(address), User::stranger(address)]
    }

    #[test]
    fn whoever_reads_the_topic_is_told_that_no_broker_answers() {
        let why = registry_by(Arc::new(Nowhere)).catch_up().expect_err("there is no broker");
        assert!(why.message().contains("nowhere"), "{why}");
    }

    #[test]
    fn a_known_id_is_not_returned_before_the_newest_schemas_are_read() {
        let (registry, runtime) = (registry(Arc::new(Nowhere)), crate::runtime().expect("a runtime"));
        let ([admin, _], path) = (users(), ["subjects", "secrets-value", "versions"].map(str::to_owned).into());
        let body = Bytes::from_static(br#"{"schema":"\"string\""}"#);
        let request = RestRequest { method: RestMethod::Post, path, query: Vec::new(), body };
        assert_eq!(runtime.block_on(registry.ask(&admin, request)).status, 503, "it may have been deleted");
    }

    #[test]
    fn nobody_waits_for_schemas_on_the_thread_of_all_clients() {
        let (registry, runtime) = (registry(Arc::new(Nowhere)), crate::runtime().expect("a runtime"));
        let [_, user] = users();
        let _context = runtime.enter();
        let changing = registry.replica.state_mut();
        let mut asked = pin!(registry.ask(&user, schema("1")));
        assert_eq!(asked.as_mut().now_or_never(), None, "it returns, although the schemas are being changed");
        drop(changing);
        assert_eq!(runtime.block_on(asked).status, 503, "a newer schema might give the permission");
    }

    #[test]
    fn large_requests_wait_for_each_other_but_hold_up_no_small_one() {
        let (registry, runtime) = (registry(Arc::new(Nowhere)), crate::runtime().expect("a runtime"));
        let [admin, _] = users();
        let _context = runtime.enter();
        let other = registry.memory.reserve(SMALL_BODY_BYTES_MAX + 1).now_or_never().expect("no request has it");
        let request = RestRequest { body: vec![b' '; SMALL_BODY_BYTES_MAX + 1].into(), ..schema("1") };
        let mut large = pin!(registry.ask(&admin, request));
        // A decision that has begun keeps its place while the schemas are being changed.
        let changing = registry.replica.state_mut();
        assert_eq!(large.as_mut().now_or_never(), None);
        assert_eq!(registry.decisions.available_permits(), DECISIONS_MAX);
        drop(changing);
        assert_eq!(runtime.block_on(registry.ask(&admin, schema("1"))).status, 200);
        drop(other);
        assert_eq!(runtime.block_on(large).status, 200);
    }

    #[test]
    fn whoever_waits_for_new_schemas_holds_no_thread() {
        let ((asked, when_asked), (ends, end)) = (unbounded(), bounded(1));
        let (registry, [admin, _]) = (registry(Arc::new(Silent { asked, end })), users());
        let others = async move {
            // The thread that follows the topic has asked, and the one that looks for the unknown schema.
            for _ in 0..2 {
                when_asked.recv_async().await.expect("somebody asks");
            }
            blocking(|| ()).await.expect("there is a free thread");
            drop(ends);
        };
        let runtime = Builder::new_current_thread().enable_time().max_blocking_threads(1).build().expect("a runtime");
        let (answer, ()) = runtime.block_on(join(registry.ask(&admin, schema("7")), others));
        assert_eq!(answer.status, 503, "another node may have registered it");
    }

    #[test]
    fn pages_decode_by_schemas_that_their_user_may_read() {
        let (registry, [admin, stranger]) = (registry(Arc::new(Nowhere)), users());
        let decoded = |user, data: &[u8]| {
            let decoded = registry.decode_for(user, &[&[0, 0, 0, 0, 1][..], data].concat());
            decoded.expect("it begins with the id of a schema").value
        };
        assert_eq!(decoded(&admin, b"\x04hi"), Ok(json!("hi")));
        let refused = decoded(&stranger, b"\x04hi").expect_err("there is no ACL");
        assert!(refused.message().ends_with("needs an ACL that allows READ on TOPIC _schemas"), "{refused}");
        let refused = decoded(&admin, &vec![0; SHOWN_BYTES_MAX + 1]).expect_err("it is too large");
        assert!(refused.message().contains("coreline consume --decode"), "{refused}");

        let key = br#"{"keytype":"SCHEMA","subject":"trees-value","version":1,"magic":1}"#;
        let applied =
            registry.replica.state_mut().apply(Some(key), Some(br#"{"id":2,"schemaType":"JSON","schema":"{}"}"#));
        applied.expect("a schema");
        let objects = |count| {
            let record = [&[0, 0, 0, 0, 2][..], json!(vec![json!({ "a": 0 }); count]).to_string().as_bytes()].concat();
            registry.decode_for(&admin, &record).expect("it has a schema").value.map(drop)
        };
        assert_eq!(
            [objects(5000), objects(10_000)],
            [Ok(()), Err("the record needs more than 4 MiB of memory".into())]
        );
    }

    #[test]
    fn what_is_unknown_here_may_be_new() {
        let answer = |status| Ok(Decision::Answer(RestAnswer { status, body: Value::Null }));
        let refused =
            |depends_on_schemas| Err(Denied { access: Access::Read, topic: "t".to_owned(), depends_on_schemas });
        assert!(may_be_newer(&answer(404)) && may_be_newer(&refused(true)));
        assert!(may_be_newer(&answer(422)), "what the schema refers to may be there by now");
        assert!(may_be_newer(&answer(409)), "the level may be another one by now");
        let compatible = |is_compatible: bool| {
            let body = json!({ "is_compatible": is_compatible });
            may_be_newer(&Ok(Decision::Answer(RestAnswer::ok(body))))
        };
        assert_eq!([false, true].map(compatible), [true, false]);
        assert!(!may_be_newer(&answer(200)) && !may_be_newer(&refused(false)));
        let write = Ok(Decision::Write { records: Vec::new(), answer: RestAnswer::ok(Value::Null) });
        assert!(!may_be_newer(&write), "the change itself looks for what is new");
    }
}
