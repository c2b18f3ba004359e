//! The first page: whether the cluster works, and what an operator asks next.

mod notices;

use super::page_elements::{Tone, address, bytes, card, chart, chart_up_to, meter, notice, number, period, time};
use super::topics::Troubles;
use super::{Page, Tab};
use crate::answer::Refusal;
use crate::app::App;
use crate::cluster_status::{Answered, status_and_refresh};
use crate::history::{CoreRates, History};
use crate::request::Asked;
use coreline_client::findings::{self, Finding, Severity};
use coreline_client::group_lag::known_age;
use coreline_client::in_words::counted;
use coreline_client::status::{LaggingGroup, Status};
use coreline_cluster::controller::ClusterImage;
use coreline_formats::cold::Order;
use coreline_formats::log::schema_ids::is_registry_topic;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use maud::{Html, html};
use notices::{Notice, notices};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The topics with the most new records are listed.
const TOPICS_MAX: usize = 10;
/// The cores with the most work are listed.
const CORES_MAX: usize = 5;
/// The groups that lag most are listed.
const GROUPS_MAX: usize = 5;
/// A core that is busy for a larger part of the time is worth a look.
const MUCH_WORK: f64 = 0.9;
/// A group lags if its oldest unread record has this age. Kafka Streams commits only every 30 seconds.
const LATE_MS_MIN: i64 = 60_000;
/// If that is unknown, a group lags if it is behind by at least this many records, and by at least [`LAG_SECONDS_MIN`] of its topics' traffic.
const LAG_RECORDS_MIN: i64 = 100;
/// Consumers commit every 5 seconds by default, so those that keep up appear that far behind.
const LAG_SECONDS_MIN: f64 = 10.0;

pub(super) async fn page(app: &Arc<App>, asked: &Asked) -> Result<Page, Refusal> {
    let image = app.metadata().await?;
    let (availability, troubles) = availability(&image, asked);
    let mut answered = app.status(&asked.user).await;
    let says_healthy = matches!(&answered, Some(Ok(status)) if findings::is_healthy(&findings::of(status)));
    // The cards are live, and must not stand beside a verdict from before the failure.
    if says_healthy && troubles != Troubles::default() {
        app.statuses.forget(&asked.user);
        answered = app.status(&asked.user).await;
    }
    let sees_nodes = asked.user.may(Operation::Describe, Resource::Cluster);
    let history = app.history();
    let (status, refresh) = status_and_refresh(answered.as_ref());
    let groups =
        status.and_then(|status| status.groups.as_ref().ok()).map(|(all, behind)| (all, lagging(behind, &history)));
    let found = status.map(findings::of).unwrap_or_default();
    let sections = if app.manual.is_installed() { findings::manual_sections(&found) } else { Vec::new() };
    let content = html! {
        (health(answered.as_ref(), &found, sees_nodes.then_some(&*history)))
        @for section in sections {
            p.muted { "In the manual: " a href={ (crate::manual::PATH) (section) } { (section) } }
        }
        p.links {
            @if sees_nodes { a href="/console/backups" { "Backups" } }
            a href="/console/trash" { "Trash" }
            @if sees_nodes && asked.user.may(Operation::DescribeConfigs, Resource::Cluster) {
                a href="/console/production" { "Production checklist" }
            }
        }
        div.cards {
            (availability)
            @if sees_nodes {
                (traffic(&history))
                @if let Some(status) = status { (fullest_disk(status)) }
            }
            @if let Some((all, lagging)) = &groups {
                (card("Lagging groups", html! { a href=(address(&["console", "groups"], &[])) { (lagging.len()) } }, format!("of {all}")))
            }
        }
        div.columns {
            @if sees_nodes { (busiest_cores(&history)) }
            @if let Some((_, lagging)) = &groups { (lagging_groups(lagging)) }
            (busiest_topics(&history, &image, asked))
        }
        p.muted { "Cluster id " span.mono { (image.cluster_id) } }
    };
    Ok(Page { title: "Overview".to_owned(), tab: Tab::Overview, above: None, content, refresh: Some(refresh) })
}

