//! Clients that authenticate by SASL, and clients that do not.

use super::*;
use crate::security::kerberos::Acceptor;
use crate::security::tls::TlsClient;
use coreline_formats::error_code::ErrorCode;
use coreline_security::certificate_authority::Authority;
use coreline_security::client_login::ClientExchange;
use coreline_security::gssapi::GssContext;
use coreline_security::oauth::test_provider::Provider;
use coreline_security::protocol::ScramHash;
use coreline_security::scram::ScramCredential;
use coreline_security::settings::{ClientLogin, ListenerSecurity, TlsSettings};
use coreline_security::test_kerberos::FakeContext;
use coreline_security::{Mechanism, Secret, SecurityProtocol};
use coreline_shards::Blocking;
use futures_util::FutureExt;
use serde_json::json;
use std::time::SystemTime;

const FETCH: i16 = 1;
const SASL_HANDSHAKE: i16 = 17;
const API_VERSIONS: i16 = 18;
const SASL_AUTHENTICATE: i16 = 36;

/// Starts a broker that lets `alice` in with the password `a`, and `b` with `b`.
fn start_with_sasl(settings: &[(&str, &str)]) -> Broker {
    start_seeded(1, settings)
}

fn start_seeded(seed: u64, settings: &[(&str, &str)]) -> Broker {
    let common = [
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("sasl.jaas.config", "PlainLoginModule required user_alice=\"a\" user_b=\"b\";"),
    ];
    let find = |key: &str| {
        let mut all = settings.iter().chain(&common);
        all.find(|(known, _)| *known == key).map(|(_, value)| (*value).to_owned())
    };
    let listener = ListenerSecurity::read(SecurityProtocol::SaslPlaintext, &find).expect("valid settings");
    start(seed, |options| options.limits.security = ServerSecurity::new(vec![listener], None))
}

fn request(key: i16, version: i16, body: &[u8]) -> Bytes {
    let mut frame = BytesMut::new();
    frame.put_i32(10 + body.len() as i32);
    frame.put_i16(key);
    frame.put_i16(version);
    frame.put_i32(7);
    frame.put_i16(-1);
    frame.put_slice(body);
    frame.freeze()
}

fn handshake(version: i16, mechanism: &str) -> Bytes {
    let size = (mechanism.len() as i16).to_be_bytes();
    request(SASL_HANDSHAKE, version, &[&size[..], mechanism.as_bytes()].concat())
}

fn token(bytes: &[u8]) -> Bytes {
    let size = (bytes.len() as i32).to_be_bytes();
    request(SASL_AUTHENTICATE, 1, &[&size[..], bytes].concat())
}

impl Client {
    /// Sends a request, and returns the error code and the last eight bytes of the answer; `None` if the connection is
    /// closed. For SaslAuthenticate, the number is the time after which the client must authenticate again.
    async fn ask(&mut self, request: Bytes) -> Option<(i16, i64)> {
        self.send(&[request]).await;
        let (_, mut answer) = self.receive().await?;
        let last = answer.len().checked_sub(8).map_or(0, |at| answer.slice(at..).get_i64());
        Some((answer.get_i16(), last))
    }

    async fn log_in(&mut self, bytes: &[u8]) -> Option<(i16, i64)> {
        assert_eq!(self.ask(handshake(1, "PLAIN")).await.map(|(code, _)| code), Some(0));
        self.ask(token(bytes)).await
    }

    /// Returns true if the broker answers requests.
    async fn is_served(&mut self) -> bool {
        self.send(&[frame(METADATA, 1, b"m")]).await;
        self.receive().await == Some((1, Bytes::from_static(b"m")))
    }
}

#[test]
fn a_client_has_thirty_seconds_for_its_first_login() {
    let broker = start_with_sasl(&[]);
    broker.world.block_on(async {
        let begun = broker.client_runtime().now();
        let (mut slow, mut good) = (broker.connect().await, broker.connect().await);
        assert_eq!(good.log_in(b"\0alice\0a").await, Some((0, 0)));
        assert!(slow.ask(handshake(1, "PLAIN")).await.is_some());
        assert_eq!(slow.receive().await, None);
        let took = broker.client_runtime().now().since(begun);
        assert!((30..32).contains(&took.as_secs()), "{took:?}");
        broker.client_runtime().sleep(Duration::from_secs(10)).await;
        assert!(good.is_served().await, "whoever has authenticated may pause");
    });
}

