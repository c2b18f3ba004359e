//! Tests on a simulated object store, with a model of a cluster.

mod compatibility;
mod costs;
mod failures;
mod kept_backups;
mod model;
mod packs;
mod restores;
mod simulation;
