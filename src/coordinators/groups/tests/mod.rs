//! Tests of the coordinator: the rules one by one, records, and a model with crashes.

mod admin;
mod batches;
mod classic;
mod failed_groups;
mod harness;
mod long_steps;
mod membership_bed;
mod membership_records;
mod model;
mod offsets;
mod records;
mod share;
mod static_members;
mod streams;
mod streams_restarts;
mod streams_simulation;
mod survey;
mod transactions;
