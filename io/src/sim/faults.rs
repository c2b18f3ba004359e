//! Rules that make operations of a simulated disk fail, hang or take longer.

use std::path::Path;
use std::time::Duration;

/// The kinds of disk operations that a fault can select.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskOp {
    /// Opening and creating files.
    Open,
    /// Reading a range or a whole file.
    Read,
    /// Writing and truncating.
    Write,
    /// `sync_data`, `sync_dir`, and the syncs inside `write_file_atomic`.
    Sync,
    /// Listing, renaming, removing, creating directories.
    Meta,
}

#[derive(Clone, Copy, Debug)]
enum Effect {
    Fail,
    Full,
    FullForMetadata,
    FullAtSync,
    Slow(Duration),
    Stuck,
}

#[derive(Debug)]
struct Rule {
    op: DiskOp,
    /// The text that the path must contain.
    path: String,
    effect: Effect,
    /// Matching operations that the rule still lets pass.
    skip: u64,
    /// Operations that the rule still applies to; `None` for all.
    times: Option<u64>,
}

/// The faults of one node's disk. A rule applies to one kind of operation and to all paths that contain a text (`""` for
/// every path).
#[derive(Debug, Default)]
pub struct DiskFaults {
    rules: Vec<Rule>,
    capacity: Option<u64>,
    lacks_inodes: bool,
    hits: u64,
}

/// The combined effect of all rules on one operation.
#[derive(Debug, Default)]
pub(super) struct Verdict {
    pub(super) fail: bool,
    pub(super) full: bool,
    /// A write that fails for lack of room leaves its bytes in the file.
    pub(super) leaves_bytes: bool,
    pub(super) stuck: bool,
    pub(super) extra: Duration,
}

impl DiskFaults {
    fn add(&mut self, op: DiskOp, path: &str, effect: Effect, skip: u64, times: Option<u64>) {
        self.rules.push(Rule { op, path: path.to_owned(), effect, skip, times });
    }

    /// Lets the next matching operation fail with EIO.
    pub fn fail_next(&mut self, op: DiskOp, path: &str) {
        self.add(op, path, Effect::Fail, 0, Some(1));
    }

    /// Lets one operation fail with EIO, after `passing` matching ones have passed.
    pub fn fail_after(&mut self, op: DiskOp, path: &str, passing: u64) {
        self.add(op, path, Effect::Fail, passing, Some(1));
    }

    /// Lets all matching operations fail with EIO.
    pub fn fail_every(&mut self, op: DiskOp, path: &str) {
        self.add(op, path, Effect::Fail, 0, None);
    }

    /// Lets all matching operations fail with ENOSPC, without any effect.
    pub fn no_room(&mut self, op: DiskOp, path: &str) {
        self.add(op, path, Effect::Full, 0, None);
    }

    /// Works like [`DiskFaults::no_room`], but lets `passing` matching operations pass first.
    pub fn no_room_after(&mut self, op: DiskOp, path: &str, passing: u64) {
        self.add(op, path, Effect::Full, passing, None);
    }

    /// Lets all writes and truncations of matching files fail with ENOSPC. The bytes of a write are in the file all the
    /// same: only its metadata found no room.
    pub fn no_room_for_metadata(&mut self, path: &str) {
        self.add(DiskOp::Write, path, Effect::FullForMetadata, 0, None);
    }

    /// Lets one sync of a file fail with ENOSPC, after `passing` matching ones have passed. What it covers may be lost.
    pub fn no_room_at_sync(&mut self, path: &str, passing: u64) {
        self.add(DiskOp::Sync, path, Effect::FullAtSync, passing, Some(1));
    }

    /// Lets the creation of files and directories fail with ENOSPC, whatever the number of free blocks.
    pub fn no_inodes(&mut self) {
        self.lacks_inodes = true;
    }

    /// Makes all matching operations take `extra` longer.
    pub fn slow(&mut self, op: DiskOp, path: &str, extra: Duration) {
        self.add(op, path, Effect::Slow(extra), 0, None);
    }

    /// Makes all matching operations hang until [`DiskFaults::clear`].
    pub fn stuck(&mut self, op: DiskOp, path: &str) {
        self.add(op, path, Effect::Stuck, 0, None);
    }

    /// Limits the device to `bytes`: writes that need more space fail with ENOSPC. `None` for no limit.
    pub(crate) fn set_capacity(&mut self, bytes: Option<u64>) {
        self.capacity = bytes;
    }

    /// Removes all rules but keeps the capacity. Operations that hang continue.
    pub fn clear(&mut self) {
        self.rules.clear();
        self.lacks_inodes = false;
    }

    /// Returns how many times a rule has applied to an operation.
    pub fn hits(&self) -> u64 {
        self.hits
    }

    pub(super) fn capacity(&self) -> Option<u64> {
        self.capacity
    }

    /// Fails if no file or directory can be created.
    pub(super) fn take_inode(&self) -> std::io::Result<()> {
        if self.lacks_inodes { Err(std::io::Error::from_raw_os_error(libc::ENOSPC)) } else { Ok(()) }
    }

    pub(super) fn has_stuck(&self) -> bool {
        self.rules.iter().any(|r| matches!(r.effect, Effect::Stuck))
    }

    pub(super) fn judge(&mut self, op: DiskOp, path: &Path) -> Verdict {
        let mut verdict = Verdict::default();
        if self.rules.is_empty() {
            return verdict;
        }
        let path = path.to_string_lossy();
        for rule in self.rules.iter_mut().filter(|r| r.op == op && path.contains(&r.path)) {
            if rule.skip > 0 {
                rule.skip -= 1;
                continue;
            }
            match &mut rule.times {
                Some(0) => continue,
                Some(times) => *times -= 1,
                None => {}
            }
            self.hits += 1;
            match rule.effect {
                Effect::Fail => verdict.fail = true,
                Effect::Full => verdict.full = true,
                Effect::FullForMetadata => (verdict.full, verdict.leaves_bytes) = (true, true),
                Effect::FullAtSync => (verdict.fail, verdict.full) = (true, true),
                Effect::Stuck => verdict.stuck = true,
                Effect::Slow(extra) => verdict.extra += extra,
            }
        }
        self.rules.retain(|r| r.times != Some(0));
        verdict
    }
}
