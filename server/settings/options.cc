#include "server/settings/options.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <cctype>
#include <charconv>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <optional>
#include <ranges>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "storage/object/store_url.h"
#include "storage/text/address_range.h"
#include "storage/text/encoding.h"
#include "storage/text/stream_settings_text.h"
#include "storage/text/stream_template.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum::server {

namespace {

using std::chrono::milliseconds;

std::unexpected<Error> invalid(std::string why) {
  return fail(Errc::kInvalidArgument, std::move(why));
}

// ---------------------------------------------------------------- kinds of settings

// The TOML type of a printed value: text is quoted, the others are not.
enum class Shape : std::uint8_t { kText, kNumber, kSwitch };

// How a value is parsed and printed. Printed text parses back to the same value.
struct Kind {
  CopyableFunction<Result<void>(Options&, std::string_view)> parse;
  CopyableFunction<std::string(const Options&)> print;
  Shape shape = Shape::kText;
};

// `parse` returns a Result<T>, and `print` takes a T.
template <class T>
Kind value(T Options::* member, auto parse, auto print, Shape shape = Shape::kText) {
  return {.parse = [=](Options& options, std::string_view text) -> Result<void> {
            TRY_ASSIGN(parsed, parse(text));
            options.*member = std::move(parsed);
            return {};
          },
          .print = [=](const Options& options) { return std::string(print(options.*member)); },
          .shape = shape};
}

// Like value(), but the keyword `none` stands for an unset value.
template <class T>
Kind value_or(std::string_view none, std::optional<T> Options::* member, auto parse, auto print) {
  return value(
      member,
      [=](std::string_view text) -> Result<std::optional<T>> {
        if (text == none) return std::optional<T>();
        TRY_ASSIGN(parsed, parse(text));
        return std::optional<T>(parsed);
      },
      [=](const std::optional<T>& held) { return held ? print(*held) : std::string(none); });
}

Kind text(std::string Options::* member, Result<void> (*check)(std::string_view) = nullptr) {
  const auto parse = [check](std::string_view given) -> Result<std::string> {
    if (check != nullptr) TRY(check(given));
    return std::string(given);
  };
  return value(member, parse, std::identity());
}

Result<std::uint32_t> parse_count_between(std::string_view text, std::uint32_t low,
                                          std::uint32_t high) {
  const auto number = parse_integer<std::uint32_t>(text);
  if (number && *number >= low && *number <= high) return *number;
  return invalid(fmt::format("'{}' is not an integer from {} to {}", text, low, high));
}

std::string print_count(std::uint32_t number) { return std::to_string(number); }

Kind count(std::uint32_t Options::* member, std::uint32_t low, std::uint32_t high) {
  const auto parse = [=](std::string_view text) { return parse_count_between(text, low, high); };
  return value(member, parse, print_count, Shape::kNumber);
}

Kind yes_or_no(bool Options::* member) {
  const auto parse = [](std::string_view text) -> Result<bool> {
    if (text == "true" || text == "false") return text == "true";
    return invalid(fmt::format("'{}' is neither true nor false", text));
  };
  return value(member, parse, [](bool on) { return on ? "true" : "false"; }, Shape::kSwitch);
}

// ---------------------------------------------------------------- validation

Result<void> check_address(std::string_view text) {
  TRY(parse_host_port(text));
  return {};
}

// Accepts an empty value, so that the output of --print-config can be read back.
Result<void> check_optional_address(std::string_view text) {
  return text.empty() ? Result<void>() : check_address(text);
}

std::vector<std::string> split_peers(std::string_view text) {
  std::vector<std::string> peers;
  for (const auto part : std::views::split(text, ',')) {
    std::string peer(part.begin(), part.end());
    peer.erase(peer.find_last_not_of(' ') + 1);
    peer.erase(0, peer.find_first_not_of(' '));
    peers.push_back(std::move(peer));
  }
  return peers;
}

Result<void> check_peers(std::string_view text) {
  const std::vector<std::string> peers = split_peers(text);
  for (const std::string& peer : peers) {
    TRY_ASSIGN(address, parse_host_port(peer));
    if (address.port == 0) return invalid(fmt::format("'{}' needs a fixed port", peer));
    if (std::ranges::count(peers, peer) > 1) return invalid(fmt::format("'{}' is repeated", peer));
  }
  return {};
}

Result<void> check_networks(std::string_view text) {
  TRY(AddressRange::parse_list(text));
  return {};
}

// Returns an empty string for "off".
Result<std::string> parse_syslog_listener(std::string_view text) {
  if (text.empty() || text == "off") return std::string();
  if (parse_syslog_address(text)) return std::string(text);
  return invalid(fmt::format(
      "'{}' is not an address: use HOST:PORT, :PORT for all addresses (such as :514), or off",
      text));
}

std::string print_syslog_listener(const std::string& address) {
  return address.empty() ? "off" : address;
}

Result<void> check_syslog_allow(std::string_view text) {
  if (text.empty()) return invalid("no sender would be allowed; list networks such as 10.0.0.0/8");
  return check_networks(text);
}

// The access checks treat such names as the node itself, or as an anonymous client.
Result<void> check_syslog_user(std::string_view text) {
  if (text.starts_with("__")) return invalid(fmt::format("'{}' is not the name of a user", text));
  return {};
}

Result<void> check_syslog_stream(std::string_view text) {
  if (text.starts_with("__")) return invalid("names that begin with '__' are for internal streams");
  return check_stream_template(text, {"app", "host", "facility", "sender"});
}

Result<void> check_elasticsearch_version(std::string_view text) {
  const bool valid = std::ranges::count(text, '.') == 2 && !text.contains("..") &&
                     !text.starts_with('.') && !text.ends_with('.') &&
                     text.find_first_not_of("0123456789.") == std::string_view::npos;
  if (valid) return {};
  return invalid(fmt::format("'{}' is not a version such as 8.19.0", text));
}

Result<void> check_http(std::string_view text) {
  return text == "auto" || text == "off" ? Result<void>() : check_address(text);
}

Result<HostPort> address_in_url(std::string_view url) {
  const bool is_https = url.starts_with("https://");
  std::string authority(url.substr(std::min(url.find("//") + 2, url.size())));
  authority.resize(std::min(authority.find('/'), authority.size()));
  if (!authority.contains(':') || authority.ends_with(']')) authority += is_https ? ":443" : ":80";
  auto address = parse_host_port(authority);
  const bool is_plain = url.find_first_of("?#@*\\\"<> ") == std::string_view::npos;
  if (address && is_plain && (is_https || url.starts_with("http://"))) return address;
  return invalid(fmt::format(
      "'{}' is not a URL such as https://example.com/logs/, without a user, query or fragment",
      url));
}

Result<std::string> parse_public_url(std::string_view text) {
  if (text.empty()) return std::string();
  TRY(address_in_url(text));
  return std::string(text) + (text.ends_with('/') ? "" : "/");
}

Result<void> check_data(std::string_view text) {
  if (text.empty()) return invalid("the path must not be empty");
  return {};
}

Result<void> check_backup_url(std::string_view text) {
  if (!text.empty()) TRY(storage::check_store_url(std::string(text)));
  return {};
}

// In the order of LogFormat.
constexpr std::array<std::string_view, 3> kLogFormats = {"human", "json", "logfmt"};

Result<std::size_t> index_in(std::span<const std::string_view> choices, std::string_view text) {
  const auto found = std::ranges::find(choices, text);
  if (found != choices.end()) return static_cast<std::size_t>(found - choices.begin());
  return invalid(fmt::format("'{}' is not one of {}", text, fmt::join(choices, ", ")));
}

Result<void> check_log_level(std::string_view text) {
  TRY(index_in(kLogLevels, text));
  return {};
}

Result<LogFormat> parse_log_format(std::string_view text) {
  TRY_ASSIGN(index, index_in(kLogFormats, text));
  return static_cast<LogFormat>(index);
}

std::string_view print_log_format(LogFormat format) {
  return kLogFormats.at(static_cast<std::size_t>(format));
}

template <class T>
Result<T> at_least(Result<T> parsed, T least, std::string why) {
  if (parsed && *parsed < least) return invalid(std::move(why));
  return parsed;
}

Result<std::uint32_t> parse_thread_count(std::string_view text) {
  const Result<std::uint32_t> threads = parse_count_between(text, 1, 256);
  if (!threads) return invalid(threads.error().message() + ", or auto");
  return *threads;
}

Result<milliseconds> parse_replace_after(std::string_view text) {
  return at_least(parse_period(text), milliseconds(10'000),
                  "must be at least 10s, or restarting nodes would be replaced");
}

Result<milliseconds> parse_max_staleness(std::string_view text) {
  TRY_ASSIGN(period, parse_period(text));
  if (period >= std::chrono::seconds(3) && period <= std::chrono::days(365)) return period;
  return invalid(fmt::format("'{}' is not between 3s and 365d, or off", text));
}

Result<void> check_audit_mode(std::string_view text) {
  constexpr std::array<std::string_view, 3> kModes = {"auto", "on", "off"};
  TRY(index_in(kModes, text));
  return {};
}

Result<milliseconds> parse_audit_retention(std::string_view text) {
  return at_least(parse_retention_period(text), milliseconds(std::chrono::days(90)),
                  "must be at least 90d, or forever");
}

Result<milliseconds> parse_maintenance_period(std::string_view text) {
  TRY_ASSIGN(period, parse_period(text));
  if (period >= std::chrono::seconds(1) && period <= std::chrono::days(365)) return period;
  return invalid(fmt::format("'{}' is not between 1s and 365d, or off", text));
}

Result<milliseconds> parse_query_timeout(std::string_view text) {
  return at_least(parse_period(text), milliseconds(1), "must be greater than 0, such as 2m or 1h");
}

// The limit keeps a shutdown within the timeouts of the systemd unit and the Helm chart.
Result<milliseconds> parse_shutdown_delay(std::string_view text) {
  TRY_ASSIGN(delay, parse_period(text));
  if (delay <= std::chrono::minutes(1)) return delay;
  return invalid(fmt::format("'{}' is not between 0s and 1m", text));
}

// The caller has handled "forever" and "unlimited".
Result<milliseconds> parse_age_limit(std::string_view text) {
  TRY_ASSIGN(age_ms, parse_retention(text));
  return milliseconds(age_ms);
}

Result<std::uint64_t> parse_bytes_limit(std::string_view text) {
  TRY_ASSIGN(bytes, parse_retention_bytes(text));
  return static_cast<std::uint64_t>(bytes);
}

Result<std::uint64_t> parse_memory(std::string_view text) {
  return at_least(parse_size(text), std::uint64_t{64} << 20, "must be at least 64MiB, or auto");
}

Result<DiskAmount> parse_disk_amount(std::string_view text) {
  constexpr std::uint32_t kPercentMax = 95;
  DiskAmount amount;
  if (text == "off") return amount;
  if (text.ends_with('%')) {
    const auto [rest, error] = std::from_chars(text.begin(), text.end(), amount.percent);
    const bool whole = error == std::errc{} && rest == text.end() - 1;
    if (whole && amount.percent >= 1 && amount.percent <= kPercentMax) return amount;
  } else {
    amount.bytes = parse_size(text).value_or(0);
    // A smaller number is probably a percentage without its sign.
    if (amount.bytes >= std::uint64_t{1} << 20) return amount;
  }
  return invalid(fmt::format(
      "'{}' is not a percentage from 1% to {}%, a size such as 500GiB, or off", text, kPercentMax));
}

std::string print_disk_amount(const DiskAmount& amount) {
  if (amount.is_off()) return "off";
  return amount.percent == 0 ? exact_size(amount.bytes) : fmt::format("{}%", amount.percent);
}

Result<milliseconds> parse_backup_period(std::string_view text) {
  TRY_ASSIGN(period, parse_period(text));
  if (period >= std::chrono::seconds(1) && period <= std::chrono::days(36500)) return period;
  return invalid(fmt::format("'{}' is not between 1s and 36500d", text));
}

Result<milliseconds> parse_backup_retention(std::string_view text) {
  TRY(parse_retention(text));
  return parse_backup_period(text);
}

Result<std::uint64_t> parse_backup_rate(std::string_view text) {
  return at_least(parse_rate(text), std::uint64_t{64} << 10,
                  "must be at least 64KiB/s, or unlimited");
}

Result<std::uint64_t> parse_snapshot_rate(std::string_view text) {
  // The transfers of all groups share the rate, and each times out if its chunks are too far apart.
  return at_least(parse_rate(text), std::uint64_t{2} << 20,
                  "must be at least 2MiB/s, or unlimited");
}

std::string print_rate(std::uint64_t bytes) { return exact_size(bytes) + "/s"; }

// ---------------------------------------------------------------- all settings

struct Setting {
  std::string_view name;
  Kind kind;
  std::string_view help;
};

// NOLINTBEGIN(modernize-use-designated-initializers,readability-function-size): a table.
std::vector<Setting> top_level_settings() {
  return {
      {"listen", text(&Options::listen, check_address),
       "address to listen on (HOST:PORT; port 0 picks a free port)"},
      {"http", text(&Options::http, check_http),
       "HTTP address (HOST:PORT), off, or auto: port 7402 if listening on 7400"},
      // In TOML, `http` cannot be both a value and a table.
      {"http_public_url", value(&Options::http_public_url, parse_public_url, std::identity()),
       "URL of the web UI, for links and behind a proxy, such as https://example.com/logs/"},
      {"data", text(&Options::data, check_data), "data directory; created if it does not exist"},
      {"join", text(&Options::join, check_optional_address),
       "address of a node in the cluster to join (HOST:PORT); without it or --peers, a new node "
       "starts a new cluster"},
      {"peers", text(&Options::peers, check_peers),
       "addresses of all nodes (HOST:PORT,...), identical on every node; replaces --join"},
      {"token_file", text(&Options::token_file),
       "cluster token for --peers and --join; a member has a copy in its data directory"},
      {"advertise", text(&Options::advertise, check_optional_address),
       "address advertised to clients and other nodes (default: listen)"},
      {"zone", text(&Options::zone),
       "rack or data center of this node; replicas are spread across zones (default: each node is "
       "its own failure domain)"},
      {"zone_file", text(&Options::zone_file), "file that contains the zone, unless zone is set"},
      {"insecure", yes_or_no(&Options::insecure),
       "allow access without encryption or authentication; for trusted networks only"},
      {"groups", count(&Options::groups, 1, 1024),
       "number of data groups in a new data directory (1-1024); if set, no groups are added "
       "automatically"},
      {"reactor_threads", value_or("auto", &Options::reactors, parse_thread_count, print_count),
       "threads that run connections and groups (1-256, or auto: the number of cores, or the "
       "container's CPU limit, minus one)"},
      {"flush_threads", count(&Options::flush_threads, 1, 256),
       "threads that write and sync logs (1-256)"},
      {"compression_threads",
       value_or("auto", &Options::compression_threads, parse_thread_count, print_count),
       "threads that compress and index segments, at most one per 512MiB of limits.memory (1-256, "
       "or auto: half the cores)"},
      {"search_index", yes_or_no(&Options::search_indexes),
       "build search indexes to speed up searches and counts (disable: --search-index=false)"},
      {"compress_segments", yes_or_no(&Options::compress_segments),
       "compress sealed segments (disable: --compress-segments=false)"},
      {"seal_after", value_or("off", &Options::seal_after, parse_maintenance_period, exact_period),
       "compress the newest records after this long without appends, or twice this long with (1s "
       "to 365d, or off)"},
      {"purge_interval",
       value_or("off", &Options::purge_interval, parse_maintenance_period, exact_period),
       "start to remove deleted records from the disk at most this long after their deletion (1s "
       "to 365d, or off)"},
      {"port_file", text(&Options::port_file),
       "write the bound port to this file once the node is ready"},
  };
}

std::vector<Setting> section_settings() {
  return {
      {"cluster.replace_after", value(&Options::replace_after, parse_replace_after, exact_period),
       "rebuild a node's replicas elsewhere after it is unreachable this long (at least 10s)"},
      {"cluster.snapshot_rate",
       value_or("unlimited", &Options::snapshot_rate, parse_snapshot_rate, print_rate),
       "maximum rate at which this node sends snapshots to new or lagging replicas (at least "
       "2MiB/s, or unlimited)"},
      {"access.max_staleness",
       value_or("off", &Options::access_max_staleness, parse_max_staleness, exact_period),
       "stop serving users after this long without a metadata quorum (3s to 365d, or off)"},
      {"audit.mode", text(&Options::audit_mode, check_audit_mode),
       "record who changes what: on, off, or auto: once the cluster has users"},
      {"audit.retention",
       value_or("forever", &Options::audit_retention, parse_audit_retention,
                exact_retention_period),
       "age at which audit events are deleted (at least 90d, or forever)"},
      {"tls.cert_file", text(&Options::tls_cert_file),
       "certificate for HTTPS, Kafka and syslog clients (PEM; default: signed by the cluster)"},
      {"tls.key_file", text(&Options::tls_key_file),
       "private key for tls.cert_file (PEM, unencrypted)"},
      {"tls.public_cert_file", text(&Options::tls_public_cert_file),
       "certificate for browsers, used only for HTTPS requests to one of its names (PEM)"},
      {"tls.public_key_file", text(&Options::tls_public_key_file),
       "private key for tls.public_cert_file (PEM, unencrypted)"},
      {"tls.names", text(&Options::tls_names),
       "additional host names for the cluster-signed certificate (comma-separated)"},
      {"tls.hsts", value_or("off", &Options::tls_hsts, parse_maintenance_period, exact_period),
       "how long browsers insist on HTTPS for this host name, on all ports (1s to 365d, or off)"},
      {"log.level", text(&Options::log_level, check_log_level),
       "level of the node's own log: trace, debug, info, warn or error"},
      {"log.format", value(&Options::log_format, parse_log_format, print_log_format),
       "format of the node's own log: human, json or logfmt"},
      {"streams.shards", count(&Options::stream_shards, 1, 1024),
       "default number of shards of a new stream (1-1024)"},
      {"streams.retention",
       value_or("forever", &Options::stream_retention, parse_age_limit, exact_retention_period),
       "default age at which records are deleted (such as 7d or 12h, or forever)"},
      {"streams.retention_bytes",
       value_or("unlimited", &Options::stream_retention_bytes, parse_bytes_limit, exact_size),
       "default size of a stream, across all shards, above which its oldest records are deleted "
       "(such as 100GiB, or unlimited)"},
      {"streams.local_retention",
       value_or("off", &Options::stream_local_retention, parse_retention_period,
                exact_retention_period),
       "default age at which records move from the disks to backup.url (such as 7d, or off)"},
      {"streams.evict", value(&Options::stream_evict, parse_eviction_policy, eviction_policy_text),
       "when limits.disk may delete records of streams that log inputs create (after:DURATION, or "
       "never)"},
      {"syslog.udp", value(&Options::syslog_udp, parse_syslog_listener, print_syslog_listener),
       "receive syslog over UDP on this address (HOST:PORT, :PORT such as :514, or off)"},
      {"syslog.tcp", value(&Options::syslog_tcp, parse_syslog_listener, print_syslog_listener),
       "receive syslog over TCP on this address (such as :514, or off)"},
      {"syslog.tls", value(&Options::syslog_tls, parse_syslog_listener, print_syslog_listener),
       "receive syslog over TLS on this address (such as :6514, or off)"},
      {"syslog.allow", text(&Options::syslog_allow, check_syslog_allow),
       "networks that may send syslog (comma-separated)"},
      {"syslog.user", text(&Options::syslog_user, check_syslog_user),
       "user whose permissions and quotas apply to syslog (default: no restrictions)"},
      {"syslog.stream", text(&Options::syslog_stream, check_syslog_stream),
       "stream for syslog; may contain {app}, {host}, {facility} and {sender}"},
      {"syslog.arrival_time", yes_or_no(&Options::syslog_arrival_time),
       "give syslog records the time of their arrival instead of the sender's timestamp"},
      {"elasticsearch.version", text(&Options::elasticsearch_version, check_elasticsearch_version),
       "Elasticsearch version that shippers see at /es"},
      {"kafka.external_listen", text(&Options::kafka_external_listen, check_optional_address),
       "second address (HOST:PORT), for Kafka clients behind a load balancer or a port mapping"},
      {"kafka.external_address", text(&Options::kafka_external_address),
       "where those clients reach each node, such as kafka-{ordinal}.example.com:9094"},
  };
}

// The sections about backups, limits and outbound requests.
std::vector<Setting> operations_settings() {
  return {
      {"backup.url", text(&Options::backup_url, check_backup_url),
       "backup location: a directory or s3://BUCKET/PATH; must be the same on all nodes"},
      {"backup.interval", value(&Options::backup_interval, parse_backup_period, exact_period),
       "interval between backups"},
      {"backup.retention",
       value_or("forever", &Options::backup_retention, parse_backup_retention,
                exact_retention_period),
       "age at which backups are deleted; the latest is always kept (or forever)"},
      {"backup.rate", value_or("unlimited", &Options::backup_rate, parse_backup_rate, print_rate),
       "maximum rate at which a backup reads records (at least 64KiB/s, or unlimited; with a tier, "
       "unlimited unless set)"},
      {"backup.key_file", text(&Options::backup_key_file),
       "encrypt backups with the first key in this file (see logctl backups create-key)"},
      {"limits.connections_per_user", count(&Options::connections_max, 1, 65536),
       "maximum number of connections per user; all users together get twice as many (1-65536)"},
      {"limits.memory", value_or("auto", &Options::memory_max, parse_memory, exact_size),
       "memory limit of the process (at least 64MiB; auto: based on the machine or container)"},
      {"limits.disk", value_or("auto", &Options::disk_max, parse_disk_amount, print_disk_amount),
       "disk space above which the oldest logs are deleted (80%, 2TiB or off; auto: the cluster's "
       "limits.disk_default)"},
      {"limits.query_timeout", value(&Options::query_timeout, parse_query_timeout, exact_period),
       "timeout for non-streaming HTTP queries, such as counts and LogQL"},
      {"shutdown.delay", value(&Options::shutdown_delay, parse_shutdown_delay, exact_period),
       "time to keep serving after SIGTERM, so that load balancers can remove the node (at most "
       "1m)"},
      {"outbound.allow", text(&Options::outbound_allow, check_networks),
       "internal networks that alert receivers and identity providers may be in, as "
       "10.0.0.0/8,..."},
      {"outbound.ca_file", text(&Options::outbound_ca_file),
       "CA certificates that outbound HTTPS requests trust (default: those of the host)"},
  };
}
// NOLINTEND(modernize-use-designated-initializers,readability-function-size)

const std::vector<Setting>& settings_table() {
  static const std::vector<Setting> kSettings = [] {
    std::vector<Setting> settings = top_level_settings();
    for (Setting& setting : section_settings()) settings.push_back(std::move(setting));
    for (Setting& setting : operations_settings()) settings.push_back(std::move(setting));
    return settings;
  }();
  return kSettings;
}

const Setting* find_setting(std::string_view name) {
  const auto found = std::ranges::find(settings_table(), name, &Setting::name);
  return found == settings_table().end() ? nullptr : &*found;
}

std::string respell(std::string_view name, std::string_view prefix, char separator, bool upper) {
  std::string out(prefix);
  for (const char c : name) {
    if (c == '.' || c == '_') {
      out.push_back(separator);
    } else {
      out.push_back(upper ? static_cast<char>(std::toupper(static_cast<unsigned char>(c))) : c);
    }
  }
  return out;
}

// Two settings that must be given together, and the reason.
constexpr std::array<std::array<std::string_view, 3>, 3> kSettingPairs = {{
    {"tls.cert_file", "tls.key_file", "a certificate needs its key"},
    {"tls.public_cert_file", "tls.public_key_file", "a certificate needs its key"},
    {"kafka.external_listen", "kafka.external_address", "clients must be told where to connect"},
}};

// Checks that this node and each of its peers gets an external address of its own.
Result<void> check_external_addresses(const Options& options) {
  if (options.kafka_external_address.empty()) return {};
  std::vector<std::string> nodes = peer_addresses(options);
  if (nodes.empty()) nodes.push_back(advertised_address(options));
  const std::string& pattern = options.kafka_external_address;
  if ((nodes.size() > 1 || !options.join.empty()) && !pattern.contains(kOrdinalPlaceholder)) {
    return invalid("each node needs its own address; use {ordinal}, as in kafka-{ordinal}:9094");
  }
  std::set<std::pair<std::string, std::uint16_t>> seen;
  for (const std::string& node : nodes) {
    TRY_ASSIGN(advertised, parse_host_port(node));
    TRY_ASSIGN(address, external_kafka_address(pattern, advertised));
    if (!seen.emplace(address.host, address.port).second) {
      return invalid(fmt::format("{} has the same ordinal as another peer; rename one", node));
    }
  }
  return {};
}

}  // namespace

std::vector<SettingInfo> setting_infos() {
  std::vector<SettingInfo> infos;
  infos.reserve(settings_table().size());
  for (const Setting& setting : settings_table()) {
    infos.push_back({.name = setting.name,
                     .flag = respell(setting.name, "--", '-', false),
                     .variable = respell(setting.name, "LOGD_", '_', true),
                     .help = setting.help,
                     .is_switch = setting.kind.shape == Shape::kSwitch});
  }
  return infos;
}

Result<void> apply_setting(Settings& settings, std::string_view name, std::string_view value,
                           const std::string& source) {
  const Setting* setting = find_setting(name);
  if (setting == nullptr) {
    return fail(Errc::kInvalidArgument, fmt::format("{}: unknown setting '{}'", source, name));
  }
  const auto is_control = [](unsigned char c) { return c < 0x20 || c == 0x7F; };
  if (!is_utf8(value) || std::ranges::any_of(value, is_control)) {
    return fail(Errc::kInvalidArgument,
                fmt::format("{}: {}: must be one line of UTF-8 text", source, name));
  }
  const Result<void> parsed = setting->kind.parse(settings.options, value);
  if (!parsed) {
    return fail(Errc::kInvalidArgument,
                fmt::format("{}: {}: {}", source, name, parsed.error().message()));
  }
  settings.sources.insert_or_assign(std::string(name), source);
  settings.options.groups_fixed = settings.sources.contains("groups");
  return {};
}

std::size_t count_changed(const Options& options) {
  const Options defaults;
  return static_cast<std::size_t>(
      std::ranges::count_if(settings_table(), [&options, &defaults](const Setting& setting) {
        return setting.kind.print(options) != setting.kind.print(defaults);
      }));
}

std::string print_config(const Settings& settings) {
  std::string out;
  std::string_view table;
  for (const Setting& setting : settings_table()) {
    std::string_view key = setting.name;
    if (const auto dot = key.find('.'); dot != std::string_view::npos) {
      if (key.substr(0, dot) != table) {
        table = key.substr(0, dot);
        out += fmt::format("\n[{}]\n", table);
      }
      key.remove_prefix(dot + 1);
    }
    std::string value = setting.kind.print(settings.options);
    if (setting.kind.shape == Shape::kText) {
      std::string quoted;
      for (const char c : value) {
        if (c == '"' || c == '\\') quoted.push_back('\\');
        quoted.push_back(c);
      }
      value = fmt::format("\"{}\"", quoted);
    }
    const auto source = settings.sources.find(setting.name);
    const std::string line = fmt::format("{} = {}", key, value);
    out += fmt::format("{:<36} # {}\n", line,
                       source == settings.sources.end() ? "default" : source->second);
  }
  return out;
}

Result<HostPort> parse_host_port(std::string_view text) {
  const auto wrong = [text] {
    return fail(Errc::kInvalidArgument,
                fmt::format("'{}' is not an address: use HOST:PORT, such as 127.0.0.1:7400, "
                            "[::1]:7400 or localhost:7400",
                            text));
  };
  const std::size_t colon = text.rfind(':');
  if (colon == std::string_view::npos || colon == 0) return wrong();
  std::string_view host = text.substr(0, colon);
  const std::string_view port_text = text.substr(colon + 1);
  if (host.starts_with('[') && host.ends_with(']')) {
    host = host.substr(1, host.size() - 2);
  } else if (host.contains(':')) {
    return wrong();
  }
  std::uint16_t port = 0;
  const auto [rest, error] =
      std::from_chars(port_text.data(), port_text.data() + port_text.size(), port);
  if (error != std::errc{} || rest != port_text.data() + port_text.size() || host.empty()) {
    return wrong();
  }
  return HostPort{.host = std::string(host), .port = port};
}

Result<HostPort> parse_syslog_address(std::string_view text) {
  return parse_host_port((text.starts_with(':') ? "[::]" : "") + std::string(text));
}

bool is_loopback(std::string_view host) {
  if (host == "localhost" || host == "::1") return true;
  // Matches 127.0.0.0/8, but not a name such as 127.evil.example.
  return host.starts_with("127.") &&
         std::ranges::all_of(host, [](char c) { return c == '.' || (c >= '0' && c <= '9'); });
}

std::optional<HostPort> http_address(const Options& options) {
  constexpr std::uint16_t kClientPort = 7400;
  constexpr std::uint16_t kHttpPort = 7402;
  if (options.http == "off") return std::nullopt;
  if (options.http != "auto") return *parse_host_port(options.http);
  const HostPort listen = *parse_host_port(options.listen);
  if (listen.port != kClientPort) return std::nullopt;
  return HostPort{.host = listen.host, .port = kHttpPort};
}

std::optional<HostPort> public_address(const Options& options) {
  if (options.http_public_url.empty()) return std::nullopt;
  return *address_in_url(options.http_public_url);
}

std::string advertised_address(const Options& options) {
  return options.advertise.empty() ? options.listen : options.advertise;
}

std::vector<std::string> peer_addresses(const Options& options) {
  return split_peers(options.peers);
}

Result<HostPort> external_kafka_address(std::string_view pattern, const HostPort& advertised) {
  const std::string label = advertised.host.substr(0, advertised.host.find('.'));
  const std::size_t last_letter = label.find_last_not_of("0123456789");
  const bool is_ip_address = last_letter == std::string::npos || label.contains(':');
  const std::string ordinal = is_ip_address ? "" : label.substr(last_letter + 1);
  if (ordinal.empty() && pattern.contains(kOrdinalPlaceholder)) {
    return invalid(fmt::format(
        "the advertised host '{}' has no ordinal; advertise a name such as node2 or lignum-2",
        advertised.host));
  }
  std::string text(pattern);
  while (text.contains(kOrdinalPlaceholder)) {
    text.replace(text.find(kOrdinalPlaceholder), kOrdinalPlaceholder.size(), ordinal);
  }
  auto address = parse_host_port(text);
  if (address && address->port != 0 && text.find_first_of("{}/ ") == std::string::npos)
    return address;
  return invalid(fmt::format(
      "'{}' is not an address: use HOST:PORT, such as kafka-{{ordinal}}.example.com:9094", text));
}

Result<void> validate(const Settings& settings) {
  const Options& options = settings.options;
  const auto reject = [&settings](std::string_view name, std::string_view why) {
    const auto source = settings.sources.find(name);
    return invalid(fmt::format(
        "{}: {}: {}", source == settings.sources.end() ? "default" : source->second, name, why));
  };
  for (const auto& [first, second, why] : kSettingPairs) {
    const bool has_first = !find_setting(first)->kind.print(options).empty();
    const bool has_second = !find_setting(second)->kind.print(options).empty();
    if (has_first == has_second) continue;
    return reject(has_first ? first : second, fmt::format("{}; set {} and {}", why, first, second));
  }
  if (const auto checked = check_external_addresses(options); !checked) {
    return reject("kafka.external_address", checked.error().message());
  }
  if (options.syslog_stream.starts_with('{') && options.syslog_user.empty()) {
    return reject("syslog.stream",
                  "senders could write to any stream; begin the name with a prefix, as in "
                  "syslog-{app}, or set syslog.user");
  }
  if (options.stream_local_retention && options.backup_url.empty()) {
    return reject("streams.local_retention",
                  "older records move to the backup location; set backup.url");
  }
  if (options.peers.empty()) {
    // An unset variable in a template would create a cluster on every node.
    const auto source = settings.sources.find("peers");
    const bool given = source != settings.sources.end() &&
                       (source->second == "--peers" || source->second == "LOGD_PEERS");
    if (!given) return {};
    return reject("peers", "the list is empty; list all nodes, or omit it for a single node");
  }
  if (!options.join.empty()) return reject("peers", "cannot be combined with --join; remove one");
  if (options.token_file.empty()) {
    return reject("peers",
                  "requires --token-file; give every node the same output of "
                  "'openssl rand -hex 32'");
  }
  const std::string self = advertised_address(options);
  if (std::ranges::count(peer_addresses(options), self) == 0) {
    return reject("peers", fmt::format("the list does not contain this node's address {}; add it, "
                                       "or set --advertise to this node's entry",
                                       self));
  }
  return {};
}

}  // namespace lignum::server
