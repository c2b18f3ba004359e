//! Tells how late groups are, and who uses a topic.
//!
//! ```text
//! core of a group's coordinator                 core of a partition, on its leader
//! survey ── positions ────────────────────────▶ leader ──▶ oldest: the first unread record
//!        ◀─ measurements ─────────────────────        └──▶ skips: what readers have missed
//!        └▶ topic_lag ──▶ metrics, requests
//!
//! each core's counters ──▶ keeper, on the last core ──▶ ledger ──▶ a file, and all other brokers
//! ```
//!
//! No request of a client does any work for this, except that its connection remembers the topics.
//!
//! | file | job |
//! | --- | --- |
//! | `survey`, `topic_lag` | measure the groups of a core; their lag, its trend, and the records that have expired. No I/O in the second |
//! | `leader`, `oldest`, `skips` | compare positions with the logs |
//! | `keeper`, `ledger` | when topics were last used. No I/O in the second |
//! | `rounds` | when that background work runs |
//! | `requests`, `metrics` | what tools and scrapes get |

mod keeper;
mod leader;
mod ledger;
mod metrics;
mod oldest;
mod requests;
mod rounds;
mod skips;
mod survey;
mod topic_lag;

pub use ledger::fuzz;
pub use metrics::LagReport;
pub use oldest::{OldestRecords, Search};
pub use skips::Skips;

use coreline_coordinators::groups::Coordinator;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{PartitionId, TopicId};
use coreline_formats::protocol::usage::{Lag, Measurement, Position, TopicClient, UseTimes};
use coreline_host::ShardCall;
use coreline_shards::ShardId;
use coreline_share_groups::driver::Shares;
use coreline_share_groups::host::ShareHost;
use coreline_store::Outlook;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

/// What a core has counted for a topic since startup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// The batches that were appended, except by replication.
    pub batches: u64,
    /// The bytes that consumers have got.
    pub read_bytes: u64,
    /// The reads of consumers, with or without records.
    pub reads: u64,
}

/// The shard that runs this feature.
pub trait UsageHost: ShareHost {
    /// Returns the first unread records that this shard has found.
    fn oldest(&self) -> &OldestRecords;

    /// Returns what readers have missed in the partitions of this shard.
    fn skips(&self) -> &Skips;

    /// Returns the outlook of a record in a loaded log of this shard, whose tiered part counts too.
    fn outlook(&self, id: PartitionId, offset: i64) -> Option<Outlook>;

    /// Returns the partitions of `__consumer_offsets` whose coordinators are on this shard.
    fn coordinators(&self) -> Vec<PartitionId>;

    /// Returns that of a group, and its shard.
    ///
    /// # Errors
    /// `NOT_COORDINATOR`.
    fn find_coordinator(&self, group: &str) -> Result<(PartitionId, ShardId), ErrorCode>;

    /// Passes a coordinator of this shard to `look`. Returns `None` if it is loading or busy.
    fn look_at_groups<T>(
        &self,
        id: PartitionId,
        look: impl FnOnce(&Coordinator) -> T,
    ) -> impl Future<Output = Option<T>>;

    /// Returns the counters of the topics that were used on this core.
    fn counters(&self) -> impl Future<Output = BTreeMap<TopicId, Counters>>;

    /// Calls `each` for the open connections of this core that have written to one of these topics, or read it.
    fn visit_clients(&self, topics: &[TopicId], each: impl FnMut(TopicId, TopicClient)) -> impl Future<Output = ()>;
}

/// A request to another shard of the node.
#[derive(Debug)]
pub struct Call(Task);

#[derive(Debug)]
enum Task {
    /// The flag allows downloads.
    Measure(Vec<Position>, bool),
    MeasureGroup(String),
    Survey,
    LagsAfter(Option<String>),
    NewUses,
    Clients(Vec<TopicId>),
    Times(Vec<TopicId>),
    Merge(Vec<(TopicId, UseTimes)>),
}

/// The response to a [`Call`]. Each fills at most one field.
#[derive(Debug, Default)]
pub struct Reply {
    error: Option<ErrorCode>,
    measurements: Vec<Measurement>,
    lags: Vec<Lag>,
    times: Vec<(TopicId, UseTimes)>,
    clients: BTreeMap<TopicId, BTreeSet<TopicClient>>,
}

impl ShardCall for Call {
    type Reply = Reply;

    fn is_long(&self) -> bool {
        true
    }
}

/// One shard's part of the feature. It lives as long as the shard.
pub struct Usage<H: UsageHost> {
    host: Rc<H>,
    shares: Rc<Shares<H>>,
    surveys: survey::Surveys,
    keeper: keeper::Keeper,
}

impl<H: UsageHost> std::fmt::Debug for Usage<H> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Usage").finish_non_exhaustive()
    }
}

impl<H: UsageHost> Usage<H> {
    /// Creates it, without starting anything.
    pub fn new(host: Rc<H>, shares: Rc<Shares<H>>) -> Self {
        Self { host, shares, surveys: survey::Surveys::default(), keeper: keeper::Keeper::default() }
    }

    /// Does the background work of this shard, until the future is dropped.
    pub async fn run(self: Rc<Self>) {
        futures_util::future::join(self.survey_for_ever(), self.keep_times()).await;
    }

    /// Serves another shard.
    pub async fn serve(&self, Call(task): Call) -> Reply {
        let mut reply = Reply::default();
        match task {
            Task::Measure(positions, downloads) => reply.measurements = self.measure_here(&positions, downloads).await,
            Task::MeasureGroup(group) => match self.measure_group(&group).await {
                Ok(lags) => reply.lags = lags,
                Err(code) => reply.error = Some(code),
            },
            Task::Survey => {
                reply.error = (!self.survey_for_tool().await).then_some(ErrorCode::CoordinatorLoadInProgress)
            }
            Task::LagsAfter(group) => reply.lags = self.lags_after(group.as_deref()),
            Task::NewUses => reply.times = self.new_uses().await,
            Task::Clients(topics) => {
                self.host
                    .visit_clients(&topics, |topic, client| requests::add_client(&mut reply.clients, topic, client))
                    .await
            }
            Task::Times(topics) => reply.times = self.times_of(&topics).await,
            Task::Merge(times) => {
                reply.error = (!self.merge_times(times).await).then_some(ErrorCode::BrokerNotAvailable)
            }
        }
        reply
    }

    /// Has any shard do a task. The reply is empty if the node stops.
    async fn ask(&self, shard: ShardId, task: Task) -> Reply {
        self.host.call_shard(shard, Call(task)).await.unwrap_or_default()
    }
}

/// Returns a number that stands for a group in a cache. A collision costs a read, or counts a loss for 2 groups.
fn number_of(group: &str) -> u64 {
    use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
    BuildHasherDefault::<DefaultHasher>::default().hash_one(group)
}

type GroupId = Arc<str>;
