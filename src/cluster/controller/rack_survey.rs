//! What the loss of each rack would mean for the partitions as they are now, and where the cluster does not meet its
//! settings about racks: the response to DescribeRacks.
//!
//! ```text
//! racks   a: brokers 1, 2   b: broker 3        min.insync.replicas=2
//! ISR     eligible     without a          without b
//! 1 2 3                loses writes       works
//! 1 2                  loses records      works
//! 1       3            loses writes       loses writes
//! ```

use super::broker_list::BrokerList;
use super::elections::ElectionSettings;
use super::image::{ClusterImage, PartitionImage, TopicImage};
use super::leader_racks::LeaderRacks;
use super::rack_settings::rack_of;
use super::{RackSettings, Shortfall};
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::describe_racks::{DescribeRacksResponse, NAMED_MAX, PartitionSet, RackRow};
use std::collections::BTreeMap;

/// A [`PartitionSet`] that is being filled.
#[derive(Debug, Default)]
struct Found {
    set: PartitionSet,
    named: usize,
}

/// The partition that is being looked at.
#[derive(Clone, Copy)]
struct Subject<'a> {
    topic: &'a str,
    index: i32,
    /// 0 if the client may not describe the topic.
    named_max: usize,
}

impl Found {
    fn add_if(&mut self, is_found: bool, Subject { topic, index, named_max }: Subject<'_>) {
        self.set.count += i64::from(is_found);
        if !is_found || self.named >= named_max {
            return;
        }
        self.named += 1;
        match self.set.named.last_mut().filter(|(last, _)| last == topic) {
            Some((_, indexes)) => indexes.push(index),
            None => self.set.named.push((topic.to_owned(), vec![index])),
        }
    }
}

#[derive(Debug, Default)]
struct Rack {
    brokers: Vec<BrokerId>,
    leaders: i64,
    lose_records: Found,
    lose_writes: Found,
}

/// The fields are those of the response.
#[derive(Debug, Default)]
struct Survey<'a> {
    racks: BTreeMap<&'a str, Rack>,
    in_too_few_racks: Found,
    short_of_replicas: Found,
    short_of_racks: Found,
    refusing: Found,
    offline: Found,
    unknown_leader_racks: BTreeMap<&'a str, Found>,
    led_elsewhere: Found,
    placed_elsewhere: Found,
}

/// Looks at all partitions, so this must not run on a shard if there are many. `node` are the settings that hold where the
/// metadata have none. Partitions are only named if the client `may_describe` their topic.
pub fn survey(
    image: &ClusterImage,
    node: ElectionSettings,
    named_max: i32,
    may_describe: impl Fn(&str) -> bool,
) -> DescribeRacksResponse {
    let mut found = Survey::default();
    for id in image.brokers.keys() {
        rack_of(image, *id).into_iter().for_each(|name| found.racks.entry(name).or_default().brokers.push(*id));
    }
    for topic in image.visible_topics() {
        let named_max = if may_describe(&topic.name) { named_max.clamp(0, NAMED_MAX) as usize } else { 0 };
        found.add_topic(image, topic, node.of_topic(image, topic), named_max);
    }
    let row = |(name, rack): (&str, Rack)| RackRow {
        name: name.to_owned(),
        brokers: rack.brokers.iter().map(|id| id.0).collect(),
        voters: rack.brokers.iter().filter(|id| image.is_voter(**id)).map(|id| id.0).collect(),
        leaders: rack.leaders,
        lose_records: rack.lose_records.set,
        lose_writes: rack.lose_writes.set,
    };
    let voters = image.voters.values().map(|voter| voter.node);
    let mut unknown: Vec<i32> = voters.filter(|id| rack_of(image, *id).is_none()).map(|id| id.0).collect();
    unknown.sort_unstable();
    DescribeRacksResponse {
        error_code: 0,
        racks: found.racks.into_iter().map(row).collect(),
        voters_in_unknown_racks: unknown,
        lowered_to: RackSettings::cap_of(image).map_or(0, |cap| i32::try_from(cap).unwrap_or(i32::MAX)),
        in_too_few_racks: found.in_too_few_racks.set,
        short_of_replicas: found.short_of_replicas.set,
        short_of_racks: found.short_of_racks.set,
        refusing: found.refusing.set,
        offline: found.offline.set,
        unknown_leader_racks: found.unknown_leader_racks.into_iter().map(|(name, of)| (name.into(), of.set)).collect(),
        led_elsewhere: found.led_elsewhere.set,
        placed_elsewhere: found.placed_elsewhere.set,
    }
}

