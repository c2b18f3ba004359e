//! Cargo chooses the features of a dependency by the packages that a command selects, so `cargo test -p coreline-store`
//! would compile most of them again after `cargo test`. Every crate therefore has this empty one as a development
//! dependency, whose manifest names the features that only some of them need. A release build does not contain it.
//!
//! `src/testing/tidy/features.rs` says what the manifest lacks.
