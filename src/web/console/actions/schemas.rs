//! Registers and deletes schemas, and sets compatibility levels, through the registry's REST interface.

use super::Control::{Choice, Given, Line, Lines};
use super::{Action, Command, Field, Input, Needs, Plan, conflict};
use crate::answer::Refusal;
use crate::console::Tab;
use crate::console::page_elements::address;
use crate::console::schemas::{address_of, ask, body_of};
use coreline_registry::rest::{RestMethod, RestRequest};
use coreline_security::acl_binding::Operation;
use maud::html;
use serde_json::{Value, json};

const LEVELS: [&str; 7] =
    ["BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE"];

pub(in crate::console) static REGISTER: Action = Action {
    name: "register-schema",
    title: "Register schema",
    done: "The schema is registered.",
    tab: Tab::Schemas,
    needs: Needs::Subject(Operation::Write),
    fields: &[
        Field("subject", "Subject", Line("TOPIC-value or TOPIC-key")),
        Field("type", "Type", Choice(&["AVRO", "JSON", "PROTOBUF"])),
        Field("schema", "Schema", Lines("")),
        Field("references", "References, one NAME=SUBJECT:VERSION per line", Lines("")),
    ],
    plan: |input| Box::pin(register(input)),
};

pub(in crate::console) static SET_LEVEL: Action = Action {
    name: "set-compatibility",
    title: "Set compatibility level",
    done: "The compatibility level was set.",
    tab: Tab::Schemas,
    needs: Needs::Subject(Operation::AlterConfigs),
    fields: &[
        Field("subject", "Subject", Line("the default of all subjects")),
        Field("level", "Level", Choice(&LEVELS)),
    ],
    plan: |input| Box::pin(set_level(input)),
};

pub(in crate::console) static DELETE: Action = Action {
    name: "delete-schema",
    title: "Delete schema",
    done: "The schema was deleted.",
    tab: Tab::Schemas,
    needs: Needs::Subject(Operation::Delete),
    fields: &[Field("subject", "Subject", Given), Field("version", "Version", Line("all versions"))],
    plan: |input| Box::pin(delete(input, false)),
};

/// No page shows a soft-deleted subject, so its name is typed.
pub(in crate::console) static PURGE: Action = Action {
    name: "purge-schema",
    title: "Delete schema permanently",
    done: "The schema was deleted permanently.",
    tab: Tab::Schemas,
    needs: Needs::Subject(Operation::Delete),
    fields: &[
        Field("subject", "Subject", Line("a subject with soft-deleted versions")),
        Field("version", "Version", Line("all versions")),
    ],
    plan: |input| Box::pin(delete(input, true)),
};

/// Returns a request to the registry. It is not sent before it is awaited.
fn request(
    input: &Input,
    method: RestMethod,
    path: &[&str],
    body: &Value,
) -> impl Future<Output = Result<Value, Refusal>> + use<> {
    let (app, user) = (input.app.clone(), input.user.clone());
    let (path, body): (Vec<String>, _) = (path.iter().map(|part| (*part).to_owned()).collect(), body.to_string());
    async move { ask(&app, &user, method, &path.iter().map(String::as_str).collect::<Vec<_>>(), body.into()).await }
}

fn reference(name: &str, target: &str) -> Result<Value, Refusal> {
    let parsed = target.rsplit_once(':').and_then(|(subject, version)| Some((subject, version.parse::<i32>().ok()?)));
    let reference = parsed.map(|(subject, version)| json!({ "name": name, "subject": subject, "version": version }));
    reference.ok_or_else(|| Refusal::wrong(format!("references: expected NAME=SUBJECT:VERSION, got {name}={target}")))
}

