//! Writes a state as a file. The order is fixed, so that the files of two days or two clusters can be compared line by line.

use crate::read::{PREFIX, RESOURCES};
use crate::state::{Prefixes, Quotas, Settings, State, Topic};
use crate::yaml::{self, Node, Value};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_security::Acl;
use coreline_security::acl_binding::{Operation, PatternKind, Permission, ResourceKind, WILDCARD};
use coreline_security::quota::EntityPart;
use std::collections::{BTreeMap, BTreeSet};

/// Writes YAML.
pub fn to_yaml(state: &State, prefixes: &Prefixes) -> String {
    let claimed: Vec<String> = prefixes.0.iter().map(|prefix| quoted(prefix)).collect();
    let mut lines = vec![
        "# The beginnings of the names that 'coreline apply --prune' may delete. \"\" claims everything.".to_owned(),
        format!("prefixes: [{}]", claimed.join(", ")),
    ];
    let topics = |all: &BTreeMap<String, Topic>| all.iter().flat_map(|(key, one)| topic(key, one)).collect();
    let role = |(role, users): (&String, &BTreeSet<String>)| {
        block(&name(role), "[]", users.iter().map(|user| format!("- {}", name(user))).collect())
    };
    for (heading, empty, body) in [
        ("settings", "{}", state.settings.as_ref().map(settings)),
        ("topics", "{}", state.topics.as_ref().map(topics)),
        ("roles", "{}", state.roles.as_ref().map(|roles| roles.iter().flat_map(role).collect())),
        ("acls", "[]", state.acls.as_ref().map(acls)),
        ("quotas", "[]", state.quotas.as_ref().map(quotas)),
    ] {
        if let Some(body) = body {
            lines.push(String::new());
            lines.extend(block(heading, empty, body));
        }
    }
    lines.join("\n") + "\n"
}

/// Writes the same as JSON, which is YAML, too.
///
/// # Errors
/// It is too large to be read again.
pub fn to_json(state: &State, prefixes: &Prefixes) -> Result<serde_json::Value, Error> {
    fn convert(node: &Node) -> serde_json::Value {
        match &node.value {
            Value::Null => serde_json::Value::Null,
            Value::Text { text, is_quoted } => {
                let typed = serde_json::from_str::<serde_json::Value>(text).ok();
                typed.filter(|typed| !is_quoted && *text == format!("{typed}")).unwrap_or_else(|| text.as_str().into())
            }
            Value::List(items) => items.iter().map(|item| convert(item)).collect(),
            Value::Map(entries) => serde_json::Value::Object(
                entries.iter().map(|entry| (entry.key.clone(), convert(&entry.node))).gather(),
            ),
        }
    }
    yaml::parse(&to_yaml(state, prefixes)).map(|root| convert(&root)).map_err(|problem| problem.message.into())
}

/// Returns a heading with its indented body.
fn block(heading: &str, empty: &str, body: Vec<String>) -> Vec<String> {
    let first = if body.is_empty() { format!("{heading}: {empty}") } else { format!("{heading}:") };
    std::iter::once(first).chain(body.into_iter().map(|line| format!("  {line}"))).collect()
}

/// Returns lines as one item of a list.
fn item(lines: Vec<String>) -> impl Iterator<Item = String> {
    lines.into_iter().enumerate().map(|(index, line)| format!("{} {line}", if index == 0 { '-' } else { ' ' }))
}

fn settings(all: &Settings) -> Vec<String> {
    let value = |text: &str| {
        let is_number = text.parse::<f64>().is_ok_and(f64::is_finite);
        if is_number || ["true", "false"].contains(&text) { text.to_owned() } else { name(text) }
    };
    all.iter().map(|(key, text)| format!("{}: {}", name(key), value(text))).collect()
}

fn topic(key: &str, topic: &Topic) -> Vec<String> {
    let mut body = Vec::from_iter(topic.partitions.map(|count| format!("partitions: {count}")));
    body.extend(topic.replication_factor.map(|factor| format!("replication-factor: {factor}")));
    if !topic.config.is_empty() {
        body.extend(block("config", "{}", settings(&topic.config)));
    }
    block(&name(key), "{}", body)
}

/// ACLs that differ only in their operation share an entry.
fn acls(all: &BTreeSet<Acl>) -> Vec<String> {
    let mut entries = BTreeMap::<Acl, Vec<Operation>>::new();
    for acl in all {
        entries.entry(Acl { operation: Operation::All, ..acl.clone() }).or_default().push(acl.operation);
    }
    let entry = |(acl, operations): (Acl, Vec<Operation>)| {
        let permission = if acl.permission == Permission::Allow { "allow" } else { "deny" };
        let resource = if acl.resource == ResourceKind::Cluster { "true".to_owned() } else { name(&acl.name) };
        let mut lines = vec![
            format!("{permission}: {}", name(&acl.principal.to_string())),
            format!("operations: {operations:?}"),
            format!("{}: {resource}", resource_key(&acl)),
        ];
        lines.extend((acl.host != WILDCARD).then(|| format!("host: {}", name(&acl.host))));
        item(lines)
    };
    entries.into_iter().flat_map(entry).collect()
}

/// Returns the key of an ACL's resource, such as `topic-prefix`.
pub(crate) fn resource_key(acl: &Acl) -> String {
    let (key, _) = RESOURCES.into_iter().find(|(_, kind)| *kind == acl.resource).expect("every kind has a key");
    format!("{key}{}", if acl.pattern == PatternKind::Prefixed { PREFIX } else { "" })
}

fn quotas(all: &Quotas) -> Vec<String> {
    let mut lines = Vec::new();
    for (entity, limits) in all {
        let parts = [("user", &entity.user), ("client-id", &entity.client_id), ("ip", &entity.ip)];
        let parts = parts.into_iter().filter_map(|(key, part)| match part.as_ref()? {
            EntityPart::Default => Some(format!("default-{key}: true")),
            EntityPart::Named(text) => Some(format!("{key}: {}", name(text))),
        });
        lines.extend(item(
            parts.chain(limits.iter().map(|(key, limit)| format!("{}: {}", key.name(), limit.get()))).collect(),
        ));
    }
    lines
}

/// Writes a text so that every YAML parser takes it for that text.
fn name(text: &str) -> String {
    let is_plain = text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && !text.ends_with(':')
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "_.-:/=,@".contains(c))
        && !["null", "true", "false", "yes", "no", "on", "off", "y", "n"]
            .iter()
            .any(|word| word.eq_ignore_ascii_case(text));
    if is_plain { text.to_owned() } else { quoted(text) }
}

fn quoted(text: &str) -> String {
    let escaped = text.chars().map(|c| match c {
        '"' | '\\' => format!("\\{c}"),
        _ if c == ' ' || c.is_ascii_graphic() || c.is_alphanumeric() => c.to_string(),
        '\0'..='\u{ffff}' => format!("\\u{:04x}", u32::from(c)),
        _ => format!("\\U{:08x}", u32::from(c)),
    });
    format!("\"{}\"", escaped.collect::<String>())
}
