#include "net/client/tail/count_table.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <boost/json/serialize.hpp>
#include <boost/json/string.hpp>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <iterator>
#include <optional>
#include <ranges>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/format/level.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/statistic_format.h"
#include "storage/text/encoding.h"
#include "storage/text/table_layout.h"
#include "storage/text/time_zone.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum {

namespace {

// The shortest time after which a local date can recur.
constexpr Duration kYear = 364 * kDay;
constexpr std::size_t kBarMax = 40;
// The overhead of a std::map node, including the allocator's header.
constexpr std::size_t kMapNodeBytes = 48;
constexpr std::string_view kHowToCount =
    "expected level, a duration such as 1m, a field name, or a comma-separated list of these";

// Omits the fraction when the interval is a whole number of seconds, for readability.
std::string time_text(WallTime time, Duration interval, std::optional<Zone> zone) {
  if (!zone) return rfc3339(time, Zone::kUtc);
  const std::string text = short_time(time, *zone);
  return interval % kSecond == Duration::zero() ? text.substr(0, text.find('.')) : text;
}

constexpr std::array<std::string_view, 7> kStatistics = {"sum", "avg", "min", "p50",
                                                         "p90", "p99", "max"};

// Returns the statistics in the order of kStatistics. `numbers` must not be empty.
std::array<double, kStatistics.size()> statistics_of(const Numbers& numbers) {
  return {query::printed_sum(numbers),
          query::printed_average(numbers),
          numbers.least,
          query::percentile(numbers, 50),
          query::percentile(numbers, 90),
          query::percentile(numbers, 99),
          numbers.most};
}

std::string statistic_cell(std::string_view name, double statistic) {
  return query::statistic_text(statistic, /*may_round=*/name == "avg" || name.starts_with('p'));
}

// Returns the JSON members for a row's statistics, each preceded by a comma.
std::string numbers_json(const Numbers& numbers) {
  std::string text = fmt::format(R"(,"numbers":{})", numbers.count);
  if (numbers.count == 0) return text;
  const auto statistics = statistics_of(numbers);
  for (std::size_t i = 0; i < kStatistics.size(); ++i) {
    text += fmt::format(R"(,"{}":{})", kStatistics.at(i), query::statistic_json(statistics.at(i)));
  }
  return query::is_rounded(numbers) ? text + R"(,"rounded":true)" : text;
}

std::string text_json(const std::optional<std::string>& text) {
  return text ? boost::json::serialize(boost::json::string(value_for_json(*text))) : "null";
}

}  // namespace

std::string value_for_json(const std::string& value) {
  return is_utf8(value) ? value : visible(value);
}

Result<CountBy> CountTable::parse_by(std::string_view text) {
  const auto refuse = [text](std::string_view how) {
    return fail(Errc::kInvalidArgument, fmt::format("'{}': {}", text, how));
  };
  CountBy by;
  for (const auto part : std::views::split(text, ',')) {
    const std::string_view key = strip(std::string_view(part), " ");
    const auto interval = parse_duration(key);
    if (key.empty() || (interval && *interval <= Duration::zero())) return refuse(kHowToCount);
    if ((interval && by.interval > Duration::zero()) || (key == "level" && by.level) ||
        key == by.field) {
      return refuse("specify at most one duration, and each name only once");
    }
    if (interval) {
      by.interval = *interval;
    } else if (key == "level") {
      by.level = true;
    } else if (by.second_field.empty()) {
      (by.field.empty() ? by.field : by.second_field) = key;
    } else {
      return refuse(
          "at most two fields are allowed in addition to level and a duration; filter by the "
          "third");
    }
  }
  if (text.empty()) return refuse(kHowToCount);
  return by;
}

CountTable::CountTable(CountBy by, TimeZone zone, std::size_t bytes_max)
    : by_(std::move(by)),
      buckets_(by_.interval, std::move(zone)),
      request_(by_),
      bytes_max_(bytes_max) {
  request_.interval = buckets_.resolution();
}

void CountTable::Series::add(const CellKey& key, std::uint64_t more, const Numbers* numbers) {
  const auto [found, is_new] = cells.try_emplace(key);
  if (is_new) bytes += kMapNodeBytes + sizeof *found;
  Cell& cell = found->second;
  cell.records += more;
  records += more;
  if (numbers == nullptr) return;
  const std::size_t before = cell.numbers.rounded.size();
  query::add_numbers(cell.numbers, *numbers);
  bytes += (cell.numbers.rounded.size() - before) * (kMapNodeBytes + 2 * sizeof(double));
}

