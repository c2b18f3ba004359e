//! A compacted topic in which each key is written once, and some are then deleted for good. Tombstones expire at once, so a
//! replica that is away for a second misses what it would otherwise miss in days. No replica may bring such a key back.

use crate::coverage::Reach;
use crate::side_topic::{self, Log, Writer, key};
use crate::world::{World, server_name};
use std::collections::BTreeMap;
use std::rc::Rc;

pub(crate) const TOPIC: &str = "keys";
const SETTINGS: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("min.cleanable.dirty.ratio", "0"),
    ("delete.retention.ms", "0"),
    ("segment.ms", "50"),
];

/// For each key whose last write was acknowledged: true if that was a value, and false for a tombstone.
pub(crate) type Keys = BTreeMap<u32, bool>;

pub(crate) async fn run(world: &Rc<World>) -> Keys {
    world.retry(TOPIC, async || side_topic::create(world, TOPIC, world.replicas(), &SETTINGS).await).await;
    let (rng, mut writer, mut keys) = (world.rng(), Writer::new(world, TOPIC), Keys::new());
    while !world.finishing.get() {
        let live = Vec::from_iter(keys.iter().filter(|(_, is_live)| **is_live).map(|(number, _)| *number));
        if !live.is_empty() && rng.one_in(3) {
            let number = live[rng.index(live.len())];
            keys.remove(&number);
            keys.extend(writer.send(number, None).await.map(|_| (number, false)));
        } else {
            keys.extend(writer.write().await.map(|(_, number)| (number, true)));
        }
        world.pause(&rng).await;
    }
    keys
}

/// Returns the first key about which a log is wrong.
fn compare(log: &Log, keys: &Keys) -> Result<(), String> {
    let values = side_topic::values(&log.records);
    let wrong = keys.iter().find(|(number, is_live)| values.contains_key(&key(**number)) != **is_live);
    wrong.map_or(Ok(()), |(number, is_live)| Err(format!("key {number} is {}", if *is_live { "lost" } else { "back" })))
}

/// Checks each replica. A reader that the cleaner overtakes can miss a tombstone, so the run fails only if a difference stays.
pub(crate) async fn check(world: Rc<World>, keys: Keys) {
    let check = async || {
        let partition = side_topic::find(&world, TOPIC).await?;
        for replica in &partition.replicas {
            let log = side_topic::read(&world, &partition, Some(*replica)).await?;
            compare(&log, &keys).map_err(|what| format!("on {}, {what}", server_name(*replica)))?;
            let is_removed = |number: u32| log.records.values().all(|(found, _)| *found != key(number));
            if world.is_replicated() && keys.iter().any(|(number, _)| is_removed(*number)) {
                world.reach(Reach::TombstoneRemoved);
            }
        }
        Ok(())
    };
    world.retry(TOPIC, check).await;
}
