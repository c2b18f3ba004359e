//! The groups that read a topic. To find them, all groups are asked for their offsets: so only if somebody wants to know.

use super::super::groups::known_to;
use super::super::page_elements::{address, number, pager, rows_of_page};
use super::super::{Page, Tab};
use super::logs::Logs;
use crate::answer::Refusal;
use crate::app::{App, Work};
use crate::login::User;
use crate::request::Asked;
use coreline_client::Trouble;
use coreline_client::groups::{Groups, Listed, TopicPartition};
use coreline_cluster::controller::TopicImage;
use coreline_connection::OffsetSpec;
use maud::html;
use std::collections::BTreeMap;

/// A group that has committed offsets of the topic.
#[derive(Debug)]
struct Reader {
    group: String,
    state: String,
    /// Records after its offsets.
    lag: i64,
}

fn find(work: &Work, user: &User, topic: &str, partitions: &[i32]) -> Result<Vec<Reader>, Trouble> {
    let ends = Logs::open(&work.access, topic)?.look_up(partitions, OffsetSpec::Latest);
    let known = ends.into_iter().filter_map(|(partition, end)| Some(((topic.to_owned(), partition), end.ok()?)));
    let ends: BTreeMap<TopicPartition, i64> = known.collect();
    let mut groups = Groups::connect(&work.access.servers, &work.access.options)?;
    let all = known_to(user, &groups.list(&[], &[])?);
    let ends = ends.iter().map(|(partition, end)| (partition, *end));
    let lags = groups.lags_behind(ends, &all, &mut |_| work.check())?;
    let reader = |Listed { group, state, .. }: Listed| {
        let lag = *lags.get(&group)?.get(topic)?;
        Some(Reader { group, state, lag })
    };
    Ok(all.into_iter().filter_map(reader).collect())
}

pub(super) async fn page(app: &App, asked: &Asked, topic: &TopicImage) -> Result<Page, Refusal> {
    let (name, partitions): (_, Vec<i32>) =
        (topic.name.to_string(), (0..).zip(&topic.partitions).map(|(at, _)| at).collect());
    let user = asked.user.clone();
    let found = app.on_thread(asked.user.asker(), move |work| find(work, &user, &name, &partitions)).await?;
    let shown = rows_of_page(asked.query(), found.len());
    let above = vec![(topic.name.to_string(), address(&["console", "topics", &topic.name], &[]))];
    let content = html! {
        div.scroll {
            table {
                tr { th { "Group" } th { "State" } th.number { "Lag" } }
                @for reader in &found[shown.clone()] {
                    tr {
                        td { a href=(address(&["console", "groups", "one"], &[("group", &reader.group)])) { (reader.group) } }
                        td { (reader.state) }
                        td.number { (number(reader.lag)) }
                    }
                }
            }
        }
        (pager(asked.query(), &shown, found.len()))
    };
    let title = format!("{}: groups", topic.name);
    Ok(Page { title, tab: Tab::Topics, above: Some(above), content, refresh: None })
}
