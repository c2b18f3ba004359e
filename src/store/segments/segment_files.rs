//! The caches of a store's segment files: open files, and indexes of sealed segments.

use super::index_cache::IndexCache;
use super::open_files::FileCache;
use bytes::Bytes;
use coreline_io::{IoResult, Runtime};
use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// Maximum bytes of cached indexes.
const INDEX_CACHE_BYTES: usize = 16 << 20;

/// The open files and cached indexes of all partitions of a store.
pub(crate) struct SegmentFiles<R: Runtime> {
    open: FileCache<R>,
    indexes: RefCell<IndexCache>,
}

impl<R: Runtime> SegmentFiles<R> {
    /// `open_max`: maximum number of files that stay open.
    pub(crate) fn new(open_max: usize) -> Self {
        Self { open: FileCache::new(open_max), indexes: RefCell::new(IndexCache::new(INDEX_CACHE_BYTES)) }
    }

    /// Returns the file at `path`, and opens it if necessary. If it does not exist and `create` is true, creates it.
    pub(crate) async fn get(&self, rt: &R, path: &Path, create: bool) -> IoResult<Rc<R::File>> {
        self.open.get(rt, path, create).await
    }

    pub(crate) fn index(&self, path: &Path) -> Option<Bytes> {
        self.indexes.borrow_mut().get(path)
    }

    pub(crate) fn keep_index(&self, path: PathBuf, index: Bytes) {
        self.indexes.borrow_mut().put(path, index);
    }

    /// Removes a file from both caches. Call this before and after the file is renamed, removed or replaced.
    pub(crate) fn forget(&self, path: &Path) {
        self.open.forget(path);
        self.indexes.borrow_mut().forget(path);
    }

    /// Removes all files below `dir` from both caches: a new topic must not write to the files of a deleted one with
    /// the same name.
    pub(crate) fn forget_dir(&self, dir: &Path) {
        self.open.forget_dir(dir);
        self.indexes.borrow_mut().forget_dir(dir);
    }

    /// Returns the number of open files in the cache.
    pub(crate) fn open_len(&self) -> usize {
        self.open.len()
    }
}
