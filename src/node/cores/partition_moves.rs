//! Moves a partition from one shard to another while clients use it. Their requests are delayed a little; no request fails.
//!
//! ```text
//! shard 0                          every shard                 A, the owner of p           B, the new owner of p
//! Close(p)                     →   new requests for p wait; earlier ones are finished
//! HandOver(p)                  →                               all records of p in segments,
//!                                                              the journal forgets p
//! Expect(p)                    →                                                           keeps the state of p
//! record: B owns p; new image  →   applied, published                                      opens p when asked
//! TakeOver(p)                  →                                                           loads p
//! Open(p)                      →   waiting requests go to B
//! ```
//!
//! No request for p is under way when its owner changes, so no request has to be forwarded, and the requests of a
//! connection keep their order. If a step fails or takes too long, A keeps p. The owner changes at one moment: when the
//! metadata record is committed. After an earlier crash p belongs to A, after a later one to B; in both cases all records of
//! p are in its segments.
//!
//! In a cluster, another node commits the record, and its answer may get lost. Neither core may use p until it is
//! certain which one owns it. The command itself may come late, even after this process has ended. So it names the
//! epoch of p before the move, and is refused if p has another one.
//!
//! A broker moves its own replica of a partition, as its leader or as a follower; the other replicas stay. Any change of
//! the leader or the in-sync replicas gives p another epoch, and so ends the move. The move itself begins a new leader
//! epoch, in which the followers fetch from the right core.

use super::messages::{MoveStep, MoveStepResult, Reply, Request};
use crate::Shard;
use crate::controller_handle::{CONTROLLER_SHARD, ControllerHandle};
use coreline_cluster::controller::commands::may_move_replica;
use coreline_cluster::controller::node_messages::QuorumCall;
use coreline_cluster::controller::topic_cores::{MAX_CORES, TopicCores, limit};
use coreline_cluster::controller::{ClusterImage, Command, CommandError, Outcome, PartitionImage};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_io::{Runtime, TaskGroup};
use coreline_shards::ShardId;
use coreline_store::{Handed, Role, StoreError};
use futures_util::future::{Either, join_all, select};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// How long a move waits for current requests. After that the partition stays where it is.
const CLOSE_WITHIN: Duration = Duration::from_secs(5);
/// The pause before the controller is asked again what became of a move. One with a full disk refuses at once.
const ASK_AGAIN: Duration = Duration::from_millis(500);
/// How long a leader waits until its followers have all records, and how often it looks.
const REPLICATED_WITHIN: Duration = Duration::from_secs(1);
const LOOK_AGAIN: Duration = Duration::from_millis(1);

/// Moves a partition. Any shard may call this. Returns once the new owner has loaded the partition.
///
/// # Errors
/// As [`may_move_replica`]; `INVALID_REQUEST` if the topic would exceed its `coreline.max.cores`;
/// `NOT_LEADER_OR_FOLLOWER` for a partition of another broker; `REQUEST_TIMED_OUT` when there is no
/// active controller, another partition is being moved, or requests or followers of this one do not finish in time;
/// `KAFKA_STORAGE_ERROR` when the owner cannot flush the partition. The partition then stays where it was.
pub async fn move_partition(shard: &Rc<Shard>, partition: PartitionId, to: u16) -> Result<(), CommandError> {
    if shard.id == CONTROLLER_SHARD {
        return run_move(shard, partition, to).await;
    }
    match shard.mesh.call_long(CONTROLLER_SHARD, Request::MovePartition { partition, to }).await {
        Ok(Reply::Submitted(Ok(Outcome::Moved(moved)))) => moved,
        Ok(other) => unreachable!("expected the outcome of a move, got {other:?}"),
        Err(_) => Err(CommandError::stopping()),
    }
}

fn timed_out(partition: PartitionId) -> CommandError {
    let message = format!("requests for {partition} took longer than {CLOSE_WITHIN:?}");
    CommandError::new(ErrorCode::RequestTimedOut, message)
}

