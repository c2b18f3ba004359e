//! Produces the pages of metrics and the results of health checks, on shard 0, in the background task group, from the
//! moment the node starts until it has stopped. HTTP is the job of `src/web`, which sends [`Question`]s from its threads.

use super::http_queries::{EndpointPage, Question};
use super::isr_change_counts::History;
use super::liveness_of_busy_cores::{self, SilentCore};
use super::node_health_checks::{Problem, RESPONSE_MAX, problems_of_broker, problems_of_cores, problems_of_node};
use super::node_report::{NodeReport, ProcessUsage};
use super::page_source::PageSource;
use super::rolling_restart_check;
use super::topic_metrics::OtherTopics;
use super::write_page::write_page;
use bytes::Bytes;
use coreline_cluster::controller::elections::ElectionSettings;
use coreline_config::{BrokerConfig, METRICS_TOKEN, keys};
use coreline_controller::QuorumStatus;
use coreline_formats::Error;
use coreline_formats::ids::BrokerId;
use coreline_io::sync::{Notify, Semaphore};
use coreline_io::{Runtime, TaskGroup, within};
use coreline_monitoring::metrics::http::{OK, Reader, Resource, Status, UNAVAILABLE};
use coreline_monitoring::metrics::{Family, Format, Page};
use coreline_node::Shard;
use coreline_node::controller_handle::ControllerHandle;
use coreline_node::cores::messages::{Reply, Request};
use coreline_node::disks::Disks;
use coreline_node::disks::space::{accepts_data, disk_space};
use coreline_node::metrics::{ShardReport, Steps};
use coreline_node::security::ServerSecurity;
use coreline_node::security::tls::ExpiryWatch;
use coreline_shards::{Blocking, ShardId};
use flume::Sender;
use futures_util::future::{Either, LocalBoxFuture, join3, select};
use futures_util::stream::{LocalBoxStream, StreamExt};
use std::cell::{Cell, OnceCell, RefCell};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How often to look whether the HTTP side still waits for a page.
const LOOK_AGAIN: Duration = Duration::from_secs(1);
/// How long `coreline status` reports a scrape without names. Prometheus takes a series for gone after the same time.
const WITHHELD_REPORTED_FOR: Duration = Duration::from_secs(300);
/// The kind of that warning.
const WITHHELD: &str = "withheld_metrics";
/// The content type of everything but metrics.
const PLAIN: &str = "text/plain; charset=utf-8";

/// Gathers this shard's own report.
pub(crate) type GatherReport = Box<dyn Fn() -> LocalBoxFuture<'static, ShardReport>>;

/// Reads what the node knows of the metadata quorum.
pub(crate) type ReadQuorum = Box<dyn Fn() -> QuorumStatus>;

/// What answers for a node that runs.
struct Serving {
    config: Arc<BrokerConfig>,
    metadata: ControllerHandle,
    quorum: ReadQuorum,
    security: Vec<Arc<ServerSecurity>>,
    /// The shard of a node that serves clients; `None` for a controller alone.
    broker: Option<ServingShard>,
}

impl Serving {
    /// Returns what is wrong with the node, the most severe first.
    async fn problems(&self) -> Vec<Problem> {
        match &self.broker {
            Some(broker) => problems_of_broker(&broker.shard).await,
            None => problems_of_node((self.quorum)().symptom, &self.security),
        }
    }

    /// Returns the cores that do not respond.
    async fn silent_cores(&self) -> Vec<ShardId> {
        let mut silent = Vec::new();
        if let Some(broker) = &self.broker {
            let core = |problem| if let Problem::StoppedCore(core) = problem { Some(core) } else { None };
            silent.extend(problems_of_cores(&broker.shard).await.into_iter().filter_map(core));
        }
        liveness_of_busy_cores::note_responses(|core| !silent.contains(&core));
        silent
    }

    /// Returns the message about a stopped core, if there is one. A restart helps with no other problem.
    async fn stopped_core(&self) -> Option<String> {
        let message = |core| Some(Problem::StoppedCore(core).message(&self.config.data_dir));
        let mut watched = Vec::new();
        for core in self.silent_cores().await {
            let Some(silent) = SilentCore::watch(core) else { return message(core) };
            watched.push((core, silent));
        }
        // The second check is the time in which a busy core shows that it runs.
        let still_silent = if watched.is_empty() { Vec::new() } else { self.silent_cores().await };
        message(watched.iter().find(|(core, silent)| still_silent.contains(core) && silent.busy_with().is_none())?.0)
    }
}

