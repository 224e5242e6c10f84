#pragma once

// A simulated node: the real host, groups and services over a simulated disk and a ManualWorld.
//
// `Cell` holds what survives a restart: the disk and the state store. SimNode is one run of the
// process. call() passes a request to dispatch() like the RPC server, and returns the reply once
// the world is idle, or nullopt if the request is still pending, like a parked read.

#include <fmt/format.h>

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "jepsen/sim/env/sim_disk.h"
#include "net/peer/snapshot_messages.h"
#include "net/proto/client.pb.h"
#include "net/tls/cluster_keys.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/access/caller.h"
#include "server/group/host/group_host.h"
#include "server/replica/append_time_clocks.h"
#include "server/replica/repair/log_scrubber.h"
#include "server/replica/snapshot/snapshot_sender.h"
#include "server/service/call.h"
#include "server/service/dispatch.h"
#include "server/service/group_growth.h"
#include "storage/format/feature_level.h"
#include "storage/format/record.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_batch_builder.h"
#include "storage/io/disk_reserve.h"
#include "storage/io/file.h"
#include "storage/node/state_store.h"
#include "tests/server/manual_env.h"

namespace lignum::server::testing {

// The keys with which simulated nodes sign backups.
inline const net::ClusterKeys& keys_of_sim_cluster() {
  static const auto kKeys = *net::ClusterKeys::derive(std::string(64, 'f'));
  return *kKeys;
}

// How a node's logs are made and opened; the tests of the node run over more than one kind.
struct LogFactory {
  MakeLog make;
  OpenLog open;
  BeginRepair repair{};
};

struct Cell {
  std::shared_ptr<jepsen::SimDisk> disk = std::make_shared<jepsen::SimDisk>();
  std::shared_ptr<storage::MemoryStateStore> store = std::make_shared<storage::MemoryStateStore>();
  LogFactory logs;
  std::uint32_t groups = 2;
  std::size_t snapshot_chunk_bytes = net::kSnapshotChunkBytes;
  std::uint64_t snapshot_bytes_per_second = TransferRateLimiter::kBytesPerSecond;
  std::size_t producer_sessions_max = ProducerTable::kSessionsMax;
  ScrubRate scrub;
  std::optional<Duration> purge_interval;
  // Disk space reserved for a full disk (storage/io/disk_reserve.h); 0 for none.
  std::uint64_t reserve_bytes = 0;
  AccessPolicy access;
  // See GroupHostDeps.
  std::string cluster_key;
  Duration clock_stability_period = ConfirmedClock::kProof;
  Duration replace_after = 10 * kMinute;
  // The level of a new data directory, and the highest one that the node supports.
  FeatureLevel feature_level = kMaxFeatureLevel;
  FeatureLevel max_feature_level = kMaxFeatureLevel;
  bool has_backup_url = true;
  ReplicaId self{.node = NodeId(1), .incarnation = NodeIncarnation(5)};
  // The members of a multi-node cluster, including this node.
  std::vector<ReplicaId> members;
  WallTime wall = wall_time(1'700'000'000'000'000);
};

// A reply that may arrive later.
using Pending = std::shared_ptr<std::optional<ServiceReply>>;

class SimNode {
 public:
  // `place` is the data directory name that the node reports.
  explicit SimNode(Cell& cell, std::uint64_t seed = 1, std::string place = "sim")
      : world(seed),
        root_(cell.reserve_bytes == 0
                  ? cell.disk->root()
                  : storage::with_disk_reserve(cell.disk->root(), cell.reserve_bytes)),
        boot_env_(world.make_env()),
        place_(std::move(place)),
        access_(cell.access) {
    world.now.wall = cell.wall;
    storage::ClusterId cluster;
    cluster.bytes[0] = std::byte{7};
    host_ = std::make_unique<GroupHost>(GroupHostDeps{
        .root = *root_,
        .bootstrap = {.groups = cell.groups,
                      .cluster = cluster,
                      .incarnation = cell.self.incarnation,
                      .node = cell.self.node,
                      .members = cell.members,
                      .feature_level = cell.feature_level},
        .make_log = cell.logs.make,
        .open_log = cell.logs.open,
        .store = *cell.store,
        .reset_store = [store = cell.store]() -> Result<void> {
          *store = storage::MemoryStateStore();
          return {};
        },
        .make_env = [this](GroupId) -> std::unique_ptr<Env> { return world.make_env(); },
        .boot_env = *boot_env_,
        .defaults = {.shards = 2,
                     .logs_evict_after_ms = 3'600'000,
                     .has_backup_url = cell.has_backup_url},
        .cluster_key = cell.cluster_key,
        .producer_sessions_max = cell.producer_sessions_max,
        .purge_interval = cell.purge_interval,
        .raft = {.seed = seed},
        .clock_stability_period = cell.clock_stability_period,
        .replace_after = cell.replace_after,
        .snapshot_chunk_bytes = cell.snapshot_chunk_bytes,
        .snapshot_bytes_per_second = cell.snapshot_bytes_per_second,
        .begin_repair = cell.logs.repair,
        .scrub = cell.scrub,
        .max_feature_level = cell.max_feature_level,
        .on_unsupported_level = [this](const Error& why) { unsupported = why.message(); }});
  }

