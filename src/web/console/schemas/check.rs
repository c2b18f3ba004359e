//! Checks whether a schema would be compatible as the next version of a subject. Nothing is registered.

use super::{address_of, ask};
use crate::answer::Refusal;
use crate::app::App;
use crate::console::page_elements::{Tone, notice};
use crate::console::{Page, Tab};
use crate::request::Asked;
use bytes::Bytes;
use coreline_registry::rest::RestMethod;
use coreline_registry::schema::SchemaType;
use hyper::StatusCode;
use maud::{Html, html};
use serde::de::IgnoredAny;
use serde_json::{Value, json};

/// Problems that are shown.
const PROBLEMS_MAX: usize = 100;

/// Answers the form. A schema is too long for an address, so this is a `POST`, although it changes nothing.
pub(in crate::console) async fn check(app: &App, asked: &Asked) -> Result<Page, Refusal> {
    let form = asked.form()?;
    let subject = form.needed("subject")?;
    let path = ["compatibility", "subjects", &subject, "versions"];
    // The registry checks the user's rights before it misses the body, which takes several times the memory of the form.
    if let Err(refusal) = ask(app, &asked.user, RestMethod::Post, &path, Bytes::new()).await
        && refusal.status == StatusCode::FORBIDDEN
    {
        return Err(refusal);
    }
    let text = form.get("schema").unwrap_or_default();
    let kind = form.get("type").unwrap_or(SchemaType::Avro.name());
    let references = form.get("references").unwrap_or_default();
    let answer = match body(kind, text, references) {
        Ok(body) => ask(app, &asked.user, RestMethod::Post, &path, body).await,
        Err(refusal) => Err(refusal),
    };
    let content = html! {
        (result(answer))
        (self::form(&subject, kind, text, references))
    };
    let above = vec![(subject.clone(), address_of(&subject))];
    Ok(Page { title: "Compatibility".to_owned(), tab: Tab::Schemas, above: Some(above), content, refresh: None })
}

fn body(kind: &str, text: &str, references: &str) -> Result<Bytes, Refusal> {
    // The references stay text: the registry limits what they become in memory.
    let references = if references.trim().is_empty() { "[]" } else { references };
    serde_json::from_str::<IgnoredAny>(references)
        .map_err(|error| Refusal::wrong(format!("the references are not valid JSON: {error}")))?;
    let (text, kind) = (json!(text), json!(kind));
    Ok(Bytes::from(format!(r#"{{"references":{references},"schema":{text},"schemaType":{kind}}}"#)))
}

fn result(answer: Result<Value, Refusal>) -> Html {
    let answer = match answer {
        Ok(answer) => answer,
        Err(refusal) => return notice(Tone::Bad, &refusal.why),
    };
    if answer["is_compatible"].as_bool() == Some(true) {
        return notice(Tone::Good, "Compatible: this schema can be registered as the next version.");
    }
    let problems = answer["messages"].as_array().map_or(&[][..], Vec::as_slice);
    html! {
        (notice(Tone::Bad, "Not compatible: this schema violates the compatibility level of the subject."))
        ul {
            @for problem in problems.iter().filter_map(Value::as_str).take(PROBLEMS_MAX) { li.wrap { (problem) } }
            @if problems.len() > PROBLEMS_MAX { li.muted { "and " (problems.len() - PROBLEMS_MAX) " more" } }
        }
    }
}

/// A form for the next version of a subject.
pub(super) fn form(subject: &str, kind: &str, text: &str, references: &str) -> Html {
    html! {
        h2 { "Check compatibility" }
        form method="post" action="/console/schemas/check" {
            input type="hidden" name="subject" value=(subject);
            textarea name="schema" rows="16" aria-label="The schema" spellcheck="false" { "\n" (text) }
            fieldset {
                label {
                    "Type"
                    select name="type" {
                        @for known in SchemaType::ALL.iter().map(|known| known.name()) {
                            option value=(known) selected[known == kind] { (known) }
                        }
                    }
                }
                label { "References (JSON)" input name="references" value=(references) placeholder="none"; }
                button { "Check" }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_told_in_words() {
        let said = |answer| result(Ok(answer)).into_string();
        assert!(said(json!({ "is_compatible": true })).contains("\">Compatible"));
        let problems = said(json!({ "is_compatible": false, "messages": ["field <x> has no default"] }));
        assert!(
            problems.contains("Not compatible") && problems.contains("field &lt;x&gt; has no default"),
            "{problems}"
        );
        assert!(said(Value::Null).contains("Not compatible"));
        assert!(result(Err(Refusal::wrong("no Avro"))).into_string().contains("no Avro"));
    }

    #[test]
    fn a_form_keeps_what_was_written() {
        let form = form("a\"b", "JSON", "</textarea><b>", "[]").into_string();
        assert!(form.contains("\n&lt;/textarea&gt;&lt;b&gt;</textarea>") && form.contains("a&quot;b"), "{form}");
        assert!(form.contains("<option value=\"JSON\" selected>") && form.matches(" selected").count() == 1, "{form}");
        let body = body("JSON", "{}", "").expect("no references");
        assert_eq!(body, r#"{"references":[],"schema":"{}","schemaType":"JSON"}"#);
        assert!(super::body("JSON", "{}", "x").is_err() && super::body("JSON", "{}", r#"[],"id":1"#).is_err());
    }
}
