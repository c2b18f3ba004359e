//! The object store of a run, and its faults. Each server has a client of its own, so that the store can fail for only one.

use crate::coverage::Reach;
use crate::nemesis::ms;
use crate::scenario::pick;
use crate::topics::ServerNumber;
use crate::world::{World, fail, server_name};
use bytes::Bytes;
use coreline_backup::{Archive, Backup, Name};
use coreline_formats::ids::PartitionId;
use coreline_io::Runtime;
use coreline_io::objects::{Condition, ObjectStore, Response, SharedObjectStore, Version};
use coreline_io::sim::{ObjectFaults, SimObjects};
use coreline_tiering::Bucket;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

pub(crate) const FAULTS: &str = "faults of the object store";
/// Each purge fails the attempt that is under way.
const PURGES_ONE_IN: u64 = 16;

const HEALTHY: ObjectFaults =
    ObjectFaults { refused: 0, lost_responses: 0, hung: 0, late_writes: 0, delay: Duration::ZERO, jitter: ms(2) };

thread_local! {
    /// The run on this thread. A server needs a store that it could send to other threads, but has only this one.
    static WORLD: RefCell<Weak<World>> = const { RefCell::new(Weak::new()) };
}

/// Returns a client for each server, of a new and empty store; and last, one of a second store.
pub(crate) fn clients(clock: &Runtime, servers: usize) -> Vec<SimObjects> {
    let bucket = Rc::default();
    let mut clients = Vec::from_iter((0..servers).map(|_| SimObjects::new(clock.clone(), &bucket)));
    clients.push(SimObjects::new(clock.clone(), &Rc::default()));
    clients.iter().for_each(|client| client.faults.set(HEALTHY));
    clients
}

/// Returns the store as a server gets it. Without its mount, the server sees an empty directory instead.
pub(crate) fn of_server(world: &Rc<World>, server: ServerNumber, lacks_mount: bool) -> SharedObjectStore {
    WORLD.set(Rc::downgrade(world));
    Arc::new(OfServer(if lacks_mount { world.servers.len() } else { server }))
}

/// Returns a client of the store that no fault affects.
pub(crate) fn of_operator(world: &World) -> Rc<dyn ObjectStore> {
    let mut client = world.object_clients[0].clone();
    client.faults = Rc::default();
    Rc::new(client)
}

struct OfServer(ServerNumber);

impl OfServer {
    fn client(&self, reached: Option<Reach>) -> SimObjects {
        let world = WORLD.with_borrow(Weak::upgrade).expect("servers run only during their run");
        reached.into_iter().for_each(|reached| world.reach(reached));
        world.object_clients[self.0].clone()
    }
}

fn is_of_backup(key: &str) -> bool {
    key.starts_with("backup/")
}

impl ObjectStore for OfServer {
    fn get(&self, key: &str, range: Option<Range<u64>>) -> Response<Option<(Bytes, Version)>> {
        self.client((range.is_some() && !is_of_backup(key)).then_some(Reach::ColdRead)).get(key, range)
    }

    fn put(&self, key: &str, parts: Vec<Bytes>, condition: Condition) -> Response<Version> {
        self.client(None).put(key, parts, condition)
    }

    fn list(&self, folder: &str) -> Response<Vec<String>> {
        self.client(None).list(folder)
    }

    fn delete(&self, key: &str) -> Response<()> {
        let reached = if is_of_backup(key) { Reach::BackupReplaced } else { Reach::ObjectDeleted };
        self.client(Some(reached)).delete(key)
    }
}

/// Lets the store fail for one server or for all, again and again, until the last fault.
pub(crate) async fn fails(world: Rc<World>) {
    let (rng, most_ms) = (world.rng(), if world.is_cluster() { 3000 } else { 200 });
    loop {
        world.client.sleep(ms(rng.below(most_ms))).await;
        if world.finishing.get() {
            return world.done(FAULTS);
        }
        let outage = ObjectFaults { refused: 100, ..HEALTHY };
        let flaky = ObjectFaults { refused: 10, lost_responses: 20, late_writes: 20, ..HEALTHY };
        let faults = pick(&rng, &[outage, flaky, ObjectFaults { jitter: ms(most_ms / 10), ..HEALTHY }]);
        let only = rng.one_in(2).then(|| world.any_broker());
        world.fault(&format!("the object store, for {}: {faults:?}", only.map_or("all".to_owned(), server_name)));
        let hit = world.object_clients.iter().enumerate().filter(|(server, _)| only.is_none_or(|only| only == *server));
        hit.for_each(|(_, client)| client.faults.set(faults));
        world.client.sleep(ms(rng.below(most_ms / 2))).await;
        world.object_clients.iter().for_each(|client| client.faults.set(HEALTHY));
    }
}

