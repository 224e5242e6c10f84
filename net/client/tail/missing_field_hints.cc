#include "net/client/tail/missing_field_hints.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "storage/parse/field_mapping.h"
#include "storage/query/count_aggregation.h"
#include "storage/query/matching.h"
#include "storage/query/query.h"
#include "storage/text/measure.h"
#include "storage/text/spelling.h"
#include "storage/text/units.h"
#include "storage/text/utf8.h"

namespace lignum {

namespace {

using Names = std::set<std::string, std::less<>>;

constexpr std::uint64_t kSampleMax = 1'000;
constexpr std::chrono::seconds kWaitLimit{2};
constexpr std::size_t kNamesShownMax = 20;
// Limits for the field names that a sample keeps as suggestions.
constexpr std::size_t kNamesMax = 1'000;
constexpr std::size_t kNameBytesMax = 256;

// Names the most similar field, or else all of them. Empty if there are none.
std::string other_fields_text(std::string_view name, const Names& others) {
  // The agent stores the labels of a pod with this prefix.
  if (const std::string label = fmt::format("label.{}", name); others.contains(label))
    return fmt::format("; did you mean '{}'?", visible(label));
  const auto nearest = closest_match(name, {others.begin(), others.end()});
  if (nearest) return fmt::format("; did you mean '{}'?", visible(*nearest));
  if (others.empty()) return {};
  std::vector<std::string> shown;
  for (const std::string& other : others) {
    if (shown.size() < kNamesShownMax) shown.push_back(visible(other));
  }
  return fmt::format("; available fields: {}{}", fmt::join(shown, ", "),
                     others.size() > shown.size() ? ", ..." : "");
}

// Suggests what to use in a query instead of an unknown field name. Empty if there is no
// suggestion.
std::string advice_for(std::string_view name, const Names& others) {
  if (name == "stream") return "; the name of the stream is _stream";
  switch (storage::role_of(name)) {
    case storage::MemberRole::kMessage:
      return "; the message is msg, as in msg:timeout";
    case storage::MemberRole::kLevel:
      return "; levels are written like level:error or level:>=warn";
    case storage::MemberRole::kTime:
      return "; the time range is selected outside the query, and a stage reads the time as _time";
    case storage::MemberRole::kNone:
      break;
  }
  return other_fields_text(name, others);
}

// The same for `count --by`.
std::string count_advice_for(std::string_view name, const Names& others) {
  constexpr auto kIntervals =
      std::to_array<std::pair<std::string_view, std::string_view>>({{"second", "1s"},
                                                                    {"minute", "1m"},
                                                                    {"hour", "1h"},
                                                                    {"day", "1d"},
                                                                    {"date", "1d"},
                                                                    {"week", "7d"},
                                                                    {"month", "30d"}});
  for (const auto& [unit, duration] : kIntervals) {
    if (name != unit && name != fmt::format("{}s", unit)) continue;
    return fmt::format("; to count by time, give a duration: --by {}", duration);
  }
  if (name == "stream") return "; to count by stream, use --by _stream";
  if (name == "shard") return "; to compare shards, count each shard separately";
  switch (storage::role_of(name)) {
    case storage::MemberRole::kMessage:
      return "; to count by message, use --by msg";
    case storage::MemberRole::kLevel:
      return "; to count by level, use --by level";
    case storage::MemberRole::kTime:
      return "; to count by time, give a duration: --by 1h";
    case storage::MemberRole::kNone:
      break;
  }
  return other_fields_text(name, others);
}

struct Sample {
  std::uint64_t records = 0;
  // True if the sample contains every record.
  bool is_all = false;
  Names names;
  // A hint about a value that has the requested one as its prefix, such as ssh.service or
  // web1.example.com, or about a unit that only the query or only the value has.
  std::optional<std::string> value_hint;
};

std::optional<std::string> longer_value(const FieldView& field,
                                        const std::vector<query::QueriedField>& wanted) {
  const auto found = std::ranges::find_if(wanted, [&](const query::QueriedField& one) {
    return one.equality && !one.excluded && one.name == field.name &&
           field.value.starts_with(one.value + ".");
  });
  if (found == wanted.end()) return std::nullopt;
  return fmt::format("some records have {0}={1}; {0}:{2} finds them, too", visible(found->name),
                     visible(field.value), visible(found->value));
}

std::optional<std::string> missing_unit(const FieldView& field,
                                        const std::vector<query::QueriedField>& wanted) {
  const bool wants_duration = std::ranges::any_of(wanted, [&](const query::QueriedField& one) {
    return one.is_duration && one.name == field.name;
  });
  if (!wants_duration || query::number_in(field.value).value_or(0) == 0) return std::nullopt;
  return fmt::format("some records have {}={}, without a unit; compare it with a plain number",
                     visible(field.name), field.value);
}

std::optional<std::string> unexpected_unit(const FieldView& field,
                                           const std::vector<query::QueriedField>& wanted) {
  const bool wants_number = std::ranges::any_of(wanted, [&](const query::QueriedField& one) {
    return one.is_number && one.name == field.name;
  });
  if (!wants_number || measure(field.value, MeasureUnit::kNone)) return std::nullopt;
  const bool is_duration = measure(field.value, MeasureUnit::kSeconds).has_value();
  if (!is_duration && !measure(field.value, MeasureUnit::kBytes)) return std::nullopt;
  return fmt::format("some records have {0}={1}; compare it with a unit, as in {0}>{2}",
                     visible(field.name), visible(field.value), is_duration ? "500ms" : "1MiB");
}

void add_to_sample(const ReadRecord& record, const std::vector<query::QueriedField>& wanted,
                   Sample& found) {
  ++found.records;
  query::each_value(record, [&](std::string_view name, std::string_view value) {
    if (!query::is_listed(name) || name == "key") return;
    if (found.names.size() < kNamesMax) found.names.emplace(name.substr(0, kNameBytesMax));
    if (!found.value_hint) found.value_hint = longer_value({.name = name, .value = value}, wanted);
    if (!found.value_hint) found.value_hint = missing_unit({.name = name, .value = value}, wanted);
    if (!found.value_hint)
      found.value_hint = unexpected_unit({.name = name, .value = value}, wanted);
  });
}

// Removes from `requested` the fields that any sampled record has.
Sample sample(Client& client, const TailOptions& where,
              std::vector<query::QueriedField>& requested) {
  Sample found;
  const std::vector<query::QueriedField> wanted = requested;
  // The last records may be offloaded, and a hint is not worth waiting for the backup location.
  const auto in_time = [end = std::chrono::steady_clock::now() + kWaitLimit]() -> Result<void> {
    if (std::chrono::steady_clock::now() < end) return {};
    return fail(Errc::kTimeout, "no sample");
  };
  const auto tail = client.tail({.streams = where.streams,
                                 .shard = where.shard,
                                 .start = {.kind = TailStart::Kind::kLast, .count = kSampleMax},
                                 .filter = where.filter,
                                 .skip_gaps = true,
                                 .while_opening = in_time,
                                 .missing_shards = where.missing_shards});
  const auto deadline = std::chrono::steady_clock::now() + kWaitLimit;
  while (tail && std::chrono::steady_clock::now() < deadline) {
    const auto item = (*tail)->next(std::chrono::milliseconds(100));
    if (!item) break;
    if (std::holds_alternative<Tail::End>(*item)) {
      found.is_all = found.records < kSampleMax;
      break;
    }
    const auto* const record = std::get_if<ReadRecord>(&*item);
    if (record == nullptr) continue;
    add_to_sample(*record, wanted, found);
    std::erase_if(requested, [&](const query::QueriedField& field) {
      return query::value_of(field.name, *record).has_value();
    });
  }
  return found;
}

}  // namespace

std::string count_by_hint(Client& client, const TailOptions& where, std::string_view name,
                          Names others) {
  std::vector<query::QueriedField> none;
  others.merge(sample(client, where, none).names);
  if (others.contains(name)) {
    return fmt::format("none of the counted records has the field '{}'", visible(name));
  }
  return fmt::format("no record has a field '{}'{}", visible(name), count_advice_for(name, others));
}

std::optional<std::string> search_hint(Client& client, const TailOptions& where,
                                       std::vector<query::QueriedField> requested) {
  if (requested.empty()) return std::nullopt;
  const auto several = std::ranges::find_if(requested, [](const query::QueriedField& field) {
    // In `status=500, path=/`, the comma is meant to separate two conditions.
    return !field.excluded && field.value.contains(',') && !field.value.contains(", ") &&
           !field.value.ends_with(',');
  });
  std::optional<std::string> hint;
  if (several != requested.end()) {
    const std::size_t comma = several->value.find(',');
    hint = fmt::format("to match several values, write {0}={1} {0}={2}", visible(several->name),
                       visible(several->value.substr(0, comma)),
                       visible(several->value.substr(comma + 1)));
  }
  const Sample found = sample(client, where, requested);
  if (found.records == 0 || requested.empty()) return hint ? hint : found.value_hint;
  if (requested.front().name == "_time") {
    return "a record's time is not part of its text; the time range is selected outside the query";
  }
  const std::string& name = requested.front().name;
  const std::string subject =
      found.is_all
          ? "no record"
          : fmt::format("none of {}{} records", found.records == kSampleMax ? "the newest " : "",
                        grouped(found.records));
  return fmt::format("{} has a field '{}'{}", subject, visible(name),
                     advice_for(name, found.names));
}

}  // namespace lignum
