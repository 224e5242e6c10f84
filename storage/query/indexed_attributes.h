#pragma once

// Decides which of several fields with the same label in LogQL gets that label.

#include <algorithm>
#include <array>
#include <string_view>

namespace lignum::query {

// True for the attributes of an OpenTelemetry resource that Loki makes stream labels by default
// (its setting default_resource_attributes_as_index_labels). Such a field takes its label from any
// earlier field, because selectors mean the resource, whose attributes follow the record's own.
[[nodiscard]] inline bool is_indexed_attribute(std::string_view field) {
  static constexpr auto kNames = std::to_array<std::string_view>(
      {"cloud.availability_zone", "cloud.region", "container.name", "deployment.environment",
       "deployment.environment.name", "k8s.cluster.name", "k8s.container.name", "k8s.cronjob.name",
       "k8s.daemonset.name", "k8s.deployment.name", "k8s.job.name", "k8s.namespace.name",
       "k8s.pod.name", "k8s.replicaset.name", "k8s.statefulset.name", "service.instance.id",
       "service.name", "service.namespace"});
  return std::ranges::count(kNames, field) > 0;
}

}  // namespace lignum::query
