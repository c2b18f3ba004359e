//! Reads of batches and offsets.

mod disk_priority;
mod disk_read_cache;
mod offsets;
pub(crate) mod read;
mod shared_reads;

use crate::cache::BatchCache;
use crate::commit::Committer;
use crate::common::Common;
use crate::corrupt_replicas::Damage;
use crate::counters::Counters;
use crate::files::PartitionFiles;
use crate::indexes::Indexes;
use crate::lifecycle::Lifecycle;
use crate::partition::map::Partitions;
use crate::reads::disk_read_cache::SharedReads;
use crate::recovery::Loader;
use coreline_io::Runtime;
use std::rc::Rc;

/// Serves the reads of a shard, from memory or from segments.
pub(crate) struct Reader<R: Runtime> {
    rt: R,
    lifecycle: Rc<Lifecycle<R>>,
    partitions: Rc<Partitions>,
    counters: Rc<Counters>,
    damage: Rc<Damage<R>>,
    cache: Rc<BatchCache<R>>,
    files: Rc<PartitionFiles<R>>,
    indexes: Rc<Indexes<R>>,
    commits: Rc<Committer<R>>,
    loader: Rc<Loader<R>>,
    shared_reads: SharedReads,
}

impl<R: Runtime> Reader<R> {
    pub(crate) fn new(
        common: &Common<R>,
        damage: &Rc<Damage<R>>,
        cache: &Rc<BatchCache<R>>,
        files: &Rc<PartitionFiles<R>>,
        indexes: &Rc<Indexes<R>>,
        commits: &Rc<Committer<R>>,
        loader: &Rc<Loader<R>>,
    ) -> Rc<Self> {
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
            shared_reads: SharedReads::default(),
        })
    }
}
