//! Recovery at a start: reads the journal, then loads each partition when it is first used.

pub(super) mod clean_shutdown;
mod directory_files;
pub(super) mod frame_reader;
pub(super) mod journal_contents;
pub(super) mod journal_damage;
pub(super) mod journal_replay;
pub(super) mod listed_segments;
pub(super) mod load;
pub(super) mod load_queue;
mod log_end;
mod missing_indexes;
mod missing_records;
pub(super) mod older_version;
pub(super) mod partition_states;
pub(super) mod power_loss;
pub(super) mod recovery_estimate;
pub(super) mod refused_partitions;
pub(super) mod request_line;
pub(super) mod segment_lists;
pub(super) mod segment_marks;
pub(super) mod shared_io;
pub(super) mod states_file;
pub(super) mod unsynced_files;
