//! Prints what the restore of one topic would do.

use super::NewTopic;
use super::group_offsets::Position;
use super::retention::Expiry;
use super::source::Source;
use crate::restore::backup_selection::{Choice, when};
use crate::table::table;
use coreline_client::in_words::{bytes, counted, printable};
use coreline_cluster::controller::TopicImage;
use serde_json::json;
use std::fmt::Write;

pub(super) struct TopicPlan<'a> {
    pub(super) choice: &'a Choice,
    /// The topic in the backup.
    pub(super) topic: &'a TopicImage,
    pub(super) to: &'a str,
    pub(super) new: &'a NewTopic,
    /// One for each partition, in order.
    pub(super) sources: &'a [Source<'a>],
    pub(super) positions: &'a [Position],
    pub(super) expiry: Expiry,
    pub(super) warnings: Vec<String>,
}

const fn kind(position: &Position) -> &'static str {
    if position.is_share { "share" } else { "consumer" }
}

impl TopicPlan<'_> {
    fn lines(&self, of: impl Fn(&Source<'_>) -> Vec<String>) -> Vec<String> {
        let named = |source| of(source).into_iter().map(move |line| format!("partition {}: {line}", source.id.index));
        self.sources.iter().flat_map(named).collect()
    }

    /// Returns the number of offsets that a group has yet to read.
    fn backlog(&self, position: &Position) -> i64 {
        position.places.iter().map(|(index, place)| self.sources[*index as usize].end() - place.offset).sum()
    }

    pub(super) fn text(&self) -> String {
        let row = |(source, expired): (&Source<'_>, &i64)| {
            let numbers = [source.id.index.0.into(), source.start, source.end(), *expired];
            Vec::from_iter(numbers.iter().map(i64::to_string).chain([bytes(source.bytes())]))
        };
        let rows = Vec::from_iter(self.sources.iter().zip(&self.expiry.offsets).map(row));
        let mut text = format!(
            "Topic {} (id {}) of backup {} of {} {} {}, with {}.\n\n{}",
            printable(&self.topic.name),
            self.topic.id,
            self.choice.latest.index,
            when(self.choice.latest.time_ms),
            if self.new.begun.is_some() { "continues as" } else { "becomes" },
            printable(self.to),
            counted(self.new.shape.1, "replica"),
            table(&["partition", "log start", "log end", "expired", "size"], .., &rows)
        );
        if !self.positions.is_empty() {
            let row = |position: &Position| {
                let (partitions, backlog) = (position.places.len().to_string(), self.backlog(position).to_string());
                vec![position.group.to_string(), kind(position).to_owned(), partitions, backlog]
            };
            let groups = table(
                &["group", "type", "partitions", "backlog"],
                2..,
                &Vec::from_iter(self.positions.iter().map(row)),
            );
            let _ = write!(text, "\nThese groups continue where they were at that time:\n\n{groups}");
        }
        let (notes, losses) = (self.lines(|source| source.notes.clone()), self.lines(|source| source.losses.clone()));
        for (label, lines) in [("Not restored", &notes), ("LOST", &losses), ("Warning", &self.warnings)] {
            lines.iter().for_each(|line| _ = writeln!(text, "{label}: {}", printable(line)));
        }
        text
    }

    pub(super) fn json(&self) -> String {
        let partition = |(source, expired): (&Source<'_>, &i64)| {
            json!({
                "partition": source.id.index.0, "log_start_offset": source.start, "log_end_offset": source.end(),
                "bytes": source.bytes(), "expired_offsets": expired,
            })
        };
        let group = |position: &Position| {
            let offsets =
                position.places.iter().map(|(index, place)| json!({ "partition": index, "offset": place.offset }));
            let (offsets, backlog) = (Vec::from_iter(offsets), self.backlog(position));
            json!({ "group": &*position.group, "type": kind(position), "backlog": backlog, "offsets": offsets })
        };
        let plan = json!({
            "topic": &*self.topic.name, "topic_id": self.topic.id.to_string(), "as": self.to, "replicas": self.new.shape.1,
            "is_resumed": self.new.begun.is_some(),
            "backup": self.choice.latest.index.to_string(), "backup_time_ms": self.choice.latest.time_ms,
            "partitions": Vec::from_iter(self.sources.iter().zip(&self.expiry.offsets).map(partition)),
            "groups": Vec::from_iter(self.positions.iter().map(group)), "advice": self.warnings,
            "left_out": self.lines(|source| source.notes.clone()), "lost": self.lines(|source| source.losses.clone()),
        });
        format!("{plan:#}\n")
    }
}
