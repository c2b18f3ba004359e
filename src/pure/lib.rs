//! The formats and decisions of Coreline. These modules have no I/O, clock or randomness: they take time and random
//! numbers as arguments, and return what is to be done. The store and the broker drive them.

pub mod balance;
pub mod config;
pub mod controller;
pub mod coordinator;
pub mod cow_map;
pub mod disks;
pub mod error_code;
pub mod fair_share;
pub mod groups;
pub mod id_map;
pub mod ids;
pub mod latency;
pub mod log;
pub mod metrics;
pub mod mirror;
pub mod pattern;
pub mod protocol;
pub mod replication;
pub mod security;
pub mod share;
pub mod stalls;
pub mod telemetry;
pub mod traffic;
pub mod transactions;
