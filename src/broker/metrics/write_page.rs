//! Writes a page: the samples of all shards, and the metrics of the whole node. This is done in short steps on the core
//! of the endpoint: another thread would take a core from its shard for longer.

use super::fair_share::put_fair_share;
use super::node_health_checks::Problem;
use super::node_report::NodeReport;
use super::replica_lag::put_replica_lags;
use super::request_times::put_request_times;
use super::top_clients::put_clients;
use super::topic_metrics::{OtherTopics, put_topics};
use coreline_monitoring::metrics::{Family, Page};
use coreline_node::disks::{LogDir, Trouble};
use coreline_node::metrics::ShardReport;
use coreline_node::metrics::feature_report::put_features;
use smallvec::SmallVec;
use std::cell::RefCell;

/// Writes everything to the page. Calls `pause` after each short step, so that other tasks may run. `others` lives as long as the
/// node.
pub(super) async fn write_page(
    page: &mut Page,
    mut node: NodeReport,
    others: &RefCell<OtherTopics>,
    pause: &impl AsyncFn(),
) {
    put_node(page, &node);
    for shard in &mut node.shards {
        put_shard(page, shard);
        pause().await;
    }
    put_request_times(page, &mut node.shards, pause).await;
    put_clients(page, &mut node.shards, pause).await;
    if node.config.quorum.is_broker {
        put_replica_lags(page, &node.shards);
        put_features(page, &node.shards, pause).await;
    }
    put_topics(page, &mut node, others, pause).await;
}

/// Adds the metrics of the whole node.
fn put_node(page: &mut Page, node: &NodeReport) {
    let mut whole = |family, value| page.whole(family, &[], value);
    if let Some(process) = node.process {
        whole(Family::ResidentBytes, process.resident_bytes);
        whole(Family::OpenFds, process.open_fds);
        if let Some((read, written)) = process.disk_bytes {
            whole(Family::DiskRead, read);
            whole(Family::DiskWritten, written);
        }
    }
    let is_full = u64::from(node.disk_is_full);
    whole(Family::DiskFull, is_full);
    let is_unusable =
        |problem: &&Problem| matches!(problem, Problem::LogDir { trouble: Trouble::Offline | Trouble::Full, .. });
    whole(Family::OfflineDirectories, (node.problems.iter().filter(is_unusable).count() as u64).max(is_full));
    if let Some(disk) = node.disk {
        whole(Family::DiskFreeBytes, disk.free_bytes);
        whole(Family::DiskBytes, disk.size_bytes);
    }
    for cause in Problem::CAUSES {
        let is_found = node.problems.iter().any(|problem| problem.cause() == cause);
        page.whole(Family::NodeProblem, &[("cause", cause)], u64::from(is_found));
    }
    for kind in coreline_jobs::Kind::ALL {
        let count: usize = node.shards.iter().map(|shard| shard.stuck.count(kind)).sum();
        page.whole(Family::StuckJobs, &[("kind", kind.name())], count as u64);
    }
    if let Some((disks, troubles)) = &node.log_dirs {
        disks.configured().zip(troubles).for_each(|((_, dir), trouble)| put_log_dir(page, dir, *trouble));
    }
    put_cluster(page, node);
    if let Some(shard) = node.shards.first() {
        put_fair_share(page, &shard.objective);
    }
    if let Some(process) = node.process {
        page.real(Family::CpuSeconds, &[], process.cpu_seconds);
    }
    let idle: Vec<f64> = node.shards.iter().filter_map(|shard| shard.idle).collect();
    if !idle.is_empty() {
        let mean = idle.iter().sum::<f64>() / idle.len() as f64;
        page.real(Family::NetworkIdle, &[], mean);
        page.real(Family::HandlerIdle, &[], mean);
    }
}

fn put_log_dir(page: &mut Page, dir: &LogDir, trouble: Option<Trouble>) {
    let label = [("directory", dir.name.as_str())];
    for state in [None, Some(Trouble::Offline), Some(Trouble::Hung), Some(Trouble::Full), Some(Trouble::Slow)] {
        page.whole(Family::LogDirState, &[label[0], ("state", Trouble::state(state))], u64::from(state == trouble));
    }
    page.whole(Family::LogDirReplicas, &label, dir.replicas());
    page.whole(Family::LogDirWrittenBytes, &label, dir.written_bytes());
    page.whole(Family::LogDirCordoned, &label, u64::from(dir.is_cordoned()));
    if let Some(space) = dir.space() {
        page.whole(Family::LogDirFreeBytes, &label, space.free_bytes);
        page.whole(Family::LogDirBytes, &label, space.size_bytes);
    }
}

/// Adds what the node knows of its cluster. As in Kafka, only controllers count brokers.
fn put_cluster(page: &mut Page, node: &NodeReport) {
    let mut whole = |family, value| page.whole(family, &[], value);
    if node.config.quorum.is_broker {
        whole(Family::BrokerState, if node.is_stopping { 7 } else { 3 });
        whole(Family::AppliedMetadata, node.image.index);
        whole(Family::MetadataTimestamp, node.quorum.caught_up_ms.unsigned_abs());
        whole(Family::MetadataLag, node.quorum.lag_ms);
        whole(Family::IsrShrinks, node.isr_changes.shrinks);
        whole(Family::IsrExpands, node.isr_changes.expands);
    }
    if node.config.quorum.is_controller {
        let fenced = node.image.brokers.values().filter(|broker| broker.fenced).count();
        whole(Family::ActiveController, u64::from(node.quorum.is_active));
        whole(Family::FencedBrokers, fenced as u64);
        whole(Family::ActiveBrokers, (node.image.brokers.len() - fenced) as u64);
        whole(Family::UncleanElections, node.quorum.unclean_elections);
    }
    whole(Family::QuorumEpoch, node.quorum.term);
    whole(Family::CommittedMetadata, node.quorum.committed);
    if node.config.quorum.is_controller {
        for (action, count) in ["refused", "warned"].into_iter().zip(node.quorum.policy_violations) {
            page.whole(Family::PolicyViolations, &[("action", action)], count);
        }
    }
    page.real(Family::QuorumLeader, &[], node.quorum.leader.map_or(-1.0, |leader| f64::from(leader.0)));
}

/// Adds the samples of a shard, with its label, and removes them from its report.
fn put_shard(page: &mut Page, report: &mut ShardReport) {
    let shard = report.shard.to_string();
    for sample in std::mem::take(&mut report.samples).into_inner() {
        let mut labels: SmallVec<(&str, &str), 3> = SmallVec::new();
        labels.push(("shard", &shard));
        labels.extend(sample.labels.iter().map(|(name, value)| (*name, *value)));
        page.put(sample.family, &labels, &sample.value);
    }
    for (topic, index) in &report.uncleanable {
        page.whole(Family::Uncleanable, &[("topic", topic), ("partition", &index.to_string())], 1);
    }
}
