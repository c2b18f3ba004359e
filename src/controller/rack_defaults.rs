//! Makes the settings about racks in this node's file the defaults of the cluster, where that has none.
//!
//! Leaders enforce `min.insync.racks`, and the active controller keeps the eligible replicas for it. If each used its own file,
//! one file without the setting would end the promise without notice. Elections and the balancer must agree likewise.

use super::node::Node;
use super::published_images::Publisher;
use super::submit::Submitter;
use coreline_cluster::controller::{Command, CommandError, Outcome, RackSettings};
use coreline_config::racks::{LEADER_RACKS, MIN_RACKS};
use coreline_config::{BrokerConfig, keys};
use std::collections::BTreeSet;
use std::time::Duration;

/// The pause after an attempt to store a setting.
const PAUSE: Duration = Duration::from_secs(1);

/// Returns the settings that the file does not leave at their defaults.
fn of_file(config: &BrokerConfig) -> impl Iterator<Item = (&'static str, String)> {
    let min = Some(RackSettings::of_node(config).min).filter(|min| *min > 1);
    let leaders = Some(config.get(keys::LEADER_RACKS).join(",")).filter(|racks| !racks.is_empty());
    min.map(|min| (MIN_RACKS, min.to_string())).into_iter().chain(leaders.map(|racks| (LEADER_RACKS, racks)))
}

/// Runs on each node of a cluster, and never returns.
pub(super) async fn keep(node: &Node, submitter: &Submitter, publisher: &Publisher) {
    let mut logged = BTreeSet::new();
    loop {
        let is_stored = |name| node.image().broker_configs.get(&None).is_some_and(|all| all.contains_key(name));
        let missing: Vec<_> = of_file(&node.config).filter(|(name, _)| !is_stored(*name)).collect();
        if missing.is_empty() {
            // The file can be reloaded, and an operator can remove a default. The publisher tells of both.
            publisher.changed().await;
            continue;
        }
        for (name, value) in missing {
            match store(node, submitter, name, &value).await {
                Ok(true) => tracing::info!(
                    "stored {name}={value} from this node's file as the cluster default; change it with `coreline setting set`"
                ),
                Err(error) if logged.insert((name, error.code.code())) => tracing::warn!(
                    "failed to store {name}={value} from this node's file as the cluster default; will retry: {}",
                    error.message
                ),
                Ok(false) | Err(_) => {}
            }
        }
        node.runtime.sleep(PAUSE).await;
    }
}

/// Returns false if the cluster has a default already, or this node has no metadata yet.
async fn store(node: &Node, submitter: &Submitter, name: &str, value: &str) -> Result<bool, CommandError> {
    if node.image().brokers.is_empty() {
        return Ok(false);
    }
    match submitter.submit(Command::AddDefault { name: name.to_owned(), value: value.to_owned() }).await? {
        Outcome::Configs(results) => results.into_iter().collect::<Result<(), _>>().map(|()| true),
        _ => Ok(false),
    }
}
