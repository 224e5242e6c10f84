logctl(1)

# NAME

logctl - append to, read and manage the streams of a Lignum log

# SYNOPSIS

*logctl* *append* _STREAM_ [_FILE_...]++
*logctl* *follow* _FILE_... _STREAM_++
*logctl* *follow* *--journal* [_FILE_...] _STREAM_++
*logctl* *follow* *--config* _FILE_ [*--check*]++
*logctl* *read* _STREAM_... [_FILTER_...]++
*logctl* *tail* [*-f*] _STREAM_... [_FILTER_...]++
*logctl* *count* [*--by* _KEY_] _STREAM_... [_FILTER_...]++
*logctl* *ingest-rules* *add*|*set*|*ls*|*describe*|*rm*|*test*++
*logctl* *erase* [*--yes*] [*--dry-run*] _STREAM_... [_FILTER_...]++
*logctl* *alerts* *add*|*set*|*ls*|*describe*|*rm*|*test*|*history*|*mute*|*unmute*|*pause*|*resume*|*import*|*restrict*++
*logctl* *receivers* *add*|*set*|*ls*|*describe*|*test*|*restrict*|*rm*++
*logctl* *metrics* *add*|*set*|*ls*|*describe*|*rm*++
*logctl* *streams* *add*|*ls*|*describe*|*set*|*trim*|*rm*|*undo*++
*logctl* *settings* *ls*|*set*|*reset*++
*logctl* *policies* *add*|*set*|*ls*|*describe*|*rm*++
*logctl* *searches* *add*|*set*|*ls*|*describe*|*rm*++
*logctl* *consumers* *ls*|*describe*|*seek*|*rm*++
*logctl* *apply* *-f* _PATH_ [*--set* _NAME_ [*--prune*]] [*--dry-run*|*--check*]++
*logctl* *export* [*--set* _NAME_]++
*logctl* *shards* *ls*|*move*++
*logctl* *balance* [*on*|*off*]++
*logctl* *status*++
*logctl* *stat*++
*logctl* *ready* [*--live*] [*--wait* _DURATION_] [_URL_]++
*logctl* *kubernetes* *zone*|*setup*++
*logctl* *verify* [*--map*] _DIR_++
*logctl* *verify* *--cluster*++
*logctl* *bench* *append*|*baseline*|*read*++
*logctl* *cluster* *status*|*watch*|*finalize*|*certificate*|*key*|*create-token*++
*logctl* *nodes* *ls*++
*logctl* *nodes* *describe*|*cordon*|*uncordon*|*drain*|*undrain*|*rm* _NODE_++
*logctl* *nodes* *log-level* _LEVEL_++
*logctl* *groups* *ls*++
*logctl* *groups* *add* _COUNT_++
*logctl* *contexts* *ls*|*use*|*add*|*set*|*describe*|*rm*++
*logctl* *users* *add*|*set*|*ls*|*describe*|*rm*|*keys*++
*logctl* *roles* *add*|*set*|*ls*|*describe*|*rm*++
*logctl* *sso* *add*|*set*|*ls*|*describe*|*rm*++
*logctl* *audit* [_FILTER_...]++
*logctl* *audit* *verify* [*--head* _HEAD_]++
*logctl* *backups* *add*|*rm* _URL_++
*logctl* *backups* *ls*|*verify* [_URL_]++
*logctl* *backups* *create-key*++
*logctl* *login* [*--sso* _ADDRESS_] [_CONTEXT_]++
*logctl* *logout* [_CONTEXT_]++
*logctl* *whoami*++
*logctl* *completion* *bash*|*zsh*|*fish*++
*logctl* *version*

# DESCRIPTION

*logctl* is the command-line client for *logd*(8). Standard output carries only data; summaries,
progress and errors go to standard error. Offsets are per shard, so write _STREAM/SHARD_ wherever
you specify an offset.

A search or count that takes longer than a second shows its progress if standard error is a
terminal. Ctrl-C also stops it on the nodes; an incomplete count or aggregation is not printed.

Commands that have the flag *-y*, *--yes* ask for confirmation unless it is given. If standard input
is not a terminal, they change nothing without it, and exit with status 2.

The nouns share five subcommands: *add* creates an object, *ls* lists all, *describe* shows one,
*set* changes it, and *rm* deletes it.

# OLD SPELLINGS

These still work: *create* for *add*, *delete* for *rm*, *-p* and *--priority* for *--level*,
*--columns* for *--fields*, *--expire* for *--expires*, and *-d* and *--dir* for *--baseline-dir*.

# GLOBAL FLAGS

*-e*, *--endpoints* _HOST:PORT,..._ (*LOGCTL_ENDPOINTS*)
	Node addresses. Default: 127.0.0.1:7400. In order of precedence, addresses are taken from
	*--endpoints*, *--login-file*, *--context*, *LOGCTL_ENDPOINTS*, *LOGCTL_LOGIN*, *LOGCTL_CONTEXT*
	and the current context.
*--context* _NAME_ (*LOGCTL_CONTEXT*)
	Use a context created with *logctl login* or *logctl contexts add*.
*--login-file* _FILE_ (*LOGCTL_LOGIN*: the connection string itself)
	File containing a connection string from *logctl users add*. In order of precedence, credentials
	are taken from *--token-file*, *--login-file* or *--jwt-file*, *--context*, *LOGCTL_LOGIN*,
	*LOGCTL_JWT_FILE*, *LOGCTL_CONTEXT* and the current context.
*--token-file* _FILE_
	File containing the cluster token, which grants full access: _token_ in each data directory.
*--jwt-file* _FILE_ (*LOGCTL_JWT_FILE*), *--cluster-key* _KEY_ (*LOGCTL_CLUSTER_KEY*)
	Authenticate with the JSON Web Token in _FILE_, which is read again for each connection. _KEY_ is
	the cluster's public key, as shown by *logctl sso ls*. *backups ls* and *backups verify* also trust it.
*--insecure* (*LOGCTL_INSECURE*)
	Allow unencrypted connections to other machines when no credentials are configured.
*--timeout* _DURATION_ (*LOGCTL_TIMEOUT*)
	Exit with status 5 if no reply arrives within this time. Also applies while *read*, or *tail*
	without *-f*, waits for data. Must be positive. Default: 10s.
*--color* _auto|always|never_
	When to use color. With *auto*, *NO_COLOR* disables it.
*-q*, *--quiet*
	Print only errors, and notices that records may have been missed, to standard error.
*--utc*
	Use UTC instead of local time for output, and for times without a zone in flags and input lines.
*-h*, *--help*
	Print help and exit.
