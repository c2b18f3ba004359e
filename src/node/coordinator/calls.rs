//! Sends requests to coordinators, on this shard or another, and returns the replies to the callers.

use super::backlog::Input;
use super::kind::{ClientRequest, Kind, name_if_costly};
use super::reply_target::{AppendOnReply, ReplyTarget};
use super::{CallResult, Coordinators};
use crate::cores::messages::{CoordinatorMessage, CoordinatorReply};
use crate::net::timeline::RequestTimeline;
use coreline_coordinators::coordinator::{Client, InTransaction, Token};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::PartitionId;
use coreline_io::sync::{OneshotReceiver, oneshot};
use coreline_io::{Monotonic, TaskGroup};
use coreline_monitoring::latency::{Flush, Stage, Timeline};
use coreline_security::time_quota::TimeQuota;
use coreline_shards::{ShardId, activity};
use coreline_store::CommitTimes;
use std::rc::Rc;
use std::sync::Arc;

impl<K: Kind> Coordinators<K> {
    /// Sends a request to the coordinator of a group or transactional id and waits for the response.
    ///
    /// # Errors
    /// `NOT_COORDINATOR`, `COORDINATOR_LOAD_IN_PROGRESS` or `COORDINATOR_NOT_AVAILABLE`: the client tries again.
    /// `INVALID_PRODUCER_EPOCH`: the request has offsets of a producer that is fenced.
    /// `UNKNOWN_SERVER_ERROR`: the id has a record that cannot be decoded.
    pub async fn call(self: &Rc<Self>, id: &str, client: &Client, request: K::Request) -> CallResult<K> {
        self.start_call(id, client, request).await?.response().await
    }

    /// Sends a request to the coordinator of a group or transactional id. The coordinator gets the requests of one caller
    /// in the order of these calls.
    ///
    /// # Errors
    /// As [`Coordinators::call`].
    pub async fn start_call(
        self: &Rc<Self>,
        id: &str,
        client: &Client,
        request: K::Request,
    ) -> Result<PendingCall<K>, ErrorCode> {
        let (partition, shard) = self.find(id)?;
        self.start(partition, shard, client, request).await
    }

