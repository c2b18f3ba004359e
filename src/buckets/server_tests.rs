//! The S3 client against a server on 127.0.0.1 that gives prepared responses. All credentials are set, so that the client asks
//! nobody else.

use coreline_config::tiering::URL;
use coreline_config::{BrokerConfig, keys};
use coreline_io::objects::{Condition, ObjectError, SharedObjectStore, Version};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::sync::mpsc::{Receiver, channel};

/// A status, and a body.
type Response = (u16, &'static str);
const OK: Response = (200, "");
const FAILED: Response = (412, "");

struct Server {
    address: SocketAddr,
    /// The heads of the requests, in lower case.
    heads: Receiver<String>,
}

impl Server {
    /// Gives each response once, and then closes its port. Each object has the entity tag `"t"`.
    fn start(responses: &[Response]) -> Self {
        let (listener, (sender, heads)) = (TcpListener::bind("127.0.0.1:0").expect("a port"), channel());
        let (address, responses) = (listener.local_addr().expect("bound"), responses.to_vec());
        std::thread::spawn(move || {
            for (status, body) in responses {
                let (mut stream, mut head) = (BufReader::new(listener.accept().expect("a client").0), String::new());
                while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).expect("a request") > 0 {}
                let head = head.to_lowercase();
                let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
                stream.read_exact(&mut vec![0; length.unwrap_or(0)]).expect("a body");
                let is_tunnel = head.starts_with("connect") && status == 200;
                if is_tunnel {
                    stream.get_mut().write_all(b"HTTP/1.1 200 OK\r\n\r\n").expect("written");
                    let first = stream.fill_buf().expect("read").first().copied();
                    sender.send(format!("{head}first byte: {first:?}")).expect("the test listens");
                    continue;
                }
                sender.send(head).expect("the test listens");
                let response = format!(
                    "HTTP/1.1 {status} X\r\nConnection: close\r\nETag: \"t\"\r\nx-amz-bucket-region: eu-west-1\r\n\
                     Last-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\nContent-Length: {}\r\n\r\n{body}",
                    body.len()
                );
                stream.get_mut().write_all(response.as_bytes()).expect("written");
            }
        });
        Self { address, heads }
    }

    fn client(&self, more: &[(&str, &str)]) -> SharedObjectStore {
        let endpoint = format!("http://{}", self.address);
        let usual = [
            (URL, "s3://b/p"),
            (keys::REMOTE_STORAGE_ENDPOINT.name, &endpoint),
            (keys::REMOTE_STORAGE_ACCESS_KEY_ID.name, "id"),
            (keys::REMOTE_STORAGE_SECRET_ACCESS_KEY.name, "secret"),
        ];
        let usual = usual.iter().filter(|(key, _)| more.iter().all(|(other, _)| other != key));
        let settings = usual.chain(more).map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        crate::open(&BrokerConfig::from_settings(settings).expect("valid")).expect("opened").expect("a store")
    }

    /// Returns the values of a header in the requests since the last call; `-` for a request without it.
    fn header(&self, name: &str) -> Vec<String> {
        let value =
            |head: String| head.lines().find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(": ")?.to_owned()));
        self.heads.try_iter().map(|head| value(head).unwrap_or_else(|| "-".to_owned())).collect()
    }
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().expect("a runtime").block_on(future)
}

fn put(store: &SharedObjectStore, tag: Option<&str>) -> Result<(), ObjectError> {
    let matches = |tag: &str| Condition::Matches(Version { tag: Some(tag.to_owned()), generation: None });
    block_on(store.put("k", vec!["value".into()], tag.map_or(Condition::Unique, matches))).map(drop)
}

#[test]
fn lasting_errors_are_told_from_passing_ones() {
    let table = [
        (301, "", true, "set coreline.remote.storage.region=eu-west-1"),
        (
            400,
            "<Code>ExpiredToken</Code><Message>Expired.</Message><Token-0>secret</Token-0>",
            true,
            "ExpiredToken: Expired",
        ),
        (501, "<Code>NotImplemented</Code>", true, "501"),
        (403, "<Code>AccessDenied</Code>", true, "403 Forbidden AccessDenied"),
        (403, "<Code>RequestTimeTooSkewed</Code>", false, "RequestTimeTooSkewed"),
        (403, "<Code>QuotaExceeded</Code>", false, "QuotaExceeded"),
        (400, "<Code>RequestTimeout</Code>", false, "RequestTimeout"),
        (409, "<Code>BlobImmutableDueToPolicy</Code>", true, "BlobImmutableDueToPolicy"),
        (409, "<Code>OperationAborted</Code>", false, "OperationAborted"),
    ];
    for (status, body, is_lasting, expected) in table {
        let server = Server::start(&vec![(status, body); 3 + usize::from(is_lasting)]);
        let store = server.client(&[]);
        for result in [put(&store, None), block_on(store.get("k", None)).map(drop), block_on(store.list("f")).map(drop)]
        {
            let error = result.expect_err("rejected");
            assert_eq!(matches!(error, ObjectError::Refused(_)), is_lasting, "{error:?}");
            assert!(error.to_string().contains(expected) && !error.to_string().contains("secret"), "{error}");
        }
    }
}

