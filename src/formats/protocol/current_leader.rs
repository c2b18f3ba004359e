//! What a response to Produce or Fetch tells a client that has asked the wrong broker (KIP-951): who leads the
//! partition, and where that broker is. The client then goes on without a Metadata request.

use super::wire::{put_length, put_no_tags, put_nullable_string, put_string, put_varint};
use bytes::{BufMut, BytesMut};

/// The address of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeEndpoint {
    /// The broker's id.
    pub id: i32,
    /// The host to connect to.
    pub host: String,
    /// The port to connect to.
    pub port: u16,
    /// The broker's rack.
    pub rack: Option<String>,
}

/// Writes the tagged fields of a partition: its leader's id and epoch, if there are any.
pub(super) fn put_current_leader(buf: &mut BytesMut, tag: u32, leader: Option<(i32, i32)>) {
    let Some((id, epoch)) = leader else { return buf.put_u8(0) };
    put_varint(buf, 1); // number of tagged fields
    put_varint(buf, tag);
    put_varint(buf, 9); // length
    buf.put_i32(id);
    buf.put_i32(epoch);
    buf.put_u8(0);
}

/// Writes the tagged fields of a response: the addresses of the leaders that it names, if there are any.
pub(super) fn put_node_endpoints(buf: &mut BytesMut, endpoints: &[NodeEndpoint]) {
    if endpoints.is_empty() {
        return buf.put_u8(0);
    }
    let mut field = BytesMut::new();
    put_length(&mut field, true, endpoints.len());
    for endpoint in endpoints {
        field.put_i32(endpoint.id);
        put_string(&mut field, true, &endpoint.host);
        field.put_i32(i32::from(endpoint.port));
        put_nullable_string(&mut field, true, endpoint.rack.as_deref());
        put_no_tags(&mut field, true);
    }
    put_varint(buf, 1); // number of tagged fields
    put_varint(buf, 0); // tag
    put_varint(buf, u32::try_from(field.len()).expect("brokers are few"));
    buf.put_slice(&field);
}
