// The `sort` stage: keeps the first rows of an order, in bounded memory.
//
// Rebuilding a record from columns is expensive. So the rows of a block are first narrowed by the
// numbers of the first field, then compared by their whole keys, and only those that remain among
// the first rows after the entire block are rebuilt.

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <compare>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <limits>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/exec/row_block.h"
#include "storage/query/exec/sink.h"
#include "storage/query/exec/stage_names.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/exec/vector.h"
#include "storage/query/exec/vector_functions.h"
#include "storage/query/pipeline/field_reader.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/text/measure.h"
#include "storage/text/units.h"

namespace lignum::query {

namespace {

// The value of one sort field in one row.
struct SortValue {
  // In this order, whatever the direction. Nothing says whether 250 is more than 1.5s, so
  // numbers with and without a unit are not compared.
  enum class Kind : std::uint8_t { kNumber, kDuration, kSize, kText, kMissing };
  Kind kind = Kind::kMissing;
  bool descending = false;
  double number = 0;
  std::string_view text = {};

  friend std::weak_ordering operator<=>(const SortValue& left, const SortValue& right) {
    if (left.kind != right.kind) return left.kind <=> right.kind;
    return left.descending ? ascending(right, left) : ascending(left, right);
  }

  static std::weak_ordering ascending(const SortValue& left, const SortValue& right) {
    if (left.kind >= Kind::kText) return left.text <=> right.text;
    if (left.number < right.number) return std::weak_ordering::less;
    if (left.number > right.number) return std::weak_ordering::greater;
    // The digits decide between long integers, such as nanosecond times, that round to one double.
    return left.number < 0 ? right.digits() <=> left.digits() : left.digits() <=> right.digits();
  }

  // The length and the digits of an integer that a double may not represent; otherwise empty.
  [[nodiscard]] std::pair<std::size_t, std::string_view> digits() const {
    constexpr double kExactMax = 0x1p53;
    if (std::abs(number) < kExactMax) return {};
    const std::string_view rest = text.substr(text.find_first_not_of("+-0"));
    if (rest.find_first_not_of("0123456789") != std::string_view::npos) return {};
    return {rest.size(), rest};
  }
};

SortValue sort_value(const SortSpec::Key& key, std::optional<std::string_view> text) {
  SortValue value{.descending = key.descending};
  if (!text) return value;
  std::optional<double> number = number_in(*text);
  if (key.field == kLevelName) {
    if (const auto level = level_from_name(*text)) number = static_cast<int>(*level);
  }
  value.kind = number ? SortValue::Kind::kNumber : SortValue::Kind::kText;
  if (const std::optional<Quantity> quantity = number ? std::nullopt : quantity_in(*text)) {
    value.kind = quantity->unit == MeasureUnit::kSeconds ? SortValue::Kind::kDuration
                                                         : SortValue::Kind::kSize;
    number = quantity->value;
  }
  value.number = number.value_or(0);
  value.text = *text;
  return value;
}

// It does not own its values.
struct SortKey {
  std::span<const SortValue> values;
  RowPosition position;

  friend bool operator<(const SortKey& left, const SortKey& right) {
    for (std::size_t i = 0; i < left.values.size(); ++i) {
      const std::weak_ordering order = left.values[i] <=> right.values[i];
      if (std::is_neq(order)) return std::is_lt(order);
    }
    // Ties are in the order of a tail, so that the result does not depend on the order of arrival.
    const auto tied = [](const RowPosition& at) {
      return std::tie(at.append_time, at.stream_id, at.shard, at.offset);
    };
    return tied(left.position) < tied(right.position);
  }
};

// A copy of a key and of its texts. Moving a vector does not move its elements.
class OwnedSortKey : public SortKey {
 public:
  explicit OwnedSortKey(const SortKey& key) : SortKey(key), values_(values.begin(), values.end()) {
    texts_.reserve(text_bytes(key));
    for (SortValue& value : values_) {
      const auto copy = texts_.insert(texts_.end(), value.text.begin(), value.text.end());
      value.text = std::string_view(copy, texts_.end());
    }
    values = values_;
  }
  OwnedSortKey(OwnedSortKey&&) = default;
  OwnedSortKey& operator=(OwnedSortKey&&) = default;

