//! The byte stream of a connection, encrypted or not. Two threads may share it: one sends, the other receives.

use super::connection::ConnectOptions;
use super::error::{ClientError, ClientResult};
use super::frames::read_frame;
use super::route::RoutedSocket;
use super::security::Tls;
use bytes::Bytes;
use rustls::ClientConnection;
use rustls::pki_types::ServerName;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream, ToSocketAddrs};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The largest number of encrypted bytes that are read at once.
const READ_BYTES: usize = 128 << 10;
/// The largest number of bytes that are encrypted before they are sent.
const WRITE_BYTES: usize = 256 << 10;

/// A connection to one broker, for callers that pipeline their own requests.
#[derive(Debug)]
pub enum Socket {
    /// Plaintext over TCP.
    Plain(TcpStream),
    /// TLS over TCP.
    Tls(Box<TlsSocket>),
    /// A route that bypasses the network.
    Routed(RoutedSocket),
}

fn no_address() -> io::Error {
    io::Error::new(ErrorKind::InvalidInput, "expected HOST:PORT")
}

impl Socket {
    /// Connects to the first address of `host:port` that accepts it, and encrypts the connection if the options say so.
    pub fn open(address: &str, options: &ConnectOptions) -> ClientResult<Self> {
        if let Some(route) = &options.route {
            return Ok(Self::Routed(RoutedSocket::new(Arc::clone(route), address, options.response_timeout)));
        }
        let failed = |cause| ClientError::Connect { address: address.to_owned(), cause };
        let host = address.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map(|(host, _)| host);
        let host = host.filter(|_| !address.contains('/')).ok_or_else(|| failed(no_address()))?;
        let mut last = io::Error::new(ErrorKind::NotFound, "the host name does not resolve to an address");
        let mut connected = None;
        for socket in address.to_socket_addrs().map_err(failed)? {
            match TcpStream::connect_timeout(&socket, options.connect_timeout) {
                Ok(stream) => {
                    connected = Some(stream);
                    break;
                }
                Err(e) => last = e,
            }
        }
        let stream = connected.ok_or_else(|| failed(last))?;
        stream.set_nodelay(true).map_err(failed)?;
        coreline_io::keepalive::for_outgoing(&stream).map_err(failed)?;
        stream.set_read_timeout(Some(options.response_timeout)).map_err(failed)?;
        stream.set_write_timeout(Some(options.response_timeout)).map_err(failed)?;
        let Some(tls) = &options.security.tls else { return Ok(Self::Plain(stream)) };
        match TlsSocket::connect(tls, stream, host) {
            Ok(socket) => Ok(Self::Tls(Box::new(socket))),
            Err(cause) if is_distrust(&cause) => {
                Err(ClientError::Security { address: address.to_owned(), why: cause.to_string() })
            }
            Err(cause) => Err(failed(cause)),
        }
    }

    pub(crate) const fn is_plain(&self) -> bool {
        matches!(self, Self::Plain(_))
    }

    /// Reads one frame and returns it without its size.
    ///
    /// # Errors
    /// As [`read_frame`].
    pub(super) fn read_frame(&self) -> io::Result<Bytes> {
        let mut socket = self;
        match self {
            Self::Routed(routed) => routed.take_frame(),
            Self::Plain(_) | Self::Tls(_) => read_frame(&mut socket),
        }
    }

    /// Closes both directions, so that a thread that receives gets an error.
    pub fn shutdown(&self) {
        let stream = match self {
            Self::Plain(stream) => stream,
            Self::Tls(tls) => &tls.stream,
            Self::Routed(_) => return,
        };
        let _ = stream.shutdown(Shutdown::Both);
    }
}

impl Read for &Socket {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        match *self {
            Socket::Plain(stream) => {
                let mut stream: &TcpStream = stream;
                stream.read(buf)
            }
            Socket::Tls(tls) => tls.read(buf),
            Socket::Routed(routed) => routed.read(buf),
        }
    }
}

