//! The coordinator of one partition: its state machine, the requests that wait for it, and the batches of its records. No
//! I/O and no clock.
//!
//! The records of one step are written in one batch, so a crash preserves all of them or none. Only records that are
//! valid independently, such as the deletions of many offsets, can span several batches.

use super::backlog::{Backlog, Input};
use super::failed_ids::FailedIds;
use super::kind::{EffectsOf, Kind};
use super::reply_target::ReplyTarget;
use bytes::BytesMut;
use coreline_coordinators::coordinator::{Effects, InTransaction, Now, Record, Token};
use coreline_formats::cold::Order as _;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_formats::log::batch::{BatchBuilder, HEADER_LEN, TRANSACTIONAL};
use coreline_io::sync::Notify;
use coreline_security::time_quota::TimeQuota;
use coreline_shards::activity::Work;
use std::cell::{Cell, RefCell};
use std::collections::{HashMap, VecDeque};

/// The largest size of a batch with the records of several steps, in bytes of records; less if the topic's
/// `max.message.bytes` is less. The records of a single step share a batch, unless the step divides them. If that batch
/// is too large, the log refuses it.
const BATCH_BYTES: usize = 512 << 10;
/// While other replicas do not get the records, this many bytes may wait. More requests are refused, so that a failure
/// that lasts does not fill the memory.
const STALLED_BYTES_MAX: usize = 1 << 20;
/// If more wait, heartbeats are refused, too, and the groups lose their members. Hardly any heartbeat adds records, but
/// a member may change its subscription with each.
const STALLED_BYTES_MAX_OF_HEARTBEATS: usize = 16 << 20;
/// How many records of a long step are added to batches without a pause.
const RECORDS_AT_ONCE: usize = 2048;
/// The largest size of a record in a batch besides its key and value.
const RECORD_OVERHEAD: usize = 32;

/// An effect of a step that takes place once the records before it are committed.
pub(super) enum Output<K: Kind> {
    /// A response to send.
    Response(Token, ReplyTarget<K::Response>, K::Response),
    /// An order of the state machine to carry out.
    Order(K::Order),
}

/// The result of a step.
pub(super) struct StepResult<K: Kind> {
    /// Effects that need not wait for a commit.
    pub(super) ready: Vec<Output<K>>,
    /// True if a batch waits and no task writes batches. The caller then starts this task.
    pub(super) start_writing: bool,
}

/// What has become of an input.
pub(super) enum Stepped<K: Kind> {
    /// The state machine has handled it.
    Short(StepResult<K>),
    /// The state machine is in the step. The caller runs that, and [gives it back](Hosted::take_back).
    Long(Box<LongStep<K>>),
}

/// A step for a helper thread.
pub(super) struct LongStep<K: Kind> {
    /// The number of the load that has created the state machine.
    pub(super) load: u64,
    pub(super) name: Work,
    pub(super) quota: TimeQuota,
    pub(super) now: Now,
    pub(super) run: Box<dyn FnOnce() -> Outcome<K> + Send>,
}

/// The state machine after a long step, the [leading](Effects::take_leading) records of the step, and its other effects.
type Outcome<K> = (Box<<K as Kind>::Machine>, Vec<EffectsOf<K>>, EffectsOf<K>);

/// The coordinator of one partition that this shard owns.
pub(super) struct Hosted<K: Kind> {
    pub(super) id: PartitionId,
    pub(super) leader_epoch: i32,
    /// Other brokers have replicas of the partition. What is committed then depends on them, too.
    pub(super) has_replicas: Cell<bool>,
    /// Notified when the high watermark has moved during a load, and when the partition has left this shard.
    pub(super) moved: Notify,
    pub(super) failed: FailedIds,
    state: RefCell<State<K>>,
    /// The number of completed loads.
    loads: Cell<u64>,
    /// The next deadline of the state machine, in monotonic milliseconds.
    deadline: Cell<Option<i64>>,
    /// The largest size of a batch with records of several steps.
    batch_bytes: Cell<usize>,
    /// The largest size of any batch.
    batch_bytes_max: Cell<usize>,
}

