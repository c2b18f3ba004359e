//! Deletes the objects that no backup needs any more, after a delay, and erases purged records from packs.
//!
//! ```text
//! attempts   ─────────── oldest point ─────────────────────────── newest point ───────────
//! an object  stays if that point names it     stays               stays if the head needs it
//! ```
//! All that was written between two points stays, so a backup that was thinned out can be read for its whole keep time. A purge
//! ends that for the objects before it: of those, only what [a point](Kept::first_since) names stays.
//!
//! The work after one backup grows neither with the number of kept ones nor with the partitions. When the oldest point changes, the
//! two indexes tell most of what is unused, and the subfolders between them the rest. All other subfolders are listed in turn,
//! the newest first, which finds what a restart has forgotten, and chunks that are missing.

use crate::driver::Driver;
use crate::error::BackupError;
use crate::format::{Chunk, Name, PACKS_FROM, SUBFOLDER_ATTEMPTS, SUBFOLDERS_FROM, subfolder_of};
use crate::thinning_and_expiry::Kept;
use coreline_formats::cold::Gather;
use coreline_formats::ids::TopicId;
use coreline_io::Monotonic;
use futures_util::{StreamExt, TryStreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};

const DELETIONS_AT_ONCE: usize = 8;
/// Each takes 2 packs of memory.
const ERASURES_AT_ONCE: usize = 2;
/// A backup lists up to this many older subfolders, but no further one once they have had this many names.
pub(crate) const OLDER_SUBFOLDERS_MAX: usize = 4;
const OLDER_NAMES_MAX: usize = 1000;
/// A change of the oldest point has at most this many subfolders listed out of turn.
const PASSED_SUBFOLDERS_MAX: u64 = 64;

/// A subfolder, or else `backup/` itself.
type Folder = Option<u64>;

/// The objects in some folders.
#[derive(Default)]
pub(crate) struct Listing {
    names: BTreeSet<Name>,
    folders: BTreeSet<Folder>,
    /// All subfolders, if `backup/` was listed.
    existing: Option<BTreeSet<u64>>,
}

impl Listing {
    /// Returns true if an object is known not to exist.
    pub(crate) fn lacks(&self, name: Name) -> bool {
        self.covers(name.subfolder()) && !self.names.contains(&name)
    }

    /// Returns true if it has all objects of a folder.
    fn covers(&self, folder: Folder) -> bool {
        let is_gone = |subfolder| self.existing.as_ref().is_some_and(|all| !all.contains(&subfolder));
        self.folders.contains(&folder) || folder.is_some_and(is_gone)
    }
}

/// The oldest point, or the last complete backup if there is none.
struct Oldest {
    index: Name,
    /// The objects that it needs; `None` if its index cannot be read.
    names: Option<BTreeSet<Name>>,
    /// A purge has happened since.
    is_outdated: bool,
}

/// What the cleanups have found. It is valid while this driver is the only one that changes the backups in the head.
#[derive(Default)]
pub(crate) struct Findings {
    /// The objects that no backup needs, each with the time since which that is known.
    unused: BTreeMap<Name, Monotonic>,
    oldest: Option<Oldest>,
    /// The subfolders that this turn has not listed yet.
    to_list: BTreeSet<u64>,
    /// False until a turn has begun after the driver did, and after the last purge. That turn hurries.
    has_begun_turn: bool,
    is_leisurely: bool,
    /// The purges that are known, and the folders in which they have been carried out.
    purged: BTreeMap<TopicId, u64>,
    purged_in: BTreeSet<Folder>,
}

impl Findings {
    /// Begins a new turn if there is a new purge.
    pub(crate) fn note_purges(&mut self, kept: &Kept) {
        if kept.purged.iter().any(|(topic, through)| self.purged.get(topic) != Some(through)) {
            (self.to_list, self.purged_in, self.has_begun_turn) = Default::default();
            self.oldest.iter_mut().for_each(|oldest| oldest.is_outdated = true);
        }
        self.purged.clone_from(&kept.purged);
    }

    /// Returns how many older subfolders an attempt lists. `older` are all of them, if they are known.
    fn listings(&mut self, attempt: u64, older: Option<BTreeSet<u64>>) -> usize {
        if let Some(older) = older.filter(|_| self.to_list.is_empty()) {
            self.is_leisurely = std::mem::replace(&mut self.has_begun_turn, true) && older.len() > OLDER_SUBFOLDERS_MAX;
            self.to_list = older;
        }
        if self.is_leisurely { usize::from(attempt.is_multiple_of(2)) } else { OLDER_SUBFOLDERS_MAX }
    }
}

