//! One node: its cores over the last hour, and its partitions.

use super::super::page_elements::{
    Tone, address, badge, bytes, chart_up_to, facts, filter, listed, meter, notice, number, pager, period,
    rows_of_page, time,
};
use super::{Node, Nodes, nothing};
use crate::answer::Refusal;
use crate::history::{CoreRates, History};
use crate::request::{Asked, Params};
use coreline_cluster::controller::{ClusterImage, PartitionImage, TopicImage};
use coreline_formats::cold::Order;
use coreline_formats::ids::BrokerId;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use maud::{Html, html};
use std::sync::Arc;

pub(super) fn content(nodes: &Nodes<'_>, asked: &Asked, rest: &[&str]) -> Result<Html, Refusal> {
    let [id] = rest else { return Err(Refusal::not_found(rest.join("/"))) };
    let known = id.parse().ok().filter(|id| nodes.ids().contains(id));
    let node = nodes.node(known.ok_or_else(|| Refusal::not_found(format!("node {id}")))?);
    let core: Option<u16> = asked.query().optional("core")?;
    Ok(html! {
        (about(&node))
        @if node.registered.is_some() {
            p.links {
                @if asked.user.may(Operation::DescribeConfigs, Resource::Cluster) {
                    a href=(address(&["console", "nodes", id, "settings"], &[])) { "Settings" }
                }
                a href=(address(&["console", "clients"], &[("node", id)])) { "Connected clients" }
                a href=(address(&["console", "balancing"], &[])) { "Maintenance and decommissioning" }
            }
            h2 { "Cores" }
            (cores(&node, nodes.history, asked.query()))
            h2 { "Partitions" @if let Some(core) = core { " of core " (core) } }
            (partitions(nodes.image, node.id, core, asked))
        }
    })
}

fn about(node: &Node<'_>) -> Html {
    let mut known = vec![("State", node.state()), ("Roles", node.roles()), ("Metadata", node.metadata())];
    if let Some(broker) = node.registered {
        known.push(("Address", html! { span.mono { (broker.host) ":" (broker.port) } }));
        known.extend(broker.rack.as_ref().map(|rack| ("Rack", html! { (rack) })));
    }
    known.extend([("Version", node.version()), ("Uptime", node.age())]);
    if let Some(told) = node.told {
        known.extend(told.io_backend.as_ref().map(|backend| ("I/O backend", html! { (backend) })));
        known.extend(told.directories.iter().map(|directory| {
            let size = |count: i64| bytes(u64::try_from(count).unwrap_or(0));
            let room = directory.bytes.map(|(free, total)| format!(": {} of {} free", size(free), size(total)));
            let room = room.or_else(|| directory.is_offline.then(|| ": offline".to_owned()));
            ("Log directory", html! { span.mono { (directory.path) } (room.unwrap_or_default()) })
        }));
    }
    html! {
        @for finding in &node.findings { (notice(Tone::from(finding.severity), finding.sentence.to_string())) }
        (facts(known))
    }
}

fn cores(node: &Node<'_>, history: &History, query: &Params) -> Html {
    let rate = |bytes_in_a_second: f64| bytes(bytes_in_a_second as u64);
    html! {
        @if node.cores.is_empty() { p.muted { "No data yet: utilization is available a few seconds after startup." } } @else {
            div.scroll {
                table {
                    tr {
                        th { "Core" } th { "Busy" } th { (period(&history.busy)) } th.number { "Requests/s" } th.number { "Received/s" }
                        th.number { "Sent/s" } th.number { "Written/s" } th.number { "Stalls" } th.number { "Longest stall" }
                        th.number { "Connections" } th.number { "Partitions" }
                    }
                    @for core in node.cores {
                        tr {
                            td { a href=(listed(&query.with("page", "").with("core", core.totals.core))) { (core.totals.core) } }
                            (load(core, &history.busy.line(&(node.id, core.totals.core))))
                            td.number { (number(core.requests as i64)) }
                            td.number { (rate(core.received)) }
                            td.number { (rate(core.sent)) }
                            td.number { (rate(core.written)) }
                            td.number { (number(core.totals.stalls)) }
                            td.number { @if core.totals.stalls > 0 { (time(core.totals.longest_stall_nanos)) } @else { (nothing()) } }
                            td.number { (number(core.totals.connections)) }
                            td.number { (number(core.totals.partitions)) }
                        }
                    }
                }
            }
        }
    }
}

fn load(core: &CoreRates, last_hour: &[Option<f64>]) -> Html {
    html! {
        @if let Some(busy) = core.busy {
            td { (meter(busy)) }
            td { (chart_up_to(1.0, last_hour, "core utilization")) }
        } @else {
            td colspan="2" { span.muted { "busy-polling" } }
        }
    }
}

