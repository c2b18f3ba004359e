//! What `coreline status` says about racks: what happens if one is lost, and which settings about racks are not met.

use crate::table::joined;
use coreline_client::in_words::{counted, not_found};
use coreline_client::status::Status;
use coreline_connection::ConnectOptions;
use coreline_formats::cold::Order;
use coreline_formats::protocol::describe_racks::{self, DescribeRacksResponse, PartitionSet, RackRow};
use coreline_formats::{Error, failure};
use serde_json::{Value, json};

/// The short text names this number of racks, and of partitions in each line.
pub(super) const NAMED_MAX: usize = 5;

/// What becomes of the controller quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Quorum {
    Survives,
    IsLost,
    /// It depends on where the voters without a known rack are.
    Unknown,
}

/// The racks of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RackReport {
    found: DescribeRacksResponse,
    /// The nodes that do not respond.
    silent: Vec<i32>,
    /// The rack that is to be shown in detail.
    chosen: Option<String>,
}

impl RackReport {
    /// Asks a broker. With `in_full`, or for a `chosen` rack, it names all partitions. `None` if there is nobody to ask:
    /// brokers are down, or not Coreline's.
    pub(crate) fn gather(
        status: &Status,
        options: ConnectOptions,
        chosen: Option<&str>,
        in_full: bool,
    ) -> Option<Result<Self, Error>> {
        let able = status.brokers.iter().filter(|broker| broker.version.is_some() && !broker.is_fenced);
        // The metadata of a broker with a problem may be old.
        let broker = able.min_by_key(|broker| broker.problem.is_some())?;
        let named_max = if in_full || chosen.is_some() { describe_racks::NAMED_MAX } else { NAMED_MAX as i32 };
        let quorum = status.controllers.as_ref().and_then(|quorum| quorum.as_ref().ok());
        let silent = quorum.iter().flat_map(|quorum| quorum.voters.iter().filter(|voter| quorum.is_silent(voter)));
        // Without an active controller, the quorum tells nothing about its voters.
        let down = status.brokers.iter().filter(|broker| !broker.responds).map(|broker| broker.id);
        let (silent, chosen) = (silent.map(|voter| voter.id).chain(down).collect(), chosen.map(str::to_owned));
        Some(super::describe(&broker.address, options, named_max).map(|found| Self { found, silent, chosen }))
    }

    /// Checks that the chosen rack exists.
    pub(crate) fn check_chosen(&self) -> Result<(), Error> {
        let Some(name) = self.chosen.as_ref().filter(|_| self.shown().next().is_none()) else { return Ok(()) };
        let known: Vec<&str> = self.found.racks.iter().map(|rack| rack.name.as_str()).collect();
        let known = if known.is_empty() {
            "no broker has broker.rack".into()
        } else {
            format!("the racks are {}", known.join(", "))
        };
        Err(failure!("{}: {known}", not_found("rack", name)))
    }

    /// Returns false if the replicas of a partition cannot meet its `min.insync.racks`. A lowered minimum is no problem
    /// here: scripts wait for a healthy cluster before they restore it.
    pub(crate) const fn is_healthy(&self) -> bool {
        self.found.in_too_few_racks.count == 0
    }

    fn shown(&self) -> impl Iterator<Item = &RackRow> {
        self.found.racks.iter().filter(|rack| self.chosen.as_ref().is_none_or(|name| *name == rack.name))
    }

    fn quorum_without(&self, lost: &RackRow) -> Quorum {
        let DescribeRacksResponse { racks, voters_in_unknown_racks: unknown, .. } = &self.found;
        let running = |voters: &[i32]| voters.iter().filter(|id| !self.silent.contains(id)).count();
        let all = racks.iter().map(|rack| rack.voters.len()).sum::<usize>() + unknown.len();
        let certain: usize = racks.iter().filter(|rack| rack.name != lost.name).map(|rack| running(&rack.voters)).sum();
        match (2 * certain > all, 2 * (certain + running(unknown)) > all) {
            (true, _) => Quorum::Survives,
            (false, true) => Quorum::Unknown,
            (false, false) => Quorum::IsLost,
        }
    }

    fn loss_in_words(&self, rack: &RackRow) -> String {
        let losses = [(&rack.lose_records, "records"), (&rack.lose_writes, "writes")].into_iter();
        let losses = losses.filter(|(set, _)| set.count > 0).map(|(set, what)| {
            format!("{} {} {what}", counted(set.count, "partition"), if set.count == 1 { "loses" } else { "lose" })
        });
        let (losses, quorum) = (losses.collect::<Vec<_>>().join(", "), self.quorum_without(rack));
        let losses = match quorum {
            _ if !losses.is_empty() => &losses,
            Quorum::IsLost => "no partition loses records",
            Quorum::Survives | Quorum::Unknown => "no partition loses records or writes",
        };
        let quorum = match quorum {
            Quorum::Survives => "the quorum survives",
            Quorum::IsLost => "the quorum is lost, so all partitions with a replica there stop",
            Quorum::Unknown => "the quorum depends on the controllers in unknown racks",
        };
        format!("if {} is lost ({}): {losses}; {quorum}", rack.name, nodes("broker", &rack.brokers))
    }

