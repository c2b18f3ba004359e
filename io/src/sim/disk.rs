//! The disk of a node: file images (`image`) and a directory tree (`tree`).

use super::CrashKind;
use super::core::Core;
use super::faults::{DiskFaults, DiskOp, Verdict};
use super::image::{FileImage, pages_of};
use super::node::SimNode;
use super::rng::{SimRng, nanos_of};
use super::runtime::SimRuntime;
use super::tree::{Dir, Node};
use crate::sync::oneshot;
use crate::{BLOCK, DirContents, DirEntry, IoError, IoErrorKind, IoResult, OpenOptions, PickFiles, WriteSyncError};
use bytes::Bytes;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io::Error;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::{Arc, Weak};

/// The size that a device without a limit reports.
const UNLIMITED: u64 = 1 << 40;

/// The disk of one node. It survives the node's crashes.
pub(super) struct DiskState {
    root: Rc<Dir>,
    rng: SimRng,
    faults: RefCell<DiskFaults>,
    /// Files with bad sectors: nobody can read them.
    unreadable: RefCell<Vec<Rc<FileImage>>>,
    /// Operations that hang because of a fault. Calling one starts it.
    stuck: RefCell<Vec<Box<dyn FnOnce()>>>,
    /// The locks by path. Each is held until its [`SimLock`] is dropped.
    locks: RefCell<BTreeMap<PathBuf, Weak<()>>>,
    /// The directories in which a processor of the current process begins no operation any more.
    fenced: RefCell<Vec<(usize, PathBuf)>>,
    in_flight_bytes: Cell<usize>,
    read_bytes: Cell<u64>,
    /// True once a task has received the error of a failed sync. The process must stop in the same step.
    sync_failure_seen: Cell<bool>,
}

impl DiskState {
    pub(super) fn new(rng: SimRng) -> Self {
        let disk = Self {
            root: Rc::default(),
            rng,
            faults: RefCell::default(),
            unreadable: RefCell::default(),
            stuck: RefCell::default(),
            locks: RefCell::default(),
            fenced: RefCell::default(),
            in_flight_bytes: Cell::new(0),
            read_bytes: Cell::new(0),
            sync_failure_seen: Cell::new(false),
        };
        disk.create_durably(Path::new(SimNode::DATA_DIR));
        disk
    }

    fn create_durably(&self, path: &Path) -> Rc<Dir> {
        let dir = self.root.create_all(path).expect("a path without files in it");
        for ancestor in path.ancestors().skip(1) {
            self.root.find_dir(ancestor).expect("created above").sync();
        }
        dir
    }

    /// Drops operations that hang: they hold references to the world.
    pub(super) fn drop_stuck(&self) {
        let stuck = self.stuck.take();
        drop(stuck);
    }

    pub(super) fn crash(&self, kind: CrashKind) {
        self.drop_stuck();
        self.locks.borrow_mut().clear();
        self.fenced.borrow_mut().clear();
        self.in_flight_bytes.set(0);
        self.sync_failure_seen.set(false);
        match kind {
            CrashKind::PowerLoss => self.root.lose_power(&self.rng),
            CrashKind::Kill => self.root.kill(&self.rng),
        }
    }

    pub(super) fn change_faults<T>(&self, core: &Rc<Core>, change: impl FnOnce(&mut DiskFaults) -> T) -> T {
        let result = change(&mut self.faults.borrow_mut());
        if !self.faults.borrow().has_stuck() {
            for start in self.stuck.take() {
                core.after(0, start);
            }
        }
        result
    }

    pub(super) fn spoil(&self, part: &str) {
        let spoiled = self.root.files().into_iter().filter(|(path, _)| path.to_string_lossy().contains(part));
        self.unreadable.borrow_mut().extend(spoiled.map(|(_, file)| file));
    }

    pub(super) fn repair(&self) {
        self.unreadable.borrow_mut().clear();
    }

