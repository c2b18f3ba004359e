//! One transactional id: its producer, and the partitions of its open transaction.

use super::{REFRESH, age, held_back, is_open, tone_of};
use crate::answer::Refusal;
use crate::app::{App, Work};
use crate::console::actions::is_offered;
use crate::console::page_elements::{Tone, address, badge, facts, moment, number, pager, rows_of_page};
use crate::console::{Page, Tab};
use crate::request::{Asked, Params};
use coreline_client::groups::TopicPartition;
use coreline_client::now_ms;
use coreline_client::transactions::{Description, Transactions};
use coreline_formats::Error;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use maud::{Html, html};
use std::collections::BTreeMap;

type Found = (Description, BTreeMap<TopicPartition, i64>);

pub(super) async fn page(app: &App, asked: &Asked) -> Result<Page, Refusal> {
    let name = asked.query().needed("id")?;
    let id = name.clone();
    let found = app.on_thread(asked.user.asker(), move |work| ask(work, &id)).await?;
    let (found, held) = found.ok_or_else(|| Refusal::not_found(&name))?;
    let may_abort = is_offered(app, &asked.user, Operation::Write, Resource::TransactionalId(&name));
    let content = describe(&found, &held, asked.query(), now_ms(), may_abort);
    Ok(Page { title: name, tab: Tab::Transactions, above: Some(Vec::new()), content, refresh: Some(REFRESH) })
}

fn ask(work: &Work, id: &str) -> Result<Option<Found>, Error> {
    let mut cluster = Transactions::connect(&work.access.servers, &work.access.options)?;
    let Some(found) = cluster.describe(id)? else { return Ok(None) };
    let partitions: Vec<TopicPartition> = found.partitions.iter().cloned().collect();
    let held = held_back(work, &partitions)?;
    Ok(Some((found, held)))
}

fn describe(
    found: &Description,
    held: &BTreeMap<TopicPartition, i64>,
    query: &Params,
    now_ms: i64,
    may_abort: bool,
) -> Html {
    let started_ms = found.started_ms.filter(|_| is_open(&found.state));
    let age_ms = started_ms.map(|started_ms| now_ms.saturating_sub(started_ms));
    let tone = age_ms.map_or(Tone::Plain, |age_ms| tone_of(age_ms, found.timeout_ms));
    html! {
        (facts([
            ("State", badge(tone, &found.state)),
            ("Open", html! {
                @if let Some((started_ms, age_ms)) = started_ms.zip(age_ms) {
                    "for " (age(age_ms)) ", since " (moment(started_ms))
                } @else { "no" }
            }),
            ("Timeout", html! { (number(i64::from(found.timeout_ms))) " ms" }),
            ("Producer", html! { "id " (found.producer_id) ", epoch " (found.producer_epoch) }),
            ("Coordinator", html! { "broker " (found.coordinator) }),
        ]))
        @if started_ms.is_some() && may_abort {
            p.links { a.danger href=(address(&["console", "transactions", "end"], &[("id", &found.id)])) { "Abort" } }
        }
        @if !found.partitions.is_empty() { (partitions(found, held, query)) }
    }
}

fn partitions(found: &Description, held: &BTreeMap<TopicPartition, i64>, query: &Params) -> Html {
    let shown = rows_of_page(query, found.partitions.len());
    html! {
        h2 { "Partitions" }
        p.muted {
            "Consumers with isolation.level=read_committed cannot read past the first open transaction of a \
             partition (the last stable offset) until it completes."
        }
        div.scroll {
            table {
                tr { th { "Topic" } th.number { "Partition" } th.number { "Records held back" } }
                @for partition in found.partitions.iter().skip(shown.start).take(shown.len()) {
                    tr {
                        td { a href=(address(&["console", "topics", &partition.0], &[])) { (partition.0) } }
                        td.number { (partition.1) }
                        td.number { @if let Some(held) = held.get(partition) { (number(*held)) } @else { "–" } }
                    }
                }
            }
        }
        (pager(query, &shown, found.partitions.len()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn only_an_open_transaction_can_be_ended() {
        let at = |index| ("t".to_owned(), index);
        let mut found = Description {
            id: "a&b".into(),
            coordinator: 1,
            producer_id: 7,
            producer_epoch: 0,
            state: "Ongoing".into(),
            timeout_ms: 1000,
            started_ms: Some(5),
            partitions: BTreeSet::from([at(0), at(1)]),
        };
        let held = BTreeMap::from([(at(0), 1234)]);
        let page = |found: &Description| describe(found, &held, &Params::default(), 9, true).into_string();
        let open = page(&found);
        assert!(open.contains("/end?id=a%26b\"") && open.contains(">1,234<") && open.contains(">–<"), "{open}");
        found.state = "CompleteCommit".into();
        assert!(!page(&found).contains("/end?id="));
    }
}
