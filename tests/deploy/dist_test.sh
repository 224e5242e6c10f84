#!/usr/bin/env bash
# Tests the packages of `./dev dist`; `./dev test-dist` builds them first. Needs root.
#   tests/deploy/dist_test.sh [amd64|arm64] [--cluster]
# Programs for another architecture run under qemu. With --cluster, the end-to-end tests of
# build/dev also run against the static programs. Exits with 77 if it cannot run here.
set -euo pipefail
readonly SKIPPED=77
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=tests/support/node.sh
. tests/support/node.sh
export PATH=$PATH:/usr/sbin:/sbin

skip() {
  say "SKIPPED: $*"
  exit "$SKIPPED"
}

arch=$(dpkg --print-architecture)
cluster=""
for argument in "$@"; do
  case $argument in
    amd64 | arm64) arch=$argument ;;
    --cluster) cluster=yes ;;
    *) die "unknown argument '$argument' (amd64, arm64, --cluster)" ;;
  esac
done
if [ "$arch" = amd64 ]; then cpu=x86_64; else cpu=aarch64; fi
readonly PACKAGES=$PWD/build/dist-packages PROGRAMS=$PWD/build/dist-$arch/root/usr/bin
archive=$(compgen -G "$PACKAGES/*-$arch.tar.gz") || skip "run './dev dist --arch $arch' first"
deb=$(compgen -G "$PACKAGES/lignum_*_$arch.deb")
rpm=$(compgen -G "$PACKAGES/lignum-[0-9]*.$cpu.rpm")
agent_deb=$(compgen -G "$PACKAGES/lignum-agent_*_$arch.deb")
agent_rpm=$(compgen -G "$PACKAGES/lignum-agent-*.$cpu.rpm")
sbom=${archive%.tar.gz}.cdx.json
emulator=""
[ "$cpu" = "$(uname -m)" ] || emulator=qemu-$cpu-static

# Fails unless the output of a command matches an extended regular expression.
expect() { # pattern command...
  local pattern=$1 output
  shift
  output=$("$@" 2>&1) || true
  grep -qE -- "$pattern" <<<"$output" || die "expected /$pattern/ from '$*', but got: $output"
}

# Runs a command, and shows its output only if it fails.
quietly() { # command...
  local output
  output=$("$@" 2>&1) || die "'$*' failed: $output"
}

# ---------------------------------------------------------------- the archive

# Runs a program of the archive in $root, and records the files that it accesses.
in_root() { # program argument...
  strace -f -qq -e trace=%file -A -o "$work_dir/trace" \
    chroot "$root" ${emulator:+"/$emulator"} "/bin/$1" "${@:2}"
}

start_in_root() {
  rm -f "$root/port"
  # With -D, the process that the shell starts and kills is logd itself.
  strace -D -f -qq -e trace=%file -A -o "$work_dir/logd.trace" \
    chroot "$root" ${emulator:+"/$emulator"} /bin/logd --listen localhost:7400 --data /data \
    --port-file /port 2>>"$work_dir/logd-1.log" </dev/null &
  processes[1]=$!
  ln -sf "$root/port" "$work_dir/port-1"
  wait_until serving 1 || die "logd did not start: $(cat "$work_dir/logd-1.log")"
}

test_checksums_match() {
  (cd "$PACKAGES" && sha256sum --check --quiet SHA256SUMS)
  local package
  for package in "$archive" "$deb" "$rpm" "$agent_deb" "$agent_rpm" "$sbom"; do
    expect " ${package##*/}$" cat "$PACKAGES/SHA256SUMS"
  done
}

test_programs_are_static_and_position_independent() {
  local program headers
  for program in logd logctl; do
    headers=$(readelf --file-header --program-headers --dynamic "$root/bin/$program")
    ! grep -E 'NEEDED|INTERP|TEXTREL' <<<"$headers" || die "$program is not fully static"
    expect 'Type: +DYN' echo "$headers"
    expect 'GNU_STACK.* RW ' readelf --wide --program-headers "$root/bin/$program"
  done
}

