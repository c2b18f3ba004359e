//! Commands about registered brokers, and about voters.

use super::evaluation::Decision;
use super::sweep::{BrokerChange, Sweep};
use super::{CommandError, Context, Evaluated, Outcome};
use crate::controller::balancing::Mode;
use crate::controller::core_placement::place_all_again;
use crate::controller::feature_updates::levels_of_new_cluster;
use crate::controller::features::SupportedLevels;
use crate::controller::image::ClusterImage;
use crate::controller::records::MetadataRecord;
use crate::controller::voters::Voter;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;

fn refused(code: ErrorCode, message: String) -> Evaluated {
    (Vec::new(), Outcome::Broker(Err(CommandError::new(code, message))))
}

fn not_registered(id: BrokerId) -> Decision {
    refused(ErrorCode::BrokerIdNotRegistered, format!("Broker ID {id} is not currently registered")).into()
}

/// Fences a broker that does not serve clients, and ends that when it does. Its partitions get other leaders, or have one
/// again.
pub(super) fn heartbeat(image: &ClusterImage, (id, epoch): (BrokerId, i64), serves: bool) -> Decision {
    if image.balancing.mode(id) == Some(Mode::Decommissioned) {
        // A refusal would end the process, and its supervisor would restart it as a new broker.
        return (Vec::new(), Outcome::Broker(Ok(()))).into();
    }
    let Some(broker) = image.brokers.get(&id) else { return not_registered(id) };
    if broker.epoch != epoch {
        let message = format!("Expected broker epoch {epoch}, but found broker epoch {}", broker.epoch);
        return refused(ErrorCode::StaleBrokerEpoch, message).into();
    }
    if broker.fenced != serves {
        return (Vec::new(), Outcome::Broker(Ok(()))).into();
    }
    let records = vec![MetadataRecord::BrokerFenced { id, fenced: !serves }];
    Decision {
        sweep: Sweep::settle(image, BrokerChange::to(serves, vec![id])),
        records,
        outcome: Outcome::Broker(Ok(())),
    }
}

/// Fences silent brokers. A broker that was heard of since, or has registered again, is left alone.
pub(super) fn fence(image: &ClusterImage, brokers: &[(BrokerId, i64)], context: &Context<'_>) -> Decision {
    let is_silent = |(id, epoch): &&(BrokerId, i64)| {
        let broker = image.brokers.get(id).filter(|broker| broker.epoch == *epoch && !broker.fenced);
        broker.is_some() && !(context.is_alive)(*id)
    };
    let silent: Vec<BrokerId> = brokers.iter().filter(is_silent).map(|(id, _)| *id).collect();
    if silent.is_empty() {
        return (Vec::new(), Outcome::Done).into();
    }
    let records = silent.iter().map(|id| MetadataRecord::BrokerFenced { id: *id, fenced: true }).collect();
    Decision { sweep: Sweep::settle(image, BrokerChange::to(false, silent)), records, outcome: Outcome::Done }
}

/// Removes a broker that is gone for good. Partitions without another replica that may lead have no leader then, unless
/// its directory comes back.
pub(super) fn unregister(image: &ClusterImage, id: BrokerId, context: &Context<'_>) -> Decision {
    let Some(broker) = image.brokers.get(&id) else { return not_registered(id) };
    if !broker.fenced || (context.is_alive)(id) {
        let message = format!(
            "Broker ID {id} is running: stop it first. A broker that has crashed can be removed after \
             broker.session.timeout.ms"
        );
        return refused(ErrorCode::InvalidRequest, message).into();
    }
    let records = vec![MetadataRecord::BrokerUnregistered { id, epoch: broker.epoch }];
    Decision {
        sweep: Sweep::settle(image, BrokerChange::to(false, vec![id])),
        records,
        outcome: Outcome::Broker(Ok(())),
    }
}

/// Places the partitions of a broker again for a new number of shards. `epoch` is that of the process with these
/// shards; `None` from older versions, and from a node that is a cluster of its own.
pub(super) fn change_shards(
    image: &ClusterImage,
    broker: Option<BrokerId>,
    epoch: Option<i64>,
    shards: u16,
) -> Evaluated {
    let registered = broker.and_then(|id| image.brokers.get(&id)).map(|known| known.epoch);
    // One that is decommissioned while it starts must go on, too: see `heartbeat`.
    let is_decommissioned = broker.is_some_and(|id| image.balancing.mode(id) == Some(Mode::Decommissioned));
    if epoch.is_some() && epoch != registered && !is_decommissioned {
        let message = match registered {
            Some(_) => "another process has the same node.id. Use a different node.id for one of them",
            None => "it was unregistered. Restart it",
        };
        return refused(ErrorCode::StaleBrokerEpoch, message.to_owned());
    }
    (place_all_again(image, broker, shards), Outcome::Done)
}

/// Stores the address of a voter, and the levels that it supports. The caller makes sure that it still is one, which
/// only Raft knows.
pub(super) fn update_voter(image: &ClusterImage, voter: &Voter, levels: &SupportedLevels) -> Evaluated {
    let mut records = Vec::new();
    if image.voters.get(&voter.id) != Some(voter) {
        let mut voters = image.voters.clone();
        voters.insert(voter.id, voter.clone());
        records.push(MetadataRecord::VotersChanged { voters: voters.into_values().collect() });
    }
    if image.controllers.get(&voter.id) != Some(levels) {
        records.push(MetadataRecord::ControllerRegistered { id: voter.id, levels: levels.clone() });
    }
    if !image.controllers.contains_key(&voter.id) {
        let mut after = image.clone();
        records.iter().for_each(|record| after.apply(record));
        records.extend(levels_of_new_cluster(&after));
    }
    (records, Outcome::Done)
}
