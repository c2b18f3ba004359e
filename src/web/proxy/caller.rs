//! Sends Kafka requests to the brokers for one HTTP user, and looks up topics with that user's permissions.

use super::limits::{FETCHES_MAX, Limits, STREAM_FETCHES_MAX, Throttles, WORKERS_MAX};
use super::schema_source::ParsedSchemas;
use crate::User;
use crate::answer::Refusal;
use crate::app::App;
use crate::per_user_concurrency_limit::Places;
use crate::tasks;
use bytes::{BufMut, BytesMut};
use coreline_broker::http_link::{Metered, NotAnswered};
use coreline_cluster::controller::{ClusterImage, TopicImage};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::client_frame::decode_answer;
use coreline_formats::{Error, failure};
use coreline_rest_messages::{ApiError, code, quoted};
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use hyper::StatusCode;
use kafka_protocol::messages::{FetchRequest, ProduceRequest, RequestHeader};
use kafka_protocol::protocol::{Encodable, Request, StrBytes};
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

/// The client id of all requests, for quotas and monitoring.
const CLIENT_ID: &str = "rest-proxy";
/// How long a broker may wait for replicas or the controller.
pub(super) const BROKER_TIMEOUT_MS: i32 = 10_000;
/// How long a broker may take to respond.
const RESPONSE_MAX: Duration = Duration::from_millis(BROKER_TIMEOUT_MS as u64 + 2000);
/// How long cached metadata are used for routing. Each refresh is a message to core 0.
const IMAGE_AGE_MAX: Duration = Duration::from_secs(1);
/// A request waits for its user's quota for at most this time, and otherwise fails with status 429.
const THROTTLE_WAIT_MAX: Duration = Duration::from_secs(1);
/// The pause before a request is repeated.
pub(super) const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// What all requests of the proxy share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) app: Arc<App>,
    limits: Limits,
    pub(super) schemas: ParsedSchemas,
    pub(super) fetches: Semaphore,
    pub(super) stream_fetches: Semaphore,
    throttles: Throttles,
    image: RefCell<Option<(Instant, Arc<ClusterImage>)>>,
    workers: Places,
}

impl Shared {
    pub(super) fn new(app: Arc<App>) -> Self {
        let (limits, workers) = (Limits::new(&app.config), Places::new(WORKERS_MAX, WORKERS_MAX));
        Self {
            app,
            limits,
            schemas: ParsedSchemas::default(),
            fetches: Semaphore::new(FETCHES_MAX),
            stream_fetches: Semaphore::new(STREAM_FETCHES_MAX),
            throttles: Throttles::default(),
            image: RefCell::default(),
            workers,
        }
    }
}

/// Converts an error of the HTTP server.
pub(super) fn of_refusal(refusal: &Refusal) -> ApiError {
    let code = match refusal.status.as_u16() {
        403 => code::FORBIDDEN,
        503 => code::RETRIABLE,
        status => status.into(),
    };
    ApiError::new(code, refusal.why.clone())
}

/// Returns the error for a response that lacks what its request has named.
pub(super) fn incomplete() -> ApiError {
    ApiError::new(code::KAFKA, "the broker's response is incomplete")
}

/// Returns the node id of a partition's leader.
pub(super) fn leader_of(image: &ClusterImage, topic: &str, partition: i32) -> Result<i32, ApiError> {
    let found = image.topic(topic).and_then(|topic| topic.partition(partition));
    let found = found.ok_or_else(|| ApiError::of_kafka(ErrorCode::UnknownTopicOrPartition, None))?;
    let leader = image.leader_of(found).map(|leader| leader.0);
    leader.ok_or_else(|| ApiError::of_kafka(ErrorCode::LeaderNotAvailable, None))
}

/// One user of the proxy.
#[derive(Clone, Debug)]
pub(super) struct Caller {
    pub(super) shared: Rc<Shared>,
    pub(super) user: User,
    /// The node's limits, with this user's share of them.
    pub(super) limits: Rc<Limits>,
}

