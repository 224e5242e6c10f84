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

namespace lignum::server {

enum class LogFormat : std::uint8_t { kHuman, kJson, kLogfmt };

// Ordered from most to least verbose.
inline constexpr std::array<std::string_view, 5> kLogLevels = {"trace", "debug", "info", "warn",
                                                               "error"};

struct Options {
  // host:port on which the node accepts clients and other nodes.
  std::string listen = "127.0.0.1:7400";
  // host:port for HTTP; "off" for none; "auto": port 7402 on the host of `listen` if that has port
  // 7400, else none.
  std::string http = "auto";
  // The data directory.
  std::string data = "./lignum-data";
  // host:port of a member of the cluster that a node without data joins. If empty, the node starts
  // a new cluster.
  std::string join;
  // A file with the cluster's token, the shared secret by which nodes authenticate each other.
  // Needed by a node that has no token in its data directory.
  std::string token_file;
  // host:port at which other nodes and clients reach this node. Empty: `listen`.
  std::string advertise;
  // The failure domain of this node, such as a rack or data center. If empty, the node is its own
  // failure domain.
  std::string zone;
  // The replicas of a node that has been unreachable for this long are rebuilt on other nodes.
  std::chrono::milliseconds replace_after = std::chrono::minutes(10);
  // A node stops serving users if the metadata group (the Raft group that stores the users) has not
  // confirmed for this long that the node's copy of the users is current. Empty: no limit.
  std::optional<std::chrono::milliseconds> access_max_staleness = std::chrono::minutes(1);
  // Allows access without encryption or authentication.
  bool insecure = false;
  // PEM files with the certificate for third-party clients, such as browsers, and its private key.
  // If empty, the cluster signs a certificate.
  std::string tls_certificate;
  std::string tls_key;
  // Additional names and addresses for the cluster-signed certificate, separated by commas.
  std::string tls_names;
  // Number of data groups (Raft groups that store shards) in a new data directory; an existing one
  // keeps its number.
  std::uint32_t groups = 8;
  // Number of event-loop threads that run connections and groups. 0: one fewer than there are
  // cores, but at least one.
  std::uint32_t reactors = 0;
  // Number of threads that write and sync logs.
  std::uint32_t flush_workers = 8;
  // Whether to build search indexes and compress sealed segments. Existing search indexes and
  // compressed segments are used either way.
  bool search_indexes = true;
  bool compress_segments = true;
  // File to which the bound port is written, for scripts. Empty: none.
  std::string port_file;

  std::string log_level = "info";
  LogFormat log_format = LogFormat::kHuman;

  // Defaults for new streams: the number of shards, and the age and size limits. An empty limit
  // means that there is none.
  std::uint32_t stream_shards = 4;
  std::optional<std::chrono::milliseconds> stream_retention = std::chrono::days(7);
  std::optional<std::uint64_t> stream_retention_bytes;

  // Where backups are written: a directory or an S3 URL. Empty: the node makes no backups.
  std::string backup_to;
  // The file of backup keys (net/client/backup/encryption_key_file.h). Empty: backups are not
  // encrypted.
  std::string backup_key_file;
  std::chrono::milliseconds backup_every = std::chrono::days(1);
  // How long backups are kept. Empty: backups are never deleted.
  std::optional<std::chrono::milliseconds> backup_keep = std::chrono::days(30);
  // The speed limit of a backup, in bytes of records per second. Empty: no limit.
  std::optional<std::uint64_t> backup_rate = std::uint64_t{20} << 20;

  std::uint32_t connections_max = 4096;
  // Memory limit of the whole process. Empty: depends on the machine or its container
  // (resources.h).
  std::optional<std::uint64_t> memory_max;
  // Time limit of an HTTP query until its reply begins.
  std::chrono::milliseconds query_time = std::chrono::minutes(2);
};

// The source of a value: "default", "/etc/lignum/logd.toml:3", "LOGD_LISTEN", "--listen".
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
  // The flag needs no value on the command line.
  bool is_switch = false;
};

// All settings, in the order in which --print-config prints them.
[[nodiscard]] std::vector<SettingInfo> setting_infos();

// Sets one value from text. Fails with kInvalidArgument; the message has the source, the name, the
// invalid value and what is valid.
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
[[nodiscard]] bool is_loopback(std::string_view host);
// Returns the HTTP address, or nothing if HTTP is disabled. `options` must be valid.
[[nodiscard]] std::optional<HostPort> http_address(const Options& options);

}  // namespace lignum::server
