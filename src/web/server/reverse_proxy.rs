//! What a reverse proxy tells about a request: the client's address, and the path under which it publishes this server. No I/O.

use crate::answer::{Answer, AnswerBody, Refusal};
use coreline_security::acl_hosts::Hosts;
use hyper::HeaderMap;
use hyper::header::{CONTENT_TYPE, HeaderValue, LOCATION, SET_COOKIE};
use std::net::{IpAddr, SocketAddr};

/// The longest prefix. It is repeated in every link of a page.
const PREFIX_BYTES_MAX: usize = 200;

pub(super) fn is_trusted(proxies: &[Hosts], peer: SocketAddr) -> bool {
    proxies.iter().any(|hosts| hosts.includes(Some(peer.ip().to_canonical())))
}

/// Returns the address of the client. Each proxy appends that of its own peer to `X-Forwarded-For`, so the list is read from its
/// end, up to the first address that is not trusted. The client may have written everything before that.
pub(super) fn client(proxies: &[Hosts], peer: SocketAddr, headers: &HeaderMap) -> Result<SocketAddr, Refusal> {
    let lines = headers.get_all("x-forwarded-for").into_iter().rev();
    let (mut hops, mut client) = (lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b',')), peer);
    while is_trusted(proxies, client)
        && let Some(hop) = hops.next()
    {
        let hop = str::from_utf8(hop.trim_ascii()).unwrap_or_default();
        let found = hop.parse::<SocketAddr>().or_else(|_| hop.parse().map(|ip: IpAddr| SocketAddr::new(ip, 0)));
        // Going on with the address of the proxy would give the client the ACLs of that host.
        let found =
            found.map_err(|_| Refusal::wrong("X-Forwarded-For: expected IP addresses: check the reverse proxy"))?;
        client = SocketAddr::new(found.ip().to_canonical(), found.port());
    }
    Ok(client)
}

/// The path that a proxy has removed from the request, such as `/kafka`; empty without one. Pages and redirects are made with
/// paths from the root, and get it afterwards. Any client may send it, because it changes only the links of its own response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Prefix(String);

impl Prefix {
    /// Reads `X-Forwarded-Prefix`. A value that cannot be used is ignored, because gateways send the header unasked, and most
    /// responses have no link.
    pub(crate) fn of(headers: &HeaderMap) -> Self {
        // These need no escaping in HTML, in a URL or in a cookie, and cannot lead to another host.
        let is_plain = |part: &str| {
            !["", ".", ".."].contains(&part)
                && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~@%".contains(&byte))
        };
        let is_path = |path: &&str| path.strip_prefix('/').is_some_and(|rest| rest.split('/').all(is_plain));
        let path = headers.get("x-forwarded-prefix").and_then(|header| header.to_str().ok());
        let path = path.map(|path| path.trim_end_matches('/')).filter(|path| path.len() <= PREFIX_BYTES_MAX);
        Self(path.filter(is_path).unwrap_or_default().to_owned())
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    /// Adds the prefix to the links of a page. Templates escape the quotes in all texts, so only attributes match.
    pub(crate) fn add_to_links(&self, html: String) -> String {
        if self.0.is_empty() {
            return html;
        }
        let add = |html: String, name: &&str| html.replace(&format!("{name}=\"/"), &format!("{name}=\"{}/", self.0));
        ["href", "src", "action"].iter().fold(html, add)
    }

    /// Adds the prefix to a redirect, to the path of a cookie, and to the links of a page.
    pub(super) fn add_to(&self, mut answer: Answer) -> Answer {
        if self.0.is_empty() {
            return answer;
        }
        for (name, value) in &mut answer.headers {
            let text = value.to_str().unwrap_or_default();
            let changed = if *name == LOCATION && text.starts_with('/') {
                format!("{}{text}", self.0)
            } else if *name == SET_COOKIE {
                text.replacen("; Path=/", &format!("; Path={}/", self.0), 1)
            } else {
                continue;
            };
            *value = HeaderValue::try_from(changed).expect("both parts are visible ASCII");
        }
        let is_page = answer
            .headers
            .iter()
            .any(|(name, value)| *name == CONTENT_TYPE && value.as_bytes().starts_with(b"text/html"));
        if let (AnswerBody::Whole(page), true) = (&mut answer.body, is_page) {
            *page = self.add_to_links(String::from_utf8_lossy(page).into_owned()).into();
        }
        answer
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::tests::head;
    use hyper::{Method, StatusCode};
    use maud::html;
    use proptest::prelude::*;

    fn headers(name: &'static str, lines: &[&str]) -> HeaderMap {
        head(Method::GET, "/", &Vec::from_iter(lines.iter().map(|line| (name, *line)))).headers
    }

    fn prefix(text: &str) -> Prefix {
        Prefix::of(&headers("x-forwarded-prefix", &[text]))
    }

    #[test]
    fn only_trusted_proxies_tell_the_address_of_a_client() {
        let proxies = ["192.0.2.0/24", "::1"].map(Hosts::parse);
        let table: [(&str, &[&str], Option<&str>); 7] = [
            ("203.0.113.9:5", &["198.51.100.1"], Some("203.0.113.9:5")),
            ("192.0.2.1:5", &[], Some("192.0.2.1:5")),
            ("[::ffff:192.0.2.1]:5", &["198.51.100.1, 203.0.113.9"], Some("203.0.113.9:0")),
            ("192.0.2.1:5", &["198.51.100.1", "é, 203.0.113.9:7 , ::1", "192.0.2.2"], Some("203.0.113.9:7")),
            ("[::1]:5", &["[2001:db8::1]:7"], Some("[2001:db8::1]:7")),
            ("[::1]:5", &["192.0.2.2"], Some("192.0.2.2:0")),
            ("[::1]:5", &["203.0.113.9, unknown"], None),
        ];
        for (peer, lines, expected) in table {
            let found = client(&proxies, peer.parse().expect("an address"), &headers("x-forwarded-for", lines));
            assert_eq!(found.ok().map(|found| found.to_string()).as_deref(), expected, "{peer} {lines:?}");
        }
    }

    #[test]
    fn links_redirects_and_cookies_get_the_prefix_but_texts_do_not() {
        let prefix = prefix("/a/b/");
        let page = html! { a href="/c" { "href=\"/c" } a href="?c" {} form action="/c" {} };
        let AnswerBody::Whole(page) = prefix.add_to(Answer::html(StatusCode::OK, page)).body else {
            panic!("a stream")
        };
        assert_eq!(page, r#"<a href="/a/b/c">href=&quot;/c</a><a href="?c"></a><form action="/a/b/c"></form>"#);
        let login = Answer::see("/c").with(SET_COOKIE, HeaderValue::from_static("s=1; Path=/; HttpOnly"));
        let response = prefix.add_to(login).into_response();
        assert_eq!(
            [&response.headers()[LOCATION], &response.headers()[SET_COOKIE]],
            ["/a/b/c", "s=1; Path=/a/b/; HttpOnly"]
        );
    }

    proptest! {
        #[test]
        fn a_prefix_stays_on_this_host_and_within_its_attribute(text in r#"[/a.\\"<;: ]{0,6}"#) {
            let link = format!("{}/x", prefix(&text).as_str());
            prop_assert!(link.starts_with('/') && !link.contains("//") && !link.contains("/../"));
            prop_assert!(!link.contains(['\\', '"', '<', ';', ':', ' ']));
        }
    }
}
