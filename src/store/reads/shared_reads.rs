//! Cold reads: each piece of a segment is read from the device once for all readers that need it at about the same
//! time.
//!
//! ```text
//! segment   0 ──── 256 KiB ──── 512 KiB ──── 768 KiB ─…      pieces begin at multiples of 256 KiB
//! reader A          [  at 300 KiB, 400 KiB long  ]           reads the second and the third piece
//! reader B               [  at 340 KiB, 400 KiB long  ]      waits for the same two pieces, and reads nothing itself
//! ```
//! A reader that continues where it stopped finds the next pieces already requested: the store reads ahead three times
//! the size of its last request. A device is fast only with several reads in flight, also while a response is being
//! sent and the next request is on its way.
//!
//! Tasks of the background group do the reading, so reads of old records come after requests, and a reader that
//! disconnects does not cancel a read that others wait for. They also give way to the journal
//! ([`super::disk_priority`]). The newest pieces stay cached for later readers, up to a limit per shard
//! ([`super::disk_read_cache`]). Within a generation of a log, the bytes below its flushed end do not change, so a cached
//! piece never becomes invalid: it is only evicted.

use crate::files::ReadOnlyFile;
use crate::reads::Reader;
use crate::reads::disk_read_cache::{PIECE_BYTES, Piece, PieceRead};
use crate::types::{ReadError, read_failed};
use bytes::Bytes;
use coreline_io::{Runtime, TaskGroup};
use std::cell::Cell;
use std::rc::Rc;

/// The store reads ahead this many times the size of a reader's last request.
const AHEAD_REQUESTS: u64 = 3;
/// Maximum bytes that are read ahead for one reader.
const AHEAD_BYTES_EACH: u64 = 4 << 20;

impl<R: Runtime> Reader<R> {
    /// Returns the bytes of a piece; fewer if the file ends within it.
    pub(super) async fn read_piece(self: &Rc<Self>, file: ReadOnlyFile<R>, piece: Piece) -> Result<Bytes, ReadError> {
        let known = self.shared_reads.pieces.borrow().get(&piece).cloned();
        let read = match known {
            Some(read) => {
                if self.shared_reads.wanted(&piece, &read) {
                    self.shared_reads.ahead_max.was_used(&piece);
                } else {
                    self.counters.count(|s| s.shared_read_bytes += piece.len as u64);
                }
                read
            }
            None => self.begin_read(file, piece, false),
        };
        loop {
            let done = read.done.notified();
            if let Some(result) = read.result.get() {
                return result.clone();
            }
            done.await;
        }
    }

    /// Begins to read what a reader will request next if it continues at byte `from`. `cold` is the generation of the
    /// log and the base offset of the segment, `want` the size of the last request, and `end` the end of the readable
    /// bytes on disk.
    pub(super) fn read_ahead(
        self: &Rc<Self>,
        file: &ReadOnlyFile<R>,
        cold: (u64, i64),
        from: u64,
        want: u64,
        end: u64,
    ) {
        let (generation, segment) = cold;
        let to = (from + (AHEAD_REQUESTS * want).min(AHEAD_BYTES_EACH)).min(end);
        for n in from / PIECE_BYTES..to.div_ceil(PIECE_BYTES) {
            let at = n * PIECE_BYTES;
            let piece = Piece { generation, segment, at, len: PIECE_BYTES.min(end - at) as usize };
            let ahead = self.shared_reads.ahead_bytes.get() + piece.len;
            if ahead > self.shared_reads.ahead_max.get() {
                return;
            }
            if !self.shared_reads.pieces.borrow().contains_key(&piece) {
                self.shared_reads.ahead_bytes.set(ahead);
                self.begin_read(file.clone(), piece, true);
            }
        }
    }

    fn begin_read(self: &Rc<Self>, file: ReadOnlyFile<R>, piece: Piece, ahead: bool) -> Rc<PieceRead> {
        let read = Rc::new(PieceRead { ahead: Cell::new(ahead), ..PieceRead::default() });
        self.shared_reads.insert(piece, read.clone());
        let (this, reading) = (self.clone(), read.clone());
        drop(self.rt.spawn(TaskGroup::Background, "cold read", async move {
            let turn = this.yield_to_commits().await;
            let result = file.read_at(piece.at, piece.len).await.map_err(read_failed);
            drop(turn);
            match &result {
                Ok(bytes) => this.counters.count(|s| s.device_read_bytes += bytes.len() as u64),
                Err(_) => this.shared_reads.failed(&piece),
            }
            let _ = reading.result.set(result);
            reading.done.notify_all();
        }));
        read
    }

    /// Returns true if no piece is being read.
    #[cfg(test)]
    pub(crate) fn is_idle(&self) -> bool {
        self.shared_reads.are_done()
    }
}
