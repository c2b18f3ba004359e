//! Encoding of Raft's messages and entries. It is our own, so that the protobuf parser never sees bytes from outside
//! (RUSTSEC-2024-0437).

use super::encoding::{DecodeError, Decoder, put_bytes};
use super::raft_node::VoterChange;
use bytes::{BufMut, Bytes, BytesMut};
use protobuf::ProtobufEnum;
use raft::eraftpb::{Entry, EntryType, Message, MessageType, Snapshot};

pub(super) fn encode_entry(b: &mut BytesMut, entry: &Entry) {
    b.put_u8(entry.entry_type as u8);
    b.put_u64(entry.term);
    b.put_u64(entry.index);
    put_bytes(b, &entry.context);
    put_bytes(b, &entry.data);
}

pub(super) fn decode_entry(d: &mut Decoder) -> Result<Entry, DecodeError> {
    let mut entry = Entry::default();
    let kind = i32::from(d.u8()?);
    entry.entry_type = match EntryType::from_i32(kind) {
        Some(kind) => kind,
        None => return d.fail_newer("a known kind of Raft entry; a newer Coreline has written it"),
    };
    entry.term = d.u64()?;
    entry.index = d.u64()?;
    entry.context = d.bytes()?;
    entry.data = d.bytes()?;
    Ok(entry)
}

/// Encodes a change of the voters and the records that belong to it, for the context of a Raft entry. Raft keeps the change
/// in the entry's data, too, as protobuf, which is not read.
pub(super) fn encode_voter_change(change: &VoterChange, records: &[u8]) -> Bytes {
    let mut b = BytesMut::new();
    for ids in [&change.add, &change.remove] {
        b.put_u32(u32::try_from(ids.len()).expect("voters are few"));
        ids.iter().for_each(|id| b.put_u64(*id));
    }
    b.put_slice(records);
    b.freeze()
}

/// Decodes the context of a Raft entry that changes the voters. An empty one completes the change before it.
pub(super) fn decode_voter_change(context: Bytes) -> Result<(VoterChange, Bytes), DecodeError> {
    if context.is_empty() {
        return Ok((VoterChange::default(), Bytes::new()));
    }
    let mut d = Decoder::new(context);
    let mut ids = || -> Result<Vec<u64>, DecodeError> {
        let count = d.count(8)?;
        (0..count).map(|_| d.u64()).collect()
    };
    let (add, remove) = (ids()?, ids()?);
    if add.is_empty() && remove.is_empty() {
        return d.fail("a voter to add or to remove");
    }
    Ok((VoterChange { add, remove }, d.rest()))
}

/// Returns the records of an entry: its data, or those that belong to a change of the voters.
///
/// # Errors
/// No version of Coreline has written the entry, or a newer one.
pub fn entry_records(entry: &Entry) -> Result<Bytes, DecodeError> {
    match entry.entry_type {
        EntryType::EntryNormal => Ok(entry.data.clone()),
        EntryType::EntryConfChangeV2 => decode_voter_change(entry.context.clone()).map(|(_, records)| records),
        EntryType::EntryConfChange => Decoder::new(Bytes::new())
            .fail_newer("a change of the voters that this version knows; the log was written by a newer Coreline"),
    }
}

/// Encodes a message to another voter.
pub fn encode_message(m: &Message) -> Bytes {
    let (mut b, snapshot) = encode_without_snapshot(m);
    b.put_slice(&snapshot);
    b.freeze()
}

/// Encodes a message without a copy of its snapshot. Returns the start of the message, and the snapshot, which follows it.
pub(super) fn encode_without_snapshot(m: &Message) -> (BytesMut, Bytes) {
    let mut b = BytesMut::new();
    b.put_u8(m.msg_type as u8);
    for n in [m.to, m.from, m.term, m.log_term, m.index, m.commit, m.commit_term, m.request_snapshot, m.reject_hint] {
        b.put_u64(n);
    }
    b.put_i64(m.priority);
    b.put_u8(u8::from(m.reject));
    put_bytes(&mut b, &m.context);
    b.put_u32(u32::try_from(m.entries.len()).expect("a message has a bounded number of entries"));
    for entry in m.entries.iter() {
        encode_entry(&mut b, entry);
    }
    let snapshot = m.get_snapshot();
    let metadata = snapshot.get_metadata();
    b.put_u64(metadata.index);
    b.put_u64(metadata.term);
    let voters = &metadata.get_conf_state().voters;
    b.put_u32(u32::try_from(voters.len()).expect("voters are few"));
    voters.iter().for_each(|v| b.put_u64(*v));
    b.put_u32(u32::try_from(snapshot.data.len()).expect("a snapshot is far below 4 GiB"));
    (b, snapshot.data.clone())
}

