//! What a browser or program has asked for.

use super::User;
use super::answer::Refusal;
use super::server::Prefix;
use hyper::{HeaderMap, Method, StatusCode};
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;
use std::sync::Arc;

/// The largest form: a schema of the largest size, with all its characters escaped.
const FORM_BYTES_MAX: usize = 4 << 20;
/// The most fields of a form. Each takes 50 times as much memory as the `&` that separates it.
const FORM_FIELDS_MAX: usize = 1000;

/// A request without its body: enough to know who sends it.
#[derive(Clone, Debug)]
pub struct Head {
    /// `GET`, `POST`, …
    pub method: Method,
    /// The parts of the path, decoded: `/console/topics/a%2Fb` is `["console", "topics", "a/b"]`.
    pub path: Vec<String>,
    /// What follows the path, or nothing.
    pub query: Params,
    /// The headers.
    pub headers: HeaderMap,
    /// The address of the client. Behind a trusted proxy, it is the one that the proxy has told, usually with port 0.
    pub peer: SocketAddr,
    /// The user whom the client's TLS certificate names.
    pub certified_user: Option<Arc<str>>,
}

/// A whole request, and who has sent it.
#[derive(Clone, Debug)]
pub struct Asked {
    /// Everything but the body.
    pub head: Head,
    /// The body; empty if there is none.
    pub body: bytes::Bytes,
    /// Who has sent it.
    pub user: User,
}

/// Names and values, as in `a=1&b=2`: of an address, or of a form.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Params(Vec<(String, String)>);

impl Params {
    /// Reads `a=1&b=2`. Nothing is invalid.
    pub fn parse(text: &[u8]) -> Self {
        Self(form_urlencoded::parse(text).map(|(name, value)| (name.into_owned(), value.into_owned())).collect())
    }

    /// Returns the first value with a name; `None` if it is missing or empty, as a field that nobody has filled in.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.all(name).find(|value| !value.is_empty())
    }

    /// Returns all values with a name.
    pub fn all<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// Returns a name without which a request has no meaning: that of a group, for example.
    ///
    /// # Errors
    /// It is missing.
    pub fn needed(&self, name: &str) -> Result<String, Refusal> {
        self.get(name).map(str::to_owned).ok_or_else(|| Refusal::wrong(format!("{name}: expected a name, got none")))
    }

    /// Returns a value that is a number; `None` if it is missing.
    ///
    /// # Errors
    /// The value has another form.
    pub fn optional<T: FromStr>(&self, name: &str) -> Result<Option<T>, Refusal> {
        let Some(text) = self.get(name) else { return Ok(None) };
        let wrong = |_| Refusal::wrong(format!("{name}={text}: expected a number"));
        text.trim().parse().map(Some).map_err(wrong)
    }

    /// Returns a value that is a number; `otherwise` if it is missing.
    ///
    /// # Errors
    /// The value has another form.
    pub fn parsed<T: FromStr>(&self, name: &str, otherwise: T) -> Result<T, Refusal> {
        Ok(self.optional(name)?.unwrap_or(otherwise))
    }

    /// Returns the same with another value for one name, which an empty value removes: for links to the next page, or to
    /// another order.
    #[must_use]
    pub fn with(&self, name: &str, value: impl ToString) -> Self {
        let mut others: Vec<_> = self.0.iter().filter(|(known, _)| known != name).cloned().collect();
        let value = value.to_string();
        if !value.is_empty() {
            others.push((name.to_owned(), value));
        }
        Self(others)
    }

    /// Returns `?a=1&b=2`; empty without any name.
    pub(crate) fn to_query(&self) -> String {
        if self.0.is_empty() {
            return String::new();
        }
        let mut text = form_urlencoded::Serializer::for_suffix("?".to_owned(), 1);
        text.extend_pairs(&self.0);
        text.finish()
    }

    /// Returns all names with their values.
    pub fn pairs(&self) -> &[(String, String)] {
        &self.0
    }
}

