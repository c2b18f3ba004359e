//! How startup finds out whether the store was closed cleanly: by a file that is written last, and removed by the next
//! startup. Without it, startup reads the journal.

use crate::journal::last_lap;
use crate::types::StoreError;
use coreline_formats::cold::Gather;
use coreline_formats::log::journal::Lap;
use coreline_io::{IoErrorKind, Runtime};
use std::collections::BTreeSet;
use std::path::Path;

/// The name of the clean mark's file. The mark says that everything up to a lap is in segments; it is written when the
/// store is closed.
pub(super) const CLEAN_FILE: &str = "clean";
/// The start of the mark's last line, which holds the checksum. No partition's directory has such a name.
const CHECKSUM: &str = "crc32c=";

/// The clean mark: everything up to `lap` was in segments when the store was closed.
#[derive(Clone, Debug)]
pub(crate) struct CleanMark {
    pub(crate) lap: Lap,
    /// Names of directories that may contain data that no sync covers: a crash came before, and no load has settled
    /// them since.
    pub(crate) unsettled: BTreeSet<String>,
}

/// Reads the clean mark, if there is one, and removes it durably: from here on segments may contain data that no sync
/// covers, even if the journal is never written. Syncs the directory even without a mark, because a process that was
/// killed may have removed the mark without a sync.
///
/// Without the mark, the laps up to `newest` would count again. So the note that they are over comes first: that of an older
/// version does not name them.
pub(super) async fn take_clean_mark(rt: &Runtime, dir: &Path, newest: Lap) -> Result<Option<CleanMark>, StoreError> {
    let path = dir.join(CLEAN_FILE);
    let text = match rt.read_file(&path).await {
        Ok(text) => Some(text),
        Err(error) if error.kind == IoErrorKind::NotFound => None,
        Err(error) => return Err(StoreError::io("read the clean shutdown marker")(error)),
    };
    let mark = text.as_deref().and_then(CleanMark::decode);
    if mark.as_ref().is_some_and(|mark| mark.lap >= newest) {
        let noted = last_lap::end(rt, dir, newest).await;
        noted.map_err(StoreError::io("note that the journal is not needed"))?;
    }
    if text.is_some() {
        rt.remove_file(&path).await.map_err(StoreError::io("remove the clean shutdown marker"))?;
    }
    rt.sync_dir(dir).await.map_err(StoreError::io("remove the clean shutdown marker"))?;
    if text.is_some() && mark.is_none() {
        // No records are lost: the journal's files still exist.
        tracing::warn!(path = %path.display(), "the clean shutdown marker is corrupt; performing crash recovery");
    }
    Ok(mark)
}

impl CleanMark {
    fn encode(&self) -> String {
        let mut text = format!("{}\n", self.lap.0);
        for name in &self.unsettled {
            text.push_str(name);
            text.push('\n');
        }
        let checksum = crc32c::crc32c(text.as_bytes());
        text + &format!("{CHECKSUM}{checksum:08x}\n")
    }

    /// Decodes a mark; `None` if it is corrupt. Marks of older versions have no checksum.
    pub(crate) fn decode(text: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(text).ok()?;
        let (said, checksum) = text.rsplit_once(CHECKSUM).map_or((text, None), |(said, sum)| (said, Some(sum.trim())));
        if checksum.is_some_and(|sum| u32::from_str_radix(sum, 16) != Ok(crc32c::crc32c(said.as_bytes()))) {
            return None;
        }
        let mut lines = said.lines();
        let lap = Lap(lines.next()?.trim().parse().ok()?);
        Some(Self { lap, unsettled: lines.map(str::to_owned).gather() })
    }
}

/// Writes the clean mark: the journal holds nothing that is needed, and `mark` says which segments cannot be trusted
/// yet. The note that outlives the mark comes first, because it has space also on a full disk.
pub(crate) async fn write_clean(rt: &Runtime, dir: &Path, mark: CleanMark) -> Result<(), StoreError> {
    last_lap::end(rt, dir, mark.lap).await.map_err(StoreError::io("note that the journal is not needed"))?;
    let written = rt.write_file_atomic(&dir.join(CLEAN_FILE), mark.encode().as_bytes()).await;
    written.map_err(StoreError::io("write the clean shutdown marker"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clean_mark_comes_back_or_is_not_believed() {
        let unsettled = ["a-0", "b-11"].map(str::to_owned);
        let mark = CleanMark { lap: Lap(77).next(3), unsettled: unsettled.clone().into() };
        let text = mark.encode();
        let decoded = CleanMark::decode(text.as_bytes()).expect("whole");
        assert_eq!((decoded.lap, decoded.unsettled), (mark.lap, mark.unsettled));
        let checked = text.find(CHECKSUM).expect("the last line");
        for byte in 0..checked {
            let mut damaged = text.clone().into_bytes();
            damaged[byte] ^= 1;
            assert!(CleanMark::decode(&damaged).is_none(), "byte {byte}");
        }
        // Older versions wrote no checksum.
        let old = CleanMark::decode(&text.as_bytes()[..checked]).expect("whole");
        assert_eq!((old.lap, old.unsettled), (mark.lap, unsettled.into()));
        assert!(CleanMark::decode(b"").is_none() && CleanMark::decode(b"a-0\n").is_none());
    }
}
