//! What goes back to a browser or program.

use bytes::Bytes;
use coreline_broker::http_link::NotAnswered;
use coreline_connection::Cause;
use coreline_formats::{Error, ErrorKind};
use hyper::body::{Body, Frame, SizeHint};
use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderName, HeaderValue, LOCATION, WWW_AUTHENTICATE};
use hyper::{Response, StatusCode};
use maud::Html;
use serde::Serialize;
use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::sync::mpsc::Receiver;

/// What every answer has. A page loads only what comes from here, and runs no script that is written in it: even if a text
/// of a record were taken for HTML, it could do nothing.
const HEADERS: [(&str, &str); 4] = [
    (
        "content-security-policy",
        "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self' data:; connect-src 'self'; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
];

/// The body of an answer.
#[derive(Debug)]
pub enum AnswerBody {
    /// It is known.
    Whole(Bytes),
    /// It goes on until the sender or the client ends it.
    Stream(Receiver<Bytes>),
}

impl Body for AnswerBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        match self.get_mut() {
            Self::Whole(bytes) => {
                let whole = std::mem::take(bytes);
                Poll::Ready((!whole.is_empty()).then(|| Ok(Frame::data(whole))))
            }
            Self::Stream(parts) => parts.poll_recv(cx).map(|part| part.map(|bytes| Ok(Frame::data(bytes)))),
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, Self::Whole(bytes) if bytes.is_empty())
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Whole(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Self::Stream(_) => SizeHint::default(),
        }
    }
}

/// An answer.
#[derive(Debug)]
pub struct Answer {
    /// The status.
    pub status: StatusCode,
    /// Headers besides those that every answer has.
    pub headers: Vec<(HeaderName, HeaderValue)>,
    /// The body.
    pub body: AnswerBody,
}

impl Answer {
    /// Answers with bytes of a type, which browsers ask for again each time.
    pub fn new(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> Self {
        let headers = vec![
            (CONTENT_TYPE, HeaderValue::from_static(content_type)),
            (CACHE_CONTROL, HeaderValue::from_static("no-store")),
        ];
        Self { status, headers, body: AnswerBody::Whole(body.into()) }
    }

    /// Answers with a page.
    pub fn html(status: StatusCode, page: Html) -> Self {
        Self::new(status, "text/html; charset=utf-8", page.into_string())
    }

    /// Answers with a line of text.
    pub fn text(status: StatusCode, text: impl Into<String>) -> Self {
        let mut line: String = text.into();
        line.push('\n');
        Self::new(status, "text/plain; charset=utf-8", line)
    }

    /// Answers with JSON.
    pub fn json(status: StatusCode, content_type: &'static str, value: &impl Serialize) -> Self {
        match serde_json::to_vec(value) {
            Ok(text) => Self::new(status, content_type, text),
            Err(error) => {
                Self::text(StatusCode::INTERNAL_SERVER_ERROR, format!("the response is not valid JSON: {error}"))
            }
        }
    }

    /// Sends a browser to another page, which it then asks for with `GET`. `to` is a path with its parameters, in ASCII.
    pub fn see(to: &str) -> Self {
        let mut answer = Self::text(StatusCode::SEE_OTHER, format!("see {to}"));
        // A text that no header can have would only come from a mistake in a page: the user sees the text then.
        answer.headers.extend(HeaderValue::from_str(to).ok().map(|to| (LOCATION, to)));
        answer
    }

    /// Sends server-sent events for as long as there is a sender.
    pub fn events(events: Receiver<Bytes>) -> Self {
        let answer = Self::new(StatusCode::OK, "text/event-stream", Bytes::new());
        Self { body: AnswerBody::Stream(events), ..answer }
    }

    /// Adds a header, or replaces it.
    #[must_use]
    pub fn with(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.headers.retain(|(known, _)| *known != name);
        self.headers.push((name, value));
        self
    }

    pub(super) fn into_response(self) -> Response<AnswerBody> {
        let mut response = Response::new(self.body);
        *response.status_mut() = self.status;
        let headers = response.headers_mut();
        for (name, value) in HEADERS {
            headers.insert(HeaderName::from_static(name), HeaderValue::from_static(value));
        }
        for (name, value) in self.headers {
            headers.insert(name, value);
        }
        response
    }
}

/// Why somebody does not get what they have asked for. Each part of the site shows it in its own way.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub struct Refusal {
    /// The status.
    pub status: StatusCode,
    /// What was expected, what came, and what to do: in words for the user.
    pub why: String,
}

