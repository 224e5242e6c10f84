#!/usr/bin/env bash
# Prints the THIRD-PARTY file of the static programs: the version and the copyright file of each
# Debian package that they contain code from.
#   server/deploy/used_libraries.sh SYSROOT BUILD | server/deploy/third_party.sh SYSROOT
set -euo pipefail
export LC_ALL=C
SYSROOT=$(realpath "$1")
readonly SYSROOT

die() {
  printf 'third_party: %s\n' "$*" >&2
  exit 1
}

heading() { printf '\n%s\n%s\n%s\n\n' "$RULE" "$1" "$RULE"; }
RULE=$(printf '=%.0s' {1..79})
readonly RULE

# One line for each source package: PACKAGE SOURCE_PACKAGE VERSION.
sources=$(cat)

cat <<'TEXT'
logd and logctl are statically linked with code from the Debian 12 source
packages below. "apt-get source NAME=VERSION" fetches each of them, and
snapshot.debian.org keeps superseded versions.

glibc and libsystemd are licensed under the GNU LGPL. To use a modified version
of either, run "./dev dist" in Lignum's source tree, replace the archive in
build/sysroot-ARCH, delete build/dist-ARCH/bin, and run "./dev dist" again.

TEXT
awk '{ printf "  %-16s %s\n", $2, $3 }' <<<"$sources"

copyrights=()
while read -r package source version; do
  copyrights+=("$SYSROOT/usr/share/doc/$package/copyright")
  heading "$source $version"
  cat "${copyrights[-1]}" ||
    die "$package has no copyright file; add the package that has it to server/deploy/libraries.sh"
done <<<"$sources"

# Debian's copyright files refer to the common licenses instead of quoting them.
for license in "$SYSROOT"/usr/share/common-licenses/*; do
  grep -qE "common-licenses/${license##*/}\.?([^-.0-9]|$)" "${copyrights[@]}" || continue
  heading "${license#"$SYSROOT"}"
  cat "$license"
done
