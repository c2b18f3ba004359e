//! Passes each request of a connection to its handler, and each event of another shard to its receiver. The APIs that carry
//! records are handled in this crate, and the rest by [`OtherApis`].

use crate::coordinator::groups::{self, Groups};
use crate::coordinator::transactions::{self, Transactions};
use crate::cores::messages::Event;
use crate::cores::remote_appends;
use crate::feature::{Feature, Features, Waits};
use crate::fetch::FetchHandler;
use crate::net::listener::{self, ListenerOptions, OpenListener};
use crate::net::on_behalf::{self, Asker};
use crate::net::request_memory::Reservation;
use crate::net::timeline::RequestTimeline;
use crate::net::{Close, Handled, RequestContext, Responded, Service, Session, TimedResponse};
use crate::produce::ProduceHandler;
use crate::replication::Replication;
use crate::requests::codec::Codec;
use crate::requests::slow_decoding::HeavyRequests;
use crate::security::quota_usage::Usage;
use crate::{Shard, forward, replica_fetch};
use bytes::{Bytes, BytesMut};
use coreline_audit::Recorder;
use coreline_cluster::controller::ClusterImage;
use coreline_formats::ids::PartitionId;
use coreline_formats::protocol::fetch_session::MovedSession;
use coreline_formats::protocol::{ApiKey, ResponseFrame};
use coreline_monitoring::latency::Stage;
use coreline_security::{Identity, Rights};
use coreline_shards::ShardId;
use futures_util::future::LocalBoxFuture;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

/// The handlers of the APIs that carry no records.
pub trait OtherApis: std::fmt::Debug {
    /// Handles a request, or passes it to `feature`, which serves its API.
    fn handle<'a>(
        &'a self,
        context: &'a RequestContext,
        body: Bytes,
        memory: &'a Reservation,
        timeline: &'a RequestTimeline,
        feature: Option<&'a Rc<dyn Feature>>,
    ) -> LocalBoxFuture<'a, Result<ResponseFrame, Close>>;

    /// Handles OffsetCommit, whose response may be pending.
    fn commit_offsets(&self, context: RequestContext, body: BytesMut) -> LocalBoxFuture<'_, Result<Handled, Close>>;
}

/// The coordinators of one shard.
#[derive(Clone, Debug)]
pub struct ShardCoordinators {
    /// The coordinator of groups.
    pub groups: Rc<Groups>,
    /// The coordinator of transactions.
    pub transactions: Rc<Transactions>,
}

/// Handles the requests of one shard, and keeps state between them. Lives as long as the shard.
#[derive(Debug)]
pub struct Dispatcher {
    /// The shard.
    pub shard: Rc<Shard>,
    /// The handler of Fetch.
    pub fetch: FetchHandler,
    /// The replication of the shard's partitions.
    pub replication: Rc<Replication>,
    /// The shard's part of each feature.
    pub features: Rc<Features>,
    produce: ProduceHandler,
    coordinators: ShardCoordinators,
    heavy: HeavyRequests,
    others: Rc<dyn OtherApis>,
}

impl Dispatcher {
    /// Starts the coordinators and the replication of a shard, and then what `start_others` starts. Returns the other handlers,
    /// too. Call this once per shard: the handlers subscribe to events of the store.
    pub fn start<O: OtherApis + 'static>(
        shard: Rc<Shard>,
        start_others: impl FnOnce(&ShardCoordinators) -> (Rc<Features>, O),
    ) -> (Rc<Self>, Rc<O>) {
        let fetch = FetchHandler::new(Rc::clone(&shard));
        let coordinators =
            ShardCoordinators { groups: groups::start(&shard), transactions: transactions::start(&shard) };
        let replication = Replication::start(&shard);
        let (features, others) = start_others(&coordinators);
        let others = Rc::new(others);
        let dispatcher = Self {
            produce: ProduceHandler::new(Rc::clone(&shard), Rc::clone(&coordinators.transactions)),
            shard,
            fetch,
            replication,
            features,
            coordinators,
            heavy: HeavyRequests::default(),
            others: Rc::clone(&others) as _,
        };
        (Rc::new(dispatcher), others)
    }

    /// Accepts and serves clients until the node has left the cluster.
    #[inline(never)]
    pub fn serve(
        self: Rc<Self>,
        listeners: Vec<OpenListener>,
        options: ListenerOptions,
    ) -> LocalBoxFuture<'static, ()> {
        Box::pin(async move {
            let shard = Rc::clone(&self.shard);
            listener::serve(shard.runtime.clone(), listeners, self, options, shard.has_left()).await;
        })
    }

    /// Handles a request of a user who has no connection here: see [`on_behalf::answer`]. It counts towards `usage`.
    #[inline(never)]
    pub fn answer_on_behalf<'a>(
        &'a self,
        asker: &Asker,
        limited: &dyn Fn(&Identity, &Arc<str>) -> Rights,
        frame: Bytes,
        memory: &'a mut Reservation,
        usage: Usage,
    ) -> LocalBoxFuture<'a, Result<ResponseFrame, Close>> {
        on_behalf::answer_counted(self, self.shard.config.registered_listener, asker, limited, frame, memory, usage)
    }

    /// Wakes the fetches that wait for records of a partition which has moved to another shard, and tells the features.
    pub fn partition_left(&self, id: PartitionId) {
        self.features.all().for_each(|feature| feature.partition_left(id));
        self.fetch.partition_left(id);
    }

    /// Handles an event of another shard.
    pub fn on_event(&self, from: ShardId, event: Event) {
        match event {
            Event::Watch { id, partitions } => self.fetch.watches().on_watch(from, id, &partitions),
            Event::Unwatch { id } => self.fetch.watches().on_unwatch(from, id),
            Event::WatchFired { id } => self.fetch.watches().on_fired(from, id),
            Event::Append { id, request, quota } => remote_appends::serve(&self.shard, from, id, *request, &quota),
            Event::Committed { id } => self.produce.remote_appends.on_committed(id),
            Event::Appended { id, reply, is_committed } => {
                self.produce.remote_appends.on_appended(id, *reply, is_committed);
            }
            Event::Group(message) => self.coordinators.groups.on_message(from, message),
            Event::Transaction(message) => self.coordinators.transactions.on_message(from, message),
            Event::Feature(event) => self.features.taking(&event).on_event(from, event),
            Event::Connection(_) => unreachable!("the listener takes over connections"),
        }
    }
}

