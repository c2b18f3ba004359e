//! The results of a self-test, as text and as JSON.

use crate::table::table;
use coreline_client::in_words::{bytes, counted, printable, time};
use coreline_formats::Error;
use coreline_formats::protocol::self_test::{Measurement, Step};
use serde_json::{Value, json};
use std::fmt::Write as _;

/// From this median on, a disk gets a note even if all others are equally slow.
const SLOW_FSYNC_NANOS: i64 = 1_000_000;

/// What a broker measures.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    Disk { index: i32, directory: String },
    Link { to: i32 },
}

impl Subject {
    /// Returns the steps for latency and for throughput, and their target.
    pub(super) fn steps_and_target(&self) -> ([Step; 2], i32) {
        match self {
            Self::Disk { index, .. } => ([Step::Fsync, Step::Write], *index),
            Self::Link { to } => ([Step::RoundTrip, Step::Send], *to),
        }
    }

    pub(super) fn is_disk(&self) -> bool {
        matches!(self, Self::Disk { .. })
    }
}

/// The figures of one disk or link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Figures {
    /// The number of latencies that were measured.
    pub(super) samples: i64,
    /// The median, the 99th percentile and the maximum.
    pub(super) latency_nanos: [i64; 3],
    pub(super) bytes_per_second: i64,
}

#[derive(Clone, Debug)]
pub(super) struct Tested {
    pub(super) broker: i32,
    pub(super) subject: Subject,
    pub(super) figures: Result<Figures, Error>,
    /// How it is worse than the others of its kind.
    pub(super) outliers: Vec<String>,
}

impl Tested {
    /// `result` has the measurements of latency and of throughput.
    pub(super) fn new(broker: i32, subject: Subject, result: Result<(Measurement, Measurement), Error>) -> Self {
        let figures = result.map(|(latency, throughput)| Figures {
            samples: latency.operations,
            latency_nanos: latency.latency_nanos,
            bytes_per_second: (throughput.bytes as f64 * 1e9 / throughput.nanos.max(1) as f64) as i64,
        });
        Self { broker, subject, figures, outliers: Vec::new() }
    }

    fn verdict(&self) -> &'static str {
        match self.figures {
            Err(_) => "failed",
            Ok(_) if self.outliers.is_empty() => "ok",
            Ok(_) => "outlier",
        }
    }

    fn name(&self) -> String {
        match &self.subject {
            Subject::Disk { directory, .. } => format!("{} of broker {}", printable(directory), self.broker),
            Subject::Link { to } => format!("broker {} to broker {to}", self.broker),
        }
    }

    fn to_json(&self) -> Value {
        let figures = self.figures.as_ref().ok();
        let [p50, p99, max] = [0, 1, 2].map(|at| figures.map(|figures| figures.latency_nanos[at] as f64 / 1e3));
        let mut object = json!({ "broker": self.broker, "verdict": self.verdict(), "outliers": self.outliers,
            "error": self.figures.as_ref().err().map(Error::message), "samples": figures.map(|figures| figures.samples),
            "p50_us": p50, "p99_us": p99, "max_us": max,
            "bytes_per_second": figures.map(|figures| figures.bytes_per_second) });
        match &self.subject {
            Subject::Disk { directory, .. } => object["directory"] = json!(directory),
            Subject::Link { to } => object["to"] = json!(to),
        }
        object
    }

    fn cells(&self) -> Vec<String> {
        let subject = match &self.subject {
            Subject::Disk { directory, .. } => directory.clone(),
            Subject::Link { to } => to.to_string(),
        };
        let mut cells = vec![self.broker.to_string(), subject];
        match &self.figures {
            Ok(figures) => {
                cells.extend(figures.latency_nanos.map(time));
                cells.push(bytes(figures.bytes_per_second.unsigned_abs()));
            }
            Err(_) => cells.extend(["-"; 4].map(str::to_owned)),
        }
        cells.push(self.verdict().to_owned());
        cells
    }
}

#[derive(Debug, Default)]
pub(super) struct Report {
    /// The duration of each measurement.
    pub(super) measurement_ms: u64,
    pub(super) tested: Vec<Tested>,
    /// Brokers that took no part, each with the reason.
    pub(super) untested: Vec<(i32, String)>,
}

impl Report {
    pub(super) fn has_passed(&self) -> bool {
        self.untested.is_empty() && self.tested.iter().all(|tested| tested.verdict() == "ok")
    }

    fn of_kind(&self, is_disk: bool) -> impl Iterator<Item = &Tested> {
        self.tested.iter().filter(move |tested| tested.subject.is_disk() == is_disk)
    }

    pub(super) fn untested_in_words(&self) -> String {
        self.untested.iter().map(|(id, why)| format!("broker {id} was not tested: {}\n", printable(why))).collect()
    }

    pub(super) fn to_json(&self) -> Value {
        let [disks, links] = [true, false].map(|is_disk| self.of_kind(is_disk).map(Tested::to_json).collect::<Value>());
        let errors: Value = self.untested.iter().map(|(id, why)| json!({ "broker": id, "error": why })).collect();
        json!({ "passed": self.has_passed(), "measurement_ms": self.measurement_ms, "disks": disks, "links": links,
            "errors": errors })
    }

    pub(super) fn to_text(&self) -> String {
        let mut out = String::new();
        for (is_disk, headings) in [
            (true, ["Broker", "Directory", "Fsync p50", "p99", "Max", "Written/s", "Verdict"]),
            (false, ["From", "To", "Round trip p50", "p99", "Max", "Sent/s", "Verdict"]),
        ] {
            let rows: Vec<_> = self.of_kind(is_disk).map(Tested::cells).collect();
            if !rows.is_empty() {
                let _ = writeln!(out, "{}", table(&headings, 2..6, &rows));
            }
        }
        for tested in &self.tested {
            let error = tested.figures.as_ref().err().map(Error::message);
            for finding in error.into_iter().chain(tested.outliers.iter().map(String::as_str)) {
                let _ = writeln!(out, "{}: {}", tested.name(), printable(finding));
            }
        }
        out.push_str(&self.untested_in_words());
        let is_slow = |tested: &&Tested| tested.figures.as_ref().is_ok_and(|f| f.latency_nanos[0] >= SLOW_FSYNC_NANOS);
        let slow = self.of_kind(true).filter(is_slow).count();
        if slow > 0 {
            let _ = writeln!(
                out,
                "Note: the median fsync takes 1 ms or more on {}, and every acknowledgement waits for one. Drives with \
                 power-loss protection take less than 0.1 ms.",
                counted(slow, "disk")
            );
        }
        out.push_str(match (self.has_passed(), self.tested.len()) {
            (true, 1) => "Passed. A single disk has no others to be compared with.\n",
            (true, _) => "Passed: no outliers.\n",
            (false, _) => "Not passed.\n",
        });
        out
    }
}
