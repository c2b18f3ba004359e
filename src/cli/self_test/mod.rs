//! `coreline self-test`: has the brokers measure their disks and the network between them, and reports outliers.

mod outliers;
mod report;

use super::CommonArgs;
use crate::dry_run::DryRun;
use crate::units::duration;
use coreline_client::check_with_reason;
use coreline_client::each_node::{NodeClient, brokers, on_each};
use coreline_client::in_words::{bytes, counted};
use coreline_client::traffic::{Order, Traffic, View};
use coreline_formats::cold::{Gather, Order as _};
use coreline_formats::protocol::self_test::{GRACE_MS, Measurement, SelfTestResponse, Step};
use coreline_formats::{Error, failure};
use report::{Report, Subject, Tested};
use std::collections::BTreeMap;
use std::time::Duration;

/// The shortest and the longest single measurement.
const MEASUREMENT_MS: (u64, u64) = (100, 3000);
/// A cluster is busy if clients write and read this many bytes per second, or write this many records.
const BUSY_BYTES_PER_SECOND: f64 = (1 << 20) as f64;
const BUSY_RECORDS_PER_SECOND: f64 = 100.0;

/// Measure the disks of all brokers and the network between them, and report outliers.
///
/// Each broker measures the fsync latency and the write throughput of each of its disks, and the latency and the
/// bandwidth to each other broker. That saturates them, so the command refuses a cluster that is serving clients. The
/// Alter permission on the cluster is required.
///
/// The exit code is 1 if a measurement fails or is an outlier.
#[derive(Debug, clap::Args)]
pub(crate) struct SelfTestArgs {
    #[command(flatten)]
    common: CommonArgs,
    /// The time for all measurements together; seconds if it has no unit. Each takes at least 0.1 and at most 3 seconds.
    #[arg(long, default_value = "30s", value_name = "DURATION", value_parser = duration(1..=3600))]
    seconds: Duration,
    /// Measure only the disks, or only the network.
    #[arg(long, value_enum, value_name = "PART")]
    only: Option<Part>,
    /// Test only this broker; may be repeated.
    #[arg(long, value_name = "ID")]
    broker: Vec<i32>,
    /// Run even if the cluster is busy. Its clients will be slower, and the results less reliable.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    dry_run: DryRun,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Part {
    Disks,
    Network,
}

/// Runs the command. Returns the output, and true if everything was measured, and nothing is an outlier.
pub(crate) fn run(args: &SelfTestArgs) -> Result<(String, bool), Error> {
    // Longer than a broker waits for a hung disk, so that its own explanation arrives.
    let timeout = Duration::from_millis(2 * MEASUREMENT_MS.1 + u64::from(GRACE_MS.unsigned_abs()));
    let mut nodes = brokers(&args.common.access(timeout)?, &args.broker)?;
    let (mut directories, mut report) = (BTreeMap::new(), Report::default());
    let plans = on_each(&mut nodes, |node| ask(node, Step::Plan, 0, 0));
    for (node, plan) in nodes.iter().zip(plans) {
        match plan {
            Ok(plan) => drop(directories.insert(node.id, plan.directories)),
            Err(why) => report.untested.push((node.id, why.into_message())),
        }
    }
    nodes.retain(|node| directories.contains_key(&node.id));
    if nodes.is_empty() {
        return Err(report.untested_in_words().trim_end().into());
    }
    if !args.force {
        check_idle(&Traffic::measure(&mut nodes, true, Duration::from_secs(1)))?;
    }
    let rounds = rounds(&directories, args.only);
    if rounds.is_empty() {
        return Err("there is nothing to measure: a test of the network needs at least 2 brokers".into());
    }
    report.measurement_ms =
        (args.seconds.as_millis() as u64 / (2 * rounds.len() as u64)).clamp(MEASUREMENT_MS.0, MEASUREMENT_MS.1);
    if args.dry_run.is_on {
        let (count, ms) =
            (rounds.iter().map(Round::len).sum::<usize>(), report.measurement_ms * 2 * rounds.len() as u64);
        let text = format!(
            "would make {} of disks and links, in {ms} ms\n{}",
            counted(count, "test"),
            report.untested_in_words()
        );
        return Ok((if args.common.json { format!("{}\n", report.to_json()) } else { text }, report.has_passed()));
    }
    report.tested = measure(&mut nodes, rounds, report.measurement_ms);
    outliers::mark_outliers(&mut report.tested);
    Ok((if args.common.json { format!("{}\n", report.to_json()) } else { report.to_text() }, report.has_passed()))
}

