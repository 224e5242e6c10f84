#!/usr/bin/env bash
# Collects the files of the container image in build/image, from which the Containerfile copies them.
#
#   server/deploy/image/stage.sh [DIR]
#
# DIR is a tree that `./dev dist` has staged; the default is build/dist-ARCH/root for this machine.
# The CA certificates and time zones come from this system's Debian packages.
set -euo pipefail

die() {
  printf 'stage.sh: %s\n' "$*" >&2
  exit 1
}

top=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../../..")
# Not /etc/ssl/certs, which may include private authorities of this machine.
readonly AUTHORITIES=/usr/share/ca-certificates/mozilla
if [ ! -d "$AUTHORITIES" ] || [ ! -f /usr/share/zoneinfo/UTC ]; then
  die "this needs Debian or Ubuntu, with the packages ca-certificates and tzdata"
fi
dist=${1:-$top/build/dist-$(dpkg --print-architecture)/root}
[ -x "$dist/usr/bin/logd" ] || die "$dist/usr/bin/logd does not exist; run ./dev dist first"

umask 022
root=$top/build/image/root
rm -rf "$top/build/image"
mkdir -p "$root"/{etc/ssl/certs,usr/share/doc} "$top/build/image/state/lignum"

cp -R "$dist/usr/bin" "$root/usr/"
cp -R "$dist/usr/share/doc/lignum" "$root/usr/share/doc/"
for package in ca-certificates tzdata; do
  # Minimal systems may omit /usr/share/doc, but keep these files.
  install -D -m 644 {,"$root"}"/usr/share/doc/$package/copyright"
done
# The copyright file of ca-certificates refers to it.
install -D -m 644 {,"$root"}/usr/share/common-licenses/MPL-2.0

# Unlike cat, awk ends each file with a newline.
awk 1 "$AUTHORITIES"/*.crt >"$root/etc/ssl/certs/ca-certificates.crt"
cp -R /usr/share/zoneinfo "$root/usr/share/"
rm -rf "$root"/usr/share/zoneinfo/{localtime,posix,right}

printf '%s\n' 'root:x:0:0::/:/sbin/nologin' 'lignum:x:65532:65532::/var/lib/lignum:/sbin/nologin' \
  >"$root/etc/passwd"
printf '%s\n' 'root:x:0:' 'lignum:x:65532:' >"$root/etc/group"
chmod -R u=rwX,go=rX "$root"
