//! The one place where features plug into the broker.
//!
//! A feature is a crate with its logic, its handlers and its tests. It reaches the broker only through [`coreline_host::Host`]
//! and a trait of its own. Its file here implements that trait, and [`Feature`], through which the broker starts it, and passes
//! it requests, messages of other shards and scrapes. To add one, write such a file and add it to [`Features::start`].

pub(crate) mod audit;
mod backups;
mod balancer;
mod credentials;
mod departed_replicas;
mod disk_forecast;
mod disk_usage;
mod feature_trait;
mod host;
mod losses;
mod mirror;
mod producer_limit;
mod schema_registry;
mod scrub;
mod share_groups;
mod telemetry;
pub(crate) mod tiering;
pub(crate) mod topic_cores;
mod topic_restore;
pub(crate) mod trash;
mod usage;

pub(crate) use feature_trait::{Call, Feature, Waits};

use crate::Shard;
use crate::coordinator::groups::Groups;
use crate::coordinator::transactions::Transactions;
use crate::cores::messages::FeatureMessage;
use coreline_formats::protocol::ApiKey;
use coreline_share_groups::driver::Shares;
use host::ShardHost;
use std::rc::Rc;

/// The features of one shard. Lives as long as the shard.
pub(crate) struct Features(Vec<Rc<dyn Feature>>);

impl std::fmt::Debug for Features {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Features").field(&self.0.len()).finish()
    }
}

impl Features {
    /// Creates them. Call this once per shard: some subscribe to events of the store.
    pub(crate) fn start(shard: &Rc<Shard>, groups: &Rc<Groups>, transactions: &Rc<Transactions>) -> Self {
        let host =
            Rc::new(ShardHost { shard: Rc::clone(shard), groups: Rc::clone(groups), oldest: Default::default() });
        let shares = Shares::start(&host);
        Self(vec![
            mirror::plug(&host),
            backups::plug(&host, transactions),
            share_groups::plug(&host, Rc::clone(&shares)),
            usage::plug(&host, shares),
            balancer::plug(&host),
            telemetry::plug(&host),
            tiering::plug(&host),
            topic_restore::plug(&host),
            topic_cores::plug(&host),
            credentials::plug(&host),
            trash::plug(&host),
            departed_replicas::plug(&host),
            schema_registry::plug(&host),
            scrub::plug(&host),
            disk_forecast::plug(&host),
            losses::plug(&host),
            producer_limit::plug(&host),
        ])
    }

    /// Returns all of them.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Rc<dyn Feature>> {
        self.0.iter()
    }

    /// Returns the feature that serves an API.
    pub(crate) fn serving(&self, api: ApiKey) -> Option<(&Rc<dyn Feature>, Waits)> {
        self.all().find_map(|feature| Some((feature, feature.apis().iter().find(|(key, _)| *key == api)?.1)))
    }

    /// Returns the feature to which a message of another shard belongs.
    pub(crate) fn taking(&self, message: &FeatureMessage) -> Rc<dyn Feature> {
        Rc::clone(self.all().find(|feature| feature.takes(message)).expect("all shards have the same features"))
    }
}
