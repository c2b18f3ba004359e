//! The paths of metrics and health checks, and the format that a scrape asks for. The HTTP server is in `src/web`.

use super::Format;
use std::net::IpAddr;

/// What the endpoint serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    /// `/metrics`: the metrics in a format that the client reads.
    Metrics(Format),
    /// `/health/live`: whether the process works.
    Live,
    /// `/health/serving`: whether the node serves clients.
    Serving,
    /// `/health/ready`: whether it does, and a rolling restart may go on to the next node.
    Ready,
}

/// Who asks the endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reader {
    /// It may see the names of all topics, groups, users and clients.
    Trusted,
    /// It has not proved that, and comes from this address.
    Stranger(IpAddr),
}

/// The code and phrase of a status line.
pub type Status = &'static str;

/// The status of an answered request.
pub const OK: Status = "200 OK";
/// The status of a node that does not serve clients.
pub const UNAVAILABLE: Status = "503 Service Unavailable";

/// Returns what the endpoint serves at a path; `None` if there is nothing. `accept` has the values of the `Accept`
/// headers.
pub fn resource_at<'a>(path: &str, accept: impl Iterator<Item = &'a [u8]>) -> Option<Resource> {
    match path {
        "/metrics" => Some(Resource::Metrics(accepted_format(accept))),
        "/health/live" => Some(Resource::Live),
        "/health/serving" => Some(Resource::Serving),
        "/health/ready" => Some(Resource::Ready),
        _ => None,
    }
}

/// Returns the format that the `Accept` headers ask for. Prometheus asks for OpenMetrics. Clients that accept anything
/// get the text format, which more tools read; clients without this header get OpenMetrics.
fn accepted_format<'a>(accept: impl Iterator<Item = &'a [u8]>) -> Format {
    let mut accepted = accept.peekable();
    if accepted.peek().is_none() {
        return Format::OpenMetrics;
    }
    let (mut open_metrics, mut text) = (0.0_f32, 0.0_f32);
    for one in accepted.flat_map(|value| value.split(|byte| *byte == b',')) {
        let one = String::from_utf8_lossy(one).to_ascii_lowercase();
        let mut parts = one.split(';').map(str::trim);
        let kind = parts.next().unwrap_or_default();
        let quality = parts.find_map(|part| part.strip_prefix("q=")).map_or(1.0, |q| q.trim().parse().unwrap_or(0.0));
        match kind {
            "application/openmetrics-text" => open_metrics = open_metrics.max(quality),
            "text/plain" => text = text.max(quality),
            _ => {}
        }
    }
    if open_metrics > 0.0 && open_metrics >= text { Format::OpenMetrics } else { Format::Text }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn format_for(accept: &[&str]) -> Option<Resource> {
        resource_at("/metrics", accept.iter().map(|value| value.as_bytes()))
    }

    #[test]
    fn only_known_paths_are_served() {
        let table = [
            ("/metrics", Some(Resource::Metrics(Format::OpenMetrics))),
            ("/health/live", Some(Resource::Live)),
            ("/health/serving", Some(Resource::Serving)),
            ("/health/ready", Some(Resource::Ready)),
            ("/metrics/", None),
            ("/health", None),
            ("/", None),
        ];
        for (path, resource) in table {
            assert_eq!(resource_at(path, std::iter::empty()), resource, "{path}");
        }
    }

    #[test]
    fn the_accept_header_chooses_the_format() {
        let prometheus = "application/openmetrics-text;version=1.0.0;escaping=allow-utf-8;q=0.6,\
                          application/openmetrics-text;version=0.0.1;q=0.5,text/plain;version=0.0.4;q=0.3,*/*;q=0.2";
        let table = [
            (prometheus, Format::OpenMetrics),
            ("application/openmetrics-text", Format::OpenMetrics),
            ("*/*", Format::Text),
            ("text/plain", Format::Text),
            ("text/plain;version=0.0.4;q=1,*/*;q=0.1", Format::Text),
            ("application/openmetrics-text; q=0.2, text/plain; q=0.7", Format::Text),
            ("application/openmetrics-text;q=0", Format::Text),
            ("application/openmetrics-text;q=much", Format::Text),
            ("", Format::Text),
        ];
        for (accept, format) in table {
            assert_eq!(format_for(&[accept]), Some(Resource::Metrics(format)), "{accept:?}");
        }
        let twice = format_for(&["*/*", "application/openmetrics-text"]);
        assert_eq!(twice, Some(Resource::Metrics(Format::OpenMetrics)));
    }

    proptest! {
        #[test]
        fn any_accept_header_has_a_format(accept in prop::collection::vec(any::<u8>(), 0..64)) {
            prop_assert!(matches!(resource_at("/metrics", std::iter::once(&accept[..])), Some(Resource::Metrics(_))));
        }
    }
}
