#include "cli/agent/pod_summary.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <boost/json/object.hpp>
#include <boost/json/value.hpp>
#include <cstddef>
#include <string>
#include <string_view>
#include <utility>

#include "cli/agent/followed_file.h"
#include "cli/config/kubernetes_api.h"
#include "net/client/client.h"
#include "storage/format/record_fields.h"
#include "storage/query/exact_matching.h"
#include "storage/text/utf8.h"

namespace lignum::cli {

namespace {

// Kubernetes limits few of a pod's texts, and a tenant must not exhaust the agent's memory with
// them. Every record repeats its fields, and one read can yield thousands of records.
constexpr std::size_t kPodTextBytesMax = 320;
constexpr std::size_t kPodLabelBytesMax = 3 << 10;
constexpr std::size_t kPodImagesMax = 100;
// Controllers add these to tell their own pods apart. They mean nothing to a reader.
constexpr std::array<std::string_view, 6> kControllerLabels = {
    "pod-template-hash",       "rollouts-pod-template-hash",
    "pod-template-generation", "controller-revision-hash",
    "controller-uid",          "batch.kubernetes.io/controller-uid"};

// Returns the name of the object that the user has created, such as a Deployment. Following the
// owners would need the permission to read them, so this undoes the naming of their controllers.
std::string workload_of(const boost::json::value& pod) {
  // A CronJob appends the scheduled time, in minutes since 1970.
  // That is more than any date of the form YYYYMMDD, with which people name their own Jobs.
  constexpr std::string_view kScheduleMin = "27000000";
  for (const boost::json::value& owner : array_at(pod, {"metadata", "ownerReferences"})) {
    const auto* const controls = object_at(owner, {}).if_contains("controller");
    if (controls == nullptr || *controls != boost::json::value(true)) continue;
    const std::string kind = text_at(owner, {"kind"});
    // A static pod is named after its manifest and its node.
    std::string name =
        kind == "Node" ? text_at(pod, {"metadata", "name"}) : text_at(owner, {"name"});
    const std::string last = name.substr(name.rfind('-') + 1);
    std::string suffix;
    if (kind == "Node") suffix = text_at(owner, {"name"});
    if (kind == "ReplicaSet") {
      suffix = text_at(pod, {"metadata", "labels", "pod-template-hash"}) +
               text_at(pod, {"metadata", "labels", "rollouts-pod-template-hash"});
    }
    if (kind == "Job" && last.size() == kScheduleMin.size() && last > kScheduleMin &&
        last.find_first_not_of("0123456789") == std::string::npos)
      suffix = last;
    if (!suffix.empty() && name.ends_with("-" + suffix))
      name.resize(name.size() - suffix.size() - 1);
    return name;
  }
  return text_at(pod, {"metadata", "name"});
}

}  // namespace

std::string log_directory_of(const boost::json::value& pod) {
  // The API has only a mirror of a static pod, with another UID.
  std::string uid = text_at(pod, {"metadata", "annotations", "kubernetes.io/config.mirror"});
  if (uid.empty()) uid = text_at(pod, {"metadata", "uid"});
  return fmt::format("{}_{}_{}", text_at(pod, {"metadata", "namespace"}),
                     text_at(pod, {"metadata", "name"}), uid);
}

boost::json::value excluded_pod_summary() { return {{"exclude", "true"}}; }

boost::json::value summarize_pod(const boost::json::value& pod) {
  // A value such as "yes" must not leak what its author has meant to exclude.
  const auto* const exclude =
      object_at(pod, {"metadata", "annotations"}).if_contains("lignum/exclude");
  if (exclude != nullptr && *exclude != boost::json::value("false")) return excluded_pod_summary();
  const auto limited = [](const std::string& text) {
    return text.substr(0, utf8_boundary(text, kPodTextBytesMax));
  };
  const std::string workload = workload_of(pod);
  std::string service =
      text_at(pod, {"metadata", "annotations", "resource.opentelemetry.io/service.name"});
  if (service.empty()) service = text_at(pod, {"metadata", "labels", "app.kubernetes.io/name"});
  if (service.empty()) service = text_at(pod, {"metadata", "labels", "app"});
  boost::json::object fields{
      {"workload", limited(workload)},
      {query::kServiceNameField, limited(service.empty() ? workload : service)}};
  std::size_t bytes = 0;
  std::size_t omitted = 0;
  for (const auto& [name, value] : object_at(pod, {"metadata", "labels"})) {
    if (std::ranges::count(kControllerLabels, std::string_view(name)) > 0) continue;
    bytes += sizeof(Field) + name.size() + text_at(value, {}).size();
    if (bytes > kPodLabelBytesMax) ++omitted;
    if (omitted == 0) fields[std::string(kPodLabelPrefix).append(name)] = value;
  }
  if (omitted > 0) fields["labels_omitted"] = std::to_string(omitted);
  boost::json::object images;
  for (const char* list : {"containers", "initContainers", "ephemeralContainers"}) {
    for (const boost::json::value& container : array_at(pod, {"spec", list})) {
      if (images.size() < kPodImagesMax)
        images[text_at(container, {"name"})] = limited(text_at(container, {"image"}));
    }
  }
  return {{"fields", std::move(fields)}, {"images", std::move(images)}};
}

SourceInfo describe_container(const boost::json::value& summary, std::string_view container) {
  SourceInfo info{.is_excluded = !text_at(summary, {"exclude"}).empty()};
  for (const auto& [name, value] : object_at(summary, {"fields"}))
    info.fields.push_back({.name = std::string(name), .value = text_at(value, {})});
  if (std::string image = text_at(summary, {"images", container}); !image.empty())
    info.fields.push_back({.name = std::string(kImageField), .value = std::move(image)});
  return info;
}

}  // namespace lignum::cli
