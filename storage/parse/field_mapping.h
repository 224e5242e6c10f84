#pragma once

// Determines which members of a third-party log record are its message, level and time. A member is
// one name and value of the record. Used when logs are ingested.
//
// The functions are pure. The members come from a JSON object or from a line of name=value pairs.
// The roughly twenty common names for each role are built in, and the caller can specify others.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "raft/base/time.h"
#include "storage/format/level.h"
#include "storage/parse/json_members.h"
#include "storage/parse/level_parser.h"

namespace lignum::storage {

enum class MemberRole : std::uint8_t { kMessage, kLevel, kTime, kNone };
// Returns the conventional role of a member with this name.
[[nodiscard]] MemberRole role_of(std::string_view name);
// If the name is a conventional one for the message, returns its rank. The lowest is preferred.
[[nodiscard]] std::optional<std::size_t> message_rank(std::string_view name);
// Returns FieldMapping::message for the default options, without parsing the level and the time.
[[nodiscard]] std::optional<std::size_t> map_message(std::span<const JsonMember> members);

struct FieldMappingOptions {
  // The names of the members that hold the message, level and time. They take precedence over the
  // conventional names.
  std::optional<std::string> message;
  std::optional<std::string> level;
  std::optional<std::string> time;
  // Which logger's numbering applies to numeric levels. Empty: inferred from the other members of
  // the record.
  std::optional<LevelScale> scale;
  // The current time, which supplies the year of dates that have none.
  WallTime now{};
};

// A member that should hold the level or the time, but could not be interpreted.
struct MappingWarning {
  enum class Kind : std::uint8_t {
    kLevel,
    kTime,
    // A numeric level whose scale is ambiguous.
    kScale,
  };
  Kind kind = Kind::kLevel;
  // The value as it is written.
  std::string written;
  friend bool operator==(const MappingWarning&, const MappingWarning&) = default;
};

struct FieldMapping {
  // The positions in `members` of the message, the level and the time, if they were found.
  std::optional<std::size_t> message;
  std::optional<std::size_t> level_member;
  std::optional<std::size_t> time_member;
  // The parsed values of the level and time members.
  std::optional<Level> level;
  std::optional<WallTime> time;
  // Why the level or the time is missing.
  std::optional<MappingWarning> mapping_warning;
};
[[nodiscard]] FieldMapping map_fields(std::span<const JsonMember> members,
                                      const FieldMappingOptions& options);

}  // namespace lignum::storage
