#!/usr/bin/env bash
# Regenerates the key stores in this directory with OpenSSL 3.2 or later and keytool. The keys protect nothing.
# All stores hold the key of node.pem, whose certificate is X.509 version 1, as in most guides for Kafka.
# The password is hunter2. The keys in node.jks and node.jceks have their own password, hunter3.
set -euo pipefail
cd "$(dirname "$0")"
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
rm -f ./*.pem ./*.p12 ./*.jks ./*.jceks
legacy=(-provider legacy -provider default)

openssl req -x509 -newkey rsa:2048 -nodes -keyout "$work/ca.key" -out ca.pem -subj /CN=ca -days 36500
openssl req -new -newkey rsa:2048 -nodes -keyout "$work/key" -out "$work/request" -subj /CN=localhost
openssl x509 -req -in "$work/request" -CA ca.pem -CAkey "$work/ca.key" -set_serial 2 -days 36500 -out "$work/certificate"
cat "$work/key" "$work/certificate" > node.pem
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-521 -nodes -keyout - -subj /CN=localhost -days 36500 > p521.pem
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout "$work/ec.key" -out "$work/ec" -subj /CN=localhost -days 36500 \
  -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth
openssl ec -in "$work/ec.key" -no_public | cat - "$work/ec" > sec1-server-only.pem

for scheme in SHA1-3DES MD5-DES SHA1-RC2-128 SHA1-RC4-128; do
  openssl pkcs8 -topk8 -in "$work/key" -v1 "PBE-$scheme" -iter 3 -passout pass:hunter2 "${legacy[@]}" -out "key-${scheme,,}.pem"
done
pkcs8() { openssl pkcs8 -topk8 -in "$work/key" -passout pass:hunter2 "$@"; }
pkcs8 -v2 aes-128-cbc -v2prf hmacWithSHA512 -saltlen 64 -out key-long-salt.pem
pkcs8 -v2 des3 -v2prf hmacWithSHA1 -out key-pbes2-3des.pem
pkcs8 -v2 des-cbc -v2prf hmacWithSHA512-256 "${legacy[@]}" -out key-pbes2-des.pem
pkcs8 -scrypt -scrypt_N 16 -out key-scrypt.pem

# Few iterations keep the tests fast.
pkcs12() { openssl pkcs12 -export -iter 3 -passout pass:hunter2 "$@"; }
node=(-in node.pem -certfile ca.pem -name node)
pkcs12 "${node[@]}" -macalg sha512 -out sha512.p12
pkcs12 "${node[@]}" -legacy -out legacy.p12
pkcs12 "${node[@]}" -keypbe NONE -certpbe NONE -nomac -out unencrypted.p12
pkcs12 "${node[@]}" -passout pass: -out empty-password.p12
pkcs12 -nokeys -in ca.pem -out trust-by-openssl.p12

for type in jks jceks; do
  keytool -J-Djdk.jceks.iterationCount=10000 -importkeystore -srckeystore sha512.p12 -srcstorepass hunter2 -srcalias node \
    -destkeystore "node.$type" -deststoretype "$type" -deststorepass hunter2 -destkeypass hunter3
done
# Older versions of keytool generate DSA keys by default, which TLS 1.3 cannot use.
keytool -genkeypair -keyalg DSA -alias a -dname CN=a -keystore node.jks -storepass hunter2 -keypass hunter3
keytool -importcert -noprompt -file ca.pem -alias ca -keystore trust.jks -storetype JKS -storepass hunter2
keytool -J-Dkeystore.pkcs12.certPbeIterationCount=3 -J-Dkeystore.pkcs12.macIterationCount=3 \
  -importcert -noprompt -file ca.pem -alias ca -keystore trust.p12 -storetype PKCS12 -storepass hunter2
