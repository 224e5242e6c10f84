#pragma once

// Fixture with a simulated node and in-memory logs, for tests from wire request to reply.

#include <gtest/gtest.h>

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "net/proto/client.pb.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/group/host/data_directory.h"
#include "server/group/host/group_host.h"
#include "server/group/router.h"
#include "storage/format/record_batch.h"
#include "storage/io/file.h"
#include "tests/server/batches.h"
#include "tests/server/memory_log.h"
#include "tests/server/sim_node.h"
#include "tests/server/single_node_fixture.h"

namespace lignum::server::testing {

class NodeTest : public SingleNodeTest {
 protected:
  NodeTest() {
    cell.logs.make = [this](storage::Directory&, const MakeLogRequest& request) -> Result<void> {
      disks[request.group] = std::make_shared<MemoryDisk>();
      return {};
    };
    cell.logs.open = [this](storage::Directory&,
                            const OpenLogRequest& request) -> Result<OpenedLog> {
      const GroupId group = request.group;
      if (corrupt.contains(group)) return fail(Errc::kCorrupt, corruption);
      auto log = std::make_unique<MemoryLog>(disks.at(group));
      logs[group] = log.get();
      return OpenedLog{.log = std::move(log), .warnings = {}};
    };
  }
  std::uint64_t create(const std::string& name) { return create_stream(create_request(name)); }
  std::optional<ServiceReply> append(std::uint64_t stream, std::uint32_t shard,
                                     std::uint32_t records,
                                     std::optional<ProducerInfo> producer = {}) {
    return node->call(append_request(stream, shard), make_batch(records, producer));
  }
  GroupId group_of(std::uint64_t stream, std::uint32_t shard) {
    return *node->host().router().table()->group_of(
        {.stream = StreamId(stream), .shard = ShardNumber(shard)});
  }

  std::map<GroupId, std::shared_ptr<MemoryDisk>> disks;
  std::map<GroupId, MemoryLog*> logs;
  std::set<GroupId> corrupt;
  std::string corruption = "segment-1 byte 4096: bad checksum";
};

}  // namespace lignum::server::testing