/// A shard that serves clients, and the function that gathers its report.
struct ServingShard {
    shard: Rc<Shard>,
    report: GatherReport,
}

/// Answers scrapes and health checks. It lives as long as the node runs.
pub(crate) struct Endpoint {
    runtime: Runtime,
    helpers: Blocking,
    /// Reads the resource usage of the process; `None` in a simulation.
    process: Option<fn() -> ProcessUsage>,
    /// What the node does before it serves clients.
    phase: Cell<&'static str>,
    /// Present once the node serves clients, or other nodes if it is a controller alone.
    serving: OnceCell<Serving>,
    /// Notified when `serving` is there.
    began: Notify,
    /// Notified when a scrape has not got all series.
    withheld: Notify,
    history: History,
    certificates: ExpiryWatch,
    other_topics: RefCell<OtherTopics>,
    /// One scrape at a time gathers reports.
    lock: Rc<Semaphore>,
}

impl std::fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Endpoint").finish_non_exhaustive()
    }
}

/// Returns a page of one line.
fn line(status: Status, text: &str) -> EndpointPage {
    EndpointPage { status, content_type: PLAIN, body: vec![Bytes::from(format!("{text}\n"))] }
}

impl Endpoint {
    /// Creates the endpoint of a node that starts. `helpers` run work that would hold the core.
    pub(crate) fn new(runtime: Runtime, helpers: Blocking, process: Option<fn() -> ProcessUsage>) -> Rc<Self> {
        Rc::new(Self {
            runtime,
            helpers,
            process,
            phase: Cell::new("loading metadata"),
            serving: OnceCell::new(),
            began: Notify::default(),
            withheld: Notify::default(),
            history: History::default(),
            certificates: ExpiryWatch::default(),
            other_topics: RefCell::default(),
            lock: Semaphore::new(1),
        })
    }

    /// Tells clients what the node does before it serves: the end of the sentence "the node is starting: …".
    pub(crate) fn begins(&self, phase: &'static str) {
        self.phase.set(phase);
    }

    /// Notes that all shards serve clients. `report` gathers the report of `shard`, which is this one.
    pub(crate) fn serves(&self, shard: Rc<Shard>, report: GatherReport, quorum: ReadQuorum) {
        let (config, metadata) = (Arc::clone(&shard.config), shard.controller.clone());
        let security = shard.security.clone();
        self.begin_serving(Serving {
            config,
            metadata,
            quorum,
            security,
            broker: Some(ServingShard { shard, report }),
        });
    }

    /// Notes that a controller without partitions runs.
    pub(crate) fn serves_as_controller(
        &self,
        config: Arc<BrokerConfig>,
        metadata: ControllerHandle,
        quorum: ReadQuorum,
        security: Arc<ServerSecurity>,
    ) {
        self.begin_serving(Serving { config, metadata, quorum, security: vec![security], broker: None });
    }

    fn begin_serving(&self, serving: Serving) {
        assert!(self.serving.set(serving).is_ok(), "a node begins to serve once");
        self.began.notify_all();
    }

    /// Lets `source` read the page of metrics, whether or not the node has a listener for it.
    pub(crate) fn share_page(self: &Rc<Self>, source: &PageSource) {
        // Weak, because the endpoint holds the handlers, which hold the source.
        let endpoint = Rc::downgrade(self);
        source.set(Box::new(move || {
            let endpoint = endpoint.upgrade();
            Box::pin(async move {
                let endpoint = endpoint?;
                Some(endpoint.page(endpoint.serving.get()?, Format::Text, Reader::Trusted).await.concat().into())
            })
        }));
    }

    /// Answers the HTTP side of the node until the future is dropped.
    pub(crate) async fn serve(self: Rc<Self>, questions: LocalBoxStream<'static, Question>) {
        join3(self.answer_all(questions), self.watch(), self.end_warnings()).await;
    }

    /// Ends the warning about withheld series once all scrapes have been complete for a while.
    async fn end_warnings(&self) {
        loop {
            self.withheld.notified().await;
            while within(&self.runtime, WITHHELD_REPORTED_FOR, self.withheld.notified()).await.is_some() {}
            self.warn_of_withheld(None);
        }
    }

    /// Makes `coreline status` say why a scrape has not got all series, because the alerts on those are silent.
    fn warn_of_withheld(&self, warning: Option<String>) {
        if let Some(broker) = self.serving.get().and_then(|serving| serving.broker.as_ref()) {
            broker.shard.jobs.set_warnings(WITHHELD, Vec::from_iter(warning));
        }
    }