impl Refusal {
    /// Refuses with any status.
    pub fn new(status: StatusCode, why: impl Into<String>) -> Self {
        Self { status, why: why.into() }
    }

    /// Refuses a request that makes no sense.
    pub fn wrong(why: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, why)
    }

    /// Refuses a page that does not exist, or that the user may not see.
    pub fn not_found(what: impl std::fmt::Display) -> Self {
        Self::new(StatusCode::NOT_FOUND, format!("{what}: not found"))
    }

    /// Answers with a line of text, and asks for a password if that was the reason.
    pub(crate) fn into_text(self) -> Answer {
        let status = self.status;
        self.with_login(Answer::text(status, self.why.clone()))
    }

    /// Lets a browser ask its user for a password, if that was the reason.
    pub(crate) fn with_login(&self, answer: Answer) -> Answer {
        if self.status != StatusCode::UNAUTHORIZED {
            return answer;
        }
        answer.with(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"Coreline\", charset=\"UTF-8\""))
    }
}

/// Passes on what went wrong at a broker.
impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        let is_forbidden = error.kind() == ErrorKind::Refused && error.code().map(Cause::of) == Some(Cause::Forbidden);
        Self::new(if is_forbidden { StatusCode::FORBIDDEN } else { StatusCode::BAD_GATEWAY }, error.into_message())
    }
}

impl From<NotAnswered> for Refusal {
    fn from(NotAnswered { why, passes }: NotAnswered) -> Self {
        let status = if passes { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::BAD_GATEWAY };
        Self::new(status, why)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_client::{check_code, refused_with_reason, str_bytes, topic_changes};
    use coreline_formats::error_code::ErrorCode;

    #[test]
    fn every_answer_forbids_scripts_of_others() {
        let response = Answer::see("/console/topics?q=a").into_response();
        let header = |name: &str| response.headers().get(name).and_then(|value| value.to_str().ok());
        assert_eq!((response.status().as_u16(), header("location")), (303, Some("/console/topics?q=a")));
        assert!(header("content-security-policy").is_some_and(|policy| policy.contains("script-src 'self';")));
        assert_eq!((header("x-content-type-options"), header("cache-control")), (Some("nosniff"), Some("no-store")));
        assert!(Answer::see("/\n").into_response().headers().get("location").is_none());
    }

    #[test]
    fn only_a_missing_login_asks_for_a_password() {
        let asks = |refusal: Refusal| refusal.into_text().into_response().headers().contains_key("www-authenticate");
        assert!(asks(Refusal::new(StatusCode::UNAUTHORIZED, "who are you?")));
        let refused = Refusal::from(refused_with_reason(ErrorCode::TopicAuthorizationFailed.code(), Some("no")));
        assert_eq!(refused.status, StatusCode::FORBIDDEN);
        assert!(!asks(refused));
    }

    #[test]
    fn the_error_code_of_a_broker_selects_the_status_whatever_its_message_says() {
        let refusal = |checked: Result<(), Error>| Refusal::from(checked.expect_err("an error code"));
        let denied = check_code(ErrorCode::TopicAuthorizationFailed.code(), Some(&str_bytes("Not allowed.")));
        assert_eq!(refusal(denied), Refusal::new(StatusCode::FORBIDDEN, "Not allowed."));
        let exists = topic_changes::check("X_AUTHORIZATION_FAILED", ErrorCode::TopicAlreadyExists.code(), None);
        assert_eq!(refusal(exists).status, StatusCode::BAD_GATEWAY);
    }
}
