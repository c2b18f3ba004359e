//! Aligns large buffers for direct I/O within ordinary blocks of the C library.
//!
//! glibc before 2.38 serves an aligned request from a larger block, and gives the ends of that to small allocations. Once the buffer
//! is freed, its place is too small for the next request of the same size. The heap then grows by a buffer for each read: by 200 MiB
//! in a recovery that needs 20.
//!
//! ```text
//! block   [ padding | address of the block | buffer, aligned | padding ]
//! ```

use crate::BLOCK;
use std::alloc::{GlobalAlloc, Layout, System};

/// The padding adds at most 1 part in this many.
const PARTS: usize = 8;
/// So a buffer begins at least this far into its block.
const BLOCK_ALIGN: usize = 16;
const _: () = assert!(size_of::<*mut u8>() <= BLOCK_ALIGN);

/// Returns the layout of the block around a buffer; `None` if the C library aligns that itself.
#[inline]
pub(crate) fn block_for(buffer: Layout) -> Option<Layout> {
    if buffer.align() < BLOCK || buffer.size() / PARTS < buffer.align() {
        return None;
    }
    Layout::from_size_align(buffer.size().checked_add(buffer.align())?, BLOCK_ALIGN).ok()
}

/// Returns the buffer in a new block, or null if that is null.
///
/// # Safety
/// `block` is null, or a block of [`System`] with the layout that [`block_for`] returns for `buffer`.
#[allow(unsafe_code)]
pub(crate) unsafe fn buffer_in(block: *mut u8, buffer: Layout) -> *mut u8 {
    if block.is_null() {
        return block;
    }
    // SAFETY: the offset is from `BLOCK_ALIGN` to the alignment, so the address before the buffer and the buffer lie in the block.
    unsafe {
        let start = block.add(buffer.align() - block.addr() % buffer.align());
        start.cast::<*mut u8>().sub(1).write(block);
        start
    }
}

/// Frees the block around a buffer.
///
/// # Safety
/// [`buffer_in`] has returned `buffer` for a block with this layout, and nothing uses it any more.
#[allow(unsafe_code)]
pub(crate) unsafe fn free(buffer: *mut u8, block: Layout) {
    // SAFETY: `buffer_in` has written the address of the block there.
    unsafe { System.dealloc(buffer.cast::<*mut u8>().sub(1).read(), block) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CountingAllocator;

    #[test]
    fn buffers_are_aligned_and_keep_their_contents_at_any_size() {
        let layout = |size| Layout::from_size_align(size, BLOCK).expect("valid");
        assert_eq!([BLOCK, PARTS * BLOCK].map(|size| block_for(layout(size)).is_some()), [false, true]);
        let mut size = PARTS * BLOCK;
        // SAFETY: each call gets the current buffer and its layout, and each slice lies within that buffer.
        #[allow(unsafe_code)]
        unsafe {
            let mut buffer = CountingAllocator.alloc_zeroed(layout(size));
            assert_eq!(std::slice::from_raw_parts(buffer, size), vec![0; size]);
            for (byte, next) in (1..).zip([4 << 20, 1 << 20, 100, BLOCK, 33 << 20, PARTS * BLOCK]) {
                assert!(buffer.addr().is_multiple_of(BLOCK), "{size} bytes at {buffer:?}");
                buffer.write_bytes(byte, size);
                buffer = CountingAllocator.realloc(buffer, layout(size), next);
                assert!(std::slice::from_raw_parts(buffer, size.min(next)) == vec![byte; size.min(next)]);
                size = next;
            }
            CountingAllocator.dealloc(buffer, layout(size));
        }
    }
}
