#pragma once

// Limits and validation for the names and settings of streams, used wherever a request names,
// creates or changes a stream.

#include <cstddef>
#include <cstdint>
#include <string_view>

#include "raft/base/error.h"

namespace lignum::server {

// Stream names follow Kafka's rules for topics, and new ones must not begin with '-'.

inline constexpr std::size_t kStreamNameBytesMax = 249;
inline constexpr std::uint32_t kShardsPerStreamMax = 1024;
// Maximum number of streams in a cluster.
inline constexpr std::size_t kStreamsMax = 50'000;

// The internal stream whose shards keep the consumer groups. It holds no records.
inline constexpr std::string_view kConsumersStream = "__consumer_offsets";
// The internal streams with the history of alerts and with the audit log. Each has one shard.
inline constexpr std::string_view kAlertsStream = "__alerts";
inline constexpr std::string_view kAuditStream = "__audit";
// Reserved for future internal streams. Kafka tools create other topics that begin with "__".
inline constexpr std::string_view kReservedStreamPrefix = "__lignum";

// These apply the rules for stream names to the name of a user or a consumer group;
// check_new_name() also rejects a leading '-'. `what` names the kind of object in the error
// message.
[[nodiscard]] Result<void> check_name(std::string_view what, std::string_view name);
[[nodiscard]] Result<void> check_new_name(std::string_view what, std::string_view name);

// Valid: [A-Za-z0-9._-]{1,249}, but not "." or "..". Otherwise kInvalidArgument. The message does
// not repeat bytes that a terminal could interpret as commands.
[[nodiscard]] Result<void> check_stream_name(std::string_view name);

// True for the three internal streams above.
[[nodiscard]] bool is_internal_stream(std::string_view name);

// Validates the name of a new user stream. In addition to check_stream_name(), the name must not
// begin with '-', which command lines parse as a flag, or with kReservedStreamPrefix, and must not
// be that of an internal stream.
[[nodiscard]] Result<void> check_new_stream_name(std::string_view name);

// Valid: 1 .. kShardsPerStreamMax.
[[nodiscard]] Result<void> check_shard_count(std::uint32_t shards);

// Valid: -1 (no limit) and 0 or more. `field` names the setting in the message.
[[nodiscard]] Result<void> check_retention(std::string_view field, std::int64_t value);

}  // namespace lignum::server
