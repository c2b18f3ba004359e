//! The limits of the proxy. A request that exceeds one fails at once with status 429, instead of waiting in a queue.

use coreline_config::BrokerConfig;
use coreline_config::keys::{self, HTTP_PROXY_USER_SHARE_PERCENT};
use coreline_formats::cold::Order;
use coreline_monitoring::metrics::{Family, Page};
use coreline_rest_messages::{ApiError, code};
use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The threads that convert records at a time.
pub(crate) const WORKERS_MAX: usize = 2;
/// Requests in progress, and event or produce streams. Together they leave connections for the console and health checks.
const REQUESTS_MAX: usize = 512;
pub(super) const STREAMS_MAX: usize = 256;
/// How many of those requests may be reads, which wait for long. The rest is left for producers.
const READS_MAX: usize = 384;
/// The connections of the HTTP listener if the proxy is enabled.
pub(crate) const CONNECTIONS_MAX: usize = REQUESTS_MAX + STREAMS_MAX + 256;
/// The partitions that all consumers and event streams read.
const PARTITIONS_MAX: usize = 100_000;
/// The fetch responses that are in memory at a time. Further fetches wait, because these take only milliseconds.
pub(super) const FETCHES_MAX: usize = 16;
/// How many of those may be of event streams. A consumer then never waits behind hundreds of streams that replay a topic.
pub(super) const STREAM_FETCHES_MAX: usize = FETCHES_MAX / 2;
/// The users of each limit that the metrics name.
const LISTED_USERS_MAX: usize = 10;

/// The limits of this process, for its metrics.
static OF_NODE: OnceLock<Limits> = OnceLock::new();

/// Whose limit is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    Node,
    User,
}

/// `by_user` has no zeros, and its sum is at most `all`.
#[derive(Debug, Default)]
struct Usage {
    all: usize,
    by_user: HashMap<Arc<str>, usize>,
    /// By [`Scope`].
    rejections: [u64; 2],
}

#[derive(Debug)]
struct Pool {
    /// The label in metrics.
    name: &'static str,
    /// The end of the message that says that it is exhausted.
    what: &'static str,
    total: usize,
    share_percent: usize,
    usage: Mutex<Usage>,
}

/// An amount that requests share, as one user sees it. Clones are the same budget.
///
/// A user may hold a share of what the others leave, so a few greedy users cannot take all. With 1,000 and a share of 75 %:
///
/// ```text
/// a takes 750    b takes 187 of the other 250    c takes 47 of the other 63    16 are left for further users
/// ```
///
/// A user's only reservation may exceed the share, because a request cannot be split.
#[derive(Clone, Debug)]
pub(super) struct Budget {
    pool: Arc<Pool>,
    /// `None` without authentication, when users cannot be told apart.
    user: Option<Arc<str>>,
}

/// A part of a [`Budget`]. Dropping it returns the part.
#[derive(Debug)]
pub(super) struct Reserved {
    budget: Budget,
    amount: usize,
}

impl Budget {
    fn new(name: &'static str, total: usize, share_percent: usize, what: &'static str) -> Self {
        Self { pool: Arc::new(Pool { name, what, total, share_percent, usage: Mutex::default() }), user: None }
    }

    fn of(&self, user: Option<&Arc<str>>) -> Self {
        Self { pool: Arc::clone(&self.pool), user: user.cloned() }
    }

    fn usage(&self) -> MutexGuard<'_, Usage> {
        self.pool.usage.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn total(&self) -> usize {
        self.pool.total
    }

    /// Returns what the user holds, and the most that the user may hold.
    fn share(&self, usage: &Usage) -> (usize, usize) {
        let Some(user) = &self.user else { return (usage.all, self.total()) };
        let held = usage.by_user.get(user).copied().unwrap_or(0);
        let left = self.total().saturating_sub(usage.all - held);
        (held, (left as u128 * self.pool.share_percent as u128 / 100) as usize)
    }

    /// Returns how much more the user's share allows.
    pub(super) fn available(&self) -> usize {
        let (held, share) = self.share(&self.usage());
        share.saturating_sub(held)
    }

    /// Returns the limit that keeps a reservation of `own` from growing by `more`. More than the total needs the whole budget.
    fn obstacle(&self, usage: &Usage, own: usize, more: usize) -> Option<Scope> {
        let ((held, share), more) = (self.share(usage), more.min(self.total().max(1)));
        if usage.all + more > self.total() {
            return Some(Scope::Node);
        }
        (held > own && held + more > share).then_some(Scope::User)
    }

