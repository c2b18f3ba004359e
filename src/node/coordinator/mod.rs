//! The driver of coordinators. It connects handlers, the log, and a state machine without I/O, for groups or transactions.
//!
//! ```text
//! handler ── call ─┬─ coordinator on this shard ──────────────┐
//!                  └─ on another shard: message Request ──────┤
//!                                                     submit: step(now, event)
//!                                                        │ records            │ responses, orders
//!                                               gathered in a batch      wait for the records before them
//!                                               PartitionLog::append ─ committed ─┘
//!                  ┌─ handler on this shard ◀─────────────────┤
//!                  └─ on another shard: message Reply ◀───────┘
//! ```
//!
//! Each partition of the internal topic has one [state machine](coreline_coordinators::coordinator), on the shard that owns the
//! partition, of the broker that leads it. Committed means that all in-sync replicas have the record, as with
//! `acks=all`: otherwise a coordinator could answer, or end a transaction, and its successor on another broker would
//! know nothing of it.
//!
//! While one batch is being written, the records of further steps gather in the next batch. The state in memory is ahead of
//! the log, but responses are not: each waits until every record before it is committed. When the log refuses a batch, the
//! state machine is dropped and loaded again.
//!
//! That disturbs all groups of the partition. So a TxnOffsetCommit whose transaction has ended is refused before the state
//! machine gets it. Only if the transaction ends between this check and the append does the log still refuse its records.
//!
//! Records in other partitions of this shard that depend on a batch need not wait for the disk: they are appended right
//! behind the batch, and are committed in the same group commit or refused with it (`store/commit/joint_commit.rs`). This is
//! possible only if no other broker has replicas of these partitions: the journal of this shard alone then decides what is
//! committed.
//!
//! | file | job |
//! | --- | --- |
//! | `kind` | what the driver must know about groups and transactions |
//! | `partition_of_id`, `internal_topic` | which partition holds an id; the internal topic |
//! | `partition_coordinator` | the coordinator of one partition: state machine, waiting requests, batches; no I/O |
//! | `load` | loads a state machine from the log, once all in-sync replicas have what is in there |
//! | `failed_ids` | the ids whose records the load could not decode |
//! | `long_steps`, `backlog` | steps that run on a helper thread, and what waits for them |
//! | `calls`, `reply_target` | how requests reach a coordinator and replies come back |
//! | `groups`, `transactions` | the two kinds |

mod backlog;
mod calls;
mod failed_ids;
pub mod groups;
pub mod internal_topic;
pub(crate) mod kind;
mod load;
mod long_steps;
mod partition_coordinator;
pub mod partition_of_id;
mod reply_target;
pub mod transactions;

pub use calls::PendingCall;

use crate::Shard;
use crate::cores::messages::CoordinatorReply;
use crate::cores::resolve::led_partition;
use backlog::Input;
use coreline_cluster::controller::{ClusterImage, TopicImage};
use coreline_cluster::settings::topic_config;
use coreline_coordinators::coordinator::{Now, Token};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::PartitionId;
use coreline_io::TaskGroup;
use coreline_io::sync::{Notify, OneshotSender, Semaphore};
use coreline_shards::ShardId;
use coreline_store::{Acks, Append, AppendError, AppendOrigin, CommitTimes, TxnAppend};
use futures_util::future::{Either, select};
use kind::Kind;
use partition_coordinator::{Hosted, Output, Refused, StepResult, Stepped};
use reply_target::{AppendOnReply, ReplyTarget};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of coordinators that a shard loads at the same time.
const LOADS_MAX: usize = 4;

/// How long clients wait for other replicas until they are asked to try again. Kafka's default for
/// `offsets.commit.timeout.ms`.
const REPLICATED_WITHIN: Duration = Duration::from_secs(5);

/// A coordinator's response, or why there is none.
pub(crate) type CallResult<K> = Result<<K as Kind>::Response, ErrorCode>;

/// Carries out an order of the state machine of a partition.
type OnOrder<K> = Box<dyn Fn(PartitionId, <K as Kind>::Order)>;
/// Carries out an order before it returns, and joins its records to the group commit of the state machine's partition. Returns
/// the event for the state machine, or `None` if the order must wait for the commit.
type JoinOrder<K> = Box<dyn Fn(PartitionId, &<K as Kind>::Order) -> Option<<K as Kind>::Event>>;

