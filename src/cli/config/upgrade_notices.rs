//! What this release does otherwise than 0.5.0, as far as the settings of a node and its cluster show that they are affected. It
//! follows "Before you upgrade" in `CHANGELOG.md`.

use super::cluster_facts::ClusterFacts;
use crate::table::joined;
use coreline_client::in_words::printable;
use coreline_cluster::controller::default_replicas::{factor_for, min_in_sync};
use coreline_cluster::controller::required_levels::RELEASE;
use coreline_config::{BrokerConfig, METRICS_TOKEN, keys, topic_protection_and_trash};
use coreline_formats::Error;
use coreline_formats::log::schema_ids::is_registry_topic;
use coreline_formats::protocol::topic_name::STATE_TOPIC;
use coreline_security::acl_binding::Permission;
use coreline_security::roles::CLAIM;
use coreline_security::{Mechanism, acl_mistakes, keyring};
use std::os::unix::fs::PermissionsExt;

const FACTOR: &str = keys::DEFAULT_REPLICATION_FACTOR.name;
const MIN_IN_SYNC: &str = keys::MIN_INSYNC_REPLICAS.name;
const MIRROR_PATHS: &str = keys::MIRROR_ALLOWED_PATHS.name;
/// The most topics, ACLs or mirrors that a change names.
const NAMED_MAX: usize = 10;
const FOR_ALL: &str = "compressed batches are always validated, which takes CPU, and commands refuse to lose or expose records in \
                       scripts, too: read \"Before you upgrade\" in CHANGELOG.md for what no cluster can tell";

/// Returns a sentence for each change, with the step that keeps or replaces the old behaviour.
pub(super) fn changes(config: &BrokerConfig, facts: &ClusterFacts) -> Vec<String> {
    let all = [
        feature_levels(facts),
        replication_factor(config, facts),
        min_in_sync_replicas(config, facts),
        protected_topics(facts),
        transactions(facts),
        schemas(facts),
        useless_acls(facts),
        files_of_mirrors(config, facts),
        passwords_of_mirrors(config, facts),
        copies_of_mirrors(config, facts),
        auto_join(config),
        metrics(config),
        deleted_users(config),
        mapping_rules(config),
        denied_groups(facts),
        single_sign_on(config),
        open_directories(config),
        Some(FOR_ALL.to_owned()),
    ];
    all.into_iter().flatten().collect()
}

fn value<'a>(config: &'a BrokerConfig, facts: &'a ClusterFacts, key: &str) -> Option<&'a str> {
    facts.stored.get(key).map(String::as_str).or_else(|| config.explicit(key))
}

/// Lists the first few names.
pub(super) fn named(all: &[String], separator: &str) -> String {
    let more = (all.len() > NAMED_MAX).then(|| format!("and {} more", all.len() - NAMED_MAX));
    joined(all.iter().take(NAMED_MAX).map(|one| printable(one)).chain(more), separator)
}

fn feature_levels(facts: &ClusterFacts) -> Option<String> {
    let levels = joined(facts.missing_levels.iter().map(|(name, level)| format!("{name}={level}")), " and ");
    (!levels.is_empty()).then(|| {
        format!("the first upgraded node raises the cluster to {levels}, which rules out releases before {RELEASE}")
    })
}

fn replication_factor(config: &BrokerConfig, facts: &ClusterFacts) -> Option<String> {
    let factor = factor_for(facts.brokers.len());
    (factor > 1 && value(config, facts, FACTOR).is_none())
        .then(|| format!("new topics get {factor} replicas instead of 1; to keep 1, set {FACTOR}=1"))
}

fn min_in_sync_replicas(config: &BrokerConfig, facts: &ClusterFacts) -> Option<String> {
    let most = factor_for(facts.brokers.len());
    let min = min_in_sync(most);
    (min > 1 && value(config, facts, MIN_IN_SYNC).is_none()).then(|| {
        format!("new topics with {most} or more replicas get {MIN_IN_SYNC}={min} instead of 1; to keep 1, set {MIN_IN_SYNC}=1")
    })
}

