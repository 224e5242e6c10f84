#include "server/http/ingest/service_name.h"

#include <algorithm>
#include <cstddef>
#include <optional>
#include <ranges>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/ingest/record_builder.h"
#include "storage/format/record_batch.h"
#include "storage/query/exact_matching.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/mask.h"

namespace lignum::server::http {

namespace {

constexpr std::string_view kUnknownService = "unknown_service";
// Loki refuses longer labels. Every part of a long record repeats the copy.
constexpr std::size_t kServiceNameBytesMax = 2048;

bool is_service_name(const Field& field) {
  return field.name.starts_with("service") &&
         query::label_name(field.name) == query::kServiceNameField;
}

// The labels of a stream, and the attributes of a resource, follow the record's own fields.
std::string_view last_value_of(std::span<const Field> fields, std::string_view name) {
  for (const Field& field : std::views::reverse(fields)) {
    if (field.name == name) return field.value;
  }
  return {};
}

std::string_view guessed_field_name(const Record& record) {
  return query::guessed_service_field(
      {reinterpret_cast<const char*>(record.value.data()), record.value.size()});
}

}  // namespace

ServiceGuess ServiceGuess::from_labels(std::span<const Field> labels) {
  for (const char* const name :
       {"service", "app", "application", "app_name", "name", "app_kubernetes_io_name", "container",
        "container_name", "k8s_container_name", "component", "workload", "job", "k8s_job_name"}) {
    if (!last_value_of(labels, name).empty()) return ServiceGuess(name);
  }
  return ServiceGuess("");
}

ServiceGuess ServiceGuess::from_resource(std::span<const Field> attributes) {
  // Loki considers only the attributes that it indexes, in the sender's order.
  for (const Field& attribute : attributes) {
    for (const char* const name : {"container.name", "k8s.container.name", "k8s.job.name"}) {
      if (attribute.name == name && !attribute.value.empty()) return ServiceGuess(name);
    }
  }
  return ServiceGuess("");
}

std::optional<std::string_view> ServiceGuess::value_for(const Record& record) const {
  const auto names_service = [](const Field& field) {
    // The member `name` of an object `service` has the same label.
    if (field.name == "service")
      return field.value.starts_with('{') && field.value.contains(R"("name")");
    return is_service_name(field) && !field.value.empty();
  };
  if (source_ == nullptr || std::ranges::any_of(record.fields, names_service)) return std::nullopt;
  if (*source_ == '\0') return kUnknownService;
  const std::string_view value = last_value_of(record.fields, source_);
  return value.empty() || value.size() > kServiceNameBytesMax ? kUnknownService : value;
}

std::size_t ServiceGuess::bytes_for(const Record& record) const {
  const auto value = value_for(record);
  return value ? query::kServiceNameField.size() + value->size() : 0;
}

void ServiceGuess::add_to(Record& record) {
  const auto value = value_for(record);
  if (!value) return;
  Field guess{.name = std::string(guessed_field_name(record)), .value = std::string(*value)};
  const auto is_long = [&record] {
    return ingest::RecordSplitter::stored_bytes(record) > kRecordBytesMax;
  };
  const bool was_long = is_long();
  // An empty label counts as missing, but would hide the guess.
  std::erase_if(record.fields, is_service_name);
  // Doubling would take memory that is not charged.
  record.fields.reserve(record.fields.size() + 1);
  record.fields.push_back(std::move(guess));
  is_added_ = ingest::RecordSplitter::check(record) && (was_long || !is_long());
  if (!is_added_) record.fields.pop_back();
}

void ServiceGuess::remove_if_hidden(std::string_view guessed, Record& record) const {
  if (!is_added_ || guessed == kUnknownService) return;
  std::vector<Field>& fields = record.fields;
  const auto is_masked = [](std::string_view value) {
    return value.contains(query::Mask::kReplacement);
  };
  const std::string_view source = last_value_of(fields, source_);
  if (!source.empty() && !is_masked(source)) return;
  // A rule may have removed the copy, or set a name of its own.
  const auto copy = std::ranges::find_if(fields, [&](const Field& field) {
    return (field.name == query::kServiceNameField || field.name == query::kServiceNameAlias) &&
           (field.value == guessed || is_masked(field.value));
  });
  if (copy == fields.end()) return;
  // It reveals nothing if the source was only renamed, or was masked in the same way.
  if (std::ranges::count(fields, copy->value, &Field::value) == 1) fields.erase(copy);
}

}  // namespace lignum::server::http
