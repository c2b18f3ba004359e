//! Produce requests and responses of version 2.
//!
//! ```text
//! {"value_schema_id": 1, "records": [{"key": …, "value": …, "partition": 0}, …]}
//! {"key_schema_id": null, "value_schema_id": 1, "offsets": [{"partition": 0, "offset": 7, "error_code": null, "error": null}, …]}
//! ```

use crate::error::{ApiError, code};
use crate::json::{Cursor, unknown_field, write_integer, write_string};
use crate::produce_batching_and_retries::{Outcome, Stored, main_error, status_of};
use crate::record::{Draft, Entry, Format, SchemaChoice, check_count};
use bytes::Bytes;
use std::borrow::Cow;
use std::sync::Arc;

/// Reads a request. Its records get the timestamp `now_ms`, and `partition` if the path has one. All entries are valid.
///
/// # Errors
/// Any part of the request is invalid, or exceeds a limit.
pub fn parse(body: &Bytes, format: Format, partition: Option<i32>, now_ms: i64) -> Result<Vec<Entry>, ApiError> {
    let (mut cursor, mut drafts) = (Cursor::new(body)?, Vec::new());
    let [mut key, mut value] = [(); 2].map(|()| SchemaChoice { format: Some(format), ..SchemaChoice::default() });
    cursor.object(|cursor, name| {
        match name {
            "records" => cursor.array(|cursor| {
                check_count(drafts.len())?;
                let draft = parse_record(cursor, body, format, now_ms)?;
                drafts.push(Draft { partition: partition.or(draft.partition), ..draft });
                Ok(())
            })?,
            "key_schema" => key.text = cursor.optional_string()?.map(Cow::into_owned),
            "key_schema_id" => key.id = cursor.optional_index()?,
            "value_schema" => value.text = cursor.optional_string()?.map(Cow::into_owned),
            "value_schema_id" => value.id = cursor.optional_index()?,
            _ => return Err(unknown_field("records, key_schema, key_schema_id, value_schema or value_schema_id")),
        }
        Ok(())
    })?;
    cursor.finish()?;
    if drafts.is_empty() {
        return Err(ApiError::new(code::UNPROCESSABLE, "expected \"records\" with at least one record"));
    }
    let sides = [(key, "key", code::KEY_SCHEMA_MISSING), (value, "value", code::VALUE_SCHEMA_MISSING)];
    for (side, (choice, name, missing)) in sides.into_iter().enumerate() {
        let is_chosen = choice.id.is_some() || choice.text.is_some();
        if !format.has_schema() {
            if is_chosen {
                let message = format!("a {name} schema requires the Content-Type of avro, jsonschema or protobuf");
                return Err(ApiError::new(code::UNPROCESSABLE, message));
            }
            continue;
        }
        let choice = Arc::new(choice);
        for draft in drafts.iter_mut().filter(|draft| [&draft.record.key, &draft.record.value][side].is_some()) {
            if !is_chosen {
                // As Kafka's StringSerializer stores it: the usual key beside a value with a schema.
                if let Some(text) = draft.record.key.as_ref().filter(|key| side == 0 && key.starts_with(b"\"")) {
                    draft.record.key = Some(Format::String.read(Cursor::new(text)?.value()?, text)?);
                    continue;
                }
                let message = format!("the request has {name}s, but neither {name}_schema nor {name}_schema_id");
                return Err(ApiError::new(missing, message));
            }
            draft.schemas[side] = Some(Arc::clone(&choice));
        }
    }
    Ok(drafts.into_iter().map(Ok).collect())
}

