//! Backups under load and faults. At random moments, the cluster is restored from a copy of the bucket, and compared with what
//! the clients did. `CORELINE_SEEDS` sets the number of seeds, and `CORELINE_SEED` replays one.

use super::model::{INTERVAL, World, id};
use super::packs::problem_of;
use crate::consistent_cut::Mode;
use crate::{Archive, Latest, Nodes, Rebuild};
use coreline_cluster::controller::MetadataRecord;
use coreline_formats::Error;
use coreline_formats::ids::{BrokerId, Offset, PartitionId, ProducerEpoch, ProducerId};
use coreline_formats::log::batch::{self, BatchBuilder, TRANSACTIONAL};
use coreline_formats::log::txn_marker::{EndTxnMarker, build_marker, read_marker};
use coreline_formats::protocol::topic_name::{OFFSETS_TOPIC, STATE_TOPIC};
use coreline_io::TaskGroup;
use coreline_io::sim::{ObjectFaults, SimBucket, SimObjects, SimOptions, SimWorld};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// The offset, key and value of a record.
type Record = (i64, u8, Option<u64>);

/// What the clients have done.
#[derive(Default)]
struct Truth {
    is_over: Cell<bool>,
    next: Cell<u64>,
    /// The number of records of each committed transaction, and when its last marker was written.
    committed: RefCell<BTreeMap<u64, (usize, i64)>>,
    table: RefCell<Vec<Record>>,
    /// For each record of the topic with unclean elections, the one before it.
    predecessors: RefCell<BTreeMap<u64, Option<u64>>>,
}

impl Truth {
    fn number(&self) -> u64 {
        self.next.replace(self.next.get() + 1)
    }
}

fn write(world: &World, id: PartitionId, mut batch: BatchBuilder, key: u8, value: Option<u64>) {
    let value = value.map(u64::to_be_bytes);
    // In `__consumer_offsets`, this is the type of a committed offset.
    world.append(id, |offset, epoch| {
        batch.push(0, Some(&[0, 1, key]), value.as_ref().map(|v| &v[..])).build(offset, epoch)
    });
}

/// One transaction. As with older clients, all have the same producer epoch.
async fn transact(world: &World, truth: &Truth, producer: u64) {
    let (number, who, commit) = (truth.number(), (ProducerId(producer as i64), ProducerEpoch(0)), world.below(4) > 0);
    let all = [id("ledger", 0), id("ledger", 1), id("ledger", 2), id(OFFSETS_TOPIC, 0)];
    let partitions: Vec<_> = all.into_iter().filter(|_| world.below(3) > 0).collect();
    for partition in &partitions {
        write(
            world,
            *partition,
            BatchBuilder::default().attributes(TRANSACTIONAL).producer(who.0, who.1, 0),
            1,
            Some(number),
        );
        world.pause(30).await;
    }
    let worker = Rc::clone(&world.workers.borrow()[world.partition(id(STATE_TOPIC, producer % 2)).leader.0 as usize]);
    worker.admit_commit().await;
    world.pause(5).await;
    let (commits, decided) = (&world.commits[producer as usize % 2], u64::from(commit));
    commits.set((commits.get().0 + decided, commits.get().1 + decided));
    for partition in &partitions {
        world.pause(10).await;
        let marker = EndTxnMarker { commit, coordinator_epoch: 0 };
        world.append(*partition, |offset, epoch| build_marker(who, marker, offset, epoch, 0));
    }
    commits.set((commits.get().0, commits.get().1 - decided));
    truth.committed.borrow_mut().extend(commit.then_some((number, (partitions.len(), world.rt.wall_ms()))));
}

/// Registers a schema, writes a record with it, and commits the offset after that record.
async fn pipe(world: &World, truth: &Truth) {
    let number = truth.number();
    for topic in ["_schemas", "plain", OFFSETS_TOPIC] {
        write(world, id(topic, 0), BatchBuilder::default(), 0, Some(number));
        world.pause(20).await;
    }
}

