#pragma once

// The workload of the cluster simulator that writes and reads a compacted stream. TableChecker has
// the rules.

#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

#include "jepsen/sim/checker/table_checker.h"
#include "jepsen/sim/env/sim_client.h"
#include "jepsen/sim/env/sim_disk.h"
#include "jepsen/sim/env/sim_node.h"
#include "jepsen/sim/env/world.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/random.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"

namespace lignum::jepsen {

// Overwrites and deletes keys in a stream that is compacted every few seconds.
//
// Each shard has one writer, which repeats a conditional append until it knows that it succeeded.
// So the record at each offset is known, even if it is removed before anyone reads it. Each shard
// also has a slow reader that rebuilds the table, and asks a random node for each part, including
// nodes that no client could reach. Tails of the client library read the stream in several ways.
// Owned by a Run. Acknowledged records must survive the faults of the run.
class CompactionWorkload {
 public:
  // The world and the nodes must outlive this object. `client` returns the client to use; a killed
  // one is replaced. `exact_clocks` is as in TableChecker::Options.
  CompactionWorkload(World& world, std::vector<SimNode*> nodes,
                     CopyableFunction<SimClient&()> client, bool exact_clocks);

  // Runs random operations until quiet().
  void begin();
  // Starts no new writes or tails. Pending writes are completed, and the readers continue.
  void quiet() { running_ = false; }
  // True once a reader of each shard has found all records, and with `compacted`, only the newest
  // one of each key.
  [[nodiscard]] bool settled(bool compacted) const;
  void stop() { stopped_ = true; }

  // The offsets that a backup which begins now must have, by shard.
  [[nodiscard]] std::vector<Offset> acknowledged() const;
  // Checks the shards of this stream that a restore has written to `disk` for `group`. `ends` is
  // from acknowledged(). Fails if the disk cannot be read.
  [[nodiscard]] Result<void> check_restored(SimDisk& disk, GroupId group,
                                            const std::vector<Offset>& ends);

 private:
  struct Shard {
    // The keys that are in use are the numbers from this one on.
    std::uint64_t first_key = 0;
    // When the append that is not acknowledged yet is sent again.
    MonotonicTime resend_at{};
    // The reader of the table, and the offset that it must reach.
    std::optional<TableChecker::Reader> reader{};
    Offset reader_end{};
    // The number of its current request, and when it gives up on that.
    std::uint64_t request = 0;
    MonotonicTime read_again_at{};
    // Where the last complete reader ended, and whether it got a key twice.
    Offset read_until{};
    bool saw_dirty = false;
    bool sees_dirty = false;
  };
  struct TailCheck;

  void later();
  void create();
  void write(ShardNumber number);
  void add_writes(ShardNumber number);
  void read_table(ShardNumber number);
  void on_read(ShardNumber number, const net::CallResult& result);
  // Passes the records of a batch from the reader's position on to the checker.
  [[nodiscard]] Result<void> see_batch(TableChecker::Reader& reader, const Entry& batch);
  void open_tail();
  void on_tail_update(SimTail& tail, TailCheck& check);
  // Checks that a tail that has caught up has missed no record before the ends of its shards.
  void finish_tail(TailCheck& check);

  World& world_;
  const std::vector<SimNode*> nodes_;
  const CopyableFunction<SimClient&()> client_;
  Random random_;
  const TableChecker::Options options_;
  TableChecker checker_;
  std::vector<Shard> shards_;
  // The number of keys in use in each shard.
  const std::uint64_t keys_;
  std::optional<StreamId> id_;
  MonotonicTime create_at_;
  bool running_ = false;
  bool stopped_ = false;
};

}  // namespace lignum::jepsen
