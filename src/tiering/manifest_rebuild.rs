//! Rebuilds a manifest that is missing or too old from the objects in its folder.
//!
//! Each upload began at the end of the manifest of its time. So the objects are added in the order of their sequence numbers,
//! and one that begins before the end shows that the log was cut there.
//!
//! ```text
//! objects    #1: 0..100   #2: 100..200   #4: 150..180
//! manifest   #1: 0..100   #2: 100..150   #4: 150..180     #2 is also set aside
//! ```
//! The [saved log start offset](crate::saved_start) is applied at its place in that order, so deleted records stay deleted.
//! The offsets between it and the local log that no object has are [lost](crate::lost_offsets).
//!
//! An object does not name the incarnation that has uploaded it. Only its leader epochs tell that, as long as nothing but restores
//! has raised them much. A recovery of the quorum does so, too, and so may a mirror. And only the manifest tells whose backup
//! an incarnation was restored from:
//!
//! ```text
//! incarnation 0   0..100   100..200
//! restore 1                100..200'              from a backup of 0
//! restore 2                           200..300    from a backup of 0, or of 1?
//! ```
//! The rebuild is refused if the records that it would serve depend on what the store does not tell.

use crate::TierError;
use crate::encoding::Malformed;
use crate::manifest::{Entry, Manifest, Name, subfolder_of};
use crate::manifest_loading::View;
use crate::object_format::{ObjectBuilder, select, split_object};
use crate::ownership_check::Standing;
use crate::saved_start::DISOWNED;
use crate::shard::{Led, Tiers};
use bytes::Bytes;
use coreline_cluster::controller::object_store::restore_of;
use coreline_formats::cold::{Gather, Order};
use coreline_formats::ids::{LEADER_EPOCHS_OF_RESTORE, LeaderEpoch, Offset};
use coreline_formats::log::leader_epochs::LeaderEpochs;
use coreline_formats::log::retention::LocalFacts;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

/// The entry and the leader epochs of an object.
type Upload = (Entry, LeaderEpochs);

/// `None` for an object that is incomplete or corrupt.
pub(crate) type Summary = Option<Upload>;

/// After this time, a rebuild lets the other partitions of the shard upload before it continues.
const TURN: Duration = Duration::from_secs(5);

/// Returns the number of the restore that a leader epoch belongs to, unless something else has raised it by as much.
const fn restore_by_epoch(epoch: LeaderEpoch) -> i32 {
    epoch.0 / LEADER_EPOCHS_OF_RESTORE
}

/// Takes out the uploads of other incarnations that are not the past of a leader in epoch `me`: all after the first one of its own
/// incarnation, and before that, those after which an earlier incarnation has uploaded.
fn without_given_back(objects: Vec<Upload>, me: LeaderEpoch) -> (Vec<Upload>, Vec<Entry>) {
    let restore_in = |epochs: &LeaderEpochs| epochs.latest().map(restore_by_epoch);
    let own = restore_by_epoch(me);
    let first_own = objects.iter().position(|(_, epochs)| restore_in(epochs) == Some(own)).unwrap_or(objects.len());
    let (mut kept, mut given_back, mut earliest) = (Vec::new(), Vec::new(), own);
    for (at, (entry, epochs)) in objects.into_iter().enumerate().rev() {
        let restore = restore_in(&epochs).unwrap_or(earliest);
        if restore > earliest || at > first_own && restore != own {
            given_back.push(entry);
        } else {
            earliest = restore;
            kept.push((entry, epochs));
        }
    }
    kept.reverse();
    (kept, given_back)
}

/// Returns true if a leader in epoch `me` would serve records of a restore from the number `first` on, other than its own. It
/// serves none from where its own uploads or its local log begin.
fn serves_other_restore(objects: &[Upload], first: u32, me: LeaderEpoch, local_start: i64) -> bool {
    let lowest_base = |restores: Range<i32>| {
        let is_of_them = |epoch| restores.contains(&restore_by_epoch(epoch));
        let of_them = objects.iter().filter(|(_, epochs)| epochs.latest().is_some_and(is_of_them));
        of_them.map(|(entry, _)| entry.name.base).fold(local_start, i64::min)
    };
    let own = restore_by_epoch(me);
    lowest_base(first.cast_signed()..own) < lowest_base(own..i32::MAX)
}

