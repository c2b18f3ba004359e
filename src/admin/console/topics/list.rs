//! All topics, by the metadata alone: quick with 10,000 of them.

use super::super::page_elements::{Mood, address, badge, bytes, filter, listed, number, pager, rows_of_page, sorts};
use super::super::{Page, Tab};
use super::Troubles;
use crate::history::History;
use crate::request::{Asked, Params};
use coreline_pure::controller::{ClusterImage, TopicImage};
use coreline_pure::security::Resource;
use coreline_pure::security::acl::Operation;
use maud::{Markup, html};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

const REFRESH: Duration = Duration::from_secs(5);

/// The bytes that are written in a second, by topic.
type Growth<'a> = BTreeMap<&'a str, f64>;

pub(super) fn page(image: &ClusterImage, history: &History, asked: &Asked) -> Page {
    let query = asked.query();
    let growth: Growth<'_> = history.intake.latest().map(|(topic, rate)| (topic.as_str(), rate)).collect();
    let is_seen = |topic: &str| asked.user.may(Operation::Describe, Resource::Topic(topic));
    let found = select(image, query, is_seen, &growth);
    let shown = rows_of_page(query, found.len());
    let (internal, troubled) = (query.get("internal").is_some(), query.get("only").is_some());
    let link = |name: &str, value: &str, text: &str| html! { a href=(listed(&query.with("page", "").with(name, value))) { (text) } };
    let content = html! {
        (filter(query, "Filter by name"))
        p.links {
            @if troubled { (link("only", "", "Show all")) }
            @else { (link("only", "troubled", "Only offline or under-replicated")) }
            " "
            @if !troubled {
                @if internal { (link("internal", "", "Hide internal topics")) }
                @else { (link("internal", "yes", "Show internal topics")) }
            }
        }
        div.scroll {
            table {
                tr {
                    th { (sorts(query, "", "Topic")) }
                    th.number { (sorts(query, "partitions", "Partitions")) }
                    th.number { "Replication factor" }
                    th.number { (sorts(query, "growth", "Bytes in/s")) }
                    th { "State" }
                }
                @for topic in &found[shown.clone()] { (row(image, topic, growth.get(&*topic.name).copied())) }
            }
        }
        (pager(query, &shown, found.len()))
    };
    Page { title: "Topics".to_owned(), tab: Tab::Topics, above: None, content, refresh: Some(REFRESH) }
}

/// Returns the topics that a user wants and may see, in the wanted order.
fn select<'a>(
    image: &'a ClusterImage,
    query: &Params,
    is_seen: impl Fn(&str) -> bool,
    growth: &Growth<'_>,
) -> Vec<&'a TopicImage> {
    let (wanted, troubled) = (query.get("q").unwrap_or_default(), query.get("only").is_some());
    // The overview counts the troubles of all topics, and groups cannot go on without the internal ones.
    let internal = troubled || query.get("internal").is_some();
    let mut found: Vec<&TopicImage> = image
        .topics()
        .map(|topic| &**topic)
        .filter(|topic| topic.name.contains(wanted) && (internal || !topic.internal) && is_seen(&topic.name))
        .filter(|topic| !troubled || Troubles::of(image, topic) != Troubles::default())
        .collect();
    // The metadata are in the order of names, and stay so where the rest is equal.
    match query.get("sort") {
        Some("partitions") => found.sort_by_key(|topic| Reverse(topic.partitions.len())),
        // Each rate is looked up once, and not for each comparison.
        Some("growth") => {
            found.sort_by_cached_key(|topic| Reverse(growth.get(&*topic.name).map_or(0, |rate| *rate as u64)));
        }
        _ => {}
    }
    found
}

fn row(image: &ClusterImage, topic: &TopicImage, growth: Option<f64>) -> Markup {
    let troubles = Troubles::of(image, topic);
    html! {
        tr {
            td { a href=(address(&["console", "topics", &topic.name], &[])) { (topic.name) } }
            td.number { (number(topic.partitions.len() as i64)) }
            td.number { (topic.partitions.first().map_or(0, |partition| partition.replicas.len())) }
            td.number { @if let Some(rate) = growth.filter(|rate| *rate > 0.0) { (bytes(rate as u64)) } }
            td { (state(troubles)) }
        }
    }
}

/// Says what is wrong with the partitions of a topic; nothing if they are well.
pub(super) fn state(troubles: Troubles) -> Markup {
    html! {
        @if troubles.offline > 0 { (badge(Mood::Bad, format!("{} offline", troubles.offline))) " " }
        @if troubles.under_replicated > 0 {
            (badge(Mood::Doubtful, format!("{} under-replicated", troubles.under_replicated)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::with_topics;
    use super::*;
    use coreline_pure::controller::MetadataRecord;
    use coreline_pure::ids::BrokerId;

    fn names(image: &ClusterImage, query: &str, growth: &Growth<'_>) -> Vec<String> {
        let found = select(image, &Params::parse(query.as_bytes()), |topic| topic != "secret", growth);
        found.iter().map(|topic| topic.name.to_string()).collect()
    }

    #[test]
    fn ten_thousand_topics_have_pages_and_a_filter() {
        let all = (0..10_000).map(|n| format!("topic-{n:05}"));
        let image = with_topics(all.chain(["secret".to_owned(), "__consumer_offsets".to_owned()]));
        let growth = Growth::from([("topic-00007", 9.0), ("topic-09999", 10.0)]);
        assert_eq!(names(&image, "", &growth).len(), 10_000);
        assert_eq!(names(&image, "internal=yes", &growth)[0], "__consumer_offsets");
        assert_eq!(names(&image, "q=0999", &growth).len(), 11, "09990 to 09999, and 00999");
        assert_eq!(names(&image, "sort=growth", &growth)[..3], ["topic-09999", "topic-00007", "topic-00000"]);
        assert_eq!(names(&image, "only=troubled", &growth), [""; 0]);
        let query = Params::parse(b"page=100");
        let shown = rows_of_page(&query, 10_000);
        assert!(pager(&query, &shown, 10_000).into_string().contains("9901 to 10000 of 10000"));
    }

    #[test]
    fn troubled_topics_are_listed_also_if_they_are_internal() {
        let mut image = with_topics(["t", "__consumer_offsets"].map(str::to_owned).into_iter());
        image.apply(&MetadataRecord::BrokerFenced { id: BrokerId(1), fenced: true });
        assert_eq!(names(&image, "only=troubled", &Growth::new()), ["__consumer_offsets", "t"]);
        assert_eq!(names(&image, "", &Growth::new()), ["t"]);
    }

    #[test]
    fn a_name_is_text() {
        // The metadata of a damaged cluster could have such a name.
        let image = with_topics(std::iter::once("<b>\"".to_owned()));
        let topic = image.topic("<b>\"").expect("created");
        let row = row(&image, topic, Some(2048.0)).into_string();
        assert!(row.contains(">&lt;b&gt;&quot;</a>") && row.contains("/console/topics/%3Cb%3E%22\""), "{row}");
        assert!(row.contains("2.00 KiB"), "{row}");
    }
}
