//! A topic whose records are older than the default retention, on servers whose files switch retention off. One server that
//! lacks that setting would delete them, and its followers with it.

use crate::side_topic::{self, Writer};
use crate::world::World;
use std::collections::BTreeMap;
use std::rc::Rc;

pub(crate) const TOPIC: &str = "archive";
const MONTH_MS: i64 = 30 * 24 * 3_600_000;

/// Returns the acknowledged records.
pub(crate) async fn run(world: Rc<World>) -> BTreeMap<i64, u32> {
    let settings = side_topic::tiered(&world);
    world.retry(TOPIC, async || side_topic::create(&world, TOPIC, world.replicas(), settings).await).await;
    let mut writer = Writer::new(&world, TOPIC);
    writer.age_ms = MONTH_MS;
    writer.write_until_finishing(&world).await
}
