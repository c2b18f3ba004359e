//! A shard's access to the cluster's metadata: the newest image, and commands that change it.

mod audited_commands;
mod change_log;
mod controlled_shutdown_wait;
mod security_change_log;

use crate::cores::messages::{BrokerMesh, Reply, Request};
use audited_commands::Submitted;
use change_log::{Change, Requester};
use coreline_audit::{Changes, Recorder};
use coreline_cluster::controller::node_messages::{QuorumAnswer, QuorumCall};
use coreline_cluster::controller::{ClusterImage, Command, CommandError, Outcome};
use coreline_formats::error_code::ErrorCode;
use coreline_io::Runtime;
use coreline_io::sync::Notify;
use coreline_shards::{Mesh, ShardId};
use futures_util::future::{Either, LocalBoxFuture, select};
use std::cell::{Cell, OnceCell, RefCell};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The shard that runs the controller.
pub const CONTROLLER_SHARD: ShardId = ShardId(0);
/// How long the active controller may take to confirm that this broker has the newest metadata.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(1);

type Submit = Rc<dyn Fn(Command) -> LocalBoxFuture<'static, Result<Outcome, CommandError>>>;
type CallQuorum = Rc<dyn Fn(QuorumCall) -> LocalBoxFuture<'static, QuorumAnswer>>;
/// Returns the client whose request is being handled.
type FindRequester = Box<dyn Fn() -> Option<Requester>>;

/// The newest image on this shard, and the function that sends commands to the controller. Clones share both.
#[derive(Clone)]
pub struct ControllerHandle(Rc<Inner>);

struct Inner {
    image: RefCell<Arc<ClusterImage>>,
    changed: Notify,
    submit: Submit,
    call_quorum: CallQuorum,
    /// One for each service that clients of this node use.
    requesters: RefCell<Vec<FindRequester>>,
    audit: OnceCell<Recorder>,
    /// How often this node has gone on waiting for the successors of its leaders.
    late_hand_overs: Cell<u64>,
}

impl std::fmt::Debug for ControllerHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ControllerHandle").field("index", &self.0.image.borrow().index).finish_non_exhaustive()
    }
}

impl ControllerHandle {
    /// Creates the handle of the controller's own shard. It passes commands to `submit`, and calls of the quorum to
    /// `call_quorum`.
    pub fn new(
        image: Arc<ClusterImage>,
        submit: impl Fn(Command) -> LocalBoxFuture<'static, Result<Outcome, CommandError>> + 'static,
        call_quorum: impl Fn(QuorumCall) -> LocalBoxFuture<'static, QuorumAnswer> + 'static,
    ) -> Self {
        let image = RefCell::new(image);
        let changed = Notify::default();
        let requesters = RefCell::default();
        let submit = Rc::new(submit);
        let call_quorum = Rc::new(call_quorum);
        Self(Rc::new(Inner {
            image,
            changed,
            submit,
            call_quorum,
            requesters,
            audit: OnceCell::new(),
            late_hand_overs: Cell::new(0),
        }))
    }

    /// Lets the log name the clients that ask for changes. Call this once for each service that handles requests.
    pub fn name_requesters(&self, find: FindRequester) {
        self.0.requesters.borrow_mut().push(find);
    }

    /// Has all changes recorded in the audit log, if that is on.
    pub fn audit_to(&self, audit: Option<&Recorder>) {
        if let Some(audit) = audit {
            self.0.audit.get_or_init(|| audit.clone());
        }
    }

    /// Audits changes that the current request has made to this process only.
    pub fn audit(&self, changes: Changes) {
        if let Some(audit) = self.0.audit.get() {
            audit.changed(self.requester().as_ref(), changes);
        }
    }

    fn requester(&self) -> Option<Requester> {
        self.0.requesters.borrow().iter().find_map(|find| find())
    }

