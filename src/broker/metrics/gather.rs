//! Gathers the report of one shard, in short steps.

use super::top_clients::CANDIDATES;
use coreline_config::{PollChoice, keys};
use coreline_formats::ids::TopicId;
use coreline_io::Counters;
use coreline_monitoring::latency::Span;
use coreline_monitoring::metrics::{Family, Samples, Value};
use coreline_node::Shard;
use coreline_node::metrics::{HandlerStats, ShardReport};
use coreline_security::quota::QuotaKey;
use coreline_store::Survey;
use std::time::Duration;

/// A transaction counts as late this long after `transaction.max.timeout.ms`, as in Kafka.
const LATE_MS: i64 = 5 * 60_000;
/// Number of topics in one step.
const STEP: usize = 32;

/// Gathers the report of a shard. Calls `pause` after each short step, so that other tasks may run.
pub async fn gather(shard: &Shard, handlers: HandlerStats, pause: &impl AsyncFn()) -> ShardReport {
    // The newest image each time: the counters of a topic that is created meanwhile must not be dropped.
    let known = |id| shard.image().topic_by_id(id).is_some();
    let leads = |id| shard.image().partition(id).is_some_and(|partition| partition.leader == shard.node_id());
    let mut survey = shard.store.survey(late_before_ms(shard), known, leads, pause).await;
    shard.store.report_whole_logs(&mut survey.logs, pause).await;
    pause().await;
    let counters = shard.runtime.counters();
    let mut report = ShardReport {
        shard: shard.id.0,
        uncleanable: std::mem::take(&mut survey.uncleanable),
        logs: std::mem::take(&mut survey.logs),
        intake: std::mem::take(&mut survey.intake),
        offline: survey.failed_leaders,
        idle: idle_share(shard, &counters),
        objective: shard.describe_objective(),
        stuck: shard.jobs.report(),
        ..ShardReport::default()
    };
    let samples = &mut report.samples;
    connections(shard, samples);
    handler_stats(&handlers, samples);
    log(&survey, report.logs.len() as u64, samples);
    copied_bytes(shard, &survey, &counters, samples);
    runtime(shard, &counters, samples);
    requests(shard, samples);
    if let Some(tiers) = shard.store.tiers() {
        report.remote = tiers.stats(pause).await.into_iter().collect();
        samples.whole(Family::RemoteFailing, report.remote.iter().map(|(_, stats)| stats.failing).sum());
    }
    samples.whole(Family::ReplicationBytesIn, shard.peers.fetched_bytes());
    samples.whole(Family::ReplicationBytesOut, shard.meters.replicated_bytes.get());
    (report.groups, report.lags) = (handlers.groups, handlers.lags);
    pause().await;
    report.clients = shard.meters.heaviest_clients(shard.runtime.now(), CANDIDATES);
    pause().await;
    fetches(shard, &mut report, known, pause).await;
    latencies(shard, &mut report, pause).await;
    report
}

/// Adds what Fetch requests have read, by topic, and drops the numbers of deleted topics.
async fn fetches(shard: &Shard, report: &mut ShardReport, known: impl Fn(TopicId) -> bool, pause: &impl AsyncFn()) {
    let topics = shard.meters.fetched_topics();
    for step in topics.chunks(STEP) {
        for id in step {
            if known(*id) {
                report.fetches.extend(shard.meters.fetches_of(*id).map(|fetches| (*id, fetches)));
            } else {
                shard.meters.forget_topic(*id);
            }
        }
        pause().await;
    }
}

/// Returns the time before which the last batch of a late transaction was written.
fn late_before_ms(shard: &Shard) -> i64 {
    shard.runtime.wall_ms() - shard.config.get(keys::TRANSACTION_MAX_TIMEOUT_MS) - LATE_MS
}

/// Adds latencies, one histogram in each step: each has three thousand cells.
async fn latencies(shard: &Shard, report: &mut ShardReport, pause: &impl AsyncFn()) {
    for (api, part) in shard.latencies.parts() {
        report.recent.extend(shard.latencies.row(api, part, Span::Recent, shard.runtime.now()));
        pause().await;
    }
    report.totals = shard.latencies.totals();
    pause().await;
}

