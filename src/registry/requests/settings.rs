//! Compatibility and mode, of one subject or of all.

use super::change::Change;
use super::{Decided, answer, check_writable, not_served};
use crate::errors::{not_permitted, subject_not_found};
use crate::records::{Config, Key, ModeValue};
use crate::rest::{RestMethod, RestRequest};
use crate::schema::{Compatibility, Mode, RestError};
use crate::state::{Registry, Which};
use crate::subject;
use serde_json::{Map, Value, json};

/// The longest name of a property: each node keeps the settings of all subjects.
const PROPERTY_BYTES_MAX: usize = 1_000;

/// Returns the name to write into a value. Settings for all subjects have none.
fn name_of(subject: &str) -> Option<String> {
    (subject != subject::ALL).then(|| subject.to_owned())
}

/// Tells what is set. Requests and answers have different names for the compatibility.
fn describe(name: &str, level: Compatibility, config: Option<&Config>) -> Value {
    let mut fields = Map::new();
    fields.insert(name.to_owned(), level.name().into());
    if let Some(normalize) = config.and_then(|config| config.normalize) {
        fields.insert("normalize".to_owned(), normalize.into());
    }
    if let Some(group) = config.and_then(|config| config.compatibility_group.as_deref()) {
        fields.insert("compatibilityGroup".to_owned(), group.into());
    }
    fields.into()
}

/// Reads or changes the compatibility, and whether schemas are normalized.
pub(super) fn config(registry: &Registry, request: &RestRequest, subject: &str) -> Decided {
    let own = registry.configs.get(subject);
    let is_told = own.is_some() || subject == subject::ALL || request.flag("defaultToGlobal");
    let now = || describe("compatibilityLevel", registry.level_of(subject), own);
    match request.method {
        RestMethod::Get if is_told => answer(now()),
        RestMethod::Get => {
            let why = format!("Subject '{subject}' does not have subject-level compatibility configured");
            Err(RestError::new(40408, why))
        }
        RestMethod::Put => put_config(registry, request, subject),
        RestMethod::Delete if own.is_some() => {
            check_writable(registry, subject)?;
            let mut change = Change::new(registry);
            change.remove(&Key::Config(subject.into()));
            change.answer(now())
        }
        RestMethod::Delete if subject == subject::ALL => answer(now()),
        RestMethod::Delete => Err(subject_not_found(subject)),
        RestMethod::Post => Err(not_served(request)),
    }
}

fn put_config(registry: &Registry, request: &RestRequest, subject: &str) -> Decided {
    if subject != subject::ALL {
        subject::check(subject)?;
    }
    check_writable(registry, subject)?;
    let mut config = registry.configs.get(subject).cloned().unwrap_or_default();
    for (name, value) in request.json::<Map<String, Value>>()? {
        set(&mut config, &name, &value)?;
    }
    config.subject = name_of(subject);
    let level = config.compatibility_level.unwrap_or_else(|| registry.level_of(subject::ALL));
    let body = describe("compatibility", level, Some(&config));
    let mut change = Change::new(registry);
    change.put(&Key::Config(subject.into()), &config);
    change.answer(body)
}

/// Changes one setting; `null` removes it.
fn set(config: &mut Config, name: &str, value: &Value) -> Result<(), RestError> {
    match (name, value) {
        ("compatibility" | "compatibilityLevel", Value::Null) => config.compatibility_level = None,
        ("compatibility" | "compatibilityLevel", _) => {
            let level = value.as_str().and_then(Compatibility::parse);
            config.compatibility_level = Some(level.ok_or_else(|| {
                let known = Compatibility::names();
                RestError::new(42203, format!("Invalid compatibility level {value}: expected one of {known}"))
            })?);
        }
        ("compatibilityGroup", Value::Null) => config.compatibility_group = None,
        ("compatibilityGroup", Value::String(property)) if property.len() <= PROPERTY_BYTES_MAX => {
            config.compatibility_group = Some(property.clone());
        }
        ("normalize", Value::Null) => config.normalize = None,
        ("normalize", Value::Bool(normalize)) => config.normalize = Some(*normalize),
        (_, Value::Null) => {}
        _ => {
            let known = format!(
                "compatibility, compatibilityGroup (up to {PROPERTY_BYTES_MAX} bytes), and normalize: true or false"
            );
            return Err(RestError::new(
                422,
                format!("{name}={value}: this registry supports only the settings {known}"),
            ));
        }
    }
    Ok(())
}

/// Reads or changes the mode.
pub(super) fn mode(registry: &Registry, request: &RestRequest, subject: &str) -> Decided {
    let own = registry.modes.get(subject).copied();
    let is_told = own.is_some() || subject == subject::ALL || request.flag("defaultToGlobal");
    let now = || json!({ "mode": registry.mode_of(subject).name() });
    match (request.method, own) {
        (RestMethod::Get, _) if is_told => answer(now()),
        (RestMethod::Get, _) => {
            let why = format!("Subject '{subject}' does not have subject-level mode configured");
            Err(RestError::new(40409, why))
        }
        (RestMethod::Put, _) => put_mode(registry, request, subject),
        (RestMethod::Delete, Some(own)) => {
            let mut change = Change::new(registry);
            change.remove(&Key::Mode(subject.into()));
            change.answer(json!({ "mode": own.name() }))
        }
        (RestMethod::Delete, None) if subject == subject::ALL => answer(now()),
        (RestMethod::Delete, None) => Err(subject_not_found(subject)),
        (RestMethod::Post, _) => Err(not_served(request)),
    }
}

fn put_mode(registry: &Registry, request: &RestRequest, subject: &str) -> Decided {
    if subject != subject::ALL {
        subject::check(subject)?;
    }
    let body: Map<String, Value> = request.json()?;
    let key = Key::Mode(subject.into());
    let mut change = Change::new(registry);
    let value = match body.get("mode") {
        Some(Value::Null) => {
            change.remove(&key);
            return change.answer(json!({ "mode": null }));
        }
        value => value.and_then(Value::as_str),
    };
    let mode = value.and_then(Mode::parse).ok_or_else(|| {
        RestError::new(42204, format!("Invalid mode {}: expected one of {}", value.unwrap_or_default(), Mode::names()))
    })?;
    let is_new_import = mode == Mode::Import && registry.mode_of(subject) != Mode::Import;
    if is_new_import && !request.flag("force") {
        let mut subjects = registry.subjects_with(subject).filter(|name| [subject::ALL, &***name].contains(&subject));
        let used = subjects.find(|name| registry.has_versions(name, Which::Active));
        if let Some(used) = used {
            let why = format!(
                "Cannot import since found existing subjects, {used} for example: set force=true to import anyway"
            );
            return Err(not_permitted(why));
        }
    }
    change.put(&key, &ModeValue { subject: name_of(subject), mode });
    change.answer(json!({ "mode": mode.name() }))
}
