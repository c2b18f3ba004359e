//! Decides whether a broker may be removed from the cluster.

use super::broker_heartbeat_and_fencing::{not_registered, refused};
use super::partition_sweep::{BrokerChange, Sweep};
use super::stepwise_evaluation::Decision;
use super::{Context, Outcome};
use crate::controller::image::ClusterImage;
use crate::controller::records::MetadataRecord;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;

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
