//! Whether copied ACLs for `Group:NAME` apply to the same users here as at the source. A mirror copies these ACLs, but neither
//! the members of roles nor the settings about groups, so it compares those.

use crate::first_few;
use coreline_formats::cold::Gather;
use coreline_security::Acl;
use coreline_security::acl_binding::{Permission, WILDCARD};
use coreline_security::roles::{CLAIM, ENABLE, Roles};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The groups of a Coreline cluster in which they are enabled.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct EnabledRoles {
    /// The claim of access tokens that has the groups; empty for none.
    pub claim: String,
    /// Each role with each of its members.
    pub members: BTreeSet<(String, String)>,
}

impl EnabledRoles {
    /// Returns `None` while groups are disabled.
    pub(crate) fn of(roles: &Roles) -> Option<Self> {
        let members = || roles.memberships().map(|(role, user)| (role.to_owned(), user.to_owned())).gather();
        roles.are_enabled().then(|| Self { claim: roles.claim().to_owned(), members: members() })
    }
}

/// What is known about the groups of a source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum SourceGroups {
    /// ACLs for groups have no effect there.
    #[default]
    Disabled,
    /// They have.
    Enabled(EnabledRoles),
    /// It is not Coreline. It may have an authorizer that knows groups.
    Unknown,
}

/// How the ACLs for groups differ in their effect.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Differences {
    /// Why a user whom the source denies something is not denied it here.
    pub lost_denial: Option<String>,
    /// What else the operator should know.
    pub note: Option<String>,
}

fn groups_with(acls: &BTreeSet<Acl>, permission: Permission) -> BTreeSet<&str> {
    let found = acls.iter().filter(|acl| acl.permission == permission && acl.principal.is_group());
    found.map(|acl| acl.principal.name.as_str()).gather()
}

fn names(groups: &BTreeSet<&str>) -> String {
    first_few(&groups.iter().map(|name| format!("Group:{name}")).collect::<Vec<_>>(), ", ")
}

/// Names those of some memberships that are in one of the groups; `None` if there are none.
fn members_of<'a>(groups: &BTreeSet<&str>, members: impl Iterator<Item = &'a (String, String)>) -> Option<String> {
    let found = members.filter(|(role, _)| groups.contains(WILDCARD) || groups.contains(role.as_str()));
    let found: Vec<String> = found.map(|(role, user)| format!("{user} in {role}")).collect();
    (!found.is_empty()).then(|| first_few(&found, "; "))
}

