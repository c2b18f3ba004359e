//! The formats.

use super::new_batch;
use crate::fuzz::{decode_all, fuzz_seeds};
use crate::manifest::{Entry, Manifest, Name};
use crate::object_format::{Batches, ObjectBuilder, decode_index, select, split_object};
use crate::owner::{Incarnation, Owner};
use crate::records_held_for_backups::GivenUp;
use crate::turns::PIECE_BYTES;
use bytes::Bytes;
use coreline_formats::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use coreline_formats::log::batch::BatchBuilder;
use coreline_formats::log::txn_marker::{EndTxnMarker, build_marker};
use futures_util::FutureExt;
use proptest::prelude::*;
use std::cell::Cell;

const NAME: Name = Name { base: 0, sequence: 1, random: 2, is_page: false };

fn entry() -> impl Strategy<Value = Entry> {
    any::<(i64, u64, u64, u8, i64, u64, i64, i64, u64, u32)>().prop_map(|n| Entry {
        name: Name { base: n.0, sequence: n.1, random: n.2, is_page: n.3 > 0 },
        level: n.3,
        end: n.4,
        bytes: n.5,
        max_timestamp: n.6,
        newest_ms: n.7,
        index_at: n.8,
        index_len: n.9,
    })
}

fn manifest() -> impl Strategy<Value = Manifest> {
    let entries = || prop::collection::vec(entry(), 0..4);
    let numbers = any::<(u64, i32, u64, Option<u32>, i64, i64, i64, u32, u64)>();
    (numbers, "[a-z]{0,9}", entries(), entries()).prop_map(|(n, topic, entries, set_aside)| {
        let mut manifest = Manifest { topic, entries, set_aside, closed_ms: n.3.map(i64::from), ..Manifest::default() };
        (manifest.sequence, manifest.leader_epoch, manifest.metadata_index) = (n.0, LeaderEpoch(n.1), n.2);
        (manifest.start, manifest.end, manifest.local_start) = (n.4, n.5, n.6);
        (manifest.generation, manifest.expired_bytes) = (n.7, n.8);
        manifest.epochs.note(LeaderEpoch(n.1), Offset(n.4));
        manifest.given_up = (n.8 % 2 == 0).then_some(GivenUp { sequence: n.8, metadata_index: n.0 });
        manifest
    })
}

fn object_of(records: Vec<u8>, aborted: &[(i64, i64)]) -> (Entry, Bytes) {
    let aborted = aborted.iter().map(|(producer, first)| (ProducerId(*producer), Offset(*first))).collect();
    let mut builder = ObjectBuilder::default();
    let batches = Batches { records: records.into(), end: 0, aborted };
    builder.add(&batches, i64::MAX, &async || {}).now_or_never().expect("no pause").expect("valid batches");
    let (entry, parts) = builder.finish(NAME, 0).expect("not empty");
    (entry, parts.concat().into())
}

