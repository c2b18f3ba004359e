//! The connections on which followers fetch from this shard.

use super::common::LeaderCore;
use crate::Shard;
use coreline_cluster::replication::backlog::ANY_LAG;
use coreline_cluster::replication::session::FetchSession;
use coreline_cluster::stalls::slow_follower_detection::Acknowledgements;
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_formats::protocol::replica_fetch::ReplicaFetchRequest;
use coreline_io::sync::Notify;
use std::cell::{Cell, Ref, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

/// A session counts as in use for this long after a request. Sessions are counted again after a tenth of this time.
const LIVE_FOR: Duration = Duration::from_secs(10);

/// A connection of a follower.
pub(super) struct FollowerSession {
    /// The follower, and the epoch of its registration.
    pub(super) follower: (BrokerId, i64),
    /// The follower's disk that this connection is for.
    pub(super) disk: i32,
    /// The follower's end of the connection.
    peer: SocketAddr,
    pub(super) session: RefCell<FetchSession>,
    /// Partitions that wait until this leader's throttle has room.
    pub(super) throttled: RefCell<Vec<PartitionId>>,
    pub(super) woken: Notify,
    /// The number of the newest request. An older one does not wait any more.
    pub(super) newest: Cell<i32>,
    over: Cell<bool>,
    /// True for the connections that fetch new records; false for the one that catches up.
    pub(super) keeps_up: bool,
    /// True for the connection for backlogs, which a follower has only now and then.
    is_for_backlog: bool,
    /// When the newest request arrived.
    pub(super) heard: Cell<Duration>,
    pub(super) acknowledgements: RefCell<Acknowledgements>,
    /// A partition that waited for this connection when it was last overdue.
    pub(super) awaited_in: Cell<Option<PartitionId>>,
}

impl FollowerSession {
    pub(super) fn is_over(&self) -> bool {
        self.over.get()
    }

    /// Returns true if the follower fetches a partition on this connection.
    pub(super) fn fetches(&self, id: PartitionId) -> bool {
        !self.is_over() && self.session.borrow().contains(id)
    }

    /// Notes that a partition has records. Returns true if the follower may be waiting for them.
    pub(super) fn has_records(&self, id: PartitionId, is_light: bool) -> bool {
        let mut session = self.session.borrow_mut();
        if is_light { session.has_light_records(id) } else { session.has_records(id) }
    }

    pub(super) fn has_offsets(&self, id: PartitionId) {
        self.session.borrow_mut().has_offsets(id);
    }

    pub(super) fn wake(&self) {
        self.woken.notify_all();
    }
}

/// The connections of all followers.
#[derive(Default)]
pub(super) struct Sessions {
    /// By the follower and its own number.
    all: RefCell<BTreeMap<(BrokerId, i32), Rc<FollowerSession>>>,
    /// How many of them were in use when they were last counted, and when that was.
    live: Cell<Option<(usize, Duration)>>,
}

impl Sessions {
    pub(super) fn all(&self) -> Ref<'_, BTreeMap<(BrokerId, i32), Rc<FollowerSession>>> {
        self.all.borrow()
    }

    /// Notes that a request of `peer` has arrived, and ends the wait of the one before. Returns its connection, if it has one.
    /// `streams` applies to a new session.
    pub(super) fn arrived(
        &self,
        shard: &Shard,
        request: &ReplicaFetchRequest,
        streams: bool,
        peer: SocketAddr,
    ) -> Option<Rc<FollowerSession>> {
        let key = (BrokerId(request.replica), request.session);
        let is_known = shard.image().brokers.contains_key(&key.0);
        let mut sessions = self.all.borrow_mut();
        if request.number == 0 && is_known {
            let serving = Rc::new(FollowerSession {
                follower: (key.0, request.replica_epoch),
                disk: request.session >> LeaderCore::DISK_SHIFT,
                peer,
                session: RefCell::new(FetchSession::new(streams)),
                throttled: RefCell::default(),
                woken: Notify::default(),
                newest: Cell::new(0),
                over: Cell::new(false),
                keeps_up: request.lag_bytes_max >= 0,
                is_for_backlog: request.lag_bytes_max == ANY_LAG,
                heard: Cell::default(),
                acknowledgements: RefCell::default(),
                awaited_in: Cell::default(),
            });
            self.live.set(None);
            if let Some(before) = sessions.insert(key, serving) {
                before.over.set(true);
                before.wake();
            }
        }
        // A late request of an earlier connection must not take part: the follower would not see what it is answered.
        let serving = sessions.get(&key).filter(|serving| serving.peer == peer).cloned();
        drop(sessions);
        if let Some(serving) = &serving {
            serving.heard.set(shard.runtime.now().since_start());
            serving.newest.set(request.number);
            serving.wake();
        }
        serving
    }

    /// Returns the number of connections on which followers fetch from this shard.
    pub(super) fn live(&self, now: Duration) -> usize {
        let recent = self.live.get().filter(|(_, counted)| now < *counted + LIVE_FOR / 10);
        let live = recent.unwrap_or_else(|| (self.count_live(now), now));
        self.live.set(Some(live));
        live.0
    }

    /// Counts the sessions in use, and ends the others that are for backlogs. A follower that has crashed may never replace such
    /// a session. The acknowledgements that it seems to owe there would hide the stalls of other followers.
    fn count_live(&self, now: Duration) -> usize {
        let is_live = |serving: &FollowerSession| now < serving.heard.get() + LIVE_FOR;
        let mut all = self.all.borrow_mut();
        for (_, left) in all.extract_if(.., |_, serving| serving.is_for_backlog && !is_live(serving)) {
            left.over.set(true);
            left.wake();
        }
        all.values().filter(|serving| is_live(serving)).count()
    }
}
