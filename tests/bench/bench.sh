#!/usr/bin/env bash
# Starts a temporary logd and benchmarks it against this machine's baseline.
# usage: bench.sh DIRECTORY_OF_BINARIES [flags of logctl bench append]      (./dev bench calls it)
set -euo pipefail

bin=$PWD/${1:?}
shift
# shellcheck source=tests/support/node.sh
. "${BASH_SOURCE[0]%/*}/../support/node.sh"

[ $# -gt 0 ] || set -- --size 100,1KiB,16KiB --in-flight 1,64,1024 --groups 1,8
make_work_dir bench
start_node "$bin" 1
"$bin/logctl" --endpoints "${endpoints[1]}" bench append "$@"