    /// Returns true if [`Budget::check`] would succeed. For those who wait instead of failing, so it counts no rejection.
    pub(super) fn has_room(&self, amount: usize) -> bool {
        self.obstacle(&self.usage(), 0, amount).is_none()
    }

    /// Checks that `amount` is available now.
    pub(super) fn check(&self, amount: usize) -> Result<(), ApiError> {
        self.check_growth(0, amount)
    }

    fn check_growth(&self, own: usize, more: usize) -> Result<(), ApiError> {
        let (mut usage, Pool { total, what, .. }) = (self.usage(), &*self.pool);
        let Some(scope) = self.obstacle(&usage, own, more) else { return Ok(()) };
        usage.rejections[scope as usize] += 1;
        let message = match scope {
            Scope::Node => format!("the REST proxy has reached its limit of {total} {what}: retry later"),
            Scope::User => format!(
                "the user has reached its share ({HTTP_PROXY_USER_SHARE_PERCENT}) of {} of the {total} {what}: retry later",
                self.share(&usage).1
            ),
        };
        Err(ApiError::new(code::TOO_MANY_REQUESTS, message))
    }

    pub(super) fn reserve(&self, amount: usize) -> Result<Reserved, ApiError> {
        self.check(amount).map(|()| self.overdraw(amount.min(self.total())))
    }

    /// Reserves an amount even if it is not available.
    pub(super) fn overdraw(&self, amount: usize) -> Reserved {
        let mut reserved = Reserved { budget: self.clone(), amount: 0 };
        reserved.set(amount);
        reserved
    }

    fn write_metrics(&self, page: &mut Page) {
        let (usage, limit) = (self.usage(), ("limit", self.pool.name));
        page.whole(Family::HttpProxyLimit, &[limit], self.total() as u64);
        page.whole(Family::HttpProxyUsage, &[limit], usage.all as u64);
        for (scope, count) in ["node", "user"].into_iter().zip(usage.rejections) {
            page.whole(Family::HttpProxyRejections, &[limit, ("scope", scope)], count);
        }
        let mut users: Vec<_> = usage.by_user.iter().collect();
        users.order_by_key(|(user, held)| (Reverse(**held), *user));
        for (user, held) in users.into_iter().take(LISTED_USERS_MAX) {
            page.whole(Family::HttpProxyUserUsage, &[limit, ("principal", &format!("User:{user}"))], *held as u64);
        }
    }
}

impl Reserved {
    fn set(&mut self, amount: usize) {
        let (before, mut usage) = (std::mem::replace(&mut self.amount, amount), self.budget.usage());
        usage.all = usage.all - before + amount;
        if let Some(user) = &self.budget.user {
            let held = usage.by_user.remove(user).unwrap_or(0) - before + amount;
            if held > 0 {
                usage.by_user.insert(Arc::clone(user), held);
            }
        }
    }

    /// Grows or shrinks to `amount`, or to the whole budget if that is less.
    pub(super) fn resize(&mut self, amount: usize) -> Result<(), ApiError> {
        let amount = amount.min(self.budget.total());
        if amount > self.amount {
            self.budget.check_growth(self.amount, amount - self.amount)?;
        }
        self.set(amount);
        Ok(())
    }

    pub(super) fn grow(&mut self, amount: usize) -> Result<(), ApiError> {
        self.resize(self.amount + amount)
    }

    /// Returns `text` as bytes that keep this reservation until they are sent.
    pub(super) fn attach(self, text: impl AsRef<[u8]> + Send + 'static) -> bytes::Bytes {
        keep_until_sent(text, self)
    }
}

/// Returns `text` as bytes that keep `guard` until they are sent.
pub(super) fn keep_until_sent(text: impl AsRef<[u8]> + Send + 'static, guard: impl Send + 'static) -> bytes::Bytes {
    struct Guarded<T, G> {
        text: T,
        _guard: G,
    }
    impl<T: AsRef<[u8]>, G> AsRef<[u8]> for Guarded<T, G> {
        fn as_ref(&self) -> &[u8] {
            self.text.as_ref()
        }
    }
    bytes::Bytes::from_owner(Guarded { text, _guard: guard })
}

