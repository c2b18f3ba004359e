//! Deletes the chunks and indexes that no backup needs any more, after a delay.

use crate::driver::Driver;
use crate::error::BackupError;
use crate::format::Name;
use coreline_io::Runtime;
use futures_util::{StreamExt, TryStreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};

const DELETIONS_AT_ONCE: usize = 8;

impl<R: Runtime> Driver<R> {
    /// Deletes those of `names` that neither the backups in the head nor a later one can name, once they have been unused for the
    /// delay. Until then, a copy of the bucket that is under way gets all objects of the backup that it has begun with.
    pub(crate) async fn clean_up(&self, attempt: u64, mut names: BTreeSet<Name>) -> Result<(), BackupError> {
        let known = self.known.take();
        for chain in known.published.values().chain(known.chains.values()) {
            for chunk in &chain.chunks {
                names.remove(&chunk.name);
            }
            self.rt.yield_if_due().await;
        }
        let is_unused = |name: &Name| name.attempt <= attempt && !known.complete_objects.contains(name);
        let (now, before) = (self.rt.now(), self.unused.take());
        let since = |name| (name, before.get(&name).copied().unwrap_or(now));
        let unused: BTreeMap<_, _> = names.into_iter().filter(is_unused).map(since).collect();
        assert!(known.partial.is_none_or(|index| !unused.contains_key(&index)), "the partial backup must stay");
        let due = unused.iter().filter(|(_, since)| now.since(**since) >= self.schedule.delete_delay);
        let due: Vec<Name> = due.map(|(name, _)| *name).collect();
        self.known.replace(known);
        self.unused.replace(unused);
        if !due.is_empty() {
            self.cluster.check_store().await?;
        }
        let deletions = stream::iter(due).map(|name| self.archive.delete(name));
        deletions.buffer_unordered(DELETIONS_AT_ONCE).try_collect().await
    }
}
