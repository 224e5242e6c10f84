#include "server/app/startup.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <expected>
#include <filesystem>
#include <fstream>
#include <future>
#include <memory>
#include <optional>
#include <random>
#include <set>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "net/proto/client.pb.h"
#include "net/routing/routing_table.h"
#include "net/routing/stream_route.h"
#include "net/rpc/listener.h"
#include "net/rpc/rpc_server.h"
#include "net/rpc/stall_watch.h"
#include "net/tls/cluster_keys.h"
#include "net/wire/message_framing.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/types.h"
#include "raft/options.h"
#include "server/access/access_table.h"
#include "server/app/peer_discovery.h"
#include "server/base/env.h"
#include "server/group/disk_limit.h"
#include "server/group/host/data_directory.h"
#include "server/group/host/group_files.h"
#include "server/group/host/group_host.h"
#include "server/peer/join.h"
#include "server/process/credentials.h"
#include "server/process/logging.h"
#include "server/process/resource_limits.h"
#include "server/process/work_pool.h"
#include "server/settings/command_line.h"
#include "server/settings/options.h"
#include "storage/columns/column_cache.h"
#include "storage/columns/search/filter_keys.h"
#include "storage/format/feature_level.h"
#include "storage/format/record_batch.h"
#include "storage/io/data_layout.h"
#include "storage/io/disk_reserve.h"
#include "storage/io/file.h"
#include "storage/io/file_reclaimer.h"
#include "storage/io/posix_file.h"
#include "storage/node/identity_file.h"
#include "storage/node/leveldb_state_store.h"
#include "storage/node/state_store.h"
#include "storage/text/cluster_settings.h"
#include "storage/text/encoding.h"
#include "storage/text/units.h"

namespace lignum::server {

// A state store that forwards to the current LevelDB database.
//
// If the disk is too full to open the database, later calls retry. Groups run without it, and write
// their full state once it is available.
//
// A database that turns out to be corrupt during a write is replaced by an empty one. Groups
// normally write only incremental changes, so a group's writes are refused until it has dropped its
// own prefix. A group does that after a failed checkpoint, and then writes its full state.
class NodeStorage::Store final : public storage::StateStore {
 public:
  Result<void> write(const std::vector<storage::StateWrite>& batch) override {
    TRY(ensure_database());
    if (replaced_ &&
        !std::ranges::all_of(batch, [this](const auto& each) { return knows(each); })) {
      return fail(Errc::kUnavailable,
                  path_ + ": the state database was corrupt and is being rebuilt");
    }
    return note_outcome(database_->write(batch));
  }
  Result<void> scan(std::string_view prefix,
                    const CopyableFunction<Result<void>(std::string_view key,
                                                        std::string_view value)>& visit) override {
    // The groups read their checkpoints in parallel at startup, before anything is written.
    const MutexLock lock(scan_mutex_);
    TRY(ensure_database());
    return database_->scan(prefix, visit);
  }
  Result<void> drop(std::string_view prefix) override {
    TRY(ensure_database());
    TRY(note_outcome(database_->drop(prefix)));
    if (replaced_) started_.emplace(prefix);
    return {};
  }

  Result<void> open(const std::string& path) {
    path_ = path;
    auto opened = storage::LevelDbStateStore::open(path);
    if (!opened && opened.error().code() == Errc::kCorrupt) {
      // The database is never the only copy: it is rebuilt from the snapshot file and the log.
      TRY(storage::LevelDbStateStore::destroy(path));
      opened = storage::LevelDbStateStore::open(path);
    }
    unopened_ = !opened;
    if (opened) database_ = std::move(*opened);
    if (opened || opened.error().code() == Errc::kNoSpace) return {};
    return std::unexpected(opened.error());
  }
  Result<void> reset() {
    database_.reset();
    TRY(storage::LevelDbStateStore::destroy(path_));
    return open(path_);
  }

