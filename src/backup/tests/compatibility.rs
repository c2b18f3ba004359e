//! The formats of release b1b18319, which has no appended fields. Its code has written the files in `testdata`.

use super::model::id;
use crate::format::{HEAD, INDEX, seal, unseal};
use crate::{Backup, Chain, Ends, Head, Quiet, Report, decode, encode};
use coreline_formats::ids::PartitionId;

#[test]
fn a_backup_of_the_first_format_opens_and_is_written_as_it_was() {
    let (head_bytes, index_bytes) =
        (include_bytes!("../testdata/first-head"), include_bytes!("../testdata/first-index"));
    let (head, backup): (Head, Backup) =
        (unseal(HEAD, head_bytes).expect("valid"), unseal(INDEX, index_bytes).expect("valid"));
    assert_eq!(head.latest.expect("a backup").index.to_string(), "0000000004-26803be7f552ce89");
    let image = backup.image().expect("valid");
    let chain = |topic| &backup.chains[&image.topic(topic).expect("a topic").partition_id(0)];
    assert_eq!((chain("orders").end, chain("orders").bytes(), chain("history").start), (3, 234, 3));
    assert!(!backup.is_partial() && backup.chains.values().all(Chain::is_valid));
    assert_eq!((&seal(HEAD, &head)[..], &seal(INDEX, &backup)[..]), (&head_bytes[..], &index_bytes[..]));
}

#[test]
fn both_releases_read_the_reports_of_the_other() {
    type First = (u64, Vec<Quiet>, Vec<(PartitionId, Ends)>, Vec<(PartitionId, Chain, bool)>, Option<String>);
    let mut report = Report::default();
    report.add_gap(id("plain", 0), "plain-0", "why".to_owned());
    assert_eq!(decode(&encode(&report)).as_ref(), Ok(&report));
    let first: First = decode(&encode(&report)).expect("the appended field is ignored");
    assert_eq!(decode(&encode(&first)), Ok(Report::failed("plain-0: why".to_owned())));
}
