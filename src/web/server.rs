//! Accepts connections, reads requests and writes answers, for whatever is served. Everything is bounded: connections,
//! their time, headers and bodies.

mod client_certificates;
mod connection_limit;
mod reverse_proxy;
mod write_timeout;

use super::answer::{Answer, AnswerBody, Refusal};
use super::request::{Asked, Head, Params, parts_of};
use super::{User, metrics, now};
use crate::tasks;
use bytes::Bytes;
use client_certificates::ClientCertificates;
use connection_limit::Slots;
use coreline_config::HttpListener;
use coreline_formats::Error;
use coreline_io::Blocking;
use coreline_node::security::audit;
use coreline_node::security::tls::HttpCertificate;
use coreline_security::acl_hosts::Hosts;
use coreline_security::tls_errors;
use futures_util::future::{Either, LocalBoxFuture, select};
use http_body_util::{BodyExt, Limited};
use hyper::body::{Body as _, Incoming, SizeHint};
use hyper::header::{CONNECTION, HeaderName, HeaderValue};
use hyper::http::request::Parts;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use write_timeout::WriteTimeout;

pub(crate) use connection_limit::Slot;
pub(crate) use reverse_proxy::Prefix;

/// The default limit on open connections. At the limit, idle connections are closed for new ones: see [`slots`].
const CONNECTIONS_MAX: usize = 256;
/// Once fewer slots are free, each connection ends after its response. The client then knows, whereas an eviction may cross
/// its next request.
const FREE_MIN: usize = 64;
/// How long a connection without a request is safe from eviction. New clients wait that long at most for idle ones.
const IDLE_GRACE: Duration = Duration::from_millis(100);
/// The same for a connection in the middle of a TLS handshake, a request body or a large response.
const TRANSFER_GRACE: Duration = Duration::from_secs(2);
/// How long a connection may last. Browsers open another one when they need it.
const CONNECTION_MAX: Duration = Duration::from_secs(3600);
/// How long the last answer may take then.
const LAST_ANSWER_MAX: Duration = Duration::from_secs(60);
/// How long a TLS handshake may take.
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);
/// How long a client may take for the headers of a request, and wait with an open connection before the next one.
const HEAD_MAX: Duration = Duration::from_secs(30);
/// The largest size of a request's headers.
const HEAD_BYTES_MAX: usize = 32 << 10;
/// The size of a connection's buffers.
const BUFFER_BYTES: usize = 64 << 10;
/// How long a client may take for the body of a request.
pub(crate) const BODY_MAX: Duration = Duration::from_secs(30);
/// How long a client may read nothing of a response, whose memory it holds meanwhile.
const WRITE_STALL_MAX: Duration = Duration::from_secs(60);
/// The largest body: schemas with everything that they refer to.
const BODY_BYTES_MAX: usize = 8 << 20;
/// The memory for all bodies that are larger than the buffer of their connection. Others wait until there is room.
const BODIES_BYTES_MAX: usize = coreline_config::HTTP_BODIES_BYTES;
/// How long to wait after an accept has failed.
const ACCEPT_AGAIN: Duration = Duration::from_millis(500);

/// What a server serves.
pub trait Site {
    /// Changes the HTTP options of a new connection.
    fn configure(&self, _http: &mut Builder) {}

    /// Returns the response to a request that the site rejects by its method or path alone, before any other check.
    fn screen(&self, _request: &Parts) -> Option<Answer> {
        None
    }

    /// Finds out who sends a request, before its body is read.
    ///
    /// # Errors
    /// The client must log in, or its password is wrong.
    fn user<'a>(&'a self, head: &'a Head) -> LocalBoxFuture<'a, Result<User, Refusal>>;

    /// Reads the body of a request, and answers it. A site overrides this to apply limits of its own, or to process a body
    /// while it arrives.
    ///
    /// # Errors
    /// See [`Site::answer`].
    fn receive<'a>(&'a self, request: Unread<'a>) -> LocalBoxFuture<'a, Result<Answer, Refusal>> {
        Box::pin(async move {
            let Unread { head, user, body, slot, server } = request;
            // The room is free again once there is an answer.
            let (body, _room) = server.read(body).await?;
            slot.work();
            self.answer(&Asked { head, body, user }).await
        })
    }

