//! One attempt to take a backup. It claims the head, finds a cut, lets the leaders upload what is missing below it, checks that
//! all chunks exist, writes an index, and names that in the head. It is safe if several brokers try at once: only the last claim
//! can succeed.

use crate::consistent_cut::{self, Cut, Mode, Participants};
use crate::driver::Driver;
use crate::error::BackupError;
use crate::format::{Backup, Chain, Details, Gaps, Head, INDEX, Latest, Name, PACKS_FROM, Positions, partitions, seal};
use crate::merge_rules::{Rules, pack_attempts};
use crate::messages::{Call, Step, Task};
use crate::shard_steps::COPY_WITHIN;
use crate::thinning_and_expiry::{Kept, Point};
use crate::transaction_hold::HOLD_MAX;
use crate::trash;
use crate::unused_objects::Listing;
use coreline_cluster::controller::credential_encryption::without_plain_secrets;
use coreline_cluster::controller::records::encode_image;
use coreline_cluster::controller::{ClusterImage, TopicImage};
use coreline_config::tiering::{OBJECT_BYTES, is_enabled};
use coreline_formats::cold::Gather;
use coreline_formats::ids::{BrokerId, PartitionId, TopicId};
use futures_util::future::join_all;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Each call ends with a pack on each shard, so calls are large. A partition counts as this many chunks, besides those that it has.
const CHUNKS_IN_A_CALL: usize = 1 << 18;
const CHUNKS_OF_A_TASK: usize = 32;
const CHUNK_MISSING: &str = "a chunk is missing from the object store: it was deleted, or written to another store";
const REPLACED: &str = "another broker or a restore has changed the backup";

/// The backup that an attempt has taken.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Complete,
    /// With the reason.
    Partial(String),
}

/// A backup that the head does not name yet.
struct Written {
    latest: Latest,
    backup: Backup,
    /// Why it is partial, if it is.
    shortfall: Option<String>,
    cut: Cut,
    listing: Listing,
}

/// What the next attempt builds on. It is valid while the head names the same indexes.
#[derive(Default)]
pub(crate) struct Known {
    /// The indexes of the last complete backup and of a later partial one, and the topics of both.
    pub(crate) complete: Option<Name>,
    pub(crate) partial: Option<Name>,
    topics: BTreeSet<TopicId>,
    /// The trash of the complete backup, with the times of the deletions.
    trash: BTreeSet<(TopicId, i64)>,
    /// The kept backups, the oldest first. Chains must not build on a backup before the newest one.
    pub(crate) kept: Vec<Latest>,
    /// A listing has shown the chunks that were written up to this attempt.
    checked: u64,
    /// The index and the chunks of the complete backup, and whether they all exist.
    pub(crate) complete_objects: BTreeSet<Name>,
    is_restorable: bool,
    /// The chains of the newer of both backups. A partial backup keeps them for the partitions that it cannot copy.
    pub(crate) published: BTreeMap<PartitionId, Chain>,
    /// Those chains as later attempts have changed them. A failed attempt thus loses no upload.
    pub(crate) chains: BTreeMap<PartitionId, Chain>,
}

impl Known {
    /// Returns the topics of the backups that no longer exist.
    pub(crate) fn deleted(&self, image: &ClusterImage) -> Vec<TopicId> {
        self.topics.iter().copied().filter(|id| image.topic_by_id(*id).is_none()).collect()
    }

    /// Returns the topics of the backups that went into the trash after the complete one.
    fn trashed<'a>(&'a self, image: &'a ClusterImage) -> impl Iterator<Item = &'a TopicImage> {
        image.trash().filter_map(|(topic, trashed)| {
            (self.topics.contains(&topic.id) && !self.trash.contains(&(topic.id, trashed.at_ms))).then_some(topic)
        })
    }

    /// Returns true if a topic of the backups was deleted since, for good or into the trash.
    pub(crate) fn has_deletions(&self, image: &ClusterImage) -> bool {
        self.trashed(image).next().is_some() || !self.deleted(image).is_empty()
    }