    /// Returns the lines for `coreline status`; none for a cluster that does not use racks.
    pub(crate) fn lines(&self) -> Vec<String> {
        let (found, mut lines) = (&self.found, Vec::new());
        if found.racks.len() > 1 || self.chosen.is_some() {
            let mut racks: Vec<&RackRow> = self.shown().collect();
            if racks.len() > NAMED_MAX {
                racks.order_by_key(|rack| {
                    (
                        rack.lose_records.count == 0,
                        self.quorum_without(rack) != Quorum::IsLost,
                        rack.lose_writes.count == 0,
                    )
                });
            }
            lines.extend(racks.iter().take(NAMED_MAX).map(|rack| self.loss_in_words(rack)));
            lines.extend((racks.len() > NAMED_MAX).then(|| format!("and {} more", racks.len() - NAMED_MAX)));
            if self.chosen.is_some() {
                lines.extend(racks.iter().flat_map(|rack| details(rack)));
            } else if racks.iter().any(|rack| rack.lose_records.count + rack.lose_writes.count > 0) {
                lines.push("  'coreline status --rack NAME' lists these partitions.".to_owned());
            }
            let unknown = &found.voters_in_unknown_racks;
            lines.extend((!unknown.is_empty()).then(|| format!("in unknown racks: {}", nodes("controller", unknown))));
        }
        if found.lowered_to > 0 {
            lines.push(format!("min.insync.racks is lowered to {} for all topics", found.lowered_to));
            lines.push("  When all racks are back and in sync, run: coreline rack restore".to_owned());
        }
        let mut add = |what: &str, set: &PartitionSet, advice: &str| {
            if set.count > 0 {
                lines.push(format!("{} {what}: {}", counted(set.count, "partition"), listed(set, NAMED_MAX)));
                lines.push(format!("  {advice}"));
            }
        };
        let spread =
            "Run 'coreline cluster balance', raise the replication factor, or lower min.insync.racks for the topic.";
        add("with replicas in fewer racks than min.insync.racks", &found.in_too_few_racks, spread);
        let lower =
            "Writes with acks=all are refused. If a site is down, 'coreline rack lower' accepts them in fewer racks.";
        add("in sync in fewer racks than min.insync.racks", &found.refusing, lower);
        for (name, set) in &found.unknown_leader_racks {
            add(
                &format!("with the preferred rack {name}, which no broker is in"),
                set,
                "Correct coreline.leader.racks.",
            );
        }
        let (balance, wait) =
            ("Run 'coreline cluster balance'.", "Leadership returns when a replica there is in sync and healthy.");
        add("without a replica in the preferred rack", &found.placed_elsewhere, balance);
        add("led outside the preferred rack", &found.led_elsewhere, wait);
        lines
    }

    /// Returns the object for `coreline status --json`.
    pub(crate) fn to_json(&self) -> Value {
        let found = &self.found;
        let rack = |rack: &RackRow| {
            let quorum = self.quorum_without(rack);
            json!({ "rack": rack.name, "brokers": rack.brokers, "voters": rack.voters, "leaders": rack.leaders,
                "quorum_survives": (quorum != Quorum::Unknown).then_some(quorum == Quorum::Survives),
                "lose_records": set_to_json(&rack.lose_records), "lose_writes": set_to_json(&rack.lose_writes) })
        };
        let unknown = |(name, set): &(String, PartitionSet)| json!({ "rack": name, "preferred_by": set_to_json(set) });
        json!({
            "if_lost": self.shown().map(rack).collect::<Vec<_>>(),
            "voters_in_unknown_racks": found.voters_in_unknown_racks,
            "lowered_to": Some(found.lowered_to).filter(|cap| *cap > 0),
            "placed_in_too_few_racks": set_to_json(&found.in_too_few_racks),
            "in_sync_in_too_few_racks": set_to_json(&found.short_of_racks),
            "unknown_preferred_racks": found.unknown_leader_racks.iter().map(unknown).collect::<Vec<_>>(),
            "placed_outside_preferred_rack": set_to_json(&found.placed_elsewhere),
            "led_outside_preferred_rack": set_to_json(&found.led_elsewhere),
        })
    }
}

/// Returns the lines that `--rack` adds.
fn details(rack: &RackRow) -> Vec<String> {
    let voters =
        if rack.voters.is_empty() { "no known controller".to_owned() } else { nodes("controller", &rack.voters) };
    let mut lines = vec![format!("  it leads {}, and has {voters}", counted(rack.leaders, "partition"))];
    let records =
        "lose records, and are offline: no replica in another rack is known to have all that were acknowledged";
    let writes = "lose writes with acks=all: too few replicas or racks remain in sync";
    for (what, set) in [(records, &rack.lose_records), (writes, &rack.lose_writes)] {
        lines.extend((set.count > 0).then(|| format!("  these {what}")));
        lines.extend(set.named.iter().map(|(topic, indexes)| format!("    {topic}: {}", joined(indexes, ", "))));
        let more = set.count - partitions(set).count() as i64;
        lines.extend((more > 0).then(|| format!("    and {more} more")));
    }
    lines
}

