//! The part of `coreline tier` about the backup.

use super::PARTITIONS_AT_ONCE;
use crate::restore::check_tiered;
use coreline_backup::{Archive, Head, Latest, incarnation_index};
use coreline_client::in_words::{bytes, counted};
use coreline_client::now_ms;
use coreline_formats::Error;
use coreline_formats::ids::PartitionId;
use coreline_tiering::{Bucket, Origin};
use futures_util::{StreamExt, stream};
use serde_json::{Value, json};

/// What was found of the last complete backup.
#[derive(Default)]
pub(super) struct BackupReport {
    head: Head,
    pub(super) partitions: usize,
    chunks: usize,
    bytes: u64,
    /// The older objects that it does not name, such as those of kept backups; `None` unless it was verified.
    orphans: Option<usize>,
    pub(super) problems: Vec<String>,
}

impl BackupReport {
    /// Returns `None` if no backup was ever begun.
    pub(super) async fn read(
        bucket: &Bucket,
        archive: &Archive,
        topic: Option<&str>,
        verifies: bool,
    ) -> Result<Option<Self>, Error> {
        let mut head = archive.head().await?;
        while let Some((read, _)) = head {
            let mut report = Self { head: read, ..Self::default() };
            report.inspect(bucket, archive, topic, verifies).await?;
            head = archive.head().await?;
            // A newer backup deletes what only this one needs.
            if report.problems.is_empty() || head.as_ref().is_none_or(|(now, _)| now.latest == report.head.latest) {
                return Ok(Some(report));
            }
        }
        Ok(None)
    }

    async fn inspect(
        &mut self,
        bucket: &Bucket,
        archive: &Archive,
        topic: Option<&str>,
        verifies: bool,
    ) -> Result<(), Error> {
        let Some(latest) = self.head.latest else { return Ok(()) };
        let (image, backup) = match archive.backup(latest.index).await?.and_then(|backup| Ok((backup.image()?, backup)))
        {
            Ok(found) => found,
            Err(problem) => {
                self.problems.push(problem.into_message());
                return Ok(());
            }
        };
        let is_wanted = |id| {
            !self.head.deleted.contains(&id)
                && topic.is_none_or(|name| image.topic_by_id(id).is_some_and(|topic| &*topic.name == name))
        };
        let chains: Vec<_> = backup.chains.iter().filter(|(id, _)| is_wanted(id.topic)).collect();
        self.partitions = chains.len();
        self.chunks = chains.iter().map(|(_, chain)| chain.chunks.len()).sum();
        self.bytes = chains.iter().map(|(_, chain)| chain.bytes()).sum();
        if !verifies {
            return Ok(());
        }
        let backup_index = incarnation_index(&image);
        let origin = |id: PartitionId| Origin::new(backup_index, &image, id.topic);
        let (ids, chunks): (Vec<_>, Vec<_>) =
            backup.chunks().filter(|(id, _)| is_wanted(id.topic)).map(|(id, chunk)| (id, *chunk)).unzip();
        let described = |id, problem: String| format!("the backup of {}: {problem}", image.partition_name(id));
        let of_chunks = ids.into_iter().zip(archive.problems_of(&chunks).await?);
        let mut problems = Vec::from_iter(of_chunks.filter_map(|(id, problem)| Some(described(id, problem?))));
        let mut checks = stream::iter(chains)
            .map(async |(id, chain)| (*id, check_tiered(bucket, *id, (origin(*id), chain)).await))
            .buffered(PARTITIONS_AT_ONCE);
        while let Some((id, checked)) = checks.next().await {
            let loss = checked.map_err(|error| error.to_string())?.err();
            problems.extend(loss.map(|loss| described(id, loss.into_message())));
        }
        let mut names = archive.names().await?;
        for (_, chunk) in backup.chunks() {
            names.remove(&chunk.name);
        }
        self.orphans = Some(names.iter().filter(|name| name.attempt < latest.index.attempt).count());
        self.problems = problems;
        Ok(())
    }

    pub(super) fn text(&self) -> String {
        let partial = self.head.additions.partial.map_or_else(String::new, |Latest { index, time_ms }| {
            let age = now_ms().saturating_sub(time_ms) / 1000;
            format!("Partial backup: {age} s old; `coreline restore --backup {index}` prints what it lacks\n")
        });
        let Some(latest) = self.head.latest else {
            return format!("Backup: the first one is not complete yet\n{partial}");
        };
        let mut text = format!(
            "Backup: {} s old, {}, {} ({})",
            now_ms().saturating_sub(latest.time_ms) / 1000,
            counted(self.partitions, "partition"),
            counted(self.chunks, "chunk"),
            bytes(self.bytes)
        );
        if let Some(orphans) = self.orphans {
            text += &format!(", {}, {}", counted(orphans, "orphan"), counted(self.problems.len(), "problem"));
        }
        if let Some(plan) = &self.head.restore {
            text += &format!("; restored on {} of {}", plan.finished.len(), counted(plan.nodes.ids().len(), "node"));
        }
        text + "\n" + &partial
    }

    pub(super) fn json(&self) -> Value {
        json!({
            "time_ms": self.head.latest.map(|latest| latest.time_ms), "interval_ms": self.head.interval_ms,
            "partitions": self.partitions, "chunks": self.chunks, "bytes": self.bytes, "orphans": self.orphans,
            "partial": self.head.additions.partial.map(|partial| json!({ "name": partial.index.to_string(), "time_ms": partial.time_ms })),
            "restored_nodes": self.head.restore.as_ref().map(|plan| &plan.finished),
        })
    }
}
