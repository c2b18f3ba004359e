//! Says what the startup of a node with valid settings would do. Each check is a call of the function that startup calls.

use super::changes::changes;
use super::cluster_facts::ClusterFacts;
use super::{in_effect, zookeeper};
use crate::kerberos_environment;
use coreline_client::now_ms;
use coreline_cluster::controller::required_levels::RELEASE;
use coreline_cluster::protections::{check_retention_of, check_without_store};
use coreline_config::BrokerConfig;
use coreline_config::shared_defaults;
use coreline_formats::Error;
use coreline_node::security::tls::check_node_certificates;

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Preview {
    /// Why the node would not start.
    pub(super) refusals: Vec<String>,
    /// What it would log.
    pub(super) notes: Vec<String>,
    /// What it would do otherwise than the release that the cluster runs.
    pub(super) changes: Vec<String>,
}

impl Preview {
    /// `asked` is what the running cluster has told. `config` inherits defaults, as at startup.
    pub(super) fn of(config: &BrokerConfig, asked: Option<ClusterFacts>) -> Self {
        let mut preview = Self::default();
        let zookeeper = preview.passed(zookeeper::check(config));
        preview.notes.extend(zookeeper.flatten());
        preview.passed(kerberos_environment::check_node(config));
        preview.passed(check_node_certificates(config, now_ms()));
        preview.passed(in_effect::inherit(config));
        let own = preview.passed(ClusterFacts::read(config)).flatten();
        let facts = match asked {
            Some(asked) => Some(asked.with(own)),
            None => own,
        };
        if let Some(facts) = facts {
            preview.compare(config, &facts);
        }
        if config.quorum.is_broker {
            preview.passed(config.check_backups());
        }
        preview
    }

    fn compare(&mut self, config: &BrokerConfig, facts: &ClusterFacts) {
        if facts.brokers.contains(&config.node_id) {
            self.passed(shared_defaults::readmit(config, facts.dynamic(), &facts.others));
        } else if config.quorum.is_broker && !config.quorum.is_alone() {
            let admitted = self.passed(shared_defaults::admit(config, facts.dynamic(), &facts.others));
            self.notes.extend(admitted.and_then(|admitted| admitted.warning));
        }
        self.refusals.extend(facts.protections.dropped_by(config));
        if config.quorum.is_broker && !config.has_object_store() {
            self.passed(check_without_store(facts.each_topic()));
        }
        let note = facts.retention_note.as_deref();
        self.passed(check_retention_of(facts.each_topic(), facts.dynamic(), config, note));
        if facts.is_down && note.is_none() && facts.topics.values().any(|is_protected| *is_protected) {
            self.refusals.push(format!(
                "broker {} is down, so the check cannot tell whether this file deletes records of protected topics sooner than \
                 before. Check while it runs with its former file",
                config.node_id
            ));
        }
        let waits =
            |old: &String| format!("this node would serve nothing until all others run {RELEASE} or later. {old}");
        self.refusals.extend(facts.too_old.iter().map(waits));
        if facts.is_older {
            self.changes = changes(config, facts);
        }
    }

    fn passed<T>(&mut self, checked: Result<T, Error>) -> Option<T> {
        checked.map_err(|why| self.refusals.push(why.into_message())).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_retention_of_a_broker_that_is_down_is_not_guessed() {
        for (is_down, is_protected) in [(true, true), (true, false), (false, true)] {
            let topics = [("t".to_owned(), is_protected)].into();
            let mut preview = Preview::default();
            preview.compare(&BrokerConfig::default(), &ClusterFacts { is_down, topics, ..ClusterFacts::default() });
            assert_eq!(preview.refusals.iter().any(|why| why.contains("is down")), is_down && is_protected);
        }
    }
}
