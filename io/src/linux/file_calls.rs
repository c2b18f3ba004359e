//! File-system calls that block their thread, and lock files. Helper threads make all of them but `try_lock`.

use crate::disk::{DirContents, DirEntry, PickFiles};
use crate::error::{IoError, IoErrorKind, IoResult};
use std::collections::BTreeMap;
use std::ffi::{CString, OsString};
use std::fs;
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

/// Writes a temporary file beside `path`, makes it durable, and renames it to `path`.
pub(super) fn write_file_atomic(path: &Path, contents: &[u8]) -> io::Result<()> {
    let name = path.file_name().ok_or_else(|| io::Error::from(io::ErrorKind::InvalidInput))?;
    let mut temporary = OsString::from(name);
    temporary.push(".tmp");
    let temporary: PathBuf = path.with_file_name(temporary);
    let replace = || {
        let mut file = fs::File::create(&temporary)?;
        file.write_all(contents)?;
        file.sync_all()?;
        drop(file);
        fs::rename(&temporary, path)
    };
    let replaced = replace();
    if replaced.is_err() {
        // If this fails, too, the next call replaces the file.
        let _ = fs::remove_file(&temporary);
    }
    replaced?;
    sync_dir(parent_of(path))
}

/// Returns the directory that holds `path`.
pub(crate) fn parent_of(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

pub(super) fn sync_dir(path: &Path) -> io::Result<()> {
    fs::File::open(path)?.sync_all()
}

/// Creates files and their directories. Errors name the file.
pub(super) fn write_new_files(files: &[(PathBuf, Vec<u8>)]) -> io::Result<()> {
    let named = |path: &Path, cause: io::Error| match cause.raw_os_error() {
        // Keep the error number: callers distinguish a full disk from a broken one by it.
        Some(_) => cause,
        None => io::Error::new(cause.kind(), format!("{}: {cause}", path.display())),
    };
    for (path, contents) in files {
        let parent = parent_of(path);
        match fs::create_dir(parent) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => {
                fs::create_dir_all(parent).map_err(|e| named(parent, e))?
            }
            Err(e) if e.kind() != io::ErrorKind::AlreadyExists => return Err(named(parent, e)),
            _ => {}
        }
        fs::write(path, contents).map_err(|e| named(path, e))?;
    }
    Ok(())
}

/// Returns a directory on the file system of `dir` that stays open for the life of the process: one for each disk.
///
/// `syncfs` reports the errors since its descriptor was opened or last used. A new descriptor would miss one that another program has
/// been told of in the meantime.
fn error_witness(dir: &Path, device: u64) -> io::Result<Arc<fs::File>> {
    static OPEN: Mutex<BTreeMap<u64, Arc<fs::File>>> = Mutex::new(BTreeMap::new());
    let open = || OPEN.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(known) = open().get(&device) {
        return Ok(Arc::clone(known));
    }
    // Not under the lock: one hung disk must not stop the others.
    let directory = Arc::new(fs::File::open(dir)?);
    Ok(Arc::clone(open().entry(device).or_insert(directory)))
}

pub(super) fn watch_file_system(dir: &Path) -> io::Result<()> {
    error_witness(dir, fs::metadata(dir)?.dev()).map(drop)
}

/// Calls `syncfs`, then `fdatasync` on `path`. If data was only overwritten, XFS flushes the device's cache only for
/// `fdatasync`, and only for that of a file, not of a directory.
pub(super) fn sync_file_system(path: &Path) -> io::Result<()> {
    let file = fs::File::open(path)?;
    let metadata = file.metadata()?;
    if metadata.is_dir() {
        return Err(io::Error::from_raw_os_error(libc::EISDIR));
    }
    let witness = error_witness(parent_of(path), metadata.dev())?;
    // SAFETY: the descriptor belongs to a live file.
    #[allow(unsafe_code)]
    let synced = unsafe { libc::syncfs(witness.as_raw_fd()) };
    if synced != 0 {
        return Err(io::Error::last_os_error());
    }
    file.sync_data()
}

pub(super) fn file_lens(paths: &[PathBuf]) -> Vec<IoResult<u64>> {
    let len = |path: &PathBuf| match fs::metadata(path) {
        Ok(metadata) => Ok(metadata.len()),
        Err(cause) => Err(IoError::new("stat", cause).on(path)),
    };
    paths.iter().map(len).collect()
}

pub(super) fn modified_ms(path: &Path) -> io::Result<i64> {
    // Times before 1970 count as 1970.
    let since = fs::metadata(path)?.modified()?.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    Ok(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
}

pub(super) fn set_modified_ms(path: &Path, modified_ms: i64) -> io::Result<()> {
    let since = Duration::from_millis(u64::try_from(modified_ms).unwrap_or(0));
    fs::File::options().write(true).open(path)?.set_modified(SystemTime::UNIX_EPOCH + since)
}

pub(super) fn list_dir(path: &Path) -> io::Result<Vec<DirEntry>> {
    let mut entries = Vec::new();
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        // The entry tells whether it is a directory. A look at each would take seconds in a data directory with a
        // million of them.
        let file_len = entry.file_type().and_then(|kind| match kind.is_dir() {
            true => Ok(None),
            false => entry.metadata().map(|metadata| Some(metadata.len())),
        });
        let file_len = match file_len {
            Ok(len) => len,
            // The file was removed after it was listed.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(error),
        };
        let name = entry.file_name().to_string_lossy().into_owned();
        entries.push(DirEntry { name, is_dir: file_len.is_none(), len: file_len.unwrap_or(0) });
    }
    Ok(entries)
}

