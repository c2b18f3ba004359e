//! One topic: what it is set to, and where its partitions are.

use super::super::page_elements::{Tone, address, bytes, chart, facts, notice, number, pager, period, rows_of_page};
use super::super::{Page, Tab};
use super::list::state;
use super::logs::{ByPartition, Logs};
use super::{EXPORT, Troubles};
use crate::answer::Refusal;
use crate::app::{App, Work};
use crate::console::actions::{Offer, produce::PRODUCE, topics};
use crate::console::settings::{Setting, by_source, describe};
use crate::history::History;
use crate::request::Asked;
use coreline_client::partition_lookups::Size;
use coreline_client::settings::Kind;
use coreline_client::topic_use::{Use, Uses};
use coreline_cluster::controller::{ClusterImage, PartitionImage, TopicImage};
use coreline_config::tiering::is_enabled;
use coreline_formats::ids::BrokerId;
use coreline_formats::{Error, failure};
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use maud::{Html, html};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

const REFRESH: Duration = Duration::from_secs(10);

/// What this node has to ask brokers for: the metadata do not have it.
struct Details {
    settings: Result<Vec<Setting>, Error>,
    offsets: ByPartition<Range<i64>>,
    /// Bytes of the logs of leaders.
    sizes: BTreeMap<i32, Size>,
    used: Use,
    /// Why brokers have not told about its use.
    failures: BTreeSet<String>,
}

fn ask(
    work: &Work,
    topic: &str,
    partitions: &[i32],
    (sees_sizes, sees_settings): (bool, bool),
) -> Result<Details, Error> {
    let mut logs = Logs::open(&work.access, topic)?;
    let needed = || Err(failure!("viewing them requires an ACL that allows DESCRIBE_CONFIGS on TOPIC {topic}"));
    let Uses { mut topics, failures } = Uses::gather(&work.access, &[topic.to_owned()], sees_sizes)?;
    Ok(Details {
        used: topics.remove(topic).unwrap_or_default(),
        failures,
        // An open page asks again and again, and each refusal gets a line in the log.
        settings: if sees_settings { describe(&mut work.access.connect()?, Kind::Topic, topic) } else { needed() },
        offsets: logs.offsets(partitions),
        sizes: if sees_sizes { logs.sizes(partitions) } else { BTreeMap::new() },
    })
}

pub(super) async fn page(app: &App, asked: &Asked, image: &ClusterImage, topic: &TopicImage) -> Result<Page, Refusal> {
    let sees_nodes = asked.user.may(Operation::Describe, Resource::Cluster);
    let shown = rows_of_page(asked.query(), topic.partitions.len());
    let (name, indexes) = (topic.name.to_string(), shown.clone().filter_map(|index| i32::try_from(index).ok()));
    let indexes: Vec<i32> = indexes.collect();
    let seen = (sees_nodes, asked.user.may(Operation::DescribeConfigs, Resource::Topic(&topic.name)));
    let details = app.on_thread(asked.user.asker(), move |work| ask(work, &name, &indexes, seen)).await?;
    let links = [
        ("Records", address(&["console", "topics", &topic.name, "records"], &[])),
        ("Groups", address(&["console", "topics", &topic.name, "groups"], &[])),
        ("Schemas", address(&["console", "schemas"], &[("q", &topic.name)])),
    ];
    let (offer, this) = (Offer::to(&asked.user, app), ("topic", &*topic.name));
    let actions = [&PRODUCE, &EXPORT, &topics::CONFIGURE, &topics::GROW, &topics::EMPTY, &topics::DELETE];
    let edit = |setting: &Setting| offer.link_as("Edit", &topics::CONFIGURE, &[this, ("edit", &setting.name)]);
    let content = html! {
        p.links {
            @for (text, address) in links { a href=(address) { (text) } " " }
            @for action in actions { (offer.link(action, &[this])) }
        }
        (overview(image, topic, &app.history(), &details.used))
        @for why in &details.failures { (notice(Tone::Doubtful, format!("Groups and clients may be missing: {why}"))) }
        (super::readers::sections(&details.used))
        h2 { "Partitions" }
        (partitions(image, topic, &shown, &details))
        (pager(asked.query(), &shown, topic.partitions.len()))
        h2 { "Settings" }
        @match &details.settings {
            Ok(settings) => (by_source(settings, &edit)),
            Err(why) => (notice(Tone::Plain, format!("Failed to describe the settings: {why}"))),
        }
    };
    let (title, above) = (topic.name.to_string(), Some(Vec::new()));
    Ok(Page { title, tab: Tab::Topics, above, content, refresh: Some(REFRESH) })
}

fn local_title(topic: &TopicImage) -> &'static str {
    if is_enabled(&topic.configs) { "Local size" } else { "Size" }
}

