//! Access tokens of identity providers, which these tests play themselves.

use super::wire::{self, Wire};
use super::{AUTHORIZER, Client, start};
use crate::harness::eventually;
use crate::metrics::{ANY_PORT, ask, endpoint};
use crate::{directory, refused, start_command};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

/// The provider's password for `admin`.
const SECRET: &str = "hunter2";

/// An identity provider with one key, whose name has at most 32 bytes.
struct Issuer(&'static str);

impl Issuer {
    fn key(&self) -> Ed25519KeyPair {
        let mut seed = [0; 32];
        seed[..self.0.len()].copy_from_slice(self.0.as_bytes());
        Ed25519KeyPair::from_seed_unchecked(&seed).expect("a seed has 32 bytes")
    }

    fn keys(&self) -> String {
        let public = URL_SAFE_NO_PAD.encode(self.key().public_key().as_ref());
        json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": self.0, "x": public}]}).to_string()
    }

    /// Returns the token of a user, which is good for `seconds` from now on.
    fn token(&self, user: &str, seconds: i64) -> String {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("it is after 1970");
        let now = i64::try_from(now.as_secs()).expect("a small number");
        let claims = json!({"sub": user, "iat": now - 3600, "exp": now + seconds, "aud": "kafka"});
        let encoded = |part: &Value| URL_SAFE_NO_PAD.encode(part.to_string());
        let signed = format!("{}.{}", encoded(&json!({"alg": "EdDSA", "kid": self.0})), encoded(&claims));
        let signature = self.key().sign(signed.as_bytes());
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature.as_ref()))
    }
}

fn settings(keys: &str) -> Vec<String> {
    [
        "coreline.cores=1",
        "listeners=SASL_PLAINTEXT://127.0.0.1:0",
        "sasl.enabled.mechanisms=OAUTHBEARER",
        &format!("sasl.oauthbearer.jwks.endpoint.url={keys}"),
        "sasl.oauthbearer.expected.audience=kafka",
        "sasl.oauthbearer.allow.unverified.issuer=true",
        AUTHORIZER,
        "super.users=User:admin",
        "connection.failed.authentication.delay.ms=0",
    ]
    .map(str::to_owned)
    .to_vec()
}

