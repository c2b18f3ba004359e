//! The heaviest clients and users on a page. Their number is bounded, because clients choose their own ids.

use coreline_monitoring::metrics::{Family, Page};
use coreline_monitoring::traffic::{Rates, Summary};
use coreline_node::metrics::ShardReport;

/// The clients and the users on a page.
const SHOWN: usize = 10;
/// The clients and users that each core reports. A client whose connections are spread over many cores can be among the
/// heaviest of the node without being among the heaviest of any core.
pub(super) const CANDIDATES: usize = 5 * SHOWN;

pub(super) async fn put_clients(page: &mut Page, shards: &mut [ShardReport], pause: &impl AsyncFn()) {
    let mut sum = Summary::default();
    for shard in shards {
        sum.merge(std::mem::take(&mut shard.clients), CANDIDATES);
        pause().await;
    }
    for (key, rates) in sum.clients.iter().take(SHOWN) {
        let (principal, host) = (key.principal.to_string(), key.host.to_string());
        let labels = [("principal", &*principal), ("client_id", &*key.id), ("host", &*host)];
        put_rates(page, (Family::ClientRequests, Family::ClientBytes), &labels, rates);
    }
    for (principal, rates) in sum.users.iter().take(SHOWN) {
        put_rates(page, (Family::UserRequests, Family::UserBytes), &[("principal", &principal.to_string())], rates);
    }
}

fn put_rates(page: &mut Page, (requests, bytes): (Family, Family), labels: &[(&str, &str)], rates: &Rates) {
    page.real(requests, labels, rates.requests);
    for (direction, rate) in [("in", rates.received_bytes), ("out", rates.sent_bytes)] {
        page.real(bytes, &[labels, &[("direction", direction)]].concat(), rate);
    }
}
