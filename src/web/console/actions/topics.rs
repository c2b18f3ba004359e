//! Creates, configures, grows, empties and deletes topics.

use super::Control::{Given, Line, Settings};
use super::setting_fields::{self, with_unit};
use super::{Action, Command, Field, Input, Needs, Plan, conflict};
use crate::User;
use crate::answer::Refusal;
use crate::app::App;
use crate::console::page_elements::{Tone, address, bytes, notice, number, table};
use crate::console::settings::Setting;
use crate::console::{Tab, settings};
use crate::request::Params;
use coreline_client::Admin;
use coreline_client::in_words::counted;
use coreline_client::leaders::Leaders;
use coreline_client::settings::Kind;
use coreline_client::topic_changes::{END, Mode, check, delete_records};
use coreline_client::topic_volumes::{Volume, measure};
use coreline_client::trash::lack_of_room;
use coreline_cluster::controller::TopicImage;
use coreline_cluster::controller::commands::stored_trash_ms;
use coreline_cluster::settings::dynamic_values;
use coreline_config::changes_that_delete_records::decides;
use coreline_config::tiering::{ENABLE, is_enabled};
use coreline_config::topic_protection_and_trash::{is_protected, protected_message, trash_ms};
use coreline_config::{topic_key, validate_topic};
use coreline_connection::Client;
use coreline_formats::cold::Gather;
use coreline_formats::ids::BrokerId;
use coreline_formats::log::schema_ids::is_registry_topic;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use maud::html;
use std::collections::BTreeMap;

pub(in crate::console) const GIVEN_TOPIC: Field = Field("topic", "Topic", Given);
const SETTINGS: Field = Field("settings", "Settings", Settings);

pub(in crate::console) static CREATE: Action = Action {
    name: "create-topic",
    title: "Create topic",
    done: "The topic was created.",
    tab: Tab::Topics,
    needs: Needs::TopicOrCluster(Operation::Create),
    fields: &[
        Field("topic", "Name", Line("")),
        Field("partitions", "Partitions", Line("the broker's default")),
        Field("replicas", "Replication factor", Line("the broker's default")),
        SETTINGS,
    ],
    plan: |input| Box::pin(create(input)),
};

pub(in crate::console) static CONFIGURE: Action = Action {
    name: "configure-topic",
    title: "Change settings",
    done: "The settings were changed.",
    tab: Tab::Topics,
    needs: Needs::Topic(Operation::AlterConfigs),
    fields: &[GIVEN_TOPIC, SETTINGS],
    plan: |input| Box::pin(configure(input)),
};

pub(in crate::console) static GROW: Action = Action {
    name: "add-partitions",
    title: "Add partitions",
    done: "The partitions were added.",
    tab: Tab::Topics,
    needs: Needs::Topic(Operation::Alter),
    fields: &[GIVEN_TOPIC, Field("partitions", "New total number of partitions", Line(""))],
    plan: |input| Box::pin(grow(input)),
};

pub(in crate::console) static EMPTY: Action = Action {
    name: "empty-topic",
    title: "Empty topic",
    done: "The records were deleted.",
    tab: Tab::Topics,
    needs: Needs::Topic(Operation::Delete),
    fields: &[GIVEN_TOPIC],
    plan: |input| Box::pin(empty(input)),
};

pub(in crate::console) static DELETE: Action = Action {
    name: "delete-topic",
    title: "Delete topic",
    done: "The topic was deleted.",
    tab: Tab::Topics,
    needs: Needs::TopicOrCluster(Operation::Delete),
    fields: &[GIVEN_TOPIC],
    plan: |input| Box::pin(delete(input)),
};

pub(super) fn page_of(topic: &str) -> String {
    address(&["console", "topics", topic], &[])
}

fn joined(pairs: &[(String, String)]) -> impl Iterator<Item = String> {
    pairs.iter().map(|(key, value)| format!("{key}={value}"))
}

/// Returns the settings that a form sets.
fn entered(input: &Input) -> Result<Vec<(String, String)>, Refusal> {
    Ok([setting_fields::read(&input.form)?, input.pairs("settings")?].concat())
}

