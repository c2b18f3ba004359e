//! An HTTP proxy. It forwards plain requests, and tunnels TLS with `CONNECT`.

use crate::http::{Failure, host_and_port, is_plain, speak_http};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use coreline_config::tiering::PROXY;
use hyper::header::{HOST, HeaderValue, PROXY_AUTHORIZATION};
use hyper::upgrade::Upgraded;
use hyper::{Request, Uri};
use hyper_util::rt::TokioIo;
use object_store::client::{HttpRequest, HttpRequestBody};
use percent_encoding::percent_decode_str;
use tokio::net::TcpStream;

#[derive(Clone, Debug)]
pub(crate) struct Proxy {
    /// Without the user and the password.
    pub(crate) address: Uri,
    authorization: Option<HeaderValue>,
    /// The host of the store's endpoint, if one is set.
    store: Option<String>,
}

impl Proxy {
    /// The error does not repeat the URL, because that may contain a password.
    pub(crate) fn new(url: &str, endpoint: Option<&str>) -> Result<Self, String> {
        let invalid = || format!("{PROXY}: expected http://host:port or http://user:password@host:port");
        let rest = url.strip_prefix("http://").ok_or_else(invalid)?;
        let (user, host) = rest.rsplit_once('@').map_or((None, rest), |(user, host)| (Some(user), host));
        let address = format!("http://{host}").parse::<Uri>().ok().filter(|uri| uri.port().is_some());
        let basic = |user| format!("Basic {}", STANDARD.encode(percent_decode_str(user).collect::<Vec<u8>>()));
        let mut authorization = user.and_then(|user| HeaderValue::from_str(&basic(user)).ok());
        authorization.iter_mut().for_each(|value| value.set_sensitive(true));
        let store = endpoint.and_then(|endpoint| Some(endpoint.parse::<Uri>().ok()?.host()?.to_owned()));
        Ok(Self { address: address.ok_or_else(invalid)?, authorization, store })
    }

    /// Returns true if requests to this address go through the proxy. Plain requests that are not for the store are for an
    /// instance-metadata service, which would give a proxy the credentials of the proxy's machine.
    pub(crate) fn serves(&self, uri: &Uri) -> bool {
        let is_store = |(host, store): (&str, &str)| {
            host.strip_suffix(store).is_some_and(|bucket| bucket.is_empty() || bucket.ends_with('.'))
        };
        !is_plain(uri) || uri.host().zip(self.store.as_deref()).is_some_and(is_store)
    }

    /// Adds the credentials to a request that the proxy reads.
    pub(crate) fn authorize(&self, request: &mut HttpRequest) {
        request.headers_mut().extend(self.authorization.clone().map(|value| (PROXY_AUTHORIZATION, value)));
    }

    /// Turns a connection to the proxy into one to the server of `uri`.
    pub(crate) async fn tunnel(&self, stream: TcpStream, uri: &Uri) -> Result<TokioIo<Upgraded>, Failure> {
        let target = format!("{}:{}", uri.host().unwrap_or_default(), host_and_port(uri)?.1);
        let mut request = Request::connect(&target).header(HOST, &target).body(HttpRequestBody::empty())?;
        self.authorize(&mut request);
        let mut sender = speak_http(stream).await?;
        let response = sender.send_request(request).await?;
        if !response.status().is_success() {
            return Err(format!("the proxy responded to CONNECT {target} with {}", response.status()).into());
        }
        Ok(TokioIo::new(hyper::upgrade::on(response).await?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// It opens no connection.
    #[test]
    fn of_plain_requests_only_those_for_the_store_use_the_proxy() {
        let proxy = Proxy::new("http://127.0.0.1:1", Some("http://store.test:9000")).expect("valid");
        let serves = |uri: &str| proxy.serves(&uri.parse().expect("valid"));
        assert!(
            serves("http://store.test:9000/b") && serves("http://b.store.test:9000/") && serves("https://token.test/")
        );
        assert!(!serves("http://metadata.test/") && !serves("http://otherstore.test/"));
    }
}
