//! Tests on a simulated object store, with a model of the local logs.

mod costs;
mod formats;
mod held_records;
mod other_histories;
mod ownership;
mod reads;
mod recovery;
mod rehearsal;
mod simulation;

use crate::{
    BackupFacts, Batches, Fate, Identity, Incarnation, Leadership, LocalLogs, Options, Stats, TierError, Tiers,
};
use bytes::Bytes;
use coreline_cluster::controller::object_store::{replaces_location, restore_of};
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex, TopicId};
use coreline_formats::log::batch::{self, BatchBuilder};
use coreline_formats::log::log_config::{LogConfig, Tiering};
use coreline_formats::log::retention::{LocalFacts, Policy};
use coreline_io::sim::{SimBucket, SimObjects, SimOptions, SimWorld};
use coreline_io::{Runtime, within};
use coreline_jobs::Jobs;
use futures_util::future::LocalBoxFuture;
use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

/// Each batch has 2 records.
const RECORDS: i64 = 2;
static BATCH_BYTES: LazyLock<i64> = LazyLock::new(|| new_batch(0, 0, 0).len() as i64);
const SECOND: Duration = Duration::from_secs(1);

fn partition(index: i32) -> PartitionId {
    PartitionId { topic: TopicId(uuid::Uuid::from_u128(7)), index: PartitionIndex(index) }
}

fn new_batch(offset: i64, epoch: i32, time: i64) -> Bytes {
    let value = format!("{offset:08} of epoch {epoch:04}");
    let mut builder = BatchBuilder::default();
    builder.push(time, None, Some(value.as_bytes())).push(time + 1, None, Some(value.as_bytes()));
    builder.build(Offset(offset), LeaderEpoch(epoch)).into()
}

/// What a broker knows of the cluster metadata.
#[derive(Clone, Copy, Debug, Default)]
struct View {
    index: u64,
    epoch: i32,
    leads: bool,
    is_tiered: bool,
    generation: u32,
    is_deleted: bool,
    /// The metadata have neither the topic nor its deletion.
    is_unknown: bool,
}

/// The model of a broker. All its partitions have the same batches.
#[derive(Default)]
struct Broker {
    view: Cell<View>,
    /// The brokers of a cluster share it.
    identity: Rc<Cell<Identity>>,
    backup: RefCell<BackupFacts>,
    kept_backups: Cell<usize>,
    is_in_doubt: Cell<bool>,
    is_short_of_space: Cell<bool>,
    /// All batches since offset 0, including those that the broker has deleted.
    batches: RefCell<Vec<Bytes>>,
    /// The batches that followed these before an unclean election. Without them, the log does not skip.
    lost: RefCell<Vec<Bytes>>,
    /// The first offset of a transaction that has no marker.
    open_transaction: Cell<Option<i64>>,
    starts: RefCell<Vec<i64>>,
    /// The number of batches in a segment, which differs between replicas.
    segment_batches: i64,
    config: LogConfig,
}

impl Broker {
    fn new(partitions: usize, segment_batches: i64, retention_bytes: i64) -> Rc<Self> {
        let config =
            LogConfig { retention_ms: -1, retention_bytes, file_delete_delay_ms: 1000, ..LogConfig::default() };
        let view = Cell::new(View { index: 1, leads: true, is_tiered: true, ..View::default() });
        let starts = RefCell::new(vec![0; partitions]);
        let identity = Rc::new(Cell::new(Identity::default()));
        Rc::new(Self { view, identity, starts, segment_batches, config, ..Self::default() })
    }

    fn start(&self) -> i64 {
        self.starts.borrow()[0]
    }

    fn end(&self) -> i64 {
        self.batches.borrow().len() as i64 * RECORDS
    }

    fn append(&self, time: i64) {
        let batch = new_batch(self.end(), self.view.get().epoch, time);
        self.batches.borrow_mut().push(batch);
    }

    fn between(&self, from: i64, to: i64) -> Vec<u8> {
        self.batches.borrow()[(from / RECORDS) as usize..((to + RECORDS - 1) / RECORDS) as usize].concat()
    }

    fn check(&self, id: PartitionId, epoch: LeaderEpoch) -> Result<i64, TierError> {
        self.leadership(id).filter(|now| now.epoch == epoch).ok_or(TierError::NotLeader)?;
        Ok(self.starts.borrow()[id.index.0 as usize])
    }
}

impl LocalLogs for Broker {
    fn led(&self) -> Vec<PartitionId> {
        (0..self.starts.borrow().len() as i32).map(partition).filter(|id| self.leadership(*id).is_some()).collect()
    }

    fn leadership(&self, _: PartitionId) -> Option<Leadership> {
        let View { index, epoch, leads, is_tiered, generation, .. } = self.view.get();
        let tiering = Some(Tiering { local_retention_ms: -1, copies: true, generation, ..Tiering::default() });
        let config = Arc::new(LogConfig { tiering, ..self.config.clone() });
        (leads && is_tiered).then(|| Leadership {
            epoch: LeaderEpoch(epoch),
            metadata_index: index,
            topic: "t".into(),
            config,
        })
    }

