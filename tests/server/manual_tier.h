#pragma once

// Offloads a shard of a single simulated node without a backup job, for the tests of readers.

#include <cstddef>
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
#include "server/state/shard/shard_state.h"
#include "storage/format/checksums.h"
#include "tests/server/sim_node.h"

namespace lignum::server::testing {

class ManualTier {
 public:
  // Stores all batches of shard 0 of `stream`, in bundles of two. Their number must be a multiple
  // of four.
  ManualTier(SimNode& node, StreamId stream)
      : key{.stream = stream, .shard = ShardNumber(0)},
        node_(node),
        id_(node.host().router().table()->group_of(key).value_or(GroupId())) {
    group().read({.shard = key, .bytes_max = 1 << 20},
                 [this](auto read) { batches = read.value().batches; });
    node.world.run();
    WallTime after{};
    for (std::size_t i = 0; i < batches.size(); i += 2) {
      const WallTime until = time_of(i + 1);
      bundles.push_back(
          repository_.put_bundles({.group = id_}, std::span(batches).subspan(i, 2), after, until)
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
    commit(encode_offload_shard(key, batches.at(count).header.base_offset, time_of(count - 1)));
    CHECK(group().state().find(key)->has_offloaded());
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
  void new_cache(std::size_t bytes) {
    const auto connect = [shared = store] { return BackupTierStore::Connection{.store = shared}; };
    cache = std::make_shared<TierCache>(std::make_unique<BackupTierStore>(connect, "c", nullptr),
                                        memory, bytes);
    node_.host().router().set_tier_cache(cache);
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
  net::BackupRepository repository_{*store, "c"};
};

}  // namespace lignum::server::testing