fn parse_record(cursor: &mut Cursor<'_>, body: &Bytes, format: Format, now_ms: i64) -> Result<Draft, ApiError> {
    let mut draft = Draft::default();
    draft.record.timestamp_ms = now_ms;
    cursor.object(|cursor, name| {
        match name {
            "key" => draft.record.key = cursor.optional()?.map(|key| format.read(key, body)).transpose()?,
            "value" => draft.record.value = cursor.optional()?.map(|value| format.read(value, body)).transpose()?,
            "partition" => draft.partition = cursor.optional_index()?,
            _ => return Err(unknown_field("key, value or partition; headers and timestamps require version 3")),
        }
        Ok(())
    })?;
    Ok(draft)
}

/// Returns the status and the body of the response. If no record is stored, the body is an error response, too.
pub fn response(outcomes: &[Outcome], schema_ids: [Option<i32>; 2]) -> (u16, Vec<u8>) {
    let mut out = Vec::with_capacity(72 * outcomes.len() + 64);
    out.extend_from_slice(b"{\"offsets\":[");
    for (index, outcome) in outcomes.iter().enumerate() {
        out.extend_from_slice(if index == 0 { b"{\"partition\":" } else { b",{\"partition\":" });
        match outcome {
            Ok(Stored { partition, offset, .. }) => {
                write_integer(&mut out, *partition);
                out.extend_from_slice(b",\"offset\":");
                write_integer(&mut out, *offset);
                out.extend_from_slice(b",\"error_code\":null,\"error\":null");
            }
            Err(error) => {
                // Clients of version 2 know only these codes in the result of a record.
                let is_known = [code::FORBIDDEN, code::RETRIABLE].contains(&error.code);
                out.extend_from_slice(b"null,\"offset\":null,\"error_code\":");
                write_integer(&mut out, if is_known { error.code } else { code::KAFKA });
                out.extend_from_slice(b",\"error\":");
                write_string(&mut out, &error.message);
            }
        }
        out.push(b'}');
    }
    for (name, id) in [&b"],\"key_schema_id\":"[..], b",\"value_schema_id\":"].into_iter().zip(schema_ids) {
        out.extend_from_slice(name);
        match id {
            Some(id) => write_integer(&mut out, id),
            None => out.extend_from_slice(b"null"),
        }
    }
    let status = status_of(outcomes);
    if let (400.., Some(error)) = (status, main_error(outcomes)) {
        out.extend_from_slice(b",\"error_code\":");
        write_integer(&mut out, error.code);
        out.extend_from_slice(b",\"message\":");
        write_string(&mut out, &error.message);
    }
    out.push(b'}');
    (status, out)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::tests::any_value;
    use crate::record::{REQUEST_RECORDS_MAX, write_base64};
    use proptest::prelude::*;
    use serde_json::{Value, json};

    fn parsed(body: impl Into<String>, format: Format) -> Result<Vec<Draft>, ApiError> {
        parse(&body.into().into(), format, None, 7)?.into_iter().collect()
    }

    #[test]
    fn errors_name_the_record_and_the_field() {
        let many = format!("{{\"records\":[{}{{}}]}}", "{},".repeat(REQUEST_RECORDS_MAX));
        for (body, format, error_code, message) in [
            (
                r#"{"records":[{},{"value":"a b"}]}"#,
                Format::Binary,
                422,
                r#""records": element 1: "value": expected a s"#,
            ),
            (r#"{"records":[{"value":1}]}"#, Format::Binary, 422, "expected a string, got 1"),
            (r#"{"records":[{"partition":-1}]}"#, Format::Json, 422, "expected an integer from 0"),
            (r#"{"records":[{"headers":[]}]}"#, Format::Json, 422, "require version 3"),
            (r#"{"records":[]}"#, Format::Json, 422, "at least one record"),
            (r#"[{"value":1}]"#, Format::Json, 422, "expected an object, got an array"),
            (r#"{"records":[{}]}{"#, Format::Json, 400, "at byte 16: expected the end"),
            (r#"{"records":[{}],"value_schema_id":1}"#, Format::Json, 422, "requires the Content-Type"),
            (r#"{"records":[{"key":1}],"value_schema_id":1}"#, Format::Avro, 42201, "neither key_schema"),
            (r#"{"records":[{"value":1}]}"#, Format::Avro, 42202, "neither value_schema"),
            (&many, Format::Json, 413, "at most 100000 records"),
        ] {
            let error = parsed(body, format).expect_err(message);
            assert!(error.code == error_code && error.message.contains(message), "{message}: {error:?}");
        }
    }

    #[test]
    fn a_string_key_needs_no_schema() {
        let body = r#"{"records":[{"key":"k","value":1},{"key":"\u00e9\"","value":1},{"key":""}],"value_schema_id":4}"#;
        for (draft, key) in parsed(body, Format::Avro).expect("valid").into_iter().zip(["k", "é\"", ""]) {
            assert_eq!((draft.record.key, &draft.schemas[0]), (Some(Bytes::from(key)), &None));
        }
        let with_schema = parsed(r#"{"records":[{"key":"k"}],"key_schema_id":4}"#, Format::Avro).expect("valid");
        assert_eq!(with_schema[0].record.key, Some(Bytes::from("\"k\"")));
    }

    #[test]
    fn a_tombstone_has_no_schema() {
        let drafts = parsed(r#"{"records":[{"value":1},{"value":null}],"value_schema_id":4}"#, Format::Avro);
        let ids = |draft: Draft| draft.schemas.map(|schema| schema?.id);
        assert_eq!(drafts.expect("valid").into_iter().map(ids).collect::<Vec<_>>(), [[None, Some(4)], [None, None]]);
    }

    #[test]
    fn the_status_is_200_only_if_every_record_is_stored() {
        let stored = Ok(Stored { partition: 1, offset: 5, timestamp_ms: 0 });
        let failed = Err(ApiError::new(code::TOO_LARGE, "too \"large\""));
        let read = |outcomes: &[Outcome]| {
            let (status, body) = response(outcomes, [None, Some(3)]);
            (status, serde_json::from_slice::<Value>(&body).expect("JSON"))
        };
        let offsets = json!([
            { "partition": 1, "offset": 5, "error_code": null, "error": null },
            { "partition": null, "offset": null, "error_code": 50002, "error": "too \"large\"" },
        ]);
        let expected = json!({ "offsets": offsets, "key_schema_id": null, "value_schema_id": 3 });
        assert_eq!(read(&[stored.clone(), failed.clone()]), (207, expected));
        assert_eq!(read(&[stored]).0, 200);
        let (status, body) = read(&[failed]);
        assert_eq!((status, &body["error_code"], &body["offsets"][0]), (413, &json!(413), &offsets[1]));
    }

    proptest! {
        #[test]
        fn json_values_arrive_as_they_were_sent(values in prop::collection::vec(any_value(), 1..4)) {
            let records: Vec<Value> = values.iter().map(|value| json!({ "value": value, "partition": 2 })).collect();
            let drafts = parsed(format!("{:#}", json!({ "records": records })), Format::Json).expect("valid");
            prop_assert_eq!(drafts.len(), values.len());
            for (draft, value) in drafts.into_iter().zip(values) {
                let expected = (!value.is_null()).then(|| Bytes::from(value.to_string()));
                prop_assert_eq!((draft.record.value, draft.partition, draft.record.timestamp_ms), (expected, Some(2), 7));
            }
        }

        #[test]
        fn binary_values_arrive_as_they_were_sent(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
            let mut text = Vec::new();
            write_base64(&mut text, &bytes);
            // PHP escapes slashes, and some encoders leave out the padding.
            let text = String::from_utf8(text).expect("ASCII");
            let body = format!(r#"{{"records":[{{"key":{text},"value":{}}}]}}"#, text.replace('/', "\\/").replace('=', ""));
            let record = parsed(body, Format::Binary).expect("valid").remove(0).record;
            prop_assert_eq!([record.key, record.value], [Some(bytes.clone().into()), Some(bytes.into())]);
        }
    }
}
