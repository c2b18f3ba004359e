//! Cargo chooses the features of a dependency by the packages that a command selects, so `cargo test -p coreline-store`
//! would compile most of them again after `cargo test`. Every crate therefore has this one as a development
//! dependency, whose manifest names the features that only some of them need. A release build does not contain it.
//!
//! `src/testing/tidy/features.rs` says what the manifest lacks.

use std::io::Write;
use std::os::unix::fs::MetadataExt;

/// Names the current test as skipped. Test runners hide what a passing test prints, so `scripts/test` collects these lines in a file.
pub fn skip(reason: &str) {
    let line = format!("SKIPPED {}: {reason}\n", std::thread::current().name().unwrap_or("a test"));
    let written = match std::env::var_os("CORELINE_SKIPPED") {
        Some(path) => std::fs::File::options().append(true).open(path).and_then(|mut to| to.write_all(line.as_bytes())),
        None => std::io::stderr().write_all(line.as_bytes()),
    };
    written.expect("the list of skipped tests can be written");
}

/// Returns true if `MSG_ZEROCOPY` is sure to work, and calls [`skip`] otherwise. All processes of a user share the limit on locked
/// memory, and 2 nodes can exhaust the usual one.
pub fn may_lock_memory() -> bool {
    let is_root = std::fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0);
    let limits = std::fs::read_to_string("/proc/self/limits").unwrap_or_default();
    let limit = limits.lines().find_map(|line| line.strip_prefix("Max locked memory")?.split_whitespace().next());
    let may_lock = is_root || limit == Some("unlimited");
    if !may_lock {
        skip("needs root, or `ulimit -l unlimited`");
    }
    may_lock
}
