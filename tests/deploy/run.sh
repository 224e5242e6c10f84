#!/usr/bin/env bash
# Runs the tests of the packages, the image, the Compose file and the Helm chart (docs/internals/testing.md).
#
#   tests/deploy/run.sh [NAME...]      NAME is, for example, chart for chart_test.py; default: all
#
# A test that lacks a tool is skipped. With LIGNUM_NO_SKIP=1, that counts as a failure.
# PYTEST_ADDOPTS='-k PATTERN' selects some of the tests in a Python file.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit 1
readonly SKIPPED=77
shopt -s nullglob

# In these, Podman's firewall rules, ports and mounts stay private, and no process outlives the test.
readonly NAMESPACES=(unshare --net --mount --pid --fork --kill-child --mount-proc)
# The shell remains as process 1, which reaps the daemons of Podman.
# shellcheck disable=SC2016
readonly INIT='mkdir -p /var/lib/cni && mount -t tmpfs none /var/lib/cni &&
  mount -t tmpfs none /run && ip link set lo up && LIGNUM_ISOLATED=1 "$@"; exit $?'

run_test() { # file
  local command=("$1")
  [[ $1 != *.py ]] ||
    command=(env PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 build/venv/bin/python -Bm pytest -vs "$1")
  if [[ $1 =~ /(image|compose)_test ]] && { type podman ip && "${NAMESPACES[@]}" true; } &>/dev/null; then
    command=("${NAMESPACES[@]}" bash -c "$INIT" - "${command[@]}")
  fi
  "${command[@]}"
}

scripts=()
[ $# != 0 ] || scripts=(tests/deploy/*_test.{py,sh})
for name in "$@"; do
  found=(tests/deploy/"${name%_test}"_test.[ps][yh])
  if [ ${#found[@]} = 0 ]; then
    printf 'run.sh: there is no test %s in tests/deploy\n' "$name" >&2
    exit 2
  fi
  scripts+=("${found[@]}")
done

summary=""
failed=0
for script in "${scripts[@]}"; do
  printf '\n== %s\n' "$script"
  started=$SECONDS
  run_test "$script" </dev/null
  case $? in
    0) verdict=passed ;;
    "$SKIPPED") verdict=SKIPPED && [ -n "${LIGNUM_NO_SKIP:-}" ] && failed=1 ;;
    *) verdict=FAILED failed=1 ;;
  esac
  summary+=$(printf '%-24s %-7s %4d s' "${script##*/}" "$verdict" $((SECONDS - started)))$'\n'
done
printf '\n%s' "$summary"
exit "$failed"
