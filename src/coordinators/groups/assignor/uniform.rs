//! The uniform assignor: balances the number of partitions over all topics together, as evenly as the subscriptions
//! allow, and with as few moves as possible.
//!
//! There are three passes, each over all [classes](super::classes), starting with the class with the fewest subscribers:
//! 1. Members keep their partitions, except those that no longer exist and those of topics that they no longer
//!    subscribe to.
//! 2. Free partitions go to the subscriber with the fewest partitions. If racks are known, a partition goes to a
//!    subscriber in the same rack as a replica, as long as that member does not exceed the level that all subscribers
//!    will reach.
//! 3. While a member has at least two partitions more than another member of the same class, one partition moves from
//!    the most to the least loaded member. With one class, the number of moves is minimal.
//!
//! Each decision takes the top of a heap or of a list that was sorted once. None searches the members or the partitions.

use super::classes::{Class, classes};
use super::{Assignment, Member};
use crate::groups::Topic;
use coreline_formats::ids::TopicId;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::ops::Range;
use std::sync::Arc;

/// Maximum number of rounds in the third pass. Every round that moves partitions improves the balance, so the pass ends
/// by itself; the limit is for subscriptions that were designed to be slow. The result is always a valid assignment,
/// only less balanced.
const ROUNDS_MAX: usize = 32;

/// A partition, while it is being assigned. Members are given by their position among the subscribers of its class.
struct Partition<'a> {
    /// Position of the topic in its class.
    topic: usize,
    index: i32,
    /// Racks with a replica; empty if racks do not matter.
    racks: &'a [Arc<str>],
    /// The member that had it in the previous assignment.
    previous: Option<usize>,
    /// Always set after the second pass.
    owner: Option<usize>,
}

impl Partition<'_> {
    /// True if a replica is in this rack.
    fn is_near(&self, rack: Option<&str>) -> bool {
        rack.is_some_and(|rack| self.racks.iter().any(|own| **own == *rack))
    }
}

/// The partitions of a class, ordered by topic and index, and its subscribers.
struct Pool<'a> {
    class: Class<'a>,
    partitions: Vec<Partition<'a>>,
}

/// Subscribers with their loads; the top is the one with the fewest partitions.
type LeastLoaded = BinaryHeap<Reverse<(usize, usize)>>;

