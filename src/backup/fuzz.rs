//! The fuzz target for what is read from the object store and from other brokers.

use crate::format::{
    Additions, Backup, Chain, Chunk, Details, HEAD, Head, INDEX, Name, PACKS_FROM, PackKind, seal, unseal,
};
use crate::inquiries::{self, BackupState, Inquiry};
use crate::messages::{Call, MESSAGE, Report, Step, decode, encode};
use crate::{Kept, Limits, Plan, Point, Rebuild};
use coreline_cluster::controller::{ClusterImage, MetadataRecord};
use coreline_formats::cold::Gather;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId, TopicId};
use coreline_formats::log::batch::BatchBuilder;
use coreline_formats::protocol::topic_name::OFFSETS_TOPIC;

/// Decodes any bytes as each of the formats, and must not panic.
pub fn fuzz(bytes: &[u8]) {
    // With a valid frame, or hardly any input would reach the fields.
    let framed = |magic: &[u8; 4]| {
        let body = [magic, bytes].concat();
        [&body[..], &crc32c::crc32c(&body).to_be_bytes()].concat()
    };
    let _ = (Head::decode(bytes), Head::decode(&framed(HEAD)).map(|head| head.obstacle(0)));
    let _ = unseal::<Backup>(INDEX, &framed(INDEX)).map(|backup| {
        backup.chunks().for_each(|(_, chunk)| _ = crate::archive::checked(chunk, bytes, 0));
        backup.image()
    });
    let _ = (Inquiry::decode(&framed(inquiries::INQUIRY)), BackupState::decode(&framed(inquiries::STATE)));
    let _ = (decode::<Call>(&framed(MESSAGE)), decode::<Report>(&framed(MESSAGE)));
    let _ = Name::parse(&String::from_utf8_lossy(bytes));
    let (id, chain) = (PartitionId::default(), Chain { start: 1, end: 1000, ..Chain::default() });
    for name in ["t", OFFSETS_TOPIC] {
        let image = ClusterImage::from_records(0, &[MetadataRecord::TopicCreated { id: id.topic, name: name.into() }]);
        let mut rebuild =
            Rebuild::new(&Plan::default(), &image, id, &chain).with_limits(Limits::new(&image, [(id, 0)]));
        if rebuild.add(bytes).is_ok() {
            let _ = rebuild.finish();
        }
    }
}

/// Returns a valid input of each format for [`fuzz`].
pub fn fuzz_seeds() -> Vec<Vec<u8>> {
    let kept = Kept { points: vec![Point::default()], purged: [(TopicId::default(), 1)].into_iter().gather() };
    let additions = Additions { partial: Some(Default::default()), kept, ..Additions::default() };
    let head = Head { latest: Some(Default::default()), restore: Some(Plan::default()), additions, ..Head::default() };
    let details =
        Some(Details { gaps: [(PartitionId::default(), "a".to_owned())].into_iter().gather(), ..Details::default() });
    let packed = Chunk { name: Name::of_pack(PACKS_FROM, PackKind::Fresh, 0), position: 3, ..Chunk::default() };
    let chain = Chain { chunks: vec![Chunk::default(), packed], ..Chain::default() };
    let backup =
        Backup { chains: [(PartitionId::default(), chain)].into_iter().gather(), details, ..Backup::default() };
    let call = Call { attempt: 1, step: Step::Pack(Vec::new(), 1) };
    let sealed = [seal(HEAD, &head), seal(INDEX, &backup), encode(&call), encode(&Report::failed("a".to_owned()))];
    let batch = BatchBuilder::default().push(5, Some(&[0, 2, 0, 0]), Some(b"a")).build(Offset(1), LeaderEpoch(0));
    let renew = Inquiry::Renew { since_ms: 1, topic: PartitionId::default().topic };
    let of_operators = [Inquiry::Take { since_ms: 1 }.encode(), renew.encode(), BackupState::default().encode()];
    let bodies = sealed.iter().chain(&of_operators).map(|bytes| bytes[4..bytes.len() - 4].to_vec());
    bodies.chain([batch, Name::default().to_string().into_bytes()]).collect()
}
