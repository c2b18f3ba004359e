//! Everything that the REST proxy does for each record or byte, without I/O. It is a crate of its own so that the release build
//! optimises it for speed, which would take too long for the HTTP server in `src/web` that calls it.
//!
//! ```text
//! produce:  body ─▶ v2, v3: parse ─▶ Draft ─▶ Delivery: batches for brokers ─▶ Outcome ─▶ v2, v3: write the response
//! consume:  fetched batches ─▶ Page: a JSON array, or server-sent events
//! ```
//!
//! | module | job |
//! | --- | --- |
//! | `error` | error responses, and their mapping from Kafka's error codes |
//! | `json` | reads JSON without building a tree |
//! | `record` | the formats of keys and values, and a record to produce |
//! | `v2`, `v3` | the produce requests and responses of each API version |
//! | `splitter` | finds the complete records in a stream of v3 requests |
//! | `produce_batching_and_retries` | divides records into batches, and finds those that a broker rejects |
//! | `page` | renders fetched records |
//! | `event_id` | the position of an event stream |

mod error;
pub mod event_id;
mod json;
pub mod page;
pub mod produce_batching_and_retries;
mod record;
pub mod splitter;
pub mod v2;
pub mod v3;

pub use error::{ApiError, code, quoted};
pub use json::compact;
pub use record::{Draft, Entry, Format, RECORDS_MAX, SchemaChoice, UsedSchema};
