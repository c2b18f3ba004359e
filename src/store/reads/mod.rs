//! Reads of batches and offsets.

mod cursors;
pub(crate) mod list_offsets;
mod piece_cache;
pub(crate) mod read;
mod read_ahead;
pub(crate) mod shared_reads;
mod transfer_turns;
mod upkeep;

use crate::commit::Committer;
use crate::common::Common;
use crate::reads::piece_cache::PieceCache;
use crate::recovery::Loader;
use crate::storage::Storage;
use coreline_formats::id_map::IdMap;
use coreline_io::Monotonic;
use coreline_io::sync::Semaphore;
use std::cell::{Cell, RefCell};
use std::rc::Rc;

/// Serves the reads of a shard, from memory or from segments.
pub(crate) struct Reader {
    common: Rc<Common>,
    storage: Rc<Storage>,
    commits: Rc<Committer>,
    loader: Rc<Loader>,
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
        common: &Rc<Common>,
        storage: &Rc<Storage>,
        commits: &Rc<Committer>,
        loader: &Rc<Loader>,
    ) -> Rc<Self> {
        let mut pieces = PieceCache::default();
        pieces.limit = upkeep::limit_min(&common.options);
        Rc::new(Self {
            common: Rc::clone(common),
            storage: Rc::clone(storage),
            commits: Rc::clone(commits),
            loader: Rc::clone(loader),
            pieces: RefCell::new(pieces),
            ahead_line: Semaphore::new(1),
            has_upkeep: Cell::new(false),
            most_held: Cell::new(0),
            failures_logged: RefCell::default(),
        })
    }
}
