//! One topic: what it is set to, and where its partitions are.

use super::super::page_elements::{Mood, address, bytes, chart, facts, notice, number, pager, period, rows_of_page};
use super::super::{Page, Tab};
use super::Troubles;
use super::list::state;
use super::logs::{ByPartition, Logs};
use crate::answer::Refusal;
use crate::app::{App, Work};
use crate::history::History;
use crate::request::Asked;
use coreline_client::settings::TOPIC;
use coreline_client::{error_message, str_bytes};
use coreline_connection::Client;
use coreline_pure::controller::{ClusterImage, PartitionImage, TopicImage};
use coreline_pure::ids::BrokerId;
use coreline_pure::security::Resource;
use coreline_pure::security::acl::Operation;
use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use maud::{Markup, html};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

const REFRESH: Duration = Duration::from_secs(10);
/// The source of values that nobody has set.
const DEFAULT: i8 = 5;

/// A setting of the topic.
#[derive(Clone, Debug, Default)]
struct Setting {
    name: String,
    value: String,
    source: i8,
    /// What it does.
    about: String,
}

/// What this node has to ask brokers for: the metadata do not have it.
struct Details {
    settings: Result<Vec<Setting>, String>,
    offsets: ByPartition<Range<i64>>,
    /// Bytes of the logs of leaders.
    sizes: BTreeMap<i32, i64>,
}

fn ask(
    work: &Work,
    topic: &str,
    partitions: &[i32],
    (sees_sizes, sees_settings): (bool, bool),
) -> Result<Details, String> {
    let mut logs = Logs::open(&work.access, topic)?;
    let needed = || Err(format!("viewing them requires an ACL that allows DESCRIBE_CONFIGS on TOPIC {topic}"));
    Ok(Details {
        // An open page asks again and again, and each refusal gets a line in the log.
        settings: if sees_settings { settings(work, topic) } else { needed() },
        offsets: logs.offsets(partitions),
        sizes: if sees_sizes { logs.sizes(partitions) } else { BTreeMap::new() },
    })
}

fn settings(work: &Work, topic: &str) -> Result<Vec<Setting>, String> {
    let resource = DescribeConfigsResource::default().with_resource_type(TOPIC).with_resource_name(str_bytes(topic));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]).with_include_documentation(true);
    let answer = Client::connect(&work.access.servers, &work.access.options)?.call(&request)?;
    let found = answer.results.into_iter().next().ok_or("the DescribeConfigs response does not have the topic")?;
    if found.error_code != 0 {
        return Err(error_message(found.error_code, found.error_message.as_ref()));
    }
    let settings = found.configs.into_iter().map(|config| Setting {
        name: config.name.to_string(),
        value: config.value.map(|value| value.to_string()).unwrap_or_default(),
        source: config.config_source,
        about: config.documentation.map(|about| about.to_string()).unwrap_or_default(),
    });
    Ok(settings.collect())
}

/// Says where a setting comes from, by the number in DescribeConfigs.
const fn source(number: i8) -> &'static str {
    match number {
        1 => "this topic",
        2 => "this broker",
        3 => "all brokers",
        4 => "broker configuration file",
        DEFAULT => "default",
        _ => "elsewhere",
    }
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
    let content = html! {
        p.links { @for (text, address) in links { a href=(address) { (text) } " " } }
        (overview(image, topic, &app.history(), &details.sizes))
        h2 { "Partitions" }
        (partitions(image, topic, &shown, &details))
        (pager(asked.query(), &shown, topic.partitions.len()))
        h2 { "Settings" }
        (settings_table(&details.settings))
    };
    let (title, above) = (topic.name.to_string(), Some(Vec::new()));
    Ok(Page { title, tab: Tab::Topics, above, content, refresh: Some(REFRESH) })
}

