// The `sort` stage: keeps the first rows of an order, in bounded memory.

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <compare>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <map>
#include <memory>
#include <optional>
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
#include "storage/format/owned_record.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/count_types.h"
#include "storage/query/pipeline/field_reader.h"
#include "storage/query/pipeline/frequent_items.h"
#include "storage/query/pipeline/stage.h"
#include "storage/query/pipeline/stage_spec.h"
#include "storage/query/pipeline/state_codec.h"
#include "storage/text/units.h"

namespace lignum::query {

namespace {

// The value of one sort field in one row.
struct SortValue {
  // In this order, whatever the direction.
  enum class Kind : std::uint8_t { kNumber, kText, kMissing };
  Kind kind = Kind::kMissing;
  bool descending = false;
  double number = 0;
  std::string text = {};

  friend std::weak_ordering operator<=>(const SortValue& left, const SortValue& right) {
    if (left.kind != right.kind) return left.kind <=> right.kind;
    return left.descending ? ascending(right, left) : ascending(left, right);
  }
  // Only std::three_way_comparable needs it.
  [[maybe_unused]] friend bool operator==(const SortValue& left, const SortValue& right) {
    return std::is_eq(left <=> right);
  }

  static std::weak_ordering ascending(const SortValue& left, const SortValue& right) {
    if (left.kind != Kind::kNumber) return left.text <=> right.text;
    if (left.number < right.number) return std::weak_ordering::less;
    if (left.number > right.number) return std::weak_ordering::greater;
    // The digits decide between long integers, such as nanosecond times, that round to one double.
    return left.number < 0 ? right.digits() <=> left.digits() : left.digits() <=> right.digits();
  }

  // The length and the digits of an integer that a double may not represent; otherwise empty.
  [[nodiscard]] std::pair<std::size_t, std::string_view> digits() const {
    constexpr double kExactMax = 0x1p53;
    if (std::abs(number) < kExactMax) return {};
    const std::string_view rest = std::string_view(text).substr(text.find_first_not_of("+-0"));
    if (rest.find_first_not_of("0123456789") != std::string_view::npos) return {};
    return {rest.size(), rest};
  }
};

SortValue sort_value(const SortSpec::Key& key, std::optional<std::string> text) {
  SortValue value{.descending = key.descending};
  if (!text) return value;
  std::optional<double> number = number_in(*text);
  if (key.field == kLevelName) {
    if (const auto level = level_from_name(*text)) number = static_cast<int>(*level);
  }
  value.kind = number ? SortValue::Kind::kNumber : SortValue::Kind::kText;
  value.number = number.value_or(0);
  value.text = *std::move(text);
  return value;
}

struct SortKey {
  std::vector<SortValue> values;
  // Ties are in the order of a tail, so that the result does not depend on the order of arrival.
  std::tuple<WallTime, StreamId, ShardNumber, Offset> position;

