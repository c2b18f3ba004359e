#!/usr/bin/env bash
# Compares the output of Kafka's dump-log and of ours for the files of a node that was stopped cleanly. Then checks all
# files with `coreline log verify`.
# files.sh DATA_DIRECTORY
# Environment: KAFKA (path of scripts/kafka), CORELINE_BIN, WORK (directory for the outputs).
set -euo pipefail
data=$1
export LC_ALL=C.UTF-8
mapfile -t files < <(find "$data" -path '*-[0-9]*/*' ! -path '*__cluster_metadata*' ! -path '*-delete/*' -size +0 \
  \( -name '*.log' -o -name '*.index' -o -name '*.timeindex' -o -name '*.snapshot' \) | sort)
[ ${#files[@]} -gt 0 ] || { echo "no file of a partition below $data"; exit 1; }
"$KAFKA" tool dump-log --deep-iteration --files "$(IFS=,; echo "${files[*]}")" > "$WORK/dump-log.kafka.out" 2> "$WORK/dump-log.kafka.err" || {
  echo "Kafka's dump-log ended with an error:"; tail -5 "$WORK/dump-log.kafka.err"; exit 1; }
"$CORELINE_BIN" log dump --deep-iteration "${files[@]}" > "$WORK/dump-log.coreline.out"
diff -u --label "Kafka's dump-log" --label "coreline log dump" "$WORK/dump-log.kafka.out" "$WORK/dump-log.coreline.out" | head -40
cmp -s "$WORK/dump-log.kafka.out" "$WORK/dump-log.coreline.out" || exit 1
valid=$(grep -c 'isvalid: true' "$WORK/dump-log.kafka.out")
if grep -iE 'isvalid: false|invalid bytes' "$WORK/dump-log.kafka.out" || grep -iE 'exception|corrupt|mismatch|not found|out of order' "$WORK/dump-log.kafka.err"; then
  exit 1
fi
# decoded DECODER TOPIC: the records of an internal topic, as both print them.
decoded() {
  local segments
  mapfile -t segments < <(printf '%s\n' "${files[@]}" | grep -E "/$2-[0-9]+/[0-9]+\.log$")
  [ ${#segments[@]} -gt 0 ] || return 0
  "$KAFKA" tool dump-log "--$1" --files "$(IFS=,; echo "${segments[*]}")" > "$WORK/$1.kafka.out" 2> "$WORK/$1.kafka.err"
  # Kafka 4.4 prints the name of a transaction's state. Coreline keeps the number, for the scripts that read it.
  local state number=0
  for state in Empty Ongoing PrepareCommit PrepareAbort CompleteCommit CompleteAbort Dead PrepareEpochFence; do
    sed -i "s/\"transactionStatus\":\"$state\"/\"transactionStatus\":$((number++))/" "$WORK/$1.kafka.out"
  done
  "$CORELINE_BIN" log dump "--$1" "${segments[@]}" > "$WORK/$1.coreline.out"
  diff -u --label "Kafka's $1" --label "ours" "$WORK/$1.kafka.out" "$WORK/$1.coreline.out" | head -40
}
decoded offsets-decoder __consumer_offsets
decoded transaction-log-decoder __transaction_state
"$CORELINE_BIN" log verify "$data"
echo "${#files[@]} files, $valid batches valid, $(wc -l < "$WORK/dump-log.kafka.out") lines the same"
