//! Plans the memory of the process at start, from the memory that it may use and its number of shards.
//!
//! The plan only provides defaults: settings of the user always take precedence.

use super::{BrokerConfig, ZeroCopyChoice};

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

/// Limits of one shard. More memory does not make a core faster. The cache begins small, because a producer pays for each
/// byte of memory that was not in use lately, and grows where consumers need it.
const REQUESTS_MAX: u64 = 128 * MIB;
const CACHE_MAX: u64 = 64 * MIB;
const UNFLUSHED_MAX: u64 = 128 * MIB;
/// Limit on `log.cleaner.dedupe.buffer.size`, for all shards together.
const DEDUPE_MAX: u64 = 128 * MIB;

/// A shard does not work well with less than this, so the plan exceeds its share on small machines.
const REQUESTS_MIN: u64 = 8 * MIB;
const CACHE_MIN: u64 = MIB;
const UNFLUSHED_MIN: u64 = 16 * MIB;

/// Memory planned for data, in bytes. The process also needs about 20 MiB a shard to run at all, and memory for connections,
/// metadata, responses that are being sent, one request of up to `socket.request.max.bytes`, and the HTTP side.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryPlan {
    /// `queued.max.request.bytes`, for all shards together.
    pub requests: u64,
    /// `coreline.cache.bytes`, for each shard.
    pub cache: u64,
    /// The size to which the cache of each shard may grow. Where memory is scarce, it does not: it gives back only what it
    /// has above 64 MiB.
    pub cache_grown: u64,
    /// `coreline.unflushed.bytes`, for each shard.
    pub unflushed: u64,
    /// `log.cleaner.dedupe.buffer.size`, for all shards together.
    pub dedupe: u64,
}

impl MemoryPlan {
    /// Plans for `shards` shards of a process that may use `usable` bytes: they share at most a quarter of the first 2 GiB
    /// and a sixteenth of the rest.
    #[must_use]
    pub fn new(usable: u64, shards: usize) -> Self {
        let shards = shards.max(1) as u64;
        let share = (usable.min(2 * GIB) / 4 + usable.saturating_sub(2 * GIB) / 16) / shards;
        let part = |min: u64, max: u64| {
            let part = u128::from(max) * u128::from(share) / u128::from(REQUESTS_MAX + CACHE_MAX + UNFLUSHED_MAX);
            // Whole MiB are easier to read and compare.
            (u64::try_from(part).unwrap_or(u64::MAX) / MIB * MIB).clamp(min, max)
        };
        let (cache, half) = (part(CACHE_MIN, CACHE_MAX), usable / 2 / shards / MIB * MIB);
        Self {
            requests: part(REQUESTS_MIN, REQUESTS_MAX) * shards,
            cache,
            cache_grown: if half < 2 * CACHE_MAX { cache } else { half },
            unflushed: part(UNFLUSHED_MIN, UNFLUSHED_MAX),
            dedupe: (usable / 16).min(DEDUPE_MAX),
        }
    }
}

impl BrokerConfig {
    /// Applies the plan to settings that the user has not set.
    pub fn plan_memory(&mut self, plan: MemoryPlan) {
        let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
        if self.queued_request_bytes.is_none() {
            self.queued_request_bytes = Some(size(plan.requests));
        }
        if self.explicit("coreline.cache.bytes").is_none() {
            self.cache_bytes = size(plan.cache);
            self.cache_bytes_grown = size(plan.cache_grown);
        }
        if self.explicit("coreline.unflushed.bytes").is_none() {
            self.unflushed_bytes = size(plan.unflushed);
        }
        self.dedupe_bytes_planned = Some(plan.dedupe);
    }

    /// Returns the number of request bytes that each of `shards` shards may hold in memory.
    #[must_use]
    pub fn request_bytes_of_shard(&self, shards: usize) -> usize {
        let shards = shards.max(1);
        self.queued_request_bytes.map_or(REQUESTS_MAX as usize, |all| all.div_ceil(shards))
    }

    /// Returns the bytes of responses that each of `shards` shards may have lent to the kernel for sends without a copy.
    #[must_use]
    pub fn lent_bytes_of_shard(&self, shards: usize) -> usize {
        let bytes = self.request_bytes_of_shard(shards).min(REQUESTS_MAX as usize) / 4;
        if self.zero_copy == ZeroCopyChoice::Off { 0 } else { bytes }
    }

    /// Returns the total bytes that the settings allow for data, over all shards.
    #[must_use]
    pub fn planned_bytes(&self, shards: usize) -> u64 {
        let of_shard = (self.cache_bytes as u64).saturating_add(self.unflushed_bytes as u64);
        let of_sockets = self.request_bytes_of_shard(shards).saturating_add(self.lent_bytes_of_shard(shards));
        of_shard.saturating_add(of_sockets as u64).saturating_mul(shards as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_plan_stays_within_a_third_of_the_memory_for_any_number_of_cores() {
        let table = [
            // usable bytes, shards, (requests of all shards, cache and unflushed of each, dedupe buffer) in MiB
            (256 * MIB, 1, (25, 12, 25, 16)),
            (256 * MIB, 2, (24, 6, 16, 16)),
            (2 * GIB, 1, (128, 64, 128, 128)),
            (2 * GIB, 2, (204, 51, 102, 128)),
            (24 * GIB, 2, (256, 64, 128, 128)),
            (128 * GIB, 16, (2048, 64, 128, 128)),
            (128 * GIB, 64, (3392, 26, 53, 128)),
            (8 * GIB, 64, (512, 2, 16, 128)),
        ];
        for (usable, shards, expected) in table {
            let plan = MemoryPlan::new(usable, shards);
            let MemoryPlan { requests, cache, unflushed, dedupe, .. } = plan;
            assert_eq!((requests / MIB, cache / MIB, unflushed / MIB, dedupe / MIB), expected, "{usable} for {shards}");
            let mut config = BrokerConfig::default();
            config.plan_memory(plan);
            assert!(config.planned_bytes(shards) <= usable / 3, "{plan:?} of {usable}");
            let grown = config.cache_bytes_grown as u64 * shards as u64;
            assert!(grown <= usable / 2 && config.cache_bytes_grown >= config.cache_bytes, "{plan:?} of {usable}");
            let may_grow = config.cache_bytes_grown > config.cache_bytes;
            assert_eq!(may_grow, CACHE_MAX * shards as u64 <= usable / 4, "{plan:?} of {usable}");
        }
    }

    #[test]
    fn settings_of_the_user_take_precedence() {
        let settings = [
            ("queued.max.request.bytes", "1000000"),
            ("coreline.cache.bytes", "2000000000"),
            ("log.cleaner.dedupe.buffer.size", "3000000"),
        ];
        let mut config = BrokerConfig::of(&settings);
        config.plan_memory(MemoryPlan::new(256 * MIB, 1));
        assert_eq!((config.queued_request_bytes, config.cache_bytes), (Some(1_000_000), 2_000_000_000));
        assert_eq!(config.cache_bytes_grown, 0, "it keeps the size that was asked for");
        assert_eq!(config.unflushed_bytes as u64, 25 * MIB);
        assert_eq!(config.planned_bytes(1), 2_001_250_000 + 25 * MIB);
        let cleaner = |config: &BrokerConfig| crate::config::resolve_cleaner(config, Default::default());
        assert_eq!(cleaner(&config).dedupe_buffer_bytes, 3_000_000);
        let mut config = BrokerConfig::default();
        config.plan_memory(MemoryPlan::new(256 * MIB, 1));
        assert_eq!(cleaner(&config).dedupe_buffer_bytes, 16 * MIB);
    }
}
