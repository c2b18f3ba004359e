//! Records as lines of JSON: `coreline consume --json` prints them, and `coreline produce --format json` reads them.

use super::json_text::fields;
use super::line_sender::Parsed;
use bytes::Bytes;
use coreline_client::now_ms;
pub(super) use coreline_client::record_json::{text_or_hex, write_line};
use coreline_connection::NewRecord;
use coreline_formats::cold::Gather;
use coreline_formats::{Error, failure};
use serde_json::Value;

/// Reads a line.
///
/// # Errors
/// It is not a JSON object with the fields of a record.
pub(super) fn parse_line(line: &str) -> Result<Parsed, Error> {
    let parsed: Value = serde_json::from_str(line).map_err(|e| e.to_string().replace("line 1 column", "column"))?;
    let object = parsed.as_object().ok_or("expected a JSON object")?;
    if let Some(mark) = object.get("transaction") {
        return Err(failure!(
            "the record's transaction is {mark}, but it would be stored as committed: consume with read_committed"
        ));
    }
    // `coreline consume` prints the offset. The record gets another one.
    let known = ["key", "value", "headers", "partition", "timestamp", "offset"];
    if let Some(unknown) = object.keys().find(|name| !known.contains(&name.as_str())) {
        return Err(failure!("unknown field {unknown:?}: expected key, value, headers, partition or timestamp"));
    }
    let number = |name: &str| match object.get(name) {
        None | Some(Value::Null) => Ok(None),
        Some(value) => value.as_i64().map(Some).ok_or_else(|| failure!("{name} must be an integer, not {value}")),
    };
    let in_range =
        |partition: i64| i32::try_from(partition).map_err(|_| failure!("partition {partition} is out of range"));
    let partition = number("partition")?.map(in_range).transpose()?;
    let timestamp_ms = number("timestamp")?.unwrap_or_else(now_ms);
    let (mut key, mut value, mut headers) = (None, None, Vec::new());
    for (name, written) in fields(line) {
        match text(name)?.as_str() {
            // With sorted fields, as 0.1.0 stored it: other bytes would be another key to partitions and compaction.
            "key" => key = bytes_of(&parsed["key"].to_string())?,
            "value" => value = bytes_of(&written)?,
            "headers" if written.starts_with('{') => {
                for (name, value) in fields(&written) {
                    headers.push((text(name)?, bytes_of(&value)?));
                }
            }
            "headers" if written != "null" => return Err(failure!("headers must be an object, not {written}")),
            _ => {}
        }
    }
    Ok((partition, NewRecord { key, value, headers, timestamp_ms }))
}

/// Returns what a text in quotes says.
fn text(written: &str) -> Result<String, Error> {
    serde_json::from_str(written).map_err(|e| failure!("{e}"))
}

