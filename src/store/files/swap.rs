//! The file operations that replace segments with a compacted one. The cleaner runs them, and a load repeats them after a
//! crash. `compaction/segment_replacement.rs` describes their order.

use crate::checkpoints::states::Invalidated;
use crate::files::PartitionFiles;
use crate::files::guard::WriteGuard;
use crate::types::StoreError;
use coreline_formats::log::compaction::Swap;
use coreline_formats::log::segment::{FileKind, file_name};
use coreline_io::{DirContents, DirEntry, IoError, IoErrorKind, IoResult};

impl PartitionFiles {
    pub(crate) async fn rename_cleaned(&self, guard: &WriteGuard<'_, Invalidated>, swap: &Swap) -> IoResult<()> {
        let dir = &guard.dir();
        for kind in FileKind::SEGMENT {
            let path = dir.join(file_name(swap.target(), kind));
            let cleaned = dir.join(format!("{}{}", file_name(swap.target(), kind), Swap::SUFFIX));
            let renamed = guard.rename(&cleaned, &path).await;
            self.forget(&path);
            ignore_missing(renamed)?;
        }
        Ok(())
    }

    pub(crate) async fn remove_replaced(&self, guard: &WriteGuard<'_, Invalidated>, swap: &Swap) -> IoResult<()> {
        let dir = &guard.dir();
        for base in &swap.replaced[1..] {
            for kind in FileKind::SEGMENT {
                let path = dir.join(file_name(*base, kind));
                self.forget(&path);
                ignore_missing(guard.remove(&path).await)?;
            }
        }
        self.sync_dir(dir).await
    }

    pub(crate) async fn end_swap(&self, guard: &WriteGuard<'_, Invalidated>) -> IoResult<()> {
        let dir = &guard.dir();
        ignore_missing(guard.remove(&dir.join(Swap::FILE)).await)?;
        self.sync_dir(dir).await
    }

    /// Called at a load: finishes a swap that had begun, and removes files that a cleaning left. Returns the
    /// directory's new entries if it changed any.
    pub(crate) async fn settle_compaction(
        &self,
        guard: &WriteGuard<'_, Invalidated>,
        contents: &DirContents,
    ) -> Result<Option<Vec<DirEntry>>, StoreError> {
        let dir = &guard.dir();
        let entries = &contents.entries;
        let begun = contents.has(Swap::FILE);
        let is_cleaned = |e: &&DirEntry| e.name.ends_with(Swap::SUFFIX);
        if !begun && !entries.iter().any(|e| is_cleaned(&e)) {
            return Ok(None);
        }
        if begun {
            let list = dir.join(Swap::FILE);
            let text = self.read(&list).await.map_err(StoreError::io("read the list of a swap"))?;
            let swap = std::str::from_utf8(&text).ok().and_then(Swap::decode).ok_or_else(|| {
                StoreError::Corrupt(format!("{}: expected a version, a count and base offsets", list.display()))
            })?;
            let rewrite = self.rewrite_number(dir, contents).await?;
            // An earlier release has changed the number without recording its swap.
            if let Some(known) =
                self.known_gaps(dir, contents).await?.filter(|known| known.rewrite == rewrite && rewrite != 0)
                && known.joined != swap.replaced
            {
                return Err(StoreError::Corrupt(format!(
                    "{} is corrupt: expected the base offsets {:?}, got {:?}. Stop the broker, and correct them",
                    list.display(),
                    known.joined,
                    swap.replaced
                )));
            }
            tracing::info!(dir = %dir.display(), segment = swap.target(), "completing an interrupted swap of a compacted segment");
            self.rename_cleaned(guard, &swap).await.map_err(StoreError::io("finish a swap"))?;
            self.remove_replaced(guard, &swap).await.map_err(|e| self.settle_failed(e))?;
            self.end_swap(guard).await.map_err(|e| self.settle_failed(e))?;
        }
        for entry in entries.iter().filter(is_cleaned) {
            let removed = ignore_missing(guard.remove(&dir.join(&entry.name)).await);
            removed.map_err(StoreError::io("remove what a compaction left"))?;
        }
        self.list(dir).await.map(Some).map_err(StoreError::io("list the partition"))
    }

    fn settle_failed(&self, error: IoError) -> StoreError {
        StoreError::io("finish a swap")(self.common.lifecycle.directory_failed(error))
    }
}

pub(crate) fn ignore_missing(result: IoResult<()>) -> IoResult<()> {
    match result {
        Err(error) if error.kind == IoErrorKind::NotFound => Ok(()),
        other => other,
    }
}
