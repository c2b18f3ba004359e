//! Takes backups at an interval. An attempt claims the head, finds a cut, lets the leaders upload what is missing below it,
//! writes an index, and names that in the head. It is safe if several brokers try at once: only the last claim can succeed.

use crate::archive::Archive;
use crate::cut::{self, Cut, ask_all};
use crate::format::{Backup, Chain, Head, INDEX, Latest, Name, seal};
use crate::messages::{Call, Report, Step, Task};
use crate::worker::{COPY_WITHIN, HOLD_MAX};
use coreline_io::Runtime;
use coreline_io::objects::Version;
use coreline_pure::config::tiering::is_enabled;
use coreline_pure::controller::ClusterImage;
use coreline_pure::controller::records::encode_image;
use coreline_pure::ids::{BrokerId, PartitionId, TopicId};
use futures_util::future::{LocalBoxFuture, join_all};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How often the driver looks for deleted topics, and the first pause after a failure.
const POLL: Duration = Duration::from_millis(200);
const TASKS_IN_A_CALL: usize = 1024;
const DELETIONS_AT_ONCE: usize = 8;
const REPLACED: &str = "another broker or a restore has changed the backup";

/// The cluster, as the driver sees it.
pub trait Cluster {
    /// Returns the newest metadata.
    fn image(&self) -> Arc<ClusterImage>;
    /// Returns true if this shard should take the backups.
    fn drives(&self) -> bool;
    /// Checks that the object store belongs to this cluster.
    fn check_store(&self) -> LocalBoxFuture<'_, Result<(), String>>;
    /// Passes a call to all shards of a broker.
    fn call<'a>(&'a self, broker: BrokerId, call: &'a Call, timeout: Duration) -> LocalBoxFuture<'a, Report>;
}

/// What the next attempt builds on.
#[derive(Default)]
struct Known {
    /// The last complete backup, and its topics.
    index: Option<Name>,
    topics: BTreeSet<TopicId>,
    /// Its chains, as later attempts have extended them. A failed attempt thus loses no upload.
    chains: BTreeMap<PartitionId, Chain>,
}

/// Takes the backups while [`Cluster::drives`]. It lives as long as its shard.
pub struct Driver<R: Runtime> {
    rt: R,
    archive: Archive,
    cluster: Rc<dyn Cluster>,
    interval: Duration,
    known: RefCell<Known>,
    /// The time of the last complete backup; 0 while none is known.
    latest_ms: Cell<i64>,
}

impl<R: Runtime> std::fmt::Debug for Driver<R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Driver").field("latest_ms", &self.latest_ms).finish_non_exhaustive()
    }
}

impl<R: Runtime> Driver<R> {
    /// Creates a driver, without a request.
    pub fn new(rt: R, archive: Archive, cluster: Rc<dyn Cluster>, interval: Duration) -> Self {
        Self { rt, archive, cluster, interval, known: RefCell::default(), latest_ms: Cell::new(0) }
    }

    /// Returns the age of the last complete backup, if this shard takes the backups.
    #[must_use]
    pub fn age(&self) -> Option<Duration> {
        let age_ms = self.rt.wall_ms().saturating_sub(self.latest_ms.get()).max(0);
        self.cluster.drives().then(|| Duration::from_millis(age_ms.unsigned_abs()))
    }

    /// Takes backups until the future is dropped.
    pub async fn run(&self) {
        let (mut due, mut backoff, mut seen) = (self.rt.now(), Duration::ZERO, 0);
        let mut logged = None;
        loop {
            self.rt.sleep(POLL.min(self.interval)).await;
            if !self.cluster.drives() {
                self.known.take();
                continue;
            }
            let (image, began) = (self.cluster.image(), self.rt.now());
            // The head must list a deleted topic soon, so that a restore does not bring it back.
            let is_new = std::mem::replace(&mut seen, image.index) != image.index;
            if began < due && (!is_new || self.deleted(&image).is_empty()) {
                continue;
            }
            match self.back_up().await {
                Ok(()) => {
                    (due, backoff) = (began.plus(self.interval), Duration::ZERO);
                    if logged.take().is_some() {
                        tracing::info!("backups work again");
                    }
                }
                Err(why) => {
                    // Single failures are normal, for example while leaders change.
                    if backoff >= self.interval.min(POLL * 8) && logged.as_ref() != Some(&why) {
                        tracing::warn!("failed to take a backup; will retry: {why}");
                        logged = Some(why);
                    }
                    backoff = (backoff * 2).max(POLL).min(self.interval);
                    due = self.rt.now().plus(backoff);
                }
            }
        }
    }

    fn deleted(&self, image: &ClusterImage) -> Vec<TopicId> {
        self.known.borrow().topics.iter().copied().filter(|id| image.topic_by_id(*id).is_none()).collect()
    }

    /// Makes one attempt.
    pub(crate) async fn back_up(&self) -> Result<(), String> {
        let (head, version) = self.claim().await?;
        let attempt = head.attempt;
        let copied = async {
            let cut = cut::take(&self.rt, &*self.cluster, attempt).await?;
            self.copy(attempt, &cut).await.map(|()| cut)
        };
        let copied = copied.await;
        // A shard that misses this ends the attempt by itself later.
        let _ = ask_all(&*self.cluster, Call { attempt, step: Step::End }, HOLD_MAX).await;
        let Cut { time_ms, image, .. } = copied?;
        let backup = Backup { metadata: encode_image(&image).into(), chains: self.known.borrow().chains.clone() };
        self.rt.yield_if_due().await;
        let index = Name { attempt, random: self.rt.next_u64() };
        self.archive.put(index, vec![seal(INDEX, &backup)]).await?;
        let head = Head {
            written_ms: self.rt.wall_ms(),
            metadata_index: head.metadata_index.max(image.index),
            latest: Some(Latest { index, time_ms }),
            deleted: Vec::new(),
            restore: None,
            ..head
        };
        self.archive.put_head(&head, Some(version)).await?.ok_or(REPLACED)?;
        self.latest_ms.set(time_ms);
        let topics = image.topics().map(|topic| topic.id).collect();
        self.known.replace_with(|known| Known { index: Some(index), topics, ..std::mem::take(known) });
        self.clean_up(index, &backup).await
    }

