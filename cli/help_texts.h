#pragma once

// The text below the flags in `logctl VERB --help`. The manual page, docs/man/logctl.1.scd, has the
// same facts: change both.

namespace lignum::cli::help {

inline constexpr const char* kGlobal = R"(
Offsets count within a shard: where an offset is needed, write STREAM/SHARD.
Exit codes: 0 ok, 1 failed, 2 usage, 3 not found, 4 permission, 5 unavailable or timeout (no
change happened), 6 conflict, 7 local input/output or damage, 8 a change may or may not have
happened, 10 unhealthy, 130 interrupted.
Nodes: the first of these that is set: --endpoints, --context, LOGCTL_ENDPOINTS, LOGCTL_CONTEXT, the
current context ('logctl context use'), 127.0.0.1:7400.
Login: the first of these that is set: --token-file, --login-file, --context, LOGCTL_LOGIN (a login
line), LOGCTL_CONTEXT, the current context ('logctl login').)";

inline constexpr const char* kAppend = R"(
Examples:
  service | logctl append app --json             # a service that logs to its standard output
  echo 'disk is hot' | logctl append app -l warn -F host=web1
  logctl append app --json < events.ndjson       # members become fields
  logctl append other --records < app.ndjson     # the output of 'logctl read app -o json'
  echo '<13>backup done' | logctl append app --syslog
  logctl append app/0 --expect-offset 42 event   # only if 42 is the next offset
  journalctl -o json | logctl append journal --json

Levels and times of the common loggers and servers are recognised, in JSON and at the beginning of
lines, which are stored unchanged. A level that is a number counts only if the record shows whose it
is, or with --levels. A time without a zone is local.
Odd lines: a line that cannot be parsed is stored as text, with the reason in the field parse_error.
A record over 1 MiB is stored in parts, with the fields partial_id, partial_ordinal and
partial_last. With --strict append stops at such a line instead, and shows how to continue.
Input from a file: append stops after a record that could not be stored, and names the missing
lines. If no node can be reached at the start, it ends at once with exit code 5.
Input from a pipe: append waits for a node as long as the pipe is open. If a record is not stored
within --deadline, it continues with the next one and lists the missing records at the end. The
first Ctrl-C does not end it before the end of the input.)";

inline constexpr const char* kFollow = R"(
Examples:
  logctl follow /var/log/app.log app
  logctl follow '/var/log/app/*.log' app         # quoted: finds files that appear later, too
  logctl follow '/srv/**/*.log' app --exclude '*-debug.log'
  logctl follow /var/log/shop.json app --json    # members become fields
  logctl follow '/var/log/pods/*/*/*.log' apps   # the containers of a node of Kubernetes
  logctl follow app.log app --record-starts '^\d{4}-'
  logctl follow --journal hosts --unit nginx     # the journal of systemd; without --unit all of it

Reads each file from its beginning, or from where the last run stopped, and continues after it was
rotated by renaming, or by copying and truncating. Records get the fields host, file and
file_position. A stack trace is one record with the line before it; see --multiline. Log files of
containerd, CRI-O and Docker are read as the programs wrote them.
Entries of the journal have the fields host, unit, syslog_identifier, pid and those of the program.
While no node answers, follow waits. The files must exist until then; a renamed or deleted file
stays open. SIGTERM or Ctrl-C ends it with 0; the next start continues there.)";

inline constexpr const char* kTail = R"(
Examples:
  logctl tail -f app                   # the last 10 records, then new ones
  logctl tail -f -p warn 'app-*'       # warnings and above of several streams, merged by time
  logctl tail -S 1h -g timeout app     # records of the last hour that match
  logctl tail app host=web1 host=web2  # from either host
  logctl tail app --query 'level:>=warn (timeout OR refused) -user.id:7'
  logctl tail -f --fields '-service.*' app  # without these fields
  logctl tail -f --cursor-file c app   # continues where it stopped

