//! Finds the existing topics that violate a [policy], for `coreline status`. They do not make a cluster
//! unhealthy: a policy refuses only what makes a topic worse.

use super::in_words::counted;
use super::settings::{Extra, Kind};
use super::status::Broker;
use super::{Admin, refused_with_reason};
use coreline_cluster::controller::commands::PolicyCheck;
use coreline_config::Source;
use coreline_config::topic_policies::{self, Policy, Settings, Shape};
use coreline_connection::{Client, ConnectOptions, Topic};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResult;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

const TOPICS_PER_REQUEST: usize = 200;
/// The text names this number of violations; JSON has all.
const NAMED_MAX: usize = 10;

/// The result of the check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PolicyViolations {
    /// The number of policies; `None` if they cannot be read.
    policies: Option<usize>,
    /// For each topic, a sentence for each rule that it violates.
    topics: BTreeMap<String, BTreeSet<String>>,
    /// Why the check is incomplete.
    failure: Option<String>,
}

impl PolicyViolations {
    /// Asks one of Coreline's brokers that serve clients, whose defaults count. Without policies, that takes one request.
    pub fn gather(brokers: &[Broker], options: &ConnectOptions) -> Self {
        let mut found = Self::default();
        let serving = brokers.iter().filter(|broker| broker.version.is_some() && !broker.is_fenced);
        if let Some(broker) = serving.min_by_key(|broker| broker.problem.is_some()) {
            found.failure = found.check_all(&broker.address, options).err().map(Error::into_message);
        }
        found
    }

    fn check_all(&mut self, address: &str, options: &ConnectOptions) -> Result<(), Error> {
        let mut client = Client::connect(address, options)?;
        let described = Admin::new(&mut client).describe_configs(Kind::Broker, &[""], None, Extra::Nothing)?;
        let (_, cluster) = settings_of(described.first().ok_or("the response has no settings")?)?;
        let (policies, keys) = (topic_policies::read(&cluster), topic_policies::limited_keys(&cluster));
        self.policies = Some(policies.len());
        if policies.is_empty() {
            return Ok(());
        }
        let mut topics = client.metadata(None)?.topics;
        topics.retain(|name, _| !PolicyCheck::exempts(name) && policies.iter().any(|policy| policy.applies_to(name)));
        if keys.is_empty() {
            topics.iter().for_each(|(name, topic)| self.check(&policies, (name.as_str(), topic), &Default::default()));
            return Ok(());
        }
        let keys = Vec::from_iter(keys);
        let mut result = Ok(());
        for names in Vec::from_iter(topics.keys()).chunks(TOPICS_PER_REQUEST) {
            for described in
                Admin::new(&mut client).describe_configs(Kind::Topic, names, Some(&keys), Extra::Nothing)?
            {
                let name = described.resource_name.as_str();
                let is_deleted = described.error_code == ErrorCode::UnknownTopicOrPartition.code();
                let Some(topic) = topics.get(name).filter(|_| !is_deleted) else { continue };
                match settings_of(&described) {
                    Ok(settings) => self.check(&policies, (name, topic), &settings),
                    Err(why) => result = Err(why.about(format_args!("topic {name}"))),
                }
            }
        }
        result
    }

    fn check(&mut self, policies: &[Policy], (name, topic): (&str, &Topic), (own, defaults): &(Settings, Settings)) {
        // Partitions can differ in their number of replicas.
        for replicas in topic.replicas.iter().map(Vec::len).gather::<BTreeSet<_>>() {
            let shape = Shape { name, partitions: topic.replicas.len(), replicas, settings: own };
            for sentence in policies.iter().flat_map(|policy| policy.violations_of(shape, defaults)) {
                self.topics.entry(name.to_owned()).or_default().insert(sentence);
            }
        }
    }

    /// Returns the lines for `coreline status`; none unless the cluster is known to have policies.
    pub fn lines(&self) -> Vec<String> {
        let Some(policies @ 1..) = self.policies else { return Vec::new() };
        let mut lines = vec![format!("{policies}; violated by {}", counted(self.topics.len(), "topic"))];
        let mut sentences = self.topics.values().flatten();
        lines.extend(sentences.by_ref().take(NAMED_MAX).cloned());
        lines.extend(sentences.next().map(|_| format!("and {} more, which --json lists", 1 + sentences.count())));
        lines.extend(self.failure.iter().map(|why| format!("not all topics were checked: {why}")));
        lines
    }

    /// Returns the object for `coreline status --json`.
    pub fn to_json(&self) -> Value {
        let topics = self.topics.iter().map(|(topic, sentences)| json!({ "topic": topic, "violations": sentences }));
        json!({ "count": self.policies, "violating_topics": topics.collect::<Vec<_>>(), "error": self.failure })
    }
}

/// Returns the settings that a topic has itself, and all others.
fn settings_of(described: &DescribeConfigsResult) -> Result<(Settings, Settings), Error> {
    if described.error_code != 0 {
        return Err(refused_with_reason(described.error_code, described.error_message.as_deref()));
    }
    let (mut own, mut others) = (Settings::new(), Settings::new());
    for setting in &described.configs {
        let settings = if setting.config_source == Source::Topic.wire() { &mut own } else { &mut others };
        settings.extend(setting.value.as_ref().map(|value| (setting.name.to_string(), value.to_string())));
    }
    Ok((own, others))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_violation_is_named_once_and_the_text_is_short() {
        let rules = [("prefixes", "a"), ("replication.factor", "2.."), ("retention.ms", "..10")];
        let cluster: Settings = rules.map(|(rule, text)| (format!("coreline.policy.p.{rule}"), text.to_owned())).into();
        let settings = (Settings::new(), Settings::from([("retention.ms".to_owned(), "11".to_owned())]));
        let topic = Topic { replicas: vec![vec![1, 2], vec![1], vec![2]], ..Topic::default() };
        let mut found = PolicyViolations { policies: Some(1), ..PolicyViolations::default() };
        assert_eq!(found.lines(), ["1; violated by 0 topics"]);
        for name in ["a0", "a1", "a2", "a3", "a4", "a5", "b"] {
            found.check(&topic_policies::read(&cluster), (name, &topic), &settings);
        }
        let lines = found.lines();
        let first = [
            "1; violated by 6 topics",
            "Topic 'a0' violates coreline.policy.p.replication.factor=2..: replication.factor is 1.",
            "Topic 'a0' violates coreline.policy.p.retention.ms=..10: retention.ms is 11, by default.",
        ];
        assert_eq!(lines[..3], first);
        assert_eq!(lines[1 + NAMED_MAX..], ["and 2 more, which --json lists"]);
        assert_eq!(found.to_json()["violating_topics"][5]["topic"], "a5");
    }
}
