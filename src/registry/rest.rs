//! Requests and answers of the REST interface, without HTTP.

use super::schema::RestError;
use super::tree_size;
use bytes::Bytes;
use coreline_formats::text::without_utf8_mark;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// The most memory for the objects, arrays and values of a body. A schema is one string in it.
const TREE_BYTES_MAX: usize = 16 << 20;

/// The method of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestMethod {
    /// Reads.
    Get,
    /// Registers a schema, or asks about the one in the body.
    Post,
    /// Changes a setting.
    Put,
    /// Deletes.
    Delete,
}

/// A request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestRequest {
    /// The method.
    pub method: RestMethod,
    /// The parts of the path, decoded: `["subjects", "t-value", "versions"]`.
    pub path: Vec<String>,
    /// The parameters behind the path, decoded.
    pub query: Vec<(String, String)>,
    /// The body: JSON, or nothing.
    pub body: Bytes,
}

impl RestRequest {
    /// Returns the parts of the path, to match them with a pattern.
    pub fn parts(&self) -> Vec<&str> {
        self.path.iter().map(String::as_str).collect()
    }

    /// Returns a parameter; `None` if the request does not have it.
    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.query.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// Returns true if a parameter is set to `true`.
    pub fn flag(&self, name: &str) -> bool {
        self.parameter(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Reads the body, which is an object.
    ///
    /// # Errors
    /// It is no JSON, has not the expected fields, or would take too much memory.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, RestError> {
        // `curl --data @FILE` sends the mark that an editor has written.
        let body = without_utf8_mark(&self.body);
        // A list would fill the fields of a type in their order. The check of rights reads the body as another type,
        // with fewer fields, and would look at the wrong values.
        if body.trim_ascii_start().starts_with(b"[") {
            return Err(RestError::new(400, "invalid request body: expected an object, got an array"));
        }
        if tree_size::exceeds(body, TREE_BYTES_MAX) {
            let most = TREE_BYTES_MAX >> 20;
            let why = format!(
                "the request body has too many JSON values: parsed, they would exceed {most} MiB. Send fewer metadata, \
                 rules or references"
            );
            return Err(RestError::new(413, why));
        }
        serde_json::from_slice(body).map_err(|error| RestError::new(400, format!("invalid request body: {error}")))
    }

    /// Returns a parameter that is a number; `None` if it is missing, empty or negative.
    fn number(&self, name: &str) -> Result<Option<usize>, RestError> {
        let Some(text) = self.parameter(name).filter(|text| !text.is_empty()) else { return Ok(None) };
        let number: i64 = text.parse().map_err(|_| RestError::new(400, format!("{name}={text}: expected a number")))?;
        Ok(usize::try_from(number).ok())
    }

    /// Returns the part of a list that the parameters `offset` and `limit` ask for, with `most` entries at most.
    ///
    /// # Errors
    /// One of the parameters is no number.
    pub fn page<T>(&self, list: impl IntoIterator<Item = T>, most: usize) -> Result<Vec<T>, RestError> {
        let limit = self.number("limit")?.filter(|limit| *limit > 0).unwrap_or(most);
        Ok(list.into_iter().skip(self.number("offset")?.unwrap_or(0)).take(limit.min(most)).collect())
    }
}

/// An answer.
#[derive(Clone, Debug, PartialEq)]
pub struct RestAnswer {
    /// The status of the HTTP response.
    pub status: u16,
    /// The body. A string is a schema, and is sent as it is, without quotes.
    pub body: Value,
}

impl RestAnswer {
    /// Answers with a value.
    pub fn ok(body: Value) -> Self {
        Self { status: 200, body }
    }
}

impl From<RestError> for RestAnswer {
    fn from(RestError { status, code, message }: RestError) -> Self {
        Self { status, body: json!({ "error_code": code, "message": message }) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::Reference;

    #[test]
    fn an_error_is_told_in_json() {
        let answer = RestAnswer::from(RestError::new(40401, "Subject 'a' not found."));
        assert_eq!(answer.status, 404);
        assert_eq!(answer.body.to_string(), r#"{"error_code":40401,"message":"Subject 'a' not found."}"#);
    }

    #[test]
    fn parameters_are_found_by_name() {
        let query = vec![("deleted".to_owned(), "True".to_owned()), ("a".to_owned(), String::new())];
        let request = RestRequest { method: RestMethod::Get, path: vec!["subjects".into()], query, body: Bytes::new() };
        assert_eq!((request.parts(), request.parameter("a")), (vec!["subjects"], Some("")));
        assert!(request.flag("deleted") && !request.flag("a") && !request.flag("b"));
    }

    #[test]
    fn a_body_without_names_of_fields_is_refused() {
        let read = |body: &'static str| {
            let body = Bytes::from_static(body.as_bytes());
            RestRequest { method: RestMethod::Post, path: Vec::new(), query: Vec::new(), body }.json::<Reference>()
        };
        assert!(read(r#" {"name": "a", "subject": "b", "version": 1}"#).is_ok());
        assert!(read(r#" ["a", "b", 1]"#).is_err_and(|error| error.status == 400));
        assert!(read("\u{feff}{\"name\": \"a\", \"subject\": \"b\", \"version\": 1}").is_ok(), "a byte order mark");
        assert!(read("\u{feff}[\"a\", \"b\", 1]").is_err_and(|error| error.message.ends_with("got an array")));
    }

    #[test]
    fn a_list_has_pages() {
        let page = |offset: &str, limit: &str| {
            let query = vec![("offset".to_owned(), offset.to_owned()), ("limit".to_owned(), limit.to_owned())];
            let request = RestRequest { method: RestMethod::Get, path: Vec::new(), query, body: Bytes::new() };
            request.page(0..9, 4)
        };
        assert_eq!(page("0", "-1"), Ok(vec![0, 1, 2, 3]));
        assert_eq!(page("7", "2"), Ok(vec![7, 8]));
        assert_eq!((page("", "1"), page("9", "1")), (Ok(vec![0]), Ok(vec![])));
        assert!(page("x", "1").is_err_and(|error| error.message == "offset=x: expected a number"));
    }
}
