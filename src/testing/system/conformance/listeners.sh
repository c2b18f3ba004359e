#!/usr/bin/env bash
# Starts Kafka with two listeners for clients, and then Coreline with the same server.properties on the same ports:
# listeners.sh DATA_DIRECTORY PORT. It also uses the two ports after PORT.
# Fails if the clients of a listener are not told the same by both. Environment: CORELINE_BIN, NODES, and that of scripts/kafka.
set -euo pipefail
outside=$2 inside=$(($2 + 2)) # the port between them is that of Kafka's controller
export CORELINE_HOME=$1

told() {
  for port in "$outside" "$inside"; do
    kcat -L -b "127.0.0.1:$port" -m 20 | sed -nE 's/^ *broker ([0-9]+) at ([^ ]+).*/\1 \2/p'
  done
}

"$KAFKA" start "$outside" \
  "listeners=OUTSIDE://127.0.0.1:$outside,CONTROLLER://127.0.0.1:$((outside + 1)),INSIDE://127.0.0.1:$inside" \
  "advertised.listeners=OUTSIDE://localhost:$outside,INSIDE://127.0.0.1:$inside" \
  listener.security.protocol.map=OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT,INSIDE:PLAINTEXT inter.broker.listener.name=INSIDE
trap '"$KAFKA" stop || true' EXIT
theirs=$(told)
"$KAFKA" stop

trap '"$NODES" stop || true' EXIT
"$NODES" take-over "$("$KAFKA" home 1)/server.properties"
ours=$(told)
"$NODES" stop
trap - EXIT

diff -u --label "clients of Kafka are told" --label "clients of Coreline are told" <(echo "$theirs") <(echo "$ours")
[ "$(wc -l <<< "$ours")" = 2 ] || { echo "expected an address for each listener: $ours"; exit 1; }
echo "both tell the clients of two listeners: ${ours//$'\n'/, }"