/// The coordinators of one kind on one shard, and the calls of this shard to coordinators elsewhere. Lives as long as the
/// shard.
pub struct Coordinators<K: Kind> {
    shard: Rc<Shard>,
    kind: K,
    /// The coordinators by partition: one for each partition of the internal topic that this shard owns in the image
    /// that `kind` has seen.
    hosted: RefCell<BTreeMap<PartitionId, Rc<Hosted<K>>>>,
    /// Calls to coordinators on other shards, in the order in which they were made.
    remote_calls: RefCell<BTreeMap<Token, OneshotSender<CoordinatorReply<K::Response>>>>,
    next_token: Cell<u64>,
    loads: Rc<Semaphore>,
    /// The number of loads that wait for a high watermark.
    waiting_loads: Cell<usize>,
    /// The index of the metadata image, and the number of changes to the node's file, by which batches are limited.
    limited_by: Cell<Option<(u64, usize)>>,
    on_order: RefCell<Option<OnOrder<K>>>,
    join_order: RefCell<Option<JoinOrder<K>>>,
    /// The deadline that the timer waits for, in monotonic milliseconds.
    armed: Cell<Option<i64>>,
    /// Notified when there is a deadline before `armed`.
    rearmed: Notify,
    stopped: Cell<bool>,
}

impl<K: Kind> std::fmt::Debug for Coordinators<K> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let hosted = self.hosted.borrow().len();
        f.debug_struct("Coordinators").field("of", &K::NAME).field("hosted", &hosted).finish_non_exhaustive()
    }
}

