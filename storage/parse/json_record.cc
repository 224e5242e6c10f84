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

#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/format/record_fields.h"
#include "storage/parse/field_mapping.h"
#include "storage/parse/json_members.h"
#include "storage/parse/line_parser.h"
#include "storage/text/encoding.h"

namespace lignum::storage {

namespace {

bool has(std::span<const JsonMember> members, std::string_view name) {
  return std::ranges::find(members, name, &JsonMember::name) != members.end();
}

class Reader {
 public:
  // `record` keeps the texts that have to be decoded.
  Reader(std::span<const JsonMember> members, JsonRecord& record)
      : members_(members), record_(record) {}

  [[nodiscard]] std::string_view name_of(const JsonMember& member) {
    if (member.name == kLevelHeader) return "level_";
    if (member.name.starts_with(kOriginPrefix))
      return record_.keep("extracted_" + std::string(member.name));
    return member.unescaped_name ? record_.keep(*member.unescaped_name) : member.name;
  }

  [[nodiscard]] std::string_view value_of(const JsonMember& member) {
    const std::string_view written = member.written;
    if (member.is_text()) {
      return member.may_have_escapes ? record_.keep(member.text())
                                     : written.substr(1, written.size() - 2);
    }
    // journald writes bytes that are not UTF-8 as a list of numbers.
    if (written.starts_with('[') && (member.name == "MESSAGE" || is_from_journald())) {
      if (auto bytes = byte_list(written)) return record_.keep(*std::move(bytes));
    }
    return written;
  }

  [[nodiscard]] std::string_view message_of(const JsonMember& member) {
    // OpenTelemetry: {"stringValue":"text"}.
    if (member.written.starts_with('{')) {
      const auto parts = json_members(member.written);
      if (parts.size() == 1 && parts.front().name == "stringValue")
        return record_.keep(parts.front().text());
    }
    std::string_view text = value_of(member);
    // Docker keeps the end of the line, which is CR LF if the container has a terminal.
    if (member.name == "log" && has(members_, "stream") && text.ends_with('\n')) {
      text.remove_suffix(1);
      if (text.ends_with('\r')) text.remove_suffix(1);
    }
    return text;
  }

 private:
  [[nodiscard]] bool is_from_journald() {
    if (!from_journald_) {
      from_journald_ = has(members_, "__REALTIME_TIMESTAMP") || has(members_, "__CURSOR") ||
                       has(members_, "_BOOT_ID");
    }
    return *from_journald_;
  }

  const std::span<const JsonMember> members_;
  JsonRecord& record_;
  std::optional<bool> from_journald_;
};

}  // namespace

std::optional<std::string> byte_list(std::string_view written) {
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

JsonRecord to_json_record(std::span<const JsonMember> members, const FieldMappingOptions& options) {
  FieldMapping roles = map_fields(members, options);
  JsonRecord record{.level = roles.level,
                    .time = roles.time,
                    .fields = {},
                    .mapping_warning = std::move(roles.mapping_warning)};
  Reader reader(members, record);
  record.fields.reserve(members.size());
  for (std::size_t i = 0; i < members.size(); ++i) {
    const JsonMember& member = members[i];
    if (i == roles.message) {
      record.message = reader.message_of(member);
      record.origin.message = reader.name_of(member);
    } else if (i == roles.time_member) {
      record.origin.time = reader.name_of(member);
    } else if (i == roles.level_member) {
      record.origin.level = member.name == kLevelHeader ? kLevelHeader : reader.name_of(member);
      record.origin.level_text = reader.value_of(member);
    } else {
      FieldView& field = record.fields.emplace_back();
      field.name = reader.name_of(member);
      field.value = reader.value_of(member);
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

std::optional<MessageMember> message_member(std::string_view line) {
  if (!line.starts_with('{')) return std::nullopt;
  const auto members = checked_members(line);
  const std::optional<std::size_t> index = members ? map_message(*members) : std::nullopt;
  if (!index) return std::nullopt;
  const JsonMember& member = (*members)[*index];
  JsonRecord texts;
  // Search indexes lack the words that journald spells as a list of bytes, so that stays a list.
  const std::string_view text =
      member.written.starts_with('[') ? member.written : Reader(*members, texts).message_of(member);
  return MessageMember{
      .name = std::string(member.name), .written = member.written, .text = std::string(text)};
}

std::string with_message(std::string_view line, std::string_view message) {
  const std::optional<MessageMember> member = message_member(line);
  if (!member) return std::string(message);
  std::string result(line.begin(), member->written.begin());
  append_json(message, result);
  result.append(member->written.end(), line.end());
  return result;
}

}  // namespace lignum::storage