  friend auto operator<=>(const SortKey&, const SortKey&) = default;
};

// The receiver knows the stream and the shard.
void write_row(const ReadRecord& row, StateWriter& out) {
  out.count(row.offset.value());
  out.integer(to_micros(row.append_time));
  out.integer(row.event_time);
  out.integer(row.event_nanos ? std::int64_t{*row.event_nanos} : -1);
  out.integer(row.level ? static_cast<int>(*row.level) : 0);
  out.bytes(row.key);
  out.bytes(row.null_value ? std::nullopt : std::optional(row.value));
  out.count(row.fields.size());
  for (const FieldView& field : row.fields) {
    out.text(field.name);
    out.text(field.null_value ? std::nullopt : std::optional(field.value));
  }
}

// The result points into the state, `origin` and `fields`.
ReadRecord read_row(StateReader& in, const Counts& origin, std::vector<FieldView>& fields) {
  constexpr std::int64_t kNanosPerMillisecond = 1'000'000;
  ReadRecord row;
  row.stream = origin.stream;
  row.stream_id = origin.stream_id;
  row.shard = origin.shard;
  row.offset = Offset(in.count());
  row.append_time = wall_time(in.integer());
  row.event_time = in.integer();
  const std::int64_t nanos = in.integer();
  if (nanos >= 0) row.event_nanos = static_cast<std::uint32_t>(nanos);
  const std::int64_t level = in.integer();
  if (level > 0 && level <= static_cast<int>(Level::kFatal4)) row.level = static_cast<Level>(level);
  in.require(nanos < kNanosPerMillisecond && (level == 0 || row.level));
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
        reader_(key_names(), stage.input) {}

  Result<void> add(const ReadRecord& row) override {
    ++input_rows_;
    Cells cells = reader_.read(row);
    SortKey key{.values = {}, .position = {row.append_time, row.stream_id, row.shard, row.offset}};
    key.values.reserve(cells.size());
    for (std::size_t i = 0; i < cells.size(); ++i) {
      key.values.push_back(sort_value(spec_.keys[i], std::move(cells[i])));
    }
    if (is_cut_off(key)) return {};
    bytes_ += bytes_of(*rows_.emplace(std::move(key), OwnedRecord(row)));
    drop_excess();
    return {};
  }

  FieldReader* projection() override { return &reader_; }

  // Decides only the rows whose first value alone puts them beyond the cutoff.
  Result<bool> add_projected(const ReadRecord& /*attributes*/, CellViews cells) override {
    if (!cutoff_ || sort_value(spec_.keys.front(), std::optional<std::string>(cells.front())) <=
                        cutoff_->values.front()) {
      return false;
    }
    ++input_rows_;
    return true;
  }

  Result<void> merge(Collector& other) override {
    auto& same = dynamic_cast<SortStage&>(other);
    reader_.merge(same.reader_);
    input_rows_ += same.input_rows_;
    bytes_ += std::exchange(same.bytes_, 0);
    rows_.merge(same.rows_);
    if (same.cutoff_ && !is_cut_off(*same.cutoff_)) cutoff_ = std::move(same.cutoff_);
    drop_excess();
    return {};
  }

  void write_state(StateWriter& out) const override {
    reader_.write_state(out);
    out.count(input_rows_ - rows_.size());
    out.count(rows_.size());
    std::vector<FieldView> fields;
    for (const auto& [key, row] : rows_) write_row(row.view(fields), out);
    out.flag(cutoff_.has_value());
    if (!cutoff_) return;
    for (const SortValue& value : cutoff_->values) {
      const bool is_missing = value.kind == SortValue::Kind::kMissing;
      out.text(is_missing ? std::nullopt : std::optional<std::string_view>(value.text));
    }
    out.integer(to_micros(std::get<WallTime>(cutoff_->position)));
    out.count(std::get<Offset>(cutoff_->position).value());
  }

  Result<void> merge_state(StateReader& in, const Counts& origin) override {
    reader_.merge_state(in);
    input_rows_ += in.count();
    for (std::size_t left = in.length(); left > 0; --left) {
      const ReadRecord row = read_row(in, origin, fields_);
      TRY(in.check());
      TRY(add(row));
    }
    if (!in.flag()) return {};
    SortKey cutoff;
    for (const SortSpec::Key& key : spec_.keys) {
      cutoff.values.push_back(sort_value(key, std::optional<std::string>(in.text())));
    }
    const WallTime append_time = wall_time(in.integer());
    cutoff.position = {append_time, origin.stream_id, origin.shard, Offset(in.count())};
    if (!is_cut_off(cutoff)) cutoff_ = std::move(cutoff);
    drop_excess();
    return {};
  }

  void finish() override {
    output_rows_ = rows_.size();
    if (cutoff_) cutoff_ = SortKey();
  }

  std::optional<ReadRecord> next() override {
    if (rows_.empty()) return std::nullopt;
    bytes_ -= bytes_of(*rows_.begin());
    returned_ = rows_.extract(rows_.begin());
    return returned_.mapped().view(fields_);
  }

  void release() override {
    rows_.clear();
    bytes_ = 0;
  }

  [[nodiscard]] std::size_t bytes() const override {
    return bytes_ + (cutoff_ ? bytes_of(*cutoff_) : 0);
  }
  [[nodiscard]] std::size_t values_read() const override { return reader_.size(); }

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
  using Rows = std::multimap<SortKey, OwnedRecord>;

  [[nodiscard]] std::vector<std::string> key_names() const {
    std::vector<std::string> names;
    std::ranges::transform(spec_.keys, std::back_inserter(names), &SortSpec::Key::field);
    return names;
  }

  static std::size_t bytes_of(const SortKey& key) {
    std::size_t bytes = sizeof key;
    for (const SortValue& value : key.values) bytes += sizeof value + value.text.size();
    return bytes;
  }

  static std::size_t bytes_of(const Rows::value_type& row) {
    return kTreeNodeBytes + bytes_of(row.first) + row.second.bytes();
  }

  [[nodiscard]] bool is_cut_off(const SortKey& key) const { return cutoff_ && key > *cutoff_; }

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
  FieldReader reader_;
  Rows rows_;
  std::size_t bytes_ = 0;
  // The first row that was dropped. Later rows are rejected even if they would fit, so that the
  // result is a prefix of the full order.
  std::optional<SortKey> cutoff_;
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
