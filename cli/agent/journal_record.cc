#include "cli/agent/journal_record.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/agent/follow_options.h"
#include "cli/agent/followed_file.h"
#include "cli/agent/journal_reader.h"
#include "cli/input/multiline.h"
#include "net/client/client.h"
#include "net/ingest/item_reader.h"
#include "net/ingest/record_builder.h"
#include "net/ingest/record_parser.h"
#include "net/ingest/rule_runner.h"
#include "raft/base/check.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/level.h"
#include "storage/format/record_fields.h"
#include "storage/parse/line_parser.h"
#include "storage/text/encoding.h"

namespace lignum::cli {

namespace {

// Identifies the program and output stream that wrote a line. Empty for an entry that is a complete
// message.
std::string source_of_line(const JournalEntry& entry) {
  if (!entry.has("MESSAGE")) return {};
  if (entry.value("_TRANSPORT") == "stdout") {
    return fmt::format("{} {}", entry.value("_STREAM_ID"), entry.value("_PID"));
  }
  // Docker gives the lines of stderr another priority.
  const std::string_view container = entry.value("CONTAINER_ID_FULL");
  if (container.empty()) return {};
  return fmt::format("{} {}", container, entry.value("PRIORITY"));
}

}  // namespace

void JournalJoiner::add(JournalEntry entry) {
  std::string source = source_of_line(entry);
  if (source != source_) {
    lines_.end();
    add_complete();
    lines_ = LineJoiner(rule_);
    source_ = std::move(source);
  }
  lines_.add({.text = std::string(entry.value("MESSAGE")),
              .begin = entry.number,
              .end = entry.number + 1});
  entries_.push_back(std::move(entry));
  if (source_.empty()) lines_.end();
  add_complete();
}

void JournalJoiner::end() {
  lines_.end();
  add_complete();
}

void JournalJoiner::add_complete() {
  while (auto lines = lines_.next()) {
    Joined joined{.entry = std::move(entries_.front()), .end = lines->end};
    const bool is_joined = lines->end > joined.entry.number + 1;
    while (!entries_.empty() && entries_.front().number < lines->end) entries_.pop_front();
    if (is_joined) {
      std::ranges::find(joined.entry.fields, "MESSAGE", &Field::name)->value =
          std::move(lines->text);
    }
    complete_.push_back(std::move(joined));
  }
}

std::optional<JournalJoiner::Joined> JournalJoiner::next() {
  if (complete_.empty()) return std::nullopt;
  Joined joined = std::move(complete_.front());
  complete_.pop_front();
  return joined;
}

namespace {

// Field names that `follow` reserves. A program's field with such a name is renamed.
constexpr std::array<std::string_view, 8> kTaken = {
    kLevelHeader, kFileField, kPositionField, ingest::kParseErrorField,
    "host",       "unit",     "user_unit",    "pid"};

// Fields that are the same in all entries of a program, or nearly.
constexpr std::array<std::string_view, 20> kConstant = {
    "CODE_FILE",        "CODE_FUNC",          "CODE_LINE",           "CONTAINER_ID",
    "CONTAINER_TAG",    "CONTAINER_ID_FULL",  "CONTAINER_LOG_EPOCH", "CONTAINER_LOG_ORDINAL",
    "GLIB_DOMAIN",      "GLIB_OLD_LOG_API",   "INVOCATION_ID",       "JOB_ID",
    "JOB_TYPE",         "MESSAGE_ID",         "SYSLOG_FACILITY",     "SYSLOG_PID",
    "SYSLOG_TIMESTAMP", "USER_INVOCATION_ID", "SYSLOG_RAW",          "TID"};

// The fields that a record always includes if the entry has them.
constexpr std::array<std::string_view, 6> kShown = {"MESSAGE",   "PRIORITY", "SYSLOG_IDENTIFIER",
                                                    "_HOSTNAME", "_PID",     "_SYSTEMD_USER_UNIT"};

bool is_among(const auto& names, std::string_view name) {
  return std::ranges::find(names, name) != names.end();
}

// Programs cannot set these fields themselves.
bool is_trusted(std::string_view name) { return name.starts_with('_'); }

bool is_constant(std::string_view name) {
  return is_trusted(name) || is_among(kConstant, name) || name.starts_with("COREDUMP");
}

std::string free_name(const std::string& name) {
  return is_among(kTaken, name) ? name + "_" : name;
}

std::string record_name(std::string_view name) {
  // Docker marks the parts of a long line as `append` does.
  if (name.starts_with("CONTAINER_PARTIAL_")) name.remove_prefix(name.find('P'));
  const bool trusted = is_trusted(name);
  name.remove_prefix(std::min(name.find_first_not_of('_'), name.size()));
  const std::string lower = ascii_lowercase(name);
  return trusted ? lower : free_name(lower);
}

std::optional<Level> priority_of(const JournalEntry& entry) {
  const std::string_view text = entry.value("PRIORITY");
  if (text.size() != 1 || text[0] < '0' || text[0] > '7') return std::nullopt;
  return level_from_syslog(static_cast<std::uint8_t>(text[0] - '0'));
}

// Returns the program's own timestamp if there is one, as journalctl does.
TimeMs time_of(const JournalEntry& entry) {
  std::int64_t micros = 0;
  const std::string_view source = entry.value("_SOURCE_REALTIME_TIMESTAMP");
  std::from_chars(source.data(), source.data() + source.size(), micros);
  const WallTime known = micros > 0 ? wall_time(micros) : entry.time;
  return std::chrono::floor<std::chrono::milliseconds>(known.time_since_epoch()).count();
}

std::string message_of(const JournalEntry& entry, const ingest::InputOptions& input) {
  const std::string_view message = entry.value("MESSAGE");
  if (!input.mask) return std::string(message);
  const bool is_json = input.format == ingest::InputFormat::kJson;
  return is_json ? input.mask->json(message) : input.mask->text(message);
}

// Parses the message into the value, the level and, for a JSON object, its members.
Record read_message(const JournalEntry& entry, const ingest::InputOptions& input) {
  const std::string message = message_of(entry, input);
  ingest::InputOptions options = input;
  options.syslog = false;
  options.strict = false;
  options.level.reset();
  if (options.format == ingest::InputFormat::kJson && message.starts_with('{')) {
    if (auto parsed = ingest::parse_record(message, options)) {
      const auto members = static_cast<std::ptrdiff_t>(input.fields.size());
      for (auto field = parsed->record.fields.begin() + members;
           field != parsed->record.fields.end(); ++field) {
        field->name = free_name(field->name);
      }
      return std::move(parsed->record);
    }
  }
  options.format = ingest::InputFormat::kLines;
  auto parsed = ingest::parse_record(message, options);
  CHECK(parsed.has_value());
  return std::move(parsed->record);
}

// The fields that say where an entry comes from.
std::vector<Field> source_of(const JournalEntry& entry) {
  const std::string_view identifier = entry.value("SYSLOG_IDENTIFIER");
  std::vector<Field> fields;
  for (const FieldView& field : std::initializer_list<FieldView>{
           {.name = "host", .value = entry.value("_HOSTNAME")},
           {.name = "unit", .value = unit_of(entry)},
           {.name = "user_unit", .value = entry.value("_SYSTEMD_USER_UNIT")},
           {.name = "syslog_identifier",
            .value = identifier.empty() ? entry.value("_COMM") : identifier},
           {.name = "pid", .value = entry.value("_PID")}}) {
    if (field.value.empty()) continue;
    fields.push_back({.name = std::string(field.name), .value = std::string(field.value)});
  }
  return fields;
}

std::vector<Field> others_of(const JournalEntry& entry, bool all) {
  const std::string_view unit = unit_of(entry);
  std::vector<Field> fields;
  for (const Field& field : entry.fields) {
    const bool is_unit = field.name.ends_with("UNIT") && field.value == unit;
    if (is_unit || is_among(kShown, field.name) || (!all && is_constant(field.name))) continue;
    fields.push_back({.name = record_name(field.name), .value = field.value});
  }
  return fields;
}

// Fields from the command line override others of the same name.
void add_fields(std::vector<Field> fields, const ingest::InputOptions& input, Record& record) {
  for (Field& field : fields) {
    if (std::ranges::find(input.fields, field.name, &Field::name) == input.fields.end()) {
      if (input.mask) field.value = input.mask->field(field.name, field.value);
      record.fields.push_back(std::move(field));
    }
  }
}

void add_reason(const std::string& why, Record& record) {
  record.fields.push_back({.name = std::string(ingest::kParseErrorField), .value = why});
}

// The message, and a line for each field that the program gave.
std::string listed(const JournalEntry& entry, const ingest::InputOptions& input) {
  std::string text = message_of(entry, input);
  for (const Field& field : entry.fields) {
    if (is_trusted(field.name) || field.name == "MESSAGE") continue;
    if (!text.empty()) text += '\n';
    // Patterns see the name that the field has in other records.
    text += field.name + "=" +
            (input.mask ? input.mask->field(record_name(field.name), field.value) : field.value);
  }
  return text;
}

}  // namespace

std::string_view unit_of(const JournalEntry& entry) {
  std::string_view about;
  if (entry.value("_PID") == "1") about = entry.value("UNIT");
  if (about.empty() && entry.value("_UID") == "0") {
    about = entry.value("COREDUMP_UNIT");
    if (about.empty()) about = entry.value("OBJECT_SYSTEMD_UNIT");
  }
  return about.empty() ? entry.value("_SYSTEMD_UNIT") : about;
}

std::vector<Record> journal_records(const JournalEntry& entry, const JournalOptions& options,
                                    const Field& position, ingest::RecordSplitter& parts) {
  Record record = read_message(entry, options.input);
  const auto priority = priority_of(entry);
  // journald and Docker assign this priority to every line of standard output, so a level in the
  // line takes precedence.
  const bool is_default =
      priority == Level::kInfo && record.level && !source_of_line(entry).empty();
  if (priority && !is_default)
    record.level = storage::level_with_status(*priority, entry.value("MESSAGE"));
  if (!record.level) record.level = options.input.level;
  record.time = time_of(entry);
  add_fields(source_of(entry), options.input, record);
  add_fields(others_of(entry, options.all_fields), options.input, record);
  if (!entry.has("MESSAGE")) {
    record.value = to_bytes(listed(entry, options.input));
    add_reason("the entry has no MESSAGE", record);
  }
  record.fields.push_back(position);
  if (const auto fits = ingest::RecordSplitter::check(record); !fits) {
    constexpr std::size_t kValueBytesMax = 4096;
    std::vector<Field> source = source_of(entry);
    std::erase_if(source, [](const Field& field) { return field.value.size() > kValueBytesMax; });
    record.value = to_bytes(listed(entry, options.input));
    record.fields = options.input.fields;
    add_fields(std::move(source), options.input, record);
    add_reason(fits.error().message(), record);
    record.fields.push_back(position);
  }
  if (options.input.rules != nullptr) {
    static constexpr std::array<std::string_view, 2> kFixed = {"host", kPositionField};
    const auto outcome =
        options.input.rules->apply(record, {.fixed_fields = kFixed, .fixed_key = true});
    // An agent's runner has no limit on its memory.
    CHECK(outcome.has_value());
    if (*outcome == ingest::RuleRunner::Outcome::kDropped) return {};
  }
  return parts.cut(std::move(record), {.continues = false});
}

}  // namespace lignum::cli
