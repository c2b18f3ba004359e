//! Append-only, reference-counted memory that any core can read while it grows.

use bytes::Bytes;
use std::alloc::{Layout, alloc, dealloc, handle_alloc_error};
use std::ops::Range;
use std::ptr::NonNull;
use std::sync::Arc;

/// Fixed-capacity memory that one task appends to. Many [`Bytes`] refer to it without a copy.
///
/// ```text
/// 0 ................ len ................ capacity
/// |  written: slices  |  not written yet  |
/// |  refer to this    |                   |
/// ```
///
/// Invariant: `len ≤ capacity`. Bytes below `len` are initialised and never written again; only [`AppendBuf::append`]
/// accesses bytes from `len` on. A slice keeps the whole buffer in memory.
#[derive(Debug)]
pub struct AppendBuf {
    memory: Arc<Memory>,
    /// Those of `memory`, again: with many buffers, each look at it would wait for the processor's cache.
    start: NonNull<u8>,
    capacity: usize,
    len: usize,
}

/// The allocation. It hands out raw pointers only, and no reference to the whole allocation exists: a reader's `&[u8]`
/// of the written part never overlaps the part that the writer copies into.
#[derive(Debug)]
struct Memory {
    start: NonNull<u8>,
    layout: Layout,
}

// SAFETY: `Memory` is the only owner of its allocation and has no method that reads or writes it. `AppendBuf` and
// `View` do, and by the invariant of `AppendBuf` each byte is written once, before it is shared.
#[allow(unsafe_code)]
unsafe impl Send for Memory {}
// SAFETY: as for `Send`.
#[allow(unsafe_code)]
unsafe impl Sync for Memory {}

impl Drop for Memory {
    fn drop(&mut self) {
        // SAFETY: `with_capacity` allocated this memory with this layout; only the last owner gets here, once.
        #[allow(unsafe_code)]
        unsafe {
            dealloc(self.start.as_ptr(), self.layout);
        }
    }
}

/// A range of written bytes: the owner behind a [`Bytes`].
struct View {
    memory: Arc<Memory>,
    range: Range<usize>,
}

impl AsRef<[u8]> for View {
    fn as_ref(&self) -> &[u8] {
        // SAFETY: `slice` checked that the range is inside the written part. That part is initialised, never written
        // again, and lives as long as `memory`.
        #[allow(unsafe_code)]
        unsafe {
            std::slice::from_raw_parts(self.memory.start.as_ptr().add(self.range.start), self.range.len())
        }
    }
}

impl AppendBuf {
    /// Creates an empty buffer with room for `capacity` bytes (at least one: asserted).
    pub fn with_capacity(capacity: usize) -> Self {
        assert!(capacity > 0, "the capacity of an AppendBuf must not be 0");
        let layout = Layout::from_size_align(capacity, 1).expect("capacity fits the address space");
        // SAFETY: the layout's size is not 0.
        #[allow(unsafe_code)]
        let start = unsafe { alloc(layout) };
        let Some(start) = NonNull::new(start) else { handle_alloc_error(layout) };
        Self { memory: Arc::new(Memory { start, layout }), start, capacity, len: 0 }
    }

    /// Returns the number of bytes written so far.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns true if nothing was written yet.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the number of bytes that fit in the whole buffer.
    pub fn capacity(&self) -> usize {
        self.capacity
    }

    /// Returns the number of bytes that still fit.
    pub fn remaining(&self) -> usize {
        self.capacity() - self.len
    }

    /// Appends `bytes` and returns their range. They must fit (asserted).
    #[inline]
    pub fn append(&mut self, bytes: &[u8]) -> Range<usize> {
        assert!(bytes.len() <= self.remaining(), "append of {} bytes, room for {}", bytes.len(), self.remaining());
        // SAFETY: the target is inside the allocation. Nothing refers to bytes from `len` on, so `bytes` cannot overlap
        // them: a reference into this memory always ends at or below `len`. `&mut self` makes this the only writer.
        #[allow(unsafe_code)]
        unsafe {
            let target = self.start.as_ptr().add(self.len);
            std::ptr::copy_nonoverlapping(bytes.as_ptr(), target, bytes.len());
        }
        let start = self.len;
        self.len += bytes.len();
        start..self.len
    }

    /// Returns the written bytes.
    pub fn written(&self) -> &[u8] {
        // SAFETY: the bytes below `len` are initialised, never written again, and live as long as `memory`.
        #[allow(unsafe_code)]
        unsafe {
            std::slice::from_raw_parts(self.start.as_ptr(), self.len)
        }
    }

    /// Returns a view of written bytes without a copy, usable on any core. The range must be inside the written part
    /// (asserted).
    pub fn slice(&self, range: Range<usize>) -> Bytes {
        assert!(range.start <= range.end && range.end <= self.len, "slice {range:?} of {} written bytes", self.len);
        if range.is_empty() {
            return Bytes::new();
        }
        Bytes::from_owner(View { memory: self.memory.clone(), range })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn slices_keep_their_bytes_while_the_buffer_grows_and_after_its_drop() {
        let mut buf = AppendBuf::with_capacity(10);
        assert_eq!(buf.append(b"abc"), 0..3);
        let first = buf.slice(0..3);
        assert_eq!(buf.append(b"defg"), 3..7);
        let second = buf.slice(2..7);
        assert_eq!((buf.len(), buf.remaining(), buf.capacity()), (7, 3, 10));
        drop(buf);
        assert_eq!((&first[..], &second[..]), (&b"abc"[..], &b"cdefg"[..]));
    }

    #[test]
    fn another_thread_reads_bytes_that_were_written_before() {
        let mut buf = AppendBuf::with_capacity(2048);
        std::thread::scope(|scope| {
            for round in 0..32u8 {
                let range = buf.append(&[round; 64]);
                let view = buf.slice(range);
                scope.spawn(move || assert!(view.iter().all(|b| *b == round)));
            }
        });
        assert_eq!(buf.remaining(), 0);
    }

    #[test]
    #[should_panic(expected = "room for 2")]
    fn an_append_beyond_the_capacity_panics() {
        let mut buf = AppendBuf::with_capacity(4);
        buf.append(b"ab");
        buf.append(b"cde");
    }

    #[test]
    #[should_panic(expected = "of 2 written bytes")]
    fn a_slice_beyond_the_written_bytes_panics() {
        let mut buf = AppendBuf::with_capacity(4);
        buf.append(b"ab");
        let _ = buf.slice(1..3);
    }

    proptest! {
        #[test]
        fn slices_equal_the_same_ranges_of_a_vec(
            pieces in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..40), 1..20),
            cuts in proptest::collection::vec((any::<u16>(), any::<u16>()), 1..20),
        ) {
            let capacity = pieces.iter().map(Vec::len).sum::<usize>().max(1);
            let mut buf = AppendBuf::with_capacity(capacity);
            let mut model: Vec<u8> = Vec::new();
            let mut views: Vec<(Range<usize>, Bytes)> = Vec::new();
            for (piece, (a, b)) in pieces.iter().zip(cuts.iter().cycle()) {
                buf.append(piece);
                model.extend_from_slice(piece);
                let (a, b) = (usize::from(*a) % (model.len() + 1), usize::from(*b) % (model.len() + 1));
                let range = a.min(b)..a.max(b);
                views.push((range.clone(), buf.slice(range)));
            }
            prop_assert_eq!(buf.len(), model.len());
            for (range, view) in views {
                prop_assert_eq!(&view[..], &model[range]);
            }
        }
    }
}
