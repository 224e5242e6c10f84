logd(8)

# NAME

logd - serve a durable log

# SYNOPSIS

*logd* [_flags_]++
*logd* *check-config* [*--config* _FILE_]++
*logd* *--print-config* [_flags_]++
*logd* *recover-group* [*--data* _DIR_] [*--group* _N_] [*--survivors* _FILE_... [*--dry-run*]]++
*logd* *restore* _BACKUPS_ [*--data* _DIR_] [*--at* _TIME_] [*--cluster* _ID_] [*--cluster-key* _KEY_] [*--dry-run*]

# DESCRIPTION

*logd* keeps streams of records on disk in strict order and serves them to clients such as
*logctl*(1). An append is acknowledged only after its bytes have been flushed to the disk.

Without arguments it serves clients on 127.0.0.1:7400 and keeps its data in _./lignum-data_. It creates
the directory if it does not exist. Only one process can use a data directory.

# SETTINGS

Settings come from four places; a later one overrides an earlier one: defaults, a TOML file (*--config*,
or *LOGD_CONFIG*), *LOGD\_\** variables, flags. Unknown names are refused.

*--config* _FILE_
	Read settings from this TOML file, of at most 1 MiB. Text needs quotes in the file.

*--listen* _HOST:PORT_ (*LOGD_LISTEN*, _listen_)
	Address to serve clients on. Port 0: any free port. Default: 127.0.0.1:7400. Clients on other machines
	need a login. Until the cluster has a user, a node that they can reach serves nobody, and logs the
	command that adds the first one.

*--http* _HOST:PORT_ (*LOGD_HTTP*, _http_)
	Address to serve HTTP on: streams for any language, metrics, and a web page. *off* for none.
	Default: port 7402 on the host of *--listen* if that has port 7400, else none.

*--data* _DIR_ (*LOGD_DATA*, _data_)
	Data directory. Default: ./lignum-data. Created if it does not exist.

*--join* _HOST:PORT_ (*LOGD_JOIN*, _join_)
	Join the cluster of this node. If the data directory has a cluster already, the address only helps to
	find its other nodes.

*--token-file* _FILE_ (*LOGD_TOKEN_FILE*, _token_file_)
	A copy of the file _token_ in the data directory of another node. Needed to join a node that other
	machines can reach; a new cluster takes its token from it. Not used if the data directory has a token.

*--advertise* _HOST:PORT_ (*LOGD_ADVERTISE*, _advertise_)
	Address at which other nodes and clients reach this node. Default: that of *--listen*.

*--zone* _NAME_ (*LOGD_ZONE*, _zone_)
	What fails together with this node, such as a rack or a data centre. The replicas of a group are
	spread over zones. Default: a zone of its own.

*--cluster-replace-after* _DURATION_ (*LOGD_CLUSTER_REPLACE_AFTER*, _cluster.replace_after_)
	The replicas of a node that was silent for so long are rebuilt on other nodes. Default: 10m.

*--access-max-staleness* _DURATION_ (*LOGD_ACCESS_MAX_STALENESS*, _access.max_staleness_)
	A node that has not reached a quorum of group 0 for this long, or since its start, stops serving
	users, because it may have missed a revocation. _off_ disables the limit. Default: 1m.

*--insecure* (*LOGD_INSECURE*, _insecure_)
	Serve everybody, also without encryption and without a login. For networks that you trust entirely, and
	for the time in which you give an existing cluster its users.

*--groups* _N_ (*LOGD_GROUPS*, _groups_)
	Data groups of a new data directory; an existing one keeps its own number. Default: 8.

*--finders*=_BOOL_ (*LOGD_FINDERS*, _finders_)
	Build finders, which make searches and counts fast, while a core is free. Default: true.

*--pack*=_BOOL_ (*LOGD_PACK*, _pack_)
	Compress full segments while a core is free. Versions that cannot do this refuse the data directory
	once a segment is packed. Default: true.

*--lanes* _N_ (*LOGD_LANES*, _lanes_)
	Threads that run connections and groups. Default: 0, one fewer than there are cores.

*--flush-workers* _N_ (*LOGD_FLUSH_WORKERS*, _flush_workers_)
	Threads that write and sync. Default: 8.

*--port-file* _FILE_ (*LOGD_PORT_FILE*, _port_file_)
	Write the bound port to this file when the node is ready. The file is removed at a stop, and an old
	one at the next start.

*--tls-certificate* _FILE_ (*LOGD_TLS_CERTIFICATE*, _tls.certificate_), *--tls-key* _FILE_ (*LOGD_TLS_KEY*, _tls.key_)
	The certificate that browsers, curl and other foreign programs get, with its chain, and its key, in PEM
	format. New files are noticed within seconds; the node warns before they expire. Default: the cluster signs a certificate; *logctl cluster
	certificate* prints what programs have to trust then.

*--tls-names* _NAMES_ (*LOGD_TLS_NAMES*, _tls.names_)
	More names and addresses for the certificate that the cluster signs, with commas between them. It
	always has localhost, the name of the machine, and the hosts of *--listen*, *--http* and *--advertise*.
	On a loopback address, HTTP also accepts these names as Host from clients without a login.

*--log-level* _LEVEL_ (*LOGD_LOG_LEVEL*, _log.level_)
	trace, debug, info, warn or error. Default: info.

*--log-format* _FORMAT_ (*LOGD_LOG_FORMAT*, _log.format_)
	human, json or logfmt. Default: human. Logs go to stderr. If nobody reads them, lines are
	dropped and counted.

