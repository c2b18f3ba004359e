//! An object store in a directory. Conditional writes take a file lock in the object's folder, so a network file system must
//! support locks.

use bytes::Bytes;
use coreline_formats::{Error, failure};
use coreline_io::objects::{Condition, ObjectError, ObjectStore, Response, Version};
use coreline_io::{Blocking, take_turns};
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The most bytes of one copy to or from the kernel.
const COPY_BYTES: usize = 64 << 10;
const THREADS: usize = 8;
const LOCK: &str = ".lock";
const TEMPORARY: &str = ".new";
/// A paused process may hold a lock for any time, and must not keep a thread of this one.
const LOCK_ATTEMPTS: usize = 200;
const LOCK_PAUSE: Duration = Duration::from_millis(10);

pub(crate) struct Directory {
    root: Arc<Path>,
    threads: Blocking,
}

impl Directory {
    /// The directory is not created: if a file system is not mounted, records must not end up below its mount point.
    pub(crate) fn open(root: &Path) -> Result<Self, Error> {
        if !root.is_dir() {
            return Err(failure!("{} is not a directory: create it, or mount its file system", root.display()));
        }
        let threads = Blocking::named("tiering", THREADS).map_err(|error| format!("cannot start threads: {error}"))?;
        Ok(Self { root: root.into(), threads })
    }

    fn run<T: Send + 'static>(
        &self,
        key: &str,
        work: impl FnOnce(&Path, &Path) -> io::Result<Result<T, ObjectError>> + Send + 'static,
    ) -> Response<T> {
        let (root, path, threads): (_, PathBuf, _) =
            (Arc::clone(&self.root), self.root.join(key), self.threads.clone());
        let job = move || {
            coreline_io::give_way();
            // Without the root, a missing file does not mean that the object does not exist.
            let result = fs::metadata(&root).and_then(|_| work(&root, &path));
            result.and_then(|result| fs::metadata(&root).map(|_| result)).unwrap_or_else(|error| {
                let message = format!("{}: {error}", path.display());
                match error.kind() {
                    ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => Err(ObjectError::Refused(message)),
                    _ => Err(ObjectError::Unavailable(message)),
                }
            })
        };
        Box::pin(async move { threads.run(job).await.map_err(|error| ObjectError::Unavailable(error.to_string()))? })
    }
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    result.map(Some).or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(None) } else { Err(error) })
}

fn version_of<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> Version {
    let mut digest = ring::digest::Context::new(&ring::digest::SHA256);
    parts.into_iter().for_each(|part| digest.update(part));
    Version { tag: Some(format!("{:?}", digest.finish())), generation: None }
}

fn get(path: &Path, range: Option<Range<u64>>) -> io::Result<Option<(Bytes, Version)>> {
    let Some(mut file) = unless_missing(File::open(path))? else { return Ok(None) };
    let Range { start, end } = range.clone().unwrap_or(0..u64::MAX);
    let len = end.min(file.metadata()?.len()).saturating_sub(start);
    let mut bytes = Vec::with_capacity(len as usize);
    file.seek(SeekFrom::Start(start))?;
    let mut rest = file.take(len);
    while let read @ 1.. = (&mut rest).take(COPY_BYTES as u64).read_to_end(&mut bytes)? {
        take_turns(read);
    }
    let version = if range.is_none() { version_of([&bytes[..]]) } else { Version::default() };
    Ok(Some((bytes.into(), version)))
}

fn write(path: &Path, parts: &[Bytes]) -> io::Result<()> {
    let mut file = File::create(path)?;
    let mut pieces = parts.iter().flat_map(|part| part.chunks(COPY_BYTES));
    let written = pieces.try_for_each(|piece| file.write_all(piece).map(|()| take_turns(piece.len())));
    let written = written.and_then(|()| file.sync_all());
    // In a full store, partial files would take all the space that deletions free.
    written.inspect_err(|_| drop(fs::remove_file(path)))
}

fn lock(folder: &Path) -> io::Result<File> {
    let file = File::options().create(true).write(true).truncate(false).open(folder.join(LOCK))?;
    for _ in 0..LOCK_ATTEMPTS {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(TryLockError::WouldBlock) => std::thread::sleep(LOCK_PAUSE),
            Err(TryLockError::Error(error)) => return Err(error),
        }
    }
    Err(io::Error::other("another process holds the lock of the folder"))
}

