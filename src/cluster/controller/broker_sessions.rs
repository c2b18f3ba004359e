//! Which brokers are alive, as the active controller sees it. Nothing of this is stored: a new controller gives every
//! broker a whole session before it fences one.

use super::image::{ClusterImage, Member};
use coreline_formats::cold::Gather;
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_formats::log::journal::salvage::LogEnd;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// What a broker tells the active controller about its disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum DiskState {
    /// Writes are refused: others should lead.
    Full,
    /// It was full a moment ago, or the broker has not told anything yet. Leadership stays where it is.
    InDoubt,
    /// The broker may get partitions to lead.
    #[default]
    HasRoom,
}

/// When the controller last heard of each broker. Times are those of the controller's monotonic clock.
#[derive(Clone, Debug)]
pub struct Sessions {
    timeout: Duration,
    heard: BTreeMap<BrokerId, Duration>,
    /// Brokers that have registered, or sent a heartbeat, since this controller has started. An accepted connection proves
    /// nothing: it may be that of a proxy, or of the next process, which looks whether its port is free.
    seen: BTreeSet<BrokerId>,
    /// The brokers to which the controller holds a connection, and whether a heartbeat has arrived since it was opened.
    connected: BTreeMap<BrokerId, bool>,
    lacking: BTreeMap<BrokerId, LackingBroker>,
    /// What the last heartbeats have told since this node became the active controller.
    disks: BTreeMap<BrokerId, DiskState>,
    /// The epochs of the registrations whose processes have begun a controlled shutdown.
    shutting_down: BTreeMap<BrokerId, i64>,
}

/// A broker that may lack records, and has sent no heartbeat since it said so.
#[derive(Clone, Debug)]
struct LackingBroker {
    /// The epoch of its registration.
    epoch: i64,
    /// When the controller last heard that.
    heard: Duration,
    /// The partitions whose records it may lack.
    partitions: BTreeSet<PartitionId>,
    /// How far its logs reach, if it waits with a salvaged journal until others can lead.
    log_ends: BTreeMap<PartitionId, LogEnd>,
}

impl Sessions {
    /// Creates the state of a controller that has not heard of any broker. `timeout` is `broker.session.timeout.ms`.
    pub fn new(timeout: Duration) -> Self {
        let (heard, connected, lacking) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        let (disks, shutting_down) = (BTreeMap::new(), BTreeMap::new());
        Self { timeout, heard, seen: BTreeSet::new(), connected, lacking, disks, shutting_down }
    }

    /// Begins a session for every broker of the cluster: this node has become the active controller.
    pub fn begin(&mut self, image: &ClusterImage, now: Duration) {
        self.heard = image.brokers.keys().map(|id| (*id, now)).gather();
        self.lacking.clear();
        self.disks.clear();
    }

    /// Notes that a broker is alive.
    pub fn heard(&mut self, id: BrokerId, now: Duration) {
        self.heard.insert(id, now);
        self.seen.insert(id);
    }

    /// Returns true if a broker may have ended before this controller has started, although the metadata say that it
    /// serves: after a power loss of all nodes, it may never come back.
    pub fn may_have_ended(&self, id: BrokerId) -> bool {
        !self.seen.contains(&id)
    }

    /// Notes that a heartbeat has just arrived, from the process that has registered last.
    pub fn heartbeat(&mut self, id: BrokerId, now: Duration) {
        self.heard(id, now);
        self.lacking.remove(&id);
        if let Some(has_come) = self.connected.get_mut(&id) {
            *has_come = true;
        }
    }

    /// Notes what the heartbeat of a broker tells about its disk.
    pub fn heard_of_disk(&mut self, id: BrokerId, disk: DiskState) {
        self.disks.insert(id, disk);
    }

    /// Returns what is known of the disk of a broker.
    pub fn disk_of(&self, id: BrokerId) -> DiskState {
        self.disks.get(&id).copied().unwrap_or(DiskState::InDoubt)
    }

    /// Notes that a broker may lack records of these partitions, and how far its logs reach if it waits with a salvaged
    /// journal until others can lead. `epoch` is that of its registration.
    pub fn lacks(
        &mut self,
        (id, epoch): (BrokerId, i64),
        partitions: &[PartitionId],
        log_ends: &[(PartitionId, LogEnd)],
        now: Duration,
    ) {
        let (partitions, log_ends) = (partitions.iter().copied().gather(), log_ends.iter().copied().gather());
        self.lacking.insert(id, LackingBroker { epoch, heard: now, partitions, log_ends });
    }

    /// Returns true if a broker that does not serve clients may do so soon, with all its records of a partition: its session
    /// goes on, as after a registration, and it has not said that it lacks some.
    pub fn may_serve_soon(&self, id: BrokerId, partition: PartitionId, now: Duration) -> bool {
        let lacks = self.lacking.get(&id).is_some_and(|broker| broker.partitions.contains(&partition));
        self.is_alive(id, now) && !lacks
    }

