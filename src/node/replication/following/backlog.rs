//! Ends the stay of partitions on the connection for backlogs. [`coreline_cluster::replication::backlog`] decides, and
//! `keeping_up` drives that connection, too.

use super::states::FollowState;
use super::{Fetcher, Follower, Purpose, RequestOptions};
use crate::peers::Connection;
use crate::replication::common::is_in_sync;
use coreline_cluster::replication::backlog::ANY_LAG;
use coreline_formats::ids::PartitionId;
use coreline_formats::protocol::replica_fetch::STREAMING;
use std::rc::Rc;

/// Added to the number of the core in the number of a session. No machine has so many cores.
const SESSIONS_FROM: i32 = 1 << 15;
/// The longest time for which the leader may wait with a response. Partitions leave only when one arrives.
const WAIT_MS_MAX: i32 = 500;

impl Follower {
    /// Hands the partitions that no longer belong on this connection to the others, and returns them.
    pub(super) fn release_backlog(self: &Rc<Self>, fetcher: &Fetcher) -> Vec<PartitionId> {
        let is_awaited = |id| is_in_sync(&self.shard, id, self.shard.node_id());
        let leaving = fetcher.backlog.borrow_mut().take_leaving(self.now(), is_awaited);
        for id in &leaving {
            let end = fetcher.following.borrow().get(*id).expect("a partition with a backlog is fetched");
            self.begin(*id, fetcher.leader, FollowState::Fetched(Purpose::Backlog), end, Purpose::KeepUp);
        }
        leaving
    }

    /// Replaces the session of a connection without partitions by an empty one. The leader would otherwise go on expecting
    /// acknowledgements on it, and take this follower for a slow one when it judges the others.
    pub(super) async fn end_backlog_session(&self, fetcher: &Fetcher, connection: &Connection) {
        fetcher.following.borrow_mut().begin();
        let options = RequestOptions { max_wait_ms: 0, ..self.backlog_options(0) };
        // A leader that does not get this ends the session by itself, later.
        let _ = self.request(fetcher, connection, STREAMING, options).await;
    }

    pub(super) fn backlog_options(&self, max_bytes: i32) -> RequestOptions {
        RequestOptions {
            session: SESSIONS_FROM + i32::from(self.shard.id.0),
            max_wait_ms: self.settings.wait_ms.min(WAIT_MS_MAX),
            max_bytes,
            lag_bytes_max: ANY_LAG,
        }
    }
}
