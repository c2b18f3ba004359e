//! An operator who redrives the dead letters of the jobs with even offsets, again and again.
//!
//! | check | when |
//! | --- | --- |
//! | A letter whose redrive was confirmed is not redriven once more, and no other letter counts as redriven. | always |
//! | No record is reported as gone: the queue loses none. | always |
//! | A job whose letters were all redriven was accepted, so it was delivered again. | once the group has finished it |

use crate::client::Connection;
use crate::producer::REQUEST_TIMEOUT;
use crate::replicas;
use crate::share_consumer::{DEAD_LETTERS, GROUP, Ledger, find};
use crate::small_cluster::{TOPIC, lost};
use crate::world::{World, fail};
use coreline_formats::log::batch;
use coreline_formats::protocol::share::redrive::{Letter, Position, RedriveRequest, Verdict};
use coreline_io::Monotonic;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

const WHO: &str = "redrive";

/// The positions of the letters that were redriven.
pub(crate) type Redriven = BTreeSet<Position>;

/// Redrives until `is_over`. The last redrive is confirmed when this returns.
pub(crate) async fn run(world: &World, ledger: &RefCell<Ledger>, is_over: impl Fn() -> bool) -> Redriven {
    let (rng, mut redriven) = (world.rng(), Redriven::new());
    while !is_over() {
        world.client.sleep(Duration::from_millis(rng.below(1500))).await;
        let Ok(mut request) = read(world).await else { continue };
        request.letters.retain(|letter| letter.offset % 2 == 0);
        // All new letters that fit, and some that were redriven before.
        request.letters.retain(|letter| !redriven.contains(&letter.position) || rng.below(4) == 0);
        request.letters.drain(..request.letters.len().saturating_sub(RedriveRequest::LETTERS_MAX));
        let new: Vec<Letter> =
            request.letters.iter().filter(|each| !redriven.contains(&each.position)).copied().collect();
        for letter in &new {
            let mut ledger = ledger.borrow_mut();
            // A failover can leave a letter of a job that is accepted later.
            ledger.confirmed.remove(&letter.offset);
            ledger.redriven_at.insert(letter.offset, Monotonic { nanos: u64::MAX });
            // The job has ended, if only by a last delivery whose response was lost.
            ledger.endings.entry(letter.offset).or_insert_with(|| vec![(WHO.to_owned(), Monotonic::default())]);
        }
        let mut is_first = true;
        let attempt = async || send(world, &request, &mut redriven, std::mem::take(&mut is_first)).await;
        world.retry(WHO, attempt).await;
        world.done(WHO);
        ledger.borrow_mut().redriven_at.extend(new.iter().map(|letter| (letter.offset, world.handle.now())));
    }
    redriven
}

/// Succeeds once all letters of a request are redriven.
async fn send(world: &World, request: &RedriveRequest, redriven: &mut Redriven, is_first: bool) -> Result<(), String> {
    let leader = find(world, TOPIC, 0).await.map_err(lost)?.leader.expect("it was looked for");
    let connection = Connection::open_to(world, WHO, leader).await.map_err(lost)?;
    let response = connection.call(0, request, REQUEST_TIMEOUT).await.map_err(lost)?;
    world.trace(|| format!("{WHO}: {:?}: {response:?}", request.letters));
    for (letter, code) in request.letters.iter().zip(&response.verdicts) {
        match (Verdict::from_code(*code).expect("a verdict"), redriven.contains(&letter.position)) {
            (Verdict::Earlier, true) | (Verdict::Later | Verdict::Full, false) => {}
            (Verdict::Earlier, false) if !is_first => drop(redriven.insert(letter.position)),
            (Verdict::Redriven | Verdict::Unfinished, false) => drop(redriven.insert(letter.position)),
            (verdict, is_redriven) => fail(format!("{letter:?} gets {verdict:?}; redriven before: {is_redriven}")),
        }
    }
    let is_done = request.letters.iter().all(|letter| redriven.contains(&letter.position));
    if is_done { Ok(()) } else { Err(format!("{response:?}")) }
}

/// Returns a request with all letters.
async fn read(world: &World) -> Result<RedriveRequest, String> {
    let (jobs, log) = (find(world, TOPIC, 0).await.map_err(lost)?, find(world, DEAD_LETTERS, 0).await.map_err(lost)?);
    let connection = Connection::open_to(world, WHO, log.leader.expect("it was looked for")).await.map_err(lost)?;
    let end =
        replicas::offset_for(replicas::CONSUMER, &connection, &log, crate::auditor::LATEST).await.map_err(lost)?;
    let batches = replicas::read(world, &connection, &log, (0, end.map_err(|code| format!("{code:?}"))?)).await;
    let mut letters: Vec<Letter> = Vec::new();
    for bytes in batches.map_err(lost)?.values() {
        let header = batch::parse_header(bytes).expect("a batch");
        for record in batch::records(&header, bytes).map(|record| record.expect("a record")) {
            let headers = record.header_fields().expect("headers");
            // The epoch is the last part of the identity.
            let number = |wanted: &[u8]| -> i64 {
                let value = headers.iter().find(|(name, _)| *name == wanted).and_then(|(_, value)| *value);
                let text = String::from_utf8_lossy(value.expect("the header"));
                text.rsplit(':').next().and_then(|last| last.parse().ok()).expect("a number")
            };
            letters.push(Letter {
                position: Position { epoch: header.partition_leader_epoch.0, offset: record.offset.0 },
                from: letters.last().map_or_else(Position::default, |before| before.position.next()),
                offset: number(b"__dlq.errors.offset"),
                epoch: number(b"__dlq.errors.coreline.identity") as i32,
            });
        }
    }
    let (group, topic) = (GROUP.to_owned(), TOPIC.to_owned());
    Ok(RedriveRequest {
        group,
        topic,
        topic_id: jobs.id,
        letters_in: (log.id, 0),
        letters,
        ..RedriveRequest::default()
    })
}

/// Checks that each redriven job was accepted, or has a letter that is not redriven. The group must have finished all jobs.
pub(crate) async fn check(world: &World, ledger: &RefCell<Ledger>, redriven: &Redriven) {
    let letters = world.retry(WHO, async || read(world).await).await.letters;
    world.done(WHO);
    let is_left = |offset| letters.iter().any(|each| each.offset == offset && !redriven.contains(&each.position));
    if let Some(letter) =
        letters.iter().find(|each| !ledger.borrow().accepted.contains(&each.offset) && !is_left(each.offset))
    {
        fail(format!("{letter:?} was redriven, but its job was neither accepted nor given up again"));
    }
}