#[test]
fn a_client_that_never_stops_asking_has_no_more_time_for_its_first_login() {
    let broker = start_with_sasl(&[]);
    // Larger than the buffer of the socket: the second request is there while the broker waits for the client.
    broker.echo.padding.set(90_000);
    broker.world.block_on(async {
        let mut client = broker.connect().await;
        // As often as a client likes, it may ask in a version that the broker does not know.
        let versions = request(API_VERSIONS, 99, &[0, 0]);
        client.send(&[versions.clone(), versions]).await;
        broker.client_runtime().sleep(Duration::from_secs(31)).await;
        assert!(client.receive().await.is_some());
        assert_eq!(client.receive().await, None);
    });
}

/// What a client sends before it has authenticated, and the error codes of the answers. The connection is closed then.
#[test]
fn whoever_breaks_the_order_is_closed() {
    const ILLEGAL: i16 = ErrorCode::IllegalSaslState as i16;
    const UNSUPPORTED: i16 = ErrorCode::UnsupportedSaslMechanism as i16;
    const FAILED: i16 = ErrorCode::SaslAuthenticationFailed as i16;
    // The service of these tests answers with the body of the request; that of an unknown version begins with -1.
    let versions = |version| request(API_VERSIONS, version, &[0, 0]);
    let (metadata, plain) = (frame(METADATA, 1, b""), handshake(1, "PLAIN"));
    let table: [(&[Bytes], &[i16]); 11] = [
        (std::slice::from_ref(&metadata), &[]),
        (&[token(b"\0alice\0a")], &[]),
        (&[versions(0), metadata.clone()], &[0]),
        (&[versions(0), versions(0)], &[0]),
        (&[versions(99), versions(0), plain.clone(), metadata.clone()], &[-1, 0, 0]),
        (&[plain.clone(), versions(0)], &[0, ILLEGAL]),
        // This version of Metadata has no code for the whole request.
        (&[plain.clone(), metadata.clone()], &[0]),
        (&[plain.clone(), plain.clone()], &[0, ILLEGAL]),
        (&[handshake(1, "GSSAPI")], &[UNSUPPORTED]),
        (&[plain.clone(), token(b"\0alice\0b")], &[0, FAILED]),
        (&[plain, token(b"\0alice")], &[0, FAILED]),
    ];
    let broker = start_with_sasl(&[]);
    broker.world.block_on(async {
        for (sent, expected) in table {
            let mut client = broker.connect().await;
            client.send(sent).await;
            let mut codes = Vec::new();
            while let Some((_, mut answer)) = client.receive().await {
                codes.push(answer.get_i16());
            }
            assert_eq!(codes, expected, "{sent:?}");
        }
        broker.wait_for(|b| b.slots.open() == 0).await;
        let others = broker.echo.handled.borrow().iter().filter(|(key, _)| *key != API_VERSIONS).count();
        assert_eq!(others, 0, "nothing but ApiVersions was handled");
    });
}

#[test]
fn tokens_without_a_header_may_be_short() {
    let broker = start_with_sasl(&[]);
    broker.world.block_on(async {
        for (token, is_right) in [(&b"\0b\0b"[..], true), (&b"\0b\0a"[..], false), (&b""[..], false)] {
            let mut client = broker.connect().await;
            assert!(client.ask(handshake(0, "PLAIN")).await.is_some());
            client.send(&[Bytes::from([&(token.len() as i32).to_be_bytes()[..], token].concat())]).await;
            client.got.reserve(64);
            // A read may return fewer bytes than were sent.
            while client.got.len() < 4 && matches!(client.stream.read(&mut client.got).await, Ok(n) if n > 0) {}
            // The answer is an empty token, or there is none.
            let expected: &[u8] = if is_right { &[0; 4] } else { &[] };
            assert_eq!(client.got.split()[..], *expected);
            assert!(!is_right || client.is_served().await);
        }
    });
}

