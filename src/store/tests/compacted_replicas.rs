//! Tests of replicas that copy a compacted log.

use super::harness::*;
use super::replicas::{bytes_of, catch_up, replica, two_nodes};
use super::txn::{marker, produce_v};
use crate::*;
use bytes::BytesMut;
use coreline_formats::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use coreline_formats::log::batch::BatchBuilder;
use coreline_formats::log::log_config::{LogConfig, Ratio};
use coreline_io::sim::SimNode;
use std::time::Duration;

/// Appends records of one key.
async fn append(store: &Store, records: i64) {
    for later_ms in 0..records {
        let record = one_record(NOW + later_ms, Some(b"key"), b"value");
        store.append(id(0), record, LOCAL).await.expect("committed here");
    }
}

/// ```text
/// first    epoch 1: 0..=5    of which nobody else has 3..=5
/// second   epoch 1: 0..=2    epoch 2: 3..=8    compacted: only 8 has a record
/// third    copies the second and leads in epoch 3: the first must drop 3..=5
/// ```
#[test]
fn a_copy_of_a_compacted_log_shows_where_others_part_from_it() {
    let (world, one, two) = two_nodes(16);
    let (three, fatals) = (world.node("c"), Fatals::default());
    // The cleaner compacts only on demand.
    let config = LogConfig { compacted: true, min_cleanable_dirty_ratio: Ratio::new(1.0), ..small_config() };
    let open = async |node: &SimNode, role: Role, epoch: i32| {
        open_cleaning(node, &fatals, [replica(role, epoch, config.clone())]).await
    };
    world.block_on(async {
        let (first, second) = (open(&one, Role::Leader, 1).await, open(&two, Role::Follower, 1).await);
        append(&first, 3).await;
        catch_up(&first, &second, 1).await;
        append(&first, 3).await;

        second.assign(replica(Role::Leader, 2, config.clone()));
        append(&second, 6).await;
        second.log(id(0)).set_high_watermark(LeaderEpoch(2), Offset(9));
        let mut state = second.log(id(0)).compact_now().await.expect("begins");
        while state.pending {
            two.runtime().sleep(Duration::from_millis(1)).await;
            state = second.log(id(0)).compaction_state().await.expect("a state");
        }
        assert_eq!(state.compacted_end, Offset(9));

        let third = open(&three, Role::Follower, 2).await;
        catch_up(&second, &third, 2).await;
        third.assign(replica(Role::Leader, 3, config.clone()));
        first.assign(replica(Role::Follower, 3, config.clone()));
        catch_up(&third, &first, 3).await;
        assert!(bytes_of(&first, 3).await == bytes_of(&third, 3).await, "both have the same from offset 3 on");
    });
    assert!(fatals.borrow().is_empty());
}

/// The follower has the record of a transaction, and would take the producer's next marker for its outcome.
#[test]
fn a_follower_that_has_missed_a_removed_marker_cannot_continue() {
    let (world, one, two) = two_nodes(17);
    let (fatals, epoch) = (Fatals::default(), LeaderEpoch(1));
    let min_cleanable_dirty_ratio = Ratio::new(1.0);
    let config = LogConfig { compacted: true, min_cleanable_dirty_ratio, delete_retention_ms: 0, ..small_config() };
    let open =
        async |node: &SimNode, role: Role| open_cleaning(node, &fatals, [replica(role, 1, config.clone())]).await;
    let removed_end = async |store: &Store| store.log(id(0)).removed_end().await.expect("known");
    world.block_on(async {
        let (leader, follower) = (open(&one, Role::Alone).await, open(&two, Role::Follower).await);
        let mut batch = BatchBuilder::default().attributes(0x10).producer(ProducerId(7), ProducerEpoch(0), 0);
        batch.push(NOW, Some(b"other key"), Some(b"aborted"));
        let batch = BytesMut::from(&batch.build(Offset(0), LeaderEpoch(-1))[..]);
        produce_v(&leader, id(0), batch, false).await.expect("appended");
        catch_up(&leader, &follower, 1).await;
        // The new producer epoch lets the cleaner forget the aborted batch.
        leader.write_txn_markers(vec![marker(0, (7, 1), 0, false)], NOW).await.remove(0).expect("aborted");
        // The cleanings remove the record, give the marker its delete horizon, and remove it.
        for expected in [0, 0, 2] {
            append(&leader, 1).await;
            let mut state = leader.log(id(0)).compact_now().await.expect("begins");
            while state.pending {
                one.runtime().sleep(Duration::from_millis(1)).await;
                state = leader.log(id(0)).compaction_state().await.expect("a state");
            }
            assert_eq!(removed_end(&leader).await, Offset(expected));
        }

        let old = follower.log(id(0));
        assert_eq!(old.continue_log(epoch, Offset(2)).await, Ok(false));
        let refused = old.begin_again(LeaderEpoch(0), false, |_, _| true).await;
        assert!(refused.is_err() && !bytes_of(&follower, 0).await.is_empty(), "an earlier leader empties nothing");
        old.begin_again(epoch, false, |_, _| true).await.expect("emptied");
        assert_eq!(old.continue_log(epoch, Offset(2)).await, Ok(true));
        append(&leader, 1).await;
        catch_up(&leader, &follower, 1).await;
        assert!(bytes_of(&follower, 0).await == bytes_of(&leader, 0).await);
        // A truncation loads the log again, and starts its compaction over.
        follower.log(id(0)).truncate(Offset(5)).await.expect("truncated");
        assert_eq!(removed_end(&follower).await, Offset(2), "the copy lacks the marker, too");
    });
    assert!(fatals.borrow().is_empty());
}

