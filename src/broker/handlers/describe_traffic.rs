//! DescribeTraffic, an API of Coreline: the load of this broker by client, user, topic, core and disk.

use crate::metrics::{LISTED_CLIENTS_MAX, core_traffic};
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::describe_traffic::{
    ClientRow, DescribeTrafficRequest, DescribeTrafficResponse, DiskTotals, RatesRow, TopicTotals,
};
use coreline_monitoring::traffic::{ClientKey, Rates, Summary};
use coreline_node::Shard;
use coreline_node::cores::messages::{Reply, Request};
use coreline_node::metrics::{CoreTraffic, Steps, signed};
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use coreline_shards::ShardId;
use std::collections::BTreeMap;

/// Topics in one step of the work.
const STEP: usize = 32;

pub(super) async fn handle(
    shard: &Shard,
    context: &RequestContext,
    DescribeTrafficRequest { with_topics }: DescribeTrafficRequest,
) -> DescribeTrafficResponse {
    let mut response = DescribeTrafficResponse::default();
    if let Err(error) = context.rights.check(Operation::Describe, Resource::Cluster) {
        return DescribeTrafficResponse { error_code: error.code(), ..response };
    }
    let (mut sum, mut topics) = (Summary::default(), BTreeMap::<TopicId, TopicTotals>::new());
    for id in ShardId::all(shard.shards) {
        // A core that does not answer is stopping, as the whole node is.
        let Some(CoreTraffic { load, clients, fetches, disks, peaks }) = traffic_of(shard, id, with_topics).await
        else {
            continue;
        };
        let steps = Steps::begin(&shard.runtime, &shard.meters.longest_scrape_step);
        response.cores.push(load.row);
        response.peaks.0.extend(peaks);
        disks.into_iter().for_each(|disk| add_disk(&mut response.disks, disk));
        sum.merge(clients, LISTED_CLIENTS_MAX);
        let written = load.topics.iter().map(|(topic, intake)| (topic, intake.records, intake.bytes, 0));
        let read = fetches.iter().map(|(topic, fetches)| (topic, 0, 0, fetches.bytes));
        for (done, (topic, records_in, bytes_in, bytes_out)) in written.chain(read).enumerate() {
            if done.is_multiple_of(STEP) {
                steps.pause().await;
            }
            let totals = topics.entry(*topic).or_default();
            totals.records_in += signed(records_in);
            totals.bytes_in += signed(bytes_in);
            totals.bytes_out += signed(bytes_out);
        }
    }
    response.nanos = signed(shard.runtime.now().nanos);
    let image = shard.image();
    for (id, totals) in topics {
        response
            .topics
            .extend(image.visible_topic_by_id(id).map(|topic| TopicTotals { name: topic.name.to_string(), ..totals }));
        shard.runtime.yield_if_due().await;
    }
    response.total = rates_row(&sum.total);
    response.clients = sum.clients.iter().map(client_row).collect();
    response.users = sum.users.iter().map(|(principal, rates)| (principal.to_string(), rates_row(rates))).collect();
    response
}

async fn traffic_of(shard: &Shard, of: ShardId, with_topics: bool) -> Option<CoreTraffic> {
    if of == shard.id {
        return Some(core_traffic(shard, with_topics).await);
    }
    match shard.mesh.call(of, Request::Traffic { with_topics }).await {
        Ok(Reply::Traffic(traffic)) => Some(*traffic),
        Ok(other) => unreachable!("expected the traffic of a core, got {other:?}"),
        Err(_) => None,
    }
}

/// Adds the I/O of one core to the totals of its directory.
fn add_disk(disks: &mut Vec<DiskTotals>, of_core: DiskTotals) {
    match disks.iter_mut().find(|disk| disk.directory == of_core.directory) {
        Some(disk) => {
            disk.commits += of_core.commits;
            disk.written_bytes += of_core.written_bytes;
            disk.read_bytes += of_core.read_bytes;
        }
        None => disks.push(of_core),
    }
}

fn rates_row(&Rates { requests, received_bytes, sent_bytes }: &Rates) -> RatesRow {
    RatesRow { requests, received_bytes, sent_bytes }
}

fn client_row((ClientKey { id, host, principal }, rates): &(ClientKey, Rates)) -> ClientRow {
    ClientRow {
        client_id: id.to_string(),
        principal: principal.to_string(),
        host: host.to_string(),
        rates: rates_row(rates),
    }
}
