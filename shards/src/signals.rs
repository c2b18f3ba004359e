//! SIGTERM and SIGINT ask for an orderly stop, SIGHUP asks to read settings again. Signals do not interrupt the shard
//! threads.

use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use std::io;
use std::sync::atomic::{AtomicI32, Ordering};

/// The signal that has asked the process to stop; 0 before it.
static STOP_SIGNAL: AtomicI32 = AtomicI32::new(0);

/// Calls `stop` on a separate thread at the first SIGTERM or SIGINT. The second signal ends the process at once, so that
/// pressing Ctrl-C twice always works.
///
/// ```no_run
/// let shutdown = coreline_shards::ShutdownHandle::new();
/// coreline_shards::signals::on_terminate(move || shutdown.request())?;
/// # Ok::<(), std::io::Error>(())
/// ```
pub fn on_terminate(stop: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let mut signals = Signals::new([SIGTERM, SIGINT])?;
    std::thread::Builder::new().name("coreline-signals".into()).spawn(move || {
        let mut stop = Some(stop);
        for signal in signals.forever() {
            match stop.take() {
                Some(stop) => {
                    STOP_SIGNAL.store(signal, Ordering::Relaxed);
                    let name = if signal == SIGTERM { "SIGTERM" } else { "SIGINT" };
                    tracing::info!(signal = name, "stopping");
                    stop();
                }
                None => {
                    let _ = signal_hook::low_level::emulate_default_handler(signal);
                }
            }
        }
    })?;
    Ok(())
}

/// Returns true after a signal for which [`on_terminate`] has waited.
pub fn is_stop_asked() -> bool {
    STOP_SIGNAL.load(Ordering::Relaxed) != 0
}

/// Ends the process by the signal that has asked it to stop, as if nobody had waited for it: a shell script then ends, too, and a
/// service manager sees no failure. Returns if there was no signal.
pub fn end_by_signal() {
    // No signal has the number 0.
    let _ = signal_hook::low_level::emulate_default_handler(STOP_SIGNAL.load(Ordering::Relaxed));
}

/// Calls `reload` on a separate thread after each SIGHUP. Without this, the signal ends the process.
pub fn on_hang_up(mut reload: impl FnMut() + Send + 'static) -> io::Result<()> {
    let mut signals = Signals::new([SIGHUP])?;
    std::thread::Builder::new().name("coreline-reload".into()).spawn(move || {
        for _ in signals.forever() {
            reload();
        }
    })?;
    Ok(())
}

/// Lets the kernel remove the children of this process when they end, so it can wait for none. As process 1 of a container, it
/// inherits all orphans, such as those of health checks, which would otherwise stay as zombies.
pub fn reap_children() {
    // SAFETY: no handler is installed, so no code runs in the context of a signal.
    #[allow(unsafe_code)]
    let before = unsafe { libc::signal(libc::SIGCHLD, libc::SIG_IGN) };
    assert_ne!(before, libc::SIG_ERR, "signal: {}", io::Error::last_os_error());
}

/// Blocks signals to the process in the calling thread and in threads that it creates, because they would interrupt the
/// executor's system calls. Signals that the thread itself causes (SIGSEGV, SIGBUS, …) are not blocked.
#[cfg(feature = "uring")]
pub(crate) fn block_in_this_thread() {
    use libc::{SIGALRM, SIGCHLD, SIGPIPE, SIGQUIT, SIGUSR1, SIGUSR2, SIGWINCH};
    // SAFETY: all pointers refer to `set`, which outlives the calls; `sigemptyset` initialises it before it is used. A null
    // pointer for the old mask is allowed.
    #[allow(unsafe_code)]
    let failed = unsafe {
        let mut set = std::mem::zeroed::<libc::sigset_t>();
        libc::sigemptyset(&raw mut set);
        for signal in [SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2, SIGALRM, SIGCHLD, SIGPIPE, SIGWINCH] {
            libc::sigaddset(&raw mut set, signal);
        }
        libc::pthread_sigmask(libc::SIG_BLOCK, &raw const set, std::ptr::null_mut())
    };
    assert_eq!(failed, 0, "pthread_sigmask: {}", io::Error::from_raw_os_error(failed));
}
