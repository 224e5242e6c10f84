logctl(1)

# NAME

logctl - append to, read and manage the streams of a Lignum log

# SYNOPSIS

*logctl* *append* _STREAM_ [_FILE_...]++
*logctl* *follow* _FILE_... _STREAM_++
*logctl* *follow* *--journal* [_FILE_...] _STREAM_++
*logctl* *read* _STREAM_... [_FILTER_...]++
*logctl* *tail* [*-f*] _STREAM_... [_FILTER_...]++
*logctl* *count* [*--by* _KEY_] _STREAM_... [_FILTER_...]++
*logctl* *streams* *create*|*ls*|*describe*|*set*|*trim*|*delete*++
*logctl* *consumers* *ls*|*describe*|*seek*|*delete*++
*logctl* *shards* *ls*|*move*++
*logctl* *balance* [*on*|*off*]++
*logctl* *stat*++
*logctl* *verify* [*--map*] _DIR_++
*logctl* *verify* *--cluster*++
*logctl* *bench* *append*|*limit*|*read*++
*logctl* *cluster* *status*|*watch*|*certificate*|*key*++
*logctl* *node* *drain*|*undrain*|*remove* _NODE_++
*logctl* *node* *log-level* _LEVEL_++
*logctl* *groups* *add* _COUNT_++
*logctl* *context* *ls*|*use*|*add*|*show*|*rm*++
*logctl* *users* *add*|*set*|*ls*|*rm*|*key*++
*logctl* *backup* *create*|*ls*|*verify*|*rm* _URL_++
*logctl* *backup* *key*++
*logctl* *login* [_CONTEXT_]++
*logctl* *logout* [_CONTEXT_]++
*logctl* *whoami*++
*logctl* *completion* *bash*|*zsh*|*fish*++
*logctl* *version*

# DESCRIPTION

*logctl* talks to *logd*(8). Standard output has only data. Summaries, progress and errors go to
standard error. Offsets count within a shard: where an offset is needed, write _STREAM/SHARD_.

# GLOBAL FLAGS

*-e*, *--endpoints* _HOST:PORT,..._ (*LOGCTL_ENDPOINTS*)
	Addresses of nodes. Default: 127.0.0.1:7400. The first of these that has some is used:
	*--endpoints*, *--login-file*, *--context*, *LOGCTL_ENDPOINTS*, *LOGCTL_LOGIN*, *LOGCTL_CONTEXT*, the
	current context.
*--context* _NAME_ (*LOGCTL_CONTEXT*)
	A cluster named with *logctl login* or *logctl context add*.
*--login-file* _FILE_ (*LOGCTL_LOGIN*: the line itself)
	File with a login line, as *logctl users add* prints it. The first of these that has a login is used:
	*--token-file*, *--login-file*, *--context*, *LOGCTL_LOGIN*, *LOGCTL_CONTEXT*, the current context.
*--token-file* _FILE_
	File with the cluster's token, which allows everything: _token_ in each data directory.
*--insecure* (*LOGCTL_INSECURE*)
	Without a login: connect to other machines, too. Nothing is encrypted then.
*--timeout* _DURATION_ (*LOGCTL_TIMEOUT*)
	Give up if no reply arrives for this long. The exit status is then 5. It also ends a *read*, or a
	*tail* without *-f*, if nothing arrives for this long. More than 0. Default: 10s.
*--color* _auto|always|never_
	Colour. With *auto*, *NO_COLOR* turns it off.
*-q*, *--quiet*
	Print only errors to standard error.
*--utc*
	Times without a zone are UTC, and not local: those that are printed, and those in flags and in lines.
*-h*, *--help*
	Print a help text and end.
*--version*
	Print the version and end.

# APPEND

Each line of standard input or of the files becomes one record. The exit status is 0 only if every
record is on disk.

*-0*, *--null*
	Items end with NUL instead of newline.
