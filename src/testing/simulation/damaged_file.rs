//! One file of a stopped server gets a flipped bit, is truncated, or is removed, after a shutdown or after a crash. Its kind is
//! chosen from the files that the server has, outside of the directories of other partitions than the one that is checked.
//!
//! - The server serves the committed records of that partition right and without a gap, or it refuses them or exits.
//! - If it leads the partition, it tells the old log start offset, and no end before the old one.
//! - The other replicas serve all records, also after the damaged one has led them.

use crate::auditor::{EARLIEST, LATEST};
use crate::broker::{DATA_DIR, Host, Hosts};
use crate::client::{Connection, Lost};
use crate::groups::text;
use crate::lost_files::refuses_to_start;
use crate::nemesis::{DISK_EXITS, ms};
use crate::producer::REQUEST_TIMEOUT;
use crate::racks;
use crate::replicas::{self, Batches, CONSUMER, Partition};
use crate::run::{Stage, set_up};
use crate::scenario::{Scenario, pick};
use crate::side_topic::{self, Log, Records, Writer};
use crate::small_cluster::{lost, scenario, with_seeded_cluster};
use crate::topics::ServerNumber;
use crate::unclean_transactions::Transaction;
use crate::world::{World, fail, server_name};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::log::batch;
use coreline_formats::protocol::topic_name::BROKER_ENTRIES;
use coreline_io::sim::{SimRng, run_seeds};
use coreline_node::exit_codes::ExitReason;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{ElectLeadersRequest, FetchRequest, TopicName};
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

pub(crate) const TOPIC: &str = "damaged";
const WHO: &str = "reader";
/// The time that the damaged server gets to serve all records as their leader.
const OBSERVED_FOR: Duration = Duration::from_secs(10);
/// A key that no other record has.
const UNCHECKED: u32 = 1000;

/// The error code of a response. `None` without a response, or without records in it.
type Refusal = Option<ErrorCode>;

fn unanswered(_: Lost) -> Refusal {
    None
}

pub(crate) async fn run(world: &Rc<World>, hosts: &mut Hosts) {
    let rng = world.rng();
    let expected = Expected::write(world, hosts, rng.one_in(2)).await;
    let at = expected.at();
    end(world, hosts, at, rng.one_in(2)).await;
    let kinds = Vec::from_iter(files_by_kind(&hosts.all[at]).into_values());
    damage(world, &hosts.all[at], &kinds[rng.index(kinds.len())], &rng);
    expected.check_damaged(world, hosts).await;

    hosts.all[at].crash_for(false, Duration::ZERO);
    hosts.all[at].stay_down();
    for other in expected.partition.replicas.iter().copied().filter(|other| *other != at) {
        let read = async || expected.read(world, other).await.map_err(|refusal| format!("{refusal:?}"));
        hosts.until(&format!("{} serves all records of {TOPIC}", server_name(other)), read).await;
    }
}

/// Ends the process of a server, which stays down. Sometimes the others crash then, and start again at once.
async fn end(world: &World, hosts: &mut Hosts, at: ServerNumber, crashes: bool) {
    let rng = world.rng();
    let (power, with_others) = (!world.scenario.written && rng.one_in(2), rng.one_in(2));
    world.fault(&format!("{} ends; by a crash: {crashes}, power: {power}, all: {with_others}", server_name(at)));
    if crashes {
        hosts.all[at].crash_for(power, Duration::ZERO);
    } else {
        hosts.all[at].stop().await;
    }
    hosts.all[at].stay_down();
    for other in hosts.all.iter_mut().filter(|host| with_others && host.server != at) {
        other.crash_for(power, ms(1));
    }
}

/// Returns the files of a server by their kind, which is their path in a log directory without its digits.
fn files_by_kind(host: &Host) -> BTreeMap<String, Vec<PathBuf>> {
    let kind_of = |path: &Path| {
        let name = host.other_dirs().chain([DATA_DIR]).find_map(|dir| path.strip_prefix(dir).ok())?.to_str()?;
        let is_checked = |directory: &str| directory == format!("{TOPIC}-0") || BROKER_ENTRIES.contains(&directory);
        let is_wanted = name.split_once('/').is_none_or(|(directory, _)| is_checked(directory));
        is_wanted.then(|| name.replace(|c: char| c.is_ascii_digit(), ""))
    };
    let mut kinds: BTreeMap<String, Vec<PathBuf>> = BTreeMap::new();
    for (path, _) in host.node().files() {
        if let Some(kind) = kind_of(&path) {
            kinds.entry(kind).or_default().push(path);
        }
    }
    kinds
}

