//! The rules for reserved numbers and names, and for extension ranges.

use super::super::lexer::is_in_word;
use super::super::model::{Enum, FIELD_NUMBER_MAX, FileId, Header, Message, Pool, Position, Scalar, Span, problem};
use super::super::options::number;
use super::{Checked, reject};
use coreline_formats::cold::Order;
use coreline_formats::protobuf_wire::{all_bytes, flag, last_varint};
use std::collections::{HashMap, HashSet};

/// Fields of `ExtensionRangeOptions.Declaration`.
const NUMBER: i32 = 1;
const FULL_NAME: i32 = 2;
const TYPE: i32 = 3;
const RESERVED: i32 = 5;
const REPEATED: i32 = 6;
/// Values of `ExtensionRangeOptions.VerificationState`.
const VERIFIED: u64 = 0;
const UNVERIFIED: u64 = 1;

/// Returns the item of a list whose range has a number. The ranges are sorted, and do not overlap.
fn containing<T>(sorted: &[(Span, T)], number: i32) -> Option<&(Span, T)> {
    sorted.get(sorted.partition_point(|(span, _)| span.last < number)).filter(|(span, _)| span.first <= number)
}

/// Checks that ranges do not overlap, and that no member has a number in them or a reserved name.
fn reservations<'a>(
    header: &Header,
    extension_ranges: impl Iterator<Item = Span>,
    members: impl Iterator<Item = (&'a str, i32, Position)>,
) -> Checked {
    let reserved = header.reserved_numbers.iter().map(|span| (*span, "reserved"));
    let mut spans: Vec<_> = reserved.chain(extension_ranges.map(|span| (span, "for extensions"))).collect();
    spans.order();
    let invalid = |why: String| problem(header.at, format!("`{}`: {why}", header.full_name));
    if let Some((span, _)) = spans.iter().find(|(span, _)| span.first > span.last) {
        return invalid(format!("the range {span} ends before it begins"));
    }
    if let Some(pair) = spans.windows(2).find(|pair| pair[0].0.last >= pair[1].0.first) {
        return invalid(format!("the ranges {} and {} overlap", pair[0].0, pair[1].0));
    }
    let mut names = HashSet::new();
    if let Some(name) = header.reserved_names.iter().find(|name| !names.insert(&***name)) {
        return invalid(format!("the name {name:?} is reserved twice"));
    }
    for (name, number, at) in members {
        if let Some((_, purpose)) = containing(&spans, number) {
            return problem(at, format!("`{}.{name}`: the number {number} is {purpose}", header.full_name));
        }
        if names.contains(name) {
            return problem(at, format!("`{}.{name}`: the name is reserved", header.full_name));
        }
    }
    Ok(())
}

pub(super) fn enumeration(values: &Enum) -> Checked {
    let members = values.values.iter().map(|value| (&*value.name, value.number, value.at));
    reservations(&values.header, std::iter::empty(), members)
}

pub(super) fn message(pool: &Pool, message: &Message) -> Checked {
    let (header, ranges) = (&message.header, message.extension_ranges.iter().map(|(span, _)| *span));
    let max = if message.is_message_set { i32::MAX - 1 } else { FIELD_NUMBER_MAX };
    let mut all = ranges.clone().chain(header.reserved_numbers.iter().copied());
    reject(
        header.at,
        &header.full_name,
        &[
            (all.any(|span| span.first < 1 || span.last == i32::MAX), "a range must be within 1 to 2147483646"),
            (ranges.clone().any(|span| span.last > max), "an extension number can be at most 536870911"),
        ],
    )?;
    reservations(header, ranges, message.fields.iter().map(|field| (&*field.name, field.number, field.at)))?;
    let (mut numbers, mut names) = (HashSet::new(), HashSet::new());
    for (span, options) in &message.extension_ranges {
        let options = pool.encoded(*options);
        let is_unverified = last_varint(options, number::VERIFICATION) == Some(UNVERIFIED);
        for declaration in all_bytes(options, number::DECLARATION) {
            let number = last_varint(declaration, NUMBER).unwrap_or_default() as i32;
            let [name, of] = [FULL_NAME, TYPE].map(|number| all_bytes(declaration, number).last());
            let is_complete = name.is_some() == of.is_some() && (name.is_some() || flag(declaration, RESERVED));
            reject(
                header.at,
                &header.full_name,
                &[
                    (is_unverified, "an extension range with declarations cannot be UNVERIFIED"),
                    (!(span.first..=span.last).contains(&number), "the number of a declaration is outside its range"),
                    (
                        !numbers.insert(number) || name.is_some_and(|name| !names.insert(name)),
                        "an extension is declared twice",
                    ),
                    (!is_complete, "a declaration needs a full_name and a type, unless it is reserved"),
                    (
                        !name.into_iter().chain(of.filter(|of| !is_scalar(of))).all(is_fully_qualified),
                        "the names in a declaration must be fully qualified, and begin with a dot",
                    ),
                ],
            )?;
        }
    }
    Ok(())
}

