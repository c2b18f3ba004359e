//! DescribeConnections, an API of Coreline's own: the open connections of a broker, for the console.
//!
//! ```text
//! request  v0:  filter string
//! response v0:  error code int16, matching int64,
//!               connections [address, principal, client id, software, listener, mechanism: string, core int32,
//!                            age ms, idle ms: int64]
//! ```

use super::own_api_codec::{encoded_as_fields, own_api};

/// The most connections in a response. A filter finds the others.
pub const LISTED_MAX: usize = 1000;

/// Asks for the open connections.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribeConnectionsRequest {
    /// Selects the connections whose address, principal, client id or software contains this text.
    pub filter: String,
}

/// The open connections of one broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribeConnectionsResponse {
    /// `CLUSTER_AUTHORIZATION_FAILED`, or 0.
    pub error_code: i16,
    /// The number of connections that the filter selects, listed or not.
    pub matching: i64,
    /// At most [`LISTED_MAX`] of them.
    pub connections: Vec<ConnectionRow>,
}

/// One connection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConnectionRow {
    /// The client's IP address and port.
    pub address: String,
    /// The user, such as `User:alice`.
    pub principal: String,
    /// The `client.id` of the first request that had one.
    pub client_id: String,
    /// The name and version of the client library (KIP-511); empty if it has not sent them.
    pub software: String,
    /// The name of the listener.
    pub listener: String,
    /// The SASL mechanism; empty if the client has not authenticated by SASL.
    pub mechanism: String,
    /// The core that serves the connection.
    pub core: i32,
    /// The time since the connection was opened, in milliseconds.
    pub age_ms: i64,
    /// The time since its last request or response, in milliseconds; 0 while a request is in progress.
    pub idle_ms: i64,
}

impl ConnectionRow {
    /// Returns true if the filter of a request selects this connection.
    pub fn matches(&self, filter: &str) -> bool {
        [&self.address, &self.principal, &self.client_id, &self.software].iter().any(|text| text.contains(filter))
    }
}

encoded_as_fields!(DescribeConnectionsRequest { filter });
encoded_as_fields!(DescribeConnectionsResponse { error_code, matching, connections });
encoded_as_fields!(ConnectionRow {
    address,
    principal,
    client_id,
    software,
    listener,
    mechanism,
    core,
    age_ms,
    idle_ms
});
own_api!(DescribeConnections: DescribeConnectionsRequest => DescribeConnectionsResponse);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::own_api_codec::tests::{encoded, round_trip};
    use bytes::Bytes;
    use kafka_protocol::protocol::Decodable;
    use proptest::prelude::*;

    #[test]
    fn bytes_on_the_wire() {
        let [address, principal, client_id, software, listener, mechanism] =
            ["a", "p", "c", "s", "l", "m"].map(str::to_owned);
        let row = ConnectionRow {
            address,
            principal,
            client_id,
            software,
            listener,
            mechanism,
            core: 2,
            age_ms: 3,
            idle_ms: 4,
        };
        let response = DescribeConnectionsResponse { error_code: 0, matching: 7, connections: vec![row] };
        let expected = [
            &[0, 0, 0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 1][..],
            b"\0\x01a\0\x01p\0\x01c\0\x01s\0\x01l\0\x01m\0\0\0\x02",
            &[3, 4].map(i64::to_be_bytes).concat(),
        ];
        assert_eq!(encoded(&response)[..], expected.concat());
        assert_eq!(round_trip(&response), response);
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = DescribeConnectionsResponse::decode(&mut Bytes::from(bytes), 0);
        }
    }
}
