//! Computes plans: for the runner, and for clients that ask what the balancer is doing or would do.

use super::loads::collect;
use super::metrics::PlanFigures;
use crate::{Goal, Loads, Memory, Plan, plan, report};
use coreline_cluster::controller::elections::ElectionSettings;
use coreline_cluster::controller::{ClusterImage, CommandError};
use coreline_cluster::settings::dynamic_values;
use coreline_config::BalanceSettings;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::balance::{DescribeBalanceResponse, Scope};
use coreline_io::sync::Semaphore;
use coreline_node::Shard;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The most clients for which loads are collected at a time. Others wait.
const DESCRIPTIONS_MAX: usize = 4;

/// The state of the balancer on one broker.
#[derive(Debug)]
pub(super) struct Planner {
    pub(super) memory: RefCell<Memory>,
    /// Those of the runner's last plan, while it has a task.
    pub(super) figures: Cell<PlanFigures>,
    /// The number of reassignments that the runner has started.
    pub(super) started: Cell<u64>,
    descriptions: Rc<Semaphore>,
    /// Plans take one helper thread at most: TLS handshakes need the others.
    planning: Rc<Semaphore>,
}

impl Default for Planner {
    fn default() -> Self {
        Self {
            memory: RefCell::default(),
            figures: Cell::default(),
            started: Cell::new(0),
            descriptions: Semaphore::new(DESCRIPTIONS_MAX),
            planning: Semaphore::new(1),
        }
    }
}

pub(super) fn settings(shard: &Shard, image: &ClusterImage) -> BalanceSettings {
    shard.config.balance_settings(dynamic_values(image, shard.node_id()))
}

pub(super) fn excluded_topics(shard: &Shard, image: &ClusterImage) -> Vec<String> {
    shard.config.topics_excluded_from_balancing(dynamic_values(image, shard.node_id()))
}

impl Planner {
    /// Plans with the newest metadata on a helper thread, and passes the plan to `finish` there.
    pub(super) async fn plan<T: Send + 'static>(
        &self,
        shard: &Shard,
        (scope, broker): (Scope, BrokerId),
        loads: Arc<Loads>,
        finish: impl FnOnce(&ClusterImage, &Loads, Plan) -> T + Send + 'static,
    ) -> Result<T, CommandError> {
        let _turn = self.planning.acquire(1).await;
        let (image, now) = (shard.image(), shard.runtime.now().since_start());
        let settings = settings(shard, &image);
        self.memory.borrow_mut().observe_disks(&image, &loads, settings, now);
        let goal = Goal {
            excluded: excluded_topics(shard, &image),
            elections: ElectionSettings::of_node(&shard.config),
            ..self.memory.borrow_mut().goal(&image, settings, (scope, broker), now)
        };
        let planned = shard.helpers.run(move || finish(&image, &loads, plan(&image, &loads, &goal))).await;
        planned.map_err(|error| CommandError::new(ErrorCode::UnknownServerError, format!("planning failed: {error}")))
    }

    /// Measures all brokers for a while, and describes them with a plan.
    pub(super) async fn describe(
        &self,
        shard: &Shard,
        scope: (Scope, BrokerId),
        window: Duration,
    ) -> Result<DescribeBalanceResponse, CommandError> {
        let _turn = self.descriptions.acquire(1).await;
        let (loads, is_automatic) = (collect(shard, window).await, settings(shard, &shard.image()).is_automatic);
        self.plan(shard, scope, Arc::new(loads), move |image, loads, plan| report(image, loads, plan, is_automatic))
            .await
    }
}
