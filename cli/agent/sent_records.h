#pragma once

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

namespace lignum::cli {

// Finds out how far the log has the records of an earlier run that was killed: reads the shards
// from `locations` to their ends, and returns the last position for each TrackedFile::name there.
//
// First appends to each shard at an impossible offset. The leader refuses that only after
// everything that it had accepted before is readable (rule A3). So only a request that reaches the
// leader later than this one is missed. `client` must not have stop_at_failure.
//
// A place that the stream does not have is skipped: the stream was created again since, and has
// nothing of that run.
[[nodiscard]] Result<std::unordered_map<std::string, FilePosition>> find_sent_records(
    Client& client, std::string_view stream, const std::vector<ShardOffset>& locations);

// An agent whose own state is lost.
struct LostAgent {
  std::string stream;
  // The value of the field "host" in its records.
  std::string host;
  // Of its files.
  std::set<std::string> paths;
  bool has_journal = false;
};
struct LastPositions {
  std::vector<TrackedFile> files;
  // As find_sent_records() returns them.
  std::unordered_map<std::string, FilePosition> sent;
};
// Finds out from the log alone how far an agent came: reads the newest records first, until it has
// found one of each path. With a journal, or if a path is not in the log, it searches the newest
// kSearchedMax records. `client` as above.
inline constexpr std::size_t kSearchedMax = 2'000'000;
[[nodiscard]] Result<LastPositions> find_last_positions(Client& client, LostAgent agent);

// What has become of an Anchor.
enum class AnchorStatus : std::uint8_t {
  kPresent,      // or deleted by retention
  kLost,         // in a restore, a recovery from a lost quorum, or a rollback of all nodes
  kOtherStream,  // the stream was deleted and created again, or belongs to an unrelated cluster
};
// Looks for the record. `cluster` is the id of the cluster that `client` talks to. For a user that
// may not read the stream, kLost also means that a restore may have lost the record.
[[nodiscard]] Result<AnchorStatus> check_anchor(Client& client, const StreamDescription& stream,
                                                const std::string& cluster, const Anchor& anchor);

// What a log has kept of an agent whose anchor it has lost.
struct SurvivingRecords {
  // As find_sent_records() returns them.
  std::unordered_map<std::string, FilePosition> sent{};
  // The newest record from before the loss, of any producer. Without a cluster.
  std::optional<Anchor> newest{};
  // Records appended before this time were trimmed or not searched. 0: there are none.
  std::int64_t horizon_us = 0;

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