    /// Creates the handle of any other shard. It sends commands through the mesh.
    pub fn remote(image: Arc<ClusterImage>, mesh: Mesh<BrokerMesh>) -> Self {
        let other = mesh.clone();
        let submit = move |command: Command| -> LocalBoxFuture<'static, _> {
            let mesh = mesh.clone();
            Box::pin(async move {
                let is_single = is_single(&command);
                let request = Request::Submit(Box::new(command));
                let answered = match is_single {
                    true => mesh.call(CONTROLLER_SHARD, request).await,
                    false => mesh.call_long(CONTROLLER_SHARD, request).await,
                };
                match answered {
                    Ok(Reply::Submitted(result)) => result,
                    Ok(other) => unreachable!("expected the outcome of a command, got {other:?}"),
                    Err(_) => Err(CommandError::stopping()),
                }
            })
        };
        let call_quorum = move |call: QuorumCall| -> LocalBoxFuture<'static, _> {
            let mesh = other.clone();
            Box::pin(async move {
                match mesh.call_long(CONTROLLER_SHARD, Request::CallQuorum(Box::new(call))).await {
                    Ok(Reply::Quorum(answer)) => *answer,
                    Ok(other) => unreachable!("expected the state of the quorum, got {other:?}"),
                    Err(_) => Err(CommandError::stopping()),
                }
            })
        };
        Self::new(image, submit, call_quorum)
    }

    /// Has the leader of the metadata quorum answer a question or change the voters. Returns the state of the quorum
    /// afterwards.
    ///
    /// # Errors
    /// `NOT_CONTROLLER` when the node stops, `REQUEST_TIMED_OUT` when there is no leader, and the error of a refused change.
    pub async fn call_quorum(&self, call: QuorumCall) -> QuorumAnswer {
        let audited =
            self.0.audit.get().and_then(|audit| Submitted::of_call(audit, self.requester(), &call, &self.image()));
        let answer = self.pass_on_call(call).await;
        audited.into_iter().for_each(|audited| audited.end(answer.as_ref().map(|_| &Outcome::Done)));
        answer
    }

    /// Makes the call of another shard, which audits it. Otherwise as [`call_quorum`](Self::call_quorum).
    pub async fn pass_on_call(&self, call: QuorumCall) -> QuorumAnswer {
        let called = (self.0.call_quorum)(call);
        called.await
    }

    /// Calls the leader as [`call_quorum`](Self::call_quorum) does, but waits at most `within`.
    ///
    /// # Errors
    /// As [`call_quorum`](Self::call_quorum), and `REQUEST_TIMED_OUT` when there is no answer by then.
    pub async fn call_quorum_within(&self, runtime: &Runtime, call: QuorumCall, within: Duration) -> QuorumAnswer {
        match select(pin!(self.call_quorum(call)), pin!(runtime.sleep(within))).await {
            Either::Left((answer, _)) => answer,
            Either::Right(_) => {
                let message = format!("no active controller responded within {} ms", within.as_millis());
                Err(CommandError::new(ErrorCode::RequestTimedOut, message))
            }
        }
    }

    /// Returns true if the active controller confirms in time that no metadata is newer than `index`.
    pub async fn is_newest(&self, runtime: &Runtime, index: u64) -> bool {
        let quorum = self.call_quorum_within(runtime, QuorumCall::Describe, CONFIRMED_WITHIN).await;
        quorum.is_ok_and(|quorum| quorum.committed <= index)
    }

    /// Returns the newest image on this shard.
    pub fn image(&self) -> Arc<ClusterImage> {
        self.0.image.borrow().clone()
    }

    /// Reads the newest image on this shard, without sharing it.
    pub fn look<T>(&self, read: impl FnOnce(&ClusterImage) -> T) -> T {
        read(&self.0.image.borrow())
    }

    /// Submits a command and logs what it changed. Returns once the change is committed and every shard has applied it.
    ///
    /// # Errors
    /// `NOT_CONTROLLER` when the node stops, `KAFKA_STORAGE_ERROR` when the disk is full, `REQUEST_TIMED_OUT` when there
    /// is no leader in time, or when it is not certain whether the change was made. Errors of single topics are in the
    /// outcome.
    pub async fn submit(&self, command: Command) -> Result<Outcome, CommandError> {
        let change = Change::of(&command);
        let requester = self.requester();
        let audited = self.0.audit.get().and_then(|audit| {
            self.look(|image| Submitted::of(audit, requester.as_ref(), &command, change.as_ref(), image))
        });
        let outcome = self.carry_out(command).await;
        audited.into_iter().for_each(|audited| audited.end(outcome.as_ref()));
        let outcome = outcome?;
        if let Some(change) = change {
            change.log(&outcome, requester.as_ref());
        }
        Ok(outcome)
    }

    /// Submits a command of another shard, which logs it. Otherwise as [`submit`](Self::submit).
    ///
    /// # Errors
    /// As [`submit`](Self::submit).
    pub async fn carry_out(&self, command: Command) -> Result<Outcome, CommandError> {
        let submitted = (self.0.submit)(command);
        submitted.await
    }

    /// Submits a command as [`submit`](Self::submit) does, but waits at most `timeout_ms`.
    ///
    /// # Errors
    /// As [`submit`](Self::submit), and `REQUEST_TIMED_OUT` when the change is not complete by then. It may complete
    /// later, as in Kafka.
    pub async fn submit_within(
        &self,
        runtime: &Runtime,
        command: Command,
        timeout_ms: i32,
    ) -> Result<Outcome, CommandError> {
        let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
        let change = Change::of(&command);
        let requester = self.requester();
        match select(pin!(self.submit(command)), pin!(runtime.sleep(timeout))).await {
            Either::Left((done, _)) => done,
            Either::Right(_) => {
                if let Some(change) = change {
                    change.log_unfinished(requester.as_ref());
                }
                let message = format!(
                    "timed out after {timeout_ms} ms (timeout.ms of the request); the change may still be applied"
                );
                Err(CommandError::new(ErrorCode::RequestTimedOut, message))
            }
        }
    }

    /// Waits until this shard has all changes that were answered before, also those of other nodes.
    ///
    /// # Errors
    /// `REQUEST_TIMED_OUT` when no active controller has answered within `timeout_ms`, `NOT_CONTROLLER` when the node
    /// stops.
    pub async fn catch_up(&self, runtime: &Runtime, timeout_ms: i32) -> Result<(), CommandError> {
        // A command returns once this node has the metadata that it was checked against, even if it changes nothing.
        let nothing = Command::AlterConfigs { changes: Vec::new(), validate_only: true };
        match self.submit_within(runtime, nothing, timeout_ms).await {
            Err(error) if error.code == ErrorCode::RequestTimedOut => {
                Err(CommandError::new(error.code, "No active controller responded in time."))
            }
            done => done.map(drop),
        }
    }

    /// Publishes a newer image on this shard. An older image is ignored: the same image may arrive twice.
    pub fn publish(&self, image: Arc<ClusterImage>) {
        {
            let mut newest = self.0.image.borrow_mut();
            if image.index < newest.index {
                return;
            }
            *newest = image;
        }
        self.0.changed.notify_all();
    }

    /// Notes that this node goes on waiting for the successors of its leaders.
    pub fn hand_over_is_late(&self) {
        self.0.late_hand_overs.update(|count| count + 1);
    }

    /// Returns how often it has done so.
    pub(crate) fn late_hand_overs(&self) -> u64 {
        self.0.late_hand_overs.get()
    }

    /// Waits for the next image.
    pub async fn changed(&self) {
        self.0.changed.notified().await;
    }

    /// Returns the output of a future, or `None` as soon as the metadata make it obsolete, such as a call to a broker that no
    /// longer leads. A silent broker would hold that up until its timeout.
    pub async fn unless<T>(
        &self,
        is_obsolete: impl Fn(&ClusterImage) -> bool,
        future: impl Future<Output = T>,
    ) -> Option<T> {
        let mut future = pin!(future);
        while !self.look(&is_obsolete) {
            if let Either::Left((output, _)) = select(future.as_mut(), pin!(self.changed())).await {
                return Some(output);
            }
        }
        None
    }
}

