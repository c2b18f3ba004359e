//! The way from the HTTP side of a node (`src/web`), which runs on threads of its own, to the cores. It asks for what it
//! needs by queues; nothing here waits for it.
//!
//! ```text
//! a user's page ─▶ HttpLink::ask ─▶ any core: the request is handled as on a connection, with the user's rights
//!                                      └▶ if another broker must answer: Forward, on a connection between the brokers
//! the REST proxy ─▶ HttpLink::call ─▶ the same, and this node counts the request towards the user's quotas
//!                  HttpLink::page, metadata ─▶ the first core
//! ```

use super::handlers::Handlers;
use super::metrics::{EndpointPage, Question};
use bytes::{Bytes, BytesMut};
use coreline_cluster::controller::ClusterImage;
use coreline_config::Endpoint;
use coreline_formats::log::schema_ids::KnownSchemas;
use coreline_formats::protocol::forward::{ForwardRequest, ForwardResponse, WITH_GROUPS};
use coreline_formats::protocol::frame::SIZE_LEN;
use coreline_formats::protocol::{ApiKey, Request, ResponseFrame};
use coreline_io::TaskGroup;
use coreline_monitoring::metrics::http::{Reader, Resource};
use coreline_node::Shard;
use coreline_node::net::Close;
use coreline_node::net::on_behalf::Asker;
use coreline_node::net::request_memory::RequestMemory;
use coreline_node::peers::PeerError;
use coreline_node::security::ServerSecurity;
use coreline_node::security::http_session_disconnects::Disconnections;
use coreline_node::security::password_guard::PasswordGuard;
use coreline_node::security::quota_usage::{KnownQuotas, Received, Usage};
use coreline_security::{Identity, Rights};
use flume::{Receiver, Sender, TrySendError, bounded};
use futures_util::stream::{LocalBoxStream, StreamExt, unfold};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

/// Requests that may wait until a core takes them. The HTTP side limits how many it sends at a time.
const WAITING_MAX: usize = 256;
/// The header of a request of the REST proxy is shorter than this.
const HEADER_BYTES_MAX: usize = 128;

/// Why a request got no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub struct NotAnswered {
    /// What happened.
    pub why: String,
    /// True if the same request may get a response later.
    pub passes: bool,
}

/// A request of the HTTP side.
#[derive(Clone, Debug)]
pub(super) struct LocalRequest {
    /// Whose request it is.
    pub(super) asker: Asker,
    /// The broker that must answer, as `host:port` of its listener for brokers. Any other text means this one.
    pub(super) to: String,
    /// The request.
    pub(super) frame: Bytes,
    /// How long another broker may take.
    pub(super) within: Duration,
}

type Answer = Result<ResponseFrame, NotAnswered>;

/// The response to a request that counts towards quotas.
#[derive(Debug)]
pub struct Metered {
    /// The response; `None` if it is a Fetch response that the user's quota does not allow yet.
    pub response: Option<ResponseFrame>,
    /// How long the user must wait before the next request.
    pub throttle: Duration,
}

/// Where the response to a request goes.
#[derive(Debug)]
enum Reply {
    /// To a page or the schema registry, which have no quotas.
    Unmetered(Sender<Answer>),
    /// To the REST proxy.
    Metered(Sender<Result<Metered, NotAnswered>>),
}

/// The end of the HTTP side. Clones use the same queues.
#[derive(Clone, Debug)]
pub struct HttpLink {
    /// The ids of registered schemas, which the HTTP side publishes.
    pub schemas: KnownSchemas,
    /// Slows the wrong passwords of the HTTP side.
    pub passwords: PasswordGuard,
    /// The logins that the cores have ended.
    pub disconnections: Disconnections,
    requests: Sender<(LocalRequest, Reply)>,
    /// Wakes a core that waits for requests. The queue would do so while it is locked, and the core would then wait for the
    /// thread that has asked, which gives way to all others.
    came: Arc<Notify>,
    questions: Sender<Question>,
    /// Does the same for questions.
    asked: Arc<Notify>,
    /// True once the first core has shut down. Other cores may keep the queue open for longer.
    has_ended: Arc<AtomicBool>,
}

/// The end of the cores. Each of them has a clone.
#[derive(Clone, Debug)]
pub struct HttpLinkToCores {
    /// The ids of registered schemas, which the cores read.
    pub schemas: KnownSchemas,
    /// The same as in [`HttpLink`], for metrics.
    pub(crate) passwords: PasswordGuard,
    pub(crate) disconnections: Disconnections,
    requests: Receiver<(LocalRequest, Reply)>,
    came: Arc<Notify>,
    questions: Receiver<Question>,
    asked: Arc<Notify>,
    has_ended: Arc<AtomicBool>,
}

