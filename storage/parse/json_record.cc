#include "storage/parse/json_record.h"

#include <algorithm>
#include <charconv>
#include <cstddef>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

#include "storage/format/level.h"
#include "storage/parse/field_mapping.h"
#include "storage/parse/json_members.h"
#include "storage/parse/line_parser.h"

namespace lignum::storage {

namespace {

bool has(std::span<const JsonMember> members, std::string_view name) {
  return std::ranges::find(members, name, &JsonMember::name) != members.end();
}

// The bytes of a list such as [99,97,102,233]; nothing for other values.
std::optional<std::string> byte_list(std::string_view written) {
  if (!written.starts_with('[')) return std::nullopt;
  written = written.substr(1, written.size() - 2);
  std::string bytes;
  while (!written.empty()) {
    unsigned byte = 0;
    const std::size_t comma = std::min(written.find(','), written.size());
    std::string_view number = written.substr(0, comma);
    number.remove_prefix(std::min(number.find_first_not_of(' '), number.size()));
    const auto [rest, error] = std::from_chars(number.data(), number.data() + number.size(), byte);
    if (error != std::errc{} || byte > 0xFF) return std::nullopt;
    if (std::string_view(rest, number.data() + number.size()).find_first_not_of(' ') !=
        std::string_view::npos) {
      return std::nullopt;
    }
    bytes += static_cast<char>(byte);
    written.remove_prefix(std::min(comma + 1, written.size()));
  }
  return bytes;
}

class Reader {
 public:
  explicit Reader(std::span<const JsonMember> members)
      : members_(members),
        from_journald_(has(members, "__REALTIME_TIMESTAMP") || has(members, "__CURSOR") ||
                       has(members, "_BOOT_ID")) {}

  // journald writes bytes that are not UTF-8 as a list of numbers.
  [[nodiscard]] std::string value_of(const JsonMember& member) const {
    if (from_journald_ || member.name == "MESSAGE") {
      if (auto bytes = byte_list(member.written)) return *std::move(bytes);
    }
    return member.text();
  }

  [[nodiscard]] std::string message_of(const JsonMember& member) const {
    // OpenTelemetry: {"stringValue":"text"}.
    if (member.written.starts_with('{')) {
      const auto parts = json_members(member.written);
      if (parts.size() == 1 && parts.front().name == "stringValue") return parts.front().text();
    }
    std::string text = value_of(member);
    // Docker keeps the end of the line, which is CR LF if the container has a terminal.
    if (member.name == "log" && has(members_, "stream") && text.ends_with('\n')) {
      text.pop_back();
      if (text.ends_with('\r')) text.pop_back();
    }
    return text;
  }

 private:
  const std::span<const JsonMember> members_;
  const bool from_journald_;
};

}  // namespace

JsonRecord to_json_record(std::span<const JsonMember> members, const FieldMappingOptions& options) {
  const Reader reader(members);
  FieldMapping roles = map_fields(members, options);
  JsonRecord record{.level = roles.level,
                    .time = roles.time,
                    .fields = {},
                    .mapping_warning = std::move(roles.mapping_warning)};
  record.fields.reserve(members.size());
  for (std::size_t i = 0; i < members.size(); ++i) {
    const JsonMember& member = members[i];
    if (i == roles.message) {
      record.message = reader.message_of(member);
    } else if (i != roles.level_member && i != roles.time_member) {
      record.fields.push_back({.name = member.name == kLevelHeader ? "level_" : member.name,
                               .value = reader.value_of(member)});
    }
  }
  const bool unknown_level =
      record.mapping_warning && record.mapping_warning->kind != MappingWarning::Kind::kTime;
  if (!record.message || record.level || unknown_level) return record;
  const LineInfo info = parse_level_and_time(*record.message, options);
  record.level = info.level;
  if (!record.time) record.time = info.time;
  return record;
}

}  // namespace lignum::storage