    /// Returns true if `published` has the chains of this complete backup.
    pub(crate) fn has_chains_of(&self, index: Name) -> bool {
        self.partial.is_none() && self.is_restorable && self.complete_objects.contains(&index)
    }

    /// Returns true if an object belongs to the complete backup, or is the index of the partial one.
    pub(crate) fn is_in_head(&self, name: Name) -> bool {
        self.partial == Some(name) || self.complete_objects.contains(&name)
    }

    /// Notes a backup that the head names. `image` is its metadata.
    fn add(&mut self, index: Name, backup: Backup, image: &ClusterImage) {
        if backup.is_partial() {
            self.partial = Some(index);
        } else {
            self.complete_objects = backup.chunks().map(|(_, chunk)| chunk.name).chain([index]).gather();
            (self.complete, self.partial, self.is_restorable) = (Some(index), None, true);
            self.topics.clear();
            self.trash = image.trash().map(|(topic, trashed)| (topic.id, trashed.at_ms)).gather();
        }
        self.topics.extend(backup.chains.keys().map(|id| id.topic));
        self.published = backup.chains;
    }
}

impl Driver {
    /// Makes one attempt.
    pub(crate) async fn back_up(&self, mode: Mode) -> Result<Outcome, BackupError> {
        let head = self.claim().await?;
        self.note_progress();
        let attempt = head.attempt;
        self.findings.borrow_mut().note_purges(&head.additions.kept);
        let Written { latest, backup, shortfall, cut, listing } =
            self.showing_life(attempt, self.write(attempt, mode)).await?;
        let kept = self.publish(head, latest, backup, &cut).await?;
        let clean_up = async {
            let cleaned = self.clean_up(attempt, &kept, listing).await;
            self.hold_tiered(attempt, &kept).await?;
            cleaned
        };
        self.showing_life(attempt, clean_up).await?;
        Ok(shortfall.map_or(Outcome::Complete, Outcome::Partial))
    }

    /// Writes the chunks and the index of a backup.
    async fn write(&self, attempt: u64, mode: Mode) -> Result<Written, BackupError> {
        let mut participants = Participants::new(&*self.cluster, attempt, mode);
        let mut taken = consistent_cut::take(&self.rt, &mut participants).await;
        if let Ok(cut) = &mut taken {
            let gaps = self.copy(attempt, cut).await;
            cut.gaps.extend(gaps);
        }
        // A shard that misses this ends the attempt by itself later.
        let _ = participants.ask(Step::End, HOLD_MAX).await;
        let mut cut = taken?;
        let checked = self.known.borrow().checked;
        let listing = self.list(checked, attempt).await?;
        self.check_objects(attempt, &listing, &mut cut.gaps).await;
        let (backup, shortfall) = self.assemble(&cut);
        if let Some(why) = shortfall.as_ref().filter(|_| mode == Mode::Strict) {
            return Err(why.clone().into());
        }
        assert_eq!(shortfall.is_some(), backup.is_partial(), "a partial backup must say so");
        self.rt.yield_if_due().await;
        let latest = Latest { index: Name::of_index(attempt, self.rt.next_u64()), time_ms: cut.time_ms };
        self.archive.put(latest.index, vec![seal(INDEX, &backup)]).await?;
        Ok(Written { latest, backup, shortfall, cut, listing })
    }

