//! What one core has done since its start, for DescribeLoad: a few counters, and not the whole report of a scrape.

use super::shard_report::CoreLoad;
use super::steps::Steps;
use crate::Shard;
use coreline_config::PollChoice;
use coreline_formats::protocol::describe_load::CoreRow;

/// Converts a counter to the protocol's type.
pub fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// Reads the counters of a core. The topics are read in short steps.
pub async fn core_load(shard: &Shard, with_topics: bool) -> CoreLoad {
    let counters = shard.runtime.counters();
    let (stalls, longest_stall) = shard.runtime.stalled();
    let polls_always = shard.config.poll == PollChoice::Dedicated;
    let row = CoreRow {
        core: i32::from(shard.id.0),
        busy_nanos: if polls_always { -1 } else { signed(counters.cpu_nanos) },
        requests: signed(shard.latencies.answered().iter().map(|(_, count)| count).sum()),
        received_bytes: signed(counters.recv_bytes),
        sent_bytes: signed(counters.send_bytes),
        written_bytes: signed(counters.write_bytes),
        read_bytes: signed(counters.read_bytes),
        stalls: signed(stalls),
        longest_stall_nanos: i64::try_from(longest_stall.as_nanos()).unwrap_or(i64::MAX),
        connections: signed(shard.meters.connections.get()),
        partitions: i64::try_from(shard.store.partition_count()).unwrap_or(i64::MAX),
    };
    if !with_topics {
        return CoreLoad { row, topics: Vec::new() };
    }
    let steps = Steps::begin(&shard.runtime, &shard.meters.longest_scrape_step);
    let is_known = |id| shard.image().topic_by_id(id).is_some();
    let topics = shard.store.intake(is_known, &async || steps.pause().await).await;
    CoreLoad { row, topics }
}
