//! Produce requests and responses of version 3. A request is one record, and a body can have several, one after the other.
//!
//! ```text
//! {"partition_id": 0, "headers": [{"name": "a", "value": "Yg=="}], "value": {"type": "JSON", "data": {"total": 12}}}
//! {"error_code": 200, "cluster_id": "…", "topic_name": "orders", "partition_id": 0, "offset": 7, "timestamp": "…", "value": {…}}
//! ```

use crate::error::{ApiError, code, quoted};
use crate::json::{Cursor, DEPTH_MAX, Raw, unknown_field, write_integer, write_string};
use crate::produce_batching_and_retries::{Outcome, Stored};
use crate::record::{Draft, Entry, Format, SchemaChoice, UsedSchema, check_count};
use bytes::Bytes;
use jiff::Timestamp;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The most headers of one record.
const HEADERS_MAX: usize = 1000;
/// The longest id of an entry in a batch.
const ID_BYTES_MAX: usize = 80;

/// The records of a body.
#[derive(Debug, Default)]
pub struct Records {
    /// The records in order.
    pub entries: Vec<Entry>,
    /// True if the last entry is the error that has made the rest of the body unreadable.
    pub is_broken: bool,
}

/// Reads concatenated records. Those without a timestamp get `now_ms`.
///
/// # Errors
/// The body is not UTF-8, or has too many records.
pub fn parse(body: &Bytes, now_ms: i64) -> Result<Records, ApiError> {
    let (mut cursor, mut records) = (Cursor::new(body)?, Records::default());
    while !records.is_broken && !cursor.is_at_end() {
        check_count(records.entries.len())?;
        let entry = parse_entry(&mut cursor, body, now_ms, None);
        records.is_broken = entry.is_err();
        records.entries.push(entry.flatten());
    }
    Ok(records)
}

/// Reads the body of `records:batch`, and returns the id of each entry with the entries.
///
/// # Errors
/// The body is invalid, or an entry has no unique id.
pub fn parse_batch(body: &Bytes, now_ms: i64) -> Result<(Vec<String>, Vec<Entry>), ApiError> {
    let (mut cursor, mut ids, mut entries) = (Cursor::new(body)?, Vec::new(), Vec::new());
    let mut seen = BTreeSet::new();
    let mut read_entry = |cursor: &mut Cursor<'_>| {
        check_count(entries.len())?;
        let mut id = None;
        let entry = parse_entry(cursor, body, now_ms, Some(&mut id))?;
        let id = id.filter(|id| (1..=ID_BYTES_MAX).contains(&id.len()) && seen.insert(id.clone()));
        let message = "expected an \"id\" of 1 to 80 bytes that no other entry has";
        ids.push(id.ok_or_else(|| ApiError::new(code::BAD_REQUEST, message))?);
        entries.push(entry);
        Ok(())
    };
    let read = cursor.object(|cursor, name| match name {
        "entries" => cursor.array(&mut read_entry),
        _ => Err(unknown_field("entries")),
    });
    read.and_then(|()| cursor.finish()).map_err(as_bad_request)?;
    if entries.is_empty() {
        return Err(ApiError::new(code::BAD_REQUEST, "expected \"entries\" with at least one entry"));
    }
    Ok((ids, entries))
}

/// Version 3 does not tell invalid JSON from invalid fields.
fn as_bad_request(error: ApiError) -> ApiError {
    if error.code == code::UNPROCESSABLE { ApiError { code: code::BAD_REQUEST, ..error } } else { error }
}

/// Reads one record, and its `id` if it may have one. The outer error means that the cursor cannot go on.
fn parse_entry(
    cursor: &mut Cursor<'_>,
    body: &Bytes,
    now_ms: i64,
    mut id: Option<&mut Option<String>>,
) -> Result<Entry, ApiError> {
    let (mut draft, mut invalid) = (Draft::default(), None);
    draft.record.timestamp_ms = now_ms;
    let read = cursor.object(|cursor, name| {
        let start = *cursor;
        let read = match (name, &mut id) {
            ("id", Some(id)) => cursor.optional_string().map(|text| **id = text.map(Cow::into_owned)),
            _ => parse_field(cursor, name, body, &mut draft),
        };
        match read {
            // The field is skipped, so that the records after this one can be read.
            Err(error) if error.code == code::UNPROCESSABLE => {
                invalid.get_or_insert_with(|| as_bad_request(error.at(quoted(name))));
                *cursor = start;
                cursor.value_within(DEPTH_MAX + 1).map(drop)
            }
            other => other,
        }
    });
    read.map_err(as_bad_request).map(|()| invalid.map_or(Ok(draft), Err))
}

