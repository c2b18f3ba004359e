//! Which records of a topic somebody wants to see, by the parameters of the page. No I/O.
//!
//! ```text
//! partition=3 & from=latest | earliest | offset:7 | time:2026-01-31 12:00 & key=… & q=a text & rest=where the page before ended
//! ```

use super::record_display::Decode;
use super::search::Order;
use crate::answer::Refusal;
use crate::request::Params;
use coreline_client::in_words::parse_time;
use coreline_formats::cold::Gather;
use coreline_formats::log::batch::Record;
use coreline_registry::wire::{ambiguous_integer, id_headers, with_prefix};
use regex::bytes::{Regex, RegexBuilder};
use serde_json::Value;
use std::collections::BTreeMap;
use std::ops::Range;

/// The longest text to search for. The time and memory to compile it grow with its length.
const TEXT_BYTES_MAX: usize = 1024;

/// Where to begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Start {
    /// With the newest record, and go backwards.
    Latest,
    Earliest,
    Offset(i64),
    /// With the first record that is not older, in milliseconds since the epoch.
    Time(i64),
}

impl Start {
    pub(super) const fn order(self) -> Order {
        match self {
            Self::Latest => Order::NewestFirst,
            _ => Order::OldestFirst,
        }
    }

    /// Reads `from=offset:7`, or what a form sends: `from=offset&value=7`.
    fn read(query: &Params) -> Result<Self, Refusal> {
        let (kind, value) = start_of(query);
        let wrong = |expected: &str| Refusal::wrong(format!("from={kind}:{value}: expected {expected}"));
        match kind {
            "latest" => Ok(Self::Latest),
            "earliest" => Ok(Self::Earliest),
            "offset" => value.trim().parse().map(Self::Offset).map_err(|_| wrong("a number, as in offset:7")),
            "time" => {
                let time = parse_time(value).filter(|ms| *ms >= 0).map(Self::Time);
                time.ok_or_else(|| wrong("a time in UTC, as in time:2026-01-31 12:00"))
            }
            _ => Err(wrong("latest, earliest, offset:… or time:…")),
        }
    }
}

/// Returns the kind of the start, and its value.
pub(super) fn start_of(query: &Params) -> (&str, &str) {
    let from = query.get("from").unwrap_or("latest");
    from.split_once(':').unwrap_or((from, query.get("value").unwrap_or_default()))
}

/// Which records somebody wants to see.
#[derive(Debug)]
pub(super) struct Wanted {
    pub start: Start,
    /// Where to go on in each partition; `None` for the first page.
    pub rest: Option<BTreeMap<i32, i64>>,
    /// Also those of aborted and open transactions.
    pub shows_uncommitted: bool,
    key: Option<String>,
    text: Option<Regex>,
}

impl Wanted {
    pub(super) fn read(query: &Params) -> Result<Self, Refusal> {
        let text = query.get("q").map(|text| {
            if text.len() > TEXT_BYTES_MAX {
                return Err(Refusal::wrong(format!("q: expected at most {TEXT_BYTES_MAX} bytes, got {}", text.len())));
            }
            let pattern = RegexBuilder::new(&regex::escape(text)).case_insensitive(true).build();
            pattern.map_err(|_| Refusal::wrong("q: the text is too long"))
        });
        Ok(Self {
            start: Start::read(query)?,
            rest: query.get("rest").map(read_rest).transpose()?,
            shows_uncommitted: query.get("transactions") == Some("all"),
            key: query.get("key").map(str::to_owned),
            text: text.transpose()?,
        })
    }

    /// Returns true if not all records are wanted.
    pub(super) fn is_filter(&self) -> bool {
        self.key.is_some() || self.text.is_some()
    }

    /// Returns which of `all` offsets of a partition to search. `at_time` is the first one that is not older than the wanted time, or -1.
    pub(super) fn place(&self, partition: i32, all: Range<i64>, at_time: Option<i64>) -> Range<i64> {
        let Range { start, end } = all;
        let from = match (&self.rest, self.start) {
            (Some(rest), _) => match (rest.get(&partition), self.start.order()) {
                (None, _) => return end..end,
                (Some(rest), Order::NewestFirst) => return start..end.min(*rest),
                (Some(rest), Order::OldestFirst) => *rest,
            },
            (None, Start::Latest | Start::Earliest) => start,
            (None, Start::Offset(offset)) => offset,
            (None, Start::Time(_)) => at_time.filter(|offset| *offset >= 0).unwrap_or(end),
        };
        from.clamp(start, end.max(start))..end
    }

    /// Returns true for a record that is wanted.
    pub(super) fn fits(&self, record: &Record<'_>, decode: Decode<'_>) -> bool {
        // The value, and its text as pages show it.
        let decoded = |is_key, bytes: &[u8]| {
            let found = decode(&with_prefix(id_headers(record, is_key).last(), bytes))?;
            let value = found.value.ok()?;
            Some((found.in_order.unwrap_or_else(|| value.to_string()), value))
        };
        let is_key = |key: &String| {
            let said = |bytes: &[u8]| match decoded(true, bytes) {
                Some((_, Value::String(text))) => text == *key,
                Some((shown, value)) => shown == *key || value.to_string().as_str() == key,
                None => false,
            };
            let is_integer = |bytes| ambiguous_integer(bytes).is_some_and(|integer| key.parse() == Ok(integer));
            record.key.is_some_and(|bytes| bytes == key.as_bytes() || is_integer(bytes) || said(bytes))
        };
        let has_text = |text: &Regex| {
            let said = |(shown, _): (String, Value)| text.is_match(shown.as_bytes());
            let is_in = |is_key, bytes: Option<&[u8]>| {
                bytes.is_some_and(|bytes| text.is_match(bytes) || decoded(is_key, bytes).is_some_and(said))
            };
            is_in(true, record.key) || is_in(false, record.value) || text.is_match(record.headers)
        };
        self.key.as_ref().is_none_or(is_key) && self.text.as_ref().is_none_or(has_text)
    }
}

