//! What an operation on a mirror would do. The brokers validate a new mirror, a promotion and a reversal. The other operations
//! are checked against the description of the mirror.

use super::{Operation, Promotion};
use crate::in_words::not_found;
use crate::{Admin, now_ms};
use coreline_cluster::controller::mirrors::applications::Application;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::log::schema_ids::is_registry_topic;
use coreline_formats::protocol::mirror::{Action, MirrorRow, MirrorStatus, TopicRow, TopicStatus};
use coreline_formats::{Error, failure};
use coreline_mirror::source_activity::Preview;

/// What an operation would do.
#[derive(Debug)]
pub struct Outcome {
    pub lines: Vec<String>,
    /// For a promotion, the same as data.
    pub preview: Option<Preview>,
}

impl Admin<'_> {
    /// As [`Self::alter_mirror`], without changing anything.
    pub fn dry_run_mirror(&mut self, name: &str, operation: &Operation) -> Result<Outcome, Error> {
        let lines = match operation {
            Operation::Promote(promotion) => return self.dry_run_promotion(name, promotion),
            Operation::Plan(_) => self.alter_mirror(name, operation)?,
            Operation::Create(_) => {
                self.ask_mirror(name, operation, Action::CheckCreate)?;
                let mut lines = self.ask_mirror(name, operation, Action::Plan)?.messages;
                lines.push(format!("Would create mirror {name}."));
                lines
            }
            Operation::Reverse { .. } => {
                let effect = "become read-only here, and their records that were never mirrored would be set aside";
                let mut lines = self.ask_mirror(name, operation, Action::CheckReverse)?.messages;
                lines.push(format!("The reversed topics of mirror {name} would {effect}."));
                lines
            }
            Operation::Alter(_) => {
                self.describe_mirror(name)?;
                vec![format!("Would change mirror {name}.")]
            }
            Operation::Pause => of_switch(&self.describe_mirror(name)?.0, "pause")?,
            Operation::Resume { .. } => of_switch(&self.describe_mirror(name)?.0, "resume")?,
            Operation::Delete { deletes_topics } => of_deletion(&self.describe_mirror(name)?.0, *deletes_topics)?,
        };
        Ok(Outcome { lines, preview: None })
    }

    fn dry_run_promotion(&mut self, name: &str, promotion: &Promotion) -> Result<Outcome, Error> {
        let (mirror, _) = self.describe_mirror(name)?;
        let mut preview = Preview::default();
        match self.ask_mirror(name, &Operation::Promote(Box::new(promotion.clone())), Action::CheckPromote) {
            Ok(response) => {
                preview = serde_json::from_slice(&response.preview.0)
                    .map_err(|error| failure!("cannot read the preview: {error}"))?;
            }
            // The topics can be checked with an older broker, and with no more than the Describe permission.
            Err(why)
                if promotion.named == Application::default()
                    && (why.has_code(ErrorCode::UnsupportedVersion)
                        || why.has_code(ErrorCode::ClusterAuthorizationFailed)) =>
            {
                preview.not_checked.insert(format!("who uses the topics at the source. {why}"));
            }
            Err(why) => return Err(why),
        }
        let mut promotion = promotion.clone();
        promotion.topics.extend(preview.application.iter().flat_map(|application| application.topics.clone()));
        let has_topics = preview.application.is_none() || !promotion.topics.is_empty();
        let mirror = MirrorRow { topics: if has_topics { mirror.topics } else { Vec::new() }, ..mirror };
        let mut lines = of_promotion(&mirror, &promotion)?;
        lines.retain(|_| has_topics);
        lines.extend(preview.lines(now_ms()));
        Ok(Outcome { lines, preview: Some(preview) })
    }
}

/// `verb` is `pause` or `resume`.
fn of_switch(MirrorRow { name, state, .. }: &MirrorRow, verb: &str) -> Result<Vec<String>, Error> {
    if *state == MirrorStatus::Promoted {
        return Err(failure!("Mirror '{name}' was promoted. Delete it once the source is no longer used."));
    }
    Ok(vec![format!("Would {verb} mirror {name}.")])
}

fn of_deletion(MirrorRow { name, topics, .. }: &MirrorRow, deletes_topics: bool) -> Result<Vec<String>, Error> {
    let read_only: Vec<&TopicRow> = topics.iter().filter(|topic| topic.is_read_only()).collect();
    if !deletes_topics && let Some(topic) = read_only.first() {
        return Err(failure!(
            "Mirror '{name}' still has read-only topics, such as {}. Promote them, or delete them with --delete-topics.",
            topic.name
        ));
    }
    let topics = read_only.iter().map(|TopicRow { name, .. }| {
        let unless = if is_registry_topic(name) { ", unless this cluster has a local log of schemas" } else { "" };
        format!("Would delete topic {name}{unless}.")
    });
    Ok(topics.chain([format!("Would delete mirror {name}.")]).collect())
}

