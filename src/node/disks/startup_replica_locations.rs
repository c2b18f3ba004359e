//! The second step of startup with several disks, before any shard opens a store: brings the recorded placements in line with
//! the metadata and with what is on the disks.
//!
//! The record usually has it right. The directories decide where it does not: the node has just gained a disk, or was
//! imported, or has a new metadata directory, or an operator has moved partition directories while it was stopped.
//!
//! A disk that returns may have *old copies*: replicas that the node has given another disk in its absence. The records in
//! its journal are first moved to their directories. No copy is deleted:
//!
//! | the partition | the old copy |
//! | --- | --- |
//! | is led by another broker, or its new replica has records | becomes a stray directory |
//! | its new replica is on an absent disk, and may be needed | stays as it is, until that disk returns |
//! | otherwise | is the replica again |

use super::copy::{FutureReplica, remove_directory, rename_aside, unless_missing};
use super::log_dir::Trouble;
use super::node_disks::Disks;
use super::startup_directory_checks::{Refusal, has_journals};
use crate::exit_codes::ExitReason;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::disks::FUTURE_DIRECTORY;
use coreline_cluster::disks::directory_id_matching::Presence;
use coreline_cluster::disks::placement_file::Placement;
use coreline_formats::cold::Gather;
use coreline_formats::id_map::IdMap;
use coreline_formats::ids::{BrokerId, PartitionId, PartitionIndex};
use coreline_formats::log::partition_metadata;
use coreline_formats::log::segment::{FileKind, parse_file_name};
use coreline_formats::protocol::topic_name::{STRAY_SUFFIX, parse_directory};
use coreline_io::{DirEntry, IoError, IoErrorKind, IoResult, Runtime};
use coreline_store::{LogStore, PartitionSpec, StoreOptions};
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Where a store keeps the journal's records of partitions that it cannot load.
const REFUSED: &str = "journal/refused";

/// For each partition of the node, the disks that have a directory with its name.
type Listing = IdMap<SmallVec<u16, 4>>;

struct Locator<'a> {
    rt: &'a Runtime,
    disks: &'a Arc<Disks>,
    image: &'a ClusterImage,
    node: BrokerId,
    options: &'a StoreOptions,
    spec_of: &'a dyn Fn(PartitionId) -> Option<PartitionSpec>,
}

/// See the [module](self). `spec_of` returns the spec of a partition that is on this node. With `drains_all`, the journals of
/// all disks are emptied, because the number of shards changes.
pub async fn locate(
    rt: &Runtime,
    disks: &Arc<Disks>,
    image: &ClusterImage,
    node: BrokerId,
    options: &StoreOptions,
    spec_of: &dyn Fn(PartitionId) -> Option<PartitionSpec>,
    drains_all: bool,
) -> Result<(), Refusal> {
    let this = Locator { rt, disks, image, node, options, spec_of };
    let record = disks.record_at_startup;
    let before = disks.placements.with(|known, entries| {
        entries.retain(|id, _| this.is_here(id));
        known.clone()
    });
    let returns = |disk: u16| before[usize::from(disk)].needs_drain;
    for (disk, _) in disks.online() {
        this.on_disk(disk, this.settle_moves(disk)).await;
        if returns(disk) {
            this.drain_if(disk, |_| true).await;
        } else if drains_all {
            this.drain(disk).await;
        }
    }
    let (led_by_others, old_copies): (Vec<_>, Vec<_>) =
        this.old_copies(returns).await.into_iter().partition(|(id, _)| this.is_led_by_another(*id));
    for (id, disk) in led_by_others {
        this.set_aside(id, disk, "another broker leads the partition").await;
    }
    let listing = this.list(|_| true).await;
    let has_moved =
        if record.exists { this.follow_directories(&listing).await? } else { this.record_first(&listing).await? };
    for (id, disk) in old_copies {
        this.settle_old_copy(id, disk).await;
    }
    this.set_duplicates_aside(listing).await;
    disks.placements.with(|known, entries| {
        for placement in entries.values() {
            disks.dir(placement.disk).replicas.fetch_add(1, Relaxed);
        }
        known.iter_mut().zip(&disks.dirs).for_each(|(known, dir)| known.needs_drain = !dir.is_online());
        // The indexes of the others must not change, so an absent disk is forgotten only if it is the last one.
        while disks.dirs[..known.len()].last().is_some_and(|dir| !dir.is_configured() && dir.replicas() == 0) {
            known.pop();
        }
    });
    for dir in
        disks.dirs.iter().filter(|dir| dir.presence != Presence::Online && (dir.is_configured() || dir.replicas() > 0))
    {
        tracing::warn!("{}", dir.describe(Trouble::Offline));
    }
    let is_unchanged = record.is_current && !has_moved && disks.placements.with(|known, _| *known == before);
    match disks.placements.write_all(rt).await {
        Err(error) if !is_unchanged => {
            Err((ExitReason::DataDirectory, format!("failed to record the disks of this node: {error}")))
        }
        // A full disk must not prevent a start.
        _ => Ok(()),
    }
}