  // The memory of a copy of `key`, with the overhead of its allocations and of a map's node.
  static std::size_t bytes_of(const SortKey& key) {
    constexpr std::size_t kOverheadBytes = 128;
    return kOverheadBytes + sizeof(OwnedSortKey) + key.values.size_bytes() + text_bytes(key);
  }

 private:
  static std::size_t text_bytes(const SortKey& key) {
    std::size_t bytes = 0;
    for (const SortValue& value : key.values) bytes += value.text.size();
    return bytes;
  }

  std::vector<SortValue> values_;
  std::vector<char> texts_;
};

void write_sort_key(const SortKey& key, StateWriter& out) {
  for (const SortValue& value : key.values) {
    out.text(value.kind == SortValue::Kind::kMissing ? std::nullopt : std::optional(value.text));
  }
  key.position.write(out);
}

// The result points into the state and `values`.
SortKey read_sort_key(StateReader& in, const SortSpec& spec, std::vector<SortValue>& values) {
  values.clear();
  for (const SortSpec::Key& key : spec.keys) values.push_back(sort_value(key, in.text()));
  return {.values = values, .position = RowPosition::read(in)};
}

// The position is part of the row's key.
void write_row(const ReadRecord& row, StateWriter& out) {
  out.text(row.stream);
  out.integer(row.event_time);
  out.integer(row.event_nanos ? std::int64_t{*row.event_nanos} : -1);
  out.integer(row.level ? static_cast<int>(*row.level) : 0);
  out.text(row.origin);
  out.bytes(row.key);
  out.bytes(row.null_value ? std::nullopt : std::optional(row.value));
  out.count(row.fields.size());
  for (const FieldView& field : row.fields) {
    out.text(field.name);
    out.text(field.null_value ? std::nullopt : std::optional(field.value));
  }
}

// The result points into the state and `fields`.
ReadRecord read_row(StateReader& in, const RowPosition& position, std::vector<FieldView>& fields) {
  constexpr std::int64_t kNanosPerMillisecond = 1'000'000;
  ReadRecord row;
  row.stream = in.text().value_or("");
  row.stream_id = position.stream_id;
  row.shard = position.shard;
  row.offset = position.offset;
  row.append_time = position.append_time;
  row.event_time = in.integer();
  const std::int64_t nanos = in.integer();
  if (nanos >= 0) row.event_nanos = static_cast<std::uint32_t>(nanos);
  const std::int64_t level = in.integer();
  if (level > 0 && level <= static_cast<int>(Level::kFatal4)) row.level = static_cast<Level>(level);
  in.require(nanos < kNanosPerMillisecond && (level == 0 || row.level));
  row.origin = in.text().value_or("");
  row.key = in.bytes();
  const std::optional<Bytes> value = in.bytes();
  row.value = value.value_or(Bytes());
  row.null_value = !value;
  fields.clear();
  for (std::size_t left = in.length(); left > 0; --left) {
    const std::string_view name = in.text().value_or("");
    const std::optional<std::string_view> text = in.text();
    fields.push_back({.name = name, .value = text.value_or(""), .null_value = !text});
  }
  row.fields = fields;
  return row;
}

class SortStage final : public Collector {
 public:
  SortStage(const StageSpec& stage, const PipelineOptions& options)
      : spec_(std::get<SortSpec>(stage.operation)),
        rows_max_(spec_.limit.value_or(SortSpec::kDefaultRows)),
        bytes_max_(options.bytes_max),
        is_table_(!stage.input.empty()),
        reader_(key_names(), stage) {}