/// Reads where to go on, as [`write_rest`] writes it: `0-17.3-20` for offset 17 of partition 0, and 20 of partition 3.
fn read_rest(text: &str) -> Result<BTreeMap<i32, i64>, Refusal> {
    let one = |part: &str| -> Option<(i32, i64)> {
        part.split_once('-').and_then(|(partition, offset)| Some((partition.parse().ok()?, offset.parse().ok()?)))
    };
    let wrong = || Refusal::wrong(format!("rest={text}: expected partitions with offsets, as in 0-17.3-20"));
    text.split('.').map(|part| one(part).ok_or_else(wrong)).try_gather()
}

pub(super) fn write_rest(rest: &BTreeMap<i32, i64>) -> String {
    rest.iter().map(|(partition, offset)| format!("{partition}-{offset}")).collect::<Vec<_>>().join(".")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::Decoded;
    use coreline_formats::ids::Offset;
    use coreline_registry::SchemaId;
    use proptest::prelude::*;
    use serde_json::json;

    fn wanted(query: &str) -> Result<Wanted, Refusal> {
        Wanted::read(&Params::parse(query.as_bytes()))
    }

    #[test]
    fn a_start_is_read_from_a_link_or_a_form() {
        let start = |query| wanted(query).map(|wanted| wanted.start).map_err(|refusal| refusal.why);
        for (query, expected) in [
            ("", Start::Latest),
            ("from=earliest", Start::Earliest),
            ("from=offset:7", Start::Offset(7)),
            ("from=offset&value=7", Start::Offset(7)),
            ("from=time:2026-01-31+12:00", Start::Time(1_769_860_800_000)),
            ("from=time&value=5", Start::Time(5)),
        ] {
            assert_eq!(start(query), Ok(expected), "{query}");
        }
        for wrong in ["from=offset", "from=offset:x", "from=time:soon", "from=time:-5", "from=there"] {
            assert!(start(wrong).is_err_and(|why| why.contains("expected")), "{wrong}");
        }
    }

    #[test]
    fn a_search_text_has_a_length_limit() {
        let refusal = |bytes: usize| wanted(&format!("q={}", "k".repeat(bytes))).err().map(|refusal| refusal.why);
        assert_eq!(refusal(TEXT_BYTES_MAX), None);
        assert_eq!(refusal(TEXT_BYTES_MAX + 1).as_deref(), Some("q: expected at most 1024 bytes, got 1025"));
    }

    #[test]
    fn each_start_has_its_offsets() {
        let place = |query: &str, at_time| wanted(query).expect("valid").place(3, 10..20, at_time);
        assert_eq!([place("", None), place("from=earliest", None)], [10..20, 10..20]);
        assert_eq!(
            ["5", "15", "25"].map(|offset| place(&format!("from=offset:{offset}"), None)),
            [10..20, 15..20, 20..20]
        );
        assert_eq!([Some(12), Some(-1)].map(|offset| place("from=time:1", offset)), [12..20, 20..20]);
        assert_eq!([place("rest=3-17.4-1", None), place("from=earliest&rest=3-17", None)], [10..17, 17..20]);
        assert!(place("rest=4-1", None).is_empty(), "nothing is left of partition 3");
    }

    #[test]
    fn records_are_filtered_by_key_and_text() {
        let record = |key, value| Record { offset: Offset(0), timestamp: 0, key, value, headers: b"\x02\x02h\x06abc" };
        let decode = |bytes: &[u8]| {
            let value = Ok(json!({ "total": 42, "by": bytes.len() }));
            bytes.starts_with(b"\0").then_some(Decoded { schema: SchemaId(1), value, in_order: None })
        };
        let fits = |query: &str, record: Record<'_>| wanted(query).expect("valid").fits(&record, &decode);
        let order = record(Some(b"k1"), Some(b"Total: 5 (\xff)"));
        for (query, expected) in [
            ("", true),
            ("key=k1", true),
            ("key=k", false),
            ("q=total", true),
            ("q=5+(", true),
            ("q=ABC", true),
            ("q=42", false),
            ("key=k1&q=none", false),
        ] {
            assert_eq!(fits(query, order), expected, "{query}");
        }
        assert!(fits("q=%22total%22:42", record(None, Some(b"\0"))), "what the schema says");
        assert!(fits("key={%22by%22:1,%22total%22:42}", record(Some(b"\0"), None)));
        assert!(!fits("key=k1", record(None, None)));
        let numbered = record(Some(b"\0\0\0\0\0\0\0\xff"), None);
        assert_eq!(["key=255", "key=25"].map(|query| fits(query, numbered)), [true, false]);
    }

    proptest! {
        #[test]
        fn the_next_page_goes_on_where_this_one_ends(rest in prop::collection::btree_map(0..i32::MAX, 0..i64::MAX, 1..9)) {
            prop_assert_eq!(read_rest(&write_rest(&rest)), Ok(rest));
        }

        #[test]
        fn any_address_is_read_or_refused(text in "[-.0-9a]{0,20}") {
            let _ = read_rest(&text);
        }
    }
}
