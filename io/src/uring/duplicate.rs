//! The duplicate of a file's descriptor that a helper thread needs, because it may hold it longer than the file lives.
//!
//! To make and close one takes 2 system calls, as many as the durable write itself. So the file that was written last, usually
//! the journal, keeps its duplicate. No other file does: thousands of open segments would take twice as many descriptors.

use std::cell::RefCell;
use std::fs::File;
use std::io;
use std::rc::{Rc, Weak};
use std::sync::Arc;

type Slot = RefCell<Option<Arc<File>>>;

/// The duplicate that one file keeps, if it does.
#[derive(Debug, Default)]
pub(super) struct Duplicate(Rc<Slot>);

/// The file of a shard that keeps its duplicate.
#[derive(Default)]
pub(super) struct LastWritten(RefCell<Weak<Slot>>);

impl LastWritten {
    /// Returns the duplicate of a file that is about to be written.
    pub(super) fn of(&self, file: &Duplicate, duplicate: impl FnOnce() -> io::Result<File>) -> io::Result<Arc<File>> {
        if let Some(kept) = &*file.0.borrow() {
            return Ok(Arc::clone(kept));
        }
        if let Some(earlier) = self.0.replace(Rc::downgrade(&file.0)).upgrade() {
            earlier.take();
        }
        Ok(Arc::clone(file.0.borrow_mut().insert(Arc::new(duplicate()?))))
    }
}
