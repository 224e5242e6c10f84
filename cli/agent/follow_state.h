#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cli/agent/log_file.h"
#include "raft/base/error.h"

namespace lignum::cli {

// What `logctl follow` remembers of a log file.
struct TrackedFile {
  // Random; names the file in its records. A file gets another one after it was truncated.
  std::string name;
  // Where it was found first. The file may have been renamed since.
  std::string path;
  FileId id;
  // Of all content that was seen, read or not.
  FileTrace trace;
  // Of what was read.
  FilePrefix prefix;
  // Everything before it is in the log.
  std::uint64_t position = 0;
  // When the file was found, the last time at which it was there, and the time of its last write.
  std::int64_t found_ns = 0;
  std::int64_t seen_ns = 0;
  std::int64_t written_ns = 0;
  // The content before this position was skipped (--from-end).
  std::uint64_t start = 0;
};

// What it remembers of a file of the journal.
struct TrackedJournal {
  // As TrackedFile::name. Begins with the first digits of `id`.
  std::string name;
  // JournalHeader::id.
  std::string id;
  // Everything before the entry with this number is in the log.
  std::uint64_t position = 0;
  // The last time at which the file was there.
  std::int64_t seen_ns = 0;
  // As TrackedFile::start.
  std::uint64_t start = 1;
};

// A place in the log.
struct ShardOffset {
  std::uint32_t shard = 0;
  std::uint64_t offset = 0;
};

// An acknowledged record. While the log has it, it also has all that the positions count.
struct Anchor {
  // NodeStat::cluster_id, and the id of the stream.
  std::string cluster;
  std::uint64_t stream = 0;
  ShardOffset location;
  // The append time, in microseconds since 1970.
  std::int64_t time_us = 0;
};

// What `logctl follow` remembers between two runs.
struct FollowState {
  std::vector<TrackedFile> files;
  std::vector<TrackedJournal> journals;
  // The log may have records from here on that the positions do not count yet. Empty after a run
  // that ended in order.
  std::vector<ShardOffset> unsure;
  // When the files were looked at last. 0: never.
  std::int64_t looked_ns = 0;
  // Why the file with the state could not be understood. Then only the log has the positions.
  std::string corruption;
  // The newest one. Empty before the first record.
  std::optional<Anchor> anchor{};
};

[[nodiscard]] std::string state_text(const FollowState& state);
// kCorrupt says what is wrong.
[[nodiscard]] Result<FollowState> parse_state(std::string_view text);

// The file with the state. It belongs to one process at a time.
class StateFile {
 public:
  // Creates the folder of `path` if it is missing. kLocked if another process uses the file. kIo if
  // it cannot be written.
  [[nodiscard]] static Result<StateFile> open(std::string path);
  StateFile(StateFile&& other) noexcept;
  StateFile& operator=(StateFile&&) = delete;
  ~StateFile();

  // An empty state if there is no file, or a damaged one.
  [[nodiscard]] Result<FollowState> load() const;
  // Replaces the file atomically, and syncs it.
  [[nodiscard]] Result<void> store(const FollowState& state) const;

 private:
  StateFile(std::string path, int lock) : path_(std::move(path)), lock_(lock) {}
  std::string path_;
  int lock_;
};

// The default path for a stream: in $STATE_DIRECTORY, which systemd sets, else in
// $XDG_STATE_HOME/logctl or ~/.local/state/logctl. kInvalidArgument if none of them is set.
[[nodiscard]] Result<std::string> default_state_path(std::string_view stream);

}  // namespace lignum::cli
