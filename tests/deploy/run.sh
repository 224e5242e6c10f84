#!/usr/bin/env bash
# Runs the tests of the packages, the image, the Compose file and the Helm chart (docs/testing.md).
#
#   tests/deploy/run.sh [NAME...]      NAME is, for example, chart for chart_test.py; default: all
#
# A test that lacks a tool is skipped. With LIGNUM_NO_SKIP=1, that counts as a failure.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit 1
readonly SKIPPED=77
shopt -s nullglob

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
  "$script" </dev/null
  case $? in
    0) verdict=passed ;;
    "$SKIPPED") verdict=SKIPPED && [ -n "${LIGNUM_NO_SKIP:-}" ] && failed=1 ;;
    *) verdict=FAILED failed=1 ;;
  esac
  summary+=$(printf '%-24s %-7s %4d s' "${script##*/}" "$verdict" $((SECONDS - started)))$'\n'
done
printf '\n%s' "$summary"
exit "$failed"
