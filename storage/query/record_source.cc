#include "storage/query/record_source.h"

#include <algorithm>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "storage/format/decoded_record.h"
#include "storage/query/matching.h"

namespace lignum::query {

namespace {

// Each row has the names that the agent, syslog, OpenTelemetry, Promtail, Fluent Bit, Vector and
// Filebeat use for one part of a source. The first name that a record has counts.
const std::vector<std::vector<std::string>>& source_parts() {
  static const std::vector<std::vector<std::string>> kParts = {
      {"host", "host.name", "hostname", "instance"},
      {"service", "service.name", "service_name", "user_unit", "unit", "syslog_identifier", "app",
       "job"},
      {"namespace", "k8s.namespace.name", "kubernetes.namespace_name", "kubernetes.pod_namespace",
       "kubernetes.namespace"},
      {"pod", "k8s.pod.name", "kubernetes.pod_name", "kubernetes.pod.name", "service.instance.id"},
      // A container gets a new file when it restarts, and the lines before a crash are of interest.
      // So the file counts only without a container.
      {"container", "k8s.container.name", "kubernetes.container_name", "kubernetes.container.name",
       "container.name", "container_name", "file", "filename", "log.file.path", "log.file.name"}};
  return kParts;
}

// A service_name may be a guess. A copy of job="journal" must not take the place of the unit.
bool is_redundant_service_name(const ReadRecord& record, std::string_view value) {
  return value == "unknown_service" ||
         std::ranges::any_of(record.fields, [value](const FieldView& field) {
           return field.value == value && field.name != "service_name" &&
                  is_source_field(field.name);
         });
}

}  // namespace

std::vector<SourceField> source_of(const ReadRecord& record) {
  // A message such as "cannot reach host=db1" says nothing about who wrote it.
  const ReadRecord stored{.fields = record.fields};
  std::vector<SourceField> source;
  for (const std::vector<std::string>& names : source_parts()) {
    std::vector<std::optional<std::string>> values = values_of(names, stored);
    for (std::size_t i = 0; i < names.size(); ++i) {
      std::string value = std::move(values[i]).value_or("");
      // Filebeat's `host` is an object, which has the name as a member.
      if (value.empty() || value.starts_with('{')) continue;
      if (names[i] == "service_name" && is_redundant_service_name(record, value)) continue;
      source.push_back({.name = names[i], .value = std::move(value)});
      break;
    }
  }
  return source;
}

bool is_source_field(std::string_view name) {
  return std::ranges::any_of(source_parts(), [name](const std::vector<std::string>& names) {
    return std::ranges::find(names, name) != names.end();
  });
}

}  // namespace lignum::query