    pub(super) fn flip_bit(&self, path: &Path, range: Range<u64>) -> bool {
        self.root.find_file(path).is_ok_and(|file| file.flip_bit(range, &self.rng))
    }

    pub(super) fn files(&self) -> Vec<(PathBuf, u64)> {
        self.root.files().into_iter().map(|(path, file)| (path, file.size())).collect()
    }

    pub(super) fn contents(&self, path: &Path) -> Option<Vec<u8>> {
        let file = self.root.find_file(path).ok()?;
        Some(file.read(0, usize::MAX).to_vec())
    }

    pub(super) fn put(&self, core: &Rc<Core>, path: &Path, contents: &[u8]) {
        core.trace(20, contents.len() as u64);
        let parent = path.parent().unwrap_or(Path::new("/"));
        let dir = self.create_durably(parent);
        let name = path.file_name().and_then(|n| n.to_str()).expect("a file's path ends in a name");
        let file = FileImage::with_contents(contents);
        file.set_modified_ms(core.options.wall_ms_start + (core.now().nanos / 1_000_000) as i64);
        dir.link(name, Node::File(Rc::new(file)));
        dir.sync();
    }

    pub(super) fn remove(&self, path: &Path) -> bool {
        let removed = match self.root.find(path) {
            Ok(Node::File(_)) => self.root.remove_file(path),
            Ok(Node::Dir(_)) => self.root.remove_dir_all(path),
            Err(_) => return false,
        };
        if let Ok((dir, _)) = self.root.parent(path) {
            dir.sync();
        }
        removed.is_ok()
    }

    pub(super) fn read_bytes(&self) -> u64 {
        self.read_bytes.get()
    }

    /// Returns the files on the file system of `path`.
    fn files_beside(&self, path: &Path) -> impl Iterator<Item = Rc<FileImage>> {
        let files = self.root.files().into_iter();
        files.filter(move |(other, _)| mount_of(other) == mount_of(path)).map(|(_, file)| file)
    }

    fn used_bytes(&self, path: &Path) -> u64 {
        self.files_beside(path).map(|file| file.size().next_multiple_of(BLOCK as u64)).sum()
    }

    fn total_bytes(&self) -> u64 {
        let capacity = self.faults.borrow().capacity();
        capacity.unwrap_or(UNLIMITED)
    }

    fn free_bytes(&self, path: &Path) -> u64 {
        self.total_bytes().saturating_sub(self.used_bytes(path))
    }

    /// Returns how many blocks the device lacks for a file to grow from `size` to `end`.
    fn blocks_missing(&self, path: &Path, size: u64, end: u64) -> u64 {
        let block = BLOCK as u64;
        let growth = end.next_multiple_of(block).saturating_sub(size.next_multiple_of(block));
        if growth == 0 || self.faults.borrow().capacity().is_none() {
            return 0;
        }
        growth.saturating_sub(self.free_bytes(path)).div_ceil(block)
    }
}

/// Returns the name of the further disk that holds `path`; see [`SimNode::MOUNTS`].
fn mount_of(path: &Path) -> Option<std::path::Component<'_>> {
    path.strip_prefix(SimNode::MOUNTS).ok()?.components().next()
}

fn error(operation: &'static str, path: &Path, cause: Error) -> IoError {
    IoError::new(operation, cause).on(path)
}

fn eio(operation: &'static str, path: &Path) -> IoError {
    error(operation, path, Error::from_raw_os_error(libc::EIO))
}

fn enospc(operation: &'static str, path: &Path) -> IoError {
    error(operation, path, Error::from_raw_os_error(libc::ENOSPC))
}

/// The context in which an operation takes effect.
struct Effect<'a> {
    rt: &'a SimRuntime,
    operation: &'static str,
    path: &'a Path,
    /// A fault makes the operation fail with EIO.
    fail: bool,
    /// A fault makes the operation fail with ENOSPC.
    full: bool,
    /// If the operation is such a write, its bytes are in the file all the same.
    leaves_bytes: bool,
}

