//! Has this node use the key stores and trust stores that its dynamic settings name.

use coreline_cluster::controller::raft_node::Durable;
use coreline_cluster::controller::raft_wire::entry_records;
use coreline_cluster::controller::records::decode_records;
use coreline_cluster::controller::{ClusterImage, ConfigResource, MetadataRecord};
use coreline_config::BrokerConfig;
use coreline_formats::ids::BrokerId;
use std::collections::BTreeMap;

fn apply(config: &BrokerConfig, own: Option<&BTreeMap<String, String>>) {
    for why in config.use_dynamic_stores(own.unwrap_or(&BTreeMap::new())) {
        tracing::warn!("failed to apply a dynamic key store or trust store; the previous one remains in use: {why}");
    }
}

/// Applies the settings in this node's own files, before it connects to other nodes: they may no longer trust the certificate
/// that its configuration file names. `snapshot` is the image before the log.
pub(super) fn recall(config: &BrokerConfig, snapshot: &ClusterImage, durable: &Durable) {
    if config.store_uses().is_empty() {
        return;
    }
    let me = Some(BrokerId(config.node_id));
    let mut settings = ClusterImage::default();
    settings.broker_configs.clone_from(&snapshot.broker_configs);
    let entries = durable.log.entries.iter();
    for record in entries.flat_map(|entry| entry_records(entry).and_then(decode_records).unwrap_or_default()) {
        if matches!(&record, MetadataRecord::ConfigChanged { resource: ConfigResource::Broker(id), .. } if *id == me) {
            settings.apply(&record);
        }
    }
    apply(config, settings.broker_configs.get(&me));
}

/// Applies the settings of a new image, if they differ from those of the image `before` it.
pub(super) fn follow(config: &BrokerConfig, before: Option<&ClusterImage>, image: &ClusterImage) {
    let me = Some(BrokerId(config.node_id));
    let own = image.broker_configs.get(&me);
    if before.is_none_or(|before| before.broker_configs.get(&me) != own) {
        apply(config, own);
    }
}