    /// Returns how far the log of a partition reaches on a broker that waits with a salvaged journal. `None` if the broker
    /// does not wait, or another process has registered since.
    pub fn salvaged_end(&self, (id, epoch): (BrokerId, i64), partition: PartitionId, now: Duration) -> Option<LogEnd> {
        let waits = |broker: &&LackingBroker| broker.epoch == epoch && now.saturating_sub(broker.heard) < self.timeout;
        self.lacking.get(&id).filter(waits)?.log_ends.get(&partition).copied()
    }

    /// Notes that a connection to a broker was opened.
    pub fn connected(&mut self, id: BrokerId) {
        self.connected.insert(id, false);
    }

    /// Notes that the connection to a broker was closed.
    pub fn disconnected(&mut self, id: BrokerId) {
        self.connected.remove(&id);
    }

    /// Returns true if the process that has registered last has certainly not ended: the system would have closed its
    /// connection. The next process of the broker may accept one before it registers, but sends no heartbeats then.
    pub fn is_running(&self, id: BrokerId) -> bool {
        self.connected.get(&id) == Some(&true)
    }

    /// Notes that a broker has stopped.
    pub fn stopped(&mut self, id: BrokerId) {
        self.heard.remove(&id);
    }

    /// Notes that the process that has registered with this epoch has begun a controlled shutdown.
    pub fn shuts_down(&mut self, (id, epoch): (BrokerId, i64)) {
        self.stopped(id);
        self.shutting_down.insert(id, epoch);
    }

    /// Returns true if that process never serves again. A heartbeat that says otherwise was delayed by the network.
    pub fn is_shutting_down(&self, (id, epoch): (BrokerId, i64)) -> bool {
        self.shutting_down.get(&id) == Some(&epoch)
    }

    /// Returns true if the controller has heard of the broker within its session.
    pub fn is_alive(&self, id: BrokerId, now: Duration) -> bool {
        self.heard.get(&id).is_some_and(|heard| now.saturating_sub(*heard) < self.timeout)
    }

    /// Returns when the controller last heard of a broker, or began its session.
    pub fn last_heard(&self, id: BrokerId) -> Option<Duration> {
        self.heard.get(&id).copied()
    }

    /// Returns true if this process has registered already. It registers again if the answer was lost, and must not get
    /// another epoch while it uses the first one.
    pub fn has_registered(image: &ClusterImage, id: BrokerId, member: &Member) -> bool {
        let known = image.brokers.get(&id).and_then(|broker| broker.member.as_ref());
        known.is_some_and(|known| known.incarnation == member.incarnation)
    }

