#pragma once

// A simulator scenario in which a node's data directory is rolled back to an earlier copy. It runs
// after the main simulation if RunPlan::rolls_back is set.

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "jepsen/check/history.h"
#include "jepsen/sim/env/sim_client.h"
#include "jepsen/sim/env/sim_network.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "raft/base/function.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::jepsen {

// A test scenario: the data directory of a node is replaced by an earlier copy while its clients
// continue.
//
// Runs separately, with a cluster of one node. Writers append; one reader follows a tail; another
// one connects again and again with its cursor. From time to time the directory is copied, and
// later replaced by one of the copies. At the end
//   - the log has everything that was acknowledged before the copy or after the replacement, and no
//     value twice;
//   - each reader has seen exactly this log. A reader that had seen more must have been refused and
//     have started again; otherwise it would miss records, or have records of two histories.
class DataDirectoryRollback final : public NodeObserver {
 public:
  // `plan` has the limits of the node. The world must outlive this object, and must run no events
  // after play().
  DataDirectoryRollback(World& world, NodePlan plan);
  ~DataDirectoryRollback() override;
  DataDirectoryRollback(const DataDirectoryRollback&) = delete;
  DataDirectoryRollback& operator=(const DataDirectoryRollback&) = delete;

  // Runs the scenario to its end or to the first violation.
  void play();

  void on_refused(SimNode& node, const std::string& why) override;

 private:
  // The record at each position.
  using Records = std::map<std::pair<ShardKey, Offset>, Value>;
  struct Copy {
    SimNode::Copy data;
    Records acked;
  };
  struct Reader {
    std::unique_ptr<SimClient> client;
    // True: follows a tail. False: connects again and again with its cursor.
    bool follows = false;
    // Empty: from the beginning.
    std::string cursor{};
    Records seen{};
  };

  [[nodiscard]] std::unique_ptr<SimClient> new_client();
  void run_for(Duration span);
  // Runs until `done`. Reports a violation if that takes longer than a minute.
  bool wait_for(const std::string& what, const CopyableFunction<bool()>& done);
  bool stop_node();
  bool start_node();
  bool make_stream();
  void append(std::uint32_t writer);
  void read_on(Reader& reader);
  void on_update(Reader& reader, SimTail& tail);
  bool copy();
  bool put_back();
  bool verify();
  // Reads the log from its first record to its end.
  bool read_all(Records& log);
  [[nodiscard]] bool violation(const std::string& what);

  World& world_;
  Random random_;
  SimNetwork network_;
  SimNode node_;
  HostNumber next_host_ = 1;
  std::vector<std::unique_ptr<SimClient>> writers_;
  std::vector<std::uint64_t> sequences_;
  std::vector<std::unique_ptr<Reader>> readers_;
  std::vector<Copy> copies_;
  // Acknowledged records of the current history.
  Records acked_;
  std::size_t open_ = 0;
  bool appending_ = false;
  // The reader with a cursor pauses, so that the log may grow beyond its cursor.
  bool away_ = false;
};

}  // namespace lignum::jepsen
