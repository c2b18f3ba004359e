//! Plans a [rehearsal](coreline_tiering::rehearsal). Its nodes cannot share a plan through the object store, so each derives it from
//! the backup and the list of nodes alone. Nodes that differ in either get different cluster ids, and refuse each other.

use super::Restore;
use super::backup_selection::Choice;
use coreline_backup::{Backup, Head, Nodes, backed_up_broker_settings, incarnation_index, trash};
use coreline_cluster::controller::ClusterImage;
use coreline_config::{BrokerConfig, Endpoint};
use coreline_formats::Error;
use coreline_formats::ids::BrokerId;
use coreline_tiering::rehearsal;
use ring::digest::{SHA256, digest};

pub(super) fn plan(
    (choice, backup): (Choice, Backup),
    nodes: &Nodes,
    config: &BrokerConfig,
    keeps_expired: bool,
) -> Result<Restore, Error> {
    let old = backup.image()?;
    let hash = digest(&SHA256, format!("{} {:?} {nodes:?}", choice.latest.index, choice.deleted).as_bytes());
    let random = u64::from_be_bytes(*hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes"));
    let mut head = Head::default();
    head.metadata_index = incarnation_index(&old);
    head.deleted.clone_from(&choice.deleted);
    // The head of production has the time of a backup only while that is the last one.
    let time_ms = backup.details.as_ref().map_or(choice.latest.time_ms, |details| details.time_ms);
    let plan = head.begin_restore(&old, nodes.clone(), time_ms, random).clone();
    if let Some(details) = &backup.details {
        // The files of the nodes may differ.
        head.additions.kept_defaults =
            backed_up_broker_settings::to_store(&details.defaults, &BrokerConfig::default(), &old, nodes.brokers.len());
    }
    let mut new = plan.image(&old)?;
    backed_up_broker_settings::keep(&mut new, &head.additions.kept_defaults);
    // The nodes share no time of the restore, so what is in the trash does not expire.
    trash::restore(&mut new, &[], i64::MAX)?;
    if keeps_expired {
        // For the same reason, no record expires.
        head.additions.unexpiring = super::retention_after_restore::endangered(&new, config, i64::MAX);
        super::retention_after_restore::lift(&mut new, &head.additions.unexpiring);
    }
    let starts = backup.chains.iter().filter_map(|(id, chain)| Some((*id, chain.tiered?.start)));
    rehearsal::convert(&mut new, random as u32, starts);
    let obstacle = shared_address(&old, nodes, config).map(|address| {
        format!("{address} is also an address of production, which the rehearsal's nodes and clients would then reach")
    });
    Ok(Restore { node: BrokerId(config.node_id), head, replaces: None, obstacle, plan, backup, choice, old, new })
}

/// Returns an address that both clusters tell to others, as after copying a configuration file.
fn shared_address(old: &ClusterImage, nodes: &Nodes, config: &BrokerConfig) -> Option<Endpoint> {
    let listeners = config.listeners.iter().map(|listener| config.advertised_at(listener, listener.address.port));
    let controllers = nodes.controllers.values().map(|(host, port)| Endpoint { host: host.clone(), port: *port });
    listeners.chain(controllers).find(|own| {
        let is_same = |host: &str, port| host.eq_ignore_ascii_case(&own.host) && port == own.port;
        old.brokers.values().any(|broker| is_same(&broker.host, broker.port))
            || old.voters.values().any(|voter| is_same(&voter.host, voter.port))
    })
}
