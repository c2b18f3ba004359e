//! Records as lines of JSON, as `coreline consume --json` prints them and the console exports them.

use super::fetched_records::Record;
use bytes::Bytes;
use serde::{Serialize, Serializer};
use serde_json::{Value, json};
use std::io::{self, Write};

/// Returns bytes as JSON: text if they are UTF-8, also with control characters.
pub fn text_or_hex(bytes: Option<&[u8]>) -> Value {
    bytes.map_or(Value::Null, |bytes| {
        std::str::from_utf8(bytes).map_or_else(|_| json!({ "hex": hex::encode(bytes) }), Value::from)
    })
}

/// A record to print.
#[derive(Serialize)]
struct Printed<'a> {
    headers: PrintedHeaders<'a>,
    key: Value,
    offset: i64,
    partition: i32,
    timestamp: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    transaction: Option<&'static str>,
    value: Value,
}

/// An object in which names may repeat, because those of headers may.
struct PrintedHeaders<'a>(&'a [(String, Option<Bytes>)]);

impl Serialize for PrintedHeaders<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, value)| (name, text_or_hex(value.as_deref()))))
    }
}

/// Writes a record as a line, with this for its key and its value.
pub fn write_line(
    out: &mut dyn Write,
    partition: i32,
    record: &Record,
    (key, value): (Value, Value),
) -> io::Result<()> {
    let (headers, offset, transaction) = (PrintedHeaders(&record.headers), record.offset, record.transaction);
    let timestamp = record.append_time.unwrap_or(record.timestamp);
    serde_json::to_writer(&mut *out, &Printed { headers, key, offset, partition, timestamp, transaction, value })?;
    out.write_all(b"\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_the_broker_replaces_that_of_the_producer() {
        let (record, mut line) = (Record { timestamp: 5, append_time: Some(9), ..Record::default() }, Vec::new());
        write_line(&mut line, 0, &record, (Value::Null, Value::Null)).expect("to memory");
        assert_eq!(serde_json::from_slice::<Value>(&line).expect("JSON")["timestamp"], 9);
    }
}
