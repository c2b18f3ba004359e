//! Keeps the small blocks that a shard has freed, for its next allocations.
//!
//! The C library keeps only 7 blocks of a size for each thread. A group commit completes many more requests than that at once, so
//! most of their blocks would take its slow path.

use crate::prefetch::prefetch;
use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::ptr::NonNull;

/// Blocks have `STEP * class + EXTRA` bytes. The C library rounds to these sizes anyway, so no memory is lost.
const STEP: usize = 16;
const EXTRA: usize = 8;
const CLASSES: usize = 256;
/// Beyond this, all lists are emptied, so that sizes that are no longer in use make room.
const KEPT_BYTES_MAX: usize = 1 << 20;
/// Each block counts this much more, which limits their number and so the time to free them.
const OVERHEAD: usize = 256;

type Link = Option<NonNull<u8>>;

/// A size of blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Class(usize);

impl Class {
    /// Returns `None` for a large or unusually aligned layout.
    #[inline]
    pub(crate) fn of(layout: Layout) -> Option<Self> {
        // Rounds up. The size of a layout is at most `isize::MAX`, so the sum cannot overflow.
        let class = (layout.size() + (STEP - 1 - EXTRA)) / STEP;
        (class < CLASSES && layout.align() <= STEP).then_some(Self(class.max(1)))
    }

    #[inline]
    pub(crate) fn layout(self) -> Layout {
        Layout::from_size_align(STEP * self.0 + EXTRA, STEP).expect("a small size")
    }

    #[inline]
    fn cost(self) -> usize {
        STEP * self.0 + OVERHEAD
    }
}

/// Each list owns blocks of [`System`] with the layout of its class. A block begins with the link to the next one.
struct FreeLists {
    is_on: Cell<bool>,
    kept_bytes: Cell<usize>,
    first: [Cell<Link>; CLASSES],
}

// It has no destructor, so the allocator can use it until the thread ends.
thread_local!(static LISTS: FreeLists = const {
    FreeLists { is_on: Cell::new(false), kept_bytes: Cell::new(0), first: [const { Cell::new(None) }; CLASSES] }
});

/// Runs `work`, during which this thread keeps up to 1 MiB of the blocks that it frees.
pub fn with_free_lists<T>(work: impl FnOnce() -> T) -> T {
    let was_on = LISTS.with(|lists| lists.is_on.replace(true));
    let result = work();
    LISTS.with(|lists| lists.is_on.set(was_on));
    free_all();
    result
}

/// Returns a block with any contents, if one is kept.
#[inline]
pub(crate) fn take(class: Class) -> Link {
    LISTS.with(|lists| {
        let block = lists.first[class.0].get()?;
        // SAFETY: the list owns the block, and `free` has written a link to it.
        #[allow(unsafe_code)]
        let next = unsafe { block.cast::<Link>().read() };
        lists.first[class.0].set(next);
        if let Some(next) = next {
            // It was freed a whole group commit ago, so the next allocation would wait for its link.
            prefetch(next.as_ptr());
        }
        lists.kept_bytes.set(lists.kept_bytes.get() - class.cost());
        Some(block)
    })
}

/// Keeps a block, or frees it on a thread without lists.
///
/// # Safety
/// The caller gives up a block of [`System`] with the layout of `class`. Any thread may have allocated it.
#[inline]
#[allow(unsafe_code)]
pub(crate) unsafe fn free(block: *mut u8, class: Class) {
    LISTS.with(|lists| {
        if !lists.is_on.get() {
            // SAFETY: by the contract of this function.
            return unsafe { System.dealloc(block, class.layout()) };
        }
        // SAFETY: nothing else refers to the block, and each class has the size and the alignment for a link.
        unsafe { block.cast::<Link>().write(lists.first[class.0].replace(NonNull::new(block))) };
        lists.kept_bytes.set(lists.kept_bytes.get() + class.cost());
        if lists.kept_bytes.get() > KEPT_BYTES_MAX {
            free_all();
        }
    });
}

#[cold]
fn free_all() {
    for class in (1..CLASSES).map(Class) {
        while let Some(block) = take(class) {
            // SAFETY: the list has owned this block of `System`, which has that layout.
            #[allow(unsafe_code)]
            unsafe {
                System.dealloc(block.as_ptr(), class.layout());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[global_allocator]
    static ALLOCATOR: crate::CountingAllocator = crate::CountingAllocator;

    fn kept_bytes() -> usize {
        LISTS.with(|lists| lists.kept_bytes.get())
    }

    #[test]
    fn a_class_has_room_for_its_layouts_and_wastes_less_than_a_step() {
        for (size, align) in (1..5000).flat_map(|size| [1, 8, 16, 32].map(|align| (size, align))) {
            match Class::of(Layout::from_size_align(size, align).expect("valid")).map(Class::layout) {
                Some(block) => assert!((size..size.max(9) + STEP).contains(&block.size()) && block.align() >= align),
                None => assert!(size > 4000 || align > STEP),
            }
        }
    }

    #[test]
    fn blocks_of_any_thread_are_reused_within_the_limit_and_freed_at_the_end() {
        let blocks = std::thread::spawn(|| vec![vec![1_u8; 1000]; 5000]).join().expect("no panic");
        assert_eq!(kept_bytes(), 0);
        with_free_lists(|| {
            for block in blocks {
                drop(block);
                assert!(kept_bytes() <= KEPT_BYTES_MAX);
            }
            let before = kept_bytes();
            let _reused = std::hint::black_box(vec![1_u8; 999]);
            assert!(kept_bytes() < before);
        });
        assert_eq!(kept_bytes(), 0);
    }

    proptest! {
        #[test]
        fn blocks_keep_their_contents(steps in prop::collection::vec((0..8_u8, 0..5000_usize), 0..200)) {
            with_free_lists(|| {
                let mut blocks = vec![Vec::new(); 8];
                for (byte, size) in steps {
                    blocks[usize::from(byte)].resize(size, byte);
                    blocks[usize::from(byte)].shrink_to_fit();
                    assert!(blocks.iter().zip(0..).all(|(block, byte)| *block == vec![byte; block.len()]));
                }
            });
        }
    }
}
