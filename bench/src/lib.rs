//! A load generator for any Kafka-protocol broker.

pub mod load;

/// The client that the load generator uses, under the path that it was released with.
pub use coreline_connection as client;
