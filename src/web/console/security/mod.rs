//! Users, ACLs and quotas, from the metadata of this node. Each page needs the permission of the request that lists the same.
//!
//! ```text
//! /console/security          SCRAM users
//! /console/security/roles    the members of roles
//! /console/security/acls     ACLs
//! /console/security/quotas   client quotas
//! /console/security/check    whether a user may do something, and by which ACL
//! ```

mod acl_check;
pub(super) mod acls;
pub(super) mod quotas;

use super::actions::{Offer, users};
use super::page_elements::{Tone, address, filter, notice, pager, rows_of_page, table};
use super::{Page, Tab};
use crate::answer::Refusal;
use crate::app::App;
use crate::request::{Asked, Params};
use coreline_cluster::controller::security::SecurityImage;
use coreline_formats::cold::Order;
use coreline_security::acl_binding::Operation;
use coreline_security::{Mechanism, Resource};
use maud::{Html, html};
use std::collections::BTreeMap;
use std::time::Duration;

const REFRESH: Duration = Duration::from_secs(5);
const GROUPS_DISABLED: &str = "ACLs for roles and groups have no effect, because coreline.acl.groups.enable is false.";
/// The end of each page's path, its title and the permission on the cluster that it needs.
const PAGES: [(&[&str], &str, Operation); 5] = [
    (&[], "Users", Operation::Describe),
    (&["roles"], "Roles", Operation::Describe),
    (&["acls"], "ACLs", Operation::Describe),
    (&["quotas"], "Quotas", Operation::DescribeConfigs),
    (&["check"], "Check access", Operation::Describe),
];

pub(super) async fn page(app: &App, asked: &Asked, rest: &[&str]) -> Result<Page, Refusal> {
    let (_, title, needed) =
        PAGES.iter().find(|(path, ..)| *path == rest).ok_or_else(|| Refusal::not_found(rest.join("/")))?;
    asked.user.check(*needed, Resource::Cluster)?;
    let (image, query, offer) = (app.metadata().await?, asked.query(), Offer::to(&asked.user, app));
    let (security, authorizer) = (&image.security, app.config.authorizer());
    let content = html! {
        p.tabs {
            @for (path, title, _) in PAGES.iter().filter(|(.., needed)| asked.user.may(*needed, Resource::Cluster)) {
                a href=(address(&[&["console", "security"][..], path].concat(), &[])) aria-current=[(*path == rest).then_some("page")] { (title) }
            }
            @if image.audit_log().is_some_and(|topic| asked.user.may(Operation::Read, Resource::Topic(&topic.name))) {
                a href=(address(&["console", "audit"], &[])) { "Audit log" }
            }
        }
        @match rest {
            [] => (user_list(security, query, offer)),
            ["roles"] => (role_list(security, query)),
            ["acls"] => (acls::list(&security.acls, authorizer.is_some(), query, offer)),
            ["quotas"] => (quotas::list(&security.quotas, query, offer)),
            _ => (acl_check::content(&security.acls, authorizer.as_ref(), query)),
        }
    };
    let refresh = (rest != ["check"]).then_some(REFRESH);
    Ok(Page { title: (*title).to_owned(), tab: Tab::Security, above: None, content, refresh })
}

fn role_list(security: &SecurityImage, query: &Params) -> Html {
    let (roles, wanted) = (security.acls.roles(), query.get("q").unwrap_or_default());
    let mut found: Vec<_> =
        roles.memberships().filter(|(role, user)| role.contains(wanted) || user.contains(wanted)).collect();
    found.order();
    let shown = rows_of_page(query, found.len());
    let rows = found.iter().skip(shown.start).take(shown.len()).map(|(role, user)| {
        let acls = address(&["console", "security", "acls"], &[("q", &format!("Group:{role}"))]);
        [html! { (role) }, html! { (user) }, html! { a href=(acls) { "ACLs" } }]
    });
    html! {
        @if !roles.are_enabled() { (notice(Tone::Plain, GROUPS_DISABLED)) }
        (filter(query, "Filter by role or user"))
        (table(["Role", "User", "Permissions"], rows))
        (pager(query, &shown, found.len()))
        p.muted { "Change the members with " code { "coreline role" } ". Groups from access tokens are not listed." }
    }
}

fn user_list(security: &SecurityImage, query: &Params, offer: Offer<'_>) -> Html {
    let mut found = BTreeMap::<&str, Vec<&str>>::new();
    for (user, hash) in security.scram.keys().filter(|(user, _)| user.contains(query.get("q").unwrap_or_default())) {
        found.entry(user).or_default().push(Mechanism::Scram(*hash).name());
    }
    let shown = rows_of_page(query, found.len());
    let rows = found.iter().skip(shown.start).take(shown.len()).map(|(user, mechanisms)| {
        let acls = address(&["console", "security", "acls"], &[("q", &format!("User:{user}"))]);
        let actions = [&users::SET_PASSWORD, &users::DELETE].map(|action| offer.link(action, &[("user", user)]));
        [
            html! { (user) },
            html! { (mechanisms.join(", ")) },
            html! { a href=(acls) { "ACLs" } },
            html! { @for link in actions { (link) } },
        ]
    });
    html! {
        (filter(query, "Filter by name"))
        p.links { (offer.link(&users::CREATE, &[])) }
        (table(["User", "Mechanisms", "Permissions", ""], rows))
        (pager(query, &shown, found.len()))
        p.muted { "These are the SCRAM users. Users of PLAIN, mTLS, OAuth 2.0 and Kerberos are defined outside the cluster's metadata." }
    }
}
