//! The broker as a whole: it starts and stops a node, and answers the requests that carry no records. The path of a record is in
//! `coreline_node`, and the driver of the metadata in `coreline_controller`.
//!
//! | folder or file | job |
//! | --- | --- |
//! | `server` | a node's startup, run and shutdown over its cores |
//! | `open_listeners` | the sockets on which a node listens |
//! | `controller_service` | the controller listener, and the requests of other nodes and tools to it |
//! | `handlers` | one API per file |
//! | `features` | the list of features, and those that have no crate of their own |
//! | `disks` | the upkeep of disks: replicas that have left, lost records, and when a disk will be full |
//! | `http_link` | requests of the HTTP side of the node, which has threads of its own |
//! | `metrics` | the page of metrics, and health checks |
//! | `diagnostics` | log levels, and the files of a debug bundle |
//! | `self_test` | measures disks, and the network to other brokers |
//! | `telemetry` | collects and forwards client metrics |
//!
//! `src/testing/tidy.rs` holds the table of imports that are allowed between them.

mod controller_service;
pub mod diagnostics;
mod disks;
mod features;
mod handlers;
pub mod http_link;
pub mod metrics;
mod open_listeners;
pub mod self_test;
pub mod server;
mod telemetry;

pub use open_listeners::open_http_listener;
