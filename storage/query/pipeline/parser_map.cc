#include "storage/query/pipeline/parser_map.h"
#include <fmt/format.h>
#include <re2/re2.h>
#include <re2/stringpiece.h>
#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <variant>
#include <vector>
#include "raft/base/error.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/format/record_origin.h"
#include "storage/parse/json_members.h"
#include "storage/parse/line_format.h"
#include "storage/parse/line_parser.h"
#include "storage/query/capture_pattern.h"
#include "storage/query/condition.h"
#include "storage/query/exact_matching.h"
#include "storage/query/exec/arena.h"
#include "storage/query/exec/record_rows.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/stage_names.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"
#include "storage/query/exec/vector_functions.h"
#include "storage/query/logfmt.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/matching.h"
#include "storage/query/pipeline/mapped_rows.h"
#include "storage/query/pipeline/row_operator.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/unicode.h"
#include "storage/text/encoding.h"
#include "storage/text/units.h"

namespace lignum::query {

namespace {

// True if the fields that a parser has found in `text` leave no word of it out.
bool is_covered(const ParseSpec::Format& format, std::string_view text) {
  if (std::holds_alternative<ParseSpec::Json>(format)) return strip_left(text).starts_with('{');
  return std::holds_alternative<ParseSpec::Logfmt>(format) && has_only_pairs(text);
}

using ExistingFields = std::map<std::string_view, std::string_view>;

// With a label `host`, the object of that name becomes host_extracted, and only the line still has
// host.name. A field host.name would escape a later `fields -host`.
bool renames_object(std::span<const FieldView> found, const ExistingFields& existing) {
  return std::ranges::any_of(found, [&](const FieldView& field) {
    return field.value.starts_with('{') && existing.contains(field.name);
  });
}

RecordOrigin origin_after(const ParseSpec::Format& format, const ReadRecord& record) {
  const RecordOrigin received = RecordOrigin::decode(record.origin);
  return {.is_level_stated =
              received.is_level_stated || (!received.level.empty() && !received.message.empty()),
          .format = std::holds_alternative<ParseSpec::Json>(format) ? RecordOrigin::kJson
                                                                    : RecordOrigin::kLogfmt};
}

bool lowers_level(std::span<const FieldView> found, const ReadRecord& record) {
  return std::ranges::any_of(found, [&](const FieldView& field) {
    const auto level = field.name == kLevelName ? level_from_name(field.value) : std::nullopt;
    return level && level < record.level;
  });
}

// Returns true if `field` has become the level of the record.
bool adopt_level(const FieldView& field, ReadRecord& record, RecordOrigin& origin) {
  if (field.name != kLevelName || !origin.level.empty()) return false;
  const std::optional<Level> level = level_from_name(field.value);
  if (!level || (origin.is_level_stated && level != record.level)) return false;
  record.level = level;
  origin.level = field.name;
  origin.level_text = field.value;
  return true;
}

// Notes that all of the line has become fields, and replaces it with `message` unless that is null.
Result<void> finish_parsed_line(const FieldView* message, RecordOrigin origin, ReadRecord& record,
                                Arena& arena) {
  if (message != nullptr) {
    record.value = std::as_bytes(std::span(message->value));
    origin.message = message->name;
  } else if (origin.format != RecordOrigin::kJson ||
             !RecordOrigin::decode(record.origin).message.empty()) {
    return {};
  }
  TRY_ASSIGN(encoded, arena.copy(origin.encode()));
  record.origin = encoded;
  return {};
}

}  // namespace

ParserMap::ParserMap(const StageSpec& stage, const ParseSpec& spec)
    : RecordMap(stage, {spec.source}),
      spec_(spec),
      required_{.kind = Node::Kind::kField, .name = std::string(kLineName)} {
  if (const auto* pattern = std::get_if<CapturePattern>(&spec.format)) {
    names_ = pattern->names();
    std::string glob = "*";
    for (const PatternPart& part : pattern->parts()) glob.append(part.text) += '*';
    required_.condition = Condition::equals(glob);
  }
  if (const auto* regexp = std::get_if<ParseSpec::Regexp>(&spec.format)) {
    for (const auto& [number, name] : (*regexp)->CapturingGroupNames()) names_.push_back(name);
    required_.condition = Condition::compiled(*regexp);
  }
  // Another source may be absent, and the report counts only the rows that have it.
  constexpr std::size_t kTrialRows = 16'384;
  if (!names_.empty() && spec.source == kLineName) credit_ = kTrialRows;
}

Result<Selection> ParserMap::candidates(RowBlock& block, Selection rows) {
  // Parsing a row costs about as much as examining this many. The credit runs out if the pattern
  // describes nearly every line, as in an access log.
  constexpr std::size_t kParseCost = 8;
  if (credit_ == 0) return rows;
  TRY_ASSIGN(found, block.candidates(required_, rows));
  credit_ += kParseCost * (rows.size() - found.size());
  credit_ -= std::min(credit_, rows.size());
  // The report needs the number of rows only if none has matched.
  if (total_.matched == 0) {
    for (const Row row : rows_except(rows, found)) count(row, {});
  }
  return found;
}

bool ParserMap::affects(std::string_view name) const {
  return names_.empty() || name.starts_with(kLabelPrefix) ||
         std::ranges::any_of(names_, [name](std::string_view found) {
           return is_inside(name, found) || names_message(found);
         });
}

Result<SelectedRows> ParserMap::apply(RowBlock& block, Selection rows) {
  pending_ = {};
  is_counted_.assign(std::size_t{rows.back()} + 1, false);
  return RecordMap::apply(block, rows);
}

Result<void> ParserMap::change(Row row, ReadRecord& record, Arena& arena) {
  RowText text = message_of(record);
  if (!stage().input.empty() || spec_.source != kLineName) {
    RecordRows single(
        arena, stage().input.empty() ? RecordRows::Kind::kRecords : RecordRows::Kind::kTable);
    TRY(single.adopt(record));
    TRY_ASSIGN(source, sources(single, single.rows()));
    text = source[0];
  }
  if (!text) return {};
  TRY_ASSIGN(output, parse(*text, arena));
  count(row, output);
  if (stage().is_in_rule && !only_adds()) return merge(output, record, arena);
  if (!only_adds()) return assign(output.fields, record, arena);
  TRY(check_work(output.fields.size() * record.fields.size()));
  TRY_ASSIGN(fields, arena.allocate<FieldView>(record.fields.size() + output.fields.size()));
  const auto is_new = [&](const FieldView& field) {
    return !sets_message(field) && field.name != kLevelName && !cell_of(field.name, record);
  };
  const auto added = std::ranges::copy(record.fields, fields.begin()).out;
  record.fields = {fields.begin(), std::ranges::copy_if(output.fields, added, is_new).out};
  return {};
}

Result<void> ParserMap::merge(const Output& output, ReadRecord& record, Arena& arena) const {
  RecordOrigin origin = origin_after(spec_.format, record);
  // A pattern says where the level is. The other parsers may find one that the line only quotes.
  if (names_.empty() && !output.is_complete)
    origin.is_level_stated |= lowers_level(output.fields, record);
  ExistingFields existing;
  for (const FieldView& field : record.fields) existing.emplace(field.name, field.value);
  // A member may replace the line only if the fields answer every query that the line did.
  const bool covers_line =
      output.is_complete && spec_.source == kLineName && !renames_object(output.fields, existing);
  const FieldView* message = covers_line ? message_among(output.fields) : nullptr;
  if (message != nullptr && message->value == "null") message = nullptr;
  TRY_ASSIGN(fields, arena.allocate<FieldView>(record.fields.size() + output.fields.size()));
  auto end = std::ranges::copy(record.fields, fields.begin()).out;
  for (const FieldView& field : output.fields) {
    if (&field == message || adopt_level(field, record, origin)) continue;
    const auto other = existing.find(field.name);
    if (other != existing.end() && other->second == field.value) continue;
    const bool is_taken = other != existing.end() || (sets_message(field) && message == nullptr) ||
                          (field.name == kLevelName && origin.is_level_stated);
    TRY_ASSIGN(
        name, is_taken ? arena.copy(std::string(field.name).append(kExtractedSuffix)) : field.name);
    *end++ = {.name = name, .value = field.value};
  }
  record.fields = {fields.begin(), end};
  if (!covers_line) return {};
  return finish_parsed_line(message, origin, record, arena);
}

Result<ParserMap::Output> ParserMap::parse(std::string_view text, Arena& arena) {
  constexpr std::size_t kSmallTextBytes = 1024;
  if (text.size() > kSmallTextBytes) {
    TRY(arena.reserve(names_.empty() ? storage::parser_bytes(text) : 3 * text.size()));
  }
  if (storage::may_have_colors(text)) {
    TRY_ASSIGN(plain, arena.copy(storage::without_colors(text)));
    text = plain;
  }
  found_.clear();
  found_bytes_ = 0;
  if (const auto* pattern = std::get_if<CapturePattern>(&spec_.format)) {
    if (const CapturePattern::Match match = pattern->search(text); match.complete) {
      for (const FieldView& capture : match.captures) add(capture);
    }
  } else if (const auto* regexp = std::get_if<ParseSpec::Regexp>(&spec_.format)) {
    TRY(find_groups(**regexp, text, arena));
  } else {
    TRY(find_pairs(text, arena));
  }
  TRY(check_work(2 * text.size() + found_bytes_));
  if (found_bytes_ == 0) return Output();
  TRY_ASSIGN(fields, copy_to(arena, found_));
  return Output{.fields = fields,
                .is_truncated = found_bytes_ > kFoundBytesMax,
                .is_complete = stage().is_in_rule && is_covered(spec_.format, text)};
}

bool ParserMap::add(FieldView field) {
  constexpr std::size_t kFieldBytes = 104;
  found_bytes_ += kFieldBytes + field.name.size() + field.value.size();
  if (found_bytes_ > kFoundBytesMax) return false;
  found_.push_back(field);
  return true;
}

Result<void> ParserMap::find_pairs(std::string_view text, Arena& arena) {
  Result<void> status;
  const auto keep = [&](std::string_view part) {
    const Result<std::string_view> kept = arena.copy(part);
    if (!kept) status = std::unexpected(kept.error());
    return kept.value_or("");
  };
  std::string_view last_name;
  const auto visit = [&](std::string_view name, std::string_view value) {
    if (!status || !add({.name = name, .value = value})) return;
    // The elements of an array share their name.
    if (name != last_name) last_name = keep(name);
    found_.back() = {.name = last_name, .value = keep(value)};
  };
  if (std::holds_alternative<ParseSpec::Logfmt>(spec_.format)) {
    any_logfmt_pair(text, [&](const LogfmtPair& pair) {
      visit(pair.name, pair.value);
      return false;
    });
  } else if (only_adds()) {
    if (const auto line = storage::parse_line_format(text)) {
      line->any_field([&](std::string_view name, std::string_view value) {
        visit(name, value);
        return false;
      });
    }
  } else if (const std::size_t begin = text.find('{'); begin != std::string_view::npos) {
    // Many loggers write a time and a level before the object.
    text.remove_prefix(begin);
    if (!stage().is_in_rule) {
      each_json_scalar(text, visit);
    } else if (const auto members = storage::checked_members(text)) {
      // Nested values stay whole, as with `logctl append --json`. Their scalars alone would not
      // tell which belong to the same element of an array, and would omit an empty one.
      for (const storage::JsonMember& member : *members) visit(member.name, member.text());
    }
  }
  return status;
}

Result<void> ParserMap::find_groups(const re2::RE2& pattern, std::string_view text, Arena& arena) {
  std::string buffer;
  if (const std::string_view valid = with_valid_utf8(text, buffer); valid.data() != text.data()) {
    TRY_ASSIGN(kept, arena.copy(valid));
    text = kept;
  }
  // An empty group of a null text would look like one that took no part.
  if (text.empty()) text = "";
  std::vector<re2::StringPiece> groups(static_cast<std::size_t>(pattern.NumberOfCapturingGroups()) +
                                       1);
  if (!may_capture(pattern, text.size()) ||
      !pattern.Match({text.data(), text.size()}, 0, text.size(), re2::RE2::UNANCHORED,
                     groups.data(), static_cast<int>(groups.size()))) {
    return {};
  }
  for (const auto& [number, name] : pattern.CapturingGroupNames()) {
    const re2::StringPiece& group = groups.at(static_cast<std::size_t>(number));
    if (group.data() != nullptr) add({.name = name, .value = {group.data(), group.size()}});
  }
  return {};
}

void ParserMap::count(Row row, const Output& output) {
  if (is_counted_[row]) return;
  is_counted_[row] = true;
  ++pending_.rows;
  if (!output.fields.empty()) ++pending_.matched;
  if (output.is_truncated) ++pending_.truncated;
}

void ParserMap::commit() {
  total_.rows += pending_.rows;
  total_.matched += pending_.matched;
  total_.truncated += pending_.truncated;
}

void ParserMap::release() {
  RecordMap::release();
  found_ = std::vector<FieldView>();
}

void ParserMap::write_state(StateWriter& out) const {
  RecordMap::write_state(out);
  for (const std::uint64_t rows : {total_.rows, total_.matched, total_.truncated}) out.count(rows);
}

void ParserMap::merge_state(StateReader& in) {
  RecordMap::merge_state(in);
  pending_ = {.rows = in.count(), .matched = in.count(), .truncated = in.count()};
  commit();
}

void ParserMap::add_to_report(PipelineReport& report) const {
  RecordMap::add_to_report(report);
  if (total_.truncated > 0) {
    report.warnings.push_back(
        fmt::format("truncated: '{}' sets at most {} of fields in a row, which {} rows exceeded",
                    stage().name, exact_size(kFoundBytesMax), grouped(total_.truncated)));
  } else if (total_.rows > 0 && total_.matched == 0) {
    report.hints.push_back(
        fmt::format("'{}' found nothing in any of {} rows", stage().name, grouped(total_.rows)));
  }
}

}  // namespace lignum::query
