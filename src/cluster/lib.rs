//! The state machines of a cluster: its metadata, replication, the detection of stalls, and the disks of a node. They take
//! time and random numbers as arguments, and return what is to be done. The broker drives them.

pub mod backup_holds;
pub mod controller;
pub mod disks;
pub mod replication;
pub mod settings;
pub mod singleton_tasks;
pub mod stalls;
pub mod startup_refusals;