#[test]
fn a_409_for_another_writer_is_a_conflict() {
    // The client of S3 repeats the write 3 times.
    let server = Server::start(&[(409, "<Code>ConditionalRequestConflict</Code>"); 4]);
    let written = block_on(server.client(&[]).put("k", vec!["value".into()], Condition::Absent));
    assert_eq!(written.map(drop), Err(ObjectError::Conflict));
}

#[test]
fn a_range_beyond_the_end_of_an_object_is_empty() {
    let server = Server::start(&[(416, "<Code>InvalidRange</Code>")]);
    let found = block_on(server.client(&[]).get("k", Some(10..20)));
    assert_eq!(found.map(|found| found.map(|(bytes, _)| bytes.len())), Ok(Some(0)));
}

#[test]
fn entity_tags_lose_their_quotes_only_for_a_server_that_rejects_the_right_one() {
    let (right, old, stale) = ("\"t\"", "\"old\"", format!("{:032}", 1));
    let usual = Server::start(&[FAILED, OK, OK, FAILED]);
    let store = usual.client(&[]);
    let results = [old, right, right].map(|tag| put(&store, Some(tag)));
    assert_eq!(results, [Err(ObjectError::Conflict), Ok(()), Err(ObjectError::Conflict)]);
    assert_eq!(usual.header("if-match"), [old, "-", right, right]);

    let bare = Server::start(&[FAILED, OK, FAILED, OK, FAILED]);
    let store = bare.client(&[]);
    assert_eq!([right, old].map(|tag| put(&store, Some(tag))), [Ok(()), Err(ObjectError::Conflict)]);
    assert_eq!(bare.header("if-match"), [right, "-", &stale, "t", "old"]);

    let careless = Server::start(&[FAILED, OK, OK]);
    assert!(matches!(put(&careless.client(&[]), Some(right)), Err(ObjectError::Refused(_))));
}

#[test]
fn writes_have_the_headers_that_the_settings_ask_for() {
    let server = Server::start(&[OK, OK]);
    put(
        &server.client(&[
            (keys::REMOTE_STORAGE_SSE_KMS_KEY_ID.name, "alias/a"),
            (keys::REMOTE_STORAGE_SESSION_TOKEN.name, "token"),
        ]),
        None,
    )
    .expect("written");
    put(&server.client(&[(keys::REMOTE_STORAGE_CHECKSUM_ENABLE.name, "false")]), None).expect("written");
    let heads: Vec<String> = server.heads.try_iter().collect();
    let expected = [
        "x-amz-checksum-sha256: ",
        "encryption: aws:kms",
        "encryption-aws-kms-key-id: alias/a",
        "security-token: token",
    ];
    assert!(expected.iter().all(|header| heads[0].contains(header) && !heads[1].contains(header)), "{heads:?}");
}

/// Returns for each request since the last call whether it had a checksum.
fn checksums(server: &Server) -> Vec<bool> {
    server.header("x-amz-checksum-sha256").iter().map(|value| value != "-").collect()
}

#[test]
fn writes_omit_the_checksum_while_the_server_rejects_it() {
    for rejection in [(400, ""), (403, "<Code>SignatureDoesNotMatch</Code>"), (501, "<Code>NotImplemented</Code>")] {
        for tag in [None, Some("\"t\"")] {
            let object_lock = (400, "<Code>InvalidRequest</Code>");
            let server = Server::start(&[rejection, OK, OK, object_lock, OK, OK]);
            let store = server.client(&[]);
            for expected in [&[true, false][..], &[false], &[false, true], &[true]] {
                put(&store, tag).expect("written");
                assert_eq!(checksums(&server), expected, "{rejection:?}");
            }
        }
    }
}

#[test]
fn a_write_keeps_its_condition_without_the_checksum() {
    let server = Server::start(&[(400, ""), FAILED]);
    let written = block_on(server.client(&[]).put("k", vec!["value".into()], Condition::Absent));
    assert_eq!(written.map(drop), Err(ObjectError::Conflict));
    assert_eq!(server.header("if-none-match"), ["*", "*"]);
}

