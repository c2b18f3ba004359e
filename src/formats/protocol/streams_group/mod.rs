//! The messages of Streams groups (KIP-1071), as the coordinator uses them. All versions are flexible.

mod describe;
pub mod fields;
mod heartbeat;
#[cfg(test)]
mod tests;

pub use describe::{
    Assignment, DescribeResponse, DescribedGroup, DescribedMember, DescribedSubtopology, DescribedTopology,
};
pub use heartbeat::{
    CopartitionGroup, Endpoint, EndpointToPartitions, HeartbeatRequest, HeartbeatResponse, KeyValue, Status,
    StatusCode, Subtopology, TaskIds, TaskOffset, TopicInfo, TopicPartition, Topology,
};

use super::frame::{begin_response, finish_response};
use super::wire::{DecodeError, Reader, put_length};
use super::{Request, ResponseFrame, schema};
use bytes::{Bytes, BytesMut};
use fields::Field;

/// Checks a body against its schema, which limits the number of elements, and so the memory of the decoded request.
fn checked<'a>(request: &Request, body: &'a [u8]) -> Result<Reader<'a>, DecodeError> {
    schema::check(request.api.schema, request.header.api_version, true, body)?;
    Ok(Reader::new(body))
}

/// Decodes a StreamsGroupHeartbeat request.
///
/// # Errors
/// A body that does not match the version's schema. As in Kafka, the connection is then closed.
pub fn parse_heartbeat(request: &Request, body: &[u8]) -> Result<HeartbeatRequest, DecodeError> {
    Field::get(&mut checked(request, body)?, "request")
}

/// An element of a list that grows with the number of tasks.
pub trait Element {
    /// Appends the element to a message.
    fn encode(&self, buf: &mut BytesMut);
}

impl Element for DescribedMember {
    fn encode(&self, buf: &mut BytesMut) {
        self.put(buf);
    }
}

impl Element for EndpointToPartitions {
    fn encode(&self, buf: &mut BytesMut) {
        self.put(buf);
    }
}

/// Encodes a list, and calls `pause` after each element.
pub async fn encode_list(all: impl ExactSizeIterator<Item = impl Element>, pause: impl AsyncFn()) -> Bytes {
    let mut buf = BytesMut::new();
    put_length(&mut buf, true, all.len());
    for element in all {
        element.encode(&mut buf);
        pause().await;
    }
    buf.freeze()
}

/// Returns the response to `request`. `put` gets the version and writes the body.
pub fn respond(request: &Request, put: impl FnOnce(&mut BytesMut, i16)) -> ResponseFrame {
    let version = request.header.api_version;
    let mut buf = begin_response(request.api, version, request.header.correlation_id, 128);
    put(&mut buf, version);
    finish_response(&mut buf, 0);
    ResponseFrame::single(buf.freeze())
}