*--json*
	Each line is a JSON object: message, level and time are taken from it, other members become
	fields. Blank lines are skipped.
*--records*
	Each line is a record as printed by *read -o json*. Value, key, level, event time and fields are
	restored.
*--keep-shards*
	With *--records*: append each record to the shard that it was read from, whatever its key. The stream
	must exist, and should have as many shards as the original.
*--strict*
	Stop at the first line that cannot be parsed or is over 1 MiB. The lines before it are on disk, and
	the message shows how to continue. A JSON object with two members of the same name is an error, too.
*--syslog*
	Lines begin with a syslog <PRI>.
*-k*, *--key* _KEY_
	Key of the records. Records with the same key keep their order.
*--key-field* _NAME_
	With *--json*: the member with the key.
*-l*, *--level* _LEVEL_
	Level of records that have none: a name, or a syslog number from 0 to 7.
*--levels* _LOGGER_
	Whose numbers the levels are, if they are numbers: pino, python, syslog or otel. Default: what the other
	members of the record show. If they show nothing, the record has no level, and the number is a field.
*--raw*
	Keep lines as they are: recognise no level, no time and no container runtime, and keep a CR at the end.
*-F*, *--field* _NAME=VALUE_
	Add this field to every record; may be repeated.
*--level-field*, *--time-field*, *--message-field* _NAME_
	With *--json*: the members with level, time and message. Default: the names that loggers use.
*--expect-offset* _N_
	Append the input as one batch, of at most 8 MiB, to _STREAM/SHARD_, only if this is the shard's next
	offset.
*-z*, *--compress* _CODEC_
	none, gzip, snappy, lz4 or zstd.
*--batch* _SIZE_, *--linger* _DURATION_
	Largest batch, at most 7 MiB; wait this long for a batch to fill.
*--deadline* _DURATION_
	Give up a record that is not stored after this time, counted from the first connection. Default: 30s;
	for a pipe no limit before the end of the input.
*--create*
	Create the stream if it does not exist; with *--expect-offset* only for offset 0 of shard 0.
*--tee*
	Copy the appended items to standard output; not with *--expect-offset*.
*-o*, *--output* *json*
	Print an acknowledgement for each record, with the number of its line.
*--multiline* _auto|off_
	With *auto*, stack traces of Java, Python, Go and .NET and indented lines belong to the line before
	them, and are one record with it. Default: off.
*--record-starts* _PATTERN_
	A record starts at each line that matches this RE2 pattern; the lines up to the next one belong to it.

Levels and times of the common loggers and servers are recognised, in JSON and at the beginning of lines,
which are stored unchanged. A time without a zone is local. In a file, a line without a time has that of the
line before it.

What containerd, CRI-O and Docker write around the lines of a container is taken off, and the parts of lines
that they cut are joined. Their time is the time of the record, and the field *stream* is stdout or stderr.

A line that cannot be parsed is stored as text, with the reason in the field *parse_error*. A record
over 1 MiB is stored in parts, with the fields *partial_id*, *partial_ordinal* and *partial_last*.

If the input is a file, *append* stops after a record that could not be stored, and names the missing
lines. If the input is a pipe, *append* waits for a node as long as the pipe is open. If a record is not
stored within *--deadline*, it continues with the next one and lists the missing records at the end. The
first Ctrl-C does not end it before the end of the input.

# FOLLOW

Appends log files as they grow, through rotations and restarts. A _FILE_ may be a pattern in quotes;
files that appear later are followed, too. Besides _\*_, _?_ and _[a-z]_ a pattern may have _{a,b}_, and _\*\*_
for any number of folders. The fields *host*, *file* and *file_position* say where a record comes from; for
the log files of Kubernetes also *namespace*, *pod* and *container*. A line without a time that is written
now happened now. The flags for the format, level, key, fields, compression and lines are those of *append*;
the default of *--multiline* is _auto_.

