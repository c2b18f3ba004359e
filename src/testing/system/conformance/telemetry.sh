#!/usr/bin/env bash
# Has real clients push their metrics to a broker that forwards them: telemetry.sh DATA_DIRECTORY PORT. It also uses the two ports
# after PORT. Kafka needs a plugin for this, so there is nothing to compare with: telemetry.py says what it expects.
# Environment: CORELINE_BIN, NODES, PYTHON (with confluent-kafka and opentelemetry-proto), and that of scripts/kafka.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
export CORELINE_HOME=$1 CLUSTER=1 PROTOCOL=PLAINTEXT
trap '"$NODES" stop' EXIT
"$NODES" start "$2" "coreline.http.listener=127.0.0.1:$(($2 + 1))" \
  "coreline.telemetry.otlp.endpoint=http://127.0.0.1:$(($2 + 2))/v1/metrics" "coreline.telemetry.otlp.authorization=Bearer letmein"
"$KAFKA" with-tools "$PYTHON" -B "$here/telemetry.py" "$2"
