#pragma once

// Stores the Raft term and vote (the "state") of every Raft group of a node in one file
// (docs/internals/invariants.md, B9). A replica whose state is lost must not vote again under its
// old identity; it rejoins with a new incarnation, an ID that makes it a different member.
//
//   block 0, 1     header, two copies: how many groups the file holds
//   then a group:  slot 0 copy 0 | slot 0 copy 1 | slot 1 copy 0 | slot 1 copy 1   (4 KiB each)
//
// A block is 4 KiB and holds one copy. It is good if its CRC-32C and contents are valid, bad if
// they are not, and unreadable if the disk returns an error. The n-th state of a group is written
// to both copies of slot n mod 2 and acknowledged after both are flushed. The previous state stays
// intact in the other slot. A crash can therefore corrupt only the slot that is being written, and
// one bad block never loses a state:
//
//   one slot           other slot          result
//   a copy is good     a copy is good      the highest good state
//   both copies bad    both copies good    that state, and `torn`: the crash hit store()
//   both copies bad    a copy bad          kCorrupt: no torn write does this; the replica rejoins
//                                          as a new incarnation
//
// An unreadable block is not treated as bad, because a later read may succeed. If each slot has a
// good copy, the unreadable block is not needed: a state is acknowledged only after both copies are
// flushed. If a slot has no good copy and any block of the group is unreadable, the newest state
// may be in that block. Then the result is kIo, and no block of the group is written.
//
// open() repairs bad and stale copies. It rewrites the newest slot first and the other slot
// afterwards, so the table above also holds after a crash during the repair. It also rewrites good
// copies of the newest state: after a failed sync they may exist only in the page cache.
//
// Owned by the node's storage. store() may be called concurrently for different groups (concurrent
// calls share one flush), but for one group by one thread at a time. load() may be called from any
// thread. A failed write is never retried: every later store() fails with the same error.

#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "raft/base/types.h"
#include "raft/output.h"
#include "storage/io/file.h"
#include "storage/node/hard_state_block.h"

namespace lignum::storage {

inline constexpr const char* kHardStateFileName = "hard-state";
// Name of the file while it is being created.
inline constexpr const char* kHardStateTemporaryName = "hard-state.tmp";
// Capacity of a new file, in groups. The file grows by this many groups at a time.
inline constexpr std::uint32_t kHardStateGroupStep = 64;
inline constexpr std::uint32_t kHardStateGroupsMax = 65536;

class HardStateFile {
 public:
  struct Loaded {
    // nullopt if no state was ever stored for the group.
    std::optional<raft::HardState> state;
    // True if a crash interrupted a store(). Its state, which was never acknowledged, is discarded.
    // The caller uses the higher of the term in `state` and the term of the log's last entry.
    bool torn = false;
    // One sentence for each bad block, with file and byte position.
    std::vector<std::string> corruption;
  };

  // Creates the file of a new node and makes it durable. Fails with kAlreadyExists if the file
  // exists.
  [[nodiscard]] static Result<std::unique_ptr<HardStateFile>> create(Directory& directory);
  // Opens the file of an existing node, repairs bad copies, and makes everything it read durable (a
  // killed process may have left unsynced bytes in the page cache).
  //
  // Fails with kNotFound if the file is missing; no group of this node may then vote under its old
  // incarnation. Fails with kCorrupt if both headers are bad, with kIo if one header is unreadable
  // and the other does not prove how many groups there are, and with kUnsupported if the file has
  // another format version. If the file was truncated, the groups past its end count as corrupt.
  [[nodiscard]] static Result<std::unique_ptr<HardStateFile>> open(Directory& directory);

  // Returns what open() and load() would return for one group. Reads only that group and changes
  // nothing.
  [[nodiscard]] static Result<Loaded> peek(Directory& directory, GroupId group);

  // The result of examine().
  struct Examined {
    struct BadBlock {
      std::uint64_t position = 0;    // in bytes, from the start of the file
      std::optional<GroupId> group;  // nullopt for a header block
    };
    // Capacity of the file, in groups.
    std::uint32_t groups = 0;
    std::vector<BadBlock> bad;
    // Groups whose last store() was interrupted by a crash, and groups whose state is lost.
    std::vector<GroupId> torn;
    std::vector<GroupId> lost;
    // Groups whose newest state may be in blocks that the disk cannot read.
    std::vector<GroupId> hidden;
    std::uint64_t file_bytes = 0;
  };
  // Checks the file as open() does, but changes nothing.
  [[nodiscard]] static Result<Examined> examine(Directory& directory);

  ~HardStateFile() = default;
  HardStateFile(const HardStateFile&) = delete;
  HardStateFile& operator=(const HardStateFile&) = delete;

