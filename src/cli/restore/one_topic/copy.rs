//! Copies the partitions. A request names the log end that it continues, so none is applied twice, whatever fails.

use super::source::Source;
use super::target::{Sender, Target, append};
use crate::terminal::note;
use bytes::Bytes;
use coreline_client::in_words::{bytes, printable};
use coreline_formats::log::batch;
use coreline_formats::protocol::backup::RestoreRecordsRequest;
use futures_util::future::{Either, join, select, try_join_all};
use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::pin::pin;
use std::time::Duration;

const PARTITIONS_AT_ONCE: usize = 8;
/// Well within the time after which the cluster reports a restore as stuck.
const PROGRESS_EVERY: Duration = Duration::from_secs(5);

struct Copy {
    accepts_loss: bool,
    /// Partitions, and the bytes that this run has sent.
    done: Cell<(usize, u64)>,
}

/// Lets a sender work on another thread, while this one downloads.
async fn blocking<T: Send + 'static>(
    mut sender: Sender,
    work: impl FnOnce(&mut Sender) -> Result<T, String> + Send + 'static,
) -> Result<(T, Sender), String> {
    let working = tokio::task::spawn_blocking(move || work(&mut sender).map(|result| (result, sender)));
    working.await.map_err(|error| error.to_string())?
}

/// Divides the batches that end within `offsets`, its start excluded and its end included, among requests.
fn pieces(parts: &[Bytes], offsets: &Range<i64>) -> Result<Vec<Bytes>, String> {
    let mut pieces = Vec::new();
    for part in parts {
        let mut piece = 0..0;
        for found in batch::batches(part) {
            let (header, range) = found.map_err(|error| error.to_string())?;
            if header.next_offset().0 > offsets.end {
                break;
            }
            if header.next_offset().0 <= offsets.start {
                piece = range.end..range.end;
            } else if range.end - piece.start > RestoreRecordsRequest::BYTES_MAX {
                pieces.push(part.slice(std::mem::replace(&mut piece, range)));
            } else {
                piece.end = range.end;
            }
        }
        pieces.push(part.slice(piece));
    }
    pieces.retain(|piece| !piece.is_empty());
    Ok(pieces)
}

/// Returns whether all pieces were applied, and the log end.
fn send_all(sender: &mut Sender, partition: i32, mut end: i64, pieces: Vec<Bytes>) -> Result<(bool, i64), String> {
    for piece in pieces {
        let response = sender.send(append(partition, end, piece))?;
        end = response.log_end;
        if !response.is_applied {
            return Ok((false, end));
        }
    }
    Ok((true, end))
}

pub(super) async fn partitions(target: &Target, sources: &[Source<'_>], accepts_loss: bool) -> Result<(), String> {
    let (copy, waiting) = (Copy { accepts_loss, done: Cell::default() }, RefCell::new(sources.iter()));
    let next = || waiting.borrow_mut().next();
    let work = async |_| {
        let mut sender = target.sender()?;
        while let Some(source) = next() {
            sender =
                copy.partition(sender, source).await.map_err(|why| format!("partition {}: {why}", source.id.index))?;
            copy.done.set((copy.done.get().0 + 1, copy.done.get().1));
        }
        Ok::<_, String>(())
    };
    let report = async {
        let mut sender = target.sender()?;
        loop {
            tokio::time::sleep(PROGRESS_EVERY).await;
            let (done, size) = copy.done.get();
            note(format_args!("Restored {done} of {} partitions, {}", sources.len(), bytes(size)));
            // Its leader reports the restore as stuck unless it is called.
            (_, sender) = blocking(sender, |sender| sender.end_of(0)).await?;
        }
    };
    match select(pin!(try_join_all((0..PARTITIONS_AT_ONCE.min(sources.len())).map(work))), pin!(report)).await {
        Either::Left((copied, _)) => copied.map(drop),
        Either::Right((failure, _)) => failure,
    }
}

impl Copy {
    async fn partition(&self, sender: Sender, source: &Source<'_>) -> Result<Sender, String> {
        let index = source.id.index.0;
        let (mut end, mut sender) = blocking(sender, move |sender| sender.end_of(index)).await?;
        loop {
            let is_complete;
            ((is_complete, end), sender) = self.continue_at(end, sender, source).await?;
            if is_complete {
                return Ok(sender);
            }
        }
    }

    /// Sends all that follows `end`. Returns false and the log end if that has changed unexpectedly, as after a lost response.
    async fn continue_at(
        &self,
        mut end: i64,
        mut sender: Sender,
        source: &Source<'_>,
    ) -> Result<((bool, i64), Sender), String> {
        let (index, mut offset) = (source.id.index.0, end.max(source.start));
        let mut object = source.read(offset).await?;
        while let Some((object_end, parts)) = object {
            let lost = |why| format!("offsets {offset} to {}: {why}", object_end - 1);
            let pieces = match parts {
                Ok(parts) => pieces(&parts, &(offset..object_end)).map_err(lost)?,
                Err(why) if self.accepts_loss => {
                    note(format_args!("lost: partition {index}: {}", printable(&lost(why))));
                    Vec::new()
                }
                Err(why) => return Err(lost(why) + ". To continue without them, add --accept-loss"),
            };
            let size: usize = pieces.iter().map(Bytes::len).sum();
            let sending = blocking(sender, move |sender| send_all(sender, index, end, pieces));
            let (sent, next) = join(sending, source.read(object_end)).await;
            let is_applied;
            ((is_applied, end), sender) = sent?;
            if !is_applied {
                return Ok(((false, end), sender));
            }
            self.done.set((self.done.get().0, self.done.get().1 + size as u64));
            (offset, object) = (object_end, next?);
        }
        let last = RestoreRecordsRequest {
            log_start: source.start,
            log_end: source.end(),
            ..append(index, end, Bytes::new())
        };
        blocking(sender, |sender| sender.send(last).map(|response| (response.is_applied, response.log_end))).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::{LeaderEpoch, Offset};
    use coreline_formats::log::batch::BatchBuilder;

    #[test]
    fn pieces_have_each_wanted_batch_once_and_fit_a_request() {
        let sizes = [10, 10, 600_000, 600_000, 2_000_000, 10, 10];
        let one = |(offset, size): (i64, usize)| {
            let mut builder = BatchBuilder::default();
            builder.push(0, None, Some(&vec![0; size]));
            builder.build(Offset(offset), LeaderEpoch(0))
        };
        let part = Bytes::from((0..).zip(sizes).flat_map(one).collect::<Vec<u8>>());
        let offsets =
            |piece: &Bytes| Vec::from_iter(batch::batches(piece).flatten().map(|(header, _)| header.base_offset.0));
        let found =
            |wanted| Vec::from_iter(pieces(std::slice::from_ref(&part), &wanted).expect("valid").iter().map(offsets));
        assert_eq!(found(1..6), [vec![1, 2], vec![3], vec![4], vec![5]]);
        assert_eq!(found(4..5), [vec![4]]);
        assert!(found(7..9).is_empty() && pieces(&[part.slice(..20)], &(0..9)).is_err());
    }
}