/// Runs a move, on the controller's shard.
pub async fn run_move(shard: &Rc<Shard>, partition: PartitionId, to: u16) -> Result<(), CommandError> {
    let image = shard.image();
    check_is_here(shard, &image, partition)?;
    let found = may_move_replica(&image, partition, shard.node_id(), to)?.clone();
    let owner = shard.core_of(&found);
    check_limit(&image, partition, shard.node_id(), owner.0, to)?;
    // A task of its own: the move must complete even if the caller is dropped.
    let this = Rc::clone(shard);
    let moving = shard.runtime.spawn(TaskGroup::Requests, "move partition", async move {
        let Some(_lock) = this.move_lock.try_acquire(1) else {
            let message = "another partition is being moved: only one move can run at a time, try again";
            return Err(CommandError::new(ErrorCode::RequestTimedOut, message));
        };
        let moved = run_steps(&this, partition, owner, &found, to).await;
        send_to_all(&this, || MoveStep::Open(partition)).await;
        match &moved {
            Ok(()) => tracing::info!(%partition, from = %owner, to, "partition moved"),
            Err(error) => tracing::warn!(%partition, from = %owner, to, %error, "failed to move partition"),
        }
        moved
    });
    moving.await
}

/// Refuses to move a partition of another broker, and says which one to ask.
fn check_is_here(shard: &Shard, image: &ClusterImage, partition: PartitionId) -> Result<(), CommandError> {
    match image.partition(partition).filter(|found| !found.is_on(shard.node_id())).map(|found| found.leader) {
        Some(leader) => {
            let message =
                format!("{} is on broker {leader}: send the request to that broker", image.partition_name(partition));
            Err(CommandError::new(ErrorCode::NotLeaderOrFollower, message))
        }
        None => Ok(()),
    }
}

/// Refuses a move that takes a topic to more cores than it may use. The controller must not check this: [`commit`] relies on
/// its refusals being final, and the limit may be raised before a delayed attempt arrives.
fn check_limit(
    image: &ClusterImage,
    partition: PartitionId,
    node: BrokerId,
    from: u16,
    to: u16,
) -> Result<(), CommandError> {
    let topic = image.topic_by_id(partition.topic);
    let Some((topic, limit)) = topic.and_then(|topic| Some((topic, limit(&topic.configs)?))) else { return Ok(()) };
    let cores = TopicCores::of(image, topic, node);
    if cores.allows(from, to) {
        return Ok(());
    }
    let in_use: Vec<String> = cores.in_use().map(|core| core.to_string()).collect();
    let message = format!(
        "{} cannot be moved to core {to}: its topic has {MAX_CORES}={limit}. Raise that, or choose a core that the topic \
         uses: {}",
        image.partition_name(partition),
        in_use.join(", ")
    );
    Err(CommandError::new(ErrorCode::InvalidRequest, message))
}

async fn run_steps(
    shard: &Rc<Shard>,
    partition: PartitionId,
    owner: ShardId,
    found: &PartitionImage,
    to: u16,
) -> Result<(), CommandError> {
    check_controller(shard).await?;
    let closing = send_to_all(shard, || MoveStep::Close { partition, owner });
    match select(pin!(closing), pin!(shard.runtime.sleep(CLOSE_WITHIN))).await {
        Either::Left((true, _)) => {}
        Either::Left((false, _)) => return Err(CommandError::stopping()),
        Either::Right(_) => return Err(timed_out(partition)),
    }
    let state = send(shard, owner, MoveStep::HandOver(partition)).await?.expect("HandOver gives the partition's state");
    let committed = async {
        let command = command_for(shard, partition, found, &state, to)?;
        send(shard, ShardId(to), MoveStep::Expect(partition, state)).await?;
        let core_of = |partition: &PartitionImage| shard.core_of(partition);
        commit(&shard.runtime, &shard.controller, core_of, partition, to, command).await
    };
    if let Err(error) = committed.await {
        send(shard, owner, MoveStep::TakeBack(partition)).await?;
        return Err(error);
    }
    // The new owner has the partition whether this message arrives or not. The call fails only if the node stops.
    let _ = send(shard, ShardId(to), MoveStep::TakeOver(partition)).await;
    Ok(())
}