/// Changes a key of the compacted topic. A compaction removes tombstones as early as the real one can.
async fn update_table(world: &World, truth: &Truth, cleaned: &Cell<i64>) {
    let (table, key, value) = (id("table", 0), world.below(12) as u8, (world.below(3) > 0).then_some(truth.number()));
    truth.table.borrow_mut().push((world.log(table, |log| log.end), key, value));
    write(world, table, BatchBuilder::default(), key, value);
    world.pause(60).await;
    world.log(table, |log| {
        if log.paused.strong_count() == 0 && world.below(4) == 0 {
            let history = truth.table.borrow();
            let last: BTreeMap<u8, i64> = history.iter().map(|(offset, key, _)| (*key, *offset)).collect();
            log.batches.retain(|(header, _)| {
                let (offset, key, value) = history[header.base_offset.0 as usize];
                let has_expired = last[&key] == offset && value.is_none() && offset < cleaned.get();
                log.removed_end = log.removed_end.max(if has_expired { offset + 1 } else { 0 });
                last[&key] == offset && !has_expired
            });
            cleaned.set(log.end);
        }
    });
}

async fn write_lossy(world: &World, truth: &Truth) {
    let (lossy, number) = (id("lossy", 0), truth.number());
    let last = world.log(lossy, |log| log.batches.last().and_then(|(_, bytes)| committed(bytes)[0].2));
    truth.predecessors.borrow_mut().insert(number, last);
    write(world, lossy, BatchBuilder::default(), 0, Some(number));
    world.pause(100).await;
}

async fn disturb(world: &Rc<World>) {
    world.pause(1500).await;
    let (lossy, broker) = (id("lossy", 0), world.below(3));
    match world.below(8) {
        0 => world.elect(id(STATE_TOPIC, broker % 2)),
        1 => world.elect([id("ledger", broker), id("table", 0)][world.below(2) as usize]),
        2 => world.workers.borrow_mut()[broker as usize] = world.new_worker(broker as i32),
        3 => world.drivers.set([1, 2, 4, 3][world.below(4) as usize]),
        4 => {
            world.elect(lossy);
            world.log(lossy, |log| {
                log.end = (log.end - 15).max(log.start + 1).min(log.end);
                log.batches.truncate(log.end as usize);
                log.epochs.truncate_from_end(Offset(log.end));
            });
        }
        5 => world.log(lossy, |log| log.start = log.start.max(log.end - 30)),
        // A purge also fails the attempt that is under way.
        6 if world.below(3) == 0 => {
            if let Ok(Some((mut head, version))) = world.archive().head().await {
                let points = &mut head.additions.kept.points;
                points.drain(..(broker as usize).min(points.len().saturating_sub(1)));
                head.note_purge(broker == 0);
                let _ = world.archive().put_head(&head, Some(version)).await;
            }
        }
        _ => {}
    }
}

/// Returns what a `read_committed` consumer gets of a log, which must have no open transaction.
fn committed(log: &[u8]) -> Vec<Record> {
    let (mut all, mut open) = (Vec::new(), BTreeMap::<ProducerId, Vec<Record>>::new());
    for (header, range) in batch::batches(log).map(|found| found.expect("valid")) {
        let bytes = &log[range];
        if let Some(marker) = read_marker(&header, bytes) {
            all.extend(open.remove(&header.producer_id).into_iter().flatten().filter(|_| marker.commit));
            continue;
        }
        let records = batch::records(&header, bytes).map(|record| record.expect("valid")).map(|record| {
            let value = record.value.map(|value| u64::from_be_bytes(value.try_into().expect("a number")));
            (record.offset.0, record.key.expect("a key")[2], value)
        });
        if header.is_transactional() { open.entry(header.producer_id).or_default() } else { &mut all }.extend(records);
    }
    assert!(open.is_empty(), "a transaction is left open");
    all
}

fn table_of<'a>(records: impl IntoIterator<Item = &'a Record>) -> BTreeMap<u8, u64> {
    let last: BTreeMap<_, _> = records.into_iter().map(|(_, key, value)| (*key, *value)).collect();
    last.into_iter().filter_map(|(key, value)| Some((key, value?))).collect()
}

/// Restores the cluster from a copy of the bucket, and checks it. Returns the time of the backup, and the restored topics.
async fn check_restore(world: &World, truth: &Truth) -> Option<(i64, usize)> {
    restore(world, truth, None).await
}