Result<void> CountTable::add(const Counts& counts) {
  for (const auto& [group, records] : counts.records) {
    const auto found = counts.numbers.find(group);
    const Numbers* const numbers = found == counts.numbers.end() ? nullptr : &found->second;
    total_ += records;
    if (numbers != nullptr) with_numbers_ += numbers->count;
    const CellKey key(start_of(group.time), group.level);
    if (!group.value && !group.second_value) {
      without_.add(key, records, numbers);
      continue;
    }
    has_field_ = has_field_ || group.value.has_value();
    has_second_field_ = has_second_field_ || group.second_value.has_value();
    const auto [value, is_new] = values_.try_emplace({group.value, group.second_value});
    Series& series = value->second;
    const std::size_t before = series.bytes;
    if (is_new) {
      series.error_max = error_max_;
      series.bytes = kMapNodeBytes + sizeof *value + group.value.value_or("").size() +
                     group.second_value.value_or("").size();
    }
    series.add(key, records, numbers);
    value_bytes_ += series.bytes - before;
    if (value_bytes_ > bytes_max_) evict();
  }
  for (const std::string& name : counts.other_fields) {
    if (names_.size() < query::kOtherFieldsMax) names_.insert(name);
  }
  if (without_.bytes + others_.bytes <= 2 * bytes_max_) return {};
  return fail(Errc::kTooLarge, fmt::format("the result of this count exceeds {}; count by a longer "
                                           "duration, or over a shorter time range",
                                           exact_size(2 * bytes_max_)));
}

void CountTable::move_to_others(SeriesMap::iterator value) {
  for (const auto& [key, cell] : value->second.cells) {
    others_.add(key, cell.records, &cell.numbers);
  }
  value_bytes_ -= value->second.bytes;
  values_.erase(value);
}

void CountTable::evict() {
  const auto upper_bound = [](SeriesMap::iterator value) {
    return value->second.records + value->second.error_max;
  };
  std::vector<SeriesMap::iterator> rarest;
  rarest.reserve(values_.size());
  for (auto value = values_.begin(); value != values_.end(); ++value) rarest.push_back(value);
  std::ranges::sort(rarest, {}, upper_bound);
  for (const SeriesMap::iterator value : rarest) {
    if (value_bytes_ <= bytes_max_ / 4 * 3) break;
    error_max_ = std::max(error_max_, upper_bound(value));
    move_to_others(value);
  }
}

void CountTable::keep_most_frequent(std::size_t count) {
  std::vector<SeriesMap::iterator> all;
  all.reserve(values_.size());
  for (auto value = values_.begin(); value != values_.end(); ++value) all.push_back(value);
  std::ranges::sort(all, [](auto left, auto right) {
    return std::tie(right->second.records, left->first) <
           std::tie(left->second.records, right->first);
  });
  for (std::size_t i = count; i < all.size(); ++i) move_to_others(all[i]);
}

std::optional<std::string> CountTable::missing_field() const {
  if (total_ == 0) return std::nullopt;
  if (!by_.field.empty() && !has_field_) return by_.field;
  if (!by_.second_field.empty() && !has_second_field_) return by_.second_field;
  return std::nullopt;
}

std::size_t CountTable::output_bytes() const {
  // Vectors and strings need twice their size while they grow.
  constexpr std::size_t kRowBytes = 2 * (sizeof(Row) + 100);
  const std::size_t names = escaped_size(by_.field) + escaped_size(by_.second_field);
  // Every row repeats the names and the values.
  const auto bytes_of = [&](const Values& values, const Series& series) {
    const std::size_t text =
        escaped_size(values.first.value_or("")) + escaped_size(values.second.value_or(""));
    const std::size_t numbers = by_.of.empty() ? 0 : series.bytes;
    return numbers + series.cells.size() * (kRowBytes + 2 * names + 3 * text);
  };
  std::size_t bytes = bytes_of({}, without_) + bytes_of({}, others_);
  for (const auto& [values, series] : values_) bytes += bytes_of(values, series);
  return bytes;
}

std::vector<CountTable::Row> CountTable::rows() const {
  std::vector<Row> rows;
  const auto add_rows = [&](const Values& values, const Series& series) {
    const bool others = &series == &others_;
    for (const auto& [key, cell] : series.cells) {
      rows.push_back({.group = {.time = key.first,
                                .level = key.second,
                                .value = values.first,
                                .second_value = values.second},
                      .others = others,
                      .records = cell.records,
                      .error_max = others ? error_max_ : series.error_max,
                      .numbers = cell.numbers});
    }
  };
  for (const auto& [values, series] : values_) add_rows(values, series);
  add_rows({}, without_);
  add_rows({}, others_);
  std::ranges::sort(rows, {}, [](const Row& row) {
    const RecordGroup& group = row.group;
    const bool without = !row.others && !group.value && !group.second_value;
    return std::make_tuple(group.time, -static_cast<int>(group.level.value_or(Level{})), without,
                           row.others, ~row.records, std::cref(group));
  });
  return rows;
}

std::vector<CountTable::Row> CountTable::printed_rows() const {
  std::vector<Row> all = rows();
  const std::size_t keys = key_names().size();
  if (keys == 0) all.resize(1);
  if (keys != 1 || by_.interval == Duration::zero() || all.empty()) return all;
  if (std::cmp_greater_equal((all.back().group.time - all.front().group.time) / by_.interval,
                             kRowsMax))
    return all;
  std::vector<Row> filled;
  WallTime next = all.front().group.time;
  for (Row& row : all) {
    for (; next < row.group.time; next = buckets_.next_start(next)) {
      filled.emplace_back().group.time = next;
    }
    next = buckets_.next_start(row.group.time);
    filled.push_back(std::move(row));
  }
  return filled;
}