enum State<K: Kind> {
    /// The state machine is being loaded. The events are handled afterwards.
    Loading(Vec<K::Event>),
    Active(Box<Active<K>>),
    /// The partition has left this shard.
    Closed,
}

struct Active<K: Kind> {
    /// `None` during a long step.
    machine: Option<Box<K::Machine>>,
    /// Present from the start of a long step until nothing waits any more.
    backlog: Option<Backlog<K>>,
    /// Requests without a response yet. A token is removed when the state machine has responded or the client has
    /// disconnected.
    waiting: HashMap<Token, ReplyTarget<K::Response>>,
    /// Batches that are not written yet. Only the last one takes more records.
    batches: VecDeque<Batch<K>>,
    /// For each batch that is being written, in order: the effects that wait for its commit.
    in_flight: VecDeque<Vec<Output<K>>>,
    /// True if a task writes batches, or was started for that.
    writing: bool,
    /// True while other replicas take too long to get a batch.
    is_stalled: bool,
    /// Requests whose records may be too large for the log. Cleared once nothing waits for a commit.
    large: Vec<Token>,
}

/// The requests that wait when the log refuses records.
pub(super) struct Refused<K: Kind> {
    /// Those whose own records may be too large for the log.
    pub(super) large: Vec<(Token, ReplyTarget<K::Response>)>,
    /// Those that the state machine only forgets.
    pub(super) others: Vec<(Token, ReplyTarget<K::Response>)>,
}

struct Batch<K: Kind> {
    builder: BatchBuilder,
    transaction: Option<InTransaction>,
    bytes: usize,
    /// The effects that wait for the commit of this batch.
    after: Vec<Output<K>>,
}

/// A batch for the log.
pub(super) struct Write {
    pub(super) records: BytesMut,
    /// Present if the batch is part of a transaction.
    pub(super) transaction: Option<InTransaction>,
}

impl<K: Kind> Hosted<K> {
    /// Creates a coordinator that is not loaded yet.
    pub(super) fn new(id: PartitionId, leader_epoch: i32) -> Self {
        Self {
            id,
            leader_epoch,
            has_replicas: Cell::new(false),
            moved: Notify::default(),
            failed: FailedIds::default(),
            state: RefCell::new(State::Loading(Vec::new())),
            loads: Cell::new(0),
            deadline: Cell::new(None),
            batch_bytes: Cell::new(BATCH_BYTES),
            batch_bytes_max: Cell::new(usize::MAX),
        }
    }

    /// Limits batches to those that the log takes, of at most `bytes_max`.
    pub(super) fn limit_batches(&self, bytes_max: usize) {
        self.batch_bytes.set(BATCH_BYTES.min(bytes_max.saturating_sub(HEADER_LEN)));
        self.batch_bytes_max.set(bytes_max);
    }

    /// Passes the state machine to `look`, if it is loaded and on this shard.
    pub(super) fn look<T>(&self, look: impl FnOnce(&K::Machine) -> T) -> Option<T> {
        match &*self.state.borrow() {
            State::Active(active) => active.machine.as_deref().map(look),
            _ => None,
        }
    }

    pub(super) fn deadline(&self) -> Option<i64> {
        self.deadline.get()
    }

    pub(super) fn is_closed(&self) -> bool {
        matches!(*self.state.borrow(), State::Closed)
    }

    /// Installs a loaded state machine, and handles the effects of the load as those of a step. Also returns the events
    /// that arrived during the load. Returns `None` if the partition has left this shard.
    pub(super) fn activate(
        &self,
        machine: K::Machine,
        wall_ms: i64,
        effects: EffectsOf<K>,
    ) -> Option<(StepResult<K>, Vec<K::Event>)> {
        let mut state = self.state.borrow_mut();
        let State::Loading(kept) = &mut *state else { return None };
        let kept = std::mem::take(kept);
        self.deadline.set(K::next_deadline(&machine));
        self.loads.set(self.loads.get() + 1);
        let mut active = Box::new(Active {
            machine: Some(Box::new(machine)),
            backlog: None,
            waiting: HashMap::new(),
            batches: VecDeque::new(),
            in_flight: VecDeque::new(),
            writing: false,
            is_stalled: false,
            large: Vec::new(),
        });
        let result = active.take(wall_ms, effects, self.batch_bytes.get());
        *state = State::Active(active);
        Some((result, kept))
    }

