#!/usr/bin/env bash
# Packages the static programs that `./dev dist` has built:
#   server/deploy/package.sh amd64|arm64
# Writes the .tar.gz, .deb, .rpm, SBOM and SHA256SUMS to build/dist-packages, and the files of the
# container image to build/dist-ARCH/root.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
umask 022

die() {
  printf 'package: %s\n' "$*" >&2
  exit 1
}

readonly ARCH=${1:-}
case $ARCH in
  amd64) readonly CPU=x86_64 ;;
  arm64) readonly CPU=aarch64 ;;
  *) die "unknown architecture '$ARCH'; use amd64 or arm64" ;;
esac
readonly BUILD=$PWD/build/dist-$ARCH OUTPUT=$PWD/build/dist-packages
readonly ROOT=$BUILD/root STAGE=$BUILD/stage
[ -x "$BUILD/bin/logd" ] || die "$BUILD/bin/logd is missing; run ./dev dist --arch $ARCH"
VERSION=$(sed -n 's/^LIGNUM_VERSION:INTERNAL=//p' "$BUILD/CMakeCache.txt")
# To dpkg and rpm, 1.1.0~dev is older than 1.1.0, so that the release replaces it.
readonly VERSION PACKAGE_VERSION=${VERSION/-/"~"}

# Writes standard input to a file, and creates its directory.
put() { install -D -m 644 /dev/stdin "$1"; }

run_logctl() {
  local emulator=()
  [ "$CPU" = "$(uname -m)" ] || emulator=("qemu-$CPU-static")
  "${emulator[@]}" "$ROOT/usr/bin/logctl" "$@"
}

stage_root() {
  install -D --strip --strip-program="$CPU-linux-gnu-strip" -t "$ROOT/usr/bin" \
    "$BUILD"/bin/{logd,logctl}
  put "$ROOT/usr/share/doc/lignum/copyright" <LICENSE
  server/deploy/third_party.sh "build/sysroot-$ARCH" <"$STAGE/libraries" |
    put "$ROOT/usr/share/doc/lignum/THIRD-PARTY"
}

# The files of all three packages.
stage_common() {
  local share=$STAGE/common/usr/share page
  cp -a "$ROOT" "$STAGE/common"
  for page in logctl.1 logd.8; do
    scdoc <"docs/man/$page.scd" | gzip -9n | put "$share/man/man${page#*.}/$page.gz"
  done
  run_logctl completion bash | put "$share/bash-completion/completions/logctl"
  run_logctl completion zsh | put "$share/zsh/site-functions/_logctl"
  run_logctl completion fish | put "$share/fish/vendor_completions.d/logctl.fish"
  gzip -9n <CHANGELOG.md | put "$share/doc/lignum/changelog.gz"
}

# The files of the .deb and the .rpm, which also install a service.
stage_service() { # directory
  cp -a "$STAGE/common" "$1"
  put "$1/usr/lib/systemd/system/logd.service" <server/deploy/systemd/logd.service
  put "$1/etc/lignum/logd.toml" <server/deploy/systemd/logd.toml
}

# The files of the package lignum-agent. Its logctl is a private copy, so that it can be installed
# beside the package lignum, in any version.
stage_agent() { # directory
  install -D -t "$1/usr/lib/lignum-agent" "$ROOT/usr/bin/logctl"
  install -D -m 644 -t "$1/usr/share/doc/lignum-agent" "$ROOT"/usr/share/doc/lignum/*
  put "$1/usr/lib/systemd/system/lignum-agent.service" <server/deploy/systemd/lignum-agent.service
  put "$1/etc/lignum-agent/agent.toml" <server/deploy/systemd/agent.toml
}

# One directory, laid out like /usr/local.
make_archive() {
  local name=lignum-$VERSION-linux-$ARCH
  cp -a "$STAGE/common/usr" "$STAGE/$name"
  install -D -m 644 -t "$STAGE/$name/share/doc/lignum/examples" server/deploy/systemd/*
  tar -czf "$STAGE/packages/$name.tar.gz" --sort=name --owner=0 --group=0 --numeric-owner \
    -C "$STAGE" "$name"
}

make_deb() { # package, whose files are staged
  local tree=$STAGE/$1 sources=server/deploy/debian/$1 kib
  kib=$(du -sk --apparent-size "$tree" | cut -f 1)
  (cd "$tree" && find usr -type f | sort | xargs md5sum) >"$STAGE/md5sums"
  put "$tree/DEBIAN/md5sums" <"$STAGE/md5sums"
  sed "s/@VERSION@/$PACKAGE_VERSION/; s/@ARCH@/$ARCH/; s/@KIB@/$kib/" "$sources/control" |
    put "$tree/DEBIAN/control"
  find "$tree/etc" -type f -printf '/etc/%P\n' | put "$tree/DEBIAN/conffiles"
  install -t "$tree/DEBIAN" "$sources"/{postinst,prerm,postrm}
  dpkg-deb --root-owner-group -Zxz --build "$tree" "$STAGE/packages" >/dev/null
}

make_debs() {
  stage_service "$STAGE/lignum"
  mv "$STAGE"/lignum/usr/share/zsh/{site-functions,vendor-completions}
  make_deb lignum
  stage_agent "$STAGE/lignum-agent"
  make_deb lignum-agent
}

make_rpms() {
  stage_service "$STAGE/rpm"
  stage_agent "$STAGE/rpm"
  rpmbuild -bb --target "$CPU-linux" --dbpath "$STAGE/rpmbuild/db" \
    --define "_topdir $STAGE/rpmbuild" --define "lignum_version $PACKAGE_VERSION" \
    --define "lignum_files $STAGE/rpm" server/deploy/rpm/lignum.spec >"$STAGE/rpm.log" 2>&1 || {
    cat "$STAGE/rpm.log" >&2
    die "rpmbuild failed (see above)"
  }
  mv "$STAGE/rpmbuild/RPMS/$CPU"/*.rpm "$STAGE/packages"
}

make_sbom() {
  server/deploy/sbom.py "$VERSION" "$ROOT"/usr/bin/{logd,logctl} <"$STAGE/libraries" \
    >"$STAGE/packages/lignum-$VERSION-linux-$ARCH.cdx.json"
}

rm -rf "$ROOT" "$STAGE"
mkdir -p "$STAGE/packages" "$OUTPUT"
server/deploy/used_libraries.sh "build/sysroot-$ARCH" "$BUILD" >"$STAGE/libraries"
stage_root
stage_common
make_archive
make_debs
make_rpms
make_sbom

# The packages of the other architecture stay.
rm -f "$OUTPUT"/lignum*{"$ARCH","$CPU"}.*
for package in "$STAGE"/packages/*; do
  mv "$package" "$OUTPUT"
  echo "package: build/dist-packages/${package##*/}" >&2
done
server/deploy/checksums.sh "$OUTPUT"
rm -rf "$STAGE"
