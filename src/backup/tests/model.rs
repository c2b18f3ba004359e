//! Three brokers with real workers and drivers. Each log exists once, and its leader is the one that the metadata name.

use crate::{Archive, Call, Cluster, Driver, Ends, Local, LogFacts, Quiet, Report, Schedule, Worker, decode, encode};
use bytes::Bytes;
use coreline_cluster::backup_holds::Holds;
use coreline_cluster::controller::{ClusterImage, MetadataRecord, PartitionImage};
use coreline_formats::Error;
use coreline_formats::ids::{BrokerId, LeaderEpoch, Offset, PartitionId, PartitionIndex, TopicId};
use coreline_formats::log::batch::{self, RecordBatchHeader};
use coreline_formats::log::leader_epochs::LeaderEpochs;
use coreline_formats::protocol::topic_name::{OFFSETS_TOPIC, STATE_TOPIC};
use coreline_io::sim::{SimBucket, SimObjects};
use coreline_io::sync::oneshot;
use coreline_io::{Runtime, TaskGroup};
use coreline_jobs::{Jobs, Kind};
use futures_util::future::{Either, LocalBoxFuture, ready, select};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

pub(super) const INTERVAL: Duration = Duration::from_millis(500);
const TOPICS: [(&str, usize); 8] = [
    (STATE_TOPIC, 2),
    (OFFSETS_TOPIC, 1),
    ("_schemas", 1),
    ("plain", 1),
    ("ledger", 3),
    ("table", 1),
    ("lossy", 1),
    ("doomed", 1),
];

pub(super) fn id(topic: &str, index: u64) -> PartitionId {
    let number = TOPICS.iter().position(|(name, _)| *name == topic).expect("a topic of the model");
    PartitionId { topic: TopicId(Uuid::from_u128(number as u128 + 1)), index: PartitionIndex(index as i32) }
}

pub(super) fn first_image() -> ClusterImage {
    let broker =
        |id| MetadataRecord::BrokerRegistered { id, host: "h".into(), port: 1, rack: None, epoch: 0, member: None };
    let mut records: Vec<_> = (0..3).map(BrokerId).map(broker).collect();
    for (number, (name, count)) in TOPICS.into_iter().enumerate() {
        let partition = |index: usize| {
            let replicas = [0, 1, 2].map(|at| BrokerId(((number + index + at) % 3) as i32));
            PartitionImage { leader: replicas[0], replicas: replicas.into(), ..PartitionImage::default() }
        };
        let (topic, partitions) = (id(name, 0).topic, (0..count).map(partition).collect());
        records.push(MetadataRecord::TopicCreated { id: topic, name: name.into() });
        records.push(MetadataRecord::PartitionsCreated { topic, first: PartitionIndex(0), partitions });
    }
    ClusterImage::from_records(1, &records)
}

#[derive(Default)]
pub(super) struct Log {
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) batches: Vec<(RecordBatchHeader, Vec<u8>)>,
    pub(super) epochs: LeaderEpochs,
    pub(super) paused: Weak<()>,
    /// The log start moves here just before the next read.
    pub(super) next_start: Option<i64>,
    pub(super) is_compacted: bool,
    /// The offset after the last tombstone that has expired.
    pub(super) removed_end: i64,
    /// Where tiered storage ends, if the topic is tiered. Without it, tiered storage has each record at once.
    pub(super) tiered_end: Option<i64>,
}

pub(super) struct World {
    pub(super) rt: Runtime,
    pub(super) bucket: Rc<RefCell<SimBucket>>,
    pub(super) store: SimObjects,
    pub(super) image: RefCell<Arc<ClusterImage>>,
    pub(super) logs: RefCell<BTreeMap<PartitionId, Log>>,
    /// For each partition of the state topic: how many commits it has decided, and how many of them are not complete.
    pub(super) commits: [Cell<(u64, u64)>; 2],
    pub(super) workers: RefCell<Vec<Rc<Worker>>>,
    pub(super) has_faults: Cell<bool>,
    /// The brokers that think they should take the backups, as bits.
    pub(super) drivers: Cell<u64>,
    pub(super) delete_delay: Cell<Duration>,
    pub(super) keep: Cell<Duration>,
    /// How long each upload waits for the quota.
    pub(super) upload_delay: Cell<Duration>,
    /// What the workers were told last.
    pub(super) holds: RefCell<Holds>,
    pub(super) jobs: Jobs,
    /// The metadata index of an incarnation that the store was taken back from.
    pub(super) superseded: Cell<Option<u64>>,
}

impl World {
    pub(super) fn new(rt: &Runtime) -> Rc<Self> {
        let bucket = Rc::default();
        let world = Rc::new(Self {
            rt: rt.clone(),
            store: SimObjects::new(rt.clone(), &bucket),
            bucket,
            image: RefCell::new(Arc::new(first_image())),
            logs: RefCell::default(),
            commits: Default::default(),
            workers: RefCell::default(),
            has_faults: Cell::new(false),
            drivers: Cell::new(1),
            delete_delay: Cell::default(),
            keep: Cell::default(),
            upload_delay: Cell::default(),
            holds: RefCell::default(),
            superseded: Cell::default(),
            jobs: Jobs::new(rt.clone()),
        });
        world.workers.replace((0..3).map(|broker| world.new_worker(broker)).collect());
        world
    }

