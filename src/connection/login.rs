//! Logs a connection in by SASL: SaslHandshake, then SaslAuthenticate until the mechanism has no further token.

use super::connection::ConnectOptions;
use super::error::{ClientError, ClientResult};
use super::frames::{decode_response, read_frame};
use super::socket::Socket;
use coreline_formats::protocol::client_frame::encode_request;
use kafka_protocol::messages::{ApiKey, SaslAuthenticateRequest, SaslHandshakeRequest};
use kafka_protocol::protocol::{Request, StrBytes};
use std::io::{self, ErrorKind, Write};
use std::time::Duration;

/// The version of both requests, which every broker since Kafka 2.2 supports. From it on, tokens have headers, and the
/// broker says when it wants another login.
const VERSION: i16 = 1;
/// No mechanism needs as many tokens.
const TOKENS_MAX: usize = 8;
/// A client logs in again after this part of the time that the broker allows, in percent.
const RENEWED_AFTER: u64 = 85;
/// After a day, another login costs nothing.
const LIFETIME_MS_MAX: u64 = 24 * 60 * 60 * 1000;

/// A connection on which nothing else is sent meanwhile.
struct Dialog<'a> {
    socket: &'a Socket,
    address: &'a str,
    client_id: &'a str,
    correlation_id: i32,
}

impl Dialog<'_> {
    fn ask<Q: Request>(&mut self, api: ApiKey, request: &Q) -> ClientResult<Q::Response> {
        let is_plain = self.socket.is_plain();
        let failed =
            |cause| ClientError::Io { address: self.address.to_owned(), api, cause: explain(cause, api, is_plain) };
        self.correlation_id += 1;
        let frame = encode_request(&self.client_id.to_owned().into(), self.correlation_id, VERSION, request)
            .map_err(|what| ClientError::Encode { api, what: what.to_string() })?;
        let mut socket = self.socket;
        socket.write_all(&frame).map_err(failed)?;
        let frame = read_frame(&mut socket).map_err(failed)?;
        decode_response(frame, VERSION, self.correlation_id).map_err(|what| ClientError::Malformed {
            address: self.address.to_owned(),
            api,
            what: what.into_message(),
        })
    }
}

/// Says what may be wrong if the broker closes the connection: a listener with TLS does so at plain text, and a broker
/// that cannot verify credentials at present does so after the SASL handshake.
fn explain(cause: io::Error, api: ApiKey, is_plain: bool) -> io::Error {
    match cause.kind() {
        kind @ (ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) if api == ApiKey::SaslAuthenticate => {
            let why = "the broker closed the connection without accepting or rejecting the credentials; check its log for \
                 the reason";
            io::Error::new(kind, why)
        }
        kind @ (ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) if is_plain => {
            let why = "the connection was closed; if clients must use TLS, set security.protocol=SASL_SSL";
            io::Error::new(kind, why)
        }
        _ => cause,
    }
}

/// Returns the host of `host:port`. An IPv6 address is in brackets there.
fn host_of(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host)
}

impl Socket {
    /// Logs in, if the options say how. Returns the time after which the client should do it again; `None` for never.
    pub fn log_in(&self, address: &str, options: &ConnectOptions) -> ClientResult<Option<Duration>> {
        let Some(login) = &options.security.login else { return Ok(None) };
        let refused = |why: String| ClientError::Security { address: address.to_owned(), why };
        let (mut token, mut next) = login.begin(host_of(address)).map_err(|why| refused(why.into_message()))?;
        let mut dialog = Dialog { socket: self, address, client_id: &options.client_id, correlation_id: 0 };
        let mechanism = StrBytes::from_string(login.mechanism().to_owned());
        let answer = dialog.ask(ApiKey::SaslHandshake, &SaslHandshakeRequest::default().with_mechanism(mechanism))?;
        if answer.error_code != 0 {
            let allowed: Vec<&str> = answer.mechanisms.iter().map(|name| name.as_str()).collect();
            if allowed.is_empty() {
                return Err(refused("the listener does not use SASL: check security.protocol".to_owned()));
            }
            let (wanted, allowed) = (login.mechanism(), allowed.join(", "));
            return Err(refused(format!("the listener does not allow {wanted}, only {allowed}: see sasl.mechanism")));
        }
        for _ in 0..TOKENS_MAX {
            let request = SaslAuthenticateRequest::default().with_auth_bytes(token.into());
            let answer = dialog.ask(ApiKey::SaslAuthenticate, &request)?;
            if answer.error_code != 0 {
                let why =
                    answer.error_message.as_ref().map_or("the credentials were rejected", |message| message.as_str());
                return Err(refused(format!("authentication failed: {why}; {}", login.advice())));
            }
            match next(&answer.auth_bytes).map_err(|why| refused(why.into_message()))? {
                Some(next) => token = next,
                None => {
                    let lifetime = u64::try_from(answer.session_lifetime_ms).ok().filter(|ms| *ms > 0);
                    return Ok(lifetime.map(|ms| Duration::from_millis(ms.min(LIFETIME_MS_MAX) * RENEWED_AFTER / 100)));
                }
            }
        }
        Err(refused(format!("{} authentication did not complete", login.mechanism())))
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Client, Login, NextToken, Security};
    use super::*;
    use bytes::Bytes;
    use coreline_formats::Error;
    use kafka_protocol::messages::{ApiVersionsRequest, SaslAuthenticateResponse, SaslHandshakeResponse};
    use kafka_protocol::protocol::Encodable;
    use std::net::TcpListener;
    use std::sync::Arc;
    use std::thread::JoinHandle;

