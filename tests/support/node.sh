# shellcheck shell=bash
# Sourced by demo.sh and bench.sh: servers of their own, and the cleaning up after them.

say() { printf '%s\n' "$*"; }
die() {
  printf '%s: %s\n' "${0##*/}" "$*" >&2
  exit 1
}

# Sets `room`, a directory of this run on the disk that build/ is on. At the end it is removed, and
# every process started through start_node or remembered in `helpers` is killed.
make_room() {
  mkdir -p build
  room=$(mktemp -d "$PWD/build/${1:?}.XXXXXX")
  helpers=()
  # By the number of the server.
  processes=() endpoints=()
  trap 'leave_room' EXIT
  trap 'printf "%s: line %s failed\n" "${0##*/}" "$LINENO" >&2' ERR
  trap 'exit 130' INT TERM HUP
}

leave_room() {
  set +e
  trap '' INT TERM HUP
  local process
  for process in "${processes[@]}" "${helpers[@]}"; do
    kill -9 "$process" 2>/dev/null && wait "$process" 2>/dev/null
  done
  rm -rf "$room"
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

# Starts a logd with the data directory $room/data-NUMBER and waits until it serves. Sets its entries
# in `endpoints` and `processes`. A second start serves on the same port.
start_node() { # directory of binaries, number, flags...
  local bin=$1 number=$2
  shift 2
  rm -f "$room/port-$number"
  "$bin/logd" --listen "${endpoints[number]:-127.0.0.1:0}" --data "$room/data-$number" \
    --port-file "$room/port-$number" "$@" 2>>"$room/logd-$number.log" </dev/null &
  processes[number]=$!
  wait_until serving "$number" || {
    cat "$room/logd-$number.log" >&2
    die "logd did not start"
  }
  endpoints[number]=127.0.0.1:$(cat "$room/port-$number")
}

# True when the port is known; ends the program if logd has ended.
serving() { # number
  [ -s "$room/port-$1" ] && return 0
  kill -0 "${processes[$1]}" 2>/dev/null || {
    cat "$room/logd-$1.log" >&2
    die "logd ended"
  }
  return 1
}

# Sends a signal to a server and waits for its end.
end_node() { # number, signal
  kill "-$2" "${processes[$1]}"
  wait "${processes[$1]}" 2>/dev/null || true
  unset "processes[$1]"
}
