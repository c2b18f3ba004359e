//! Packs the state of an idle log into a few bytes, so that a shard can keep very many of them.
//!
//! Packing loses nothing and needs no I/O. So a packed log counts as loaded, and does all that another one does.
//! The bytes stay in the memory of this process: they are not a stored format.

use super::segments_lock::SegmentsLock;
use super::{Commit, Log};

/// A log whose state is larger is not packed, because each look at it unpacks all of it.
const PACKED_BYTES_MAX: usize = 1 << 10;

/// A log that is loaded.
#[derive(Debug)]
pub(crate) enum LoadedLog {
    Unpacked(Box<Log>),
    Packed(Box<[u8]>),
}

impl LoadedLog {
    pub(crate) fn new(log: Log) -> Self {
        Self::Unpacked(Box::new(log))
    }

    /// Runs `f` on the log. A packed log is packed again if it is still idle: retention and metrics look at all logs.
    #[inline]
    pub(super) fn with<T>(&mut self, f: impl FnOnce(&mut Log) -> T) -> T {
        let was_packed = matches!(self, Self::Packed(_));
        if was_packed {
            self.unpack();
        }
        let Self::Unpacked(log) = self else { unreachable!("it was unpacked") };
        let result = f(log);
        if was_packed {
            self.pack();
        }
        result
    }

    pub(crate) fn into_log(self) -> Box<Log> {
        match self {
            Self::Unpacked(log) => log,
            Self::Packed(bytes) => decode(&bytes),
        }
    }

    /// Returns the size of a packed log.
    pub(super) fn packed_bytes(&self) -> Option<usize> {
        match self {
            Self::Unpacked(_) => None,
            Self::Packed(bytes) => Some(bytes.len()),
        }
    }

    /// Not inlined: each of the many uses of a log would get a copy.
    #[inline(never)]
    pub(super) fn unpack(&mut self) {
        if let Self::Packed(bytes) = self {
            *self = Self::Unpacked(decode(bytes));
        }
    }

    /// Packs the log, unless it is in use, has batches in memory, or is too large.
    #[cold]
    #[inline(never)]
    pub(super) fn pack(&mut self) {
        let Self::Unpacked(log) = self else { return };
        if log.tail.len() > 0 || log.commit != Commit::IDLE || log.segments_lock != SegmentsLock::Free {
            return;
        }
        if let Ok(bytes) = postcard::to_slice(log, &mut [0; PACKED_BYTES_MAX]) {
            *self = Self::Packed(Box::from(&*bytes));
        }
    }
}

fn decode(bytes: &[u8]) -> Box<Log> {
    postcard::from_bytes(bytes).expect("this process has packed the log")
}
