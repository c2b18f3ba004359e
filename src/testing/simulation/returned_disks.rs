//! After a crash, an operator replaces one disk of each broker, although the disks are intact, and later puts the old ones back,
//! as "Bring an old disk back" in `disks.md` says. All records must be back, also those that were only in the journals.

use crate::all_logs::AllLogs;
use crate::broker::{Host, Hosts};
use crate::client::Connection;
use crate::nemesis::ms;
use crate::probe::{self, Probe};
use crate::producer::REQUEST_TIMEOUT;
use crate::scenario::pick;
use crate::side_topic;
use crate::small_cluster::{ALL, lost};
use crate::world::World;
use kafka_protocol::messages::ElectLeadersRequest;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

/// Where the old disk is mounted. Its replacement stays in `log.dirs`.
const OLD_DISK: &str = "/mnt/old/log";
const UNCLEAN: i8 = 1;

fn kill_all(hosts: &mut Hosts) {
    hosts.all.iter_mut().for_each(|host| host.crash_for(false, Duration::ZERO));
}

pub(crate) async fn run(world: &Rc<World>, hosts: &mut Hosts) {
    let (rng, mut probe) = (world.rng(), Probe::new(world));
    hosts.until("create the topic of the probe", async || probe.create().await).await;
    for index in 0..probe::PARTITIONS {
        hosts.until("write a record", async || probe.write(index, ALL).await).await;
    }
    let is_in_sync = async || {
        let all = side_topic::partitions(world).await?;
        all.iter().find(|each| each.in_sync.len() < each.replicas.len()).map_or(Ok(()), |each| Err(format!("{each:?}")))
    };
    hosts.until("all replicas get in sync", is_in_sync).await;
    let before = AllLogs::read(world, hosts).await;
    world.fault("all nodes are killed, and one disk of each is replaced");
    kill_all(hosts);
    let replace = |host: &Host| {
        let dir = pick(&rng, &Vec::from_iter(host.other_dirs()));
        let files = host.copy_files(dir);
        host.replace_disk(dir);
        (dir, files)
    };
    let shelf = Vec::from_iter(hosts.all.iter().map(replace));
    for _ in 0..=rng.below(2) {
        hosts.wait_until_ready().await;
        hosts.pass(ms(rng.below(1500))).await;
        kill_all(hosts);
    }
    world.fault("the old disks are mounted again");
    for (host, (dir, files)) in hosts.all.iter_mut().zip(shelf) {
        for (path, contents) in files {
            host.node().put_file(Path::new(OLD_DISK).join(path.strip_prefix(dir).expect("it was there")), &contents);
        }
        host.log_dirs.push(OLD_DISK);
    }
    hosts.wait_until_ready().await;
    hosts.until("all partitions get leaders", async || elect(world).await).await;
    before.check(world, hosts).await;
}

/// Holds unclean elections for the partitions that have no leader.
pub(crate) async fn elect(world: &World) -> Result<(), String> {
    let all = side_topic::partitions(world).await?;
    let Some(offline) = all.iter().find(|partition| partition.leader.is_none()) else { return Ok(()) };
    let request = ElectLeadersRequest::default().with_election_type(UNCLEAN).with_topic_partitions(None);
    let connection = Connection::open(world, "operator").await.map_err(lost)?;
    let response = connection.call(2, &request.with_timeout_ms(1000), REQUEST_TIMEOUT).await;
    Err(format!("{offline:?}: {response:?}"))
}
