//! One group: its members, the partitions that each reads, and how far it is behind.

use super::{REFRESH, lateness, or_dash, share, tone_of};
use crate::answer::Refusal;
use crate::app::{App, Work};
use crate::console::actions::{Offer, groups::DELETE, is_offered, redrive::REDRIVE};
use crate::console::page_elements::{
    Tone, address, badge, chart, facts, notice, number, pager, period, rows_of_page, sorts,
};
use crate::console::{Page, Tab};
use crate::history::History;
use crate::request::{Asked, Params};
use coreline_client::group_lag::{Lag, in_words, known_age};
use coreline_client::groups::share::{Progress, SHARE};
use coreline_client::groups::{self, Description, Groups, Member, TopicPartition, rows};
use coreline_client::unread_record_warnings::retention_warnings;
use coreline_formats::Error;
use coreline_formats::cold::Order;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use maud::{Html, html};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The topics that lag most have a chart.
const CHARTS_MAX: usize = 20;
/// Members without partitions that are named.
const IDLE_MAX: usize = 20;

#[derive(Debug, Default)]
struct Found {
    group: Description,
    lines: Vec<Line>,
    /// By topic, as far as the coordinator tells.
    lags: Vec<Lag>,
}

/// A partition that the group reads.
#[derive(Debug, Default)]
struct Line {
    partition: TopicPartition,
    committed: Option<i64>,
    end: Option<i64>,
    lag: Option<i64>,
    age_ms: Option<i64>,
    /// The member id, the client id and the host.
    member: Option<[String; 3]>,
}

pub(super) async fn page(app: &App, asked: &Asked) -> Result<Page, Refusal> {
    let name = asked.query().needed("group")?;
    let group = name.clone();
    let found = app.on_thread(asked.user.asker(), move |work| ask(work, &group)).await?;
    let (found, shared) = found.ok_or_else(|| Refusal::not_found(&name))?;
    let is_seen = |topic: &str| asked.user.may(Operation::Describe, Resource::Topic(topic));
    let content = html! {
        p.links {
            @if is_offered(app, &asked.user, Operation::Read, Resource::Group(&name)) {
                a.danger href=(address(&["console", "groups", "reset"], &[("group", &name)])) { "Reset offsets" }
            }
            @if found.group.kind == SHARE { (Offer::to(&asked.user, app).link(&REDRIVE, &[("group", &name)])) }
            (Offer::to(&asked.user, app).link(&DELETE, &[("group", &name)]))
        }
        @for warning in found.lags.iter().flat_map(retention_warnings).take(CHARTS_MAX) { (notice(Tone::Doubtful, format!("Group {warning}."))) }
        @if found.group.kind == SHARE {
            (share::describe(&found.group, &shared, &found.lags, asked.query()))
        } @else {
            (describe(&found, &app.history(), asked.query(), is_seen))
        }
    };
    Ok(Page { title: name, tab: Tab::Groups, above: Some(Vec::new()), content, refresh: Some(REFRESH) })
}

/// The progress of a share group, which has no committed offsets.
type Shared = BTreeMap<TopicPartition, Progress>;

fn ask(work: &Work, name: &str) -> Result<Option<(Found, Shared)>, Error> {
    let mut groups = Groups::connect(&work.access.servers, &work.access.options)?;
    let Some(listed) = groups.find(name)? else { return Ok(None) };
    let group = groups.describe_as(&listed.kind, name)?;
    let lags = groups.lateness(name);
    if listed.kind == SHARE {
        return Ok(Some((Found { group, lines: Vec::new(), lags }, groups.share_backlog(name)?)));
    }
    let committed = groups.offsets(name)?;
    let line = |groups::Line { row, end, lag, age_ms }| {
        let member = row.member.map(|member| [&member.id, &member.client_id, &member.host].map(String::clone));
        Some(Line {
            partition: row.partition?,
            committed: row.committed.map(|each| each.offset),
            end,
            lag,
            age_ms,
            member,
        })
    };
    let lines = groups::lines(&mut groups, rows(&group, &committed), &lags)?.into_iter().filter_map(line).collect();
    Ok(Some((Found { group, lines, lags }, Shared::new())))
}

fn describe(found: &Found, history: &History, query: &Params, is_seen: impl Fn(&str) -> bool) -> Html {
    let Description { group, kind, state, assignor, members, coordinator, .. } = &found.group;
    let mut lines: Vec<&Line> = found.lines.iter().collect();
    if query.get("sort") == Some("lag") {
        lines.order_by_key(|line| Reverse(line.lag));
    }
    let mut topics: BTreeMap<&str, i64> = BTreeMap::new();
    for line in &lines {
        let lag = topics.entry(&line.partition.0).or_default();
        *lag = lag.saturating_add(line.lag.unwrap_or(0));
    }
    let lag = topics.values().copied().fold(0, i64::saturating_add);
    let period = period(&history.lags);
    html! {
        (facts([
            ("State", badge(tone_of(state), state)),
            ("Lag", html! { (number(lag)) }),
            ("Lag in time", lateness(&found.lags)),
            (period.as_str(), chart(&history.lags.line(group), "lag")),
            ("Members", html! { (number(members.len() as i64)) }),
            ("Type", html! { (kind) @if !assignor.is_empty() { ", assignor " (assignor) } }),
            ("Coordinator", html! { "broker " (coordinator.1) }),
        ]))
        section {
            h2 { "Topics" }
            (topics_by_lag(&topics, &found.lags, group, history, is_seen))
        }
        section {
            h2 { "Partitions" }
            (partitions(&lines, query))
            (idle_members(members))
        }
    }
}

