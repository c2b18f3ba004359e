//! Checks which topics exist, with which ids and partitions. Pure; part of the oracle.
//!
//! A topic may be deleted and created again under the same name. Each time is a *life* of the name, with its own topic id.
//!
//! In a cluster, a server may learn of a change later than others. But what it has told once, it must keep telling, also
//! after a restart.

use crate::cleanup::Cleanup;
use crate::oracle::{PartitionNumber, Verdict};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// Identifies a life, in the order in which the oracle learnt of them.
pub(crate) type LifeNumber = usize;

/// A server that tells clients of topics: its place in the run.
pub(crate) type ServerNumber = usize;

/// What the clients will do with a topic name.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Intent {
    /// How many times a topic of this name is created. All lives except the last are deleted.
    pub(crate) lives: u32,
    /// `message.timestamp.type` is `LogAppendTime`.
    pub(crate) log_append_time: bool,
    pub(crate) cleanup: Cleanup,
    /// The most partitions that were requested for any life: a late request may reach the next life.
    pub(crate) partitions_max: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Exists,
    /// The topic's deletion was requested.
    Deleting,
    /// The topic's deletion was confirmed, or there is another topic of this name.
    Deleted,
}

/// A topic from its creation to its deletion.
#[derive(Clone, Debug)]
pub(crate) struct Life {
    pub(crate) name: String,
    pub(crate) id: Uuid,
    pub(crate) partitions: Vec<PartitionNumber>,
    /// The topic will be deleted, so the name may come to mean another topic.
    pub(crate) mortal: bool,
    /// There was another topic of this name, which some servers may still know.
    pub(crate) has_predecessor: bool,
    pub(crate) log_append_time: bool,
    pub(crate) cleanup: Cleanup,
    /// By server: when it confirmed the creation of each partition, in checks of the oracle. Since then all its cores know
    /// the partition.
    settled_at: BTreeMap<ServerNumber, Vec<u64>>,
    /// The number of partitions that each server has told.
    told: BTreeMap<ServerNumber, usize>,
    /// The servers that have confirmed the deletion, or have told of a later topic with this name.
    gone_on: BTreeSet<ServerNumber>,
    state: State,
}

impl Life {
    /// Returns true if the topic must exist, because its deletion was not requested.
    pub(crate) fn is_there(&self) -> bool {
        self.state == State::Exists
    }

    /// Returns true if all cores of a server must know the partition with this index when they handle a request that was
    /// sent at `asked_at`.
    pub(crate) fn has(&self, server: ServerNumber, index: i32, asked_at: u64) -> bool {
        let settled = self.settled_at.get(&server).and_then(|settled| settled.get(index as usize));
        self.is_there() && settled.is_some_and(|settled| *settled <= asked_at)
    }

    /// Returns true if a server must know what the name of a partition means, because it has told of the partition.
    pub(crate) fn is_told_by(&self, server: ServerNumber, index: i32) -> bool {
        self.told.get(&server).is_some_and(|told| (index as usize) < *told)
    }

    /// Returns true if the topic must not exist any more.
    pub(crate) fn is_gone(&self) -> bool {
        self.state == State::Deleted
    }
}

/// What was known when a request was sent. The answer must not be older than this.
#[derive(Clone, Debug, Default)]
pub(crate) struct Asked {
    /// For each life: how many partitions it must have, if it must exist.
    lives: Vec<Option<usize>>,
    deleted: Vec<LifeNumber>,
}

/// All topics. See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Topics {
    lives: Vec<Life>,
    lagging: BTreeSet<ServerNumber>,
    intents: BTreeMap<String, Intent>,
    /// By name: the number of requests to create the topic.
    creations: BTreeMap<String, u32>,
}

/// A topic in an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Listed {
    pub(crate) name: String,
    pub(crate) id: Uuid,
    pub(crate) partitions: usize,
}

impl Topics {
    pub(crate) fn intend(&mut self, name: &str, intent: Intent) {
        self.intents.insert(name.to_owned(), intent);
    }

