//! What `coreline mirror --dry-run` prints. The brokers validate a new mirror, a promotion and a reversal. The other actions
//! are checked against the description of the mirror.

use super::{describe_one, is_read_only};
use coreline_client::in_words::not_found;
use coreline_client::mirrors::{alter, ask};
use coreline_client::now_ms;
use coreline_connection::Client;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::log::schema_ids::is_registry_topic;
use coreline_formats::protocol::mirror::{Action, AlterMirrorRequest, MirrorRow, TopicRow, flag};
use coreline_formats::{Error, failure};
use coreline_mirror::options::Options;
use coreline_mirror::source_activity::Preview;

/// Returns what a request would do.
pub(super) fn of(
    client: &mut Client,
    action: Action,
    request: AlterMirrorRequest,
    options: &Options,
) -> Result<Vec<String>, Error> {
    let name = &request.name;
    let mut ask = |action: Action| alter(client, &options.request(action, request.clone()));
    let (mut lines, last) = match action {
        Action::Create => {
            (ask(Action::CheckCreate).and_then(|_| ask(Action::Plan))?, format!("Would create mirror {name}."))
        }
        Action::Reverse => {
            let effect = "become read-only here, and their records that were never mirrored would be set aside";
            (ask(Action::CheckReverse)?, format!("The reversed topics of mirror {name} would {effect}."))
        }
        _ => return of_existing(&describe_one(client, name)?.0, action, &request),
    };
    lines.push(last);
    Ok(lines)
}

/// Returns what a promotion would do, in words and as data.
pub(super) fn of_promotion(
    client: &mut Client,
    mut request: AlterMirrorRequest,
    options: &Options,
) -> Result<(Vec<String>, Preview), Error> {
    let (mirror, _) = describe_one(client, &request.name)?;
    let mut preview = Preview::default();
    match ask(client, &options.request(Action::CheckPromote, request.clone())) {
        Ok(response) => {
            preview = serde_json::from_slice(&response.preview.0)
                .map_err(|error| failure!("cannot read the preview: {error}"))?;
        }
        // The topics can be checked with an older broker, and with no more than the Describe permission.
        Err(why)
            if *options == Options::default()
                && (why.has_code(ErrorCode::UnsupportedVersion)
                    || why.has_code(ErrorCode::ClusterAuthorizationFailed)) =>
        {
            preview.not_checked.insert(format!("who uses the topics at the source. {why}"));
        }
        Err(why) => return Err(why),
    }
    request.topics.extend(preview.application.iter().flat_map(|application| application.topics.clone()));
    let has_topics = preview.application.is_none() || !request.topics.is_empty();
    let mirror = MirrorRow { topics: if has_topics { mirror.topics } else { Vec::new() }, ..mirror };
    let mut lines = of_existing(&mirror, Action::Promote, &request)?;
    lines.retain(|_| has_topics);
    lines.extend(preview.lines(now_ms()));
    Ok((lines, preview))
}

fn of_existing(mirror: &MirrorRow, action: Action, request: &AlterMirrorRequest) -> Result<Vec<String>, Error> {
    let name = &mirror.name;
    let is_chosen = |topic: &&TopicRow| request.topics.is_empty() || request.topics.contains(&topic.name);
    let read_only: Vec<&TopicRow> =
        mirror.topics.iter().filter(|topic| is_read_only(topic)).filter(is_chosen).collect();
    if let Some(other) = request.topics.iter().find(|name| mirror.topics.iter().all(|topic| topic.name != **name)) {
        return Err(failure!("{} in mirror {name}", not_found("topic", other)));
    }
    match action {
        Action::Pause | Action::Resume if mirror.state == "promoted" => {
            Err(failure!("Mirror '{name}' was promoted. Delete it once the source is no longer used."))
        }
        Action::Pause => Ok(vec![format!("Would pause mirror {name}.")]),
        Action::Resume => Ok(vec![format!("Would resume mirror {name}.")]),
        Action::Promote if mirror.state == "paused" && request.flags & flag::FORCE == 0 => {
            Err(failure!("Mirror '{name}' is paused. Resume it, or use --force, which can lose records."))
        }
        Action::Promote if read_only.is_empty() => Ok(vec!["No topic is left to promote.".to_owned()]),
        Action::Promote => {
            read_only.iter().try_for_each(|topic| check_promotion(topic, request.flags))?;
            let line = |topic: &&TopicRow| {
                let note = topic.note.as_ref().map(|note| format!(" Note: {note}")).unwrap_or_default();
                format!("Would promote {}, which is {} with a lag of {}.{note}", topic.name, topic.state, topic.lag().0)
            };
            Ok(read_only.iter().map(line).collect())
        }
        Action::Delete => match read_only.first() {
            Some(topic) if request.flags & flag::DELETE_TOPICS == 0 => Err(failure!(
                "Mirror '{name}' still has read-only topics, such as {}. Promote them, or delete them with --delete-topics.",
                topic.name
            )),
            _ => {
                let topics = read_only.iter().map(|TopicRow { name, .. }| {
                    let unless =
                        if is_registry_topic(name) { ", unless this cluster has a local log of schemas" } else { "" };
                    format!("Would delete topic {name}{unless}.")
                });
                Ok(topics.chain([format!("Would delete mirror {name}.")]).collect())
            }
        },
        _ => Ok(vec![format!("Would change mirror {name}.")]),
    }
}

/// Refuses a topic that the brokers would not promote with these flags.
fn check_promotion(TopicRow { name, state, note, .. }: &TopicRow, flags: i32) -> Result<(), Error> {
    match (state.as_str(), note) {
        ("rewinding", _) => Err(failure!("Topic {name} is still being rewound. See `coreline mirror describe`.")),
        _ if flags & flag::FORCE != 0 => Ok(()),
        ("stopped", Some(why)) => {
            Err(failure!("Topic {name} has stopped: {why}. Delete it here, or promote it with --force."))
        }
        ("copying" | "mirroring", Some(why)) if flags & flag::IGNORE_WARNINGS == 0 => {
            Err(failure!("Topic {name} has a warning: {why}, or use --ignore-warnings."))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_promotion_needs_the_flag_for_what_is_wrong_with_a_topic() {
        let passes = |state: &str, note: Option<&str>| {
            let topic = TopicRow { state: state.to_owned(), note: note.map(str::to_owned), ..TopicRow::default() };
            [0, flag::IGNORE_WARNINGS, flag::FORCE].map(|flags| check_promotion(&topic, flags).is_ok())
        };
        assert_eq!(passes("mirroring", None), [true; 3]);
        assert_eq!(passes("promoting", Some("run it again")), [true; 3]);
        assert_eq!(passes("mirroring", Some("it differs")), [false, true, true]);
        assert_eq!(passes("stopped", Some("a gap")), [false, false, true]);
        assert_eq!(passes("rewinding", None), [false; 3]);
    }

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
        assert!(
            preview(Action::Promote, 0, &["d"])
                .is_err_and(|why| why.message().starts_with("topic \"d\" does not exist"))
        );
        assert!(preview(Action::Delete, 0, &[]).is_err_and(|why| why.message().contains("such as b")));
        let deleted = preview(Action::Delete, flag::DELETE_TOPICS, &[]);
        assert_eq!(deleted.as_deref(), Ok("Would delete topic b. Would delete topic c. Would delete mirror m."));
    }
}
