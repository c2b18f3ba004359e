//! The requests that a controller listener accepts: those of other nodes, and those of Kafka's tools with
//! `--bootstrap-controller`. It works from the first moment of a start, when the node has no partitions yet.

use super::handlers::support::metadata_access::MetadataAccess;
use super::handlers::{api_versions, close_connections, support::controller_apis};
use super::metrics::PageSource;
use super::open_listeners::{Refused, open_controller_listener};
use bytes::BytesMut;
use coreline_audit::Recorder;
use coreline_cluster::controller::ClusterImage;
use coreline_controller::Controller;
use coreline_formats::protocol::{ApiKey, codec};
use coreline_io::{Runtime, TaskGroup};
use coreline_monitoring::latency::Stage;
use coreline_node::controller_handle::ControllerHandle;
use coreline_node::metrics::Meters;
use coreline_node::net::request_memory::Reservation;
use coreline_node::net::timeline::{CurrentRequest, RequestTimeline};
use coreline_node::net::{Close, Handled, RequestContext, Service, Session, TimedResponse};
use coreline_node::security::ServerSecurity;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How long a tool waits for a controller that has not found the others yet.
const STARTED_WITHIN: Duration = Duration::from_secs(5);
/// The pause before the next look whether the controller has started.
const LOOK_AGAIN: Duration = Duration::from_millis(50);

/// Opens the controller listener, if the node has one. It serves other nodes until this one stops. Returns where the
/// listener expects the metrics of the node.
pub(super) async fn serve_nodes(
    runtime: &Runtime,
    controller: &Rc<Controller>,
    security: Arc<ServerSecurity>,
    meters: Rc<Meters>,
    audit: Option<Recorder>,
) -> Result<PageSource, Refused> {
    let metrics_page = PageSource::default();
    if let Some(socket) = open_controller_listener(runtime, controller.config()).await? {
        let service = ControllerService::new(
            runtime.clone(),
            Rc::clone(controller),
            metrics_page.clone(),
            Rc::clone(&meters),
            audit,
        );
        controller.serve(socket, security, meters, service);
    }
    Ok(metrics_page)
}

/// Handles the requests of a controller listener.
#[derive(Debug)]
struct ControllerService {
    runtime: Runtime,
    controller: Rc<Controller>,
    /// The request of a tool that is being handled. The log names its client.
    current_request: CurrentRequest,
    names_clients: Cell<bool>,
    metrics_page: PageSource,
    /// Those of this listener.
    meters: Rc<Meters>,
    audit: Option<Recorder>,
}

impl ControllerService {
    fn new(
        runtime: Runtime,
        controller: Rc<Controller>,
        metrics_page: PageSource,
        meters: Rc<Meters>,
        audit: Option<Recorder>,
    ) -> Rc<Self> {
        Rc::new(Self {
            runtime,
            controller,
            current_request: CurrentRequest::default(),
            names_clients: Cell::default(),
            metrics_page,
            meters,
            audit,
        })
    }

    /// Lets the log name the clients that ask for changes here.
    fn name_clients(&self, handle: &ControllerHandle) {
        if self.names_clients.replace(true) {
            return;
        }
        let current = self.current_request.clone();
        handle.name_requesters(Box::new(move || Some(current.timeline()?.client.clone().into())));
        handle.audit_to(self.audit.as_ref());
    }

    /// Returns the access to the metadata. Waits a little if the controller is still starting.
    async fn started(&self, context: &mut RequestContext) -> Result<ControllerHandle, Close> {
        let until = self.runtime.now().plus(STARTED_WITHIN);
        loop {
            if let Some(handle) = self.controller.handle() {
                self.name_clients(&handle);
                // The rights of a request that came before the start are those in a cluster without ACLs.
                context.rights = self.look(|image| context.rights.with_acls(&image.security.acls));
                return Ok(handle);
            }
            if self.runtime.now() >= until {
                return Err(Close::because(
                    "this controller is waiting for the other controllers and has no metadata yet",
                ));
            }
            self.runtime.sleep(LOOK_AGAIN).await;
        }
    }
}

impl Service for ControllerService {
    type SessionState = ();

    const GROUP: TaskGroup = TaskGroup::Cluster;

    fn remove_session_state(&self, _session: &Session) -> Self::SessionState {}

    fn insert_session_state(&self, _state: Self::SessionState) {}

    fn look<T>(&self, read: impl FnOnce(&ClusterImage) -> T) -> T {
        self.controller.look_at_users(read)
    }

