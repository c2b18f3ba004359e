//! Sends without a copy (`MSG_ZEROCOPY`): the network card reads the caller's buffers, which are *lent* to the kernel meanwhile.
//!
//! A lent buffer must not change, or the peer would get other bytes, perhaps those of another topic. So each send keeps a
//! reference to its buffers until the kernel reports its completion on the socket's error queue. Nothing else counts: not the
//! return of the call, not TCP's acknowledgement, and not the end of the connection.
//!
//! If the peer is on the same machine, or the card cannot gather, the kernel copies after all, later and at a higher cost. Its
//! completion says so, and the connection then sends as usual.

use bytes::Bytes;
use std::collections::VecDeque;
use std::io;
use std::os::fd::RawFd;

/// Below this size, pinning the pages and reading the completion cost more than the copy.
const SEND_BYTES_MIN: usize = 64 << 10;
/// The same for the mean size of the parts.
const PART_BYTES_MIN: usize = 4 << 10;

/// From `linux/errqueue.h`.
const ORIGIN_ZERO_COPY: u8 = 5;
const CODE_COPIED: u8 = 1;

/// Whether and how much a shard sends without a copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ZeroCopy {
    /// The most bytes that all its connections may have lent. Further sends copy. 0 switches it off.
    pub lent_bytes_max: usize,
    /// Connections go on although the kernel copies. For tests and measurements.
    pub even_if_copied: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Mode {
    #[default]
    Untried,
    On,
    Off,
}

/// The buffers of one send.
#[derive(Debug)]
struct Loan {
    /// The kernel numbers the sends of a socket from 0.
    number: u32,
    bytes: usize,
    _parts: Vec<Bytes>,
}

/// What a socket's completions have said.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Returned {
    /// Bytes that are no longer lent.
    pub(super) bytes: usize,
    /// Those among them that the kernel has copied.
    pub(super) copied_bytes: usize,
}

/// The sends of one socket that are not complete. It moves with the socket to another shard.
#[derive(Debug, Default)]
pub(super) struct Loans {
    mode: Mode,
    next_number: u32,
    pending: VecDeque<Loan>,
}

impl Drop for Loans {
    /// Leaks what is still lent, as when the process ends: no completion will be read any more.
    fn drop(&mut self) {
        self.pending.drain(..).for_each(std::mem::forget);
    }
}

impl Loans {
    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Returns true if the socket may have completions.
    pub(super) fn were_used(&self) -> bool {
        self.mode != Mode::Untried
    }

    pub(super) fn bytes(&self) -> usize {
        self.pending.iter().map(|loan| loan.bytes).sum()
    }

    /// Returns true if a send of `bytes` in `parts` pieces should lend them. The first time, enables that for the socket.
    pub(super) fn are_worth_it(&mut self, socket: RawFd, bytes: usize, parts: usize) -> bool {
        if bytes < SEND_BYTES_MIN.max(parts * PART_BYTES_MIN) {
            return false;
        }
        if self.mode == Mode::Untried {
            self.mode = if enable(socket) { Mode::On } else { Mode::Off };
        }
        self.mode == Mode::On
    }

    /// Keeps the first `sent` bytes of `parts`, which a send with `MSG_ZEROCOPY` has just taken.
    pub(super) fn add(&mut self, parts: &VecDeque<Bytes>, sent: usize) {
        assert!(self.mode == Mode::On && sent > 0, "the kernel numbers only sends that took bytes");
        let mut before = 0;
        let taken = parts.iter().take_while(|part| {
            let is_taken = before < sent;
            before += part.len();
            is_taken
        });
        self.pending.push_back(Loan { number: self.next_number, bytes: sent, _parts: taken.cloned().collect() });
        self.next_number = self.next_number.wrapping_add(1);
    }

