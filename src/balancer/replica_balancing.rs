//! Moves that even out racks, writes, bytes and replica counts.
//!
//! A replica moves only from a broker above its share to one below it, and at first only if that takes neither of them past
//! its share. So hardly more bytes move than the brokers have too many. Among the replicas that qualify, one of the topic that
//! is spread least evenly moves. A new broker thus gets a part of every topic, which evens out all amounts at once.

use super::model::{Mobility, Partition};
use super::move_constraints::{Amount, Placement};
use coreline_cluster::controller::balancing::Reason;
use coreline_formats::cold::Order;
use coreline_formats::ids::mix;
use std::cmp::Reverse;
use std::collections::HashMap;

/// The number of suitable replicas that are compared for one move.
const COMPARED: usize = 8;

pub(super) fn even_out(placement: &mut Placement) {
    enter_preferred_racks(placement);
    spread_over_racks(placement);
    let mut search = Search::new(placement);
    // A move for one amount may make one for another possible.
    let mut has_moved = true;
    while std::mem::take(&mut has_moved) {
        for amount in Amount::ALL {
            for may_overshoot in [false, true] {
                has_moved |= search.even_out(placement, amount, may_overshoot);
            }
        }
    }
}

/// Gives each partition a replica in the best rack of `coreline.leader.racks` that can take one.
fn enter_preferred_racks(placement: &mut Placement) {
    let model = &placement.model;
    let reachable = model.racks.best_brokers(|broker| model.is_member(broker));
    for at in 0..placement.model.partitions.len() {
        let (model, partition) = (&placement.model, &placement.model.partitions[at]);
        let best = model.racks.best_rank(partition.topic, reachable[model.racks.preference(partition.topic)]);
        let rank = model.racks.best_rank(partition.topic, partition.replicas.iter().copied());
        if rank <= best || partition.mobility != Mobility::Free {
            continue;
        }
        let sharing = |from: &usize| placement.in_rack_of(partition, *from, *from);
        let ranks = model.racks.ranks(partition.topic);
        // The replica that is missed least, and among equals the one whose broker has the most.
        let dispensable = |from: &usize| (sharing(from), ranks[*from], placement.tally(Amount::Count).surplus(*from));
        if let Some(from) = partition.replicas.iter().copied().max_by_key(dispensable)
            && let Some(to) = placement.best_broker(at, from, sharing(&from), model.low_percent)
            && ranks[to] < rank
        {
            placement.shift(at, from, to, Reason::Leaders);
        }
    }
}

/// Moves replicas that share a rack to racks with fewer replicas of their partition.
fn spread_over_racks(placement: &mut Placement) {
    if placement.model.brokers.iter().all(|broker| broker.rack == 0) {
        return;
    }
    for at in 0..placement.model.partitions.len() {
        // The preferred leader last.
        for position in (0..placement.model.partitions[at].replicas.len()).rev() {
            let partition = &placement.model.partitions[at];
            let from = partition.replicas[position];
            let fewer = placement.in_rack_of(partition, from, from).checked_sub(1);
            if let Some(in_rack_max) = fewer.filter(|_| partition.mobility == Mobility::Free)
                && let Some(to) = placement.best_broker(at, from, in_rack_max, placement.model.low_percent)
                && !placement.model.racks.is_outside(to)
            {
                placement.shift(at, from, to, Reason::Racks);
            }
        }
    }
}

/// Finds replicas to move.
struct Search {
    /// For each broker, the partitions that may move, in an arbitrary order. Some have left it since.
    candidates: Vec<Vec<usize>>,
    /// For each broker, where the next search among its candidates begins.
    cursors: Vec<usize>,
    /// The number of replicas by topic and broker. It is never iterated over, so its order does not matter.
    of_topics: HashMap<(u32, u32), i32>,
}

/// A move that is looked for.
#[derive(Clone, Copy)]
struct Wanted {
    from: usize,
    to: usize,
    amount: Amount,
    may_overshoot: bool,
}

impl Search {
    fn new(placement: &Placement) -> Self {
        let (model, brokers) = (&placement.model, placement.model.brokers.len());
        let mut search =
            Self { candidates: vec![Vec::new(); brokers], cursors: vec![0; brokers], of_topics: HashMap::new() };
        let mut order: Vec<usize> = (0..model.partitions.len()).collect();
        order.order_by_key(|at| mix(*at as u64));
        for at in order {
            model.partitions[at].replicas.iter().for_each(|broker| search.add(at, &model.partitions[at], *broker));
        }
        search
    }

    fn add(&mut self, at: usize, partition: &Partition, broker: usize) {
        self.count(partition, broker, 1);
        self.candidates[broker].extend((partition.mobility == Mobility::Free).then_some(at));
    }

