logd(8)

# NAME

logd - serve a durable log

# SYNOPSIS

*logd* [_flags_]++
*logd* *check-config* [*--config* _FILE_]++
*logd* *--print-config* [_flags_]++
*logd* *recover-group* [*--data* _DIR_] [*--group* _N_] [*--survivors* _FILE_... [*--dry-run*]]++
*logd* *restore* _URL_ [*--data* _DIR_] [*--at* _TIME_] [*--cluster* _ID_] [*--cluster-key* _KEY_] [*--dry-run*]

# DESCRIPTION

*logd* stores ordered streams of records on disk and serves them to clients such as *logctl*(1).
An append is acknowledged only after it has been flushed to disk.

Without arguments, it listens on 127.0.0.1:7400 and stores its data in _./lignum-data_, which it
creates if necessary. Only one process can use a data directory.

# SETTINGS

Settings come from four sources, in increasing order of precedence: defaults, a TOML file
(*--config* or *LOGD_CONFIG*), *LOGD\_\** environment variables, and flags. Unknown names are
rejected.

*--config* _FILE_
	Read settings from this TOML file (at most 1 MiB). Strings must be quoted.

*--listen* _HOST:PORT_ (*LOGD_LISTEN*, _listen_)
	Address to listen on for clients. Port 0 selects any free port. Default: 127.0.0.1:7400.
	Clients on other machines must authenticate. Until the cluster has a user, a remotely reachable
	node serves no clients, and logs the command that adds the first user.

*--http* _HOST:PORT_ (*LOGD_HTTP*, _http_)
	Address for the HTTP API, metrics and web UI, or *off*. Default: port 7402 on the *--listen*
	host if that uses port 7400, otherwise off.

*--http-public-url* _URL_ (*LOGD_HTTP_PUBLIC_URL*, _http_public_url_)
	Address at which users open the web UI through a proxy, such as https://example.com/logs/. The
	node uses it for links, accepts its host name and origin, and adds the host to the
	cluster-signed certificate. The proxy must remove the path.

*--data* _DIR_ (*LOGD_DATA*, _data_)
	Data directory, created if it does not exist. Default: ./lignum-data.

*--join* _HOST:PORT_ (*LOGD_JOIN*, _join_)
	Join the cluster of the node at this address. If the data directory already belongs to a
	cluster, the address is used only for peer discovery.

*--peers* _HOST:PORT,..._ (*LOGD_PEERS*, _peers_)
	The advertised addresses of all nodes, identical on every node. A node without data joins
	their cluster, or waits until all of them can create one together. Requires *--token-file*,
	and cannot be combined with *--join*.

*--token-file* _FILE_ (*LOGD_TOKEN_FILE*, _token_file_)
	A copy of the _token_ file from another node's data directory. Required to join a remotely
	reachable node; a new cluster adopts its token from this file. Ignored if the data directory
	has a token.

*--advertise* _HOST:PORT_ (*LOGD_ADVERTISE*, _advertise_)
	Address at which other nodes and clients reach this node. Default: the *--listen* address.

*--zone* _NAME_ (*LOGD_ZONE*, _zone_)
	Failure domain of this node, such as a rack or data center. The replicas of a group are spread
	across zones. Default: the node is its own zone.

*--zone-file* _FILE_ (*LOGD_ZONE_FILE*, _zone_file_)
	File that contains the zone, unless *--zone* is set. It is read at startup.

*--cluster-replace-after* _DURATION_ (*LOGD_CLUSTER_REPLACE_AFTER*, _cluster.replace_after_)
	Rebuild a node's replicas elsewhere after it has been unreachable for this long. Default: 10m.

*--cluster-snapshot-rate* _RATE_ (*LOGD_CLUSTER_SNAPSHOT_RATE*, _cluster.snapshot_rate_)
	Maximum rate at which this node sends snapshots to new or lagging replicas, for all groups
	together. At least 2MiB/s, or unlimited. Default: 100MiB/s.

*--access-max-staleness* _DURATION_ (*LOGD_ACCESS_MAX_STALENESS*, _access.max_staleness_)
	A node that has not reached a quorum of group 0 for this long, or since startup, stops serving
	users, because it may have missed a revocation. _off_ disables the limit. Default: 1m.

