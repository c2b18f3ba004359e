#!/usr/bin/env bash
# Runs Apache Kafka's own command line tools against a broker: tools.sh HOST:PORT.
# Prints what a user observes, which must be the same on every broker. KAFKA is the path of scripts/kafka. LINKS, if
# set, is a directory with Coreline's links, which then replace Kafka's tools: the output must be the same.
set -uo pipefail
b=$1
name=kt
[ -z "${LINKS:-}" ] || name=kl
tool() {
  local tool=$1; shift
  if [ -x "${LINKS:-}/kafka-$tool" ]; then "$LINKS/kafka-$tool" "$@"; else "$KAFKA" tool "$tool" "$@"; fi
}
k() { local tool=$1; shift; tool "$tool" --bootstrap-server "$b" "$@" 2>&1 | grep -v -e '^$' -e ' WARN ' -e 'KIP-848) is production-ready' -e '^WARNING' -e ' ERROR ' -e '^[[:space:]]at '; }
observe() {
# Replaces ids and addresses, which differ from broker to broker.
same() { sed -E -e 's/TopicId: [A-Za-z0-9_-]{22}/TopicId: ID/' -e 's/[ \t]+/ /g' -e "s/$b/BROKER/g"; }
echo "- create"; k topics --create --topic $name-a --partitions 2 --config max.message.bytes=200000 | same
echo "- create if missing"; k topics --create --topic $name-a --if-not-exists | same
echo "- create again"; k topics --create --topic $name-a
echo "- no such topic"; k topics --describe --topic $name-none
echo "- list"; k topics --list | grep "$name-" | sort
echo "- describe"; k topics --describe --topic $name-a | same | sed -E 's/(Configs:).*(max.message.bytes=200000).*/\1 \2/'
echo "- alter"; k topics --alter --topic $name-a --partitions 3 | same
echo "- configs"; k configs --alter --topic $name-a --add-config segment.bytes=1048576 | same
k configs --describe --topic $name-a | grep -oE '(segment.bytes|max.message.bytes)=[0-9]+ sensitive=[a-z]+' | sort
k configs --describe --topic $name-a | sort
k configs --alter --topic $name-a --delete-config segment.bytes | same
k configs --alter --topic $name-a --delete-config segment.bytes | same
k configs --describe --entity-type brokers --entity-name 1 | same
# On the first node: a reassignment below names it.
k topics --create --topic $name-one --replica-assignment 1
echo "- produce"; seq 1 500 | tool console-producer --bootstrap-server "$b" --topic $name-one --command-property acks=all
printf 'a:1\nb:2\n' | tool console-producer --bootstrap-server "$b" --topic $name-one --reader-property parse.key=true --reader-property key.separator=: --compression-codec zstd
echo "- consume"; k console-consumer --topic $name-one --partition 0 --offset 490 --max-messages 12 --timeout-ms 20000 \
  --formatter-property print.key=true --formatter-property print.offset=true | grep -v Processed
printf 'h1:x,h2:y\tk9\tv9\n' | tool console-producer --bootstrap-server "$b" --topic $name-h --reader-property parse.key=true --reader-property parse.headers=true
k console-consumer --topic $name-h --partition 0 --offset earliest --max-messages 1 --timeout-ms 20000 --property print.headers=true \
  --property print.key=true --property print.partition=true --property key.separator=- | grep -v -e Processed -e deprecated
# `--time -3` finds the record with the largest timestamp. That is the last record, or the one before it if both were
# sent in the same millisecond.
echo "- offsets"; k get-offsets --topic $name-one --time -3 | sed -E "s/^$name-one:0:50[01]$/of the last two/"; for t in -1 -2; do k get-offsets --topic $name-one --time $t | sed -E "s/^$name-one:0:/offset /"; done
echo "- delete records"; for to in 490 -1 9999; do
  printf '{"version": 1, "partitions": [{"topic": "%s", "partition": 0, "offset": %s}]}' $name-one $to > "${TMPDIR:-/tmp}/$name-$$.json"
  k delete-records --offset-json-file "${TMPDIR:-/tmp}/$name-$$.json" | same
  k get-offsets --topic $name-one --time -2 | sed -E "s/^$name-one:0:/offset /"
done; rm -f "${TMPDIR:-/tmp}/$name-$$.json"
echo "- log dirs"; k log-dirs --describe --topic-list $name-one | tail -1 | python3 -c "
import json, sys
d = json.loads(sys.stdin.read())
for b in d['brokers']:
    for l in b['logDirs']:
        if l['partitions']: print(l['error'], [(p['partition'], p['size'] > 500, p['offsetLag'], p['isFuture']) for p in l['partitions']])"
echo "- verifiable producer"; k verifiable-producer --topic $name-v --max-messages 2000 --acks -1 | grep -c producer_send_success
echo "- property files"; properties=${TMPDIR:-/tmp}/$name-$$.properties
printf 'client.id=probe\r\nrequest.timeout.ms=20000\r\n' > "$properties"
[ -z "${CORELINE_COMMAND_CONFIG:-}" ] || cat "$CORELINE_COMMAND_CONFIG" >> "$properties" # of a secure broker
k topics --list --command-config "$properties" | grep -c "^$name-v$"
k console-consumer --topic $name-v --command-config "$properties" --command-property auto.offset.reset=earliest --max-messages 3 --timeout-ms 20000
rm -f "$properties"
echo "- several topics"; k console-consumer --include "$name-(h|v)" --from-beginning --max-messages 2001 --timeout-ms 20000 \
  --formatter org.apache.kafka.tools.consumer.NoOpMessageFormatter
echo "- skipped records"; printf 'ab\n12345678\n' | tool console-producer --bootstrap-server "$b" --topic $name-s
k console-consumer --topic $name-s --from-beginning --max-messages 2 --timeout-ms 20000 --skip-message-on-error \
  --value-deserializer org.apache.kafka.common.serialization.LongDeserializer | grep -E '^[0-9]|^Processed'
echo "- a line without a key"
printf 'k1:v1\nbad\nk2:v2\n' | tool console-producer --bootstrap-server "$b" --topic $name-k --reader-property parse.key=true --reader-property key.separator=: > /dev/null 2>&1
echo "exit code $?"; k get-offsets --topic $name-k | sed -E "s/^$name-k:0:/records /"
echo "- no offset in the future"; k get-offsets --topic $name-v --time 99999999999999
echo "- wrong flags"; tool topics --bootstrap-server "$b" --no-such-flag > /dev/null 2>&1; echo "exit code $?"
tool topics --bootstrap-server "$b" --alter --topic $name-v --partitions 9 --config retention.ms=5 > /dev/null 2>&1; echo "exit code $?"
tool configs --bootstrap-server "$b" --describe --topic $name-v --add-config retention.ms=5 > /dev/null 2>&1; echo "exit code $?"
echo "- perf"; tool producer-perf-test --topic $name-p --num-records 50000 --record-size 500 --throughput -1 --bootstrap-server "$b" 2>&1 | tail -1 | cut -d, -f1
k get-offsets --topic $name-p | sed -E "s/^$name-p:0:/records /"
k consumer-perf-test --topic $name-p --num-records 50000 --timeout 60000 --hide-header | cut -d, -f3,5
echo "- cluster"; tool cluster cluster-id --bootstrap-server "$b" | sed 's/: .*/: ID/'
tool cluster list-endpoints --bootstrap-server "$b" | same | sed "s/ ${b#*:} / PORT /" | sort
echo "- api versions"; k broker-api-versions | grep -cE '^\s+(Produce|Fetch|Metadata|ListOffsets|CreateTopics|InitProducerId)\(.*usable'
local classes=org.apache.kafka.tools plan=${TMPDIR:-/tmp}/$name-$$-plan.json
echo "- elections"; k $classes.LeaderElectionCommand --election-type preferred --all-topic-partitions
k $classes.LeaderElectionCommand --election-type unclean --topic $name-one --partition 0
echo "- reassignments"; printf '{"version": 1, "partitions": [{"topic": "%s", "partition": 0, "replicas": [1]}]}' $name-one > "$plan"
for step in --execute --verify; do
  k $classes.reassign.ReassignPartitionsCommand --reassignment-json-file "$plan" $step | sed -E 's/"log_dirs":\["[^"]*"\]/"log_dirs":["DIR"]/'
done
k $classes.reassign.ReassignPartitionsCommand --list; rm -f "$plan"
# Epoch, offsets, times and addresses differ from broker to broker.
echo "- quorum"; k metadata-quorum describe --status | grep -E '^(LeaderId|MaxFollowerLag|CurrentObservers)' | same
k metadata-quorum describe --replication | awk '{ print $1, $4, $7 }'
# Brokers learn of a change a moment after its answer. So this repeats a command until its whole output matches, for 20 s at most,
# and prints the last one.
until_it_says() { # until_it_says REGEX COMMAND…
  local expected=$1 end=$((SECONDS + 20)) said; shift
  until said=$("$@"); [[ $said =~ $expected ]] || [ $SECONDS -ge $end ]; do sleep 0.1; done
  [ -z "$said" ] || printf '%s\n' "$said"
}
# ACLs are printed in any order. Without an authorizer, there is an error.
acls() { k acls "$@" | grep -v -E '^(java|org|Caused)' | same | sort; }
echo "- access"; acls --add --allow-principal User:$name-guest --producer --topic $name-one --transactional-id $name-t
acls --add --deny-principal User:$name-guest --deny-host 127.0.0.2 --operation Read --group $name- --resource-pattern-type prefixed
until_it_says 'permissionType=DENY|SecurityDisabled' acls --list --principal User:$name-guest
acls --remove --force --topic $name-one --transactional-id $name-t
acls --remove --force --group $name- --resource-pattern-type prefixed
until_it_says '^ACLs for principal [^ ]+$|SecurityDisabled' acls --list --principal User:$name-guest
users() { k configs --entity-type users --entity-name $name-guest "$@" | same; }
echo "- users"; users --alter --add-config 'SCRAM-SHA-256=[iterations=5000,password=guest]'
users --alter --add-config producer_byte_rate=1000000; until_it_says 'producer_byte_rate.*iterations' users --describe
# Kafka's tool asks a broker for the quota before it deletes it.
users --alter --delete-config SCRAM-SHA-256; until_it_says Completed users --alter --delete-config producer_byte_rate
until_it_says '^$' users --describe
if [ -n "${CORELINE_COMMAND_CONFIG:-}" ]; then # of a secure broker; others have no tokens
  tokens() {
    k delegation-tokens --command-config "$CORELINE_COMMAND_CONFIG" "$@" | tee "$properties" | same | sed -E -e 's#[A-Za-z0-9+/]{86}==#HMAC#' \
      -e 's/(^| )[A-Za-z0-9_-]{22}( |$)/\1ID\2/' -e 's/[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}/TIME/g'
  }
  echo "- tokens"; tokens --create --max-life-time-period 3600000 --renewer-principal User:$name-guest
  hmac=$(grep -oE -m 1 '[A-Za-z0-9+/]{86}==' "$properties")
  until_it_says 'tokens : 1' tokens --describe; until_it_says Completed tokens --renew --renew-time-period 60000 --hmac "$hmac"
  until_it_says Completed tokens --expire --expiry-time-period -1 --hmac "$hmac"
  until_it_says 'tokens : 0' tokens --describe; rm -f "$properties"
fi
echo "- features"; k features describe | grep -E '^Feature: (group|metadata|transaction)' | sed 's/Epoch.*//' | same
k features upgrade --feature group.version=1 --feature transaction.version=2
k features downgrade --feature group.version=0 --dry-run
k features upgrade --feature group.version=9
k features disable --feature no.such.version --dry-run
k features version-mapping
k features feature-dependencies --feature metadata.version=17 --feature eligible.leader.replicas.version=1
echo "- delete"; k topics --delete --topic $name-a | same
k topics --list | grep -c "^$name-a$" || true
}
observe | sed "s/$name-/kt-/g"
