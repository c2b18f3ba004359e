//! Tests of the controller on a simulated disk that tears and loses writes. Answered changes survive any crash, and a
//! full disk and damaged files give clear errors.

mod cluster;
mod refusals;
mod registrations;

use super::*;
use bytes::Bytes;
use coreline_cluster::controller::commands::{ConfigChange, ResourceRef, TopicRef};
use coreline_cluster::controller::node_messages::{self, NodeRequest, NodeResponse, Ticket};
use coreline_cluster::controller::raft_log::replay;
use coreline_cluster::controller::records::decode_records;
use coreline_cluster::controller::{Command, CommandError, MetadataRecord, NewTopic, Outcome, TopicOutcome};
use coreline_config::AlterOperation;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, TopicId};
use coreline_io::sim::{CrashKind, DiskOp, SimNode, SimOptions, SimRng, SimWorld, exit_node, run_seeds};
use coreline_io::{Runtime, TaskGroup};
use coreline_node::controller_handle::ControllerHandle;
use coreline_node::exit_codes::{ExitReason, FatalHandler};
use coreline_node::peers::NameLookups;
use coreline_shards::Blocking;
use futures_util::future::{join, join_all};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const LOG: &str = "/data/__cluster_metadata-0/log-00000000000000000000";
const SNAPSHOT: &str = "/data/__cluster_metadata-0/snapshot";
const SNAPSHOT_COPY: &str = "/data/__cluster_metadata-0/snapshot-copy";
const META_PROPERTIES: &str = "/data/meta.properties";

fn config(more: &[(&str, &str)]) -> Arc<BrokerConfig> {
    Arc::new(BrokerConfig::of(&[&[("log.dirs", SimNode::DATA_DIR)][..], more].concat()))
}

fn fatal() -> FatalHandler {
    Arc::new(|reason: ExitReason, message: &str| exit_node(i32::from(reason.code()), message))
}

/// Returns helpers without threads.
fn helpers() -> ControllerHelpers {
    ControllerHelpers {
        lookups: NameLookups::new(Blocking::inline()),
        workers: Blocking::inline(),
        long_workers: Blocking::inline(),
    }
}

type Opened = (Rc<Controller>, ControllerHandle);

async fn start(rt: Runtime, config: Arc<BrokerConfig>, log_bytes_max: u64) -> Result<Opened, ControllerError> {
    let controller = Controller::open_with(rt, config, fatal(), helpers(), log_bytes_max).await?;
    let handle = controller.start().await?;
    Ok((controller, handle))
}

/// Returns the command that registers broker 1 with this port.
fn registration(port: u16) -> Command {
    let (id, host) = (BrokerId(1), "h".to_owned());
    Command::RegisterBroker { id, host, port, rack: None, served: None, member: None }
}

async fn open(rt: Runtime, log_bytes_max: u64) -> Result<Opened, ControllerError> {
    let (controller, handle) = start(rt, config(&[]), log_bytes_max).await?;
    // A topic needs a broker and a shard.
    if handle.image().brokers.is_empty() {
        handle.submit(registration(9)).await.expect("registers");
        handle.submit(Command::ChangeShards { broker: None, epoch: None, shards: 2 }).await.expect("places");
    }
    Ok((controller, handle))
}

/// Runs `task` as a task of the node and returns its result.
fn on_node<T: 'static>(world: &SimWorld, node: &SimNode, task: impl AsyncFnOnce(Runtime) -> T + 'static) -> T {
    let rt = node.runtime();
    let task = rt.clone().spawn(TaskGroup::Requests, "test", async move { task(rt).await });
    world.block_on(task)
}

fn create(name: &str) -> Command {
    let topic = NewTopic { name: name.into(), partitions: 3, replication_factor: 1, ..NewTopic::default() };
    Command::CreateTopics { topics: vec![topic], validate_only: false }
}

fn only(answer: Result<Outcome, CommandError>) -> Result<TopicOutcome, CommandError> {
    match answer? {
        Outcome::Topics(mut outcomes) => {
            let outcome = outcomes.pop().expect("one");
            outcome.result.clone().map(|_| outcome)
        }
        other => panic!("a topic's outcome, not {other:?}"),
    }
}

/// What a client knows about one topic: its id, or `None` if it does not exist.
type Known = Option<TopicId>;

/// The answers that clients got, stored outside of the node.
#[derive(Default)]
struct Oracle {
    answered: BTreeMap<String, Known>,
    /// Topics with an unanswered command, which may have taken effect or not.
    in_flight: BTreeSet<String>,
    /// The first ids of the allocated producer id blocks.
    blocks: Vec<i64>,
    answers: u64,
}

