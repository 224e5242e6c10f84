#!/usr/bin/env bash
# Lists the Debian source packages that have contributed to the static programs, through an archive
# in a link map or through a header that the compiler has read:
#   server/deploy/used_libraries.sh SYSROOT BUILD_DIRECTORY
# Prints one line for each: PACKAGE SOURCE_PACKAGE SOURCE_VERSION. THIRD-PARTY and the SBOM are both
# written from this list, so the script fails if a file belongs to no package.
set -euo pipefail
export LC_ALL=C
SYSROOT=$(realpath "$1")
readonly SYSROOT
cd "$2"

die() {
  printf 'used_libraries: %s\n' "$*" >&2
  exit 1
}

# Prints the archives and object files of others. lld writes each input section as FILE:(SECTION)
# or FILE(MEMBER):(SECTION), after four numbers. Lignum's own files are below the build directory.
linked_files() {
  sed -nE '/:\(/ { s/^( *[0-9a-f]+){4} +//; s/(\([^()]*\))?:\([^()]*\)$//p; }' ./*.map | sort -u |
    grep -E '\.[ao]$' | grep -vE '^[^/.].*(/liblignum_[^/]*\.a|\.(cc|cxx)\.o)$'
}

# Libraries such as CLI11 consist of headers, which a link map does not show.
included_files() { ninja -t deps | sed -n 's/^    //p' | grep -F "/${SYSROOT##*/}/" | sort -u; }

# Maps the files on standard input to their packages.
packages_of() { # linked|included
  xargs -d '\n' realpath -m --relative-base="$SYSROOT" | awk -v use="$1" '
    NR == FNR { owner[$2] = $1; next }
    $0 in owner { print owner[$0]; next }
    { print "used_libraries: " $0 " is " use ", but its origin is unknown" >"/dev/stderr"; failed = 1 }
    END { exit failed }
  ' "$SYSROOT/owners" - || die "add its package to server/deploy/libraries.sh"
}

files=$(linked_files) || die "found no libraries in $2/*.map; check that lld wrote these link maps"
linked=$(packages_of linked <<<"$files")
files=$(included_files) || die "Ninja has recorded no headers in $2; run ./dev dist"
included=$(packages_of included <<<"$files")

# The kernel's headers only describe its system calls. If they were listed, a scanner would report
# every vulnerability of Linux against Lignum.
printf '%s\n' "$linked" "$included" | grep -vx linux-libc-dev |
  awk 'NR == FNR { used[$0]; next } $1 in used' - "$SYSROOT/packages" | sort -u -k 2,2
