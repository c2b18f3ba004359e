//! Tells lasting error responses from passing ones. `object_store` takes every 403 for lasting, and 301, 400 and 501 for passing.
//!
//! Only the code and the message of a response are kept: the rest of it may repeat a session token.

use coreline_config::keys::{REMOTE_STORAGE_ENDPOINT, REMOTE_STORAGE_REGION};
use hyper::{HeaderMap, StatusCode};
use std::error::Error;
use std::fmt;

/// Parts of the codes of errors that end without a change of any setting or permission.
const PASSING: [&str; 9] = [
    "Throttl",
    "Skewed",
    "Quota",
    "CapExceeded",
    "SlowDown",
    "RequestTimeout",
    "IncompleteBody",
    "OperationAborted",
    "Conflict",
];
const DETAIL_CHARS_MAX: usize = 300;

/// A response that rejects a request, and that is not worth an immediate retry.
#[derive(Debug)]
pub(crate) struct Rejection {
    pub(crate) is_lasting: bool,
    /// The object ends before the range of the request begins.
    pub(crate) is_beyond_end: bool,
    message: String,
}

fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    Some(xml.split_once(&format!("<{name}>"))?.1.split_once('<')?.0)
}

impl Rejection {
    /// Returns `None` for the responses that `object_store` handles well.
    pub(crate) fn of(request: &str, status: StatusCode, headers: &HeaderMap, body: &[u8]) -> Option<Self> {
        if !matches!(status.as_u16(), 301 | 400 | 401 | 403 | 407 | 409 | 416 | 501) {
            return None;
        }
        let body = String::from_utf8_lossy(body);
        let code = element(&body, "Code");
        // A 409 also stands for an immutable or archived object, and for a bucket that is being changed.
        let is_other_writer = code.is_none_or(|code| code.contains("AlreadyExists") || code.contains("Condition"));
        if status == StatusCode::CONFLICT && request.starts_with("PUT ") && is_other_writer {
            return None;
        }
        let detail =
            code.map_or(body.to_string(), |code| format!("{code}: {}", element(&body, "Message").unwrap_or("")));
        let detail: String = detail.chars().filter(|c| !c.is_control()).take(DETAIL_CHARS_MAX).collect();
        let mut message = format!("{request}: {status} {detail}").trim_end_matches([' ', ':', '.']).to_owned();
        let is_elsewhere = status == StatusCode::MOVED_PERMANENTLY || code == Some("AuthorizationHeaderMalformed");
        let region = headers.get("x-amz-bucket-region").and_then(|region| region.to_str().ok());
        match region.or_else(|| element(&body, "Region")) {
            _ if !is_elsewhere => {}
            Some(region) => {
                message += &format!(". The bucket is in another region: set {REMOTE_STORAGE_REGION}={region}")
            }
            None => {
                message += &format!(
                    ". The bucket is in another region: check {REMOTE_STORAGE_REGION} and {REMOTE_STORAGE_ENDPOINT}"
                )
            }
        }
        let is_passing = code.is_some_and(|code| PASSING.iter().any(|part| code.contains(part)));
        Some(Self { is_lasting: !is_passing, is_beyond_end: status == StatusCode::RANGE_NOT_SATISFIABLE, message })
    }

    /// Adds the rejection of a second attempt, if it says something else. `how` tells what was different in that attempt.
    pub(crate) fn and(&self, how: &str, second: &Self) -> Self {
        let message =
            if self.message == second.message { self.to_string() } else { format!("{self}. {how}: {second}") };
        Self { message, ..*self }
    }

    /// Returns the rejection that has caused an error, if one has.
    pub(crate) fn behind<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a Self> {
        std::iter::successors(Some(error), |error| (*error).source()).find_map(|error| error.downcast_ref())
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl Error for Rejection {}
