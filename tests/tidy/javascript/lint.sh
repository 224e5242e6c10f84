#!/usr/bin/env bash
# Runs ESLint on the JavaScript files that unchecked_files.txt does not list, and tsc on those of
# them that are not tests. Needs Node.js, and installs both linters into build/javascript.
# usage: lint.sh DIRECTORY...      (./dev lint calls it, from the top of the checkout)
set -euo pipefail

readonly CONFIG=tests/tidy/javascript TOOLS=$PWD/build/javascript
readonly UNCHECKED=$CONFIG/unchecked_files.txt

die() {
  printf 'lint: %s\n' "$*" >&2
  exit 1
}

install_linters() {
  local wanted
  wanted=$(cat "$CONFIG"/package{,-lock}.json | sha256sum)
  # The stamp is in node_modules, so that it is deleted with the packages.
  if [ "$wanted" != "$(cat "$TOOLS/node_modules/.installed" 2>/dev/null)" ]; then
    echo "setup: installing ESLint and TypeScript into build/javascript" >&2
    mkdir -p "$TOOLS"
    cp "$CONFIG"/package{,-lock}.json "$TOOLS"
    npm ci --prefix "$TOOLS" --cache "$TOOLS/cache" --include=dev --include=optional \
      --ignore-scripts --no-audit --no-fund --loglevel=error >&2 ||
      die "npm could not install them (see above)"
    echo "$wanted" >"$TOOLS/node_modules/.installed"
  fi
}

run_eslint() { # argument...
  "$TOOLS/node_modules/.bin/eslint" --config "$work_dir/eslint.config.mjs" --max-warnings 0 "$@"
}

run_tsc() { # file...
  (cd "$work_dir" && "$TOOLS/node_modules/.bin/tsc" --ignoreConfig --noEmit --allowJs --checkJs \
    --strict --target esnext --lib esnext,dom --module preserve --moduleDetection force "$@")
}

# A linter whose settings match no file, or enable no rule, would pass everything.
expect_findings() {
  local file=server/http/ui/lib/faulty.js output
  local text='export const faulty = untyped => untyped + undeclared;'
  if output=$(run_eslint --stdin --stdin-filename "$file" <<<"$text" 2>&1) ||
    [[ $output != *no-undef* ]]; then
    die "ESLint does not report an undeclared variable:"$'\n'"$output"
  fi
  echo "$text" >"$work_dir/faulty.js"
  if output=$(run_tsc faulty.js 2>&1) || [[ $output != *TS7006* ]]; then
    die "tsc does not report a parameter without a type:"$'\n'"$output"
  fi
}

install_linters
# The configuration imports packages, which Node.js finds only in the directories above it.
work_dir=$(mktemp -d "$TOOLS/run.XXXXXX")
trap 'rm -rf "$work_dir"' EXIT
cp "$CONFIG/eslint.config.mjs" "$work_dir"
expect_findings

status=0
declare -A is_unchecked=()
listed=$(sed '/^#/d' "$UNCHECKED")
for file in $listed; do
  is_unchecked[$file]=1
  # Otherwise a new file of that name would not be checked.
  [ -f "$file" ] || { echo "lint: $file does not exist; remove it from $UNCHECKED" >&2 && status=1; }
done

found=$(find "$@" -name node_modules -prune -o -type f -regex '.*\.[cm]?js' -print | sort)
linted=() typed=()
while read -r file; do
  # tsc also reports the errors of imported modules, so it reads copies, in which the unchecked
  # ones are marked. It still infers the types of their exports.
  mkdir -p "$work_dir/${file%/*}"
  if [ -n "${is_unchecked[$file]:-}" ]; then
    { echo '// @ts-nocheck' && sed '1{/^#!/d}' "$file"; } >"$work_dir/$file"
  else
    cp "$file" "$work_dir/$file"
    linted+=("$file")
    [[ $file = tests/* ]] || typed+=("$file")
  fi
done <<<"$found"

[ ${#linted[@]} = 0 ] || run_eslint "${linted[@]}" >&2 || status=1
[ ${#typed[@]} = 0 ] || run_tsc "${typed[@]}" >&2 || status=1
echo "lint: JavaScript files checked: ${#linted[@]} by ESLint, ${#typed[@]} by tsc" >&2
exit "$status"
