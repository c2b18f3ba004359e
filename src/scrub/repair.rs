//! A corrupt replica is fetched again only from one that has just been verified: otherwise it would get stuck halfway, and the
//! partition would lose a copy of all later records. All brokers decide alike, so one replica is replaced at a time.
//!
//! ```text
//! leader   corrupt   replaced
//! 1        2 3       2, and then 3
//! 1        1         1, after another one has taken over
//! 1        1 2       none: 2 might take over. An operator lets 3 lead
//! 1        1 2 3     none
//! ```

use crate::findings::{Finding, Findings};
use crate::replicas::report_corruption;
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_formats::protocol::scrub::{ScrubRequest, VERSION};
use coreline_formats::{Error, failure};
use coreline_node::Shard;
use futures_util::future::try_join_all;
use std::time::Duration;

const ROUND: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(10);
/// The other brokers verify their whole replicas before each attempt.
const ATTEMPT_AGAIN: Duration = Duration::from_secs(6 * 3600);
const REPLACING: &str = "it is fetched again from a verified replica. If this message stays, check that min.insync.replicas can spare it, \
    that the disk has room for a second copy, and whether the disk is failing";

pub(crate) async fn run(findings: &Findings) {
    loop {
        if findings.ids().is_empty() {
            findings.added.notified().await;
        }
        for id in findings.ids() {
            let Some(finding) = findings.get(id) else { continue };
            follow_up(findings, id, &finding).await;
        }
        findings.shard.runtime.sleep(ROUND).await;
    }
}

async fn follow_up(findings: &Findings, id: PartitionId, finding: &Finding) {
    let (shard, me) = (&findings.shard, findings.shard.node_id());
    let Some((from, offsets)) = &finding.first else { return findings.check(id).await };
    // A new copy is verified once it is complete.
    if shard
        .controller
        .look(|image| image.partition(id).is_some_and(|partition| partition.is_on(me) && !partition.isr.contains(&me)))
    {
        return;
    }
    if findings.piece(id, *from).await.map(|piece| piece.corrupt) != Ok(Some(offsets.clone())) {
        return findings.check(id).await;
    }
    if shard.runtime.now() < finding.rests_until.get() {
        return;
    }
    // What the others know already may decide, without any read.
    for verifies in [false, true] {
        if let Err(next_step) = may_replace(shard, id, verifies).await {
            return finding.job.blocked(&finding.message, next_step);
        }
    }
    report_corruption(shard, id, offsets.start).await;
    finding.job.blocked(&finding.message, REPLACING);
    finding.rests_until.set(shard.runtime.now().plus(ATTEMPT_AGAIN));
}

/// Fails with the next step unless it is this replica's turn.
async fn may_replace(shard: &Shard, id: PartitionId, verifies: bool) -> Result<(), Error> {
    let (image, me) = (shard.image(), shard.node_id());
    let found = image.topic_by_id(id.topic).zip(image.partition(id).filter(|partition| partition.all_in_sync()));
    let (topic, partition) = found.ok_or("it is fetched again once all replicas are in sync")?;
    let request = ScrubRequest::new(&topic.name, id.index.0, verifies);
    let others = partition.replicas.iter().filter(|other| **other != me);
    decide(me, partition.leader, &try_join_all(others.map(|other| is_whole(shard, *other, request.clone()))).await?)
}

async fn is_whole(shard: &Shard, broker: BrokerId, mut request: ScrubRequest) -> Result<(BrokerId, bool), Error> {
    let (waits, mut epoch) = (request.begin, None);
    loop {
        let response = shard.call_broker(broker, VERSION, &request, TIMEOUT).await.ok();
        let response =
            response.filter(|told| told.replicas == 1 && *epoch.get_or_insert(told.broker_epoch) == told.broker_epoch);
        let response = response.ok_or_else(|| {
            failure!("broker {broker} must first verify its replica: check that it runs 0.5.0 or later")
        })?;
        if !waits || response.pending == 0 {
            return Ok((broker, response.findings.is_empty()));
        }
        request.begin = false;
        shard.runtime.sleep(POLL).await;
    }
}

/// `others` says for each other replica whether it is whole.
fn decide(me: BrokerId, leader: BrokerId, others: &[(BrokerId, bool)]) -> Result<(), Error> {
    let those =
        |wanted: bool| others.iter().filter(move |(_, is_whole)| *is_whole == wanted).map(|(broker, _)| *broker);
    let whole = those(true).next().ok_or(
        "no replica is whole, so nothing is changed. Restore the topic from a backup, or give the records up with `coreline topic \
         delete-records`",
    )?;
    match those(false).min() {
        Some(_) if !those(true).any(|broker| broker == leader) => Err(failure!(
            "several replicas are corrupt, including the leader: let broker {whole} lead, whose replica is whole"
        )),
        Some(first) if first < me => Err(failure!("it is fetched again after the corrupt replica on broker {first}")),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn at_most_one_replica_is_replaced_and_only_from_a_whole_one() {
        for (corrupt, expected) in
            [(&[1][..], &[1][..]), (&[3], &[3]), (&[2, 3], &[2]), (&[1, 2], &[]), (&[1, 2, 3], &[])]
        {
            let goes = |me: &i32| {
                let others =
                    (1..=3).filter(|other| other != me).map(|other| (BrokerId(other), !corrupt.contains(&other)));
                decide(BrokerId(*me), BrokerId(1), &others.collect::<Vec<_>>()).is_ok()
            };
            assert_eq!(corrupt.iter().copied().filter(goes).collect::<Vec<_>>(), expected, "{corrupt:?}");
        }
        assert!(decide(BrokerId(1), BrokerId(1), &[]).is_err(), "the only replica stays");
    }
}