fn parse_field(cursor: &mut Cursor<'_>, name: &str, body: &Bytes, draft: &mut Draft) -> Result<(), ApiError> {
    match name {
        "partition_id" => draft.partition = cursor.optional_index()?,
        "key" => (draft.record.key, draft.formats[0], draft.schemas[0]) = parse_data(cursor, body)?,
        "value" => (draft.record.value, draft.formats[1], draft.schemas[1]) = parse_data(cursor, body)?,
        "timestamp" => {
            if let Some(text) = cursor.optional_string()? {
                let time =
                    text.parse::<Timestamp>().ok().filter(|time| *time >= Timestamp::UNIX_EPOCH).ok_or_else(|| {
                        invalid(format!(
                            "expected a time since 1970 such as 2026-01-31T12:30:00Z, got {}",
                            quoted(&text)
                        ))
                    })?;
                draft.record.timestamp_ms = time.as_millisecond();
            }
        }
        "headers" if cursor.take_null() => {}
        "headers" => cursor.array(|cursor| {
            if draft.record.headers.len() == HEADERS_MAX {
                return Err(ApiError::new(code::TOO_LARGE, format!("a record can have at most {HEADERS_MAX} headers")));
            }
            draft.record.headers.push(parse_header(cursor, body)?);
            Ok(())
        })?,
        _ => return Err(unknown_field("partition_id, headers, key, value or timestamp")),
    }
    Ok(())
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(code::UNPROCESSABLE, message)
}

fn parse_header(cursor: &mut Cursor<'_>, body: &Bytes) -> Result<(String, Option<Bytes>), ApiError> {
    let (mut name, mut value) = (None, None);
    cursor.object(|cursor, field| {
        match field {
            "name" => name = cursor.optional_string()?,
            "value" => value = cursor.optional()?.map(|value| Format::Binary.read(value, body)).transpose()?,
            _ => return Err(unknown_field("name or value")),
        }
        Ok(())
    })?;
    Ok((name.ok_or_else(|| invalid("expected a \"name\""))?.into_owned(), value))
}

/// The bytes of a key or value, its format, and its schema.
type Data = (Option<Bytes>, Option<Format>, Option<Arc<SchemaChoice>>);

