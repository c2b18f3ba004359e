//! Protobuf's binary encoding, without a schema. Avro has the same varints.

/// The deepest nesting of messages in a record or an option. The libraries of most languages read no more.
pub const DEPTH_MAX: usize = 100;

const VARINT: u8 = 0;
const FIXED_64: u8 = 1;
const LENGTH_PREFIXED: u8 = 2;
const GROUP_START: u8 = 3;
const GROUP_END: u8 = 4;
const FIXED_32: u8 = 5;

/// The value of a field, as far as it is known without a schema.
#[derive(Clone, Copy, Debug)]
pub enum Raw<'a> {
    /// An integer, a boolean or an enum.
    Varint(u64),
    /// A number of 8 bytes.
    Fixed64(u64),
    /// A number of 4 bytes.
    Fixed32(u32),
    /// A string, a message or a packed list.
    Bytes(&'a [u8]),
    /// The fields of a group.
    Group(&'a [u8]),
}

impl Raw<'_> {
    /// Appends the value as the field `number`.
    pub fn put(self, number: i32, out: &mut Vec<u8>) {
        let tag = |wire_type: u8| u64::from(number.cast_unsigned()) << 3 | u64::from(wire_type);
        let wire_type = match self {
            Self::Varint(_) => VARINT,
            Self::Fixed64(_) => FIXED_64,
            Self::Fixed32(_) => FIXED_32,
            Self::Bytes(_) => LENGTH_PREFIXED,
            Self::Group(_) => GROUP_START,
        };
        put_varint(tag(wire_type), out);
        self.put_untagged(out);
        if wire_type == GROUP_START {
            put_varint(tag(GROUP_END), out);
        }
    }

    /// Appends the value without a tag, as in a packed list.
    pub fn put_untagged(self, out: &mut Vec<u8>) {
        match self {
            Self::Varint(value) => put_varint(value, out),
            Self::Fixed64(value) => out.extend(value.to_le_bytes()),
            Self::Fixed32(value) => out.extend(value.to_le_bytes()),
            Self::Bytes(bytes) => {
                put_varint(bytes.len() as u64, out);
                out.extend_from_slice(bytes);
            }
            Self::Group(bytes) => out.extend_from_slice(bytes),
        }
    }

    /// Takes another value of this wire type from a packed list.
    pub fn take_alike<'a>(self, rest: &mut &'a [u8]) -> Option<Raw<'a>> {
        let wire_type = match self {
            Self::Fixed64(_) => FIXED_64,
            Self::Fixed32(_) => FIXED_32,
            _ => VARINT,
        };
        take_value(rest, wire_type)
    }
}

/// Appends an unsigned integer in groups of 7 bits.
#[inline]
pub fn put_varint(mut value: u64, out: &mut Vec<u8>) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Takes an unsigned integer from the front of `bytes`; `None` if it is truncated, or longer than 10 bytes.
#[inline]
pub fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = *bytes.split_off_first()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

fn take_tag(rest: &mut &[u8]) -> Option<(i32, u8)> {
    let tag = take_varint(rest)?;
    Some((i32::try_from(tag >> 3).ok().filter(|number| *number > 0)?, tag as u8 & 7))
}

/// Takes a value from the front of a message; `None` if it is malformed, or a group.
pub fn take_value<'a>(rest: &mut &'a [u8], wire_type: u8) -> Option<Raw<'a>> {
    Some(match wire_type {
        VARINT => Raw::Varint(take_varint(rest)?),
        FIXED_64 => Raw::Fixed64(u64::from_le_bytes(rest.split_off(..8)?.try_into().ok()?)),
        FIXED_32 => Raw::Fixed32(u32::from_le_bytes(rest.split_off(..4)?.try_into().ok()?)),
        LENGTH_PREFIXED => {
            let length = usize::try_from(take_varint(rest)?).ok()?;
            Raw::Bytes(rest.split_off(..length)?)
        }
        _ => return None,
    })
}

/// Takes the next field from the front of a message; `None` if it is malformed, or if there is none.
pub fn take_field<'a>(rest: &mut &'a [u8]) -> Option<(i32, Raw<'a>)> {
    let (number, wire_type) = take_tag(rest)?;
    if wire_type != GROUP_START {
        return Some((number, take_value(rest, wire_type)?));
    }
    let (content, mut open) = (*rest, vec![number]);
    loop {
        let length = content.len() - rest.len();
        match take_tag(rest)? {
            (inner, GROUP_START) if open.len() < DEPTH_MAX => open.push(inner),
            (inner, GROUP_END) if open.last() == Some(&inner) => drop(open.pop()),
            (_, wire_type) => drop(take_value(rest, wire_type)?),
        }
        if open.is_empty() {
            return Some((number, Raw::Group(&content[..length])));
        }
    }
}

/// Returns the fields of a message up to the first malformed one.
pub fn fields(mut message: &[u8]) -> impl Iterator<Item = (i32, Raw<'_>)> {
    std::iter::from_fn(move || take_field(&mut message))
}

/// Returns true if bytes are a sequence of fields.
pub fn is_message(mut message: &[u8]) -> bool {
    while !message.is_empty() {
        if take_field(&mut message).is_none() {
            return false;
        }
    }
    true
}

/// Returns the strings or messages that a message has for a field.
pub fn all_bytes(message: &[u8], number: i32) -> impl Iterator<Item = &[u8]> {
    fields(message).filter_map(move |field| match field {
        (found, Raw::Bytes(bytes)) if found == number => Some(bytes),
        _ => None,
    })
}

/// Returns the integers that a message has for a field, packed or not.
pub fn all_varints(message: &[u8], number: i32) -> impl Iterator<Item = u64> {
    fields(message).filter(move |(found, _)| *found == number).flat_map(|(_, raw)| {
        let (single, mut packed) = match raw {
            Raw::Varint(value) => (Some(value), &[][..]),
            Raw::Bytes(packed) => (None, packed),
            _ => (None, &[][..]),
        };
        single.into_iter().chain(std::iter::from_fn(move || take_varint(&mut packed)))
    })
}

/// Returns the integer that counts for a field that is not repeated.
pub fn last_varint(message: &[u8], number: i32) -> Option<u64> {
    all_varints(message, number).last()
}

/// Returns true if a boolean field of a message is set to true.
pub fn flag(message: &[u8], number: i32) -> bool {
    last_varint(message, number).is_some_and(|value| value != 0)
}
