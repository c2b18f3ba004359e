//! All disks are lost after the last write and a backup, and the cluster is restored from the object store. Each topic must have
//! the same records at the same offsets, take writes, and be backed up again. Some runs restore it as a rehearsal instead, which must
//! leave the store alone.
//!
//! The steps are those of `coreline restore`, with the same library code. The command's own file handling is not simulated.

mod one_topic;

use crate::all_logs::AllLogs;
use crate::broker::{DATA_DIR, Hosts};
use crate::bucket;
use crate::cluster::{CONTROLLER_PORT, node_id};
use crate::features::Omissions;
use crate::probe::{self, Probe};
use crate::small_cluster::ALL;
use crate::topics::ServerNumber;
use crate::trash::{put_away, take_out};
use crate::world::{World, fail};
use coreline_backup::{Archive, Backup, Limits, Nodes, Plan, Rebuild, incarnation_index, trash};
use coreline_cluster::controller::ClusterImage;
use coreline_formats::ids::BrokerId;
use coreline_formats::log::partition_metadata;
use coreline_tiering::TierError;
use coreline_tiering::{Bucket, Incarnation, Origin, rehearsal};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

const REHEARSALS_ONE_IN: u64 = 4;

pub(crate) async fn run(world: &Rc<World>, hosts: &mut Hosts) {
    let archive = Archive::new(bucket::of_operator(world));
    await_backup(hosts, &archive).await;
    let before = AllLogs::read(world, hosts).await;
    let has_trash = world.scenario.features.trash;
    if has_trash {
        hosts.until("delete a topic before the last backup", async || put_away(world).await).await;
        await_backup(hosts, &archive).await;
    }
    let is_rehearsal = world.rng().one_in(REHEARSALS_ONE_IN);
    world.fault(&format!("all disks are lost, and the cluster is restored; as a rehearsal: {is_rehearsal}"));
    hosts.all.iter_mut().for_each(|host| host.crash_for(false, Duration::ZERO));
    if let Err(why) = restore(world, hosts, &archive, is_rehearsal).await {
        fail(format!("the restore fails: {why}"));
    }
    hosts.wait_until_ready().await;
    let stored = changeable_objects(world, &archive).await;
    if has_trash {
        hosts.until("undelete a topic after the restore", async || take_out(world).await).await;
    }
    before.check(world, hosts).await;
    let mut probe = Probe::new(world);
    hosts.until("create a topic after the restore", async || probe.create().await).await;
    for index in 0..probe::PARTITIONS {
        hosts.until("write after the restore", async || probe.write(index, ALL).await).await;
    }
    if is_rehearsal {
        hosts.pass(Duration::from_secs(1)).await;
        let now = changeable_objects(world, &archive).await;
        return world.check(if now == stored {
            Ok(())
        } else {
            Err(format!("a rehearsal has changed {stored} to {now}"))
        });
    }
    await_backup(hosts, &archive).await;
    one_topic::run(world, hosts).await;
}

/// Describes the head, the owner and the manifests, with their versions, and the objects of backups.
async fn changeable_objects(world: &World, archive: &Archive) -> String {
    let tiered = async {
        let bucket = Bucket::of_owner(bucket::of_operator(world)).await?.expect("the cluster has used the store");
        let mut manifests = Vec::new();
        for id in bucket.partitions().await? {
            manifests.push(bucket.manifest(id).await?);
        }
        Ok::<_, TierError>((bucket.owner().await?, manifests))
    };
    format!("{:?}", (archive.head().await, archive.names().await, tiered.await))
}

/// Waits for a complete backup that has begun after this call.
async fn await_backup(hosts: &mut Hosts, archive: &Archive) {
    let mut seen = BTreeSet::new();
    let is_third = async || {
        seen.insert(archive.head().await.map_err(text)?.and_then(|(head, _)| head.latest).map(|latest| latest.index));
        if seen.len() > 2 { Ok(()) } else { Err(format!("the backups are {seen:?}")) }
    };
    hosts.until("take a backup", is_third).await;
}

fn nodes(world: &World) -> Nodes {
    let brokers =
        world.brokers().into_iter().map(|server| (BrokerId(node_id(server)), world.scenario.features.rack(server)));
    let voters = world.scenario.cluster.iter().filter(|plan| plan.servers.len() > 1).flat_map(|plan| plan.voters());
    let address = |server: ServerNumber| (world.servers[server].machine.ip().to_string(), CONTROLLER_PORT);
    Nodes {
        brokers: brokers.collect(),
        controllers: voters.map(|(server, _)| (BrokerId(node_id(server)), address(server))).collect(),
    }
}