impl Driver {
    /// Lists all objects that were written after the attempt `checked` and up to `attempt`, and some older ones.
    pub(crate) async fn list(&self, checked: u64, attempt: u64) -> Result<Listing, BackupError> {
        let (newest, mut listing) = (subfolder_of(checked.saturating_add(1)), Listing::default());
        let mut recent: BTreeSet<u64> = [newest, subfolder_of(attempt)].into_iter().gather();
        let is_far = attempt.abs_diff(checked) > SUBFOLDER_ATTEMPTS;
        let is_due = attempt.is_multiple_of(SUBFOLDER_ATTEMPTS) || self.findings.borrow().to_list.is_empty();
        let mut older = None;
        if attempt < PACKS_FROM || is_far || is_due {
            let (names, mut subfolders) = self.archive.list(None).await?;
            listing = Listing { names, folders: [None].into_iter().gather(), existing: Some(subfolders.clone()) };
            recent = subfolders.split_off(&newest);
            older = Some(subfolders);
        }
        for subfolder in recent {
            self.add_to(&mut listing, subfolder).await?;
        }
        let (count, before) = (self.findings.borrow_mut().listings(attempt, older), listing.names.len());
        for _ in 0..count {
            let has_room = listing.names.len() - before < OLDER_NAMES_MAX;
            let Some(subfolder) = has_room.then(|| self.findings.borrow_mut().to_list.pop_last()).flatten() else {
                break;
            };
            // One from below level 2 has 64 names for each partition, and may take too long. The backup does not depend on it.
            let known = listing.names.len();
            if let Err(error) = self.add_to(&mut listing, subfolder).await {
                tracing::warn!("failed to list backup/{subfolder}, so its unused objects stay for now: {error}");
                break;
            }
            if listing.names.len() == known {
                self.archive.remove_if_empty(subfolder).await;
            }
        }
        Ok(listing)
    }

    async fn add_to(&self, listing: &mut Listing, subfolder: u64) -> Result<(), BackupError> {
        listing.names.extend(self.archive.list(Some(subfolder)).await?.0);
        listing.folders.insert(Some(subfolder));
        Ok(())
    }

    /// Deletes the objects that neither the backups in the head nor a later one can name, once they have been unused for the
    /// delay. Until then, a copy of the bucket that is under way gets all objects of the backup that it has begun with.
    pub(crate) async fn clean_up(&self, attempt: u64, kept: &Kept, listing: Listing) -> Result<(), BackupError> {
        let mut findings = self.findings.take();
        let found = self.find_unused(&mut findings, (attempt, kept), listing).await;
        let now = self.rt.now();
        let due = findings.unused.iter().filter(|(_, since)| now.since(**since) >= self.schedule.delete_delay);
        let due: Vec<Name> = due.map(|(name, _)| *name).collect();
        self.findings.replace(findings);
        if !due.is_empty() {
            self.cluster.check_store().await?;
        }
        let delete = async |name: Name| {
            assert!(!self.known.borrow().is_in_head(name) && !kept.contains(name), "a backup needs {name}");
            self.archive.delete(name).await?;
            self.findings.borrow_mut().unused.remove(&name);
            Ok(())
        };
        // Also after a failure: a full store takes no erasure until something is deleted.
        let deleted = stream::iter(due).map(delete).buffer_unordered(DELETIONS_AT_ONCE).try_collect().await;
        found.and(deleted)
    }

    /// Notes the objects as unused that no backup needs, and carries the purges out in the listed folders.
    async fn find_unused(
        &self,
        found: &mut Findings,
        (attempt, kept): (u64, &Kept),
        listing: Listing,
    ) -> Result<(), BackupError> {
        let mut names = self.follow_oldest(found, kept, &listing).await?;
        names.extend(&listing.names);
        let known = self.known.take();
        for chain in known.published.values().chain(known.chains.values()) {
            for chunk in &chain.chunks {
                names.remove(&chunk.name);
            }
            self.rt.yield_if_due().await;
        }
        names.retain(|name| name.attempt <= attempt && !known.is_in_head(*name) && !kept.contains(*name));
        self.known.replace(known);
        let is_expired = |name: &Name| match (kept.first_since(name.attempt), &found.oldest) {
            (None, _) => true,
            (Some(point), Some(Oldest { index, names: Some(needed), .. })) => point == *index && !needed.contains(name),
            (Some(_), _) => false,
        };
        let (mut unused, spare): (BTreeSet<Name>, BTreeSet<Name>) = names.into_iter().partition(is_expired);
        let folders = &listing.folders - &found.purged_in;
        let is_purged = |name: &Name| {
            let is_concerned = name.attempt <= kept.purged_through() && folders.contains(&name.subfolder());
            let is_after_oldest = kept.points.first().is_some_and(|oldest| oldest.index.attempt < name.attempt);
            is_concerned && !unused.contains(name) && (name.is_pack() || is_after_oldest && spare.contains(name))
        };
        let purged = self.purge(kept, listing.names.iter().copied().filter(is_purged).gather()).await;
        match &purged {
            Ok(unnamed) => {
                unused.extend(unnamed.intersection(&spare));
                found.purged_in.extend(folders);
            }
            Err(_) => found.to_list.extend(folders.into_iter().flatten()),
        }
        let now = self.rt.now();
        unused.into_iter().for_each(|name| _ = found.unused.entry(name).or_insert(now));
        purged.map(drop)
    }