impl Write for &Socket {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        match *self {
            Socket::Plain(stream) => {
                let mut stream: &TcpStream = stream;
                stream.write(buf)
            }
            Socket::Tls(tls) => tls.write(buf),
            Socket::Routed(routed) => routed.write(buf),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns true if an error means that client and server do not trust each other: it lasts.
pub(super) fn is_distrust(error: &io::Error) -> bool {
    error.kind() == ErrorKind::PermissionDenied
}

/// Returns the lock of a part. After a panic of the other thread the connection is broken, which the next call notices.
fn lock<T>(part: &Mutex<T>) -> MutexGuard<'_, T> {
    part.lock().unwrap_or_else(PoisonError::into_inner)
}

/// An encrypted stream. Whoever receives never waits for the one who sends, and the other way round: both may have to
/// go on for the server to take anything.
pub struct TlsSocket {
    stream: TcpStream,
    explain: fn(&rustls::Error) -> String,
    /// Locked only while something is encrypted or decrypted.
    session: Mutex<ClientConnection>,
    /// What was received and not decrypted. Only the thread that receives locks it.
    received: Mutex<Received>,
    /// What was encrypted and not sent. Locked until it is sent, because the server decrypts in the same order.
    encrypted: Mutex<Vec<u8>>,
}

/// Invariant: `start ≤ end ≤ bytes.len()`. What lies between the two is unread.
struct Received {
    bytes: Vec<u8>,
    start: usize,
    end: usize,
}

impl std::fmt::Debug for TlsSocket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TlsSocket").field("stream", &self.stream).finish_non_exhaustive()
    }
}

impl TlsSocket {
    /// Completes the handshake with the server at `host`.
    fn connect(tls: &Tls, mut stream: TcpStream, host: &str) -> io::Result<Self> {
        let explain = tls.explain;
        let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
        let no_name = |_| io::Error::new(ErrorKind::InvalidInput, "the host name is not a valid TLS server name");
        let name = ServerName::try_from(host).map_err(no_name)?;
        let session = ClientConnection::new(Arc::clone(&tls.config), name);
        let mut session = session.map_err(|error| distrust(explain(&error)))?;
        // What is written is sent before more is written.
        session.set_buffer_limit(None);
        while session.is_handshaking() {
            session.complete_io(&mut stream).map_err(|error| in_words(explain, error))?;
        }
        let received = Mutex::new(Received { bytes: vec![0; READ_BYTES], start: 0, end: 0 });
        Ok(Self { stream, explain, session: Mutex::new(session), received, encrypted: Mutex::default() })
    }

    fn read(&self, buf: &mut [u8]) -> io::Result<usize> {
        let mut received = lock(&self.received);
        let Received { bytes, start, end } = &mut *received;
        loop {
            {
                let mut session = lock(&self.session);
                match session.reader().read(buf) {
                    Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                    decrypted => return decrypted,
                }
                if *start < *end {
                    let mut unread = &bytes[*start..*end];
                    *start += session.read_tls(&mut unread)?;
                    session.process_new_packets().map_err(|error| distrust((self.explain)(&error)))?;
                    continue;
                }
            }
            let mut stream = &self.stream;
            (*start, *end) = (0, stream.read(bytes)?);
            if *end == 0 {
                return Ok(0);
            }
        }
    }

    fn write(&self, buf: &[u8]) -> io::Result<usize> {
        let mut encrypted = lock(&self.encrypted);
        let part = &buf[..buf.len().min(WRITE_BYTES)];
        {
            let mut session = lock(&self.session);
            session.writer().write_all(part)?;
            while session.wants_write() {
                session.write_tls(&mut *encrypted)?;
            }
        }
        let mut stream = &self.stream;
        let sent = stream.write_all(&encrypted);
        encrypted.clear();
        sent.map(|()| part.len())
    }
}

fn distrust(why: String) -> io::Error {
    io::Error::new(ErrorKind::PermissionDenied, why)
}

