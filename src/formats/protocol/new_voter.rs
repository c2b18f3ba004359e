//! AddRaftVoter requests. Version 1 adds a field at the end, which the codec crate lacks.

use super::frame::Request;
use super::schema;
use super::wire::{DecodeError, Reader};
use uuid::Uuid;

/// An address at which other voters can reach a controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoterAddress {
    /// The name of the listener.
    pub listener: String,
    /// The host to connect to.
    pub host: String,
    /// The port to connect to.
    pub port: u16,
}

/// A controller that is to become a voter of the metadata quorum (KIP-853).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewVoter {
    /// The cluster that the client means; `None` for any.
    pub cluster_id: Option<String>,
    /// The node id.
    pub id: i32,
    /// The id of the directory with the controller's metadata log.
    pub directory_id: Uuid,
    /// Where other voters can reach the controller.
    pub addresses: Vec<VoterAddress>,
    /// How long the client waits, in milliseconds.
    pub timeout_ms: i32,
}

/// Parses the body of a request. Version 1 ends with a flag that the client need not wait until the change is
/// committed; the response may come then all the same.
///
/// # Errors
/// A body that does not match the version's schema. As in Kafka, the connection is then closed.
pub fn parse(request: &Request, body: &[u8]) -> Result<NewVoter, DecodeError> {
    schema::check(request.api.schema, request.header.api_version, true, body)?;
    let r = &mut Reader::new(body);
    let cluster_id = r.nullable_string(true, "cluster_id")?.map(str::to_owned);
    let timeout_ms = r.i32("timeout_ms")?;
    let id = r.i32("voter_id")?;
    let directory_id = r.uuid("voter_directory_id")?;
    let addresses = r.structs("listeners", address)?;
    Ok(NewVoter { cluster_id, id, directory_id, addresses, timeout_ms })
}

fn address(r: &mut Reader<'_>) -> Result<VoterAddress, DecodeError> {
    let (listener, host) = (r.string(true, "name")?.to_owned(), r.string(true, "host")?.to_owned());
    Ok(VoterAddress { listener, host, port: r.i16("port")?.cast_unsigned() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::codec::text;
    use crate::protocol::frame::RequestHeader;
    use crate::protocol::{Api, ApiKey};
    use bytes::BytesMut;
    use kafka_protocol::messages::AddRaftVoterRequest;
    use kafka_protocol::messages::add_raft_voter_request::Listener;
    use kafka_protocol::protocol::Encodable;
    use proptest::prelude::*;

    fn parsed(version: i16, body: &[u8]) -> Result<NewVoter, DecodeError> {
        let api = Api::of(ApiKey::AddRaftVoter);
        let header = RequestHeader { api_key: 80, api_version: version, correlation_id: 9, client_id: None };
        parse(&Request { api, header, fallback: false }, body)
    }

    proptest! {
        #[test]
        fn both_versions_are_read(
            cluster_id in prop::option::of("[a-zé]{0,140}"), id: i32, directory: u128, timeout_ms: i32,
            addresses in prop::collection::vec(("[A-Z]{1,9}", "[a-z.]{0,140}", any::<u16>()), 0..4),
            cut: prop::sample::Index,
        ) {
            let directory_id = Uuid::from_u128(directory);
            let listener = |(name, host, port): &(String, String, u16)| {
                Listener::default().with_name(text(name)).with_host(text(host)).with_port(*port)
            };
            let request = AddRaftVoterRequest::default()
                .with_cluster_id(cluster_id.as_deref().map(text))
                .with_voter_id(id)
                .with_voter_directory_id(directory_id)
                .with_timeout_ms(timeout_ms)
                .with_listeners(addresses.iter().map(listener).collect());
            let mut body = BytesMut::new();
            request.encode(&mut body, 0).expect("it encodes");
            let address = |(listener, host, port)| VoterAddress { listener, host, port };
            let addresses = addresses.into_iter().map(address).collect();
            let expected = NewVoter { cluster_id, id, directory_id, addresses, timeout_ms };
            prop_assert_eq!(parsed(0, &body), Ok(expected.clone()));
            prop_assert!(parsed(0, &body[..cut.index(body.len())]).is_err());
            // `ack_when_committed`, before the tagged fields.
            body.truncate(body.len() - 1);
            body.extend([1, 0]);
            prop_assert_eq!(parsed(1, &body), Ok(expected));
        }
    }
}
