//! Who follows the leader of the metadata quorum, and how far they are, as the leader sees it. Nothing of this is
//! stored.

use super::features::SupportedLevels;
use super::node_messages::{Follower, Observer};
use super::voters::Voter;
use coreline_formats::cold::Gather;
use coreline_formats::ids::BrokerId;
use std::collections::BTreeMap;
use std::time::Duration;

/// A voter that is silent for so long is gone: a new directory of its node may take its place. Voters answer the
/// leader's heartbeats several times a second.
const VOTER_GONE: Duration = Duration::from_secs(3);
/// An observer that has not asked for so long is gone. Until then, operators see how far it is behind, as in Kafka.
const OBSERVER_GONE: Duration = Duration::from_secs(300);
/// An observer may vote if it had everything so short a time ago.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(2);

/// A time by the leader's monotonic clock, and the same one in milliseconds since the Unix epoch, for people.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Moment {
    /// By the monotonic clock.
    pub monotonic: Duration,
    /// By the wall clock.
    pub wall_ms: i64,
}

/// How far a node was when it asked for metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// Index of the last entry that is on its disk.
    pub stored: u64,
    /// Index of the last entry that was committed.
    pub committed: u64,
}

#[derive(Clone, Copy, Debug)]
struct SeenVoter {
    heard: Moment,
    /// When it last had everything that was committed.
    caught_up: Option<Moment>,
}

#[derive(Clone, Debug)]
struct SeenObserver {
    observer: Observer,
    progress: Progress,
    heard: Moment,
    caught_up: Option<Moment>,
}

/// The nodes that follow the leader.
#[derive(Clone, Debug, Default)]
pub struct Followers {
    /// When this node became the leader.
    since: Duration,
    voters: BTreeMap<u64, SeenVoter>,
    observers: BTreeMap<u64, SeenObserver>,
}

impl Followers {
    /// Forgets everything: this node has become the leader. Voters get time to answer.
    pub fn begin(&mut self, now: Duration) {
        *self = Self { since: now, ..Self::default() };
    }

    /// Notes a message from a voter, by its number in Raft.
    pub fn heard(&mut self, voter: u64, now: Moment) {
        let caught_up = self.voters.get(&voter).and_then(|seen| seen.caught_up);
        self.voters.insert(voter, SeenVoter { heard: now, caught_up });
    }

    /// Notes that a voter has everything that is committed.
    pub fn has_everything(&mut self, voter: u64) {
        if let Some(seen) = self.voters.get_mut(&voter) {
            seen.caught_up = Some(seen.heard);
        }
    }

    /// Notes that a node without a vote has asked for metadata.
    pub fn asked(&mut self, observer: &Observer, progress: Progress, now: Moment) {
        let before = self.observers.get(&observer.id);
        // While the metadata keep changing, nobody ever has the newest entry. It is enough to have what was the newest
        // when the node asked before.
        let caught_up = match before {
            _ if progress.stored >= progress.committed => Some(now),
            Some(before) if progress.stored >= before.progress.committed => Some(before.heard),
            Some(before) => before.caught_up,
            None => None,
        };
        self.observers
            .insert(observer.id, SeenObserver { observer: observer.clone(), progress, heard: now, caught_up });
    }

    /// Forgets observers that are gone.
    pub fn forget_silent(&mut self, now: Duration) {
        self.observers.retain(|_, seen| now.saturating_sub(seen.heard.monotonic) < OBSERVER_GONE);
    }

    /// Returns true if a voter has answered lately, or may still do so.
    pub fn is_active(&self, voter: u64, now: Duration) -> bool {
        let heard = self.voters.get(&voter).map_or(self.since, |seen| seen.heard.monotonic);
        now.saturating_sub(heard) < VOTER_GONE
    }

