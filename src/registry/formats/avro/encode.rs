//! Encodes records that are given in Avro's JSON encoding, or as they are decoded for people.

use super::super::readable;
use super::super::records::{Budget, DEPTH_MAX, RecordError, Style, VALUE_BYTES, excerpt, float_of, narrowed, zigzag};
use super::logical_types;
use super::ordered_json::Json;
use super::schema::{Definition, Field, NamedType, Shape, Type, short_name};
use coreline_formats::protobuf_wire::put_varint;
use serde_json::Value;
use std::collections::HashSet;

/// The most names of symbols or branches that an error lists.
const LISTED_MAX: usize = 10;

/// Returns the binary encoding of a value. With `strings_are_bytes`, a string is never a decimal, UUID or duration in words.
pub(super) fn encode(
    value: &Value,
    root: &Type,
    types: &[NamedType],
    style: Style,
    strings_are_bytes: bool,
) -> Result<Vec<u8>, RecordError> {
    let mut encoder =
        Encoder { types, out: Vec::new(), budget: Budget::default(), style, strings_are_bytes, is_in_default: false };
    // Confluent's serializers write a schema that is just `bytes` without the length.
    if matches!(root.shape, Shape::Primitive("bytes")) {
        return encoder.binary(value, &root.properties, None);
    }
    encoder.value(value, root, 0)?;
    Ok(encoder.out)
}

struct Encoder<'a> {
    types: &'a [NamedType],
    out: Vec<u8>,
    budget: Budget,
    style: Style,
    strings_are_bytes: bool,
    /// True within the default of a field, where unions have no tags.
    is_in_default: bool,
}

