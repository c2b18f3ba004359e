//! The configuration keys of the balancer.

use super::BrokerConfig;
use super::describe::DynamicValues;
use super::general_broker_keys::ON_OFF;
use super::key_definition::{Definition, Kind, Rule};
use std::time::Duration;

const AUTOMATIC: Definition = key(
    "coreline.cluster.balance",
    Kind::String,
    "off",
    ON_OFF,
    "Whether replicas and leaders are moved between brokers automatically: to even out the load, to relieve a disk that is filling up, and to replace the replicas of a failed broker or disk. Use the same value on all nodes. See balancing.md.",
);
const INTERVAL: Definition = key(
    "coreline.cluster.balance.interval.ms",
    Kind::Long,
    "30000",
    Rule::Between(100, 86_400_000),
    "The interval between two measurements of the balancer. Automatic balancing starts after 2 consecutive measurements have found an imbalance.",
);
const REPAIR: Definition = key(
    "coreline.cluster.balance.repair.ms",
    Kind::Long,
    "900000",
    Rule::AtLeast(1000),
    "With coreline.cluster.balance=on, how long a broker may be fenced, keep restarting or have an offline disk before the affected replicas are re-created on other brokers. It does not apply to brokers in maintenance.",
);
const DISK: Definition = key(
    "coreline.cluster.balance.disk.percent",
    Kind::Int,
    "80",
    Rule::Between(20, 99),
    "The disk usage above which the balancer moves replicas off a disk, until the usage is 10 points lower. Usage is the size of the logs, as a percentage of that size plus the free space.",
);
const LATENCY: Definition = key(
    "coreline.cluster.balance.latency.percent",
    Kind::Int,
    "200",
    Rule::Between(110, 100_000),
    "The p99 latency of producers that balancing and decommissioning may cause, as a percentage of their p99 without moves. Copies are slowed down to keep it. Repairs and the relief of a disk are not slowed down.",
);
const EXCLUDED: Definition = key(
    "coreline.cluster.balance.exclude.topics",
    Kind::List,
    "",
    Rule::Any,
    "Topics that the balancer does not move to even out the cluster. A name that ends in * stands for all names with that prefix. Repairs, decommissioning and the relief of a disk still move them.",
);

/// The keys.
pub(super) const BALANCE_KEYS: &[Definition] = &[AUTOMATIC, INTERVAL, REPAIR, DISK, LATENCY, EXCLUDED];

const fn key(name: &'static str, kind: Kind, default: &'static str, rule: Rule, doc: &'static str) -> Definition {
    Definition { name, kind, default: Some(default), rule, dynamic: true, doc }
}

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
        let text = |key: Definition| self.newest(dynamic, key.name).or(key.default).unwrap_or_default().trim();
        // Values are checked when they are set.
        let number = |key| text(key).parse::<i64>().unwrap_or_default();
        let millis = |key| Duration::from_millis(number(key).unsigned_abs());
        BalanceSettings {
            is_automatic: text(AUTOMATIC).eq_ignore_ascii_case("on"),
            interval: millis(INTERVAL),
            repair_after: millis(REPAIR),
            disk_percent: number(DISK),
            latency_percent: number(LATENCY) as u32,
        }
    }

    /// Returns the entries of `coreline.cluster.balance.exclude.topics`.
    pub fn topics_excluded_from_balancing(&self, dynamic: DynamicValues<'_>) -> Vec<String> {
        let entries = self.newest(dynamic, EXCLUDED.name).unwrap_or_default().split(',').map(str::trim);
        entries.filter(|entry| !entry.is_empty()).map(str::to_owned).collect()
    }
}
