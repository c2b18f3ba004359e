//! All groups, the ones that lag most first.

use super::{REFRESH, address_of, known_to, or_dash, tone_of};
use crate::answer::Refusal;
use crate::app::{App, Work};
use crate::console::page_elements::{Tone, address, badge, chart, filter, notice, pager, period, rows_of_page};
use crate::console::{Page, Tab};
use crate::history::History;
use crate::login::User;
use crate::request::{Asked, Params};
use coreline_client::Silent;
use coreline_client::group_lag::{Lag, known_age, of_all_groups, total, trend_in_words};
use coreline_client::groups::share::SHARE;
use coreline_client::groups::{Groups, Listed};
use coreline_client::topic_use::active_brokers;
use coreline_formats::Error;
use coreline_formats::cold::Order;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use maud::{Html, html};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;

/// The topics of a group that are named.
const TOPICS_MAX: usize = 3;

/// A group with what its coordinator says about it; `None` where the user may not know it.
#[derive(Clone, Debug)]
struct Shown {
    group: Listed,
    members: Option<usize>,
    lag: Option<Lag>,
    topics: Vec<String>,
}

/// The groups of one page of the list.
#[derive(Debug)]
struct Found {
    groups: Vec<Shown>,
    rows: Range<usize>,
    total: usize,
    silent: Silent,
    /// Why lags may be missing.
    failures: BTreeSet<String>,
}

pub(super) async fn page(app: &App, asked: &Asked) -> Result<Page, Refusal> {
    let is_seen = |group: &str| asked.user.may(Operation::Describe, Resource::Group(group));
    let (query, user) = (asked.query().clone(), asked.user.clone());
    let found = app.on_thread(asked.user.asker(), move |work| ask(work, &user, &query)).await?;
    let content = list(&found, &app.history(), asked.query(), is_seen);
    Ok(Page { title: "Groups".to_owned(), tab: Tab::Groups, above: None, content, refresh: Some(REFRESH) })
}

/// The coordinators tell the lags of all groups at once, which sorts the list. The members are counted only for one page, because
/// there may be thousands of groups.
fn ask(work: &Work, user: &User, query: &Params) -> Result<Found, Error> {
    let mut cluster = Groups::connect(&work.access.servers, &work.access.options)?;
    let (wanted, mut silent) = (query.get("q").unwrap_or_default(), Silent::new());
    let (listed, mut brokers) = (cluster.list_answering(&mut silent)?, active_brokers(&work.access)?);
    brokers.retain(|broker| !silent.contains_key(&broker.id));
    let (mut lags, failures) = of_all_groups(&mut brokers, &[]);
    let shown = |group: Listed| {
        let lags = lags.remove(&group.group).unwrap_or_default();
        let (lag, topics) = ((!lags.is_empty()).then(|| total(&lags)), lags.into_iter().map(|lag| lag.topic).collect());
        Shown { group, members: None, lag, topics }
    };
    let mut groups: Vec<Shown> = listed.into_iter().filter(|group| group.group.contains(wanted)).map(shown).collect();
    // They are in the order of names, and stay so where the lag is equal.
    groups.order_by_key(|shown| Reverse(shown.lag.as_ref().map(|lag| (lag.age_ms / 1000, lag.records))));
    let (rows, total) = (rows_of_page(query, groups.len()), groups.len());
    let mut groups: Vec<Shown> = groups.drain(rows.clone()).collect();
    work.check()?;
    let members =
        cluster.member_counts(&known_to(user, &Vec::from_iter(groups.iter().map(|shown| shown.group.clone()))))?;
    groups.iter_mut().for_each(|shown| shown.members = members.get(&shown.group.group).copied());
    Ok(Found { groups, rows, total, silent, failures })
}

fn list(found: &Found, history: &History, query: &Params, is_seen: impl Fn(&str) -> bool) -> Html {
    html! {
        @for (broker, why) in &found.silent { (notice(Tone::Doubtful, format!("The groups of broker {broker} are missing: {why}"))) }
        @for why in &found.failures { (notice(Tone::Doubtful, format!("Lags may be missing: {why}"))) }
        (filter(query, "Filter by name"))
        div.scroll {
            table {
                tr {
                    th { "Group" } th.number { "Lag in time" } th.number { "Lag" } th { "Trend" } th { (period(&history.lags)) }
                    th { "Type" } th { "Topics" } th { "State" } th.number { "Members" }
                }
                @for Shown { group, members, lag, topics } in &found.groups {
                    tr {
                        td { a href=(address_of(&group.group)) { (group.group) } }
                        td.number { (lag.as_ref().and_then(|lag| known_age(lag.age_ms)).unwrap_or_else(|| or_dash(None))) }
                        td.number { (or_dash(lag.as_ref().map(|lag| lag.records))) }
                        td { (lag.as_ref().and_then(trend_in_words).unwrap_or_default()) }
                        td { @if is_seen(&group.group) && group.kind != SHARE { (chart(&history.lags.line(&group.group), "lag")) } }
                        td { (group.kind) }
                        td {
                            @for (at, topic) in topics.iter().take(TOPICS_MAX).enumerate() {
                                @if at > 0 { ", " } a href=(address(&["console", "topics", topic], &[])) { (topic) }
                            }
                            @if topics.len() > TOPICS_MAX { span.muted { " and " (topics.len() - TOPICS_MAX) " more" } }
                        }
                        td { (badge(tone_of(&group.state), &group.state)) }
                        td.number { (or_dash(members.map(|members| members as i64))) }
                    }
                }
            }
        }
        (pager(query, &found.rows, found.total))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_text_and_unknown_numbers_are_dashes() {
        let listed = |name: &str| Listed {
            group: name.to_owned(),
            protocol: String::new(),
            kind: "Classic".to_owned(),
            state: "Stable".to_owned(),
        };
        let groups = vec![
            Shown {
                group: listed("<b>&"),
                members: Some(2),
                lag: Some(Lag { records: 1234, age_ms: 180_000, ..Lag::default() }),
                topics: vec!["orders".to_owned()],
            },
            Shown { group: listed("../x"), members: None, lag: None, topics: Vec::new() },
        ];
        let mut history = History::default();
        history.lags.push(1, [("<b>&".to_owned(), 7.0), ("../x".to_owned(), 7.0)]);
        history.lags.push(2, [("<b>&".to_owned(), 9.0), ("../x".to_owned(), 9.0)]);
        let found = Found { groups, rows: 0..2, total: 2, silent: Silent::new(), failures: BTreeSet::new() };
        let page = list(&found, &history, &Params::default(), |group| group != "../x").into_string();
        assert!(page.contains("?group=%3Cb%3E%26\">&lt;b&gt;&amp;</a>") && page.contains(">1,234<"), "{page}");
        assert!(page.contains("?group=..%2Fx\"") && page.matches(">–<").count() == 3, "{page}");
        assert!([">3 min<", ">Classic<", ">orders</a>"].iter().all(|cell| page.contains(cell)), "{page}");
        assert_eq!(
            page.matches("<polyline").count(),
            1,
            "the history of a group is only for those who may describe it"
        );
    }
}
