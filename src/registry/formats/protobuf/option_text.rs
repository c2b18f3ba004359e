//! Writes encoded options as text, and checks on the way that each may be used where it is.

use super::super::records::{Budget, RecordError};
use super::constants;
use super::features::{Edition, features_field};
use super::model::{Field, FileId, Kind, MessageId, Pool, Problem, Symbol, TEXT_BYTES_MAX, Target};
use super::names::Visible;
use super::options::{confluent_option, definition, number};
use super::record::{Datum, Record, Values};
use coreline_formats::protobuf_wire::{self, DEPTH_MAX};

/// Fields of `FieldOptions.FeatureSupport`.
const EDITION_INTRODUCED: i32 = 1;
const EDITION_REMOVED: i32 = 4;
/// What a line of an option may take in a printed file, besides its text.
const LINE_BYTES: usize = 32;

/// What the options of a file include.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Survey {
    pub(super) has_custom: bool,
    /// Options without a definition. The text lacks them.
    pub(super) has_unknown: bool,
}

/// Adds the encoded options of each declaration in a file to its written ones.
pub(super) fn write(pool: &mut Pool, file: FileId) -> Result<Survey, Problem> {
    let (visible, mut survey) = (Visible::new(pool, file, true), Survey::default());
    let mut budget = Budget::new(TEXT_BYTES_MAX);
    for id in pool[file].all_option_sets() {
        let set = &pool[id];
        let Some((types, of)) = definition(pool, set.target) else { continue };
        let mut writer = Writer {
            types,
            visible: &visible,
            prefix: pool.prefix(set.scope),
            target: set.target,
            edition: pool[file].edition,
            budget: &mut budget,
            survey: &mut survey,
            violation: None,
        };
        let mut lines = Vec::new();
        let written = writer.options(of, &set.encoded, "", &mut lines);
        let violation =
            written.as_ref().err().map(|error| format!("an option is invalid: {error}")).or(writer.violation);
        survey.has_unknown |= written.is_err();
        let at = set.at;
        if let Some(why) = violation {
            pool[file].note_violation(at, why);
        }
        pool.charge(if budget.is_exhausted() { usize::MAX } else { lines.iter().map(String::len).sum() })?;
        pool[id].written.splice(..0, lines.into_iter().map(Box::from));
        pool[id].written.shrink_to_fit();
    }
    // The ranges of one statement share their options, which texts and descriptors repeat for each.
    for id in pool[file].all_messages() {
        for index in 0..pool[id].extension_ranges.len() {
            let Some(options) = pool[id].extension_ranges[index].1 else { continue };
            pool.charge(
                pool[options].encoded.len() + pool[options].written.iter().map(|line| line.len()).sum::<usize>(),
            )?;
        }
    }
    Ok(survey)
}

struct Writer<'a> {
    /// The pool that defines the options.
    types: &'a Pool,
    visible: &'a Visible,
    prefix: &'a str,
    target: Target,
    edition: Edition,
    budget: &'a mut Budget,
    survey: &'a mut Survey,
    violation: Option<String>,
}

impl<'a> Writer<'a> {
    fn note_violation(&mut self, why: String) {
        self.violation.get_or_insert(why);
    }

