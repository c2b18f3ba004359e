//! Decides where a chunk goes, and when chunks are merged. Pure.
//!
//! ```text
//!              each attempt              every 32 attempts           every 12 hours
//! new records ─────────────▶ fresh pack ──────────────────▶ merged ─────────────────▶ an object of its own
//!                            of the shard                   pack                      for each partition
//! ```
//! A record is thus uploaded at most 3 times. From 1 MiB on, a chunk gets its own object at once, and skips the later steps.
//!
//! All partitions leave the fresh packs in the same attempt, so that they share the merged pack. They leave the merged packs in
//! different attempts, which spreads those requests. No pack is needed for longer than 12 hours, so the records of one partition
//! keep deleted ones of another in the store for no longer than that.
//!
//! Each index repeats the entries of all chunks. Small objects are therefore merged, too, once their entries have cost as many
//! bytes as another upload does.

use crate::format::{Chain, Chunk, PackKind, bytes_of};
use coreline_formats::ids::PartitionId;
use std::ops::Range;
use std::time::Duration;

const FRESH_ATTEMPTS: u64 = 32;
const PACK_TIME: Duration = Duration::from_secs(12 * 3600);
/// With a short interval, this bounds the number of a partition's chunks in packs.
const PACK_ATTEMPTS_MAX: u64 = 720;
/// About the size of a chunk's entry in an index.
const ENTRY_BYTES: u64 = 32;
/// So many small objects in a row are merged.
const SMALL_OBJECTS_MAX: usize = 8;

/// Returns for how many attempts at this interval a chunk may stay in packs.
pub(crate) fn pack_attempts(interval: Duration) -> u64 {
    (PACK_TIME.as_millis() / interval.as_millis().max(1)).clamp(1, PACK_ATTEMPTS_MAX.into()) as u64
}

/// The rules for one attempt.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    pub(crate) attempt: u64,
    /// The size at which an object is complete.
    pub(crate) chunk_bytes: u64,
    /// See [`pack_attempts`].
    pub(crate) pack_attempts: u64,
}

/// Neighbours in a chain that become one chunk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Merge {
    pub(crate) chunks: Range<usize>,
    /// The kind of pack for the result, if it is small.
    pub(crate) pack: Option<PackKind>,
}

impl Rules {
    /// Returns true if a chunk of this size may share a pack.
    pub(crate) const fn fits_pack(&self, bytes: u64) -> bool {
        bytes < self.chunk_bytes / 8
    }

    /// Returns the next merge of a chain. It leaves the chunks of this attempt alone, so merging ends.
    pub(crate) fn due(&self, id: PartitionId, chain: &Chain) -> Option<Merge> {
        let half = self.chunk_bytes / 2;
        let has_passed = |run: &[Chunk], period: u64, phase: u64| {
            let number = |attempt: u64| attempt.saturating_add(phase % period) / period;
            run.iter().any(|chunk| number(chunk.name.attempt) < number(self.attempt))
        };
        // Consecutive partitions are far apart.
        let phase = (id.topic.0.as_u64_pair().1 % (1 << 32)) + u64::from(id.index.0.unsigned_abs()) * 7919;
        let period = self.pack_attempts.max(1);
        let leaves_packs = |run: &[Chunk]| has_passed(run, period, phase) || bytes_of(run) >= half;
        let leaves_fresh = |run: &[Chunk]| has_passed(run, FRESH_ATTEMPTS, 0) || !self.fits_pack(bytes_of(run));
        let is_small_object = |chunk: &Chunk| {
            let has_paid = (self.attempt - chunk.name.attempt).saturating_mul(ENTRY_BYTES) >= chunk.bytes;
            !chunk.name.is_pack() && chunk.bytes < half && has_paid
        };
        let is_fresh = |chunk: &Chunk| chunk.name.pack_kind() == Some(PackKind::Fresh);
        let into = |pack| move |chunks| Merge { chunks, pack };
        let of_packs = self.find(chain, |chunk| chunk.name.is_pack(), leaves_packs).map(into(None));
        of_packs
            .or_else(|| self.find(chain, is_fresh, leaves_fresh).map(into(Some(PackKind::Merged))))
            .or_else(|| self.find(chain, is_small_object, |run| run.len() >= SMALL_OBJECTS_MAX).map(into(None)))
    }

