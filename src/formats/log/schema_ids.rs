//! The ids of registered schemas, by topic: a topic can refuse records whose schema is not registered for it. The schema
//! registry of the node publishes them, and each core reads them.
//!
//! A record names its schema in a prefix of its key or value, or in a [header](header_name). Both have the same format:
//!
//! ```text
//! 0x00, id (4 bytes, big-endian)      or      0x01, GUID (16 bytes)
//! ```

use super::batch::{Record, field, varint};
use super::local_schema_logs::is_local_log;
use crate::cow_map::CowMap;
use crate::{Error, failure};
use flume::{Receiver, Sender, bounded};
use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use uuid::Uuid;

/// The topic that has all schemas.
pub const TOPIC: &str = "_schemas";
/// The byte before the GUID of a schema.
const GUID_MAGIC: u8 = 1;
/// The byte before the id of a schema.
const MAGIC: u8 = 0;
/// The length of this byte and the id.
pub(crate) const PREFIX_LEN: usize = 5;
/// The most cores and appends that wait for newer ids at a time. Others are told at once that there are none.
const WAITING_MAX: usize = 1024;

/// Returns true for the topics in which the registry stores schemas.
pub fn is_registry_topic(name: &str) -> bool {
    name == TOPIC || is_local_log(name)
}

/// How a record names its schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Identifier {
    /// By the number that the registry has assigned.
    Id(i32),
    /// By a hash of its content, which is the same in all registries.
    Guid(Uuid),
}

impl fmt::Display for Identifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => write!(f, "schema id {id}"),
            Self::Guid(guid) => write!(f, "schema GUID {guid}"),
        }
    }
}

/// Returns the id of the schema at the beginning of a key or value, and the data behind it; `None` if the bytes begin in
/// another way.
pub fn split(bytes: &[u8]) -> Option<(i32, &[u8])> {
    let (prefix, data) = bytes.split_first_chunk::<PREFIX_LEN>()?;
    let [MAGIC, id @ ..] = *prefix else { return None };
    Some((i32::from_be_bytes(id), data))
}

/// Returns the schema that a key, a value or a header names at its beginning, and the bytes behind the name.
pub fn identify(bytes: &[u8]) -> Option<(Identifier, &[u8])> {
    if let [GUID_MAGIC, rest @ ..] = bytes {
        let (guid, data) = rest.split_first_chunk()?;
        return Some((Identifier::Guid(Uuid::from_bytes(*guid)), data));
    }
    split(bytes).map(|(id, data)| (Identifier::Id(id), data))
}

/// Returns the name of the header that identifies the schema of a record's key or value, in place of a prefix.
pub const fn header_name(is_key: bool) -> &'static str {
    if is_key { "__key_schema_id" } else { "__value_schema_id" }
}

/// Returns the values of a record's headers with that name, except null. It allocates nothing.
pub fn id_headers<'a>(record: &Record<'a>, is_key: bool) -> impl Iterator<Item = &'a [u8]> + use<'a> {
    let mut rest = record.headers;
    let count = varint(&mut rest).unwrap_or(0);
    let headers = (0..count).map_while(move |_| Some((field(&mut rest).ok()?, field(&mut rest).ok()?)));
    headers.filter_map(move |(name, value)| value.filter(|_| name == Some(header_name(is_key).as_bytes())))
}

/// The schemas that the keys or the values of one topic may have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Allowed {
    /// Sorted, without duplicates.
    ids: Vec<i32>,
    /// Sorted, without duplicates.
    guids: Vec<Uuid>,
}

impl Allowed {
    /// Returns true if the schema is one of them.
    pub fn contains(&self, schema: Identifier) -> bool {
        match schema {
            Identifier::Id(id) => self.ids.binary_search(&id).is_ok(),
            Identifier::Guid(guid) => self.guids.binary_search(&guid).is_ok(),
        }
    }
}

impl FromIterator<(i32, Uuid)> for Allowed {
    fn from_iter<I: IntoIterator<Item = (i32, Uuid)>>(schemas: I) -> Self {
        let (ids, guids): (BTreeSet<_>, BTreeSet<_>) = schemas.into_iter().unzip();
        Self { ids: Vec::from_iter(ids), guids: Vec::from_iter(guids) }
    }
}

