"""Tests the plan of faults."""
import unittest
from signal import SIGKILL, SIGSTOP, SIGTERM

from harness.faults.faults import CUT, HUNG_MS, LINKS, NODES, PROCESSES, CoreFault, Fault, FileKind, HardwareFault, Harm, LinkFault, NodeFault, intact_node, plan, rounds

SEEDS = [str(seed) for seed in range(200)]
TWO_MINUTES = 120


def split(faults: list[Fault]) -> tuple[list[Fault], list[Fault], list[Fault]]:
    """Returns the faults of links, of processes and of hardware."""
    of = lambda kind: [fault for fault in faults if isinstance(fault.what, kind)]
    return of(LinkFault), of((NodeFault, CoreFault)), of(HardwareFault)


class PlanTests(unittest.TestCase):
    def test_a_seed_always_chooses_the_same_faults(self) -> None:
        plans = [plan(seed, TWO_MINUTES) for seed in SEEDS]
        self.assertEqual(plans, [plan(seed, TWO_MINUTES) for seed in SEEDS])
        self.assertEqual(len({tuple(faults) for faults in plans}), len(SEEDS), "each seed has its own")

    def test_a_longer_run_begins_with_the_same_faults(self) -> None:
        for seed in SEEDS:
            short = [fault for fault in plan(seed, TWO_MINUTES) if fault.ends < TWO_MINUTES]
            long = plan(seed, 2 * TWO_MINUTES)
            self.assertEqual(short, [fault for fault in long if fault.ends < TWO_MINUTES], seed)

    def test_faults_of_one_kind_never_overlap_and_are_over_in_the_end(self) -> None:
        for seed in SEEDS:
            for faults in split(plan(seed, TWO_MINUTES)):
                self.assertTrue(all(fault.begins < fault.ends <= TWO_MINUTES for fault in faults), seed)
                self.assertTrue(all(one.ends < other.begins for one, other in zip(faults, faults[1:])), seed)
                paused = [fault for fault in faults if isinstance(fault.what, NodeFault) and fault.what.how == SIGSTOP]
                self.assertTrue(all(fault.ends - fault.begins <= 30 for fault in paused), seed)

    def test_two_minutes_have_every_kind_of_fault(self) -> None:
        for seed in SEEDS:
            links, processes, hardware = split(plan(seed, TWO_MINUTES))
            found = {(fault.what.how, len(fault.what.nodes)) if isinstance(fault.what, NodeFault) else "core" for fault in processes}
            self.assertEqual(len(found), len(PROCESSES.longest), seed)
            kinds = {_kind(fault.what) for fault in links if isinstance(fault.what, LinkFault)}
            self.assertEqual(len(kinds), len(LINKS.longest), seed)
            disks = {(fault.what.slow_ms > 0, fault.what.slow_ms == HUNG_MS) for fault in hardware}
            self.assertEqual(disks, {(False, False), (True, False), (True, True)}, seed)
            self.assertTrue(any(fault.what.no_inodes for fault in hardware), seed)

    def test_without_netem_links_are_only_cut(self) -> None:
        for seed in SEEDS:
            links, processes, _ = split(plan(seed, TWO_MINUTES, netem=False))
            self.assertEqual({fault.what.how for fault in links}, {CUT})
            self.assertEqual(processes, split(plan(seed, TWO_MINUTES))[1], "the others stay the same")


class RoundTests(unittest.TestCase):
    def test_a_longer_run_begins_with_the_same_rounds(self) -> None:
        for seed in SEEDS[:20]:
            self.assertEqual(rounds(seed, 2 * TWO_MINUTES), rounds(seed, 3 * TWO_MINUTES + 1)[:2], seed)

    def test_a_round_damages_every_kind_of_file_and_four_rounds_do_so_in_every_way(self) -> None:
        for seed in SEEDS[:20]:
            planned = rounds(seed, 4 * TWO_MINUTES)
            self.assertEqual({fault.kind for fault in planned[0].files}, set(FileKind), seed)
            self.assertEqual(len({(fault.kind, fault.harm) for each in planned for fault in each.files}), len(FileKind) * len(Harm), seed)

    def test_files_are_damaged_on_a_stopped_node_that_has_no_single_replicas(self) -> None:
        ways = set()
        for seed in SEEDS:
            for fault in rounds(seed, TWO_MINUTES)[0].files:
                self.assertIn(fault.node, set(fault.stopped) - {intact_node(seed)}, seed)
                ways.add((fault.node, len(fault.stopped), fault.how))
        self.assertEqual(ways, {(node, stopped, how) for node in NODES for stopped in (1, 3) for how in (SIGKILL, SIGTERM)})


def _kind(what: LinkFault) -> tuple[str, int]:
    return what.how.split()[0], len(what.links)


if __name__ == "__main__":
    unittest.main()
