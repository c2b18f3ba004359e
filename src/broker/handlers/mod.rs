//! One file for each API; `support` has what they share. [`Handlers`] passes each request of a connection to the handler of its API.
//!
//! A handler is `async fn handle(shard, context, request) -> response`, with the codec's types on both sides; without
//! `async` if it never waits. Its errors are Kafka's codes in the response. Produce and Fetch are structs: they carry
//! records and keep state between requests. [`unsupported_groups`] refuses the requests that Kafka's brokers send to
//! their share coordinators.
//!
//! Handlers of the cluster's metadata take `MetadataAccess` instead of the shard. Controllers serve them, too, by the
//! arms in `support::controller_apis`.
//!
//! Each handler asks for the client's rights before it looks anything up: clients must not learn whether something
//! exists that they may not describe. `security/required_rights.rs` has the table.
//!
//! The handlers of features, such as mirrors and share groups, are in their crates: see `features`.
//!
//! To add an API: a row in that table, a file here, an arm in `Handlers::handle_decoded`, its key, name and versions in
//! `protocol/api_versions.rs`, the shape of its requests in `protocol/schema.rs` or a file of `protocol/schema`, and an
//! arm in `protocol/fuzz.rs`. If it changes something without a command of the controller, wrap it in `context.audited`.

mod add_offsets_to_txn;
mod add_partitions_to_txn;
mod add_raft_voter;
mod alter_client_quotas;
mod alter_configs;
mod alter_partition_reassignments;
mod alter_replica_log_dirs;
mod alter_roles;
mod alter_user_scram_credentials;
pub(crate) mod api_versions;
pub(crate) mod close_connections;
mod compact_topic;
mod consumer_group_describe;
mod consumer_group_heartbeat;
mod create_acls;
mod create_delegation_token;
mod create_partitions;
mod create_topics;
mod delete_acls;
mod delete_groups;
mod delete_records;
mod delete_topics;
mod describe_acls;
mod describe_client_quotas;
mod describe_cluster;
mod describe_configs;
mod describe_connections;
mod describe_delegation_token;
mod describe_diagnostics;
mod describe_groups;
mod describe_health;
mod describe_latency;
mod describe_load;
mod describe_log_dirs;
mod describe_node;
mod describe_objective;
mod describe_producers;
mod describe_quorum;
mod describe_racks;
mod describe_roles;
mod describe_topic_partitions;
mod describe_traffic;
mod describe_transactions;
mod describe_user_scram_credentials;
mod discard_unreadable;
mod elect_leaders;
mod end_txn;
mod expire_delegation_token;
mod fetch;
mod find_coordinator;
mod heartbeat;
mod incremental_alter_configs;
mod init_producer_id;
mod join_group;
mod leave_group;
mod list_config_resources;
mod list_groups;
mod list_offsets;
mod list_partition_reassignments;
mod list_transactions;
mod manage_trash;
mod metadata;
mod move_partition;
mod offset_commit;
mod offset_delete;
mod offset_fetch;
mod offset_for_leader_epoch;
mod produce;
mod remove_raft_voter;
mod renew_delegation_token;
mod replica_fetch;
mod sasl_authenticate;
mod sasl_handshake;
mod self_test;
mod share_group_describe;
mod share_group_heartbeat;
mod streams_group_describe;
mod streams_group_heartbeat;
mod streams_topology_description;
pub(crate) mod support;
mod sync_group;
mod txn_offset_commit;
mod unregister_broker;
mod unregister_controller;
mod update_features;
mod write_txn_markers;

use crate::Shard;
use crate::coordinator::groups::{self, Groups};
use crate::coordinator::transactions::{self, Transactions};
use crate::cores::messages::Event;
use crate::cores::remote_appends;
use crate::features::{Call, Feature, Features, Waits};
use crate::metrics::{PageSource, ShardReport, Steps, gather};
use crate::net::request_memory::{RequestMemory, Reservation};
use crate::net::timeline::RequestTimeline;
use crate::net::{Close, Handled, RequestContext, Responded, Service, Session, TimedResponse};
use crate::replication::Replication;
use crate::self_test::SelfTests;
use bytes::{Bytes, BytesMut};
use coreline_audit::Recorder;
use coreline_cluster::controller::ClusterImage;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::PartitionId;
use coreline_formats::protocol::fetch_session::MovedSession;
use coreline_formats::protocol::{ApiKey, ResponseFrame, unsupported_groups};
use coreline_monitoring::latency::Stage;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use coreline_shards::ShardId;
use fetch::FetchHandler;
use futures_util::future::LocalBoxFuture;
use init_producer_id::ProducerIds;
use produce::ProduceHandler;
use std::cell::RefCell;
use std::rc::Rc;
use support::metadata_access::MetadataAccess;
use support::missing_topics::MissingTopics;
use support::request_codec::Codec;
use support::slow_decoding::HeavyRequests;

