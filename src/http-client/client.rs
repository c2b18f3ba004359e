//! Sends requests, and keeps idle connections for the next ones.
//!
//! The pooled client of `hyper-util` would need an adapter that is longer than this pool: its connector knows only the address,
//! whereas a request here chooses its proxy, and has one time limit for the connection and another for the response.

use crate::proxy::{Via, basic};
use crate::small_copies::SmallCopies;
use crate::{Failure, HttpError};
use bytes::Bytes;
use http_body_util::BodyExt;
use http_body_util::combinators::BoxBody;
use hyper::body::{Body as _, Incoming};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper::header::{AUTHORIZATION, CONTENT_LENGTH, HOST, HeaderValue, TRANSFER_ENCODING};
use hyper::{Method, Request, Response, Uri};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{Instant, timeout};

/// S3 closes connections that are idle for about 20 seconds.
const IDLE_TIME_MAX: Duration = Duration::from_secs(15);
const IDLE_MAX: usize = 128;
/// The most memory that is reserved for a response because of its header alone.
const RESERVED_BYTES_MAX: usize = 16 << 20;

/// The body of a request, whose length is known. One type for all callers, so that hyper is compiled once.
pub(crate) type Body = BoxBody<Bytes, Failure>;

/// The limits of each request.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// How long the connection may take to open, including the name lookup, a tunnel and the TLS handshake.
    pub connect_within: Duration,
    /// How long the whole response may take after that.
    pub response_within: Duration,
    /// The largest body of a response.
    pub response_bytes: usize,
}

#[derive(Debug)]
struct Idle {
    origin: String,
    since: Instant,
    sender: SendRequest<Body>,
}

/// Clones share their idle connections.
#[derive(Clone, Debug)]
pub struct Client {
    tls: Option<Arc<ClientConfig>>,
    limits: Limits,
    idle: Arc<Mutex<Vec<Idle>>>,
    on_copy: fn(usize),
}

impl Client {
    /// Creates a client. Without `tls`, it can open only `http://` addresses.
    pub fn new(tls: Option<Arc<ClientConfig>>, limits: Limits) -> Self {
        Self { tls, limits, idle: Arc::default(), on_copy: |_| {} }
    }

    /// Calls `on_copy` with the length of each piece that is copied, which is at most 64 KiB.
    #[must_use]
    pub fn with_copy_hook(self, on_copy: fn(usize)) -> Self {
        Self { on_copy, ..self }
    }

    /// Sends a request once, and reads the whole response. All requests to one server must take the same way.
    pub async fn send(&self, mut request: Request<Body>, via: Via<'_>) -> Result<Response<Bytes>, HttpError> {
        let uri = request.uri().clone();
        let origin = format!("{:?} {:?}", uri.scheme(), uri.authority());
        prepare(&mut request, via).map_err(HttpError::Invalid)?;
        let mut sender = match self.take_idle(&origin) {
            Some(sender) => sender,
            None => {
                let late = |_| HttpError::Connect("the connection attempt timed out".into());
                let opened = timeout(self.limits.connect_within, self.open(&uri, via)).await.map_err(late)?;
                opened.map_err(|error| error.downcast().map_or_else(HttpError::Connect, |refusal| *refusal))?
            }
        };
        let exchange =
            async { read(sender.send_request(request).await?, self.limits.response_bytes, self.on_copy).await };
        let response = timeout(self.limits.response_within, exchange).await.map_err(|_| HttpError::Timeout)??;
        self.keep_idle(Idle { origin, since: Instant::now(), sender });
        Ok(response)
    }

    fn take_idle(&self, origin: &str) -> Option<SendRequest<Body>> {
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        idle.retain(|connection| connection.since.elapsed() < IDLE_TIME_MAX && !connection.sender.is_closed());
        let newest = idle.iter().rposition(|connection| connection.origin == origin && connection.sender.is_ready())?;
        Some(idle.remove(newest).sender)
    }

    fn keep_idle(&self, connection: Idle) {
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        if idle.len() < IDLE_MAX {
            idle.push(connection);
        }
    }

    async fn open(&self, uri: &Uri, via: Via<'_>) -> Result<SendRequest<Body>, Failure> {
        let first_hop = via.proxy().map_or(uri, |proxy| &proxy.address);
        let socket = connect(host_and_port(first_hop), self.limits.connect_within).await?;
        socket.set_nodelay(true)?;
        coreline_io::keepalive::for_outgoing(&socket)?;
        let mut stream: Box<dyn Stream> = Box::new(SmallCopies { socket, on_copy: self.on_copy });
        if let Some(proxy) = via.proxy().filter(|_| !via.forwards(uri)) {
            stream = proxy.tunnel(stream, uri).await?;
        }
        if !is_plain(uri) {
            let tls = tokio_rustls::TlsConnector::from(self.tls.clone().ok_or("the client has no TLS settings")?);
            stream = Box::new(tls.connect(ServerName::try_from(host_and_port(uri).0.to_owned())?, stream).await?);
        }
        speak_http(&Builder::new(), stream).await
    }
}