/// Returns the bytes that a value stands for: those of a text, those that `coreline consume` prints as `{"hex": "…"}`, or the
/// value as it is written. `null` stands for no bytes.
fn bytes_of(written: &str) -> Result<Option<Bytes>, Error> {
    if written == "null" {
        return Ok(None);
    }
    if written.starts_with('"') {
        return text(written).map(|text| Some(text.into()));
    }
    let digits = written.strip_prefix(r#"{"hex":""#).and_then(|rest| rest.strip_suffix(r#""}"#));
    let bytes = digits.and_then(|digits| hex::decode(digits).ok());
    Ok(Some(bytes.map_or_else(|| written.to_owned().into(), Bytes::from)))
}

/// Returns a JSON object. Collecting the fields into a `Value` would compile a sort for each caller.
pub(crate) fn object_of<K: Into<String>, V: Into<Value>>(fields: impl IntoIterator<Item = (K, V)>) -> Value {
    Value::Object(fields.into_iter().map(|(name, value)| -> (String, Value) { (name.into(), value.into()) }).gather())
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_client::fetched_records::Record;

    #[test]
    fn lines_become_records() {
        let line = r#"{"key":"k","value":{"a":1},"headers":{"h":"x","n":null},"partition":2,"timestamp":5}"#;
        let (partition, record) = parse_line(line).expect("valid");
        assert_eq!(partition, Some(2));
        assert_eq!(record.value.as_deref(), Some(&br#"{"a":1}"#[..]));
        assert_eq!(record.headers, [("h".to_owned(), Some("x".into())), ("n".to_owned(), None)]);
        assert_eq!(record.timestamp_ms, 5);
        let (_, record) = parse_line(r#" {"value":null,"headers":null}"#).expect("valid");
        assert_eq!((record.key, record.value, record.headers), (None, None, Vec::new()));
    }

    #[test]
    fn wrong_lines_are_refused() {
        for (line, expected) in [
            (r#"{"val":1}"#, "unknown field \"val\""),
            (r#"{"partition":3000000000}"#, "partition 3000000000 is out of range"),
            (r#"{"timestamp":1.5}"#, "timestamp must be an integer, not 1.5"),
            (r#"{"headers":["h"]}"#, "headers must be an object, not [\"h\"]"),
            (r#"{"value":"\udc00"}"#, "hex escape"),
            (r#"{"value":1"#, "EOF while parsing an object at column "),
            (r#"["k","v",null,0,0,0]"#, "expected a JSON object"),
        ] {
            let error = parse_line(line).expect_err(line);
            assert!(error.message().contains(expected), "{line}: {error}");
        }
    }

    #[test]
    fn values_stay_as_they_are_written() {
        let value = |text: &str| {
            let (_, record) = parse_line(&format!(r#"{{"value":{text}}}"#)).expect("valid");
            String::from_utf8(record.value.expect("a value").to_vec()).expect("text")
        };
        for same in ["1.10", "12345678901234567890123", "true", r#"{"b":1E40,"a":[" \" ","\\"]}"#] {
            assert_eq!(value(same), same);
        }
        assert_eq!(value("{ \"b c\" : [ 1,\t2 ] }"), r#"{"b c":[1,2]}"#);
    }

    #[test]
    fn equal_keys_have_equal_bytes() {
        let key = |text: &str| parse_line(&format!(r#"{{"key":{text}}}"#)).expect("valid").1.key.expect("a key");
        assert_eq!(key(r#"{"b":1.10, "a":"\u00e4"}"#), r#"{"a":"ä","b":1.1}"#);
        assert_eq!((&key("7")[..], &key(r#""{\"b\":1}""#)[..]), (&b"7"[..], &br#"{"b":1}"#[..]));
        assert_eq!(key(r#"{"hex":"00ff"}"#), &b"\0\xff"[..]);
    }

    #[test]
    fn bytes_are_read_as_they_are_printed() {
        let value = |text: &str| {
            let (_, record) = parse_line(&format!(r#"{{"value":{text}}}"#)).expect("valid");
            record.value.expect("a value").to_vec()
        };
        assert_eq!(value(r#"{"hex":"00ff"}"#), b"\0\xff");
        assert_eq!((value(r#"{ "hex": "6869" }"#), value(r#"{"hex":""}"#)), (b"hi".to_vec(), Vec::new()));
        assert_eq!(value(r#""{\"hex\":\"6869\"}""#), br#"{"hex":"6869"}"#, "as a string, it is stored as it is");
        for other in [r#"{"hex":"fff"}"#, r#"{"hex":"fx"}"#, r#"{"a":1,"hex":"ff"}"#, r#"{"hex":1}"#] {
            assert_eq!(value(other), other.as_bytes(), "{other}");
        }
    }

    #[test]
    fn printed_records_can_be_sent_again() {
        let (key, value) = (Some(Bytes::from_static(b"\xff")), Some(Bytes::from_static(b"{\"b\": 1.0}\n")));
        let headers = [("h", Some("1")), ("a", None), ("h", Some("2"))]
            .map(|(name, value)| (name.to_owned(), value.map(Bytes::from)))
            .to_vec();
        let record = Record { offset: 7, timestamp: 5, key, value, headers, ..Record::default() };
        let (mut line, of) = (Vec::new(), |part: &Option<Bytes>| text_or_hex(part.as_deref()));
        write_line(&mut line, 3, &record, (of(&record.key), of(&record.value))).expect("to memory");
        let line = String::from_utf8(line).expect("text");
        let expected = r#"{"headers":{"h":"1","a":null,"h":"2"},"key":{"hex":"ff"},"offset":7,"partition":3,"#;
        assert!(line.starts_with(expected) && line.ends_with("}\n"), "{line}");
        let Record { key, value, headers, .. } = record;
        assert_eq!(parse_line(&line), Ok((Some(3), NewRecord { key, value, headers, timestamp_ms: 5 })));
    }
}
