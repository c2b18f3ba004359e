//! Latencies as a heat map: the minutes since the node's start across, at most 60, and cores down. Each cell leads to the slow
//! requests behind it.

use crate::console::page_elements::{pager, rows_of_page, time};
use crate::history::Timeline;
use crate::request::Params;
use jiff::Timestamp;
use maud::{Html, html};
use std::collections::BTreeMap;

pub(super) const MINUTE_MS: i64 = 60_000;
/// The most minutes of the map.
const COLUMNS: usize = 60;
/// Up to this number of minutes, the map fits into a narrow window.
const FEW_COLUMNS: usize = 20;
/// With more cores than this, there is a row for each broker.
const CORES_MAX: usize = 64;
/// The colours begin at these times, in nanoseconds. Shorter times have no colour.
const LEVELS: [f64; 9] = [1e5, 3e5, 1e6, 3e6, 1e7, 3e7, 1e8, 3e8, 1e9];
/// One in this many columns has its time above it, unless there are very few.
const LABELLED: usize = 5;

/// A broker, or one of its cores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    broker: i32,
    core: Option<i32>,
}

/// The largest value of each minute; `None` where nothing was measured.
type Minutes = Vec<Option<f64>>;

/// Returns the first minute of the map, in milliseconds since the epoch, and a row for each core; for each broker if
/// there are too many cores.
fn rows(timeline: &Timeline<(i32, i32)>, broker: Option<i32>) -> (i64, BTreeMap<Place, Minutes>) {
    let last = timeline.times().last().unwrap_or(0).div_euclid(MINUTE_MS);
    let first = timeline.times().next().unwrap_or(0).div_euclid(MINUTE_MS).clamp(last - (COLUMNS as i64 - 1), last);
    let columns = (last - first + 1) as usize;
    let is_wanted = |of: i32| broker.is_none_or(|broker| broker == of);
    let cores: Vec<(i32, i32)> = timeline.keys().filter(|(of, _)| is_wanted(*of)).copied().collect();
    let by_core = broker.is_some() || cores.len() <= CORES_MAX;
    let mut rows: BTreeMap<Place, Minutes> = BTreeMap::new();
    for (broker, core) in cores {
        let row = rows.entry(Place { broker, core: by_core.then_some(core) }).or_insert_with(|| vec![None; columns]);
        for (at_ms, value) in timeline.times().zip(timeline.line(&(broker, core))) {
            let column = usize::try_from(at_ms.div_euclid(MINUTE_MS) - first).ok();
            if let (Some(cell), Some(value)) = (column.and_then(|column| row.get_mut(column)), value) {
                *cell = Some(cell.map_or(value, |before| before.max(value)));
            }
        }
    }
    (first.saturating_mul(MINUTE_MS), rows)
}

/// Returns the colour of a time, from 0 to 9. The scale is logarithmic.
fn level(nanos: f64) -> usize {
    LEVELS.iter().filter(|from| nanos >= **from).count()
}

/// Returns the hour and the minute of a time, in UTC.
pub(super) fn clock(ms: i64) -> String {
    Timestamp::from_millisecond(ms).map_or_else(|_| String::new(), |time| time.strftime("%H:%M").to_string())
}

/// Draws the cores of a broker, or of all of them.
pub(super) fn draw(timeline: &Timeline<(i32, i32)>, broker: Option<i32>, query: &Params) -> Html {
    let (first_ms, rows) = rows(timeline, broker);
    let (shown, columns) = (rows_of_page(query, rows.len()), rows.values().next().map_or(0, Vec::len));
    let step = columns.div_ceil(LABELLED).clamp(1, LABELLED);
    let minute = |column: usize| first_ms.saturating_add(column as i64 * MINUTE_MS);
    html! {
        @if rows.is_empty() {
            p.muted { "No data yet: no broker has answered a request." }
        } @else {
            (legend())
            div.scroll.map.long[columns > FEW_COLUMNS] {
                table {
                    tr {
                        th { "UTC" }
                        @for column in (0..columns).step_by(step) {
                            @let span = step.min(columns - column);
                            th colspan=(span) { @if span == step { (clock(minute(column))) } }
                        }
                    }
                    @for (place, values) in rows.iter().skip(shown.start).take(shown.len()) { (row(*place, values, minute)) }
                }
            }
            @if rows.len() > shown.len() { (pager(query, &shown, rows.len())) }
        }
    }
}

