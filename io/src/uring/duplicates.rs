//! Keeps the descriptor that a helper thread has used for a durable write, because the next one usually goes to the same file.
//!
//! Only one file of a shard has such a duplicate: otherwise thousands of open files would take twice as many descriptors.

use std::cell::RefCell;
use std::fs::File;
use std::io;
use std::rc::{Rc, Weak};
use std::sync::Arc;

type Slot = RefCell<Option<Arc<File>>>;

/// The duplicate of one file's descriptor, if it has one.
#[derive(Debug, Default)]
pub(super) struct Duplicate(Rc<Slot>);

/// Knows which file of a shard has the duplicate.
#[derive(Debug, Default)]
pub(super) struct Duplicates(RefCell<Weak<Slot>>);

impl Duplicates {
    /// Returns the duplicate `of` a file. If it has none, takes that of any other file away, and calls `make`.
    pub(super) fn get_or_make(&self, of: &Duplicate, make: impl FnOnce() -> io::Result<File>) -> io::Result<Arc<File>> {
        if let Some(file) = &*of.0.borrow() {
            return Ok(Arc::clone(file));
        }
        if let Some(previous) = self.0.replace(Rc::downgrade(&of.0)).upgrade() {
            previous.take();
        }
        let file = Arc::new(make()?);
        of.0.replace(Some(Arc::clone(&file)));
        Ok(file)
    }
}
