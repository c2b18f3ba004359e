//! The schema registry. Pages ask it as any client does, so everybody sees here what the REST interface would answer.
//!
//! ```text
//! /console/schemas                      all subjects
//! /console/schemas/subject?subject=     one of them: the text of a version, and what it has changed
//! POST /console/schemas/check           whether another schema would be compatible; registers nothing
//! ```

mod check;
mod difference;
mod subject;

use super::actions::Offer;
use super::actions::schemas::{PURGE, REGISTER, SET_LEVEL};
use super::page_elements::{Tone, address, filter, notice, pager, rows_of_page};
use super::{Page, Tab};
use crate::User;
use crate::answer::Refusal;
use crate::app::App;
use crate::request::Asked;
use bytes::Bytes;
use coreline_registry::rest::{RestAnswer, RestMethod, RestRequest};
use coreline_registry::schema::SchemaType;
use hyper::StatusCode;
use maud::{Html, html};
use serde_json::Value;
use std::time::Duration;

pub(super) use check::check;

const REFRESH: Duration = Duration::from_secs(30);

pub(super) async fn page(app: &App, asked: &Asked, rest: &[&str]) -> Result<Page, Refusal> {
    match rest {
        [] => Ok(list(app, asked).await),
        ["subject"] => subject::page(app, asked).await,
        _ => Err(Refusal::not_found(rest.join("/"))),
    }
}

/// Asks the registry. Returns the body of its answer.
pub(super) async fn ask(
    app: &App,
    user: &User,
    method: RestMethod,
    path: &[&str],
    body: Bytes,
) -> Result<Value, Refusal> {
    // A subject without settings of its own has those of all, and problems are told in words.
    let query = ["defaultToGlobal", "verbose"].map(|name| (name.to_owned(), "true".to_owned()));
    let path = path.iter().map(|part| (*part).to_owned()).collect();
    body_of(app.registry.ask(user, RestRequest { method, path, query: query.into(), body }).await)
}

pub(super) fn body_of(answer: RestAnswer) -> Result<Value, Refusal> {
    if answer.status == 200 {
        return Ok(answer.body);
    }
    let why = answer.body["message"].as_str().unwrap_or("the schema registry rejected the request without a reason");
    Err(Refusal::new(StatusCode::from_u16(answer.status).unwrap_or(StatusCode::BAD_GATEWAY), why))
}

async fn get(app: &App, asked: &Asked, path: &[&str]) -> Result<Value, Refusal> {
    ask(app, &asked.user, RestMethod::Get, path, Bytes::new()).await
}

/// Returns the name of a schema's type. Answers leave out that of Avro.
fn type_of(schema: &Value) -> &str {
    schema["schemaType"].as_str().unwrap_or(SchemaType::Avro.name())
}

pub(super) fn address_of(subject: &str) -> String {
    address(&["console", "schemas", "subject"], &[("subject", subject)])
}

/// Returns the compatibility level of a subject; nothing if it is unknown.
async fn level_of(app: &App, asked: &Asked, subject: &str) -> String {
    let config = get(app, asked, &["config", subject]).await.unwrap_or_default();
    config["compatibilityLevel"].as_str().unwrap_or_default().to_owned()
}

async fn list(app: &App, asked: &Asked) -> Page {
    let content = match get(app, asked, &["subjects"]).await {
        Ok(subjects) => subjects_of_page(app, asked, &subjects).await,
        Err(refusal) => notice(Tone::Bad, &refusal.why),
    };
    Page { title: "Schemas".to_owned(), tab: Tab::Schemas, above: None, content, refresh: Some(REFRESH) }
}

async fn subjects_of_page(app: &App, asked: &Asked, subjects: &Value) -> Html {
    let wanted = asked.query().get("q").unwrap_or_default();
    let names = subjects.as_array().into_iter().flatten().filter_map(Value::as_str);
    let names: Vec<&str> = names.filter(|name| name.contains(wanted)).collect();
    let shown = rows_of_page(asked.query(), names.len());
    let mut rows = Vec::new();
    for name in names.get(shown.clone()).unwrap_or_default() {
        // It may be deleted meanwhile.
        let latest = get(app, asked, &["subjects", name, "versions", "latest"]).await.unwrap_or_default();
        rows.push((*name, latest, level_of(app, asked, name).await));
    }
    let offer = Offer::to(&asked.user, app);
    html! {
        (filter(asked.query(), "Filter by subject"))
        p.links { (offer.link(&REGISTER, &[])) (offer.link(&SET_LEVEL, &[])) (offer.link(&PURGE, &[])) }
        div.scroll {
            table {
                tr { th { "Subject" } th { "Type" } th.number { "Latest version" } th.number { "Id" } th { "Compatibility" } }
                @for (name, latest, level) in &rows {
                    tr {
                        td { a href=(address_of(name)) { (name) } }
                        td { (type_of(latest)) }
                        td.number { (number_in(latest, "version")) }
                        td.number { (number_in(latest, "id")) }
                        td { (level) }
                    }
                }
            }
        }
        (pager(asked.query(), &shown, names.len()))
    }
}

/// Shows a number of an answer; nothing if it is missing.
fn number_in(answer: &Value, name: &str) -> String {
    answer[name].as_i64().map_or_else(String::new, |number| number.to_string())
}
