//! A queue in a random run: a producer, and the share consumers of `share_consumer`. In the end, each job must be accepted or
//! have a dead letter that was not redriven. In half of the runs, the consumers have a quota until the last fault.

pub(crate) mod redrive;

use crate::coverage::Reach;
use crate::replicas;
use crate::share_consumer::{
    CLIENT_ID, DEAD_LETTERS, Ledger, SETTINGS, configure_group, consume, create_group, dead_letters, has_finished,
    limit_fetches,
};
use crate::side_topic::{self, Writer};
use crate::small_cluster::{TOPIC, lost};
use crate::world::{World, fail};
use futures_util::future::{join, join_all};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

pub(crate) const WHO: &str = "queue";
const CONSUMERS: usize = 3;
/// The consumers stall for seconds, and must finish soon after the last fault.
const BACKLOG_MAX: usize = 15;
/// Quotas in bytes per second. The lower ones mute a consumer for longer than a lock lasts.
const QUOTAS: [f64; 3] = [50.0, 200.0, 1000.0];
const AMPLE_QUOTA: f64 = 1e9;

pub(crate) async fn run(world: Rc<World>) {
    world.retry(WHO, async || configure_group(&world, &SETTINGS).await).await;
    let set_up = async || {
        side_topic::create(&world, TOPIC, world.replicas(), side_topic::tiered(&world)).await?;
        side_topic::create(&world, DEAD_LETTERS, world.replicas(), &[("errors.deadletterqueue.group.enable", "true")])
            .await
    };
    world.retry(WHO, set_up).await;
    world.retry(WHO, async || create_group(&world, &[]).await).await;
    let ledger = Rc::<RefCell<Ledger>>::default();
    let consumers = (0..CONSUMERS).map(|number| consume(Rc::clone(&world), Rc::clone(&ledger), number, world.rng()));
    let ((acknowledged, redriven), _) = join(produce(&world, &ledger), join_all(consumers)).await;
    side_topic::check_kept(&world, TOPIC, &acknowledged).await;
    redrive::check(&world, &ledger, &redriven).await;
    let letters = world.retry(WHO, async || dead_letters(&world).await.map_err(lost)).await;
    [TOPIC, replicas::WHO].into_iter().for_each(|task| world.done(task));
    let (ledger, end) = (ledger.borrow(), acknowledged.keys().last().map_or(0, |last| last + 1));
    if let Some(offset) = (0..end).find(|offset| !ledger.accepted.contains(offset) && !letters.contains_key(offset)) {
        fail(format!("the job at offset {offset} is finished, but was neither accepted nor given up"));
    }
    ledger.check_finished(end, &letters);
    ledger.check_tenures(&letters);
    if ledger.throttled > 0 {
        world.reach(Reach::WorkerThrottled);
    }
    if !letters.is_empty() {
        world.reach(Reach::DeadLetter);
    }
}

/// Writes and redrives jobs until the last fault, and waits until they are finished. Returns the jobs that were acknowledged,
/// and the letters that were redriven.
async fn produce(world: &Rc<World>, ledger: &RefCell<Ledger>) -> (BTreeMap<i64, u32>, redrive::Redriven) {
    let (rng, mut writer, mut acknowledged) = (world.rng(), Writer::new(world, TOPIC), BTreeMap::new());
    let quota = QUOTAS.get(rng.index(2 * QUOTAS.len())).copied();
    let set_quota = async |rate: Option<f64>| {
        if let Some(rate) = rate {
            world.retry(WHO, async || limit_fetches(world, CLIENT_ID, rate).await).await;
        }
    };
    set_quota(quota).await;
    let write = async {
        while !world.finishing.get() {
            if acknowledged.len() < ledger.borrow().endings.len() + BACKLOG_MAX {
                ledger.borrow_mut().may_be_written = i64::from(writer.sent) + 1;
                acknowledged.extend(writer.write().await);
            }
            world.pause(&rng).await;
        }
    };
    let ((), redriven) = join(write, redrive::run(world, ledger, || world.finishing.get())).await;
    set_quota(quota.and(Some(AMPLE_QUOTA))).await;
    // A job whose write was not acknowledged may have been given up and redriven, too.
    let end = acknowledged.keys().chain(ledger.borrow().redriven_at.keys()).max().map_or(0, |last| last + 1);
    world.retry(WHO, async || has_finished(world, 0, end).await).await;
    world.doing(WHO, "waiting for the consumers");
    ledger.borrow_mut().is_over = true;
    (acknowledged, redriven)
}