/// Returns a client that gets its token at an address.
fn by_token(dir: &Path, name: &str, url: &str) -> Client {
    let login = format!(
        "sasl.oauthbearer.client.credentials.client.id=admin\nsasl.oauthbearer.client.credentials.client.secret={SECRET}"
    );
    let url = format!("sasl.oauthbearer.token.endpoint.url={url}");
    Client::new(dir, name, &format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n{url}\n{login}\n"))
}

/// Returns a client with a token in a file.
fn with_token(dir: &Path, name: &str, token: &str) -> Client {
    let file = dir.join(format!("{name}.token"));
    std::fs::write(&file, format!("{token}\n")).expect("written");
    by_token(dir, name, &format!("file:{}", file.display()))
}

/// Watches `BearerTokens` (`web/login/bearer.rs`).
#[test]
fn http_clients_authenticate_with_the_same_tokens() {
    let (dir, issuer) = (directory(), Issuer("first"));
    let keys = dir.path().join("keys.json");
    std::fs::write(&keys, issuer.keys()).expect("written");
    let node = start(
        dir.path(),
        &settings(&format!("file:{}", keys.display())),
        &[crate::http::ANY_PORT, "coreline.http.proxy=true"],
    );
    let status =
        |path, token: &str| crate::http::send(&node, "GET", path, &format!("Authorization: Bearer {token}\r\n")).0;
    for path in ["/config", "/metrics", "/console/nodes"] {
        assert_eq!(["admin", "alice"].map(|user| status(path, &issuer.token(user, 3600))), [200, 403], "{path}");
    }
    let of_proxy = [issuer.token("admin", 3600), issuer.token("alice", 3600), issuer.token("admin", -60)];
    assert_eq!(of_proxy.map(|token| status("/topics/missing", &token)), [404, 403, 401]);
    for token in [issuer.token("admin", -60), Issuer("second").token("admin", 3600), "no-token".to_owned()] {
        assert_eq!(status("/config", &token), 401, "{token}");
        assert!(!node.log().contains(&token));
    }
    node.stop();
}

/// Watches `SignedRules::check` (`security/oauth/claims.rs`), whose answer `Gate::step` needs, and `IssuerKeys`
/// (`node/security/issuer_keys.rs`).
#[test]
fn a_token_is_good_for_whom_the_provider_says() {
    let dir = directory();
    let (issuer, other) = (Issuer("first"), Issuer("second"));
    let keys = dir.path().join("keys.json");
    std::fs::write(&keys, issuer.keys()).expect("written");
    let node = start(dir.path(), &settings(&format!("file:{}", keys.display())), &[]);
    let admin = with_token(dir.path(), "admin", &issuer.token("admin", 3600));
    admin.ok(&node, &["topic", "create", "hidden"]);
    let alice = with_token(dir.path(), "alice", &issuer.token("alice", 3600));
    assert_eq!(alice.ok(&node, &["topic", "list"]), "", "she may see nothing");

    let good = issuer.token("alice", 3600);
    let (_, of_alice) = good.rsplit_once('.').expect("a signature");
    let of_admin = issuer.token("admin", 3600);
    let (claims, _) = of_admin.rsplit_once('.').expect("a signature");
    for (name, token) in [
        ("over", issuer.token("admin", -60)),
        ("of-another", other.token("admin", 3600)),
        ("changed", format!("{claims}.{of_alice}")),
        ("unsigned", format!("{claims}.")),
    ] {
        let said = with_token(dir.path(), name, &token).fails(&node, &["topic", "list"]);
        assert!(said.contains("invalid_token") && !said.contains(&token), "{name}: {said}");
        assert!(!node.log().contains(&token), "{name}");
    }
    assert!(node.log().contains("its signature is invalid"), "{}", node.log());

    // The provider changes its key.
    std::fs::write(&keys, other.keys()).expect("written");
    let new = with_token(dir.path(), "new", &other.token("admin", 3600));
    let listed = || Some(new.run(&node, &["topic", "list"])).filter(|output| output.status.success());
    assert_eq!(eventually("the new key is not read", listed).stdout, b"hidden\n");
    admin.fails(&node, &["topic", "list"]);
    node.stop();
}

/// What a provider answers: its keys, and a token.
type Answers = Arc<Mutex<Option<[String; 2]>>>;

/// Starts an identity provider that can answer once it has answers. Returns its address.
fn serve(answers: Answers) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("it listens");
    std::thread::spawn(move || {
        for socket in listener.incoming() {
            // Whoever asks may go at any time.
            let _ = socket.and_then(|socket| answer(&socket, &answers));
        }
    });
    format!("http://{address}")
}

