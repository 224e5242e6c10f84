#!/usr/bin/env bash
# Appends real logs to a three-node cluster while killing servers, verifies that nothing is lost, and
# searches the logs.
# usage: demo.sh DIRECTORY_OF_BINARIES [--fast] [--keep]      (./dev demo calls it)
set -euo pipefail

bin=$(cd "${1:?}" && pwd)
# Each producer writes this many records, twenty times per second.
burst=500
keep=
for option in "${@:2}"; do
  case $option in
    --fast) burst=100 ;;
    --keep) keep=yes ;;
    *)
      printf 'demo: unknown option %s (--fast, --keep)\n' "$option" >&2
      exit 2
      ;;
  esac
done
# shellcheck source=tests/support/node.sh
. "${BASH_SOURCE[0]%/*}/../support/node.sh"

make_work_dir demo
logctl() { "$bin/logctl" --endpoints "$(printf '%s,' "${endpoints[@]}")" "$@"; }
# Shows a command, then runs it.
show() {
  say "   \$ $*"
  "$@" 2>&1 | sed 's/^./   &/'
}

# ---------------------------------------------------------------- input logs

# Each function prints a local log as JSON lines, or nothing if the log does not exist.

quoted='function quoted(s) { gsub(/[^ -~]/, " ", s); gsub(/[\\"]/, "\\\\&", s); return "\"" s "\"" }'

# Debian's package log: the action determines the level, and the rest becomes fields.
#   2026-11-23 11:21:54 status half-configured libc-bin:amd64 2.36-9+deb12u14
packages_log() {
  { cat /var/log/dpkg.log.1 /var/log/dpkg.log 2>/dev/null || true; } | LC_ALL=C awk "$quoted"'
    NF >= 4 {
      action = $3
      level = "debug"
      if (action == "install" || action == "upgrade") level = "info"
      if (action == "remove" || action == "purge") level = "warn"
      if (action == "conffile") level = "notice"
      if (/error/) level = "error"
      package = action == "status" ? $5 : $4
      printf "{\"level\":\"%s\",\"action\":%s,\"package\":%s,\"message\":%s}\n",
        level, quoted(action), quoted(package), quoted($0)
    }'
}

