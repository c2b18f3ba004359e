//! Whether the ACLs of a source would harm this cluster: by having no effect here, or by locking out its nodes, its operators or
//! the clients of its own topics.

use super::first_few;
use super::source_response_parsing::{Cluster, allows};
use coreline_cluster::controller::commands::{SourceSecurity, security_records};
use coreline_cluster::controller::mirrors::Copied;
use coreline_cluster::controller::security::SecurityChange;
use coreline_cluster::controller::{ClusterImage, MetadataRecord};
use coreline_config::BrokerConfig;
use coreline_formats::cold::Gather;
use coreline_formats::ids::BrokerId;
use coreline_security::acl_binding::{CLUSTER_NAME, Operation, PatternKind, Permission, ResourceKind, WILDCARD};
use coreline_security::acl_matching::{Acls, Verdict, address};
use coreline_security::authorizer::AuthorizerRules;
use coreline_security::settings::ClientSecurity;
use coreline_security::{Acl, Principal};
use std::collections::BTreeSet;

/// Why copied ACLs have no effect on a broker.
const NOT_ENFORCED: &str = "has no authorizer, so the source's ACLs have no effect there, and any client can read the \
    mirrored topics. Set authorizer.class.name and super.users on all nodes";

/// The user of the ACLs that only close a resource. It does not exist.
pub(crate) const PLACEHOLDER: &str = "coreline-mirror-placeholder";

/// Says that copied ACLs have no effect on a broker.
pub(crate) fn not_enforced(broker: BrokerId) -> String {
    format!("broker {broker} {NOT_ENFORCED}")
}

/// Why a topic has stopped, as far as `resume` depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StopCause {
    /// The reason is that of [`not_enforced`].
    NoAuthorizer,
    Other,
}

impl StopCause {
    /// The metadata has only the text of the reason, also from earlier releases, so that text must not change.
    pub(crate) fn from_stored(reason: &str) -> Self {
        if reason.ends_with(NOT_ENFORCED) { Self::NoAuthorizer } else { Self::Other }
    }
}

/// The authorizer of this cluster, and its nodes.
#[derive(Clone, Debug)]
pub(crate) struct Guard {
    /// The settings of the authorizer.
    pub rules: AuthorizerRules,
    /// The principals with which this node connects to others; `None` for one that only a certificate, an access token or a
    /// ticket tells.
    pub nodes: Vec<Option<Principal>>,
}

/// Stands for a client that no ACL names.
fn unnamed() -> Principal {
    Principal::user("")
}

/// Returns an ACL that only ends the effect of `allow.everyone.if.no.acl.found` on a resource.
fn placeholder(resource: ResourceKind, pattern: PatternKind, name: &str) -> Acl {
    let (principal, host) = (Principal::user(PLACEHOLDER), "*".to_owned());
    Acl {
        resource,
        pattern,
        name: name.to_owned(),
        principal,
        host,
        operation: Operation::All,
        permission: Permission::Deny,
    }
}

/// Returns an ACL that closes the groups or transactional ids of one that a filter has `left_out`, if the ACLs `after` leave them
/// open. A wildcard would also close those of this cluster.
pub(crate) fn closing_acl(left_out: &Acl, after: &Acls) -> Option<Acl> {
    let Acl { resource, pattern, name, .. } = left_out;
    let is_open = after.decide((&unnamed(), None), Operation::Describe, (*resource, name.as_str())) == Verdict::NoAcl;
    (is_open && matches!(resource, ResourceKind::Group | ResourceKind::TransactionalId) && name != WILDCARD)
        .then(|| placeholder(*resource, *pattern, name))
}

/// Returns the topics that any client may use at a source with an authorizer, if they have no ACL there.
///
/// Kafka hides the value of `allow.everyone.if.no.acl.found`. But if the mirror lacks a permission somewhere, it is no super user,
/// and only that setting lets it do everything with a topic that has no ACL. Without such a proof, a topic counts as closed.
pub(crate) fn open_without_acl(listing: &Cluster, is_declared_open: bool) -> BTreeSet<&str> {
    let may_do_all = |operations: i32| {
        [Operation::Write, Operation::Alter, Operation::Delete].into_iter().all(|it| allows(operations, it))
    };
    let topics = listing.topics.iter().filter(|(_, topic)| topic.error_code == 0);
    let is_limited =
        !allows(listing.operations, Operation::Alter) || topics.clone().any(|(_, topic)| !may_do_all(topic.operations));
    let open = topics.filter(|(_, topic)| is_declared_open || is_limited && may_do_all(topic.operations));
    open.map(|(name, _)| name.as_str()).gather()
}

impl Guard {
    /// Returns `None` if the node has no authorizer.
    pub(crate) fn of(config: &BrokerConfig) -> Option<Self> {
        let principal = |to: &ClientSecurity| match to {
            ClientSecurity { login: Some(login), .. } => (!login.user.is_empty()).then(|| Principal::user(&login.user)),
            ClientSecurity { tls, .. } => tls.is_none().then(Principal::anonymous),
        };
        let others = [&config.to_brokers, &config.to_controllers].into_iter().filter(|_| !config.quorum.is_alone());
        Some(Self { rules: config.authorizer()?, nodes: others.map(principal).collect() })
    }

