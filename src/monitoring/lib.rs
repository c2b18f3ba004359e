//! What a node measures, and how it presents that: metrics, the stages of requests, the heaviest clients, and the metrics that
//! clients push. Nothing here has I/O or a clock.

pub mod latency;
pub mod metrics;
pub mod telemetry;
pub mod traffic;
