//! Kills a server several times in a row, soon after its logs had to be cut. Some of the next starts lack what the server
//! had noted of its partitions' files, as if that note were damaged: they find what is in the directories, also what an
//! earlier process has left there by mistake.
//!
//! ```text
//! with replicas      the server is cut off from all others, and goes on writing ─▶ others lead
//!                    ─▶ it comes back, and truncates what they lack ─▶ killed again, once or more
//! without replicas   its segments have no room for metadata: refused batches stay in them, and cannot be cut off
//!                    ─▶ there is room ─▶ killed
//! ```

use crate::broker::Hosts;
use crate::nemesis::{DISK_EXITS, ms};
use crate::probe::{PARTITIONS, Probe};
use crate::scenario::pick;
use crate::topics::ServerNumber;
use crate::world::{World, server_name};
use coreline_io::TaskGroup;
use coreline_io::sim::{SimNode, SimRng};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

const WRITER: &str = "writer of the probe";
/// No server is next after this time. Clients write all the while, and followers that take one batch at a time must catch
/// up before the run ends.
const NEXT_WITHIN: Duration = Duration::from_secs(9);

pub(crate) async fn run(world: &Rc<World>, hosts: &mut Hosts) {
    let (rng, is_over) = (world.rng(), Rc::new(Cell::new(false)));
    if world.is_replicated() {
        let mut probe = Probe::new(world);
        hosts.until("create the topic of the probe", async || probe.create().await).await;
        world.doing(WRITER, "writing");
        let writing = keep_writing(world.clone(), probe, is_over.clone());
        drop(world.client.spawn(TaskGroup::Requests, "workload", writing));
    }
    let begun = world.handle.now();
    for _ in 0..1 + rng.below(3) {
        if world.handle.now().since(begun) >= NEXT_WITHIN {
            break;
        }
        let at = pick(&rng, &world.brokers());
        if world.is_replicated() {
            write_apart(world, hosts, &rng, at).await;
        } else {
            refuse_writes(world, hosts, &rng, at).await;
        }
        for _ in 0..rng.below(3) {
            hosts.wait_until_ready().await;
            let most = pick(&rng, &[5, 50, 500, 3000]);
            hosts.pass(ms(rng.below(most))).await;
            kill(world, hosts, &rng, at).await;
        }
        hosts.wait_until_ready().await;
    }
    is_over.set(true);
}

/// Writes with `acks=1` until the finale is over: also to leaders that are cut off from all others.
async fn keep_writing(world: Rc<World>, mut probe: Probe, is_over: Rc<Cell<bool>>) {
    while !is_over.get() {
        for index in (0..PARTITIONS).take_while(|_| !is_over.get()) {
            if probe.write(index, 1).await.is_err() {
                // Another one may lead soon.
                world.client.sleep(ms(1)).await;
            }
        }
        // Each log needs only some records that others lack. With thousands, followers would catch up for minutes.
        world.client.sleep(ms(50)).await;
    }
    world.done(WRITER);
}

/// Lets the logs of a server get records that all others lack, until others lead. Then kills it.
async fn write_apart(world: &Rc<World>, hosts: &mut Hosts, rng: &SimRng, at: ServerNumber) {
    let node = world.servers[at].machine.clone();
    let others = world.servers.iter().enumerate().filter(|(other, _)| *other != at);
    let others: Vec<SimNode> = others.map(|(_, other)| other.machine.clone()).collect();
    world.fault(&format!("{} is cut off from all other nodes", server_name(at)));
    world.cut_off();
    others.iter().for_each(|other| world.handle.partition(&node, other));
    let session_ms = world.scenario.cluster.as_ref().map_or(0, |cluster| cluster.session_ms);
    hosts.pass(ms(session_ms + rng.below(3000))).await;
    kill(world, hosts, rng, at).await;
    others.iter().for_each(|other| world.handle.heal(&node, other));
    world.reached_again();
}

/// Refuses the writes to a server's segments for a while, and kills it before it has flushed much of what follows.
async fn refuse_writes(world: &Rc<World>, hosts: &mut Hosts, rng: &SimRng, at: ServerNumber) {
    let node = world.servers[at].machine.clone();
    world.fault(&format!("{} has no room for the metadata of segments", server_name(at)));
    hosts.all[at].may_exit_with = DISK_EXITS.to_vec();
    node.disk_faults(|f| f.no_room_for_metadata(".log"));
    let most = pick(rng, &[20, 100, 500]);
    hosts.pass(ms(1 + rng.below(most))).await;
    node.disk_faults(|f| f.clear());
    hosts.pass(Duration::from_micros(rng.below(10_000))).await;
    kill(world, hosts, rng, at).await;
    hosts.all[at].may_exit_with.clear();
}

/// Ends a process and starts the next one, which half of the time must look at all files itself.
async fn kill(world: &Rc<World>, hosts: &mut Hosts, rng: &SimRng, at: ServerNumber) {
    let (power, forgets) = (!world.scenario.written && rng.one_in(2), rng.one_in(2));
    world.fault(&format!("{} is killed, power loss: {power}, states lost: {forgets}", server_name(at)));
    let host = &mut hosts.all[at];
    host.crash(power, ms(rng.below(60))).await;
    if forgets {
        host.forget_states();
    }
    host.start();
}
