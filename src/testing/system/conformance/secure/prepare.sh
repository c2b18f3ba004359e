#!/usr/bin/env bash
# Makes what secure brokers and their clients need:
#   prepare.sh DIRECTORY PASSWORD     new certificates, and files with the settings of clients; PASSWORD is that of all users
#   prepare.sh settings DIRECTORY PASSWORD     prints the lines for server.properties, the same for Kafka and for Coreline
#   prepare.sh certificates DIRECTORY          only new certificates: ca.pem, and node.pem with its key
# Users: `node` (the brokers among themselves) and `admin` may do everything, `client` what its ACLs allow. Clients and brokers log in
# by SCRAM-SHA-256 over TLS; controllers by PLAIN, because they need each other before they know the users. So does kcat: the
# librdkafka of Debian 12 cannot log in by SCRAM because Kafka 4.2 and Coreline reject its nonce.
# Environment: KAFKA (path of scripts/kafka).
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)

jaas() { # jaas MODULE USER PASSWORD [OPTION…]
  local class=org.apache.kafka.common.security.$1 user=$2 password=$3; shift 3
  echo "$class required username=\"$user\" password=\"$password\"${*:+ $*};"
}

client() { # client USER PASSWORD: settings of Kafka's clients
  printf '%s\n' security.protocol=SASL_SSL ssl.truststore.type=PEM "ssl.truststore.location=$dir/ca.pem" sasl.mechanism=SCRAM-SHA-256 \
    "sasl.jaas.config=$(jaas scram.ScramLoginModule "$1" "$2")"
}

settings() {
  printf '%s\n' listener.security.protocol.map=SASL_SSL:SASL_SSL,CONTROLLER:SASL_SSL security.inter.broker.protocol=SASL_SSL \
    ssl.keystore.type=PEM "ssl.keystore.location=$dir/node.pem" ssl.truststore.type=PEM "ssl.truststore.location=$dir/ca.pem" \
    sasl.enabled.mechanisms=SCRAM-SHA-256,PLAIN sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256 \
    "listener.name.sasl_ssl.plain.sasl.jaas.config=$(jaas plain.PlainLoginModule client "$password" "user_client=\"$password\"")" \
    "listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config=$(jaas scram.ScramLoginModule node "$password")" \
    listener.name.controller.sasl.enabled.mechanisms=PLAIN sasl.mechanism.controller.protocol=PLAIN \
    "listener.name.controller.plain.sasl.jaas.config=$(jaas plain.PlainLoginModule node "$password" "user_node=\"$password\"")" \
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer "super.users=User:node;User:admin" \
    "delegation.token.secret.key=$password"
}

certificate() { # certificate NAME SUBJECT ARG…: a key and, by the arguments, a certificate or a request for one
  local name=$1 subject=$2; shift 2
  openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$subject" -keyout "$dir/$name.key" "$@" 2> /dev/null
}

certificates() {
  command -v openssl > /dev/null || { echo "$0 needs openssl" >&2; exit 1; }
  umask 077
  rm -rf "$dir"
  mkdir -p "$dir"
  # Python 3.13 asks for the use of an authority's key.
  certificate ca conformance -x509 -days 2 -addext keyUsage=critical,keyCertSign,cRLSign -out "$dir/ca.pem"
  certificate node node -out "$dir/node.csr"
  openssl x509 -req -in "$dir/node.csr" -CA "$dir/ca.pem" -CAkey "$dir/ca.key" -CAcreateserial -days 2 -out "$dir/node.crt" \
    -extfile <(echo subjectAltName=IP:127.0.0.1,DNS:localhost) 2> /dev/null
  cat "$dir/node.key" "$dir/node.crt" > "$dir/node.pem"
}

prepare() {
  certificates
  mkdir "$dir/bin" "$dir/classes"
  client client "$password" > "$dir/client.properties"
  client admin "$password" > "$dir/admin.properties"
  printf '%s\n' security.protocol=SASL_SSL "ssl.ca.location=$dir/ca.pem" sasl.mechanism=PLAIN sasl.username=client \
    "sasl.password=$password" > "$dir/kcat.conf"
  # A `java` that adds the settings: programs call it by its name.
  javac -J-XX:TieredStopAtLevel=1 -nowarn -proc:none -cp "$("$KAFKA" classpath)" -d "$dir/classes" "$here/../../../clients/java/kafka/Defaults.java"
  echo "Premain-Class: Defaults" > "$dir/manifest"
  jar cfm "$dir/defaults.jar" "$dir/manifest" -C "$dir/classes" .
  printf '#!/bin/sh\nexec "%s" "-javaagent:%s/defaults.jar=%s/client.properties" "$@"\n' "$(command -v java)" "$dir" "$dir" > "$dir/bin/java"
  chmod +x "$dir/bin/java"
}

case $#:${1:-} in
  3:settings) dir=$2 password=$3; settings ;;
  2:certificates) dir=$2; certificates ;;
  2:*) dir=$1 password=$2; prepare ;;
  *) sed -n '2,8p' "$0" >&2; exit 2 ;;
esac
