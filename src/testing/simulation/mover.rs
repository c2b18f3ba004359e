//! A client that moves partitions between cores while other clients use them.

use crate::client::{Connection, Lost};
use crate::producer::REQUEST_TIMEOUT;
use crate::trash;
use crate::world::{World, fail};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::move_partition::{MovePartitionRequest, PlacedPartition};
use coreline_io::sim::SimRng;
use std::rc::Rc;
use std::time::Duration;

const WHO: &str = "mover";
const SHUTDOWN_SECONDS_MAX: u32 = 120;

/// Moves random partitions to random cores until the last fault.
pub(crate) async fn moves(world: Rc<World>, pause_us_max: u64) {
    let rng = world.rng();
    while !world.finishing.get() {
        world.doing(WHO, "waiting");
        world.client.sleep(Duration::from_micros(rng.below(pause_us_max))).await;
        let Ok(connection) = Connection::open(&world, WHO).await else { continue };
        for _ in 0..1 + rng.below(20) {
            if world.finishing.get() || one(&world, &connection, &rng).await.is_err() {
                break;
            }
            world.client.sleep(Duration::from_micros(rng.below(pause_us_max))).await;
        }
    }
    world.done(WHO);
}

async fn one(world: &World, connection: &Connection, rng: &SimRng) -> Result<(), Lost> {
    world.doing(WHO, "looking");
    let all = MovePartitionRequest { topic: None, partition: -1, to_core: -1 };
    let found = connection.call(0, &all, REQUEST_TIMEOUT).await?;
    if found.error_code != 0 || found.cores < 1 {
        fail(format!("{connection:?}: cannot list the cores of partitions: {found:?}"));
    }
    if found.partitions.is_empty() {
        return Ok(());
    }
    let PlacedPartition { topic, index, core } = found.partitions[rng.index(found.partitions.len())].clone();
    let to_core = rng.below(found.cores.unsigned_abs().into()) as i32;
    world.doing(WHO, format!("moving {topic}-{index} from core {core} to {to_core}"));
    let request = MovePartitionRequest { topic: Some(topic.clone()), partition: index, to_core };
    let answer = connection.call(0, &request, REQUEST_TIMEOUT).await?;
    world.trace(|| format!("{topic}-{index} from core {core} to {to_core}: {answer:?}"));
    match ErrorCode::from_code(answer.error_code) {
        Some(ErrorCode::None) => {
            // If topics are created again or undeleted, there may already be another partition of this name.
            // With limits on cores, the broker may already have moved it again.
            let keeps_name =
                world.scenario.topics.iter().all(|plan| plan.lives == 1) && !topic.starts_with(trash::TOPIC);
            if keeps_name && !world.scenario.features.limits_cores {
                expect_listed(world, connection, PlacedPartition { topic, index, core: to_core }).await?;
            }
            Ok(())
        }
        // The partition is on that core already, the broker was restarted with fewer cores, the topic was deleted, or the
        // partition must not move.
        Some(ErrorCode::InvalidRequest | ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidTopicException) => {
            Ok(())
        }
        Some(ErrorCode::KafkaStorageError | ErrorCode::NotController | ErrorCode::RequestTimedOut) => Ok(()),
        // Only the server that has a partition moves it.
        Some(ErrorCode::NotLeaderOrFollower) if world.is_cluster() => Ok(()),
        code => fail(format!("{connection:?}: a move of {topic}-{index}: {code:?}")),
    }
}

/// A node that is shutting down gets no more metadata, so it may list the old core until it closes the connection.
async fn expect_listed(world: &World, connection: &Connection, moved: PlacedPartition) -> Result<(), Lost> {
    let request = MovePartitionRequest { topic: Some(moved.topic.clone()), partition: moved.index, to_core: -1 };
    for _ in 0..SHUTDOWN_SECONDS_MAX {
        if connection.call(0, &request, REQUEST_TIMEOUT).await?.partitions.contains(&moved) {
            return Ok(());
        }
        world.client.sleep(Duration::from_secs(1)).await;
    }
    fail(format!("{connection:?}: a partition is not listed where it was moved: {moved:?}"))
}