    /// Answers a request.
    ///
    /// # Errors
    /// See [`Refusal`]. [`Site::refused`] shows it.
    fn answer<'a>(&'a self, asked: &'a Asked) -> LocalBoxFuture<'a, Result<Answer, Refusal>>;

    /// Shows a refusal to the client of a path.
    fn refused(&self, path: &[String], refusal: Refusal) -> Answer;
}

/// An authenticated request whose body has not been read.
#[derive(Debug)]
pub struct Unread<'a> {
    pub(crate) head: Head,
    pub(crate) user: User,
    pub(crate) body: Incoming,
    /// The connection may be evicted until [`Slot::work`] is called.
    pub(crate) slot: &'a Slot,
    server: &'a Server,
}

/// The certificate of a server.
#[derive(Debug)]
pub struct Tls(pub HttpCertificate);

impl Tls {
    async fn acceptor(&self) -> std::io::Result<TlsAcceptor> {
        // Files are read on this thread: they are small, and nobody waits for microseconds here.
        self.0.current(now(), &Blocking::inline()).await.map(TlsAcceptor::from).map_err(std::io::Error::other)
    }
}

/// The other end of a connection.
#[derive(Debug)]
struct Peer {
    address: SocketAddr,
    /// The user whom its certificate names.
    certified_user: Option<Arc<str>>,
}

/// See the [module](self). It runs in a [`LocalSet`](tokio::task::LocalSet).
pub struct Server {
    site: Rc<dyn Site>,
    tls: Option<Tls>,
    /// Refuses clients that call this machine by another name than `localhost` or its address.
    only_local_names: bool,
    /// The exceptions to that.
    allowed_hosts: Vec<String>,
    trusted_proxies: Vec<Hosts>,
    certificates: Option<ClientCertificates>,
    /// True for the HTTP listener of a node, which has [`metrics`].
    is_measured: bool,
    slots: Rc<Slots>,
    /// The bytes that large bodies may still take.
    room: Semaphore,
}

impl std::fmt::Debug for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Server").field("tls", &self.tls.is_some()).finish_non_exhaustive()
    }
}

impl Server {
    /// Creates a server for a site. With `only_local_names`, it must be called `localhost` or by an address: see
    /// [`Head::check_local_name`].
    pub fn new(site: Rc<dyn Site>, tls: Option<Tls>, only_local_names: bool) -> Self {
        Self {
            site,
            tls,
            only_local_names,
            allowed_hosts: Vec::new(),
            trusted_proxies: Vec::new(),
            certificates: None,
            is_measured: false,
            slots: Slots::new(CONNECTIONS_MAX),
            room: Semaphore::new(BODIES_BYTES_MAX),
        }
    }

    /// Creates the server of `coreline.http.listener`.
    pub(super) async fn of_node(site: Rc<dyn Site>, http: &HttpListener) -> Result<Self, Error> {
        let (mut tls, mut certificates) = (None, None);
        if let Some(settings) = &http.tls {
            tls = Some(Tls(HttpCertificate::load(settings, &Blocking::inline()).await?));
            certificates = ClientCertificates::of(settings)?;
        }
        Ok(Self {
            allowed_hosts: http.allowed_hosts.clone(),
            trusted_proxies: http.trusted_proxies.clone(),
            certificates,
            is_measured: true,
            ..Self::new(site, tls, http.is_loopback() && !http.needs_login)
        })
    }

    fn count_connections(&self) {
        if self.is_measured {
            metrics::note_connections(self.slots.taken());
        }
    }

    /// Sets the limit on open connections.
    #[must_use]
    pub(crate) fn with_connections_max(self, connections_max: usize) -> Self {
        Self { slots: Slots::new(connections_max), ..self }
    }