  // Returns the last state stored, or the one found by open(). Fails with kCorrupt if the state is
  // lost (the last row of the table above), and with kIo if the disk cannot read blocks that may
  // hold a newer state. The error message names the affected byte positions.
  [[nodiscard]] Result<Loaded> load(GroupId group) const EXCLUDES(mutex_);

  // If load() fails with kIo for `group`, reads the group's blocks again, and repairs them if the
  // disk can read them now. Does nothing for other groups.
  [[nodiscard]] Result<void> reread_unreadable_group(GroupId group) EXCLUDES(mutex_);

  // Makes the file large enough for `group`, so that store() needs no more space. Called before a
  // replica is created, because a store() that fails stops the process. After the error kNoSpace
  // nothing has changed, and the call may be repeated. After other errors every store() fails.
  [[nodiscard]] Result<void> make_space(GroupId group) EXCLUDES(mutex_);

  // Writes and flushes both copies; the state is durable when this returns ok. Also repairs a group
  // whose load() fails with kCorrupt: a new incarnation starts with its first vote.
  //
  // After the error kIo or kNoSpace, the state on disk is unknown, and the caller must stop the
  // process. If load() of this group fails with kIo, so does store(), without writing anything.
  // Fails with kInvalidArgument if the group number is not below kHardStateGroupsMax.
  [[nodiscard]] Result<void> store(GroupId group, const raft::HardState& state) EXCLUDES(mutex_);

 private:
  struct Repair {
    std::uint64_t position = 0;
    HardStateBlock block;
  };
  struct GroupRecord {
    std::uint64_t sequence = 0;  // of the newest good state
    Loaded loaded;
    bool lost = false;
    bool hidden = false;             // the newest state may be in unreadable blocks
    std::vector<std::uint64_t> bad;  // positions of bad blocks
    // Blocks that open() rewrites, in this order.
    std::vector<Repair> newest_repairs;
    std::vector<Repair> other_repairs;
  };
  struct Request {
    GroupId group;
    raft::HardState state;
    std::uint64_t sequence = 0;
    bool all_copies = false;  // the old state is lost: fill both slots
  };
  struct Batch {
    std::vector<Request> requests;
    std::uint64_t last_ticket = 0;
  };

  HardStateFile(std::unique_ptr<File> file, std::string path)
      : file_(std::move(file)), path_(std::move(path)) {}

  // Returns which headers are good and up to date. Sets capacity_.
  using GoodHeaders = std::array<bool, kHardStateHeaderCopies>;
  [[nodiscard]] Result<GoodHeaders> read_header();
  // Called if the disk cannot read one of the two headers.
  [[nodiscard]] Result<void> check_groups_proven(std::uint32_t groups, const Error& refusal) const;
  [[nodiscard]] Result<GroupRecord> read_group(GroupId group) const;
  // Returns the group's state. Fails with kCorrupt if record.lost, and with kIo if record.hidden.
  [[nodiscard]] static Result<Loaded> loaded_of(GroupId group, const GroupRecord& record);
  [[nodiscard]] Result<void> heal(const std::map<GroupId, GroupRecord>& groups);

  // Queues a state for the next flush. Returns its ticket, a number that rises with each call.
  std::uint64_t enqueue(GroupId group, const raft::HardState& state) EXCLUDES(mutex_);
  // Returns nullopt once another thread has flushed the request with this ticket. If no thread is
  // flushing, returns the waiting requests instead, which this thread must flush for all callers.
  std::optional<Batch> wait_turn(std::uint64_t ticket) EXCLUDES(mutex_);
  void finish(const Batch& batch, const Result<void>& result) EXCLUDES(mutex_);
  [[nodiscard]] Result<void> outcome() const EXCLUDES(mutex_);
  [[nodiscard]] Result<void> write_requests(const std::vector<Request>& requests);
  [[nodiscard]] Result<void> grow(std::uint32_t groups);

  // file_ and capacity_ are used only by the thread that set flushing_, or before the object is
  // shared.
  std::unique_ptr<File> file_;
  std::uint32_t capacity_ = 0;  // groups
  std::string path_;

  mutable Mutex mutex_;
  ConditionVariable changed_;
  bool flushing_ GUARDED_BY(mutex_) = false;
  std::uint64_t next_ticket_ GUARDED_BY(mutex_) = 1;
  std::uint64_t done_ticket_ GUARDED_BY(mutex_) = 0;
  std::vector<Request> waiting_ GUARDED_BY(mutex_);  // at most one for each group
  std::optional<Error> failure_ GUARDED_BY(mutex_);
  std::map<GroupId, GroupRecord> groups_ GUARDED_BY(mutex_);
};

}  // namespace lignum::storage
