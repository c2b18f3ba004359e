//! The open connections of one core, for DescribeConnections.

use coreline_formats::protocol::describe_connections::{ConnectionRow, DescribeConnectionsResponse, LISTED_MAX};
use coreline_io::Runtime;
use coreline_node::Shard;
use coreline_node::cores::messages::Disconnect;
use coreline_node::metrics::{Meters, Steps};
use coreline_security::Principal;
use std::net::SocketAddr;

/// Connections in one step of the work.
const STEP: usize = 16;

/// Lists the connections of a core that a filter selects, in short steps.
pub(crate) async fn core_connections(shard: &Shard, filter: &str) -> DescribeConnectionsResponse {
    let (mut found, mut next) = (DescribeConnectionsResponse::default(), 0);
    let steps = Steps::begin(&shard.runtime, &shard.meters.longest_scrape_step);
    loop {
        let now = shard.runtime.now();
        for _ in 0..STEP {
            let open = shard.meters.open_connections();
            let Some((number, row)) = open.and_then(|open| open.describe_from(next, &shard.config, now)) else {
                return found;
            };
            next = number + 1;
            if row.matches(filter) {
                found.matching += 1;
                if found.connections.len() < LISTED_MAX {
                    found.connections.push(ConnectionRow { core: i32::from(shard.id.0), ..row });
                }
            }
        }
        steps.pause().await;
    }
}

/// Closes connections of a core, also at the controller listener. Returns their number.
pub(crate) async fn disconnect_on_core(shard: &Shard, disconnect: &Disconnect) -> i64 {
    let mut count = disconnect_among(&shard.runtime, &shard.meters, disconnect).await;
    if let Some(meters) = shard.meters.controller_listener.get() {
        count += disconnect_among(&shard.runtime, meters, disconnect).await;
    }
    count
}

/// Closes connections of the listeners that have these meters, in short steps. Returns their number.
pub(crate) async fn disconnect_among(runtime: &Runtime, meters: &Meters, disconnect: &Disconnect) -> i64 {
    let (mut count, mut next) = (0, 0);
    let steps = Steps::begin(runtime, &meters.longest_scrape_step);
    let mut closes = |principal: &Principal, peer: SocketAddr| {
        let is_meant = *principal == disconnect.principal && peer != disconnect.spared;
        count += i64::from(is_meant);
        is_meant && !disconnect.only_counts
    };
    'all: loop {
        for _ in 0..STEP {
            let open = meters.open_connections();
            let Some(number) = open.and_then(|open| open.close_from(next, &mut closes)) else { break 'all };
            next = number + 1;
        }
        steps.pause().await;
    }
    count
}
