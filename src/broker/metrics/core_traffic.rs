//! The load of one core by client, topic and disk, for DescribeTraffic.

use coreline_cluster::controller::topic_cores::{TopicCores, limit};
use coreline_formats::protocol::describe_traffic::{DiskTotals, TopicPeak};
use coreline_node::Shard;
use coreline_node::metrics::{CoreTraffic, Steps, core_load, signed};
use coreline_store::StoreStats;
use std::path::Path;

/// The most clients and users that a broker lists.
pub(crate) const LISTED_CLIENTS_MAX: usize = 250;
/// Topics in one step of the work.
const STEP: usize = 32;

/// Reads the counters of a core. The topics are read in short steps.
pub(crate) async fn core_traffic(shard: &Shard, with_topics: bool) -> CoreTraffic {
    let load = core_load(shard, with_topics).await;
    let steps = Steps::begin(&shard.runtime, &shard.meters.longest_scrape_step);
    let clients = shard.meters.heaviest_clients(shard.runtime.now(), LISTED_CLIENTS_MAX);
    let (topics, mut fetches) = (if with_topics { shard.meters.fetched_topics() } else { Vec::new() }, Vec::new());
    for step in topics.chunks(STEP) {
        steps.pause().await;
        fetches.extend(step.iter().filter_map(|id| Some((*id, shard.meters.fetches_of(*id)?))));
    }
    let peaks = peaks(shard, &steps).await;
    CoreTraffic { load, clients, fetches, disks: disks(shard), peaks }
}

/// Returns the highest load of each busy topic whose partitions can move, and its cores.
async fn peaks(shard: &Shard, steps: &Steps<'_>) -> Vec<TopicPeak> {
    let (image, peaks, mut rows) = (shard.image(), shard.meters.topic_peaks.borrow().clone(), Vec::new());
    let number = |count: usize| i32::try_from(count).unwrap_or(i32::MAX);
    for (id, load) in peaks.all() {
        let Some(topic) = image.visible_topic_by_id(id).filter(|topic| !topic.internal) else { continue };
        steps.pause().await;
        let cores = TopicCores::of(&image, topic, shard.node_id());
        rows.push(TopicPeak {
            name: topic.name.to_string(),
            limit: limit(&topic.configs).map_or(0, number),
            cores: number(cores.in_use().count()),
            widest: number(cores.widest()),
            load,
            measured_seconds: signed(peaks.measured(id).as_secs()),
        });
    }
    rows
}

/// Returns the I/O of this core in each log directory that it uses.
fn disks(shard: &Shard) -> Vec<DiskTotals> {
    match shard.store.several() {
        Some(several) => several.stats().map(|(dir, stats)| disk_totals(&dir.path, &stats)).collect(),
        None => vec![disk_totals(&shard.config.data_dir, &shard.store.stats())],
    }
}

fn disk_totals(directory: &Path, stats: &StoreStats) -> DiskTotals {
    DiskTotals {
        directory: std::path::absolute(directory).as_deref().unwrap_or(directory).display().to_string(),
        commits: signed(stats.groups + stats.direct_writes),
        written_bytes: signed(stats.journal_bytes + stats.segment_bytes + stats.compaction_written_bytes),
        read_bytes: signed(stats.device_read_bytes + stats.compaction_read_bytes),
    }
}
