//! Places a broker's partitions again when it starts with another number of cores.

use super::broker_heartbeat_and_fencing::refused;
use super::{Evaluated, Outcome};
use crate::controller::core_placement::place_all_again;
use crate::controller::image::ClusterImage;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;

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
    let is_decommissioned = broker.is_some_and(|id| image.balancing.has_left(id));
    if epoch.is_some() && epoch != registered && !is_decommissioned {
        let message = match registered {
            Some(_) => "another process has the same node.id. Use a different node.id for one of them",
            None => "it was unregistered. Restart it",
        };
        return refused(ErrorCode::StaleBrokerEpoch, message.to_owned());
    }
    (place_all_again(image, broker, shards), Outcome::Done)
}
