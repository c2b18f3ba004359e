//! Adds and removes ACLs.

use super::Control::{Choice, Given, Line};
use super::{Action, Command, Field, Input, Needs, Plan, conflict};
use crate::answer::Refusal;
use crate::console::Tab;
use crate::console::page_elements::{address, table};
use crate::console::security::acls::{HEADINGS, cells};
use crate::request::Params;
use coreline_client::acls::{Entry, Resource};
use coreline_client::{Admin, error_reason};
use coreline_formats::cold::Gather;
use coreline_security::acl_binding::{CLUSTER_NAME, Operation, PatternKind, Permission, ResourceKind, WILDCARD};
use coreline_security::acl_matching::check_host;
use coreline_security::roles::ENABLE;
use coreline_security::{Acl, Principal, acl_mistakes};
use maud::html;
use std::collections::BTreeSet;
use std::iter::once;

const KINDS: &[&str] = &["TOPIC", "GROUP", "CLUSTER", "TRANSACTIONAL_ID", "DELEGATION_TOKEN", "USER"];
const OPERATIONS: &[&str] = &[
    "READ",
    "WRITE",
    "CREATE",
    "DELETE",
    "ALTER",
    "DESCRIBE",
    "CLUSTER_ACTION",
    "DESCRIBE_CONFIGS",
    "ALTER_CONFIGS",
    "IDEMPOTENT_WRITE",
    "CREATE_TOKENS",
    "DESCRIBE_TOKENS",
    "TWO_PHASE_COMMIT",
    "ALL",
];
/// The parameters of an ACL, in the order of [`cells`].
pub(in crate::console) const PARAMETERS: [&str; 7] =
    ["principal", "permission", "operation", "resource", "pattern", "name", "host"];

pub(in crate::console) static ADD: Action = Action {
    name: "add-acl",
    title: "Add ACL",
    done: "The ACL was added.",
    tab: Tab::Security,
    needs: Needs::Cluster(Operation::Alter),
    fields: &[
        Field("principal", "Principal", Line("User:alice, or User:* for all users")),
        Field("permission", "Permission", Choice(&["ALLOW", "DENY"])),
        Field("operation", "Operation", Choice(OPERATIONS)),
        Field("resource", "Resource type", Choice(KINDS)),
        Field("pattern", "Pattern type", Choice(&["LITERAL", "PREFIXED"])),
        Field("name", "Resource name", Line("* for all; empty for the cluster")),
        Field("host", "Host", Line("any; or an IP address or CIDR range")),
    ],
    plan: |input| Box::pin(async move { plan(&input, true) }),
};

pub(in crate::console) static REMOVE: Action = Action {
    name: "remove-acl",
    title: "Remove ACL",
    done: "The ACL was removed.",
    tab: Tab::Security,
    needs: Needs::Cluster(Operation::Alter),
    fields: &[
        Field("principal", "Principal", Given),
        Field("permission", "Permission", Given),
        Field("operation", "Operation", Given),
        Field("resource", "Resource type", Given),
        Field("pattern", "Pattern type", Given),
        Field("name", "Resource name", Given),
        Field("host", "Host", Given),
    ],
    plan: |input| Box::pin(async move { plan(&input, false) }),
};

/// Returns the value whose name a parameter has.
fn named<T: Copy>(form: &Params, parameter: &str, all: &[T], name: fn(T) -> &'static str) -> Result<T, Refusal> {
    let wanted = form.get(parameter).unwrap_or_default();
    all.iter().copied().find(|value| name(*value) == wanted).ok_or_else(|| {
        let names: Vec<_> = all.iter().copied().map(name).collect();
        Refusal::wrong(format!("{parameter}={wanted}: expected one of {}", names.join(", ")))
    })
}

/// Reads the principal, the operation and the resource of a form.
pub(in crate::console) fn read_access(form: &Params) -> Result<(Principal, Operation, ResourceKind, String), Refusal> {
    let text = form.get("principal").unwrap_or_default();
    let principal = Principal::parse(text).filter(|principal| !principal.name.is_empty());
    let principal =
        principal.ok_or_else(|| Refusal::wrong(format!("principal={text}: expected TYPE:NAME, such as User:alice")))?;
    let kind = named(form, "resource", ResourceKind::ALL, ResourceKind::name)?;
    let name = match form.get("name") {
        None if kind == ResourceKind::Cluster => CLUSTER_NAME.to_owned(),
        Some(name) if kind == ResourceKind::Cluster && name != CLUSTER_NAME => {
            return Err(Refusal::wrong(format!("name={name}: expected {CLUSTER_NAME} or no name for the cluster")));
        }
        _ => form.needed("name")?,
    };
    Ok((principal, named(form, "operation", Operation::ALL, Operation::name)?, kind, name))
}

