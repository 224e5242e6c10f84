#pragma once

// The settings of logd, the server program, and the source of each value. command_line.h fills them
// in at startup.
//
// There are four layers; each overrides the previous one: defaults, configuration file (TOML),
// environment (LOGD_*), flags. A setting has the same name in all of them: `log.level` is `level`
// in the table [log], LOGD_LOG_LEVEL, and --log-level. The message for an unknown name suggests the
// nearest known one; the message for an invalid value says what is valid. Nothing here opens a
// socket or reads the environment.

#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "storage/format/feature_level.h"

namespace lignum::server {

enum class LogFormat : std::uint8_t { kHuman, kJson, kLogfmt };

// Ordered from most to least verbose.
inline constexpr std::array<std::string_view, 5> kLogLevels = {"trace", "debug", "info", "warn",
                                                               "error"};

// An amount of disk space: a percentage of the file system if `percent` is not 0, otherwise a size.
struct DiskAmount {
  std::uint32_t percent = 0;
  std::uint64_t bytes = 0;

  [[nodiscard]] bool is_off() const { return percent == 0 && bytes == 0; }
};

// The value of each setting. The initializers are the defaults.
struct Options {
  // host:port on which the node accepts clients and other nodes.
  std::string listen = "127.0.0.1:7400";
  // host:port on which the node serves HTTP, or "off". With "auto", the node uses port 7402 on the
  // host of `listen` if `listen` has port 7400, and otherwise serves no HTTP.
  std::string http = "auto";
  // The URL at which browsers reach the web UI through a proxy, such as
  // "https://example.com/logs/". It ends with '/', unless it is empty.
  std::string http_public_url;
  // The data directory.
  std::string data = "./lignum-data";
  // host:port of a member of the cluster that a node without data joins. If empty, the node starts
  // a new cluster.
  std::string join;
  // host:port of all nodes, separated by commas and identical on every node. An alternative to
  // `join`; see server/group/host/cluster_bootstrap.h.
  std::string peers;
  // A file with the cluster's token, the shared secret by which nodes authenticate each other.
  // Needed by a node that has no token in its data directory.
  std::string token_file;
  // host:port at which other nodes and clients reach this node. If empty, `listen` is used.
  std::string advertise;
  // The failure domain of this node, such as a rack or data center. If empty, the node is its own
  // failure domain.
  std::string zone;
  std::string zone_file;
  // The replicas of a node that has been unreachable for this long are rebuilt on other nodes.
  std::chrono::milliseconds replace_after = std::chrono::minutes(10);
  // The speed limit of all snapshots that the node sends, in bytes per second. If unset, there is
  // no limit.
  std::optional<std::uint64_t> snapshot_rate = std::uint64_t{100} << 20;
  // A node stops serving logged-in users if the metadata group (the Raft group that stores the user
  // accounts) has not confirmed for this long that the node's copy of the accounts is current. If
  // unset, there is no limit.
  std::optional<std::chrono::milliseconds> access_max_staleness = std::chrono::minutes(1);
  // When the audit log records events: "auto" (once the cluster has users), "on" or "off".
  std::string audit_mode = "auto";
  // The age at which audit events are deleted. If unset, they are never deleted.
  std::optional<std::chrono::milliseconds> audit_retention = std::chrono::days(365);
  // Allows access without encryption or authentication.
  bool insecure = false;
  // PEM files with the certificate for third-party clients, such as curl, and its private key.
  // If empty, the node uses a certificate signed with the cluster's own key.
  std::string tls_cert_file;
  std::string tls_key_file;
  // The same for HTTPS clients that request one of this certificate's names. Empty: none.
  std::string tls_public_cert_file;
  std::string tls_public_key_file;
  // Additional names and addresses for the cluster-signed certificate, separated by commas.
  std::string tls_names;
  // The max-age in the HTTP header Strict-Transport-Security. If unset, the header is not sent.
  std::optional<std::chrono::milliseconds> tls_hsts = std::chrono::days(365);
  // Number of data groups in a new data directory; an existing one keeps its number.
  std::uint32_t groups = 8;
  // True if the operator has set `groups`, which keeps the cluster from adding any by itself.
  bool groups_fixed = false;
  // Number of reactors, which run connections and groups. If unset, one fewer than there are CPU
  // cores, but at least one.
  std::optional<std::uint32_t> reactors;
  // Number of threads that write and sync logs.
  std::uint32_t flush_threads = 8;
  // Number of threads that compress, index and rewrite segments. If unset, half of the cores. The
  // memory limits it in both cases (resource_limits.h).
  std::optional<std::uint32_t> compression_threads;
  // Whether to build search indexes for finished log files (segments), and to compress those files.
  // Existing search indexes and compressed segments are used either way.
  bool search_indexes = true;
  bool compress_segments = true;
  // The active segment is sealed, so that it can be compressed, after this long without records.
  std::optional<std::chrono::milliseconds> seal_after = std::chrono::minutes(30);
  // The longest time until a node starts to remove deleted records from its disk. If unset, they
  // stay until less than half of their segment is live.
  std::optional<std::chrono::milliseconds> purge_interval = std::chrono::days(1);
  // File to which the bound port is written, for scripts. If empty, no file is written.
  std::string port_file;