/// Says what an error during the handshake means.
fn in_words(explain: fn(&rustls::Error) -> String, error: io::Error) -> io::Error {
    let of_tls = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
    if let Some(of_tls) = of_tls {
        return distrust(explain(of_tls));
    }
    match error.kind() {
        kind @ (ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe) => {
            let why = "the connection was closed during the TLS handshake, so the listener may not use TLS; check \
                       security.protocol";
            io::Error::new(kind, why)
        }
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use super::super::Security;
    use super::*;
    use rustls::pki_types::{CertificateDer, PrivateKeyDer};
    use rustls::{ClientConfig, RootCertStore, ServerConfig, ServerConnection, StreamOwned};
    use std::net::TcpListener;
    use std::thread;
    use std::time::Duration;

    #[expect(deprecated, reason = "the other provider takes minutes to build")]
    fn provider() -> rustls::crypto::CryptoProvider {
        rustls::crypto::ring::default_provider()
    }

    /// Starts a server with a certificate for `localhost`, which returns what one client sends. Returns its port, and
    /// the certificate.
    fn echo() -> (u16, CertificateDer<'static>) {
        let own = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
        let (certificate, key) = (own.cert.der().clone(), PrivateKeyDer::from(own.signing_key));
        let config = ServerConfig::builder_with_provider(Arc::new(provider()));
        let config = config.with_safe_default_protocol_versions().expect("the provider has them");
        let config = config.with_no_client_auth().with_single_cert(vec![certificate.clone()], key);
        let session = ServerConnection::new(Arc::new(config.expect("they belong together"))).expect("a session");
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let port = listener.local_addr().expect("bound").port();
        thread::spawn(move || {
            let (stream, _) = listener.accept().expect("the client connects");
            let mut stream = StreamOwned::new(session, stream);
            let mut buffer = vec![0; 100_000];
            while let Ok(count @ 1..) = stream.read(&mut buffer) {
                if stream.write_all(&buffer[..count]).and_then(|()| stream.flush()).is_err() {
                    break;
                }
            }
        });
        (port, certificate)
    }

    fn trusting(certificate: CertificateDer<'static>) -> ConnectOptions {
        let mut roots = RootCertStore::empty();
        roots.add(certificate).expect("a certificate");
        let config = ClientConfig::builder_with_provider(Arc::new(provider()));
        let config = config.with_safe_default_protocol_versions().expect("the provider has them");
        let config = Arc::new(config.with_root_certificates(roots).with_no_client_auth());
        let tls = Tls { config, explain: |error| format!("explained: {error:?}") };
        ConnectOptions { security: Security { tls: Some(tls), login: None }, ..Duration::from_secs(60).into() }
    }

    /// The server takes no more until somebody reads what it returns.
    #[test]
    fn one_thread_sends_while_another_receives() {
        let (port, certificate) = echo();
        let socket = Socket::open(&format!("localhost:{port}"), &trusting(certificate)).expect("it is trusted");
        // More than the buffers of the system hold.
        let sent = (0..40).map(|part| vec![part; 1 << 20]).collect::<Vec<Vec<u8>>>().concat();
        let mut received = vec![0; sent.len()];
        thread::scope(|scope| {
            scope.spawn(|| (&socket).write_all(&sent).expect("sent"));
            (&socket).read_exact(&mut received).expect("received");
        });
        assert!(received == sent, "the bytes have changed");
    }

    #[test]
    fn a_server_that_is_not_trusted_is_refused_in_words() {
        let (port, _) = echo();
        let unknown = Socket::open(&format!("localhost:{port}"), &trusting(echo().1));
        let (port, certificate) = echo();
        let elsewhere = Socket::open(&format!("127.0.0.1:{port}"), &trusting(certificate.clone()));
        for (opened, expected) in [(unknown, "InvalidCertificate("), (elsewhere, "InvalidCertificate(NotValidForName")]
        {
            let error = opened.expect_err("it is not trusted");
            assert!(matches!(error, ClientError::Security { .. }) && !error.is_disconnect(), "{error:?}");
            assert!(error.to_string().contains(&format!("explained: {expected}")), "{error}");
        }
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let plain = listener.local_addr().expect("bound").to_string();
        thread::spawn(move || listener.accept().expect("the client connects").0.read(&mut [0; 5]));
        let error = Socket::open(&plain, &trusting(certificate)).expect_err("it has no certificate").to_string();
        assert!(error.contains("may not use TLS; check security.protocol"), "{error}");
    }
}