    /// Writes the number of a new attempt to the head, after which no earlier attempt can succeed.
    pub(crate) async fn claim(&self) -> Result<Head, BackupError> {
        let (head, version) = self.archive.head().await?.unzip();
        // After the read: if another cluster takes the store over from here on, the conditional write fails.
        self.cluster.check_store().await?;
        let (mut head, image) = (head.unwrap_or_default(), self.cluster.image());
        let is_superseded = self.cluster.supersedes(head.metadata_index);
        if head.metadata_index > image.index && !is_superseded {
            return Err("the backup belongs to newer metadata than this broker has. If another cluster was restored \
                        from it, stop this one"
                .to_owned()
                .into());
        }
        let indexes = [head.latest, head.additions.partial].map(|backup| backup.map(|backup| backup.index));
        let kept = head.additions.kept.backups();
        let is_known = |known: &Known| indexes == [known.complete, known.partial] && kept.last() == known.kept.last();
        if !is_known(&self.known.borrow()) {
            let mut known = self.load(indexes, head.restore.is_some() || is_superseded).await?;
            if is_superseded {
                // These backups may have the records of another incarnation.
                (known.published, known.is_restorable) = (BTreeMap::new(), false);
            }
            if self.known.replace(Known { kept, checked: head.attempt, ..known }).checked > head.attempt {
                // The store has gone back, so numbers of attempts are used again.
                self.scans.take();
            }
            // A restore may have chosen a backup that counted as unused.
            self.findings.take();
        }
        head.additions.is_export = false;
        self.latest_ms.set(head.latest.filter(|_| self.known.borrow().is_restorable).map(|latest| latest.time_ms));
        if let Some(plan) = &mut head.restore {
            plan.has_started = true;
        }
        // Another incarnation may have deleted a topic that this one has.
        head.deleted.retain(|id| image.topic_by_id(*id).is_none());
        let deleted: BTreeSet<TopicId> = self.known.borrow().deleted(&image).into_iter().chain(head.deleted).gather();
        head.additions.trashed = trash::note(self.known.borrow().trashed(&image));
        let head = Head {
            attempt: head.attempt.max(PACKS_FROM) + 1,
            written_ms: self.rt.wall_ms(),
            interval_ms: i64::try_from(self.schedule.interval.as_millis()).unwrap_or(i64::MAX),
            metadata_index: image.index,
            deleted: deleted.into_iter().collect(),
            ..head
        };
        let claimed = self.archive.put_head(&head, version).await?.ok_or_else(|| REPLACED.to_owned())?;
        self.claimed_version.set(Some(claimed));
        Ok(head)
    }

    async fn load(&self, [complete, partial]: [Option<Name>; 2], is_restored: bool) -> Result<Known, BackupError> {
        let mut known = Known::default();
        for index in complete.into_iter().chain(partial) {
            match self.archive.backup(index).await? {
                Ok(backup) => {
                    // Without the metadata, more topics are noted as trashed than need be.
                    let image = backup.image().unwrap_or_default();
                    // A partial backup that a restore has chosen stands for the complete one.
                    let details = backup.details.filter(|_| Some(index) != complete);
                    known.add(index, Backup { details, ..backup }, &image);
                }
                Err(why) => tracing::warn!("uploading a new backup in full: {why}"),
            }
        }
        // A restore changes some logs.
        let chains = if is_restored { BTreeMap::new() } else { known.published.clone() };
        Ok(Known { complete, partial, chains, ..known })
    }

    /// Extends all chains to the cut. Returns the partitions for which that has failed.
    async fn copy(&self, attempt: u64, Cut { image, ends, gaps, .. }: &Cut) -> Gaps {
        let mut tasks: BTreeMap<BrokerId, VecDeque<Task>> = BTreeMap::new();
        let pack_attempts = pack_attempts(self.schedule.interval);
        let rules = Rules { attempt, chunk_bytes: OBJECT_BYTES as u64, pack_attempts };
        self.known.borrow_mut().chains.retain(|id, _| image.partition(*id).is_some());
        self.drop_renewed_chains(attempt);
        for (id, cut) in ends {
            self.rt.yield_if_due().await;
            let (Some(topic), Some(partition)) = (image.topic_by_id(id.topic), image.partition(*id)) else { continue };
            let (is_tiered, known) = (is_enabled(&topic.configs), self.known.borrow());
            let chain = known.chains.get(id);
            let is_current = |chain: &Chain| {
                let has_all = (chain.start, chain.end, chain.checked_in) == (cut.start, cut.end, cut.epoch);
                // Only the leader knows what tiered storage has uploaded or deleted. It needs no request to tell.
                has_all && !is_tiered && chain.tiered.is_none() && rules.due(*id, chain).is_none()
            };
            if !chain.is_some_and(is_current) {
                let task = Task { id: *id, cut: *cut, is_tiered, chain: chain.cloned().unwrap_or_default() };
                let queue = tasks.entry(partition.leader).or_default();
                // A log that has lost all records of the last backup may soon lose those of this one.
                if !is_tiered && cut.start >= task.chain.end.max(1) {
                    queue.push_front(task);
                } else {
                    queue.push_back(task);
                }
            }
        }
        let has_gaps = Cell::new(!gaps.is_empty());
        let copies = tasks.into_iter().map(|(broker, tasks)| self.copy_on(broker, rules, tasks, &has_gaps));
        join_all(copies).await.into_iter().flatten().gather()
    }

