//! Cargo chooses the features of a dependency by the packages that a command selects, so `cargo test -p coreline-store`
//! would compile most of them again after `cargo test`. Every crate therefore has this one as a development
//! dependency, whose manifest names the features that only some of them need. A release build does not contain it.
//!
//! `src/testing/tidy/features.rs` says what the manifest lacks.

use std::io::Write;

/// Names the current test as skipped. Test runners hide what a passing test prints, so `scripts/test` collects these lines in a file.
pub fn skip(reason: &str) {
    let line = format!("SKIPPED {}: {reason}\n", std::thread::current().name().unwrap_or("a test"));
    let written = match std::env::var_os("CORELINE_SKIPPED") {
        Some(path) => std::fs::File::options().append(true).open(path).and_then(|mut to| to.write_all(line.as_bytes())),
        None => std::io::stderr().write_all(line.as_bytes()),
    };
    written.expect("the list of skipped tests can be written");
}
