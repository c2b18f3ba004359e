//! What a change of rights does besides the obvious: it may widen access, lock its own user out, or have no effect.

use crate::plan::Plan;
use crate::state::State;
use crate::summary::acl_in_words;
use crate::write::resource_key;
use coreline_formats::cold::Gather;
use coreline_security::acl_binding::{CLUSTER_NAME, Operation, Permission, ResourceKind, WILDCARD};
use coreline_security::acl_hosts::address;
use coreline_security::acl_matching::{Client, Verdict};
use coreline_security::roles::ENABLE;
use coreline_security::{Acl, Acls, Groups, Principal};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Says that a denial for a group has no effect while groups are off. That may be meant: with the denials in place first, enabling
/// groups opens nothing that they should close.
pub fn dormant_denial(acl: &Acl) -> Option<String> {
    (acl.permission == Permission::Deny && acl.principal.is_group()).then(|| {
        let acl = acl_in_words(acl);
        format!("'{acl}' denies nothing: groups and roles are off; run 'coreline setting set {ENABLE}=true'")
    })
}

/// The ACLs and roles of a cluster, as its authorizer sees them.
#[derive(Clone, Debug)]
pub struct Rights(Acls);

impl Rights {
    /// Takes the ACLs and roles of a state.
    pub fn of(state: &State, are_groups_on: bool) -> Self {
        let mut acls = Acls::default();
        acls.roles_mut().configure(ENABLE, Some(&are_groups_on.to_string()));
        state.acls.iter().flatten().for_each(|acl| acls.set(acl, true));
        for (role, users) in state.roles.iter().flatten() {
            users.iter().for_each(|user| acls.roles_mut().set(role, user, true));
        }
        Self(acls)
    }

    /// Returns the rights after the additions of a plan, and after all of it. An interrupted run may leave either.
    fn during(&self, plan: &Plan) -> [Self; 2] {
        let mut added = self.0.clone();
        if let Some(edit) = plan.settings.get(ENABLE) {
            added.roles_mut().configure(ENABLE, edit.to.as_deref());
        }
        plan.added_members.iter().for_each(|(role, user)| added.roles_mut().set(role, user, true));
        plan.added_acls.iter().for_each(|acl| added.set(acl, true));
        let mut done = added.clone();
        plan.removed_members.iter().for_each(|(role, user)| done.roles_mut().set(role, user, false));
        plan.removed_acls.iter().for_each(|acl| done.set(acl, false));
        [Self(added), Self(done)]
    }

    /// Returns true if groups and roles have an effect after a plan.
    pub fn are_groups_on_after(&self, plan: &Plan) -> bool {
        let is_true = |value: &String| value.trim().eq_ignore_ascii_case("true");
        plan.settings.get(ENABLE).map_or(self.0.roles().are_enabled(), |edit| edit.to.as_ref().is_some_and(is_true))
    }

    /// Names the changes after which clients may do more, although no ACL was added for them.
    pub fn exposures(&self, plan: &Plan) -> Vec<String> {
        let [_, Self(after)] = self.during(plan);
        let is_denial = |acl: &&Acl| acl.permission == Permission::Deny;
        let mut found: Vec<String> =
            plan.removed_acls.iter().filter(is_denial).map(|acl| format!("deletes '{}'", acl_in_words(acl))).collect();
        let resource = |acl: &Acl| format!("{} {}", resource_key(acl), acl.name);
        let guarded: BTreeSet<String> = after.iter().map(resource).gather();
        let emptied: BTreeSet<String> = plan.removed_acls.iter().map(resource).gather();
        found.extend(emptied.difference(&guarded).map(|resource| {
            format!("deletes the last ACL of {resource}, which allow.everyone.if.no.acl.found would open to everyone")
        }));
        let denied = after.iter().filter(is_denial).filter(|acl| acl.principal.is_group());
        let denied: BTreeSet<&str> = denied.map(|acl| acl.principal.name.as_str()).gather();
        let freed = plan.removed_members.iter().filter(|(role, _)| denied.contains(role.as_str()));
        found.extend(freed.map(|(role, user)| format!("frees {user} from the denials of role {role}")));
        if self.0.roles().are_enabled() && !after.roles().are_enabled() && !denied.is_empty() {
            found.push(format!("switches off {ENABLE}, and with it the denials of all groups and roles"));
        }
        found
    }

    /// Returns a principal that the user may be, and that could no longer change ACLs during or after a plan.
    pub fn locked_out(&self, plan: &Plan, user: &User) -> Option<Principal> {
        let stages = self.during(plan);
        // Alter restores every other permission, and a run begins with Describe.
        let verdicts = |rights: &Self, principal: &Principal, address| {
            let groups: Groups = principal.is_group().then_some(&principal.name).into_iter().collect();
            let client = Client { principal, address, groups: &groups };
            [Operation::Alter, Operation::Describe].map(|wanted| rights.0.decide(client, wanted, CLUSTER))
        };
        let has_rights = |(principal, address): &(Principal, Option<IpAddr>)| {
            let allows =
                |verdict| verdict == Verdict::Allowed || verdict == Verdict::NoAcl && user.is_open != Some(false);
            verdicts(self, principal, *address).into_iter().all(allows)
        };
        let loses_them = |(principal, address): &(Principal, Option<IpAddr>)| {
            let stays_open = user.is_open.unwrap_or(verdicts(self, principal, *address)[0] == Verdict::NoAcl);
            let allows = |verdict| verdict == Verdict::Allowed || verdict == Verdict::NoAcl && stays_open;
            !stages.iter().all(|stage| verdicts(stage, principal, *address).into_iter().all(allows))
        };
        let is_super = |principal: &Principal| user.super_users.as_ref().map(|all| all.contains(principal));
        let of_cluster = self.0.iter().filter(|acl| acl.resource == ResourceKind::Cluster);
        let named = of_cluster.map(|acl| (acl.principal.clone(), user.address.or_else(|| address(&acl.host))));
        let candidates: Vec<_> = match &user.principal {
            Some(principal) if is_super(principal) == Some(true) => return None,
            Some(principal) if has_rights(&(principal.clone(), user.address)) => {
                vec![(principal.clone(), user.address)]
            }
            // Its rights come from an ACL for its unknown address, from a group in its token, or from being a super user.
            Some(own) => named.filter(|(other, _)| other == own || other.is_group()).collect(),
            None => named.chain([(Principal::user(WILDCARD), user.address)]).collect(),
        };
        candidates.into_iter().find(|one| has_rights(one) && loses_them(one)).map(|(principal, _)| principal)
    }
}

const CLUSTER: (ResourceKind, &str) = (ResourceKind::Cluster, CLUSTER_NAME);

/// What is known of the user of a command, who may change ACLs now. Kafka's brokers tell little of it.
#[derive(Clone, Debug, Default)]
pub struct User {
    /// Who it is.
    pub principal: Option<Principal>,
    /// From where it connects.
    pub address: Option<IpAddr>,
    /// `super.users`.
    pub super_users: Option<Vec<Principal>>,
    /// `allow.everyone.if.no.acl.found`.
    pub is_open: Option<bool>,
}
