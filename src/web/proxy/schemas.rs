//! Converts keys and values between JSON and the wire format of the schema registry.

use super::caller::Caller;
use super::limits::Reserved;
use super::schema_source::{Schema, Source};
use bytes::Bytes;
use coreline_config::keys;
use coreline_formats::{Error, failure};
use coreline_registry::Counted;
use coreline_registry::formats::Parsed;
use coreline_registry::wire::{self, Identifier};
use coreline_rest_messages::page::Undecoded;
use coreline_rest_messages::{ApiError, Draft, Entry, Format, SchemaChoice, UsedSchema, code, compact};
use serde_json::Value;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The most schemas that one request or one fetch looks up.
const SCHEMAS_MAX: usize = 16;
/// The largest JSON text that is encoded. Its tree can take 80 times as much memory.
const JSON_BYTES_MAX: usize = 1 << 20;
/// The limit on the encoded records of a request, and on a decoded key or value. Defaults can make either much larger than its input.
const CONVERTED_BYTES_MAX: usize = 16 << 20;
/// How long the records of a request may occupy a worker.
const ENCODING_MAX: Duration = Duration::from_secs(10);
/// The suffixes of the default subjects.
const SIDES: [&str; 2] = ["key", "value"];

/// The schemas of the key and the value of each entry.
pub(super) type UsedSchemas = Vec<[Option<Arc<UsedSchema>>; 2]>;

type Encode = fn(&Parsed, &Value) -> Result<Vec<u8>, Error>;

/// The result of each lookup, by side and choice.
type Encoders = [BTreeMap<Arc<SchemaChoice>, Result<Schema, ApiError>>; 2];

/// Encodes the keys and values that have a schema, and adds their size to `reserved`. An entry that fails becomes an error.
pub(super) async fn encode(
    caller: &Caller,
    topic: &str,
    mut entries: Vec<Entry>,
    reserved: &mut Reserved,
) -> Result<(Vec<Entry>, UsedSchemas), ApiError> {
    let (mut encoders, source) = (Encoders::default(), Source::new(caller));
    for Draft { schemas, .. } in entries.iter().flatten() {
        for (side, choice) in schemas.iter().enumerate() {
            let Some(choice) = choice.as_ref().filter(|choice| !encoders[side].contains_key(*choice)) else { continue };
            if encoders.iter().map(BTreeMap::len).sum::<usize>() == SCHEMAS_MAX {
                return Err(ApiError::new(code::TOO_LARGE, format!("a request can use at most {SCHEMAS_MAX} schemas")));
            }
            let subject = choice.subject.clone().unwrap_or_else(|| format!("{topic}-{}", SIDES[side]));
            encoders[side].insert(Arc::clone(choice), source.chosen(choice, subject).await);
        }
    }
    let encode: Encode = match caller.shared.app.config.get(keys::HTTP_PROXY_AVRO_DECIMAL_STRINGS).as_str() {
        "bytes" => Parsed::encode_strings_as_bytes,
        _ => Parsed::encode,
    };
    let work = move || {
        let (mut used, mut bytes, start) = (UsedSchemas::new(), 0, Instant::now());
        for entry in &mut entries {
            let mut schemas = [None, None];
            if let Ok(draft) = entry {
                match encode_draft(draft, &encoders, encode, &mut bytes) {
                    Ok(found) => schemas = found,
                    Err(error) => *entry = Err(error),
                }
            }
            used.push(schemas);
            if bytes > CONVERTED_BYTES_MAX || start.elapsed() > ENCODING_MAX {
                let (mib, seconds) = (CONVERTED_BYTES_MAX >> 20, ENCODING_MAX.as_secs());
                let message =
                    format!("encoding the records takes more than {mib} MiB or {seconds} s: send fewer at a time");
                return Err(ApiError::new(code::TOO_LARGE, message));
            }
        }
        Ok((entries, used, bytes))
    };
    let (entries, used, bytes) = caller.on_worker(work).await??;
    reserved.grow(bytes)?;
    Ok((entries, used))
}

