//! The memory for the responses to the fetches of one shard.
//!
//! Mirrored records take the place of produced ones, so while a shard has a fetcher, it reserves a fixed part of its memory for
//! requests. All fetchers get equal shares. Neither depends on what a source does, so one that hangs or floods cannot take
//! memory from clients or from another mirror.

use std::any::Any;
use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;

/// The smallest share, so that fetches stay efficient with any number of sources.
const SHARE_MIN: usize = 128 << 10;

/// Takes bytes from the memory for requests, until the result is dropped.
pub(crate) type Reserve = Box<dyn Fn(usize) -> Box<dyn Any>>;

pub(super) struct FetchMemory {
    bytes: usize,
    /// Set when the shard begins to serve.
    pub(super) reserve: OnceCell<Reserve>,
    fetchers: Cell<usize>,
    /// Held while there are fetchers.
    reservation: RefCell<Option<Box<dyn Any>>>,
}

/// The share of one fetcher.
pub(super) struct Share(Rc<FetchMemory>);

impl FetchMemory {
    pub(super) fn new(bytes: usize) -> Rc<Self> {
        Rc::new(Self { bytes, reserve: OnceCell::new(), fetchers: Cell::new(0), reservation: RefCell::default() })
    }

    pub(super) fn share(self: &Rc<Self>) -> Share {
        if self.fetchers.replace(self.fetchers.get() + 1) == 0 {
            self.reservation.replace(self.reserve.get().map(|reserve| reserve(self.bytes)));
        }
        Share(Rc::clone(self))
    }
}

impl Share {
    /// Returns its present size.
    pub(super) fn bytes(&self) -> usize {
        (self.0.bytes / self.0.fetchers.get()).max(SHARE_MIN)
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        if self.0.fetchers.replace(self.0.fetchers.get() - 1) == 1 {
            self.0.reservation.take();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::rc::Weak;

    #[test]
    fn fetchers_divide_one_reservation_which_ends_with_the_last() {
        let (reserved, memory) = (Rc::new(RefCell::new(Vec::<Weak<usize>>::new())), FetchMemory::new(2 << 20));
        let all = Rc::clone(&reserved);
        memory.reserve.get_or_init(|| {
            Box::new(move |bytes| {
                let reservation = Rc::new(bytes);
                all.borrow_mut().push(Rc::downgrade(&reservation));
                Box::new(reservation)
            })
        });
        let held = || reserved.borrow().iter().filter_map(Weak::upgrade).map(|bytes| *bytes).sum::<usize>();
        assert_eq!(held(), 0);
        let (first, second) = (memory.share(), memory.share());
        assert_eq!((held(), first.bytes(), second.bytes()), (2 << 20, 1 << 20, 1 << 20));
        drop(first);
        assert_eq!((held(), second.bytes()), (2 << 20, 2 << 20));
        drop(second);
        assert_eq!(held(), 0);
    }
}
