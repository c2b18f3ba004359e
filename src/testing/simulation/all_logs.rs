//! The records of all topics at the end of a run, for finales that must bring all of them back.

use crate::broker::Hosts;
use crate::deleted_keys;
use crate::replicas::Partition;
use crate::side_topic::{self, Log};
use crate::world::{World, fail};
use std::collections::BTreeMap;

/// The logs by the names of their partitions. Those of the coordinators are left out, because they go on writing.
pub(crate) struct AllLogs(BTreeMap<String, (Partition, Log)>);

impl AllLogs {
    pub(crate) async fn read(world: &World, hosts: &mut Hosts) -> Self {
        Self::read_at_least(world, hosts, &[]).await
    }

    /// Waits for the `expected` partitions, because a broker may not know yet that a topic was undeleted.
    async fn read_at_least(world: &World, hosts: &mut Hosts, expected: &[&String]) -> Self {
        let mut all = BTreeMap::new();
        let read = async || {
            for partition in side_topic::partitions(world).await? {
                if !partition.topic.0.starts_with("__") && !all.contains_key(&partition.name()) {
                    let log = side_topic::read(world, &partition, None).await?;
                    all.insert(partition.name(), (partition, log));
                }
            }
            expected
                .iter()
                .find(|name| !all.contains_key(**name))
                .map_or(Ok(()), |name| Err(format!("{name} is missing")))
        };
        hosts.until("read all partitions", read).await;
        Self(all)
    }

    /// Reads all logs again, and fails the run if they have changed.
    pub(crate) async fn check(self, world: &World, hosts: &mut Hosts) {
        let after = Self::read_at_least(world, hosts, &Vec::from_iter(self.0.keys())).await.0;
        let before = self.0;
        if !before.keys().eq(after.keys()) {
            fail(format!("the partitions {:?} have become {:?}", before.keys(), after.keys()));
        }
        for ((name, (partition, before)), (_, after)) in before.into_iter().zip(after.into_values()) {
            world.check(compare(world, &partition, before, after).map_err(|what| format!("{name} now {what}")));
        }
    }
}

fn compare(world: &World, partition: &Partition, mut before: Log, mut after: Log) -> Result<(), String> {
    let name = partition.topic.0.as_str();
    let plan = world.scenario.topics.iter().find(|plan| plan.name == name);
    let cleanup = plan.map(|plan| plan.intent().cleanup).unwrap_or_default();
    // Retention goes on meanwhile, and by default deletes records with old timestamps.
    let expires = cleanup.moves_start() || plan.is_some() && world.scenario.has_event_times;
    if after.start != before.start && !expires || after.end < before.end {
        return Err(format!("has {}..{} instead of {}..{}", after.start, after.end, before.start, before.end));
    }
    let start = before.start.max(after.start);
    [&mut before, &mut after].into_iter().for_each(|log| log.records.retain(|offset, _| *offset >= start));
    let is_same = if cleanup.compacted || name == deleted_keys::TOPIC {
        side_topic::values(&before.records) == side_topic::values(&after.records)
    } else {
        before.records == after.records
    };
    if is_same {
        Ok(())
    } else {
        Err(format!("has other records: {:?} instead of {:?}", after.records.keys(), before.records.keys()))
    }
}
