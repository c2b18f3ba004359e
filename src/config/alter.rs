//! Validates changes of settings, and computes the new values.

use super::dynamic_key_stores::is_store_setting;
use super::find_key::{broker_key, named_key, topic_key};
use super::group::group_key;
use super::key_definition::{Definition, Kind};
use super::topic::{RETIRED_TOPIC_KEY, check_len};
use super::unknown_key_checks::is_accepted_unread;
use super::unsupported_kafka_keys::is_secret;
use super::value::{ConfigError, items, parse_value};
use super::{client_metrics, topic_policies};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::{CommandError, ErrorCode};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// An operation of IncrementalAlterConfigs (KIP-339).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AlterOperation {
    /// Sets the value.
    Set,
    /// Removes the value, so that the default holds again.
    Delete,
    /// Adds items to a list.
    Append,
    /// Removes items from a list.
    Subtract,
}

impl AlterOperation {
    /// Returns the operation with this number in the protocol.
    pub const fn from_wire(number: i8) -> Option<Self> {
        match number {
            0 => Some(Self::Set),
            1 => Some(Self::Delete),
            2 => Some(Self::Append),
            3 => Some(Self::Subtract),
            _ => None,
        }
    }

    /// Returns true if the new value depends on the current one.
    pub const fn changes_list(self) -> bool {
        matches!(self, Self::Append | Self::Subtract)
    }
}

/// The kind of resource whose settings change. Each has its own table of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// A topic.
    Topic,
    /// One broker, or all brokers.
    Broker,
    /// A group.
    Group,
    /// A subscription to client metrics.
    ClientMetrics,
}

impl Scope {
    /// Returns the code that Kafka returns for an invalid value.
    const fn invalid_value(self) -> ErrorCode {
        match self {
            Self::Topic | Self::Group | Self::ClientMetrics => ErrorCode::InvalidConfig,
            Self::Broker => ErrorCode::InvalidRequest,
        }
    }
}

fn definition(scope: Scope, key: &str) -> Result<&'static Definition, CommandError> {
    if let (Scope::Broker, Some(named)) = (scope, named_key(key)) {
        return Ok(named);
    }
    if scope == Scope::Broker && is_store_setting(key) {
        let message = "These security configs can be dynamically updated only per-listener using the listener prefix";
        return Err(CommandError::new(ErrorCode::InvalidRequest, format!("{message}: Set({key})")));
    }
    let found = match scope {
        Scope::Topic => topic_key(key).map(|t| &t.key),
        Scope::Broker => broker_key(key),
        Scope::Group => group_key(key),
        Scope::ClientMetrics => return client_metrics::key(key),
    };
    let unknown = |error: ConfigError| CommandError::new(ErrorCode::InvalidConfig, error.to_string());
    let found = found.map_err(unknown)?;
    if !found.dynamic {
        let message = format!("Cannot update these configs dynamically: Set({key})");
        return Err(CommandError::new(ErrorCode::InvalidRequest, message));
    }
    Ok(found)
}

/// Applies operations to the resource's own values. Returns each changed key with its new value, `None` if it was removed.
///
/// # Errors
/// The first invalid operation.
pub fn alter(
    scope: Scope,
    own: &BTreeMap<String, String>,
    operations: &[(String, AlterOperation, Option<String>)],
) -> Result<Vec<(String, Option<String>)>, CommandError> {
    let mut changes: BTreeMap<&str, Option<String>> = BTreeMap::new();
    let invalid = |message: String| CommandError::new(ErrorCode::InvalidRequest, message);
    let mut seen = BTreeSet::new();
    if let Some((key, ..)) = operations.iter().find(|(key, ..)| !seen.insert(key)) {
        return Err(invalid(format!("Error due to duplicate config keys: {key}")));
    }
    if let Some((key, ..)) = operations.iter().find(|(_, op, value)| *op != AlterOperation::Delete && value.is_none()) {
        return Err(invalid(format!("Null value not supported for : {key}")));
    }
    for (key, operation, value) in operations {
        if *operation == AlterOperation::Delete {
            // Unknown keys can be removed, too: an earlier version may have set them.
            changes.insert(key, None);
            continue;
        }
        let given = value.as_deref().unwrap_or_default();
        let is_unread = match scope {
            Scope::Broker => is_accepted_unread(key, given),
            Scope::Topic => key == RETIRED_TOPIC_KEY,
            Scope::Group | Scope::ClientMetrics => false,
        };
        if *operation == AlterOperation::Set && is_unread {
            // Automation sets such keys, and reads them back. A secret that nothing uses or shows is not worth storing.
            check_len(given).map_err(|error| CommandError::new(ErrorCode::InvalidConfig, error.to_string()))?;
            changes.insert(key, (!is_secret(key)).then(|| given.to_owned()));
            continue;
        }
        let known = definition(scope, key)?;
        // As in Kafka, lists without an own value start from the key's default, not from the broker's value.
        let now = own.get(key).map(String::as_str).or(known.default).unwrap_or_default();
        let new = match operation {
            AlterOperation::Delete => unreachable!("handled above"),
            AlterOperation::Set => given.to_owned(),
            AlterOperation::Append | AlterOperation::Subtract if known.kind != Kind::List => {
                let word = if *operation == AlterOperation::Append { "APPEND" } else { "SUBTRACT" };
                let message = format!("Can't {word} to key {key} because its type is not LIST.");
                return Err(CommandError::new(ErrorCode::InvalidConfig, message));
            }
            AlterOperation::Append => appended(now, given),
            AlterOperation::Subtract => subtracted(now, given),
        };
        check_len(&new).map_err(|error| CommandError::new(ErrorCode::InvalidConfig, error.to_string()))?;
        if scope == Scope::ClientMetrics {
            client_metrics::check(key, &new)?;
        }
        if scope == Scope::Broker && topic_policies::is_key(key) {
            topic_policies::check(key, &new)
                .map_err(|why| CommandError::new(ErrorCode::InvalidConfig, format!("{key}: {why}")))?;
        }
        parse_value(key, known.kind, known.rule, &new)
            .map_err(|error| CommandError::new(scope.invalid_value(), error.to_string()))?;
        changes.insert(key, Some(new));
    }
    Ok(changes.into_iter().map(|(key, value)| (key.to_owned(), value)).collect())
}

