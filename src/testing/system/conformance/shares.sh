#!/usr/bin/env bash
# Runs Kafka's own tools for share groups against a broker: shares.sh HOST:PORT.
# Prints what a user observes, which must be the same on every broker. KAFKA is the path of scripts/kafka.
set -uo pipefail
b=$1
k() { local tool=$1; shift; "$KAFKA" tool "$tool" --bootstrap-server "$b" "$@" 2>&1 | grep -v -e '^$' -e ' WARN ' -e ' ERROR '; }
group() { k share-groups "$@" | sed -E -e "s/$b/BROKER/g" -e 's/[ \t]+/ /g' -e 's/ $//'; }
consume() { k console-share-consumer --topic st-jobs --group st-queue --timeout-ms 90000 "$@" | tr '\n' ' '; echo; }
# Kafka stores some changes in the background, and its start offset may be one write behind.
lag() { # lag EXPECTED
  local found
  for _ in $(seq 100); do
    found=$(group --describe --group st-queue --offsets | awk '$1 == "st-queue" { print $2, $3, $NF }')
    [ "${found##* }" != "$1" ] || break
    sleep 0.3
  done
  echo "$found"
}
k configs --alter --entity-type groups --entity-name st-queue --add-config share.auto.offset.reset=earliest
k topics --create --topic st-jobs --partitions 1 | tail -1
seq 1 10 | "$KAFKA" tool console-producer --bootstrap-server "$b" --topic st-jobs
echo "- consume"; consume --max-messages 10
echo "- lag"; lag 0
echo "- list"; group --list --state | grep st-queue
echo "- state"; group --describe --group st-queue --state
echo "- reset"; group --reset-offsets --group st-queue --topic st-jobs --to-earliest --execute
lag 10
echo "- reject"; consume --max-messages 10 --reject
lag 0
echo "- delete offsets"; group --delete-offsets --group st-queue --topic st-jobs
group --describe --group st-queue --offsets
echo "- delete"; group --delete --group st-queue
group --list | grep -c st-queue || true