/// The first core's end of the queue of questions. Dropping it tells the HTTP side that no more responses will come.
struct Questions(HttpLinkToCores);

impl Drop for Questions {
    fn drop(&mut self) {
        self.0.has_ended.store(true, Ordering::Relaxed);
        self.0.questions.drain().for_each(drop);
    }
}

/// Creates both ends.
pub fn http_link() -> (HttpLink, HttpLinkToCores) {
    let ((requests, taken_requests), (questions, taken_questions)) = (bounded(WAITING_MAX), bounded(WAITING_MAX));
    let (schemas, came, asked) = (KnownSchemas::default(), Arc::new(Notify::new()), Arc::new(Notify::new()));
    let to_cores = HttpLinkToCores {
        schemas: schemas.clone(),
        passwords: PasswordGuard::default(),
        disconnections: Disconnections::default(),
        requests: taken_requests,
        came: Arc::clone(&came),
        questions: taken_questions,
        asked: Arc::clone(&asked),
        has_ended: Arc::default(),
    };
    let has_ended = Arc::clone(&to_cores.has_ended);
    let (passwords, disconnections) = (to_cores.passwords.clone(), to_cores.disconnections.clone());
    (HttpLink { schemas, passwords, disconnections, requests, came, questions, asked, has_ended }, to_cores)
}

/// Takes the next entry of a queue. Waits for one if there is none.
async fn take_next<T>(queue: &Receiver<T>, came: &Notify) -> T {
    loop {
        match queue.try_recv() {
            Ok(next) => return next,
            // One that comes at this moment ends the wait, too.
            Err(_) => came.notified().await,
        }
    }
}

fn stopping() -> NotAnswered {
    NotAnswered { why: "the node is shutting down".to_owned(), passes: true }
}

impl HttpLink {
    /// Sends a request and waits for the response, `within` at most: call this on a thread that may block. `frame` and
    /// the response are whole frames with their sizes. `to` is the `host:port` of a broker, as Metadata tells it on the
    /// listener for brokers; any other text means this broker.
    ///
    /// # Errors
    /// Nobody has answered in time, or the request cannot be handled.
    pub fn ask(&self, asker: Asker, to: &str, frame: Bytes, within: Duration) -> Result<Bytes, NotAnswered> {
        let late = || NotAnswered { why: format!("no response within {} ms", within.as_millis()), passes: true };
        let (answer, answered) = bounded(1);
        self.send(LocalRequest { asker, to: to.to_owned(), frame, within }, Reply::Unmetered(answer))?;
        match answered.recv_timeout(within) {
            // Copied here, and not by the core.
            Ok(answer) => answer.map(ResponseFrame::into_bytes),
            Err(flume::RecvTimeoutError::Timeout) => Err(late()),
            Err(flume::RecvTimeoutError::Disconnected) => Err(stopping()),
        }
    }

    /// Sends a request as [`HttpLink::ask`] does, without blocking the thread, and counts it towards the quotas of its
    /// user. `within` limits only the wait for another broker, so the caller needs a timeout of its own.
    ///
    /// # Errors
    /// The request cannot be handled.
    pub async fn call(&self, asker: Asker, to: String, frame: Bytes, within: Duration) -> Result<Metered, NotAnswered> {
        let (answer, answered) = bounded(1);
        self.send(LocalRequest { asker, to, frame, within }, Reply::Metered(answer))?;
        answered.recv_async().await.map_err(|_| stopping())?
    }

    fn send(&self, request: LocalRequest, reply: Reply) -> Result<(), NotAnswered> {
        self.requests.try_send((request, reply)).map_err(|error| match error {
            TrySendError::Full(_) => {
                NotAnswered { why: "too many requests are waiting for the cores".to_owned(), passes: true }
            }
            TrySendError::Disconnected(_) => stopping(),
        })?;
        self.came.notify_one();
        Ok(())
    }

    async fn question<T>(&self, question: impl FnOnce(Sender<T>) -> Question) -> Result<T, NotAnswered> {
        if self.has_ended.load(Ordering::Relaxed) {
            return Err(stopping());
        }
        let (answer, answered) = bounded(1);
        self.questions.send_async(question(answer)).await.map_err(|_| stopping())?;
        self.asked.notify_one();
        answered.recv_async().await.map_err(|_| stopping())
    }

