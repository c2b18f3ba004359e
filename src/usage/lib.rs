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
//! | `lag_at_leader` | compares positions with the logs, with [`coreline_share_groups::oldest`] and the skips of the shard |
//! | `activity` | the counters and the clients of the topics on one core |
//! | `last_use_tracking`, `ledger` | when topics were last used. No I/O in the second |
//! | `rounds` | when that background work runs |
//! | `requests`, `metrics` | what tools and scrapes get |
//! | `plug` | makes all this a feature of the broker |

mod activity;
mod lag_at_leader;
mod last_use_tracking;
mod ledger;
mod metrics;
mod plug;
mod requests;
mod rounds;
mod survey;
mod topic_lag;

pub use ledger::fuzz;
pub use plug::plug;

use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::usage::{Lag, Measurement, Position, TopicClient, UseTimes};
use coreline_node::Shard;
use coreline_node::coordinator::groups::Groups;
use coreline_node::cores::messages::ShardCall;
use coreline_shards::ShardId;
use coreline_share_groups::driver::Shares;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

/// A request to another shard of the node.
#[derive(Debug)]
struct Call(Task);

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
struct Reply {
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
struct Usage {
    shard: Rc<Shard>,
    groups: Rc<Groups>,
    shares: Rc<Shares>,
    surveys: survey::Surveys,
    keeper: last_use_tracking::Keeper,
}

impl Usage {
    /// Creates it, without starting anything.
    fn new(shard: Rc<Shard>, groups: Rc<Groups>, shares: Rc<Shares>) -> Self {
        Self {
            shard,
            groups,
            shares,
            surveys: survey::Surveys::default(),
            keeper: last_use_tracking::Keeper::default(),
        }
    }

    /// Does the background work of this shard, until the future is dropped.
    async fn run(self: Rc<Self>) {
        futures_util::future::join(self.survey_for_ever(), self.keep_times()).await;
    }

    /// Serves another shard.
    async fn serve(&self, Call(task): Call) -> Reply {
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
                activity::visit_clients(&self.shard, &topics, |topic, client| {
                    requests::add_client(&mut reply.clients, topic, client)
                })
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
        self.shard.call_feature(shard, Call(task)).await.unwrap_or_default()
    }
}

type GroupId = Arc<str>;
