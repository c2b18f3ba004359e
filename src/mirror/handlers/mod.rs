//! The APIs of mirrors, one in each file.

pub mod alter_mirror;
pub mod describe_mirror;