pub(super) fn assign(members: &[Member<'_>], topics: &BTreeMap<TopicId, Topic>) -> Vec<Assignment> {
    let has_racks = members.iter().any(|member| member.rack.is_some());
    let mut pools: Vec<Pool<'_>> = classes(members, topics).into_iter().map(|c| Pool::new(c, has_racks)).collect();
    let mut loads = keep_partitions(members, &mut pools);
    for pool in &mut pools {
        if has_racks {
            pool.assign_near(members, &mut loads);
        }
        pool.assign_free(&mut loads);
    }
    for _ in 0..ROUNDS_MAX {
        let mut moved = false;
        for pool in &mut pools {
            moved |= pool.balance(members, &mut loads);
        }
        if !moved {
            break;
        }
    }
    let mut assigned: Vec<Vec<(TopicId, Vec<i32>)>> = vec![Vec::new(); members.len()];
    for Pool { class, partitions } in &pools {
        for run in partitions.chunk_by(|a, b| a.topic == b.topic && a.owner == b.owner) {
            let own = &mut assigned[class.subscribers[run[0].owner.expect("the second pass leaves none")]];
            let (topic, more) = (class.topics[run[0].topic].id, run.iter().map(|partition| partition.index));
            match own.last_mut() {
                Some((last, indexes)) if *last == topic => indexes.extend(more),
                _ => own.push((topic, more.collect())),
            }
        }
    }
    assigned.into_iter().map(Assignment::from_parts).collect()
}

/// First pass: members keep their partitions. Returns the number of partitions of each member.
fn keep_partitions(members: &[Member<'_>], pools: &mut [Pool<'_>]) -> Vec<usize> {
    let mut places: BTreeMap<TopicId, (usize, Range<usize>)> = BTreeMap::new();
    for (number, pool) in pools.iter().enumerate() {
        let mut start = 0;
        for topic in &pool.class.topics {
            let end = start + usize::try_from(topic.partitions).unwrap_or(0);
            places.insert(topic.id, (number, start..end));
            start = end;
        }
    }
    let mut loads = vec![0; members.len()];
    for (member, Member { target, .. }) in members.iter().enumerate() {
        for (topic, indexes) in target.topics() {
            let Some((number, range)) = places.get(&topic) else { continue };
            let pool = &mut pools[*number];
            let Ok(subscriber) = pool.class.subscribers.binary_search(&member) else { continue };
            let of_topic = &mut pool.partitions[range.clone()];
            for index in indexes.iter().filter_map(|index| usize::try_from(*index).ok()) {
                if let Some(partition) = of_topic.get_mut(index).filter(|partition| partition.owner.is_none()) {
                    (partition.previous, partition.owner) = (Some(subscriber), Some(subscriber));
                    loads[member] += 1;
                }
            }
        }
    }
    loads
}

impl<'a> Pool<'a> {
    fn new(class: Class<'a>, has_racks: bool) -> Self {
        let count = class.topics.iter().map(|topic| usize::try_from(topic.partitions).unwrap_or(0)).sum();
        let mut partitions = Vec::with_capacity(count);
        for (position, topic) in class.topics.iter().copied().enumerate() {
            let mut racks = topic.racks.iter().filter(|_| has_racks).fuse();
            partitions.extend((0..topic.partitions).map(|index| {
                let racks = racks.next().map_or(&[][..], Vec::as_slice);
                Partition { topic: position, index, racks, previous: None, owner: None }
            }));
        }
        Self { class, partitions }
    }

    fn least_loaded(&self, loads: &[usize]) -> LeastLoaded {
        self.class.subscribers.iter().enumerate().map(|(at, member)| Reverse((loads[*member], at))).collect()
    }

    /// Second pass: assigns free partitions to subscribers in the racks of their replicas.
    fn assign_near(&mut self, members: &[Member<'_>], loads: &mut [usize]) {
        let level = self.final_level(loads);
        let mut by_rack: BTreeMap<&str, LeastLoaded> = BTreeMap::new();
        for (at, member) in self.class.subscribers.iter().enumerate() {
            if let Some(rack) = members[*member].rack {
                by_rack.entry(rack).or_default().push(Reverse((loads[*member], at)));
            }
        }
        for partition in self.partitions.iter_mut().filter(|partition| partition.owner.is_none()) {
            let near = partition.racks.iter().filter_map(|rack| Some((by_rack.get(&**rack)?.peek()?.0, &**rack)));
            let Some(((load, at), rack)) = near.min().filter(|((load, _), _)| *load < level) else { continue };
            let mut top = by_rack.get_mut(rack).and_then(BinaryHeap::peek_mut).expect("it was just found");
            *top = Reverse((load + 1, at));
            partition.owner = Some(at);
            loads[self.class.subscribers[at]] += 1;
        }
    }

    /// Second pass: assigns the partitions that are still free.
    fn assign_free(&mut self, loads: &mut [usize]) {
        let mut takers = self.least_loaded(loads);
        for partition in self.partitions.iter_mut().filter(|partition| partition.owner.is_none()) {
            let mut top = takers.peek_mut().expect("a class has subscribers");
            let Reverse((load, at)) = *top;
            *top = Reverse((load + 1, at));
            partition.owner = Some(at);
            loads[self.class.subscribers[at]] += 1;
        }
    }

    /// The minimum load of all subscribers after the free partitions were given one by one to the least loaded.
    fn final_level(&self, loads: &[usize]) -> usize {
        let mut loads: Vec<usize> = self.class.subscribers.iter().map(|member| loads[*member]).collect();
        loads.sort_unstable();
        let (mut total, mut level) = (self.partitions.iter().filter(|partition| partition.owner.is_none()).count(), 0);
        for (i, load) in loads.iter().enumerate() {
            // Stop if the first i subscribers cannot all get more than this one has.
            if i > 0 && total / i <= *load {
                break;
            }
            total += load;
            level = total / (i + 1);
        }
        level
    }

    /// Third pass. Returns true if a partition was moved.
    ///
    /// The lowest load never falls and the highest load of a giver never rises, so no member both gives and takes within
    /// one call. Neither heap therefore has to learn of the changes in the other.
    fn balance(&mut self, members: &[Member<'_>], loads: &mut [usize]) -> bool {
        let subscribers = &self.class.subscribers;
        let least = subscribers.iter().map(|member| loads[*member]).min().expect("a class has subscribers");
        let mut held: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for (at, partition) in self.partitions.iter().enumerate() {
            if let Some(owner) = partition.owner.filter(|owner| loads[subscribers[*owner]] >= least + 2) {
                held.entry(owner).or_default().push(at);
            }
        }
        if held.is_empty() {
            return false;
        }
        let rack = |subscriber: usize| members[subscribers[subscriber]].rack;
        let mut givers: BinaryHeap<(usize, usize)> = held.keys().map(|at| (loads[subscribers[*at]], *at)).collect();
        let mut takers = self.least_loaded(loads);
        let mut offers: BTreeMap<usize, Offer<'a>> = BTreeMap::new();
        while let Some((most, giver)) = givers.pop() {
            let mut top = takers.peek_mut().expect("a class has subscribers");
            let Reverse((least, taker)) = *top;
            if most < least + 2 {
                break;
            }
            let offer = offers.entry(giver).or_insert_with(|| Offer::new(&self.partitions, &held[&giver], rack(giver)));
            let Some(at) = offer.choose(&self.partitions, (giver, rack(giver)), (taker, rack(taker))) else { continue };
            self.partitions[at].owner = Some(taker);
            loads[subscribers[giver]] -= 1;
            loads[subscribers[taker]] += 1;
            *top = Reverse((least + 1, taker));
            givers.push((most - 1, giver));
        }
        true
    }
}

/// A subscriber of a class, and its rack.
type Subscriber<'a> = (usize, Option<&'a str>);

/// The partitions of one class that a member can give away, as positions in the pool. Each list ends with the partition
/// that it would give first. A partition is in several lists, and is dropped from the others when it reaches their end.
#[derive(Default)]
struct Offer<'a> {
    all: Vec<usize>,
    by_rack: BTreeMap<&'a str, Vec<usize>>,
    /// Those that another member had before, by that member.
    by_previous: BTreeMap<usize, Vec<usize>>,
}

impl<'a> Offer<'a> {
    /// `held` is ascending. Partitions are ranked within their topic, so that the topic of which the giver has most goes
    /// first, and both members end up with some of each topic.
    fn new(partitions: &[Partition<'a>], held: &[usize], rack: Option<&str>) -> Self {
        // By whether a partition is new, whether it is far, and its rank. To sort them would take longer than all the rest.
        let mut buckets: [[Vec<Vec<usize>>; 2]; 2] = Default::default();
        for of_topic in held.chunk_by(|a, b| partitions[*a].topic == partitions[*b].topic).rev() {
            for (rank, at) in of_topic.iter().enumerate() {
                let partition = &partitions[*at];
                let (is_new, is_far) = (partition.previous != partition.owner, !partition.is_near(rack));
                let by_rank = &mut buckets[usize::from(is_new)][usize::from(is_far)];
                if by_rank.len() <= rank {
                    by_rank.resize(rank + 1, Vec::new());
                }
                by_rank[rank].push(*at);
            }
        }
        let mut offer = Self { all: Vec::with_capacity(held.len()), ..Self::default() };
        for at in buckets.into_iter().flatten().flatten().flatten() {
            let is_new = partitions[at].previous != partitions[at].owner;
            offer.all.push(at);
            for rack in partitions[at].racks {
                offer.by_rack.entry(rack).or_default().push(at);
            }
            if let Some(previous) = partitions[at].previous.filter(|_| is_new) {
                offer.by_previous.entry(previous).or_default().push(at);
            }
        }
        offer
    }

    /// Chooses the partition for `taker`; `None` if the giver has none left. Preferred, in this order: one that the taker
    /// had before; one that the giver has only just received; one with a replica closer to the taker.
    fn choose(&mut self, partitions: &[Partition<'_>], giver: Subscriber<'_>, taker: Subscriber<'_>) -> Option<usize> {
        let last = |list: &mut Vec<usize>| {
            while list.pop_if(|at| partitions[*at].owner != Some(giver.0)).is_some() {}
            list.last().copied()
        };
        if let Some(returned) = self.by_previous.get_mut(&taker.0).and_then(last) {
            return Some(returned);
        }
        let near = taker.1.and_then(|rack| self.by_rack.get_mut(rack)).and_then(last);
        near.into_iter().chain(last(&mut self.all)).max_by_key(|at| {
            let partition = &partitions[*at];
            let nearness = i32::from(partition.is_near(taker.1)) - i32::from(partition.is_near(giver.1));
            (partition.previous != partition.owner, nearness)
        })
    }
}