# The build log: one record per target, at level warn if it took more than 20 s.
builds_log() {
  { cat build/*/.ninja_log 2>/dev/null || true; } | LC_ALL=C awk "$quoted"'
    /^[0-9]/ {
      took = $2 - $1
      level = took > 20000 ? "warn" : took > 5000 ? "info" : "debug"
      printf "{\"level\":\"%s\",\"message\":%s}\n", level, quoted($4 " in " took " ms")
    }'
}

# The kernel's messages. Often only root may read them.
#   <6>[    0.000000] Linux version 6.1.0
kernel_log() {
  { dmesg --raw 2>/dev/null || true; } | LC_ALL=C awk "$quoted"'
    BEGIN { split("fatal alert critical error warn notice info debug", levels) }
    match($0, /^<[0-9]+>/) {
      printf "{\"level\":\"%s\",\"message\":%s}\n",
        levels[substr($0, 2, RLENGTH - 2) % 8 + 1], quoted(substr($0, RLENGTH + 1))
    }'
}

# The log of update-alternatives.
alternatives_log() {
  { cat /var/log/alternatives.log 2>/dev/null || true; } | LC_ALL=C awk "$quoted"'
    { printf "{\"level\":\"info\",\"message\":%s}\n", quoted($0) }'
}

# ---------------------------------------------------------------- producers

# Replays a log in a loop until $work_dir/stop exists. Numbers the records and writes their count to
# $work_dir/STREAM.written.
write_log() { # stream
  awk -v burst="$burst" -v stop="$work_dir/stop" -v written="$work_dir/$1.written" '
    { lines[NR] = substr($0, 2) }
    END {
      do {
        for (i = 0; i < burst; i++) {
          printf "{\"line\":\"%d\",%s\n", count + 1, lines[count % NR + 1]
          count++
        }
        fflush()
      } while (system("sleep 0.05; test -e " stop) != 0)
      print count > written
    }' "$work_dir/$1.log"
}

# Starts a producer with its own stream. It connects to the given server and fails over to the
# others.
start_producer() { # stream, server
  mkfifo "$work_dir/$1.pipe"
  write_log "$1" >"$work_dir/$1.pipe" &
  logctl --quiet streams create "$1" --shards 1
  "$bin/logctl" --endpoints "${endpoints[$2]},$(printf '%s,' "${endpoints[@]}")" append "$1" --json \
    <"$work_dir/$1.pipe" >"$work_dir/$1.out" 2>&1 &
  appends+=($!)
  say "   \$ $1 | logctl append $1 --json        (through server $2)"
}

# Sets `first_port` to the first of five unused ports below the kernel's ephemeral range. A server's
# port is unused until it starts and while it is down, so a file keeps other demos away.
reserve_ports() {
  local port
  while true; do
    first_port=$((20000 + 5 * (RANDOM % 2000)))
    for ((port = first_port; port < first_port + 5; port++)); do
      if (: <"/dev/tcp/127.0.0.1/$port") 2>/dev/null; then continue 2; fi
    done
    : >"$work_dir/ports-$first_port"
    # The directories of other demos are beside this one.
    set -- "${work_dir%/*}"/demo.*/"ports-$first_port"
    if [ $# = 1 ]; then return; fi
  done
}

# ---------------------------------------------------------------- measurements

now_ms() { date +%s%3N; }
seconds_since() { awk -v from="$1" -v to="$(now_ms)" 'BEGIN { printf "%.1f", (to - from) / 1000 }'; }
redundant() { logctl cluster status -o json 2>/dev/null | grep -q '"failure_tolerance":1,'; }
joined() { logctl cluster status | grep -q "$1 *ok"; } # endpoint
# True if each stream has a record from after this time.
all_continue() { # Unix time in milliseconds
  local stream
  for stream in "${streams[@]}"; do
    [ "$(logctl tail -n 1 --format '%T' "$stream" 2>/dev/null)" -gt "$1" ] 2>/dev/null || return 1
  done
}
# The longest time without an append in any one stream, starting just before the given time.
longest_pause() { # Unix time in milliseconds
  local stream
  for stream in "${streams[@]}"; do
    logctl read "$stream" --since "@$(($1 / 1000 - 1))" --format '%T\n' |
      awk 'NR > 1 && $1 - last > most { most = $1 - last } { last = $1 } END { print most + 0 }'
  done | sort -n | tail -n 1
}
busiest() {
  logctl cluster status | awk '$3 == "ok" && $5 > most { most = $5; node = $1 } END { print node }'
}

# Compares a stream with what its producer wrote: the numbers 1, 2, 3 ...
check() { # stream
  local written
  written=$(cat "$work_dir/$1.written")
  grep -q "^$written records appended to $1$" "$work_dir/$1.out" || {
    cat "$work_dir/$1.out" >&2
    die "$1: not all of its $written records were acknowledged"
  }
  logctl read "$1" -o json | grep -o '"line":"[0-9]*"' | tr -dc '0-9\n' |
    awk -v stream="$1" -v written="$written" '
      { if (seen[$1]++) duplicated++; else if ($1 < last) reordered++; last = $1 }
      END {
        for (i = 1; i <= written; i++) lost += !(i in seen)
        printf "   %-12s %d records acknowledged, %d read back: %d lost, %d duplicated, %d out of order\n",
          stream, written, NR, lost, duplicated, reordered
        exit lost + duplicated + reordered > 0 || NR != written
      }' || die "$1: the stored records differ from the acknowledged records"
}

# ---------------------------------------------------------------- using the cluster

# Shows a search of all streams with its result and its duration.
search() { # description, query
  local started rows
  say "   $1:"
  say "   \$ logctl read '*' '$2'"
  started=$(now_ms)
  rows=$(logctl read '*' "$2")
  [ -n "$rows" ] || die "the search found nothing"
  say "   ${rows//$'\n'/$'\n'   }"
  say "   ($(($(now_ms) - started)) ms)"
  say
}

# Lets the servers outlive this script, and says how to use and to stop them.
keep_cluster() {
  say
  say "The cluster is still running:"
  say "   console   http://$console"
  # A container ends with its first process, and takes the servers with it.
  if [ -n "${LIGNUM_DEMO_WAITS:-}" ]; then
    say "   Press Ctrl-C to stop it and delete its data."
    wait
    return
  fi
  cat >"$work_dir/stop-cluster" <<END
#!/usr/bin/env bash
# Stops the servers of the demo, and deletes their data. A process ID may have been reused by now.
work_dir=${work_dir@Q}
for process in ${processes[*]}; do
  while grep -qsF "\$work_dir/data-" "/proc/\$process/cmdline" && kill -9 "\$process"; do sleep 0.1; done
done
rm -rf "\$work_dir"
END
  chmod +x "$work_dir/stop-cluster"
  say "   logctl    ${bin#"$PWD"/}/logctl --endpoints ${endpoints[4]} tail '*'"
  say "   stop it   ${work_dir#"$PWD"/}/stop-cluster"
  trap - EXIT
}

# ---------------------------------------------------------------- the demo

# The first three logs that this machine has.
streams=() appends=()
for stream in packages builds kernel alternatives; do
  "${stream}_log" >"$work_dir/$stream.log"
  if [ -s "$work_dir/$stream.log" ] && [ ${#streams[@]} -lt 3 ]; then streams+=("$stream"); fi
done
[ ${#streams[@]} -gt 0 ] || die "no input logs found on this machine"

# Chosen before the servers start, because the first producer needs all addresses.
reserve_ports
for node in 1 2 3 4; do endpoints[node]=127.0.0.1:$((first_port + node)); done

say "1. One server starts, and a producer appends to it"
start_node "$bin" 1
say "   \$ logd --data data-1 --listen ${endpoints[1]}"
began=$(now_ms)
start_producer "${streams[0]}" 1

say
say "2. Two more servers join under load, and more producers start"
joined=$(now_ms)
for node in 2 3; do
  start_node "$bin" "$node" --join "${endpoints[1]}"
  say "   \$ logd --data data-$node --listen ${endpoints[node]} --join ${endpoints[1]}"
  if [ ${#streams[@]} -ge "$node" ]; then start_producer "${streams[node - 1]}" "$node"; fi
done
wait_until redundant || die "the servers did not join"
say "   After $(seconds_since "$joined") s all three have every record:"
show logctl cluster status

say
victim=$(busiest)
say "3. The leader is killed while all producers are appending"
say "   \$ kill -9 ${processes[victim]}        (server $victim)"
killed=$(now_ms)
end_node "$victim" KILL
wait_until all_continue $((killed + 1000)) || die "appends did not resume"
say "   The other two elect a leader and no append fails; appends pause for" \
  "$(longest_pause "$killed") ms"
killed=$(now_ms)
start_node "$bin" "$victim" --join "${endpoints[victim % 3 + 1]}"
wait_until redundant || die "server $victim did not catch up"
say "   Server $victim restarts and catches up in $(seconds_since "$killed") s"

say
victim=$((victim % 3 + 1))
say "4. Server $victim loses its disk"
say "   \$ kill -9 ${processes[victim]}; rm -r data-$victim"
end_node "$victim" KILL
rm -r "$work_dir/data-$victim"
killed=$(now_ms)
start_node "$bin" "$victim" --join "${endpoints[victim % 3 + 1]}"
say "   \$ logd --data data-$victim --listen ${endpoints[victim]} --join ${endpoints[victim % 3 + 1]}"
wait_until redundant || die "server $victim did not recover its records"
say "   It has copied every record from the others after $(seconds_since "$killed") s"

say
say "5. Server 4 replaces server 1, which is drained and removed"
console=127.0.0.1:$first_port
start_node "$bin" 4 --join "${endpoints[2]}" --http "$console"
say "   \$ logd --data data-4 --listen ${endpoints[4]} --join ${endpoints[2]} --http $console"
wait_until joined "${endpoints[4]}" || die "server 4 did not join"
show logctl nodes drain 1
end_node 1 TERM
show logctl nodes rm 1 --yes

say
say "6. The producers stop, and every record is verified"
touch "$work_dir/stop"
for process in "${appends[@]}"; do
  wait "$process" || {
    cat "$work_dir"/*.out >&2
    die "an append failed"
  }
done
took=$(($(now_ms) - began))
for stream in "${streams[@]}"; do check "$stream"; done
show logctl verify --cluster

say
total=$(cat "$work_dir"/*.written | awk '{ n += $1 } END { print n }')
say "7. The $total records are searched"
search "Find records by a field" 'line=77'
search "Compute the share of debug messages in each log" \
  '| stats count() as all, count() if (level:debug) as debug by _stream | math 100 * debug / all as percent'
search "Reduce the logs to their most frequent kinds of messages" \
  '| patterns | fields count, level, pattern | limit 5'

if [ -z "$keep" ]; then
  say "8. The servers stop, and their data directories are checked"
  for node in 2 3 4; do end_node "$node" TERM; done
  for node in 2 3 4; do
    (cd "$work_dir" && show logctl verify "data-$node")
  done
  say
fi

say "Every acknowledged record is stored exactly once and in order:" \
  "$total in $((took / 1000)) s," \
  "$((total * 1000 / took)) per second."
if [ -n "$keep" ]; then keep_cluster; fi
