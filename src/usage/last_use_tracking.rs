//! Keeps the [ledger](crate::ledger) of a node. Every few seconds it looks which counters of the cores have moved, so a request
//! reads no clock and writes nothing for it. It saves the ledger in the file `.topic-use`, and passes it on to all other brokers.
//!
//! The file is only a hint: without it, the watch begins again. Older versions ignore it.

use crate::activity::{self, Counters};
use crate::ledger::{self, Ledger, MAGIC, PRECISION_MS};
use crate::rounds::Rounds;
use crate::{Task, Usage};
use coreline_cluster::controller::ClusterImage;
use coreline_formats::ids::{BrokerId, TopicId};
use coreline_formats::protocol::usage::{CLIENTS_MAX, ITEMS_MAX, SHARE_TIMES, UsageRequest, UseTimes, VERSION};
use coreline_formats::sealed;
use coreline_io::sync::Semaphore;
use coreline_io::{Monotonic, TaskGroup, within};
use coreline_shards::ShardId;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

const FILE: &str = ".topic-use";
const INTERVAL: Duration = Duration::from_secs(5);
/// The time from the start of one round to the next, for each topic. It bounds the cost of large ledgers.
const PAUSE_PER_TOPIC: Duration = Duration::from_micros(500);
/// A ledger without changes is saved at this interval, which shows that the node was watching.
const SAVED_EVERY: Duration = Duration::from_secs(3600);
/// How long a tool waits for the next round, and a shutdown for the last one.
const ROUND_WITHIN: Duration = Duration::from_secs(1);
const RESPONSE_WITHIN: Duration = Duration::from_secs(5);
/// The times of a topic that the metadata lack are kept this long, because another broker may have newer metadata.
const UNKNOWN_KEPT_MS: i64 = 3_600_000;

/// How much of the ledger the file or another broker has.
#[derive(Clone, Copy, Debug, Default)]
struct Copied {
    /// The value of [`Ledger::changes`] at the last copy; `None` before the first one.
    changes: Option<u64>,
    /// When the last attempt began.
    began: Monotonic,
    has_failed: bool,
}

impl Copied {
    fn is_due(&self, ledger: &Ledger, now: Monotonic) -> bool {
        let has_waited = now.since(self.began).as_millis() as i64 >= PRECISION_MS;
        let is_urgent = self.changes.is_none_or(|copied| ledger.urgent > copied) && !self.has_failed;
        self.changes != Some(ledger.changes) && (is_urgent || has_waited)
    }

    fn after(self, changes: u64, began: Monotonic, has_failed: bool) -> Self {
        Self { changes: if has_failed { self.changes } else { Some(changes) }, began, has_failed }
    }
}

/// All shards have `seen`. The rest is used on the last one.
#[derive(Debug)]
pub(crate) struct Keeper {
    /// The counters of this core at the last round.
    seen: RefCell<BTreeMap<TopicId, Counters>>,
    /// `None` until the file has been read.
    ledger: RefCell<Option<Ledger>>,
    saved: Cell<Copied>,
    writer: Rc<Semaphore>,
    /// By broker and the epoch of its registration; `None` while a copy is under way.
    sent: RefCell<BTreeMap<(BrokerId, i64), Option<Copied>>>,
    rounds: Rounds,
}

impl Default for Keeper {
    fn default() -> Self {
        let (seen, ledger, saved, sent, rounds) = Default::default();
        Self { seen, ledger, saved, writer: Semaphore::new(1), sent, rounds }
    }
}

impl Keeper {
    fn with<T>(&self, work: impl FnOnce(&mut Ledger) -> T) -> T {
        work(self.ledger.borrow_mut().as_mut().expect("the file has been read"))
    }
}

