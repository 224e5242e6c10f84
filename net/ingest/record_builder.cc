#include "net/ingest/record_builder.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <expected>
#include <iterator>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/ingest/item_reader.h"
#include "net/ingest/record_parser.h"
#include "net/ingest/rule_runner.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "storage/format/record_batch.h"
#include "storage/format/record_fields.h"
#include "storage/query/exact_matching.h"
#include "storage/query/mask.h"
#include "storage/text/utf8.h"

namespace lignum::ingest {

namespace {

// Upper bounds on the encoding overhead per record (numbers and level) and per field (lengths).
constexpr std::size_t kFrameBytes = 64;
constexpr std::size_t kFieldFrameBytes = 10;
// Fields that mark a part.
constexpr std::size_t kPartFieldCount = 4;
constexpr std::size_t kPartFieldBytes = 256;
// A part holds at least this much of the value; otherwise the record is stored as text.
constexpr std::size_t kValueBytesMin = kRecordBytesMax / 4;

std::size_t bytes_beside_value(const Record& record) {
  std::size_t bytes = kFrameBytes + (record.key ? record.key->size() : 0);
  for (const Field& field : record.fields) {
    bytes += kFieldFrameBytes + field.name.size() + field.value.size();
  }
  return bytes;
}

bool fits(const Record& record) {
  return bytes_beside_value(record) + record.value.size() <= kRecordBytesMax;
}

}  // namespace

std::size_t RecordSplitter::stored_bytes(const Record& record) {
  std::size_t beside = bytes_beside_value(record);
  if (beside + record.value.size() > kRecordBytesMax && check(record)) {
    beside += kPartFieldBytes;
    // A part may end up to three bytes early, at the boundary of a character.
    beside *= record.value.size() / (kRecordBytesMax - beside - 3) + 1;
  }
  return beside + record.value.size();
}

Result<void> RecordSplitter::check(const Record& record, Options options) {
  // The level occupies one more header.
  constexpr std::size_t kFieldsMax = kRecordHeadersMax - kPartFieldCount - 1;
  if (record.fields.size() > kFieldsMax) {
    return fail(Errc::kInvalidArgument,
                fmt::format("{} fields are more than {}", record.fields.size(), kFieldsMax));
  }
  if ((options.continues || !fits(record)) &&
      bytes_beside_value(record) + kPartFieldBytes + kValueBytesMin > kRecordBytesMax) {
    return fail(Errc::kTooLarge,
                fmt::format("{} bytes of key and fields are too many", bytes_beside_value(record)));
  }
  return {};
}

std::vector<Record> RecordSplitter::cut(Record record, Options options) {
  std::vector<Record> parts;
  if (parts_ == 0 && !options.continues && fits(record)) {
    parts.push_back(std::move(record));
    return parts;
  }
  if (parts_ == 0) ++records_;
  const std::size_t beside = bytes_beside_value(record) + kPartFieldBytes;
  CHECK(beside < kRecordBytesMax);
  const std::size_t space = kRecordBytesMax - beside;
  const std::vector<std::byte> value = std::exchange(record.value, {});
  std::span<const std::byte> left = value;
  do {
    const std::string_view text = as_text(left);
    const std::size_t bytes = utf8_boundary(text, space);
    const bool last = bytes == left.size() && !options.continues;
    Record part = record;
    part.value.assign(left.begin(), left.begin() + static_cast<std::ptrdiff_t>(bytes));
    part.fields.push_back({.name = "partial_message", .value = "true"});
    part.fields.push_back({.name = "partial_id", .value = fmt::format("{}-{}", name_, records_)});
    part.fields.push_back({.name = "partial_ordinal", .value = std::to_string(++parts_)});
    part.fields.push_back({.name = "partial_last", .value = last ? "true" : "false"});
    parts.push_back(std::move(part));
    left = left.subspan(bytes);
  } while (!left.empty());
  if (!options.continues) parts_ = 0;
  return parts;
}

std::string_view ItemMasker::text_of(const Item& item) {
  if (!options_.mask) return item.text;
  const query::Mask& mask = *options_.mask;
  const bool is_continuation = std::exchange(in_fragments_, item.continues);
  if (item.continues || is_continuation) {
    masked_ = fragments_.add(mask, item.text, {.continues = item.continues});
  } else if (options_.format == InputFormat::kJson || options_.format == InputFormat::kRecords) {
    masked_ = mask.json(item.text);
  } else {
    // The priority is not part of the message.
    const std::size_t end = item.text.find_first_not_of("0123456789", 1);
    const bool has_priority =
        options_.syslog && item.text.starts_with('<') && end <= 4 && item.text[end] == '>';
    masked_ = item.text.substr(0, has_priority ? end + 1 : 0);
    masked_ += mask.text(item.text.substr(masked_.size()));
  }
  return masked_;
}

RecordBuilder::RecordBuilder(const InputOptions& options, std::string name)
    : options_(options), text_options_(options), masker_(options), parts_(std::move(name)) {
  CHECK(options.rules == nullptr || !is_strict(options));
  if (options.format == InputFormat::kJson) text_options_.format = InputFormat::kLines;
}

void RecordBuilder::add_source(const Item& item, Record& record) const {
  const auto add = [&](std::string_view name, std::string_view value) {
    if (std::ranges::find(options_.fields, name, &Field::name) != options_.fields.end()) return;
    if (name == query::kServiceNameField) name = query::guessed_service_field(item.text);
    record.fields.push_back({.name = std::string(name), .value = std::string(value)});
  };
  if (const auto& prefix = item.container) {
    // Prefer the runtime's timestamp, because the one in the text is often in another time zone.
    if (!options_.time_field || !record.time) record.time = to_millis(prefix->time);
    add("stream", prefix->from_stderr ? "stderr" : "stdout");
    if (!prefix->attributes.empty())
      add("attrs", options_.mask ? options_.mask->json(prefix->attributes) : prefix->attributes);
  }
  const auto before = std::ssize(record.fields);
  for (const Field& field : item.source_fields) add(field.name, field.value);
  if (options_.format != InputFormat::kJson) return;
  // If two fields have the same name or label, the first takes precedence. The line's own fields
  // therefore come last, or it could claim to be from another workload. The alias stays behind
  // them, because it holds a guess that the line's own service_name should override.
  const auto is_own = [this](const Field& field) {
    return std::ranges::count(options_.fields, field.name, &Field::name) == 0;
  };
  const auto added = record.fields.begin() + before;
  auto own = std::find_if(record.fields.begin(), added, is_own);
  for (auto field = added; field != record.fields.end(); ++field) {
    if (field->name != query::kServiceNameAlias) std::rotate(own++, field, field + 1);
  }
}

Result<ParsedRecord> RecordBuilder::parse(const Item& item) const {
  const bool is_text = item.container && !item.text.starts_with('{');
  TRY_ASSIGN(parsed, parse_record(item.text, is_text ? text_options_ : options_));
  add_source(item, parsed.record);
  return parsed;
}

Result<ParsedRecord> RecordBuilder::parse_fitting(const Item& item) const {
  const bool plain = options_.format != InputFormat::kJson && !options_.syslog;
  if (!plain && (item.continues || in_fragments_)) {
    return fail(Errc::kTooLarge,
                fmt::format("it is longer than {} bytes", ItemReader::kItemBytesMax));
  }
  TRY_ASSIGN(parsed, parse(item));
  TRY(RecordSplitter::check(parsed.record));
  return parsed;
}

void RecordBuilder::complete(Record& record, const LineTimeHint& age) {
  if (in_fragments_) {
    record.level = level_;
    record.time = time_;
  }
  if (!record.time && options_.from_file) {
    if (!age.is_new || age.follows) record.time = time_;
    if (!record.time && !age.is_new) record.time = age.latest;
  }
  level_ = record.level;
  time_ = record.time;
}

Result<bool> RecordBuilder::apply_rules(Record& record, const Item& item) {
  if (options_.rules == nullptr) return true;
  static constexpr std::array<std::string_view, 3> kAgentFields = {"host", "file", kPositionField};
  RuleRunner::Options options{.fixed_key = options_.from_agent, .continues = item.continues};
  if (options_.from_agent) options.fixed_fields = kAgentFields;
  if (item.continues || in_fragments_) options.fragments = &rule_fragments_;
  TRY_ASSIGN(outcome, options_.rules->apply(record, options));
  return outcome != RuleRunner::Outcome::kDropped;
}

Result<RecordBuilder::Taken> RecordBuilder::take(const Item& item) {
  if (!options_.mask) return take_masked(item);
  if (options_.format == InputFormat::kRecords) return take_exported(item, *options_.mask);
  // Masking precedes parsing, so that no field, part or message can hold a secret.
  Item masked = item;
  masked.text = masker_.text_of(item);
  return take_masked(masked);
}

Result<RecordBuilder::Taken> RecordBuilder::take_exported(const Item& item,
                                                          const query::Mask& mask) {
  auto taken = take_masked(item);
  if (!taken) {
    // The message quotes the input.
    TRY(parse_record(mask.json(item.text), options_));
    return fail(taken.error().code(), "it is not a record of 'read -o json'");
  }
  const auto masked = [&mask](const std::vector<std::byte>& bytes) {
    return to_bytes(mask.json(as_text(bytes)));
  };
  Record& record = taken->records.front();
  record.value = masked(record.value);
  if (record.key) record.key = masked(*record.key);
  for (Field& field : record.fields) {
    const auto is_same = [&field](const Field& common) {
      return common.name == field.name && common.value == field.value;
    };
    if (field.name == kNanosHeader || std::ranges::any_of(options_.fields, is_same)) continue;
    field.value = mask.field(field.name, field.value);
    field.name = mask.text(field.name);
  }
  return taken;
}

Result<RecordBuilder::Taken> RecordBuilder::take_masked(const Item& item) {
  Taken taken;
  Record record;
  if (is_strict(options_)) {
    TRY_ASSIGN(parsed, parse(item));
    complete(parsed.record, item.age);
    taken.records.push_back(std::move(parsed.record));
    return taken;
  }
  if (auto parsed = parse_fitting(item)) {
    record = std::move(parsed->record);
    taken.warning = std::move(parsed->warning);
    taken.unknown_level_scale = std::move(parsed->unknown_level_scale);
  } else {
    record = unparsed_record(item.text, options_, parsed.error());
    add_source(item, record);
    taken.unparsed = std::move(parsed.error());
  }
  taken.invalid_utf8 = !options_.raw && !is_utf8(item.text);
  complete(record, item.age);
  TRY_ASSIGN(is_kept, apply_rules(record, item));
  if (is_kept) taken.records = parts_.cut(std::move(record), {.continues = item.continues});
  taken.cut = taken.records.size() > 1 || item.continues || in_fragments_;
  in_fragments_ = item.continues;
  return taken;
}

}  // namespace lignum::ingest
