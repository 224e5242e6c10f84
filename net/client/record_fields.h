#pragma once

#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "raft/base/payload.h"
#include "storage/format/level.h"
#include "storage/format/record.h"

namespace lignum::net {

// The place in a file that `logctl follow` notes for itself. Nobody looks for it: it is neither
// shown nor searched for words.
inline constexpr std::string_view kPositionField = "file_position";

// Sets `fields` to the fields of a record, without the level. A missing value becomes empty. A
// header "level" that is not the record's level becomes the field "level_", as in all other input.
inline void list_fields(const RecordView& record, std::vector<FieldView>& fields) {
  fields.clear();
  bool has_level = false;
  for (const HeaderView& header : record.headers) {
    if (!has_level && header.level()) {
      has_level = true;
      continue;
    }
    const Bytes value = header.value.value_or(Bytes());
    // NOLINTNEXTLINE(bugprone-casting-through-void): bytes are read as the text they hold.
    const auto* text = static_cast<const char*>(static_cast<const void*>(value.data()));
    fields.push_back({.name = header.key == kLevelHeader ? "level_" : header.key,
                      .value = std::string_view(text, value.size())});
  }
}

}  // namespace lignum::net