Filters: FIELD=value, !=, >=, <=, > and <; or a query, as a word or with --query: words, "phrases",
-word, AND, OR, ( ), field:word, field:~"pattern", level:>=warn, status:500..599 (docs/query.md).
Words are looked for in the message and in all fields, msg:word only in the message.
Levels: a name or syslog number and everything above it, or a range such as info..error.
Times: 5m, '2 hours ago', 10:00, 'yesterday 18:00', 2026-11-23T10:00:00Z, '2026-11-23 10:00'.
Each line begins with the time when it happened. If it was appended more than a second later, it
ends with how much later.
tail -f 'app-*' also follows streams that are created later.
Exit codes: 7 if the cursor file is damaged or cannot be written, before any record is shown. 5 if
nothing arrives for --timeout; with -f tail waits for ever.)";

inline constexpr const char* kContext = R"(
A context is a name for a cluster: the addresses of its nodes, and your login if it needs one
('logctl login'). 'logctl --help' says when it is used.
Contexts are stored in $XDG_CONFIG_HOME/logctl/config.toml (~/.config/logctl/config.toml).

Examples:
  logctl context add prod 10.0.0.1:7400,10.0.0.2:7400
  logctl context use prod
  logctl --context prod tail app)";

inline constexpr const char* kRead = R"(
Reads up to the last record that exists now, and ends. Records of several shards are merged by
append time; --order event-time sorts them by their own timestamps instead.

Examples:
  logctl read app                       # everything
  logctl read app --from 1h --to 30m    # between one hour and half an hour ago
  logctl read app/2 --from 100 -n 20    # 20 records of shard 2, from offset 100
  logctl read app -r -n 20              # the newest 20, the newest first
  logctl read '*' -S 1h --order event-time  # late records appear at the time of their event
  logctl read app -g panic -C 3         # with 3 records before and after each match
  logctl read app 'status>=500' -o json > app.ndjson

--from and --to are times, or offsets with STREAM/SHARD. The record at --from is shown, the one at
--to is not. --since and --until are always times.
The exit code is 5 if nothing arrives for --timeout.)";

inline constexpr const char* kCount = R"(
Counts the records that exist now and match the filters, which are those of 'read'.

Examples:
  logctl count app                      # one number
  logctl count app --by level
  logctl count app --by 1m -S 1h level:error
  logctl count app --by host,status
  logctl count app --by 10m,path --of duration_ms
  logctl count app --by host -S today -g timeout -o json)";

inline constexpr const char* kStreams = R"(
A stream is a named log. It consists of shards; records with the same key are in one shard and keep
their order.

Examples:
  logctl streams create app --shards 8 --retention 30d
  logctl streams ls -o json
  logctl streams describe app           # groups, offsets and sizes of its shards
  logctl streams set app --retention 1d
  logctl streams trim app --before 2h   # deletes the records older than two hours
  logctl streams delete app)";

inline constexpr const char* kStreamsCreate = R"(
Example:
  logctl streams create app --shards 8 --retention 30d --retention-bytes 100GiB

The oldest records are deleted when they are older than --retention, or when the stream is larger
than --retention-bytes.
If the stream exists with the same settings, create succeeds. If it has other settings, the exit
code is 6; change them with 'logctl streams set'.)";

inline constexpr const char* kStreamsSet = R"(
Changes only the settings that you write. Records that the new settings do not keep are deleted for
good within seconds. The number of shards cannot change.

Examples:
  logctl streams set app --retention 1d
  logctl streams set app --retention forever --retention-bytes 10GiB)";

inline constexpr const char* kStreamsTrim = R"(
Deletes the oldest records for good: those appended before a time, or those of one shard below an
offset. Shows how many, and asks for the stream's name. If standard input is not a terminal, --yes
is needed.

Examples:
  logctl streams trim app --before 7d --dry-run
  logctl streams trim app --before 2026-11-23T10:00:00Z
  logctl streams trim app/0 --before 1000 --yes

An offset above the end of the shard is refused (exit code 6). An offset at its start or below
deletes nothing.)";

