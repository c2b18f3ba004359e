//! All topics. Only the leaders know how much a topic holds, so they are asked about the topics on the page, and about all
//! others only to sort by size or records.

use super::super::actions::{Offer, topics::CREATE};
use super::super::page_elements::{
    Tone, address, badge, bytes, filter, listed, notice, number, pager, rows_of_page, sorts,
};
use super::super::{Page, Tab};
use super::Troubles;
use crate::User;
use crate::answer::Refusal;
use crate::app::{App, Work};
use crate::request::{Asked, Params};
use coreline_client::leaders::Leaders;
use coreline_client::topic_volumes::{Volume, measure};
use coreline_cluster::controller::{ClusterImage, TopicImage};
use coreline_cluster::settings::topic_config;
use coreline_config::BrokerConfig;
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use maud::{Html, html};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

const REFRESH_MIN: Duration = Duration::from_secs(5);
/// The parameter `sort` and the heading of each column of figures.
const COLUMNS: [(&str, &str); 7] = [
    ("partitions", "Partitions"),
    ("replicas", "Replication factor"),
    ("size", "Size"),
    ("records", "Records"),
    ("growth", "Bytes in/s"),
    ("rate", "Records/s"),
    ("retention", "Retention"),
];

/// What the metadata do not say about topics, by name.
#[derive(Debug, Default)]
struct Figures {
    byte_rates: BTreeMap<String, f64>,
    record_rates: BTreeMap<String, f64>,
    volumes: BTreeMap<String, Volume>,
    /// The time in milliseconds, which is the largest number without a limit, and the whole policy in words.
    retentions: BTreeMap<String, (i64, String)>,
}

impl Figures {
    /// Returns the figure of a topic in a column; `None` if it is unknown.
    fn of(&self, topic: &TopicImage, column: &str) -> Option<i64> {
        let name = &*topic.name;
        match column {
            "partitions" => Some(topic.partitions.len() as i64),
            "replicas" => topic.partitions.first().map(|partition| partition.target().count() as i64),
            "size" => self.volumes.get(name)?.bytes,
            "records" => self.volumes.get(name)?.records,
            "growth" => Some(self.byte_rates.get(name).map_or(0, |rate| rate.ceil() as i64)),
            "rate" => Some(self.record_rates.get(name).map_or(0, |rate| rate.ceil() as i64)),
            "retention" => self.retentions.get(name).map(|(ms, _)| *ms),
            _ => None,
        }
    }

    /// Sorts by a column, the largest first. Equal topics stay in the order of their names.
    fn sort(&self, topics: &mut [&TopicImage], column: &str) {
        topics.sort_by_cached_key(|topic| Reverse(self.of(topic, column)));
    }

    fn add_volumes(&mut self, work: &Work, user: &User, topics: &[&TopicImage]) -> Result<(), Error> {
        let leaders = &mut Leaders::connect(&work.access.servers, &work.access.options)?;
        for names in topics.chunks(1000).map(|chunk| chunk.iter().map(|topic| &*topic.name).collect::<Vec<_>>()) {
            work.check()?;
            self.volumes.extend(measure(leaders, &names, user.may(Operation::Describe, Resource::Cluster))?);
        }
        Ok(())
    }

    fn add_retentions(&mut self, config: &BrokerConfig, image: &ClusterImage, user: &User, topics: &[&TopicImage]) {
        let seen = topics.iter().filter(|topic| user.may(Operation::DescribeConfigs, Resource::Topic(&topic.name)));
        self.retentions.extend(seen.map(|topic| (topic.name.to_string(), retention(config, image, topic))));
    }
}

