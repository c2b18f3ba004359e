//! Creates the topic of a run, and distributes its partitions over the connections.

use super::topics::{create_if_missing, offsets, serving_leaders, wait_until_ready};
use super::{LoadError, Workload};
use coreline_connection::{Client, OffsetSpec, Positions};
use coreline_formats::cold::Order;

/// The partitions of one connection: the broker at `address` leads all of them.
#[derive(Clone, Debug)]
pub(super) struct Share {
    pub(super) address: String,
    pub(super) partitions: Vec<i32>,
}

impl Share {
    /// Returns the first offset or the end offset of each partition.
    pub(super) fn offsets(&self, workload: &Workload, which: OffsetSpec) -> Result<Positions, LoadError> {
        let mut leader = Client::connect(&self.address, workload.connection())?;
        Ok([(workload.topic.clone(), offsets(&mut leader, &workload.topic, &self.partitions, which)?)].into())
    }
}

/// Creates the topic if it does not exist, and distributes its partitions over `workload.connections` connections to each leader.
pub(super) fn prepare(client: &mut Client, workload: &Workload) -> Result<Vec<Share>, LoadError> {
    let (topic, options) = (workload.topic.as_str(), workload.connection());
    create_if_missing(client, topic, workload.partitions, -1)?;
    let active = if workload.active > 0 { workload.active as usize } else { usize::MAX };
    let leaders = wait_until_ready(|| serving_leaders(&client.metadata(Some(&[topic]))?, &options, &[topic], active))?;
    let mut shares = Vec::new();
    for (address, led) in leaders {
        for first in 0..workload.connections.min(led.len()) {
            let partitions = led[first..].iter().step_by(workload.connections).map(|(_, index)| *index).collect();
            shares.push(Share { address: address.clone(), partitions });
        }
    }
    shares.order_by_key(|share| share.partitions[0]);
    // If there are more connections than partitions, several connections use the same partitions.
    let dealt = shares.len();
    for i in dealt..workload.connections {
        shares.push(shares[i % dealt].clone());
    }
    Ok(shares)
}
