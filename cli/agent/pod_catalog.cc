#include "cli/agent/pod_catalog.h"

#include <fmt/format.h>

#include <boost/json/object.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>
#include <boost/json/value.hpp>
#include <boost/system/error_code.hpp>
#include <chrono>
#include <cstddef>
#include <filesystem>
#include <future>
#include <memory>
#include <optional>
#include <string>
#include <system_error>
#include <utility>

#include "cli/agent/follow_options.h"
#include "cli/agent/followed_file.h"
#include "cli/agent/pod_summary.h"
#include "cli/config/kubernetes_api.h"
#include "cli/config/text_file.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"
#include "storage/io/sleep.h"
#include "storage/io/thread_name.h"
#include "storage/parse/container_log_parser.h"

namespace lignum::cli {

namespace {

constexpr std::chrono::seconds kFirstPodWatchWait{5};
// A connection can die silently, and only the end of a watch reveals that.
constexpr std::chrono::seconds kPodWatchTime{60};
constexpr std::chrono::seconds kPodWatchTimeMin{1};
constexpr std::chrono::seconds kPodRetryPause{5};
// A deleted pod is forgotten once no file has needed it for this long.
constexpr std::chrono::minutes kDeletedPodRetention{30};

}  // namespace

Result<std::unique_ptr<PodCatalog>> PodCatalog::start(const FollowOptions& options,
                                                      std::string path, bool quiet) {
  auto catalog = std::make_unique<PodCatalog>(options, std::move(path));
  TRY_ASSIGN(api, KubernetesApi::in_pod(catalog->stop_));
  if (quiet) catalog->terminal_.set_quiet();
  std::promise<void> tried;
  const std::future<void> first = tried.get_future();
  catalog->thread_ =
      std::async(std::launch::async, &PodCatalog::run, catalog.get(), api, std::move(tried));
  first.wait_for(kFirstPodWatchWait);
  return catalog;
}

PodCatalog::PodCatalog(const FollowOptions& options, std::string path)
    : options_(options), path_(std::move(path)) {
  // Without a valid file, all pods are unknown, which is safe.
  const auto text = read_text_file(path_, std::size_t{64} << 20).value_or(std::nullopt);
  boost::system::error_code error;
  const boost::json::value stored = boost::json::parse(text.value_or(""), error);
  for (const auto& [name, summary] : object_at(stored, {}))
    pods_[std::string(name)].summary = summary;
}

std::shared_ptr<const SourceInfo> PodCatalog::describe(const std::string& path) {
  static const auto kNoPod = std::make_shared<const SourceInfo>();
  const auto location = storage::container_of(path);
  if (!location) return kNoPod;
  const std::string directory(location->pod_directory);
  const MutexLock lock(mutex_);
  Pod& pod = pods_[directory.substr(directory.rfind('/') + 1)];
  pod.used_at = Clock::now();
  if (pod.summary.is_null()) {
    pod.directory = directory;
    return nullptr;
  }
  auto& info = pod.containers[std::string(location->container)];
  if (!info)
    info = std::make_shared<const SourceInfo>(describe_container(pod.summary, location->container));
  return info;
}

void PodCatalog::run(const KubernetesApi& api, std::promise<void> tried) {
  set_thread_name("pods");
  note(watch(api, kPodWatchTimeMin));
  tried.set_value();
  while (!stop_) {
    // The success of a watch shows only at its end, so the first one after a failure is short.
    if (is_failing_) sleep_unless_stopped(stop_, kPodRetryPause);
    const auto begun = Clock::now();
    note(watch(api, is_failing_ ? kPodWatchTimeMin : kPodWatchTime));
    // A proxy may end every watch at once.
    if (Clock::now() - begun < kPodWatchTimeMin) sleep_unless_stopped(stop_, kPodWatchTimeMin);
  }
}

// A watch from version 0 begins with an event for each pod. Unlike a list, it needs memory for only
// one pod at a time, however large tenants make them. A watch from a later version also reports the
// pods that have come and gone during an outage.
Result<void> PodCatalog::watch(const KubernetesApi& api, std::chrono::seconds time) {
  const std::string pods = "pods?fieldSelector=spec.nodeName%3D" + options_.kubernetes_node;
  std::string query = fmt::format("{}&resourceVersion={}&allowWatchBookmarks=true", pods, version_);
  std::string next = version_;
  if (version_.empty()) {
    // The first events are unordered, and Kubernetes 1.34 can refuse bookmarks with them. So the
    // next watch continues from the version of a list that matches no pod.
    TRY_ASSIGN(none, api.get(pods + ",metadata.name%3D-&resourceVersion=0"));
    query = pods + "&resourceVersion=0";
    // A short watch may end before all pods have arrived.
    if (time == kPodWatchTime) next = text_at(none, {"metadata", "resourceVersion"});
    const MutexLock lock(mutex_);
    for (auto& [name, pod] : pods_) pod.exists = false;
  }
  const Result<void> outcome =
      api.watch(query, time, [&](const std::string& type, const boost::json::value& object) {
        if (type == "BOOKMARK") {
          version_ = next = text_at(object, {"metadata", "resourceVersion"});
        } else if (put(object, type != "DELETED")) {
          store();
        }
      });
  if (!outcome && outcome.error().code() != Errc::kTrimmed) return outcome;
  // After a restore of etcd, a watch from a version in the future reports nothing. So files that
  // still wait are a reason to start again.
  version_ = !outcome || review() ? "" : next;
  return {};
}

bool PodCatalog::put(const boost::json::value& object, bool exists) {
  const MutexLock lock(mutex_);
  Pod& pod = pods_[log_directory_of(object)];
  pod.exists = exists;
  pod.used_at = Clock::now();
  // An exclusion is permanent, because the lines that it covers may be read later, or again.
  boost::json::value summary = summarize_pod(object);
  if (summary == pod.summary || describe_container(pod.summary, {}).is_excluded) return false;
  pod.summary = std::move(summary);
  pod.containers.clear();
  return true;
}

bool PodCatalog::review() {
  const MutexLock lock(mutex_);
  std::erase_if(pods_, [oldest = Clock::now() - kDeletedPodRetention](const auto& entry) {
    return !entry.second.exists && entry.second.used_at < oldest;
  });
  bool waits = false;
  for (auto& [name, pod] : pods_) {
    if (!pod.summary.is_null()) continue;
    if (std::error_code error; std::filesystem::exists(pod.directory, error) || error) {
      waits = true;
      continue;
    }
    // Its files would otherwise stay open forever.
    pod.summary = excluded_pod_summary();
    options_.monitor->count_error();
    terminal_.notice(
        fmt::format("the pod of {} was deleted before this agent could see whether it is "
                    "excluded, so its lines are not sent",
                    pod.directory));
  }
  return waits;
}

void PodCatalog::store() {
  boost::json::object summaries;
  {
    const MutexLock lock(mutex_);
    for (const auto& [name, pod] : pods_) {
      if (!pod.summary.is_null()) summaries[name] = pod.summary;
    }
  }
  const auto stored =
      replace_text_file(path_, boost::json::serialize(summaries), FileReaders::kOwner);
  if (stored) return;
  // The old file may lack an exclusion.
  std::error_code ignored;
  std::filesystem::remove(path_, ignored);
  options_.monitor->count_error();
  terminal_.status("cannot store the pods: " + stored.error().message());
}

void PodCatalog::note(const Result<void>& outcome) {
  if (stop_) return;
  options_.monitor->set_api_problem(outcome ? "" : outcome.error().message());
  if (std::exchange(is_failing_, !outcome) == !outcome) return;
  terminal_.status(outcome ? "the Kubernetes API responds again"
                           : outcome.error().message() +
                                 "; the lines of known pods are still sent, and new pods wait");
}

}  // namespace lignum::cli
