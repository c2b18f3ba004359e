//! Huge pages for large reads, which a socket can send without a copy.
//!
//! The kernel never reports when it is done with a page that was [spliced](super::splice) into a socket. So such a page is never
//! written again: its last owner unmaps it, and the kernel frees it after the socket has. Other pages are reused, which saves
//! clearing them.
//!
//! All pages lie in one range of addresses. A socket thus recognises them in any [`Bytes`](bytes::Bytes), on any core, and no
//! shard waits for the lock on the address space, as it would for `munmap`.

use crate::disk::LARGE_READ_BYTES;
use crossbeam_queue::{ArrayQueue, SegQueue};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

/// The most pages that a pool keeps for reuse.
const SPARE_MAX: usize = 4;

/// `None` if the process may not reserve that many addresses.
static ARENA: OnceLock<Option<Arena>> = OnceLock::new();

/// Addresses for as many pages as the machine has memory. They are never returned.
#[derive(Debug)]
struct Arena {
    start: usize,
    /// One flag for each slot. Only an owner of the page sets it, and the reference count orders that before the drop.
    is_spliced: Box<[AtomicBool]>,
    /// No slot from this one on has been used.
    unused: AtomicUsize,
    /// Slots that were used, and have no memory now.
    free: SegQueue<usize>,
}

impl Arena {
    fn reserve() -> Option<Self> {
        let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE;
        // SAFETY: the kernel chooses unused addresses, and the advice concerns only these. Without it, small pages serve as well.
        #[allow(unsafe_code)]
        let (start, slots) = unsafe {
            let memory = libc::sysconf(libc::_SC_PHYS_PAGES).checked_mul(libc::sysconf(libc::_SC_PAGESIZE))?;
            let slots = usize::try_from(memory).ok()? / LARGE_READ_BYTES;
            let len = (slots + 1) * LARGE_READ_BYTES;
            let start = libc::mmap(std::ptr::null_mut(), len, libc::PROT_READ | libc::PROT_WRITE, flags, -1, 0);
            if start == libc::MAP_FAILED {
                return None;
            }
            // After a fork, the pages of a direct read in flight could end up in the child.
            for advice in [libc::MADV_HUGEPAGE, libc::MADV_DONTDUMP, libc::MADV_DONTFORK] {
                libc::madvise(start, len, advice);
            }
            (start.expose_provenance().next_multiple_of(LARGE_READ_BYTES), slots)
        };
        let is_spliced = (0..slots).map(|_| AtomicBool::new(false)).collect();
        Some(Self { start, is_spliced, unused: AtomicUsize::new(0), free: SegQueue::new() })
    }
}

/// The only handle to a slot of the arena. Dropping it unmaps the page.
#[derive(Debug)]
struct Slot {
    arena: &'static Arena,
    index: usize,
}

impl Slot {
    fn new() -> Option<Self> {
        let arena = ARENA.get_or_init(Arena::reserve).as_ref()?;
        let index = arena.free.pop().unwrap_or_else(|| arena.unused.fetch_add(1, Relaxed));
        (index < arena.is_spliced.len()).then(|| Self { arena, index })
    }

    fn start(&self) -> *mut u8 {
        std::ptr::with_exposed_provenance_mut(self.arena.start + self.index * LARGE_READ_BYTES)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        // SAFETY: the range is that of this slot, to which no reference is left.
        #[allow(unsafe_code)]
        let is_unmapped = unsafe { libc::madvise(self.start().cast(), LARGE_READ_BYTES, libc::MADV_DONTNEED) } == 0;
        // Otherwise the slot is lost: a socket may still refer to its page.
        if is_unmapped {
            self.arena.is_spliced[self.index].store(false, Relaxed);
            self.arena.free.push(self.index);
        }
    }
}

/// The pages that one shard reuses. They are on its NUMA node.
#[derive(Clone, Debug)]
pub(super) struct PagePool(Arc<ArrayQueue<Slot>>);

impl Default for PagePool {
    fn default() -> Self {
        Self(Arc::new(ArrayQueue::new(SPARE_MAX)))
    }
}

impl PagePool {
    /// Returns a page with any contents, or `None` if there are no addresses. The first write to it may fault.
    pub(super) fn take(&self) -> Option<Page> {
        Some(Page { slot: Some(self.0.pop().or_else(Slot::new)?), pool: self.clone() })
    }
}

/// [`LARGE_READ_BYTES`] of aligned memory.
#[derive(Debug)]
pub(super) struct Page {
    /// `None` only during the drop.
    slot: Option<Slot>,
    pool: PagePool,
}

impl Page {
    fn start(&self) -> *mut u8 {
        self.slot.as_ref().expect("there until the drop").start()
    }
}

impl AsRef<[u8]> for Page {
    fn as_ref(&self) -> &[u8] {
        // SAFETY: the slot is readable, initialised by the kernel, and belongs to this page alone.
        #[allow(unsafe_code)]
        unsafe {
            std::slice::from_raw_parts(self.start(), LARGE_READ_BYTES)
        }
    }
}

impl AsMut<[u8]> for Page {
    fn as_mut(&mut self) -> &mut [u8] {
        // SAFETY: as for `as_ref`, and the borrow is exclusive.
        #[allow(unsafe_code)]
        unsafe {
            std::slice::from_raw_parts_mut(self.start(), LARGE_READ_BYTES)
        }
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        if let Some(slot) = self.slot.take().filter(|slot| !slot.arena.is_spliced[slot.index].load(Relaxed)) {
            // A full pool returns the slot, which is then unmapped.
            drop(self.pool.0.push(slot));
        }
    }
}

fn flag_of(bytes: &[u8]) -> Option<&'static AtomicBool> {
    let arena = ARENA.get()?.as_ref()?;
    arena.is_spliced.get(bytes.as_ptr().addr().checked_sub(arena.start)? / LARGE_READ_BYTES)
}

/// Returns true if `bytes` are part of a [`Page`].
pub(super) fn is_in_page(bytes: &[u8]) -> bool {
    flag_of(bytes).is_some()
}

/// Ensures that the page with `bytes` is never written again.
pub(super) fn retire(bytes: &[u8]) {
    flag_of(bytes).expect("only parts of pages are spliced").store(true, Relaxed);
}