impl Caller {
    pub(super) fn new(shared: Rc<Shared>, user: User) -> Self {
        let name: Option<Arc<str>> = shared.app.logins.are_needed().then(|| user.name().into());
        Self { limits: Rc::new(shared.limits.of(name.as_ref())), shared, user }
    }

    pub(super) fn node_id(&self) -> i32 {
        self.shared.app.config.node_id
    }

    /// Returns metadata that may be slightly out of date.
    pub(super) async fn image(&self) -> Result<Arc<ClusterImage>, ApiError> {
        let cached = self.shared.image.borrow().clone();
        match cached {
            // They may be older than the user.
            Some((since, image)) if since.elapsed() < IMAGE_AGE_MAX && self.why_ended(&image).is_none() => Ok(image),
            _ => self.newest_image().await,
        }
    }

    /// Fails once the user is deleted or disconnected. That ends its streams, which ask for metadata in each round.
    pub(super) async fn newest_image(&self) -> Result<Arc<ClusterImage>, ApiError> {
        let image = self.shared.app.metadata().await.map_err(|refusal| of_refusal(&refusal))?;
        self.shared.image.replace(Some((Instant::now(), Arc::clone(&image))));
        match self.why_ended(&image) {
            Some(why) => Err(of_refusal(&Refusal::new(StatusCode::UNAUTHORIZED, why))),
            None => Ok(image),
        }
    }