    fn is_in_doubt(&self, _: PartitionId) -> bool {
        self.is_in_doubt.get()
    }

    fn is_short_of_space(&self) -> LocalBoxFuture<'_, bool> {
        Box::pin(async { self.is_short_of_space.get() })
    }

    fn metadata_index(&self) -> u64 {
        self.view.get().index
    }

    fn identity(&self) -> Identity {
        let (known, restore) = (self.identity.get(), restore_of(self.metadata_index()));
        Identity { incarnation: Incarnation { restore, ..known.incarnation }, ..known }
    }

    fn identify(&self, found: Option<u64>) -> LocalBoxFuture<'_, Result<(), TierError>> {
        static LINEAGES: AtomicU64 = AtomicU64::new(1);
        let mut known = self.identity.get();
        known.incarnation.lineage.get_or_insert_with(|| LINEAGES.fetch_add(1, Ordering::Relaxed));
        known.location = found.filter(|found| replaces_location(*found, known.location)).or(known.location);
        self.identity.set(known);
        Box::pin(async { Ok(()) })
    }

    fn backup(&self) -> LocalBoxFuture<'_, Result<BackupFacts, TierError>> {
        Box::pin(async { Ok(self.backup.borrow().clone()) })
    }

    fn kept_backups(&self) -> LocalBoxFuture<'_, Result<usize, TierError>> {
        Box::pin(async { Ok(self.kept_backups.get()) })
    }

    fn fate(&self, _: TopicId) -> Fate {
        match self.view.get() {
            View { is_unknown: true, .. } => Fate::Unknown,
            View { is_deleted: true, .. } => Fate::Deleted,
            View { is_tiered: true, .. } => Fate::Tiered,
            View { generation, .. } => Fate::Untiered(generation),
        }
    }

    fn exists(&self, topic: TopicId) -> bool {
        !matches!(self.fate(topic), Fate::Deleted | Fate::Unknown)
    }

    fn has_partition(&self, id: PartitionId) -> bool {
        (id.index.0 as usize) < self.starts.borrow().len()
    }

    fn cleans_up(&self) -> bool {
        true
    }

    /// All closed segments are due for deletion.
    fn facts(
        &self,
        id: PartitionId,
        epoch: LeaderEpoch,
        policy: Policy,
    ) -> LocalBoxFuture<'_, Result<LocalFacts, TierError>> {
        Box::pin(async move {
            let (start, end, step) = (self.check(id, epoch)?, self.end(), self.segment_batches * RECORDS);
            let bases = (start / step..=end / step).map(|n| n * step);
            let segments = bases.map(|base| (base, (step.min(end - base) / RECORDS * *BATCH_BYTES) as u64)).collect();
            let due = if policy.deletes { start.max(end / step * step) } else { start };
            let mut facts = LocalFacts {
                start,
                due,
                last_stable: self.open_transaction.get().unwrap_or(end).max(start),
                high_watermark: end,
                end,
                segments,
                ..LocalFacts::default()
            };
            let batches = self.batches.borrow();
            let mut rest = &batches[(start / RECORDS) as usize..];
            let header = |bytes: &Bytes| batch::parse_header(bytes).expect("a batch");
            while let Some(first) = rest.first() {
                let epoch = header(first).partition_leader_epoch;
                facts.epochs.note(epoch, header(first).base_offset.max(Offset(start)));
                // The bytes of the leader epoch. To parse each header would take 20 % of the simulation's time.
                rest = &rest[rest.partition_point(|other| other[12..16] == first[12..16])..];
            }
            Ok(facts)
        })
    }

    fn read(
        &self,
        id: PartitionId,
        epoch: LeaderEpoch,
        offset: i64,
        max_bytes: usize,
    ) -> LocalBoxFuture<'_, Result<Batches, TierError>> {
        Box::pin(async move {
            assert!(offset >= self.check(id, epoch)?, "offset {offset} was deleted before it was uploaded");
            let count = (max_bytes as i64 / *BATCH_BYTES).max(1);
            let end = self.end().min((offset / RECORDS + count) * RECORDS);
            Ok(Batches { records: self.between(offset, end).into(), end, aborted: Vec::new() })
        })
    }

    fn advance_start(
        &self,
        id: PartitionId,
        epoch: LeaderEpoch,
        start: i64,
    ) -> LocalBoxFuture<'_, Result<(), TierError>> {
        Box::pin(async move {
            self.starts.borrow_mut()[id.index.0 as usize] = self.check(id, epoch)?.max(start);
            Ok(())
        })
    }

    fn skip(&self, _: PartitionId, _: LeaderEpoch, offsets: Range<i64>) -> LocalBoxFuture<'_, Result<bool, TierError>> {
        let lost = self.lost.take();
        let skips = !lost.is_empty() && offsets.start == self.end();
        if skips {
            self.batches.borrow_mut().extend_from_slice(&lost[..((offsets.end - offsets.start) / RECORDS) as usize]);
            self.starts.replace(vec![offsets.end]);
        }
        Box::pin(async move { Ok(skips) })
    }
}