    /// Brings `found.oldest` up to date. Returns the objects that it has needed before.
    async fn follow_oldest(
        &self,
        found: &mut Findings,
        kept: &Kept,
        listing: &Listing,
    ) -> Result<BTreeSet<Name>, BackupError> {
        let complete = self.known.borrow().complete;
        let is_known = |index: &Name| found.oldest.as_ref().is_some_and(|it| it.index == *index && !it.is_outdated);
        let Some(index) = kept.first_since(0).or(complete).filter(|index| !is_known(index)) else {
            return Ok(BTreeSet::new());
        };
        let names = if self.known.borrow().has_chains_of(index) {
            Some(self.known.borrow().complete_objects.clone())
        } else {
            let chunks = self.needed_by(kept, index).await?;
            chunks.map(|chunks| chunks.iter().map(|chunk| chunk.name).chain([index]).gather())
        };
        let Some(before) = found.oldest.replace(Oldest { index, names, is_outdated: false }) else {
            return Ok(BTreeSet::new());
        };
        let first = subfolder_of(before.index.attempt).max(SUBFOLDERS_FROM);
        let passed =
            (0..PASSED_SUBFOLDERS_MAX).map(|n| subfolder_of(index.attempt).saturating_sub(n * SUBFOLDER_ATTEMPTS));
        found.to_list.extend(passed.take_while(|n| *n >= first).filter(|n| !listing.covers(Some(*n))));
        Ok(before.names.unwrap_or_default())
    }

    /// Returns the chunks of a backup without those of purged topics; `None` if its index cannot be read.
    async fn needed_by(&self, kept: &Kept, index: Name) -> Result<Option<Vec<Chunk>>, BackupError> {
        match self.archive.backup(index).await? {
            Ok(backup) => {
                let needed = backup.chunks().filter(|(id, _)| !kept.is_purged(id.topic, index));
                Ok(Some(needed.map(|(_, chunk)| *chunk).collect()))
            }
            Err(why) => {
                // Later points may name them.
                tracing::warn!("a kept backup cannot be restored; its chunks stay until it expires: {why}");
                Ok(None)
            }
        }
    }

    /// Erases from the packs among `names` what no point and no later backup needs. Returns the objects of which they need nothing.
    async fn purge(&self, kept: &Kept, names: BTreeSet<Name>) -> Result<BTreeSet<Name>, BackupError> {
        let (mut by_point, mut unnamed) = (BTreeMap::<Name, BTreeMap<Name, Vec<Chunk>>>::new(), BTreeSet::new());
        let complete = self.known.borrow().complete;
        for name in names {
            let point = kept.first_since(name.attempt);
            // A restore may have made a backup the complete one that is no point. The first backup after it ends that.
            let is_unsure =
                point.is_some() && complete.is_some_and(|it| Some(it) < point && name.attempt <= it.attempt);
            if let Some(point) = point.or(complete).filter(|_| !is_unsure) {
                by_point.entry(point).or_default().insert(name, Vec::new());
            }
        }
        if !by_point.is_empty() {
            self.cluster.check_store().await?;
        }
        for (index, mut objects) in by_point {
            let Some(chunks) = self.needed_by(kept, index).await? else { continue };
            let mut note = |chunk: &Chunk| objects.get_mut(&chunk.name).into_iter().for_each(|all| all.push(*chunk));
            chunks.iter().for_each(&mut note);
            self.rt.yield_if_due().await;
            {
                // After a partial backup, these have chunks that no complete one names yet.
                let known = self.known.borrow();
                let newer = known.published.values().chain(known.chains.values()).filter(|_| known.partial.is_some());
                newer.flat_map(|chain| &chain.chunks).for_each(&mut note);
            }
            unnamed.extend(objects.iter().filter(|(_, needed)| needed.is_empty()).map(|(name, _)| *name));
            let packs = objects.iter().filter(|(name, needed)| name.is_pack() && !needed.is_empty());
            let erasures = stream::iter(packs).map(|(name, needed)| self.archive.erase_from_pack(*name, needed));
            erasures.buffer_unordered(ERASURES_AT_ONCE).try_collect::<()>().await?;
        }
        Ok(unnamed)
    }
}
