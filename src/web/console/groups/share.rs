//! One share group: how many records wait in each partition, and who works on them.

use super::{lateness, or_dash, tone_of};
use crate::console::page_elements::{address, badge, facts, number, pager, rows_of_page};
use crate::request::Params;
use coreline_client::group_lag::Lag;
use coreline_client::groups::share::{Progress, age_in_words, total_lag};
use coreline_client::groups::{Description, TopicPartition};
use maud::{Html, html};
use std::collections::BTreeMap;

/// The members that are named.
const MEMBERS_MAX: usize = 200;

pub(super) fn describe(
    group: &Description,
    partitions: &BTreeMap<TopicPartition, Progress>,
    lags: &[Lag],
    query: &Params,
) -> Html {
    let Description { state, members, coordinator, .. } = group;
    let shown = rows_of_page(query, partitions.len());
    let readers = |(topic, index): &TopicPartition| {
        members.iter().filter(|member| member.assignment.get(topic).is_some_and(|own| own.contains(index))).count()
    };
    let age = |age_ms: Option<i64>| age_ms.map_or_else(|| or_dash(None), age_in_words);
    let waiting_for = |progress: &Progress| progress.age_ms.filter(|_| progress.lag != Some(0));
    html! {
        (facts([
            ("State", badge(tone_of(state), state)),
            ("Lag", html! { (or_dash(total_lag(partitions))) }),
            ("Oldest record", html! { (age(partitions.values().filter_map(waiting_for).max())) }),
            ("Lag in time", lateness(lags)),
            ("Members", html! { (number(members.len() as i64)) }),
            ("Type", html! { "Share" }),
            ("Coordinator", html! { "broker " (coordinator.1) }),
        ]))
        section {
            h2 { "Partitions" }
            p.muted { "All records before the start offset are finished. The lag counts the records after it that are not." }
            div.scroll {
                table {
                    tr {
                        th { "Topic" } th.number { "Partition" } th.number { "Lag" } th.number { "Start offset" }
                        th.number { "Members" } th.number { "Oldest record" }
                    }
                    @for (partition, progress) in partitions.iter().skip(shown.start).take(shown.len()) {
                        tr {
                            td { a href=(address(&["console", "topics", &partition.0], &[])) { (partition.0) } }
                            td.number { (partition.1) }
                            td.number { (or_dash(progress.lag)) }
                            td.number { (or_dash(progress.start)) }
                            td.number { (readers(partition)) }
                            td.number { (age(waiting_for(progress))) }
                        }
                    }
                }
            }
            (pager(query, &shown, partitions.len()))
        }
        @if !members.is_empty() {
            section {
                h2 { "Members" }
                div.scroll {
                    table {
                        tr { th { "Client" } th { "Host" } th.number { "Partitions" } }
                        @for member in members.iter().take(MEMBERS_MAX) {
                            tr {
                                td title=(member.id) { (member.client_id) } td { (member.host) }
                                td.number { (member.assignment.values().map(Vec::len).sum::<usize>()) }
                            }
                        }
                    }
                }
                @if members.len() > MEMBERS_MAX { p.muted { "and " (members.len() - MEMBERS_MAX) " more" } }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_client::groups::Member;

    #[test]
    fn names_are_text_and_partitions_count_their_members() {
        let assignment = BTreeMap::from([("t".to_owned(), vec![0])]);
        let member = Member { client_id: "<b>".to_owned(), assignment, ..Member::default() };
        let group = Description { members: vec![member; 2], ..Description::default() };
        let progress = [
            Progress { start: Some(7), lag: Some(1234), age_ms: Some(200_000), leader_epoch: None },
            Progress::default(),
        ];
        let partitions = (0..).zip(progress).map(|(index, progress)| (("t".to_owned(), index), progress)).collect();
        let page = describe(&group, &partitions, &[], &Params::default())
            .into_string()
            .replace("</td><td class=\"number\">", "|");
        assert!(
            page.contains("|0|1,234|7|2|3 min<") && page.contains("|1|–|–|0|–<") && page.contains("&lt;b&gt;"),
            "{page}"
        );
    }
}