/// Blocks of 2 batches, objects of 2 blocks, and pages of 3 objects.
fn small_options() -> Options {
    let block_bytes = 2 * new_batch(0, 0, 0).len();
    Options {
        interval: SECOND,
        timeout: 10 * SECOND,
        cache_bytes: 1 << 20,
        block_bytes,
        object_bytes: 2 * block_bytes,
        page_entries: 3,
        ..Options::default()
    }
}

/// Reads the uploaded records of a partition up to `end`, as a consumer does that gives up each fetch after 100 ms.
async fn consume(tiers: &Rc<Tiers>, id: PartitionId, end: i64) -> Result<(i64, Vec<u8>), TierError> {
    let manifest = tiers.manifest(id, end).await?;
    let (mut offset, mut records) = (manifest.start, Vec::new());
    while offset < end {
        let Some(read) = within(&tiers.rt, SECOND / 10, tiers.read(id, &manifest, offset, (1, true))).await else {
            continue;
        };
        let Some(batches) = read? else { break };
        records.extend_from_slice(&batches.records);
        offset = batches.end;
    }
    Ok((manifest.start, records))
}

/// One broker that has uploaded its records.
struct Single {
    world: Rc<SimWorld>,
    bucket: Rc<RefCell<SimBucket>>,
    store: SimObjects,
    broker: Rc<Broker>,
    jobs: Jobs,
    tiers: Rc<Tiers>,
}

impl Single {
    fn new(partitions: usize, times: impl IntoIterator<Item = i64>, options: Options) -> Self {
        let (world, bucket) = (Rc::new(SimWorld::new(1, SimOptions::default())), Rc::default());
        let runtime = world.node("a").runtime();
        let (store, broker) = (SimObjects::new(runtime.clone(), &bucket), Broker::new(partitions, 4, -1));
        times.into_iter().for_each(|time| broker.append(time));
        let jobs = Jobs::new(runtime.clone());
        let tiers = Tiers::new(runtime, Rc::new(store.clone()), "one", broker.clone(), jobs.clone(), options);
        world.block_on(async { while tiers.pass().await {} });
        assert!(broker.starts.borrow().iter().all(|start| *start == broker.end() / 8 * 8));
        Self { world, bucket, store, broker, jobs, tiers }
    }

    /// Starts a broker on the same store.
    fn join(&self, broker: &Rc<Broker>) -> Self {
        let (runtime, bucket) = (self.tiers.rt.clone(), Rc::clone(&self.bucket));
        let (store, jobs) = (SimObjects::new(runtime.clone(), &bucket), Jobs::new(runtime.clone()));
        let tiers = Tiers::new(runtime, Rc::new(store.clone()), "one", broker.clone(), jobs.clone(), small_options());
        Self { world: Rc::clone(&self.world), bucket, store, broker: Rc::clone(broker), jobs, tiers }
    }

    /// Starts this broker again, in a new leader epoch.
    fn restart(&self) -> Self {
        let view = self.broker.view.get();
        self.broker.view.set(View { epoch: view.epoch + 1, ..view });
        self.join(&self.broker)
    }

    /// Returns the log start offset, and the records that only the store has.
    fn read_all(&self) -> Result<(i64, Vec<u8>), TierError> {
        self.world.block_on(consume(&self.tiers, partition(0), self.broker.start()))
    }

    /// Checks that consumers stop at lost offsets, which the leader reports, and then accepts their loss.
    fn accept_loss(&self, offsets: Range<i64>) {
        let read = self.read_all();
        assert!(matches!(&read, Err(TierError::Corrupt(why)) if why.contains("no object for offset")), "{read:?}");
        let (problems, named) = (self.problems(), format!("offsets {} to {},", offsets.start, offsets.end - 1));
        assert!(problems.contains(&named) && problems.contains("tier accept-loss"), "{problems}");
        self.world.block_on(self.tiers.bucket.skip_missing(partition(0))).expect("no faults");
        self.clean_up_for(5);
        assert_eq!(self.problems(), "");
    }

    /// Returns the jobs that are stuck, one on a line.
    fn problems(&self) -> String {
        let lines =
            self.jobs.stuck().into_iter().map(|job| format!("{}: {}; {}", job.subject, job.cause, job.next_step));
        lines.collect::<Vec<_>>().join("\n")
    }

    fn data_keys(&self) -> Vec<String> {
        self.keys().into_iter().filter(|key| key.ends_with(".data")).collect()
    }

    fn keys(&self) -> Vec<String> {
        self.bucket.borrow().objects.keys().cloned().collect()
    }

    fn stats(&self) -> Stats {
        self.world.block_on(self.tiers.stats(&async || {}))[&partition(0).topic]
    }

    fn clean_up_for(&self, seconds: u32) {
        self.world.block_on(async {
            for _ in 0..seconds {
                self.tiers.pass().await;
                self.tiers.clean_up().await;
                self.tiers.rt.sleep(SECOND).await;
            }
        });
    }
}

fn below(runtime: &Runtime, limit: i64) -> i64 {
    (runtime.next_u64() % limit.max(1).unsigned_abs()).cast_signed()
}
