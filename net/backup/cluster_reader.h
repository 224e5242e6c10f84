#pragma once

// The requests that a backup (backup_job.h) sends to the cluster: they read the state and the
// record batches of each Raft group. Data groups store the shards of streams, and the metadata
// group stores the cluster metadata.

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "net/proto/backup.pb.h"
#include "net/proto/client.pb.h"
#include "net/proto/tier_head.pb.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/feature_level.h"

namespace lignum::net {

// Reads the groups of a running cluster for a backup, with the request `read_group`. Blocks.
class ClusterReader {
 public:
  // Sends a request to the leader of its group and returns the result, retrying transient failures.
  // The simulator's implementation runs events until the reply arrives.
  using SendRequest = CopyableFunction<CallResult(wire::Request)>;
  explicit ClusterReader(SendRequest send_request) : send_request_(std::move(send_request)) {}

  struct Cluster {
    std::string id;               // 16 bytes
    std::vector<GroupId> groups;  // data groups, ascending
    std::string key;              // its public key
    FeatureLevel feature_level = kFirstFeatureLevel;
    bool has_tiered_streams = false;
    // The hosts of the nodes, and the last recovery from a lost quorum. It has no versions.
    schema::TierHead head{};
  };
  // Returns the identity of the cluster and its data groups. kUnsupported if this build does not
  // support the cluster's feature level, because it might then omit parts of the data.
  [[nodiscard]] Result<Cluster> cluster();

  struct Times {
    // No record that was acknowledged before the call has a later append time.
    WallTime closed{};
    // The wall clock of the node that replied.
    WallTime now{};
  };
  // Returns the group's closed time, which is the append time of its last applied entry.
  [[nodiscard]] Result<Times> times(GroupId group);

  struct State {
    schema::GroupState state;
    // True if the group stores a shard of a compacted stream.
    bool has_compacted_shards = false;
    // For a data group, true if a backup has ever published to it.
    bool has_tier = false;
  };
  // Reads the contents of the group's state machine, without the records. The key-value pairs of a
  // data group may be read at different times; those of the metadata group form a consistent
  // snapshot.
  [[nodiscard]] Result<State> state(GroupId group);

  struct Batches {
    std::vector<Entry> batches;  // by append time; headers without index, term and group chain
    WallTime next_after{};       // `until` if there are no more
  };
  // Returns the next batches appended after `after`, up to and including `until`. To continue, the
  // caller passes Batches::next_after as `after`. With `with_offloaded`, the node reads its tier if
  // necessary, and fails with kCorrupt if an object is lost.
  [[nodiscard]] Result<Batches> batches(GroupId group, WallTime after, WallTime until,
                                        bool with_offloaded = false);

  // Returns the sublists that were published to the group, with its tier version.
  [[nodiscard]] Result<schema::BundleList> tier(GroupId group);
  // Replaces `old`, which came from tier(), by `list`, which must not end earlier. Advances the
  // tier version even if they are equal. kOtherHistory if another backup has published meanwhile,
  // or if `list` does not match the group's log. After an error, some of the changes may have been
  // made. Returns the new version.
  [[nodiscard]] Result<WallTime> publish(const schema::BundleList& old,
                                         const schema::BundleList& list);
  // Succeeds if a majority of the nodes can read this sublist of group 0 through their own
  // backup.url.
  [[nodiscard]] Result<void> probe(const schema::BundleRecord& sublist);

  // Makes the group's current leader finish no compaction for this long, because that would delete
  // records that the backup has yet to copy. Zero ends the pause of `holder`.
  [[nodiscard]] Result<void> pause_compaction(GroupId group, std::uint32_t holder,
                                              Duration duration);

  // Requests the cluster's signature for the SHA-256 digest of a backup file
  // (ClusterKeys::sign_backup()).
  [[nodiscard]] Result<std::string> sign(const std::string& digest);

 private:
  struct Page {
    wire::ReadGroupReply reply;
    Payload payload;
  };
  [[nodiscard]] Result<Page> read_group(wire::Request request);
  struct StatePage {
    wire::ReadGroupReply reply;
    schema::GroupState part;
  };
  [[nodiscard]] Result<StatePage> read_state_page(GroupId group, const std::string& after_key);
  // Reads all pages of a group's state. Returns false if they are mutually inconsistent.
  [[nodiscard]] Result<bool> read_state(GroupId group, State& out);

  const SendRequest send_request_;
};

struct NamedStream {
  StreamId id;
  std::string name;
};
// Returns the stream that a pair of the cluster metadata describes, if it describes one.
[[nodiscard]] std::optional<NamedStream> stream_in(const schema::StatePair& pair);
// Removes these streams from a copy of the cluster metadata. Returns the names of those that it
// had.
std::vector<std::string> remove_streams(schema::GroupState& metadata,
                                        const std::set<StreamId>& ids);

}  // namespace lignum::net