/// Splits and decodes a path. Blanks between slashes are left out.
///
/// # Errors
/// A part is no text.
pub(crate) fn parts_of(path: &str) -> Result<Vec<String>, Refusal> {
    let decode = |part: &str| percent_decode_str(part).decode_utf8().map(|text| text.into_owned());
    let parts = path.split('/').filter(|part| !part.is_empty()).map(decode);
    parts.collect::<Result<_, _>>().map_err(|_| Refusal::wrong("the path is not valid UTF-8"))
}

impl Head {
    /// Returns the parts of the path, to match them with a pattern.
    pub fn parts(&self) -> Vec<&str> {
        self.path.iter().map(String::as_str).collect()
    }

    /// Returns true if the client wants a type of answer, such as `text/html`, and says so.
    pub fn accepts(&self, content_type: &str) -> bool {
        let accepted = self.headers.get_all("accept").iter();
        accepted.filter_map(|value| value.to_str().ok()).any(|value| value.contains(content_type))
    }

    /// Returns the text of a header; `None` if it is missing, or no text.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Returns the path under which a reverse proxy publishes this server.
    pub(super) fn prefix(&self) -> Prefix {
        Prefix::of(&self.headers)
    }

    /// Returns true if the request says that it has passed a proxy, trusted or not.
    pub(super) fn is_forwarded(&self) -> bool {
        let is_of_proxy = |name: &str| name.starts_with("x-forwarded-") || ["forwarded", "x-real-ip"].contains(&name);
        self.headers.keys().any(|name| is_of_proxy(name.as_str()))
    }

    /// Checks that a request which changes something does not come from the page of somebody else: a browser sends the
    /// user's password with that one, too. Programs send none of these headers.
    ///
    /// # Errors
    /// It does.
    pub(crate) fn check_origin(&self) -> Result<(), Refusal> {
        if [Method::GET, Method::HEAD].contains(&self.method) {
            return Ok(());
        }
        let is_own = match (self.header("sec-fetch-site"), self.header("origin")) {
            (Some(site), _) => ["same-origin", "none"].contains(&site),
            (None, Some(origin)) => {
                let host = origin.split_once("://").map(|(_, host)| host);
                host.is_some() && host == self.header("host")
            }
            (None, None) => true,
        };
        let why = "cross-site request rejected: perform this action from the console itself";
        if is_own { Ok(()) } else { Err(Refusal::new(StatusCode::FORBIDDEN, why)) }
    }

    /// Returns the name by which the client calls this machine; `None` for an address, and for `localhost`.
    fn called_name(&self) -> Option<&str> {
        let host = self.header("host")?;
        let name = match host.rsplit_once(':') {
            Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
            _ => host,
        };
        let is_address = name.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>().is_ok();
        (!is_address && !name.eq_ignore_ascii_case("localhost")).then_some(name)
    }

    pub(super) fn calls_one_of(&self, hosts: &[String]) -> bool {
        self.called_name().is_some_and(|name| hosts.iter().any(|host| host.eq_ignore_ascii_case(name)))
    }

    /// Checks that the client calls this machine by an address, or `localhost`. A page of somebody else may let its own
    /// name lead here, and would then read everything that needs no login.
    ///
    /// # Errors
    /// It uses another name.
    pub(crate) fn check_local_name(&self) -> Result<(), Refusal> {
        let Some(name) = self.called_name() else { return Ok(()) };
        let why = format!(
            "{name} is not served here: expected localhost, an address of this machine, or a name in \
             coreline.http.allowed.hosts"
        );
        Err(Refusal::new(StatusCode::MISDIRECTED_REQUEST, why))
    }

    /// Does the same for a machine that others reach, too. Browsers may also use its own names, and those without a dot, which
    /// lead to a neighbour. Programs may use any, such as that of a load balancer.
    ///
    /// # Errors
    /// A browser uses another name.
    pub(crate) fn check_own_name(&self, is_own: impl Fn(&str) -> bool) -> Result<(), Refusal> {
        let Some(name) = self.foreign_name(is_own) else { return Ok(()) };
        let why = format!(
            "{name} is not a known host name of this node: use its IP address, or add the name to \
             coreline.http.allowed.hosts. With authentication or HTTPS, any host name is accepted"
        );
        Err(Refusal::new(StatusCode::MISDIRECTED_REQUEST, why))
    }