    /// Accepts connections until the future is dropped.
    pub async fn serve(self, listener: TcpListener) {
        let server = Rc::new(self);
        loop {
            server.count_connections();
            match listener.accept().await {
                Ok((stream, peer)) => {
                    let (slot, server) = (server.slots.acquire().await, Rc::clone(&server));
                    tasks::spawn_local(async move {
                        {
                            let served = server.serve_connection(stream, (peer, &slot), sleep(CONNECTION_MAX));
                            select(pin!(slot.evicted()), pin!(served)).await;
                        }
                        drop(slot);
                        server.count_connections();
                    });
                }
                Err(error) => {
                    tracing::warn!("failed to accept an HTTP connection: {error}");
                    sleep(ACCEPT_AGAIN).await;
                }
            }
        }
    }

    /// Serves a connection until the client ends it, or `end` is there.
    async fn serve_connection(
        &self,
        stream: TcpStream,
        (peer, slot): (SocketAddr, &Slot),
        end: impl Future<Output = ()>,
    ) {
        // Without this, answers are only slower.
        let _ = stream.set_nodelay(true);
        slot.wait_for_client(IDLE_GRACE);
        let mut client = Peer { address: peer, certified_user: None };
        let Some(tls) = &self.tls else { return self.serve_stream(stream, (&client, slot), end).await };
        let handshake = async {
            stream.peek(&mut [0]).await?;
            slot.wait_for_client(TRANSFER_GRACE);
            tls.acceptor().await?.accept(stream).await
        };
        match timeout(HANDSHAKE_MAX, handshake).await {
            Ok(Ok(stream)) => {
                // The certificate of a proxy must not make all its clients one user.
                if let Some(certificates) = &self.certificates
                    && let Some([certificate, ..]) = stream.get_ref().1.peer_certificates()
                    && !reverse_proxy::is_trusted(&self.trusted_proxies, peer)
                {
                    match certificates.user_of(certificate) {
                        Ok(name) => {
                            audit::http::logged_in(peer, "TLS", &name);
                            client.certified_user = Some(name);
                        }
                        Err(why) => return certificates.log_failure(peer, why.message()),
                    }
                }
                slot.wait_for_client(IDLE_GRACE);
                self.serve_stream(stream, (&client, slot), end).await;
            }
            Ok(Err(error)) => match self.certificates.as_ref().zip(tls_errors::cause(&error)) {
                Some((certificates, cause)) => certificates.log_failure(peer, &tls_errors::of_client(cause)),
                None => tracing::debug!(%peer, "TLS handshake with an HTTP client failed: {error}"),
            },
            Err(_) => tracing::debug!(%peer, "TLS handshake with an HTTP client timed out"),
        }
    }

    async fn serve_stream(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        (peer, slot): (&Peer, &Slot),
        end: impl Future<Output = ()>,
    ) {
        let answer = move |request: Request<Incoming>| async move {
            Ok::<_, Infallible>(self.respond(request, peer, slot).await)
        };
        let mut http = Builder::new();
        http.timer(TokioTimer::new()).header_read_timeout(HEAD_MAX);
        http.max_header_size(HEAD_BYTES_MAX).max_buf_size(BUFFER_BYTES);
        self.site.configure(&mut http);
        let stream = TokioIo::new(WriteTimeout::new(stream, WRITE_STALL_MAX));
        let connection = pin!(http.serve_connection(stream, service_fn(answer)));
        let served = match select(connection, pin!(end)).await {
            Either::Left((served, _)) => served,
            Either::Right(((), mut connection)) => {
                // A client that waits for an answer still gets it: it may have changed something.
                connection.as_mut().graceful_shutdown();
                timeout(LAST_ANSWER_MAX, connection).await.unwrap_or(Ok(()))
            }
        };
        if let Err(error) = served {
            tracing::debug!(peer = %peer.address, "an HTTP connection closed unexpectedly: {error}");
        }
    }