impl Oracle {
    /// Checks an image after a crash. The image also decides the outcome of unanswered commands.
    fn check(&mut self, seed: u64, image: &ClusterImage) {
        for name in std::mem::take(&mut self.in_flight) {
            self.answered.insert(name.clone(), image.topic(&name).map(|t| t.id));
        }
        for (name, known) in &self.answered {
            let there = image.topic(name);
            assert_eq!(there.map(|t| t.id), *known, "seed {seed}: topic {name} differs from the answer");
            assert!(there.is_none_or(|t| t.partitions.len() == 3), "seed {seed}: topic {name} is incomplete");
        }
        assert_eq!(
            image.topic_count(),
            self.answered.values().flatten().count(),
            "seed {seed}: there is a topic that no client has created"
        );
        if let Some(last) = self.blocks.last() {
            assert!(image.next_producer_id > *last, "seed {seed}: a block of ids could be allocated twice");
        }
    }
}

/// Runs a client that sends one command after another for topics of its own.
async fn client(number: usize, rng: SimRng, oracle: Rc<RefCell<Oracle>>, handle: ControllerHandle) {
    loop {
        if rng.one_in(6) {
            if let Ok(Outcome::ProducerIds(first)) = handle.submit(Command::AllocateProducerIds).await {
                let mut oracle = oracle.borrow_mut();
                assert!(!oracle.blocks.contains(&first), "a block of ids was allocated twice");
                oracle.blocks.push(first);
                oracle.blocks.sort_unstable();
            }
            continue;
        }
        let name = format!("client-{number}-{}", rng.below(12));
        let there = oracle.borrow().answered.get(&name).copied().flatten();
        let command = match there {
            Some(id) => Command::DeleteTopics { topics: vec![TopicRef::Id(id)] },
            None => create(&name),
        };
        oracle.borrow_mut().in_flight.insert(name.clone());
        let outcome = only(handle.submit(command).await).expect("the command is valid");
        let mut oracle = oracle.borrow_mut();
        oracle.in_flight.remove(&name);
        oracle.answered.insert(name, there.is_none().then_some(outcome.id));
        oracle.answers += 1;
    }
}

/// Opens the node, checks its metadata, and starts clients. The node may crash at any moment.
fn run_clients(rng: &SimRng, seed: u64, node: &SimNode, oracle: &Rc<RefCell<Oracle>>, opened: &Rc<Cell<bool>>) {
    let (rt, rng, oracle, opened) = (node.runtime(), rng.fork(), oracle.clone(), opened.clone());
    opened.set(false);
    rt.clone().spawn(TaskGroup::Requests, "open", async move {
        let (_controller, handle) = match open(rt.clone(), 64 << 10).await {
            Ok(opened) => opened,
            Err(e) => panic!("seed {seed}: the metadata cannot be opened after a crash: {e}"),
        };
        oracle.borrow_mut().check(seed, &handle.image());
        opened.set(true);
        for number in 0..4 {
            let task = client(number, rng.fork(), oracle.clone(), handle.clone());
            rt.spawn(TaskGroup::Requests, "client", task);
        }
    });
}

fn survives(seed: u64, kind: CrashKind) -> (u64, bool) {
    let world = SimWorld::new(seed, SimOptions::default());
    let (node, rng) = (world.node("n"), world.rng());
    let oracle = Rc::new(RefCell::new(Oracle::default()));
    let opened = Rc::new(Cell::new(false));
    for _ in 0..8 {
        run_clients(&rng, seed, &node, &oracle, &opened);
        // Some crashes happen before the metadata is open.
        world.run_for(Duration::from_micros(rng.below(60_000)));
        node.crash_by(kind);
        node.restart();
    }
    run_clients(&rng, seed, &node, &oracle, &opened);
    for _ in 0..1000 {
        if opened.get() {
            break;
        }
        world.run_for(Duration::from_millis(1));
    }
    assert!(opened.get(), "seed {seed}: not open after a second");
    let answers = oracle.borrow().answers;
    (answers, node.file_contents(SNAPSHOT).is_some())
}

