//! Deletes the chunks and indexes that no backup needs any more, after a delay.
//!
//! The work after one backup does not grow with the number of kept ones. It lists the newest subfolders, and a few of the others
//! in turn. For an object that the newest backup does not name, [one point](Kept::first_since) tells whether any does, and a point
//! is read once for each subfolder while its neighbours stay.

use crate::driver::Driver;
use crate::error::BackupError;
use crate::format::{Name, subfolder_of};
use crate::kept::Kept;
use coreline_formats::ids::TopicId;
use coreline_io::{Monotonic, Runtime};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};

const DELETIONS_AT_ONCE: usize = 8;
/// A backup lists up to this many older subfolders, but no further one once they have had this many names.
pub(crate) const OLDER_SUBFOLDERS_MAX: usize = 4;
const OLDER_NAMES_MAX: usize = 1000;

/// The objects in `backup/`, and in some of its subfolders.
pub(crate) struct Listing {
    names: BTreeSet<Name>,
    unlisted: BTreeSet<u64>,
}

impl Listing {
    /// Returns true if an object is known not to exist.
    pub(crate) fn lacks(&self, name: Name) -> bool {
        !self.names.contains(&name) && name.subfolder().is_none_or(|subfolder| !self.unlisted.contains(&subfolder))
    }
}

/// The objects of one subfolder that were written after an attempt, and up to a point.
type Span = ((u64, Name), Option<u64>);

/// What the cleanups have found. It is valid while this driver is the only one that changes the backups in the head.
#[derive(Default)]
pub(crate) struct Findings {
    /// The objects that no backup needs, each with the time since which that is known.
    unused: BTreeMap<Name, Monotonic>,
    /// The spans whose unused objects have been found, and the purged topics at that time.
    settled: BTreeSet<Span>,
    purged: BTreeMap<TopicId, u64>,
}

impl<R: Runtime> Driver<R> {
    /// Lists all chunks that were written after the attempt `checked`, all indexes, and some older chunks.
    pub(crate) async fn list(&self, checked: u64) -> Result<Listing, BackupError> {
        let (mut names, mut unlisted) = self.archive.list(None).await?;
        for subfolder in unlisted.split_off(&subfolder_of(checked.saturating_add(1))) {
            names.extend(self.archive.list(Some(subfolder)).await?.0);
        }
        let (last, before) = (self.last_listed.get(), names.len());
        let turn = unlisted.iter().filter(|n| **n > last).chain(unlisted.range(..=last)).take(OLDER_SUBFOLDERS_MAX);
        for subfolder in Vec::from_iter(turn.copied()) {
            if names.len() - before < OLDER_NAMES_MAX {
                names.extend(self.archive.list(Some(subfolder)).await?.0);
                unlisted.remove(&subfolder);
                self.last_listed.set(subfolder);
            }
        }
        Ok(Listing { names, unlisted })
    }

    /// Deletes the listed objects that neither the backups in the head nor a later one can name, once they have been unused for the
    /// delay. Until then, a copy of the bucket that is under way gets all objects of the backup that it has begun with.
    pub(crate) async fn clean_up(&self, attempt: u64, kept: &Kept, listing: Listing) -> Result<(), BackupError> {
        let (mut names, known) = (listing.names, self.known.take());
        for chain in known.published.values().chain(known.chains.values()) {
            for chunk in &chain.chunks {
                names.remove(&chunk.name);
            }
            self.rt.yield_if_due().await;
        }
        names.retain(|name| name.attempt <= attempt && !known.complete_objects.contains(name) && !kept.contains(*name));
        self.known.replace(known);
        let mut findings = self.findings.take();
        let found = self.find_unused(&mut findings, kept, names).await;
        let now = self.rt.now();
        let due = findings.unused.iter().filter(|(_, since)| now.since(**since) >= self.schedule.delete_delay);
        let due: Vec<Name> = due.map(|(name, _)| *name).collect();
        self.findings.replace(findings);
        found?;
        if !due.is_empty() {
            self.cluster.check_store().await?;
        }
        let delete = async |name: Name| {
            assert!(!self.known.borrow().is_in_head(name) && !kept.contains(name), "a backup needs {name}");
            self.archive.delete(name).await?;
            self.findings.borrow_mut().unused.remove(&name);
            Ok(())
        };
        stream::iter(due).map(delete).buffer_unordered(DELETIONS_AT_ONCE).try_collect().await
    }

    /// Notes those of `names` as unused that no point needs.
    async fn find_unused(&self, found: &mut Findings, kept: &Kept, names: BTreeSet<Name>) -> Result<(), BackupError> {
        let is_same = std::mem::replace(&mut found.purged, kept.purged.clone()) == kept.purged;
        found.settled.retain(|(point, _)| is_same && kept.first_since(point.1.attempt) == Some(*point));
        let (now, mut by_point) = (self.rt.now(), BTreeMap::<_, BTreeSet<Name>>::new());
        for name in names {
            match kept.first_since(name.attempt) {
                // The objects of the newest backup are not among the names.
                Some(point) if !self.known.borrow().complete_objects.contains(&point.1) => {
                    if !found.settled.contains(&(point, name.subfolder())) {
                        by_point.entry(point).or_default().insert(name);
                    }
                }
                _ => drop(found.unused.entry(name).or_insert(now)),
            }
            self.rt.yield_if_due().await;
        }
        for (point @ (_, index), mut names) in by_point {
            let backup = self.archive.backup(index).await?;
            found.settled.extend(names.iter().map(|name| (point, name.subfolder())));
            match backup {
                Ok(backup) => {
                    for (_, chunk) in backup.chunks().filter(|(id, _)| !kept.is_purged(id.topic, index)) {
                        names.remove(&chunk.name);
                    }
                    for name in names {
                        found.unused.entry(name).or_insert(now);
                    }
                }
                // Later points may name them.
                Err(why) => tracing::warn!("a kept backup cannot be restored; its chunks stay until it expires: {why}"),
            }
        }
        Ok(())
    }
}
