//! A pass begins every `coreline.scrub.interval.ms`, and is paced to take half of that. The other half is for downtime and busy disks.

use crate::checkpoint::Progress;
use crate::findings::Findings;
use crate::replicas::local_bytes;
use coreline_config::keys::SCRUB_INTERVAL_MS;
use coreline_formats::cold::Order;
use coreline_formats::ids::PartitionId;
use coreline_jobs::{Job, Kind};
use coreline_store::Verified;
use std::time::Duration;

/// A node that has just started has other work. One that has never scrubbed may well be a short-lived one.
const RESUMES_AFTER: Duration = Duration::from_secs(60);
const FIRST_AFTER: Duration = Duration::from_secs(3600);
const SAVED_EVERY: Duration = Duration::from_secs(60);
const BYTES_PER_SECOND_MIN: f64 = 1e6;
/// Each replica counts this much more, for its load.
const REPLICA_BYTES: u64 = 64 << 10;

/// Returns at once if the scrubber is off.
pub(crate) async fn run(findings: &Findings) {
    let (shard, checkpoint) = (&findings.shard, &findings.checkpoint);
    let (runtime, interval) =
        (&shard.runtime, Duration::from_millis(shard.config.get(SCRUB_INTERVAL_MS).unsigned_abs()));
    if interval.is_zero() {
        return;
    }
    runtime
        .sleep((interval / 4).min(if checkpoint.get().began_ms.is_some() { RESUMES_AFTER } else { FIRST_AFTER }))
        .await;
    let job = shard.jobs.track(Kind::Scrub, "").with_patience(interval.max(FIRST_AFTER));
    loop {
        let Progress { began_ms, next, .. } = checkpoint.get();
        // After the clock was set back, it is unknown.
        let age = began_ms
            .and_then(|began_ms| u64::try_from(runtime.wall_ms().saturating_sub(began_ms)).ok())
            .map(Duration::from_millis);
        match (next, age) {
            (None, Some(age)) if age < interval => runtime.sleep((interval - age).min(FIRST_AFTER)).await,
            (Some(_), Some(age)) => {
                verify_all(findings, &job, (began_ms, next), (interval / 2).saturating_sub(age).max(interval / 8)).await
            }
            _ => verify_all(findings, &job, (Some(runtime.wall_ms()), None), interval / 2).await,
        }
    }
}

/// Verifies the replicas from `next` on, in about this `time`.
async fn verify_all(
    findings: &Findings,
    job: &Job,
    (began_ms, next): (Option<i64>, Option<(PartitionId, i64)>),
    time: Duration,
) {
    let (shard, runtime) = (&findings.shard, &findings.shard.runtime);
    job.waits_for(
        format_args!("a pass takes longer than {SCRUB_INTERVAL_MS}"),
        "check the load of the disks, or raise that setting",
    );
    let mut ids = findings.replicas("").await;
    ids.retain(|id| next.is_none_or(|(first, _)| first <= *id));
    ids.order();
    let mut total = 0;
    for id in &ids {
        total += REPLICA_BYTES + local_bytes(shard, *id).await;
    }
    let rate = (total as f64 / time.as_secs_f64()).max(BYTES_PER_SECOND_MIN);
    let save = |next| {
        findings.checkpoint.update(shard, move |saved| {
            (saved.began_ms, saved.next) = (began_ms, next);
            true
        })
    };
    let (mut due, mut save_at) = (runtime.now(), runtime.now());
    for id in ids {
        let mut extra = REPLICA_BYTES;
        let pace = async |_, piece: &Verified| {
            if piece.corrupt.is_some() {
                return false;
            }
            if save_at <= runtime.now() {
                save(Some((id, piece.next.offset))).await;
                save_at = runtime.now().plus(SAVED_EVERY.min(time / 8));
            }
            // Time that was lost is not made up for in a burst.
            due = due
                .plus(Duration::from_secs_f64((piece.bytes + std::mem::take(&mut extra)) as f64 / rate))
                .max(runtime.now());
            runtime.sleep(due.since(runtime.now())).await;
            true
        };
        // A second read must confirm what the first has found.
        if findings.walk(next.filter(|(first, _)| *first == id).unwrap_or((id, 0)), pace).await != Ok(true) {
            findings.check(id).await;
        }
    }
    save(None).await;
    job.idle();
}
