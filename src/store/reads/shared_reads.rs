//! Reads [pieces](super::piece_cache) from the device, once for all readers that need them.
//!
//! Each piece has a task of its own, so a reader that disconnects does not cancel a read that others wait for.

use crate::files::ReadOnlyFile;
use crate::partition::ColdRead;
use crate::read_budget::Grant;
use crate::reads::Reader;
use crate::reads::piece_cache::{Extent, Piece};
use crate::types::{Isolation, ReadError, ReadRequest, read_failed};
use bytes::Bytes;
use coreline_io::TaskGroup;
use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// How long reads have waited for the disk.
#[derive(Clone, Debug, Default)]
pub struct DiskWaits {
    /// For their turn beside commits and other reads.
    pub budget: Cell<Duration>,
    /// For the device.
    pub device: Cell<Duration>,
}

/// A segment, as one request reads it.
pub(super) struct Source<'a> {
    pub(super) cold: &'a ColdRead,
    pub(super) request: &'a ReadRequest,
    pub(super) file: ReadOnlyFile,
    /// The size of pieces that suits the reader.
    pub(super) piece_bytes: u64,
}

/// Returns the group of the tasks that read for a request. They only start I/O, and producers may wait for a follower.
pub(super) fn group_of(request: &ReadRequest) -> TaskGroup {
    if request.isolation == Isolation::Replica { TaskGroup::Replication } else { TaskGroup::Requests }
}

impl Reader {
    /// Plans the first piece that is missing of `wanted`.
    pub(super) fn plan_piece(&self, cold: &ColdRead, wanted: Range<u64>, piece_bytes: u64) -> Option<Extent> {
        self.pieces.borrow().plan(cold, wanted, piece_bytes, self.common.budget.window())
    }

    /// Returns the piece with the first byte of `wanted`, and begins to read it if nobody has.
    pub(super) fn piece_at(self: &Rc<Self>, source: &Source<'_>, wanted: Range<u64>) -> Rc<Piece> {
        let known = self.pieces.borrow().get(source.cold, wanted.start);
        let piece = known.unwrap_or_else(|| {
            let extent = self.plan_piece(source.cold, wanted, source.piece_bytes);
            self.begin_read(source, extent.expect("the first byte is missing"), None)
        });
        if !piece.extent.is_admitted {
            // Now, because its reader may never finish.
            self.pieces.borrow_mut().used(&piece, self.common.rt.now());
        }
        piece
    }

    /// Returns the bytes of a piece; fewer if the file ends within it.
    pub(super) async fn bytes_of(&self, piece: &Piece, waits: &DiskWaits) -> Result<Bytes, ReadError> {
        if piece.result.get().is_none() {
            let began = self.common.rt.now();
            piece.done.notified().await;
            let granted = piece.granted.get().unwrap_or(began).max(began);
            waits.budget.set(waits.budget.get() + granted.since(began));
            waits.device.set(waits.device.get() + self.common.rt.now().since(granted));
        }
        piece.result.get().expect("it is set before the notification").clone()
    }

    pub(super) fn begin_read(self: &Rc<Self>, source: &Source<'_>, extent: Extent, grant: Option<Grant>) -> Rc<Piece> {
        let (piece, charge) = self.pieces.borrow_mut().insert(extent, self.common.rt.now());
        let this = Rc::clone(self);
        let file = source.file.clone();
        let reading = Rc::clone(&piece);
        drop(self.common.rt.spawn(group_of(source.request), "cold read", async move {
            let grant = match grant {
                Some(grant) => grant,
                None => this.common.budget.acquire(extent.len).await,
            };
            reading.granted.set(Some(this.common.rt.now()));
            let result = match extent.is_large {
                true => file.read_large_at(extent.key.at, extent.len, grant.bytes).await,
                false => file.read_at(extent.key.at, extent.len).await,
            };
            drop(grant);
            let len = result.as_ref().map_or(0, Bytes::len);
            this.common.counters.count(|s| s.device_read_bytes += len as u64);
            if len < extent.len {
                this.pieces.borrow_mut().forget(extent.key);
            }
            let _ = reading.result.set(result.map(|bytes| charge.attach(bytes)).map_err(read_failed));
            reading.done.notify_all();
        }));
        self.start_upkeep();
        piece
    }

    /// Returns the memory of all pieces.
    pub(crate) fn cached_bytes(&self) -> usize {
        self.pieces.borrow().held()
    }

    /// Returns true if no piece is being read.
    #[cfg(test)]
    pub(crate) fn is_idle(&self) -> bool {
        self.pieces.borrow().is_idle()
    }
}
