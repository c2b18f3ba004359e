//! Limits the memory of all parsed schemas of a process. The size of a request does not bound it: a short schema can refer to
//! 1,000 large ones, or be compared with one.

use crate::formats::{InvalidSchema, Parsed, Referenced};
use crate::schema::{RestError, SchemaType};
use crate::tree_size;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

const DEFAULT_BYTES: usize = 1 << 30;
/// Schemas of up to this size are never refused, so that large ones cannot keep them out. Few requests run at a time.
const ALWAYS_BYTES: usize = 1 << 20;
/// Caches may fill one part in so many.
const CACHED_ONE_IN: usize = 4;
/// Protobuf takes this many times its text if it consists of maps.
const PROTOBUF_GROWTH: usize = 160;
/// What the limits of that format allow with all imports.
const PROTOBUF_BYTES_MAX: usize = 300 << 20;

/// The memory for parsed schemas. Clones share it.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Counts>);

#[derive(Debug)]
struct Counts {
    limit: AtomicUsize,
    used: AtomicUsize,
    /// The part of `used` that caches hold.
    cached: AtomicUsize,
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
    is_cached: AtomicBool,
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
        Self(Arc::new(Counts { limit: DEFAULT_BYTES.into(), used: 0.into(), cached: 0.into() }))
    }
}

impl Budget {
    /// Sets the limit, which is 1 GiB by default.
    pub fn set_limit(&self, bytes: usize) {
        self.0.limit.store(bytes, Relaxed);
    }

    /// Parses a schema as [`Parsed::parse`] does, if there is memory for it.
    ///
    /// # Errors
    /// Status 413 if there never will be, and 503 if other schemas hold it now.
    pub fn parse(
        &self,
        kind: SchemaType,
        text: &str,
        references: &[Referenced],
    ) -> Result<Result<Counted, InvalidSchema>, RestError> {
        let (bytes, limit) = (estimate(kind, text, references), self.0.limit.load(Relaxed));
        let with_it = |used: usize| Some(used + bytes).filter(|sum| *sum <= limit || bytes <= ALWAYS_BYTES);
        if let Err(used) = self.0.used.fetch_update(Relaxed, Relaxed, with_it) {
            let [needed, free, all] = [bytes, limit.saturating_sub(used), limit].map(|bytes| bytes.div_ceil(1 << 20));
            let need = format!("a schema may take {needed} MiB when it is parsed with its references");
            return Err(if bytes > limit {
                RestError::new(
                    413,
                    format!("{need}, but this node has {all} MiB for schemas; use fewer or smaller ones"),
                )
            } else {
                let next_step = "try again, and give the node more memory if this persists";
                RestError::new(503, format!("{need}, but only {free} of {all} MiB are free; {next_step}"))
            });
        }
        let share = Share { of: Arc::clone(&self.0), bytes, is_cached: false.into() };
        Ok(Parsed::parse(kind, text, references).map(|parsed| Counted { parsed, share }))
    }
}

impl Counted {
    /// Returns true if the schema may be put into a cache. Call this once.
    #[must_use]
    pub fn may_be_cached(&self) -> bool {
        let Share { of, bytes, is_cached } = &self.share;
        let with_it = |cached: usize| Some(cached + bytes).filter(|sum| *sum <= of.limit.load(Relaxed) / CACHED_ONE_IN);
        let fits = of.cached.fetch_update(Relaxed, Relaxed, with_it).is_ok();
        assert!(!is_cached.swap(fits, Relaxed), "a schema counts once");
        fits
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
        if *self.is_cached.get_mut() {
            self.of.cached.fetch_sub(self.bytes, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_schemas_count_until_they_are_dropped_and_small_ones_are_always_parsed() {
        let (budget, large) = (Budget::default(), format!(r#"{{"description": "{}"}}"#, "a".repeat(200_000)));
        let parse = |text: &str| budget.parse(SchemaType::Json, text, &[]).map(|parsed| parsed.expect("it is valid"));
        let status = |text: &str| parse(text).err().map(|error| error.status);
        let bytes = estimate(SchemaType::Json, &large, &[]);
        budget.set_limit(bytes - 1);
        assert_eq!(status(&large), Some(413));
        budget.set_limit(bytes);
        let held = parse(&large).expect("it fits");
        assert_eq!((status(&large), status("{}"), held.may_be_cached()), (Some(503), None, false));
        drop(held);
        budget.set_limit(CACHED_ONE_IN * bytes);
        for _ in 0..2 {
            let both = [(); 2].map(|()| parse(&large).expect("it fits"));
            assert_eq!(both.each_ref().map(Counted::may_be_cached), [true, false]);
        }
        assert_eq!(budget.0.used.load(Relaxed), 0);
    }
}