impl<K: Kind> Coordinators<K> {
    /// Creates the coordinators of a shard and begins to load them.
    pub(crate) fn new(shard: Rc<Shard>, kind: K) -> Rc<Self> {
        let coordinators = Rc::new(Self {
            kind,
            hosted: RefCell::default(),
            remote_calls: RefCell::default(),
            next_token: Cell::new(0),
            loads: Semaphore::new(LOADS_MAX),
            waiting_loads: Cell::new(0),
            limited_by: Cell::new(None),
            on_order: RefCell::new(None),
            join_order: RefCell::new(None),
            armed: Cell::new(None),
            rearmed: Notify::default(),
            stopped: Cell::new(false),
            shard,
        });
        let told = Rc::downgrade(&coordinators);
        coordinators.shard.store.on_high_watermark(Rc::new(move |id, _| {
            if let Some(told) = told.upgrade() {
                told.high_watermark_moved(id);
            }
        }));
        let spawn = |name, task: futures_util::future::LocalBoxFuture<'static, ()>| {
            drop(coordinators.shard.runtime.spawn(TaskGroup::Requests, name, task));
        };
        spawn("coordinator topics", Box::pin(Rc::clone(&coordinators).follow_images()));
        spawn("coordinator timer", Box::pin(Rc::clone(&coordinators).run_timer()));
        spawn("coordinator stop", Box::pin(Rc::clone(&coordinators).stop_with_node()));
        coordinators
    }

    /// Returns the shard.
    pub fn shard(&self) -> &Rc<Shard> {
        &self.shard
    }

    /// Returns true if the node stops. No request is sent or answered then.
    pub(crate) fn is_stopped(&self) -> bool {
        self.stopped.get()
    }

    /// Sets the code that carries out orders once they are committed.
    pub(crate) fn on_order(&self, on_order: OnOrder<K>) {
        *self.on_order.borrow_mut() = Some(on_order);
    }

    /// Sets the code that carries out orders without waiting for the commit, where that is possible.
    pub(crate) fn on_join(&self, join_order: JoinOrder<K>) {
        *self.join_order.borrow_mut() = Some(join_order);
    }

    fn now(&self) -> Now {
        let runtime = &self.shard.runtime;
        Now { monotonic_ms: (runtime.now().nanos / 1_000_000) as i64, wall_ms: runtime.wall_ms() }
    }

    /// Returns the internal topic, and the index of the partition that holds an id: its leader is the coordinator, on
    /// this broker or another. Returns `None` if there is no topic yet.
    pub fn partition_of(&self, id: &str) -> Option<(Arc<TopicImage>, i32)> {
        let image = self.shard.image();
        Self::holder(&image, id).map(|(topic, index)| (Arc::clone(topic), index))
    }

    fn holder<'a>(image: &'a ClusterImage, id: &str) -> Option<(&'a Arc<TopicImage>, i32)> {
        let topic = image.topic(K::TOPIC).filter(|topic| !topic.partitions.is_empty())?;
        let count = i32::try_from(topic.partitions.len()).expect("indexes are 31 bits");
        Some((topic, partition_of_id::partition_of(id, count)))
    }

    /// Returns the partition that holds an id, and the shard that owns the partition. The error is `NOT_COORDINATOR` if
    /// another broker leads the partition.
    pub fn find(&self, id: &str) -> Result<(PartitionId, ShardId), ErrorCode> {
        // Every request of a group comes here: no clone of the topic, because all cores would write to its counter.
        let image = self.shard.image();
        let (topic, index) = Self::holder(&image, id).ok_or(ErrorCode::NotCoordinator)?;
        let led = led_partition(&self.shard, topic, index);
        led.map(|(resolved, _)| (resolved.id, resolved.shard)).map_err(|_| ErrorCode::NotCoordinator)
    }

    /// Returns every partition of the internal topic that this node leads, and its shard.
    pub(crate) fn partitions(&self) -> Vec<(PartitionId, ShardId)> {
        let image = self.shard.image();
        let Some(topic) = image.topic(K::TOPIC) else { return Vec::new() };
        let led = (0..).zip(&topic.partitions).filter_map(|(index, _)| led_partition(&self.shard, topic, index).ok());
        led.map(|(resolved, _)| (resolved.id, resolved.shard)).collect()
    }

    /// Returns the partitions of the internal topic whose coordinators are on this shard.
    pub fn hosted(&self) -> Vec<PartitionId> {
        self.hosted.borrow().keys().copied().collect()
    }

    /// Returns true if the coordinator of a partition in this leader epoch is on this shard, loaded or not.
    pub(crate) fn hosts(&self, partition: PartitionId, leader_epoch: i32) -> bool {
        self.hosted.borrow().get(&partition).is_some_and(|hosted| hosted.leader_epoch == leader_epoch)
    }

    /// Passes the state machine of a partition to `look`. Returns `None` if it is not loaded, or is in a long step.
    pub fn look_at<T>(&self, partition: PartitionId, look: impl FnOnce(&K::Machine) -> T) -> Option<T> {
        self.hosted.borrow().get(&partition)?.look(look)
    }

    async fn follow_images(self: Rc<Self>) {
        loop {
            self.follow_image();
            self.shard.controller.changed().await;
        }
    }

    /// Applies the newest metadata image: partitions that came or left, and changed topics.
    fn follow_image(self: &Rc<Self>) {
        let image = self.shard.image();
        if self.stopped.get() {
            return;
        }
        let topic = image.topic(K::TOPIC);
        // Every request comes here, and to read the settings of a topic takes longer than most requests.
        let version = Some((image.index, self.shard.config.changes()));
        let is_new = self.limited_by.replace(version) != version;
        let batch_bytes_max = topic.filter(|_| is_new).map(|topic| {
            let log = topic_config(&self.shard.config, &image, topic).0;
            log.max_message_bytes.min(usize::try_from(log.segment_bytes).unwrap_or(usize::MAX))
        });
        if let Some(max) = batch_bytes_max {
            self.hosted.borrow().values().for_each(|hosted| hosted.limit_batches(max));
        }
        if image.index == self.kind.seen() {
            return;
        }
        let Some(events) = self.kind.follow(&image) else { return };
        // With the leader epoch, and whether other brokers have replicas.
        let owned: BTreeMap<PartitionId, (i32, bool)> = topic.map_or_else(BTreeMap::new, |topic| {
            let numbered = topic.partitions.iter().enumerate();
            let here = numbered.filter(|(_, p)| self.shard.owns(p) && p.leader == self.shard.node_id());
            here.map(|(index, p)| (topic.partition_id(index), (p.leader_epoch.0, p.replicas.len() > 1))).gather()
        });
        let known: Vec<Rc<Hosted<K>>> = self.hosted.borrow().values().cloned().collect();
        for hosted in known {
            // A new leader epoch makes a new coordinator: transaction markers carry the epoch, and another broker may
            // have led the partition meanwhile.
            let same_epoch = owned.get(&hosted.id).filter(|(leader_epoch, _)| *leader_epoch == hosted.leader_epoch);
            if let Some((_, has_replicas)) = same_epoch {
                hosted.has_replicas.set(*has_replicas);
                events.iter().for_each(|event| self.notify(hosted.id, K::copy(event)));
            } else {
                self.hosted.borrow_mut().remove(&hosted.id);
                self.reply_errors(hosted.close(), ErrorCode::NotCoordinator);
            }
        }
        for (id, (leader_epoch, has_replicas)) in owned {
            if self.hosted.borrow().contains_key(&id) {
                continue;
            }
            let hosted = Rc::new(Hosted::new(id, leader_epoch));
            hosted.has_replicas.set(has_replicas);
            batch_bytes_max.into_iter().for_each(|max| hosted.limit_batches(max));
            self.hosted.borrow_mut().insert(id, Rc::clone(&hosted));
            self.spawn_load(hosted);
        }
    }

    /// Sends an event to the state machine of a partition. A state machine that is being loaded gets the event
    /// afterwards.
    pub(crate) fn notify(self: &Rc<Self>, partition: PartitionId, event: K::Event) {
        let hosted = self.hosted.borrow().get(&partition).cloned();
        if let Some(hosted) = hosted
            && let Some(event) = hosted.keep_while_loading(event)
        {
            self.step(&hosted, Input::Notice(event));
        }
    }

    /// Wakes the load that waits for the high watermark of a partition. Called whenever one moves.
    fn high_watermark_moved(&self, partition: PartitionId) {
        if self.waiting_loads.get() > 0
            && let Some(hosted) = self.hosted.borrow().get(&partition)
        {
            hosted.moved.notify_all();
        }
    }

    fn spawn_load(self: &Rc<Self>, hosted: Rc<Hosted<K>>) {
        let load = Rc::clone(self).load(hosted);
        drop(self.shard.runtime.spawn(TaskGroup::Background, "coordinator load", load));
    }

    /// Lets a state machine handle an input, and applies the result; later if that or an earlier step is long. Does nothing
    /// while the state machine is not loaded.
    fn step(self: &Rc<Self>, hosted: &Rc<Hosted<K>>, input: Input<K>) {
        match hosted.step(&self.kind, self.now(), input) {
            Some(Stepped::Short(result)) => self.apply(hosted, result),
            Some(Stepped::Long(step)) => {
                let work = Rc::clone(self).work_off(Rc::clone(hosted), *step);
                drop(self.shard.runtime.spawn(TaskGroup::Requests, "coordinator backlog", work));
            }
            None => {}
        }
    }

    fn apply(self: &Rc<Self>, hosted: &Rc<Hosted<K>>, result: StepResult<K>) {
        self.carry_out(hosted, result.ready, CommitTimes::default());
        if result.start_writing {
            let write = Rc::clone(self).write(Rc::clone(hosted));
            drop(self.shard.runtime.spawn(TaskGroup::Requests, "coordinator records", write));
        }
        self.arm(hosted.deadline());
    }

    /// Carries out effects. `commit` is the group commit that they have waited for.
    fn carry_out(&self, hosted: &Hosted<K>, ready: Vec<Output<K>>, commit: CommitTimes) {
        for output in ready {
            match output {
                Output::Response(token, target, response) => self.reply(token, target, Ok(response), commit),
                Output::Order(order) => {
                    if let Some(on_order) = &*self.on_order.borrow() {
                        on_order(hosted.id, order);
                    }
                }
            }
        }
    }

    /// Appends batches to the log until none is left.
    async fn write(self: Rc<Self>, hosted: Rc<Hosted<K>>) {
        // Let other tasks add their records to the same batch.
        self.shard.runtime.yield_now().await;
        loop {
            let appends = self.append_batches(&hosted);
            if appends.is_empty() {
                return;
            }
            let mut refused = None;
            for append in appends {
                match self.wait_for_commit(&hosted, append).await {
                    Ok(commit) => self.carry_out(&hosted, hosted.committed(), commit),
                    Err(error) => {
                        if let Some(Refused { large, others }) = hosted.unload() {
                            self.reply_errors(large, refusal(error.code));
                            self.reply_errors(others, refusal_of_others(error.code));
                        }
                        refused = Some(error);
                    }
                }
            }
            if let Some(error) = refused {
                let index = hosted.id.index.0;
                if error.code == ErrorCode::NotLeaderOrFollower {
                    // The metadata that name the new leader are about to arrive. They end the load.
                    tracing::debug!(index, "another broker runs the {} coordinator from now on", K::NAME);
                } else {
                    tracing::warn!(
                        index,
                        "failed to append records of the {} coordinator; reloading it: {error}",
                        K::NAME
                    );
                }
                self.spawn_load(Rc::clone(&hosted));
                return;
            }
        }
    }

    fn refuses_writes(&self, id: PartitionId) -> bool {
        let Shard { controller, write_refusals, config, .. } = &*self.shard;
        controller.look(|image| write_refusals.of_id(config, image, id).is_some())
    }

    /// Waits for the commit of a batch. While other replicas take too long, asks the clients that wait for it to try
    /// again. The records stay, and so does the state that has them.
    async fn wait_for_commit(
        &self,
        hosted: &Hosted<K>,
        append: impl Future<Output = Result<CommitTimes, AppendError>>,
    ) -> Result<CommitTimes, AppendError> {
        let is_alone = !hosted.has_replicas.get();
        if is_alone && !self.refuses_writes(hosted.id) {
            return append.await;
        }
        let runtime = &self.shard.runtime;
        let mut append = pin!(async {
            let times = append.await?;
            // The high watermark of a single replica waits for nobody, but `min.insync.racks` holds for it, too.
            while is_alone && self.refuses_writes(hosted.id) {
                if self.shard.image().partition(hosted.id).is_none_or(|known| known.leader != self.shard.node_id()) {
                    return Err(AppendError::new(ErrorCode::NotLeaderOrFollower, "another broker leads"));
                }
                self.shard.controller.changed().await;
            }
            Ok(times)
        });
        let mut is_known = false;
        loop {
            if let Either::Left((done, _)) = select(append.as_mut(), pin!(runtime.sleep(REPLICATED_WITHIN))).await {
                return done;
            }
            if !std::mem::replace(&mut is_known, true) {
                let index = hosted.id.index.0;
                tracing::warn!(index, "the {} coordinator timed out waiting for the replicas of {}", K::NAME, K::TOPIC);
            }
            self.reply_errors(hosted.take_stalled(), ErrorCode::CoordinatorNotAvailable);
        }
    }

    /// Appends the next batches, and in the same call the records that may be joined to them. Each future returns the commit
    /// times of its batch.
    fn append_batches(
        self: &Rc<Self>,
        hosted: &Rc<Hosted<K>>,
    ) -> Vec<impl Future<Output = Result<CommitTimes, AppendError>> + 'static> {
        // If another broker has led the partition meanwhile, what this state machine knows is out of date.
        self.follow_image();
        let store = &self.shard.store;
        let origin = AppendOrigin { acks: Acks::All, now_ms: self.shard.runtime.wall_ms() };
        let mut appends = Vec::new();
        loop {
            let writes = hosted.next_batches();
            let before = store.log(hosted.id).appended_end();
            let count = writes.len();
            for write in writes {
                let guard = write.transaction.and_then(|transaction| transaction.guard);
                let txn = TxnAppend { guard, by_coordinator: true };
                let appended = self.shard.runtime.now();
                store.log(hosted.id).favour(appended);
                let append = store.log(hosted.id).append(Append::batch(write.records, origin, txn).until_offline());
                appends.push(async move {
                    append.await.map(|(_, times)| CommitTimes { entered: times.entered.max(appended), ..times })
                });
            }
            let accepted = before.is_some() && store.log(hosted.id).appended_end() > before;
            if count != 1 || !accepted || !self.join_outputs(hosted) {
                return appends;
            }
        }
    }

    /// Carries out the effects of the batch that was just appended, if their records can be joined to its group commit.
    /// Returns true if the state machine got events from these effects.
    fn join_outputs(self: &Rc<Self>, hosted: &Rc<Hosted<K>>) -> bool {
        let store = &self.shard.store;
        let mut left = Vec::new();
        let mut events = Vec::new();
        for output in hosted.take_last_outputs() {
            match output {
                Output::Response(token, ReplyTarget::Append(on_reply), response) => {
                    let AppendOnReply { mut partitions, bytes, append } = on_reply;
                    partitions.push(hosted.id);
                    if store.can_join(&partitions, bytes) {
                        append(Ok(response));
                        store.join(&partitions, bytes);
                    } else {
                        partitions.pop();
                        let target = ReplyTarget::Append(AppendOnReply { partitions, bytes, append });
                        left.push(Output::Response(token, target, response));
                    }
                }
                Output::Order(order) => {
                    match self.join_order.borrow().as_ref().and_then(|join| join(hosted.id, &order)) {
                        Some(event) => events.push(event),
                        None => left.push(Output::Order(order)),
                    }
                }
                response @ Output::Response(..) => left.push(response),
            }
        }
        hosted.put_back(left);
        let any_event = !events.is_empty();
        events.into_iter().for_each(|event| self.step(hosted, Input::Notice(event)));
        any_event
    }

    fn reply_errors(&self, waiting: Vec<(Token, ReplyTarget<K::Response>)>, code: ErrorCode) {
        for (token, target) in waiting {
            self.reply_error(token, target, code);
        }
    }

    /// Wakes the timer if the deadline is earlier than the one it waits for.
    fn arm(&self, deadline: Option<i64>) {
        if let Some(deadline) = deadline
            && self.armed.get().is_none_or(|armed| deadline < armed)
        {
            self.rearmed.notify_all();
        }
    }

    /// Runs the timer of all coordinators of the shard. It waits for the earliest deadline. If that deadline is
    /// postponed meanwhile, the timer wakes once without effect.
    async fn run_timer(self: Rc<Self>) {
        let mut not_before = i64::MIN;
        loop {
            let earliest = self.hosted.borrow().values().filter_map(|h| h.deadline()).min();
            let now = self.now().monotonic_ms;
            let Some(at) = earliest else {
                self.armed.set(None);
                self.rearmed.notified().await;
                continue;
            };
            let at = at.max(not_before);
            if at > now {
                self.armed.set(Some(at));
                let wait = Duration::from_millis(at.abs_diff(now));
                if let Either::Left(_) =
                    select(pin!(self.rearmed.notified()), pin!(self.shard.runtime.sleep(wait))).await
                {
                    continue;
                }
            }
            let now = self.now().monotonic_ms;
            // Wait at least a millisecond, so that a deadline that stays in the past cannot keep the core busy.
            not_before = now + 1;
            let due: Vec<Rc<Hosted<K>>> = {
                let hosted = self.hosted.borrow();
                hosted.values().filter(|h| h.deadline().is_some_and(|at| at <= now)).cloned().collect()
            };
            for hosted in due {
                self.step(&hosted, Input::Tick { monotonic_ms: self.now().monotonic_ms });
                self.shard.runtime.yield_if_due().await;
            }
        }
    }

    /// Waits until the node stops, then answers all waiting requests with `NOT_COORDINATOR`.
    async fn stop_with_node(self: Rc<Self>) {
        self.shard.shutdown.requested().await;
        self.stopped.set(true);
        let all = std::mem::take(&mut *self.hosted.borrow_mut());
        for hosted in all.into_values() {
            self.reply_errors(hosted.close(), ErrorCode::NotCoordinator);
        }
        // Dropping the senders ends the calls to other shards with the same error.
        let remote_calls = std::mem::take(&mut *self.remote_calls.borrow_mut());
        drop(remote_calls);
    }
}

/// Returns the error for clients when the log refuses records, as in Kafka's coordinator.
const fn refusal(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge | ErrorCode::InvalidFetchSize => {
            ErrorCode::UnknownServerError
        }
        ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        _ => ErrorCode::CoordinatorNotAvailable,
    }
}

/// Returns the error for clients whose own records the log has not refused. They try again; after
/// `UNKNOWN_SERVER_ERROR`, consumers would end.
const fn refusal_of_others(code: ErrorCode) -> ErrorCode {
    match refusal(code) {
        ErrorCode::UnknownServerError => ErrorCode::NotCoordinator,
        code => code,
    }
}
