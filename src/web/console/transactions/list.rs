//! All transactional ids, the oldest open transactions first.

use super::{REFRESH, age, is_open, tone_of};
use crate::answer::Refusal;
use crate::app::{App, Work};
use crate::console::page_elements::{Tone, address, badge, filter, moment, notice, pager, rows_of_page};
use crate::console::{Page, Tab};
use crate::request::{Asked, Params};
use coreline_client::transactions::{Description, Listed, Transactions};
use coreline_client::{Silent, now_ms};
use coreline_formats::Error;
use coreline_formats::cold::Order;
use maud::{Html, html};

/// Open transactions whose age is looked up, to sort them by it. Of more, the others follow without an age.
const DESCRIBED_MAX: usize = 2000;

/// A transactional id; with its description if it has an open transaction.
type Shown = (Listed, Option<Description>);

pub(super) async fn page(app: &App, asked: &Asked) -> Result<Page, Refusal> {
    let wanted = asked.query().get("q").unwrap_or_default().to_owned();
    let (found, silent) = app.on_thread(asked.user.asker(), move |work| ask(work, &wanted)).await?;
    let content = html! {
        @for (broker, why) in &silent { (notice(Tone::Doubtful, format!("The ids of broker {broker} are missing: {why}"))) }
        (list(&found, asked.query(), now_ms()))
    };
    let title = "Transactions".to_owned();
    Ok(Page { title, tab: Tab::Transactions, above: None, content, refresh: Some(REFRESH) })
}

fn ask(work: &Work, wanted: &str) -> Result<(Vec<Shown>, Silent), Error> {
    let mut cluster = Transactions::connect(&work.access.servers, &work.access.options)?;
    let mut silent = Silent::new();
    let mut listed = cluster.list_answering(&mut silent)?;
    listed.retain(|one| one.id.contains(wanted));
    let open: Vec<Listed> = listed.iter().filter(|one| is_open(&one.state)).take(DESCRIBED_MAX).cloned().collect();
    let mut described = cluster.describe_listed(&open)?;
    let with_description = |one: Listed| {
        let description = described.remove(&one.id);
        (one, description)
    };
    let mut found: Vec<Shown> = listed.into_iter().map(with_description).collect();
    found.order_by_key(|(one, described)| {
        let started = described.as_ref().and_then(|described| described.started_ms);
        (!is_open(&one.state), started.unwrap_or(i64::MAX))
    });
    Ok((found, silent))
}

fn list(found: &[Shown], query: &Params, now_ms: i64) -> Html {
    let shown = rows_of_page(query, found.len());
    let page = found.get(shown.clone()).unwrap_or_default();
    html! {
        (filter(query, "Filter by transactional id"))
        p.links { a href=(address(&["console", "transactions", "hanging"], &[])) { "Find hanging transactions" } }
        div.scroll {
            table {
                tr { th { "Transactional id" } th { "State" } th { "Open for" } th { "Started" } th.number { "Producer id" } }
                @for (one, described) in page { (row(one, described.as_ref(), now_ms)) }
            }
        }
        (pager(query, &shown, found.len()))
    }
}

fn row(one: &Listed, described: Option<&Description>, now_ms: i64) -> Html {
    let started = described.filter(|described| is_open(&described.state));
    let started = started.and_then(|described| Some((described.started_ms?, described.timeout_ms)));
    let age_ms = started.map(|(started_ms, _)| now_ms.saturating_sub(started_ms));
    let tone = started.zip(age_ms).map_or(Tone::Plain, |((_, timeout_ms), age_ms)| tone_of(age_ms, timeout_ms));
    html! {
        tr {
            td { a href=(address(&["console", "transactions", "one"], &[("id", &one.id)])) { (one.id) } }
            td { (badge(tone, &one.state)) }
            td { @if let Some(age_ms) = age_ms { (age(age_ms)) } }
            td { @if let Some((started_ms, _)) = started { (moment(started_ms)) } }
            td.number { (one.producer_id) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn a_transaction_that_is_older_than_its_timeout_stands_out() {
        let listed =
            |id: &str, state: &str| Listed { id: id.into(), coordinator: 1, producer_id: 7, state: state.into() };
        let description = Description {
            id: "<a>".into(),
            coordinator: 1,
            producer_id: 7,
            producer_epoch: 0,
            state: "Ongoing".into(),
            timeout_ms: 1000,
            started_ms: Some(1_700_000_000_123),
            partitions: BTreeSet::new(),
        };
        let found = [(listed("<a>", "Ongoing"), Some(description)), (listed("b", "CompleteCommit"), None)];
        let page = |now_ms| list(&found, &Params::default(), now_ms).into_string();
        let late = page(1_700_000_000_123 + 120_000);
        assert!(late.contains("badge bad\">Ongoing") && late.contains(">2 min<"), "{late}");
        assert!(late.contains("2023-11-14 22:13:20.123 UTC") && late.contains("&lt;a&gt;"), "{late}");
        assert!(page(1_700_000_000_900).contains("badge plain\">Ongoing"));
    }
}
