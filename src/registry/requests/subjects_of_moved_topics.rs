//! Keeps the subjects of topics that move to this cluster from being changed by the one that they leave, until they go back.

use super::Decision;
use super::change::Change;
use crate::records::{Key, ModeValue, SubjectVersion};
use crate::state::{Registry, SchemaKey, Which};
use coreline_formats::cold::Gather;
use serde_json::Value;
use std::collections::BTreeSet;

impl Registry {
    fn subjects_of_topics(&self, topics: &[String]) -> BTreeSet<String> {
        let names = topics.iter().flat_map(|topic| [format!("{topic}-key"), format!("{topic}-value")]);
        // A subject that is deleted here has no namesakes.
        names.flat_map(|name| self.meanings(&name).into_iter().chain([name])).gather()
    }

    /// Lets the subjects of some topics follow the other clusters again. The versions that were registered here stay, and so do
    /// those that this cluster's schemas, or its other subjects, refer to.
    pub fn release_subjects(&self, topics: &[String]) -> Decision {
        let mut change = Change::new(self);
        let subjects = self.subjects_of_topics(topics);
        for subject in &subjects {
            let Some(local) = &self.local else { break };
            let Some(release) = local.release_of(subject) else { continue };
            change.floor = release.turn;
            let is_kept = |of: &SubjectVersion| !subjects.contains(&*of.subject) && local.has(&Key::Schema(of.clone()));
            let is_used_here = |user: &SchemaKey| {
                local.is_own_id(user.id)
                    || self.schemas.get(&user.context, user.id).is_some_and(|user| user.versions.iter().any(is_kept))
            };
            for (number, version) in self.versions(subject, Which::All) {
                let of = SubjectVersion::new(subject, number);
                let stays = local.is_own_number(number) || self.schemas.referring_to(&of).any(is_used_here);
                if let Some(schema) = self.schemas.get(subject, version.id).filter(|_| stays) {
                    change.put_version(&of, version.id, &schema.definition, version.is_deleted);
                }
            }
            change.release(subject, &release);
        }
        change.answer(Value::Null).unwrap_or_else(|error| Decision::Answer(error.into()))
    }

    /// Copies the versions and settings of the subjects of some topics to this cluster's local log, with all that they refer to.
    /// No mode forbids that, because it changes no answer.
    pub fn keep_subjects(&self, topics: &[String]) -> Decision {
        let mut change = Change::of_promotion(self);
        for subject in self.subjects_of_topics(topics) {
            let (config, mode) = (self.settings.own_config(&subject), self.settings.modes.get(&*subject));
            // An earlier promotion of another cluster would go on deciding about a subject that was deleted since.
            let was_kept =
                self.local.as_ref().is_some_and(|local| local.is_overridden(&Key::Config(subject.as_str().into())));
            if config.is_none() && !was_kept && !self.has_versions(&subject, Which::Active) {
                continue;
            }
            for (number, version) in self.versions(&subject, Which::All) {
                let of = SubjectVersion::new(&subject, number);
                if let Some(schema) = self.schemas.get(&subject, version.id) {
                    change.keep_references(&subject, &schema.definition);
                    if change.needs_copy(Key::Schema(of.clone())) {
                        change.put_version(&of, version.id, &schema.definition, version.is_deleted);
                    }
                }
            }
            let mode = mode.map(|mode| ModeValue { subject: Some(subject.clone()), mode: *mode });
            change.keep_setting(&Key::Config(subject.as_str().into()), config);
            change.keep_setting(&Key::Mode(subject.as_str().into()), mode.as_ref());
        }
        change.answer(Value::Null).unwrap_or_else(|error| Decision::Answer(error.into()))
    }
}