/// Returns true for commands of which a shard sends one at a time. They need not wait behind those of clients, or behind
/// deletions of records: these may wait for a silent replica, which `AlterIsr` takes out of the ISR.
fn is_single(command: &Command) -> bool {
    matches!(
        command,
        Command::AlterIsr { .. }
            | Command::LoseRecords { .. }
            | Command::LoseReplicas { .. }
            | Command::DemoteReplicas { .. }
            | Command::ReportLogs { .. }
            | Command::RefuseTruncations { .. }
            | Command::RenewLeaderEpochs { .. }
            | Command::AllocateProducerIds
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_cluster::controller::node_messages::QuorumState;
    use coreline_io::sim::{SimOptions, SimWorld};

    #[test]
    fn a_command_times_out_after_the_timeout_of_its_request() {
        let world = SimWorld::new(1, SimOptions::default());
        let runtime = world.node("broker").runtime();
        let slow = runtime.clone();
        let submit = move |_| -> LocalBoxFuture<'static, _> {
            let done = slow.sleep(Duration::from_millis(20));
            Box::pin(async move {
                done.await;
                Ok(Outcome::Topics(Vec::new()))
            })
        };
        let handle = ControllerHandle::new(Arc::default(), submit, |_| unreachable!("nobody asks"));
        world.block_on(async {
            let command = || Command::DeleteTopics { topics: Vec::new() };
            assert!(handle.submit_within(&runtime, command(), 30).await.is_ok());
            for timeout_ms in [19, 0, -1] {
                let answer = handle.submit_within(&runtime, command(), timeout_ms).await;
                assert_eq!(answer.unwrap_err().code, ErrorCode::RequestTimedOut, "{timeout_ms} ms");
            }
        });
    }

    #[test]
    fn a_call_of_the_quorum_waits_only_so_long() {
        let world = SimWorld::new(1, SimOptions::default());
        let runtime = world.node("broker").runtime();
        let slow = runtime.clone();
        let call_quorum = move |_| -> LocalBoxFuture<'static, _> {
            let done = slow.sleep(Duration::from_millis(20));
            Box::pin(async move {
                done.await;
                Ok(QuorumState::default())
            })
        };
        let handle = ControllerHandle::new(Arc::default(), |_| unreachable!("nobody submits"), call_quorum);
        world.block_on(async {
            let call = |ms| handle.call_quorum_within(&runtime, QuorumCall::Describe, Duration::from_millis(ms));
            assert_eq!(call(30).await, Ok(QuorumState::default()));
            assert_eq!(call(19).await.unwrap_err().code, ErrorCode::RequestTimedOut);
        });
    }
}