fn protected_topics(facts: &ClusterFacts) -> Option<String> {
    let protected = Vec::from_iter(facts.topics.iter().filter(|(_, is)| **is).map(|(name, _)| name.clone()));
    (!protected.is_empty()).then(|| {
        format!(
            "no tool can make these topics delete records sooner until you lift their {}: {}",
            topic_protection_and_trash::PROTECTION,
            named(&protected, ", ")
        )
    })
}

fn transactions(facts: &ClusterFacts) -> Option<String> {
    let text = "coreline consume, the event stream and the console omit the records of open and aborted transactions; to see \
                them, ask for read_uncommitted";
    facts.topics.contains_key(STATE_TOPIC).then(|| text.to_owned())
}

fn schemas(facts: &ClusterFacts) -> Option<String> {
    let text = "the schema registry refuses a Protobuf field that becomes required, or a numeric one that loses repeated; give \
                it a new number";
    facts.topics.keys().any(|name| is_registry_topic(name)).then(|| text.to_owned())
}

fn useless_acls(facts: &ClusterFacts) -> Option<String> {
    let useless =
        Vec::from_iter(facts.acls.iter().filter_map(|acl| acl_mistakes::check(acl).err()).map(Error::into_message));
    (!useless.is_empty())
        .then(|| format!("these ACLs stay, but Coreline's tools refuse to add them again: {}", named(&useless, ". ")))
}

fn files_of_mirrors(config: &BrokerConfig, facts: &ClusterFacts) -> Option<String> {
    (!facts.mirrors.is_empty() && config.explicit(MIRROR_PATHS).is_none()).then(|| {
        format!(
            "a mirror stops if it names a key store or keytab outside /etc/coreline/mirrors; list those files in {MIRROR_PATHS}, \
             if these mirrors have any: {}",
            named(&facts.mirrors, ", ")
        )
    })
}

fn passwords_of_mirrors(config: &BrokerConfig, facts: &ClusterFacts) -> Option<String> {
    let is_affected = !facts.mirrors.is_empty() && config.has_object_store() && config.explicit(keyring::KEY).is_none();
    is_affected.then(|| format!("backups omit the passwords of mirrors; to keep them there, set {}", keyring::KEY))
}

fn copies_of_mirrors(config: &BrokerConfig, facts: &ClusterFacts) -> Option<String> {
    let text = match config.authorizer() {
        None => "a mirror creates no further copy of a topic that has ACLs at its source; give all nodes an authorizer",
        Some(rules) if rules.allows_without_acl => {
            "a mirror closes each copy without ACLs unless its source is known to be open; upgrade the source first, or allow \
             User:* on the copies that are meant to be open"
        }
        Some(_) => return None,
    };
    (!facts.mirrors.is_empty()).then(|| text.to_owned())
}

fn auto_join(config: &BrokerConfig) -> Option<String> {
    let text = "a single voter waits for 2 controllers that join by themselves; for a quorum of 2, run coreline quorum add \
                --allow-two-voters";
    config.get(keys::CONTROLLER_QUORUM_AUTO_JOIN_ENABLE).then(|| text.to_owned())
}

fn metrics(config: &BrokerConfig) -> Option<String> {
    (config.quorum.is_broker && config.metrics_listener.is_some() && config.hides_names_in_metrics()).then(|| {
        format!("a scrape gets the series of topics and groups only with {METRICS_TOKEN}; give it to Prometheus, or alerts on lag cannot fire")
    })
}

fn deleted_users(config: &BrokerConfig) -> Option<String> {
    let logins = config.listeners.iter().filter_map(|listener| listener.security.sasl.as_ref());
    let has_scram = logins.flat_map(|sasl| &sasl.mechanisms).any(|one| matches!(one, Mechanism::Scram(_)));
    let text = "deleting a SCRAM user ends its connections; to rotate a password, use coreline user set-password";
    has_scram.then(|| text.to_owned())
}

