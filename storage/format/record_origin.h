#pragma once

// What a record remembers about its input: whether the sender stated its level, and which members
// of a parsed line became its message, time and level. See docs/design/0025-logql.md.

#include <string>
#include <string_view>

#include "storage/format/record_fields.h"

namespace lignum {

// The decoded form of ReadRecord::origin (docs/internals/log_format.md). It does not own its texts.
struct RecordOrigin {
  static constexpr char kJson = 'j';
  static constexpr char kLogfmt = 'l';

  bool is_level_stated = false;
  // One of the constants above if the members of the line have become fields.
  char format = '-';
  // The names of the members that have not become fields, or empty.
  std::string_view message = {};
  std::string_view time = {};
  std::string_view level = {};
  // The value of the member `level`, such as "WARNING" or "50".
  std::string_view level_text = {};

  // Accepts any text, because a Kafka client can write the header.
  [[nodiscard]] static RecordOrigin decode(std::string_view text) {
    if (text.size() < kStatedLevelOrigin.size()) return {};
    RecordOrigin origin{.is_level_stated = text[kOriginPrefix.size()] == 's',
                        .format = text[kOriginPrefix.size() + 1]};
    text.remove_prefix(kStatedLevelOrigin.size());
    for (auto* part : {&origin.message, &origin.time, &origin.level, &origin.level_text}) {
      if (text.empty()) break;
      *part = text.substr(1, text.find(',', 1) - 1);
      text.remove_prefix(part->size() + 1);
    }
    return origin;
  }

  // Omits a text that has a comma or more than 32 bytes.
  [[nodiscard]] std::string encode() const {
    std::string text;
    text.reserve(64);
    text.append(kOriginPrefix).append({is_level_stated ? 's' : '-', format});
    for (const std::string_view part : {message, time, level, level_text})
      text.append(",").append(part.size() > 32 || part.contains(',') ? "" : part);
    return text;
  }
};

}  // namespace lignum