 private:
  // Reopens the database if a corrupt one was closed or an earlier open failed.
  Result<void> ensure_database() {
    if (database_ != nullptr) return {};
    TRY(unopened_ ? open(path_) : reset());
    return unopened_
               ? fail(Errc::kNoSpace, path_ + ": not enough disk space to open the state database")
               : Result<void>();
  }
  Result<void> note_outcome(Result<void> outcome) {
    if (outcome || outcome.error().code() != Errc::kCorrupt) return outcome;
    database_.reset();
    replaced_ = true;
    started_.clear();
    return outcome;
  }
  [[nodiscard]] bool knows(const storage::StateWrite& write) const {
    return std::ranges::any_of(
        started_, [&](const std::string& prefix) { return write.key.starts_with(prefix); });
  }

  Mutex scan_mutex_;
  std::string path_;
  std::unique_ptr<storage::LevelDbStateStore> database_;
  bool unopened_ = false;
  // Whether the database was replaced since startup, and the prefixes dropped since then.
  bool replaced_ = false;
  std::set<std::string> started_;
};

// Runs a FileReclaimer. It has its own thread, so that neither new segments nor checkpoints wait
// behind a large deletion.
class NodeStorage::Reclaimer {
 public:
  Reclaimer() {
    WorkPool::Item run = [this] { files_->run(); };
    const bool submitted = thread_.submit(run);
    CHECK(submitted);
  }
  ~Reclaimer() { files_->stop(); }
  Reclaimer(const Reclaimer&) = delete;
  Reclaimer& operator=(const Reclaimer&) = delete;

  [[nodiscard]] const std::shared_ptr<storage::FileReclaimer>& files() const { return files_; }

