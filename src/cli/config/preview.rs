//! Says what the startup of a node with valid settings would do. Each check is a call of the function that startup calls.

use super::cluster_facts::{ClusterFacts, TIMEOUT};
use super::upgrade_notices::changes;
use super::{in_effect, own_node, retention_change_check, zookeeper};
use crate::kerberos_environment;
use crate::tls_and_sasl_options::ConfigArgs;
use coreline_client::now_ms;
use coreline_cluster::controller::required_levels::RELEASE;
use coreline_cluster::startup_refusals::check_without_store;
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
    /// `asked` is what the running cluster has told. Without that, the node itself may be asked, with the settings of `client`.
    /// `config` inherits defaults, as at startup.
    pub(super) fn of(config: &BrokerConfig, asked: Option<ClusterFacts>, client: &ConfigArgs) -> Self {
        let mut preview = Self::default();
        let zookeeper = preview.passed(zookeeper::check(config));
        preview.notes.extend(zookeeper.flatten());
        preview.passed(kerberos_environment::check_node(config));
        preview.passed(check_node_certificates(config, now_ms()));
        preview.passed(in_effect::inherit(config));
        let own = preview.passed(ClusterFacts::read(config)).flatten();
        let facts = match asked {
            Some(asked) => Some(asked.with(own)),
            None => own.map(|own| with_running_retention(own, config, client)),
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
        self.passed(retention_change_check::check(config, facts));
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

/// Asks a broker that has last run an earlier release for its retention, if a protected topic depends on that.
fn with_running_retention(mut own: ClusterFacts, config: &BrokerConfig, client: &ConfigArgs) -> ClusterFacts {
    if own.is_older && config.quorum.is_broker && !retention_change_check::dependent_topics(config, &own).is_empty() {
        let asked = client.options(TIMEOUT).and_then(|options| own_node::retention(config, &own.id, &options));
        own.running_retention = Some(asked);
    }
    own
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_config::topic_protection_and_trash::PROTECTION;
    use std::collections::BTreeMap;

    fn with_topic(is_protected: bool) -> ClusterFacts {
        let own = BTreeMap::from([(PROTECTION.to_owned(), is_protected.to_string())]);
        ClusterFacts { topic_settings: [("t".to_owned(), own)].into(), ..ClusterFacts::default() }
    }

    #[test]
    fn the_retention_of_a_broker_that_is_down_is_not_guessed() {
        for (is_down, is_protected) in [(true, true), (true, false), (false, true)] {
            let running_retention = is_down.then(|| Err(Error::from("broker 1 is down")));
            let mut preview = Preview::default();
            preview.compare(&BrokerConfig::default(), &ClusterFacts { running_retention, ..with_topic(is_protected) });
            assert_eq!(preview.refusals.iter().any(|why| why.contains("is down")), is_down && is_protected);
        }
    }

    #[test]
    fn only_a_node_of_an_earlier_release_with_a_protected_topic_is_asked() {
        // The question fails before any connection.
        let config = BrokerConfig::of(&[("listeners", "PLAINTEXT://127.0.0.1:0")]);
        for (is_older, is_protected) in [(true, true), (true, false), (false, true)] {
            let own = ClusterFacts { is_older, ..with_topic(is_protected) };
            let facts = with_running_retention(own, &config, &ConfigArgs::default());
            assert_eq!(facts.running_retention.is_some(), is_older && is_protected);
        }
    }
}