fn nodes(role: &str, ids: &[i32]) -> String {
    format!("{role}{} {}", if ids.len() == 1 { "" } else { "s" }, joined(ids, ", "))
}

fn partitions(set: &PartitionSet) -> impl Iterator<Item = (&str, i32)> {
    set.named.iter().flat_map(|(topic, indexes)| indexes.iter().map(move |index| (topic.as_str(), *index)))
}

/// Names up to `max` partitions, and counts the others.
pub(super) fn listed(set: &PartitionSet, max: usize) -> String {
    let names: Vec<String> = partitions(set).take(max).map(|(topic, index)| format!("{topic}-{index}")).collect();
    match set.count - names.len() as i64 {
        _ if names.is_empty() => "of topics that you may not describe".to_owned(),
        0 => names.join(", "),
        more => format!("{} and {more} more", names.join(", ")),
    }
}

pub(super) fn set_to_json(set: &PartitionSet) -> Value {
    let named: Vec<Value> =
        partitions(set).map(|(topic, index)| json!({ "topic": topic, "partition": index })).collect();
    json!({ "count": set.count, "partitions": named })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the racks a, b, … with these voters. The first has broker 1, the second broker 2, and so on.
    fn report(voters: &[&[i32]], unknown: &[i32], silent: &[i32]) -> RackReport {
        let rack = |((id, name), voters): ((i32, char), &&[i32])| RackRow {
            name: name.into(),
            brokers: vec![id],
            voters: voters.to_vec(),
            ..RackRow::default()
        };
        let racks = (1..).zip('a'..).zip(voters).map(rack).collect();
        let found = DescribeRacksResponse { racks, voters_in_unknown_racks: unknown.to_vec(), ..Default::default() };
        RackReport { found, silent: silent.to_vec(), chosen: None }
    }

    fn set(count: i64) -> PartitionSet {
        PartitionSet { count, named: vec![("t".into(), vec![0])] }
    }

    #[test]
    fn the_quorum_survives_only_with_most_voters_known_to_run_elsewhere() {
        use Quorum::{IsLost, Survives, Unknown};
        for (report, expected) in [
            (report(&[&[1], &[2], &[3]], &[], &[]), &[Survives, Survives, Survives][..]),
            (report(&[&[1], &[2], &[3]], &[], &[3]), &[IsLost, IsLost, Survives]),
            (report(&[&[1, 2], &[3]], &[], &[]), &[IsLost, Survives]),
            (report(&[&[1, 2], &[3, 4]], &[], &[]), &[IsLost, IsLost]),
            (report(&[&[1], &[2], &[]], &[9], &[]), &[Unknown, Unknown, Survives]),
            (report(&[&[1], &[2]], &[9], &[9]), &[IsLost, IsLost]),
        ] {
            let found: Vec<Quorum> = report.shown().map(|rack| report.quorum_without(rack)).collect();
            assert_eq!(found, expected, "{report:?}");
        }
    }

    #[test]
    fn each_rack_has_one_line_and_a_chosen_one_its_partitions() {
        assert_eq!(report(&[&[1]], &[], &[]).lines(), [""; 0]);
        let mut report = report(&[&[1, 2], &[3]], &[], &[]);
        (report.found.racks[1].lose_records, report.found.racks[1].lose_writes) = (set(1), set(3));
        let second =
            "if b is lost (broker 2): 1 partition loses records, 3 partitions lose writes; the quorum survives";
        let first = "if a is lost (broker 1): no partition loses records; the quorum is lost, so all partitions with a replica there stop";
        assert_eq!(report.lines()[..2], [first, second]);
        report.chosen = Some("b".into());
        let lines = report.lines();
        assert!(lines[0] == second && lines.ends_with(&["    t: 0".into(), "    and 2 more".into()]), "{lines:?}");
        let json = &report.to_json()["if_lost"][0];
        assert_eq!((&json["quorum_survives"], &json["lose_writes"]["count"]), (&true.into(), &3.into()));
        assert_eq!(report.check_chosen(), Ok(()));
        report.chosen = Some("x".into());
        assert!(report.check_chosen().is_err_and(|why| why.message().ends_with("the racks are a, b")));
    }

    #[test]
    fn settings_that_are_not_met_are_named() {
        let mut report = report(&[], &[], &[]);
        (report.found.lowered_to, report.found.unknown_leader_racks) = (1, vec![("x".into(), set(1))]);
        assert_eq!(report.lines()[0], "min.insync.racks is lowered to 1 for all topics");
        assert_eq!(report.lines()[2], "1 partition with the preferred rack x, which no broker is in: t-0");
        assert!(report.is_healthy() && report.to_json()["lowered_to"] == 1);
        report.found.in_too_few_racks = set(2);
        assert_eq!(
            report.lines()[2],
            "2 partitions with replicas in fewer racks than min.insync.racks: t-0 and 1 more"
        );
        assert!(!report.is_healthy());
    }
}