/// Lists directories and reads some of their files. Opens all files, and tells the kernel to read them ahead, before it
/// waits for the first: the device then works on many at a time.
pub(super) fn read_dirs(dirs: &[PathBuf], pick: PickFiles) -> Vec<IoResult<DirContents>> {
    let opened: Vec<_> = dirs.iter().map(|dir| open_picked(dir, pick)).collect();
    let read = |dir: &PathBuf, opened: io::Result<Opened>| -> IoResult<DirContents> {
        let Opened { entries, files } = opened.map_err(|cause| IoError::new("list", cause).on(dir))?;
        let mut contents = DirContents { entries, ..DirContents::default() };
        for (at, mut file) in files {
            let entry = &contents.entries[at];
            let mut bytes = Vec::with_capacity(entry.len as usize);
            file.read_to_end(&mut bytes).map_err(|cause| IoError::new("read", cause).on(&dir.join(&entry.name)))?;
            contents.files.insert(entry.name.clone(), bytes.into());
        }
        Ok(contents)
    };
    dirs.iter().zip(opened).map(|(dir, opened)| read(dir, opened)).collect()
}

/// A listed directory, and its files to read with their index in `entries`.
struct Opened {
    entries: Vec<DirEntry>,
    files: Vec<(usize, fs::File)>,
}

fn open_picked(dir: &Path, pick: PickFiles) -> io::Result<Opened> {
    let entries = list_dir(dir)?;
    let mut files = Vec::new();
    for at in pick(&entries) {
        let file = match fs::File::open(dir.join(&entries[at].name)) {
            Ok(file) => file,
            // The file was removed after it was listed.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(error),
        };
        // SAFETY: the descriptor belongs to a live file; the call only starts read-ahead.
        #[allow(unsafe_code)]
        let _advice_may_be_refused = unsafe { libc::posix_fadvise(file.as_raw_fd(), 0, 0, libc::POSIX_FADV_WILLNEED) };
        files.push((at, file));
    }
    Ok(Opened { entries, files })
}

/// Returns how many bytes this process may still write to the file system of `path`.
pub fn free_bytes(path: &Path) -> io::Result<u64> {
    statvfs(path).map(|stat| stat.f_bavail.saturating_mul(stat.f_frsize))
}

pub(super) fn total_bytes(path: &Path) -> io::Result<u64> {
    statvfs(path).map(|stat| stat.f_blocks.saturating_mul(stat.f_frsize))
}

fn statvfs(path: &Path) -> io::Result<libc::statvfs> {
    let path = CString::new(path.as_os_str().as_bytes())?;
    let mut stat = std::mem::MaybeUninit::<libc::statvfs>::uninit();
    // SAFETY: the path ends with a zero byte; the kernel fills the struct if it returns 0.
    #[allow(unsafe_code)]
    let stat = unsafe {
        if libc::statvfs(path.as_ptr(), stat.as_mut_ptr()) != 0 {
            return Err(io::Error::last_os_error());
        }
        stat.assume_init()
    };
    Ok(stat)
}

/// An exclusive lock on a file (`flock`). Dropping it releases the lock, and so does the end of the process.
#[derive(Debug)]
pub(crate) struct LinuxLock {
    _file: fs::File,
}

/// Takes the lock and writes this process's id into the file, for the error message of the next process that tries.
pub(super) fn try_lock(path: &Path) -> IoResult<LinuxLock> {
    let fail = |cause| IoError::new("lock", cause).on(path);
    let options = fs::OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path);
    let mut file = options.map_err(fail)?;
    // SAFETY: the descriptor belongs to a live file.
    #[allow(unsafe_code)]
    let taken = unsafe { libc::flock(file.as_raw_fd(), libc::LOCK_EX | libc::LOCK_NB) };
    if taken != 0 {
        let error = io::Error::last_os_error();
        if error.kind() != io::ErrorKind::WouldBlock {
            return Err(fail(error));
        }
        let mut holder = String::new();
        let known = (&file).take(20).read_to_string(&mut holder).is_ok() && !holder.trim().is_empty();
        let holder = if known { format!("process {}", holder.trim()) } else { "another process".to_string() };
        let mut error = fail(io::Error::other(format!("held by {holder}")));
        error.kind = IoErrorKind::Locked;
        return Err(error);
    }
    let pid = std::process::id();
    // Without the id, only that message is worse. A full disk may have no room for it.
    let _ = file.set_len(0).and_then(|()| writeln!(file, "{pid}"));
    Ok(LinuxLock { _file: file })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_needs_no_room() {
        let full = Path::new("/dev/full");
        let held = try_lock(full).expect("locked");
        assert_eq!(try_lock(full).expect_err("held").kind, IoErrorKind::Locked);
        drop(held);
        try_lock(full).expect("free again");
    }
}