*--journal*
	Also read the journal of systemd. Files are optional then. Each entry is a record with its level, time
	and message, and with fields such as *host*, *unit*, *syslog_identifier* and *pid*. Only root and members
	of the group systemd-journal may read the whole journal. *--multiline* and *--record-starts* also join the
	lines that a service wrote to its standard output.
*--journal-directory* _DIR_
	Read the journal files in this directory and in those directly below it, such as
	/var/log/journal/remote, instead of the journal of this machine.
*-u*, *--unit* _NAME_
	Read the journal of this unit only; _NAME_ may be a pattern. May be repeated.
*--all-fields*
	Store the fields of the journal that hardly ever change, too, such as _machine_id_.
*--exclude* _PATTERN_
	Leave files out, by name or, if the pattern has a slash, by path. May be repeated.
*--from-end*
	Skip what the files contain when they are followed for the first time.
*--once*
	End at the ends of the files, with 7 if one is missing or was not read.
*--state* _FILE_
	File for the positions. Default: follow-STREAM.json in *$STATE_DIRECTORY*, in
	*$XDG_STATE_HOME/logctl* or in ~/.local/state/logctl.

# READ AND TAIL

*read* prints the records from the first one to the last one that exists now. *tail* prints the newest
ten. Records of several streams, or of a pattern such as 'app-\*', are merged by append time. *tail*
*-f* also follows streams that are created later and match the pattern.

A _FILTER_ is _FIELD=VALUE_, also with !=, >=, <=, > or <, or a query: words, "phrases", -word, AND, OR,
( ), field:word, field:~"pattern", level:>=warn, status:500..599. Words are looked for in the message and
in the fields, *msg:word* only in the message. Several values of one field mean either. *user.id=7* looks
into JSON.

*-f*, *--follow*
	*tail*: continue with new records as they arrive.
*-n*, *--lines* _N_
	*tail*: start with the last N records, or *all*; counts only records between *--from* or *--since* and
	*--until*, if these are set. *read*: stop after N records.
*-S*, *--since*, *-U*, *--until* _TIME_
	Only records of events from this time on, or before it: 5m or '2 hours ago', 10:00, 'yesterday 18:00',
	'2026-11-23 10:00' (local) or 2026-11-23T10:00:00Z. *--until now* is the current end of each shard.
*--by* _event|append_
	The time that *--since* and *--until* compare: when it happened, or when it was appended. Default:
	event.
*--from* _OFFSET|TIME|start|end_
	Where to start.
*--to* _OFFSET|TIME_
	*read*: stop before this offset or time.
*-p*, *--priority* _LEVEL_
	This level and above, by name or syslog number, or a range: info..error.
*--query* _QUERY_
	Only records that match this query.
*-g*, *--grep*, *-v*, *--exclude* _PATTERN_
	Only records whose message or fields match, or do not match, this RE2 pattern. Several *-g* mean either.
*-A*, *--after*, *-B*, *--before*, *-C*, *--around* _N_
	Also the N records after, before, or on both sides of each match.
*-r*, *--reverse*
	The newest records first.
*--order* _append-time_|_event-time_
	Order the records by when they were appended, which is the default, or by their own timestamps. *-n* and
	*-r* follow this order. Event time needs a fixed range: it does not work with *-f*, a cursor, *-A*, *-B*,
	*-C*, or an offset in *--to*.
*-H*, *--highlight* _PATTERN_
	Highlight what matches this pattern.
*-o*, *--output* _FORMAT_
	short, short-iso, verbose, cat, raw, json, json-pretty or logfmt. Times are those of the events. If a
	record was appended more than a second later, *short* ends with "(appended 2h later)".
*--fields* _NAME,..._
	Print only these fields, or, with a dash before each name, all but these: *--fields=-service.\**. A star
	stands for any text.
*--format* _TEXT_
	%t stream, %p shard, %o offset, %T append time, %E event time, %k key, %s value, %l level, %h fields, %n newline, %%.
	Other letters are refused.
