#include "net/client/tail/count_table.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <boost/json/serialize.hpp>
#include <boost/json/string.hpp>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <optional>
#include <ranges>
#include <span>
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
#include "storage/query/exec/aggregator.h"
#include "storage/query/exec/count_sink.h"
#include "storage/query/exec/key_table.h"
#include "storage/query/exec/state_codec.h"
#include "storage/query/statistic_format.h"
#include "storage/text/encoding.h"
#include "storage/text/secret_hash.h"
#include "storage/text/table_layout.h"
#include "storage/text/time_zone.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum {

namespace {

// The shortest time after which a local date can recur.
constexpr Duration kYear = 364 * kDay;
constexpr std::size_t kBarMax = 40;
// Charged for each group and each value besides its key. Groups are far more compact than the rows
// that are printed from them, so without this a table that fits could be too large to print.
constexpr std::size_t kCountedRowBytes = 96;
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
      bytes_max_(bytes_max),
      counts_(by_) {
  request_.interval = buckets_.resolution();
  request_.encoded = true;
}

Result<void> CountTable::add(const Counts& counts) {
  TRY(counts_.merge(counts, [this](WallTime time) -> std::optional<WallTime> {
    const WallTime start = buckets_.start_of(time);
    if (!intervals_max_) return start;
    if (intervals_.size() < *intervals_max_) intervals_.insert(start);
    if (intervals_.contains(start)) return start;
    is_truncated_ = true;
    return std::nullopt;
  }));
  index_groups();
  if (bytes() - fixed_bytes_ > bytes_max_) evict();
  if (fixed_bytes_ <= 2 * bytes_max_) return {};
  return fail(Errc::kTooLarge, fmt::format("the result of this count exceeds {}; count by a longer "
                                           "duration, or over a shorter time range",
                                           exact_size(2 * bytes_max_)));
}

std::size_t CountTable::bytes() const {
  return counts_.groups().bytes() + series_.bytes() +
         kCountedRowBytes * (series_of_.size() + series_.size());
}

// A second copy of long values would halve the number that fit. So a series is found by the hash of
// its values, which are compared with those of its first group. A collision takes the next tag.
std::uint32_t CountTable::series_for(Group group, const query::CountKey& key) {
  const auto hash = [](std::optional<std::string_view> text) {
    return text.transform(SecretHash()).value_or(0);
  };
  for (auto tag = static_cast<std::int64_t>((31 * hash(key.value) + hash(key.second_value)) / 4);;
       ++tag) {
    const std::uint32_t series = series_.insert({.tag = tag});
    if (series == first_groups_.size()) first_groups_.push_back(group);
    const query::CountKey first = key_of(first_groups_[series]);
    if (first.value == key.value && first.second_value == key.second_value) return series;
  }
}

void CountTable::index_groups() {
  for (auto group = static_cast<Group>(series_of_.size()); group < counts_.groups().size();
       ++group) {
    const query::CountKey key = key_of(group);
    if (!key.value && !key.second_value) {
      series_of_.push_back(query::KeyTable::kNone);
      fixed_bytes_ += kCountedRowBytes + counts_.groups().bytes(group);
      continue;
    }
    has_field_ = has_field_ || key.value.has_value();
    has_second_field_ = has_second_field_ || key.second_value.has_value();
    series_of_.push_back(series_for(group, key));
  }
  series_errors_.resize(series_.size(), error_max_);
}

std::vector<CountTable::Series> CountTable::all_series() const {
  std::vector<Series> all;
  all.reserve(series_.size());
  for (Group group = 0; group < series_of_.size(); ++group) {
    const std::uint32_t number = series_of_[group];
    if (number == query::KeyTable::kNone) continue;
    if (number == all.size()) {
      all.push_back({.number = number, .bytes = kCountedRowBytes + query::KeyTable::kKeyBytes});
    }
    all[number].records += counts_.groups().count(group);
    all[number].bytes += kCountedRowBytes + counts_.groups().bytes(group);
  }
  return all;
}

void CountTable::move_to_others(std::span<const Series> moved) {
  constexpr std::uint64_t kMoved = ~std::uint64_t{0};
  for (const Series& series : moved) series_errors_[series.number] = kMoved;
  query::Aggregator& groups = counts_.groups();
  query::StateWriter buffer;
  std::vector<Group> targets;
  // The loop also visits the groups that it adds.
  for (Group group = 0; group < groups.size(); ++group) {
    targets.push_back(group);
    if (group >= series_of_.size() || series_of_[group] == query::KeyTable::kNone ||
        series_errors_[series_of_[group]] != kMoved) {
      continue;
    }
    const query::CountKey key = key_of(group);
    const query::CountKey others{.time = key.time, .level = key.level, .stream = ""};
    targets.back() = groups.add(others.encode(buffer), 0);
  }
  groups.regroup(targets);
  // The remaining series are numbered again, in the same order.
  std::erase(series_errors_, kMoved);
  series_ = {};
  series_of_.clear();
  first_groups_.clear();
  fixed_bytes_ = 0;
  index_groups();
}

void CountTable::evict() {
  const auto upper_bound = [this](const Series& series) {
    return series.records + series_errors_[series.number];
  };
  std::vector<Series> rarest = all_series();
  std::ranges::sort(rarest, {}, upper_bound);
  std::size_t left = 0;
  for (const Series& series : rarest) left += series.bytes;
  std::size_t evicted = 0;
  for (; left > bytes_max_ / 4 * 3; ++evicted) {
    error_max_ = std::max(error_max_, upper_bound(rarest[evicted]));
    left -= rarest[evicted].bytes;
  }
  move_to_others(std::span(rarest).first(evicted));
}

void CountTable::keep_most_frequent(std::size_t count) {
  if (series_.size() <= count) return;
  std::vector<Series> all = all_series();
  const std::span<Series> rest = std::span(all).subspan(count);
  std::ranges::nth_element(std::span(all), rest.begin(),
                           [this](const Series& left, const Series& right) {
                             if (left.records != right.records) return left.records > right.records;
                             const query::CountKey first = key_of(first_groups_[left.number]);
                             const query::CountKey second = key_of(first_groups_[right.number]);
                             return std::tie(first.value, first.second_value) <
                                    std::tie(second.value, second.second_value);
                           });
  move_to_others(rest);
}

std::uint64_t CountTable::with_numbers() const {
  return by_.of.empty() ? 0 : counts_.groups().total_numbers(0);
}

std::optional<std::string> CountTable::missing_field() const {
  if (total() == 0) return std::nullopt;
  if (!by_.field.empty() && !has_field_) return by_.field;
  if (!by_.second_field.empty() && !has_second_field_) return by_.second_field;
  return std::nullopt;
}

std::size_t CountTable::output_bytes() const {
  // A row, its sort key and its line. Strings need twice their size while they grow.
  constexpr std::size_t kRowBytes = sizeof(Row) + 2 * std::size_t{200};
  const std::size_t names = escaped_size(by_.field) + escaped_size(by_.second_field);
  // The histograms become maps, which are a third larger.
  std::size_t bytes = by_.of.empty() ? 0 : counts_.bytes() / 3 * 4;
  for (Group group = 0; group < series_of_.size(); ++group) {
    // Every row repeats the names and the values.
    const query::CountKey key = key_of(group);
    const std::size_t text =
        escaped_size(key.value.value_or("")) + escaped_size(key.second_value.value_or(""));
    bytes += kRowBytes + 2 * names + 3 * text;
  }
  return bytes;
}

std::vector<CountTable::Row> CountTable::rows() const {
  // Rows own strings and maps, so it is much faster to sort their keys.
  using Text = std::optional<std::string_view>;
  std::vector<std::tuple<WallTime, int, bool, bool, std::uint64_t, Text, Text, Group>> order;
  order.reserve(series_of_.size());
  for (Group group = 0; group < series_of_.size(); ++group) {
    const query::CountKey key = key_of(group);
    const bool others = key.stream.has_value();
    const bool without = !others && !key.value && !key.second_value;
    order.emplace_back(
        key.time, -static_cast<int>(key.level.and_then(level_from_name).value_or(Level{})), without,
        others, ~counts_.groups().count(group), key.value, key.second_value, group);
  }
  std::ranges::sort(order);
  std::vector<Row> rows;
  rows.reserve(order.size());
  for (const auto& sorted : order) {
    const Group group = std::get<Group>(sorted);
    const query::CountKey key = key_of(group);
    const std::uint32_t series = series_of_[group];
    const std::uint64_t error = series == query::KeyTable::kNone ? 0 : series_errors_[series];
    rows.push_back({.group = key.to_group(),
                    .others = key.stream.has_value(),
                    .records = counts_.groups().count(group),
                    .error_max = key.stream ? error_max_ : error,
                    .numbers = counts_.numbers(group)});
  }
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
  if (names.empty() && !has_statistics) return fmt::format("{}\n", total());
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
