//! Ends the process when a thread panics.

use crate::standard_error;
use std::panic::PanicHookInfo;

/// Makes every panic of every thread log a message and abort the process.
///
/// The tasks of a shard share state: a panic in one of them may leave it inconsistent for the others. And without one of its
/// shards, the process would serve some partitions and hang for others.
pub fn install_panic_hook() {
    std::panic::set_hook(Box::new(|info| {
        standard_error::finish_at_once(|| report(info));
        std::process::abort();
    }));
}

/// Logs the panic with `tracing`, and also on stderr, because `tracing` may not be set up or may have panicked itself.
fn report(info: &PanicHookInfo<'_>) {
    let message = info.payload();
    let message = message
        .downcast_ref::<&str>()
        .copied()
        .or_else(|| message.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("(no message)");
    let thread = std::thread::current();
    let thread = thread.name().unwrap_or("(unnamed)");
    let place = info.location().map_or_else(|| "(unknown place)".to_string(), ToString::to_string);
    let backtrace = std::backtrace::Backtrace::capture();
    standard_error::write(format!("panic in thread {thread} at {place}: {message}; exiting\n{backtrace}\n").as_bytes());
    tracing::error!(thread, place, "exiting after a panic: {message}");
}

/// A guard that aborts the process if a panic drops it: for processes that did not call [`install_panic_hook`].
#[cfg(feature = "uring")]
#[derive(Debug)]
pub(crate) struct AbortOnPanic;

#[cfg(feature = "uring")]
impl Drop for AbortOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let thread = std::thread::current();
            eprintln!("{} panicked; exiting", thread.name().unwrap_or("a shard"));
            std::process::abort();
        }
    }
}