*--streams-shards* _N_ (*LOGD_STREAMS_SHARDS*, _streams.shards_)
	Default number of shards of a new stream. Default: 4.

*--streams-retention* _DURATION_ (*LOGD_STREAMS_RETENTION*, _streams.retention_)
	Default age at which the records of a stream are deleted (7d, 12h ...), or forever. Default: 7d.

*--streams-retention-bytes* _SIZE_ (*LOGD_STREAMS_RETENTION_BYTES*, _streams.retention_bytes_)
	Default size above which the oldest records of a stream are deleted, or unlimited. Each shard has an
	equal part of it. Default: unlimited.

*--backup-to* _URL_ (*LOGD_BACKUP_TO*, _backup.to_)
	Make backups in this directory, or in s3://BUCKET/PATH. The same on all nodes. The keys for S3 are in the
	variables AWS\_\*, or in /etc/lignum/backup.env (docs/operating/backup.md). Default: no backups.

*--backup-every* _DURATION_ (*LOGD_BACKUP_EVERY*, _backup.every_)
	Time from one backup to the next. Default: 24h.

*--backup-keep* _DURATION_ (*LOGD_BACKUP_KEEP*, _backup.keep_)
	Age at which backups are deleted, or forever. The newest complete one stays. Default: 30d.

*--backup-rate* _RATE_ (*LOGD_BACKUP_RATE*, _backup.rate_)
	Records that a backup reads in a second, or unlimited. Default: 20MiB/s.

*--backup-key-file* _FILE_ (*LOGD_BACKUP_KEY_FILE*, _backup.key_file_)
	Encrypt backups with the first key in this file; *restore* decrypts with any of them. *logctl backup key*
	prints a new key. Default: none; backups are signed, but not encrypted.

*--limits-connections* _N_ (*LOGD_LIMITS_CONNECTIONS*, _limits.connections_)
	Connections of one user, or of all clients without a login. All users together get twice as many.
	Default: 4096.

*--limits-memory* _SIZE_ (*LOGD_LIMITS_MEMORY*, _limits.memory_)
	Memory of the whole process, 64MiB or more. Users share it: the requests of a user who has its share
	wait, and its reads return less. Default: auto, which is 512MiB, or three quarters of the memory of
	the machine or the container if that is less.

*--limits-query-time* _DURATION_ (*LOGD_LIMITS_QUERY_TIME*, _limits.query_time_)
	Time limit of HTTP queries that collect their result, such as counts and LogQL. Default: 2m.

*--print-config*
	Print the settings in effect as TOML, with the source of each, and end.

*--version*, *--help*
	Print the version, or a help text, and end.

# RECOVERY

*recover-group* lets groups continue after a majority of their voters was lost for ever. The node must be
stopped. docs/operating/lost-quorum.md describes each step, and which records may be lost.

Without *--survivors* it prints the state of this node's replicas, one line for each group.

*--survivors* _FILE_...
	Files with those lines, of every surviving node. Print the plan that follows from them, and carry out
	this node's part.

*--dry-run*
	Only print the plan. No data directory is opened.

*--group* _N_
	Only this group.

# RESTORING A BACKUP

*restore* _BACKUPS_ makes a data directory from the newest complete backup in a directory or in S3. The data
directory must be empty. *logd* then serves a new cluster of one node with the old records, and other nodes can join it.
docs/operating/backup.md describes each step. If it is killed, run it again.

*--at* _TIME_
	Take the newest backup that is not later than this.

*--cluster-key* _KEY_
	Accept only a backup that this public key signed: the last part of a login line. Without it, a backup key
	or *--old-cluster-is-gone*, the backup is not authenticated, and *restore* prints a warning.

*--cluster* _ID_
	Take a backup of this cluster, if there are several in _BACKUPS_.

*--incomplete*
	Also take a backup that lacks records.

*--old-cluster-is-gone*
	Take the place of the old cluster, with its token in the file of *--token-file*: logins stay valid,
	clients continue, and nodes of the old cluster stop when they reach the new one.
	Without it the new cluster gets a token of its own.

*--dry-run*
	Print which backup it is and the room that it needs.

# SIGNALS

*SIGTERM*, *SIGINT*
	Refuse new requests, hand the leadership of groups to other nodes, finish the requests in progress,
	and stop, within five seconds. A second signal, at least 200 ms later, ends the process at once.

*SIGHUP*
	Read _log.level_ from the configuration again. A variable or a flag still overrides the file. If the
	file is invalid or cannot be read, the level stays, and the log has the reason.

*SIGKILL* is safe at any moment: acknowledged records are on disk.

# EXIT STATUS

*0*
	Stopped by a signal; *recover-group*: done, or done before.
*1*
	Anything that is not listed here.
*2*
	A wrong flag or variable; a configuration file that is invalid or cannot be read; *recover-group*: the
	files of *--survivors* do not allow a recovery.
*5*
	Another start may work: the address is in use or not available, the disk is full, or there are too few
	files, threads or memory.
*7*
	The data directory is in use, is not a directory, is damaged or unreadable, was removed or moved while
	the node was running, or a write to it failed.

# EXAMPLE

```
# /etc/lignum/logd.toml
listen = "127.0.0.1:7400"
data = "/var/lib/lignum"

[streams]
retention = "30d"
retention_bytes = "100GiB"
```

# SEE ALSO

*logctl*(1)
