"""Site a is lost under transactions, and returns with its disks."""

import time
from dataclasses import dataclass

from harness.nodes import until, wait_for
from bench.sites.outcomes import Damage, latency, longest_pause
from bench.sites.sites import SITE_OF, nodes_in
from bench.sites.systems import System
from bench.sites.transactions import PRODUCERS, Load, read_committed

LOST = "a"
# With one replica in each site, and leaders in all of them.
SPREAD = [[1, 3, 4], [2, 4, 3], [3, 1, 4], [4, 2, 3]]
# With 2 replicas in the site that is lost: these alone satisfy min.insync.replicas.
LOPSIDED = [[1, 2, 3], [2, 1, 3]]
# Longer than the election of a controller and broker.session.timeout.ms together.
FAILOVER_S = 15


@dataclass(frozen=True)
class Result:
    rows: dict[str, str]
    damage: Damage


def spread(system: System, warmup: float, seconds: float) -> Result:
    """The other sites have all records, and can go on."""
    return _lose_site(system, "spread", SPREAD, warmup, seconds, cut_first=None)


def lopsided(system: System, seconds: float) -> Result:
    """The only other site with replicas is cut off first, until it has left the ISR. It returns at the moment of the loss."""
    return _lose_site(system, "lopsided", LOPSIDED, 0, seconds / 2, cut_first="b")


def _lose_site(system: System, topic: str, replicas: list[list[int]], warmup: float, seconds: float, cut_first: str | None) -> Result:
    system.create_topic(topic, replicas)
    rows: dict[str, str] = {}
    with Load(system.client, topic, len(replicas)) as load:
        until("all producers commit", lambda: load.have_all_committed(since=0))
        time.sleep(max(warmup, seconds))
        failed = time.monotonic()
        if cut_first:
            system.sites.cut_off(cut_first)
            wait_for(lambda: {SITE_OF[node] for node in system.in_sync(topic)} == {LOST}, FAILOVER_S)
            # Coordinators in that site must move before all producers can go on.
            shrunk = time.monotonic()
            wait_for(lambda: load.have_all_committed(since=shrunk), 1.5 * seconds)
            rows[f"p50 / p99 while site {cut_first} is cut off (commits)"] = latency(load.transactions, failed, time.monotonic())
        system.sites.cut_off(LOST)
        system.kill(*nodes_in(LOST))
        lost = time.monotonic()
        rows["new leaders"] = _await_leaders(system, topic)
        if not cut_first:
            time.sleep(seconds)
        system.sites.cut_off()
        system.spawn(*nodes_in(LOST))
        returned = time.monotonic()
        until("all replicas are in sync again", system.is_in_sync)
        whole = time.monotonic()
        until("all producers commit again", lambda: load.have_all_committed(since=whole))
        time.sleep(seconds)
        ended = time.monotonic()
    periods = {"before": (failed - seconds, failed), "during the loss": (lost, returned), "during the return": (returned, whole), "after": (whole, ended)}
    rows |= {f"p50 / p99 {name} (commits)": latency(load.transactions, *period) for name, period in periods.items()}
    damage = _count_damage(system, load, topic, len(replicas))
    rows |= {
        "longest pause of a producer": f"{longest_pause(load.transactions, PRODUCERS, failed, ended):.1f} s",
        "from the return until all replicas are in sync": f"{whole - returned:.1f} s",
        "committed records": f"{damage.committed:,}",
        "lost records": f"{damage.lost:,}",
        "duplicated records": f"{damage.duplicated:,}",
        "aborted records that are visible": f"{damage.aborted_but_visible:,}",
    }
    return Result(rows, damage)


def _await_leaders(system: System, topic: str) -> str:
    """Waits for leaders in the other sites. If there are none, it does what an operator must do who cannot wait for the site."""
    begun = time.monotonic()

    def have_leaders() -> bool:
        leaders = system.leaders(topic)
        return bool(leaders) and all(SITE_OF.get(leader, LOST) != LOST for leader in leaders)

    def elect() -> bool:
        system.elect_uncleanly(through=nodes_in("c")[0])
        return have_leaders()

    def is_decided() -> bool:
        leaders = system.leaders(topic)
        return bool(leaders) and all(SITE_OF.get(leader) != LOST for leader in leaders)

    until("the controller has given up the lost leaders", is_decided)
    # A replica that has just returned gets a moment in which it can still be elected cleanly.
    if wait_for(have_leaders, FAILOVER_S / 3):
        return f"after {time.monotonic() - begun:.1f} s"
    until("the unclean elections succeed", elect, pause=0.5)
    return "only by unclean election"


def _count_damage(system: System, load: Load, topic: str, partitions: int) -> Damage:
    damage = Damage.of(load.transactions, read_committed(system.client, topic, partitions))
    if damage.lost:
        # The markers of the last transactions are written after their commits are acknowledged.
        time.sleep(2)
        damage = Damage.of(load.transactions, read_committed(system.client, topic, partitions))
    return damage
