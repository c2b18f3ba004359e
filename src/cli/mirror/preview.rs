//! What `coreline mirror --dry-run` prints. Only a new mirror can be validated by the brokers, so the other actions are
//! checked against the description of the mirror.

use super::describe_one;
use coreline_client::in_words::not_found;
use coreline_client::mirrors::{alter, describe};
use coreline_connection::Client;
use coreline_formats::protocol::mirror::{Action, AlterMirrorRequest, MirrorRow, TopicRow, flag};

/// Returns what a request would do.
pub(super) fn of(client: &mut Client, action: Action, request: AlterMirrorRequest) -> Result<Vec<String>, String> {
    let (name, source) = (request.name.clone(), &request.source);
    if !matches!(action, Action::Create | Action::Reverse) {
        return of_existing(&describe_one(client, &name)?, action, &request);
    }
    let exists = describe(client, "")?.iter().any(|mirror| mirror.name == name);
    if action == Action::Reverse {
        return Ok(vec![format!(
            "Would {} mirror {name}. The topics matching {} that {source} has promoted would become read-only here, and their \
             records that were never mirrored would be set aside. The dry run has not contacted {source}.",
            if exists { "reuse" } else { "create" },
            request.pattern
        )]);
    }
    if exists {
        return Err(format!("Mirror '{name}' already exists."));
    }
    let mut plan = alter(client, &AlterMirrorRequest { action: Action::Plan as i8, name: String::new(), ..request })?;
    plan.push(format!("Would create mirror {name}."));
    Ok(plan)
}

fn of_existing(mirror: &MirrorRow, action: Action, request: &AlterMirrorRequest) -> Result<Vec<String>, String> {
    let name = &mirror.name;
    let is_chosen = |topic: &&TopicRow| request.topics.is_empty() || request.topics.contains(&topic.name);
    let read_only = mirror.topics.iter().filter(|topic| !["promoted", "reversed"].contains(&topic.state.as_str()));
    let read_only: Vec<&TopicRow> = read_only.filter(is_chosen).collect();
    if let Some(other) = request.topics.iter().find(|name| mirror.topics.iter().all(|topic| topic.name != **name)) {
        return Err(format!("{} in mirror {name}", not_found("topic", other)));
    }
    match action {
        Action::Pause | Action::Resume if mirror.state == "promoted" => {
            Err(format!("Mirror '{name}' was promoted. Delete it once the source is no longer used."))
        }
        Action::Pause => Ok(vec![format!("Would pause mirror {name}.")]),
        Action::Resume => Ok(vec![format!("Would resume mirror {name}.")]),
        Action::Promote if mirror.state == "paused" && request.flags & flag::FORCE == 0 => {
            Err(format!("Mirror '{name}' is paused. Resume it, or use --force."))
        }
        Action::Promote => {
            let line = |topic: &&TopicRow| {
                let note = topic.note.as_ref().map(|note| format!(" Note: {note}")).unwrap_or_default();
                format!("Would promote {}, which is {} with a lag of {}.{note}", topic.name, topic.state, topic.lag().0)
            };
            Ok(read_only.iter().map(line).collect())
        }
        Action::Delete => match read_only.first() {
            Some(topic) if request.flags & flag::DELETE_TOPICS == 0 => Err(format!(
                "Mirror '{name}' still has read-only topics, such as {}. Promote them, or delete them with --delete-topics.",
                topic.name
            )),
            _ => {
                let topics = read_only.iter().map(|topic| format!("Would delete topic {}.", topic.name));
                Ok(topics.chain([format!("Would delete mirror {name}.")]).collect())
            }
        },
        _ => Ok(vec![format!("Would change mirror {name}.")]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_read_only_topics_would_be_promoted_or_deleted() {
        let topic =
            |name: &str, state: &str| TopicRow { name: name.into(), state: state.into(), ..TopicRow::default() };
        let topics = vec![topic("a", "promoted"), topic("b", "mirroring"), topic("c", "copying")];
        let mirror = MirrorRow { name: "m".into(), topics, ..MirrorRow::default() };
        let preview = |action, flags, topics: &[&str]| {
            let topics = topics.iter().map(|name| (*name).to_owned()).collect();
            of_existing(&mirror, action, &AlterMirrorRequest { flags, topics, ..Default::default() })
                .map(|all| all.join(" "))
        };
        assert_eq!(
            preview(Action::Promote, 0, &["a", "b"]).as_deref(),
            Ok("Would promote b, which is mirroring with a lag of 0.")
        );
        assert!(preview(Action::Promote, 0, &["d"]).is_err_and(|why| why.starts_with("topic \"d\" does not exist")));
        assert!(preview(Action::Delete, 0, &[]).is_err_and(|why| why.contains("such as b")));
        let deleted = preview(Action::Delete, flag::DELETE_TOPICS, &[]);
        assert_eq!(deleted.as_deref(), Ok("Would delete topic b. Would delete topic c. Would delete mirror m."));
    }
}