    /// Records where the response to a request goes. Call this before the step that handles the request. If the state
    /// machine cannot take the request, the error holds the target.
    pub(super) fn add_target(
        &self,
        token: Token,
        target: ReplyTarget<K::Response>,
        is_heartbeat: bool,
    ) -> Result<(), (ReplyTarget<K::Response>, ErrorCode)> {
        let stalled_max = if is_heartbeat { STALLED_BYTES_MAX_OF_HEARTBEATS } else { STALLED_BYTES_MAX };
        match &mut *self.state.borrow_mut() {
            State::Active(active) if active.stalled_bytes() > stalled_max => {
                Err((target, ErrorCode::CoordinatorNotAvailable))
            }
            State::Active(active) if active.backlog.as_ref().is_some_and(Backlog::is_full) => {
                Err((target, ErrorCode::CoordinatorLoadInProgress))
            }
            State::Active(active) => {
                let before = active.waiting.insert(token, target);
                assert!(before.is_none(), "a token is used once");
                Ok(())
            }
            State::Loading(_) => Err((target, ErrorCode::CoordinatorLoadInProgress)),
            State::Closed => Err((target, ErrorCode::NotCoordinator)),
        }
    }

    /// Removes the target of a request that the state machine is not to answer. Returns it if there was no response yet.
    pub(super) fn remove_target(&self, token: Token) -> Option<ReplyTarget<K::Response>> {
        match &mut *self.state.borrow_mut() {
            State::Active(active) => active.waiting.remove(&token),
            _ => None,
        }
    }

    /// Returns true while inputs have to wait for a long step.
    pub(super) fn has_backlog(&self) -> bool {
        matches!(&*self.state.borrow(), State::Active(active) if active.backlog.is_some())
    }

    /// Lets the state machine handle an input. Returns `None` if the state machine is not loaded, or the input has to wait.
    pub(super) fn step(&self, kind: &K, now: Now, input: Input<K>) -> Option<Stepped<K>> {
        if let State::Active(active) = &mut *self.state.borrow_mut()
            && let Some(backlog) = &mut active.backlog
        {
            backlog.push(input);
            // Otherwise the timer would fire again and again.
            self.deadline.set(self.deadline.get().filter(|_| !backlog.has_tick()));
            return None;
        }
        self.step_now(kind, now, input)
    }

    /// As [`Self::step`], for an input whose turn it is.
    pub(super) fn step_now(&self, kind: &K, mut now: Now, input: Input<K>) -> Option<Stepped<K>> {
        let mut state = self.state.borrow_mut();
        let State::Active(active) = &mut *state else { return None };
        let (event, quota) = match input {
            Input::Request(event, quota) => (event, quota),
            Input::Notice(event) => (event, TimeQuota::default()),
            Input::Tick { monotonic_ms } => {
                now.monotonic_ms = monotonic_ms;
                (K::tick(), TimeQuota::default())
            }
            Input::Visit(_) => return None,
        };
        let mut machine = active.machine.take().expect("inputs wait during a long step");
        let mut effects = Effects::within(self.batch_bytes_max.get());
        let Some((step, name)) = kind.detach(&machine, now, &event) else {
            kind.step(&mut machine, now, event, &mut effects);
            return Some(Stepped::Short(self.end_step(active, machine, now.wall_ms, effects)));
        };
        active.backlog.get_or_insert_with(Backlog::new);
        let run = Box::new(move || {
            step(&mut machine, now, event, &mut effects);
            (machine, effects.take_leading(RECORDS_AT_ONCE), effects)
        });
        Some(Stepped::Long(Box::new(LongStep { load: self.loads.get(), name, quota, now, run })))
    }

    fn end_step(
        &self,
        active: &mut Active<K>,
        machine: Box<K::Machine>,
        wall_ms: i64,
        effects: EffectsOf<K>,
    ) -> StepResult<K> {
        let has_tick = active.backlog.as_ref().is_some_and(Backlog::has_tick);
        self.deadline.set(K::next_deadline(&machine).filter(|_| !has_tick));
        self.failed.follow(K::unreadable(&machine));
        active.machine = Some(machine);
        active.take(wall_ms, effects, self.batch_bytes.get())
    }