    /// Writes the number of a new attempt to the head, after which no earlier attempt can succeed.
    async fn claim(&self) -> Result<(Head, Version), String> {
        self.cluster.check_store().await?;
        let (head, version) = self.archive.head().await?.unzip();
        let (mut head, image) = (head.unwrap_or_default(), self.cluster.image());
        if head.metadata_index > image.index {
            return Err("the backup belongs to newer metadata than this broker has. If another cluster was restored \
                        from it, stop this one"
                .to_owned());
        }
        self.latest_ms.set(head.latest.map_or(0, |latest| latest.time_ms));
        let index = head.latest.map(|latest| latest.index);
        if index != self.known.borrow().index {
            self.known.replace(self.load(index, head.restore.is_some()).await?);
        }
        if let Some(plan) = &mut head.restore {
            plan.has_started = true;
        }
        let deleted: BTreeSet<TopicId> = self.deleted(&image).into_iter().chain(head.deleted).collect();
        let head = Head {
            attempt: head.attempt + 1,
            written_ms: self.rt.wall_ms(),
            interval_ms: i64::try_from(self.interval.as_millis()).unwrap_or(i64::MAX),
            metadata_index: image.index,
            deleted: deleted.into_iter().collect(),
            ..head
        };
        let version = self.archive.put_head(&head, version).await?.ok_or(REPLACED)?;
        Ok((head, version))
    }

    async fn load(&self, index: Option<Name>, is_restored: bool) -> Result<Known, String> {
        let Some(name) = index else { return Ok(Known::default()) };
        let backup = self.archive.backup(name).await?.unwrap_or_else(|why| {
            tracing::warn!("uploading a new backup in full: {why}");
            Backup::default()
        });
        let topics = backup.chains.keys().map(|id| id.topic).collect();
        // A restore changes some logs.
        Ok(Known { index, topics, chains: if is_restored { BTreeMap::new() } else { backup.chains } })
    }

    /// Extends all chains to the cut.
    async fn copy(&self, attempt: u64, Cut { image, ends, .. }: &Cut) -> Result<(), String> {
        let mut tasks: BTreeMap<BrokerId, VecDeque<Task>> = BTreeMap::new();
        self.known.borrow_mut().chains.retain(|id, _| ends.contains_key(id));
        for (id, cut) in ends {
            self.rt.yield_if_due().await;
            let (Some(topic), Some(partition)) = (image.topic_by_id(id.topic), image.partition(*id)) else { continue };
            let (is_tiered, known) = (is_enabled(&topic.configs), self.known.borrow());
            let wanted = (if is_tiered { cut.stable } else { cut.start }, cut.end, cut.epoch, is_tiered);
            let chain = known.chains.get(id);
            if chain.is_none_or(|chain| (chain.start, chain.end, chain.checked_in, chain.tiered.is_some()) != wanted) {
                let task = Task { id: *id, cut: *cut, is_tiered, chain: chain.cloned().unwrap_or_default() };
                tasks.entry(partition.leader).or_default().push_back(task);
            }
        }
        let copies = tasks.into_iter().map(|(broker, tasks)| self.copy_on(broker, attempt, tasks));
        join_all(copies).await.into_iter().collect()
    }

    async fn copy_on(&self, broker: BrokerId, attempt: u64, mut left: VecDeque<Task>) -> Result<(), String> {
        while !left.is_empty() {
            let tasks: Vec<Task> = left.drain(..left.len().min(TASKS_IN_A_CALL)).collect();
            let report =
                self.cluster.call(broker, &Call { attempt, step: Step::Copy(tasks.clone()) }, COPY_WITHIN).await;
            let mut tasks: BTreeMap<_, _> = tasks.into_iter().map(|task| (task.id, task)).collect();
            for (id, chain, is_complete) in report.chains {
                let Some(task) = tasks.remove(&id) else { continue };
                self.known.borrow_mut().chains.insert(id, chain.clone());
                left.extend((!is_complete).then_some(Task { chain, ..task }));
            }
            report.failure.map_or(Ok(()), Err)?;
            if let Some(id) = tasks.into_keys().next() {
                return Err(format!("broker {broker} no longer leads {}", self.cluster.image().partition_name(id)));
            }
        }
        Ok(())
    }

    /// Deletes what neither this backup nor a later one names. Chains that have lost a chunk are uploaded again next time.
    async fn clean_up(&self, index: Name, backup: &Backup) -> Result<(), String> {
        let mut names = self.archive.names().await?;
        names.remove(&index);
        let mut missing = None;
        for (id, chunk) in backup.chunks() {
            if !names.remove(&chunk.name) {
                self.known.borrow_mut().chains.remove(&id);
                missing = Some(Archive::missing(chunk.name));
            }
            self.rt.yield_if_due().await;
        }
        let unused = names.into_iter().filter(|name| name.attempt <= index.attempt);
        let deletions = stream::iter(unused).map(|name| self.archive.delete(name));
        deletions.buffer_unordered(DELETIONS_AT_ONCE).try_collect::<()>().await?;
        missing.map_or(Ok(()), Err)
    }
}
