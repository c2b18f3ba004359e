//! The leader epochs of the records that a share-partition has passed, by which it notices that offsets were reused.
//!
//! An unclean election, a restore or a reversed mirror removes the end of a log, and other records then get the same offsets.
//! These have other leader epochs. So the next owner asks its log where the remembered epochs end, as a follower does (KIP-101):
//!
//! ```text
//! remembered   epoch 1 from 0,  epoch 2 from 50, finished up to 80
//! the log      epoch 1 from 0,  epoch 3 from 100
//! epoch 2?     the log does not have it: offsets from 50 on are other records
//! epoch 1?     it ends at 100: offsets before 50 are the same records
//! ```

use bytes::{BufMut, BytesMut};
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::leader_epochs::EpochStart;
use coreline_formats::protocol::wire::{DecodeError, Reader, put_varint};

/// The number of epochs that are remembered. If a log has none of them, it is trusted up to where the oldest begins, or its own
/// earlier epochs end.
const EPOCHS_MAX: usize = 8;

/// The newest leader epochs of a share-partition, each with the offset from which it was passed. The epochs ascend strictly.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lineage(Vec<EpochStart>);

impl Lineage {
    /// Returns the newest epoch.
    pub fn newest(&self) -> Option<LeaderEpoch> {
        self.0.last().map(|known| known.epoch)
    }

    /// Returns the epoch of a record that the share-partition has passed; `None` if that is too long ago.
    pub fn epoch_of(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.0.iter().rfind(|known| known.start <= offset).map(|known| known.epoch)
    }

    /// Notes that the share-partition goes on from `start` with a batch of this epoch. Before the first batch, the epoch of the
    /// leader that has chosen the start offset stands in for that; an older batch replaces it.
    pub fn note(&mut self, epoch: LeaderEpoch, start: Offset) {
        if epoch.0 < 0 {
            return;
        }
        self.0.retain(|known| known.epoch <= epoch);
        match self.0.last_mut().filter(|known| known.epoch == epoch) {
            Some(known) => known.start = known.start.min(start),
            None => self.0.push(EpochStart { epoch, start }),
        }
        if self.0.len() > EPOCHS_MAX {
            self.0.remove(0);
        }
    }

    /// Takes the log's response to OffsetForLeaderEpoch for the [newest](Self::newest) epoch, and lowers `common_end` to the
    /// first offset that may have another record. Returns true if that is final. Otherwise it forgets the epoch, and the caller
    /// asks about the next one.
    pub fn compare(&mut self, (epoch, end): (LeaderEpoch, Offset), common_end: &mut i64) -> bool {
        let Some(newest) = self.0.pop() else { return true };
        // The leader is older than the epoch, so the metadata has gone back. Its response proves nothing.
        if end.0 < 0 {
            return false;
        }
        let is_in_log = epoch == newest.epoch;
        *common_end = (*common_end).min(if is_in_log { end.0 } else { end.0.min(newest.start.0) });
        self.0.extend(is_in_log.then_some(newest));
        is_in_log
    }

    pub(super) fn encode(&self, buf: &mut BytesMut) {
        put_varint(buf, self.0.len() as u32);
        for known in &self.0 {
            buf.put_i32(known.epoch.0);
            buf.put_i64(known.start.0);
        }
    }

    /// Reads the rest of a snapshot, which may be empty.
    pub(super) fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut lineage = Self::default();
        for _ in 0..if r.left() == 0 { 0 } else { r.varint("number of epochs")? } {
            let (epoch, start) = (LeaderEpoch(r.i32("leader epoch")?), Offset(r.i64("start of the epoch")?));
            if epoch.0 < 0 || start.0 < 0 || lineage.newest() >= Some(epoch) {
                let message =
                    format!("the state of a share-partition has the invalid epoch {epoch} from offset {start}");
                return Err(DecodeError::Codec(message));
            }
            lineage.note(epoch, start);
        }
        Ok(lineage)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::log::leader_epochs::LeaderEpochs;

    /// Epochs with their first offsets.
    type Epochs = &'static [(i32, i64)];

    #[test]
    fn the_common_end_is_found() {
        const RESTORED: i32 = 100_001;
        // The share-partition has finished 80 records, and the log has 200.
        let table: [(&str, Epochs, Epochs, i64); 10] = [
            ("the same log", &[(1, 0), (2, 50)], &[(1, 0), (2, 50), (3, 90)], 80),
            ("no history", &[], &[(3, 0)], 80),
            ("an unclean election", &[(1, 0)], &[(1, 0), (2, 30)], 30),
            ("an empty replica is elected", &[(1, 0)], &[(2, 0)], 0),
            ("the first leader is elected again", &[(1, 0), (2, 50)], &[(1, 0), (3, 100)], 50),
            ("two epochs are lost", &[(1, 0), (2, 50), (4, 60)], &[(1, 0), (3, 20), (5, 70)], 20),
            ("a restore", &[(1, 0), (2, 50)], &[(1, 0), (2, 50), (RESTORED, 65)], 65),
            ("the start was chosen in an epoch without records", &[(2, 80)], &[(1, 0), (3, 80)], 80),
            ("the same, and records before it are lost", &[(2, 80)], &[(1, 0), (3, 70)], 70),
            ("the start was chosen before a backlog", &[(5, 10), (1, 10), (2, 50)], &[(1, 0), (2, 50)], 80),
        ];
        for (case, passed, in_log, expected) in table {
            let (mut lineage, mut log, mut common_end) = (Lineage::default(), LeaderEpochs::default(), 80);
            passed.iter().for_each(|(epoch, start)| lineage.note(LeaderEpoch(*epoch), Offset(*start)));
            for (epoch, start) in in_log {
                log.note(LeaderEpoch(*epoch), Offset(*start));
            }
            while let Some(epoch) = lineage.newest() {
                let found = log.end_offset_for(epoch, LeaderEpoch(RESTORED), Offset(200)).expect("an earlier epoch");
                if lineage.compare(found, &mut common_end) {
                    break;
                }
            }
            assert_eq!(common_end, expected, "{case}");
        }
    }
}