    /// Sends a request to the coordinator of a partition on this shard, and appends records that depend on the response.
    /// `append` gets the response and appends at most `bytes` to `partitions` before it returns. All of `partitions`
    /// must be on this shard.
    ///
    /// `append` may run before the response is committed. Its records are then joined to the same group commit, so neither
    /// `partitions` nor the coordinator's partition may have other replicas. Returns the result of `append`, or `None`
    /// when the node stops.
    pub(crate) async fn call_and_append<T: 'static>(
        self: &Rc<Self>,
        partition: PartitionId,
        request: K::Request,
        partitions: Vec<PartitionId>,
        bytes: usize,
        append: impl FnOnce(CallResult<K>) -> T + 'static,
    ) -> Option<T> {
        if self.stopped.get() {
            return Some(append(Err(ErrorCode::NotCoordinator)));
        }
        let token = self.new_token();
        let shard = self.shard.id;
        let (sender, receiver) = oneshot();
        let mut guard = CallGuard { coordinators: Rc::clone(self), token, partition, shard, answered: false };
        let append = Box::new(move |result| sender.send(append(result)));
        let target = ReplyTarget::Append(AppendOnReply { partitions, bytes, append });
        self.submit(partition, token, target, Client::default(), request, TimeQuota::default());
        let appended = receiver.await;
        guard.answered = true;
        appended
    }

    /// Asks all coordinators of this node on the shards that `covers` selects for their lists. Each lists some ids at a
    /// time, and other requests run in between: there may be thousands. `request` asks for the ids after one, and `take`
    /// gets the responses. It returns the id after which the coordinator has more.
    ///
    /// # Errors
    /// As [`Coordinators::call`], of any coordinator: clients would take a part of the list for the whole list.
    pub async fn list(
        self: &Rc<Self>,
        covers: impl Fn(ShardId) -> bool,
        client: &Client,
        request: impl Fn(Option<Arc<str>>) -> K::Request,
        mut take: impl FnMut(K::Response) -> Option<Arc<str>>,
    ) -> Result<(), ErrorCode> {
        let own = self.partitions().into_iter().filter(|(_, shard)| covers(*shard));
        let mut wanted: Vec<_> = own.map(|place| (place, None)).collect();
        while !wanted.is_empty() {
            // All coordinators are asked before the first answer is awaited: each may wait for a commit.
            let mut calls = Vec::with_capacity(wanted.len());
            for ((partition, shard), after) in std::mem::take(&mut wanted) {
                calls.push(((partition, shard), self.start(partition, shard, client, request(after)).await));
                self.shard.runtime.yield_if_due().await;
            }
            for (place, call) in calls {
                let result = async { call?.response().await }.await;
                match result {
                    Ok(response) => wanted.extend(take(response).map(|after| (place, Some(after)))),
                    // The partition has left this node meanwhile. Its new leader lists its ids.
                    Err(ErrorCode::NotCoordinator) if !self.partitions().iter().any(|(id, _)| *id == place.0) => {}
                    // It is still here: the node stops, or the coordinator is loaded again.
                    Err(ErrorCode::NotCoordinator) => return Err(ErrorCode::CoordinatorLoadInProgress),
                    Err(code) => return Err(code),
                }
                self.shard.runtime.yield_if_due().await;
            }
        }
        Ok(())
    }

    async fn start(
        self: &Rc<Self>,
        partition: PartitionId,
        shard: ShardId,
        client: &Client,
        request: K::Request,
    ) -> Result<PendingCall<K>, ErrorCode> {
        if self.stopped.get() {
            return Err(ErrorCode::NotCoordinator);
        }
        let token = self.new_token();
        let (sender, receiver) = oneshot();
        let timeline = self.shard.current_request.timeline();
        let guard = CallGuard { coordinators: Rc::clone(self), token, partition, shard, answered: false };
        let mut sent = None;
        let quota = TimeQuota::of_request();
        if shard == self.shard.id {
            self.submit(partition, token, ReplyTarget::Local(sender), client.clone(), request, quota);
        } else {
            sent = Some(self.shard.runtime.now());
            self.remote_calls.borrow_mut().insert(token, sender);
            let request = Box::new((client.clone(), request));
            let message = CoordinatorMessage::Request { token, partition, request, quota };
            if self.shard.mesh.post(shard, K::event(message)).await.is_err() {
                return Err(ErrorCode::NotCoordinator);
            }
        }
        Ok(PendingCall { receiver, guard, timeline, sent })
    }

    /// Returns a token that no shard has used before.
    fn new_token(&self) -> Token {
        let next = self.next_token.get();
        self.next_token.set(next + 1);
        Token(u64::from(self.shard.id.0) << 48 | next)
    }

    /// Handles a message of another shard.
    pub(crate) fn on_message(
        self: &Rc<Self>,
        from: ShardId,
        message: CoordinatorMessage<ClientRequest<K>, K::Response>,
    ) {
        match message {
            CoordinatorMessage::Request { token, partition, request, quota } => {
                let arrived = self.shard.runtime.now();
                let (client, request) = *request;
                // One from the same shard runs within its handler, which has a name.
                let work = name_if_costly::<K>(&client, &request);
                let target = ReplyTarget::Remote(from, arrived);
                let submit = || self.submit(partition, token, target, client, request, quota.clone());
                match work {
                    Some(work) => activity::step(&work, || self.shard.runtime.now().nanos, submit),
                    None => submit(),
                }
                quota.count_since(arrived.nanos, || self.shard.runtime.now().nanos);
            }
            CoordinatorMessage::Cancel { token, partition } => self.cancel(partition, token),
            CoordinatorMessage::Reply { token, reply } => {
                if let Some(sender) = self.remote_calls.borrow_mut().remove(&token) {
                    sender.send(*reply);
                }
            }
        }
    }

    fn submit(
        self: &Rc<Self>,
        partition: PartitionId,
        token: Token,
        target: ReplyTarget<K::Response>,
        client: Client,
        request: K::Request,
        quota: TimeQuota,
    ) {
        self.follow_image();
        let hosted = self.hosted.borrow().get(&partition).cloned();
        // Many responses come from memory alone, which a successor may have outdated.
        let hosted = hosted.filter(|_| !self.shard.is_in_doubt(partition));
        let Some(hosted) = hosted else { return self.reply_error(token, target, ErrorCode::NotCoordinator) };
        if K::id_of(&request).is_some_and(|id| hosted.failed.contains(id)) {
            return self.reply_error(token, target, ErrorCode::UnknownServerError);
        }
        if let Some(code) = K::transaction(&request).and_then(|transaction| self.refusal(partition, transaction)) {
            return self.reply_error(token, target, code);
        }
        match hosted.add_target(token, target, K::is_heartbeat(&request)) {
            Ok(()) => self.step(&hosted, Input::Request(K::request(token, client, request), quota)),
            Err((target, code)) => self.reply_error(token, target, code),
        }
    }

    /// Returns the error for a request whose records the log would refuse, which would have the state machine loaded again.
    pub(super) fn refusal(&self, partition: PartitionId, transaction: InTransaction) -> Option<ErrorCode> {
        let InTransaction { producer_id, producer_epoch, guard } = transaction;
        let code = self.shard.store.log(partition).check_txn_batch(producer_id, producer_epoch, guard).err()?;
        // Only a fenced producer must give up. Others try again, and hear from the transaction's coordinator what has happened.
        Some(if code == ErrorCode::InvalidProducerEpoch { code } else { ErrorCode::CoordinatorNotAvailable })
    }

    fn cancel(self: &Rc<Self>, partition: PartitionId, token: Token) {
        let hosted = self.hosted.borrow().get(&partition).cloned();
        if let Some(hosted) = hosted
            && hosted.remove_target(token).is_some()
        {
            self.step(&hosted, Input::Request(K::cancelled(token), TimeQuota::default()));
        }
    }

    pub(super) fn reply_error(&self, token: Token, target: ReplyTarget<K::Response>, code: ErrorCode) {
        self.reply(token, target, Err(code), CommitTimes::default());
    }

    /// Sends a reply. `commit` is the group commit that the reply has waited for.
    pub(super) fn reply(
        &self,
        token: Token,
        target: ReplyTarget<K::Response>,
        result: CallResult<K>,
        commit: CommitTimes,
    ) {
        match target {
            ReplyTarget::Local(sender) => {
                let arrived = Monotonic::default();
                let sent = Monotonic::default();
                sender.send(CoordinatorReply { result, arrived, commit, sent });
            }
            ReplyTarget::Append(on_reply) => (on_reply.append)(result),
            ReplyTarget::Remote(shard, arrived) => {
                let reply = Box::new(CoordinatorReply { result, arrived, commit, sent: self.shard.runtime.now() });
                self.post(shard, CoordinatorMessage::Reply { token, reply });
            }
        }
    }

    fn post(&self, to: ShardId, message: CoordinatorMessage<ClientRequest<K>, K::Response>) {
        let mesh = self.shard.mesh.clone();
        let _detached = self.shard.runtime.spawn(TaskGroup::Requests, "coordinator-event", async move {
            // The mesh is closed when the node stops. No caller waits then.
            let _ = mesh.post(to, K::event(message)).await;
        });
    }
}

