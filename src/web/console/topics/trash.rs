//! The deleted topics that can still come back, and the action that brings one back.

use crate::answer::Refusal;
use crate::app::{App, Work};
use crate::console::actions::{Action, Command, Control, Field, Input, Needs, Offer, Plan, conflict};
use crate::console::page_elements::{Tone, address, moment, notice, pager, rows_of_page, table};
use crate::console::{Page, Tab};
use crate::request::Asked;
use coreline_client::groups::share::age_in_words;
use coreline_client::in_words::counted;
use coreline_client::topic_changes::Mode;
use coreline_client::trash::{Undeletion, id_of, problems};
use coreline_client::{Admin, groups_blocking_undelete, now_ms};
use coreline_formats::log::partition_metadata::decode_id;
use coreline_formats::protocol::manage_trash::TrashedTopic;
use coreline_security::acl_binding::Operation;
use maud::html;
use std::time::Duration;

const REFRESH: Duration = Duration::from_secs(10);

pub(in crate::console) static UNDELETE: Action = Action {
    name: "undelete-topic",
    title: "Undelete",
    done: "The topic is back.",
    tab: Tab::Topics,
    needs: Needs::TopicOrCluster(Operation::Create),
    fields: &[Field("topic", "Topic", Control::Given), Field("id", "Id", Control::Given)],
    plan: |input| Box::pin(undelete(input)),
};

pub(in crate::console) async fn page(app: &App, asked: &Asked) -> Result<Page, Refusal> {
    let ask = |work: &Work| Admin::new(&mut work.access.connect()?).list_trash();
    let topics = app.on_thread(asked.user.asker(), ask).await?;
    let (shown, offer) = (rows_of_page(asked.query(), topics.len()), Offer::to(&asked.user, app));
    let row = |topic: &TrashedTopic| {
        let left =
            (topic.expires_ms < i64::MAX).then(|| age_in_words(topic.expires_ms.saturating_sub(now_ms()).max(0)));
        [
            html! { (topic.name) @for problem in problems(topic) { br; span.doubtful { (problem) } } },
            offer.link(&UNDELETE, &[("topic", &topic.name), ("id", &id_of(topic))]),
            html! { (topic.partitions) },
            moment(topic.deleted_ms),
            html! { @if let Some(left) = left { "in " (left) } @else { "never" } },
        ]
    };
    let content = html! {
        @if topics.is_empty() {
            p.muted { "The trash has no topic that you may describe. A deleted topic stays here for " code { "coreline.topic.trash.ms" } "." }
        } @else {
            (table(["Topic", "", "Partitions", "Deleted", "Purged"], topics[shown.clone()].iter().map(row)))
            (pager(asked.query(), &shown, topics.len()))
            p.muted { "If a name is in use again, run " code { "coreline topic undelete" } " with " code { "--replace" } " or " code { "--as" } "." }
        }
    };
    Ok(Page { title: "Trash".to_owned(), tab: Tab::Topics, above: Some(Vec::new()), content, refresh: Some(REFRESH) })
}

async fn undelete(input: Input) -> Result<Plan, Refusal> {
    let (name, id) = (input.form.needed("topic")?, input.form.needed("id")?);
    let topic_id = decode_id(&id).ok_or_else(|| Refusal::wrong(format!("id: expected the id of a topic, got {id}")))?;
    let undeletion = Undeletion { names: vec![name.clone()], id: Some(topic_id), ..Undeletion::default() };
    let check = undeletion.clone();
    let found = input.call(move |client| Admin::new(client).undelete(check, Mode::ValidateOnly)).await?;
    let topic = found.first().ok_or_else(|| Refusal::not_found(format!("topic {name}")))?;
    let effect = html! {
        p {
            "The topic " strong { (name) } " will come back with its " (counted(topic.partitions, "partition"))
            ", its records, its settings and the offsets that groups had committed."
        }
        @for problem in problems(topic) { (notice(Tone::Doubtful, format!("It has {problem}."))) }
        @if topic.retention_ms >= 0 {
            p { "Its records keep their timestamps, so retention at once deletes any that are older than " (age_in_words(topic.retention_ms)) "." }
        }
        @if topic.was_mirrored { (notice(Tone::Doubtful, "It was a mirrored topic, and comes back as an ordinary one.")) }
    };
    let command = Command::new("coreline topic undelete").argument(&name).flag("id", &id);
    let wanted = name.clone();
    if let Some(why) =
        input.work(move |work| Ok(groups_blocking_undelete::objection(&work.access, &[wanted.as_str()]))).await?
    {
        return Err(conflict(format!("{why}. If that is intended, run: {}", command.switch("force"))));
    }
    let apply = input.call(move |client| Admin::new(client).undelete(undeletion, Mode::Apply));
    Ok(Plan::leading_to(address(&["console", "topics", &name], &[]), effect, command, apply))
}