#[test]
fn a_refused_client_waits_and_holds_no_memory() {
    let broker = start_with_sasl(&[("connection.failed.authentication.delay.ms", "10000")]);
    broker.world.block_on(async {
        let mut client = broker.connect().await;
        assert!(client.ask(handshake(1, "PLAIN")).await.is_some());
        let begun = broker.client_runtime().now();
        client.send(&[token(&[&b"\0alice\0"[..], &[b'x'; 50_000]].concat())]).await;
        broker.client_runtime().sleep(Duration::from_secs(5)).await;
        assert_eq!((broker.memory.available(), broker.slots.open()), (1 << 20, 1));
        let (_, mut answer) = client.receive().await.expect("an answer");
        assert_eq!(answer.get_i16(), ErrorCode::SaslAuthenticationFailed.code());
        assert!(broker.client_runtime().now().since(begun) >= Duration::from_secs(10));
        assert_eq!(client.receive().await, None);
    });
}

/// Asking two nodes, or one before and after its restart, does not tell who exists.
#[test]
fn a_user_who_does_not_exist_has_the_same_salt_on_all_nodes() {
    let salt = |seed: u64, secret: Option<&str>| {
        let broker = start_seeded(seed, &[("sasl.enabled.mechanisms", "SCRAM-SHA-256")]);
        broker.echo.image.borrow_mut().security.unknown_users_secret = secret.map(Secret::new);
        broker.world.block_on(async {
            let mut client = broker.connect().await;
            assert_eq!(client.ask(handshake(1, "SCRAM-SHA-256")).await.map(|(code, _)| code), Some(0));
            client.send(&[token(b"n,,n=mallory,r=x")]).await;
            let (_, answer) = client.receive().await.expect("an answer");
            let answer = String::from_utf8_lossy(&answer).into_owned();
            let (_, salt) = answer.split_once(",s=").expect("a salt");
            salt.split_once(",i=").expect("iterations").0.to_owned()
        })
    };
    assert_eq!(salt(1, Some("a secret")), salt(2, Some("a secret")));
    assert_ne!(salt(1, None), salt(2, None), "while nobody exists, each node has a secret of its own");
}

#[test]
fn a_waiting_fetch_gets_no_response_once_its_user_is_deleted() {
    let broker = start_with_sasl(&[("sasl.enabled.mechanisms", "SCRAM-SHA-256")]);
    let (hash, password) = (ScramHash::Sha256, Secret::new("secret"));
    let credential = ScramCredential::from_random_password(hash, &password, vec![1; 16]);
    broker.echo.image.borrow_mut().security.scram = Arc::new([(("alice".to_owned(), hash), credential)].into());
    let (mechanism, user) = (Mechanism::Scram(hash), "alice".to_owned());
    let login = ClientLogin { mechanism, user, password, by_token: false, tokens: None, kerberos: None };
    broker.world.block_on(async {
        let mut client = broker.connect().await;
        assert!(client.ask(handshake(1, "SCRAM-SHA-256")).await.is_some());
        let (mut exchange, first) = ClientExchange::begin(&login, [5; 24]).expect("a valid user");
        let mut next = Some(first);
        while let Some(bytes) = next {
            client.send(&[token(&bytes)]).await;
            let (_, mut answer) = client.receive().await.expect("an answer");
            assert_eq!(answer.get_i16(), 0);
            let message_len = usize::try_from(answer.get_i16()).unwrap_or(0);
            answer.advance(message_len);
            let token_len = answer.get_u32() as usize;
            next = exchange.next(&answer[..token_len]).expect("the server knows the password");
        }
        for is_deleted in [false, true] {
            client.send(&[request(FETCH, 4, b"watch")]).await;
            broker.wait_for(|b| !b.echo.pending.borrow().is_empty()).await;
            if is_deleted {
                broker.echo.image.borrow_mut().security.scram = Arc::default();
            }
            broker.commit(1).await;
            assert_eq!(client.receive().await.is_none(), is_deleted);
        }
    });
}