#[test]
fn answered_changes_survive_any_crash() {
    let (mut answers, mut snapshots) = (0, 0);
    let runs = run_seeds(5, |seed| {
        let kind = if seed % 3 == 0 { CrashKind::Kill } else { CrashKind::PowerLoss };
        let (more, snapshot) = survives(seed, kind);
        answers += more;
        snapshots += u64::from(snapshot);
    });
    assert!(
        runs.len() < 40 || answers > 800 && snapshots > 12,
        "too few answers or snapshots for a useful test: {answers}, {snapshots}"
    );
}

#[test]
fn waiting_commands_are_committed_together() {
    let world = SimWorld::new(1, SimOptions::default());
    let node = world.node("n");
    let image = on_node(&world, &node, async |rt| {
        let (_controller, handle) = open(rt, LOG_BYTES_MAX).await.expect("opens");
        let all = (0..3000).map(|n| {
            let handle = handle.clone();
            async move { only(handle.submit(create(&format!("t{n}"))).await).expect("created") }
        });
        join_all(all).await;
        handle.image()
    });
    assert_eq!((image.topic_count(), image.shards), (3000, 2));
    let log = replay(&node.file_contents(LOG).expect("the file exists").into()).expect("whole");
    assert!(log.next_sequence < 16, "{} groups", log.next_sequence);
}

/// Other nodes get each entry in one message.
#[test]
fn an_entry_takes_a_limited_size_of_commands() {
    let world = SimWorld::new(1, SimOptions::default());
    let node = world.node("n");
    on_node(&world, &node, async |rt| {
        let (_controller, handle) = open(rt, 64 << 20).await.expect("opens");
        let register = |id: i32| {
            let (id, host) = (BrokerId(id), "x".repeat(1 << 20));
            handle.submit(Command::RegisterBroker { id, host, port: 9, rack: None, served: None, member: None })
        };
        let done = join_all((2..12).map(register)).await;
        assert!(done.iter().all(|done| *done == Ok(Outcome::Broker(Ok(())))), "{} answers", done.len());
        assert_eq!(handle.image().brokers.len(), 11);
    });
    let log = replay(&node.file_contents(LOG).expect("the file exists").into()).expect("whole");
    let largest = log.entries.iter().map(|entry| entry.data.len()).max();
    assert!(largest.is_some_and(|bytes| (1 << 20..6 << 20).contains(&bytes)), "{largest:?}");
}

#[test]
fn a_full_disk_gives_an_error_and_changes_nothing() {
    let world = SimWorld::new(2, SimOptions::default());
    let node = world.node("n");
    let before = on_node(&world, &node, async |rt| {
        let (controller, handle) = open(rt, LOG_BYTES_MAX).await.expect("opens");
        only(handle.submit(create("before")).await).expect("created");
        controller.shutdown().await;
        handle.image().topic_count()
    });
    let used: u64 = node.files().iter().map(|(_, len)| len.next_multiple_of(4096)).sum();
    node.set_disk_capacity(Some(used + 100_000));
    let made = on_node(&world, &node, async move |rt| {
        let (_controller, handle) = open(rt, LOG_BYTES_MAX).await.expect("opens");
        assert_eq!(handle.image().topic_count(), before);
        let mut made = 0;
        loop {
            match only(handle.submit(create(&format!("t{made}"))).await) {
                Ok(_) => made += 1,
                Err(e) => {
                    assert_eq!(e.code, ErrorCode::KafkaStorageError);
                    assert!(made > 10 && handle.image().topic(&format!("t{made}")).is_none());
                    return made;
                }
            }
        }
    });
    // The node starts on the full disk, and accepts changes again once there is room.
    node.crash();
    node.restart();
    let node_again = node.clone();
    on_node(&world, &node, async move |rt| {
        let (_controller, handle) = open(rt, LOG_BYTES_MAX).await.expect("opens on a full disk");
        assert_eq!(handle.image().topic_count(), made + 1);
        // The refused write may have enlarged the log, so some changes may succeed.
        let mut more = 0;
        let refused = loop {
            match only(handle.submit(create(&format!("more{more}"))).await) {
                Ok(_) => more += 1,
                Err(refused) => break refused,
            }
        };
        assert_eq!(refused.code, ErrorCode::KafkaStorageError);
        handle.submit(registration(10)).await.expect("a start must register its broker");
        assert_eq!(handle.image().brokers[&BrokerId(1)].port, 10);
        // A member of a cluster serves from its first heartbeat on.
        let (id, host, member) = (BrokerId(2), "h".to_owned(), Some(coreline_cluster::controller::Member::default()));
        let joining = Command::RegisterBroker { id, host, port: 11, rack: None, served: None, member };
        handle.submit(joining).await.expect("a start must register its broker");
        let epoch = handle.image().brokers[&id].epoch;
        let serves = Command::Heartbeat { id, epoch, serves: true, disk: Default::default() };
        handle.submit(serves).await.expect("a start must let clients in");
        assert!(handle.image().is_active(id));
        node_again.set_disk_capacity(None);
        only(handle.submit(create("again")).await).expect("there is room");
    });
}

