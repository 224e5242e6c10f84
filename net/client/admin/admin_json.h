#pragma once

// Streams, users, consumer groups and resource pools as JSON, for `logctl` and the HTTP API.
// docs/reference/logctl.md explains the members that are not obvious.

#include <boost/json/array.hpp>
#include <boost/json/object.hpp>
#include <boost/json/string.hpp>
#include <boost/json/value.hpp>
#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>

#include "net/client/admin/admin_types.h"
#include "net/client/client.h"
#include "net/routing/stream_route.h"
#include "raft/base/error.h"
#include "raft/base/types.h"

namespace lignum {

// Describes a stream without its shards.
[[nodiscard]] boost::json::object json_stream(const StreamDescription& stream);
// Adds the totals over the shards of a stream that Client::measure_streams() has measured. Adds
// nothing if a shard is unavailable.
void add_stream_counters(const StreamDescription& stream, boost::json::object& out);
// Sums the figures of the available shards, and keeps the earliest time.
[[nodiscard]] StreamDescription::Tier tier_totals(const StreamDescription& stream);
// A shard as describe_stream() returns it.
[[nodiscard]] boost::json::object json_shard(const StreamDescription::Shard& shard);

// Adds a member for each setting that is given, except for topic settings. No limit is null.
void add_setting_members(const net::StreamSettings& settings, boost::json::object& out);
// Applies one member of a JSON object of settings, which can have the members above, their text
// forms and `compact`. `text` is the value without quotes, or nothing for null, which removes a
// limit. Fails with kInvalidArgument.
[[nodiscard]] Result<void> read_stream_setting(std::string_view name,
                                               const std::optional<std::string>& text,
                                               net::StreamSettings& settings);

// The lag of a consumer group over a set of shards.
struct ConsumerLag {
  // The total lag in records, and the largest lag in time.
  std::uint64_t records = 0;
  std::chrono::milliseconds time{0};
  // At least one shard has a committed offset.
  bool committed = false;
  // A shard has records but no offset, so the real lag may be larger.
  bool partial = false;
  bool unavailable = false;

  [[nodiscard]] bool known() const { return committed && !unavailable; }
};

[[nodiscard]] ConsumerLag lag_of(std::span<const ConsumerGroup::Shard> shards);
// Returns the names of the streams that the consumer group reads.
[[nodiscard]] std::set<std::string> streams_of(const ConsumerGroup& group);
// Returns the consumer group's offsets in one stream. Shards without a commit are omitted.
[[nodiscard]] std::map<ShardNumber, Offset> committed_offsets_of(const ConsumerGroup& group,
                                                                 const std::string& stream);

// Returns the text as a JSON string. Text that is not UTF-8 is escaped.
[[nodiscard]] boost::json::string json_text(const std::string& text);
// Describes a consumer group for a list.
[[nodiscard]] boost::json::object json_consumer_summary(const ConsumerGroup& group);
// Describes a consumer group with its members and shards.
[[nodiscard]] boost::json::object json_consumer_details(const ConsumerGroup& group);
// Describes the result of a seek in `stream`, with one object for each of the new `offsets`.
// `before` is the consumer group before the seek, and is empty if it did not exist.
[[nodiscard]] boost::json::array json_seek_offsets(const ConsumerGroup& before,
                                                   const std::string& stream,
                                                   std::span<const ConsumerOffset> offsets);

// Describes a resource pool without its accounts, which not every user may see.
[[nodiscard]] boost::json::object json_pool(const NodePoolStat& pool);

[[nodiscard]] boost::json::object json_user(const User& user);
[[nodiscard]] boost::json::object json_role(const User& role);

// Applies one member of a JSON object of settings; null removes a quota. Fails with
// kInvalidArgument. The nodes check the permissions, names and matches.
[[nodiscard]] Result<void> read_user_member(std::string_view name, const boost::json::value& value,
                                            User& user);
[[nodiscard]] Result<void> read_role_member(std::string_view name, const boost::json::value& value,
                                            User& role);

// Returns a string without its quotes, any other value as JSON, and nothing for null.
[[nodiscard]] std::optional<std::string> unquoted_json(const boost::json::value& value);

}  // namespace lignum
