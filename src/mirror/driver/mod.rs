//! Runs the mirrors of other clusters.
//!
//! The leader of each mirrored partition fetches from the source and appends with the source's offsets; its followers
//! replicate as usual. Without a mirror, each shard has one task that waits for metadata, and nothing else.
//!
//! | file | job |
//! | --- | --- |
//! | `source_client` | requests to the source, other than fetches |
//! | `source_error` | which errors pass soon, and which need an operator |
//! | `messages` | requests between the shards |
//! | `commands` | changes of the metadata |
//! | `mirror_on_shard` | one mirror on one shard: its partitions and tasks |
//! | `partition` | the state of one mirrored partition on its leader |
//! | `source_leaders` | finds the leader of each partition at the source |
//! | `fetcher` | copies records from one broker of the source |
//! | `fetch_memory` | the memory of all fetchers of a shard |
//! | `throttle`, `throttle_distribution` | one shard's share of the throttle, and how the brokers divide it |
//! | `stuck_partitions` | reports partitions that do not advance |
//! | `rewinding` | removes the records that were never mirrored, during a reversal |
//! | `abort_open_transactions` | ends the source's producers before a promotion |
//! | `topic_and_settings_sync` | copies topics and settings, on one broker of the cluster |
//! | `acl_and_quota_sync` | copies ACLs and quotas, and checks that they do no harm here |
//! | `group_offset_copying`, `offsets_state` | copies the offsets of groups, on each broker for those that it coordinates |
//! | `group_copy`, `group_plan`, `group_remarks` | the requests, the decisions and the notes for one of these groups |
//! | `group_settings` | copies the settings of those groups |
//! | `source_groups`, `local_groups` | those offsets in each of the two clusters |
//! | `schema_registry` | finds conflicts of schema ids, and keeps the subjects of topics that move |
//! | `source_survey` | the topics and groups around an application that moves |
//! | `inventory` | what the source has, for the table of states |
//! | `progress` | gathers the progress of all shards and brokers |
//! | `create_change_delete`, `dry_run`, `promotion`, `promotion_preview`, `reversal` | what operators ask for |

mod abort_open_transactions;
mod acl_and_quota_sync;
mod commands;
mod create_change_delete;
mod dry_run;
mod fetch_memory;
mod fetcher;
mod group_copy;
mod group_offset_copying;
mod group_plan;
mod group_remarks;
mod group_settings;
mod inventory;
mod local_groups;
mod messages;
mod mirror_on_shard;
mod offsets_state;
mod partition;
mod progress;
mod promotion;
mod promotion_preview;
mod reversal;
mod rewinding;
mod schema_registry;
mod source_client;
mod source_error;
mod source_groups;
mod source_leaders;
mod source_survey;
mod stuck_partitions;
mod throttle;
mod throttle_distribution;
mod topic_and_settings_sync;

pub(crate) use create_change_delete::Caller;
pub(crate) use fetch_memory::Reserve;
pub(crate) use inventory::StatesCall;
pub use messages::{MirrorCall, MirrorReply};

use crate::metrics::MirrorReport;
use coreline_cluster::controller::mirrors::LinkState;
use coreline_io::TaskGroup;
use coreline_jobs::{Job, Kind};
use coreline_node::Shard;
use coreline_node::coordinator::groups::Groups;
use coreline_shards::ShardId;
use fetch_memory::FetchMemory;
use futures_util::future::select;
use mirror_on_shard::Running;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;

/// The mirrors of one shard. Lives as long as the shard.
pub(crate) struct Mirrors {
    shard: Rc<Shard>,
    groups: Rc<Groups>,
    memory: Rc<FetchMemory>,
    running: RefCell<BTreeMap<String, Rc<Running>>>,
    /// The links whose settings this broker cannot use.
    unusable: RefCell<Vec<Job>>,
}

impl std::fmt::Debug for Mirrors {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.running.borrow().keys()).finish()
    }
}

impl Mirrors {
    /// Creates the mirrors of a shard, which do nothing yet.
    pub(crate) fn new(shard: Rc<Shard>, groups: Rc<Groups>) -> Rc<Self> {
        let memory = FetchMemory::new(shard.config.mirror_bytes_of_shard(shard.shards));
        Rc::new(Self { shard, groups, memory, running: RefCell::default(), unusable: RefCell::default() })
    }

