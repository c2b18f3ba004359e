//! The APIs of the balancer, one in each file.

pub mod alter_balance;
pub mod describe_balance;
pub mod pace_moves;
pub mod replica_loads;
