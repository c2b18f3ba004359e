//! Idempotent and transactional producers of a partition.

pub(super) mod expiration;
pub(super) mod transactions;
