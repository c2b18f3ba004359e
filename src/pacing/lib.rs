//! How fast work may go. Everything here takes the time as an argument.

pub mod backoff;
pub mod fair_share;
pub mod move_rate;
pub mod rate_limiter;
pub mod read_window;
