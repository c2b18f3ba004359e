//! Finds the [settings of the cluster](coreline_config::shared_defaults) in which brokers differ, for `coreline status`. Only a
//! difference in security or backups makes a cluster unhealthy: every rolling change of a setting has one, and waits for a
//! healthy cluster between its steps.

use super::Admin;
use super::each_node::{NodeClient, on_each};
use super::in_words::printable;
use super::status::Broker;
use coreline_config::shared_defaults::{BrokerDefaults, Difference, differences, overridden_differences};
use coreline_connection::ConnectOptions;
use coreline_formats::Error;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const ADVICE: &str =
    "Each broker applies its own value. Unless a rolling change is in progress, give all brokers the same one.";
const OVERRIDDEN: &str = "A stored value overrides these files. To change it, run `coreline setting set`.";
/// Begins the problem of a broker that differs in security or backups.
const DIFFERS: &str = "its settings for security or backups differ from those of other brokers";

/// The result of the comparison.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DifferingDefaults {
    pub differences: Vec<Difference>,
    /// The values in files that a stored value overrides.
    pub overridden: Vec<Difference>,
    /// The brokers that have not told their settings, each with the reason.
    pub unknown: BTreeMap<i32, String>,
}

impl DifferingDefaults {
    /// Asks the brokers that serve clients.
    pub fn gather(brokers: &[Broker], options: &ConnectOptions) -> Self {
        let serving = brokers.iter().filter(|broker| broker.responds && !broker.is_fenced);
        let mut nodes: Vec<_> =
            serving.map(|broker| NodeClient::new(broker.id, broker.address.clone(), options.clone())).collect();
        let responses = on_each(&mut nodes, |node| {
            let id = node.id;
            Admin::new(node.client()?).broker_defaults(id)
        });
        // One broker differs from no other, so its refusal hides no difference.
        let told = nodes.iter().map(|node| node.id).zip(responses).filter(|(_, told)| nodes.len() > 1 || told.is_ok());
        Self::compare(told)
    }

    fn compare(responses: impl Iterator<Item = (i32, Result<BrokerDefaults, Error>)>) -> Self {
        let (mut known, mut unknown) = (BTreeMap::new(), BTreeMap::new());
        for (id, response) in responses {
            match response {
                Ok(defaults) => drop(known.insert(id, defaults)),
                Err(why) => drop(unknown.insert(id, why.into_message())),
            }
        }
        Self { differences: differences(&known), overridden: overridden_differences(&known), unknown }
    }

    /// Returns the problem of a broker that differs from most in security or backups.
    pub(crate) fn problem_of(&self, broker: i32) -> Option<String> {
        let serious = self.differences.iter().filter(|difference| difference.is_serious());
        let own = serious.filter_map(|Difference { key, values }| {
            let ((usual, others), rest) = values.split_first()?;
            let (value, _) = rest.iter().find(|(_, ids)| ids.contains(&broker))?;
            Some(format!("{key} is {} here, and {} on {}", shown(value), shown(usual), named(others)))
        });
        let own: Vec<String> = own.collect();
        let advice = "Unless a rolling change is in progress, correct the file that is wrong, and restart that broker";
        (!own.is_empty()).then(|| format!("{DIFFERS}: {}. {advice}", own.join("; ")))
    }

    /// Returns the lines for `coreline status`; none if all brokers agree.
    pub fn lines(&self) -> Vec<String> {
        let line = |Difference { key, values }: &Difference, place: &str| {
            let values: Vec<String> =
                values.iter().map(|(value, ids)| format!("{} on {}", shown(value), named(ids))).collect();
            format!("{key} {place}: {}", values.join("; "))
        };
        let mut lines: Vec<String> = self.differences.iter().map(|one| line(one, "differs")).collect();
        lines.extend((!lines.is_empty()).then(|| format!("  {ADVICE}")));
        let place = |one: &Difference| if one.values.len() > 1 { "differs in the files" } else { "in the files" };
        lines.extend(self.overridden.iter().map(|one| line(one, place(one))));
        lines.extend((!self.overridden.is_empty()).then(|| format!("  {OVERRIDDEN}")));
        let unknown: Vec<i32> = self.unknown.keys().copied().collect();
        lines.extend(self.unknown.values().next().map(|why| format!("not compared on {}: {why}", named(&unknown))));
        lines
    }

