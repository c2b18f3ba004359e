//! Who uses topics, and when they were last used, for `coreline topic` and the console.

use super::each_node::{self, NodeClient, on_each};
use super::group_lag::{self, Lag, ask, of_all_groups};
use super::groups::share::age_in_words;
use super::in_words::{bytes, counted};
use super::leaders::Leaders;
use super::topic_volumes::{Volume, measure};
use super::{ClusterAccess, now_ms};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::usage::{CLIENTS, CLIENTS_MAX, ITEMS_MAX, TOPICS, TopicUse, UsageRequest};
pub use coreline_formats::protocol::usage::{TopicClient, UseTimes};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// What is known of the use of a topic.
#[derive(Clone, Debug, Default)]
pub struct Use {
    pub volume: Volume,
    /// `None` if no broker tells.
    pub times: Option<UseTimes>,
    /// The groups that the user may describe.
    pub groups: Vec<Lag>,
    /// `None` if no broker tells, or the user may not describe the cluster.
    pub clients: Option<BTreeSet<TopicClient>>,
}

/// The use of some topics.
#[derive(Clone, Debug, Default)]
pub struct Uses {
    pub topics: BTreeMap<String, Use>,
    /// Why brokers have not told. Their groups and clients are missing.
    pub failures: BTreeSet<String>,
}

/// Returns the brokers that serve clients.
pub fn active_brokers(access: &ClusterAccess) -> Result<Vec<NodeClient>, Error> {
    Ok(each_node::brokers(access, &[])?.into_iter().filter(|broker| !broker.is_fenced).collect())
}

/// Asks one broker. `Ok((_, false))` is without clients.
fn ask_broker(node: &mut NodeClient, names: &[String], with_clients: bool) -> Result<(Vec<TopicUse>, bool), Error> {
    let (operation, count) = if with_clients { (CLIENTS, CLIENTS_MAX) } else { (TOPICS, ITEMS_MAX) };
    let mut found = Vec::new();
    for names in names.chunks(count) {
        match ask(node, &UsageRequest { operation, topics: names.to_vec(), ..UsageRequest::default() }) {
            Ok(response) => found.extend(response.topics),
            Err(why) if with_clients && why.has_code(ErrorCode::ClusterAuthorizationFailed) => break,
            Err(why) => return Err(why),
        }
    }
    if with_clients && found.is_empty() { ask_broker(node, names, false) } else { Ok((found, with_clients)) }
}

impl Uses {
    /// Asks all brokers when topics were last used.
    pub fn times(access: &ClusterAccess, names: &[String]) -> Result<Self, Error> {
        Ok(Self::ask(&mut active_brokers(access)?, names, false))
    }

    /// Removes the brokers that fail, so that nobody waits for them again.
    fn ask(brokers: &mut Vec<NodeClient>, names: &[String], with_clients: bool) -> Self {
        let mut uses =
            Self { topics: names.iter().map(|name| (name.clone(), Use::default())).gather(), ..Self::default() };
        let responses = on_each(brokers, |node| ask_broker(node, names, with_clients));
        let mut have_told = responses.iter().map(Result::is_ok);
        brokers.retain(|_| have_told.next() == Some(true));
        for response in responses {
            let (topics, has_clients) =
                response.map_err(|why| uses.failures.insert(why.into_message())).unwrap_or_default();
            for TopicUse { name, times, clients } in topics {
                let Some(known) = uses.topics.get_mut(&name) else { continue };
                known.times = Some(known.times.unwrap_or_default().merged(times));
                if has_clients {
                    known.clients.get_or_insert_default().extend(clients);
                }
            }
        }
        uses
    }

    /// Asks for everything. Without `may_see_nodes`, the user is known to lack Describe on the cluster, which clients and sizes need.
    pub fn gather(access: &ClusterAccess, names: &[String], may_see_nodes: bool) -> Result<Self, Error> {
        let mut brokers = active_brokers(access)?;
        let mut uses = Self::ask(&mut brokers, names, may_see_nodes);
        let (is_told, sees_nodes) = uses.topics.values().fold((false, false), |(is_told, sees_nodes), each| {
            (is_told || each.times.is_some(), sees_nodes || each.clients.is_some())
        });
        if is_told {
            let (lags, failures) = of_all_groups(&mut brokers, names);
            uses.failures.extend(failures);
            for lag in lags.into_values().flatten() {
                uses.topics.entry(lag.topic.clone()).or_default().groups.push(lag);
            }
        }
        let leaders = &mut Leaders::connect(&access.servers, &access.options)?;
        for names in names.chunks(ITEMS_MAX).map(|names| Vec::from_iter(names.iter().map(String::as_str))) {
            for (name, volume) in measure(leaders, &names, sees_nodes || may_see_nodes && !is_told)? {
                uses.topics.entry(name).or_default().volume = volume;
            }
        }
        Ok(uses)
    }
}

