//! The metadata and the rule set of a schema, which together with it form a data contract. Clients execute the rules. The
//! registry validates their structure, merges them with configured defaults and overrides, and otherwise keeps the JSON as it came.

use super::schema::RestError;
use coreline_formats::cold::{Gather, Order};
use serde_json::{Map, Value};
use std::collections::BTreeSet;

/// The property of metadata that repeats the version number. With it, equal schemas can be different versions.
pub(super) const VERSION_PROPERTY: &str = "confluent:version";

const DATA_MODES: [&str; 3] = ["WRITE", "READ", "WRITEREAD"];

/// The lists of a rule set, each with the modes that its rules may have.
const RULE_LISTS: [(&str, [&str; 3]); 3] = [
    ("migrationRules", ["UPGRADE", "DOWNGRADE", "UPDOWN"]),
    ("domainRules", DATA_MODES),
    ("encodingRules", DATA_MODES),
];

/// The kind and the mode of a rule that has none.
pub(super) const RULE_DEFAULTS: [(&str, &str); 2] = [("kind", "TRANSFORM"), ("mode", "WRITEREAD")];

/// Returns the items of an array; nothing for any other value.
pub(super) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Returns all rules of a rule set, in the order of its lists.
pub(super) fn rules(rule_set: &Value) -> impl Iterator<Item = &Value> {
    RULE_LISTS.iter().flat_map(|(list, _)| items(&rule_set[list]))
}

fn is_scalar(value: &Value) -> bool {
    value.is_string() || value.is_number() || value.is_boolean()
}

fn is_list(value: &Value) -> bool {
    value.is_null() || value.as_array().is_some_and(|items| items.iter().all(is_scalar))
}

fn is_map(value: &Value, is_entry: fn(&Value) -> bool) -> bool {
    value.is_null() || value.as_object().is_some_and(|entries| entries.values().all(is_entry))
}

/// Checks that clients can read metadata. `name` is its field in the request.
pub(super) fn check_metadata(name: &str, metadata: &Value) -> Result<(), RestError> {
    let why = if !metadata.is_object() {
        ": expected an object"
    } else if !is_map(&metadata["tags"], is_list) {
        ".tags: expected an object with arrays of strings"
    } else if !is_map(&metadata["properties"], is_scalar) {
        ".properties: expected an object with strings"
    } else if !is_list(&metadata["sensitive"]) {
        ".sensitive: expected an array of strings"
    } else {
        return Ok(());
    };
    Err(RestError::new(422, format!("{name}{why}")))
}

/// Checks that clients can read a rule set. `name` is its field in the request.
pub(super) fn check_rule_set(name: &str, rule_set: &Value) -> Result<(), RestError> {
    if !rule_set.is_object() {
        return Err(RestError::new(422, format!("{name}: expected an object")));
    }
    let mut names = BTreeSet::new();
    for (list, modes) in RULE_LISTS {
        let invalid = |why: String| Err(RestError::new(42210, format!("Invalid rule set: {name}.{list}: {why}")));
        if !rule_set[list].is_null() && !rule_set[list].is_array() {
            return invalid("expected an array of rules".to_owned());
        }
        for rule in items(&rule_set[list]) {
            let Some(name) = rule["name"].as_str().filter(|name| !name.is_empty()) else {
                return invalid("a rule has no name".to_owned());
            };
            if !names.insert(name) {
                return invalid(format!("two rules have the name {name}"));
            }
            for ((field, default), allowed) in RULE_DEFAULTS.into_iter().zip([&["TRANSFORM", "CONDITION"][..], &modes])
            {
                let value = if rule[field].is_null() { Some(default) } else { rule[field].as_str() };
                if !value.is_some_and(|value| allowed.contains(&value)) {
                    let (found, allowed) = (&rule[field], allowed.join(", "));
                    return invalid(format!("the rule {name} has the {field} {found}: expected one of {allowed}"));
                }
            }
            if !is_list(&rule["tags"]) || !is_map(&rule["params"], is_scalar) {
                return invalid(format!("the rule {name}: expected strings in the array tags and the object params"));
            }
        }
    }
    Ok(())
}

