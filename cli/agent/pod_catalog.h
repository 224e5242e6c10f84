#pragma once

// Tells `logctl follow` which pod has written a log file. See "Pod metadata" in
// docs/operating/agent.md.

#include <atomic>
#include <boost/json/value.hpp>
#include <chrono>
#include <functional>
#include <future>
#include <map>
#include <memory>
#include <string>

#include "cli/agent/follow_options.h"
#include "cli/agent/followed_file.h"
#include "cli/config/kubernetes_api.h"
#include "cli/output/terminal.h"
#include "raft/base/error.h"
#include "raft/base/mutex.h"

namespace lignum::cli {

// The pods of one Kubernetes node. A thread watches them, and stores their summaries in a
// file, so that an agent which starts while the API is down still knows them.
//
// An annotation can exclude a pod, so no line is sent before its pod is known. Thread-safe.
class PodCatalog {
 public:
  // Watches the pods of `options.kubernetes_node`. Waits a few seconds for their current state,
  // because a stored pod may have been excluded meanwhile. Fails only outside a pod.
  [[nodiscard]] static Result<std::unique_ptr<PodCatalog>> start(const FollowOptions& options,
                                                                 std::string path, bool quiet);
  // Use start().
  PodCatalog(const FollowOptions& options, std::string path);
  PodCatalog(const PodCatalog&) = delete;
  PodCatalog& operator=(const PodCatalog&) = delete;
  ~PodCatalog() { stop_ = true; }

  // Returns null while the pod of a file in /var/log/pods is unknown. The pointer changes when the
  // pod does. A file of no pod gets no fields.
  [[nodiscard]] std::shared_ptr<const SourceInfo> describe(const std::string& path)
      EXCLUDES(mutex_);

 private:
  using Clock = std::chrono::steady_clock;
  struct Pod {
    // The result of summarize_pod(); null if the pod is unknown.
    boost::json::value summary{};
    std::map<std::string, std::shared_ptr<const SourceInfo>, std::less<>> containers{};
    // Whether the API has the pod. Its files stay open for a while after it is deleted.
    bool exists = false;
    Clock::time_point used_at = Clock::now();
    // For an unknown pod: its directory.
    std::string directory{};
  };

  void run(const KubernetesApi& api, std::promise<void> tried);
  [[nodiscard]] Result<void> watch(const KubernetesApi& api, std::chrono::seconds time)
      EXCLUDES(mutex_);
  // Returns true if the pod's summary has changed.
  [[nodiscard]] bool put(const boost::json::value& object, bool exists) EXCLUDES(mutex_);
  // Forgets old pods, and gives up on unknown ones whose files are deleted. Returns true if files
  // still wait. Requires that a watch has just ended normally.
  [[nodiscard]] bool review() EXCLUDES(mutex_);
  void store() EXCLUDES(mutex_);
  void note(const Result<void>& outcome);

  const FollowOptions options_;
  const std::string path_;
  // Only the thread uses these three. The next watch begins at the version, or else with all pods.
  Terminal terminal_{ColorChoice::kNever};
  std::string version_;
  bool is_failing_ = false;

  Mutex mutex_;
  // By the name of the log directory.
  std::map<std::string, Pod, std::less<>> pods_ GUARDED_BY(mutex_);
  std::atomic<bool> stop_ = false;
  // Declared last, because its destructor waits for the thread.
  std::future<void> thread_;
};

}  // namespace lignum::cli