    /// Starts them. Call this once, before the first connection is accepted.
    pub(crate) fn begin_serving(self: &Rc<Self>, reserve: Reserve) {
        self.memory.reserve.get_or_init(|| reserve);
        let this = Rc::clone(self);
        drop(self.shard.runtime.spawn(TaskGroup::Replication, "mirrors", async move {
            select(pin!(this.follow_images()), pin!(this.shard.shutdown.requested())).await;
            this.running.take().values().for_each(|running| running.end());
        }));
    }

    async fn follow_images(self: &Rc<Self>) {
        loop {
            let index = self.follow_image().await;
            if self.shard.controller.look(|image| image.index) == index {
                self.shard.controller.changed().await;
            }
        }
    }

    /// Starts, updates and ends the mirrors of this shard. Returns the index of the image.
    async fn follow_image(self: &Rc<Self>) -> u64 {
        let image = self.shard.image();
        let is_current = |name: &String, running: &Running| {
            image.mirrors.links.get(name).is_some_and(|link| running.source.is_of(link))
        };
        let ended: Vec<_> =
            self.running.borrow_mut().extract_if(.., |name, running| !is_current(name, running)).collect();
        ended.iter().for_each(|(_, running)| running.end());
        if !ended.is_empty() {
            self.warn_of_writes();
        }
        let mut unusable = Vec::new();
        for (name, link) in &image.mirrors.links {
            let running =
                self.find(name).unwrap_or_else(|| self.adopt(Running::start(&self.shard, &self.memory, name, link)));
            if let Some(why) = running.source.unusable.as_ref().filter(|_| link.state == LinkState::Active) {
                let job = self.shard.jobs.track(Kind::Mirror, name.as_str());
                job.blocked(why, format!("correct this broker, or run `coreline mirror alter {name}`"));
                unusable.push(job);
            }
            running.follow_image(&image, link).await;
        }
        self.unusable.replace(unusable);
        image.index
    }

    fn adopt(self: &Rc<Self>, running: Rc<Running>) -> Rc<Running> {
        self.running.borrow_mut().insert(running.name.clone(), Rc::clone(&running));
        if self.shard.id == self.shard.last_shard() {
            running.spawn("mirrored topics", Box::pin(Rc::clone(self).keep_following(Rc::clone(&running))));
            running.spawn("mirrored offsets", Box::pin(Rc::clone(self).keep_copying_offsets(Rc::clone(&running))));
            running.spawn("mirror throttle", Box::pin(Rc::clone(self).keep_sharing(Rc::clone(&running))));
        }
        running
    }

    fn find(&self, name: &str) -> Option<Rc<Running>> {
        self.running.borrow().get(name).cloned()
    }

    /// Handles a request of another shard.
    pub(crate) async fn serve(self: &Rc<Self>, call: MirrorCall) -> MirrorReply {
        match call {
            MirrorCall::Progress(name) => MirrorReply::Progress(match self.find(&name) {
                Some(running) => running.progress().await,
                None => Default::default(),
            }),
            MirrorCall::CopiedNames(name, mut topics) => {
                let running = self.find(&name);
                topics.retain(|topic| {
                    running.as_ref().is_some_and(|it| it.copied_names.borrow().contains(topic.as_str()))
                });
                MirrorReply::Names(topics)
            }
            MirrorCall::Demand(name) => {
                MirrorReply::Demand(self.find(&name).map_or(0, |running| running.throttle.demand()))
            }
            MirrorCall::Share(name, share) => {
                self.find(&name).inspect(|running| running.throttle.set_share(share, self.shard.runtime.now()));
                MirrorReply::Done
            }
            MirrorCall::RewindOffsets(topics) => MirrorReply::Copied(Box::pin(self.rewind_offsets(&topics)).await),
            MirrorCall::CopyOffsets(name, only) => {
                MirrorReply::Copied(Box::pin(self.copy_last_offsets(&name, only.as_deref())).await)
            }
            MirrorCall::ListGroups => MirrorReply::Copied(Box::pin(self.list_group_topics()).await),
        }
    }

    /// Sends a request to a shard. Returns `None` if the node stops.
    async fn call(self: &Rc<Self>, to: ShardId, call: MirrorCall) -> Option<MirrorReply> {
        if to == self.shard.id {
            return Some(Box::pin(self.serve(call)).await);
        }
        self.shard.call_feature(to, call).await
    }

    /// Gathers this shard's part of the metrics.
    pub(crate) async fn report(&self, pause: &impl AsyncFn()) -> MirrorReport {
        let (all, mut report): (Vec<_>, MirrorReport) =
            (self.running.borrow().values().cloned().collect(), Default::default());
        for running in all {
            report.0.insert(running.name.clone(), running.totals(pause).await);
        }
        report
    }
}