/// Returns the command that moves a partition whose metadata were `found`, and which the old core has `handed` over.
fn command_for(
    shard: &Shard,
    partition: PartitionId,
    found: &PartitionImage,
    handed: &Handed,
    to: u16,
) -> Result<Command, CommandError> {
    let broker = shard.node_id();
    let partition_epoch = found.partition_epoch;
    let role = match found.replicas.len() {
        1 => Role::Alone,
        _ if found.leader == broker => Role::Leader,
        _ => Role::Follower,
    };
    // The old core may not have applied these metadata yet. If they change its role or epoch, it opens the partition again.
    if handed.leadership() != (role, found.leader_epoch) {
        let message = format!("the leader of {partition} has changed since its move began: try again");
        return Err(CommandError::new(ErrorCode::RequestTimedOut, message));
    }
    if role == Role::Alone {
        return Ok(Command::MovePartition { partition, partition_epoch: Some(partition_epoch), to });
    }
    let epoch = shard.image().last_epoch_of(broker).unwrap_or(-1);
    Ok(Command::MoveReplica { partition, partition_epoch, broker, epoch, to })
}

/// Checks that there is an active controller before clients have to wait for it.
async fn check_controller(shard: &Shard) -> Result<(), CommandError> {
    if shard.config.quorum.is_alone() {
        return Ok(());
    }
    match shard.controller.call_quorum_within(&shard.runtime, QuorumCall::Describe, CLOSE_WITHIN).await {
        Err(error) if error.code == ErrorCode::RequestTimedOut => {
            let message = "there is no active controller: the partition was not moved";
            Err(CommandError::new(error.code, message))
        }
        answer => answer.map(drop),
    }
}

/// Records the new owner in the metadata. Returns once it is certain whether that was done.
///
/// All attempts name the epoch of the partition before the move. So a controller that has looked at the partition and
/// refuses one of them refuses the earlier ones, too. Other errors, such as that of a full disk, say nothing of an
/// earlier attempt whose answer got lost: it may still arrive, and count.
async fn commit(
    runtime: &Runtime,
    controller: &ControllerHandle,
    core_of: impl Fn(&PartitionImage) -> ShardId,
    partition: PartitionId,
    to: u16,
    command: Command,
) -> Result<(), CommandError> {
    let mut is_in_doubt = false;
    let mut last_logged = String::new();
    loop {
        let (error, is_final) = match controller.submit(command.clone()).await {
            Ok(Outcome::Moved(Ok(()))) => return Ok(()),
            Ok(Outcome::Moved(Err(error))) => (error, true),
            Ok(other) => unreachable!("expected the outcome of a move, got {other:?}"),
            Err(error) => (error, false),
        };
        let image = controller.image();
        if image.partition(partition).is_some_and(|found| core_of(found) == ShardId(to)) {
            // By an earlier attempt, whose answer got lost.
            return Ok(());
        }
        is_in_doubt |= error.code == ErrorCode::RequestTimedOut;
        if is_final || !is_in_doubt {
            return Err(error);
        }
        if last_logged != error.message {
            tracing::warn!(%partition, "the outcome of the partition move is not known yet: {}", error.message);
            last_logged = error.message;
        }
        runtime.sleep(ASK_AGAIN).await;
    }
}

async fn send(shard: &Rc<Shard>, to: ShardId, step: MoveStep) -> MoveStepResult {
    match shard.mesh.call(to, Request::MoveStep(step)).await {
        Ok(Reply::MoveStep(result)) => result,
        Ok(other) => unreachable!("expected the result of a step, got {other:?}"),
        Err(_) => Err(CommandError::stopping()),
    }
}

/// Sends a step to every shard. Returns false if a shard did not carry it out, because the node stops.
async fn send_to_all(shard: &Rc<Shard>, step: impl Fn() -> MoveStep) -> bool {
    let results = join_all(ShardId::all(shard.shards).map(|to| send(shard, to, step()))).await;
    results.iter().all(Result::is_ok)
}