async fn register(input: Input) -> Result<Plan, Refusal> {
    let (subject, kind, text) =
        (input.form.needed("subject")?, input.form.get("type").unwrap_or("AVRO"), input.text("schema"));
    let references = input.pairs("references")?;
    let parsed = references.iter().map(|(name, target)| reference(name, target)).collect::<Result<Vec<_>, _>>()?;
    let body = json!({ "schemaType": kind, "schema": text, "references": parsed });
    let post = |path: &[&str]| request(&input, RestMethod::Post, path, &body);
    if let Ok(known) = post(&["subjects", &subject]).await {
        return Err(conflict(format!("this schema is already version {} of {subject}", known["version"])));
    }
    let verdict = match post(&["compatibility", "subjects", &subject, "versions"]).await {
        Ok(answer) if answer["is_compatible"] == true => {
            "It is valid, and satisfies the subject's compatibility level."
        }
        Ok(answer) => {
            let problems: Vec<_> =
                answer["messages"].as_array().into_iter().flatten().filter_map(Value::as_str).take(20).collect();
            return Err(conflict(format!(
                "the schema violates the compatibility level of {subject}: {}",
                problems.join("; ")
            )));
        }
        Err(refusal) => return Err(refusal),
    };
    let effect = html! { p { "This " (kind) " schema will become the latest version of " strong.wrap { (subject) } ". " (verdict) } };
    let command =
        Command::new("coreline schema register").argument(&subject).argument("-").flag("type", kind).input(&text);
    let command = command.flags("reference", references.iter().map(|(name, target)| format!("{name}={target}")));
    Ok(Plan::leading_to(address_of(&subject), effect, command, post(&["subjects", &subject, "versions"])))
}

/// The registry deletes permanently only what is already soft-deleted.
async fn delete(input: Input, is_permanent: bool) -> Result<Plan, Refusal> {
    let (subject, version) = (input.form.needed("subject")?, input.form.optional::<u32>("version")?);
    let number = version.map(|version| version.to_string());
    let path: Vec<&str> = ["subjects", &subject]
        .into_iter()
        .chain(number.iter().flat_map(|number| ["versions", number.as_str()]))
        .collect();
    let path: Vec<String> = path.into_iter().map(str::to_owned).collect();
    let query = vec![("permanent".to_owned(), is_permanent.to_string())];
    let deletion = move || RestRequest {
        method: RestMethod::Delete,
        path: path.clone(),
        query: query.clone(),
        body: bytes::Bytes::new(),
    };
    let versions = body_of(input.app.registry.without_changes().ask(&input.user, deletion()).await)?.to_string();
    let versions = versions.trim_matches(['[', ']']).replace(',', ", ");
    let command = Command::new("coreline schema delete").argument(&subject).flags("version", version);
    let (command, fate, loss) = if is_permanent {
        let loss = "Stored records that use a deleted version can no longer be decoded, unless another subject has the same schema.";
        (command.switch("permanent"), "deleted permanently. This cannot be undone.", loss)
    } else {
        let loss = "Serializers can no longer look up a deleted version, and topics that validate schemas reject records that use it.";
        (command, "soft-deleted. Stored records can still be decoded, until you delete it permanently.", loss)
    };
    let effect = html! {
        p {
            (if versions.contains(',') { "Versions " } else { "Version " }) (versions) " of " strong.wrap { (subject) }
            " will be " (fate)
        }
    };
    let apply = async move { body_of(input.app.registry.ask(&input.user, deletion()).await) };
    let plan = Plan::leading_to(address(&["console", "schemas"], &[("q", &subject)]), effect, command, apply);
    Ok(plan.bound_to(versions).destroying(loss, &subject))
}

async fn set_level(input: Input) -> Result<Plan, Refusal> {
    let (subject, level) = (input.form.get("subject"), input.form.get("level").unwrap_or_default());
    if !LEVELS.contains(&level) {
        return Err(Refusal::wrong(format!("level {level}: expected one of {}", LEVELS.join(", "))));
    }
    let path: Vec<&str> = ["config"].into_iter().chain(subject).collect();
    let before = ask(&input.app, &input.user, RestMethod::Get, &path, bytes::Bytes::new()).await.unwrap_or_default();
    let effect = html! {
        p {
            @if let Some(subject) = subject { "The compatibility level of " strong.wrap { (subject) } } @else { "The default compatibility level" }
            " will change" @if let Some(before) = before["compatibilityLevel"].as_str() { " from " (before) } " to " (level)
            ". It applies to new versions; existing ones are not checked again."
        }
    };
    let command = subject.into_iter().fold(Command::new("coreline schema level"), Command::argument).argument(level);
    let apply = request(&input, RestMethod::Put, &path, &json!({ "compatibility": level }));
    Ok(Plan::leading_to(
        address(&["console", "schemas"], &[("q", subject.unwrap_or_default())]),
        effect,
        command,
        apply,
    ))
}
