#!/usr/bin/env bash
# Prints the THIRD-PARTY file of the static programs: the version and the copyright file of each
# Debian package that the linker took code from. Fails if a file belongs to no such package.
#   server/deploy/third_party.sh SYSROOT LINK_MAP...
set -euo pipefail
export LC_ALL=C
SYSROOT=$(realpath "$1")
readonly SYSROOT
shift

# These consist of headers, which a link map does not show.
readonly HEADER_PACKAGES=(libboost1.81-dev libcli11-dev libtomlplusplus-dev)

die() {
  printf 'third_party: %s\n' "$*" >&2
  exit 1
}

# Prints the archives and object files of others. lld writes each input section as FILE:(SECTION)
# or FILE(MEMBER):(SECTION), after four numbers. Lignum's own files are below the build directory.
linked_files() { # link map...
  sed -nE '/:\(/ { s/^( *[0-9a-f]+){4} +//; s/(\([^()]*\))?:\([^()]*\)$//p; }' "$@" | sort -u |
    grep -E '\.[ao]$' | grep -vE '^[^/.].*(/liblignum_[^/]*\.a|\.cc\.o)$'
}

package_of() { # file
  local file
  file=$(realpath -m --relative-base="$SYSROOT" "$1")
  awk -v file="$file" '$2 == file { print $1; found = 1; exit } END { exit !found }' \
    "$SYSROOT/owners" ||
    die "$1 is linked, but its license is unknown; add its package to server/deploy/libraries.sh"
}

heading() { printf '\n%s\n%s\n%s\n\n' "$RULE" "$1" "$RULE"; }
RULE=$(printf '=%.0s' {1..79})
readonly RULE

files=$(linked_files "$@") || die "found no libraries in $*; check that lld wrote these link maps"
packages=("${HEADER_PACKAGES[@]}")
while read -r file; do
  packages+=("$(package_of "$file")")
done <<<"$files"
# One line for each source package: PACKAGE SOURCE_PACKAGE VERSION.
sources=$(printf '%s\n' "${packages[@]}" | grep -wFf - "$SYSROOT/packages" | sort -u -k 2,2)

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