*--audit-mode* _MODE_ (*LOGD_AUDIT_MODE*, _audit.mode_)
	When the audit log records events: _on_, _off_, or _auto_, which is once the cluster has a user.
	Use the same value on all nodes. Default: auto.

*--audit-retention* _DURATION_ (*LOGD_AUDIT_RETENTION*, _audit.retention_)
	The age at which audit events are deleted: at least 90d, or _forever_. Default: 365d.

*--insecure* (*LOGD_INSECURE*, _insecure_)
	Accept unencrypted and unauthenticated connections. Use only on fully trusted networks, or
	while adding users to an existing cluster.

*--groups* _N_ (*LOGD_GROUPS*, _groups_)
	Number of data groups in a new data directory. Default: 8.
	If any node has this setting, the cluster does not add groups as it gains nodes or cores.

*--search-index*=_BOOL_ (*LOGD_SEARCH_INDEX*, _search_index_)
	Build search indexes in the background, to speed up searches and counts. Default: true.

*--compress-segments*=_BOOL_ (*LOGD_COMPRESS_SEGMENTS*, _compress_segments_)
	Compress sealed segments in the background. Default: true.

*--seal-after* _DURATION_ (*LOGD_SEAL_AFTER*, _seal_after_)
	End a segment that is not full, so that it can be compressed: after this long without records,
	or once it has been in use for twice this long. With _off_, only full segments are compressed.
	Default: 30m.

*--purge-interval* _DURATION_ (*LOGD_PURGE_INTERVAL*, _purge_interval_)
	Start to remove deleted records from the disk at most this long after retention, a trim or the
	deletion of their stream, and at every start. With _off_, they stay until less than half of
	their segment is live. Erased records are always removed at once. Default: 1d.

*--reactor-threads* _N_ (*LOGD_REACTOR_THREADS*, _reactor_threads_)
	Number of threads that run connections and groups. Default: auto, which is the number of cores
	minus one. Each stage of the HTTP and syslog inputs gets half as many, rounded up, but at most 16.

*--flush-threads* _N_ (*LOGD_FLUSH_THREADS*, _flush_threads_)
	Number of threads that write and sync logs. Default: 8.

*--compression-threads* _N_ (*LOGD_COMPRESSION_THREADS*, _compression_threads_)
	Number of threads that compress, index and rewrite segments. The node starts at most one for
	each 512 MiB of *--limits-memory*. Default: auto, which is half the number of cores.

*--port-file* _FILE_ (*LOGD_PORT_FILE*, _port_file_)
	Write the bound port to this file when the node is ready. The file is removed on shutdown; a
	stale one is removed at the next start.

*--tls-cert-file* _FILE_ (*LOGD_TLS_CERT_FILE*, _tls.cert_file_), *--tls-key-file* _FILE_ (*LOGD_TLS_KEY_FILE*, _tls.key_file_)
	Certificate chain and private key, in PEM format, for HTTPS, Kafka and syslog
	clients. If it lacks the advertised host and there is no *--tls-public-cert-file*, the node
	keeps its cluster-signed certificate for its other names and addresses.
	Changed files are reloaded within seconds, and the node warns before the certificate
	expires. Default: a cluster-signed certificate; *logctl cluster certificate* prints the CA
	certificate that clients must trust.

*--tls-public-cert-file* _FILE_ (*LOGD_TLS_PUBLIC_CERT_FILE*, _tls.public_cert_file_), *--tls-public-key-file* _FILE_ (*LOGD_TLS_PUBLIC_KEY_FILE*, _tls.public_key_file_)
	A second certificate and key, for browsers. Only HTTPS clients that ask for one of its host names
	get it, so other clients are unaffected. It is reloaded and monitored like *--tls-cert-file*.

*--tls-names* _NAMES_ (*LOGD_TLS_NAMES*, _tls.names_)
	Comma-separated additional names and addresses for the cluster-signed certificate. It always
	includes localhost, the host name, and the hosts of *--listen*, *--http* and *--advertise*. On
	a loopback address, HTTP also accepts these names in the Host header of unauthenticated
	clients.

