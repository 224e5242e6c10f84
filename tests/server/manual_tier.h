#pragma once

// Offloads a shard of a single simulated node without a backup job, for the tests of readers.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/sim/env/memory_store.h"
#include "net/backup/repository.h"
#include "net/proto/backup.pb.h"
#include "net/proto/commands.pb.h"
#include "net/wire/resource_budget.h"
#include "raft/base/check.h"
#include "server/backup/backup_tier_store.h"
#include "server/group/data/data_group.h"
#include "server/group/host/hosted_group.h"
#include "server/group/tier_cache.h"
#include "server/state/shard/shard_layout.h"
#include "server/state/shard/shard_state.h"
#include "storage/format/checksums.h"
#include "tests/server/sim_node.h"

namespace lignum::server::testing {

struct ManualTierLayout {
  // All of them must be in one group.
  std::uint32_t shards = 1;
  std::size_t bundle_batches = 2;
  net::BackupKeys keys{};
};

class ManualTier {
 public:
  // Stores all batches of the first shards of `stream`. They must fill an even number of bundles.
  ManualTier(SimNode& node, StreamId stream, const ManualTierLayout& layout = {})
      : key{.stream = stream, .shard = ShardNumber(0)},
        node_(node),
        id_(node.host().router().table()->group_of(key).value_or(GroupId())),
        keys_(layout.keys) {
    for (std::uint32_t i = 0; i < layout.shards; ++i) {
      group().read({.shard = {.stream = stream, .shard = ShardNumber(i)}, .bytes_max = 1 << 20},
                   [this](auto read) {
                     for (Entry& batch : read.value().batches) batches.push_back(std::move(batch));
                   });
    }
    node.world.run();
    std::ranges::sort(batches, {}, [](const Entry& batch) { return batch.header.append_time; });
    const std::size_t size = layout.bundle_batches;
    WallTime after{};
    for (std::size_t i = 0; i < batches.size(); i += size) {
      const WallTime until = time_of(i + size - 1);
      bundles.push_back(
          repository_.put_bundles({.group = id_}, std::span(batches).subspan(i, size), after, until)
              .value()
              .at(0));
      after = until;
    }
    new_cache(1 << 20);
  }

  // Publishes `bundles` in sublists of two, and offloads the first `count` batches.
  void offload(std::size_t count) {
    schema::PublishBundles publication;
    for (std::size_t i = 0; i < bundles.size(); i += 2) {
      *publication.add_sublists() =
          repository_.put_sublist({.group = id_}, std::span(bundles).subspan(i, 2)).value();
    }
    commit(encode_publish_bundles(publication));
    for (const auto& [header, payload] : std::span(batches).first(count)) {
      commit(encode_offload_shard(header.shard, header.base_offset + header.record_count,
                                  header.append_time));
    }
    CHECK(group().state().find(key)->layout().uses(ShardSource::kTier));
  }
  void commit(Payload command) {
    Entry entry;
    entry.header.kind = EntryKind::kCommand;
    entry.header.payload_bytes = static_cast<std::uint32_t>(command.size());
    entry.header.payload_crc = crc32c(command.bytes());
    entry.payload = std::move(command);
    CHECK(group().replica().propose_at_least({}, std::move(entry)).has_value());
    node_.world.run();
  }
  void new_cache(std::size_t bytes, TierAccounting accounting = {}) {
    const auto connect = [shared = store, keys = keys_] {
      return BackupTierStore::Connection{.store = shared, .keys = keys};
    };
    cache = std::make_shared<TierCache>(std::make_unique<BackupTierStore>(connect, "c", nullptr),
                                        memory, bytes, std::move(accounting));
    node_.host().resources().tier_cache = cache;
  }

  DataGroup& group() { return *node_.host().router().hosted_group(id_)->data(); }
  [[nodiscard]] WallTime time_of(std::size_t batch) const {
    return batches.at(batch).header.append_time;
  }
  static std::string path_of(const schema::ObjectName& object) {
    return "c/data/" + net::BackupRepository::name_of(object);
  }

  const ShardKey key;
  std::shared_ptr<jepsen::MemoryStore> store = std::make_shared<jepsen::MemoryStore>();
  net::Budget memory{{.name = "memory", .units = 4 << 20}};
  std::shared_ptr<TierCache> cache;
  std::vector<Entry> batches;
  std::vector<schema::BundleRecord> bundles;

 private:
  SimNode& node_;
  GroupId id_;
  net::BackupKeys keys_;
  net::BackupRepository repository_{*store, "c", keys_};
};

}  // namespace lignum::server::testing
