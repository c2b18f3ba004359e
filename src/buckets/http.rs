//! An HTTP/1.1 client for `object_store`, on the hyper and rustls that the rest of the broker uses. It keeps idle connections,
//! and does not follow redirects.

use crate::proxy::Proxy;
use crate::rejection::Rejection;
use coreline_security::certificates::SYSTEM_AUTHORITIES;
use http_body_util::{BodyExt, Limited};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{CONTENT_LENGTH, HOST, HeaderValue};
use hyper::{Method, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpService,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;

const CONNECT_WITHIN: Duration = Duration::from_secs(5);
const RESPONSE_WITHIN: Duration = Duration::from_secs(60);
/// S3 closes connections that are idle for about 20 seconds.
const IDLE_TIME_MAX: Duration = Duration::from_secs(15);
/// Google Cloud Storage and Cloudflare R2 accept one write of an object in this time, and respond to another with 429.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);
const IDLE_MAX: usize = 128;
/// Larger than any batch that a broker accepts by default, and than any listing.
const RESPONSE_BYTES_MAX: usize = 256 << 20;

pub(crate) type Failure = Box<dyn std::error::Error + Send + Sync>;

#[derive(Debug)]
struct Idle {
    origin: String,
    since: Instant,
    sender: SendRequest<HttpRequestBody>,
}

#[derive(Clone, Debug)]
pub(crate) struct Connector {
    tls: Arc<ClientConfig>,
    proxy: Option<Proxy>,
    idle: Arc<Mutex<Vec<Idle>>>,
}

impl Connector {
    /// Trusts the CAs in `ca_file`, or those of the system. A store that `is_plain` HTTP needs none.
    pub(crate) fn new(ca_file: Option<&str>, is_plain: bool, proxy: Option<Proxy>) -> Result<Self, String> {
        let mut roots = RootCertStore::empty();
        if let Some(file) = ca_file.or(SYSTEM_AUTHORITIES.into_iter().find(|file| std::path::Path::new(file).exists()))
        {
            let certificates =
                CertificateDer::pem_file_iter(file).map_err(|error| format!("cannot read {file}: {error}"))?;
            roots.add_parsable_certificates(certificates.flatten());
        }
        if roots.is_empty() && !is_plain {
            return Err(
                "found no CA certificates: install the system's, or set coreline.remote.storage.ca.file".to_owned()
            );
        }
        #[expect(deprecated, reason = "the alternative is a second cryptography library, in C")]
        let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let builder = builder.with_safe_default_protocol_versions().map_err(|error| error.to_string())?;
        Ok(Self {
            tls: Arc::new(builder.with_root_certificates(roots).with_no_client_auth()),
            proxy,
            idle: Arc::default(),
        })
    }

    fn take_idle(&self, origin: &str) -> Option<SendRequest<HttpRequestBody>> {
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

    async fn open(&self, uri: &Uri, proxy: Option<&Proxy>) -> Result<SendRequest<HttpRequestBody>, Failure> {
        let stream = TcpStream::connect(host_and_port(proxy.map_or(uri, |proxy| &proxy.address))?).await?;
        stream.set_nodelay(true)?;
        if is_plain(uri) {
            return speak_http(stream).await;
        }
        let name = ServerName::try_from(host_and_port(uri)?.0.to_owned())?;
        let tls = tokio_rustls::TlsConnector::from(Arc::clone(&self.tls));
        match proxy {
            Some(proxy) => speak_http(tls.connect(name, proxy.tunnel(stream, uri).await?).await?).await,
            None => speak_http(tls.connect(name, stream).await?).await,
        }
    }
}

pub(crate) fn is_plain(uri: &Uri) -> bool {
    uri.scheme_str() == Some("http")
}

pub(crate) fn host_and_port(uri: &Uri) -> Result<(&str, u16), Failure> {
    let host = uri.host().ok_or("the address has no host")?.trim_matches(['[', ']']);
    Ok((host, uri.port_u16().unwrap_or(if is_plain(uri) { 80 } else { 443 })))
}

pub(crate) async fn speak_http(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> Result<SendRequest<HttpRequestBody>, Failure> {
    let (sender, connection) = handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection.with_upgrades());
    Ok(sender)
}

/// Gives a request the form that an origin server expects, or the proxy that forwards it.
fn prepare(request: &mut HttpRequest, forwarder: Option<&Proxy>) -> Result<(), Failure> {
    let host = HeaderValue::from_str(request.uri().authority().ok_or("the address has no host")?.as_str())?;
    request.headers_mut().entry(HOST).or_insert(host);
    if matches!(*request.method(), Method::PUT | Method::POST) {
        let len = request.body().content_length();
        request.headers_mut().entry(CONTENT_LENGTH).or_insert(len.into());
    }
    match forwarder {
        Some(proxy) => proxy.authorize(request),
        None => *request.uri_mut() = request.uri().path_and_query().map_or("/", |path| path.as_str()).parse()?,
    }
    Ok(())
}

#[async_trait::async_trait]
impl HttpService for Connector {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let uri = request.uri().clone();
        let origin = format!("{:?} {:?}", uri.scheme(), uri.authority());
        let proxy = self.proxy.as_ref().filter(|proxy| proxy.serves(&uri));
        prepare(&mut request, proxy.filter(|_| is_plain(&uri)))
            .map_err(|error| HttpError::new_boxed(HttpErrorKind::Unknown, error))?;
        let mut sender = match self.take_idle(&origin) {
            Some(sender) => sender,
            None => {
                let opened =
                    timeout(CONNECT_WITHIN, self.open(&uri, proxy)).await.unwrap_or_else(|late| Err(late.into()));
                opened.map_err(|error| HttpError::new_boxed(HttpErrorKind::Connect, error))?
            }
        };
        let method = request.method().clone();
        let exchange = async {
            let (head, body) = sender.send_request(request).await?.into_parts();
            let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await?.to_bytes();
            Ok::<_, Failure>((head, body))
        };
        let response =
            timeout(RESPONSE_WITHIN, exchange).await.map_err(|late| HttpError::new(HttpErrorKind::Timeout, late))?;
        let (head, body) = response.map_err(|error| HttpError::new_boxed(HttpErrorKind::Interrupted, error))?;
        self.keep_idle(Idle { origin, since: Instant::now(), sender });
        if let Some(rejection) = Rejection::of(&format!("{method} {}", uri.path()), head.status, &head.headers, &body) {
            return Err(HttpError::new(HttpErrorKind::Unknown, rejection));
        }
        if head.status == StatusCode::TOO_MANY_REQUESTS {
            // `object_store` repeats the request, but would use up its retries within that time.
            tokio::time::sleep(WRITE_INTERVAL).await;
        }
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}
