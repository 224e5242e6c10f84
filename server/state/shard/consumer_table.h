#pragma once

// The replicated state of consumer groups: committed offsets and members.
//
// As with Kafka's __consumer_offsets, each consumer group belongs to one shard of an internal
// stream (kConsumersStream), its home shard. Streams and shards are Kafka's topics and partitions.
// The Raft group that stores the home shard (a data group) holds the consumer group in its state
// machine.

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/node/state_store.h"

namespace lignum::schema {
class ConsumerCommand;
}  // namespace lignum::schema

namespace lignum::server {

// The number of shards of kConsumersStream.
inline constexpr std::uint32_t kConsumersShards = 16;

// A consumer group, and the shard that stores it.
struct ConsumerKey {
  ShardKey home;
  std::string name;
  friend auto operator<=>(const ConsumerKey&, const ConsumerKey&) = default;
};

// How far a consumer group has read one shard.
struct Committed {
  // The next offset to read. Clients may store any number.
  std::int64_t offset = 0;
  // Opaque metadata of the client.
  std::string text{};
  // The leader epoch of the last record read, as the client has sent it (KIP-320). -1: none.
  std::int32_t leader_epoch = -1;
  friend bool operator==(const Committed&, const Committed&) = default;
};
using CommittedOffsets = std::map<ShardKey, Committed>;

// The stored state of a consumer group.
struct StoredConsumers {
  // The committed offset of each consumed shard. The key contains the stream's ID, not its name, so
  // a new stream with an old name has no offsets.
  CommittedOffsets offsets;
  // An encoded schema::ConsumerMembers, as of the last rebalance. Empty if the consumer group has
  // never had members.
  std::string members;
  // When the leader accepted the last offset commit or rebalance.
  WallTime active{};
  // The approximate size of `offsets`.
  std::size_t offset_bytes = 0;
  // The name of the first user account that stored offsets or members for this consumer group.
  // Empty in a cluster without users.
  std::string creator{};
  friend bool operator==(const StoredConsumers&, const StoredConsumers&) = default;
};

// The encode functions return the payload of a Raft entry (ConsumerCommand in
// net/proto/commands.proto), which takes effect in ConsumerTable::apply(). The first two store
// committed offsets, and replace StoredConsumers::members. `user` becomes the creator of a consumer
// group that has none. `shard_bytes_max` is the memory limit for all consumer groups of the home
// shard; 0 means ConsumerTable::kShardBytesMax.
[[nodiscard]] Payload encode_commit_offsets(const ConsumerKey& key, const CommittedOffsets& offsets,
                                            const std::string& user = {},
                                            std::size_t shard_bytes_max = 0);
[[nodiscard]] Payload encode_set_members(const ConsumerKey& key, const std::string& members,
                                         const std::string& user = {},
                                         std::size_t shard_bytes_max = 0);
// Deletes a consumer group; with `idle_since`, only if it has not been active since that time.
[[nodiscard]] Payload encode_forget_consumers(const ConsumerKey& key,
                                              std::optional<WallTime> idle_since);
// Deletes the consumer group's offsets for these streams.
[[nodiscard]] Payload encode_forget_streams(const ConsumerKey& key,
                                            const std::set<StreamId>& streams);
// Deletes the consumer group's offsets for these shards. `shards` must not be empty.
[[nodiscard]] Payload encode_forget_shards(const ConsumerKey& key,
                                           const std::set<ShardKey>& shards);

// The consumer groups whose home shards one data group stores: a part of its replicated state.
//
// Owned by ShardState, the data group's state machine. Offsets are state, not records, so nothing
// has to be compacted and a new leader has nothing to load. A command that would exceed a limit has
// no effect, on all replicas.
//
// Each consumer group is saved as one key-value pair. The key is 't', the stream (u64) and number
// (u32) of the home shard, and the name; the value is a ConsumersRecord. These keys sort after
// those of the shards.
class ConsumerTable {
 public:
  // Size limit for the offsets of one consumer group, and separately for its members, so that its
  // key-value pair fits into a snapshot file and a message.
  static constexpr std::size_t kPartBytesMax = std::size_t{4} << 20;
  // Default memory limit for all consumer groups of one home shard. The leader puts its own limit
  // into each command, so all replicas agree. The consumer groups of one creator may grow only
  // while they use no more of this limit than remains free, so that one user cannot take all of it
  // (see net/wire/resource_budget.h).
  static constexpr std::size_t kShardBytesMax = std::size_t{16} << 20;
  // The accounted size of an offset, excluding its metadata.
  static constexpr std::size_t kOffsetBytes = 48;
  // The memory that an offset takes in addition to kOffsetBytes. This overhead does not count
  // against kPartBytesMax.
  static constexpr std::size_t kOffsetOverheadBytes = 64;

  using Groups = std::map<ConsumerKey, StoredConsumers>;

  // Applies a committed command. `append_time` is when the leader accepted the command's entry.
  void apply(const schema::ConsumerCommand& command, WallTime append_time);
  // False if the last apply() had no effect because its command would have exceeded a limit.
  [[nodiscard]] bool last_fitted() const { return last_fitted_; }
  // Deletes all consumer groups whose home shard is `home`, when that shard is deleted.
  void drop(ShardKey home);

  // Returns null if the consumer group is not stored. The pointer is valid until the table changes.
  [[nodiscard]] const StoredConsumers* find(const ConsumerKey& key) const;
  [[nodiscard]] const Groups& groups() const { return groups_; }
  // The approximate memory of all consumer groups, in bytes.
  [[nodiscard]] std::size_t bytes() const;

  // These save and load the table as the key-value pairs described above. take_changes() appends
  // the pairs that changed since its last call, and for_each() visits all pairs. restore() loads
  // one pair and returns the consumer group that it has added.
  void take_changes(std::vector<storage::StateWrite>& writes);
  void for_each(const CopyableFunction<void(std::string_view, std::string_view)>& visit) const;
  [[nodiscard]] Result<const Groups::value_type*> restore(std::string_view key,
                                                          std::string_view value);

  // Returns the home shard in the key of a saved pair, or nullopt if the key is not of this table.
  [[nodiscard]] static std::optional<ShardKey> home_of(std::string_view key);
  // Returns the value of a saved pair with the members removed, or nullopt if the value has no
  // offsets or cannot be parsed.
  [[nodiscard]] static std::optional<std::string> without_members(std::string_view value);

 private:
  // Both return false, and change nothing, if the result would grow by more than `space` bytes.
  [[nodiscard]] static bool commit(const schema::ConsumerCommand& command, std::size_t space,
                                   StoredConsumers& stored);
  [[nodiscard]] static bool set_members(const std::string& members, std::size_t space,
                                        StoredConsumers& stored);

  // Returns by how many bytes a consumer group may grow. It must currently be excluded from the
  // totals (uncount()).
  [[nodiscard]] std::size_t growth_limit(const ConsumerKey& key, const StoredConsumers& stored,
                                         std::size_t shard_bytes_max) const;
  // Add a consumer group to the sizes below, and remove it.
  void count(const ConsumerKey& key, const StoredConsumers& stored);
  void uncount(const ConsumerKey& key, const StoredConsumers& stored);

  Groups groups_;
  // The sizes of the consumer groups in each shard.
  std::map<ShardKey, std::size_t> bytes_;
  // bytes_ by shard and creator. Has no zero entries.
  std::map<std::pair<ShardKey, std::string>, std::size_t> creator_bytes_;
  std::set<ConsumerKey> changed_;
  bool last_fitted_ = true;
};

}  // namespace lignum::server