*--cursor-file* _FILE_
	Start after the cursor in this file, and keep the file up to date. If the file is damaged or cannot be
	written, the exit status is 7, and no record is shown.
*--show-cursor*
	Print the cursor at the end.
*--skip-gaps*
	Continue after records that are missing or unreadable, instead of stopping.

# COUNT

*count* prints how many records match. It takes the streams and filters of *read*.

*--by* _level|DURATION|FIELD_[,...]
	Count for each level, interval such as 1m, or value of a field. Several are joined with commas, as in
	host,status; two fields at most. Members of JSON and pairs of logfmt are fields, too. Hours, days and
	weeks are local, unless *--utc* is given. Beyond 64 MiB of different values the rarest are counted as
	(others), and the output gives the largest possible error.
*--of* _FIELD_
	Also the sum, average, minimum, maximum and percentiles of the numbers in this field.
*-o*, *--output* _table|json_
	A table with bars, or one JSON object per line.

# STREAMS

*create* _STREAM_ [*-s*, *--shards* _N_] [*--retention* _DURATION_] [*--retention-bytes* _SIZE_] [*--config* _NAME=VALUE_]...
	Create a stream. Retention may be _forever_ and _unlimited_. *--config* is a topic setting of Kafka,
	such as _cleanup.policy=compact_. If the stream exists with the same
	settings, *create* succeeds. A name has 1 to 249 of [A-Za-z0-9.\_-] and does not start with a dash
	or with two underscores.
*ls*, *describe* _STREAM_
	List the streams; show the shards of a stream. *-o* *json* is for programs.
*set* _STREAM_ [*--retention* _DURATION_] [*--retention-bytes* _SIZE_]
	Change how long, or how much, a stream keeps.
*trim* _STREAM_[_/SHARD_] *--before* _TIME|OFFSET_ [*-y*, *--yes*] [*--dry-run*]
	Delete the records appended before a time, or those of a shard below an offset. An offset above the
	end is refused with exit status 6; an offset at the start or below deletes nothing. *--dry-run* only
	shows what would be deleted.
*delete* _STREAM_ [*-y*, *--yes*] [*--dry-run*]
	Delete a stream and its records.

# CONSUMER GROUPS

Kafka clients with the same group.id are a consumer group. Its lag is the number of records after its
committed offsets, and the age of the oldest one. A dash means that nothing was committed, a plus that
some shards with records have no commit, and a question mark that a shard cannot be asked (exit status
5, or 4 without a right on its stream). *-o* *json* is for programs.

*consumers ls*
	List the consumer groups: state, members, lag and streams. If some cannot be asked, list the others,
	say that the list is partial, and exit with a nonzero code.
*consumers describe* _NAME_
	Show the members, and for each shard the committed offset, the end, the lag and the member.
*consumers seek* _NAME_ _STREAM_[_/SHARD_] _POSITION_ [*--shard* _N_] [*--dry-run*]
	Set the committed offsets, and print the old and new ones. Works only without members. Creates the
	consumer group if necessary. _POSITION_ is one of *--from* _start|end|TIME|OFFSET_, *-S*, *--since*
	_TIME_, *-n*, *--lines* _N_ (the last records of each shard) and *--cursor-file* _FILE_. Times are
	append times.
*consumers delete* _NAME_ [*-y*, *--yes*] [*--dry-run*]
	Delete a consumer group and its offsets. Works only without members.

# USERS

As soon as there is a user, everybody has to log in.

*users add* _USER_ [*--admin*] [*--read*, *--write*, *--manage*, *--group* _NAMES_]... [*--write-rate*, *--read-rate* _RATE_] [*--search-cpu* _PERCENT_] [*--max-shards* _N_]
	Adds a user and prints its login line, which is a secret and is not shown again. _NAMES_ is a name, or
	the beginning of names and _\*_; several are separated by commas. The first user must be an administrator (*--admin*). A rate is in bytes
	per second on each node, such as _10MiB/s_, or _unlimited_. *--group* names consumer groups, the other rights streams.
	*--search-cpu* limits the CPU time of the user's searches on each node: _50%_ is half a core, and _unlimited_ the default.
	*--max-shards* limits the shards of all streams that the user creates; the default is 10000, and administrators have no limit.