/// Returns the settings that the form of an action shows beside its fields. If they cannot be read, the preview says why.
pub(super) async fn current_settings(app: &App, user: &User, action: &Action, form: &Params) -> Vec<Setting> {
    let Some(topic) = form.get("topic").filter(|_| action.name == CONFIGURE.name).map(str::to_owned) else {
        return Vec::new();
    };
    let described =
        app.on_thread(user.asker(), move |work| settings::describe(&mut work.access.connect()?, Kind::Topic, &topic));
    described.await.unwrap_or_default()
}

async fn create(input: Input) -> Result<Plan, Refusal> {
    let (name, settings) = (input.form.needed("topic")?, entered(&input)?);
    let (partitions, replicas) = (input.form.optional::<i32>("partitions")?, input.form.optional::<i16>("replicas")?);
    let send = |mode| {
        let (names, settings) = ([name.clone()], settings.clone());
        input.call(move |client| {
            let settings = settings.iter().map(|(key, value)| (key.as_str(), value.as_str()));
            let size = (partitions.unwrap_or(-1), replicas.unwrap_or(-1));
            let result = Admin::new(client)
                .create_equal_topics(&names, size, settings, mode)?
                .pop()
                .ok_or("the response has no topic")?;
            check(&names[0], result.error_code, result.error_message.as_ref()).map(|()| result)
        })
    };
    let checked = send(Mode::ValidateOnly).await?;
    let effect = html! {
        p {
            "The topic " strong { (name) } " will be created"
            // The broker tells the numbers only to a user who may describe the settings.
            @if checked.num_partitions > 0 {
                " with " (counted(checked.num_partitions, "partition")) " and a replication factor of " (checked.replication_factor)
            }
            "."
        }
        @if !settings.is_empty() { (table(["Setting", "Value"], settings.iter().map(|(key, value)| [key.clone(), with_unit(key, value)]))) }
    };
    let command = Command::new("coreline topic create").argument(&name).flags("partitions", partitions);
    let command = command.flags("replication-factor", replicas).flags("config", joined(&settings));
    Ok(Plan::leading_to(address(&["console", "topics"], &[("q", &name)]), effect, command, send(Mode::Apply)))
}

/// Returns true if a topic with these settings is tiered, and is not after the changes. `None` resets a setting.
fn ends_tiering(settings: &BTreeMap<String, String>, changes: &[(String, Option<String>)]) -> bool {
    let is_off = |value: &Option<String>| !is_enabled(&value.iter().map(|on| (ENABLE.to_owned(), on.clone())).gather());
    is_enabled(settings) && changes.iter().any(|(key, value)| key == ENABLE && is_off(value))
}

