//! Three brokers with outdated metadata, on a store that fails in every way. Leaders change during uploads, deposed leaders go on
//! writing, brokers crash, and the topic is switched off and on. No record may be lost, changed or brought back.

use super::*;
use crate::verify;
use coreline_io::sim::ObjectFaults;
use coreline_io::sync::{OneshotSender, oneshot};
use coreline_io::{Runtime, TaskGroup};
use futures_util::future::select;

const RETENTION_BYTES: i64 = 3000;

struct Node {
    broker: Rc<Broker>,
    store: SimObjects,
    tiers: Rc<Tiers>,
    /// Dropping this stops the node's task in the middle of whatever it does.
    _running: OneshotSender<()>,
    /// The lowest offset at which an unclean election has cut the log since this node last followed the leader.
    cut: i64,
}

impl Node {
    fn start(runtime: &Runtime, store: SimObjects, broker: Rc<Broker>, cut: i64) -> Self {
        let jobs = Jobs::new(runtime.clone());
        let tiers = Tiers::new(runtime.clone(), Rc::new(store.clone()), "one", broker.clone(), jobs, small_options());
        let ((_running, stopped), running) = (oneshot(), Box::pin(Rc::clone(&tiers).run()));
        drop(runtime.spawn(TaskGroup::Background, "tiers", async move { drop(select(running, stopped).await) }));
        Self { broker, store, tiers, _running, cut }
    }
}

struct Cluster {
    rt: Runtime,
    nodes: Vec<Node>,
    leader: usize,
    metadata: View,
    has_retention: bool,
    /// The log may begin at most here, unless retention has moved it.
    may_be_deleted: i64,
    /// Before this offset, a replica may have deleted records while the topic was not tiered.
    may_have_gap: i64,
    /// The log must begin at least here.
    must_be_deleted: i64,
}

impl Cluster {
    fn leader(&self) -> &Node {
        &self.nodes[self.leader]
    }

    /// Gives a node the current metadata and the leader's log.
    fn catch_up(&mut self, at: usize) {
        let (batches, start) = (self.leader().broker.batches.borrow().clone(), self.leader().broker.start());
        let Node { broker, tiers, .. } = self.leader();
        let known = broker
            .leadership(partition(0))
            .and_then(|now| tiers.known_manifest(partition(0), (now.epoch, &now.config), start));
        // A replica that was replaced may begin after the uploaded records (KIP-1023).
        let start =
            known.filter(|_| at != self.leader && below(&self.rt, 4) == 0).map_or(start, |manifest| manifest.end);
        let node = &mut self.nodes[at];
        node.broker.view.set(View { leads: at == self.leader, ..self.metadata });
        node.broker.batches.replace(batches);
        let own = node.broker.start();
        let start =
            if own > std::mem::replace(&mut node.cut, i64::MAX) || below(&self.rt, 2) == 0 { start } else { own };
        node.broker.starts.replace(vec![start.max(self.must_be_deleted)]);
    }

    fn change_metadata(&mut self, change: impl FnOnce(&mut View)) {
        change(&mut self.metadata);
        self.metadata.index += 1;
        self.leader().broker.view.set(View { leads: true, ..self.metadata });
    }

    /// The old leader is not told.
    fn elect(&mut self, next: usize, is_unclean: bool) {
        self.catch_up(next);
        self.leader = next;
        let broker = Rc::clone(&self.leader().broker);
        if is_unclean {
            let cut = broker.end() - below(&self.rt, (broker.end() - broker.start()) / RECORDS + 1) * RECORDS;
            broker.batches.borrow_mut().truncate((cut / RECORDS) as usize);
            let others = self.nodes.iter_mut().enumerate().filter(|(at, _)| *at != next);
            others.for_each(|(_, node)| node.cut = node.cut.min(cut));
            (self.may_be_deleted, self.may_have_gap) = (self.may_be_deleted.min(cut), self.may_have_gap.min(cut));
        }
        self.change_metadata(|metadata| metadata.epoch += 1);
    }

