//! One mirror on one shard: the partitions that the shard leads, and the tasks that work on them.

use super::fetch_memory::FetchMemory;
use super::offsets_state::OffsetsState;
use super::partition::{Duty, Partition};
use super::source_client::Source;
use super::throttle::Throttle;
use crate::fetch_size_and_throttle::Pace;
use crate::metrics::MirrorTotals;
use crate::states::Inventory;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::commands::MirrorCommand;
use coreline_cluster::controller::mirrors::{Link, LinkState, TopicState};
use coreline_formats::ids::{PartitionId, TopicId};
use coreline_formats::protocol::mirror::{PartitionStatus, Progress};
use coreline_io::sync::Notify;
use coreline_io::{Monotonic, TaskGroup};
use coreline_node::Shard;
use futures_util::future::{LocalBoxFuture, select};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// A problem is reported for this long after it last occurred. One that lasts occurs more often.
const PROBLEM_SHOWN_FOR: Duration = Duration::from_secs(25);
/// Limits on the number of problems, and on the bytes of each: their texts may quote the source.
const PROBLEMS_MAX: usize = 10;
const PROBLEM_BYTES_MAX: usize = 1000;

/// See the [module](self). Lives until the link is deleted, or gets another address or other security settings.
pub(super) struct Running {
    pub(super) shard: Rc<Shard>,
    pub(super) name: String,
    pub(super) source: Source,
    partitions: RefCell<BTreeMap<PartitionId, Rc<Partition>>>,
    /// The names of its topics, also of those that were deleted here since, and that it may be about to copy anew.
    pub(super) copied_names: RefCell<BTreeSet<Arc<str>>>,
    /// The brokers of the source that have a fetcher.
    pub(super) fetchers: RefCell<BTreeSet<i32>>,
    pub(super) memory: Rc<FetchMemory>,
    /// Notified when a partition begins again, or there is a new verdict.
    pub(super) has_work: Notify,
    /// Stops and warnings to submit. One that is lost is found again, because its partition appends nothing meanwhile.
    pub(super) verdicts: RefCell<BTreeMap<TopicId, MirrorCommand>>,
    pub(super) throttle: Throttle,
    /// It outlives the fetchers, which end after an error.
    pub(super) pace: Cell<Pace>,
    pub(super) copied_bytes: Cell<u64>,
    problems: RefCell<BTreeMap<String, Monotonic>>,
    /// What is not mirrored, as of the last look at the source.
    pub(super) notes: RefCell<Vec<String>>,
    /// The topics, ACLs and quotas of that look.
    pub(super) seen: RefCell<Inventory>,
    /// Promoted topics that the source has written to: the number of such partitions, and of offsets.
    pub(super) written_at_source: RefCell<BTreeMap<TopicId, (u64, i64)>>,
    pub(super) offsets: OffsetsState,
    /// Somebody looks at the progress, which a witness may still disprove.
    pub(super) witnesses_wanted: Notify,
    has_ended: Cell<bool>,
    ended: Notify,
}

/// Returns false while a new leader does not know how far consumers could read before its epoch.
fn is_end_known(shard: &Shard, id: PartitionId) -> bool {
    let log = shard.store.log(id);
    log.end_offsets().and_then(|ends| log.local_outlook(ends.log_end)).is_some_and(|outlook| outlook.is_end_known)
}

impl Running {
    pub(super) fn start(shard: &Rc<Shard>, memory: &Rc<FetchMemory>, name: &str, link: &Link) -> Rc<Self> {
        let this = Rc::new(Self {
            shard: Rc::clone(shard),
            name: name.to_owned(),
            source: Source::even_if_unusable(shard, name, link),
            partitions: RefCell::default(),
            copied_names: RefCell::default(),
            fetchers: RefCell::default(),
            memory: Rc::clone(memory),
            has_work: Notify::default(),
            verdicts: RefCell::default(),
            throttle: Throttle::default(),
            pace: Cell::default(),
            copied_bytes: Cell::new(0),
            problems: RefCell::default(),
            notes: RefCell::default(),
            seen: RefCell::default(),
            written_at_source: RefCell::default(),
            offsets: OffsetsState::default(),
            witnesses_wanted: Notify::default(),
            has_ended: Cell::new(false),
            ended: Notify::default(),
        });
        this.spawn("mirror routes", Box::pin(Rc::clone(&this).keep_routing()));
        this.spawn("mirror leaders", Box::pin(Rc::clone(&this).keep_checking_leaders()));
        this.spawn("mirror seals", Box::pin(Rc::clone(&this).keep_sealing()));
        this.spawn("mirror rewinds", Box::pin(Rc::clone(&this).keep_rewinding()));
        this.spawn("mirror health", Box::pin(Rc::clone(&this).keep_reporting()));
        this
    }

    /// Runs a task until the mirror ends.
    pub(super) fn spawn(self: &Rc<Self>, name: &'static str, task: LocalBoxFuture<'static, ()>) {
        let this = Rc::clone(self);
        drop(self.shard.runtime.spawn(TaskGroup::Replication, name, async move {
            if !this.has_ended.get() {
                select(this.ended.notified(), task).await;
            }
        }));
    }

    pub(super) fn end(&self) {
        self.has_ended.set(true);
        self.ended.notify_all();
    }

    /// Returns the partitions that are `wanted`, those of a topic together.
    pub(super) fn select(&self, wanted: impl Fn(&Partition) -> bool) -> Vec<Rc<Partition>> {
        self.partitions.borrow().values().filter(|partition| wanted(partition)).cloned().collect()
    }

    pub(super) fn begin_again(&self, partition: &Partition) {
        partition.begin_again();
        self.has_work.notify_all();
    }