    /// Returns the cleanup settings of topics with this name.
    pub(crate) fn cleanup(&self, name: &str) -> Cleanup {
        self.intents.get(name).map(|i| i.cleanup).unwrap_or_default()
    }

    pub(crate) fn get(&self, life: LifeNumber) -> &Life {
        &self.lives[life]
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = (LifeNumber, &Life)> {
        self.lives.iter().enumerate()
    }

    /// Returns the newest life of a name.
    pub(crate) fn by_name(&self, name: &str) -> Option<(LifeNumber, &Life)> {
        self.all().filter(|(_, l)| l.name == name).last()
    }

    pub(crate) fn by_id(&self, id: Uuid) -> Option<(LifeNumber, &Life)> {
        self.all().find(|(_, l)| l.id == id)
    }

    /// Allows the cores of a server not to know topics whose creation was not confirmed: a core with a full disk learns of them late.
    pub(crate) fn cores_lag(&mut self, server: ServerNumber) {
        self.lagging.insert(server);
    }

    /// Ends that allowance for a server.
    pub(crate) fn have_caught_up(&mut self, server: ServerNumber) {
        self.lagging.remove(&server);
    }

    /// Ends that allowance for all servers.
    pub(crate) fn cores_have_caught_up(&mut self) {
        self.lagging.clear();
    }

    /// Returns true if a server may tell less than before for a moment. See [`Topics::cores_lag`].
    pub(crate) fn may_lag(&self, server: ServerNumber) -> bool {
        self.lagging.contains(&server)
    }

    /// Returns the number of partitions that all cores of a server know; `None` if they need not know the topic.
    fn known(&self, server: ServerNumber, life: &Life) -> Option<usize> {
        let settled = life.settled_at.get(&server).map_or(0, Vec::len);
        let known = if self.may_lag(server) { settled } else { life.told.get(&server).copied().unwrap_or(0) };
        (life.is_there() && known > 0).then_some(known)
    }

    /// Returns what is known now, to check the answer to a request to a server. Must be called before the request is sent.
    pub(crate) fn asking(&self, server: ServerNumber) -> Asked {
        Asked {
            lives: self.lives.iter().map(|l| self.known(server, l)).collect(),
            deleted: self.all().filter(|(_, l)| l.gone_on.contains(&server)).map(|(n, _)| n).collect(),
        }
    }

    /// Checks a topic in an answer of a server. From now on it must exist. `number` assigns numbers to new partitions.
    pub(crate) fn seen(
        &mut self,
        server: ServerNumber,
        asked: &Asked,
        listed: &Listed,
        mut number: impl FnMut(String) -> PartitionNumber,
    ) -> Verdict {
        let Listed { name, id, partitions } = listed;
        let life = match self.by_id(*id).map(|(n, _)| n) {
            Some(known) => known,
            None => self.born(name, *id)?,
        };
        if asked.deleted.contains(&life) {
            return Err(format!("topic {name} with id {id} was deleted but exists again"));
        }
        for earlier in self.lives[..life].iter_mut().filter(|earlier| earlier.name == *name) {
            earlier.gone_on.insert(server);
        }
        let floor = asked.lives.get(life).copied().flatten().unwrap_or(0);
        let life = &mut self.lives[life];
        if life.name != *name || *partitions < floor {
            return Err(format!(
                "topic {} with id {id} had {floor} partitions, but now it is {name} with {partitions}",
                life.name
            ));
        }
        let most = self.intents.get(name).map_or(0, |i| i.partitions_max);
        if *partitions > most && !life.partitions.is_empty() {
            return Err(format!("topic {name} has {partitions} partitions, but only {most} were requested"));
        }
        for index in life.partitions.len()..*partitions {
            life.partitions.push(number(format!("{name}-{index}")));
        }
        let told = life.told.entry(server).or_default();
        *told = (*told).max(*partitions);
        Ok(())
    }

    fn born(&mut self, name: &str, id: Uuid) -> Result<LifeNumber, String> {
        let earlier: Vec<_> = self.all().filter(|(_, l)| l.name == name).map(|(n, _)| n).collect();
        for life in &earlier {
            let life = &mut self.lives[*life];
            if life.is_there() {
                return Err(format!("topic {name} had id {} and now has {id}", life.id));
            }
            life.state = State::Deleted;
        }
        let intent = self.intents.get(name).copied();
        let Some(intent) = intent.filter(|i| earlier.len() < i.lives as usize) else {
            return Err(format!("nobody created a topic {name} with id {id}"));
        };
        self.lives.push(Life {
            name: name.to_owned(),
            id,
            partitions: Vec::new(),
            mortal: earlier.len() + 1 < intent.lives as usize,
            has_predecessor: !earlier.is_empty(),
            log_append_time: intent.log_append_time,
            cleanup: intent.cleanup,
            settled_at: BTreeMap::new(),
            told: BTreeMap::new(),
            gone_on: BTreeSet::new(),
            state: State::Exists,
        });
        Ok(self.lives.len() - 1)
    }

    /// Checks that an answer that lists all topics is complete.
    pub(crate) fn listed(&self, asked: &Asked, listed: &[Listed]) -> Verdict {
        for (life, partitions) in asked.lives.iter().enumerate() {
            let known = &self.lives[life];
            if partitions.is_some() && known.is_there() && !listed.iter().any(|l| l.id == known.id) {
                return Err(format!("topic {} with id {} is missing in {listed:?}", known.name, known.id));
            }
        }
        Ok(())
    }

    /// Checks that a server knows everything that was ever told and not deleted; the error is what it lacks. That need not
    /// be so before some time has passed without faults.
    pub(crate) fn complete(&self, listed: &[Listed]) -> Verdict {
        for life in self.lives.iter().filter(|life| life.is_there()) {
            let found = listed.iter().find(|l| l.id == life.id).map_or(0, |l| l.partitions);
            if found < life.partitions.len() {
                let (name, all) = (&life.name, life.partitions.len());
                return Err(format!("{} of {all} partitions of topic {name} with id {}", all - found, life.id));
            }
        }
        Ok(())
    }

    /// Records a request to create a topic. Returns true if it is the first one for this name: then the topic cannot exist
    /// already.
    pub(crate) fn creating(&mut self, name: &str) -> bool {
        let creations = self.creations.entry(name.to_owned()).or_default();
        *creations += 1;
        *creations == 1
    }

    /// Records a request for more partitions. Must be called before the request is sent.
    pub(crate) fn growing(&mut self, life: LifeNumber, to: usize) {
        if let Some(intent) = self.intents.get_mut(&self.lives[life].name) {
            intent.partitions_max = intent.partitions_max.max(to);
        }
    }

    /// Records that a server has confirmed the creation of partitions; `now` is the number of checks.
    pub(crate) fn settled(&mut self, life: LifeNumber, server: ServerNumber, partitions: usize, now: u64) {
        let settled_at = self.lives[life].settled_at.entry(server).or_default();
        settled_at.resize(settled_at.len().max(partitions), now);
    }

    /// Records a request to delete the topic. Must be called before the request is sent.
    pub(crate) fn leaving(&mut self, life: LifeNumber) {
        let life = &mut self.lives[life];
        if life.is_there() {
            life.state = State::Deleting;
        }
    }

    /// Records that a server has confirmed the deletion.
    pub(crate) fn gone(&mut self, life: LifeNumber, server: ServerNumber) {
        self.lives[life].state = State::Deleted;
        self.lives[life].gone_on.insert(server);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(name: &str, id: u128, partitions: usize) -> Listed {
        Listed { name: name.to_owned(), id: Uuid::from_u128(id), partitions }
    }

    fn topics() -> Topics {
        let mut topics = Topics::default();
        topics.intend("t", Intent { lives: 2, partitions_max: 2, ..Intent::default() });
        topics
    }

    fn see_from(topics: &mut Topics, server: ServerNumber, asked: &Asked, what: &Listed) -> Verdict {
        let mut next = 100;
        topics.seen(server, asked, what, |_| {
            next += 1;
            next
        })
    }

    fn see(topics: &mut Topics, asked: &Asked, what: &Listed) -> Verdict {
        see_from(topics, 0, asked, what)
    }

    fn see_now(topics: &mut Topics, what: &Listed) -> Verdict {
        let asked = topics.asking(0);
        see(topics, &asked, what)
    }

    #[test]
    fn a_topic_is_created_extended_deleted_and_created_again() {
        let mut t = topics();
        let first = t.asking(0);
        see(&mut t, &first, &listed("t", 1, 2)).expect("created");
        assert!(see(&mut t, &first, &listed("t", 1, 3)).is_err(), "nobody requested three");
        t.settled(0, 0, 2, 5);
        t.settled(0, 0, 1, 9);
        assert!(t.get(0).has(0, 1, 5) && !t.get(0).has(0, 1, 4) && !t.get(0).has(0, 2, 9));
        t.growing(0, 3);
        let asked = t.asking(0);
        see(&mut t, &asked, &listed("t", 1, 3)).expect("extended");
        assert!(see_now(&mut t, &listed("t", 1, 2)).is_err(), "it had three");
        see(&mut t, &asked, &listed("t", 1, 2)).expect("a request from before");
        assert!(see_now(&mut t, &listed("t", 2, 2)).is_err(), "nobody deleted the first");
        t.leaving(0);
        let asked = t.asking(0);
        t.listed(&asked, &[]).expect("it may be deleted");
        see(&mut t, &asked, &listed("t", 2, 1)).expect("created again");
        assert!(t.get(0).is_gone() && t.get(0).mortal && !t.get(1).mortal);
        see(&mut t, &asked, &listed("t", 1, 3)).expect("an old answer");
        assert!(see_now(&mut t, &listed("t", 1, 3)).is_err(), "a new answer");
        assert!(t.listed(&t.asking(0), &[]).is_err(), "the second is missing");
        t.cores_lag(0);
        t.listed(&t.asking(0), &[]).expect("its creation was not confirmed");
        t.settled(1, 0, 1, 9);
        assert!(t.listed(&t.asking(0), &[]).is_err(), "its creation was confirmed");
        t.leaving(1);
        t.gone(1, 0);
        t.listed(&t.asking(0), &[]).expect("it was deleted");
        assert!(see_now(&mut t, &listed("t", 3, 1)).is_err(), "one life too many");
        assert!(see_now(&mut t, &listed("u", 4, 1)).is_err(), "nobody created it");
    }

    #[test]
    fn a_server_may_lag_but_never_go_back() {
        let mut t = topics();
        let of = |t: &mut Topics, server, what: &Listed| {
            let asked = t.asking(server);
            see_from(t, server, &asked, what)
        };
        assert!(t.creating("t") && !t.creating("t") && t.creating("u"));
        of(&mut t, 0, &listed("t", 1, 2)).expect("created");
        t.settled(0, 0, 2, 5);
        assert!(t.get(0).has(0, 1, 5) && !t.get(0).has(1, 1, 5), "only the first server has confirmed it");
        t.listed(&t.asking(1), &[]).expect("the other server does not know it yet");
        assert!(t.listed(&t.asking(0), &[]).is_err());
        of(&mut t, 1, &listed("t", 1, 1)).expect("the other server knows one partition");
        assert!(t.listed(&t.asking(1), &[]).is_err(), "it has told of the topic");
        assert!(of(&mut t, 0, &listed("t", 1, 1)).is_err(), "the first one has told two");
        assert!(t.complete(&[listed("t", 1, 1)]).is_err_and(|e| e.contains("1 of 2 partitions")));
        t.complete(&[listed("t", 1, 2)]).expect("everything");
        t.leaving(0);
        t.gone(0, 0);
        t.complete(&[]).expect("deleted");
        of(&mut t, 1, &listed("t", 1, 1)).expect("the other server does not know of the deletion yet");
        assert!(of(&mut t, 0, &listed("t", 1, 2)).is_err(), "the first one has confirmed it");
        of(&mut t, 1, &listed("t", 2, 1)).expect("created again");
        assert!(t.get(1).has_predecessor && t.get(1).is_told_by(1, 0) && !t.get(1).is_told_by(0, 0));
        assert!(of(&mut t, 1, &listed("t", 1, 1)).is_err(), "it has told of the second");
    }
}
