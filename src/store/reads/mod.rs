//! Reads of batches and offsets.

mod cursors;
pub(crate) mod offsets;
mod piece_cache;
pub(crate) mod read;
mod read_ahead;
pub(crate) mod shared_reads;
mod transfer_turns;
mod upkeep;

use crate::cache::BatchCache;
use crate::commit::Committer;
use crate::common::Common;
use crate::corrupt_replicas::Damage;
use crate::counters::Counters;
use crate::files::PartitionFiles;
use crate::indexes::Indexes;
use crate::lifecycle::Lifecycle;
use crate::partition::map::Partitions;
use crate::read_budget::ReadBudget;
use crate::reads::piece_cache::PieceCache;
use crate::recovery::Loader;
use crate::types::StoreOptions;
use coreline_formats::id_map::IdMap;
use coreline_io::sync::Semaphore;
use coreline_io::{Monotonic, Runtime};
use std::cell::{Cell, RefCell};
use std::rc::Rc;

/// Serves the reads of a shard, from memory or from segments.
pub(crate) struct Reader {
    rt: Runtime,
    lifecycle: Rc<Lifecycle>,
    partitions: Rc<Partitions>,
    counters: Rc<Counters>,
    damage: Rc<Damage>,
    cache: Rc<BatchCache>,
    files: Rc<PartitionFiles>,
    indexes: Rc<Indexes>,
    commits: Rc<Committer>,
    loader: Rc<Loader>,
    options: Rc<StoreOptions>,
    budget: Rc<ReadBudget>,
    pieces: RefCell<PieceCache>,
    /// The tasks that read ahead. The first one holds the only permit.
    ahead_line: Rc<Semaphore>,
    has_upkeep: Cell<bool>,
    /// The most memory of pieces since freed memory was given back to the operating system.
    most_held: Cell<usize>,
    /// When the log last told of a partition that it cannot be read.
    failures_logged: RefCell<IdMap<Monotonic>>,
}

impl Reader {
    pub(crate) fn new(
        common: &Common,
        damage: &Rc<Damage>,
        cache: &Rc<BatchCache>,
        files: &Rc<PartitionFiles>,
        indexes: &Rc<Indexes>,
        commits: &Rc<Committer>,
        loader: &Rc<Loader>,
    ) -> Rc<Self> {
        let mut pieces = PieceCache::default();
        pieces.limit = upkeep::limit_min(&common.options);
        Rc::new(Self {
            rt: common.rt.clone(),
            lifecycle: Rc::clone(&common.lifecycle),
            partitions: Rc::clone(&common.partitions),
            counters: Rc::clone(&common.counters),
            damage: Rc::clone(damage),
            cache: Rc::clone(cache),
            files: Rc::clone(files),
            indexes: Rc::clone(indexes),
            commits: Rc::clone(commits),
            loader: Rc::clone(loader),
            options: Rc::clone(&common.options),
            budget: Rc::clone(&common.budget),
            pieces: RefCell::new(pieces),
            ahead_line: Semaphore::new(1),
            has_upkeep: Cell::new(false),
            most_held: Cell::new(0),
            failures_logged: RefCell::default(),
        })
    }
}
