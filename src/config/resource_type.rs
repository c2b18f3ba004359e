//! The types of resources that have settings, as in `ConfigResource.Type` of Kafka's clients.

/// A topic.
pub const TOPIC: i8 = 2;
/// A broker, or the defaults of all brokers.
pub const BROKER: i8 = 4;
/// The log levels of a node.
pub const BROKER_LOGGER: i8 = 8;
/// A subscription to the metrics of clients.
pub const CLIENT_METRICS: i8 = 16;
/// A group.
pub const GROUP: i8 = 32;
