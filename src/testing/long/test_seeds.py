"""The randomized Rust tests, with more cases than a change can wait for. Each run begins at new seeds."""

import random

import pytest

pytestmark = pytest.mark.computing
CARGO_TEST = ("cargo", "test", "-q", "--profile", "long")
SIMULATION_MINUTES = 4
BIASES = ["cluster", "replicas", "balancer", "bucket", "jbod", "replicas,operator,queue,mirrors,bucket"]


def first_seed():
    return random.SystemRandom().randrange(10**9)


def long(name, minutes, *values):
    return pytest.param(*values, id=name, marks=pytest.mark.long(minutes=minutes))


@pytest.mark.first
@pytest.mark.long(minutes=SIMULATION_MINUTES)
@pytest.mark.parametrize("turn", range(3))
@pytest.mark.parametrize("bias", [pytest.param(None, id="any"), *BIASES])
def test_simulation(programs, bias, turn):
    env = {"CORELINE_BIAS": bias, "CORELINE_FIRST_SEED": first_seed(), "CORELINE_SEEDS": 10**9, "CORELINE_SECONDS": 60 * SIMULATION_MINUTES}
    programs.run("cargo", "sim-long", env=env)


# The number is that of seeds, and of the cases of each property.
MODELS = [
    # With so many seeds, the simulation also fails if it has never reached a pair of features or a rare event.
    long("coverage", 30, "simulation", 2000, "seeds"),
    long("stalls", 5, "simulation", 1000, "random_stalls"),
    long("mirror-reversals", 3, "simulation", 60, "again_and_again"),
    long("transactions", 3, "coordinators", 100_000, "every_transaction_ends_in_the_same_way_everywhere"),
    long("offsets", 3, "coordinators", 100_000, "offsets_always_match_the_log"),
    long("groups", 3, "coordinators", 5000, "simulated_groups_keep_their_invariants"),
    long("controller-crashes", 3, "controller", 5000, "answered_changes_survive_any_crash"),
    long("leaders", 3, "cluster", 100_000, "every_possible_leader_has_what_was_acknowledged"),
    long("news", 3, "cluster", 100_000, "no_news_is_lost"),
    long("quorum", 5, "cluster", 5000, "three_and_five_voters_agree_despite_faults"),
    long("voters", 5, "cluster", 5000, "changes_of_the_voters_lose_nothing"),
    long("metadata", 10, "controller", 1000, "tests::cluster"),
    long("tls", 2, "node", 2000, "tls::tests::with_rustls"),
    long("tiering", 5, "tiering", 10_000, "no_fault"),
    long("compaction-rounds", 10, "store", 10_000, "tests::compaction_rounds"),
    *(
        long(f"log-{name}", 5, "store", 2000, f"tests::{name}::")
        for name in ("simulation", "txn_simulation", "compaction", "moves", "replica_simulation", "txn_compaction")
    ),
    long("full-disk", 2, "store", 200, "tests::faults::the_disk_fills_up"),
    long("indexes", 2, "store", 200, "tests::sealed_indexes"),
]


@pytest.mark.parametrize("package, count, word", MODELS)
def test_model(programs, package, count, word):
    env = {"CORELINE_FIRST_SEED": first_seed(), "CORELINE_SEEDS": count, "PROPTEST_CASES": count}
    said = programs.output(*CARGO_TEST, "-p", f"coreline-{package}", "--tests", "--", word, env=env)
    assert " 0 passed" not in said, f"no test is named {word}"


@pytest.mark.long(minutes=2)
def test_simulated_backend(programs):
    programs.run(*CARGO_TEST, "-p", "coreline-io", "--test", "sim", env={"CORELINE_FIRST_SEED": first_seed(), "CORELINE_SEEDS": 500})


@pytest.mark.long(minutes=10)
def test_properties(programs):
    programs.run(*CARGO_TEST, "--lib", env={"PROPTEST_CASES": 2000})


@pytest.mark.long(minutes=15)
def test_50_brokers_with_100000_partitions(programs):
    """It needs 9 GiB of memory."""
    env = {"CORELINE_BROKERS": 50, "CORELINE_CORES": 32, "CORELINE_PARTITIONS": 100_000}
    programs.run(*CARGO_TEST, "-p", "coreline-simulation", "large_cluster", env=env)
