//! The APIs of the balancer, one in each file.

pub(crate) mod alter_balance;
pub(crate) mod describe_balance;
pub(crate) mod pace_moves;
pub(crate) mod replica_loads;
