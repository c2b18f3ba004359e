//! The console: pages for a browser, made here and complete without a script. A link to a page shows a colleague the same.
//!
//! ```text
//! GET  /console/topics?q=a                                  the whole page
//! GET  the same, with "Accept: text/event-stream"           its content, again whenever it has changed
//! POST /console/actions/delete-topic                        changes something, and leads to the page that shows it
//! ```
//!
//! | file | job |
//! | --- | --- |
//! | `layout` | what all pages have around their content |
//! | `page_elements` | tables, charts, links: what pages are made of |
//! | `assets` | the stylesheet and the script |
//! | `live` | keeps an open page up to date |
//! | `login` | the login page and the logout |
//! | `actions/` | what the console can change, with previews |
//! | `indent` | JSON in lines |
//! | all others | one page each, with those below it |
//!
//! Everything that comes from a record or a name is text: the templates escape it, and nothing here uses the way round that.

mod actions;
mod assets;
mod audit;
mod backups;
mod balancing;
mod client_metrics;
mod clients;
mod groups;
mod indent;
mod latency;
mod layout;
mod live;
mod load;
mod login;
mod mirrors;
mod nodes;
mod overview;
pub(crate) mod page_elements;
mod production;
mod schemas;
mod security;
mod settings;
mod topics;
mod transactions;

use super::answer::{Answer, Refusal};
use super::app::App;
use super::request::Asked;
use hyper::{Method, StatusCode};
use layout::Viewer;
use maud::{Html, html};
use std::sync::Arc;
use std::time::Duration;

/// Where the console begins.
pub(crate) const PATH: &str = "/console/";

/// The parts of the console, in the order of the menu.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tab {
    /// Whether the cluster works.
    Overview,
    /// Nodes and their cores.
    Nodes,
    /// Topics, their partitions and records.
    Topics,
    /// Groups and their lag.
    Groups,
    /// Transactions.
    Transactions,
    /// The latency of requests.
    Latency,
    /// The schema registry.
    Schemas,
    /// The load by client, user, topic, core and disk.
    Load,
    /// The balancer, maintenance and decommissioning.
    Balancing,
    /// Users, ACLs and quotas.
    Security,
}

/// A page without what is around it.
#[derive(Clone, Debug)]
pub(crate) struct Page {
    /// The heading, and the title of the browser's window.
    pub title: String,
    /// The part of the console that the menu shows as open.
    pub tab: Tab,
    /// The pages between the first one of this part and this one: their names and addresses. `None` for the first one itself.
    pub above: Option<Vec<(String, String)>>,
    /// Everything below the heading.
    pub content: Html,
    /// After which time the content may be another one; `None` for a page that stays as it is. Pages whose content is
    /// costly have a longer time.
    pub refresh: Option<Duration>,
}

/// Answers a request for the console.
pub(super) async fn serve(app: &Arc<App>, asked: &Asked) -> Result<Answer, Refusal> {
    let parts = asked.parts();
    match (&asked.head.method, parts.get(1..).unwrap_or_default()) {
        (&Method::GET | &Method::HEAD, ["assets", name]) => assets::find(name),
        (&Method::GET | &Method::HEAD | &Method::POST, ["login"]) => login::serve(app, asked).await,
        (&Method::GET, ["login", step]) => login::single_sign_on(app, &asked.head, step).await,
        (&Method::POST, ["logout"]) => Ok(login::log_out(app, asked)),
        _ if asked.user.is_stranger() => Ok(login::required(&asked.head)),
        (&Method::GET | &Method::HEAD | &Method::POST, ["actions", name]) => actions::serve(app, asked, name).await,
        (&Method::GET, _) if asked.head.accepts("text/event-stream") => live::follow(app, &without_done(asked)),
        (&Method::GET | &Method::HEAD, _) => Ok(show_or_refuse(app, asked, page(app, &without_done(asked)).await)),
        (&Method::POST, ["groups", rest @ ..]) => groups::act(app, asked, rest).await,
        (&Method::POST, ["transactions", rest @ ..]) => transactions::act(app, asked, rest).await,
        (&Method::POST, ["schemas", "check"]) => Ok(show_or_refuse(app, asked, schemas::check(app, asked).await)),
        _ => Err(Refusal::new(StatusCode::METHOD_NOT_ALLOWED, "this page does not support the request method")),
    }
}

/// Removes the parameter that reports an action, so that the links of the page do not repeat it.
fn without_done(asked: &Asked) -> Asked {
    let mut asked = asked.clone();
    asked.head.query = asked.query().with("done", "");
    asked
}

/// A user who is refused a page keeps the logout button.
fn show_or_refuse(app: &App, asked: &Asked, page: Result<Page, Refusal>) -> Answer {
    match page {
        Ok(page) => show(app, &page, asked, StatusCode::OK),
        Err(refusal) => show(app, &page_of(&refusal), asked, refusal.status),
    }
}

fn show(app: &App, page: &Page, asked: &Asked, status: StatusCode) -> Answer {
    let viewer = Viewer {
        name: Some(asked.user.name()),
        has_session: asked.user.has_session(),
        is_stranger: false,
        has_no_actions: !actions::are_on(app),
        has_manual: app.manual.is_installed(),
        done: asked.query().get("done").and_then(actions::done),
    };
    Answer::html(status, layout::whole(page, &viewer))
}

/// Makes a page. Each file gets what follows its name in the path.
async fn page(app: &Arc<App>, asked: &Asked) -> Result<Page, Refusal> {
    match asked.parts().get(1..).unwrap_or_default() {
        [] => overview::page(app, asked).await,
        ["nodes", id, "settings"] => settings::page(app, asked, id).await,
        ["clients"] => clients::page(app, asked).await,
        ["client-metrics"] => client_metrics::list(app, asked).await,
        ["client-metrics", "one"] => client_metrics::one(app, asked).await,
        ["audit"] => audit::page(app, asked).await,
        ["balancing"] => balancing::page(app, asked).await,
        ["backups"] => backups::page(app, asked).await,
        ["production"] => production::page(app, asked).await,
        ["trash"] => topics::trash::page(app, asked).await,
        ["mirrors"] => mirrors::page(app, asked).await,
        ["security", rest @ ..] => security::page(app, asked, rest).await,
        ["nodes", rest @ ..] => nodes::page(app, asked, rest).await,
        ["topics", rest @ ..] => topics::page(app, asked, rest).await,
        ["groups", rest @ ..] => groups::page(app, asked, rest).await,
        ["transactions", rest @ ..] => transactions::page(app, asked, rest).await,
        ["latency", rest @ ..] => latency::page(app, asked, rest),
        ["load", rest @ ..] => load::page(app, asked, rest).await,
        ["schemas", rest @ ..] => schemas::page(app, asked, rest).await,
        _ => Err(Refusal::not_found(asked.head.path.join("/"))),
    }
}

/// Shows a refusal as a page.
pub(super) fn refused(refusal: &Refusal) -> Answer {
    refusal.with_login(Answer::html(refusal.status, layout::whole(&page_of(refusal), &Viewer::default())))
}

fn page_of(refusal: &Refusal) -> Page {
    let title = refusal.status.canonical_reason().unwrap_or("Error").to_owned();
    let content = html! { (page_elements::notice(page_elements::Tone::Bad, &refusal.why)) };
    Page { title, tab: Tab::Overview, above: None, content, refresh: None }
}