#[test]
fn a_session_ends_unless_the_same_client_authenticates_again() {
    let broker = start_with_sasl(&[("connections.max.reauth.ms", "5000")]);
    broker.world.block_on(async {
        let pause = async |seconds| broker.client_runtime().sleep(Duration::from_secs(seconds)).await;
        let mut client = broker.connect().await;
        assert_eq!(client.log_in(b"\0alice\0a").await, Some((0, 5000)));
        pause(4).await;
        assert_eq!(client.log_in(b"\0alice\0a").await, Some((0, 5000)));
        let too_soon = client.ask(handshake(1, "PLAIN")).await.map(|(code, _)| code);
        assert_eq!(too_soon, Some(ErrorCode::IllegalSaslState.code()));
        pause(4).await;
        assert!(client.is_served().await, "the second login counts");
        pause(2).await;
        assert!(!client.is_served().await);

        let mut client = broker.connect().await;
        assert!(client.log_in(b"\0alice\0a").await.is_some() && client.is_served().await);
        pause(7).await;
        assert_eq!(client.log_in(b"\0alice\0a").await, Some((0, 5000)), "the login itself may be late");
        pause(2).await;
        let as_other = client.log_in(b"\0b\0b").await.map(|(code, _)| code);
        assert_eq!(as_other, Some(ErrorCode::SaslAuthenticationFailed.code()));
        assert_eq!(client.receive().await, None);
    });
}

impl Broker {
    /// Returns how many clients have authenticated and how many have not, for the first time and again.
    fn authentications(&self) -> [[u64; 2]; 2] {
        let Meters { authenticated, unauthenticated, .. } = &*self.meters;
        [authenticated, unauthenticated].map(|counts| [counts[0].get(), counts[1].get()])
    }
}

#[test]
fn logins_are_counted() {
    let broker = start_with_sasl(&[("connections.max.reauth.ms", "5000")]);
    broker.world.block_on(async {
        let (mut good, mut wrong, mut gone) = (broker.connect().await, broker.connect().await, broker.connect().await);
        assert_eq!(good.log_in(b"\0alice\0a").await, Some((0, 5000)));
        assert_eq!(good.log_in(b"\0alice\0a").await, Some((0, 5000)));
        assert_eq!(broker.authentications(), [[1, 1], [0, 0]]);
        assert!(gone.ask(handshake(1, "PLAIN")).await.is_some());
        drop(gone);
        assert!(wrong.log_in(b"\0alice\0b").await.is_some() && wrong.receive().await.is_none());
        broker.client_runtime().sleep(Duration::from_secs(2)).await;
        assert!(good.log_in(b"\0b\0b").await.is_some() && good.receive().await.is_none());
        broker.wait_for(|b| b.slots.open() == 0).await;
        assert_eq!(broker.authentications(), [[1, 1], [1, 1]]);
    });
}

#[test]
fn tls_handshakes_count_as_logins_if_there_is_no_other() {
    let today = SystemTime::now() - Duration::from_secs(3600)..SystemTime::now() + Duration::from_secs(3600);
    let (authority, _) = Authority::create("authority", today.clone()).expect("an authority");
    let own = authority.issue("node", vec!["node".to_owned()], today).expect("a certificate");
    let find = |key: &str| match key {
        "ssl.keystore.type" | "ssl.truststore.type" => Some("PEM".to_owned()),
        "ssl.keystore.certificate.chain" => Some(own.clone()),
        "ssl.truststore.certificates" => Some(authority.certificate().to_owned()),
        _ => None,
    };
    let listener = ListenerSecurity::read(SecurityProtocol::Ssl, &find).expect("valid settings");
    let (helpers, security) = (Blocking::inline(), ServerSecurity::new(vec![listener], None));
    security.load(&helpers).now_or_never().expect("nothing to wait for").expect("a certificate");
    let broker = start(1, |options| options.limits.security = security);
    broker.world.block_on(async {
        let settings = TlsSettings::read(&find).expect("valid settings");
        let good = TlsClient::load(&settings, &helpers).await.expect("a client");
        let (runtime, gone) = (broker.client_runtime(), broker.connect().await);
        let stream = runtime.connect(broker.address).await.expect("open");
        let _connected = good.connect(&runtime, &helpers, stream, "node").await.expect("both sides agree");
        drop(gone);
        let mut wrong = broker.connect().await;
        wrong.send(&[frame(METADATA, 1, b"m")]).await;
        assert_eq!(wrong.receive().await, None);
        broker.wait_for(|b| b.slots.open() == 1).await;
        assert_eq!(broker.authentications(), [[1, 0], [1, 0]]);
    });
}

