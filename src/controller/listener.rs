//! The listener through which other nodes reach the metadata of this one.

use crate::Controller;
use bytes::{BufMut, Bytes};
use coreline_cluster::controller::node_messages::{self, NodeResponse};
use coreline_cluster::controller::{CommandError, NamedAddress};
use coreline_config::{ConnectionRules, ListenerId, ListenerRules, keys};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::frame::{begin_response, finish_response};
use coreline_formats::protocol::node_call::{NodeCallRequest, NodeCallResponse};
use coreline_formats::protocol::{Request, ResponseFrame, codec};
use coreline_io::{Listener, TaskGroup};
use coreline_monitoring::latency::Stage;
use coreline_node::controller_handle::CONTROLLER_SHARD;
use coreline_node::metrics::{Latencies, Meters};
use coreline_node::net::connection::ConnectionLimits;
use coreline_node::net::listener::{self, ListenerOptions, OpenListener};
use coreline_node::net::request_memory::{OverLimit, RequestMemory};
use coreline_node::net::{Close, ConnectionSlots, Handled, RequestContext, Service, TimedResponse};
use coreline_node::security::ServerSecurity;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use coreline_security::settings::ListenerSecurity;
use std::rc::Rc;
use std::sync::Arc;

/// The largest number of connections to a controller listener. Clients' connections do not count, so that they cannot
/// keep other nodes out.
const CONNECTIONS_MAX: usize = 10_000;
/// The memory for requests of other nodes. One may hold the metadata of the whole cluster: 100 MB for a million
/// partitions.
const REQUEST_BYTES: usize = 1 << 30;

/// Encodes a [`NodeCallResponse`] without a copy of the second part of its message.
fn encode_response(request: &Request, [first, second]: [Bytes; 2]) -> ResponseFrame {
    let mut buf = begin_response(request.api, 0, request.header.correlation_id, 4 + first.len());
    // A frame that is too large for its size field is not sent.
    buf.put_i32(i32::try_from(first.len() + second.len()).unwrap_or(i32::MAX));
    buf.put_slice(&first);
    finish_response(&mut buf, second.len());
    ResponseFrame { parts: [buf.freeze(), second].into_iter().filter(|part| !part.is_empty()).collect() }
}

impl Controller {
    /// Serves the controller listener, which is open as `socket`, until this node stops. `service` must pass NodeCall
    /// requests to [`Self::handle_node_call`].
    pub fn serve<V: Service>(
        self: &Rc<Self>,
        socket: Listener,
        security: Arc<ServerSecurity>,
        meters: Rc<Meters>,
        service: Rc<V>,
    ) {
        let runtime = &self.node.runtime;
        let config = self.config();
        let configured =
            config.quorum.listener.as_ref().expect("a node with a socket for it has a controller listener");
        let address = config.advertised_at(configured, socket.local_addr().port());
        self.listens_at(NamedAddress { name: configured.name.clone(), host: address.host, port: address.port });
        let limits = ConnectionLimits {
            request_bytes_max: REQUEST_BYTES,
            memory: RequestMemory::sharing(REQUEST_BYTES, OverLimit::default()),
            latencies: Rc::new(Latencies::new(CONTROLLER_SHARD.0)),
            meters,
            security,
        };
        let own =
            config.limit_of_listener(&configured.name, keys::MAX_CONNECTIONS).map_or(usize::MAX, |max| max as usize);
        let connections = CONNECTIONS_MAX.min(config.controller_connections_max).min(own);
        let per_second =
            config.limit_of_listener(&configured.name, keys::MAX_CONNECTION_CREATION_RATE).unwrap_or(u32::MAX);
        let is_guarded = configured.security != ListenerSecurity::default();
        let listeners = vec![ListenerRules { max: usize::MAX, per_second, is_guarded }];
        let windows = config.quota_windows().clients;
        let rules = ConnectionRules { listeners, windows, ..ConnectionRules::up_to(connections) };
        let options = ListenerOptions { limits, idle: None, slots: ConnectionSlots::limited(rules), mover: None };
        let listener = OpenListener { socket, id: ListenerId(0), core: None };
        // Others still need this node while it stops: its vote, and the answers to their commands.
        let stop = Rc::clone(self).has_stopped();
        let serving = listener::serve(runtime.clone(), vec![listener], service, options, stop);
        drop(runtime.spawn(TaskGroup::Cluster, "controller listener", serving));
    }

    /// Handles a message of another node.
    pub fn handle_node_call(self: &Rc<Self>, context: RequestContext, body: Bytes) -> Result<Handled, Close> {
        let RequestContext { request, mut timeline, rights, .. } = context;
        let NodeCallRequest { message } = codec::decode(&request, body).map_err(Close::because)?;
        if !rights.may(Operation::ClusterAction, Resource::Cluster) {
            let why =
                "this node is not authorized to join the cluster: grant its principal ClusterAction on the cluster";
            let refused = CommandError::new(ErrorCode::ClusterAuthorizationFailed, why);
            let message = node_messages::encode(&NodeResponse::Refused(refused), &[]);
            let frame = codec::encode(&request, &NodeCallResponse { message });
            return Ok(Handled::Ready(TimedResponse { frame, timeline }));
        }
        let (runtime, controller) = (self.node.runtime.clone(), Rc::clone(self));
        // Started now, so that commands of one node are committed together.
        let answer =
            runtime.spawn(TaskGroup::Cluster, "node call", async move { controller.answer_in_parts(message).await });
        Ok(Handled::Pending(Box::pin(async move {
            let parts = answer.await.map_err(Close::because)?;
            timeline.mark_now(Stage::Wait, || runtime.now().nanos);
            let frame = encode_response(&request, parts);
            Ok(TimedResponse { frame, timeline })
        })))
    }
}
