//! Fences brokers that are silent or do not serve clients, and unfences them after a heartbeat.

use super::partition_sweep::{BrokerChange, Sweep};
use super::stepwise_evaluation::Decision;
use super::{CommandError, Context, Evaluated, Outcome};
use crate::controller::image::ClusterImage;
use crate::controller::records::MetadataRecord;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;

pub(super) fn refused(code: ErrorCode, message: String) -> Evaluated {
    (Vec::new(), Outcome::Broker(Err(CommandError::new(code, message))))
}

pub(super) fn not_registered(id: BrokerId) -> Decision {
    refused(ErrorCode::BrokerIdNotRegistered, format!("Broker ID {id} is not currently registered")).into()
}

/// Fences a broker that does not serve clients, and ends that when it does. Its partitions get other leaders, or have one
/// again.
pub(super) fn heartbeat(image: &ClusterImage, (id, epoch): (BrokerId, i64), serves: bool) -> Decision {
    if image.balancing.has_left(id) {
        // A refusal would end the process, and its supervisor would restart it.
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
