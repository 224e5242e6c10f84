#pragma once

// The messages that transfer a snapshot from a leader to a follower, as plain values. A snapshot
// has two parts: the snapshot file, which is the group's state at index I, and the retained log up
// to I, which holds the records. The log is sent as items: each is an entry, or a hole where the
// log cleaner removed entries. From feature level 2 on, a compressed segment is sent as its file
// instead. The follower pulls the chunks.
//
//     leader                                     follower
//       offer (snapshot file and log up to I) -->
//                                           <---- pull kPosition (positions that it has)
//       log chunk, no items: begin here -------->
//                                           <---- pull kLog (after that) ... until I
//       log chunk (items) ---------------------->
//                                           <---- pull kSnapshotFile (from byte) ... until its end
//       file chunk (bytes) --------------------->
//
// The follower then passes raft::InstallSnapshot to its own Raft state machine (raft::Core), whose
// reply goes to the leader. One chunk is in flight at a time: each pull acknowledges the previous
// chunk, and a lost chunk is requested again. Every message names the leader's replication session
// with this follower (raft::Session) and the snapshot's last entry, so that late and duplicate
// messages are recognized. net/peer/peer_codec.h encodes the messages.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <vector>

#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/messages.h"
#include "storage/format/log_position.h"

namespace lignum::net {

// Maximum bytes of entries, or of a snapshot file, in one chunk. A larger entry is sent alone.
inline constexpr std::size_t kSnapshotChunkBytes = std::size_t{1} << 20;
// Largest number of log positions in one pull.
inline constexpr std::size_t kSnapshotKnownMax = 64;
// Maximum number of items in one chunk: the smallest entry counts 160 bytes, and a hole may precede
// each.
inline constexpr std::size_t kSnapshotItemsMax = 2 * (kSnapshotChunkBytes / 160 + 2);

// Leader to follower: starts a transfer.
struct SnapshotOffer {
  ReplicaId from;
  ReplicaId to;
  Term term;
  raft::Session session = 0;
  // The number of the latest quorum-loss recovery (a forced reconfiguration,
  // raft/quorum_loss_recovery.h) that the sender has seen. The snapshot itself may predate that
  // recovery.
  std::uint64_t recovery = 0;
  // snapshot.id must equal last.id.
  raft::Snapshot snapshot;
  // The end of the log that is offered.
  storage::LogPosition last;
  std::uint64_t snapshot_file_bytes = 0;
};

// Follower to leader: requests the next chunk.
struct SnapshotPull {
  enum class Want : std::uint8_t {
    kNothing,       // keepalive: the follower is still busy with the last chunk
    kPosition,      // which of the `known` positions (newest first) the leader's log shares
    kLog,           // the items after the single position in `known`
    kSnapshotFile,  // the bytes from `snapshot_file_from` on
  };
  ReplicaId from;
  ReplicaId to;
  raft::Session session = 0;
  LogId snapshot;
  Want want = Want::kNothing;
  std::vector<storage::LogPosition> known;
  std::uint64_t snapshot_file_from = 0;
  // For kLog. Since feature level 2.
  storage::ColumnFileRequest column_files{};
};

struct SnapshotLogChunk {
  ReplicaId from;
  ReplicaId to;
  raft::Session session = 0;
  LogId snapshot;
  // Reply to kPosition: the shared position, without items; index 0 if there is none. Reply to
  // kLog: the position before `items`.
  storage::LogPosition after;
  std::vector<storage::RetainedItem> items;
  // Set instead of `items`: a part of the segment that begins at `after`. Since feature level 2.
  std::optional<storage::ColumnFilePart> file{};
};

struct SnapshotFileChunk {
  ReplicaId from;
  ReplicaId to;
  raft::Session session = 0;
  LogId snapshot;
  std::uint64_t from_byte = 0;
  Payload bytes;
};

}  // namespace lignum::net