fn requests(shard: &Shard, samples: &mut Samples) {
    for (api, count) in shard.latencies.answered() {
        samples.put(Family::Requests, &[("request", api.name())], Value::Whole(count));
    }
    for (api, error, count) in shard.meters.errors() {
        samples.put(Family::Errors, &[("request", api.name()), ("error", error)], Value::Whole(count));
    }
}

fn connections(shard: &Shard, samples: &mut Samples) {
    let meters = &shard.meters;
    samples.whole(Family::Connections, meters.connections.get());
    samples.whole(Family::ListenerConnections, meters.connections.get());
    samples.whole(Family::Broken, meters.refused.get());
    let authentications = [
        (Family::Authenticated, &meters.authenticated[0]),
        (Family::Unauthenticated, &meters.unauthenticated[0]),
        (Family::Reauthenticated, &meters.authenticated[1]),
        (Family::NotReauthenticated, &meters.unauthenticated[1]),
        (Family::ListenerAuthenticated, &meters.authenticated[0]),
        (Family::ListenerUnauthenticated, &meters.unauthenticated[0]),
    ];
    for (family, count) in authentications {
        samples.whole(family, count.get());
    }
    let muted = [
        (Family::MutedProducers, QuotaKey::ProducerByteRate),
        (Family::MutedConsumers, QuotaKey::ConsumerByteRate),
        (Family::MutedByTime, QuotaKey::RequestPercentage),
        (Family::MutedByChanges, QuotaKey::ControllerMutationRate),
    ];
    for (family, quota) in muted {
        samples.whole(family, meters.muted[quota as usize].get());
    }
    if let Some(counts) = meters.routing() {
        let mut put = |family, label, (name, value)| samples.put(family, &[(label, name)], Value::Whole(value));
        put(Family::RoutedRequests, "where", ("here", counts.local));
        put(Family::RoutedRequests, "where", ("elsewhere", counts.remote));
        put(Family::ConnectionMoves, "direction", ("left", counts.moved_out));
        put(Family::ConnectionMoves, "direction", ("came", counts.moved_in));
    }
}

fn handler_stats(stats: &HandlerStats, samples: &mut Samples) {
    samples.whole(Family::FetchSessions, stats.sessions as u64);
    samples.whole(Family::FetchSessionEvictions, stats.session_evictions);
    samples.whole(Family::Groups, stats.groups.groups);
    samples.whole(Family::Members, stats.groups.members);
    samples.whole(Family::CommittedOffsets, stats.groups.offsets);
    let states = [
        // A consumer group that assigns or reconciles partitions is between the same two states.
        (Family::PreparingGroups, ["PreparingRebalance", "Assigning"]),
        (Family::CompletingGroups, ["CompletingRebalance", "Reconciling"]),
        (Family::StableGroups, ["Stable", ""]),
        (Family::EmptyGroups, ["Empty", ""]),
    ];
    for (family, names) in states {
        samples.whole(family, names.iter().filter_map(|name| stats.groups.states.get(name)).sum());
    }
    for (state, count) in &stats.groups.streams_states {
        samples.put(Family::StreamsGroups, &[("state", *state)], Value::Whole(*count));
    }
    for (state, count) in &stats.transactional_ids {
        samples.put(Family::TransactionalIds, &[("state", *state)], Value::Whole(*count));
    }
}

