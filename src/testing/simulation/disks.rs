//! Servers with several disks: which seeds have them, what happens to one disk, and a client that moves replicas between them.

use crate::broker::DATA_DIR;
use crate::client::{Connection, Lost};
use crate::groups::text;
use crate::operator::Task;
use crate::producer::REQUEST_TIMEOUT;
use crate::scenario::{Fault, Scenario, pick};
use crate::world::{World, fail};
use coreline_formats::error_code::ErrorCode;
use coreline_io::sim::{DiskFaults, DiskOp, SimRng};
use kafka_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use kafka_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest, TopicName};
use std::rc::Rc;
use std::time::Duration;

pub(crate) const MOVER: &str = "disk-mover";
pub(crate) const DISK_A: &str = "/mnt/a/log";
pub(crate) const DISK_B: &str = "/mnt/b/log";
/// One in this many seeds has several disks.
const ONE_IN: u64 = 4;
/// Makes the generator of a seed differ from the one for its other choices.
const OWN: u64 = 0x6469_736b;

/// What is wrong with one disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sickness {
    /// All operations fail.
    Dead,
    /// As a frozen file system.
    Hung,
    Full,
    /// Each fsync takes this many milliseconds longer.
    Slow(u64),
}

impl Sickness {
    pub(crate) fn cause(self, faults: &mut DiskFaults, dir: &str) {
        let changes = [DiskOp::Write, DiskOp::Sync, DiskOp::Meta].into_iter();
        match self {
            Self::Dead => changes.chain([DiskOp::Read]).for_each(|op| faults.fail_every(op, dir)),
            Self::Hung => changes.for_each(|op| faults.stuck(op, dir)),
            Self::Full => faults.no_room(DiskOp::Write, dir),
            Self::Slow(millis) => faults.slow(DiskOp::Sync, dir, Duration::from_millis(millis)),
        }
    }
}

/// Gives the servers of some seeds several disks, or of all if that is `wanted`.
pub(crate) fn choose(seed: u64, mut scenario: Scenario, wanted: bool) -> Scenario {
    let rng = SimRng::new(seed ^ OWN);
    if !rng.one_in(ONE_IN) && !wanted {
        return scenario;
    }
    scenario.log_dirs = pick(&rng, &[&[DATA_DIR, DISK_A][..], &[DISK_A, DATA_DIR, DISK_B], &[DISK_A, DISK_B]]);
    scenario.disk_moves_us_max = pick(&rng, &[None, Some(2000), Some(20_000), Some(200_000)]);
    for _ in 0..rng.below(3) {
        let sickness =
            pick(&rng, &[Sickness::Dead, Sickness::Dead, Sickness::Hung, Sickness::Full, Sickness::Slow(400)]);
        scenario.add_fault(&rng, Fault::OneDisk(sickness));
    }
    scenario
}

/// Returns the log directories of a broker, with their replicas.
pub(crate) async fn describe(connection: &Connection) -> Result<Vec<DescribeLogDirsResult>, Lost> {
    Ok(connection.call(4, &DescribeLogDirsRequest::default().with_topics(None), REQUEST_TIMEOUT).await?.results)
}

/// Asks a broker to move a replica.
pub(crate) async fn request_move(
    connection: &Connection,
    (topic, index): (&str, i32),
    to: &str,
) -> Result<Option<ErrorCode>, Lost> {
    let topic = AlterReplicaLogDirTopic::default().with_name(TopicName(text(topic))).with_partitions(vec![index]);
    let dir = AlterReplicaLogDir::default().with_path(text(to)).with_topics(vec![topic]);
    let answer =
        connection.call(2, &AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]), REQUEST_TIMEOUT).await?;
    Ok(ErrorCode::from_code(answer.results[0].partitions[0].error_code))
}

/// Moves random replicas to random disks until the last fault.
pub(crate) async fn moves(world: Rc<World>, pause_us_max: u64) {
    let rng = world.rng();
    while !world.finishing.get() {
        world.doing(MOVER, "waiting");
        world.client.sleep(Duration::from_micros(rng.below(pause_us_max))).await;
        world.doing(MOVER, "moving");
        if let Ok(connection) = Connection::open(&world, MOVER).await {
            let _ = one(&world, &connection, &rng).await;
        }
    }
    world.done(MOVER);
}

async fn one(world: &World, connection: &Connection, rng: &SimRng) -> Result<(), Lost> {
    let dirs = describe(connection).await?;
    let topics = dirs.iter().flat_map(|dir| &dir.topics);
    let replicas: Vec<(&str, i32)> = topics
        .flat_map(|topic| topic.partitions.iter().map(|found| (topic.name.as_str(), found.partition_index)))
        .collect();
    if replicas.is_empty() {
        return Ok(());
    }
    let (replica, to) = (pick(rng, &replicas), pick(rng, world.scenario.log_dirs));
    let code = request_move(connection, replica, to).await?;
    world.trace(|| format!("{connection:?}: {replica:?} to {to}: {code:?}"));
    match code {
        Some(
            ErrorCode::None
            | ErrorCode::KafkaStorageError
            | ErrorCode::ReplicaNotAvailable
            | ErrorCode::UnknownTopicOrPartition,
        ) => Ok(()),
        Some(ErrorCode::LogDirNotFound) if world.scenario.has(Fault::Operator(Task::UnlistedDisk)) => Ok(()),
        code => fail(format!("{connection:?}: a move of {replica:?} to {to}: {code:?}")),
    }
}
