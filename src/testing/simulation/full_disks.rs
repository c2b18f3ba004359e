//! A topic fills the disks of one of its replicas, or of all, and they stay full until its records are deleted. No node may exit,
//! each can be restarted, and all resume by themselves.

use crate::broker::{Host, Hosts};
use crate::nemesis::ms;
use crate::racks;
use crate::scenario::pick;
use crate::side_topic::{self, Writer};
use crate::small_cluster::{scenario, with_seeded_cluster};
use crate::world::{World, server_name};
use std::collections::BTreeMap;
use std::rc::Rc;

pub(crate) const TOPIC: &str = "ballast";
const VALUE: &[u8] = &[7; 7000];
/// Together, they take more than the journals of a core.
const RECORDS: u32 = 200;

pub(crate) async fn run(world: &Rc<World>, hosts: &mut Hosts) {
    let (rng, mut writer) = (world.rng(), Writer::new(world, TOPIC));
    // Retention follows the clock of a server, which a fault may have set back. As in Kafka, it keeps records from the future.
    let behind_ms = world.servers.iter().map(|server| world.client.wall_ms() - server.machine.wall_ms());
    writer.age_ms = behind_ms.fold(0, i64::max);
    world.fault(&format!("the slowest clock is {} ms behind", writer.age_ms));
    let reserve = pick(&rng, &["0", "0", "100000"]);
    hosts.all.iter_mut().for_each(|host| host.set("coreline.disk.reserve.bytes", reserve));
    hosts.restart_all(None).await;
    hosts.wait_until_ready().await;
    hosts
        .until(TOPIC, async || {
            side_topic::create(world, TOPIC, world.replicas(), &[("file.delete.delay.ms", "1000")]).await
        })
        .await;
    for number in 0..RECORDS {
        hosts.until("write a record", async || writer.send(number, Some(VALUE)).await).await;
    }
    let replicas = hosts.until(TOPIC, async || side_topic::in_sync(world, TOPIC).await).await.replicas;
    let full = if rng.one_in(2) { vec![pick(&rng, &replicas)] } else { replicas };
    full.iter().for_each(|at| leave_free(&hosts.all[*at], rng.below(200_000)));
    world.fault(&format!("the disks of servers {full:?} fill up, with a reserve of {reserve}"));
    let mut refused = 0;
    for number in 0..RECORDS {
        refused += u32::from(refused < 3 && writer.send(number, Some(VALUE)).await.is_err());
        hosts.pass(ms(5)).await;
    }
    let crash_sometimes = |hosts: &mut Hosts| {
        if rng.one_in(3) {
            let at = pick(&rng, &full);
            world.fault(&format!("{} crashes", server_name(at)));
            hosts.all[at].crash_for(!world.scenario.written && rng.one_in(2), ms(1));
        }
    };
    crash_sometimes(hosts);
    let by_retention = rng.one_in(2);
    world.fault(if by_retention { "the retention is lowered" } else { "all records are deleted" });
    let delete = async || {
        if by_retention {
            racks::set(world, Some(TOPIC), "retention.ms", "1").await
        } else {
            delete_records(world).await
        }
    };
    hosts.until("the deletion is accepted", delete).await;
    hosts.pass(ms(rng.below(200))).await;
    crash_sometimes(hosts);
    let is_freed = async || {
        let mut files =
            full.iter().flat_map(|at| side_topic::segments(world, *at, TOPIC).into_iter().map(move |file| (at, file)));
        let Some(left) = files.find(|(_, (_, bytes))| *bytes > 1 << 20) else { return Ok(()) };
        // Records that were above the high watermark may be committed by now.
        Err(format!("{left:?}, {:?}", if by_retention { Ok(()) } else { delete_records(world).await }))
    };
    hosts.until("the space is freed", is_freed).await;
    hosts
        .until("the topic keeps records again", async || racks::set(world, Some(TOPIC), "retention.ms", "-1").await)
        .await;
    hosts.until("all replicas resume", async || side_topic::in_sync(world, TOPIC).await).await;
    hosts.wait_until_ready().await;
    hosts.pass(ms(1000)).await;
    let written = hosts.until("writes resume", async || writer.write().await).await;
    hosts.all.iter().for_each(|host| host.node().set_disk_capacity(None));
    hosts.restart_all(Some(!world.scenario.written)).await;
    hosts.wait_until_ready().await;
    side_topic::check_kept(world, TOPIC, &BTreeMap::from([written])).await;
}

fn leave_free(host: &Host, bytes: u64) {
    // The last block of each file is not full.
    let padding: u64 = host.node().files().iter().map(|(_, len)| len.next_multiple_of(4096) - len).sum();
    host.node().set_disk_capacity(Some(host.used_bytes() + padding + bytes));
}

async fn delete_records(world: &World) -> Result<(), String> {
    side_topic::delete_records(world, TOPIC, -1).await
}

#[test]
fn deletions_free_full_disks() {
    for seed in 0..6 {
        with_seeded_cluster(seed, scenario(), &[], async |cluster| {
            cluster.write(3).await;
            run(&cluster.world, &mut cluster.hosts).await;
            cluster.check_all().await;
        });
    }
}

/// The former leader has a record that its successor lacks, so it must truncate, which needs space.
#[test]
fn a_full_follower_that_has_missed_a_deletion_drops_its_log() {
    with_seeded_cluster(1, scenario(), &[], async |cluster| {
        cluster.hosts.all.iter_mut().for_each(|host| host.set("coreline.disk.reserve.bytes", "0"));
        cluster.hosts.restart_all(None).await;
        cluster.until(TOPIC, async |world| side_topic::create(world, TOPIC, 3, &[]).await).await;
        let before = cluster.until(TOPIC, async |world| side_topic::in_sync(world, TOPIC).await).await;
        let former = before.leader.expect("it is in sync");
        let others = Vec::from_iter(before.replicas.into_iter().filter(|at| *at != former));
        let (world, mut writer) = (cluster.world.clone(), Writer::new(&cluster.world, TOPIC));
        for number in 0..RECORDS {
            cluster.hosts.until("write a record", async || writer.send(number, Some(VALUE)).await).await;
        }
        cluster.kill(&others);
        writer.send(RECORDS, Some(VALUE)).await.expect_err("only the leader has it");
        cluster.kill(&[former]);
        cluster.start(&others);
        cluster.until("all records are deleted", delete_records).await;
        leave_free(&cluster.hosts.all[former], 0);
        cluster.start(&[former]);
        cluster.until("the follower resumes", async |world| side_topic::in_sync(world, TOPIC).await).await;
        assert!(side_topic::segments(&world, former, TOPIC).iter().all(|(_, bytes)| *bytes < 1 << 20));
    });
}