impl Effect<'_> {
    fn root(&self) -> &Rc<Dir> {
        &self.rt.node.disk.root
    }

    /// Reads a part of a file, unless it has bad sectors.
    fn read(&self, file: &Rc<FileImage>, offset: u64, len: usize) -> Result<Bytes, Error> {
        if self.rt.disk().unreadable.borrow().iter().any(|unreadable| Rc::ptr_eq(unreadable, file)) {
            return Err(Error::from_raw_os_error(libc::EIO));
        }
        let bytes = file.read(offset, len);
        let total = &self.rt.disk().read_bytes;
        total.set(total.get() + bytes.len() as u64);
        Ok(bytes)
    }

    /// Calls `apply` unless a fault makes the operation fail. Adds operation and path to errors.
    fn of<T>(&self, apply: impl FnOnce() -> Result<T, Error>) -> IoResult<T> {
        if self.fail {
            return Err(eio(self.operation, self.path));
        }
        if self.full {
            return Err(enospc(self.operation, self.path));
        }
        apply().map_err(|cause| error(self.operation, self.path, cause))
    }
}

impl SimRuntime {
    fn disk(&self) -> &DiskState {
        &self.node.disk
    }

    /// Never returns if `path` is [fenced](crate::Runtime::fence).
    async fn unless_fenced(&self, path: &Path) {
        if self.is_fenced(path) {
            std::future::pending::<()>().await;
        }
    }

    fn is_fenced(&self, path: &Path) -> bool {
        self.disk().fenced.borrow().iter().any(|(processor, dir)| *processor == self.processor && path.starts_with(dir))
    }

    /// Returns a random duration for an operation, in nanoseconds.
    fn latency(&self, op: DiskOp) -> u64 {
        let options = &self.core.options;
        let range = match op {
            DiskOp::Read => &options.disk_read,
            DiskOp::Write => &options.disk_write,
            DiskOp::Sync => &options.disk_sync,
            DiskOp::Open | DiskOp::Meta => &options.disk_meta,
        };
        let rng = &self.disk().rng;
        let factor = if rng.one_in(options.disk_slow_one_in) { 10 } else { 1 };
        rng.nanos(range).saturating_mul(factor)
    }

