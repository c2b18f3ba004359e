//! Tests of replicas that copy a compacted log.

use super::harness::*;
use super::replicas::{bytes_of, catch_up, replica, two_nodes};
use crate::*;
use coreline_io::Clock;
use coreline_io::sim::SimNode;
use coreline_pure::ids::{LeaderEpoch, Offset};
use coreline_pure::log::log_config::{LogConfig, Ratio};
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
        second.set_high_watermark(id(0), LeaderEpoch(2), Offset(9));
        let mut state = second.compact_now(id(0)).await.expect("begins");
        while state.pending {
            two.runtime().sleep(Duration::from_millis(1)).await;
            state = second.compaction_state(id(0)).await.expect("a state");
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
