//! The fuzz target for what is read from the object store.

use crate::manifest::{Entry, Manifest, Name};
use crate::object_format::{Batches, ObjectBuilder, decode_index, records_by_time, split_object};
use crate::owner::Owner;
use bytes::Bytes;
use coreline_formats::ids::{LeaderEpoch, Offset, ProducerId};
use coreline_formats::log::batch::BatchBuilder;
use futures_util::FutureExt;

/// Decodes any bytes as each of the formats, and must not panic.
pub fn fuzz(bytes: &[u8]) {
    decode_all(bytes);
}

/// Returns a valid input of each format for [`fuzz`].
pub fn fuzz_seeds() -> Vec<Vec<u8>> {
    let batch = BatchBuilder::default().push(5, None, Some(b"a")).push(6, None, None).build(Offset(0), LeaderEpoch(0));
    let batches = Batches { records: batch.into(), end: 2, aborted: vec![(ProducerId(1), Offset(0))] };
    let (mut object, name) = (ObjectBuilder::default(), Name { base: 0, sequence: 0, random: 0, is_page: false });
    object.add(&batches, 2, &async || {}).now_or_never().expect("no pause").expect("a valid batch");
    let (entry, parts) = object.finish(name, 0).expect("not empty");
    let mut manifest = Manifest { topic: "t".to_owned(), end: 2, entries: vec![entry], ..Manifest::default() };
    manifest.expire(1, 0);
    let owner = Owner { location: 1, ..Owner::default() };
    let sealed = [manifest.encode(), Entry::page_of(&[entry], 0, 0).1, parts[2].clone(), owner.encode()];
    let unsealed = sealed.iter().map(|bytes| bytes[..bytes.len() - 4].to_vec());
    unsealed.chain([parts[..2].concat(), name.to_string().into_bytes(), parts.concat()]).collect()
}

/// Decodes `bytes` as each of the formats, and returns how many accept them. The checksum is added, so that the
/// input gets past it.
pub(crate) fn decode_all(bytes: &[u8]) -> usize {
    let sealed = [bytes, &crc32c::crc32c(bytes).to_be_bytes()].concat();
    let name = Name { base: 0, sequence: 0, random: 0, is_page: true };
    let entry = Entry { name, level: 1, end: i64::MAX, ..Entry::default() };
    let block = Bytes::copy_from_slice(bytes);
    let _ = crate::set_aside::parse_restored(bytes);
    let results = [
        Manifest::decode(&sealed).is_ok(),
        Owner::decode(&sealed).is_ok(),
        split_object(name, &block).is_ok(),
        entry.decode_page(&sealed).is_ok(),
        decode_index(&entry, &sealed).is_ok(),
        records_by_time(&block, (1, i64::MAX), |time| time > 0).is_ok(),
        str::from_utf8(bytes).ok().and_then(Name::parse).is_some(),
    ];
    results.into_iter().filter(|is_ok| *is_ok).count()
}
