//! What a core knows of registered schemas, for topics that accept no others.
//!
//! A schema may have been registered on another node a moment ago. So a batch with an unknown id waits until the
//! registry of this node knows everything that was registered before. Later batches of the partition wait behind it,
//! also those of other clients. So if a wait finds no new schema, batches of the topic do not wait for the next second.
//! Unknown ids that were looked for are then refused for good. For others, clients get an error after which they try
//! again, and the registry follows meanwhile.

use coreline_formats::id_map::TopicMap;
use coreline_formats::ids::TopicId;
use coreline_formats::log::log_config::LogConfig;
use coreline_formats::log::schema_ids::{Identifier, KnownSchemas, SchemaIds};
use coreline_io::{Monotonic, Runtime};
use futures_util::future::{Either, select};
use std::cell::{Ref, RefCell};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// The longest wait for the registry.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(1);
/// How long batches of a topic do not wait after a wait that has found no new schema.
const PAUSE: Duration = Duration::from_secs(1);

/// How the registry of the node answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RegistryStatus {
    /// This core knows everything that was registered before the question.
    UpToDate,
    /// It does not answer in time: nobody knows whether an id is registered.
    TimedOut,
    /// It has answered a moment ago, but that was about other ids.
    NotQueried,
}

/// The last wait of a topic that has found no new schema.
#[derive(Debug)]
struct Miss {
    until: Monotonic,
    registry: RegistryStatus,
    /// What is not registered.
    ids: Vec<Identifier>,
}

impl Miss {
    /// Returns what the registry would say about ids, as far as is known from the last time.
    fn answer(&self, ids: &[Identifier]) -> RegistryStatus {
        let are_known = ids.iter().all(|id| self.ids.contains(id));
        if self.registry == RegistryStatus::UpToDate && !are_known { RegistryStatus::NotQueried } else { self.registry }
    }
}

/// See the [module](self).
#[derive(Debug)]
pub(super) struct RegisteredSchemas {
    known: KnownSchemas,
    /// The ids, and their version in `known`.
    copy: RefCell<(u64, Arc<SchemaIds>)>,
    misses: RefCell<TopicMap<Miss>>,
}

impl RegisteredSchemas {
    pub(super) fn new(known: KnownSchemas) -> Self {
        Self { known, copy: RefCell::default(), misses: RefCell::default() }
    }

    /// Returns the registered schemas if the topic with these settings checks them. This touches no memory that other
    /// cores write to, unless a schema was registered since the last call.
    pub(super) fn for_topic(&self, config: &LogConfig) -> Option<Ref<'_, Arc<SchemaIds>>> {
        if !config.validates_schemas() {
            return None;
        }
        let version = self.known.version();
        if self.copy.borrow().0 != version {
            *self.copy.borrow_mut() = (version, self.known.current());
        }
        Some(Ref::map(self.copy.borrow(), |(_, ids)| ids))
    }

    /// Waits until this core knows all schemas that were registered before the call, or until that takes too long. Does
    /// not wait if that has found no new schema for the topic a moment ago. `ids` are those that this core does not
    /// know.
    pub(super) async fn refresh(&self, clock: &Runtime, topic: TopicId, ids: &[Identifier]) -> RegistryStatus {
        let now = clock.now();
        let known =
            self.misses.borrow().get(&topic).filter(|misses| now < misses.until).map(|misses| misses.answer(ids));
        if let Some(registry) = known {
            return registry;
        }
        match select(pin!(self.known.refreshed()), pin!(clock.sleep(WAIT_MAX))).await {
            Either::Left((true, _)) => RegistryStatus::UpToDate,
            Either::Left((false, _)) | Either::Right(_) => RegistryStatus::TimedOut,
        }
    }

    /// Records that a wait has found no new schema: the topic has none with these ids.
    pub(super) fn record_miss(&self, clock: &Runtime, topic: TopicId, registry: RegistryStatus, ids: &[Identifier]) {
        let now = clock.now();
        let mut misses = self.misses.borrow_mut();
        misses.retain(|_, known| now < known.until);
        let misses = misses.entry(topic).or_insert_with(|| Miss { until: now.plus(PAUSE), registry, ids: Vec::new() });
        if misses.registry == registry {
            let new: Vec<Identifier> = ids.iter().copied().filter(|id| !misses.ids.contains(id)).collect();
            misses.ids.extend(new);
        }
    }
}