impl Tiers {
    /// Adds the objects from the sequence number `from` on to the manifest of a view.
    pub(crate) async fn rebuild(
        &self,
        led: &Led,
        view: &mut View,
        local: &LocalFacts,
        from: u64,
    ) -> Result<(), TierError> {
        let (mut objects, mut unreadable) = (Vec::new(), Vec::new());
        let is_missing = view.version.is_none();
        let (turn_ends, known) = (self.rt.now().plus(TURN), led.summaries.borrow().len());
        for subfolder in self.bucket.subfolders(led.id).await?.into_iter().filter(|n| *n >= subfolder_of(from)) {
            for name in self.bucket.names(led.id, subfolder).await?.into_iter().filter(|name| name.sequence >= from) {
                view.manifest.sequence = view.manifest.sequence.max(name.sequence);
                if !name.is_page {
                    let has_advanced = led.summaries.borrow().len() > known;
                    if has_advanced && self.rt.now() >= turn_ends && !led.summaries.borrow().contains_key(&name) {
                        return Err(TierError::Rebuilding);
                    }
                    match self.summary(led, name).await? {
                        Some(summary) => objects.push(summary),
                        None => unreadable.push(name),
                    }
                }
            }
        }
        // Of the attempts at one upload, the longest has all that the manifest may have named.
        objects.order_by_key(|(entry, _)| (entry.name.sequence, entry.name.base, -entry.end));
        objects.dedup_by_key(|(entry, _)| (entry.name.sequence, entry.name.base));
        let bases: BTreeSet<i64> = objects.iter().map(|(entry, _)| entry.name.base).gather();
        let saved = self.saved_start(led).await?;
        view.manifest.sequence = view.manifest.sequence.max(saved.map_or(0, |saved| saved.sequence));
        let own_from = saved.filter(|saved| saved.is_own && saved.offset == DISOWNED).map_or(0, |saved| saved.sequence);
        let disowned = objects.partition_point(|(entry, _)| entry.name.sequence < own_from);
        view.manifest.set_aside.extend(objects.drain(..disowned).map(|(entry, _)| entry));
        let saved = saved.filter(|saved| saved.offset != DISOWNED);
        let (own, later): (Vec<_>, Vec<_>) =
            objects.into_iter().partition(|(_, epochs)| epochs.latest() <= Some(led.term.epoch));
        let has_later_restore = match view.standing {
            Standing::Owned(owner) => owner.last_restore > owner.incarnation.restore,
            _ => false,
        };
        if !later.is_empty() && !has_later_restore && view.superseded.is_none() {
            return Err(TierError::NotLeader);
        }
        let (own, given_back) = Box::pin(self.own_past(led, view, local, from, own)).await?;
        let manifest = &mut view.manifest;
        // What cannot be used is not deleted for that.
        let newest_ms = self.rt.wall_ms();
        unreadable.retain(|name| !bases.contains(&name.base));
        manifest.set_aside.extend(unreadable.into_iter().map(|name| stub(name, newest_ms)));
        manifest.set_aside.extend(later.iter().map(|(entry, _)| *entry).chain(given_back));
        let mut unapplied = saved.filter(|saved| saved.sequence >= from);
        let mut delete_before = |manifest: &mut Manifest, next_object: u64| {
            if let Some(saved) = unapplied.take_if(|saved| saved.is_own && saved.sequence <= next_object) {
                // Local records are never deleted for it: an unclean election may have used their offsets again. Kept backups
                // may need the deleted records, and retention releases them otherwise.
                manifest.expire(saved.offset.min(local.start), i64::MIN);
            }
        };
        let (start, held_start, was_covered) = (manifest.start, manifest.held_start(), manifest.covers(local.start));
        let first = own.first().map(|(entry, _)| entry.name.base);
        // Without an object or a saved start, nothing shows that the partition was tiered before.
        if is_missing && (first.is_some() || saved.is_some_and(|saved| saved.is_own)) {
            let begin = saved.map_or(0, |saved| saved.offset).min(first.unwrap_or(local.start));
            (manifest.start, manifest.end, manifest.leader_epoch) = (begin, begin, LeaderEpoch(-1));
        }
        for (entry, epochs) in &own {
            delete_before(manifest, entry.name.sequence);
            if entry.name.base < manifest.end {
                manifest.cut_at(entry.name.base);
            }
            manifest.lose_until(entry.name.base, entry.newest_ms);
            for began in epochs.entries() {
                manifest.epochs.note(began.epoch, began.start.max(Offset(entry.name.base)));
                manifest.leader_epoch = manifest.leader_epoch.max(began.epoch);
            }
            manifest.entries.push(*entry);
            manifest.end = entry.end;
        }
        delete_before(manifest, u64::MAX);
        if !is_missing {
            manifest.expire(start.min(manifest.end), held_start);
        }
        if is_missing || !was_covered && manifest.has_records() {
            manifest.lose_until(local.start, newest_ms);
        }
        // What the leader still has is uploaded again.
        let is_local = |entry: &&Entry| entry.name.is_lost() && local.start < entry.end && entry.end <= local.end;
        if let Some(lost) = manifest.live_entries().iter().find(is_local).copied() {
            manifest.cut_at(lost.name.base.max(local.start).max(manifest.start));
        }
        let in_log: BTreeSet<_> = manifest.entries.iter().map(|entry| (entry.name, entry.end)).gather();
        manifest.set_aside.retain(|entry| !in_log.contains(&(entry.name, entry.end)));
        Ok(())
    }

