//! A request to an identity provider or a collector of metrics, over HTTPS. It blocks: whoever calls this has a thread for it.

use super::tls::read_files;
use bytes::Bytes;
use coreline_formats::{Error, failure};
use coreline_http_client::{
    BlockingClient, Client, HttpError, Limits, Proxy, Request, RequestBuilder, StatusCode, Via,
};
use coreline_security::Secret;
use coreline_security::settings::{HttpProxy, TlsSettings};
use coreline_security::tls_config::client_config;
use coreline_security::tls_errors::cause_in_words;
use std::time::Duration;

/// The largest answer that is read. Key sets have some KiB.
const ANSWER_BYTES_MAX: usize = 1 << 20;

const JSON: &str = "application/json";
/// The API server of Kubernetes serves its keys only with the media type of RFC 7517, and most providers only as JSON.
const KEY_SET: &str = "application/json, application/jwk-set+json";

/// What to ask for.
#[derive(Debug)]
pub struct ProviderRequest<'a> {
    /// The address, which a setting or the metadata of a configured provider has.
    pub url: &'a str,
    /// Whom to trust.
    pub tls: &'a TlsSettings,
    /// `None` for a direct connection.
    pub proxy: Option<&'a HttpProxy>,
    /// How long the connection may take to open.
    pub connect_within: Duration,
    /// How long the answer may take after that.
    pub answer_within: Duration,
    /// The value of the header `Authorization`.
    pub authorization: Option<Secret>,
    /// The content of a form to POST; `None` for a GET.
    pub form: Option<String>,
}

impl ProviderRequest<'_> {
    /// Sends the request. Returns the status and the body of the answer. Redirects are not followed, and proxies
    /// in the environment are ignored: only this address is opened.
    ///
    /// # Errors
    /// Says why there is no answer.
    pub fn send(&self) -> Result<(u16, Vec<u8>), Error> {
        self.send_accepting(JSON)
    }

    /// As [`Self::send`], for a JSON Web Key Set.
    ///
    /// # Errors
    /// Says why there is no answer.
    pub fn send_for_keys(&self) -> Result<(u16, Vec<u8>), Error> {
        self.send_accepting(KEY_SET)
    }

    fn send_accepting(&self, media_types: &str) -> Result<(u16, Vec<u8>), Error> {
        let parse = |proxy: &HttpProxy| Proxy::parse(&String::from_utf8_lossy(proxy.url.expose()));
        let proxy = self.proxy.map(|proxy| parse(proxy).ok_or("coreline.oauthbearer.proxy.url is not a valid URL"));
        let proxy = proxy.transpose()?;
        let mut request = request_accepting(self.url, media_types);
        if let Some(sender) = &self.authorization {
            request = request.header("authorization", sender.expose());
        }
        let (request, body) = match &self.form {
            None => (request, Bytes::new()),
            Some(form) => {
                let request = request.method("POST");
                (request.header("content-type", "application/x-www-form-urlencoded"), form.clone().into())
            }
        };
        let client = client_for(self.url, self.tls, self.connect_within, self.answer_within)?;
        match (client.send(request, body, proxy.as_ref().map_or(Via::Direct, Via::Tunnel)), self.proxy) {
            (Ok(answer), _) => Ok((answer.status().as_u16(), answer.into_body().into())),
            (Err(error), Some(proxy)) => {
                Err(failure!("the request through the proxy {} failed: {}", proxy.address, in_words(&error)))
            }
            (Err(error), None) => Err(in_words(&error).into()),
        }
    }
}

/// Returns an HTTP client for `url` that encrypts its connections as all others of the program are.
pub fn client_for(
    url: &str,
    tls: &TlsSettings,
    connect_within: Duration,
    response_within: Duration,
) -> Result<BlockingClient, Error> {
    let is_encrypted = url.get(..6).is_some_and(|scheme| scheme.eq_ignore_ascii_case("https:"));
    let tls = if is_encrypted { Some(client_config(tls, &read_files(tls)?)?) } else { None };
    let client = Client::new(tls, Limits { connect_within, response_within, response_bytes: ANSWER_BYTES_MAX });
    BlockingClient::new(client).map_err(|cause| failure!("cannot start the HTTP client: {cause}"))
}

/// Returns a GET request with the headers that all requests have.
pub fn request_to(url: &str) -> RequestBuilder {
    request_accepting(url, JSON)
}

fn request_accepting(url: &str, media_types: &str) -> RequestBuilder {
    Request::get(url).header("user-agent", "coreline").header("accept", media_types)
}

