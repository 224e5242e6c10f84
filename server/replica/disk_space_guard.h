#pragma once

// Back pressure on a replica (one node's member of a Raft group) whose log cannot grow.
//
// The log grows by segment files, which are prepared (preallocated) in the background. The
// checkpoint backlog is the log applied since the last checkpoint. An entry is staged once it has
// been handed to the log. The core is the Raft algorithm (raft::Core). The reserve is a small area
// at the end of every segment, kept for entries that must fit on a full disk, such as a trim (a
// deletion of old records).

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/messages.h"
#include "server/base/env.h"
#include "server/replica/housekeeper.h"
#include "storage/log/log_space.h"

namespace lignum::server {

// Decides whether a replica's log has space for more entries, and handles the lack of it.
//
// There is no space while the next segment is being prepared, while the checkpoint backlog is too
// large, and on a full disk. Entries from the leader wait here if space is expected soon. Otherwise
// they are dropped, and the leader retransmits them. A failed segment preparation is reported and
// retried.
//
// Part of a replica; called on its reactor.
class DiskSpaceGuard {
 public:
  // Limit for the bytes of entries from the leader that wait while a segment is prepared. Further
  // ones are dropped; the leader sends them again.
  static constexpr std::size_t kIncomingBytesMax = std::size_t{32} << 20;
  // How often the waiting entries are retried: every 500 microseconds.
  static constexpr Duration kIncomingPoll = Duration(500);
  // The same for records that wait for compression, which takes far longer.
  static constexpr Duration kPacingPoll = 10 * kMillisecond;
  // Pause before a failed preparation of a segment is repeated.
  static constexpr Duration kPrepareRetry = kSecond;
  // How long space_left() stays 0 after entries from the leader have found the disk full.
  static constexpr Duration kOverrunPause = kSecond;
  // How often a lasting failure is reported again.
  static constexpr Duration kErrorReportInterval = kMinute;

  // Implemented by the replica.
  class Host {
   public:
    virtual ~Host() = default;
    // Passes a message to the core.
    virtual void step(raft::Message message) = 0;
    // Called when an entry finds no space, so that the replica can time the wait for the disk.
    virtual void on_space_unavailable() = 0;
    // Called when the disk has made progress towards providing space.
    virtual void on_space_progress() = 0;
    // Requests that the replica wake up no later than this time.
    virtual void wake_by(MonotonicTime monotonic) = 0;
  };

  // The references must outlive this object.
  struct Deps {
    GroupId group;
    Env& env;
    storage::LogSpace& log;
    // Schedules the replica's checkpoints, and reports their backlog.
    Housekeeper& housekeeper;
  };
  DiskSpaceGuard(const Deps& deps, Host& host);

  // Returns whether the log has space for another `bytes` of entries, in addition to the proposed
  // entries that are not staged yet. `use` says whether the entry eventually frees space, as a trim
  // does; such an entry may use the reserve even if the disk is full.
  [[nodiscard]] storage::SpaceStatus space(std::size_t bytes, EntryUse use = EntryUse::kTakesSpace);
  // From now on, such an entry also finds space if it is too large for the reserve. A group with a
  // tier needs that, because it cannot offload records before their sublists are published.
  void allow_large_commands() { large_commands_ = true; }
  // True from the time that the group needs the reserve or the work space until the disk has room
  // again. Appends would otherwise fill each new segment, which could then not be freed, until no
  // space is left for the commands that could empty the disk.
  [[nodiscard]] bool is_claimed() const { return claimed_; }
  // Counts the bytes of a proposed entry until on_staged() reports that all proposals are staged.
  void on_proposed(std::size_t bytes) { unstaged_bytes_ += bytes; }
  void on_staged() { unstaged_bytes_ = 0; }
  [[nodiscard]] std::size_t unstaged_bytes() const { return unstaged_bytes_; }
  // The error for requests refused because space() returned kNoSpace or kFailed.
  [[nodiscard]] Error error() const;
  // If the disk is full, returns the bytes of entries that the leader may still send, counting
  // kLogEntryOverheadBytes for each. Otherwise returns nullopt.
  [[nodiscard]] std::optional<std::uint64_t> space_left() const;

  // True from the time that space() returns anything but kReady until awaited() finds that the
  // space has become available or has been refused.
  [[nodiscard]] bool missed() const { return missed_.has_value(); }
  // Checks again for the space that was missing (missed()). Returns true if the disk may still
  // provide it, because a segment or a checkpoint is being written.
  [[nodiscard]] bool awaited();

  // Passes a message from another replica to Host::step(). A message with entries is passed on once
  // they have space, in the order of arrival, or is dropped if no space is expected.
  void receive(raft::Message message);
  // Passes on the waiting messages that now have space.
  void receive_waiting();
  // Whether messages from the leader wait for space, and the size of their entries.
  [[nodiscard]] bool waiting() const { return !incoming_.empty(); }
  [[nodiscard]] std::size_t incoming_bytes() const { return incoming_bytes_; }
  [[nodiscard]] Duration poll_interval() const {
    return log_.admits_records(0) ? kIncomingPoll : kPacingPoll;
  }
  // Discards the waiting messages.
  void drop_waiting();

  // Called when the preparation of a segment has failed, or works again. Logs the change, and
  // schedules a retry after a failure.
  void on_preparation();
  // Repeats a failed preparation if that is due. Returns the time of the next attempt, or nullopt
  // if none is needed.
  [[nodiscard]] std::optional<MonotonicTime> retry_preparation(const Now& now);

 private:
  [[nodiscard]] bool overrun() const {
    return overrun_until_ && env_.now().monotonic < *overrun_until_;
  }
  // Prepares for a command of `bytes` that frees space, and is among entries of `all` bytes.
  // Returns true if it needs a segment from the work space.
  bool claim(std::size_t bytes, std::size_t all);
  // True if `message` has records that must wait for compression. This is not part of space(),
  // whose waits the disk watchdog would take for a hung disk.
  [[nodiscard]] bool is_paced(const raft::Message& message) const;
  // Called when the log has no space for the entries of `message`. Keeps only the leading entries
  // that free space or are a new leader's no-op, provided that they fit into the reserve. Returns
  // false if they do not, and then asks for a segment for them.
  bool keep_reclaiming_entries(raft::Message& message);

  const GroupId group_;
  Env& env_;
  storage::LogSpace& log_;
  Housekeeper& housekeeper_;
  Host& host_;

  // Bytes of the entries that are proposed and not staged.
  std::size_t unstaged_bytes_ = 0;
  // The bytes that found no space, and LogSpace::preparation_steps() at the last check.
  std::optional<std::size_t> missed_;
  std::uint64_t preparation_steps_ = 0;

  std::deque<raft::Message> incoming_;
  std::size_t incoming_bytes_ = 0;
  // The end of the current kOverrunPause.
  std::optional<MonotonicTime> overrun_until_;
  bool large_commands_ = false;
  bool claimed_ = false;

  // The last reported reason why the log cannot grow.
  struct ReportedError {
    Errc code;
    MonotonicTime at;
  };
  std::optional<ReportedError> reported_error_;
  std::optional<MonotonicTime> retry_preparation_at_;
};

}  // namespace lignum::server
