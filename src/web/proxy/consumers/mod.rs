//! The consumer routes of version 2. An instance lives in the memory of the node that has created it, and belongs to its user.
//! A task for each instance sends its heartbeats and commits between requests, and deletes it when it is idle.
//!
//! | file | job |
//! | --- | --- |
//! | `bodies` | the request bodies |
//! | `consumer` | one consumer: its subscription, reads and commits |
//! | `positions` | the partitions of a consumer, and what it may commit or release |
//! | `coordinator` | requests to the coordinator of a group |

mod bodies;
mod consumer;
mod coordinator;
mod positions;

use super::caller::Caller;
use super::fetch::FETCH_BYTES;
use super::http::{Body, Request, escaped, no_content};
use super::limits::Reserved;
use crate::answer::Answer;
use crate::tasks;
use bodies::{Commit, NewConsumer, Partitions, Seek, Settings, Subscription};
use consumer::Consumer;
use coreline_config::{BrokerConfig, keys};
use coreline_connection::OffsetSpec;
use coreline_rest_messages::{ApiError, Format, code, quoted};
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use futures_util::future::select;
use hyper::StatusCode;
use ring::rand::{SecureRandom, SystemRandom};
use serde_json::{Value, json};
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::{Mutex, MutexGuard, Notify};
use tokio::time::{Instant, sleep_until};

/// The longest name of a group or an instance.
const NAME_BYTES_MAX: usize = 1000;
/// The longest time that a read waits for records.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// How long a waiting read keeps the consumer locked at a time.
const POLL_MAX: Duration = Duration::from_millis(500);

/// What a request does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Create,
    Delete,
    Subscribe,
    Subscription,
    Unsubscribe,
    Assign,
    Assignment,
    Read,
    Commit,
    Committed,
    Seek,
    SeekToBeginning,
    SeekToEnd,
}

/// The user, the group, and the name of an instance.
type Key = [String; 3];

#[derive(Debug)]
struct Instance {
    settings: Settings,
    /// `None` once the instance is deleted.
    consumer: Mutex<Option<Consumer>>,
    last_used: Cell<Instant>,
    /// Tells the instance's task that a request has changed what is due when.
    changed: Notify,
}

/// The consumer instances of a node.
#[derive(Debug)]
pub(super) struct Consumers {
    instances: RefCell<HashMap<Key, Rc<Instance>>>,
    idle_max: Duration,
}

fn not_found() -> ApiError {
    let message = "consumer instance not found: it was deleted, has expired, or belongs to another node or user";
    ApiError::new(code::CONSUMER_NOT_FOUND, message)
}

/// Returns a name that no other instance or group member has.
fn random_name() -> String {
    let mut bytes = [0; 16];
    SystemRandom::new().fill(&mut bytes).expect("the kernel provides random bytes");
    format!("rest-consumer-{}", uuid::Builder::from_random_bytes(bytes).into_uuid())
}

impl Consumers {
    pub(super) fn new(config: &BrokerConfig) -> Self {
        Self {
            instances: RefCell::default(),
            idle_max: Duration::from_millis(config.get(keys::HTTP_PROXY_CONSUMER_TIMEOUT_MS) as u64),
        }
    }

    pub(super) async fn serve(
        self: &Rc<Self>,
        action: Action,
        request: &Request<'_>,
        body: Body,
    ) -> Result<Answer, ApiError> {
        request.caller.check(Operation::Read, Resource::Group(request.names.group))?;
        if action == Action::Create {
            return self.create(request, request.parse_optional(&request.command(body).await?)?.unwrap_or_default());
        }
        let key = [request.caller.user.name(), request.names.group, request.names.instance].map(str::to_owned);
        let instance = self.instances.borrow().get(&key).cloned().ok_or_else(not_found)?;
        instance.last_used.set(Instant::now());
        let answer = match action {
            Action::Read => instance.read(request).await,
            Action::Delete => self.delete(&key, &instance, &request.caller).await,
            _ => instance.command(action, request, body).await,
        };
        instance.last_used.set(Instant::now());
        answer
    }

