#!/usr/bin/env bash
# Runs the clients of schema registries against a broker and against `coreline registry` beside it, then against two of the latter
# beside Kafka: registry.sh DATA_DIRECTORY PORT. It also uses the three ports after PORT. There is no other registry to compare
# with: registry.py says what it expects.
# Environment: CORELINE_BIN, NODES, PYTHON (with confluent-kafka and its serializers), and that of scripts/kafka.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
export CORELINE_HOME=$1 CLUSTER=1 PROTOCOL=PLAINTEXT
broker=127.0.0.1:$2 first=127.0.0.1:$(($2 + 2)) second=127.0.0.1:$(($2 + 3)) # Kafka's controller has the port between them
registries=()

begin_registry() { # begin_registry ADDRESS: beside the broker; returns when it answers
  local own=$CORELINE_HOME/registry-${1##*:}
  rm -f "$own.ready"
  "$CORELINE_BIN" registry --bootstrap-server "$broker" --listener "http://$1" > "$own.ready" 2> "$own.log" &
  registries+=($!)
  for _ in $(seq 600); do
    [ ! -s "$own.ready" ] || return 0
    kill -0 "${registries[-1]}" 2> /dev/null || break
    sleep 0.05
  done
  cat "$own.log" >&2
  return 1
}

end_registries() { # fails if one does not end well
  local pid
  for pid in "${registries[@]}"; do kill -TERM "$pid"; wait "$pid"; done
  registries=()
}

cleanup() {
  [ ${#registries[@]} = 0 ] || kill "${registries[@]}" 2> /dev/null || true
  "$NODES" stop || true
  "$KAFKA" stop || true
}
trap cleanup EXIT

"$NODES" start "$2" "coreline.http.listener=$first" group.initial.rebalance.delay.ms=0
begin_registry "$second"
"$PYTHON" -B "$here/registry.py" "$broker" "http://$first" "http://$second"
end_registries
"$NODES" stop

"$KAFKA" start "$2" group.initial.rebalance.delay.ms=0
begin_registry "$first"
begin_registry "$second"
"$PYTHON" -B "$here/registry.py" "$broker" "http://$first" "http://$second" kafka
end_registries
"$KAFKA" stop
trap - EXIT
