#!/usr/bin/env bash
# Installs Testcontainers' Kafka modules in a directory, with the programs beside this script. The test itself has no network.
#   install.sh DIRECTORY
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
"$here/../../../../scripts/apt-install" go=golang-go openssl=openssl
mkdir -p "$1"
cd "$1"
cp "$here"/{Start.java,pom.xml,start.go,start.js,start.py} .

[ -d python ] || python3 -m venv python
python/bin/pip install -q --disable-pip-version-check --no-compile testcontainers==4.15.0 packaging # which it needs, but does not name
# Version 12 needs Node.js 22.
npm install --prefix . --silent --ignore-scripts --no-audit --no-fund @testcontainers/kafka@11.14.0
mvn -q -B dependency:copy-dependencies -DoutputDirectory=java
javac -cp 'java/*' -d java Start.java
[ -f go.mod ] || go mod init start
go get github.com/testcontainers/testcontainers-go/modules/kafka@v0.40.0
go build -o start-go start.go
