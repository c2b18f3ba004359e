//! The allocator of the binary. It counts the allocations of each thread, for a metric of allocations per request.

use crate::aligned_blocks::{self, block_for, buffer_in};
use crate::free_lists::{self, Class};
use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

pub use crate::free_lists::with_free_lists;

thread_local!(static COUNT: Cell<u64> = const { Cell::new(0) });

/// The system's allocator with a counter per thread, and with lists of free blocks on shards. To use it, declare it as the
/// `#[global_allocator]` of the program.
#[derive(Clone, Copy, Debug, Default)]
pub struct CountingAllocator;

#[inline]
fn count() {
    // `COUNT` has no destructor, so it can be used until the thread ends.
    COUNT.with(|count| count.set(count.get().wrapping_add(1)));
}

/// Returns the layout that [`System`] knows for a block. It is at least as large and as aligned as `layout`.
#[inline]
fn rounded(layout: Layout) -> Layout {
    Class::of(layout).map_or(layout, Class::layout)
}

/// Allocates from [`System`]. As a function of its own, it costs an allocation from the lists no saved registers.
///
/// # Safety
/// That of [`GlobalAlloc::alloc`].
#[inline(never)]
#[allow(unsafe_code)]
unsafe fn new_block(layout: Layout) -> *mut u8 {
    // SAFETY: the contract of `System` is the same, and `buffer_in` gets a block with the layout of `block_for`.
    unsafe {
        match block_for(layout) {
            Some(block) => buffer_in(System.alloc(block), layout),
            None => System.alloc(rounded(layout)),
        }
    }
}

// SAFETY: each block is one of `System`, with the `rounded` layout, or lies in one with the layout of `block_for`.
// Neither counting nor the lists allocate or unwind.
#[allow(unsafe_code)]
unsafe impl GlobalAlloc for CountingAllocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count();
        match Class::of(layout).and_then(free_lists::take) {
            Some(block) => block.as_ptr(),
            // SAFETY: the caller keeps the contract of `alloc`.
            None => unsafe { new_block(layout) },
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count();
        // SAFETY: the caller keeps the contract of `alloc_zeroed`, which is the same for `System`.
        unsafe {
            match block_for(layout) {
                Some(block) => buffer_in(System.alloc_zeroed(block), layout),
                None => System.alloc_zeroed(rounded(layout)),
            }
        }
    }

    #[inline]
    unsafe fn realloc(&self, memory: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller promises a block of this allocator, and a size that is valid for its alignment. The copy stays
        // within both blocks, which are distinct.
        unsafe {
            let new_layout = Layout::from_size_align_unchecked(size, layout.align());
            let (class, new_class) = (Class::of(layout), Class::of(new_layout));
            if class.or(new_class).is_none() && block_for(layout).or(block_for(new_layout)).is_none() {
                count();
                return System.realloc(memory, layout, size);
            }
            if class.is_some() && class == new_class {
                return memory;
            }
            let moved = self.alloc(new_layout);
            if !moved.is_null() {
                moved.copy_from_nonoverlapping(memory, size.min(layout.size()));
                self.dealloc(memory, layout);
            }
            moved
        }
    }

    #[inline]
    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        // SAFETY: the caller gives up a block of this allocator, and its layout tells how it was allocated.
        unsafe {
            match (Class::of(layout), block_for(layout)) {
                (Some(class), _) => free_lists::free(memory, class),
                (None, Some(block)) => aligned_blocks::free(memory, block),
                (None, None) => System.dealloc(memory, layout),
            }
        }
    }
}

/// Returns the number of allocations of the calling thread so far; 0 if the program does not use [`CountingAllocator`].
pub(crate) fn on_this_thread() -> u64 {
    COUNT.with(Cell::get)
}
