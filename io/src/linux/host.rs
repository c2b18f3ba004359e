//! Checks what the host must provide, before the first executor starts. Messages say how to fix a problem.

use crate::kernel::{check_operations, set_up_ring};
use std::ffi::CString;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// The least limit of locked memory that glommio accepts, in bytes.
const MEMLOCK_MIN: u64 = 512 * 1024;

/// Something that the host does not offer, and the fix.
#[derive(Debug, thiserror::Error)]
pub enum HostProblem {
    /// The kernel has no io_uring, or this process may not use it.
    #[error("io_uring is not available: {cause}. {fix}")]
    NoIoUring {
        /// The kernel's error.
        cause: io::Error,
        /// The fix.
        fix: String,
    },
    /// The kernel's io_uring lacks operations.
    #[error("{0}")]
    OldIoUring(io::Error),
    /// The limit of locked memory is too low.
    #[error(
        "the locked memory limit is {limit} bytes, but at least {needed} are required. In this shell: `ulimit -l {}`; \
         in a systemd unit: `LimitMEMLOCK={needed}`; in a container: `--ulimit memlock={needed}:{needed}`; for a \
         user: `* - memlock {}` in /etc/security/limits.conf",
        needed / 1024, needed / 1024
    )]
    MemlockTooLow {
        /// The soft limit, in bytes.
        limit: u64,
        /// The required limit, in bytes.
        needed: u64,
    },
    /// The file system has no direct I/O.
    #[error(
        "{} is on a file system without direct I/O (O_DIRECT): {cause}. Use ext4 or xfs",
        directory.display()
    )]
    NoDirectIo {
        /// The checked directory.
        directory: PathBuf,
        /// The kernel's error.
        cause: io::Error,
    },
    /// The directory cannot be written.
    #[error("cannot write to {}: {cause}", directory.display())]
    Directory {
        /// The checked directory.
        directory: PathBuf,
        /// The kernel's error.
        cause: io::Error,
    },
}

/// Memory and processor time that this process has used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProcessUsed {
    /// Resident memory.
    pub resident_bytes: u64,
    /// Processor time, user and system.
    pub cpu: std::time::Duration,
}

/// Reads what this process has used from the operating system; a value that cannot be read is 0.
pub fn process_usage() -> ProcessUsed {
    // SAFETY: a call without pointers.
    #[allow(unsafe_code)]
    let page = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
    let pages = std::fs::read_to_string("/proc/self/statm").ok();
    let pages: u64 = pages.and_then(|text| text.split(' ').nth(1)?.parse().ok()).unwrap_or(0);
    ProcessUsed {
        resident_bytes: pages * u64::try_from(page).unwrap_or(0),
        cpu: cpu_time(libc::CLOCK_PROCESS_CPUTIME_ID),
    }
}

/// Returns the processor time that the calling thread has used, user and system.
pub(crate) fn thread_cpu_nanos() -> u64 {
    u64::try_from(cpu_time(libc::CLOCK_THREAD_CPUTIME_ID).as_nanos()).unwrap_or(u64::MAX)
}

fn cpu_time(clock: libc::clockid_t) -> std::time::Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: every Linux has the clocks of processor time, and `time` is live and writable.
    #[allow(unsafe_code)]
    let read = unsafe { libc::clock_gettime(clock, &raw mut time) };
    debug_assert_eq!(read, 0, "clock_gettime: {}", io::Error::last_os_error());
    std::time::Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap_or(0))
}

/// Checks that io_uring works, that it has all operations, and that enough memory can be locked.
pub fn check_io_uring() -> Result<(), HostProblem> {
    let (limit, hard) = memlock_limit();
    let is_enough = limit >= MEMLOCK_MIN || (hard >= MEMLOCK_MIN && raise_memlock(hard));
    match set_up_ring().map(drop) {
        Err(cause) if cause.raw_os_error() != Some(libc::ENOMEM) => {
            let fix = fix_of(&cause);
            Err(HostProblem::NoIoUring { cause, fix })
        }
        _ if !is_enough => Err(HostProblem::MemlockTooLow { limit, needed: MEMLOCK_MIN }),
        Err(_) => Err(HostProblem::MemlockTooLow { limit, needed: (8 * MEMLOCK_MIN).max(limit.saturating_mul(2)) }),
        Ok(()) => check_operations().map_err(HostProblem::OldIoUring),
    }
}

/// Returns what to do if no ring can be set up because of `cause`.
fn fix_of(cause: &io::Error) -> String {
    let disabled = std::fs::read_to_string("/proc/sys/kernel/io_uring_disabled").unwrap_or_default();
    match (cause.raw_os_error(), disabled.trim()) {
        (Some(libc::ENOSYS), _) => "In a container, as with Podman, the seccomp profile may hide it: \
              `--security-opt seccomp=unconfined`. Otherwise, the kernel must be 5.11 or later and built with io_uring support"
            .to_string(),
        (_, state @ ("1" | "2")) => {
            format!("kernel.io_uring_disabled is {state}: `sudo sysctl kernel.io_uring_disabled=0`")
        }
        _ => "The container's seccomp profile forbids it: `--security-opt seccomp=unconfined`, \
              or a profile that allows io_uring_setup, io_uring_enter and io_uring_register"
            .to_string(),
    }
}