    async fn delete_records(&mut self) {
        let to = below(&self.rt, self.leader().broker.end() / 2);
        self.may_be_deleted = self.may_be_deleted.max(to);
        if let Some(Ok(_)) = within(&self.rt, SECOND, self.leader().tiers.delete_records(partition(0), to)).await {
            self.must_be_deleted = self.must_be_deleted.max(to);
        }
    }

    /// Switches tiering off for a while. Only some brokers learn of it, perhaps not even the leader, and those learn late that it is on again.
    async fn switch_off_and_on(&mut self, other: usize) {
        self.change_metadata(|metadata| (metadata.is_tiered, metadata.generation) = (false, metadata.generation + 1));
        self.catch_up(other);
        let broker = Rc::clone(&self.leader().broker);
        if below(&self.rt, 3) > 0 {
            if below(&self.rt, 2) == 0 {
                // DeleteRecords, which now concerns only the local log.
                broker.starts.replace(vec![broker.start() + below(&self.rt, broker.end() - broker.start())]);
            }
            self.rt.sleep(SECOND / 2 * below(&self.rt, 6) as u32).await;
        }
        self.must_be_deleted = broker.start();
        // What was only in the object store is given up, including what deposed leaders go on to delete.
        let stale = self
            .nodes
            .iter()
            .filter(|node| node.broker.leadership(partition(0)).is_some())
            .map(|node| node.broker.end());
        let starts = self.nodes.iter().map(|node| node.broker.start());
        self.may_have_gap = starts.chain(stale).fold(self.may_have_gap, i64::max);
        self.may_be_deleted = self.may_be_deleted.max(self.may_have_gap);
        self.change_metadata(|metadata| metadata.is_tiered = true);
        if other != self.leader && below(&self.rt, 2) == 0 {
            // This broker cannot reach the store until the leader has uploaded more.
            self.nodes[other].store.faults.set(ObjectFaults { refused: 100, ..ObjectFaults::default() });
        }
    }

    async fn step(&mut self) {
        let at = below(&self.rt, 3) as usize;
        match below(&self.rt, 40) {
            0..=3 if at != self.leader => self.elect(at, false),
            4..=6 if at != self.leader && !self.has_retention => self.elect(at, true),
            7..=8 => self.catch_up(at),
            9 => {
                let Node { broker, store, cut, .. } = self.nodes.remove(at);
                self.nodes.insert(at, Node::start(&self.rt, store, broker, cut));
            }
            10 => self.delete_records().await,
            11 if below(&self.rt, 2) == 0 => self.switch_off_and_on(at).await,
            12..=16 => {
                let percent = |most| if below(&self.rt, 2) == 0 { below(&self.rt, most).unsigned_abs() } else { 0 };
                let (refused, lost_responses, late_writes) = (percent(130), percent(40), percent(40));
                let faults =
                    ObjectFaults { refused, lost_responses, late_writes, hung: percent(3), ..ObjectFaults::default() };
                self.nodes[at].store.faults.set(ObjectFaults { jitter: SECOND / 10, ..faults });
            }
            17..=18 => drop(within(&self.rt, 5 * SECOND, self.check()).await),
            _ => (0..below(&self.rt, 5)).for_each(|time| self.leader().broker.append(time)),
        }
        self.rt.sleep(Duration::from_millis(below(&self.rt, 1000).unsigned_abs())).await;
    }

    /// Accepts, as an operator, the loss of offsets that a replica has deleted while the topic was not tiered. [`Self::check`]
    /// then fails for any other.
    async fn accept_gaps(&self) {
        let (tiers, id) = (&self.leader().tiers, partition(0));
        let (manifest, _) = tiers.bucket.manifest(id).await.expect("readable").expect("a manifest");
        if tiers.first_lost(id, &manifest).await.expect("readable").is_some() {
            tiers.bucket.skip_missing(id).await.expect("no faults");
            self.rt.sleep(15 * SECOND).await;
        }
    }

