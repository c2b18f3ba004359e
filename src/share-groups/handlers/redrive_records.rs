//! RedriveRecords, an API of Coreline: has a share group deliver the records of dead letters again.
//!
//! The broker takes the client's word for the letters. That gives the client nothing new: with the same permissions, it can
//! reset the group's offsets, or join the group and accept any record.

use super::check_group;
use crate::driver::{Shares, refusal};
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::{PartitionId, PartitionIndex, TopicId};
use coreline_formats::protocol::share::redrive::{Letter, RedriveRequest, RedriveResponse, Verdict};
use coreline_security::acl_binding::Operation;
use coreline_security::{Resource, Rights};
use std::rc::Rc;

/// Handles the request.
pub(crate) async fn handle(shares: &Rc<Shares>, rights: &Rights, request: RedriveRequest) -> RedriveResponse {
    match redrive(shares, rights, request).await {
        Ok(all) => RedriveResponse { verdicts: all.into_iter().map(|each| each as i8).collect(), ..Default::default() },
        Err(error) => {
            RedriveResponse { error_code: error.code.code(), error_message: Some(error.message), verdicts: Vec::new() }
        }
    }
}

async fn redrive(shares: &Rc<Shares>, rights: &Rights, request: RedriveRequest) -> Result<Vec<Verdict>, CommandError> {
    check_group(rights, Operation::Read, &request.group)?;
    rights.check(Operation::Read, Resource::Topic(&request.topic)).map_err(refusal)?;
    shares.check_enabled()?;
    let image = shares.shard.image();
    let is_valid = |letter: &Letter| {
        letter.from.is_valid() && letter.position.is_valid() && letter.from <= letter.position && letter.offset >= 0
    };
    let (letters, most) = (&request.letters, RedriveRequest::LETTERS_MAX);
    if letters.len() > most || !request.oldest.is_valid() || !letters.iter().all(is_valid) {
        let message =
            format!("Expected at most {most} letters, without negative numbers or spans that end before they begin.");
        return Err(CommandError::new(ErrorCode::InvalidRequest, message));
    }
    let id = PartitionId { topic: TopicId(request.topic_id), index: PartitionIndex(request.partition) };
    if image.topic(&request.topic).is_none_or(|topic| topic.id != id.topic) {
        return Err(refusal(ErrorCode::UnknownTopicId));
    }
    shares.locate(&image, id).map_err(refusal)?;
    // Spans outlast an offset reset. Those of unknown partitions would use up their limit, and one that ends in a future epoch
    // would cover the letters of all epochs before it. Both errors are retriable, because this broker's metadata may lag.
    let letters_in = PartitionId { topic: TopicId(request.letters_in.0), index: PartitionIndex(request.letters_in.1) };
    let epoch = image.partition(letters_in).ok_or_else(|| refusal(ErrorCode::UnknownTopicOrPartition))?.leader_epoch.0;
    if request.oldest.epoch > epoch || letters.iter().any(|letter| letter.position.epoch > epoch) {
        return Err(refusal(ErrorCode::UnknownLeaderEpoch));
    }
    check_written(shares, letters_in, epoch, &request).await?;
    // The partition may have moved during the check.
    let (shard, _) = shares.locate(&shares.shard.image(), id).map_err(refusal)?;
    shares.redrive(shard, id, request).await
}

/// Refuses spans that end beyond the high watermark in the current leader `epoch`: they would cover letters that are not written
/// yet. Positions of earlier epochs precede all future letters. The error is retriable, because a new leader's high watermark lags.
async fn check_written(
    shares: &Rc<Shares>,
    letters_in: PartitionId,
    epoch: i32,
    request: &RedriveRequest,
) -> Result<(), CommandError> {
    let ends = request.letters.iter().map(|letter| letter.position.next());
    let end = ends.fold(request.oldest, Ord::max);
    if end.epoch < epoch || end.offset == 0 {
        return Ok(());
    }
    let message = match shares.high_watermarks(std::iter::once(letters_in)).await.remove(&letters_in) {
        Some(written) if end.offset <= written => return Ok(()),
        Some(written) => {
            format!("The letters end at offset {}, but their partition has the high watermark {written}.", end.offset)
        }
        None => "The leader of the dead-letter partition has not reported its high watermark.".to_owned(),
    };
    Err(CommandError::new(ErrorCode::OffsetNotAvailable, message))
}
