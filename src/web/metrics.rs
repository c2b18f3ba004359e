//! The metrics of the HTTP listener. They are added to the page of the first core here, so that no core ever waits for a lock
//! that these threads hold. A process has one HTTP listener, and both it and the metrics listener serve them.

use super::proxy;
use coreline_monitoring::metrics::http::Reader;
use coreline_monitoring::metrics::{Family, Format, Page, Times, Value};
use hyper::StatusCode;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

#[derive(Debug)]
struct Counts {
    /// `None` without an HTTP listener.
    connections: Option<usize>,
    responses: BTreeMap<(&'static str, StatusCode), u64>,
    times: BTreeMap<&'static str, Times>,
}

fn counts() -> MutexGuard<'static, Counts> {
    static COUNTS: Mutex<Counts> =
        Mutex::new(Counts { connections: None, responses: BTreeMap::new(), times: BTreeMap::new() });
    COUNTS.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(super) fn note_connections(open: usize) {
    counts().connections = Some(open);
}

/// Counts the response to a request for a path.
pub(super) fn note_response(path: &[String], status: StatusCode, took: Duration) {
    let api = match path.first().map(String::as_str) {
        Some("console") => "console",
        Some("metrics" | "health") => "monitoring",
        _ if proxy::has_path(path) => "proxy",
        _ => "registry",
    };
    let mut counts = counts();
    *counts.responses.entry((api, status)).or_default() += 1;
    counts.times.entry(api).or_default().add(took.as_nanos() as u64, 1);
}

/// Returns the text that goes before the rest of a page.
pub(super) fn text(format: Format, reader: Reader) -> String {
    let (mut page, counts) = (Page::new(format, false).for_reader(reader), counts());
    if let Some(open) = counts.connections {
        page.whole(Family::HttpConnections, &[], open as u64);
    }
    for ((api, status), count) in &counts.responses {
        page.whole(Family::HttpRequests, &[("api", *api), ("status", status.as_str())], *count);
    }
    for (api, times) in &counts.times {
        page.put(Family::HttpRequestSeconds, &[("api", *api)], &Value::Times(Box::new(times.clone())));
    }
    drop(counts);
    proxy::write_metrics(&mut page);
    page.finish().into_iter().filter(|piece| piece != "# EOF\n").collect()
}
