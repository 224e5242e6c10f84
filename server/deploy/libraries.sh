#!/usr/bin/env bash
# Prepares build/sysroot-ARCH, the headers and static archives that `./dev dist` compiles against:
#   server/deploy/libraries.sh amd64|arm64
# They come from Debian 12 on every host. Archives that Debian does not ship are built from its
# source packages. The script keeps its own apt state, needs no privileges, and rebuilds the sysroot
# only if a package or the script itself has changed.
# It uses the host's Debian mirror, or else the URL in LIGNUM_DEBIAN_MIRROR; security updates are
# then expected at that URL followed by "-security".
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# Meson must find the system's Python, which has Jinja.
export PATH=/usr/bin:/bin:$PATH LC_ALL=C

say() { printf 'libraries: %s\n' "$*" >&2; }
die() {
  say "$*"
  exit 1
}

readonly ARCH=${1:-}
case $ARCH in
  amd64) readonly CPU=x86_64 ;;
  arm64) readonly CPU=aarch64 ;;
  *) die "unknown architecture '$ARCH'; use amd64 or arm64" ;;
esac
readonly LLVM=22 SUITE=bookworm TRIPLE=$CPU-linux-gnu
readonly SYSROOT=$PWD/build/sysroot-$ARCH
readonly LIB=$SYSROOT/usr/lib/$TRIPLE
# The apt state, downloads, sources and logs.
readonly WORK=$SYSROOT.work

# Dependencies are not followed, so only these packages can contribute to the programs.
readonly PACKAGES=(
  libc6-dev linux-libc-dev libgcc-12-dev libstdc++-12-dev
  libboost1.81-dev libboost-json1.81-dev libboost-container1.81-dev libprotobuf-dev libleveldb-dev
  libcli11-dev libfmt-dev libtomlplusplus-dev libzstd-dev liblz4-dev libsnappy-dev zlib1g-dev
  libxxhash-dev libisal-dev libre2-dev libutf8proc-dev libabsl-dev libssl-dev libcurl4-openssl-dev
  libsystemd-dev libcap-dev liblzma-dev libcrypt-dev libcjose-dev libjansson-dev libyaml-cpp-dev
  # These hold license texts that the others refer to.
  base-files gcc-12-base libprotobuf32 libre2-9
)

# ---------------------------------------------------------------- packages

# Prints the URL from which the host gets the first suite of Debian that matches a pattern.
host_mirror() { # pattern
  # shellcheck disable=SC2016
  apt-get indextargets --no-release-info --format '$(RELEASE) $(REPO_URI)' 'Component: main' |
    sed -nE "s,^(bookworm|trixie|stable|oldstable)$1 (.*)/$,\2,p" | sed -n 1p
}

# The host's apt configuration applies, for its proxies, but not its sources, state or hooks.
configure_apt() {
  local options="signed-by=/usr/share/keyrings/debian-archive-keyring.gpg target=Packages,Sources"
  local type mirror=${LIGNUM_DEBIAN_MIRROR:-} security=""
  if [ -z "$mirror" ]; then
    # Other repositories also name their suites after Debian's, but rarely have one for updates.
    mirror=$(host_mirror -updates)
    [ -n "$mirror" ] || mirror=$(host_mirror "")
    security=$(host_mirror -security)
  fi
  [ -n "$mirror" ] || die "this host has no Debian mirror; set LIGNUM_DEBIAN_MIRROR to the URL of" \
    "one, or build in a container: LIGNUM_CONTAINER=podman ./dev dist"
  mkdir -p "$WORK"/apt/{lists/partial,cache,empty}
  : >"$WORK/apt/status"
  for type in deb deb-src; do
    echo "$type [$options] $mirror $SUITE main"
    echo "$type [$options] $mirror $SUITE-updates main"
    echo "$type [$options] ${security:-${mirror%/}-security} $SUITE-security main"
  done >"$WORK/apt/sources.list"
  cat >"$WORK/apt/apt.conf" <<TEXT
#clear APT::Update;
#clear APT::Architectures;
#clear APT::Default-Release;
APT::Architecture "$ARCH";
APT::Architectures { "$ARCH"; };
APT::Sandbox::User "$(id -un 2>/dev/null || echo root)";
Acquire::Retries "3";
Dir::Cache "$WORK/apt/cache";
Dir::Cache::pkgcache "pkgcache.bin";
Dir::State "$WORK/apt";
Dir::State::lists "$WORK/apt/lists";
Dir::State::status "$WORK/apt/status";
Dir::Etc::SourceList "$WORK/apt/sources.list";
Dir::Etc::SourceParts "$WORK/apt/empty";
Dir::Etc::Preferences "$WORK/apt/empty/preferences";
Dir::Etc::PreferencesParts "$WORK/apt/empty";
TEXT
}