/// Says whether the cluster is healthy, and what was `found`. `history` is there for who may see the nodes.
fn health(answered: Option<&Answered>, found: &[Finding<'_>], history: Option<&History>) -> Html {
    match answered {
        None => return notice(Tone::Plain, "Querying the brokers …"),
        Some(Err(refusal)) => return notice(Tone::Bad, format!("The state of the cluster is unknown: {refusal}")),
        Some(Ok(_)) => {}
    }
    let mut shown = notices(found, history.is_some());
    shown.extend(history.into_iter().flat_map(overworked_cores));
    html! {
        @if findings::is_healthy(found) { (notice(Tone::Good, "The cluster is healthy.")) }
        @for Notice { severity, what, help, page } in &shown {
            (notice(Tone::from(*severity), html! {
                @if let Some(page) = page { a href=(page) { (what) } } @else { (what) }
                @if !help.is_empty() { br; span.muted { (help) } }
            }))
        }
    }
}

/// Points out cores with much work. Only the console's history knows that, and it has no effect on the cluster's health.
fn overworked_cores(history: &History) -> impl Iterator<Item = Notice> {
    let overworked = history.busy.latest().filter(|(_, busy)| *busy > MUCH_WORK).take(CORES_MAX);
    overworked.map(|((broker, core), busy)| {
        let what = format!("Core {core} of broker {broker} is busy {:.0} % of the time", busy * 100.0);
        let help = "Its requests are queueing. Move some of its partitions to other cores: coreline partition move";
        let page = address(&["console", "nodes", &broker.to_string()], &[("core", &core.to_string())]);
        Notice { severity: Severity::Warning, what, help: help.to_owned(), page: Some(page) }
    })
}

/// Counts what the metadata tell, which are always there. Returns the cards, and the troubles that they show.
fn availability(image: &ClusterImage, asked: &Asked) -> (Html, Troubles) {
    let seen = image.visible_topics().filter(|topic| asked.user.may(Operation::Describe, Resource::Topic(&topic.name)));
    let (mut topics, mut partitions, mut troubles) = (0, 0, Troubles::default());
    for topic in seen {
        (topics, partitions) = (topics + 1, partitions + topic.partitions.len() as i64);
        let Troubles { offline, under_replicated } = Troubles::of(image, topic);
        troubles.offline += offline;
        troubles.under_replicated += under_replicated;
    }
    let active = image.brokers.keys().filter(|broker| image.is_active(**broker)).count();
    let troubled = address(&["console", "topics"], &[("only", "troubled")]);
    let count = |count: i64| html! { @if count == 0 { "0" } @else { a.bad href=(troubled) { (number(count)) } } };
    let cards = html! {
        (card("Active brokers", number(active as i64), format!("of {}", image.brokers.len())))
        (card("Partitions", number(partitions), format!("in {}", counted(number(topics), "topic"))))
        (card("Offline partitions", count(troubles.offline), "without a leader"))
        (card("Under-replicated partitions", count(troubles.under_replicated), "replicas not in sync"))
    };
    (cards, troubles)
}

fn fullest_disk(status: &Status) -> Html {
    let disks = status.brokers.iter().flat_map(|broker| {
        broker.directories.iter().filter_map(|directory| {
            let (free, total) = directory.bytes?;
            Some((free as f64 / total.max(1) as f64, free, broker.id))
        })
    });
    html! {
        @if let Some((part, free, broker)) = disks.min_by(|a, b| a.0.total_cmp(&b.0)) {
            @let free = bytes(u64::try_from(free).unwrap_or(0));
            (card("Fullest disk", format!("{:.0} % free", part * 100.0), format!("{free} on broker {broker}")))
        }
    }
}

/// Shows the throughput and the latency of the whole cluster.
fn traffic(history: &History) -> Html {
    let per_second =
        |rate: f64| if history.cores.is_empty() { "–".to_owned() } else { format!("{}/s", bytes(rate as u64)) };
    let (records, produced) =
        (history.record_rates.values().sum::<f64>(), history.intake.latest().map(|(_, rate)| rate).sum());
    let p99 = history.latencies.produce_p99();
    let latency =
        html! { a href=(address(&["console", "latency"], &[])) { (p99.map_or_else(|| "–".to_owned(), time)) } };
    html! {
        (card("Throughput in", per_second(produced), format!("{} records/s", number(records.round() as i64))))
        (card("Throughput out", per_second(history.cores.values().flatten().map(|core| core.sent).sum()), "to clients and followers"))
        (card("Produce p99", latency, if p99.is_some() { "on all brokers" } else { "no recent requests" }))
    }
}

/// Returns those of the groups with unread records that are far enough behind to be worth a look.
fn lagging<'a>(behind: &'a [LaggingGroup], history: &History) -> Vec<&'a LaggingGroup> {
    let mut rates = BTreeMap::<&str, f64>::new();
    for ((group, topic), _) in history.topic_lags.latest() {
        *rates.entry(group).or_default() += history.record_rates.get(topic).unwrap_or(&0.0);
    }
    let usual = |group: &LaggingGroup| rates.get(group.name.as_str()).unwrap_or(&0.0) * LAG_SECONDS_MIN;
    let is_lagging = |group: &&LaggingGroup| match group.lateness.as_ref().filter(|lag| lag.age_ms >= 0) {
        Some(lag) => lag.age_ms >= LATE_MS_MIN,
        None => group.lag >= LAG_RECORDS_MIN && group.lag as f64 >= usual(group),
    };
    behind.iter().filter(is_lagging).collect()
}

