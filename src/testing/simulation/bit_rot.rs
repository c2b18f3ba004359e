//! A bit of an old record flips, and nobody reads it. The scrubber must find it, and have the replica replaced if others can spare it.

use crate::broker::Hosts;
use crate::client::Connection;
use crate::nemesis::ms;
use crate::producer::REQUEST_TIMEOUT;
use crate::scenario::pick;
use crate::side_topic::{self, Writer};
use crate::small_cluster::{lost, scenario, with_seeded_cluster};
use crate::topics::ServerNumber;
use crate::world::{World, fail, server_name};
use coreline_formats::protocol::describe_health::DescribeHealthRequest;
use std::rc::Rc;

pub(crate) const TOPIC: &str = "rotting";

pub(crate) async fn run(world: &Rc<World>, hosts: &mut Hosts) {
    let (rng, mut writer) = (world.rng(), Writer::new(world, TOPIC));
    hosts
        .until(TOPIC, async || side_topic::create(world, TOPIC, world.replicas(), &[("segment.ms", "100")]).await)
        .await;
    for number in 0..5 {
        hosts.until("write a record", async || writer.send(number, Some(&[7; 1000])).await).await;
        hosts.pass(ms(200)).await;
    }
    let replicas = hosts.until(TOPIC, async || side_topic::in_sync(world, TOPIC).await).await.replicas;
    let at = pick(&rng, &replicas);
    let (machine, first) = (&world.servers[at].machine, || side_topic::segments(world, at, TOPIC).into_iter().min());
    hosts.all[at].stop().await;
    let (path, _) = first().unwrap_or_else(|| fail("a shutdown has left no segment"));
    let whole = machine.file_contents(&path).expect("it was listed");
    let mut rotten = whole.clone();
    // No checksum covers the first 16 bytes of a batch.
    rotten[16 + rng.index(1000)] ^= 1 << rng.below(8);
    machine.put_file(&path, &rotten);
    world.fault(&format!("a bit of {} flips on {}", path.display(), server_name(at)));
    hosts.all[at].set("coreline.scrub.interval.ms", "20000");
    hosts.until("the scrubber names the offset", async || reports(world, at, true).await).await;
    if replicas.len() < 3 {
        return;
    }
    // A replica is replaced only if it is still corrupt after a minute.
    hosts.pass(ms(60_000)).await;
    let is_whole = async || {
        let contents = first().and_then(|(path, _)| machine.file_contents(path));
        if contents.is_some_and(|now| now.starts_with(&whole)) {
            reports(world, at, false).await
        } else {
            Err("it is corrupt".to_owned())
        }
    };
    hosts.until("the replica is replaced", is_whole).await;
    hosts.until(TOPIC, async || side_topic::in_sync(world, TOPIC).await).await;
}

async fn reports(world: &World, at: ServerNumber, expected: bool) -> Result<(), String> {
    let connection = Connection::open_to(world, "operator", at).await.map_err(lost)?;
    let problems = connection.call(0, &DescribeHealthRequest, REQUEST_TIMEOUT).await.map_err(lost)?.problems;
    let is_named = problems.iter().any(|row| row.message.contains("the records at offsets 0 to "));
    if is_named == expected { Ok(()) } else { Err(format!("{problems:?}")) }
}

#[test]
fn the_scrubber_has_a_corrupt_replica_replaced() {
    for seed in 0..2 {
        with_seeded_cluster(seed, scenario(), &[], async |cluster| {
            cluster.write(3).await;
            run(&cluster.world, &mut cluster.hosts).await;
            cluster.check_all().await;
        });
    }
}