fn log(survey: &Survey, loaded: u64, samples: &mut Samples) {
    let stats = &survey.stats;
    samples.put(Family::FlushSeconds, &[], Value::Times(Box::new(survey.flush_times.clone())));
    let all = [
        (Family::Partitions, survey.partitions),
        (Family::LoadedPartitions, loaded),
        (Family::OfflinePartitions, survey.failed),
        (Family::Segments, survey.segments),
        (Family::OpenTransactions, survey.open_transactions),
        (Family::LateTransactions, survey.late),
        (Family::CompactionWaiting, survey.compaction_waiting),
        (Family::Batches, stats.batches),
        (Family::GroupCommits, stats.groups),
        (Family::JournalBytes, stats.journal_bytes),
        (Family::DirectWrites, stats.direct_writes),
        (Family::SegmentBytes, stats.segment_bytes),
        (Family::NotDurableBytes, stats.not_durable_bytes),
        (Family::UnflushedBytes, stats.unflushed_bytes),
        (Family::CacheBytes, stats.cache_bytes),
        (Family::OpenFiles, stats.open_files),
        (Family::ColdBytes, stats.cold_bytes),
        (Family::DeviceReadBytes, stats.device_read_bytes),
        (Family::SharedReadBytes, stats.shared_read_bytes),
        (Family::RetentionSegments, stats.retention_segments),
        (Family::RetentionBytes, stats.retention_bytes),
        (Family::SetAsideRecords, stats.set_aside_records),
        (Family::UncleanableCount, stats.uncleanable_partitions),
        (Family::Compactions, stats.compactions),
        (Family::CompactedRecords, stats.compacted_records),
        (Family::CompactionReadBytes, stats.compaction_read_bytes),
        (Family::CompactionWrittenBytes, stats.compaction_written_bytes),
    ];
    all.into_iter().for_each(|(family, value)| samples.whole(family, value));
}

fn copied_bytes(shard: &Shard, survey: &Survey, counters: &Counters, samples: &mut Samples) {
    let copies = [
        ("frame", shard.meters.frame_copied_bytes.get()),
        ("batch", shard.meters.batch_copied_bytes.get()),
        ("chunk", survey.stats.copied_bytes),
        ("write", counters.write_bytes),
        ("read", counters.read_copied_bytes),
    ];
    for (place, bytes) in copies {
        samples.put(Family::CopiedBytes, &[("where", place)], Value::Whole(bytes));
    }
}

fn runtime(shard: &Shard, counters: &Counters, samples: &mut Samples) {
    samples.whole(Family::ReceivedBytes, counters.recv_bytes);
    samples.whole(Family::SentBytes, counters.send_bytes);
    for (result, bytes) in [
        ("direct", counters.lent_direct_bytes),
        ("copied", counters.lent_copied_bytes),
        ("spliced", counters.spliced_bytes),
    ] {
        samples.put(Family::ZeroCopyBytes, &[("result", result)], Value::Whole(bytes));
    }
    samples.whole(Family::LentBytes, counters.lent_bytes);
    samples.whole(Family::Accepted, counters.accepted);
    let calls = [
        ("recv", counters.recv_calls),
        ("send", counters.send_calls),
        ("epoll_wait", counters.readiness_wakeups),
        ("file read", counters.reads),
        ("file write", counters.writes),
        ("fdatasync", counters.syncs),
    ];
    for (call, count) in calls {
        samples.put(Family::SystemCalls, &[("call", call)], Value::Whole(count));
    }
    samples.put(Family::IoBackend, &[("backend", shard.runtime.backend())], Value::Whole(1));
    // A simulation counts neither.
    if counters.allocations > 0 {
        samples.whole(Family::Allocations, counters.allocations);
    }
    if counters.cpu_nanos > 0 {
        samples.real(Family::CoreCpuSeconds, Duration::from_nanos(counters.cpu_nanos).as_secs_f64());
    }
    let (stalls, longest) = shard.runtime.stalled();
    samples.whole(Family::Stalls, stalls);
    samples.real(Family::LongestStall, longest.as_secs_f64());
    samples.real(Family::LongestScrapeStep, shard.meters.longest_scrape_step.get().as_secs_f64());
    samples.whole(Family::Rebalances, shard.meters.rebalances.get());
}

/// Returns the share of time that the core was idle. A core that polls all the time never is, whatever its load.
fn idle_share(shard: &Shard, counters: &Counters) -> Option<f64> {
    let is_known = counters.cpu_nanos > 0 && shard.config.poll != PollChoice::Dedicated;
    let used = Duration::from_nanos(counters.cpu_nanos);
    is_known.then(|| shard.meters.busy.idle_share(shard.runtime.now(), used))
}
