//! Who still reads and writes topics at the source: the result of `promote --dry-run`, as data and in words.

use crate::first_few;
use coreline_cluster::controller::mirrors::applications::Application;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Member {
    /// Its client id.
    pub client_id: String,
    /// Its address, as its coordinator tells it.
    pub host: String,
}

/// A group that is named, or that reads a topic which would be promoted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reader {
    /// Its id.
    pub group: String,
    /// The topics in which it has offsets or assigned partitions.
    pub topics: BTreeSet<String>,
    /// True if it has members, even if the source does not describe them.
    pub is_active: bool,
    /// Its members.
    pub members: BTreeSet<Member>,
}

/// An idempotent or transactional producer that a topic remembers, which it does for a day by default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Producer {
    /// Its id.
    pub producer_id: i64,
    /// Its transactional id, if it has one that the mirror may describe.
    pub transactional_id: Option<String>,
    /// The timestamp of its last record, in milliseconds since the Unix epoch.
    pub last_timestamp_ms: i64,
    /// True if it has an open transaction in the topic.
    pub has_open_transaction: bool,
}

/// The writes to a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Writers {
    /// The topic.
    pub topic: String,
    /// By how much its end offsets have grown while it was watched.
    pub new_offsets: i64,
    /// Its producers, the most recent one first.
    pub producers: Vec<Producer>,
}

/// What a promotion would move, and what is in its way.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Preview {
    /// What would move; `None` for the whole mirror.
    pub application: Option<Application>,
    /// The groups that are concerned.
    pub readers: Vec<Reader>,
    /// The topics that would be promoted or are read by the application, as far as they have writers.
    pub writers: Vec<Writers>,
    /// What else may have to move.
    pub advice: Vec<String>,
    /// What the source did not tell.
    pub not_checked: BTreeSet<String>,
}

impl Preview {
    /// Describes it for an operator.
    pub fn lines(&self, now_ms: i64) -> Vec<String> {
        let mut lines = Vec::from_iter(self.application.as_ref().map(|all| format!("Would move: {}", all.in_words())));
        for Reader { group, topics, is_active, members } in &self.readers {
            let members: Vec<String> =
                members.iter().map(|m| format!("client {} at {}", m.client_id, m.host)).collect();
            let state = match is_active {
                _ if !members.is_empty() => format!("members: {}", first_few(&members, ", ")),
                true => "it has members".to_owned(),
                false => "it has no members".to_owned(),
            };
            let topics = if topics.is_empty() {
                "no topic".to_owned()
            } else {
                first_few(&Vec::from_iter(topics.clone()), ", ")
            };
            lines.push(format!("At the source, group {group} reads {topics}; {state}"));
        }
        for Writers { topic, new_offsets, producers } in &self.writers {
            if *new_offsets > 0 {
                lines.push(format!(
                    "At the source, topic {topic} is being written to: {new_offsets} new offsets during this check"
                ));
            }
            let producers: Vec<String> = producers.iter().map(|producer| producer.in_words(now_ms)).collect();
            if !producers.is_empty() {
                lines.push(format!("At the source, topic {topic} was written by: {}", first_few(&producers, "; ")));
            }
        }
        lines.extend(self.advice.iter().cloned());
        lines.extend(self.not_checked.iter().map(|what| format!("Not checked: {what}")));
        lines
    }
}

impl Producer {
    fn in_words(&self, now_ms: i64) -> String {
        let id = self.transactional_id.as_ref().map(|id| format!(" with transactional id {id}")).unwrap_or_default();
        let open = if self.has_open_transaction { ", in an open transaction" } else { "" };
        let seconds = now_ms.saturating_sub(self.last_timestamp_ms).max(0) / 1000;
        format!("producer {}{id}, {seconds} s ago{open}", self.producer_id)
    }
}