    fn why_ended(&self, image: &ClusterImage) -> Option<&'static str> {
        if self.user.is_deleted(&image.security) {
            return Some("the user's credential was deleted");
        }
        self.shared.app.logins.is_disconnected(&self.user).then_some("an administrator has disconnected the user")
    }

    /// Fails once the user's access token has expired. Only streams call this: a consumer instance outlives its first token.
    pub(super) fn check_expiry(&self) -> Result<(), ApiError> {
        if self.user.has_expired(coreline_client::now_ms()) {
            return Err(of_refusal(&Refusal::new(StatusCode::UNAUTHORIZED, "the access token has expired")));
        }
        Ok(())
    }

    /// Checks a permission before a broker does, so that the error names the ACL and reveals nothing about the resource.
    pub(super) fn check(&self, operation: Operation, resource: Resource<'_>) -> Result<(), ApiError> {
        self.user.check(operation, resource).map_err(|refusal| of_refusal(&refusal))
    }

    /// Returns a topic on which the user has a permission. Checks that it has `partition`, if that is given.
    pub(super) fn topic<'a>(
        &self,
        image: &'a ClusterImage,
        operation: Operation,
        name: &str,
        partition: Option<i32>,
    ) -> Result<&'a Arc<TopicImage>, ApiError> {
        self.check(operation, Resource::Topic(name))?;
        let missing = || ApiError::new(code::TOPIC_NOT_FOUND, format!("topic {} not found", quoted(name)));
        let topic = image.topic(name).ok_or_else(missing)?;
        match partition {
            Some(partition) if topic.partition(partition).is_none() => {
                let message =
                    format!("partition {partition} not found: {name} has {} partitions", topic.partitions.len());
                Err(ApiError::new(code::PARTITION_NOT_FOUND, message))
            }
            _ => Ok(topic),
        }
    }

    /// Returns how long a quota makes the user wait before the next request of a type.
    pub(super) fn throttle_of<Q: Request>(&self) -> Duration {
        self.shared.throttles.remaining(self.user.name(), Q::KEY)
    }

    /// Waits if the user's quota asks for a short pause before a request of a type.
    pub(super) async fn wait_for_quota<Q: Request>(&self) -> Result<(), ApiError> {
        match self.throttle_of::<Q>() {
            Duration::ZERO => {}
            wait if wait <= THROTTLE_WAIT_MAX => sleep(wait).await,
            retry_after => {
                let message = format!("the user's quota is exhausted: retry in {} ms", retry_after.as_millis());
                return Err(ApiError { retry_after, ..ApiError::new(code::TOO_MANY_REQUESTS, message) });
            }
        }
        Ok(())
    }

    /// Notes a wait that a response has asked for.
    pub(super) fn throttle<Q: Request>(&self, wait: Duration) {
        self.shared.throttles.note(self.user.name(), Q::KEY, wait);
    }

    /// Sends a request to this node.
    pub(super) async fn call_here<Q: Request>(&self, version: i16, request: Q) -> Result<Q::Response, ApiError> {
        self.call(self.node_id(), version, request).await
    }

    /// Sends a request to a broker.
    pub(super) async fn call<Q: Request>(&self, to: i32, version: i16, request: Q) -> Result<Q::Response, ApiError> {
        // Producers wait before their body is read, and readers within their timeout.
        if ![ProduceRequest::KEY, FetchRequest::KEY].contains(&Q::KEY) {
            self.wait_for_quota::<Q>().await?;
        }
        let frame = encode(version, &request).map_err(|why| ApiError::new(code::BAD_REQUEST, why.into_message()))?;
        drop(request);
        let Metered { response, throttle } = self.send(to, frame).await?;
        self.throttle::<Q>(throttle);
        let response = response.ok_or_else(|| ApiError::new(code::RETRIABLE, "the user's quota is exhausted"))?;
        let mut bytes = response.into_bytes();
        let response = decode_answer(&mut bytes.split_off(bytes.len().min(4)), version);
        response.map_err(|error| ApiError::new(code::KAFKA, format!("invalid response of broker {to}: {error}")))
    }

    async fn send(&self, to: i32, frame: BytesMut) -> Result<Metered, ApiError> {
        let (app, mut address) = (&self.shared.app, String::new());
        if to != self.node_id() {
            let (image, listener) = (self.image().await?, &app.config.listeners[app.config.registered_listener.0].name);
            let found = image.brokers.get(&BrokerId(to)).and_then(|broker| broker.address_for(listener));
            let unknown = || ApiError::new(code::RETRIABLE, format!("broker {to} has no listener {listener}"));
            address = found.map(|(host, port)| format!("{host}:{port}")).ok_or_else(unknown)?;
        }
        match timeout(RESPONSE_MAX, app.link().call(self.user.asker(), address, frame.freeze(), RESPONSE_MAX)).await {
            Ok(Ok(metered)) => Ok(metered),
            Ok(Err(NotAnswered { why, passes })) => {
                Err(ApiError::new(if passes { code::RETRIABLE } else { code::KAFKA }, why))
            }
            Err(_) => {
                let message = format!("broker {to} has not responded within {} s", RESPONSE_MAX.as_secs());
                Err(ApiError::new(code::RETRIABLE, message))
            }
        }
    }

    /// Runs work that would hold up the other HTTP requests, on a worker thread.
    pub(super) async fn on_worker<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let permit = self.shared.workers.take(&self.user.asker()).await;
        let done = tasks::spawn_blocking(move || {
            let _permit = permit;
            work()
        });
        done.await.map_err(|_| ApiError::new(code::RETRIABLE, "the node is shutting down"))
    }
}

/// Encodes a request into a buffer of exactly its size: a log keeps the buffer of a large batch, and counts only the batch.
fn encode<Q: Request>(version: i16, request: &Q) -> Result<BytesMut, Error> {
    let header = RequestHeader::default().with_request_api_key(Q::KEY).with_request_api_version(version);
    let (header, header_version) =
        (header.with_client_id(Some(StrBytes::from_static_str(CLIENT_ID))), Q::header_version(version));
    let size = header.compute_size(header_version).and_then(|size| Ok(size + request.compute_size(version)?));
    let frame = size.and_then(|size| {
        let mut frame = BytesMut::with_capacity(4 + size);
        frame.put_u32(size as u32);
        header.encode(&mut frame, header_version)?;
        request.encode(&mut frame, version).map(|()| frame)
    });
    frame.map_err(|error| failure!("failed to encode the Kafka request: {error}"))
}
