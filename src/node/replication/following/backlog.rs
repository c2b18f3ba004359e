//! Moves partitions to the connection for backlogs, and back. [`coreline_cluster::replication::backlog`] decides, and
//! `keeping_up` drives that connection, too.

use super::{Fetcher, Follower, Purpose, Terms};
use crate::peers::Connection;
use crate::replication::common::{LeaderCore, is_in_sync};
use coreline_cluster::replication::backlog::ANY_LAG;
use coreline_cluster::replication::following::LogEnd;
use coreline_formats::ids::PartitionId;
use coreline_formats::protocol::replica_fetch::STREAMING;
use std::rc::Rc;

/// Added to the number of the core in the number of a session. No machine has so many cores.
const SESSIONS_FROM: i32 = 1 << 15;
/// The longest time for which the leader may wait with a response. Partitions leave only when one arrives.
const WAIT_MS_MAX: i32 = 500;

impl Follower {
    /// Returns true if a partition can be fetched on the connection for backlogs.
    pub(super) fn can_stream(&self, id: PartitionId) -> bool {
        !self.with_gaps.borrow().contains(&id)
    }

    /// Fetches a partition from this position on, on the connection for backlogs.
    pub(super) fn stream_backlog(self: &Rc<Self>, id: PartitionId, leader: LeaderCore, end: LogEnd) {
        let fetcher = self.fetcher(leader, Purpose::Backlog);
        fetcher.following.borrow_mut().put(id, end);
        fetcher.backlog.borrow_mut().put(id, self.now());
        fetcher.joined.notify_all();
    }

    /// Hands the partitions that no longer belong on this connection to the others, and returns them.
    pub(super) fn release_backlog(self: &Rc<Self>, fetcher: &Fetcher) -> Vec<PartitionId> {
        let is_awaited = |id| is_in_sync(&self.shard, id, self.shard.node_id());
        let leaving = fetcher.backlog.borrow_mut().take_leaving(self.now(), is_awaited);
        for id in &leaving {
            let end = fetcher.following.borrow().get(*id).expect("a partition with a backlog is fetched");
            fetcher.remove(*id);
            self.begin(*id, fetcher.leader, end, Purpose::KeepUp);
        }
        leaving
    }

    /// Replaces the session of a connection without partitions by an empty one. The leader would otherwise go on expecting
    /// acknowledgements on it, and take this follower for a slow one when it judges the others.
    pub(super) async fn end_backlog_session(&self, fetcher: &Fetcher, connection: &Connection) {
        fetcher.following.borrow_mut().begin();
        let terms = Terms { max_wait_ms: 0, ..self.backlog_terms(0) };
        // A leader that does not get this ends the session by itself, later.
        let _ = self.request(fetcher, connection, STREAMING, terms).await;
    }

    pub(super) fn backlog_terms(&self, max_bytes: i32) -> Terms {
        Terms {
            session: SESSIONS_FROM + i32::from(self.shard.id.0),
            max_wait_ms: self.settings.wait_ms.min(WAIT_MS_MAX),
            max_bytes,
            lag_bytes_max: ANY_LAG,
        }
    }
}
