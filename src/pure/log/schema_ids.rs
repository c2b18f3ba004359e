//! The ids of registered schemas, by topic: a topic can refuse records whose schema is not registered for it. The schema
//! registry of the node publishes them, and each core reads them.

use flume::{Receiver, Sender, bounded};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The topic that has all schemas.
pub const TOPIC: &str = "_schemas";
/// The first byte of a key or value with a schema.
const MAGIC: u8 = 0;
/// The length of this byte and the id.
pub const PREFIX_LEN: usize = 5;
/// The most cores and appends that wait for newer ids at a time. Others are told at once that there are none.
const WAITING_MAX: usize = 1024;

/// Returns the id of the schema at the beginning of a key or value, and the data behind it; `None` if the bytes begin in
/// another way.
#[must_use]
pub fn split(bytes: &[u8]) -> Option<(i32, &[u8])> {
    let (prefix, data) = bytes.split_first_chunk::<PREFIX_LEN>()?;
    let [MAGIC, id @ ..] = *prefix else { return None };
    Some((i32::from_be_bytes(id), data))
}

/// The ids for one topic, sorted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct OfTopic {
    keys: Vec<i32>,
    values: Vec<i32>,
}

impl OfTopic {
    fn of(&self, is_key: bool) -> &[i32] {
        if is_key { &self.keys } else { &self.values }
    }
}

/// See the [module](self).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SchemaIds(BTreeMap<Box<str>, OfTopic>);

impl SchemaIds {
    /// Allows the schema with this id for the keys or the values of a topic.
    pub fn allow(&mut self, topic: &str, is_key: bool, id: i32) {
        let of_topic = self.0.entry(topic.into()).or_default();
        let ids = if is_key { &mut of_topic.keys } else { &mut of_topic.values };
        if let Err(at) = ids.binary_search(&id) {
            ids.insert(at, id);
        }
    }

    /// Returns the ids for the keys or the values of a topic, sorted.
    #[must_use]
    pub fn of(&self, topic: &str, is_key: bool) -> &[i32] {
        self.0.get(topic).map_or(&[], |of_topic| of_topic.of(is_key))
    }

    /// Returns true if no topic has a schema.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[derive(Debug)]
struct Shared {
    newest: Mutex<Arc<SchemaIds>>,
    /// Earlier ids that a core may still have. The registry frees them: thousands of topics would hold up a core for
    /// milliseconds.
    earlier: Mutex<Vec<Arc<SchemaIds>>>,
    /// Grows with each change.
    version: AtomicU64,
    /// Who waits for newer ids.
    waiting: (Sender<Sender<()>>, Receiver<Sender<()>>),
}

/// The newest ids, shared by the registry of a node and its cores.
#[derive(Clone, Debug)]
pub struct KnownSchemas(Arc<Shared>);

impl Default for KnownSchemas {
    fn default() -> Self {
        Self(Arc::new(Shared {
            newest: Mutex::default(),
            earlier: Mutex::default(),
            version: AtomicU64::new(0),
            waiting: bounded(WAITING_MAX),
        }))
    }
}

impl KnownSchemas {
    fn newest(&self) -> MutexGuard<'_, Arc<SchemaIds>> {
        self.0.newest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a number that changes with the ids. A core that has copied them looks here before each use.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.0.version.load(Ordering::Acquire)
    }

    /// Returns the newest ids.
    #[must_use]
    pub fn current(&self) -> Arc<SchemaIds> {
        Arc::clone(&self.newest())
    }

    /// Replaces the ids.
    pub fn publish(&self, ids: SchemaIds) {
        let ids = Arc::new(ids);
        let last = std::mem::replace(&mut *self.newest(), ids);
        self.0.version.fetch_add(1, Ordering::Release);
        let mut earlier = self.0.earlier.lock().unwrap_or_else(PoisonError::into_inner);
        earlier.push(last);
        // Forget earlier ids that no core uses any more.
        earlier.retain(|ids| Arc::strong_count(ids) > 1);
    }

    /// Waits until the registry has published everything that was registered before this call: another node may have
    /// registered a schema a moment ago. Returns false if no registry answers. The caller limits the time.
    pub async fn refreshed(&self) -> bool {
        let (done, when_done) = bounded(1);
        self.0.waiting.0.try_send(done).is_ok() && when_done.recv_async().await.is_ok()
    }

    /// Returns the queue of those who wait for newer ids. The registry of the node sends something to each once the ids
    /// are published.
    #[must_use]
    pub fn waiting(&self) -> Receiver<Sender<()>> {
        self.0.waiting.1.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[test]
    fn ids_are_those_of_a_topics_keys_or_values() {
        let mut ids = SchemaIds::default();
        for id in [7, 3, 7] {
            ids.allow("t", false, id);
        }
        ids.allow("t", true, 4);
        assert_eq!([ids.of("t", false), ids.of("t", true), ids.of("u", false)], [&[3, 7][..], &[4], &[]]);
        assert!(!ids.is_empty() && SchemaIds::default().is_empty());
    }

    #[test]
    fn data_follow_the_id() {
        assert_eq!(split(&[0, 0, 0, 1, 2, 7, 8]), Some((258, &[7, 8][..])));
        assert_eq!(split(&[0, 0, 0, 0, 1]), Some((1, &[][..])));
        assert_eq!([&[1, 0, 0, 0, 1, 9][..], &[0, 0, 0, 1], &[]].map(split), [None; 3]);
    }

    #[test]
    fn cores_do_not_free_the_ids() {
        let known = KnownSchemas::default();
        let of_core = known.current();
        known.publish(SchemaIds::default());
        assert_eq!(Arc::strong_count(&of_core), 2, "it is not the core that drops them last");
        drop(of_core);
        known.publish(SchemaIds::default());
        assert!(known.0.earlier.lock().expect("no panic").is_empty(), "all are freed in the end");
    }

    #[test]
    fn whoever_needs_newer_ids_waits_for_the_registry() {
        let known = KnownSchemas::default();
        let mut refreshed = Box::pin(known.refreshed());
        assert_eq!((&mut refreshed).now_or_never(), None);
        let (mut ids, waiting) = (SchemaIds::default(), known.waiting().try_recv().expect("somebody waits"));
        ids.allow("t", true, 1);
        known.publish(ids.clone());
        waiting.send(()).expect("still there");
        assert_eq!((refreshed.now_or_never(), known.version()), (Some(true), 1));
        assert_eq!(*known.current(), ids);
        let mut refreshed = Box::pin(known.refreshed());
        assert_eq!((&mut refreshed).now_or_never(), None);
        drop(known.waiting().try_recv());
        assert_eq!(refreshed.now_or_never(), Some(false), "the registry has ended");
    }
}