/// As from a producer: it does not wait for its responses before it authenticates again.
#[test]
fn a_second_login_comes_after_the_requests_before_it() {
    let broker = start_with_sasl(&[("connections.max.reauth.ms", "5000")]);
    broker.world.block_on(async {
        let mut client = broker.connect().await;
        assert_eq!(client.log_in(b"\0alice\0a").await, Some((0, 5000)));
        let login = [handshake(1, "PLAIN"), token(b"\0alice\0a")];
        client.send(&[frame(PRODUCE, 1, b"p")]).await;
        client.send(&login).await;
        client.send(&[frame(METADATA, 2, b"m")]).await;
        broker.client_runtime().sleep(Duration::from_secs(1)).await;
        assert_eq!(broker.handled(), 1);
        broker.commit(1).await;
        assert_eq!(client.receive().await, Some((1, Bytes::from_static(b"p"))));
        for _ in login {
            let (id, mut answer) = client.receive().await.expect("an answer to the login");
            assert_eq!((id, answer.get_i16()), (7, 0));
        }
        assert_eq!(client.receive().await, Some((2, Bytes::from_static(b"m"))));
    });
}

#[test]
fn a_client_that_need_not_authenticate_again_is_told_so() {
    let broker = start_with_sasl(&[]);
    broker.world.block_on(async {
        let mut client = broker.connect().await;
        assert_eq!(client.log_in(b"\0alice\0a").await, Some((0, 0)));
        let illegal = ErrorCode::IllegalSaslState.code();
        for request in [handshake(1, "PLAIN"), token(b"\0alice\0a")] {
            assert_eq!(client.ask(request).await.map(|(code, _)| code), Some(illegal));
            assert!(client.is_served().await);
        }
        let session = broker.echo.sessions.borrow().last().cloned().expect("a request was handled");
        assert_eq!(session.identity.principal.to_string(), "User:alice");
    });
}

#[test]
fn a_session_ends_with_the_access_token() {
    let issuer = Provider::new("key");
    let keys = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(keys.path(), Provider::key_set(&[&issuer])).expect("written");
    let find = |key: &str| match key {
        "sasl.enabled.mechanisms" => Some("OAUTHBEARER".to_owned()),
        "sasl.oauthbearer.allow.unverified.issuer" => Some("true".to_owned()),
        "sasl.oauthbearer.jwks.endpoint.url" => Some(format!("file:{}", keys.path().display())),
        _ => None,
    };
    let listener = ListenerSecurity::read(SecurityProtocol::SaslPlaintext, &find).expect("valid settings");
    let security = ServerSecurity::new(vec![listener], None);
    security.load(&Blocking::inline()).now_or_never().expect("nothing to wait for").expect("a valid key");
    let broker = start(1, |options| options.limits.security = security);
    broker.world.block_on(async {
        let pause = async |seconds| broker.client_runtime().sleep(Duration::from_secs(seconds)).await;
        let now = broker.client_runtime().wall_ms() / 1000;
        let message = |seconds: i64| {
            let claims = json!({"sub": "alice", "iat": now - 60, "exp": now + seconds});
            token(format!("n,,\u{1}auth=Bearer {}\u{1}\u{1}", issuer.token(&claims)).as_bytes())
        };
        let mut client = broker.connect().await;
        assert!(client.ask(handshake(1, "OAUTHBEARER")).await.is_some());
        let (code, lifetime_ms) = client.ask(message(5)).await.expect("an answer");
        assert!(code == 0 && (3000..=5000).contains(&lifetime_ms), "{code} {lifetime_ms}");
        pause(2).await;
        assert!(client.is_served().await);
        let session = broker.echo.sessions.borrow().last().cloned().expect("a request was handled");
        assert_eq!(session.identity.principal.to_string(), "User:alice");
        pause(4).await;
        assert!(!client.is_served().await);

        // Clocks may differ by 30 seconds, and no more.
        let mut late = broker.connect().await;
        assert!(late.ask(handshake(1, "OAUTHBEARER")).await.is_some());
        late.send(&[message(-40)]).await;
        let (_, answer) = late.receive().await.expect("an answer");
        let told = br#"{"status":"invalid_token"}"#;
        assert!(answer.starts_with(&[0, 0]) && answer.windows(told.len()).any(|part| part == told), "{answer:?}");
        let failed = late.ask(token(b"\x01")).await.map(|(code, _)| code);
        assert_eq!(failed, Some(ErrorCode::SaslAuthenticationFailed.code()));
        assert_eq!(late.receive().await, None);
    });
}