fn parse_data(cursor: &mut Cursor<'_>, body: &Bytes) -> Result<Data, ApiError> {
    if cursor.take_null() {
        return Ok(Data::default());
    }
    let (mut choice, mut data, mut strategy) = (SchemaChoice::default(), None::<Raw<'_>>, None);
    cursor.object(|cursor, name| {
        match name {
            "type" => choice.format = cursor.optional_string()?.as_deref().map(parse_format).transpose()?,
            "data" => data = cursor.optional()?,
            "subject" => choice.subject = cursor.optional_string()?.map(Cow::into_owned),
            "subject_name_strategy" => strategy = cursor.optional_string()?,
            "schema_id" => choice.id = cursor.optional_index()?,
            "schema_version" => choice.version = cursor.optional_index()?,
            "schema" => choice.text = cursor.optional_string()?.map(Cow::into_owned),
            _ => {
                return Err(unknown_field(
                    "type, data, subject, subject_name_strategy, schema_id, schema_version or schema",
                ));
            }
        }
        Ok(())
    })?;
    let selectors = [choice.id.is_some(), choice.version.is_some(), choice.text.is_some()];
    let selectors = selectors.into_iter().filter(|is_set| *is_set).count();
    let (format, has_schema) = (choice.format, choice.format.is_none_or(Format::has_schema));
    if !has_schema && (selectors > 0 || choice.subject.is_some() || strategy.is_some()) {
        return Err(invalid("a schema or subject requires the type AVRO, JSONSCHEMA or PROTOBUF"));
    }
    if selectors > 1 {
        return Err(invalid("expected only one of schema_id, schema_version and schema"));
    }
    if choice.text.is_some() && format.is_none() {
        return Err(invalid("a schema requires a type"));
    }
    if let Some(strategy) = strategy.filter(|strategy| strategy != "TOPIC_NAME") {
        return Err(invalid(format!("subject_name_strategy {} is not supported: set subject", quoted(&strategy))));
    }
    let bytes = data.map(|data| format.unwrap_or(Format::Json).read(data, body)).transpose();
    let bytes = bytes.map_err(|error| error.at("\"data\""))?;
    let schema = (has_schema && bytes.is_some()).then(|| Arc::new(choice));
    Ok((bytes, format, schema))
}

fn parse_format(name: &str) -> Result<Format, ApiError> {
    Format::parse(name).ok_or_else(|| {
        invalid(format!("expected BINARY, JSON, STRING, AVRO, JSONSCHEMA or PROTOBUF, got {}", quoted(name)))
    })
}

/// What a response says about the key or the value of a record.
#[derive(Clone, Debug)]
pub struct DataReport {
    format: Option<Format>,
    size: usize,
    schema: Option<Arc<UsedSchema>>,
}

/// Describes the key and the value of each entry, once they are encoded. `schemas` is empty if no entry has a schema.
pub fn describe(entries: &[Entry], schemas: &[[Option<Arc<UsedSchema>>; 2]]) -> Vec<[Option<DataReport>; 2]> {
    let of_entry = |(index, entry): (usize, &Entry)| {
        [0, 1].map(|side| {
            let Draft { record, formats, .. } = entry.as_ref().ok()?;
            let size = [&record.key, &record.value][side].as_ref()?.len();
            let schema = schemas.get(index).and_then(|schemas| schemas[side].clone());
            Some(DataReport { format: schema.as_ref().map(|schema| schema.format).or(formats[side]), size, schema })
        })
    };
    entries.iter().enumerate().map(of_entry).collect()
}

/// Writes the delivery reports of one topic.
#[derive(Debug)]
pub struct Reports {
    /// The fields that name the topic.
    place: Vec<u8>,
    /// The last timestamp and its text. The records of a request mostly share one.
    time: (i64, String),
}

impl Reports {
    /// Prepares the reports of a topic.
    pub fn new(cluster_id: &str, topic: &str) -> Self {
        let mut place = b",\"cluster_id\":".to_vec();
        write_string(&mut place, cluster_id);
        place.extend_from_slice(b",\"topic_name\":");
        write_string(&mut place, topic);
        Self { place, time: (i64::MIN, String::new()) }
    }

    /// Returns one line for each record.
    pub fn lines(&mut self, outcomes: &[Outcome], data: &[[Option<DataReport>; 2]]) -> Vec<u8> {
        let mut out = Vec::with_capacity(200 * outcomes.len());
        for (outcome, data) in outcomes.iter().zip(data) {
            out.push(b'{');
            self.write(&mut out, outcome, data);
            out.extend_from_slice(b"}\r\n");
        }
        out
    }

    /// Returns the response of `records:batch`.
    pub fn batch(&mut self, ids: &[String], outcomes: &[Outcome], data: &[[Option<DataReport>; 2]]) -> Vec<u8> {
        let mut out = Vec::with_capacity(200 * outcomes.len());
        for (opening, is_stored) in [(&b"{\"successes\":["[..], true), (b"],\"failures\":[", false)] {
            out.extend_from_slice(opening);
            let all = ids.iter().zip(outcomes).zip(data).filter(|((_, outcome), _)| outcome.is_ok() == is_stored);
            for (index, ((id, outcome), data)) in all.enumerate() {
                out.extend_from_slice(if index == 0 { b"{\"id\":" } else { b",{\"id\":" });
                write_string(&mut out, id);
                out.push(b',');
                self.write(&mut out, outcome, data);
                out.push(b'}');
            }
        }
        out.extend_from_slice(b"]}");
        out
    }

    fn write(&mut self, out: &mut Vec<u8>, outcome: &Outcome, data: &[Option<DataReport>; 2]) {
        out.extend_from_slice(b"\"error_code\":");
        let Stored { partition, offset, timestamp_ms } = match outcome {
            Ok(stored) => *stored,
            Err(error) => {
                write_integer(out, error_code(error));
                out.extend_from_slice(b",\"message\":");
                return write_string(out, &error.message);
            }
        };
        out.extend_from_slice(b"200");
        out.extend_from_slice(&self.place);
        out.extend_from_slice(b",\"partition_id\":");
        write_integer(out, partition);
        out.extend_from_slice(b",\"offset\":");
        write_integer(out, offset);
        if self.time.0 != timestamp_ms {
            self.time = (timestamp_ms, Timestamp::from_millisecond(timestamp_ms).unwrap_or_default().to_string());
        }
        out.extend_from_slice(b",\"timestamp\":");
        write_string(out, &self.time.1);
        for (name, data) in [&b",\"key\":{\"size\":"[..], b",\"value\":{\"size\":"].into_iter().zip(data) {
            if let Some(data) = data {
                out.extend_from_slice(name);
                data.write(out);
            }
        }
    }
}

impl DataReport {
    fn write(&self, out: &mut Vec<u8>) {
        write_integer(out, self.size as i64);
        if let Some(format) = self.format {
            out.extend_from_slice(b",\"type\":");
            write_string(out, format.name());
        }
        if let Some(schema) = &self.schema {
            out.extend_from_slice(b",\"subject\":");
            write_string(out, &schema.subject);
            out.extend_from_slice(b",\"schema_id\":");
            write_integer(out, schema.id);
            if let Some(version) = schema.version {
                out.extend_from_slice(b",\"schema_version\":");
                write_integer(out, version);
            }
        }
        out.push(b'}');
    }
}

/// Returns the code of an error in version 3.
pub const fn error_code(error: &ApiError) -> u32 {
    if error.code == code::TOPIC_NOT_FOUND { code::V3_TOPIC_NOT_FOUND } else { error.code }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::tests::any_value;
    use proptest::prelude::*;
    use serde_json::{Value, json};

    fn parsed(body: impl Into<String>) -> Records {
        parse(&body.into().into(), 7).expect("UTF-8")
    }

    #[test]
    fn a_record_is_read_and_reported() {
        let body = r#"{"key":{"data":"é\n","type":"STRING"},"value":{"type":"BINARY","data":"YWJj"},"partition_id":1,
            "headers":[{"name":"a","value":"Yg=="},{"name":"a"}],"timestamp":"1970-01-01T01:00:01.5+01:00"}"#;
        let entries = parsed(body).entries;
        let Ok(Draft { record, partition: Some(1), schemas: [None, None], .. }) = &entries[0] else {
            panic!("{entries:?}")
        };
        assert_eq!((&record.key, &record.value), (&Some("é\n".into()), &Some("abc".into())));
        assert_eq!(record.headers, [("a".to_owned(), Some("b".into())), ("a".to_owned(), None)]);
        let stored = Stored { partition: 1, offset: 9, timestamp_ms: record.timestamp_ms };
        let line = Reports::new("c", "t").lines(&[Ok(stored)], &describe(&entries, &[]));
        let expected = json!({
            "error_code": 200, "cluster_id": "c", "topic_name": "t", "partition_id": 1, "offset": 9,
            "timestamp": "1970-01-01T00:00:01.5Z",
            "key": { "type": "STRING", "size": 3 }, "value": { "type": "BINARY", "size": 3 },
        });
        assert_eq!(serde_json::from_slice::<Value>(&line).expect("JSON"), expected);
    }

    #[test]
    fn an_invalid_record_does_not_affect_the_next_one() {
        for (record, message) in [
            (r#"{"value":{"type":"BINARY","data":"*"},"key":null}"#, r#""value": "data": expected a string in base64"#),
            (r#"{"value":{"type":"XML","data":[{}]}}"#, "got \"XML\""),
            (r#"{"value":{"type":"JSON","schema_id":1}}"#, "requires the type AVRO"),
            (r#"{"value":{"schema_id":1,"schema_version":1}}"#, "only one of"),
            (r#"{"value":{"schema":"\"int\""}}"#, "requires a type"),
            (r#"{"value":{"subject_name_strategy":"RECORD_NAME"}}"#, "\"RECORD_NAME\" is not supported"),
            (r#"{"timestamp":"1969-12-31T23:59:59Z"}"#, "since 1970"),
            (r#"{"headers":[{"value":""}]}"#, "expected a \"name\""),
            (r#"{"id":"1"}"#, "\"id\": unknown field"),
        ] {
            let Records { entries, is_broken } = parsed(format!("{record}{{}}"));
            let [Err(error), Ok(_)] = &entries[..] else { panic!("{record}: {entries:?}") };
            assert!(!is_broken && error.code == 400 && error.message.contains(message), "{record}: {error:?}");
        }
    }

    #[test]
    fn invalid_json_ends_the_body() {
        let Records { entries, is_broken } = parsed("{}\n{\"key\":}\n{}");
        assert!(is_broken && matches!(entries[..], [Ok(_), Err(_)]), "{entries:?}");
    }

    #[test]
    fn the_entries_of_a_batch_have_unique_ids() {
        let read = |entries: &str| parse_batch(&format!("{{\"entries\":[{entries}]}}").into(), 7);
        let (ids, entries) = read(r#"{"key":1,"id":"a"},{"id":"b"}"#).expect("valid");
        assert!(ids == ["a", "b"] && matches!(entries[..], [Err(_), Ok(_)]), "{entries:?}");
        for invalid in ["", "{}", r#"{"id":"a"},{"id":"a"}"#] {
            assert_eq!(read(invalid).map(drop).map_err(|error| error.code), Err(400), "{invalid}");
        }
    }

    proptest! {
        #[test]
        fn concatenated_records_arrive_as_they_were_sent(values in prop::collection::vec(any_value(), 0..4)) {
            let record = |value| format!("{:#}", json!({ "value": { "type": "JSON", "data": value } }));
            let entries = parsed(values.iter().map(record).collect::<String>()).entries;
            let found: Vec<_> = entries.into_iter().map(|entry| entry.expect("valid").record.value).collect();
            let expected = values.iter().map(|value| (!value.is_null()).then(|| Bytes::from(value.to_string())));
            prop_assert_eq!(found, expected.collect::<Vec<_>>());
        }
    }
}