    async fn respond(&self, request: Request<Incoming>, peer: &Peer, slot: &Slot) -> Response<AnswerBody> {
        slot.work();
        let mut answer = self.route(request, peer, slot).await;
        let is_stream = match &answer.body {
            AnswerBody::Whole(body) => {
                slot.wait_for_client(if body.len() > BUFFER_BYTES { TRANSFER_GRACE } else { IDLE_GRACE });
                false
            }
            // It keeps its slot, and must not stay behind as an idle connection. Sites limit the number of streams.
            AnswerBody::Stream(_) => true,
        };
        if is_stream {
            // Otherwise nginx holds events back until its buffer is full.
            answer = answer.with(HeaderName::from_static("x-accel-buffering"), HeaderValue::from_static("no"));
        }
        let is_last = is_stream || self.slots.free() < FREE_MIN;
        let answer = if is_last { answer.with(CONNECTION, HeaderValue::from_static("close")) } else { answer };
        answer.into_response()
    }

    async fn route(&self, request: Request<Incoming>, peer: &Peer, slot: &Slot) -> Answer {
        let (parts, body) = request.into_parts();
        if let Some(rejection) = self.site.screen(&parts) {
            return rejection;
        }
        let query = Params::parse(parts.uri.query().unwrap_or_default().as_bytes());
        let path = match parts_of(parts.uri.path()) {
            Ok(path) => path,
            Err(refusal) => return self.site.refused(&[], refusal),
        };
        let (began, prefix) = (Instant::now(), Prefix::of(&parts.headers));
        let answered = match reverse_proxy::client(&self.trusted_proxies, peer.address, &parts.headers) {
            Ok(client) => {
                let (method, path, certified_user) = (parts.method, path.clone(), peer.certified_user.clone());
                self.answer(
                    Head { method, path, query, headers: parts.headers, peer: client, certified_user },
                    body,
                    slot,
                )
                .await
            }
            Err(refusal) => Err(refusal),
        };
        let answer = answered.unwrap_or_else(|refusal| self.site.refused(&path, refusal));
        if self.is_measured {
            metrics::note_response(&path, answer.status, began.elapsed());
        }
        prefix.add_to(answer)
    }

    async fn answer(&self, head: Head, body: Incoming, slot: &Slot) -> Result<Answer, Refusal> {
        if self.only_local_names && !head.calls_one_of(&self.allowed_hosts) {
            head.check_local_name()?;
        }
        head.check_origin()?;
        let user = self.site.user(&head).await?;
        // Nothing has changed yet, so an eviction is still harmless.
        slot.wait_for_client(TRANSFER_GRACE);
        self.site.receive(Unread { head, user, body, slot, server: self }).await
    }

    /// Reads a body. Returns the room that it takes, too.
    async fn read(&self, body: Incoming) -> Result<(Bytes, Option<SemaphorePermit<'_>>), Refusal> {
        let too_large = || {
            let why = format!("the body is too large: expected at most {} MiB", BODY_BYTES_MAX >> 20);
            Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, why)
        };
        let size = body.size_hint();
        if size.lower() > BODY_BYTES_MAX as u64 {
            return Err(too_large());
        }
        let read = async {
            let room = match room_for(&size) {
                0 => None,
                bytes => self.room.acquire_many(bytes).await.ok(),
            };
            (Limited::new(body, BODY_BYTES_MAX).collect().await, room)
        };
        match timeout(BODY_MAX, read).await {
            Ok((Ok(body), room)) => Ok((body.to_bytes(), room)),
            Ok((Err(error), _)) if error.is::<http_body_util::LengthLimitError>() => Err(too_large()),
            Ok((Err(error), _)) => Err(Refusal::wrong(format!("failed to read the request body: {error}"))),
            Err(_) => Err(Refusal::new(StatusCode::REQUEST_TIMEOUT, "timed out reading the request body")),
        }
    }
}

