//! Limits the memory of all parsed schemas of a process. The size of a request does not bound it: a short schema can refer to
//! 1,000 large ones, or be compared with one.

use crate::formats::{InvalidSchema, Parsed, Referenced};
use crate::schema::{RestError, SchemaType};
use crate::tree_size;
use std::collections::VecDeque;
use std::ops::Deref;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

const DEFAULT_BYTES: usize = 1 << 30;
/// Schemas of up to this size are never refused, so that large ones cannot keep them out. Few requests run at a time.
const ALWAYS_BYTES: usize = 1 << 20;
/// The cache may fill one part in so many.
const CACHED_ONE_IN: usize = 4;
/// What even the shortest schema takes.
const SCHEMA_BYTES: usize = 2048;
/// Protobuf takes this many times its text if it consists of maps.
const PROTOBUF_GROWTH: usize = 160;
/// What the limits of that format allow with all imports.
const PROTOBUF_BYTES_MAX: usize = 300 << 20;

/// The memory for parsed schemas. Clones share it.
#[derive(Clone, Debug)]
pub struct Budget {
    counts: Arc<Counts>,
    cache: Arc<Mutex<Cache>>,
}

/// Keeps schemas alive for their next use, the oldest first. Those who look them up hold weak references.
#[derive(Debug, Default)]
struct Cache {
    schemas: VecDeque<Arc<Counted>>,
    bytes: usize,
}

#[derive(Debug)]
struct Counts {
    limit: AtomicUsize,
    used: AtomicUsize,
}

/// A parsed schema, which counts until it is dropped.
#[derive(Debug)]
pub struct Counted {
    parsed: Parsed,
    share: Share,
}

#[derive(Debug)]
struct Share {
    of: Arc<Counts>,
    bytes: usize,
}

/// Returns the most memory that a schema takes while it is parsed.
fn estimate(kind: SchemaType, text: &str, references: &[Referenced]) -> usize {
    let texts = references.iter().map(|reference| &*reference.text).chain([text]);
    match kind {
        SchemaType::Protobuf => texts.map(|text| text.len() * PROTOBUF_GROWTH).sum::<usize>().min(PROTOBUF_BYTES_MAX),
        // The tree, what is made of it, and several copies of each string.
        SchemaType::Avro | SchemaType::Json => {
            texts.map(|text| tree_size::up_to(text.as_bytes(), usize::MAX) * 5 / 4 + 8 * text.len()).sum()
        }
    }
}

impl Default for Budget {
    fn default() -> Self {
        Self { counts: Arc::new(Counts { limit: DEFAULT_BYTES.into(), used: 0.into() }), cache: Arc::default() }
    }
}

impl Budget {
    /// Sets the limit, which is 1 GiB by default.
    pub fn set_limit(&self, bytes: usize) {
        self.counts.limit.store(bytes, Relaxed);
    }

    /// Parses a schema as [`Parsed::parse`] does, if there is memory for it. `beside` is a schema that the caller holds meanwhile.
    ///
    /// # Errors
    /// Status 413 if there never will be, and 503 if other schemas hold it now.
    pub fn parse(
        &self,
        kind: SchemaType,
        text: &str,
        references: &[Referenced],
        beside: Option<&Counted>,
    ) -> Result<Result<Counted, InvalidSchema>, RestError> {
        let (mut share, beside) =
            (Share { of: Arc::clone(&self.counts), bytes: 0 }, beside.map_or(0, |held| held.share.bytes));
        self.grow(&mut share, SCHEMA_BYTES + estimate(kind, text, references), beside)?;
        let parsed = Parsed::parse(kind, text, references);
        // Patterns are compiled when the first record is encoded.
        if let Ok(Parsed::Json(schema)) = &parsed
            && schema.validator_bytes() > 0
        {
            self.grow(&mut share, schema.validator_bytes(), beside)?;
        }
        Ok(parsed.map(|parsed| Counted { parsed, share }))
    }