impl Encoder<'_> {
    fn long(&mut self, value: i64) {
        put_varint(zigzag(value), &mut self.out);
    }

    fn count(&mut self, count: usize) {
        put_varint(2 * count as u64, &mut self.out);
    }

    fn bytes(&mut self, bytes: &[u8]) -> Result<(), RecordError> {
        self.budget.charge(bytes.len())?;
        self.count(bytes.len());
        self.out.extend_from_slice(bytes);
        Ok(())
    }

    fn value(&mut self, value: &Value, of: &Type, depth: usize) -> Result<(), RecordError> {
        if depth > DEPTH_MAX {
            return Err(RecordError::too_deep(DEPTH_MAX));
        }
        self.budget.charge(VALUE_BYTES)?;
        match &of.shape {
            Shape::Primitive(name) => self.primitive(value, name, &of.properties),
            Shape::Union(branches) => self.union(value, branches, depth),
            Shape::Named(place) => self.named(value, *place, depth),
            Shape::Array(of) => {
                let items = value.as_array().ok_or_else(|| RecordError::expected("an array", value))?;
                self.block(items.iter().enumerate(), |this, (index, item)| {
                    this.value(item, of, depth + 1).map_err(|error| error.in_item(index))
                })
            }
            Shape::Map(of) => {
                let entries = value.as_object().ok_or_else(|| RecordError::expected("an object", value))?;
                self.block(entries.iter(), |this, (key, value)| {
                    this.bytes(key.as_bytes())?;
                    this.value(value, of, depth + 1).map_err(|error| error.in_field(key))
                })
            }
        }
    }

    /// Writes the members of an array or map as one block, and the empty block that ends it.
    fn block<T>(
        &mut self,
        mut members: impl ExactSizeIterator<Item = T>,
        mut write: impl FnMut(&mut Self, T) -> Result<(), RecordError>,
    ) -> Result<(), RecordError> {
        if members.len() > 0 {
            self.count(members.len());
        }
        members.try_for_each(|member| write(self, member))?;
        self.count(0);
        Ok(())
    }

    /// Reads a value of the type `bytes`, or of a `fixed` type with a size.
    fn binary(
        &self,
        value: &Value,
        properties: &[(String, Json)],
        size: Option<usize>,
    ) -> Result<Vec<u8>, RecordError> {
        if self.is_in_default || self.strings_are_bytes && value.is_string() {
            return bytes_of(value);
        }
        logical_types::binary(value, properties, size, self.style).unwrap_or_else(|| match self.style {
            Style::Standard => bytes_of(value),
            Style::Readable => readable::bytes_of(value),
        })
    }

    fn primitive(&mut self, value: &Value, name: &str, properties: &[(String, Json)]) -> Result<(), RecordError> {
        let expected = |what| RecordError::expected(what, value);
        let integer = || {
            let moment = logical_types::moment(value, properties).transpose()?;
            Ok::<_, RecordError>(moment.or_else(|| value.as_i64()))
        };
        match name {
            "null" => value.as_null().ok_or_else(|| expected("null"))?,
            "boolean" => self.out.push(value.as_bool().ok_or_else(|| expected("a boolean"))?.into()),
            "int" => {
                let int = integer()?.filter(|int| i32::try_from(*int).is_ok());
                self.long(int.ok_or_else(|| expected("an int (32 bits)"))?);
            }
            "long" => self.long(integer()?.ok_or_else(|| expected("a long (64 bits)"))?),
            "float" => {
                let float = float_of(value).and_then(narrowed).ok_or_else(|| expected("a float"))?;
                self.out.extend(float.to_le_bytes());
            }
            "double" => self.out.extend(float_of(value).ok_or_else(|| expected("a double"))?.to_le_bytes()),
            "bytes" => self.bytes(&self.binary(value, properties, None)?)?,
            _ => self.bytes(value.as_str().ok_or_else(|| expected("a string"))?.as_bytes())?,
        }
        Ok(())
    }

    fn union(&mut self, value: &Value, branches: &[Type], depth: usize) -> Result<(), RecordError> {
        if self.is_in_default {
            return self.first_fitting(value, branches, depth);
        }
        let types = self.types;
        let names = || branches.iter().map(|branch| branch.shape.name(types));
        let tagged = match value {
            Value::Null => Some(("null", value)),
            Value::Object(members) if members.len() == 1 => members.iter().next().map(|(tag, value)| (&**tag, value)),
            _ => None,
        };
        let found = tagged.and_then(|(tag, value)| {
            let index = names().position(|name| name == tag).or_else(|| {
                // Some libraries leave out the namespace.
                let mut alike = names().enumerate().filter(|(_, name)| short_name(name) == tag);
                alike.next().filter(|_| alike.next().is_none()).map(|(index, _)| index)
            });
            Some((index?, value))
        });
        let needs_tag = || {
            let forms = names().map(|name| if name == "null" { name.to_owned() } else { format!("{{\"{name}\": …}}") });
            RecordError::expected(format!("a union value ({})", listed(forms)), value)
        };
        let start = self.out.len();
        let written = found.ok_or_else(needs_tag).and_then(|(index, value)| self.branch(value, branches, index, depth));
        if written.is_ok() || self.style == Style::Standard || self.budget.is_exhausted() {
            return written;
        }
        // People may leave out the tag if only one branch fits.
        self.out.truncate(start);
        let (mut fitting, mut errors) = (Vec::new(), Vec::new());
        for (index, _) in names().enumerate().filter(|(_, name)| *name != "null") {
            let written = self.branch(value, branches, index, depth);
            let bytes = self.out.split_off(start);
            match written {
                Ok(()) => fitting.push(bytes),
                Err(error) if self.budget.is_exhausted() => return Err(error),
                Err(error) => errors.push(error),
            }
        }
        match (fitting.as_slice(), errors.len()) {
            ([only], _) => self.out.extend_from_slice(only),
            ([], 1) => return Err(errors.remove(0)),
            _ => return Err(needs_tag()),
        }
        Ok(())
    }

    fn branch(&mut self, value: &Value, branches: &[Type], index: usize, depth: usize) -> Result<(), RecordError> {
        self.budget.charge(index)?;
        self.count(index);
        self.value(value, &branches[index], depth)
    }

    fn first_fitting(&mut self, value: &Value, branches: &[Type], depth: usize) -> Result<(), RecordError> {
        let start = self.out.len();
        for (index, branch) in branches.iter().enumerate() {
            self.count(index);
            match self.value(value, branch, depth) {
                Err(_) if !self.budget.is_exhausted() => self.out.truncate(start),
                done => return done,
            }
        }
        Err(RecordError::expected("a default that fits a branch of the union", value))
    }

    fn named(&mut self, value: &Value, place: usize, depth: usize) -> Result<(), RecordError> {
        let types = self.types;
        let NamedType { name, definition, properties, .. } = &types[place];
        match definition {
            Definition::Record { fields, .. } => self.record(value, name, fields, depth)?,
            Definition::Enum { symbols, .. } => {
                let index = symbols.iter().position(|symbol| Some(symbol.as_str()) == value.as_str());
                self.budget.charge(index.unwrap_or(symbols.len()))?;
                let expected = || format!("a symbol of {name} ({})", listed(symbols.iter().cloned()));
                self.count(index.ok_or_else(|| RecordError::expected(expected(), value))?);
            }
            Definition::Fixed(size) => {
                let bytes = self.binary(value, properties, Some(*size))?;
                self.budget.charge(bytes.len())?;
                if bytes.len() != *size {
                    return Err(format!("expected {size} bytes for {name}, got {}", bytes.len()).into());
                }
                self.out.extend(bytes);
            }
        }
        Ok(())
    }

    fn record(&mut self, value: &Value, name: &str, fields: &[Field], depth: usize) -> Result<(), RecordError> {
        let members = value.as_object().ok_or_else(|| RecordError::expected(format!("an object for {name}"), value))?;
        self.budget.charge(fields.len())?;
        // This comes first, because a misspelled field is also a missing one.
        if !self.is_in_default
            && fields.iter().filter(|field| members.contains_key(&field.name)).count() < members.len()
        {
            let known: HashSet<&String> = fields.iter().map(|field| &field.name).collect();
            let unknown = members.keys().find(|key| !known.contains(key)).map(|key| excerpt(key));
            return Err(format!("{name} has no field `{}`", unknown.unwrap_or_default()).into());
        }
        for field in fields {
            let written = match (members.get(&field.name), &field.default) {
                (Some(value), _) => self.value(value, &field.of, depth + 1),
                (None, Some(default)) => {
                    self.budget.charge(default.to_string().len())?;
                    let was_in_default = std::mem::replace(&mut self.is_in_default, true);
                    let written = self.value(&default.to_value(), &field.of, depth + 1);
                    self.is_in_default = was_in_default;
                    written
                }
                (None, None) => Err("the field is missing, and has no default".into()),
            };
            written.map_err(|error| error.in_field(&field.name))?;
        }
        Ok(())
    }
}

/// Returns the bytes of a string in which each character stands for one byte.
fn bytes_of(value: &Value) -> Result<Vec<u8>, RecordError> {
    let bytes = value.as_str().and_then(|text| text.chars().map(|c| u8::try_from(c).ok()).collect());
    bytes.ok_or_else(|| RecordError::expected("bytes, as a string of the characters U+0000 to U+00FF", value))
}

fn listed(mut names: impl Iterator<Item = String>) -> String {
    let mut listed: Vec<_> = names.by_ref().take(LISTED_MAX).collect();
    listed.extend(names.next().map(|_| "…".to_owned()));
    listed.join(", ")
}
