#pragma once

// Reads the key-value state and the record batches of an entire Raft group, for backups.
//
// A group's closed time is the append time (the leader's timestamp) of its last applied entry; all
// later entries have later times. A closed-time entry has no records and only advances that time.

#include <cstddef>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "net/proto/backup.pb.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "server/base/env.h"
#include "server/base/state_machine.h"
#include "server/group/footer_loader.h"
#include "server/group/requests.h"
#include "server/replica/replica.h"
#include "server/state/shard/shard_state.h"
#include "storage/log/footer_set.h"

namespace lignum::server {

// Consecutive key-value pairs of the state, as of the index `applied`.
struct GroupStatePage {
  schema::GroupState state;
  // True if pairs with greater keys follow.
  bool more = false;
  Index applied;
  WallTime closed_time{};
};

struct GroupBatchesRequest {
  // Append times: later than `after`, up to and including `until`.
  WallTime after{};
  WallTime until{};
  MonotonicTime deadline{};
};

struct GroupBatches {
  std::vector<Entry> batches;  // by append time
  // `after` of the next request; `until` if there are no more.
  WallTime next_after{};
  WallTime closed_time{};
};

// Reads a group's state by key, and its batches by append time.
//
// Append times are strictly increasing within a group (invariant F1), so a time range identifies
// the same batches on every replica, regardless of log cleaning. Owned by a group; called on its
// reactor. Disk reads run on the read pool.
class GroupBackupReader {
 public:
  // Limits of one reply. Each batch takes up to 70 bytes of the message's header.
  static constexpr std::size_t kBytesMax = std::size_t{4} << 20;
  static constexpr std::size_t kBatchesMax = 2048;
  // Sending and receiving kBytesMax at once would occupy a core for milliseconds. Even smaller
  // replies would slow a distant backup, which waits a round trip for each one.
  static constexpr std::size_t kBatchesBytes = std::size_t{1} << 20;

  GroupBackupReader(Replica& replica, Env& env, const StateMachine& machine);

  // The node's wall clock.
  [[nodiscard]] WallTime now() const { return env_.now().wall; }
  // Replies with the closed time, after everything that was committed before this call was applied.
  void closed_time(MonotonicTime deadline, Reply<WallTime> reply);
  // Like closed_time(), and also returns a page of the pairs that belong in a backup and whose keys
  // are greater than `after_key`. The later pages of the metadata are taken together with the
  // first, so they can be older than the call; the caller must compare their `applied`.
  void state(const std::string& after_key, MonotonicTime deadline, Reply<GroupStatePage> reply);
  // Frees those pages if none was requested for a minute. The metadata group calls this regularly.
  void expire_pages(MonotonicTime now);
  // Replies when no later record can get an append time up to `until`; the leader commits a
  // closed-time entry if necessary. Omits trimmed and offloaded batches. Erased
  // records may still be in the batches: the caller replaces them, using the offsets in the state.
  // Errors: kNotLeader, kSkew if `until` is ahead of every clock, and kCorrupt or kIo if the log
  // cannot be read.
  void batches(const GroupBatchesRequest& request, Reply<GroupBatches> reply);
  // False if all records of the batch have been deleted.
  [[nodiscard]] bool is_retained(const EntryHeader& batch) const;
  // Proposes an entry with an append time of at least `earliest`, even on a full disk. Replies with
  // that time once the entry is applied. After kUnavailable, it may still be.
  void commit(Entry entry, WallTime earliest, MonotonicTime deadline, Reply<WallTime> reply);

 private:
  void close(const GroupBatchesRequest& request, Reply<GroupBatches> reply);
  void fetch(const GroupBatchesRequest& request, Reply<GroupBatches> reply,
             storage::FooterSet footers = {});
  void finish(const GroupBatchesRequest& request, Result<std::vector<storage::RetainedItem>> items,
              Index to, Reply<GroupBatches> reply);
  // Each page is stored under the key after which it begins.
  using Pages = std::map<std::string, GroupStatePage>;
  // Returns one page of a data group, or all remaining pages of the metadata group.
  [[nodiscard]] Pages pages_after(const std::string& after_key) const;

  Replica& replica_;
  Env& env_;
  const StateMachine& machine_;
  // `machine_` as a ShardState. Null for the metadata group.
  const ShardState* const shards_;
  FooterLoader footer_loader_{replica_, env_};
  // A backup needs the metadata as of one index. If each page were read later, a large state that
  // changes a few times a second could never be copied.
  Pages unread_pages_;
  MonotonicTime last_page_at_;
  Lifetime lifetime_;
};

// Returns the value to back up for a state machine pair, or nothing if the pair is excluded. Only
// data that is specific to the current cluster is excluded.
[[nodiscard]] std::optional<std::string> backup_value(std::string_view key, std::string_view value);

}  // namespace lignum::server
