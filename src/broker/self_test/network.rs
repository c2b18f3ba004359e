//! Measures the path to another broker on a new connection to its inter-broker listener, with TLS if that uses it. Only
//! registered brokers can be measured: a request names an id, never an address.

use super::timing::Workload;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::failure;
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::self_test::{Measurement, SelfTestRequest, Step};
use coreline_node::Shard;
use std::time::Duration;

const ROUND_TRIP: Workload = Workload { bytes: 0, concurrency: 1 };
/// 4 MiB in flight are the bandwidth-delay product of 25 Gbit/s and 1.3 ms.
const SEND: Workload = Workload { bytes: 512 << 10, concurrency: 8 };
const RESPONSE_WITHIN: Duration = Duration::from_secs(8);

pub(super) async fn measure(
    shard: &Shard,
    step: Step,
    peer: BrokerId,
    duration: Duration,
) -> Result<Measurement, CommandError> {
    let unknown =
        || CommandError::new(ErrorCode::BrokerIdNotRegistered, format!("broker {} is not registered", peer.0));
    let address = shard.address_of(peer).ok_or_else(unknown)?;
    let failed = |why: String| CommandError::new(ErrorCode::NetworkException, why);
    let connection = shard.peers.open(&address, RESPONSE_WITHIN).await.map_err(|error| failed(error.to_string()))?;
    let workload = if step == Step::RoundTrip { ROUND_TRIP } else { SEND };
    let payload = workload.data(shard.runtime.next_u64());
    let request = SelfTestRequest { step: Step::Receive as i8, payload, ..SelfTestRequest::default() };
    let send = async |_| match connection.call(0, &request, RESPONSE_WITHIN).await {
        Ok(response) if response.error_code == 0 => Ok(()),
        Ok(response) => Err(failure!("{address}: {}", response.error_message.unwrap_or_default())),
        Err(error) => Err(failure!("{address}: {error}")),
    };
    workload.repeat(&shard.runtime, duration, send).await.map_err(|why| failed(why.into_message()))
}
