//! DescribeNode, an API of Coreline's own: `coreline status` asks each broker for its version, and for what it knows
//! that Kafka's APIs do not tell.
//!
//! ```text
//! request  v0:  nothing
//! response v0:  version string, removed brokers array of int32, I/O backend string
//! ```

use super::own_api_codec::{encoded_as_fields, own_api};

/// Asks a broker what it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DescribeNodeRequest;

/// What the broker is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribeNodeResponse {
    /// The version of the program, such as `1.2.3`.
    pub version: String,
    /// The ids of brokers that were removed from the cluster, and have not come back.
    pub removed_brokers: Vec<i32>,
    /// How the broker reads and writes files: `io_uring` or `epoll`.
    pub io_backend: String,
}

encoded_as_fields!(DescribeNodeRequest {});
encoded_as_fields!(DescribeNodeResponse { version, removed_brokers, io_backend });
own_api!(DescribeNode: DescribeNodeRequest => DescribeNodeResponse);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::own_api_codec::tests::{encoded, round_trip};

    #[test]
    fn bytes_on_the_wire() {
        assert!(encoded(&DescribeNodeRequest).is_empty());
        let response =
            DescribeNodeResponse { version: "1.2".into(), removed_brokers: vec![4], io_backend: "epoll".into() };
        assert_eq!(encoded(&response)[..], *b"\0\x031.2\0\0\0\x01\0\0\0\x04\0\x05epoll");
        assert_eq!(round_trip(&response), response);
    }
}
