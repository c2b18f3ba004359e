//! Plans the memory of the process at start, from the memory that it may use and its number of shards.
//!
//! The plan only provides defaults: settings of the user always take precedence.

use super::{BrokerConfig, ZeroCopyChoice, keys};
use coreline_formats::log::compression::DECOMPRESSED_BYTES_MAX;

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

/// Limits of one shard. More memory does not make a core faster. The cache of new records is small, because a producer pays
/// for each byte of memory that was not in use lately.
const REQUESTS_MAX: u64 = 128 * MIB;
const CACHE_MAX: u64 = 64 * MIB;
const UNFLUSHED_MAX: u64 = 128 * MIB;
const MIRROR_MAX: u64 = 16 * MIB;
/// The memory for replication without a plan. A plan sets no limit: the number of connections decides how much of it is used.
pub(super) const REPLICA_FETCH_DEFAULT: u64 = 64 * MIB;
/// Limit on `log.cleaner.dedupe.buffer.size`, and on the number of such buffers that all shards share.
const DEDUPE_MAX: u64 = 128 * MIB;
const DEDUPE_BUFFERS_MAX: u64 = 4;
/// What the schema registry needs to compare the largest schemas, beside its cache.
const LARGE_SCHEMA_MAX: u64 = GIB;
/// The memory for the smaller schemas that the registry parses at the same time.
pub const SMALL_SCHEMAS_BYTES: usize = 32 << 20;
/// The memory for all bodies of HTTP requests that are larger than the buffer of their connection.
pub const HTTP_BODIES_BYTES: usize = 64 << 20;
/// The pages of the console that read from brokers at a time.
pub const PAGES_MAX: usize = 16;
/// What each of them may decompress of one batch. Only one page at a time has a larger batch.
pub const PAGE_BATCH_BYTES: usize = 4 << 20;
/// What a key or value may take when a page decodes it by its schema.
pub const PAGE_RECORD_BYTES: usize = 4 << 20;
/// The memory for the records of all pages.
const PAGES_BYTES: usize = PAGES_MAX * (PAGE_BATCH_BYTES + 2 * PAGE_RECORD_BYTES) + DECOMPRESSED_BYTES_MAX;
/// What a partition needs for a producer with 1 batch.
const PRODUCER_STATE_BYTES: u64 = 200;
/// The disk space for the journals of all shards. A node writes all of it when it first starts.
const JOURNALS_MAX: u64 = 8 * GIB;

/// A shard does not work well with less than this, so the plan exceeds its share on small machines.
const REQUESTS_MIN: u64 = 8 * MIB;
const CACHE_MIN: u64 = MIB;
const UNFLUSHED_MIN: u64 = 16 * MIB;
const REPLICA_FETCH_MIN: u64 = 4 * MIB;
const SHARE_MIN: u64 = 4 * MIB;
const JOURNAL_MIN: u64 = 32 * MIB;

/// Memory planned for data, in bytes. The process also needs about 20 MiB a shard to run at all, and memory for connections,
/// metadata, responses that are being sent, and one request of up to `socket.request.max.bytes`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryPlan {
    /// `queued.max.request.bytes`, for all shards together.
    pub requests: u64,
    /// `coreline.cache.bytes`, for each shard.
    pub cache: u64,
    /// The size to which the cache of each shard may grow with the records that readers get from the disk. Where memory is scarce, it
    /// does not.
    pub cache_grown: u64,
    /// `coreline.unflushed.bytes`, for each shard.
    pub unflushed: u64,
    /// `log.cleaner.dedupe.buffer.size`: the most that one compaction may borrow.
    pub dedupe: u64,
    /// The number of such buffers, for all shards together.
    pub dedupe_buffers: u64,
    /// The records that each shard of a cluster fetches from leaders. It has as much for those that it sends to followers.
    pub replica_fetch: u64,
    /// What the schema registry may take for large parsed schemas, and for its cache.
    pub large_schema: u64,
}

