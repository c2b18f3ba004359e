//! One subject: the text of a version, its references, and what it has changed.

use super::difference::{Line, lines, near_differences};
use super::{check, get, level_of, number_in, type_of};
use crate::answer::Refusal;
use crate::app::App;
use crate::console::actions::Offer;
use crate::console::actions::schemas::{DELETE, REGISTER, SET_LEVEL};
use crate::console::indent::indented;
use crate::console::page_elements::{address, facts};
use crate::console::{Page, Tab};
use crate::request::Asked;
use coreline_client::in_words::counted;
use coreline_registry::formats::text_of_descriptor;
use coreline_registry::schema::SchemaType;
use coreline_registry::wire::topic_of;
use maud::{Html, html};
use serde_json::Value;

/// Longer texts are cut.
const TEXT_MAX: usize = 100 << 10;
/// Versions that have a link.
const LINKS_MAX: usize = 100;
/// Lines of a difference that are shown.
const LINES_MAX: usize = 1000;

pub(super) async fn page(app: &App, asked: &Asked) -> Result<Page, Refusal> {
    let subject = asked.query().needed("subject")?;
    let versions = get(app, asked, &["subjects", &subject, "versions"]).await?;
    let versions: Vec<i64> = versions.as_array().into_iter().flatten().filter_map(Value::as_i64).collect();
    let latest = versions.last().copied().ok_or_else(|| Refusal::not_found(&subject))?;
    let version: i64 = asked.query().parsed("version", latest)?;
    let shown = get(app, asked, &["subjects", &subject, "versions", &version.to_string()]).await?;
    let before = match versions.iter().rev().find(|before| **before < version) {
        Some(before) => Some(get(app, asked, &["subjects", &subject, "versions", &before.to_string()]).await?),
        None => None,
    };
    let level = level_of(app, asked, &subject).await;
    let offer = Offer::to(&asked.user, app);
    let content = html! {
        p.links {
            (offer.link(&REGISTER, &[("subject", &subject), ("type", type_of(&shown))]))
            (offer.link(&SET_LEVEL, &[("subject", &subject), ("level", &level)]))
            (offer.link(&DELETE, &[("subject", &subject), ("version", &version.to_string())]))
        }
        (about(&subject, &versions, &shown, &level))
        (text(&shown))
        @if let Some(before) = &before { (changes(before, &shown)) }
        (check::form(&subject, type_of(&shown), &text_of(&shown), &references_of(&shown)))
    };
    Ok(Page { title: subject, tab: Tab::Schemas, above: Some(Vec::new()), content, refresh: None })
}

/// Returns the text of a schema in lines, and not all of it if it is very long.
fn text_of(schema: &Value) -> String {
    let text = schema["schema"].as_str().unwrap_or_default();
    if type_of(schema) != SchemaType::Protobuf.name() {
        return indented(text, TEXT_MAX);
    }
    let mut text = text_of_descriptor(text).unwrap_or_else(|| text.to_owned());
    text.truncate(text.floor_char_boundary(TEXT_MAX));
    text
}

/// Returns the references as JSON; nothing if there are none.
fn references_of(schema: &Value) -> String {
    let references = schema["references"].as_array().filter(|references| !references.is_empty());
    references.map_or_else(String::new, |references| Value::from(references.clone()).to_string())
}

fn link_to(subject: &str, version: &str) -> String {
    address(&["console", "schemas", "subject"], &[("subject", subject), ("version", version)])
}

fn about(subject: &str, versions: &[i64], shown: &Value, level: &str) -> Html {
    let references = shown["references"].as_array().map_or(&[][..], Vec::as_slice);
    let links = html! {
        @for version in versions.iter().rev().take(LINKS_MAX) {
            @let version = version.to_string();
            @if version == number_in(shown, "version") { strong { (version) } }
            @else { a href=(link_to(subject, &version)) { (version) } }
            " "
        }
        @if versions.len() > LINKS_MAX { "and " (versions.len() - LINKS_MAX) " older" }
    };
    let needs = html! {
        @if references.is_empty() { "none" }
        @for reference in references {
            @let of = reference["subject"].as_str().unwrap_or_default();
            a href=(link_to(of, &number_in(reference, "version"))) { (reference["name"].as_str().unwrap_or(of)) } " "
        }
    };
    html! {
        (facts([
            ("Versions", links),
            ("Id", html! { (number_in(shown, "id")) }),
            ("Type", html! { (type_of(shown)) }),
            ("Compatibility", html! { (level) }),
            ("References", needs),
            ("Topic", html! {
                @if let Some((topic, is_key)) = topic_of(subject) {
                    (if is_key { "keys of " } else { "values of " })
                    a href=(address(&["console", "topics", topic], &[])) { (topic) }
                } @else { "unknown" }
            }),
        ]))
    }
}

fn text(shown: &Value) -> Html {
    let text = text_of(shown);
    html! {
        h2 { "Version " (number_in(shown, "version")) }
        pre { (text) }
        @if text.len() >= TEXT_MAX {
            p.muted {
                "The schema is truncated. "
                a href=(address(&["schemas", "ids", &number_in(shown, "id"), "schema"], &[])) { "Show the full schema" }
            }
        }
    }
}

fn changes(before: &Value, shown: &Value) -> Html {
    let (old, new) = (text_of(before), text_of(shown));
    let lines = near_differences(&lines(&old, &new));
    html! {
        h2 { "Changes since version " (number_in(before, "version")) }
        pre {
            @for line in lines.iter().take(LINES_MAX) {
                @match line {
                    Some(Line::Both(text)) => { "  " (text) "\n" }
                    Some(Line::Old(text)) => { span.bad { "- " (text) } "\n" }
                    Some(Line::New(text)) => { span.good { "+ " (text) } "\n" }
                    None => { span.muted { "  …" } "\n" }
                }
            }
        }
        @if lines.len() > LINES_MAX { p.muted { "and " (counted(lines.len() - LINES_MAX, "more line")) } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_version_shows_its_changes_and_references() {
        let version = |number: i32, field: &str| {
            let schema = json!({ "type": "record", "name": "<r>", "fields": [{ "name": field }] }).to_string();
            json!({ "subject": "t-value", "version": number, "id": 7, "schema": schema,
                "references": [{ "name": "a.B", "subject": "b/c", "version": 3 }] })
        };
        let (old, new) = (version(1, "x"), version(2, "y"));
        let about = about("t-value", &[1, 2], &new, "FULL").into_string();
        for expected in
            ["<strong>2</strong>", "version=1\"", "AVRO", "FULL", "?subject=b%2Fc&amp;version=3\"", "/topics/t\""]
        {
            assert!(about.contains(expected), "{expected}: {about}");
        }
        let changes = changes(&old, &new).into_string();
        assert!(changes.contains("<span class=\"bad\">- ") && changes.contains("&quot;x&quot;</span>"), "{changes}");
        assert!(text(&new).into_string().contains("&lt;r&gt;"));
        assert_eq!(references_of(&new), r#"[{"name":"a.B","subject":"b/c","version":3}]"#);
        assert_eq!((references_of(&Value::Null).as_str(), text_of(&Value::Null).as_str()), ("", ""));
        let protobuf = |schema: &str| text_of(&json!({ "schemaType": "PROTOBUF", "schema": schema }));
        assert_eq!(protobuf(&"ä".repeat(TEXT_MAX)).len(), TEXT_MAX);
        assert!(protobuf("Ig4KAU0SCQoBYRgBIAEoBQ==").contains("message M {"), "some serializers register this");
    }
}
