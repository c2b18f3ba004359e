//! Tests of the coordinator: the rules one by one, records, and a model with crashes.

mod admin;
mod batches;
mod classic;
mod harness;
mod model;
mod offsets;
mod records;
mod static_members;
mod survey;
mod transactions;