impl Usage {
    pub(crate) async fn keep_times(self: &Rc<Self>) {
        let (shard, runtime, keeper) = (&*self.shard, &self.shard.runtime, &self.keeper);
        if shard.id != shard.last_shard() {
            return;
        }
        let (file, now_ms) =
            (runtime.read_file(&shard.config.data_dir.join(FILE)).await.unwrap_or_default(), runtime.wall_ms());
        let ledger = shard.helpers.run(move || Ledger::decode(&file, now_ms)).await;
        keeper.ledger.replace(Some(ledger.ok().flatten().unwrap_or_default()));
        keeper.saved.set(Copied::default().after(0, runtime.now(), false));
        let mut before = Arc::new(ClusterImage::default());
        loop {
            let (began, image) = (runtime.now(), shard.image());
            self.watch_new_topics(&image, &before).await;
            self.collect().await;
            self.send_where_due(&image);
            let (saved, topics) = (keeper.saved.get(), keeper.with(|ledger| ledger.len()));
            // The first save after a startup comes early: the node may be restarted more often than once an hour.
            let is_old =
                began.since(saved.began) >= if saved.changes == Some(0) { SAVED_EVERY / 6 } else { SAVED_EVERY };
            if keeper.with(|ledger| saved.is_due(ledger, began)) || is_old && topics > 0 {
                self.save().await;
            }
            before = image;
            keeper.rounds.end(began.plus(PAUSE_PER_TOPIC * topics as u32));
            keeper.rounds.begin(runtime, began.plus(INTERVAL)).await;
        }
    }

    /// Saves the last uses. Call it on each shard when its connections have closed.
    pub(crate) async fn stop(&self) {
        let last_round = async {
            self.collect().await;
            if self.keeper.with(|ledger| self.keeper.saved.get().changes != Some(ledger.changes)) {
                self.save().await;
            }
        };
        if self.keeper.ledger.borrow().is_some() {
            within(&self.shard.runtime, ROUND_WITHIN, last_round).await;
        }
    }

    async fn watch_new_topics(&self, image: &ClusterImage, before: &ClusterImage) {
        let watched_since_ms = self.shard.runtime.wall_ms();
        for (_, new) in image.changed_topics(before).into_iter().filter(|(old, _)| old.is_none()) {
            let times = UseTimes { watched_since_ms, ..UseTimes::default() };
            new.into_iter().for_each(|topic| self.keeper.with(|ledger| ledger.merge(topic.id, times, false)));
            self.shard.runtime.yield_if_due().await;
        }
    }

    async fn collect(&self) {
        // A core that hangs must not hold up the others. Its uses are lost only if its reply comes too late.
        let ask = |shard| within(&self.shard.runtime, 10 * INTERVAL, self.ask(shard, Task::NewUses));
        for reply in
            futures_util::future::join_all(ShardId::all(self.shard.shards).map(ask)).await.into_iter().flatten()
        {
            for (id, times) in reply.times {
                self.keeper.with(|ledger| ledger.merge(id, times, true));
                self.shard.runtime.yield_if_due().await;
            }
        }
    }

    /// Returns the topics that were used on this core since the last call.
    pub(crate) async fn new_uses(&self) -> Vec<(TopicId, UseTimes)> {
        let (counters, now_ms, mut uses) =
            (activity::counters(&self.shard).await, self.shard.runtime.wall_ms(), Vec::new());
        for (id, new) in &counters {
            let old = self.keeper.seen.borrow().get(id).copied().unwrap_or_default();
            let [written_ms, read_ms, polled_ms] =
                [new.batches > old.batches, new.read_bytes > old.read_bytes, new.reads > old.reads]
                    .map(|has_moved| if has_moved { now_ms } else { 0 });
            let times = UseTimes { watched_since_ms: 0, written_ms, read_ms, polled_ms };
            uses.extend((times.used_ms() > 0).then_some((*id, times)));
            self.shard.runtime.yield_if_due().await;
        }
        self.keeper.seen.replace(counters);
        uses
    }