    /// Returns the object for `coreline status --json`.
    pub fn to_json(&self) -> Value {
        let difference = |Difference { key, values }: &Difference| {
            let values: Vec<Value> =
                values.iter().map(|(value, ids)| json!({ "value": value, "brokers": ids })).collect();
            json!({ "key": key, "values": values })
        };
        let unknown: Vec<Value> = self.unknown.iter().map(|(id, why)| json!({ "broker": id, "error": why })).collect();
        let [differences, overridden] =
            [&self.differences, &self.overridden].map(|all| Vec::from_iter(all.iter().map(difference)));
        json!({ "differences": differences, "overridden": overridden, "not_compared": unknown })
    }
}

fn shown(value: &str) -> String {
    if value.is_empty() { "not set".to_owned() } else { printable(value) }
}

fn named(brokers: &[i32]) -> String {
    let ids: Vec<String> = brokers.iter().map(i32::to_string).collect();
    format!("broker{} {}", if ids.len() == 1 { "" } else { "s" }, ids.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_config::{BrokerConfig, DynamicValues};

    fn with(key: &str, value: &str) -> Result<BrokerDefaults, Error> {
        let config = BrokerConfig::from_settings([(key.to_owned(), value.to_owned())]).expect("valid");
        BrokerDefaults::of(&config, DynamicValues::default())
    }

    #[test]
    fn a_difference_is_named_with_its_brokers_and_so_is_a_broker_that_was_not_compared() {
        let same = [with("log.retention.hours", "-1"), with("log.retention.ms", "-1")];
        assert_eq!(DifferingDefaults::compare((1..).zip(same.clone())).lines(), [""; 0]);
        let all = same.into_iter().chain([with("fetch.max.bytes", "9999"), Err("refused".into())]);
        let found = DifferingDefaults::compare((1..).zip(all));
        let first = "log.retention.ms differs: -1 on brokers 1, 2; 604800000 on broker 3";
        assert_eq!(found.lines(), [first, &format!("  {ADVICE}"), "not compared on broker 4: refused"]);
        assert_eq!(found.to_json()["differences"][0]["values"][1], json!({ "value": "604800000", "brokers": [3] }));
        assert_eq!(found.problem_of(3), None);
    }

    #[test]
    fn an_edit_of_a_file_that_a_stored_value_overrides_is_named() {
        let stored = BTreeMap::from([("min.insync.replicas".to_owned(), "2".to_owned())]);
        let of_file = |value: &str| {
            let config = BrokerConfig::from_settings([("min.insync.replicas".to_owned(), value.to_owned())]);
            BrokerDefaults::of(&config.expect("valid"), DynamicValues { broker: None, default: Some(&stored) })
        };
        let found = DifferingDefaults::compare((1..).zip(["1", "3"].map(of_file)));
        let first = "min.insync.replicas differs in the files: 3 on broker 2; 1 on broker 1";
        assert_eq!(found.lines(), [first, &format!("  {OVERRIDDEN}")]);
        let found = DifferingDefaults::compare((1..).zip(["3", "3"].map(of_file)));
        assert_eq!(found.lines(), ["min.insync.replicas in the files: 3 on brokers 1, 2", &format!("  {OVERRIDDEN}")]);
        assert_eq!(DifferingDefaults::compare((1..).zip(["2", "2"].map(of_file))).lines(), [""; 0]);
    }

    #[test]
    fn a_difference_in_security_is_a_problem_of_the_broker_that_differs() {
        let all = [with("super.users", "User:a"), with("node.id", "2"), with("super.users", "User:a")];
        let found = DifferingDefaults::compare((1..).zip(all));
        assert_eq!((found.problem_of(1), found.problem_of(3)), (None, None));
        let problem = found.problem_of(2).expect("it differs");
        assert!(problem.contains("super.users is not set here, and User:a on brokers 1, 3"), "{problem}");
    }
}
