//! The values of a message's fields, and their binary encoding. Records and options both use it.

use super::super::records::{Budget, RecordError, VALUE_BYTES, unzigzag, zigzag};
use super::model::{Extension, Field, Kind, MessageId, Pool, Scalar};
use coreline_formats::protobuf_wire::{self, Raw};
use std::borrow::Cow;
use std::collections::BTreeMap;

/// One value of a field. An enum is `Signed`. A string, or a message that is still encoded, is `Bytes`.
#[derive(Clone, Debug)]
pub(super) enum Datum<'a> {
    Signed(i64),
    Unsigned(u64),
    Float(f32),
    Double(f64),
    Bool(bool),
    Bytes(Cow<'a, [u8]>),
}

impl<'a> Datum<'a> {
    /// Returns the value of a field without presence that is not set.
    pub(super) const fn zero(kind: Kind) -> Self {
        match kind {
            Kind::Scalar(Scalar::Double) => Self::Double(0.0),
            Kind::Scalar(Scalar::Float) => Self::Float(0.0),
            Kind::Scalar(Scalar::Bool) => Self::Bool(false),
            Kind::Scalar(Scalar::Uint32 | Scalar::Uint64 | Scalar::Fixed32 | Scalar::Fixed64) => Self::Unsigned(0),
            Kind::Scalar(Scalar::String | Scalar::Bytes) | Kind::Message(_) | Kind::Unresolved => {
                Self::Bytes(Cow::Borrowed(&[]))
            }
            Kind::Scalar(_) | Kind::Enum(_) => Self::Signed(0),
        }
    }

    /// Returns the smallest and the largest value of an integer type or enum.
    pub(super) fn range(kind: Kind) -> (i128, i128) {
        let is_wide = matches!(kind, Kind::Scalar(scalar) if scalar.is_64_bit_integer());
        let values = if is_wide { 1 << 64 } else { 1 << 32 };
        if matches!(Self::zero(kind), Self::Unsigned(_)) { (0, values - 1) } else { (-values / 2, values / 2 - 1) }
    }

    /// Returns an integer that is within the [`range`](Self::range) of its type.
    pub(super) fn integer(kind: Kind, value: i128) -> Self {
        if Self::range(kind).0 == 0 { Self::Unsigned(value as u64) } else { Self::Signed(value as i64) }
    }

    pub(super) fn is_zero(&self) -> bool {
        match self {
            Self::Signed(value) => *value == 0,
            Self::Unsigned(value) => *value == 0,
            Self::Float(value) => value.to_bits() == 0,
            Self::Double(value) => value.to_bits() == 0,
            Self::Bool(value) => !value,
            Self::Bytes(bytes) => bytes.is_empty(),
        }
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        if let Self::Bytes(bytes) = self { bytes } else { &[] }
    }

    /// Returns the encoding of the value in a field.
    pub(super) fn to_raw(&self, field: &Field) -> Raw<'_> {
        match (self, field.kind) {
            (Self::Signed(value), Kind::Scalar(Scalar::Sint32 | Scalar::Sint64)) => Raw::Varint(zigzag(*value)),
            (Self::Signed(value), Kind::Scalar(Scalar::Sfixed32)) => Raw::Fixed32(*value as u32),
            (Self::Signed(value), Kind::Scalar(Scalar::Sfixed64)) => Raw::Fixed64(value.cast_unsigned()),
            (Self::Signed(value), _) => Raw::Varint(value.cast_unsigned()),
            (Self::Unsigned(value), Kind::Scalar(Scalar::Fixed32)) => Raw::Fixed32(*value as u32),
            (Self::Unsigned(value), Kind::Scalar(Scalar::Fixed64)) => Raw::Fixed64(*value),
            (Self::Unsigned(value), _) => Raw::Varint(*value),
            (Self::Float(value), _) => Raw::Fixed32(value.to_bits()),
            (Self::Double(value), _) => Raw::Fixed64(value.to_bits()),
            (Self::Bool(value), _) => Raw::Varint((*value).into()),
            (Self::Bytes(bytes), _) if field.is_delimited => Raw::Group(bytes),
            (Self::Bytes(bytes), _) => Raw::Bytes(bytes),
        }
    }

    /// Appends the value as a field.
    pub(super) fn put(&self, field: &Field, out: &mut Vec<u8>) {
        self.to_raw(field).put(field.number, out);
    }

    /// The inverse of [`to_raw`](Self::to_raw); `None` if the wire type is not that of `kind`.
    fn from_raw(raw: Raw<'a>, kind: Kind) -> Option<Self> {
        let scalar = match (kind, raw) {
            (Kind::Message(_), Raw::Bytes(bytes) | Raw::Group(bytes)) => return Some(Self::Bytes(bytes.into())),
            (Kind::Message(_) | Kind::Unresolved, _) => return None,
            (Kind::Enum(_), _) => Scalar::Int32,
            (Kind::Scalar(scalar), _) => scalar,
        };
        Some(match (scalar, raw) {
            (Scalar::Int32, Raw::Varint(value)) => Self::Signed((value as i32).into()),
            (Scalar::Sint32, Raw::Varint(value)) => Self::Signed(unzigzag((value as u32).into())),
            (Scalar::Sint64, Raw::Varint(value)) => Self::Signed(unzigzag(value)),
            (Scalar::Sfixed32, Raw::Fixed32(value)) => Self::Signed(value.cast_signed().into()),
            (Scalar::Int64, Raw::Varint(value)) | (Scalar::Sfixed64, Raw::Fixed64(value)) => {
                Self::Signed(value.cast_signed())
            }
            (Scalar::Uint32, Raw::Varint(value)) => Self::Unsigned((value as u32).into()),
            (Scalar::Fixed32, Raw::Fixed32(value)) => Self::Unsigned(value.into()),
            (Scalar::Uint64, Raw::Varint(value)) | (Scalar::Fixed64, Raw::Fixed64(value)) => Self::Unsigned(value),
            (Scalar::Bool, Raw::Varint(value)) => Self::Bool(value != 0),
            (Scalar::Float, Raw::Fixed32(value)) => Self::Float(f32::from_bits(value)),
            (Scalar::Double, Raw::Fixed64(value)) => Self::Double(f64::from_bits(value)),
            (Scalar::String | Scalar::Bytes, Raw::Bytes(bytes)) => Self::Bytes(bytes.into()),
            _ => return None,
        })
    }
}

