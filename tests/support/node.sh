# shellcheck shell=bash
# Sourced by demo.sh and bench.sh: starts private servers and cleans up after them.

say() { printf '%s\n' "$*"; }
die() {
  printf '%s: %s\n' "${0##*/}" "$*" >&2
  exit 1
}

# Sets `work_dir`, a temporary directory for this run under build/. On exit it is removed, and
# every background job is killed.
make_work_dir() {
  mkdir -p build
  work_dir=$(mktemp -d "$PWD/build/${1:?}.XXXXXX")
  # Indexed by server number.
  processes=() endpoints=()
  trap 'remove_work_dir' EXIT
  trap 'printf "%s: line %s failed\n" "${0##*/}" "$LINENO" >&2' ERR
  trap 'exit 130' INT TERM HUP
}

remove_work_dir() {
  set +e
  trap '' INT TERM HUP
  local process
  # Only running jobs: the ID of a process that has ended may belong to another program by now.
  for process in $(jobs -pr); do
    kill -9 "$process" 2>/dev/null && wait "$process" 2>/dev/null
  done
  rm -rf "$work_dir"
}

# Waits up to a minute for a condition.
wait_until() { # command...
  local tries
  for ((tries = 0; tries < 1200; tries++)); do
    if "$@"; then return 0; fi
    sleep 0.05
  done
  return 1
}

# Starts a logd with the data directory $work_dir/data-NUMBER and waits until it serves. Sets its entries
# in `endpoints` and `processes`. A restart reuses the port.
start_node() { # directory of binaries, number, flags...
  local bin=$1 number=$2
  shift 2
  rm -f "$work_dir/port-$number"
  "$bin/logd" --listen "${endpoints[number]:-127.0.0.1:0}" --data "$work_dir/data-$number" \
    --port-file "$work_dir/port-$number" "$@" &>>"$work_dir/logd-$number.log" </dev/null &
  processes[number]=$!
  wait_until serving "$number" || {
    cat "$work_dir/logd-$number.log" >&2
    die "logd did not start"
  }
  endpoints[number]=127.0.0.1:$(cat "$work_dir/port-$number")
}

# True when the port is known; exits if logd has terminated.
serving() { # number
  [ -s "$work_dir/port-$1" ] && return 0
  kill -0 "${processes[$1]}" 2>/dev/null || {
    cat "$work_dir/logd-$1.log" >&2
    local status=0
    wait "${processes[$1]}" || status=$?
    die "logd $1 exited with status $status: $(tail -n 1 "$work_dir/logd-$1.log" | cut -d ' ' -f 2-)"
  }
  return 1
}

# Sends a signal to a server and waits for it to exit.
end_node() { # number, signal
  kill "-$2" "${processes[$1]}"
  wait "${processes[$1]}" 2>/dev/null || true
  unset "processes[$1]"
}
