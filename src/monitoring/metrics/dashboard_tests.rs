//! Checks that the Grafana dashboard and the alert rules in `scripts` use only metrics and labels that exist.

use super::{Family, Kind};
use regex::Regex;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Labels that Prometheus adds, and the label of the buckets of histograms.
const ADDED: [&str; 3] = ["instance", "job", "le"];

fn script(name: &str) -> String {
    let path = format!("{}/../../scripts/{name}", env!("CARGO_MANIFEST_DIR"));
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Returns the names of all series, each with its family.
fn series() -> BTreeMap<String, Family> {
    let names = |family: Family| {
        let suffixes: &[&str] = match family.kind() {
            Kind::Counter => &["_total"],
            Kind::Gauge => &[""],
            Kind::Histogram => &["_bucket", "_sum", "_count"],
            Kind::Summary => &["", "_sum", "_count"],
        };
        let name = family.name();
        suffixes.iter().map(move |suffix| (format!("{name}{suffix}"), family)).collect::<Vec<_>>()
    };
    Family::ALL.iter().copied().flat_map(names).collect()
}

/// Returns the metrics in an expression that do not exist, and the labels that none of its metrics has.
fn unknown(expression: &str) -> Vec<String> {
    let (series, mut known, mut wrong) = (series(), BTreeSet::from(ADDED), Vec::new());
    let metric = Regex::new(r"\b(?:coreline|kafka|process)_\w+").expect("valid");
    for name in metric.find_iter(expression).map(|found| found.as_str()) {
        match series.get(name) {
            // Dashboards work with coreline.metrics.kafka.names=off, too.
            Some(family) if !Family::ALL.iter().any(|f| f.name() == family.name() && f.is_for_kafka_dashboards()) => {
                known.extend(family.labels())
            }
            _ => wrong.push(name.to_owned()),
        }
    }
    let label = Regex::new(r#"(\w+) *(?:=~|!~|!=|=) *""#).expect("valid");
    let grouping = Regex::new(r"\b(?:by|without|on|group_left) *\(([^)]*)\)").expect("valid");
    let matched = label.captures_iter(expression).map(|found| found.extract::<1>().1[0]);
    let grouped = grouping.captures_iter(expression).flat_map(|found| found.extract::<1>().1[0].split(','));
    let labels = matched.chain(grouped).map(str::trim).filter(|label| !label.is_empty() && !known.contains(label));
    wrong.extend(labels.map(str::to_owned));
    wrong
}

/// Collects the expressions of panels and variables.
fn expressions(value: &Value, found: &mut Vec<String>) {
    match value {
        Value::Object(fields) => fields.iter().for_each(|(name, value)| match value {
            Value::String(text) if ["expr", "definition"].contains(&name.as_str()) => found.push(text.clone()),
            value => expressions(value, found),
        }),
        Value::Array(items) => items.iter().for_each(|item| expressions(item, found)),
        _ => {}
    }
}

#[test]
fn the_dashboard_uses_metrics_that_exist() {
    let (dashboard, mut found) = (script("grafana-dashboard.json"), Vec::new());
    expressions(&serde_json::from_str(&dashboard).expect("JSON"), &mut found);
    assert!(found.len() > 30, "{found:?}");
    for expression in found {
        assert_eq!(unknown(&expression), Vec::<String>::new(), "{expression}");
    }
}

#[test]
fn the_alert_rules_use_metrics_that_exist() {
    let rules = script("prometheus-alerts.yml");
    let found: Vec<&str> = rules.lines().filter_map(|line| line.trim().strip_prefix("expr: ")).collect();
    assert_eq!(found.len(), rules.matches("- alert: ").count(), "each rule has its expression in one line");
    assert!(found.len() > 10);
    for expression in found {
        assert_eq!(unknown(expression), Vec::<String>::new(), "{expression}");
    }
}

#[test]
fn unknown_metrics_and_labels_are_found() {
    let expression =
        r#"sum by (instance, core) (rate(coreline_stalls{shard=~"1", task="x"}[5m])) + coreline_disk_full"#;
    assert_eq!(unknown(expression), ["coreline_stalls", "shard", "task", "core"]);
    assert_eq!(unknown("kafka_server_replicamanager_leadercount"), ["kafka_server_replicamanager_leadercount"]);
    assert!(unknown(r#"increase(coreline_stalls_total{shard="1"}[5m])"#).is_empty());
}
