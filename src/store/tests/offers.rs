//! Tests of overlapping commits: what a leader offers while it writes, and what a follower receives while it does.

use super::harness::*;
use super::replicas::{append, bytes_of, ends, open_as, replica, stored};
use crate::*;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_io::sim::{DiskFaults, DiskOp};
use futures_util::FutureExt;
use std::cell::RefCell;
use std::pin::pin;
use std::rc::Rc;

fn record_offers(store: &Store) -> Rc<RefCell<Vec<Offer>>> {
    let offers = Rc::<RefCell<Vec<Offer>>>::default();
    let seen = Rc::clone(&offers);
    store.offer_uncommitted(Rc::new(move |_, offer| seen.borrow_mut().push(offer)));
    offers
}

#[test]
fn followers_see_uncommitted_batches_only_if_they_are_offered() {
    for is_offered in [false, true] {
        let (world, node) = world(1);
        world.block_on(async {
            let store = open_as(&node, &Fatals::default(), Role::Leader, 1).await;
            append(&store, [0]).await;
            let committed = bytes_of(&store, 0).await.len();
            let offers = if is_offered { record_offers(&store) } else { Rc::default() };
            node.disk_faults(|faults| faults.stuck(DiskOp::Sync, ""));
            let mut appended = pin!(store.append(id(0), batch_of(&[1], 100), LOCAL));
            assert!(appended.as_mut().now_or_never().is_none());
            assert_eq!(*offers.borrow(), Vec::from_iter(is_offered.then_some(Offer::Extended { is_light: false })));
            assert_eq!(bytes_of(&store, 0).await.len() > committed, is_offered);
            let diverged = store.log(id(0)).find_divergence(LeaderEpoch(1), (Offset(2), LeaderEpoch(1)), true).await;
            assert_eq!(diverged.expect("it leads").is_none(), is_offered);
            store.log(id(0)).set_high_watermark(LeaderEpoch(1), Offset(2));
            assert_eq!(ends(&store), (0, 1, 1), "the high watermark waits for the leader's disk");
            node.disk_faults(DiskFaults::clear);
            appended.await.expect("committed here");
        });
    }
}

#[test]
fn a_leader_that_has_retracted_a_batch_rejects_appends_until_the_next_epoch() {
    let (world, node) = world(2);
    world.block_on(async {
        let store = open_as(&node, &Fatals::default(), Role::Leader, 1).await;
        append(&store, [0]).await;
        let offers = record_offers(&store);
        let write = async |has_space: bool| {
            node.disk_faults(|faults| if has_space { faults.clear() } else { faults.no_room(DiskOp::Write, "") });
            let appended = store.append(id(0), batch_of(&[1], 100), LOCAL).await;
            appended.map(|appended| appended.base_offset.0).map_err(|error| error.code)
        };
        assert_eq!(write(false).await, Err(ErrorCode::KafkaStorageError));
        assert_eq!(write(true).await, Err(ErrorCode::KafkaStorageError));
        assert_eq!(offers.take(), [Offer::Extended { is_light: false }, Offer::Retracted(LeaderEpoch(1))]);
        assert!(matches!(store.depart(id(0)).await, Err(StoreError::Unsettled(_))));
        assert_eq!(offers.take(), [Offer::Retracted(LeaderEpoch(1))], "a move must not wait for an append");

        store.assign(replica(Role::Leader, 2, small_config()));
        assert_eq!(write(false).await, Err(ErrorCode::KafkaStorageError));
        assert_eq!(write(true).await, Ok(1), "nothing was offered so soon after the failure");
        assert_eq!(offers.take(), []);
    });
}

#[test]
fn a_follower_receives_while_it_commits_but_leaves_no_gap() {
    let (world, node) = world(3);
    world.block_on(async {
        let store = open_as(&node, &Fatals::default(), Role::Follower, 1).await;
        store.log(id(0)).committed_end().await.expect("it loads");
        let receive = |base: i64| {
            store.log(id(0)).receive_fetched(FetchedBatches {
                leader_epoch: LeaderEpoch(1),
                records: stored(base, &[7], 1).into(),
                is_kept: false,
                gap: LeadingGap::Refuse,
                high_watermark: Offset(0),
            })
        };
        node.disk_faults(|faults| faults.stuck(DiskOp::Sync, ""));
        let (first, second) = (receive(0).await.expect("added"), receive(1).await.expect("added"));
        assert!(size_of_val(&first) <= 2048, "each partition of a response copies {} bytes", size_of_val(&first));
        assert_eq!(receive(3).await.err().map(|error| error.code), Some(ErrorCode::OffsetNotAvailable));
        assert_eq!((store.log(id(0)).appended_end(), ends(&store)), (Some(2), (0, 0, 0)));
        node.disk_faults(DiskFaults::clear);
        assert_eq!((first.await, second.await), (Ok((Offset(1), LeaderEpoch(1))), Ok((Offset(2), LeaderEpoch(1)))));
    });
}