*--version*
	Print the version and exit.

# APPEND

Each line of standard input or of the files becomes one record. The exit status is 0 only if every
record is on disk.

*-0*, *--null*
	Items are terminated by NUL instead of newline.
*--json*
	Parse each line as a JSON object. Message, level and time are extracted; other members become
	fields. Blank lines are skipped.
*--records*
	Each line is a record as printed by *read -o json*. Value, key, level, event time and fields are
	restored.
*--keep-shards*
	With *--records*: append each record to its original shard, regardless of its key. The stream must
	exist, and should have the same shard count as the original.
*--strict*
	Stop at the first line that is malformed or larger than 1 MiB. The preceding lines are stored, and
	the message shows how to resume. Duplicate members in a JSON object are also an error.
*--syslog*
	Lines begin with a syslog <PRI>.
*-k*, *--key* _KEY_
	Record key. Records with the same key stay in order.
*--key-field* _NAME_
	With *--json*: the member that contains the key.
*-l*, *--level* _LEVEL_
	Level for records without one: a name, or a syslog severity from 0 to 7.
*--level-scale* _LOGGER_
	Scale for numeric levels: pino, python, syslog or otel. By default it is inferred from the other
	members of the record. If that fails, the record has no level, and the number becomes a field.
*--raw*
	Store lines verbatim: do not detect levels, times or container log formats, and keep a trailing CR.
*-F*, *--field* _NAME=VALUE_
	Add this field to every record; may be repeated.
*--level-field*, *--time-field*, *--message-field* _NAME_
	With *--json*: the members that contain the level, time and message. Default: the names used by
	common loggers.
*--expect-offset* _N_
	Append the input as one batch, of at most 8 MiB, to _STREAM/SHARD_, only if this is the shard's next
	offset.
*-z*, *--compress* _CODEC_
	none, gzip, snappy, lz4 or zstd.
*--batch-size* _SIZE_, *--linger* _DURATION_
	Maximum batch size, up to 7 MiB; how long to wait for a batch to fill.
*--deadline* _DURATION_
	Give up on a record that is not stored within this time, measured from the first connection.
	Default: 30s; for a pipe, unlimited until the end of input.
*--create*
	Create the stream if it does not exist; with *--expect-offset* only for offset 0 of shard 0.
*--mask* _PATTERN_
	Replace the groups of this RE2 pattern, or its match if it has none, with \*\*\* in the message,
	key and fields before they are sent or printed. JSON members and journal fields are also matched as
	_name=value_. May be repeated.
*--tee*
	Copy the appended items to standard output. Cannot be combined with *--expect-offset*.
*-o*, *--output* *json*
	Print an acknowledgement for each record, with its line number.
*--multiline* _auto|off_
	With *auto*, join indented lines and logged stack traces to the preceding line, and make a crash one record.
	Default: off.
*--record-starts* _PATTERN_
	Start a new record at each line that matches this RE2 pattern; other lines continue the record.

Levels and timestamps in common formats are detected in JSON and at the start of lines. The lines
are stored unchanged. A time without a zone is local. In a file, a line without a timestamp inherits
that of the preceding line.

The log framing of containerd, CRI-O and Docker is stripped, and split lines are reassembled. The
runtime's timestamp becomes the time of the record, and the field *stream* is stdout or stderr.

A malformed line is stored as text, with the reason in the field *parse_error*. A record larger than
1 MiB is stored in parts, with the fields *partial_id*, *partial_ordinal* and *partial_last*.

If the input is a file, *append* stops at the first record that cannot be stored, and lists the
missing lines. If the input is a pipe, *append* waits for a node as long as the pipe is open. If a
record is not stored within *--deadline*, it continues with the next one and lists the missing
records at the end. After the first Ctrl-C it keeps running until the end of input.

# FOLLOW

Appends log files as they grow, across rotations and restarts. A _FILE_ can be a quoted glob
pattern, which also matches files that are created later. Patterns support _\*_, _?_, _[a-z]_,
_{a,b}_, and _\*\*_ for any number of directories. The fields *host*, *file* and *file_position*
identify the source of each record; Kubernetes log files also get *namespace*, *pod* and
*container*. A newly written line without a timestamp gets the current time. The flags for format,
level, key, fields, compression and multiline records are the same as for *append*, except that
*--multiline* defaults to _auto_.

If _STREAM_ contains *{namespace}*, as in _'k8s-{namespace}'_, each file is appended to the stream of
its Kubernetes namespace. Other files and the journal use the namespace _unknown_. A namespace whose
stream is missing or denied waits without delaying the others.

*--journal*
	Also read the systemd journal; files are then optional. Each entry becomes a record with its level,
	time and message, and fields such as *host*, *unit*, *syslog_identifier* and *pid*. Only root and
	members of the group systemd-journal can read the entire journal. *--multiline* and
	*--record-starts* also apply to lines that a service wrote to its standard output.
*--journal-dir* _DIR_
	Read the journal files in this directory and its immediate subdirectories, such as
	/var/log/journal/remote, instead of the local journal.
*-u*, *--unit* _NAME_
	Read the journal of this unit only; _NAME_ may be a pattern. May be repeated.
*--all-fields*
	Also store journal fields that rarely change, such as _machine_id_.
*--exclude* _PATTERN_
	Exclude files by name or, if the pattern contains a slash, by path. May be repeated.
*--from-end*
	Skip the existing contents of files that are followed for the first time.
*--once*
	Exit at the end of the files, with status 7 if a file is missing or was not read.
*--kubernetes-node* _NAME_
	In a pod: watch the pods of this Kubernetes node, and add the fields workload, service_name,
	container_image and label.NAME to their records. Pods with the annotation lignum/exclude are
	skipped, and the files of unknown pods wait.
*--metrics-listen* _ADDRESS_
	Serve /metrics, /readyz and /livez over plain HTTP on this address, such as :7403.
*--state-file* _FILE_
	File in which read positions are saved. Default: follow-STREAM.json in *$STATE_DIRECTORY*,
	*$XDG_STATE_HOME/logctl* or ~/.local/state/logctl. With *{namespace}*, the positions are saved in
	the directory _FILE_.d.
*--config* _FILE_
	Run several inputs, each described by an [[input]] table in this TOML file. The keys are *name*,
	*files*, *stream* and the flags of *follow* except *--once* and *--metrics-listen*, as in _from_end = true_. A flag that may be
	repeated takes a list. Each input saves its positions in follow-NAME.json, and waits without delaying
	the others while its stream is missing or denied.
*--check*
	With *--config*: only validate the file. Exits with status 2 if it is invalid.

