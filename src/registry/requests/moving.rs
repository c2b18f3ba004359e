//! Keeps the subjects of topics that move to this cluster from being changed by the one that they leave, until they go back.

use super::Decision;
use super::change::Change;
use crate::records::{Key, ModeValue, SubjectVersion};
use crate::state::{Registry, Which};
use serde_json::Value;
use std::collections::BTreeSet;

impl Registry {
    fn subjects_of_topics(&self, topics: &[String]) -> BTreeSet<String> {
        let names = topics.iter().flat_map(|topic| [format!("{topic}-key"), format!("{topic}-value")]);
        // A subject that is deleted here has no namesakes.
        names.flat_map(|name| self.meanings(&name).into_iter().chain([name])).collect()
    }

    /// Lets the subjects of some topics follow the other clusters again. The versions that were registered here stay, and so do
    /// those that this cluster's schemas refer to.
    #[must_use]
    pub fn release_subjects(&self, topics: &[String]) -> Decision {
        let mut change = Change::new(self);
        for subject in self.subjects_of_topics(topics) {
            let Some(local) = &self.local else { break };
            let Some(release) = local.release_of(&subject) else { continue };
            change.floor = release.turn;
            for (number, version) in self.versions(&subject, Which::All) {
                let of = SubjectVersion::new(&subject, number);
                let stays =
                    local.is_own_number(number) || self.schemas.referring_to(&of).any(|user| local.is_own_id(user.id));
                if let Some(schema) = self.schemas.get(&subject, version.id).filter(|_| stays) {
                    change.put_version(&of, version.id, &schema.definition, version.is_deleted);
                }
            }
            change.release(&subject, &release);
        }
        change.answer(Value::Null).unwrap_or_else(|error| Decision::Answer(error.into()))
    }

    /// Copies the versions and settings of the subjects of some topics to this cluster's local log, with all that they refer to.
    /// No mode forbids that, because it changes no answer.
    #[must_use]
    pub fn keep_subjects(&self, topics: &[String]) -> Decision {
        let mut change = Change::of_promotion(self);
        for subject in self.subjects_of_topics(topics) {
            let (config, mode) = (self.settings.own_config(&subject), self.settings.modes.get(&*subject));
            if config.is_none() && !self.has_versions(&subject, Which::Active) {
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