    /// Returns the name by which a browser calls this machine, if another site may control that name (DNS rebinding).
    pub(super) fn foreign_name(&self, is_own: impl Fn(&str) -> bool) -> Option<&str> {
        self.called_name().filter(|name| name.contains('.') && !is_own(name) && self.may_be_of_foreign_page())
    }

    fn may_be_of_foreign_page(&self) -> bool {
        // Every request by which a page changes something has an origin.
        if self.parts().first() == Some(&"console") || self.header("origin").is_some() {
            return true;
        }
        // A GET to the page's own origin has none. PowerShell also calls itself Mozilla.
        let is_browser = |agent: &str| agent.starts_with("Mozilla/") && !agent.contains("PowerShell");
        let is_of_browser = self.header("referer").is_some() || self.header("user-agent").is_some_and(is_browser);
        // Browsers send this header only with HTTPS, and scripts cannot set it: a proxy has a certificate for the name.
        is_of_browser && self.header("sec-fetch-site").is_none()
    }
}

impl Asked {
    /// See [`Head::parts`].
    pub fn parts(&self) -> Vec<&str> {
        self.head.parts()
    }

    /// Returns the names and values behind the path.
    pub fn query(&self) -> &Params {
        &self.head.query
    }

    /// Reads the body as a form that a browser has sent.
    ///
    /// # Errors
    /// It is larger than any form of the console.
    pub fn form(&self) -> Result<Params, Refusal> {
        let mut separators = self.body.iter().filter(|byte| **byte == b'&');
        if self.body.len() > FORM_BYTES_MAX || separators.nth(FORM_FIELDS_MAX - 1).is_some() {
            let most = FORM_BYTES_MAX >> 20;
            let why = format!("the form is too large: expected at most {most} MiB and {FORM_FIELDS_MAX} fields");
            return Err(Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, why));
        }
        Ok(Params::parse(&self.body))
    }

    /// Reads the body as JSON.
    ///
    /// # Errors
    /// It is none, or has not the expected fields.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, Refusal> {
        serde_json::from_slice(&self.body).map_err(|error| Refusal::wrong(format!("invalid request body: {error}")))
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use hyper::header::{HeaderName, HeaderValue};
    use proptest::prelude::*;

    /// Returns a request with these headers.
    pub(crate) fn head(method: Method, path: &str, headers: &[(&'static str, &str)]) -> Head {
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let header = |(name, value): &(&'static str, &str)| {
            (HeaderName::from_static(name), HeaderValue::from_bytes(value.as_bytes()).expect("a valid value"))
        };
        let (path, query) = (parts_of(path).expect("text"), Params::parse(query.as_bytes()));
        let headers = headers.iter().map(header).collect();
        Head { method, path, query, headers, peer: SocketAddr::from(([127, 0, 0, 1], 5000)), certified_user: None }
    }

    #[test]
    fn paths_and_parameters_are_decoded() {
        let head = head(Method::GET, "/topics//a%2Fb%20c/?q=x+y&q=z&empty=&n=7", &[]);
        assert_eq!(head.parts(), ["topics", "a/b c"]);
        let query = &head.query;
        assert_eq!((query.get("q"), query.get("empty"), query.all("q").count()), (Some("x y"), None, 2));
        assert_eq!((query.parsed("n", 1), query.parsed("m", 1)), (Ok(7), Ok(1)));
        assert!(query.parsed("q", 1).is_err_and(|refusal| refusal.why.contains("q=x y")));
        assert_eq!((query.optional("n"), query.optional::<i32>("m")), (Ok(Some(7)), Ok(None)));
        assert!(query.needed("q").is_ok() && query.needed("m").is_err_and(|refusal| refusal.why.starts_with("m: ")));
        assert_eq!(query.with("q", "a&b").with("empty", "").to_query(), "?n=7&q=a%26b");
        assert_eq!(Params::default().to_query(), "");
        assert!(parts_of("/%ff").is_err());
    }

    #[test]
    fn a_form_is_limited_before_it_is_parsed() {
        let fields = |body: String| {
            let head = head(Method::POST, "/", &[]);
            let asked = Asked { user: User::stranger(head.peer), head, body: body.into() };
            asked.form().map(|form| form.pairs().len()).map_err(|refusal| refusal.status)
        };
        assert_eq!(fields(["a"; FORM_FIELDS_MAX].join("&")), Ok(FORM_FIELDS_MAX));
        assert_eq!(fields(["a"; FORM_FIELDS_MAX + 1].join("&")), Err(StatusCode::PAYLOAD_TOO_LARGE));
        assert_eq!(fields("a".repeat(FORM_BYTES_MAX + 1)), Err(StatusCode::PAYLOAD_TOO_LARGE));
    }

    #[test]
    fn pages_of_others_change_nothing() {
        let may = |method, headers: &[(&'static str, &str)]| head(method, "/", headers).check_origin().is_ok();
        let (host, foreign) = (("host", "a:1"), ("sec-fetch-site", "cross-site"));
        assert!(may(Method::GET, &[host, foreign]), "it only reads");
        assert!(may(Method::POST, &[host]), "a program");
        assert!(may(Method::POST, &[host, ("sec-fetch-site", "same-origin")]));
        assert!(may(Method::POST, &[host, ("origin", "http://a:1")]));
        for wrong in [foreign, ("sec-fetch-site", "same-site"), ("origin", "http://b:1"), ("origin", "null")] {
            assert!(!may(Method::POST, &[host, wrong]), "{wrong:?}");
        }
        assert!(!may(Method::DELETE, &[("origin", "null")]), "there is no host to compare with");
    }

    #[test]
    fn foreign_names_do_not_lead_to_this_machine() {
        let is_served = |name: &str| head(Method::GET, "/", &[("host", name)]).check_local_name().is_ok();
        for name in ["localhost", "LocalHost:8081", "127.0.0.1:8081", "[::1]:8081", "[::1]", "10.0.0.1"] {
            assert!(is_served(name), "{name}");
        }
        for name in ["example.org", "localhost.example.org:8081", "1.2.3.4.example.org", ""] {
            assert!(!is_served(name), "{name}");
        }
    }

    #[test]
    fn browsers_call_a_node_by_its_own_names() {
        let is_served = |path: &str, headers: &[(&'static str, &str)]| {
            head(Method::GET, path, headers).check_own_name(|name| name == "kafka.example.org").is_ok()
        };
        for name in ["kafka.example.org:8081", "10.0.0.1:8081", "localhost", "kafka-1:8081"] {
            assert!(is_served("/console/topics", &[("host", name)]), "{name}");
        }
        let (foreign, page) = (("host", "example.com:8081"), ("origin", "http://example.com:8081"));
        assert!(!is_served("/console/", &[foreign]) && !is_served("/subjects", &[foreign, page]));
        assert!(is_served("/subjects", &[foreign]), "a program");
        let browser = ("user-agent", "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0");
        assert!(!is_served("/subjects", &[foreign, browser]), "a GET has no origin");
        assert!(!is_served("/metrics", &[foreign, ("referer", "http://example.com:8081/")]));
        assert!(is_served("/subjects", &[foreign, browser, ("sec-fetch-site", "none")]), "through a proxy with TLS");
        for program in ["Prometheus/2.42.0", "Java/21", "Mozilla/5.0 (Windows NT 10.0) WindowsPowerShell/5.1"] {
            assert!(is_served("/subjects", &[foreign, ("user-agent", program)]), "{program}");
        }
    }

    proptest! {
        #[test]
        fn any_parameters_survive_a_round_trip(pairs in prop::collection::vec((".{1,9}", ".{1,9}"), 0..5)) {
            let params = Params(pairs);
            let query = params.to_query();
            prop_assert_eq!(Params::parse(query.trim_start_matches('?').as_bytes()), params);
        }
    }
}
