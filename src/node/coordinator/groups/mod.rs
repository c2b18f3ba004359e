//! The coordinators of groups: one [`Coordinator`] for each partition of `__consumer_offsets`.
//!
//! | file | job |
//! | --- | --- |
//! | `offsets_topic` | the internal topic |
//! | `topics`, `settings` | topics and configuration as the state machine sees them |
//! | `rebalance_log` | a line in the log for each rebalance |

pub mod offsets_topic;
mod rebalance_log;
mod settings;
mod topics;

use super::Coordinators;
use super::kind::{Detached, EffectsOf, Kind, Replayed, name_if_costly};
use crate::Shard;
use crate::cores::messages::{Event as MeshEvent, GroupMessage};
use coreline_cluster::controller::ClusterImage;
use coreline_config::{BrokerConfig, keys};
use coreline_coordinators::coordinator::{Client, InTransaction, Now, Token};
use coreline_coordinators::groups::config::{GroupConfigs, GroupsConfig};
use coreline_coordinators::groups::{Coordinator, Ended, Event, Rebalance, Request, Response};
use coreline_coordinators::unreadable::Unreadable;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::{ProducerEpoch, ProducerId};
use coreline_formats::protocol::ApiKey;
use coreline_shards::activity::Work;
use coreline_store::MarkerHook;
use rebalance_log::RebalanceLog;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use topics::TopicsView;

/// The group coordinators of a shard.
pub type Groups = Coordinators<GroupKind>;

/// The error message for a group that is not described because of its topics.
pub const HIDDEN_TOPICS: &str = "The group has described topic(s) that the client is not authorized to describe.";

/// Checks that the cluster has enabled the feature of a type of groups.
pub fn require_feature(groups: &Groups, feature: &str) -> Result<(), CommandError> {
    if groups.shard().image().features.level(feature) > 0 {
        return Ok(());
    }
    let message = format!(
        "This type of group is disabled: {feature} is 0. Enable it with `kafka-features upgrade --feature {feature}=1`."
    );
    Err(CommandError::new(ErrorCode::UnsupportedVersion, message))
}

/// Starts the group coordinators of a shard. They are notified of transaction markers in their partitions, which end
/// transactions with committed offsets. Their rebalances are counted and logged.
pub fn start(shard: &Rc<Shard>) -> Rc<Groups> {
    let groups = Coordinators::new(Rc::clone(shard), GroupKind::new(&shard.config));
    let log = RebalanceLog::default();
    let clock = shard.runtime.clone();
    let meters = Rc::clone(&shard.meters);
    groups.on_order(Box::new(move |_, rebalance| {
        meters.rebalances.set(meters.rebalances.get() + 1);
        log.add(clock.now(), &rebalance);
    }));
    let notified = Rc::downgrade(&groups);
    let hook: MarkerHook = Rc::new(move |marker| {
        if let Some(groups) = notified.upgrade() {
            let ended = Ended::by_marker(marker.producer_epoch, marker.v2, marker.commit);
            let ended = Event::TransactionEnded { producer: marker.producer_id, ended };
            groups.notify(marker.partition, ended);
        }
    });
    shard.store.set_up(move |store| store.on_marker(Rc::clone(&hook)));
    groups
}

/// What group coordinators know about the cluster.
pub struct GroupKind {
    config: GroupsConfig,
    broker: BrokerConfig,
    view: RefCell<TopicsView>,
    /// The settings of single groups in the image of `view`.
    group_configs: RefCell<Arc<GroupConfigs>>,
}

impl GroupKind {
    /// Creates the initial state from the broker's configuration, before the first metadata image.
    pub(super) fn new(config: &BrokerConfig) -> Self {
        // An empty view, so that everything in the first image counts as a change.
        let view = RefCell::new(TopicsView::new(Arc::default()));
        let broker = config.clone();
        Self { config: settings::groups_config(config), broker, view, group_configs: RefCell::default() }
    }
}

impl Kind for GroupKind {
    type Machine = Coordinator;
    type Request = Request;
    type Response = Response;
    type Order = Rebalance;
    type Event = Event;

    const TOPIC: &'static str = offsets_topic::OFFSETS_TOPIC;
    const NAME: &'static str = "group";

    fn load_bytes(config: &BrokerConfig) -> usize {
        usize::try_from(config.get(keys::OFFSETS_LOAD_BUFFER_SIZE)).unwrap_or(usize::MAX)
    }

    fn machine(&self, seed: u64, _leader_epoch: i32) -> Coordinator {
        Coordinator::new(self.config.clone(), seed)
    }

    fn seen(&self) -> u64 {
        self.view.borrow().image().index
    }