# READ AND TAIL

*read* prints all existing records, and *tail* prints the newest ten. Records from multiple streams,
or from a pattern such as 'app-\*', are merged by append time. *tail -f* also follows matching
streams that are created later.

A _FILTER_ is _FIELD=VALUE_, also with !=, >=, <=, > or <, or a query: words, "phrases", -word, AND,
OR, ( ), field:word, field:~"pattern", level:>=warn, status:500..599. Words match the message and the
fields; *msg:word* matches only the message. Multiple values for one field are combined with OR.
*user.id=7* matches a JSON member. In a JSON line, *msg* is the message member and *\_line* the line.

In an argument that begins with _FIELD=_, all that follows is the value, so that a script can pass
"user=$NAME". Write a query that begins so in parentheses: '(status=502 checkout)'. If no record has
the value, and the query would give another result, the command fails with exit status 2.

*-f*, *--follow*
	*tail*: continue with new records as they arrive.
*-n*, *--lines* _N_
	*tail*: start with the last N records, or *all*; counts only records between *--from* or *--since* and
	*--until*, if these are set. *read*: stop after N records.
*-S*, *--since*, *-U*, *--until* _TIME_
	Select records with an event time from, or before, this time: 5m or '2 hours ago', 10:00,
	'yesterday 18:00', '2026-11-23 10:00' (local) or 2026-11-23T10:00:00Z. *--until now* is the current
	end of each shard.
*--range-by* _event-time|append-time_
	Whether *--since* and *--until* compare the event time or the append time. Default: event-time.
*--from* _OFFSET|TIME|start|end_
	Start position.
*--to* _OFFSET|TIME_
	*read*: stop before this offset or time.
*-l*, *--level* _LEVEL_
	This level and above, by name or syslog number, or a range: info..error.
*--search* _NAME_
	Run a saved search. Streams, times and *--fields* replace its own, and filters narrow it.
*--query* _QUERY_
	Only records that match this query.
*-g*, *--grep*, *-v*, *--exclude* _PATTERN_
	Only records whose message or fields match, or do not match, this RE2 pattern. Multiple *-g*
	patterns are combined with OR.
*-A*, *--after-context*, *-B*, *--before-context*, *-C*, *--around* _N_
	Print N records of context after, before, or around each match.
*--same-source*
	Take that context only from the stream, host, service, pod, and container or file of the match.
*-r*, *--reverse*
	Print the newest records first.
*--order* _append-time_|_event-time_
	Order records by append time (the default) or by event time. *-n* and *-r* apply to this order.
	Event-time order requires a fixed range, and cannot be combined with *-f*, a cursor, *-A*, *-B*,
	*-C*, or an offset in *--to*.
*-H*, *--highlight* _PATTERN_
	Highlight matches of this pattern.
*-o*, *--output* _FORMAT_
	short, short-iso, verbose, cat, raw, json, json-pretty or logfmt. Event times are shown. If a
	record was appended more than a second later, *short* ends with "(appended 2h later)".
*--fields* _NAME,..._
	Print only these fields or, if each name starts with a dash, all others: *--fields=-service.\**. An
	asterisk matches any text.
*--format* _TEXT_
	%t stream, %p shard, %o offset, %T append time, %E event time, %k key, %s value, %l level, %h fields, %n newline, %%.
	Other placeholders are rejected.
*--cursor-file* _FILE_
	Resume after the cursor in this file, and keep the file up to date. If the file is corrupt or not
	writable, no record is printed and the exit status is 7.
*--group* _NAME_
	Resume at the offsets of this consumer group, and commit new ones once per second, after writing
	the output. If the consumer group does not exist, start as the other options say; otherwise
	read streams without offsets from their first record. Use one name for
	each reader. The exit status is 6 while Kafka clients are members, or if a seek or another
	reader moves the offsets. An end time requires *--range-by append-time*.
*--show-cursor*
	Print the cursor at the end.
*--stats*
	At the end, print what the search did on each node: the segments and blocks
	skipped, the bytes decompressed, the rows examined and the time. Also for *count*.
	In a cluster with users, this is only for administrators.
*--skip-gaps*
	Continue after records that are missing or unreadable, instead of stopping.
*--partial*
	Leave out unavailable shards instead of failing. If there are any, name them on standard error
	and exit with 9. Also for *count*. Cannot be combined with *-f*, a cursor or *--group*.

# LOGQL

*read* runs a LogQL query if that is its only argument. The query selects its own streams, among those
that you may read. After a stream name, every query is a native one.

A log query, such as '{app="shop"} |= "timeout" | json', prints its lines in the order of their event
times, with their labels as fields. It accepts *-n*, *-r*, *--fields* and *--format*.

A metric query, such as 'sum(rate({app="shop"}[5m]))', prints a table of labels and values. Without
*--since*, it is evaluated once, now or at *--until*.

*--step* _DURATION_
	With *--since*: the time between the points of a metric query. The default gives about 250 points,
	but is at most the query's shortest range. A query fails if it needs more than 11,000 points.

Both kinds accept times for *--since*, *--until*, *--from* and *--to*, and also *-o*, *--partial* and
*--skip-gaps*. Any other option of *read* is rejected.

# PIPELINES

In *read* and *tail*, one query may end with stages, each after a |, that process the matching records:
'status>=500 | top 10 client_ip'. *tail* cannot run *stats*, *top*, *uniq*, *sort*, *limit* and
*patterns*.

*extract* "took <ms> ms", *regexp* "took (?P<ms>[0-9]+)", *json*, *logfmt*
	Set fields from the message, or from another field with *from* _FIELD_.
*parse* [*from* _FIELD_]
	Set the fields of an access log, CEF, Spring Boot or PostgreSQL line, without replacing any.
*math* _EXPRESSION_ *as* _NAME_
	Compute a number with + - \* / %, parentheses, abs(), round(), duration() and bytes(). Operators
	need spaces around them.
*set* _NAME_=_VALUE_ [*if* (_QUERY_)]
	Assign a text, in all rows or in those that match.
*rename* _NAME_ *as* _NAME_, ...
	Rename fields or columns.
*mask* "_PATTERN_"
	Hide secrets in the message, the key and all fields of the result, like *append --mask*.
*where* _QUERY_
	Keep the rows that match.
*fields* _NAME_, ...
	Return a table of these fields or, if each name starts with a dash, remove them.
*stats* _FUNCTION_ [*if* (_QUERY_)] [*as* _NAME_], ... [*by* _KEY_, ...]
	Aggregate groups of rows. A function is count(), or count, count_uniq, sum, avg, min, max, first,
	last or a percentile of a field, as in p99(ms). For values with units, write max(duration(took)) or
	sum(bytes(size)). A key is a field, or one duration such as 5m.