/// A socket, a tunnel, or TLS in either.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Returns true for an `http://` address.
pub fn is_plain(uri: &Uri) -> bool {
    uri.scheme_str() == Some("http")
}

fn default_port(uri: &Uri) -> u16 {
    if is_plain(uri) { 80 } else { 443 }
}

pub(crate) fn host_and_port(uri: &Uri) -> (&str, u16) {
    (uri.host().unwrap_or_default().trim_matches(['[', ']']), uri.port_u16().unwrap_or(default_port(uri)))
}

/// Connects to the first address of a host that accepts. Each but the last gets half of the time that is left, so that one
/// whose packets are dropped does not hide the others.
async fn connect(server: (&str, u16), within: Duration) -> io::Result<TcpStream> {
    let began = Instant::now();
    let addresses: Vec<_> = lookup_host(server).await?.collect();
    let (last, others) = addresses.split_last().ok_or_else(|| io::Error::other("the host has no address"))?;
    for address in others {
        if let Ok(Ok(socket)) = timeout(within.saturating_sub(began.elapsed()) / 2, TcpStream::connect(address)).await {
            return Ok(socket);
        }
    }
    TcpStream::connect(last).await
}

pub(crate) async fn speak_http(options: &Builder, stream: Box<dyn Stream>) -> Result<SendRequest<Body>, Failure> {
    let (sender, connection) = options.handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection.with_upgrades());
    Ok(sender)
}

/// Gives a request the form that an origin server expects, or the proxy that forwards it.
fn prepare(request: &mut Request<Body>, via: Via<'_>) -> Result<(), Failure> {
    let uri = request.uri().clone();
    let host = uri.host().filter(|_| matches!(uri.scheme_str(), Some("http" | "https")));
    let host = host.ok_or("expected an http:// or https:// address")?;
    let port = uri.port_u16().filter(|port| *port != default_port(&uri)).map(|port| format!(":{port}"));
    request.headers_mut().entry(HOST).or_insert(HeaderValue::try_from(host.to_owned() + &port.unwrap_or_default())?);
    if let Some((user, _)) = uri.authority().and_then(|authority| authority.as_str().rsplit_once('@')) {
        request.headers_mut().entry(AUTHORIZATION).or_insert(basic(user.as_bytes()));
    }
    if matches!(*request.method(), Method::PUT | Method::POST) {
        let length = request.body().size_hint().exact().ok_or("the length of the body is unknown")?;
        request.headers_mut().entry(CONTENT_LENGTH).or_insert(length.into());
    }
    match via.proxy().filter(|_| via.forwards(&uri)) {
        Some(proxy) => proxy.authorize(request),
        None => *request.uri_mut() = uri.path_and_query().map_or("/".to_owned(), ToString::to_string).parse()?,
    }
    Ok(())
}

async fn read(
    response: Response<Incoming>,
    bytes_max: usize,
    on_copy: fn(usize),
) -> Result<Response<Bytes>, HttpError> {
    let (head, mut body) = response.into_parts();
    let ends_with_connection =
        !head.headers.contains_key(CONTENT_LENGTH) && !head.headers.contains_key(TRANSFER_ENCODING);
    // Many servers close a connection without the last message of TLS.
    let is_closed = |cause: &io::Error| {
        matches!(cause.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionAborted | ErrorKind::ConnectionReset)
    };
    let announced = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
    if announced > bytes_max {
        return Err(HttpError::TooLarge(bytes_max));
    }
    let mut bytes = Vec::with_capacity(announced.min(RESERVED_BYTES_MAX));
    while let Some(frame) = body.frame().await {
        let part = match frame.map_err(HttpError::from) {
            Err(error) if ends_with_connection && error.io_cause().is_some_and(is_closed) => break,
            frame => frame?.into_data().unwrap_or_default(),
        };
        if bytes.len() + part.len() > bytes_max {
            return Err(HttpError::TooLarge(bytes_max));
        }
        bytes.extend_from_slice(&part);
        on_copy(part.len());
    }
    Ok(Response::from_parts(head, bytes.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// It opens no connection.
    #[test]
    fn an_address_becomes_a_target_and_headers() {
        let prepared = |url: &str| {
            let mut request = Request::get(url).body(Body::default()).expect("a URL");
            prepare(&mut request, Via::Direct).ok()?;
            let header = |name| request.headers().get(name).map_or("-", |value| value.to_str().expect("ASCII"));
            Some(format!("{} {} {}", request.uri(), header(HOST), header(AUTHORIZATION)))
        };
        for (url, expected) in [
            ("HTTPS://localhost:443", Some("/ localhost -")),
            ("http://[::1]:443?a=b", Some("/?a=b [::1]:443 -")),
            ("http://me:pass@localhost/a//b", Some("/a//b localhost Basic bWU6cGFzcw==")),
            ("ftp://localhost/", None),
            ("/keys", None),
        ] {
            assert_eq!(prepared(url).as_deref(), expected, "{url}");
        }
    }
}
