//! Rebuilds missing and corrupt indexes of sealed segments when a partition is loaded.

use crate::partition::Partition;
use crate::recovery::Loader;
use crate::recovery::directory_files::Listing;
use crate::types::StoreError;
use coreline_formats::log::segment::FileKind;
use std::rc::Rc;

impl Loader {
    /// Rebuilds missing offset and time indexes, and missing or corrupt transaction indexes, of sealed segments. Leaves
    /// the offset and time indexes of large segments for after the load ([`Listing::rebuild_later`]).
    pub(super) async fn rebuild_indexes(
        &self,
        partition: &Rc<Partition>,
        listing: &mut Listing,
    ) -> Result<(), StoreError> {
        let sealed = listing.logs.len().saturating_sub(1);
        let bases: Vec<i64> = listing.logs.keys().copied().take(sealed).collect();
        let mut txn_wanted = Vec::new();
        for (at, base) in bases.iter().copied().enumerate() {
            let next = bases.get(at + 1).copied().unwrap_or(i64::MAX);
            let mut txn_missing = match listing.indexes.contains(&(base, FileKind::TxnIndex)) {
                _ if listing.distrusts_txn_indexes => true,
                true => {
                    let note = listing.txn_indexes.get(&base).copied().flatten();
                    let sound = self.storage.indexes.sound_txn_index(partition, base, next, note).await;
                    listing.txn_indexes.insert(base, sound);
                    sound.is_none()
                }
                false => listing.txn_indexes.contains_key(&base),
            };
            if txn_missing {
                txn_wanted.push(base);
            }
            let whole =
                [FileKind::OffsetIndex, FileKind::TimeIndex].iter().all(|k| listing.indexes.contains(&(base, *k)));
            if whole {
                continue;
            }
            if listing.logs[&base] > self.common.options.rebuild_at_once_bytes_max {
                listing.rebuild_later.insert(base);
                continue;
            }
            let (index, aborts) = self.storage.indexes.scan_for_indexes(partition, base).await?;
            self.storage.indexes.write_rebuilt(partition, base, &index).await?;
            txn_missing |= aborts;
            if txn_missing && txn_wanted.last() != Some(&base) {
                txn_wanted.push(base);
            }
        }
        if !txn_wanted.is_empty() {
            let made = self.storage.indexes.rebuild_txn_indexes(partition, &bases, &txn_wanted).await?;
            listing.indexes.extend(made.iter().map(|(base, _)| (*base, FileKind::TxnIndex)));
            listing.txn_indexes.extend(made.into_iter().map(|(base, note)| (base, Some(note))));
            let noted = self.storage.indexes.write_txn_notes(partition, &listing.txn_indexes).await;
            noted.map_err(StoreError::io("note which transaction indexes there are"))?;
        } else if listing.rewrites_txn_notes {
            // A full disk must not prevent the load. The next one adds the checksum then.
            drop(self.storage.indexes.write_txn_notes(partition, &listing.txn_indexes).await);
        }
        Ok(())
    }
}
