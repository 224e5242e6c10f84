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
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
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

using query::MatchExtent;
using query::Node;
using storage::SearchIndexColumn;

// No field with such a name gets a column: see query::is_listed().
constexpr std::string_view kLevelColumn = "level.";
constexpr std::string_view kNamesColumn = "names.";

MatchExtent share_if(bool matches) { return matches ? MatchExtent::kAll : MatchExtent::kNone; }

// Each name follows a byte with its length.
void write_names(const ReadRecord& record, std::string& out) {
  constexpr std::size_t kNameMax = 255;
  out.clear();
  for (const FieldView& field : record.fields) {
    // A value of this length is not listed.
    if (field.name.size() > kNameMax)
      return out.resize(storage::SearchIndexWriter::kValueBytesMax + 1);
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

bool describe_batch(const Entry& batch, storage::SearchIndexWriter& writer) {
  auto reader = BatchReader::open(batch.payload.bytes());
  if (!reader) return false;
  std::vector<FieldView> fields;
  std::vector<query::TokenHash> tokens;
  std::string names;
  const query::ValueVisitor visit = [&](std::string_view name, std::string_view value) {
    tokens.clear();
    query::add_tokens(value, tokens);
    writer.add_tokens(tokens);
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

const SearchIndexColumn* level_column(storage::SearchIndex& search_index) {
  return search_index.column(kLevelColumn);
}

std::optional<Level> level_of_code(const SearchIndexColumn& levels, std::uint16_t code) {
  if (code < SearchIndexColumn::kFirst) return std::nullopt;
  const std::string& value = levels.values.at(code - SearchIndexColumn::kFirst);
  const auto number = static_cast<std::uint8_t>(value.empty() ? '\0' : value.front());
  if (number == 0 || number > static_cast<std::uint8_t>(Level::kFatal4)) return std::nullopt;
  return Level{number};
}

const SearchIndexColumn* names_column(storage::SearchIndex& search_index) {
  return search_index.column(kNamesColumn);
}

std::vector<std::string_view> names_in(std::string_view value) {
  std::vector<std::string_view> names;
  while (!value.empty()) {
    names.push_back(value.substr(1, static_cast<std::uint8_t>(value.front())));
    value.remove_prefix(1 + names.back().size());
  }
  return names;
}

// ---------------------------------------------------------------- evaluating

query::BatchTraits IndexFilter::traits() const {
  return {.earliest = batch_.earliest, .latest = batch_.latest, .levels = levels_, .tokens = this};
}

bool IndexFilter::may_match() {
  const std::optional<storage::SearchIndexSummary>& all = search_index_.summary();
  CHECK(all.has_value());
  for (std::uint32_t block = 0; block < search_index_.blocks(); ++block) {
    const storage::SearchIndexBatch any{
        .base = {}, .block = block, .earliest = all->earliest, .latest = all->latest};
    if (match_extent_of(any, all->levels) != MatchExtent::kNone) return true;
  }
  return false;
}

MatchExtent IndexFilter::match_extent_of(const storage::SearchIndexBatch& batch,
                                         std::uint32_t levels) {
  batch_ = batch;
  levels_ = levels;
  return query_.match_extent_of(traits());
}

std::span<const MatchExtent> IndexFilter::extents_of(const storage::SearchIndexBatch& batch,
                                                     std::uint32_t levels) {
  batch_ = batch;
  levels_ = levels;
  shares_.resize(batch.count);
  evaluate(query_.root(), shares_);
  return shares_;
}

void IndexFilter::evaluate(const Node& node, Shares out) {
  const MatchExtent entire = query::match_extent_of(node, traits());
  std::ranges::fill(out, entire);
  if (entire != MatchExtent::kUnknown) return;
  switch (node.kind) {
    case Node::Kind::kNot:
      evaluate(node.children.front(), out);
      std::ranges::transform(out, out.begin(), query::opposite);
      return;
    case Node::Kind::kAll:
    case Node::Kind::kAny:
      return evaluate_children(node, out);
    case Node::Kind::kTime:
      return evaluate_times(node, out);
    case Node::Kind::kLevels:
    case Node::Kind::kField:
      return evaluate_column(node, out);
    case Node::Kind::kText:
      return;
  }
}

void IndexFilter::evaluate_children(const Node& node, Shares out) {
  const bool all = node.kind == Node::Kind::kAll;
  std::ranges::fill(out, share_if(all));
  std::vector<MatchExtent> child_shares(out.size());
  for (const Node& child : node.children) {
    evaluate(child, child_shares);
    // Unknown lies between none and all.
    for (std::size_t i = 0; i < out.size(); ++i) {
      out[i] = all ? std::min(out[i], child_shares[i]) : std::max(out[i], child_shares[i]);
    }
    if (std::ranges::count(out, share_if(!all)) == std::ssize(out)) return;
  }
}

void IndexFilter::evaluate_times(const Node& node, Shares out) {
  const std::span<const TimeMs> times = search_index_.times();
  if (times.empty()) return;
  for (std::size_t i = 0; i < out.size(); ++i) {
    const TimeMs time = times[batch_.first_record + i];
    out[i] = query::match_extent_of(node, {.earliest = time, .latest = time});
  }
}

IndexFilter::Leaf IndexFilter::make_leaf(const Node& node) {
  const bool of_levels = node.kind == Node::Kind::kLevels;
  Leaf leaf{.column = of_levels ? level_column(search_index_) : fields_.find(node.name),
            .by_code = std::vector(SearchIndexColumn::kFirst, MatchExtent::kUnknown)};
  if (leaf.column == nullptr) return leaf;
  for (const std::string& value : leaf.column->values) {
    const auto code = static_cast<std::uint16_t>(leaf.by_code.size());
    leaf.by_code.push_back(
        share_if(of_levels ? (level_bit(level_of_code(*leaf.column, code)) & node.levels) != 0
                           : node.condition.holds(value)));
    // Such a value matches if it comes from a logfmt pair, which the column does not record.
    if (node.written && node.written->is_punctuated_value(value)) {
      leaf.by_code.back() = MatchExtent::kUnknown;
    }
  }
  return leaf;
}

void IndexFilter::evaluate_column(const Node& node, Shares out) {
  auto found = leaves_.find(&node);
  if (found == leaves_.end()) found = leaves_.emplace(&node, make_leaf(node)).first;
  Leaf& leaf = found->second;
  if (leaf.column == nullptr) return;
  if (node.kind == Node::Kind::kField) {
    // A record without the field may have it in its text.
    const bool may_be_written = node.written && may_have_all(node.written->needles());
    leaf.by_code[SearchIndexColumn::kMissing] =
        may_be_written ? MatchExtent::kUnknown : MatchExtent::kNone;
    MatchExtent& unlisted = leaf.by_code[SearchIndexColumn::kUnlisted];
    unlisted = may_have_all(node.condition.needles()) ? MatchExtent::kUnknown : MatchExtent::kNone;
    if (node.condition.is_anything()) unlisted = MatchExtent::kAll;
  }
  const auto codes = std::span(leaf.column->codes).subspan(batch_.first_record, out.size());
  const std::span<const MatchExtent> by_code = leaf.by_code;
  std::ranges::transform(codes, out.begin(),
                         [by_code](std::uint16_t code) { return by_code[code]; });
}

}  // namespace lignum::server
