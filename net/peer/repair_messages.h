#pragma once

// The messages with which a replica repairs its corrupt Raft log from the logs of other replicas,
// as plain values (docs/internals/invariants.md, section I). The corrupt replica queries the other
// members of its group in turn. A leader is needed only if the end of the corrupt log is unknown.
//
//     corrupt replica                             any other member
//       request (after, up to an entry) ----------->
//                    <---------------------- reply (items, or kNothing)
//       request (after the last item) ... until the range is complete
//
// An item is a log entry, or a hole where the log cleaner removed entries. A member whose own log
// is corrupt replies with the intact parts. The requester accepts only entries that continue the
// group's hash chain (a running hash over all entries) and lead to the chain value that the
// requester already knows (storage/log/log_repair.h). One request is in flight at a time; a lost
// one is retried. net/peer/peer_codec.h encodes the messages.
//
// If all members have already removed the missing entries, the state is fetched instead. An intact
// member sends its snapshot file (the group's state at one index) in chunks, and the log up to that
// snapshot is requested as above:
//
//     corrupt replica                             an intact member
//       snapshot file request (minimum index) ----->
//                    <------------- snapshot file (id, size, bytes), or none
//       snapshot file request (id, from byte) ... until its end

#include <cstddef>
#include <cstdint>
#include <optional>
#include <vector>

#include "net/peer/snapshot_messages.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/format/log_position.h"

namespace lignum::net {

// Maximum bytes of entries in one reply, as in a snapshot chunk.
inline constexpr std::size_t kRepairChunkBytes = kSnapshotChunkBytes;

struct RepairRequest {
  ReplicaId from;
  ReplicaId to;
  // Identifies the request in its reply.
  std::uint64_t number = 0;
  // The position just before the first requested entry.
  storage::LogPosition after;
  // Last entry of the missing range. Empty: up to the end of a leader's log.
  std::optional<Index> last;
};

struct RepairReply {
  enum class RepairStatus : std::uint8_t {
    kNothing,  // the member lacks the entries, is busy, or may not reply
    kItems,    // `items` follow `after`
    kEnd,      // leader only: its log ends at `after`, or has another history there
    kCleaned,  // leader only: its log begins after the requested entries
  };
  ReplicaId from;
  ReplicaId to;
  std::uint64_t number = 0;
  // The number of the latest quorum-loss recovery (a forced reconfiguration,
  // raft/quorum_loss_recovery.h) whose history the sender's log has. A requester that knows a newer
  // recovery ignores what this member says about holes, commitment and the end of the log.
  std::uint64_t recovery = 0;
  RepairStatus status = RepairStatus::kNothing;
  storage::LogPosition after;
  // Leader only: the last entry of its log. For kCleaned: the entry before its first one.
  Index end;
  std::vector<storage::RetainedItem> items;
  // The sender knows that its log is committed up to this index. Version 1.0 does not say.
  std::optional<Index> committed = std::nullopt;
};

struct RepairSnapshotFileRequest {
  ReplicaId from;
  ReplicaId to;
  std::uint64_t number = 0;
  // The snapshot file must include at least this entry.
  Index least;
  // The snapshot file whose transfer is in progress, identified by its last entry. Empty: the
  // newest one.
  std::optional<LogId> snapshot_file;
  std::uint64_t from_byte = 0;
};

// The reply to a RepairSnapshotFileRequest: one chunk of the file, starting at `from_byte`.
struct RepairSnapshotFile {
  ReplicaId from;
  ReplicaId to;
  std::uint64_t number = 0;
  // The number of the latest quorum-loss recovery that the sender has seen. A requester that knows
  // a newer recovery ignores this message.
  std::uint64_t recovery = 0;
  // If this differs from the request, the requested snapshot file no longer exists, and this is the
  // beginning of a newer one.
  LogId snapshot_file;
  // The size of the whole file. 0: no suitable snapshot file is available.
  std::uint64_t snapshot_file_bytes = 0;
  std::uint64_t from_byte = 0;
  Payload bytes;
};

}  // namespace lignum::net
