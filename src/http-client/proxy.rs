//! An HTTP proxy, which forwards plain requests, or opens tunnels with `CONNECT`.

use crate::client::{Body, Stream, host_and_port, is_plain, speak_http};
use crate::{Failure, HttpError};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::client::conn::http1::Builder;
use hyper::header::{HOST, HeaderValue, PROXY_AUTHORIZATION};
use hyper::{Request, Uri};
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;

/// The way to a server.
#[derive(Clone, Copy, Debug)]
pub enum Via<'a> {
    /// No proxy.
    Direct,
    /// The proxy forwards a plain request, and tunnels TLS.
    Proxy(&'a Proxy),
    /// The proxy tunnels any request.
    Tunnel(&'a Proxy),
}

impl<'a> Via<'a> {
    pub(crate) const fn proxy(self) -> Option<&'a Proxy> {
        match self {
            Self::Direct => None,
            Self::Proxy(proxy) | Self::Tunnel(proxy) => Some(proxy),
        }
    }

    /// Returns true if the proxy reads the request.
    pub(crate) fn forwards(self, uri: &Uri) -> bool {
        matches!(self, Self::Proxy(_)) && is_plain(uri)
    }
}

/// The address of a proxy, and the credentials for it.
#[derive(Clone, Debug)]
pub struct Proxy {
    /// Without the user and the password.
    pub(crate) address: Uri,
    authorization: Option<HeaderValue>,
}

/// Returns the header for basic authentication with `user:password`, or with a user that has no password.
pub(crate) fn basic(user: &[u8]) -> HeaderValue {
    let credentials = [user, if user.contains(&b':') { b"" } else { b":" }].concat();
    let mut value = HeaderValue::try_from(format!("Basic {}", STANDARD.encode(credentials))).expect("base64 is ASCII");
    value.set_sensitive(true);
    value
}

impl Proxy {
    /// Parses `http://host:port` or `http://user:password@host:port`; `None` if the URL has another form.
    pub fn parse(url: &str) -> Option<Self> {
        let rest = url.strip_prefix("http://")?;
        let (user, host) = rest.rsplit_once('@').map_or((None, rest), |(user, host)| (Some(user), host));
        let address = format!("http://{host}").parse::<Uri>().ok().filter(|uri| uri.port().is_some())?;
        Some(Self { address, authorization: user.map(|user| basic(&percent_decode_str(user).collect::<Vec<u8>>())) })
    }

    /// Adds the credentials to a request that the proxy reads.
    pub(crate) fn authorize(&self, request: &mut Request<Body>) {
        request.headers_mut().extend(self.authorization.clone().map(|value| (PROXY_AUTHORIZATION, value)));
    }

    /// Turns a connection to the proxy into one to the server of `uri`.
    pub(crate) async fn tunnel(&self, stream: Box<dyn Stream>, uri: &Uri) -> Result<Box<dyn Stream>, Failure> {
        let target = format!("{}:{}", uri.host().unwrap_or_default(), host_and_port(uri).1);
        let mut request = Request::connect(&target).header(HOST, &target).body(Body::default())?;
        self.authorize(&mut request);
        // Some proxies know the names of headers only as they are usually written.
        let mut sender = speak_http(Builder::new().title_case_headers(true), stream).await?;
        let response = sender.send_request(request).await?;
        if !response.status().is_success() {
            return Err(HttpError::Tunnel(response.status()).into());
        }
        Ok(Box::new(TokioIo::new(hyper::upgrade::on(response).await?)))
    }
}