fn mapping_rules(config: &BrokerConfig) -> Option<String> {
    // A pattern that is anchored at both ends matches only once.
    let may_match_twice = |rules: &&str| {
        let count = |part: &str| rules.matches(part).count();
        count("RULE:") > count("RULE:^").min(count("$/"))
    };
    let uses = config.store_uses();
    let rules = uses
        .iter()
        .filter(|one| !one.is_client)
        .map(|one| one.settings.mapping_rules.as_str())
        .find(may_match_twice)?;
    Some(format!(
        "a rule of ssl.principal.mapping.rules replaces the whole subject once. If a pattern of {rules} also matches a part of a \
         subject or the empty text, names change: adapt their ACLs and super.users first"
    ))
}

fn denied_groups(facts: &ClusterFacts) -> Option<String> {
    facts.acls.iter().any(|acl| acl.permission == Permission::Deny && acl.principal.is_group()).then(|| {
        format!(
            "a user whose token lacks the claim of {CLAIM} gets the denials of all groups; have the provider always send it, or \
             make that setting empty if tokens never have groups"
        )
    })
}

fn single_sign_on(config: &BrokerConfig) -> Option<String> {
    let groups = "a console user has the groups of the ID token, UserInfo and the access token together, and the denials of all \
                  groups unless the provider confirms each of coreline.http.oidc.scopes, and its UserInfo endpoint responds";
    let email = ". A login needs the claim email_verified; without it, choose another coreline.http.oidc.user.claim";
    config.oidc().map(|oidc| groups.to_owned() + if oidc.user_claim == "email" { email } else { "" })
}

fn open_directories(config: &BrokerConfig) -> Option<String> {
    let all = std::iter::once(&config.data_dir).chain(config.other_dirs());
    let open = all.filter(|one| one.metadata().is_ok_and(|found| found.permissions().mode() & 0o007 != 0));
    let open = Vec::from_iter(open.map(|one| one.display().to_string()));
    (!open.is_empty()).then(|| {
        format!("other users lose their access to the data in {}; add those that need it to its group", open.join(", "))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_affects_the_cluster_is_named() {
        let three = || ClusterFacts { brokers: [1, 2, 3].into(), ..ClusterFacts::default() };
        let stored = ClusterFacts { stored: [(FACTOR.to_owned(), "1".to_owned())].into(), ..three() };
        let protected = [("orders".to_owned(), true), ("clicks".to_owned(), false)].into();
        let tls = |rules| {
            vec![("listeners", "SSL://h:1"), ("ssl.keystore.location", "/keys"), ("ssl.principal.mapping.rules", rules)]
        };
        for (settings, facts, expected) in [
            (vec![], ClusterFacts::default(), &[][..]),
            (vec![], ClusterFacts { missing_levels: vec![("a".into(), 2)], ..ClusterFacts::default() }, &["to a=2"]),
            (
                vec![],
                ClusterFacts { mirrors: vec!["m".into()], ..ClusterFacts::default() },
                &[MIRROR_PATHS, "an authorizer"],
            ),
            (
                vec![("coreline.metrics.listener", "127.0.0.1:1"), (METRICS_TOKEN, "0123456789abcdef")],
                ClusterFacts::default(),
                &[METRICS_TOKEN],
            ),
            (vec![], three(), &["3 replicas instead of 1", "min.insync.replicas=2"]),
            (vec![(MIN_IN_SYNC, "1")], stored, &[]),
            (vec![], ClusterFacts { topics: protected, ..ClusterFacts::default() }, &["protection: orders"]),
            (tls("RULE:^CN=(.*)$/$1/,DEFAULT"), ClusterFacts::default(), &[]),
            (tls("RULE:(.*)/$1@eu/"), ClusterFacts::default(), &["names change"]),
        ] {
            let found = changes(&BrokerConfig::of(&[&settings[..], &[("log.dirs", "/missing")]].concat()), &facts);
            assert_eq!(found.len(), expected.len() + 1, "{found:?}");
            assert!(found.iter().zip(expected).all(|(change, part)| change.contains(part)), "{found:?}");
        }
    }
}