*top* [_N_] _NAME_, ...
	The N most frequent values, with their counts. Default: 10.
*uniq* _NAME_, ...
	The distinct values.
*sort* [-]_NAME_, ...
	Sort in ascending or, with a dash, descending order. Returns 1,000 rows unless *limit* follows.
*limit* _N_
	Keep the first N rows.
*patterns* [*from* _FIELD_] [*by* _DURATION_]
	Group similar messages by level. *-o verbose* and *-o json* also show a query that selects each group,
	and with *by*, its count in each interval.

A table is printed in aligned columns, or with *-o cat* as tab-separated values. A stage may use
64 MiB. If the result is approximate or truncated, a warning is printed to standard error, even with
*--quiet*.

# COUNT

*count* prints the number of matching records. It accepts the same streams and filters as *read*,
but no pipes.

*--by* _level|DURATION|FIELD_[,...]
	Group by level, by an interval such as 1m, or by the value of a field. Separate multiple keys with
	commas, as in host,status; at most two may be fields. JSON members and logfmt pairs count as
	fields. Hours, days and weeks are local unless *--utc* is given. Beyond 64 MiB of distinct values,
	the rarest are counted as (others), and the output states the error bound.
*--range-by* _event-time|append-time_
	The time that *--since* and *--until* compare. The intervals of *--by* always use the event time.
*--of* _FIELD_
	Add the sum, average, minimum, maximum and percentiles of this numeric field.
*-o*, *--output* _table|json_
	A table with bars, or one JSON object per line.

# INGEST RULES

An ingest rule drops or edits new records. The rules of a stream run in the order of their names. They
apply to *follow*, syslog and the HTTP inputs, but not to *append*, Kafka clients or the C++ library.

*ingest-rules add* _RULE_ _STREAMS_ _QUERY_ [*--drop*] [*--replace*] [*-y*, *--yes*]
	Pass the records that match the query's filter through its stages or, with *--drop*, discard them.
	_STREAMS_ are names or prefixes, separated by commas. *--drop* asks for confirmation unless *--yes*
	is given. *--replace* changes an existing rule. Requires an administrator.
*ingest-rules set* _RULE_ [*--streams* _STREAMS_] [*--query* _QUERY_] [*-y*, *--yes*]
	Change a rule, after confirmation if it drops records.
*ingest-rules ls*, *ingest-rules describe* _RULE_ [*-o*, *--output* *table*|*json*]
	List the rules, or show one.
*ingest-rules rm* _RULE_
	Remove a rule.
*ingest-rules test* [_STREAM_...] [*-f*, *--file* _PATH_] [*--query* _QUERY_ [*--drop*]] [*-S*, *--since* _TIME_] [*-n*, *--lines* _COUNT_]
	Show what the rules in files for *apply*, a single query, or else the cluster's rules would do to
	stored records. By default, it reads the newest 100,000 records of the last hour.

# ERASE

*erase* prints the first ten matching records and their number, asks for confirmation, and erases
them permanently. It accepts the same streams and filters as *count*, and needs at least one filter
or time. It refuses a filter that is empty or matches blank text, because an unset shell variable
produces such filters. Unlike in a search, _id=7_ spares records that have it only as text, and *--level*
needs both ends of a range.

Readers no longer get erased records, Kafka clients get placeholders, every node removes them from
its disk, and later backups omit them. Earlier backups still have them. Erasing needs the
permissions read and manage. *stat* shows whether a node still has segments to rewrite.

A long record that was stored in parts is erased with all of them. If a stream cannot be searched or
erased, for example because it is compacted, *erase* says why, continues with the others, and then
fails.

*--text* _TEXT_
	Select only records that contain exactly _TEXT_, in the message, the key, or the name or value of
	a field. Use it for secrets.
*--range-by* _event-time|append-time_
	The time that *--since* and *--until* compare.
*-y*, *--yes*
	Erase the records without printing them or asking.
*--dry-run*
	Only print the records and their number.

*erase \_\_alerts --text* _TEXT_ removes the copies that alert rules and metrics have made of a text,
from their series, histories and waiting notifications. It needs an administrator, and accepts no
other filter. Erase the records first.

# ALERTS

The cluster evaluates each rule every minute, and notifies its receivers. See docs/alerts.md.

*alerts add* _NAME_ _STREAMS_ [_QUERY_] [_FLAG_...]
	Add a rule. Its value is the number of matching records, or each row of a final *stats* stage.
*alerts set* _NAME_ _FLAG_...
	Change a rule. An empty value resets a setting.
*alerts ls*, *alerts describe* _NAME_
	List the rules with their states; show one with its series. Both support *-o*, *--output* *json*.
*alerts test* [_NAME_] [*-S*, *--since* _TIME_] [*-U*, *--until* _TIME_] [_FLAG_...]
	Show when the rule would have fired, by default in the last week. Sends nothing.
*alerts history* _NAME_ [*-n*, *--lines* _N_]
	Show its state changes, errors and deliveries.
*alerts mute* _NAME_ _DURATION_, *alerts unmute* _NAME_
	Report no new alerts of the rule for some time.
*alerts pause* _NAME_, *alerts resume* _NAME_, *alerts rm* _NAME_ [*-y*, *--yes*]
	Stop or continue its evaluation, or delete it. Its alerts are resolved.
*alerts import* _FILE_ [*--notify* _RECEIVERS_] [*--samples* _N_] [*--owner* _USER_] [*--partial*] [*--replace*] [*--dry-run*]
	Add the alerting rules of a rule file of Loki, or update those that were imported from the same
	file and group. Without *--partial*, nothing is imported if a rule is not supported, or if its name
	belongs to a rule from elsewhere. *--replace* overwrites such a rule.
*receivers add* _NAME_ *--alertmanager*|*--webhook*|*--slack* _URL_, *receivers set* _NAME_ ...
	Add or change a receiver. The URL is never shown again; _-_ reads it from standard input.
*receivers ls*, *receivers describe* _NAME_, *receivers test* _NAME_, *receivers rm* _NAME_ [*-y*, *--yes*]
	List the receivers, show one, send a test alert, or delete one. The last two need an administrator.
*alerts restrict*, *receivers restrict* _NAME_ *--to* _NAMES_|*--admins*|*--everyone*
	Set which users and roles may store alerts and metrics, or notify the receiver. Administrators
	always may. Needs an administrator, and feature level 2.