impl<'a> Survey<'a> {
    fn add_topic(
        &mut self,
        image: &'a ClusterImage,
        topic: &'a TopicImage,
        settings: ElectionSettings,
        named_max: usize,
    ) {
        /// Clients choose these names, and each one costs a look at all partitions of its topic.
        const UNKNOWN_MAX: usize = 10;
        let preferred = LeaderRacks::of_topic(image, topic);
        let best = preferred.names().find(|name| self.racks.contains_key(name));
        let mut unknown: Vec<_> =
            preferred.names().filter(|name| !self.racks.contains_key(name)).take(UNKNOWN_MAX).collect();
        unknown.sort_unstable();
        unknown.dedup();
        let configured = ElectionSettings { racks: RackSettings { cap: None, ..settings.racks }, ..settings };
        for (index, partition) in (0..).zip(&topic.partitions) {
            let subject = Subject { topic: &topic.name, index, named_max };
            self.add_losses(image, partition, settings, subject);
            self.add_shortfalls(image, partition, configured, subject);
            let refuses = matches!(settings.refusal(image, partition), Some(Shortfall::Racks { .. }));
            self.refusing.add_if(refuses && image.leader_of(partition).is_some(), subject);
            for name in &unknown {
                if self.unknown_leader_racks.len() < UNKNOWN_MAX || self.unknown_leader_racks.contains_key(name) {
                    self.unknown_leader_racks.entry(name).or_default().add_if(true, subject);
                }
            }
            if best.is_some() {
                let is_placed = partition.replicas.iter().any(|id| rack_of(image, *id) == best);
                let is_led_elsewhere = image.leader_of(partition).is_some_and(|id| rack_of(image, id) != best);
                self.placed_elsewhere.add_if(!is_placed, subject);
                self.led_elsewhere.add_if(is_placed && is_led_elsewhere, subject);
            }
        }
    }

    fn add_losses(
        &mut self,
        image: &'a ClusterImage,
        partition: &PartitionImage,
        settings: ElectionSettings,
        subject: Subject<'_>,
    ) {
        let rule = settings.rule_for_writes(image, partition);
        let candidates = || partition.isr.iter().chain(&partition.eligible).copied();
        for (at, replica) in partition.replicas.iter().enumerate() {
            let name = rack_of(image, *replica);
            let is_first = partition.replicas[..at].iter().all(|earlier| rack_of(image, *earlier) != name);
            let Some(rack) = name.filter(|_| is_first).and_then(|name| self.racks.get_mut(name)) else { continue };
            let outside = || candidates().filter(|id| rack_of(image, *id) != name);
            // An eligible replica that runs is in sync again as soon as it has a leader, or is one.
            let left: BrokerList = outside().filter(|id| image.is_active(*id)).collect();
            let loses_records = candidates().next().is_some() && outside().next().is_none();
            rack.leaders += i64::from(image.leader_of(partition).is_some_and(|id| rack_of(image, id) == name));
            rack.lose_records.add_if(loses_records, subject);
            rack.lose_writes.add_if(!loses_records && !rule.is_enough(&left), subject);
        }
    }

