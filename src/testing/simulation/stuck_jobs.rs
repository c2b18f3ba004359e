//! Checks liveness: once the faults are over, all background work finishes without a restart, and no broker calls a job stuck.

use crate::broker::Hosts;
use crate::client::Connection;
use crate::coverage::Reach;
use crate::finale::Finale;
use crate::producer::REQUEST_TIMEOUT;
use crate::scenario::Fault;
use crate::world::{World, server_name};
use coreline::protocol::describe_health::{DescribeHealthRequest, ProblemRow, STUCK};
use coreline_jobs::PATIENCE;

pub(crate) async fn none_is_left(world: &World, hosts: &mut Hosts) {
    if world.scenario.outwaits_jobs {
        hosts.pass(PATIENCE).await;
        world.reach(Reach::JobsOutwaited);
    }
    // As in Kafka, the cleaner gives a partition up after a failed read or write, and says so.
    let fails_io = |fault: &Fault| fault.is_of_whole_disk() || *fault == Fault::UnreadablePartition;
    let may_give_up = world.scenario.finale == Some(Finale::Unreadable)
        || world.scenario.faults.iter().any(|(_, fault)| fails_io(fault));
    let counts =
        |row: &ProblemRow| row.cause.strip_prefix(STUCK).is_some_and(|kind| kind != "compaction" || !may_give_up);
    for server in world.brokers() {
        let none_is_stuck = async || {
            let connection = Connection::open_to(world, "operator", server).await.map_err(|_| "no connection")?;
            let answer = connection.call(0, &DescribeHealthRequest, REQUEST_TIMEOUT).await.map_err(|_| "no answer")?;
            answer.problems.into_iter().find(counts).map_or(Ok(()), |row| Err(row.message))
        };
        hosts.until(&format!("the jobs of {} advance", server_name(server)), none_is_stuck).await;
    }
}
