//! The wire format of Protocol Buffers, one level of a message at a time, so that nesting costs no stack.

/// The bytes are not a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed;

/// The value of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wire<'a> {
    /// A varint, or a number of 4 or 8 bytes.
    Number(u64),
    /// A string or a message.
    Bytes(&'a [u8]),
}

fn varint(bytes: &mut &[u8]) -> Result<u64, Malformed> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = *bytes.split_off_first().ok_or(Malformed)?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(Malformed)
}

/// Calls `each` with the number and the value of every field of a message.
pub(super) fn read<'a>(
    mut message: &'a [u8],
    mut each: impl FnMut(u64, Wire<'a>) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    let little_endian =
        |bytes: &[u8]| Wire::Number(bytes.iter().rev().fold(0, |sum, byte| sum << 8 | u64::from(*byte)));
    while !message.is_empty() {
        let key = varint(&mut message)?;
        let value = match key & 7 {
            0 => Wire::Number(varint(&mut message)?),
            1 => little_endian(message.split_off(..8).ok_or(Malformed)?),
            5 => little_endian(message.split_off(..4).ok_or(Malformed)?),
            2 => {
                let len = usize::try_from(varint(&mut message)?).map_err(|_| Malformed)?;
                Wire::Bytes(message.split_off(..len).ok_or(Malformed)?)
            }
            _ => return Err(Malformed),
        };
        each(key >> 3, value)?;
    }
    Ok(())
}

/// Calls `each` with every string or message that has this field number.
pub(super) fn read_repeated<'a>(
    message: &'a [u8],
    number: u64,
    mut each: impl FnMut(&'a [u8]) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    read(message, |found, value| match value {
        Wire::Bytes(bytes) if found == number => each(bytes),
        Wire::Number(_) if found == number => Err(Malformed),
        _ => Ok(()),
    })
}

/// Returns a field with a string or a message. `number` is below 16.
pub(super) fn field(number: u8, content: &[u8]) -> Vec<u8> {
    let (mut out, mut len) = (vec![number << 3 | 2], content.len());
    while len >= 0x80 {
        out.push(len as u8 | 0x80);
        len >>= 7;
    }
    out.push(len as u8);
    out.extend_from_slice(content);
    out
}
