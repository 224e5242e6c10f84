#!/usr/bin/env bash
# Unpacks Debian's syslog-ng into build/syslog-ng for syslog_test.py and elasticsearch_test.py.
# Installing it would remove rsyslog, which the tests need too.
set -euo pipefail
directory=$(dirname "${BASH_SOURCE[0]}")/../../../build/syslog-ng
rm -rf "$directory"
mkdir -p "$directory"
cd "$directory"
wanted=(syslog-ng-core syslog-ng-mod-http syslog-ng-scl)
# Lists the packages and those of their libraries that are not installed.
mapfile -t packages < <(apt-get install --simulate --no-install-recommends "${wanted[@]}" |
  awk '$1 == "Inst" { print $2 }')
apt-get download "${wanted[@]}" "${packages[@]}"
for package in *.deb; do
  dpkg -x "$package" .
  rm "$package"
done
