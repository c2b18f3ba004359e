//! The part of the page about light and heavy clients: the model of the disk, and the latency objective.

use coreline_formats::protocol::describe_objective::DescribeObjectiveResponse;
use coreline_monitoring::metrics::{Family, Page};
use coreline_pacing::fair_share::objective::State;

pub(super) fn put_fair_share(page: &mut Page, found: &DescribeObjectiveResponse) {
    if found.disk_bytes_per_second > 0 {
        page.real(Family::DiskFixedSeconds, &[], found.disk_fixed_nanos as f64 / 1e9);
        page.whole(Family::DiskBandwidth, &[], found.disk_bytes_per_second.unsigned_abs());
    }
    if found.objective_nanos == 0 {
        return;
    }
    page.real(Family::ObjectiveSeconds, &[], found.objective_nanos as f64 / 1e9);
    for (number, name) in (0..).zip(State::NAMES) {
        page.whole(Family::ObjectiveState, &[("state", name)], u64::from(found.state == number));
    }
    page.whole(Family::ObjectiveLimit, &[], found.limit_bytes_per_second.unsigned_abs());
    page.whole(Family::ObjectiveRequests, &[], found.requests.unsigned_abs());
    page.whole(Family::ObjectiveLateRequests, &[], found.late_requests.unsigned_abs());
    for client in &found.throttled {
        let labels = [("principal", &*client.principal), ("client_id", &client.client_id), ("host", &client.host)];
        page.whole(Family::ObjectiveThrottled, &labels, client.bytes_per_second.unsigned_abs());
    }
}