    fn follow(&self, image: &Arc<ClusterImage>) -> Option<Vec<Event>> {
        let mut events = Vec::new();
        if !Arc::ptr_eq(&image.group_configs, &self.view.borrow().image().group_configs) {
            let configs = settings::group_configs(&self.broker, image);
            self.group_configs.replace(Arc::clone(&configs));
            events.push(Event::Configured(configs));
        }
        let renamed = self.view.borrow().renamed_in(image);
        if let Some(deleted) = self.view.borrow_mut().follow(Arc::clone(image)) {
            events.push(Event::TopicsChanged);
            events.extend((!renamed.is_empty()).then(|| Event::TopicsRenamed(renamed.into())));
            events.extend((!deleted.is_empty()).then(|| Event::TopicsDeleted(deleted.into())));
        }
        (!events.is_empty()).then_some(events)
    }

    fn is_in_log(event: &Event) -> bool {
        matches!(event, Event::TransactionEnded { .. })
    }

    fn copy(event: &Event) -> Event {
        event.clone()
    }

    fn replay(machine: &mut Coordinator, record: Replayed<'_>) {
        // The state machine keeps the errors: a later record may replace this one.
        let _ = match record {
            Replayed::Record { key, value, producer_id: None, written_ms } => machine.replay(key, value, written_ms),
            Replayed::Record { key, value, producer_id: Some(producer), .. } => {
                machine.replay_in_transaction(producer, key, value)
            }
            Replayed::UnreadableBatch { offset, why } => {
                machine.note_unreadable_batch(offset, why);
                Ok(())
            }
            Replayed::Marker { producer_id, commit } => {
                machine.end_transaction(producer_id, Ended::in_order(commit));
                Ok(())
            }
        };
    }

    fn unreadable(machine: &Coordinator) -> &Unreadable {
        machine.unreadable()
    }

    fn loaded(&self, machine: &mut Coordinator, now: Now, effects: &mut EffectsOf<Self>) {
        machine.set_group_configs(Arc::clone(&self.group_configs.borrow()));
        machine.loaded(now, &*self.view.borrow(), effects);
    }

    fn step(&self, machine: &mut Coordinator, now: Now, event: Event, effects: &mut EffectsOf<Self>) {
        machine.step(now, &*self.view.borrow(), event, effects);
    }

    fn detach(&self, machine: &Coordinator, now: Now, event: &Event) -> Option<(Detached<Self>, Work)> {
        let view = self.view.borrow();
        let view = machine.is_long_step(now, &*view, event).then(|| view.clone())?;
        let name = match event {
            Event::Request { client, request, .. } => name_if_costly::<Self>(client, request),
            _ => None,
        };
        let step: Detached<Self> =
            Box::new(move |machine, now, event, effects| machine.step(now, &view, event, effects));
        Some((step, name.unwrap_or_else(|| Arc::new("a large group"))))
    }

    fn next_deadline(machine: &Coordinator) -> Option<i64> {
        machine.next_deadline()
    }

    fn id_of(request: &Request) -> Option<&str> {
        request.group()
    }

    fn transaction(request: &Request) -> Option<InTransaction> {
        let Request::TxnOffsetCommit { request, guard, .. } = request else { return None };
        let producer_id = ProducerId(request.producer_id.0);
        let producer_epoch = ProducerEpoch(request.producer_epoch);
        Some(InTransaction { producer_id, producer_epoch, guard: *guard })
    }

    fn request_in(event: &Event) -> Option<(Token, &Request)> {
        if let Event::Request { token, request, .. } = event { Some((*token, request)) } else { None }
    }

    fn costly_api(request: &Request) -> Option<ApiKey> {
        Some(match request {
            Request::JoinGroup(_) => ApiKey::JoinGroup,
            Request::SyncGroup(_) => ApiKey::SyncGroup,
            Request::LeaveGroup(_) => ApiKey::LeaveGroup,
            Request::OffsetFetch { .. } => ApiKey::OffsetFetch,
            Request::OffsetDelete(_) => ApiKey::OffsetDelete,
            Request::ConsumerGroupHeartbeat(_) => ApiKey::ConsumerGroupHeartbeat,
            Request::ConsumerGroupDescribe(_) => ApiKey::ConsumerGroupDescribe,
            Request::ShareGroupHeartbeat(_) => ApiKey::ShareGroupHeartbeat,
            Request::StreamsGroupHeartbeat(_) => ApiKey::StreamsGroupHeartbeat,
            _ => return None,
        })
    }

    fn is_heartbeat(request: &Request) -> bool {
        match request {
            Request::Heartbeat(_) => true,
            Request::ConsumerGroupHeartbeat(request) => request.member_epoch > 0,
            Request::ShareGroupHeartbeat(request) => request.member_epoch > 0,
            Request::StreamsGroupHeartbeat(request) => request.member_epoch > 0,
            _ => false,
        }
    }

    fn request(token: Token, client: Client, request: Request) -> Event {
        Event::Request { token, client, request }
    }

    fn cancelled(token: Token) -> Event {
        Event::Gone(token)
    }

    fn tick() -> Event {
        Event::Tick
    }

    fn event(message: GroupMessage) -> MeshEvent {
        MeshEvent::Group(message)
    }
}
