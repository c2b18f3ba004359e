//! The next step for an operator, from the state of a partition or of the cluster. No I/O.

use super::groups::TopicPartition;
use coreline_connection::Topic;
use coreline_formats::cold::Gather;
use std::collections::BTreeSet;

/// With `coreline.core.port`, the broker ids of the cores of one node differ by multiples of this.
const CORE_ID_STEP: i32 = 1000;

/// What brings back a partition that is not available.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Advice {
    /// In whole sentences; empty if the reason why the partition is not available has them.
    pub text: String,
    /// True if the operator is told how to hold an unclean election.
    pub names_election: bool,
}

/// Returns what brings back a partition that is not available. `is_active` tells whether a broker is registered and not
/// fenced. `eligible` has the eligible leader replicas, if they are known; it only matters while the ISR is empty.
pub(crate) fn for_offline(
    (name, index): &TopicPartition,
    topic: &Topic,
    eligible: Option<&[i32]>,
    is_active: impl Fn(i32) -> bool,
) -> Advice {
    let without_election = |text: String| Advice { text, names_election: false };
    let at = usize::try_from(*index).unwrap_or(usize::MAX);
    if let Some(leader) = topic.leaders.get(at).filter(|leader| **leader >= 0) {
        let text = format!("Broker {leader} is the leader, but does not serve the partition. Check its log.");
        return without_election(text);
    }
    let [replicas, in_sync] = [&topic.replicas, &topic.in_sync].map(|all| all.get(at).map_or(&[][..], Vec::as_slice));
    let (running, down): (Vec<i32>, Vec<i32>) = replicas.iter().partition(|id| is_active(**id));
    let elect = format!(
        "kafka-leader-election --election-type unclean --topic {name} --partition {index} --bootstrap-server HOST:PORT"
    );
    let with_election = |text: String| Advice { text: format!("{text}: {elect}"), names_election: true };
    // The replicas that have all committed records.
    let complete = if in_sync.is_empty() { eligible.unwrap_or_default() } else { in_sync };
    match (complete.is_empty(), running.is_empty()) {
        (true, _) if down.is_empty() && eligible.is_none() => with_election(format!(
            "No replica is in sync. If `kafka-topics --describe` lists eligible leader replicas, wait for the \
             controller to elect one. Otherwise, elect {} and lose the records that it lacks",
            any_of(&running)
        )),
        (true, _) if down.is_empty() => with_election(format!(
            "No replica is known to have all records, as after a restore, so waiting does not help. To elect {} and \
             lose the records that it lacks",
            any_of(&running)
        )),
        (true, _) => with_election(format!(
            "No replica is in sync. First start {}, which may have the newest records. If the partition stays offline, \
             elect a running replica and lose the records that it lacks",
            any_of(&down)
        )),
        (false, _) if in_sync.is_empty() && complete.iter().any(|id| running.contains(id)) => without_election(
            "The controller is comparing the logs of the eligible leader replicas and will elect one automatically. \
             This usually takes seconds, but up to 5 minutes while a broker loads its logs. Start any replica that is \
             down. If the partition stays offline, check the active controller's log."
                .to_owned(),
        ),
        (false, _) if in_sync.iter().any(|id| running.contains(id)) => without_election(
            "An in-sync replica is running, so the active controller should elect it. If not, check that controller's log. On a \
             single node, the disk of the partition is offline: see `coreline disk list`."
                .to_owned(),
        ),
        (false, true) => {
            without_election(format!("It waits for {}, which has all records but is down or fenced.", any_of(complete)))
        }
        (false, false) => with_election(format!(
            "It waits for {}, which has all records but is down or fenced. If that is permanent, elect {} and lose the \
             records that it lacks",
            any_of(complete),
            any_of(&running)
        )),
    }
}

/// Returns `broker 1`, or `broker 1 or 2`.
fn any_of(brokers: &[i32]) -> String {
    format!("broker {}", brokers.iter().map(i32::to_string).collect::<Vec<_>>().join(" or "))
}

/// Returns true if brokers with these ids and hosts could hold more than one replica of a partition: they are not just the
/// cores of one node.
pub fn can_replicate<'a>(brokers: impl Iterator<Item = (i32, &'a str)>) -> bool {
    brokers.map(|(id, host)| (id % CORE_ID_STEP, host)).gather::<BTreeSet<_>>().len() > 1
}

/// What to do about topics with a single replica.
pub const FOR_SINGLE_REPLICA: &str = "If a broker's disk fails, its records are lost. Add replicas with `coreline topic \
    alter TOPIC --replication-factor N`.";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_fits_the_state_of_the_partition() {
        // Leader, replicas, ISR, ELR; the beginning of the advice, and whether it has the command. Brokers 1 and 2 are active.
        type Ids = &'static [i32];
        type Row = (i32, Ids, Ids, Option<Ids>, &'static str, bool);
        let table: [Row; 11] = [
            (1, &[1], &[1], None, "Broker 1 is the leader, but", false),
            (-1, &[2], &[], Some(&[]), "No replica is known to have all records, as after a restore", true),
            (-1, &[1, 2], &[], Some(&[1, 2]), "The controller is comparing the logs", false),
            (-1, &[1, 3], &[], Some(&[1, 3]), "The controller is comparing the logs", false),
            (-1, &[3, 4], &[], Some(&[3, 4]), "It waits for broker 3 or 4,", false),
            (-1, &[3, 4, 1], &[], Some(&[3, 4]), "It waits for broker 3 or 4,", true),
            (-1, &[1, 2], &[], None, "No replica is in sync. If `kafka-topics --describe` lists", true),
            (-1, &[3, 1, 4], &[], Some(&[]), "No replica is in sync. First start broker 3 or 4,", true),
            (-1, &[3], &[3], None, "It waits for broker 3,", false),
            (-1, &[3, 1], &[3], None, "It waits for broker 3,", true),
            (-1, &[3, 1], &[1], None, "An in-sync replica is running", false),
        ];
        for (leader, replicas, isr, eligible, beginning, elects) in table {
            let (leaders, replicas, in_sync) = (vec![leader], vec![replicas.to_vec()], vec![isr.to_vec()]);
            let topic = Topic { leaders, replicas, in_sync, ..Topic::default() };
            let Advice { text: advice, names_election } =
                for_offline(&("t".to_owned(), 0), &topic, eligible, |id| id <= 2);
            assert!(advice.starts_with(beginning), "{topic:?}: {advice}");
            assert_eq!(advice.contains("--election-type unclean --topic t --partition 0"), elects, "{advice}");
            assert_eq!(names_election, elects, "{advice}");
        }
    }

    #[test]
    fn the_cores_of_one_node_cannot_replicate() {
        assert!(!can_replicate([(1, "a"), (1001, "a"), (2001, "a")].into_iter()));
        assert!(can_replicate([(1, "a"), (2, "a")].into_iter()) && can_replicate([(1, "a"), (1001, "b")].into_iter()));
    }
}