*users set* _USER_ [the same] [*--revoke* _'RIGHT NAMES'_]...
	Adds rights, takes others away, changes limits.
*users ls*
	Lists the users, their rights and keys. *-o* *json* is for programs.
*users key add* _USER_, *users key rm* _USER_ _NUMBER_ [*-y*, *--yes*]
	Makes another key and prints its login line; removes a key.
*users rm* _USER_ [*-y*, *--yes*]
	Removes a user and its keys.
*login* [_CONTEXT_]
	Asks for a login line, tries it, and stores it in the configuration file. If standard input is not a
	terminal, the line is read from there. The context becomes the current one.
*logout* [_CONTEXT_]
	Removes the login from the configuration file.
*whoami*
	Prints the user name, and whether it is an administrator.

# BENCH

*bench append* measures a node and the limit of this machine. *bench limit* measures only the limit: the
same work without a log. *bench read* measures the reading of a stream.

*--size*, *--in-flight*, *--groups*, *--files* _N,..._
	Bytes of a record, appends in flight, groups or files to spread the load over. If you write lists,
	every combination is measured.
*--duration*, *--warmup* _DURATION_, *--repeat* _N_
	Length of each run, time before it that is not measured, number of runs. Figures are medians.
*--rate* _N_
	Start this many appends a second, on a schedule. Latency counts from the scheduled moment.
*--stream* _STREAM_
	Append to, or read, this stream.
*--direct-dir*, *-d*, *--dir* _DIR_
	Directory that the limit writes to. Default: beside the node's data. If that is on another machine or
	not writable, it is the directory for temporary files, with a warning: it may be on another disk.
*--replicas* _N_, *--fresh*
	Number of copies, where an append is acknowledged after a majority; growing files instead of existing
	ones.
*--no-limit*, *--verify*
	Measure the node alone; read back every acknowledged record.

# CLUSTER

*cluster status* [*-w*, *--watch*]
	Asks every node for its state, and says how many of them may be lost and what they wait for. The exit status is 10 if a node
	does not answer or a group has no leader. *--watch* shows it every second until Ctrl-C.
*cluster watch*
	Names the nodes that do not answer, then prints a line for each change, until Ctrl-C: a node joined, was removed, does not answer or answers
	again; a group has another leader; a stream was created or deleted. *-o* *json* for programs.

*--token-file* _FILE_ *cluster certificate*
	Prints the certificate that other programs have to trust, as in *curl --cacert ca.pem*. Every holder
	of the token computes the same one, without a node.
*--token-file* _FILE_ *cluster key*
	Prints the public key of the cluster, the last part of login lines.

*node drain* _NODE_ [*--dry-run*]
	Moves the replicas of a node to other nodes, and waits until it has none. Then it can be stopped and
	removed. _NODE_ is its number in *cluster status*. *--dry-run* only prints what would move.
	Three other nodes must remain, or exactly one, which then has the only copy of the records.
*node undrain* _NODE_
	Lets a drained node have replicas again.
*node remove* _NODE_
	Removes a node that is stopped, or lost for ever, from the cluster.
*node log-level* _LEVEL_
	Changes what a node logs, until it restarts: trace, debug, info, warn or error.
*groups add* _COUNT_
	Adds data groups, and waits until they serve. New streams use them, and busy shards move there. With
	more than three nodes this spreads the load better.
*shards ls* [_STREAM_|_STREAM/SHARD_]
	Lists the shards that had appends in the last ten seconds, the busiest first; or all shards of a stream.