    fn create(self: &Rc<Self>, request: &Request<'_>, new: NewConsumer) -> Result<Answer, ApiError> {
        let (group, settings) = (request.names.group, new.settings()?);
        let name = new.into_name().unwrap_or_else(random_name);
        // Clients remove the segments . and .. from a URL, so they could not address such an instance.
        if ["", ".", ".."].contains(&name.as_str()) || name.len().max(group.len()) > NAME_BYTES_MAX {
            let message = format!("expected a group and a name of 1 to {NAME_BYTES_MAX} bytes, other than . and ..");
            return Err(ApiError::new(code::INVALID_CONSUMER_CONFIG, message));
        }
        let key = [request.caller.user.name(), group, &name].map(str::to_owned);
        if self.instances.borrow().contains_key(&key) {
            let message = format!("the group already has a consumer instance {}", quoted(&name));
            return Err(ApiError::new(code::CONSUMER_EXISTS, message));
        }
        let place = request.caller.limits.consumers.reserve(1)?;
        let consumer = Consumer::new(request.caller.clone(), group, random_name(), settings, self.idle_max);
        let (consumer, last_used) = (Mutex::new(Some(consumer)), Cell::new(Instant::now()));
        let instance = Rc::new(Instance { settings, consumer, last_used, changed: Notify::new() });
        self.instances.borrow_mut().insert(key.clone(), Rc::clone(&instance));
        tasks::spawn_local(Rc::clone(self).run(key, instance, place));
        let base_uri = format!("{}/consumers/{}/instances/{}", request.origin(), escaped(group), escaped(&name));
        Ok(request.ok(&json!({ "instance_id": name, "base_uri": base_uri })))
    }

    /// Deletes an instance, even if its last commit fails.
    async fn delete(&self, key: &Key, instance: &Instance, caller: &Caller) -> Result<Answer, ApiError> {
        let mut consumer = instance.lock(caller).await.take().ok_or_else(not_found)?;
        self.instances.borrow_mut().remove(key);
        // A task finishes even if the client disconnects.
        let closed = tasks::spawn_local(async move { consumer.unsubscribe().await });
        let committed = closed.await.unwrap_or(Ok(()));
        committed
            .map(|()| no_content())
            .map_err(|error| error.at("the instance is deleted, but its last commit failed"))
    }

    /// Does what is due between requests, until the instance is deleted or expires.
    async fn run(self: Rc<Self>, key: Key, instance: Rc<Instance>, _place: Reserved) {
        loop {
            let mut locked = instance.consumer.lock().await;
            let Some(consumer) = &mut *locked else { return };
            let expiry = instance.last_used.get() + self.idle_max;
            if expiry <= Instant::now() {
                self.instances.borrow_mut().remove(&key);
                // The client may have died before it processed its last records, so these are not committed.
                if let Err(error) = consumer.leave().await {
                    tracing::debug!("the last commit of an idle REST consumer failed: {}", error.message);
                }
                *locked = None;
                return;
            }
            // The next read repeats what has failed, and reports it.
            let _ = consumer.maintain().await;
            let wake = consumer.next_due().map_or(expiry, |due| due.min(expiry));
            drop(locked);
            select(pin!(sleep_until(wake)), pin!(instance.changed.notified())).await;
        }
    }
}

