//! The schema registry without I/O: records of the topic `_schemas` go in, answers of the REST interface come out. The
//! records and the interface are those that other registries and their clients use.
//!
//! ```text
//! records of _schemas ─▶ Registry::apply
//! a REST request ─▶ Registry::decide ─▶ an answer, or records to write and the answer that follows
//! ```
//!
//! | file | job |
//! | --- | --- |
//! | `schema` | types of schemas, compatibility levels, modes, errors: the words of the interface |
//! | `rest` | requests and answers |
//! | `json_text` | the tokens of JSON, as they are written |
//! | `tree_size` | how much memory a JSON body would take |
//! | `schema_memory_limit` | the memory of all parsed schemas |
//! | `required_rights` | which rights a request needs |
//! | `records` | the records of the topic |
//! | `subject` | names of subjects and contexts |
//! | `contract` | metadata and rule sets |
//! | `guid` | the GUID of a schema |
//! | `state` | all subjects and schemas, and their merge with the local logs of clusters that share `_schemas` |
//! | `requests` | what each request leads to |
//! | `wire` | how a record's key or value names its schema |
//! | `formats` | Avro, JSON Schema and Protobuf: what is valid, and which schemas can read each other's records |
//!
//! `src/web/registry` reads and writes the topic, and serves the interface.

mod contract;
mod errors;
pub mod formats;
mod guid;
pub mod json_text;
pub mod records;
mod requests;
pub mod required_rights;
pub mod rest;
pub mod schema;
mod schema_memory_limit;
mod state;
mod subject;
#[cfg(test)]
mod tests;
mod tree_size;
pub mod wire;

pub use records::TopicRecord;
pub use requests::Decision;
pub use schema::{Compatibility, Mode, Reference, RestError, SchemaId, SchemaType};
pub use schema_memory_limit::{Budget, Counted};
pub use state::{Log, Registry, SchemaKey};
