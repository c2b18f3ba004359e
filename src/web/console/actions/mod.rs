//! What the console can change. All actions take the same steps, and this file enforces them:
//!
//! ```text
//! GET  /console/actions/NAME?topic=t        the form; the preview if there is nothing to enter
//! POST /console/actions/NAME  step=preview  what it will do, and the equivalent command
//! POST /console/actions/NAME  step=apply    checks the confirmation, does it, logs it, and leads to the result
//! ```
//!
//! Requests to brokers have the user's own permissions: [`Needs`] only hides links and refuses early. The server has rejected
//! cross-site `POST` requests before they get here.
//!
//! | file | job |
//! | --- | --- |
//! | `form`, `command` | the forms of an action; its equivalent command |
//! | `setting_fields` | a field with a unit for each setting of a topic |
//! | all others | the actions on one kind of resource. The export and the undelete are in `topics/` |

pub(super) mod acls;
pub(super) mod balancing;
mod command;
pub(super) mod elections;
mod form;
pub(super) mod groups;
pub(super) mod produce;
pub(super) mod quotas;
pub(super) mod redrive;
pub(super) mod schemas;
mod setting_fields;
pub(super) mod topics;
pub(super) mod users;

pub(super) use command::Command;
pub(super) use form::{Control, Field};

use super::page_elements::{Tone, address, notice};
use super::{Page, Tab};
use crate::User;
use crate::answer::{Answer, Refusal};
use crate::app::{App, Work};
use crate::registry::may_on_subject;
use crate::request::{Asked, Params};
use crate::tasks;
use coreline_cluster::controller::{ClusterImage, TopicImage};
use coreline_config::keys::HTTP_CONSOLE_ACTIONS;
use coreline_connection::Client;
use coreline_formats::Error;
use coreline_registry::required_rights::TOPIC as SCHEMAS;
use coreline_registry::wire::topic_of;
use coreline_security::Resource;
use coreline_security::acl_binding::{Operation, ResourceKind};
use futures_util::future::LocalBoxFuture;
use hyper::{Method, StatusCode};
use maud::{Html, html};
use std::fmt::Display;
use std::sync::Arc;

/// The parameter of a confirmation that tells what its preview has shown.
pub(super) const SCOPE: &str = "previewed";
/// The longest command or error in a line of the log.
const LOGGED_BYTES_MAX: usize = 2000;
/// The largest form. Its preview repeats it several times, escaped.
const FORM_BYTES_MAX: usize = 2 << 20;

static ALL: &[&Action] = &[
    &topics::CREATE,
    &topics::CONFIGURE,
    &topics::GROW,
    &topics::EMPTY,
    &topics::DELETE,
    &super::topics::trash::UNDELETE,
    &produce::PRODUCE,
    &super::topics::EXPORT,
    &groups::DELETE,
    &redrive::REDRIVE,
    &schemas::REGISTER,
    &schemas::SET_LEVEL,
    &schemas::DELETE,
    &schemas::PURGE,
    &users::CREATE,
    &users::SET_PASSWORD,
    &users::DELETE,
    &acls::ADD,
    &acls::REMOVE,
    &quotas::SET,
    &quotas::DELETE,
    &elections::ELECT,
    &balancing::START,
    &balancing::CANCEL,
    &balancing::BEGIN_MAINTENANCE,
    &balancing::END_MAINTENANCE,
    &balancing::DECOMMISSION,
    &balancing::CANCEL_DECOMMISSION,
];

/// The actions whose links warn, because they always delete or remove something.
static DESTRUCTIVE: &[&Action] = &[
    &topics::EMPTY,
    &topics::DELETE,
    &groups::DELETE,
    &schemas::DELETE,
    &schemas::PURGE,
    &users::DELETE,
    &acls::REMOVE,
    &quotas::DELETE,
    &balancing::DECOMMISSION,
];

/// Something that a user can do.
#[derive(Debug)]
pub(super) struct Action {
    /// The end of its path.
    pub name: &'static str,
    /// The text of its links, its heading and its button.
    pub title: &'static str,
    /// What the page after it says.
    pub done: &'static str,
    pub tab: Tab,
    pub needs: Needs,
    pub fields: &'static [Field],
    /// Checks the input and finds out what would happen. It changes nothing.
    pub plan: fn(Input) -> LocalBoxFuture<'static, Result<Plan, Refusal>>,
}

