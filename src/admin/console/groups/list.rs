//! All groups, the ones that lag most first.

use super::{REFRESH, address_of, known_to, mood_of, or_dash};
use crate::answer::Refusal;
use crate::app::{App, Work};
use crate::console::page_elements::{badge, chart, filter, pager, period, rows_of_page};
use crate::console::{Page, Tab};
use crate::history::History;
use crate::login::User;
use crate::request::{Asked, Params};
use coreline_client::Trouble;
use coreline_client::groups::share::{SHARE, total_lag};
use coreline_client::groups::{Groups, Listed};
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use maud::{Markup, html};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

/// A group with what its coordinator says about it; `None` where the user may not know it.
#[derive(Clone, Debug)]
struct Shown {
    group: Listed,
    members: Option<usize>,
    lag: Option<i64>,
}

/// The groups of one page of the list.
#[derive(Debug)]
struct Found {
    groups: Vec<Shown>,
    rows: Range<usize>,
    total: usize,
}

pub(super) async fn page(app: &App, asked: &Asked) -> Result<Page, Refusal> {
    let is_seen = |group: &str| asked.user.may(Operation::Describe, Resource::Group(group));
    let known: BTreeMap<String, i64> = {
        let history = app.history();
        let seen = history.lags.latest().filter(|(group, _)| is_seen(group));
        seen.map(|(group, lag)| (group.clone(), lag as i64)).collect()
    };
    let (query, user) = (asked.query().clone(), asked.user.clone());
    let found = app.on_thread(asked.user.asker(), move |work| ask(work, &user, &query, &known)).await?;
    let content = list(&found, &app.history(), asked.query(), is_seen);
    Ok(Page { title: "Groups".to_owned(), tab: Tab::Groups, above: None, content, refresh: Some(REFRESH) })
}

/// Asks only about the groups of one page, because there may be thousands. `known` are the last lags that were measured:
/// they sort the whole list.
fn ask(work: &Work, user: &User, query: &Params, known: &BTreeMap<String, i64>) -> Result<Found, Trouble> {
    let mut cluster = Groups::connect(&work.access.servers, &work.access.options)?;
    let wanted = query.get("q").unwrap_or_default();
    let mut groups = cluster.list(&[], &[])?;
    groups.retain(|group| group.group.contains(wanted));
    // They are in the order of names, and stay so where the lag is equal.
    groups.sort_by_cached_key(|group| Reverse(known.get(&group.group)));
    let (rows, total) = (rows_of_page(query, groups.len()), groups.len());
    let groups = groups.get(rows.clone()).unwrap_or_default();
    let asked = known_to(user, groups);
    let (mut lags, mut members) = (cluster.lags(&asked, &mut |_| work.check())?, cluster.member_counts(&asked)?);
    for Listed { group, .. } in asked.iter().filter(|listed| listed.kind == SHARE) {
        work.check()?;
        // A group that was deleted meanwhile gets dashes.
        let lag = cluster.share_backlog(group).ok().as_ref().and_then(total_lag);
        lags.extend(lag.map(|lag| (group.clone(), [(String::new(), lag)].into())));
        members.extend(cluster.describe_as(SHARE, group).map(|described| (group.clone(), described.members.len())));
    }
    let shown = |group: &Listed| {
        let topics = lags.get(&group.group).filter(|topics| !topics.is_empty());
        let lag = topics.map(|topics| topics.values().copied().fold(0, i64::saturating_add));
        Shown { group: group.clone(), members: members.get(&group.group).copied(), lag }
    };
    let mut groups: Vec<Shown> = groups.iter().map(shown).collect();
    groups.sort_by_key(|shown| Reverse(shown.lag));
    Ok(Found { groups, rows, total })
}

fn list(found: &Found, history: &History, query: &Params, is_seen: impl Fn(&str) -> bool) -> Markup {
    html! {
        (filter(query, "Filter by name"))
        div.scroll {
            table {
                tr {
                    th { "Group" } th.number { "Lag" } th { (period(&history.lags)) } th { "State" } th.number { "Members" }
                }
                @for Shown { group, members, lag } in &found.groups {
                    tr {
                        td { a href=(address_of(&group.group)) { (group.group) } }
                        td.number { (or_dash(*lag)) }
                        td { @if is_seen(&group.group) { (chart(&history.lags.line(&group.group), "lag")) } }
                        td { (badge(mood_of(&group.state), &group.state)) }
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
            Shown { group: listed("<b>&"), members: Some(2), lag: Some(1234) },
            Shown { group: listed("../x"), members: None, lag: None },
        ];
        let mut history = History::default();
        history.lags.push(1, [("<b>&".to_owned(), 7.0), ("../x".to_owned(), 7.0)]);
        history.lags.push(2, [("<b>&".to_owned(), 9.0), ("../x".to_owned(), 9.0)]);
        let found = Found { groups, rows: 0..2, total: 2 };
        let page = list(&found, &history, &Params::default(), |group| group != "../x").into_string();
        assert!(page.contains("?group=%3Cb%3E%26\">&lt;b&gt;&amp;</a>") && page.contains(">1,234<"), "{page}");
        assert!(page.contains("?group=..%2Fx\"") && page.matches(">–<").count() == 2, "{page}");
        assert_eq!(
            page.matches("<polyline").count(),
            1,
            "the history of a group is only for those who may describe it"
        );
    }
}