/// A request that was sent to the coordinator. It arrives there before requests that are sent later.
pub struct PendingCall<K: Kind> {
    receiver: OneshotReceiver<CoordinatorReply<K::Response>>,
    guard: CallGuard<K>,
    /// The timeline of the client's request whose handler makes the call.
    timeline: Option<Rc<RequestTimeline>>,
    /// When the request was sent, if the coordinator is on another shard.
    sent: Option<Monotonic>,
}

impl<K: Kind> PendingCall<K> {
    /// Waits for the response, and adds the stages of the call to the timeline of the caller's request.
    ///
    /// # Errors
    /// As [`Coordinators::call`].
    pub async fn response(self) -> CallResult<K> {
        let timeline = self.timeline.clone();
        let (result, stages) = self.timed_response().await;
        if let (Some(timeline), Some(stages)) = (timeline, stages) {
            timeline.update(|timeline, work| stages.mark(timeline, work));
        }
        result
    }

    /// Waits for the response. Also returns the stages of the call, or `None` if the node stops.
    pub async fn timed_response(self) -> (CallResult<K>, Option<CallStages>) {
        let Self { receiver, mut guard, timeline: _, sent } = self;
        let reply = receiver.await;
        guard.answered = true;
        // The sender is dropped when the node stops.
        let Some(CoordinatorReply { result, arrived, commit, sent: returned }) = reply else {
            return (Err(ErrorCode::NotCoordinator), None);
        };
        let received = || guard.coordinators.shard.runtime.now();
        let hops = sent.map(|sent| Hops { sent, arrived, returned, received: received() });
        (result, Some(CallStages { hops, commit, shard: guard.shard }))
    }
}

/// The latency stages of a call.
pub struct CallStages {
    hops: Option<Hops>,
    commit: CommitTimes,
    /// The coordinator's shard.
    shard: ShardId,
}

/// The times at which a request and its reply left one shard and arrived at the other.
struct Hops {
    sent: Monotonic,
    arrived: Monotonic,
    returned: Monotonic,
    received: Monotonic,
}

impl CallStages {
    /// Adds the stages to a request's timeline. The remaining time counts as stage `work`. Of several calls at the same
    /// time, the slowest counts.
    pub fn mark(&self, timeline: &mut Timeline, work: Stage) {
        if let Some(Hops { sent, arrived, .. }) = &self.hops {
            timeline.mark(work, sent.nanos);
            timeline.mark(Stage::Hop, arrived.nanos);
        }
        let CommitTimes { entered, began, done, group, partitions, bytes, .. } = self.commit;
        if done > began {
            timeline.mark(work, entered.nanos);
            timeline.mark(Stage::Journal, began.nanos);
            timeline.mark(Stage::Device, done.nanos);
            let nanos = done.nanos - began.nanos;
            timeline.waited_on(Flush { shard: self.shard.0, group, partitions, bytes, nanos });
            timeline.mark(Stage::Replicas, self.commit.replicated.nanos);
        }
        if let Some(Hops { returned, received, .. }) = &self.hops {
            timeline.mark(work, returned.nanos);
            timeline.mark(Stage::Hop, received.nanos);
        }
    }
}

/// Cancels a call when its caller is dropped before the reply.
struct CallGuard<K: Kind> {
    coordinators: Rc<Coordinators<K>>,
    token: Token,
    partition: PartitionId,
    shard: ShardId,
    answered: bool,
}

impl<K: Kind> Drop for CallGuard<K> {
    fn drop(&mut self) {
        if self.answered {
            return;
        }
        let token = self.token;
        let partition = self.partition;
        if self.shard == self.coordinators.shard.id {
            self.coordinators.cancel(partition, token);
        } else {
            self.coordinators.remote_calls.borrow_mut().remove(&token);
            self.coordinators.post(self.shard, CoordinatorMessage::Cancel { token, partition });
        }
    }
}