fn command(acl: &Acl, program: &'static str) -> Command {
    let command = match acl.resource {
        ResourceKind::Cluster => Command::new(program).switch("cluster"),
        ResourceKind::User => Command::new(program).flag("user-principal", &acl.name),
        kind => Command::new(program).flag(&kind.name().to_lowercase().replace('_', "-"), &acl.name),
    };
    let permission = acl.permission.name().to_lowercase();
    command
        .flags("resource-pattern-type", (acl.pattern == PatternKind::Prefixed).then_some("prefixed"))
        .flag(&format!("{permission}-principal"), &acl.principal)
        .flags(&format!("{permission}-host"), Some(&acl.host).filter(|host| *host != WILDCARD))
        .flag("operation", acl.operation.name().replace('_', ""))
}

fn plan(input: &Input, adds: bool) -> Result<Plan, Refusal> {
    let (principal, operation, resource, name) = read_access(&input.form)?;
    let pattern = named(&input.form, "pattern", PatternKind::ALL, PatternKind::name)?;
    let permission = named(&input.form, "permission", Permission::ALL, Permission::name)?;
    let host = input.form.get("host").unwrap_or(WILDCARD).to_owned();
    let acl = Acl { resource, pattern, name, principal, host, operation, permission };
    if input.image.security.acls.contains(&acl) == adds {
        return Err(conflict(if adds { "this ACL already exists" } else { "this ACL does not exist" }));
    }
    if adds {
        check_host(&acl.host)
            .and_then(|()| acl_mistakes::check(&acl))
            .map_err(|why| Refusal::wrong(why.into_message()))?;
    }
    let are_groups_on = input.image.security.acls.roles().are_enabled();
    if adds && permission == Permission::Deny && acl.principal.is_group() && !are_groups_on {
        return Err(conflict(format!(
            "this would deny nothing, because groups and roles are off: set {ENABLE}=true first"
        )));
    }
    if adds && operation != Operation::All && !resource.operations().contains(&operation) {
        let expected: Vec<_> = resource.operations().iter().map(|operation| operation.name()).collect();
        let (operation, kind) = (operation.name(), resource.name());
        return Err(Refusal::wrong(format!(
            "{operation} does not apply to a {kind}: expected {} or ALL",
            expected.join(", ")
        )));
    }
    let effect = html! { p { "This ACL will be " (if adds { "added" } else { "removed" }) "." } (table(HEADINGS, [cells(&acl)])) };
    let command = command(&acl, if adds { "coreline acl add" } else { "coreline acl remove" });
    let resource = Resource { kind: resource.code(), name: acl.name, pattern: pattern.code() };
    let (principal, host) = (acl.principal.to_string(), acl.host);
    let entry = Entry { principal, host, operation: operation.code(), permission: permission.code() };
    let entries: BTreeSet<Entry> = once(entry).gather();
    let apply = input.call(move |client| {
        if adds {
            Admin::new(client).create_acls(&resource, &entries, error_reason)
        } else {
            Admin::new(client).delete_acls(&resource, &entries, error_reason).map(drop)
        }
    });
    let plan = Plan::leading_to(address(&["console", "security", "acls"], &[]), effect, command, apply);
    Ok(match (adds, permission) {
        (true, Permission::Allow) => plan,
        (true, Permission::Deny) => {
            plan.destroying("Matching clients will lose this permission at once, whatever other ACLs allow.", "deny")
        }
        (false, Permission::Allow) => {
            plan.destroying("Clients that depend on this ACL will lose the permission at once.", "remove")
        }
        (false, Permission::Deny) => {
            plan.destroying("Clients that this ACL keeps out may gain the permission at once.", "remove")
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_form_offers_every_operation_and_resource_type() {
        let set = |names: &[&'static str]| names.iter().copied().collect::<BTreeSet<_>>();
        assert_eq!(set(OPERATIONS), Operation::ALL.iter().map(|operation| operation.name()).collect());
        assert_eq!(set(KINDS), ResourceKind::ALL.iter().map(|kind| kind.name()).collect());
    }
}
