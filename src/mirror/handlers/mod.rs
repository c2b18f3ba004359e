//! The APIs of mirrors, one in each file.

pub(crate) mod alter_mirror;
pub(crate) mod describe_mirror;
