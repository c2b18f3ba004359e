//! Lets `object_store` use the HTTP client of the rest of the broker, with the CAs and the proxy of the store's settings.

use crate::permanent_errors::Rejection;
use coreline_config::keys::REMOTE_STORAGE_PROXY_URL;
use coreline_formats::{Error, failure};
use coreline_http_client::{Client, Limits, Proxy, Via, is_plain};
use coreline_security::tls_config::{SYSTEM_AUTHORITIES, read_authorities};
use http_body_util::BodyExt;
use hyper::{StatusCode, Uri};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use rustls::{ClientConfig, RootCertStore};
use std::sync::Arc;
use std::time::Duration;

const LIMITS: Limits = Limits {
    connect_within: Duration::from_secs(5),
    response_within: Duration::from_secs(60),
    // Larger than any batch that a broker accepts by default, and than any listing.
    response_bytes: 256 << 20,
};
/// Google Cloud Storage and Cloudflare R2 accept one write of an object in this time, and respond to another with 429.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub(crate) struct Connector {
    client: Client,
    proxy: Option<Proxy>,
    /// The store's endpoint, if one is set.
    endpoint: Option<Uri>,
}

impl Connector {
    /// Trusts the CAs in `ca_file`, or those of the system. An endpoint with plain HTTP needs none.
    pub(crate) fn new(ca_file: Option<&str>, endpoint: Option<&str>, proxy: Option<&str>) -> Result<Self, Error> {
        // The error does not repeat the URL, because that may contain a password.
        let invalid =
            || format!("{REMOTE_STORAGE_PROXY_URL}: expected http://host:port or http://user:password@host:port");
        let proxy = proxy.map(|url| Proxy::parse(url).ok_or_else(invalid)).transpose()?;
        let endpoint = endpoint.and_then(|endpoint| endpoint.parse::<Uri>().ok());
        let mut roots = RootCertStore::empty();
        if let Some(file) = ca_file.or(SYSTEM_AUTHORITIES.into_iter().find(|file| std::path::Path::new(file).exists()))
        {
            let bytes = std::fs::read(file).map_err(|error| failure!("cannot read {file}: I/O error: {error}"))?;
            roots = read_authorities(&bytes);
        }
        if roots.is_empty() && !endpoint.as_ref().is_some_and(is_plain) {
            return Err("found no CA certificates: install the system's, or set coreline.remote.storage.ca.file".into());
        }
        #[expect(deprecated, reason = "the alternative is a second cryptography library, in C")]
        let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let builder = builder.with_safe_default_protocol_versions().map_err(|error| error.to_string())?;
        let tls = Arc::new(builder.with_root_certificates(roots).with_no_client_auth());
        Ok(Self { client: Client::new(Some(tls), LIMITS).with_copy_hook(coreline_io::take_turns), proxy, endpoint })
    }

    /// Returns the way to an address. Plain requests that are not for the store are for an instance-metadata service, which
    /// would give a proxy the credentials of the proxy's machine.
    fn via(&self, uri: &Uri) -> Via<'_> {
        let is_store = |(host, store): (&str, &str)| {
            host.strip_suffix(store).is_some_and(|bucket| bucket.is_empty() || bucket.ends_with('.'))
        };
        let store = self.endpoint.as_ref().and_then(Uri::host);
        let is_proxied = !is_plain(uri) || uri.host().zip(store).is_some_and(is_store);
        self.proxy.as_ref().filter(|_| is_proxied).map_or(Via::Direct, Via::Proxy)
    }
}

/// The kind decides whether `object_store` repeats the request.
fn with_kind(error: coreline_http_client::HttpError) -> HttpError {
    use coreline_http_client::HttpError::{Connect, Interrupted, Invalid, Timeout, TooLarge, Tunnel};
    let kind = match error {
        Invalid(_) => HttpErrorKind::Unknown,
        Connect(_) | Tunnel(_) => HttpErrorKind::Connect,
        Timeout => HttpErrorKind::Timeout,
        TooLarge(_) | Interrupted(_) => HttpErrorKind::Interrupted,
    };
    HttpError::new(kind, error)
}

#[async_trait::async_trait]
impl HttpService for Connector {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (method, uri) = (request.method().clone(), request.uri().clone());
        let request = request.map(|body| body.map_err(Into::into).boxed());
        let (head, body) = self.client.send(request, self.via(&uri)).await.map_err(with_kind)?.into_parts();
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

#[cfg(test)]
mod tests {
    use super::*;

    /// It opens no connection.
    #[test]
    fn the_file_of_cas_is_read_as_people_save_it() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("ca.pem");
        let read = |bytes: &[u8]| {
            std::fs::write(&path, bytes).expect("written");
            Connector::new(path.to_str(), None, None).map(drop)
        };
        let text = format!("\u{feff}{}", include_str!("../security/key_store/testdata/ca.pem"));
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!([read(text.as_bytes()), read(&utf16)], [Ok(()), Ok(())]);
        let error = read(b"nothing").expect_err("no certificate");
        assert!(error.message().contains("found no CA certificates"), "{error}");
    }

    /// It opens no connection.
    #[test]
    fn of_plain_requests_only_those_for_the_store_use_the_proxy() {
        let connector =
            Connector::new(None, Some("http://store.test:9000"), Some("http://127.0.0.1:1")).expect("valid");
        let serves = |uri: &str| matches!(connector.via(&uri.parse().expect("valid")), Via::Proxy(_));
        assert!(
            serves("http://store.test:9000/b") && serves("http://b.store.test:9000/") && serves("https://token.test/")
        );
        assert!(!serves("http://metadata.test/") && !serves("http://otherstore.test/"));
    }
}