  // The level (one of kLogLevels) and format of logd's own diagnostic messages.
  std::string log_level = "info";
  LogFormat log_format = LogFormat::kHuman;

  // Defaults for new streams: the number of shards, and the age and size above which old records
  // are deleted. An unset limit does not apply.
  std::uint32_t stream_shards = 4;
  std::optional<std::chrono::milliseconds> stream_retention = std::chrono::days(7);
  std::optional<std::uint64_t> stream_retention_bytes;
  // The age at which the records of new streams are offloaded. If unset, they are not tiered.
  std::optional<std::chrono::milliseconds> stream_local_retention;
  // The minimum age for eviction of the streams that log inputs create. Negative: never.
  std::chrono::milliseconds stream_evict = std::chrono::hours(1);

  // The addresses on which the node receives syslog (parse_syslog_address()). Empty: off.
  std::string syslog_udp;
  std::string syslog_tcp;
  std::string syslog_tls;
  // The networks of the senders (AddressRange::parse_list()): by default loopback and private ones.
  std::string syslog_allow = "127.0.0.0/8,10.0.0.0/8,172.16.0.0/12,192.168.0.0/16,::1,fc00::/7";
  // The user whose permissions and quotas apply to syslog. If empty, the node writes as itself.
  std::string syslog_user;
  // The stream for syslog, or a template (storage/text/stream_template.h).
  std::string syslog_stream = "syslog";
  // Whether the event time of a syslog message is its arrival, instead of its own timestamp.
  bool syslog_arrival_time = false;
  // The version that Elasticsearch clients see. Some refuse a server that is older than they are.
  std::string elasticsearch_version = "8.19.0";
  // host:port of a second listener, for Kafka clients that cannot reach the advertised addresses,
  // and the pattern of the addresses that they use instead. Both empty: there is none.
  std::string kafka_external_listen;
  std::string kafka_external_address;

  // Where backups are written: a directory or an S3 URL. If empty, the node makes no backups.
  std::string backup_url;
  // The file with the keys that encrypt backups (net/backup/encryption_key_file.h). If
  // empty, backups are not encrypted.
  std::string backup_key_file;
  std::chrono::milliseconds backup_interval = std::chrono::days(1);
  // How long backups are kept. If unset, backups are never deleted.
  std::optional<std::chrono::milliseconds> backup_retention = std::chrono::days(30);
  // The speed limit of a backup, in bytes of records per second. If unset, there is no limit.
  std::optional<std::uint64_t> backup_rate = std::uint64_t{20} << 20;

