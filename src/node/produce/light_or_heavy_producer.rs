//! Finds out whether a Produce request is that of a light or a heavy client, and applies the latency objective to it.

use crate::Shard;
use crate::net::Session;
use coreline_formats::protocol::describe_objective::ThrottledRow;
use coreline_formats::protocol::{Request, ResponseFrame, throttle_time};
use coreline_io::Monotonic;
use std::time::Duration;

/// The kind of client that has sent a request.
#[derive(Clone, Copy, Debug)]
pub(super) enum Weight {
    Light { arrived: Monotonic },
    Heavy { arrived: Monotonic, throttled_for: Option<Duration> },
}

impl Weight {
    /// Counts a request of `bytes` whose handler begins `now`. If the client is throttled, the session tells its connection to wait.
    pub(super) fn of(shard: &Shard, session: &mut Session, request: &Request, bytes: usize, now: Monotonic) -> Self {
        if session.load.is_light(now.since_start(), bytes) {
            return Self::Light { arrived: now };
        }
        let Session { heavy_use, identity, peer, throttled_for, .. } = session;
        let client = || ThrottledRow {
            principal: identity.principal.to_string(),
            client_id: request.header.client_id.as_deref().unwrap_or_default().to_owned(),
            host: peer.ip().to_string(),
            bytes_per_second: 0,
        };
        *throttled_for =
            shard.objective.as_ref().and_then(|objective| objective.heavy_arrived(heavy_use, client, bytes, now));
        Self::Heavy { arrived: now, throttled_for: *throttled_for }
    }

    pub(super) fn is_light(self) -> bool {
        matches!(self, Self::Light { .. })
    }

    /// Counts the latency of a request, and writes `throttle_time_ms` into the response to a throttled one.
    pub(super) fn record_response(self, shard: &Shard, request: &Request, response: &mut ResponseFrame) {
        let (Self::Light { arrived } | Self::Heavy { arrived, .. }) = self;
        shard.move_pace.answered(arrived, || shard.runtime.now());
        match (self, &shard.objective) {
            (Self::Light { arrived }, Some(objective)) => objective.light_answered(arrived, shard.runtime.now()),
            (Self::Heavy { throttled_for: Some(wait), .. }, _) => {
                let ms = i32::try_from(wait.as_millis()).unwrap_or(i32::MAX);
                throttle_time::write(response, request.api, request.response_version(), ms);
            }
            _ => {}
        }
    }
}