pub(super) static NOTHING: Allowed = Allowed { ids: Vec::new(), guids: Vec::new() };

/// See the [module](self). The cores read a snapshot while the registry changes the next one, so clones share their memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SchemaIds {
    /// By topic; no entry is empty.
    keys: CowMap<Arc<str>, Arc<Allowed>>,
    /// The same for values.
    values: CowMap<Arc<str>, Arc<Allowed>>,
}

impl SchemaIds {
    /// Replaces the schemas that the keys or the values of a topic may have.
    pub fn set(&mut self, topic: &str, is_key: bool, allowed: Allowed) {
        let topics = if is_key { &mut self.keys } else { &mut self.values };
        if allowed == NOTHING {
            topics.remove(topic);
        } else {
            topics.insert(topic.into(), Arc::new(allowed));
        }
    }

    /// Allows the schema with this id for the keys or the values of a topic.
    pub fn allow(&mut self, topic: &str, is_key: bool, id: i32) {
        let mut allowed = self.allowed(topic, is_key).clone();
        if let Err(at) = allowed.ids.binary_search(&id) {
            allowed.ids.insert(at, id);
        }
        self.set(topic, is_key, allowed);
    }

    /// Returns the schemas that the keys or the values of a topic may have.
    pub fn allowed(&self, topic: &str, is_key: bool) -> &Allowed {
        let topics = if is_key { &self.keys } else { &self.values };
        topics.get(topic).map_or(&NOTHING, Arc::as_ref)
    }

    /// Returns the ids for the keys or the values of a topic, sorted.
    pub fn of(&self, topic: &str, is_key: bool) -> &[i32] {
        &self.allowed(topic, is_key).ids
    }

    /// Returns true if no topic has a schema.
    pub fn is_empty(&self) -> bool {
        self.keys.len() + self.values.len() == 0
    }
}

/// What keeps the registry of a node from resolving ids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegistryTrouble {
    /// What is wrong.
    pub cause: String,
    /// What an operator can do.
    pub next_step: &'static str,
    /// False if it may pass by itself.
    pub needs_operator: bool,
}

/// A change of the cluster that decides about the subjects of some topics.
#[derive(Clone, Debug)]
pub enum SubjectMove {
    /// They become this cluster's own.
    Keep(Arc<[String]>),
    /// They follow the other clusters again.
    Release(Arc<[String]>),
}

/// A move, and where to send its result.
pub type MovingTopics = (SubjectMove, Sender<Result<(), Error>>);

#[derive(Debug)]
struct Shared {
    trouble: Mutex<Option<RegistryTrouble>>,
    trouble_changed: (Sender<()>, Receiver<()>),
    /// The registry looks here whenever somebody is `waiting`.
    moving: (Sender<MovingTopics>, Receiver<MovingTopics>),
    newest: Mutex<Arc<SchemaIds>>,
    /// Earlier ids that a core may still have. The registry frees them: after the topic was read again, they share nothing
    /// with the newest ones, and thousands of topics would hold up a core for milliseconds.
    earlier: Mutex<Vec<Arc<SchemaIds>>>,
    /// Grows with each change.
    version: AtomicU64,
    own_log_end: AtomicI64,
    /// Who waits for newer ids.
    waiting: (Sender<Sender<()>>, Receiver<Sender<()>>),
}

/// The newest ids, shared by the registry of a node and its cores.
#[derive(Clone, Debug)]
pub struct KnownSchemas(Arc<Shared>);

impl Default for KnownSchemas {
    fn default() -> Self {
        Self(Arc::new(Shared {
            trouble: Mutex::default(),
            trouble_changed: bounded(1),
            moving: bounded(WAITING_MAX),
            newest: Mutex::default(),
            earlier: Mutex::default(),
            version: AtomicU64::new(0),
            own_log_end: AtomicI64::new(0),
            waiting: bounded(WAITING_MAX),
        }))
    }
}

