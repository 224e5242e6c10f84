#pragma once

// Reads the shards of a wide tail with one request per Raft group instead of one per shard
// (docs/design/0029-many-streams.md). A tail is a reader that merges several shards in order of
// append time, the timestamp that the leader gives each batch. One Raft group stores many shards. A
// tail is wide if it has many shards (TailReader::Options::narrow_shards_max).
//
// The closed time of a Raft group is the append time of its last applied entry; all later records
// of the group have later append times. A *watch* is a long-polling request that returns the closed
// time and the shards that have changed. A shard's *bound* is the append time up to which all its
// batches have been fetched; the merge cannot pass the bound of a shard that has no batch queued.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "net/client/tail/tail_merge.h"
#include "net/client/tail/tail_shard.h"
#include "net/proto/client.pb.h"
#include "net/wire/call.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"

namespace lignum::net {

// Divides the payload of a bulk reply, which must outlive this object, into consecutive parts.
class BulkPayload {
 public:
  explicit BulkPayload(const Payload& whole) : whole_(whole) {}

  // Return the next part. kProtocol if the payload is too short.
  [[nodiscard]] Result<Payload> take(std::size_t bytes);
  [[nodiscard]] Result<Payload> take(const wire::ReadReply& read);

 private:
  const Payload& whole_;
  std::size_t at_ = 0;
};

// The requests of a tail with too many shards to keep a read in flight for each one.
//
// Owned by TailReader. This class does no I/O: it appends requests to the caller's vector, and the
// caller sends them and passes the replies to on_reply(). Each group has at most three requests in
// flight. The *fetch* is a bulk read of the shards that may have records, earliest first. The
// *poll* is a watch that waits for changes. The *close* is a watch that also asks the group to
// advance its closed time, so that an idle group does not hold back the merge.
//
// If the tail follows new records, a shard that has caught up becomes *quiet*. It is then not
// fetched until a watch reports that it has changed, and the closed time of its group's last watch
// is its bound in the merge. If a node declines a shard in a fetch, for example because the shard
// has moved, its records were deleted or access is denied, that shard is read with a separate
// request.
class TailGroups {
 public:
  // A token is the 64-bit ID that matches a reply to its request. These upper 32 bits mark the
  // tokens of this class.
  static constexpr std::uint32_t kTokenBase = 0xFFFFFFFFU;

  struct Options {
    // Limit for the bytes of batches in memory. Above it only the group that blocks the merge is
    // fetched.
    std::size_t buffer_bytes_max = 0;
    // Keep waiting for new records after the existing ones, like `tail -f`.
    bool follow = false;
    // If set, the tail ends before this append time.
    std::optional<WallTime> until;
    // The delays between retries of a group's failed requests, and the seed of their jitter.
    Backoff::Options backoff;
    std::uint64_t seed = 0;
    // The nodes may count all shards of a request together.
    bool merge_counts = false;
  };

  // The effect of a reply on the tail as a whole.
  struct Outcome {
    // True if a shard has advanced.
    bool progress = false;
    // The group keeps failing, so its shards may have moved. The caller should look up the shards'
    // groups in the cluster metadata again.
    bool resolve = false;
    // The shards that have announced more shards of their streams, with what they have announced.
    std::vector<std::pair<std::uint32_t, TailShard::Added>> added{};
    // If set, the tail must end with this error.
    std::optional<Error> error;
  };

  // Both references must outlive this object. This object updates `merge` whenever it changes a
  // shard.
  TailGroups(TailShards& shards, TailMerge& merge, const Options& options);

  // Starts or restarts reading: drops all state and schedules every shard. `follow` replaces
  // Options::follow. Replies to earlier requests are ignored.
  void begin(bool follow);
  // Queues the shard for a fetch if it needs more records (TailShard::wants_read()). Call it after
  // every change of a shard.
  void schedule(TailShard& shard);
  // Schedules a shard that was added after begin().
  void add(TailShard& shard);
  // Called when the cluster metadata assigns the shard to `group`.
  void regroup(TailShard& shard, GroupId group);

  // Appends the fetches and polls that are due at `now` to `requests`.
  void turn(MonotonicTime now, std::vector<TailRequest>& requests);
  // Asks the groups with quiet shards to advance their closed time to `target`. Call after turn().
  void request_close(WallTime target, MonotonicTime now, std::vector<TailRequest>& requests);
  // Handles the reply to a request of this class, and adds any follow-up requests to `requests`.
  [[nodiscard]] Outcome on_reply(std::uint64_t token, const CallResult& result, MonotonicTime now,
                                 std::vector<TailRequest>& requests);
  // Returns when turn() must be called again even if no reply arrives; MonotonicTime::max() if
  // never.
  [[nodiscard]] MonotonicTime next_wakeup() const { return wakeup_; }

  // Returns the lowest bound of the quiet shards: all their unfetched batches have later append
  // times. Returns nullopt if no shard is quiet.
  [[nodiscard]] std::optional<WallTime> quiet_bound() const;
  // Returns the last error of each group that the tail needs and whose requests are being retried.
  [[nodiscard]] std::vector<Error> stalled() const;

