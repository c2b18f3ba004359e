//! The messages with which share groups (KIP-932) fetch and acknowledge records and manage their offsets. The broker handles
//! fetches without the codec crate, which would copy the records.

pub mod call;
mod client;
mod fetch;
pub mod offsets;
pub mod redrive;

pub use fetch::{
    AcknowledgeType, Acknowledgement, Acquired, FetchLimits, PartitionResponse, ShareRequest, ShareResponse, parse,
};

use super::{ApiKey, Request, codec};
use bytes::Bytes;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest,
};

/// The version of ShareFetch that Coreline's own clients send. It can renew locks, and limit the number of records strictly.
pub const FETCH_VERSION: i16 = 2;
/// The epoch of a request that opens a session.
pub const OPEN: i32 = 0;
/// The epoch of a request that closes a session.
pub const CLOSE: i32 = -1;

/// Returns true if a handler would get this request. The fuzz target of requests calls it.
pub(super) fn decodes(request: &Request, body: Bytes) -> bool {
    match request.api.key {
        ApiKey::DescribeShareGroupOffsets => codec::decode::<DescribeShareGroupOffsetsRequest>(request, body).is_ok(),
        ApiKey::AlterShareGroupOffsets => codec::decode::<AlterShareGroupOffsetsRequest>(request, body).is_ok(),
        ApiKey::DeleteShareGroupOffsets => codec::decode::<DeleteShareGroupOffsetsRequest>(request, body).is_ok(),
        _ => parse(request, &body).is_ok(),
    }
}
