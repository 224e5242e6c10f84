#!/usr/bin/env bash
# Runs the compiler for a precompiled header, in place of ccache: precompile.sh CHECKOUT COMMAND...
#
# A precompiled header contains absolute paths, so it cannot come from another checkout's cache, and
# its own checksum would keep the files that use it from doing so. For those files, ccache hashes
# HEADER.sum instead (CCACHE_PCH_EXTSUM). This script writes that file. It must change whenever the
# header's meaning does, or ccache would return stale objects, so it covers the command and the
# contents of every file that the compiler has read.
set -euo pipefail
checkout=$1
shift
previous=""
for argument in "$@"; do
  case $previous in
    -o) output=$argument ;;
    -MF) dependencies=$argument ;;
  esac
  previous=$argument
done
[[ $output == *.[gp]ch ]] || exec "$@"

rm -f "$output.sum"
"$@"
# Without -r, read joins the lines of the rule and resolves the escapes in its paths.
# shellcheck disable=SC2162
read -a files <"$dependencies"
inputs=$(echo "$@" && sha256sum -- "${files[@]:1}")
sha256sum <<<"${inputs//"$checkout"/}" >"$output.sum"