fn busiest_cores(history: &History) -> Html {
    let all = history.cores.iter().flat_map(|(broker, cores)| cores.iter().map(move |core| (*broker, core)));
    let mut cores: Vec<(i32, &CoreRates)> = all.collect();
    let work = |core: &CoreRates| core.busy.unwrap_or(0.0);
    cores.order_by(|(_, a), (_, b)| work(b).total_cmp(&work(a)).then(b.requests.total_cmp(&a.requests)));
    cores.truncate(CORES_MAX);
    html! {
        section {
            h2 { "Busiest cores" }
            @if cores.is_empty() { p.muted { "No data yet: utilization is available a few seconds after startup." } } @else {
                div.scroll {
                    table {
                        tr { th { "Core" } th { "Busy" } th { (period(&history.busy)) } th.number { "Requests/s" } }
                        @for (broker, core) in cores { (core_row(history, broker, core)) }
                    }
                }
            }
        }
    }
}

fn core_row(history: &History, broker: i32, core: &CoreRates) -> Html {
    let (node, number_of_core) = (broker.to_string(), core.totals.core);
    html! {
        tr {
            td { a href=(address(&["console", "nodes", &node], &[])) { "broker " (node) ", core " (number_of_core) } }
            td { @if let Some(busy) = core.busy { (meter(busy)) } @else { span.muted { "busy-polling" } } }
            td { @if core.busy.is_some() { (chart_up_to(1.0, &history.busy.line(&(broker, number_of_core)), "core utilization")) } }
            td.number { (number(core.requests as i64)) }
        }
    }
}