/// A partition with a replica on the node.
struct Replica<'a> {
    topic: &'a TopicImage,
    index: usize,
    partition: &'a PartitionImage,
    core: u16,
}

/// Returns the replicas of a broker, or of one of its cores, whose topic has `wanted` in its name. Those that are not in sync
/// come first, and those of internal topics last.
fn replicas<'a>(image: &'a ClusterImage, broker: BrokerId, core: Option<u16>, wanted: &str) -> Vec<Replica<'a>> {
    let shards = image.shards_of(broker);
    let of_topic = |topic: &'a Arc<TopicImage>| {
        let partitions = topic.partitions.iter().enumerate().filter(move |(_, partition)| partition.is_on(broker));
        partitions.map(move |(index, partition)| Replica {
            topic,
            index,
            partition,
            core: partition.core_on(broker, shards),
        })
    };
    let topics = image.visible_topics().filter(|topic| topic.name.contains(wanted));
    let all = topics.flat_map(of_topic).filter(|replica| core.is_none_or(|core| core == replica.core));
    let mut found: Vec<Replica<'a>> = all.collect();
    found.order_by_key(|replica| (replica.partition.isr.contains(&broker), replica.topic.internal));
    found
}

fn partitions(image: &ClusterImage, node: i32, core: Option<u16>, asked: &Asked) -> Html {
    let (broker, query) = (BrokerId(node), asked.query());
    let mut found = replicas(image, broker, core, query.get("q").unwrap_or_default());
    found.retain(|replica| asked.user.may(Operation::Describe, Resource::Topic(&replica.topic.name)));
    let shown = rows_of_page(query, found.len());
    html! {
        (filter(query, "Filter by topic"))
        @if core.is_some() { p.links { a href=(listed(&query.with("page", "").with("core", ""))) { "Show all cores" } } }
        div.scroll {
            table {
                tr { th { "Topic" } th.number { "Partition" } th.number { "Core" } th { "Role" } th { "State" } }
                @for Replica { topic, index, partition, core } in &found[shown.clone()] {
                    tr {
                        td { a href=(address(&["console", "topics", &topic.name], &[])) { (topic.name) } }
                        td.number { (index) }
                        td.number { (core) }
                        td { @if partition.leader == broker { "leader" } @else { "follower" } }
                        td {
                            @if partition.isr.contains(&broker) { "in sync" }
                            @else if partition.adding.contains(&broker) { "catching up" }
                            @else { (badge(Tone::Doubtful, "not in sync")) }
                        }
                    }
                }
            }
        }
        (pager(query, &shown, found.len()))
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::two_brokers;
    use super::*;
    use coreline_cluster::controller::MetadataRecord;
    use coreline_formats::ids::{PartitionIndex, TopicId};
    use uuid::Uuid;

    #[test]
    fn replicas_are_those_of_the_broker_and_the_core() {
        let mut image = two_brokers();
        let (topic, offsets) = (TopicId(Uuid::from_u128(7)), TopicId(Uuid::from_u128(8)));
        let on = |brokers: &[i32], shard| PartitionImage {
            replicas: brokers.iter().copied().map(BrokerId).collect(),
            shard,
            ..PartitionImage::default()
        };
        let partitions = vec![on(&[1, 4], 0), on(&[4], 1), on(&[1], 5)];
        let internal = vec![on(&[1], 3)];
        for record in [
            MetadataRecord::ShardsChanged { broker: None, shards: 4 },
            MetadataRecord::TopicCreated { id: topic, name: "orders".into() },
            MetadataRecord::PartitionsCreated { topic, first: PartitionIndex(0), partitions },
            MetadataRecord::TopicCreated { id: offsets, name: "__consumer_offsets".into() },
            MetadataRecord::PartitionsCreated { topic: offsets, first: PartitionIndex(0), partitions: internal },
        ] {
            image.apply(&record);
        }
        let found = |broker, core, wanted: &str| {
            let found = replicas(&image, BrokerId(broker), core, wanted);
            found.iter().map(|replica| (replica.index, replica.core)).collect::<Vec<_>>()
        };
        assert_eq!(found(1, None, "rder"), [(0, 0), (2, 1)], "core 5 of 4 is core 1");
        assert_eq!(found(1, None, ""), [(0, 0), (2, 1), (0, 3)], "internal topics come last");
        assert_eq!((found(4, Some(1), ""), found(4, None, "x")), (vec![(1, 1)], vec![]));
    }
}
