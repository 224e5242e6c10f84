#pragma once

// Reads the log to determine which records of an earlier agent run are stored, after a crash, the
// loss of the state file, or a restore.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "cli/agent/follow_state.h"
#include "cli/agent/followed_file.h"
#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/time.h"

namespace lignum::cli {

// Determines which records of a killed run reached the log. Reads the shards from `locations` to
// their ends, and returns the last position for each TrackedFile::name found.
//
// It first appends to each shard at an impossible offset. The leader refuses that append only after
// everything it accepted earlier is readable (invariant A3), so only a request that reaches the
// leader later can be missed. `client` must not have stop_at_failure.
//
// A position that the stream does not have is skipped, because the stream was recreated and holds
// nothing from that run.
[[nodiscard]] Result<std::unordered_map<std::string, FilePosition>> find_sent_records(
    Client& client, std::string_view stream, const std::vector<ShardOffset>& locations);

// An agent whose own state is lost.
struct LostAgent {
  std::string stream;
  // The value of the field "host" in its records.
  std::string host;
  // The paths of its files.
  std::set<std::string> paths;
  bool has_journal = false;
};
struct LastPositions {
  std::vector<TrackedFile> files;
  // As find_sent_records() returns them.
  std::unordered_map<std::string, FilePosition> sent;
};
// Recovers an agent's positions from the log alone. Reads from the newest record backwards until it
// has found one for each path. With a journal, or if a path is not in the log, it searches the
// newest kSearchedMax records. `client` must not have stop_at_failure.
inline constexpr std::size_t kSearchedMax = 2'000'000;
[[nodiscard]] Result<LastPositions> find_last_positions(Client& client, LostAgent agent);

// The result of check_anchor().
enum class AnchorStatus : std::uint8_t {
  kPresent,      // or deleted by retention
  kLost,         // in a restore, a recovery from a lost quorum, or a rollback of all nodes
  kOtherStream,  // the stream was deleted and created again, or belongs to an unrelated cluster
};
// Checks whether the log still has the record. `cluster` is the ID of the cluster that `client` is
// connected to. For a user that may not read the stream, kLost also means that a restore may have
// lost the record.
[[nodiscard]] Result<AnchorStatus> check_anchor(Client& client, const StreamDescription& stream,
                                                const std::string& cluster, const Anchor& anchor);

// The records of an agent that remain in a log that has lost its anchor.
struct SurvivingRecords {
  // As find_sent_records() returns them.
  std::unordered_map<std::string, FilePosition> sent{};
  // The newest record from before the loss, of any producer. Without a cluster.
  std::optional<Anchor> newest{};
  // Records appended before this time were trimmed or not searched. The epoch: there are none.
  WallTime horizon{};

  // Where reading must continue in a file that was sent from `start` up to `position`, and was last
  // written or first found at `active_ns`.
  struct Progress {
    std::uint64_t start = 0;
    std::uint64_t position = 0;
    std::int64_t active_ns = 0;
  };
  [[nodiscard]] std::uint64_t resume_at(const std::string& name, const Progress& file) const;
};
// Reads backwards from the time of `lost` until it has found the last record of each of `names`
// (TrackedFile::name), at most kSearchedMax records.
[[nodiscard]] Result<SurvivingRecords> find_survivors(Client& client,
                                                      const StreamDescription& stream,
                                                      const Anchor& lost,
                                                      std::set<std::string> names);

}  // namespace lignum::cli