proptest! {
    #[test]
    fn a_manifest_round_trips_and_any_changed_byte_is_noticed(manifest in manifest(), at: usize, bits in 1..=u8::MAX) {
        let mut bytes = manifest.encode().to_vec();
        prop_assert_eq!(Manifest::decode(&bytes), Ok(manifest));
        let at = at % bytes.len();
        bytes[at] ^= bits;
        prop_assert!(Manifest::decode(&bytes).is_err());
    }

    #[test]
    fn an_owner_round_trips(lineage in prop::option::of(1..u64::MAX), restores: [u32; 2], location in 1..u64::MAX, index: u64) {
        let incarnation = Incarnation { lineage, restore: restores[0].min(restores[1]) };
        let previous = index.is_multiple_of(2).then_some(Incarnation { lineage, restore: restores[0] });
        let owner = Owner { incarnation, previous, location, last_restore: restores[1], superseded_index: index };
        prop_assert_eq!(Owner::decode(&owner.encode()), Ok(owner));
    }

    #[test]
    fn a_whole_object_is_split_into_its_blocks_and_no_part_of_one_is(batches in 1..9_i64, at: usize) {
        let (entry, object) = object_of((0..batches).flat_map(|n| new_batch(2 * n, 0, 0)).collect(), &[]);
        let block = object.slice(..entry.index_at as usize);
        prop_assert_eq!(split_object(NAME, &object), Ok((vec![(block.clone(), crc32c::crc32c(&block))], block.len())));
        let at = 1 + at % (object.len() - 1);
        prop_assert!(split_object(NAME, &object.slice(..at)).is_err() && split_object(NAME, &object.slice(at..)).is_err());
    }

    #[test]
    fn names_round_trip(base in 0..i64::MAX, sequence: u64, random: u64, is_page: bool) {
        let name = Name { base, sequence, random, is_page };
        prop_assert_eq!(Name::parse(&name.to_string()), Some(name));
        prop_assert_eq!(Name::parse(&format!("{name}.bak")), None);
    }

    #[test]
    fn malformed_input_with_a_valid_checksum_does_not_panic(kind in 0..6_usize, at: usize, byte: u8) {
        let mut bytes = fuzz_seeds().swap_remove(kind);
        prop_assert_eq!(decode_all(&bytes), 1);
        let at = at % bytes.len();
        bytes[at] = byte;
        prop_assert!(decode_all(&bytes) <= 2 && decode_all(&bytes[..at]) <= 2);
    }
}

#[test]
fn a_read_gets_only_the_aborted_transactions_that_it_overlaps() {
    let abort = |offset| {
        let marker = EndTxnMarker { commit: false, coordinator_epoch: 0 };
        Bytes::from(build_marker((ProducerId(9), ProducerEpoch(0)), marker, Offset(offset), LeaderEpoch(0), 0))
    };
    // The transactions at 0 and 5 are aborted. A consumer at 3 that were told of the first would drop the one at 3.
    let records = [new_batch(0, 0, 0), abort(2), new_batch(3, 0, 0), new_batch(5, 0, 0), abort(7)].concat();
    let (entry, object) = object_of(records, &[(9, 0), (9, 5)]);
    let blocks = decode_index(&entry, &object[entry.index_at as usize..]).expect("an index");
    let block = object.slice(..blocks[0].len as usize);
    let read = |offset, max_bytes| {
        let batches = select(&block, (offset, 8), max_bytes, true).expect("a block");
        (batches.end, batches.aborted.iter().map(|(_, first)| first.0).collect::<Vec<_>>())
    };
    assert_eq!(read(0, usize::MAX), (8, vec![0, 5]));
    assert_eq!(read(2, 1), (3, vec![0]));
    assert_eq!(read(3, 1), (5, vec![]));
    assert_eq!(read(4, usize::MAX), (8, vec![5]));
}

#[test]
fn a_corrupt_local_batch_is_not_uploaded() {
    let mut records = new_batch(0, 0, 0).to_vec();
    *records.last_mut().expect("bytes") ^= 1;
    let batches = Batches { records: records.into(), ..Batches::default() };
    let added = ObjectBuilder::default().add(&batches, 2, &async || {}).now_or_never().expect("no pause");
    assert!(added.is_err_and(|error| error.message().contains("offset 0")));
}

#[test]
fn a_large_block_is_checked_with_pauses() {
    let value = vec![7; 3 * PIECE_BYTES];
    let batch = BatchBuilder::default().push(5, None, Some(&value[..])).build(Offset(0), LeaderEpoch(0));
    let batches = Batches { records: batch.into(), ..Batches::default() };
    let (mut builder, pauses) = (ObjectBuilder::default(), Cell::new(0));
    let added = builder.add(&batches, 1, &async || pauses.set(pauses.get() + 1)).now_or_never();
    assert_eq!((added, pauses.get()), (Some(Ok(Some(1))), 1 + 4), "after the batch, and after each piece");
    let checksum = builder.blocks[0].checksum;
    let (_, parts) = builder.finish(NAME, 0).expect("not empty");
    assert_eq!(checksum, crc32c::crc32c(&parts[..2].concat()));
}