    fn read<'b>(&mut self, of: MessageId, bytes: &'b [u8]) -> Result<Record<'b>, RecordError>
    where
        'a: 'b,
    {
        let record = Record::read(self.types, of, bytes, self.budget)?;
        self.survey.has_unknown |= record.has_unknown_fields;
        record.fields.values().try_for_each(|values| self.check_use(values))?;
        Ok(record)
    }

    /// Writes the fields of an options message, or of its `features`, as `name = value`.
    fn options(
        &mut self,
        of: MessageId,
        bytes: &[u8],
        outer: &str,
        lines: &mut Vec<String>,
    ) -> Result<(), RecordError> {
        for (number, Values { field, extension, data }) in self.read(of, bytes)?.fields {
            let name = match extension {
                Some(extension) => format!("({})", self.extension_name(&extension.full_name)),
                None => field.name.to_string(),
            };
            self.survey.has_custom |= extension.is_some();
            for datum in &data {
                match field.kind {
                    _ if outer.is_empty() && number == number::UNINTERPRETED_OPTION => self.survey.has_unknown = true,
                    Kind::Message(features) if outer.is_empty() && number == features_field(self.target) => {
                        if !self.edition.has_features() {
                            self.note_violation("features can be set only in editions".to_owned());
                        }
                        self.options(features, datum.as_bytes(), "features.", lines)?;
                    }
                    _ => {
                        if !outer.is_empty() && matches!(datum, Datum::Signed(0)) {
                            self.note_violation(format!("the feature {name} must have a known value"));
                        }
                        self.budget.charge(name.len())?;
                        lines.push(format!("{outer}{name} = {}", self.value(field, datum, 0)?));
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns the name of an extension as Confluent's registry writes it, or with a leading dot if an inner scope hides it.
    fn extension_name(&self, full_name: &str) -> String {
        let found = self.visible.find(self.types, self.prefix, full_name, false);
        let is_found = matches!(found, Some(Symbol::Extension(id)) if &*self.types[id].full_name == full_name);
        format!("{}{full_name}", if is_found || confluent_option(full_name).is_some() { "" } else { "." })
    }

    fn value(&mut self, field: &Field, datum: &Datum<'_>, depth: usize) -> Result<String, RecordError> {
        self.budget.charge(LINE_BYTES + 4 * depth)?;
        let Kind::Message(of) = field.kind else {
            let constant = constants::write(datum, self.types, field.kind);
            return self.budget.charge(constant.len()).map(|()| constant);
        };
        if depth == DEPTH_MAX {
            return Err(RecordError::too_deep(DEPTH_MAX));
        }
        let mut members = Vec::new();
        for Values { field, extension, data } in self.read(of, datum.as_bytes())?.fields.into_values() {
            let name = match (extension, field.kind) {
                (Some(extension), _) => format!("[{}]", extension.full_name),
                (None, Kind::Message(group)) if field.is_group => self.types[group].header.name.to_string(),
                (None, _) => field.name.to_string(),
            };
            self.budget.charge(name.len())?;
            let values = data.iter().map(|datum| self.value(field, datum, depth + 1));
            let mut values = values.collect::<Result<Vec<_>, _>>()?;
            if field.is_map() {
                values.sort();
            }
            let value = if field.is_repeated() { block('[', &values, ']') } else { values.concat() };
            members.push(format!("{name}: {value}"));
        }
        Ok(block('{', &members, '}'))
    }

    /// Checks what the definition of an option says about its use: the kinds of declaration, and the editions.
    fn check_use(&mut self, Values { field, data, .. }: &Values<'_>) -> Result<(), RecordError> {
        let (types, target) = (self.types, self.target);
        let options = types.encoded(field.options);
        self.budget.charge(options.len() / 8)?;
        let mut targets = protobuf_wire::all_varints(options, number::TARGETS).peekable();
        if targets.peek().is_some() && !targets.any(|allowed| allowed == target as u64) {
            self.note_violation(format!(
                "the option {} cannot be set on a declaration of the kind {target:?}",
                field.name
            ));
        }
        self.check_edition(&field.name, options, number::FIELD_FEATURE_SUPPORT);
        for datum in data {
            if let (Kind::Enum(id), Datum::Signed(number)) = (field.kind, datum)
                && let Some(value) = types[id].value(*number)
            {
                let options = types.encoded(value.options);
                self.budget.charge(options.len() / 8)?;
                self.check_edition(&value.name, options, number::VALUE_FEATURE_SUPPORT);
            }
        }
        Ok(())
    }

    fn check_edition(&mut self, name: &str, options: &[u8], feature_support: i32) {
        let edition = self.edition as u64;
        for support in protobuf_wire::all_bytes(options, feature_support) {
            if protobuf_wire::last_varint(support, EDITION_INTRODUCED).is_some_and(|introduced| edition < introduced)
                || protobuf_wire::last_varint(support, EDITION_REMOVED).is_some_and(|removed| edition >= removed)
            {
                self.note_violation(format!(
                    "{name} cannot be used in {} {}",
                    self.edition.keyword(),
                    self.edition.name()
                ));
            }
        }
    }
}

/// Returns items between brackets, each on an indented line of its own.
pub(super) fn block(open: char, items: &[impl AsRef<str>], close: char) -> String {
    let mut text = String::from(open);
    for (index, item) in items.iter().enumerate() {
        text.extend([if index == 0 { "\n  " } else { ",\n  " }, &item.as_ref().replace('\n', "\n  ")]);
    }
    text.extend((!items.is_empty()).then_some('\n').into_iter().chain([close]));
    text
}
