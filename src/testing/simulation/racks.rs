//! What seeds with racks have: outages of whole racks, the settings about racks, and a topic with `min.insync.racks=2`. At
//! each acknowledgement in that topic, the record is searched for in the files of the servers.

use crate::client::Connection;
use crate::groups::text;
use crate::producer::REQUEST_TIMEOUT;
use crate::scenario::{Fault, Scenario, pick};
use crate::side_topic::{self, Writer};
use crate::small_cluster::lost;
use crate::topics::ServerNumber;
use crate::world::{World, fail};
use coreline_io::sim::SimRng;
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;

pub(crate) const TOPIC: &str = "spread";
pub(crate) const MIN_RACKS: &str = "min.insync.racks";
const PROMISED: usize = 2;
/// Makes the generator of a seed differ from the one for its other choices.
const OWN: u64 = 0x7261_636b;
/// Files are looked at once in so many bytes. A value is long enough to be met, also if it is stored in two parts.
const STRIDE: usize = 256;
const MARK_BYTES: usize = 8;
const VALUE_BYTES: usize = 3 * STRIDE;

/// Adds to a seed whose servers have racks what depends on them.
pub(crate) fn choose(seed: u64, mut scenario: Scenario) -> Scenario {
    if scenario.features.racks == 0 {
        return scenario;
    }
    let (rng, is_replicated) = (SimRng::new(seed ^ OWN), scenario.replication().is_some());
    let features = &mut scenario.features;
    features.promises_racks = is_replicated && features.has_extras;
    features.prefers_latency = rng.one_in(3);
    features.leader_racks = rng.one_in(2).then(|| pick(&rng, &["rack-0", "rack-1", "nowhere,rack-2,rack-1"]));
    for _ in 0..rng.below(3) {
        let fault = if rng.one_in(2) { Fault::RackCrash } else { Fault::RackCutOff };
        scenario.add_fault(&rng, fault);
    }
    // With 2 sites, the manual advises 2 replicas in each.
    if let Some(plan) = scenario.cluster.as_mut().filter(|_| scenario.features.racks == 2)
        && plan.servers.iter().filter(|server| server.role.is_broker()).count() >= 4
        && let Some(replication) = &mut plan.replication
    {
        replication.factor = 4;
    }
    scenario
}

/// Returns the bytes that are repeated in the value of the record with this number, and occur nowhere else.
fn mark(number: u32) -> [u8; MARK_BYTES] {
    (0xa5c3_e799_0000_0000 | u64::from(number)).to_be_bytes()
}

/// Returns true if the record with this number is in a journal or a segment of a server.
fn stores(world: &World, server: ServerNumber, number: u32) -> bool {
    let (machine, twice) = (&world.servers[server].machine, mark(number).repeat(2));
    let is_mark = |bytes: &[u8]| bytes.contains(&twice[0]) && twice.windows(MARK_BYTES).any(|turned| turned == bytes);
    let has_mark = |contents: Vec<u8>| contents.chunks(STRIDE).filter_map(|part| part.get(..MARK_BYTES)).any(is_mark);
    let may_have_it = |path: &Path| ["journal", TOPIC].iter().any(|name| path.to_string_lossy().contains(name));
    let paths = machine.files().into_iter().map(|(path, _)| path).filter(|path| may_have_it(path));
    paths.filter_map(|path| machine.file_contents(path)).any(has_mark)
}

/// Writes the next record, and checks in how many racks it is when it is acknowledged. Returns its offset and its number.
async fn write(world: &World, writer: &mut Writer) -> Result<(i64, u32), String> {
    writer.sent += 1;
    let (number, removals) = (writer.sent, world.files_removed.borrow().len());
    let offset = writer.send(number, Some(&mark(number).repeat(VALUE_BYTES / MARK_BYTES))).await?;
    // A disk that was taken away while the response was under way cannot be searched.
    let removed = &world.files_removed.borrow()[removals..];
    let holders =
        world.brokers().into_iter().filter(|server| removed.contains(server) || stores(world, *server, number));
    let racks: BTreeSet<String> = holders.filter_map(|server| world.scenario.features.rack(server)).collect();
    if racks.len() < PROMISED {
        let partition = world.metadata.partition(TOPIC);
        fail(format!("{TOPIC}: record {number} was acknowledged at {offset}, but is only in {racks:?}: {partition:?}"));
    }
    Ok((offset, number))
}

/// Returns the acknowledged records.
pub(crate) async fn run(world: Rc<World>) -> BTreeMap<i64, u32> {
    let promised = PROMISED.to_string();
    let settings = [(MIN_RACKS, promised.as_str())];
    world.retry(TOPIC, async || side_topic::create(&world, TOPIC, world.replicas(), &settings).await).await;
    let (rng, mut writer, mut acknowledged) = (world.rng(), Writer::new(&world, TOPIC), BTreeMap::new());
    while !world.finishing.get() {
        if let Ok((offset, number)) = write(&world, &mut writer).await
            && let Some(before) = acknowledged.insert(offset, number)
        {
            fail(format!("{TOPIC}: records {before} and {number} were both acknowledged at {offset}"));
        }
        world.pause(&rng).await;
    }
    // Whatever has been repaired or moved, the promise can be kept after the last fault.
    acknowledged.extend([world.retry(TOPIC, async || write(&world, &mut writer).await).await]);
    // Some finales remove the brokers of a rack for good.
    world.retry(TOPIC, async || set(&world, Some(TOPIC), MIN_RACKS, "1").await).await;
    acknowledged
}

/// Changes a setting of a topic, or the default of all brokers.
pub(crate) async fn set(world: &World, topic: Option<&str>, key: &str, value: &str) -> Result<(), String> {
    const OF_TOPIC: i8 = 2;
    const OF_BROKER: i8 = 4;
    let setting = AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)));
    let resource = AlterConfigsResource::default()
        .with_resource_type(if topic.is_some() { OF_TOPIC } else { OF_BROKER })
        .with_resource_name(text(topic.unwrap_or_default()))
        .with_configs(vec![setting]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let connection = Connection::open(world, "operator").await.map_err(lost)?;
    let response = connection.call(1, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
    if response.responses[0].error_code == 0 { Ok(()) } else { Err(format!("{response:?}")) }
}
