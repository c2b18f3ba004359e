//! A bounded LRU cache of open segment and index files, so that `ulimit -n` does not limit the number of partitions.

use coreline_io::{File, IoResult, OpenOptions, Runtime};
use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// Open files by path. An evicted file that is still in use closes when its last user drops it.
#[derive(Debug)]
pub(super) struct FileCache {
    inner: RefCell<Inner>,
    max: usize,
}

#[derive(Debug, Default)]
struct Inner {
    open: HashMap<Rc<Path>, (Rc<File>, u64)>,
    /// Paths by the tick of their last use: the first one is the least recently used.
    order: BTreeMap<u64, Rc<Path>>,
    tick: u64,
    /// Number of removals. If it changes while a file is being opened, that file is not cached.
    forgotten: u64,
}

impl FileCache {
    pub(super) fn new(max: usize) -> Self {
        Self { inner: RefCell::default(), max: max.max(1) }
    }

    /// Returns the file at `path`, and opens it if necessary. If it does not exist and `create` is true, creates it.
    pub(super) async fn get(&self, disk: &Runtime, path: &Path, create: bool) -> IoResult<Rc<File>> {
        if let Some(file) = self.inner.borrow_mut().hit(path) {
            return Ok(file);
        }
        let forgotten = self.inner.borrow().forgotten;
        let file = Rc::new(disk.open(path, OpenOptions { create, ..OpenOptions::default() }).await?);
        let mut inner = self.inner.borrow_mut();
        if let Some(first) = inner.hit(path) {
            return Ok(first);
        }
        if inner.forgotten != forgotten {
            return Ok(file);
        }
        let evicted = inner.insert(path, file.clone(), self.max);
        drop(inner);
        drop(evicted);
        Ok(file)
    }

    /// Removes the file at `path` from the cache. Call this before the file is renamed or removed.
    pub(super) fn forget(&self, path: &Path) {
        let mut inner = self.inner.borrow_mut();
        inner.forgotten += 1;
        if let Some((_, tick)) = inner.open.remove(path) {
            inner.order.remove(&tick);
        }
    }

    /// Removes all files below `dir` from the cache.
    pub(super) fn forget_dir(&self, dir: &Path) {
        let below: Vec<PathBuf> = {
            let inner = self.inner.borrow();
            inner.open.keys().filter(|p| is_below(p, dir)).map(|p| p.to_path_buf()).collect()
        };
        self.inner.borrow_mut().forgotten += 1;
        for path in below {
            self.forget(&path);
        }
    }

    /// Returns the number of files in the cache.
    pub(super) fn len(&self) -> usize {
        self.inner.borrow().open.len()
    }
}

/// Returns the same as `path.starts_with(dir)`. Compares the bytes first, which is faster: a deletion calls this for
/// thousands of open files.
pub(super) fn is_below(path: &Path, dir: &Path) -> bool {
    path.as_os_str().as_encoded_bytes().starts_with(dir.as_os_str().as_encoded_bytes()) && path.starts_with(dir)
}

impl Inner {
    fn hit(&mut self, path: &Path) -> Option<Rc<File>> {
        self.tick += 1;
        let tick = self.tick;
        let (file, used) = self.open.get_mut(path)?;
        let name = self.order.remove(used).expect("each open file has its place in the order");
        *used = tick;
        let file = file.clone();
        self.order.insert(tick, name);
        Some(file)
    }

    fn insert(&mut self, path: &Path, file: Rc<File>, max: usize) -> Vec<Rc<File>> {
        self.tick += 1;
        let path: Rc<Path> = Rc::from(path);
        self.open.insert(path.clone(), (file, self.tick));
        self.order.insert(self.tick, path);
        let mut evicted = Vec::new();
        while self.open.len() > max {
            let (_, oldest) = self.order.pop_first().expect("as many as open files");
            evicted.extend(self.open.remove(&oldest).map(|(file, _)| file));
        }
        assert_eq!(self.open.len(), self.order.len());
        evicted
    }
}
