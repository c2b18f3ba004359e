//! What requests about the cluster's metadata need of the node that handles them. Brokers and controllers have it, so
//! that both serve these requests.

use coreline_cluster::controller::{ClusterImage, CommandError};
use coreline_config::BrokerConfig;
use coreline_formats::ids::BrokerId;
use coreline_io::Runtime;
use coreline_node::Shard;
use coreline_node::controller_handle::ControllerHandle;
use coreline_node::cores::core_brokers::CoreBrokers;
use coreline_node::long_work::{ENTRIES_ON_CORE_MAX, LongWork};
use coreline_node::net::RequestContext;
use coreline_node::security::quota_usage::Usage;
use coreline_security::time_quota::TimeQuota;
use coreline_security::{Identity, Rights};
use std::sync::Arc;

/// See the [module](self).
pub(crate) struct MetadataAccess<'a> {
    pub(crate) runtime: &'a Runtime,
    pub(crate) config: &'a BrokerConfig,
    pub(crate) controller: &'a ControllerHandle,
    /// What the client may do.
    pub(in crate::handlers) rights: Rights,
    /// What the request uses of the client's quotas.
    pub(in crate::handlers) usage: Usage,
    /// Who the client is.
    pub(in crate::handlers) identity: Identity,
    /// The queue of the shard; `None` on the controller listener.
    long_work: Option<&'a LongWork>,
    /// The cores that clients see as brokers.
    cores: Option<&'a CoreBrokers>,
    /// True for requests to the controller listener, which takes settings of all brokers.
    pub(in crate::handlers) by_controller: bool,
}

impl<'a> MetadataAccess<'a> {
    /// Returns the access of a broker for one request.
    pub(in crate::handlers) fn of(shard: &'a Shard, context: &RequestContext) -> Self {
        let Shard { runtime, config, controller, cores, .. } = shard;
        Self {
            long_work: Some(&shard.long_work),
            cores: cores.as_ref(),
            by_controller: false,
            ..Self::of_controller(runtime, config, controller, context)
        }
    }

    /// Returns the access of a node through its controller listener for one request.
    pub(crate) fn of_controller(
        runtime: &'a Runtime,
        config: &'a BrokerConfig,
        controller: &'a ControllerHandle,
        context: &RequestContext,
    ) -> Self {
        let (rights, usage) = (context.rights.clone(), context.usage.clone());
        let identity = context.session.borrow().identity.clone();
        Self { runtime, config, controller, rights, usage, identity, long_work: None, cores: None, by_controller: true }
    }

    /// Makes a listing from the newest metadata. A broker does so on a helper thread if it examines many entries.
    pub(in crate::handlers) async fn list<T: Send + 'static>(
        &self,
        entries: impl FnOnce(&ClusterImage) -> usize,
        list: impl FnOnce(&ClusterImage) -> T + Send + 'static,
    ) -> T {
        let image = self.image();
        match self.long_work.filter(|_| entries(&image) >= ENTRIES_ON_CORE_MAX) {
            Some(queue) => queue.run(self.runtime, TimeQuota::of_request(), move || list(&image)).await,
            None => list(&image),
        }
    }

    /// Runs work that can take seconds. A broker does so on a helper thread.
    pub(in crate::handlers) async fn run_long<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        self.list(|_| ENTRIES_ON_CORE_MAX, |_| work()).await
    }

    /// Returns the newest metadata on this shard.
    pub(in crate::handlers) fn image(&self) -> Arc<ClusterImage> {
        self.controller.image()
    }

    /// Returns metadata with all changes that were answered before, also those of other nodes. A node that is a cluster
    /// of its own always has them.
    ///
    /// # Errors
    /// `REQUEST_TIMED_OUT` when no active controller has answered within `timeout_ms`, `NOT_CONTROLLER` when the node
    /// stops.
    pub(in crate::handlers) async fn newest_image(&self, timeout_ms: i32) -> Result<Arc<ClusterImage>, CommandError> {
        if !self.config.quorum.is_alone() {
            self.controller.catch_up(self.runtime, timeout_ms).await?;
        }
        Ok(self.image())
    }

    /// Returns this node's id.
    pub(in crate::handlers) fn node_id(&self) -> BrokerId {
        BrokerId(self.config.node_id)
    }

    /// Returns the node of a broker that a client names. The id of each core leads to this node.
    pub(in crate::handlers) fn node_of(&self, id: BrokerId) -> BrokerId {
        self.cores.map_or(id, |cores| cores.node_of(id))
    }
}