    fn add_shortfalls(
        &mut self,
        image: &ClusterImage,
        partition: &PartitionImage,
        configured: ElectionSettings,
        subject: Subject<'_>,
    ) {
        let target: BrokerList = partition.target().collect();
        self.in_too_few_racks.add_if(configured.racks.check_placement(image, &target).is_err(), subject);
        let found = match configured.rule_for_writes(image, partition).shortfall(&partition.isr) {
            _ if image.leader_of(partition).is_none() => &mut self.offline,
            Some(Shortfall::Replicas { .. }) => &mut self.short_of_replicas,
            Some(Shortfall::Racks { .. }) => &mut self.short_of_racks,
            Some(Shortfall::Eligible) | None => return,
        };
        found.add_if(true, subject);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::{ConfigResource, MetadataRecord};
    use coreline_config::racks::{LEADER_RACKS, MIN_RACKS, MIN_RACKS_CAP};
    use coreline_formats::ids::{PartitionIndex, TopicId};

    /// Returns brokers 1 and 2 in rack a, 3 in b and 4 in c, and a topic whose partitions have these replicas, in-sync
    /// replicas and eligible replicas.
    fn cluster(partitions: &[[&[i32]; 3]], defaults: &[(&str, &str)]) -> ClusterImage {
        let broker = |(id, rack): (i32, &str)| {
            let (id, host, rack) = (BrokerId(id), "h".to_owned(), Some(rack.to_owned()));
            MetadataRecord::BrokerRegistered { id, host, port: 1, rack, epoch: 1, member: None }
        };
        let partition = |lists: &[&[i32]; 3]| {
            let [replicas, isr, eligible] = lists.map(|ids| ids.iter().copied().map(BrokerId).collect::<BrokerList>());
            PartitionImage { leader: isr[0], replicas, isr, eligible, ..PartitionImage::default() }
        };
        let (topic, partitions) = (TopicId::default(), partitions.iter().map(partition).collect());
        let mut records: Vec<_> = (1..).zip(["a", "a", "b", "c"]).map(broker).collect();
        records.push(MetadataRecord::TopicCreated { id: topic, name: "t".into() });
        records.push(MetadataRecord::PartitionsCreated { topic, first: PartitionIndex(0), partitions });
        records.extend(defaults.iter().map(|(name, value)| MetadataRecord::ConfigChanged {
            resource: ConfigResource::Broker(None),
            name: (*name).to_owned(),
            value: Some((*value).to_owned()),
        }));
        ClusterImage::from_records(1, &records)
    }

    fn all(image: &ClusterImage) -> DescribeRacksResponse {
        survey(image, ElectionSettings::default(), NAMED_MAX, |_| true)
    }

    fn indexes(set: &PartitionSet) -> Vec<i32> {
        let named: Vec<i32> = set.named.iter().flat_map(|(_, indexes)| indexes.clone()).collect();
        assert_eq!(named.len() as i64, set.count);
        named
    }

    #[test]
    fn the_loss_of_a_rack_costs_writes_or_records() {
        let on: &[i32] = &[1, 2, 3];
        let image = cluster(&[[on, on, &[]], [on, &[1, 2], &[]], [on, &[1], &[3]]], &[("min.insync.replicas", "2")]);
        let found = all(&image);
        let losses =
            found.racks.iter().map(|rack| (rack.leaders, indexes(&rack.lose_writes), indexes(&rack.lose_records)));
        assert_eq!(losses.collect::<Vec<_>>(), [(3, vec![0, 2], vec![1]), (0, vec![2], vec![]), (0, vec![], vec![])]);
        assert_eq!(indexes(&found.short_of_replicas), [2]);
        for (named_max, may_describe, named) in
            [(1, true, vec![("t".to_owned(), vec![0])]), (9, false, vec![]), (-1, true, vec![])]
        {
            let found = survey(&image, ElectionSettings::default(), named_max, |_| may_describe);
            assert_eq!(found.racks[0].lose_writes, PartitionSet { count: 2, named });
        }
    }

    #[test]
    fn a_lowered_minimum_keeps_writes_but_hides_no_shortfall() {
        let partitions: [[&[i32]; 3]; 3] = [[&[1, 3], &[1, 3], &[]], [&[1, 2], &[1, 2], &[]], [&[3, 4], &[3], &[]]];
        let found = all(&cluster(&partitions, &[(MIN_RACKS, "2")]));
        assert_eq!((found.lowered_to, indexes(&found.racks[0].lose_writes)), (0, vec![0]));
        let found = all(&cluster(&partitions, &[(MIN_RACKS, "2"), (MIN_RACKS_CAP, "1")]));
        assert_eq!((found.lowered_to, indexes(&found.racks[0].lose_writes)), (1, vec![]));
        assert_eq!(indexes(&found.in_too_few_racks), [1]);
        assert!(indexes(&found.short_of_racks).contains(&2) && found.refusing.count == 0);
        let found = all(&cluster(&partitions, &[(MIN_RACKS, "3"), (MIN_RACKS_CAP, "2")]));
        assert_eq!(indexes(&found.refusing), [1, 2], "the cap is still too high for them");
    }

    #[test]
    fn leaders_outside_the_preferred_racks_and_racks_that_do_not_exist_are_found() {
        let partitions: [[&[i32]; 3]; 3] = [[&[1, 3], &[3, 1], &[]], [&[1, 3], &[1, 3], &[]], [&[1, 4], &[1, 4], &[]]];
        let found = all(&cluster(&partitions, &[(LEADER_RACKS, "x,b,a,x")]));
        assert_eq!((indexes(&found.led_elsewhere), indexes(&found.placed_elsewhere)), (vec![1], vec![2]));
        let unknown: Vec<_> = found.unknown_leader_racks.iter().map(|(name, set)| (&**name, set.count)).collect();
        assert_eq!(unknown, [("x", 3)]);
    }
}
