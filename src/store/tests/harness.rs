//! Helpers of the tests: open stores in a simulated world, build batches, read whole logs.

use crate::*;
use bytes::BytesMut;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex, ProducerEpoch, ProducerId, TopicId};
use coreline_formats::log::batch::{self, BatchBuilder};
use coreline_formats::log::log_config::LogConfig;
use coreline_formats::log::segment::{FileKind, parse_file_name};
use coreline_io::TaskGroup;
use coreline_io::sim::{CrashKind, SimNode, SimOptions, SimRng, SimWorld, exit_node};
use futures_util::future::{Either, select};
use std::cell::RefCell;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

pub(super) type Store = Rc<LogStore>;
pub(super) const NOW: i64 = 1_767_225_600_000;

/// The reasons that the fatal hook was called with.
pub(super) type Fatals = Rc<RefCell<Vec<FatalReason>>>;

/// Shorthands for appends.
impl LogStore {
    pub(super) fn append(
        self: &Rc<Self>,
        id: PartitionId,
        records: BytesMut,
        origin: AppendOrigin,
    ) -> impl Future<Output = Result<Appended, AppendError>> + use<> {
        self.append_transactional(id, records, origin, TxnAppend::default())
    }

    pub(super) fn append_transactional(
        self: &Rc<Self>,
        id: PartitionId,
        records: BytesMut,
        origin: AppendOrigin,
        txn: TxnAppend,
    ) -> impl Future<Output = Result<Appended, AppendError>> + use<> {
        let appending = self.log(id).append(Append::batch(records, origin, txn));
        async move { appending.await.map(|(appended, _)| appended) }
    }

    pub(super) fn append_fetched(
        self: &Rc<Self>,
        id: PartitionId,
        epoch: LeaderEpoch,
        records: bytes::Bytes,
    ) -> impl Future<Output = Result<(Offset, LeaderEpoch), AppendError>> + use<> {
        let replicas = Rc::clone(&self.replicas);
        let fetched = FetchedBatches {
            leader_epoch: epoch,
            records,
            is_kept: false,
            gap: LeadingGap::Accept,
            high_watermark: Offset(0),
        };
        async move { replicas.receive_fetched(id, fetched).await?.await }
    }
}

pub(super) fn world(seed: u64) -> (SimWorld, SimNode) {
    world_with(seed, CrashKind::PowerLoss)
}

pub(super) fn world_with(seed: u64, crash: CrashKind) -> (SimWorld, SimNode) {
    let options = SimOptions {
        crash,
        assert_no_write_after_failed_sync: true,
        steps_max: Some(3_000_000),
        ..SimOptions::default()
    };
    let world = SimWorld::new(seed, options);
    let node = world.node("a");
    (world, node)
}

/// Returns options with small limits, so that even a short run begins new segments, wraps the journal, evicts caches
/// and waits for flushes.
pub(super) fn small_options(shard: u16, fatals: &Fatals) -> StoreOptions {
    let fatals = fatals.clone();
    let mut options =
        StoreOptions::new(SimNode::DATA_DIR, shard, Rc::new(move |reason, _| fatals.borrow_mut().push(reason)));
    options.journal_files = 3;
    options.journal_file_bytes = 128 << 10;
    // The zeros of a journal file are written in several pieces, so that frames are written in between.
    options.journal_fill_bytes = 8 << 10;
    options.commit_pause_max = Duration::from_millis(1);
    options.group_bytes_max = 12 << 10;
    options.direct_bytes_min = 24 << 10;
    options.window_bytes_max = 16 << 10;
    options.flush_bytes = 8 << 10;
    options.shared_sync_partitions = 2;
    options.unflushed_bytes_max = 128 << 10;
    options.cache_bytes_max = 32 << 10;
    options.open_files_max = 3;
    options
}

/// Returns the same options for a process that ends itself when durability is in doubt.
pub(super) fn dying_options(shard: u16, fatals: &Fatals) -> StoreOptions {
    let told = fatals.clone();
    let fatal = Rc::new(move |reason, message: String| {
        told.borrow_mut().push(reason);
        exit_node(1, message)
    });
    StoreOptions { fatal, ..small_options(shard, fatals) }
}

pub(super) fn id(n: u32) -> PartitionId {
    PartitionId { topic: TopicId(Uuid::from_u128(u128::from(n) + 1)), index: PartitionIndex(0) }
}

pub(super) fn small_config() -> LogConfig {
    LogConfig {
        segment_bytes: 96 << 10,
        index_interval_bytes: 512,
        max_message_bytes: 64 << 10,
        ..LogConfig::default()
    }
}