inline constexpr const char* kStreamsDelete = R"(
Deletes a stream and its records for good. Asks for the stream's name. If standard input is not a
terminal, --yes is needed.

Example:
  logctl streams delete app --yes)";

inline constexpr const char* kConsumers = R"(
Kafka clients with the same group.id are a consumer group. They share the shards of their streams,
and commit how far they have read.
LAG counts the records after the committed offsets; LAG TIME is the age of the oldest one.
'-' means that nothing was committed, '+' that some shards with records have no commit, and '?' that
a shard cannot be asked (exit code 5, or 4 without a right on its stream).

Examples:
  logctl consumers ls
  logctl consumers describe billing
  logctl consumers seek billing orders --since 2h   # reads the last two hours again
  logctl consumers delete billing)";

inline constexpr const char* kConsumersSeek = R"(
Sets the committed offsets, and prints the old and new ones. Stop all members first. A consumer
group that does not exist is created. Times are append times, written as for 'logctl tail'.

Examples:
  logctl consumers seek billing orders --from start
  logctl consumers seek billing orders --from end            # skips all records
  logctl consumers seek billing orders --since 'yesterday 18:00' --dry-run
  logctl consumers seek billing orders/2 --from 1042         # an offset in shard 2)";

inline constexpr const char* kConsumersDelete = R"(
Deletes the committed offsets for good; the records stay. Stop all members first. Asks for the name.
If standard input is not a terminal, --yes is needed.

Example:
  logctl consumers delete billing --yes)";

inline constexpr const char* kShards = R"(
A stream has shards. Each takes its appends in one group, and one node leads that group.

Examples:
  logctl shards ls                    # the busiest first
  logctl shards move web/0 --to 7)";

inline constexpr const char* kShardsList = R"(
The rates are those of the last ten seconds. NODE leads the group. OLDER names the groups that have
older records of a shard that has moved.

Examples:
  logctl shards ls
  logctl shards ls web -o json)";

inline constexpr const char* kShardsMove = R"(
Appends pause for a moment and continue in the other group. Old records stay where they are, and
readers go on by themselves. The cluster moves busy shards by itself: see 'logctl balance'.

Example:
  logctl shards move web/0 --to 7)";

inline constexpr const char* kBalance = R"(
The cluster moves shards from busy groups to idle ones, and replicas away from full disks.
The table shows each group, the NODE that leads it, and its LOAD over the last minutes.

Examples:
  logctl balance              # what it did, what comes next, and why
  logctl balance off
  logctl balance --dry-run    # all that it would do now
  logctl balance on)";

inline constexpr const char* kStat = R"(
Examples:
  logctl stat
  logctl stat -o json | jq '.groups[] | select(.damage)'

Exit code 10 means that the node is unhealthy: its disk is full or does not respond, a group is
damaged, or the log of a group cannot grow. Index numbers are positions in a group's Raft log, not
offsets.)";

inline constexpr const char* kCluster = R"(
Asks every node for its state. BEHIND counts the entries that a node lacks of what is committed.
Exit code 10 means that a node does not answer or a group has no leader.

To join, a node on another machine needs a copy of the file 'token' from the data directory of a
node: 'logd --join HOST:PORT --token-file token'.

Examples:
  logctl cluster status
  logctl cluster watch                  # a line for each change
  logctl cluster status -o json | jq .can_lose
  sudo logctl --token-file /var/lib/lignum/token cluster certificate > ca.pem)";

inline constexpr const char* kVerify = R"(
Reads every file of a data directory and checks every byte that logd relies on; changes nothing.
Each finding is 'damage' (exit code 7), 'torn' (a write that a crash cut short: the next start of
logd cuts it off), 'leftover' (a file of unfinished work, which that start removes, or one that is
not of logd, which stays) or 'unchecked' (it could not be judged).
With --cluster it asks all nodes of a running cluster whether they have the same records. Exit code
7 means that some differ, 5 that a node does not answer or a shard could not be compared in
--timeout.