    fn audit(&self) -> Option<&Recorder> {
        self.audit.as_ref()
    }

    async fn handle(
        &self,
        mut context: RequestContext,
        body: BytesMut,
        _memory: &mut Reservation,
    ) -> Result<Handled, Close> {
        let body = body.freeze();
        let frame = match context.request.api.key {
            ApiKey::NodeCall => return self.controller.handle_node_call(context, body),
            ApiKey::ApiVersions => {
                let image = self.controller.handle().map(|handle| handle.image()).unwrap_or_default();
                api_versions::handle(
                    &context,
                    &image,
                    |id| id.0 == self.controller.config().node_id,
                    controller_apis::is_served,
                    body,
                )?
            }
            ApiKey::CloseConnections => {
                self.started(&mut context).await?;
                let asked = codec::decode(&context.request, body).map_err(Close::because)?;
                let close =
                    |asked| close_connections::handle_by_controller(&self.runtime, &self.meters, &context, asked);
                codec::encode(&context.request, &Box::pin(context.audited(self.audit(), asked, close)).await)
            }
            _ => {
                let handle = self.started(&mut context).await?;
                let node = MetadataAccess::of_controller(&self.runtime, self.controller.config(), &handle, &context);
                let timeline = RequestTimeline::new(*context.timeline, Stage::Handle, context.client());
                // Boxed: the futures of the handlers are large, and a connection is idle most of the time.
                let handler = Box::pin(controller_apis::handle(&node, &self.metrics_page, &context.request, body));
                self.current_request.run(&timeline, handler).await?
            }
        };
        let mut timeline = context.timeline;
        timeline.mark_now(Stage::Handle, || self.runtime.now().nanos);
        Ok(Handled::Ready(TimedResponse { frame, timeline }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::tests::{config, start_node};
    use coreline_config::{BrokerConfig, Endpoint, Listener};
    use coreline_formats::error_code::ErrorCode;
    use coreline_formats::protocol::codec::text;
    use coreline_io::sim::{SimOptions, SimWorld};
    use coreline_node::peers::{PeerError, Peers};
    use coreline_shards::Blocking;
    use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
    use kafka_protocol::messages::create_topics_request::CreatableTopic;
    use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
    use kafka_protocol::messages::{
        AlterClientQuotasRequest, ApiVersionsRequest, CreateTopicsRequest, DescribeClusterRequest,
        DescribeQuorumRequest, MetadataRequest,
    };
    use kafka_protocol::protocol::Request as CodecRequest;
    use std::sync::Arc;

    fn address(port: u16) -> Endpoint {
        Endpoint { host: "10.0.0.1".to_owned(), port }
    }

    /// A tool on another machine.
    struct Tool {
        peers: Rc<Peers>,
    }

    impl Tool {
        async fn ask<Q: CodecRequest>(&self, port: u16, version: i16, request: &Q) -> Result<Q::Response, PeerError> {
            self.peers.call(&address(port), version, request, Duration::from_secs(30)).await
        }
    }

    /// Starts a node with a controller listener, and passes a tool to `test`.
    fn with_node(test: impl AsyncFnOnce(Tool)) {
        let world = SimWorld::new(1, SimOptions::default());
        let mut config = BrokerConfig::clone(&config());
        let (name, address) = ("CONTROLLER".to_owned(), address(9093));
        config.quorum.listener = Some(Listener { name, address, advertised: None, security: Default::default() });
        let (shards, when_ready) = start_node(&world.node("broker"), Arc::new(config));
        let tool = Tool { peers: Peers::new(world.node("tool").runtime(), Blocking::inline(), "tool") };
        world.block_on(async {
            when_ready.recv_async().await.expect("the node gets ready");
            let metadata = tool.ask(9092, 12, &MetadataRequest::default()).await.expect("the broker answers");
            assert_eq!(metadata.brokers.len(), 1, "a node that is ready is fenced");
            test(tool).await;
            shards.shutdown.request();
            shards.join().await.expect("stops");
        });
    }

    #[test]
    fn a_controller_lists_what_it_serves_and_refuses_the_rest() {
        with_node(async |tool| {
            let request = ApiVersionsRequest::default().with_client_software_name(text("tool"));
            let request = request.with_client_software_version(text("1"));
            let broker = tool.ask(9092, 4, &request).await.expect("the broker answers");
            let controller = tool.ask(9093, 4, &request).await.expect("the controller answers");
            assert!(!controller.finalized_features.is_empty());
            assert_eq!(controller.finalized_features, broker.finalized_features);
            let lists = |key: ApiKey| controller.api_keys.iter().any(|api| api.api_key == key as i16);
            assert!([ApiKey::DescribeQuorum, ApiKey::CreateTopics, ApiKey::ApiVersions].into_iter().all(lists));
            assert!(![ApiKey::Metadata, ApiKey::Produce, ApiKey::NodeCall].into_iter().any(lists));
            let refused = tool.ask(9093, 12, &MetadataRequest::default()).await;
            assert!(matches!(refused, Err(PeerError::Lost(_))), "the connection is closed");
        });
    }

    #[test]
    fn a_controller_describes_the_quorum_and_the_controllers() {
        with_node(async |tool| {
            let partition = PartitionData::default().with_partition_index(0);
            let topic = TopicData::default().with_topic_name(text("__cluster_metadata").into());
            let request = DescribeQuorumRequest::default().with_topics(vec![topic.with_partitions(vec![partition])]);
            let quorum = tool.ask(9093, 2, &request).await.expect("the controller answers");
            let partition = &quorum.topics[0].partitions[0];
            let voters = partition.current_voters.iter().map(|voter| voter.replica_id.0);
            assert_eq!((partition.leader_id.0, voters.collect::<Vec<_>>()), (1, vec![1]));
            assert!(partition.high_watermark > 0 && !partition.current_voters[0].replica_directory_id.is_nil());
            let listener = &quorum.nodes[0].listeners[0];
            assert_eq!(
                (listener.name.as_str(), listener.host.as_str(), listener.port),
                ("CONTROLLER", "10.0.0.1", 9093)
            );

            let cluster = DescribeClusterRequest::default().with_endpoint_type(2);
            let found = tool.ask(9093, 1, &cluster).await.expect("the controller answers");
            let controllers = found.brokers.iter().map(|node| (node.broker_id.0, node.host.as_str(), node.port));
            assert_eq!(controllers.collect::<Vec<_>>(), [(1, "10.0.0.1", 9093)]);
            assert_eq!((found.error_code, found.controller_id.0, found.endpoint_type), (0, 1, 2));
            for (port, endpoint_type) in [(9093, 1), (9092, 2)] {
                let wrong = DescribeClusterRequest::default().with_endpoint_type(endpoint_type);
                let refused = tool.ask(port, 1, &wrong).await.expect("an answer");
                assert_eq!(refused.error_code, ErrorCode::MismatchedEndpointType.code(), "port {port}");
            }
        });
    }

    #[test]
    fn a_client_has_one_quota_at_both_listeners() {
        with_node(async |tool| {
            let client = EntityData::default().with_entity_type(text("client-id"));
            let limit = OpData::default().with_key(text("controller_mutation_rate")).with_value(1.0);
            let entry = EntryData::default().with_entity(vec![client.with_entity_name(Some(text("tool")))]);
            let request = AlterClientQuotasRequest::default().with_entries(vec![entry.with_ops(vec![limit])]);
            let altered = tool.ask(9092, 1, &request).await.expect("the broker answers");
            assert_eq!(altered.entries[0].error_code, 0);
            // The first topic takes more than what is paid for in advance.
            for (port, name, partitions, code) in
                [(9092, "a", 15, ErrorCode::None), (9093, "b", 1, ErrorCode::ThrottlingQuotaExceeded)]
            {
                let topic = CreatableTopic::default().with_name(text(name).into()).with_num_partitions(partitions);
                let topics = vec![topic.with_replication_factor(1)];
                let request = CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(10_000);
                let created = tool.ask(port, 7, &request).await.expect("an answer");
                assert_eq!(created.topics[0].error_code, code.code(), "port {port}");
            }
        });
    }

    #[test]
    fn a_topic_that_a_controller_has_created_is_known_to_the_broker() {
        with_node(async |tool| {
            let topic = CreatableTopic::default().with_name(text("t").into()).with_num_partitions(3);
            let topic = topic.with_replication_factor(1);
            let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
            let created = tool.ask(9093, 7, &request).await.expect("the controller answers");
            assert_eq!((created.topics[0].error_code, created.topics[0].num_partitions), (0, 3));
            let metadata = tool.ask(9092, 12, &MetadataRequest::default().with_topics(None)).await;
            let topic = metadata.expect("the broker answers").topics.remove(0);
            let partitions = topic.partitions.iter().map(|p| (p.error_code, p.leader_id.0));
            assert_eq!(partitions.collect::<Vec<_>>(), [(0, 1); 3]);
        });
    }
}
