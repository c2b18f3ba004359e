//! A request to an identity provider or a collector of metrics, over HTTPS. It blocks: whoever calls this has a thread for it.

use super::tls::read_files;
use coreline_security::Secret;
use coreline_security::certificates::client_config;
use coreline_security::settings::{HttpProxy, TlsSettings};
use coreline_security::tls_errors::cause_in_words;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use std::fmt;
use std::io::{self, Read, Write};
use std::sync::Arc;
use std::time::Duration;
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{
    Buffers, ConnectProxyConnector, ConnectionDetails, Connector, Either, LazyBuffers, NextTimeout, TcpConnector,
    Transport, TransportAdapter,
};
use ureq::{Agent, Error, Proxy};

/// The largest answer that is read. Key sets have some KiB.
const ANSWER_BYTES_MAX: u64 = 1 << 20;
/// The size of the buffers for each direction.
const BUFFER_BYTES: usize = 16 << 10;

/// What to ask for.
#[derive(Debug)]
pub(crate) struct ProviderRequest<'a> {
    /// The address, which a setting has.
    pub(crate) url: &'a str,
    /// Whom to trust.
    pub(crate) tls: &'a TlsSettings,
    /// `None` for a direct connection.
    pub(crate) proxy: Option<&'a HttpProxy>,
    /// How long the connection may take to open.
    pub(crate) connect_within: Duration,
    /// How long the answer may take after that.
    pub(crate) answer_within: Duration,
    /// Present if this is a form: who sends it, and its content.
    pub(crate) form: Option<(Secret, String)>,
}

impl ProviderRequest<'_> {
    /// Sends the request. Returns the status and the body of the answer. Redirects are not followed, and proxies
    /// in the environment are ignored: only addresses in the settings are ever opened.
    ///
    /// # Errors
    /// Says why there is no answer.
    pub(super) fn send(&self) -> Result<(u16, Vec<u8>), String> {
        self.exchange(&self.agent()?).map_err(|error| match self.proxy {
            Some(proxy) => format!("the request through the proxy {} failed: {}", proxy.address, in_words(error)),
            None => in_words(error),
        })
    }

    /// Returns an HTTP client with the trust, the proxy and the timeouts of this request.
    pub(crate) fn agent(&self) -> Result<Agent, String> {
        let proxy = self.proxy.map(|proxy| Proxy::new(&String::from_utf8_lossy(proxy.url.expose()))).transpose();
        let proxy = proxy.map_err(|_| "coreline.oauthbearer.proxy.url is not a valid URL")?;
        let is_encrypted = self.url.get(..6).is_some_and(|scheme| scheme.eq_ignore_ascii_case("https:"));
        let tls = if is_encrypted {
            Some(client_config(self.tls, &read_files(self.tls)?).map_err(|error| error.to_string())?)
        } else {
            None
        };
        let config = Agent::config_builder()
            .http_status_as_error(false)
            .max_redirects(0)
            .proxy(proxy)
            .user_agent("coreline")
            .accept("application/json")
            .input_buffer_size(BUFFER_BYTES)
            .output_buffer_size(BUFFER_BYTES)
            .timeout_connect(Some(self.connect_within))
            .timeout_global(Some(self.connect_within.saturating_add(self.answer_within)))
            .build();
        let connector = ().chain(ConnectProxyConnector::default()).chain(TcpConnector::default()).chain(Encrypt(tls));
        Ok(Agent::with_parts(config, connector, DefaultResolver::default()))
    }

    fn exchange(&self, agent: &Agent) -> Result<(u16, Vec<u8>), Error> {
        let mut answer = match &self.form {
            None => agent.get(self.url).call()?,
            Some((sender, form)) => {
                let request = agent.post(self.url).header("Authorization", sender.expose());
                request.content_type("application/x-www-form-urlencoded").send(form.as_str())?
            }
        };
        let body = answer.body_mut().with_config().limit(ANSWER_BYTES_MAX).read_to_vec()?;
        Ok((answer.status().as_u16(), body))
    }
}

/// Describes why a request has failed.
pub(crate) fn in_words(error: Error) -> String {
    match error {
        Error::Io(cause) => cause_in_words(&cause).unwrap_or_else(|| cause.to_string()),
        Error::Timeout(_) => "the request timed out".to_owned(),
        Error::BodyExceedsLimit(limit) => format!("the response exceeds {limit} bytes"),
        // The library's text ends with the status.
        Error::ConnectProxyFailed(why) if why.ends_with("407") => {
            "the proxy requires authentication (status 407): check the user and password in \
             coreline.oauthbearer.proxy.url"
                .to_owned()
        }
        Error::ConnectProxyFailed(why) => match why.rsplit_once('/') {
            Some((_, status)) => format!("the proxy responded to CONNECT with status {status}"),
            None => "the proxy did not respond to CONNECT".to_owned(),
        },
        other => other.to_string(),
    }
}

/// Encrypts connections as all others of the program are; `None` if the address does not want it.
#[derive(Debug)]
struct Encrypt(Option<Arc<ClientConfig>>);

