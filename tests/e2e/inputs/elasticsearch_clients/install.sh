#!/bin/bash
# Installs Elastic's clients for Node.js and Java, and two loggers that use them, into
# build/elasticsearch for ../elasticsearch_test.py. Needs Node.js 26, Java 25 and Maven 3.10.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
target=$here/../../../../build/elasticsearch

npm install --silent --prefix "$target" --ignore-scripts --no-audit @elastic/elasticsearch@9.6.1 \
  winston@3.19.0 winston-elasticsearch@0.19.0 pino@10.4.0 pino-elasticsearch@9.0.0
mvn -q -f "$here/pom.xml" enforcer:enforce dependency:copy-dependencies "-DoutputDirectory=$target/java"