    /// Adds leading records of a long step. Returns `None` if the state machine of that load has been given up meanwhile.
    pub(super) fn add_leading(&self, load: u64, wall_ms: i64, effects: EffectsOf<K>) -> Option<StepResult<K>> {
        let mut state = self.state.borrow_mut();
        let State::Active(active) = &mut *state else { return None };
        (self.loads.get() == load).then(|| active.take(wall_ms, effects, self.batch_bytes.get()))
    }

    /// Ends a long step. Returns `None` if the state machine of that load has been given up meanwhile.
    pub(super) fn take_back(
        &self,
        load: u64,
        machine: Box<K::Machine>,
        wall_ms: i64,
        effects: EffectsOf<K>,
    ) -> Option<StepResult<K>> {
        let mut state = self.state.borrow_mut();
        let State::Active(active) = &mut *state else { return None };
        (self.loads.get() == load).then(|| self.end_step(active, machine, wall_ms, effects))
    }

    /// Takes the next input that waits for the state machine of a load. After `None`, inputs no longer wait.
    pub(super) fn next_input(&self, load: u64) -> Option<Input<K>> {
        let mut state = self.state.borrow_mut();
        let State::Active(active) = &mut *state else { return None };
        let input = active.backlog.as_mut().filter(|_| self.loads.get() == load)?.pop();
        if input.is_none() {
            active.backlog = None;
        }
        input
    }

    /// Keeps an event while the state machine is loaded. Otherwise returns the event.
    pub(super) fn keep_while_loading(&self, event: K::Event) -> Option<K::Event> {
        match &mut *self.state.borrow_mut() {
            State::Loading(kept) => {
                kept.push(event);
                None
            }
            _ => Some(event),
        }
    }

    /// Notes that a load reads the log up to the current high watermark. Drops the events about what is below it: after
    /// the records that follow in the log, they might end the wrong transaction.
    pub(super) fn begin_replay(&self) {
        if let State::Loading(kept) = &mut *self.state.borrow_mut() {
            kept.retain(|event| !K::is_in_log(event));
        }
    }

    /// Returns the next batches. The caller appends them in order and without waiting in between. Returns no batch if
    /// none waits or the state machine is not loaded. The task that writes then ends, unless batches are still in
    /// flight.
    ///
    /// Several batches are returned only if all are part of transactions: if the log refuses one of them, the others stay
    /// valid. Batches that follow from effects joined to an accepted batch ([`Self::take_last_outputs`]) may also be appended
    /// before that batch is committed.
    pub(super) fn next_batches(&self) -> Vec<Write> {
        let mut state = self.state.borrow_mut();
        let State::Active(active) = &mut *state else { return Vec::new() };
        let mut writes: Vec<Write> = Vec::new();
        while let Some(batch) = active.batches.front() {
            if writes.last().is_some_and(|before| before.transaction.is_none() || batch.transaction.is_none()) {
                break;
            }
            let batch = active.batches.pop_front().expect("the front exists");
            active.in_flight.push_back(batch.after);
            let bytes = batch.builder.build(Offset(0), LeaderEpoch(0));
            let records = BytesMut::from(bytes::Bytes::from(bytes));
            writes.push(Write { records, transaction: batch.transaction });
        }
        active.writing = !active.in_flight.is_empty();
        writes
    }

    /// Takes the effects that wait for the batch that was appended last. The caller [puts back](Self::put_back) those that
    /// must go on waiting.
    pub(super) fn take_last_outputs(&self) -> Vec<Output<K>> {
        match &mut *self.state.borrow_mut() {
            State::Active(active) => active.in_flight.back_mut().map(std::mem::take).unwrap_or_default(),
            _ => Vec::new(),
        }
    }

    /// Puts back effects of [`Self::take_last_outputs`], before those that were added since.
    pub(super) fn put_back(&self, mut ready: Vec<Output<K>>) {
        if let State::Active(active) = &mut *self.state.borrow_mut()
            && let Some(last) = active.in_flight.back_mut()
        {
            ready.append(last);
            *last = ready;
        }
    }

