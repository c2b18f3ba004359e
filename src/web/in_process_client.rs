//! The client of `src/client` on the queues to the cores: what it can do with a cluster, a page can do with its own one, with
//! the rights of its user.

use bytes::Bytes;
use coreline_broker::http_link::{HttpLink, NotAnswered};
use coreline_client::ClusterAccess;
use coreline_connection::{ConnectOptions, Route};
use coreline_node::net::on_behalf::Asker;
use std::io::{Error, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

/// How long a broker may take for a request.
const REQUEST_MAX: Duration = Duration::from_secs(10);
/// Where the client begins. The queues take each address that is not another broker's for this node.
const THIS_NODE: &str = "this node";

#[derive(Debug)]
struct ToCores {
    link: HttpLink,
    asker: Asker,
}

impl Route for ToCores {
    fn ask(&self, address: &str, request: &[u8], within: Duration) -> Result<Bytes, Error> {
        let answered = self.link.ask(self.asker.clone(), address, Bytes::copy_from_slice(request), within);
        let kind = |passes| if passes { ErrorKind::TimedOut } else { ErrorKind::PermissionDenied };
        answered.map_err(|NotAnswered { why, passes }| Error::new(kind(passes), why))
    }
}

/// Returns the way of a user to the cluster.
pub(super) fn access(link: &HttpLink, asker: Asker) -> ClusterAccess {
    let route = Arc::new(ToCores { link: link.clone(), asker });
    let options = ConnectOptions { client_id: "coreline console".to_owned(), route: Some(route), ..REQUEST_MAX.into() };
    ClusterAccess { servers: THIS_NODE.to_owned(), options }
}
