//! Client metrics (KIP-714): clients ask which of their metrics are subscribed to, and push them at an interval.
//!
//! | file | job |
//! | --- | --- |
//! | `collector` | the client instances of one broker, their last metrics, and all limits |
//! | `otlp` | reads and labels OpenTelemetry's metrics format |
//! | `protobuf` | the fields of a Protobuf message |

mod collector;
pub mod otlp;
mod protobuf;
#[cfg(test)]
mod tests;

pub use collector::{Collector, Counts, SubscriptionConfigs};

use coreline_config::client_metrics::SELECTORS;
use coreline_formats::ids::TopicId;
use coreline_formats::log::batch::Compression;
use coreline_formats::log::compression::decompress;
use coreline_formats::log::partition_metadata::encode_id;
use std::net::SocketAddr;
use uuid::Uuid;

/// The largest push, whatever `telemetry.max.bytes` is: a shard decompresses and checks it in one step.
pub const PUSH_BYTES_MAX: usize = 4 << 20;

/// The longest text about a client that is kept and matched.
const TEXT_BYTES_MAX: usize = 255;

/// The sender of a request, as the broker sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sender {
    client_id: String,
    principal: String,
    software_name: String,
    software_version: String,
    address: SocketAddr,
}

impl Sender {
    /// Describes a sender. `software` is the name and the version from its ApiVersions request.
    pub fn new(client_id: &str, principal: &str, software: (&str, &str), address: SocketAddr) -> Self {
        let cut = |text: &str| text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned();
        Self {
            client_id: cut(client_id),
            principal: cut(principal),
            software_name: cut(software.0),
            software_version: cut(software.1),
            address,
        }
    }

    /// Returns the values of the [`SELECTORS`].
    fn selected_by(&self, instance: Uuid) -> [String; SELECTORS.len()] {
        let Self { client_id, software_name, software_version, address, .. } = self.clone();
        [
            instance_name(instance),
            client_id,
            software_name,
            software_version,
            address.ip().to_string(),
            address.port().to_string(),
        ]
    }

    /// Returns the labels that KIP-714 recommends to add to the metrics of a client.
    pub fn labels(&self, instance: Uuid, node: i32) -> Vec<(&'static str, String)> {
        let others = [("principal", self.principal.clone()), ("node_id", node.to_string())];
        SELECTORS.into_iter().zip(self.selected_by(instance)).chain(others).collect()
    }
}

/// Returns the id of a client instance as clients log it.
pub fn instance_name(instance: Uuid) -> String {
    encode_id(TopicId(instance))
}

/// Returns the codec with this number in the protocol.
const fn codec(number: i8) -> Option<Compression> {
    Some(match number {
        0 => Compression::None,
        1 => Compression::Gzip,
        2 => Compression::Snappy,
        3 => Compression::Lz4,
        4 => Compression::Zstd,
        _ => return None,
    })
}

/// Decompresses a push. Returns `None` if it is corrupt or exceeds `max` bytes.
pub fn decompressed(compression: i8, metrics: &[u8], max: usize) -> Option<Vec<u8>> {
    match codec(compression)? {
        // Clients without metrics send nothing, whatever their codec is.
        _ if metrics.is_empty() => Some(Vec::new()),
        Compression::None => (metrics.len() <= max).then(|| metrics.to_vec()),
        codec => decompress(codec, metrics, max).ok(),
    }
}