  // Opens and starts; false (see `error`) when the node refuses.
  bool start() {
    auto opened = host_->open();
    if (!opened) {
      error = opened.error().message();
      return false;
    }
    report = *opened;
    context_.emplace(ServiceContext{
        .router = host_->router(),
        .resources = host_->resources(),
        .info = info(),
        .address_of = [](NodeId node) { return "sim:" + std::to_string(node.value()); },
        .access = access_});
    // The node may start serving later, after its metadata is repaired.
    auto serving = std::make_shared<bool>(false);
    host_->start([serving] { *serving = true; });
    world.run();
    return *serving && !world.dead;
  }
  bool stop() {
    const auto stopped = begin_stop();
    world.run();
    return *stopped;
  }
  // Begins stopping. The flag becomes true once stopped, which may need time and other nodes.
  std::shared_ptr<bool> begin_stop() {
    auto stopped = std::make_shared<bool>(false);
    host_->stop([stopped] { *stopped = true; });
    return stopped;
  }

  Pending send(wire::Request request, std::vector<std::byte> payload = {}) {
    return send_as({.local = local, .has_token = has_token}, std::move(request),
                   std::move(payload));
  }
  Pending send_as(Caller caller, wire::Request request, std::vector<std::byte> payload = {}) {
    auto pending = std::make_shared<std::optional<ServiceReply>>();
    dispatch(*context_,
             {.request = std::move(request),
              .payload = Payload(std::move(payload)),
              .deadline = MonotonicTime(),
              .caller = std::move(caller)},
             [pending](ServiceReply answer) { *pending = std::move(answer); });
    return pending;
  }
  std::optional<ServiceReply> call(wire::Request request, std::vector<std::byte> payload = {}) {
    const Pending pending = send(std::move(request), std::move(payload));
    world.run();
    return std::move(*pending);
  }

  // Like call(), but lets up to 400 ms pass: a segment may have to be prepared for an append.
  std::optional<ServiceReply> call_and_wait(wire::Request request, std::vector<std::byte> payload) {
    const Pending pending = send(std::move(request), std::move(payload));
    for (int i = 0; i < 40 && !*pending && !world.dead; ++i) world.advance(10 * kMillisecond);
    return std::move(*pending);
  }

  std::optional<ServiceReply> call_as(Caller caller, wire::Request request,
                                      std::vector<std::byte> payload = {}) {
    const Pending pending = send_as(std::move(caller), std::move(request), std::move(payload));
    world.run();
    return std::move(*pending);
  }

  GroupHost& host() { return *host_; }
  // As logd does once a second.
  void balance() { context_->balancer->on_tick(*context_); }

  ManualWorld world;
  BootReport report;
  std::string error;
  // Set if the node was told to exit, because the cluster has a higher feature level.
  std::string unsupported;
  // Clients run on this machine.
  bool local = true;
  // Clients have proved that they have the cluster's token.
  bool has_token = false;
  // See NodeInfo.
  std::pair<std::uint64_t, std::uint64_t> disk_use{};
  GrowthPolicy growth_policy{};

