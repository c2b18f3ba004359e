//! The limits of the proxy. A request that exceeds one fails at once with status 429, instead of waiting in a queue.

use coreline_config::BrokerConfig;
use coreline_rest::{ApiError, code};
use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::Instant;

/// The threads that convert records at a time.
pub(crate) const WORKERS_MAX: usize = 2;
/// Requests in progress, and event or produce streams. Together they leave connections for the console and health checks.
const REQUESTS_MAX: usize = 512;
const STREAMS_MAX: usize = 256;
/// How many of those requests may be reads, which wait for long. The rest is left for producers.
const READS_MAX: usize = 384;
/// The connections of the HTTP listener if the proxy is enabled.
pub(crate) const CONNECTIONS_MAX: usize = REQUESTS_MAX + STREAMS_MAX + 256;
/// The partitions that all consumers and event streams read.
const PARTITIONS_MAX: usize = 100_000;
/// The fetch responses that are in memory at a time. Further fetches wait, because these take only milliseconds.
pub(super) const FETCHES_MAX: usize = 16;

/// An amount that requests share. Clones are the same budget.
#[derive(Clone, Debug)]
pub(super) struct Budget {
    used: Arc<AtomicUsize>,
    total: usize,
    /// The end of the message that says that it is exhausted.
    what: &'static str,
}

/// A part of a [`Budget`]. Dropping it returns the part.
#[derive(Debug)]
pub(super) struct Reserved {
    budget: Budget,
    amount: usize,
}

impl Budget {
    pub(super) fn new(total: usize, what: &'static str) -> Self {
        Self { used: Arc::default(), total, what }
    }

    /// Checks that `amount` is available now. More than the total needs the whole budget.
    pub(super) fn check(&self, amount: usize) -> Result<(), ApiError> {
        if self.used.load(Relaxed) + amount.min(self.total.max(1)) <= self.total {
            return Ok(());
        }
        let message = format!("the REST proxy has reached its limit of {} {}: retry later", self.total, self.what);
        Err(ApiError::new(code::TOO_MANY_REQUESTS, message))
    }

    pub(super) fn reserve(&self, amount: usize) -> Result<Reserved, ApiError> {
        self.check(amount).map(|()| self.overdraw(amount.min(self.total)))
    }

    /// Reserves an amount even if it is not available.
    pub(super) fn overdraw(&self, amount: usize) -> Reserved {
        self.used.fetch_add(amount, Relaxed);
        Reserved { budget: self.clone(), amount }
    }
}

impl Reserved {
    /// Grows or shrinks to `amount`, or to the whole budget if that is less.
    pub(super) fn resize(&mut self, amount: usize) -> Result<(), ApiError> {
        let amount = amount.min(self.budget.total);
        if amount > self.amount {
            self.budget.check(amount - self.amount)?;
        }
        self.budget.used.fetch_add(amount, Relaxed);
        self.budget.used.fetch_sub(std::mem::replace(&mut self.amount, amount), Relaxed);
        Ok(())
    }

    pub(super) fn grow(&mut self, amount: usize) -> Result<(), ApiError> {
        self.resize(self.amount + amount)
    }

    /// Returns `text` as bytes that keep this reservation until they are sent.
    pub(super) fn attach(self, text: Vec<u8>) -> bytes::Bytes {
        struct Counted(Vec<u8>, #[expect(dead_code, reason = "it is only dropped")] Reserved);
        impl AsRef<[u8]> for Counted {
            fn as_ref(&self) -> &[u8] {
                &self.0
            }
        }
        bytes::Bytes::from_owner(Counted(text, self))
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.amount, Relaxed);
    }
}

/// The budgets of a node. Responses have their own, so that slow consumers do not keep producers out.
#[derive(Debug)]
pub(super) struct Limits {
    pub(super) requests: Budget,
    pub(super) reads: Budget,
    pub(super) streams: Budget,
    pub(super) partitions: Budget,
    pub(super) bodies: Budget,
    pub(super) responses: Budget,
}

impl Limits {
    pub(super) fn new(config: &BrokerConfig) -> Self {
        let bytes = usize::try_from(config.integer("coreline.http.proxy.buffer.bytes")).unwrap_or(usize::MAX / 2);
        Self {
            requests: Budget::new(REQUESTS_MAX, "requests in progress"),
            reads: Budget::new(READS_MAX, "reads in progress"),
            streams: Budget::new(STREAMS_MAX, "open streams"),
            partitions: Budget::new(PARTITIONS_MAX, "partitions of consumers and event streams"),
            bodies: Budget::new(bytes, "bytes of request bodies (coreline.http.proxy.buffer.bytes)"),
            responses: Budget::new(bytes, "bytes of unread responses (coreline.http.proxy.buffer.bytes)"),
        }
    }
}

/// Until when the quotas of users make them wait, by user and API key. A broker mutes a connection instead, but an HTTP client
/// may open a new one for each request.
#[derive(Debug, Default)]
pub(super) struct Throttles(RefCell<HashMap<(String, i16), Instant>>);

impl Throttles {
    pub(super) fn note(&self, user: &str, api_key: i16, wait: Duration) {
        if wait.is_zero() {
            return;
        }
        let (mut all, now) = (self.0.borrow_mut(), Instant::now());
        all.retain(|_, until| *until > now);
        let until = all.entry((user.to_owned(), api_key)).or_insert(now);
        *until = (now + wait).max(*until);
    }

    pub(super) fn remaining(&self, user: &str, api_key: i16) -> Duration {
        let all = self.0.borrow();
        let until = if all.is_empty() { None } else { all.get(&(user.to_owned(), api_key)) };
        until.map_or(Duration::ZERO, |until| until.saturating_duration_since(Instant::now()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_budget_is_available_again_when_the_bytes_are_dropped() {
        let budget = Budget::new(10, "bytes");
        let mut first = budget.reserve(4).expect("available");
        assert_eq!(budget.reserve(7).map(drop).map_err(|error| error.code), Err(429));
        first.resize(3).expect("it shrinks");
        let second = budget.reserve(7).expect("available").attach(vec![1, 2]).slice(1..);
        assert!(first.resize(4).is_err());
        drop(second);
        first.resize(99).expect("an oversized request gets the whole budget");
        assert!(budget.check(1).is_err());
        drop(first);
        assert!(budget.check(99).is_ok());
        assert!(Budget::new(0, "consumers").reserve(1).is_err());
    }
}
