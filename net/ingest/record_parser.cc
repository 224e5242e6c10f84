#include "net/ingest/record_parser.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/client/producer/producer_batch.h"
#include "net/ingest/item_reader.h"
#include "net/ingest/record_json.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/parse/field_mapping.h"
#include "storage/parse/json_members.h"
#include "storage/parse/json_record.h"
#include "storage/parse/level_parser.h"
#include "storage/parse/line_parser.h"

namespace lignum::ingest {

namespace {

WallTime read_wall_clock() {
  return std::chrono::time_point_cast<Duration>(std::chrono::system_clock::now());
}

storage::FieldMappingOptions mapping_options(const InputOptions& options) {
  return {.message = options.message_field,
          .level = options.level_field,
          .time = options.time_field,
          .scale = options.scale,
          .now = read_wall_clock()};
}

// Rounds down, because event times have millisecond precision.
TimeMs whole_milliseconds(WallTime time) {
  return std::chrono::floor<std::chrono::milliseconds>(time.time_since_epoch()).count();
}

Error explain(const storage::MappingWarning& mapping_warning) {
  constexpr std::size_t kShown = 64;
  const std::string_view written = std::string_view(mapping_warning.written).substr(0, kShown);
  std::string text;
  switch (mapping_warning.kind) {
    case storage::MappingWarning::Kind::kLevel:
      text = fmt::format("{} is not the name of a level", written);
      break;
    case storage::MappingWarning::Kind::kTime:
      text = fmt::format("{} is not a time", written);
      break;
    case storage::MappingWarning::Kind::kScale:
      text = fmt::format(
          "numeric level {} is ambiguous; specify your logger's scale with --level-scale {}",
          written, storage::kScaleNames);
      break;
  }
  return {Errc::kInvalidArgument, text};
}

Result<ParsedRecord> parse_json(std::string_view item, const InputOptions& options) {
  TRY_ASSIGN(view, view_json_item(item, options));
  const storage::JsonRecord& read = view.parts;
  Record record = net::to_owned_record(view.record, 0);
  record.time = view.record.time;
  ParsedRecord parsed{.record = std::move(record), .warning = std::nullopt};
  if (read.mapping_warning) {
    const bool unknown_level_scale =
        read.mapping_warning->kind == storage::MappingWarning::Kind::kScale;
    (unknown_level_scale ? parsed.unknown_level_scale : parsed.warning) =
        explain(*read.mapping_warning);
  }
  return parsed;
}

Result<std::string_view> strip_priority(std::string_view item, Record& record) {
  const std::size_t end = item.find('>');
  constexpr unsigned kPriorityMax = 191;  // RFC 5424, 6.2.1
  if (item.starts_with('<') && end != std::string_view::npos) {
    unsigned priority = 0;
    const char* const last = item.data() + end;
    const auto [rest, error] = std::from_chars(item.data() + 1, last, priority);
    if (error == std::errc{} && rest == last && priority <= kPriorityMax) {
      record.level = storage::level_with_status(
          level_from_syslog(static_cast<std::uint8_t>(priority % 8)), item);
      record.fields.push_back({.name = "facility", .value = std::to_string(priority / 8)});
      return item.substr(end + 1);
    }
  }
  return fail(Errc::kInvalidArgument, "no syslog priority <0>..<191> at its start");
}

void apply_line_info(std::string_view line, const InputOptions& options, Record& record) {
  if (options.raw) return;
  const storage::LineInfo info = storage::parse_level_and_time(line, mapping_options(options));
  if (info.level) record.level = info.level;
  if (info.time) record.time = whole_milliseconds(*info.time);
}

// Key, level and fields that every record gets.
Record common_record(const InputOptions& options) {
  Record record;
  record.level = options.level;
  record.fields = options.fields;
  if (options.key) record.key = to_bytes(*options.key);
  return record;
}

}  // namespace

Result<JsonItemView> view_json_item(std::string_view item, const InputOptions& options) {
  const auto bytes = [](std::string_view text) { return std::as_bytes(std::span(text)); };
  TRY_ASSIGN(members, storage::checked_members(item, {.strict = options.strict}));
  storage::JsonRecord read = storage::to_json_record(members, mapping_options(options));
  if (read.mapping_warning && options.strict)
    return std::unexpected(explain(*read.mapping_warning));
  read.fields.reserve(read.fields.size() + options.fields.size());
  read.fields.insert(read.fields.begin(), options.fields.size(), {});
  std::ranges::transform(options.fields, read.fields.begin(), [](const Field& field) {
    return FieldView{.name = field.name, .value = field.value, .null_value = field.null_value};
  });
  BorrowedRecord record{.time = read.time.transform(whole_milliseconds),
                        .key = options.key.transform(bytes),
                        .value = bytes(read.message.value_or(item)),
                        .level = read.level ? read.level : options.level,
                        .fields = read.fields,
                        .origin = read.keep(read.origin.encode())};
  if (options.key_field) {
    const auto key = std::ranges::find(members, *options.key_field, &storage::JsonMember::name);
    if (key != members.end()) record.key = bytes(read.keep(key->text()));
  }
  return JsonItemView{.record = record, .parts = std::move(read)};
}

Result<ParsedRecord> parse_record(std::string_view item, const InputOptions& options) {
  if (options.format == InputFormat::kJson) return parse_json(item, options);
  Record record = common_record(options);
  if (options.format == InputFormat::kRecords) {
    TRY_ASSIGN(object, storage::parse_object(item, {.strict = true}));
    TRY(take_json_record(object, record));
    if (options.keep_shards) {
      TRY_ASSIGN(shard, shard_of_json_record(object));
      record.shard = shard;
    }
    return ParsedRecord{.record = std::move(record), .warning = std::nullopt};
  }
  apply_line_info(item, options, record);
  if (options.syslog) {
    TRY_ASSIGN(text, strip_priority(item, record));
    item = text;
  }
  record.value = to_bytes(item);
  return ParsedRecord{.record = std::move(record), .warning = std::nullopt};
}

Record unparsed_record(std::string_view item, const InputOptions& options, const Error& why) {
  Record record = common_record(options);
  apply_line_info(item, options, record);
  record.value = to_bytes(item);
  record.fields.push_back({.name = std::string(kParseErrorField), .value = why.message()});
  return record;
}

}  // namespace lignum::ingest