impl Locator<'_> {
    fn is_here(&self, id: PartitionId) -> bool {
        self.image.partition(id).is_some_and(|partition| partition.is_on(self.node))
    }

    fn is_led_by_another(&self, id: PartitionId) -> bool {
        let leader = self.image.partition(id).and_then(|partition| self.image.leader_of(partition));
        leader.is_some_and(|leader| leader != self.node)
    }

    /// Returns true if the replica is recorded on an absent disk, and no directory on another one may take its place: the disk
    /// is expected back, or the cluster counts on the records there. Otherwise the replica would be made again, empty.
    fn awaits_disk(&self, id: PartitionId) -> bool {
        let is_candidate = || self.image.partition(id).is_some_and(|partition| partition.is_candidate(self.node));
        let recorded = self.disks.disk_of(id).map(|disk| self.disks.dir(disk));
        recorded.is_some_and(|dir| !dir.is_online() && (dir.is_configured() || is_candidate()))
    }

    /// Does something on a disk, which goes offline if that fails.
    async fn on_disk<T, E: ToString>(&self, disk: u16, work: impl Future<Output = Result<T, E>>) -> Option<T> {
        let done = self.disks.unless_offline(self.rt, disk, work).await?;
        done.map_err(|error| self.disks.fail(self.rt, disk, ExitReason::Damaged, &error.to_string())).ok()
    }

    /// Moves the records of a disk's journals to the segments of the replicas that may be on it.
    async fn drain(&self, disk: u16) {
        self.drain_if(disk, |id| self.disks.disk_of(id).is_none_or(|recorded| recorded == disk)).await;
    }

    /// Moves the records of a disk's journals to segments. Those of partitions that are not `wanted` are kept aside.
    async fn drain_if(&self, disk: u16, wanted: impl Fn(PartitionId) -> bool) {
        let options = self.disks.store_options(self.rt, disk, self.options, || ());
        let spec_of = |id: PartitionId| Some(id).filter(|id| wanted(*id)).and_then(self.spec_of);
        let draining = LogStore::drain_journals(self.rt, &options, &spec_of);
        if let Some(Err(error)) = self.disks.unless_offline(self.rt, disk, draining).await {
            self.disks.fail(self.rt, disk, ExitReason::Damaged.unless_full(&error), &error.to_string());
        }
    }

    /// Returns the directories on disks that return whose partitions are not recorded there.
    async fn old_copies(&self, returns: impl Fn(u16) -> bool) -> Vec<(PartitionId, u16)> {
        let mut copies = Vec::new();
        for (id, listed) in self.list(returns).await.into_entries() {
            for disk in listed.into_iter().filter(|disk| self.disks.disk_of(id) != Some(*disk)) {
                copies.extend(self.holds(disk, id).await.then_some((id, disk)));
            }
        }
        copies
    }

    /// Deals with an old copy after the placements have followed the directories.
    async fn settle_old_copy(&self, id: PartitionId, disk: u16) {
        let Some(recorded) = self.disks.disk_of(id).filter(|recorded| *recorded != disk) else { return };
        let newer = self.disks.dir(recorded);
        if newer.is_online() {
            let why = format!("the replica is now in {}, which may have other records", newer.name);
            return self.set_aside(id, disk, &why).await;
        }
        tracing::warn!(
            "{} has an old copy of {}, which is not used, because the replica was made again on an absent disk, last mounted \
             at {}. Start the node with both disks in log.dirs: the old copy is used if the new one has no records",
            self.disks.dir(disk).name,
            self.image.partition_name(id),
            newer.name
        );
    }

    /// Sets aside further directories of replicas that have one on their recorded disk, such as one that a move has left.
    async fn set_duplicates_aside(&self, listing: Listing) {
        for (id, listed) in listing.into_entries().filter(|(_, listed)| listed.len() > 1) {
            let Some(recorded) = self.disks.disk_of(id).filter(|recorded| listed.contains(recorded)) else { continue };
            for disk in listed.into_iter().filter(|disk| *disk != recorded) {
                if !self.holds(disk, id).await || !self.holds(recorded, id).await {
                    continue;
                }
                let why = format!("the replica is in {}", self.disks.dir(recorded).name);
                // It is not used in any case, so a failure must not cost the other replicas of its disk.
                if let Some(Err(error)) =
                    self.disks.unless_offline(self.rt, disk, self.make_stray(id, disk, &why)).await
                {
                    let name = self.image.partition_name(id);
                    tracing::warn!("failed to rename an old copy of {name}; will retry at the next startup: {error}");
                }
            }
        }
    }

    /// Makes an old copy a stray directory. Under its own name, a later startup could take it for the replica.
    async fn set_aside(&self, id: PartitionId, disk: u16, why: &str) {
        self.on_disk(disk, self.make_stray(id, disk, why)).await;
    }

    async fn make_stray(&self, id: PartitionId, disk: u16, why: &str) -> IoResult<()> {
        let name = self.image.partition_name(id);
        let dir = self.disks.dir(disk);
        if let Some(aside) = rename_aside(self.rt, &dir.path, &name, STRAY_SUFFIX).await? {
            tracing::warn!(
                "the old copy of {name} is not used, because {why}. Its records are kept in {}: see `coreline log stray list`",
                aside.display()
            );
        }
        Ok(())
    }

    /// Completes the moves to a disk that were recorded, and has the others begin again.
    async fn settle_moves(&self, disk: u16) -> IoResult<()> {
        let root = &self.disks.dir(disk).path;
        let entries = match self.rt.list_dir(&root.join(FUTURE_DIRECTORY)).await {
            Err(error) if error.kind == IoErrorKind::NotFound => return Ok(()),
            entries => entries?,
        };
        for (id, number) in entries.iter().filter_map(|entry| FutureReplica::parse(&entry.name)) {
            let future = FutureReplica::new(root, id, number);
            let name = self.image.partition_name(id);
            match self.disks.placements.get(id) {
                Some(recorded) if recorded == (Placement { disk, number }) => {
                    future.put_in_place(self.rt, &root.join(&name)).await?;
                    // Otherwise, the operator has moved the directory on, and that one is the only copy.
                    let has_arrived = self.holds(disk, id).await;
                    for (other, dir) in self.disks.online().filter(|(other, _)| has_arrived && *other != disk) {
                        if self.holds(other, id).await {
                            // A full disk stays online. The directory is then set aside as a duplicate once there is space.
                            let removal = async {
                                match remove_directory(self.rt, &dir.path, &name).await {
                                    Err(error) if error.kind == IoErrorKind::StorageFull => Ok(()),
                                    removed => removed,
                                }
                            };
                            self.on_disk(other, removal).await;
                        }
                    }
                }
                Some(recorded) if recorded.number < number => self.disks.request_move(id, disk),
                _ => {}
            }
            future.remove(self.rt).await?;
        }
        Ok(())
    }

    /// Returns true if a disk has the directory of a partition, and not that of an earlier topic with the same name.
    async fn try_holds(&self, disk: u16, id: PartitionId) -> IoResult<bool> {
        let dir = self.disks.dir(disk).path.join(self.image.partition_name(id));
        let path = dir.join("partition.metadata");
        let Some(file) = unless_missing(self.rt.read_file(&path).await)? else { return Ok(false) };
        let topic = partition_metadata::decode_expecting(&String::from_utf8_lossy(&file), id.topic);
        // A crash can leave the file empty, but only before the first segment.
        let is_segment = |entry: &DirEntry| matches!(parse_file_name(&entry.name), Some((_, FileKind::Log)));
        if topic.is_none() && self.rt.list_dir(&dir).await?.iter().any(is_segment) {
            let cause = std::io::Error::other(format!(
                "the file is corrupt. If the directory belongs to the present topic, write `version: 0` and `topic_id: {}` \
                 into it, on 2 lines; otherwise move the directory away",
                partition_metadata::encode_id(id.topic)
            ));
            return Err(IoError::new("read", cause).on(&path));
        }
        Ok(topic == Some(id.topic))
    }

    /// As [`Self::try_holds`], for directories that may be left as they are after an error.
    async fn holds(&self, disk: u16, id: PartitionId) -> bool {
        matches!(self.disks.unless_offline(self.rt, disk, self.try_holds(disk, id)).await, Some(Ok(true)))
    }

    async fn list(&self, wanted: impl Fn(u16) -> bool) -> Listing {
        let mut found = Listing::default();
        for (disk, dir) in self.disks.online().filter(|(disk, _)| wanted(*disk)) {
            for entry in self.on_disk(disk, self.rt.list_dir(&dir.path)).await.unwrap_or_default() {
                let id = parse_directory(&entry.name).and_then(|(topic, index)| {
                    Some(PartitionId { topic: self.image.topic_in_directory(topic)?.id, index: PartitionIndex(index) })
                });
                id.filter(|id| self.is_here(*id)).into_iter().for_each(|id| found.get_or_default(id).push(disk));
                self.rt.yield_if_due().await;
            }
        }
        found
    }

    /// Returns the partitions that have no directory on their recorded disk but one on another disk, with that disk.
    async fn misplaced(&self, listing: &Listing) -> Result<Vec<(PartitionId, u16)>, Refusal> {
        let mut misplaced = Vec::new();
        for (id, listed) in listing.entries() {
            if self.disks.disk_of(id).is_some_and(|disk| listed.contains(&disk)) || self.awaits_disk(id) {
                continue;
            }
            let mut holders = Vec::new();
            for &disk in listed {
                // After an error, the disk must go offline: an empty replica could take the place of this directory.
                let explain = |error: IoError| match error.kind {
                    IoErrorKind::Device => format!(
                        "{error}. This directory may be the replica, which has none on its recorded disk. Repair the \
                         file, or move the directory out of the log directories if a deleted topic has left it"
                    ),
                    _ => error.to_string(),
                };
                let holds = self.on_disk(disk, async { self.try_holds(disk, id).await.map_err(explain) }).await;
                holders.extend((holds == Some(true)).then_some(disk));
            }
            if let [one, other, ..] = holders[..] {
                let name = self.image.partition_name(id);
                let one = &self.disks.dir(one).name;
                let other = &self.disks.dir(other).name;
                let message = format!(
                    "the directory {name} is in both {one} and {other}, and there is no record of which is current: \
                     compare them with `coreline log dump`, and move the older one out of the log directories"
                );
                return Err((ExitReason::DataDirectory, message));
            }
            misplaced.extend(holders.first().map(|disk| (id, *disk)));
        }
        Ok(misplaced)
    }

    /// As [`Self::misplaced`], after a drain. A directory that was moved while the journal had records of it lacks these. Its
    /// partition stays with the journal, whose store refuses to load it until the directory is back.
    async fn misplaced_after_drain(&self) -> Result<Vec<(PartitionId, u16)>, Refusal> {
        let mut misplaced = self.misplaced(&self.list(|_| true).await).await?;
        for (disk, dir) in self.disks.online() {
            let listed =
                self.on_disk(disk, async { unless_missing(self.rt.list_dir(&dir.path.join(REFUSED)).await) }).await;
            let refused: BTreeSet<String> = listed.into_iter().flatten().flatten().map(|file| file.name).gather();
            for (id, holder) in misplaced.iter_mut().filter(|(_, holder)| !refused.is_empty() && *holder != disk) {
                let was_here = self.disks.disk_of(*id).is_none_or(|recorded| recorded == disk);
                if was_here && refused.contains(&format!("{}-{}", partition_metadata::encode_id(id.topic), id.index)) {
                    tracing::error!(
                        "the directory {} is in {}, but its newest records are in the journal of {}: stop the node, and move \
                         the directory back. Directories can be moved only after a clean shutdown",
                        self.image.partition_name(*id),
                        self.disks.dir(*holder).name,
                        dir.name
                    );
                    *holder = disk;
                }
            }
        }
        misplaced.retain(|(id, disk)| self.disks.disk_of(*id) != Some(*disk));
        Ok(misplaced)
    }

    fn place(&self, all: impl IntoIterator<Item = (PartitionId, u16)>) {
        let number = self.disks.placements.next_number();
        for (id, disk) in all {
            self.disks.placements.insert(id, Placement { disk, number });
        }
    }

    /// Records the disks of partitions whose directories are elsewhere than recorded. Returns true if there are any.
    async fn follow_directories(&self, listing: &Listing) -> Result<bool, Refusal> {
        let misplaced = self.misplaced(listing).await?;
        if misplaced.is_empty() {
            return Ok(false);
        }
        // A replica has no directory while all its records are in the journal. The other directory is then an outdated one.
        let recorded: BTreeSet<u16> = misplaced.iter().filter_map(|(id, _)| self.disks.disk_of(*id)).gather();
        for disk in recorded.into_iter().filter(|disk| self.disks.dir(*disk).is_online()) {
            self.drain(disk).await;
        }
        let misplaced = self.misplaced_after_drain().await?;
        for (id, disk) in &misplaced {
            let name = self.image.partition_name(*id);
            let dir = &self.disks.dir(*disk).name;
            tracing::info!("the directory {name} is now in {dir}");
        }
        self.place(misplaced);
        Ok(true)
    }

    /// Records the disks of all partitions, on a node that has no record yet.
    async fn record_first(&self, listing: &Listing) -> Result<bool, Refusal> {
        let mut used: BTreeSet<u16> = listing.values().flatten().copied().gather();
        for (disk, dir) in self.disks.online() {
            used.extend(has_journals(self.rt, &dir.path).await.then_some(disk));
        }
        if used.len() == 1
            && let Some(only) = used.first()
        {
            // Without a drain, which needs space: a full disk is a common reason for a second one.
            let all =
                self.image.topics().flat_map(|topic| (0..topic.partitions.len()).map(|at| topic.partition_id(at)));
            self.place(all.filter(|id| self.is_here(*id)).map(|id| (id, *only)));
        } else {
            for disk in used {
                self.drain(disk).await;
            }
            self.place(self.misplaced_after_drain().await?);
        }
        match self.disks.dirs.iter().find(|dir| !dir.is_online()) {
            None => Ok(true),
            Some(dir) => {
                let why = dir.failure.get().map_or("", String::as_str);
                let message = format!("failed to find out which replicas are in {}: {why}", dir.name);
                Err((ExitReason::DataDirectory, message))
            }
        }
    }
}