fn text(error: impl Display) -> String {
    error.to_string()
}

async fn restore(world: &World, hosts: &mut Hosts, archive: &Archive, is_rehearsal: bool) -> Result<(), String> {
    let bucket = Bucket::of_owner(bucket::of_operator(world)).await.map_err(text)?.ok_or("the store has no owner")?;
    let now_ms = world.client.wall_ms();
    let (head, backup) = loop {
        let (mut head, version) = archive.head().await.map_err(text)?.ok_or("there is no head")?;
        let backup =
            archive.backup(head.latest.ok_or("there is no backup")?.index).await.map_err(text)?.map_err(text)?;
        head.begin_restore(&backup.image().map_err(text)?, nodes(world), now_ms, world.rng().next_u64());
        head.restore.iter_mut().for_each(|plan| plan.finished = plan.nodes.ids());
        // A write of the old cluster may still be under way.
        if is_rehearsal || archive.put_head(&head, Some(version)).await.map_err(text)?.is_some() {
            break (head, backup);
        }
    };
    let (old, (plan, latest)) = (backup.image().map_err(text)?, head.restore.zip(head.latest).expect("it has begun"));
    let mut new = plan.image(&old).map_err(text)?;
    if is_rehearsal {
        trash::restore(&mut new, &[], i64::MAX).map_err(text)?;
        rehearsal::convert(
            &mut new,
            1,
            backup.chains.iter().filter_map(|(id, chain)| Some((*id, chain.tiered?.start))),
        );
    } else {
        trash::restore(&mut new, &head.additions.trashed_before_restore, now_ms.saturating_sub(latest.time_ms))
            .map_err(text)?;
        bucket.take_for_restore(Incarnation::of(&new), now_ms).await.map_err(text)?;
    }
    for (id, chain) in backup.chains.iter().filter(|(_, chain)| chain.tiered.is_some() && !is_rehearsal) {
        bucket
            .rewind(
                *id,
                (Origin::new(incarnation_index(&old), &old, id.topic), chain.start),
                None,
                plan.epoch,
                plan.metadata_index,
            )
            .await
            .map_err(text)?;
    }
    if !is_rehearsal {
        let was_tiered = |id| backup.chains.get(&id).is_some_and(|chain| chain.tiered.is_some());
        bucket.rewind_untiered((&new, plan.metadata_index), was_tiered).await.map_err(text)?;
    }
    for host in &mut hosts.all {
        let mut files =
            replicas((&plan, &new), &backup, archive, BrokerId(node_id(host.server)), &host.log_dirs).await?;
        let (metadata, mut properties) = plan.node_files(&new, BrokerId(node_id(host.server)));
        properties.is_one_of_several = host.other_dirs().next().is_some();
        files.extend(metadata.into_iter().map(|(name, bytes)| (Path::new(DATA_DIR).join(name), bytes.to_vec())));
        files.insert(Path::new(DATA_DIR).join("meta.properties"), properties.encode().into_bytes());
        host.replace_files(&Vec::from_iter(files.clone()));
        host.other_dirs().for_each(|dir| host.replace_disk(dir));
        files.iter().for_each(|(path, contents)| host.node().put_file(path, contents));
        // The command refuses a file that would delete more than the old brokers did.
        host.omissions = Omissions::default();
    }
    Ok(())
}

/// Returns the files of the replicas of one node.
async fn replicas(
    (plan, image): (&Plan, &ClusterImage),
    backup: &Backup,
    archive: &Archive,
    node: BrokerId,
    log_dirs: &[&str],
) -> Result<BTreeMap<PathBuf, Vec<u8>>, String> {
    let mut all: BTreeMap<PathBuf, Vec<u8>> = BTreeMap::new();
    let is_here = |id| image.partition(id).is_some_and(|partition| partition.is_on(node));
    let chains = backup.chains.iter().filter(|(id, chain)| is_here(**id) && chain.end > 0);
    for ((id, chain), dir) in chains.zip(log_dirs.iter().cycle()) {
        let mut rebuild = Rebuild::new(plan, image, *id, chain).with_limits(Limits::of(backup, image));
        let mut files = vec![("partition.metadata".to_owned(), partition_metadata::encode(id.topic).into_bytes())];
        for chunk in &chain.chunks {
            let bytes = archive.chunk(chunk).await.map_err(text)?.map_err(text)?;
            files.extend(rebuild.add(&bytes).map_err(text)?);
        }
        for (name, bytes) in files.into_iter().chain(rebuild.finish()) {
            all.entry(Path::new(dir).join(image.partition_name(*id)).join(name)).or_default().extend(bytes);
        }
    }
    Ok(all)
}
