//! Tells systemd that the node is ready, as `sd_notify(3)` describes it: a unit with `Type=notify` counts as started from
//! then on.

use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// Tells the service manager that the node is ready, with a line for `systemctl status`. Does nothing if none waits for it.
pub(super) fn tell_ready(status: &str) {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET").filter(|socket| !socket.is_empty()) else { return };
    if let Err(cause) = send(&socket, status) {
        tracing::warn!("failed to notify systemd of readiness: NOTIFY_SOCKET={}: {cause}", socket.display());
    }
}

/// Sends the message. A name that begins with `@` belongs to a socket without a file.
fn send(socket: &OsStr, status: &str) -> io::Result<()> {
    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(format!("READY=1\nSTATUS={status}\n").as_bytes(), &address)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_kinds_of_sockets_get_the_message() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("notify");
        let name = format!("coreline-test-{}", std::process::id());
        let without_file = SocketAddr::from_abstract_name(&name).expect("a short name");
        let table = [
            (UnixDatagram::bind(&path), path.as_os_str().to_owned()),
            (UnixDatagram::bind_addr(&without_file), format!("@{name}").into()),
        ];
        for (manager, socket) in table {
            let manager = manager.expect("bound");
            send(&socket, "ready on 127.0.0.1:9092").expect("sent");
            let mut message = [0; 100];
            let length = manager.recv(&mut message).expect("a message");
            assert_eq!(&message[..length], b"READY=1\nSTATUS=ready on 127.0.0.1:9092\n");
        }
        assert!(send(OsStr::new("/nonexistent/notify"), "").is_err());
    }
}