impl Use {
    /// Returns true if nobody has used the topic for a time; `None` if it has not been watched for that long.
    pub fn is_unused_since(&self, since_ms: i64) -> Option<bool> {
        let times = self.times?;
        if times.used_ms() > since_ms.max(0) {
            Some(false)
        } else {
            (1..=since_ms).contains(&times.watched_since_ms).then_some(true)
        }
    }

    /// Says for how long the topic has been watched; `None` if it is not.
    pub fn watched_in_words(&self) -> Option<String> {
        self.times.map(|times| times.watched_since_ms).filter(|ms| *ms > 0).map(since)
    }

    /// Says when something last happened.
    fn time_in_words(&self, ms: i64) -> String {
        match self.watched_in_words() {
            _ if ms > 0 => format!("{} ago", since(ms)),
            Some(watched) => format!("none in the last {watched}, unknown before"),
            None => "unknown".to_owned(),
        }
    }

    /// Returns the size and the times, each with its label, as far as they are known.
    pub fn facts(&self) -> Vec<(&'static str, String)> {
        let size = self.volume.bytes.map(|local| match self.volume.remote_bytes {
            Some(remote) => format!("{} local, {} tiered", bytes(local.unsigned_abs()), bytes(remote.unsigned_abs())),
            None => bytes(local.unsigned_abs()),
        });
        let mut facts = Vec::from_iter(size.map(|size| ("Size", size)));
        if let Some(UseTimes { written_ms, read_ms, polled_ms, .. }) = self.times {
            let polled =
                (polled_ms > read_ms.saturating_add(60_000)).then(|| format!("; last polled {} ago", since(polled_ms)));
            facts.push(("Last write", self.time_in_words(written_ms)));
            facts.push(("Last read", self.time_in_words(read_ms) + &polled.unwrap_or_default()));
        }
        facts
    }

    /// Returns a line for each group.
    pub fn group_lines(&self) -> impl Iterator<Item = String> {
        self.groups.iter().map(|lag| match lag.records {
            0 => format!("{}: {}", lag.group, group_lag::in_words(lag)),
            records => format!("{}: {} behind, {}", lag.group, counted(records, "record"), group_lag::in_words(lag)),
        })
    }

    /// Returns a line for each client.
    pub fn client_lines(&self) -> impl Iterator<Item = String> {
        let line = |client: &TopicClient| {
            format!("{} {} of {} at {}", role(client), client.client_id, client.principal, client.host)
        };
        self.clients.iter().flatten().map(line)
    }

    /// Returns a JSON object, in which null means unknown, or never for a time within the watch.
    pub fn to_json(&self) -> Value {
        let time = |pick: fn(UseTimes) -> i64| self.times.map(pick).filter(|ms| *ms > 0);
        let group = |lag: &Lag| {
            let mut row = group_lag::to_json(lag);
            row["group"] = lag.group.as_str().into();
            row
        };
        let client = |client: &TopicClient| json!({ "role": role(client), "client_id": client.client_id, "principal": client.principal, "host": client.host });
        json!({
            "local_bytes": self.volume.bytes, "tiered_bytes": self.volume.remote_bytes,
            "last_write_ms": time(|times| times.written_ms), "last_read_ms": time(|times| times.read_ms),
            "last_poll_ms": time(|times| times.polled_ms), "watched_since_ms": time(|times| times.watched_since_ms),
            "groups": self.times.map(|_| self.groups.iter().map(group).collect::<Value>()),
            "clients": self.clients.as_ref().map(|clients| clients.iter().map(client).collect::<Value>()),
        })
    }
}

/// Returns `producer` or `consumer`.
pub fn role(client: &TopicClient) -> &'static str {
    if client.writes { "producer" } else { "consumer" }
}

fn since(ms: i64) -> String {
    age_in_words(now_ms().saturating_sub(ms).max(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_unused_only_if_it_was_watched_all_the_time() {
        // When the watch began, the last poll, and the answer for the time since 100.
        let table = [
            (50, 0, Some(true)),
            (50, 100, Some(true)),
            (50, 101, Some(false)),
            (150, 160, Some(false)),
            (101, 0, None),
            (0, 0, None),
        ];
        for (watched_since_ms, polled_ms, expected) in table {
            let times = Some(UseTimes { watched_since_ms, polled_ms, ..UseTimes::default() });
            assert_eq!(Use { times, ..Use::default() }.is_unused_since(100), expected, "{times:?}");
        }
        assert_eq!(Use::default().is_unused_since(100), None);
    }
}