*--tls-hsts* _DURATION_ (*LOGD_TLS_HSTS*, _tls.hsts_)
	How long a browser that has reached the node over HTTPS refuses plain HTTP to that host name, on
	all ports: 1s to 365d, or *off*. It has no effect with *--insecure*, or for localhost.
	Default: 365d.

*--log-level* _LEVEL_ (*LOGD_LOG_LEVEL*, _log.level_)
	trace, debug, info, warn or error. Default: info.

*--log-format* _FORMAT_ (*LOGD_LOG_FORMAT*, _log.format_)
	human, json or logfmt. Default: human. Logs go to stderr; if it is not being read, lines are
	dropped and counted.

*--streams-shards* _N_ (*LOGD_STREAMS_SHARDS*, _streams.shards_)
	Default number of shards of a new stream. Default: 4.

*--streams-retention* _DURATION_ (*LOGD_STREAMS_RETENTION*, _streams.retention_)
	Default age at which the records of a stream are deleted (7d, 12h ...), or forever. Default: 7d.

*--streams-retention-bytes* _SIZE_ (*LOGD_STREAMS_RETENTION_BYTES*, _streams.retention_bytes_)
	Default size above which the oldest records of a stream are deleted, or unlimited. The limit
	applies to all shards together. Default: unlimited.

*--streams-local-retention* _DURATION_ (*LOGD_STREAMS_LOCAL_RETENTION*, _streams.local_retention_)
	Default age at which the records of a new stream move from the disks to *--backup-url*, which
	then has their only copy. Applies from feature level 2 on. Default: off.

*--streams-evict* _POLICY_ (*LOGD_STREAMS_EVICT*, _streams.evict_)
	When *--limits-disk* may delete the records of a stream that a log input has created:
	after:DURATION, or never. Applies to new streams. Default: after:1h.

*--syslog-udp* _ADDRESS_ (*LOGD_SYSLOG_UDP*, _syslog.udp_)
	Receive syslog over UDP on HOST:PORT, or on :PORT of all addresses (docs/inputs.md). A port
	below 1024 needs CAP\_NET\_BIND\_SERVICE. _off_ disables it. Default: off.

*--syslog-tcp* _ADDRESS_ (*LOGD_SYSLOG_TCP*, _syslog.tcp_)
	The same for TCP. Default: off.

*--syslog-tls* _ADDRESS_ (*LOGD_SYSLOG_TLS*, _syslog.tls_)
	The same for TLS, with the certificate that HTTPS uses. Default: off.

*--syslog-allow* _NETWORKS_ (*LOGD_SYSLOG_ALLOW*, _syslog.allow_)
	The networks that may send syslog, separated by commas. Default: loopback and private networks.

*--syslog-user* _NAME_ (*LOGD_SYSLOG_USER*, _syslog.user_)
	The user whose permissions and quotas apply to syslog. Default: none apply.

*--syslog-stream* _NAME_ (*LOGD_SYSLOG_STREAM*, _syslog.stream_)
	The stream for syslog. It may contain {app}, {host}, {facility} and {sender}. Default: syslog.

*--syslog-arrival-time* (*LOGD_SYSLOG_ARRIVAL_TIME*, _syslog.arrival_time_)
	Give syslog records the time of their arrival instead of the sender's timestamp.

*--elasticsearch-version* _VERSION_ (*LOGD_ELASTICSEARCH_VERSION*, _elasticsearch.version_)
	The version that Elasticsearch clients see at the HTTP path /es. Default: 8.19.0.

*--kafka-external-listen* _HOST:PORT_ (*LOGD_KAFKA_EXTERNAL_LISTEN*, _kafka.external_listen_)
	A second address, which serves only Kafka clients. It is for clients that cannot reach the advertised
	addresses. The node then requires a login, as if it listened on a public address.

*--kafka-external-address* _HOST:PORT_ (*LOGD_KAFKA_EXTERNAL_ADDRESS*, _kafka.external_address_)
	The address at which those clients reach each node, such as kafka-{ordinal}.example.com:9094.
	*{ordinal}* stands for the number in a node's advertised host name: the 2 of node2 or lignum-2.internal.
	Must be the same on all nodes.

