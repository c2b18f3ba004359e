//! Which clients cause the load. Each core counts its requests in a [`ClientTable`] of bounded size, and a [`Summary`]
//! lists the heaviest clients and users of one core, or of several.
//!
//! The results are rates of the last 5 to 10 seconds, and not totals since startup: the table replaces clients, so the
//! difference between two totals would mean nothing.

mod client_table;
mod summary;

pub use client_table::{CLIENT_ID_BYTES_MAX, CLIENTS_MAX, Client, ClientTable, Slot, Transferred};
pub use summary::{ClientKey, Rates, Summary};

/// When clients are ranked, a request weighs as much as this many bytes. A client that floods a broker with small
/// requests is heavy, too.
pub const REQUEST_WEIGHT_BYTES: u64 = 1024;