async fn configure(input: Input) -> Result<Plan, Refusal> {
    let (name, set) = (input.topic()?.name.to_string(), entered(&input)?);
    let reset: Vec<String> = input.lines("reset").map(str::to_owned).collect();
    if let Some((key, _)) = set.iter().find(|(key, _)| reset.contains(key)) {
        return Err(Refusal::wrong(format!("{key}: expected a new value or a reset to the default, got both")));
    }
    let valid = validate_topic(&set.iter().cloned().gather());
    valid
        .and_then(|()| reset.iter().try_for_each(|key| topic_key(key).map(drop)))
        .map_err(|why| Refusal::wrong(why.to_string()))?;
    let command = Command::new("coreline topic alter")
        .argument(&name)
        .flags("config", joined(&set))
        .flags("delete-config", &reset);
    let changes: Vec<_> = set
        .into_iter()
        .map(|(key, value)| (key, Some(value)))
        .chain(reset.into_iter().map(|key| (key, None)))
        .collect();
    if changes.is_empty() {
        return Err(Refusal::wrong("expected at least 1 setting to change or to reset"));
    }
    let is_untiered = ends_tiering(&input.topic()?.configs, &changes);
    let held = if is_untiered { Some(contents(&input, &name).await?) } else { None };
    let topic = name.clone();
    let current = input.call(move |client| settings::describe(client, Kind::Topic, &topic)).await?;
    let rows = changes.iter().map(|(key, value)| {
        let before = current.iter().find(|setting| setting.name == *key).and_then(|setting| setting.value.as_deref());
        [
            key.clone(),
            with_unit(key, before.unwrap_or_default()),
            with_unit(key, value.as_deref().unwrap_or("(default)")),
        ]
    });
    let effect = html! {
        p { "These settings of " strong { (name) } " will change." @if let Some(held) = &held { " It now holds " (held) "." } }
        (table(["Setting", "Now", "Afterwards"], rows))
    };
    let (may_delete, topic) = (changes.iter().any(|(key, _)| decides(key)), name.clone());
    let apply = input.call(move |client| {
        let refused = Admin::new(client).change_settings(
            Kind::Topic,
            &topic,
            changes.iter().map(|(key, value)| (key.as_str(), value.as_deref())),
            Mode::Apply,
        )?;
        refused.map_or(Ok(()), |refused| check(&topic, refused.error_code, refused.error_message.as_ref()))
    });
    let plan = Plan::leading_to(page_of(&name), effect, command, apply);
    Ok(if is_untiered {
        plan.destroying("All records of the topic in tiered storage will be deleted permanently.", name)
    } else if may_delete {
        plan.destroying(
            "Records that the new retention or cleanup policy does not keep will be deleted permanently.",
            name,
        )
    } else {
        plan
    })
}

async fn grow(input: Input) -> Result<Plan, Refusal> {
    let (name, before) = input.topic().map(|topic| (topic.name.to_string(), topic.partitions.len()))?;
    let missing = || Refusal::wrong(format!("partitions: expected a number above {before}"));
    let count: i32 = input.form.optional("partitions")?.ok_or_else(missing)?;
    let send = |mode| {
        let name = name.clone();
        input.call(move |client: &mut Client| Admin::new(client).add_partitions(&name, count, mode))
    };
    send(Mode::ValidateOnly).await?;
    let effect = html! {
        p { "The topic " strong { (name) } " will grow from " (before) " to " (count) " partitions." }
        (notice(Tone::Doubtful, "Partitions cannot be removed. Producers will map keys to other partitions than before, so new records of a key may be consumed before its older ones."))
    };
    let command = Command::new("coreline topic alter").argument(&name).flag("partitions", count);
    Ok(Plan::leading_to(page_of(&name), effect, command, send(Mode::Apply)))
}

/// Describes what a topic holds: `about 1,200 records (3.10 MiB)`.
async fn contents(input: &Input, name: &str) -> Result<String, Refusal> {
    let (name, with_sizes) = (name.to_owned(), input.user.may(Operation::Describe, Resource::Cluster));
    let found = input.work(move |work| {
        let leaders = &mut Leaders::connect(&work.access.servers, &work.access.options)?;
        Ok(measure(leaders, &[&name], with_sizes)?.remove(&name).unwrap_or_default())
    });
    Ok(in_words(found.await?))
}

fn in_words(Volume { bytes: local, remote_bytes, records }: Volume) -> String {
    let records = match records {
        None => "an unknown number of records".to_owned(),
        Some(0) => return "no records".to_owned(),
        Some(count) => format!("about {}", counted(number(count), "record")),
    };
    match [local, remote_bytes].map(|size| size.map(|size| bytes(size.unsigned_abs()))) {
        [Some(local), Some(remote)] => format!("{records} ({local} on local disks, {remote} in tiered storage)"),
        [Some(local), None] => format!("{records} ({local})"),
        [None, _] => records,
    }
}

/// Rejects the removal of records on which the cluster itself depends. A preview could not tell what would be lost.
fn check_not_system(topic: &TopicImage) -> Result<(), Refusal> {
    let holds = match &*topic.name {
        name if is_registry_topic(name) => "the schemas of the registry",
        _ if topic.internal => "the state of groups or transactions",
        _ => return Ok(()),
    };
    Err(conflict(format!("{} holds {holds}, so the console neither empties nor deletes it", topic.name)))
}