/// Lists the topics of a group. `is_seen` tells whose history the user may see.
fn topics_by_lag(
    topics: &BTreeMap<&str, i64>,
    lags: &[Lag],
    group: &str,
    history: &History,
    is_seen: impl Fn(&str) -> bool,
) -> Html {
    let mut sorted: Vec<(&str, i64)> = topics.iter().map(|(topic, lag)| (*topic, *lag)).collect();
    sorted.order_by_key(|(_, lag)| Reverse(*lag));
    html! {
        div.scroll {
            table {
                tr { th { "Topic" } th.number { "Lag" } th { "Lag in time" } th { (period(&history.topic_lags)) } }
                @for (topic, lag) in sorted.iter().take(CHARTS_MAX) {
                    @let line = history.topic_lags.line(&(group.to_owned(), (*topic).to_owned()));
                    tr {
                        td { a href=(address(&["console", "topics", topic], &[])) { (topic) } }
                        td.number { (number(*lag)) }
                        td { (lags.iter().find(|lag| lag.topic == *topic).map_or_else(|| or_dash(None), in_words)) }
                        td { @if is_seen(topic) { (chart(&line, "lag")) } }
                    }
                }
            }
        }
        @if sorted.len() > CHARTS_MAX { p.muted { "and " (sorted.len() - CHARTS_MAX) " more with less lag" } }
    }
}

fn partitions(lines: &[&Line], query: &Params) -> Html {
    let shown = rows_of_page(query, lines.len());
    let page = lines.get(shown.clone()).unwrap_or_default();
    html! {
        div.scroll {
            table {
                tr {
                    th { (sorts(query, "", "Topic")) } th.number { "Partition" } th.number { (sorts(query, "lag", "Lag")) }
                    th.number { "Committed offset" } th.number { "Log end offset" } th.number { "Lag in time" }
                    th { "Client" } th { "Host" }
                }
                @for Line { partition: (topic, index), committed, end, lag, age_ms, member } in page {
                    tr {
                        td { (topic) }
                        td.number { (index) }
                        td.number { (or_dash(*lag)) }
                        td.number { (or_dash(*committed)) }
                        td.number { (or_dash(*end)) }
                        td.number { (age_ms.and_then(known_age).unwrap_or_else(|| or_dash(None))) }
                        @if let Some([id, client_id, host]) = member {
                            td title=(id) { (client_id) } td { (host) }
                        } @else {
                            td.muted { "not assigned" } td {}
                        }
                    }
                }
            }
        }
        (pager(query, &shown, lines.len()))
    }
}

fn idle_members(members: &[Member]) -> Html {
    let idle: Vec<&Member> = members.iter().filter(|m| m.assignment.values().all(Vec::is_empty)).collect();
    html! {
        @if !idle.is_empty() {
            p {
                "Members without assigned partitions: " (idle.len()) ". Members in excess of the partition count stay idle."
            }
            ul {
                @for member in idle.iter().take(IDLE_MAX) { li.wrap { (member.client_id) " at " (member.host) } }
                @if idle.len() > IDLE_MAX { li.muted { "and " (idle.len() - IDLE_MAX) " more" } }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_shows_who_reads_what_and_who_reads_nothing() {
        let member = |id: &str, partitions: &[i32]| Member {
            id: id.to_owned(),
            client_id: format!("<{id}>"),
            assignment: BTreeMap::from([("t".to_owned(), partitions.to_vec())]),
            ..Member::default()
        };
        let group = Description {
            group: "g".to_owned(),
            state: "Stable".to_owned(),
            members: vec![member("busy", &[0, 1]), member("idle", &[])],
            ..Description::default()
        };
        let line = |index, committed, lag, member: Option<&str>| Line {
            partition: ("t".to_owned(), index),
            committed: Some(committed),
            lag,
            member: member.map(|id| [id.to_owned(), format!("<{id}>"), String::new()]),
            ..Line::default()
        };
        let lines =
            vec![line(0, 5, Some(1), Some("busy")), line(1, 7, Some(2000), Some("busy")), line(2, 1, None, None)];
        let found = Found { group, lines, ..Found::default() };
        let page = |query: &str| {
            let query = Params::parse(query.as_bytes());
            describe(&found, &History::default(), &query, |_| true).into_string()
        };
        let plain = page("group=g");
        assert!(plain.contains("<td class=\"number\">2,001</td>") && plain.contains("not assigned"), "{plain}");
        assert!(plain.contains("&lt;busy&gt;") && plain.contains("without assigned partitions: 1."), "{plain}");
        // A partition by its lag and its committed offset.
        let place = |page: &str, lag: &str, offset: i64| {
            let found = page.find(&format!("<td class=\"number\">{lag}</td><td class=\"number\">{offset}</td>"));
            found.unwrap_or_else(|| panic!("no lag {lag}: {page}"))
        };
        assert!(place(&plain, "1", 5) < place(&plain, "2,000", 7), "{plain}");
        let sorted = page("group=g&sort=lag");
        assert!(
            place(&sorted, "1", 5) > place(&sorted, "2,000", 7) && sorted.contains("href=\"?group=g\""),
            "{sorted}"
        );
    }
}