/// The same with one of the kept backups, if `point` is given. All of them must have their chunks.
async fn restore(world: &World, truth: &Truth, point: Option<u64>) -> Option<(i64, usize)> {
    let mut copy = SimBucket::default();
    copy.objects.clone_from(&world.bucket.borrow().objects);
    let archive = Archive::new(Rc::new(SimObjects::new(world.rt.clone(), &Rc::new(RefCell::new(copy)))));
    let (mut head, _) = archive.head().await.expect("intact")?;
    let points = &head.additions.kept.points;
    for index in points.iter().map(|point| point.index).chain(head.additions.partial.map(|partial| partial.index)) {
        assert_eq!(problem_of(&archive, index).await, None, "backup {index} is not whole");
    }
    let point = point.and_then(|number| points.get(number.checked_rem(points.len() as u64)? as usize));
    let latest = point.map(|point| Latest { index: point.index, time_ms: point.time_ms }).or(head.latest)?;
    let backup = archive.backup(latest.index).await.expect("no faults").expect("the index exists");
    assert!(!backup.is_partial(), "a partial backup counts as complete");
    let (old, nodes) =
        (backup.image().expect("valid"), Nodes { brokers: [(BrokerId(7), None)].into(), ..Nodes::default() });
    let plan = head.begin_restore(&old, nodes, 0, 0);
    let (image, mut logs) = (plan.image(&old).expect("a broker"), BTreeMap::new());
    for (id, chain) in &backup.chains {
        let (mut rebuild, mut files) = (Rebuild::new(plan, &image, *id, chain), Vec::new());
        for chunk in &chain.chunks {
            files.extend(
                rebuild.add(&archive.chunk(chunk).await.expect("no faults").expect("the chunk exists")).expect("valid"),
            );
        }
        files.extend(rebuild.finish());
        let log: Vec<_> =
            files.into_iter().filter(|(name, _)| name.ends_with(".log")).map(|(_, bytes)| bytes).collect();
        logs.insert(*id, committed(&log.concat()));
    }
    let values =
        |topic, key| logs[&id(topic, 0)].iter().filter(move |record| record.1 == key).filter_map(|record| record.2);

    let mut counts = BTreeMap::<u64, usize>::new();
    let ledger = (0..3).flat_map(|index| &logs[&id("ledger", index)]).filter_map(|record| record.2);
    ledger.chain(values(OFFSETS_TOPIC, 1)).for_each(|number| *counts.entry(number).or_default() += 1);
    for (number, (count, time_ms)) in &*truth.committed.borrow() {
        let found = counts.remove(number).unwrap_or(0);
        assert!(found == *count || found == 0, "transaction {number} has {found} of {count} records");
        assert!(
            found == *count || *time_ms >= latest.time_ms,
            "transaction {number} is older than the backup, and lost"
        );
    }
    assert_eq!(counts, BTreeMap::new(), "these transactions were not committed");

    let [offset, record, schema] = [OFFSETS_TOPIC, "plain", "_schemas"].map(|topic| values(topic, 0).max());
    assert!(offset <= record, "the group skips a record");
    assert!(record <= schema, "a record lacks its schema");
    let cut = |topic| &backup.chains[&id(topic, 0)];
    assert_eq!(values("plain", 0).count() as i64, cut("plain").end);
    let history = truth.table.borrow();
    assert_eq!(table_of(&logs[&id("table", 0)]), table_of(&history[..cut("table").end as usize]), "the table differs");
    let lossy: Vec<u64> = values("lossy", 0).collect();
    assert_eq!(lossy.len() as i64, cut("lossy").end - cut("lossy").start);
    assert!(
        lossy.windows(2).all(|pair| truth.predecessors.borrow()[&pair[1]] == Some(pair[0])),
        "two histories are mixed"
    );
    Some((latest.time_ms, image.topic_count()))
}

fn start_load(world: &Rc<World>, truth: &Rc<Truth>) {
    for task in 0..8 {
        let (world, truth, rt) = (Rc::clone(world), Rc::clone(truth), &world.rt);
        drop(rt.spawn(TaskGroup::Requests, "load", async move {
            let cleaned = Cell::new(0);
            while !truth.is_over.get() {
                match task {
                    0 => pipe(&world, &truth).await,
                    1 => update_table(&world, &truth, &cleaned).await,
                    2 => write_lossy(&world, &truth).await,
                    3 if world.has_faults.get() => disturb(&world).await,
                    3 => return,
                    producer => transact(&world, &truth, producer).await,
                }
            }
        }));
    }
}

