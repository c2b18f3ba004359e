//! Tells at startup whether records may be gone that were acknowledged without a sync (`coreline.durability=written`):
//! the machine has rebooted since the last process, and that one has not synced them when it stopped.
//!
//! ```text
//! journal/boot-id               in which start of the machine a member of a cluster last began to use the journals
//! journal/shard-0000/clean      the last process has closed this journal, and synced what is not named there
//! ```

use crate::recovery::clean_shutdown::{CLEAN_FILE, CleanMark};
use coreline_io::{IoErrorKind, IoResult, Runtime};
use std::path::Path;

const BOOT_FILE: &str = "boot-id";

/// Returns true if the records of the last process that were not synced may be gone. Call this before any journal is
/// opened. If the answer matters, call [`note_start_of_machine`] once everybody who needs it knows it.
///
/// # Errors
/// An I/O error. Then nothing is known.
pub async fn may_lack_unsynced(rt: &Runtime, data_dir: &Path) -> IoResult<bool> {
    let journal = data_dir.join("journal");
    let boot = rt.boot_id();
    match rt.read_file(&journal.join(BOOT_FILE)).await {
        Ok(known) if !boot.is_empty() && known == boot.as_bytes() => return Ok(false),
        Err(error) if error.kind != IoErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let shards = match rt.list_dir(&journal).await {
        Err(error) if error.kind == IoErrorKind::NotFound => return Ok(false),
        shards => shards?,
    };
    for shard in shards.iter().filter(|entry| entry.name.starts_with("shard-")) {
        match rt.read_file(&journal.join(&shard.name).join(CLEAN_FILE)).await {
            // A crash came before the last process, which has not read the partitions that the mark names.
            Ok(text) if CleanMark::decode(&text).is_some_and(|mark| mark.unsettled.is_empty()) => {}
            Err(error) if error.kind != IoErrorKind::NotFound => return Err(error),
            _ => return Ok(true),
        }
    }
    Ok(false)
}

/// Records that a process uses the journals in this boot of the machine: only another one loses what is not synced.
///
/// # Errors
/// An I/O error. Then the next startup may count as one after a power loss.
pub async fn note_start_of_machine(rt: &Runtime, data_dir: &Path) -> IoResult<()> {
    let journal = data_dir.join("journal");
    rt.create_dir_all(&journal).await?;
    rt.sync_dir(data_dir).await?;
    rt.write_file_atomic(&journal.join(BOOT_FILE), rt.boot_id().as_bytes()).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_io::sim::{CrashKind, SimNode, SimOptions, SimWorld};

    #[test]
    fn only_a_power_loss_with_open_journals_counts() {
        let world = SimWorld::new(1, SimOptions::default());
        let node = world.node("a");
        let data_dir = Path::new(SimNode::DATA_DIR);
        let shard = |number: usize| data_dir.join(format!("journal/shard-000{number}"));
        let may_lack = || world.block_on(may_lack_unsynced(&node.runtime(), data_dir)).expect("readable");
        let crash = |kind| {
            node.crash_by(kind);
            node.restart();
        };
        assert!(!may_lack(), "a new directory");
        world.block_on(note_start_of_machine(&node.runtime(), data_dir)).expect("noted");
        (0..2).for_each(|number| node.put_file(shard(number).join("000000.journal"), b"x"));
        crash(CrashKind::Kill);
        assert!(!may_lack(), "the machine has what was written");
        crash(CrashKind::PowerLoss);
        assert!(may_lack());
        crash(CrashKind::Kill);
        assert!(may_lack(), "nobody was told");
        for (marks, expected) in [(["1\n", ""], true), (["1\n", "1\nt-0\n"], true), (["1\n", "1\n"], false)] {
            for (number, mark) in marks.iter().enumerate().filter(|(_, mark)| !mark.is_empty()) {
                node.put_file(shard(number).join(CLEAN_FILE), mark.as_bytes());
            }
            assert_eq!(may_lack(), expected, "{marks:?}");
        }
        node.remove_path(shard(0).join(CLEAN_FILE));
        world.block_on(note_start_of_machine(&node.runtime(), data_dir)).expect("noted");
        assert!(!may_lack(), "everybody knows");
    }
}