    fn count(&mut self, partition: &Partition, broker: usize, change: i32) {
        *self.of_topics.entry((partition.topic as u32, broker as u32)).or_default() += change;
    }

    fn of_topic(&self, partition: &Partition, broker: usize) -> i32 {
        self.of_topics.get(&(partition.topic as u32, broker as u32)).copied().unwrap_or(0)
    }

    /// Moves replicas until no pair of brokers can improve an amount. Returns true if any has moved.
    fn even_out(&mut self, placement: &mut Placement, amount: Amount, may_overshoot: bool) -> bool {
        let brokers = placement.model.brokers.len();
        let mut members: Vec<usize> = (0..brokers).filter(|broker| placement.model.is_member(*broker)).collect();
        let (mut exhausted, mut moves) = (vec![false; brokers * brokers], 0);
        loop {
            let (tally, before) = (placement.tally(amount), moves);
            members.order_by_key(|broker| tally.surplus(*broker));
            let donors: Vec<usize> = members.iter().rev().copied().take_while(|b| tally.surplus(*b) > 0).collect();
            // Each receiver takes one replica per round, beginning at a donor of its own, so that all advance together.
            for (rank, to) in members.iter().copied().enumerate() {
                for from in donors.iter().copied().cycle().skip(rank % donors.len().max(1)).take(donors.len()) {
                    if !placement.tally(amount).is_uneven(from, to) || exhausted[from * brokers + to] {
                        continue;
                    }
                    if self.move_one(placement, Wanted { from, to, amount, may_overshoot }) {
                        moves += 1;
                        break;
                    }
                    exhausted[from * brokers + to] = true;
                    // Otherwise each broker of that rack would cost another search through all candidates.
                    if !self.candidates[from].iter().any(|at| keeps_racks(placement, *at, from, to)) {
                        let all = &placement.model.brokers;
                        let in_rack = (0..brokers).filter(|other| all[*other].rack == all[to].rack);
                        in_rack.for_each(|other| exhausted[from * brokers + other] = true);
                    }
                }
            }
            if moves == before {
                return moves > 0;
            }
        }
    }

    fn move_one(&mut self, placement: &mut Placement, wanted: Wanted) -> bool {
        let Wanted { from, to, amount, may_overshoot } = wanted;
        let (partitions, all) = (&placement.model.partitions, &self.candidates[from]);
        let (start, mut looked_at) = (self.cursors[from], 0);
        let candidates = all[start..].iter().chain(&all[..start]).inspect(|_| looked_at += 1);
        let suitable = candidates.copied().filter(|at| is_suitable(placement, *at, wanted));
        let bytes = placement.tally(Amount::Bytes);
        let negligible = bytes.tolerance(to) / 16 + 1;
        let best = suitable.take(COMPARED).min_by_key(|at| {
            let partition = &partitions[*at];
            let waste = match amount {
                _ if may_overshoot => partition.bytes,
                // These bytes would have to be made up for by another move.
                Amount::Writes => bytes.excess(from, to, partition.bytes),
                Amount::Bytes => 0,
                Amount::Count => partition.bytes,
            };
            (waste / negligible, Reverse(self.of_topic(partition, from) - self.of_topic(partition, to)))
        });
        let Some(at) = best else { return false };
        self.cursors[from] = (start + looked_at) % all.len();
        self.count(&partitions[at], from, -1);
        self.add(at, &partitions[at], to);
        placement.shift(at, from, to, [Reason::Writes, Reason::Bytes, Reason::Replicas][amount as usize]);
        true
    }
}

/// Returns true if a broker has a replica of a partition, and the spread over racks and the preferred racks allow its move to another one.
fn keeps_racks(placement: &Placement, at: usize, from: usize, to: usize) -> bool {
    let partition = &placement.model.partitions[at];
    partition.replicas.contains(&from)
        && placement.rank_after(partition, from, to) <= placement.rank_after(partition, from, from)
        && placement.in_rack_of(partition, from, to) <= placement.in_rack_of(partition, from, from)
}

fn is_suitable(placement: &Placement, at: usize, wanted: Wanted) -> bool {
    let Wanted { from, to, amount, may_overshoot } = wanted;
    let partition = &placement.model.partitions[at];
    let (tally, moved) = (placement.tally(amount), amount.of(partition));
    let harms_none = |other: &Amount| placement.tally(*other).tolerates(from, to, other.of(partition));
    (may_overshoot || !tally.overshoots(from, to, moved))
        && tally.gains(from, to, moved)
        && keeps_racks(placement, at, from, to)
        && placement.accepts(partition, to, placement.model.low_percent)
        && Amount::ALL[..amount as usize].iter().all(harms_none)
}