    /// Returns the brokers to fence, with the epochs of their registrations: clients are still sent to them.
    pub fn expired(&self, image: &ClusterImage, now: Duration) -> Vec<(BrokerId, i64)> {
        let serving = image.brokers.iter().filter(|(_, broker)| !broker.fenced);
        serving.filter(|(id, _)| !self.is_alive(**id, now)).map(|(id, broker)| (*id, broker.epoch)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::MetadataRecord;
    use coreline_formats::ids::PartitionIndex;
    use uuid::Uuid;

    #[test]
    fn a_silent_broker_is_fenced_after_its_session() {
        let second = Duration::from_secs;
        let mut image = ClusterImage::default();
        for id in 1..=3 {
            let (id, member) = (BrokerId(id), Some(Member::default()));
            let (host, port) = ("h".to_owned(), 1);
            image.apply(&MetadataRecord::BrokerRegistered { id, host, port, rack: None, epoch: 7, member });
            image.apply(&MetadataRecord::BrokerFenced { id, fenced: id == BrokerId(3) });
        }
        let mut sessions = Sessions::new(second(9));
        assert_eq!(sessions.expired(&image, second(0)).len(), 2, "nobody was heard of");
        sessions.begin(&image, second(100));
        assert!(sessions.expired(&image, second(108)).is_empty());
        sessions.heard(BrokerId(2), second(105));
        assert_eq!(sessions.expired(&image, second(109)), [(BrokerId(1), 7)], "3 is fenced already");
        assert!(sessions.is_alive(BrokerId(2), second(113)) && !sessions.is_alive(BrokerId(2), second(114)));
        sessions.stopped(BrokerId(2));
        assert!(!sessions.is_alive(BrokerId(2), second(105)));
    }

    /// A node that was a cluster of its own may be only a controller now.
    #[test]
    fn a_broker_that_has_never_joined_the_cluster_is_fenced_too() {
        let (id, host, mut image) = (BrokerId(1), "h".to_owned(), ClusterImage::default());
        image.apply(&MetadataRecord::BrokerRegistered { id, host, port: 1, rack: None, epoch: 7, member: None });
        let sessions = Sessions::new(Duration::from_secs(9));
        assert_eq!(sessions.expired(&image, Duration::ZERO), [(id, 7)]);
    }

    #[test]
    fn a_broker_may_have_ended_until_it_is_heard() {
        let mut image = ClusterImage::default();
        for id in [1, 2, 3].map(BrokerId) {
            let (host, member) = ("h".to_owned(), Some(Member::default()));
            image.apply(&MetadataRecord::BrokerRegistered { id, host, port: 1, rack: None, epoch: 7, member });
        }
        let mut sessions = Sessions::new(Duration::from_secs(9));
        sessions.begin(&image, Duration::ZERO);
        let in_doubt = |sessions: &Sessions| [1, 2, 3].map(|id| sessions.may_have_ended(BrokerId(id)));
        sessions.heard(BrokerId(1), Duration::ZERO);
        sessions.connected(BrokerId(2));
        assert_eq!(in_doubt(&sessions), [false, true, true], "a proxy may have accepted the connection");
        sessions.heartbeat(BrokerId(2), Duration::ZERO);
        assert_eq!(in_doubt(&sessions), [false, false, true]);
    }

    #[test]
    fn a_heartbeat_proves_that_the_process_behind_a_connection_has_registered() {
        let (id, now) = (BrokerId(1), Duration::from_secs(1));
        let mut sessions = Sessions::new(now);
        sessions.heartbeat(id, now);
        assert!(!sessions.is_running(id), "there is no connection");
        sessions.connected(id);
        sessions.heard(id, now);
        sessions.begin(&ClusterImage::default(), now);
        assert!(!sessions.is_running(id), "it may be the next process");
        sessions.heartbeat(id, now);
        assert!(sessions.is_running(id) && !sessions.is_running(BrokerId(2)));
        sessions.disconnected(id);
        assert!(!sessions.is_running(id));
    }

    #[test]
    fn a_salvaged_broker_waits_while_it_says_so() {
        let (id, partition, second) = (BrokerId(1), PartitionId::default(), Duration::from_secs);
        let mut sessions = Sessions::new(second(9));
        let found = |sessions: &Sessions, epoch, now| sessions.salvaged_end((id, epoch), partition, second(now));
        for begins_again in [false, true] {
            sessions.lacks((id, 7), &[partition], &[(partition, LogEnd::default())], second(100));
            assert_eq!(found(&sessions, 7, 108), Some(LogEnd::default()));
            assert_eq!(found(&sessions, 7, 109), None, "it may have ended");
            assert_eq!(found(&sessions, 8, 100), None, "it has started again");
            match begins_again {
                false => sessions.heartbeat(id, second(101)),
                true => sessions.begin(&ClusterImage::default(), second(101)),
            }
            assert_eq!(found(&sessions, 7, 101), None);
        }
    }

    #[test]
    fn a_broker_may_serve_soon_while_its_session_goes_on_and_it_lacks_nothing() {
        let (id, second) = (BrokerId(1), Duration::from_secs);
        let partitions = [0, 1].map(|index| PartitionId { index: PartitionIndex(index), ..PartitionId::default() });
        let mut sessions = Sessions::new(second(9));
        let found = |sessions: &Sessions, now| partitions.map(|it| sessions.may_serve_soon(id, it, second(now)));
        assert_eq!(found(&sessions, 1), [false, false], "nobody has heard of it");
        sessions.heard(id, second(1));
        assert_eq!([found(&sessions, 9), found(&sessions, 10)], [[true, true], [false, false]]);
        sessions.lacks((id, 7), &partitions[..1], &[], second(2));
        assert_eq!(found(&sessions, 9), [false, true]);
    }

    #[test]
    fn a_disk_is_in_doubt_until_its_broker_is_heard() {
        let (id, mut sessions) = (BrokerId(1), Sessions::new(Duration::from_secs(9)));
        assert_eq!(sessions.disk_of(id), DiskState::InDoubt);
        sessions.heard_of_disk(id, DiskState::HasRoom);
        assert_eq!(sessions.disk_of(id), DiskState::HasRoom);
        sessions.begin(&ClusterImage::default(), Duration::ZERO);
        assert_eq!(sessions.disk_of(id), DiskState::InDoubt, "that may be long ago");
    }

    #[test]
    fn a_process_registers_once() {
        let mut image = ClusterImage::default();
        let process = |n: u128| Member { incarnation: Uuid::from_u128(n), ..Member::default() };
        let (host, port, member) = ("h".to_owned(), 1, Some(process(1)));
        image.apply(&MetadataRecord::BrokerRegistered { id: BrokerId(1), host, port, rack: None, epoch: 7, member });
        let registered = |id: i32, n: u128| Sessions::has_registered(&image, BrokerId(id), &process(n));
        assert_eq!([registered(1, 1), registered(1, 2), registered(2, 1)], [true, false, false]);
    }
}
