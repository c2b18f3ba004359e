//! Looks for hanging transactions: open ones that no coordinator will end. The search asks every partition for its
//! producers, so it begins only when somebody wants it.

use super::held_back;
use crate::answer::Refusal;
use crate::app::{App, Work};
use crate::console::actions::is_offered;
use crate::console::page_elements::{Tone, address, moment, notice, number};
use crate::console::{Page, Tab};
use crate::request::{Asked, Params};
use coreline_client::groups::TopicPartition;
use coreline_client::in_words::counted;
use coreline_client::now_ms;
use coreline_client::transactions::{Open, Transactions};
use coreline_cluster::controller::{ClusterImage, TopicImage};
use coreline_formats::Error;
use coreline_node::net::on_behalf::Asker;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use maud::{Html, html};
use std::collections::BTreeMap;

/// Partitions that are asked before the search looks whether it may go on.
const PORTION: usize = 1000;
/// Transactions that one page shows.
const SHOWN_MAX: usize = 100;
/// Younger transactions may still be ended by their producer: the longest timeout that brokers allow by default.
const MINUTES: i64 = 15;

#[derive(Debug, Default)]
struct Found {
    open: Vec<Open>,
    /// Records that consumers with `read_committed` do not get, by partition.
    held: BTreeMap<TopicPartition, i64>,
    /// Partitions that were asked.
    asked: usize,
    /// The topic with which the search goes on; `None` if it has seen everything.
    next: Option<String>,
}

pub(super) async fn page(app: &App, asked: &Asked) -> Result<Page, Refusal> {
    let query = asked.query();
    let minutes: i64 = query.parsed("minutes", MINUTES)?;
    let mut content = form(query, minutes);
    if query.get("minutes").is_some() {
        let is_seen = |topic: &str| asked.user.may(Operation::Read, Resource::Topic(topic));
        let image = app.metadata().await?;
        let topics = topics(&image, query, is_seen);
        // By the rights of the node: with those of a user who may not see all transactional ids, a transaction of
        // somebody else would look as if nobody ended it. The list has only topics that the user may read.
        let found =
            app.on_thread_for(&asked.user.asker(), Asker::Node, move |work| search(work, topics, minutes)).await?;
        let may = |operation| is_offered(app, &asked.user, operation, Resource::Cluster);
        content = html! { (content) (show(&found, query, may(Operation::Alter) || may(Operation::ClusterAction))) };
    }
    let (title, above) = ("Hanging transactions".to_owned(), Some(Vec::new()));
    Ok(Page { title, tab: Tab::Transactions, above, content, refresh: None })
}

/// Returns the partitions to ask: those that have a leader, of all topics that the request selects.
fn topics(image: &ClusterImage, query: &Params, is_seen: impl Fn(&str) -> bool) -> Vec<Vec<TopicPartition>> {
    let (only, from) = (query.get("topic"), query.get("from").unwrap_or_default());
    let is_wanted = |topic: &TopicImage| only.is_none_or(|only| *only == *topic.name) && *topic.name >= *from;
    let selected = image.visible_topics().filter(|topic| is_wanted(topic) && is_seen(&topic.name));
    let partitions = selected.map(|topic| {
        let led = (0..).zip(&topic.partitions).filter(|(_, partition)| image.leader_of(partition).is_some());
        led.map(|(index, _)| (topic.name.to_string(), index)).collect()
    });
    partitions.collect()
}

