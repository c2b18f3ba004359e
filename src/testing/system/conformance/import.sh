#!/usr/bin/env bash
# Imports the data directory of a Kafka that has topics of all kinds, and starts Coreline on the new one with the same
# server.properties: import.sh DATA_DIRECTORY PORT. The port after PORT is that of Kafka's controller.
# Fails if clients observe anything else than before, or cannot go on where they were.
# Environment: CORELINE_BIN, NODES, KAFKA_JARS, PYTHON (with confluent-kafka), and that of scripts/kafka.
set -euo pipefail
data=$1 port=$2
here=$(cd "$(dirname "$0")" && pwd)
export CORELINE_HOME=$data
theirs=$("$KAFKA" home 1) ours=$("$NODES" home 1)
clients() { "$PYTHON" -B "$here/import_state.py" "$1" "127.0.0.1:$port"; }
queue() { python3 -B "$here/import_share.py" "$1" "127.0.0.1:$port" "$KAFKA_JARS"; }
checksums() { (cd "$theirs/data" && find . -type f -exec sha256sum {} + | sort -k 2); }
import() { "$CORELINE_BIN" import "$theirs/data" --to "$ours/data" 2>&1; }

mkdir -p "$ours"
"$KAFKA" start "$port" log.cleaner.backoff.ms=500 group.initial.rebalance.delay.ms=0
trap '"$KAFKA" stop || true' EXIT
clients fill
queue fill
clients read > "$data/before"
! said=$(import) || { echo "Kafka runs, and was imported: $said"; exit 1; }
[[ $said = *'Kafka is running on this directory'* ]] || { echo "unexpected: $said"; exit 1; }
"$KAFKA" stop
trap - EXIT

checksums > "$data/checksums"
said=$(import) || { echo "$said"; exit 1; }
checksums | diff -u --label "Kafka's files" --label "after the import" "$data/checksums" -

trap '"$NODES" stop || true' EXIT
"$NODES" take-over "$theirs/server.properties"
clients read > "$data/after"
diff -u --label "clients of Kafka" --label "clients of Coreline" "$data/before" "$data/after"
clients go-on
queue go-on
"$NODES" stop
trap - EXIT
"$CORELINE_BIN" log verify "$ours/data"
echo "$(wc -l < "$data/before") observations, the same before and after; ${said%%$'\n'*}"
