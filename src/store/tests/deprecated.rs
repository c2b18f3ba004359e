//! The methods of earlier releases.

#![allow(deprecated)]

use super::harness::*;
use crate::*;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::Offset;

#[test]
fn deprecated_methods_reach_the_log_of_their_partition() {
    let (world, node) = world(1);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 2, 0).await;
        assert!(store.has(id(1)) && !store.has(id(2)));
        let first = store.append_timed(id(1), batch_of(&[1, 2], 100), LOCAL, TxnAppend::default());
        let second = store.append_counted(id(1), batch_of(&[3], 100), LOCAL, TxnAppend::default(), None);
        assert_eq!(second.await.expect("acked").0.base_offset, Offset(2), "in the order of calls");
        assert_eq!(first.await.expect("acked").0.base_offset, Offset(0));
        assert_eq!(store.load_end_offsets(id(0)).await.expect("loads").high_watermark, Offset(0));

        assert_eq!(store.delete_records(id(1), Offset(2)).await.expect("deleted"), Offset(2));
        let ends = store.end_offsets(id(1)).expect("loaded");
        assert_eq!((ends.log_start, ends.high_watermark), (Offset(2), Offset(3)));
        assert_eq!(decode(&store.read(id(1), request(2, 1000)).await.expect("read")), [(2, 3)]);
        assert_eq!(store.read(id(1), request(0, 1000)).await.expect_err("deleted").code, ErrorCode::OffsetOutOfRange);
    });
}