    pub(super) fn archive(&self) -> Archive {
        Archive::new(Rc::new(self.store.clone()))
    }

    pub(super) fn new_worker(self: &Rc<Self>, broker: i32) -> Rc<Worker> {
        let mut worker =
            Worker::new(self.rt.clone(), self.archive(), Rc::new(Broker(Rc::downgrade(self), BrokerId(broker))));
        worker.chunk_bytes = 8000;
        Rc::new(worker)
    }

    pub(super) fn driver(self: &Rc<Self>, broker: i32) -> Driver {
        let cluster = Rc::new(Broker(Rc::downgrade(self), BrokerId(broker)));
        let schedule = Schedule { interval: INTERVAL, delete_delay: self.delete_delay.get(), keep: self.keep.get() };
        Driver::new(self.rt.clone(), self.archive(), cluster, schedule, self.jobs.track(Kind::Backup, ""))
    }

    pub(super) fn below(&self, limit: u64) -> u64 {
        self.rt.next_u64() % limit
    }

    /// Sleeps up to this many milliseconds; with faults, sometimes for seconds.
    pub(super) async fn pause(&self, limit_ms: u64) {
        let limit_ms = if self.has_faults.get() && self.below(150) == 0 { 4000 } else { limit_ms };
        self.rt.sleep(Duration::from_micros(self.below(limit_ms * 1000))).await;
    }

    pub(super) fn partition(&self, id: PartitionId) -> PartitionImage {
        self.image.borrow().partition(id).cloned().unwrap_or_default()
    }

    pub(super) fn apply(&self, record: &MetadataRecord) {
        let mut image = self.image.borrow_mut();
        let image = Arc::make_mut(&mut image);
        image.apply(record);
        image.index += 1;
    }

    /// Creates a further topic, whose partitions are spread over the brokers.
    pub(super) fn create(&self, count: i32) -> Vec<PartitionId> {
        let topic = TopicId(Uuid::from_u128(100));
        let partition =
            |leader| PartitionImage { leader, replicas: [leader].into_iter().collect(), ..PartitionImage::default() };
        let partitions = (0..count).map(|index| partition(BrokerId(index % 3))).collect();
        self.apply(&MetadataRecord::TopicCreated { id: topic, name: "wide".into() });
        self.apply(&MetadataRecord::PartitionsCreated { topic, first: PartitionIndex(0), partitions });
        (0..count).map(|index| PartitionId { topic, index: PartitionIndex(index) }).collect()
    }

    pub(super) fn elect(&self, id: PartitionId) {
        let before = self.partition(id);
        let (leader, leader_epoch) = (BrokerId(self.below(3) as i32), LeaderEpoch(before.leader_epoch.0 + 1));
        let partitions = vec![(id.index, PartitionImage { leader, leader_epoch, ..before })];
        self.apply(&MetadataRecord::PartitionsChanged { topic: id.topic, partitions });
    }

    pub(super) fn log<T>(&self, id: PartitionId, change: impl FnOnce(&mut Log) -> T) -> T {
        change(self.logs.borrow_mut().entry(id).or_default())
    }

    pub(super) fn append(&self, id: PartitionId, build: impl FnOnce(Offset, LeaderEpoch) -> Vec<u8>) {
        let epoch = self.partition(id).leader_epoch;
        self.log(id, |log| {
            let bytes = build(Offset(log.end), epoch);
            let header = batch::parse_header(&bytes).expect("valid");
            log.epochs.note(epoch, header.base_offset);
            log.end = header.next_offset().0;
            log.batches.push((header, bytes));
        });
    }
}

struct Broker(Weak<World>, BrokerId);

impl Broker {
    fn world(&self) -> Rc<World> {
        self.0.upgrade().expect("the world outlives its tasks")
    }

    /// Looks at a log after a delay, if this broker leads it then.
    fn look<'a, T: 'a>(
        &'a self,
        (id, epoch): (PartitionId, LeaderEpoch),
        look: impl FnOnce(&mut Log) -> Result<T, Error> + 'a,
    ) -> LocalBoxFuture<'a, Result<T, Error>> {
        Box::pin(async move {
            let world = self.world();
            world.pause(8).await;
            let partition = world.partition(id);
            if (partition.leader, partition.leader_epoch) == (self.1, epoch) {
                world.log(id, look)
            } else {
                Err("not the leader".into())
            }
        })
    }
}

impl Local for Broker {
    fn image(&self) -> Arc<ClusterImage> {
        self.world().image.borrow().clone()
    }