fn retention(config: &BrokerConfig, image: &ClusterImage, topic: &TopicImage) -> (i64, String) {
    let (log, _) = topic_config(config, image, topic);
    let [ms, size] =
        [log.retention_ms, log.retention_bytes].map(|limit| u64::try_from(limit).ok().filter(|_| log.deletes));
    let time = ms.map(|ms| {
        let units = [(86_400_000, "days"), (3_600_000, "h"), (60_000, "min"), (1000, "s")];
        let (length, unit) = units.into_iter().find(|(length, _)| ms >= 2 * length).unwrap_or((1, "ms"));
        format!("{} {unit}", (ms as f64 * 10.0 / length as f64).round() / 10.0)
    });
    let size = size.map(|size| format!("{} per partition", bytes(size)));
    let words: Vec<_> = [log.compacted.then(|| "compacted".to_owned()), time, size].into_iter().flatten().collect();
    (ms.map_or(i64::MAX, u64::cast_signed), if words.is_empty() { "unlimited".to_owned() } else { words.join(", ") })
}

pub(super) async fn page(app: &App, asked: &Asked, image: Arc<ClusterImage>) -> Result<Page, Refusal> {
    let (began, query) = (Instant::now(), asked.query());
    let figures = {
        let history = app.history();
        let byte_rates = history.intake.latest().map(|(topic, rate)| (topic.clone(), rate)).gather();
        Figures { byte_rates, record_rates: history.record_rates.clone(), ..Figures::default() }
    };
    let has_mirrors = !image.mirrors.links.is_empty();
    let (config, own) = (Arc::clone(&app.config), asked.clone());
    let list = app.on_thread(asked.user.asker(), move |work| Ok(list(work, &config, &image, &own, figures))).await?;
    let (internal, troubled) = (query.get("internal").is_some(), query.get("only").is_some());
    let link = |name: &str, value: &str, text: &str| html! { a href=(listed(&query.with("page", "").with(name, value))) { (text) } };
    let content = html! {
        (filter(query, "Filter by name"))
        p.links {
            (Offer::to(&asked.user, app).link(&CREATE, &[]))
            @if troubled { (link("only", "", "Show all")) }
            @else { (link("only", "troubled", "Only offline or under-replicated")) }
            " "
            @if !troubled {
                @if internal { (link("internal", "", "Hide internal topics")) }
                @else { (link("internal", "yes", "Show internal topics")) }
            }
            " " a href="/console/trash" { "Trash" }
            @if has_mirrors { " " a href="/console/mirrors" { "Mirrors" } }
        }
        (list)
    };
    // An open page must not keep the leaders of a large cluster busy.
    let refresh = Some(REFRESH_MIN.max(began.elapsed() * 10));
    Ok(Page { title: "Topics".to_owned(), tab: Tab::Topics, above: None, content, refresh })
}

fn list(work: &Work, config: &BrokerConfig, image: &ClusterImage, asked: &Asked, mut figures: Figures) -> Html {
    let (query, user, order) = (asked.query(), &asked.user, asked.query().get("sort").unwrap_or_default());
    let mut found = select(image, query, |topic| user.may(Operation::Describe, Resource::Topic(topic)));
    let (shown, is_by_volume) = (rows_of_page(query, found.len()), ["size", "records"].contains(&order));
    let of_all = is_by_volume.then(|| figures.add_volumes(work, user, &found));
    if order == "retention" {
        figures.add_retentions(config, image, user, &found);
    }
    figures.sort(&mut found, order);
    let on_page = &found[shown.clone()];
    figures.add_retentions(config, image, user, on_page);
    let measured = of_all.unwrap_or_else(|| figures.add_volumes(work, user, on_page));
    html! {
        @if let Err(why) = measured { (notice(Tone::Doubtful, format!("Sizes and records are incomplete: {why}"))) }
        div.scroll {
            table {
                tr {
                    th { (sorts(query, "", "Topic")) } th { "State" }
                    @for (column, heading) in COLUMNS { th.number { (sorts(query, column, heading)) } }
                }
                @for topic in on_page { (row(image, topic, &figures)) }
            }
        }
        (pager(query, &shown, found.len()))
    }
}

/// Returns the topics that a user wants and may see, in the order of their names.
fn select<'a>(image: &'a ClusterImage, query: &Params, is_seen: impl Fn(&str) -> bool) -> Vec<&'a TopicImage> {
    let (wanted, troubled) = (query.get("q").unwrap_or_default(), query.get("only").is_some());
    // The overview counts the troubles of all topics, and groups cannot go on without the internal ones.
    let internal = troubled || query.get("internal").is_some();
    image
        .visible_topics()
        .map(|topic| &**topic)
        .filter(|topic| topic.name.contains(wanted) && (internal || !topic.internal) && is_seen(&topic.name))
        .filter(|topic| !troubled || Troubles::of(image, topic) != Troubles::default())
        .collect()
}