 private:
  [[nodiscard]] NodeInfo info() const {
    return {.cluster_id = {},
            .node_id = host_->identity().node.value(),
            .version = "sim",
            .data_directory = place_,
            .uptime_ms = [] { return std::uint64_t{1}; },
            .disk_free_bytes = [] { return std::uint64_t{1} << 40U; },
            .disk_use = [this] { return disk_use; },
            .resident_bytes = [] { return std::uint64_t{1} << 30U; },
            .cpu_time = [] { return Duration(1); },
            .connections = [] { return 1U; },
            .set_log_level = nullptr,
            .make_user_key = [number = 0]() mutable { return fmt::format("lgn_{}", ++number); },
            .cluster_key = [] { return keys_of_sim_cluster().public_key(); },
            .sign_backup =
                [](std::string_view digest) { return keys_of_sim_cluster().sign_backup(digest); },
            .growth_policy = [this] { return growth_policy; }};
  }

  std::unique_ptr<storage::Directory> root_;
  std::unique_ptr<ManualEnv> boot_env_;
  std::string place_;
  AccessPolicy access_;
  std::unique_ptr<GroupHost> host_;
  std::optional<ServiceContext> context_;
};

inline wire::Request create_request(const std::string& name) {
  wire::Request request;
  request.mutable_create_stream()->set_name(name);
  return request;
}

inline wire::Request create_request(const std::string& name, std::uint32_t shards) {
  wire::Request request = create_request(name);
  request.mutable_create_stream()->set_shards(shards);
  return request;
}

inline wire::Request describe_request(const std::string& name) {
  wire::Request request;
  request.mutable_describe_stream()->set_name(name);
  return request;
}

// The caller adds what is to change.
inline wire::Request change_request(const std::string& name) {
  wire::Request request;
  request.mutable_change_stream()->set_name(name);
  return request;
}

// Purges the stream, so that the deletion cannot be undone.
inline wire::Request delete_now_request(const std::string& name) {
  wire::Request request;
  request.mutable_delete_stream()->set_name(name);
  request.mutable_delete_stream()->set_now(true);
  return request;
}

inline wire::Request init_producer_request() {
  wire::Request request;
  request.mutable_init_producer();
  return request;
}

inline wire::Request append_request(std::uint64_t stream, std::uint32_t shard) {
  wire::Request request;
  request.mutable_append()->set_stream(stream);
  request.mutable_append()->set_shard(shard);
  return request;
}

inline wire::Request read_request(std::uint64_t stream, std::uint32_t shard, std::uint64_t from) {
  wire::Request request;
  request.mutable_read()->set_stream(stream);
  request.mutable_read()->set_shard(shard);
  request.mutable_read()->set_from_offset(from);
  request.mutable_read()->set_bytes_max(1 << 20);
  return request;
}

inline wire::Request offsets_request(std::uint64_t stream, std::uint32_t shard = 0) {
  wire::Request request;
  request.mutable_offsets()->set_stream(stream);
  request.mutable_offsets()->set_shard(shard);
  return request;
}

inline wire::Request trim_request(std::uint64_t stream, std::uint32_t shard, std::uint64_t before) {
  wire::Request request;
  request.mutable_trim()->set_stream(stream);
  request.mutable_trim()->set_shard(shard);
  request.mutable_trim()->set_before_offset(before);
  return request;
}

// Erases `count` records from offset `from` on.
inline wire::Request erase_request(std::uint64_t stream, std::uint64_t from, std::uint64_t count) {
  wire::Request request;
  request.mutable_erase()->set_stream(stream);
  request.mutable_erase()->add_offsets(from);
  request.mutable_erase()->add_offsets(count);
  return request;
}

// The chunks of the reply's payload, concatenated.
inline std::vector<std::byte> payload_bytes(const ServiceReply& answer) {
  std::vector<std::byte> bytes;
  for (const Payload& chunk : answer.payload) {
    bytes.insert(bytes.end(), chunk.bytes().begin(), chunk.bytes().end());
  }
  return bytes;
}

// The reply as a client receives it.
inline net::CallResult call_result_of(const ServiceReply& answer) {
  return {.error = net::failure_of(answer.response),
          .response = answer.response,
          .payload = Payload(payload_bytes(answer))};
}

inline Errc code_of(const std::optional<ServiceReply>& answer) {
  return answer && answer->response.has_failure()
             ? static_cast<Errc>(answer->response.failure().code())
             : Errc{};
}

}  // namespace lignum::server::testing
