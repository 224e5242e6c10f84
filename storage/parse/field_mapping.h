#pragma once

// Finds out which members of a record from another program are its message, level and time.
//
// Pure. The members come from a JSON object or from a line of name=value pairs. Loggers use some
// twenty names for each; all of them are known here, and the caller can name others.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "raft/base/types.h"
#include "storage/format/level.h"
#include "storage/parse/json_members.h"
#include "storage/parse/level_parser.h"

namespace lignum::storage {

enum class MemberRole : std::uint8_t { kMessage, kLevel, kTime, kNone };
// What a member of this name usually is.
[[nodiscard]] MemberRole role_of(std::string_view name);

struct FieldMappingOptions {
  // Looked for before the usual names.
  std::optional<std::string> message;
  std::optional<std::string> level;
  std::optional<std::string> time;
  // Of levels that are numbers. None: what the other members of the record show.
  std::optional<LevelScale> scale;
  // Completes dates without a year.
  TimeUs now = 0;
};

// A member that should be the level or the time, but is neither.
struct MappingWarning {
  enum class Kind : std::uint8_t {
    kLevel,
    kTime,
    // A number that means another level to each logger.
    kScale,
  };
  Kind kind = Kind::kLevel;
  // The value as it is written.
  std::string written;
  friend bool operator==(const MappingWarning&, const MappingWarning&) = default;
};

struct FieldMapping {
  // Indexes of members.
  std::optional<std::size_t> message;
  std::optional<std::size_t> level_member;
  std::optional<std::size_t> time_member;
  std::optional<Level> level;
  std::optional<TimeUs> time;
  // Why the level or the time is missing.
  std::optional<MappingWarning> mapping_warning;
};
[[nodiscard]] FieldMapping map_fields(std::span<const JsonMember> members,
                                      const FieldMappingOptions& options);

}  // namespace lignum::storage