    /// Starts an operation. `effect` is called even if the returned future is dropped, but not if the node crashes first.
    fn submit<T: 'static>(
        &self,
        op: DiskOp,
        operation: &'static str,
        path: &Path,
        effect: impl FnOnce(&Effect<'_>) -> IoResult<T> + 'static,
    ) -> impl Future<Output = IoResult<T>> + 'static {
        let Verdict { fail, full, leaves_bytes, stuck, extra } = self.disk().faults.borrow_mut().judge(op, path);
        let total = self.latency(op).saturating_add(nanos_of(extra));
        // Sometimes other events happen between the effect of an operation and its completion.
        let report_after = if self.disk().rng.one_in(4) { self.disk().rng.below(total + 1) } else { 0 };
        let (sender, receiver) = oneshot();
        let is_fenced = self.is_fenced(path);
        let (rt, path) = (self.clone(), path.to_path_buf());
        let run = move || {
            if !rt.is_alive() {
                return;
            }
            let result = effect(&Effect { rt: &rt, operation, path: &path, fail, full, leaves_bytes });
            rt.core.trace(21 + op as u64, u64::from(result.is_ok()));
            if report_after == 0 {
                sender.send(result);
            } else {
                rt.core.clone().after(report_after, move || {
                    if rt.is_alive() {
                        sender.send(result);
                    }
                });
            }
        };
        let core = self.core.clone();
        let start: Box<dyn FnOnce()> = Box::new(move || core.after(total - report_after, run));
        if !self.is_alive() || is_fenced {
            drop(start);
        } else if stuck {
            self.disk().stuck.borrow_mut().push(start);
        } else {
            start();
        }
        let rt = self.clone();
        async move {
            if is_fenced {
                std::future::pending::<()>().await;
            }
            receiver.await.unwrap_or_else(|| Err(rt.dead(operation)))
        }
    }

    fn open_now(&self, path: &Path, options: OpenOptions) -> Result<Rc<FileImage>, Error> {
        let (dir, name) = self.disk().root.parent(path)?;
        let file = match dir.get(name) {
            Some(Node::Dir(_)) => return Err(Error::from_raw_os_error(libc::EISDIR)),
            Some(Node::File(_)) if options.create_new => return Err(Error::from_raw_os_error(libc::EEXIST)),
            Some(Node::File(file)) => file,
            None if options.create || options.create_new => {
                self.disk().faults.borrow().take_inode()?;
                let file = Rc::new(FileImage::default());
                file.set_modified_ms(self.wall_ms());
                dir.link(name, Node::File(file.clone()));
                file
            }
            None => return Err(Error::from_raw_os_error(libc::ENOENT)),
        };
        if options.truncate && file.size() > 0 {
            file.truncate(0);
            file.set_modified_ms(self.wall_ms());
        }
        Ok(file)
    }

    pub(crate) async fn open(&self, path: &Path, options: OpenOptions) -> IoResult<SimFile> {
        let opened = self.submit(DiskOp::Open, "open", path, move |e| e.of(|| e.rt.open_now(e.path, options)));
        let image = opened.await?;
        Ok(SimFile { rt: self.clone(), path: path.to_path_buf(), image, options })
    }

    pub(crate) async fn read_file(&self, path: &Path) -> IoResult<Vec<u8>> {
        self.submit(DiskOp::Read, "read", path, |e| {
            e.of(|| Ok(e.read(&e.root().find_file(e.path)?, 0, usize::MAX)?.to_vec()))
        })
        .await
    }

    pub(crate) async fn write_file_atomic(&self, path: &Path, contents: &[u8]) -> IoResult<()> {
        let name = path.file_name().map(|n| n.to_string_lossy().into_owned()).unwrap_or_default();
        let temporary = path.with_file_name(format!("{name}.tmp"));
        let replaced = self.replace_file(&temporary, path, contents.to_vec()).await;
        if replaced.is_err() {
            let _ = self.remove_file(&temporary).await;
        }
        replaced?;
        self.sync_dir(path.parent().unwrap_or(Path::new("/"))).await
    }

    pub(crate) async fn create_dir_all(&self, path: &Path) -> IoResult<()> {
        let create = |e: &Effect<'_>| {
            if e.root().find_dir(e.path).is_err() {
                e.rt.disk().faults.borrow().take_inode()?;
            }
            e.root().create_all(e.path).map(drop)
        };
        self.submit(DiskOp::Meta, "create directory", path, move |e| e.of(|| create(e))).await
    }

    pub(crate) async fn list_dir(&self, path: &Path) -> IoResult<Vec<DirEntry>> {
        let mut entries = self
            .submit(DiskOp::Meta, "list directory", path, |e| {
                e.of(|| {
                    let entries = e.root().find_dir(e.path)?.entries();
                    Ok(entries.into_iter().map(|(name, node)| entry(name, &node)).collect::<Vec<_>>())
                })
            })
            .await?;
        // Shuffle, so that callers cannot come to rely on an order that real file systems do not have.
        for i in (1..entries.len()).rev() {
            entries.swap(i, self.disk().rng.index(i + 1));
        }
        Ok(entries)
    }

    pub(crate) async fn read_dirs(&self, dirs: Vec<PathBuf>, pick: PickFiles) -> Vec<IoResult<DirContents>> {
        let mut all = Vec::with_capacity(dirs.len());
        for dir in dirs {
            all.push(self.read_dir(&dir, pick).await);
        }
        all
    }

    pub(crate) async fn file_lens(&self, paths: Vec<PathBuf>) -> Vec<IoResult<u64>> {
        let mut all = Vec::with_capacity(paths.len());
        for path in &paths {
            let len = self.submit(DiskOp::Meta, "stat", path, |e| e.of(|| Ok(e.root().find_file(e.path)?.size())));
            all.push(len.await);
        }
        all
    }

    pub(crate) async fn rename(&self, from: &Path, to: &Path) -> IoResult<()> {
        assert_eq!(mount_of(from), mount_of(to), "rename {} to another file system", from.display());
        let to = to.to_path_buf();
        self.submit(DiskOp::Meta, "rename", from, move |e| e.of(|| e.root().rename(e.path, &to))).await
    }

    pub(crate) async fn modified_ms(&self, path: &Path) -> IoResult<i64> {
        self.submit(DiskOp::Meta, "stat", path, |e| e.of(|| Ok(e.root().find_file(e.path)?.modified_ms()))).await
    }

    pub(crate) async fn set_modified_ms(&self, path: &Path, modified_ms: i64) -> IoResult<()> {
        self.submit(DiskOp::Meta, "set the time of", path, move |e| {
            e.of(|| {
                e.root().find_file(e.path)?.set_modified_ms(modified_ms);
                Ok(())
            })
        })
        .await
    }

    pub(crate) async fn remove_file(&self, path: &Path) -> IoResult<()> {
        self.submit(DiskOp::Meta, "remove", path, |e| e.of(|| e.root().remove_file(e.path))).await
    }

    pub(crate) async fn remove_dir_all(&self, path: &Path) -> IoResult<()> {
        self.submit(DiskOp::Meta, "remove directory", path, |e| e.of(|| e.root().remove_dir_all(e.path))).await
    }

    pub(crate) async fn sync_dir(&self, path: &Path) -> IoResult<()> {
        // Changes that take effect after this call are not covered.
        let covered = self.disk().root.find_dir(path).map(|dir| (dir.sync_point(), dir));
        self.submit(DiskOp::Sync, "sync directory", path, move |e| {
            e.of(|| {
                // The directory is opened only now: it may be gone, or another one.
                let opened = e.root().find_dir(e.path)?;
                if let Ok((point, dir)) = covered
                    && Rc::ptr_eq(&dir, &opened)
                {
                    dir.sync_before(point);
                }
                Ok(())
            })
        })
        .await
    }

    pub(crate) async fn write_new_files(&self, files: Vec<(PathBuf, Vec<u8>)>) -> IoResult<()> {
        for (path, contents) in files {
            self.create_dir_all(path.parent().unwrap_or(Path::new("/"))).await?;
            let create = OpenOptions { create: true, truncate: true, ..OpenOptions::default() };
            let image =
                self.submit(DiskOp::Open, "open", &path, move |e| e.of(|| e.rt.open_now(e.path, create))).await?;
            self.submit_contents(&path, image, contents).await?;
        }
        Ok(())
    }

    pub(crate) async fn sync_file_system(&self, path: &Path) -> IoResult<()> {
        // Writes and changes of names that take effect after this call are not covered.
        let points: Vec<_> = self.disk().files_beside(path).map(|image| (image.sync_point(), image)).collect();
        let mount =
            mount_of(path).and_then(|name| self.disk().root.find_dir(&Path::new(SimNode::MOUNTS).join(name)).ok());
        let names = mount.as_ref().unwrap_or(&self.disk().root).sync_points();
        let synced = self.submit(DiskOp::Sync, "syncfs", path, move |e| {
            if e.fail {
                points.iter().for_each(|(point, image)| image.fail_shared_sync(*point));
                return Err(eio(e.operation, e.path));
            }
            e.of(|| {
                e.root().find_file(e.path)?;
                points.iter().for_each(|(point, image)| image.sync(*point));
                names.iter().for_each(|(dir, point)| dir.sync_before(*point));
                Ok(())
            })
        });
        self.see_sync_failure(synced.await)
    }

    pub(crate) fn try_lock(&self, path: &Path) -> IoResult<SimLock> {
        if !self.is_alive() {
            return Err(self.dead("lock"));
        }
        let create = OpenOptions { create: true, ..OpenOptions::default() };
        self.open_now(path, create).map_err(|cause| error("lock", path, cause))?;
        let mut locks = self.disk().locks.borrow_mut();
        if locks.get(path).is_some_and(|lock| lock.strong_count() > 0) {
            let mut held = error("lock", path, Error::from_raw_os_error(libc::EWOULDBLOCK));
            held.kind = IoErrorKind::Locked;
            return Err(held);
        }
        let held = Arc::new(());
        locks.insert(path.to_path_buf(), Arc::downgrade(&held));
        Ok(SimLock { _held: held })
    }

    pub(crate) fn fence(&self, dir: &Path) {
        self.disk().fenced.borrow_mut().push((self.processor, dir.to_path_buf()));
    }

    pub(crate) async fn free_bytes(&self, path: &Path) -> IoResult<u64> {
        self.submit(DiskOp::Meta, "statvfs", path, |e| {
            e.of(|| {
                e.root().find(e.path)?;
                Ok(e.rt.disk().free_bytes(e.path))
            })
        })
        .await
    }

    pub(crate) async fn total_bytes(&self, path: &Path) -> IoResult<u64> {
        self.submit(DiskOp::Meta, "statvfs", path, |e| {
            e.of(|| {
                e.root().find(e.path)?;
                Ok(e.rt.disk().total_bytes())
            })
        })
        .await
    }

    pub(crate) async fn write_large_file_atomic(&self, path: &Path, contents: Bytes) -> IoResult<()> {
        self.write_file_atomic(path, &contents).await
    }

    /// No other program uses the file system, so there is nothing to watch.
    pub(crate) async fn watch_file_system(&self, _dir: &Path) -> IoResult<()> {
        Ok(())
    }

    pub(crate) fn dirty_bytes(&self) -> u64 {
        0
    }

    pub(crate) fn boot_id(&self) -> String {
        self.node.boot_id()
    }

    pub(crate) fn buffer_bytes(&self) -> usize {
        self.disk().in_flight_bytes.get()
    }

    async fn read_dir(&self, dir: &Path, pick: PickFiles) -> IoResult<DirContents> {
        let entries = self.list_dir(dir).await?;
        let mut files = BTreeMap::new();
        for at in pick(&entries) {
            match self.read_file(&dir.join(&entries[at].name)).await {
                Ok(bytes) => drop(files.insert(entries[at].name.clone(), bytes.into())),
                Err(error) if error.kind == IoErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(DirContents { entries, files })
    }

    async fn replace_file(&self, temporary: &Path, path: &Path, contents: Vec<u8>) -> IoResult<()> {
        let create = OpenOptions { create: true, truncate: true, ..OpenOptions::default() };
        let opened = self.submit(DiskOp::Open, "open", temporary, move |e| e.of(|| e.rt.open_now(e.path, create)));
        let image = opened.await?;
        self.submit_contents(temporary, image.clone(), contents).await?;
        self.submit_sync(temporary, image).await?;
        self.rename(temporary, path).await
    }

    fn submit_contents(
        &self,
        path: &Path,
        target: Rc<FileImage>,
        contents: Vec<u8>,
    ) -> impl Future<Output = IoResult<()>> + 'static {
        self.submit(DiskOp::Write, "write", path, move |e| {
            if e.rt.disk().blocks_missing(e.path, target.size(), contents.len() as u64) > 0 {
                return Err(enospc(e.operation, e.path));
            }
            e.of(|| {
                target.set_contents(&contents);
                target.set_modified_ms(e.rt.wall_ms());
                Ok(())
            })
        })
    }

    /// Returns `result`. If it is an error, records that a task knows of the failed sync. Writes that other tasks begin
    /// before this moment are allowed: a real process cannot prevent them either.
    fn see_sync_failure(&self, result: IoResult<()>) -> IoResult<()> {
        if result.is_err() && self.is_alive() {
            self.disk().sync_failure_seen.set(true);
        }
        result
    }

    fn submit_sync(&self, path: &Path, image: Rc<FileImage>) -> impl Future<Output = IoResult<()>> + 'static {
        let point = image.sync_point();
        self.submit(DiskOp::Sync, "fdatasync", path, move |e| {
            if e.fail {
                image.fail_sync(point);
                return Err(if e.full { enospc(e.operation, e.path) } else { eio(e.operation, e.path) });
            }
            image.sync(point);
            Ok(())
        })
    }
}

