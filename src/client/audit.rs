//! Searches the audit log, for `coreline audit` and the console.

use super::ClusterAccess;
use super::leaders::{Leaders, trouble};
use super::record_reader::{IsolationLevel, PARTITION_BYTES, ReadOptions, Reader, Start};
use coreline_connection::OffsetSpec;
use coreline_formats::cold::Order;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::topic_name::AUDIT_TOPIC;
use coreline_formats::{Error, failure};
use serde_json::Value;
use std::collections::{HashMap, VecDeque};
use std::time::Duration;

/// The kinds of events, as `metadata.event_code` has them.
pub const KINDS: [&str; 6] = ["change", "login", "denial", "access", "gap", "node"];

const WAIT: Duration = Duration::from_millis(250);
/// How long the search waits for the leader of the topic.
const OUTAGE_MAX: Duration = Duration::from_secs(20);
/// The topic has the times at which its leader has appended the events. That clock may be behind the one of their node.
const CLOCK_SKEW_MS: i64 = 60_000;

/// An event, with the fields that people read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Event {
    pub time_ms: i64,
    pub kind: String,
    pub node: String,
    /// Empty if the cluster has acted by itself.
    pub user: String,
    pub address: String,
    /// The API, or the mechanism of a login.
    pub operation: String,
    pub message: String,
    /// Its type and its name.
    pub resource: String,
    /// `ok`, `unknown`, or the name of an error.
    pub outcome: String,
    pub is_failure: bool,
    pub count: u64,
    pub details: String,
    /// The whole event, as it is stored.
    pub json: String,
    uid: String,
}

impl Event {
    /// Reads an event; `None` if the text is none.
    pub fn parse(json: &str) -> Option<Self> {
        let value: Value = serde_json::from_str(json).ok()?;
        let text = |pointer: &str| value.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned();
        let outcome = match value["status_id"].as_i64() {
            Some(0) => "unknown".to_owned(),
            Some(1) => "ok".to_owned(),
            _ => text("/status_code"),
        };
        Some(Self {
            time_ms: value["time"].as_i64()?,
            kind: text("/metadata/event_code"),
            node: value["unmapped"]["node_id"].to_string(),
            user: text("/actor/user/name") + &text("/user/name"),
            address: text("/src_endpoint/ip"),
            operation: text("/api/operation") + &text("/auth_protocol"),
            message: text("/message"),
            resource: format!("{} {}", text("/resources/0/type"), text("/resources/0/name")).trim().to_owned(),
            outcome,
            is_failure: value["status_id"] == 2,
            count: value["count"].as_u64().unwrap_or(1),
            details: text("/unmapped/details"),
            json: json.to_owned(),
            uid: text("/metadata/uid"),
        })
    }
}

/// Which events are wanted. They must meet all conditions.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    pub since_ms: i64,
    pub until_ms: Option<i64>,
    /// The name, with or without `User:`.
    pub user: Option<String>,
    /// A part of the resource.
    pub resource: Option<String>,
    /// A part of the operation, the message, the details or the address, in any case.
    pub text: Option<String>,
    /// Empty for all.
    pub kinds: Vec<String>,
    pub only_failures: bool,
}

impl Filter {
    fn matches(&self, event: &Event) -> bool {
        let has_text = |text: &String| {
            let fields = [&event.operation, &event.message, &event.details, &event.address];
            fields.iter().any(|field| field.to_lowercase().contains(&text.to_lowercase()))
        };
        let is_user = |user: &String| *user == event.user || user.strip_prefix("User:") == Some(&event.user);
        let is_wanted = self.user.as_ref().is_none_or(is_user)
            && self.resource.as_ref().is_none_or(|part| event.resource.contains(part))
            && self.text.as_ref().is_none_or(has_text)
            && (event.is_failure || !self.only_failures);
        (self.since_ms..=self.until_ms.unwrap_or(i64::MAX)).contains(&event.time_ms)
            && (self.kinds.is_empty() || self.kinds.contains(&event.kind))
            // A wanted event may have been among the lost ones.
            && (is_wanted || event.kind == "gap")
    }
}

/// The result of a search.
#[derive(Debug, Default)]
pub struct Found {
    /// The last matches, the oldest first.
    pub events: VecDeque<Event>,
    /// The number of all matches.
    pub matches: u64,
    /// The time of the last event that was read, if the search has not reached the end.
    pub stopped_at_ms: Option<i64>,
    /// The highest number of each process. A batch that was sent again repeats numbers.
    numbers: HashMap<String, u64>,
}

impl Found {
    fn add(&mut self, event: Event, filter: &Filter, limit: usize) {
        if let Some((process, Ok(number))) = event.uid.rsplit_once('-').map(|(process, n)| (process, n.parse::<u64>()))
        {
            let highest = self.numbers.entry(process.to_owned()).or_default();
            if number <= *highest {
                return;
            }
            *highest = number;
        }
        if filter.matches(&event) {
            self.matches += 1;
            self.events.push_back(event);
            if self.events.len() > limit {
                self.events.pop_front();
            }
        }
    }
}

