//! Decides whether the disk has space to keep corrupt or removed files beside a log, and which older ones make room.

use super::Directories;
use crate::files::PartitionPath;
use crate::types::{ReadError, read_failed};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::topic_name::{
    DAMAGED_SUFFIX, DELETED_SUFFIX, DIRECTORY_NAME_LEN_MAX, OUTDATED_SUFFIX, parse_directory_aside,
};
use std::rc::Rc;

/// The largest number of directories with corrupt or outdated files that a node keeps.
const KEPT_MAX: usize = 16;

impl Directories {
    /// Returns the total size of the files in `dir`; `None` if there are none.
    pub(crate) async fn bytes_in(&self, dir: &PartitionPath) -> Option<u64> {
        let files = self.files.list(dir).await.unwrap_or_default();
        (!files.is_empty()).then(|| files.iter().map(|file| file.len).sum())
    }

    /// Fails unless there is space to keep the `bytes` in `dir` beside the log that takes their place.
    pub(crate) async fn check_space_to_keep(&self, dir: &PartitionPath, bytes: u64) -> Result<(), ReadError> {
        let free = self.common.rt.free_bytes(&self.common.options.data_dir).await.map_err(read_failed)?;
        // A part stays free: on a full disk, all partitions would refuse writes.
        if free / 5 * 4 < bytes {
            let why = "not enough disk space to fetch the partition again while keeping the old files";
            let message = format!("{why} in {}: free some space, or move them elsewhere", dir.display());
            return Err(ReadError::new(ErrorCode::KafkaStorageError, message));
        }
        Ok(())
    }

    /// Fails unless there is space for the corrupt or outdated files in `dir` beside the log that takes their place. Removes
    /// older ones that are not needed, if there are too many.
    pub(crate) async fn make_room_for_damaged(
        self: &Rc<Self>,
        dir: &PartitionPath,
        is_in_sync: impl Fn(&str, i32) -> bool,
    ) -> Result<(), ReadError> {
        let Some(bytes) = self.bytes_in(dir).await else { return Ok(()) };
        self.check_space_to_keep(dir, bytes).await?;
        let data_dir = &self.common.options.data_dir;
        let entries = self.common.rt.list_dir(data_dir).await.map_err(read_failed)?;
        let parse =
            |name| [DAMAGED_SUFFIX, OUTDATED_SUFFIX].into_iter().find_map(|end| parse_directory_aside(name, end));
        let kept: Vec<(&str, (&str, i32))> = entries.iter().filter_map(|e| Some((&*e.name, parse(&e.name)?))).collect();
        if kept.len() < KEPT_MAX {
            return Ok(());
        }
        // A name that may be shortened does not tell whose files these are.
        let mut named = kept.iter().filter(|(name, _)| name.len() < DIRECTORY_NAME_LEN_MAX);
        let Some((name, _)) = named.find(|(_, (topic, index))| is_in_sync(topic, *index)) else {
            return Err(ReadError::new(
                ErrorCode::KafkaStorageError,
                format!(
                    "{} directories in {} have the suffix {DAMAGED_SUFFIX} or {OUTDATED_SUFFIX}: remove those that you \
                     do not need",
                    kept.len(),
                    data_dir.display()
                ),
            ));
        };
        let renamed =
            format!("{}{DELETED_SUFFIX}", name.trim_end_matches(DAMAGED_SUFFIX).trim_end_matches(OUTDATED_SUFFIX));
        let target = data_dir.join(renamed);
        self.common.rt.rename(&data_dir.join(name), &target).await.map_err(read_failed)?;
        self.remove_later(target);
        Ok(())
    }
}