  // The numbers of groups and shards that share the tail's memory.
  struct Shares {
    std::size_t groups = 0;
    std::size_t shards = 0;
  };
  // Sets the size limits of a bulk read, and whether its counts may be merged.
  void set_reply_options(const Shares& shares, wire::BulkRequest& request) const;
  // A *state* is the encoded counts of several shards. This queues the states of a reply, whose
  // results the caller has all taken from `parts`.
  [[nodiscard]] Result<void> add_states(const wire::BulkReply& reply, BulkPayload& parts);
  // The size of the queued states. take_state() requires that it is not 0.
  [[nodiscard]] std::size_t state_bytes() const { return state_bytes_; }
  [[nodiscard]] Payload take_state();

 private:
  // One of the three requests of a group.
  struct Channel {
    // Set while the request is in flight.
    std::optional<std::uint64_t> token;
    MonotonicTime sent{};
    MonotonicTime not_before{};
  };

  struct Group {
    GroupId id;
    Backoff backoff;
    // Shards that want a fetch, as (bound, TailShard::index()). Elements may be out of date.
    std::set<std::pair<WallTime, std::uint32_t>> pending = {};
    // The shards of the fetch in flight.
    std::vector<std::uint32_t> fetching = {};
    std::set<std::uint32_t> quiet = {};
    // Watches have reported every change after `origin` and up to `since`. `since` is nullopt
    // before the first fetch.
    WallTime origin{};
    std::optional<WallTime> since = {};
    // The shards that watches have named, each with the closed time of the last such watch. An
    // older fetch does not show that the shard has caught up.
    std::map<std::uint32_t, WallTime> changed = {};
    // The checksum of the authenticated user's access rules, from the last reply.
    std::uint32_t access_version = 0;
    Channel fetch = {};
    Channel poll = {};
    Channel close = {};
    std::optional<Error> stalled = {};
    int failures = 0;
  };

  [[nodiscard]] Group& group_of(const TailShard& shard);
  // Updates the merge and schedules the shard.
  void refresh(TailShard& shard);
  // True if the channel is free and its backoff has ended. Otherwise schedules a wakeup.
  [[nodiscard]] bool is_due(const Channel& channel, MonotonicTime now);
  // Returns a request without a body, and marks the channel as in flight.
  [[nodiscard]] TailRequest start(const Group& group, Channel& channel, MonotonicTime now);
  // Removes pending entries that are out of date from the front. Null if none is left.
  [[nodiscard]] TailShard* first_pending(Group& group);
  [[nodiscard]] bool may_fetch(const TailShard& first) const;
  void send_fetch(Group& group, MonotonicTime now, std::vector<TailRequest>& requests);
  [[nodiscard]] TailRequest watch(Group& group, Channel& channel, MonotonicTime now);

  [[nodiscard]] Outcome on_fetch(Group& group, const CallResult& result, MonotonicTime now,
                                 std::vector<TailRequest>& requests);
  [[nodiscard]] Outcome on_results(Group& group, const CallResult& result, MonotonicTime now,
                                   std::vector<TailRequest>& requests);
  [[nodiscard]] Outcome on_watch(Group& group, Channel& channel, const CallResult& result,
                                 MonotonicTime now);
  // Handles a transient error.
  [[nodiscard]] static Outcome pause(Group& group, Channel& channel, const CallResult& result,
                                     MonotonicTime now);
  // The shard had no unfetched records at the closed time `closed`.
  void on_caught_up(Group& group, TailShard& shard, WallTime closed);
  // Ends the quiet state of a shard, so that it is fetched again.
  void wake(Group& group, TailShard& shard);
  void wake_all(Group& group);
  // Wakes all quiet shards, and lets the watches continue from `closed`.
  void reset(Group& group, WallTime closed, std::uint32_t access_version);
  [[nodiscard]] bool has_passed_until(const Group& group) const;

  TailShards& shards_;
  TailMerge& merge_;
  Options options_;
  // The stream IDs that watches ask about, as returned by covering_ranges().
  std::vector<std::uint64_t> stream_ranges_;
  std::map<GroupId, Group> groups_;
  std::map<std::uint64_t, GroupId> in_flight_;
  // Shards that are backing off, as (retry time, TailShard::index()).
  std::set<std::pair<MonotonicTime, std::uint32_t>> paused_;
  std::deque<Payload> states_;
  std::size_t state_bytes_ = 0;
  std::uint32_t next_token_ = 0;
  MonotonicTime wakeup_ = MonotonicTime::max();
};

// Covers `ids` with at most `ranges_max` ranges, by closing the smallest gaps between them. Returns
// the first id and the id after the last of each range, in ascending order. `ranges_max` > 0.
[[nodiscard]] std::vector<std::uint64_t> covering_ranges(std::vector<std::uint64_t> ids,
                                                         std::size_t ranges_max);

}  // namespace lignum::net