/// Damages one of some files. It has data, if any of them has.
fn damage(world: &World, host: &Host, paths: &[PathBuf], rng: &SimRng) {
    let contents = |path: &Path| host.node().file_contents(path).expect("it was listed");
    // Many files end with zeros that hold no data.
    let used = |path: &Path| contents(path).iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    let all = Vec::from_iter(paths.iter().map(|path| (path.as_path(), used(path))));
    let with_data = Vec::from_iter(all.iter().copied().filter(|(_, used)| *used > 0));
    let (path, used) = pick(rng, if with_data.is_empty() { &all } else { &with_data });
    let what = if used == 0 || rng.one_in(3) {
        host.node().remove_path(path);
        "is removed".to_owned()
    } else {
        // Headers and the newest data are at the two ends.
        let near = rng.index(used.min(100));
        let (at, mut bytes) = (pick(rng, &[near, used - 1 - near, rng.index(used)]), contents(path));
        let what = if rng.one_in(2) {
            bytes.truncate(at);
            format!("is truncated from {used} to {at} bytes")
        } else {
            bytes[at] ^= 1 << rng.below(8);
            format!("has a flipped bit in byte {at} of {used}")
        };
        host.node().put_file(path, &bytes);
        what
    };
    world.fault(&format!("on {}, {} {what}", host.name(), path.display()));
}

/// The partition that is checked, with its committed records from before the damage.
struct Expected {
    partition: Partition,
    log: Log,
    is_compacted: bool,
}

impl Expected {
    /// Fills the partition, so that it has files of all kinds from before the last shutdown, and newer ones.
    async fn write(world: &Rc<World>, hosts: &mut Hosts, is_compacted: bool) -> Self {
        let settings = [
            ("cleanup.policy", if is_compacted { "compact,delete" } else { "delete" }),
            ("min.cleanable.dirty.ratio", "0"),
            ("segment.ms", "100"),
            ("index.interval.bytes", "100"),
            // Without a sync, no later write proves that an earlier one was whole.
            ("coreline.durability", "durable"),
        ];
        hosts.until(TOPIC, async || side_topic::create(world, TOPIC, world.replicas(), &settings).await).await;
        let mut writer = Writer::new(world, TOPIC);
        hosts.until("write a record", async || writer.send(0, Some(b"deleted")).await).await;
        let start = hosts.until("write a record", async || writer.send(1, Some(b"first")).await).await;
        write_segments(world, hosts, &mut writer, 2..10).await;
        hosts.until("delete a record", async || side_topic::delete_records(world, TOPIC, start).await).await;
        // The cleaner runs.
        hosts.pass(ms(500)).await;
        hosts.restart_all(None).await;
        hosts.wait_until_ready().await;
        write_segments(world, hosts, &mut writer, 10..18).await;

        let read = async || {
            let partition = side_topic::in_sync(world, TOPIC).await?;
            let connection =
                Connection::open_to(world, WHO, partition.leader.ok_or("no leader")?).await.map_err(lost)?;
            let refused = |refusal: Refusal| format!("{refusal:?}");
            let Range { start, end } = range(&connection, &partition).await.map_err(refused)?;
            let (mut records, mut next) = (Records::new(), start);
            while next < end {
                let (more, to) = fetch(&connection, next).await.map_err(refused)?;
                records.extend(more);
                next = to;
            }
            Ok(Self { partition, log: Log { start, end, records }, is_compacted })
        };
        let expected = hosts.until("read the records", read).await;
        // After a crash, corruption of the very last write cannot be told from a torn write, in the metadata log as in the journal.
        hosts
            .until("change a setting", async || racks::set(world, Some(TOPIC), "max.message.bytes", "99999").await)
            .await;
        hosts.until("write a record", async || writer.send(UNCHECKED, Some(b"last")).await).await;
        if !world.is_cluster() && world.scenario.direct_bytes_min == 1 {
            // That was a direct write, too. The journal records their ends within a second.
            hosts.pass(ms(2_000)).await;
        }
        expected
    }

    /// Returns the server to damage. It is the preferred leader, so that it can be made to lead again.
    fn at(&self) -> ServerNumber {
        self.partition.replicas[0]
    }

