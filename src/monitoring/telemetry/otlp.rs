//! OpenTelemetry's `MetricsData`, as far as the console and the forwarder need it. An `ExportMetricsServiceRequest` has the
//! same encoding. The numbers are those of the fields:
//!
//! ```text
//! MetricsData      1: ResourceMetrics…
//! ResourceMetrics  1: Resource { 1: KeyValue… }, 2: ScopeMetrics { 2: Metric… }…
//! Metric           1: name, 5: Gauge or 7: Sum { 1: NumberDataPoint…, 2: temporality }; histograms have other numbers
//! NumberDataPoint  4: double, 6: integer, 7: KeyValue…
//! KeyValue         1: key, 2: AnyValue { 1: string }
//! ```

pub use super::protobuf::Malformed;
use super::protobuf::{Wire, field, read, read_repeated};

const DELTA: u64 = 1;

/// One value of a gauge or a sum.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Point<'a> {
    /// The name of the metric.
    pub name: &'a str,
    /// The attributes whose values are strings.
    pub labels: Vec<(&'a str, &'a str)>,
    /// The value.
    pub value: f64,
    /// True if the value is the increase since the previous push.
    pub is_delta: bool,
}

fn text(bytes: &[u8]) -> Result<&str, Malformed> {
    str::from_utf8(bytes).map_err(|_| Malformed)
}

/// Calls `each` with the points of all gauges and sums. Kafka's clients send no other kind of metric.
///
/// # Errors
/// The bytes are not `MetricsData`.
pub fn read_points<'a>(data: &'a [u8], mut each: impl FnMut(Point<'a>)) -> Result<(), Malformed> {
    read_repeated(data, 1, |resource| {
        read_repeated(resource, 2, |scope| read_repeated(scope, 2, |metric| read_metric(metric, &mut each)))
    })
}

fn read_metric<'a>(metric: &'a [u8], each: &mut impl FnMut(Point<'a>)) -> Result<(), Malformed> {
    let (mut name, mut numbers, mut is_delta) = ("", &[][..], false);
    read(metric, |number, value| {
        match (number, value) {
            (1, Wire::Bytes(bytes)) => name = text(bytes)?,
            (5 | 7, Wire::Bytes(bytes)) => numbers = bytes,
            _ => {}
        }
        Ok(())
    })?;
    read(numbers, |number, value| {
        is_delta |= (number, value) == (2, Wire::Number(DELTA));
        Ok(())
    })?;
    read_repeated(numbers, 1, |bytes| {
        let mut point = Point { name, is_delta, ..Point::default() };
        read(bytes, |number, value| {
            match (number, value) {
                (4, Wire::Number(bits)) => point.value = f64::from_bits(bits),
                (6, Wire::Number(bits)) => point.value = bits.cast_signed() as f64,
                (7, Wire::Bytes(attribute)) => point.labels.push(read_attribute(attribute)?),
                _ => {}
            }
            Ok(())
        })?;
        each(point);
        Ok(())
    })
}

fn read_attribute(attribute: &[u8]) -> Result<(&str, &str), Malformed> {
    let (mut key, mut value) = ("", "");
    read_repeated(attribute, 1, |bytes| text(bytes).map(|found| key = found))?;
    read_repeated(attribute, 2, |any| read_repeated(any, 1, |bytes| text(bytes).map(|found| value = found)))?;
    Ok((key, value))
}

pub(super) fn attribute(key: &str, value: &str) -> Vec<u8> {
    [field(1, key.as_bytes()), field(2, &field(1, value.as_bytes()))].concat()
}

/// Appends the metrics to `out`, with `labels` as attributes of their resources. Attributes of the client that have the same
/// keys are dropped, so that it cannot pose as another client.
///
/// # Errors
/// The bytes are not `MetricsData`, or `out` would exceed `max` bytes. A part may have been appended.
pub fn append_labelled(data: &[u8], labels: &[(&str, String)], out: &mut Vec<u8>, max: usize) -> Result<(), Malformed> {
    let ours: Vec<u8> = labels.iter().flat_map(|(key, value)| field(1, &attribute(key, value))).collect();
    read_repeated(data, 1, |resource_metrics| {
        let (mut resource, mut scopes) = (ours.clone(), Vec::new());
        read_repeated(resource_metrics, 1, |theirs| {
            read_repeated(theirs, 1, |attribute| {
                let (key, _) = read_attribute(attribute)?;
                if labels.iter().all(|(ours, _)| *ours != key) {
                    resource.extend(field(1, attribute));
                }
                Ok(())
            })
        })?;
        read_repeated(resource_metrics, 2, |scope| {
            scopes.extend(field(2, scope));
            Ok(())
        })?;
        out.extend(field(1, &[field(1, &resource), scopes].concat()));
        if out.len() <= max { Ok(()) } else { Err(Malformed) }
    })
}

/// Reads and labels any bytes. Must not panic, and labels must not change the points.
pub fn fuzz(data: &[u8]) {
    let points = |data: &[u8]| {
        let mut all = Vec::new();
        read_points(data, |point| all.push(format!("{point:?}"))).map(|()| all)
    };
    let mut labelled = Vec::new();
    if let (Ok(before), Ok(())) =
        (points(data), append_labelled(data, &[("client_id", "a".to_owned())], &mut labelled, usize::MAX))
    {
        assert_eq!(points(&labelled), Ok(before));
    }
}