    /// Begins again after an error. Even one that is routine is reported if the partition does not advance for a while.
    pub(super) fn retry(&self, partition: &Partition, why: String) {
        partition.note_failure(why);
        self.begin_again(partition);
    }

    /// Reports a problem in `describe`, and logs it unless it is known.
    pub(super) fn note_problem(&self, mut why: String) {
        let (now, mut problems) = (self.shard.runtime.now(), self.problems.borrow_mut());
        why.truncate(why.floor_char_boundary(PROBLEM_BYTES_MAX));
        problems.retain(|_, at| now.since(*at) < PROBLEM_SHOWN_FOR);
        if !problems.contains_key(&why) {
            if problems.len() >= PROBLEMS_MAX {
                return;
            }
            tracing::warn!(mirror = self.name, problem = why, "the mirror will retry");
        }
        problems.insert(why, now);
    }

    /// Takes over from the metadata which partitions this shard leads, and their duties.
    pub(super) async fn follow_image(&self, image: &ClusterImage, link: &Link) {
        let (shard, node) = (&*self.shard, self.shard.node_id());
        let cores = u16::try_from(shard.shards).expect("shards are counted in 16 bits");
        let (mut led, mut total, mut own, mut has_work) = (BTreeMap::new(), 0u128, 0u128, false);
        for (id, mirrored) in image.mirrors.topics_of(&self.name) {
            self.copied_names.borrow_mut().extend(image.topic_by_id(id).map(|topic| Arc::clone(&topic.name)));
            let duty = match mirrored.state {
                TopicState::Promoted => continue,
                TopicState::Rewinding => Duty::Rewind,
                TopicState::Promoting => Duty::Seal,
                TopicState::Stopped(_) => Duty::Stop,
                TopicState::Mirroring if link.state == LinkState::Active => Duty::Copy,
                TopicState::Mirroring => Duty::Pause,
            };
            let Some(topic) = image.topic_by_id(id).filter(|_| image.is_active(node)) else { continue };
            total += if duty == Duty::Copy { topic.partitions.len() as u128 } else { 0 };
            for (id, partition) in topic.partitions_on(node, shard.id.0, cores).filter(|(_, p)| p.leader == node) {
                let known =
                    self.partitions.borrow().get(&id).filter(|known| known.epoch == partition.leader_epoch).cloned();
                let partition = known.unwrap_or_else(|| {
                    let key = (Arc::clone(&topic.name), id.index.0);
                    Rc::new(Partition::new(id, key, partition.leader_epoch, shard.runtime.now(), mirrored.since_ms))
                });
                has_work |= partition.set_duty(duty, shard.runtime.now());
                own += u128::from(duty == Duty::Copy);
                led.insert(id, partition);
            }
            shard.runtime.yield_if_due().await;
        }
        for (id, before) in self.partitions.replace(led) {
            if !self.partitions.borrow().get(&id).is_some_and(|now| Rc::ptr_eq(now, &before)) {
                before.set_duty(Duty::None, shard.runtime.now());
            }
        }
        let rate = u64::try_from((u128::from(link.throttle) * own).div_ceil(total.max(1))).unwrap_or(u64::MAX);
        self.throttle.set_even(rate, shard.runtime.now());
        if has_work {
            self.has_work.notify_all();
        }
    }

    pub(super) async fn progress(&self) -> Progress {
        let (shard, runtime, mut progress) = (&self.shard, &self.shard.runtime, Progress::default());
        let now = runtime.now();
        for partition in self.select(|_| true) {
            let ends = shard.store.log(partition.id).end_offsets();
            if ends.is_none() {
                shard.store.log(partition.id).start_load();
            }
            // A promotion records these ends, and group offsets are capped at them.
            let mut row = partition.row(ends.filter(|_| is_end_known(shard, partition.id)), now);
            if row.state == PartitionStatus::Fetching && self.awaits_comparison(&partition) {
                // A promotion waits for that.
                row.state = PartitionStatus::Connecting;
                self.witnesses_wanted.notify_all();
            }
            progress.partitions.push((partition.id.topic.0, row));
            runtime.yield_if_due().await;
        }
        let problems = self.problems.borrow();
        let recent = problems.iter().filter(|(_, at)| now.since(**at) < PROBLEM_SHOWN_FOR).map(|(why, _)| why);
        progress.problems = recent.chain(&*self.notes.borrow()).chain(&*self.offsets.notes.borrow()).cloned().collect();
        progress.written_at_source =
            self.written_at_source.borrow().iter().map(|(id, (_, offsets))| (id.0, *offsets)).collect();
        progress
    }

    pub(super) async fn totals(&self, pause: &impl AsyncFn()) -> MirrorTotals {
        let (image, now) = (self.shard.image(), self.shard.runtime.now());
        let mut totals = MirrorTotals { bytes: self.copied_bytes.get(), ..MirrorTotals::default() };
        for partition in self.select(|_| true) {
            let row = partition.row(self.shard.store.log(partition.id).end_offsets(), now);
            totals.add_lag(&partition.key.0, (row.lag().unsigned_abs(), row.lag_ms.unsigned_abs()));
            let has_warning = image.mirrors.topic(partition.id.topic).is_some_and(|topic| topic.warning.is_some());
            let state = if has_warning { "warning" } else { row.state.as_str() };
            *totals.states.entry(state.to_owned()).or_default() += 1;
            pause().await;
        }
        totals.states.insert(
            "written_at_source".to_owned(),
            self.written_at_source.borrow().values().map(|(count, _)| count).sum(),
        );
        totals
    }
}
