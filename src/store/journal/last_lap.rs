//! A note about the newest lap of a journal, outside of the journal's directory. It reveals at startup that this
//! directory, or the file of a lap that is needed, is missing or truncated.
//!
//! `journal-laps/shard-0003` is one frame in the journal's format. The frame's lap is the newest lap, its sequence is
//! the number of that lap's file, and its only entry is the first lap that is needed. It is overwritten in place before
//! the first frame of each lap, that is, before a file is reused.
//!
//! The 8 bytes of the entry's data are two u32: the length of that file in blocks, and the number of frames in the lap
//! before. Each is 0 if it is unknown. Releases before 0.6.0 write no data, and ignore it.
//!
//! After a clean shutdown its lap is 0, and the entry is the newest lap: neither that one nor any before it is needed.
//! The next process removes the clean mark, and may be killed before it writes to this journal. Without the note, all
//! frames in the files would count again then, also those of partitions that another shard has had since.

use crate::types::StoreError;
use bytes::Bytes;
use coreline_formats::log::journal::{Entry, FrameBuilder, Lap, decode_frame};
use coreline_io::{BLOCK, File, IoErrorKind, IoResult, OpenOptions, Runtime};
use std::path::{Path, PathBuf};

const DIRECTORY: &str = "journal-laps";

/// The newest lap.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct NewestLap {
    pub(crate) lap: Lap,
    /// The number of the lap's file.
    pub(crate) file: usize,
    /// The first lap that is needed. After a clean shutdown: the newest lap, which is not.
    pub(crate) live_from: Lap,
    /// The file was durably at least this long before the lap began. A multiple of [`BLOCK`].
    pub(crate) file_bytes: u64,
    /// The lap before has at least this many frames, all of them durable.
    pub(crate) frames_before: u64,
}

impl NewestLap {
    /// Returns the note of a clean shutdown.
    fn over(newest: Lap) -> Self {
        Self { live_from: newest, ..Self::default() }
    }

    /// Returns true after a clean shutdown: no lap was begun since.
    pub(crate) fn is_over(self) -> bool {
        self.lap == Lap::default()
    }
}

/// Returns the directory with the notes of all shards.
pub(crate) fn directory(data_dir: &Path) -> PathBuf {
    data_dir.join(DIRECTORY)
}

/// Returns the path of the note about the journal in `dir`, which is `journal/shard-0003` in the data directory.
fn path(dir: &Path) -> PathBuf {
    let data_dir = dir.parent().and_then(Path::parent).expect("a journal is two levels below the data directory");
    directory(data_dir).join(dir.file_name().expect("a journal's directory has a name"))
}

/// Returns the note about the journal in `dir`, if there is one.
pub(crate) async fn read(rt: &Runtime, dir: &Path) -> Result<Option<NewestLap>, StoreError> {
    let path = path(dir);
    let bytes = match rt.read_file(&path).await {
        Ok(bytes) => bytes,
        Err(error) if error.kind == IoErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(StoreError::io("read which lap of the journal was begun last")(error)),
    };
    let said = decode_frame(&bytes.into()).and_then(|(header, entries)| match entries[..] {
        [Entry::LiveFrom { lap: live_from, frames_before: data }] => {
            let data = data.unwrap_or(0);
            Some(NewestLap {
                lap: header.lap,
                file: usize::try_from(header.sequence).ok()?,
                live_from,
                file_bytes: (data >> 32) * BLOCK as u64,
                frames_before: data & u64::from(u32::MAX),
            })
        }
        _ => None,
    });
    said.map(Some).ok_or_else(|| {
        StoreError::Corrupt(format!(
            "{} is corrupt, so lost journal files could go unnoticed. It has no records: check the disk, and remove the file",
            path.display()
        ))
    })
}

/// Records that a lap begins. The note is durable when this returns. If there is no disk space to create it, the
/// journal continues without one.
pub(super) async fn begin(rt: &Runtime, dir: &Path, begun: NewestLap) -> IoResult<()> {
    write(rt, &path(dir), begun).await
}