    /// Records that the first batch in flight is committed. Returns the effects that waited for it.
    pub(super) fn committed(&self) -> Vec<Output<K>> {
        match &mut *self.state.borrow_mut() {
            State::Active(active) => {
                active.is_stalled = false;
                active.in_flight.pop_front().expect("a batch was in flight")
            }
            _ => Vec::new(),
        }
    }

    /// Takes the requests whose responses wait for a commit, because other replicas take too long. Orders go on
    /// waiting.
    pub(super) fn take_stalled(&self) -> Vec<(Token, ReplyTarget<K::Response>)> {
        let mut state = self.state.borrow_mut();
        let State::Active(active) = &mut *state else { return Vec::new() };
        let Active { in_flight, batches, is_stalled, .. } = &mut **active;
        *is_stalled = true;
        let mut stalled = Vec::new();
        for outputs in in_flight.iter_mut().chain(batches.iter_mut().map(|batch| &mut batch.after)) {
            for output in std::mem::take(outputs) {
                match output {
                    Output::Response(token, target, _) => stalled.push((token, target)),
                    order @ Output::Order(_) => outputs.push(order),
                }
            }
        }
        stalled
    }

    /// Drops the state machine after the log has refused records; the caller loads it again. Returns the waiting
    /// requests, or `None` if the state machine was not loaded.
    pub(super) fn unload(&self) -> Option<Refused<K>> {
        let mut state = self.state.borrow_mut();
        if !matches!(*state, State::Active(_)) {
            return None;
        }
        let State::Active(mut active) = std::mem::replace(&mut *state, State::Closed) else {
            unreachable!("checked above")
        };
        self.deadline.set(None);
        *state = State::Loading(active.backlog.take().map(Backlog::into_notices).unwrap_or_default());
        let tokens = std::mem::take(&mut active.large);
        let (large, others) = active.into_targets().into_iter().partition(|(token, _)| tokens.contains(token));
        Some(Refused { large, others })
    }

    /// Drops the state machine, because the partition has left this shard or the node stops. Returns the waiting
    /// requests.
    pub(super) fn close(&self) -> Vec<(Token, ReplyTarget<K::Response>)> {
        self.deadline.set(None);
        self.moved.notify_all();
        match std::mem::replace(&mut *self.state.borrow_mut(), State::Closed) {
            State::Active(active) => active.into_targets(),
            _ => Vec::new(),
        }
    }
}

impl<K: Kind> Active<K> {
    /// Returns the size of the records that wait because other replicas take too long.
    fn stalled_bytes(&self) -> usize {
        if self.is_stalled { self.batches.iter().map(|batch| batch.bytes).sum() } else { 0 }
    }

    fn take(&mut self, wall_ms: i64, effects: EffectsOf<K>, batch_bytes: usize) -> StepResult<K> {
        if self.batches.is_empty() && self.in_flight.is_empty() {
            self.large.clear();
        }
        let mut is_large = false;
        for part in effects.parts() {
            self.add_records(wall_ms, part, effects.transaction, batch_bytes);
            // Such a batch has only the records of this part.
            is_large |= self.batches.back().is_some_and(|batch| batch.bytes > batch_bytes);
        }
        let Effects { answers, orders, .. } = effects;
        if is_large {
            self.large.extend(answers.iter().map(|(token, _)| *token));
        }
        let mut ready: Vec<Output<K>> = Vec::with_capacity(answers.len() + orders.len());
        for (token, response) in answers {
            // Drop responses whose client has disconnected.
            ready.extend(self.waiting.remove(&token).map(|target| Output::Response(token, target, response)));
        }
        ready.extend(orders.into_iter().map(Output::Order));
        // Effects wait until all records before them are committed.
        let after = match (self.batches.back_mut(), &mut self.in_flight) {
            (Some(batch), _) => Some(&mut batch.after),
            (None, in_flight) => in_flight.back_mut(),
        };
        if let Some(after) = after {
            after.append(&mut ready);
        }
        let start_writing = !self.batches.is_empty() && !std::mem::replace(&mut self.writing, true);
        StepResult { ready, start_writing }
    }

