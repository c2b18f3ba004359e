//! Tests on a simulated object store, with a model of a cluster.

mod compatibility;
mod failures;
mod kept_backups;
mod model;
mod restores;
mod simulation;
