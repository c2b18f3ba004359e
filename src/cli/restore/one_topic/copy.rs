//! Copies the partitions. A request names the log end that it continues, so none is applied twice, whatever fails.

use super::source::{Object, Source};
use super::target::{Sender, Target, append};
use crate::restore::progress::Progress;
use crate::terminal::note;
use bytes::Bytes;
use coreline_client::in_words::printable;
use coreline_formats::Error;
use coreline_formats::log::batch;
use coreline_formats::protocol::backup::RestoreRecordsRequest;
use futures_util::TryStreamExt;
use futures_util::future::{Either, join, select, try_join_all};
use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::pin::pin;
use std::time::{Duration, Instant};

const PARTITIONS_AT_ONCE: usize = 8;
/// Well within the time after which the cluster reports a restore as stuck.
const PROGRESS_EVERY: Duration = Duration::from_secs(5);

struct Copy {
    accepts_loss: bool,
    /// For each partition, about how many bytes are left; `None` once it is complete.
    left: Vec<Cell<Option<u64>>>,
    /// The bytes that this run has sent.
    sent: Cell<u64>,
}

/// Lets a sender work on another thread, while this one downloads.
async fn blocking<T: Send + 'static>(
    mut sender: Sender,
    work: impl FnOnce(&mut Sender) -> Result<T, Error> + Send + 'static,
) -> Result<(T, Sender), Error> {
    let working = tokio::task::spawn_blocking(move || work(&mut sender).map(|result| (result, sender)));
    working.await.map_err(|error| error.to_string())?
}

/// Divides the batches that end within `offsets`, its start excluded and its end included, among requests.
fn pieces(parts: &[Bytes], offsets: &Range<i64>) -> Result<Vec<Bytes>, Error> {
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

/// Joins small pieces, because each request waits for its replicas.
fn joined(pieces: Vec<Bytes>) -> Vec<Bytes> {
    let mut requests: Vec<(usize, Vec<Bytes>)> = Vec::new();
    for piece in pieces {
        match requests.last_mut().filter(|(len, _)| len + piece.len() <= RestoreRecordsRequest::BYTES_MAX) {
            Some((len, parts)) => {
                *len += piece.len();
                parts.push(piece);
            }
            None => requests.push((piece.len(), vec![piece])),
        }
    }
    let join =
        |(_, parts): (usize, Vec<Bytes>)| if let [only] = &parts[..] { only.clone() } else { parts.concat().into() };
    requests.into_iter().map(join).collect()
}

/// Returns whether all pieces were applied, and the log end.
fn send_all(sender: &mut Sender, partition: i32, mut end: i64, pieces: Vec<Bytes>) -> Result<(bool, i64), Error> {
    for piece in pieces {
        let response = sender.send(append(partition, end, piece))?;
        end = response.log_end;
        if !response.is_applied {
            return Ok((false, end));
        }
    }
    Ok((true, end))
}

pub(super) async fn partitions(target: &Target, sources: &[Source<'_>], accepts_loss: bool) -> Result<(), Error> {
    let left = sources.iter().map(|source| Cell::new(Some(source.bytes()))).collect();
    let (copy, waiting) = (Copy { accepts_loss, left, sent: Cell::default() }, RefCell::new(sources.iter()));
    let (began, all_bytes) = (Instant::now(), sources.iter().map(Source::bytes).sum::<u64>());
    let next = || waiting.borrow_mut().next();
    let work = async |_| {
        let mut sender = target.sender()?;
        while let Some(source) = next() {
            sender = copy
                .partition(sender, source)
                .await
                .map_err(|why| why.about(format!("partition {}", source.id.index)))?;
            copy.left_of(source).set(None);
        }
        Ok::<_, Error>(())
    };
    let report = async {
        let mut sender = target.sender()?;
        loop {
            tokio::time::sleep(PROGRESS_EVERY).await;
            note(copy.progress(all_bytes).line(began.elapsed()));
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
    fn progress(&self, all_bytes: u64) -> Progress {
        let (all, left) = (self.left.len(), Vec::from_iter(self.left.iter().filter_map(Cell::get)));
        let done = (all - left.len(), all_bytes.saturating_sub(left.iter().sum()));
        Progress { total: (all, all_bytes), skipped: (0, done.1.saturating_sub(self.sent.get())), done }
    }

    fn left_of(&self, source: &Source<'_>) -> &Cell<Option<u64>> {
        &self.left[source.id.index.0 as usize]
    }

    /// Returns the requests for a run of objects that begins at `offset`, and moves that to its end.
    fn requests(&self, index: i32, run: Vec<Object>, offset: &mut i64) -> Result<Vec<Bytes>, Error> {
        let mut all = Vec::new();
        for (end, parts) in run {
            let offsets = std::mem::replace(offset, end)..end;
            let lost = |why: Error| why.about(format!("offsets {} to {}", offsets.start, end - 1));
            match parts {
                Ok(parts) => all.extend(pieces(&parts, &offsets).map_err(lost)?),
                Err(why) if self.accepts_loss => {
                    note(format_args!("lost: partition {index}: {}", printable(lost(why).message())))
                }
                Err(why) => {
                    return Err(lost(why).reworded(|why| format!("{why}. To continue without them, add --accept-loss")));
                }
            }
        }
        Ok(joined(all))
    }

    async fn partition(&self, sender: Sender, source: &Source<'_>) -> Result<Sender, Error> {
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
    ) -> Result<((bool, i64), Sender), Error> {
        let (index, mut offset) = (source.id.index.0, end.max(source.start));
        // An earlier run may have copied a part.
        let part_left = (source.end() - offset).max(0) as f64 / (source.end() - source.start).max(1) as f64;
        let left = self.left_of(source);
        left.set(Some((source.bytes() as f64 * part_left) as u64));
        let mut runs = pin!(source.read(offset));
        let mut next = runs.try_next().await;
        while let Some(run) = next? {
            let pieces = self.requests(index, run, &mut offset)?;
            let size: u64 = pieces.iter().map(|piece| piece.len() as u64).sum();
            let sending = blocking(sender, move |sender| send_all(sender, index, end, pieces));
            let (sent, is_applied);
            (sent, next) = join(sending, runs.try_next()).await;
            ((is_applied, end), sender) = sent?;
            if !is_applied {
                return Ok(((false, end), sender));
            }
            self.sent.set(self.sent.get() + size);
            left.set(left.get().map(|left| left.saturating_sub(size)));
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
        let apart = (0..).zip(sizes).map(|batch| Bytes::from(one(batch))).collect();
        assert_eq!(Vec::from_iter(joined(apart).iter().map(offsets)), [vec![0, 1, 2], vec![3], vec![4], vec![5, 6]]);
    }
}
