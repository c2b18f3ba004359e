//! The nodes of a cluster, and what the user may do with it.

use super::{Admin, check_code};
use coreline_connection::ClientResult;
use coreline_formats::Error;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::{
    DescribeClusterRequest, DescribeClusterResponse, UnregisterBrokerRequest, UnregisterBrokerResponse,
};

/// The endpoint type of controllers in DescribeCluster.
const CONTROLLERS: i8 = 2;
/// The first version of DescribeCluster that also returns brokers to which clients are not sent.
const WITH_FENCED: i16 = 2;

/// Which nodes a description of the cluster lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listing {
    /// The brokers that serve clients.
    ServingBrokers,
    /// The fenced brokers, too.
    RegisteredBrokers,
    /// Only a controller lists them.
    Controllers,
}

/// The operations that a user may perform on a resource, with a bit for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allowed(pub i32);

impl Allowed {
    pub const fn includes(self, operation: Operation) -> bool {
        self.0 & (1 << operation.code()) != 0
    }
}

impl Admin<'_> {
    /// Asks for the cluster's id, the active controller, and some of the nodes.
    pub fn describe_cluster(&mut self, listing: Listing) -> ClientResult<DescribeClusterResponse> {
        let request = DescribeClusterRequest::default();
        self.client.call(&match listing {
            Listing::ServingBrokers => request,
            Listing::RegisteredBrokers => request.with_include_fenced_brokers(true),
            Listing::Controllers => request.with_endpoint_type(CONTROLLERS),
        })
    }

    /// As [`Self::describe_cluster`], and fails if the response has an error.
    pub fn describe_nodes(&mut self, listing: Listing) -> Result<DescribeClusterResponse, Error> {
        let response = self.describe_cluster(listing)?;
        check_code(response.error_code, response.error_message.as_ref())?;
        Ok(response)
    }

    /// Asks for the cluster's id and all brokers, including the fenced ones if this broker can list them.
    pub(crate) fn describe_brokers(&mut self) -> Result<DescribeClusterResponse, Error> {
        let lists_fenced = self.client.version_of::<DescribeClusterRequest>()? >= WITH_FENCED;
        Ok(self.describe_cluster(if lists_fenced { Listing::RegisteredBrokers } else { Listing::ServingBrokers })?)
    }

    /// Returns the ids of all registered brokers; `None` from a broker that does not list the fenced ones.
    pub fn registered_brokers(&mut self) -> Result<Option<Vec<i32>>, Error> {
        if !self.client.version_of::<DescribeClusterRequest>().is_ok_and(|version| version >= WITH_FENCED) {
            return Ok(None);
        }
        Ok(Some(self.describe_brokers()?.brokers.iter().map(|broker| broker.broker_id.0).collect()))
    }

    /// Returns what the user may do with the cluster.
    pub fn allowed_on_cluster(&mut self) -> ClientResult<Allowed> {
        let request = DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
        Ok(Allowed(self.client.call(&request)?.cluster_authorized_operations))
    }

    /// Unregisters a stopped broker. A response without an error may have a warning as its message.
    pub fn unregister_broker(&mut self, id: i32) -> ClientResult<UnregisterBrokerResponse> {
        self.client.call(&UnregisterBrokerRequest::default().with_broker_id(id.into()))
    }
}
