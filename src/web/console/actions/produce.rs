//! Produces one record.

use super::Control::{Choice, Line, Lines};
use super::topics::{GIVEN_TOPIC, page_of};
use super::{Action, Command, Field, Input, Needs, Outcome, Plan};
use crate::answer::Refusal;
use crate::console::Tab;
use crate::console::page_elements::{address, bytes, facts};
use crate::console::schemas::ask;
use crate::registry::has_write_rules;
use bytes::Bytes;
use coreline_client::leaders::Leaders;
use coreline_client::record_json::text_or_hex;
use coreline_client::{now_ms, refused_with_reason};
use coreline_connection::{Compression, NewRecord, ProduceOptions, partition_of_key};
use coreline_formats::failure;
use coreline_registry::SchemaId;
use coreline_registry::rest::RestMethod;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use hyper::StatusCode;
use maud::html;
use serde_json::Value;

pub(in crate::console) static PRODUCE: Action = Action {
    name: "produce",
    title: "Produce record",
    done: "The record was produced.",
    tab: Tab::Topics,
    needs: Needs::Topic(Operation::Write),
    fields: &[
        GIVEN_TOPIC,
        Field("partition", "Partition", Line("chosen by the key")),
        Field("key", "Key", Line("none")),
        Field("key_format", "Key format", Choice(&["auto", "schema", "text", "hex"])),
        Field("value", "Value", Lines("JSON as the records page shows it if the topic has a schema, otherwise text")),
        Field("value_format", "Value format", Choice(&["auto", "schema", "text", "hex", "tombstone"])),
        Field("headers", "Headers, one NAME=VALUE per line", Lines("")),
    ],
    plan: |input| Box::pin(async move { plan(&input).await }),
};

/// Reads a key or a value. Returns its bytes, and how they were made. `auto` uses the latest schema of its subject if the user
/// can see one, and otherwise text.
async fn encoded(input: &Input, topic: &str, field: &str) -> Result<(Option<Bytes>, String), Refusal> {
    let (text, format) = (input.text(field), input.form.get(&format!("{field}_format")).unwrap_or("auto"));
    let plain = |format: &str| Ok::<_, Refusal>((bytes_of(&text, field, format)?, format!("as {format}")));
    if field == "key" && text.is_empty() {
        return Ok((None, String::new()));
    }
    if !["auto", "schema"].contains(&format) {
        return plain(format);
    }
    let subject = format!("{topic}-{field}");
    let path = ["subjects", &subject, "versions", "latest"];
    let latest = match ask(&input.app, &input.user, RestMethod::Get, &path, Bytes::new()).await {
        Err(Refusal { status: StatusCode::NOT_FOUND | StatusCode::FORBIDDEN, .. }) if format == "auto" => {
            return plain("text");
        }
        latest => latest?,
    };
    let schema = format!("version {} of {subject}", latest["version"]);
    if has_write_rules(latest["ruleSet"].as_object()) {
        return Err(Refusal::wrong(format!("{schema} has rules, which the console cannot run: use a Kafka client")));
    }
    let id = latest["id"].as_i64().and_then(|id| i32::try_from(id).ok()).ok_or_else(|| Refusal::not_found(&schema))?;
    let (registry, typed) = (input.app.registry.clone(), text.clone());
    let bytes = input.work(move |_| Ok(registry.encode(SchemaId(id), &typed))).await?.map_err(|why| {
        Refusal::wrong(format!(
            "the {field} does not match {schema}: {why}. To send it unchanged, choose the format text"
        ))
    })?;
    Ok((Some(bytes.into()), format!("by {schema}")))
}

fn bytes_of(text: &str, field: &str, format: &str) -> Result<Option<Bytes>, Refusal> {
    match format {
        "text" => Ok(Some(text.to_owned().into())),
        "hex" => {
            let bytes = hex::decode(text.split_whitespace().collect::<String>()).ok().map(|bytes| Some(bytes.into()));
            bytes.ok_or_else(|| Refusal::wrong(format!("{field}: expected pairs of hexadecimal digits, such as 00 ff")))
        }
        "tombstone" if text.is_empty() => Ok(None),
        "tombstone" => Err(Refusal::wrong("a tombstone has no value: clear the value, or choose another format")),
        other => Err(Refusal::wrong(format!("{field} format {other}: expected auto, schema, text, hex or tombstone"))),
    }
}

async fn plan(input: &Input) -> Result<Plan, Refusal> {
    let topic = input.topic()?;
    let (name, headers) = (topic.name.to_string(), input.pairs("headers")?);
    let ((key, key_format), (value, value_format)) =
        (encoded(input, &name, "key").await?, encoded(input, &name, "value").await?);
    // Not at random, so that the record goes where the preview says.
    let available = topic.partitions.iter().position(|partition| input.image.leader_of(partition).is_some());
    let by_key = key.as_ref().map(|key| partition_of_key(key, topic.partitions.len()));
    let partition = input.partition(topic)?.or(by_key).unwrap_or(available.unwrap_or(0) as i32);
    let size = |field: &Option<Bytes>, format: &str, none: &str| {
        field.as_ref().map_or(none.to_owned(), |field| format!("{}, {format}", bytes(field.len() as u64)))
    };
    let effect = html! {
        p { "This record will be appended to " strong { (name) } ", with acks=all." }
        (facts([
            ("Partition", html! { (partition) }),
            ("Key", html! { (size(&key, &key_format, "none")) }),
            ("Value", html! { (size(&value, &value_format, "tombstone")) }),
            ("Headers", html! { (headers.len()) }),
        ]))
    };
    // Written by hand, because the names of headers may repeat.
    let members: Vec<_> =
        headers.iter().map(|(name, value)| format!("{}:{}", Value::from(&**name), Value::from(&**value))).collect();
    let [key_json, value_json] = [&key, &value].map(|field| text_or_hex(field.as_deref()));
    let line = format!(r#"{{"key":{key_json},"value":{value_json},"headers":{{{}}}}}"#, members.join(","));
    let command = Command::new("coreline produce")
        .argument(&name)
        .flag("partition", partition)
        .flag("format", "json")
        .input(line);
    let headers = headers.into_iter().map(|(name, value)| (name, Some(value.into()))).collect();
    let may_read = input.user.may(Operation::Read, Resource::Topic(&name));
    let apply = input.work(move |work| {
        let mut leaders = Leaders::connect(&work.access.servers, &work.access.options)?;
        leaders.refresh(Some(&[&name]))?;
        let (leader, record) =
            (leaders.of(&name, partition)?, NewRecord { key, value, headers, timestamp_ms: now_ms() });
        let options = ProduceOptions { compression: Compression::None, acks: -1, sequence: None };
        let sent = leaders.client(leader)?.produce(&name, partition, &[record], options);
        let offset =
            sent.map_err(|why| failure!("{why}. The record may have been stored: check before you send it again"))?;
        let offset = offset.map_err(|refusal| refused_with_reason(refusal.code, Some(refusal.reason())))?;
        let record =
            address(&["console", "topics", &name, "records", &partition.to_string(), &offset.to_string()], &[]);
        Ok(if may_read { record } else { page_of(&name) })
    });
    Ok(Plan::new(effect, command, async move { apply.await.map(Outcome::Page) }))
}