impl MemoryPlan {
    /// Plans for `shards` shards of a process that may use `usable` bytes: they share at most a quarter of the first 2 GiB
    /// and a sixteenth of the rest. Compaction gets up to a sixteenth, and so does each direction of replication. One
    /// large schema gets up to a third.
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
            dedupe_buffers: (usable / 16 / DEDUPE_MAX).clamp(1, DEDUPE_BUFFERS_MAX.min(shards)),
            replica_fetch: (usable / 16 / shards / MIB * MIB).max(REPLICA_FETCH_MIN),
            large_schema: (usable / 3 / MIB * MIB).min(LARGE_SCHEMA_MAX),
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
        if self.explicit(keys::CACHE_BYTES.name).is_none() {
            self.cache_bytes = size(plan.cache);
            self.cache_bytes_grown = size(plan.cache_grown);
        }
        if self.explicit(keys::UNFLUSHED_BYTES.name).is_none() {
            self.unflushed_bytes = size(plan.unflushed);
        }
        self.dedupe_bytes_planned = Some(plan.dedupe);
        self.dedupe_buffers_planned = size(plan.dedupe_buffers);
        self.replica_fetch_bytes = size(plan.replica_fetch);
        self.large_schema_bytes = Some(size(plan.large_schema));
    }

    /// Returns `coreline.producer.states.max`. By default, producers get the same share of the memory as one direction of replication.
    pub fn producer_states_max(&self, shards: usize) -> u64 {
        let planned = self.replica_fetch_bytes as u64 * shards as u64 / PRODUCER_STATE_BYTES;
        u64::try_from(self.get(keys::PRODUCER_STATES_MAX)).unwrap_or(planned)
    }

    /// Returns the bytes that requests to `coreline.http.listener` may take at the same time: their bodies, parsed schemas,
    /// the records of pages, and the buffers of the REST proxy.
    pub fn http_bytes(&self) -> u64 {
        if self.http_listener.is_none() {
            return 0;
        }
        let buffer = self.get(keys::HTTP_PROXY_BUFFER_BYTES).unsigned_abs();
        let proxy = if self.has_http_proxy() { buffer.saturating_mul(2) } else { 0 };
        let large_schema = self.large_schema_bytes.map_or(LARGE_SCHEMA_MAX, |bytes| bytes as u64);
        proxy.saturating_add((HTTP_BODIES_BYTES + SMALL_SCHEMAS_BYTES + PAGES_BYTES) as u64 + large_schema)
    }

    /// Limits the total size of the journals of `shards` shards, unless the user has set their size.
    pub fn plan_journals(&mut self, shards: usize) {
        if self.explicit(keys::JOURNAL_BYTES.name).is_none() {
            let share = JOURNALS_MAX / shards.max(1) as u64 / MIB * MIB;
            self.journal_bytes = self.journal_bytes.min(share.max(JOURNAL_MIN));
        }
    }

    /// Returns the bytes that each shard may hold of records on their way between brokers, in both directions.
    pub fn replication_bytes_of_shard(&self) -> u64 {
        if self.quorum.is_alone() { 0 } else { 2 * self.replica_fetch_bytes as u64 }
    }

    /// Returns the number of request bytes that each of `shards` shards may hold in memory.
    pub fn request_bytes_of_shard(&self, shards: usize) -> usize {
        let shards = shards.max(1);
        self.queued_request_bytes.map_or(REQUESTS_MAX as usize, |all| all.div_ceil(shards))
    }

    /// Returns the bytes that the locks and sessions of share groups may take on each of `shards` shards.
    pub fn share_bytes_of_shard(&self, shards: usize) -> usize {
        (self.request_bytes_of_shard(shards) / 4).max(SHARE_MIN as usize)
    }

    /// Returns the bytes that each of `shards` shards takes from its memory for requests while it fetches for a mirror.
    pub fn mirror_bytes_of_shard(&self, shards: usize) -> usize {
        (self.request_bytes_of_shard(shards) / 4).min(MIRROR_MAX as usize)
    }

    /// Returns the bytes of responses that each of `shards` shards may have lent to the kernel for sends without a copy.
    pub fn lent_bytes_of_shard(&self, shards: usize) -> usize {
        let bytes = self.request_bytes_of_shard(shards).min(REQUESTS_MAX as usize) / 4;
        if self.zero_copy == ZeroCopyChoice::Off { 0 } else { bytes }
    }

    /// Returns the total bytes that the settings allow for data, over all shards.
    pub fn planned_bytes(&self, shards: usize) -> u64 {
        let of_shard = (self.cache_bytes as u64).saturating_add(self.unflushed_bytes as u64);
        // Only a core with many connections uses more, and then within 1/8 of the memory.
        let of_shard = of_shard.saturating_add(self.replication_bytes_of_shard().min(2 * REPLICA_FETCH_DEFAULT));
        let of_shard = of_shard.saturating_add(self.tiering_bytes_of_shard());
        let of_shard = of_shard.saturating_add(self.backup_bytes_of_shard());
        let of_shard = of_shard.saturating_add(self.share_bytes_of_shard(shards) as u64);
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
    fn replication_and_compaction_are_planned_for_the_whole_node() {
        let member = [
            ("process.roles", "broker"),
            ("controller.listener.names", "C"),
            ("controller.quorum.bootstrap.servers", "a:9093"),
        ];
        // usable bytes, shards → MiB for each direction of replication, dedupe buffers
        let table =
            [(256 * MIB, 1, (16, 1)), (24 * GIB, 2, (768, 2)), (8 * GIB, 64, (8, 4)), (256 * GIB, 128, (128, 4))];
        for (usable, shards, expected) in table {
            let (mut alone, mut member) = (BrokerConfig::default(), BrokerConfig::of(&member));
            [&mut alone, &mut member].into_iter().for_each(|c| c.plan_memory(MemoryPlan::new(usable, shards)));
            let buffers = crate::resolve_cleaner(&member, Default::default()).dedupe_buffers;
            assert_eq!((member.replica_fetch_bytes as u64 / MIB, buffers), expected, "{usable} for {shards}");
            let for_replication = member.planned_bytes(shards) - alone.planned_bytes(shards);
            assert_eq!(for_replication, 2 * expected.0.min(64) * MIB * shards as u64);
            assert!(member.planned_bytes(shards) <= usable / 2, "{usable} for {shards}");
        }
    }

    #[test]
    fn http_requests_are_planned_where_there_is_a_listener() {
        let planned = |settings: &[(&str, &str)], usable| {
            let mut config = BrokerConfig::of(settings);
            config.plan_memory(MemoryPlan::new(usable, 1));
            config.http_bytes() / MIB
        };
        let listener = ("coreline.http.listener", "127.0.0.1:8080");
        assert_eq!(planned(&[("coreline.http.listener", "")], GIB), 0);
        assert_eq!(
            [256 * MIB, GIB, 64 * GIB].map(|usable| planned(&[listener], usable)),
            [352 + 85, 352 + 341, 352 + 1024]
        );
        assert_eq!(planned(&[listener, ("coreline.http.proxy", "true")], GIB), 352 + 341 + 128);
    }

    #[test]
    fn the_journals_of_many_shards_are_smaller() {
        let planned = |settings: &[(&str, &str)], shards| {
            let mut config = BrokerConfig::of(settings);
            config.plan_journals(shards);
            config.journal_bytes / MIB
        };
        assert_eq!([1, 32, 33, 128, 1024].map(|shards| planned(&[], shards)), [256, 256, 248, 64, 32]);
        assert_eq!(planned(&[("coreline.journal.bytes", "268435456")], 128), 256);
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
        assert_eq!(config.planned_bytes(1), 2_001_250_000 + 25 * MIB + SHARE_MIN);
        let cleaner = |config: &BrokerConfig| crate::resolve_cleaner(config, Default::default());
        assert_eq!(cleaner(&config).dedupe_buffer_bytes, 3_000_000);
        config.plan_memory(MemoryPlan::new(64 * GIB, 8));
        assert_eq!(cleaner(&config).dedupe_buffers, 1, "the setting is the total");
        let mut config = BrokerConfig::default();
        config.plan_memory(MemoryPlan::new(256 * MIB, 1));
        assert_eq!(cleaner(&config).dedupe_buffer_bytes, 16 * MIB);
    }
}
