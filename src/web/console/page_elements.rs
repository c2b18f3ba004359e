//! What pages are made of. Besides these functions, the stylesheet knows:
//!
//! | class | meaning |
//! | --- | --- |
//! | `cards` with `card`s in it | boxes side by side, as many as fit; `big` is for the number in one |
//! | `scroll` around a `table` | lets a wide table scroll by itself |
//! | `number` at a `th` or `td` | a column of numbers |
//! | `columns` with `section`s in it | short lists side by side, if there is room |
//! | `links` | what can be done or opened from here, as buttons |
//! | `stacked` at a `form`; `primary`, `danger` at a `button` | one field below the other; the button that applies it |
//! | `danger` at an `a` | it leads to a destructive action |
//! | `tabs`; `actions` at a `td` | links to sibling pages; the actions of a row |
//! | `muted`, `mono`, `wrap` | less important; of one width; breaks long words |
//! | `value` at a `pre` | what a record contains; with `short` only its first lines |
//! | `heat-0` to `heat-9` | the colours of a heat map, from nothing to very much: also for `rect` in an `svg` |
//! | `bar` at a `rect` | a bar of a chart |
//!
//! The content security policy allows neither `style` attributes nor scripts in a page. Attributes of SVG, such as `width`
//! and `x`, are allowed.

use crate::history::Timeline;
use crate::request::Params;
use jiff::Timestamp;
use maud::{Html, ToHtml, html};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::ops::Range;
use std::time::Duration;

pub(crate) use coreline_client::in_words::{bytes, time};

/// Rows of a list on one page.
pub(crate) const ROWS: usize = 100;
/// Characters of a path that need not be encoded.
const PLAIN: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
/// The size of a small chart.
const CHART: (f64, f64) = (240.0, 48.0);

/// The colour of a badge or notice, by whether something is good.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tone {
    /// It works.
    Good,
    /// Somebody should look at it.
    Doubtful,
    /// It does not work.
    Bad,
    /// Neither.
    Plain,
}

impl Tone {
    const fn class(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Doubtful => "doubtful",
            Self::Bad => "bad",
            Self::Plain => "plain",
        }
    }
}

/// A word or two that stand out, such as a state.
pub(crate) fn badge(tone: Tone, text: impl ToHtml) -> Html {
    html! { span.badge.(tone.class()) { (text) } }
}

/// A sentence for the user, above everything else.
pub(crate) fn notice(tone: Tone, text: impl ToHtml) -> Html {
    html! { p.notice.(tone.class()) { (text) } }
}

/// Names with their values.
pub(crate) fn facts<'a>(facts: impl IntoIterator<Item = (&'a str, Html)>) -> Html {
    html! {
        dl.facts {
            @for (name, value) in facts {
                div { dt { (name) } dd { (value) } }
            }
        }
    }
}

/// A table whose columns are all aligned left.
pub(super) fn table<const N: usize>(headings: [&str; N], rows: impl IntoIterator<Item = [impl ToHtml; N]>) -> Html {
    html! {
        div.scroll {
            table {
                tr { @for heading in headings { th { (heading) } } }
                @for row in rows { tr { @for cell in row { td { (cell) } } } }
            }
        }
    }
}

