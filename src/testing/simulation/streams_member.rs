//! The heartbeat of a member of a Streams group. Its topology has one task for each partition, so the member works, and is
//! checked, as one of a consumer group is.

use crate::client::{Connection, Lost};
use crate::consumer_member::Beat;
use crate::groups::{Member, TOPIC, group_id, rebalance_ms};
use crate::producer::REQUEST_TIMEOUT;
use coreline_formats::protocol::codec::text;
use kafka_protocol::messages::StreamsGroupHeartbeatRequest;
use kafka_protocol::messages::streams_group_heartbeat_request::{Subtopology, TaskIds, Topology};

const SUBTOPOLOGY: &str = "0";

impl Member {
    /// Sends a heartbeat; with all its fields if it `has` a list of partitions.
    pub(crate) async fn beat_as_streams(&self, connection: &Connection, has: Option<Vec<i32>>) -> Result<Beat, Lost> {
        let mut request = StreamsGroupHeartbeatRequest::default()
            .with_group_id(group_id())
            .with_member_id(text(&self.id))
            .with_member_epoch(self.epoch);
        if let Some(partitions) = has {
            let tasks = TaskIds::default().with_subtopology_id(text(SUBTOPOLOGY)).with_partitions(partitions);
            request.active_tasks = Some(if tasks.partitions.is_empty() { Vec::new() } else { vec![tasks] });
            (request.standby_tasks, request.warmup_tasks) = (Some(Vec::new()), Some(Vec::new()));
            (request.rebalance_timeout_ms, request.process_id) = (rebalance_ms(&self.world), Some(text(&self.name)));
        }
        if self.epoch == 0 {
            let subtopology = Subtopology::default().with_subtopology_id(text(SUBTOPOLOGY));
            let subtopologies = vec![subtopology.with_source_topics(vec![text(TOPIC).into()])];
            request.topology = Some(Topology::default().with_subtopologies(subtopologies));
        }
        let response = connection.call(0, &request, REQUEST_TIMEOUT).await?;
        let assignment = response.active_tasks.map(|all| all.into_iter().flat_map(|tasks| tasks.partitions).collect());
        Ok(Beat { error_code: response.error_code, member_epoch: response.member_epoch, assignment })
    }
}