fn lower_retention(topic: &str, ms: u32) -> Command {
    let operations = vec![("retention.ms".to_owned(), AlterOperation::Set, Some(ms.to_string()))];
    let changes = vec![ConfigChange { resource: ResourceRef::Topic(topic.to_owned()), operations, replace: false }];
    Command::AlterConfigs { changes, validate_only: false }
}

/// Others ask for something new at the same time, and are refused.
#[test]
fn changes_that_make_room_work_on_a_full_disk() {
    let world = SimWorld::new(8, SimOptions::default());
    let node = world.node("n");
    let disk = node.clone();
    on_node(&world, &node, async move |rt| {
        let (_controller, handle) = open(rt, LOG_BYTES_MAX).await.expect("opens");
        only(handle.submit(create("t")).await).expect("created");
        let used: u64 = disk.files().iter().map(|(_, len)| len.next_multiple_of(4096)).sum();
        disk.set_disk_capacity(Some(used));
        while handle.submit(Command::AllocateProducerIds).await.is_ok() {}
        for n in 0..10 {
            let lower = handle.submit(lower_retention("t", n));
            let (allocated, lowered) = join(handle.submit(Command::AllocateProducerIds), lower).await;
            assert_eq!(allocated.map_err(|error| error.code), Err(ErrorCode::KafkaStorageError), "change {n}");
            assert_eq!(lowered, Ok(Outcome::Configs(vec![Ok(())])), "change {n}");
        }
        let delete = Command::DeleteTopics { topics: vec![TopicRef::Name("t".to_owned())] };
        only(handle.submit(delete).await).expect("deleted");
    });
}

#[test]
fn a_failed_flush_ends_the_process() {
    let world = SimWorld::new(3, SimOptions::default());
    let node = world.node("n");
    let rt = node.runtime();
    let faulty = node.clone();
    rt.clone().spawn(TaskGroup::Requests, "test", async move {
        let (_controller, handle) = open(rt.clone(), LOG_BYTES_MAX).await.expect("opens");
        only(handle.submit(create("a")).await).expect("created");
        faulty.disk_faults(|f| f.fail_next(DiskOp::Sync, "log-"));
        let answer = handle.submit(create("b")).await;
        panic!("answered although the flush has failed: {answer:?}");
    });
    world.run_for(Duration::from_secs(1));
    let exit = node.exited().expect("the process has ended");
    assert_eq!(exit.code, i32::from(ExitReason::MetadataFailed.code()));
}

#[test]
fn a_stop_answers_earlier_commands() {
    let world = SimWorld::new(4, SimOptions::default());
    let node = world.node("n");
    on_node(&world, &node, async |rt: Runtime| {
        let (controller, handle) = open(rt.clone(), LOG_BYTES_MAX).await.expect("opens");
        let asked = handle.clone();
        let early = rt.spawn(TaskGroup::Requests, "early", async move { only(asked.submit(create("a")).await) });
        rt.sleep(Duration::from_micros(1)).await;
        controller.shutdown().await;
        early.await.expect("the command came before the stop");
        let late = only(handle.submit(create("b")).await).expect_err("stopping");
        assert_eq!(late.code, ErrorCode::NotController);
    });
}

/// Otherwise SIGTERM would never end the process.
#[test]
fn a_stop_does_not_wait_for_a_disk_that_never_answers() {
    for has_command in [false, true] {
        let world = SimWorld::new(9, SimOptions::default());
        let node = world.node("n");
        let (rt, disk) = (node.runtime(), node.clone());
        let stopped = Rc::new(Cell::new(false));
        let has_stopped = Rc::clone(&stopped);
        rt.clone().spawn(TaskGroup::Requests, "test", async move {
            let (controller, handle) = open(rt.clone(), LOG_BYTES_MAX).await.expect("opens");
            disk.disk_faults(|faults| faults.stuck(DiskOp::Write, "/log-"));
            if has_command {
                rt.spawn(TaskGroup::Requests, "command", async move { drop(handle.submit(create("a")).await) });
                rt.sleep(Duration::from_micros(1)).await;
            }
            controller.shutdown().await;
            has_stopped.set(true);
        });
        world.run_for(Duration::from_secs(10));
        assert!(stopped.get(), "with a command: {has_command}");
    }
}