    /// Returns a page of the endpoint for metrics and health checks. It has an answer from the first moment of a start.
    ///
    /// # Errors
    /// The node is stopping.
    pub async fn page(&self, resource: Resource, reader: Reader) -> Result<EndpointPage, NotAnswered> {
        self.question(|answer| Question::Page { resource, reader, answer }).await
    }

    /// Completes when the first core has reacted, or has shut down.
    pub async fn ping(&self) {
        // The core responds to this question without waiting for anything.
        let _ = self.question(|answer| Question::Metadata { answer }).await;
    }

    /// Returns the newest metadata.
    ///
    /// # Errors
    /// The node is starting or stopping.
    pub async fn metadata(&self) -> Result<Arc<ClusterImage>, NotAnswered> {
        let starting = |phase: &str| NotAnswered { why: format!("the node is starting: {phase}"), passes: true };
        self.question(|answer| Question::Metadata { answer }).await?.map_err(starting)
    }
}

impl HttpLinkToCores {
    /// Returns the questions for the first core. They never end.
    pub fn questions(&self) -> LocalBoxStream<'static, Question> {
        let stream = unfold(Questions(self.clone()), |end| async move {
            let question = take_next(&end.0.questions, &end.0.asked).await;
            Some((question, end))
        });
        stream.boxed_local()
    }

    /// Waits for the next request. Returns it with the place for the answer.
    async fn next_request(&self) -> (LocalRequest, Reply) {
        take_next(&self.requests, &self.came).await
    }

    /// Handles requests until the future is dropped. Each core does this, and who is free takes the next request.
    pub(super) async fn serve(self, handlers: Rc<Handlers>, security: Arc<ServerSecurity>, memory: RequestMemory) {
        loop {
            let (request, reply) = self.next_request().await;
            let (handlers, security, memory) = (Rc::clone(&handlers), Arc::clone(&security), memory.clone());
            let runtime = handlers.shard().runtime.clone();
            // Behind the requests of clients: a page may wait.
            drop(runtime.spawn(TaskGroup::Background, "request of the HTTP side", async move {
                // The asking thread may have given up waiting.
                match reply {
                    Reply::Unmetered(to) => drop(to.send(answer_one(&handlers, &security, &memory, request).await)),
                    Reply::Metered(to) => drop(to.send(answer_metered(&handlers, &security, &memory, request).await)),
                }
            }));
        }
    }
}

/// Has a request answered by the broker that must do it.
pub(super) async fn answer_one(
    handlers: &Handlers,
    security: &ServerSecurity,
    memory: &RequestMemory,
    request: LocalRequest,
) -> Answer {
    let shard = handlers.shard();
    if let Some(broker) = other_broker(shard, &request.to) {
        return forward(shard, &broker, request).await;
    }
    answer_here(handlers, security, memory, request, Usage::default()).await
}

/// Does the same for a request that counts towards quotas. This node counts it even if another broker answers, because only
/// this node can make the HTTP client wait.
async fn answer_metered(
    handlers: &Handlers,
    security: &ServerSecurity,
    memory: &RequestMemory,
    request: LocalRequest,
) -> Result<Metered, NotAnswered> {
    let (shard, frame) = (handlers.shard(), &request.frame);
    let mut header = BytesMut::from(frame.get(SIZE_LEN..frame.len().min(HEADER_BYTES_MAX)).unwrap_or_default());
    let header = Request::parse(&mut header).map_err(|error| NotAnswered { why: error.to_string(), passes: false })?;
    // A connection would stop reading. Without this, clients that give up and retry could queue any number of records.
    if header.api.key == ApiKey::Produce && memory.is_full() {
        return Err(NotAnswered { why: "the broker's request memory is full".to_owned(), passes: true });
    }
    let identity = request.asker.session(shard.config.registered_listener).identity;
    // These rights only tell the requests of nodes from those of clients, and the proxy sends none of the former.
    let rights = Rights::unlimited();
    let received =
        Received { identity: &identity, rights: &rights, request: &header, bytes: frame.len(), core_nanos: 0 };
    let usage = shard
        .controller
        .look(|image| security.usage(&shard.runtime, &image.security.quotas, &KnownQuotas::default(), received));
    let is_fetch = header.api.key == ApiKey::Fetch;
    if is_fetch {
        security.http_turns.lend(&usage);
    }
    let response = if let Some(broker) = other_broker(shard, &request.to) {
        let response = forward(shard, &broker, request).await?;
        let is_held_back = is_fetch && usage.holds_back(response.len(), shard.runtime.now());
        (!is_held_back).then_some(response)
    } else {
        let answer = pin!(answer_here(handlers, security, memory, request, usage.clone()));
        Some(usage.measure(&shard.runtime, answer).await?)
    };
    security.http_turns.keep(&usage);
    usage.count_time(&shard.runtime);
    Ok(Metered { response, throttle: usage.wait().map_or(Duration::ZERO, |(_, wait)| wait) })
}

