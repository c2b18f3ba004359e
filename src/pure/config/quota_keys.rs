//! The configuration keys about quotas and the number of connections. The quotas of clients themselves are in the
//! metadata.

use super::broker_defaults::BROKER_KEYS;
use super::kafka_keys::key_of_listener;
use super::key_definition::{Definition, Kind, Rule};

const NO_LIMIT: &str = "2147483647";

const fn number(name: &'static str, default: &'static str, least: i64, doc: &'static str) -> Definition {
    Definition { name, kind: Kind::Int, default: Some(default), rule: Rule::AtLeast(least), dynamic: false, doc }
}

/// The keys.
pub(super) const QUOTA_KEYS: &[Definition] = &[
    number(
        "max.connections.per.ip",
        NO_LIMIT,
        0,
        "Largest number of connections from one address. Further ones are closed. 0 needs max.connections.per.ip.overrides.",
    ),
    Definition {
        name: "max.connections.per.ip.overrides",
        kind: Kind::String,
        default: Some(""),
        rule: Rule::AddressLimits,
        dynamic: false,
        doc: "The same for single addresses. Host names are not looked up.",
    },
    number(
        "max.connection.creation.rate",
        NO_LIMIT,
        1,
        "Largest number of new connections per second; further ones wait. Also as listener.name.NAME.max.connection.creation.rate for one listener.",
    ),
    number(
        "quota.window.num",
        "11",
        1,
        "After a pause, a client may use at once what its quota allows in all these windows but one.",
    ),
    number("quota.window.size.seconds", "1", 1, "Length of such a window."),
    number(
        "controller.quota.window.num",
        "11",
        1,
        "The same for the quota controller_mutation_rate, which allows as much as in all its windows.",
    ),
    number("controller.quota.window.size.seconds", "1", 1, "Length of such a window."),
];

/// The keys that single listeners can have, too.
const OF_LISTENERS: [&str; 2] = ["max.connections", "max.connection.creation.rate"];

/// Returns the definition of `listener.name.NAME.KEY`, if the key is one of the limits that single listeners have.
pub(super) fn listener_limit(key: &str) -> Option<&'static Definition> {
    let name = key_of_listener(key).filter(|name| OF_LISTENERS.contains(name))?;
    BROKER_KEYS.iter().find(|d| d.name == name)
}