/// So the sender need not wait, and its client is told what to do.
#[test]
fn messages_and_commands_of_newer_versions_are_refused_by_name() {
    let world = SimWorld::new(8, SimOptions::default());
    let node = world.node("n");
    on_node(&world, &node, async |rt| {
        let (controller, handle) = open(rt, LOG_BYTES_MAX).await.expect("opens");
        let (cluster_id, ticket) = (handle.image().cluster_id.clone(), Ticket::default());
        let submit = serde_json::json!({ "cluster_id": cluster_id, "command": { "Later": {} }, "ticket": ticket });
        for message in [serde_json::json!({ "Submit": submit }), serde_json::json!({ "Later": {} })] {
            let answer = controller.answer(node_messages::encode(&message, &[])).await.expect("an answer");
            let (answer, _) = node_messages::decode::<NodeResponse>(answer).expect("ours");
            let NodeResponse::Refused(error) = &answer else { panic!("{message}: {answer:?}") };
            assert_eq!(error.code, ErrorCode::UnsupportedVersion);
            assert!(error.message.contains("node 1 runs Coreline ") && error.message.contains("upgrade"), "{error}");
        }
        assert!(controller.answer(Bytes::from_static(b"\0\0\0\x01{")).await.is_err(), "it is no message");
    });
}

/// Creates a data directory with a snapshot and a log of several groups, changes it, and returns the error of the next start.
fn refused(change: impl Fn(&SimNode), settings: &[(&str, &str)], log_bytes_max: u64) -> String {
    let world = SimWorld::new(5, SimOptions::default());
    let node = world.node("n");
    on_node(&world, &node, async move |rt| {
        let (controller, handle) = open(rt, log_bytes_max).await.expect("opens");
        for n in 0..20 {
            only(handle.submit(create(&format!("t{n}"))).await).expect("created");
        }
        controller.shutdown().await;
    });
    change(&node);
    let config = config(settings);
    on_node(&world, &node, async move |rt| {
        let opened = start(rt, config, LOG_BYTES_MAX).await;
        opened.map(|_| "opened").expect_err("the start must fail").to_string()
    })
}

/// Changes the snapshot and its copy.
fn snapshots(change: &dyn Fn(&SimNode, &'static str)) -> impl Fn(&SimNode) {
    move |node| [SNAPSHOT, SNAPSHOT_COPY].into_iter().for_each(|path| change(node, path))
}

fn flip(path: &str, at: u64) -> impl Fn(&SimNode) {
    move |node| assert!(node.flip_bit(path, at..at + 1), "{path} exists")
}

#[test]
fn damaged_files_are_named_and_never_treated_as_empty() {
    let remove = |path: &'static str| move |node: &SimNode| assert!(node.remove_path(path), "{path} exists");
    let snapshot_log = |node: &SimNode| {
        let logs = node.files().into_iter().map(|(path, _)| path).filter(|p| p.to_string_lossy().contains("/log-"));
        logs.for_each(|path| assert!(node.remove_path(path)));
    };
    let whole = LOG_BYTES_MAX;
    let small = 32 << 10;
    let last_change = |node: &SimNode| {
        let log = node.file_contents(LOG).expect("the file exists");
        let name = log.windows(3).rposition(|bytes| bytes == b"t19").expect("the last topic") as u64;
        assert!(node.flip_bit(LOG, name..name + 1));
    };
    let command = "coreline log salvage /data/__cluster_metadata-0";
    let unreadable = |node: &SimNode| node.disk_faults(|f| f.fail_every(DiskOp::Read, "-0/snapshot"));
    let emptied = |contents: &'static [u8]| {
        move |node: &SimNode| {
            let log = node.files().into_iter().find(|(path, _)| path.to_string_lossy().contains("/log-"));
            node.put_file(log.expect("the log after the snapshot").0, contents);
        }
    };
    let cut = |len: usize| move |node: &SimNode| node.put_file(LOG, &node.file_contents(LOG).expect("the log")[..len]);
    let cases: [(String, &[&str]); 14] = [
        (refused(cut(3 * 4096), &[], whole), &["truncated at byte 12288", "truncate -s +1M"]),
        (refused(cut(4096 + 21), &[], whole), &["truncated at byte 4117"]),
        (
            refused(flip(LOG, 3 * 4096 + 40), &[], whole),
            &["log-00000000000000000000", "corrupt at byte 12288", command],
        ),
        (
            refused(last_change, &[], whole),
            &["corrupt at byte", "is intact", "Lost: the metadata changes numbered", command],
        ),
        (refused(flip(LOG, 10), &[], whole), &["corrupt at byte 0", "byte 4096 is intact"]),
        (refused(snapshots(&|node, path| flip(path, 50)(node)), &[], small), &["snapshot", "checksum"]),
        (refused(unreadable, &[], small), &["snapshot: cannot be read", "restore it from a backup"]),
        (
            refused(snapshots(&|node, path| remove(path)(node)), &[], small),
            &["log-00000000000000000000: missing", "exists"],
        ),
        (refused(snapshot_log, &[], small), &["missing", "snapshot exists", command]),
        (refused(emptied(&[]), &[], small), &["empty, but", "snapshot exists", command]),
        (refused(emptied(&[0; 8192]), &[], small), &["empty, but", "snapshot exists", command]),
        (refused(remove("/data/__cluster_metadata-0"), &[], whole), &["meta.properties", "metadata log is empty"]),
        (refused(|_| {}, &[("node.id", "7")], whole), &["node.id is 1", "node.id=7"]),
        (
            refused(|n| n.put_file(META_PROPERTIES, b"version=1\nnode.id=1\ncluster.id=x\n"), &[], whole),
            &["cluster.id is x", "the metadata log has"],
        ),
    ];
    for (error, words) in cases {
        for word in words {
            assert!(error.contains(word), "{error:?} does not say {word:?}");
        }
    }
}