async fn answer_here(
    handlers: &Handlers,
    security: &ServerSecurity,
    memory: &RequestMemory,
    request: LocalRequest,
    usage: Usage,
) -> Answer {
    let limited = |identity: &Identity, host: &Arc<str>| {
        security.rights(identity, host, || handlers.shard().controller.look(|image| Arc::clone(&image.security.acls)))
    };
    let LocalRequest { asker, frame, .. } = request;
    let mut memory = memory.reserve_small(frame.len());
    let answered = handlers.dispatcher.answer_on_behalf(&asker, &limited, frame, &mut memory, usage).await;
    answered.map_err(|Close(why)| NotAnswered { why, passes: false })
}

/// Returns the address of another broker that is registered with `host:port`; `None` for this one. Nobody else is ever
/// connected to, whatever the text is.
fn other_broker(shard: &Shard, to: &str) -> Option<Endpoint> {
    let (image, here) = (shard.image(), shard.node_id());
    let listener = &shard.config.listeners.get(shard.config.registered_listener.0)?.name;
    // An IPv6 address may stand in brackets.
    let wanted = to.replace(['[', ']'], "");
    let mut others = image.brokers.iter().filter(|(id, _)| **id != here);
    let found = others.find(|(_, broker)| {
        broker.address_for(listener).is_some_and(|(host, port)| wanted == format!("{host}:{port}"))
    });
    shard.address_of(*found?.0)
}

/// Has another broker answer a request.
async fn forward(shard: &Shard, broker: &Endpoint, request: LocalRequest) -> Answer {
    let LocalRequest { asker, frame, within, .. } = request;
    let (mut request, mut version) = (ForwardRequest { request: frame, ..ForwardRequest::default() }, 0);
    if let Asker::User { principal, address, groups } = asker {
        (request.principal, request.address) = (Some(principal.to_string()), address.to_string());
        if !groups.is_blank() {
            (request.groups.0, version) = (groups.encode().into(), WITH_GROUPS);
        }
    }
    match shard.peers.call_alone(broker, version, &request, within).await {
        Ok(ForwardResponse { error_code: 0, response, .. }) => Ok(ResponseFrame::single(response)),
        Ok(ForwardResponse { error_message, .. }) => {
            let why = error_message.unwrap_or_else(|| "it rejected the request".to_owned());
            Err(NotAnswered { why: format!("broker at {broker}: {why}"), passes: false })
        }
        Err(PeerError::Distrust(why)) => Err(NotAnswered { why, passes: false }),
        Err(PeerError::Unreachable(why) | PeerError::NoConnection(why) | PeerError::Lost(why)) => {
            Err(NotAnswered { why, passes: true })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::thread::spawn;
    use tokio::runtime::Builder;

    #[test]
    fn every_request_is_taken_and_answered() {
        let (link, to_cores) = http_link();
        let ask = |number: usize| {
            let (link, to) = (link.clone(), number.to_string());
            spawn(move || link.ask(Asker::Node, &to, Bytes::new(), Duration::from_secs(60)))
        };
        let asked: Vec<_> = (0..9).map(ask).collect();
        Builder::new_current_thread().build().expect("a runtime").block_on(async {
            for _ in &asked {
                let (request, Reply::Unmetered(answer)) = to_cores.next_request().await else { panic!("a quota") };
                answer.send(Ok(ResponseFrame::single(request.to.into()))).expect("somebody waits");
            }
        });
        for (number, thread) in asked.into_iter().enumerate() {
            assert_eq!(thread.join().expect("no panic"), Ok(Bytes::from(number.to_string())));
        }
    }

    #[test]
    fn few_requests_wait_for_cores_that_take_none() {
        let (link, _to_cores) = http_link();
        let ask = || link.ask(Asker::Node, "", Bytes::new(), Duration::ZERO).expect_err("nobody answers").why;
        assert!((0..WAITING_MAX).all(|_| ask() == "no response within 0 ms"));
        assert_eq!(ask(), "too many requests are waiting for the cores");
    }
}
