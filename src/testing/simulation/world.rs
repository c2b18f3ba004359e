//! The state that all tasks of a run share: the servers, the client's machine, the oracle, random numbers, the trace.

use crate::coverage::{Reach, Reached};
use crate::excuses::Excuses;
use crate::nemesis::CLOCK_SPEED_MIN;
use crate::newest_metadata::NewestMetadata;
use crate::oracle::{Oracle, PartitionNumber, Verdict};
use crate::scenario::Scenario;
use crate::topics::{Life, ServerNumber};
use coreline_cluster::controller::PartitionImage;
use coreline_io::sim::{SimHandle, SimNode, SimObjects, SimRng};
use coreline_io::{Monotonic, Runtime, TaskGroup};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

/// Where servers listen for clients.
pub(crate) const PORT: u16 = 9092;
/// The effects of a fault that cuts servers off or holds them up are over this long after its end.
const AFTERMATH: Duration = Duration::from_secs(15);

thread_local! {
    /// The faults of the run on this thread, with their times.
    static FAULTS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

/// Returns the faults of the run on this thread so far, one a line, for the message about its failure.
pub(crate) fn faults_so_far() -> String {
    FAULTS.with_borrow(|faults| faults.join("\n  "))
}

/// Ends the run because the broker did something wrong. `main` adds the faults, the seed and the command that replays it.
pub(crate) fn fail(what: impl std::fmt::Display) -> ! {
    panic!("BROKEN: {what}")
}

/// Returns the name of a server in messages and traces.
pub(crate) fn server_name(server: ServerNumber) -> String {
    format!("node-{}", server + 1)
}

/// A machine that runs Coreline.
pub(crate) struct Server {
    pub(crate) machine: SimNode,
    /// The server stores partitions and serves clients.
    pub(crate) is_broker: bool,
    /// The number of processes that the server has had.
    pub(crate) processes: Cell<u32>,
    /// Its last process has a disk beside that of the metadata, listed or not, so it can serve while one is offline.
    pub(crate) has_other_disks: Cell<bool>,
}

impl Server {
    /// Returns where the server listens for clients.
    pub(crate) fn address(&self) -> SocketAddr {
        SocketAddr::new(self.machine.ip(), PORT)
    }
}

/// A process of a server. What it has told once, it must keep telling.
pub(crate) type Teller = (ServerNumber, u32);

/// The shared state of a run.
pub(crate) struct World {
    pub(crate) handle: SimHandle,
    pub(crate) client: Runtime,
    pub(crate) servers: Vec<Server>,
    pub(crate) scenario: Scenario,
    pub(crate) oracle: RefCell<Oracle>,
    /// The object store, as each server reaches it.
    pub(crate) object_clients: Vec<SimObjects>,
    pub(crate) metadata: NewestMetadata,
    pub(crate) reached: Cell<Reached>,
    /// There will be no more faults: clients finish their work and stop.
    pub(crate) finishing: Cell<bool>,
    /// All servers have started again since the last fault, and nobody writes any more.
    pub(crate) settled: Cell<bool>,
    /// The server that was restored from an older copy, and has started with the metadata of that copy.
    pub(crate) runs_on_snapshot: Cell<Option<ServerNumber>>,
    /// One entry for each time that files of a server were taken away.
    pub(crate) files_removed: RefCell<Vec<ServerNumber>>,
    pub(crate) excuses: RefCell<Excuses>,
    /// The number of faults that cut servers off or hold them up, and when the last one that is over has ended.
    cut_off: Cell<(u32, Option<Monotonic>)>,
    /// Reads fail only for this partition; the oracle had made this many checks when that began.
    pub(crate) only_unreadable: Cell<Option<(PartitionNumber, u64)>>,
    /// How far the wall clock of a server has been ahead of the clients' at most, in milliseconds.
    clock_ahead: Cell<i64>,
    producer_ids: RefCell<BTreeSet<i64>>,
    cluster_id: RefCell<Option<String>>,
    tasks: RefCell<BTreeMap<String, String>>,
    trace: bool,
    rng: SimRng,
}

impl World {
    pub(crate) fn new(
        handle: SimHandle,
        client: Runtime,
        servers: Vec<Server>,
        scenario: Scenario,
        rng: SimRng,
        trace: bool,
    ) -> Rc<Self> {
        FAULTS.with_borrow_mut(Vec::clear);
        Rc::new(Self {
            object_clients: crate::bucket::clients(&client, servers.len()),
            metadata: NewestMetadata::default(),
            reached: Cell::new(Reached::features_of(&scenario)),
            handle,
            client,
            servers,
            scenario,
            oracle: RefCell::default(),
            finishing: Cell::new(false),
            settled: Cell::new(false),
            runs_on_snapshot: Cell::default(),
            files_removed: RefCell::default(),
            excuses: RefCell::default(),
            cut_off: Cell::default(),
            only_unreadable: Cell::default(),
            clock_ahead: Cell::default(),
            producer_ids: RefCell::default(),
            cluster_id: RefCell::default(),
            tasks: RefCell::default(),
            trace,
            rng,
        })
    }

    /// Notes a rare event.
    pub(crate) fn reach(&self, event: Reach) {
        self.reached.set(self.reached.get().and(event));
    }

    /// Creates a random number generator for one task.
    pub(crate) fn rng(&self) -> SimRng {
        self.rng.fork()
    }

    /// Returns true if the servers are members of a cluster. Otherwise there is one, which is a cluster of its own.
    pub(crate) fn is_cluster(&self) -> bool {
        self.scenario.cluster.is_some()
    }

    /// Returns the number of replicas of new partitions.
    pub(crate) fn replicas(&self) -> i16 {
        self.scenario.replication().map_or(1, |replication| replication.factor)
    }

    /// Returns true if partitions have several replicas, so that another server may lead them after a fault.
    pub(crate) fn is_replicated(&self) -> bool {
        self.replicas() > 1
    }

    /// Returns the current process of a server. All answers on a connection come from one process.
    pub(crate) fn teller(&self, server: ServerNumber) -> Teller {
        (server, self.servers[server].processes.get())
    }

    /// Tells the oracle of the replicas that were removed, also by the balancer, which announces nothing.
    pub(crate) fn note_removed_replicas(&self) {
        // The leader may have removed tombstones that the partial copy has yet to receive. It must begin again then.
        let mut files = BTreeMap::new();
        for (partition, broker, is_in_sync) in self.metadata.take_copies() {
            let (server, mut excuses) = (self.server_with_id(broker.0, None), self.excuses.borrow_mut());
            if is_in_sync {
                let files = files.entry(server).or_insert_with(|| self.servers[server].machine.files());
                excuses.is_in_sync(server, &partition, files);
            } else {
                excuses.directory_may_return(server, &partition);
            }
        }
        for (partition, broker, is_back) in self.metadata.take_removed_replicas() {
            let server = self.server_with_id(broker.0, None);
            let (mut oracle, teller) = (self.oracle.borrow_mut(), self.teller(server));
            if is_back { oracle.moved_back(&partition, teller) } else { oracle.moving_away(partition, teller) }
        }
    }

    /// Allows each replica of a server to be outdated, until it joins the ISR again.
    pub(crate) fn replicas_may_be_outdated(&self, server: ServerNumber) {
        self.note_removed_replicas();
        self.excuses.borrow_mut().directory_may_return(server, "");
    }

    /// Allows the cores of a server to lag behind each other, until shortly after the result is called.
    pub(crate) fn cores_lag(self: &Rc<Self>, server: ServerNumber) -> impl FnOnce() + 'static {
        self.oracle.borrow_mut().topics.cores_lag(server);
        self.excuses.borrow_mut().lag_begins(server);
        let world = Rc::clone(self);
        move || world.excuses.borrow_mut().lag_ends(server, world.handle.now())
    }

    /// Tells the oracle of the servers whose cores must agree again.
    pub(crate) fn end_lags(&self) {
        for server in self.excuses.borrow_mut().take_caught_up(self.handle.now()) {
            self.oracle.borrow_mut().topics.have_caught_up(server);
        }
    }

    /// Returns a partition as the newest metadata has it.
    pub(crate) fn newest(&self, topic: &str, index: i32) -> Option<PartitionImage> {
        self.metadata.image().topic(topic)?.partition(index).cloned()
    }

    /// Notes that a fault begins which cuts a server off, or holds it up.
    pub(crate) fn cut_off(&self) {
        let (count, ended) = self.cut_off.get();
        self.cut_off.set((count + 1, ended));
    }

    /// Notes that such a fault has ended.
    pub(crate) fn reached_again(&self) {
        let (count, _) = self.cut_off.get();
        self.cut_off.set((count - 1, Some(self.handle.now())));
    }

    /// Returns true if a request that was sent `age` ago may have reached a coordinator that did not know of its successor. It
    /// cannot acknowledge anything, but may tell what it knew: for half a session after the election, as `stalls.md` says,
    /// and only if it was cut off or held up.
    pub(crate) fn may_be_stale(&self, age: Duration) -> bool {
        let ((count, ended), now) = (self.cut_off.get(), self.handle.now());
        let is_troubled = count > 0 || ended.is_some_and(|ended| now.since(ended) < AFTERMATH);
        let is_recent = self.metadata.coordinator_elected_at().is_some_and(|at| now.since(at) <= self.lease() + age);
        self.is_replicated() && !self.settled.get() && is_troubled && is_recent
    }

    /// Returns how long a replaced leader may go on serving: half of `broker.session.timeout.ms`, by the slowest clock.
    pub(crate) fn lease(&self) -> Duration {
        let session_ms = self.scenario.cluster.as_ref().map_or(0, |cluster| cluster.session_ms);
        Duration::from_millis(session_ms / 2 * 1000 / CLOCK_SPEED_MIN)
    }

    /// Returns true if clients must log in.
    pub(crate) fn has_users(&self) -> bool {
        self.scenario.cluster.as_ref().is_some_and(|cluster| cluster.has_users)
    }

    /// Waits for a random time between two steps of a client. The clients of clusters are slower, because their runs are longer.
    pub(crate) async fn pause(&self, rng: &SimRng) {
        self.client.sleep(Duration::from_micros(rng.below(if self.is_cluster() { 120_000 } else { 20_000 }))).await;
    }

    /// Repeats an attempt of `task` until it succeeds. If the run does not finish, its message has the last error.
    pub(crate) async fn retry<T>(&self, task: &str, mut attempt: impl AsyncFnMut() -> Result<T, String>) -> T {
        loop {
            match attempt().await {
                Ok(done) => return done,
                Err(why) => self.doing(task, why),
            }
            self.client.sleep(Duration::from_millis(if self.is_cluster() { 100 } else { 20 })).await;
        }
    }

    /// Starts a client, for which the run waits.
    pub(crate) fn start(self: &Rc<Self>, task: &'static str, client: impl Future<Output = ()> + 'static) {
        self.doing(task, "starting");
        let world = Rc::clone(self);
        drop(self.client.spawn(TaskGroup::Requests, task, async move {
            Box::pin(client).await;
            world.done(task);
        }));
    }

    /// Returns the servers that serve clients.
    pub(crate) fn brokers(&self) -> Vec<ServerNumber> {
        (0..self.servers.len()).filter(|server| self.servers[*server].is_broker).collect()
    }

    /// Returns a random server that serves clients, as a client chooses one of its bootstrap servers.
    pub(crate) fn any_broker(&self) -> ServerNumber {
        match self.brokers()[..] {
            [only] => only,
            ref several => several[self.rng.index(several.len())],
        }
    }

    /// Returns the server with this node id, which a server has told. Fails the run if no broker has it, or if `address`
    /// is not where clients reach it.
    pub(crate) fn server_with_id(&self, id: i32, address: Option<(&str, i32)>) -> ServerNumber {
        let found = usize::try_from(id - 1).ok().filter(|server| self.brokers().contains(server));
        let Some(server) = found else { fail(format!("clients were sent to node {id}, which is no broker")) };
        let right = self.servers[server].address();
        if let Some((host, port)) = address
            && (host, port) != (right.ip().to_string().as_str(), i32::from(right.port()))
        {
            fail(format!("clients were sent to {host}:{port} for {}, which is at {right}", server_name(server)));
        }
        server
    }

    /// Returns true if clients must name a topic by its id, because its name may mean another topic.
    pub(crate) fn needs_id(&self, life: &Life) -> bool {
        life.mortal || (self.is_cluster() && life.has_predecessor)
    }

    /// Returns true if a server certainly knows which topic is meant by the name of a partition. Some requests have no ids.
    pub(crate) fn knows_name(&self, server: ServerNumber, life: &Life, index: i32) -> bool {
        !self.is_cluster() || !life.has_predecessor || life.is_told_by(server, index)
    }

    /// Prints a line if the run is traced.
    pub(crate) fn trace(&self, line: impl FnOnce() -> String) {
        if self.trace {
            println!("{:>12.6}  {}", self.handle.now().nanos as f64 / 1e9, line());
        }
    }

    /// Notes a fault, for the trace and for the message about a failure.
    pub(crate) fn fault(&self, what: &str) {
        self.trace(|| format!("fault: {what}"));
        FAULTS.with_borrow_mut(|faults| faults.push(format!("{:.6} {what}", self.handle.now().nanos as f64 / 1e9)));
    }

    /// Records what `task` is doing, for the message if the run does not finish.
    pub(crate) fn doing(&self, task: &str, what: impl Into<String>) {
        self.tasks.borrow_mut().insert(task.to_owned(), what.into());
    }

    /// Records that `task` is done.
    pub(crate) fn done(&self, task: &str) {
        self.trace(|| format!("{task} is done"));
        self.tasks.borrow_mut().remove(task);
    }

    /// Returns the tasks that are not done, and what they are doing.
    pub(crate) fn unfinished(&self) -> Vec<String> {
        self.tasks.borrow().iter().map(|(task, what)| format!("{task}: {what}")).collect()
    }

    /// Notes how far the servers' wall clocks are ahead. Must be called whenever one has jumped, and before one changes its
    /// speed.
    pub(crate) fn note_clocks(&self) {
        // Clocks of different speeds reach the next millisecond at different times.
        let rounding = i64::from(self.is_cluster());
        let ahead = self.servers.iter().map(|server| server.machine.wall_ms() - self.client.wall_ms() + rounding);
        self.clock_ahead.set(ahead.fold(self.clock_ahead.get(), i64::max));
    }

    /// Returns the latest time that a server's wall clock can have shown so far.
    pub(crate) fn broker_ms_max(&self) -> i64 {
        self.note_clocks();
        self.client.wall_ms() + self.clock_ahead.get()
    }

    /// Checks a KafkaStorageError for `partition`: if only one partition is unreadable, no other may return it. The request
    /// was sent when the oracle had made `asked_at` checks.
    pub(crate) fn storage_error(&self, partition: PartitionNumber, asked_at: u64) {
        let Some((unreadable, _)) = self.only_unreadable.get().filter(|(_, since)| *since < asked_at) else { return };
        let oracle = self.oracle.borrow();
        // Compare names: a topic that was deleted and created again has the same directories.
        let (name, unreadable) = (oracle.name(partition), oracle.name(unreadable));
        // The object store has faults of its own.
        if name != unreadable && !oracle.life_of(partition).cleanup.tiered {
            fail(format!("{name} reports a storage error, but only {unreadable} is unreadable"));
        }
    }

    /// Checks that a producer id was never assigned before, by any server.
    pub(crate) fn producer_id(&self, id: i64) {
        if !self.producer_ids.borrow_mut().insert(id) {
            fail(format!("producer id {id} was assigned twice"));
        }
    }

    /// Checks that the cluster id is always the same.
    pub(crate) fn cluster_id(&self, id: &str) {
        let mut known = self.cluster_id.borrow_mut();
        let known = known.get_or_insert_with(|| id.to_owned());
        if known != id {
            fail(format!("the cluster id was {known} and is {id} now"));
        }
    }

    /// Ends the run if an oracle found something wrong.
    pub(crate) fn check(&self, verdict: Verdict) {
        if let Err(what) = verdict {
            fail(what);
        }
    }
}