test_archive_has_licenses_manuals_and_completions() {
  local source
  for source in glibc gcc-12 openssl curl systemd boost1.81; do
    expect "^$source [0-9]" cat "$root/share/doc/lignum/THIRD-PARTY"
  done
  expect 'Apache License' cat "$root/share/doc/lignum/copyright"
  expect '^\.TH' zcat "$root/share/man/man8/logd.8.gz"
  expect 'complete ' cat "$root/share/bash-completion/completions/logctl"
}

test_sbom_describes_the_packaged_programs() {
  local name
  for name in logd logctl; do
    expect "$(sha256sum <"$root/bin/$name" | cut -c 1-64)" cat "$sbom"
  done
  # The last two consist of headers.
  for name in glibc openssl curl cli11 tomlplusplus; do
    expect "pkg:deb/debian/$name@[0-9].*distro=debian-12" cat "$sbom"
  done
  # These are in the sysroot, but the programs contain no code of theirs.
  ! grep -E 'debian/(linux|base-files)@' "$sbom" || die "the SBOM lists an unused package"
}

test_unlisted_archive_is_rejected() {
  echo '0 0 10 1 /usr/lib/libunknown.a(file.o):(.text)' >"$work_dir/link.map"
  ! server/deploy/used_libraries.sh "build/sysroot-$arch" "$work_dir" \
    >/dev/null 2>"$work_dir/errors" || die "used_libraries.sh accepted an unknown archive"
  expect 'libunknown.a is linked' cat "$work_dir/errors"
}

test_node_serves_in_an_empty_root() {
  local http=http://127.0.0.1:7402
  start_in_root
  quietly in_root logctl --endpoints localhost:7400 streams create app
  seq 500 | quietly in_root logctl append app
  expect '^500$' in_root logctl count app
  expect '^lignum_appended_records_total [1-9]' curl -s --noproxy '*' "$http/metrics"
  expect 'no time zone database' \
    curl -s --noproxy '*' "$http/v1/streams/app/counts?by=1d&tz=Europe/Berlin"
  end_node 1 TERM
}

test_node_ignores_the_modules_of_the_host() {
  mkdir -p "$root"/{etc,usr/lib/ssl,usr/share/zoneinfo/Europe}
  printf '%s\n' 'hosts: mymachines resolve myhostname files dns' 'passwd: systemd files' \
    >"$root/etc/nsswitch.conf"
  printf '%s\n' 'openssl_conf = init' '[init]' 'providers = providers' '[providers]' 'fips = fips' \
    '[fips]' 'activate = 1' >"$root/usr/lib/ssl/openssl.cnf"
  echo '127.0.0.1 node.test' >"$root/etc/hosts"
  cp {,"$root"}/usr/share/zoneinfo/Europe/Berlin
  start_in_root
  expect '^500$' in_root logctl --endpoints node.test:7400 count app
  expect '"records":500' \
    curl -s --noproxy '*' 'http://127.0.0.1:7402/v1/streams/app/counts?by=1d&tz=Europe/Berlin'
  end_node 1 TERM
}