/// The permission that an action needs.
#[derive(Clone, Copy, Debug)]
pub(super) enum Needs {
    Cluster(Operation),
    /// On the topic in the parameter `topic`.
    Topic(Operation),
    /// The same, or on the cluster.
    TopicOrCluster(Operation),
    /// On the group in the parameter `group`.
    Group(Operation),
    /// On the schemas of the parameter `subject`.
    Subject(Operation),
}

impl Needs {
    /// Returns the permission that a user lacks. While the resource has no name yet, any one of its kind will do.
    fn missing<'a>(self, user: &User, values: &'a Params) -> Option<(Operation, Resource<'a>)> {
        let on = |operation, resource| (!user.may(operation, resource)).then_some((operation, resource));
        let on_topic = |operation, name: Option<&'a str>| match name {
            Some(name) => on(operation, Resource::Topic(name)),
            None => (!user.may_on_any(operation, ResourceKind::Topic)).then_some((operation, Resource::Topic("*"))),
        };
        match self {
            Self::Cluster(operation) => on(operation, Resource::Cluster),
            Self::Topic(operation) => on_topic(operation, values.get("topic")),
            Self::TopicOrCluster(operation) => {
                on(operation, Resource::Cluster).and(on_topic(operation, values.get("topic")))
            }
            Self::Group(operation) => on(operation, Resource::Group(values.get("group").unwrap_or("*"))),
            Self::Subject(operation)
                if values.get("subject").is_some_and(|name| may_on_subject(user, operation, name)) =>
            {
                None
            }
            Self::Subject(operation) => {
                let topic = values.get("subject").map(|subject| topic_of(subject).map_or(SCHEMAS, |(topic, _)| topic));
                on(operation, Resource::Topic(SCHEMAS)).and(on_topic(operation, topic))
            }
        }
    }
}

/// What a plan is made from.
#[derive(Clone, Debug)]
pub(super) struct Input {
    pub app: Arc<App>,
    pub user: User,
    pub form: Params,
    pub image: Arc<ClusterImage>,
}

impl Input {
    /// Returns work that waits for brokers, with the user's permissions. It does not start before it is awaited.
    pub(super) fn work<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Work) -> Result<T, Error> + Send + 'static,
    ) -> LocalBoxFuture<'static, Result<T, Refusal>> {
        let (app, asker) = (Arc::clone(&self.app), self.user.asker());
        Box::pin(async move { app.on_thread(asker, work).await })
    }

    /// Does the same with a connection to this node.
    pub(super) fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Client) -> Result<T, Error> + Send + 'static,
    ) -> LocalBoxFuture<'static, Result<T, Refusal>> {
        self.work(|given| work(&mut given.access.connect()?))
    }

    /// Returns the topic of the parameter `topic`.
    pub(super) fn topic(&self) -> Result<&Arc<TopicImage>, Refusal> {
        let name = self.form.needed("topic")?;
        let is_seen = self.user.may(Operation::Describe, Resource::Topic(&name));
        self.image.topic(&name).filter(|_| is_seen).ok_or_else(|| Refusal::not_found(format!("topic {name}")))
    }

    /// Returns the parameter `partition`, if it is one of a topic.
    pub(super) fn partition(&self, topic: &TopicImage) -> Result<Option<i32>, Refusal> {
        match self.form.optional("partition")? {
            Some(index) if topic.partition(index).is_none() => {
                let last = topic.partitions.len().saturating_sub(1);
                Err(Refusal::wrong(format!("partition {index}: {} has partitions 0 to {last}", topic.name)))
            }
            index => Ok(index),
        }
    }

    /// Returns the text of a text area. Browsers send each line break as CR LF.
    pub(super) fn text(&self, name: &str) -> String {
        self.form.get(name).unwrap_or_default().replace("\r\n", "\n")
    }

    /// Returns the lines of all fields with a name that are not blank, trimmed.
    pub(super) fn lines(&self, name: &str) -> impl Iterator<Item = &str> {
        self.form.all(name).flat_map(str::lines).map(str::trim).filter(|line| !line.is_empty())
    }

    /// Returns the lines `NAME=VALUE` of a text area.
    pub(super) fn pairs(&self, name: &str) -> Result<Vec<(String, String)>, Refusal> {
        let pair = |line: &str| match line.split_once('=') {
            Some((key, value)) => Ok((key.trim().to_owned(), value.trim().to_owned())),
            None => Err(Refusal::wrong(format!("{name}: expected NAME=VALUE on each line, got {line}"))),
        };
        self.lines(name).map(pair).collect()
    }
}

/// What an action destroys.
#[derive(Debug)]
struct Loss {
    what: String,
    /// What the user must type.
    word: String,
}