/// Reads the log up to its present end, or for as long as `may_go_on` is true. Keeps the last `limit` matches.
///
/// # Errors
/// The cluster has no audit log, the user may not read it, or its leader does not respond.
pub fn search(
    access: &ClusterAccess,
    filter: &Filter,
    limit: usize,
    may_go_on: impl Fn() -> bool,
) -> Result<Found, Error> {
    let mut leaders = Leaders::connect(&access.servers, &access.options)?;
    match leaders.refresh(Some(&[AUDIT_TOPIC]))?.topics.get(AUDIT_TOPIC) {
        Some(topic) if topic.internal => {}
        Some(topic) if ![0, ErrorCode::UnknownTopicOrPartition.code()].contains(&topic.error_code) => {
            return Err(trouble(AUDIT_TOPIC, topic.error_code));
        }
        _ => {
            let why = "the cluster has no audit log: set coreline.audit.enable=true on all nodes. If it is set, \
                       `coreline status` says what the log waits for";
            return Err(why.into());
        }
    }
    let (isolation_level, reset) = (IsolationLevel::ReadUncommitted, Some(OffsetSpec::Earliest));
    let mut reader = Reader::new(leaders, ReadOptions { isolation_level, reset, partition_bytes: PARTITION_BYTES });
    let start = OffsetSpec::At(filter.since_ms.saturating_sub(CLOCK_SKEW_MS).max(0));
    reader.assign(vec![(AUDIT_TOPIC.to_owned(), 0)], Start::Spec(start));
    let (mut found, mut last_ms) = (Found::default(), filter.since_ms);
    while !reader.at_end() {
        if reader.outage() > OUTAGE_MAX {
            return Err(failure!("the leader of {AUDIT_TOPIC} does not respond: see `coreline status`"));
        }
        if !may_go_on() {
            found.stopped_at_ms = Some(last_ms);
            break;
        }
        for record in reader.poll(WAIT)?.into_iter().flat_map(|part| part.records) {
            let event = record.value.as_deref().and_then(|value| Event::parse(std::str::from_utf8(value).ok()?));
            let event =
                event.ok_or_else(|| failure!("offset {} of {AUDIT_TOPIC} is not an audit event", record.offset))?;
            last_ms = event.time_ms;
            found.add(event, filter, limit);
        }
    }
    // Nodes write independently, and merged repeats come late.
    found.events.make_contiguous().order_by_key(|event| event.time_ms);
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    fn event(uid: &str, kind: &str, user: &str) -> Event {
        let metadata = json!({ "uid": uid, "event_code": kind });
        Event::parse(&json!({ "time": 5, "metadata": metadata, "actor": { "user": { "name": user } } }).to_string())
            .expect("valid")
    }

    #[test]
    fn duplicates_are_left_out_and_gaps_are_not() {
        let (filter, mut found) = (Filter { user: Some("User:ada".to_owned()), ..Filter::default() }, Found::default());
        for (uid, kind, user) in [
            ("1-a-1", "change", "ada"),
            ("1-a-2", "change", "ada"),
            ("1-a-2", "change", "ada"),
            ("1-a-3", "change", "adam"),
            ("2-b-1", "gap", ""),
        ] {
            found.add(event(uid, kind, user), &filter, 2);
        }
        assert_eq!((found.matches, Vec::from_iter(found.events.iter().map(|e| &*e.uid))), (3, vec!["1-a-2", "2-b-1"]));
    }

    /// Any JSON, with the keys that the reader looks for.
    fn any_json() -> impl Strategy<Value = Value> {
        let keys = "time status_id count metadata uid event_code unmapped node_id actor user name resources type";
        let leaf = prop_oneof![
            Just(Value::Null),
            any::<i64>().prop_map(Value::from),
            any::<f64>().prop_map(Value::from),
            "[a-c0-9-]{0,6}".prop_map(Value::from),
        ];
        leaf.prop_recursive(3, 40, 8, move |inner| {
            let key = prop::sample::select(Vec::from_iter(keys.split(' ')));
            prop_oneof![
                1 => prop::collection::vec(inner.clone(), 0..3).prop_map(Value::from),
                3 => prop::collection::vec((key, inner), 0..8).prop_map(Value::from_iter),
            ]
        })
    }

    proptest! {
        #[test]
        fn any_object_with_a_time_is_an_event_and_is_kept_as_it_is(mut value in any_json(), time in any::<i64>()) {
            prop_assert_eq!(Event::parse(&value.to_string()).is_some(), value["time"].is_i64());
            if let Some(fields) = value.as_object_mut() {
                fields.insert("time".to_owned(), time.into());
                let event = Event::parse(&value.to_string()).expect("it has a time");
                prop_assert_eq!((event.time_ms, event.json), (time, value.to_string()));
            }
        }

        #[test]
        fn any_name_is_read_as_it_was_written(name in ".*") {
            prop_assert_eq!(&event("", "login", &name).user, &name);
            prop_assert!(Event::parse(&name).is_none());
        }
    }
}