# The server is not S3, which logctl can only notice after it has accepted the certificate.
test_s3_trusts_the_ca_bundle_of_the_host() (
  local list=(in_root logctl backups ls s3://bucket/path) trusted='does not reply like S3'
  export AWS_ENDPOINT_URL=https://localhost:9443 AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=secret
  export no_proxy='*'
  unset AWS_CA_BUNDLE SSL_CERT_FILE
  quietly openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost \
    -addext subjectAltName=DNS:localhost -keyout "$work_dir/key.pem" -out "$root/ca.pem"
  openssl s_server -quiet -www -accept 127.0.0.1:9443 -key "$work_dir/key.pem" \
    -cert "$root/ca.pem" >/dev/null 2>&1 &
  trap 'kill $!' EXIT
  wait_until curl -sk -o /dev/null "$AWS_ENDPOINT_URL" || die "openssl s_server did not start"
  expect 'Set AWS_CA_BUNDLE' "${list[@]}"
  SSL_CERT_FILE=/ca.pem expect "$trusted" "${list[@]}"
  AWS_CA_BUNDLE=/ca.pem SSL_CERT_FILE=/missing expect "$trusted" "${list[@]}"
  install -D "$root/ca.pem" "$root/etc/pki/tls/certs/ca-bundle.crt"
  expect "$trusted" "${list[@]}"
)

test_no_library_was_opened() {
  local accesses
  # The lines between these two calls belong to chroot itself.
  accesses=$(sed '/execve("[^"]*chroot"/,/ chroot(/d' "$work_dir"/{trace,logd.trace})
  expect '/etc/hosts' echo "$accesses"
  expect '"/data' echo "$accesses"
  ! grep -E '\.so[".]|openssl\.cnf' <<<"$accesses" || die "the programs opened the files above"
}

test_programs_read_the_golden_files_of_every_architecture() {
  quietly build/venv/bin/python -Bm pytest "--programs=$PROGRAMS" tests/compatibility/golden_test.py
}

# ---------------------------------------------------------------- the .deb and the .rpm

# Without a shell, the packages' scripts cannot run.
test_packages_unpack_into_an_empty_root() {
  local root
  root=$work_dir/deb
  mkdir -p "$root/var/lib/dpkg"
  quietly dpkg --root "$root" --log /dev/null --force-architecture --unpack "$deb"
  quietly rpm --root "$work_dir/rpm" --install --nodeps --noscripts --ignorearch "$rpm"
  for root in "$work_dir"/{deb,rpm}; do
    [ -z "$emulator" ] || cp "$(command -v "$emulator")" "$root"
    cmp "$PROGRAMS/logd" "$root/usr/bin/logd"
    quietly chroot "$root" ${emulator:+"/$emulator"} /usr/bin/logctl --version
  done
  quietly chroot "$root" ${emulator:+"/$emulator"} /usr/bin/logd check-config \
    --config /etc/lignum/logd.toml
}

# Installs the agent beside the server in $system, and removes it.
check_agent() { # package, command that installs it, command that removes it
  local unit=$system/etc/systemd/system/multi-user.target.wants/lignum-agent.service user groups
  cp "$1" "$system/run"
  quietly chroot "$system" sh -c "$2 /run/${1##*/}"
  [ -L "$unit" ] || die "the installation did not enable lignum-agent.service"
  cmp "$PROGRAMS/logctl" "$system/usr/lib/lignum-agent/logctl"
  user=$(sed -n 's/^User=//p' server/deploy/systemd/lignum-agent.service)
  groups=$(sed -n 's/^SupplementaryGroups=//p' server/deploy/systemd/lignum-agent.service)
  chroot "$system" install -D -o lignum -g lignum -m 640 /dev/null /var/lib/lignum/token
  expect 'token: Permission denied' \
    chroot --userspec "$user:$user" --groups "${groups// /,}" "$system" cat /var/lib/lignum/token
  install -D /dev/null "$system/var/lib/lignum-agent/inputs.d/follow-app.json"
  expect 'the positions stay' chroot "$system" sh -c "$3"
  if [ -e "$system/usr/lib/lignum-agent" ] || [ -L "$unit" ]; then die "the removal left files"; fi
  [ -e "$system/usr/bin/logctl" ] || die "the removal of the agent deleted logctl"
}

# Installs, upgrades and removes a package on a disposable overlay of this system, in which systemd
# does not appear to be running.
check_scripts() { # package, command that installs it, command that removes it, agent's package
  local layer=$work_dir/layer system=$work_dir/layer/system
  local enabled=$system/etc/systemd/system/multi-user.target.wants/logd.service
  if getent passwd lignum >/dev/null || ! command -v systemctl >/dev/null; then
    say "  SKIPPED: this needs a system with systemctl and without the user lignum"
    return
  fi
  mkdir -p "$layer"
  mount -t tmpfs tmpfs "$layer"
  mkdir "$layer"/{changes,work,system}
  if ! mount -t overlay overlay -o "lowerdir=/,upperdir=$layer/changes,workdir=$layer/work" "$system"
  then
    say "  SKIPPED: cannot mount an overlay file system"
    umount "$layer"
    return
  fi
  mount -t tmpfs tmpfs "$system/run"
  mount -t tmpfs tmpfs "$system/dev"
  cp -a /dev/null "$system/dev"
  cp "$1" "$system/run"
  local install=(quietly chroot "$system" sh -c "$2 /run/${1##*/}")

  "${install[@]}"
  expect '^lignum:.*:/var/lib/lignum:/usr/sbin/nologin$' cat "$system/etc/passwd"
  [ -L "$enabled" ] || die "the installation did not enable logd.service"
  check_agent "$4" "$2" "${3/lignum/lignum-agent}"

  quietly chroot "$system" systemctl disable logd.service
  echo '# edited' >>"$system/etc/lignum/logd.toml"
  "${install[@]}"
  [ ! -L "$enabled" ] || die "the upgrade enabled logd.service again"
  expect '^# edited' cat "$system/etc/lignum/logd.toml"

  quietly chroot "$system" systemctl enable logd.service
  install -D /dev/null "$system/var/lib/lignum/records"
  expect 'the records stay' chroot "$system" sh -c "$3"
  if [ -e "$system/usr/bin/logd" ] || [ -L "$enabled" ]; then die "the removal left files"; fi
  [ -e "$system/var/lib/lignum/records" ] || die "the removal deleted the records"
  umount --lazy "$layer"
}

test_deb_scripts_manage_the_user_and_the_service() {
  check_scripts "$deb" "dpkg --force-architecture --force-depends --install" \
    "dpkg --purge lignum:$arch" "$agent_deb"
}

test_rpm_scripts_manage_the_user_and_the_service() {
  local rpm_command="rpm --dbpath /run/rpm --nodeps"
  check_scripts "$rpm" "$rpm_command --ignorearch --replacepkgs --upgrade" \
    "$rpm_command --erase lignum" "$agent_rpm"
}

# ---------------------------------------------------------------- the end-to-end tests

# Within this mount namespace, the static programs take the place of those in build/dev.
run_cluster_tests() {
  local program ctest as_user=()
  # sudo resets PATH, which then has no ctest, or an older one.
  ctest=$(sed -n 's/^CMAKE_CTEST_COMMAND:INTERNAL=//p' build/dev/CMakeCache.txt)
  [ -z "${SUDO_UID:-}" ] ||
    as_user=(setpriv --reuid "$SUDO_UID" --regid "${SUDO_GID:?}" --init-groups --reset-env)
  for program in logd logctl; do mount --bind "$PROGRAMS/$program" "build/dev/bin/$program"; done
  say "jepsen refuses the static logd"
  expect 'did not load liblignum_faults.so' \
    build/dev/bin/jepsen live --time 1s --report "$work_dir/report.html"
  "${as_user[@]}" "$ctest" --test-dir build/dev --parallel "$(nproc)" --output-on-failure \
    --no-tests=error -L e2e -E '^Live\.'
}

# ----------------------------------------------------------------

# Each part runs in its own namespaces. The package tests use fixed ports, but the end-to-end tests
# need the host's addresses.
case ${LIGNUM_DIST_TEST_PART:-} in
  "")
    unshare --mount --net true 2>/dev/null || skip "this test needs root, for chroot and mount"
    LIGNUM_DIST_TEST_PART=packages unshare --mount --net tests/deploy/dist_test.sh "$arch"
    [ -z "$cluster" ] ||
      LIGNUM_DIST_TEST_PART=cluster unshare --mount tests/deploy/dist_test.sh "$arch"
    say "dist_test: passed"
    ;;
  cluster)
    make_work_dir dist-test
    run_cluster_tests
    ;;
  packages)
    make_work_dir dist-test
    trap 'umount --lazy "$work_dir/layer" 2>/dev/null || true; remove_work_dir' EXIT
    ip link set lo up
    root=$work_dir/root
    mkdir "$root"
    tar -xzf "$archive" --strip-components 1 -C "$root"
    [ -z "$emulator" ] || cp "$(command -v "$emulator")" "$root"
    # In the order of their definitions: later tests use the records and traces of earlier ones.
    mapfile -t tests < <(grep -oE '^test_[a-z0-9_]+' tests/deploy/dist_test.sh)
    for test in "${tests[@]}"; do
      name=${test#test_}
      say "${name//_/ }"
      "$test"
    done
    ;;
esac
