#!/usr/bin/env bash
# Unpacks Debian's syslog-ng into build/syslog-ng for syslog_test.py. Installing the package would
# remove rsyslog, which the tests need too.
set -euo pipefail
directory=$(dirname "${BASH_SOURCE[0]}")/../../build/syslog-ng
rm -rf "$directory"
mkdir -p "$directory"
cd "$directory"
# Lists the package and those of its libraries that are not installed.
mapfile -t packages < <(apt-get install --simulate --no-install-recommends syslog-ng-core |
  awk '$1 == "Inst" { print $2 }')
apt-get download syslog-ng-core "${packages[@]}"
for package in *.deb; do
  dpkg -x "$package" .
  rm "$package"
done
