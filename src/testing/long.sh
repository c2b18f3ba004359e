# shellcheck shell=bash
# The parts of `scripts/test --long`: every model, simulation and client for longer than a change can wait. scripts/test sources
# this file. Each function part_NAME is a part, which needs no other one. With its builds it must take at most 3 hours on 2 cores,
# because the nightly workflow runs it as a job, and GitHub ends a job after 6 hours.

# Parts that would take longer are cut into so many slices: NAME-1, NAME-2 and so on. Their function gets `slice` (from 0) and `slices`.
declare -A slices_of=([sim]=4 [sim-cluster]=2 [sim-replicas]=8 [sim-balancer]=2 [sim-bucket]=2 [sim-jbod]=4 [fuzz]=3)

part_documents() { documents; }

part_cluster() {
  step "three real nodes, while links and nodes fail"
  scripts/tests/cluster 120
}

part_disks() {
  step "real nodes with several disks, while one fails"
  scripts/tests/disks
}

part_cases() {
  step "ordinary mistakes of operators and clients, on real nodes"
  scripts/tests/cases
}

part_cases-s3() {
  step "the mistakes that concern a bucket, on SeaweedFS"
  STORE=s3 scripts/tests/cases bucket/
}

part_overload() {
  step "changes of leaders during 30 minutes of overload"
  MINUTES=30 scripts/tests/cases leaders_under_overload
}

part_balance() {
  step "the balancer on real nodes"
  scripts/tests/balance
}

part_all-features() {
  step "an hour on real nodes with all features on"
  scripts/tests/cluster all-features --minutes 60
}

part_mirror() {
  step "mirrors with failovers, from Coreline, from an old Kafka, reversed, and with each kind of authentication"
  scripts/tests/mirror failover coreline reverse old secure logins applications
  CORELINE_SEEDS=60 cargo test -q --test simulation again_and_again
}

part_restore() {
  step "the restore drill on SeaweedFS, and to other numbers of nodes"
  scripts/tests/restore --long
}

part_tier() {
  step "tiered storage on SeaweedFS and 2 emulators, beside Kafka, and 10,000 seeds of its simulation"
  scripts/tests/tier --long
  CORELINE_TIER_SEEDS=0..10000 cargo test -q -p coreline-tiering no_fault
}

part_kubernetes() {
  step "the Helm chart and the Compose file"
  scripts/tests/kubernetes
}

part_packages() { packages; }

part_workflows() {
  step "the workflows for GitHub"
  [ -x target/actionlint/bin/actionlint ] || micromamba create -q -y -p "$PWD/target/actionlint" -c conda-forge actionlint=1.7.12
  target/actionlint/bin/actionlint
}

part_hot-functions() {
  step "the list of hot functions still fits the code"
  scripts/packaging/hot-functions --check
}

model() { cargo test -q --config .cargo/optimized.toml --lib -- "$@"; }

part_properties() {
  step "unit tests, with 2,000 cases of each property"
  PROPTEST_CASES=2000 model
  PROPTEST_CASES=2000 cargo test -q --lib -p coreline-io -p coreline-shards -p coreline-bench
}

part_histories() {
  step "models of the transaction coordinator, of committed offsets and of replicas: 100,000 histories"
  PROPTEST_CASES=100000 model every_transaction_ends_in_the_same_way_everywhere offsets_always_match_the_log \
    every_possible_leader_has_what_was_acknowledged no_news_is_lost
}

part_io() {
  step "the simulator, with the tests of all backends: 500 seeds"
  CORELINE_SEEDS=500 cargo test -q -p coreline-io --test sim
  step "TLS with a peer that leaves everything to rustls: 2,000 seeds"
  CORELINE_SEEDS=2000 model tls::tests::with_rustls
}

part_compaction() {
  step "compaction beside a model: 10,000 seeds"
  CORELINE_SEEDS=10000 model tests::compaction_rounds
}

part_groups-and-quorum() {
  step "groups and the quorum beside their models: 5,000 seeds"
  CORELINE_SEEDS=5000 model simulated_groups_keep_their_invariants answered_changes_survive_any_crash \
    three_and_five_voters_agree_despite_faults changes_of_the_voters_lose_nothing
}

part_log() {
  step "the log under crashes and failing disks: 2,000 seeds"
  CORELINE_SEEDS=2000 model tests::simulation tests::txn_simulation tests::compaction:: tests::moves \
    tests::replica_simulation tests::txn_compaction
  step "disks without room for one kind of file, and damaged indexes: 200 seeds"
  CORELINE_SEEDS=200 model tests::faults::the_disk_fills_up tests::sealed_indexes
}

part_metadata() {
  step "the metadata of simulated clusters: 1,000 seeds"
  CORELINE_SEEDS=1000 model controller::tests::cluster
}

simulate() { # simulate SEEDS WHAT: this slice of the seeds from 0 on
  local first=$(($1 * slice / slices)) end=$(($1 * (slice + 1) / slices))
  step "simulation of $2: seeds $first to $((end - 1))"
  CORELINE_FIRST_SEED=$first scripts/tests/sim $((end - first))
}

part_sim() { simulate 20000 "the whole broker"; }
part_sim-cluster() { CORELINE_BIAS=cluster simulate 5000 clusters; }
part_sim-replicas() { CORELINE_BIAS=replicas simulate 20000 "clusters with three replicas of each partition"; }
part_sim-balancer() { CORELINE_BIAS=balancer simulate 5000 "clusters with the balancer"; }
part_sim-bucket() { CORELINE_BIAS=bucket simulate 5000 "tiering and backups"; }
part_sim-features() { CORELINE_BIAS=replicas,operator,queue,mirrors,bucket simulate 1000 "an operator, a queue, mirrors, tiering and backups"; }
part_sim-jbod() { CORELINE_BIAS=jbod simulate 10000 "nodes with several disks"; }

