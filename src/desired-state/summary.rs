//! The changes of a plan, in words.

use crate::plan::{Edit, Plan};
use crate::write::resource_key;
use coreline_security::Acl;
use coreline_security::acl_binding::{Permission, WILDCARD};
use std::fmt;

/// What happens to something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// It is new.
    Create,
    /// It gets another value.
    Update,
    /// It is deleted or reset.
    Delete,
}

impl Action {
    /// Returns its name in JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::Update => "update",
            Self::Delete => "delete",
        }
    }

    const fn of<T>(edit: &Edit<T>) -> Self {
        match (&edit.from, &edit.to) {
            (None, _) => Self::Create,
            (_, None) => Self::Delete,
            _ => Self::Update,
        }
    }
}

/// One line of the difference.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// What happens.
    pub action: Action,
    /// `setting`, `topic`, `role`, `acl` or `quota`.
    pub kind: &'static str,
    /// To what it happens.
    pub name: String,
    /// The values; may be empty.
    pub details: String,
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = match self.action {
            Action::Create => '+',
            Action::Update => '~',
            Action::Delete => '-',
        };
        write!(
            f,
            "{sign} {} {}{}{}",
            self.kind,
            self.name,
            if self.details.is_empty() { "" } else { ": " },
            self.details
        )
    }
}

/// Returns an ACL with the words of the file, such as `allow User:alice Read on topic orders`.
pub fn acl_in_words(acl: &Acl) -> String {
    let permission = if acl.permission == Permission::Allow { "allow" } else { "deny" };
    let host = if acl.host == WILDCARD { String::new() } else { format!(" from {}", acl.host) };
    format!("{permission} {} {:?} on {} {}{host}", acl.principal, acl.operation, resource_key(acl), acl.name)
}

fn values<T: fmt::Display>(from: Option<T>, to: Option<T>) -> String {
    let shown = |value: Option<T>| value.map_or_else(|| "(not set)".to_owned(), |value| value.to_string());
    format!("{} -> {}", shown(from), shown(to))
}

/// Returns all changes.
pub fn changes(plan: &Plan) -> Vec<Change> {
    let mut all = Vec::new();
    let mut add = |action, kind, name: &str, details| all.push(Change { action, kind, name: name.to_owned(), details });
    for (key, edit) in &plan.settings {
        add(Action::of(edit), "setting", key, values(edit.from.as_ref(), edit.to.as_ref()));
    }
    for (name, topic) in &plan.new_topics {
        let mut details = Vec::from_iter(topic.partitions.map(|count| format!("partitions {count}")));
        details.extend(topic.replication_factor.map(|factor| format!("replication-factor {factor}")));
        details.extend(topic.config.iter().map(|(key, value)| format!("{key} {value}")));
        add(Action::Create, "topic", name, details.join(", "));
    }
    for (name, edits) in &plan.topic_settings {
        for (key, edit) in edits {
            add(Action::Update, "topic", name, format!("{key} {}", values(edit.from.as_ref(), edit.to.as_ref())));
        }
    }
    for (name, (from, to)) in &plan.partitions {
        add(Action::Update, "topic", name, format!("partitions {from} -> {to}"));
    }
    for (name, (from, to)) in &plan.factors {
        let from = from.map_or_else(|| "(mixed)".to_owned(), |factor| factor.to_string());
        add(Action::Update, "topic", name, format!("replication-factor {from} -> {to}"));
    }
    plan.deleted_topics.iter().for_each(|name| add(Action::Delete, "topic", name, String::new()));
    for (action, members) in [(Action::Create, &plan.added_members), (Action::Delete, &plan.removed_members)] {
        members.iter().for_each(|(role, user)| add(action, "role", role, format!("member {user}")));
    }
    for (action, acls) in [(Action::Create, &plan.added_acls), (Action::Delete, &plan.removed_acls)] {
        acls.iter().for_each(|acl| add(action, "acl", &acl_in_words(acl), String::new()));
    }
    for (entity, edits) in &plan.quotas {
        for (key, edit) in edits {
            let values = values(edit.from.map(|limit| limit.get()), edit.to.map(|limit| limit.get()));
            add(Action::of(edit), "quota", &entity.to_string(), format!("{} {values}", key.name()));
        }
    }
    all
}