Examples:
  logctl verify /var/lib/lignum
  logctl verify --map /var/lib/lignum | less
  logctl verify --cluster
  logctl verify /var/lib/lignum -o json | jq 'select(.finding == "damage")')";

inline constexpr const char* kNode = R"(
Examples:
  logctl node log-level debug           # until the node restarts
  logctl node drain 2 --dry-run         # what would move
  logctl node drain 2                   # waits until node 2 is empty; of two nodes, one remains
  logctl node remove 2                  # node 2 is stopped, or lost for ever)";

inline constexpr const char* kBackup = R"(
Each backup has all records that were acknowledged before it began, but copies only what the last
one lacks. It has the users and the settings of streams, and never the cluster's token: keep a copy
of that elsewhere. An interrupted backup is continued by the next one.
If a backup lacks records, the first line begins with INCOMPLETE, and the exit code is 10. Only
'create' needs a cluster. Exit code 7 means damage.
With the setting backup.to, logd makes a backup every day by itself. 'logd restore' brings it back.

The cluster signs each backup. 'ls' and 'verify' trust the cluster of your login or --token-file,
and those of --cluster-key. With --key-file, or the setting backup.key_file, a backup is also
encrypted. Without that key it cannot be restored.

S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and AWS_ENDPOINT_URL unless it is Amazon's:
in the environment, or as lines NAME=VALUE in /etc/lignum/backup.env.

Examples:
  logctl backup create /mnt/backup/lignum    # now, before an upgrade
  logctl backup ls s3://backups/lignum
  logctl backup verify s3://backups/lignum   # on any machine
  (umask 077; logctl backup key > backup.key))";

inline constexpr const char* kUsers = R"(
As soon as there is a user, everybody has to log in. Without any login, the cluster's token allows
everything: it is in the file 'token' of each data directory.

Examples:
  sudo logctl --token-file /var/lib/lignum/token users add ada --admin   # the first user
  logctl users add shop --write 'shop-*'
  logctl users set shop --read 'shop-*' --write-rate 10MiB/s
  logctl users ls
  logctl users rm shop)";

inline constexpr const char* kUsersAdd = R"(
Prints one line, the login line. It is a secret, and nobody can be shown it again. People give it to
'logctl login', programs to the client library.
A right holds for the names, or beginnings of names, that you write. The streams need not exist yet.

Examples:
  logctl users add bob --read '*'
  logctl users add shop --write 'shop-*' --read shop-orders,shop-users
  logctl users add billing --read shop-orders > billing.login
  logctl users add audit --read 'shop-*' --group 'audit-*'   # a Kafka consumer)";

inline constexpr const char* kUsersSet = R"(
Changes only what you write: rights are added, --revoke takes one away. Open connections notice it
at once.

Examples:
  logctl users set shop --read 'app-*'
  logctl users set shop --revoke 'read app-*' --write-rate unlimited
  logctl users set ada --revoke admin)";

inline constexpr const char* kUsersKey = R"(
A user can have several keys, one for each machine or member of a team. To replace a key without an
interruption, add one, give it to the programs, and remove the old one when it is no longer used.

Examples:
  logctl users key add shop > shop.login
  logctl users key rm shop 1)";

inline constexpr const char* kLogin = R"(
Asks for the login line, tries it, stores it in the configuration file, and makes the context the
current one. If standard input is not a terminal, the line is read from there.

Examples:
  logctl login
  logctl login prod < ada.login
  logctl logout prod)";

inline constexpr const char* kGroups = R"(
A group is replicated on three nodes. With more nodes than that, more groups spread the load better:
two or three for each node are enough. Busy shards move there by themselves: see 'logctl balance'.

Examples:
  logctl groups add 8)";

inline constexpr const char* kCompletion = R"(
Examples:
  source <(logctl completion bash)
  logctl completion zsh > "${fpath[1]}/_logctl"
  logctl completion fish > ~/.config/fish/completions/logctl.fish)";

}  // namespace lignum::cli::help