impl Instance {
    /// Locks the consumer for a request. From now on it acts with that request's permissions.
    async fn lock(&self, caller: &Caller) -> MutexGuard<'_, Option<Consumer>> {
        let mut locked = self.consumer.lock().await;
        if let Some(consumer) = &mut *locked {
            consumer.act_for(caller.clone());
        }
        self.last_used.set(Instant::now());
        // The task gets the lock after this request.
        self.changed.notify_one();
        locked
    }

    async fn read(&self, request: &Request<'_>) -> Result<Answer, ApiError> {
        let (format, limits) = (self.settings.format, &request.caller.limits);
        // Unlike other GET requests, a read changes something.
        if matches!(request.head.header("sec-fetch-site"), Some("cross-site" | "same-site")) {
            return Err(ApiError::new(code::FORBIDDEN, "cross-site request rejected"));
        }
        check_accepted(request, format)?;
        // A negative value selects the default.
        let number = |name| Ok::<_, ApiError>(request.number::<i64>(name)?.and_then(|value| u64::try_from(value).ok()));
        let wait = number("timeout")?.map_or(self.settings.wait, Duration::from_millis).min(WAIT_MAX);
        let bytes_max = number("max_bytes")?.filter(|bytes| *bytes > 0).map_or(FETCH_BYTES, |bytes| bytes as usize);
        let (_reading, deadline) = (limits.reads.reserve(1)?, Instant::now() + wait);
        request.slot.work();
        self.lock(&request.caller).await.as_mut().ok_or_else(not_found)?.acknowledge();
        let text = loop {
            let mut locked = self.lock(&request.caller).await;
            let wait = deadline.saturating_duration_since(Instant::now()).min(POLL_MAX);
            match locked.as_mut().ok_or_else(not_found)?.poll(bytes_max, wait).await? {
                Some(text) => break text,
                None if wait.is_zero() => break "[]".into(),
                None => {}
            }
        };
        Ok(Answer::new(StatusCode::OK, format.media_type().unwrap_or(request.api.media_type()), text))
    }

    async fn command(&self, action: Action, request: &Request<'_>, body: Body) -> Result<Answer, ApiError> {
        // A slow client must not keep the lock, which heartbeats need.
        let body = request.command(body).await?;
        let mut locked = self.lock(&request.caller).await;
        let consumer = locked.as_mut().ok_or_else(not_found)?;
        let partitions = || request.parse::<Partitions>(&body).map(Partitions::into_keys);
        match action {
            Action::Subscription => return Ok(request.ok(&json!({ "topics": consumer.subscription() }))),
            Action::Assignment => {
                let all =
                    consumer.assignment().map(|(topic, partition)| json!({ "topic": topic, "partition": partition }));
                return Ok(request.ok(&json!({ "partitions": all.collect::<Value>() })));
            }
            Action::Committed => {
                let all = consumer.committed(&partitions()?).await?.into_iter();
                let all = all.map(|((topic, partition), (offset, metadata))| {
                    json!({ "topic": topic, "partition": partition, "offset": offset, "metadata": metadata })
                });
                return Ok(request.ok(&json!({ "offsets": all.collect::<Value>() })));
            }
            Action::Commit => {
                let offsets =
                    request.parse_optional::<Commit>(&body)?.and_then(|commit| commit.into_commits().transpose());
                consumer.commit(offsets.transpose()?).await?;
                return Ok(request.ok(&json!([])));
            }
            Action::Subscribe => consumer.subscribe(request.parse::<Subscription>(&body)?.into_topics()?).await?,
            Action::Unsubscribe => consumer.unsubscribe().await?,
            Action::Assign => consumer.assign(partitions()?).await?,
            Action::Seek => consumer.seek(request.parse::<Seek>(&body)?.into_targets()?).await?,
            Action::SeekToBeginning => consumer.seek_all(partitions()?, OffsetSpec::Earliest).await?,
            Action::SeekToEnd => consumer.seek_all(partitions()?, OffsetSpec::Latest).await?,
            Action::Create | Action::Delete | Action::Read => unreachable!("{action:?} has a function of its own"),
        }
        Ok(no_content())
    }
}

/// Checks that the client does not ask for records in another format than the instance has.
fn check_accepted(request: &Request<'_>, format: Format) -> Result<(), ApiError> {
    let is_accepted = |format: Format| format.media_type().is_some_and(|name| request.head.accepts(name));
    if is_accepted(format) || !Format::ALL.into_iter().any(is_accepted) {
        return Ok(());
    }
    let message =
        format!("the instance has another format: expected Accept: {}", format.media_type().unwrap_or_default());
    Err(ApiError::new(code::FORMAT_MISMATCH, message))
}