std::vector<std::string> CountTable::key_names() const {
  std::vector<std::string> names;
  if (by_.interval > Duration::zero()) names.emplace_back("_time");
  if (by_.level) names.emplace_back("level");
  if (!by_.field.empty()) names.push_back(by_.field);
  if (!by_.second_field.empty()) names.push_back(by_.second_field);
  return names;
}

std::vector<std::optional<std::string>> CountTable::keys_of(const Row& row,
                                                            std::optional<Zone> zone) const {
  const RecordGroup& group = row.group;
  std::vector<std::optional<std::string>> keys;
  if (by_.interval > Duration::zero()) keys.emplace_back(time_text(group.time, by_.interval, zone));
  if (by_.level) keys.emplace_back();
  if (by_.level && group.level) keys.back() = level_name(*group.level);
  // The "others" row has no values.
  if (!by_.field.empty() && !row.others) keys.push_back(group.value);
  if (!by_.second_field.empty() && !row.others) keys.push_back(group.second_value);
  return keys;
}

namespace {

std::string key_cell(const std::optional<std::string>& key) {
  return key ? shortened_cell(visible(*key)) : "(none)";
}

// "2026 "
std::string year_text(WallTime time, Zone zone) {
  const std::string text = rfc3339(time, zone);
  return text.substr(0, text.find('-', 1)) + ' ';
}

// Returns the footnotes that explain approximations.
std::string caveats(const std::vector<CountTable::Row>& rows, std::uint64_t error_max) {
  std::string text;
  if (error_max > 0) {
    text += fmt::format(
        "approximate: too many different values; each may have up to {} more records, which are "
        "counted in (others)\n",
        grouped(error_max));
  }
  if (std::ranges::any_of(rows, query::is_rounded, &CountTable::Row::numbers)) {
    text += "approximate: numbers and sums with more than 15 digits are rounded\n";
  }
  return text;
}

}  // namespace

std::string CountTable::chart(Zone zone) const {
  const std::vector<std::string> names = key_names();
  const bool has_statistics = !by_.of.empty();
  if (names.empty() && !has_statistics) return fmt::format("{}\n", total_);
  std::vector<std::vector<std::string>> lines;
  if (names.size() > 1 || has_statistics) {
    std::vector<std::string>& header = lines.emplace_back();
    for (const std::string& name : names) header.push_back(shortened_cell(visible(name)));
    if (by_.interval > Duration::zero()) header.front() = "time";
    header.emplace_back("records");
    if (has_statistics) header.insert(header.end(), kStatistics.begin(), kStatistics.end());
  }
  const std::vector<Row> all = printed_rows();
  std::uint64_t most = 1;
  for (const Row& row : all) most = std::max(most, row.records);
  const bool needs_years = !all.empty() && all.back().group.time - all.front().group.time >= kYear;
  for (const Row& row : all) {
    std::vector<std::string>& cells = lines.emplace_back();
    std::ranges::transform(keys_of(row, zone), std::back_inserter(cells), key_cell);
    if (needs_years) cells.front().insert(0, year_text(row.group.time, zone));
    cells.resize(names.size(), "(others)");
    cells.push_back(grouped(row.records));
    if (row.numbers.count > 0) {
      std::ranges::transform(kStatistics, statistics_of(row.numbers), std::back_inserter(cells),
                             statistic_cell);
    } else if (!has_statistics && row.records > 0) {
      // Show at least one bar segment, even for one record among millions.
      cells.emplace_back(std::max<std::uint64_t>(1, row.records * kBarMax / most), '#');
    }
  }
  std::vector<Alignment> columns(names.size(), Alignment::kLeft);
  columns.insert(columns.end(), 1 + (has_statistics ? kStatistics.size() : 0), Alignment::kRight);
  return TableLayout(std::move(columns)).format(lines) + caveats(all, error_max_);
}

std::string CountTable::json() const {
  const std::vector<std::string> names = key_names();
  std::string text;
  for (const Row& row : printed_rows()) {
    const auto keys = keys_of(row, std::nullopt);
    text += '{';
    if (names.size() == 1 && !row.others) text += fmt::format(R"("value":{},)", text_json(keys[0]));
    if (names.size() > 1) {
      std::vector<std::string> members;
      members.reserve(keys.size());
      for (std::size_t i = 0; i < keys.size(); ++i) {
        members.push_back(text_json(names[i]) + ":" + text_json(keys[i]));
      }
      text += fmt::format(R"("values":{{{}}},)", fmt::join(members, ","));
    }
    if (row.others) text += R"("others":true,)";
    text += fmt::format(R"("records":{})", row.records);
    if (row.error_max > 0) text += fmt::format(R"(,"error_max":{})", row.error_max);
    if (!by_.of.empty()) text += numbers_json(row.numbers);
    text += "}\n";
  }
  return text;
}

}  // namespace lignum