    /// Adds to the memory of a schema, at the cost of the cache. Its user holds `beside` bytes of other schemas.
    fn grow(&self, share: &mut Share, more: usize, beside: usize) -> Result<(), RestError> {
        let (bytes, limit) = (share.bytes + more, self.counts.limit.load(Relaxed));
        let with_it = |used: usize| Some(used + more).filter(|sum| *sum <= limit || bytes <= ALWAYS_BYTES);
        while let Err(used) = self.counts.used.try_update(Relaxed, Relaxed, with_it) {
            let may_fit = bytes + beside <= limit;
            if may_fit && self.cache().evict() {
                continue;
            }
            let free = (limit + share.bytes).saturating_sub(used);
            let [needed, beside, free, all] = [bytes, beside, free, limit].map(|bytes| bytes.div_ceil(1 << 20));
            let need = format!("a schema may take {needed} MiB when it is parsed with its references");
            if may_fit {
                let next_step = "try again, and give the node more memory if this persists";
                return Err(RestError::unavailable(format!(
                    "{need}, but only {free} of {all} MiB are free; {next_step}"
                )));
            }
            let other = if beside > 0 { format!(", beside {beside} MiB for the new one") } else { String::new() };
            let why = format!("{need}{other}, but this node has {all} MiB for schemas; use fewer or smaller ones");
            return Err(RestError::new(413, why));
        }
        share.bytes = bytes;
        Ok(())
    }

    /// Keeps a schema until newer ones need the memory, or not at all if it is too large.
    pub fn keep(&self, schema: &Arc<Counted>) -> Weak<Counted> {
        if let Some(for_others) = (self.counts.limit.load(Relaxed) / CACHED_ONE_IN).checked_sub(schema.share.bytes) {
            let mut cache = self.cache();
            while cache.bytes > for_others && cache.evict() {}
            cache.bytes += schema.share.bytes;
            cache.schemas.push_back(Arc::clone(schema));
        }
        Arc::downgrade(schema)
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Cache {
    /// Drops the oldest schema. Returns false if there is none.
    fn evict(&mut self) -> bool {
        self.schemas.pop_front().map(|oldest| self.bytes -= oldest.share.bytes).is_some()
    }
}

impl Deref for Counted {
    type Target = Parsed;

    fn deref(&self) -> &Parsed {
        &self.parsed
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.of.used.fetch_sub(self.bytes, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn large_schemas_count_until_they_are_dropped_and_small_ones_are_always_parsed() {
        let (budget, large) = (Budget::default(), format!(r#"{{"description": "{}"}}"#, "a".repeat(200_000)));
        let parse =
            |text: &str| budget.parse(SchemaType::Json, text, &[], None).map(|parsed| parsed.expect("it is valid"));
        let status = |text: &str| parse(text).err().map(|error| error.status);
        let bytes = SCHEMA_BYTES + estimate(SchemaType::Json, &large, &[]);
        budget.set_limit(bytes - 1);
        assert_eq!(status(&large), Some(413));
        budget.set_limit(bytes);
        let held = parse(&large).expect("it fits");
        assert_eq!((status(&large), status("{}")), (Some(503), None));
        let compared = budget.parse(SchemaType::Json, &large, &[], Some(&held));
        assert_eq!(compared.err().map(|error| error.status), Some(413), "both never fit together");
        drop(held);

        budget.set_limit(CACHED_ONE_IN * bytes);
        let kept = [(); 2].map(|()| budget.keep(&Arc::new(parse(&large).expect("it fits"))));
        assert_eq!(kept.each_ref().map(Weak::strong_count), [0, 1], "a newer schema displaces an older one");
        drop([(); CACHED_ONE_IN].map(|()| parse(&large).expect("the cache gives way")));
        assert_eq!(budget.counts.used.load(Relaxed), 0);
    }

    #[test]
    fn copies_of_references_and_compiled_patterns_are_limited() {
        let budget = Budget::default();
        let large = format!(r#"{{"examples": [{}0]}}"#, "{},".repeat(9000));
        let references = [Referenced { name: "large.json".to_owned(), text: large.into() }];
        let referring = |addresses: usize| {
            let all: Vec<_> = (0..addresses).map(|n| json!({ "$ref": format!("{n}/large.json") })).collect();
            budget
                .parse(SchemaType::Json, &json!({ "anyOf": all }).to_string(), &references, None)
                .expect("it fits")
                .err()
        };
        assert!(referring(2).is_none() && referring(200).is_some_and(|why| why.to_string().contains("addresses")));

        let with_patterns = |count| {
            let schema = json!({ "allOf": vec![json!({ "pattern": r"^\p{L}{1,100}$" }); count] }).to_string();
            budget.parse(SchemaType::Json, &schema, &[], None).map(|parsed| parsed.expect("it is valid"))
        };
        let too_many = with_patterns(100).expect("they are never compiled");
        assert!(too_many.encode(&json!("a")).is_err_and(|why| why.to_string().contains("maxLength")));
        budget.set_limit(16 << 20);
        let held = with_patterns(2).expect("it fits");
        assert_eq!([2, 4].map(|count| with_patterns(count).err().map(|error| error.status)), [Some(503), Some(413)]);
        drop((held, too_many));
        assert_eq!(budget.counts.used.load(Relaxed), 0);
    }
}
