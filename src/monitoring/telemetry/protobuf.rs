//! Reads Protobuf messages one level at a time, so that nesting costs no stack. OpenTelemetry has no groups.

use coreline_formats::protobuf_wire::{Raw, take_value, take_varint};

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

/// Calls `each` with the number and the value of every field of a message.
pub(super) fn read<'a>(
    mut message: &'a [u8],
    mut each: impl FnMut(u64, Wire<'a>) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    while !message.is_empty() {
        let key = take_varint(&mut message).ok_or(Malformed)?;
        let value = match take_value(&mut message, key as u8 & 7) {
            Some(Raw::Varint(number) | Raw::Fixed64(number)) => Wire::Number(number),
            Some(Raw::Fixed32(number)) => Wire::Number(number.into()),
            Some(Raw::Bytes(bytes)) => Wire::Bytes(bytes),
            Some(Raw::Group(_)) | None => return Err(Malformed),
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

/// Returns a field with a string or a message.
pub(super) fn field(number: i32, content: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    Raw::Bytes(content).put(number, &mut out);
    out
}