*metrics add* _NAME_ _STREAMS_ [_QUERY_], *metrics set*, *metrics ls*, *metrics describe*, *metrics rm* [*-y*, *--yes*]
	Manage the counters that nodes serve at /metrics/logs. They have no window and no condition.

The flags of a rule:

*--streams* _NAMES_, *--query* _QUERY_
	Names and patterns, separated by commas, and the query.
*--window* _DURATION_
	How far back each evaluation looks, in append time. The default is 5m.
*--above* _N_, *--below* _N_, *--absent*
	The condition. The default is *--above* 0.
*--logql* _QUERY_
	A LogQL metric query, instead of the flags above.
*--for* _DURATION_
	Fire only once the condition has held for this long.
*--keep-firing-for* _DURATION_
	Resolve only once the condition has not held for this long.
*--forget-after* _DURATION_
	With *--absent* and a query that ends with _stats count() by FIELD_: remember each series, fire
	for those without records, and forget one after it has been silent for this long.
*--samples* _N_
	Send the newest _N_ matching lines with an alert, up to 10. The default is none.
*--notify* _RECEIVERS_, *--label* _NAME=VALUE_, *--annotation* _NAME=TEXT_
	Where alerts are sent, and what is added to them.
*--every* _DURATION_
	The time between evaluations. The default is 1m.
*--max-delay* _DURATION_|_forever_
	Ignore records that are appended later than this after their event time. The rule
	is failing while they would change its result.
*--expires* _DURATION_
	Only for metrics: drop a series that has not grown for this long. By default, an idle
	series is dropped only if a new one needs its place.
*--owner* _USER_
	The user or role whose permissions apply. Only administrators can name another. A new
	owner resets *--notify*, *--viewers* and *--samples* unless they are given, and ends a pause or a mute.
*--viewers* _NAMES_
	Users and roles that may view the rule, besides those who may read all its streams.

# STREAMS

*add* _STREAM_ [*-s*, *--shards* _N_] [*--retention* _DURATION_] [*--retention-bytes* _SIZE_] [*--local-retention* _DURATION_] [*--evict* _POLICY_] [*--divert* _pushes|never_] [*--compact*] [*--config* _NAME=VALUE_]...
	Create a stream. Retention may be _forever_ and _unlimited_. With *--compact*, the stream keeps the
	newest record of each key instead, and every record needs a key. *--config* sets a Kafka topic
	setting, such as _min.compaction.lag.ms=0_. Succeeds if the stream already exists with the same settings. A
	name consists of 1 to 249 characters from [A-Za-z0-9.\_-], cannot start with a dash, and cannot be
	".", ".." or "\_\_consumer\_offsets".
*ls* [*--deleted*], *describe* _STREAM_
	List the streams, or the deleted ones that can still return; show the shards of a stream. Supports *-o* *json*.
*set* _STREAM_ [*--retention* _DURATION_] [*--retention-bytes* _SIZE_] [*--local-retention* _DURATION_] [*--evict* _POLICY_] [*--divert* _pushes|never_] [*-s*, *--shards* _N_] [*--config* _NAME=VALUE_] [*--now*] [*-y*, *--yes*] [*--dry-run*]
	Change the retention or the topic settings of a stream, or add shards until it has _N_. Shards cannot be removed. Keys
	then map to other shards, but *read* and *tail* keep the order of each key. With *--evict* _after:6h_, a node that is above its disk limit
	may delete records that are at least six hours old; with _never_, the default of *add*, it may
	not. See *--limits-disk* in *logd*(8). If _STREAM_ is a pattern, all existing streams that match are
	changed. A change that may delete records and cannot be undone needs a confirmation.
	*--local-retention* moves older records to the nodes' backup location, which then has their only
	copy. They remain readable. They never return, but _forever_ stops further offloading. While
	the stream has none, _off_ makes it an ordinary stream again.
	*--divert* _pushes_ lets Loki, OTLP and Elasticsearch requests avoid a shard that has lost its quorum.
	A request that is retried during such an outage may be stored twice. With _never_, it waits instead.
*trim* _STREAM_[_/SHARD_] *--before* _TIME|OFFSET_ [*-y*, *--yes*] [*--dry-run*]
	Delete the records appended before a time, or the records of a shard below an offset. An offset
	beyond the end is rejected with exit status 6; an offset at or below the start deletes nothing.
	A time in the future is rejected too, and so is an age such as _6m_; write _6min_ or _6months_.
	*--dry-run* only shows what would be deleted. Trimming the audit log requires the cluster token.
*rm* _STREAM_ [*--now*] [*-y*, *--yes*] [*--dry-run*]
	Delete a stream. Until it is purged, after 24 hours by default, it is called _NAME~ID_. *--now* purges
	it at once.
*undo* _STREAM_ [*--replace*]
	Cancel a pending retention, or return a deleted stream. *--replace* deletes a new stream that has taken
	its name. A lower retention that would delete records is pending for as long as a deletion, unless it
	was set with *--now*.

# CLUSTER SETTINGS

*settings ls*, *settings set* _NAME_ _VALUE_, *settings reset* _NAME_
	List the settings that are stored in the cluster, change one, or give it its default.
	_streams.undo_window_ is how long a deletion can be undone. _limits.disk_min_ confirms that nodes with
	a disk limit this low may evict records. _limits.disk_default_ is the limit of the nodes that have none
	of their own. A change needs an administrator and feature level 2.

# KUBERNETES

The Helm chart runs these commands in its pods. They use the pod's service account, whose files are in
*$LOGCTL_KUBERNETES_ACCOUNT* if that is set. Secrets and ConfigMaps must exist, and are named _NAMESPACE_/_NAME_.

*kubernetes zone* _NODE_ _FILE_
	Write the label topology.kubernetes.io/zone of a Kubernetes node to a file, for *logd --zone-file*.
*kubernetes setup* [*--login* _USER_ _SECRET_ _PERMISSION_]... [*--config-map* _NAME_] [*--disk-limit* _PERCENT_]
	Give each user that permission, such as "write app", and the key in its Secret, which is generated if
	it is missing. Store the connection string there too, and the cluster's public key and CA certificate
	in the ConfigMap. If the cluster has no users and no streams, first set _limits.disk_default_. Needs
	*--token-file*, and can be repeated.

# POLICIES

A new stream takes each setting that its creator leaves open from the longest matching policy that has it.
_PATTERN_ is a name, or a prefix followed by an asterisk. Existing streams keep their settings.

