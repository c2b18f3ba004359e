//! Writes timestamps into a batch's header: the broker's for `LogAppendTime`, and what a producer has left out.

use super::{DELETE_HORIZON, array, write_crc};

/// Attribute bit: the max timestamp is the broker's append time and holds for all records (`LogAppendTime`).
pub(super) const LOG_APPEND_TIME: i16 = 0x08;

/// Writes the broker's time as the max timestamp, sets the attribute by which readers use it for all records, and
/// computes the CRC again.
pub(super) fn set_log_append_time(batch: &mut [u8], time: i64) {
    let attributes = i16::from_be_bytes(array(batch, 21)) | LOG_APPEND_TIME;
    batch[21..23].copy_from_slice(&attributes.to_be_bytes());
    set_max_timestamp(batch, time);
}

/// Clears the `LogAppendTime` attribute and computes the CRC again.
pub(in crate::log) fn clear_log_append_time(batch: &mut [u8]) {
    clear_attribute(batch, LOG_APPEND_TIME);
}

/// Clears the attribute that makes the base timestamp a delete horizon, and computes the CRC again.
pub(in crate::log) fn clear_delete_horizon(batch: &mut [u8]) {
    clear_attribute(batch, DELETE_HORIZON);
}

fn clear_attribute(batch: &mut [u8], bit: i16) {
    let attributes = i16::from_be_bytes(array(batch, 21)) & !bit;
    batch[21..23].copy_from_slice(&attributes.to_be_bytes());
    write_crc(batch);
}

/// Writes the max timestamp, which some producers leave out, and computes the CRC again.
pub fn set_max_timestamp(batch: &mut [u8], max_timestamp: i64) {
    batch[35..43].copy_from_slice(&max_timestamp.to_be_bytes());
    write_crc(batch);
}