    /// Says who would lose ClusterAction or Alter on the cluster if the ACLs became `after`: a node, the last operator, or a
    /// principal that this cluster has itself given that permission.
    pub(crate) fn locked_out(&self, image: &ClusterImage, after: &Acls) -> Option<String> {
        let before = &image.security.acls;
        let copied: BTreeSet<&Copied> = image.mirrors.all_copies().gather();
        let nodes =
            self.nodes.iter().map(|node| (node.clone().unwrap_or_else(unnamed), None, Operation::ClusterAction));
        let mut needs: Vec<_> = nodes.collect();
        needs.extend(self.rules.super_users.is_empty().then(|| (unnamed(), None, Operation::Alter)));
        for acl in before.iter().filter(|acl| acl.resource == ResourceKind::Cluster) {
            if acl.permission == Permission::Allow && !copied.contains(&Copied::Acl(acl.clone())) {
                let operations = [Operation::ClusterAction, Operation::Alter];
                let granted = operations.into_iter().filter(|operation| acl.operation.implies(*operation));
                needs.extend(granted.map(|operation| (acl.principal.clone(), address(&acl.host), operation)));
            }
        }
        let (who, _, operation) = needs.into_iter().find(|(who, host, operation)| {
            let allows =
                |acls: &Acls| match acls.decide((who, *host), *operation, (ResourceKind::Cluster, CLUSTER_NAME)) {
                    Verdict::NoAcl => self.rules.allows_without_acl,
                    verdict => verdict == Verdict::Allowed,
                };
            !self.rules.super_users.contains(who) && allows(before) && !allows(after)
        })?;
        let who = match operation {
            _ if who != unnamed() => who.to_string(),
            Operation::Alter => "the operators".to_owned(),
            _ => "the nodes".to_owned(),
        };
        Some(lockout_message(&who, operation))
    }

    /// Names the topics of this cluster itself that are open to everyone now, and would not be with the ACLs `after`.
    pub(crate) fn closed_topics(&self, image: &ClusterImage, after: &Acls) -> Option<String> {
        let own = image.visible_topics().filter(|topic| !topic.internal && image.mirrors.read_only(topic.id).is_none());
        let closed =
            own.filter(|topic| self.is_open(&image.security.acls, &topic.name) && !self.is_open(after, &topic.name));
        let names: Vec<String> = closed.map(|topic| topic.name.to_string()).collect();
        (!names.is_empty()).then(|| {
            format!(
                "the source's ACLs would lock out the clients of these topics, which rely on allow.everyone.if.no.acl.found: {}. \
                 Give those clients ACLs first",
                first_few(&names, ", ")
            )
        })
    }

    /// Returns ACLs that keep topics closed whose ACLs at the source, `there`, are all missing from those here, `after`. Any ACL
    /// closes a topic, so each one only denies, to a user that does not exist.
    pub(crate) fn closing_acls(&self, there: &Acls, after: &Acls, topics: &BTreeSet<&str>) -> Vec<Acl> {
        self.close(after, topics.iter().copied().filter(|topic| !self.is_open(there, topic)))
    }

    /// Returns ACLs that close those of some topics that the ACLs `after` leave open.
    pub(crate) fn close<'a>(&self, after: &Acls, topics: impl IntoIterator<Item = &'a str>) -> Vec<Acl> {
        let exposed = topics.into_iter().filter(|topic| self.is_open(after, topic));
        exposed.map(|topic| placeholder(ResourceKind::Topic, PatternKind::Literal, topic)).collect()
    }

    /// Returns true if every client may use a topic, because no ACL is about it.
    pub(crate) fn is_open(&self, acls: &Acls, topic: &str) -> bool {
        self.rules.allows_without_acl
            && acls.decide((&unnamed(), None), Operation::Read, (ResourceKind::Topic, topic)) == Verdict::NoAcl
    }
}

/// Says that somebody would lose a permission on the cluster, and how to prevent that.
pub(crate) fn lockout_message(who: &str, operation: Operation) -> String {
    format!(
        "the source's ACLs would take {} on this cluster away from {who}. If that is intended, remove the permission here. \
         Otherwise add the nodes and the operators to super.users, or grant them ClusterAction and Alter with `coreline acl \
         add --cluster` and remove what denies it at the source",
        operation.name()
    )
}

/// Returns the ACLs that this cluster has once a link has followed its source.
pub(crate) fn acls_after(image: &ClusterImage, link: &str, source: &SourceSecurity) -> Acls {
    let mut after = (*image.security.acls).clone();
    for record in security_records(image, link, source) {
        if let MetadataRecord::Security(SecurityChange::Acl { acl, exists }) = record {
            after.set(&acl, exists);
        }
    }
    after
}

/// Makes a link leave the ACLs on the cluster resource as they are, so that it can still follow all others.
pub(crate) fn spare_cluster(image: &ClusterImage, source: &mut SourceSecurity) {
    let Some(acls) = &mut source.acls else { return };
    acls.retain(|acl| acl.resource != ResourceKind::Cluster);
    for acl in image.security.acls.iter().filter(|acl| acl.resource == ResourceKind::Cluster) {
        acls.insert(acl.clone());
        source.echoes.insert(Copied::Acl(acl.clone()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stop_for_lack_of_an_authorizer_is_recognized_in_the_metadata() {
        let stored = "broker 2 has no authorizer, so the source's ACLs have no effect there, and any client can read the mirrored \
                      topics. Set authorizer.class.name and super.users on all nodes";
        assert_eq!(not_enforced(BrokerId(2)), stored);
        assert_eq!(StopCause::from_stored(stored), StopCause::NoAuthorizer);
        assert_eq!(StopCause::from_stored("partition 0: the source has other records"), StopCause::Other);
    }
}