private_apt() { apt-get -c "$WORK/apt/apt.conf" -qq "$@"; }

# Prints everything that determines the contents of the sysroot.
fingerprint() {
  sha256sum server/deploy/libraries.sh
  echo "$SYSROOT"
  apt-cache -c "$WORK/apt/apt.conf" show --no-all-versions "${PACKAGES[@]}" | grep '^Filename:'
}

# Besides the files, writes the two tables from which used_libraries.sh works:
#   packages: PACKAGE SOURCE_PACKAGE SOURCE_VERSION
#   owners:   PACKAGE FILE, for each archive, object file and header
unpack_packages() {
  local deb package
  mkdir -p "$WORK/debs" "$SYSROOT"
  cd "$WORK/debs"
  private_apt download "${PACKAGES[@]}"
  for deb in *.deb; do
    package=${deb%%_*}
    # shellcheck disable=SC2016
    dpkg-deb --show --showformat '${Package} ${source:Package} ${source:Version}\n' "$deb" \
      >>"$SYSROOT/packages"
    # With --touch, Ninja sees that the headers have changed.
    dpkg-deb --fsys-tarfile "$deb" |
      tar -xv --touch --no-same-owner -C "$SYSROOT" --exclude='*.so' ./usr |
      sed -nE "s,^\./(.*\.[ao]|.*/include/.*[^/])$,$package \1,p" >>"$SYSROOT/owners"
  done
}

# Writes the C and C++ compilers for the libraries below. The flags match Debian's hardening.
write_compilers() {
  local name
  for name in clang clang++; do
    cat >"$WORK/$name" <<TEXT
#!/bin/sh
exec ccache $name-$LLVM --target=$TRIPLE --sysroot="$SYSROOT" -fuse-ld=lld-$LLVM -static-pie \\
  -Qunused-arguments -O2 -fPIC -ffunction-sections -fdata-sections -fstack-protector-strong \\
  -D_FORTIFY_SOURCE=2 "\$@"
TEXT
    chmod +x "$WORK/$name"
  done
}

# ---------------------------------------------------------------- missing archives