    /// Finds the first run of earlier `members` that `is_due`, and returns as much of it as makes one chunk.
    fn find(
        &self,
        chain: &Chain,
        members: impl Fn(&Chunk) -> bool,
        is_due: impl Fn(&[Chunk]) -> bool,
    ) -> Option<Range<usize>> {
        let (is_member, mut first) = (|chunk: &Chunk| chunk.name.attempt < self.attempt && members(chunk), 0);
        for run in chain.chunks.chunk_by(|a, b| is_member(a) == is_member(b)) {
            if is_member(&run[0]) && is_due(run) {
                let (mut count, mut bytes) = (0, 0);
                while count < run.len() && bytes < self.chunk_bytes / 2 {
                    (count, bytes) = (count + 1, run[count].bytes.saturating_add(bytes));
                }
                return Some(first..first + count);
            }
            first += run.len();
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::{Name, PACKS_FROM};

    const DAY: u64 = 1440;

    /// Follows the rules for a partition that gets `new` bytes a minute. Returns the uploaded bytes, the objects of its own that it
    /// has written, and the bytes of its entries in all indexes.
    fn follow(new: u64, minutes: u64) -> (u64, u64, u64) {
        let (mut chain, mut uploaded, mut objects, mut entries) = (Chain::default(), 0, 0, 0);
        for attempt in PACKS_FROM + 1..=PACKS_FROM + minutes {
            let pack_attempts = pack_attempts(Duration::from_secs(60));
            let rules = Rules { attempt, chunk_bytes: 8 << 20, pack_attempts };
            let mut upload = |bytes, pack: Option<PackKind>| {
                let pack = pack.filter(|_| rules.fits_pack(bytes));
                (uploaded, objects) = (uploaded + bytes, objects + u64::from(pack.is_none()));
                let name = pack.map_or(Name::of_chunk(attempt, 0), |kind| Name::of_pack(attempt, kind, 0));
                Chunk { name, bytes, ..Chunk::default() }
            };
            chain.chunks.push(upload(new, Some(PackKind::Fresh)));
            while let Some(Merge { chunks, pack }) = rules.due(PartitionId::default(), &chain) {
                let merged = upload(bytes_of(&chain.chunks[chunks.clone()]), pack);
                chain.chunks.splice(chunks, [merged]);
            }
            let oldest = chain.chunks.iter().find(|chunk| chunk.name.is_pack());
            assert!(oldest.is_none_or(|chunk| attempt - chunk.name.attempt < DAY / 2), "{oldest:?} stays");
            entries += chain.chunks.len() as u64 * ENTRY_BYTES;
        }
        (uploaded, objects, entries)
    }

    #[test]
    fn a_record_is_uploaded_at_most_3_times_and_objects_follow_the_bytes() {
        for new in [2500, 40_000, 300_000, 2 << 20] {
            let (uploaded, objects, _) = follow(new, DAY);
            assert!(uploaded <= 3 * new * DAY, "{uploaded} bytes for {new} a minute");
            assert!(objects <= 2 + 2 * ((new * DAY) >> 20), "{objects} objects for {new} bytes a minute");
        }
    }

    #[test]
    fn the_cost_of_a_day_hardly_grows_with_the_age_of_a_quiet_partition() {
        for days in [2, 20] {
            let (uploaded, objects, entries) = follow(70, days * DAY);
            let overhead = (uploaded + entries - 3 * 70 * days * DAY) / (days * DAY);
            assert!(overhead <= 1300 && objects <= 3 * days, "{overhead} bytes, {objects} objects in {days} days");
        }
    }

    #[test]
    fn a_long_interval_does_not_keep_packs_for_longer() {
        assert_eq!([0, 60, 3600, 86_400].map(|seconds| pack_attempts(Duration::from_secs(seconds))), [720, 720, 12, 1]);
    }
}