fn is_scalar(name: &[u8]) -> bool {
    Scalar::ALL.iter().any(|(_, scalar)| scalar.as_bytes() == name)
}

fn is_fully_qualified(name: &[u8]) -> bool {
    let is_word = |part: &[u8]| !part.is_empty() && part.iter().all(|byte| is_in_word(*byte));
    name.strip_prefix(b".").is_some_and(|name| name.split(|byte| *byte == b'.').all(is_word))
}

/// What a message says about its extensions.
struct Extendable<'a> {
    /// Sorted, each with whether its extensions must be declared.
    ranges: Vec<(Span, bool)>,
    declarations: HashMap<i32, &'a [u8]>,
}

impl<'a> Extendable<'a> {
    fn new(pool: &'a Pool, message: &Message) -> Self {
        let mut extendable = Self { ranges: Vec::new(), declarations: HashMap::new() };
        // The ranges of one statement share their options.
        for ranges in message.extension_ranges.chunk_by(|a, b| a.1 == b.1) {
            let options = pool.encoded(ranges[0].1);
            let mut is_verified = last_varint(options, number::VERIFICATION) == Some(VERIFIED);
            for declaration in all_bytes(options, number::DECLARATION) {
                extendable
                    .declarations
                    .insert(last_varint(declaration, NUMBER).unwrap_or_default() as i32, declaration);
                is_verified = true;
            }
            extendable.ranges.extend(ranges.iter().map(|(span, _)| (*span, is_verified)));
        }
        extendable.ranges.order();
        extendable
    }
}

/// Checks that each extension of a file is in a range of its message, and is what that range declares.
pub(super) fn extensions(pool: &Pool, file: FileId) -> Checked {
    let mut extendables = HashMap::new();
    for extension in pool[file].all_extensions().map(|id| &pool[id]) {
        let (field, Some(id)) = (&extension.field, extension.extendee.id) else { continue };
        let extendable = extendables.entry(id).or_insert_with(|| Extendable::new(pool, &pool[id]));
        let range = containing(&extendable.ranges, field.number);
        let declaration = extendable.declarations.get(&field.number);
        let is_as_declared = declaration.is_some_and(|declaration| {
            let declares = |number, text: &str| {
                let declared = all_bytes(declaration, number).last().unwrap_or_default();
                declared.strip_prefix(b".").unwrap_or(declared) == text.trim_start_matches('.').as_bytes()
            };
            !flag(declaration, RESERVED)
                && declares(FULL_NAME, &extension.full_name)
                && declares(TYPE, &pool.type_name(field))
                && flag(declaration, REPEATED) == field.is_repeated()
        });
        reject(
            field.at,
            &extension.full_name,
            &[
                (range.is_none(), "its number is in no extension range of the message"),
                (
                    range.is_some_and(|(_, is_verified)| *is_verified && !is_as_declared),
                    "its range does not declare it so",
                ),
            ],
        )?;
    }
    Ok(())
}
