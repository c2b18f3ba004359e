//! Checks that the kernel's io_uring has the operations that glommio needs. Without this check glommio would panic.

use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

/// Operations that glommio needs, by their number in the kernel's interface.
const NEEDED: [(u8, &str); 23] = [
    (0, "NOP"),
    (1, "READV"),
    (2, "WRITEV"),
    (3, "FSYNC"),
    (4, "READ_FIXED"),
    (5, "WRITE_FIXED"),
    (6, "POLL_ADD"),
    (7, "POLL_REMOVE"),
    (9, "SENDMSG"),
    (10, "RECVMSG"),
    (11, "TIMEOUT"),
    (12, "TIMEOUT_REMOVE"),
    (13, "ACCEPT"),
    (15, "LINK_TIMEOUT"),
    (16, "CONNECT"),
    (17, "FALLOCATE"),
    (18, "OPENAT"),
    (19, "CLOSE"),
    (21, "STATX"),
    (22, "READ"),
    (23, "WRITE"),
    (26, "SEND"),
    (27, "RECV"),
];

/// Entries of a probe: more than the highest operation number, with room for newer operations.
const OPERATIONS: usize = 64;

/// `struct io_uring_probe` in words of eight bytes: two for the header, then one for each operation (a byte for its
/// number, a byte reserved, two bytes of flags).
type Probe = [[u8; 8]; 2 + OPERATIONS];

const SUPPORTED: u16 = 1;

/// Returns the kernel's release, such as `6.12.80-amd64`; empty if it cannot be read.
pub fn release() -> String {
    std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default().trim().to_owned()
}

/// Returns a random id that the kernel gives itself when the machine starts; empty if it cannot be read.
pub fn boot_id() -> String {
    std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default().trim().to_owned()
}

/// Fails if this kernel's io_uring lacks an operation that is needed, or cannot be probed. The message names the
/// remedy.
pub fn check_operations() -> io::Result<()> {
    let unsupported = |text: String| io::Error::new(io::ErrorKind::Unsupported, text);
    let remedy = "Linux 5.11 or later is required, with a seccomp profile that allows io_uring_register";
    let answer = probe().map_err(|cause| {
        unsupported(format!(
            "failed to probe the io_uring operations of this kernel ({}): {cause}; {remedy}",
            release()
        ))
    })?;
    let missing = missing(&answer);
    if missing.is_empty() {
        return Ok(());
    }
    Err(unsupported(format!("io_uring on this kernel ({}) lacks {}; {remedy}", release(), missing.join(", "))))
}

fn missing(answer: &Probe) -> Vec<&'static str> {
    let has = |number: u8| {
        let [_, _, low, high, ..] = answer[2 + usize::from(number)];
        u16::from_ne_bytes([low, high]) & SUPPORTED != 0
    };
    NEEDED.iter().filter(|(number, _)| !has(*number)).map(|(_, name)| *name).collect()
}

/// Sets up a ring with two entries. It is closed when it is dropped.
pub(crate) fn set_up_ring() -> io::Result<OwnedFd> {
    // `struct io_uring_params` has 120 bytes; all zero asks for a plain ring.
    let mut params = [0u64; 15];
    // SAFETY: the kernel reads and writes 120 bytes at the pointer; `params` has 120.
    #[allow(unsafe_code)]
    let ring = unsafe { libc::syscall(libc::SYS_io_uring_setup, 2, params.as_mut_ptr()) };
    if ring < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the kernel just created this descriptor, and nothing else owns it.
    #[allow(unsafe_code)]
    Ok(unsafe { OwnedFd::from_raw_fd(i32::try_from(ring).expect("a descriptor")) })
}

/// Sets how many kernel workers may wait for files on behalf of the calling thread. The limit is shared by all its rings.
#[cfg(feature = "uring")]
pub(crate) fn allow_ring_workers(count: u32) -> io::Result<()> {
    const IORING_REGISTER_IOWQ_MAX_WORKERS: libc::c_uint = 19;
    let ring = set_up_ring()?;
    // The second limit is for sockets, and 0 leaves it as it is.
    let mut limits = [count, 0];
    // SAFETY: the kernel reads and writes 2 numbers of 32 bits at the pointer; `limits` has 2.
    #[allow(unsafe_code)]
    let set = unsafe {
        libc::syscall(
            libc::SYS_io_uring_register,
            ring.as_raw_fd(),
            IORING_REGISTER_IOWQ_MAX_WORKERS,
            limits.as_mut_ptr(),
            2,
        )
    };
    if set < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Asks io_uring for the operations it supports.
fn probe() -> io::Result<Probe> {
    const IORING_REGISTER_PROBE: libc::c_uint = 8;
    let ring = set_up_ring()?;
    let mut answer: Probe = [[0; 8]; 2 + OPERATIONS];
    // SAFETY: the kernel writes a header of 16 bytes and 8 bytes for each of at most `OPERATIONS` entries; `answer` has
    // room for them.
    #[allow(unsafe_code)]
    let asked = unsafe {
        let (ring, room) = (ring.as_raw_fd(), OPERATIONS as libc::c_uint);
        libc::syscall(libc::SYS_io_uring_register, ring, IORING_REGISTER_PROBE, answer.as_mut_ptr(), room)
    };
    if asked < 0 { Err(io::Error::last_os_error()) } else { Ok(answer) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_kernel_has_every_needed_operation() {
        check_operations().expect("a kernel that runs the other tests");
        assert!(release().starts_with(|first: char| first.is_ascii_digit()));
    }

    #[test]
    fn the_machine_has_one_id_while_it_runs() {
        assert_eq!((boot_id().len(), boot_id()), (36, boot_id()));
    }

    #[test]
    fn missing_operations_are_named() {
        let mut answer = probe().expect("a probe");
        answer[2 + 18] = [18, 0, 0, 0, 0, 0, 0, 0];
        answer[2 + 27] = [27, 0, 0, 0, 0, 0, 0, 0];
        assert_eq!(missing(&answer), ["OPENAT", "RECV"]);
    }
}