*policies add* _PATTERN_ [*-s*, *--shards* _N_] [*--retention* _DURATION_] [*--retention-bytes* _SIZE_] [*--local-retention* _DURATION_] [*--evict* _POLICY_] [*--divert* _pushes|never_]
	Add a policy. Needs the permission to manage the whole pattern, and feature level 2.
*policies set* _PATTERN_ _FLAG_...
	Change its settings. An empty value removes one.
*policies ls*, *policies describe* _PATTERN_, *policies rm* _PATTERN_ [*-y*, *--yes*]
	List the policies, show one, or delete it.

# SAVED SEARCHES

A search is visible to the users who may read all its streams, and runs with the permissions of the user who
opens it. If several have the same _NAME_, write _OWNER/NAME_. See docs/guides/sharing.md.

*searches add* _NAME_ _STREAMS_ [_QUERY_] [*--owner* _USER_] [_FLAG_...]
	Save a search. Needs feature level 2.
*searches set* _NAME_ [*--streams* _NAMES_] [*--query* _QUERY_] [_FLAG_...]
	Change it. An empty value removes a setting.
*searches ls*, *searches describe* _NAME_, *searches rm* _NAME_ [*-y*, *--yes*]
	List the searches, show one, or delete it.
*-S*, *--since* _TIME_, *-U*, *--until* _TIME_
	Its time range. A duration counts back from the time at which it is run.
*--fields* _FIELDS_, *--by* _FIELD_, *--description* _TEXT_
	The fields to show, the field by which the web UI groups its chart, and what the search is for.
*--viewers* _NAMES_, *--private*, *--shared*
	Further users and roles that may view it, and whether it is hidden from the readers of its streams.

# CONSUMER GROUPS

Kafka clients with the same group.id form a consumer group. *read* and *tail* with *--group* also
commit offsets, but are not members. The lag of a consumer group is the number of records after
its committed offsets, and the age of the oldest of them. A dash means that nothing was committed, a
plus sign that some shards with records have no commit, and a question mark that a shard could not
be queried (exit status 5, or 4 without permission on its stream). These commands support *-o*
*json*.

*consumers ls*
	List the consumer groups with their state, members, lag and streams. If some are unavailable, list
	the others, report that the list is partial, and exit with a nonzero status.
*consumers describe* _NAME_
	Show the members, and for each shard the committed offset, the end, the lag and the member.
*consumers seek* _NAME_ _STREAM_[_/SHARD_] _POSITION_ [*--dry-run*]
	Set the committed offsets, and print the old and new values. The group must have no members, and is
	created if necessary. _POSITION_ is one of *--from* _start|end|TIME|OFFSET_, *-S*, *--since*
	_TIME_, *-n*, *--lines* _N_ (the last records of each shard) and *--cursor-file* _FILE_. Times are
	append times.
*consumers rm* _NAME_ [*-y*, *--yes*] [*--dry-run*]
	Delete a consumer group and its offsets. The group must have no members.

# APPLY AND EXPORT

*apply* checks YAML files, prints how the cluster differs from them, and makes those changes. A file lists
settings, policies, ingest rules, streams, users, roles, receivers, alerts, metrics and searches, or is a rule file
of Loki. An omitted member returns to its default, except that a stream keeps its setting and a receiver
its URL. After a failure, the same command continues. *export* prints the objects that you may change in
that form, without keys and URLs.

*-f*, *--file* _PATH_
	A file, a directory with .yaml and .yml files, or - for standard input. May be repeated.
*--dry-run*, *--check*
	Only print the differences. *--check* exits with status 6 if there are any.
*--set* _NAME_
	Record that the objects belong to this set. For *export*, print only the objects of the set.
*--prune*
	Delete the objects of the set that the directory no longer defines. Streams are never deleted.
	The directory must have a file _lignum-set_ that contains the name of the set.
*--adopt*
	Take over objects that differ from their definitions, or belong to another set.
*--existing*
	Apply the retention, eviction and diversion of the policies to existing streams too.
*--allow-data-loss*
	Allow changes that can delete records, such as a lower retention or a new drop rule,
	and changes that remove or narrow an ingest rule with *mask* or *fields -*_NAME_.
*-y*, *--yes*
	Do not ask before such a change, or before deleting objects.
*--owner* _NAME_, *--notify* _RECEIVERS_
	The owner and the receivers of the alerts in rule files of Loki.

# USERS

Once the first user exists, all clients must authenticate.

*users add* _USER_ [*--admin*] [*--read*, *--write*, *--manage*, *--group* _NAMES_]... [*--write-rate*, *--read-rate* _RATE_] [*--search-cpu* _PERCENT_] [*--max-shards* _N_] [*--impersonate*] [*--expires* _DURATION_]
	Add a user and print its connection string, which is a secret and is shown only once. The first
	user must be an administrator (*--admin*). _NAMES_ is a comma-separated list of names, or of
	prefixes followed by _\*_. *--group* applies to consumer groups, and the other permissions to
	streams. _RATE_ is a quota in bytes per second per node, such as _10MiB/s_, or _unlimited_.
	*--search-cpu* limits the CPU time of the user's searches on each node: _50%_ is half a core, and
	the default is _unlimited_. *--max-shards* limits the total shards of the streams that the user
	creates; the default is 10000, and administrators have no limit.
	*--impersonate* lets a proxy name the user of an HTTP request. *--expires* limits the lifetime of
	the key.
*users set* _USER_ [the same flags, except *--expires*] [*--revoke* _'PERMISSION NAMES'_]...
	Grant or revoke permissions, and change quotas.
*users ls*, *users describe* _USER_, *users keys ls* _USER_
	List the users with their permissions and keys, show one, or list its keys. Supports *-o* *json*.
*users keys add* _USER_ [*--expires* _DURATION_], *users keys rm* _USER_ _NUMBER_ [*-y*, *--yes*]
	Create another key and print its connection string; remove a key.
*users rm* _USER_ [*-y*, *--yes*]
	Remove a user and its keys.
*login* [_CONTEXT_]
	Prompt for a connection string, verify it, and store it in the configuration file. If standard
	input is not a terminal, the string is read from it. The context becomes the current one.
	A context with the login of another cluster must be removed first.
*login* *--sso* _ADDRESS_ [*--provider* _NAME_] [*--ca-file* _FILE_] [_CONTEXT_]
	Log in with single sign-on: print a link to open in a browser, and store a key that expires.
	_ADDRESS_ is that of the web UI. Its certificate must be trusted by this machine, or be signed by
	a CA in _FILE_.
*logout* [_CONTEXT_]
	Remove the credentials from the configuration file. A key from *login --sso* is also revoked;
	other keys stay valid.
*whoami*
	Print the user name, and whether the user is an administrator.

