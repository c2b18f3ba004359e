//! Produces one record.

use super::Control::{Choice, Line, Lines};
use super::topics::{GIVEN_TOPIC, page_of};
use super::{Action, Command, Field, Input, Needs, Outcome, Plan};
use crate::answer::Refusal;
use crate::console::Tab;
use crate::console::page_elements::{address, bytes, facts};
use bytes::Bytes;
use coreline_client::leaders::Leaders;
use coreline_client::record_json::{from_hex, text_or_hex};
use coreline_client::{Trouble, now_ms};
use coreline_connection::{Compression, NewRecord, ProduceOptions, partition_of_key};
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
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
        Field("key_format", "Key format", Choice(&["text", "hex"])),
        Field("value", "Value", Lines("")),
        Field("value_format", "Value format", Choice(&["text", "hex", "tombstone"])),
        Field("headers", "Headers, one NAME=VALUE per line", Lines("")),
    ],
    plan: |input| Box::pin(async move { plan(&input) }),
};

/// Reads a key or a value in its format.
fn bytes_of(input: &Input, field: &str) -> Result<Option<Bytes>, Refusal> {
    let text = input.text(field);
    match input.form.get(&format!("{field}_format")).unwrap_or("text") {
        "text" => Ok(Some(text.into())),
        "hex" => {
            let bytes = from_hex(&text.split_whitespace().collect::<String>()).map(|bytes| Some(bytes.into()));
            bytes.ok_or_else(|| Refusal::wrong(format!("{field}: expected pairs of hexadecimal digits, such as 00 ff")))
        }
        "tombstone" if text.is_empty() => Ok(None),
        "tombstone" => Err(Refusal::wrong("a tombstone has no value: clear the value, or choose another format")),
        other => Err(Refusal::wrong(format!("{field} format {other}: expected text, hex or tombstone"))),
    }
}

fn plan(input: &Input) -> Result<Plan, Refusal> {
    let topic = input.topic()?;
    let (name, headers) = (topic.name.to_string(), input.pairs("headers")?);
    let (key, value) = (bytes_of(input, "key")?.filter(|key| !key.is_empty()), bytes_of(input, "value")?);
    // Not at random, so that the record goes where the preview says.
    let available = topic.partitions.iter().position(|partition| input.image.leader_of(partition).is_some());
    let by_key = key.as_ref().map(|key| partition_of_key(key, topic.partitions.len()));
    let partition = input.partition(topic)?.or(by_key).unwrap_or(available.unwrap_or(0) as i32);
    let size =
        |field: &Option<Bytes>, none: &str| field.as_ref().map_or(none.to_owned(), |field| bytes(field.len() as u64));
    let effect = html! {
        p { "This record will be appended to " strong { (name) } ", with acks=all." }
        (facts([
            ("Partition", html! { (partition) }),
            ("Key", html! { (size(&key, "none")) }),
            ("Value", html! { (size(&value, "tombstone")) }),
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
            sent.map_err(|why| format!("{why}. The record may have been stored: check before you send it again"))?;
        let offset = offset.map_err(|refusal| Trouble::with_reason(refusal.code, Some(refusal.reason())))?;
        let record =
            address(&["console", "topics", &name, "records", &partition.to_string(), &offset.to_string()], &[]);
        Ok(if may_read { record } else { page_of(&name) })
    });
    Ok(Plan::new(effect, command, async move { apply.await.map(Outcome::Page) }))
}