fn entry(name: String, node: &Node) -> DirEntry {
    match node {
        Node::File(file) => DirEntry { name, is_dir: false, len: file.size() },
        Node::Dir(_) => DirEntry { name, is_dir: true, len: 0 },
    }
}

/// An open file of the simulated disk.
pub(crate) struct SimFile {
    rt: SimRuntime,
    path: PathBuf,
    image: Rc<FileImage>,
    options: OpenOptions,
}

impl std::fmt::Debug for SimFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SimFile({} on {})", self.path.display(), self.rt.node.name)
    }
}

impl SimFile {
    fn check_writable(&self, operation: &'static str) -> IoResult<()> {
        if !self.rt.is_alive() {
            return Err(self.rt.dead(operation));
        }
        if self.options.read_only {
            let mut refused = error(operation, &self.path, Error::from_raw_os_error(libc::EBADF));
            refused.kind = IoErrorKind::PermissionDenied;
            return Err(refused);
        }
        assert!(
            !(self.rt.core.options.assert_no_write_after_failed_sync
                && self.image.sync_failed()
                && self.rt.disk().sync_failure_seen.get()),
            "{operation} {} after a failed sync: its data may be lost, so the process should have stopped",
            self.path.display()
        );
        Ok(())
    }

    pub(crate) async fn read_at(&self, offset: u64, len: usize) -> IoResult<Bytes> {
        let image = self.image.clone();
        self.rt
            .submit(DiskOp::Read, "read", &self.path, move |e| e.of(|| e.read(&image, offset, len)))
            .await
            .map_err(|e| e.at(offset))
    }