# SINGLE SIGN-ON

*sso add* _PROVIDER_ *--issuer* _URL_ [*--client-id* _ID_] [*--client-secret-file* _FILE_] [*--client-auth* *basic*|*post*] [*--device-client-id* _ID_] [*--device-client-secret-file* _FILE_] [*--scopes* _SCOPES_] [*--display-name* _TEXT_] [*--session-duration* _DURATION_] [*--audience* _AUDIENCE_] [*--jwks-file* _FILE_]
	Trust an OpenID Connect provider. With *--client-id*, people can log in, for 12 hours by default.
	With *--audience*, programs can present its JWTs. *--jwks-file* replaces the keys that the
	issuer publishes. *--client-auth* sends a client's ID and secret only in the header (*basic*) or
	only in the form (*post*). With *--device-client-id*, *login --sso* uses that client, and no secret
	other than that of *--device-client-secret-file*.
*sso set* _PROVIDER_ [the same flags, except *--issuer*]
	Change the specified settings. An empty value clears one.
*sso ls*, *sso describe* _PROVIDER_
	List the providers, or show one. Supports *-o* *json*.
*sso rm* _PROVIDER_ [*-y*, *--yes*]
	Remove a provider and its users.
*roles add* _ROLE_ [the permissions and quotas of *users add*] [*--match* _PROVIDER:CLAIM=VALUE_]...
	Grant permissions to the users who satisfy any match. _VALUE_ may end with _\*_, or be _\*@DOMAIN_.
*roles set* _ROLE_ [the same flags] [*--revoke* _'PERMISSION NAMES'_]... [*--unmatch* _MATCH_]...
	Change a role.
*roles ls*, *roles describe* _ROLE_
	List the roles, or show one. Supports *-o* *json*.
*roles rm* _ROLE_ [*-y*, *--yes*]
	Remove a role.

# AUDIT

The audit log records changes, logins, queries and refusals once the cluster has a user. Reading it
needs an administrator, or the permission *--read* \_\_audit.

*audit* [_FILTER_...]
	Print the events that match, such as *kind=change* or *user=ada*. A filter may be a query or a
	pipeline. *-S*, *--since*, *-U*, *--until*, *-r*, *--reverse*, *-f*, *--follow*, *-o*, *--output*
	and *--fields* are those of *tail*. *-n*, *--lines* prints only the last events.
*audit verify* [*--head* _HEAD_]
	Check that each event has the SHA-256 of its predecessor, and print the head, which is the offset
	and hash of the newest event. With *--head*, also check that the log contains the head of an
	earlier run. The exit status is 7 if an event was changed, inserted or removed.

# BENCH

*bench append* measures a node against this machine's baseline, which performs the same work without
a log. *bench baseline* measures only the baseline. *bench read* measures read throughput for a stream.

*--size*, *--in-flight*, *--groups*, *--files* _N,..._
	Record size in bytes, appends in flight, and the number of groups or files to spread the load over.
	With lists, every combination is measured.
*--duration*, *--warmup* _DURATION_, *--repeat* _N_
	Length of each run, unmeasured warmup time, and number of runs. Results are medians.
*--rate* _N_
	Start this many appends per second on a fixed schedule, and measure latency from the scheduled
	time.
*--stream* _STREAM_
	Append to, or read, this stream.
*--baseline-dir* _DIR_
	Directory that the baseline writes to. Default: next to the node's data. If that is remote or not
	writable, the temporary directory is used, with a warning that it may be on a different disk.
*--replicas* _N_, *--no-preallocate*
	Number of copies, of which a majority must acknowledge each append; write to growing files instead
	of existing ones.
*--no-baseline*, *--verify*
	Skip the baseline; read back every acknowledged record.

# CLUSTER

*status*, *cluster status* [*-w*, *--watch*]
	Query every node, report how many node failures the cluster can tolerate, and list each problem with
	its remedy. This needs no quorum, and waits at most two seconds for a silent node. The exit status
	is 10 if there is an error; docs/operating/troubleshooting.md explains the codes. *--watch*
	refreshes every second until interrupted. A member counts as not responding if a different node, or
	a node of another cluster, answers at its address. The exit status is also 10 if the endpoints
	belong to different clusters.
*ready* [_URL_] [*--live*] [*--wait* _DURATION_]
	Request /readyz, or with *--live* /livez, from the HTTP port of one node, and print the reply. The
	exit status is 0 for HTTP status 200, and 1 for any other status or no reply. _URL_ may also be
	_HOST_ or _HOST:PORT_; *ready* then tries HTTPS, and plain HTTP if the node does not speak TLS.
	The request does not verify the certificate, sends no credentials, and uses no proxy. Without
	_URL_, *ready* checks every address of the login, context or *--endpoints*, and asks each node for
	its HTTP port; without those, it checks localhost:7402. *--wait* retries until the check passes,
	for at most _DURATION_.
*cluster watch*
	List unresponsive nodes, then print one line per change until interrupted: a node joined, was
	removed, stopped responding or recovered; a group changed its leader; a stream was created or
	deleted. Supports *-o* *json*.
*cluster finalize* [*--dry-run*] [*-y*, *--yes*]
	Complete an upgrade: raise the cluster's feature level to the highest one that its nodes
	support, which enables the new formats and the features that need them. This cannot be undone:
	older versions then refuse the data directories and later backups. It requires the admin
	permission, and asks for confirmation unless *--yes* is given. *--dry-run* only prints what
	would be done. The exit status is 5 if a node is not responding or not upgraded, and 0 if
	there is nothing to finalize. See docs/operating/upgrading.md.

*--token-file* _FILE_ *cluster certificate*
	Print the CA certificate that clients must trust, as in *curl --cacert ca.pem*. It is derived
	deterministically from the token, so no node is needed.
*--token-file* _FILE_ *cluster key*
	Print the cluster's public key, the last component of a connection string.
*cluster create-token* _FILE_
	Write a random token for a new cluster to _FILE_, readable only by its owner. If the file already
	contains a token, it is kept; any other content is an error. No node is needed.

*nodes ls*, *nodes describe* _NODE_
	List the nodes with their state, or show one. Unlike *status*, these succeed if a node is down.
	Supports *-o* *json*.
*nodes cordon* _NODE_
	Let other nodes lead the groups of a node, also after it restarts. It keeps its replicas and votes,
	and still leads a group that has no healthier voter. This needs feature level 2.
*nodes uncordon* _NODE_
	Let a cordoned node lead groups again.
