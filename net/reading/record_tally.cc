#include "net/reading/record_tally.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <boost/json/serialize.hpp>
#include <boost/json/string.hpp>
#include <cmath>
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
#include "net/query/counting.h"
#include "net/text/quantity_text.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/level.h"
#include "storage/format/utf8.h"

namespace lignum {

namespace {

constexpr TimeUs kSecondUs = 1'000'000;
constexpr std::size_t kBarMax = 40;
constexpr std::size_t kNameMax = 60;
constexpr std::string_view kHowToCount =
    "write level, a duration such as 1m, the name of a field, or several of them with commas";

// Short texts are compared at a glance: no fraction where all are whole seconds.
std::string time_text(TimeUs time, TimeUs interval, std::optional<Zone> zone) {
  if (!zone) return rfc3339(time, Zone::kUtc);
  const std::string text = short_time(time, *zone);
  return interval % kSecondUs == 0 ? text.substr(0, text.find('.')) : text;
}

// Cuts between characters.
std::string shortened(std::string text) {
  if (text.size() <= kNameMax) return text;
  std::size_t end = kNameMax;
  while (end > 0 && (static_cast<unsigned char>(text[end]) & 0xC0U) == 0x80U) --end;
  return text.substr(0, end) + "...";
}

constexpr std::array<std::string_view, 7> kFigures = {"sum", "avg", "min", "p50",
                                                      "p90", "p99", "max"};

// In the order of kFigures. There has to be a number.
std::array<double, kFigures.size()> figures_of(const Numbers& numbers) {
  return {numbers.sum,
          numbers.sum / static_cast<double>(numbers.count),
          numbers.least,
          query::percentile(numbers, 50),
          query::percentile(numbers, 90),
          query::percentile(numbers, 99),
          numbers.most};
}

// For people: all digits before the point, and at least three.
std::string figure_text(double figure) {
  constexpr double kExactMax = 1e15;
  const double size = std::abs(figure);
  if (size < 100 || !(size < kExactMax)) return fmt::format("{:.3g}", figure);
  return (figure < 0 ? "-" : "") + grouped(static_cast<std::uint64_t>(std::llround(size)));
}

// For programs. The last digits of a sum depend on the order of its numbers, and are left out.
std::string figure_json(double figure) {
  constexpr double kWholeMax = 9e15;
  if (!std::isfinite(figure)) return "null";
  const bool whole = figure == std::floor(figure) && std::abs(figure) < kWholeMax;
  return whole ? fmt::format("{:.0f}", figure) : fmt::format("{:.12g}", figure);
}

std::string text_json(const std::optional<std::string>& text) {
  return text ? boost::json::serialize(boost::json::string(value_for_json(*text))) : "null";
}

std::size_t characters_in(std::string_view text) {
  return static_cast<std::size_t>(std::ranges::count_if(
      text, [](char c) { return (static_cast<unsigned char>(c) & 0xC0U) != 0x80U; }));
}

// The first `names` columns are flush left, the next `numbers` flush right, and the rest as it is.
std::string aligned(const std::vector<std::vector<std::string>>& lines, std::size_t names,
                    std::size_t numbers) {
  std::vector<std::size_t> widths(names + numbers);
  for (const auto& cells : lines) {
    for (std::size_t i = 0; i < std::min(widths.size(), cells.size()); ++i) {
      widths[i] = std::max(widths[i], characters_in(cells[i]));
    }
  }
  std::string text;
  for (const auto& cells : lines) {
    std::string line;
    for (std::size_t i = 0; i < cells.size(); ++i) {
      const std::string space(i < widths.size() ? widths[i] - characters_in(cells[i]) : 0, ' ');
      line += (i < names ? cells[i] + space : space + cells[i]) + "  ";
    }
    text += line.substr(0, line.find_last_not_of(' ') + 1) + "\n";
  }
  return text;
}

}  // namespace

std::string value_for_json(const std::string& value) {
  return is_utf8(value) ? value : visible(value);
}

Result<CountBy> RecordTally::parse_by(std::string_view text) {
  const auto refuse = [text](std::string_view how) {
    return fail(Errc::kInvalidArgument, fmt::format("'{}': {}", text, how));
  };
  CountBy by;
  for (const auto piece : std::views::split(text, ',')) {
    std::string_view key(piece.begin(), piece.end());
    key.remove_prefix(std::min(key.size(), key.find_first_not_of(' ')));
    key = key.substr(0, key.find_last_not_of(' ') + 1);
    const auto interval = parse_duration(key);
    if (key.empty() || (interval && interval->count() <= 0)) return refuse(kHowToCount);
    if ((interval && by.interval > 0) || (key == "level" && by.level) || key == by.field) {
      return refuse("give one duration at most, and each name once");
    }
    if (interval) {
      by.interval = interval->count();
    } else if (key == "level") {
      by.level = true;
    } else if (by.second_field.empty()) {
      (by.field.empty() ? by.field : by.second_field) = key;
    } else {
      return refuse("two fields at most, beside level and a duration; filter by the third");
    }
  }
  if (text.empty()) return refuse(kHowToCount);
  return by;
}

RecordTally::Row& RecordTally::row_for(RecordGroup group, bool others) {
  if (others) group = {.time = group.time, .level = group.level};
  const auto [found, is_new] = rows_.try_emplace({group, others});
  if (is_new) found->second = {.group = std::move(group), .others = others};
  return found->second;
}

void RecordTally::add(const Counts& counts) {
  for (const auto& [group, records] : counts.records) {
    total_ += records;
    Values values(group.value, group.second_value);
    const bool has_values = values != Values();
    const bool room = (values_.size() < kValuesMax || values_.contains(values)) &&
                      (rows_.size() < kGroupsMax || rows_.contains({group, false}));
    if (has_values && room) values_[std::move(values)] += records;
    Row& row = row_for(group, has_values && !room);
    row.records += records;
    if (const auto found = counts.numbers.find(group); found != counts.numbers.end()) {
      query::add_numbers(row.numbers, found->second);
      with_numbers_ += found->second.count;
    }
  }
  for (const std::string& name : counts.other_fields) {
    if (names_.size() < query::kOtherFieldsMax) names_.insert(name);
  }
}

void RecordTally::keep_most_frequent(std::size_t count) {
  std::vector<std::pair<Values, std::uint64_t>> all(values_.begin(), values_.end());
  std::ranges::sort(all, [](const auto& left, const auto& right) {
    return std::tie(right.second, left.first) < std::tie(left.second, right.first);
  });
  all.resize(std::min(all.size(), count));
  values_ = {all.begin(), all.end()};
  for (auto& [key, row] : std::exchange(rows_, {})) {
    const Values values(row.group.value, row.group.second_value);
    const bool goes = values != Values() && !values_.contains(values);
    Row& kept = row_for(std::move(row.group), row.others || goes);
    kept.records += row.records;
    query::add_numbers(kept.numbers, row.numbers);
  }
}

std::optional<std::string> RecordTally::missing_field() const {
  if (total_ == 0) return std::nullopt;
  const auto none_has = [this](std::optional<std::string> Values::* member) {
    return std::ranges::none_of(values_,
                                [&](const auto& each) { return (each.first.*member).has_value(); });
  };
  if (!by_.field.empty() && none_has(&Values::first)) return by_.field;
  if (!by_.second_field.empty() && none_has(&Values::second)) return by_.second_field;
  return std::nullopt;
}

std::vector<RecordTally::Row> RecordTally::rows() const {
  std::vector<Row> rows;
  rows.reserve(rows_.size());
  for (const auto& [key, row] : rows_) rows.push_back(row);
  std::ranges::sort(rows, {}, [](const Row& row) {
    const RecordGroup& group = row.group;
    const bool without = !row.others && !group.value && !group.second_value;
    return std::make_tuple(group.time, -static_cast<int>(group.level.value_or(Level{})), without,
                           row.others, ~row.records, std::cref(group));
  });
  return rows;
}

std::vector<RecordTally::Row> RecordTally::printed_rows() const {
  std::vector<Row> all = rows();
  const std::size_t keys = key_names().size();
  if (keys == 0) all.resize(1);
  if (keys != 1 || by_.interval == 0 || all.empty()) return all;
  const TimeUs first = all.front().group.time;
  const auto last = static_cast<std::uint64_t>((all.back().group.time - first) / by_.interval);
  if (last >= kRowsMax) return all;
  std::vector<Row> filled(last + 1);
  for (std::size_t i = 0; i < filled.size(); ++i) {
    filled[i].group.time = first + static_cast<TimeUs>(i) * by_.interval;
  }
  for (Row& row : all) {
    const auto place = static_cast<std::size_t>((row.group.time - first) / by_.interval);
    filled[place] = std::move(row);
  }
  return filled;
}

std::vector<std::string> RecordTally::key_names() const {
  std::vector<std::string> names;
  if (by_.interval > 0) names.emplace_back("_time");
  if (by_.level) names.emplace_back("level");
  if (!by_.field.empty()) names.push_back(by_.field);
  if (!by_.second_field.empty()) names.push_back(by_.second_field);
  return names;
}

std::vector<std::optional<std::string>> RecordTally::keys_of(const Row& row,
                                                             std::optional<Zone> zone) const {
  const RecordGroup& group = row.group;
  std::vector<std::optional<std::string>> keys;
  if (by_.interval > 0) keys.emplace_back(time_text(group.time, by_.interval, zone));
  if (by_.level) keys.emplace_back();
  if (by_.level && group.level) keys.back() = level_name(*group.level);
  // The values of a row of others are not known.
  if (!by_.field.empty() && !row.others) keys.push_back(group.value);
  if (!by_.second_field.empty() && !row.others) keys.push_back(group.second_value);
  return keys;
}

namespace {

std::string key_cell(const std::optional<std::string>& key) {
  return key ? shortened(visible(*key)) : "(none)";
}

}  // namespace

std::string RecordTally::chart(Zone zone) const {
  const std::vector<std::string> names = key_names();
  const bool has_figures = !by_.of.empty();
  if (names.empty() && !has_figures) return fmt::format("{}\n", total_);
  std::vector<std::vector<std::string>> lines;
  if (names.size() > 1 || has_figures) {
    std::vector<std::string>& header = lines.emplace_back();
    for (const std::string& name : names) header.push_back(shortened(visible(name)));
    if (by_.interval > 0) header.front() = "time";
    header.emplace_back("records");
    if (has_figures) header.insert(header.end(), kFigures.begin(), kFigures.end());
  }
  const std::vector<Row> all = printed_rows();
  std::uint64_t most = 1;
  for (const Row& row : all) most = std::max(most, row.records);
  for (const Row& row : all) {
    std::vector<std::string>& cells = lines.emplace_back();
    std::ranges::transform(keys_of(row, zone), std::back_inserter(cells), key_cell);
    cells.resize(names.size(), "(others)");
    cells.push_back(grouped(row.records));
    if (row.numbers.count > 0) {
      std::ranges::transform(figures_of(row.numbers), std::back_inserter(cells), figure_text);
    } else if (!has_figures && row.records > 0) {
      // A single record among millions is still seen.
      cells.emplace_back(std::max<std::uint64_t>(1, row.records * kBarMax / most), '#');
    }
  }
  return aligned(lines, names.size(), 1 + (has_figures ? kFigures.size() : 0));
}

std::string RecordTally::json() const {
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
    if (!by_.of.empty()) text += fmt::format(R"(,"numbers":{})", row.numbers.count);
    for (std::size_t i = 0; row.numbers.count > 0 && i < kFigures.size(); ++i) {
      text +=
          fmt::format(R"(,"{}":{})", kFigures.at(i), figure_json(figures_of(row.numbers).at(i)));
    }
    text += "}\n";
  }
  return text;
}

}  // namespace lignum
