#!/bin/sh
# Installs Kafka's broker, Connect, MirrorMaker and Streams, for the scenarios `programs` and
# `migration`. Run install.sh first.
# Usage: install_programs.sh [DIRECTORY]     (default: build/kafka-clients)
set -eu
here=$(cd "$(dirname "$0")" && pwd)
to=$(realpath -m "${1:-$here/../../../../build/kafka-clients}")

mvn -q -f "$here/java/pom.xml" -Dkafka=4.4.0 -P programs dependency:copy-dependencies \
  "-DoutputDirectory=$to/programs" "-DmarkersDirectory=$to/markers"
javac -proc:none -cp "$to/programs/*" -d "$to/classes" "$here/java/Counter.java"