fn overview(image: &ClusterImage, topic: &TopicImage, history: &History, used: &Use) -> Html {
    let (intake, troubles) = (history.intake.line(&*topic.name), Troubles::of(image, topic));
    let replicas = topic.partitions.iter().map(|partition| partition.replicas.len()).max().unwrap_or(0);
    let now = intake.last().copied().flatten().map(|rate| bytes(rate as u64));
    let period = period(&history.intake);
    let mut known = vec![
        ("Partitions", html! { (number(topic.partitions.len() as i64)) " " (state(troubles)) }),
        ("Replication factor", html! { (replicas) }),
    ];
    known.extend(used.facts().into_iter().map(|(label, fact)| (label, html! { (fact) })));
    if let Some(now) = now {
        known.push(("Bytes in/s", html! { (now) }));
        known.push((period.as_str(), chart(&intake, "bytes in per second")));
    }
    facts(known)
}

fn partitions(image: &ClusterImage, topic: &TopicImage, shown: &Range<usize>, details: &Details) -> Html {
    html! {
        div.scroll {
            table {
                tr {
                    th.number { "Partition" } th { "Leader" } th { "Followers" } th.number { "In-sync replicas" }
                    th.number { "Log start offset" } th.number { "Log end offset" } th.number { (local_title(topic)) }
                    @if is_enabled(&topic.configs) { th.number { "Remote size" } }
                }
                @for (index, partition) in topic.partitions.iter().enumerate().skip(shown.start).take(shown.len()) {
                    (row(image, topic, (index, partition), details))
                }
            }
        }
    }
}

fn row(
    image: &ClusterImage,
    topic: &TopicImage,
    (index, partition): (usize, &PartitionImage),
    details: &Details,
) -> Html {
    let index = i32::try_from(index).unwrap_or(i32::MAX);
    let records = address(&["console", "topics", &topic.name, "records"], &[("partition", &index.to_string())]);
    html! {
        tr {
            td.number { a href=(records) { (index) } }
            td { @if let Some(leader) = image.leader_of(partition) { (place(image, partition, leader)) } @else { span.bad { "none" } } }
            td {
                @for replica in partition.replicas.iter().filter(|replica| **replica != partition.leader) {
                    (place(image, partition, *replica))
                    @if partition.adding.contains(replica) { span.muted { " (catching up)" } }
                    @else if !partition.isr.contains(replica) { span.doubtful { " (not in sync)" } }
                    br;
                }
            }
            td.number { (partition.isr.len()) " of " (partition.replicas.len()) }
            @match details.offsets.get(&index) {
                Some(Ok(offsets)) => {
                    td.number { (number(offsets.start)) }
                    td.number { (number(offsets.end)) }
                },
                Some(Err(why)) => td colspan="2" { span.bad { (why) } },
                None => td colspan="2" {},
            }
            td.number { @if let Some(size) = details.sizes.get(&index) { (bytes(size.local)) } }
            @if is_enabled(&topic.configs) {
                td.number { @if let Some(size) = details.sizes.get(&index).and_then(|size| size.remote) { (bytes(size)) } }
            }
        }
    }
}

/// Names a broker with a replica, and the core that owns it there.
fn place(image: &ClusterImage, partition: &PartitionImage, broker: BrokerId) -> Html {
    let page = address(&["console", "nodes", &broker.to_string()], &[]);
    html! { a href=(page) { "broker " (broker.0) } ", core " (partition.core_on(broker, image.shards_of(broker))) }
}

#[cfg(test)]
mod tests {
    use super::super::tests::with_topics;
    use super::*;

    #[test]
    fn partitions_have_their_places_and_offsets() {
        let image = with_topics(std::iter::once("t".to_owned()));
        let topic = image.topic("t").expect("created");
        let mut details = Details {
            settings: Ok(Vec::new()),
            offsets: ByPartition::from([(0, Ok(1000..2500))]),
            sizes: BTreeMap::from([(0, Size { local: 2048, remote: None })]),
            used: Use::default(),
            failures: BTreeSet::new(),
        };
        let table = |details: &Details| partitions(&image, topic, &(0..1), details).into_string();
        let row = table(&details);
        for expected in ["broker 1</a>, core 0", ">1 of 1<", ">1,000<", ">2,500<", "2.00 KiB"] {
            assert!(row.contains(expected), "{expected}: {row}");
        }
        let known = |used: &Use| overview(&image, topic, &History::default(), used).into_string();
        assert!(!known(&details.used).contains("Size"));
        details.used.volume.bytes = Some(2048);
        assert!(known(&details.used).contains("<dt>Size</dt><dd>2.00 KiB</dd>"));
        details.offsets = ByPartition::from([(0, Err("no <answer>".into()))]);
        assert!(table(&details).contains("no &lt;answer&gt;"));
        assert!(!partitions(&image, topic, &(1..1), &details).into_string().contains("<td"));
    }
}