/// Shows the minutes of a core. The cells are no stops of the keyboard, because they are thousands: the list below the map leads
/// to the same requests.
fn row(place: Place, values: &Minutes, minute: impl Fn(usize) -> i64) -> Html {
    let Place { broker, core } = place;
    let core_in_query = core.map_or_else(String::new, |core| format!("&core={core}"));
    html! {
        tr {
            td { a href={ "?node=" (broker) } { "broker " (broker) @if let Some(core) = core { ", core " (core) } } }
            @for (column, value) in values.iter().enumerate() {
                @if let Some(value) = value {
                    @let at_ms = minute(column);
                    td {
                        a class={ "heat-" (level(*value)) } href={ "?node=" (broker) (core_in_query) "&at=" (at_ms) }
                            tabindex="-1" title={ (clock(at_ms)) " " (time(*value as i64)) } {}
                    }
                } @else { td {} }
            }
        }
    }
}

/// Says from which time on requests have each colour.
fn legend() -> Html {
    html! {
        ul.legend {
            li { span {} "no data" }
            @for level in 0..=LEVELS.len() {
                li {
                    span class={ "heat-" (level) } {}
                    @match level.checked_sub(1).and_then(|before| LEVELS.get(before)) {
                        Some(from) => { (time(*from as i64)) }
                        None => "less",
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::POINTS_MAX;

    fn timeline(brokers: i32, cores: i32, points: i64) -> Timeline<(i32, i32)> {
        let mut timeline = Timeline::new(4096);
        for point in 0..points {
            let all = (0..brokers).flat_map(|broker| (0..cores).map(move |core| (broker, core)));
            timeline.push(point * 15_000, all.map(|core| (core, 1e6 * f64::from(core.0 + core.1) + point as f64)));
        }
        timeline
    }

    #[test]
    fn a_cell_has_the_largest_value_of_its_minute() {
        let mut timeline = Timeline::new(9);
        for (at_ms, nanos) in [(0, 5.0), (59_999, 7.0), (60_000, 6.0), (180_000, 8.0)] {
            timeline.push(at_ms, [((1, 0), nanos)]);
        }
        let (first_ms, rows) = rows(&timeline, None);
        assert_eq!(first_ms, 0, "the map begins with the first measurement");
        assert_eq!(rows[&Place { broker: 1, core: Some(0) }], [Some(7.0), Some(6.0), None, Some(8.0)]);
        timeline.push(100 * MINUTE_MS, []);
        assert_eq!(super::rows(&timeline, None).0, 41 * MINUTE_MS);
    }

    #[test]
    fn colours_are_on_a_logarithmic_scale() {
        assert_eq!([0.0, 99_999.0, 1e5, 2e6, 1e9, 1e15].map(level), [0, 0, 1, 3, 9, 9]);
        let said = legend().into_string();
        assert!(said.contains(">less<") && said.contains("100 µs") && said.contains("1.00 s"), "{said}");
    }

    #[test]
    fn the_map_of_a_large_cluster_has_a_row_for_each_broker() {
        let timeline = timeline(64, 64, POINTS_MAX as i64);
        let all = draw(&timeline, None, &Params::default()).into_string();
        assert_eq!(all.matches("tabindex").count(), 64 * COLUMNS);
        assert!(all.len() < 1 << 20 && !all.contains("core=") && !all.contains("pager"), "{} bytes", all.len());
        let one = draw(&timeline, Some(3), &Params::parse(b"node=3")).into_string();
        assert!(one.contains("?node=3&amp;core=63&amp;at=") && one.matches("tabindex").count() == 64 * COLUMNS);
    }

    #[test]
    fn a_cell_leads_to_its_requests() {
        let map = draw(&timeline(1, 2, 5), None, &Params::default()).into_string();
        let cell =
            "<a class=\"heat-3\" href=\"?node=0&amp;core=1&amp;at=60000\" tabindex=\"-1\" title=\"00:01 1.00 ms\"></a>";
        assert!(map.contains(cell) && map.contains("broker 0, core 1"), "{map}");
        assert!(draw(&Timeline::new(9), None, &Params::default()).into_string().contains("No data yet"));
    }
}
