//! The backups of the cluster: the last one, and the earlier ones that a restore can go back to.

use super::page_elements::{Tone, facts, moment, notice, pager, rows_of_page, table};
use super::{Page, Tab};
use crate::answer::Refusal;
use crate::app::{App, Work};
use crate::request::{Asked, Params};
use coreline_client::groups::share::age_in_words;
use coreline_client::last_backup::{BackupState, LastBackup};
use coreline_client::topic_use::active_brokers;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use maud::{Html, html};
use std::time::Duration;

const REFRESH: Duration = Duration::from_secs(10);

pub(super) async fn page(app: &App, asked: &Asked) -> Result<Page, Refusal> {
    asked.user.check(Operation::Describe, Resource::Cluster)?;
    let ask = |work: &Work| Ok(LastBackup::ask_all(active_brokers(&work.access)?));
    let content = match app.on_thread(asked.user.asker(), ask).await? {
        Some(LastBackup(state)) => describe(&state, asked.query()),
        None => html! {
            (notice(Tone::Doubtful, "Backups are disabled."))
            p {
                "With " code { "coreline.remote.storage.url" } " and " code { "coreline.backup.interval.ms" }
                ", the cluster backs up its records, offsets and settings to an object store."
            }
        },
    };
    Ok(Page {
        title: "Backups".to_owned(),
        tab: Tab::Overview,
        above: Some(Vec::new()),
        content,
        refresh: Some(REFRESH),
    })
}

fn describe(state: &BackupState, query: &Params) -> Html {
    if !state.drives {
        return notice(Tone::Bad, "The state of the backups is unknown: the broker that takes them does not respond.");
    }
    let age = |time_ms: i64| age_in_words(state.now_ms.saturating_sub(time_ms).max(0));
    let earlier = state.kept.iter().rev().filter(|kept| Some(**kept) != state.latest);
    let all: Vec<_> = state.latest.iter().chain(earlier).collect();
    let shown = rows_of_page(query, all.len());
    let rows = all[shown.clone()].iter().map(|each| {
        [moment(each.time_ms), html! { (age(each.time_ms)) }, html! { span.mono { (each.index.to_string()) } }]
    });
    html! {
        @if let Some(why) = &state.failure { (notice(Tone::Bad, format!("The last attempt has failed: {why}"))) }
        @if let (Some(latest), Some(oldest)) = (state.latest, all.last()) {
            (facts([
                ("Last backup", html! { (age(latest.time_ms)) " ago" }),
                ("Oldest backup", html! { (age(oldest.time_ms)) " ago" }),
                ("Backups to restore from", html! { (all.len()) }),
            ]))
            p.muted {
                code { "coreline restore" } " brings back the cluster or a topic, and " code { "coreline backup verify" } " checks the objects."
            }
            (table(["Time", "Age", "Name"], rows))
            (pager(query, &shown, all.len()))
        } @else {
            (notice(Tone::Doubtful, "No complete backup is known yet. After a restart, the broker first reads the object store."))
        }
    }
}