/// Compares the groups of a source, which has these ACLs, with those `here`.
pub(crate) fn compare(acls: &BTreeSet<Acl>, source: &SourceGroups, here: &Roles) -> Differences {
    let (denied, allowed) = (groups_with(acls, Permission::Deny), groups_with(acls, Permission::Allow));
    if denied.is_empty() && allowed.is_empty() {
        return Differences::default();
    }
    let (all, enable) = (names(&(&denied | &allowed)), format!("`coreline setting set {ENABLE}=true`"));
    let note = |note: String| Differences { lost_denial: None, note: Some(note) };
    let there = match (source, here.are_enabled()) {
        (SourceGroups::Enabled(there), _) => there,
        (SourceGroups::Disabled, false) => return Differences::default(),
        (SourceGroups::Disabled, true) => {
            return note(format!(
                "the ACLs for {all} have no effect at the source, but they have here, where {ENABLE} is true"
            ));
        }
        (SourceGroups::Unknown, false) if !denied.is_empty() => {
            let why = format!(
                "the ACLs that deny {} have no effect here. Run {enable}, and add their members with `coreline role add`",
                names(&denied)
            );
            return Differences { lost_denial: Some(why), note: None };
        }
        (SourceGroups::Unknown, false) => {
            return note(format!(
                "the ACLs for {all} neither allow nor deny anything here. If the source enforces them, run {enable}, and add \
                 their members with `coreline role add`"
            ));
        }
        (SourceGroups::Unknown, true) => {
            return note(format!(
                "the members of {all} are not copied; check that `coreline role list` or access tokens name them"
            ));
        }
    };
    // Says why the ACLs for some groups miss users here.
    let missed = |groups: &BTreeSet<&str>| match EnabledRoles::of(here) {
        _ if groups.is_empty() => None,
        None => Some(format!("groups are disabled here. Run {enable}")),
        Some(here) if !there.claim.is_empty() && here.claim != there.claim => {
            Some(format!("{CLAIM} is {} there. Set it to the same value here", there.claim))
        }
        Some(here) => members_of(groups, there.members.difference(&here.members))
            .map(|missing| format!("roles are not copied. Add these members with `coreline role add`: {missing}")),
    };
    let lost = |groups: &BTreeSet<&str>, verb: &str| {
        missed(groups)
            .map(|why| format!("what the source {verb} {} does not apply to the same users here: {why}", names(groups)))
    };
    let surplus = || {
        let only_here = members_of(&allowed, EnabledRoles::of(here)?.members.difference(&there.members))?;
        Some(format!(
            "the source's ACLs also allow these members of roles, which the source does not have: {only_here}"
        ))
    };
    Differences { lost_denial: lost(&denied, "denies"), note: lost(&allowed, "allows").or_else(surplus) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_security::Principal;
    use coreline_security::acl_binding::{Operation, PatternKind, ResourceKind};

    fn acl(permission: Permission, principal: Principal) -> Acl {
        let (resource, pattern, operation) = (ResourceKind::Topic, PatternKind::Literal, Operation::Read);
        Acl { resource, pattern, name: "t".to_owned(), principal, host: WILDCARD.to_owned(), operation, permission }
    }

    fn enabled(members: &[(&str, &str)]) -> Roles {
        let mut roles = Roles::default();
        roles.configure(ENABLE, Some("true"));
        members.iter().for_each(|(role, user)| roles.set(role, user, true));
        roles
    }

    fn has(text: Option<String>, expected: &str) -> bool {
        text.map_or(expected.is_empty(), |text| !expected.is_empty() && text.contains(expected))
    }

    #[test]
    fn a_denial_that_misses_users_here_is_named() {
        let acls =
            [acl(Permission::Deny, Principal::group("interns")), acl(Permission::Allow, Principal::group("staff"))]
                .into();
        let (eve, ada, bob) = (("interns", "eve"), ("staff", "ada"), ("staff", "bob"));
        let coreline =
            SourceGroups::Enabled(EnabledRoles::of(&enabled(&[eve, ada, ("unused", "max")])).expect("enabled"));
        let mut other_claim = enabled(&[eve, ada]);
        other_claim.configure(CLAIM, Some("teams"));
        for (source, here, lost, note) in [
            (&coreline, enabled(&[eve, ada]), "", ""),
            (&coreline, Roles::default(), "groups are disabled here", "groups are disabled here"),
            (&coreline, enabled(&[ada]), "eve in interns", ""),
            (&coreline, enabled(&[eve]), "", "ada in staff"),
            (&coreline, enabled(&[eve, ada, bob]), "", "bob in staff"),
            (&coreline, other_claim, "is groups there", "is groups there"),
            (&SourceGroups::Disabled, Roles::default(), "", ""),
            (&SourceGroups::Disabled, enabled(&[]), "", "no effect at the source"),
            (&SourceGroups::Unknown, Roles::default(), "deny Group:interns have no effect here", ""),
            (&SourceGroups::Unknown, enabled(&[]), "", "are not copied"),
        ] {
            let found = compare(&acls, source, &here);
            assert!(has(found.lost_denial.clone(), lost) && has(found.note.clone(), note), "{lost}, {note}: {found:?}");
        }
        let allowing = [acl(Permission::Allow, Principal::group("staff"))].into();
        assert!(has(compare(&allowing, &SourceGroups::Unknown, &Roles::default()).note, "neither allow nor deny"));
        let every = [acl(Permission::Deny, Principal::group(WILDCARD))].into();
        assert!(has(compare(&every, &coreline, &enabled(&[eve, ada])).lost_denial, "max in unused"));
        let of_user = [acl(Permission::Deny, Principal::user("interns"))].into();
        assert_eq!(compare(&of_user, &coreline, &Roles::default()), Differences::default());
    }
}