/// How an action ends.
#[derive(Debug)]
pub(super) enum Outcome {
    /// With the page at this address.
    Page(String),
    Download(Answer),
}

/// An action that is ready to be applied.
pub(super) struct Plan {
    effect: Html,
    command: Command,
    loss: Option<Loss>,
    /// What the action applies to, if that can change between the preview and the confirmation.
    scope: Option<String>,
    apply: LocalBoxFuture<'static, Result<Outcome, Refusal>>,
}

impl Plan {
    /// Creates a plan. `apply` is dropped without having been polled unless the user confirms it.
    pub(super) fn new(
        effect: Html,
        command: Command,
        apply: impl Future<Output = Result<Outcome, Refusal>> + 'static,
    ) -> Self {
        Self { effect, command, loss: None, scope: None, apply: Box::pin(apply) }
    }

    /// Creates a plan that leads to the page at `then`.
    pub(super) fn leading_to<T>(
        then: String,
        effect: Html,
        command: Command,
        apply: impl Future<Output = Result<T, Refusal>> + 'static,
    ) -> Self {
        Self::new(effect, command, async move { apply.await.map(|_| Outcome::Page(then)) })
    }

    /// Applies the action only if its preview had the same scope. The confirmation has that one in the parameter [`SCOPE`].
    pub(super) fn bound_to(self, scope: String) -> Self {
        Self { scope: Some(scope), ..self }
    }

    /// Says what the action destroys, and makes the user type a word to confirm it.
    pub(super) fn destroying(self, what: impl Display, word: impl Display) -> Self {
        // A name that a client has chosen may be one that nobody can type.
        let word = Some(word.to_string()).filter(|word| word.bytes().all(|byte| byte.is_ascii_graphic()));
        Self { loss: Some(Loss { what: what.to_string(), word: word.unwrap_or_else(|| "yes".to_owned()) }), ..self }
    }
}

impl Action {
    fn address(&self, parameters: &[(&str, &str)]) -> String {
        address(&["console", "actions", self.name], parameters)
    }
}

/// The actions that a page may link to.
#[derive(Clone, Copy, Debug)]
pub(super) struct Offer<'a>(Option<&'a User>);

impl<'a> Offer<'a> {
    pub(super) fn to(user: &'a User, app: &App) -> Self {
        Self(are_on(app).then_some(user))
    }

    /// Returns a link to an action; nothing if the user could not perform it.
    pub(super) fn link(self, action: &Action, parameters: &[(&str, &str)]) -> Html {
        self.link_as(action.title, action, parameters)
    }

    /// Does the same with another text.
    pub(super) fn link_as(self, text: &str, action: &Action, parameters: &[(&str, &str)]) -> Html {
        let values = parameters.iter().fold(Params::default(), |all, (name, value)| all.with(name, value));
        let is_offered = self.0.is_some_and(|user| action.needs.missing(user, &values).is_none());
        let is_destructive = DESTRUCTIVE.iter().any(|known| known.name == action.name);
        html! { @if is_offered { a.action.danger[is_destructive] href=(action.address(parameters)) { (text) } " " } }
    }
}

/// Returns true if the settings enable actions.
pub(super) fn are_on(app: &App) -> bool {
    match app.config.get(HTTP_CONSOLE_ACTIONS).as_str() {
        "auto" => app.logins.are_needed(),
        other => other == "on",
    }
}

fn disabled() -> Refusal {
    Refusal::new(
        StatusCode::FORBIDDEN,
        format!("actions are disabled on this node: set {HTTP_CONSOLE_ACTIONS}=on to enable them"),
    )
}

/// Checks that the console is not read-only. Resetting offsets and aborting transactions have pages of their own, and need only
/// this: released versions allow them without authentication.
pub(super) fn check_not_off(app: &App) -> Result<(), Refusal> {
    if app.config.get(HTTP_CONSOLE_ACTIONS) == "off" { Err(disabled()) } else { Ok(()) }
}

/// Returns true if a page may link to one of those two actions.
pub(super) fn is_offered(app: &App, user: &User, operation: Operation, resource: Resource<'_>) -> bool {
    check_not_off(app).is_ok() && user.may(operation, resource)
}

/// Returns the message for the parameter `done`. It holds the name of an action, so that a link cannot put text on a page.
pub(super) fn done(name: &str) -> Option<&'static str> {
    ALL.iter().find(|action| action.name == name).map(|action| action.done)
}