 private:
  const std::shared_ptr<storage::FileReclaimer> files_ = std::make_shared<storage::FileReclaimer>();
  WorkPool thread_{{.name = "reclaimer"}};
};

NodeStorage::NodeStorage()
    : store_(std::make_unique<Store>()), reclaimer_(std::make_unique<Reclaimer>()) {}
NodeStorage::~NodeStorage() = default;

Result<std::unique_ptr<NodeStorage>> NodeStorage::open(const std::string& path,
                                                       FeatureLevel supported) {
  std::unique_ptr<NodeStorage> node(new NodeStorage());
  auto root = storage::open_posix_directory(path, node->reclaimer_->files());
  if (!root && root.error().code() == Errc::kInvalidArgument) {
    return fail(
        Errc::kIo,
        fmt::format("{}. Choose a directory with --data; it is created if it does not exist",
                    root.error().message()));
  }
  if (!root) return std::unexpected(root.error());
  node->root_ = std::move(*root);
  auto lock = node->root_->lock();
  if (!lock) {
    if (lock.error().code() != Errc::kLocked) return std::unexpected(lock.error());
    return fail(Errc::kLocked,
                fmt::format("the data directory {} is in use by another logd; stop that one, or "
                            "choose another directory with --data",
                            path));
  }
  node->lock_ = std::move(*lock);
  // Opening the state store already writes to it. GroupHost::open() reports any other error.
  if (const auto identity = storage::read_identity(*node->root_, supported);
      !identity && identity.error().code() == Errc::kUnsupported) {
    return fail(Errc::kUnsupported, identity.error().message() + ". Nothing was changed");
  }
  node->root_ = storage::with_disk_reserve(std::move(node->root_));
  TRY(node->store_->open(path + "/state"));
  return node;
}

Result<void> NodeStorage::check() const {
  TRY(root_->check_path());
  return lock_->check();
}

storage::StateStore& NodeStorage::state_store() { return *store_; }

Result<void> NodeStorage::reset_state_store() { return store_->reset(); }

namespace {

// File errors begin with "/the/path: ".
bool names(const std::string& message, const std::filesystem::path& directory) {
  if (message.contains(directory.string() + "/")) return true;
  for (auto each = directory; each.has_relative_path(); each = each.parent_path()) {
    if (message.contains(each.string() + ": ")) return true;
  }
  return false;
}

}  // namespace

Error explain_permission(const Error& why, const std::string& path) {
  if (why.code() != Errc::kPermissionDenied || !names(why.message(), path)) return why;
  std::error_code ignored;
  std::string next = "choose another one with --data";
  if (why.message().contains("Read-only file system")) {
    return {why.code(),
            fmt::format("{}. Mount the data directory read-write, or {}", why.message(), next)};
  }
  if (why.message().contains("Permission denied")) {
    const std::string command =
        std::filesystem::exists(path, ignored) ? "chown -R" : "install -d -o";
    next =
        fmt::format("change its owner ('sudo {} {} {}'), or {}", command, user_name(), path, next);
  }
  return {why.code(), fmt::format("{}. The user {} cannot use the data directory: {}",
                                  why.message(), user_name(), next)};
}

namespace {

// Generates the identity of a new cluster with `groups` data groups.
BootstrapOptions generate_identity(std::uint32_t groups) {
  std::random_device random;
  BootstrapOptions bootstrap{.groups = groups};
  for (std::byte& byte : bootstrap.cluster.bytes) byte = static_cast<std::byte>(random());
  bootstrap.incarnation = NodeIncarnation(generate_number());
  return bootstrap;
}

Result<Joined> join_another(storage::Directory& root, const Options& options,
                            const std::string& token, Logging& logging) {
  // An ephemeral port is announced later.
  TRY_ASSIGN(listen, parse_host_port(options.listen));
  std::string address = options.advertise;
  if (address.empty() && listen.port != 0) address = options.listen;
  if (options.join == address) {
    return fail(Errc::kInvalidArgument,
                fmt::format("--join names this node itself ({}); name another node of the cluster, "
                            "or omit it to start a new cluster",
                            address));
  }
  logging.write(Severity::kInfo, fmt::format("joining the cluster of {}", options.join));
  return join_cluster(
      root, {.endpoint = options.join,
             .address = address,
             .token = token,
             .insecure = options.insecure,
             .fresh = NodeIncarnation(generate_number()),
             .report = [&](const std::string& text) { logging.write(Severity::kWarn, text); },
             .max_feature_level = options.max_feature_level});
}

// Reads the token file whose path a member on this machine has reported.
Result<std::string> read_member_token(const Joined& joined, const Options& options) {
  TRY_ASSIGN(member, parse_host_port(options.join));
  const auto token =
      is_loopback(member.host) ? read_token(joined.token_file) : Result<std::string>();
  const auto keys = net::ClusterKeys::derive(token.value_or(""));
  if (keys && (*keys)->public_key() == joined.cluster_key) return token;
  return fail(Errc::kPermissionDenied,
              fmt::format("joining the cluster of {} requires its token, which cannot be read from "
                          "{}: pass a copy of that file with --token-file",
                          options.join, joined.token_file));
}

// Keeps a node from serving a copy of a running node's data directory, or the directory of a
// cluster that is not the one of its peers.
Result<void> check_member(storage::Directory& root, const Options& options, const TokenFile& token,
                          const PrepareDiscovery& prepare) {
  // GroupHost::open() reports a damaged identity, and the caller a missing token.
  const auto read = storage::read_identity(root, options.max_feature_level).value_or(std::nullopt);
  if (!read || token.token().empty()) return {};
  TRY(check_not_a_copy(root, options, read->identity, token.token()));
  if (options.peers.empty()) return {};
  const storage::ClusterId& cluster = read->identity.cluster;
  TRY(check_cluster_of_peers(options, cluster));
  if (knows_most_peers(root, options)) return {};
  if (token.given_differs()) {
    return fail(
        Errc::kInvalidArgument,
        fmt::format("{} belongs to cluster {}, which does not include most of the peers and "
                    "whose token differs from {}; nothing was changed. Use this node's own "
                    "volume, or an empty one. To grow that cluster, give all nodes its token",
                    options.data, cluster.text(), options.token_file));
  }
  TRY_ASSIGN(how, prepare());
  return wait_for_confirmation(cluster, how);
}

}  // namespace

Result<Joined> find_cluster(storage::Directory& root, const Options& options, TokenFile& token,
                            Logging& logging, const PrepareDiscovery& prepare) {
  TRY(check_not_restoring(root));
  TRY(token.load(options.token_file));
  if (token.corrupt()) {
    logging.write(Severity::kWarn,
                  fmt::format("{}/{} is corrupt; restoring it from {}, from which it differs in a "
                              "few bytes. To rotate the token, generate an entirely new one",
                              options.data, storage::kTokenFileName, storage::kTokenCopyName));
  }
  TRY_ASSIGN(exists, root.exists(storage::kIdentityFileName));
  Joined joined{.bootstrap = generate_identity(options.groups), .addresses = {}};
  joined.bootstrap.founders = peer_addresses(options);
  joined.bootstrap.feature_level = options.max_feature_level;
  if (exists) {
    TRY(check_member(root, options, token, prepare));
    if (token.given_differs()) {
      logging.write(Severity::kWarn,
                    fmt::format("ignoring {}: it differs from the file 'token' in the data "
                                "directory; to rotate the token, replace both",
                                options.token_file));
    }
    if (!options.join.empty()) {
      logging.write(Severity::kInfo, fmt::format("the data directory already belongs to a cluster; "
                                                 "--join {} is only used to find its other nodes",
                                                 options.join));
    }
    if (!token.token().empty()) return joined;
    return fail(Errc::kInvalidArgument,
                fmt::format("the file {}/{} is missing: copy it from another node of the cluster. "
                            "If there is no copy, rotate the token (docs/operating/access.md)",
                            options.data, storage::kTokenFileName));
  }
  // Joining would remove this directory's node from the cluster.
  TRY(check_identity_not_lost(root));
  if (!options.peers.empty()) {
    // A directory that cannot be written must fail before the peers rely on this node.
    TRY(token.store(token.token()));
    TRY_ASSIGN(how, prepare());
    TRY_ASSIGN(found, discover_cluster(root, how));
    return std::move(found).value_or(joined);
  }
  if (options.join.empty()) {
    TRY(token.store(token.token().empty() ? generate_token() : token.token()));
    return joined;
  }
  TRY_ASSIGN(found, join_another(root, options, token.token(), logging));
  TRY_ASSIGN(text, token.token().empty() ? read_member_token(found, options) : token.token());
  TRY(token.store(text));
  return found;
}

SegmentStoreOptions segment_options(const Options& options, const Resources& resources) {
  const std::size_t threads =
      compression_threads(options.compression_threads, resources.cores(), resources.memory());
  SegmentStoreOptions segments{
      .tail_cache_bytes = resources.memory().cache,
      .search_index_memory_bytes = resources.memory().search_index / threads};
  if (options.search_indexes) segments.search_keys = columns::key_extractor();
  segments.column_cache = std::make_shared<columns::ColumnCache>(resources.memory().column_cache);
  segments.opened_segments = std::make_shared<std::atomic<std::uint64_t>>();
  segments.compress = options.compress_segments;
  if (options.compress_segments) segments.seal_after = options.seal_after;
  return segments;
}

void open_in_parallel(std::vector<Task> openings, const Resources& resources,
                      const SegmentStoreOptions& segments, Logging& logging) {
  constexpr auto kReportInterval = std::chrono::seconds(5);
  // Each opening holds a whole active segment in memory.
  const std::size_t threads = std::clamp<std::uint64_t>(
      resources.memory().total / (4 * segments.segment_bytes_max), 1, resources.cores());
  WorkPool pool({.threads = threads, .queue_max = SIZE_MAX, .name = "open", .on_demand = true});
  std::vector<std::future<void>> results;
  for (Task& opening : openings) {
    std::packaged_task<void()> task(std::move(opening));
    results.push_back(task.get_future());
    WorkPool::Item item = std::move(task);
    CHECK(pool.submit(item));
  }
  auto next_report = std::chrono::steady_clock::now() + kReportInterval;
  for (std::future<void>& result : results) {
    for (; result.wait_until(next_report) == std::future_status::timeout;
         next_report += kReportInterval) {
      logging.write(Severity::kInfo,
                    fmt::format("still opening the logs of {} groups: {} segments so far",
                                results.size(), segments.opened_segments->load()));
    }
    result.get();
  }
}

Result<void> check_new_address(const Options& options) {
  const std::filesystem::path identity =
      std::filesystem::path(options.data) / storage::kIdentityFileName;
  std::error_code ignored;
  if (std::filesystem::exists(identity, ignored)) return {};
  TRY_ASSIGN(address, parse_host_port(options.listen));
  return net::Listener::try_address(address.host, address.port);
}

net::StallWatchOptions stall_watch_options(Logging& logging) {
  net::StallWatchOptions options{
      .warn = [&logging](const std::string& text) { logging.write(Severity::kWarn, text); }};
  // NOLINTNEXTLINE(concurrency-mt-unsafe): no thread changes the environment
  if (const char* const limit = std::getenv("LIGNUM_STALL_ABORT_MS")) {
    if (const auto parsed = parse_duration(std::string(limit) + "ms"))
      options.abort_after = *parsed;
  }
  return options;
}

LoggingOptions logging_options(const Options& options) {
  const bool terminal = ::isatty(STDERR_FILENO) == 1;
  return {.format = options.log_format,
          .level = options.log_level,
          // NOLINTBEGIN(concurrency-mt-unsafe): before any thread
          .journald = std::getenv("JOURNAL_STREAM") != nullptr && !terminal,
          .color = terminal && std::getenv("NO_COLOR") == nullptr};
  // NOLINTEND(concurrency-mt-unsafe)
}

raft::Options raft_options(std::uint64_t seed) {
  return {.election_ticks = 5, .heartbeat_ticks = 2, .seed = seed};
}

net::StreamDefaults stream_defaults(const Options& options) {
  return {.shards = options.stream_shards,
          .retention_ms = options.stream_retention ? options.stream_retention->count() : -1,
          .retention_bytes = options.stream_retention_bytes
                                 ? static_cast<std::int64_t>(*options.stream_retention_bytes)
                                 : -1,
          .logs_evict_after_ms = options.stream_evict.count(),
          .local_retention_ms = options.stream_local_retention.transform(
              [](auto age) -> std::int64_t { return age.count(); }),
          .has_backup_url = !options.backup_url.empty()};
}

DiskLimit::Size disk_limit_size(const DiskAmount& amount, std::uint64_t capacity) {
  const std::uint64_t share =
      std::min(capacity / 100 * amount.percent, DiskLimit::highest_for(capacity));
  return {.limit = amount.percent == 0 ? amount.bytes : share, .capacity = capacity};
}

void update_disk_limit(const Options& options, std::uint64_t capacity, GroupHost& host) {
  DiskLimit& limit = host.disk_limit();
  limit.ledger()->set_capacity(capacity);
  const auto percent = disk_default_of(host.metadata().documents()->setting(kDiskDefaultSetting));
  DiskLimit::Size size = disk_limit_size(
      options.disk_max.value_or(DiskAmount{.percent = percent.value_or(0)}), capacity);
  // A node refuses to start with too low a limit of its own. That of the cluster must not stop it.
  if (!options.disk_max && size.limit > 0) {
    size.limit =
        std::max(size.limit, DiskLimit::kBytesPerGroupMin * host.router().hosted_groups()->size());
  }
  if (size.limit == 0 && limit.is_set()) size.limit = DiskLimit::kUnlimited;
  if (size.limit > 0) limit.set(size);
}

Result<std::string> zone_of(const Options& options) {
  if (!options.zone.empty() || options.zone_file.empty()) return options.zone;
  std::ifstream file(options.zone_file);
  std::string zone;
  std::getline(file, zone);
  if (file.is_open() && !file.bad()) return std::string(strip(zone));
  return fail(Errc::kInvalidArgument,
              fmt::format("zone_file: cannot read '{}'", options.zone_file));
}

Result<void> check_disk_limit(const DiskLimit::Size& size, std::uint32_t groups, Logging& logging) {
  const std::uint64_t least = DiskLimit::kBytesPerGroupMin * std::max(groups, 1U);
  if (size.limit < least) {
    return fail(Errc::kInvalidArgument,
                fmt::format("limits.disk leaves {} for the logs, but this node needs at least {} "
                            "({} for each data group); raise the limit, or extend the disk",
                            human_bytes(size.limit), human_bytes(least),
                            human_bytes(DiskLimit::kBytesPerGroupMin)));
  }
  if (size.capacity != 0 && size.limit > DiskLimit::highest_for(size.capacity)) {
    logging.write(Severity::kWarn,
                  fmt::format("limits.disk is {}, so this disk of {} may be full before anything "
                              "is evicted; set at most {}, or a percentage",
                              human_bytes(size.limit), human_bytes(size.capacity),
                              human_bytes(DiskLimit::highest_for(size.capacity))));
  }
  return {};
}

bool warn_if_tiered(const net::RoutingTable& table, Logging& logging) {
  const net::StreamRoute* tiered = nullptr;
  table.visit_after("", [&](const net::StreamRoute& stream) {
    if (stream.local_retention_ms) tiered = &stream;
    return tiered == nullptr;
  });
  if (tiered == nullptr) return false;
  // The line does not tell the operator to set it, because a test copy of a cluster must not.
  logging.write(Severity::kWarn,
                fmt::format("stream '{}' is tiered, but backup.url is not set, so this node can "
                            "neither offload records nor read offloaded ones; see "
                            "docs/operating/tiering.md",
                            tiered->name));
  return true;
}

AccessPolicy access_policy(const Options& options) {
  const auto http = http_address(options);
  // Even on a loopback address, the external port exists for clients on other machines.
  const bool local = is_loopback(parse_host_port(options.listen)->host) &&
                     (!http || is_loopback(http->host)) && options.kafka_external_listen.empty();
  AccessPolicy policy{.reachable = !local, .insecure = options.insecure};
  if (options.access_max_staleness) {
    policy.staleness_max = *options.access_max_staleness;
  }
  return policy;
}

net::RpcServerOptions rpc_options(const Options& options, const Resources& resources,
                                  Logging& logging) {
  const HostPort address = *parse_host_port(options.listen);
  net::RpcServerOptions rpc{.host = address.host, .port = address.port};
  if (const auto external = parse_host_port(options.kafka_external_listen)) {
    rpc.external_host = external->host;
    rpc.external_port = external->port;
  }
  rpc.connections_max = resources.connections();
  rpc.connections_per_address_max = std::max<std::size_t>(rpc.connections_max / 2, 1);
  rpc.session.budgets = resources.budgets();
  rpc.report = [&resources, &logging](const std::string& text) {
    logging.write(Severity::kWarn,
                  fmt::format("{} (open file limit: {})", text, resources.files()));
  };
  return rpc;
}

wire::HelloReply hello_of(const storage::NodeIdentity& identity, const net::MessageLimits& limits) {
  wire::HelloReply hello;
  hello.set_protocol_version(net::kProtocolVersion);
  hello.set_cluster_id(identity.cluster.bytes.data(), identity.cluster.bytes.size());
  hello.set_node_id(identity.node.value());
  hello.set_server_version(server_version());
  hello.set_message_bytes_max(static_cast<std::uint32_t>(limits.message_bytes_max));
  hello.set_batch_bytes_max(kBatchBytesMax);
  hello.set_record_bytes_max(kRecordBytesMax);
  return hello;
}

}  // namespace lignum::server