/// What a message has for one field: one value, or any number if the field is repeated.
#[derive(Debug)]
pub(super) struct Values<'a> {
    pub(super) field: &'a Field,
    pub(super) extension: Option<&'a Extension>,
    pub(super) data: Vec<Datum<'a>>,
}

/// One level of a message. A field without presence that has its default value counts as not set.
#[derive(Debug)]
pub(super) struct Record<'a> {
    pub(super) fields: BTreeMap<i32, Values<'a>>,
    pub(super) has_unknown_fields: bool,
}

impl<'a> Record<'a> {
    pub(super) fn read(
        pool: &'a Pool,
        of: MessageId,
        mut bytes: &'a [u8],
        budget: &mut Budget,
    ) -> Result<Self, RecordError> {
        let mut record = Self { fields: BTreeMap::new(), has_unknown_fields: false };
        let mut oneofs = BTreeMap::new();
        while !bytes.is_empty() {
            let malformed = || format!("the data is not a valid {} message", pool[of].header.full_name);
            let (number, raw) = protobuf_wire::take_field(&mut bytes).ok_or_else(malformed)?;
            let known = pool[of].field(number).map(|field| (field, None)).or_else(|| {
                let extension = &pool[*pool.extension_numbers.get(&(of, number))?];
                Some((&extension.field, Some(extension)))
            });
            let Some((field, extension)) = known else {
                record.has_unknown_fields = true;
                continue;
            };
            // The last member of a oneof replaces the others.
            if let Some(other) = field.oneof.and_then(|oneof| oneofs.insert(oneof, number)).filter(|n| *n != number) {
                record.fields.remove(&other);
            }
            let values = record.fields.entry(number).or_insert(Values { field, extension, data: Vec::new() });
            values.add(raw, budget).map_err(|error| error.in_field(&field.name))?;
        }
        record.fields.retain(|_, Values { field, data, .. }| {
            data.iter().any(|datum| field.has_presence || field.is_repeated() || !datum.is_zero())
        });
        Ok(record)
    }

    /// Returns the value of a singular field; `None` if it is not set.
    pub(super) fn get(&self, number: i32) -> Option<&Datum<'a>> {
        self.fields.get(&number)?.data.last()
    }
}

impl<'a> Values<'a> {
    fn add(&mut self, raw: Raw<'a>, budget: &mut Budget) -> Result<(), RecordError> {
        const MISMATCH: &str = "the data does not have the encoding of the field's type";
        let field = self.field;
        if let (Raw::Bytes(mut packed), true) = (raw, field.is_packable()) {
            let zero = Datum::zero(field.kind);
            while !packed.is_empty() {
                budget.charge(VALUE_BYTES)?;
                let raw = zero.to_raw(field).take_alike(&mut packed);
                self.data.push(raw.and_then(|raw| Datum::from_raw(raw, field.kind)).ok_or(MISMATCH)?);
            }
            return Ok(());
        }
        budget.charge(VALUE_BYTES)?;
        let datum = Datum::from_raw(raw, field.kind).ok_or(MISMATCH)?;
        match (self.data.last_mut().filter(|_| !field.is_repeated()), field.kind) {
            // The parts of a singular message are merged, which concatenation does.
            (Some(Datum::Bytes(merged)), Kind::Message(_)) => {
                let copied = if let Cow::Borrowed(first) = merged { first.len() } else { 0 };
                budget.charge(copied + datum.as_bytes().len())?;
                merged.to_mut().extend_from_slice(datum.as_bytes());
            }
            (Some(last), _) => *last = datum,
            (None, _) => self.data.push(datum),
        }
        Ok(())
    }
}