pub(super) fn spec(n: u32, epoch: i32, config: LogConfig) -> PartitionSpec {
    PartitionSpec {
        id: id(n),
        topic: format!("topic{n}").into(),
        leader_epoch: LeaderEpoch(epoch),
        config: Arc::new(config),
        role: Role::Alone,
        all_in_sync: true,
    }
}

/// Opens a store with the partitions `0..partitions` at leader epoch `epoch`.
pub(super) async fn open(node: &SimNode, fatals: &Fatals, partitions: u32, epoch: i32) -> Store {
    let options = StoreOptions { jobs: coreline_jobs::Jobs::new(node.runtime()), ..dying_options(0, fatals) };
    let store = LogStore::open(node.runtime(), options).await.expect("the store opens");
    for n in 0..partitions {
        store.assign(spec(n, epoch, small_config()));
    }
    store.assignments_complete();
    store
}

/// Opens a store with these partitions. Its cleaner looks for work every 2 ms.
pub(super) async fn open_cleaning(
    node: &SimNode,
    fatals: &Fatals,
    partitions: impl IntoIterator<Item = PartitionSpec>,
) -> Store {
    open_assigned(node, cleaning_options(fatals), partitions).await
}

pub(super) fn cleaning_options(fatals: &Fatals) -> StoreOptions {
    let cleaner = CleanerOptions { backoff: Duration::from_millis(2), ..CleanerOptions::default() };
    StoreOptions { cleaner, ..dying_options(0, fatals) }
}

pub(super) async fn open_assigned(
    node: &SimNode,
    options: StoreOptions,
    partitions: impl IntoIterator<Item = PartitionSpec>,
) -> Store {
    let store = LogStore::open(node.runtime(), options).await.expect("the store opens");
    partitions.into_iter().for_each(|partition| store.assign(partition));
    store.assignments_complete();
    store
}

/// Waits until something is true. Fails if the process of the node ends itself before.
pub(super) async fn until(node: &SimNode, is_true: impl Fn() -> bool) {
    while !is_true() {
        assert_eq!(node.exited(), None, "it waits in vain");
        node.runtime().sleep(Duration::from_millis(1)).await;
    }
}

/// Runs a task of the node's process. Returns `None` if the process ends itself before the task is done.
pub(super) async fn run_task<T: 'static>(node: &SimNode, task: impl Future<Output = T> + 'static) -> Option<T> {
    let done = node.runtime().spawn(TaskGroup::Requests, "task", task);
    match select(pin!(done), pin!(until(node, || node.exited().is_some()))).await {
        Either::Left((output, _)) => Some(output),
        Either::Right(_) => None,
    }
}

/// Opens a store with two partitions, and lets `work` use it.
pub(super) fn with_store<T>(world: &SimWorld, node: &SimNode, work: impl AsyncFnOnce(Store) -> T) -> T {
    world.block_on(async { work(open(node, &Fatals::default(), 2, 0).await).await })
}

/// Flushes the records of a partition to its segments.
pub(super) async fn flush(store: &Store, partition: PartitionId) {
    let partition = store.common.partitions.get_active(partition).expect("assigned");
    store.loader.flush_partition(&partition).await.expect("flushed");
}

/// Waits until a fault of the disk has met its first operation.
pub(super) async fn until_hit(node: &SimNode) {
    while node.disk_faults(|f| f.hits()) == 0 {
        node.runtime().sleep(Duration::from_micros(10)).await;
    }
}

/// Waits until the disk has room for this batch again.
pub(super) async fn until_taken(node: &SimNode, store: &Store, partition: PartitionId, batch: &BytesMut) {
    while store.append(partition, batch.clone(), LOCAL).await.is_err() {
        node.runtime().sleep(Duration::from_millis(100)).await;
    }
}

/// Waits until no index of partition 0 is being rebuilt.
pub(super) async fn until_rebuilt(node: &SimNode, store: &Store) {
    let partition = store.common.partitions.get_active(id(0)).expect("assigned");
    let is_rebuilding = || partition.with(|log| log.segments.iter().any(|segment| segment.is_rebuilding()));
    until(node, || is_rebuilding() == Some(false)).await;
}

/// Kills the process of a node, and starts it again.
pub(super) fn restart(node: &SimNode) {
    node.crash_by(CrashKind::Kill);
    node.restart();
}

/// Returns the paths of all files.
pub(super) fn paths(node: &SimNode) -> Vec<String> {
    node.files().iter().map(|f| f.0.display().to_string()).collect()
}

