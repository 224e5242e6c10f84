#!/bin/sh
# Installs the Kafka clients and builds their drivers.
# Usage: install.sh [DIRECTORY]     (default: build/kafka-clients)
set -eu
here=$(cd "$(dirname "$0")" && pwd)
to=$(realpath -m "${1:-$here/../../../../build/kafka-clients}")
mkdir -p "$to/node"

install_java() {
  version=$1
  shift
  mvn -q -f "$here/java/pom.xml" "-Dkafka=$version" "$@" enforcer:enforce dependency:copy-dependencies \
    "-DoutputDirectory=$to/java-$version" "-DmarkersDirectory=$to/markers"
}

install_java 4.4.0 -P tools
install_java 2.8.2
javac -cp "$to/java-2.8.2/*" -d "$to/classes" "$here/java/Driver.java"

[ -d "$to/venv" ] || python3 -m venv "$to/venv"
"$to/venv/bin/pip" install -q -r "$here/python/requirements.txt"

cp "$here/node/package.json" "$to/node"
npm install --silent --engine-strict --prefix "$to/node"

go build -C "$here/go" -o "$to/go-driver" .
