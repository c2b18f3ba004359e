//! The list of ACLs.

use crate::console::actions::Offer;
use crate::console::actions::acls::{ADD, PARAMETERS, REMOVE};
use crate::console::page_elements::{Tone, filter, notice, pager, rows_of_page};
use crate::request::Params;
use coreline_formats::cold::Order;
use coreline_security::{Acl, Acls};
use maud::{Html, html};

pub(in crate::console) const HEADINGS: [&str; 7] =
    ["Principal", "Permission", "Operation", "Resource type", "Pattern type", "Resource name", "Host"];
pub(super) const NO_AUTHORIZER: &str =
    "This node has no authorizer (authorizer.class.name), so every client may do everything.";

pub(in crate::console) fn cells(acl: &Acl) -> [String; 7] {
    let [permission, operation, resource, pattern] =
        [acl.permission.name(), acl.operation.name(), acl.resource.name(), acl.pattern.name()].map(str::to_owned);
    [acl.principal.to_string(), permission, operation, resource, pattern, acl.name.clone(), acl.host.clone()]
}

pub(super) fn list(acls: &Acls, has_authorizer: bool, query: &Params, offer: Offer<'_>) -> Html {
    if !has_authorizer {
        return notice(Tone::Plain, NO_AUTHORIZER);
    }
    let is_wanted = |acl: &&Acl| {
        query.get("q").is_none_or(|text| acl.name.contains(text) || acl.principal.to_string().contains(text))
    };
    let mut found: Vec<&Acl> = acls.iter().filter(is_wanted).collect();
    found.order_by_key(|acl| (&acl.principal, *acl));
    let shown = rows_of_page(query, found.len());
    html! {
        (filter(query, "Filter by principal or resource name"))
        p.links { (offer.link(&ADD, &[])) }
        div.scroll {
            table {
                tr { @for heading in HEADINGS { th { (heading) } } th {} }
                @for cells in found[shown.clone()].iter().map(|acl| cells(acl)) {
                    @let parameters: Vec<_> = PARAMETERS.into_iter().zip(cells.iter().map(String::as_str)).collect();
                    tr { @for cell in &cells { td { (cell) } } td.actions { (offer.link_as("Remove", &REMOVE, &parameters)) } }
                }
            }
        }
        (pager(query, &shown, found.len()))
    }
}