    /// Reads the socket's completions, and releases their buffers.
    pub(super) fn collect(&mut self, socket: RawFd, options: ZeroCopy) -> Returned {
        let mut returned = Returned::default();
        while !self.pending.is_empty()
            && let Some(notice) = next_notice(socket)
        {
            if notice.ee_origin != ORIGIN_ZERO_COPY || notice.ee_errno != 0 {
                continue;
            }
            let bytes = self.release(notice.ee_info, notice.ee_data);
            returned.bytes += bytes;
            if notice.ee_code & CODE_COPIED != 0 {
                returned.copied_bytes += bytes;
                self.mode = if options.even_if_copied { self.mode } else { Mode::Off };
            }
        }
        returned
    }

    /// Releases the sends from `first` to `last`, and returns their bytes. After a retransmission, completions are out of order.
    fn release(&mut self, first: u32, last: u32) -> usize {
        let mut bytes = 0;
        self.pending.retain(|loan| {
            let is_complete = loan.number.wrapping_sub(first) <= last.wrapping_sub(first);
            bytes += if is_complete { loan.bytes } else { 0 };
            !is_complete
        });
        bytes
    }
}

/// Returns true if the socket now reports completions. Some sandboxes accept the option and ignore it, so it is read back.
fn enable(socket: RawFd) -> bool {
    let (mut value, mut len): (libc::c_int, _) = (1, size_of::<libc::c_int>() as libc::socklen_t);
    // SAFETY: pointers and lengths describe live integers.
    #[allow(unsafe_code)]
    unsafe {
        let is_set = libc::setsockopt(socket, libc::SOL_SOCKET, libc::SO_ZEROCOPY, (&raw const value).cast(), len) == 0;
        value = 0;
        is_set
            && libc::getsockopt(socket, libc::SOL_SOCKET, libc::SO_ZEROCOPY, (&raw mut value).cast(), &raw mut len) == 0
            && value == 1
    }
}

/// Takes the next entry of the socket's error queue; `None` if it is empty.
fn next_notice(socket: RawFd) -> Option<libc::sock_extended_err> {
    // Room for a header, the notice and an IPv6 address, aligned as the header.
    let mut control = [0_usize; 16];
    loop {
        // SAFETY: an all-zero `msghdr` is valid. It then refers only to `control`, which outlives the call. The kernel sets
        // `msg_controllen` to what it wrote, so a header that `CMSG_FIRSTHDR` returns is complete, and its length is checked
        // before the notice is read.
        #[allow(unsafe_code)]
        unsafe {
            let mut message: libc::msghdr = std::mem::zeroed();
            message.msg_control = control.as_mut_ptr().cast();
            message.msg_controllen = size_of_val(&control) as _;
            if libc::recvmsg(socket, &raw mut message, libc::MSG_ERRQUEUE | libc::MSG_DONTWAIT) < 0 {
                match io::Error::last_os_error().kind() {
                    io::ErrorKind::Interrupted => continue,
                    _ => return None,
                }
            }
            let Some(header) = libc::CMSG_FIRSTHDR(&raw const message).as_ref() else { continue };
            let kinds = [(libc::SOL_IP, libc::IP_RECVERR), (libc::SOL_IPV6, libc::IPV6_RECVERR)];
            let len = libc::CMSG_LEN(size_of::<libc::sock_extended_err>() as u32);
            if kinds.contains(&(header.cmsg_level, header.cmsg_type)) && header.cmsg_len >= len as _ {
                let data = libc::CMSG_DATA(message.msg_control.cast::<libc::cmsghdr>());
                return Some(data.cast::<libc::sock_extended_err>().read_unaligned());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_completion_releases_exactly_its_sends() {
        let mut loans = Loans { mode: Mode::On, next_number: u32::MAX - 1, pending: VecDeque::new() };
        let buffers: Vec<Bytes> = (0..5).map(|n| Bytes::from(vec![n; 10])).collect();
        for pair in buffers.windows(2) {
            // The send ends with the first part.
            loans.add(&pair.iter().cloned().collect(), 10);
        }
        let lent = || buffers.iter().map(|buffer| !buffer.is_unique()).collect::<Vec<_>>();
        assert_eq!(lent(), [true, true, true, true, false]);
        assert_eq!((loans.release(u32::MAX, 0), lent()), (20, vec![true, false, false, true, false]));
        drop(loans);
        assert_eq!(lent(), [true, false, false, true, false], "the kernel may still read them");
    }
}
