//! The configuration keys about quotas and the number of connections. The quotas of clients themselves are in the
//! metadata.

use super::all_broker_keys::BROKER_KEYS;
use super::key_definition::{Definition, Kind, Rule};
use super::unsupported_kafka_keys::key_of_listener;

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
        "The maximum number of connections from one IP address. Additional connections are closed. A value of 0 requires max.connections.per.ip.overrides.",
    ),
    Definition {
        name: "max.connections.per.ip.overrides",
        kind: Kind::String,
        default: Some(""),
        rule: Rule::AddressLimits,
        dynamic: false,
        doc: "Overrides of max.connections.per.ip for individual IP addresses. Host names are not resolved.",
    },
    number(
        "max.connection.creation.rate",
        NO_LIMIT,
        1,
        "The maximum number of new connections per second. Additional connections are delayed. Use listener.name.NAME.max.connection.creation.rate to limit a single listener.",
    ),
    number(
        "quota.window.num",
        "11",
        1,
        "The number of sample windows for client quotas. After an idle period, a client may burst up to its quota for \
         all windows but one.",
    ),
    number("quota.window.size.seconds", "1", 1, "The duration of each sample window."),
    number(
        "controller.quota.window.num",
        "11",
        1,
        "The number of sample windows for the controller_mutation_rate quota. A client may burst up to its quota for \
         all windows.",
    ),
    number("controller.quota.window.size.seconds", "1", 1, "The duration of each sample window."),
];

/// The keys that single listeners can have, too.
const OF_LISTENERS: [&str; 2] = ["max.connections", "max.connection.creation.rate"];

/// Returns the definition of `listener.name.NAME.KEY`, if the key is one of the limits that single listeners have.
pub(super) fn listener_limit(key: &str) -> Option<&'static Definition> {
    let name = key_of_listener(key).filter(|name| OF_LISTENERS.contains(name))?;
    BROKER_KEYS.iter().find(|d| d.name == name)
}