*--backup-url* _URL_ (*LOGD_BACKUP_URL*, _backup.url_)
	Write backups to this directory, or to s3://BUCKET/PATH. Must be the same on all nodes. S3
	credentials are read from the AWS\_\* environment variables or from /etc/lignum/backup.env
	(docs/operating/backup.md). Default: no backups.

*--backup-interval* _DURATION_ (*LOGD_BACKUP_INTERVAL*, _backup.interval_)
	Interval between backups. Default: 24h.

*--backup-retention* _DURATION_ (*LOGD_BACKUP_RETENTION*, _backup.retention_)
	Retention period of backups, or forever. The newest complete backup is always kept. From feature
	level 2 on, the longest value of any node applies. Default: 30d.

*--backup-rate* _RATE_ (*LOGD_BACKUP_RATE*, _backup.rate_)
	Maximum read throughput of a backup, or unlimited. Default: 20MiB/s, and unlimited once a stream is tiered.

*--backup-key-file* _FILE_ (*LOGD_BACKUP_KEY_FILE*, _backup.key_file_)
	Encrypt backups with the first key in this file; *restore* decrypts with any of them. *logctl backups create-key*
	prints a new key. Default: none; backups are signed, but not encrypted.

*--limits-connections-per-user* _N_ (*LOGD_LIMITS_CONNECTIONS_PER_USER*, _limits.connections_per_user_)
	Maximum number of connections per user, or for all unauthenticated clients together. The total
	for all users is twice this value. Default: 4096.

*--limits-memory* _SIZE_ (*LOGD_LIMITS_MEMORY*, _limits.memory_)
	Memory limit of the process, at least 64MiB. When a user's share is exhausted, its requests
	wait and its reads return less data. Default: auto, which is a quarter of the memory of the
	machine or container. With less than 2GiB, it is 512MiB or three quarters, whichever is less.

*--limits-disk* _AMOUNT_ (*LOGD_LIMITS_DISK*, _limits.disk_)
	Disk space that the logs may take: a percentage of the file system, such as 80%, a size, or off.
	Above it, the oldest records of the streams that allow eviction are deleted on all replicas. Files
	of other programs do not count. Preallocated segments and internal streams count only if the file
	system has no room for them above the limit. Default: auto, which is the cluster's setting
	_limits.disk_default_.

*--outbound-allow* _NETWORKS_ (*LOGD_OUTBOUND_ALLOW*, _outbound.allow_)
	The loopback, private and link-local networks in which the node may reach
	alert receivers and identity providers, separated by commas, such as
	10.0.0.0/8. Default: none.

*--outbound-ca-file* _FILE_ (*LOGD_OUTBOUND_CA_FILE*, _outbound.ca_file_)
	The CA certificates that these requests trust. Default: those of the host.

*--limits-query-timeout* _DURATION_ (*LOGD_LIMITS_QUERY_TIMEOUT*, _limits.query_timeout_)
	Time limit for non-streaming HTTP queries, such as counts and LogQL. Default: 2m.

*--shutdown-delay* _DURATION_ (*LOGD_SHUTDOWN_DELAY*, _shutdown.delay_)
	How long to keep serving after SIGTERM while /trafficz fails, so that load balancers can remove
	the node. At most 1m. Default: 0s.

*--print-config*
	Print the effective settings as TOML, with the source of each, and exit.

*--version*, *--help*
	Print the version or the help text, and exit.

# RECOVERY

*recover-group* recovers groups that have permanently lost a majority of their voters. The node
must be stopped. docs/operating/lost-quorum.md describes the procedure and which records may be
lost.

Without *--survivors*, it prints this node's recovery report, with one line per group.

*--survivors* _FILE_...
	The recovery reports of all surviving nodes. Print the resulting plan, and apply it to this
	node.

*--dry-run*
	Print the plan without opening a data directory.

*--group* _N_
	Recover only this group.

# RESTORING A BACKUP

*restore* _URL_ creates a data directory from the newest complete backup in a directory or
in S3. The data directory must be empty. *logd* then serves the restored records as a new
single-node cluster, which other nodes can join. docs/operating/backup.md describes the
procedure. If a restore is interrupted, run it again.

