//! The HTTP side of the proxy's requests: bodies, media types, links and responses.

use super::caller::{Caller, of_refusal};
use super::limits::{Budget, Reserved};
use crate::answer::Answer;
use crate::request::Head;
use crate::server::{BODY_MAX, Slot};
use crate::tasks;
use bytes::Bytes;
use coreline_formats::text::without_utf8_mark;
use coreline_rest_messages::{ApiError, code, quoted, v3};
use http_body_util::BodyExt;
use hyper::StatusCode;
use hyper::body::{Body as _, Incoming};
use hyper::header::{HeaderValue, RETRY_AFTER};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::timeout;

pub(super) const JSON: &str = "application/json";
const V2_JSON: &str = "application/vnd.kafka.v2+json";
/// The largest body with records, and the largest record in a stream.
pub(super) const RECORDS_BYTES_MAX: usize = 8 << 20;
/// The largest other body. A consumer keeps its subscription, so this also bounds its memory.
const COMMAND_BYTES_MAX: usize = 64 << 10;
/// How long the rest of a rejected body is read and discarded.
const DISCARD_MAX: Duration = Duration::from_secs(5);
/// The characters that are escaped in a part of a path.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The version of the API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Api {
    V2,
    V3,
}

impl Api {
    /// Returns `None` for a path that does not belong to the proxy.
    pub(super) fn of_path(path: &[String]) -> Option<Self> {
        match path.first()?.as_str() {
            "topics" | "consumers" | "brokers" => Some(Self::V2),
            "v3" | "kafka" | "openapi.json" => Some(Self::V3),
            _ => None,
        }
    }

    pub(super) const fn media_type(self) -> &'static str {
        match self {
            Self::V2 => V2_JSON,
            Self::V3 => JSON,
        }
    }

    pub(super) fn error(self, error: &ApiError) -> Answer {
        let code = if self == Self::V3 { v3::error_code(error) } else { error.code };
        let body = json!({ "error_code": code, "message": error.message });
        self.answer(error.status(), body.to_string().into(), error.retry_after)
    }

    fn answer(self, status: u16, body: Bytes, retry_after: Duration) -> Answer {
        let known = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let answer = Answer::new(known, self.media_type(), body);
        match status {
            429 | 503 => answer.with(RETRY_AFTER, HeaderValue::from(retry_after.as_secs() + 1)),
            _ => answer,
        }
    }
}

/// The variable parts of a path. A text is empty if the route does not have it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Names<'a> {
    pub(super) cluster: Option<&'a str>,
    pub(super) topic: &'a str,
    pub(super) partition: Option<i32>,
    pub(super) group: &'a str,
    pub(super) instance: &'a str,
    pub(super) config: &'a str,
}

/// A request that has a route, without its body.
#[derive(Debug)]
pub(super) struct Request<'a> {
    pub(super) api: Api,
    pub(super) head: &'a Head,
    pub(super) names: Names<'a>,
    pub(super) caller: Caller,
    pub(super) slot: &'a Slot,
}

/// Returns a text as one part of a path.
pub(super) fn escaped(part: &str) -> String {
    utf8_percent_encode(part, ESCAPED).to_string()
}

pub(super) fn no_content() -> Answer {
    Answer::new(StatusCode::NO_CONTENT, JSON, Bytes::new())
}

/// Writes a JSON array one element at a time: a tree of all partitions of a cluster would take many times the text's memory.
pub(super) fn json_array(elements: impl Iterator<Item = Value>) -> String {
    format!("[{}]", elements.map(|element| element.to_string()).collect::<Vec<_>>().join(","))
}