fn of_promotion(mirror: &MirrorRow, promotion: &Promotion) -> Result<Vec<String>, Error> {
    let name = &mirror.name;
    if let Some(other) = promotion.topics.iter().find(|name| mirror.topics.iter().all(|topic| topic.name != **name)) {
        return Err(failure!("{} in mirror {name}", not_found("topic", other)));
    }
    if mirror.state == MirrorStatus::Paused && !promotion.is_forced {
        return Err(failure!("Mirror '{name}' is paused. Resume it, or use --force, which can lose records."));
    }
    let is_chosen = |topic: &&TopicRow| promotion.topics.is_empty() || promotion.topics.contains(&topic.name);
    let read_only: Vec<&TopicRow> =
        mirror.topics.iter().filter(|topic| topic.is_read_only()).filter(is_chosen).collect();
    if read_only.is_empty() {
        return Ok(vec!["No topic is left to promote.".to_owned()]);
    }
    read_only.iter().try_for_each(|topic| check_promotion(topic, promotion))?;
    let line = |topic: &&TopicRow| {
        let note = topic.note.as_ref().map(|note| format!(" Note: {note}")).unwrap_or_default();
        format!("Would promote {}, which is {} with a lag of {}.{note}", topic.name, topic.state, topic.lag().0)
    };
    Ok(read_only.iter().map(line).collect())
}

/// Refuses a topic that the brokers would not promote.
fn check_promotion(TopicRow { name, state, note, .. }: &TopicRow, promotion: &Promotion) -> Result<(), Error> {
    match (state, note) {
        (TopicStatus::Rewinding, _) => {
            Err(failure!("Topic {name} is still being rewound. See `coreline mirror describe`."))
        }
        _ if promotion.is_forced => Ok(()),
        (TopicStatus::Stopped, Some(why)) => {
            Err(failure!("Topic {name} has stopped: {why}. Delete it here, or promote it with --force."))
        }
        (TopicStatus::Copying | TopicStatus::Mirroring, Some(why)) if !promotion.ignores_warnings => {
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
        let passes = |state: TopicStatus, note: Option<&str>| {
            let topic = TopicRow { state, note: note.map(str::to_owned), ..TopicRow::default() };
            let promotions = [
                Promotion::default(),
                Promotion { ignores_warnings: true, ..Promotion::default() },
                Promotion { is_forced: true, ..Promotion::default() },
            ];
            promotions.map(|promotion| check_promotion(&topic, &promotion).is_ok())
        };
        assert_eq!(passes(TopicStatus::Mirroring, None), [true; 3]);
        assert_eq!(passes(TopicStatus::Promoting, Some("run it again")), [true; 3]);
        assert_eq!(passes(TopicStatus::Mirroring, Some("it differs")), [false, true, true]);
        assert_eq!(passes(TopicStatus::Stopped, Some("a gap")), [false, false, true]);
        assert_eq!(passes(TopicStatus::Rewinding, None), [false; 3]);
    }

    #[test]
    fn only_read_only_topics_would_be_promoted_or_deleted() {
        let topic = |name: &str, state: TopicStatus| TopicRow { name: name.into(), state, ..TopicRow::default() };
        let topics = vec![
            topic("a", TopicStatus::Promoted),
            topic("b", TopicStatus::Mirroring),
            topic("c", TopicStatus::Copying),
        ];
        let mirror = MirrorRow { name: "m".into(), topics, ..MirrorRow::default() };
        let promoted = |topics: &[&str]| {
            let topics = topics.iter().map(|name| (*name).to_owned()).collect();
            of_promotion(&mirror, &Promotion { topics, ..Promotion::default() }).map(|all| all.join(" "))
        };
        assert_eq!(promoted(&["a", "b"]).as_deref(), Ok("Would promote b, which is mirroring with a lag of 0."));
        assert!(promoted(&["d"]).is_err_and(|why| why.message().starts_with("topic \"d\" does not exist")));
        assert!(of_deletion(&mirror, false).is_err_and(|why| why.message().contains("such as b")));
        let deleted = of_deletion(&mirror, true).map(|all| all.join(" "));
        assert_eq!(deleted.as_deref(), Ok("Would delete topic b. Would delete topic c. Would delete mirror m."));
    }
}