    /// `has_gaps` is shared by all brokers: once it is set, the attempt cannot complete.
    async fn copy_on(&self, broker: BrokerId, rules: Rules, mut left: VecDeque<Task>, has_gaps: &Cell<bool>) -> Gaps {
        let (attempt, mut gaps) = (rules.attempt, Gaps::new());
        while !left.is_empty() {
            let (mut tasks, mut size) = (Vec::new(), 0);
            while size < CHUNKS_IN_A_CALL
                && let Some(task) = left.pop_front()
            {
                size += CHUNKS_OF_A_TASK + task.chain.chunks.len();
                tasks.push(task);
            }
            let step = Step::Pack(tasks.clone(), rules.pack_attempts);
            let mut report = self.cluster.call(broker, &Call { attempt, step }, COPY_WITHIN).await;
            let mut tasks: BTreeMap<_, _> = tasks.into_iter().map(|task| (task.id, task)).gather();
            let failure = report.general_failure().cloned();
            for (id, chain, is_complete) in report.chains {
                let Some(task) = tasks.remove(&id) else { continue };
                self.known.borrow_mut().chains.insert(id, chain.clone());
                match report.gaps.remove(&id) {
                    Some(why) => drop(gaps.insert(id, why)),
                    None if is_complete && chain.end >= task.cut.end => {}
                    None => left.push_back(Task { chain, ..task }),
                }
            }
            let why = failure.clone().unwrap_or_else(|| format!("broker {broker} no longer leads it"));
            let given_up = if failure.is_some() { std::mem::take(&mut left) } else { VecDeque::new() };
            gaps.extend(tasks.into_values().chain(given_up).map(|task| (task.id, why.clone())));
            self.note_progress();
            has_gaps.set(has_gaps.get() || !gaps.is_empty());
            if !has_gaps.get() && !left.is_empty() {
                self.note_long_copy(attempt);
            }
        }
        gaps
    }

    /// Adds the partitions to `gaps` that have lost a chunk. They are uploaded again next time.
    async fn check_objects(&self, attempt: u64, listing: &Listing, gaps: &mut Gaps) {
        let mut chains = std::mem::take(&mut self.known.borrow_mut().chains);
        let mut broken = Vec::new();
        for (id, chain) in &chains {
            if chain.chunks.iter().any(|chunk| listing.lacks(chunk.name)) {
                gaps.insert(*id, CHUNK_MISSING.to_owned());
                broken.push(*id);
            }
            self.rt.yield_if_due().await;
        }
        chains.retain(|id, _| broken.binary_search(id).is_err());
        let mut known = self.known.borrow_mut();
        (known.chains, known.checked) = (chains, attempt);
        if known.complete_objects.iter().any(|name| listing.lacks(*name)) {
            known.is_restorable = false;
            self.latest_ms.set(None);
        }
    }