/// Replaces the JSON of a record by its encoding, and adds the size of that to `total`.
fn encode_draft(
    Draft { record, schemas, .. }: &mut Draft,
    encoders: &Encoders,
    encode: Encode,
    total: &mut usize,
) -> Result<[Option<Arc<UsedSchema>>; 2], ApiError> {
    let mut used = [None, None];
    for (side, data) in [&mut record.key, &mut record.value].into_iter().enumerate() {
        let (Some(choice), Some(data)) = (&schemas[side], data) else { continue };
        let schema = encoders[side][choice].as_ref().map_err(|error| error.clone().at(SIDES[side]))?;
        *data = encode_data(schema, encode, data).map_err(|error| error.at(SIDES[side]))?;
        *total += data.len();
        used[side] = Some(Arc::clone(&schema.used));
    }
    Ok(used)
}

fn encode_data(Schema { used, parsed }: &Schema, encode: Encode, json: &[u8]) -> Result<Bytes, ApiError> {
    if json.len() > JSON_BYTES_MAX {
        let message = format!("too large: the limit with a schema is {JSON_BYTES_MAX} bytes of JSON");
        return Err(ApiError::new(code::TOO_LARGE, message));
    }
    let encoded = serde_json::from_slice(json).map_err(|error| failure!("{error}"));
    let encoded = encoded.and_then(|value: Value| encode(parsed, &value));
    let mismatch = |why| ApiError::new(code::SCHEMA_MISMATCH, format!("does not match schema {}: {why}", used.id));
    let encoded = encoded.map_err(mismatch)?;
    // The client's own text has all digits of its numbers, and the order of its fields.
    let data = if used.format == Format::JsonSchema { json } else { &encoded };
    Ok([&[0][..], &used.id.to_be_bytes(), data].concat().into())
}

/// The subject in which to look for a schema, and its id.
type Wanted = (String, Identifier);

/// The schemas that the records of one fetch have needed so far.
#[derive(Debug)]
pub(super) struct Decoders {
    format: Format,
    known: BTreeMap<Wanted, Result<Arc<Counted>, Error>>,
    /// The schema for lack of which decoding has stopped.
    missing: RefCell<Option<Wanted>>,
}

impl Decoders {
    pub(super) const fn new(format: Format) -> Self {
        Self { format, known: BTreeMap::new(), missing: RefCell::new(None) }
    }

    /// Appends the JSON of a key or value. `side` is `key` or `value`.
    pub(super) fn decode(&self, topic: &str, side: &str, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), Undecoded> {
        let invalid = |why: &str| Undecoded::Invalid(why.to_owned());
        let (id, data) = wire::identify(bytes).ok_or_else(|| invalid("it does not begin with a schema id"))?;
        let wanted = (format!("{topic}-{side}"), id);
        let Some(known) = self.known.get(&wanted) else {
            self.missing.replace(Some(wanted));
            return Err(Undecoded::SchemaNeeded);
        };
        let (parsed, start) = (known.as_ref().map_err(|why| invalid(why.message()))?, out.len());
        if self.format == Format::JsonSchema {
            out.extend_from_slice(&compact(data).map_err(|error| invalid(&error.message))?);
        } else {
            let value = parsed.decode_as_json(data).map_err(|why| Undecoded::Invalid(why.into_message()))?;
            serde_json::to_writer(&mut *out, &value).map_err(|error| invalid(&error.to_string()))?;
        }
        if out.len() - start > CONVERTED_BYTES_MAX {
            return Err(invalid(&format!("its JSON is larger than {CONVERTED_BYTES_MAX} bytes")));
        }
        Ok(())
    }

    /// Looks up the schema that was missing. Returns false if there was none, or if the next fetch must do it.
    pub(super) async fn look_up_missing(&mut self, caller: &Caller) -> Result<bool, ApiError> {
        let Some((subject, id)) = self.missing.take().filter(|_| self.known.len() < SCHEMAS_MAX) else {
            return Ok(false);
        };
        let found = match Source::new(caller).identified(id, &subject, self.format).await {
            Err(error) if error.is_retriable() => return Err(error),
            found => found.map_err(|error| error.message.into()),
        };
        self.known.insert((subject, id), found);
        Ok(true)
    }
}