/// Checks until the last fault that the store has all objects of the backups that its head names, also of the kept ones, and
/// that no chunk of theirs was erased from a pack. Now and then it purges, which lets the cluster erase.
pub(crate) async fn watch_backups(world: Rc<World>) {
    let (rng, archive) = (world.rng(), Archive::new(of_operator(&world)));
    let named = async || {
        let head = archive.head().await.expect("the head is intact").map(|(head, _)| head).unwrap_or_default();
        let newest = head.latest.into_iter().chain(head.additions.partial).map(|backup| backup.index);
        (BTreeSet::from_iter(newest.chain(head.additions.kept.points.iter().map(|point| point.index))), head)
    };
    while !world.finishing.get() {
        world.pause(&rng).await;
        if rng.one_in(PURGES_ONE_IN) {
            purge_oldest(&archive).await;
        }
        let (indexes, _) = named().await;
        let names = archive.names().await.expect("this client has no faults");
        for index in indexes {
            let backup = archive.backup(index).await.expect("this client has no faults");
            let tiered_losses = match &backup {
                Ok(backup) => tiered_losses(&world, backup).await,
                Err(_) => Vec::new(),
            };
            let erased = match &backup {
                Ok(backup) => erased_chunks(&archive, backup).await,
                Err(_) => Vec::new(),
            };
            let (still_named, head) = named().await;
            if !still_named.contains(&index) {
                continue;
            }
            let (backup, kept) = (backup.unwrap_or_else(|why| fail(why)), &head.additions.kept);
            let is_kept = kept.contains(index);
            let is_needed = |topic| !kept.is_purged(topic, index) && (is_kept || !head.deleted.contains(&topic));
            let mut needed = backup.chunks().filter(|(id, _)| is_needed(id.topic));
            if let Some((id, chunk)) = needed.find(|(_, chunk)| !names.contains(&chunk.name)) {
                fail(format!("backup {index} needs {} for {id}, which is not in the store", chunk.name));
            }
            if let Some((id, name, why)) = erased.iter().find(|(id, ..)| is_needed(id.topic)) {
                fail(format!("backup {index} needs a chunk of the pack {name} for {id}: {why}"));
            }
            if let Some((id, why)) = tiered_losses.iter().find(|(id, _)| is_kept && is_needed(id.topic)) {
                fail(format!("the kept backup {index} has lost tiered records of {id}: {why}"));
            }
        }
    }
}

/// Gives up the oldest kept backup, as `coreline backup purge --before` does, unless the cluster is faster.
async fn purge_oldest(archive: &Archive) {
    let Some((mut head, version)) = archive.head().await.expect("the head is intact") else { return };
    if head.additions.kept.points.len() > 1 {
        head.additions.kept.points.remove(0);
        head.note_purge(false);
        archive.put_head(&head, Some(version)).await.expect("this client has no faults");
    }
}

/// Returns the chunks of a backup that their packs do not have.
async fn erased_chunks(archive: &Archive, backup: &Backup) -> Vec<(PartitionId, Name, String)> {
    let packed = backup.chunks().filter(|(_, chunk)| chunk.name.is_pack());
    let (ids, chunks): (Vec<_>, Vec<_>) = packed.map(|(id, chunk)| (id, *chunk)).unzip();
    let problems = archive.problems_of(&chunks).await.expect("this client has no faults");
    ids.into_iter().zip(chunks).zip(problems).filter_map(|((id, chunk), why)| Some((id, chunk.name, why?))).collect()
}

/// Returns the partitions of a backup whose tiered records were deleted. Records that are set aside are not deleted.
async fn tiered_losses(world: &World, backup: &Backup) -> Vec<(PartitionId, String)> {
    let image = backup.image().expect("the metadata are intact");
    let (bucket, mut losses) = (Bucket::new(of_operator(world), &image.cluster_id), Vec::new());
    for (id, chain) in backup.chains.iter().filter(|(_, chain)| !chain.tiered_offsets().is_empty()) {
        let (needed, stored) = (chain.tiered_offsets(), bucket.manifest(*id).await.expect("the manifest is intact"));
        let Some((mut manifest, _)) = stored.filter(|(manifest, _)| manifest.closed_ms.is_none()) else {
            losses.push((*id, "its manifest is gone".to_owned()));
            continue;
        };
        manifest.revive(needed.start);
        let mut missing = bucket.missing_offsets(*id, &manifest).await.expect("this client has no faults");
        missing.retain(|range| range.start < needed.end && needed.start < range.end);
        // An unclean election may have set all of them aside, after which the log start moves freely.
        let is_released = manifest.start > needed.start && !world.scenario.features.unclean;
        if is_released || !missing.is_empty() {
            losses
                .push((*id, format!("it needs {needed:?}, {missing:?} are missing, and the manifest is {manifest:?}")));
        }
    }
    losses
}