impl<In: Transport> Connector<In> for Encrypt {
    type Out = Either<In, Encrypted>;

    fn connect(&self, details: &ConnectionDetails<'_>, chained: Option<In>) -> Result<Option<Self::Out>, Error> {
        let Some(socket) = chained else { return Ok(None) };
        // The connection to a proxy comes through here, too. TLS runs inside its tunnel, up to the provider.
        let Some(config) = self.0.as_ref().filter(|_| details.needs_tls()) else { return Ok(Some(Either::A(socket))) };
        // An address of IPv6 stands in brackets.
        let host = details.uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let mut session = ClientConnection::new(Arc::clone(config), name).map_err(io::Error::other)?;
        let socket: Box<dyn Transport> = Box::new(socket);
        let mut socket = TransportAdapter::new(socket, Arc::clone(&details.current_time));
        socket.set_timeout(details.timeout);
        session.complete_io(&mut socket)?;
        let buffers = LazyBuffers::new(BUFFER_BYTES, BUFFER_BYTES);
        Ok(Some(Either::B(Encrypted { buffers, stream: StreamOwned::new(session, socket) })))
    }
}

/// An encrypted connection.
struct Encrypted {
    buffers: LazyBuffers,
    stream: StreamOwned<ClientConnection, TransportAdapter>,
}

impl fmt::Debug for Encrypted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Encrypted")
    }
}

impl Transport for Encrypted {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), Error> {
        self.stream.sock.set_timeout(timeout);
        Ok(self.stream.write_all(&self.buffers.output()[..amount])?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.stream.sock.set_timeout(timeout);
        let read = self.stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(read);
        Ok(read > 0)
    }

    fn is_open(&mut self) -> bool {
        self.stream.sock.get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use coreline_security::certificate_authority::Authority;
    use coreline_security::certificates::{StoreFiles, server_config};
    use flume::Receiver;
    use rustls::{ServerConfig, ServerConnection};
    use std::io::{BufRead, BufReader};
    use std::net::{Shutdown, TcpListener, TcpStream};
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

    fn get(url: &str, tls: &TlsSettings) -> Result<(u16, Vec<u8>), String> {
        get_through(None, url, tls)
    }

    fn get_through(proxy: Option<&HttpProxy>, url: &str, tls: &TlsSettings) -> Result<(u16, Vec<u8>), String> {
        let within = Duration::from_secs(60);
        ProviderRequest { url, tls, proxy, connect_within: within, answer_within: within, form: None }.send()
    }

    #[test]
    fn answers_are_read_to_their_end_and_lead_nowhere_else() {
        let most = "x".repeat(ANSWER_BYTES_MAX as usize);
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
                (Err(why), Err(expected)) => assert!(why.contains(expected), "{head:?}: {why}"),
                _ => panic!("{head:?}: {:?}", received.as_ref().map(|(status, body)| (status, body.len()))),
            }
            let asked: Vec<String> = requests.try_iter().collect();
            assert!(asked.len() == 1 && asked[0].starts_with("GET /keys?a=b HTTP/1.1\r\n"), "{head:?}: {asked:?}");
        }
        let closed = TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr()).expect("a free port");
        let why = get(&format!("http://{closed}"), &without).expect_err("nobody listens");
        assert!(why.contains("refused"), "{why}");
    }

    #[test]
    fn a_provider_needs_a_certificate_that_is_trusted() {
        let (now, hour) = (SystemTime::now(), Duration::from_secs(3600));
        let (authority, _) = Authority::create("authority", now - hour..now + hour).expect("an authority");
        let own = authority.issue("provider", vec!["127.0.0.1".to_owned()], now - hour..now + hour);
        let files = StoreFiles { key_store: None, trust_store: None };
        let config = server_config(&tls(Some(&own.expect("a certificate")), None), &files).expect("a server");
        let (address, requests) = provider_with(Some(config), vec![answer(200, "{}"), answer(200, "{}")]);
        let url = format!("https://{address}");
        let (other, _) = Authority::create("other", now - hour..now + hour).expect("an authority");
        let why = get(&url, &tls(None, Some(other.certificate()))).expect_err("it is not trusted");
        assert!(why.contains("ssl.truststore.location"), "{why}");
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
        assert!(why.contains("is for localhost, and not for 127.0.0.1"), "{why}");
    }

    #[test]
    fn a_proxy_that_refuses_is_named_without_its_password() {
        let (address, _) = provider_with(None, vec![answer(407, ""), answer(403, "")]);
        let (url, requests) = provider(vec![answer(200, "{}")]);
        let proxy = HttpProxy::parse(&format!("http://me:hunter2@{address}"));
        for expected in ["the proxy requires authentication", "the proxy responded to CONNECT with status 403"] {
            let why = get_through(proxy.as_ref(), &url, &tls(None, None)).expect_err(expected);
            assert!(why.contains(&address) && why.contains(expected) && !why.contains("hunter2"), "{why}");
        }
        assert!(requests.is_empty(), "the proxy is never bypassed");
    }
}