/// Returns the number of backups that were restored while there were faults.
fn simulate(seed: u64) -> usize {
    let simulator = SimWorld::new(seed, SimOptions::default());
    let (rt, truth) = (simulator.node("all").runtime(), Rc::<Truth>::default());
    let (world, seconds) = (World::new(&rt), Duration::from_secs);
    simulator.block_on(async {
        let jitter = Duration::from_millis(1 + seed % 4 * 40);
        let faults = ObjectFaults { refused: 1, lost_responses: 1, late_writes: 1, jitter, ..ObjectFaults::default() };
        world.store.faults.set(faults);
        world.has_faults.set(true);
        world.keep.set(seconds(seed % 3 * 10));
        start_load(&world, &truth);
        for driver in (0..3).map(|broker| world.driver(broker)) {
            drop(rt.spawn(TaskGroup::Background, "driver", async move { driver.run().await }));
        }
        let mut restored = BTreeSet::new();
        for _ in 0..20 {
            world.pause(2000).await;
            restored.extend(restore(&world, &truth, Some(world.below(64)).filter(|point| *point < 32)).await);
        }

        // Without faults, backups keep up with the load.
        world.has_faults.set(false);
        world.store.faults.take();
        world.drivers.set(1);
        rt.sleep(seconds(12)).await;
        let (time_ms, topics) = check_restore(&world, &truth).await.expect("a backup");
        assert!(rt.wall_ms() - time_ms < 6 * INTERVAL.as_millis() as i64, "the backup is old");

        // A deleted topic stays deleted, even if no further backup succeeds.
        truth.is_over.set(true);
        world.commits[0].update(|(decided, incomplete)| (decided, incomplete + 1));
        rt.sleep(seconds(2)).await;
        world.apply(&MetadataRecord::TopicDeleted { id: id("doomed", 0).topic });
        rt.sleep(seconds(3)).await;
        assert_eq!(check_restore(&world, &truth).await.expect("a backup").1, topics - 1);
        world.commits[0].update(|(decided, incomplete)| (decided, incomplete - 1));

        // An idle cluster uploads no chunk, leaves no orphan, and replaces a chunk that is lost.
        world.drivers.set(0);
        rt.sleep(seconds(5) + world.keep.take()).await;
        world.bucket.borrow_mut().finish_late_writes();
        let (driver, archive) = (world.driver(0), world.archive());
        let back_up = async || {
            driver.back_up(Mode::Strict).await?;
            let index = archive.head().await?.and_then(|(head, _)| head.latest).expect("a backup").index;
            let chunks: BTreeSet<_> = archive.backup(index).await??.chunks().map(|(_, chunk)| chunk.name).collect();
            assert_eq!(&archive.names().await? ^ &chunks, [index].into());
            Ok::<_, Error>(chunks)
        };
        let (before, mut chunks) = (back_up().await.expect("no faults"), back_up().await.expect("no faults"));
        if chunks != before {
            // The packs of a partition are merged at some attempt, also while it is idle.
            assert!(before.difference(&chunks).any(|name| name.is_pack()), "{before:?} became {chunks:?}");
            chunks = back_up().await.expect("no faults");
        }
        assert_eq!(back_up().await.as_ref(), Ok(&chunks));
        archive.delete(*chunks.first().expect("not empty")).await.expect("no faults");
        assert!(back_up().await.is_err_and(|why| why.message().contains("is missing")));
        back_up().await.expect("no faults");
        check_restore(&world, &truth).await.expect("a backup");

        // A restore fences the cluster.
        let (mut head, version) = archive.head().await.expect("intact").expect("a head");
        head.begin_restore(&world.image.borrow(), Nodes::default(), 0, 0);
        archive.put_head(&head, Some(version)).await.expect("no faults");
        assert!(back_up().await.is_err_and(|why| why.message().contains("stop this one")));
        restored.len()
    })
}

#[test]
fn every_backup_restores_a_consistent_cluster() {
    let seeds = coreline_io::sim::seeds(24);
    let mut restored = 0;
    for seed in seeds.clone() {
        let result = std::panic::catch_unwind(|| simulate(seed));
        restored += result.unwrap_or_else(|_| panic!("replay with CORELINE_SEED={seed} cargo test -p coreline-backup"));
    }
    println!("{restored} backups were restored");
    assert!(seeds.end - seeds.start == 1 || restored >= 2 * seeds.count(), "too few backups succeed despite faults");
}