  Result<void> add(RowBlock& block, Selection rows, std::size_t bytes_max) override {
    if (rows.empty()) return {};
    TRY_ASSIGN(weights, block.weights(rows));
    TRY_ASSIGN(narrowed, narrow(block, rows));
    TRY_ASSIGN(best, best_of(block, narrowed));
    // A field is reported as missing only if the other rows lack it too.
    for (std::size_t i = 0; i < spec_.keys.size(); ++i) {
      if (narrowed.size() < rows.size() && reader_.is_missing(i)) TRY(reader_.text(block, i, rows));
    }
    // Once the stage is full, each row that enters displaces one from the end.
    std::size_t entering = std::min<std::uint64_t>(best.size(), rows_max_ - rows_.size());
    std::size_t held = bytes();
    for (auto last = rows_.rbegin();
         entering < best.size() && last != rows_.rend() && best[entering].key < last->first;
         ++last, ++entering) {
      held -= last->second.size();
    }
    if (entering < best.size()) held += OwnedSortKey::bytes_of(best[entering].key);
    TRY_ASSIGN(more, rebuild(block, best.first(entering), held, bytes_max));
    TRY(check_work(rows.size() * spec_.keys.size() * sizeof(SortValue)));
    if (weights.empty()) input_rows_ += rows.size();
    for (const std::uint64_t weight : weights) input_rows_ += weight;
    for (const Rows::value_type& row : more) bytes_ += bytes_of(row);
    rows_.merge(more);
    if (entering < best.size()) cutoff_.emplace(best[entering].key);
    drop_excess();
    return {};
  }

  // Records that are cut off by their time alone are only counted, so their block is not opened.
  [[nodiscard]] std::optional<CountedRows> counted_rows(TimeMs earliest,
                                                        TimeMs latest) const override {
    if (!is_by_time() || !has_rfc3339(earliest) || !has_rfc3339(latest)) return std::nullopt;
    const TimeMs best = spec_.keys.front().descending ? -latest : earliest;
    if (static_cast<double>(best) <= cutoff_rank() || !reader_.missing().empty())
      return std::nullopt;
    return CountedRows();
  }

  void write_state(StateWriter& out) const override {
    reader_.write_state(out);
    out.count(input_rows_);
    out.count(rows_.size());
    for (const auto& [key, row] : rows_) {
      write_sort_key(key, out);
      out.text(row);
    }
    out.flag(cutoff_.has_value());
    if (cutoff_) write_sort_key(*cutoff_, out);
  }

  Result<void> merge_state(StateReader& in) override {
    reader_.merge_state(in);
    input_rows_ += in.count();
    std::vector<SortValue> values;
    for (std::size_t left = in.length(); left > 0; --left) {
      const SortKey key = read_sort_key(in, spec_, values);
      const std::string_view row = in.text().value_or("");
      TRY(in.check());
      if (is_cut_off(key)) continue;
      StateReader trial(row);
      read_row(trial, key.position, fields_);
      trial.require(trial.at_end());
      TRY(trial.check());
      bytes_ += bytes_of(*rows_.emplace(key, row));
      drop_excess();
    }
    if (in.flag()) {
      const SortKey cutoff = read_sort_key(in, spec_, values);
      if (!is_cut_off(cutoff)) cutoff_.emplace(cutoff);
      drop_excess();
    }
    return in.check();
  }

  void finish() override {
    output_rows_ = rows_.size();
    if (cutoff_) cutoff_.emplace(SortKey());
  }

  std::optional<ReadRecord> next() override {
    if (rows_.empty()) return std::nullopt;
    bytes_ -= bytes_of(*rows_.begin());
    returned_ = rows_.extract(rows_.begin());
    StateReader row(returned_.mapped());
    return read_row(row, returned_.key().position, fields_);
  }

  void release() override {
    rows_.clear();
    bytes_ = 0;
  }

  [[nodiscard]] std::size_t bytes() const override {
    return bytes_ + (cutoff_ ? OwnedSortKey::bytes_of(*cutoff_) : 0);
  }

  void add_to_report(PipelineReport& report) const override {
    std::ranges::move(reader_.missing(), std::back_inserter(report.missing_fields));
    if (!output_rows_ || !cutoff_ || output_rows_ == spec_.limit) return;
    report.warnings.push_back(fmt::format(
        "truncated: 'sort' returned the first {} of {} rows; {}", grouped(*output_rows_),
        grouped(input_rows_),
        output_rows_ == rows_max_
            ? "for more, put '| limit N' directly after it"
            : fmt::format("more exceed {}, so select fewer fields with '| fields' before it",
                          human_bytes(bytes_max_))));
  }