scenario() { cargo test -q --config .cargo/optimized.toml --no-default-features -p coreline --test simulation "$@"; }

part_sim-stalls() {
  step "how soon writes resume after random stalls: 1,000 seeds"
  CORELINE_SEEDS=1000 scenario random_stalls
}

part_sim-large() {
  step "simulation of 50 brokers with 32 cores each and 100,000 partitions, in 9 GiB of memory"
  CORELINE_BROKERS=50 CORELINE_CORES=32 CORELINE_PARTITIONS=100000 scenario large_cluster -- --nocapture
}

part_shards() {
  step "a node with 2, 16 and 64 shards"
  scripts/bench/shards
}

part_getting-started() {
  step "the commands and programs of the tutorial"
  scripts/tests/getting-started
}

part_recipes() {
  step "the recipes of the manual: Iceberg, Debezium, Spring Boot and Flink"
  scripts/tests/recipes
}

part_fixtures() {
  step "the wheel and the JUnit extension, installed, with sample suites in four languages"
  scripts/tests/fixtures
}

part_kafka-gaps() {
  step "what Kafka has and Coreline lacks"
  scripts/tests/kafka-gaps --check
}

part_clients() {
  step "all real clients"
  scripts/tests/conformance
}

part_clients-cluster() {
  step "all real clients and the loss of nodes, on clusters of three"
  CLUSTER=3 scripts/tests/conformance
}

part_clients-secure() {
  step "all real clients with TLS, SCRAM and ACLs"
  SECURE=1 scripts/tests/conformance
}

part_clients-secure-cluster() {
  step "all real clients with TLS, SCRAM and ACLs, on clusters of three"
  SECURE=1 CLUSTER=3 scripts/tests/conformance
}

part_kerberos() {
  step "Kerberos, with a server of its own"
  scripts/tests/conformance kerberos
}

part_serializers() {
  step "serializers in three languages, protoc and Apache Avro"
  scripts/tests/serializers
}

part_proxy() {
  step "the REST proxy: generated requests, a cluster, and 20 kills"
  scripts/tests/http-proxy --long
}

part_browser() {
  step "the console in a real browser, each width in both colours"
  scripts/tests/browser --long
}

part_manual() {
  step "the manual as a node serves it, and an operator's questions in its search"
  scripts/tests/browser manual
}

part_bench() {
  benchmarks_on coreline kafka
  step "a small run of the benchmark of clusters"
  scripts/bench/cluster --quick
  scripts/bench/cluster --headline --quick
}

part_flushes() {
  step "flushes and bytes that reach a device under ext4 and XFS"
  scripts/bench/flushes
}

part_sites() {
  step "three sites with a delay between them, of which one is lost under transactions"
  scripts/bench/sites --quick
}

part_rolling() {
  step "Streams and Connect, while nodes restart one after the other"
  scripts/tests/rolling
}

part_kills() {
  step "kills"
  scripts/tests/kill 100
  scripts/tests/streams-kill 20
  GROUP_PROTOCOL=streams scripts/tests/streams-kill 9
}

part_fuzz() {
  step "fuzzing, ten minutes a target"
  SLICE=$slice SLICES=$slices scripts/tests/fuzz 600
}

long_parts() { # prints the names of all parts, in the order of this file
  local name
  while read -r name; do
    if [ -n "${slices_of[$name]:-}" ]; then seq -f "$name-%g" "${slices_of[$name]}"; else echo "$name"; fi
  done < <(sed -n 's/^part_\([a-z0-9-]*\)().*/\1/p' "${BASH_SOURCE[0]}")
}

run_part() {
  local name=$1 slice=0 slices=1
  if ! declare -F "part_$name" > /dev/null; then
    name=${1%-*} slice=$((${1##*-} - 1))
    slices=${slices_of[$name]}
  fi
  "part_$name"
}

long() { # long [--list | PART…]
  local known chosen=() results=() name began status result failed=0
  known=$(long_parts)
  [ "$*" != --list ] || { echo "$known"; exit; }
  [ $# -gt 0 ] || mapfile -t chosen <<< "$known"
  for name; do
    if grep -qxF -- "$name" <<< "$known"; then
      chosen+=("$name")
    elif [ -n "${slices_of[${name:-none}]:-}" ]; then
      mapfile -t -O ${#chosen[@]} chosen < <(seq -f "$name-%g" "${slices_of[$name]}")
    else
      echo "scripts/test --long has no part '$name': scripts/test --long --list prints their names" >&2
      exit 2
    fi
  done
  # Without this, Ctrl-C would only fail a part that handles the signal, and the next part would start.
  trap 'exit 130' INT
  for name in "${chosen[@]}"; do
    began=$SECONDS
    # Not in a condition: there, bash would ignore all failures but that of the part's last command.
    set +e
    (set -e; run_part "$name")
    status=$?
    set -e
    result=passed
    [ "$status" = 0 ] || result="FAILED ($status)" failed=$((failed + 1))
    results+=("$name" "$result" "$(TZ=UTC printf '%(%T)T' $((SECONDS - began)))")
  done
  step "results"
  printf '%-24s %-14s %s\n' part result duration "${results[@]}"
  [ "$failed" = 0 ] || { echo "$failed of ${#chosen[@]} parts failed" >&2; exit 1; }
}