    async fn answer_all(self: &Rc<Self>, mut questions: LocalBoxStream<'static, Question>) {
        while let Some(question) = questions.next().await {
            let endpoint = Rc::clone(self);
            drop(self.runtime.spawn(TaskGroup::Background, "question of the HTTP side", async move {
                endpoint.answer_question(question).await;
            }));
        }
    }

    /// Answers a question. The asking thread may have given up waiting.
    async fn answer_question(&self, question: Question) {
        match question {
            Question::Page { resource, reader, answer } => {
                if let Some(page) = self.while_awaited(&answer, self.respond(resource, reader)).await {
                    let _ = answer.send(page);
                }
            }
            Question::Metadata { answer } => {
                let serving = self.serving.get().ok_or(self.phase.get());
                let _ = answer.send(serving.map(|serving| serving.metadata.image()));
            }
        }
    }

    /// Works on an answer; returns `None` once nobody waits for it any more. Scrapes that have given up would otherwise queue up,
    /// each with work for all cores.
    async fn while_awaited<T, A>(&self, answer: &Sender<A>, work: impl Future<Output = T>) -> Option<T> {
        let given_up = async {
            while !answer.is_disconnected() {
                self.runtime.sleep(LOOK_AGAIN).await;
            }
        };
        match select(pin!(work), pin!(given_up)).await {
            Either::Left((done, _)) => Some(done),
            Either::Right(_) => None,
        }
    }

    /// Notes what happens to partitions and brokers, once the node serves.
    async fn watch(&self) {
        let serving = loop {
            match self.serving.get() {
                Some(serving) => break serving,
                None => self.began.notified().await,
            }
        };
        self.history.follow(&self.runtime, &serving.metadata, BrokerId(serving.config.node_id)).await;
    }

    async fn respond(&self, resource: Resource, reader: Reader) -> EndpointPage {
        match (resource, self.serving.get()) {
            (Resource::Live, None) => line(OK, "alive"),
            (Resource::Live, Some(serving)) => match serving.stopped_core().await {
                None => line(OK, "alive"),
                Some(stopped) => line(UNAVAILABLE, &format!("not alive: {stopped}")),
            },
            (Resource::Serving | Resource::Ready | Resource::Metrics(_), None) => {
                line(UNAVAILABLE, &format!("not ready: the node is starting: {}", self.phase.get()))
            }
            (Resource::Serving | Resource::Ready, Some(serving)) => {
                match self.check(serving, resource == Resource::Ready).await {
                    Ok(()) => line(OK, "ready"),
                    Err(missing) => line(UNAVAILABLE, &format!("not ready: {missing}")),
                }
            }
            (Resource::Metrics(format), Some(serving)) => {
                let body = self.page(serving, format, reader).await;
                EndpointPage { status: OK, content_type: format.content_type(), body }
            }
        }
    }

    /// Checks that the node serves clients, and if asked also that another node may be restarted: this one takes part in
    /// the metadata, and its partitions have all their replicas. A controller alone has no partitions.
    async fn check(&self, serving: &Serving, for_restart: bool) -> Result<(), Error> {
        if serving.broker.as_ref().is_some_and(|broker| broker.shard.shutdown.is_requested()) {
            return Err("the node is shutting down".into());
        }
        if let Some(problem) = serving.problems().await.into_iter().find(Problem::stops_serving) {
            return Err(problem.message(&serving.config.data_dir).into());
        }
        if !for_restart {
            return Ok(());
        }
        rolling_restart_check::takes_part(&(serving.quorum)())?;
        match &serving.broker {
            Some(ServingShard { shard, .. }) => {
                let node = (shard.node_id(), ElectionSettings::of_node(&shard.config));
                rolling_restart_check::is_replicated(&shard.runtime, &shard.image(), node, &self.history).await
            }
            None => Ok(()),
        }
    }

