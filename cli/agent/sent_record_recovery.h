#pragma once

// Recovery for `logctl follow`, the log shipping agent: determines which records of an earlier run
// are in the log (the destination stream) after a crash, the loss of the state file, or a restore.
// Each record carries the random name that the agent gave its source file (TrackedFile::name) and a
// position in that file, so reading the stream shows how far each file was shipped.
//
// The state file also holds an anchor: the location of an acknowledged record. If the log no longer
// has that record, the cluster has lost data and the agent must send it again.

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

// A client, and the agent's files. The functions that take it need only the permission to write,
// unless a node runs version 1.0 or there are more than kOwnNamesMax files.
struct OwnRecords {
  Client& client;
  // The TrackedFile::name of each file and journal.
  std::vector<std::string> names;
};
// That many names fit into a request.
inline constexpr std::size_t kOwnNamesMax = 10'000;

// The result of find_sent_records().
struct SentRecords {
  std::unordered_map<std::string, FilePosition> positions;
  // True if some of the offsets had no record. An erasure removes a record's position too, so the
  // agent cannot tell whether it was its own. It must then repeat a line rather than risk losing
  // one.
  bool some_erased = false;
};
// Determines which records of a killed run reached the log. Reads the shards from `locations` to
// their ends, and returns the last position for each TrackedFile::name found.
//
// To wait for appends that are still in flight, it first sends each shard a conditional append with
// an impossible offset. The leader refuses that append only after everything it accepted earlier is
// readable (invariant A3), so only a request that reaches the leader later can be missed. The
// client must not have ClientOptions::stop_at_failure, because these appends fail.
//
// A location that the stream does not have is skipped, because the stream was recreated and holds
// nothing from that run.
//
// Several locations mean that the run did not know its shard yet. It may have written to a shard
// that was added meanwhile, so all shards with higher numbers are then read from their start.
[[nodiscard]] Result<SentRecords> find_sent_records(const OwnRecords& own, std::string_view stream,
                                                    const std::vector<ShardOffset>& locations);

// Returns an error, such as kPermissionDenied, if the stream would refuse the user's appends.
// Appends nothing. `client` must not have ClientOptions::stop_at_failure.
[[nodiscard]] Result<void> check_writable(Client& client, std::string_view stream);

// Describes an agent whose state file is lost, so that its records can be recognized in the log.
struct LostAgent {
  std::string stream;
  // The value of the field "host" in its records.
  std::string host;
  // The paths of its files.
  std::set<std::string> paths;
  // True if the agent also reads the systemd journal.
  bool has_journal = false;
  // FollowState::position_key.
  std::string position_key{};
};
// The state that find_last_positions() has reconstructed.
struct LastPositions {
  std::vector<TrackedFile> files;
  // The last position found in the log for each TrackedFile::name.
  std::unordered_map<std::string, FilePosition> sent;
};
// The maximum number of records that a backward search reads.
inline constexpr std::size_t kSearchedMax = 2'000'000;
// Recovers an agent's positions from the log alone. Reads from the newest record backwards until it
// has found one for each path. With a journal, or if a path is not in the log, it searches the
// newest kSearchedMax records. `client` must not have ClientOptions::stop_at_failure.
[[nodiscard]] Result<LastPositions> find_last_positions(Client& client, LostAgent agent);

// The result of check_anchor().
enum class AnchorStatus : std::uint8_t {
  kPresent,      // or erased, or deleted by retention
  kLost,         // in a restore, a recovery from a lost quorum, or a rollback of all nodes
  kOtherStream,  // the stream was deleted and created again, or belongs to an unrelated cluster
};
// Checks whether the log still has the anchor's record. `cluster` is the ID of the cluster that
// the client is connected to. If the nodes refuse the read, kLost also means that a restore may
// have lost the record.
[[nodiscard]] Result<AnchorStatus> check_anchor(const OwnRecords& own,
                                                const StreamDescription& stream,
                                                const std::string& cluster, const Anchor& anchor);

// The records of an agent that remain in a log that has lost its anchor.
struct SurvivingRecords {
  // The last position found in the log for each TrackedFile::name.
  std::unordered_map<std::string, FilePosition> sent{};
  // The newest record from before the loss, of any producer. Its `cluster` is not set.
  std::optional<Anchor> newest{};
  // Records appended before this time were trimmed or not searched. Zero if there are none.
  WallTime horizon{};

  // What the state file says about one file: it was sent from `start` up to `position`, and was
  // last written or first found at `active_ns` (nanoseconds since 1970).
  struct Progress {
    std::uint64_t start = 0;
    std::uint64_t position = 0;
    std::int64_t active_ns = 0;
  };
  // Returns where reading must continue in the named file: after its last surviving record. If none
  // was found, returns `file.start`, or `file.position` if the file was idle since before
  // `horizon`.
  [[nodiscard]] std::uint64_t resume_at(const std::string& name, const Progress& file) const;
};
// Reads backwards from the append time of the `lost` anchor until it has found the last record of
// each of `names` (TrackedFile::name), or has read kSearchedMax records.
[[nodiscard]] Result<SurvivingRecords> find_survivors(const OwnRecords& own,
                                                      const StreamDescription& stream,
                                                      const Anchor& lost,
                                                      std::set<std::string> names);

}  // namespace lignum::cli