  // The connection limit of each user, and of all unauthenticated clients together.
  std::uint32_t connections_max = 4096;
  // Memory limit of the whole process, in bytes. If unset, the limit is derived from the memory of
  // the machine or its container (resource_limits.h).
  std::optional<std::uint64_t> memory_max;
  // The disk space above which the oldest records are evicted. If unset, the cluster's
  // limits.disk_default applies.
  std::optional<DiskAmount> disk_max;
  // Time limit of an HTTP query until its reply begins.
  std::chrono::milliseconds query_timeout = std::chrono::minutes(2);
  // How long the node keeps serving after SIGTERM, while its probes fail.
  std::chrono::milliseconds shutdown_delay{0};
  // Internal networks that outbound HTTP requests may reach (AddressRange::parse_list()).
  std::string outbound_allow;
  // A file with the CA certificates for outbound HTTPS requests. Empty: those of the host.
  std::string outbound_ca_file;

  // Not a setting: only the tests' stand-in for the next release changes it (logd_next.cc).
  FeatureLevel max_feature_level = kMaxFeatureLevel;
};

// Maps the name of a setting to where its value came from, such as "default",
// "/etc/lignum/logd.toml:3", "LOGD_LISTEN", "--listen".
using Sources = std::map<std::string, std::string, std::less<>>;

struct Settings {
  Options options;
  // Keyed by setting name. Settings that are absent have their defaults.
  Sources sources;
};

// The names of one setting in all layers.
struct SettingInfo {
  std::string_view name;  // "log.level"
  std::string flag;       // "--log-level"
  std::string variable;   // "LOGD_LOG_LEVEL"
  std::string_view help;
  // True if the flag needs no value on the command line.
  bool is_switch = false;
};

// All settings, in the order in which --print-config prints them.
[[nodiscard]] std::vector<SettingInfo> setting_infos();

// Parses `value` into the setting `name`, such as "log.level", and records `source` (see Sources).
// Fails with kInvalidArgument if the name or value is invalid; the message has the source, the
// name, the invalid value and what is valid.
Result<void> apply_setting(Settings& settings, std::string_view name, std::string_view value,
                           const std::string& source);
// Checks constraints that involve more than one setting.
Result<void> validate(const Settings& settings);

// Returns how many settings differ from their defaults.
[[nodiscard]] std::size_t count_changed(const Options& options);

// Returns the settings as TOML, each with its source in a comment. Parsing the text gives the same
// settings.
[[nodiscard]] std::string print_config(const Settings& settings);

struct HostPort {
  std::string host;
  std::uint16_t port = 0;
};
// Parses "127.0.0.1:7400", "[::1]:7400", "localhost:0".
[[nodiscard]] Result<HostPort> parse_host_port(std::string_view text);
// Like parse_host_port(), but also accepts ":514" for all addresses, whose host is "::".
[[nodiscard]] Result<HostPort> parse_syslog_address(std::string_view text);
[[nodiscard]] bool is_loopback(std::string_view host);
// Returns `advertise`, or else `listen`.
[[nodiscard]] std::string advertised_address(const Options& options);
// Returns the entries of `peers` in order.
[[nodiscard]] std::vector<std::string> peer_addresses(const Options& options);
// Returns the HTTP address, or nullopt if HTTP is disabled. `options` must be valid.
[[nodiscard]] std::optional<HostPort> http_address(const Options& options);
// Returns the host and port of `http_public_url`, or nullopt if that is empty. `options` must be
// valid.
[[nodiscard]] std::optional<HostPort> public_address(const Options& options);

inline constexpr std::string_view kOrdinalPlaceholder = "{ordinal}";
// Returns the address at which external Kafka clients reach the node that advertises `advertised`.
// It is `pattern`, with each {ordinal} replaced by the digits that end the first label of that
// host: the 2 of "lignum-2.example". kInvalidArgument if they are missing, or the result is no
// address.
[[nodiscard]] Result<HostPort> external_kafka_address(std::string_view pattern,
                                                      const HostPort& advertised);

}  // namespace lignum::server
