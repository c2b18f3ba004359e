//! The audit log: who changed what, logged in, was denied, or used a topic. `src/docs/audit.md` describes it for users.
//!
//! ```text
//! any core, the HTTP side ─▶ Recorder ─▶ AuditLog: merges repeats, counts what has no room ─▶ Writer ─▶ __coreline_audit
//! ```
//!
//! | file | job |
//! | --- | --- |
//! | `event` | what an event holds, and the limits of its texts |
//! | `changes` | the changes that one request has made |
//! | `requests` | reads them from the APIs that change something outside the metadata |
//! | `offset_resets` | tells resets of offsets from the commits of consumers |
//! | `schema_records` | reads them from the records that a client writes to `_schemas` |
//! | `recorder` | makes events |
//! | `queue` | holds them until they are written, without ever making a request wait |
//! | `ocsf` | their JSON |
//! | `writer` | creates the topic, and appends to it |

mod changes;
mod event;
mod ocsf;
mod offset_resets;
mod queue;
mod recorder;
mod requests;
pub mod schema_records;
mod writer;

pub use changes::{Change, Changes};
pub use event::{Action, Actor, Status, Verb};
pub use offset_resets::{OffsetReset, ResetFilter};
pub use queue::AuditLog;
pub use recorder::{Login, Recorder, UsedTopics};
pub use requests::{Audited, record_markers};
pub use writer::{Destination, Writer};