/// The key of a listener whose clients log in by Kerberos.
#[derive(Debug)]
struct Key;

impl Acceptor for Key {
    fn begin(&self) -> Box<dyn GssContext> {
        FakeContext::of_server(b"k", false)
    }
}

fn start_with_kerberos() -> Broker {
    let find = |key: &str| (key == "sasl.enabled.mechanisms").then(|| "PLAIN".to_owned());
    let mut listener = ListenerSecurity::read(SecurityProtocol::SaslPlaintext, &find).expect("valid settings");
    // Builds without the Kerberos library refuse this setting.
    listener.sasl.as_mut().expect("SASL").mechanisms = vec![Mechanism::Gssapi];
    let security = ServerSecurity::new(vec![listener], None);
    security.accept_tickets(Box::new(Key));
    start(1, |options| options.limits.security = security)
}

/// The last token of a client: nothing is encrypted after the login.
const CHOICE: &[u8] = b"\x01\0\0\0k";

#[test]
fn a_client_with_a_ticket_gets_in() {
    let broker = start_with_kerberos();
    broker.world.block_on(async {
        let mut client = broker.connect().await;
        assert_eq!(client.ask(handshake(1, "GSSAPI")).await.map(|(code, _)| code), Some(0));
        for sent in [&b"ticketk"[..], CHOICE] {
            assert_eq!(client.ask(token(sent)).await, Some((0, 0)));
        }
        assert!(client.is_served().await);
        let session = broker.echo.sessions.borrow().last().cloned().expect("a request was handled");
        assert_eq!(session.identity.principal.to_string(), "User:alice");

        let failed = ErrorCode::SaslAuthenticationFailed.code();
        // The second one may succeed if it is tried again, so the client is not told that it is wrong.
        for (wrong, answer) in [("never", Some(failed)), ("later", None)] {
            let mut client = broker.connect().await;
            assert!(client.ask(handshake(1, "GSSAPI")).await.is_some());
            assert_eq!(client.ask(token(wrong.as_bytes())).await.map(|(code, _)| code), answer, "{wrong}");
            assert_eq!(client.receive().await, None);
        }
    });
}

#[test]
fn nothing_answers_the_last_token_without_a_header() {
    let broker = start_with_kerberos();
    let bare = |token: &[u8]| Bytes::from([&(token.len() as i32).to_be_bytes()[..], token].concat());
    broker.world.block_on(async {
        let mut client = broker.connect().await;
        assert!(client.ask(handshake(0, "GSSAPI")).await.is_some());
        client.send(&[bare(b"ticketk")]).await;
        // What the server offers, as if it were a response: its first four bytes are a number.
        assert_eq!(client.receive().await, Some((0x0100_0000, Bytes::from_static(b"k"))));
        client.send(&[bare(CHOICE)]).await;
        assert!(client.is_served().await);
    });
}
