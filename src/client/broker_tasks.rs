//! The requests that give one broker a task. Only Coreline knows them.

use super::topic_changes::Mode;
use super::{Admin, call_coreline};
use coreline_connection::ClientResult;
use coreline_formats::Error;
use coreline_formats::protocol::{
    close_connections::{self, CloseConnectionsRequest, CloseConnectionsResponse},
    compact_topic::{CompactTopicRequest, CompactTopicResponse},
    discard_unreadable::{DiscardUnreadableRequest, DiscardUnreadableResponse},
    move_partition::{MovePartitionRequest, MovePartitionResponse},
    scrub::{self, ScrubRequest, ScrubResponse},
    self_test::{SelfTestRequest, SelfTestResponse, Step},
};

impl Admin<'_> {
    /// Begins to compact replicas, or only asks for the progress. The caller checks the error code.
    pub fn compact(&mut self, topic: &str, indexes: &[i32], begin: bool) -> Result<CompactTopicResponse, Error> {
        let request = CompactTopicRequest { topic: topic.to_owned(), partitions: indexes.to_vec(), begin };
        call_coreline(self.client, &request)
    }

    /// Begins to verify the replicas of a topic or of all topics, or only asks for the progress.
    pub fn scrub(&mut self, topic: Option<&str>, begin: bool) -> ClientResult<ScrubResponse> {
        self.client.call_version(&ScrubRequest::new(topic.unwrap_or_default(), -1, begin), scrub::VERSION)
    }

    /// Lists the cores of one partition or of all, after a move if there is a `to_core`. The caller checks the error code.
    pub fn move_partition(
        &mut self,
        topic: Option<&str>,
        partition: Option<i32>,
        to_core: Option<u16>,
    ) -> Result<MovePartitionResponse, Error> {
        let request = MovePartitionRequest {
            topic: topic.map(str::to_owned),
            partition: partition.unwrap_or(-1),
            to_core: to_core.map_or(-1, i32::from),
        };
        call_coreline(self.client, &request)
    }

    /// Deletes the records of a group or transactional id that a coordinator cannot decode, or those without an id.
    pub fn discard_unreadable(
        &mut self,
        of_transactions: bool,
        id: Option<String>,
        mode: Mode,
    ) -> ClientResult<DiscardUnreadableResponse> {
        let validate_only = mode == Mode::ValidateOnly;
        self.client.call_version(&DiscardUnreadableRequest { of_transactions, id, validate_only }, 0)
    }

    pub fn close_connections(&mut self, user: &str, mode: Mode) -> ClientResult<CloseConnectionsResponse> {
        let request = CloseConnectionsRequest::new(&format!("User:{user}"), mode == Mode::ValidateOnly);
        self.client.call_version(&request, close_connections::VERSION)
    }

    pub fn self_test(&mut self, step: Step, target: i32, duration_ms: i32) -> ClientResult<SelfTestResponse> {
        let request = SelfTestRequest { step: step as i8, target, duration_ms, ..SelfTestRequest::default() };
        self.client.call_version(&request, 0)
    }
}
