//! Finds outliers: disks and links that are much worse than the median of the others of their kind.
//!
//! A latency must be worse both by a factor and by an absolute margin, because 40 µs against 15 µs is noise. With fsync
//! medians of 0.1, 0.1 and 0.9 ms, the third disk is an outlier: the median of the other two is 0.1 ms.

use super::report::{Figures, Tested};
use coreline_client::in_words::{bytes, time};

/// For the median and the 99th percentile: the name, the factor, the margin, and the fewest samples that give a
/// meaningful value.
const LATENCY_RULES: [(&str, i64, i64, i64); 2] = [("median", 2, 200_000, 1), ("p99", 4, 2_000_000, 200)];
const THROUGHPUT_FACTOR: i64 = 2;

pub(super) fn mark_outliers(all: &mut [Tested]) {
    for at in 0..all.len() {
        let is_peer =
            |(other, tested): &(usize, &Tested)| *other != at && tested.subject.is_disk() == all[at].subject.is_disk();
        let peers = all.iter().enumerate().filter(is_peer).filter_map(|(_, tested)| tested.figures.as_ref().ok());
        let peers: Vec<&Figures> = peers.collect();
        if let Some(own) = all[at].figures.as_ref().ok().filter(|_| !peers.is_empty()) {
            all[at].outliers = compare(own, &peers);
        }
    }
}

fn compare(own: &Figures, peers: &[&Figures]) -> Vec<String> {
    let mut found = Vec::new();
    for (at, (name, factor, margin_nanos, samples_min)) in LATENCY_RULES.into_iter().enumerate() {
        let (nanos, usual) = (own.latency_nanos[at], median(peers.iter().map(|peer| peer.latency_nanos[at])));
        if own.samples >= samples_min && nanos > usual.saturating_mul(factor).max(usual.saturating_add(margin_nanos)) {
            found.push(format!("the {name} latency is {}, and that of the others {}", time(nanos), time(usual)));
        }
    }
    let usual = median(peers.iter().map(|peer| peer.bytes_per_second));
    if own.bytes_per_second < usual / THROUGHPUT_FACTOR {
        let [own, usual] = [own.bytes_per_second, usual].map(|rate| bytes(rate.unsigned_abs()));
        found.push(format!("the throughput is {own}/s, and that of the others {usual}/s"));
    }
    found
}

fn median(values: impl Iterator<Item = i64>) -> i64 {
    let mut values: Vec<i64> = values.collect();
    let (middle, is_even) = (values.len() / 2, values.len().is_multiple_of(2));
    let (lower, upper, _) = values.select_nth_unstable(middle);
    lower.iter().max().filter(|_| is_even).map_or(*upper, |lower| lower.midpoint(*upper))
}

#[cfg(test)]
mod tests {
    use super::super::report::{Report, Subject};
    use super::*;

    /// Returns a disk with latencies in microseconds, and a throughput in MiB/s.
    fn disk((p50, p99, mib): (i64, i64, i64)) -> Tested {
        let latency_nanos = [p50, p99, p99].map(|micros| micros * 1000);
        let figures = Ok(Figures { samples: 1000, latency_nanos, bytes_per_second: mib << 20 });
        Tested { broker: 1, subject: Subject::Disk { index: 0, directory: "/d".into() }, figures, outliers: Vec::new() }
    }

    #[test]
    fn only_what_is_much_worse_than_the_others_is_an_outlier() {
        let good = (100, 300, 1000);
        for (other, expected) in [
            ((290, 2200, 510), None),
            ((10, 20, 1900), None),
            ((900, 1000, 1000), Some("the median latency is 900 µs, and that of the others 100 µs")),
            ((100, 9000, 1000), Some("the p99 latency is 9.00 ms, and that of the others 300 µs")),
            ((100, 300, 400), Some("the throughput is 400 MiB/s, and that of the others 0.98 GiB/s")),
        ] {
            for disks in [&[good, other][..], &[good, good, other], &[good, good, good, other]] {
                let mut report = Report { tested: disks.iter().copied().map(disk).collect(), ..Report::default() };
                // A link is no standard for disks.
                report.tested.push(Tested { subject: Subject::Link { to: 2 }, ..disk((1, 1, 99_000)) });
                mark_outliers(&mut report.tested);
                let found: Vec<&str> =
                    report.tested.iter().flat_map(|tested| &tested.outliers).map(String::as_str).collect();
                assert_eq!((found, report.has_passed()), (Vec::from_iter(expected), expected.is_none()), "{disks:?}");
                assert!(
                    report
                        .to_text()
                        .contains(&expected.map_or("Passed".into(), |why| format!("/d of broker 1: {why}")))
                );
            }
        }
    }
}
