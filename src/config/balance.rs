//! The settings of the balancer.

use super::describe::DynamicValues;
use super::typed_key::Key;
use super::{BrokerConfig, keys};
use std::time::Duration;

/// The settings of the balancer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BalanceSettings {
    /// `coreline.cluster.balance`.
    pub is_automatic: bool,
    /// `coreline.cluster.balance.interval.ms`.
    pub interval: Duration,
    /// `coreline.cluster.balance.repair.ms`.
    pub repair_after: Duration,
    /// `coreline.cluster.balance.disk.percent`.
    pub disk_percent: i64,
    /// `coreline.cluster.balance.latency.percent`.
    pub latency_percent: u32,
}

impl BrokerConfig {
    /// Returns the settings of the balancer.
    pub fn balance_settings(&self, dynamic: DynamicValues<'_>) -> BalanceSettings {
        let millis = |key: Key<i64>| Duration::from_millis(self.effective(dynamic, key).unsigned_abs());
        BalanceSettings {
            is_automatic: self.effective(dynamic, keys::CLUSTER_BALANCE).eq_ignore_ascii_case("on"),
            interval: millis(keys::CLUSTER_BALANCE_INTERVAL_MS),
            repair_after: millis(keys::CLUSTER_BALANCE_REPAIR_MS),
            disk_percent: self.effective(dynamic, keys::CLUSTER_BALANCE_DISK_PERCENT),
            latency_percent: self.effective(dynamic, keys::CLUSTER_BALANCE_LATENCY_PERCENT) as u32,
        }
    }

    /// Returns the entries of `coreline.cluster.balance.exclude.topics`.
    pub fn topics_excluded_from_balancing(&self, dynamic: DynamicValues<'_>) -> Vec<String> {
        let entries = self.effective(dynamic, keys::CLUSTER_BALANCE_EXCLUDE_TOPICS);
        entries.into_iter().filter(|entry| !entry.is_empty()).collect()
    }
}