/// Formats a number with a comma for each thousand.
pub(crate) fn number(number: i64) -> String {
    let digits = number.unsigned_abs().to_string();
    let mut text = if number < 0 { "-".to_owned() } else { String::new() };
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Shows a time that is given in milliseconds since the epoch.
pub(crate) fn moment(ms: i64) -> Html {
    match Timestamp::from_millisecond(ms) {
        Ok(moment) => {
            let text = moment.strftime("%Y-%m-%d %H:%M:%S%.3f UTC").to_string();
            html! { time datetime=(maud::display(moment)) { (text) } }
        }
        Err(_) => html! { (ms) " ms" },
    }
}

/// Says roughly how long something has lasted.
pub(crate) fn age(duration: Duration) -> String {
    let minutes = duration.as_secs() / 60;
    match minutes {
        0..120 => format!("{minutes} min"),
        120..2880 => format!("{} h", minutes / 60),
        _ => format!("{} days", minutes / 1440),
    }
}

/// Shows a part of a whole, from 0 to 1, as a bar and in percent.
pub(crate) fn meter(part: f64) -> Html {
    let percent = format!("{:.0} %", part * 100.0);
    html! {
        meter min="0" max="1" low="0.7" high="0.9" optimum="0" value=(format!("{part:.3}")) {}
        " " (percent)
    }
}

/// Returns the class that colours a part of a whole, from 0 to 1, in a heat map.
pub(crate) fn heat(part: f64) -> String {
    format!("heat-{}", (part.clamp(0.0, 1.0) * 9.0).round() as u8)
}

/// Names the time that the charts of a timeline show: an hour, or less if the node has not measured for so long.
pub(crate) fn period<K: Ord>(timeline: &Timeline<K>) -> String {
    let ends = timeline.times().next().zip(timeline.times().last());
    match ends.map(|(first, last)| last.saturating_sub(first) / 60_000) {
        Some(..=1) => "Last minute".to_owned(),
        Some(minutes @ 2..=58) => format!("Last {minutes} min"),
        _ => "Last hour".to_owned(),
    }
}

/// Draws values over time, the oldest on the left. `label` says what they are, for those who cannot see them.
pub(crate) fn chart(values: &[Option<f64>], label: &str) -> Html {
    let most = values.iter().flatten().fold(f64::MIN_POSITIVE, |most, value| most.max(*value));
    chart_up_to(most, values, label)
}

/// Draws values like [`chart`], with `most` at the top.
pub(crate) fn chart_up_to(most: f64, values: &[Option<f64>], label: &str) -> Html {
    // A single value is a line, too.
    let twice = [values.first().copied().flatten(); 2];
    let values = if values.len() == 1 { &twice[..] } else { values };
    let (width, height) = CHART;
    let step = width / (values.len().max(2) - 1) as f64;
    let point = |(at, value): (usize, f64)| {
        format!("{:.1},{:.1}", at as f64 * step, height - 1.0 - value.max(0.0) / most * (height - 2.0))
    };
    // A gap begins another line.
    let mut lines = vec![Vec::new()];
    for (at, value) in values.iter().enumerate() {
        match (value, lines.last_mut()) {
            (Some(value), Some(line)) => line.push(point((at, *value))),
            _ => lines.push(Vec::new()),
        }
    }
    lines.retain(|line| !line.is_empty());
    html! {
        @if lines.is_empty() { span.muted { "no data yet" } } @else {
            svg.chart viewBox={ "0 0 " (width) " " (height) } preserveAspectRatio="none" role="img" aria-label=(label) {
                @for line in &lines { polyline points=(line.join(" ")) {} }
            }
        }
    }
}

/// Makes the address of a page: the parts of its path, and its parameters. Names that may have any character, such as
/// those of groups, are parameters: browsers change a path with `..` in it.
pub(crate) fn address(path: &[&str], parameters: &[(&str, &str)]) -> String {
    let parts = path.iter().map(|part| format!("/{}", utf8_percent_encode(part, PLAIN)));
    let parameters = parameters.iter().fold(Params::default(), |all, (name, value)| all.with(name, value));
    parts.collect::<String>() + &parameters.to_query()
}

/// A box of the class `cards`: what it is about, the answer, and more about that.
pub(crate) fn card(about: &str, answer: impl ToHtml, more: impl ToHtml) -> Html {
    html! {
        div.card {
            h2 { (about) }
            p.big { (answer) }
            p.muted { (more) }
        }
    }
}

/// The heading of a column by which a list can be sorted: a link that sets the parameter `sort`. The first column in the list's
/// own order has the name "".
pub(crate) fn sorts(query: &Params, column: &str, heading: &str) -> Html {
    let is_chosen = query.get("sort").unwrap_or_default() == column;
    html! {
        @if is_chosen { (heading) " ↓" } @else {
            a href=(listed(&query.with("page", "").with("sort", column))) { (heading) }
        }
    }
}

/// Returns the address of the same page with other parameters.
pub(crate) fn listed(query: &Params) -> String {
    // An empty address would keep the parameters that there are.
    let query = query.to_query();
    if query.is_empty() { "?".to_owned() } else { query }
}

/// A field that filters the list below it by the parameter `q`. The other parameters stay, but for the page.
pub(crate) fn filter(query: &Params, hint: &str) -> Html {
    html! {
        form.filter method="get" {
            @for (name, value) in query.pairs().iter().filter(|(name, _)| !["q", "page"].contains(&name.as_str())) {
                input type="hidden" name=(name) value=(value);
            }
            input type="search" name="q" value=(query.get("q").unwrap_or_default()) placeholder=(hint) aria-label=(hint);
        }
    }
}

/// Returns which rows of a list are on the page that the parameter `page` names, from 1.
pub(crate) fn rows_of_page(query: &Params, total: usize) -> Range<usize> {
    let page = query.get("page").and_then(|page| page.parse().ok()).unwrap_or(1_usize).max(1);
    let first = (page - 1).saturating_mul(ROWS).min(total);
    first..first.saturating_add(ROWS).min(total)
}

/// Says which rows are shown, with links to those before and after them.
pub(crate) fn pager(query: &Params, shown: &Range<usize>, total: usize) -> Html {
    let page = shown.start / ROWS + 1;
    let link = |page: usize, text: &str| html! { a href=(query.with("page", page).to_query()) { (text) } };
    html! {
        p.pager {
            @if shown.is_empty() { "nothing found" } @else { (shown.start + 1) " to " (shown.end) " of " (total) }
            @if shown.start > 0 { " " (link(page - 1, "previous")) }
            @if shown.end < total { " " (link(page + 1, "next")) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn numbers_and_times_are_readable() {
        let all = [0, 999, 1000, -1_234_567, i64::MIN];
        let expected = ["0", "999", "1,000", "-1,234,567", "-9,223,372,036,854,775,808"];
        assert_eq!(all.map(number), expected);
        assert!(moment(1_700_000_000_123).into_string().contains(">2023-11-14 22:13:20.123 UTC<"));
        assert_eq!(moment(i64::MAX).into_string(), "9223372036854775807 ms");
    }

    #[test]
    fn ages_are_rough() {
        let minutes = [0, 119, 120, 2879, 2880, 10_000];
        let expected = ["0 min", "119 min", "2 h", "47 h", "2 days", "6 days"];
        assert_eq!(minutes.map(|minutes| age(Duration::from_secs(60 * minutes + 59))), expected);
    }

    #[test]
    fn heat_has_ten_colours() {
        assert_eq!(
            [-1.0, 0.0, 0.5, 1.0, 7.0, f64::NAN].map(heat),
            ["0", "0", "5", "9", "9", "0"].map(|n| format!("heat-{n}"))
        );
    }

    #[test]
    fn a_list_is_sorted_by_a_link() {
        let heading = |query: &str, column| sorts(&Params::parse(query.as_bytes()), column, "Size").into_string();
        assert_eq!(heading("q=a&page=2", "size"), "<a href=\"?q=a&amp;sort=size\">Size</a>");
        assert_eq!(heading("sort=size", "size"), "Size ↓");
        assert_eq!(heading("sort=size", ""), "<a href=\"?\">Size</a>");
        assert_eq!(heading("", ""), "Size ↓");
    }

    #[test]
    fn a_gap_begins_another_line() {
        let drawn = chart(&[Some(1.0), None, None, Some(2.0), Some(-1.0)], "a & b").into_string();
        assert_eq!(drawn.matches("<polyline").count(), 2, "{drawn}");
        assert!(
            drawn.contains("aria-label=\"a &amp; b\"") && drawn.contains("points=\"180.0,1.0 240.0,47.0\""),
            "{drawn}"
        );
        assert!(chart(&[Some(1.0)], "").into_string().contains("points=\"0.0,1.0 240.0,1.0\""));
        let nothing = [chart(&[], ""), chart(&[None], "")];
        assert!(nothing.into_iter().all(|said| said.into_string().contains("no data yet")));
    }

    #[test]
    fn charts_say_which_time_they_show() {
        let mut timeline = Timeline::new(1);
        let mut periods = vec![period(&timeline)];
        for minute in [0, 2, 59, 60] {
            timeline.push(minute * 60_000, [("a", 1.0)]);
            periods.push(period(&timeline));
        }
        assert_eq!(periods, ["Last hour", "Last minute", "Last 2 min", "Last hour", "Last hour"]);
    }

    #[test]
    fn lists_have_pages() {
        let query = |text: &str| Params::parse(text.as_bytes());
        let rows = ["", "page=2", "page=3", "page=0", "page=x", "page=18446744073709551615"].map(|text| {
            let Range { start, end } = rows_of_page(&query(text), 150);
            (start, end)
        });
        assert_eq!(rows, [(0, 100), (100, 150), (150, 150), (0, 100), (0, 100), (150, 150)]);
        let pages = |text: &str, total| {
            let query = query(text);
            pager(&query, &rows_of_page(&query, total), total).into_string()
        };
        let middle = pages("q=a%26b&page=2", 300);
        assert!(middle.contains("101 to 200 of 300"), "{middle}");
        assert!(middle.contains("\"?q=a%26b&amp;page=1\"") && middle.contains("page=3"), "{middle}");
        assert!(!pages("", 100).contains("href") && pages("q=a", 0).contains("nothing found"));
        let filter = filter(&query("q=%22&page=2&sort=size"), "a name").into_string();
        assert!(filter.contains("value=\"&quot;\"") && filter.contains("sort") && !filter.contains("page"), "{filter}");
    }

    proptest! {
        #[test]
        fn an_address_leads_back(path in "[^/.]{1,9}", value in ".{1,9}") {
            let address = address(&["console", &path], &[("group", &value)]);
            let (found, query) = address.split_once('?').expect("a parameter");
            let parts = crate::request::parts_of(found).expect("text");
            prop_assert_eq!(parts, ["console", &path]);
            let params = Params::parse(query.as_bytes());
            prop_assert_eq!(params.get("group"), Some(value.as_str()));
            prop_assert!(address.is_ascii());
        }
    }
}
