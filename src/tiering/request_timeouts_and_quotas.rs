//! Gives each request to the object store a timeout, counts the requests, and paces them for quotas.

use crate::bucket::topic_of;
use crate::shard::Stats;
use bytes::Bytes;
use coreline_formats::ids::TopicId;
use coreline_io::objects::{Condition, ObjectError, ObjectStore, Response, Version};
use coreline_io::{Runtime, within};
use coreline_pacing::rate_limiter::RateLimiter;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// Counts one kind of request since startup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Requests {
    /// Completed requests.
    pub count: u64,
    /// Those that failed. A conditional write whose condition is not met does not count.
    pub errors: u64,
    /// The bytes of objects in the successful ones.
    pub bytes: u64,
}

pub(crate) struct Metered {
    pub(crate) clock: Runtime,
    pub(crate) store: Rc<dyn ObjectStore>,
    timeout: Duration,
    /// Only the requests are counted here.
    pub(crate) topics: Rc<RefCell<BTreeMap<TopicId, Stats>>>,
}

impl Metered {
    pub(crate) fn new(clock: Runtime, store: Rc<dyn ObjectStore>, timeout: Duration) -> Self {
        Self { clock, store, timeout, topics: Rc::default() }
    }

    fn watch<T: 'static>(
        &self,
        key: &str,
        kind: fn(&mut Stats) -> &mut Requests,
        response: Response<T>,
        size: impl FnOnce(&T) -> usize + 'static,
    ) -> Response<T> {
        let (clock, topics, topic) = (self.clock.clone(), Rc::clone(&self.topics), topic_of(key));
        let timeout = self.timeout;
        Box::pin(async move {
            let late = || Err(ObjectError::Unavailable(format!("no response within {} s", timeout.as_secs())));
            let result = within(&clock, timeout, response).await.unwrap_or_else(late);
            let Some(topic) = topic else { return result };
            let mut topics = topics.borrow_mut();
            let counted = kind(topics.entry(topic).or_default());
            counted.count += 1;
            counted.errors += u64::from(result.as_ref().is_err_and(|error| *error != ObjectError::Conflict));
            counted.bytes += result.as_ref().map_or(0, size) as u64;
            result
        })
    }
}

impl ObjectStore for Metered {
    fn get(&self, key: &str, range: Option<Range<u64>>) -> Response<Option<(Bytes, Version)>> {
        self.watch(
            key,
            |stats| &mut stats.reads,
            self.store.get(key, range),
            |found| found.as_ref().map_or(0, |(bytes, _)| bytes.len()),
        )
    }

    fn put(&self, key: &str, parts: Vec<Bytes>, condition: Condition) -> Response<Version> {
        let size = parts.iter().map(Bytes::len).sum();
        self.watch(key, |stats| &mut stats.writes, self.store.put(key, parts, condition), move |_| size)
    }

    fn list(&self, folder: &str) -> Response<Vec<String>> {
        self.watch(folder, |stats| &mut stats.reads, self.store.list(folder), |_| 0)
    }

    fn delete(&self, key: &str) -> Response<()> {
        self.watch(key, |stats| &mut stats.deletions, self.store.delete(key), |()| 0)
    }
}

/// Waits until a quota lets a transfer of this size begin.
pub(crate) async fn admit(quota: &RateLimiter, clock: &Runtime, bytes: u64) {
    let wait = quota.book(clock.now().since_start(), bytes).begins_in;
    if !wait.is_zero() {
        clock.sleep(wait).await;
    }
}
