#!/usr/bin/env bash
# Follows the instructions that `demo.sh --keep` prints.
# usage: demo_keep_test.sh DIRECTORY_OF_BINARIES
set -euo pipefail
# shellcheck source=tests/support/node.sh
. "${BASH_SOURCE[0]%/*}/../support/node.sh"

# This also hangs if a server that stays behind holds on to the demo's output.
output=$("${BASH_SOURCE[0]%/*}/demo.sh" "${1:?}" --fast --keep)
printed() { sed -n "/^The cluster is still running/,\$s/^   $1  *//p" <<<"$output"; } # label
stop=$(printed 'stop it')
trap '[ ! -e "$stop" ] || "$stop"' EXIT

[[ $(curl -fsSL --noproxy '*' -H 'Accept: text/html' "$(printed console)") == *'<html'* ]] ||
  die "the console does not answer"
[ -n "$(eval "$(printed logctl)")" ] || die "logctl shows no records"

directory=$(realpath "${stop%/*}")
# The brackets keep grep from finding itself.
has_servers() { grep -qs "${directory##*/}/[d]ata-" /proc/[0-9]*/cmdline; }
has_servers || die "the servers are not running"
"$stop"
! has_servers || die "a server is still running"
[ ! -e "$directory" ] || die "the data was not deleted"