/// Checks that direct I/O works in `directory`, by writing one block to an unnamed file. A full disk passes the check,
/// because the process must still be able to start, read data and delete some.
pub fn check_directory(directory: &Path) -> Result<(), HostProblem> {
    let fail = |cause| HostProblem::Directory { directory: directory.to_path_buf(), cause };
    let is_full = |cause: &io::Error| matches!(cause.raw_os_error(), Some(libc::ENOSPC | libc::EDQUOT));
    match open_unnamed(directory, 0) {
        Err(cause) if is_full(&cause) => return Ok(()),
        plain => drop(plain.map_err(fail)?),
    }
    let refused = |cause: io::Error| match cause.raw_os_error() {
        Some(libc::EINVAL | libc::EOPNOTSUPP) => HostProblem::NoDirectIo { directory: directory.to_path_buf(), cause },
        _ => fail(cause),
    };
    let direct = open_unnamed(directory, libc::O_DIRECT).map_err(refused)?;
    #[repr(align(4096))]
    struct Block([u8; crate::BLOCK]);
    let block = Box::new(Block([0; crate::BLOCK]));
    // SAFETY: pointer and length describe a live buffer.
    #[allow(unsafe_code)]
    let wrote = unsafe { libc::pwrite(direct.as_raw_fd(), block.0.as_ptr().cast(), block.0.len(), 0) };
    if wrote >= 0 {
        return Ok(());
    }
    let cause = io::Error::last_os_error();
    if is_full(&cause) { Ok(()) } else { Err(refused(cause)) }
}

/// Returns how many bytes of memory to register with each executor's ring (`io_memory` of glommio's builder), so that
/// all executors together stay below the limit of locked memory. Further buffers come from the allocator and are
/// slightly slower.
pub fn io_memory_per_shard(shards: usize) -> usize {
    const BYTES_MAX: u64 = 8 << 20;
    let (soft, _) = memlock_limit();
    let share = soft.saturating_sub(MEMLOCK_MIN) / 2 / (shards.max(1) as u64);
    // Each executor registers the memory with three rings, and each registration counts.
    let fits = (share / 3).min(BYTES_MAX);
    usize::try_from(fits).unwrap_or(0) / crate::BLOCK * crate::BLOCK
}

/// Returns the soft and the hard limit of locked memory, in bytes; `u64::MAX` means no limit.
fn memlock_limit() -> (u64, u64) {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the struct is live and writable.
    #[allow(unsafe_code)]
    let got = unsafe { libc::getrlimit(libc::RLIMIT_MEMLOCK, &raw mut limit) };
    assert_eq!(got, 0, "getrlimit: {}", io::Error::last_os_error());
    (limit.rlim_cur, limit.rlim_max)
}

/// Tells the C library to keep freed memory for later buffers: at most `most` bytes, and at most 256 MiB. By default it
/// returns large buffers to the kernel, which must then clear and map each page again for the next request. Buffers of
/// [`FRESH_BUFFER`](crate::FRESH_BUFFER) bytes or more always return to the kernel.
pub fn keep_freed_memory(most: usize) {
    #[cfg(target_env = "gnu")]
    {
        set_for_allocator(libc::M_TRIM_THRESHOLD, most.min(256 << 20));
        set_for_allocator(libc::M_MMAP_THRESHOLD, crate::FRESH_BUFFER);
    }
    #[cfg(not(target_env = "gnu"))]
    let _ = most;
}

/// Tells the C library whether much memory is about to be allocated. Usually it makes a system call for each page by
/// which the heap of a thread grows: a sixth of a start with a million partitions. But while it takes whole heaps at
/// once, it does not give empty ones back.
pub fn expect_growth(is_expected: bool) {
    // The first figure is the size of a heap. The second must exceed ordinary requests: if one does not fit into the rest of
    // such a heap, and that rest exceeds the pad, the library maps a new heap, unmaps it at once as unused, and falls back to
    // the main thread's. It is less than a huge page, so that an idle thread takes none.
    #[cfg(target_env = "gnu")]
    set_for_allocator(libc::M_TOP_PAD, if is_expected { 64 << 20 } else { 1536 << 10 });
    #[cfg(not(target_env = "gnu"))]
    let _ = is_expected;
}

#[cfg(target_env = "gnu")]
fn set_for_allocator(parameter: libc::c_int, bytes: usize) {
    let bytes = libc::c_int::try_from(bytes).expect("below 2 GiB");
    // SAFETY: a call without pointers. If it fails, the default stays.
    #[allow(unsafe_code)]
    unsafe {
        libc::mallopt(parameter, bytes);
    }
}