#[test]
fn other_rejections_do_not_end_the_checksums() {
    let denied = (403, "<Code>AccessDenied</Code>");
    let server = Server::start(&[denied, (400, "<Code>InvalidRequest</Code>"), OK, denied, OK]);
    let store = server.client(&[]);
    let Err(ObjectError::Refused(message)) = put(&store, None) else { panic!("both attempts were rejected") };
    assert!(message.contains("AccessDenied. Without a checksum") && message.contains("InvalidRequest"), "{message}");
    assert_eq!([(); 3].map(|()| put(&store, None).is_ok()), [true, false, true]);
    assert_eq!(checksums(&server), [true, false, true, true, true]);
}

#[test]
fn credentials_follow_their_file_while_it_is_valid() {
    let (server, file) = (Server::start(&[OK; 3]), tempfile::NamedTempFile::new().expect("a file"));
    let write = |token: &str| {
        let other = "[profile other]\naws_access_key_id=x\naws_session_token=x\n";
        let keys = format!("aws_access_key_id = a\naws_secret_access_key = b/c\naws_session_token = {token}\n");
        std::fs::write(file.path(), format!("{other}[default]\n{keys}\n{other}")).expect("written");
    };
    write("one==");
    let store = server.client(&[(keys::REMOTE_STORAGE_CREDENTIALS_FILE.name, file.path().to_str().expect("UTF-8"))]);
    put(&store, None).expect("written");
    write("two");
    put(&store, None).expect("written");
    std::fs::write(file.path(), "[default]\n").expect("written");
    put(&store, None).expect("written");
    assert_eq!(server.header("x-amz-security-token"), ["one==", "two", "two"]);
}

#[test]
fn a_proxy_forwards_plain_requests_to_a_virtual_host() {
    let proxy = Server::start(&[OK]);
    let (url, port) = (format!("http://user:p%40ss@{}", proxy.address), proxy.address.port());
    let endpoint = format!("http://localhost:{port}/");
    put(
        &proxy.client(&[
            (keys::REMOTE_STORAGE_PROXY_URL.name, &url),
            (keys::REMOTE_STORAGE_ENDPOINT.name, &endpoint),
            (keys::REMOTE_STORAGE_PATH_STYLE_ACCESS.name, "false"),
        ]),
        None,
    )
    .expect("written");
    let head = proxy.heads.try_recv().expect("a request");
    assert!(head.starts_with(&format!("put http://b.localhost:{port}/p/k ")), "{head}");
    assert!(head.contains(&"proxy-authorization: Basic dXNlcjpwQHNz".to_lowercase()), "{head}");
}

#[test]
fn a_proxy_tunnels_tls() {
    let (proxy, authority) =
        (Server::start(&[OK, (407, ""), (407, ""), (407, "")]), tempfile::NamedTempFile::new().expect("a file"));
    std::fs::write(authority.path(), AUTHORITY).expect("written");
    let (url, endpoint) = (format!("http://{}", proxy.address), format!("https://{}", proxy.address));
    let store = proxy.client(&[
        (keys::REMOTE_STORAGE_PROXY_URL.name, &url),
        (keys::REMOTE_STORAGE_ENDPOINT.name, &endpoint),
        (keys::REMOTE_STORAGE_CA_FILE.name, authority.path().to_str().expect("UTF-8")),
    ]);
    let error = put(&store, None).expect_err("the server does not speak TLS");
    assert!(error.to_string().contains("responded to CONNECT") && error.to_string().contains("407"), "{error}");
    let head = proxy.heads.try_recv().expect("a request");
    // 22 begins a TLS handshake.
    assert!(head.starts_with(&format!("connect {} ", proxy.address)) && head.ends_with("Some(22)"), "{head}");
}

/// Any CA will do, because no handshake gets as far as a certificate.
const AUTHORITY: &str = "-----BEGIN CERTIFICATE-----
MIIBNDCB56ADAgECAhQQ04o0QfBqz2mjI40YHXmREPqDkDAFBgMrZXAwDzENMAsG
A1UEAwwEdGVzdDAgFw0yNjEyMjkxMzA5NTVaGA8yMTI2MTIwNTEzMDk1NVowDzEN
MAsGA1UEAwwEdGVzdDAqMAUGAytlcAMhAFT5X4BpbnFlZ+xkqo+X5zUoVhD53jUt
zhDJX1kn8TImo1MwUTAdBgNVHQ4EFgQUr0b3+yyMy9GN1n+XD5V+0g7NDBIwHwYD
VR0jBBgwFoAUr0b3+yyMy9GN1n+XD5V+0g7NDBIwDwYDVR0TAQH/BAUwAwEB/zAF
BgMrZXADQQD240fJvwzxK1bNvcw8HR/ChNSQZ7xjVBGZ3XaQJ4EMj1SojF+wa21k
N9FDUIKf6KHrNdZlkiOuYSP/M2yMqZYD
-----END CERTIFICATE-----
";