impl Service for Dispatcher {
    type SessionState = Vec<MovedSession>;

    fn remove_session_state(&self, session: &Session) -> Self::SessionState {
        self.fetch.remove_sessions(&session.fetch_sessions)
    }

    fn insert_session_state(&self, state: Self::SessionState) {
        self.fetch.insert_sessions(state);
    }

    fn look<T>(&self, read: impl FnOnce(&ClusterImage) -> T) -> T {
        self.shard.controller.look(read)
    }

    fn audit(&self) -> Option<&Recorder> {
        self.shard.audit.as_ref()
    }

    fn end_waits(&self) {
        self.fetch.watches().end_waits();
        self.features.all().for_each(|feature| feature.end_waits());
    }

    fn end_session(&self, session: &Session) {
        self.features.all().for_each(|feature| feature.end_session(session));
    }

    async fn responded(&self, session: &RefCell<Session>, responded: Responded) {
        for feature in self.features.all() {
            let told = feature.responded(&mut session.borrow_mut(), responded);
            if let Some(told) = told {
                told.await;
            }
        }
    }

    async fn handle(
        &self,
        mut context: RequestContext,
        body: BytesMut,
        memory: &mut Reservation,
    ) -> Result<Handled, Close> {
        match context.request.api.key {
            ApiKey::Produce => return self.produce.handle(context, body, memory).await,
            ApiKey::OffsetCommit => return self.others.commit_offsets(context, body).await,
            ApiKey::ReplicaFetch => return replica_fetch::handle(&self.replication, context, body.freeze()),
            ApiKey::Forward => {
                let listener = self.shard.config.registered_listener;
                let mut response = forward::handle(self, listener, context, body.freeze(), memory).await?;
                response.timeline.mark_now(Stage::Wait, || self.shard.runtime.now().nanos);
                return Ok(Handled::Ready(response));
            }
            _ => {}
        }
        let api = context.request.api.key;
        let (feature, waits) = match api {
            // The first waits for records, and the others for the other members of the group.
            ApiKey::Fetch | ApiKey::JoinGroup | ApiKey::SyncGroup => (None, Waits::Minutes),
            ApiKey::SelfTest => (None, Waits::Seconds),
            _ => self.features.serving(api).map_or((None, Waits::No), |(feature, waits)| (Some(feature), waits)),
        };
        // A fetch records its stages itself.
        let stage = if waits == Waits::No || api == ApiKey::Fetch { Stage::Handle } else { Stage::Wait };
        if waits == Waits::Minutes {
            memory.release();
        }
        let timeline = RequestTimeline::new(*context.timeline, stage, context.client());
        // Boxed: the futures of the handlers are large, and a connection is idle most of the time.
        let bytes = body.len();
        let handler: LocalBoxFuture<'_, _> = match api {
            // Its future is much smaller than that for all others.
            ApiKey::Fetch => Box::pin(async {
                let fetch =
                    Codec::new(&self.shard, &context.request, body.freeze(), &timeline).decode_untimed().await?;
                self.fetch.handle(&context, fetch, memory, &timeline).await
            }),
            _ => self.others.handle(&context, body.freeze(), memory, &timeline, feature),
        };
        let handling = self.shard.current_request.run(&timeline, handler);
        let handling = timeline.named(&self.shard.runtime, api, handling);
        let frame = match HeavyRequests::is_heavy(bytes) {
            false => handling.await?,
            true => Box::pin(self.heavy.run_sized(&self.shard.runtime, bytes, waits != Waits::No, handling)).await?,
        };
        *context.timeline = timeline.get();
        Ok(Handled::Ready(TimedResponse { frame, timeline: context.timeline }))
    }
}
