//! Tests of the whole registry: requests in, answers and records out.

mod contexts;
mod contracts;
mod local_log;
mod replay;
mod requests;
mod rights;
mod topics;

use super::formats::Parsed;
use super::rest::{RestAnswer, RestMethod, RestRequest};
use super::{Decision, Log, Registry, SchemaType, TopicRecord};
use coreline_formats::log::schema_ids::SchemaIds;
use serde_json::{Value, json};

const NOTHING: Value = Value::Null;

fn schema(text: &str) -> Value {
    json!({ "schema": text })
}

/// Removes the fields that all schemas have alike, or that `contracts` tests.
fn brief(line: &str, body: &mut Value) {
    let is_registration = line.starts_with("POST") && line.contains("/versions") && !line.contains("/compatibility");
    match body {
        Value::Array(items) => items.iter_mut().for_each(|item| brief(line, item)),
        Value::Object(fields) => fields.retain(|name, value| match name.as_str() {
            name if is_registration => ["id", "version"].contains(&name),
            "schemaType" => *value != "AVRO",
            "deleted" => *value == true,
            name => name != "guid",
        }),
        _ => {}
    }
}

/// A registry, and the topic that it has written.
#[derive(Default)]
struct TestBed {
    registry: Registry,
    topic: Vec<TopicRecord>,
    /// What the cores of a broker would know.
    ids: SchemaIds,
}

/// Returns a request from its first line and its body, if it is not `null`.
fn request(line: &str, body: &Value) -> RestRequest {
    let (method, address) = line.split_once(" /").expect("a method and a path");
    let (path, query) = address.split_once('?').unwrap_or((address, ""));
    let method = match method {
        "GET" => RestMethod::Get,
        "POST" => RestMethod::Post,
        "PUT" => RestMethod::Put,
        "DELETE" => RestMethod::Delete,
        _ => panic!("{line}: an unknown method"),
    };
    let pair = |pair: &str| pair.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()));
    RestRequest {
        method,
        path: path.split('/').filter(|part| !part.is_empty()).map(str::to_owned).collect(),
        query: query.split('&').filter_map(pair).collect(),
        body: if body.is_null() { Vec::new() } else { body.to_string().into_bytes() }.into(),
    }
}

impl TestBed {
    fn apply(&mut self, records: Vec<TopicRecord>) {
        for record in records {
            let log = if self.registry.has_local_log() { Log::Local } else { Log::Main };
            let applied =
                self.registry.apply_from((log, 0), Some(&record.key), record.value.as_deref(), None).map(drop);
            assert_eq!(applied, Ok(()), "{record:?}");
            self.registry.update_ids(&mut self.ids);
            self.topic.push(record);
        }
    }

    /// Writes and applies what a request leads to, and returns the answer.
    fn send(&mut self, line: &str, body: &Value) -> RestAnswer {
        match self.registry.decide(&request(line, body)) {
            Decision::Answer(answer) => answer,
            Decision::Write { records, answer } => {
                self.apply(records);
                answer
            }
        }
    }

    /// Sends requests one after the other. An expected number is that of an error, everything else is the [brief] body of a
    /// good answer.
    fn expect(&mut self, steps: &[(&str, Value, Value)]) {
        for (line, body, expected) in steps {
            let answer = self.send(line, body);
            let (status, mut found) = match answer.body.get("error_code").and_then(Value::as_u64) {
                Some(code) => (if code < 1000 { code } else { code / 100 }, json!(code)),
                None => (200, answer.body.clone()),
            };
            brief(line, &mut found);
            assert_eq!((u64::from(answer.status), &found), (status, expected), "{line} {body}: {}", answer.body);
        }
    }
}

/// Returns a record with these fields in Avro.
fn avro_record(fields: &[&str]) -> String {
    format!(r#"{{"type": "record", "name": "R", "fields": [{}]}}"#, fields.join(", "))
}

const A: &str = r#"{"name": "a", "type": "int"}"#;
const B: &str = r#"{"name": "b", "type": "int"}"#;
const B_WITH_DEFAULT: &str = r#"{"name": "b", "type": "int", "default": 0}"#;
const C: &str = r#"{"name": "c", "type": "int"}"#;
const C_WITH_DEFAULT: &str = r#"{"name": "c", "type": "int", "default": 0}"#;

/// Returns a schema in Avro as the registry stores it.
fn canonical(text: &str) -> String {
    Parsed::parse(SchemaType::Avro, text, &[]).expect("a valid schema").canonical().to_owned()
}
