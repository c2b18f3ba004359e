//! Small text files of a partition: leader epochs, topic id, log start offset.

use super::super::Kind;
use super::Dump;
use coreline_formats::log::leader_epochs::LeaderEpochs;
use coreline_formats::log::log_start;
use coreline_formats::log::partition_metadata;
use std::io;

pub(super) fn print(bytes: &[u8], kind: Kind, dump: &mut Dump<'_>) -> io::Result<()> {
    let text = String::from_utf8_lossy(bytes);
    if let Some(problem) = checkpoint_problem(&text, kind) {
        dump.problems.push(problem);
        return Ok(());
    }
    match kind {
        Kind::LeaderEpochs => {
            let epochs = LeaderEpochs::decode(&text).unwrap_or_default();
            epochs.entries().iter().try_for_each(|e| writeln!(dump.out, "epoch: {} startOffset: {}", e.epoch, e.start))
        }
        Kind::TopicId => {
            let id = partition_metadata::decode(&text).map(partition_metadata::encode_id);
            writeln!(dump.out, "topicId: {}", id.unwrap_or_default())
        }
        _ => writeln!(dump.out, "logStartOffset: {}", log_start::decode(&text).unwrap_or_default()),
    }
}

/// Returns what is wrong with the file, if anything.
pub(in crate::log) fn checkpoint_problem(text: &str, kind: Kind) -> Option<String> {
    let (good, what) = match kind {
        Kind::LeaderEpochs => (LeaderEpochs::decode(text).is_some(), "increasing leader epochs"),
        Kind::TopicId => (partition_metadata::decode(text).is_some(), "version 0 and a topic id"),
        _ => (
            log_start::decode(text).is_some(),
            "version 0 and one entry with a partition and its log start offset, with the right checksum",
        ),
    };
    (!good).then(|| format!("expected {what}"))
}