    /// Adds records to one batch. Those of a transaction get a batch of their own.
    fn add_records(
        &mut self,
        wall_ms: i64,
        records: &[Record],
        transaction: Option<InTransaction>,
        batch_bytes: usize,
    ) {
        let bytes: usize =
            records.iter().map(|r| r.key.len() + r.value.as_ref().map_or(0, |v| v.len()) + RECORD_OVERHEAD).sum();
        let joins = |batch: &Batch<K>| {
            transaction.is_none() && batch.transaction.is_none() && batch.bytes + bytes <= batch_bytes
        };
        if !self.batches.back().is_some_and(joins) {
            let builder = BatchBuilder::default();
            let builder = match &transaction {
                Some(of) => builder.producer(of.producer_id, of.producer_epoch, -1).attributes(TRANSACTIONAL),
                None => builder,
            };
            self.batches.push_back(Batch { builder, transaction, bytes: 0, after: Vec::new() });
        }
        let batch = self.batches.back_mut().expect("a batch was just added if there was none");
        batch.bytes += bytes;
        for record in records {
            batch.builder.push(wall_ms, Some(&record.key), record.value.as_deref());
        }
    }

    fn into_targets(self) -> Vec<(Token, ReplyTarget<K::Response>)> {
        let in_batches = self.batches.into_iter().flat_map(|batch| batch.after);
        let answered = self.in_flight.into_iter().flatten().chain(in_batches).filter_map(|ready| match ready {
            Output::Response(token, target, _) => Some((token, target)),
            Output::Order(_) => None,
        });
        let mut targets: Vec<_> = answered.chain(self.waiting).collect();
        targets.order_by_key(|(token, _)| *token);
        targets
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordinator::groups::GroupKind;
    use bytes::Bytes;
    use coreline_config::BrokerConfig;
    use coreline_coordinators::groups::config::GroupsConfig;
    use coreline_coordinators::groups::{Client, Coordinator, Event, LONG_STEP_ELEMENTS, Request};
    use coreline_io::sync::oneshot;
    use kafka_protocol::messages::leave_group_request::MemberIdentity;
    use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, GroupId, LeaveGroupRequest, TopicName};

    #[test]
    fn heartbeats_are_taken_until_much_more_waits_for_other_replicas() {
        for (bytes, taken) in [
            (STALLED_BYTES_MAX / 2, [true, true]),
            (STALLED_BYTES_MAX, [false, true]),
            (STALLED_BYTES_MAX_OF_HEARTBEATS, [false, false]),
        ] {
            let hosted = Hosted::<GroupKind>::new(PartitionId::default(), 0);
            let mut effects = Effects::default();
            effects.records.push(Record { key: Bytes::new(), value: Some(vec![0; bytes].into()) });
            let loaded = hosted.activate(Coordinator::new(GroupsConfig::default(), 1), 0, effects);
            assert!(loaded.is_some_and(|(result, _)| result.start_writing));
            assert!(hosted.take_stalled().is_empty(), "nobody waits yet");
            let takes = |is_heartbeat: bool| {
                let target = ReplyTarget::Local(oneshot().0);
                hosted.add_target(Token(u64::from(is_heartbeat)), target, is_heartbeat).is_ok()
            };
            assert_eq!([false, true].map(takes), taken, "{bytes} bytes");
        }
    }

    fn loaded(hosted: &Hosted<GroupKind>) -> Vec<Event> {
        hosted.activate(Coordinator::new(GroupsConfig::default(), 1), 0, Effects::default()).expect("it loads").1
    }

    /// Submits a LeaveGroup of unknown members, and returns what becomes of it.
    fn leave(hosted: &Hosted<GroupKind>, kind: &GroupKind, token: u64, members: usize) -> Option<Stepped<GroupKind>> {
        let request = LeaveGroupRequest::default().with_members(vec![MemberIdentity::default(); members]);
        assert!(hosted.add_target(Token(token), ReplyTarget::Local(oneshot().0), false).is_ok());
        let event = GroupKind::request(Token(token), Client::default(), Request::LeaveGroup(request));
        hosted.step(kind, Now::default(), Input::Request(event, TimeQuota::default()))
    }