/// The directory goes while the cleaner writes into it. To see it fail, let `check_still_valid` accept a log that is held.
#[test]
fn a_follower_begins_again_at_any_moment_of_a_compaction() {
    for step in 0..100 {
        let ((world, one, two), fatals) = (two_nodes(step), Fatals::default());
        let config = LogConfig { compacted: true, min_cleanable_dirty_ratio: Ratio::new(1.0), ..small_config() };
        let open = async |node: &SimNode, role| open_cleaning(node, &fatals, [replica(role, 1, config.clone())]).await;
        world.block_on(async {
            let (leader, follower) = (open(&one, Role::Alone).await, open(&two, Role::Follower).await);
            append(&leader, 5).await;
            catch_up(&leader, &follower, 1).await;
            follower.log(id(0)).set_high_watermark(LeaderEpoch(1), Offset(5));
            follower.log(id(0)).compact_now().await.expect("begins");
            two.runtime().sleep(Duration::from_micros(20 * step)).await;
            let old = follower.log(id(0));
            old.begin_again(LeaderEpoch(1), false, |_, _| true).await.expect("emptied");
            catch_up(&leader, &follower, 1).await;
            assert!(bytes_of(&follower, 0).await == bytes_of(&leader, 0).await, "step {step}");
        });
        assert!(fatals.borrow().is_empty(), "step {step}: {fatals:?}");
    }
}

/// The directory goes while the cleaner reads the ages of its segments, which it does after each load.
#[test]
fn a_follower_that_begins_again_is_still_compacted() {
    for step in 0..40 {
        let ((world, one, two), fatals) = (two_nodes(step), Fatals::default());
        let config = LogConfig { compacted: true, max_compaction_lag_ms: i64::MAX / 2, ..small_config() };
        let config = LogConfig { segment_bytes: 100, min_cleanable_dirty_ratio: Ratio::new(1.0), ..config };
        let open = async |node: &SimNode, role| open_cleaning(node, &fatals, [replica(role, 1, config.clone())]).await;
        world.block_on(async {
            let (leader, follower) = (open(&one, Role::Alone).await, open(&two, Role::Follower).await);
            append(&leader, 40).await;
            catch_up(&leader, &follower, 1).await;
            let old = follower.log(id(0));
            old.truncate(Offset(39)).await.expect("loaded again");
            let emptying = async {
                two.runtime().sleep(Duration::from_micros(100 * step)).await;
                old.begin_again(LeaderEpoch(1), false, |_, _| true).await.expect("emptied");
            };
            let _ = futures_util::join!(old.compact_now(), emptying);
            assert_eq!(follower.stats().uncleanable_partitions, 0, "step {step}");
        });
        assert!(fatals.borrow().is_empty(), "step {step}: {fatals:?}");
    }
}
