//! One file for each API; `support` has what they share. [`Apis`] passes each request to the handler of its API.
//!
//! A handler is `async fn handle(shard, context, request) -> response`, with the codec's types on both sides; without
//! `async` if it never waits. Its errors are Kafka's codes in the response. Produce and Fetch are in
//! `coreline_node`. [`unsupported_groups`] refuses the requests that Kafka's brokers send to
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
//! To add an API: a row in that table, a file here, an arm in `Apis::handle_decoded`, its key, name and versions in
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
mod remove_raft_voter;
mod renew_delegation_token;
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

use crate::metrics::{PageSource, gather};
use crate::self_test::SelfTests;
use bytes::{Bytes, BytesMut};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::{ApiKey, ResponseFrame, unsupported_groups};
use coreline_node::Shard;
use coreline_node::coordinator::groups::Groups;
use coreline_node::coordinator::transactions::Transactions;
use coreline_node::dispatch::{Dispatcher, OtherApis, ShardCoordinators};
use coreline_node::feature::{Call, Feature, Features};
use coreline_node::metrics::{ShardReport, Steps};
use coreline_node::net::request_memory::{RequestMemory, Reservation};
use coreline_node::net::timeline::RequestTimeline;
use coreline_node::net::{Close, Handled, RequestContext};
use coreline_node::replication::Replication;
use coreline_node::requests::codec::Codec;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use futures_util::future::LocalBoxFuture;
use init_producer_id::ProducerIds;
use std::rc::Rc;
use support::auto_topic_creation::MissingTopics;
use support::metadata_access::MetadataAccess;

/// All that handles the requests of one shard. Lives as long as the shard.
#[derive(Debug)]
pub(crate) struct Handlers {
    pub(crate) dispatcher: Rc<Dispatcher>,
    apis: Rc<Apis>,
}

impl Handlers {
    /// Creates the handlers of a shard. Call this once per shard: the handlers subscribe to events of the store.
    pub(crate) fn new(shard: Rc<Shard>) -> Rc<Self> {
        let (dispatcher, apis) = Dispatcher::start(Rc::clone(&shard), |coordinators| {
            let features = Rc::new(crate::features::start(&shard, coordinators));
            let ShardCoordinators { groups, transactions } = coordinators.clone();
            let apis = Apis {
                shard,
                groups,
                transactions,
                features: Rc::clone(&features),
                producer_ids: Rc::default(),
                missing_topics: Rc::default(),
                self_tests: SelfTests::default(),
                metrics_page: PageSource::default(),
            };
            (features, apis)
        });
        Rc::new(Self { dispatcher, apis })
    }

    /// Returns the shard.
    pub(crate) fn shard(&self) -> &Rc<Shard> {
        &self.dispatcher.shard
    }

    /// Returns the replication of the shard.
    pub(crate) fn replication(&self) -> &Replication {
        &self.dispatcher.replication
    }

    /// Returns the features of the shard.
    pub(crate) fn features(&self) -> &Features {
        &self.dispatcher.features
    }

    /// Returns the self-tests of the node. Only the last shard runs them.
    pub(crate) fn self_tests(&self) -> &SelfTests {
        &self.apis.self_tests
    }

    /// Returns the source of the node's metrics. Only that of shard 0 has a page.
    pub(crate) fn metrics_page(&self) -> &PageSource {
        &self.apis.metrics_page
    }

    /// Gets ready for clients, whose requests take their memory from `requests`. Call this before the first connection is accepted.
    pub(crate) fn begin_serving(&self, requests: &RequestMemory) {
        self.apis.producer_ids.allocate_ahead(self.shard());
        self.features().all().for_each(|feature| Rc::clone(feature).begin_serving(requests));
    }

    /// Gathers this shard's report for a scrape, in short steps.
    pub(crate) async fn report(&self) -> ShardReport {
        let Apis { shard, groups, transactions, .. } = &*self.apis;
        let steps = Steps::begin(&shard.runtime, &shard.meters.longest_scrape_step);
        let pause = async || steps.pause().await;
        let mut stats = support::report::handler_stats(&self.dispatcher.fetch, groups, transactions, &pause).await;
        stats.lags = self.replication().report(&pause).await;
        let mut report = gather(shard, stats, &pause).await;
        for feature in self.features().all() {
            feature.report(&mut report, &steps).await;
        }
        report
    }
}

/// What the handlers of this folder keep between requests.
#[derive(Debug)]
struct Apis {
    shard: Rc<Shard>,
    groups: Rc<Groups>,
    transactions: Rc<Transactions>,
    features: Rc<Features>,
    producer_ids: Rc<ProducerIds>,
    missing_topics: Rc<MissingTopics>,
    self_tests: SelfTests,
    metrics_page: PageSource,
}

impl OtherApis for Apis {
    fn handle<'a>(
        &'a self,
        context: &'a RequestContext,
        body: Bytes,
        memory: &'a Reservation,
        timeline: &'a RequestTimeline,
        feature: Option<&'a Rc<dyn Feature>>,
    ) -> LocalBoxFuture<'a, Result<ResponseFrame, Close>> {
        Box::pin(self.handle_decoded(context, body, memory, timeline, feature))
    }

    fn commit_offsets(&self, context: RequestContext, body: BytesMut) -> LocalBoxFuture<'_, Result<Handled, Close>> {
        Box::pin(offset_commit::handle(&self.groups, context, body))
    }
}

impl Apis {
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

#[cfg(test)]
mod tests;
