#pragma once

// The state that `logctl follow`, the log shipping agent, persists between runs, and the JSON file
// that stores it. The state says how much of each input file is already in "the log", the stream
// that the agent appends to, so that a restart neither skips nor repeats lines.

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cli/agent/log_file.h"
#include "cli/input/multiline_assembler.h"
#include "raft/base/error.h"
#include "raft/base/time.h"

namespace lignum::cli {

// The persistent state of one log file.
struct TrackedFile {
  // A random name for the file. Each record carries it in a position field, so that the agent can
  // find the file's records in the log. A truncated file gets a new name.
  std::string name;
  // The path at which the file was first found. The file may have been renamed since.
  std::string path;
  FileId id;
  // The fingerprint of all content that was seen, whether or not it was read.
  FileTrace trace;
  // The hash of the content that was read.
  FilePrefix prefix;
  // A byte offset in the file. All content before it is in the log.
  std::uint64_t position = 0;
  // Nanoseconds since 1970: when the file was found, when it was last seen, and when it was last
  // written.
  std::int64_t found_ns = 0;
  std::int64_t seen_ns = 0;
  std::int64_t written_ns = 0;
  // The content before this position was skipped (--from-end).
  std::uint64_t start = 0;
  // True if `id` is an archive, which is a rotated file that gzip has compressed. Positions then
  // count uncompressed bytes, and `trace` covers all of them.
  bool is_archive = false;
  // FilePosition::ends of the records that an interrupted run has sent beyond `position`.
  std::array<std::uint64_t, MultilineAssembler::kOutputs> ends{};
};
// Returns the state of a file that was found at `now_ns`, and is read from `position`.
[[nodiscard]] TrackedFile track_file(const std::string& path, const LogFile& file,
                                     std::uint64_t position, std::int64_t now_ns);

// The persistent state of one journal file.
struct TrackedJournal {
  // Identifies the file in its records, like TrackedFile::name. It begins with the first digits of
  // `id`.
  std::string name;
  // The random ID in the journal file's header, which survives a rename.
  std::string id;
  // Everything before the entry with this number is in the log.
  std::uint64_t position = 0;
  // When the file was last seen, in nanoseconds since 1970.
  std::int64_t seen_ns = 0;
  // The entries before this number were skipped (--from-end).
  std::uint64_t start = 1;
};

// A position in the stream.
struct ShardOffset {
  std::uint32_t shard = 0;
  std::uint64_t offset = 0;
};

// An anchor identifies a record that the cluster acknowledged to the agent. As long as the log has
// this record, it also has all records that the stored positions cover. A missing anchor shows that
// the log has lost records, as after a restore from a backup.
struct Anchor {
  // The IDs of the cluster and of the stream that stored the record.
  std::string cluster;
  std::uint64_t stream = 0;
  ShardOffset location;
  // The time at which the leader accepted the record.
  WallTime append_time{};
};

// The complete state of the agent.
struct FollowState {
  std::vector<TrackedFile> files;
  std::vector<TrackedJournal> journals;
  // From these offsets on, the log may hold records that the positions do not cover yet. Empty
  // after a clean shutdown.
  std::vector<ShardOffset> unconfirmed;
  // The time of the last scan, or 0 if there was none.
  std::int64_t last_scan_ns = 0;
  // Why the state file could not be parsed. If set, the positions must be recovered from the log.
  std::string corruption;
  // The newest anchor. Empty before the first record.
  std::optional<Anchor> anchor{};
  // The secret that encrypts the hashes in records (FilePosition), or empty if there is none. It is
  // stored in a file of its own, so that it survives the corruption of the state file.
  std::string position_key{};
};

// Serializes the state in the format of the state file.
[[nodiscard]] std::string state_text(const FollowState& state);
// Parses the output of state_text(). Returns kCorrupt, with the reason, if the text is invalid,
// and kUnsupported if it has a newer version. Unknown members are ignored.
[[nodiscard]] Result<FollowState> parse_state(std::string_view text);

// The state file, which one process at a time holds locked.
class StateFile {
 public:
  // Creates the directory of `path` if necessary. Returns kLocked if another process uses the file,
  // and kIo if it cannot be written.
  [[nodiscard]] static Result<StateFile> open(std::string path);
  // Deletes a state file that is not open, its lock file and its key. Ignores errors.
  static void remove(const std::string& path);
  StateFile(StateFile&& other) noexcept;
  StateFile& operator=(StateFile&&) = delete;
  ~StateFile();

  // Returns an empty state if the file is missing or corrupt; the latter sets `corruption`.
  // Fails with kUnsupported if a newer version wrote the file, which must then be left unchanged.
  [[nodiscard]] Result<FollowState> load() const;
  // Stores and returns a random FollowState::position_key.
  [[nodiscard]] Result<std::string> create_position_key() const;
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