    /// Starts the damaged server, and reads from it until it has exited or has served all records as their leader. A single server
    /// may refuse them instead. In a cluster, a repair may take longer than this waits.
    async fn check_damaged(&self, world: &World, hosts: &mut Hosts) {
        let at = self.at();
        hosts.all[at].may_exit_with = DISK_EXITS.to_vec();
        hosts.all[at].keeps_offline_disks = true;
        if refuses_to_start(hosts, at, vec![ExitReason::Configuration]).await {
            return;
        }
        hosts.all[at].stay_down();
        let until = world.handle.now().plus(OBSERVED_FOR);
        while hosts.all[at].is_running() {
            let (served, leads) = (self.read(world, at).await, self.check_range(world, at).await);
            let Err(refusal) = served.and(leads) else { break };
            if world.is_cluster() {
                elect_preferred_leaders(world).await;
            } else if refusal == Some(ErrorCode::KafkaStorageError)
                || side_topic::find(world, TOPIC).await.is_ok_and(|found| found.leader.is_none())
            {
                break;
            }
            hosts.pass(ms(250)).await;
            if world.handle.now() >= until {
                if !world.is_cluster() && hosts.all[at].is_running() {
                    fail(format!("{} neither serves {TOPIC} nor says that it cannot: {refusal:?}", server_name(at)));
                }
                break;
            }
        }
        if world.is_cluster() {
            // The other replicas compare their logs with that of a new leader.
            hosts.pass(ms(500)).await;
        }
    }

    /// Fails the run if a server leads the partition, and tells consumers of another start or an earlier end.
    async fn check_range(&self, world: &World, server: ServerNumber) -> Result<(), Refusal> {
        let connection = Connection::open_to(world, WHO, server).await.map_err(unanswered)?;
        let (told, Log { start, end, .. }) = (range(&connection, &self.partition).await?, &self.log);
        if told.start != *start || told.end < *end {
            fail(format!("{} says that {TOPIC} has {told:?} instead of {start}..{end}", server_name(server)));
        }
        Ok(())
    }

    /// Reads all records from a server. Fails the run if it serves a wrong one, or skips one.
    async fn read(&self, world: &World, server: ServerNumber) -> Result<(), Refusal> {
        let connection = Connection::open_to(world, WHO, server).await.map_err(unanswered)?;
        let mut next = self.log.start;
        while next < self.log.end {
            let (served, to) = fetch(&connection, next).await?;
            if let Err(what) = self.compare(&served, next..to) {
                fail(format!("{TOPIC} on {}, from offset {next}: {what}", server_name(server)));
            }
            next = to;
        }
        Ok(())
    }

    /// Checks the records of a response that takes a consumer through these offsets.
    fn compare(&self, served: &Records, offsets: Range<i64>) -> Result<(), String> {
        let newest = side_topic::values(&self.log.records);
        // Each replica compacts in its own time.
        let is_replaced = |offset: i64, key: &[u8]| self.is_compacted && newest.get(key).is_some_and(|at| *at > offset);
        for (offset, record) in served.range(..self.log.end) {
            let is_right = match self.log.records.get(offset) {
                Some(known) => known == record,
                None => *offset >= self.log.start && is_replaced(*offset, &record.0),
            };
            if !is_right {
                return Err(format!("offset {offset} has a wrong record, with the key {:?}", record.0));
            }
        }
        for (offset, (key, _)) in self.log.records.range(offsets) {
            if !served.contains_key(offset) && !is_replaced(*offset, key) {
                return Err(format!("offset {offset} is skipped"));
            }
        }
        Ok(())
    }
}

/// Writes a few segments, with an aborted transaction, and with a batch that some scenarios write directly. Records with even numbers
/// replace each other.
async fn write_segments(world: &World, hosts: &mut Hosts, writer: &mut Writer, numbers: Range<u32>) {
    for number in numbers {
        if number % 8 == 7 {
            let begin = async || Transaction::begin(world, 100 + number as usize, 60_000).await;
            let transaction = hosts.until("begin a transaction", begin).await;
            hosts.until("write in a transaction", async || transaction.write(world, TOPIC).await).await;
            hosts.until("abort a transaction", async || transaction.end(world, false).await).await;
        }
        let key = if number.is_multiple_of(2) { 0 } else { number };
        let value = vec![number as u8; if number % 8 == 5 { 7000 } else { 200 }];
        hosts.until("write a record", async || writer.send(key, Some(&value[..])).await).await;
        hosts.pass(ms(40)).await;
    }
}