impl KnownSchemas {
    fn newest(&self) -> MutexGuard<'_, Arc<SchemaIds>> {
        self.0.newest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a number that changes with the ids. A core that has copied them looks here before each use.
    pub fn version(&self) -> u64 {
        self.0.version.load(Ordering::Acquire)
    }

    /// Returns the newest ids.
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
    pub fn waiting(&self) -> Receiver<Sender<()>> {
        self.0.waiting.1.clone()
    }

    /// Has the registry record a move in the [local log](super::local_schema_logs) of this cluster, which it creates if
    /// necessary. The caller limits the time.
    ///
    /// # Errors
    /// The registry has failed to do that.
    pub async fn move_subjects(&self, change: SubjectMove) -> Result<(), Error> {
        let ((done, when_done), busy) = (bounded(1), || failure!("the schema registry does not respond"));
        self.0.moving.0.try_send((change, done)).map_err(|_| busy())?;
        // If the queue is full, the registry will look all the same.
        let _ = self.0.waiting.0.try_send(bounded(1).0);
        when_done.recv_async().await.map_err(|_| busy())?
    }

    /// Takes the calls of [`Self::move_subjects`] that still wait.
    pub fn take_moving(&self) -> impl Iterator<Item = MovingTopics> {
        self.0.moving.1.try_iter().filter(|(_, done)| !done.is_disconnected())
    }

    /// Returns the offset up to which the registry has read the local log of this cluster.
    pub fn own_log_end(&self) -> i64 {
        self.0.own_log_end.load(Ordering::Acquire)
    }

    /// Sets [`Self::own_log_end`].
    pub fn set_own_log_end(&self, offset: i64) {
        self.0.own_log_end.store(offset, Ordering::Release);
    }

    /// Returns what is wrong with the registry.
    pub fn trouble(&self) -> Option<RegistryTrouble> {
        self.0.trouble.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Sets or ends the trouble.
    pub fn set_trouble(&self, trouble: Option<RegistryTrouble>) {
        let mut known = self.0.trouble.lock().unwrap_or_else(PoisonError::into_inner);
        if *known != trouble {
            *known = trouble;
            // If the channel is full, the last change is still to be noticed.
            let _ = self.0.trouble_changed.0.try_send(());
        }
    }

    /// Waits until the trouble has changed. Only one task of a node may do that.
    pub async fn trouble_changed(&self) {
        self.0.trouble_changed.1.recv_async().await.expect("it has a sender itself");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Offset;
    use futures_util::FutureExt;
    use proptest::prelude::*;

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
    fn a_change_shares_the_other_topics_with_the_snapshot() {
        let mut ids = SchemaIds::default();
        ids.allow("t", false, 1);
        ids.allow("u", false, 2);
        let snapshot = ids.clone();
        ids.set("t", false, Allowed::from_iter([(8, Uuid::max())]));
        assert_eq!([&snapshot, &ids].map(|ids| ids.of("t", false)), [[1], [8]]);
        assert!(ids.allowed("t", false).contains(Identifier::Guid(Uuid::max())));
        assert!(std::ptr::eq(ids.allowed("u", false), snapshot.allowed("u", false)));
        ["t", "u"].into_iter().for_each(|topic| ids.set(topic, false, Allowed::default()));
        assert!(ids.is_empty());
    }

    proptest! {
        #[test]
        fn any_headers_are_read(headers in prop::collection::vec(any::<u8>(), 0..60)) {
            let record = Record { offset: Offset(0), timestamp: 0, key: None, value: None, headers: &headers };
            prop_assert_eq!(id_headers(&record, true).count(), 0);
            prop_assert!(identify(&headers).is_none_or(|(_, data)| [5, 17].contains(&(headers.len() - data.len()))));
        }
    }

    #[test]
    fn data_follow_the_id() {
        assert_eq!(identify(&[1; 18]), Some((Identifier::Guid(Uuid::from_bytes([1; 16])), &[1][..])));
        assert_eq!((identify(&[1; 16]), identify(&[0; 5])), (None, Some((Identifier::Id(0), &[][..]))));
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