    /// Gathers the report of every shard and makes the page. Works on one core at a time.
    async fn page(&self, serving: &Serving, format: Format, reader: Reader) -> Vec<Bytes> {
        let _lock = self.lock.acquire(1).await;
        let (mut shards, mut is_stopping, none) = (Vec::new(), false, Cell::default());
        let mut longest_step = &none;
        let problems = serving.problems().await;
        // The page must name a stall instead of waiting for its end.
        let limit = if problems.iter().any(Problem::is_stall) { RESPONSE_MAX } else { Duration::MAX };
        if let Some(broker) = &serving.broker {
            for id in ShardId::all(broker.shard.shards).filter(|id| !problems.contains(&Problem::StoppedCore(*id))) {
                // A shard that does not answer is stopping, as the whole node is.
                shards.extend(within(&self.runtime, limit, report_of(broker, id)).await.flatten());
            }
            is_stopping = broker.shard.shutdown.is_requested();
            longest_step = &broker.shard.meters.longest_scrape_step;
        }
        let process = match self.process {
            Some(usage) => self.helpers.run(usage).await.ok(),
            None => None,
        };
        let config = Arc::clone(&serving.config);
        let kafka_names = config.get(keys::METRICS_KAFKA_NAMES) == "on";
        let disk = within(&self.runtime, limit, disk_space(&self.runtime, &config.data_dir)).await.flatten();
        let (image, quorum) = (serving.metadata.image(), (serving.quorum)());
        // A controller alone has no shards, but it must store the metadata.
        let disk_is_full = problems.iter().any(|problem| problem.cause() == Problem::FullDisk.cause())
            || quorum.disk_is_full
                && within(&self.runtime, limit, accepts_data(&self.runtime, &config.data_dir)).await != Some(true);
        let isr_changes = self.history.isr_changes();
        let several = serving.broker.as_ref().and_then(|broker| broker.shard.store.several());
        let troubles = |disks: &Disks| disks.dirs.iter().map(|dir| dir.trouble(self.runtime.now())).collect();
        let log_dirs = several.map(|shard| (Arc::clone(&shard.disks), troubles(&shard.disks)));
        let report = NodeReport {
            log_dirs,
            shards,
            image,
            quorum,
            isr_changes,
            config,
            process,
            disk,
            disk_is_full,
            problems,
            is_stopping,
        };
        let mut page = Page::new(format, kafka_names).for_reader(reader);
        let steps = Steps::begin(&self.runtime, longest_step);
        write_page(&mut page, report, &self.other_topics, &async || steps.pause().await).await;
        page.whole(Family::DroppedLogMessages, &[], coreline_shards::standard_error::dropped());
        // The files may be on a disk that hangs.
        let expiries =
            within(&self.runtime, RESPONSE_MAX, self.certificates.look(&serving.config, &self.helpers)).await;
        for (listener, all) in expiries.flatten().unwrap_or_default() {
            let Some(first) = all.first() else { continue };
            page.whole(Family::CertificateExpiry, &[("listener", &listener)], first.not_after.try_into().unwrap_or(0));
        }
        let has_withheld = page.has_withheld();
        page.whole(Family::NamesWithheld, &[], u64::from(has_withheld));
        if let (true, Reader::Stranger(address)) = (has_withheld, reader) {
            let first = if serving.config.metrics_token().is_some() { "" } else { "set it on this node, and " };
            self.warn_of_withheld(Some(format!(
                "the metrics of topics and groups were withheld from a scrape by {address}, so alerts on them cannot fire: it \
                 has not sent {METRICS_TOKEN}; {first}give it to Prometheus as a bearer token"
            )));
            self.withheld.notify_all();
        }
        page.finish().into_iter().map(Bytes::from).collect()
    }
}

