//! Leaders and replicas move while all servers are well, as administrators move them, only faster. So coordinators go away
//! and come back before others have answered, replicas lead as soon as they have caught up, and brokers get a replica again
//! that they have just lost. In the end clients finish, and all partitions get as many replicas as before.

use crate::broker::Hosts;
use crate::client::{Connection, Lost};
use crate::cluster::node_id;
use crate::nemesis::ms;
use crate::producer::REQUEST_TIMEOUT;
use crate::replicas::{self, Partition};
use crate::scenario::pick;
use crate::topics::ServerNumber;
use crate::world::{World, server_name};
use coreline_io::sim::SimRng;
use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, BrokerId, ElectLeadersRequest};
use std::rc::Rc;
use std::time::Duration;

const WHO: &str = "mover of leaders";
/// The type of an election in which the first replica becomes the leader.
const PREFERRED: i8 = 0;

/// A partition, and the brokers that are to have it.
type Move<'a> = (&'a Partition, Vec<ServerNumber>);

pub(crate) async fn run(world: &Rc<World>, hosts: &mut Hosts) {
    let (rng, brokers) = (world.rng(), world.brokers());
    world.fault("leaders and replicas begin to move");
    // A leader or coordinator that is none any more may tell what it knew for a moment.
    world.cut_off();
    let one = rng.index(brokers.len());
    let other = (one + 1 + rng.index(brokers.len() - 1)) % brokers.len();
    let [one, other] = [one, other].map(|at| world.servers[brokers[at]].machine.clone());
    // An answer may take longer than a leader stays away.
    world.handle.slow_down(&one, &other, ms(pick(&rng, &[0, 50, 500])));
    for _ in 0..10 + rng.below(30) {
        let most = pick(&rng, &[20, 200, 1000]);
        hosts.pass(ms(rng.below(most))).await;
        // The next one tries something else.
        let _failed = move_some(world, &rng, &brokers).await;
    }
    world.handle.slow_down(&one, &other, Duration::ZERO);
    // A follower that takes one batch at a time may be no faster than clients write, and gets in sync only near the end.
    world.finishing.set(true);
    hosts.until("give all partitions their replicas", async || complete(world, &brokers).await).await;
    world.reached_again();
}

/// Gives some partitions other replicas, or the same ones in another order. Then the first ones are to lead.
async fn move_some(world: &World, rng: &SimRng, brokers: &[ServerNumber]) -> Result<(), Lost> {
    let connection = Connection::open(world, WHO).await?;
    let all = replicas::partitions(world, &connection).await?;
    let factor = world.replicas() as usize;
    let mut moves: Vec<Move<'_>> = Vec::new();
    for partition in all.iter().filter(|_| rng.one_in(3)) {
        let mut order = brokers.to_vec();
        for at in (1..order.len()).rev() {
            order.swap(at, rng.index(at + 1));
        }
        order.truncate(if rng.one_in(4) { 1 + rng.index(factor) } else { factor });
        moves.push((partition, order));
    }
    reassign(world, &connection, &moves).await?;
    let request = ElectLeadersRequest::default().with_election_type(PREFERRED).with_topic_partitions(None);
    connection.call(2, &request.with_timeout_ms(1000), REQUEST_TIMEOUT).await?;
    Ok(())
}

/// Asks for other replicas. Some of the changes may be refused: nobody depends on them.
async fn reassign(world: &World, connection: &Connection, moves: &[Move<'_>]) -> Result<(), Lost> {
    for (partition, wanted) in moves {
        for other in world.brokers().into_iter().filter(|broker| !wanted.contains(broker)) {
            world.oracle.borrow_mut().moving_away(partition.name(), world.teller(other));
        }
    }
    let topic = |(partition, brokers): &Move<'_>| {
        let ids = brokers.iter().map(|server| BrokerId(node_id(*server))).collect();
        let wanted = ReassignablePartition::default().with_partition_index(partition.index).with_replicas(Some(ids));
        ReassignableTopic::default().with_name(partition.topic.clone()).with_partitions(vec![wanted])
    };
    let request = AlterPartitionReassignmentsRequest::default()
        .with_timeout_ms(1000)
        .with_allow_replication_factor_change(true)
        .with_topics(moves.iter().map(topic).collect());
    connection.call(1, &request, REQUEST_TIMEOUT).await?;
    Ok(())
}

/// Adds replicas where some are missing. Returns an error until all partitions have theirs, in sync, as each broker tells
/// it: some may not have heard of the last moves.
async fn complete(world: &World, brokers: &[ServerNumber]) -> Result<(), String> {
    let lost = |Lost| "no answer".to_owned();
    // One that an operator has decommissioned returns only with its next start.
    let image = world.metadata.image();
    let is_registered = |server: &ServerNumber| image.brokers.keys().any(|id| id.0 == node_id(*server));
    let brokers = &Vec::from_iter(brokers.iter().copied().filter(is_registered));
    let factor = brokers.len().min(world.replicas() as usize);
    for asked in brokers {
        let connection = Connection::open_to(world, WHO, *asked).await.map_err(lost)?;
        let all = replicas::partitions(world, &connection).await.map_err(lost)?;
        let mut moves: Vec<Move<'_>> = Vec::new();
        for partition in all.iter().filter(|partition| partition.replicas.len() < factor) {
            let others = brokers.iter().filter(|broker| !partition.replicas.contains(broker));
            moves.push((partition, partition.replicas.iter().chain(others).copied().take(factor).collect()));
        }
        if !moves.is_empty() {
            reassign(world, &connection, &moves).await.map_err(lost)?;
        }
        if let Some(partition) = all.iter().find(|p| p.replicas.len() != factor || p.in_sync.len() < factor) {
            return Err(format!("{} tells {partition:?}", server_name(*asked)));
        }
    }
    Ok(())
}
