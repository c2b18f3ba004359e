//! The list of client quotas.

use crate::console::actions::Offer;
use crate::console::actions::quotas::{DELETE, PARTS, SET};
use crate::console::page_elements::{bytes, filter, pager, rows_of_page, table};
use crate::request::Params;
use coreline_security::quota::{EntityPart, QuotaEntity, QuotaKey, Quotas};
use maud::{Html, html};

/// Stands for each user, client id or address that has no quota of its own, as in Kafka.
pub(in crate::console) const DEFAULT: &str = "<default>";

pub(in crate::console) fn in_words(key: QuotaKey, value: f64) -> String {
    match key {
        QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate => format!("{}/s", bytes(value as u64)),
        QuotaKey::RequestPercentage => format!("{value} %"),
        _ => format!("{value}/s"),
    }
}

fn names(entity: &QuotaEntity) -> [&str; 3] {
    [&entity.user, &entity.client_id, &entity.ip].map(|part| match part {
        None => "",
        Some(EntityPart::Default) => DEFAULT,
        Some(EntityPart::Named(name)) => name,
    })
}

pub(super) fn list(quotas: &Quotas, query: &Params, offer: Offer<'_>) -> Html {
    let all =
        quotas.iter().flat_map(|(entity, limits)| limits.iter().map(|(key, limit)| (names(entity), *key, limit.get())));
    let found: Vec<_> =
        all.filter(|(names, ..)| names.iter().any(|name| name.contains(query.get("q").unwrap_or_default()))).collect();
    let shown = rows_of_page(query, found.len());
    let rows = found[shown.clone()].iter().map(|(names, key, limit)| {
        let (value, mut parameters) = (limit.to_string(), PARTS.into_iter().zip(*names).collect::<Vec<_>>());
        parameters.push(("quota", key.name()));
        let delete = offer.link_as("Delete", &DELETE, &parameters);
        parameters.push(("value", &value));
        let [user, client, ip] = names.map(|name| html! { (name) });
        [
            user,
            client,
            ip,
            html! { (key.name()) },
            html! { (in_words(*key, *limit)) },
            html! { (offer.link_as("Edit", &SET, &parameters)) (delete) },
        ]
    });
    html! {
        (filter(query, "Filter by user, client id or address"))
        p.links { (offer.link(&SET, &[])) }
        (table(["User", "Client id", "IP address", "Quota", "Limit per broker", ""], rows))
        (pager(query, &shown, found.len()))
    }
}
