//! The values that `coreline config show` prints: those of a node's file, and what its data directory adds or overrides.

use super::cluster_facts::ClusterFacts;
use crate::log::data_dir::read_if_there;
use coreline_cluster::controller::default_replicas::factor_for;
use coreline_config::shared_defaults::{self, COPY, FILE};
use coreline_config::{BrokerConfig, Explained, Origin, Setting, explain, keys};
use coreline_formats::Error;
use std::collections::BTreeMap;

fn from(origin: Origin, values: BTreeMap<String, String>) -> impl Iterator<Item = Setting> {
    values.into_iter().map(move |(key, value)| Setting { key, value, origin })
}

/// Lets `config` inherit the defaults in its data directory, as at startup, and returns them.
pub(super) fn inherit(config: &BrokerConfig) -> Result<BTreeMap<String, String>, Error> {
    let [file, copy] = [FILE, COPY].map(|name| read_if_there(&config.data_dir.join(name)).ok().flatten());
    Ok(config.inherit(shared_defaults::read(&config.data_dir, file.as_deref(), copy.as_deref())?))
}

/// Explains the settings of a node that has read `config` from `settings`. Returns whether its metadata could be read, too.
pub(super) fn explained(config: &BrokerConfig, settings: &[Setting]) -> Result<(Vec<Explained>, bool), Error> {
    let inherited = inherit(config)?;
    let mut all: Vec<Setting> = from(Origin::Inherited, inherited).chain(settings.iter().cloned()).collect();
    let Some(facts) = ClusterFacts::read(config)? else { return Ok((explain(config, &all), false)) };
    all.extend(from(Origin::Cluster, facts.stored).chain(from(Origin::Broker, facts.stored_for_node)));
    let mut found = explain(config, &all);
    for factor in
        found.iter_mut().filter(|one| one.key == keys::DEFAULT_REPLICATION_FACTOR.name && one.origin == Origin::Default)
    {
        factor.value = Some(factor_for(facts.brokers.len()).to_string());
    }
    Ok((found, true))
}
