#pragma once

// Converts the Kafka headers of a record into the fields that readers and queries see, and defines
// the reserved header names. A field is a name and a text value; every header is one, except those
// that hold the log level, the origin and the sub-millisecond part of the timestamp.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "raft/base/payload.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/format/record.h"

namespace lignum {

// The field in which `logctl follow` records its position in a file. It is internal: neither
// displayed nor included in full-text search.
inline constexpr std::string_view kPositionField = "file_position";

// The fields in which it stores the image of a container, and each label of a pod. A field hides
// what the line itself says under the same name, so these avoid names such as `image` and
// `version`.
inline constexpr std::string_view kImageField = "container_image";
inline constexpr std::string_view kPodLabelPrefix = "label.";

// The field that names the tenant of a record. Loki uses the same label.
inline constexpr std::string_view kTenantField = "__tenant_id__";

// The header that stores ReadRecord::event_nanos, the nanoseconds to add to the record's
// millisecond timestamp, in decimal digits.
inline constexpr std::string_view kNanosHeader = "__ns";

// A header whose name begins with this is ReadRecord::origin (record_origin.h). Its value is empty.
inline constexpr std::string_view kOriginPrefix = "__origin:";
// The origin of a record that was not parsed, and whose sender has stated its level.
inline constexpr std::string_view kStatedLevelOrigin = "__origin:s-";

[[nodiscard]] inline bool is_origin(const HeaderView& header) {
  return header.key.starts_with(kOriginPrefix) && header.value;
}

// Returns the value for ReadRecord::origin.
[[nodiscard]] inline std::string_view origin_of(const RecordView& record) {
  bool is_named = false;
  bool has_level = false;
  for (const HeaderView& header : record.headers) {
    if (is_origin(header)) return header.key;
    if (has_level || !header.level()) continue;
    has_level = true;
    is_named = header.value.value_or(Bytes()).size() > 2;
  }
  // Lignum writes levels as numbers, so a name was stated by a Kafka client.
  return is_named ? kStatedLevelOrigin : "";
}

// Returns the nanoseconds if this is a valid kNanosHeader.
[[nodiscard]] inline std::optional<std::uint32_t> nanos_in(const HeaderView& header) {
  constexpr std::size_t kDigitsMax = 6;
  if (header.key != kNanosHeader) return std::nullopt;
  const Bytes digits = header.value.value_or(Bytes());
  if (digits.empty() || digits.size() > kDigitsMax) return std::nullopt;
  std::uint32_t nanos = 0;
  for (const std::byte digit : digits) {
    if (digit < std::byte{'0'} || digit > std::byte{'9'}) return std::nullopt;
    nanos = nanos * 10 + (std::to_integer<std::uint32_t>(digit) - '0');
  }
  return nanos;
}

// Returns the value for ReadRecord::event_nanos.
[[nodiscard]] inline std::optional<std::uint32_t> event_nanos_of(const RecordView& record) {
  for (const HeaderView& header : record.headers) {
    if (const auto nanos = nanos_in(header)) return nanos;
  }
  return std::nullopt;
}

// Sets `fields` to the fields of a record, without level, nanoseconds and origin. A header "level"
// that is not the record's level becomes the field "level_", so that the name "level" always means
// the log level.
inline void list_fields(const RecordView& record, std::vector<FieldView>& fields) {
  fields.clear();
  bool has_level = false;
  for (const HeaderView& header : record.headers) {
    if (!has_level && header.level()) {
      has_level = true;
      continue;
    }
    if (nanos_in(header) || is_origin(header)) continue;
    const Bytes value = header.value.value_or(Bytes());
    // NOLINTNEXTLINE(bugprone-casting-through-void): bytes are read as the text they hold.
    const auto* text = static_cast<const char*>(static_cast<const void*>(value.data()));
    fields.push_back({.name = header.key == kLevelHeader ? "level_" : header.key,
                      .value = std::string_view(text, value.size()),
                      .null_value = !header.value});
  }
}

}  // namespace lignum