#[test]
fn a_lost_meta_properties_is_written_again() {
    let world = SimWorld::new(6, SimOptions::default());
    let node = world.node("n");
    let first = on_node(&world, &node, async |rt| open(rt, LOG_BYTES_MAX).await.expect("opens").1.image());
    assert_eq!(first.cluster_id.len(), 22);
    assert!(node.remove_path(META_PROPERTIES));
    node.crash();
    node.restart();
    let again = on_node(&world, &node, async |rt| open(rt, LOG_BYTES_MAX).await.expect("opens").1.image());
    assert_eq!(again.cluster_id, first.cluster_id);
    let text = String::from_utf8(node.file_contents(META_PROPERTIES).expect("the file exists")).expect("text");
    assert!(text.contains(&format!("node.id=1\ncluster.id={}\n", first.cluster_id)), "{text}");
}

#[test]
fn the_term_grows_with_each_start_and_the_directory_keeps_its_id() {
    let world = SimWorld::new(7, SimOptions::default());
    let node = world.node("n");
    let start = || {
        on_node(&world, &node, async |rt: Runtime| {
            let (_controller, handle) = open(rt.clone(), LOG_BYTES_MAX).await.expect("opens");
            (handle.image().term, meta_properties::directory_id(&rt, &config(&[])).await)
        })
    };
    let (first_term, first_id) = start();
    node.crash();
    node.restart();
    let (term, id) = start();
    assert!(0 < first_term && first_term < term, "{first_term}, then {term}");
    assert!(first_id.is_some() && id == first_id, "{first_id:?}, then {id:?}");
}

#[test]
fn delegation_tokens_that_have_ended_are_removed() {
    use coreline_cluster::controller::commands::SecurityCommand;
    use coreline_security::Principal;
    use coreline_security::delegation_token::TokenRequest;
    let world = SimWorld::new(1, SimOptions::default());
    on_node(&world, &world.node("n"), async |rt| {
        let settings = [("delegation.token.secret.key", "k"), ("delegation.token.expiry.check.interval.ms", "1000")];
        let config = config(&settings);
        let (_controller, handle) = start(rt.clone(), Arc::clone(&config), 1 << 20).await.expect("starts");
        for (id, lifetime_ms) in [("short", 500), ("long", 60_000)] {
            let alice = Principal::user("alice");
            let request = TokenRequest { owner: alice.clone(), requester: alice, renewers: Vec::new(), lifetime_ms };
            let token = config.tokens().expect("a key").create(id.to_owned(), request, rt.wall_ms());
            let stored = handle.submit(Command::Security(SecurityCommand::StoreToken(token))).await;
            assert_eq!(stored, Ok(Outcome::Items(vec![Ok(())])));
        }
        rt.sleep(Duration::from_millis(1500)).await;
        assert_eq!(handle.image().security.tokens.iter().map(|(id, _)| id).collect::<Vec<_>>(), ["long"]);
    });
}
