//! A connection to one broker.

use super::error::{ClientError, ClientResult};
use super::frames::{CLIENT_ID, decode_response};
use super::route::Route;
use super::security::Security;
use super::socket::Socket;
use coreline_formats::cold::Order;
use coreline_formats::protocol::client_frame::encode_request;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse, TransactionalId};
use kafka_protocol::protocol::{Request, StrBytes};
use std::collections::HashMap;
use std::io::{self, ErrorKind, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Settings of a connection.
#[derive(Clone, Debug)]
pub struct ConnectOptions {
    /// The client id in all requests.
    pub client_id: String,
    /// The time limit for opening the connection.
    pub connect_timeout: Duration,
    /// The time limit for each response.
    pub response_timeout: Duration,
    /// How the connection is encrypted, and the client authenticates.
    pub security: Security,
    /// The way to the brokers; `None` for the network. With a route, nothing is encrypted, and nobody logs in.
    pub route: Option<Arc<dyn Route>>,
}

/// One time limit for the connection and for each response, in plain text.
impl From<Duration> for ConnectOptions {
    fn from(timeout: Duration) -> Self {
        Self {
            client_id: CLIENT_ID.to_owned(),
            connect_timeout: timeout,
            response_timeout: timeout,
            security: Security::default(),
            route: None,
        }
    }
}

impl From<&ConnectOptions> for ConnectOptions {
    fn from(options: &ConnectOptions) -> Self {
        options.clone()
    }
}

/// A connection to one broker, with the versions that the broker supports.
#[derive(Debug)]
pub struct Client {
    socket: Socket,
    address: String,
    options: ConnectOptions,
    /// When the client must log in, for the first time or again; `None` for never.
    log_in_at: Option<Instant>,
    /// Lowest and highest version by API key.
    versions: HashMap<i16, (i16, i16)>,
    correlation_id: i32,
    /// Isolation level of fetches and listed offsets: see [`Client::read_committed`].
    pub(super) committed: bool,
    /// Whose transaction the produced batches belong to: see [`Client::join_transaction`].
    pub(super) transactional_id: Option<TransactionalId>,
}

fn api_of<Q: Request>() -> ApiKey {
    ApiKey::try_from(Q::KEY).unwrap_or(ApiKey::ApiVersions)
}

/// Returns the highest version that the client chooses by itself.
fn highest_version<Q: Request>() -> i16 {
    let highest = match ApiKey::try_from(Q::KEY) {
        // The next versions name topics by id, and callers name them by name.
        Ok(ApiKey::OffsetCommit | ApiKey::OffsetFetch) => 9,
        Ok(ApiKey::TxnOffsetCommit) => 5,
        // The next versions have fields or values that callers neither set nor read.
        Ok(ApiKey::AddRaftVoter) => 0,
        Ok(ApiKey::WriteTxnMarkers | ApiKey::ShareAcknowledge) => 1,
        Ok(ApiKey::DeleteGroups) => 2,
        Ok(ApiKey::ApiVersions | ApiKey::DescribeLogDirs) => 4,
        Ok(ApiKey::ListOffsets) => 10,
        _ => Q::VERSIONS.max,
    };
    highest.clamp(Q::VERSIONS.min, Q::VERSIONS.max)
}

impl Client {
    /// Connects to the first broker that answers, of a list such as `host1:9092,host2:9092`, and asks for the versions
    /// that it supports.
    ///
    /// # Errors
    /// The error of the last broker in the list: `Connect` if the connection cannot be opened; otherwise an error of
    /// the ApiVersions request.
    pub fn connect(servers: &str, options: impl Into<ConnectOptions>) -> ClientResult<Self> {
        let options = options.into();
        let mut last = None;
        for server in servers.split(',').map(str::trim).filter(|server| !server.is_empty()) {
            match Self::connect_to(server, &options) {
                Ok(client) => return Ok(client),
                Err(error) => last = Some(error),
            }
        }
        Err(last.unwrap_or_else(|| {
            let cause = io::Error::new(ErrorKind::InvalidInput, "expected HOST:PORT");
            ClientError::Connect { address: format!("{servers:?}"), cause }
        }))
    }

    fn connect_to(server: &str, options: &ConnectOptions) -> ClientResult<Self> {
        let address = server.strip_prefix("PLAINTEXT://").unwrap_or(server);
        let mut client = Self {
            socket: Socket::open(address, options)?,
            address: address.to_owned(),
            options: options.clone(),
            log_in_at: options.security.login.as_ref().map(|_| Instant::now()),
            versions: HashMap::new(),
            correlation_id: 0,
            committed: false,
            transactional_id: None,
        };
        let response = client.ask_for_versions()?;
        client.versions = response.api_keys.iter().map(|k| (k.api_key, (k.min_version, k.max_version))).collect();
        Ok(client)
    }

    fn ask_for_versions(&mut self) -> ClientResult<ApiVersionsResponse> {
        let name = StrBytes::from_static_str("coreline");
        let version = StrBytes::from_static_str(env!("CARGO_PKG_VERSION"));
        let request =
            ApiVersionsRequest::default().with_client_software_name(name).with_client_software_version(version);
        self.send_only(&request, 3)?;
        let frame = self.socket.read_frame().map_err(|cause| self.io_error(ApiKey::ApiVersions, cause))?;
        // A broker before Kafka 2.4 refuses in the format of version 0. The error code follows the correlation id in both.
        if frame.get(4..6) == Some(&ResponseError::UnsupportedVersion.code().to_be_bytes()[..]) {
            return self.call_version(&ApiVersionsRequest::default(), 0);
        }
        decode_response(frame, 3, self.correlation_id).map_err(|what| self.malformed(ApiKey::ApiVersions, what))
    }

    /// Returns the broker's `host:port`, as the caller of [`Client::connect`] gave it.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns the APIs that the broker supports, in the order of their keys: key, lowest and highest version.
    pub fn supported_versions(&self) -> Vec<(i16, i16, i16)> {
        let mut supported: Vec<_> = self.versions.iter().map(|(key, (min, max))| (*key, *min, *max)).collect();
        supported.order();
        supported
    }

    /// Returns the highest version of a request that both broker and client support.
    ///
    /// # Errors
    /// `Version` if broker and client have no version in common.
    pub fn version_of<Q: Request>(&self) -> ClientResult<i16> {
        self.version_within::<Q>((Q::VERSIONS.min, highest_version::<Q>()))
    }

    fn version_within<Q: Request>(&self, ours: (i16, i16)) -> ClientResult<i16> {
        let theirs = self.versions.get(&Q::KEY).copied();
        let none = || ClientError::Version { address: self.address.clone(), api: api_of::<Q>(), theirs, ours };
        let (min, max) = theirs.ok_or_else(none)?;
        let version = max.min(ours.1);
        if version < min || version < ours.0 { Err(none()) } else { Ok(version) }
    }

    /// Sends a request in the highest common version and waits for the response.
    ///
    /// # Errors
    /// See [`ClientError`]. The caller reads error codes inside the response.
    pub fn call<Q: Request>(&mut self, request: &Q) -> ClientResult<Q::Response> {
        let version = self.version_of::<Q>()?;
        self.call_version(request, version)
    }

    /// Sends a request that needs this version, and waits for the response.
    ///
    /// # Errors
    /// `Version` if the broker does not list the version; otherwise as [`Client::call`].
    pub fn call_requiring<Q: Request>(&mut self, request: &Q, version: i16) -> ClientResult<Q::Response> {
        let version = self.version_within::<Q>((version, version))?;
        self.call_version(request, version)
    }

    /// Sends a request that has no response (Produce with acks 0).
    ///
    /// # Errors
    /// See [`ClientError`].
    pub fn send_only<Q: Request>(&mut self, request: &Q, version: i16) -> ClientResult<()> {
        let api = api_of::<Q>();
        self.log_in_if_due()?;
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let frame = encode_request(&self.options.client_id.clone().into(), self.correlation_id, version, request)
            .map_err(|what| ClientError::Encode { api, what: what.to_string() })?;
        let mut socket = &self.socket;
        socket.write_all(&frame).map_err(|cause| self.io_error(api, cause))
    }

    /// Logs in at first, and again before the broker closes the connection (KIP-368). No response may be pending.
    fn log_in_if_due(&mut self) -> ClientResult<()> {
        if self.log_in_at.is_some_and(|at| at <= Instant::now()) {
            let lifetime = self.socket.log_in(&self.address, &self.options)?;
            self.log_in_at = lifetime.map(|lifetime| Instant::now() + lifetime);
        }
        Ok(())
    }

    /// Sends a request in a version that the caller chooses, and waits for the response.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub fn call_version<Q: Request>(&mut self, request: &Q, version: i16) -> ClientResult<Q::Response> {
        self.send_only(request, version)?;
        let api = api_of::<Q>();
        let frame = self.socket.read_frame().map_err(|cause| self.io_error(api, cause))?;
        decode_response(frame, version, self.correlation_id).map_err(|what| self.malformed(api, what))
    }

    fn io_error(&self, api: ApiKey, cause: io::Error) -> ClientError {
        let kind = cause.kind();
        let is_closed = matches!(kind, ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset);
        // Brokers tell the reason in their logs only. They also close connections at APIs that they do not know.
        let expected = match (self.correlation_id, api) {
            (1, _) if self.socket.is_plain() => Some("use TLS"),
            (2, api) if self.options.security.login.is_none() && api != ApiKey::ApiVersions => {
                Some("authenticate with SASL")
            }
            _ => None,
        };
        let why = match expected.filter(|_| is_closed) {
            Some(what) => Some(format!(
                "the connection was closed: check the broker's log; if clients must {what}, set security.protocol in \
                 the --command-config file"
            )),
            // The system would say that a resource is not available.
            None if cause.raw_os_error().is_some() && kind == ErrorKind::WouldBlock => {
                Some(format!("timed out after {:?}", self.options.response_timeout))
            }
            None => None,
        };
        let cause = why.map_or(cause, |why| io::Error::new(kind, why));
        ClientError::Io { address: self.address.clone(), api, cause }
    }

    pub(super) fn malformed(&self, api: ApiKey, what: impl ToString) -> ClientError {
        ClientError::Malformed { address: self.address.clone(), api, what: what.to_string() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::read_frame;
    use std::net::TcpListener;

    #[test]
    fn an_address_needs_a_port() {
        for address in ["", ",", "localhost", "localhost:", "localhost:many", "localhost:99999", "SSL://localhost:9093"]
        {
            let error = Client::connect(address, Duration::from_secs(1)).expect_err("not an address").to_string();
            assert!(error.contains("expected HOST:PORT"), "{address:?}: {error}");
        }
    }

    #[test]
    fn a_broker_that_does_not_answer_is_not_waited_for_for_ever() {
        // The system accepts connections for it.
        let mute = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = mute.local_addr().expect("bound").to_string();
        let options = ConnectOptions { response_timeout: Duration::from_millis(1), ..Duration::from_secs(60).into() };
        let error = Client::connect(&address, options).expect_err("nobody answers").to_string();
        assert_eq!(error, format!("no response from {address} to ApiVersions: timed out after 1ms"));
    }

    #[test]
    fn a_closed_connection_is_explained() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("bound").to_string();
        let broker = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("the client connects");
            read_frame(&mut stream).expect("a request")
        });
        let error = Client::connect(&address, Duration::from_secs(60)).expect_err("it hangs up").to_string();
        broker.join().expect("the broker has read");
        for part in ["check the broker's log", "must use TLS", "--command-config"] {
            assert!(error.contains(part), "{error}");
        }
    }

    #[test]
    fn the_first_broker_that_answers_is_used() {
        // Nothing listens on the first port any more.
        let closed = TcpListener::bind("127.0.0.1:0").and_then(|l| l.local_addr()).expect("a free port");
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let open = listener.local_addr().expect("bound");
        let broker = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("the client connects");
            let request = read_frame(&mut stream).expect("a request");
            // Correlation id 1, no error, no APIs, no throttling, no tagged fields.
            stream.write_all(&[0, 0, 0, 12, 0, 0, 0, 1, 0, 0, 1, 0, 0, 0, 0, 0]).expect("sent");
            request
        });
        let options = ConnectOptions { client_id: "me".to_owned(), ..Duration::from_secs(60).into() };
        let client = Client::connect(&format!("{closed}, PLAINTEXT://{open}"), &options).expect("connects");
        assert_eq!(client.address(), open.to_string());
        let request = broker.join().expect("the broker answers");
        assert_eq!(request[8..12], *b"\0\x02me", "the client id");
    }
}
