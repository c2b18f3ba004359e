//! What a browser or program has asked for.

use super::User;
use super::answer::Refusal;
use super::server::Prefix;
use hyper::{HeaderMap, Method, StatusCode};
use percent_encoding::percent_decode_str;
use std::net::SocketAddr;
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

    proptest! {
        #[test]
        fn any_parameters_survive_a_round_trip(pairs in prop::collection::vec((".{1,9}", ".{1,9}"), 0..5)) {
            let params = Params(pairs);
            let query = params.to_query();
            prop_assert_eq!(Params::parse(query.trim_start_matches('?').as_bytes()), params);
        }
    }
}
