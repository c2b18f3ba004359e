//! Formats and state of a partition's log. Pure: no I/O and no clock; functions take bytes and return bytes and
//! decisions.

pub mod append_validation;
pub mod batch;
pub mod checked_lines;
pub mod compaction;
pub mod compression;
mod crc_combine;
pub mod fetched_batches;
pub mod group_commit_delay;
pub mod index;
pub mod journal;
pub mod known_gaps;
pub mod leader_epochs;
pub mod local_schema_logs;
pub mod log_config;
pub mod log_start;
pub mod new_records;
pub mod partition_metadata;
pub mod partition_state;
pub mod producer_state;
mod recompression;
mod record_numbers;
mod record_scan;
pub mod recovery_time;
pub mod retention;
pub mod rewrite_number;
pub mod salvage_command;
mod schema_check;
pub mod schema_ids;
pub mod segment;
pub mod segment_mark;
pub mod segment_roll;
mod stepped_decoder;
pub mod stepped_scan;
pub mod synthetic_batches;
pub mod transaction_verification;
pub mod txn_index;
pub mod txn_marker;

#[cfg(test)]
mod example_tests;
#[cfg(test)]
mod kafka_files_tests;