If the backup has offloaded records, its tier is copied to a new subdirectory of *backup.url*, or
of _URL_ if that is not set. The nodes of the new cluster need this location as their *backup.url*.

*--at* _TIME_
	Restore the newest backup taken at or before this time.

*--cluster-key* _KEY_
	Accept only a backup signed by this public key, which is the last part of a connection string.
	If neither this option, a backup key nor *--old-cluster-is-gone* is given, the backup is not
	authenticated, and *restore* prints a warning.

*--cluster* _ID_
	Select a cluster, if _URL_ contains backups of several.

*--allow-incomplete*
	Also accept an incomplete backup, and continue if objects of a tier are lost.

*--stream* _PATTERN_
	Restore only the records of the matching streams and of the internal ones, all onto the disk.
	The other streams are empty. May be repeated. Excludes *--old-cluster-is-gone*.

*--skip-offloaded*
	Leave out the offloaded records, and write nothing to the store. For testing a backup. Excludes
	*--stream* and *--old-cluster-is-gone*.

*--old-cluster-is-gone*
	Replace the old cluster, using its token from *--token-file*. Credentials remain valid, clients
	continue, and nodes of the old cluster stop when they reach the new one. Without this option,
	the restored cluster gets a new token.

*--dry-run*
	Print the selected backup and the disk space that it needs.

# UPGRADING

*logd* reads the data directories and backups of every earlier release since 1.0. It writes only
the formats of the cluster's feature level, so a node can go back to its previous version until
*logctl cluster finalize* raises that level. A version that does not support the level refuses
the data directory, and changes nothing. docs/operating/upgrading.md describes the procedure.

# ENVIRONMENT

Each setting has a *LOGD\_\** variable; see *SETTINGS*.

*LOGD_CONFIG*
	The configuration file, unless *--config* is given.

*AWS_ACCESS_KEY_ID*, *AWS_SECRET_ACCESS_KEY*, *AWS_SESSION_TOKEN*
	Credentials for backups in S3. Without them, the IAM role of the pod, container or instance is
	used (docs/operating/backup.md).

*AWS_ENDPOINT_URL*, *AWS_REGION*, *AWS_CA_BUNDLE*
	The address, region and CA certificates of the S3 store (docs/operating/backup.md).

*LIGNUM_S3_ADDRESSING*
	With the value *virtual*, the bucket is prepended to the host name of *AWS_ENDPOINT_URL*.
	Default: *path*.

*LIGNUM_BACKUP_ENV*
	A file with NAME=VALUE lines for these variables, which is read on each use. The
	environment takes precedence. Default: /etc/lignum/backup.env.

*LIGNUM_CORE_DUMPS*
	With the value 1, allows core dumps, and debuggers that do not run as root. A dump contains the
	token, keys and records.

# SIGNALS

*SIGTERM*, *SIGINT*
	Fail the health probes, transfer leadership to other nodes, and serve for *--shutdown-delay*. Then
	refuse new requests, give those in progress two seconds, and
	exit within five seconds. A second signal, at least 200 ms later, terminates the process
	immediately.

*SIGHUP*
	Reload _log.level_ and _cluster.snapshot_rate_ from the configuration file.
	An environment variable or flag still overrides
	the file. If the file is invalid or unreadable, the level is unchanged and the reason is
	logged.

*SIGKILL* is always safe, because acknowledged records are on disk.

# EXIT STATUS

*0*
	Clean shutdown after a signal. For *recover-group*: the recovery is complete, now or earlier.
*1*
	Any other error.
*2*
	Invalid flag or environment variable, or an invalid or unreadable configuration file. For
	*recover-group*: the *--survivors* reports do not allow a recovery.
*5*
	Temporary failure, so a restart may succeed: the address is in use or unavailable, the disk is
	full, or file descriptors, threads or memory are exhausted.
*7*
	The data directory is in use, not a directory, corrupt or unreadable, or was removed or moved
	while the node was running; a write to it failed; or this version does not support the
	feature level of the directory or the cluster. A removed node, or a copy of a running one, also
	exits with this status.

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