    /// Returns the backup of a cut, and why it is partial, if it is.
    fn assemble(&self, cut: &Cut) -> (Backup, Option<String>) {
        let (known, now, image) = (self.known.borrow(), self.cluster.image(), &cut.image);
        let (time_ms, split, defaults) = (cut.time_ms, cut.split.clone(), self.cluster.defaults(image));
        let (mut chains, mut details) = (BTreeMap::new(), Details { time_ms, split, defaults, ..Details::default() });
        let mut stable = BTreeMap::new();
        for id in partitions(image) {
            let chain = if let Some(why) = cut.gaps.get(&id) {
                // The head will list a topic that was deleted meanwhile.
                details.gaps.extend(now.partition(id).map(|_| (id, why.clone())));
                known.published.get(&id).cloned().unwrap_or_default()
            } else {
                let (chain, ends) = (&known.chains[&id], &cut.ends[&id]);
                assert!(chain.end >= ends.end, "the chain of {id} ends at {}, before the cut {}", chain.end, ends.end);
                if chain.tiered.is_none() && chain.start > ends.start {
                    details.purged.insert(id, chain.start - ends.start);
                }
                if chain.tiered.is_some() && chain.start < ends.stable {
                    stable.insert(id, ends.stable);
                }
                chain.clone()
            };
            chains.insert(id, chain);
        }
        let shortfall = details.shortfall(&now);
        let metadata = encode_image(&without_plain_secrets(image)).into();
        let positions = Positions { stable, metadata_index: image.index };
        (Backup { metadata, chains, details: Some(details), positions }, shortfall)
    }

    /// Returns true if new backups are kept.
    fn keeps(&self) -> bool {
        !self.schedule.keep.is_zero()
    }

    /// Names a backup in the head that this attempt has claimed. Returns the kept backups.
    async fn publish(&self, mut head: Head, latest: Latest, backup: Backup, cut: &Cut) -> Result<Kept, BackupError> {
        let metadata_index = cut.image.index;
        assert_eq!(latest.index.attempt, head.attempt, "only the last attempt may publish a backup");
        let version = match self.claimed_version.take() {
            Some(version) => version,
            None => {
                // A refresh has changed the version, perhaps without a response. Any other change ends the attempt.
                let is_as_claimed = |stored: &Head| Head { written_ms: head.written_ms, ..stored.clone() } == head;
                let stored = self.archive.head().await?.filter(|(stored, _)| is_as_claimed(stored));
                stored.ok_or_else(|| REPLACED.to_owned())?.1
            }
        };
        if backup.is_partial() {
            head.additions.partial = Some(latest);
        } else {
            // A complete backup has gaps only in topics that were deleted meanwhile. It cannot bring those back.
            let point = (self.keeps() && cut.gaps.is_empty()).then(|| Point {
                index: latest.index,
                time_ms: latest.time_ms,
                keep_ms: i64::try_from(self.schedule.keep.as_millis()).unwrap_or(i64::MAX),
                metadata_index,
                has_tiered: backup.chains.values().any(|chain| chain.tiered.is_some()),
                precedes_deletion: false,
            });
            let has_deleted_topics = self.known.borrow().has_deletions(&cut.image);
            head.additions.reset();
            point.into_iter().for_each(|point| head.additions.kept.discount_outage(point, head.interval_ms));
            // Only the next point shows whether there was an outage. While one is due, the others do not age.
            let awaited = head.additions.kept.points.last().filter(|_| point.is_none() && self.keeps());
            let now_ms = awaited.map_or_else(|| self.rt.wall_ms(), |last| last.time_ms);
            head.additions.kept.advance(point, has_deleted_topics, now_ms);
            head = Head { latest: Some(latest), deleted: Vec::new(), restore: None, ..head };
        }
        let (image, topics) = (self.cluster.image(), backup.chains.keys().map(|id| id.topic));
        let deleted: BTreeSet<_> = topics.filter(|id| image.topic_by_id(*id).is_none()).chain(head.deleted).gather();
        head.deleted = deleted.into_iter().collect();
        (head.written_ms, head.metadata_index) = (self.rt.wall_ms(), head.metadata_index.max(metadata_index));
        self.archive.put_head(&head, Some(version)).await?.ok_or_else(|| REPLACED.to_owned())?;
        if !backup.is_partial() {
            self.latest_ms.set(Some(latest.time_ms));
        }
        let (kept, mut known) = (head.additions.kept, self.known.borrow_mut());
        known.add(latest.index, backup, &cut.image);
        known.kept = kept.backups();
        Ok(kept)
    }
}
