//! TCP keepalives. Firewalls and NAT gateways forget a connection after some minutes of silence, and many then drop its packets
//! without a reset. The kernel's default of 2 hours is too late for them.

use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

const PROBES: u32 = 5;
/// When an outgoing connection is found dead.
pub(crate) const DEAD_AFTER: Duration = Duration::from_secs(15);

/// Keeps a connection to another server alive, or finds it dead after 15 s of silence.
///
/// # Errors
/// The descriptor is no TCP socket.
pub fn for_outgoing(socket: &impl AsFd) -> io::Result<()> {
    probe(socket, Duration::from_secs(5), Duration::from_secs(2))
}

/// As [`for_outgoing`], also while sent bytes are unacknowledged: then the kernel sends no probes, and retries for 15 minutes. A peer that
/// reads nothing for that long counts as dead, too, so this is not for clients that may be throttled.
///
/// # Errors
/// The descriptor is no TCP socket.
pub(crate) fn for_peer(socket: &impl AsFd) -> io::Result<()> {
    for_outgoing(socket)?;
    SockRef::from(socket).set_tcp_user_timeout(Some(DEAD_AFTER))
}

/// As [`for_outgoing`], after 110 s: a listener may have 100,000 idle clients.
///
/// # Errors
/// The descriptor is no TCP socket.
pub(crate) fn for_incoming(socket: &impl AsFd) -> io::Result<()> {
    probe(socket, Duration::from_secs(60), Duration::from_secs(10))
}

fn probe(socket: &impl AsFd, idle: Duration, interval: Duration) -> io::Result<()> {
    SockRef::from(socket)
        .set_tcp_keepalive(&TcpKeepalive::new().with_time(idle).with_interval(interval).with_retries(PROBES))
}