impl Drop for Reserved {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// The budgets of a node. Responses have their own, so that slow consumers do not keep producers out.
#[derive(Clone, Debug)]
pub(super) struct Limits {
    pub(super) requests: Budget,
    pub(super) reads: Budget,
    pub(super) streams: Budget,
    pub(super) consumers: Budget,
    pub(super) partitions: Budget,
    pub(super) bodies: Budget,
    pub(super) responses: Budget,
    /// The part of `responses` that event streams may take.
    pub(super) events: Budget,
}

impl Limits {
    pub(super) fn new(config: &BrokerConfig) -> Self {
        let bytes = usize::try_from(config.get(keys::HTTP_PROXY_BUFFER_BYTES)).unwrap_or(usize::MAX / 2);
        let [consumers, percent] =
            [keys::HTTP_PROXY_CONSUMERS_MAX, HTTP_PROXY_USER_SHARE_PERCENT].map(|key| config.get(key) as usize);
        let budget = |name, total, what| Budget::new(name, total, percent, what);
        let limits = Self {
            requests: budget("requests", REQUESTS_MAX, "requests in progress"),
            reads: budget("reads", READS_MAX, "reads in progress"),
            streams: budget("streams", STREAMS_MAX, "open streams"),
            consumers: budget("consumers", consumers, "consumer instances (coreline.http.proxy.consumers.max)"),
            partitions: budget("partitions", PARTITIONS_MAX, "partitions of consumers and event streams"),
            bodies: budget("body_bytes", bytes, "bytes of request bodies (coreline.http.proxy.buffer.bytes)"),
            responses: budget("response_bytes", bytes, "bytes of unread responses (coreline.http.proxy.buffer.bytes)"),
            events: budget("event_bytes", bytes / 2, "bytes of unread events"),
        };
        OF_NODE.get_or_init(|| limits.clone());
        limits
    }

    /// Returns the same limits as a user sees them.
    pub(super) fn of(&self, user: Option<&Arc<str>>) -> Self {
        let [requests, reads, streams, consumers, partitions, bodies, responses, events] =
            self.all().map(|each| each.of(user));
        Self { requests, reads, streams, consumers, partitions, bodies, responses, events }
    }

    fn all(&self) -> [&Budget; 8] {
        let Self { requests, reads, streams, consumers, partitions, bodies, responses, events } = self;
        [requests, reads, streams, consumers, partitions, bodies, responses, events]
    }
}

/// Adds the metrics of the proxy, if it is enabled.
pub(crate) fn write_metrics(page: &mut Page) {
    OF_NODE.get().into_iter().flat_map(Limits::all).for_each(|budget| budget.write_metrics(page));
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
        let budget = Budget::new("bytes", 10, 75, "bytes");
        let mut first = budget.reserve(4).expect("available");
        assert_eq!(budget.reserve(7).map(drop).map_err(|error| error.code), Err(429));
        first.resize(3).expect("it shrinks");
        let second = budget.reserve(7).expect("available").attach(vec![1_u8, 2]).slice(1..);
        assert!(first.resize(4).is_err());
        drop(second);
        first.resize(99).expect("an oversized request gets the whole budget");
        assert!(budget.check(1).is_err());
        drop(first);
        assert!(budget.check(99).is_ok());
        assert!(Budget::new("consumers", 0, 75, "consumers").reserve(1).is_err());
    }

    #[test]
    fn greedy_users_leave_something_for_the_next_one() {
        let budget = Budget::new("consumers", 1000, 75, "consumers");
        let take_all = |user: &str| {
            let budget = budget.of(Some(&user.into()));
            Vec::from_iter(std::iter::from_fn(|| budget.reserve(1).ok()))
        };
        let held = ["a", "b", "c"].map(take_all);
        assert_eq!((held.each_ref().map(Vec::len), budget.usage().rejections), ([750, 187, 47], [0, 3]));
        drop(held);
        assert!(budget.usage().all == 0 && budget.usage().by_user.is_empty());
    }

    #[test]
    fn one_request_may_exceed_the_share_of_its_user() {
        let budget = Budget::new("bytes", 100, 50, "bytes").of(Some(&"a".into()));
        let mut large = budget.reserve(10).expect("available");
        large.resize(90).expect("the user holds nothing else");
        assert!(budget.check(1).is_err_and(|error| error.message.contains("share")) && budget.available() == 0);
        assert!(budget.of(Some(&"b".into())).has_room(10));
    }
}
