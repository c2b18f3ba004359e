//! The limit on the bytes per second of replicas that are not in sync, under the path that it was released with.

pub use coreline_pacing::rate_limiter::RateLimiter as Throttle;