 private:
  // The rows are encoded by write_row().
  using Rows = std::multimap<OwnedSortKey, std::string>;

  struct Candidate {
    SortKey key;
    Row row = 0;
  };

  [[nodiscard]] std::vector<std::string> key_names() const {
    std::vector<std::string> names;
    std::ranges::transform(spec_.keys, std::back_inserter(names), &SortSpec::Key::field);
    return names;
  }

  [[nodiscard]] bool is_by_time() const {
    return spec_.keys.front().field == kTimeName && !is_table_;
  }

  // Rows for which ranks_of() returns more than this are cut off.
  [[nodiscard]] double cutoff_rank() const {
    constexpr double kNoBound = std::numeric_limits<double>::infinity();
    if (!cutoff_) return kNoBound;
    const SortValue& value = cutoff_->values.front();
    const double sign = value.descending ? -1 : 1;
    if (!is_by_time()) return sign * value.number;
    const auto time = parse_calendar_time(value.text);
    if (!time || time_cell(to_millis(*time)) != value.text) return kNoBound;
    return sign * static_cast<double>(to_millis(*time));
  }

  // Returns a rank for each row, such that a row with a lower rank is sorted first. Returns nothing
  // if the numbers of the first field would not help.
  Result<std::span<double>> ranks_of(RowBlock& block, Selection rows) {
    const SortSpec::Key& key = spec_.keys.front();
    const bool is_time = is_by_time();
    const bool ends_in_text = cutoff_ && cutoff_->values.front().kind != SortValue::Kind::kNumber;
    if (key.field == kLevelName || (ends_in_text && !is_time)) return {};
    TRY_ASSIGN(numbers, reader_.numbers(block, 0, rows));
    // Times are compared as text, which is chronological only in RFC 3339.
    const auto is_date = [](double time) { return has_rfc3339(static_cast<TimeMs>(time)); };
    if (is_time && !std::ranges::all_of(numbers.values, is_date)) return {};
    TRY_ASSIGN(ranks, block.arena().allocate<double>(rows.size()));
    const double sign = key.descending ? -1 : 1;
    for (std::size_t i = 0; i < ranks.size(); ++i) {
      const bool is_number = numbers.kinds[i] == NumberVector::Kind::kNumber;
      ranks[i] = is_number ? sign * numbers.values[i] : std::numeric_limits<double>::infinity();
    }
    return ranks;
  }

  // Removes rows that can be neither in the result nor the cutoff, without formatting their values.
  Result<Selection> narrow(RowBlock& block, Selection rows) {
    TRY_ASSIGN(ranks, ranks_of(block, rows));
    if (ranks.empty()) return rows;
    double worst = cutoff_rank();
    TRY_ASSIGN(room, block.arena().allocate<double>(rows.size()));
    const auto is_near = [&worst](double rank) { return rank <= worst; };
    const std::span near(room.begin(), std::ranges::copy_if(ranks, room.begin(), is_near).out);
    if (near.size() > rows_max_) {
      std::ranges::nth_element(near, near.subspan(rows_max_).begin());
      worst = near[rows_max_];
    }
    TRY_ASSIGN(kept, block.arena().allocate<Row>(near.size()));
    std::size_t count = 0;
    for (std::size_t i = 0; i < ranks.size(); ++i) {
      if (is_near(ranks[i])) kept[count++] = rows[i];
    }
    return kept.first(count);
  }

  // Returns the value of each entry of a field.
  static Result<std::span<SortValue>> sort_values(RowBlock& block, const SortSpec::Key& key,
                                                  const Vector& texts) {
    TRY_ASSIGN(values, block.arena().allocate<SortValue>(texts.entries.size()));
    for (std::size_t i = 1; i < values.size(); ++i) values[i] = sort_value(key, texts.entries[i]);
    return values;
  }