/// Removes a third of the indexes.
pub(super) fn remove_some_indexes(node: &SimNode, rng: &SimRng) {
    for (path, _) in node.files() {
        let name = path.file_name().and_then(|n| n.to_str()).unwrap_or_default();
        let index = parse_file_name(name).is_some_and(|(_, kind)| kind != FileKind::Log);
        if index && rng.one_in(3) {
            node.remove_path(&path);
        }
    }
}

/// Removes the file with the partition states, so that loads read the partitions' directories.
pub(super) fn remove_states(node: &SimNode) {
    for (path, _) in node.files().into_iter().filter(|f| f.0.ends_with(checkpoints::states::file::STATES_FILE)) {
        node.remove_path(path);
    }
}

/// Returns a batch of one record.
pub(super) fn one_record(timestamp: i64, key: Option<&[u8]>, value: &[u8]) -> BytesMut {
    let mut builder = BatchBuilder::default();
    builder.push(timestamp, key, Some(value));
    BytesMut::from(&builder.build(Offset(0), LeaderEpoch(-1))[..])
}

/// Returns one batch. The value of each record begins with its number and has `size` bytes, at least 8.
pub(super) fn batch_of(numbers: &[u64], size: usize) -> BytesMut {
    with_producer(numbers, size, None)
}

/// Returns the same batch. `producer` makes it one of an idempotent producer: id, epoch, first sequence number.
pub(super) fn with_producer(numbers: &[u64], size: usize, producer: Option<(i64, i16, i32)>) -> BytesMut {
    let mut builder = BatchBuilder::default();
    if let Some((id, epoch, sequence)) = producer {
        builder = builder.producer(ProducerId(id), ProducerEpoch(epoch), sequence);
    }
    for number in numbers {
        let mut value = vec![(*number % 251) as u8; size.max(8)];
        value[..8].copy_from_slice(&number.to_be_bytes());
        builder.push(NOW + *number as i64, None, Some(&value));
    }
    BytesMut::from(&builder.build(Offset(0), LeaderEpoch(-1))[..])
}

pub(super) const LOCAL: AppendOrigin = AppendOrigin { acks: Acks::Local, now_ms: NOW };

pub(super) fn request(offset: i64, max_bytes: usize) -> ReadRequest {
    ReadRequest {
        offset: Offset(offset),
        max_bytes,
        at_least_one: true,
        isolation: Isolation::ReadUncommitted,
        current_leader_epoch: None,
    }
}

/// Returns true if a value has this byte everywhere after its number. Compares all at once: byte by byte, that would take
/// most of the time of these tests.
pub(super) fn is_filled(value: &[u8], byte: u8) -> bool {
    value[8..] == vec![byte; value.len() - 8]
}

/// Returns offset and number of each record in a read result. Checks every byte of the records.
pub(super) fn decode(result: &ReadResult) -> Vec<(i64, u64)> {
    let bytes = result.records.concat();
    let mut found = Vec::new();
    for item in batch::batches(&bytes) {
        let (header, range) = item.expect("whole batches");
        batch::check_crc(&header, &bytes[range.clone()]).expect("a good batch");
        batch::for_each_as_stored(&header, &bytes[range], 1 << 20, |record| {
            let value = record.value.expect("a value");
            let number = u64::from_be_bytes(value[..8].try_into().expect("8 bytes"));
            assert!(is_filled(value, (number % 251) as u8), "value of record {number}");
            found.push((record.offset.0, number));
        })
        .expect("good records");
    }
    found
}

/// Returns offset and number of all records from `from` to the high watermark, read `max_bytes` at a time. Checks that
/// offsets are contiguous.
pub(super) async fn read_all(
    store: &Rc<LogStore>,
    partition: PartitionId,
    from: i64,
    max_bytes: usize,
) -> Vec<(i64, u64)> {
    let mut found: Vec<(i64, u64)> = Vec::new();
    let mut next = from;
    loop {
        let result = store.log(partition).read_local(request(next, max_bytes)).await.expect("a read inside the log");
        if next >= result.high_watermark.0 {
            return found;
        }
        let records = decode(&result);
        assert!(!records.is_empty(), "nothing at {next}, the high watermark is {}", result.high_watermark);
        assert!(records[0].0 <= next, "first record {} after the offset asked for, {next}", records[0].0);
        for record in records.into_iter().filter(|r| r.0 >= next) {
            assert_eq!(record.0, found.last().map_or(from, |l| l.0 + 1), "offsets are contiguous");
            assert!(record.0 < result.high_watermark.0, "a record past the high watermark");
            found.push(record);
        }
        next = found.last().expect("records were found").0 + 1;
    }
}