fn row(image: &ClusterImage, topic: &TopicImage, figures: &Figures) -> Html {
    let troubles = Troubles::of(image, topic);
    let text = |column| match (column, figures.of(topic, column)) {
        (_, None) => "–".to_owned(),
        ("retention", _) => figures.retentions[&*topic.name].1.clone(),
        ("size" | "growth", Some(size)) => bytes(size.unsigned_abs()),
        (_, Some(count)) => number(count),
    };
    html! {
        tr {
            td { a href=(address(&["console", "topics", &topic.name], &[])) { (topic.name) } }
            td { @if troubles == Troubles::default() { span.muted { "in sync" } } @else { (state(troubles)) } }
            @for (column, _) in COLUMNS { td.number { (text(column)) } }
        }
    }
}

/// Says what is wrong with the partitions of a topic; nothing if they are well.
pub(super) fn state(troubles: Troubles) -> Html {
    html! {
        @if troubles.offline > 0 { (badge(Tone::Bad, format!("{} offline", troubles.offline))) " " }
        @if troubles.under_replicated > 0 {
            (badge(Tone::Doubtful, format!("{} under-replicated", troubles.under_replicated)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::with_topics;
    use super::*;
    use coreline_cluster::controller::MetadataRecord;
    use coreline_formats::ids::BrokerId;

    fn names(image: &ClusterImage, query: &str, figures: &Figures) -> Vec<String> {
        let query = Params::parse(query.as_bytes());
        let mut found = select(image, &query, |topic| topic != "secret");
        figures.sort(&mut found, query.get("sort").unwrap_or_default());
        found.iter().map(|topic| topic.name.to_string()).collect()
    }

    #[test]
    fn ten_thousand_topics_have_pages_and_a_filter() {
        let all = (0..10_000).map(|n| format!("topic-{n:05}"));
        let image = with_topics(all.chain(["secret".to_owned(), "__consumer_offsets".to_owned()]));
        let byte_rates = [("topic-00007".to_owned(), 9.0), ("topic-09999".to_owned(), 10.0)].into();
        let growth = Figures { byte_rates, ..Figures::default() };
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
        assert_eq!(names(&image, "only=troubled", &Figures::default()), ["__consumer_offsets", "t"]);
        assert_eq!(names(&image, "", &Figures::default()), ["t"]);
    }

    #[test]
    fn retention_is_what_the_cleanup_policy_applies() {
        let (image, config) = (with_topics(std::iter::once("t".to_owned())), BrokerConfig::of(&[]));
        for (settings, ms, words) in [
            (&[][..], 604_800_000, "7 days"),
            (&[("retention.ms", "-1")], i64::MAX, "unlimited"),
            (&[("cleanup.policy", "compact"), ("retention.bytes", "1")], i64::MAX, "compacted"),
            (&[("retention.ms", "9000000"), ("retention.bytes", "2048")], 9_000_000, "2.5 h, 2.00 KiB per partition"),
        ] {
            let configs = settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
            let topic = TopicImage { configs, ..(**image.topic("t").expect("created")).clone() };
            assert_eq!(retention(&config, &image, &topic), (ms, words.to_owned()));
        }
    }

    #[test]
    fn a_name_is_text() {
        // The metadata of a damaged cluster could have such a name.
        let image = with_topics(std::iter::once("<b>\"".to_owned()));
        let topic = image.topic("<b>\"").expect("created");
        let figures = Figures { byte_rates: [(topic.name.to_string(), 2048.0)].into(), ..Figures::default() };
        let row = row(&image, topic, &figures).into_string();
        assert!(row.contains(">&lt;b&gt;&quot;</a>") && row.contains("/console/topics/%3Cb%3E%22\""), "{row}");
        assert!(row.contains("2.00 KiB"), "{row}");
    }
}