/// Records that nothing of the journal is needed any more, up to its newest lap. Writes the note even if it says so
/// already: a killed process may have left it unsynced, and a power loss would bring back the previous one. Without
/// disk space to create it, there is none.
pub(crate) async fn end(rt: &Runtime, dir: &Path, newest: Lap) -> IoResult<()> {
    write(rt, &path(dir), NewestLap::over(newest)).await
}

/// Removes the notes about laps that are needed. Those of clean shutdowns stay.
pub(crate) async fn forget_needed(rt: &Runtime, data_dir: &Path) -> IoResult<()> {
    let notes = directory(data_dir);
    let entries = match rt.list_dir(&notes).await {
        Err(error) if error.kind == IoErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        match read(rt, &data_dir.join("journal").join(&entry.name)).await {
            Ok(Some(begun)) if !begun.is_over() => rt.remove_file(&notes.join(&entry.name)).await?,
            Err(StoreError::Io { source, .. }) => return Err(source),
            // A corrupt note stays, and is named when its journal is opened.
            _ => {}
        }
    }
    rt.sync_dir(&notes).await
}

async fn write(rt: &Runtime, path: &Path, begun: NewestLap) -> IoResult<()> {
    match rt.open(path, OpenOptions::default()).await {
        Ok(file) => overwrite(&file, begun).await,
        Err(error) if error.kind == IoErrorKind::NotFound => make(rt, path, note(begun).to_vec()).await,
        Err(error) => Err(error),
    }
}

fn note(begun: NewestLap) -> Bytes {
    let mut frame = FrameBuilder::default();
    let half = |number: u64| number.min(u64::from(u32::MAX));
    let data = (half(begun.file_bytes / BLOCK as u64) << 32) | half(begun.frames_before);
    frame.push(&Entry::LiveFrom { lap: begun.live_from, frames_before: Some(data) });
    frame.finish(begun.lap, begun.file as u64).bytes
}

/// The old and the new note differ in one sector only, so a crash leaves one of them whole.
async fn overwrite(file: &File, begun: NewestLap) -> IoResult<()> {
    file.write_at(0, &[note(begun)]).await?;
    file.sync_data().await
}

async fn make(rt: &Runtime, path: &Path, note: Vec<u8>) -> IoResult<()> {
    let directory = path.parent().expect("a file in a directory");
    let made = async {
        rt.create_dir_all(directory).await?;
        rt.write_file_atomic(path, &note).await?;
        rt.sync_dir(directory.parent().expect("the data directory")).await
    };
    match made.await {
        Err(error) if error.kind == IoErrorKind::StorageFull => {
            tracing::debug!("the newest lap of a journal could not be recorded: {error}");
            Ok(())
        }
        made => made,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_io::sim::{CrashKind, SimNode, SimOptions, SimWorld};

    #[test]
    fn an_end_that_a_killed_process_left_unsynced_is_durable_once_it_is_noted_again() {
        let dir = Path::new(SimNode::DATA_DIR).join("journal/shard-0000");
        for seed in 0..32 {
            let world = SimWorld::new(seed, SimOptions::default());
            let node = world.node("a");
            let lap = Lap::default().next(7);
            world.block_on(async {
                let rt = node.runtime();
                let begun = NewestLap { lap, file_bytes: 64 << 20, frames_before: 9, ..NewestLap::default() };
                begin(&rt, &dir, begun).await.expect("written");
                assert_eq!(read(&rt, &dir).await.expect("read"), Some(begun));
                let file = rt.open(&path(&dir), OpenOptions::default()).await.expect("the note");
                file.write_at(0, &[note(NewestLap::over(lap))]).await.expect("written, not synced");
            });
            node.crash_by(CrashKind::Kill);
            node.restart();
            world.block_on(async { end(&node.runtime(), &dir, lap).await.expect("noted") });
            node.crash_by(CrashKind::PowerLoss);
            node.restart();
            world.block_on(async {
                assert_eq!(read(&node.runtime(), &dir).await.expect("read"), Some(NewestLap::over(lap)), "seed {seed}");
            });
        }
    }
}
