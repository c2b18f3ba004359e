//! The heartbeat of a member of a Streams group. Its topology has one task for each partition, so the member works, and is
//! checked, as one of a consumer group is.

use crate::client::{Connection, Lost};
use crate::consumer_member::Beat;
use crate::groups::{Member, TOPIC, group_id, rebalance_ms};
use crate::producer::REQUEST_TIMEOUT;
use crate::world::fail;
use bytes::{Bytes, BytesMut};
use coreline_formats::protocol::ApiKey;
use coreline_formats::protocol::share::client::Body;
use coreline_formats::protocol::streams_group::{HeartbeatRequest, Subtopology, TaskIds, Topology};
use coreline_formats::protocol::wire::{DecodeError, Reader};
use kafka_protocol::protocol::{Decodable, Encodable};

const SUBTOPOLOGY: &str = "0";

type Request = Body<{ ApiKey::StreamsGroupHeartbeat as i16 }, 0, 2>;

impl Member {
    /// Sends a heartbeat; with all its fields if it `has` a list of partitions.
    pub(crate) async fn beat_as_streams(&self, connection: &Connection, has: Option<Vec<i32>>) -> Result<Beat, Lost> {
        let mut request = HeartbeatRequest {
            group_id: group_id().as_str().into(),
            member_id: self.id.as_str().into(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: -1,
            ..HeartbeatRequest::default()
        };
        if let Some(partitions) = has {
            let tasks = (!partitions.is_empty()).then(|| TaskIds { subtopology_id: SUBTOPOLOGY.into(), partitions });
            request.active_tasks = Some(Vec::from_iter(tasks));
            (request.standby_tasks, request.warmup_tasks) = (Some(Vec::new()), Some(Vec::new()));
            (request.rebalance_timeout_ms, request.process_id) =
                (rebalance_ms(&self.world), Some(self.name.as_str().into()));
        }
        if self.epoch == 0 {
            let (subtopology_id, source_topics) = (SUBTOPOLOGY.into(), vec![TOPIC.into()]);
            let subtopologies = vec![Subtopology { subtopology_id, source_topics, ..Subtopology::default() }];
            request.topology = Some(Topology { epoch: 0, subtopologies });
        }
        let mut bytes = BytesMut::new();
        request.encode(&mut bytes);
        let request = Request::decode(&mut bytes.freeze(), 0).expect("any bytes are a body");
        let mut bytes = BytesMut::new();
        connection.call(0, &request, REQUEST_TIMEOUT).await?.encode(&mut bytes, 0).expect("a body is bytes");
        Ok(read(&bytes.freeze()).unwrap_or_else(|error| fail(format!("{connection:?}: a Streams heartbeat: {error}"))))
    }
}

/// Reads a response up to its active tasks.
fn read(body: &Bytes) -> Result<Beat, DecodeError> {
    let mut r = Reader::new(body);
    r.i32("throttle time")?;
    let error_code = r.i16("error code")?;
    r.nullable_string(true, "error message")?;
    r.string(true, "member id")?;
    let member_epoch = r.i32("member epoch")?;
    r.take(12, "intervals and recovery lag")?;
    for _ in 0..r.nullable_array(true, "status")?.unwrap_or(0) {
        r.i8("status code")?;
        r.string(true, "status detail")?;
        r.skip_tags(true)?;
    }
    let subtopologies = r.nullable_array(true, "active tasks")?;
    let mut partitions = Vec::new();
    for _ in 0..subtopologies.unwrap_or(0) {
        r.string(true, "subtopology")?;
        partitions.extend(r.i32s(true, "partitions")?);
        r.skip_tags(true)?;
    }
    Ok(Beat { error_code, member_epoch, assignment: subtopologies.map(|_| partitions) })
}