    /// Reads all records that only the object store has. A read may fail, but must not return anything wrong.
    async fn check(&self) -> Result<(), TierError> {
        let Node { broker, tiers, .. } = self.leader();
        let local_start = broker.start();
        let (start, records) = consume(tiers, partition(0), local_start).await?;
        assert!(start >= self.must_be_deleted, "the records from {start} to {} have come back", self.must_be_deleted);
        let is_retention = self.has_retention && broker.between(start, broker.end()).len() as i64 >= RETENTION_BYTES;
        assert!(
            start <= self.may_be_deleted || is_retention,
            "the records from {} to {start} are lost",
            self.may_be_deleted
        );
        let mut next = start / RECORDS * RECORDS;
        for found in batch::batches(&records) {
            let (header, range) = found.expect("whole batches");
            let base = header.base_offset.0;
            assert!(base == next || (next..=self.may_have_gap).contains(&base), "offset {base} follows {next}");
            assert!(records[range] == broker.between(base, base + RECORDS), "the records at {base} differ");
            next = base + RECORDS;
        }
        let is_complete = next.max(start) >= local_start || local_start <= self.may_have_gap;
        assert!(is_complete, "the records from {next} to {local_start} are lost");
        Ok(())
    }
}

fn simulate(seed: u64) {
    let (world, bucket) = (SimWorld::new(seed, SimOptions::default()), Rc::<RefCell<SimBucket>>::default());
    let (rt, has_retention) = (world.node("all").runtime(), seed.is_multiple_of(3));
    world.block_on(async {
        let identity = Rc::new(Cell::new(Identity::default()));
        let node = |at: i64| {
            let mut broker = Broker::new(1, 3 + at, if has_retention { RETENTION_BYTES } else { -1 });
            Rc::get_mut(&mut broker).expect("not shared").identity = Rc::clone(&identity);
            broker.view.set(View { leads: at == 0, ..broker.view.get() });
            Node::start(&rt, SimObjects::new(rt.clone(), &bucket), broker, i64::MAX)
        };
        let nodes: Vec<Node> = (0..3).map(node).collect();
        let metadata = nodes[0].broker.view.get();
        let mut cluster = Cluster {
            rt: rt.clone(),
            nodes,
            leader: 0,
            metadata,
            has_retention,
            may_be_deleted: 0,
            may_have_gap: 0,
            must_be_deleted: 0,
        };
        for _ in 0..150 {
            cluster.step().await;
        }
        // The faults end. Brokers with outdated metadata go on until all requests have timed out, and all backoffs are over.
        cluster.nodes.iter().for_each(|node| node.store.faults.set(ObjectFaults::default()));
        rt.sleep(45 * SECOND).await;
        bucket.borrow_mut().finish_late_writes();
        (0..3).for_each(|at| cluster.catch_up(at));
        cluster.change_metadata(|metadata| metadata.epoch += 1);
        (0..10).for_each(|time| cluster.leader().broker.append(time));
        rt.sleep(15 * SECOND).await;
        cluster.accept_gaps().await;
        assert_eq!(cluster.check().await, Ok(()));
        let Node { broker, tiers, .. } = cluster.leader();
        assert!(broker.end() - broker.start() < broker.segment_batches * RECORDS, "closed segments are still local");
        let (manifest, _) = tiers.bucket.manifest(partition(0)).await.expect("readable").expect("a manifest");
        let verified = verify(&tiers.bucket, partition(0), &manifest).await.expect("readable");
        assert_eq!((verified.problems, verified.orphans), (Vec::new(), 0));
        let size = broker.between(manifest.start, broker.end()).len() as i64;
        assert!(!has_retention || size < 2 * RETENTION_BYTES, "retention has left {size} bytes");
    });
}

#[test]
fn no_fault_loses_or_changes_a_record() {
    coreline_io::sim::run_seeds(30, simulate);
}