/// Handles the requests of one shard, and keeps state between them. Lives as long as the shard.
#[derive(Debug)]
pub(crate) struct Handlers {
    shard: Rc<Shard>,
    fetch: FetchHandler,
    produce: ProduceHandler,
    producer_ids: Rc<ProducerIds>,
    missing_topics: Rc<MissingTopics>,
    groups: Rc<Groups>,
    transactions: Rc<Transactions>,
    heavy: HeavyRequests,
    replication: Rc<Replication>,
    features: Features,
    self_tests: SelfTests,
    metrics_page: PageSource,
}

impl Handlers {
    /// Creates the handlers of a shard. Call this once per shard: the handlers subscribe to events of the store.
    pub(crate) fn new(shard: Rc<Shard>) -> Rc<Self> {
        let fetch = FetchHandler::new(Rc::clone(&shard));
        let groups = groups::start(&shard);
        let transactions = transactions::start(&shard);
        let replication = Replication::start(&shard);
        Rc::new(Self {
            features: Features::start(&shard, &groups, &transactions),
            fetch,
            produce: ProduceHandler::new(Rc::clone(&shard), Rc::clone(&transactions)),
            producer_ids: Rc::default(),
            missing_topics: Rc::default(),
            groups,
            transactions,
            heavy: HeavyRequests::default(),
            replication,
            self_tests: SelfTests::default(),
            metrics_page: PageSource::default(),
            shard,
        })
    }

    /// Returns the shard.
    pub(crate) fn shard(&self) -> &Rc<Shard> {
        &self.shard
    }

    /// Returns the replication of the shard.
    pub(crate) fn replication(&self) -> &Replication {
        &self.replication
    }

    /// Returns the features of the shard.
    pub(crate) fn features(&self) -> &Features {
        &self.features
    }

    /// Returns the self-tests of the node. Only the last shard runs them.
    pub(crate) fn self_tests(&self) -> &SelfTests {
        &self.self_tests
    }

    /// Returns the source of the node's metrics. Only that of shard 0 has a page.
    pub(crate) fn metrics_page(&self) -> &PageSource {
        &self.metrics_page
    }

    /// Gets ready for clients, whose requests take their memory from `requests`. Call this before the first connection is accepted.
    pub(crate) fn begin_serving(&self, requests: &RequestMemory) {
        self.producer_ids.allocate_ahead(&self.shard);
        self.features.all().for_each(|feature| Rc::clone(feature).begin_serving(requests));
    }

    /// Wakes the fetches that wait for records of a partition which has moved to another shard, and tells the features.
    pub(crate) fn partition_left(&self, id: PartitionId) {
        self.features.all().for_each(|feature| feature.partition_left(id));
        self.fetch.partition_left(id);
    }

    /// Gathers this shard's report for a scrape, in short steps.
    pub(crate) async fn report(&self) -> ShardReport {
        let steps = Steps::begin(&self.shard.runtime, &self.shard.meters.longest_scrape_step);
        let pause = async || steps.pause().await;
        let mut stats = support::report::handler_stats(&self.fetch, &self.groups, &self.transactions, &pause).await;
        stats.lags = self.replication.report(&pause).await;
        let mut report = gather(&self.shard, stats, &pause).await;
        for feature in self.features.all() {
            feature.report(&mut report, &steps).await;
        }
        report
    }