*nodes drain* _NODE_ [*--dry-run*]
	Move a node's replicas to other nodes, and wait until it has none. It can then be stopped and
	removed. _NODE_ is its number in *nodes ls*. *--dry-run* only prints the planned moves.
	Either three other nodes must remain, or exactly one, which then holds the only copy of the
	records.
*nodes undrain* _NODE_
	Allow a drained node to host replicas again.
*nodes rm* _NODE_ [*-y*, *--yes*]
	Remove a stopped or permanently lost node from the cluster. The exit status is 6 if it is running.
*nodes log-level* _LEVEL_
	Set a node's log level until it restarts: trace, debug, info, warn or error.
*groups ls*
	List the groups with their leaders and the number of voters. Supports *-o* *json*.
*groups add* _COUNT_
	Add data groups, and wait until they are ready. New streams use them, and busy shards move to them.
	The cluster does this by itself, unless a node has the setting _groups_.
*shards ls* [_STREAM_|_STREAM/SHARD_]
	List the shards with appends in the last ten seconds, busiest first, or all shards of a stream.
*shards move* _STREAM/SHARD_ *--to* _GROUP_
	Move a shard to another group. Its existing records are not copied.
*balance* [*on*|*off*] [*--dry-run*]
	Show the nodes and load of each group, and the balancer's completed and planned moves with their
	reasons, or enable or disable the balancer. *--dry-run* lists all moves that it would make, and
	changes nothing.

# VERIFY

*verify* _DIR_ reads every file in the data directory of a stopped *logd*(8), and checks every byte
that *logd* relies on, without modifying anything. Each finding is printed to standard output with
its kind, file, byte position and length, the problem, and its consequences. The exit status is 7 if
any finding is *corruption*, and 5 if *logd* is running. The kinds *torn* (a write interrupted by a
crash), *orphan* and *unchecked* are not errors.

*--cluster*
	Instead of checking a directory, compare the replicas of every shard across the running cluster.
	The exit status is 7 if they differ, and 5 if a node is not responding or a shard could not be
	compared within *--timeout*.
*--map*
	Also print the purpose of every byte range.
*-o*, *--output* _table|json_
	json prints one object per line.

# BACKUPS

_URL_ is an existing directory, or s3://BUCKET/PATH. S3 requires the variables AWS\_ACCESS\_KEY\_ID
and AWS\_SECRET\_ACCESS\_KEY, and AWS\_ENDPOINT\_URL for providers other than Amazon. Set them in
the environment or in /etc/lignum/backup.env. Without _URL_, *ls* and *verify* ask the cluster for its
*backup.url*, and read that location from this machine. With it, only *add* needs a running cluster.

The cluster signs each backup. *ls* and *verify* trust the cluster identified by the connection
string or token, and each public key given with *--cluster-key* _KEY_ or *LOGCTL_CLUSTER_KEY*.
*--key-file* _FILE_ supplies the backup keys: *add* encrypts with the first, and *ls* and
*verify* decrypt with any of them.

*backups add* _URL_ [*--rate* _RATE_] [*--retention* _DURATION_] [*--accept-loss*] [*--claim*] [*-y*]
	Create an incremental backup that covers every record acknowledged before it started. Requires the
	_admin_ permission. The exit status is 10 if records are missing; the first line gives the reason.
	Backups never contain the cluster token. *--rate* limits the read rate (20MiB/s, or unlimited).
	*--retention* then deletes backups older than this, unless the nodes keep them longer there.
	With tiered streams, a backup to the nodes' *backup.url* lets them offload records, and one to
	any other location is an independent copy of all records. *--accept-loss* lists the records whose
	only copy is lost. After a confirmation, which *-y* or *--yes* skips, they become a permanent gap.
	Only one copy of a cluster can use its tier. After a clone, a rollback or a forced recovery, *--claim*
	makes it this one, also after a confirmation.
*backups ls* [_URL_]
	List the backups with their time, size, completeness and estimated restore time on this machine.
	The exit status is 7 if an object of a backup is missing or archived. In a versioned bucket,
	deleted backups whose versions remain are also listed; *verify* and *logd restore* read those as
	well.
*backups verify* [_URL_]
	Read every backup and check that it can be restored. The exit status is 7 if a backup is corrupt,
	has an untrusted signature, cannot be decrypted or was written by a newer version, and otherwise
	10 if one is incomplete. Each damaged object of a tier is named on a DAMAGED line, and also gives
	status 7.
*backups create-key*
	Generate a key for encrypting backups. Encrypted backups cannot be restored without it.
*backups rm* _URL_ _CLUSTER_ [*--including-tier* [*--now*]] [*-y*, *--yes*]
	Delete all backups of one cluster, after confirmation. If the cluster offloads records to this
	location, they have no other copy, and *--including-tier* is required. A cluster that has written
	to its tier within three days may still be running, so deleting that tier also needs *--now*.
	The command always refuses while a restored cluster is still copying that tier.

# ENVIRONMENT

*LOGCTL_ENDPOINTS*, *LOGCTL_LOGIN*, *LOGCTL_CONTEXT*, *LOGCTL_INSECURE*, *LOGCTL_TIMEOUT*,
*LOGCTL_JWT_FILE*, *LOGCTL_CLUSTER_KEY*, *LOGCTL_CONFIG*, *NO_COLOR*.

*LIGNUM_BACKUP_ENV* names the file with the variables for S3. Default: /etc/lignum/backup.env.

*LIGNUM_CORE_DUMPS*=1 allows core dumps, which contain the key or token in use.

# EXIT STATUS

*0*
	Success. Also on a broken output pipe, except with *append*.
*1*
	A failure not listed below. *ready*: the check has failed, for any reason.
*2*
	Usage error.
*3*
	Not found.
*4*
	Permission denied, or not authenticated.
*5*
	Unavailable or timed out: the change was not applied.
*6*
	Conflict with the current state, such as a stream with other settings, a consumer group that has
	members, or a node that is still running.
*7*
	Local I/O error, or corrupt data.
*8*
	Unknown outcome: the change may have been applied.
*9*
	With *--partial*: the result lacks unavailable shards.
*10*
	*stat*, *status*: the node or cluster is unhealthy. *backups add*, *backups verify*: a
	backup is incomplete.
*130*
	Interrupted.

# EXAMPLES

```
echo 'disk is hot' | logctl append app -l warn -F host=web1
logctl append app --json < events.ndjson
logctl tail -f -l warn 'app-*'
logctl tail -S 1h -g timeout app
logctl tail -f --cursor-file c app
logctl tail -f --group alerts app | ./notify
logctl verify /var/lib/lignum
```

# SEE ALSO

*logd*(8)
