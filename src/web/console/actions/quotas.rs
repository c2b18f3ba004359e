//! Sets and deletes client quotas.

use super::Control::{Choice, Given, Line};
use super::{Action, Command, Field, Input, Needs, Plan, conflict};
use crate::answer::Refusal;
use crate::console::Tab;
use crate::console::page_elements::address;
use crate::console::security::quotas::{DEFAULT, in_words};
use coreline_client::Admin;
use coreline_client::quotas::{parse_key, parse_quota};
use coreline_client::topic_changes::Mode;
use coreline_security::acl_binding::Operation;
use coreline_security::quota::{EntityPart, QuotaEntity};
use maud::html;

/// The parts of an entity. Parameters, flags and the protocol use the same names.
pub(in crate::console) const PARTS: [&str; 3] = ["user", "client-id", "ip"];
const KEYS: &[&str] = &[
    "producer_byte_rate",
    "consumer_byte_rate",
    "request_percentage",
    "controller_mutation_rate",
    "connection_creation_rate",
];

pub(in crate::console) static SET: Action = Action {
    name: "set-quota",
    title: "Set quota",
    done: "The quota was set.",
    tab: Tab::Security,
    needs: Needs::Cluster(Operation::AlterConfigs),
    fields: &[
        Field("user", "User", Line("a name, or <default>")),
        Field("client-id", "Client id", Line("a client.id, or <default>")),
        Field("ip", "IP address, only for connection_creation_rate", Line("an address, or <default>")),
        Field("quota", "Quota", Choice(KEYS)),
        Field("value", "Value", Line("such as 10MiB, or 50")),
    ],
    plan: |input| Box::pin(async move { plan(&input, true) }),
};

pub(in crate::console) static DELETE: Action = Action {
    name: "delete-quota",
    title: "Delete quota",
    done: "The quota was deleted.",
    tab: Tab::Security,
    needs: Needs::Cluster(Operation::AlterConfigs),
    fields: &[
        Field("user", "User", Given),
        Field("client-id", "Client id", Given),
        Field("ip", "IP address", Given),
        Field("quota", "Quota", Given),
    ],
    plan: |input| Box::pin(async move { plan(&input, false) }),
};

fn plan(input: &Input, sets: bool) -> Result<Plan, Refusal> {
    let part = |name: &str| if name == DEFAULT { EntityPart::Default } else { EntityPart::Named(name.to_owned()) };
    let [user, client_id, ip] = PARTS.map(|kind| input.form.get(kind).map(part));
    if ip.is_some() == (user.is_some() || client_id.is_some()) {
        return Err(Refusal::wrong("expected a user, a client id or both, or else an IP address"));
    }
    let (entity, quota) = (QuotaEntity { user, client_id, ip }, input.form.get("quota").unwrap_or_default());
    let key = parse_key(quota).map_err(|why| Refusal::wrong(format!("quota: {why}")))?;
    let value = sets.then(|| parse_quota(&format!("{quota}={}", input.form.get("value").unwrap_or_default().trim())));
    let value = value.transpose().map_err(|why| Refusal::wrong(format!("value: {why}")))?.map(|(_, value)| value);
    let before = input.image.security.quotas.of(&entity).and_then(|limits| limits.get(&key)).map(|limit| limit.get());
    if before == value {
        return Err(conflict(if sets { "this quota already has this value" } else { "this quota does not exist" }));
    }
    let words = |value: Option<f64>| value.map_or("none".to_owned(), |value| in_words(key, value));
    let effect = html! {
        p { "The " (key.name()) " of " strong.wrap { (entity.to_string()) } " will change from " (words(before)) " to " (words(value)) ". Each broker enforces quotas separately." }
    };
    let mut command = match value {
        Some(value) => Command::new("coreline quota set").argument(format_args!("{}={value}", key.name())),
        None => Command::new("coreline quota delete").argument(key.name()),
    };
    let mut parts = Vec::new();
    for (kind, name) in PARTS.into_iter().filter_map(|kind| Some((kind, input.form.get(kind)?))) {
        command = if name == DEFAULT { command.switch(&format!("default-{kind}")) } else { command.flag(kind, name) };
        parts.push((kind, if name == DEFAULT { String::new() } else { name.to_owned() }));
    }
    let apply = input.call(move |client| {
        Admin::new(client).change_quotas(
            parts.iter().map(|(kind, name)| (*kind, name.as_str())),
            &[(key.name(), value)],
            Mode::Apply,
        )
    });
    let plan = Plan::leading_to(address(&["console", "security", "quotas"], &[]), effect, command, apply);
    Ok(if sets {
        plan
    } else {
        plan.destroying("These clients will be limited only by a less specific quota, if there is one.", "delete")
    })
}