  // Returns the first rows that are not cut off, in their order: at most one more than rows_max_.
  Result<std::span<Candidate>> best_of(RowBlock& block, Selection rows) {
    if (rows.empty()) return {};
    const std::size_t width = spec_.keys.size();
    TRY_ASSIGN(values, block.arena().allocate<SortValue>(rows.size() * width));
    for (std::size_t field = 0; field < width; ++field) {
      TRY_ASSIGN(texts, reader_.text(block, field, rows));
      TRY_ASSIGN(entries, sort_values(block, spec_.keys[field], texts));
      for (std::size_t i = 0; i < rows.size(); ++i)
        values[i * width + field] = entries[texts.codes[i]];
    }
    TRY_ASSIGN(positions, block.positions(rows));
    TRY_ASSIGN(all, block.arena().allocate<Candidate>(rows.size()));
    std::size_t count = 0;
    for (std::size_t i = 0; i < rows.size(); ++i) {
      const SortKey key{.values = values.subspan(i * width, width), .position = positions[i]};
      if (!is_cut_off(key)) all[count++] = {.key = key, .row = rows[i]};
    }
    const std::span<Candidate> best = all.first(count > rows_max_ ? rows_max_ + 1 : count);
    std::ranges::partial_sort(
        all.first(count), best.end(), [](const Candidate& left, const Candidate& right) {
          return left.row < right.row ? !(right.key < left.key) : left.key < right.key;
        });
    return best;
  }

  // Copies the records of `entering`. Fails if they and `held` bytes exceed `bytes_max`.
  static Result<Rows> rebuild(RowBlock& block, std::span<Candidate> entering, std::size_t held,
                              std::size_t bytes_max) {
    // A column is decoded fastest from front to back.
    std::ranges::sort(entering, {}, &Candidate::row);
    Rows rows;
    StateWriter out;
    std::size_t added = 0;
    for (const Candidate& candidate : entering) {
      TRY_ASSIGN(record, block.record(candidate.row));
      out.clear();
      write_row(record, out);
      const std::size_t size = out.result().size();
      added += OwnedSortKey::bytes_of(candidate.key) + size;
      if (held + added > bytes_max) break;
      TRY(check_work(size));
      TRY(block.arena().reserve(added + size));
      rows.emplace(candidate.key, out.result());
    }
    if (held + added > bytes_max)
      return fail(Errc::kTooLarge, "the rows do not fit into one reply");
    return rows;
  }

  static std::size_t bytes_of(const Rows::value_type& row) {
    return OwnedSortKey::bytes_of(row.first) + row.second.size();
  }

  [[nodiscard]] bool is_cut_off(const SortKey& key) const { return cutoff_ && *cutoff_ < key; }

  void drop_excess() {
    while (!rows_.empty()) {
      const auto last = std::prev(rows_.end());
      const bool is_beyond = is_cut_off(last->first);
      if (!is_beyond && rows_.size() <= rows_max_ && bytes() <= bytes_max_) return;
      bytes_ -= bytes_of(*last);
      const Rows::node_type dropped = rows_.extract(last);
      if (!is_beyond) cutoff_ = std::move(dropped.key());
    }
  }

  const SortSpec& spec_;
  const std::uint64_t rows_max_;
  const std::size_t bytes_max_;
  const bool is_table_;
  FieldReader reader_;
  Rows rows_;
  std::size_t bytes_ = 0;
  // The first row that was dropped. Later rows are rejected even if they would fit, so that the
  // result is a prefix of the full order.
  std::optional<OwnedSortKey> cutoff_;
  std::uint64_t input_rows_ = 0;
  // Set by finish().
  std::optional<std::uint64_t> output_rows_;
  Rows::node_type returned_;
  std::vector<FieldView> fields_;
};

}  // namespace

std::unique_ptr<Collector> make_sort_stage(const StageSpec& spec, const PipelineOptions& options) {
  return std::make_unique<SortStage>(spec, options);
}

}  // namespace lignum::query
