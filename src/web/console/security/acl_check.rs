//! Answers "may this user do that, and by which ACL?" with the code of the authorizer. No I/O.

use super::GROUPS_DISABLED;
use super::acls::{HEADINGS, NO_AUTHORIZER, cells};
use crate::answer::Refusal;
use crate::console::actions::acls::read_access;
use crate::console::page_elements::{ROWS, Tone, notice, table};
use crate::request::Params;
use coreline_security::acl_binding::{Operation, Permission, ResourceKind};
use coreline_security::acl_matching::{Client, Verdict, address};
use coreline_security::authorizer::AuthorizerRules;
use coreline_security::{Acls, Groups};
use maud::{Html, html};

pub(super) fn content(acls: &Acls, rules: Option<&AuthorizerRules>, query: &Params) -> Html {
    let Some(rules) = rules else { return notice(Tone::Plain, NO_AUTHORIZER) };
    let value = |name: &str| query.get(name).unwrap_or_default();
    let choice = |name: &str, all: Vec<&str>| html! { select name=(name) { @for one in all { option selected[one == value(name)] { (one) } } } };
    let operations = Operation::ALL.iter().filter(|operation| **operation != Operation::All);
    html! {
        form method="get" {
            fieldset {
                label { "Principal" input name="principal" value=(value("principal")) placeholder="User:alice" required; }
                label { "Operation" (choice("operation", operations.map(|operation| operation.name()).collect())) }
                label { "Resource type" (choice("resource", ResourceKind::ALL.iter().map(|kind| kind.name()).collect())) }
                label { "Resource name" input name="name" value=(value("name")); }
                @if acls.roles().are_enabled() {
                    label { "Groups in its access token" input name="groups" value=(value("groups")) placeholder="optional: a, b"; }
                }
                label { "Client's IP address" input name="host" value=(value("host")) placeholder="optional"; }
                button { "Check" }
            }
        }
        @if query.get("principal").is_some() {
            (verdict(acls, rules, query).unwrap_or_else(|refusal| notice(Tone::Bad, refusal.why)))
        }
    }
}

fn verdict(acls: &Acls, rules: &AuthorizerRules, query: &Params) -> Result<Html, Refusal> {
    let (principal, operation, kind, name) = read_access(query)?;
    let parse =
        |host: &str| address(host.trim()).ok_or_else(|| Refusal::wrong(format!("host={host}: expected an IP address")));
    let named = query.get("groups").unwrap_or_default().split(',').map(str::trim).filter(|name| !name.is_empty());
    let groups: Groups = named.chain(principal.is_group().then_some(principal.name.as_str())).collect();
    if principal.is_group() && !acls.roles().are_enabled() {
        return Ok(notice(Tone::Plain, GROUPS_DISABLED));
    }
    let client = Client { principal: &principal, address: query.get("host").map(parse).transpose()?, groups: &groups };
    let resource = (kind, name.as_str());
    let matching = acls.matching(client, operation, resource);
    let (is_allowed, why) = match acls.decide(client, operation, resource) {
        _ if rules.has_super_user(acls, client) => (true, "it is in super.users of this node, so ACLs do not apply"),
        Verdict::Allowed => (true, "an ACL allows it, and none denies it"),
        Verdict::NoAcl if rules.allows_without_acl => {
            (true, "the resource has no ACLs, and allow.everyone.if.no.acl.found is true")
        }
        _ if matching.iter().any(|acl| acl.permission == Permission::Deny) => {
            (false, "an ACL denies it, which takes precedence")
        }
        _ => (false, "no ACL allows it"),
    };
    let (tone, word, may) = if is_allowed { (Tone::Good, "Allowed", "may") } else { (Tone::Bad, "Denied", "may not") };
    Ok(html! {
        (notice(tone, format!("{word}: {principal} {may} {} on {} {name}, because {why}.", operation.name(), kind.name())))
        @if client.address.is_none() { p.muted { "Without an IP address, ACLs for particular hosts are not considered." } }
        @if !matching.is_empty() { h2 { "Matching ACLs" } (table(HEADINGS, matching.into_iter().take(ROWS).map(cells))) }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_security::acl_binding::PatternKind;
    use coreline_security::{Acl, Principal};

    #[test]
    fn a_verdict_names_its_reason() {
        let mut acls = Acls::default();
        for (host, permission) in [("*", Permission::Allow), ("10.0.0.0/8", Permission::Deny)] {
            let (resource, pattern, operation) = (ResourceKind::Topic, PatternKind::Prefixed, Operation::Read);
            let (name, principal, host) = ("ord".to_owned(), Principal::user("ada"), host.to_owned());
            acls.set(&Acl { resource, pattern, name, principal, host, operation, permission }, true);
        }
        let group = Acl {
            principal: Principal::group("staff"),
            ..acls.iter().find(|acl| acl.host == "*").cloned().expect("it is there")
        };
        acls.set(&group, true);
        acls.roles_mut().set("staff", "bob", true);
        acls.roles_mut().configure(coreline_security::roles::ENABLE, Some("true"));
        let rules = AuthorizerRules { super_users: vec![Principal::user("root")], allows_without_acl: true };
        for (query, expected) in [
            ("User:ada&operation=DESCRIBE&name=orders", &["Allowed: ", "an ACL allows it", ">PREFIXED<"][..]),
            ("User:ada&operation=READ&name=orders&host=10.1.1.1", &["Denied: ", "an ACL denies it", ">10.0.0.0/8<"]),
            ("User:ada&operation=WRITE&name=orders", &["Denied: ", "no ACL allows it"]),
            ("User:ada&operation=WRITE&name=other", &["Allowed: ", "has no ACLs"]),
            ("User:bob&operation=READ&name=orders", &["Allowed: ", ">Group:staff<"]),
            ("User:eve&operation=READ&name=orders&groups=a,staff", &["Allowed: ", ">Group:staff<"]),
            ("User:eve&operation=READ&name=orders&groups=a", &["Denied: "]),
            ("User:root&operation=WRITE&name=orders", &["Allowed: ", "super.users"]),
            ("ada&operation=READ&name=orders", &["expected TYPE:NAME"]),
        ] {
            let query = Params::parse(format!("resource=TOPIC&principal={query}").as_bytes());
            let page = content(&acls, Some(&rules), &query).into_string();
            assert!(expected.iter().all(|text| page.contains(text)), "{expected:?}: {page}");
        }
    }
}
