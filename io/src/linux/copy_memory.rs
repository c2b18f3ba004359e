//! Memory into which the parts of a durable write are copied, because direct I/O takes only aligned memory.
//!
//! It is a huge page where the kernel has one. The kernel then pins one page for a write instead of one for each 4 KiB, and
//! the device gets one piece.

use crate::BLOCK;
use bytes::{Bytes, BytesMut};
use std::cell::RefCell;

/// The size of a huge page.
const HUGE: usize = 2 << 20;
/// The most huge pages that are kept. Usually one write is under way, or a direct write and a flush.
const KEPT_MAX: usize = 3;

/// The memory of earlier copies, for the next ones.
#[derive(Debug, Default)]
pub(super) struct CopyMemory(RefCell<Vec<BytesMut>>);

impl CopyMemory {
    /// Copies `parts`, which have `len` bytes, into memory that begins on a block boundary.
    pub(super) fn copy(&self, parts: &[Bytes], len: usize) -> BytesMut {
        let mut memory =
            if len <= HUGE { self.0.borrow_mut().pop().unwrap_or_else(huge_page) } else { aligned(len, BLOCK) };
        parts.iter().for_each(|part| memory.extend_from_slice(part));
        assert_eq!(memory.len(), len, "the length of all parts");
        memory
    }

    /// Keeps the memory of a copy for the next one, unless it is larger than a huge page.
    pub(super) fn keep(&self, mut copy: BytesMut) {
        let mut kept = self.0.borrow_mut();
        if copy.capacity() == HUGE && kept.len() < KEPT_MAX {
            copy.clear();
            kept.push(copy);
        }
    }
}

/// Returns empty memory for exactly `len` bytes, at a multiple of `alignment`. Nothing of it is touched.
fn aligned(len: usize, alignment: usize) -> BytesMut {
    let mut whole = BytesMut::with_capacity(len + alignment);
    let mut memory = whole.split_off(whole.as_ptr().align_offset(alignment));
    drop(memory.split_off(len));
    memory
}

fn huge_page() -> BytesMut {
    let mut memory = aligned(HUGE, HUGE);
    // SAFETY: the range is that of `memory`, and the advice does not change its contents. If the call fails, small pages
    // serve as well.
    #[allow(unsafe_code)]
    unsafe {
        libc::madvise(memory.spare_capacity_mut().as_mut_ptr().cast(), HUGE, libc::MADV_HUGEPAGE);
    }
    memory
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked_copy(memory: &CopyMemory, len: usize) -> BytesMut {
        let whole: Bytes = (0..len).map(|at| (at % 251) as u8).collect();
        let parts = [whole.slice(..1), Bytes::new(), whole.slice(1..len / 3), whole.slice(len / 3..)];
        let copy = memory.copy(&parts, len);
        let alignment = if len <= HUGE { HUGE } else { BLOCK };
        assert!(copy[..] == whole[..] && copy.as_ptr().addr().is_multiple_of(alignment), "{len} bytes");
        copy
    }

    #[test]
    fn copies_are_aligned_and_their_memory_is_used_again() {
        let memory = CopyMemory::default();
        let first = checked_copy(&memory, 3 * BLOCK);
        let address = first.as_ptr();
        memory.keep(first);
        for (len, is_same) in [(BLOCK, true), (HUGE + BLOCK, false), (HUGE, true), (BLOCK, true)] {
            let copy = checked_copy(&memory, len);
            assert_eq!(copy.as_ptr() == address, is_same, "{len} bytes");
            memory.keep(copy);
        }
    }

    #[test]
    fn little_memory_stays_after_many_copies_at_once() {
        let memory = CopyMemory::default();
        let copies: Vec<_> = (0..KEPT_MAX + 2).map(|_| checked_copy(&memory, BLOCK)).collect();
        copies.into_iter().for_each(|copy| memory.keep(copy));
        assert_eq!(memory.0.borrow().len(), KEPT_MAX);
    }
}