    pub(crate) async fn write_at(&self, offset: u64, parts: &[Bytes]) -> IoResult<()> {
        let len: usize = parts.iter().map(Bytes::len).sum();
        let block = BLOCK as u64;
        assert!(
            offset.is_multiple_of(block),
            "write {} at byte {offset}: not a multiple of {BLOCK}",
            self.path.display()
        );
        assert!(len.is_multiple_of(BLOCK), "write {} of {len} bytes: not a multiple of {BLOCK}", self.path.display());
        self.rt.unless_fenced(&self.path).await;
        self.check_writable("write")?;
        if len == 0 {
            return Ok(());
        }
        let (id, image) = (self.rt.core.next_id(), self.image.clone());
        image.begin_write(id, offset / block, pages_of(parts));
        let in_flight = InFlight::new(&self.rt, len);
        self.rt
            .submit(DiskOp::Write, "write", &self.path, move |e| {
                drop(in_flight);
                let missing = e.rt.disk().blocks_missing(e.path, image.size(), offset + len as u64);
                if e.fail {
                    image.fail_write(id, usize::MAX >> 1, &e.rt.disk().rng);
                    Err(eio(e.operation, e.path))
                } else if e.leaves_bytes {
                    image.finish_write(id);
                    Err(enospc(e.operation, e.path))
                } else if e.full {
                    image.fail_write(id, 0, &e.rt.disk().rng);
                    Err(enospc(e.operation, e.path))
                } else if missing > 0 {
                    let (disk, room) = (e.rt.disk(), (len / BLOCK).saturating_sub(missing as usize));
                    // Only once, and only one block: otherwise the files would outgrow the device.
                    let is_nearly_there = missing == 1 && disk.used_bytes(e.path) <= disk.total_bytes();
                    if is_nearly_there && disk.rng.one_in(4) {
                        // All data was written, but there was no space for the metadata.
                        image.finish_write(id);
                    } else {
                        image.fail_write(id, room, &disk.rng);
                    }
                    Err(enospc(e.operation, e.path))
                } else {
                    image.finish_write(id);
                    image.set_modified_ms(e.rt.wall_ms());
                    Ok(())
                }
            })
            .await
            .map_err(|e| e.at(offset))
    }