impl Request<'_> {
    /// Returns the media type of the body in lower case, without parameters.
    pub(super) fn content_type(&self) -> Option<String> {
        Some(self.head.header("content-type")?.split(';').next()?.trim().to_ascii_lowercase())
    }

    /// Checks that the body is declared as some kind of JSON, if it is declared.
    pub(super) fn check_json(&self) -> Result<(), ApiError> {
        match self.content_type() {
            Some(found) if found != JSON && !found.ends_with("+json") => {
                let message = format!("expected Content-Type: {}, got {}", self.api.media_type(), quoted(&found));
                Err(ApiError::new(code::UNSUPPORTED_MEDIA_TYPE, message))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn check_content_encoding(&self) -> Result<(), ApiError> {
        match self.head.header("content-encoding") {
            Some(found) if !found.eq_ignore_ascii_case("identity") => {
                let message =
                    format!("Content-Encoding {} is not supported: send the body uncompressed", quoted(found));
                Err(ApiError::new(code::UNSUPPORTED_MEDIA_TYPE, message))
            }
            _ => Ok(()),
        }
    }

    /// Returns a query parameter that is a number.
    pub(super) fn number<T: std::str::FromStr>(&self, name: &str) -> Result<Option<T>, ApiError> {
        self.head.query.optional(name).map_err(|refusal| of_refusal(&refusal))
    }

    /// Returns the scheme, host and path prefix by which the client has reached this node, for links.
    pub(super) fn origin(&self) -> String {
        let has_tls = self.caller.shared.app.config.http_listener.as_ref().is_some_and(|http| http.tls.is_some());
        let scheme = if has_tls || self.head.header("x-forwarded-proto") == Some("https") { "https" } else { "http" };
        // A longer one is no host name, and would be repeated in every link of a list.
        let host = self.head.header("host").filter(|host| host.len() <= 260);
        host.map_or_else(String::new, |host| format!("{scheme}://{host}")) + self.head.prefix().as_str()
    }

    /// Reads a whole body of at most `bytes_max`.
    pub(super) async fn read(&self, mut body: Body, bytes_max: usize) -> Result<(Bytes, Reserved), ApiError> {
        let too_large =
            || ApiError::new(code::TOO_LARGE, format!("the request body is too large: the limit is {bytes_max} bytes"));
        let announced = usize::try_from(body.length().unwrap_or(0)).ok().filter(|bytes| *bytes <= bytes_max);
        let announced = announced.ok_or_else(too_large)?;
        body.budget.check(announced)?;
        // Memory is reserved as bytes arrive, so that announcing large bodies keeps no other client out.
        let (mut bytes, mut reserved) = (Vec::new(), body.budget.reserve(0)?);
        let capacity_max = if announced > 0 { announced } else { bytes_max };
        let read = async {
            while let Some(chunk) = body.next().await? {
                let needed = bytes.len() + chunk.len();
                if needed > bytes_max {
                    return Err(too_large());
                }
                reserved.resize(needed)?;
                if needed > bytes.capacity() {
                    bytes.reserve_exact((4 * needed).min(capacity_max).saturating_sub(bytes.len()));
                }
                bytes.extend_from_slice(&chunk);
            }
            Ok(())
        };
        timeout(BODY_MAX, read)
            .await
            .map_err(|_| ApiError::new(code::TIMEOUT, "timed out reading the request body"))??;
        self.slot.work();
        Ok((bytes.into(), reserved))
    }

    /// Reads a body without records.
    pub(super) async fn command(&self, body: Body) -> Result<Bytes, ApiError> {
        Ok(self.read(body, COMMAND_BYTES_MAX).await?.0)
    }

    /// Parses a body without records; `None` if it is empty.
    pub(super) fn parse_optional<T: DeserializeOwned>(&self, body: &[u8]) -> Result<Option<T>, ApiError> {
        let text = without_utf8_mark(body).trim_ascii();
        if text.is_empty() {
            return Ok(None);
        }
        self.check_json()?;
        let invalid = |code, why: &dyn std::fmt::Display| ApiError::new(code, format!("invalid request body: {why}"));
        // An array would fill the fields in their order.
        if text.starts_with(b"[") {
            return Err(invalid(self.invalid_field(), &"expected an object, got an array"));
        }
        serde_json::from_slice(text)
            .map_err(|error| invalid(if error.is_data() { self.invalid_field() } else { code::BAD_REQUEST }, &error))
    }

    pub(super) fn parse<T: DeserializeOwned>(&self, body: &[u8]) -> Result<T, ApiError> {
        let missing = || ApiError::new(self.invalid_field(), "expected a JSON object as the request body, got none");
        self.parse_optional(body)?.ok_or_else(missing)
    }

    /// Reads and parses a body without records.
    pub(super) async fn json<T: DeserializeOwned>(&self, body: Body) -> Result<T, ApiError> {
        self.parse(&self.command(body).await?)
    }

    const fn invalid_field(&self) -> u32 {
        match self.api {
            Api::V2 => code::UNPROCESSABLE,
            Api::V3 => code::BAD_REQUEST,
        }
    }

    /// Responds with JSON text. It counts as unread until it is sent, even beyond the limit, because the work is done.
    pub(super) fn respond(&self, status: u16, text: impl Into<Vec<u8>>) -> Answer {
        let text = text.into();
        let reserved = self.caller.limits.responses.overdraw(text.len());
        self.api.answer(status, reserved.attach(text), Duration::ZERO)
    }

    pub(super) fn ok(&self, body: &Value) -> Answer {
        self.respond(200, body.to_string())
    }
}

/// The unread body of a request. If it is dropped early, the rest is discarded in the background: many clients send the whole
/// body before they read, and would otherwise see a broken connection instead of the error.
#[derive(Debug)]
pub(super) struct Body {
    /// `None` after the end.
    incoming: Option<Incoming>,
    pub(super) budget: Budget,
}

impl Body {
    pub(super) fn new(incoming: Incoming, budget: &Budget) -> Self {
        Self { incoming: Some(incoming), budget: budget.clone() }
    }

    /// Returns the length that the client has announced; `None` for a chunked body.
    pub(super) fn length(&self) -> Option<u64> {
        self.incoming.as_ref()?.size_hint().exact()
    }

    /// Returns the next chunk; `None` at the end. Cancelling it loses nothing.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, ApiError> {
        while let Some(incoming) = &mut self.incoming {
            match incoming.frame().await {
                Some(Ok(frame)) if frame.is_data() => return Ok(frame.into_data().ok()),
                Some(Ok(_trailers)) => {}
                Some(Err(error)) => {
                    self.incoming = None;
                    return Err(ApiError::new(code::BAD_REQUEST, format!("failed to read the request body: {error}")));
                }
                None => self.incoming = None,
            }
        }
        Ok(None)
    }
}

impl Drop for Body {
    fn drop(&mut self) {
        if let Some(mut incoming) = self.incoming.take().filter(|incoming| !incoming.is_end_stream()) {
            let discard = async move { while let Some(Ok(_)) = incoming.frame().await {} };
            tasks::spawn_local(async move {
                let _ = timeout(DISCARD_MAX, discard).await;
            });
        }
    }
}