    /// A mechanism with two tokens of the client.
    #[derive(Debug)]
    struct TwoTokens;

    impl Login for TwoTokens {
        fn mechanism(&self) -> &str {
            "TEST"
        }

        fn begin(&self, _host: &str) -> Result<(Vec<u8>, NextToken), Error> {
            let next = |answer: &[u8]| match answer {
                b"more" => Ok(Some(b"second".to_vec())),
                b"done" => Ok(None),
                _ => Err(Error::from("this is another server")),
            };
            Ok((b"first".to_vec(), Box::new(next)))
        }
    }

    /// Starts a broker that answers the requests of one connection with these bodies, one after the other. Returns its
    /// address, and the requests.
    fn broker(answers: Vec<Bytes>) -> (String, JoinHandle<Vec<Bytes>>) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("bound").to_string();
        let serve = move || {
            let (mut stream, _) = listener.accept().expect("the client connects");
            let mut requests = Vec::new();
            for body in answers {
                let Ok(request) = read_frame(&mut stream) else { break };
                let size = (4 + body.len() as i32).to_be_bytes();
                stream.write_all(&[&size[..], &request[4..8], &body[..]].concat()).expect("sent");
                requests.push(request);
            }
            requests
        };
        (address, std::thread::spawn(serve))
    }

    fn body(response: &impl Encodable, version: i16) -> Bytes {
        let mut body = bytes::BytesMut::new();
        response.encode(&mut body, version).expect("it can be written");
        body.freeze()
    }

    fn token(answer: &'static [u8], lifetime_ms: i64) -> Bytes {
        let token = Bytes::from_static(answer);
        let answer = SaslAuthenticateResponse::default().with_auth_bytes(token);
        body(&answer.with_session_lifetime_ms(lifetime_ms), VERSION)
    }

    fn options() -> ConnectOptions {
        let security = Security { tls: None, login: Some(Arc::new(TwoTokens)) };
        ConnectOptions { security, ..Duration::from_secs(60).into() }
    }

    #[test]
    fn a_client_logs_in_first_and_again_when_the_broker_wants_it() {
        let handshake = body(&SaslHandshakeResponse::default(), VERSION);
        // ApiVersions 3: no error, no APIs, no throttling, no tagged fields.
        let versions = Bytes::from_static(&[0, 0, 1, 0, 0, 0, 0, 0]);
        let login = |lifetime_ms| [handshake.clone(), token(b"more", 0), token(b"done", lifetime_ms), versions.clone()];
        let (address, requests) = broker([&login(1)[..], &login(0), std::slice::from_ref(&versions)].concat());
        let mut client = Client::connect(&address, options()).expect("it is let in");
        // The first login is over at once, the second one never.
        for _ in 0..2 {
            client.call_version(&ApiVersionsRequest::default(), 3).expect("an answer");
        }
        let requests = requests.join().expect("the broker answers");
        let apis: Vec<u8> = requests.iter().map(|request| request[1]).collect();
        assert_eq!(apis, [17, 36, 36, 18, 17, 36, 36, 18, 18]);
        let ends = [b"TEST".as_slice(), b"first", b"second"];
        assert!(requests.iter().zip(ends).all(|(request, end)| request.ends_with(end)), "{requests:?}");
    }

    #[test]
    fn the_host_has_neither_port_nor_brackets() {
        for (address, host) in [("one.example.org:9092", "one.example.org"), ("[::1]:9092", "::1"), ("a", "a")] {
            assert_eq!(host_of(address), host);
        }
    }

    #[test]
    fn a_listener_that_closes_the_connection_may_use_tls() {
        let (address, _requests) = broker(Vec::new());
        let error = Client::connect(&address, options()).expect_err("nobody answers").to_string();
        assert!(error.contains("SaslHandshake") && error.contains("set security.protocol=SASL_SSL"), "{error}");
    }

    #[test]
    fn a_refused_login_names_the_setting() {
        let handshake = SaslHandshakeResponse::default();
        let plain = vec![StrBytes::from_static_str("PLAIN")];
        let other = body(&handshake.clone().with_error_code(33).with_mechanisms(plain), VERSION);
        let none = body(&handshake.clone().with_error_code(34), VERSION);
        let why = Some(StrBytes::from_static_str("who are you?"));
        let refused = SaslAuthenticateResponse::default().with_error_code(58).with_error_message(why);
        let handshake = body(&handshake, VERSION);
        for (answers, expected) in [
            (vec![other], "does not allow TEST, only PLAIN: see sasl.mechanism"),
            (vec![none], "the listener does not use SASL: check security.protocol"),
            (
                vec![handshake.clone(), body(&refused, VERSION)],
                "who are you?; check username and password in sasl.jaas",
            ),
            (vec![handshake.clone(), token(b"?", 0)], "this is another server"),
            ([vec![handshake], vec![token(b"more", 0); 9]].concat(), "TEST authentication did not complete"),
        ] {
            let (address, _requests) = broker(answers);
            let error = Client::connect(&address, options()).expect_err(expected);
            assert!(!error.is_disconnect(), "another attempt would fail, too");
            assert!(error.to_string().contains(expected), "{error}");
        }
    }
}