/// Returns the memory that the C library kept to the kernel, after work that needed much memory once. Takes some
/// milliseconds per 100 MiB: do not call it on an executor's thread.
pub fn give_back_freed_memory() {
    #[cfg(target_env = "gnu")]
    // SAFETY: a call without pointers; it takes the allocator's own locks.
    #[allow(unsafe_code)]
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Raises the soft limit of open descriptors to the hard limit, which needs no privilege, and returns the resulting
/// limit. Many systems start processes with 1,024, because `select` supports no more.
pub fn raise_open_files() -> u64 {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the struct is live and writable.
    #[allow(unsafe_code)]
    let got = unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) };
    assert_eq!(got, 0, "getrlimit: {}", io::Error::last_os_error());
    let raised = libc::rlimit { rlim_cur: limit.rlim_max, rlim_max: limit.rlim_max };
    // SAFETY: the struct is live.
    #[allow(unsafe_code)]
    let set = unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raw const raised) };
    if set == 0 { limit.rlim_max } else { limit.rlim_cur }
}

/// Raises the soft limit of locked memory to the hard limit, which needs no privilege.
fn raise_memlock(hard: u64) -> bool {
    let limit = libc::rlimit { rlim_cur: hard, rlim_max: hard };
    // SAFETY: the struct is live.
    #[allow(unsafe_code)]
    let set = unsafe { libc::setrlimit(libc::RLIMIT_MEMLOCK, &raw const limit) };
    set == 0
}

/// Opens an unnamed file in `directory` for writing. If the file system does not support that, opens a named file and
/// removes it at once.
fn open_unnamed(directory: &Path, flags: i32) -> io::Result<OwnedFd> {
    match open(directory, libc::O_TMPFILE | libc::O_WRONLY | flags) {
        Err(error) if matches!(error.raw_os_error(), Some(libc::EOPNOTSUPP | libc::EISDIR)) => {
            let path = directory.join(format!(".coreline-check-{}", std::process::id()));
            let file = open(&path, libc::O_CREAT | libc::O_WRONLY | flags);
            let _ = std::fs::remove_file(&path);
            file
        }
        other => other,
    }
}

fn open(path: &Path, flags: i32) -> io::Result<OwnedFd> {
    let path = CString::new(path.as_os_str().as_bytes())?;
    // SAFETY: the path is a live string that ends with a zero byte.
    #[allow(unsafe_code)]
    let fd = unsafe { libc::open(path.as_ptr(), flags | libc::O_CLOEXEC, 0o600) };
    if fd < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the kernel just created this descriptor, and nothing else owns it.
    #[allow(unsafe_code)]
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_about_locked_memory_names_the_fix() {
        let message = HostProblem::MemlockTooLow { limit: 65536, needed: 1 << 20 }.to_string();
        assert!(message.contains("ulimit -l 1024") && message.contains("LimitMEMLOCK=1048576"), "{message}");
    }

    #[test]
    fn the_message_about_a_missing_directory_names_it() {
        let error = check_directory(Path::new("/nonexistent/coreline")).unwrap_err().to_string();
        assert!(error.starts_with("cannot write to /nonexistent/coreline"), "{error}");
    }

    #[test]
    fn registered_memory_of_all_shards_stays_below_the_limit() {
        let (soft, _) = memlock_limit();
        for shards in [1, 2, 64, 10_000] {
            let each = io_memory_per_shard(shards) as u64;
            assert!(each.saturating_mul(3).saturating_mul(shards as u64) <= soft);
        }
    }

    /// To see it fail, lower the usual pad to the library's default of 128 KiB.
    #[cfg(target_env = "gnu")]
    #[test]
    fn a_thread_keeps_to_its_own_heaps_after_a_startup() {
        let allocate = |mib: usize| (0..mib).map(|_| Vec::<u8>::with_capacity(1 << 20)).collect::<Vec<_>>();
        let thread = std::thread::spawn(move || {
            keep_freed_memory(usize::MAX);
            expect_growth(true);
            let at_startup = allocate(64);
            expect_growth(false);
            (at_startup, allocate(128))
        });
        let (at_startup, later) = thread.join().expect("there is memory");
        let maps = std::fs::read_to_string("/proc/self/maps").expect("readable");
        let address = |text: &str| usize::from_str_radix(text, 16).expect("hexadecimal");
        let is_in_main_heap = |buffer: &Vec<u8>| {
            let ranges = maps.lines().filter(|line| line.ends_with("[heap]"));
            let mut ranges = ranges.filter_map(|line| line.split_once(' ')?.0.split_once('-'));
            ranges.any(|(start, end)| (address(start)..address(end)).contains(&buffer.as_ptr().addr()))
        };
        // Beyond the library's limit of arenas, a thread may share that of the main thread from its start.
        let strays = later.iter().filter(|buffer| is_in_main_heap(buffer) != is_in_main_heap(&at_startup[0]));
        assert_eq!(strays.count(), 0);
    }
}