/// Writes the line of the audit log for an action.
pub(super) fn log<T>(user: &User, action: &str, command: &Command, result: &Result<T, Refusal>) {
    let cut = |text: &str| text[..text.floor_char_boundary(LOGGED_BYTES_MAX)].to_owned();
    let (client, user, command) = (user.address(), user.name(), cut(&command.to_string()));
    match result {
        Ok(_) => tracing::info!(action, user, %client, command, "console action"),
        Err(refusal) => {
            tracing::info!(action, user, %client, command, error = cut(&refusal.why), "console action failed")
        }
    }
}

pub(super) async fn serve(app: &Arc<App>, asked: &Asked, name: &str) -> Result<Answer, Refusal> {
    let action = *ALL.iter().find(|action| action.name == name).ok_or_else(|| Refusal::not_found(name))?;
    if !are_on(app) {
        return Err(disabled());
    }
    if asked.body.len() > FORM_BYTES_MAX {
        let why = format!("the form is too large: expected at most {} MiB. Use the command line", FORM_BYTES_MAX >> 20);
        return Err(Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, why));
    }
    let is_post = asked.head.method == Method::POST;
    let values = if is_post { asked.form()? } else { asked.query().clone() };
    if let Some((operation, resource)) = action.needs.missing(&asked.user, &values) {
        asked.user.check(operation, resource)?;
    }
    let show = |refusal: Option<&Refusal>, content: Html| {
        let content = html! { @if let Some(refusal) = refusal { (notice(Tone::Bad, &refusal.why)) } (content) };
        let page =
            Page { title: action.title.to_owned(), tab: action.tab, above: Some(Vec::new()), content, refresh: None };
        Ok(super::show(app, &page, asked, refusal.map_or(StatusCode::OK, status_of)))
    };
    let current = topics::current_settings(app, &asked.user, action, &values).await;
    let fields = || html! { @if form::has_inputs(action) { (form::fields(action, &values, &current)) } };
    // Only a POST is protected against other sites, so the step in an address does not count.
    let step = values.get("step").filter(|_| is_post).unwrap_or("edit");
    if step == "edit" && form::has_inputs(action) {
        return show(None, fields());
    }
    let input =
        Input { app: Arc::clone(app), user: asked.user.clone(), form: values.clone(), image: app.metadata().await? };
    // The name may be another topic's by the time of the confirmation. A script confirms without a preview.
    let is_bound = action.tab == Tab::Topics && (step != "apply" || values.get(SCOPE).is_some());
    let topic = input.topic().ok().filter(|_| is_bound).map(|topic| topic.id.to_string());
    let plan = match (action.plan)(input).await {
        Ok(plan) => Plan { scope: plan.scope.or(topic), ..plan },
        Err(refusal) => return show(Some(&refusal), fields()),
    };
    let preview = form::preview(action, &values, &plan);
    if step != "apply" {
        return show(None, preview);
    }
    if plan.scope.as_deref().is_some_and(|scope| values.get(SCOPE) != Some(scope)) {
        let why = "Nothing was changed: the action would no longer do what its preview showed. Check this one, and confirm again.";
        return show(Some(&conflict(why)), preview);
    }
    if let Some(Loss { word, .. }) =
        plan.loss.as_ref().filter(|loss| values.get("confirm").map(str::trim) != Some(&loss.word))
    {
        return show(Some(&Refusal::wrong(format!("Nothing was changed: type {word} to confirm."))), preview);
    }
    match apply(action, plan, asked.user.clone()).await {
        Ok(Outcome::Download(file)) => Ok(file),
        Ok(Outcome::Page(to)) => {
            Ok(Answer::see(&format!("{to}{}done={name}", if to.contains('?') { '&' } else { '?' })))
        }
        Err(refusal) => show(Some(&refusal), preview),
    }
}

/// Applies a plan in a task of its own, so that it is logged even if the browser disconnects.
async fn apply(action: &'static Action, plan: Plan, user: User) -> Result<Outcome, Refusal> {
    let task = tasks::spawn_local(async move {
        let result = plan.apply.await;
        log(&user, action.name, &plan.command, &result);
        result
    });
    task.await.unwrap_or_else(|_| Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "the node is shutting down")))
}

/// What a broker rejects is usually a mistake in the form. Proxies would replace a page with status 502 by their own.
fn status_of(refusal: &Refusal) -> StatusCode {
    if refusal.status == StatusCode::BAD_GATEWAY { StatusCode::UNPROCESSABLE_ENTITY } else { refusal.status }
}

/// Refuses an action that would change nothing, or that the state of the cluster forbids.
pub(super) fn conflict(why: impl Into<String>) -> Refusal {
    Refusal::new(StatusCode::CONFLICT, why)
}