/// Returns the bytes that a body takes besides the buffer of its connection. One of unknown length may be as large as any.
fn room_for(size: &SizeHint) -> u32 {
    let bytes = size.upper().map_or(BODY_BYTES_MAX, |bytes| bytes.min(BODY_BYTES_MAX as u64) as usize);
    if bytes > BUFFER_BYTES { bytes as u32 } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};
    use tokio::sync::Notify;
    use tokio::task::{LocalSet, spawn_blocking, spawn_local};

    /// A request of a client that keeps its connection.
    const KEEPS: &str = "GET / HTTP/1.1\r\nhost: a\r\n\r\n";
    /// A request that does not say how long its body is.
    const CHUNKED: &str = "POST / HTTP/1.1\r\nhost: a\r\nconnection: close\r\ntransfer-encoding: chunked\r\n\r\n\
                           2\r\nhi\r\n0\r\n\r\n";

    /// Answers with what was asked, but not to `/refused`.
    struct Echo;

    impl Site for Echo {
        fn user<'a>(&'a self, head: &'a Head) -> LocalBoxFuture<'a, Result<User, Refusal>> {
            Box::pin(async move { Ok(User::stranger(head.peer)) })
        }

        fn answer<'a>(&'a self, asked: &'a Asked) -> LocalBoxFuture<'a, Result<Answer, Refusal>> {
            Box::pin(async move {
                let body = String::from_utf8_lossy(&asked.body);
                match asked.parts()[..] {
                    ["refused"] => Err(Refusal::wrong("no")),
                    _ => Ok(Answer::text(StatusCode::OK, format!("{} {:?} {body}", asked.head.method, asked.parts()))),
                }
            })
        }

        fn refused(&self, _path: &[String], refusal: Refusal) -> Answer {
            refusal.into_text()
        }
    }

    /// Answers when its connection should have ended.
    #[derive(Default)]
    struct Late {
        was_asked: Notify,
        has_ended: Notify,
    }

    impl Site for Late {
        fn user<'a>(&'a self, head: &'a Head) -> LocalBoxFuture<'a, Result<User, Refusal>> {
            Box::pin(async move { Ok(User::stranger(head.peer)) })
        }

        fn answer<'a>(&'a self, _asked: &'a Asked) -> LocalBoxFuture<'a, Result<Answer, Refusal>> {
            Box::pin(async move {
                self.was_asked.notify_one();
                self.has_ended.notified().await;
                Ok(Answer::text(StatusCode::OK, "late"))
            })
        }

        fn refused(&self, _path: &[String], refusal: Refusal) -> Answer {
            refusal.into_text()
        }
    }

    async fn listen() -> (TcpListener, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound");
        (listener, address)
    }

    /// Sends a request on a connection of its own, and returns what comes until the server ends that.
    fn exchange(address: SocketAddr, request: &str) -> String {
        let mut stream = std::net::TcpStream::connect(address).expect("it listens");
        stream.write_all(request.as_bytes()).expect("sent");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("an answer");
        answer
    }

    /// Returns the answers of a server that accepts `places` connections at a time.
    fn ask(only_local_names: bool, places: usize, requests: &'static [&'static str]) -> Vec<String> {
        let runtime = super::super::runtime().expect("a runtime");
        LocalSet::new().block_on(&runtime, async {
            let (listener, address) = listen().await;
            let server = Server::new(Rc::new(Echo), None, only_local_names).with_connections_max(places);
            // One large body has room.
            server.room.forget_permits(BODIES_BYTES_MAX - BODY_BYTES_MAX);
            spawn_local(server.serve(listener));
            let client = spawn_blocking(move || requests.iter().map(|request| exchange(address, request)).collect());
            client.await.expect("the client ends")
        })
    }

    #[test]
    fn requests_are_read_answered_and_refused() {
        let answers = ask(
            false,
            CONNECTIONS_MAX,
            &[
                "GET /a%20b?c HTTP/1.1\r\nhost: example.org\r\nconnection: close\r\n\r\n",
                "POST /d HTTP/1.1\r\nhost: a\r\nconnection: close\r\ncontent-length: 2\r\n\r\nhi",
                "POST /d HTTP/1.1\r\nhost: a\r\norigin: http://b\r\nconnection: close\r\ncontent-length: 0\r\n\r\n",
                "GET /refused HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n",
                "POST /d HTTP/1.1\r\nhost: a\r\nconnection: close\r\ncontent-length: 99999999\r\n\r\n",
            ],
        );
        let ends = ["GET [\"a b\"] \n", "POST [\"d\"] hi\n", "from the console itself\n", "no\n", "at most 8 MiB\n"];
        for (answer, (status, end)) in answers.iter().zip([200, 200, 403, 400, 413].into_iter().zip(ends)) {
            assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")) && answer.ends_with(end), "{answer}");
            assert!(answer.contains("content-security-policy: default-src 'none'"), "{answer}");
        }
    }

    #[test]
    fn large_bodies_share_their_room() {
        let sizes = [0, BUFFER_BYTES as u64, BUFFER_BYTES as u64 + 1, u64::MAX].map(SizeHint::with_exact);
        let room = [0, 0, BUFFER_BYTES as u32 + 1, BODY_BYTES_MAX as u32];
        assert_eq!(sizes.map(|size| room_for(&size)), room);
        assert_eq!(room_for(&SizeHint::default()), BODY_BYTES_MAX as u32);
        // Its length is unknown, so it takes all the room that there is, and returns it.
        let answers = ask(false, CONNECTIONS_MAX, &[CHUNKED, CHUNKED]);
        assert!(answers.iter().all(|answer| answer.ends_with(" hi\n")), "{answers:?}");
    }

    #[test]
    fn a_listener_for_this_machine_has_no_other_name() {
        let requests = &[
            "GET / HTTP/1.1\r\nhost: localhost:1\r\nconnection: close\r\n\r\n",
            "GET / HTTP/1.1\r\nhost: example.org\r\nconnection: close\r\n\r\n",
        ];
        let answers = ask(true, CONNECTIONS_MAX, requests);
        assert!(answers[0].starts_with("HTTP/1.1 200 ") && answers[1].starts_with("HTTP/1.1 421 "), "{answers:?}");
    }

    #[test]
    fn nobody_keeps_one_of_the_last_places() {
        let answers = ask(false, FREE_MIN, &[KEEPS, KEEPS]);
        assert!(answers.iter().all(|answer| answer.contains("\r\nconnection: close\r\n")), "{answers:?}");
    }

    #[test]
    fn a_connection_ends_after_its_last_answer() {
        let runtime = super::super::runtime().expect("a runtime");
        LocalSet::new().block_on(&runtime, async {
            let (listener, address) = listen().await;
            let client = spawn_blocking(move || exchange(address, KEEPS));
            let (stream, peer) = listener.accept().await.expect("the client connects");
            let site = Rc::new(Late::default());
            let end = async {
                site.was_asked.notified().await;
                site.has_ended.notify_one();
            };
            let server = Server::new(site.clone(), None, false);
            server.serve_connection(stream, (peer, &server.slots.acquire().await), end).await;
            let answer = client.await.expect("the client ends");
            assert!(answer.ends_with("\r\n\r\nlate\n"), "{answer}");
        });
    }

    #[test]
    fn a_request_in_progress_is_not_evicted() {
        let runtime = super::super::runtime().expect("a runtime");
        LocalSet::new().block_on(&runtime, async {
            let (listener, address) = listen().await;
            let site = Rc::new(Late::default());
            spawn_local(Server::new(site.clone(), None, false).with_connections_max(2).serve(listener));
            let client = spawn_blocking(move || exchange(address, KEEPS));
            site.was_asked.notified().await;
            let evicted = spawn_blocking(move || {
                let [mut idle, _next] = [(); 2].map(|()| std::net::TcpStream::connect(address).expect("it listens"));
                idle.set_read_timeout(Some(HEAD_MAX / 2)).expect("a timeout");
                idle.read(&mut [0]).ok()
            });
            assert_eq!(evicted.await.expect("the client ends"), Some(0), "the newer, idle connection is closed");
            site.has_ended.notify_one();
            let answer = client.await.expect("the client ends");
            assert!(answer.ends_with("\r\n\r\nlate\n"), "{answer}");
        });
    }
}
