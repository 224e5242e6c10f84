#include "server/http/otlp/otlp_records.h"

#include <algorithm>
#include <cstdint>
#include <iterator>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/http/ingest/push_batch.h"
#include "server/http/ingest/service_name.h"
#include "storage/format/level.h"
#include "storage/format/record_fields.h"
#include "storage/parse/level_parser.h"
#include "storage/query/loki_field_names.h"

namespace lignum::server::http {

namespace {

constexpr std::string_view kOtlpDefaultStream = "otel";
constexpr std::uint64_t kNanosPerMilli = 1'000'000;
constexpr std::uint64_t kNanosPerSecond = 1'000'000'000;

std::optional<Level> level_of_number(std::int64_t severity) {
  const bool known = severity >= static_cast<std::int64_t>(Level::kTrace) &&
                     severity <= static_cast<std::int64_t>(Level::kFatal4);
  return known ? std::optional(static_cast<Level>(severity)) : std::nullopt;
}

// Removes the field only if its value is a level.
std::optional<Level> take_level(std::vector<Field>& fields) {
  const auto found = std::ranges::find(fields, kLevelHeader, &Field::name);
  if (found == fields.end()) return std::nullopt;
  const auto level = storage::level_from_word(found->value);
  if (level) fields.erase(found);
  return level;
}

}  // namespace

void OtlpRecords::begin_resource(std::vector<Field> attributes) {
  resource_ = std::move(attributes);
  service_ = ServiceGuess::from_resource(resource_);
  resource_hash_ = hash_labels(resource_);
  resource_names_.clear();
  for (const Field& field : resource_)
    resource_names_.emplace(query::label_name(field.name), field.name);
  scope_.clear();
  if (chosen_stream_) {
    stream_ = *chosen_stream_;
    return;
  }
  const auto service = std::ranges::find(resource_, "service.name", &Field::name);
  const auto name = service == resource_.end() ? std::nullopt : stream_name_from(service->value);
  stream_ = name.value_or(std::string(kOtlpDefaultStream));
}

void OtlpRecords::begin_scope(std::string name, std::string version,
                              std::vector<Field> attributes) {
  scope_.clear();
  if (!name.empty()) add_attribute("otel.scope.name", std::move(name), scope_);
  if (!version.empty()) add_attribute("otel.scope.version", std::move(version), scope_);
  std::ranges::move(attributes, std::back_inserter(scope_));
}

void OtlpRecords::add(OtlpLogRecord log) {
  PushRecord sent{
      .stream = stream_, .record = {}, .service = service_, .labels_hash = resource_hash_};
  Record& record = sent.record;
  // Go programs send an unset time as a negative number. Read without its sign, it would be in the
  // year 2339, where no search of recent records and no alert looks.
  const auto keep_if_negative = [&](std::string_view name, std::uint64_t& nanos) {
    if (std::in_range<std::int64_t>(nanos)) return;
    add_attribute(name, std::to_string(std::exchange(nanos, 0)), log.attributes);
  };
  keep_if_negative("timeUnixNano", log.time);
  keep_if_negative("observedTimeUnixNano", log.observed_time);
  const std::uint64_t time = log.time != 0 ? log.time : log.observed_time;
  if (time != 0) {
    record.time = static_cast<TimeMs>(time / kNanosPerMilli);
    sent.time_ns = static_cast<std::int64_t>(time);
    has_fine_times_ = has_fine_times_ || time % kNanosPerSecond != 0;
    clock_advances_ =
        clock_advances_ || time % kNanosPerMilli != 0 || previous_time_.value_or(time) != time;
    previous_time_ = time;
  }
  record.fields = std::move(log.attributes);

  record.level = level_of_number(log.severity_number);
  const auto text_level = storage::level_from_word(log.severity_text);
  if (!record.level) {
    record.level = text_level;
    if (log.severity_number != 0) {
      add_attribute("severity_number", std::to_string(log.severity_number), record.fields);
    }
  }
  // Fluent Bit sends the level that it has parsed as an attribute.
  if (!record.level) record.level = take_level(record.fields);
  if (record.level || std::ranges::count(record.fields, kLevelHeader, &Field::name) > 0)
    record.origin = kStatedLevelOrigin;
  // A collector that reads files sends their lines without a severity.
  if (!record.level) record.level = records_.level_in(log.body);
  // A name of the level that says no more than the level itself is left out.
  const bool repeats = text_level && level_name(*text_level) == level_name(*record.level);
  const auto add_if_known = [&](std::string_view name, std::string& value) {
    if (!value.empty()) add_attribute(name, std::move(value), record.fields);
  };
  if (!repeats) add_if_known("severity_text", log.severity_text);
  add_if_known("trace_id", log.trace_id);
  add_if_known("span_id", log.span_id);
  add_if_known("event_name", log.event_name);
  records_.add_fields(scope_, record.fields);
  // The first field gets the label in LogQL. An attribute host_name therefore goes behind the
  // resource's host.name, or {host_name="web"} would miss this line of that host.
  const auto hides_label = [this](const Field& field) {
    const auto found = resource_names_.find(query::label_name(field.name));
    return found != resource_names_.end() && found->second != field.name;
  };
  std::vector<Field> moved;
  std::ranges::copy_if(record.fields, std::back_inserter(moved), hides_label);
  if (!moved.empty()) std::erase_if(record.fields, hides_label);
  records_.add_fields(resource_, record.fields);
  records_.add_fields(moved, record.fields);
  record.value = to_bytes(log.body);
  records_.add(std::move(sent));
}

Result<PushBatch> OtlpRecords::take() && {
  auto batch = std::move(records_).take();
  // With whole-second timestamps, two distinct events may be identical and arrive in separate
  // requests. So may those that a loop logs within one tick of a millisecond clock.
  if (batch) batch->repeatable = batch->repeatable && has_fine_times_ && clock_advances_;
  return batch;
}

}  // namespace lignum::server::http