    /// Handles an event of another shard.
    pub(crate) fn on_event(&self, from: ShardId, event: Event) {
        match event {
            Event::Watch { id, partitions } => self.fetch.watches().on_watch(from, id, &partitions),
            Event::Unwatch { id } => self.fetch.watches().on_unwatch(from, id),
            Event::WatchFired { id } => self.fetch.watches().on_fired(from, id),
            Event::Append { id, request, quota } => remote_appends::serve(&self.shard, from, id, *request, &quota),
            Event::Committed { id } => self.produce.remote_appends.on_committed(id),
            Event::Appended { id, reply, is_committed } => {
                self.produce.remote_appends.on_appended(id, *reply, is_committed);
            }
            Event::Group(message) => self.groups.on_message(from, message),
            Event::Transaction(message) => self.transactions.on_message(from, message),
            Event::Feature(event) => self.features.taking(&event).on_event(from, event),
            Event::Connection(_) => unreachable!("the listener takes over connections"),
        }
    }

    /// Handles every API except Fetch, and Produce and OffsetCommit, whose responses may be pending.
    async fn handle_decoded(
        &self,
        context: &RequestContext,
        body: Bytes,
        memory: &Reservation,
        timeline: &RequestTimeline,
        feature: Option<&Rc<dyn Feature>>,
    ) -> Result<ResponseFrame, Close> {
        let (shard, request) = (&self.shard, &context.request);
        let (ids, transactions, version) = (&self.producer_ids, &self.transactions, request.header.api_version);
        let node = &MetadataAccess::of(shard, context);
        let audit = shard.audit.as_ref();
        let call = Codec::new(shard, request, body, timeline);
        let response = match request.api.key {
            ApiKey::ApiVersions => {
                let (image, is_this_node) = (shard.image(), |id| node.node_of(id) == node.node_id());
                let is_listed = |key: ApiKey| {
                    key.is_kafkas() && self.features.serving(key).is_none_or(|(feature, _)| feature.lists(key, &image))
                };
                Ok(call.handled(api_versions::handle(context, &image, is_this_node, is_listed, call.take_body())?))
            }
            ApiKey::Metadata => {
                Ok(call.handled(metadata::handle(shard, &self.missing_topics, context, call.decode().await?).await?))
            }
            ApiKey::ListOffsets => call.respond(list_offsets::handle(shard, context, call.decode().await?).await),
            ApiKey::OffsetForLeaderEpoch => {
                call.respond(offset_for_leader_epoch::handle(shard, context, call.decode().await?).await)
            }
            ApiKey::FindCoordinator => {
                let coordinators = (&*self.groups, &*self.transactions);
                call.respond(find_coordinator::handle(shard, coordinators, context, call.decode().await?).await)
            }
            ApiKey::OffsetFetch => {
                let image = shard.image();
                call.respond(offset_fetch::handle(&self.groups, context, &image, call.decode().await?).await)
            }
            ApiKey::JoinGroup => call.respond(join_group::handle(&self.groups, context, call.decode().await?).await),
            ApiKey::SyncGroup => call.respond(sync_group::handle(&self.groups, context, call.decode().await?).await),
            ApiKey::Heartbeat => call.respond(heartbeat::handle(&self.groups, context, call.decode().await?).await),
            ApiKey::LeaveGroup => call.respond(leave_group::handle(&self.groups, context, call.decode().await?).await),
            ApiKey::DescribeGroups => {
                call.respond(describe_groups::handle(&self.groups, context, call.decode().await?).await)
            }
            ApiKey::ConsumerGroupHeartbeat => {
                call.respond(consumer_group_heartbeat::handle(&self.groups, context, call.decode().await?).await)
            }
            ApiKey::ConsumerGroupDescribe => {
                call.respond(consumer_group_describe::handle(&self.groups, context, call.decode().await?).await)
            }
            ApiKey::ListGroups => {
                Ok(call.handled(list_groups::handle(&self.groups, context, call.decode().await?).await))
            }
            ApiKey::DeleteGroups => {
                let response = context
                    .audited(audit, call.decode().await?, |asked| delete_groups::handle(&self.groups, context, asked))
                    .await;
                call.respond(response)
            }
            ApiKey::OffsetDelete => {
                let image = shard.image();
                call.respond(
                    context
                        .audited(audit, call.decode().await?, |asked| {
                            offset_delete::handle(&self.groups, context, &image, asked)
                        })
                        .await,
                )
            }
            ApiKey::InitProducerId => {
                call.respond(init_producer_id::handle(ids, transactions, context, call.decode().await?).await)
            }
            ApiKey::AddPartitionsToTxn => {
                call.respond(add_partitions_to_txn::handle(transactions, context, call.decode().await?).await)
            }
            ApiKey::AddOffsetsToTxn => call
                .respond(add_offsets_to_txn::handle(&self.groups, transactions, context, call.decode().await?).await),
            ApiKey::EndTxn => {
                for admitted in self.features.all().filter_map(|feature| feature.before_end_txn()) {
                    admitted.await;
                }
                call.respond(end_txn::handle(ids, transactions, context, call.decode().await?).await)
            }
            ApiKey::TxnOffsetCommit => {
                call.respond(txn_offset_commit::handle(&self.groups, transactions, context, call.decode().await?).await)
            }
            ApiKey::DescribeTransactions => {
                call.respond(describe_transactions::handle(transactions, context, call.decode().await?).await)
            }
            ApiKey::ListTransactions => {
                Ok(call.handled(list_transactions::handle(transactions, context, call.decode().await?).await))
            }
            ApiKey::DescribeProducers => {
                call.respond(describe_producers::handle(shard, context, call.decode().await?).await)
            }
            ApiKey::WriteTxnMarkers => {
                call.respond(write_txn_markers::handle(shard, context, call.decode().await?).await)
            }
            ApiKey::CreateTopics => call.respond(create_topics::handle(node, call.decode().await?).await),
            ApiKey::DeleteRecords => call.respond(
                context
                    .audited(audit, call.decode().await?, |asked| delete_records::handle(shard, context, asked))
                    .await,
            ),
            ApiKey::DeleteTopics => call.respond(delete_topics::handle(node, version, call.decode().await?).await),
            ApiKey::CreatePartitions => call.respond(create_partitions::handle(node, call.decode().await?).await),
            ApiKey::DescribeConfigs => {
                Ok(call.handled(describe_configs::handle(node, request, call.decode().await?).await))
            }
            ApiKey::AlterConfigs => call.respond(alter_configs::handle(node, call.decode().await?).await),
            ApiKey::IncrementalAlterConfigs => {
                call.respond(incremental_alter_configs::handle(node, call.decode().await?).await)
            }
            ApiKey::ListConfigResources => {
                call.respond(list_config_resources::handle(shard, context, call.decode().await?).await)
            }
            ApiKey::UpdateFeatures => call.respond(update_features::handle(node, version, call.decode().await?).await),
            ApiKey::DescribeCluster => call.respond(describe_cluster::handle(shard, context, &call.decode().await?)),
            ApiKey::DescribeTopicPartitions => {
                call.respond(describe_topic_partitions::handle(shard, context, call.decode().await?).await)
            }
            ApiKey::SaslHandshake => call.respond(sasl_handshake::handle(call.decode().await?)),
            ApiKey::SaslAuthenticate => call.respond(sasl_authenticate::handle(call.decode().await?)),
            ApiKey::DescribeAcls => call.respond(describe_acls::handle(node, call.decode().await?).await?),
            ApiKey::CreateAcls => {
                call.respond(create_acls::handle(node, Some(Rc::as_ref(shard)), call.decode().await?).await?)
            }
            ApiKey::DeleteAcls => call.respond(delete_acls::handle(node, call.decode().await?).await?),
            ApiKey::CreateDelegationToken => {
                call.respond(create_delegation_token::handle(node, version, call.decode().await?).await)
            }
            ApiKey::RenewDelegationToken => {
                call.respond(renew_delegation_token::handle(node, call.decode().await?).await)
            }
            ApiKey::ExpireDelegationToken => {
                call.respond(expire_delegation_token::handle(node, call.decode().await?).await)
            }
            ApiKey::DescribeDelegationToken => {
                call.respond(describe_delegation_token::handle(node, version, call.decode().await?).await)
            }
            ApiKey::DescribeClientQuotas => {
                call.respond(describe_client_quotas::handle(node, call.decode().await?).await)
            }
            ApiKey::AlterClientQuotas => call.respond(alter_client_quotas::handle(node, call.decode().await?).await),
            ApiKey::DescribeUserScramCredentials => {
                call.respond(describe_user_scram_credentials::handle(node, call.decode().await?).await)
            }
            ApiKey::AlterUserScramCredentials => {
                call.respond(alter_user_scram_credentials::handle(node, call.decode().await?).await)
            }
            ApiKey::AlterReplicaLogDirs => {
                let handle = |asked| std::future::ready(alter_replica_log_dirs::handle(shard, context, asked));
                call.respond(context.audited(audit, call.decode().await?, handle).await)
            }
            ApiKey::ElectLeaders => call.respond(elect_leaders::handle(node, version, call.decode().await?).await),
            ApiKey::AlterPartitionReassignments => {
                call.respond(alter_partition_reassignments::handle(shard, context, call.decode().await?).await)
            }
            ApiKey::ListPartitionReassignments => {
                call.respond(list_partition_reassignments::handle(node, call.decode().await?).await)
            }
            ApiKey::DescribeQuorum => call.respond(describe_quorum::handle(node, version, call.decode().await?).await),
            ApiKey::UnregisterBroker => call.respond(unregister_broker::handle(node, call.decode().await?).await),
            ApiKey::StreamsGroupTopologyDescriptionUpdate => call.respond(streams_topology_description::handle()),
            ApiKey::UnregisterController => {
                call.respond(unregister_controller::handle(node, call.decode().await?).await)
            }
            ApiKey::AddRaftVoter => call.respond(add_raft_voter::handle(node, call.decode().await?).await),
            ApiKey::RemoveRaftVoter => call.respond(remove_raft_voter::handle(node, call.decode().await?).await),
            ApiKey::ShareGroupHeartbeat => {
                call.respond(share_group_heartbeat::handle(&self.groups, context, call.decode().await?).await)
            }
            ApiKey::ShareGroupDescribe => {
                call.respond(share_group_describe::handle(&self.groups, context, call.decode().await?).await)
            }
            ApiKey::StreamsGroupHeartbeat => {
                Ok(call.handled(streams_group_heartbeat::handle(shard, &self.groups, context, call.take_body()).await?))
            }
            ApiKey::StreamsGroupDescribe => {
                Ok(call.handled(streams_group_describe::handle(&self.groups, context, call.decode().await?).await))
            }
            ApiKey::InitializeShareGroupState
            | ApiKey::ReadShareGroupState
            | ApiKey::WriteShareGroupState
            | ApiKey::DeleteShareGroupState
            | ApiKey::ReadShareGroupStateSummary => {
                let allowed = context.rights.check(Operation::ClusterAction, Resource::Cluster);
                let code = allowed.err().unwrap_or(ErrorCode::CoordinatorNotAvailable);
                Ok(call.handled(unsupported_groups::refuse(code, request, call.take_body()).map_err(Close::because)?))
            }
            ApiKey::ManageTrash => call
                .respond(manage_trash::handle(shard, &MetadataAccess::of(shard, context), call.decode().await?).await),
            ApiKey::CompactTopic => call.respond(
                context
                    .audited(audit, call.decode().await?, |asked| compact_topic::handle(shard, context, asked))
                    .await,
            ),
            ApiKey::DiscardUnreadable => {
                let handle = |asked| discard_unreadable::handle(&self.groups, &self.transactions, context, asked);
                call.respond(context.audited(audit, call.decode().await?, handle).await)
            }
            ApiKey::MovePartition => call.respond(
                context
                    .audited(audit, call.decode().await?, |asked| move_partition::handle(shard, context, asked))
                    .await,
            ),
            ApiKey::NodeCall => Err(Close::because("NodeCall is for controller listeners only")),
            ApiKey::DescribeNode => {
                call.respond(describe_node::handle(&shard.image(), shard.runtime.backend(), call.decode().await?))
            }
            ApiKey::CloseConnections => call.respond(
                context
                    .audited(audit, call.decode().await?, |asked| close_connections::handle(shard, context, asked))
                    .await,
            ),
            ApiKey::DescribeConnections => {
                call.respond(describe_connections::handle(shard, context, call.decode().await?).await)
            }
            ApiKey::DescribeRoles => call.respond(describe_roles::handle(node, call.decode().await?).await),
            ApiKey::AlterRoles => call.respond(alter_roles::handle(node, call.decode().await?).await),
            ApiKey::DescribeRacks => call.respond(describe_racks::handle(node, call.decode().await?).await),
            ApiKey::DescribeHealth => call.respond(describe_health::handle(shard, context, call.decode().await?).await),
            ApiKey::DescribeLatency => {
                call.respond(describe_latency::handle(shard, context, call.decode().await?).await)
            }
            ApiKey::DescribeObjective => call.respond(describe_objective::handle(shard, context, call.decode().await?)),
            ApiKey::DescribeLoad => call.respond(describe_load::handle(shard, context, call.decode().await?).await),
            ApiKey::DescribeTraffic => {
                call.respond(describe_traffic::handle(shard, context, call.decode().await?).await)
            }
            ApiKey::SelfTest => {
                call.respond(self_test::handle(shard, &self.self_tests, context, call.decode().await?).await)
            }
            ApiKey::DescribeDiagnostics => {
                let metrics = describe_diagnostics::metrics_page(shard, &self.metrics_page);
                call.respond(describe_diagnostics::handle(node, metrics, call.decode().await?).await)
            }
            ApiKey::DescribeLogDirs => {
                Ok(call.handled(describe_log_dirs::handle(shard, context, call.decode().await?).await))
            }
            ApiKey::Produce | ApiKey::Fetch | ApiKey::OffsetCommit | ApiKey::ReplicaFetch | ApiKey::Forward => {
                unreachable!("handled before the codec")
            }
            // Listed, so that a new API without a handler does not compile.
            ApiKey::ShareFetch
            | ApiKey::ShareAcknowledge
            | ApiKey::DescribeShareGroupOffsets
            | ApiKey::AlterShareGroupOffsets
            | ApiKey::DeleteShareGroupOffsets
            | ApiKey::ShareCall
            | ApiKey::RedriveRecords
            | ApiKey::DescribeMirror
            | ApiKey::AlterMirror
            | ApiKey::RestoreRecords
            | ApiKey::BackupCall
            | ApiKey::DescribeBalance
            | ApiKey::AlterBalance
            | ApiKey::PaceMoves
            | ApiKey::ReplicaLoads
            | ApiKey::Scrub
            | ApiKey::DescribeUsage
            | ApiKey::GetTelemetrySubscriptions
            | ApiKey::PushTelemetry
            | ApiKey::DescribeClientMetrics => {
                let feature = feature.ok_or_else(|| Close::because("this build lacks the feature of the API"))?;
                Rc::clone(feature).handle(Call { codec: &call, context, memory }).await
            }
        };
        Ok(call.finish(response?).await)
    }
}

