#include "net/reading/record_tally.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/json/object.hpp>
#include <boost/json/serialize.hpp>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <tuple>
#include <vector>

#include "net/client/client.h"
#include "net/query/matching.h"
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

}  // namespace

Result<CountBy> RecordTally::parse_by(const std::string& text) {
  if (text == "level") return CountBy{.level = true};
  const auto interval = parse_duration(text);
  if (!interval) {
    if (!text.empty()) return CountBy{.field = text};
  } else if (interval->count() > 0) {
    return CountBy{.interval = interval->count()};
  }
  return fail(
      Errc::kInvalidArgument,
      fmt::format("'{}': write level, a duration such as 1m, or the name of a field", text));
}

void RecordTally::add(const Counts& counts) {
  for (const auto& [group, records] : counts.records) add(group, records);
  for (const std::string& name : counts.other_fields) {
    if (names_.size() < query::kOtherFieldsMax) names_.insert(name);
  }
}

void RecordTally::add(const RecordGroup& group, std::uint64_t records) {
  total_ += records;
  const bool without = (by_.level && !group.level) || (!by_.field.empty() && !group.value);
  if (without) {
    without_ += records;
  } else if (group.level) {
    by_number_[static_cast<std::int64_t>(*group.level)] += records;
  } else if (by_.interval > 0) {
    by_number_[group.time] += records;
  } else if (group.value) {
    const bool room = by_value_.size() < kValuesMax || by_value_.contains(*group.value);
    (room ? by_value_[*group.value] : others_) += records;
  }
}

std::vector<RecordTally::Row> RecordTally::times(TimeUs interval, std::optional<Zone> zone) const {
  std::vector<Row> rows;
  if (by_number_.empty()) return rows;
  const std::int64_t first = by_number_.begin()->first;
  const std::int64_t last = by_number_.rbegin()->first;
  const bool fill = static_cast<std::uint64_t>((last - first) / interval) < kRowsMax;
  std::int64_t expected = first;
  for (const auto& [start, records] : by_number_) {
    for (; fill && expected < start; expected += interval) {
      rows.push_back({.value = time_text(expected, interval, zone)});
    }
    rows.push_back({.value = time_text(start, interval, zone), .records = records});
    expected = start + interval;
  }
  return rows;
}

std::vector<RecordTally::Row> RecordTally::rows(std::optional<Zone> zone) const {
  if (by_.interval > 0) return times(by_.interval, zone);
  std::vector<Row> rows;
  // The most severe level first, and the most frequent value.
  for (auto level = by_number_.rbegin(); level != by_number_.rend(); ++level) {
    const auto number = static_cast<std::uint8_t>(level->first);
    rows.push_back({.value = std::string(level_name(Level{number})), .records = level->second});
  }
  for (const auto& [value, records] : by_value_) {
    rows.push_back({.value = value, .records = records});
  }
  if (!by_value_.empty()) {
    std::ranges::sort(rows, [](const Row& left, const Row& right) {
      return std::tie(right.records, left.value) < std::tie(left.records, right.value);
    });
  }
  if (others_ > 0) rows.push_back({.value = {}, .records = others_, .others = true});
  if (without_ > 0) rows.push_back({.value = {}, .records = without_});
  return rows;
}

std::optional<std::string> RecordTally::missing_field() const {
  if (by_.field.empty() || total_ == 0 || without_ < total_) return std::nullopt;
  return by_.field;
}

std::string RecordTally::chart(Zone zone) const {
  if (counts_all()) return fmt::format("{}\n", total_);
  std::vector<std::string> names;
  std::size_t name_width = 0;
  std::uint64_t most = 1;
  const std::vector<Row> all = rows(zone);
  for (const Row& row : all) {
    names.push_back(row.value    ? shortened(visible(*row.value))
                    : row.others ? "(others)"
                                 : "(none)");
    name_width = std::max(name_width, names.back().size());
    most = std::max(most, row.records);
  }
  const std::size_t count_width = grouped(most).size();
  std::string text;
  for (std::size_t i = 0; i < all.size(); ++i) {
    const std::uint64_t records = all[i].records;
    // A single record among millions is still seen.
    const std::uint64_t bar =
        records == 0 ? 0 : std::max<std::uint64_t>(1, records * kBarMax / most);
    const std::string line = fmt::format("{:<{}}  {:>{}}  {}", names[i], name_width,
                                         grouped(records), count_width, std::string(bar, '#'));
    text += line.substr(0, line.find_last_not_of(' ') + 1) + "\n";
  }
  return text;
}

std::string RecordTally::json() const {
  if (counts_all()) return fmt::format("{{\"records\":{}}}\n", total_);
  std::string text;
  for (const Row& row : rows(std::nullopt)) {
    boost::json::object object;
    if (row.others) {
      object["others"] = true;
    } else if (row.value && is_utf8(*row.value)) {
      object["value"] = *row.value;
    } else if (row.value) {
      object["value"] = visible(*row.value);
    } else {
      object["value"] = nullptr;
    }
    object["records"] = row.records;
    text += boost::json::serialize(object) + "\n";
  }
  return text;
}

}  // namespace lignum