    pub(crate) async fn read_large_at(&self, offset: u64, len: usize, _step: usize) -> IoResult<Bytes> {
        self.read_at(offset, len).await
    }

    pub(crate) async fn write_and_sync(&self, offset: u64, parts: &[Bytes]) -> Result<(), WriteSyncError> {
        self.write_at(offset, parts).await.map_err(WriteSyncError::Write)?;
        self.sync_data().await.map_err(WriteSyncError::Sync)
    }

    /// The simulated file system has no hard links.
    pub(crate) async fn has_other_names(&self) -> IoResult<bool> {
        Ok(false)
    }

    pub(crate) async fn sync_data(&self) -> IoResult<()> {
        let synced = self.rt.submit_sync(&self.path, self.image.clone());
        self.rt.see_sync_failure(synced.await)
    }

    pub(crate) async fn truncate(&self, len: u64) -> IoResult<()> {
        self.rt.unless_fenced(&self.path).await;
        self.check_writable("truncate")?;
        let image = self.image.clone();
        self.rt
            .submit(DiskOp::Write, "truncate", &self.path, move |e| {
                if e.rt.disk().blocks_missing(e.path, image.size(), len) > 0 {
                    return Err(enospc(e.operation, e.path));
                }
                e.of(|| {
                    image.truncate(len);
                    image.set_modified_ms(e.rt.wall_ms());
                    Ok(())
                })
            })
            .await
    }