fn overview(image: &ClusterImage, topic: &TopicImage, history: &History, sizes: &BTreeMap<i32, i64>) -> Markup {
    let (intake, troubles) = (history.intake.line(&*topic.name), Troubles::of(image, topic));
    let replicas = topic.partitions.iter().map(|partition| partition.replicas.len()).max().unwrap_or(0);
    let now = intake.last().copied().flatten().map(|rate| bytes(rate as u64));
    let period = period(&history.intake);
    let mut known = vec![
        ("Partitions", html! { (number(topic.partitions.len() as i64)) " " (state(troubles)) }),
        ("Replication factor", html! { (replicas) }),
    ];
    // Of a topic with many partitions, only those on this page are known.
    if sizes.len() == topic.partitions.len() {
        let size = sizes.values().copied().fold(0, i64::saturating_add);
        known.push(("Size", html! { (bytes(u64::try_from(size).unwrap_or(0))) }));
    }
    if let Some(now) = now {
        known.push(("Bytes in/s", html! { (now) }));
        known.push((period.as_str(), chart(&intake, "bytes in per second")));
    }
    facts(known)
}

fn partitions(image: &ClusterImage, topic: &TopicImage, shown: &Range<usize>, details: &Details) -> Markup {
    html! {
        div.scroll {
            table {
                tr {
                    th.number { "Partition" } th { "Leader" } th { "Followers" } th.number { "In-sync replicas" }
                    th.number { "Log start offset" } th.number { "Log end offset" } th.number { "Size" }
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
) -> Markup {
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
            td.number { @if let Some(size) = details.sizes.get(&index) { (bytes(u64::try_from(*size).unwrap_or(0))) } }
        }
    }
}

/// Names a broker with a replica, and the core that owns it there.
fn place(image: &ClusterImage, partition: &PartitionImage, broker: BrokerId) -> Markup {
    let page = address(&["console", "nodes", &broker.to_string()], &[]);
    html! { a href=(page) { "broker " (broker.0) } ", core " (partition.core_on(broker, image.shards_of(broker))) }
}

fn settings_table(settings: &Result<Vec<Setting>, String>) -> Markup {
    let settings = match settings {
        Ok(settings) => settings,
        Err(why) => return notice(Mood::Plain, format!("Failed to describe the settings: {why}")),
    };
    let (defaults, set): (Vec<_>, Vec<_>) = settings.iter().partition(|setting| setting.source == DEFAULT);
    html! {
        @if set.is_empty() { p.muted { "All settings have their default values." } } @else { (table_of(&set)) }
        details #defaults { summary { (defaults.len()) " settings with default values" } (table_of(&defaults)) }
    }
}

fn table_of(settings: &[&Setting]) -> Markup {
    html! {
        div.scroll {
            table {
                tr { th { "Setting" } th { "Value" } th { "Source" } th { "Description" } }
                @for Setting { name, value, source: from, about } in settings {
                    tr { td.mono { (name) } td.mono { (value) } td { (source(*from)) } td.about { (about) } }
                }
            }
        }
    }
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
            sizes: BTreeMap::from([(0, 2048)]),
        };
        let table = |details: &Details| partitions(&image, topic, &(0..1), details).into_string();
        let row = table(&details);
        for expected in ["broker 1</a>, core 0", ">1 of 1<", ">1,000<", ">2,500<", "2.00 KiB"] {
            assert!(row.contains(expected), "{expected}: {row}");
        }
        let known = |sizes: &BTreeMap<i32, i64>| overview(&image, topic, &History::default(), sizes).into_string();
        assert!(known(&details.sizes).contains("<dt>Size</dt><dd>2.00 KiB</dd>"));
        assert!(!known(&BTreeMap::new()).contains("Size"));
        details.offsets = ByPartition::from([(0, Err("no <answer>".to_owned()))]);
        assert!(table(&details).contains("no &lt;answer&gt;"));
        assert!(!partitions(&image, topic, &(1..1), &details).into_string().contains("<td"));
    }

    #[test]
    fn settings_are_listed_with_their_source() {
        let setting = |name: &str, source| Setting { name: name.to_owned(), source, ..Setting::default() };
        let table = settings_table(&Ok(vec![setting("a", DEFAULT), setting("b", 1)])).into_string();
        let (set, defaults) = table.split_once("<details").expect("the defaults are folded up");
        assert!(set.contains(">b<") && set.contains("this topic") && !set.contains(">a<"), "{table}");
        assert!(defaults.contains("1 settings with default values") && defaults.contains(">a<"), "{table}");
        assert!(settings_table(&Err("<why>".to_owned())).into_string().contains("&lt;why&gt;"));
    }
}
