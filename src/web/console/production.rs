//! The production checklist, as `coreline status --production` prints it.

use super::page_elements::{ROWS, Tone, badge, notice};
use super::{Page, Tab};
use crate::answer::Refusal;
use crate::app::{App, Work};
use crate::cluster_status::status_and_refresh;
use crate::request::Asked;
use coreline_client::production_checklist::{Checklist, Finding, NOT_CHECKED, Point};
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use maud::{Html, html};
use std::sync::Arc;

pub(super) async fn page(app: &Arc<App>, asked: &Asked) -> Result<Page, Refusal> {
    for operation in [Operation::Describe, Operation::DescribeConfigs] {
        asked.user.check(operation, Resource::Cluster)?;
    }
    // The check reads the settings of all topics, so an open page does not repeat it.
    let (content, refresh) = match app.status(&asked.user).await.transpose()? {
        Some(status) => {
            let check = move |work: &Work| Ok(Checklist::gather(&status, &work.access));
            (describe(&app.on_thread(asked.user.asker(), check).await?), None)
        }
        None => (notice(Tone::Plain, "Querying the brokers …"), Some(status_and_refresh(None).1)),
    };
    Ok(Page { title: "Production checklist".to_owned(), tab: Tab::Overview, above: Some(Vec::new()), content, refresh })
}

fn describe(checklist: &Checklist) -> Html {
    let (passed, failed): (Vec<&Point>, Vec<&Point>) =
        checklist.points.iter().partition(|point| point.findings.is_empty());
    let tone = if failed.is_empty() { Tone::Good } else { Tone::Doubtful };
    html! {
        (notice(tone, format!("{} of {} points pass.", passed.len(), checklist.points.len())))
        @if !passed.is_empty() { p { @for point in passed { (badge(Tone::Good, point.name)) " " } } }
        @for Point { name, findings } in failed {
            h2 { (name) }
            @for Finding { problem, command } in findings.iter().take(ROWS) {
                p.notice.doubtful { (problem) br; code.muted { (command) } }
            }
            @if findings.len() > ROWS { p.muted { "and " (findings.len() - ROWS) " more" } }
        }
        p.muted { "Not checked: " (NOT_CHECKED) ". Topics that you may not describe are left out." }
    }
}
