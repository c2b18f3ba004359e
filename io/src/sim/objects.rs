//! A simulated object store, with faults.

use crate::Runtime;
use crate::objects::*;
use bytes::Bytes;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// How often the requests of one client of [`SimObjects`] go wrong, in percent, and how long they take.
#[derive(Clone, Copy, Debug, Default)]
pub struct ObjectFaults {
    /// The request fails without effect.
    pub refused: u64,
    /// The request takes effect, but its response is an error.
    pub lost_responses: u64,
    /// The request takes effect, and never gets a response.
    pub hung: u64,
    /// A write fails, and takes effect during a later request.
    pub late_writes: u64,
    /// The time that each request takes at least.
    pub delay: Duration,
    /// Up to this much time passes before a request takes effect, and again before its response arrives.
    pub jitter: Duration,
}

type LateWrite = (String, Bytes, Condition);

/// The contents of a simulated store.
#[derive(Debug, Default)]
pub struct SimBucket {
    /// The objects, each with the number of the write that created it.
    pub objects: BTreeMap<String, (Bytes, u64)>,
    /// The bytes that reads have returned.
    pub read_bytes: u64,
    /// The number of requests.
    pub requests: u64,
    writes: u64,
    late: Vec<LateWrite>,
}

fn version_of(write: u64) -> Version {
    Version { tag: Some(write.to_string()), generation: None }
}

impl SimBucket {
    fn put(&mut self, (key, bytes, condition): LateWrite) -> Result<Version, ObjectError> {
        let current = self.objects.get(&key).map(|(_, write)| version_of(*write));
        match condition {
            Condition::Absent if current.is_some() => return Err(ObjectError::Conflict),
            Condition::Matches(version) if current.as_ref() != Some(&version) => return Err(ObjectError::Conflict),
            _ => {}
        }
        self.writes += 1;
        self.objects.insert(key, (bytes, self.writes));
        Ok(version_of(self.writes))
    }

    /// Lets all writes that are still under way take effect.
    pub fn finish_late_writes(&mut self) {
        for write in std::mem::take(&mut self.late) {
            let _ = self.put(write);
        }
    }
}

/// One client of a simulated store.
#[derive(Clone, Debug)]
pub struct SimObjects {
    runtime: Runtime,
    bucket: Rc<RefCell<SimBucket>>,
    /// The faults of this client and its clones.
    pub faults: Rc<Cell<ObjectFaults>>,
}

impl SimObjects {
    /// Creates a client without faults.
    pub fn new(runtime: Runtime, bucket: &Rc<RefCell<SimBucket>>) -> Self {
        Self { runtime, bucket: Rc::clone(bucket), faults: Rc::default() }
    }

    fn happens(&self, percent: u64) -> bool {
        self.runtime.next_u64() % 100 < percent
    }

    fn request<T: 'static>(
        &self,
        effect: impl FnOnce(&mut SimBucket) -> Result<T, ObjectError> + 'static,
    ) -> Response<T> {
        let (this, faults) = (self.clone(), self.faults.get());
        Box::pin(async move {
            let jitter = || faults.jitter * (this.runtime.next_u64() % 100) as u32 / 100;
            this.bucket.borrow_mut().requests += 1;
            this.runtime.sleep(faults.delay + jitter()).await;
            if this.happens(10) {
                this.bucket.borrow_mut().finish_late_writes();
            }
            if this.happens(faults.refused) {
                return Err(ObjectError::Unavailable("SlowDown".to_owned()));
            }
            let result = effect(&mut this.bucket.borrow_mut());
            this.runtime.sleep(jitter()).await;
            if this.happens(faults.hung) {
                std::future::pending::<()>().await;
            }
            if this.happens(faults.lost_responses) {
                return Err(ObjectError::Unavailable("the response was lost".to_owned()));
            }
            result
        })
    }
}

impl ObjectStore for SimObjects {
    fn get(&self, key: &str, range: Option<Range<u64>>) -> Response<Option<(Bytes, Version)>> {
        let key = key.to_owned();
        self.request(move |bucket| {
            let Some((bytes, write)) = bucket.objects.get(&key).cloned() else { return Ok(None) };
            let within = |position: u64| (position as usize).min(bytes.len());
            let part = range.map_or_else(|| bytes.clone(), |range| bytes.slice(within(range.start)..within(range.end)));
            bucket.read_bytes += part.len() as u64;
            Ok(Some((part, version_of(write))))
        })
    }

    fn put(&self, key: &str, parts: Vec<Bytes>, condition: Condition) -> Response<Version> {
        let write = (key.to_owned(), Bytes::from(parts.concat()), condition);
        let is_late = self.happens(self.faults.get().late_writes);
        self.request(move |bucket| {
            if is_late {
                bucket.late.push(write);
                return Err(ObjectError::Unavailable("the request timed out".to_owned()));
            }
            bucket.put(write)
        })
    }

    fn list(&self, folder: &str) -> Response<Vec<String>> {
        let prefix = if folder.is_empty() { String::new() } else { format!("{folder}/") };
        self.request(move |bucket| {
            let names = bucket.objects.keys().filter_map(|key| key.strip_prefix(&prefix)?.split('/').next());
            Ok(names.collect::<BTreeSet<_>>().into_iter().map(str::to_owned).collect())
        })
    }

    fn delete(&self, key: &str) -> Response<()> {
        let key = key.to_owned();
        self.request(move |bucket| {
            bucket.objects.remove(&key);
            Ok(())
        })
    }
}