/// Carries out a step on this shard. `on_handed_over` is called when a partition has left this shard, and `on_staying` when
/// its move has failed.
pub async fn carry_out(
    shard: &Rc<Shard>,
    step: MoveStep,
    on_handed_over: impl Fn(PartitionId),
    on_staying: impl Fn(PartitionId),
) -> MoveStepResult {
    let gate = &shard.gate;
    let store = &shard.store;
    match step {
        MoveStep::Close { partition, owner } => {
            gate.close(partition);
            gate.requests_finished().await;
            // Messages keep their order: once the owner answers, it has received everything that was sent before.
            send(shard, owner, MoveStep::Barrier).await?;
        }
        MoveStep::Barrier => {}
        MoveStep::HandOver(partition) => {
            return hand_over(shard, partition, on_handed_over).await.inspect_err(|_| on_staying(partition));
        }
        MoveStep::TakeBack(partition) => {
            let image = shard.image();
            if image.partition(partition).is_some_and(|found| found.is_on(shard.node_id()) && !shard.owns(found)) {
                // Meanwhile the metadata have given it to another core.
                store.move_is_over(partition);
            } else {
                store.log(partition).take_back();
            }
            // This load uses the state that would have moved along. If the load fails, the next request loads without
            // that state.
            drop(store.log(partition).load_end_offsets().await);
            on_staying(partition);
        }
        MoveStep::Expect(partition, state) => store.expect(partition, *state).await,
        MoveStep::TakeOver(partition) => drop(store.log(partition).load_end_offsets().await),
        MoveStep::Open(partition) => {
            store.move_is_over(partition);
            if !store.log(partition).is_here()
                && shard.image().partition(partition).is_some_and(|found| shard.owns(found))
            {
                // A node that stops publishes no more metadata, so requests still come here.
                store.log(partition).moves_away();
            }
            gate.open(partition);
        }
    }
    Ok(None)
}

async fn hand_over(shard: &Rc<Shard>, partition: PartitionId, on_handed_over: impl Fn(PartitionId)) -> MoveStepResult {
    wait_for_followers(shard, partition).await?;
    let Some(withdrawn) = shard.store.withdraw(partition) else {
        let message = format!("partition {partition} is no longer on this core");
        return Err(CommandError::new(ErrorCode::UnknownTopicOrPartition, message));
    };
    // Requests of other shards may still run although their clients have disconnected.
    let finished = pin!(shard.gate.remote_requests_finished());
    let too_long = pin!(shard.runtime.sleep(CLOSE_WITHIN));
    if let Either::Right(_) = select(finished, too_long).await {
        shard.store.put_back(withdrawn);
        return Err(timed_out(partition));
    }
    let state = shard.store.hand_over(withdrawn).await;
    if state.is_ok() {
        on_handed_over(partition);
    }
    state.map(|state| Some(Box::new(state))).map_err(|error| {
        let may_pass = matches!(error, StoreError::Unsettled(_));
        CommandError::new(
            if may_pass { ErrorCode::RequestTimedOut } else { ErrorCode::KafkaStorageError },
            error.to_string(),
        )
    })
}