    fn check_store(&self) -> LocalBoxFuture<'_, Result<(), Error>> {
        Box::pin(ready(Ok(())))
    }

    fn led(&self, image: &ClusterImage) -> Vec<(PartitionId, LeaderEpoch)> {
        let all = image
            .topics()
            .flat_map(|topic| topic.partitions.iter().enumerate().map(|(index, p)| (topic.partition_id(index), p)));
        all.filter(|(_, partition)| partition.leader == self.1)
            .map(|(id, partition)| (id, partition.leader_epoch))
            .collect()
    }

    fn coordinators(&self) -> LocalBoxFuture<'_, Result<Option<Vec<Quiet>>, Error>> {
        let world = self.world();
        let hosted = self.led(&Local::image(self)).into_iter().filter(|(led, _)| led.topic == id(STATE_TOPIC, 0).topic);
        let quiet = |(id, epoch): (PartitionId, _)| {
            let (commits, incomplete) = world.commits[id.index.0 as usize].get();
            (incomplete == 0).then_some(Quiet { id, epoch, commits })
        };
        Box::pin(ready(Ok(hosted.map(quiet).collect())))
    }

    fn ends(&self, id: PartitionId, epoch: LeaderEpoch) -> LocalBoxFuture<'_, Result<Ends, Error>> {
        self.look((id, epoch), move |log| Ok(Ends { epoch, start: log.start, stable: log.end, end: log.end }))
    }

    fn pause_compaction(&self, partition: PartitionId) -> Option<Rc<()>> {
        let pause = |log: &mut Log| {
            let token = log.paused.upgrade().unwrap_or_default();
            log.paused = Rc::downgrade(&token);
            token
        };
        (partition == id("table", 0) || self.world().log(partition, |log| log.is_compacted))
            .then(|| self.world().log(partition, pause))
    }

    fn facts(&self, id: PartitionId, epoch: LeaderEpoch) -> LocalBoxFuture<'_, Result<LogFacts, Error>> {
        self.look((id, epoch), |log| {
            let bytes = log.batches.iter().map(|(_, bytes)| bytes.len() as u64).sum();
            Ok(LogFacts { start: log.start, end: log.end, bytes, epochs: log.epochs.clone() })
        })
    }

    fn read(&self, id: PartitionId, epoch: LeaderEpoch, offset: i64) -> LocalBoxFuture<'_, Result<Bytes, Error>> {
        self.look((id, epoch), move |log| {
            log.start = log.next_start.take().unwrap_or(log.start);
            let first = log.batches.partition_point(|(header, _)| header.next_offset().0 <= offset);
            let read = log.batches[first..].iter().take(20).map(|(_, bytes)| &bytes[..]).collect::<Vec<_>>().concat();
            if offset < log.start { Err("out of range".into()) } else { Ok(read.into()) }
        })
    }

    fn removed_end(&self, id: PartitionId) -> LocalBoxFuture<'_, Result<i64, Error>> {
        self.look((id, self.world().partition(id).leader_epoch), |log| Ok(log.removed_end))
    }

    fn upload_tiered(&self, id: PartitionId, offset: i64) -> LocalBoxFuture<'_, Result<LogFacts, Error>> {
        assert_eq!(offset, 0, "a backup forces an upload");
        self.look((id, self.world().partition(id).leader_epoch), |log| {
            let end = log.tiered_end.unwrap_or(log.end);
            Ok(LogFacts { start: log.start, end, bytes: 0, epochs: log.epochs.clone() })
        })
    }

    fn hold_tiered(&self, holds: Holds) {
        self.world().holds.replace(holds);
    }

    fn admit_upload(&self, _: u64) -> LocalBoxFuture<'_, ()> {
        Box::pin(async {
            let world = self.world();
            if !world.upload_delay.get().is_zero() {
                world.rt.sleep(world.upload_delay.get()).await;
            }
        })
    }
}

impl Cluster for Broker {
    fn image(&self) -> Arc<ClusterImage> {
        Local::image(self)
    }

    fn defaults(&self, _: &ClusterImage) -> BTreeMap<String, String> {
        BTreeMap::new()
    }

    fn supersedes(&self, metadata_index: u64) -> bool {
        self.world().superseded.get() == Some(metadata_index)
    }

    fn drives(&self) -> bool {
        self.world().drivers.get() >> self.1.0 & 1 == 1
    }

    fn check_store(&self) -> LocalBoxFuture<'_, Result<(), Error>> {
        Box::pin(ready(Ok(())))
    }

    /// A call that has timed out may still arrive.
    fn call<'a>(&'a self, broker: BrokerId, call: &'a Call, timeout: Duration) -> LocalBoxFuture<'a, Report> {
        let (world, call, (sender, report)) = (self.world(), encode(call), oneshot());
        let rt = world.rt.clone();
        drop(rt.spawn(TaskGroup::Background, "call", async move {
            world.pause(10).await;
            let worker = Rc::clone(&world.workers.borrow()[broker.0 as usize]);
            let report = encode(&worker.serve(&decode(&call).expect("valid")).await);
            world.pause(10).await;
            sender.send(report);
        }));
        Box::pin(async move {
            match select(report, pin!(rt.sleep(timeout))).await {
                Either::Left((Some(report), _)) => decode(&report).expect("valid"),
                _ => Report::failed("timed out".to_owned()),
            }
        })
    }
}