/// Describes why a request has failed.
pub fn in_words(error: &HttpError) -> String {
    if matches!(error, HttpError::Tunnel(StatusCode::PROXY_AUTHENTICATION_REQUIRED)) {
        return "the proxy requires authentication (status 407): check the user and password in \
                coreline.oauthbearer.proxy.url"
            .to_owned();
    }
    let of_io = |cause| cause_in_words(cause).unwrap_or_else(|| cause.to_string());
    error.io_cause().map_or_else(|| error.to_string(), of_io)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use coreline_security::certificate_authority::Authority;
    use coreline_security::tls_config::{StoreFiles, server_config};
    use flume::Receiver;
    use rustls::{ServerConfig, ServerConnection, StreamOwned};
    use std::io::{self, BufRead, BufReader, Read, Write};
    use std::net::{Shutdown, TcpListener, TcpStream};
    use std::sync::Arc;
    use std::time::SystemTime;

    /// Returns an answer with this content.
    pub(in crate::security) fn answer(status: u16, content: &str) -> String {
        format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{content}", content.len())
    }

    /// Starts an identity provider that gives these answers, one a connection, and stops. Returns its address, and the
    /// requests.
    pub(in crate::security) fn provider(answers: Vec<String>) -> (String, Receiver<String>) {
        let (address, requests) = provider_with(None, answers);
        (format!("http://{address}"), requests)
    }

    fn provider_with(tls: Option<Arc<ServerConfig>>, answers: Vec<String>) -> (String, Receiver<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("it listens").to_string();
        let (sender, requests) = flume::unbounded();
        std::thread::spawn(move || {
            for answer in answers {
                let (mut socket, _) = listener.accept().expect("a connection");
                // A client may go before the end.
                let _ = match &tls {
                    None => serve(&mut socket, &answer, &sender),
                    Some(config) => {
                        let session = ServerConnection::new(Arc::clone(config)).expect("a valid configuration");
                        serve(&mut StreamOwned::new(session, socket), &answer, &sender)
                    }
                };
            }
        });
        (address, requests)
    }

    /// Reads one request to its last byte, and answers.
    fn serve(stream: &mut (impl Read + Write), answer: &str, requests: &flume::Sender<String>) -> io::Result<()> {
        let (mut reader, mut request) = (BufReader::new(&mut *stream), String::new());
        while !request.ends_with("\r\n\r\n") {
            if reader.read_line(&mut request)? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        let size =
            request.lines().find_map(|line| line.to_lowercase().strip_prefix("content-length:")?.trim().parse().ok());
        let mut body = vec![0; size.unwrap_or(0)];
        reader.read_exact(&mut body)?;
        // Before the answer, so that whoever has that finds this.
        let _ = requests.send(format!("{request}{}", String::from_utf8_lossy(&body)));
        stream.write_all(answer.as_bytes())
    }

    /// Returns settings of TLS in PEM.
    fn tls(own: Option<&str>, trusted: Option<&str>) -> TlsSettings {
        let find = |key: &str| match key {
            "ssl.keystore.type" | "ssl.truststore.type" => Some("PEM".to_owned()),
            "ssl.keystore.certificate.chain" => own.map(str::to_owned),
            "ssl.truststore.certificates" => trusted.map(str::to_owned),
            _ => None,
        };
        TlsSettings::read(&find).expect("valid settings")
    }

    fn get(url: &str, tls: &TlsSettings) -> Result<(u16, Vec<u8>), Error> {
        get_through(None, url, tls)
    }

    fn get_through(proxy: Option<&HttpProxy>, url: &str, tls: &TlsSettings) -> Result<(u16, Vec<u8>), Error> {
        let within = Duration::from_secs(60);
        ProviderRequest {
            url,
            tls,
            proxy,
            connect_within: within,
            answer_within: within,
            authorization: None,
            form: None,
        }
        .send()
    }

    #[test]
    fn answers_are_read_to_their_end_and_lead_nowhere_else() {
        let most = "x".repeat(ANSWER_BYTES_MAX);
        let table = [
            (answer(200, "{}"), Ok((200, "{}"))),
            (
                "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n{\r\n1\r\n}\r\n0\r\n\r\n".into(),
                Ok((200, "{}")),
            ),
            ("HTTP/1.0 200 OK\r\n\r\n{}".into(), Ok((200, "{}"))),
            (answer(503, "busy"), Ok((503, "busy"))),
            ("HTTP/1.1 302 Found\r\nLocation: /other\r\nContent-Length: 0\r\n\r\n".into(), Ok((302, ""))),
            (answer(200, &most), Ok((200, most.as_str()))),
            (answer(200, &format!("{most}x")), Err("the response exceeds 1048576 bytes")),
            ("SSH-2.0-x\r\n\r\n".into(), Err("protocol")),
        ];
        let (url, requests) = provider(table.iter().map(|(answer, _)| answer.clone()).collect());
        let without = tls(None, None);
        for (answer, expected) in &table {
            let head = answer.lines().next();
            let received = get(&format!("{url}/keys?a=b"), &without);
            match (&received, expected) {
                (Ok((status, body)), Ok(expected)) => {
                    assert!((*status, &body[..]) == (expected.0, expected.1.as_bytes()))
                }
                (Err(why), Err(expected)) => assert!(why.message().contains(expected), "{head:?}: {why}"),
                _ => panic!("{head:?}: {:?}", received.as_ref().map(|(status, body)| (status, body.len()))),
            }
            let asked: Vec<String> = requests.try_iter().collect();
            assert!(asked.len() == 1 && asked[0].starts_with("GET /keys?a=b HTTP/1.1\r\n"), "{head:?}: {asked:?}");
        }
        let closed = TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr()).expect("a free port");
        let why = get(&format!("http://{closed}"), &without).expect_err("nobody listens");
        assert!(why.message().contains("refused"), "{why}");
    }

    #[test]
    fn a_provider_needs_a_certificate_that_is_trusted() {
        let (now, hour) = (SystemTime::now(), Duration::from_secs(3600));
        let (authority, _) = Authority::create("authority", now - hour..now + hour).expect("an authority");
        let own = authority.issue("provider", vec!["127.0.0.1".to_owned()], now - hour..now + hour);
        let files = StoreFiles { key_store: None, trust_store: None };
        let config = server_config(&tls(Some(&own.expect("a certificate")), None), &files).expect("a server");
        // The second one ends with the connection, which the server closes without the last message of TLS.
        let answers = vec![answer(200, "{}"), "HTTP/1.0 200 OK\r\n\r\n{}".to_owned()];
        let (address, requests) = provider_with(Some(config), answers);
        let url = format!("https://{address}");
        let (other, _) = Authority::create("other", now - hour..now + hour).expect("an authority");
        let why = get(&url, &tls(None, Some(other.certificate()))).expect_err("it is not trusted");
        assert!(why.message().contains("ssl.truststore.location"), "{why}");
        assert_eq!(get(&url, &tls(None, Some(authority.certificate()))), Ok((200, b"{}".to_vec())));
        assert_eq!(requests.try_iter().count(), 1, "nothing is sent to a server that is not trusted");
    }

    /// Starts a proxy that connects every client to `target`, whichever host it asks for. Returns its address, and the
    /// CONNECT requests.
    fn tunnel_to(target: String, connections: usize) -> (String, Receiver<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("it listens").to_string();
        let (sender, requests) = flume::unbounded();
        std::thread::spawn(move || {
            for client in listener.incoming().take(connections) {
                let mut client = client.expect("a connection");
                serve(&mut client, "HTTP/1.1 200 Connection established\r\n\r\n", &sender).expect("a request");
                let server = TcpStream::connect(&target).expect("the provider listens");
                let forward = |mut from: &TcpStream, mut to: &TcpStream| {
                    // Either side may close at any time.
                    let _ = io::copy(&mut from, &mut to);
                    let _ = to.shutdown(Shutdown::Write);
                };
                std::thread::scope(|scope| {
                    scope.spawn(|| forward(&client, &server));
                    forward(&server, &client);
                });
            }
        });
        (address, requests)
    }

    #[test]
    fn a_provider_is_reached_and_verified_through_a_proxy() {
        let (now, hour) = (SystemTime::now(), Duration::from_secs(3600));
        let (authority, _) = Authority::create("authority", now - hour..now + hour).expect("an authority");
        let own = authority.issue("provider", vec!["localhost".to_owned()], now - hour..now + hour);
        let config = server_config(&tls(Some(&own.expect("a certificate")), None), &StoreFiles::default());
        let (target, requests) = provider_with(Some(config.expect("a server")), vec![answer(200, "{}"); 2]);
        let (address, connects) = tunnel_to(target.clone(), 2);
        let proxy = HttpProxy::parse(&format!("http://me:p%40ss@{address}"));
        let (trusting, named) = (tls(None, Some(authority.certificate())), target.replace("127.0.0.1", "localhost"));

        let answered = get_through(proxy.as_ref(), &format!("https://{named}/keys"), &trusting);
        assert_eq!(answered, Ok((200, b"{}".to_vec())));
        let connect = connects.try_recv().expect("the proxy was asked");
        assert!(connect.starts_with(&format!("CONNECT {named} ")), "{connect}");
        assert!(connect.contains("Proxy-Authorization: Basic bWU6cEBzcw=="), "{connect}");
        let request = requests.try_recv().expect("the provider was asked");
        assert!(request.starts_with("GET /keys ") && !request.contains("bWU6cEBzcw"), "{request}");

        let why = get_through(proxy.as_ref(), &format!("https://{target}"), &trusting).expect_err("another name");
        assert!(why.message().contains("is for localhost, and not for 127.0.0.1"), "{why}");
    }

    #[test]
    fn a_proxy_that_refuses_is_named_without_its_password() {
        let (address, _) = provider_with(None, vec![answer(407, ""), answer(403, "")]);
        let (url, requests) = provider(vec![answer(200, "{}")]);
        let proxy = HttpProxy::parse(&format!("http://me:hunter2@{address}"));
        for expected in ["the proxy requires authentication", "the proxy responded to CONNECT with status 403"] {
            let why = get_through(proxy.as_ref(), &url, &tls(None, None)).expect_err(expected);
            assert!(
                why.message().contains(&address)
                    && why.message().contains(expected)
                    && !why.message().contains("hunter2"),
                "{why}"
            );
        }
        assert!(requests.is_empty(), "the proxy is never bypassed");
    }
}
