//! Results as Markdown tables.

use super::results::RunResult;
use coreline_formats::cold::Order;
use std::fmt::Write as _;

/// A column of the table: title, number of decimals, value.
type Column = (&'static str, usize, fn(&RunResult) -> Option<f64>);

fn latency_at(r: &RunResult, percent: f64) -> Option<f64> {
    r.latency.as_ref()?.at(percent).map(|us| us as f64)
}

const LOAD_COLUMNS: &[Column] = &[
    ("MB/s", 1, |r| Some(r.megabytes_per_second())),
    ("records/s", 0, |r| Some(r.records as f64 / r.seconds.max(1e-9))),
    ("mean µs", 0, |r| r.latency.as_ref().map(|l| l.mean_us)),
    ("p50 µs", 0, |r| latency_at(r, 50.0)),
    ("p99 µs", 0, |r| latency_at(r, 99.0)),
    ("p99.9 µs", 0, |r| latency_at(r, 99.9)),
    ("p99.99 µs", 0, |r| latency_at(r, 99.99)),
    ("max µs", 0, |r| r.latency.as_ref().map(|l| l.max_us as f64)),
    ("CPU s/GiB", 2, RunResult::cpu_seconds_per_gib),
    ("CPU %", 0, |r| r.broker_cpu_seconds.map(|c| 100.0 * c / r.seconds.max(1e-9))),
    ("RSS MiB", 0, |r| r.broker_rss_bytes.map(|b| b as f64 / f64::from(1 << 20))),
    ("copied/received", 2, |r| r.costs.map(|c| c.copied_per_received_byte)),
    ("copied/sent", 2, |r| r.costs.map(|c| c.copied_per_sent_byte)),
    ("allocations/request", 1, |r| r.costs.map(|c| c.allocations_per_request)),
    ("calls/request", 2, |r| r.costs.map(|c| c.system_calls_per_request)),
];

const PROBE_COLUMNS: &[Column] = &[
    ("first response, s", 3, |r| r.first_answer_seconds),
    ("partitions", 0, |r| Some(r.records as f64)),
    ("all acknowledged, s", 3, |r| (r.records > 0).then_some(r.seconds)),
    ("CPU s", 2, |r| r.broker_cpu_seconds),
    ("RSS MiB", 0, |r| r.broker_rss_bytes.map(|b| b as f64 / f64::from(1 << 20))),
];

/// Renders a table of the loads and one of the probes. Runs with the same label stand together, after a row with their medians.
pub fn markdown_table(results: &[RunResult]) -> String {
    let is_probe = |r: &&RunResult| r.first_answer_seconds.is_some();
    let loads: Vec<&RunResult> = results.iter().filter(|r| !is_probe(r)).collect();
    let probes: Vec<&RunResult> = results.iter().filter(is_probe).collect();
    let mut text = String::new();
    for (title, columns, rows) in [("load", LOAD_COLUMNS, loads), ("probe", PROBE_COLUMNS, probes)] {
        if !rows.is_empty() {
            text.push_str(if text.is_empty() { "" } else { "\n" });
            table(&mut text, title, columns, &rows);
        }
    }
    text
}

fn table(text: &mut String, title: &str, columns: &[Column], rows: &[&RunResult]) {
    let titles: Vec<&str> = columns.iter().map(|c| c.0).collect();
    let _ = writeln!(text, "| {title} | {} |\n| ---{} |", titles.join(" | "), " | ---".repeat(columns.len()));
    let mut labels: Vec<&str> = Vec::new();
    for row in rows {
        if !labels.contains(&row.label.as_str()) {
            labels.push(&row.label);
        }
    }
    for label in labels {
        let runs: Vec<&RunResult> = rows.iter().copied().filter(|r| r.label == label).collect();
        if runs.len() > 1 {
            let cells: Vec<String> =
                columns.iter().map(|(_, decimals, of)| cell(median(runs.iter().map(|r| of(r))), *decimals)).collect();
            let _ = writeln!(text, "| **{label}, median of {}** | {} |", runs.len(), cells.join(" | "));
        }
        for run in runs {
            let cells: Vec<String> = columns.iter().map(|(_, decimals, of)| cell(of(run), *decimals)).collect();
            let _ = writeln!(text, "| {label} | {} |", cells.join(" | "));
        }
    }
}

fn cell(value: Option<f64>, decimals: usize) -> String {
    value.map_or("–".to_owned(), |v| format!("{v:.decimals$}"))
}

/// Returns the median; for an even number of values, the larger one of the two middle values.
fn median(values: impl Iterator<Item = Option<f64>>) -> Option<f64> {
    let mut values: Vec<f64> = values.flatten().collect();
    values.order_by(f64::total_cmp);
    values.get(values.len() / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_of_a_label_stands_before_its_runs() {
        let text = markdown_table(&[
            RunResult::example("a", 30),
            RunResult::example("b", 7),
            RunResult::example("a", 10),
            RunResult::example("a", 20),
        ]);
        let cells = |line: &str| line.split('|').map(|c| c.trim().to_owned()).collect::<Vec<_>>();
        let rows: Vec<_> = text.lines().skip(2).map(cells).map(|c| (c[1].clone(), c[3].clone())).collect();
        let row = |label: &str, rate: &str| (label.to_owned(), rate.to_owned());
        let expected = [row("**a, median of 3**", "20"), row("a", "30"), row("a", "10"), row("a", "20"), row("b", "7")];
        assert_eq!(rows, expected);
    }

    #[test]
    fn probes_have_their_own_table() {
        let probe = RunResult { first_answer_seconds: Some(0.25), ..RunResult::example("start", 0) };
        let text = markdown_table(&[RunResult::example("a", 1), probe]);
        assert!(text.contains("\n\n| probe | first response, s |"), "{text}");
        assert!(text.contains("| start | 0.250 | 0 | – |"), "{text}");
    }
}