/// Returns the log start offset and the high watermark that a leader tells consumers.
async fn range(connection: &Connection, partition: &Partition) -> Result<Range<i64>, Refusal> {
    let ask = async |time| replicas::offset_for(CONSUMER, connection, partition, time).await.unwrap_or(Err(None));
    Ok(ask(EARLIEST).await?..ask(LATEST).await?)
}

/// Fetches once, as a consumer with `read_committed`. Returns the records, and the next offset. Each transaction has a producer of
/// its own.
async fn fetch(connection: &Connection, from: i64) -> Result<(Records, i64), Refusal> {
    let wanted = FetchPartition::default().with_fetch_offset(from).with_partition_max_bytes(1 << 20);
    let wanted = wanted.with_current_leader_epoch(-1);
    let topic = FetchTopic::default().with_topic(TopicName(text(TOPIC))).with_partitions(vec![wanted]);
    let request = FetchRequest::default().with_max_bytes(1 << 20).with_session_epoch(-1).with_isolation_level(1);
    let response = connection.call(12, &request.with_topics(vec![topic]), REQUEST_TIMEOUT).await.map_err(unanswered)?;
    let found = &response.responses[0].partitions[0];
    if found.error_code != 0 {
        return Err(ErrorCode::from_code(found.error_code));
    }
    let (all, mut committed, mut next) = (found.records.clone().unwrap_or_default(), Batches::new(), from);
    for parsed in batch::batches(&all) {
        let checked =
            parsed.and_then(|(header, at)| batch::check_crc(&header, &all[at.clone()]).map(|()| (header, at)));
        let (header, at) =
            checked.unwrap_or_else(|error| fail(format!("{connection:?}: after offset {next}: {error}")));
        let mut aborted = found.aborted_transactions.iter().flatten();
        if !aborted.any(|it| it.producer_id.0 == header.producer_id.0 && it.first_offset <= header.base_offset.0) {
            committed.insert(header.base_offset.0, all.slice(at));
        }
        next = next.max(header.next_offset().0);
    }
    if next == from { Err(None) } else { Ok((side_topic::records(&committed), next)) }
}

/// The election fails for a replica that is not in sync.
async fn elect_preferred_leaders(world: &World) {
    let request = ElectLeadersRequest::default().with_topic_partitions(None).with_timeout_ms(1000);
    if let Ok(connection) = Connection::open(world, "admin").await {
        let _ = connection.call(2, &request, REQUEST_TIMEOUT).await;
    }
}

/// Each 4 seeds in a row have a shutdown and a crash, with and without compaction.
#[test]
fn a_single_node_serves_right_or_refuses_whichever_kind_of_file_is_damaged() {
    run_seeds(4, |seed| {
        // A failure shows the trace, whose last fault is the damage.
        let Stage { sim, world, client: _ } = set_up(seed, Scenario { cluster: None, shards: 1, ..scenario() }, true);
        let (hosts, rng) = (&mut Hosts::new(&world), sim.rng());
        sim.block_on(async {
            hosts.wait_until_ready().await;
            let expected = Expected::write(&world, hosts, seed % 4 >= 2).await;
            end(&world, hosts, 0, seed % 2 == 1).await;
            let (whole, kinds) = (hosts.all[0].copy_files(DATA_DIR), files_by_kind(&hosts.all[0]));
            for ending in [".log", ".index", "log-start-offset-checkpoint", ".journal", "meta.properties"] {
                assert!(kinds.keys().any(|kind| kind.ends_with(ending)), "no {ending} in {:?}", kinds.keys());
            }
            for paths in kinds.values() {
                hosts.all[0].replace_files(&whole);
                damage(&world, &hosts.all[0], paths, &rng);
                expected.check_damaged(&world, hosts).await;
                hosts.all[0].crash_for(false, Duration::ZERO);
            }
        });
    });
}

#[test]
fn the_other_replicas_of_a_damaged_one_lose_nothing() {
    run_seeds(2, |seed| {
        with_seeded_cluster(seed, scenario(), &[], async |cluster| run(&cluster.world, &mut cluster.hosts).await);
    });
}