impl Service for Handlers {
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
        context: RequestContext,
        body: BytesMut,
        memory: &mut Reservation,
    ) -> Result<Handled, Close> {
        match context.request.api.key {
            ApiKey::Produce => return self.produce.handle(context, body, memory).await,
            ApiKey::OffsetCommit => return offset_commit::handle(&self.groups, context, body).await,
            ApiKey::ReplicaFetch => return replica_fetch::handle(&self.replication, context, body.freeze()),
            ApiKey::Forward => {
                let listener = self.shard.config.registered_listener;
                let mut response = support::forward::handle(self, listener, context, body.freeze(), memory).await?;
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
        let timeline = RequestTimeline::new(context.timeline, stage, context.client());
        // Boxed: the futures of the handlers are large, and a connection is idle most of the time.
        let bytes = body.len();
        let handler: LocalBoxFuture<'_, _> = match api {
            // Its future is much smaller than that for all others.
            ApiKey::Fetch => Box::pin(async {
                let fetch =
                    Codec::new(&self.shard, &context.request, body.freeze(), &timeline).decode_untimed().await?;
                self.fetch.handle(&context, fetch, memory, &timeline).await
            }),
            _ => Box::pin(self.handle_decoded(&context, body.freeze(), memory, &timeline, feature)),
        };
        let handling = self.shard.current_request.run(&timeline, handler);
        let handling = timeline.named(&self.shard.runtime, api, handling);
        let frame = match HeavyRequests::is_heavy(bytes) {
            false => handling.await?,
            true => Box::pin(self.heavy.run_sized(&self.shard.runtime, bytes, waits != Waits::No, handling)).await?,
        };
        Ok(Handled::Ready(TimedResponse { frame, timeline: timeline.get() }))
    }
}

#[cfg(test)]
mod tests;