async fn report_of(serving: &ServingShard, id: ShardId) -> Option<ShardReport> {
    if id == serving.shard.id {
        return Some((serving.report)().await);
    }
    match serving.shard.mesh.call(id, Request::Report).await {
        Ok(Reply::Report(report)) => Some(*report),
        Ok(other) => unreachable!("expected a report, got {other:?}"),
        Err(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_io::sim::{DiskFaults, SimNode, SimOptions, SimWorld};
    use futures_util::future::{join, pending, ready};

    #[test]
    fn a_page_that_nobody_waits_for_is_given_up() {
        let world = SimWorld::new(1, SimOptions::default());
        let runtime = world.node("broker").runtime();
        let endpoint = Endpoint::new(runtime.clone(), Blocking::inline(), None);
        let (answer, answered) = flume::bounded::<()>(1);
        assert_eq!(world.block_on(endpoint.while_awaited(&answer, ready(7))), Some(7));
        let leaves = async {
            runtime.sleep(5 * LOOK_AGAIN).await;
            drop(answered);
        };
        let (page, ()) = world.block_on(join(endpoint.while_awaited(&answer, pending::<u8>()), leaves));
        assert_eq!(page, None);
    }

    fn ask(world: &SimWorld, endpoint: &Endpoint, resource: Resource) -> (Status, String) {
        let EndpointPage { status, body, .. } = world.block_on(endpoint.respond(resource, Reader::Trusted));
        (status, String::from_utf8(body.concat()).expect("text"))
    }

    #[test]
    fn a_node_that_starts_is_alive_but_not_ready() {
        let world = SimWorld::new(1, SimOptions::default());
        let endpoint = Endpoint::new(world.node("broker").runtime(), Blocking::inline(), None);
        let ask = |resource| ask(&world, &endpoint, resource);
        assert_eq!(ask(Resource::Live), (OK, "alive\n".to_owned()));
        endpoint.begins("replaying the journals");
        let starting = "not ready: the node is starting: replaying the journals\n";
        for resource in [Resource::Serving, Resource::Ready, Resource::Metrics(Format::Text)] {
            assert_eq!(ask(resource), (UNAVAILABLE, starting.to_owned()));
        }
    }

    /// Returns the endpoint of a controller without the broker role, and the status of the quorum that it reads.
    fn controller(machine: &SimNode) -> (Rc<Endpoint>, Rc<Cell<QuorumStatus>>) {
        let endpoint = Endpoint::new(machine.runtime(), Blocking::inline(), None);
        let metadata =
            ControllerHandle::new(Arc::default(), |_| unreachable!("no command"), |_| unreachable!("no call"));
        let quorum = Rc::new(Cell::new(QuorumStatus::default()));
        let (known, config) = (Rc::clone(&quorum), Arc::new(BrokerConfig::of(&[("log.dirs", SimNode::DATA_DIR)])));
        endpoint.serves_as_controller(
            config,
            metadata,
            Box::new(move || known.get()),
            ServerSecurity::new(Vec::new(), None),
        );
        (endpoint, quorum)
    }

    #[test]
    fn a_disk_that_has_refused_a_write_is_full_until_it_has_blocks_and_inodes() {
        for (capacity, has_inodes, expected) in [(Some(4096), true, 1), (None, false, 1), (None, true, 0)] {
            let world = SimWorld::new(1, SimOptions::default());
            let machine = world.node("controller");
            let (endpoint, quorum) = controller(&machine);
            quorum.set(QuorumStatus { disk_is_full: true, ..QuorumStatus::default() });
            machine.set_disk_capacity(capacity);
            if !has_inodes {
                machine.disk_faults(DiskFaults::no_inodes);
            }
            let page = ask(&world, &endpoint, Resource::Metrics(Format::Text)).1;
            assert!(page.contains(&format!("\ncoreline_disk_full {expected}\n")), "{capacity:?}, {has_inodes}: {page}");
            assert_eq!(machine.files(), [], "the test of the disk leaves no file");
        }
    }

    /// Otherwise the next one would be restarted, and most of three controllers be away.
    #[test]
    fn a_controller_is_ready_once_it_takes_part() {
        let world = SimWorld::new(1, SimOptions::default());
        let (endpoint, quorum) = controller(&world.node("controller"));
        let well = QuorumStatus { has_caught_up: true, ..QuorumStatus::default() };
        for (status, expected) in [
            (QuorumStatus { lag_ms: 300, ..QuorumStatus::default() }, Some("behind the cluster metadata for 0.3 s")),
            (well, None),
            (QuorumStatus { lag_ms: 7500, ..well }, Some("behind the cluster metadata for 7.5 s")),
            (QuorumStatus { has_old_vote: true, ..well }, Some("its previous data directory")),
            (QuorumStatus { is_unreached: true, ..well }, Some("cannot reach this node")),
        ] {
            quorum.set(status);
            let (found, text) = ask(&world, &endpoint, Resource::Ready);
            assert_eq!(found, if expected.is_some() { UNAVAILABLE } else { OK }, "{text}");
            assert!(text.contains(expected.unwrap_or("ready\n")), "{text}");
            assert_eq!(ask(&world, &endpoint, Resource::Serving).0, OK, "it needs nobody to answer");
        }
        quorum.set(QuorumStatus { symptom: Some(coreline_cluster::stalls::self_check::Symptom::HungDisk), ..well });
        assert!(ask(&world, &endpoint, Resource::Serving).1.contains("hangs; check the disk"));
        let page = ask(&world, &endpoint, Resource::Metrics(Format::Text)).1;
        assert!(page.contains("coreline_node_problem{cause=\"hung_disk\"} 1\n"), "{page}");
    }
}