fn check_unprotected(topic: &TopicImage) -> Result<(), Refusal> {
    if is_protected(&topic.configs) { Err(conflict(protected_message(&topic.name))) } else { Ok(()) }
}

async fn empty(input: Input) -> Result<Plan, Refusal> {
    let topic = input.topic()?;
    let name = topic.name.to_string();
    check_not_system(topic)?;
    check_unprotected(topic)?;
    if !coreline_cluster::settings::topic_config(&input.app.config, &input.image, topic).0.deletes {
        return Err(conflict(format!("{name} cannot be emptied, because its cleanup.policy does not include delete")));
    }
    let effect = html! {
        p {
            "All records of " strong { (name) } " will be deleted, including those that arrive before you confirm. It now holds "
            (contents(&input, &name).await?) ". Its partitions and settings remain, and offsets continue from where they are."
        }
    };
    let (command, topic) =
        (Command::new("coreline topic delete-records").argument(&name).flag("before", "end"), name.clone());
    let apply = input.work(move |work| {
        delete_records(&mut Leaders::connect(&work.access.servers, &work.access.options)?, &topic, END, &[])
    });
    Ok(Plan::leading_to(page_of(&name), effect, command, apply)
        .destroying("Deleted records cannot be recovered.", name))
}

async fn delete(input: Input) -> Result<Plan, Refusal> {
    let topic = input.topic()?;
    let (name, partitions) = (topic.name.to_string(), topic.partitions.len());
    check_not_system(topic)?;
    check_unprotected(topic)?;
    let effect = html! {
        p {
            "The topic " strong { (name) } " will be deleted with its " (counted(partitions, "partition")) ", "
            (contents(&input, &name).await?) ", and the offsets that groups have committed for it. Its schemas and ACLs remain."
        }
    };
    let config = &input.app.config;
    let default_ms = config.trash_ms(dynamic_values(&input.image, BrokerId(config.node_id)));
    let loss = if trash_ms(&topic.configs).unwrap_or(default_ms.max(stored_trash_ms(&input.image))) > 0 {
        let names = [name.clone()];
        if let Some(why) = input.work(move |work| lack_of_room(&work.access, &names)).await? {
            let command = Command::new("coreline topic delete").argument(&name).switch("accept-loss");
            return Err(conflict(format!("{why}. If that is intended, run: {command}")));
        }
        "The topic can be recovered from the trash, here or with coreline topic undelete, but only until it is purged."
    } else {
        "A deleted topic cannot be recovered."
    };
    let (command, names) = (Command::new("coreline topic delete").argument(&name), [name.clone()]);
    let apply = input.call(move |client| {
        let results = Admin::new(client).delete_topics(&names)?;
        results.iter().try_for_each(|result| check(&names[0], result.error_code, result.error_message.as_ref()))
    });
    let plan = Plan::leading_to(address(&["console", "topics"], &[]), effect, command, apply);
    Ok(plan.destroying(loss, name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_way_to_disable_tiered_storage_needs_a_confirmation() {
        let tiered = BTreeMap::from([(ENABLE.to_owned(), "true".to_owned())]);
        let change = |key: &str, value: Option<&str>| [(key.to_owned(), value.map(str::to_owned))];
        assert!(ends_tiering(&tiered, &change(ENABLE, Some("FALSE"))) && ends_tiering(&tiered, &change(ENABLE, None)));
        assert!(
            !ends_tiering(&tiered, &change(ENABLE, Some("True")))
                && !ends_tiering(&tiered, &change("segment.ms", None))
        );
        assert!(!ends_tiering(&BTreeMap::new(), &change(ENABLE, None)));
    }

    #[test]
    fn a_preview_counts_the_bytes_in_tiered_storage() {
        let volume = Volume { bytes: Some(0), remote_bytes: Some(3 << 20), records: Some(5) };
        assert!(in_words(volume).ends_with(&format!("{} in tiered storage)", bytes(3 << 20))));
        assert!(!in_words(Volume { remote_bytes: None, ..volume }).contains("tiered"));
    }
}
