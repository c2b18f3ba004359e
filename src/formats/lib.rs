//! The vocabulary of all other crates: ids, errors, and the formats of Kafka's protocol and of the log. Nothing here
//! has I/O, a clock or randomness.

pub mod cold;
pub mod cow_map;
pub mod error;
pub mod error_code;
pub mod id_map;
pub mod ids;
pub mod internal_topics;
pub mod log;
pub mod pattern;
pub mod protobuf_wire;
pub mod protocol;
pub mod sealed;
pub mod text;

pub use error::{Error, ErrorKind};
