//! The results of a suite as one self-contained HTML page.

use super::report::{Report, StepResult, WorkloadResult, milliseconds, percentile};
use super::spec::Spec;
use crate::load::Latency;
use crate::load::html_page::{environment, page_start};
use crate::load::svg_charts::{Series, escape, percentile_chart, throughput_chart};
use std::fmt::Write as _;

const PERCENTILES: [f64; 4] = [50.0, 99.0, 99.9, 99.99];
/// The percentiles that are drawn against throughput. The last one is drawn in full colour.
const DRAWN: [f64; 3] = [50.0, 99.0, 99.99];

type Kind = (&'static str, fn(&StepResult) -> Option<&Latency>);
const KINDS: [Kind; 2] = [("Produce", |step| step.produce.as_ref()), ("End-to-end", |step| step.end_to_end.as_ref())];

/// Renders the page. `notes` are lines about the run, such as the hardware of the brokers.
pub fn suite_page(report: &Report, notes: &[String]) -> String {
    let mut html = page_start(notes);
    html.push_str("<p>");
    for (colour, cluster) in report.clusters.iter().enumerate() {
        let bar = "<span class=\"bar\" style=\"width:2rem\"></span>";
        let _ = write!(html, "<strong class=\"c{colour}\">{bar} {}</strong> ", escape(&cluster.name));
    }
    let _ = writeln!(
        html,
        "</p>\n<p class=\"note\">Producers use acks=all, a replication factor of {}, batches of up to 128 KiB and a linger of 1 ms. \
         At a fixed rate, latency counts from the time at which a record was due. A percentile is shown only if at least 10 records \
         lie beyond it. Compare the durability settings below before you compare latencies.</p>",
        report.replication_factor
    );
    report.workloads.iter().for_each(|workload| section(&mut html, report, workload));
    settings(&mut html, report);
    html + "</body></html>\n"
}

fn describe(spec: &Spec) -> String {
    let Spec { topics, partitions_per_topic, record_bytes, producers_per_topic, subscriptions, seconds, .. } = spec;
    format!(
        "Topics: {topics}. Partitions per topic: {partitions_per_topic}. Records: {record_bytes} bytes. Producers per topic: \
         {producers_per_topic}. Subscriptions: {subscriptions}. Each rate: {seconds} s after a warm-up of {} s. {}",
        spec.warmup_seconds,
        spec.notes.join(" ")
    )
}

fn section(html: &mut String, report: &Report, workload: &WorkloadResult) {
    let _ = writeln!(
        html,
        "<h2>{}</h2>\n<p class=\"note\">{}</p>",
        escape(&workload.spec.name),
        escape(&describe(&workload.spec))
    );
    let colour =
        |step: &StepResult| report.clusters.iter().position(|cluster| cluster.name == step.cluster).unwrap_or(0);
    // At full speed, latency only measures how much the load generator keeps in flight.
    let paced: Vec<&StepResult> =
        workload.steps.iter().filter(|step| step.rate.is_some() && step.error.is_none()).collect();
    for (kind, latency) in KINDS {
        let mut series = Vec::new();
        for (number, cluster) in report.clusters.iter().enumerate() {
            for percent in DRAWN {
                let point =
                    |step: &&StepResult| Some((step.megabytes_per_second, percentile(latency(step), percent)? as f64));
                let points: Vec<_> =
                    paced.iter().filter(|step| step.cluster == cluster.name).filter_map(point).collect();
                let name = format!("{}: p{percent}", cluster.name);
                series.extend((points.len() > 1).then_some(Series {
                    colour: number,
                    name,
                    faint: percent < 99.9,
                    points,
                }));
            }
        }
        if !series.is_empty() {
            let _ = writeln!(
                html,
                "<p class=\"note\">{kind} latency against throughput</p>\n{}",
                throughput_chart(&series)
            );
        }
        let Some(highest) = paced.last().filter(|step| latency(step).is_some()) else { continue };
        let curve = |step: &&StepResult| {
            let latency = latency(step)?;
            let known =
                latency.curve_us.iter().filter(|(percent, _)| latency.count as f64 * (100.0 - percent) >= 100.0);
            let points = known.map(|(percent, us)| (*percent, *us as f64)).collect();
            Some(Series { colour: colour(step), name: step.cluster.clone(), faint: false, points })
        };
        let curves: Vec<_> = paced.iter().filter(|step| step.rate == highest.rate).filter_map(curve).collect();
        let rate = highest.offered();
        let _ = writeln!(
            html,
            "<p class=\"note\">{kind} latency by percentile at {rate}</p>\n{}",
            percentile_chart(&curves)
        );
    }
    table(html, &workload.steps, &colour);
}

fn table(html: &mut String, steps: &[StepResult], colour: &dyn Fn(&StepResult) -> usize) {
    html.push_str("<div class=\"scroll\"><table><tr><th colspan=\"3\"></th>");
    KINDS
        .iter()
        .for_each(|(kind, _)| _ = write!(html, "<th colspan=\"{}\">{kind} latency in ms</th>", PERCENTILES.len()));
    html.push_str("</tr>\n<tr><th>cluster</th><th>records offered</th><th>MB/s</th>");
    KINDS.iter().flat_map(|_| PERCENTILES).for_each(|percent| _ = write!(html, "<th>p{percent}</th>"));
    html.push_str("</tr>\n");
    for step in steps {
        let (name, rate, throughput) = (escape(&step.cluster), step.offered(), step.megabytes_per_second);
        let _ = write!(html, "<tr><td class=\"c{}\">{name}</td><td>{rate}</td><td>{throughput:.1}</td>", colour(step));
        for (latency, percent) in
            KINDS.iter().flat_map(|(_, latency)| PERCENTILES.map(|percent| (latency(step), percent)))
        {
            let _ = write!(html, "<td>{}</td>", milliseconds(percentile(latency, percent)));
        }
        html.push_str("</tr>\n");
    }
    html.push_str("</table></div>\n");
    for step in steps.iter().filter(|step| !step.remarks().is_empty()) {
        let _ = writeln!(
            html,
            "<p class=\"note\">{} at {}: {}.</p>",
            escape(&step.cluster),
            step.offered(),
            escape(&step.remarks())
        );
    }
}

fn settings(html: &mut String, report: &Report) {
    let mut list = |title: &str, rows: Vec<(String, String)>| {
        let lines: Vec<_> = rows.iter().map(|(name, value)| escape(&format!("{name}: {value}"))).collect();
        let _ = writeln!(html, "<h2>{}</h2>\n<pre>{}</pre>", escape(title), lines.join("\n"));
    };
    for cluster in &report.clusters {
        let mut rows = vec![("brokers".to_owned(), cluster.brokers.join(", "))];
        rows.extend(cluster.settings.clone());
        rows.extend(
            cluster
                .settings
                .is_empty()
                .then(|| ("settings".into(), "unknown without the permission DescribeConfigs".into())),
        );
        rows.extend(report.topic_configs.iter().map(|(name, value)| (format!("topic setting {name}"), value.clone())));
        list(&format!("Cluster {}", cluster.name), rows);
    }
    let machine = environment().into_iter().map(|(name, value)| (name.to_owned(), value));
    list(
        "Machine of the load generator",
        machine.chain([("threads".to_owned(), report.threads.to_string())]).collect(),
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::suite::{ClusterFacts, standard_workloads};

    #[test]
    fn two_clusters_share_charts_and_their_text_stays_text() {
        let latency = |count| Latency {
            count,
            percentiles_us: PERCENTILES.map(|percent| (percent, 1_234)).to_vec(),
            curve_us: vec![(0.0, 1), (50.0, 2)],
            ..Latency::default()
        };
        let step = |cluster: &str, rate: u64| StepResult {
            cluster: cluster.to_owned(),
            rate: Some(rate),
            records_per_second: 1_000.0,
            megabytes_per_second: rate as f64,
            produce: Some(latency(100_000)),
            end_to_end: Some(latency(99_999)),
            ..StepResult::default()
        };
        let failed = StepResult { error: Some("<script>".to_owned()), ..step("b", 3_000) };
        let steps = vec![step("<a>", 1_000), step("b", 1_000), step("<a>", 2_000), step("b", 2_000), failed];
        let spec = Spec { name: "<script>".to_owned(), ..standard_workloads(1.0).remove(0) };
        let cluster = |name: &str| ClusterFacts {
            name: name.to_owned(),
            brokers: Vec::new(),
            settings: [("k".into(), "<a>".into())].into(),
        };
        let (clusters, workloads) = (vec![cluster("<a>"), cluster("b")], vec![WorkloadResult { spec, steps }]);
        let page = suite_page(
            &Report { clusters, replication_factor: 3, topic_configs: Vec::new(), threads: 2, workloads },
            &[],
        );
        assert!(!page.contains("<script") && !page.contains("<a>") && !page.contains("http"), "{page}");
        assert_eq!(
            (page.matches("<svg").count(), page.matches("<title>b: p99.99").count()),
            (4, 1),
            "too few records end to end"
        );
        assert_eq!(page.matches("rate not sustained").count(), 2);
        assert!(page.contains("<td>1.23</td><td>–</td></tr>") && page.contains("failed: &lt;script&gt;"));
    }
}