    pub(crate) async fn reserve(&self, len: u64) -> IoResult<()> {
        self.rt.unless_fenced(&self.path).await;
        self.check_writable("reserve")?;
        let image = self.image.clone();
        self.rt
            .submit(DiskOp::Write, "reserve", &self.path, move |e| {
                let missing = e.rt.disk().blocks_missing(e.path, image.size(), len);
                if missing > 0 { Err(enospc(e.operation, e.path)) } else { e.of(|| Ok(())) }
            })
            .await
    }

    pub(crate) async fn size(&self) -> IoResult<u64> {
        if self.rt.is_alive() { Ok(self.image.size()) } else { Err(self.rt.dead("size")) }
    }

    pub(crate) async fn close(self) -> IoResult<()> {
        if self.rt.is_alive() { Ok(()) } else { Err(self.rt.dead("close")) }
    }
}

/// A guard that counts the bytes of a write as in flight until the write takes effect.
struct InFlight {
    rt: SimRuntime,
    len: usize,
}

impl InFlight {
    fn new(rt: &SimRuntime, len: usize) -> Self {
        let bytes = &rt.disk().in_flight_bytes;
        bytes.set(bytes.get() + len);
        Self { rt: rt.clone(), len }
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        if self.rt.is_alive() {
            let bytes = &self.rt.node.disk.in_flight_bytes;
            bytes.set(bytes.get() - self.len);
        }
    }
}

/// A held lock of the simulated disk.
#[derive(Debug)]
pub(crate) struct SimLock {
    _held: Arc<()>,
}
