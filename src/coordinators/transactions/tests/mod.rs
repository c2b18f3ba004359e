//! Tests of the coordinator: the responses to each version of the protocol, formats, and a model with crashes.

mod answers;
mod formats;
mod model;
mod requests;
mod test_bed;
