#pragma once

// The workload of the lifecycle scenario that changes a stream policy, a saved search, an ingest
// rule and a marker (server/state/meta/document_table.h), and creates streams under the policy.

#include <array>
#include <cstddef>
#include <cstdint>
#include <set>
#include <string_view>

#include "jepsen/sim/env/sim_client.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "net/proto/client.pb.h"
#include "net/proto/commands.pb.h"
#include "net/wire/call.h"
#include "raft/base/function.h"
#include "raft/base/random.h"

namespace lignum::jepsen {

// Each document is a register whose value is a unique number, or 0 while it does not exist. A read,
// a new stream, and finally every node must have the last acknowledged value, or that of a change
// with an unknown outcome. No node may have a document below feature level 2.
class DocumentWorkload {
 public:
  // Both must outlive this object. The marker belongs to the stream "logs".
  DocumentWorkload(World& world, SimClient& client);

  // May start a random request, unless one is in flight.
  void step();
  [[nodiscard]] bool idle() const { return !in_flight_; }
  // Checks a running node that has applied all committed metadata.
  void verify(SimNode& node);

 private:
  struct Register {
    std::int64_t acknowledged = 0;
    // These changes can take effect at any later time.
    std::set<std::int64_t> unknown;
  };

  void send(wire::Request request, CopyableFunction<void(const net::CallResult&)> done);
  void change(std::size_t kind, std::int64_t value);
  void read(std::size_t kind);
  void create_stream();
  void expect(std::size_t kind, std::int64_t value, std::string_view observer);

  World& world_;
  SimClient& client_;
  Random random_;
  std::array<Register, schema::Document::SETTING> registers_;
  std::int64_t changes_ = 0;
  int streams_ = 0;
  bool in_flight_ = false;
};

}  // namespace lignum::jepsen
