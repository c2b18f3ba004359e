//! Measures what the console shows over time: it asks all brokers every few seconds. What takes a cluster long is measured
//! less often, and never twice at a time.

use super::answer::Refusal;
use super::app::{App, Work};
use super::history::EVERY;
use coreline_client::groups::{Groups, Lags};
use coreline_client::{Admin, now_ms};
use coreline_connection::{Client, ClientResult};
use coreline_formats::Error;
use coreline_formats::protocol::describe_latency::DescribeLatencyResponse;
use coreline_formats::protocol::describe_load::DescribeLoadResponse;
use coreline_formats::protocol::describe_objective::DescribeObjectiveResponse;
use coreline_node::net::on_behalf::Asker;
use coreline_pacing::backoff::Backoff;
use futures_util::future::join;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The slowest requests that each broker is asked for.
const SLOWEST: i32 = 10;
/// Measuring takes at most one in this many parts of the time.
const PARTS: u32 = 4;
/// The interval doubles from this to [`EVERY`], so that the pages of a node that has just started are not empty.
const FIRST_INTERVAL: Duration = Duration::from_secs(1);

/// Measures until the future is dropped.
pub(super) async fn run(app: Arc<App>) {
    let brokers = repeat(async || {
        let has_objective = app.config.latency_objective.is_some();
        let found = app.on_thread(Asker::Node, move |work: &Work| ask_brokers(work, has_objective)).await?;
        let mut history = app.history();
        history.note_loads(now_ms(), found.loads);
        history.latencies.note(now_ms(), found.latencies);
        history.objectives = found.objectives;
        Ok(())
    });
    let groups = repeat(async || {
        let lags = app.on_thread(Asker::Node, ask_for_lags).await?;
        app.history().note_lags(now_ms(), &lags);
        Ok(())
    });
    join(brokers, groups).await;
}

async fn repeat(measure: impl AsyncFn() -> Result<(), Refusal>) {
    let mut intervals = Backoff::new(FIRST_INTERVAL, EVERY);
    loop {
        let began = Instant::now();
        if let Err(refusal) = measure().await {
            // The charts have a gap there.
            tracing::debug!("the console failed to sample the cluster's metrics: {refusal}");
        }
        sleep(pause_after(began.elapsed(), intervals.next_pause())).await;
    }
}

/// Returns how long to wait after a measurement that took so long.
fn pause_after(took: Duration, every: Duration) -> Duration {
    every.saturating_sub(took).max(took * (PARTS - 1))
}

/// What the brokers that answer have said, by node id.
#[derive(Default)]
struct Answers {
    loads: BTreeMap<i32, DescribeLoadResponse>,
    latencies: BTreeMap<i32, DescribeLatencyResponse>,
    objectives: BTreeMap<i32, DescribeObjectiveResponse>,
}

fn ask_brokers(work: &Work, has_objective: bool) -> Result<Answers, Error> {
    let access = &work.access;
    let ask = |address: &str| -> ClientResult<_> {
        let mut client = Client::connect(address, &access.options)?;
        let mut admin = Admin::new(&mut client);
        let load = admin.describe_load()?;
        let latencies = admin.describe_latency(false, true, SLOWEST)?;
        // Its failure must not cost the other two.
        let objective = has_objective.then(|| admin.describe_objective().ok());
        Ok((load, latencies, objective.flatten()))
    };
    let mut found = Answers::default();
    for node in access.connect()?.metadata(Some(&[]))?.nodes {
        if !work.may_go_on() {
            break;
        }
        if let Ok((load, latencies, objective)) = ask(&node.address) {
            found.loads.insert(node.id, load);
            found.latencies.insert(node.id, latencies);
            found.objectives.extend(objective.map(|objective| (node.id, objective)));
        }
    }
    Ok(found)
}

fn ask_for_lags(work: &Work) -> Result<Lags, Error> {
    let mut groups = Groups::connect(&work.access.servers, &work.access.options)?;
    let listed = groups.list(&[], &[])?;
    groups.lags(&listed, &mut |_| work.check())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_cluster_is_measured_less_often() {
        let pauses = [0, 1, 5, 20].map(|took| pause_after(Duration::from_secs(took), EVERY).as_secs());
        assert_eq!(pauses, [15, 14, 15, 60]);
    }
}
