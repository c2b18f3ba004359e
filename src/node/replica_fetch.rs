//! ReplicaFetch: a follower asks for new records, see [`coreline_formats::protocol::replica_fetch`].

use crate::metrics::Meters;
use crate::net::{Close, Handled, RequestContext, TimedResponse};
use crate::replication::Replication;
use bytes::Bytes;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec;
use coreline_formats::protocol::replica_fetch::{ReplicaFetchPartition, ReplicaFetchRequest, STREAMING, encode};
use coreline_monitoring::latency::Stage;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use coreline_shards::ShardId;
use std::rc::Rc;

pub(crate) fn handle(replication: &Rc<Replication>, context: RequestContext, body: Bytes) -> Result<Handled, Close> {
    let RequestContext { request, session, mut timeline, rights, .. } = context;
    let shard = replication.shard();
    if let Err(error) = rights.check(Operation::ClusterAction, Resource::Cluster) {
        let frame = encode(&request, error, Vec::new());
        return Ok(Handled::Ready(TimedResponse { frame, timeline }));
    }
    let fetch: ReplicaFetchRequest = codec::decode(&request, body).map_err(Close::because)?;
    let home = u16::try_from(fetch.core).map(ShardId).map_err(Close::because)?;
    if home != shard.id {
        let exists = usize::from(home.0) < shard.shards;
        let error = if exists {
            // The connection moves there, and the follower begins its session again.
            session.borrow_mut().home = Some(home);
            ErrorCode::NotCoordinator
        } else {
            // The follower does not know yet that this node has fewer cores, and must not ask again at once.
            ErrorCode::NotLeaderOrFollower
        };
        let frame = encode(&request, error, Vec::new());
        return Ok(Handled::Ready(TimedResponse { frame, timeline }));
    }
    let peer = session.borrow().peer;
    let serving = replication.serve(fetch, request.header.api_version >= STREAMING, peer);
    let replication = Rc::clone(replication);
    Ok(Handled::Pending(Box::pin(async move {
        let served = serving.await;
        let shard = replication.shard();
        timeline.mark_now(Stage::Wait, || shard.runtime.now().nanos);
        let (error, mut partitions) =
            served.map_or_else(|error| (error, Vec::new()), |partitions| (ErrorCode::None, partitions));
        if replication.notice_missed_checks() {
            partitions.push((ReplicaFetchPartition::stall_notice(), Vec::new()));
        }
        let sent = partitions.iter().flat_map(|(_, records)| records).map(Bytes::len).sum();
        Meters::add(&shard.meters.replicated_bytes, sent);
        Ok(TimedResponse { frame: encode(&request, error, partitions), timeline })
    })))
}