*shards move* _STREAM/SHARD_ *--to* _GROUP_
	Lets a shard continue in another group. Its old records stay where they are.
*balance* [*on*|*off*] [*--dry-run*]
	Shows the nodes and the load of each group, what the cluster has moved by itself, what comes next, and
	why; or switches that on or off.
	*--dry-run* lists all moves that it would make, and changes nothing.

# VERIFY

*verify* _DIR_ reads every file of the data directory of a stopped *logd*(8), checks every byte that
*logd* relies on, and changes nothing. Findings go to standard output: their kind, the file, the first
byte and how many, what is wrong and what it means. The exit status is 7 where one is *damage*; *torn*
(a write that a crash cut short), *leftover* and *unchecked* are none; and 5 while *logd* runs.

*--cluster*
	Instead of a directory: ask every node of the running cluster about every shard, and say whether all
	have the same records. The exit status is 7 if some differ, and 5 if a node does not answer or a shard
	could not be compared within *--timeout*.
*--map*
	Also print what every byte is for.
*-o*, *--output* _table|json_
	json prints one object per line.

# BACKUPS

_URL_ is a directory that exists, or s3://BUCKET/PATH. S3 needs the variables AWS\_ACCESS\_KEY\_ID and
AWS\_SECRET\_ACCESS\_KEY, and AWS\_ENDPOINT\_URL for other stores than Amazon's: in the environment, or in
/etc/lignum/backup.env. Only *create* needs a cluster.

The cluster signs each backup. *ls* and *verify* trust the cluster of the login or token, and each public key
given with *--cluster-key* _KEY_. *--key-file* _FILE_ names the backup keys: *create* encrypts with the first
one, and *ls* and *verify* decrypt with any of them.

*backup create* _URL_ [*--rate* _RATE_] [*--keep* _DURATION_]
	Copies what the last backup lacks: the new one has every record that was acknowledged
	before it began. Needs the right _admin_. The exit status is 10 if records are missing; the first line
	says why. The cluster's token is never in a backup. *--rate* limits what is read in a second (20MiB/s, or
	unlimited). *--keep* then deletes the backups that are older than this.
*backup ls* _URL_
	Lists the backups: when, how large, complete or not, and how long a restore would take here. The exit
	status is 7 if an object of one is missing or archived. In a bucket with versioning it also lists deleted
	backups whose versions remain; *verify* and *logd restore* read those, too.
*backup verify* _URL_
	Reads every backup and checks that it can be restored. The exit status is 7 if one is damaged, has an
	untrusted signature or cannot be decrypted, else 10 if one is incomplete.
*backup key*
	Prints a new key for encrypting backups. Without that key they cannot be restored.
*backup rm* _URL_ _CLUSTER_ [*--yes*]
	Deletes all backups of one cluster, after asking.

# ENVIRONMENT

*LOGCTL_ENDPOINTS*, *LOGCTL_LOGIN*, *LOGCTL_CONTEXT*, *LOGCTL_INSECURE*, *LOGCTL_TIMEOUT*,
*LOGCTL_CONFIG*, *NO_COLOR*.

# EXIT STATUS

*0*
	Done. Also if the reader of standard output goes away, except with *append*.
*1*
	Failed, for a reason that is not listed here.
*2*
	Usage.
*3*
	Not found.
*4*
	Not permitted, or not logged in.
*5*
	Unavailable or timeout: the change did not happen.
*6*
	Conflict.
*7*
	Local input or output failed, or data is damaged.
*8*
	The change may or may not have happened.
*10*
	*stat*, *cluster status*: something is unhealthy.
*130*
	Interrupted.

# EXAMPLES

```
echo 'disk is hot' | logctl append app -l warn -F host=web1
logctl append app --json < events.ndjson
logctl tail -f -p warn 'app-*'
logctl tail -S 1h -g timeout app
logctl tail -f --cursor-file c app
logctl verify /var/lib/lignum
```

# SEE ALSO

*logd*(8)
