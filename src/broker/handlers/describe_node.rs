//! DescribeNode, an API of Coreline: the version and the I/O backend of this broker, and the brokers that were removed
//! from its cluster.

use coreline_cluster::controller::ClusterImage;
use coreline_formats::protocol::describe_node::{DescribeNodeRequest, DescribeNodeResponse};

pub(super) fn handle(image: &ClusterImage, io_backend: &str, _request: DescribeNodeRequest) -> DescribeNodeResponse {
    let removed_brokers = image.removed_brokers().map(|broker| broker.0).collect();
    let (version, io_backend) = (env!("CARGO_PKG_VERSION").to_owned(), io_backend.to_owned());
    DescribeNodeResponse { version, removed_brokers, io_backend }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_cluster::controller::MetadataRecord;
    use coreline_formats::ids::BrokerId;

    #[test]
    fn a_broker_is_removed_until_it_registers_again() {
        let (id, host) = (BrokerId(4), "h".to_owned());
        let mut image = ClusterImage::default();
        let removed = |image: &ClusterImage| handle(image, "epoll", DescribeNodeRequest).removed_brokers;
        image.apply(&MetadataRecord::BrokerUnregistered { id, epoch: 0 });
        assert_eq!(removed(&image), [4]);
        image.apply(&MetadataRecord::BrokerRegistered { id, host, port: 1, rack: None, epoch: 1, member: None });
        assert_eq!(removed(&image), [0; 0]);
    }
}