fn appended(now: &str, more: &str) -> String {
    let mut all: Vec<&str> = items(now).collect();
    let mut seen: BTreeSet<&str> = all.iter().copied().gather();
    all.extend(items(more).filter(|item| seen.insert(item)));
    all.join(",")
}

fn subtracted(now: &str, less: &str) -> String {
    let gone: BTreeSet<&str> = items(less).gather();
    items(now).filter(|item| !gone.contains(item)).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(
        scope: Scope,
        key: &str,
        operation: AlterOperation,
        value: Option<&str>,
    ) -> Result<Option<String>, ErrorCode> {
        let operations = [(key.to_owned(), operation, value.map(str::to_owned))];
        alter(scope, &BTreeMap::new(), &operations).map(|mut c| c.remove(0).1).map_err(|r| r.code)
    }

    /// Comparing each item with all others would take 5 billion steps.
    #[test]
    fn a_list_of_100_000_items_is_appended_and_subtracted() {
        let list = (0..100_000).map(|n| n.to_string()).collect::<Vec<_>>().join(",");
        assert_eq!(appended("0,1", &list), list);
        assert_eq!(subtracted(&list, &list[2..]), "0");
    }

    #[test]
    fn invalid_changes_are_refused() {
        use AlterOperation::{Append, Delete, Set};
        let table = [
            (Scope::Topic, "segment.bytes", Set, Some("2097152"), Ok(Some("2097152".to_owned()))),
            (Scope::Topic, "segment.bytes", Delete, None, Ok(None)),
            (Scope::Topic, "segment.bytes", Set, Some("many"), Err(ErrorCode::InvalidConfig)),
            (Scope::Topic, "segment.bytes", Set, None, Err(ErrorCode::InvalidRequest)),
            (Scope::Topic, "segment.bytes", Append, Some("1"), Err(ErrorCode::InvalidConfig)),
            (Scope::Topic, "no.such", Set, Some("1"), Err(ErrorCode::InvalidConfig)),
            (Scope::Broker, "message.max.bytes", Set, Some("5"), Ok(Some("5".to_owned()))),
            (Scope::Broker, "node.id", Set, Some("5"), Err(ErrorCode::InvalidRequest)),
            (Scope::Broker, "message.max.bytes", Set, Some("x"), Err(ErrorCode::InvalidRequest)),
            (Scope::Broker, "no.such", Set, Some("x"), Err(ErrorCode::InvalidConfig)),
            (Scope::Broker, "log.cleaner.threads", Set, Some("2"), Ok(Some("2".to_owned()))),
            (Scope::Broker, "zookeeper.ssl.keystore.password", Set, Some("secret"), Ok(None)),
            (Scope::Broker, "log.cleaner.enable", Set, Some("true"), Ok(Some("true".to_owned()))),
            (Scope::Broker, "log.cleaner.enable", Set, Some("false"), Err(ErrorCode::InvalidConfig)),
            (Scope::Topic, "log.cleaner.threads", Set, Some("2"), Err(ErrorCode::InvalidConfig)),
            (Scope::Topic, "no.such", Delete, None, Ok(None)),
            (Scope::Topic, "coreline.validate.compressed", Set, Some("true"), Ok(None)),
            (Scope::Group, "consumer.session.timeout.ms", Set, Some("50000"), Ok(Some("50000".to_owned()))),
            (Scope::Group, "consumer.session.timeout.ms", Set, Some("0"), Err(ErrorCode::InvalidConfig)),
            (Scope::Group, "segment.bytes", Set, Some("1"), Err(ErrorCode::InvalidConfig)),
            (Scope::Broker, "node.id", Delete, Some("ignored"), Ok(None)),
        ];
        for (scope, key, operation, value, expected) in table {
            assert_eq!(run(scope, key, operation, value), expected, "{key} {operation:?}");
        }
        let twice = [("segment.ms".to_owned(), Delete, None), ("segment.ms".to_owned(), Delete, None)];
        assert_eq!(alter(Scope::Topic, &BTreeMap::new(), &twice).map_err(|r| r.code), Err(ErrorCode::InvalidRequest));
    }

    #[test]
    fn lists_grow_and_shrink() {
        assert_eq!(appended("a, b", "b,c"), "a,b,c");
        assert_eq!(subtracted("a,b,c", "b"), "a,c");
        assert_eq!(appended("", "x"), "x");
    }

    #[test]
    fn an_unset_list_starts_from_its_default() {
        use AlterOperation::{Append, Subtract};
        for (scope, key) in [(Scope::Topic, "cleanup.policy"), (Scope::Broker, "log.cleanup.policy")] {
            assert_eq!(run(scope, key, Append, Some("compact")), Ok(Some("delete,compact".to_owned())));
            let own = BTreeMap::from([(key.to_owned(), "compact".to_owned())]);
            let less = [(key.to_owned(), Subtract, Some("delete".to_owned()))];
            assert_eq!(alter(scope, &own, &less), Ok(vec![(key.to_owned(), Some("compact".to_owned()))]));
        }
    }
}