fn ask(node: &mut NodeClient, step: Step, target: i32, duration_ms: u64) -> Result<SelfTestResponse, Error> {
    let response = node.ask(|admin| admin.self_test(step, target, duration_ms as i32))?;
    check_with_reason(response.error_code, response.error_message.as_deref()).map(|()| response)
}

fn check_idle(traffic: &Traffic) -> Result<(), Error> {
    let advice = "The test would slow clients down and measure their load, too; use --force to run it anyway";
    if let Some((id, why)) = traffic.problems().next() {
        return Err(failure!("cannot tell whether broker {id} is busy: {why}. {advice}"));
    }
    let topics = traffic.rows(View::Topic, Order::Load);
    let [records, bytes_in, bytes_out] =
        [0, 1, 2].map(|at| topics.iter().filter_map(|row| row.values[at]).sum::<f64>());
    if records < BUSY_RECORDS_PER_SECOND && bytes_in + bytes_out < BUSY_BYTES_PER_SECOND {
        return Ok(());
    }
    let (written, read) = (bytes(bytes_in as u64), bytes(bytes_out as u64));
    Err(failure!("the cluster is busy: clients write {records:.0} records/s ({written}/s) and read {read}/s. {advice}"))
}

/// What each broker measures at the same time as the others.
type Round = BTreeMap<i32, Subject>;

/// Plans the test. In a round of the network, each broker sends to the one that is a certain number of places after it,
/// so every broker receives from exactly one other, and n brokers need n - 1 rounds for all ordered pairs.
fn rounds(directories: &BTreeMap<i32, Vec<String>>, only: Option<Part>) -> Vec<Round> {
    let (ids, mut rounds) = (directories.keys().copied().collect::<Vec<i32>>(), Vec::new());
    if only != Some(Part::Network) {
        for index in 0..directories.values().map(Vec::len).max().unwrap_or(0) {
            let disk = |(id, all): (&i32, &Vec<String>)| {
                Some((*id, Subject::Disk { index: index as i32, directory: all.get(index)?.clone() }))
            };
            rounds.push(directories.iter().filter_map(disk).gather());
        }
    }
    if only != Some(Part::Disks) {
        for places in 1..ids.len() {
            let link = |(at, id): (usize, &i32)| (*id, Subject::Link { to: ids[(at + places) % ids.len()] });
            rounds.push(ids.iter().enumerate().map(link).gather());
        }
    }
    rounds
}

fn measure(nodes: &mut [NodeClient], rounds: Vec<Round>, duration_ms: u64) -> Vec<Tested> {
    let mut tested = Vec::new();
    for mut round in rounds {
        let mut latencies = BTreeMap::new();
        // All latencies come before any throughput, which would disturb them.
        for phase in 0..2 {
            let results = on_each(nodes, |node| {
                let Some((steps, target)) = round.get(&node.id).map(Subject::steps_and_target) else {
                    return Ok(Measurement::default());
                };
                ask(node, steps[phase], target, duration_ms).map(|response| response.measurement)
            });
            for (id, result) in nodes.iter().map(|node| node.id).zip(results) {
                let result = match (latencies.remove(&id), result) {
                    (None, Ok(latency)) => {
                        latencies.insert(id, latency);
                        continue;
                    }
                    (Some(latency), Ok(throughput)) => Ok((latency, throughput)),
                    // What has failed, perhaps after a long wait, is not tried again.
                    (_, Err(why)) => Err(why),
                };
                tested.extend(round.remove(&id).map(|subject| Tested::new(id, subject, result)));
            }
        }
    }
    tested.order_by(|a, b| (a.broker, &a.subject).cmp(&(b.broker, &b.subject)));
    tested
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_disk_and_ordered_pair_is_measured_once_and_no_broker_receives_twice_in_a_round() {
        let directories = [(1, 1), (2, 3), (5, 1), (9, 2)].map(|(id, disks)| (id, vec![String::new(); disks])).into();
        let disks = rounds(&directories, Some(Part::Disks));
        assert_eq!(disks.iter().map(BTreeMap::len).collect::<Vec<_>>(), [4, 2, 1]);
        let (network, mut pairs) = (rounds(&directories, Some(Part::Network)), BTreeSet::new());
        for round in &network {
            assert_eq!(round.values().collect::<BTreeSet<_>>().len(), 4);
            pairs.extend(round.iter().filter(|(from, subject)| **subject != Subject::Link { to: **from }));
        }
        assert_eq!((network.len(), pairs.len(), rounds(&directories, None).len()), (3, 12, 6));
    }
}