/// Merges two metadata or two rule sets. Where both have the same property, tagged path or name of a rule, `newer` wins.
pub(super) fn merge(older: Option<Value>, newer: Option<Value>) -> Option<Value> {
    let (mut merged, newer) = match (older, newer) {
        (Some(Value::Object(older)), Some(Value::Object(newer))) => (older, newer),
        (older, newer) => return newer.or(older),
    };
    let identity = |item: &Value| item.get("name").unwrap_or(item).to_string();
    for (field, value) in newer {
        match (merged.entry(field).or_insert(Value::Null), value) {
            (_, Value::Null) => {}
            (Value::Object(older), Value::Object(newer)) => older.extend(newer),
            (Value::Array(older), Value::Array(newer)) => {
                let replaced: BTreeSet<String> = newer.iter().map(identity).gather();
                older.retain(|item| !replaced.contains(&identity(item)));
                older.extend(newer);
            }
            (older, newer) => *older = newer,
        }
    }
    Some(merged.into())
}

/// Returns what remains of metadata or a rule set without the differences between clients: empty fields, defaults, the order of
/// tags, and the [version](VERSION_PROPERTY).
pub(super) fn essence(value: Value) -> Value {
    match value {
        Value::Object(fields) => {
            let is_default = |name: &str, value: &Value| {
                RULE_DEFAULTS.iter().any(|(field, default)| name == *field && value == default)
                    || name == "disabled" && value == false
            };
            let fields =
                fields.into_iter().filter(|(name, value)| name != VERSION_PROPERTY && !is_default(name, value));
            let fields = fields.map(|(name, value)| (name, essence(value))).filter(|(_, value)| !value.is_null());
            Some(fields.gather::<Map<String, Value>>()).filter(|fields| !fields.is_empty()).into()
        }
        Value::Array(mut items) => {
            // The sort is stable, so rules keep their order.
            items.order_by(|a, b| a.as_str().cmp(&b.as_str()));
            (!items.is_empty()).then(|| items.into_iter().map(essence).collect::<Value>()).into()
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn what_clients_could_not_read_is_refused() {
        let rule = |rule: Value| json!({ "domainRules": [rule] });
        for (rule_set, why) in [
            (json!({ "domainRules": {} }), "expected an array"),
            (rule(json!(7)), "has no name"),
            (json!({ "domainRules": [{ "name": "a" }], "encodingRules": [{ "name": "a" }] }), "two rules"),
            (rule(json!({ "name": "a", "mode": "UPGRADE" })), "WRITE, READ, WRITEREAD"),
            (json!({ "migrationRules": [{ "name": "a" }] }), "UPGRADE, DOWNGRADE, UPDOWN"),
            (rule(json!({ "name": "a", "kind": 1 })), "TRANSFORM, CONDITION"),
            (rule(json!({ "name": "a", "tags": "PII" })), "tags"),
        ] {
            let error = check_rule_set("ruleSet", &rule_set).expect_err(why);
            assert!(error.code == 42210 && error.message.contains(why), "{error}");
        }
        for (field, value) in
            [("tags", json!({ "a": 1 })), ("properties", json!({ "a": {} })), ("sensitive", json!("a"))]
        {
            let error = check_metadata("metadata", &json!({ field: value })).expect_err(field);
            assert!(error.message.starts_with(&format!("metadata.{field}: ")), "{error}");
        }
    }

    #[test]
    fn the_newer_rule_or_property_wins() {
        let older = json!({ "domainRules": [{ "name": "a" }, { "name": "b" }], "properties": { "a": "1", "b": "1" } });
        let newer = json!({ "domainRules": [{ "name": "a", "expr": "2" }], "properties": { "a": "2" } });
        let merged = json!({
            "domainRules": [{ "name": "b" }, { "name": "a", "expr": "2" }], "properties": { "a": "2", "b": "1" },
        });
        assert_eq!(merge(Some(older.clone()), Some(newer)), Some(merged));
        assert_eq!(merge(Some(older.clone()), None), Some(older));
    }

    #[test]
    fn clients_write_the_same_rules_differently() {
        let java =
            json!({ "domainRules": [{ "name": "a", "kind": "TRANSFORM", "disabled": false, "tags": ["A", "B"] }] });
        let python = json!({ "domainRules": [{ "name": "a", "tags": ["B", "A"], "doc": null }], "migrationRules": [] });
        assert_eq!(essence(java), essence(python));
        let ordered = |names: [&str; 2]| essence(json!({ "domainRules": names.map(|name| json!({ "name": name })) }));
        assert_ne!(ordered(["a", "b"]), ordered(["b", "a"]));
    }
}
