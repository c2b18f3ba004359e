//! Finds the permissions that a restore lacks, before it creates a topic that it could not complete.

use coreline_client::Admin;
use coreline_client::in_words::printable;
use coreline_connection::{Client, Commit, commit_errors, commit_request};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::{Error, failure};
use coreline_security::acl_binding::Operation;

const ON_TOPIC: [Operation; 3] = [Operation::Create, Operation::DescribeConfigs, Operation::AlterConfigs];

/// Fails with all permissions that the user lacks to restore the records of a topic.
pub(super) fn check(client: &mut Client, topic: &str) -> Result<(), Error> {
    let on_cluster = Admin::new(client).allowed_on_cluster()?;
    let (code, on_topic) = Admin::new(client).allowed_on_topic(topic)?;
    let topic = printable(topic);
    let mut missing =
        Vec::from_iter((!on_cluster.includes(Operation::Alter)).then(|| "ALTER on the cluster".to_owned()));
    if code == ErrorCode::TopicAuthorizationFailed.code() {
        // The broker then tells nothing about the others.
        let others = ON_TOPIC.map(Operation::name).join(", ");
        missing.push(format!("DESCRIBE on topic {topic}, which also needs {others}"));
    } else {
        let needs_no_create = code == 0 || on_cluster.includes(Operation::Create);
        let needed = ON_TOPIC.into_iter().filter(|operation| *operation != Operation::Create || !needs_no_create);
        let lacking = needed.filter(|operation| !on_topic.includes(*operation));
        missing.extend(lacking.map(|operation| format!("{} on topic {topic}", operation.name())));
    }
    if missing.is_empty() {
        return Ok(());
    }
    Err(failure!("nothing was changed, because these permissions are missing: {}", missing.join("; ")))
}

/// Returns the permission that the user lacks to set the position of a group in a topic.
pub(super) fn missing_for_group(client: &mut Client, group: &str, topic: &str) -> Result<Option<String>, Error> {
    // No topic has this partition, so any broker checks the permissions, and nothing reaches a coordinator.
    let response = client.call(&commit_request(group, [(topic, i32::MAX, Commit::at(0))]))?;
    let code = commit_errors(&response).next().map(|(_, _, code)| ErrorCode::from(code));
    Ok(match code {
        Some(ErrorCode::GroupAuthorizationFailed) => Some(format!("READ on group {group}")),
        Some(ErrorCode::TopicAuthorizationFailed) => Some(format!("READ on topic {topic}")),
        _ => None,
    })
}