    /// Returns a coordinator whose request 1 is a long step, with request 2, two ticks and a notice behind it.
    fn busy() -> (Hosted<GroupKind>, GroupKind, Box<LongStep<GroupKind>>) {
        let (hosted, kind) = (Hosted::new(PartitionId::default(), 0), GroupKind::new(&BrokerConfig::default()));
        loaded(&hosted);
        let Some(Stepped::Long(step)) = leave(&hosted, &kind, 1, LONG_STEP_ELEMENTS) else { panic!("it is long") };
        assert!(leave(&hosted, &kind, 2, 1).is_none() && hosted.look(|_| ()).is_none());
        for input in
            [Input::Tick { monotonic_ms: 0 }, Input::Tick { monotonic_ms: 0 }, Input::Notice(Event::TopicsChanged)]
        {
            assert!(hosted.step(&kind, Now::default(), input).is_none());
        }
        (hosted, kind, step)
    }

    fn is_answered(result: &StepResult<GroupKind>, token: u64) -> bool {
        matches!(result.ready[..], [Output::Response(answered, ..)] if answered == Token(token))
    }

    #[test]
    fn inputs_wait_for_a_long_step_in_their_order() {
        let (hosted, kind, step) = busy();
        let (machine, _, effects) = (step.run)();
        assert!(is_answered(&hosted.take_back(step.load, machine, 0, effects).expect("it is wanted"), 1));
        assert!(leave(&hosted, &kind, 3, 1).is_none(), "others came first");
        let inputs: Vec<_> = std::iter::from_fn(|| hosted.next_input(step.load)).collect();
        assert!(matches!(inputs[..], [Input::Request(..), Input::Tick { .. }, Input::Notice(_), Input::Request(..)]));
        assert!(matches!(leave(&hosted, &kind, 4, 1), Some(Stepped::Short(result)) if is_answered(&result, 4)));
    }

    #[test]
    fn a_tick_that_has_waited_ends_no_session_that_was_alive_when_it_came() {
        let (hosted, kind) = (Hosted::new(PartitionId::default(), 0), GroupKind::new(&BrokerConfig::default()));
        loaded(&hosted);
        let join = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId("g".into()))
            .with_member_id("m".into())
            .with_rebalance_timeout_ms(300_000)
            .with_subscribed_topic_names(Some(vec![TopicName("t".into())]))
            .with_topic_partitions(Some(Vec::new()));
        let event = GroupKind::request(Token(1), Client::default(), Request::ConsumerGroupHeartbeat(join));
        hosted.step(&kind, Now::default(), Input::Request(event, TimeQuota::default()));
        let later = Now { monotonic_ms: 100_000, wall_ms: 100_000 };
        let is_due_after_tick = |monotonic_ms| {
            hosted.step(&kind, later, Input::Tick { monotonic_ms });
            hosted.deadline().is_some_and(|deadline| deadline <= later.monotonic_ms)
        };
        assert!(is_due_after_tick(1000), "the session of 45 s is still open");
        assert!(!is_due_after_tick(later.monotonic_ms));
    }

    #[test]
    fn a_long_step_is_discarded_if_the_coordinator_is_loaded_again_meanwhile() {
        let (hosted, kind, step) = busy();
        let refused = hosted.unload().expect("it was loaded").others;
        assert_eq!(refused.iter().map(|(token, _)| token.0).collect::<Vec<_>>(), [1, 2]);
        assert!(matches!(loaded(&hosted)[..], [Event::TopicsChanged]));
        assert!(matches!(leave(&hosted, &kind, 3, LONG_STEP_ELEMENTS), Some(Stepped::Long(_))));
        assert!(leave(&hosted, &kind, 4, 1).is_none());
        let (machine, _, effects) = (step.run)();
        assert!(hosted.add_leading(step.load, 0, Effects::default()).is_none());
        assert!(hosted.take_back(step.load, machine, 0, effects).is_none());
        assert!(hosted.next_input(step.load).is_none() && hosted.has_backlog(), "that is the successor's");
    }
}
