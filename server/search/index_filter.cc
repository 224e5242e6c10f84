#include "server/search/index_filter.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/format/level.h"
#include "storage/format/read_record.h"
#include "storage/format/record.h"
#include "storage/format/record_batch_reader.h"
#include "storage/format/record_fields.h"
#include "storage/query/condition.h"
#include "storage/query/matching.h"
#include "storage/query/query.h"
#include "storage/query/tokenizer.h"
#include "storage/search/search_index.h"
#include "storage/search/search_index_writer.h"

namespace lignum::server {

namespace {

using query::Node;
using query::Share;
using storage::FinderColumn;

// No field with such a name gets a column: see query::is_listed().
constexpr std::string_view kLevelColumn = "level.";
constexpr std::string_view kNamesColumn = "names.";

Share share_if(bool matches) { return matches ? Share::kAll : Share::kNone; }

// Each name follows a byte with its length.
void write_names(const ReadRecord& record, std::string& out) {
  constexpr std::size_t kNameMax = 255;
  out.clear();
  for (const FieldView& field : record.fields) {
    // So long a value is not listed.
    if (field.name.size() > kNameMax) return out.resize(storage::FinderWriter::kValueBytesMax + 1);
    out += static_cast<char>(field.name.size());
    out += field.name;
  }
}

}  // namespace

// ---------------------------------------------------------------- building

ReadRecord view_of(const RecordView& record, std::vector<FieldView>& fields) {
  list_fields(record, fields);
  return {.offset = record.offset,
          .event_time = record.timestamp,
          .key = record.key,
          .value = record.value.value_or(Bytes()),
          .level = record.level(),
          .fields = fields};
}

bool describe_batch(const Entry& batch, storage::FinderWriter& writer) {
  auto reader = BatchReader::open(batch.payload.bytes());
  if (!reader) return false;
  std::vector<FieldView> fields;
  std::vector<query::Word> words;
  std::string names;
  const query::ValueVisitor visit = [&](std::string_view name, std::string_view value) {
    words.clear();
    query::add_words(value, words);
    writer.add_words(words);
    if (query::is_listed(name)) writer.add_value(name, value);
  };
  for (Offset offset = batch.header.base_offset;; offset = offset.next()) {
    const auto next = reader->next();
    if (!next || *next == nullptr) return next.has_value();
    const ReadRecord record = view_of(**next, fields);
    if (record.offset != offset) return false;
    writer.begin_record(record.event_time);
    const auto level = static_cast<char>(record.level.value_or(Level{}));
    writer.add_value(kLevelColumn, {&level, 1});
    write_names(record, names);
    writer.add_value(kNamesColumn, names);
    query::each_value(record, visit);
  }
}

const FinderColumn* level_column(storage::Finder& finder) { return finder.column(kLevelColumn); }

std::optional<Level> level_of_code(const FinderColumn& levels, std::uint16_t code) {
  if (code < FinderColumn::kFirst) return std::nullopt;
  const std::string& value = levels.values.at(code - FinderColumn::kFirst);
  const auto number = static_cast<std::uint8_t>(value.empty() ? '\0' : value.front());
  if (number == 0 || number > static_cast<std::uint8_t>(Level::kFatal4)) return std::nullopt;
  return Level{number};
}

const FinderColumn* names_column(storage::Finder& finder) { return finder.column(kNamesColumn); }

std::vector<std::string_view> names_in(std::string_view value) {
  std::vector<std::string_view> names;
  while (!value.empty()) {
    names.push_back(value.substr(1, static_cast<std::uint8_t>(value.front())));
    value.remove_prefix(1 + names.back().size());
  }
  return names;
}

// ---------------------------------------------------------------- asking

query::BatchFacts Sieve::facts() const {
  return {.earliest = batch_.earliest, .latest = batch_.latest, .levels = levels_, .words = this};
}

bool Sieve::may_match() {
  const std::optional<storage::FinderSummary>& all = finder_.summary();
  CHECK(all.has_value());
  for (std::uint32_t block = 0; block < finder_.blocks(); ++block) {
    const storage::FinderBatch any{
        .base = {}, .block = block, .earliest = all->earliest, .latest = all->latest};
    if (share_of(any, all->levels) != Share::kNone) return true;
  }
  return false;
}

Share Sieve::share_of(const storage::FinderBatch& batch, std::uint32_t levels) {
  batch_ = batch;
  levels_ = levels;
  return query_.share_of(facts());
}

std::span<const Share> Sieve::shares_of(const storage::FinderBatch& batch, std::uint32_t levels) {
  batch_ = batch;
  levels_ = levels;
  shares_.resize(batch.count);
  judge(query_.root(), shares_);
  return shares_;
}

void Sieve::judge(const Node& node, Shares out) {
  const Share whole = query::share_of(node, facts());
  std::ranges::fill(out, whole);
  if (whole != Share::kUnknown) return;
  switch (node.kind) {
    case Node::Kind::kNot:
      judge(node.children.front(), out);
      std::ranges::transform(out, out.begin(), query::opposite);
      return;
    case Node::Kind::kAll:
    case Node::Kind::kAny:
      return judge_children(node, out);
    case Node::Kind::kTime:
      return judge_times(node, out);
    case Node::Kind::kLevels:
    case Node::Kind::kField:
      return judge_column(node, out);
    case Node::Kind::kText:
      return;
  }
}

void Sieve::judge_children(const Node& node, Shares out) {
  const bool all = node.kind == Node::Kind::kAll;
  std::ranges::fill(out, share_if(all));
  std::vector<Share> child_shares(out.size());
  for (const Node& child : node.children) {
    judge(child, child_shares);
    // Unknown lies between none and all.
    for (std::size_t i = 0; i < out.size(); ++i) {
      out[i] = all ? std::min(out[i], child_shares[i]) : std::max(out[i], child_shares[i]);
    }
    if (std::ranges::count(out, share_if(!all)) == std::ssize(out)) return;
  }
}

void Sieve::judge_times(const Node& node, Shares out) {
  const std::span<const TimeMs> times = finder_.times();
  if (times.empty()) return;
  for (std::size_t i = 0; i < out.size(); ++i) {
    const TimeMs time = times[batch_.first_record + i];
    out[i] = query::share_of(node, {.earliest = time, .latest = time});
  }
}

Sieve::Leaf Sieve::make_leaf(const Node& node) {
  const bool of_levels = node.kind == Node::Kind::kLevels;
  Leaf leaf{.column = of_levels ? level_column(finder_) : fields_.find(node.name),
            .by_code = std::vector(FinderColumn::kFirst, Share::kUnknown)};
  if (leaf.column == nullptr) return leaf;
  for (const std::string& value : leaf.column->values) {
    const auto code = static_cast<std::uint16_t>(leaf.by_code.size());
    leaf.by_code.push_back(
        share_if(of_levels ? (level_bit(level_of_code(*leaf.column, code)) & node.levels) != 0
                           : node.condition.holds(value)));
    // Such a value matches if it comes from a logfmt pair, which the column does not record.
    if (node.written && node.written->is_punctuated_value(value)) {
      leaf.by_code.back() = Share::kUnknown;
    }
  }
  return leaf;
}

void Sieve::judge_column(const Node& node, Shares out) {
  auto found = leaves_.find(&node);
  if (found == leaves_.end()) found = leaves_.emplace(&node, make_leaf(node)).first;
  Leaf& leaf = found->second;
  if (leaf.column == nullptr) return;
  if (node.kind == Node::Kind::kField) {
    // A record without the field may have it in its text.
    const bool may_be_written = node.written && may_have_all(node.written->needles());
    leaf.by_code[FinderColumn::kMissing] = may_be_written ? Share::kUnknown : Share::kNone;
    Share& unlisted = leaf.by_code[FinderColumn::kUnlisted];
    unlisted = may_have_all(node.condition.needles()) ? Share::kUnknown : Share::kNone;
    if (node.condition.is_anything()) unlisted = Share::kAll;
  }
  const auto codes = std::span(leaf.column->codes).subspan(batch_.first_record, out.size());
  const std::span<const Share> by_code = leaf.by_code;
  std::ranges::transform(codes, out.begin(),
                         [by_code](std::uint16_t code) { return by_code[code]; });
}

}  // namespace lignum::server