/// Decodes a message from another voter.
///
/// # Errors
/// The offset of the first byte that this version cannot decode.
pub fn decode_message(bytes: Bytes) -> Result<Message, DecodeError> {
    let mut d = Decoder::new(bytes);
    let mut m = Message::default();
    let kind = i32::from(d.u8()?);
    m.msg_type = match MessageType::from_i32(kind) {
        Some(kind) => kind,
        None => return d.fail_newer("a known kind of Raft message; a newer Coreline has sent it"),
    };
    m.to = d.u64()?;
    m.from = d.u64()?;
    m.term = d.u64()?;
    m.log_term = d.u64()?;
    m.index = d.u64()?;
    m.commit = d.u64()?;
    m.commit_term = d.u64()?;
    m.request_snapshot = d.u64()?;
    m.reject_hint = d.u64()?;
    m.priority = d.i64()?;
    m.reject = d.boolean()?;
    m.context = d.bytes()?;
    let count = d.count(25)?;
    for _ in 0..count {
        m.entries.push(decode_entry(&mut d)?);
    }
    let mut snapshot = Snapshot::default();
    let metadata = snapshot.mut_metadata();
    metadata.index = d.u64()?;
    metadata.term = d.u64()?;
    metadata.mut_conf_state();
    let voters = d.count(8)?;
    for _ in 0..voters {
        metadata.mut_conf_state().voters.push(d.u64()?);
    }
    snapshot.data = d.bytes()?;
    if snapshot.get_metadata().index > 0 {
        m.set_snapshot(snapshot);
    }
    if d.is_done() { Ok(m) } else { d.fail("the end of a Raft message") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn changes_of_the_voters_survive_encoding(
            add in prop::collection::vec(any::<u64>(), 1..4),
            remove in prop::collection::vec(any::<u64>(), 0..4),
            records in prop::collection::vec(any::<u8>(), 0..20),
        ) {
            let change = VoterChange { add, remove };
            let context = encode_voter_change(&change, &records);
            prop_assert_eq!(decode_voter_change(context).expect("ours"), (change, Bytes::from(records)));
        }

        #[test]
        fn messages_survive_encoding(
            numbers in prop::array::uniform9(any::<u64>()),
            kind in 0..19_i32,
            reject in any::<bool>(),
            entries in prop::collection::vec((any::<u64>(), any::<u64>(), prop::collection::vec(any::<u8>(), 0..20)), 0..5),
            snapshot in prop::option::of((1..u64::MAX, any::<u64>(), prop::collection::vec(any::<u64>(), 0..4))),
        ) {
            let msg_type = MessageType::from_i32(kind).expect("in range");
            let mut m = Message { msg_type, ..Message::default() };
            [m.to, m.from, m.term, m.log_term, m.index, m.commit, m.commit_term, m.request_snapshot, m.reject_hint] = numbers;
            m.reject = reject;
            for (term, index, data) in entries {
                let mut entry = Entry::default();
                (entry.term, entry.index, entry.data) = (term, index, data.into());
                m.entries.push(entry);
            }
            if let Some((index, term, voters)) = snapshot {
                let s = m.mut_snapshot();
                s.data = Bytes::from_static(b"image");
                (s.mut_metadata().index, s.mut_metadata().term) = (index, term);
                s.mut_metadata().mut_conf_state().voters = voters;
            }
            prop_assert_eq!(decode_message(encode_message(&m)).expect("ours"), m);
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
            let _ = decode_message(bytes.into());
        }
    }
}