/// Waits until the followers of a partition that this broker leads have all its records. Producers that wait for them would
/// get an error otherwise.
async fn wait_for_followers(shard: &Shard, id: PartitionId) -> Result<(), CommandError> {
    let until = shard.runtime.now().plus(REPLICATED_WITHIN);
    let leads = || shard.image().partition(id).is_some_and(|p| p.leader == shard.node_id() && p.replicas.len() > 1);
    while leads() && shard.store.log(id).end_offsets().is_some_and(|ends| ends.high_watermark < ends.log_end) {
        if shard.runtime.now() >= until {
            let message = format!("the followers of {id} have not caught up within {REPLICATED_WITHIN:?}: try again");
            return Err(CommandError::new(ErrorCode::RequestTimedOut, message));
        }
        shard.runtime.sleep(LOOK_AGAIN).await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_cluster::controller::MetadataRecord;
    use coreline_cluster::controller::commands::may_move;
    use coreline_formats::ids::{PartitionIndex, TopicId};
    use coreline_io::sim::{SimOptions, SimWorld};
    use futures_util::future::LocalBoxFuture;
    use std::cell::{OnceCell, RefCell};
    use std::collections::VecDeque;
    use std::sync::Arc;
    use uuid::Uuid;

    const PARTITION: PartitionId = PartitionId { topic: TopicId(Uuid::from_u128(1)), index: PartitionIndex(0) };
    /// The epoch of the partition before the move.
    const EPOCH: i32 = 7;

    /// Creates the image of a node with two cores and one partition, which is on core 0.
    fn image() -> ClusterImage {
        let (id, topic) = (BrokerId(1), PARTITION.topic);
        let partition =
            PartitionImage { leader: id, partition_epoch: EPOCH, replicas: [id].into(), ..PartitionImage::default() };
        let records = [
            MetadataRecord::ShardsChanged { broker: None, shards: 2 },
            MetadataRecord::TopicCreated { id: topic, name: "t".into() },
            MetadataRecord::PartitionsCreated { topic, first: PartitionIndex(0), partitions: vec![partition] },
        ];
        ClusterImage::from_records(1, &records)
    }

    /// Why the controller does not answer whether the partition has moved.
    #[derive(Clone, Copy, Debug)]
    enum Failure {
        /// The command gets lost, or comes late.
        Lost,
        /// The change is made, and the answer gets lost.
        Made,
        /// The disk is full.
        Full,
    }

    /// Creates the handle of a controller on another node whose first attempts fail. This node has its metadata only once
    /// an answer arrives.
    fn controller(failures: &[Failure]) -> ControllerHandle {
        let (failures, theirs) = (RefCell::new(VecDeque::from(failures.to_vec())), RefCell::new(image()));
        let own: Rc<OnceCell<ControllerHandle>> = Rc::default();
        let handle = Rc::clone(&own);
        let submit = move |command: Command| -> LocalBoxFuture<'static, _> {
            let Command::MovePartition { partition, partition_epoch, to } = command else {
                unreachable!("only moves: {command:?}")
            };
            assert_eq!(partition_epoch, Some(EPOCH));
            let (failure, mut theirs) = (failures.borrow_mut().pop_front(), theirs.borrow_mut());
            let outcome = may_move(&theirs, partition, to).map(drop);
            if outcome.is_ok() && matches!(failure, None | Some(Failure::Made)) {
                let PartitionId { topic, index } = partition;
                theirs.apply(&MetadataRecord::PartitionPlaced { topic, index, shard: to });
                theirs.index += 1;
            }
            let answer = match failure {
                Some(Failure::Full) => Err(CommandError::new(ErrorCode::KafkaStorageError, "the disk is full")),
                Some(_) => Err(CommandError::new(ErrorCode::RequestTimedOut, "the answer is lost")),
                None => {
                    handle.get().expect("it exists").publish(Arc::new(theirs.clone()));
                    Ok(Outcome::Moved(outcome))
                }
            };
            Box::pin(async move { answer })
        };
        let created = ControllerHandle::new(Arc::new(image()), submit, |_| unreachable!("nobody asks"));
        own.get_or_init(|| created).clone()
    }

    #[test]
    fn a_move_ends_once_it_is_certain_which_core_has_the_partition() {
        let world = SimWorld::new(1, SimOptions::default());
        let runtime = world.node("broker").runtime();
        let core_of = |partition: &PartitionImage| ShardId(partition.core(2));
        for (failures, to, expected) in [
            (vec![], 1, Ok(())),
            (vec![Failure::Made], 1, Ok(())),
            (vec![Failure::Lost, Failure::Lost, Failure::Made, Failure::Lost], 1, Ok(())),
            (vec![Failure::Lost], 2, Err(ErrorCode::InvalidRequest)),
            // Nothing is in doubt, so clients need not wait.
            (vec![Failure::Full], 1, Err(ErrorCode::KafkaStorageError)),
            // The first attempt may still arrive.
            (vec![Failure::Lost, Failure::Full], 1, Ok(())),
        ] {
            let controller = controller(&failures);
            let command = Command::MovePartition { partition: PARTITION, partition_epoch: Some(EPOCH), to };
            let moved = world.block_on(commit(&runtime, &controller, core_of, PARTITION, to, command));
            assert_eq!(moved.map_err(|error| error.code), expected, "{failures:?}");
            let place = controller.image().topic("t").expect("there").partitions[0].shard;
            assert_eq!(place, u16::from(expected.is_ok()), "{failures:?}");
        }
    }
}