fn answer(socket: &TcpStream, answers: &Mutex<Option<[String; 2]>>) -> io::Result<()> {
    let (mut reader, mut request) = (BufReader::new(socket), String::new());
    while !request.ends_with("\r\n\r\n") {
        if reader.read_line(&mut request)? == 0 {
            return Ok(());
        }
    }
    let size =
        request.lines().find_map(|line| line.to_lowercase().strip_prefix("content-length:")?.trim().parse().ok());
    let mut form = vec![0; size.unwrap_or(0)];
    reader.read_exact(&mut form)?;
    let (status, text) = match answers.lock().expect("no thread has panicked").clone() {
        None => (503, String::new()),
        Some([keys, _]) if request.starts_with("GET /keys ") => (200, keys),
        Some([_, token]) => (200, json!({"access_token": token}).to_string()),
    };
    let mut socket = socket;
    socket.write_all(format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{text}", text.len()).as_bytes())
}

/// Watches `Keeper` (`node/security/issuer_keys.rs`) and `AccessTokens` (`node/security/access_tokens.rs`).
#[test]
fn a_node_waits_for_its_identity_provider() {
    let dir = directory();
    let answers = Answers::default();
    let url = serve(Arc::clone(&answers));
    let settings = settings(&format!("{url}/keys"));
    let node = start(dir.path(), &settings, &["sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms=100", ANY_PORT]);
    let issuer = Issuer("key");
    let token = issuer.token("admin", 3600);
    // Nobody is let in meanwhile, and nobody is told that a token is wrong: clients would give up.
    let mut early = Wire::open(&node.address);
    assert_eq!(early.ask(1, &wire::handshake("OAUTHBEARER")).map(|response| response.error_code), Some(0));
    assert_eq!(early.ask(1, &wire::token(format!("n,,\u{1}auth=Bearer {token}\u{1}\u{1}"))), None);
    let log = node.log();
    assert!(log.contains("HTTP status 503") && log.contains("OAUTHBEARER clients cannot authenticate"), "{log}");
    let health = |check: &str| {
        ask(
            endpoint(&node),
            format!("GET /health/{check} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").as_bytes(),
        )
    };
    assert!(health("live").starts_with("HTTP/1.1 200"), "a restart would not help");
    for said in [health("serving"), health("ready")] {
        assert!(said.starts_with("HTTP/1.1 503") && said.contains("HTTP status 503); check the URL"), "{said}");
    }
    let admin = by_token(dir.path(), "admin", &format!("{url}/token"));
    let said = admin.fails(&node, &["topic", "list"]);
    assert!(said.contains("sasl.oauthbearer.token.endpoint.url: ") && !said.contains(SECRET), "{said}");

    *answers.lock().expect("no thread has panicked") = Some([issuer.keys(), token]);
    let created = || Some(admin.run(&node, &["topic", "create", "t"])).filter(|output| output.status.success());
    eventually("the node does not ask again", created);
    assert_eq!(admin.ok(&node, &["topic", "list"]), "t\n");
    eventually("the node does not get ready", || health("ready").starts_with("HTTP/1.1 200").then_some(()));
    node.stop();
}

/// Watches `coreline.oauthbearer.proxy.url`, from the settings of a node and of a command to `ProviderRequest`.
#[test]
fn keys_and_tokens_come_through_a_proxy() {
    let (dir, issuer) = (directory(), Issuer("key"));
    let answers = Mutex::new(Some([issuer.keys(), issuer.token("admin", 3600)]));
    // It never accepts a connection: the proxy answers in its place.
    let provider = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}", provider.local_addr().expect("it listens"));
    let proxy = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let setting = format!("coreline.oauthbearer.proxy.url=http://{}", proxy.local_addr().expect("it listens"));
    let tunnel = move |mut socket: TcpStream| {
        let mut lines = BufReader::new(&socket).lines().map_while(Result::ok);
        assert!(lines.next().is_some_and(|line| line.starts_with("CONNECT 127.0.0.1:")));
        lines.find(String::is_empty);
        socket.write_all(b"HTTP/1.1 200 Connection established\r\n\r\n")?;
        answer(&socket, &answers)
    };
    std::thread::spawn(move || proxy.incoming().try_for_each(|socket| tunnel(socket?)));
    let node = start(dir.path(), &settings(&format!("{url}/keys")), &[&setting]);
    by_token(dir.path(), "admin", &format!("{url}/token\n{setting}")).ok(&node, &["topic", "create", "t"]);
    assert!(!node.log().contains("coreline.oauthbearer"), "the setting is known:\n{}", node.log());
    node.stop();
}

/// Watches `ServerSecurity::load` (`node/security/mod.rs`): a node that lets nobody in should say so at once.
#[test]
fn a_node_does_not_start_without_its_file_of_keys() {
    let dir = directory();
    let keys = dir.path().join("keys.json");
    let settings = settings(&format!("file:{}", keys.display()));
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    for content in [None, Some("{\"keys\":[]}")] {
        if let Some(content) = content {
            std::fs::write(&keys, content).expect("written");
        }
        let (code, said) = refused(start_command(dir.path(), &settings));
        assert_eq!(code, Some(2), "{said}");
        assert!(said.contains("sasl.oauthbearer.jwks.endpoint.url: ") && said.contains("keys.json"), "{said}");
    }
}