    /// Divides the `objects` from the sequence number `from` on into the past of this incarnation, and the uploads of others.
    ///
    /// # Errors
    /// [`TierError::Blocked`] if the store does not tell which they are.
    async fn own_past(
        &self,
        led: &Led,
        view: &View,
        local: &LocalFacts,
        from: u64,
        objects: Vec<Upload>,
    ) -> Result<(Vec<Upload>, Vec<Entry>), TierError> {
        if objects.is_empty() {
            return Ok((objects, Vec::new()));
        }
        let me = self.logs.identity().incarnation.restore;
        let last_restore = self.bucket.owner().await?.map_or(me, |(owner, _)| owner.last_restore.max(me));
        // The manifest with which each incarnation has last lost the partition.
        let mut last = BTreeMap::new();
        for restore in 0..=last_restore {
            last.extend(self.bucket.saved_manifest(led.id, restore).await?.map(|(saved, _)| (restore, saved)));
        }
        last.extend(view.superseded.clone().map(|other| (restore_of(other.metadata_index), other)));
        let sequences = || last.values().map(|manifest| manifest.sequence);
        let was_never_given_back =
            me == last_restore && last.keys().all(|restore| *restore < me) && sequences().is_sorted();
        let is_after_others =
            view.version.is_some() && view.superseded.is_none() && sequences().all(|sequence| sequence < from);
        // From the second incarnation that has had the partition on, this one may descend from a backup of an earlier one instead.
        let may_have_uploaded = |restore: &u32| last.get(restore).is_none_or(|saved| *saved != Manifest::default());
        let first_in_doubt = (0..me).filter(may_have_uploaded).nth(1).filter(|_| !is_after_others);
        let fits = |restore: u32, epoch: LeaderEpoch| restore_by_epoch(epoch) <= restore.cast_signed();
        if fits(me, led.term.epoch) && last.iter().all(|(restore, manifest)| fits(*restore, manifest.leader_epoch)) {
            let (past, given_back) = without_given_back(objects, led.term.epoch);
            if first_in_doubt.is_none_or(|first| !serves_other_restore(&past, first, led.term.epoch, local.start)) {
                return Ok((past, given_back));
            }
        } else if is_after_others || was_never_given_back && first_in_doubt.is_none() {
            return Ok((objects, Vec::new()));
        }
        Err(TierError::Blocked {
            cause:
                "the manifest cannot be rebuilt: several incarnations have had the object store in turn, and nothing \
                    else tells which of their objects belong to this one"
                    .to_owned(),
            next_step: format!(
                "put the newest copy of {} back, and repeat the last restore if that copy is from before it. Only to \
                 continue without the uploaded records, move the folder {} out of the store",
                self.bucket.key(led.id, "manifest"),
                self.bucket.folder_of(led.id)
            ),
        })
    }

    /// Downloads an object, unless an earlier attempt has.
    async fn summary(&self, led: &Led, name: Name) -> Result<Summary, TierError> {
        if let Some(known) = led.summaries.borrow().get(&name) {
            return Ok(known.clone());
        }
        let pause = async || self.rt.yield_if_due().await;
        let summary = match self.bucket.store.get(&self.bucket.key(led.id, name), None).await? {
            Some((bytes, _)) => summarise(name, &bytes, self.rt.wall_ms(), &pause).await.ok(),
            None => None,
        };
        led.summaries.borrow_mut().insert(name, summary.clone());
        Ok(summary)
    }
}

/// Returns an entry that keeps an object which cannot be read.
pub(crate) fn stub(name: Name, newest_ms: i64) -> Entry {
    Entry { name, end: name.base.saturating_add(1), newest_ms, ..Entry::default() }
}

/// Checks an object, and describes it. Records without timestamps count as written at `now_ms`.
pub(crate) async fn summarise(
    name: Name,
    object: &Bytes,
    now_ms: i64,
    pause: &impl AsyncFn(),
) -> Result<Upload, Malformed> {
    let ((blocks, index_at), mut builder) = (split_object(name, object)?, ObjectBuilder::default());
    for (block, checksum) in blocks {
        if crc32c::crc32c(&block) != checksum {
            return Err("a checksum does not match");
        }
        let batches = select(&block, (i64::MIN, i64::MAX), usize::MAX, true)?;
        builder.add(&batches, i64::MAX, pause).await.map_err(|_| "it has an invalid batch")?;
    }
    let epochs = builder.epochs.clone();
    let (entry, _) = builder.finish(name, now_ms).filter(|(entry, _)| entry.end > name.base).ok_or("it is empty")?;
    Ok((Entry { index_at: index_at as u64, index_len: (object.len() - index_at) as u32, ..entry }, epochs))
}
