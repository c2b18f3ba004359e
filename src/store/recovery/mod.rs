//! Recovery at startup: reads the journal, then loads each partition when it is first used.
//!
//! | module | purpose |
//! | --- | --- |
//! | `journal_replay`, `journal_damage`, `journal_contents` | reads the journal, tells corruption from a torn write, keeps the records until they are loaded |
//! | `left_out_batches` | reads flushed records from the journal again, if the segments lack them |
//! | `clean_shutdown`, `power_loss`, `older_version` | how the last process ended, and what that invalidates |
//! | `load`, `load_queue` | loads a partition |
//! | `from_state` | a load that does not read the directory |
//! | `directory_files`, `log_end`, `segment_marks`, `missing_indexes` | a load that reads it |
//! | `unsynced_files` | makes durable what a load has accepted |
//! | `missing_records`, `missing_segments`, `gaps_between_segments`, `refused_partitions` | refuses a log that has lost records, and keeps its part of the journal |

pub(crate) mod clean_shutdown;
mod directory_files;
mod from_state;
mod gaps_between_segments;
pub(crate) mod journal_contents;
mod journal_damage;
pub(crate) mod journal_replay;
mod left_out_batches;
mod load;
mod load_queue;
mod log_end;
mod missing_indexes;
mod missing_records;
mod missing_segments;
pub(crate) mod older_version;
pub(crate) mod power_loss;
pub(crate) mod refused_partitions;
mod segment_marks;
mod unsynced_files;

use crate::commit::Committer;
use crate::common::Common;
use crate::recovery::journal_contents::JournalContents;
use crate::recovery::load_queue::Loads;
use crate::recovery::refused_partitions::RefusedRecords;
use crate::storage::Storage;
use std::rc::Rc;

/// Loads partitions from their files and from the journal.
pub(crate) struct Loader {
    common: Rc<Common>,
    storage: Rc<Storage>,
    commits: Rc<Committer>,
    contents: Rc<JournalContents>,
    refused: Rc<RefusedRecords>,
    loads: Loads,
}

impl Loader {
    pub(crate) fn new(
        common: &Rc<Common>,
        storage: &Rc<Storage>,
        commits: &Rc<Committer>,
        contents: &Rc<JournalContents>,
        refused: &Rc<RefusedRecords>,
    ) -> Rc<Self> {
        Rc::new(Self {
            common: Rc::clone(common),
            storage: Rc::clone(storage),
            commits: Rc::clone(commits),
            contents: Rc::clone(contents),
            refused: Rc::clone(refused),
            loads: Loads::new(common.options.unflushed_bytes_max),
        })
    }
}