fn search(work: &Work, topics: Vec<Vec<TopicPartition>>, minutes: i64) -> Result<Found, Error> {
    let mut cluster = Transactions::connect(&work.access.servers, &work.access.options)?;
    let (mut found, mut portion) = (Found::default(), Vec::new());
    let mut topics = topics.into_iter().filter(|topic| !topic.is_empty()).peekable();
    while let Some(topic) = topics.next() {
        portion.extend(topic);
        if portion.len() < PORTION && topics.peek().is_some() {
            continue;
        }
        found.asked += portion.len();
        let age = (now_ms(), minutes.saturating_mul(60_000));
        found.open.extend(cluster.find_hanging(std::mem::take(&mut portion), None, age)?);
        if found.open.len() >= SHOWN_MAX || !work.may_go_on() {
            found.next = topics.peek().and_then(|topic| topic.first()).map(|(topic, _)| topic.clone());
            break;
        }
    }
    let partitions: Vec<TopicPartition> = found.open.iter().map(|(partition, _)| partition.clone()).collect();
    found.held = held_back(work, &partitions)?;
    Ok(found)
}

fn form(query: &Params, minutes: i64) -> Html {
    html! {
        p {
            "A transaction is hanging if it is open in a partition but unknown to its coordinator. It will never \
             complete, and it blocks consumers with isolation.level=read_committed at its first offset."
        }
        form method="get" {
            fieldset {
                label {
                    "Topic"
                    input name="topic" value=(query.get("topic").unwrap_or_default()) placeholder="all";
                }
                label { "Minutes since the last record" input type="number" name="minutes" min="0" value=(minutes); }
                button { "Find" }
            }
        }
    }
}

fn show(found: &Found, query: &Params, may_abort: bool) -> Html {
    html! {
        @if found.open.is_empty() {
            (notice(if found.next.is_none() { Tone::Good } else { Tone::Plain }, "No hanging transactions found."))
        } @else {
            div.scroll {
                table {
                    tr {
                        th { "Topic" } th.number { "Partition" } th.number { "Start offset" } th { "Last record" }
                        th.number { "Producer id" } th.number { "Records held back" } th {}
                    }
                    @for (partition, producer) in found.open.iter().take(SHOWN_MAX) {
                        @let first = producer.open_since.unwrap_or(-1).to_string();
                        @let index = partition.1.to_string();
                        tr {
                            td { (partition.0) }
                            td.number { (index) }
                            td.number { (first) }
                            td { (moment(producer.last_timestamp)) }
                            td.number { (producer.id) }
                            td.number { (found.held.get(partition).map_or_else(String::new, |held| number(*held))) }
                            td {
                                @let topic = partition.0.as_str();
                                @let which = [("topic", topic), ("partition", index.as_str()), ("offset", first.as_str())];
                                @if may_abort { a.danger href=(address(&["console", "transactions", "end"], &which)) { "Abort" } }
                            }
                        }
                    }
                }
            }
            @if found.open.len() > SHOWN_MAX {
                p { "and " (found.open.len() - SHOWN_MAX) " more: abort these, and search again" }
            }
        }
        p.muted {
            (counted(number(found.asked as i64), "partition")) " searched. "
            @if let Some(next) = &found.next {
                a href=(query.with("from", next).to_query()) { "Continue with " (next) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_client::transactions::Producer;

    #[test]
    fn a_search_that_has_not_seen_everything_says_where_it_goes_on() {
        let producer = Producer {
            id: 7,
            epoch: 0,
            coordinator_epoch: 0,
            last_sequence: 0,
            last_timestamp: 0,
            open_since: Some(42),
        };
        let at = ("a.b".to_owned(), 3);
        let held = BTreeMap::from([(at.clone(), 1234)]);
        let found = Found { open: vec![(at, producer)], held, asked: 5000, next: Some("c".to_owned()) };
        let page = show(&found, &Params::parse(b"minutes=5&from=a"), true).into_string();
        assert!(page.contains("/end?topic=a.b&amp;partition=3&amp;offset=42\"") && page.contains(">1,234<"), "{page}");
        assert!(page.contains("5,000 partitions") && page.contains("?minutes=5&amp;from=c\""), "{page}");
        assert!(
            show(&Found::default(), &Params::default(), true)
                .into_string()
                .contains("notice good\">No hanging transactions found.")
        );
    }
}