# Unpacks the source of a package, with Debian's patches, and changes to its directory.
enter_source() { # package
  local source version
  read -r _ source version < <(grep "^$1 " "$SYSROOT/packages")
  mkdir -p "$WORK/sources/$source"
  cd "$WORK/sources/$source"
  private_apt source --only-source --download-only "$source=$version"
  dpkg-source --no-check --extract ./*.dsc tree
  cd tree
}

# Installs an archive, and attributes it to the package that has its headers and copyright file.
install_archive() { # package file name
  cp "$2" "$LIB/$3"
  echo "$1 usr/lib/$TRIPLE/$3" >>"$SYSROOT/owners"
}

install_objects() { # package name
  "$TRIPLE-ar" rcs objects.a ./*.o
  install_archive "$1" objects.a "$2"
}

build_fmt() {
  enter_source libfmt-dev
  "$WORK/clang++" -std=c++20 -DNDEBUG -c src/format.cc src/os.cc
  install_objects libfmt-dev libfmt.a
}

# Debian has no archive of cctz, but Abseil's archives contain the same code in another namespace.
build_cctz() {
  mkdir "$SYSROOT/usr/include/cctz"
  cat >"$SYSROOT/usr/include/cctz/time_zone.h" <<TEXT
#pragma once
#include <absl/time/internal/cctz/include/cctz/time_zone.h>
namespace cctz = absl::time_internal::cctz;
TEXT
  echo "libabsl-dev usr/include/cctz/time_zone.h" >>"$SYSROOT/owners"
}

# Only the checksums.
build_isal() {
  local file
  enter_source libisal-dev
  "$WORK/clang" -Iinclude -c crc/crc_base.c crc/crc64_base.c
  if [ "$ARCH" = amd64 ]; then
    for file in crc/*.asm; do
      nasm -f elf64 -Iinclude/ -Icrc/ -DHAVE_AS_KNOWS_AVX512 -DAS_FEATURE_LEVEL=10 \
        -o "$(basename "$file" .asm).o" "$file"
    done
  else
    "$WORK/clang" -Iinclude -c crc/aarch64/*.c
    # Clang's assembler does not accept these files.
    "$WORK/clang" -Iinclude -fno-integrated-as -D__ASSEMBLY__ -c crc/aarch64/*.S
  fi
  install_objects libisal-dev libisal.a
}

# Debian's archive lacks the functions that choose the widest vectors at run time.
build_xxhash() {
  [ "$ARCH" = amd64 ] || return 0
  enter_source libxxhash-dev
  "$WORK/clang" -O3 -c xxh_x86dispatch.c
  install_objects libxxhash-dev libxxhash_dispatch.a
}

# Debian's archive needs Kerberos, which has none. storage/object chooses the CA bundle.
build_curl() {
  enter_source libcurl4-openssl-dev
  cmake -S . -B out -G Ninja -DCMAKE_SYSTEM_NAME=Linux -DCMAKE_SYSTEM_PROCESSOR="$CPU" \
    -DCMAKE_C_COMPILER="$WORK/clang" -DCMAKE_AR="/usr/bin/$TRIPLE-ar" \
    -DCMAKE_RANLIB="/usr/bin/$TRIPLE-ranlib" -DCMAKE_FIND_ROOT_PATH="$SYSROOT" \
    -DCMAKE_FIND_ROOT_PATH_MODE_{INCLUDE,LIBRARY,PACKAGE}=ONLY \
    -DCMAKE_LIBRARY_ARCHITECTURE="$TRIPLE" -DBUILD_{SHARED_LIBS,CURL_EXE,TESTING}=OFF \
    -DHTTP_ONLY=ON -DCURL_USE_OPENSSL=ON -DCURL_USE_{LIBPSL,LIBSSH2}=OFF -DUSE_LIBIDN2=OFF \
    -DCURL_ZLIB=OFF -DCURL_DISABLE_NTLM=ON -DCURL_CA_{BUNDLE,PATH}=none -DHAVE_POLL_FINE=1
  cmake --build out --target libcurl
  install_archive libcurl4-openssl-dev out/lib/libcurl.a libcurl.a
}

# Journal files may be compressed with any of the three algorithms.
build_systemd() {
  # The build needs Jinja, which Debian installs only for its own Python.
  local PATH=/usr/bin:$PATH
  enter_source libsystemd-dev
  # The build insists on libmount, which libsystemd does not use.
  printf 'Name: mount\nDescription: placeholder\nVersion: 2.38\n' >mount.pc
  cat >cross.ini <<TEXT
[binaries]
c = '$WORK/clang'
cpp = '$WORK/clang++'
ar = '$TRIPLE-ar'
pkgconfig = 'pkg-config'
[properties]
needs_exe_wrapper = true
sys_root = '$SYSROOT'
pkg_config_libdir = ['$LIB/pkgconfig', '$PWD']
[host_machine]
system = 'linux'
cpu_family = '$CPU'
cpu = '$CPU'
endian = 'little'
TEXT
  meson setup out --cross-file cross.ini --buildtype plain -Dmode=release -Dstatic-libsystemd=pic \
    -D{xz,lz4,zstd}=true -D{gcrypt,openssl,libcurl,zlib,efi,tests,translations,man}=false
  ninja -C out version.h
  ninja -C out libsystemd.a
  install_archive libsystemd-dev out/libsystemd.a libsystemd.a
}

# ----------------------------------------------------------------

# Runs a function in a subshell, and shows its output only if it fails.
step() { # function
  local log=$WORK/$1.log status
  say "$ARCH: ${1//_/ }"
  # As the condition of an `if`, the subshell would ignore errors.
  set +e
  (
    set -e
    "$1"
  ) >"$log" 2>&1
  status=$?
  set -e
  [ "$status" = 0 ] || {
    tail -n 30 "$log" >&2
    die "${1//_/ } failed; see $log"
  }
}

main() {
  local wanted library
  configure_apt
  if ! private_apt update --error-on=any; then
    # A developer may work offline, but SECURITY.md promises that a release has the current fixes.
    [ -z "${LIGNUM_RELEASING:-}" ] ||
      die "cannot update the package lists, so the release could lack security fixes; check the mirror"
    say "cannot update the package lists; security fixes may be missing"
  fi
  wanted=$(fingerprint) ||
    die "cannot find Debian's packages; check the network, or set LIGNUM_DEBIAN_MIRROR"
  [ "$wanted" != "$(cat "$SYSROOT/fingerprint" 2>/dev/null)" ] || return 0

  rm -rf "$SYSROOT" "$WORK/debs" "$WORK/sources"
  step unpack_packages
  write_compilers
  for library in fmt cctz isal xxhash curl systemd; do step "build_$library"; done
  rm -rf "$WORK/debs" "$WORK/sources"
  printf '%s\n' "$wanted" >"$SYSROOT/fingerprint"
}

main