    async fn save(&self) {
        let (runtime, keeper, image) = (&self.shard.runtime, &self.keeper, self.shard.image());
        let _alone = keeper.writer.acquire(1).await;
        let (began, now_ms, mut last) = (runtime.now(), runtime.wall_ms(), None);
        let (changes, mut body) = keeper.with(|ledger| (ledger.changes, ledger.head(now_ms)));
        loop {
            for (id, times) in keeper.with(|ledger| ledger.page(&mut last, ITEMS_MAX, None)) {
                let is_old = now_ms.saturating_sub(times.used_ms().max(times.watched_since_ms)) > UNKNOWN_KEPT_MS;
                if is_old && image.topic_by_id(id).is_none() {
                    keeper.with(|ledger| ledger.remove(id));
                } else {
                    ledger::put(&mut body, id, times);
                }
            }
            if last.is_none() {
                break;
            }
            runtime.yield_if_due().await;
        }
        let Ok(file) = self.shard.helpers.run(move || sealed::seal(MAGIC, |out| out.extend(body))).await else {
            return;
        };
        let result = runtime.write_large_file_atomic(&self.shard.config.data_dir.join(FILE), file).await;
        if let (Err(error), false) = (&result, keeper.saved.get().has_failed) {
            tracing::warn!(%error, "failed to save when topics were last used; will retry every minute");
        }
        keeper.saved.set(keeper.saved.get().after(changes, began, result.is_err()));
    }

    /// Begins to send each other broker what it lacks. One that has registered again gets everything.
    fn send_where_due(self: &Rc<Self>, image: &ClusterImage) {
        let (runtime, mut sent) = (&self.shard.runtime, self.keeper.sent.borrow_mut());
        let is_peer = |id: BrokerId| id != self.shard.node_id() && image.is_active(id);
        sent.retain(|(id, epoch), _| image.brokers.get(id).is_some_and(|broker| broker.epoch == *epoch));
        for peer in image.brokers.iter().filter(|(id, _)| is_peer(**id)).map(|(id, broker)| (*id, broker.epoch)) {
            let is_due = |copied: &mut Copied| self.keeper.with(|ledger| copied.is_due(ledger, runtime.now()));
            let Some(copied) = sent.entry(peer).or_insert(Some(Copied::default())).take_if(is_due) else { continue };
            let this = Rc::clone(self);
            drop(runtime.spawn(TaskGroup::Background, "send the times of topics", async move {
                let (began, changes) = (this.shard.runtime.now(), this.keeper.with(|ledger| ledger.changes));
                let has_failed = this.send(peer.0, copied.changes).await.is_none();
                this.keeper.sent.borrow_mut().insert(peer, Some(copied.after(changes, began, has_failed)));
            }));
        }
    }

    async fn send(&self, broker: BrokerId, since: Option<u64>) -> Option<()> {
        let mut last = None;
        loop {
            let times = self.keeper.with(|ledger| ledger.page(&mut last, ITEMS_MAX, since));
            if !times.is_empty() {
                let times = times.into_iter().map(|(id, times)| (id.0, times)).collect();
                let request = UsageRequest { operation: SHARE_TIMES, times, ..UsageRequest::default() };
                let response = self.shard.call_broker(broker, VERSION, &request, RESPONSE_WITHIN).await;
                response.ok().filter(|response| response.error_code == 0)?;
            }
            if last.is_none() {
                return Some(());
            }
            self.shard.runtime.yield_if_due().await;
        }
    }

    /// Adds what another broker knows. Returns false if the file has not been read yet.
    pub(crate) async fn merge_times(&self, times: Vec<(TopicId, UseTimes)>) -> bool {
        if self.keeper.ledger.borrow().is_none() {
            self.keeper.rounds.refresh(&self.shard.runtime, ROUND_WITHIN).await;
        }
        let merge = |ledger: &mut Ledger| times.into_iter().for_each(|(id, times)| ledger.merge(id, times, false));
        self.keeper.ledger.borrow_mut().as_mut().map(merge).is_some()
    }

    pub(crate) async fn times_of(&self, topics: &[TopicId]) -> Vec<(TopicId, UseTimes)> {
        // A tool that asks for many topics in turn must not wait for a round each time.
        if topics.len() < CLIENTS_MAX || self.keeper.ledger.borrow().is_none() {
            self.keeper.rounds.refresh(&self.shard.runtime, ROUND_WITHIN).await;
        }
        let ledger = self.keeper.ledger.borrow();
        topics.iter().filter_map(|id| Some((*id, ledger.as_ref()?.get(*id)?))).collect()
    }
}
