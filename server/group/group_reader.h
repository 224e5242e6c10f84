#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/proto/backup.pb.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/env.h"
#include "server/base/state_machine.h"
#include "server/group/requests.h"
#include "server/replica/replica.h"
#include "server/state/shard/shard_state.h"
#include "storage/log/log.h"

namespace lignum::server {

struct GroupStatePage {
  schema::GroupState state;
  // There are greater keys.
  bool more = false;
  Index applied;
  TimeUs closed_time = 0;
};

struct GroupBatchesRequest {
  // Append times: later than `after`, up to and including `until`.
  TimeUs after = 0;
  TimeUs until = 0;
  std::int64_t deadline_monotonic_us = 0;
};

struct GroupBatches {
  std::vector<Entry> batches;  // by append time
  // `after` of the next request; `until` if there are no more.
  TimeUs next_after = 0;
  TimeUs closed_time = 0;
};

// Reads a whole group by append time, for backups: its state, and its batches.
//
// Append times rise strictly in a group (rule F1), so a range of them names the same batches on
// every replica, whatever was cleaned there. Owned by a group; called on its lane. Bytes are read
// on the pool for cold reads.
class GroupReader {
 public:
  // Limits of one reply. Each batch takes up to 70 bytes of the message's header.
  static constexpr std::size_t kBytesMax = std::size_t{4} << 20;
  static constexpr std::size_t kBatchesMax = 2048;

  GroupReader(Replica& replica, Env& env, const StateMachine& machine);

  // The node's wall clock.
  [[nodiscard]] TimeUs now() const { return env_.now().wall_us; }
  // Replies with the closed time, after everything that was committed before this call was applied.
  void closed_time(std::int64_t deadline_monotonic_us, Reply<TimeUs> reply);
  // The same with the pairs whose keys are greater than `after_key`, as far as they belong into a
  // backup.
  void state(const std::string& after_key, std::int64_t deadline_monotonic_us,
             Reply<GroupStatePage> reply);
  // Replies when no later record can get a time up to `until`: the leader commits a mark if
  // necessary. Leaves out batches that were trimmed. kNotLeader, kSkew if `until` is later than any
  // clock, kCorrupt and kIo if the log cannot be read.
  void batches(const GroupBatchesRequest& request, Reply<GroupBatches> reply);

 private:
  void close(const GroupBatchesRequest& request, Reply<GroupBatches> reply);
  void fetch(const GroupBatchesRequest& request, Reply<GroupBatches> reply);
  void finish(const GroupBatchesRequest& request, Result<std::vector<storage::RetainedItem>> items,
              Index to, Reply<GroupBatches> reply);
  [[nodiscard]] bool is_retained(const EntryHeader& batch) const;
  [[nodiscard]] GroupStatePage page_after(const std::string& after_key) const;

  Replica& replica_;
  Env& env_;
  const StateMachine& machine_;
  // The same machine, if it has shards. Group 0 has none.
  const ShardState* const shards_;
  Lifetime lifetime_;
};

// Returns the value with which a pair of a state machine goes into a backup, or nothing if it does
// not. Everything belongs into a backup, except for what holds only in the present cluster.
[[nodiscard]] std::optional<std::string> backup_value(std::string_view key, std::string_view value);

}  // namespace lignum::server