    /// Returns when each of `nodes` was last heard, as one of `voters` or as an observer; at the earliest, when this node
    /// became the leader.
    pub fn last_contacts<'a>(
        &self,
        nodes: impl Iterator<Item = BrokerId>,
        voters: impl Iterator<Item = &'a Voter>,
    ) -> BTreeMap<BrokerId, Duration> {
        let mut contacts: BTreeMap<BrokerId, Duration> = nodes.map(|node| (node, self.since)).gather();
        let voters = voters.filter_map(|voter| Some((voter.node, self.voters.get(&voter.id)?.heard)));
        for (node, heard) in voters.chain(self.observers.values().map(|seen| (seen.observer.node, seen.heard))) {
            contacts.entry(node).and_modify(|last| *last = heard.monotonic.max(*last));
        }
        contacts
    }

    /// Returns true if a node without a vote follows, and had everything a moment ago.
    pub fn has_caught_up(&self, observer: u64, now: Duration) -> bool {
        let caught_up = self.observers.get(&observer).and_then(|seen| seen.caught_up);
        caught_up.is_some_and(|caught_up| now.saturating_sub(caught_up.monotonic) < CAUGHT_UP_WITHIN)
    }

    /// Returns the number in Raft with which the directory of a new voter follows; `None` if it does not follow.
    pub fn number_of(&self, new: &Voter) -> Option<u64> {
        let is_same = |seen: &&SeenObserver| (seen.observer.node, seen.observer.directory) == (new.node, new.directory);
        // An earlier disk of the node may have had the same id.
        self.observers.values().filter(is_same).max_by_key(|seen| seen.heard.monotonic).map(|seen| seen.observer.id)
    }

    /// Returns the levels of features that a node without a vote supports, if it follows.
    pub fn levels_of(&self, observer: u64) -> Option<&SupportedLevels> {
        self.observers.get(&observer).map(|seen| &seen.observer.levels)
    }

    /// Returns the nodes that ask for a vote and have caught up.
    pub fn candidates(&self, now: Duration) -> Vec<Observer> {
        let asking = self.observers.values().filter(|seen| seen.observer.joins);
        asking.filter(|seen| self.has_caught_up(seen.observer.id, now)).map(|seen| seen.observer.clone()).collect()
    }

    /// Returns when a voter was last heard of, and when it last had everything, in milliseconds since the Unix epoch;
    /// -1 for never.
    pub fn times_of(&self, voter: u64) -> (i64, i64) {
        let seen = self.voters.get(&voter);
        let wall_ms = |moment: Option<Moment>| moment.map_or(-1, |moment| moment.wall_ms);
        (wall_ms(seen.map(|seen| seen.heard)), wall_ms(seen.and_then(|seen| seen.caught_up)))
    }

    /// Returns the nodes without a vote, except `voters`: they may have asked before they became voters.
    pub fn observers(&self, voters: &[u64]) -> Vec<Follower> {
        let others = self.observers.values().filter(|seen| !voters.contains(&seen.observer.id));
        let follower = |seen: &SeenObserver| Follower {
            node: seen.observer.node,
            directory: seen.observer.directory,
            last: seen.progress.stored,
            heard_ms: seen.heard.wall_ms,
            caught_up_ms: seen.caught_up.map_or(-1, |moment| moment.wall_ms),
        };
        others.map(follower).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::BrokerId;
    use uuid::Uuid;

    fn at(seconds: u64) -> Moment {
        Moment { monotonic: Duration::from_secs(seconds), wall_ms: 1000 * seconds as i64 }
    }

    fn observer(id: u64, joins: bool) -> Observer {
        let levels = SupportedLevels::default();
        Observer { id, node: BrokerId(id as i32), directory: Uuid::nil(), controller: None, joins, levels }
    }

    #[test]
    fn a_silent_voter_is_gone_after_a_while() {
        let mut followers = Followers::default();
        followers.begin(at(100).monotonic);
        assert!(followers.is_active(1, at(102).monotonic), "a new leader gives every voter time to answer");
        assert!(!followers.is_active(1, at(103).monotonic));
        followers.heard(1, at(103));
        assert!(followers.is_active(1, at(105).monotonic) && !followers.is_active(1, at(106).monotonic));
        assert_eq!(followers.times_of(1), (103_000, -1));
        followers.has_everything(1);
        followers.heard(1, at(104));
        assert_eq!((followers.times_of(1), followers.times_of(2)), ((104_000, 103_000), (-1, -1)));
    }

    #[test]
    fn an_observer_catches_up_although_the_metadata_keep_changing() {
        let mut followers = Followers::default();
        let progress = |stored, committed| Progress { stored, committed };
        followers.asked(&observer(1, true), progress(0, 10), at(1));
        assert!(!followers.has_caught_up(1, at(1).monotonic));
        followers.asked(&observer(1, true), progress(9, 20), at(2));
        assert!(followers.candidates(at(2).monotonic).is_empty(), "it lacks an entry that it has asked for");
        followers.asked(&observer(1, true), progress(20, 30), at(3));
        followers.asked(&observer(2, false), progress(30, 30), at(3));
        assert!(followers.has_caught_up(1, at(3).monotonic), "it has what was the newest entry at second 2");
        assert!(!followers.has_caught_up(1, at(4).monotonic) && followers.has_caught_up(2, at(4).monotonic));
        assert_eq!(followers.candidates(at(3).monotonic), [observer(1, true)]);
        let reported = followers.observers(&[2]);
        assert_eq!(
            reported.iter().map(|f| (f.last, f.heard_ms, f.caught_up_ms)).collect::<Vec<_>>(),
            [(20, 3000, 2000)]
        );
        followers.forget_silent(at(302).monotonic);
        assert_eq!(followers.observers(&[]).len(), 2, "one that has stopped is seen for a while");
        followers.forget_silent(at(303).monotonic);
        assert!(followers.observers(&[]).is_empty());
    }
}