fn busiest_topics(history: &History, image: &ClusterImage, asked: &Asked) -> Html {
    let is_internal = |name: &str| is_registry_topic(name) || image.topic(name).is_some_and(|topic| topic.internal);
    let seen = |topic: &str| !is_internal(topic) && asked.user.may(Operation::Describe, Resource::Topic(topic));
    let mut busiest: Vec<_> = history.intake.latest().filter(|(topic, rate)| *rate > 0.0 && seen(topic)).collect();
    busiest.order_by(|a, b| b.1.total_cmp(&a.1));
    busiest.truncate(TOPICS_MAX);
    html! {
        section {
            h2 { "Busiest topics" }
            @if busiest.is_empty() { p.muted { "No recent records." } } @else {
                div.scroll {
                    table {
                        tr { th { "Topic" } th.number { "Bytes in/s" } th { (period(&history.intake)) } }
                        @for (topic, rate) in busiest {
                            tr {
                                td { a href=(address(&["console", "topics", topic], &[])) { (topic) } }
                                td.number { (bytes(rate as u64)) }
                                td { (chart(&history.intake.line(topic), "bytes in per second")) }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn lagging_groups(lagging: &[&LaggingGroup]) -> Html {
    html! {
        @if !lagging.is_empty() {
            section {
                h2 { "Groups with the largest lag" }
                div.scroll {
                    table {
                        tr { th { "Group" } th.number { "Lag" } th.number { "Lag in time" } th { "State" } }
                        @for group in lagging.iter().take(GROUPS_MAX) {
                            tr {
                                td { a href=(address(&["console", "groups", "one"], &[("group", &group.name)])) { (group.name) } }
                                td.number { (number(group.lag)) }
                                td.number { (group.lateness.as_ref().and_then(|lag| known_age(lag.age_ms)).unwrap_or_else(|| "–".to_owned())) }
                                td { (group.state) }
                            }
                        }
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_client::status::samples::healthy;
    use coreline_formats::protocol::describe_load::{CoreRow, DescribeLoadResponse, TopicRow};

    fn history(busy: f64) -> History {
        let mut history = History::default();
        for second in 1..=2_i64 {
            let core = CoreRow { core: 3, busy_nanos: (second as f64 * busy * 1e9) as i64, ..CoreRow::default() };
            let load = DescribeLoadResponse { nanos: second * 1_000_000_000, cores: vec![core], topics: Vec::new() };
            history.note_loads(second, BTreeMap::from([(1, load)]));
        }
        history
    }

    #[test]
    fn health_is_one_sentence_or_a_list() {
        let said = |answered: Option<Answered>, busy: f64| {
            let history = history(busy);
            let found = status_and_refresh(answered.as_ref()).0.map(findings::of).unwrap_or_default();
            health(answered.as_ref(), &found, Some(&history)).into_string()
        };
        assert!(said(None, 0.1).contains("Querying the brokers"));
        assert!(said(Some(Err(Refusal::wrong("a < b"))), 0.1).contains("unknown: a &lt; b"));
        assert!(said(Some(Ok(Arc::new(healthy()))), 0.1).contains("The cluster is healthy."));
        let hot = said(Some(Ok(Arc::new(healthy()))), 0.95);
        assert!(hot.contains("Core 3 of broker 1 is busy 95 %") && hot.contains("/console/nodes/1?core=3"), "{hot}");
        assert!(hot.contains("The cluster is healthy."), "as for `coreline status`: {hot}");
        let late = Status { missing: [(("t".to_owned(), 0), vec![2])].into(), ..healthy() };
        let late = said(Some(Ok(Arc::new(late))), 0.1);
        assert!(late.contains("1 replica is out of sync") && !late.contains("healthy"), "{late}");
    }

    #[test]
    fn a_group_that_keeps_up_is_not_lagging() {
        let mut history = History::default();
        for second in 1..=2_i64 {
            let topics = vec![TopicRow { name: "busy".to_owned(), bytes: second << 20, records: second * 1000 }];
            let load = DescribeLoadResponse { nanos: second * 1_000_000_000, cores: Vec::new(), topics };
            history.note_loads(second, BTreeMap::from([(1, load)]));
        }
        let groups = [("two", "idle", 2), ("stuck", "idle", 100), ("keeps up", "busy", 9999), ("slow", "busy", 10_000)];
        history
            .note_lags(2, &groups.map(|(name, topic, lag)| (name.to_owned(), [(topic.to_owned(), lag)].into())).into());
        let behind =
            groups.map(|(name, _, lag)| LaggingGroup { name: name.to_owned(), lag, ..LaggingGroup::default() });
        assert_eq!(lagging(&behind, &history).iter().map(|group| &group.name).collect::<Vec<_>>(), ["stuck", "slow"]);
        let cards = traffic(&history).into_string();
        assert!(cards.contains(">1.00 MiB/s<") && cards.contains(">1,000 records/s<"), "{cards}");
    }

    #[test]
    fn the_fullest_disk_counts() {
        let mut status = healthy();
        let mut full = status.brokers[0].clone();
        (full.id, full.directories[0].bytes) = (2, Some((1 << 30, 4 << 30)));
        status.brokers.push(full);
        let card = fullest_disk(&status).into_string();
        assert!(card.contains("25 %") && card.contains("1.00 GiB on broker 2"), "{card}");
        status.brokers.clear();
        assert_eq!(fullest_disk(&status).into_string(), "");
    }
}
