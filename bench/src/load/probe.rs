//! Mode `probe`: measures start-up and recovery times, in the same way for every broker.
//!
//! 1. *First answer*: the broker accepts a connection, and responds to ApiVersions and Metadata.
//! 2. *All answer*, for an existing topic: each of its (first `active`) partitions has a leader, responds to ListOffsets, and has
//!    acknowledged one record.

use super::batch::StampedBatches;
use super::producer::PRODUCE_VERSION;
use super::results::{Measured, RunResult};
use super::topics::leaders;
use super::{LoadError, Workload, broker_process};
use coreline_connection::{Cause, Client, OffsetSpec, produce_request, produced, retry};
use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

const PAUSE: Duration = Duration::from_millis(2);
/// The largest number of partitions in one request.
const REQUEST_PARTITIONS: usize = 500;

/// The time from which the probe counts: `since_ms` of the wall clock, or now.
struct Since {
    start: Instant,
    before: Duration,
}

impl Since {
    fn new(since_ms: u64) -> Self {
        let start = Instant::now();
        let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let before = if since_ms == 0 { Duration::ZERO } else { wall.saturating_sub(Duration::from_millis(since_ms)) };
        Self { start, before }
    }

    fn seconds(&self) -> f64 {
        (self.before + self.start.elapsed()).as_secs_f64()
    }
}

/// Probes until everything responds, or until `probe_timeout` has passed.
pub(super) fn run(workload: &Workload) -> Result<RunResult, LoadError> {
    let since = Since::new(workload.since_ms);
    let deadline = Instant::now() + Duration::from_secs(workload.probe_timeout);
    let mut client = retry_until(deadline, || {
        let mut client = Client::connect(&workload.bootstrap_server, workload.connection())?;
        client.metadata(Some(&[]))?;
        Ok(client)
    })?;
    let first_answer = since.seconds();
    let mut partitions = 0;
    if workload.active >= 0 {
        let topic = workload.topic.as_str();
        let mut leaders = retry_until(deadline, || leaders(&client.metadata(Some(&[topic]))?, topic))?;
        if workload.active > 0 {
            leaders.truncate(workload.active as usize);
        }
        partitions = leaders.len();
        let mut by_address: BTreeMap<String, Vec<i32>> = BTreeMap::new();
        for (partition, address) in leaders.into_iter().enumerate() {
            by_address.entry(address).or_default().push(partition as i32);
        }
        for (address, partitions) in by_address {
            let mut client = retry_until(deadline, || Ok(Client::connect(&address, workload.connection())?))?;
            retry_failed_partitions(deadline, &partitions, |part| list_offsets(&mut client, workload, part))?;
            retry_failed_partitions(deadline, &partitions, |part| produce(&mut client, workload, part))?;
        }
    }
    let measured = Measured {
        seconds: since.seconds(),
        records: partitions as u64,
        latency: None,
        broker: workload
            .broker_pid
            .and_then(broker_process::sample)
            .map(|now| (broker_process::Sample::default(), now)),
    };
    let mut result = RunResult::new(workload, measured);
    result.first_answer_seconds = Some(first_answer);
    Ok(result)
}

/// Returns true if waiting does not help. Brokers that are starting use all kinds of error codes, so of these only a missing
/// permission counts.
fn is_permanent(error: &LoadError) -> bool {
    match error {
        LoadError::Client(error) => !error.is_disconnect(),
        LoadError::Refused { code, .. } => Cause::of(*code) == Cause::Forbidden,
        LoadError::Connection { .. } | LoadError::Workload(_) => true,
    }
}

/// Repeats `attempt` until it succeeds or is refused permanently; after the deadline, returns its last error.
fn retry_until<T>(deadline: Instant, attempt: impl FnMut() -> Result<T, LoadError>) -> Result<T, LoadError> {
    retry(deadline, PAUSE, attempt, |result| result.as_ref().is_err_and(|error| !is_permanent(error)))
}

/// Sends a request about all `partitions`, and repeats it for those that return an error. `request` returns partitions with their
/// error codes.
fn retry_failed_partitions(
    deadline: Instant,
    partitions: &[i32],
    mut request: impl FnMut(&[i32]) -> Result<Vec<(i32, i16)>, LoadError>,
) -> Result<(), LoadError> {
    let mut waiting = partitions.to_vec();
    let attempt = || {
        let mut refused = Vec::new();
        for part in waiting.chunks(REQUEST_PARTITIONS) {
            refused.extend(request(part)?.into_iter().filter(|(_, code)| *code != 0));
        }
        waiting = refused.iter().map(|(partition, _)| *partition).collect();
        let error =
            |(partition, code): &(i32, i16)| LoadError::Refused { what: format!("partition {partition}"), code: *code };
        refused.first().map(error).map_or(Ok(()), Err)
    };
    // After any other error, the connection is broken.
    retry(
        deadline,
        PAUSE,
        attempt,
        |result| matches!(result, Err(error @ LoadError::Refused { .. }) if !is_permanent(error)),
    )
}

fn list_offsets(client: &mut Client, workload: &Workload, partitions: &[i32]) -> Result<Vec<(i32, i16)>, LoadError> {
    let found = client.list_offsets(&workload.topic, partitions, OffsetSpec::Latest)?;
    let codes = found.into_iter().map(|(partition, offset)| (partition, offset.err().unwrap_or(0)));
    check_complete(codes.collect(), partitions)
}

fn produce(client: &mut Client, workload: &Workload, partitions: &[i32]) -> Result<Vec<(i32, i16)>, LoadError> {
    let batch = StampedBatches::new(8).build([0].into_iter());
    let request = produce_request(-1, [(&*workload.topic, partitions.iter().map(|p| (*p, batch.clone())))]);
    let response = client.call_version(&request, PRODUCE_VERSION)?;
    let returned =
        produced(&response).map(|(_, index, fate)| (index, fate.err().map_or(0, |refusal| refusal.code))).collect();
    check_complete(returned, partitions)
}

/// Refuses a response that does not have all requested partitions.
fn check_complete(returned: Vec<(i32, i16)>, requested: &[i32]) -> Result<Vec<(i32, i16)>, LoadError> {
    if returned.len() != requested.len() {
        let what = format!("expected a response with {} partitions, got {}", requested.len(), returned.len());
        return Err(LoadError::Workload(what));
    }
    Ok(returned)
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::error_code::ErrorCode;

    #[test]
    fn a_missing_permission_is_not_waited_for() {
        let codes = [ErrorCode::UnknownServerError, ErrorCode::TopicAuthorizationFailed].map(ErrorCode::code);
        let (deadline, mut next) = (Instant::now() + Duration::from_secs(3600), codes.into_iter());
        let ended = retry_failed_partitions(deadline, &[0], |_| Ok(vec![(0, next.next().unwrap_or(0))]));
        assert!(matches!(ended, Err(LoadError::Refused { code: 29, .. })), "{ended:?}");
        let mut next = codes.into_iter().map(|code| LoadError::Refused { what: String::new(), code });
        let ended = retry_until(deadline, || next.next().map_or(Ok(()), Err));
        assert!(matches!(ended, Err(LoadError::Refused { code: 29, .. })), "{ended:?}");
    }
}
