//! Carries the trash through a restore: topics that went there after the backup stay deleted, and none expires early.

use bytes::Bytes;
use coreline_cluster::controller::records::{decode_records, encode_records};
use coreline_cluster::controller::trash::Naming;
use coreline_cluster::controller::{ClusterImage, MetadataRecord, TopicImage};
use coreline_formats::Error;

/// Returns the record that puts a topic into the trash for `extra_ms` longer than it is there now.
fn record_of(topic: &TopicImage, extra_ms: i64) -> MetadataRecord {
    let mut trashed = topic.trashed.clone();
    if let Some(trashed) = &mut trashed {
        trashed.until_ms = trashed.until_ms.saturating_add(extra_ms);
    }
    let (name, directory, former_names) = (topic.name.clone(), topic.directory.clone(), topic.former_names.clone());
    MetadataRecord::TopicRenamed(Box::new(Naming { id: topic.id, name, directory, trashed, former_names }))
}

/// Encodes that these topics are in the trash. The result is empty if there are none.
pub(crate) fn note<'a>(topics: impl Iterator<Item = &'a TopicImage>) -> Vec<u8> {
    let records: Vec<_> = topics.map(|topic| record_of(topic, 0)).collect();
    if records.is_empty() { Vec::new() } else { encode_records(&records).into() }
}

/// Moves the `noted` topics into the trash of a restored cluster, and keeps all its topics for `age_ms` longer. Nobody could
/// undelete them between the backup and the restore, so that time does not count.
///
/// # Errors
/// A later release has written the note.
pub fn restore(image: &mut ClusterImage, noted: &[u8], age_ms: i64) -> Result<(), Error> {
    if !noted.is_empty() {
        let records = decode_records(Bytes::copy_from_slice(noted));
        for record in records.map_err(|error| format!("the deletions after the backup cannot be read: {error}"))? {
            image.apply(&record);
        }
    }
    let extended: Vec<_> = image.trash().map(|(topic, _)| record_of(topic, age_ms.max(0))).collect();
    for record in extended {
        image.apply(&record);
    }
    Ok(())
}