fn put(root: &Path, path: &Path, parts: &[Bytes], condition: &Condition) -> io::Result<Result<Version, ObjectError>> {
    let folder = path.parent().unwrap_or(root);
    let below_root: Vec<&Path> = folder.ancestors().take_while(|above| *above != root).collect();
    for missing in below_root.iter().rev().filter(|above| !above.is_dir()) {
        fs::create_dir(missing).or_else(|error| if missing.is_dir() { Ok(()) } else { Err(error) })?;
    }
    if *condition == Condition::Unique {
        write(path, parts)?;
        // The folder may be new.
        folder.ancestors().take(2).try_for_each(|synced| File::open(synced)?.sync_all())?;
        return Ok(Ok(Version::default()));
    }
    let _lock = lock(folder)?;
    let expected = if let Condition::Matches(version) = condition { Some(version) } else { None };
    if get(path, None)?.as_ref().map(|(_, version)| version) != expected {
        return Ok(Err(ObjectError::Conflict));
    }
    // Another process may have created the folders, and crashed before it synced them.
    for above in below_root.iter().filter_map(|folder| folder.parent()).filter(|_| expected.is_none()) {
        File::open(above)?.sync_all()?;
    }
    write(&folder.join(TEMPORARY), parts)?;
    fs::rename(folder.join(TEMPORARY), path)?;
    File::open(folder)?.sync_all()?;
    Ok(Ok(version_of(parts.iter().map(|part| &part[..]))))
}

fn names(folder: &Path) -> io::Result<impl Iterator<Item = io::Result<String>>> {
    let entries = unless_missing(fs::read_dir(folder))?.into_iter().flatten();
    let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    Ok(names.filter(|name: &io::Result<String>| !name.as_ref().is_ok_and(|name| name.starts_with('.'))))
}

fn delete(root: &Path, path: &Path) -> io::Result<()> {
    if path.is_dir() {
        // Only an empty one goes.
        let _ = fs::remove_dir(path);
        return Ok(());
    }
    unless_missing(fs::remove_file(path))?;
    let folder = path.parent().unwrap_or(root);
    if folder != root && names(folder)?.next().is_none() {
        // As in a bucket, a folder ends with its last object. A write that comes in between keeps it.
        let _ = (fs::remove_file(folder.join(LOCK)), fs::remove_file(folder.join(TEMPORARY)), fs::remove_dir(folder));
    }
    Ok(())
}

impl ObjectStore for Directory {
    fn get(&self, key: &str, range: Option<Range<u64>>) -> Response<Option<(Bytes, Version)>> {
        self.run(key, move |_, path| get(path, range).map(Ok))
    }

    fn put(&self, key: &str, parts: Vec<Bytes>, condition: Condition) -> Response<Version> {
        self.run(key, move |root, path| put(root, path, &parts, &condition))
    }

    fn list(&self, folder: &str) -> Response<Vec<String>> {
        self.run(folder, |_, path| names(path)?.collect::<io::Result<_>>().map(Ok))
    }

    fn delete(&self, key: &str) -> Response<()> {
        self.run(key, |root, path| delete(root, path).map(Ok))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::future::join_all;

    fn block_on<T>(future: impl Future<Output = T>) -> T {
        tokio::runtime::Builder::new_current_thread().build().expect("a runtime").block_on(future)
    }

    #[test]
    fn of_concurrent_conditional_writes_exactly_one_succeeds() {
        let root = tempfile::tempdir().expect("a directory");
        let store = Directory::open(root.path()).expect("opened");
        let mut condition = Condition::Absent;
        for round in 0..3 {
            let put = |n| store.put("a/b/manifest", vec![format!("{round} {n}").into()], condition.clone());
            let results = block_on(join_all((0..4).map(put)));
            let winners: Vec<_> =
                results.into_iter().enumerate().filter_map(|(n, result)| Some((n, result.ok()?))).collect();
            let [(n, version)] = &winners[..] else { panic!("{winners:?}") };
            let stored = block_on(store.get("a/b/manifest", None));
            assert_eq!(stored, Ok(Some((format!("{round} {n}").into(), version.clone()))));
            condition = Condition::Matches(version.clone());
        }
        assert_eq!(block_on(store.list("a/b")), Ok(vec!["manifest".to_owned()]));
        assert_eq!(block_on(store.delete("a/b/manifest")), Ok(()));
        assert_eq!(block_on(store.list("a")), Ok(Vec::new()));
    }

    #[test]
    fn a_failed_write_leaves_no_file() {
        let root = tempfile::tempdir().expect("a directory");
        std::os::unix::fs::symlink("/dev/full", root.path().join("object")).expect("a link");
        let store = Directory::open(root.path()).expect("opened");
        assert!(block_on(store.put("object", vec!["records".into()], Condition::Unique)).is_err());
        assert_eq!(block_on(store.list("")), Ok(Vec::new()));
    }

    #[test]
    fn a_missing_root_is_an_outage_and_not_an_empty_store() {
        let root = tempfile::tempdir().expect("a directory");
        let store = Directory::open(root.path()).expect("opened");
        assert_eq!(block_on(store.get("a/manifest", None)), Ok(None));
        drop(root);
        assert!(matches!(block_on(store.get("a/manifest", None)), Err(ObjectError::Unavailable(_))));
        assert!(matches!(block_on(store.put("a/b", Vec::new(), Condition::Absent)), Err(ObjectError::Unavailable(_))));
    }
}
