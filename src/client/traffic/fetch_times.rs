//! Where the recent fetches of each broker found their records, and what they waited for.

use crate::each_node::{NodeClient, on_each};
use coreline_formats::protocol::ApiKey;
use coreline_formats::protocol::describe_latency::LatencyRow;
use coreline_monitoring::latency::Stage;

/// The fetches of one broker in the last 10 to 20 seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchTimes {
    pub broker: i32,
    pub all: i64,
    /// Those that waited for records from a local disk.
    pub from_disk: i64,
    /// The mean waits of the latter, in nanoseconds.
    pub budget_nanos: i64,
    pub device_nanos: i64,
}

impl FetchTimes {
    /// Asks the brokers for which `responds` is true. Those without fetches are left out.
    pub fn of(brokers: &mut [NodeClient], responds: impl Fn(i32) -> bool + Sync) -> Vec<Self> {
        let found = on_each(brokers, |broker| match responds(broker.id) {
            true => Ok(Self::from_rows(broker.id, &broker.ask(|admin| admin.describe_latency(false, false, 0))?.rows)),
            false => Ok(None),
        });
        found.into_iter().flatten().flatten().collect()
    }

    fn from_rows(broker: i32, rows: &[LatencyRow]) -> Option<Self> {
        let row = |stage: i8| rows.iter().find(|row| (row.api, row.stage) == (ApiKey::Fetch as i16, stage));
        let from_disk = row(Stage::Device as i8).map_or(0, |row| row.count);
        let [budget_nanos, device_nanos] = [Stage::Journal, Stage::Device]
            .map(|stage| row(stage as i8).map_or(0, |row| row.nanos[0].saturating_mul(row.count) / from_disk.max(1)));
        Some(Self { broker, all: row(-1)?.count, from_disk, budget_nanos, device_nanos })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_are_averaged_over_the_fetches_from_disk() {
        let row =
            |api: ApiKey, stage, count, mean| LatencyRow { shard: -1, api: api as i16, stage, count, nanos: [mean; 6] };
        let (journal, device) = (Stage::Journal as i8, Stage::Device as i8);
        let mut rows = vec![row(ApiKey::Produce, device, 7, 7)];
        assert_eq!(FetchTimes::from_rows(1, &rows), None);
        rows.extend(
            [(-1, 30, 1), (journal, 5, 800), (device, 10, 300)].map(|(s, n, mean)| row(ApiKey::Fetch, s, n, mean)),
        );
        let expected = FetchTimes { broker: 1, all: 30, from_disk: 10, budget_nanos: 400, device_nanos: 300 };
        assert_eq!(FetchTimes::from_rows(1, &rows), Some(expected));
    }
}
